/* membership.c - handles the requests by which an operator changes the membership. `open` makes
 * this node ready without waiting for others, and `forget` removes a dead node. Both run on the
 * gossip thread, and respond once the result is saved and the workers use it. The requests of a
 * take-over also arrive here.
 *
 *     POST /api/v1/open[?from=]   {"node": NAME, "id": ID} of this node, once it is ready
 *     POST /api/v1/forget?node=   {"node": NAME, "id": ID} of the node that was removed */
#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/edit.h"
#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/reload.h"

#define OPEN_POLL_MS 10

struct change {
    struct gossip_call call;
    struct node_commit commit;
    struct node *node;
    struct admin_call *admin;
    struct gs_slice name; /* a node's name or id; valid until the response is sent */
    struct gs_id id;
    struct gs_id meant; /* `name`, if that has the form of an id */
    bool is_id;        /* `name` is taken as an id, so it is not compared with the names of nodes */
    size_t gone, live; /* how many nodes match `name`: those that are not live, and live ones */
    /* The result of POST /api/v1/open?from=NODE. It is GS_E_AGAIN while the policy of NODE is being
     * fetched, and the timer `poll` then asks the gossip thread again. */
    gs_err opened;
    struct gs_timer poll;
};

static void
on_adopted(struct node_commit *commit)
{
    struct change *c = GS_CONTAINER(commit, struct change, commit);
    struct json_out *j = admin_json(c->admin);

    json_kslice(j, "node", c->name);
    json_kstr(j, "id", GS_ID_TEXT_OF(&c->id));
    admin_json_send(c->admin);
    gs_free(c);
}

static void
on_changed(struct gossip_call *call)
{
    struct change *c = GS_CONTAINER(call, struct change, call);

    c->commit.done = on_adopted;
    node_commit(c->node, &c->commit);
}

static void on_poll(struct gs_timer *t);

static void
start(struct node *n, struct admin_call *admin, struct gs_slice name, struct gossip_call call)
{
    struct change *c;

    if (gs_fsm_is(&n->phase, NODE_DRAINING) || n->duty != NODE_ACTIVE) {
        admin_error(admin, 503, "GS0503", NULL, "node %s is stopping", n->config->node);
        return;
    }
    c = gs_alloc(sizeof(*c));
    *c = (struct change){ .call = call, .node = n, .admin = admin, .name = name, .id = n->id };
    gs_timer_init(&c->poll, on_poll);
    gossip_loop_call(n->peers.gossip, &c->call);
}

static void
run_open(struct gossip_call *call GS_UNUSED, struct gossip *g, uint64_t now_ms,
         uint64_t wall_ms GS_UNUSED)
{
    gossip_open(g, now_ms);
}

static void
run_open_from(struct gossip_call *call, struct gossip *g, uint64_t now_ms,
              uint64_t wall_ms GS_UNUSED)
{
    struct change *c = GS_CONTAINER(call, struct change, call);
    struct gossip_node n;

    if (c->opened == GS_E_AGAIN) {
        c->opened = gossip_opened_from(g);
        return;
    }
    c->is_id = gs_id_parse(&c->meant, c->name) == GS_E_OK;
    for (size_t at = 0; gossip_next_node(g, &at, &n);) {
        if (gossip_is_live(n.state) &&
            (c->is_id ? gs_id_eq(&n.id, &c->meant) : gs_slice_eq(n.name, c->name))) {
            c->live++;
            c->meant = n.id;
        }
    }
    c->opened = c->live == 1 ? gossip_open_from(g, now_ms, &c->meant) : GS_E_NOT_FOUND;
    if (c->opened == GS_E_OK)
        c->opened = GS_E_AGAIN;
}

static void
on_opened_from(struct gossip_call *call)
{
    struct change *c = GS_CONTAINER(call, struct change, call);

    if (c->opened == GS_E_OK) {
        c->name = gs_slice_str(c->node->config->node);
        on_changed(call);
    } else if (c->opened == GS_E_AGAIN && !gs_fsm_is(&c->node->phase, NODE_DRAINING)) {
        gs_loop_arm(c->node->loop, &c->poll, OPEN_POLL_MS);
    } else if (c->opened == GS_E_INVALID) {
        admin_error(c->admin, 400, "GS0400", "gossamer members lists the limited nodes",
                    "%.*s is a full node, and --from needs a limited one", GS_SLICE_FMT(c->name));
        gs_free(c);
    } else if (c->opened == GS_E_CONFLICT) {
        admin_error(c->admin, 409, "GS0409", "gossamer get -A",
                    "this node has policy, so it takes none from %.*s", GS_SLICE_FMT(c->name));
        gs_free(c);
    } else if (c->live == 1) {
        admin_error(c->admin, 503, "GS0503", "gossamer members",
                    "the policy of %.*s did not arrive. It may belong to another mesh",
                    GS_SLICE_FMT(c->name));
        gs_free(c);
    } else {
        admin_error(c->admin, 404, "GS0404", "gossamer members",
                    "no single node that is alive has the name or id %.*s", GS_SLICE_FMT(c->name));
        gs_free(c);
    }
}

