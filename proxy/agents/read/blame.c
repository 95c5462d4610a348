/* blame.c - finds the cause of a model provider's error. It extracts the error's codes and message,
 * and looks them up in blame.def. It reads no other fields, because `param`, `metadata` or the
 * `input` of a validation may repeat text that the caller has chosen. */
#include "proxy/agents/read/blame.h"

#include <gossamer/base/check.h>

#include "proxy/agents/read/lexer.h"

#define CODES_MAX 8
#define MESSAGE_BYTES 512
#define DELAY_MAX_S 86400

static const struct shape {
    enum blame blame;
    unsigned status;
    const char *code, *message;
} shapes[] = {
#define X(blame, status, code, message) { BLAME_##blame, status, code, message },
#include "proxy/agents/read/blame.def"
#undef X
};

/* The fields with a code come first, from the least to the most specific one. */
enum field {
    ROOT_TYPE = 1,
    ROOT_CODE,
    TYPE,
    CODE,
    DETAILED_CODE,
    MESSAGE,
    DELAY,
    ROOT_MESSAGE,
};

/* Most providers have an object "error". Others put its fields into the root, and the Responses API
 * wraps it in a "response". */
#define ERROR_AT(path)                                                                             \
    LEXER_FIELD(path ".code", CODE), LEXER_FIELD(path ".type", TYPE),                              \
        LEXER_FIELD(path ".status", TYPE), LEXER_FIELD(path ".details[].reason", DETAILED_CODE),   \
        LEXER_FIELD(path ".details.reason", DETAILED_CODE),                                        \
        LEXER_FIELD(path ".details.error_code", DETAILED_CODE),                                    \
        LEXER_FIELD(path ".details[].retryDelay", DELAY), LEXER_FIELD(path ".message", MESSAGE),   \
        LEXER_FIELD(path ".Message", MESSAGE), LEXER_FIELD(path ".error", MESSAGE)

static const struct lexer_field fields[] = {
#define ERROR_KEY(key)                                                                             \
    ERROR_AT("." key), ERROR_AT(".response." key), LEXER_FIELD("." key, ROOT_MESSAGE),
#include "proxy/agents/read/apis.def"
    LEXER_FIELD(".code", ROOT_CODE),
    LEXER_FIELD(".type", ROOT_TYPE),
    LEXER_FIELD(".status", ROOT_TYPE),
    LEXER_FIELD(".message", ROOT_MESSAGE),
    LEXER_FIELD(".Message", ROOT_MESSAGE), /* Bedrock */
    { .id = 0 },
};

struct error {
    bool is_present;
    unsigned status; /* the error's "code" if that is an HTTP status; otherwise 0 */
    struct gs_slice codes[CODES_MAX];
    size_t code_count;
    struct {
        unsigned field; /* 0: the error has no code */
        struct gs_slice text;
        uint64_t hash;
    } specific; /* the most specific code */
    struct gs_slice message;
    uint32_t delay_ms;
};

/* ---- JSON ---- */

static bool
is(struct gs_slice text, const char *word)
{
    return gs_slice_eq(text, gs_slice_str(word));
}

/* Reads a google.protobuf.Duration, such as "2.5s". A fraction is rounded up. */
static uint32_t
delay_ms_of(struct gs_slice text)
{
    struct gs_slice whole = gs_slice_before(gs_slice_before(text, 's'), '.');
    uint64_t s;

    if (!gs_slice_ends(text, GS_SLICE("s")) || !gs_slice_to_u64(whole, &s))
        return 0;
    return ((uint32_t)GS_MIN(s, (uint64_t)DELAY_MAX_S) + (whole.len + 1 < text.len)) * 1000;
}

static void
put_code(struct error *e, const struct lexer_token *t)
{
    uint64_t number = 0;
    bool is_number = gs_slice_to_u64(t->text, &number);

    if (t->id == ROOT_TYPE && is(t->text, "error")) {
        e->is_present = true;
    } else if (number >= 400 && number < 600) {
        e->status = t->id == CODE || e->status == 0 ? (unsigned)number : e->status;
    } else if (t->kind == LEXER_STRING ? t->text.len > 0 : is_number) {
        if (e->code_count < CODES_MAX)
            e->codes[e->code_count++] = t->raw;
        if (t->id > e->specific.field) {
            e->specific.field = t->id;
            e->specific.text = t->raw;
            e->specific.hash = t->hash;
        }
    }
}

static void
put_value(struct error *e, const struct lexer_token *t)
{
    if (t->id <= DETAILED_CODE)
        put_code(e, t);
    else if (t->id == DELAY)
        e->delay_ms = delay_ms_of(t->text);
    else if (t->kind == LEXER_STRING)
        e->message = t->raw;
}

