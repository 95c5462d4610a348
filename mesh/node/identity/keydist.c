/* keydist.c - sends new mesh keys to members, and fetches missed ones. Start reading at
 * on_key_bundle().
 *
 * Each node runs a key service for this on its inbound port. In a session with it, both sides send
 * their key bundle, which is their newest key with the record of that rotation.
 *
 * Usually the node that rotates the key connects to every member, and each takes the key from it. A
 * node that was away cannot rely on one member, because any member in its list may have been banned
 * meanwhile. So it asks several full members in a round, and each key bundle with a newer key is a
 * vote. It takes a key only if more than half of the votes agree with it; see agrees().
 *
 *     usual case    rotating node ── ANNOUNCE: new key ──▶ each member, which takes it
 *
 *     was away      this node ── ASK ──▶ up to ASKED_MAX full members
 *                             ◀── their bundles ────┬─ none is newer: keep our key
 *                                                   ├─ a majority agrees: take its key
 *                                                   └─ no majority: ask again later
 *
 * A new machine whose invite is older than the mesh key has no list of members, so it asks at the
 * addresses of its seeds. The node that responds must prove that it is a full member. That is
 * possible because each mesh key has a certificate authority, which signs the authority of the next
 * key. So a chain of signatures leads from the invite's authority to the current one.
 *
 * Each key bundle also carries the table of invites, so every session merges the tables of two
 * nodes. */
#include "mesh/node/identity/keydist.h"

#include <pthread.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/gossip.h>

#include "mesh/node/history/journal.h"

#define SESSION_MS 3000
/* The most connections to members that are open at a time while a new key is handed out. */
#define CLIENT_SESSIONS_MAX 64
#define ASKED_MAX 9 /* The most members that are asked for their key in one round of asking. */
/* How long a node that lacks a new key waits before it asks for the key. The node that made the key
 * usually delivers it within this time. */
#define ASK_DELAY_MS 300
#define ASK_EVERY_MS 10000
/* If there was no tick for this long, the process was paused, and may have missed a member that
 * came to bring a new key. */
#define PAUSE_MS 4000
/* At its start, a node asks members to confirm its key. If they do not respond, it waits at most
 * this long. */
#define STARTING_MS 1000
/* If this node may have missed a ban, it asks for the key at this many seed addresses, in addition
 * to the members. If there are fewer than ASKED_MAX members to ask, it makes up the difference with
 * more seeds. */
#define SEEDS_MAX 4
/* Pause between sessions with members whose table of invites differs from ours. It doubles while
 * the difference stays. */
#define COMPARE_MS 1000
#define COMPARE_MAX_MS 30000
/* A member may have refused to give this node the key. If this node still sees live full members
 * this long afterwards, it has not been banned, and no longer counts as locked out. */
#define REFUTED_MS 15000
/* The most votes in one round of asking members for the key. One half is for the responses of the
 * nodes that we ask, and the other half for the keys that members send us on their own. */
#define VOTES_MAX (2 * (ASKED_MAX + SEEDS_MAX))
#define INBOX_MAX 32

struct letter { /* a copy of a received key bundle, in the inbox or as a vote */
    struct gs_id from;
    struct gs_buf bytes;
    struct key_bundle bundle; /* the decoded bytes; set only for a vote */
};

struct fetch { /* a member has got the key from an address that is not its own */
    struct gs_id by;
    struct gs_addr from;
};

struct client_session {
    struct keydist_session session;
    struct gs_list link;
    struct keydist *keydist;
    struct gs_timer deadline;
    enum purpose { ANNOUNCE, ASK } purpose;
};

