/* confirm.c - asks all members whether they use a write. Each member starts as ASKED, and ends as
 * CONFIRMED, or as LAGGING with a reason for the operator. When no member is ASKED any more, the
 * caller is notified.
 *
 * ASKED ──"active", "pending"──▶ CONFIRMED
 *     │ ▲──────────── unreachable: retry after CONFIRM_RETRY_MS
 *     │ ▲──────────── "superseded": ask whether the write lost
 *     ├──any other response──▶ LAGGING
 *     ├──restarting, and not back after CONFIRM_RESTART_MS──▶ LAGGING
 *     └──dead or left──▶ LAGGING
 *
 * The caller sets the deadline. A member that has not responded by then counts as not confirmed. */
#include "mesh/node/peers/confirm.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>

#include "mesh/model/config/json.h"
#include "mesh/node/peers/peer_query.h"
#include "mesh/node/peers/peers.h"
#include "mesh/node/peers/roster.h"

#define PATH_MAX_BYTES (MUX_HEADER_BYTES_MAX)

enum member_state { MEMBER_ASKED, MEMBER_CONFIRMED, MEMBER_LAGGING };

struct member {
    struct peer_query call;
    struct gs_timer retry;
    struct confirm *confirm;
    struct gs_id id;
    struct gs_addr mesh;
    char *name;
    char why[256]; /* why the member is LAGGING */
    enum member_state state;
    /* The member has a higher version of the object, so the next request asks whether our write has
     * lost against a concurrent one. */
    bool superseded;
    /* The member is a limited node, which has joined with an invite. Its reports that a write has
     * lost are ignored. */
    bool is_limited;
};

struct confirm {
    struct gs_list link; /* in node->peers.confirming */
    struct peers *peers;
    struct confirm_options o;
    /* The paths of the two requests to a member. The second request asks whether the write has lost
     * against another write. lost_path is empty if members are not asked that. */
    struct gs_buf path, lost_path;
    /* The confirm_key() of a write that has lost against a concurrent write; 0: none. */
    uint64_t lost;
    struct member *members;
    size_t count, open; /* `open` counts the members whose state is still ASKED */
    bool owned;         /* the list is about this node's own records */
    uint64_t began_ms, until_ms;
    struct gs_defer report;
};

static void
on_report(struct gs_defer *d)
{
    struct confirm *c = GS_CONTAINER(d, struct confirm, report);

    c->o.done(c->o.arg);
}

static void
settle(struct member *m, enum member_state state, const char *why)
{
    struct confirm *c = m->confirm;

    GS_ASSERT(m->state == MEMBER_ASKED);
    GS_ASSERT(c->open > 0);
    m->state = state;
    (void)snprintf(m->why, sizeof(m->why), "%s", why);
    gs_loop_disarm(c->peers->loop, &m->retry);
    if (--c->open == 0)
        gs_loop_defer(c->peers->loop, &c->report);
}

/* ---- one member ---- */

static void
ask(struct member *m)
{
    struct confirm *c = m->confirm;
    uint64_t now_ms = c->peers->loop->now_ms;
    uint64_t left_ms = c->until_ms > now_ms ? c->until_ms - now_ms : 0;

    peer_query_ask(c->peers->calls, &m->call, &m->id, &m->mesh,
                   gs_buf_slice(m->superseded ? &c->lost_path : &c->path),
                   left_ms + PEER_QUERY_GRACE_MS);
}

static void
on_retry(struct gs_timer *t)
{
    ask(GS_CONTAINER(t, struct member, retry));
}

static void
read_response(struct member *m)
{
    GS_ARENA_LOCAL(arena, 1024);
    const char *lost;
    struct confirm *c = m->confirm;
    const struct tree *root = tree_from_json(gs_buf_slice(&m->call.body), &arena);

    gs_buf_fini(&m->call.body);
    lost = tree_text(root, "key");
    if (lost && !m->is_limited)
        c->lost = confirm_key(gs_slice_str(lost));
    if (!tree_is(root, "state", "active") && !tree_is(root, "state", "pending")) {
        settle(m, MEMBER_LAGGING, tree_text_or(root, "why", "sent an invalid response"));
    } else if (!m->superseded && !m->is_limited && c->lost_path.len > 0 &&
               tree_find(root, "superseded")) {
        m->superseded = true;
        gs_loop_arm(c->peers->loop, &m->retry, 1);
    } else {
        settle(m, MEMBER_CONFIRMED, "");
    }
}

