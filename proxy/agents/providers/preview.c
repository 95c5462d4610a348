/* preview.c - holds back the start of a target's response, until it shows whether the call has
 * failed.
 *
 *     WAITING ──an error, or a 200 that could still fail over──▶ HOLDING
 *        │                                                          │ content, a whole error,
 *        │                                                          ▼ or a timeout
 *        └───────────────── any other head ───────────────────▶ PASSING
 *
 * When the attempt ends, the preview moves to STOPPED from any state. Each call to the exchange may
 * end the attempt, so the code checks the state again after such a call. */
#include "proxy/agents/providers/preview.h"

#include "proxy/agents/models/prompt.h"
#include "proxy/agents/providers/failover.h"
#include "proxy/agents/providers/unknown_error.h"
#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/lexer.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/origin.h"
#include "proxy/exchange/pace.h"
#include "proxy/agents/inference/placement.h"

/* The most bytes of a response that are held back. This is large because the first events of a
 * response may repeat all tools of the request. */
#define CODE_BYTES_MAX 48
#define HELD_BYTES_MAX (128 * 1024)
/* How long to hold a response that may be an error. It is then judged by what has arrived. */
#define ERROR_BODY_MS 1000
/* Replaces ERROR_BODY_MS for an event stream with the status 200. It is shorter, because the client
 * may be waiting for the headers. */
#define ERROR_EVENT_MS 100
/* How many bytes of a JSON array are examined for an error before the response is passed on. The
 * number is small, because a client may use the items as they arrive. */
#define ERROR_START_BYTES 16
/* A JSON object in a 200 response is searched for an error only within this many bytes from its
 * start. */
#define ERROR_KEY_BYTES 512

static struct preview *
of_side(struct side *s)
{
    return GS_CONTAINER(s, struct preview, side);
}

static struct gs_loop *
loop_of(const struct preview *p)
{
    return p->exchange->worker->loop;
}

uint64_t
preview_waited_ms(const struct preview *p)
{
    uint64_t quiet_ms = loop_of(p)->now_ms - p->content_ms;
    uint64_t sent_ms = (loop_of(p)->now_ns - attempt_uploaded_ns(p->exchange)) / 1000000;

    return sent_ms < quiet_ms ? sent_ms : quiet_ms;
}

/* Adds the bytes to the held body, and returns those that do not fit. */
static struct gs_slice
hold(struct preview *p, struct gs_slice bytes)
{
    size_t n = bytes.len < HELD_BYTES_MAX - p->len ? bytes.len : HELD_BYTES_MAX - p->len;

    if (p->len + n > p->cap) {
        char *former = p->body;

        p->cap = 2 * p->len + n < HELD_BYTES_MAX ? 2 * p->len + n : HELD_BYTES_MAX;
        p->body = gs_arena_bytes(&p->exchange->arena, p->cap);
        if (p->len > 0)
            memcpy(p->body, former, p->len);
        exchange_charge(p->exchange);
    }
    GS_ASSERT(p->len + n <= p->cap && p->cap <= HELD_BYTES_MAX);
    if (n > 0)
        memcpy(p->body + p->len, bytes.ptr, n);
    p->len += n;
    return gs_slice_from(bytes, n);
}

/* Does the request refer to something that the provider has stored, such as an earlier response
 * or a file? Then no other target can serve it. */
static bool
is_follow_up(struct exchange *x)
{
    enum { STORED = 1, TYPE };
    static const struct lexer_field fields[] = {
#define FOLLOW_UP(collection, prefix, key, wrapper) LEXER_FIELD("." key, STORED),
#include "proxy/agents/read/apis.def"
        LEXER_FIELD(".conversation", STORED),
        LEXER_FIELD(".thread.previous_message_id", STORED),
        LEXER_FIELD(".input[].encrypted_content", STORED),
        LEXER_FIELD(".input[].type", TYPE),
        LEXER_FIELD(".input[].content[].file_id", STORED),
        LEXER_FIELD(".messages[].content[].file.file_id", STORED),
        LEXER_FIELD(".messages[].content[].source.file_id", STORED),
        LEXER_FIELD(".messages[].content[].file_id", STORED),
        LEXER_FIELD(".tools[].vector_store_ids", STORED),
        LEXER_FIELD(".tools[].container", STORED),
        LEXER_FIELD(".cachedContent", STORED),
        { .id = 0 },
    };
    struct gs_slice body = gs_buf_slice(&x->body.kept);
    struct lexer_token t;
    struct lexer l;

    pace_charge(x, body.len);
    lexer_init(&l, fields, "", LEXER_DOCUMENTS);
    while (lexer_next(&l, &body, &t)) {
        if ((t.id == STORED && t.kind != LEXER_WORD) ||
            (t.id == TYPE && gs_slice_eq(t.text, GS_SLICE("item_reference"))))
            return true;
    }
    return false;
}

