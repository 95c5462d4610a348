/* recipients.c - tracks the other nodes (recipients): which keys each has, and whether it is
 * listed, which means that it may get the next key.
 *
 * A member becomes listed if a key record names it, or if it shows that it has the newest key. If
 * this node and the member are both full nodes, it shows that with a proof, a value in its gossip
 * metadata that only a node with the mesh key can compute.
 *
 * If either node is limited, the proofs are computed from the gossip key instead. They then only
 * show which keys the member has, and do not list it. For that, it needs a grant that the newest
 * key's certificate authority has signed.
 *
 * Being in gossip alone lists nobody, because gossip still has the records of banned nodes. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/gossip.h>

#include "mesh/node/identity/keychain.h"
#include "mesh/model/records/codec.h"
#include "mesh/node/peers/roster.h"

static size_t
place(const struct keychain *k, const struct gs_id *id)
{
    return GS_VEC_LOWER_BOUND(&k->recipients, h, memcmp(&h->member.id, id, sizeof(*id)) < 0);
}

struct recipient *
recipients_find(const struct keychain *k, const struct gs_id *id)
{
    size_t at = place(k, id);

    return at < k->recipients.count && gs_id_eq(&k->recipients.items[at].member.id, id)
               ? &k->recipients.items[at]
               : NULL;
}

/* Call before a member is removed or becomes limited. A listed full node still has the current mesh
 * key afterwards, so it could pose as the mesh to a machine that joins with an invite. For such a
 * member, this function notes that the next rotation must end all invites. */
static void
note_loss(struct keychain *k, const struct trust_member *m)
{
    if (!k->limited && !m->limited && m->listing == TRUST_LISTED)
        invite_table_lose_full_node(&k->invites);
}

static void
remove_recipient(struct keychain *k, size_t at)
{
    note_loss(k, &k->recipients.items[at].member);
    gs_free(k->recipients.items[at].name);
    recipient_set_grant(&k->recipients.items[at], GS_SLICE_NONE);
    GS_VEC_REMOVE(&k->recipients, at);
    k->changed |= KEYCHAIN_MEMBERS | KEYCHAIN_STATE;
}

struct recipient *
recipients_put(struct keychain *k, const struct gs_id *id)
{
    struct recipient *h = recipients_find(k, id);
    size_t at = place(k, id);

    /* Never add this node itself, or the id zero, which stands for a peer that has not proven an
     * id. */
    if (h || gs_id_eq(id, &k->self->id) || gs_id_eq(id, &(struct gs_id){ { 0 } }) ||
        k->recipients.count == MEMBERS_MAX)
        return h;
    h = GS_VEC_INSERT(&k->recipients, at);
    *h = (struct recipient){ .member = { .id = *id, .level = TRUST_ISSUED },
                             .name = gs_strdup(GS_ID_TEXT_OF(id)) };
    return h;
}

/* Removes the recipient that has been missing from gossip the longest, so that former members do
 * not keep a present one out of a full table. */
static void
remove_longest_absent(struct keychain *k)
{
    const struct recipient *oldest = NULL;

    GS_ASSERT(k->recipients.items);
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (!h->in_gossip && (!oldest || h->absent_hours > oldest->absent_hours))
            oldest = h;
    }
    if (oldest)
        remove_recipient(k, (size_t)(oldest - k->recipients.items));
}

/* ---- roles ---- */

static void
update_terms(struct recipient *h)
{
    struct gs_digest hash = crypto_digest(h->announced.text);
    struct trust_member *m = &h->member;

    if (m->listing == TRUST_UNLISTED) {
        m->limited = terms_are_limited(&h->announced);
        m->terms_hash = hash;
    }
    m->terms =
        m->limited && gs_digest_eq(&hash, &m->terms_hash) ? h->announced : (struct terms){ 0 };
    m->misstated = m->limited && h->grant.len > 0 && !terms_are_limited(&m->terms);
}

void
recipient_set_grant(struct recipient *h, struct gs_slice bytes)
{
    struct grant grant = { 0 };

    if (gs_slice_eq(bytes, h->grant))
        return;
    gs_free((void *)(uintptr_t)h->grant.ptr);
    h->grant = bytes.len > 0 ? gs_slice(gs_slice_dup(bytes), bytes.len) : GS_SLICE_NONE;
    (void)!grant_read(h->grant, &grant);
    h->announced = grant.terms;
    h->verdict = RECIPIENT_UNCHECKED;
    update_terms(h);
}

