/* mesh_clock.c - asks up to ASKED_MAX full nodes for their time, and corrects this node's clock by
 * the median. It asks only while a budget is in use, or there is cost.
 *
 *     this node ── GET /api/v1/usage ──▶ a full node
 *               ◀── time_ms: its own wall clock
 *                   mesh_time_ms: its corrected time, if it has compared clocks itself
 *
 * The median uses time_ms. mesh_time_ms is only for the case that too few nodes respond. A
 * difference of at most TOLERANCE_MS is not corrected. */
#include "mesh/features/budgets/mesh_clock.h"

#include <stdlib.h>

#include <gossamer/base/clock.h>
#include <gossamer/spending.h>

#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"

#define ASKED_MAX 6
#define WAIT_MS 1000
#define RETRY_MS 200
#define REFRESH_MS 60000
#define CORRECTED_REFRESH_MS 5000 /* less than the interval of the ledger, which checks the clock */
/* A machine may boot with a wrong clock. For this long, NTP gets the chance to correct it, before a
 * node drops the usage of a window that seems to have ended. */
#define BOOT_DOUBT_MS (15 * 60000)
/* A difference between clocks of up to this much is not corrected. It must exceed WAIT_MS, the time
 * that we wait for responses, because the time in a response can be that old. */
#define TOLERANCE_MS 2000
#define TIME_MAX_MS 1e15

static int64_t
own_offset_ms(void)
{
    return (int64_t)(gs_clock_wall_ms() - gs_clock_ns() / 1000000);
}

static int
compare_offsets(const void *left, const void *right)
{
    const int64_t *a = left, *b = right;

    return GS_CMP(*a, *b);
}

static bool
has_jumped(const struct mesh_clock *c)
{
    return llabs(own_offset_ms() - c->own_offset_ms) > TOLERANCE_MS;
}

/* Reads the time in the JSON field `key` of each other node's response, and stores in `out` how
 * many ms that time is ahead of this node's wall clock. Returns the number of values stored. */
static size_t
read_differences(const struct mesh_clock *c, const char *key, int64_t out[static ASKED_MAX])
{
    struct survey_answer a;
    GS_ARENA_LOCAL(arena, 1024);
    size_t count = 0;

    for (size_t at = 0; survey_next(c->survey, &at, &a);) {
        double ms = a.status == 200 ? tree_number(tree_parse_response(a.body, &arena), key) : 0;

        GS_ASSERT(count < ASKED_MAX); /* the survey asks at most that many nodes */
        if (ms > 0 && ms < TIME_MAX_MS)
            out[count++] = (int64_t)ms - (int64_t)gs_clock_wall_ms();
    }
    return count;
}

/* How many clocks a comparison needs, including this node's: three, or two if the mesh has at most
 * one other full node. */
static size_t
clocks_needed(const struct mesh_clock *c)
{
    const struct roster_node *r;
    size_t others = 0;

    for (size_t at = 0; others < 2 && roster_next(c->node->peers.members, &at, &r);)
        others += r->state != GOSSIP_LEFT && !terms_are_limited(&r->terms);
    return others < 2 ? 2 : 3;
}

/* Sets the correction to the median of the clocks. With an even number of clocks, it takes
 * whichever of the two middle clocks is nearer to this node's. If too few nodes have responded, it
 * takes the time of a node that has already compared enough clocks. */
static void
on_responses(void *arg)
{
    struct mesh_clock *c = arg;
    int64_t all[1 + ASKED_MAX] = { 0 }, low, high, before_ms = c->own_offset_ms + c->correction_ms;
    size_t count = 1 + read_differences(c, "time_ms", all + 1);
    bool was_compared = c->is_compared, is_enough = count >= clocks_needed(c);

    if (!is_enough && read_differences(c, "mesh_time_ms", all) > 0) {
        count = 1;
        is_enough = true;
    }
    survey_free(c->survey);
    c->survey = NULL;
    /* Too few nodes have responded. Keep the earlier correction, unless our own clock has
     * jumped. */
    if (!is_enough && !has_jumped(c))
        return;
    qsort(all, count, sizeof(*all), compare_offsets);
    low = all[(count - 1) / 2];
    high = all[count / 2];
    c->correction_ms = llabs(low) < llabs(high) ? low : high;
    c->correction_ms = llabs(c->correction_ms) > TOLERANCE_MS ? c->correction_ms : 0;
    c->own_offset_ms = own_offset_ms();
    c->is_compared = is_enough;
    spending_set_clock(
        c->node->spending,
        (struct spending_clock){ c->own_offset_ms + c->correction_ms, c->is_compared });
    if (c->is_compared != was_compared ||
        llabs(c->own_offset_ms + c->correction_ms - before_ms) > TOLERANCE_MS)
        c->on_change(c);
}

