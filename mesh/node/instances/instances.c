/* instances.c - drains and withdraws instances that are no longer declared. Before an instance is
 * withdrawn, an *announcement* (announce.h) waits until the other nodes have confirmed that it
 * drains. One announcement runs at a time, for all instances that were draining when it began. */
#include "mesh/node/instances/instances.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>

#include "mesh/node/instances/announce.h"
#include "mesh/node/instances/host_names.h"
#include "mesh/node/instances/served.h"
#include "mesh/node/node.h"
#include "mesh/node/instances/workloads.h"

#define TASKS_MS 250 /* how often to look whether a draining instance has finished its tasks */
/* How often to look whether a leaving instance has closed its port. It has no health check that
 * would notice that. */
#define REVIEW_MS 2000

struct node_instances {
    struct node *node;
    struct instance_watch watch;
    struct announce *announce; /* NULL: nothing is draining */
    /* The number of the newest workload table (node_workloads.changes) when `announce` began. */
    uint64_t announced;
    uint64_t announced_ms;
    struct gs_timer review; /* armed while any instance is leaving */
};

static bool
has_any(const struct workload_table *t, enum workload_state state)
{
    for (size_t i = t->count; i-- > 0 && t->items[i].state != WORKLOAD_DECLARED;) {
        if (t->items[i].state == state) /* leaving workloads come last */
            return true;
    }
    return false;
}

/* Why an instance is still draining. With FOR_OTHER_NODES, other nodes have not confirmed yet that
 * it drains. With FOR_TASKS, they have confirmed it, so the instance drains only while it has
 * unfinished agent tasks or tool calls. With FOR_NOTHING, none of these is left, and the instance
 * can be withdrawn. */
enum drain_cause { FOR_OTHER_NODES, FOR_TASKS, FOR_NOTHING };

/* Whether any instance drains for this cause. */
static bool
drains(const struct node *n, enum drain_cause cause)
{
    const struct workload_table *t = n->workloads->table;

    for (size_t i = t->count; i-- > 0 && t->items[i].state != WORKLOAD_DECLARED;) {
        const struct workload *w = &t->items[i];

        if (w->state != WORKLOAD_DRAINING || (w->drained_ms == 0) != (cause == FOR_OTHER_NODES))
            continue;
        if (cause != FOR_NOTHING || node_workloads_unfinished(n->workloads, w) == 0)
            return true;
    }
    return false;
}

/* ---- requests in flight ---- */

bool
node_instances_in_use_here(struct node *n, struct gs_buf *out)
{
    if (snapshot_adopted_by_all(n->hub) < snapshot_current(n->hub)->seq)
        return false;
    model_instances_in_use(n->model, out);
    return true;
}

bool
node_instances_in_use(struct node *n, struct gs_buf *out)
{
    uint32_t reported = 0;

    GS_LIST_EACH(l, &n->old_uses) {
        (void)gs_buf_put_str(out, GS_LIST_ENTRY(l, struct old_use, link)->text);
        reported++;
    }
    return reported >= n->old_processes && node_instances_in_use_here(n, out) && !out->failed;
}

static bool
any_has_finished(const struct workload_table *t, const char *in_use)
{
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        if (w->state == WORKLOAD_WITHDRAWN &&
            !instance_is_in_use(&(struct instance_key){ w->ns, w->ports->service, w->ports->address,
                                                        w->ports->port },
                                in_use))
            return true;
    }
    return false;
}

static void
drop_finished(struct instance_watch *watch)
{
    struct node *n = GS_CONTAINER(watch, struct node_instances, watch)->node;
    GS_BUF_LOCAL(in_use, IN_USE_BYTES_MAX);

    if (!has_any(n->workloads->table, WORKLOAD_WITHDRAWN))
        return;
    if (node_instances_in_use(n, &in_use) &&
        any_has_finished(n->workloads->table, gs_buf_cstr(&in_use)))
        node_workloads_publish(n->workloads, gs_buf_cstr(&in_use));
}

void
node_instances_close(struct node *n, const struct instance_key *k)
{
    n->on_close_instance(n, k);
    if (model_close_instance(n->model, k->ns, k->service, k->port, &k->address))
        node_records_flush_later(n->records);
}

