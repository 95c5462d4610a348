/* services.h - puts the services of this node into the model, runs their health checks, and tests
 * in advance whether the model would accept a change of them. Control thread. */
#pragma once

#include <gossamer/base/err.h>
#include <gossamer/model.h>
#include <gossamer/workload.h>

struct config;
struct h1_pool;
struct health;
struct node;

/* Adds the services of the workload table to the model. Returns GS_E_INVALID if the model would
 * refuse the services of the configuration. */
gs_err node_services_set(struct node *n, struct gs_why *why) __attribute__((warn_unused_result));
/* Start the health checks. End them with health_close(). */
struct health *node_services_watch(struct node *n, struct h1_pool *pool);

/* Starts to accept connections from applications, but only if the node is ready and all instances
 * have had a health check. If it started earlier, the requests that have waited during a restart
 * would find no endpoint. */
void node_services_accept(struct node *n);

/* The live values that listings and `gossamer explain` need besides the model: the time, latencies
 * and failures of health checks. The result borrows the node. */
struct model_runtime node_runtime(const struct node *n);
/* Is this the address and port of an instance that runs in one of the node's pods? */
bool node_has_pod_at(const struct node *n, const struct gs_addr *addr);

/* ---- changes ---- */

struct services_change {
    size_t added, removed, changed; /* numbers of services */
};

/* Check whether the model can accept the services of a new configuration. Returns GS_E_OK, or
 * GS_E_INVALID with problems. */
gs_err node_services_check(struct node *n, const struct config *fresh, struct gs_problems *problems)
    __attribute__((warn_unused_result));
/* Checks whether the model can accept t as the new content of the source with this name. Returns
 * GS_E_OK, GS_E_LIMIT, GS_E_INVALID, or the error of node_services_allowed(). */
gs_err node_services_fit(struct node *n, const struct workload_table *t, const char *source,
                         struct gs_why *why) GS_MUST_CHECK;
/* On a limited node, the invite must name all services of t and their service accounts. Returns
 * GS_E_DENIED if it does not. */
gs_err node_services_allowed(const struct node *n, const struct workload_table *t,
                             struct gs_why *why) GS_MUST_CHECK;
/* Checks whether the model can accept one service with exactly these instances. */
gs_err node_services_check_one(const struct node *n, const struct local_service *s,
                               struct gs_why *why) GS_MUST_CHECK;
/* Change the model and the health checks from `former` to the current table. Does not flush. */
struct services_change node_services_change(struct node *n, const struct local_services *former);

/* ---- a take-over: start with the services of the old process, then reload ---- */

struct former_services {
    /* The services of the old process, without their health checks and service accounts. */
    struct local_services services;
    struct gs_slice verdicts; /* one byte, an enum health_verdict, for each instance */
};

struct former_services node_services_export(const struct node *n, struct gs_arena *arena);
void node_services_unwatch(struct node *n); /* stops all health checks */
/* After a take-over, call this instead of node_services_set(). It adds the old process's services
 * to the model, with their health. Returns GS_E_INVALID if the model would refuse the new
 * configuration. */
gs_err node_services_restore(struct node *n, const struct former_services *f, struct gs_why *why)
    GS_MUST_CHECK;
/* Changes from the old process's services to the current table, as node_services_change() does.
 * Call it after node_services_watch(). */
void node_services_replace(struct node *n, const struct former_services *f);
