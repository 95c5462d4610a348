/* check_mesh.c - finds problems between the nodes: a wrong key, a node that is alone or a clone, a
 * wrong clock, and policy that differs or is not in use. The command line reports dead and suspect
 * members itself, from /api/v1/members. */
#include "mesh/node/api/check/check_parts.h"

#include <inttypes.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/map.h>
#include <gossamer/crypto.h>

#include "mesh/model/config/config.h"
#include "mesh/model/admin/effect.h"
#include "mesh/node/location.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/core_view.h"
#include "mesh/node/peers/ports.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/identity/identity.h"

/* A "clock.ahead" event in the journal counts for this long, because a clock that was wrong so
 * recently probably still is. */
#define CLOCK_NEWS_S 3600
#define DIGEST_BYTES_MAX (8u << 20)

/* ---- gossip ---- */

static bool
clock_is_ahead(const struct journal *j)
{
    struct journal_line line;

    for (uint64_t at = 0; journal_next(j, &at, &line);) {
        if (line.time_ms + CLOCK_NEWS_S * 1000 > gs_clock_wall_ms() &&
            gs_slice_contains(line.json, "\"event\":\"clock.ahead\""))
            return true;
    }
    return false;
}

#define UNKNOWN_KEY_MS 30000

static bool
sees_another_key(const struct node *n, const struct core_view *v)
{
    uint64_t last_ms = v->counters.unknown_key_ms;

    return last_ms > 0 && n->loop->now_ms < last_ms + UNKNOWN_KEY_MS;
}

static bool
is_alone(const struct core_view *v)
{
    const uint32_t *nodes = v->counters.nodes;

    return nodes[GOSSIP_ALIVE] + nodes[GOSSIP_SUSPECT] == 0 &&
           v->other_seeds + nodes[GOSSIP_UNKNOWN] > 0;
}

/* Is there a node that accepts TCP connections for gossip, but does not respond to UDP? A node with
 * another key behaves like that. */
static bool
is_ignored(const struct ports *ports)
{
    const struct ports_node *to;

    for (size_t i = 0; (to = ports_at(ports, i)); i++) {
        if (to->results[PORT_GOSSIP_TCP] == PORT_OPEN &&
            to->results[PORT_GOSSIP_UDP] == PORT_SILENT)
            return true;
    }
    return false;
}

bool
check_key_put(struct check_lines *l, const struct node *n, const struct core_view *v,
              const struct ports *ports)
{
    const char *copy_key =
        "run `gossamer keys export` on a member, and `sudo gossamer install --key FILE` here";
    bool is_new = v->count == 0;

    if (terms_are_limited(&n->config->invite))
        copy_key = "look for this invite in `gossamer invites` on a full node; it must be open";
    /* If a node of another mesh was seen recently, put_collisions() reports that instead. */
    if (!is_alone(v) || n->loop->now_ms < n->collisions.other_until_ms)
        return false;
    if (sees_another_key(n, v))
        check_put(l, "network", "key", is_new ? CHECK_ERROR : CHECK_WARNING, copy_key,
                  "the key of this node %s wrong or retired: it is alone, and receives gossip with "
                  "another key",
                  is_new ? "is probably" : "may be");
    else if (is_new && is_ignored(ports))
        check_put(l, "network", "key", CHECK_ERROR, copy_key,
                  "the key of this node may be wrong or retired: it is alone, and a node of "
                  "gossip.join accepts connections but does not respond");
    else
        return false;
    return true;
}

void
check_alone_put(struct check_lines *l, const struct node *n, const struct core_view *v,
                const struct ports *ports)
{
    /* If other nodes refuse this one because its invite already has all the nodes that it allows,
     * check_identity_put() reports that instead. */
    if (n->loop->now_ms < n->identity->no_room_ms)
        return;
    if (is_alone(v) && n->loop->now_ms >= n->collisions.other_until_ms)
        check_put(
            l, "mesh", "alone", CHECK_WARNING,
            v->ready || is_ignored(ports) || terms_are_limited(&n->config->invite)
                ? "check gossip.join, and that the firewall allows its port for UDP and TCP"
                : "start another node; only if the mesh has no other node: gossamer node open",
            "this node is alone: no node of gossip.join%s responds",
            v->count == 0 ? "" : " and no former member");
    else if (v->lacks_majority && !is_alone(v))
        check_put(
            l, "mesh", "majority", CHECK_WARNING,
            "start more of these nodes; only if they have never been a mesh: gossamer node open",
            "new nodes create a mesh when more than half of the nodes in gossip.join "
            "respond, but only %zu of %zu do",
            v->quorum.responded, v->quorum.nodes);
}