/* A chat call that names an unknown file gets a 400. After that, a fallback passes any call on to
 * the other targets, but a drained target gets only those that need it. */
static bool
may_lack_object(const struct preview *p)
{
    if (p->head.status == 404)
        return p->blame == BLAME_REQUEST || p->blame == BLAME_UNKNOWN;
    return p->head.status == 400 && p->blame == BLAME_REQUEST &&
           failover_may_ask_drained(p->exchange);
}

/* Might this response of an instance mean "model not found"? */
static bool
may_lack_model(const struct exchange *x, const struct head *h)
{
    return (h->status == 404 || h->status == 400) && models_have_chosen(x);
}

/* Returns a copy of an error's code, or NULL unless it is one short word. Anything else may quote
 * the prompt or a key. */
static const char *
copy_code(struct exchange *x, struct gs_slice code)
{
    const char *text =
        code.len > 0 && code.len <= CODE_BYTES_MAX ? gs_arena_strdup(&x->arena, code) : "-";
    size_t letters = strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_.");

    return !text[letters] || !text[strspn(text, "0123456789")] ? text : NULL;
}

/* Sets p->blame from the held body. An error that is too long to hold never blames the server, and
 * so ejects nothing. A caller can cause such an error if the provider repeats the request in it. */
static void
judge(struct preview *p)
{
    struct gs_slice body = gs_slice(p->body, p->len);
    bool is_cut = p->len == HELD_BYTES_MAX && (p->head.status < 400 || p->body[0] == '{');
    char exception[UNFRAME_ERROR_BYTES];
    struct blamed b = p->tokens.has_error
                          ? blame_stream_error(unframe_aws_error(p->aws, body, exception))
                          : blame_error(p->head.status, p->is_compressed ? GS_SLICE_NONE : body);

    p->blame = b.blame;
    p->exchange->attempt.asked_delay_ms = b.delay_ms;
    p->exchange->attempt.error_code = copy_code(p->exchange, b.name);
    /* Gemini's error does not show what it has not found. If this turn has no time left to read the
     * request, we assume a follow-up, which at worst asks the other targets in vain. */
    if (may_lack_object(p) &&
        (pace_is_spent(p->exchange, p->exchange->body.kept.len) || is_follow_up(p->exchange)))
        p->blame = BLAME_STORED;
    if (p->blame == BLAME_UNKNOWN && !is_cut && p->exchange->failover)
        unknown_error_record(p->exchange, b.code);
    if (is_cut && (p->blame == BLAME_SERVER || p->blame == BLAME_UNKNOWN)) {
        p->blame = p->blame == BLAME_SERVER ? BLAME_MODEL : BLAME_UNKNOWN;
        p->exchange->attempt.is_error_cut = true;
        counter_add(&p->exchange->worker->counters.llm_long_errors, 1);
    }
    if (p->blame == BLAME_MODEL && may_lack_model(p->exchange, &p->head))
        p->exchange->placement->lacks_model =
            p->head.status == 404 || gs_slice_contains(body, "found");
    if (p->exchange->prompt && prompt_has_asked(p->exchange) && prompt_may_reject(&p->head))
        prompt_on_error(p->exchange, body);
    if (p->head.status < 400)
        key_mask_error(&p->mask, p->body, p->len);
}

static void
release_head(struct preview *p)
{
    p->state = PREVIEW_PASSING;
    gs_loop_disarm(loop_of(p), &p->timer);
    if (p->head.status >= 400 || p->tokens.has_error ||
        (p->len == HELD_BYTES_MAX && tokens_is_in_error(&p->tokens)))
        judge(p);
    side_head(&p->exchange->response, &p->head);
}

