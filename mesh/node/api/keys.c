/* keys.c - exports and rotates the mesh key, bans nodes, and makes and lists invites. This file
 * reads the requests and writes the responses; mesh/node/identity/ makes the changes.
 *
 *     GET  /api/v1/keys/export                            {"key"}
 *     POST /api/v1/keys/rotate[?without=A,B&dry_run=true]  {"keys": [...], "plan", "missing", ...}
 *     POST /api/v1/keys/invite?name=A&runs=NS/B&nodes=1[&expires=7d]   {"invite", "missing"}
 *     GET  /api/v1/invites                                {"invites": [...]}
 *
 * `without` lists the nodes and invites to ban. Nodes that share one invite are a group. If the
 * list names one node of a group, add ?group=true to ban the whole group, or ?only=true to ban only
 * that node. ?end_invites=true ends all invites.
 *
 * A dry run returns a "plan". If a rotation passes it as ?plan=, the response is 409 if the list of
 * nodes has changed since the dry run.
 *
 * The body of a rotation is empty, or the 32 bytes of the new key. The response waits until the key
 * is on this node's disk and all live members have it, for at most WAIT_MS. The response to
 * `invite` waits in the same way until the full members have the invite, because a rotation on a
 * node that lacks the invite would end it. */
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/gossip.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/policy.h>

#include "mesh/node/api/edit.h"
#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/node/identity/keydist.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"

#define WAIT_MS 4000
#define ID_PREFIX_MIN 8
#define LIFE_MS_MAX (UINT64_C(3650) * 24 * 3600 * 1000)

/* Returns true if this node has the mesh key. Otherwise it responds with 403 and returns false. */
static bool
has_mesh_key(const struct node *n, struct admin_call *c)
{
    if (n->identity->keychain.limited)
        admin_error(c, 403, "GS0403", "run the command on a full node",
                    "%s is a limited node, and does not have the mesh key", n->config->node);
    return !n->identity->keychain.limited;
}

/* ---- waiting for the other nodes ---- */

struct waiting {
    struct identity_watch watch;
    struct gs_timer deadline;
    struct node *node;
    struct admin_call *call;
    bool (*is_done)(const struct keychain *k);
    void (*reply)(struct waiting *w);
    struct gs_buf invite; /* the new invite for the response; secret */
};

static void
finish(struct gs_timer *t)
{
    struct waiting *w = GS_CONTAINER(t, struct waiting, deadline);

    gs_loop_disarm(w->node->loop, t);
    gs_list_remove(&w->watch.link);
    w->reply(w);
    gs_buf_wipe(&w->invite);
    gs_free(w);
}

static void
on_changed(struct identity_watch *watch)
{
    struct waiting *w = GS_CONTAINER(watch, struct waiting, watch);
    const struct identity *i = w->node->identity;

    if (i->phase == IDENTITY_CLOSED || (!i->saving && w->is_done(&i->keychain)))
        finish(&w->deadline);
}

/* Calls how.reply() once the keys are saved and how.is_done() is true, or after WAIT_MS. Call it
 * after the change, because it tests the condition at once. */
static void
start_waiting(struct waiting how)
{
    struct waiting *w = gs_alloc(sizeof(*w));

    *w = how;
    w->watch.changed = on_changed;
    gs_timer_init(&w->deadline, finish);
    gs_loop_arm(w->node->loop, &w->deadline, WAIT_MS);
    gs_list_push_back(&w->node->identity->watches, &w->watch.link);
    on_changed(&w->watch);
}

/* ---- invites ---- */

static bool
all_have_invites(const struct keychain *k)
{
    return !GS_ANY(i, k->recipients.count, recipient_has_other_invites(k, &k->recipients.items[i]));
}

static void
reply_invite(struct waiting *w)
{
    const struct identity *i = w->node->identity;
    struct json_out *j;

    if (i->save_error.text[0]) {
        admin_error(w->call, 500, "GS0500", "gossamer check",
                    "this node could not save the invite: %s", i->save_error.text);
        return;
    }
    j = admin_json(w->call);
    json_kslice(j, "invite", gs_buf_slice(&w->invite));
    json_karr(j, "missing");
    for (size_t n = 0; n < i->keychain.recipients.count; n++) {
        if (!recipient_has_other_invites(&i->keychain, &i->keychain.recipients.items[n]))
            continue;
        json_obj(j);
        json_kstr(j, "node", i->keychain.recipients.items[n].name);
        json_kstr(j, "why", "has not recorded the invite yet, so a rotation there would end it");
        json_obj_end(j);
    }
    json_arr_end(j);
    admin_json_send(w->call);
}

