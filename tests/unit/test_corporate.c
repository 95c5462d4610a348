/* test_corporate.c - which hosts bypass a corporate proxy. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/check.h>
#include <gossamer/corporate.h>

static void
no_proxy_is_followed(void **state)
{
    static const struct {
        const char *exceptions, *host;
        bool is_bypassed;
    } rows[] = {
        { NULL, "api.example", false },
        { NULL, "localhost", true },
        { NULL, "10.1.2.3", true },
        { NULL, "fd00::1", true },
        { NULL, "169.254.169.254", true },
        { NULL, "2852039166", true },
        { NULL, "0xa9fea9fe", true },
        { NULL, "127.1", true },
        { NULL, "0177.0.0.1", true },
        { NULL, "169.254.0xa9fe", true },
        { NULL, "127.0.0.1.", true },
        { NULL, "127.0.0.1..", true },
        { NULL, "0.0.0.1", true },
        { NULL, "::ffff:127.0.0.1", true },
        { NULL, "::ffff:10.0.0.1", true },
        { NULL, "::a9fe:a9fe", true },
        { NULL, "64:ff9b::7f00:1", true },
        { NULL, "::1", true },
        { NULL, "127.0.0.1;.example", true },
        { NULL, "metadata.google.internal", true },
        { NULL, "vllm", true },
        { NULL, "vllm.", true },
        { NULL, "vllm.ai.svc.cluster.local", true },
        { NULL, "1.api.example.", false },
        { NULL, "64:ff9b::192.0.2.1", false },
        { ",", "192.0.2.1", false },
        { "*", "api.example", true },
        { "a.test, Example", "api.example", true },
        { ".example", "example", true },
        { "*.example", "api.example", true },
        { "ample", "api.example", false },
        { "example:443", "api.example", true },
        { "example:80", "api.example", false },
        { "192.0.2.0/24", "192.0.2.1", true },
        { "192.0.2.1:443", "192.0.2.1", true },
        { "2.1", "192.0.2.1", false },
        { "2001:db8::/32", "2001:db8::1", true },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        if (corporate_is_bypassed(rows[i].exceptions, gs_slice_str(rows[i].host), 443) !=
            rows[i].is_bypassed)
            fail_msg("row %zu: %s", i, rows[i].host);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(no_proxy_is_followed) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
