/* identity.c - connects the keychain to the rest of the node. Events and timers change the
 * keychain, which only sets bits in keychain.changed. identity_update() then passes the changes on:
 * it builds a new struct trust for the workers, gives the keys to gossip, logs, and saves
 * keys.state. Start reading there. This file also plans and starts rotations. */
#include "mesh/node/identity/identity.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/gossip_loop.h>

#include "mesh/model/config/config.h"
#include "mesh/node/host/keys.h"
#include "mesh/node/host/state.h"
#include "mesh/node/identity/keydist.h"
#include "mesh/node/identity/source.h"
#include "mesh/model/records/codec.h"
#include "mesh/node/peers/peers.h"
#include "mesh/node/history/journal.h"

#define DEFAULT_DOMAIN "cluster.local" /* as in Istio */
#define TICK_MS 1000
/* How long after its start a node waits at most for the other nodes' tables of invites. */
#define PARTIAL_MS 30000
#define FRESH_TABLE_MS 10000 /* see has_current_table() in invites.c */
#define BUSY_TICK_MS 100     /* the shorter tick during a ban, and before a planned rotation */
#define HOUR_MS (3600 * 1000)
/* After the node has become ready, wait this long before raising the lowest accepted trust level,
 * so that the records of all members have arrived. */
#define FLOOR_DELAY_MS 2000
/* Before an automatic rotation, a node waits this long for each full member whose id is lower than
 * its own. So the nodes take turns, and normally only the first one rotates. */
#define TURN_MS 1000

static struct gs_loop *
loop_of(const struct identity *i)
{
    return i->o.peers->loop;
}

/* ---- for the workers ---- */

static struct credentials *
derive_credentials(const struct identity *i)
{
    const struct keychain *k = &i->keychain;
    const char *domain = i->o.config->identity.trust_domain;
    struct credentials_ca cas[GOSSIP_KEYS_MAX];
    struct grant grant = keychain_grant(k);
    struct credentials_mesh m = { .node_seed = i->o.key->seed,
                                  .domain = domain ? domain : DEFAULT_DOMAIN,
                                  .node = i->o.config->node,
                                  .cas = cas,
                                  .count = k->key_count,
                                  .issuer = 0,
                                  .grant = k->limited ? &grant : NULL };
    /* The key of the CA. On a limited node, which has none, this initial value is only a
     * placeholder. */
    struct crypto_node_key ca = *i->o.key;
    struct credentials *c;

    for (size_t n = 0; n < k->key_count; n++) {
        if (!k->limited)
            crypto_ca_key(k->keys[n].bytes, &ca);
        memcpy(cas[n].seed, ca.seed, sizeof(ca.seed));
        cas[n].key = k->keys[n].share.fingerprint;
        cas[n].share = k->limited ? &k->keys[n].share : NULL;
        if (gs_digest_eq(&k->keys[n].hash, &k->sending))
            m.issuer = n;
    }
    c = credentials_derive(&m);
    explicit_bzero(cas, sizeof(cas));
    explicit_bzero(&ca, sizeof(ca));
    return c;
}

/* Copies the members from the keychain into t, the struct trust that the workers read. Members that
 * have joined with the same invite have the same terms, so consecutive ones share one copy of the
 * text of these terms. */
static void
copy_members(const struct keychain *k, struct trust *t)
{
    struct terms last = { 0 };

    for (size_t n = 0; n < t->count; n++) {
        struct trust_member *m = &t->items[n];

        *m = k->recipients.items[n].member;
        /* Gossip still remembers a node that a ban has left out. That node must not keep its terms,
         * because port 4143 would then accept any expired invite within those terms. */
        if (m->listing == TRUST_UNLISTED && !m->live) {
            m->terms = (struct terms){ 0 };
            m->terms_hash = (struct gs_digest){ { 0 } };
        }
        if (!terms_are_limited(&m->terms))
            continue;
        if (!gs_slice_eq(m->terms.text, last.text))
            last = terms_moved(&m->terms, gs_arena_copy(&t->terms, m->terms.text).ptr);
        m->terms = last;
    }
}

