/* asks.c - paces the questions to the keepers, and decides when they count as answered. */
#include "mesh/features/budgets/asks.h"

#include <gossamer/base/cursor.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/spending.h>

#include "mesh/model/records/codec.h"
#include "mesh/node/node.h"

/* Between two rounds for which no call waits. It grows with the mesh, so that a keeper gets at most
 * 500 of them a second. */
#define PAUSE_MS 100
#define PAUSE_MS_PER_MEMBER 2
#define ANSWER_MS 500 /* after that, the calls go on without the missing answers */
/* The keys of the records between the processes of a node. Each value begins with the position of
 * the last question. An answer then has the source of the process that it is for. */
#define QUESTION_KEY "usage/asked"
#define ANSWER_KEY "usage/answered"

static struct asks *
asks_of(struct keepers *k)
{
    return GS_CONTAINER(k, struct asks, keepers);
}

static enum keepers_pace
prepare(struct keepers *k)
{
    return asks_of(k)->due > 0 ? KEEPERS_SLOW : KEEPERS_OFF;
}

static bool
write_asks(struct keepers *k, uint64_t *position, struct gs_buf *out)
{
    return spending_write_asks(k->node->spending, position, out);
}

static void
hear(struct keepers *k, struct gs_slice answer)
{
    spending_hear_answer(k->node->spending, answer);
}

static void
confirm(struct asks *a, uint64_t position)
{
    struct node *n = a->node;

    spending_confirm(n->spending, position);
    if (a->due == 0 || position < a->due)
        return;
    a->due = position < a->sent ? a->sent : 0;
    if (a->due > 0)
        gs_loop_arm(n->loop, &a->deadline, ANSWER_MS);
    else
        gs_loop_disarm(n->loop, &a->deadline);
}

static void
on_response(struct keepers *k)
{
    uint64_t position = UINT64_MAX;

    for (const struct keeper *p = k->items; p < k->items + KEEPERS; p++) {
        if (p->of && !p->has_failed)
            position = GS_MIN(position, p->acknowledged);
    }
    confirm(asks_of(k), position == UINT64_MAX ? asks_of(k)->sent : position);
}

static void
on_deadline(struct gs_timer *t)
{
    struct asks *a = GS_CONTAINER(t, struct asks, deadline);

    confirm(a, a->due);
}

static void
pass_to_newest(struct node *n)
{
    uint64_t position = 0;

    for (bool has_more = true; has_more;) {
        struct gs_buf asks = { .max = RECORD_VALUE_MAX };

        cursor_put_be(&asks, 0, 8);
        has_more = spending_write_asks(n->spending, &position, &asks);
        (void)gs_put_be(asks.ptr, position, 8);
        node_records_put_own(n, GOSSIP_KIND_SAVED, GS_SLICE(QUESTION_KEY), gs_buf_slice(&asks));
        gs_buf_fini(&asks);
    }
}

static void
answer_older(struct node *n, struct gs_slice question)
{
    struct gs_buf answer = { .max = RECORD_VALUE_MAX };
    struct gossip_record r = { GOSSIP_OWNER, GOSSIP_KIND_SAVED, .key = GS_SLICE(ANSWER_KEY),
                               .version.writer = n->id };

    (void)gs_buf_put_slice(&answer, gs_slice_head(question, 16));
    (void)spending_answer(n->spending, gs_slice_from(question, 8),
                          &(struct spending_reporter){ NULL }, &answer);
    r.value = gs_buf_slice(&answer);
    n->pass_to_older(n, &(struct gossip_event){ GOSSIP_EVENT_RECORD, r });
    gs_buf_fini(&answer);
}

bool
asks_on_record(struct asks *a, const struct gossip_record *r)
{
    bool is_question = gs_slice_eq(r->key, GS_SLICE(QUESTION_KEY));
    struct cursor c = { r->value };
    uint64_t position = cursor_be(&c, 8), source = cursor_be(&c, 8);

    if (!gs_id_eq(&r->version.writer, &a->node->id) || c.failed ||
        !(is_question || gs_slice_eq(r->key, GS_SLICE(ANSWER_KEY))))
        return false;
    if (is_question && a->node->duty != NODE_RETIRED) {
        answer_older(a->node, r->value);
    } else if (!is_question && a->keepers.state == KEEPERS_OPEN &&
               source == spending_own_source(a->node->spending)) {
        spending_hear_answer(a->node->spending, c.rest);
        confirm(a, position);
    }
    return true;
}

void
asks_on_news(struct asks *a)
{
    struct node *n = a->node;
    struct spending_asks asks;
    uint64_t next_ms;

    if (a->keepers.state != KEEPERS_OPEN)
        return;
    asks = spending_take_asks(n->spending);
    if (!asks.is_open || asks.last == a->sent)
        return;
    next_ms = a->round_ms +
              GS_MAX((size_t)PAUSE_MS, PAUSE_MS_PER_MEMBER * roster_count(n->peers.members));
    if (!asks.is_urgent && n->loop->now_ms < next_ms) {
        gs_loop_arm_once(n->loop, &a->pause, next_ms - n->loop->now_ms);
        return;
    }
    a->round_ms = n->loop->now_ms;
    a->sent = asks.last;
    a->due = a->due ?: a->sent;
    gs_loop_arm_once(n->loop, &a->deadline, ANSWER_MS);
    if (n->duty == NODE_RETIRED) {
        pass_to_newest(n);
    } else {
        keepers_report_now(&a->keepers);
        on_response(&a->keepers); /* there may be no keeper to wait for */
    }
}

static void
on_pause(struct gs_timer *t)
{
    asks_on_news(GS_CONTAINER(t, struct asks, pause));
}

void
asks_open(struct asks *a, bool (*take)(struct keepers *k, struct keepers_report *r))
{
    a->topic = (struct keepers_topic){
        "/api/v1/reservations",    prepare, write_asks, take, hear, .needs = META_ANSWERS,
        .on_response = on_response
    };
    gs_timer_init(&a->pause, on_pause);
    gs_timer_init(&a->deadline, on_deadline);
    keepers_open(&a->keepers, a->node, &a->topic);
}

void
asks_close(struct asks *a)
{
    if (a->keepers.state != KEEPERS_OPEN)
        return;
    gs_loop_disarm(a->node->loop, &a->pause);
    gs_loop_disarm(a->node->loop, &a->deadline);
    keepers_close(&a->keepers);
}
