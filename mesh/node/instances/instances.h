/* instances.h - applies changes of the declared workloads, so that no request fails. Workloads are
 * declared by *sources*, such as the configuration, registrations and pods. An instance that no
 * source declares any more leaves in steps. While it is DRAINING, nodes use it only if nothing
 * better is left. It is WITHDRAWN when all nodes have confirmed that it drains, or after
 * ANNOUNCE_MS, and then gets no new requests. Control thread.
 *
 *     declared ──no source has it──▶ DRAINING ──all nodes confirm, or ANNOUNCE_MS──▶ WITHDRAWN
 *                                                    dropped ◀──its requests have ended──┘
 *
 * Requests that reach the node for a withdrawn instance are refused as not processed, so the sender
 * retries them elsewhere. That makes it safe to withdraw an instance even if some node has not
 * confirmed. */
#pragma once

#include "mesh/node/instances/services.h"

struct instance_key;
struct node_instances;

struct node_instances *node_instances_new(struct node *n);
void node_instances_free(struct node_instances *i); /* accepts NULL */
/* Call after node_workloads_put() has changed a source of workloads. Publishes the new workload
 * table, and applies its services to the model and the health checks. Then it flushes the model, so
 * that the change takes effect. */
struct services_change node_instances_update(struct node *n);
/* Call when this process has taken over from an old one. Changes the model and the health checks
 * from the old process's services (`former`) to those of the current workload table, and flushes
 * the model. */
void node_instances_taken_over(struct node *n, const struct former_services *former);
/* Withdraws a draining instance now, without waiting for the requests of other nodes. */
void node_instances_withdraw(struct node *n, const struct instance_key *k);
/* Ends the requests and connections of an instance, also in older node processes that this one has
 * replaced. A process that has not withdrawn the instance yet does nothing, so repeat the call
 * while the instance is in use. */
void node_instances_close(struct node *n, const struct instance_key *k);
/* Call when the node stops, or when a new process has replaced this one. From then on no instance
 * is changed. Calls the `stopped` callback of each instance_watch. */
void node_instances_stop(struct node *n);

/* Appends the instances that this process still uses, in the format of model_instances_in_use().
 * Returns false if the workers do not use the current snapshot yet. In that case, try again when
 * the callback instance_watch.use_changed is called. */
bool node_instances_in_use_here(struct node *n, struct gs_buf *out);
/* Like node_instances_in_use_here(), but includes the processes that this one has replaced. Also
 * returns false until all of them have reported. */
bool node_instances_in_use(struct node *n, struct gs_buf *out);
#define IN_USE_BYTES_MAX (32u << 20) /* enough for TRACKERS_MAX instances */