static void
set_bundles(const struct identity *i, struct trust *t, unsigned changed)
{
    const struct keychain *k = &i->keychain;
    bool has_limited = k->invites.entries.count > 0 || GS_ANY(n, t->count, t->items[n].limited);

    rotation_bundle(k, &t->bundle);
    if (i->trust && !(changed & (KEYCHAIN_KEYS | KEYCHAIN_INVITES)))
        gs_buf_put_slice(&t->appendix, gs_buf_slice(&i->trust->appendix));
    else if (!k->limited)
        rotation_appendix(k, &t->appendix);
    if (k->limited || !has_limited)
        return;
    if (!(changed & KEYCHAIN_KEYS) && i->trust->limited_bundle.len > 0) {
        gs_buf_put_slice(&t->limited_bundle, gs_buf_slice(&i->trust->limited_bundle));
        t->ca = i->trust->ca;
        return;
    }
    rotation_bundle_limited(k, &t->limited_bundle);
    crypto_ca_key(k->keys[0].bytes, &t->ca);
}

static void
replace_trust(struct identity *i, unsigned changed)
{
    const struct keychain *k = &i->keychain;
    const struct terms *own = &i->o.config->invite;
    struct trust *t = trust_new(k->recipients.count);

    GS_ASSERT(i->trust || (changed & KEYCHAIN_KEYS));
    t->limited = k->limited;
    t->own = terms_moved(own, gs_arena_copy(&t->terms, own->text).ptr);
    t->place = site_place_of(gs_slice_str(i->o.config->site), i->cluster);
    t->level = i->level;
    t->raise = i->raise;
    t->floor = k->floor;
    if (i->trust)
        t->floor_wall_ms =
            t->floor > i->trust->floor ? gs_clock_wall_ms() : i->trust->floor_wall_ms;
    t->revoking = k->revoking;
    t->credentials[TRUST_ISSUED] = credentials_ref(i->issued);
    if (t->level == TRUST_MESH || (t->level > TRUST_MESH && t->floor <= TRUST_MESH))
        t->credentials[TRUST_MESH] = changed & KEYCHAIN_KEYS
                                         ? derive_credentials(i)
                                         : credentials_ref(i->trust->credentials[TRUST_MESH]);
    t->keydist_credentials = i->trust && !(k->limited && (changed & KEYCHAIN_KEYS))
                                 ? credentials_ref(i->trust->keydist_credentials)
                                 : credentials_self_signed(i->o.key->seed, k->invite_grant);
    invite_rules_copy(&t->invites, &k->rules);
    t->credential_key = gs_hash(k->keys[0].share.gossip, CRYPTO_KEY_BYTES, 0);
    copy_members(k, t);
    set_bundles(i, t, changed);
    trust_unref(i->trust);
    i->trust = t;
}

/* ---- for gossip ---- */

struct keys_call {
    struct gossip_call call;
    struct identity *identity;
    struct crypto_keyring ring;
    uint32_t newest;     /* id of the newest mesh key */
    struct trust *trust; /* NULL if the call only reads used_ms, and changes no keys */
    /* This node's grant (the CA's signature of its node key) under the first mesh key of `ring`. */
    struct gs_buf grant;
    bool holds_policy;
    uint64_t used_ms[GOSSIP_KEYS_MAX];
};

static void
set_keys(const struct keys_call *c, struct gossip *g, uint64_t now_ms)
{
    const struct trust *t = c->trust;
    struct gs_id *listed = gs_calloc(t->count + 1, sizeof(*listed));
    struct grant grant;
    size_t count = 0;

    gossip_set_keys(g, now_ms, &c->ring);
    GS_ASSERT(grant_read(gs_buf_slice(&c->grant), &grant));
    gossip_set_grant(g, now_ms, &grant);
    for (size_t n = 0; n < t->count; n++) {
        if (t->items[n].listing == TRUST_LISTED)
            listed[count++] = t->items[n].id;
        else if (t->items[n].listing == TRUST_BANNED)
            gossip_expel(g, now_ms, &t->items[n].id);
    }
    gossip_revoke_keys(g, c->newest, t->revoking ? listed : NULL, count);
    if (c->holds_policy)
        gossip_hold_policy(g);
    gs_free(listed);
}

static void
run_keys_call(struct gossip_call *call, struct gossip *g, uint64_t now_ms,
              uint64_t wall_ms GS_UNUSED)
{
    struct keys_call *c = GS_CONTAINER(call, struct keys_call, call);

    if (c->trust)
        set_keys(c, g, now_ms);
    for (size_t n = 0; n < c->ring.count; n++)
        c->used_ms[n] = gossip_key_used_ms(g, c->ring.keys[n].id);
}