/* Gemini wraps its error in an array. */
static struct gs_slice
without_brackets(struct gs_slice body)
{
    while (body.len > 0 && ((unsigned char)body.ptr[0] <= ' ' || body.ptr[0] == '['))
        body = gs_slice_from(body, 1);
    return body;
}

/* Returns the first document that has an error, or else the last one. The bytes may begin in the
 * middle of a stream, so they are not read as events. */
static struct error
read_error(struct gs_slice body)
{
    struct error e = { 0 };
    struct lexer_token t;
    struct lexer l;

    lexer_init(&l, fields, "", LEXER_DOCUMENTS);
    body = without_brackets(body);
    while (lexer_next(&l, &body, &t) && !(t.kind == LEXER_END && e.is_present)) {
        e.is_present = e.is_present || (t.id >= TYPE && t.id < ROOT_MESSAGE);
        if (t.kind == LEXER_BEGIN)
            e = (struct error){ 0 };
        else if (t.kind == LEXER_STRING || t.kind == LEXER_WORD)
            put_value(&e, &t);
    }
    return e;
}

/* Is the body JSON or a stream of events? A body of plain text is not searched for an error,
 * because it may quote JSON from the request. */
static bool
is_json(struct gs_slice body)
{
    body = without_brackets(body);
    return gs_slice_starts(body, GS_SLICE("{")) || gs_slice_starts(body, GS_SLICE("data:"));
}

/* ---- the table ---- */

static bool
matches(struct gs_slice text, const char *pattern)
{
    size_t i = 0;

    for (; pattern[i] && pattern[i] != '*'; i++) {
        if (i == text.len || (pattern[i] == '#' ? text.ptr[i] < '0' || text.ptr[i] > '9'
                                                : text.ptr[i] != pattern[i]))
            return false;
    }
    return pattern[i] ? gs_slice_ends(gs_slice_from(text, i), gs_slice_str(pattern + i + 1))
                      : i == text.len;
}

static bool
has_code(const struct error *e, const char *codes)
{
    return GS_ANY(i, e->code_count, gs_slice_among(e->codes[i], codes));
}

static bool
has_unknown_code(const struct error *e)
{
    return e->specific.field != 0 &&
           !GS_ANY(i, GS_COUNT(shapes),
                   shapes[i].code && gs_slice_among(e->specific.text, shapes[i].code));
}

/* Does the status show the cause, whatever the code is? Providers use the other statuses of 4xx for
 * requests and for accounts alike. */
static bool
has_own_meaning(unsigned status)
{
    return status == 401 || status == 402 || status == 408 || (status >= 413 && status <= 415) ||
           status == 429 || status == 431 || status >= 500;
}

static enum blame
look_up(unsigned status, const struct error *e)
{
    char plain[MESSAGE_BYTES];
    struct gs_slice message =
        e->message.len > MESSAGE_BYTES ? e->message : json_lexer_unescape(e->message, plain);
    /* A new code under a known type may mean anything, so then only a known message counts. */
    bool is_unknown = !has_own_meaning(status) && has_unknown_code(e);

    GS_EACH(const struct shape, s, shapes, GS_COUNT(shapes)) {
        if ((s->status != 0 && s->status != status) || (is_unknown && !s->message))
            continue;
        if ((!s->code || has_code(e, s->code)) && (!s->message || matches(message, s->message)))
            return s->blame;
    }
    if (is_unknown || status < 400)
        return BLAME_UNKNOWN;
    return status / 100 == 4 && status != 429 ? BLAME_REQUEST : BLAME_SERVER;
}

static struct blamed
judge(unsigned status, const struct error *e)
{
    return (struct blamed){ look_up(status, e), (uint32_t)e->specific.hash | 1, e->delay_ms,
                            e->specific.text };
}

struct blamed
blame_stream_error(struct gs_slice body)
{
    struct error e = read_error(body);

    return judge(e.status ?: 200, &e);
}

struct blamed
blame_error(unsigned status, struct gs_slice body)
{
    struct error e = read_error(status < 400 || is_json(body) ? body : GS_SLICE_NONE);
    struct blamed b = judge(status < 400 ? e.status ?: 200 : status, &e);

    if (status < 400 && !e.is_present)
        b.blame = BLAME_NOBODY;
    /* A 403 without a JSON body comes from a firewall, which rejects either the node or this
     * prompt. */
    else if (status == 403 && !is_json(body))
        b.blame = BLAME_MODEL;
    return b;
}
