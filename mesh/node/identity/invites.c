/* invites.c - makes invites and their files, and decides which invites a rotation ends. It also
 * logs the refusals of limited nodes that gossip reports. The table of invites itself is in
 * invite_table.c. */
#include <inttypes.h>

#include <gossamer/base/clock.h>
#include <gossamer/gossip.h>

#include "mesh/model/config/config.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/identity/keydist.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/peers/peers.h"

/* After gossip has reported that a node was refused, the refusal counts as current for this long.
 * Gossip repeats that report while the cause lasts. */
#define FINDING_MS 30000

/* ---- making ---- */

gs_err
invites_read_terms(struct gs_arena *arena, struct gs_slice name, const char *own_site,
                   struct gs_slice nodes, struct gs_slice runs, struct terms *out,
                   struct gs_why *why)
{
    const struct gs_slice in_default = GS_SLICE("@" SITE_DEFAULT);
    uint64_t count = 0;

    if (gs_slice_find(name, '@') < 0)
        name = GS_ARENA_SLICE(arena, "%.*s@%s", GS_SLICE_FMT(name), own_site);
    if (gs_slice_ends(name, in_default))
        name.len -= in_default.len;
    /* The terms are parsed from one text whose parts are separated by spaces. So replace a name
     * that contains a space with the empty name, which terms_read() refuses. */
    if (gs_slice_find(name, ' ') >= 0)
        name = GS_SLICE("");
    (void)gs_slice_to_u64(nodes, &count);
    return terms_read(GS_ARENA_SLICE(arena, "%.*s %" PRIu64 " %.*s", GS_SLICE_FMT(name), count,
                                     GS_SLICE_FMT(runs)),
                      out, why);
}

gs_err
invites_check(const struct identity *i, const struct terms *t, struct gs_why *why)
{
    const char *taken =
        gs_slice_eq(t->name, gs_slice_str(i->o.config->node)) ? i->o.config->node : NULL;
    const char *plaintext = i->level == TRUST_PLAINTEXT ? i->o.config->node : NULL;

    GS_VEC_EACH(const struct recipient, h, &i->keychain.recipients) {
        if (!h->in_gossip || h->state == GOSSIP_LEFT || h->member.listing == TRUST_BANNED)
            continue;
        if (recipient_has_proxy(h) && h->member.level == TRUST_PLAINTEXT)
            plaintext = h->name;
        if (!h->member.limited && gs_slice_eq(t->name, gs_slice_str(h->name)))
            taken = h->name;
    }
    if (plaintext)
        return gs_refuse(why, GS_E_INVALID,
                         "%.64s accepts plaintext, so nothing could limit a node; remove "
                         "identity.mode: off there",
                         plaintext);
    if (taken)
        return gs_refuse(
            why, GS_E_INVALID,
            "%.64s is a full node. To limit it, first ban it; else choose another name", taken);
    return GS_E_OK;
}

/* Makes an invite with the terms of *entry, signed under the mesh key `key`, and appends its file
 * to out. Sets entry->key and entry->ca. */
static void
write_file(const uint8_t *key, struct invite_entry *entry, struct gs_buf *out)
{
    struct crypto_node_key ca, own;
    struct key_share share;
    struct invite invite;

    key_share_complete(key, &share);
    crypto_ca_key(key, &ca);
    invite_make(&share, &ca, &entry->terms, &invite);
    memcpy(own.seed, invite.seed, sizeof(own.seed));
    crypto_node_key_derive(&own);
    memcpy(entry->key, own.public_key, sizeof(entry->key));
    memcpy(entry->ca, share.ca, sizeof(entry->ca));
    gs_buf_printf(out, "# An invite for %.*s. Keep it secret.\n", GS_SLICE_FMT(entry->terms.name));
    invite_write(&invite, out);
    explicit_bzero(&ca, sizeof(ca));
    explicit_bzero(&own, sizeof(own));
    explicit_bzero(&share, sizeof(share));
    explicit_bzero(&invite, sizeof(invite));
}

void
invites_write(const uint8_t key[CRYPTO_KEY_BYTES], const struct terms *t, struct gs_buf *out)
{
    write_file(key, &(struct invite_entry){ .terms = *t }, out);
}

static void
log_made(const struct identity *i, const struct invite_entry *e)
{
    char time[GS_TIME_TEXT];
    const struct journal_field fields[] = {
        journal_text("name", e->terms.name),
        journal_number("nodes", e->terms.nodes),
        journal_text("runs", e->terms.services),
        journal_text("expires", gs_slice_str(e->expires_ms != 0 ? gs_time_text(e->expires_ms, time)
                                                                : "never")),
    };

    journal_add(i->o.journal, e->made_ms, GS_LOG_INFO, "invite.made", fields, GS_COUNT(fields));
}

gs_err
invites_make(struct identity *i, const struct terms *t, uint64_t life_ms, struct gs_buf *out,
             struct gs_why *why)
{
    struct invite_entry e = { .terms = *t, .made_ms = gs_clock_wall_ms() };