static void
on_keys_call(struct gossip_call *call)
{
    struct keys_call *c = GS_CONTAINER(call, struct keys_call, call);
    struct keychain *k = &c->identity->keychain;

    for (struct mesh_key *key = k->keys; key < k->keys + k->key_count; key++) {
        for (size_t n = 0; n < c->ring.count; n++) {
            if (keychain_key_id(key) == c->ring.keys[n].id && c->used_ms[n] > key->used_ms)
                key->used_ms = c->used_ms[n];
        }
    }
    crypto_keyring_wipe(&c->ring);
    gs_buf_fini(&c->grant);
    trust_unref(c->trust);
    gs_free(c);
}

static void
call_gossip(struct identity *i, struct trust *trust)
{
    struct keys_call *c = gs_zalloc(sizeof(*c));
    struct grant grant = keychain_grant(&i->keychain);

    gs_buf_init(&c->grant, GRANT_BYTES_MAX);
    grant_write(&grant, &c->grant);
    c->call = (struct gossip_call){ .run = run_keys_call, .done = on_keys_call };
    c->identity = i;
    c->holds_policy = i->holds_policy;
    c->newest = keychain_key_id(&i->keychain.keys[0]);
    c->trust = trust_ref(trust);
    keychain_ring(&i->keychain, &c->ring);
    gossip_loop_call(i->o.peers->gossip, &c->call);
}

struct invites_call {
    struct gossip_call call;
    struct trust *trust;
};

static void
run_invites_call(struct gossip_call *call, struct gossip *g, uint64_t now_ms GS_UNUSED,
                 uint64_t wall_ms GS_UNUSED)
{
    gossip_set_invites(g, &GS_CONTAINER(call, struct invites_call, call)->trust->invites);
}

static void
on_invites_call(struct gossip_call *call)
{
    struct invites_call *c = GS_CONTAINER(call, struct invites_call, call);

    trust_unref(c->trust);
    gs_free(c);
}

static void
pass_invites_to_gossip(struct identity *i)
{
    struct invites_call *c = gs_alloc(sizeof(*c));

    *c = (struct invites_call){ { .run = run_invites_call, .done = on_invites_call },
                                trust_ref(i->trust) };
    gossip_loop_call(i->o.peers->gossip, &c->call);
}

void
identity_meta(const struct identity *i, struct codec_meta *out)
{
    char id[SPIFFE_ID_MAX + 1];

    keychain_meta(&i->keychain, out);
    out->identity[META_LEVEL] = i->level;
    if (i->issued)
        out->identity[META_PRINCIPAL] =
            trust_principal_hash(gs_slice_str(credentials_principal(i->issued, NULL, id)));
}

/* ---- for operators ---- */

static void
log_text(const struct identity *i, enum gs_log_level level, const char *event, const char *key,
         const char *text)
{
    const struct journal_field field = journal_text(key, gs_slice_str(text));

    journal_add(i->o.journal, gs_clock_wall_ms(), level, event, &field, 1);
}

static void
log_new_key(const struct identity *i)
{
    const struct keychain *k = &i->keychain;
    const struct recipient *writer = recipients_find(k, &k->record.writer);
    const char *by = writer ? writer->name : i->o.config->node;
    char hash[GS_DIGEST_TEXT];
    const struct journal_field fields[] = {
        journal_text("key", gs_slice_str(keychain_text(k, hash))),
        journal_number("number", keychain_number(k)),
        journal_text("by", gs_slice_str(keychain_number(k) > 0 ? by : "gossip.key_file")),
    };

    journal_add(i->o.journal, gs_clock_wall_ms(), GS_LOG_INFO, "keys.rotated", fields,
                GS_COUNT(fields));
}

/* Logs the changes of the keychain that i->trust, the last state that was passed to the workers,
 * does not have yet. So call it before i->trust is replaced. */
static void
log_changes(struct identity *i)
{
    const struct keychain *k = &i->keychain;
    const struct recipient *rival = identity_rival(i);

    if (!gs_digest_eq(&i->logged_key, &k->keys[0].hash)) {
        log_new_key(i);
        i->fresh_until_ms = i->o.peers->loop->now_ms + FRESH_TABLE_MS;
    }
    if (rival && !gs_id_eq(&i->logged_rival, &k->rival))
        log_text(i, GS_LOG_ERROR, "keys.conflict", "with", rival->name);
    i->logged_key = k->keys[0].hash;
    i->logged_rival = k->rival;
    if (k->floor > i->trust->floor)
        log_text(i, GS_LOG_INFO, "identity.enforced", "refused",
                 k->floor == TRUST_MESH ? "plaintext" : "plaintext,mesh");
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        const struct trust_member *was =
            h->member.listing == TRUST_BANNED ? trust_find(i->trust, &h->member.id) : NULL;

        if (was && was->listing != TRUST_BANNED)
            log_text(i, GS_LOG_WARN, "member.banned", "name", h->name);
    }
}

