/* json_check.c - the grammar of JSON, on the tokens of the lexer, which checks strings itself. */
#include <gossamer/base/json_check.h>

#include <stdlib.h>

#include <gossamer/base/check.h>

#define BIT(kind) (1u << (kind))
#define A_VALUE (BIT(LEX_WORD) | BIT(LEX_STRING) | BIT(LEX_OPEN))

/* ---- words ---- */

/* What a number has had last. It may end after those from ZERO on. */
enum number { WRONG, NOTHING, MINUS, POINT, E, E_SIGN, ZERO, INTEGER, FRACTION, EXPONENT };

static enum number
next_in_number(enum number after, char c)
{
    bool is_digit = c >= '0' && c <= '9';

    if (after == NOTHING && c == '-')
        return MINUS;
    if (is_digit && (after == NOTHING || after == MINUS))
        return c == '0' ? ZERO : INTEGER;
    if (is_digit && (after == POINT || after == FRACTION))
        return FRACTION;
    if (is_digit && (after == E || after == E_SIGN || after == EXPONENT))
        return EXPONENT;
    if (is_digit)
        return after == INTEGER ? INTEGER : WRONG;
    if (c == '.')
        return after == ZERO || after == INTEGER ? POINT : WRONG;
    if (c == 'e' || c == 'E')
        return after >= ZERO && after != EXPONENT ? E : WRONG;
    return after == E && (c == '+' || c == '-') ? E_SIGN : WRONG;
}

static bool
is_valid_word(struct json_check *c, const struct json_token *t)
{
    if (t->is_first) {
        char first = t->text.ptr[0];

        c->number = NOTHING;
        c->literal = first == 't' ? "true" : first == 'f' ? "false" : first == 'n' ? "null" : NULL;
    }
    for (size_t i = 0; i < t->text.len; i++) {
        if (c->literal ? *c->literal++ != t->text.ptr[i]
                       : (c->number = next_in_number(c->number, t->text.ptr[i])) == WRONG)
            return false;
    }
    return !t->is_last || (c->literal ? *c->literal == '\0' : c->number >= ZERO);
}

/* ---- the grammar ---- */

static enum json_verdict
begin_value(struct json_check *c)
{
    c->is_key = false;
    c->allowed = A_VALUE;
    return JSON_INCOMPLETE;
}

static enum json_verdict
end_value(struct json_check *c)
{
    c->allowed = BIT(LEX_COMMA) | BIT(LEX_CLOSE);
    return c->depth == 0 ? JSON_COMPLETE : JSON_INCOMPLETE;
}

static enum json_verdict
begin_item(struct json_check *c, unsigned also_allowed)
{
    c->is_key = c->closers[c->depth - 1] == '}';
    c->allowed = (uint8_t)((c->is_key ? BIT(LEX_STRING) : A_VALUE) | also_allowed);
    return JSON_INCOMPLETE;
}

static inline __attribute__((always_inline)) enum json_verdict
judge(struct json_check *c, const struct json_token *t)
{
    if (c->lexer.is_invalid || !(c->allowed & BIT(t->kind)) ||
        (t->kind == LEX_WORD && !is_valid_word(c, t)))
        return JSON_MALFORMED;
    if (!t->is_last)
        return JSON_INCOMPLETE;
    if (t->kind == LEX_STRING && c->is_key) {
        c->allowed = BIT(LEX_COLON);
        return JSON_INCOMPLETE;
    }
    c->is_key = false;
    switch (t->kind) {
    case LEX_OPEN:
        if (c->depth == c->depth_max)
            return JSON_TOO_DEEP;
        c->closers[c->depth++] = t->text.ptr[0] == '{' ? '}' : ']';
        return begin_item(c, BIT(LEX_CLOSE));
    case LEX_CLOSE:
        return t->text.ptr[0] == c->closers[--c->depth] ? end_value(c) : JSON_MALFORMED;
    case LEX_COMMA:
        return begin_item(c, 0);
    case LEX_COLON:
        return begin_value(c);
    default:
        return end_value(c);
    }
}

void
json_check_init(struct json_check *c, uint32_t depth_max)
{
    GS_ASSERT(depth_max <= sizeof(c->closers));
    memset(c, 0, offsetof(struct json_check, closers));
    c->depth_max = depth_max;
    c->lexer.is_strict = true;
    c->allowed = A_VALUE;
}

/* Like json_lexer_next(), but it returns no token that is invalid, and none after the value. It
 * may leave out colons and commas. */
