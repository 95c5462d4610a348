/* analyze.h - declares the analysis, which warns about settings that are allowed but probably a
 * mistake. It works on a set of policy objects: the stored ones, those of a file, or the stored
 * ones as they would be after a change. */
#pragma once

#include <gossamer/base/map.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/reader.h"

struct analyze_object {
    const struct policy_object *o;
    uint64_t born_hlc;      /* creation time; UINT64_MAX: not stored yet */
    struct gs_slice *hosts; /* canonical: see object_hosts() */
    size_t host_count;
    /* How many of `hosts` the object applies to. The rest are the destinations of a
     * VirtualService. */
    size_t own_count;
    /* In the set after a change: 1 plus the index of the object's version in the set before it, or
     * 0 if it has none there. */
    size_t former;
    uint64_t steps;   /* roughly the work for comparing another object with this one */
    bool report;      /* report findings about it */
    bool is_affected; /* in the set after a change: the change may alter its effect */
};

/* Limits the work of checking one change. Many checks compare each part of one object with all
 * other objects, so a small file with aliases could keep them busy for minutes.
 *
 * When the steps are used up, searches find nothing any more, and the checks soon end. What they
 * report after that may be wrong, so analyze_work_end() takes it back. */
struct analyze_work {
    uint64_t left; /* of APPLY_CHECK_STEPS_MAX */
    struct gs_problems *problems;
    const struct policy_object *current;     /* the object that is being checked, or NULL */
    size_t count, errors, warnings, dropped; /* of `problems`, when the steps ran out */
};

enum analyze_group {                  /* the objects that checks search for each other object */
                     ANALYZE_ENTRIES, /* ServiceEntries */
                     ANALYZE_ISSUERS, /* RequestAuthentications */
                     ANALYZE_WITH_TARGETS, /* AuthorizationPolicies with targets */
                     ANALYZE_NO_TARGETS,   /* the other AuthorizationPolicies */
                     ANALYZE_ALL,
                     ANALYZE_GROUPS
};

struct analyze_set {
    struct gs_arena arena;
    struct analyze_object *items;
    size_t count, cap;
    struct gs_map by_host;                 /* for analyze_next_of() */
    struct gs_map by_destination;          /* for analyze_next_to() */
    GS_VEC(size_t) groups[ANALYZE_GROUPS]; /* positions in `items` */
    struct
        analyze_layer { /* indexes the two groups of AuthorizationPolicies, once that is needed */
        size_t indexed;
        struct selection_index index;
    } * layers;
    const struct model *m; /* has the services and namespaces; NULL: there is no node */
    /* The set is the node's stored policy, with no proposed change applied to it. */
    bool is_stored;
    bool is_forced;            /* the proposed change has --force */
    uint64_t *match_budget;    /* what is left of ANALYZE_STEPS_MAX; in the arena */
    struct analyze_work *work; /* NULL: there is no limit */
};

/* Takes `steps` from s->work. Returns false if they are used up. */
static inline bool
analyze_spend(const struct analyze_set *s, uint64_t steps)
{
    struct analyze_work *w = s->work;

    if (!w || w->left == 0)
        return !w;
    w->left -= GS_MIN(w->left, steps);
    if (w->left > 0)
        return true;
    w->count = w->problems->count;
    w->errors = w->problems->errors;
    w->warnings = w->problems->warnings;
    w->dropped = w->problems->dropped;
    return false;
}

/* Call it before checking an object. Returns false if the steps are used up. */
bool analyze_begin_object(const struct analyze_set *s, const struct analyze_object *a);
/* If the steps have run out, this replaces all later findings with one that reports the limit. */
void analyze_work_end(const struct analyze_work *w, enum gs_severity severity);

void analyze_init(struct analyze_set *s, const struct model *m);
void analyze_fini(struct analyze_set *s);
void analyze_add(struct analyze_set *s, const struct policy_object *o, uint64_t born_hlc,
                 bool report);
/* Adds a stored object, if it exists: its newest version, or the active one if the newest is
 * rejected. The set borrows from that version, so no record may arrive while the set is used. */
void analyze_add_object(struct analyze_set *s, const struct object *o);
/* Adds an object of another set, without computing its hosts again. They stay in that set, so it
 * must live for as long as s is used. */
void analyze_add_copy(struct analyze_set *s, const struct analyze_object *a);
/* Adds all stored objects: the newest version, or the active one if the newest is rejected. */
void analyze_add_stored(struct analyze_set *s);

#define ANALYZE_LOOKUP_STEPS 10 /* for a search in a hash table, or for a host's canonical name */
/* Adds the last object of s to its indexes. */
void analyze_index_last(struct analyze_set *s);
/* Returns the index of the first object from `at` on that is for this canonical host, or s->count
 * if there is none. The destinations of a route do not count. All wildcard hosts are indexed
 * together, so any wildcard finds the objects of all of them. */
size_t analyze_next_of(const struct analyze_set *s, struct gs_slice host, size_t at);
/* The same, for a caller that goes on to read much of that object, which costs more steps. */
size_t analyze_visit_next(const struct analyze_set *s, struct gs_slice host, size_t at);
#define ANALYZE_EACH_OF(i, s, host)                                                                \
    for (size_t i = analyze_visit_next(s, host, 0); i < (s)->count;                                \
         i = analyze_visit_next(s, host, i + 1))

/* Like analyze_next_of(), for the VirtualServices that send or mirror requests to this host. */
size_t analyze_next_to(const struct analyze_set *s, struct gs_slice host, size_t at);

/* Is it a DestinationRule for this canonical host? */
bool analyze_is_rule_of(const struct analyze_object *a, struct gs_slice host);