const struct recipient *
identity_rival(const struct identity *i)
{
    const struct recipient *h = recipients_find(&i->keychain, &i->keychain.rival);

    return h && h->member.listing == TRUST_LISTED && !recipient_has(h, KEY_NEWEST) ? h : NULL;
}

const struct terms *
identity_terms(const struct identity *i, const struct gs_id *node)
{
    const struct recipient *h = recipients_find(&i->keychain, node);

    if (gs_id_eq(node, &i->o.key->id))
        return terms_are_limited(&i->o.config->invite) ? &i->o.config->invite : NULL;
    if (h && terms_are_limited(&h->announced))
        return &h->announced;
    return h && h->member.limited ? &h->member.terms : NULL;
}

const struct credentials *
identity_credentials(const struct identity *i)
{
    return i->trust->credentials[i->level];
}

bool
identity_is_locked_out(const struct identity *i)
{
    return keydist_locked_out(i->keydist) && recipients_alive(&i->keychain) == 0 &&
           loop_of(i)->now_ms >= i->no_room_ms;
}

bool
identity_is_ready(const struct identity *i)
{
    return i->level != TRUST_ISSUED || i->issued;
}

/* ---- changes ---- */

static void
ask_if_behind(struct identity *i)
{
    const struct keychain *k = &i->keychain;

    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        bool may_be_ahead = h->differs || (h->number > 0 && keychain_number(k) == 0);

        if (recipient_is_up(h) && !h->member.limited && may_be_ahead)
            keydist_ask(i->keydist, &h->member.id);
    }
}

static void
pass_on(struct identity *i)
{
    struct keychain *k = &i->keychain;
    bool reissued = i->issued != i->trust->credentials[TRUST_ISSUED];
    uint64_t now_ms = loop_of(i)->now_ms;
    unsigned changed;

    gs_defer_cancel(&i->update);
    keychain_tick(k, now_ms, gs_clock_wall_ms());
    if (i->floor_ms != 0 && now_ms >= i->floor_ms && identity_is_ready(i))
        recipients_raise_floor(k, i->level);
    invites_settle(i);
    changed = k->changed;
    k->changed = 0;
    if (i->phase != IDENTITY_RETIRED)
        log_changes(i);
    if (changed || reissued)
        replace_trust(i, changed);
    if (changed & KEYCHAIN_STATE)
        i->save_ms = 1;
    else if ((changed & KEYCHAIN_CACHE) && i->save_ms == 0)
        i->save_ms = now_ms + state_pause_ms(k->recipients.count);
    if (i->phase != IDENTITY_NEW)
        key_files_save(i);
    if (i->phase == IDENTITY_RETIRED && (changed || reissued))
        i->o.on_trust(i->o.arg);
    if (i->phase == IDENTITY_RUNNING) {
        /* The workers must accept a new key before this node announces that it has the key. Other
         * nodes start to use the key as soon as all nodes have announced it. */
        if (changed || reissued)
            i->o.on_trust(i->o.arg);
        if (changed & KEYCHAIN_INVITES)
            pass_invites_to_gossip(i);
        if ((changed & KEYCHAIN_KEYS) || i->holds_policy != k->unconfirmed) {
            i->holds_policy = k->unconfirmed;
            call_gossip(i, i->trust);
            gs_loop_arm(loop_of(i), &i->tick, BUSY_TICK_MS);
        }
        if ((changed & KEYCHAIN_KEYS) || reissued || ((changed & KEYCHAIN_INVITES) && !k->limited))
            i->o.on_meta(i->o.arg);
        ask_if_behind(i);
    }
}

void
identity_update(struct identity *i)
{
    if (i->trust) /* a certificate may arrive before identity_load() */
        pass_on(i);
    GS_LIST_EACH_ENTRY_SAFE(struct identity_watch, w, &i->watches, link)
        w->changed(w);
}

static void
on_update(struct gs_defer *d)
{
    identity_update(GS_CONTAINER(d, struct identity, update));
}

static void
on_keydist(void *arg)
{
    identity_update(arg);
}

static void
on_node(struct identity *i, const struct gossip_node *n)
{
    recipients_on_node(&i->keychain, n);
    if (!recipients_note_invite(&i->keychain, gs_clock_wall_ms(), &n->id))
        LOG_WARN("invite.not_recorded",
                 "name=%.*s why=\"the mesh has too many invites, so this one does not expire, and "
                 "ends with the next rotation\" hint=\"gossamer keys rotate\"",
                 GS_SLICE_FMT(n->terms.name));
}