static inline __attribute__((always_inline)) bool
next_token(struct json_check *c, struct gs_slice *bytes, struct json_token *out)
{
    if (c->verdict != JSON_INCOMPLETE)
        return false;
    /* Half of all tokens are these, and nobody needs to see them. */
    if (bytes->len > 0 && c->allowed == BIT(LEX_COLON) && bytes->ptr[0] == ':') {
        *bytes = gs_slice(bytes->ptr + 1, bytes->len - 1);
        (void)begin_value(c);
    } else if (bytes->len > 0 && (c->allowed & BIT(LEX_COMMA)) && bytes->ptr[0] == ',') {
        *bytes = gs_slice(bytes->ptr + 1, bytes->len - 1);
        (void)begin_item(c, 0);
    }
    if (!json_lexer_next(&c->lexer, bytes, out))
        return false;
    c->verdict = judge(c, out);
    return c->verdict <= JSON_COMPLETE;
}

enum json_verdict
json_check_feed(struct json_check *c, struct gs_slice *bytes)
{
    struct gs_slice rest = *bytes;

    for (struct json_token t GS_UNINITIALIZED; next_token(c, &rest, &t);)
        continue;
    *bytes = rest;
    return c->verdict;
}

/* ---- outlines ---- */

#define SPAN_BYTES_MIN 256 /* a shorter value is not in the outline, and so is read again */

struct span {            /* a value in an outline, by its offsets */
    uint32_t start, end; /* `end` is 0 if the value is invalid */
};

/* A piece may end before the difference shows. */
static inline bool
may_be_sought(const struct gs_slice *sought, const struct json_token *t)
{
    for (; sought && sought->len > 0; sought++) {
        if (t->text.len > 0 && t->text.ptr[0] != sought->ptr[0])
            continue;
        if (gs_slice_starts(t->text, *sought) || (!t->is_last && gs_slice_starts(*sought, t->text)))
            return true;
    }
    return false;
}

/* `rest` follows the token. */
static inline void
note_token(struct json_outline *o, const struct json_token *t, struct gs_slice rest)
{
    uint32_t level = o->check.depth - 1 - (t->kind == LEX_OPEN);
    bool is_scalar = t->kind == LEX_WORD || (t->kind == LEX_STRING && !o->check.is_key);

    if (t->kind == LEX_STRING && is_scalar && t->is_first && may_be_sought(o->sought, t))
        o->has_sought = true;
    if (level >= OUTLINE_LEVELS)
        return;
    if (t->kind == LEX_OPEN || (is_scalar && t->is_first))
        o->starts[level] = (uint32_t)(t->text.ptr - o->text.ptr) - (t->kind == LEX_STRING);
    if (t->kind == LEX_CLOSE || (is_scalar && t->is_last)) {
        struct span s = { o->starts[level], (uint32_t)(rest.ptr - o->text.ptr) };

        if (s.end - s.start >= SPAN_BYTES_MIN)
            (void)gs_buf_put(o->spans[level], &s, sizeof(s));
        o->starts[level] = 0;
    }
}

void
json_outline_read_ahead(struct json_outline *o, size_t bytes)
{
    struct gs_slice rest = gs_slice(o->text.ptr + o->at, GS_MIN(bytes, o->text.len - o->at));

    if (o->at == 0)
        json_check_init(&o->check, MCP_DEPTH_MAX);
    o->at += (uint32_t)rest.len;
    for (struct json_token t GS_UNINITIALIZED; next_token(&o->check, &rest, &t);)
        note_token(o, &t, rest);
}

bool
json_outline_advance(struct json_outline *o, size_t bytes)
{
    json_outline_read_ahead(o, bytes);
    if (o->check.verdict == JSON_INCOMPLETE && o->at < o->text.len)
        return false;
    for (unsigned level = 0; level < OUTLINE_LEVELS && o->starts[level] > 0; level++) {
        (void)gs_buf_put(o->spans[level], &(struct span){ o->starts[level] }, sizeof(struct span));
        o->starts[level] = 0;
    }
    return true;
}

static int
compare_spans(const void *a, const void *b)
{
    const struct span *x = a, *y = b;

    return (x->start > y->start) - (x->start < y->start);
}

enum json_verdict
json_outline_find(const struct json_outline *o, const char *start, size_t *len)
{
    const struct span *s = NULL;

    for (unsigned level = 0; o && !s && level < OUTLINE_LEVELS; level++) {
        const struct span key = { (uint32_t)(start - o->text.ptr) };
        const struct gs_buf *all = o->spans[level];

        if (all->len > 0)
            s = bsearch(&key, all->ptr, all->len / sizeof(key), sizeof(key), compare_spans);
    }
    if (!s || s->end == 0)
        return s ? GS_MAX(o->check.verdict, JSON_MALFORMED) : JSON_INCOMPLETE;
    *len = s->end - s->start;
    return JSON_COMPLETE;
}
