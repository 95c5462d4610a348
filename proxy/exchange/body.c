/* body.c - buffers a request's body. Bytes that still have to be sent count towards the memory
 * limit like any other buffer. Bytes that are kept only for a possible retry are counted
 * separately, so that they never slow down other requests (see overload.h). */
#include "proxy/exchange/body.h"

#include <gossamer/limits/agents.h>
#include <gossamer/limits/io.h>

#include "proxy/agents/agents.h"
#include "proxy/agents/read/mcp_read.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/exchange/exchange.h"

struct body_buffer { /* in the arena of the exchange */
    struct gs_buf buf;
    struct body_buffer *next;
};

bool
attempt_may_repeat(const struct exchange *x)
{
    if (x->head.idempotent || x->attempt.mesh || x->attempt.reused || x->prompt)
        return true;
    if (exchange_retries(x) && exchange_retries(x)->count > 0)
        return true;
    return agents_may_move(x);
}

/* A turn lasts until the body is complete, and its memory is free or can be dropped. */
static size_t
kept_or_promised(struct exchange *x)
{
    size_t bytes = x->body.kept.cap - x->body.replay.bytes;

    if (!exchange_upload_is(x, INTAKE_ADMITTED))
        return bytes;
    if (!x->request_ended)
        return GS_MAX(bytes, x->body.upload->promised);
    if (bytes <= REPLAY_BYTES_MAX)
        intake_leave(x->worker, &x->body.upload->ticket);
    return bytes;
}

void
exchange_charge(struct exchange *x)
{
    size_t bytes = kept_or_promised(x) + (x->arena.total > x->arena_size ? x->arena.total : 0);

    for (const struct body_buffer *b = x->body.others; b; b = b->next)
        bytes += b->buf.cap;
    if (gs_fsm_is(&x->fsm, X_DONE) && !gs_list_linked(&x->deferred_free.link))
        bytes = 0; /* the exchange is being freed */
    if (bytes != x->body.charged)
        gs_block_pool_charge(&x->worker->loop->blocks, &x->body.charged, bytes);
}

static struct json_outline *
draft_of(struct exchange *x)
{
    struct json_outline *o = x->body.draft;

    if (!o) {
        o = x->body.draft = gs_arena_zalloc(&x->arena, sizeof(*o));
        o->sought = prompt_read_sought;
        for (size_t i = 0; i < OUTLINE_LEVELS; i++)
            o->spans[i] = body_new_buffer(x, x->body.kept.max);
    }
    o->text = gs_buf_slice(&x->body.kept);
    return o;
}

void
body_read_ahead(struct exchange *x)
{
    if (x->body.state != BODY_KEPT || x->body.kept.len <= OVERLOAD_SMALL_BYTES)
        return;
    if (x->request_ended)
        x->body.outline = draft_of(x);
    json_outline_read_ahead(draft_of(x), 2 * LOOP_SCRATCH_BYTES);
    exchange_charge(x);
}

/* Does nothing for a body of up to bytes_min. */
static bool
advance_outline(struct exchange *x, size_t bytes_min)
{
    bool is_done;

    if (!x->request_ended || x->body.state != BODY_KEPT || x->body.kept.len <= bytes_min)
        return true;
    x->body.outline = draft_of(x);
    is_done = json_outline_advance(x->body.outline, TURN_HELD_BYTES);
    exchange_charge(x);
    return is_done;
}

const struct prompt_facts *
body_facts(struct exchange *x)
{
    struct prompt_facts facts;

    GS_ASSERT(x->request_ended && x->body.state == BODY_KEPT);
    if (!x->body.facts) {
        while (!advance_outline(x, OVERLOAD_SMALL_BYTES))
            continue;
        facts = prompt_read(gs_buf_slice(&x->body.kept), x->body.outline);
        facts.user = prompt_read_user(&facts, &x->arena);
        x->body.facts = memcpy(gs_arena_alloc(&x->arena, sizeof(facts)), &facts, sizeof(facts));
        x->body.seen = x->body.facts;
    }
    return x->body.facts;
}