static void
put_addresses(struct check_lines *l, const struct node *n)
{
    const struct gs_addr *translated = location_translated(n->location);
    const char *name = location_unresolved(n->location);

    if (name)
        check_put(l, "mesh", "join", CHECK_WARNING,
                  "correct the name, or the DNS settings of this machine",
                  "cannot resolve %s of gossip.join", name);
    if (translated)
        check_put(l, "mesh", "address", CHECK_WARNING, "behind NAT, set gossip.advertise",
                  "this node announces %s, but another node sees it at %s",
                  GS_ADDR_TEXT_OF(&n->gossip_addr), GS_ADDR_TEXT_OF(translated));
}

static void
put_collisions(struct check_lines *l, const struct node *n, const struct core_view *v)
{
    const struct collisions *c = &n->collisions;

    if (n->loop->now_ms < c->other_until_ms)
        check_put(l, "mesh", "id", CHECK_ERROR,
                  "correct gossip.join; to merge both meshes, see gossamer node new-mesh --help",
                  "the node at %s belongs to another mesh: its mesh id is %08" PRIx32
                  ", ours is %08" PRIx32,
                  GS_ADDR_TEXT_OF(&c->other_node), c->other_mesh, v->mesh);
    if (c->id_lost)
        check_put(
            l, "mesh", "clone", CHECK_ERROR,
            "stop this node, delete node.key in its state_dir, and start it",
            "this node is a clone of the one at %s, and is out of the mesh until it has a new id",
            GS_ADDR_TEXT_OF(&c->original));
    else if (n->loop->now_ms < c->clone_until_ms)
        check_put(l, "mesh", "clone", CHECK_WARNING, "leave state_dir out of machine images",
                  "the node at %s was a clone of the one at %s, and had to give up its id",
                  GS_ADDR_TEXT_OF(&c->clone), GS_ADDR_TEXT_OF(&c->original));
}

static void
put_sites(struct check_lines *l, const struct node *n)
{
    struct check_names others = { .count = 0 };
    bool has_full_node = !terms_are_limited(&n->config->invite);
    const struct roster_node *m;
    GS_MAP_LOCAL(seen, 0);

    for (size_t at = 0; roster_next(n->peers.members, &at, &m);) {
        if (m->state == GOSSIP_LEFT)
            continue;
        if (m->is_in_other_site && !gs_map_put(&seen, gs_slice_str(m->site), &others))
            check_names_add(&others, "%s", m->site);
        has_full_node |= !m->is_in_other_site && !terms_are_limited(&m->terms);
    }
    if (others.count == 0)
        return;
    if (!has_full_node)
        check_put(l, "mesh", "sites", CHECK_WARNING,
                  "if the site was renamed, this node needs a new invite",
                  "the site %s has no full node, so nobody can change its policy; the mesh also "
                  "has %s",
                  n->config->site, check_names_text(&others));
    else
        check_put(l, "mesh", "sites", CHECK_OK, NULL,
                  "this node follows the policy of the site %s; the mesh also has %s",
                  n->config->site, check_names_text(&others));
}

static void
put_incompatible(struct check_lines *l, const struct node *n)
{
    struct check_names names = { .count = 0 };
    const struct roster_node *m;

    for (size_t at = 0; roster_next(n->peers.members, &at, &m);) {
        if (m->is_incompatible && gossip_is_live(m->state))
            check_names_add(&names, "%.*s", GS_SLICE_FMT(m->name));
    }
    if (names.count > 0)
        check_put(l, "mesh", "incompatible", CHECK_WARNING, "upgrade those nodes",
                  "these nodes run a build that is incompatible with this one: %s",
                  check_names_text(&names));
}

