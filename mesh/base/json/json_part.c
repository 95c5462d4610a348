/* json_part.c - finds the parts of an object or an array, and makes outlines. */
#include <gossamer/base/json_part.h>

#include <stdlib.h>

#define SPAN_BYTES_MIN 256 /* a shorter value is not in the outline, and so is read again */

struct span {            /* a value in an outline, by its offsets */
    uint32_t start, end; /* `end` is 0 if the value is invalid */
};

/* ---- outlines ---- */

/* `rest` follows the token. */
static void
note_token(struct json_outline *o, const struct json_token *t, struct gs_slice rest)
{
    uint32_t level = o->check.depth - 1 - (t->kind == LEX_OPEN);
    bool is_scalar = t->kind == LEX_WORD || (t->kind == LEX_STRING && !o->check.is_key);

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

bool
json_outline_advance(struct json_outline *o, size_t bytes)
{
    struct gs_slice rest = gs_slice(o->text.ptr + o->at, GS_MIN(bytes, o->text.len - o->at));

    if (o->at == 0)
        json_check_init(&o->check, MCP_DEPTH_MAX);
    o->at += (uint32_t)rest.len;
    for (struct json_token t GS_UNINITIALIZED; json_check_next(&o->check, &rest, &t);)
        note_token(o, &t, rest);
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

static const struct span *
find_span(const struct json_outline *o, const char *start)
{
    const struct span *s = NULL;

    for (unsigned level = 0; o && !s && level < OUTLINE_LEVELS; level++) {
        const struct span key = { (uint32_t)(start - o->text.ptr) };
        const struct gs_buf *all = o->spans[level];

        if (all->len > 0)
            s = bsearch(&key, all->ptr, all->len / sizeof(key), sizeof(key), compare_spans);
    }
    return s;
}

/* ---- parts; each of these consumes from p->rest, and returns false if it is not there ---- */

static bool
take_blanks(struct json_part *p)
{
    struct json_lexer l = { .is_strict = true };
    const char *at = json_lexer_pass_blanks(&l, p->rest.ptr, p->rest.ptr + p->rest.len);

    if (!l.is_invalid)
        p->rest = gs_slice_from(p->rest, (size_t)(at - p->rest.ptr));
    return !l.is_invalid;
}

static bool
take(struct json_part *p, char mark)
{
    if (!take_blanks(p) || p->rest.len == 0 || p->rest.ptr[0] != mark)
        return false;
    p->rest = gs_slice_from(p->rest, 1);
    return true;
}

static bool
take_key(struct json_part *p)
{
    struct json_lexer l = { .is_strict = true };
    const char *end, *quote;
    bool is_limited;

    if (!take(p, '"'))
        return false;
    is_limited = p->count_max > 0 && p->rest.len > PROMPT_KEY_BYTES_MAX;
    end = p->rest.ptr + (is_limited ? PROMPT_KEY_BYTES_MAX + 1 : p->rest.len);
    quote = json_lexer_pass_string(&l, p->rest.ptr, end);
    if (quote == end && is_limited)
        p->limit = "a key is too long";
    if (quote == end || l.is_invalid)
        return false;
    p->key = gs_slice(p->rest.ptr - 1, (size_t)(quote - p->rest.ptr) + 2);
    p->rest = gs_slice_from(p->rest, p->key.len - 1);
    return take(p, ':');
}

/* If the outline has the value, it is not read again. */
static bool
take_value(struct json_part *p)
{
    const struct span *s = find_span(p->outline, p->rest.ptr);
    struct json_check c GS_UNINITIALIZED;
    enum json_verdict verdict;

    if (s) {
        p->rest = gs_slice_from(p->rest, s->end > 0 ? s->end - s->start : 0);
        verdict = s->end > 0 ? JSON_COMPLETE : GS_MAX(p->outline->check.verdict, JSON_MALFORMED);
    } else {
        json_check_init(&c, MCP_DEPTH_MAX - 1);
        verdict = json_check_feed(&c, &p->rest);
    }
    if (verdict == JSON_TOO_DEEP)
        p->limit = "it is nested too deeply";
    return verdict == JSON_COMPLETE;
}

bool
json_part_next(struct json_part *p)
{
    bool is_first = !p->closer;

    p->rest.ptr = p->rest.ptr ?: ""; /* an empty body has no buffer */
    if (is_first)
        p->closer = take(p, '{') ? '}' : take(p, '[') ? ']' : '\0';
    if ((p->is_broken |= !p->closer))
        return false;
    if (take(p, p->closer)) {
        p->is_broken = !take_blanks(p) || p->rest.len > 0;
        return false;
    }
    p->is_broken = !is_first && !take(p, ',');
    if (!p->is_broken && p->count_max > 0 && ++p->count > p->count_max)
        p->limit = "it has too many members";
    if ((p->is_broken |= p->limit || (p->closer == '}' && !take_key(p)) || !take_blanks(p)))
        return false;
    p->value = p->rest;
    p->is_broken = !take_value(p);
    p->value.len -= p->is_broken ? 0 : p->rest.len;
    return true;
}