void
identity_on_event(struct identity *i, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_NODE)
        on_node(i, &e->node);
    else if (e->type == GOSSIP_EVENT_FORGOTTEN)
        recipients_on_forgotten(&i->keychain, &e->node);
    else if (e->type == GOSSIP_EVENT_UNKNOWN_KEY)
        keydist_ask(i->keydist, &e->node.id);
    else if (e->type == GOSSIP_EVENT_READY)
        i->floor_ms = loop_of(i)->now_ms + FLOOR_DELAY_MS;
    else
        invites_on_event(i, e);
    if (i->phase == IDENTITY_RUNNING &&
        (i->keychain.changed || i->keychain.invites.is_changed || e->type == GOSSIP_EVENT_READY))
        gs_loop_defer(loop_of(i), &i->update);
}

void
identity_set_cluster(struct identity *i, uint64_t cluster)
{
    i->cluster = cluster;
    i->keychain.changed |= KEYCHAIN_MEMBERS;
    if (i->phase == IDENTITY_RUNNING)
        gs_loop_defer(loop_of(i), &i->update);
}

/* ---- rotating ---- */

/* Is this limited member, or another member with the same invite, among the members to ban? */
static bool
shares_invite(const struct identity *i, const struct identity_rotation *r,
              const struct recipient *h)
{
    for (size_t n = 0; n < r->without_count && h->member.limited; n++) {
        const struct recipient *named = recipients_find(&i->keychain, &r->without[n]);

        if (named->member.limited &&
            (gs_digest_eq(&named->member.terms_hash, &h->member.terms_hash) ||
             (h->announced.name.len > 0 && gs_slice_eq(named->announced.name, h->announced.name))))
            return true;
    }
    return false;
}

static bool
bans(const struct identity *i, const struct identity_rotation *r, const struct recipient *h)
{
    return GS_ANY(n, r->without_count, gs_id_eq(&r->without[n], &h->member.id)) ||
           (!r->only && (shares_invite(i, r, h) || invites_ban_hidden(i, r, &h->member)));
}

static bool
is_ban(const struct identity_rotation *r)
{
    return r->without_count > 0 || r->invite_count > 0 || r->ends_invites;
}

/* A member that has left normally does not get the new key, so it becomes TRUST_UNLISTED. There are
 * two exceptions.
 *
 * While two concurrent bans are merged, all members that have left stay listed, because a banned
 * node may have falsely reported them as removed.
 *
 * If r is a ban, a limited node that has left stays listed. Otherwise it could block the ban by
 * leaving and returning again and again. Each time, the list of who gets the key would differ from
 * the list that the operator has confirmed. */
enum trust_listing
identity_rotation_listing(const struct identity *i, const struct identity_rotation *r,
                          const struct recipient *h)
{
    bool is_removed = h->removed && !i->keychain.merging && !(h->member.limited && is_ban(r));

    if (bans(i, r, h))
        return TRUST_BANNED;
    if (h->member.listing == TRUST_LISTED && (is_removed || (is_ban(r) && recipient_is_unseen(h))))
        return TRUST_UNLISTED;
    return h->member.listing;
}

bool
identity_rotation_ends_all(const struct identity *i, const struct identity_rotation *r)
{
    GS_VEC_EACH(const struct recipient, h, &i->keychain.recipients) {
        if (!h->member.limited && identity_rotation_listing(i, r, h) != h->member.listing)
            return true;
    }
    return r->ends_invites || i->keychain.invites.has_lost_full_node;
}

struct plan_row {
    /* Whom the row is about: the id of a node, or the hash of an invite's terms if the row stands
     * for all members that have joined with that invite. */
    struct gs_digest who;
    uint8_t listing;
};

static int
compare_rows(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct plan_row));
}

