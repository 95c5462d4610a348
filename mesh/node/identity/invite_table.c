/* invite_table.c - records invites in an array that is sorted by their public keys, and carries
 * them over rotations of the mesh key. It also keeps the chain in which the certificate authority
 * of each mesh key signs that of the next key. It encodes the invites and the chain for other nodes
 * and for keys.state. Start reading at invite_table_put(). */
#include "mesh/node/identity/invite_table.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/limits/gossip.h>

#define DAY_MS (UINT64_C(24) * 3600 * 1000)
#define ENTRY_BYTES 128 /* size of an encoded entry, without its terms and its list of machines */
/* The chain keeps its newest links even if no invite needs them, because a node on the other side
 * of a partition may have made one that does. */
#define RECENT_LINKS 8
#define LINK_LABEL "gossamer next authority 1"

_Static_assert(sizeof(struct invite_link) == 96, "a link has no padding");

/* ---- one entry ---- */

enum invite_state
invite_state(const struct invite_entry *e, uint64_t wall_ms)
{
    if (e->ended_ms != 0)
        return INVITE_ENDED;
    return e->expires_ms != 0 && wall_ms >= e->expires_ms ? INVITE_EXPIRED : INVITE_OPEN;
}

/* Returns the most machines that an entry can remember as having joined with its invite. That is
 * more than the number of nodes that the invite allows at once, because machines are replaced over
 * time. An invite that never expires needs no such list. */
static size_t
joined_max(const struct invite_entry *e)
{
    return e->expires_ms == 0 ? 0 : 2 * e->terms.nodes + 6;
}

static size_t
bytes_of(const struct invite_entry *e)
{
    return ENTRY_BYTES + e->terms.text.len + joined_max(e) * sizeof(struct gs_id);
}

/* Adds a machine to those that have joined with the invite. If there are too many, the lowest ids
 * are kept, so that all nodes keep the same ones. */
static void
add_joined(struct invite_table *t, struct invite_entry *e, const struct gs_id *node)
{
    size_t at = GS_VEC_LOWER_BOUND(&e->joined, id, memcmp(id, node, sizeof(*id)) < 0);

    if (at >= joined_max(e) || (at < e->joined.count && gs_id_eq(&e->joined.items[at], node)))
        return;
    *GS_VEC_INSERT(&e->joined, at) = *node;
    e->joined.count -= e->joined.count > joined_max(e);
    t->is_changed = true;
}

void
invite_table_end(struct invite_table *t, struct invite_entry *e, uint64_t wall_ms)
{
    if (e->ended_ms != 0 && e->ended_ms <= wall_ms)
        return;
    e->ended_ms = wall_ms > 0 ? wall_ms : 1;
    t->is_changed = true;
}

/* a and b are two entries for the same invite. Returns true if the times of a should replace those
 * of b. A node can see an invite in use before it has heard from the node that made the invite, and
 * then records the invite as made offline (is_offline). The maker's entry wins over such an entry,
 * because it has the times that the operator has asked for. Otherwise the earlier entry wins. */
static bool
has_better_times(const struct invite_entry *a, const struct invite_entry *b)
{
    if (a->is_offline != b->is_offline)
        return b->is_offline;
    return a->made_ms < b->made_ms;
}

/* ---- the table ---- */

static size_t
place(const struct invite_table *t, const uint8_t *key)
{
    return GS_VEC_LOWER_BOUND(&t->entries, e, memcmp(e->key, key, sizeof(e->key)) < 0);
}

struct invite_entry *
invite_table_find(const struct invite_table *t, const uint8_t *key)
{
    size_t at = place(t, key);

    return at < t->entries.count && memcmp(t->entries.items[at].key, key, CRYPTO_PUBLIC_BYTES) == 0
               ? &t->entries.items[at]
               : NULL;
}

static void
remove_entry(struct invite_table *t, size_t at)
{
    struct invite_entry *e = &t->entries.items[at];

    t->bytes -= bytes_of(e);
    gs_free((void *)(uintptr_t)e->terms.text.ptr);
    gs_free(e->joined.items);
    GS_VEC_REMOVE(&t->entries, at);
    t->is_changed = true;
}

