/* fuzz_lexer.c - JSON and events. The tokens do not depend on the pieces. In a valid document, the
 * lexer finds the same string as jansson, whatever it had to skip on the way. */
#include <jansson.h>

#include <gossamer/base/check.h>

#include "proxy/agents/read/lexer.h"
#include "tests/fuzz/fuzz.h"

/* Returns a hash of all tokens. */
static uint64_t
feed(enum lexer_input input, const uint8_t *data, size_t size, size_t step)
{
    static const struct lexer_field fields[] = {
        LEXER_FIELD(".a", 1),
        LEXER_FIELD(".a.b[].c", 2),
        LEXER_FIELD("[][][][][][][]", 3), /* deeper than the lexer follows */
        { .id = 0 },
    };
    struct lexer_token t;
    struct lexer l;
    uint64_t all = 0;

    lexer_init(&l, fields, "", input);
    for (size_t i = 0; i < size; i += step) {
        struct gs_slice bytes = gs_slice(data + i, size - i < step ? size - i : step);

        while (lexer_next(&l, &bytes, &t)) {
            GS_ASSERT(t.text.len <= LEXER_TEXT_BYTES && t.raw.len <= step);
            all = all * 31 + t.kind * 8 + t.id + t.hash;
            all = t.text.len > 0 ? gs_hash(t.text.ptr, t.text.len, all) : all;
        }
        GS_ASSERT(bytes.len == 0);
    }
    return all + l.has_event_id;
}

/* Two things differ on purpose: the lexer does not join surrogate pairs, and reports each of two
 * equal keys. */
static void
compare_with_jansson(struct gs_slice bytes)
{
    static const struct lexer_field fields[] = { LEXER_FIELD(".a", 1), { .id = 0 } };
    json_t *document = json_loadb(bytes.ptr, bytes.len, JSON_REJECT_DUPLICATES, NULL);
    const json_t *a = json_object_get(document, "a");
    uint64_t ours = 0, theirs = 0;
    struct lexer_token t;
    struct lexer l;

    if (json_is_string(a))
        theirs = lexer_hash(gs_slice(json_string_value(a), json_string_length(a)));
    if (document && !gs_slice_contains(bytes, "\\ud") && !gs_slice_contains(bytes, "\\uD") &&
        gs_slice_find(bytes, '\0') < 0) { /* jansson skips some of those */
        lexer_init(&l, fields, "", LEXER_DOCUMENTS);
        while (lexer_next(&l, &bytes, &t))
            ours = t.kind == LEXER_STRING ? t.hash : ours;
        GS_ASSERT(ours == theirs);
    }
    json_decref(document);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    compare_with_jansson(gs_slice(data, size));
    for (enum lexer_input input = LEXER_DOCUMENTS; input <= LEXER_EVENTS; input++) {
        uint64_t bytewise = feed(input, data, size, 1);

        GS_ASSERT(bytewise == feed(input, data, size, size));
        GS_ASSERT(bytewise == feed(input, data, size, 2 + size % 40));
    }
    return 0;
}