struct gs_digest
identity_rotation_plan(const struct identity *i, const struct identity_rotation *r)
{
    struct plan_row *rows = gs_calloc(i->keychain.recipients.count + 1, sizeof(*rows));
    size_t count = 1, kept = 1;
    struct gs_digest plan;

    memcpy(&rows[0].who, &i->keychain.self->id, GS_ID_BYTES);
    rows[0].listing = identity_rotation_ends_all(i, r);
    GS_VEC_EACH(const struct recipient, h, &i->keychain.recipients) {
        bool by_terms = h->member.limited && !(r->only && shares_invite(i, r, h));

        rows[count].listing =
            (uint8_t)(by_terms && !is_ban(r) ? h->member.listing
                                             : identity_rotation_listing(i, r, h));
        memcpy(&rows[count].who, by_terms ? h->member.terms_hash.bytes : h->member.id.bytes,
               GS_ID_BYTES);
        /* If all nodes of an invite are banned, leave that invite out of the hash. Otherwise
         * whoever has the invite could make the ban fail: by joining a first node after the
         * operator has confirmed the list, they would change the hash. */
        count += rows[count].listing != TRUST_UNLISTED &&
                 !(by_terms && rows[count].listing == TRUST_BANNED);
    }
    qsort(rows, count, sizeof(*rows), compare_rows);
    for (size_t n = 1; n < count; n++) {
        if (compare_rows(&rows[n], &rows[kept - 1]) != 0)
            rows[kept++] = rows[n];
    }
    plan = crypto_digest(gs_slice(rows, kept * sizeof(*rows)));
    gs_free(rows);
    return plan;
}

static gs_err
check_key(const struct keychain *k, const struct identity_rotation *r, struct gs_why *why)
{
    struct gs_digest hash = key_record_hash(r->key);
    struct key_share share;

    key_share_derive(r->key, &share);
    if (gs_digest_eq(&hash, &k->keys[0].hash) || keychain_is_retired(k, &hash))
        return gs_refuse(
            why, GS_E_INVALID,
            "the mesh has already used this key; make a new one with gossamer keys generate");
    for (size_t n = 0; n < r->without_count; n++) {
        const struct recipient *h = recipients_find(k, &r->without[n]);

        if (h->proofs[1] ==
            keychain_proof(h->member.limited ? share.gossip : r->key, &h->member.id))
            return gs_refuse(why, GS_E_INVALID, "%.64s already has this key; leave out --to",
                             h->name);
    }
    return GS_E_OK;
}

gs_err
identity_may_rotate(const struct identity *i, const struct identity_rotation *r, struct gs_why *why)
{
    const struct keychain *k = &i->keychain;
    bool has_key_service = i->o.config->proxy.mode == CONFIG_PROXY_ON || recipients_alive(k) == 0;

    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (!recipient_is_up(h) || h->member.limited || bans(i, r, h))
            continue;
        if (k->unconfirmed && h->member.listing != TRUST_LISTED)
            return gs_refuse(why, GS_E_INVALID,
                             "this node has not admitted %.64s yet; try again, or use another node",
                             h->name);
        has_key_service = has_key_service || h->member.inbound.family != 0;
    }
    if (!has_key_service)
        return gs_refuse(why, GS_E_INVALID,
                         "no node has a proxy that could pass the key on; replace gossip.key_file "
                         "on all nodes, and reload them");
    return r->key ? check_key(k, r, why) : GS_E_OK;
}

static void
end_invites(struct identity *i, const struct identity_rotation *r, uint64_t wall_ms)
{
    struct keychain *k = &i->keychain;

    k->must_revoke = r->invite_count > 0 || r->ends_invites;
    if (identity_rotation_ends_all(i, r))
        invite_table_lose_full_node(&k->invites);
    GS_VEC_EACH(struct invite_entry, e, &k->invites.entries) {
        if (!invites_is_ended_by(i, r, e))
            continue;
        /* An invite may have ended long ago. It ends anew, so that its entry stays until all nodes
         * have seen the ban. */
        e->ended_ms = wall_ms;
        e->is_banned |= !r->only || e->terms.nodes == 1;
        k->must_revoke = true;
    }
}

void
identity_rotate(struct identity *i, const struct identity_rotation *r)
{
    uint64_t wall_ms = gs_clock_wall_ms();
    uint8_t random[CRYPTO_KEY_BYTES];

    GS_ASSERT(i->phase == IDENTITY_RUNNING);
    GS_ASSERT(!i->keychain.limited);
    end_invites(i, r, wall_ms);
    GS_VEC_EACH(struct recipient, h, &i->keychain.recipients) {
        h->member.listing = identity_rotation_listing(i, r, h);
    }
    gs_random_bytes(random, sizeof(random));
    rotation_write(&i->keychain, loop_of(i)->now_ms, wall_ms, r->key ? r->key : random);
    explicit_bzero(random, sizeof(random));
    invites_log_ended(i);
    identity_update(i);
    keydist_announce(i->keydist);
}

/* Is it time for the periodic rotation of the key? It needs a majority of the full members to be
 * alive, so only the larger side of a partition rotates by itself. */