    e.expires_ms = life_ms > 0 ? e.made_ms + life_ms : 0;
    write_file(i->keychain.keys[0].bytes, &e, out);
    if (!invite_table_put(&i->keychain.invites, &e))
        return gs_refuse(why, GS_E_LIMIT,
                         "the mesh has too many invites; gossamer keys rotate drops those that "
                         "have expired or ended");
    log_made(i, &e);
    return GS_E_OK;
}

bool
invites_has_just_ended(const struct identity *i, const struct invite_entry *e)
{
    return e->ended_ms != 0 && e->ended_ms == i->keychain.record.time_ms;
}

void
invites_log_ended(const struct identity *i)
{
    const struct invite_table *t = &i->keychain.invites;

    GS_VEC_EACH(const struct invite_entry, e, &t->entries) {
        const struct journal_field name = journal_text("name", e->terms.name);

        if (invites_has_just_ended(i, e))
            journal_add(i->o.journal, e->ended_ms, GS_LOG_INFO, "invite.ended", &name, 1);
    }
}

/* This node has found that it is a clone of another node, and needs a new id. A full node may
 * always take one. A limited node may not exceed the number of nodes that its invite admits. The
 * original node still counts toward that number, so the invite needs room for one more. The invite
 * must also have been made with the newest mesh key. */
bool
invites_allow_new_id(const struct identity *i)
{
    const struct keychain *k = &i->keychain;
    const struct terms *own = &i->o.config->invite;
    size_t taken = 1;

    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        taken += recipient_is_up(h) && gs_slice_eq(h->announced.name, own->name);
    }
    return !k->limited || (taken < own->nodes && gs_digest_eq(&k->file_key, &k->keys[0].hash));
}

/* ---- refusals ---- */

/* Normally, a node admits an invite that is not in its table, and assumes that the invite was made
 * offline. But a node that has just started may have an incomplete table, and could then admit an
 * invite that has expired. So the node refuses unknown invites (rules.is_partial) until its table
 * equals those of the full nodes that it can reach, or until partial_ms. */
void
invites_settle(struct identity *i)
{
    struct keychain *k = &i->keychain;
    bool may_lack = i->floor_ms == 0 || keydist_is_asking(i->keydist);

    if (!k->rules.is_partial || i->phase != IDENTITY_RUNNING)
        return;
    for (size_t n = 0; n < k->recipients.count; n++)
        may_lack = may_lack || recipient_has_other_invites(k, &k->recipients.items[n]);
    if (may_lack && i->o.peers->loop->now_ms < i->partial_ms)
        return;
    k->rules.is_partial = false;
    invite_table_rules(&k->invites, gs_clock_wall_ms(), &k->rules);
    k->changed |= KEYCHAIN_INVITES;
}

/* The rotation r ends an invite if r names it, or if r bans a node that has joined with it. That is
 * so even if the other nodes of that invite stay in the mesh, because the banned node still has the
 * invite's file. */
bool
invites_is_ended_by(const struct identity *i, const struct identity_rotation *r,
                    const struct invite_entry *e)
{
    if (GS_ANY(n, r->invite_count, gs_slice_eq(r->invites[n], e->terms.name)))
        return true;
    for (size_t n = 0; n < r->without_count; n++) {
        const struct recipient *h = recipients_find(&i->keychain, &r->without[n]);

        if (gs_slice_eq(h->announced.name, e->terms.name) ||
            (h->member.limited && gs_digest_eq(&h->member.terms_hash, &e->terms_hash)))
            return true;
    }
    return false;
}

/* Returns true if the rotation r bans the invite that the member m has joined with, although m no
 * longer announces that invite. A member could try to escape a ban by announcing other credentials
 * (another grant). So this function looks up the invite by the terms that this node has recorded
 * for the member, and not by those that the member announces. */
bool
invites_ban_hidden(const struct identity *i, const struct identity_rotation *r,
                   const struct trust_member *m)
{
    if (!m->limited || terms_are_limited(&m->terms))
        return false;
    GS_VEC_EACH(const struct invite_entry, e, &i->keychain.invites.entries) {
        if (gs_digest_eq(&m->terms_hash, &e->terms_hash) && invites_is_ended_by(i, r, e))
            return true;
    }
    return false;
}

static void
lift_ban(struct invite_bans *bans, uint64_t key)
{
    const struct invite_ban *ban = invite_bans_find(bans, key);

    if (ban)
        GS_VEC_REMOVE(bans, (size_t)(ban - bans->items));
}

/* Claims carry only the name of their invite, and an operator may invite a banned name again. A
 * node that was off at that moment still has the ban, and would apply it to the new machines. So a
 * node needs a reason to trust its table: it has just got the ban, or all full nodes that it can
 * reach have the same table. If it reaches none of the others, it cannot know. */
