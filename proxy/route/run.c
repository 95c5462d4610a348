/* run.c - takes the id of a run from a request's trace headers, or from its command. */
#include "proxy/route/run.h"

#include "proxy/telemetry/trace_context.h"

void
run_id_of_command(uint64_t command, uint8_t out[static RUN_DIGITS / 2])
{
    const uint64_t halves[] = { command, gs_hash(&command, sizeof(command), 0) };

    for (size_t i = 0; i < RUN_DIGITS / 2; i++)
        out[i] = (uint8_t)(halves[i / 8] >> i % 8 * 8);
}

const char *
run_of(const struct head *h, uint64_t command, char out[static RUN_TEXT])
{
    struct trace_context c = { 0 };

    if (!h->has_node_trace && trace_context_is_likely(h))
        trace_context_read(h, &c);
    if (!c.formats && command == 0)
        return NULL;
    if (!c.formats)
        run_id_of_command(command, c.trace);
    return trace_context_hex(c.trace, sizeof(c.trace), out);
}
