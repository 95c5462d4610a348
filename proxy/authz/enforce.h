/* enforce.h - applies the guards of local instances to exchanges, and passes on who has called. */
#pragma once

#include <gossamer/credentials.h>

#include "proxy/exchange/begin.h"
#include "proxy/exchange/exchange.h"

/* For each attempt at a local instance or an origin. False: the exchange was refused, or is held
 * (hold.h). */
bool enforce_admit(struct exchange *x);
/* For an attempt of a local pod. False: the exchange has failed, because the pod has no
 * certificate and the endpoint would see its identity. */
bool enforce_admit_pod(struct exchange *x);
/* Only with x->user. Drops the trailers that an instance could take for a token or a claim. */
void enforce_on_trailers(struct exchange *x, struct head *t);
/* After a change of the snapshot: end the requests and tunnels that are forbidden now. */
void enforce_on_snapshot(struct worker *w, const struct snapshot *previous);

/* The header about the caller for the current attempt; empty name: none. Its value is in out. A
 * local instance gets x-forwarded-client-cert. Another node gets gossamer-client if the caller is
 * anonymous. */
#define ENFORCE_IDENTITY_MAX (2 * SPIFFE_ID_MAX + 64)
struct field enforce_identity(struct exchange *x, char out[ENFORCE_IDENTITY_MAX]);
