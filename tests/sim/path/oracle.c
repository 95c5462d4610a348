/* oracle.c - checks each request, and each node that has nothing in flight. */
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/limits/requests.h>

#include "proxy/upstream/usage.h"
#include "proxy/state/local.h"
#include "tests/sim/path/mesh.h"

static bool
is_one_of(const char *method, const char *methods)
{
    return strstr(methods, method) != NULL;
}

static bool
says(const struct call *c, const char *text)
{
    return strstr(c->proxy_status, text) != NULL;
}

/* A POST is executed at most once, unless the rule retries everything. */
static void
judge_twice(struct mesh *m, const struct call *c)
{
    uint32_t executed = 0;

    for (uint32_t i = 0; i < c->arrived; i++)
        executed += c->arrivals[i].executed;
    if (executed > 1 && !m->setup.retries && is_one_of(c->method, "POST PATCH"))
        mesh_fail(m, PATH_TWICE, "%s %llu was executed %u times", c->method,
                  (unsigned long long)c->id, executed);
}

/* A retry stays in the version that the rule has chosen, except during a rollout. A search for a
 * task is no retry: its first instance has responded that it does not have the task. */
static void
judge_rule(struct mesh *m, const struct call *c)
{
    bool is_search = c->arrivals[0].is_text && !c->arrivals[0].executed;

    for (uint32_t i = 1; c->ruled && !is_search && i < c->arrived; i++) {
        if (c->arrivals[i].at->version != c->arrivals[0].at->version && !m->has_rollout)
            mesh_fail(m, PATH_RULE, "%s %llu went from version %u to %u", c->method,
                      (unsigned long long)c->id, c->arrivals[0].at->version,
                      c->arrivals[i].at->version);
    }
}

/* The number in "attempt 2/3" of the error response; 0: there was no attempt. */
static uint32_t
attempts_of(const struct call *c)
{
    const char *at = strstr(c->proxy_status, "attempt ");

    return at ? (uint32_t)strtoul(at + 8, NULL, 10) : 0;
}

static bool
came_to(const struct call *c, const struct instance *i)
{
    for (uint32_t k = 0; k < c->arrived; k++) {
        if (c->arrivals[k].at == i)
            return true;
    }
    return false;
}

/* Could the request have been retried after its last failure? Ignores attempts and budget. */
static bool
may_go_on(const struct call *c)
{
    const struct arrival *last = c->arrived > 0 ? &c->arrivals[c->arrived - 1] : NULL;

    if (c->body > REPLAY_BYTES_MAX)
        return false;
    if (says(c, "error=connection_refused") || says(c, "error=connection_timeout"))
        return true; /* any method, because nothing was sent */
    return says(c, "closed before responding") && !is_one_of(c->method, "POST PATCH") && last &&
           last->status == 0;
}

/* How many endpoints the node lists for this instance, and how many of them it would use. After a
 * node has lost its disk, its instances are listed twice for a while. */
static uint32_t
count_endpoints(const struct node *n, const struct instance *i, uint32_t *used)
{
    const struct snapshot *s = snapshot_current(n->hub);
    uint32_t count = 0;

    *used = 0;
    for (uint32_t k = 0; s->service_count > 0 && k < s->services[0]->endpoint_count; k++) {
        const struct endpoint *e = &s->services[0]->endpoints[k];
        const struct tracker *tracker = trackers_at(n->trackers, e->tracker);

        if (!gs_addr_eq(&e->addr, &i->address))
            continue;
        count++;
        *used += e->tier == TIER_HEALTHY && atomic_load(&tracker->ejection) == 0 &&
                 !atomic_load(&tracker->unreachable);
    }
    return count;
}

/* Uses the current state of the instances, which is valid since m->changed_ns. */
static bool
is_usable(const struct node *from, const struct instance *i)
{
    const struct node *owner = &i->mesh->nodes[i->machine->index];

    return i->listener && owner->proxy && !loop_is_frozen(owner->loop) &&
           !loop_is_frozen(i->loop) && proxy_is_ready(owner->proxy) &&
           !from->machine->cut[i->machine->index] && !i->machine->cut[from->machine->index];
}

/* The version that the rule has chosen; 0: unknown. */
static uint32_t
version_of(const struct mesh *m, const struct call *c)
{
    char text[GS_ADDR_TEXT];

    for (uint32_t i = 0; i < m->instance_count && c->arrived == 0; i++) {
        if (says(c, gs_addr_text(&m->instances[i].address, text)))
            return m->instances[i].version;
    }
    return c->arrived > 0 ? c->arrivals[0].at->version : 0;
}

uint64_t
node_retries_prevented(const struct node *n)
{
    return node_counters(n).retries_denied + node_counters(n).retries_withheld;
}

/* A request fails only if its attempts, the endpoints or the retry budget are exhausted, if its
 * response had started, or if it may have been executed. */
static void
judge_gave_up(struct mesh *m, const struct call *c)
{
    uint32_t attempts = attempts_of(c) > c->arrived ? attempts_of(c) : c->arrived;
    uint32_t others = 0, count, used;

    if (m->setup.retries || !may_go_on(c) || m->changed_ns >= c->asked_ns ||
        node_retries_prevented(c->node) > c->denied)
        return;
    for (uint32_t i = 0; i < m->instance_count; i++) {
        const struct instance *at = &m->instances[i];

        if (!at->listed || at->tier != TIER_HEALTHY || came_to(c, at) ||
            (c->ruled && version_of(m, c) != 0 && at->version != version_of(m, c)))
            continue;
        count = count_endpoints(c->node, at, &used);
        if (is_usable(c->node, at) && (used > 0 || !m->setup.program))
            others++;
        else
            attempts += count; /* the maximum: it is not known whether it was tried */
    }
    if (others > 0 && attempts < ATTEMPTS_MAX)
        mesh_fail(m, PATH_GAVE_UP, "%s %llu was given up after %u attempts: %s", c->method,
                  (unsigned long long)c->id, attempts, c->proxy_status);
}

