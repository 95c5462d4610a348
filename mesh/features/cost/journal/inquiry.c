/* inquiry.c - sends a question to the other nodes' journals, checks what limited nodes respond, and
 * serves the questions of other nodes. */
#include "mesh/features/cost/journal/inquiry.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/base64.h>
#include <gossamer/limits/spending.h>

#include "mesh/node/api/server.h"
#include "mesh/model/config/config.h"
#include "mesh/node/history/departure.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"

#define WAIT_MS 4000

/* ---- responses ---- */

static struct inquiry_answer *
add_answer(struct inquiry *q, struct gs_slice node, struct journal_extent extent)
{
    struct inquiry_answer *a = GS_VEC_PUSH(&q->answers);

    *a = (struct inquiry_answer){ gs_slice_dup(node), { .max = BLOCKS_BYTES_MAX }, extent };
    return a;
}

/* Takes one block from *rest. It gets the ids of its sender, like those that the ledger stores. */
static bool
take_limited_block(const struct roster_node *from, struct gs_slice *rest, struct gs_buf *out)
{
    GS_BUF_LOCAL(rows, BLOCKS_BYTES_MAX);
    struct totals_row row;
    struct block b;

    if (!block_next(rest, &b))
        return false;
    for (const char *start = b.rows.ptr; block_next_row(&b.rows, &row); start = b.rows.ptr) {
        if (terms_allow_caller(&from->terms, &from->id, row.names[BY_CALLER]))
            (void)gs_buf_put(&rows, start, (size_t)(b.rows.ptr - start));
    }
    b.id.invite = terms_share(&from->terms);
    b.id.node = block_node_of(&from->id);
    b.rows = gs_buf_slice(&rows);
    block_put(&b, out);
    return true;
}

static bool
take_limited_row(const struct roster_node *from, struct gs_slice *rest, struct gs_buf *out)
{
    struct call_row row;

    if (!messages_take_row(rest, &row))
        return false;
    if (terms_allow_caller(&from->terms, &from->id, row.texts[CALL_CALLER]))
        messages_put_row(&row, out);
    return true;
}

/* The first piece is the extent. A full node's rows follow as one piece, and a limited node's one
 * by one. All limited nodes come last, so they cannot take the room of a full one. */
static enum survey_piece
read_piece(void *inquiry, const struct survey_answer *a, size_t *at, size_t *cost)
{
    struct inquiry *q = inquiry;
    const struct roster_node *from = roster_find(q->of->node->peers.members, &a->id);
    struct gs_slice rest = gs_slice_from(a->body, *at);
    struct journal_extent extent;
    struct gs_buf *out;

    if (*at == 0) {
        if (q->bytes + a->body.len > JOURNAL_INQUIRY_BYTES || !messages_take_extent(&rest, &extent))
            return SURVEY_INVALID;
        q->bytes += a->body.len;
        (void)add_answer(q, a->node, a->is_limited ? (struct journal_extent){ 0 } : extent);
    } else if (rest.len == 0) {
        return SURVEY_END;
    } else {
        out = &q->answers.items[q->answers.count - 1].bytes;
        if (!a->is_limited) {
            (void)gs_buf_put_slice(out, rest);
            rest.len = 0;
        } else if (!from || !terms_are_limited(&from->terms) ||
                   !(q->question.topic == JOURNAL_USERS ? take_limited_block
                                                        : take_limited_row)(from, &rest, out)) {
            return SURVEY_INVALID;
        }
    }
    *cost = a->body.len - rest.len - *at;
    *at += *cost;
    return SURVEY_PIECE;
}

static void
end_if_done(struct inquiry *q)
{
    struct gs_slice own = gs_buf_slice(&q->own.out);
    struct journal_extent extent;

    if (q->awaits_own || q->awaits_others)
        return;
    if (messages_take_extent(&own, &extent))
        (void)gs_buf_put_slice(
            &add_answer(q, gs_slice_str(q->of->node->config->node), extent)->bytes, own);
    gs_buf_fini(&q->own.out);
    gs_list_remove(&q->link);
    q->done(q);
}

static void
on_own(struct journal_read *r)
{
    struct inquiry *q = GS_CONTAINER(r, struct inquiry, own);

    q->awaits_own = false;
    end_if_done(q);
}

static void
on_others(void *inquiry)
{
    struct inquiry *q = inquiry;

    q->awaits_others = false;
    end_if_done(q);
}

/* ---- asking ---- */

