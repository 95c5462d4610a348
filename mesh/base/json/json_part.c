/* json_part.c - finds the parts of an object or an array. */
#include <gossamer/base/json_part.h>

/* Each take_...() consumes from p->rest, and returns false if that is not there. */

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
    size_t len = 0;
    enum json_verdict verdict = json_outline_find(p->outline, p->rest.ptr, &len);
    struct json_check c GS_UNINITIALIZED;

    p->rest = gs_slice_from(p->rest, len);
    if (verdict == JSON_INCOMPLETE) {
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
        p->closer = (char)(take(p, '{') ? '}' : take(p, '[') ? ']' : '\0');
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
