/* keys.c - the mesh key.
 *
 *     GET  /api/v1/keys/export                            {"key"}
 *     POST /api/v1/keys/rotate[?without=A,B&dry_run=true]  {"keys": [...], "plan", "missing", ...}
 *     POST /api/v1/keys/invite?name=A&runs=NS/B&nodes=1   {"invite"}
 *
 * To ban a node of a group, add ?group=true or ?only=true.
 *
 * With ?plan= from a dry run, the response is 409 if the list of nodes has changed since.
 *
 * The body of a rotation is empty, or the 32 bytes of the new key. The response waits until the key
 * is on this node's disk and all live members have it. */
#include <gossamer/base/alloc.h>
#include <gossamer/gossip.h>
#include <gossamer/base/json_out.h>

#include "mesh/api/edit.h"
#include "mesh/api/params.h"
#include "mesh/config/config.h"
#include "mesh/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/peers/roster.h"

#define WAIT_MS 4000
#define ID_PREFIX_MIN 8

/* False: an error was sent. */
static bool
has_mesh_key(const struct node *n, struct admin_call *c)
{
    if (n->identity->keychain.limited)
        admin_error(c, 403, "GS0403", "run the command on a full node",
                    "%s is a limited node, and does not have the mesh key", n->config->node);
    return !n->identity->keychain.limited;
}

void
api_keys_invite(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const known[] = { "name", "runs", "nodes" };
    struct gs_slice name = GS_SLICE(""), runs = GS_SLICE(""), nodes = GS_SLICE("1");
    const char *hint, *refusal = node_refuses(n, &hint);
    struct gs_buf text;
    struct gs_why why;
    struct terms t;

    if (!params_known(c, r, known, GS_COUNT(known)) || !has_mesh_key(n, c))
        return;
    if (refusal) {
        admin_error(c, 503, "GS0503", hint, "%s %s", n->config->node, refusal);
        return;
    }
    (void)admin_query(r, "name", &name);
    (void)admin_query(r, "runs", &runs);
    (void)admin_query(r, "nodes", &nodes);
    if (invites_read_terms(r->arena, name, nodes, runs, &t, &why) != GS_E_OK ||
        invites_check(n->identity, &t, &why) != GS_E_OK) {
        admin_error(c, 400, "GS0400", NULL, "%s", why.text);
        return;
    }
    gs_buf_init(&text, CONFIG_KEY_FILE_BYTES_MAX);
    invites_write(n->identity->keychain.keys[0].bytes, &t, &text);
    invites_log(n->identity, &t);
    json_kslice(admin_json(c), "invite", gs_buf_slice(&text));
    admin_json_send(c);
    gs_buf_wipe(&text);
}

void
api_keys_export(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    char text[CONFIG_KEY_TEXT];
    struct gs_buf out;

    (void)r;
    if (!has_mesh_key(n, c))
        return;
    config_key_text(n->identity->keychain.keys[0].bytes, text);
    gs_buf_init(&out, 256);
    gs_buf_printf(&out, "{\"key\":\"%s\"}", text);
    explicit_bzero(text, sizeof(text));
    admin_reply_json(c, 200, &out);
}

/* ---- the request ---- */

static bool
is_named(const struct node *n, struct gs_slice word, const char *name, const struct gs_id *id)
{
    const struct keychain *k = &n->identity->keychain;
    char text[GS_ID_TEXT];
    struct gs_id typed;

    for (size_t i = 0; i < k->holders.count && gs_id_parse(&typed, word) == GS_E_OK; i++) {
        if (gs_id_eq(&typed, &k->holders.items[i].member.id)) /* it may be no member any more */
            return gs_id_eq(&typed, id);
    }
    return roster_means(n->peers.members, word, gs_slice_str(name), id) ||
           (word.len >= ID_PREFIX_MIN && gs_slice_starts(gs_slice_str(gs_id_text(id, text)), word));
}

static bool
is_same_invite(const struct holder *a, const struct holder *b)
{
    return a && a->announced.name.len > 0 && gs_slice_eq(a->announced.name, b->announced.name);
}

