/* test_lexer.c - the values that the lexer finds, in pieces of several sizes. The table has ' for
 * each quote. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/check.h>

#include "proxy/agents/read/lexer.h"

#define LONG "0123456789abcdef0123456789abcdef0123456789abcdef"

static const struct lexer_field fields[] = {
    LEXER_FIELD(".a", 'a'),
    LEXER_FIELD(".b.c", 'c'),
    LEXER_FIELD(".l[].x", 'x'),
    { .id = 0 },
};
static uint64_t last_hash;

/* Returns the tokens as text: < and > for a document, then the id and the value of each field. */
static const char *
tokens_of(const char *text, const char *root, size_t piece)
{
    static char result[512];
    struct gs_buf in, out;
    struct lexer_token t;
    struct lexer l;

    gs_buf_init(&in, 4096);
    gs_buf_init(&out, sizeof(result) - 1);
    for (const char *c = text; *c; c++)
        (void)gs_buf_put(&in, *c == '\'' ? "\"" : c, 1);
    lexer_init(&l, fields, root, strstr(text, "data:") ? LEXER_EVENTS : LEXER_DOCUMENTS);
    for (size_t at = 0; at < in.len; at += piece) {
        struct gs_slice bytes = gs_slice(in.ptr + at, in.len - at < piece ? in.len - at : piece);

        while (lexer_next(&l, &bytes, &t)) {
            if (t.id == 0)
                (void)gs_buf_put(&out, t.kind == LEXER_BEGIN ? "<" : ">", 1);
            else if (t.kind == LEXER_OPEN)
                (void)gs_buf_printf(&out, "%c{ ", t.id);
            else
                (void)gs_buf_printf(&out, "%c%c%.*s ", t.id, t.kind == LEXER_WORD ? ':' : '=',
                                    GS_SLICE_FMT(t.text));
            last_hash = t.kind == LEXER_STRING ? t.hash : last_hash;
        }
    }
    memcpy(result, gs_buf_cstr(&out), out.len + 1);
    gs_buf_fini(&in);
    gs_buf_fini(&out);
    return result;
}

static void
fields_are_found(void **state)
{
    static const size_t pieces[] = { 1, 2, 7, 4096 };
    static const struct {
        const char *input, *tokens;
    } cases[] = {
        { "{'a':'x'}", "<a=x >" },
        { " { 'z' : 1 , 'a' : -1.5e+3 , 'b' : { 'c' : null } } ", "<a:-1.5e+3 c:null >" },
        { "{'a':{'a':1},'a':[2],'a':true}", "<a{ a{ a:true >" },
        { "{'l':[{'x':1},{'y':2,'x':3},4,[{'x':5}]]}", "<x:1 x:3 >" },
        { "{'a':1}{'a':2}", "<a:1 ><a:2 >" },
        /* Things that only look like a field. */
        { "{'z':{'a':1,'b':{'c':2}},'y':'\\',\\'a\\':3','x':'a','b':[{'c':4}]}", "<>" },
        { "{'b.c':1,'l[]':{'x':2},'aa':3,'':{'a':4},'" LONG LONG LONG "':5}", "<>" },
        { "[{'a':1}]", "<>" },
        { "{'z':[[[[[[[[[['}']]]]]]]]]],'a':1}", "<a:1 >" },
        /* Escapes, also in a key. */
        { "{'\\u0061':'\\/\\u003d\\u00e9\\u20ac\\n\\\\'}", "<a=/=\xc3\xa9\xe2\x82\xac\n\\ >" },
        { "{'a':'" LONG LONG LONG "'}", "<a=" LONG LONG " >" },
        /* Events. */
        { "\xef\xbb\xbf"
          "data: {'a':1}\r\n\r\n: {'a':2}\nevent: {\ndata:{'a':3}\r\r",
          "<a:1 ><a:3 >" },
        { "data: {\ndata:   'b': {\ndata:     'c': 'x'\ndata:   }\ndata: }\n\n", "<c=x >" },
        { "data: {'z':{'y':'cut\n\ndata: [DONE]\n\ndata: {'a':1}\n\n", "<<><a:1 >" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        for (size_t k = 0; k < GS_COUNT(pieces); k++)
            assert_string_equal(tokens_of(cases[i].input, "", pieces[k]), cases[i].tokens);
    }
    assert_string_equal(tokens_of("{'a':1,'c':2}", ".b", 3), "<c:2 >");
}

static uint64_t
hash_of(const char *text, size_t piece)
{
    (void)tokens_of(text, "", piece);
    return last_hash;
}

static void
the_hash_covers_the_whole_decoded_text(void **state)
{
    uint64_t hash = hash_of("{'a':'" LONG LONG LONG "/='}", 4096);

    (void)state;
    assert_true(hash == hash_of("{'a':'" LONG LONG LONG "\\/\\u003D'}", 1));
    assert_true(hash != hash_of("{'a':'" LONG LONG LONG "/+'}", 4096));
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(fields_are_found),
                                        cmocka_unit_test(the_hash_covers_the_whole_decoded_text) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