struct keydist {
    struct keydist_options o;
    struct gs_list sessions;
    size_t session_count;
    GS_VEC(struct gs_id) unannounced;
    struct gs_timer ask;
    uint64_t may_ask_ms, ticked_ms;
    struct gs_id ask_first;
    struct round {
        size_t open, responses, refusals, vote_count;
        /* In this round, unknown nodes that respond may be accepted as full members. See
         * on_ask(). */
        bool meets_strangers;
        struct letter votes[VOTES_MAX];
    } round;
    /* These describe the last round in which this node asked the members for their keys.
     * is_unanswered is true if no full member sent us its key. locked_out is true if, in addition,
     * at least one of them refused this node. */
    bool locked_out, is_unanswered;
    uint64_t refused_ms; /* when the last round ended */
    /* When this node may next connect to a member whose table of invites differs, and the current
     * pause between such sessions. */
    uint64_t compare_ms, compare_pause_ms;
    /* After the node starts, its key counts as unconfirmed until two members have responded, but at
     * most until this time. It is 0 once that wait has ended. */
    uint64_t starting_ms;
    /* When this node last asked the members, some sent newer keys, but no key had a majority. */
    bool tied;
    struct gs_addr seeds[2 * GOSSIP_SEEDS_MAX];
    size_t seed_count, next_seed;
    /* This node may have missed a ban, and has not yet settled that by asking the members. */
    bool away;
    uint64_t malformed;
    /* Wakes the loop when a key bundle is put into the inbox. It is NULL after keydist_close(). */
    struct gs_wake *wake;
    pthread_mutex_t inbox_lock;
    struct letter inbox[INBOX_MAX];
    size_t inbox_count;
    /* A grant whose invite is to be recorded; owned; empty: none. It has a place of its own under
     * inbox_lock, so that limited nodes cannot crowd out a key bundle. */
    struct gs_slice inbox_grant;
    /* Also under inbox_lock. It has each member at most once, so the members bound its size, and
     * none can crowd out the report about another. */
    GS_VEC(struct fetch) inbox_fetches;
};

static bool
is_voter(const struct keydist *d, const struct gs_id *id)
{
    const struct recipient *h = recipients_find(d->o.keychain, id);

    return h && h->member.listing == TRUST_LISTED && !h->member.limited;
}

static void
letter_init(struct letter *l, const struct gs_id *from, struct gs_slice bytes)
{
    l->from = *from;
    gs_buf_init_secret(&l->bytes, KEY_BUNDLE_MAX);
    gs_buf_put_slice(&l->bytes, bytes);
}

/* ---- key bundles ---- */

static void check_absence(struct keydist *d);

static void
take(struct keydist *d, const struct gs_id *from, const struct key_bundle *o)
{
    struct keychain *k = d->o.keychain;
    struct gs_digest before = k->record.key;

    rotation_take(k, d->o.loop->now_ms, gs_clock_wall_ms(), from, o);
    if (!gs_digest_eq(&before, &k->record.key)) {
        /* We have a new key. Lift the pause between two rounds of asking the members for a key,
         * because the next rotation may follow immediately. */
        d->may_ask_ms = 0;
        if (d->round.vote_count == 0)
            gs_loop_disarm(d->o.loop, &d->ask);
        d->tied = false;
    }
    d->o.changed(d->o.arg);
}

/* Returns true if we may take the key in this key bundle only after a majority of members has
 * confirmed it. That is needed if this node was away, and so may have missed a ban. It is also
 * needed if the key is a successor of ours, but the sender is not the node that made the key. In
 * all other cases, this node decides alone, even between competing key records. */
static bool
needs_majority(const struct keydist *d, const struct gs_id *from, const struct key_bundle *o)
{
    const struct keychain *k = d->o.keychain;
    enum rotation_relation relation = rotation_relation(k, &o->record);
    bool from_writer = (o->flags & KEY_BUNDLE_NEW) && gs_id_eq(from, &o->record.writer);

    if (relation == ROTATION_STALE || relation == ROTATION_CONFLICT)
        return false;
    return d->away || (!from_writer && key_record_follows(&o->record, &k->keys[0].hash));
}

/* Handles a key bundle from a listed full member, and decodes it into *o. Returns true if it has a
 * newer key that needs a majority; the caller then counts it as a vote or starts a round. Any other
 * valid key bundle is taken at once. */
static bool
on_key_bundle(struct keydist *d, const struct gs_id *from, struct gs_slice bytes,
              struct key_bundle *o)
{
    if (!is_voter(d, from))
        return false;
    if (key_bundle_read(bytes, o) != GS_E_OK || !rotation_can_use(d->o.keychain, o)) {
        d->malformed++;
        return false;
    }
    /* If this process was paused, it may have missed a ban. When it resumes, it handles input
     * before its next tick could detect the pause, so check for a pause here too. */
    check_absence(d);
    if (needs_majority(d, from, o))
        return true;
    take(d, from, o);
    return false;
}