/* The name of an invite matches any of its nodes. False: an error was sent. */
static bool
find_member(const struct node *n, struct admin_call *c, struct gs_slice word, bool only,
            const struct holder **out)
{
    const struct keychain *k = &n->identity->keychain;
    size_t self = is_named(n, word, n->config->node, &n->id), found = 0, banned = 0;

    *out = NULL;
    for (size_t i = 0; i < k->holders.count; i++) {
        const struct holder *h = &k->holders.items[i];

        if (!is_named(n, word, h->name, &h->member.id) &&
            (only || word.len == 0 || !gs_slice_eq(word, h->announced.name)))
            continue;
        if (!only && found > 0 && is_same_invite(*out, h))
            continue;
        if (found == 0) /* so a node that is not banned yet wins over one that is */
            *out = h;
        found += h->member.listing != TRUST_BANNED;
        banned += h->member.listing == TRUST_BANNED;
    }
    if (found + self > 1)
        admin_error(c, 400, "GS0400", "gossamer keys rotate --dry-run",
                    "%zu nodes are called %.*s; use the id", found + self, GS_SLICE_FMT(word));
    else if (self)
        admin_error(c, 400, "GS0400", "run the command on another node",
                    "a node cannot ban itself");
    else if (found + banned == 0)
        admin_error(c, 404, "GS0404", "gossamer members lists them", "there is no node %.*s",
                    GS_SLICE_FMT(word));
    else
        return true;
    return false;
}

static bool
read_rotation(const struct node *n, struct admin_call *c, const struct admin_request *r,
              struct identity_rotation *out)
{
    struct gs_slice rest = GS_SLICE_NONE, word;
    bool group = false, only = false;
    const struct holder *h;
    struct gs_id *ids;

    if (!params_switch(c, r, "group", &group) || !params_switch(c, r, "only", &only))
        return false;
    if (group && only) {
        admin_error(c, 400, "GS0400", NULL, "use either --group or --only");
        return false;
    }
    if (r->body.len != 0 && r->body.len != CRYPTO_KEY_BYTES) {
        admin_error(c, 400, "GS0400", "gossamer keys rotate --to FILE", "a key has 32 bytes");
        return false;
    }
    (void)admin_query(r, "without", &rest);
    if ((group || only) && rest.len == 0) {
        admin_error(c, 400, "GS0400", "gossamer keys ban --help",
                    "--group and --only need a node to ban");
        return false;
    }
    ids = gs_arena_alloc(r->arena, (rest.len + 1) * sizeof(*ids));
    *out = (struct identity_rotation){ r->body.len > 0 ? (const uint8_t *)r->body.ptr : NULL, ids,
                                       0, only };
    while (gs_slice_cut(&rest, ',', &word)) {
        if (!find_member(n, c, word, only, &h))
            return false;
        if (h->announced.nodes > 1 && !group && !only) {
            admin_error(
                c, 400, "GS0400",
                "add --group to ban all its nodes. With --only, check the others in the list",
                "%.*s belongs to the group %.*s, and its invite can add further nodes",
                GS_SLICE_FMT(word), GS_SLICE_FMT(h->announced.name));
            return false;
        }
        ids[out->without_count++] = h->member.id;
    }
    return true;
}

/* ---- the response ---- */

static void
put_row(struct json_out *j, const char *name, const struct gs_id *id, const char *state,
        const char *key, const struct holder *h)
{
    char text[GS_ID_TEXT], address[GS_ADDR_TEXT];

    json_obj(j);
    json_kstr(j, "node", name);
    json_kstr(j, "id", gs_id_text(id, text));
    json_kstr(j, "state", state);
    json_kstr(j, "new_key", key);
    if (h && h->member.limited) {
        json_kslice(j, "invite", h->announced.name.len > 0 ? h->announced.name : GS_SLICE("?"));
        json_kslice(j, "runs", h->announced.services);
        json_ku64(j, "nodes", h->announced.nodes);
    }
    if (h && h->member.gossip.family != 0)
        json_kstr(j, "address", gs_addr_text(&h->member.gossip, address));
    json_obj_end(j);
}

static void
put_members(struct json_out *j, const struct node *n, const struct identity_rotation *r)
{
    static const char *const listings[] = {
        [TRUST_UNLISTED] = "no", [TRUST_LISTED] = "yes", [TRUST_BANNED] = "banned"
    };
    const struct keychain *k = &n->identity->keychain;

    json_karr(j, "keys");
    put_row(j, n->config->node, &n->id, "alive", "yes", NULL);
    for (size_t i = 0; i < k->holders.count; i++) {
        const struct holder *h = &k->holders.items[i];
        enum trust_listing listing = identity_rotation_listing(n->identity, r, h);

        if (holder_is_unseen(h) && listing != TRUST_LISTED)
            continue; /* it does not get the key */
        put_row(j, h->name, &h->member.id, h->in_gossip ? gossip_state_name(h->state) : "absent",
                listings[listing], h);
    }
    json_arr_end(j);
}

