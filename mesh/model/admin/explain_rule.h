/* explain_rule.h - describes for `gossamer explain` what a rule changes, as JSON lists of
 * sentences. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/model.h>

/* Both write their sentences under the key "changes", or nothing if there are no changes. */
void explain_edits(const struct header_edits *const edits[EDITS], struct json_out *j);
void explain_actions(const struct route_actions *a, struct json_out *j);
/* Writes what DestinationRules set for a subset under the key "traffic", or nothing. */
void explain_traffic(const struct subset *s, struct json_out *j);
