/* targets.h - one URL for all models. Each target of an `external` service may list the only models
 * that it serves (endpoint_serves() in balance.h), and the service lists the models of all. */
#pragma once

#include "proxy/agents/follow_up.h"

bool targets_choose_by_model(const struct exchange *x); /* some target of its service has a list */
/* The balancer returns a target that it should avoid, if it finds no other. This returns `picked`
 * if that serves the model, else the best one that does; NULL: none does. */
const struct endpoint *targets_insist(struct exchange *x, const struct endpoint *picked);
const char *targets_why_none(struct exchange *x);

/* Instead of the first attempt. True: the request asks for the list of models, and is held while
 * each target gets a copy. If none has a list, it goes on as usual, so its caller sees why. */
bool targets_list(struct exchange *x, const struct follow_up_actions *actions);
void targets_end_list(struct exchange *x); /* with x->listing */
