/* blame.c - finds the cause of a model provider's error. It extracts the error's codes and message,
 * and looks them up in blame.def. It reads no other fields, because `param`, `metadata` or the
 * `input` of a validation may repeat text that the caller has chosen. */
#include "proxy/agents/read/blame.h"

#include <gossamer/base/check.h>

#include "proxy/agents/read/json_scan.h"
#include "proxy/agents/read/lexer.h"

#define CODES_MAX 8
#define MESSAGE_BYTES 512

static const struct shape {
    enum blame blame;
    unsigned status;
    const char *code, *message;
} shapes[] = {
#define X(blame, status, code, message) { BLAME_##blame, status, code, message },
#include "proxy/agents/read/blame.def"
#undef X
};

enum field { ROOT_CODE = 1, ROOT_MESSAGE, /* inside the error: */ CODE, OTHER_CODE, MESSAGE };

/* Most providers have an object "error". Others put its fields into the root, and the Responses API
 * wraps it in a "response". */
#define ERROR_AT(path)                                                                             \
    LEXER_FIELD(path ".code", CODE), LEXER_FIELD(path ".type", OTHER_CODE),                        \
        LEXER_FIELD(path ".status", OTHER_CODE),                                                   \
        LEXER_FIELD(path ".details[].reason", OTHER_CODE),                                         \
        LEXER_FIELD(path ".details.reason", OTHER_CODE), LEXER_FIELD(path ".message", MESSAGE),    \
        LEXER_FIELD(path ".Message", MESSAGE), LEXER_FIELD(path ".error", MESSAGE)

static const struct lexer_field fields[] = {
#define ERROR_KEY(key)                                                                             \
    ERROR_AT("." key), ERROR_AT(".response." key), LEXER_FIELD("." key, ROOT_MESSAGE),
#include "proxy/agents/read/apis.def"
    LEXER_FIELD(".code", ROOT_CODE),
    LEXER_FIELD(".type", ROOT_CODE),
    LEXER_FIELD(".status", ROOT_CODE),
    LEXER_FIELD(".message", ROOT_MESSAGE),
    LEXER_FIELD(".Message", ROOT_MESSAGE), /* Bedrock */
    { .id = 0 },
};

struct error {
    bool is_present;
    /* The error's "code" if that is a number, which is then taken as an HTTP status. Otherwise
     * 0. */
    unsigned status;
    struct gs_slice codes[CODES_MAX];
    size_t code_count;
    struct gs_slice message;
};

/* ---- JSON ---- */

static bool
is(struct gs_slice text, const char *word)
{
    return gs_slice_eq(text, gs_slice_str(word));
}

static void
put_string(struct error *e, enum field f, struct gs_slice value)
{
    if (f == ROOT_CODE && is(value, "error"))
        e->is_present = true;
    if (f == MESSAGE || f == ROOT_MESSAGE)
        e->message = value;
    else if (e->code_count < CODES_MAX)
        e->codes[e->code_count++] = value;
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
    uint64_t number;

    lexer_init(&l, fields, "", LEXER_DOCUMENTS);
    body = without_brackets(body);
    while (lexer_next(&l, &body, &t) && !(t.kind == LEXER_END && e.is_present)) {
        e.is_present = e.is_present || t.id >= CODE;
        if (t.kind == LEXER_BEGIN)
            e = (struct error){ 0 };
        else if (t.kind == LEXER_STRING)
            put_string(&e, t.id, t.raw);
        else if (t.kind == LEXER_WORD && t.id == CODE && gs_slice_to_u64(t.text, &number))
            e.status = number < 1000 ? (unsigned)number : 1000;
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
has_code(const struct error *e, const char *code)
{
    return GS_ANY(i, e->code_count, is(e->codes[i], code));
}

enum blame
blame_error(unsigned status, struct gs_slice body)
{
    struct error e = read_error(status < 400 || is_json(body) ? body : GS_SLICE_NONE);
    char plain[MESSAGE_BYTES];
    struct gs_slice message =
        e.message.len > MESSAGE_BYTES ? e.message : json_scan_unescape(e.message, plain);

    if (status < 400 && !e.is_present)
        return BLAME_NOBODY;
    if (status < 400)
        status = e.status;
    for (const struct shape *s = shapes; s < shapes + GS_COUNT(shapes); s++) {
        if (s->status != 0 && s->status != status)
            continue;
        if ((!s->code || has_code(&e, s->code)) && (!s->message || matches(message, s->message)))
            return s->blame;
    }
    /* A 403 without a JSON body comes from a firewall, which rejects either the node or this
     * prompt. */
    if (status == 403 && !is_json(body))
        return BLAME_MODEL;
    return status / 100 == 4 && status != 429 ? BLAME_REQUEST : BLAME_SERVER;
}