static void
add_vote(struct round *r, const struct gs_id *from, struct gs_slice bytes)
{
    struct letter *vote = &r->votes[r->vote_count];

    for (size_t i = 0; i < r->vote_count; i++) {
        /* One vote for each node, even if it was reached at two addresses. */
        if (gs_id_eq(&r->votes[i].from, from))
            return;
    }
    GS_ASSERT(r->vote_count < VOTES_MAX);
    r->vote_count++;
    letter_init(vote, from, bytes);
    GS_ASSERT(key_bundle_read(gs_buf_slice(&vote->bytes), &vote->bundle) == GS_E_OK);
}

static bool
bans(const struct letter *vote, const struct letter *other)
{
    return key_record_lists(vote->bundle.record.banned, &other->from);
}

static bool
is_valid(const struct keydist *d, const struct letter *vote)
{
    return GS_ALL(i, d->round.vote_count,
                  !bans(&d->round.votes[i], vote) || bans(vote, &d->round.votes[i])) &&
           is_voter(d, &vote->from);
}

/* Might a banned node be among the voters? That is so while a member has not responded, or if two
 * voters ban each other. */
static bool
is_contested(const struct round *r)
{
    GS_EACH(const struct letter, v, r->votes, r->vote_count) {
        if (GS_ANY(i, r->vote_count, bans(v, &r->votes[i]) && bans(&r->votes[i], v)))
            return true;
    }
    return r->open > 0;
}

/* Two votes agree if their records name the same ban as the most recent one. In a round that is not
 * contested, they also agree if each record lists the other's sender as a full member, because the
 * vote only has to keep us from following a banned node. Otherwise three nodes that have each
 * written a ban, or a merge of bans, would each see a tie between the other two, and none would
 * ever merge them. */
static bool
agrees(const struct round *r, const struct letter *a, const struct letter *b)
{
    const struct key_record *of_a = &a->bundle.record, *of_b = &b->bundle.record;

    return gs_digest_eq(&of_a->ban_key, &of_b->ban_key) ||
           (key_record_lists(of_a->members, &b->from) &&
            key_record_lists(of_b->members, &a->from) && !is_contested(r));
}

/* A vote is a newer key that a member has sent us, with the record of that rotation. Returns true
 * if more than half of the valid votes agree with this one. Members that have not responded yet
 * count as votes against. */
static bool
has_majority(const struct keydist *d, const struct letter *vote)
{
    const struct round *r = &d->round;
    size_t all = r->open, same = 0;

    for (size_t i = 0; i < r->vote_count; i++) {
        if (!is_valid(d, &r->votes[i]))
            continue;
        all++;
        same += agrees(r, &r->votes[i], vote);
    }
    return is_valid(d, vote) && 2 * same > all;
}

/* Takes the keys that have a majority. Returns false if there are votes, but none has a
 * majority. */
static bool
count_votes(struct keydist *d)
{
    const struct round *r = &d->round;
    bool decided = r->vote_count == 0;

    for (const struct letter *vote = r->votes; vote < r->votes + r->vote_count; vote++) {
        if (has_majority(d, vote)) {
            take(d, &vote->from, &vote->bundle);
            decided = true;
        }
    }
    return decided;
}

static void
clear_round(struct round *r)
{
    for (size_t i = 0; i < r->vote_count; i++)
        gs_buf_wipe(&r->votes[i].bytes);
    memset(r, 0, sizeof(*r));
}

static void
update_unconfirmed(struct keydist *d)
{
    struct keychain *k = d->o.keychain;
    bool unconfirmed = d->starting_ms != 0 || d->tied;

    for (const struct letter *v = d->round.votes; v < d->round.votes + d->round.vote_count; v++)
        unconfirmed |=
            is_voter(d, &v->from) && !key_record_knows_ban(&k->record, &v->bundle.record);
    if (unconfirmed == k->unconfirmed)
        return;
    k->unconfirmed = unconfirmed;
    recipients_on_keys(k);
    d->o.changed(d->o.arg);
}