static bool
is_rotation_due(const struct identity *i)
{
    const struct keychain *k = &i->keychain;
    uint64_t every_ms = i->o.config->identity.rotate_every_ms;
    size_t members = 1;

    if (every_ms == 0 || k->unconfirmed || i->floor_ms == 0 ||
        gs_clock_wall_ms() < k->since_wall_ms + every_ms)
        return false;
    for (size_t n = 0; n < k->recipients.count; n++)
        members += k->recipients.items[n].in_gossip && !k->recipients.items[n].member.limited &&
                   k->recipients.items[n].state != GOSSIP_LEFT;
    return 2 * (recipients_alive(k) + 1) > members && recipients_waiting(k) == 0 &&
           identity_may_rotate(i, &(struct identity_rotation){ 0 }, NULL) == GS_E_OK;
}

static void
rotate_in_turn(struct identity *i, uint64_t now_ms)
{
    const struct keychain *k = &i->keychain;

    if (i->paused || k->limited || (!rotation_is_needed(k) && !is_rotation_due(i))) {
        i->rotate_ms = 0;
        return;
    }
    if (i->rotate_ms == 0) {
        i->rotate_ms = now_ms + gs_rng_below(&loop_of(i)->rng, TURN_MS / 2);
        GS_VEC_EACH(const struct recipient, h, &k->recipients) {
            if (recipient_is_up(h) && !h->member.limited &&
                memcmp(&h->member.id, &k->self->id, sizeof(struct gs_id)) < 0)
                i->rotate_ms += TURN_MS;
        }
    }
    if (now_ms >= i->rotate_ms)
        identity_rotate(i, &(struct identity_rotation){ 0 });
}

static void
on_tick(struct gs_timer *t)
{
    struct identity *i = GS_CONTAINER(t, struct identity, tick);
    struct keychain *k = &i->keychain;
    uint64_t now_ms = loop_of(i)->now_ms;

    if (now_ms >= i->hour_ms) {
        i->hour_ms = now_ms + HOUR_MS;
        recipients_on_hour(k);
    }
    if (k->key_count > 1)
        call_gossip(i, NULL);
    keydist_tick(i->keydist);
    identity_update(i);
    issued_tick(i);
    rotate_in_turn(i, now_ms);
    gs_loop_arm(loop_of(i), t, k->revoking || i->rotate_ms != 0 ? BUSY_TICK_MS : TICK_MS);
}

/* ---- a take-over ---- */

void
identity_pause(struct identity *i)
{
    i->paused = true;
}

void
identity_save(struct identity *i)
{
    if (i->paused || i->save_ms != 0)
        i->save_ms = 1;
    i->paused = false;
    identity_update(i);
}

void
identity_export(const struct identity *i, struct gs_buf *out)
{
    keychain_write(&i->keychain, out);
}

void
identity_retire(struct identity *i)
{
    GS_ASSERT(i->paused);
    i->phase = IDENTITY_RETIRED;
    i->floor_ms = 0;
    gs_loop_disarm(loop_of(i), &i->tick);
}

bool
identity_follow(struct identity *i, struct gs_slice exported)
{
    struct state_file f = { .frames = &(struct state_frame){ STATE_FRAME_KEYS, exported },
                            .count = 1 };
    struct keychain fresh = { .self = i->o.key, .limited = i->keychain.limited };

    if (keychain_restore(&fresh, loop_of(i)->now_ms, &f) != GS_E_OK)
        return false;
    /* The exported state lacks what gossip has reported about each member, such as its addresses.
     * So copy that from i->trust, which this process has used so far. */
    for (size_t n = 0; n < fresh.recipients.count; n++) {
        struct trust_member *m = &fresh.recipients.items[n].member;
        const struct trust_member *known = trust_find(i->trust, &m->id);

        if (!known)
            continue;
        m->inbound = known->inbound;
        m->gossip = known->gossip;
        m->level = known->level;
        m->principal = known->principal;
        m->live = known->live;
        m->place = known->place;
    }
    keychain_fini(&i->keychain);
    i->keychain = fresh;
    explicit_bzero(&fresh, sizeof(fresh));
    identity_update(i);
    return true;
}

/* ---- start and end ---- */

static gs_err
check_key_file(const struct config *c, struct gs_why *why)
{
    struct config_keys keys = { 0 };
    char path[KEYS_PATH_MAX];
    bool created;
    gs_err e = keys_find(c, path) == KEYS_MADE ? GS_E_OK : keys_load(c, &keys, &created, why);

    config_keys_fini(&keys);
    return e;
}

