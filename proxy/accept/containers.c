/* containers.c - holds new connections until the DNS has shown whose they are. It keeps the last
 * answer for each declared name, and a verdict for each address that has connected in the last
 * second. So a container that opens many connections causes one round of lookups a second. Start
 * reading at judge(). */
#include "proxy/accept/containers.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/interfaces.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/base/resolve.h>
#include <gossamer/limits/services.h>

/* A name is looked up at most once in this time. Waiting connections are reviewed as often. */
#define SPACING_MS 50
/* Once one name has a client's address, the other names matter only if they contradict it. So the
 * client waits no longer than this for their lookups, some of which may hang. */
#define PATIENCE_MS 100
/* An answer that was asked for this long after a connection arrived does not identify it. The
 * container that has opened it may have ended, and the answer may be about the next one. */
#define LATE_MS 500

struct name {
    struct containers *all;
    uint64_t key; /* host_caller.key */
    struct gs_resolve lookup;
    uint64_t started_ms; /* when the newest lookup began */
    /* When the last lookup that has ended began, or 0 if none has ended. The age of an answer
     * counts from its question, because the DNS may have written it at any time since. */
    uint64_t asked_ms;
    struct gs_addr addrs[RESOLVED_MAX]; /* the answer of that lookup */
    uint32_t count;
    bool is_incomplete; /* that lookup has failed, or the name may have more addresses than fit */
};

struct waiter { /* a connection that is not served yet */
    struct gs_list link;
    struct outbound_port *port;
    int fd;
    uint64_t since_ms;
    char *tunnel;
};

struct client { /* an address that connections come from */
    struct gs_addr address;
    uint64_t verdict;       /* a value of conn.container */
    uint64_t until_ms;      /* the verdict holds for connections that arrive until then */
    struct gs_list waiters; /* the oldest first */
    uint32_t waiting;       /* their number */
};

struct containers {
    struct worker *worker;
    containers_serve_cb serve;
    uint64_t table;              /* the workload_table.serial that `names` was made for */
    GS_VEC(struct name *) names; /* in the order of workload_table.hosts */
    GS_VEC(struct client *) clients;
    uint32_t waiting;
    struct gs_timer review;   /* armed while connections wait */
    struct gs_interface *own; /* the node's addresses, as they were at own_ms; NULL: not read yet */
    size_t own_count;
    uint64_t own_ms;
};

/* ---- names ---- */

static void
on_resolved(struct gs_resolve *r)
{
    struct name *n = GS_CONTAINER(r, struct name, lookup);

    n->asked_ms = n->started_ms;
    n->is_incomplete = r->result == GS_RESOLVE_FAILED || r->count == RESOLVED_MAX;
    n->count = r->count;
    memcpy(n->addrs, r->addrs, r->count * sizeof(*r->addrs));
    if (n->all->waiting > 0)
        gs_loop_arm(n->all->worker->loop, &n->all->review, 0);
}

static void
free_names(struct containers *c)
{
    for (size_t i = 0; i < c->names.count; i++) {
        gs_resolve_cancel(&c->names.items[i]->lookup);
        gs_free(c->names.items[i]);
    }
    c->names.count = 0;
}

/* Makes c->names match the newest workload table. If other names are declared now, all answers and
 * verdicts are dropped. */
static void
update_names(struct containers *c)
{
    const struct workload_table *t = c->worker->root->workloads;
    bool are_same = c->names.count == t->hosts.count;

    if (c->table == t->serial)
        return;
    c->table = t->serial;
    for (size_t i = 0; are_same && i < c->names.count; i++)
        are_same = c->names.items[i]->key == t->hosts.items[i].key;
    if (are_same)
        return;
    free_names(c);
    for (size_t i = 0; i < t->hosts.count; i++) {
        struct name *n = gs_zalloc(sizeof(*n));

        n->all = c;
        n->key = t->hosts.items[i].key;
        n->lookup.done = on_resolved;
        n->lookup.may_be_container = true;
        (void)snprintf(n->lookup.host, sizeof(n->lookup.host), "%s", t->hosts.items[i].name);
        *GS_VEC_PUSH(&c->names) = n;
    }
    for (size_t i = 0; i < c->clients.count; i++)
        c->clients.items[i]->until_ms = 0;
}

static bool
has_address(const struct name *n, const struct gs_addr *a)
{
    return GS_ANY(i, n->count, gs_addr_cmp_ip(&n->addrs[i], a) == 0);
}

/* Looks up the names whose last answer was asked for before oldest_ms. Returns true if the caller
 * has to wait for one of them. A lookup that has run for patience_ms is not waited for. */
static bool
refresh(struct containers *c, uint64_t oldest_ms, uint64_t patience_ms)
{
    uint64_t now_ms = c->worker->loop->now_ms;
    bool must_wait = false;

    GS_VEC_EACH_POINTER(struct name, n, &c->names) {
        if (n->asked_ms >= oldest_ms)
            continue;
        if (!n->lookup.lookup && now_ms >= n->started_ms + SPACING_MS) {
            n->started_ms = now_ms;
            gs_resolve_start(c->worker->loop, &n->lookup);
        }
        must_wait |= now_ms < n->started_ms + patience_ms;
    }
    return must_wait;
}