static void
end_round(struct keydist *d)
{
    struct round *r = &d->round;
    bool was_locked_out = d->locked_out;

    d->starting_ms = 0;
    d->tied = !count_votes(d);
    if (d->tied)
        d->o.keychain->rival = r->votes[0].from;
    d->away = d->away && (d->tied || r->responses == 0);
    d->locked_out = r->refusals > 0 && r->responses == 0;
    d->is_unanswered = r->responses == 0;
    d->refused_ms = d->o.loop->now_ms;
    if (d->locked_out && !was_locked_out)
        LOG_WARN("keys.refused", "members=%zu why=\"%s\" hint=\"gossamer check\"", r->refusals,
                 d->o.keychain->limited
                     ? "its invite has expired, has ended or is unknown, or this node is banned"
                     : "they have banned this node or do not know it");
    clear_round(r);
    update_unconfirmed(d);
    if (d->tied)
        keydist_ask(d, NULL);
}

/* Is this a limited node that has only its invite, and lists no full member yet? */
static bool
is_newcomer(const struct keydist *d)
{
    return d->o.keychain->limited && recipients_listed(d->o.keychain) == 0;
}

/* Handles the result of asking one node for its key. A node refuses us with a TLS alert, but anyone
 * can send one, so a refusal normally counts only if it is from a full member. The exception is
 * when this node has only its invite (is_newcomer()). It then has no list of members yet, and
 * nothing to lose, so it counts every refusal. */
static void
on_response(struct keydist *d, const struct keydist_session *session, struct gs_slice received)
{
    struct round *r = &d->round;
    bool is_connected = !gs_id_eq(&session->peer, &(struct gs_id){ 0 });
    struct key_bundle o;

    if (r->meets_strangers && received.len > 0 && !is_voter(d, &session->peer) &&
        key_bundle_read(received, &o) == GS_E_OK)
        rotation_list_sender(d->o.keychain, session->peer_key, &o);
    r->open--;
    r->responses += received.len > 0 && is_voter(d, &session->peer);
    r->refusals += session->refusal == REASON_TLS_ALERT && is_connected &&
                   (is_voter(d, &session->peer) || is_newcomer(d));
    if (received.len > 0 && on_key_bundle(d, &session->peer, received, &o))
        add_vote(r, &session->peer, received);
    if (r->open == 0) {
        end_round(d);
        return;
    }
    /* After its start, the node treats its key as unconfirmed until starting_ms. Responses from two
     * members are enough to end that wait early. One response is not enough, because it might come
     * from a banned member. We assume that at most one of the two is banned. */
    if (count_votes(d) && r->responses > 1)
        d->starting_ms = 0;
    update_unconfirmed(d);
}

/* ---- sessions ---- */

static void announce_more(struct keydist *d);

static const struct trust *
on_session_trust(struct keydist_session *session)
{
    return *GS_CONTAINER(session, struct client_session, session)->keydist->o.trust;
}

static void
on_session_closed(struct keydist_session *session, struct gs_slice received)
{
    struct client_session *v = GS_CONTAINER(session, struct client_session, session);
    struct keydist *d = v->keydist;
    struct key_bundle o;

    gs_loop_disarm(d->o.loop, &v->deadline);
    gs_list_remove(&v->link);
    d->session_count--;
    if (d->wake && v->purpose == ASK)
        on_response(d, session, received);
    else if (d->wake && received.len > 0 && on_key_bundle(d, &session->peer, received, &o))
        keydist_ask(d, &session->peer);
    gs_free(v);
    announce_more(d);
}

static void
on_deadline(struct gs_timer *t)
{
    stream_close(GS_CONTAINER(t, struct client_session, deadline)->session.stream);
}

/* Opens a connection to the key service at this address. Returns false if no socket could be
 * created. */
