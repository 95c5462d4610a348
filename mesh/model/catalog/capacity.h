/* capacity.h - limits what all policy objects may cost together: the work for a request to one
 * service, and the memory of a node. Each object version has a cost, and claims room for it.
 * capacity_decide() refuses the claims that do not fit. */
#pragma once

#include <gossamer/policy.h>

struct catalog;
struct object;
struct object_version;

/* The most DestinationRules of one service that apply to only some of its callers. */
#define SELECTIVE_RULES_MAX 16
#define FEW_PORTS 4       /* a host with at most this many ports is charged as one port */
#define SUBSET_BYTES 1024 /* the approximate size of a subset in a snapshot */

/* What one policy object costs. If all fields are zero, the limits of capacity.c do not apply to
 * the object. */
struct policy_cost {
    /* The number of the object's rules, and of the states of its regexes. Both count for each of
     * its hosts. */
    size_t rules, states;
    /* The estimated memory for the object and for its regexes, for all of its hosts together. */
    size_t bytes, regex_bytes;
    /* The names of the groups that the object is in, one for each of its hosts. A group is the
     * objects that one request passes together, such as all RateLimits of a host. So the limits for
     * rules and regex states apply to the whole group. */
    const struct gs_slice *groups;
    size_t group_count;
    size_t services, endpoints;          /* how many of each a ServiceEntry defines */
    size_t copy_bytes, copy_regex_bytes; /* the size of one copy of the rules */
    const struct gs_slice *hosts;
    size_t host_count;
    size_t tenant_hosts; /* host_count, while a VirtualService of a tenant is charged; else 0 */
    /* The ports that are named in the matches of a VirtualService, without duplicates. */
    const uint16_t *ports;
    size_t port_count;
    bool is_foreign; /* it is a RateLimit for a host outside its namespace */
    /* True if the object would belong to a tenant, an untrusted Kubernetes namespace (tenants.c),
     * in any namespace other than the root namespace. */
    bool may_be_of_tenant;
};

struct capacity_claim {
    struct object *o;
    const struct object_version *v;
    bool last;           /* this claim gets only the room that all other claims leave */
    const char *refused; /* the reason, a static text; NULL: it fits */
    enum {
        CLAIM_TRUSTED,
        /* An object of a tenant (an untrusted namespace) that fits into the part of the limits that
         * each tenant may use first. */
        CLAIM_IN_SHARE,
        CLAIM_BEYOND_SHARE,
        CLAIM_FOREIGN, /* a tenant's RateLimit for a host outside its namespace */
    } rank;
};

struct capacity_claims { /* a vector, for the macros of vec.h */
    struct capacity_claim *items;
    size_t count, cap;
    const struct catalog *catalog; /* its services determine how many copies of rules are needed */
};

/* Computes the cost of a valid version. The groups and hosts of the result are in v's arena. */
struct policy_cost capacity_measure(struct object_version *v);
/* Adds a claim for the version v of o, unless that version has no cost. */
void capacity_add(struct capacity_claims *c, struct object *o, const struct object_version *v,
                  bool last);
/* Decides which claims fit into the limits, and sets `refused` in the others. It may reorder the
 * claims. Returns the total bytes of the claims that fit. */
size_t capacity_decide(struct capacity_claims *c);
/* Returns a hash of the numbers of services and ports that capacity_decide() uses from the catalog.
 * The hash seldom changes. */
uint64_t capacity_catalog_hash(const struct catalog *c);