/* Passes the held response to the exchange. Returns true if the exchange also wants the rest. */
static bool
release(struct preview *p)
{
    if (p->state != PREVIEW_HOLDING)
        return p->state != PREVIEW_STOPPED;
    release_head(p);
    if (p->state == PREVIEW_PASSING && p->len > 0)
        side_data(&p->exchange->response, gs_slice(p->body, p->len));
    return p->state == PREVIEW_PASSING;
}

/* Is the body declared as neither events nor JSON? `type` may be NULL. */
static bool
is_other_type(const struct preview *p, const struct field *type)
{
    return type && !p->tokens.events && !p->aws &&
           !gs_slice_starts_nocase(type->value, GS_SLICE("application/json"));
}

/* Of an endpoint that is no target, only a few errors are held, and none that comes from its node.
 * The 500 is among them because Ollama and llama.cpp respond to many bad requests with it. */
static bool
needs_body(const struct exchange *x, const struct head *h)
{
    const struct origin *o = x->attempt.endpoint->origin;

    if (o && o->is_target)
        return true;
    if (h->status < 400 || head_find(h, GS_SLICE("gossamer-outcome")))
        return false;
    if (may_lack_model(x, h))
        return true;
    return (x->prompt && prompt_has_asked(x) && prompt_may_reject(h)) ||
           (x->placement && h->status == 500);
}

static void
on_head(struct side *to, struct head *h)
{
    struct preview *p = of_side(to);
    struct exchange *x = p->exchange;
    const struct field *coding = head_find(h, GS_SLICE("content-encoding"));
    const struct field *type = head_find(h, GS_SLICE("content-type"));

    /* Copy the API keys now, because the target may be gone once the response is passed on. */
    if (!p->mask.keys)
        origin_mask_keys(x, &p->mask);
    if (p->mask.keys)
        key_mask_head(&p->mask, h);
    if (head_is_interim(h)) {
        side_head(&x->response, h);
        return;
    }
    if (p->reads_only_errors && !needs_body(x, h)) {
        p->state = PREVIEW_PASSING;
        p->has_content = true;
        side_head(&x->response, h);
        return;
    }
    p->head.status = h->status;
    p->is_compressed = coding && !gs_slice_starts_nocase(coding->value, GS_SLICE("identity"));
    p->tokens.events = type && gs_slice_starts_nocase(type->value, GS_SLICE("text/event-stream"));
    if (type && gs_slice_starts_nocase(type->value, GS_SLICE(UNFRAME_AWS_TYPE))) {
        p->aws = gs_arena_zalloc(&x->arena, sizeof(*p->aws));
        p->aws->is_wrapped = api_path_of(x->head.path)->traits & API_BASE64;
        p->tokens.is_list = true;
    }
    p->is_opaque = p->reads_only_errors || x->head.idempotent || is_other_type(p, type);
    if (!gs_timer_armed(&p->timer))
        p->limit_ms = 0;
    if (h->status < 400 && (h->status != 200 || (p->limit_ms == 0 && !p->has_alternative))) {
        p->state = PREVIEW_PASSING;
        gs_loop_disarm(loop_of(p), &p->timer);
        side_head(&x->response, h);
        return;
    }
    p->state = PREVIEW_HOLDING;
    p->head = *h;
    head_keep(&p->head, &x->arena);
    exchange_charge(x);
    gs_loop_disarm(loop_of(p), &x->attempt.timer);
    if (h->status >= 400 || p->limit_ms == 0)
        gs_loop_arm(loop_of(p), &p->timer,
                    h->status == 200 && (p->tokens.events || p->aws) ? ERROR_EVENT_MS
                                                                     : ERROR_BODY_MS);
}

static bool
has_error_key(const char start[static ERROR_KEY_BYTES])
{
    bool has = false;

#define ERROR_KEY(key) has = has || memmem(start, ERROR_KEY_BYTES, "\"" key "\"", sizeof(key) + 1);
#include "proxy/agents/read/apis.def"
    return has;
}