/* Reads how long the invite admits new machines; *ms is 0 for no limit. Returns false after it has
 * sent an error. */
static bool
read_life(struct admin_call *c, const struct admin_request *r, const struct terms *t, uint64_t *ms)
{
    static const struct value_type length = { VALUE_DURATION, .min = 1000, .max = LIFE_MS_MAX };
    struct value_error error;
    struct gs_slice text;

    *ms = t->nodes > 1 ? 0 : INVITE_SINGLE_MS;
    if (!admin_query(r, "expires", &text))
        return true;
    if (gs_slice_eq(text, GS_SLICE("never"))) {
        *ms = 0;
    } else if (value_parse(&length, text, r->arena, ms, &error) != GS_E_OK) {
        admin_error(c, 400, "GS0400", "write a time such as 30m, 12h or 7d, or never",
                    "expires: \"%.*s\" is no time between 1s and 3650d", GS_SLICE_FMT(text));
        return false;
    }
    return true;
}

/* An operator renews an invite by making another with the same name. On a node of another site,
 * that would move the machine there, away from its policy. So this refuses the call and returns
 * false, unless the operator has named the site. */
static bool
keeps_site(const struct node *n, struct admin_call *c, const struct admin_request *r,
           struct gs_slice typed)
{
    const struct invite_table *all = &n->identity->keychain.invites;
    const struct invite_entry *newest = NULL;
    struct site_place place;

    GS_VEC_EACH(const struct invite_entry, e, &all->entries) {
        if (gs_slice_eq(e->terms.name, typed) && (!newest || e->made_ms > newest->made_ms))
            newest = e;
    }
    if (!newest)
        return true;
    place = site_place_of(newest->terms.site, 0);
    if (strcmp(place.site, n->config->site) == 0)
        return true;
    admin_error(c, 400, "GS0400",
                gs_arena_printf(r->arena, "name the site, as in %.*s@%s, or choose another name",
                                GS_SLICE_FMT(typed), place.site),
                "the last invite of %.*s was for the site %s", GS_SLICE_FMT(typed), place.site);
    return false;
}

static void
try_invite(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct waiting w = { .node = n, .call = c, .is_done = all_have_invites, .reply = reply_invite };
    struct gs_slice name = GS_SLICE(""), runs = GS_SLICE(""), nodes = GS_SLICE("1");
    const char *hint, *refusal = node_refuses(n, &hint);
    struct gs_why why;
    uint64_t life_ms;
    struct terms t;

    if (refusal) {
        admin_error(c, 503, "GS0503", hint, "%s %s", n->config->node, refusal);
        return;
    }
    (void)admin_query(r, "name", &name);
    (void)admin_query(r, "runs", &runs);
    (void)admin_query(r, "nodes", &nodes);
    if (invites_read_terms(r->arena, name, n->config->site, nodes, runs, &t, &why) != GS_E_OK ||
        invites_check(n->identity, &t, &why) != GS_E_OK) {
        admin_error(c, 400, "GS0400", NULL, "%s", why.text);
        return;
    }
    if (!keeps_site(n, c, r, name) || !read_life(c, r, &t, &life_ms))
        return;
    gs_buf_init_secret(&w.invite, CONFIG_KEY_FILE_BYTES_MAX);
    if (invites_make(n->identity, &t, life_ms, &w.invite, &why) == GS_E_OK) {
        identity_update(n->identity);
        keydist_share_invites(n->identity->keydist);
        start_waiting(w);
        return;
    }
    gs_buf_wipe(&w.invite);
    admin_error(c, 400, "GS0400", NULL, "%s", why.text);
}

void
api_keys_invite(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const known[] = { "name", "runs", "nodes", "expires" };

    if (params_known(c, r, known, GS_COUNT(known)) && has_mesh_key(n, c))
        edit_if_writable(n, c, r, try_invite);
}

