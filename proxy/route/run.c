/* run.c - takes the id of a run from a request's trace headers, or from its command. */
#include "proxy/route/run.h"

#include <inttypes.h>
#include <stdio.h>

#include "proxy/telemetry/trace_context.h"

const char *
run_of(const struct head *h, uint64_t command, char out[static RUN_TEXT])
{
    struct trace_context c = { 0 };

    if (!h->has_node_trace && trace_context_is_likely(h))
        trace_context_read(h, &c);
    if (c.formats)
        return trace_context_hex(c.trace, sizeof(c.trace), out);
    if (command == 0)
        return NULL;
    (void)snprintf(out, RUN_TEXT, "%016" PRIx64 "%016" PRIx64, command,
                   gs_hash(&command, sizeof(command), 0));
    return out;
}
