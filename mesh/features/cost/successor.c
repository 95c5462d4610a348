/* successor.c - makes sure that another full node has the stored days before this one leaves.
 *
 * Suppose that an operator replaces the only full node: the new machine joins, and the old one
 * leaves a second later. The new one would fetch the past only after 30 s, when nobody has it any
 * more. So a node that leaves first asks a *successor* to fetch its days now:
 *
 *     this node ── POST cost-copy?from=ID ──▶ the successor, which runs a round with this node
 *               ◀── 200: it has them    503: ask again    410: it cannot, so ask the next node
 *
 * The calls that end later are in the last report: see keepers_hand_over(). */
#include <stdio.h>

#include "mesh/model/config/config.h"
#include "mesh/features/cost/ledger.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"

#define COPY_MS 10000 /* for all attempts; a stop may take STOP_MARGIN_MS beyond the drain */
#define WAIT_MS 4000  /* for one response; a successor responds after 3 s at the latest */
#define RETRY_MS 200

static void
finish(struct ledger *l, enum succession_state state)
{
    l->succession.state = state;
    features_may_leave(l->node);
}

/* Adds the live full node with the next id, in any site, to those that are asked. The roster is
 * sorted by id, so the keepers come early. Returns false if there is none. */
static bool
choose_next(struct ledger *l)
{
    const struct roster_node *r;

    for (size_t at = 0; roster_next(l->node->peers.members, &at, &r);) {
        if (memcmp(&r->id, &l->succession.successor, sizeof(r->id)) > 0 &&
            gossip_is_live(r->state) && !terms_are_limited(&r->terms) && r->inbound.len > 0) {
            l->succession.successor = r->id;
            return true;
        }
    }
    return false;
}

static bool
is_successor(void *ledger, const struct roster_node *r)
{
    return memcmp(&r->id, &((struct ledger *)ledger)->succession.successor, sizeof(r->id)) <= 0;
}

/* A node that asks for patience may be about to finish a long copy, or may never get ready. So each
 * further question goes to one more node, and again to all that were asked before. */
static void
on_responses(void *ledger)
{
    struct ledger *l = ledger;
    struct succession *s = &l->succession;
    bool has_copied = false, is_copying = false;
    struct survey_answer a;

    for (size_t at = 0; survey_next(s->survey, &at, &a);) {
        has_copied |= a.status == 200;
        is_copying |= a.status == 503;
    }
    survey_free(s->survey);
    s->survey = NULL;
    if (has_copied)
        finish(l, SUCCESSION_DONE);
    else if (l->node->loop->now_ms + RETRY_MS < s->until_ms && (choose_next(l) || is_copying))
        gs_loop_arm(l->node->loop, &s->timer, is_copying ? RETRY_MS : 0);
    else
        finish(l, SUCCESSION_FAILED);
}

static void
ask(struct gs_timer *t)
{
    struct ledger *l = GS_CONTAINER(t, struct ledger, succession.timer);
    uint64_t now_ms = l->node->loop->now_ms;
    uint64_t left_ms = GS_MAX(l->succession.until_ms, now_ms + RETRY_MS) - now_ms;
    char path[sizeof(LEDGER_COPY_PATH "?from=") + GS_ID_TEXT];

    (void)snprintf(path, sizeof(path), LEDGER_COPY_PATH "?from=%s", GS_ID_TEXT_OF(&l->node->id));
    l->succession.survey = survey_start(
        &l->node->peers,
        &(struct survey_options){ path, GS_MIN(left_ms, WAIT_MS), .done = on_responses, .arg = l,
                                  .asks = SURVEY_FULL, .is_post = true, .is_asked = is_successor });
}

static void
on_written(struct ledger_job *j)
{
    struct ledger *l = j->ledger;

    if (l->succession.state != SUCCESSION_RUNNING) /* a second signal has ended the wait */
        return;
    if (!l->has_days)
        finish(l, SUCCESSION_DONE);
    else if (!choose_next(l))
        finish(l, SUCCESSION_FAILED);
    else
        ask(&l->succession.timer);
}

/* A limited node stores only its own calls, which its last report carries. */
void
successor_find(void *self)
{
    struct ledger *l = self;

    if (terms_are_limited(&l->node->config->invite)) {
        finish(l, SUCCESSION_DONE);
        return;
    }
    l->succession.state = SUCCESSION_RUNNING;
    l->succession.until_ms = l->node->loop->now_ms + COPY_MS;
    gs_timer_init(&l->succession.timer, ask);
    ledger_job_refresh(ledger_job_new(l, ledger_job_update, on_written), false);
}
