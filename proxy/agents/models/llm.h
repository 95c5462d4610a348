/* llm.h - measures calls to language models: their tokens, the time to the first token, the gaps
 * between tokens, and the total time. The caller's node counts them while the response passes. A
 * response is neither changed nor delayed, except by llm_hide_usage(). */
#pragma once

#include "proxy/agents/budgets/cost.h"
#include "proxy/agents/read/api_paths.h"

/* Sets x->llm if the path is that of a language model, and asks for a response that is readable. */
void llm_on_request(struct exchange *x);
/* Sets x->llm if the request fetches a stored response, which may have run in the background. */
void llm_on_poll(struct exchange *x);
/* Call it with the beginning of a JSON request body. Those bytes decide whether the request is for
 * a model, if its path does not show that. */
void llm_on_body(struct exchange *x, struct gs_slice first);
/* Needs x->llm. Call it with each part of the request's body, which may be a form. */
void llm_on_upload(struct exchange *x, struct gs_slice bytes);
/* Sets x->llm for a response that may have tokens, and clears it for any other. */
void llm_on_response(struct exchange *x, struct head *h);
/* Call it after llm_on_response(), if the node itself has asked for the usage of this stream. The
 * caller then does not get the event with the usage, because some clients fail on an event without
 * choices. */
void llm_hide_usage(struct exchange *x, struct head *h);
/* Needs x->llm. Returns false if the trailers are another node's report (relayed.h), which the
 * caller must not get. */
bool llm_on_trailers(struct exchange *x, const struct head *t);
/* Call it before the response ends. It requires x->llm. */
void llm_before_end(struct exchange *x);
/* Needs x->llm. Returns false if it has passed the bytes to the caller itself. */
bool llm_on_data(struct exchange *x, struct gs_slice bytes);
bool llm_has_text(const struct exchange *x); /* needs x->llm; has an event with text ended? */
/* Needs x->llm. Call it before reading from the connection. The state of a stream leaves the CPU's
 * cache between two events, so this loads it during the read. */
void llm_prefetch(const struct exchange *x);
/* Needs x->llm. Has the event with the final usage passed? */
bool llm_is_answered(const struct exchange *x);
/* Needs x->llm. Is this a model's answer, of which neither an end nor a finish reason has
 * passed? */
bool llm_is_unfinished(const struct exchange *x);
/* A provider that hangs may still send comments, pings or blank lines. Returns true if this is a
 * model's response in which the node can tell those from content. llm_content_ns() then returns
 * when content last arrived, or 0. */
bool llm_reads_content(const struct exchange *x);
uint64_t llm_content_ns(const struct exchange *x);
/* The longest time that such a response has gone without content so far. */
uint64_t llm_longest_wait_ns(const struct exchange *x);
void llm_end(struct exchange *x); /* needs x->llm; counts the call, and sets x->usage */
/* Needs x->llm, and must come before llm_settle(). Tells background.h of a call or a poll. */
void llm_note_background(struct exchange *x);
void llm_end_turn(struct exchange *x); /* needs x->route.has_turn; after llm_settle() */
/* Charges the exchange's cost to its budgets. It needs x->route.charge, and must come before
 * llm_end(). If a response is not recognized as a model's and reports no token usage, its cost is
 * normally guessed from the size of the bodies. Set is_free to prevent that guess. */
void llm_settle(struct exchange *x, bool is_free);
/* Counts the prompt of an attempt that the node gives up, because a provider bills a prompt that it
 * has read. Needs x->llm or x->route.charge. It may be called twice for one attempt. */
void llm_on_failed_attempt(struct exchange *x, enum reason r);

/* Adds one response to the metrics, for an exchange that has several, such as a WebSocket or a call
 * with retries. */
void llm_count_response(struct exchange *x, const struct model_use *u, uint64_t started_ns);