/* Has this member been restarting for so long that the confirmation should stop waiting? That is
 * safe, because a restarting node gets the write before it becomes ready. */
static bool
restarts_too_long(const struct member *m)
{
    const struct confirm *c = m->confirm;
    const struct roster_node *r = roster_find(c->peers->members, &m->id);

    return r && r->restarting && c->peers->loop->now_ms - c->began_ms >= CONFIRM_RESTART_MS;
}

static void
on_response(struct peer_query *call)
{
    struct member *m = GS_CONTAINER(call, struct member, call);
    struct confirm *c = m->confirm;

    if (m->state != MEMBER_ASKED)
        return;
    if (call->status == 200) {
        read_response(m);
        return;
    }
    (void)snprintf(m->why, sizeof(m->why), "%s", call->why);
    if (restarts_too_long(m))
        settle(m, MEMBER_LAGGING,
               "is restarting, and will apply the change before it accepts requests");
    else if (call->status != PEER_QUERY_REPLACED &&
             c->peers->loop->now_ms + CONFIRM_RETRY_MS < c->until_ms &&
             peer_queries_open(c->peers->calls))
        gs_loop_arm(c->peers->loop, &m->retry, CONFIRM_RETRY_MS);
    else
        settle(m, MEMBER_LAGGING, call->why);
}

/* Returns why this member can no longer confirm, or NULL if it still can. A restarting member can
 * confirm policy once it is back. But for this node's own records (c->owned), the member must
 * confirm that its requests have ended, and a new process cannot confirm that for the former one.
 * So only in that case do we give up on a restarting member. */
static const char *
why_never(const struct confirm *c, const struct gossip_node *g)
{
    if (g->state == GOSSIP_LEFT)
        return "has left the mesh";
    if (g->state == GOSSIP_DEAD)
        return "has died";
    return g->restarting && c->owned ? "is restarting" : NULL;
}

void
confirm_on_member(struct peers *peers, const struct gossip_node *g)
{
    GS_LIST_EACH_ENTRY(struct confirm, c, &peers->confirming, link) {
        const char *why = why_never(c, g);

        for (size_t i = 0; why && i < c->count; i++) {
            struct member *m = &c->members[i];

            if (m->state != MEMBER_ASKED || !gs_id_eq(&m->id, &g->id))
                continue;
            peer_query_cancel(&m->call);
            settle(m, MEMBER_LAGGING, why);
        }
    }
}

/* ---- all members ---- */

static bool
can_be_asked(const struct confirm_options *o, const struct roster_node *r, struct gs_addr *mesh)
{
    if (!gossip_is_live(r->state) || (o->owner && r->restarting))
        return false;
    if (!o->owner && r->is_in_other_site) /* it does not use our policy */
        return false;
    return r->inbound.len > 0 && gs_addr_parse(mesh, r->inbound, NULL) == GS_E_OK;
}

static size_t
count_members(const struct peers *peers, const struct confirm_options *o)
{
    const struct roster_node *r;
    struct gs_addr mesh;
    size_t count = 0;

    for (size_t at = 0; roster_next(peers->members, &at, &r);)
        count += can_be_asked(o, r, &mesh);
    return count;
}

static void
list_members(struct confirm *c, const struct confirm_options *o)
{
    const struct roster_node *r;
    struct gs_addr mesh;

    c->members = gs_calloc(c->count, sizeof(*c->members));
    for (size_t at = 0, i = 0; roster_next(c->peers->members, &at, &r);) {
        struct member *m;

        if (!can_be_asked(o, r, &mesh))
            continue;
        m = &c->members[i++];
        m->call.done = on_response;
        m->call.is_slow = true;
        m->confirm = c;
        m->id = r->id;
        m->is_limited = terms_are_limited(&r->terms);
        m->call.invite = terms_share(&r->terms);
        m->mesh = mesh;
        (void)snprintf(m->why, sizeof(m->why), "did not respond on port %u/tcp", mesh.port);
        m->name = gs_slice_dup(r->name);
        gs_timer_init(&m->retry, on_retry);
    }
}