/* ---- changes ---- */

static void
on_announced(void *arg)
{
    struct node_instances *i = arg;
    struct node *n = i->node;

    GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_INFO, "config.settled",
                   "asked=%zu confirmed=%zu unanswered=%zu ms=%" PRIu64,
                   announce_asked(i->announce), announce_confirmed(i->announce),
                   snapshot_drain_active(n->hub, &n->id, &n->id),
                   n->loop->now_ms - i->announced_ms);
    announce_free(i->announce);
    i->announce = NULL;
    n->workloads->drained = i->announced;
    (void)node_instances_update(n);
}

static void
review_later(struct node_instances *i)
{
    const struct workload_table *t = i->node->workloads->table;

    if (drains(i->node, FOR_TASKS))
        gs_loop_arm(i->node->loop, &i->review, TASKS_MS);
    else if (!gs_timer_armed(&i->review) &&
             (has_any(t, WORKLOAD_DRAINING) || has_any(t, WORKLOAD_WITHDRAWN)))
        gs_loop_arm(i->node->loop, &i->review, REVIEW_MS);
}

static void
on_review(struct gs_timer *t)
{
    struct node_instances *i = GS_CONTAINER(t, struct node_instances, review);

    node_workloads_review(i->node->workloads);
    if (drains(i->node, FOR_NOTHING))
        (void)node_instances_update(i->node);
    review_later(i);
}

static void
flush(struct node *n)
{
    struct node_instances *i = n->instances;

    (void)node_records_flush(n->records);
    review_later(i);
    if (i->announce || !drains(n, FOR_OTHER_NODES))
        return;
    i->announced = n->workloads->changes;
    i->announced_ms = n->loop->now_ms;
    i->announce = announce_start(n, &(struct announce_options){ .what = "instances",
                                                                .until = ANNOUNCE_ANSWERED,
                                                                .done = on_announced,
                                                                .arg = i,
                                                                .key = "" });
}

struct services_change
node_instances_update(struct node *n)
{
    struct workload_table *former = workload_table_ref(n->workloads->table);
    struct services_change change;

    n->workloads->may_withdraw = true;
    node_workloads_publish(n->workloads, NULL);
    n->workloads->may_withdraw = false;
    change = node_services_change(n, &former->services);
    if (former->services.count != n->workloads->table->services.count)
        node_publish_meta(n);
    workload_table_unref(former);
    flush(n);
    /* A starting node accepts connections only when all instances have had a health check. The last
     * unchecked one may just have been removed. */
    node_services_accept(n);
    served_poll(n->workloads->served);
    return change;
}

void
node_instances_withdraw(struct node *n, const struct instance_key *k)
{
    n->workloads->closing = k;
    (void)node_instances_update(n);
    n->workloads->closing = NULL;
}

void
node_instances_taken_over(struct node *n, const struct former_services *former)
{
    node_services_replace(n, former);
    flush(n);
}

/* ---- start and end ---- */

struct node_instances *
node_instances_new(struct node *n)
{
    struct node_instances *i = gs_zalloc(sizeof(*i));

    i->node = n;
    i->watch.use_changed = drop_finished;
    gs_timer_init(&i->review, on_review);
    gs_list_push_back(&n->instance_watches, &i->watch.link);
    return i;
}

void
node_instances_stop(struct node *n)
{
    /* Stop waiting for the other nodes to confirm that some instances are draining. That is no
     * longer needed, because a stopping node publishes all of its services as draining. */
    announce_free(n->instances->announce);
    n->instances->announce = NULL;
    gs_loop_disarm(n->loop, &n->instances->review);
    host_names_stop(n->workloads->host_names);
    served_stop(n->workloads->served);
    gs_list_remove(&n->instances->watch.link);
    GS_LIST_EACH_ENTRY_SAFE(struct instance_watch, w, &n->instance_watches, link) {
        if (w->stopped)
            w->stopped(w);
    }
}

void
node_instances_free(struct node_instances *i)
{
    gs_free(i);
}
