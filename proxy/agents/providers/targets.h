/* targets.h - lets callers use one URL for all models. Each target of an `external` service may
 * list the models that it serves (endpoint_serves() in tried.h), and a call goes only to a target
 * that serves its model. A request for the list of models gets the models of all targets. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Does the configuration show that the service serves models? It does if it names any model, or a
 * target of a known vendor. Any other service may be an ordinary one with similar paths. */
bool targets_are_for_models(const struct service *s);
/* Is any target of the service configured to serve only certain models? */
bool targets_choose_by_model(const struct exchange *x);
/* Returns the value for named_model.api. It is 0 unless the service has targets of several
 * vendors. */
uint32_t targets_needed_api(const struct exchange *x);
/* Corrects the balancer's choice, because the balancer returns an unsuitable target if it finds no
 * other. Returns `picked` if that serves the request's model, else the best target that does, or
 * NULL if none does. */
const struct endpoint *targets_insist(struct exchange *x, const struct endpoint *picked);
const char *targets_why_none(struct exchange *x);

/* STEP_LISTS: if the request asks for the list of models, this sends a copy to each target, and
 * responds with their joined lists. If no target returns a list, the request goes on as usual, so
 * that its caller sees a target's error. */
struct step_result targets_list(struct exchange *x);
/* Cancels the requests that targets_list() has sent and that are still open, and frees their
 * buffers. It requires x->listing. */
void targets_end_list(struct exchange *x);
/* Returns the memory that those requests hold by themselves, in bytes. It requires x->listing. */
size_t targets_held(const struct exchange *x);
