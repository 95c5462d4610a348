/* params.h - reads the parameters in the query of a request. Each function returns false after it
 * has sent an error response. */
#pragma once

#include "mesh/node/api/server.h"
#include "mesh/model/config/value.h"
#include "mesh/node/history/period.h"

/* Checks that each parameter is one of `names`, and is given only once. Without this check, a
 * request with a misspelt ?dryrun would make a real change. */
bool params_known(struct admin_call *c, const struct admin_request *r, const char *const *names,
                  size_t count);
/* params_switch() reads the parameter `name` as a boolean, and params_value() reads it as a value
 * of the given type. If the parameter is absent, *out keeps its value. */
bool params_switch(struct admin_call *c, const struct admin_request *r, const char *name,
                   bool *out);
bool params_value(struct admin_call *c, const struct admin_request *r, const char *name,
                  const struct value_type *type, void *out);
/* Reads ?since= and ?until=. If one of them is absent, that end of the period keeps its value. */
bool params_period(struct admin_call *c, const struct admin_request *r, struct period *out);
