/* test_regex.c - what matches, what is rejected and why, and the cost of a match.
 * tests/fuzz/fuzz_regex.c compares the results with another implementation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>
#include <gossamer/limits/policy.h>
#include <gossamer/base/regex.h>

static const struct gs_regex *
compile(struct gs_arena *arena, const char *pattern)
{
    const struct gs_regex *re;
    struct gs_why why;

    if (gs_regex_compile(gs_slice_str(pattern), arena, &re, &why) != GS_E_OK)
        fail_msg("%s", why.text);
    return re;
}

static void
expressions_match_whole_values(void **state)
{
    static const struct {
        const char *pattern, *yes, *no; /* NULL: not tested */
    } rows[] = {
        { "", "", "a" },
        { ".*", "", "a\nb" },
        { "(?s).*", "a\nb", NULL },
        { "^a$", "a", "" },
        { "\\Aa\\z", "a", "aa" },
        { "^*a$+", "a", "b" },
        { "a", "a", "xa" },
        { "a|b", "b", "ax" },
        { "a|b|", "", "ab" },
        { "|||a", "a", "|" },
        { "x(a|bc|d*)y", "xbcy", "xby" },
        { "x(a|bc|d*)y", "xdddy", "xady" },
        { "/v\\d+/\\w*?", "/v12/abc", "/v/abc" },
        { "(?:a|b)+c{2,3}", "abacc", "abac" },
        { "(?:a|b)+c{2,3}", "bccc", "bcccc" },
        { "(ab){2}", "abab", "ab" },
        { "a+(^b)?", "aaa", "ab" },
        { "a+(^b|$)", "aaa", "ab" },
        { "(ab){2,}", "ababab", "ab" },
        { "(ab){0,2}", "", "ababab" },
        { "(ab){0,2}c", "ababc", "abac" },
        { "a{0}b", "b", "ab" },
        { "a{3,3}?", "aaa", "aa" },
        { "(a*)*", "aaaa", "ab" },
        { "(a*)+b", "b", "a" },
        { "(?P<id>[0-9]+)", "42", "4x" },
        { "(?<id>x)", "x", "id" },
        { "[^/]+", "a.b-c", "a/b" },
        { "a{,3}", "a{,3}", "aa" }, /* not a repetition in RE2, so it is literal */
        { "a{b}", "a{b}", "ab" },
        { "[\\w.-]+@example\\.com", "j.d-e_f@example.com", "j@example-com" },
        { "\\Qa.b*\\E", "a.b*", "aab" },
        { "\\Qab\\E+", "abbb", "abab" },
        { "[[:digit:]]+", "12", "1a" },
        { "[[:^digit:]x]+", "ab", "1" },
        { "[]a]+", "]a", "b" },
        { "[a\\]^-]+", "]^-a", "b" },
        { "[^\\D5]+", "46", "45" },
        { "\\x41\\x{42}", "AB", "ab" },
        { "(caf\xc3\xa9)?", "caf\xc3\xa9", "cafe" },
        { "\xc3\xa9{2}", "\xc3\xa9\xc3\xa9", "\xc3\xa9\xa9" },
        { "(?i)JASON.*", "jasonX", "xjason" },
        { "(?i)[^a-c]+", "XYZ[", "xBz" },
        { "a(?i)b(?-i)c", "aBc", "aBC" },
        { "(?i:a)b", "Ab", "AB" },
        { "(x(?i)a)b", "xAb", "xAB" },
        { "^(.*?;)?(user=jason)(;.*)?$", "a=b;user=jason;c=d", "a=b;user=jasonx" },
        { "(?i).*(bot|crawler).*", "GoogleBot/2.1", "Mozilla/5.0" },
    };
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct gs_regex *re = compile(&arena, rows[i].pattern);

        if (rows[i].yes && !gs_regex_match(re, gs_slice_str(rows[i].yes), NULL))
            fail_msg("%s does not match \"%s\"", rows[i].pattern, rows[i].yes);
        if (rows[i].no && gs_regex_match(re, gs_slice_str(rows[i].no), NULL))
            fail_msg("%s matches \"%s\"", rows[i].pattern, rows[i].no);
    }
    gs_arena_fini(&arena);
}

