/* direct.c - matches the connections that the kernel lists with the instances of this node. */
#include "mesh/features/capture/direct.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/access.h>

#include "mesh/features/capture/capture.h"
#include "mesh/features/capture/process/guard.h"
#include "mesh/model/config/config.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/node/node.h"

struct exposed { /* an address at which other hosts can reach an instance */
    struct gs_addr address;
    const struct endpoint *endpoint;
};

struct search {
    struct guard_host host;
    GS_VEC(struct exposed) exposed; /* sorted by port */
    GS_VEC(struct client {
        const struct endpoint *endpoint;
        struct gs_addr host;
        uint64_t connections;
    })
    clients;
    bool is_complete;
};

static void
add_exposed(struct search *s, const struct endpoint *e, struct guard_ports *ports)
{
    struct guard_addresses all = { NULL };

    guard_find_exposed(&s->host, &e->addr, &all);
    GS_VEC_EACH(const struct gs_addr, a, &all) {
        size_t at = GS_VEC_LOWER_BOUND(&s->exposed, x, x->address.port <= a->port);

        *GS_VEC_INSERT(&s->exposed, at) = (struct exposed){ *a, e };
        guard_ports_add(ports, a->port);
    }
    gs_free(all.items);
}

static void
count(struct search *s, const struct endpoint *e, const struct gs_addr *host)
{
    GS_VEC_EACH(struct client, c, &s->clients) {
        if (c->endpoint == e && gs_addr_cmp_ip(&c->host, host) == 0) {
            c->connections++;
            return;
        }
    }
    if (s->clients.count < DIRECT_CLIENTS_MAX)
        *GS_VEC_PUSH(&s->clients) = (struct client){ e, *host, 1 };
    else
        s->is_complete = false;
}

/* Connections from this machine do not count, because most are those of the node itself. */
static void
on_connection(void *arg, const struct guard_listener *connection)
{
    struct search *s = arg;
    const struct gs_addr *to = &connection->address;
    const struct exposed *end = s->exposed.items + s->exposed.count;
    size_t at = GS_VEC_LOWER_BOUND(&s->exposed, x, x->address.port < to->port);

    if (guard_is_here(&s->host, &connection->peer))
        return;
    for (const struct exposed *x = &s->exposed.items[at]; x < end && x->address.port == to->port;
         x++) {
        if (x->address.family == to->family && gs_addr_covers(&x->address, to))
            count(s, x->endpoint, &connection->peer);
    }
}

/* A ServiceEntry with a workloadSelector lists the instances of another service once more. */
static bool
is_instance(const struct service *s, const struct endpoint *e)
{
    struct endpoints_key of;

    if (!e->local || e->origin || endpoints_key_parse(e->service, &of, NULL) != GS_E_OK)
        return false;
    return of.port == s->port && gs_slice_eq(of.name, s->name) && gs_slice_eq(of.ns, s->ns);
}

static const char *
source_of(const struct capture *c)
{
    if (!c->process)
        return SEEN_FROM_DIRECT;
    return c->node->config->capture.guard == CONFIG_GUARD_STRICT ? SEEN_FROM_DIRECT_ONLY_STRICT
                                                                 : SEEN_FROM_DIRECT_WITH_CAPTURE;
}

/* A client without connections stands for the instance itself; see seen_is_unguarded(). */
static void
report(const struct capture *c, const struct client *client, seen_call_cb each, void *arg)
{
    char ip[GS_ADDR_TEXT];
    struct seen_call call = { .texts = { [SEEN_SOURCE] = gs_slice_str(source_of(c)),
                                         [SEEN_METHOD] = GS_SLICE(SEEN_TCP),
                                         [SEEN_BODY] = GS_SLICE(SEEN_MCP_EMPTY),
                                         [SEEN_CALLER] =
                                             gs_slice_str(client->connections > 0
                                                              ? gs_addr_ip_text(&client->host, ip)
                                                              : c->node->config->node) },
                              .open = client->connections };
    GS_BUF_LOCAL(room, SEEN_KEY_BYTES_MAX);

    seen_set_endpoint(&call, client->endpoint, client->endpoint->addr.port, &room);
    each(arg, &call);
}

bool
direct_each(const void *capture, seen_call_cb each, void *arg)
{
    const struct capture *c = capture;
    const struct snapshot *root = snapshot_current(c->node->hub);
    struct search s = { .is_complete = true };
    struct guard_ports ports = { { 0 } };
    bool has_read = false;

    /* A pod's connections all pass its node's proxy, so they are plaintext clients instead. */
    if (c->node->config->kubernetes.enabled)
        return true;
    SNAPSHOT_EACH_ENDPOINT(service, e, root) {
        if (!is_instance(service, e))
            continue;
        if (!has_read)
            s.is_complete = guard_host_read(&s.host, NULL) == GS_E_OK;
        has_read = true;
        add_exposed(&s, e, &ports);
        if (c->process && !guarding_is_wanted(c->node, e) && guard_is_here(&s.host, &e->addr))
            report(c, &(struct client){ .endpoint = e }, each, arg);
    }
    if (s.exposed.count > 0 && !guard_each_connection(&ports, on_connection, &s))
        s.is_complete = false;
    GS_VEC_EACH(const struct client, client, &s.clients)
        report(c, client, each, arg);
    guard_host_fini(&s.host);
    gs_free(s.exposed.items);
    gs_free(s.clients.items);
    return s.is_complete;
}
