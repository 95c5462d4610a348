/* test_blame.c - whom the errors of model providers blame. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/check.h>

#include "proxy/agents/read/blame.h"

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
    { BLAME_MODEL, 500, "{'error':'invalid format: \\'xml\\'; expected \\'json\\''}" }, /* Ollama */
    { BLAME_MODEL, 500, "{'error':'option \\'stop\\' must be of an array of strings'}" },
    { BLAME_MODEL, 500, "{'error':'template: :1: unclosed action'}" },
    { BLAME_SERVER, 500, "{'error':'llama runner process has terminated'}" },
    { BLAME_NOBODY, 200, "{'error':null,'code':'insufficient_quota'}" },
    /* OpenAI. From here on, the bodies are from the sources in blame.def. Some are shortened. */
    { BLAME_CREDIT, 429,
      "{'error':{'message':'Your account is not active, please check your billing details on "
      "our website.','type':'billing_not_active','code':'billing_not_active'}}" },
    { BLAME_ACCOUNT, 401,
      "{'error':{'message':'The OpenAI account associated with this API key has been "
      "deactivated.','type':'invalid_request_error','code':'account_deactivated'}}" },
    { BLAME_MODEL, 401,
      "{'error':{'message':'You have insufficient permissions for this operation. Missing "
      "scopes: api.responses.write.','type':'invalid_request_error','code':null}}" },
    { BLAME_MODEL, 429,
      "{'error':{'message':'Request too large for gpt-4o in organization org-1 on tokens per "
      "min (TPM): Limit 30000, Requested 36278.','type':'tokens','code':'rate_limit_exceeded'}}" },
    { BLAME_MODEL, 413,
      "{'error':{'message':'Request too large for model `m` in organization `o` on tokens per "
      "minute (TPM): Limit 8000, Requested 9000','type':'tokens','code':'rate_limit_exceeded'}}" },
    { BLAME_REQUEST, 413, "{'error':{'type':'request_too_large','message':'Too many bytes'}}" },
    { BLAME_STORED, 403,
      "{'error':{'code':403,'message':'You do not have permission to access the File abc or it may "
      "not exist.','status':'PERMISSION_DENIED'}}" },
    { BLAME_STORED, 403,
      "{'error':{'code':403,'message':'CachedContent not found (or permission denied)'}}" },
    { BLAME_STORED, 400,
      "{'error':{'message':'The encrypted content for item rs_1 could not be verified. Reason: "
      "Encrypted content could not be decrypted or "
      "parsed.','type':'invalid_request_error','code':null}}" },
    { BLAME_STORED, 404,
      "{'error':{'message':'Item with id \\u0027rs_1\\u0027 not "
      "found.','type':'invalid_request_error','code':null}}" },
    { BLAME_STORED, 404,
      "{'error':{'message':'Conversation with id \\u0027conv_1\\u0027 not "
      "found.','type':'invalid_request_error','code':null}}" },
    /* Anthropic */
    { BLAME_ACCOUNT, 400,
      "{'type':'error','error':{'type':'invalid_request_error','message':'This organization has"
      " been disabled.'}}" },
    { BLAME_CREDIT, 400,
      "{'type':'error','error':{'type':'invalid_request_error','message':'You have reached your"
      " specified workspace API usage limits. You will regain access on 2026-06-01 at 00:00 "
      "UTC.'}}" },
    { BLAME_CREDIT, 429,
      "{'type':'error','error':{'type':'rate_limit_error','message':'You have reached your API "
      "usage limits: your organization has crossed its monthly API usage threshold'}}" },
    { BLAME_MODEL, 401,
      "{'type':'error','error':{'type':'authentication_error','message':'CORS requests must set"
      " \\u0027anthropic-dangerous-direct-browser-access\\u0027 header'}}" },
    { BLAME_MODEL, 404,
      "{'type':'error','error':{'type':'not_found_error','message':'model: "
      "claude-3-5-sonnet-20241022'}}" },
    { BLAME_STORED, 400,
      "{'type':'error','error':{'type':'invalid_request_error','message':'messages.1.content.7:"
      " Invalid `signature` in `thinking` block'}}" },
    /* Gemini */
    { BLAME_KEY, 400,
      "[{'error':{'code':400,'message':'Please pass a valid API "
      "key','status':'INVALID_ARGUMENT'}}]" },
    { BLAME_KEY, 403,
      "{'error':{'code':403,'message':'Your API key was reported as leaked. Please use another "
      "API key.','status':'PERMISSION_DENIED'}}" },
    { BLAME_ACCOUNT, 403,
      "{'error':{'code':403,'message':'Your project has been denied access. Please contact "
      "support.','status':'PERMISSION_DENIED'}}" },
    { BLAME_ACCOUNT, 400,
      "{'error':{'code':400,'message':'Gemini API free tier is not available in your "
      "country.','status':'FAILED_PRECONDITION'}}" },
    { BLAME_MODEL, 404,
      "{'error':{'code':404,'message':'models/gemini-pro is not found for API version "
      "v1beta','status':'NOT_FOUND'}}" },
    { BLAME_MODEL, 404,
      "{'error':{'code':404,'message':'This model models/gemini-2.0-flash is no longer "
      "available to new users.','status':'NOT_FOUND'}}" },
    { BLAME_MODEL, 503,
      "{'error':{'code':503,'message':'This model is currently experiencing high "
      "demand.','status':'UNAVAILABLE'}}" },
    /* Azure */
    { BLAME_ACCOUNT, 403,
      "{'error':{'code':'403','message':'Public access is disabled. Please configure private "
      "endpoint.'}}" },
    { BLAME_ACCOUNT, 403,
      "{'error':{'code':'AuthenticationTypeDisabled','message':'Key based authentication is "
      "disabled for this resource.'}}" },
    { BLAME_MODEL, 404,
      "{'error':{'code':'DeploymentNotFound','message':'The API deployment for this resource "
      "does not exist.'}}" },
    /* Bedrock */
    { BLAME_KEY, 403,
      "{'Message':'Authentication failed: Please make sure your API Key is valid.'}" },
    { BLAME_KEY, 403, "{'Message':'Bearer Token has expired'}" },
    { BLAME_MODEL, 400, "{'message':'The provided model identifier is invalid.'}" },
    /* OpenRouter and DeepSeek */
    { BLAME_CREDIT, 403, "{'error':{'message':'Key limit exceeded (total limit).','code':403}}" },
    { BLAME_MODEL, 402,
      "{'error':{'message':'This request would exceed your available credits given your current"
      " in-flight requests.','code':402}}" },
    { BLAME_MODEL, 404,
      "{'error':{'message':'No endpoints available matching your guardrail restrictions and "
      "data policy.','code':404}}" },
    { BLAME_MODEL, 404,
      "{'error':{'message':'No allowed providers are available for the selected "
      "model.','code':404}}" },
    { BLAME_REQUEST, 400, "{'error':{'message':'Provider returned error','code':400}}" },
    { BLAME_MODEL, 400,
      "{'error':{'message':'Model Not "
      "Exist','type':'invalid_request_error','code':'invalid_request_error'}}" },
    /* llama.cpp */
    { BLAME_REQUEST, 400,
      "{'error':{'code':400,'message':'request (831 tokens) exceeds the available context size "
      "(256 tokens)','type':'exceed_context_size_error'}}" },
    { BLAME_MODEL, 501,
      "{'error':{'code':501,'message':'This server does not support "
      "embeddings.','type':'not_supported_error'}}" },
    { BLAME_STORED, 400,
      "{'error':{'code':400,'message':'llama.cpp does not support "
      "\\u0027previous_response_id\\u0027.','type':'invalid_request_error'}}" },
    { BLAME_MODEL, 500,
      "{'error':{'code':500,'message':'input (81 tokens) is too large to process. increase the "
      "physical batch size (current batch size: 32)','type':'server_error'}}" },
    { BLAME_MODEL, 500,
      "{'error':{'code':500,'message':'\\'prompt\\' must not be empty','type':'server_error'}}" },
    { BLAME_MODEL, 500,
      "{'error':{'code':500,'message':'\\u0027messages\\u0027 is "
      "required','type':'server_error'}}" },
    { BLAME_MODEL, 500,
      "{'error':{'code':500,'message':'Cannot use both json_schema and "
      "grammar','type':'server_error'}}" },
    { BLAME_MODEL, 500,
      "{'error':{'code':500,'message':'\\n------------\\nWhile executing CallExpression at line"
      " 47, column 32','type':'server_error'}}" },
    { BLAME_MODEL, 403, "<html>You have been blocked</html>" },
    /* A server's own failure still counts against it. */
    { BLAME_SERVER, 500,
      "{'error':{'message':'The server had an error while processing your "
      "request.','type':'server_error','code':null}}" },
    /* The most specific code decides, and an unknown one only where the status does not. */
    { BLAME_REFUSED, 200, "data: {'response':{'error':{'code':'bio_policy'}}}" },
    { BLAME_REQUEST, 200, "data: {'response':{'error':{'code':'image_too_large'}}}" },
    { BLAME_REQUEST, 200, "data: {'type':'error','code':'context_length_exceeded'}" },
    { BLAME_REQUEST, 200, "data: {'error':{'code':400}}" },
    { BLAME_SERVER, 200, "data: {'error':{'code':'503','type':'new'}}" },
    { BLAME_SERVER, 200, "data: {'type':'error','error':{'type':'overloaded_error'}}" },
    { BLAME_SERVER, 200, "{'type':'error','error':'llama runner process has terminated'}" },
    { BLAME_UNKNOWN, 200, "data: {'error':{'type':'server_error','code':'new'}}" },
    { BLAME_UNKNOWN, 200, "data: {'error':{'code':1301}}" },
    { BLAME_UNKNOWN, 200, "data: {'error':{'message':'Not this prompt.'}}" },
    { BLAME_UNKNOWN, 400, "{'error':{'code':'new','type':'invalid_request_error'}}" },
    { BLAME_UNKNOWN, 403, "{'error':{'type':'permission_error','details':{'error_code':'new'}}}" },
    { BLAME_REQUEST, 400, "{'error':{'type':'server_error'}}" },
    { BLAME_REQUEST, 413, "{'error':{'code':'new'}}" },
    { BLAME_CREDIT, 402, "{'error':{'code':'new'}}" },
    { BLAME_SERVER, 429, "{'error':{'code':'new'}}" },
    { BLAME_SERVER, 500, "{'error':{'type':'invalid_request_error','code':'new'}}" },
    { BLAME_MODEL, 400, "{'error':{'code':'new','message':'Model Not Exist'}}" },
    { BLAME_MODEL, 400, "{'error':{'code':'model_decommissioned'}}" },
    { BLAME_ACCOUNT, 400, "{'error':{'details':{'error_code':'cmek_key_disabled'}}}" },
    { BLAME_STORED, 404, "{'error':{'details':{'error_code':'thread_not_found'}}}" },
    { BLAME_REFUSED, 402,
      "{'error':{'type':'billing_error','details':{'error_code':'linked_organization_spend_limit_"
      "reached'}}}" },
    /* Echoes of a request. */
    { BLAME_REQUEST, 400, INVALID("You have reached your API usage limits: x") },
    { BLAME_REQUEST, 400, INVALID("Bearer Token has expired") },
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
        char body[512];
        size_t len = strlen(rows[i].body);

        assert_true(len <= sizeof(body));
        for (size_t k = 0; k < len; k++)
            body[k] = rows[i].body[k] == '\'' ? '"' : rows[i].body[k];
        if (blame_error(rows[i].status, gs_slice(body, len)).blame != rows[i].blame)
            fail_msg("%s", rows[i].body);
    }
}

static void
a_body_may_have_a_delay(void **state)
{
#define DELAY(text) GS_SLICE("{\"error\":{\"details\":[{},{\"retryDelay\":\"" text "\"}]}}")
    (void)state;
    assert_int_equal(blame_error(429, DELAY("50s")).delay_ms, 50000);
    assert_int_equal(blame_error(429, DELAY("0.25s")).delay_ms, 1000);
    assert_int_equal(blame_error(429, DELAY("-1s")).delay_ms, 0);
    assert_int_equal(blame_error(429, DELAY("50")).delay_ms, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_error_blames_its_cause),
        cmocka_unit_test(a_body_may_have_a_delay),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