/* Builds the paths of the two requests. The members are asked to wait a little less than this node
 * does, so that their responses arrive in time. */
static void
write_path(struct confirm *c)
{
    uint64_t wait = c->o.wait_ms;

    wait = wait > 4 * PEER_QUERY_GRACE_MS ? wait - PEER_QUERY_GRACE_MS : wait - wait / 4;
    gs_buf_init(&c->path, PATH_MAX_BYTES);
    (void)gs_buf_printf(&c->path, "/api/v1/confirm?wait=%llu", (unsigned long long)wait);
    if (c->o.owner)
        (void)gs_buf_printf(&c->path, "&owner=%s", GS_ID_TEXT_OF(c->o.owner));
    if (c->o.answered)
        (void)gs_buf_put_str(&c->path, "&until=answered");
    if (c->o.named)
        (void)gs_buf_put_str(&c->path, "&named=1");
    (void)gs_buf_put_str(&c->path, "&list=");
    confirm_list_put(&c->path, c->o.items, c->o.count);
    gs_buf_init(&c->lost_path, PATH_MAX_BYTES);
    if (c->o.contents) {
        (void)gs_buf_put_str(&c->lost_path, "/api/v1/lost?list=");
        confirm_list_put(&c->lost_path, c->o.contents, c->o.count);
    }
    /* The caller owns these, and may free them after confirm_start(). */
    c->o.items = c->o.contents = NULL;
    c->o.owner = NULL;
    GS_ASSERT(!c->path.failed);
}

struct confirm *
confirm_start(struct peers *peers, const struct confirm_options *o)
{
    size_t count = peers->calls && o->wait_ms > 0 && o->count > 0 ? count_members(peers, o) : 0;
    struct confirm *c;

    if (count == 0)
        return NULL;
    c = gs_zalloc(sizeof(*c));
    c->peers = peers;
    c->o = *o;
    c->count = c->open = count;
    c->owned = o->owner != NULL;
    c->began_ms = peers->loop->now_ms;
    c->until_ms = c->began_ms + o->wait_ms;
    gs_list_push_back(&peers->confirming, &c->link);
    gs_defer_init(&c->report, on_report);
    write_path(c);
    list_members(c, o);
    for (size_t i = 0; i < count; i++)
        ask(&c->members[i]);
    return c;
}

void
confirm_free(struct confirm *c)
{
    if (!c)
        return;
    for (size_t i = 0; i < c->count; i++) {
        peer_query_fini(&c->members[i].call);
        gs_loop_disarm(c->peers->loop, &c->members[i].retry);
        gs_free(c->members[i].name);
    }
    gs_defer_cancel(&c->report);
    gs_list_remove(&c->link);
    gs_buf_fini(&c->path);
    gs_buf_fini(&c->lost_path);
    gs_free(c->members);
    gs_free(c);
}

/* ---- results ---- */

size_t
confirm_asked(const struct confirm *c)
{
    return c ? c->count : 0;
}

size_t
confirm_confirmed(const struct confirm *c)
{
    size_t count = 0;

    for (size_t i = 0; c && i < c->count; i++)
        count += c->members[i].state == MEMBER_CONFIRMED;
    return count;
}

bool
confirm_is_lost(const struct confirm *c, struct gs_slice key)
{
    return c && c->lost != 0 && c->lost == confirm_key(key);
}

bool
confirm_next_lagging(const struct confirm *c, size_t *at, struct gs_slice *name, const char **why)
{
    while (c && *at < c->count) {
        const struct member *m = &c->members[(*at)++];

        if (m->state == MEMBER_CONFIRMED)
            continue;
        *name = gs_slice_str(m->name);
        *why = m->why;
        return true;
    }
    return false;
}
