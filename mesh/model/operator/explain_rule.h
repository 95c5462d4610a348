/* explain_rule.h - describes what a rule changes, as lists of sentences. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/model.h>

/* Both write the key "changes", unless there are none. */
void explain_edits(const struct header_edits *const edits[EDITS], struct json_out *j);
void explain_actions(const struct route_actions *a, struct json_out *j);
/* The same with the key "traffic", for what a DestinationRule sets. */
void explain_traffic(const struct subset *s, struct json_out *j);