bool
body_outline(struct exchange *x)
{
    return advance_outline(x, TURN_HELD_BYTES);
}

void
body_drop(struct exchange *x, enum request_body why)
{
    for (size_t i = 0; x->body.draft && i < OUTLINE_LEVELS; i++)
        gs_buf_fini(x->body.draft->spans[i]);
    x->body.outline = x->body.draft = NULL;
    gs_block_pool_recycle(&x->worker->loop->blocks, &x->body.kept);
    x->body.state = why;
    x->body.unsent = 0;
    if (x->body.replay.bytes > 0)
        overload_release(x->worker, &x->body.replay);
    exchange_charge(x);
}

struct gs_buf *
body_new_buffer(struct exchange *x, size_t max_bytes)
{
    struct body_buffer *b = gs_arena_alloc(&x->arena, sizeof(*b));

    *b = (struct body_buffer){ .buf.max = max_bytes, .next = x->body.others };
    x->body.others = b;
    return &b->buf;
}

void
body_free(struct exchange *x)
{
    for (; x->body.others; x->body.others = x->body.others->next)
        gs_buf_fini(&x->body.others->buf);
    body_drop(x, BODY_GONE);
}

void
body_evict(struct replay *r)
{
    struct exchange *x = GS_CONTAINER(r, struct exchange, body.replay);

    overload_release(x->worker, r);
    if (gs_fsm_is(&x->fsm, X_WAITING) || gs_fsm_is(&x->fsm, X_PAUSED) || x->body.unsent > 0 ||
        x->body.is_needed)
        exchange_charge(x);
    else
        body_drop(x, BODY_NO_MEMORY);
}

bool
body_pin(struct exchange *x)
{
    bool is_evictable = x->body.replay.bytes > 0;

    if (x->body.state != BODY_KEPT || (is_evictable && !x->body.is_needed && exchange_is_tight(x)))
        return false;
    x->body.is_pinned = true;
    if (is_evictable)
        overload_release(x->worker, &x->body.replay);
    exchange_charge(x);
    return true;
}

/* Might this call of MCP or A2A have to be sent again? For example, another node may read the whole
 * request before it finds that its instance is down. */
static bool
may_resend_call(const struct exchange *x, size_t bytes)
{
    return x->call && (x->attempt.mesh || agents_may_search(x)) && bytes <= MCP_BODY_BYTES_MAX;
}

/* May a request body of this size be kept for sending it again? If so, this makes sure that the
 * buffer's limit allows for that body, and for one more read from the client. */
static bool
allow_size(struct exchange *x, size_t bytes)
{
    const struct retry_policy *retries;
    uint64_t most;
    bool is_wanted;

    if (bytes <= REPLAY_BYTES_MAX)
        return true;
    retries = exchange_retries(x);
    most = x->head.has_length ? x->head.length : REPLAY_LARGE_BYTES_MAX;
    is_wanted = (retries && retries->count > 0) || bytes <= x->body.prompt_bytes_max ||
                exchange_is_to_holder(x) || (x->placement && exchange_is_balanced(x)) ||
                may_resend_call(x, bytes) || agents_may_ask_drained(x);
    if (!is_wanted || most > REPLAY_LARGE_BYTES_MAX || bytes > most)
        return false;
    /* Only raise the buffer's limit, because a hold may already have set a higher one. */
    x->body.kept.max = GS_MAX(x->body.kept.max, most + LOOP_SCRATCH_BYTES);
    return true;
}

static void
charge_as_kept(struct exchange *x)
{
    bool keeps_turn = exchange_upload_is(x, INTAKE_ADMITTED);

    /* A body that still arrives can insist only on the memory that was set aside for it. */
    if (x->body.upload && !x->request_ended)
        x->body.is_needed &= keeps_turn && x->body.kept.len <= x->body.upload->promised;
    keeps_turn &= x->body.is_needed; /* further uploads must not count on its memory */
    if (x->body.kept.cap <= OVERLOAD_SMALL_BYTES || x->body.kept.cap == x->body.replay.bytes ||
        x->body.is_pinned || keeps_turn ||
        overload_keep(x->worker, &x->body.replay, x->body.kept.cap) || x->body.is_needed)
        exchange_charge(x);
    else
        body_drop(x, BODY_NO_MEMORY);
}

