/* kinds.h - the kinds of policy objects. */
#pragma once

#include "mesh/model/records/fields.h"

struct kind {
    enum policy_kind kind;
    const char *name;
    const char *api;       /* group and version that are exported and suggested */
    const char *older[2];  /* other versions of the group that are accepted */
    const char *others[3]; /* plural, singular, short; lower case */
    enum field_type spec;  /* its message */
    bool routes;           /* it can affect requests */
    void (*check)(struct reader *r, const struct policy_object *o); /* beyond fields.def */
};

const struct kind *kind_get(enum policy_kind k);
const struct kind *kind_find(struct gs_slice group, struct gs_slice name); /* NULL: unknown */
bool kind_has_version(const struct kind *k, struct gs_slice version);

void check_virtual_service(struct reader *r, const struct policy_object *o);
void check_http_route(struct reader *r, const struct policy_object *o);
void check_rate_limits(struct reader *r, const struct policy_object *o);
void check_destination_rule(struct reader *r, const struct policy_object *o);
void check_service_entry(struct reader *r, const struct policy_object *o);
void check_authorization(struct reader *r, const struct policy_object *o);
void check_peer_authentication(struct reader *r, const struct policy_object *o);
void check_weight_override(struct reader *r, const struct policy_object *o);
void check_note(struct reader *r, const struct policy_object *o);
void check_maintenance(struct reader *r, const struct policy_object *o);
void check_rollout(struct reader *r, const struct policy_object *o);
void check_rollout_decision(struct reader *r, const struct policy_object *o);
