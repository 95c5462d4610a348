/* resolve_uv.c - looks up host names in /etc/hosts and the DNS, with c-ares. We do not use the C
 * library, because it would block a thread and hide the TTL. Each lookup has its own c-ares
 * channel, so it can be cancelled, and a change of /etc/resolv.conf applies at once. */
#include <gossamer/base/resolve.h>

#include <ares.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/interfaces.h>
#include <gossamer/limits/io.h>

#include "mesh/base/os/loop_uv.h"

#define TIMEOUT_MS 1000 /* of the first try; the second one waits twice as long */
#define TRIES 2

struct gs_lookup {
    struct gs_resolve *owner;
    struct gs_loop *loop;
    ares_channel channel; /* NULL: it could not be made */
    struct gs_list sockets;
    struct gs_timer timer;
    struct gs_defer finish; /* a channel cannot be destroyed in its own callback */
    uint8_t family;         /* of the current query: 4 or 6; 0: both */
    bool failed;            /* a query has failed; an unknown name is no failure */
};

struct lookup_socket {
    struct gs_list link;
    struct gs_lookup *lookup;
    uv_poll_t poll;
    int fd;
};

static void
process(struct gs_lookup *q, int readable, int writable)
{
    struct timeval next;

    ares_process_fd(q->channel, readable, writable);
    gs_loop_disarm(q->loop, &q->timer);
    if (ares_timeout(q->channel, NULL, &next))
        gs_loop_arm(q->loop, &q->timer, (uint64_t)(next.tv_sec * 1000 + next.tv_usec / 1000 + 1));
}

static void
on_timer(struct gs_timer *t)
{
    process(GS_CONTAINER(t, struct gs_lookup, timer), ARES_SOCKET_BAD, ARES_SOCKET_BAD);
}

static void
on_poll(uv_poll_t *p, int status, int events)
{
    struct lookup_socket *s = p->data;

    gs_loop_clock(s->lookup->loop);
    process(s->lookup, status < 0 || (events & UV_READABLE) ? s->fd : ARES_SOCKET_BAD,
            events & UV_WRITABLE ? s->fd : ARES_SOCKET_BAD);
}

static void
on_poll_closed(uv_handle_t *h)
{
    gs_free(h->data);
}

/* Returns the entry that polls this descriptor, and adds it if it is new. Returns NULL if the
 * descriptor cannot be polled, in which case its query will time out. */
static struct lookup_socket *
socket_of(struct gs_lookup *q, int fd)
{
    struct lookup_socket *s;

    GS_LIST_EACH(n, &q->sockets) {
        s = GS_LIST_ENTRY(n, struct lookup_socket, link);
        if (s->fd == fd)
            return s;
    }
    s = gs_zalloc(sizeof(*s));
    if (uv_poll_init(gs_loop_uv(q->loop), &s->poll, fd) != 0) {
        gs_free(s);
        return NULL;
    }
    s->poll.data = s;
    s->lookup = q;
    s->fd = fd;
    gs_list_init(&s->link);
    gs_list_push_back(&q->sockets, &s->link);
    return s;
}

static void
on_socket(void *arg, ares_socket_t fd, int readable, int writable)
{
    struct lookup_socket *s = socket_of(arg, fd);

    if (s && (readable || writable)) {
        uv_poll_start(&s->poll, (readable ? UV_READABLE : 0) | (writable ? UV_WRITABLE : 0),
                      on_poll);
    } else if (s) {
        gs_list_remove(&s->link);
        uv_close((uv_handle_t *)&s->poll, on_poll_closed);
    }
}

static void
limit_ttl(struct gs_resolve *r, int ttl_s)
{
    uint64_t ms = ttl_s > 0 ? (uint64_t)ttl_s * 1000 : 0;

    if (ms < r->ttl_ms)
        r->ttl_ms = ms > RESOLVE_TTL_MIN_MS ? ms : RESOLVE_TTL_MIN_MS;
}

/* Adds an address to the result. If that is full, it keeps the lowest addresses. Many servers
 * shuffle their answers, so the first ones would be a different set each time. */
static void
add_address(struct gs_resolve *r, const struct gs_addr *a)
{
    struct gs_addr *highest = r->addrs;

    if (r->count < RESOLVED_MAX) {
        r->addrs[r->count++] = *a;
        return;
    }
    for (struct gs_addr *at = r->addrs; at < r->addrs + r->count; at++)
        highest = gs_addr_cmp_ip(at, highest) > 0 ? at : highest;
    if (gs_addr_cmp_ip(a, highest) < 0)
        *highest = *a;
}

static void
copy_addresses(struct gs_resolve *r, const struct ares_addrinfo *found, int family)
{
    for (const struct ares_addrinfo_node *a = found->nodes; a; a = a->ai_next) {
        struct gs_addr address;

        if (a->ai_family != family || gs_addr_from_sockaddr(&address, a->ai_addr) != GS_E_OK)
            continue;
        address.port = r->port;
        add_address(r, &address);
        limit_ttl(r, a->ai_ttl);
    }
}

static const struct gs_addr *
first_of(const struct gs_addr *addrs, uint32_t count, uint8_t family)
{
    for (uint32_t i = 0; i < count; i++) {
        if (addrs[i].family == family)
            return &addrs[i];
    }
    return NULL;
}

/* Puts the IPv4 addresses first, unless only IPv6 has a route. The order matters, because callers
 * try the addresses in order, or use only the first family. */