static bool
has_current_table(const struct identity *i)
{
    const struct keychain *k = &i->keychain;
    bool has_others = false, has_witness = false;

    if (i->fresh_until_ms > 0 && i->o.peers->loop->now_ms < i->fresh_until_ms)
        return true;
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (h->member.limited || h->removed || h->member.listing == TRUST_BANNED)
            continue;
        if (recipient_is_up(h) && h->invites != 0 && h->invites != k->invites_digest &&
            h->number >= keychain_number(k))
            return false;
        has_others = true;
        has_witness |= recipient_is_up(h);
    }
    return has_witness || !has_others;
}

struct invite_bans
invites_banned(const struct identity *i, uint64_t (*key_of)(const struct terms *t))
{
    const struct keychain *k = &i->keychain;
    const struct invite_entry *entries = k->invites.entries.items;
    struct invite_bans bans = { NULL };

    if (!has_current_table(i))
        return bans;
    for (size_t n = 0; n < k->invites.entries.count; n++) {
        struct invite_ban ban = { key_of(&entries[n].terms) };
        size_t at = GS_VEC_LOWER_BOUND(&bans, item, item->key < ban.key);

        memcpy(ban.name, entries[n].terms.name.ptr, entries[n].terms.name.len);
        if (entries[n].is_banned && !invite_bans_find(&bans, ban.key))
            *GS_VEC_INSERT(&bans, at) = ban;
    }
    for (size_t n = 0; n < k->invites.entries.count; n++) {
        if (!entries[n].is_banned)
            lift_ban(&bans, key_of(&entries[n].terms));
    }
    for (size_t n = 0; bans.count > 0 && n < k->recipients.count; n++) {
        const struct recipient *h = &k->recipients.items[n];

        if (h->member.listing == TRUST_LISTED || recipient_is_up(h))
            lift_ban(&bans, key_of(&h->member.terms));
    }
    lift_ban(&bans, key_of(&i->o.config->invite));
    return bans;
}

bool
invites_have_changed(const struct identity *i, struct identity_watch *w)
{
    uint64_t before = w->seen;

    w->seen = i->keychain.invites_digest ^ keychain_key_id(&i->keychain.keys[0]);
    return w->seen != before && i->keychain.invites.entries.count > 0;
}

/* Returns the name of the invite under which a denial is logged. A forged grant can name any
 * invite, so all denials without a verified name are logged under "?". */
static struct gs_slice
invite_of_denial(const struct recipient *sender, const struct gossip_event *e)
{
    if (sender && terms_are_limited(&sender->announced))
        return sender->announced.name;
    return e->denial == GOSSIP_DENIAL_NODES || e->denial == GOSSIP_DENIAL_EXPIRED ? e->key
                                                                                  : GS_SLICE("?");
}

static void
log_denied(const struct identity *i, const struct gossip_event *e)
{
    static const char *const reasons[GOSSIP_DENIALS] = {
        [GOSSIP_DENIAL_POLICY] = "it tried to change policy",
        [GOSSIP_DENIAL_RECORD] = "it offered what its invite does not name",
        [GOSSIP_DENIAL_GRANT] = "its grant is forged, or is for another name",
        [GOSSIP_DENIAL_NODES] = "its invite has all the nodes that it allows",
        [GOSSIP_DENIAL_EXPIRED] = "its invite has expired or ended",
    };
    const struct recipient *h = recipients_find(&i->keychain, &e->sender);
    const struct journal_field fields[] = {
        journal_text("name", gs_slice_str(h ? h->name : GS_ID_TEXT_OF(&e->sender))),
        journal_text("why", gs_slice_str(reasons[e->denial])),
        journal_text("what", e->key),
        journal_text("invite", invite_of_denial(h, e)),
    };

    journal_add(i->o.journal, gs_clock_wall_ms(), GS_LOG_WARN, "invite.denied", fields,
                GS_COUNT(fields));
}

/* Logs the event, unless it was already seen within the last FINDING_MS. *until_ms is when that
 * time ends. */
static void
report(const struct identity *i, uint64_t *until_ms, const char *event, const struct gs_addr *by,
       const char *why)
{
    uint64_t now_ms = i->o.peers->loop->now_ms;
    const struct journal_field fields[] = {
        journal_text("address", gs_slice_str(GS_ADDR_TEXT_OF(by))),
        journal_text("why", gs_slice_str(why)),
    };

    if (now_ms >= *until_ms)
        journal_add(i->o.journal, gs_clock_wall_ms(), GS_LOG_ERROR, event, fields,
                    GS_COUNT(fields));
    *until_ms = now_ms + FINDING_MS;
}

void
invites_on_event(struct identity *i, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_DENIED)
        log_denied(i, e);
    if (e->type == GOSSIP_EVENT_INVITE_FULL)
        report(i, &i->no_room_ms, "invite.full", &e->address,
               "its invite has all the nodes that it allows");
}