static void
ask(struct mesh_clock *c)
{
    struct node *n = c->node;

    GS_ASSERT(!c->survey && !c->is_stopped);
    c->asked_ms = roster_any_alive(n->peers.members) ? n->loop->now_ms : 0;
    c->survey = survey_start(&n->peers, &(struct survey_options){ .path = MESH_CLOCK_PATH,
                                                                  .wait_ms = WAIT_MS,
                                                                  .nodes_max = ASKED_MAX,
                                                                  .done = on_responses,
                                                                  .arg = c,
                                                                  .asks = SURVEY_FULL });
}

/* With api_policy_only, other nodes are not trusted, so this node ignores their clocks. Otherwise
 * they could move its time into the next window of a budget, which has a fresh allowance. */
static bool
uses_own_clock(const struct mesh_clock *c)
{
    return c->node->config->kubernetes.api_policy_only;
}

static void
follow_own_clock(struct mesh_clock *c)
{
    if (!has_jumped(c))
        return;
    c->own_offset_ms = own_offset_ms();
    spending_set_clock(c->node->spending, (struct spending_clock){ c->own_offset_ms, true });
    c->on_change(c);
}

/* A correction rests on the clocks of others, and this node does not notice when those jump.
 * Suppose that three machines resume from old snapshots, and NTP reaches this one first. It then
 * follows the other two into the past, and must find out when they are corrected too. */
static bool
is_settled(const struct mesh_clock *c)
{
    bool is_refresh_due = c->correction_ms != 0 && !c->survey &&
                          c->node->loop->now_ms >= c->asked_ms + CORRECTED_REFRESH_MS;

    return c->is_compared && !has_jumped(c) && !is_refresh_due;
}

void
mesh_clock_check(struct mesh_clock *c)
{
    struct gs_loop *loop = c->node->loop;

    if (c->is_stopped || gs_timer_armed(&c->pause) || is_settled(c))
        return;
    if (uses_own_clock(c))
        follow_own_clock(c);
    else if (c->survey || (c->asked_ms > 0 && loop->now_ms < c->asked_ms + RETRY_MS))
        gs_loop_arm(loop, &c->pause, RETRY_MS);
    else
        ask(c);
}

static void
on_pause(struct gs_timer *t)
{
    mesh_clock_check(GS_CONTAINER(t, struct mesh_clock, pause));
}

void
mesh_clock_on_use(struct mesh_clock *c)
{
    mesh_clock_check(c);
    if (!c->survey && !c->is_stopped && !uses_own_clock(c) &&
        c->node->loop->now_ms >= c->asked_ms + REFRESH_MS)
        ask(c);
}

void
mesh_clock_put(const struct mesh_clock *c, struct json_out *j)
{
    json_ku64(j, "time_ms", gs_clock_wall_ms());
    if (c->is_compared && !has_jumped(c))
        json_ku64(j, "mesh_time_ms", gs_clock_wall_ms() + (uint64_t)c->correction_ms);
}

int64_t
mesh_clock_error_ms(const struct mesh_clock *c)
{
    return (int64_t)(gs_clock_wall_ms() -
                     spending_wall_ms(c->node->spending, gs_clock_ns() / 1000000));
}

void
mesh_clock_init(struct mesh_clock *c, struct node *n, void (*on_change)(struct mesh_clock *c))
{
    *c = (struct mesh_clock){ n, on_change, .own_offset_ms = own_offset_ms() };
    gs_timer_init(&c->pause, on_pause);
    spending_set_clock(n->spending, (struct spending_clock){ c->own_offset_ms, uses_own_clock(c) });
    spending_doubt_clock(n->spending, n->loop->now_ms + BOOT_DOUBT_MS);
}

void
mesh_clock_stop(struct mesh_clock *c)
{
    c->is_stopped = true;
    gs_loop_disarm(c->node->loop, &c->pause);
    survey_free(c->survey);
    c->survey = NULL;
}