/* ---- verdicts ---- */

/* Sets the verdict by the answers that were asked for since oldest_ms, and returns false if none of
 * them has the client's address. A container can have several names. If those belong to different
 * service accounts, it gets none of their identities, as a user who runs two services does. */
static bool
match(const struct containers *c, struct client *client, uint64_t oldest_ms)
{
    const struct host_caller *hosts = c->worker->root->workloads->hosts.items, *found = NULL;

    for (size_t i = 0; i < c->names.count; i++) {
        const struct name *n = c->names.items[i];

        if (n->asked_ms < oldest_ms || !has_address(n, &client->address))
            continue;
        if (!found) {
            found = &hosts[i];
            client->verdict = n->key;
            client->until_ms = n->asked_ms + CONTAINER_FRESH_MS;
        } else if (strcmp(found->caller.account, hosts[i].caller.account) != 0) {
            client->verdict = CONTAINER_UNKNOWN;
            LOG_WARN("caller.ambiguous",
                     "address=%s hosts=%s,%s hint=\"give both the same identity.service_account\"",
                     GS_ADDR_IP_TEXT_OF(&client->address), found->name, hosts[i].name);
        }
    }
    return found != NULL;
}

/* Returns the first name that may have addresses of this family which no answer since oldest_ms has
 * shown, or NULL. A lookup succeeds if its query for either family does, so an answer with only the
 * other family may be one half of a failure. */
static const struct name *
find_unanswered(const struct containers *c, uint8_t family, uint64_t oldest_ms)
{
    GS_VEC_EACH_POINTER(const struct name, n, &c->names) {
        bool lacks_family = n->count > 0 && GS_ALL(k, n->count, n->addrs[k].family != family);

        if (n->is_incomplete || lacks_family || n->asked_ms < oldest_ms)
            return n;
    }
    return NULL;
}

/* Decides whose connection has arrived from the client at since_ms. Returns false if that needs
 * more answers of the DNS, which it has then asked for.
 *
 * An answer from shortly before the connection is enough to identify the client. But it is not
 * enough to call the client a stranger, because a container often connects as soon as it has
 * started. For that verdict, every name must have been looked up after the connection arrived. */
static bool
judge(struct containers *c, struct client *client, uint64_t since_ms)
{
    uint64_t now_ms = c->worker->loop->now_ms;
    uint64_t fresh_ms = since_ms > CONTAINER_FRESH_MS ? since_ms - CONTAINER_FRESH_MS : 1;
    bool is_overdue = now_ms >= since_ms + CONTAINER_WAIT_MS, is_late;
    struct client next = { .address = client->address };
    const struct name *unanswered;

    if (match(c, &next, fresh_ms)) {
        if (!is_overdue && refresh(c, fresh_ms, PATIENCE_MS))
            return false;
        is_late = next.until_ms - CONTAINER_FRESH_MS > since_ms + LATE_MS;
        client->verdict = is_late ? CONTAINER_UNKNOWN : next.verdict;
        client->until_ms = is_late ? since_ms : next.until_ms;
        return true;
    }
    if (!is_overdue && refresh(c, since_ms, 2 * CONTAINER_WAIT_MS))
        return false;
    unanswered = find_unanswered(c, client->address.family, since_ms);
    client->verdict = unanswered ? CONTAINER_UNKNOWN : CONTAINER_NONE;
    client->until_ms = now_ms + CONTAINER_FRESH_MS;
    if (unanswered)
        LOG_WARN("caller.unknown", "address=%s why=\"the DNS has given no complete answer for %s\"",
                 GS_ADDR_IP_TEXT_OF(&client->address), unanswered->lookup.host);
    return true;
}

/* Serves the client's connections for which there is a verdict. */
static void
release(struct containers *c, struct client *client)
{
    GS_LIST_EACH_SAFE(l, &client->waiters) {
        struct waiter *w = GS_LIST_ENTRY(l, struct waiter, link);

        if (w->since_ms > client->until_ms && !judge(c, client, w->since_ms))
            return;
        GS_ASSERT(w->since_ms <= client->until_ms);
        gs_list_remove(l);
        client->waiting--;
        c->waiting--;
        c->serve(w->port, w->fd, w->tunnel, client->verdict);
        gs_free(w->tunnel);
        gs_free(w);
    }
}

static void
on_review(struct gs_timer *t)
{
    struct containers *c = GS_CONTAINER(t, struct containers, review);

    update_names(c);
    for (size_t i = 0; i < c->clients.count; i++)
        release(c, c->clients.items[i]);
    if (c->waiting > 0)
        gs_loop_arm(c->worker->loop, t, SPACING_MS);
    else
        worker_part_closed(c->worker);
}

/* ---- clients ---- */

