/* debug.c - changes the log level of the running node, and blocks other nodes so that a test can
 * simulate a network partition. These routes exist only on the unix socket, and blocking needs
 * `gossamer run --allow-faults`.
 *
 *     POST /api/v1/debug/block?node=NAME|ID                   {"blocks": [all blocked nodes]}
 *     POST /api/v1/debug/unblock?node=NAME|ID or ?all=true    the same
 *     GET  /api/v1/debug/blocks                               the same
 *     POST /api/v1/debug/log?level=debug[&for=10m] or ?reset=true
 *                                                     {"log": [{level, configured, left_s}]}
 *     GET  /api/v1/debug/log                                  the same */
#include <math.h>

#include <gossamer/base/json_out.h>
#include <gossamer/base/problem.h>

#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/node/faults.h"
#include "mesh/node/host/log_level.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"

#define NAMES_MAX 256 /* the most names that are compared for a "did you mean" hint */
#define FOR_MS_MAX (24 * 3600 * 1000)

static bool
are_allowed(struct node *n, struct admin_call *c)
{
    if (n->faults)
        return true;
    admin_error(c, 403, "GS0403", "start it with gossamer run --allow-faults, for a test",
                "node %s was not started with --allow-faults", n->config->node);
    return false;
}

/* ---- nodes ---- */

static void
refuse_name(struct node *n, struct admin_call *c, const struct admin_request *r,
            struct gs_slice text)
{
    const char *names[NAMES_MAX];
    const struct roster_node *at;
    const char *near;
    size_t count = 0;

    if (gs_slice_eq(text, gs_slice_str(n->config->node))) {
        admin_error(c, 400, "GS0400", "name another node; gossamer members lists them",
                    "%s is this node", n->config->node);
        return;
    }
    for (size_t i = 0; count < NAMES_MAX && roster_next(n->peers.members, &i, &at);)
        names[count++] = gs_arena_strdup(r->arena, at->name);
    near = gs_did_you_mean(text.ptr, text.len, names, count);
    admin_error(c, 404, "GS0404",
                near ? gs_arena_printf(r->arena, "did you mean %s?", near)
                     : "gossamer members lists them",
                "there is no other node %.*s", GS_SLICE_FMT(text));
}

/* Returns the member that ?node= names, or NULL after it has sent an error. If several members have
 * that name, the live one is chosen. If that does not single out one member, it is an error. */
static const struct roster_node *
find_node(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    const struct roster_node *at, *found = NULL;
    struct gs_slice text;
    unsigned up = 0, all = 0;

    if (!admin_query(r, "node", &text) || text.len == 0) {
        admin_error(c, 400, "GS0400", "add ?node=NAME, or its id", "no node is named");
        return NULL;
    }
    for (size_t i = 0; roster_next(n->peers.members, &i, &at);) {
        bool is_up = gossip_is_live(at->state);

        if (!roster_means(n->peers.members, text, at->name, &at->id))
            continue;
        all++;
        if (!found || (is_up && up == 0))
            found = at;
        up += is_up;
    }
    if (up > 1 || (up == 0 && all > 1)) {
        admin_error(c, 409, "GS0409", "use its id from gossamer members -o wide",
                    "%u nodes have the name %.*s", up > 1 ? up : all, GS_SLICE_FMT(text));
        return NULL;
    }
    if (!found)
        refuse_name(n, c, r, text);
    return found;
}

/* ---- responses ---- */

static void
answer_blocks(struct node *n, struct admin_call *c)
{
    struct json_out *j = admin_json(c);

    json_karr(j, "blocks");
    for (size_t i = 0; n->faults && i < n->faults->count; i++) {
        const struct fault *f = &n->faults->items[i];

        json_obj(j);
        json_kstr(j, "node", f->name);
        json_kstr(j, "id", GS_ID_TEXT_OF(&f->id));
        json_kdouble(j, "since", (double)f->since_ms / 1000);
        json_obj_end(j);
    }
    json_arr_end(j);
    json_kbool(j, "allowed", n->faults != NULL);
    json_karr(j, "missing");
    json_arr_end(j);
    admin_json_send(c);
}