void
invite_table_clear(struct invite_table *t)
{
    while (t->entries.count > 0)
        remove_entry(t, t->entries.count - 1);
    gs_free(t->entries.items);
    gs_free(t->chain.items);
    *t = (struct invite_table){ .is_changed = true };
}

/* Copies the times of `from` to e. An invite that expires needs extra room for the list of machines
 * that have joined with it. Returns false, and changes nothing, if the table lacks that room. */
static bool
set_times(struct invite_table *t, struct invite_entry *e, const struct invite_entry *from)
{
    struct invite_entry changed = *e;

    changed.is_offline = from->is_offline;
    changed.made_ms = from->made_ms;
    changed.expires_ms = from->expires_ms;
    if (t->bytes - bytes_of(e) + bytes_of(&changed) > INVITES_BYTES_MAX)
        return false;
    t->bytes += bytes_of(&changed) - bytes_of(e);
    *e = changed;
    e->joined.count = e->expires_ms != 0 ? e->joined.count : 0;
    t->is_changed = true;
    return true;
}

bool
invite_table_put(struct invite_table *t, const struct invite_entry *from)
{
    struct invite_entry *e = invite_table_find(t, from->key);
    size_t at = place(t, from->key);
    bool fits = true;

    if (!e && t->bytes + bytes_of(from) > INVITES_BYTES_MAX)
        return false;
    if (!e) {
        e = GS_VEC_INSERT(&t->entries, at);
        *e = *from;
        e->terms = terms_moved(&from->terms, gs_slice_dup(from->terms.text));
        e->terms_hash = crypto_digest(e->terms.text);
        memset(&e->joined, 0, sizeof(e->joined));
        t->bytes += bytes_of(e);
        t->is_changed = true;
    } else if (has_better_times(from, e)) {
        fits = set_times(t, e, from);
    }
    if (from->ended_ms != 0)
        invite_table_end(t, e, from->ended_ms);
    t->is_changed |= from->is_banned && !e->is_banned;
    e->is_banned |= from->is_banned;
    for (size_t i = 0; i < from->joined.count; i++)
        add_joined(t, e, &from->joined.items[i]);
    return fits;
}

/* Returns true if this node id should be added to the list of machines that have joined with the
 * invite e. The node's grant g shows which invite it has used. A grant that was renewed after a key
 * rotation has only the invite's terms and not its key, so it counts for all invites with the same
 * terms. Once the list is full, no id is added or replaced. Otherwise an attacker could change the
 * table again and again, by using new ids. */
static bool
lacks_node(const struct invite_entry *e, const struct grant *g, const struct gs_id *node)
{
    size_t at = GS_VEC_LOWER_BOUND(&e->joined, id, memcmp(id, node, sizeof(*id)) < 0);
    bool is_its = g->kind == GRANT_INVITED ? memcmp(e->key, g->invite_key, sizeof(e->key)) == 0
                                           : gs_slice_eq(e->terms.text, g->terms.text);
    bool has_joined = at < e->joined.count && gs_id_eq(&e->joined.items[at], node);

    return is_its && e->ended_ms == 0 && e->joined.count < joined_max(e) && !has_joined;
}

bool
invite_table_has_noted(const struct invite_table *t, const struct grant *g,
                       const struct gs_id *node)
{
    return !GS_ANY(i, t->entries.count, lacks_node(&t->entries.items[i], g, node)) &&
           (g->kind != GRANT_INVITED || invite_table_find(t, g->invite_key));
}

