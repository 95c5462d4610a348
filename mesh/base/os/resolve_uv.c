/* resolve_uv.c - looks up host names in /etc/hosts and the DNS, with c-ares. We do not use the C
 * library, because it would block a thread and hide the TTL. But names must resolve as they do
 * there, and the versions of c-ares differ from it and from each other. So c-ares gets only
 * absolute names, and this file goes through the search list.
 *
 * Each query has its own channel, so it can be cancelled, a change of /etc/resolv.conf applies at
 * once, and c-ares cannot shorten a timeout because earlier answers were fast. */
#include <gossamer/base/resolve.h>

#include <ares.h>
#include <stdlib.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/interfaces.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/services.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/base/resolv_conf.h"

#define RESOLV_CONF_BYTES_MAX 65536

struct gs_lookup {
    struct gs_resolve *owner;
    struct gs_loop *loop;
    ares_channel channel; /* NULL: it could not be made */
    struct gs_list sockets;
    struct gs_timer timer;
    struct gs_defer finish; /* a channel cannot be destroyed in its own callback */
    struct gs_buf file;     /* resolv.conf */
    char hostname[HOST_BYTES_MAX + 1];
    struct resolv_conf conf; /* it borrows from the two members above */
    struct resolv_search search;
    /* The current query. */
    char name[RESOLV_NAME_BYTES]; /* empty: the host is looked up in /etc/hosts */
    uint8_t family;               /* 4 or 6; 0: both */
    bool failed;                  /* an unknown name is no failure */
    bool may_exist;               /* the DNS was asked, and has not denied a searched name */
    bool has_failed_before;       /* the query for an earlier name has failed */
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

/* An engine tells a container only of those with which it shares a network. */
static bool
is_on_own_network(const struct gs_addr *a)
{
    struct gs_interface own[OWN_ADDRESSES_MAX];
    size_t count = gs_interfaces_list_all(own, GS_COUNT(own));

    return GS_ANY(i, count, gs_addr_in_range(a, &own[i].address, own[i].bits));
}

static void
copy_addresses(struct gs_resolve *r, const struct ares_addrinfo *found, int family,
               bool is_from_engine)
{
    for (const struct ares_addrinfo_node *a = found->nodes; a; a = a->ai_next) {
        struct gs_addr address;

        if (a->ai_family != family || gs_addr_from_sockaddr(&address, a->ai_addr) != GS_E_OK)
            continue;
        if (is_from_engine && !is_on_own_network(&address))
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
        r->result = q->failed || q->has_failed_before ? GS_RESOLVE_FAILED : GS_RESOLVE_UNKNOWN;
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
    bool is_searched = strlen(q->name) > q->search.host.len + 1; /* it has a search domain */
    bool is_from_engine = r->only_containers && q->name[0];

    /* An engine answers for a running container itself, so such an error is that of another DNS. */
    if (is_from_engine && (status == ARES_ESERVFAIL || status == ARES_EREFUSED))
        status = ARES_ENOTFOUND;
    if (status == ARES_SUCCESS && found->nodes) {
        copy_addresses(r, found, AF_INET, is_from_engine);
        copy_addresses(r, found, AF_INET6, is_from_engine);
        for (const struct ares_addrinfo_cname *c = found->cnames; c; c = c->next)
            limit_ttl(r, c->ttl);
    }
    q->may_exist = q->name[0] && !(is_searched && status == ARES_ENOTFOUND);
    q->failed = q->name[0] && status != ARES_SUCCESS && status != ARES_ENOTFOUND &&
                status != ARES_ENODATA && status != ARES_EBADNAME;
    /* The C library goes on with the search list after SERVFAIL, which c-ares 1.18 reports as
     * ARES_ECONNREFUSED, but not after these. */
    if (is_searched && (status == ARES_ETIMEOUT || status == ARES_EREFUSED))
        q->search.domains = GS_SLICE("");
    if (found)
        ares_freeaddrinfo(found);
    gs_loop_defer(q->loop, &q->finish);
}

static void
close_channel(struct gs_lookup *q)
{
    if (q->channel)
        ares_destroy(q->channel);
    q->channel = NULL;
    GS_ASSERT(gs_list_empty(&q->sockets));
    gs_loop_disarm(q->loop, &q->timer);
}

/* Only the servers are left to what c-ares reads itself. */
static bool
open_channel(struct gs_lookup *q)
{
    const struct resolv_conf *c = &q->conf;
    char lookups[] = { q->name[0] ? 'b' : 'f', '\0' }; /* whatever nsswitch.conf has */
    struct ares_options options = {
        .flags = ARES_FLAG_NOSEARCH | (c->uses_tcp ? ARES_FLAG_USEVC : 0) |
                 (c->uses_edns ? ARES_FLAG_EDNS : 0) |
                 (q->owner->only_containers ? ARES_FLAG_NOCHECKRESP : 0),
        .timeout = (int)c->timeout_s * 1000,
        .tries = (int)c->attempts,
        .lookups = lookups,
        .sock_state_cb = on_socket,
        .sock_state_cb_data = q,
    };
    int given = ARES_OPT_FLAGS | ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_LOOKUPS |
                ARES_OPT_DOMAINS | ARES_OPT_SOCK_STATE_CB |
                (c->rotates ? ARES_OPT_ROTATE : ARES_OPT_NOROTATE);

#ifdef ARES_OPT_MAXTIMEOUTMS
    /* Otherwise newer versions wait at most 5 s. */
    options.maxtimeout = options.timeout;
    given |= ARES_OPT_MAXTIMEOUTMS;
#endif
    return ares_init_options(&q->channel, &options, given) == ARES_SUCCESS;
}

static void
query(struct gs_lookup *q, uint8_t family)
{
    struct ares_addrinfo_hints hints = { .ai_flags = ARES_AI_NOSORT, .ai_socktype = SOCK_STREAM };

    close_channel(q);
    q->family = family;
    q->failed = !open_channel(q);
    if (q->failed) {
        gs_loop_defer(q->loop, &q->finish);
        return;
    }
    if (family == 4 || (q->name[0] && q->conf.skips_ipv6))
        hints.ai_family = AF_INET;
    else if (family == 6)
        hints.ai_family = AF_INET6;
    else
        hints.ai_family = AF_UNSPEC;
    ares_getaddrinfo(q->channel, q->name[0] ? q->name : q->owner->host, NULL, &hints, on_result, q);
    process(q, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
}

void
gs_resolve_cancel(struct gs_resolve *r)
{
    struct gs_lookup *q = r->lookup;

    if (!q)
        return;
    close_channel(q);
    gs_defer_cancel(&q->finish);
    gs_buf_fini(&q->file);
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
    uint8_t last_family = q->conf.skips_ipv6 ? 4 : 6;

    for (uint8_t family = 4; family <= last_family && q->may_exist && !q->failed; family += 2) {
        if (family > q->family && first_of(r->known, r->known_count, family) &&
            !first_of(r->addrs, r->count, family)) {
            query(q, family);
            return;
        }
    }
    if (r->count == 0 && resolv_conf_next(&q->search, q->name)) {
        q->has_failed_before |= q->failed;
        query(q, 0);
        return;
    }
    set_result(q);
    gs_resolve_cancel(r);
    r->done(r); /* last access: the owner may free it */
}

static void
read_conf(struct gs_lookup *q)
{
    gs_buf_init(&q->file, RESOLV_CONF_BYTES_MAX);
    if (gs_file_read("/etc/resolv.conf", GS_FILE_REGULAR, &q->file, NULL) != GS_E_OK)
        q->file.len = 0;
    (void)gethostname(q->hostname, HOST_BYTES_MAX);
    q->conf = resolv_conf_parse(&(struct resolv_sources){
        gs_buf_slice(&q->file), q->hostname, getenv("LOCALDOMAIN"), getenv("RES_OPTIONS") });
    q->owner->only_containers =
        q->owner->may_be_container && q->conf.is_of_engine && !strchr(q->owner->host, '.');
    if (q->owner->only_containers)
        q->conf.search = GS_SLICE("");
    q->search = resolv_conf_search(&q->conf, q->owner->host);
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
    read_conf(q);
    query(q, 0);
}