void
inquiry_start(struct inquirer *of, struct inquiry *q)
{
    GS_BUF_LOCAL(bytes, BLOCKS_BYTES_MAX);
    GS_ARENA_LOCAL(arena, 1024);
    struct gs_slice text;

    *q = (struct inquiry){ q->question,
                           q->asks_only_here,
                           q->done,
                           .of = of,
                           .own = { &q->question, NULL, on_own },
                           .awaits_own = true,
                           .is_cut_short = of->is_stopped };
    gs_list_init(&q->link);
    gs_list_push_back(&of->running, &q->link);
    call_journal_read(of->journal, &q->own);
    if (q->asks_only_here || of->is_stopped || terms_are_limited(&of->node->config->invite))
        return;
    messages_put_question(&q->question, &bytes);
    text = base64_encode(gs_buf_slice(&bytes), BASE64_URL,
                         gs_arena_bytes(&arena, BASE64_TEXT(bytes.len)));
    q->awaits_others = true;
    q->survey = survey_start(
        &of->node->peers,
        &(struct survey_options){ gs_arena_printf(&arena, INQUIRY_PATH "?question=%s", text.ptr),
                                  WAIT_MS, .done = on_others, .arg = q, .read = read_piece });
}

void
inquiry_fini(struct inquiry *q)
{
    for (size_t i = 0; i < q->answers.count; i++) {
        gs_free(q->answers.items[i].node);
        gs_buf_fini(&q->answers.items[i].bytes);
    }
    gs_free(q->answers.items);
    survey_free(q->survey);
}

void
inquirer_stop(struct inquirer *of)
{
    of->is_stopped = true;
    GS_LIST_EACH_ENTRY_SAFE(struct inquiry, q, &of->running, link) {
        if (!q->awaits_others)
            continue;
        survey_free(q->survey);
        q->survey = NULL;
        q->is_cut_short = true;
        on_others(q);
    }
}

/* ---- what is missing ---- */

static void
put_departure(void *json, const struct departure *d)
{
    survey_put_missing(json, d->name, departure_why(d));
}

/* The view is whole only from the latest time before which some node has deleted calls. */
static uint64_t
begins_ms(const struct inquiry *q)
{
    uint64_t earliest = 0, latest_cut = 0;

    GS_VEC_EACH(const struct inquiry_answer, a, &q->answers) {
        if (a->extent.begins_ms > 0 && (earliest == 0 || a->extent.begins_ms < earliest))
            earliest = a->extent.begins_ms;
        if (a->extent.has_deleted)
            latest_cut = GS_MAX(latest_cut, a->extent.begins_ms);
    }
    return latest_cut ?: earliest;
}

void
inquiry_put_gaps(const struct inquiry *q, uint64_t since_ms, struct json_out *j)
{
    const struct node *n = q->of->node;
    bool is_limited = terms_are_limited(&n->config->invite);
    GS_ARENA_LOCAL(arena, 512);

    if (begins_ms(q) > 0)
        json_ku64(j, "journal_begins_ms", begins_ms(q));
    if (GS_ANY(i, q->answers.count, q->answers.items[i].extent.has_deleted))
        json_kbool(j, "journal_has_deleted", true);
    json_karr(j, "missing");
    if (q->own.error.text[0])
        survey_put_missing(
            j, gs_slice_str(n->config->node),
            gs_arena_printf(&arena, "cannot read its call journal: %s", q->own.error.text));
    GS_VEC_EACH(const struct inquiry_answer, a, &q->answers) {
        if (a->extent.is_behind)
            survey_put_missing(j, gs_slice_str(a->node),
                               "cannot write its call journal, so its last calls are missing");
    }
    if (q->is_cut_short)
        survey_put_missing(j, gs_slice_str(n->config->node), "is stopping, and asks no other node");
    survey_put_failed(q->survey, j);
    if (!is_limited)
        features_each_departure(n, since_ms, put_departure, j);
    json_arr_end(j);
    if (q->survey && survey_unasked(q->survey) > 0)
        json_ku64(j, "unasked", survey_unasked(q->survey));
    if (is_limited)
        json_kbool(j, "only_this_node", true);
}

/* ---- for other nodes ---- */

struct served {
    struct admin_call *call;
    struct journal_question question;
    struct journal_read read;
};

static void
on_served(struct journal_read *r)
{
    struct served *s = GS_CONTAINER(r, struct served, read);

    if (r->error.text[0])
        admin_error(s->call, 503, "GS0503", "gossamer check", "%s", r->error.text);
    else
        admin_reply(s->call, 200, "application/octet-stream", &r->out);
    gs_buf_fini(&r->out);
    gs_free(s);
}

void
inquirer_serve(struct inquirer *of, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice text = GS_SLICE("");
    struct journal_question question;
    struct served *s;
    ptrdiff_t len;
    char *bytes;

    (void)admin_query(r, "question", &text);
    bytes = gs_arena_bytes(r->arena, text.len + 1);
    len = base64_decode(text, BASE64_URL, bytes);
    if (len < 0 || !messages_read_question(gs_slice(bytes, (size_t)len), &question)) {
        admin_error(c, 400, "GS0400", NULL, "question: it is malformed");
        return;
    }
    s = gs_alloc(sizeof(*s));
    *s = (struct served){ c, question, { &s->question, NULL, on_served } };
    call_journal_read(of->journal, &s->read);
}
