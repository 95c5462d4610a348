/* json_compare.h - compares mesh/base/json with jansson on one text, for a test and a fuzzer. */
#pragma once

#include <jansson.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_part.h>
#include <gossamer/base/rng.h>

#define COMPARE_FLAGS (JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL | JSON_DECODE_ANY)

/* Copies the next piece, so that a read beyond it is found. The caller frees it. */
static char *
take_piece(struct gs_slice *rest, struct gs_slice *piece, struct gs_rng *rng)
{
    static const size_t longest[] = { 1, 8, 80, 4000 };
    size_t len = 1 + gs_rng_below(rng, GS_MIN(rest->len, longest[gs_rng_below(rng, 4)]));
    char *copy = memcpy(gs_alloc(len), rest->ptr, len);

    *piece = gs_slice(copy, len);
    *rest = gs_slice_from(*rest, len);
    return copy;
}

static enum json_verdict
verdict_in_pieces(struct gs_slice text, struct gs_rng *rng)
{
    struct json_lexer after = { .is_strict = true };
    bool has_more = false;
    struct json_check c;
    struct json_token t;

    json_check_init(&c, MCP_DEPTH_MAX);
    for (struct gs_slice piece; text.len > 0;) {
        char *copy = take_piece(&text, &piece, rng);

        if (json_check_feed(&c, &piece) == JSON_COMPLETE)
            has_more |= json_lexer_next(&after, &piece, &t) || after.is_invalid;
        gs_free(copy);
    }
    return has_more ? JSON_MALFORMED : json_check_feed(&c, &GS_SLICE(" "));
}

/* Writes the tokens, and skips each container below `depth`. */
static void
write_tokens(struct gs_slice text, unsigned depth, struct gs_rng *rng, struct gs_buf *out)
{
    struct json_lexer l = { .is_strict = false };
    struct json_token t;

    for (struct gs_slice piece; text.len > 0;) {
        char *copy = take_piece(&text, &piece, rng);

        while (json_lexer_next(&l, &piece, &t)) {
            (void)gs_buf_put_str(out, t.kind == LEX_STRING && t.is_first ? "\"" : "");
            (void)gs_buf_put_slice(out, t.text);
            (void)gs_buf_put_str(out, t.kind == LEX_STRING && t.is_last ? "\"" : "");
            if (t.kind == LEX_OPEN && depth-- == 0)
                json_lexer_skip(&l);
            depth += t.kind == LEX_CLOSE;
        }
        gs_free(copy);
    }
}

static void
empty_below(json_t *value, unsigned depth)
{
    if (depth == 0) {
        (void)json_object_clear(value);
        (void)json_array_clear(value);
    }
    for (size_t i = 0; i < json_array_size(value); i++)
        empty_below(json_array_get(value, i), depth - 1);
    for (void *i = json_object_iter(value); i; i = json_object_iter_next(value, i))
        empty_below(json_object_iter_value(i), depth - 1);
}

static void
expect_equal(struct gs_slice text, const json_t *wanted)
{
    json_t *got = json_loadb(text.ptr, text.len, COMPARE_FLAGS, NULL);

    GS_ASSERT(json_equal(got, wanted));
    json_decref(got);
}

/* The parts are found with an outline, which is made in steps. */
static void
compare_parts(struct gs_slice text, const json_t *wanted, struct gs_rng *rng)
{
    GS_BUF_LOCAL(outer, 1 << 20);
    GS_BUF_LOCAL(inner, 1 << 20);
    GS_BUF_LOCAL(joined, text.len + 2);
    struct json_outline o = { text, { &outer, &inner } };
    struct json_part p = { text, .outline = &o };

    while (!json_outline_advance(&o, 1 + gs_rng_below(rng, 300)))
        continue;
    for (const char *mark = ""; json_part_next(&p); mark = ",") {
        (void)gs_buf_put_str(&joined, mark[0] ? mark : p.closer == '}' ? "{" : "[");
        (void)gs_buf_put_slice(&joined, p.key);
        (void)gs_buf_put_str(&joined, p.closer == '}' ? ":" : "");
        (void)gs_buf_put_slice(&joined, p.value);
    }
    GS_ASSERT(p.is_broken == !(json_is_object(wanted) || json_is_array(wanted)));
    if (!p.is_broken && joined.len > 0 && gs_buf_put(&joined, &p.closer, 1) == GS_E_OK)
        expect_equal(gs_buf_slice(&joined), wanted);
}

/* Asserts that both agree, and returns whether the text is valid. jansson skips some NULs, and
 * cannot store all that RFC 8259 allows. */
static bool
json_compare(struct gs_slice text, struct gs_rng *rng)
{
    enum json_verdict ours = verdict_in_pieces(text, rng);
    json_error_t e = { .line = 0 };
    json_t *theirs = json_loadb(text.ptr, text.len, COMPARE_FLAGS, &e);
    bool is_comparable = ours != JSON_TOO_DEEP && gs_slice_find(text, '\0') < 0 &&
                         json_error_code(&e) != json_error_numeric_overflow &&
                         json_error_code(&e) != json_error_null_byte_in_key &&
                         !gs_slice_starts(gs_slice_str(e.text), GS_SLICE("invalid Unicode"));

    GS_ASSERT(!is_comparable || (ours == JSON_COMPLETE) == (theirs != NULL));
    if (is_comparable)
        compare_parts(text, theirs, rng);
    for (unsigned depth = MCP_DEPTH_MAX, n = 0; is_comparable && theirs && n < 4; depth = 3 - ++n) {
        GS_BUF_LOCAL(tokens, text.len);

        write_tokens(text, depth, rng, &tokens);
        empty_below(theirs, depth);
        expect_equal(gs_buf_slice(&tokens), theirs);
    }
    json_decref(theirs);
    return ours == JSON_COMPLETE;
}
