/* shares.h - describes where the rules of a route send requests, in one form for all kinds of
 * routes. A "share" is one destination of one rule, with the part of the requests that it gets. */
#pragma once

#include "mesh/model/admin/analyze.h"

struct route_share {
    /* The index of the rule. The rules of a VirtualService are numbered as for vs_rule_at(). */
    size_t rule;
    struct gs_slice host, subset; /* canonical; the subset may be empty */
    uint16_t port;                /* 0: the one that the caller has named */
    struct policy_text name;      /* the subset, or else the host as it is written */
    uint32_t weight;              /* as it is written, or its default */
    double part;                  /* of the rule's requests, from 0 to 1 */
};

struct route_shares { /* a vector, for the macros of vec.h */
    struct route_share *items;
    size_t count, cap;
};

/* Appends the destinations of a route. Other objects have none. The hosts are in the arena. */
void shares_add(struct route_shares *out, const struct policy_object *o, struct gs_arena *a);
size_t shares_count_rules(const struct policy_object *route);
bool shares_same_target(const struct route_share *a, const struct route_share *b);
/* "VirtualService default/web http[0]", in the arena. */
const char *shares_rule_text(const struct policy_object *o, size_t rule, struct gs_arena *a);
/* Reports a problem if the change moves requests of this route from healthy instances to a
 * destination that has no healthy instance. The problem is an error unless the change is forced.
 * `route` must be an object of the set `after`. */
void shares_check_health(const struct model_change *c, const struct analyze_set *before,
                         const struct analyze_set *after, const struct analyze_object *route,
                         struct gs_problems *problems);
/* `route` is an object of the set `before` that the change deletes. If a host then has no route,
 * all of its versions get requests. This warns of one that had weight 0, as after a rollback. */
void shares_warn_unrouted(const struct analyze_set *before, const struct analyze_set *after,
                          const struct analyze_object *route, struct gs_problems *problems);