/* Returns true once the first bytes of a JSON document show that it is no error. Most documents do
 * not have the word "error" there, and are not lexed at all. */
static bool
find_in_document(struct preview *p, struct gs_slice bytes)
{
    while (p->lexed == 0 && bytes.len > 0 && (unsigned char)bytes.ptr[0] <= ' ')
        bytes = gs_slice_from(bytes, 1);
    if (p->lexed == 0 && bytes.len >= ERROR_KEY_BYTES && !has_error_key(bytes.ptr))
        return true;
    if (p->lexed == 0)
        p->is_object = gs_slice_starts(bytes, GS_SLICE("{"));
    p->lexed += bytes.len;
    (void)tokens_feed(&p->tokens, bytes);
    if (p->tokens.has_error || tokens_is_in_error(&p->tokens))
        return false;
    return p->lexed >= (p->is_object ? ERROR_KEY_BYTES : ERROR_START_BYTES) ||
           (p->lexed > 0 && (p->tokens.doc.depth == 0 || tokens_has_text(&p->tokens)));
}

/* Do these bytes have content for the caller? Comments, empty events and blanks before a document
 * do not count, because providers send them only to keep the connection alive. */
static bool
find_content(struct preview *p, struct gs_slice bytes)
{
    if (p->is_compressed || p->is_opaque)
        return true;
    if (p->tokens.events)
        return tokens_feed(&p->tokens, bytes) > 0 && !p->tokens.has_error;
    /* The first frame only names the role. The call of a tool has no text, but further frames. */
    if (p->aws)
        return (unframe_feed_aws(p->aws, &p->tokens, bytes) > 0 || p->tokens.messages > 1) &&
               !p->tokens.has_error;
    return find_in_document(p, bytes);
}

/* Handles the bytes of a response that is already being passed on to the caller, but has had no
 * content yet. Such a response can still bring an error in several pieces, so this keeps a copy of
 * an incomplete event. Returns the bytes to pass on. */
static struct gs_slice
follow_event(struct preview *p, struct gs_slice bytes)
{
    bool fits;

    if (!p->tokens.has_error && gs_slice_ends(bytes, GS_SLICE("\n\n"))) {
        p->len = 0;
        return bytes;
    }
    fits = hold(p, bytes).len == 0;
    if (!p->tokens.has_error)
        return bytes;
    judge(p);
    return fits ? gs_slice(p->body + p->len - bytes.len, bytes.len) : bytes;
}

static void
take_data(struct preview *p, struct gs_slice bytes)
{
    if (!p->has_content && p->head.status < 400 && !p->tokens.has_error && bytes.len > 0) {
        p->has_content = find_content(p, bytes);
        if (p->state == PREVIEW_PASSING && !p->has_content)
            bytes = follow_event(p, bytes);
    }
    if (p->has_content) {
        if (loop_of(p)->now_ms - p->content_ms > p->longest_ms &&
            preview_waited_ms(p) > p->longest_ms)
            p->longest_ms = preview_waited_ms(p);
        p->content_ms = loop_of(p)->now_ms;
    } else if (p->state == PREVIEW_HOLDING) {
        if ((bytes = hold(p, bytes)).len == 0 && !p->tokens.has_error)
            return;
    }
    if (release(p) && bytes.len > 0)
        side_data(&p->exchange->response, bytes);
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct preview *p = of_side(to);
    GS_BUF_LOCAL(masked, SIZE_MAX / 2);

    take_data(p, p->mask.keys ? key_mask_feed(&p->mask, bytes, &masked) : bytes);
}

/* The body is complete, so the bytes that the mask has held back were no key. */
static void
end_body(struct preview *p)
{
    if (p->mask.held_bytes > 0)
        take_data(p, key_mask_end(&p->mask));
    p->has_ended = true;
}

static void
on_trailers(struct side *to, struct head *t)
{
    struct preview *p = of_side(to);

    key_mask_trailers(&p->mask, t);
    end_body(p);
    if (release(p))
        side_trailers(&p->exchange->response, t);
}