bool
invite_table_note(struct invite_table *t, uint64_t wall_ms, const struct grant *g,
                  const uint8_t *ca, const struct gs_id *node)
{
    struct invite_entry first = { .terms = g->terms,
                                  .is_offline = true,
                                  .made_ms = wall_ms,
                                  .expires_ms =
                                      g->terms.nodes > 1 ? 0 : wall_ms + INVITE_SINGLE_MS };

    memcpy(first.key, g->invite_key, sizeof(first.key));
    memcpy(first.ca, ca, sizeof(first.ca));
    if (g->kind == GRANT_INVITED && !invite_table_find(t, first.key) &&
        !invite_table_put(t, &first))
        return false;
    for (size_t i = 0; node && i < t->entries.count; i++) {
        if (lacks_node(&t->entries.items[i], g, node))
            add_joined(t, &t->entries.items[i], node);
    }
    return true;
}

void
invite_table_rules(const struct invite_table *t, uint64_t wall_ms, struct invite_rules *out)
{
    out->count = 0;
    GS_VEC_EACH(const struct invite_entry, e, &t->entries) {
        enum invite_state state = invite_state(e, wall_ms);
        struct invite_rule rule = { .terms = e->terms_hash, .admits = state == INVITE_OPEN };

        /* A new node records the invites of the members that it sees as made offline. They may have
         * expired, so they count as unknown until it has the table of the other nodes. */
        if (out->is_partial && e->is_offline && state == INVITE_OPEN)
            continue;
        memcpy(rule.key, e->key, sizeof(rule.key));
        *GS_VEC_PUSH(out) = rule;
        rule.admits = true;
        for (size_t n = 0; state == INVITE_EXPIRED && n < e->joined.count; n++) {
            rule.node = e->joined.items[n];
            *GS_VEC_PUSH(out) = rule;
        }
    }
}

size_t
invite_table_expired(const struct invite_table *t, uint64_t wall_ms)
{
    size_t count = 0;

    for (size_t i = 0; i < t->entries.count; i++)
        count += invite_state(&t->entries.items[i], wall_ms) == INVITE_EXPIRED;
    return count;
}

/* ---- the chain ---- */

struct statement {
    char label[sizeof(LINK_LABEL)];
    uint8_t next[CRYPTO_PUBLIC_BYTES];
};

static struct statement
statement_of(const uint8_t *next)
{
    struct statement s = { LINK_LABEL };

    memcpy(s.next, next, sizeof(s.next));
    return s;
}

/* Returns the index of this authority's link, or chain.count if the chain has none. */
static size_t
find_link(const struct invite_table *t, const uint8_t *ca)
{
    size_t at = 0;

    while (at < t->chain.count && memcmp(t->chain.items[at].ca, ca, CRYPTO_PUBLIC_BYTES) != 0)
        at++;
    return at;
}

bool
invite_table_leads(const struct invite_table *t, const uint8_t *trusted, const uint8_t *newest)
{
    size_t first = find_link(t, trusted);

    if (memcmp(trusted, newest, CRYPTO_PUBLIC_BYTES) == 0)
        return true;
    for (size_t i = first; i < t->chain.count; i++) {
        const struct invite_link *link = &t->chain.items[i];
        struct statement s = statement_of(i + 1 < t->chain.count ? link[1].ca : newest);

        if (!crypto_verify(link->ca, gs_slice(&s, sizeof(s)), link->signature))
            return false;
    }
    return first < t->chain.count;
}

/* ---- rotations ---- */

void
invite_table_lose_full_node(struct invite_table *t)
{
    t->is_changed = t->is_changed || !t->has_lost_full_node;
    t->has_lost_full_node = true;
}

/* Returns the time since which the entry has admitted nobody, or UINT64_MAX if it still admits
 * somebody. */
static uint64_t
unused_since_ms(const struct invite_entry *e, uint64_t wall_ms)
{
    if (invite_state(e, wall_ms) == INVITE_EXPIRED && e->joined.count == 0)
        return e->expires_ms;
    return e->ended_ms != 0 ? e->ended_ms : UINT64_MAX;
}

/* Returns the index of the entry to drop first when room is needed: the one that has been unused
 * longest, or else the one that expired first. Returns entries.count if all invites are open. */