void
recipient_set_role(struct recipient *h, const struct gs_digest *terms)
{
    h->member.limited = terms != NULL;
    h->member.terms_hash = terms ? *terms : (struct gs_digest){ { 0 } };
    update_terms(h);
}

void
recipients_unlist_limited(struct keychain *k)
{
    for (size_t i = 0; i < k->recipients.count; i++) {
        struct trust_member *m = &k->recipients.items[i].member;

        if (m->limited && m->listing == TRUST_LISTED)
            m->listing = TRUST_UNLISTED;
    }
}

/* If more listed members have joined with the invite of `added` than the invite allows, this
 * removes the member that has been missing from gossip the longest. That invalidates pointers to
 * recipients. */
static void
trim_invite(struct keychain *k, const struct recipient *added)
{
    const struct recipient *oldest = NULL;
    size_t count = 0;

    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (!h->member.limited || h->member.listing != TRUST_LISTED ||
            (!gs_slice_eq(h->member.terms.name, added->member.terms.name) &&
             !gs_digest_eq(&h->member.terms_hash, &added->member.terms_hash)))
            continue;
        count++;
        if (!h->in_gossip && (!oldest || h->absent_hours > oldest->absent_hours))
            oldest = h;
    }
    if (oldest && count > added->member.terms.nodes)
        remove_recipient(k, (size_t)(oldest - k->recipients.items));
}

/* ---- what members announce ---- */

bool
recipient_is_up(const struct recipient *h)
{
    return h->in_gossip && gossip_is_live(h->state) && h->member.listing != TRUST_BANNED;
}

bool
recipient_is_unseen(const struct recipient *h)
{
    return !h->in_gossip && strcmp(h->name, GS_ID_TEXT_OF(&h->member.id)) == 0;
}

bool
recipient_has(const struct recipient *h, enum key_role role)
{
    return h->roles & 1u << role;
}

static bool
are_both_full(const struct keychain *k, const struct recipient *h)
{
    return !k->limited && !terms_are_limited(&h->announced);
}

static void
check_proofs(const struct keychain *k, struct recipient *h)
{
    h->roles = 0;
    h->differs = h->proofs[0] != 0;
    for (size_t i = 0; i < k->key_count && h->proofs[0] != 0; i++) {
        uint64_t proof = keychain_proof(
            are_both_full(k, h) ? k->keys[i].bytes : k->keys[i].share.gossip, &h->member.id);

        if (proof == h->proofs[0] || proof == h->proofs[1])
            h->roles |= 1u << k->keys[i].role;
        h->differs = h->differs && proof != h->proofs[0];
    }
}

static bool
shows_newest_key(const struct keychain *k, struct recipient *h)
{
    struct grant grant;

    if (are_both_full(k, h))
        return recipient_has(h, KEY_NEWEST);
    if (!h->in_gossip || k->key_count == 0 || !grant_read(h->grant, &grant) ||
        grant.key != keychain_key_id(&k->keys[0]))
        return false;
    if (h->verdict == RECIPIENT_UNCHECKED)
        h->verdict = grant_verify(&grant, k->keys[0].share.ca, h->public_key) ? RECIPIENT_GRANTED
                                                                              : RECIPIENT_FORGED;
    return h->verdict == RECIPIENT_GRANTED;
}

/* Marks the member as listed, so that it may get the next key, if it proves that it has the newest
 * key. That also lifts a ban, because a banned node can have got the newest key only from an
 * operator.
 *
 * But having the newest key proves nothing if the key has not been rotated since the ban. So the
 * ban stays if the current key record still admits the node, or while two concurrent bans are being
 * merged. During that merge no new member is listed either, because whoever the other side has
 * banned may have our newest key, or a grant under it. A limited node whose invite is open gets the
 * next key from the key service. */
static void
update_listing(struct keychain *k, struct recipient *h)
{
    struct gs_digest terms = crypto_digest(h->announced.text);
    struct trust_member was = h->member;
    bool limited = terms_are_limited(&h->announced);
    bool is_current = was.listing == TRUST_LISTED && was.limited == limited && !was.misstated;
    bool stays_banned =
        was.listing == TRUST_BANNED && (k->merging || key_record_admits(&k->record, &was.id));
    bool must_wait = k->unconfirmed || k->merging;

    if (!is_current && !must_wait && !stays_banned && shows_newest_key(k, h)) {
        if (limited)
            note_loss(k, &was);
        h->member.listing = TRUST_LISTED;
        recipient_set_role(h, limited ? &terms : NULL);
        k->changed |= was.listing == TRUST_UNLISTED && !limited ? KEYCHAIN_CACHE : KEYCHAIN_STATE;
    }
    /* After a restart, members from the disk count as live until gossip reports otherwise. */
    h->member.live =
        h->in_gossip && h->state <= GOSSIP_SUSPECT && h->member.listing != TRUST_BANNED;
    k->changed |= KEYCHAIN_MEMBERS;
}

