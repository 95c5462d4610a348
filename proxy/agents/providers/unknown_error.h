/* unknown_error.h - decides whether an error whose code is not in blame.def counts against the
 * target that has sent it. */
#pragma once

#include "proxy/exchange/exchange.h"

/* The target has sent an error whose code is not in blame.def. `code` is from struct blamed. */
void unknown_error_record(struct exchange *x, uint32_t code);
/* Records that error for the target. One caller may have caused it, so this returns true only once
 * different callers have got x->attempt.unknown_code, and no call has succeeded since. */
bool unknown_error_is_shared(const struct exchange *x, struct tracker_evidence *evidence);
