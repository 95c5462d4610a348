/* outcome.h - how far a call has come, which decides whether it is charged. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Did the caller leave, the time run out or the node stop, with a prompt that was sent whole and is
 * not charged yet? A provider may bill such a request although its response has never arrived. */
bool outcome_is_abandoned(const struct exchange *x);
bool outcome_is_refused(const struct exchange *x);
/* Returns true if the caller has ended its request before a policy could allow or deny it. Such a
 * caller may have had no right to use a shared budget. */
bool outcome_is_undecided(const struct exchange *x);
/* Has the attempt delivered the whole request? It has not if the instance's node has held the
 * request to wait for the keys of a JWT issuer. */
bool outcome_was_delivered(const struct exchange *x);
