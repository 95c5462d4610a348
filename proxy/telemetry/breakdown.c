/* breakdown.c - counts calls by MCP tool and by route. Callers can invent the names of tools and of
 * gRPC methods, so each service has a limited set of them. */
#include "proxy/telemetry/breakdown.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/services.h>

#include "proxy/agents/calls/call.h"

/* The hashes of the names of services, and of their tools or methods. Workers add entries, but
 * never remove any. */
struct counted_names {
    _Atomic uint64_t services[STAT_NAMED_SERVICES_MAX];
    _Atomic uint64_t names[STAT_NAMED_SERVICES_MAX][STAT_NAMES_MAX];
    /* For each service, the number of names that failed calls have added. */
    _Atomic uint8_t unproven[STAT_NAMED_SERVICES_MAX];
};

/* Finds the hash of a name in the set, or adds it. Returns its index, or `count` if there is
 * no room. `unproven` is NULL if the tool or method is known to exist. Otherwise it points to the
 * number of names that were added without such proof, and those names may fill only half of the
 * set. */
static size_t
claim(_Atomic uint64_t *set, size_t count, _Atomic uint8_t *unproven, uint64_t hash)
{
    GS_ASSERT(hash != 0); /* 0 marks a free place in the set */
    for (size_t i = 0; i < count; i++) {
        uint64_t have = atomic_load_explicit(&set[i], memory_order_relaxed);

        if (have == 0 && unproven && *unproven >= count / 2)
            break;
        if (have == 0 && atomic_compare_exchange_strong(&set[i], &have, hash)) {
            if (unproven)
                ++*unproven;
            return i;
        }
        if (have == hash)
            return i;
    }
    return count;
}

static struct counted_names *
names_of(struct proxy *p, enum stat_part_kind kind)
{
    struct counted_names *names = p->counted_names[kind], *fresh;

    if (names)
        return names;
    fresh = gs_zalloc(sizeof(*fresh));
    if (atomic_compare_exchange_strong(&p->counted_names[kind], &names, fresh))
        return fresh;
    gs_free(fresh);
    return names;
}

struct name {
    enum stat_part_kind kind;
    uint64_t service; /* identifies the service; not 0 */
    struct gs_slice text;
    bool exists; /* the service has returned a result for it */
};

/* May calls be counted under this name? All workers, callers and versions of a service share its
 * STAT_NAMES_MAX names. A caller can invent names, so half of them are reserved for those that are
 * known to exist. */
static bool
has_room(const struct worker *w, const struct name *n)
{
    struct counted_names *all = names_of(w->proxy, n->kind);
    size_t row = claim(all->services, STAT_NAMED_SERVICES_MAX, NULL, n->service);

    if (row == STAT_NAMED_SERVICES_MAX)
        row = n->service / 2 % STAT_NAMED_SERVICES_MAX;
    return claim(all->names[row], STAT_NAMES_MAX, n->exists ? NULL : &all->unproven[row],
                 gs_hash(n->text.ptr, n->text.len, w->opts->seed) | 1) < STAT_NAMES_MAX;
}

bool
breakdown_has_room_for_tool(const struct exchange *x, struct gs_slice tool)
{
    struct name n = { .kind = STAT_TOOL, .text = tool };

    /* x->call is NULL if only a policy has read the name, as on MCP's old transport. */
    if (x->call) {
        n.service = x->call->service;
        n.exists = x->call->verdict == VERDICT_SUCCESS && x->call->reply.has_content;
    } else {
        n.service = gs_hash(x->to.service, strlen(x->to.service), 0) | 1;
    }
    return has_room(x->worker, &n);
}

static struct stat_part *
find_tool(const struct exchange *x)
{
    const char *tool = x->call->request.tool;
    bool is_named = tool[0] && breakdown_has_room_for_tool(x, gs_slice_str(tool));

    return stat_table_part(x->worker->stats, x->cell, STAT_TOOL, is_named ? tool : STAT_OTHER);
}

/* Returns the request's gRPC method, such as "etcdserverpb.KV/Put". It is empty if the request has
 * none, or if that does not get figures of its own. */
static struct gs_slice
method_of(const struct exchange *x, enum request_result result)
{
    struct name n = { STAT_ROUTE, (uint64_t)x->service_id << 1 | 1,
                      .exists = result == RESULT_SUCCESS };

    if (!x->head.is_grpc || x->head.path.len < 2 || x->head.path.len > STAT_ROUTE_BYTES)
        return GS_SLICE("");
    n.text = gs_slice_from(x->head.path, 1);
    return stat_is_label(n.text) && has_room(x->worker, &n) ? n.text : GS_SLICE("");
}

static struct stat_part *
find_route(const struct exchange *x, enum request_result result)
{
    struct gs_slice method = method_of(x, result);
    char name[2 * STAT_ROUTE_BYTES + 1];

    if (!x->rule_name && method.len == 0)
        return NULL;
    if (method.len == 0 && strlen(x->rule_name) <= STAT_ROUTE_BYTES)
        return stat_table_part(x->worker->stats, x->cell, STAT_ROUTE, x->rule_name);
    if (x->rule_name)
        (void)snprintf(name, sizeof(name), "%.*s%s%.*s", STAT_ROUTE_BYTES, x->rule_name,
                       method.len > 0 ? " " : "", GS_SLICE_FMT(method));
    else
        *gs_slice_copy(name, method) = '\0';
    return stat_table_part(x->worker->stats, x->cell, STAT_ROUTE, name);
}

void
breakdown_count(const struct exchange *x, enum request_result result, uint64_t latency_us)
{
    enum reason r = x->result.reason;
    struct stat_part *parts[] = { call_tool(x) ? find_tool(x) : NULL, find_route(x, result) };

    for (size_t i = 0; i < GS_COUNT(parts); i++) {
        if (!parts[i])
            continue;
        stat_add(&parts[i]->results[result], 1);
        stat_add(&parts[i]->errors,
                 r == REASON_TOOL_ERROR || r == REASON_RPC_ERROR || r == REASON_TASK_FAILED);
        if (result != RESULT_REFUSED && result != RESULT_CHALLENGED)
            gs_hist_add(&parts[i]->time, latency_us);
    }
}