static bool
start_session_at(struct keydist *d, const struct gs_addr *to, enum purpose purpose)
{
    struct stream *s = stream_tcp_connect(d->o.loop, to, NULL, NULL);
    struct client_session *v;

    if (!s)
        return false;
    v = gs_alloc(sizeof(*v));
    *v = (struct client_session){ .session = { .trust = on_session_trust,
                                               .flags = purpose == ANNOUNCE ? KEY_BUNDLE_NEW : 0,
                                               .closed = on_session_closed },
                                  .keydist = d,
                                  .purpose = purpose };
    gs_timer_init(&v->deadline, on_deadline);
    gs_loop_arm(d->o.loop, &v->deadline, SESSION_MS);
    gs_list_push_back(&d->sessions, &v->link);
    d->session_count++;
    keydist_session_start(&v->session, mutual_connect_keydist(s, *d->o.trust));
    return true;
}

/* Returns true if this node may connect to the member to exchange keys. Normally the member must be
 * "listed", which means that it may get the next key. But suppose that a limited node has joined
 * with a former key. It cannot yet verify the grants, the signed proofs of membership, that the
 * members announce, so it lists none of them. Such a node may also ask unlisted members that are
 * up. */
static bool
may_connect(const struct keydist *d, const struct recipient *h, enum purpose purpose)
{
    if (h->member.inbound.family == 0 || (purpose == ASK && h->member.limited))
        return false;
    return h->member.listing == TRUST_LISTED ||
           (purpose == ASK && d->round.meets_strangers && recipient_is_up(h));
}

/* Connects to the member to exchange keys, if may_connect() allows that. Returns whether a
 * connection was started. h may be NULL. */
static bool
start_session(struct keydist *d, const struct recipient *h, enum purpose purpose)
{
    return h && may_connect(d, h, purpose) && start_session_at(d, &h->member.inbound, purpose);
}

static void
announce_more(struct keydist *d)
{
    while (d->wake && d->unannounced.count > 0 && d->session_count < CLIENT_SESSIONS_MAX)
        (void)start_session(
            d, recipients_find(d->o.keychain, &d->unannounced.items[--d->unannounced.count]),
            ANNOUNCE);
}

static unsigned
urgency_of(const struct recipient *h)
{
    if (!recipient_is_up(h))
        return 0;
    return h->member.limited ? 1 : 2;
}

/* Full members that are up are contacted first, then limited ones, and dead members last (the list
 * is taken from its end). Dead members are contacted too, because a hostile node can report anyone
 * as dead. */
void
keydist_announce(struct keydist *d)
{
    const struct keychain *k = d->o.keychain;

    d->unannounced.count = 0;
    for (unsigned urgency = 0; urgency <= 2; urgency++) {
        GS_VEC_EACH(const struct recipient, h, &k->recipients) {
            if (h->in_gossip && urgency == urgency_of(h))
                *GS_VEC_PUSH(&d->unannounced) = h->member.id;
        }
    }
    announce_more(d);
}

void
keydist_share_invites(struct keydist *d)
{
    const struct keychain *k = d->o.keychain;

    for (size_t i = 0; i < k->recipients.count && d->unannounced.count < 2 * MEMBERS_MAX; i++) {
        if (recipient_has_other_invites(k, &k->recipients.items[i]))
            *GS_VEC_PUSH(&d->unannounced) = k->recipients.items[i].member.id;
    }
    announce_more(d);
}

/* Each member announces which table of invites it has. Now and then, this connects to one full
 * member whose table differs from ours, so that the tables are merged. That repairs what
 * keydist_share_invites() has missed, and it is how limited nodes get the table. */
static void
compare_invites(struct keydist *d)
{
    const struct keychain *k = d->o.keychain;
    const struct recipient *chosen = NULL;
    uint32_t count = 0;

    for (size_t i = 0; i < k->recipients.count; i++) {
        if (recipient_has_other_invites(k, &k->recipients.items[i]) &&
            gs_rng_below(&d->o.loop->rng, ++count) == 0)
            chosen = &k->recipients.items[i];
    }
    if (!chosen) {
        d->compare_ms = d->compare_pause_ms = 0;
    } else if (d->wake && d->o.loop->now_ms >= d->compare_ms) {
        d->compare_pause_ms = d->compare_pause_ms == 0 ? COMPARE_MS : 2 * d->compare_pause_ms;
        d->compare_pause_ms =
            d->compare_pause_ms < COMPARE_MAX_MS ? d->compare_pause_ms : COMPARE_MAX_MS;
        d->compare_ms = d->o.loop->now_ms + d->compare_pause_ms;
        (void)start_session(d, chosen, ANNOUNCE);
    }
}