static void
put_missing(struct json_out *j, const struct keychain *k)
{
    size_t confirmed = 1;

    json_karr(j, "missing");
    for (size_t i = 0; i < k->holders.count; i++) {
        const struct holder *h = &k->holders.items[i];

        if (h->member.listing != TRUST_LISTED || !h->in_gossip || h->state == GOSSIP_LEFT)
            continue;
        if (holder_has(h, KEY_NEWEST)) {
            confirmed++;
            continue;
        }
        json_obj(j);
        json_kstr(j, "node", h->name);
        json_kstr(j, "why", "does not have the key yet; it will fetch it when it is reachable");
        json_obj_end(j);
    }
    json_arr_end(j);
    json_ku64(j, "confirmed", confirmed);
}

static void
reply(const struct node *n, struct admin_call *c, const struct identity_rotation *r)
{
    const struct keychain *k = &n->identity->keychain;
    struct gs_digest plan = identity_rotation_plan(n->identity, r);
    char hash[GS_DIGEST_TEXT];
    struct json_out *j = admin_json(c);

    put_members(j, n, r);
    json_kstr(j, "plan", gs_digest_text(&plan, hash));
    put_missing(j, k);
    json_ku64(j, "number", keychain_number(k));
    json_kstr(j, "hash", keychain_text(k, hash));
    json_kstr(j, "mode", config_identity_name(n->config->identity.mode));
    admin_json_send(c);
}

struct waiting {
    struct identity_watch watch;
    struct gs_timer deadline;
    struct node *node;
    struct admin_call *call;
};

static void
finish(struct gs_timer *t)
{
    struct waiting *w = GS_CONTAINER(t, struct waiting, deadline);
    const char *error = w->node->identity->save_error.text;

    gs_loop_disarm(w->node->loop, t);
    gs_list_remove(&w->watch.link);
    if (error[0])
        admin_error(w->call, 500, "GS0500", "gossamer check",
                    "the key was rotated, but this node could not save it: %s", error);
    else
        reply(w->node, w->call, &(struct identity_rotation){ 0 });
    gs_free(w);
}

static void
on_changed(struct identity_watch *watch)
{
    struct waiting *w = GS_CONTAINER(watch, struct waiting, watch);
    const struct identity *i = w->node->identity;

    if (i->phase == IDENTITY_CLOSED ||
        (!i->saving && holders_waiting(&i->keychain) + holders_waiting_limited(&i->keychain) == 0))
        finish(&w->deadline);
}

static void
rotate(struct node *n, struct admin_call *c, const struct identity_rotation *rotation)
{
    struct waiting *w = gs_alloc(sizeof(*w));

    *w = (struct waiting){ .watch.changed = on_changed, .node = n, .call = c };
    gs_timer_init(&w->deadline, finish);
    gs_loop_arm(n->loop, &w->deadline, WAIT_MS);
    gs_list_push_back(&n->identity->watches, &w->watch.link);
    identity_rotate(n->identity, rotation);
}

static bool
has_plan_changed(const struct node *n, const struct admin_request *r,
                 const struct identity_rotation *rotation)
{
    struct gs_digest plan = identity_rotation_plan(n->identity, rotation);
    char text[GS_DIGEST_TEXT];
    struct gs_slice confirmed;

    return admin_query(r, "plan", &confirmed) &&
           !gs_slice_eq(confirmed, gs_slice_str(gs_digest_text(&plan, text)));
}

static void
try_rotation(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    const char *hint, *refusal = node_refuses(n, &hint);
    struct identity_rotation rotation;
    struct gs_why why;

    if (!read_rotation(n, c, r, &rotation))
        return;
    if (refusal)
        admin_error(c, 503, "GS0503", hint, "%s %s", n->config->node, refusal);
    else if (has_plan_changed(n, r, &rotation))
        admin_error(c, 409, "GS0409", "run the command again, and read the new list",
                    "the list of nodes has changed since it was shown; the key was not rotated");
    else if (identity_may_rotate(n->identity, &rotation, &why) != GS_E_OK)
        admin_error(c, 400, "GS0400", NULL, "%s", why.text);
    else
        rotate(n, c, &rotation);
}

void
api_keys_rotate(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const known[] = { "without", "dry_run", "plan", "group", "only" };
    struct identity_rotation rotation;
    bool dry_run = false;

    if (!params_known(c, r, known, GS_COUNT(known)) || !params_switch(c, r, "dry_run", &dry_run) ||
        !has_mesh_key(n, c))
        return;
    if (!dry_run)
        edit_if_writable(n, c, r, try_rotation);
    else if (read_rotation(n, c, r, &rotation))
        reply(n, c, &rotation);
}
