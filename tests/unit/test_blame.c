/* test_blame.c - whom the errors of model providers blame. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/check.h>

#include "proxy/exchange/blame.h"

#define INVALID(text)                                                                              \
    "{'type':'error','error':{'type':'invalid_request_error','message':'" text "'}}"

static const struct {
    enum blame blame;
    unsigned status;
    const char *body; /* with ' for " */
} rows[] = {
    { BLAME_CREDIT, 429, "{'error': {'param': null, 'code': 'insufficient_quota'}}" },
    { BLAME_CREDIT, 400,
      INVALID("Your credit balance is too low to access the Anthropic API. Please go to Plans "
              "\\u0026 Billing to upgrade or purchase credits.") },
    { BLAME_CREDIT, 400,
      INVALID("You have reached your specified API usage limits. You will regain access on "
              "2026-11-01 at 00:00 UTC.") },
    { BLAME_CREDIT, 402, "<html>" },
    { BLAME_CREDIT, 200, ": wait\n\ndata: {}\n\ndata: {'error':{'code':402}}\n\ndata: [DONE]" },
    { BLAME_CREDIT, 200, "data: {'response':{'error':{'code':'insufficient_quota'}}}" },
    { BLAME_KEY, 400, "[{'error':{'details':[{},{'reason':'API_KEY_INVALID'}]}}]" },
    { BLAME_ACCOUNT, 403, "{'error':{'type':'forbidden','message':'Request not allowed'}}" },
    { BLAME_MODEL, 402, "{'error':{'message':'This request requires more credits, or fewer'}}" },
    { BLAME_MODEL, 404, "{'object':'error','message':'The model `x` does not exist.'}" },
    { BLAME_MODEL, 500, "{'error':{'code':500,'message':'image input is not supported - hint'}}" },
    { BLAME_STORED, 400, INVALID("The encrypted content gAAA could not be verified.") },
    { BLAME_SERVER, 429, "" },
    { BLAME_NOBODY, 200, "{'error':null,'code':'insufficient_quota'}" },
    /* Echoes of a request. */
    { BLAME_REQUEST, 400,
      INVALID("Your credit balance is too low.: Extra inputs are not permitted") },
    { BLAME_REQUEST, 400, INVALID("x\\',\\'code\\':\\'insufficient_quota") },
    { BLAME_REQUEST, 400, "{'error':{'message':'Your credit balance is too low." },
    { BLAME_REQUEST, 400, "{'error':{'param':'insufficient_quota'}}" },
    { BLAME_REQUEST, 422, "{'detail':[{'input':{'error':{'code':'insufficient_quota'}}}]}" },
    { BLAME_REQUEST, 403, "{'error':{'metadata':{'message':'Key limit exceeded'}}}" },
    { BLAME_REQUEST, 400, "unknown field {'error':{'code':'insufficient_quota'}}" },
};

static void
each_error_blames_its_cause(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        char body[256];
        size_t len = strlen(rows[i].body);

        for (size_t k = 0; k < len; k++)
            body[k] = rows[i].body[k] == '\'' ? '"' : rows[i].body[k];
        if (blame_error(rows[i].status, gs_slice(body, len)) != rows[i].blame)
            fail_msg("%s", rows[i].body);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(each_error_blames_its_cause) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
