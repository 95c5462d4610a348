/* test_trace_context.c - the headers of W3C Trace Context and B3, and the OTEL_* variables. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>

#include "mesh/model/config/config.h"
#include "proxy/telemetry/trace_context.h"

#define T "4bf92f3577b34da6a3ce929d0e0e4736"
#define S "00f067aa0ba902b7"
#define NEW "0102030405060708"
#define FRESH                                                                                      \
    "traceparent=00-00000000000000000000000000000000-" NEW "-01;" /* the caller makes an id */

static const struct {
    const char *in;
    enum trace_decision decision;
    const char *out; /* if it is sampled */
} rows[] = {
    { "a=b", TRACE_UNDECIDED, "a=b;" FRESH },
    { "TraceParent=00-" T "-" S "-01;tracestate=k=v", TRACE_SAMPLED,
      "tracestate=k=v;traceparent=00-" T "-" NEW "-01;" },
    { "traceparent=00-" T "-" S "-fe", TRACE_NOT_SAMPLED, "traceparent=00-" T "-" NEW "-03;" },
    { "traceparent=cc-" T "-" S "-01-more", TRACE_SAMPLED, "traceparent=00-" T "-" NEW "-01;" },
    { "traceparent=00-" T "-" S "-01-more;tracestate=k=v", TRACE_UNDECIDED, FRESH },
    { "traceparent=ff-" T "-" S "-01", TRACE_UNDECIDED, FRESH },
    { "traceparent=00-" S "-" S "-01", TRACE_UNDECIDED, FRESH },
    { "traceparent=00-" T "-0000000000000000-01", TRACE_UNDECIDED, FRESH },
    { "traceparent=00-" T "-00F067AA0BA902B7-01", TRACE_UNDECIDED, FRESH },
    { "traceparent=00-" T "-" S "-01;traceparent=00-" T "-" S "-01", TRACE_UNDECIDED, FRESH },
    { "traceparent=", TRACE_UNDECIDED, FRESH },
    { "b3=" T "-" S "-d-" S, TRACE_SAMPLED, "b3=" T "-" NEW "-1;" },
    { "b3=" S "-" S, TRACE_UNDECIDED, "b3=" S "-" NEW "-1;" },
    { "b3=0", TRACE_NOT_SAMPLED, FRESH },
    { "x-b3-sampled=1", TRACE_SAMPLED, FRESH },
    { "X-B3-TraceId=" T ";X-B3-SpanId=" S ";X-B3-ParentSpanId=" S ";X-B3-Flags=1", TRACE_SAMPLED,
      "x-b3-traceid=" T ";x-b3-spanid=" NEW ";x-b3-sampled=1;" },
    { "b3=" S "-" S "-1;traceparent=00-" T "-" S "-00", TRACE_NOT_SAMPLED,
      "traceparent=00-" T "-" NEW "-01;b3=" T "-" NEW "-1;" },
};

static void
headers_are_read_and_replaced(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_slice rest = gs_slice_str(rows[i].in);
        struct field fields[8] = { { { NULL } } };
        struct head h = { .fields = fields };
        struct trace_headers values;
        struct trace_context c;
        struct gs_arena arena;
        struct gs_buf out;

        for (; gs_slice_cut(&rest, ';', &fields[h.count].value); h.count++)
            (void)gs_slice_cut(&fields[h.count].value, '=', &fields[h.count].name);
        assert_int_equal(trace_context_is_likely(&h), i > 0);
        trace_context_read(&h, &c);
        gs_arena_init(&arena, NULL, 0, 1024);
        gs_buf_init(&out, 1024);
        trace_context_attach(&c, &values, &h, &arena);
        trace_context_write(&c, (const uint8_t[]){ 1, 2, 3, 4, 5, 6, 7, 8 }, &values);
        for (const struct field *f = h.fields; f < h.fields + h.count; f++)
            (void)gs_buf_printf(&out, "%.*s=%.*s;", GS_SLICE_FMT(f->name), GS_SLICE_FMT(f->value));
        if (c.decision != rows[i].decision || strcmp(gs_buf_cstr(&out), rows[i].out) != 0)
            fail_msg("%s: decision %d, %s", rows[i].in, c.decision, gs_buf_cstr(&out));
        gs_buf_fini(&out);
        gs_arena_fini(&arena);
    }
}

#define URL "OTEL_EXPORTER_OTLP_ENDPOINT=https://c.test/otlp"

static void
variables_stand_in_for_keys(void **state)
{
    static const struct {
        const char *env[4], *endpoint;
        uint32_t share;
        size_t warnings;
    } cases[] = {
        { { URL }, "https://c.test/otlp/v1/traces", 10000, 0 },
        { { URL, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://t/x" }, "http://t/x", 10000, 0 },
        { { URL, "GOSSAMER_TRACING_ENDPOINT=http://own", "GOSSAMER_TRACING_SAMPLE=0.5%" },
          "http://own",
          5000,
          0 },
        { { URL, "OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=0.07" },
          "https://c.test/otlp/v1/traces",
          70000,
          0 },
        { { URL, "OTEL_TRACES_SAMPLER=xray", "OTEL_EXPORTER_OTLP_HEADERS=a=b%0d%0ac" },
          "https://c.test/otlp/v1/traces",
          10000,
          2 },
        { { URL, "OTEL_SDK_DISABLED=TRUE" }, "", 10000, 0 },
        { { URL, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc" }, "", 10000, 1 },
        { { "OTEL_EXPORTER_OTLP_ENDPOINT=localhost:4317" }, "", 10000, 1 },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct config_opts o = { .file = "/dev/null",
                                 .env = (char *const *)(uintptr_t)cases[i].env };
        struct gs_problems problems;
        struct config *c;

        gs_problems_init(&problems);
        assert_int_equal(config_load(&o, &c, &problems), GS_E_OK);
        assert_string_equal(c->tracing.endpoint ? c->tracing.endpoint : "", cases[i].endpoint);
        assert_int_equal(config_trace_share(c->tracing.sample), cases[i].share);
        assert_int_equal(problems.count, cases[i].warnings);
        assert_int_equal(c->tracing.headers.count, 0);
        config_free(c);
        gs_problems_fini(&problems);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(headers_are_read_and_replaced),
        cmocka_unit_test(variables_stand_in_for_keys),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
