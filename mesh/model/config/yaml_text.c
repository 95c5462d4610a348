/* yaml_text.c - prepares a text for libyaml, and finds values that need quotes for the hint after a
 * syntax error.
 *
 * libyaml reads JSON, except for one thing: JSON escapes a character beyond U+FFFF as a surrogate
 * pair, "\uD83D\uDE00", and libyaml expects "\U0001F600". Programs that write ASCII-only JSON
 * produce such pairs, so they are replaced before parsing. This is done only if all tokens of the
 * text are JSON: elsewhere the same characters can be part of a comment or of a plain scalar.
 * Blanks after the string make up for the shorter escape, so later positions do not change. */
#include "mesh/model/config/yaml_text.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>

#define PAIR_BYTES 12   /* \uD83D\uDE00 */
#define ESCAPE_BYTES 10 /* \U0001F600 */

static bool
hex4(const char *s, unsigned *out)
{
    *out = 0;
    for (size_t i = 0; i < 4; i++) {
        if (gs_hex_value(s[i]) < 0)
            return false;
        *out = *out * 16 + (unsigned)gs_hex_value(s[i]);
    }
    return true;
}

/* The character of a surrogate pair at the start of s; 0: there is none. */
static unsigned
read_pair(struct gs_slice s)
{
    unsigned high, low;

    if (s.len < PAIR_BYTES || memcmp(s.ptr, "\\u", 2) != 0 || memcmp(s.ptr + 6, "\\u", 2) != 0)
        return 0;
    if (!hex4(s.ptr + 2, &high) || !hex4(s.ptr + 8, &low))
        return 0;
    if (high < 0xd800 || high > 0xdbff || low < 0xdc00 || low > 0xdfff)
        return 0;
    return 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
}

static bool
is_json_token_byte(char c)
{
    return c && strchr(" \t\r\n{}[]:,+-.0123456789abcdefghijklmnopqrstuvwxyzE", c);
}

/* Copies `in` to `out`, and replaces each escaped surrogate pair in a string with one \U escape.
 * `out` must have room for in.len + 1 bytes. Returns false if the text is not JSON. */
static bool
replace_pairs(struct gs_slice in, char *out)
{
    size_t at = 0, wrote = 0, blanks = 0;
    bool quoted = false;

    while (at < in.len) {
        char byte = in.ptr[at];
        unsigned character = quoted ? read_pair(gs_slice_from(in, at)) : 0;

        if (character > 0) {
            (void)snprintf(out + wrote, ESCAPE_BYTES + 1, "\\U%08X", character);
            at += PAIR_BYTES;
            wrote += ESCAPE_BYTES;
            blanks += PAIR_BYTES - ESCAPE_BYTES;
            continue;
        }
        if (!quoted && byte != '"' && !is_json_token_byte(byte))
            return false;
        if (quoted && byte == '\\' && at + 1 < in.len)
            out[wrote++] = in.ptr[at++]; /* the next byte is escaped, even if it is a quote */
        quoted = quoted != (byte == '"');
        out[wrote++] = in.ptr[at++];
        if (!quoted && blanks > 0) {
            memset(out + wrote, ' ', blanks);
            wrote += blanks;
            blanks = 0;
        }
    }
    memset(out + wrote, ' ', blanks);
    GS_ASSERT(wrote + blanks == in.len);
    return true;
}

char *
yaml_text_prepare(struct gs_slice *text)
{
    char *copy;

    if (!memmem(text->ptr, text->len, "\\u", 2))
        return NULL;
    copy = gs_alloc(text->len + 1);
    if (replace_pairs(*text, copy))
        text->ptr = copy;
    return copy;
}

/* ---- values that need quotes ---- */

/* These two limits bound the time that the search for a hint takes. */
#define LINE_BYTES_MAX 400
#define TRIES_MAX 64

static bool
may_begin(struct gs_slice line, size_t at)
{
    struct gs_slice before = gs_slice_head(line, at);

    while (gs_slice_ends(before, GS_SLICE(" ")))
        before.len--;
    return line.ptr[at] != ' ' && before.len > 0 &&
           strchr(before.len < at ? ":-,[" : ",[", before.ptr[before.len - 1]);
}

static bool
may_end(struct gs_slice line, size_t at)
{
    return line.ptr[at - 1] != ' ' && (at == line.len || strchr(",]} \r", line.ptr[at]));
}

/* Returns true if the value looks like text that only lacks its quotes. Returns false if it looks
 * like an unclosed bracket or quote, or like a mistake in a map. We must not suggest quotes for
 * those, because quotes would remove the syntax error and hide the real mistake. */
static bool
may_be_text(struct gs_slice value)
{
    int depth = 0;

    for (size_t i = 0; i < value.len && depth >= 0; i++) {
        char c = value.ptr[i];
        bool opens_quote = c == '\'' && (i == 0 || strchr(" ,[{", value.ptr[i - 1]));

        if (opens_quote || c == '"' || gs_slice_control(gs_slice_from(value, i)))
            return false;
        depth += (c == '[' || c == '{') - (c == ']' || c == '}');
    }
    return depth == 0 && !(strchr("[{", value.ptr[0]) && gs_slice_find(value, ' ') >= 0);
}

/* If the value spans several items of a list, returns only the first. In [*.a, *.b], each item
 * needs quotes of its own. */
static struct gs_slice
first_item(struct gs_slice value, struct gs_slice rest)
{
    int depth = 0;

    rest = gs_slice_trim(rest);
    for (size_t i = 0; rest.len > 0 && strchr(",]}", rest.ptr[0]) && i < value.len; i++) {
        char c = value.ptr[i];

        depth += (c == '[' || c == '{') - (c == ']' || c == '}');
        if (c == ',' && depth == 0)
            return gs_slice_head(value, i);
    }
    return value;
}

struct gs_slice
yaml_text_find_unquoted(struct gs_slice text, size_t number, bool (*is_valid)(struct gs_slice line))
{
    struct gs_slice line = GS_SLICE_NONE;
    char quoted[LINE_BYTES_MAX + 3];
    unsigned tries = 0;

    for (size_t i = 0; i <= number; i++) {
        if (!gs_slice_cut(&text, '\n', &line))
            return GS_SLICE_NONE;
    }
    if (line.len == 0 || line.len > LINE_BYTES_MAX || is_valid(line))
        return GS_SLICE_NONE;
    for (size_t len = 1; len < line.len; len++) { /* the shortest value first */
        for (size_t at = 1; at + len <= line.len && tries < TRIES_MAX; at++) {
            struct gs_slice value = gs_slice(line.ptr + at, len),
                            rest = gs_slice_from(line, at + len);

            /* For a value in double quotes, such as "\d+", judge the text between the quotes. */
            if (len > 2 && value.ptr[0] == '"' && value.ptr[len - 1] == '"')
                value = gs_slice(value.ptr + 1, len - 2);
            if (!may_end(line, at + len) || !may_begin(line, at) || !may_be_text(value))
                continue;
            tries++;
            if (snprintf(quoted, sizeof(quoted), "%.*s'x'%.*s", (int)at, line.ptr,
                         GS_SLICE_FMT(rest)) < (int)sizeof(quoted) &&
                is_valid(gs_slice_str(quoted)))
                return value.len < len ? value : first_item(value, rest);
        }
    }
    return GS_SLICE_NONE;
}
