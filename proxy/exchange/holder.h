/* holder.h - what the two exchanges of a call to a shared provider tell each other.
 *
 *     caller ─▶ exchange TO_HOLDER ─▶ stream between nodes ─▶ exchange AT_HOLDER ─▶ a target
 *               applies the rule,                             authorizes, charges, chooses a
 *               chooses a holder                              target, adds the key, bills
 *
 * steps.def and response.def show which of the two runs each row. ../accept/holder_stream.c starts
 * the second exchange.
 *
 * Suppose that a holder reaches no target, or that the providers refuse its keys or respond with
 * 429. No target has then worked on the call, so the holder *hands it back*: its response has
 * `gossamer-outcome: not-processed`, and the caller's node tries another holder. Any other response
 * is final, because the holder has already tried all targets, and another has the same ones. */
#pragma once

#include "proxy/exchange/exchange.h"

/* ---- on the caller's node ---- */

/* Returns the header with the caller's namespace and labels, and with notes about the attempt.
 * has_other: the node could try another holder after this one. */
struct field holder_describe_call(const struct exchange *x, bool has_other, struct gs_arena *arena);
/* Does the holder hand the call back with a provider's 429? */
bool holder_is_rate_limited(const struct head *response);
/* If the holder passes on a provider's refusal of its key or account, and hands the call back,
 * returns the reason. Otherwise returns REASON_NONE. */
enum reason holder_refused_key(const struct head *response);

/* ---- at the holder ---- */

/* Reads that header into *from, which then refers to h and the arena. It changes nothing if the
 * header is missing. */
void holder_read_caller(const struct head *h, struct caller *from, struct gs_arena *arena);
/* Returns the rule of t that this header names, or NULL. t may be NULL. */
const struct route_rule *holder_read_rule(const struct head *h, const struct route_table *t);
/* Does that header note that the caller has called another host? Its credentials are then meant for
 * that host (origin_is_foreign()). A node that lies about this only exposes its own callers'. */
bool holder_read_is_rerouted(const struct head *h);
/* Copies what run_of() needs, and only the caller's node knows, to h and *from. */
void holder_read_run(struct head *h, struct caller *from);
/* Returns what the caller's node has decided, which alone knows the caller's user. A node that
 * lies about this gains nothing, because it can call as its own services anyway. */
enum key_use holder_read_key_use(const struct head *h);
/* Does that header note that the caller's node has no other holder to try? */
bool holder_read_is_last(const struct head *h);
/* May a target have worked on the request, if the current attempt ends with r? */
bool holder_was_accepted(const struct exchange *x, enum reason r);
/* Call it with the final head of each response. It decides whether the call is handed back. */
void holder_on_response(struct exchange *x, struct head *h);
/* Sets x->token_cell, and releases the former one. c may be NULL. */
void holder_use_token_cell(struct exchange *x, struct stat_cell *c);
