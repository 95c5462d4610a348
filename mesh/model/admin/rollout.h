/* rollout.h - declares what the model contributes to a rollout: whether it can start, the state of
 * its route and its versions, and the objects that record a decision. These functions see the
 * routes as of the last flush. */
#pragma once

#include <gossamer/base/vec.h>

#include "mesh/model/catalog/progress.h"

enum version_health {
    VERSION_HEALTHY, /* at least one of its instances is healthy */
    /* None is healthy, but some are drained or on lost nodes, which is not the version's fault. */
    VERSION_AWAY,
    VERSION_DOWN,
};

struct rollout_facts {
    /* The namespace and name of the rollout's service. If that service is unknown, they are the
     * Rollout's namespace and its host as written. */
    struct gs_slice ns, service;
    bool has_service;
    bool has_route;      /* some rule is for that service. Valid once the rollout has started */
    bool awaits_subsets; /* new labels for its subsets have arrived, and will apply in a moment */
    /* The rollout sets the weights of some rule, and no operator has changed such a rule. */
    bool is_in_effect;
    bool lacks_marks;      /* it steers a rule that none of its decisions records yet */
    bool routes_to_canary; /* the route's own weights give the canary a share */
    /* The rollout is rolled back, and the weights in the stored route must still be changed to
     * match. */
    bool needs_settling;
    /* Another rollout of the service is running, or comes before this one. */
    bool is_second;
    enum version_health health[ROLLOUT_ROLES]; /* valid once the rollout has started */
};
struct rollout_facts rollout_facts(const struct model *m, const struct rollout *r);

struct revisions { /* a sorted array of vec.h, with values of proxy_revision() */
    uint64_t *items;
    size_t count, cap;
    /* The canary has pods of several templates, or of one that has no healthy pod yet. */
    bool is_updating;
};
struct proxy;
typedef uint64_t revision_fn(const struct proxy *p, const struct endpoint *e);
/* Returns the revisions of the canary's healthy instances. The caller frees the items. It passes in
 * proxy_revision(), because the model does not depend on the proxy. */
struct revisions rollout_revisions(const struct model *m, const struct rollout *r,
                                   revision_fn *revision_of, const struct proxy *p);
bool rollout_has_revision(const struct revisions *all, uint64_t revision);

/* Finds the service's rollout that has not ended, or else the rollout that ended last. `host` is
 * the service as the operator has typed it. */
bool rollout_find(const struct model *m, struct gs_slice host, struct gs_slice ns,
                  struct rollout *out);
/* Returns why a pending rollout cannot start, or NULL if it can. The text is in the arena. */
const char *rollout_obstacle(const struct model *m, const struct rollout *r, struct gs_arena *a);
/* Does the route send all requests to the new version, although r is not running? */
bool rollout_canary_has_all(const struct model *m, const struct rollout *r);
/* Suppose that v2 was promoted, and that an edit of the Rollout has made a new run pending. That
 * run must end. Otherwise it would start as soon as an operator goes back to v1, and promote v2
 * again. Nor may a new name of the Rollout undo a rollback. Returns the reason for ending r if it
 * is such a run, or NULL. */
const char *rollout_why_needless(const struct model *m, const struct rollout *r);
/* An operator wants to end a rollout as ROLLOUT_PROMOTED or ROLLOUT_ROLLED_BACK. Returns
 * why that would fail requests, or NULL if it is safe. The text is in the arena. */
const char *rollout_why_unsafe(const struct model *m, const struct rollout *r,
                               enum rollout_state end, struct gs_arena *a);
/* Adds an error for each new Rollout in the change c that would not be able to start. */
void rollout_check_change(const struct model *m, const struct model_change *c,
                          struct gs_problems *problems);
struct analyze_set;
/* Warns of each running rollout that would end if the objects `before` became those `after`. Those
 * have the weights of overrides, so `written` is the same change with the weights of its files. */
void rollout_warn_of_ends(const struct analyze_set *before, const struct analyze_set *after,
                          const struct model_change *written, struct gs_problems *problems);
/* For a dry run on Kubernetes. Warns of each Rollout that would wait for a route if kubectl applied
 * it, although `gossamer apply` would create that route. */
void rollout_warn_unrouted(const struct model *m, const struct model_change *c,
                           struct gs_problems *problems);

struct rollout_move { /* a decision to make */
    enum rollout_state state;
    /* The values for the decision's fields of the same names (struct rollout_decision). If step or
     * pauses is 0, the rollout keeps its current value of that field. */
    uint32_t step, pauses, settled;
    /* How many nodes of the mesh have a proxy. Only the decision that starts the rollout uses this
     * number. */
    uint32_t members;
    /* With a rollback: also set the canary's weight in the route itself to 0. */
    bool corrects_route;
    bool is_outdated;     /* with ROLLOUT_ENDED: the decision gets `outdated` */
    bool records_request; /* the state stays; see progress_lacks_request() */
    /* The reason for the decision, and the node that makes it. If `reason` is NULL and `settled` is
     * 0, a rollback writes no decision, and only changes the route. A move to ROLLOUT_RUNNING
     * without a reason only stores the labels of the subsets, also in a run that is over. */
    const char *reason, *node;
};
/* Returns the move by which an operator promotes or aborts a rollout. */
struct rollout_move rollout_end_move(const struct rollout *r, enum rollout_state end);
/* Plans the objects that carry out `move`, and allocates them in the arena. *out gets the changed
 * route, if one is needed, followed by the RolloutDecision. The caller must write the decision in a
 * separate transaction. Otherwise a node that does not know the kind RolloutDecision would keep the
 * route pending. Set out->force before the call. Returns GS_E_INVALID after adding an error to
 * `problems`. */
gs_err rollout_plan(const struct model *m, const struct rollout *r, const struct rollout_move *move,
                    struct gs_arena *a, struct model_change *out, struct gs_problems *problems)
    GS_MUST_CHECK;
/* Returns false, after adding an error, if the split would take requests from the healthy canary of
 * a running rollout, and give them to a stable version that has no healthy instance. */
bool rollout_check_split(const struct model *m, struct gs_slice host, struct gs_slice ns,
                         const struct split_weight *weights, size_t count,
                         struct gs_problems *problems);
/* Adds the decision that ends the service's rollout to the result of model_split_change(). */
void rollout_end_by_split(const struct model *m, struct gs_slice host, struct gs_slice ns,
                          const char *node, struct gs_arena *a, struct model_change *c,
                          struct gs_problems *problems);