struct analyze_cursor { /* zeroed to start */
    size_t object, subset;
    bool is_exact; /* a rule names the host itself, so wildcards do not apply */
};
/* Returns the subsets that DestinationRules of the set define for a canonical host, then NULL. */
const struct dr_subset *analyze_next_subset(const struct analyze_set *s, struct gs_slice host,
                                            struct analyze_cursor *at);
/* Finds a subset of a canonical host. Returns NULL if the name is empty, or the set lacks it. */
const struct dr_subset *analyze_find_subset(const struct analyze_set *s, struct gs_slice host,
                                            struct gs_slice name);
/* Does a destination lead to a subset without endpoints, although its service has some? */
bool analyze_is_empty(const struct analyze_set *s, const struct policy_object *vs,
                      const struct vs_destination *d, struct gs_slice host);
/* Will a Rollout of Kubernetes be waiting for the first healthy instance of this subset? In a rule
 * that divides its requests between two destinations, the other one then stands in for it. */
bool analyze_awaits_canary(const struct analyze_set *s, struct gs_slice ns, struct gs_slice host,
                           struct gs_slice subset);
/* Sets the hint of the latest finding, which is about a subset that is not defined. */
void analyze_hint_subset(const struct analyze_set *s, struct gs_problems *problems,
                         struct gs_slice host, struct gs_slice subset);
/* Reports findings about the objects whose `report` is set. */
void analyze_run(const struct analyze_set *s, struct gs_problems *problems);
/* Prepares a reader for the spec of an object. If the object does not come from a file, the field
 * paths in findings begin with the object's key. */
void analyze_reader(struct reader *r, const struct policy_object *o, struct gs_problems *problems);
/* Warns about the rules of a VirtualService that no request reaches. The current path of r must be
 * "spec". It is in analyze_match.c. */
void analyze_matches(struct reader *r, const struct virtual_service *vs, uint64_t *budget);
/* Does a service or a ServiceEntry have the host? It also returns true for a wildcard, and if the
 * analysis runs without a node, so that the services are not known. */
bool analyze_is_known(const struct analyze_set *s, struct gs_slice canonical, struct gs_slice ns);
/* Warns if no service has the host. `effect` is appended to the message. If `needed` is false, it
 * warns only if a service has a similar name, which suggests a typo. */
void analyze_host(const struct analyze_set *s, struct reader *r, const struct policy_object *o,
                  const struct policy_text *host, struct gs_slice canonical, const char *effect,
                  bool needed);
/* Call this for a rule with several destinations. It warns if a DestinationRule for the host hashes
 * by the caller's address. */
void analyze_split_by_source(const struct analyze_set *s, struct reader *r, const char *field,
                             struct policy_place at, struct gs_slice host);
/* Warns about likely mistakes in a DestinationRule. It is in analyze_subsets.c. */
void analyze_destination_rule(const struct analyze_set *s, struct reader *r,
                              const struct analyze_object *a);
/* analyze_routes.c: HTTPRoutes, GRPCRoutes, RateLimits and Pricing objects */
void analyze_pricing(struct reader *r, const struct analyze_object *a);
void analyze_http_route(const struct analyze_set *s, struct reader *r,
                        const struct analyze_object *a);
void analyze_rate_limits(const struct analyze_set *s, struct reader *r,
                         const struct analyze_object *a);
/* Returns an HTTPRoute or GRPCRoute that applies to all callers of a canonical host, or NULL. */
const struct policy_object *analyze_find_http_route(const struct analyze_set *s,
                                                    struct gs_slice host);
/* Returns each HTTPRoute or GRPCRoute that applies to all callers of the host in turn, and then
 * NULL. *at starts at 0. */
const struct policy_object *analyze_next_http_route(const struct analyze_set *s,
                                                    struct gs_slice host, size_t *at);
/* Does the set have a route of any kind in the namespace ns for this canonical host? */
bool analyze_has_route(const struct analyze_set *s, struct gs_slice ns, struct gs_slice host);
/* These warn about settings that undo other settings, in a rule or in a DestinationRule. They are
 * in analyze_settings.c. */
void analyze_rule_settings(struct reader *r, const struct vs_rule *rule);
void analyze_backoff(struct reader *r, const char *field, struct policy_place at,
                     uint64_t backoff_ms, uint64_t timeout_ms);
void analyze_removal(struct reader *r, const struct policy_text *removed, size_t count,
                     struct gs_slice set);
void analyze_traffic_settings(const struct analyze_set *s, struct reader *r,
                              const struct analyze_object *a);
/* Warns about likely mistakes in Maintenances. It is in analyze_maint.c. */
void analyze_maintenances(const struct analyze_set *s, struct gs_problems *problems);
/* Warns if nodes report different things about a service. It is in analyze_services.c. */
void analyze_services(const struct model *m, struct gs_problems *problems);
/* Warns about likely mistakes in an AuthorizationPolicy, PeerAuthentication or
 * RequestAuthentication. It is in analyze_security.c. */
void analyze_security(const struct analyze_set *s, struct reader *r,
                      const struct analyze_object *a);
/* Warns if a route leads past a policy that targets its host. `a` may be the route, the policy, or
 * any other object. It is in analyze_guards.c. */
void analyze_guards(const struct analyze_set *s, struct reader *r, const struct analyze_object *a);
/* Warns if a route, a rate limit or a hash key reads a header that a RequestAuthentication fills
 * from a claim of a token, because they never see that header. */
void analyze_claim_headers(const struct analyze_set *s, struct reader *r,
                           const struct analyze_object *a);
/* Is `a` an older PeerAuthentication that applies to all instances of `b`? */
bool analyze_peer_precedes(const struct policy_object *a, uint64_t a_born_hlc,
                           const struct policy_object *b, uint64_t b_born_hlc);
