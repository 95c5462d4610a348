/* suspect_hints.c - collects the ids of the nodes to which workers have lost a connection, and
 * passes them to the gossip thread, at most once in SUSPECT_HINTS_MS. */
#include "mesh/node/suspect_hints.h"

#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/limits/gossip.h>

#include "mesh/node/dataplane.h"

struct suspect_hints {
    struct node *node;
    struct gs_wake *wake;
    struct gs_timer again; /* armed while the next hints have to wait */
};

struct hints_call {
    struct gossip_call call;
    struct gs_id nodes[SUSPECT_HINTS_MAX];
    size_t count;
};

static void
run(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms GS_UNUSED)
{
    const struct hints_call *t = GS_CONTAINER(c, struct hints_call, call);

    for (size_t i = 0; i < t->count; i++)
        gossip_suspect_hint(g, now_ms, &t->nodes[i]);
}

static void
on_done(struct gossip_call *c)
{
    gs_free(GS_CONTAINER(c, struct hints_call, call));
}

static void
send_hints(struct suspect_hints *d)
{
    struct node *n = d->node;
    struct gs_id nodes[SUSPECT_HINTS_MAX];
    size_t count = node_proxy_suspect_hints(n, nodes);
    struct hints_call *t;

    /* There are no hints, or gossip is not running because the node is starting or stopping. */
    if (count == 0 || !n->peers.gossip)
        return;
    t = gs_zalloc(sizeof(*t));
    memcpy(t->nodes, nodes, count * sizeof(*nodes));
    t->count = count;
    t->call = (struct gossip_call){ .run = run, .done = on_done };
    gs_loop_arm(n->loop, &d->again, SUSPECT_HINTS_MS);
    gossip_loop_call(n->peers.gossip, &t->call);
}

static void
on_wake(void *arg)
{
    struct suspect_hints *d = arg;

    if (!gs_timer_armed(&d->again))
        send_hints(d);
}

static void
on_again(struct gs_timer *t)
{
    send_hints(GS_CONTAINER(t, struct suspect_hints, again));
}

struct suspect_hints *
suspect_hints_new(struct node *n)
{
    struct suspect_hints *d = gs_zalloc(sizeof(*d));

    GS_ASSERT(n->loop);
    d->node = n;
    gs_timer_init(&d->again, on_again);
    d->wake = gs_wake_new(n->loop, on_wake, d);
    return d;
}

struct gs_wake *
suspect_hints_wake(struct suspect_hints *d)
{
    GS_ASSERT(d->wake);
    return d->wake;
}

void
suspect_hints_close(struct suspect_hints *d)
{
    if (!d)
        return;
    gs_loop_disarm(d->node->loop, &d->again);
    gs_wake_close(d->wake);
    d->wake = NULL;
}

void
suspect_hints_free(struct suspect_hints *d)
{
    if (!d)
        return;
    GS_ASSERT(!d->wake);
    gs_free(d);
}