static void
on_poll(struct gs_timer *t)
{
    struct change *c = GS_CONTAINER(t, struct change, poll);

    if (gs_fsm_is(&c->node->phase, NODE_DRAINING))
        on_opened_from(&c->call);
    else
        gossip_loop_call(c->node->peers.gossip, &c->call);
}

void
api_open(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const known[] = { "from" };
    struct gs_slice from;

    if (!params_known(c, r, known, GS_COUNT(known)))
        return;
    if (admin_query(r, "from", &from))
        start(n, c, from, (struct gossip_call){ .run = run_open_from, .done = on_opened_from });
    else
        start(n, c, gs_arena_copy(r->arena, gs_slice_str(n->config->node)),
              (struct gossip_call){ .run = run_open, .done = on_changed });
}

/* ---- forget ---- */

static void
count_match(struct change *c, const struct gossip_node *n)
{
    if (!gs_id_eq(&n->id, &c->meant) && (c->is_id || !gs_slice_eq(n->name, c->name)))
        return;
    if (gossip_is_live(n->state)) {
        c->live++;
    } else {
        c->gone++;
        c->id = n->id;
    }
}

/* Removes the one node with this name or id that is not live. A rebuilt machine has the name of its
 * dead predecessor, so live nodes do not make a name ambiguous. Runs on the gossip thread. */
static void
run_forget(struct gossip_call *call, struct gossip *g, uint64_t now_ms, uint64_t wall_ms GS_UNUSED)
{
    struct change *c = GS_CONTAINER(call, struct change, call);
    struct gossip_node n = gossip_self(g);

    if (gs_id_parse(&c->meant, c->name) == GS_E_OK)
        c->is_id = gs_id_eq(&c->meant, &n.id);
    for (size_t at = 0; gossip_next_node(g, &at, &n);)
        c->is_id = c->is_id || gs_id_eq(&c->meant, &n.id);
    n = gossip_self(g);
    count_match(c, &n);
    for (size_t at = 0; gossip_next_node(g, &at, &n);)
        count_match(c, &n);
    if (c->gone == 1 && gossip_forget(g, now_ms, &c->id) != GS_E_OK)
        c->gone = 0;
}

static void
on_forgotten(struct gossip_call *call)
{
    struct change *c = GS_CONTAINER(call, struct change, call);

    if (c->gone == 1) {
        on_changed(call);
        return;
    }
    if (c->gone > 1)
        admin_error(c->admin, 400, "GS0400", "use its id from gossamer members -o wide",
                    "%zu dead nodes have the name %.*s", c->gone, GS_SLICE_FMT(c->name));
    else if (c->live > 0)
        admin_error(c->admin, 400, "GS0400",
                    "run `gossamer node leave` on its machine, or wait until it is listed as dead",
                    "node %.*s is not dead", GS_SLICE_FMT(c->name));
    else
        admin_error(c->admin, 404, "GS0404", "gossamer members lists them", "there is no node %.*s",
                    GS_SLICE_FMT(c->name));
    gs_free(c);
}

static void
forget(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const known[] = { "node" };
    struct gs_slice name;

    if (!params_known(c, r, known, GS_COUNT(known)))
        return;
    if (!admin_query(r, "node", &name))
        admin_error(c, 400, "GS0400", "?node=NAME, or its id", "the node is missing");
    else
        start(n, c, name, (struct gossip_call){ .run = run_forget, .done = on_forgotten });
}

void
api_forget(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    edit_if_writable(n, c, r, forget);
}

/* ---- take-overs ---- */

/* A new process asks to take over. Its connection is detached from the HTTP server, and continues
 * with the protocol of mesh/node/takeover/message.h. The error below is sent only if detaching
 * fails. */
void
api_takeover(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    int fd = admin_detach(c);

    admin_error(c, 400, "GS0400", NULL, "a take-over needs a connection of its own");
    if (fd >= 0)
        n->on_takeover(n, fd);
}

/* Handles the report of a new process that was to take over from this one, but could not read its
 * configuration. The body of the request has the reason. */
void
api_takeover_failed(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_why why;

    (void)gs_refuse(&why, GS_E_INVALID, "%.*s", GS_SLICE_FMT(r->body));
    node_reload_not_taken_over(n->reload, gs_slice_str(why.text));
    admin_reply(c, 200, "text/plain", &(struct gs_buf){ NULL });
}
