/* host_names.h - follows the addresses of instances that are declared by a host name. Under Docker
 * Compose, for example, the name `billing` has one address for each container of that service, and
 * the addresses change whenever containers are scaled or replaced. Control thread.
 *
 *     node_workloads_publish() ── host_names_use() ──▶ one instance for each address
 *               ▲                                                  │ every 2 s
 *               └──── node_instances_update() ◀── changed ── the DNS
 *
 * The TTL is ignored, because Docker's DNS gives 600 s to addresses that can change at any time. If
 * a lookup fails, the last addresses stay in use. */
#pragma once

#include <gossamer/base/addr.h>

struct host_names;
struct node;

struct host_addresses { /* borrowed until the loop's next turn; their ports are 0 */
    const struct gs_addr *items;
    uint32_t count;
};

struct host_names *host_names_new(struct node *n);
/* Starts the lookups. Call it when the node has become active. */
void host_names_start(struct host_names *all);
void host_names_stop(struct host_names *all); /* the addresses then stay as they are */
void host_names_free(struct host_names *all); /* accepts NULL */

/* Returns the addresses that count as instances of this name, and follows the name from now on. A
 * new name has none yet. */
struct host_addresses host_names_use(struct host_names *all, const char *host);
/* Forgets the names that host_names_use() was not called for since the last sweep. */
void host_names_sweep(struct host_names *all);
/* Is this name still followed, but no longer has this IP address? */
bool host_names_has_lost(const struct host_names *all, const char *host, const struct gs_addr *a);
/* Has the first lookup of every name ended? */
bool host_names_are_known(const struct host_names *all);

/* For a take-over. host_names_at() returns the name with this index and sets *answer to the last
 * answer of the DNS, or returns NULL after the last name. The new process passes both to
 * host_names_restore(), before it publishes its first workload table. */
const char *host_names_at(const struct host_names *all, size_t index,
                          struct host_addresses *answer);
void host_names_restore(struct host_names *all, const char *host, struct host_addresses answer);

/* Returns why instances of the name with this index may be missing, or NULL if none are. */
const char *host_names_problem(const struct host_names *all, size_t index);
