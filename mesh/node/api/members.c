/* members.c - lists the nodes of the mesh, and makes this node leave it.
 *
 *     GET  /api/v1/members       {"members": [...], "standing": "open", "missing": []}
 *     POST /api/v1/leave         {"left": true, ...} once others are informed; the node then stops
 *
 * A row combines two sources. The roster, on the control thread, has what each node publishes about
 * itself. The state and the round-trip time come from a view of the gossip core, which is fetched
 * from the gossip thread. */
#include <math.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/workload.h>

#include "mesh/node/api/params.h"
#include "mesh/node/api/server.h"
#include "mesh/node/host/build_text.h"
#include "mesh/model/config/config.h"
#include "mesh/node/peers/core_view.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"

struct asking {
    struct core_view view;
    struct node *node;
    struct admin_call *call;
    bool has_sites; /* the rows name their site */
};

/* ---- rows ---- */

struct row {
    const struct roster_node *n;
    const struct core_view_node *v; /* from the gossip core; NULL if that has stopped */
};

static int
compare_rows(const void *a, const void *b)
{
    const struct row *x = a, *y = b;

    return gs_slice_cmp(x->n->name, y->n->name)
               ?: memcmp(x->n->id.bytes, y->n->id.bytes, GS_ID_BYTES);
}

/* Returns the members, sorted by name; the caller frees the array. The roster follows the gossip
 * core by events, so the two can differ for a moment. A node that only one of them has is left
 * out. */
static struct row *
list_rows(const struct asking *a, size_t *count)
{
    const struct roster_node *n;
    struct row *rows;
    size_t all = 0;

    *count = 0;
    for (size_t at = 0; roster_next(a->node->peers.members, &at, &n);)
        all++;
    rows = gs_calloc(all + 1, sizeof(*rows));
    for (size_t at = 0; roster_next(a->node->peers.members, &at, &n);) {
        const struct core_view_node *v = core_view_find(&a->view, &n->id);

        if (v || a->view.stopped)
            rows[(*count)++] = (struct row){ n, v };
    }
    if (*count > 1)
        qsort(rows, *count, sizeof(*rows), compare_rows);
    return rows;
}

static enum gossip_state
state_of(const struct row *r)
{
    return r->v ? r->v->state : r->n->state;
}

static void
rtt_json(struct json_out *j, const struct row *r)
{
    json_kdouble(j, "rtt_ms",
                 r->v && r->v->rtt_us > 0 ? (double)r->v->rtt_us / 1000
                                          : NAN); /* not measured yet */
}

/* ---- members ---- */

static void
identity_json(struct json_out *j, struct gs_slice name, const struct gs_id *id,
              const struct gs_addr *address, enum gossip_state state, uint64_t since_ms)
{
    json_kslice(j, "name", name);
    json_kstr(j, "id", GS_ID_TEXT_OF(id));
    json_kstr(j, "address", GS_ADDR_TEXT_OF(address));
    json_kstr(j, "state", gossip_state_name(state));
    json_kdouble(j, "since", (double)since_ms / 1000);
}

static void
invite_json(struct json_out *j, const struct terms *t)
{
    struct gs_slice rest = t->services, service;

    if (!terms_are_limited(t))
        return;
    json_kobj(j, "invite");
    json_kslice(j, "name", t->name);
    json_ku64(j, "nodes", t->nodes);
    json_karr(j, "runs");
    while (t->services.len > 0 && gs_slice_cut(&rest, ',', &service))
        json_slice(j, service);
    json_arr_end(j);
    json_obj_end(j);
}

/* Writes since when the node has been drained, and which Maintenance object drains it. */
static void
drain_json(struct json_out *j, const struct node *n, struct gs_slice name, const struct gs_id *id)
{
    char object[POLICY_KEY_TEXT], text[GS_ID_TEXT];
    struct model_drain d;
    bool has_name =
        roster_means(n->peers.members, name, name, id) && !model_node_is_far(n->model, id);
    bool drained = (has_name && model_find_drain(n->model, name, &d)) ||
                   model_find_drain(n->model, gs_slice_str(gs_id_text(id, text)), &d);

    json_kdouble(j, "drained_since", drained ? (double)d.since_ms / 1000 : NAN);
    json_karr(j, "maintenance");
    if (drained) {
        (void)snprintf(object, sizeof(object), "%.*s/%.*s", GS_SLICE_FMT(d.ns),
                       GS_SLICE_FMT(d.name));
        json_str(j, object);
    }
    json_arr_end(j);
}

static bool
has_twin(const struct node *n)
{
    const struct roster_node *other;

    for (size_t at = 0; roster_next(n->peers.members, &at, &other);) {
        if (other->shares_name && !other->is_in_other_site &&
            gs_slice_eq(other->name, gs_slice_str(n->config->node)))
            return true;
    }
    return false;
}

