/* overview.h - the state of the whole mesh, as all nodes report it. `endpoints`, `services`,
 * `check`, `why`, `status` and the dashboard read only this, so any node gives the same answer.
 *
 *     overview_gather() ─▶ report_write() on each node ─▶ merged ─▶ done() */
#pragma once

#include <gossamer/model.h>

#include "mesh/node/api/overview/problems.h"
#include "mesh/node/api/overview/report.h"

struct admin_call;

/* What one node says about an endpoint. It is kept only for a target, or if something is wrong. */
struct sighting {
    const char *node;
    const char *key, *symptom, *connect_failure; /* NULL: none */
    bool is_ejected, is_unreachable, is_key_refused, is_key_withheld;
    struct sighting *next; /* by the node's name */
};

struct endpoint_reports {
    struct sighting *sightings;
    unsigned callers, ejected_by, unreachable_by, timed;
    double active, ewma_ms;                                     /* sums */
    double failing_share, late_share, cooling_s, ejected_until; /* maxima */
    /* From the endpoint's own node. */
    const char *why;
    bool is_pod, has_load;
    double in_flight, waiting, cached_share;
};

struct overview_service {
    struct gs_slice ns, name;
    uint16_t port;
    struct problem_endpoints endpoints;
    bool is_shared;
    /* If only the callers of some nodes can reach its targets, those nodes. Otherwise NULL. */
    const char *only_on;
    const struct listed_service *listed; /* NULL: this node does not know the service */
    const struct tree *row;              /* what another node has listed instead */
};

struct overview_endpoint {
    const struct overview_service *service; /* its counts are not complete yet */
    const char *address;                    /* or the name of a target */
    struct gs_slice node;
    enum endpoint_tier tier;
    bool is_external, is_target, is_holder, has_load;
    const struct endpoint_reports *state;
    const struct listed_endpoint *listed; /* as in overview_service */
    const struct tree *row;
};

struct overview_remark { /* an item "failing" or "finding" */
    const char *node, *subject, *text;
    bool is_error, is_own;
};

struct overview {
    struct node *node;
    struct report_question question;
    struct problems problems; /* in order, if the question has REPORT_CALLS */
    GS_VEC(struct overview_remark) failures, findings;
    struct merging *merging;
};

/* Asks all nodes. If `call` is not NULL, done() adds its members to the response `j`, which has
 * "missing" already, and the overview is freed afterwards. Otherwise j is NULL, and the caller must
 * call overview_free(). With is_local, no other node is asked. */
typedef void (*overview_cb)(void *arg, struct overview *o, struct json_out *j);
void overview_gather(struct node *n, struct admin_call *call, const struct report_question *q,
                     bool is_local, overview_cb done, void *arg);
void overview_free(struct overview *o); /* accepts NULL */

/* Calls endpoint() for each endpoint of a service, and then service(). Either may be NULL. The
 * order is the same on all nodes. */
void overview_each(const struct overview *o,
                   void (*endpoint)(void *arg, const struct overview_endpoint *e),
                   void (*service)(void *arg, const struct overview_service *s), void *arg);
/* "ejected" or "unreachable" if some caller finds it so, and otherwise the endpoint's tier. */
const char *overview_state_text(const struct overview_endpoint *e);
