/* capacity.h - limits for several policy objects together: the work of a request to one service,
 * and the memory of a node. */
#pragma once

#include <gossamer/policy.h>

struct catalog;
struct object;
struct object_version;

#define SELECTIVE_RULES_MAX 16 /* DestinationRules of one service for only some callers */
#define FEW_PORTS 4            /* a host with no more counts once */
#define SUBSET_BYTES 1024      /* in a snapshot, about */

struct policy_cost {               /* all zero: these limits do not apply to the object */
    size_t rules, states;          /* for each of its hosts; states: of regexes */
    size_t bytes, regex_bytes;     /* estimated, for all of its hosts */
    const struct gs_slice *groups; /* a request passes all objects of a group */
    size_t group_count;
    size_t services, endpoints;          /* of a ServiceEntry */
    size_t copy_bytes, copy_regex_bytes; /* of one copy of the rules */
    const struct gs_slice *hosts;
    size_t host_count;
    const uint16_t *ports; /* those that the matches of a VirtualService name, each once */
    size_t port_count;
    bool is_foreign;       /* see CLAIM_FOREIGN */
    bool may_be_of_tenant; /* it is, unless it is in the root namespace */
};

struct capacity_claim {
    struct object *o;
    const struct object_version *v;
    bool last;           /* it gets only the room that the others leave */
    const char *refused; /* the reason, a static text; NULL: it fits */
    enum {
        CLAIM_TRUSTED,
        CLAIM_IN_SHARE, /* of a tenant, like the next ones */
        CLAIM_BEYOND_SHARE,
        CLAIM_FOREIGN, /* a RateLimit for a host outside its namespace */
    } rank;
};

struct capacity_claims { /* vec.h */
    struct capacity_claim *items;
    size_t count, cap;
    const struct catalog *catalog; /* for the copies of rules */
};

/* Of a valid version. The groups and hosts are in its arena. */
struct policy_cost capacity_measure(struct object_version *v);
/* Ignores a version without a cost. */
void capacity_add(struct capacity_claims *c, struct object *o, const struct object_version *v,
                  bool last);
/* Sorts the claims and sets `refused`. Returns the bytes of those that fit. */
size_t capacity_decide(struct capacity_claims *c);
/* A hash of what capacity_decide() reads of the catalog. It seldom changes. */
uint64_t capacity_catalog_hash(const struct catalog *c);
