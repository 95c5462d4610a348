/* unknown_error.c - remembers which callers have got an unknown error from a target. */
#include "proxy/agents/providers/unknown_error.h"

void
unknown_error_record(struct exchange *x, uint32_t code)
{
    if (!x->attempt.has_callers_key && !x->attempt.is_inner)
        x->attempt.unknown_code = code;
}

/* evidence->unknown_error has the code in its upper half. Its lower half has a hash of the only
 * caller, or 0 for several. */
bool
unknown_error_is_shared(const struct exchange *x, struct tracker_evidence *evidence)
{
    const char *name = exchange_billed_name(x) ?: "";
    uint64_t of_several = (uint64_t)x->attempt.unknown_code << 32, was = evidence->unknown_error;
    uint64_t of_one = of_several | (uint32_t)gs_hash(name, strlen(name), x->worker->opts->seed) | 1;
    bool has_several = was >> 32 == x->attempt.unknown_code && was != of_one;

    evidence->unknown_error = has_several ? of_several : of_one;
    return has_several;
}