static size_t
find_oldest_closed(const struct invite_table *t, uint64_t wall_ms)
{
    size_t oldest = t->entries.count;
    uint64_t lowest = UINT64_MAX;

    for (size_t i = 0; i < t->entries.count; i++) {
        const struct invite_entry *e = &t->entries.items[i];
        uint64_t rank = GS_MIN(unused_since_ms(e, wall_ms), wall_ms + 1 + e->expires_ms);

        if (invite_state(e, wall_ms) != INVITE_OPEN && rank < lowest) {
            oldest = i;
            lowest = rank;
        }
    }
    return oldest;
}

/* Drops the entries of invites that have been closed to all machines for a long time. If the table
 * is more than half full, it drops other closed invites too.
 *
 * Call it only during a rotation. While the key that has signed an invite is current, dropping the
 * entry would reopen the invite, because an invite without an entry counts as a new one that was
 * made offline. For the same reason, entries of the key that is being replaced stay if there is
 * room: nodes accept that key for some more minutes.
 *
 * Age alone drops no entry whose authority is still in the chain. Our clock may be wrong, and a
 * node that has missed the ban would then take its own open entry for a new invite. Nor does it
 * drop one that has ended without a ban, because its machines stay members, and a later ban needs
 * the entry to remove what they have claimed. Those go only before the table would count as crowded
 * in was_made_meanwhile(). */
static void
drop_old_entries(struct invite_table *t, uint64_t wall_ms, const uint8_t *former_ca)
{
    size_t at;

    for (at = t->entries.count; at-- > 0;) {
        const struct invite_entry *e = &t->entries.items[at];
        uint64_t since_ms = unused_since_ms(e, wall_ms);
        bool is_old = since_ms < wall_ms && wall_ms - since_ms > INVITE_KEPT_DAYS * DAY_MS;
        bool may_get_ban = e->ended_ms != 0 && !e->is_banned;
        bool needs_room = t->bytes > INVITES_BYTES_MAX / 5;

        if (!is_old || (may_get_ban && !needs_room))
            continue;
        if (memcmp(e->ca, former_ca, sizeof(e->ca)) != 0 && find_link(t, e->ca) == t->chain.count)
            remove_entry(t, at);
    }
    while (t->bytes > INVITES_BYTES_MAX / 2 &&
           (at = find_oldest_closed(t, wall_ms)) < t->entries.count)
        remove_entry(t, at);
}

void
invite_table_rotate(struct invite_table *t, uint64_t wall_ms,
                    const struct crypto_node_key *former_ca, const uint8_t *next_ca)
{
    struct statement s = statement_of(next_ca);
    struct invite_link link;
    size_t needed;

    memcpy(link.ca, former_ca->public_key, sizeof(link.ca));
    crypto_sign(former_ca, gs_slice(&s, sizeof(s)), link.signature);
    if (t->chain.count == INVITE_ROTATIONS_MAX)
        GS_VEC_REMOVE(&t->chain, 0);
    *GS_VEC_PUSH(&t->chain) = link;
    if (t->has_lost_full_node)
        t->chain.count = 0;
    t->has_lost_full_node = false;
    drop_old_entries(t, wall_ms, former_ca->public_key);
    needed = t->chain.count > RECENT_LINKS ? t->chain.count - RECENT_LINKS : 0;
    GS_VEC_EACH(struct invite_entry, e, &t->entries) {
        size_t at = find_link(t, e->ca);

        if (at == t->chain.count)
            invite_table_end(t, e, wall_ms);
        if (e->ended_ms == 0 && at < needed)
            needed = at;
    }
    while (needed-- > 0) /* Drop the oldest links, which no invite that is still in use needs. */
        GS_VEC_REMOVE(&t->chain, 0);
    t->is_changed = true;
}

/* Was an invite with this name banned, or has one ended after since_ms? */
static bool
has_ended(const struct invite_table *t, struct gs_slice name, uint64_t since_ms)
{
    GS_VEC_EACH(const struct invite_entry, e, &t->entries) {
        if ((e->is_banned || e->ended_ms > since_ms) && gs_slice_eq(e->terms.name, name))
            return true;
    }
    return false;
}