static void
put_terms(struct json_out *j, const struct invite_entry *e)
{
    static const char *const states[] = {
        [INVITE_OPEN] = "open", [INVITE_EXPIRED] = "expired", [INVITE_ENDED] = "ended"
    };
    struct gs_slice rest = e->terms.services, service;

    json_kslice(j, "name", e->terms.name);
    json_kslice_optional(j, "site", e->terms.site);
    json_karr(j, "runs");
    while (e->terms.services.len > 0 && gs_slice_cut(&rest, ',', &service))
        json_slice(j, service);
    json_arr_end(j);
    json_ku64(j, "nodes", e->terms.nodes);
    json_kstr(j, "state", states[invite_state(e, gs_clock_wall_ms())]);
}

static void
put_time(struct json_out *j, const char *key, uint64_t wall_ms)
{
    if (wall_ms != 0)
        json_ku64(j, key, wall_ms / 1000);
    else
        json_kstr(j, key, NULL);
}

static int
compare_invites(const void *x, const void *y)
{
    const struct invite_entry *a = *(const struct invite_entry *const *)x,
                              *b = *(const struct invite_entry *const *)y;

    return gs_slice_cmp(a->terms.name, b->terms.name) ?: GS_CMP(a->made_ms, b->made_ms);
}

/* Returns the invites sorted by name, and then by age, in an array that ends with NULL. The caller
 * frees the array. */
static const struct invite_entry **
sort_invites(const struct invite_table *t)
{
    const struct invite_entry **sorted =
        gs_calloc(t->entries.count + 1, sizeof(struct invite_entry *));

    for (size_t i = 0; i < t->entries.count; i++)
        sorted[i] = &t->entries.items[i];
    qsort(sorted, t->entries.count, sizeof(struct invite_entry *), compare_invites);
    return sorted;
}

/* Counts a node under the invite that it joined with, which its grant g shows. If the grant has
 * since been renewed by a full node, it no longer has the invite's key, but only the terms. The
 * node is then counted under the newest invite with those terms. */
static void
count_grant(const struct invite_table *t, const struct gs_map *newest, const struct grant *g,
            uint32_t *counts)
{
    const struct invite_entry *e = g->kind == GRANT_INVITED ? invite_table_find(t, g->invite_key)
                                                            : gs_map_find(newest, g->terms.text);

    if (e)
        counts[e - t->entries.items]++;
}

/* Returns the number of live nodes for each entry of the invite table. The caller frees the
 * result. */
static uint32_t *
count_alive(const struct keychain *k, const struct invite_entry **sorted)
{
    uint32_t *counts = gs_calloc(k->invites.entries.count + 1, sizeof(*counts));
    struct grant grant = keychain_grant(k);
    GS_MAP_LOCAL(newest, 0);

    for (size_t i = k->invites.entries.count; i-- > 0;) {
        if (!gs_map_find(&newest, sorted[i]->terms.text))
            (void)gs_map_put(&newest, sorted[i]->terms.text, (void *)(uintptr_t)sorted[i]);
    }
    count_grant(&k->invites, &newest, &grant, counts);
    for (size_t i = 0; i < k->recipients.count; i++) {
        if (recipient_is_up(&k->recipients.items[i]) &&
            grant_read(k->recipients.items[i].grant, &grant))
            count_grant(&k->invites, &newest, &grant, counts);
    }
    return counts;
}

void
api_invites(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    const struct keychain *k = &n->identity->keychain;
    const struct invite_entry **sorted = sort_invites(&k->invites);
    uint32_t *alive = count_alive(k, sorted);
    struct json_out *j = admin_json(c);

    json_karr(j, "invites");
    for (const struct invite_entry **e = sorted; *e; e++) {
        json_obj(j);
        put_terms(j, *e);
        json_ku64(j, "alive", alive[*e - k->invites.entries.items]);
        json_kbool(j, "offline", (*e)->is_offline);
        put_time(j, "created", (*e)->made_ms);
        put_time(j, "expires", (*e)->expires_ms);
        put_time(j, "ended", (*e)->ended_ms);
        json_obj_end(j);
    }
    json_arr_end(j);
    admin_json_send(c);
    gs_free(alive);
    gs_free(sorted);
}