/* Members of a lower rank are asked first. */
static unsigned
rank(const struct keydist *d, const struct recipient *h)
{
    if (gs_id_eq(&h->member.id, &d->ask_first))
        return 0;
    if (recipient_is_up(h))
        return 1;
    return h->in_gossip ? 2 : 3;
}

void
keydist_set_seeds(struct keydist *d, const struct gs_addr *seeds, size_t count)
{
    GS_ASSERT(count <= GS_COUNT(d->seeds));
    for (d->seed_count = 0; d->seed_count < count; d->seed_count++)
        d->seeds[d->seed_count] = seeds[d->seed_count];
}

static bool
is_member_at(const struct keychain *k, const struct gs_addr *address)
{
    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (!h->member.limited && gs_addr_eq(&h->member.inbound, address))
            return true;
    }
    return false;
}

/* Asks for the key at the seed addresses too, and not only at those of the known members, because
 * the members may have moved while this node was away. Each call continues in the list of seeds
 * where the last one stopped, because the first seeds of an old configuration may be gone. */
static void
ask_seeds(struct keydist *d)
{
    for (size_t i = 0; i < d->seed_count && d->round.open < ASKED_MAX + SEEDS_MAX; i++) {
        const struct gs_addr *seed = &d->seeds[d->next_seed++ % d->seed_count];

        if (!is_member_at(d->o.keychain, seed))
            d->round.open += start_session_at(d, seed, ASK);
    }
}

/* Starts a round of asking members for their keys.
 *
 * A limited node can accept an unknown node as a full member, if the unknown node proves that role
 * with a chain of authorities, in which each has signed the next. But a banned full node can sign a
 * chain of its own for any number of ids, and would then outvote the real members. So a limited
 * node accepts such proofs (meets_strangers) only while it reaches none of the members that it
 * lists. */
static void
on_ask(struct gs_timer *t)
{
    struct keydist *d = GS_CONTAINER(t, struct keydist, ask);
    const struct keychain *k = d->o.keychain;
    size_t start = gs_rng_below(&d->o.loop->rng, MEMBERS_MAX);

    if (d->round.open > 0) {
        gs_loop_arm(d->o.loop, &d->ask, ASK_DELAY_MS);
        return;
    }
    d->round.meets_strangers = is_newcomer(d) || (k->limited && d->is_unanswered);
    for (unsigned wanted = 0; wanted <= 3; wanted++) {
        for (size_t i = 0; i < k->recipients.count && d->round.open < ASKED_MAX; i++) {
            const struct recipient *h = &k->recipients.items[(start + i) % k->recipients.count];

            if (rank(d, h) == wanted)
                d->round.open += start_session(d, h, ASK);
        }
    }
    if (d->away)
        ask_seeds(d);
    /* A node that has only its invite, and has found nobody to ask, may try again without the usual
     * pause, because the host names of its seeds may not be resolved yet. */
    if (d->round.open > 0 || !is_newcomer(d))
        d->may_ask_ms = d->o.loop->now_ms + ASK_EVERY_MS;
    if (d->round.open == 0)
        end_round(d);
}

void
keydist_ask(struct keydist *d, const struct gs_id *first)
{
    const struct recipient *h = first ? recipients_find(d->o.keychain, first) : NULL;
    uint64_t now_ms = d->o.loop->now_ms;

    if (!d->wake || (first && (!h || h->member.listing != TRUST_LISTED)))
        return;
    if (first)
        d->ask_first = *first;
    if (!gs_timer_armed(&d->ask))
        gs_loop_arm(d->o.loop, &d->ask,
                    ASK_DELAY_MS + (d->may_ask_ms > now_ms ? d->may_ask_ms - now_ms : 0));
}

/* Called when a member has sent us a key that we may take only if a majority confirms it. What the
 * member has sent counts as a vote, even if we cannot connect to that member. The round starts
 * without the usual pause of ASK_EVERY_MS, because the key may belong to a ban, which must not
 * wait. */