/* Suppose that an operator invites a machine on one side of a partition, while another one bans
 * someone else on the other side. `theirs` is the table after that rotation. Returns true if it
 * lacks our entry e only for that reason, so that the invite should go on. If in doubt, it ends:
 *
 * - An old entry, or one of a crowded table, may have been ended and then dropped.
 * - An offline invite is recorded by whoever uses it, and a rotation is meant to end unused ones.
 * - Without a link for its authority, the rotation has ended all invites.
 * - A ban names an invite by its name, so it also means a renewal that it has not seen.
 * - A banned full node could plant an entry that names an authority from after its ban. No chain
 *   leads from there to ours. */
static bool
was_made_meanwhile(const struct invite_table *t, const struct invite_entry *e, uint64_t wall_ms,
                   const uint8_t *ca, const struct invite_table *theirs)
{
    bool may_be_dropped = e->made_ms + INVITE_KEPT_DAYS / 2 * DAY_MS < wall_ms ||
                          theirs->bytes > INVITES_BYTES_MAX / 4;

    if (may_be_dropped || e->is_offline || invite_table_find(theirs, e->key) ||
        find_link(theirs, e->ca) == theirs->chain.count)
        return false;
    return !has_ended(theirs, e->terms.name,
                      wall_ms - GS_MIN(wall_ms, INVITE_KEPT_DAYS * DAY_MS)) &&
           invite_table_leads(t, e->ca, ca);
}

void
invite_table_follow(struct invite_table *t, uint64_t wall_ms, const uint8_t *ca,
                    const struct invite_table *theirs)
{
    for (size_t at = t->entries.count; at-- > 0;) {
        struct invite_entry *e = &t->entries.items[at];
        const struct invite_entry *other = invite_table_find(theirs, e->key);

        /* Their ban of this name also means a renewal that they have not seen. */
        e->is_banned |= !other && e->ended_ms != 0 && has_ended(theirs, e->terms.name, UINT64_MAX);
        /* The other node has only seen this invite in use, so it lacks the expiry that the operator
         * has set. Keep our entry, and let invite_table_merge() combine both. */
        if (other && other->is_offline && !e->is_offline)
            continue;
        if (e->ended_ms == 0 ? !was_made_meanwhile(t, e, wall_ms, ca, theirs)
                             : e->ended_ms < wall_ms && wall_ms - e->ended_ms > DAY_MS)
            remove_entry(t, at);
    }
    t->chain.count = 0;
    t->has_lost_full_node = false;
    t->is_changed = true;
}

void
invite_table_intersect(struct invite_table *t, uint64_t wall_ms, const uint8_t *ca,
                       const struct invite_table *theirs)
{
    for (size_t i = 0; i < t->entries.count; i++) {
        const struct invite_entry *other = invite_table_find(theirs, t->entries.items[i].key);

        if (other ? other->ended_ms != 0
                  : !was_made_meanwhile(t, &t->entries.items[i], wall_ms, ca, theirs))
            invite_table_end(t, &t->entries.items[i], wall_ms);
        t->entries.items[i].is_banned |=
            other ? other->is_banned
                  : has_ended(theirs, t->entries.items[i].terms.name, UINT64_MAX);
    }
}

/* ---- between nodes, and on disk ---- */

/* Of the two chains of authorities, we keep the longer one. All chains for one key come from the
 * node that rotated to that key, so they cannot conflict. They differ only if a node has no chain
 * at all, because it got the key from a file. */
void
invite_table_merge(struct invite_table *t, const struct invite_table *theirs)
{
    for (size_t i = 0; i < theirs->entries.count; i++)
        (void)!invite_table_put(t, &theirs->entries.items[i]);
    if (theirs->chain.count > t->chain.count) {
        t->chain.count = 0;
        for (size_t i = 0; i < theirs->chain.count; i++)
            *GS_VEC_PUSH(&t->chain) = theirs->chain.items[i];
        t->is_changed = true;
    }
    if (theirs->has_lost_full_node)
        invite_table_lose_full_node(t);
}

