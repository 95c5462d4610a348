/* test_resolv_conf.c - which names are tried for a host, and with which options. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/check.h>

#include "mesh/base/resolv_conf.h"

static void
names_are_tried_in_the_order_of_the_c_library(void **state)
{
    static const struct {
        const char *file, *host, *names, *local_domain;
    } cases[] = {
        { "", "db", "db.corp. db. " },
        { "search a b.\n", "db", "db.a. db.b. db. " },
        { "search a b\n", "db.x", "db.x. db.x.a. db.x.b. " },
        { "search a b\n", "db.", "db. " },
        { "search\ta \t b\r\noptions ndots:5", "db.x", "db.x.a. db.x.b. db.x. " },
        { "search a . b\n", "db", "db.a. db. db.b. " },
        { "search .\n", "db.x", "db.x. " },
        { "search a\ndomain b c\n#search d\nsearch\n", "db", "db.b. db. " },
        { "search a\noptions no-tld-query", "db", "db.a. " },
        { "search a b c d e f g\n", "x", "x.a. x.b. x.c. x.d. x.e. x.f. x.g. x. " },
        { "search a\n", "db", "db.b. db. ", "b" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct resolv_conf c = resolv_conf_parse(&(struct resolv_sources){
            gs_slice_str(cases[i].file), "host.corp", cases[i].local_domain });
        struct resolv_search s = resolv_conf_search(&c, cases[i].host);
        char name[RESOLV_NAME_BYTES];
        GS_BUF_LOCAL(names, 256);

        while (resolv_conf_next(&s, name))
            (void)gs_buf_printf(&names, "%s ", name);
        assert_string_equal(gs_buf_cstr(&names), cases[i].names);
    }
}

static void
options_have_the_defaults_and_limits_of_the_c_library(void **state)
{
    struct resolv_sources from = { GS_SLICE(""), "host" };
    struct resolv_conf c = resolv_conf_parse(&from);

    (void)state;
    assert_true(c.timeout_s == 5 && c.attempts == 2 && !c.rotates && c.search.len == 0);
    from.file = GS_SLICE("options timeout:99 attempts:3 rotate\noptions use-vc edns0 no-aaaa\n");
    from.options = "attempts:0";
    c = resolv_conf_parse(&from);
    assert_true(c.timeout_s == 30 && c.attempts == 1);
    assert_true(c.rotates && c.uses_tcp && c.uses_edns && c.skips_ipv6);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_are_tried_in_the_order_of_the_c_library),
        cmocka_unit_test(options_have_the_defaults_and_limits_of_the_c_library),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