void
recipients_on_keys(struct keychain *k)
{
    for (size_t i = 0; i < k->recipients.count; i++) {
        check_proofs(k, &k->recipients.items[i]);
        update_listing(k, &k->recipients.items[i]);
    }
}

static void
read_meta(struct keychain *k, struct recipient *h, const struct codec_meta *meta)
{
    const uint64_t *announced = meta->identity;
    const uint64_t *proofs = &announced[are_both_full(k, h) ? META_KEY_PROOF : META_GOSSIP_PROOF];
    struct gs_addr inbound;

    if (meta->inbound.len == 0 || gs_addr_parse(&inbound, meta->inbound, NULL) != GS_E_OK)
        inbound = (struct gs_addr){ 0 };
    if (!gs_addr_eq(&inbound, &h->member.inbound))
        k->changed |= KEYCHAIN_CACHE;
    h->member.inbound = inbound;
    h->member.level = announced[META_LEVEL] < TRUST_ISSUED ? (enum trust_level)announced[META_LEVEL]
                                                           : TRUST_ISSUED;
    h->member.principal = announced[META_PRINCIPAL];
    h->invites = announced[META_INVITES];
    h->number = announced[META_KEY_NUMBER];
    /* The mesh accepts plaintext as long as any member announces that trust level. A limited node
     * must not be able to cause that, so it counts as at least TRUST_MESH. */
    if (terms_are_limited(&h->announced) && h->member.level < TRUST_MESH)
        h->member.level = TRUST_MESH;
    if (memcmp(h->proofs, proofs, sizeof(h->proofs)) == 0)
        return;
    memcpy(h->proofs, proofs, sizeof(h->proofs));
    check_proofs(k, h);
}

/* Notes whether the member has left the mesh. After a restart of this node its state is unknown, so
 * the value from keys.state stays. */
static void
note_removal(struct keychain *k, struct recipient *h, enum gossip_state state)
{
    if (state == GOSSIP_UNKNOWN || h->removed == (state == GOSSIP_LEFT))
        return;
    h->removed = state == GOSSIP_LEFT;
    k->changed |= KEYCHAIN_STATE;
}

void
recipients_on_node(struct keychain *k, const struct gossip_node *n)
{
    struct codec_meta meta;
    GS_ARENA_LOCAL(arena, 512);
    char id[GS_ID_TEXT];
    struct recipient *h;
    bool has_meta;

    if (k->recipients.count == MEMBERS_MAX && !recipients_find(k, &n->id))
        remove_longest_absent(k);
    h = recipients_put(k, &n->id);
    if (!h)
        return;
    gs_free(h->name);
    h->name = gs_slice_dup(roster_name(n, id));
    h->in_gossip = true;
    h->state = (uint8_t)n->state;
    h->member.gossip = n->address;
    /* Full and limited nodes announce different proofs, so a change of role discards the old
     * ones. */
    if (terms_are_limited(&n->terms) != terms_are_limited(&h->announced))
        h->proofs[0] = h->proofs[1] = h->roles = 0;
    recipient_set_grant(h, n->public_key ? n->grant : GS_SLICE_NONE);
    if (n->public_key)
        memcpy(h->public_key, n->public_key, sizeof(h->public_key));
    has_meta = codec_read_meta(n->meta, &arena, &meta) == GS_E_OK;
    if (has_meta)
        read_meta(k, h, &meta);
    h->member.place = codec_place(has_meta ? &meta : NULL, &n->terms);
    /* A node that has published nothing yet counts as near. One whose metadata we cannot read may
     * be in any site, so it gets a name that no site has. */
    if (!h->member.place.site[0] && n->meta.len > 0)
        h->member.place = site_place_of(GS_SLICE("?"), 0);
    note_removal(k, h, n->state);
    update_listing(k, h);
    if (recipient_is_up(h))
        h->absent_hours = 0;
    if (terms_are_limited(&h->member.terms) && h->member.listing == TRUST_LISTED)
        trim_invite(k, h);
}