/* ---- the key ---- */

void
api_keys_export(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    char text[CONFIG_KEY_TEXT];
    struct gs_buf out = { .max = 256 };

    if (!has_mesh_key(n, c))
        return;
    config_key_text(n->identity->keychain.keys[0].bytes, text);
    gs_buf_printf(&out, "{\"key\":\"%s\"}", text);
    explicit_bzero(text, sizeof(text));
    admin_reply_json(c, 200, &out);
}

/* ---- the request for a rotation ---- */

static bool
is_named(const struct node *n, struct gs_slice word, const char *name, const struct gs_id *id)
{
    const struct keychain *k = &n->identity->keychain;
    struct gs_id typed;

    for (size_t i = 0; i < k->recipients.count && gs_id_parse(&typed, word) == GS_E_OK; i++) {
        /* If the word is a complete id, look for it among the members that the keychain lists,
         * because the roster (the list of current nodes) may no longer have that node. */
        if (gs_id_eq(&typed, &k->recipients.items[i].member.id))
            return gs_id_eq(&typed, id);
    }
    return roster_means(n->peers.members, word, gs_slice_str(name), id) ||
           (word.len >= ID_PREFIX_MIN && gs_slice_starts(gs_slice_str(GS_ID_TEXT_OF(id)), word));
}

static bool
is_same_invite(const struct recipient *a, const struct recipient *b)
{
    return a && a->announced.name.len > 0 && gs_slice_eq(a->announced.name, b->announced.name);
}

static bool
is_recorded(const struct invite_table *t, struct gs_slice name)
{
    return GS_ANY(i, t->entries.count, gs_slice_eq(t->entries.items[i].terms.name, name));
}

/* Finds the node to ban, which `word` names, and stores it in *out. `word` may also be the name of
 * an invite, unless `only` is set (?only=true). Then *out is any of the invite's nodes, or NULL if
 * it has none. Returns false after it has sent an error. */
static bool
find_member(const struct node *n, struct admin_call *c, struct gs_slice word, bool only,
            const struct recipient **out)
{
    const struct keychain *k = &n->identity->keychain;
    size_t self = is_named(n, word, n->config->node, &n->id), found = 0, banned = 0;

    *out = NULL;
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (!is_named(n, word, h->name, &h->member.id) &&
            (only || word.len == 0 || !gs_slice_eq(word, h->announced.name)))
            continue;
        if (!only && found > 0 && is_same_invite(*out, h))
            continue;
        /* Banned nodes do not add to `found`. So if the first match is banned already, a later
         * match that is not banned replaces it in *out. */
        if (found == 0)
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
    else if (found + banned == 0 && (only || !is_recorded(&k->invites, word)))
        admin_error(c, 404, "GS0404",
                    "see gossamer invites; an unused one from --key is not listed, and ends with "
                    "any rotation",
                    "there is no node%s %.*s", only ? "" : " or invite", GS_SLICE_FMT(word));
    else
        return true;
    return false;
}

static bool
read_rotation(const struct node *n, struct admin_call *c, const struct admin_request *r,
              struct identity_rotation *out)
{
    struct gs_slice rest = GS_SLICE_NONE, word;
    bool group = false, only = false, ends_invites = false;
    const struct recipient *h;
    struct gs_slice *names;
    struct gs_id *ids;

