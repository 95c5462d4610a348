/* operators.c - reads the users of the admin socket every few seconds, on the thread pool. So a
 * change of the group needs no reload, and no worker waits for a directory service. */
#include "mesh/node/operators.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/work.h>

#include "mesh/model/config/config.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/node/node.h"

#define POLL_MS 2000

struct operators {
    struct node *node;
    struct gs_timer timer;
    struct gs_work work;
    struct gs_users fresh; /* belongs to the pool's thread until on_read(); empty after an error */
    bool is_stopped;
};

static void
read_users(struct gs_work *w)
{
    struct operators *o = GS_CONTAINER(w, struct operators, work);

    o->fresh.count = 0;
    (void)gs_file_users(o->node->config->admin.socket, &o->fresh);
}

static bool
are_same(const struct gs_users *a, const struct gs_users *b)
{
    return a->count == b->count && GS_ALL(i, a->count, a->items[i] == b->items[i]);
}

static void
on_read(struct gs_work *w)
{
    struct operators *o = GS_CONTAINER(w, struct operators, work);
    struct gs_users former = o->node->operators;

    if (o->is_stopped)
        return;
    if (o->fresh.count > 0 && !are_same(&o->fresh, &former)) {
        o->node->operators = o->fresh;
        o->fresh = former;
        node_workloads_publish(o->node->workloads, NULL);
    }
    gs_loop_arm(o->node->loop, &o->timer, POLL_MS);
}

static void
on_timer(struct gs_timer *timer)
{
    struct operators *o = GS_CONTAINER(timer, struct operators, timer);

    gs_work_start(o->node->loop, &o->work);
}

/* ---- the feature ---- */

static void *
create(struct node *n)
{
    struct operators *o;

    if (!gs_file_users(n->config->admin.socket, &n->operators))
        return NULL;
    o = gs_alloc(sizeof(*o));
    *o = (struct operators){ .node = n, .work = { .run = read_users, .done = on_read } };
    gs_timer_init(&o->timer, on_timer);
    return o;
}

static void
start(void *self)
{
    struct operators *o = self;

    gs_loop_arm(o->node->loop, &o->timer, POLL_MS);
}

static void
stop(void *self)
{
    struct operators *o = self;

    o->is_stopped = true;
    gs_loop_disarm(o->node->loop, &o->timer);
}

static void
destroy(void *self)
{
    struct operators *o = self;

    gs_free(o->node->operators.items);
    gs_free(o->fresh.items);
    gs_free(o);
}

const struct feature operators_feature = {
    .name = "operators",
    .stage = FEATURE_HAS_MODEL,
    .create = create,
    .start = start,
    .stop = stop,
    .free = destroy,
};