static void
invalid_expressions_are_rejected_with_a_reason(void **state)
{
    static const struct {
        const char *pattern;
        gs_err e;
        const char *says;
    } rows[] = {
        { "(?=a)", GS_E_INVALID, "look-ahead" },
        { "(?!a)", GS_E_INVALID, "look-ahead" },
        { "(?<!a)b", GS_E_INVALID, "look-behind" },
        { "(?>a)b", GS_E_INVALID, "unknown kind of group" },
        { "(?P<a-b>c)", GS_E_INVALID, "invalid group name" },
        { "*", GS_E_INVALID, "nothing to repeat" },
        { "+a", GS_E_INVALID, "nothing to repeat" },
        { "a|*", GS_E_INVALID, "nothing to repeat" },
        { "(?i)*", GS_E_INVALID, "nothing to repeat" },
        { "a**", GS_E_INVALID, "two repetition operators" },
        { "a*+", GS_E_INVALID, "two repetition operators" },
        { "a{2}{3}", GS_E_INVALID, "two repetition operators" },
        { "(a", GS_E_INVALID, "missing \")\"" },
        { "a)", GS_E_INVALID, "unexpected \")\"" },
        { "[a", GS_E_INVALID, "missing \"]\"" },
        { "[]", GS_E_INVALID, "missing \"]\"" },
        { "[b-a]", GS_E_INVALID, "reversed" },
        { "[[:nope:]]", GS_E_INVALID, "unknown class" },
        { "a{1001}", GS_E_INVALID, "at most 1000" },
        { "a{3,2}", GS_E_INVALID, "the smaller number first" },
        { "\\", GS_E_INVALID, "ends in a backslash" },
        { "\\y", GS_E_INVALID, "unknown escape" },
        { "(a)\\1", GS_E_INVALID, "no back-references" },
        { "\xff", GS_E_INVALID, "not UTF-8" },
        { "\xc3", GS_E_INVALID, "not UTF-8" },
        { "\\bword\\b", GS_E_UNSUPPORTED, "word boundaries" },
        { "\\pL+", GS_E_UNSUPPORTED, "Unicode classes" },
        { "[\xc3\xa9]", GS_E_UNSUPPORTED, "only ASCII is supported" },
        { "(a{40}){40}", GS_E_LIMIT, "too complex" },
        { "((((a{9}){9}){9}){9}){9}", GS_E_LIMIT, "too complex" },
    };
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct gs_regex *re = NULL;
        struct gs_why why = { "" };
        gs_err e = gs_regex_compile(gs_slice_str(rows[i].pattern), &arena, &re, &why);

        if (e != rows[i].e || !strstr(why.text, rows[i].says) || re)
            fail_msg("%s: %s, %s", rows[i].pattern, gs_err_name(e), why.text);
    }
    gs_arena_fini(&arena);
}

static void
length_and_depth_are_limited(void **state)
{
    char pattern[REGEX_BYTES_MAX + 1];
    const struct gs_regex *re;
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    memset(pattern, '(', sizeof(pattern));
    assert_int_equal(gs_regex_compile(gs_slice(pattern, sizeof(pattern)), &arena, &re, NULL),
                     GS_E_LIMIT);
    assert_int_equal(gs_regex_compile(gs_slice(pattern, sizeof(pattern) - 1), &arena, &re, NULL),
                     GS_E_LIMIT);
    memset(pattern, 'a', sizeof(pattern));
    assert_int_equal(gs_regex_compile(gs_slice(pattern, REGEX_STATES_MAX), &arena, &re, NULL),
                     GS_E_LIMIT);
    assert_int_equal(gs_regex_compile(gs_slice(pattern, REGEX_STATES_MAX - 1), &arena, &re, NULL),
                     GS_E_OK);
    assert_int_equal(gs_regex_states(re), REGEX_STATES_MAX);
    gs_arena_fini(&arena);
}

