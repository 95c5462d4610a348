/* refusals.c - sends the unserved addresses to a privileged process. Start reading at advance(). */
#include "mesh/features/capture/refusals.h"

#include <gossamer/base/log.h>
#include <gossamer/base/map.h>

#include "mesh/features/capture/outages.h"
#include "mesh/features/capture/process/refused.h"
#include "mesh/model/config/config.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/node.h"

/* How long a change waits for the privileged process to confirm a list of refused addresses. */
#define OVERDUE_MS 1000
/* The pause between tries to send the list, while this process is paused because a new process may
 * take over from it. */
#define PAUSED_MS 20
/* A node that has just started lists the Services of its own pods until it has captured those. If
 * that takes less than this time, it is not reported as an outage. */
#define CAPTURING_MS 1000

/* Sets the time at which the refusal of each port began, and logs the new ones. Returns whether
 * there were any. */
static bool
note_started(struct refusals *r, const struct unserved *former, bool is_first)
{
    bool differs = false;

    GS_VEC_EACH(struct unserved_port, p, r->list) {
        const struct unserved_port *known = unserved_at(former, &p->address);

        p->since_ms = known ? known->since_ms : r->node->loop->now_ms;
        p->is_new = known ? known->is_new : !is_first && !unserved_has_served(former, p);
        if (known)
            continue;
        differs = true;
        GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_INFO, "refusal.started",
                       "service=%.*s/%.*s address=%s why=\"%s\"", GS_SLICE_FMT(p->ns),
                       GS_SLICE_FMT(p->name), GS_ADDR_TEXT_OF(&p->address), p->why);
    }
    return differs;
}

/* Records an event for each service whose refusal has ended (outages.h). Returns whether there were
 * any. */
static bool
note_ended(struct refusals *r, const struct unserved *former)
{
    GS_ARENA_LOCAL(arena, 1024);
    GS_MAP_LOCAL(noted, 0);
    bool differs = false;

    GS_VEC_EACH(const struct unserved_port, p, former) {
        if (unserved_at(r->list, &p->address))
            continue;
        differs = true;
        if (p->is_new) /* a service that is starting for the first time has had no outage */
            continue;
        if (p->since_ms == r->first_list_ms && r->node->loop->now_ms < p->since_ms + CAPTURING_MS)
            continue;
        if (!gs_map_put(
                &noted,
                GS_ARENA_SLICE(&arena, "%.*s/%.*s", GS_SLICE_FMT(p->ns), GS_SLICE_FMT(p->name)), r))
            outages_record(r->node, p->ns, p->name, r->node->loop->now_ms - p->since_ms);
    }
    return differs;
}

/* Returns true if the node may already have the kernel refuse connections to services without an
 * endpoint. A node that is starting must not do that. It may still lack endpoints, including its
 * own instances before their first health check. */
static bool
may_refuse(const struct refusals *r)
{
    const struct node *n = r->node;

    return gs_fsm_is(&n->phase, NODE_READY) &&
           (r->seq > 0 || (n->health && health_is_known(n->health)));
}

/* Builds the list for the current snapshot. Returns true if it differs from the former list. */
static bool
renew_list(struct refusals *r)
{
    const struct snapshot *root = snapshot_current(r->node->hub);
    uint64_t seq = may_refuse(r) ? root->seq : 0;
    struct unserved *former = r->list;
    bool differs, is_first = r->seq == 0;

    if (seq == r->seq)
        return false;
    if (is_first)
        r->first_list_ms = r->node->loop->now_ms;
    r->seq = seq;
    r->list = unserved_new();
    if (seq > 0)
        unserved_find(r->list, root, r->scope, gs_slice_str(r->node->config->ns));
    differs = note_ended(r, former);
    differs = note_started(r, former, is_first) || differs;
    unserved_free(former);
    return differs;
}

static void
send_list(struct refusals *r)
{
    struct refused keys = { NULL };
    struct gs_message m = { r->message, -1 };

    for (size_t i = 0; i < r->list->count; i++)
        *GS_VEC_PUSH(&keys) = refused_key_of(&r->list->items[i].address);
    m.bytes = gs_slice(keys.items, keys.count * sizeof(*keys.items));
    r->state = REFUSALS_SENT;
    gs_loop_arm(r->node->loop, &r->timer, OVERDUE_MS);
    gs_channel_send(r->process, &m);
    refused_fini(&keys);
}

/* Sends the next list of refused addresses to the privileged process if that is due. `adopted` is
 * the sequence number of the snapshot that all workers use. Returns the sequence number of the last
 * snapshot whose refused addresses are in the kernel. Returns UINT64_MAX instead if commands such
 * as `apply` need not wait for that process. */
static uint64_t
advance(struct refusals *r, uint64_t adopted)
{
    if (r->state == REFUSALS_STOPPED || r->state == REFUSALS_OVERDUE)
        return UINT64_MAX;
    if (r->node->duty != NODE_ACTIVE) {
        if (r->state != REFUSALS_SENT && r->node->duty == NODE_PAUSED)
            gs_loop_arm(r->node->loop, &r->timer, PAUSED_MS);
        return UINT64_MAX;
    }
    if (r->state == REFUSALS_STARTED) {
        (void)renew_list(r);
        send_list(r);
    }
    if (r->state == REFUSALS_APPLIED && renew_list(r))
        r->state = REFUSALS_ADOPTING;
    if (r->state == REFUSALS_ADOPTING && adopted >= r->seq)
        send_list(r);
    if (r->state == REFUSALS_APPLIED)
        r->applied_seq = snapshot_current(r->node->hub)->seq;
    return r->applied_seq;
}

uint64_t
refusals_advance(void *all, uint64_t adopted)
{
    uint64_t least = UINT64_MAX;

    for (size_t i = 0; i < UNSERVED_SCOPES; i++) {
        uint64_t seq = advance((struct refusals *)all + i, adopted);

        least = seq < least ? seq : least;
    }
    return least;
}

void
refusals_on_applied(struct refusals *r)
{
    if (r->state != REFUSALS_SENT && r->state != REFUSALS_OVERDUE)
        return;
    r->state = REFUSALS_APPLIED;
    r->applied_seq = r->seq;
    gs_loop_disarm(r->node->loop, &r->timer);
    gs_wake_send(r->node->adopted);
}

static void
on_timer(struct gs_timer *t)
{
    struct refusals *r = GS_CONTAINER(t, struct refusals, timer);

    if (r->state == REFUSALS_SENT)
        r->state = REFUSALS_OVERDUE;
    gs_wake_send(r->node->adopted);
}

void
refusals_start(struct node *n, enum unserved_scope scope, struct gs_channel *process,
               uint16_t message)
{
    struct refusals *r = refusals_of(n, scope);

    GS_ASSERT(r->state == REFUSALS_STOPPED);
    *r = (struct refusals){ .node = n,
                            .scope = scope,
                            .process = process,
                            .message = message,
                            .state = REFUSALS_STARTED,
                            .list = unserved_new() };
    gs_timer_init(&r->timer, on_timer);
    (void)advance(r, snapshot_adopted_by_all(n->hub));
}

void
refusals_stop(struct refusals *r)
{
    if (r->state == REFUSALS_STOPPED)
        return;
    gs_loop_disarm(r->node->loop, &r->timer);
    gs_wake_send(r->node->adopted);
    unserved_free(r->list);
    *r = (struct refusals){ NULL };
}