/* The times in an error response are correct. */
static void
judge_times(struct mesh *m, const struct call *c)
{
    uint64_t took_ms = (c->over_ns - c->asked_ns) / MS;

    if (says(c, "error=http_response_timeout") && took_ms < m->setup.timeouts.response_ms)
        mesh_fail(m, PATH_GAVE_UP, "%llu: %s, after %llu ms", (unsigned long long)c->id,
                  c->proxy_status, (unsigned long long)took_ms);
}

/* Killing a node must not fail GETs to other nodes. */
static void
judge_killed(struct mesh *m, const struct call *c)
{
    if (m->only_kills && c->node->proxy && c->node->starts == c->starts && c->status != 200 &&
        strcmp(c->method, "GET") == 0 && !c->first.kind)
        mesh_fail(m, PATH_KILLED, "GET %llu failed at n%u: status %u%s, %s",
                  (unsigned long long)c->id, c->node->machine->index, c->status,
                  c->cut ? ", cut" : "", c->proxy_status);
}

void
call_judge(struct mesh *m, struct call *c)
{
    judge_killed(m, c);
    judge_twice(m, c);
    judge_rule(m, c);
    if (c->proxy_status[0]) {
        judge_gave_up(m, c);
        judge_times(m, c);
    }
}

static bool
trackers_are_free(const struct node *n)
{
    const struct snapshot *s = snapshot_current(n->hub);

    for (uint32_t i = 0; i < s->service_count; i++) {
        for (uint32_t k = 0; s->services[i] && k < s->services[i]->endpoint_count; k++) {
            const struct tracker *tracker =
                trackers_at(n->trackers, s->services[i]->endpoints[k].tracker);

            if (atomic_load(&tracker->active) || atomic_load(&tracker->pending) ||
                atomic_load(&tracker->pooled))
                return false;
        }
    }
    return true;
}

static bool
subsets_are_unused(const struct node *n)
{
    const struct subset_usage *all = n->proxy->usages;

    for (uint32_t i = 0; i < 2 * (VERSIONS + 1); i++) {
        if (atomic_load(&all[i].connections) || atomic_load(&all[i].pending) ||
            atomic_load(&all[i].requests) || atomic_load(&all[i].retries))
            return false;
    }
    return true;
}

/* n may be a copy that stands for one process. */
static void
collect_counts(struct mesh *m, const struct node *n)
{
    const struct snapshot *s = snapshot_current(n->hub);
    struct stat_sum sum = { 0 };

    for (uint32_t i = 0; i < s->service_count; i++) {
        for (uint32_t k = 0; s->services[i] && k < s->services[i]->subset_count; k++)
            cell_add(n->proxy, s->services[i]->subsets[k].stat_out, &sum);
    }
    m->nodes[n->machine->index].counted += sum.requests;
    if (sum.active > 0)
        mesh_fail(m, PATH_COUNTS, "n%u has ended with %llu active requests", n->machine->index,
                  (unsigned long long)sum.active);
}

/* Each request that was sent to an endpoint and got a response was counted, and none was counted
 * twice. It is not known which process has served a request, so a node's processes count together.
 */
void
mesh_judge_counts(struct mesh *m)
{
    for (const struct node *n = m->nodes; n < m->nodes + m->node_count; n++) {
        uint64_t least = 0, most = n->raw_requests;

        GS_LIST_EACH(l, &m->calls) {
            const struct call *c = GS_LIST_ENTRY(l, struct call, link);

            if (c->node->machine != n->machine)
                continue;
            most += c->counts;
            least += c->status > 0 && (c->arrived > 0 || attempts_of(c) > 0);
        }
        if (n->counted < least || n->counted > most)
            mesh_fail(m, PATH_COUNTS, "n%u counted %llu requests instead of %llu to %llu",
                      n->machine->index, (unsigned long long)n->counted, (unsigned long long)least,
                      (unsigned long long)most);
    }
}

void
mesh_judge_rest(struct mesh *m, struct node *n)
{
    struct proxy_counters c = node_counters(n);

    snapshot_reap(n->hub);
    if (c.exchanges_open + c.mirrors_open + c.connections_open + c.upstream_open + c.mesh_open > 0)
        mesh_fail(m, PATH_REST,
                  "node %u is drained, with %llu exchanges, %llu clients, %llu connections",
                  n->machine->index, (unsigned long long)c.exchanges_open,
                  (unsigned long long)c.connections_open,
                  (unsigned long long)(c.upstream_open + c.mesh_open));
    if (snapshot_live_roots(n->hub) > 1)
        mesh_fail(m, PATH_REST, "node %u: a former snapshot is pinned", n->machine->index);
    if (!subsets_are_unused(n))
        mesh_fail(m, PATH_REST, "node %u: a subset is in use", n->machine->index);
    if (!trackers_are_free(n))
        mesh_fail(m, PATH_REST, "node %u: a tracker is in use", n->machine->index);
    if (n->loop->blocks.used_bytes > 0)
        mesh_fail(m, PATH_REST, "node %u: %zu bytes are queued", n->machine->index,
                  n->loop->blocks.used_bytes);
    collect_counts(m, n);
}