/* Given  expressions that need exponential time or memory in other implementations
 * When   they are matched against the worst values
 * Then   each state is checked at most once per byte */
static void
a_match_takes_at_most_bytes_times_states_steps(void **state)
{
    static const char *const patterns[] = {
        ".*/.{36}",   "/(.*/)?[^/]{36}", ".*(-|_)v[0-9].{8}", "/api/.*/(v1|v2)/.*",
        "(x+x+)+y",   "(a|aa)+b",        "(.*)*(.*)*(.*)*b",  "(a?){300}a{300}",
        "(a*)*(b*)*", "((a+)+)+",        ".*.*.*.*.*x",
    };
    static char value[16384];
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    for (size_t i = 0; i < sizeof(value); i++)
        value[i] = "a/x-v1"[(i * 7 + i / 13) % 6];
    for (size_t i = 0; i < GS_COUNT(patterns); i++) {
        const struct gs_regex *re = compile(&arena, patterns[i]);
        uint64_t steps = 0;

        (void)gs_regex_match(re, gs_slice(value, sizeof(value)), &steps);
        assert_true(steps <= (sizeof(value) + 1) * gs_regex_states(re));
        memset(value, 'a', sizeof(value) / 2);
        (void)gs_regex_match(re, gs_slice(value, sizeof(value)), &steps);
        assert_true(steps <= 2 * (sizeof(value) + 1) * gs_regex_states(re));
    }
    gs_arena_fini(&arena);
}

static void
all_matches_are_replaced(void **state)
{
    static const char *const rows[][4] = {
        /* pattern, replacement, value, result */
        { "^/s/([^/]+)(/.*)$", "\\2/i/\\1", "/s/foo/v1/api", "/v1/api/i/foo" },
        { "one", "two", "/one/x/one", "/two/x/two" },
        { "^(.*?)one(.*)$", "\\1two\\2", "/one/x/one", "/two/x/one" },
        { "(?U)^(.*)one", "\\1two", "/one/x/one", "/two/x/one" },
        { "^(.*)one", "\\1two", "/one/x/one", "/one/x/two" },
        { "(?i)/X/", "/y/", "/a/x/b", "/a/y/b" },
        { "a|ab", "-", "ab", "-b" },
        { "b*", "-", "abbc", "-a-c-" },
        { "(a)|(?P<n>b)", "[\\1\\\\\\2]", "ab", "[a\\][\\b]" },
        { "(?:x)(.){2,3}", "\\0\\1", "xabcd", "xabccd" },
        { "(a*)*b", "<\\1>", "aab", "<aa>" },
        { "^a", "", "aaa", "aa" },
        { "z", "-", "abc", "abc" },
    };
    static char many[8000];
    const struct gs_replace *re;
    struct gs_arena arena;
    struct gs_buf out;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    gs_buf_init(&out, 1 << 16);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        assert_int_equal(gs_replace_compile(gs_slice_str(rows[i][0]), gs_slice_str(rows[i][1]),
                                            &arena, &re, NULL),
                         GS_E_OK);
        (void)gs_replace_all(re, gs_slice_str(rows[i][2]), &out);
        assert_string_equal(gs_buf_cstr(&out), rows[i][3]);
        gs_buf_clear(&out);
    }
    memset(many, 'a', sizeof(many)); /* quadratic, if each search starts anew */
    assert_int_equal(gs_replace_compile(GS_SLICE("a.*b|a"), GS_SLICE("c"), &arena, &re, NULL),
                     GS_E_OK);
    assert_true(gs_replace_all(re, gs_slice(many, sizeof(many)), &out) < 30 * sizeof(many));
    assert_int_equal(out.len, sizeof(many));
    gs_buf_fini(&out);
    gs_arena_fini(&arena);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(expressions_match_whole_values),
        cmocka_unit_test(invalid_expressions_are_rejected_with_a_reason),
        cmocka_unit_test(all_matches_are_replaced),
        cmocka_unit_test(length_and_depth_are_limited),
        cmocka_unit_test(a_match_takes_at_most_bytes_times_states_steps),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
