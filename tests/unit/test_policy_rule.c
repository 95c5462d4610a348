/* test_policy_rule.c - errors in what a rule of a VirtualService does besides choosing a
 * destination, with the line, column and field of each. */
#include "tests/unit/manifests.h"

/* The only rule, in line 7. */
#define IN(rule)                                                                                   \
    "apiVersion: networking.istio.io/v1\n"                                                         \
    "kind: VirtualService\n"                                                                       \
    "metadata: { name: web }\n"                                                                    \
    "spec:\n"                                                                                      \
    "  hosts: [web]\n"                                                                             \
    "  http:\n"                                                                                    \
    "  - { " rule " }\n"
#define TO_WEB "route: [{ destination: { host: web } }], "

static const struct {
    const char *name, *text, *expected, *says;
} rows[] = {
    { "a redirect without a target", IN("redirect: { redirectCode: 302 }"),
      "7:17 GS0105 spec.http[0].redirect\n", "must have uri, authority" },
    { "a status of no redirect", IN("redirect: { uri: /a, redirectCode: 200 }"),
      "7:42 GS0106 spec.http[0].redirect.redirectCode\n", "must be 301" },
    { "two ports", IN("redirect: { port: 81, derivePort: FROM_REQUEST_PORT }"),
      "7:41 GS0106 spec.http[0].redirect.derivePort\n", "exclude each other" },
    { "another scheme", IN("redirect: { scheme: ftp }"),
      "7:27 GS0106 spec.http[0].redirect.scheme\n", "http or https" },
    { "a redirect with a route", IN(TO_WEB "redirect: { uri: /a }"),
      "7:58 GS0106 spec.http[0].redirect\n", "both redirect and route" },
    { "a response with a fault",
      IN("directResponse: { status: 200 }, "
         "fault: { abort: { httpStatus: 500, percentage: { value: 1 } } }"),
      "7:23 GS0106 spec.http[0].directResponse\n", "both directResponse and fault" },
    { "a response without a status", IN("directResponse: {}"),
      "7:23 GS0105 spec.http[0].directResponse.status\n", NULL },
    { "an interim status", IN("directResponse: { status: 100 }"),
      "7:33 GS0106 spec.http[0].directResponse.status\n", "from 200 to 599" },
    { "an empty rewrite", IN(TO_WEB "rewrite: {}"), "7:57 GS0105 spec.http[0].rewrite\n",
      "must have uri or authority" },
    { "a path that ends the line", IN(TO_WEB "rewrite: { uri: \"/a\\r\\nb: c\" }"),
      "7:64 GS0106 spec.http[0].rewrite.uri\n", "control characters" },
    { "a host with a blank", IN(TO_WEB "rewrite: { authority: 'a b' }"),
      "7:70 GS0106 spec.http[0].rewrite.authority\n", NULL },
    { "an empty fault", IN(TO_WEB "fault: {}"), "7:55 GS0105 spec.http[0].fault\n",
      "must have delay or abort" },
    { "a delay without a time", IN(TO_WEB "fault: { delay: { percent: 5 } }"),
      "7:64 GS0105 spec.http[0].fault.delay.fixedDelay\n", NULL },
    { "a delay of no request", IN(TO_WEB "fault: { delay: { fixedDelay: 5s } }"),
      "w 7:64 GS0212 spec.http[0].fault.delay\n", "percentage: { value: 100 }" },
    { "too many percent",
      IN(TO_WEB "fault: { abort: { httpStatus: 500, percentage: { value: 100.5 } } }"),
      "7:104 GS0106 spec.http[0].fault.abort.percentage.value\n", "from 0 to 100, not 100.5" },
    { "a negative percentage",
      IN(TO_WEB "fault: { abort: { httpStatus: 500, percentage: { value: -0.5 } } }"),
      "7:104 GS0106 spec.http[0].fault.abort.percentage.value\n", "from 0 to 100, not -0.5" },
    { "a header that is no token", IN(TO_WEB "headers: { request: { set: { 'a b': c } } }"),
      "7:77 GS0106 spec.http[0].headers.request.set.a b\n", "valid header name" },
    { "headers of the proxy",
      IN(TO_WEB "headers: { request: { add: { Content-Length: '1' }, remove: [te] } }"),
      "7:77 GS0106 spec.http[0].headers.request.add.Content-Length\n"
      "7:109 GS0106 spec.http[0].headers.request.remove[0]\n",
      "the proxy controls this header" },
    { "the host of a response", IN(TO_WEB "headers: { response: { set: { host: b } } }"),
      "7:78 GS0106 spec.http[0].headers.response.set.host\n", "only in a request" },
    { "a value that ends the line", IN(TO_WEB "headers: { request: { set: { a: \"b\\nc: d\" } } }"),
      "7:80 GS0106 spec.http[0].headers.request.set.a\n", "no control characters" },
    { "a variable", IN(TO_WEB "headers: { request: { set: { a: '%START_TIME%' } } }"),
      "7:80 GS0103 spec.http[0].headers.request.set.a\n", "START_TIME is not supported" },
    { "a percent sign", IN(TO_WEB "headers: { request: { set: { a: '5%' } } }"),
      "7:80 GS0106 spec.http[0].headers.request.set.a\n", "write %% for a percent sign" },
    { "a missing group", IN(TO_WEB "rewrite: { uriRegexRewrite: { match: a, rewrite: '\\1' } }"),
      "7:97 GS0106 spec.http[0].rewrite.uriRegexRewrite.rewrite\n", "no group 1" },
    { "two spellings of mirrors",
      IN(TO_WEB "mirrors: [{ destination: { host: a } }], mirror: { host: a }"),
      "7:57 GS0106 spec.http[0].mirrors\n", "both mirror and mirrors" },
    { "an empty prefix", IN(TO_WEB "match: [{ method: { prefix: '' } }]"),
      "7:66 GS0106 spec.http[0].match[0].method\n", "must not be empty" },
    { "no base64", IN("directResponse: { status: 200, body: { bytes: a=b= } }"),
      "7:53 GS0106 spec.http[0].directResponse.body.bytes\n", NULL },
    { "headers of a destination",
      IN("route: [{ destination: { host: web }, headers: { request: { remove: [host] } } }]"),
      "7:76 GS0106 spec.http[0].route[0].headers.request.remove[0]\n", "can only be set" },
    { "CORS", IN(TO_WEB "corsPolicy: { allowMethods: ['?'], maxAge: 1.5s, allowHeaders: ['a b'] }"),
      "7:77 GS0106 spec.http[0].corsPolicy.allowMethods[0]\n"
      "7:112 GS0106 spec.http[0].corsPolicy.allowHeaders[0]\n"
      "7:91 GS0106 spec.http[0].corsPolicy.maxAge\n",
      "whole seconds" },
    { "CORS origins",
      IN(TO_WEB
         "corsPolicy: { allowOrigins: [{ exact: a, prefix: b }], unmatchedPreflights: NEVER }"),
      "7:77 GS0106 spec.http[0].corsPolicy.allowOrigins[0]\n"
      "7:124 GS0106 spec.http[0].corsPolicy.unmatchedPreflights\n",
      "one of exact, prefix, regex" },
};

static void
errors_are_reported_with_their_position(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_findings(rows[i].name, rows[i].text, rows[i].expected, rows[i].says);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(errors_are_reported_with_their_position),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
