/* fuzz_trace_context.c - lines of NAME:VALUE. What gossamer writes for them has the same trace. */
#include <gossamer/base/check.h>

#include "proxy/telemetry/trace_context.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice rest = gs_slice(data, size);
    struct field fields[16] = { { { NULL } } };
    struct head h = { .fields = fields };
    struct trace_context c, again;
    struct trace_headers values;
    struct gs_arena arena;

    for (; h.count < GS_COUNT(fields) && gs_slice_cut(&rest, '\n', &fields[h.count].value);
         h.count++)
        (void)gs_slice_cut(&fields[h.count].value, ':', &fields[h.count].name);
    trace_context_read(&h, &c);
    GS_ASSERT(trace_context_is_likely(&h) || (c.formats == 0 && c.decision == TRACE_UNDECIDED));
    c.trace[15] |= c.formats == 0;
    gs_arena_init(&arena, NULL, 0, 2048);
    trace_context_attach(&c, &values, &h, &arena);
    trace_context_write(&c, (const uint8_t[8]){ 1 }, &values);
    trace_context_read(&h, &again);
    GS_ASSERT(again.decision == TRACE_SAMPLED && again.span[0] == 1);
    GS_ASSERT(memcmp(c.trace, again.trace, sizeof(c.trace)) == 0);
    gs_arena_fini(&arena);
    return 0;
}