void
invite_table_write(const struct invite_table *t, struct gs_buf *out)
{
    cursor_put_be(out, t->has_lost_full_node, 1);
    cursor_put_bytes(out, gs_slice(t->chain.items, t->chain.count * sizeof(*t->chain.items)));
    cursor_put_be(out, t->entries.count, 8);
    GS_VEC_EACH(const struct invite_entry, e, &t->entries) {
        gs_buf_put(out, e->key, sizeof(e->key));
        gs_buf_put(out, e->ca, sizeof(e->ca));
        cursor_put_be(out, e->is_offline, 1);
        cursor_put_be(out, e->made_ms, 8);
        cursor_put_be(out, e->expires_ms, 8);
        cursor_put_be(out, e->ended_ms, 8);
        cursor_put_bytes(out, e->terms.text);
        cursor_put_bytes(out, gs_slice(e->joined.items, e->joined.count * sizeof(struct gs_id)));
    }
    cursor_put_be(out, t->entries.count, 8);
    for (size_t i = 0; i < t->entries.count; i++)
        cursor_put_be(out, t->entries.items[i].is_banned, 1);
}

static bool
read_entry(struct cursor *c, struct invite_table *t)
{
    struct invite_entry e = { .is_offline = false };
    struct gs_slice terms, joined;

    cursor_copy(c, e.key, sizeof(e.key));
    cursor_copy(c, e.ca, sizeof(e.ca));
    e.is_offline = cursor_be(c, 1) != 0;
    e.made_ms = cursor_be(c, 8);
    e.expires_ms = cursor_be(c, 8);
    e.ended_ms = cursor_be(c, 8);
    terms = cursor_bytes(c, INVITE_BYTES_MAX);
    joined = cursor_bytes(c, INVITES_BYTES_MAX);
    e.joined.items = (struct gs_id *)(uintptr_t)joined.ptr;
    e.joined.count = joined.len / sizeof(struct gs_id);
    /* Machines and entries must be in ascending order. Each is then appended without moving any
     * other, so a hostile table cannot make reading slow. */
    for (size_t i = 1; i < e.joined.count && !c->failed; i++)
        c->failed = memcmp(&e.joined.items[i - 1], &e.joined.items[i], sizeof(struct gs_id)) >= 0;
    return !c->failed && place(t, e.key) == t->entries.count &&
           terms_read(terms, &e.terms, NULL) == GS_E_OK && invite_table_put(t, &e);
}

bool
invite_table_read(struct gs_slice bytes, struct invite_table *out)
{
    struct cursor c = { bytes };
    struct gs_slice chain;

    *out = (struct invite_table){ .has_lost_full_node = cursor_be(&c, 1) != 0 };
    chain = cursor_bytes(&c, INVITE_ROTATIONS_MAX * sizeof(struct invite_link));
    for (size_t i = 0; i < chain.len / sizeof(struct invite_link); i++)
        *GS_VEC_PUSH(&out->chain) = ((const struct invite_link *)(const void *)chain.ptr)[i];
    for (uint64_t n = cursor_number(&c, UINT64_MAX); n > 0; n--) {
        if (!read_entry(&c, out))
            return false;
    }
    for (size_t i = 0, n = c.rest.len > 0 ? cursor_number(&c, out->entries.count) : 0; i < n; i++)
        out->entries.items[i].is_banned =
            cursor_be(&c, 1) != 0 && out->entries.items[i].ended_ms != 0;
    return !c.failed;
}

/* All tables without entries have the digest 1, whatever their other fields, because nodes without
 * invites have nothing to agree on. It leaves out is_banned. That flag spreads anyway, because each
 * ban hands out a new key with the table. */
uint64_t
invite_table_digest(const struct invite_table *t)
{
    struct gs_digest digest;
    GS_BUF_LOCAL(bytes, 2 * INVITES_BYTES_MAX);

    if (t->entries.count == 0)
        return 1;
    invite_table_write(t, &bytes);
    digest = crypto_digest(gs_slice(bytes.ptr, bytes.len - 8 - t->entries.count));
    return gs_get_be(digest.bytes, 8) | 2;
}