static void
start_vote(struct keydist *d, const struct letter *l)
{
    if (d->round.vote_count < VOTES_MAX / 2)
        add_vote(&d->round, &l->from, gs_buf_slice(&l->bytes));
    update_unconfirmed(d);
    if (!gs_timer_armed(&d->ask) || d->ask.due_ms > d->o.loop->now_ms + ASK_DELAY_MS)
        gs_loop_arm(d->o.loop, &d->ask, ASK_DELAY_MS);
}

void
keydist_start(struct keydist *d)
{
    d->ticked_ms = d->o.loop->now_ms;
    on_ask(&d->ask);
    d->may_ask_ms = 0;
    d->away = d->round.open > 0;
    d->starting_ms = d->away ? d->ticked_ms + STARTING_MS : 0;
    update_unconfirmed(d);
}

/* Starts a round of asking members for their keys if this node may have missed a key. That is the
 * case if the process was paused, if none of the full members that it lists is alive, or if it has
 * only its invite and lists no member yet. */
static void
check_absence(struct keydist *d)
{
    bool paused = d->o.loop->now_ms > d->ticked_ms + PAUSE_MS;

    d->ticked_ms = d->o.loop->now_ms;
    if (d->ticked_ms >= d->starting_ms)
        d->starting_ms = 0;
    update_unconfirmed(d);
    if (!is_newcomer(d) &&
        (recipients_listed(d->o.keychain) == 0 || (!paused && recipients_alive(d->o.keychain) > 0)))
        return;
    d->away = true;
    keydist_ask(d, NULL);
}

void
keydist_tick(struct keydist *d)
{
    check_absence(d);
    if (d->o.loop->now_ms > d->refused_ms + REFUTED_MS && recipients_alive(d->o.keychain) > 0)
        d->locked_out = false;
    compare_invites(d);
}

/* ---- key bundles that came to our key service ---- */

/* The inbox takes at most two key bundles from the same member. Otherwise a node that is being
 * banned could fill the inbox, and the key bundle that announces the ban would be dropped. */
void
keydist_on_bundle(void *keydist, const struct gs_id *from, struct gs_slice bundle)
{
    struct keydist *d = keydist;
    size_t waiting = 0;

    (void)pthread_mutex_lock(&d->inbox_lock);
    for (size_t i = 0; i < d->inbox_count; i++)
        waiting += gs_id_eq(&d->inbox[i].from, from);
    if (d->inbox_count < INBOX_MAX && waiting < 2)
        letter_init(&d->inbox[d->inbox_count++], from, bundle);
    (void)pthread_mutex_unlock(&d->inbox_lock);
    gs_wake_send(d->wake);
}

bool
keydist_on_invite(void *keydist, struct gs_slice grant)
{
    struct keydist *d = keydist;
    bool is_waiting;

    (void)pthread_mutex_lock(&d->inbox_lock);
    if (d->inbox_grant.len == 0)
        d->inbox_grant = gs_slice(gs_slice_dup(grant), grant.len);
    is_waiting = gs_slice_eq(d->inbox_grant, grant);
    (void)pthread_mutex_unlock(&d->inbox_lock);
    gs_wake_send(d->wake);
    return is_waiting;
}

void
keydist_on_fetched(void *keydist, const struct gs_id *by, const struct gs_addr *from)
{
    struct keydist *d = keydist;

    (void)pthread_mutex_lock(&d->inbox_lock);
    if (!GS_ANY(i, d->inbox_fetches.count, gs_id_eq(&d->inbox_fetches.items[i].by, by)))
        *GS_VEC_PUSH(&d->inbox_fetches) = (struct fetch){ *by, *from };
    (void)pthread_mutex_unlock(&d->inbox_lock);
    gs_wake_send(d->wake);
}

/* A member behind NAT comes from the same address again and again, so that is reported only once
 * for each key. */