static void
self_json(struct json_out *j, const struct asking *a)
{
    const struct node *n = a->node;

    json_obj(j);
    identity_json(j, gs_slice_str(n->config->node), &n->id, &n->gossip_addr,
                  a->view.stopped ? GOSSIP_LEFT : GOSSIP_ALIVE,
                  gs_clock_wall_ms() - (n->loop->now_ms - n->started_ms));
    json_kdouble(j, "rtt_ms", 0);
    json_ku64(j, "incarnation", a->view.incarnation);
    json_kstr(j, "version", build_version());
    json_kstr(j, "commit", build_commit());
    json_ku64(j, "services", snapshot_current(n->hub)->workloads->services.count);
    json_ku64(j, "config", snapshot_current(n->hub)->seq);
    json_kslice(j, "zone", model_own_zone(n->model));
    if (a->has_sites)
        json_kstr(j, "site", n->config->site);
    json_kstr(j, "inbound", n->proxy ? GS_ADDR_TEXT_OF(&n->config->proxy.inbound) : NULL);
    json_kbool(j, "restarting", a->view.restarting);
    drain_json(j, n, gs_slice_str(n->config->node), &n->id);
    invite_json(j, &n->config->invite);
    json_kbool(j, "twin", has_twin(n));
    json_kbool(j, "self", true);
    json_obj_end(j);
}

static void
member_json(struct json_out *j, const struct asking *a, const struct row *r)
{
    const struct roster_node *n = r->n;
    /* For a node that is dead or has left, take the time from the gossip core, which keeps it
     * across restarts of this node. */
    bool gone = r->v && r->v->state >= GOSSIP_DEAD;

    json_obj(j);
    identity_json(j, n->name, &n->id, &n->address, state_of(r),
                  gone ? r->v->since_ms : n->since_ms);
    rtt_json(j, r);
    json_ku64(j, "incarnation", r->v ? r->v->incarnation : n->incarnation);
    if (n->has_meta) {
        json_kslice(j, "version", n->version);
        json_kslice_optional(j, "commit", n->commit);
        json_ku64(j, "services", n->services);
        json_kslice(j, "zone", n->zone);
        json_kslice_optional(j, "inbound", n->inbound);
    }
    if (a->has_sites)
        json_kstr(j, "site", n->site);
    json_kbool(j, "restarting", r->v ? r->v->restarting : n->restarting);
    drain_json(j, a->node, n->name, &n->id);
    invite_json(j, &n->terms);
    json_kbool(j, "twin", n->shares_name);
    json_kbool(j, "self", false);
    json_obj_end(j);
}

static void
on_members(struct core_view *v)
{
    struct asking *a = GS_CONTAINER(v, struct asking, view);
    struct gs_slice self = gs_slice_str(a->node->config->node);
    bool told = false;
    char mesh[9];
    struct json_out *j;
    struct row *rows;
    size_t count;

    a->has_sites = model_has_sites(a->node->model);
    rows = list_rows(a, &count);
    j = admin_json(a->call);
    json_karr(j, "members");
    /* The rows lack this node, so insert it where its name belongs. */
    for (size_t i = 0; i <= count; i++) {
        if (!told && (i == count || gs_slice_cmp(rows[i].n->name, self) >= 0)) {
            self_json(j, a);
            told = true;
        }
        if (i < count)
            member_json(j, a, &rows[i]);
    }
    json_arr_end(j);
    json_kstr(j, "standing", v->ready ? "open" : "closed");
    (void)snprintf(mesh, sizeof(mesh), "%08x", v->mesh);
    json_kstr(j, "mesh", v->mesh ? mesh : NULL);
    json_karr(j, "missing");
    json_arr_end(j);
    gs_free(rows);
    admin_json_send(a->call);
    core_view_fini(&a->view);
    gs_free(a);
}

void
api_members(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    struct asking *a = gs_zalloc(sizeof(*a));

    a->node = n;
    a->call = c;
    core_view_get(&n->peers, &a->view, on_members);
}

/* ---- leave ---- */

struct leaving {
    struct node *node;
    struct admin_call *call;
    uint64_t started_ns;
};

static void
on_left(void *arg, bool has_left)
{
    struct leaving *l = arg;
    struct json_out *j;

    gs_loop_clock(l->node->loop);
    j = admin_json(l->call);
    json_kbool(j, "left", has_left);
    if (!has_left && roster_have_all_left(l->node->peers.members))
        json_kbool(j, "last", true);
    if (node_has_cut(l->node))
        json_kbool(j, "cut", true);
    json_kstr(j, "node", l->node->config->node);
    json_kdouble(j, "ms", (double)(l->node->loop->now_ns - l->started_ns) / 1e6);
    admin_json_send(l->call);
    gs_free(l);
}

void
api_leave(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct leaving *l;

    if (!params_known(c, r, NULL, 0))
        return;
    if (gs_fsm_is(&n->phase, NODE_DRAINING) || n->duty != NODE_ACTIVE) {
        admin_error(c, 503, "GS0503", "wait until it has stopped", "node %s is stopping already",
                    n->config->node);
        return;
    }
    l = gs_zalloc(sizeof(*l));
    l->node = n;
    l->call = c;
    l->started_ns = n->loop->now_ns;
    node_leave(n, on_left, l);
}
