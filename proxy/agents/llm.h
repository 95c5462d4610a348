/* llm.h - metrics of language models: tokens, time to the first token, gaps
 * and total time. The caller's node counts them. A response is neither changed nor delayed, except
 * by llm_hide_usage(). */
#pragma once

#include "proxy/agents/api_paths.h"
#include "proxy/agents/cost.h"

/* Sets x->llm if the path is that of a language model, and asks for a response that is readable. */
void llm_on_request(struct exchange *x);
/* Gets the beginning of a JSON body. It shows whether a request on another path is for a model. */
void llm_on_body(struct exchange *x, struct gs_slice first);
/* Sets x->llm for a response that may have tokens, and clears it for any other. */
void llm_on_response(struct exchange *x, struct head *h);
/* After that. The node has asked for the usage of this stream itself, so the caller does not get
 * that event: some clients fail on an event without choices. */
void llm_hide_usage(struct exchange *x, struct head *h);
/* Only with x->llm. False: the trailers are only for this node. */
bool llm_on_trailers(struct exchange *x, const struct head *t);
void llm_before_end(struct exchange *x); /* of the response; only with x->llm */
/* Only with x->llm. False: it has passed the bytes to the caller itself. */
bool llm_on_data(struct exchange *x, struct gs_slice bytes);
/* The same. Call before a read: a stream's memory is cold, and can be loaded meanwhile. */
void llm_prefetch(const struct exchange *x);
bool llm_is_answered(const struct exchange *x); /* the same; its last event has passed */
void llm_end(struct exchange *x);               /* the same; sets x->usage */
/* Only with x->route.charge; before llm_end(). is_free: unless its response has a count. */
void llm_settle(struct exchange *x, bool is_free);
/* With x->llm or x->route.charge; may come twice for an attempt. A provider bills a prompt that it
 * has read, also if the node then gives the attempt up. */
void llm_on_failed_attempt(struct exchange *x, enum reason r);

/* Adds one of several responses of the exchange to the metrics. */
void llm_count_response(struct exchange *x, const struct model_use *u, uint64_t started_ns);
