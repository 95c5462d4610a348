/* predict.h - decides about calls from the history, with the proxy's own authz_decide(). A record
 * lacks some facts, such as the path. So it is decided twice, with those facts in its favor and
 * against it, and the result is certain only if both agree. */
#pragma once

#include <gossamer/base/map.h>
#include <gossamer/model.h>
#include <gossamer/seen.h>

/* Compiles the rulesets for the endpoints that calls went to, each only once. It borrows the model
 * and the trial, so it must not outlive the turn of the loop. */
struct predictor {
    const struct model *model;
    const struct model_trial *trial; /* NULL: there is no change */
    struct gs_slice domain;          /* the mesh's trust domain */
    struct gs_map places;
    struct gs_arena arena;
};

void predict_init(struct predictor *p, const struct model *m, const struct model_trial *t,
                  struct gs_slice domain);
void predict_fini(struct predictor *p);

/* The worst result comes first. */
enum predict_result {
    PREDICT_DENIED,   /* the call was allowed, and would be denied */
    PREDICT_UNKNOWN,  /* that depends on something that the history lacks */
    PREDICT_BYPASSES, /* policy should keep a direct client out, but cannot */
    PREDICT_ALLOWED,
    /* The change denies no such call that is allowed now. But other rules, such as one about paths,
     * may deny some. */
    PREDICT_UNCHANGED,
    PREDICT_STILL_DENIED, /* before and after the change */
    PREDICT_UNAFFECTED,   /* the change does not apply to the call's endpoint */
};

#define PREDICT_GUARD                                                                              \
    "the guard" /* prediction.why for a direct client, unless STRICT is the cause */

struct prediction {
    enum predict_result result;
    bool was_denied; /* with PREDICT_ALLOWED: the present policy denies the call, or may do so */
    bool has_rule;   /* with PREDICT_DENIED: a rule denies the call, so no ALLOW would help */
    /* With PREDICT_DENIED, the rule, as in "no ALLOW rule matches". With PREDICT_UNKNOWN, what is
     * lacking, as in "paths". It lives as long as the predictor. */
    const char *why;
};

struct prediction predict_change(struct predictor *p, const struct seen_call *c);
/* Returns a number that is equal for those endpoints of one service at which predict_change() has
 * the same results. */
uint64_t predict_place_id(struct predictor *p, const struct seen_call *c);

/* The documents that clients read only when they start: an agent's card, and where to log in. A
 * suggested policy has exactly this list of patterns. It ends with NULL. */
extern const char *const predict_start_paths[];
/* A record has no path, but a question may assume that the call was for one of those documents, or
 * for none. That settles a condition with exactly that list. */
enum predict_path { PREDICT_ANY_PATH, PREDICT_START_PATH, PREDICT_OTHER_PATH };

/* Does the present policy certainly deny such a call? */
bool predict_is_denied(struct predictor *p, const struct seen_call *c, enum predict_path path);
/* Do the present ALLOW policies certainly admit every such call, or are there none? If not, a new
 * rule for such calls would allow more than they do. */
bool predict_is_admitted(struct predictor *p, const struct seen_call *c, enum predict_path path);
/* Returns a number that is equal for the endpoints of calls at which the same ALLOW rules apply to
 * the same port, or 0 if no ALLOW policy applies there. The predictor must have no trial. */
uint64_t predict_admission_id(struct predictor *p, const struct seen_call *c);
/* Returns the present policies at the endpoint of a call. They live as long as the predictor. */
const struct authz_ruleset *predict_policies(struct predictor *p, const struct seen_call *c);
