/* hide.h - removes the event with the usage from a stream; see llm_hide_usage(). Both functions
 * need a struct llm_watch in x->llm. */
#pragma once

#include "proxy/agents/read/tokens.h"
#include "proxy/exchange/exchange.h"

/* Forwards the bytes to the caller, without the event that has only a usage. Complete events pass
 * at once. An incomplete event is held, because only its end shows whether it has choices. That
 * delays nothing, because a client cannot use a part of an event. */
void hide_pass_events(struct exchange *x, struct gs_slice bytes, struct tokens_step s);
void hide_release(struct exchange *x); /* forwards what is held */
