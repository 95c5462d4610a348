/* host_names.c - looks up the host names of instances every RESOLVE_CONTAINER_MS, and has the
 * workload table rebuilt when the addresses of a name have changed. */
#include "mesh/node/instances/host_names.h"

#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/interfaces.h>
#include <gossamer/base/log.h>
#include <gossamer/base/resolve.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/services.h>

#include "mesh/node/instances/instances.h"
#include "mesh/node/node.h"

struct host_name {
    struct host_names *all;
    struct gs_resolve lookup;               /* its `known` is `answer` */
    struct gs_addr answer[RESOLVED_MAX];    /* the last one that the DNS has given */
    struct gs_addr instances[RESOLVED_MAX]; /* those of them that count as instances, sorted */
    uint32_t instance_count;
    bool is_known;   /* a lookup has ended, also if it has failed */
    bool is_failing; /* the last lookup has failed */
    bool is_used;    /* since the last sweep */
};

struct host_names {
    struct node *node;
    GS_VEC(struct host_name *) names; /* sorted by name */
    struct gs_timer poll;             /* armed while it is running and has names */
    bool is_running;
};

/* ---- lookups ---- */

static int
compare_addresses(const void *a, const void *b)
{
    return gs_addr_cmp(a, b);
}

static bool
is_own(const struct gs_addr *a, const struct gs_interface *own, size_t count)
{
    return GS_ANY(i, count, gs_addr_cmp_ip(a, &own[i].address) == 0) || gs_addr_is_loopback(a) ||
           gs_addr_is_any(a);
}

/* Keeps an answer of the DNS, and returns true if that has changed the instances.
 *
 * Only the addresses of the first family count, because a container with an IPv4 and an IPv6
 * address is still one instance. The node's own addresses never count. The node may have a
 * service's name as a network alias, and would then send that service's requests to itself. */
static bool
keep_answer(struct host_name *name, struct host_addresses answer)
{
    struct gs_interface own[OWN_ADDRESSES_MAX];
    size_t own_count = gs_interfaces_list_all(own, GS_COUNT(own));
    struct gs_addr found[RESOLVED_MAX];
    uint32_t count = 0;
    bool has_changed;

    GS_ASSERT(answer.count <= RESOLVED_MAX);
    for (uint32_t i = 0; i < answer.count; i++) {
        name->answer[i] = answer.items[i];
        if (answer.items[i].family == answer.items[0].family &&
            !is_own(&answer.items[i], own, own_count))
            found[count++] = answer.items[i];
    }
    name->lookup.known_count = answer.count;
    qsort(found, count, sizeof(*found), compare_addresses);
    has_changed = count != name->instance_count;
    for (uint32_t i = 0; i < count; i++) {
        has_changed |= !gs_addr_eq(&found[i], &name->instances[i]);
        name->instances[i] = found[i];
    }
    name->instance_count = count;
    return has_changed;
}

static void
on_resolved(struct gs_resolve *r)
{
    struct host_name *name = GS_CONTAINER(r, struct host_name, lookup);
    struct node *n = name->all->node;
    bool has_failed = r->result == GS_RESOLVE_FAILED;

    /* During a take-over, the instances must stay as the new process has got them. */
    if (n->duty != NODE_ACTIVE)
        return;
    if (has_failed && !name->is_failing)
        LOG_WARN("instance.not_resolved",
                 "host=%s kept=%u why=\"the DNS has failed, or does not respond\"", r->host,
                 name->instance_count);
    name->is_failing = has_failed;
    name->is_known = true;
    if (!has_failed && keep_answer(name, (struct host_addresses){ r->addrs, r->count })) {
        GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_INFO, "instance.resolved", "host=%s addresses=%u",
                       r->host, name->instance_count);
        (void)node_instances_update(n);
    }
    node_services_accept(n);
}

static void
on_poll(struct gs_timer *t)
{
    struct host_names *all = GS_CONTAINER(t, struct host_names, poll);

    for (size_t i = 0; i < all->names.count; i++) {
        if (!all->names.items[i]->lookup.lookup)
            gs_resolve_start(all->node->loop, &all->names.items[i]->lookup);
    }
    if (all->names.count > 0)
        gs_loop_arm(all->node->loop, t, RESOLVE_CONTAINER_MS);
}