static void
put_exports(struct check_lines *l, const struct node *n)
{
    struct check_names unshared = { .count = 0 };
    struct gs_slice ns, name;

    for (size_t at = 0; model_next_unshared(n->model, &at, &ns, &name);)
        check_names_add(&unshared, "%.*s.%.*s", GS_SLICE_FMT(name), GS_SLICE_FMT(ns));
    if (unshared.count > 0)
        check_put(
            l, "mesh", "exports", CHECK_WARNING,
            "export it there too, with the same port: kubectl label service NAME " SITE_EXPORT_LABEL
            "=true, or export: true on a VM",
            "another site has %s, but does not export it on our port, so no call crosses",
            check_names_text(&unshared));
}

void
check_membership_put(struct check_lines *l, const struct node *n, const struct core_view *v)
{
    put_addresses(l, n);
    put_collisions(l, n, v);
    put_incompatible(l, n);
    put_sites(l, n);
    put_exports(l, n);
}

void
check_mesh_put(struct check_lines *l, const struct node *n, const struct core_view *v)
{
    if (sees_another_key(n, v) && !is_alone(v))
        check_put(l, "mesh", "packets", CHECK_WARNING,
                  "compare the mesh key on both machines: gossamer node identity",
                  "another node has a different gossip key. Its key file is wrong or outdated, or "
                  "it is banned");
    if (clock_is_ahead(n->journal))
        check_put(l, "mesh", "clocks", CHECK_WARNING, "gossamer events",
                  "the clock of a node is wrong: the event clock.ahead names the node");
}

/* ---- policy ---- */

void
check_digest(const struct node *n, char out[CHECK_DIGEST_TEXT])
{
    struct model_object_status s;
    struct gs_digest digest;
    GS_BUF_LOCAL(bytes, DIGEST_BYTES_MAX);

    for (size_t at = 0; model_next_object_status(n->model, &at, &s);) {
        /* For an object that Kubernetes owns, hash the content instead of the version. A node
         * outside the cluster, such as a VM, has a copy of the object with the same content but
         * another version. */
        if (s.cluster_hash != 0)
            (void)gs_buf_printf(&bytes, "%.*s %" PRIx64 "\n", GS_SLICE_FMT(s.key), s.cluster_hash);
        else if (s.active_version.generation > 0)
            (void)gs_buf_printf(&bytes, "%.*s %s\n", GS_SLICE_FMT(s.key),
                                GS_VERSION_TEXT_OF(&s.active_version));
    }
    digest = crypto_digest(gs_buf_slice(&bytes));
    for (size_t i = 0; i < sizeof(digest.bytes); i++)
        (void)snprintf(out + 2 * i, 3, "%02x", digest.bytes[i]);
}

static void
differing(const struct node *n, const struct survey *digests, struct check_names *other)
{
    char digest[CHECK_DIGEST_TEXT];
    struct survey_answer a;

    check_digest(n, digest);
    for (size_t at = 0; survey_next(digests, &at, &a);) {
        if (a.status == 200 && !gs_slice_contains(a.body, digest))
            check_names_add(other, "%.*s", GS_SLICE_FMT(a.node));
    }
}

size_t
check_differing(const struct node *n, const struct survey *digests)
{
    struct check_names other = { .count = 0 };

    differing(n, digests, &other);
    return other.count;
}

static void
put_objects(struct check_lines *l, const struct node *n, enum model_state state,
            enum check_result result, const char *hint, const char *what)
{
    struct check_names names = { .count = 0 };
    struct model_object o;

    for (size_t at = 0; model_next_object(n->model, &at, &o);) {
        if (o.state == state && !o.quarantined && !(state == MODEL_REJECTED && o.from_cluster))
            check_names_add(&names, "%s %.*s/%.*s (%.120s)", policy_kind_name(o.kind),
                            GS_SLICE_FMT(o.ns), GS_SLICE_FMT(o.name), o.why ? o.why : "");
    }
    if (names.count > 0)
        check_put(l, "policy", model_state_text(state), result, hint, "%s: %s", what,
                  check_names_text(&names));
}

