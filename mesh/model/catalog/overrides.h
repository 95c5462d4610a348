/* overrides.h - WeightOverrides, which give routes other weights without editing them.
 *
 * Suppose that a route gives the subset `stable` 90 % and `canary` 10 %, and that a rollout has
 * promoted the canary. That was a decision about two versions, and not about the text of a rule. So
 * the override stores a *split*: the rule's destinations with the labels of their subsets, the
 * rule's own weights, and the new ones.
 *
 *     the split                                a rule of its namespace
 *     version=v1: 90 becomes 0        fits     stable (version=v1) 90, canary (version=v2) 10
 *     version=v2: 10 becomes 100      but not  stable (version=v2) 90, canary (version=v3) 10
 *
 * The first three columns are the split's *subject*. For a destination without a subset, the
 * selector of its Kubernetes Service takes the place of the labels. A split applies to each rule
 * that has its subject, whatever the rule's place and the names of its route and subsets. Which
 * rules those are follows from the active objects alone, so a new node routes like an old one.
 *
 * A split that fits no rule must be deleted. Otherwise it would apply again when a file returns to
 * its former content, perhaps months later. `apply` does that along with its change
 * (../admin/reapply.h). After a change in Kubernetes, a node does it a little later. */
#pragma once

#include <gossamer/base/vec.h>
#include <gossamer/model.h>

struct catalog;
struct object;
struct object_index;
struct object_version;
struct objects;

/* ---- splits, and the rules that they fit (override_splits.c) ---- */

enum override_state {
    OVERRIDE_IN_EFFECT,
    OVERRIDE_UNUSED, /* no rule has its subject, but the route may only be being renamed */
    OVERRIDE_ENDED,  /* its rule now has other destinations, labels or weights */
};

struct override_entry { /* one split of a WeightOverride */
    const struct override_split *split;
    struct gs_slice ns, name; /* of the WeightOverride */
    uint64_t hlc;             /* when that was written; of two that fit a rule, the newer applies */
    uint64_t key, subject;    /* hashes of the subject: without its labels, and with them */
    bool is_derived;          /* the WeightOverride has only `rules`; see override_rules.c */
    enum override_state state;
    uint64_t since_ms; /* when it has entered that state on this node */
    /* The first host of the route to which it has last applied. Empty if this process has never
     * seen it in effect. */
    struct gs_slice service;
};

struct override_table {
    const struct object_index *subsets; /* the DestinationRules that give subsets their labels */
    const struct catalog *catalog;      /* has the selectors of Kubernetes Services */
    bool keeps_destinations;            /* api_policy_only: a split may only change weights */
    struct override_entry *items;       /* call overrides_sort() after adding some */
    size_t count, cap;
    /* The work that is still allowed with this table, or NULL if there is no limit. Once it is 0,
     * no split fits any rule, so the caller must discard its results. */
    uint64_t *steps;
};

/* Takes `cost` from t->steps. Returns false if nothing is left. */
bool overrides_spend(const struct override_table *t, uint64_t cost);
/* Returns the labels of a subset, which it borrows. They are "given" unless the subset is NULL. */
struct policy_labels overrides_labels(const struct dr_subset *subset);
/* Adds an entry that is OVERRIDE_UNUSED. It borrows the split and both names. */
struct override_entry *overrides_add(struct override_table *t, struct gs_slice ns,
                                     struct gs_slice name, const struct override_split *split,
                                     uint64_t hlc);
/* Adds the splits of the WeightOverride o. `namesake` is the route with its name, as it was
 * written, or NULL. If o has no split at all, it gets an empty one, so that it expires like any
 * other. */
void overrides_add_object(struct override_table *t, const struct policy_object *o,
                          const struct policy_object *namesake, uint64_t hlc, struct gs_arena *a);
void overrides_sort(struct override_table *t);
/* Entries are sorted by namespace and key. Returns the index at which these two would stand. */
size_t overrides_lower_bound(const struct override_table *t, struct gs_slice ns, uint64_t key);
bool overrides_has_namespace(const struct override_table *t, struct gs_slice ns);

struct override_match { /* one rule of a route, numbered as for vs_rule_at() */
    /* The rule as a split. It has no destinations if no split may change it, for example because it
     * is pinned. Without an entry, both weights of each destination are the rule's own. */
    struct override_split rule;
    uint64_t subject;
    struct override_entry *entry; /* the split that applies, or NULL */
};

struct override_matches {
    struct override_match *items;
    size_t count;
    size_t overridden; /* how many have an entry */
};

/* Finds the split for each rule of a route, which must have its own weights. The result is in the
 * arena, and borrows from the route, the table and its subsets. */
struct override_matches overrides_match(const struct override_table *t,
                                        const struct policy_object *route, struct gs_arena *a);
