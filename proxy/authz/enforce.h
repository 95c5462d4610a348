/* enforce.h - applies authorization to exchanges, and passes the caller's identity on to the
 * instance. A *ruleset* is the compiled policy of a local instance, or of a target outside the
 * mesh. */
#pragma once

#include <gossamer/credentials.h>

#include "proxy/exchange/begin.h"
#include "proxy/exchange/exchange.h"

/* STEP_AUTHORIZE, for each attempt whose endpoint is a local instance, or outside the mesh. */
struct step_result enforce_admit(struct exchange *x);
/* Call it for each attempt whose caller is a local pod. It refuses the request if
 * the endpoint needs the pod's identity, and the pod has no certificate. */
struct step_result enforce_admit_pod(struct exchange *x);
/* A new policy may still be waiting for its turn to read the request (pace.h). This applies it now,
 * because the request is about to be sent. Returns false if that has ended the attempt. */
bool enforce_before_send(struct exchange *x);
/* Requires x->user. Drops the trailers that an instance could take for a token or a claim. */
void enforce_on_trailers(struct exchange *x, struct head *t);
/* After a change of the snapshot: end the requests and tunnels that are forbidden now. */
void enforce_on_snapshot(struct worker *w, const struct snapshot *previous);

/* Returns the header that identifies the caller to the attempt's endpoint, with its value in `out`.
 * A local instance gets x-forwarded-client-cert. Another node gets gossamer-client if the caller is
 * anonymous. If neither applies, the name is empty. */
#define ENFORCE_IDENTITY_MAX (2 * SPIFFE_ID_MAX + 64)
struct field enforce_identity(struct exchange *x, char out[ENFORCE_IDENTITY_MAX]);
/* Could the policies of e, an instance on this node, allow any request of this sender, which is
 * another node? Conditions on the request itself, such as its path, count in the sender's favor.
 * Those on an end user's token do so only for a full node, because anyone could claim to have
 * one. */
bool enforce_may_admit(struct worker *w, const struct endpoint *e, const struct exchange_source *s);
/* The same for the sender of this request, which may be a caller on this node. */
bool enforce_may_admit_caller(const struct exchange *x, const struct endpoint *e);
/* Returns the attempt's endpoint in the current snapshot, or NULL if it is gone, and no policy
 * protects it any more. */
const struct endpoint *enforce_current_endpoint(const struct exchange *x);
