/* json_check.c - the grammar of JSON, on the tokens of the lexer, which checks strings itself. */
#include <gossamer/base/json_check.h>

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
        c->allowed = A_VALUE;
        return JSON_INCOMPLETE;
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

bool
json_check_next(struct json_check *c, struct gs_slice *bytes, struct json_token *out)
{
    if (c->verdict != JSON_INCOMPLETE || !json_lexer_next(&c->lexer, bytes, out))
        return false;
    c->verdict = judge(c, out);
    return c->verdict <= JSON_COMPLETE;
}

__attribute__((flatten)) enum json_verdict
json_check_feed(struct json_check *c, struct gs_slice *bytes)
{
    struct gs_slice rest = *bytes;

    for (struct json_token t GS_UNINITIALIZED; json_check_next(c, &rest, &t);)
        continue;
    *bytes = rest;
    return c->verdict;
}