/* Is this the first address of the interface's network? Docker and podman give it to the host. */
static bool
is_gateway(const struct gs_addr *a, const struct gs_interface *own)
{
    unsigned bits = a->family == 4 ? 32 : 128;

    for (unsigned i = own->bits; i < bits; i++) {
        if (((a->ip[i / 8] >> (7 - i % 8)) & 1) != (i == bits - 1))
            return false;
    }
    return true;
}

bool
containers_is_neighbour(struct containers *c, const struct gs_addr *a)
{
    uint64_t now_ms = c->worker->loop->now_ms;
    bool found = false;

    if (!c->own || now_ms >= c->own_ms + CONTAINER_FRESH_MS) {
        c->own = c->own ? c->own : gs_calloc(OWN_ADDRESSES_MAX, sizeof(*c->own));
        c->own_count = gs_interfaces_list(c->own, OWN_ADDRESSES_MAX);
        c->own_ms = now_ms;
    }
    for (const struct gs_interface *own = c->own; own < c->own + c->own_count; own++) {
        if (!gs_addr_in_range(a, &own->address, own->bits))
            continue;
        if (gs_addr_cmp_ip(a, &own->address) == 0 || is_gateway(a, own))
            return false;
        found = true;
    }
    return found;
}

/* Returns the entry of this address, or else reuses one that has expired, or else adds one. Returns
 * NULL if there is no room. */
static struct client *
client_of(struct containers *c, const struct gs_addr *a)
{
    struct client *spare = NULL;

    GS_VEC_EACH_POINTER(struct client, client, &c->clients) {
        if (gs_addr_cmp_ip(&client->address, a) == 0)
            return client;
        if (client->until_ms < c->worker->loop->now_ms && gs_list_empty(&client->waiters))
            spare = client;
    }
    if (!spare && c->clients.count == CONTAINER_ADDRESSES_MAX)
        return NULL;
    if (!spare)
        *GS_VEC_PUSH(&c->clients) = spare = gs_alloc(sizeof(*spare));
    *spare = (struct client){ .address = *a };
    gs_list_init(&spare->waiters);
    return spare;
}

void
containers_identify(struct outbound_port *port, int fd, const char *tunnel)
{
    struct containers *c = port->worker->clients.containers;
    bool is_possible = port->exposed && port->worker->root->workloads->hosts.count > 0;
    struct gs_addr from;
    struct client *client;
    struct waiter *w;

    /* A container could hide by resetting its connection, which then has no peer address, or by
     * connecting from its link-local address, which the DNS does not have. */
    if (is_possible && (gs_fd_peer(fd, &from) != GS_E_OK || gs_addr_is_metadata(&from))) {
        c->serve(port, fd, tunnel, CONTAINER_UNKNOWN);
        return;
    }
    if (!is_possible || !containers_is_neighbour(c, &from)) {
        c->serve(port, fd, tunnel, CONTAINER_NONE);
        return;
    }
    client = client_of(c, &from);
    if (!client || client->waiting == CONTAINER_WAITING_EACH_MAX ||
        c->waiting == CONTAINER_WAITING_MAX) {
        counter_add(&port->worker->counters.connections_refused, 1);
        LOG_WARN("caller.refused", "why=\"too many connections wait for the DNS\"");
        gs_fd_close(fd);
        return;
    }
    w = gs_alloc(sizeof(*w));
    *w = (struct waiter){ .port = port,
                          .fd = fd,
                          .since_ms = c->worker->loop->now_ms,
                          .tunnel = tunnel ? gs_strdup(tunnel) : NULL };
    gs_list_init(&w->link);
    gs_list_push_back(&client->waiters, &w->link);
    client->waiting++;
    c->waiting++;
    update_names(c);
    release(c, client);
    if (c->waiting > 0 && !gs_timer_armed(&c->review))
        gs_loop_arm(c->worker->loop, &c->review, SPACING_MS);
}

/* ---- start and end ---- */

struct containers *
containers_new(struct worker *w, containers_serve_cb serve)
{
    struct containers *c = gs_zalloc(sizeof(*c));

    c->worker = w;
    c->serve = serve;
    gs_timer_init(&c->review, on_review);
    return c;
}

void
containers_give_up(struct containers *c)
{
    for (size_t i = 0; i < c->clients.count; i++) {
        c->clients.items[i]->verdict = CONTAINER_UNKNOWN;
        c->clients.items[i]->until_ms = UINT64_MAX;
        release(c, c->clients.items[i]);
    }
}

bool
containers_close(struct containers *c)
{
    if (c->waiting > 0)
        return false;
    gs_loop_disarm(c->worker->loop, &c->review);
    free_names(c);
    c->table = 0;
    return true;
}

void
containers_free(struct containers *c)
{
    GS_ASSERT(c->names.count == 0);
    for (size_t i = 0; i < c->clients.count; i++)
        gs_free(c->clients.items[i]);
    gs_free(c->clients.items);
    gs_free(c->names.items);
    gs_free(c->own);
    gs_free(c);
}
