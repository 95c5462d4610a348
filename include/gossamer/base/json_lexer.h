/* json_lexer.h - cuts JSON into tokens while it passes, in pieces of any size. It keeps a few bytes
 * of state and copies nothing, so a string or a word that spans pieces comes as several tokens.
 * Every reader of a body is built on it. Documents that are parsed whole use tree.h instead.
 *
 *     while (json_lexer_next(&lexer, &bytes, &token)) {
 *         if (token.kind == LEX_OPEN && !is_wanted)
 *             json_lexer_skip(&lexer);             the next token is the matching LEX_CLOSE
 *     }
 *
 * It accepts any bytes, and knows no grammar. So it must not decide by itself what a caller may do:
 * a server might read other values from invalid JSON. json_check.h validates. */
#pragma once

#include <gossamer/base/slice.h>
#include <gossamer/base/vector.h>

/* A word is a run of other bytes, which in valid JSON is a number, true, false or null. */
enum json_kind { LEX_WORD, LEX_STRING, LEX_OPEN, LEX_CLOSE, LEX_COLON, LEX_COMMA, LEX_BLANK };

struct json_token {
    enum json_kind kind;    /* never LEX_BLANK */
    bool is_first, is_last; /* of the pieces of its string or word; both for any other token */
    struct gs_slice text;   /* as it was sent, but without the quotes; a piece may be empty */
};

struct json_lexer { /* zeroed at first, apart from is_strict */
    /* With is_strict, is_invalid is set by a string or a blank that RFC 8259 does not allow. Half
     * of a surrogate pair is accepted, because JavaScript writes one for a text that was cut. */
    bool is_strict, is_invalid;
    bool in_string, in_word;
    /* Private: what the bytes of a string so far demand of the next ones. */
    struct json_dues {
        uint8_t escaped;   /* 1 after a backslash that begins an escape */
        uint8_t hex, tail; /* a bit for each byte that must be a hex digit, or continue UTF-8 */
        uint8_t lead;      /* the last byte, if it limits the next one further; or 0 */
    } dues;
    uint32_t skipped; /* the open containers that are being skipped */
};

/* Call it after LEX_OPEN, to pass over what that object or array contains. Not with is_strict. */
static inline void
json_lexer_skip(struct json_lexer *l)
{
    l->skipped = 1;
}

/* Passes over words and commas, such as the numbers of an embedding. It may stop early, also inside
 * a word. Call it only after the last piece of a token. */
void json_lexer_skip_words(struct gs_slice *bytes);
/* For JSON in server-sent events: returns how many of these bytes come before a CR or an LF. For a
 * long line it returns fewer, but never 0. */
size_t json_lexer_line_bytes(struct gs_slice bytes);
/* Adds a piece of a string or a word to `room`, which has *len bytes so far. What does not fit is
 * dropped. Returns the text so far. */
struct gs_slice json_lexer_collect(const struct json_token *t, char *room, size_t size,
                                   size_t *len);
/* Decodes the escapes \/ and \u00XX, which Go, for example, uses to write '&' as \u0026. Any other
 * escape is replaced with a single backslash. `out` needs room for text.len bytes. */
struct gs_slice json_lexer_unescape(struct gs_slice text, char *out);

/* ---- json_lexer_next() is inline, because it runs for each token of each stream ---- */

extern const uint8_t json_lexer_kinds[UINT8_MAX + 1]; /* the enum json_kind that a byte begins */
/* These return the address of the closing quote or bracket, or else `end`. */
const char *json_lexer_pass_text(struct json_lexer *l, const char *p, const char *end);
const char *json_lexer_pass_skipped(struct json_lexer *l, const char *p, const char *end);

static inline const char *
json_lexer_pass_blanks(struct json_lexer *l, const char *p, const char *end)
{
    for (; p != end && (unsigned char)*p <= ' '; p++)
        l->is_invalid |= l->is_strict && *p != ' ' && *p != '\n' && *p != '\r' && *p != '\t';
    return p;
}

/* Most strings are short and plain, such as keys. `p` is behind the opening quote. */
static inline const char *
json_lexer_pass_string(struct json_lexer *l, const char *p, const char *end)
{
    if (end - p >= GS_VECTOR_BYTES) {
        gs_vector v = gs_vector_load(p);
        uint64_t stops =
            gs_vector_bits(GS_VECTOR_IS(v, '"') | GS_VECTOR_IS(v, '\\') | GS_VECTOR_BELOW(v, ' '));

        if (stops != 0 && p[__builtin_ctzll(stops)] == '"')
            return p + __builtin_ctzll(stops);
    }
    return json_lexer_pass_text(l, p, end);
}

/* Consumes *bytes up to the end of the next token. Returns false if they run out before one. */
static inline __attribute__((always_inline)) bool
json_lexer_next(struct json_lexer *l, struct gs_slice *bytes, struct json_token *out)
{
    const char *p = bytes->ptr, *end = bytes->len > 0 ? p + bytes->len : p, *stop;
    bool is_first;

    if (l->skipped > 0)
        p = json_lexer_pass_skipped(l, p, end);
    if ((is_first = !l->in_string && !l->in_word))
        p = json_lexer_pass_blanks(l, p, end);
    if (p == end) {
        *bytes = gs_slice(end, 0);
        return false;
    }
    out->kind = is_first ? json_lexer_kinds[(uint8_t)*p] : l->in_string ? LEX_STRING : LEX_WORD;
    out->is_first = is_first;
    out->is_last = true;
    stop = p + 1;
    if (out->kind == LEX_STRING) {
        stop = is_first ? json_lexer_pass_string(l, ++p, end) : json_lexer_pass_text(l, p, end);
        out->is_last = !(l->in_string = stop == end);
    } else if (out->kind == LEX_WORD) {
        for (stop = p; stop != end && json_lexer_kinds[(uint8_t)*stop] == LEX_WORD;)
            stop++;
        out->is_last = !(l->in_word = stop == end);
    }
    out->text = gs_slice(p, (size_t)(stop - p));
    stop += out->kind == LEX_STRING && out->is_last;
    *bytes = gs_slice(stop, (size_t)(end - stop));
    return true;
}