gs_err
identity_new(const struct identity_options *o, struct identity **out, struct gs_why *why)
{
    static const enum trust_level levels[] = { [CONFIG_IDENTITY_OFF] = TRUST_PLAINTEXT,
                                               [CONFIG_IDENTITY_MESH] = TRUST_MESH,
                                               [CONFIG_IDENTITY_FILES] = TRUST_ISSUED,
                                               [CONFIG_IDENTITY_SPIFFE] = TRUST_ISSUED };
    struct identity *i = *out = gs_zalloc(sizeof(*i));
    struct keychain *k = &i->keychain;
    gs_err e;

    i->o = *o;
    i->level = levels[o->config->identity.mode];
    k->self = o->key;
    k->limited = terms_are_limited(&o->config->invite);
    i->keydist = keydist_new(&(struct keydist_options){ .loop = loop_of(i),
                                                        .keychain = k,
                                                        .trust = &i->trust,
                                                        .changed = on_keydist,
                                                        .journal = o->journal,
                                                        .arg = i });
    gs_list_init(&i->watches);
    gs_timer_init(&i->tick, on_tick);
    gs_defer_init(&i->update, on_update);
    e = check_key_file(o->config, why);
    return e == GS_E_OK && i->level == TRUST_ISSUED ? issued_start(i, why) : e;
}

gs_err
identity_load(struct identity *i, const struct former_identity *former, struct gs_why *why)
{
    struct keychain *k = &i->keychain;
    gs_err e = key_files_load(i, why);

    if (e != GS_E_OK)
        return e;
    if (k->floor > i->level) /* the operator has chosen a lower mode */
        k->floor = i->level;
    if (k->limited && k->floor < TRUST_MESH)
        k->floor = TRUST_MESH;
    /* If pods get their certificates from SPIRE, refuse lower trust levels from the start. Normally
     * the lowest accepted level (`floor`) rises only when all members have reached this node's
     * level. But then an attacker with a stolen Kubernetes Node could keep it low forever. We wait
     * for the members only if this process takes over from one with a lower identity.mode. */
    if (i->o.config->identity.admin_socket && !(former && former->level < i->level))
        k->floor = i->level;
    for (size_t n = 0; former && n < k->key_count; n++) {
        if (gs_digest_eq(&k->keys[n].hash, &former->sending))
            k->sending = former->sending;
    }
    if (former && former->level < i->level)
        i->raise = (struct trust_raise){ former->level, gs_clock_wall_ms() };
    i->logged_key = k->keys[0].hash;
    replace_trust(i, KEYCHAIN_KEYS);
    k->changed = KEYCHAIN_STATE;
    return GS_E_OK;
}

/* A member may have been banned while this node was down. This node would then still share the old
 * key with the banned member, and could accept policy from it and pass that on to the mesh. So
 * gossip accepts no policy until other members have confirmed this node's key. */
void
identity_prepare(struct identity *i, struct gossip *core)
{
    identity_update(i);
    i->keychain.rules.is_partial = true;
    i->keychain.changed |= KEYCHAIN_INVITES; /* for the workers */
    i->partial_ms = loop_of(i)->now_ms + PARTIAL_MS;
    gossip_set_invites(core, &i->keychain.rules);
    keydist_start(i->keydist);
    i->holds_policy = i->keychain.unconfirmed;
    if (i->holds_policy)
        gossip_hold_policy(core);
}

void
identity_start(struct identity *i)
{
    i->phase = IDENTITY_RUNNING;
    i->hour_ms = loop_of(i)->now_ms + HOUR_MS;
    gs_loop_arm(loop_of(i), &i->tick, TICK_MS);
    identity_update(i);
}

void
identity_close(struct identity *i)
{
    if (!i)
        return;
    if (i->phase == IDENTITY_RUNNING && i->save_ms != 0) { /* a write was planned for later */
        i->save_ms = 1;
        key_files_save(i);
    }
    keydist_close(i->keydist);
    if (i->source)
        i->source->close(i->source);
    i->phase = IDENTITY_CLOSED;
    gs_loop_disarm(loop_of(i), &i->tick);
    if (!gs_list_empty(&i->watches))
        identity_update(i);
}

void
identity_free(struct identity *i)
{
    if (!i)
        return;
    GS_ASSERT(!i->saving);
    keydist_free(i->keydist);
    gs_free(i->source);
    credentials_unref(i->issued);
    trust_unref(i->trust);
    keychain_fini(&i->keychain);
    gs_free(i);
}