bool
recipients_note_invite(struct keychain *k, uint64_t wall_ms, const struct gs_id *id)
{
    struct recipient *h = recipients_find(k, id);
    struct grant grant;

    if (k->limited || !h || !terms_are_limited(&h->announced) || !grant_read(h->grant, &grant))
        return true;
    /* When the node starts, this runs for all members in one turn of the loop. So the expensive
     * check of the signature comes last. */
    if (invite_table_has_noted(&k->invites, &grant, id) || !shows_newest_key(k, h))
        return true;
    return invite_table_note(&k->invites, wall_ms, &grant, k->keys[0].share.ca, id);
}

void
recipients_on_forgotten(struct keychain *k, const struct gossip_node *n)
{
    struct recipient *h = recipients_find(k, &n->id);

    if (!h)
        return;
    if (h->member.listing == TRUST_UNLISTED) {
        remove_recipient(k, (size_t)(h - k->recipients.items));
        return;
    }
    note_removal(k, h, n->state);
    h->in_gossip = false;
    h->member.principal = 0;
    update_listing(k, h);
}

/* Removes the recipients that have been missing from gossip for too long. Even a member that is
 * reported as having left stays listed for at least an hour. The report may be false, because a
 * banned node reports that all other nodes have left. */
void
recipients_on_hour(struct keychain *k)
{
    for (size_t i = k->recipients.count; i-- > 0;) {
        struct recipient *h = &k->recipients.items[i];

        if (h->in_gossip)
            continue;
        k->changed |= KEYCHAIN_STATE;
        if (++h->absent_hours >
                (h->removed && h->member.listing == TRUST_LISTED ? 1 : RECIPIENT_KEPT_HOURS) ||
            h->member.listing == TRUST_UNLISTED)
            remove_recipient(k, i);
    }
}

bool
recipient_has_proxy(const struct recipient *h)
{
    return h->in_gossip && h->state != GOSSIP_LEFT && h->member.listing != TRUST_BANNED &&
           h->member.inbound.family != 0;
}

bool
recipient_has_other_invites(const struct keychain *k, const struct recipient *h)
{
    bool has_other_table = h->invites != 0 && h->invites != k->invites_digest;
    bool is_listed_full = !h->member.limited && h->member.listing == TRUST_LISTED;
    bool has_key_service = h->member.inbound.family != 0 && recipient_is_up(h);

    return has_other_table && is_listed_full && has_key_service && recipient_has(h, KEY_NEWEST);
}

void
recipients_raise_floor(struct keychain *k, enum trust_level own)
{
    enum trust_level lowest = own;

    for (size_t i = 0; i < k->recipients.count && lowest > k->floor; i++) {
        const struct recipient *h = &k->recipients.items[i];

        if (recipient_has_proxy(h) && h->member.level < lowest)
            lowest = h->member.level;
    }
    if (lowest <= k->floor)
        return;
    k->floor = lowest;
    k->changed |= KEYCHAIN_MEMBERS | KEYCHAIN_STATE;
}

/* ---- counting ---- */

static bool
is_listed(const struct recipient *h)
{
    return h->member.listing == TRUST_LISTED;
}

static bool
is_alive(const struct recipient *h)
{
    return recipient_is_up(h) && h->state == GOSSIP_ALIVE;
}

static bool
lacks_next(const struct recipient *h)
{
    return is_alive(h) && !recipient_has(h, KEY_NEXT);
}

static bool
is_waiting(const struct recipient *h)
{
    return recipient_is_up(h) && is_listed(h) && !recipient_has(h, KEY_NEWEST);
}

static size_t
count(const struct keychain *k, bool (*counts)(const struct recipient *h))
{
    size_t n = 0;

    for (size_t i = 0; i < k->recipients.count; i++)
        n += !k->recipients.items[i].member.limited && counts(&k->recipients.items[i]);
    return n;
}

size_t
recipients_alive(const struct keychain *k)
{
    return count(k, is_alive);
}

size_t
recipients_without_next(const struct keychain *k)
{
    return count(k, lacks_next);
}

size_t
recipients_listed(const struct keychain *k)
{
    return count(k, is_listed);
}

size_t
recipients_waiting(const struct keychain *k)
{
    return count(k, is_waiting);
}

size_t
recipients_waiting_limited(const struct keychain *k)
{
    size_t n = 0;

    for (size_t i = 0; i < k->recipients.count; i++)
        n += k->recipients.items[i].member.limited && is_waiting(&k->recipients.items[i]);
    return n;
}
