/* tools.c - counts calls by MCP tool. Callers can invent names, so each service has a limited set
 * of them, and calls with further names are counted as STAT_OTHER. */
#include "proxy/agents/calls/tools.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/services.h>

#include "proxy/agents/calls/call.h"

const char *
tools_name(const struct exchange *x)
{
    if (!x->call || !protocol_is_tool_call(&x->call->request))
        return NULL;
    return x->call->request.tool[0] ? x->call->request.tool : STAT_OTHER;
}

/* The hashes of the names of services and of their tools. Workers add entries, but never remove
 * any. */
struct mcp_names {
    _Atomic uint64_t services[STAT_TOOL_SERVICES_MAX];
    _Atomic uint64_t tools[STAT_TOOL_SERVICES_MAX][STAT_TOOLS_MAX];
    /* For each service, the number of tool names that failed calls have added. */
    _Atomic uint8_t unproven[STAT_TOOL_SERVICES_MAX];
};

/* Finds the hash of a tool's name in the set, or adds it. Returns its index, or `count` if there is
 * no room. `unproven` is NULL if the tool is known to exist. Otherwise it points to the number of
 * names that were added without such proof, and those names may fill only half of the set. */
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

static struct mcp_names *
names_of(struct proxy *p)
{
    struct mcp_names *names = p->mcp_names, *fresh;

    if (names)
        return names;
    fresh = gs_zalloc(sizeof(*fresh));
    if (atomic_compare_exchange_strong(&p->mcp_names, &names, fresh))
        return fresh;
    gs_free(fresh);
    return names;
}

/* All workers, callers and versions of a service share its STAT_TOOLS_MAX names. A caller can
 * invent names, so half of them are reserved for tools that have returned a result. */
static const char *
counted_name(const struct exchange *x)
{
    struct mcp_names *names = names_of(x->worker->proxy);
    size_t row = claim(names->services, STAT_TOOL_SERVICES_MAX, NULL, x->call->service);
    bool exists = x->call->verdict == VERDICT_SUCCESS && x->call->reply.has_content;
    const char *tool = x->call->request.tool;

    if (row == STAT_TOOL_SERVICES_MAX)
        row = x->call->service / 2 % STAT_TOOL_SERVICES_MAX;
    return tool[0] &&
                   claim(names->tools[row], STAT_TOOLS_MAX, exists ? NULL : &names->unproven[row],
                         gs_hash(tool, strlen(tool), x->worker->opts->seed) | 1) < STAT_TOOLS_MAX
               ? tool
               : STAT_OTHER;
}

void
tools_count(struct exchange *x)
{
    enum reason r = x->result.reason;
    uint64_t until_ns = x->time.answered_ns ?: x->worker->loop->now_ns;
    struct stat_tool *t;

    if (!x->cell || x->route.inbound)
        return;
    t = stat_table_tool(x->worker->stats, x->cell, counted_name(x));
    stat_add(&t->results[result_classify(call_status(x, r), r)], 1);
    stat_add(&t->errors,
             r == REASON_TOOL_ERROR || r == REASON_RPC_ERROR || r == REASON_TASK_FAILED);
    gs_hist_add(&t->time, (until_ns - x->time.started_ns) / 1000);
}