static void
put_reachable_first(struct gs_resolve *r)
{
    const struct gs_addr *v4 = first_of(r->addrs, r->count, 4),
                         *v6 = first_of(r->addrs, r->count, 6);
    struct gs_addr all[RESOLVED_MAX], source;
    uint32_t count = 0;
    uint8_t first;

    if (!v4 || !v6)
        return;
    first = !gs_interfaces_route(v4, &source) && gs_interfaces_route(v6, &source) ? 6 : 4;
    memcpy(all, r->addrs, sizeof(all));
    for (int pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; i < r->count; i++) {
            if ((all[i].family == first) == (pass == 0))
                r->addrs[count++] = all[i];
        }
    }
}

static void
set_result(struct gs_lookup *q)
{
    struct gs_resolve *r = q->owner;

    if (r->count > 0)
        r->result = GS_RESOLVED;
    else
        r->result = q->failed ? GS_RESOLVE_FAILED : GS_RESOLVE_UNKNOWN;
    if (r->count == 0 || q->failed)
        r->ttl_ms = RESOLVE_RETRY_MS;
    for (uint32_t i = 0, fresh = r->count; q->failed && fresh > 0 && i < r->known_count; i++) {
        if (r->count < RESOLVED_MAX && !first_of(r->addrs, fresh, r->known[i].family))
            r->addrs[r->count++] = r->known[i];
    }
    put_reachable_first(r);
}

static void
on_result(void *arg, int status, int timeouts GS_UNUSED, struct ares_addrinfo *found)
{
    struct gs_lookup *q = arg;
    struct gs_resolve *r = q->owner;

    if (status == ARES_SUCCESS && found->nodes) {
        copy_addresses(r, found, AF_INET);
        copy_addresses(r, found, AF_INET6);
        for (const struct ares_addrinfo_cname *c = found->cnames; c; c = c->next)
            limit_ttl(r, c->ttl);
    }
    if (status != ARES_SUCCESS && status != ARES_ENOTFOUND && status != ARES_ENODATA &&
        status != ARES_EBADNAME)
        q->failed = true;
    if (found)
        ares_freeaddrinfo(found);
    gs_loop_defer(q->loop, &q->finish);
}

static void
query(struct gs_lookup *q, uint8_t family)
{
    struct ares_addrinfo_hints hints = { .ai_flags = ARES_AI_NOSORT, .ai_socktype = SOCK_STREAM };

    q->family = family;
    if (family == 4)
        hints.ai_family = AF_INET;
    else if (family == 6)
        hints.ai_family = AF_INET6;
    else
        hints.ai_family = AF_UNSPEC;
    ares_getaddrinfo(q->channel, q->owner->host, NULL, &hints, on_result, q);
    process(q, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
}

void
gs_resolve_cancel(struct gs_resolve *r)
{
    struct gs_lookup *q = r->lookup;

    if (!q)
        return;
    if (q->channel)
        ares_destroy(q->channel);
    GS_ASSERT(gs_list_empty(&q->sockets));
    gs_loop_disarm(q->loop, &q->timer);
    gs_defer_cancel(&q->finish);
    gs_free(q);
    r->lookup = NULL;
}

/* The first lookup sends a query for IPv4 and one for IPv6, and c-ares reports success even if one
 * of them has failed. So if a family that had addresses before has none now, we query it again by
 * itself, to see whether they are really gone. */
static void
on_finish(struct gs_defer *d)
{
    struct gs_lookup *q = GS_CONTAINER(d, struct gs_lookup, finish);
    struct gs_resolve *r = q->owner;

    for (uint8_t family = 4; family <= 6 && !q->failed; family += 2) {
        if (family > q->family && first_of(r->known, r->known_count, family) &&
            !first_of(r->addrs, r->count, family)) {
            query(q, family);
            return;
        }
    }
    set_result(q);
    gs_resolve_cancel(r);
    r->done(r); /* last access: the owner may free it */
}

/* Only the servers and the search list are left to the host's configuration. */
static bool
open_channel(struct gs_lookup *q)
{
    char lookups[] = "fb"; /* first /etc/hosts, then the DNS, whatever nsswitch.conf has */
    struct ares_options options = {
        .timeout = TIMEOUT_MS,
        .tries = TRIES,
        .lookups = lookups,
        .sock_state_cb = on_socket,
        .sock_state_cb_data = q,
    };
    int given = ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_LOOKUPS | ARES_OPT_SOCK_STATE_CB;

#ifdef ARES_OPT_QUERY_CACHE
    /* From version 1.31 on, c-ares has a cache by default. The second query of on_finish() must
     * reach the server, so we turn the cache off. */
    options.qcache_max_ttl = 0;
    given |= ARES_OPT_QUERY_CACHE;
#endif
    return ares_init_options(&q->channel, &options, given) == ARES_SUCCESS;
}

void
gs_resolve_start(struct gs_loop *l, struct gs_resolve *r)
{
    struct gs_lookup *q = gs_zalloc(sizeof(*q));

    GS_ASSERT(!r->lookup);
    r->lookup = q;
    r->count = 0;
    r->result = GS_RESOLVE_FAILED;
    r->ttl_ms = strchr(r->host, '.') ? RESOLVE_TTL_MAX_MS : RESOLVE_CONTAINER_MS;
    q->owner = r;
    q->loop = l;
    gs_list_init(&q->sockets);
    gs_timer_init(&q->timer, on_timer);
    gs_defer_init(&q->finish, on_finish);
    if (!open_channel(q)) {
        q->failed = true;
        gs_loop_defer(l, &q->finish);
        return;
    }
    query(q, 0);
}