    if (!params_switch(c, r, "group", &group) || !params_switch(c, r, "only", &only) ||
        !params_switch(c, r, "end_invites", &ends_invites))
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
    names = gs_arena_alloc(r->arena, (rest.len + 1) * sizeof(*names));
    *out = (struct identity_rotation){ .key = r->body.len > 0 ? (const uint8_t *)r->body.ptr : NULL,
                                       .without = ids,
                                       .only = only,
                                       .invites = names,
                                       .ends_invites = ends_invites };
    while (gs_slice_cut(&rest, ',', &word)) {
        if (!find_member(n, c, word, only, &h))
            return false;
        /* If the word is the name of an invite, the ban ends that invite, even if a former node
         * also had this name. */
        if (!only && is_recorded(&n->identity->keychain.invites, word))
            names[out->invite_count++] = word;
        if (!h)
            continue;
        if (h->announced.nodes > 1 && !group && !only && !gs_slice_eq(word, h->announced.name)) {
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

/* ---- its response ---- */

static void
put_row(struct json_out *j, const char *name, const struct gs_id *id, const char *state,
        const char *key, const struct recipient *h)
{
    json_obj(j);
    json_kstr(j, "node", name);
    json_kstr(j, "id", GS_ID_TEXT_OF(id));
    json_kstr(j, "state", state);
    json_kstr(j, "new_key", key);
    if (h && h->member.limited) {
        json_kslice(j, "invite", h->announced.name.len > 0 ? h->announced.name : GS_SLICE("?"));
        json_kslice(j, "runs", h->announced.services);
        json_ku64(j, "nodes", h->announced.nodes);
    }
    if (h && h->member.gossip.family != 0)
        json_kstr(j, "address", GS_ADDR_TEXT_OF(&h->member.gossip));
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
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        enum trust_listing listing = identity_rotation_listing(n->identity, r, h);

        /* Skip a node that was never seen in gossip and appears only in a key record, unless it
         * gets the new key. */
        if (recipient_is_unseen(h) && listing != TRUST_LISTED)
            continue;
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
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (h->member.listing != TRUST_LISTED || !h->in_gossip || h->state == GOSSIP_LEFT)
            continue;
        if (recipient_has(h, KEY_NEWEST)) {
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

/* Lists the invites that had not ended before the rotation, and whether the rotation ends each of
 * them. r is the rotation for a dry run, or NULL if it has already happened. */
static void
put_invites(struct json_out *j, const struct identity *i, const struct identity_rotation *r)
{
    const struct invite_entry **sorted = sort_invites(&i->keychain.invites);
    bool ends_all = r && identity_rotation_ends_all(i, r);

    json_karr(j, "invites");
    for (const struct invite_entry **e = sorted; *e; e++) {
        if ((*e)->ended_ms != 0 && (r || !invites_has_just_ended(i, *e)))
            continue;
        json_obj(j);
        put_terms(j, *e);
        json_kbool(j, "ends", r ? ends_all || invites_is_ended_by(i, r, *e) : (*e)->ended_ms != 0);
        json_obj_end(j);
    }
    json_arr_end(j);
    if (r)
        json_kbool(j, "ends_all_invites", ends_all);
    gs_free(sorted);
}

/* Responds to a rotation. `planned` is the rotation for a dry run, or NULL if it has already
 * happened. */
static void
reply(const struct node *n, struct admin_call *c, const struct identity_rotation *planned)
{
    const struct identity_rotation *r = planned ? planned : &(struct identity_rotation){ 0 };
    const struct keychain *k = &n->identity->keychain;
    struct gs_digest plan = identity_rotation_plan(n->identity, r);
    char hash[GS_DIGEST_TEXT];
    struct json_out *j = admin_json(c);

    put_members(j, n, r);
    put_invites(j, n->identity, planned);
    json_kstr(j, "plan", gs_digest_text(&plan, hash));
    put_missing(j, k);
    json_ku64(j, "number", keychain_number(k));
    json_kstr(j, "hash", keychain_text(k, hash));
    json_kstr(j, "mode", config_identity_name(n->config->identity.mode));
    admin_json_send(c);
}

static void
reply_rotation(struct waiting *w)
{
    const char *error = w->node->identity->save_error.text;

    if (error[0])
        admin_error(w->call, 500, "GS0500", "gossamer check",
                    "the key was rotated, but this node could not save it: %s", error);
    else
        reply(w->node, w->call, NULL);
}

static bool
all_have_key(const struct keychain *k)
{
    return recipients_waiting(k) + recipients_waiting_limited(k) == 0;
}

static void
rotate(struct node *n, struct admin_call *c, const struct identity_rotation *rotation)
{
    identity_rotate(n->identity, rotation);
    start_waiting(
        (struct waiting){ .node = n, .call = c, .is_done = all_have_key, .reply = reply_rotation });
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
    static const char *const known[] = { "without", "dry_run", "plan",
                                         "group",   "only",    "end_invites" };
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