/* Returns the route with the weights of its matches. A copy is in the arena. It borrows from the
 * route, and keeps the places in its file, to which findings refer. */
const struct policy_object *overrides_apply(const struct policy_object *route,
                                            struct override_matches matches, struct gs_arena *a);
/* Sets the splits of *out to those that give the route `own` the weights of `wanted`, which has the
 * same rules. They are in the arena, and borrow nothing. */
void overrides_describe(const struct override_table *t, const struct policy_object *own,
                        const struct policy_object *wanted, struct gs_arena *a,
                        struct weight_override *out);
/* Returns overrides_all_bases() of the route, a dash, and a hash of the subjects of its rules. */
struct gs_slice overrides_fingerprint(const struct override_table *t,
                                      const struct policy_object *route, struct gs_arena *a);
/* Does the rule have its own weights, and lead to a service of the split? It has then taken the
 * split's place. */
bool overrides_is_successor(const struct override_match *m, const struct override_split *split);
/* Returns a version that gets requests from the rule, but none from the split, or NULL. A
 * destination without a subset leads to all versions of its service. */
const struct override_destination *overrides_find_returned(const struct override_split *rule,
                                                           const struct override_split *split);
/* "stable (version=v2) gets 90 % and canary (version=v3) 10 %", in the arena. */
const char *overrides_shares_text(const struct override_split *rule, struct gs_arena *a);

/* ---- the weights of one rule (override_rules.c) ---- */

/* Does the rule match on headers, the query or the caller? */
bool overrides_selects_callers(const struct vs_rule *r);
/* Returns true if the rule is *pinned*: it has a single destination, and it either sends
 * certain callers to a subset or edits headers for that destination. */
bool overrides_is_pinned(const struct vs_rule *r);
/* Would overrides_set_weights() neither add nor remove a destination? */
bool overrides_keeps_destinations(const struct vs_rule *r, const struct split_weight *weights,
                                  size_t count);
void overrides_set_weights(struct vs_rule *r, struct vs_target like,
                           const struct split_weight *weights, size_t weight_count,
                           struct gs_arena *a);
/* Returns a copy of a route whose rules can be given other destinations. It borrows all else. */
struct policy_object *overrides_copy_rules(const struct policy_object *route, struct gs_arena *a);
/* Returns one hash of the destinations and weights of all rules of the route. */
struct gs_slice overrides_all_bases(const struct policy_object *o, struct gs_arena *a);
/* Returns the key by which `rules` refers to the backend at index i. The key is the position and
 * not the name, because backends may share a name. */
struct gs_slice overrides_backend_key(size_t i, struct gs_arena *a);
/* Returns a copy of the route with the weights of with->rules. */
const struct policy_object *overrides_read_rules(const struct weight_override *with,
                                                 const struct policy_object *route,
                                                 struct gs_arena *a);

/* ---- the overrides of a model (overrides.c) ---- */

struct override_end { /* a split that has ceased to apply */
    uint64_t number;  /* counts from 1 */
    uint64_t at_ms;
    char *ns, *name; /* of the WeightOverride */
    char *route;     /* the key of the route whose rule has taken its place, or NULL */
    /* The version of that route. A route that is created again starts at generation 1 too. */
    uint64_t route_generation, route_born_hlc;
    char *text; /* which version gets how much now */
};

struct overrides {
    struct override_table table;      /* of the active WeightOverrides */
    struct gs_arena arena;            /* has all that the table borrows */
    GS_VEC(struct override_end) ends; /* the last OVERRIDE_ENDS_MAX, the oldest first */
};

void overrides_init(struct overrides *all, struct override_table empty);
void overrides_fini(struct overrides *all);
/* Returns the version v of the route o with the weights that it must have now. If that is another
 * version, the caller owns its reference. */
struct object_version *overrides_version(const struct overrides *all, const struct object *o,
                                         struct object_version *v);
/* Call it after objects have become active. Returns how many active routes it has changed. */
uint32_t overrides_update(struct objects *s, uint64_t now_ms);
/* Sets awaits_commit of all objects. Returns when the first of them stops waiting, or
 * UINT64_MAX. */
uint64_t overrides_mark_waiting(struct objects *s, uint64_t now_ms);
/* Returns the first end whose number is above *after, and advances that. NULL if there is none. */
const struct override_end *overrides_next_end(const struct model *m, uint64_t *after);
/* Returns when the entry should be deleted or written as a split, or UINT64_MAX if it is fine. */
uint64_t overrides_due_ms(const struct override_entry *e);
/* Returns the route that has the name of this WeightOverride, as it was written, or NULL. */
const struct policy_object *overrides_namesake(const struct objects *s, struct gs_slice ns,
                                               struct gs_slice name);