static void
on_end(struct side *to)
{
    struct preview *p = of_side(to);
    struct exchange *x = p->exchange;

    end_body(p);
    if (p->state == PREVIEW_HOLDING && x->request_ended && x->body.unsent == 0)
        x->attempt.upstream = NULL; /* its connection returns to the pool, also before a retry */
    if (release(p))
        side_end(&x->response);
}

static void
on_reset(struct side *to, enum reason why)
{
    struct preview *p = of_side(to);
    struct exchange *x = p->exchange;

    if (p->state == PREVIEW_STOPPED)
        return;
    x->attempt.upstream = NULL;
    if (p->state == PREVIEW_HOLDING && p->head.status < 400)
        side_reset(&x->response,
                   why == REASON_OWN_FAULT || why == REASON_MEMORY ? why : REASON_UPSTREAM_BROKE);
    else if (release(p))
        side_reset(&x->response, why);
}

static size_t
room(struct side *to)
{
    return side_room(&of_side(to)->exchange->response);
}

static void
resume(struct side *to)
{
    side_resume(&of_side(to)->exchange->response);
}

static void
probe(struct side *to)
{
    side_probe(&of_side(to)->exchange->response);
}

/* Called when the response's first content is overdue, or when an error response has been held long
 * enough. If the content is overdue but no other target can get the request, the request keeps
 * waiting for this target. That includes a follow-up, because a target that lacked its stored
 * object would have refused it at once. */
static void
on_timer(struct gs_timer *t)
{
    struct preview *p = GS_CONTAINER(t, struct preview, timer);
    uint64_t waited_ms = body_waits_for_caller(p->exchange) ? 0 : preview_waited_ms(p);

    if (p->head.status < 400 && waited_ms < p->limit_ms)
        gs_loop_arm(loop_of(p), t, p->limit_ms - waited_ms);
    else if (pace_is_spent(p->exchange, p->exchange->body.kept.len))
        gs_loop_arm(loop_of(p), t, 1); /* is_follow_up() would read the whole request */
    else if (p->head.status >= 400 || p->limit_ms == 0 || is_follow_up(p->exchange) ||
             !attempt_fail_over(p->exchange, REASON_RESPONSE_TIMEOUT))
        (void)release(p);
}

struct preview *
preview_new(struct exchange *x, uint64_t limit_ms)
{
    static const struct side_ops ops = { .head = on_head,
                                         .data = on_data,
                                         .trailers = on_trailers,
                                         .end = on_end,
                                         .reset = on_reset,
                                         .room = room,
                                         .resume = resume,
                                         .probe = probe };
    struct preview *p = gs_arena_zalloc(&x->arena, sizeof(*p));

    p->side.ops = &ops;
    p->exchange = x;
    p->mask.arena = &x->arena;
    p->limit_ms = limit_ms;
    p->content_ms = loop_of(p)->now_ms;
    gs_timer_init(&p->timer, on_timer);
    if (limit_ms > 0)
        gs_loop_arm(loop_of(p), &p->timer, limit_ms);
    return p;
}

struct preview *
preview_new_for_errors(struct exchange *x)
{
    struct preview *p = preview_new(x, 0);

    p->reads_only_errors = true;
    return p;
}

/* Might the caller have caused the error? That includes a 401 whose body cannot be read, because a
 * caller can arrange that by asking for compression, or with HEAD. */
bool
preview_blames_caller(const struct preview *p)
{
    if (blame_may_be_callers(p->blame))
        return true;
    return p->head.status == 401 && (p->is_compressed || p->exchange->head.is_head);
}

/* An error in a stream is judged as soon as its last brace arrives. The blank line that ends its
 * event may still be missing then, so this adds it. */
bool
preview_complete_error(struct preview *p)
{
    struct gs_slice held = gs_slice(p->body, p->len);

    if (p->has_ended || !p->tokens.has_error)
        return p->has_ended;
    if (p->tokens.events && !gs_slice_ends(held, GS_SLICE("\n\n")))
        (void)hold(p, gs_slice_str(gs_slice_ends(held, GS_SLICE("\n")) ? "\n" : "\n\n"));
    return p->len < HELD_BYTES_MAX;
}

void
preview_stop(struct preview *p)
{
    p->state = PREVIEW_STOPPED;
    gs_loop_disarm(loop_of(p), &p->timer);
}