static bool
append(struct exchange *x, struct gs_slice bytes)
{
    return GS_HOLDS(gs_block_pool_append(&x->worker->loop->blocks, &x->body.kept, bytes) ==
                    GS_E_OK);
}

/* This does not check the size of the buffered body. The client's connection asks for the free room
 * before each read, so the last read may exceed the limit. */
bool
body_hold(struct exchange *x, struct gs_slice bytes)
{
    if (x->body.state != BODY_KEPT)
        return true;
    if (!append(x, bytes))
        return false;
    exchange_charge(x);
    return true;
}

void
body_keep(struct exchange *x, struct gs_slice bytes)
{
    if (x->body.state != BODY_KEPT)
        return;
    if (!attempt_may_repeat(x)) {
        x->body.state = BODY_GONE;
    } else if (allow_size(x, x->body.kept.len + bytes.len) && append(x, bytes)) {
        charge_as_kept(x);
    } else {
        body_drop(x, BODY_TOO_LARGE);
    }
}

/* Sends up to n of the unsent bytes. The text of an edit goes out together with the last byte
 * before it, so body.unsent alone shows whether it has been sent. */
static void
send_piece(struct exchange *x, size_t n)
{
    const struct body_edit *e = x->body.edit;
    size_t at = x->body.kept.len - x->body.unsent;
    bool reaches_edit = e && at < e->at && at + n >= e->at;

    n = reaches_edit ? e->at - at : n;
    side_data(x->attempt.upstream, gs_slice(x->body.kept.ptr + at, n));
    if (reaches_edit)
        side_data(x->attempt.upstream, e->text);
    x->body.unsent -= (uint32_t)(n + (reaches_edit ? e->removed_bytes : 0));
}

/* A server need not wait for the end of a request once it has the announced length. */
void
body_note_sent(struct exchange *x)
{
    bool has_all = x->head.has_length && x->result.received >= x->head.length;

    x->attempt.is_sent_whole = x->request_ended || (has_all && x->body.padding == 0);
}

/* A large body is sent in pieces. Otherwise the connection's queue would hold a second copy of
 * it. */
void
body_send(struct exchange *x, bool all)
{
    struct side *up = x->attempt.upstream;

    while (x->body.unsent > 0) {
        size_t n = x->body.unsent;
        size_t room = all || x->body.kept.len <= REPLAY_BYTES_MAX ? n : side_room(up);

        if (room == 0)
            return;
        /* The head waits in the queue, and need not make the first piece smaller than the rest. */
        if (n == x->body.kept.len && room > STREAM_HIGH_BYTES / 2 &&
            !x->worker->loop->blocks.frugal)
            room = GS_MAX(room, (size_t)LOOP_SCRATCH_BYTES);
        send_piece(x, n < room ? n : room);
    }
    body_note_sent(x);
    if (x->body.trailers)
        side_trailers(up, x->body.trailers);
    if (x->request_ended)
        side_end(up);
    body_review(x);
}

void
body_review(struct exchange *x)
{
    if (x->body.kept.len == 0)
        return;
    if (!attempt_may_repeat(x))
        body_drop(x, BODY_GONE);
    else if (!allow_size(x, x->body.kept.len))
        body_drop(x, BODY_TOO_LARGE);
    else
        charge_as_kept(x);
}

bool
body_waits_for_caller(const struct exchange *x)
{
    bool awaits_100 = x->head.expects_100 && x->result.received == 0 && !x->continue_sent;

    if (x->request_ended || awaits_100 || x->head.framing == FRAMING_NONE ||
        gs_fsm_is(&x->fsm, X_WAITING))
        return false;
    if (!x->attempt.upstream)
        return true;
    return !x->attempt.is_full && x->body.unsent == 0 && side_room(x->attempt.upstream) > 0;
}
