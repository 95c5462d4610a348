/* test_local_reply.c - the body and Proxy-Status of responses that the proxy generates itself. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>
#include <gossamer/http.h>

struct client {
    struct side side;
    struct gs_buf status, body;
};

static void
on_head(struct side *to, struct head *h)
{
    struct client *c = GS_CONTAINER(to, struct client, side);

    assert_true(gs_slice_eq(h->fields[0].name, GS_SLICE("proxy-status")));
    (void)gs_buf_put_slice(&c->status, h->fields[0].value);
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    (void)gs_buf_put_slice(&GS_CONTAINER(to, struct client, side)->body, bytes);
}

static void
on_end(struct side *to)
{
    (void)to;
}

static const struct side_ops client_ops = { .head = on_head, .data = on_data, .end = on_end };

static void
the_reason_is_given_once(void **state)
{
    static const struct {
        enum reason reason;
        const char *details, *body, *status;
    } cases[] = {
        { REASON_NO_ENDPOINT, NULL, "gossamer: no usable endpoint\n", "UH no usable endpoint" },
        { REASON_NO_ENDPOINT, "no usable endpoint", "gossamer: no usable endpoint\n",
          "UH no usable endpoint" },
        { REASON_NO_ENDPOINT, "no subset v2 of web",
          "gossamer: no usable endpoint: no subset v2 of web\n", "UH no subset v2 of web" },
        { REASON_CONNECT_TIMEOUT, "connect timed out, endpoint 10.0.0.1:80",
          "gossamer: connect timed out, endpoint 10.0.0.1:80\n",
          "UF connect timed out, endpoint 10.0.0.1:80" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct client c = { .side.ops = &client_ops };

        gs_buf_init(&c.status, 1024);
        gs_buf_init(&c.body, 1024);
        local_reply_send(&c.side, &(struct local_reply){ .reason = cases[i].reason,
                                                         .details = cases[i].details,
                                                         .via = "gossamer" });
        assert_string_equal(gs_buf_cstr(&c.body), cases[i].body);
        assert_non_null(strstr(gs_buf_cstr(&c.status), cases[i].status));
        gs_buf_fini(&c.status);
        gs_buf_fini(&c.body);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(the_reason_is_given_once) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