static void
report_fetch(struct keydist *d, const struct fetch *f)
{
    struct recipient *h = recipients_find(d->o.keychain, &f->by);
    uint64_t number = keychain_number(d->o.keychain);

    if (!h || (gs_addr_cmp_ip(&h->fetched_from, &f->from) == 0 && h->fetched_number == number))
        return;
    h->fetched_from = f->from;
    h->fetched_number = number;
    const struct journal_field fields[] = {
        journal_text("name", gs_slice_str(h->name)),
        journal_text("from", gs_slice_str(GS_ADDR_IP_TEXT_OF(&f->from))),
        journal_text("address", gs_slice_str(GS_ADDR_IP_TEXT_OF(&h->member.inbound))),
    };
    journal_add(d->o.journal, gs_clock_wall_ms(), GS_LOG_WARN, "keys.fetched_elsewhere", fields,
                GS_COUNT(fields));
}

/* Records an invite that was made offline. A worker has verified the grant, but the key may have
 * been rotated since. The machine does not count as having joined until it appears in gossip. */
static void
record_invite(struct keydist *d, struct gs_slice bytes)
{
    struct keychain *k = d->o.keychain;
    struct grant grant;
    bool fits;

    if (!grant_read(bytes, &grant) || grant.key != keychain_key_id(&k->keys[0]))
        return;
    fits = invite_table_note(&k->invites, gs_clock_wall_ms(), &grant, k->keys[0].share.ca, NULL);
    LOG_INFO("invite.used", "name=%.*s why=\"a machine has connected with an invite from --key%s\"",
             GS_SLICE_FMT(grant.terms.name),
             fits ? "" : ", but the mesh has too many to record it");
    d->o.changed(d->o.arg);
}

static void
on_inbox(void *arg)
{
    struct keydist *d = arg;
    struct letter letters[INBOX_MAX];
    struct key_bundle o;
    struct gs_slice grant;
    struct fetch *fetches;
    size_t count, fetch_count;

    (void)pthread_mutex_lock(&d->inbox_lock);
    count = d->inbox_count;
    memcpy(letters, d->inbox, sizeof(letters));
    d->inbox_count = 0;
    grant = d->inbox_grant;
    d->inbox_grant = GS_SLICE_NONE;
    fetches = d->inbox_fetches.items;
    fetch_count = d->inbox_fetches.count;
    memset(&d->inbox_fetches, 0, sizeof(d->inbox_fetches));
    (void)pthread_mutex_unlock(&d->inbox_lock);
    for (size_t i = 0; i < fetch_count; i++)
        report_fetch(d, &fetches[i]);
    gs_free(fetches);
    record_invite(d, grant);
    gs_free((void *)(uintptr_t)grant.ptr);
    for (size_t i = 0; i < count; i++) {
        if (on_key_bundle(d, &letters[i].from, gs_buf_slice(&letters[i].bytes), &o))
            start_vote(d, &letters[i]);
        gs_buf_wipe(&letters[i].bytes);
    }
}

/* ---- start and end ---- */

struct keydist *
keydist_new(const struct keydist_options *o)
{
    struct keydist *d = gs_zalloc(sizeof(*d));

    d->o = *o;
    d->wake = gs_wake_new(o->loop, on_inbox, d);
    gs_list_init(&d->sessions);
    gs_timer_init(&d->ask, on_ask);
    (void)pthread_mutex_init(&d->inbox_lock, NULL);
    return d;
}

void
keydist_close(struct keydist *d)
{
    on_inbox(d);
    gs_wake_close(d->wake);
    d->wake = NULL;
    gs_loop_disarm(d->o.loop, &d->ask);
    GS_LIST_EACH(n, &d->sessions)
        stream_abort(GS_LIST_ENTRY(n, struct client_session, link)->session.stream);
}

void
keydist_free(struct keydist *d)
{
    if (!d)
        return;
    GS_ASSERT(d->session_count == 0);
    clear_round(&d->round);
    gs_free(d->unannounced.items);
    (void)pthread_mutex_destroy(&d->inbox_lock);
    gs_free(d);
}

bool
keydist_is_asking(const struct keydist *d)
{
    return d->round.open > 0;
}

bool
keydist_locked_out(const struct keydist *d)
{
    return d->locked_out;
}

uint64_t
keydist_malformed(const struct keydist *d)
{
    return d->malformed;
}