/* ---- names ---- */

static struct host_name *
find(const struct host_names *all, const char *host, size_t *at)
{
    *at = GS_VEC_LOWER_BOUND(&all->names, n, strcmp((*n)->lookup.host, host) < 0);
    return *at < all->names.count && strcmp(all->names.items[*at]->lookup.host, host) == 0
               ? all->names.items[*at]
               : NULL;
}

static struct host_name *
find_or_add(struct host_names *all, const char *host)
{
    size_t at;
    struct host_name *name = find(all, host, &at);

    if (name)
        return name;
    name = gs_zalloc(sizeof(*name));
    name->all = all;
    name->lookup.done = on_resolved;
    name->lookup.known = name->answer;
    name->lookup.may_be_container = true;
    (void)snprintf(name->lookup.host, sizeof(name->lookup.host), "%s", host);
    *GS_VEC_INSERT(&all->names, at) = name;
    if (all->is_running)
        gs_loop_arm(all->node->loop, &all->poll, 0);
    return name;
}

struct host_addresses
host_names_use(struct host_names *all, const char *host)
{
    struct host_name *name = find_or_add(all, host);

    name->is_used = true;
    return (struct host_addresses){ name->instances, name->instance_count };
}

void
host_names_sweep(struct host_names *all)
{
    size_t kept = 0;

    GS_VEC_EACH_POINTER(struct host_name, name, &all->names) {
        if (name->is_used) {
            name->is_used = false;
            all->names.items[kept++] = name;
        } else {
            gs_resolve_cancel(&name->lookup);
            gs_free(name);
        }
    }
    all->names.count = kept;
}

bool
host_names_has_lost(const struct host_names *all, const char *host, const struct gs_addr *a)
{
    size_t at;
    const struct host_name *name = find(all, host, &at);

    return name && !GS_ANY(i, name->instance_count, gs_addr_cmp_ip(&name->instances[i], a) == 0);
}

bool
host_names_are_known(const struct host_names *all)
{
    return GS_ALL(i, all->names.count, all->names.items[i]->is_known);
}

const char *
host_names_at(const struct host_names *all, size_t index, struct host_addresses *answer)
{
    const struct host_name *name = index < all->names.count ? all->names.items[index] : NULL;

    if (!name)
        return NULL;
    *answer = (struct host_addresses){ name->answer, name->lookup.known_count };
    return name->lookup.host;
}

void
host_names_restore(struct host_names *all, const char *host, struct host_addresses answer)
{
    struct host_name *name = find_or_add(all, host);

    (void)keep_answer(name, answer);
    name->is_known = true;
}

const char *
host_names_problem(const struct host_names *all, size_t index)
{
    const struct host_name *name = all->names.items[index];

    GS_ASSERT(index < all->names.count);
    if (name->is_failing)
        return "the DNS fails, so the last answer is used";
    if (name->lookup.known_count == RESOLVED_MAX)
        return "it may have more addresses than a node uses";
    if (!name->is_known || name->instance_count > 0)
        return NULL;
    if (name->lookup.known_count > 0)
        return "it is a name of this node";
    return name->lookup.only_containers
               ? "no running container has it; another host needs its full name"
               : "it has no address";
}

/* ---- start and end ---- */

struct host_names *
host_names_new(struct node *n)
{
    struct host_names *all = gs_zalloc(sizeof(*all));

    all->node = n;
    gs_timer_init(&all->poll, on_poll);
    return all;
}

void
host_names_start(struct host_names *all)
{
    all->is_running = true;
    on_poll(&all->poll);
}

void
host_names_stop(struct host_names *all)
{
    all->is_running = false;
    gs_loop_disarm(all->node->loop, &all->poll);
    for (size_t i = 0; i < all->names.count; i++)
        gs_resolve_cancel(&all->names.items[i]->lookup);
}

void
host_names_free(struct host_names *all)
{
    if (!all)
        return;
    GS_ASSERT(!all->is_running);
    host_names_sweep(all); /* no name is marked as used, so this frees them all */
    gs_free(all->names.items);
    gs_free(all);
}