static void
put_left_out(struct check_lines *l, const struct model *m)
{
    struct check_names names = { .count = 0 };
    struct model_object o;
    GS_ARENA_LOCAL(arena, 4096);

    for (size_t at = 0; model_next_object(m, &at, &o);) {
        const char *why = effect_why_left_out(m, o.kind, o.ns, o.name, &arena);

        if (why)
            check_names_add(&names, "%s %.*s/%.*s (%s)", policy_kind_name(o.kind),
                            GS_SLICE_FMT(o.ns), GS_SLICE_FMT(o.name), why);
    }
    if (names.count > 0)
        check_put(l, "policy", "left-out", CHECK_WARNING, "gossamer analyze",
                  "a service has no room for these objects: %s", check_names_text(&names));
}

void
check_find_doubtful(const struct node *n, struct check_names *out)
{
    struct model_object o;

    for (size_t at = 0; model_next_object(n->model, &at, &o);) {
        if (o.is_doubtful)
            check_names_add(out, "%s %.*s/%.*s", policy_kind_name(o.kind), GS_SLICE_FMT(o.ns),
                            GS_SLICE_FMT(o.name));
    }
}

static void
put_doubtful(struct check_lines *l, const struct node *n, const struct survey *digests)
{
    struct check_names own = { .count = 0 }, all = { .count = 0 };
    char objects[CHECK_FIELD_TEXT];
    struct survey_answer a;

    check_find_doubtful(n, &own);
    if (own.count > 0)
        check_names_add(&all, "%s on this node", check_names_text(&own));
    for (size_t at = 0; survey_next(digests, &at, &a);) {
        if (a.status != 200)
            continue;
        check_read_field(&a, "doubtful", objects);
        if (objects[0] != '\0')
            check_names_add(&all, "%s on %.*s", objects, GS_SLICE_FMT(a.node));
    }
    if (all.count > 0)
        check_put(l, "policy", "doubtful", CHECK_ERROR,
                  "run `gossamer delete KIND NAME` on that node, or apply the object again to keep "
                  "it; on a limited node, stop gossamer and delete mesh.state",
                  "a node that was away still uses objects that the mesh may have deleted: %s; "
                  "nodes that join later do not enforce them until they are applied again",
                  check_names_text(&all));
}

void
check_policy_put(struct check_lines *l, const struct node *n, const struct check_answers *found)
{
    struct check_names other = { .count = 0 }, silent = { .count = 0 };
    struct survey_answer a;
    size_t unknown = 0;

    put_objects(l, n, MODEL_PENDING, CHECK_WARNING, "gossamer analyze",
                "not used yet, so the previous version applies for up to a minute");
    put_objects(l, n, MODEL_REJECTED, CHECK_ERROR, "gossamer version",
                "this node cannot use them, but others may");
    check_quarantine_put(l, n);
    put_left_out(l, n->model);
    put_doubtful(l, n, found->digests);
    differing(n, found->digests, &other);
    for (size_t at = 0; survey_next(found->digests, &at, &a);) {
        unknown += a.status != 200;
        /* If the node's inbound port is blocked, check_network_put() has reported that already. */
        if (a.status != 200 && !check_is_cut_off(found->ports, &a.id))
            check_names_add(&silent, "%.*s %s", GS_SLICE_FMT(a.node), a.why);
    }
    if (other.count > 0)
        check_put(l, "policy", "agreement", CHECK_WARNING, "gossamer events -f",
                  "these nodes route by other versions than this one: %s",
                  check_names_text(&other));
    if (silent.count > 0)
        check_put(l, "policy", "answers", CHECK_WARNING, "gossamer members",
                  "cannot check the policy and the requests of these nodes: %s",
                  check_names_text(&silent));
    if (other.count + unknown == 0)
        check_put(l, "policy", "agreement", CHECK_OK, NULL,
                  "all nodes use the same routing policy");
}
