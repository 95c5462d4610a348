/* test_rules.c - what http[] of a VirtualService does besides matching, from the manifest to the
 * snapshot. */
#include "tests/unit/models.h"

#include <gossamer/head.h>

#include "proxy/balance/retry.h"

static const struct route_rule *
build_rule(struct world *w, const char *fields)
{
    static uint64_t generation;
    char text[1024];

    (void)snprintf(text, sizeof(text),
                   VS_HEAD("web") "  hosts: [web]\n  http:\n"
                                  "  - route: [{ destination: { host: web } }]\n    %s\n",
                   fields);
    put_text(w, text, (struct deed){ .generation = ++generation });
    (void)model_flush(w->model, 1000);
    return &find_routes(w, "web", 80)->rules[0];
}

/* ---- retries ---- */

#define ON(conditions) "retries: { attempts: 2, retryOn: \"" conditions "\" }"

static const struct {
    const char *retries;
    const char *yes, *no; /* statuses and reasons that are retried, and that are not */
} retry_rows[] = {
    { ON("5xx"), "500 503 599 closed refused timeout", "429 499" },
    { ON("gateway-error"), "502 504 closed", "500 505" },
    { ON("reset"), "closed refused unread timeout", "503" },
    { ON("connect-failure"), "refused", "503 closed timeout" },
    { ON("reset-before-request"), "refused unread", "closed" },
    { ON("refused-stream"), "unread", "closed refused" },
    { ON("retriable-4xx"), "409", "404 closed" }, /* 429: evidence.all_are_cooling */
    { ON("503,reset,404"), "503 404 closed", "500" },
    { ON("unavailable"), "grpc14", "503 grpc13" },
    { ON("retriable-status-codes,cancelled,internal"), "grpc1 grpc13", "503" },
    { "retries: { attempts: 1 }", "refused unread grpc14 grpc1", "503 closed" },
};

static enum reason
find_reason(const char *name)
{
    return strcmp(name, "closed") == 0    ? REASON_UPSTREAM_CLOSED
           : strcmp(name, "refused") == 0 ? REASON_CONNECT_REFUSED
           : strcmp(name, "unread") == 0  ? REASON_UPSTREAM_UNREAD
           : strcmp(name, "timeout") == 0 ? REASON_RESPONSE_TIMEOUT
                                          : REASON_NONE;
}

static bool
is_retried(const struct retry_policy *p, const char *what)
{
    struct field grpc = { .name = GS_SLICE("grpc-status"), .value = gs_slice_str(what + 4) };
    struct head h = { .status = 200, .fields = &grpc, .count = 1 };

    if (strncmp(what, "grpc", 4) == 0)
        return retry_lists_response(p, &h);
    if (find_reason(what) != REASON_NONE)
        return retry_lists_failure(p, find_reason(what));
    return retry_lists_response(p, &(struct head){ .status = (unsigned)strtoul(what, NULL, 10) });
}

static void
assert_retried(const char *row, const struct retry_policy *p, const char *list, bool expected)
{
    struct gs_slice rest = gs_slice_str(list), item;
    char what[16];

    while (gs_slice_cut(&rest, ' ', &item)) {
        (void)snprintf(what, sizeof(what), "%.*s", GS_SLICE_FMT(item));
        if (is_retried(p, what) != expected)
            fail_msg("%s: %s is %sretried", row, what, expected ? "not " : "");
    }
}

static void
retry_on_has_envoy_s_conditions(void **state)
{
    struct world *w = *state;

    set_web(w);
    for (size_t i = 0; i < GS_COUNT(retry_rows); i++) {
        const struct route_rule *r = build_rule(w, retry_rows[i].retries);

        assert_retried(retry_rows[i].retries, r->retries, retry_rows[i].yes, true);
        assert_retried(retry_rows[i].retries, r->retries, retry_rows[i].no, false);
    }
}

static void
other_fields_of_retries(void **state)
{
    struct world *w = *state;
    const struct retry_policy *p;

    set_web(w);
    assert_null(build_rule(w, "timeout: 1s")->retries);
    p = build_rule(w, "retries: { attempts: 0 }")->retries;
    assert_int_equal(p->count, 0);
    p = build_rule(w, "retries: { attempts: 5 }")->retries;
    assert_int_equal(p->count, 5);
    assert_int_equal(p->attempt_ms, 0);
    assert_int_equal(p->backoff_ms, 25);
    assert_false(p->same_endpoints);
    p = build_rule(w, "retries: { attempts: 1, perTryTimeout: 2s, backoff: 1s, "
                      "retryIgnorePreviousHosts: false }")
            ->retries;
    assert_int_equal(p->attempt_ms, 2000);
    assert_int_equal(p->backoff_ms, 1000);
    assert_true(p->same_endpoints);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(retry_on_has_envoy_s_conditions, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(other_fields_of_retries, world_setup, world_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