/* ---- requests ---- */

void
api_debug_blocks(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    if (params_known(c, r, NULL, 0))
        answer_blocks(n, c);
}

void
api_debug_block(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const names[] = { "node" };
    const struct roster_node *which;

    if (!are_allowed(n, c) || !params_known(c, r, names, GS_COUNT(names)))
        return;
    which = find_node(n, c, r);
    if (!which)
        return;
    if (faults_block(n->faults, which) == GS_E_OK)
        answer_blocks(n, c);
    else
        admin_error(c, 409, "GS0409", "gossamer debug unblock --all",
                    "%zu nodes are blocked already", n->faults->count);
}

/* Returns the block that ?node= names, or NULL after it has sent an error. It compares with the
 * name that the node had when it was blocked, because the mesh may have forgotten the node
 * since. */
static struct fault *
find_blocked(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice text;

    if (!admin_query(r, "node", &text) || text.len == 0) {
        admin_error(c, 400, "GS0400", "?node=NAME, or ?all=true", "no node was named");
        return NULL;
    }
    GS_VEC_EACH(struct fault, f, n->faults) {
        if (roster_means(n->peers.members, text, gs_slice_str(f->name), &f->id))
            return f;
    }
    admin_error(c, 404, "GS0404", "gossamer debug blocks lists the blocked nodes",
                "%.*s is not blocked", GS_SLICE_FMT(text));
    return NULL;
}

void
api_debug_unblock(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const names[] = { "node", "all" };
    struct fault *which = NULL;
    bool all = false;

    if (!are_allowed(n, c) || !params_known(c, r, names, GS_COUNT(names)) ||
        !params_switch(c, r, "all", &all))
        return;
    if (all && admin_query(r, "node", &(struct gs_slice){ NULL })) {
        admin_error(c, 400, "GS0400", NULL, "give either node or all");
        return;
    }
    if (!all && !(which = find_blocked(n, c, r)))
        return;
    while (all && n->faults->count > 0)
        faults_unblock(n->faults, n->faults->items);
    if (which)
        faults_unblock(n->faults, which);
    answer_blocks(n, c);
}

/* ---- the log ---- */

static void
answer_log(struct node *n, struct admin_call *c)
{
    struct log_level_now now = log_level_now(n->log);
    struct json_out *j = admin_json(c);

    json_karr(j, "log");
    json_obj(j);
    json_kstr(j, "level", log_level_name(now.level));
    json_kstr(j, "configured", log_level_name(now.configured));
    json_kdouble(j, "left_s", now.left_ms > 0 ? (double)now.left_ms / 1000 : NAN);
    json_obj_end(j);
    json_arr_end(j);
    json_karr(j, "missing");
    json_arr_end(j);
    admin_json_send(c);
}

void
api_debug_log(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    if (params_known(c, r, NULL, 0))
        answer_log(n, c);
}

void
api_debug_log_set(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const names[] = { "level", "for", "reset" };
    static const struct value_type word = { .kind = VALUE_WORD, .words = LOG_LEVELS };
    static const struct value_type time = { .kind = VALUE_DURATION, .min = 1, .max = FOR_MS_MAX };
    struct gs_slice text;
    uint32_t level = GS_LOG_INFO;
    uint64_t for_ms = 0;
    bool reset = false;

    if (!params_known(c, r, names, GS_COUNT(names)) || !params_switch(c, r, "reset", &reset) ||
        !params_value(c, r, "level", &word, &level) || !params_value(c, r, "for", &time, &for_ms))
        return;
    if (reset == admin_query(r, "level", &text)) {
        admin_error(c, 400, "GS0400", "?level=" LOG_LEVELS "[&for=10m], or ?reset=true",
                    "either level or reset is needed");
        return;
    }
    if (reset)
        log_level_reset(n->log);
    else
        log_level_set(n->log, (enum gs_log_level)level, for_ms);
    answer_log(n, c);
}
