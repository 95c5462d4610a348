/* session.c - packet encryption, replay windows and session verification. Start reading at
 * session_decrypt(), then session_verify().
 *
 *     session_decrypt ─┬─ REJECTED: own packet, unknown key, forged or replayed
 *                      ├─ ANONYMOUS ─▶ session_meet, session_prove: ACCEPTED or UNVERIFIED
 *                      ├─ ACCEPTED: from the sender's verified session; updates its replay window
 *                      └─ UNVERIFIED ─▶ session_verify ─┬─ echoes our challenge: now verified
 *                                                       └─ else only its challenge is kept
 *
 * Each process of a node sends under its own session. A node proves that its packets are fresh by
 * sending back our random challenge, which is called the echo. We keep one challenge for each node,
 * not for each session, because it is not known yet which session is the node's current one. The
 * first valid echo uses the challenge up, and a new one is generated only after that. So of two
 * sessions, the one that is verified later is the newer one. Once a session is verified, all its
 * earlier sequence numbers count as seen, so an attacker cannot replay packets from before that
 * moment. */
#include "gossip/wire/session.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/rng.h>

#include "gossip/wire/peers.h"
#include "gossip/wire/wire.h"

#define CHALLENGE_LIFE_MS 10000 /* an echo that arrives later is ignored */
/* A challenge is replaced after this time. That is well before CHALLENGE_LIFE_MS, so the echo of a
 * challenge that was just sent has time to arrive. */
#define CHALLENGE_REUSE_MS 5000

/* ---- keys ---- */

static void
derive(const struct sessions *ss, size_t key, const struct envelope *h, struct derived *out)
{
    *out = (struct derived){
        .sender = h->sender, .session = h->session, .valid = true, .from = ss->ring.keys[key].id
    };
    envelope_derive(h, &ss->ring.keys[key], out->key);
}

uint64_t
sessions_key_used_ms(const struct sessions *ss, uint32_t key)
{
    for (size_t i = 0; i < ss->ring.count; i++) {
        if (ss->ring.keys[i].id == key)
            return ss->used_ms[i];
    }
    return 0;
}

void
sessions_note_key(struct sessions *ss, uint64_t now_ms, uint32_t key)
{
    for (size_t i = 0; i < ss->ring.count; i++) {
        if (ss->ring.keys[i].id == key)
            ss->used_ms[i] = now_ms;
    }
}

/* Drops all derived keys, so that none outlives its mesh key. */
void
sessions_set_keys(struct sessions *ss, const struct crypto_keyring *keys)
{
    uint64_t used_ms[GOSSIP_KEYS_MAX] = { 0 };

    GS_ASSERT(keys->count > 0);
    for (size_t i = 0; i < keys->count; i++)
        used_ms[i] = sessions_key_used_ms(ss, keys->keys[i].id);
    memcpy(ss->used_ms, used_ms, sizeof(used_ms));
    ss->ring = *keys;
    explicit_bzero(ss->derived, sizeof(ss->derived));
    explicit_bzero(&ss->own, sizeof(ss->own));
    for (enum peer_list list = 0; list < PEER_LISTS; list++) {
        GS_LIST_EACH(at, &ss->lists[list]) {
            struct derived *d = &GS_LIST_ENTRY(at, struct peer, link)->key;

            d->valid = false;
            explicit_bzero(d->key, sizeof(d->key));
        }
    }
    crypto_hkdf(keys->keys[0].gossip, GS_SLICE("gossamer nonce 1"), ss->hash_key);
}

const uint8_t *
sessions_find_ca(const struct sessions *ss, uint32_t key)
{
    for (size_t i = 0; i < ss->ring.count; i++) {
        if (ss->ring.keys[i].id == key)
            return ss->ring.keys[i].ca;
    }
    return NULL;
}

void
sessions_renew(struct sessions *ss, uint64_t session)
{
    GS_ASSERT(session != 0);
    ss->session = session;
    explicit_bzero(&ss->own, sizeof(ss->own));
}

void
sessions_set_mesh(struct sessions *ss, uint32_t mesh)
{
    ss->mesh = mesh;
}

static bool
is_key_of(const struct derived *d, const struct envelope *h)
{
    return d->valid && d->session == h->session && d->sender == h->sender && d->from == h->key;
}

static struct derived *
cache_slot(struct sessions *ss, uint64_t sender, uint64_t session)
{
    return &ss->derived[(sender ^ session) & (DERIVED_MAX - 1)];
}

/* The cached key for this packet, or NULL. */
static const struct derived *
known_key(struct sessions *ss, const struct peer *p, const struct envelope *h)
{
    const struct derived *cached = cache_slot(ss, h->sender, h->session);

    if (p && is_key_of(&p->key, h))
        return &p->key;
    return is_key_of(cached, h) ? cached : NULL;
}

/* Called only after the packet was authenticated, so forged packets cannot fill the cache. */
static void
keep_key(struct sessions *ss, struct peer *p, const struct derived *d)
{
    if (p && p->key.session == d->session)
        /* The sender now encrypts under another mesh key, so replace the key of its verified
         * session. */
        p->key = *d;
    else
        *cache_slot(ss, d->sender, d->session) = *d;
}

/* ---- the sessions ---- */

static void
update_time(struct sessions *ss, uint64_t now_ms)
{
    ss->now_ms = GS_MAX(ss->now_ms, now_ms);
}

uint64_t
short_id(const struct gs_id *id)
{
    uint64_t short_id = gs_get_be((const char *)id->bytes, 8);

    return short_id != 0 ? short_id : 1; /* 0 means no node */
}

struct sessions *
sessions_new(const struct crypto_node_key *self, uint64_t session,
             const struct crypto_keyring *keys)
{
    struct sessions *ss = gs_zalloc(sizeof(*ss));

    GS_ASSERT(session != 0);
    ss->short_id = short_id(&self->id);
    ss->node_key = *self;
    ss->session = session;
    ss->aead = crypto_aead_new();
    gs_map_init(&ss->peers, gs_rng_seed_from_system());
    for (enum peer_list list = 0; list < PEER_LISTS; list++)
        gs_list_init(&ss->lists[list]);
    sessions_set_keys(ss, keys);
    return ss;
}

void
sessions_free(struct sessions *ss)
{
    if (!ss)
        return;
    for (enum peer_list list = 0; list < PEER_LISTS; list++) {
        GS_LIST_EACH_SAFE(at, &ss->lists[list])
            sessions_remove(ss, GS_LIST_ENTRY(at, struct peer, link));
    }
    GS_ASSERT(ss->peers.count == 0);
    gs_map_fini(&ss->peers);
    crypto_aead_free(ss->aead);
    explicit_bzero(ss, sizeof(*ss));
    gs_free(ss);
}

/* ---- proofs of senders ---- */

const struct session_pair *
session_pair(const struct sessions *ss, uint64_t peer)
{
    const struct peer *p = sessions_find(ss, peer);

    return p && p->pair.is_known ? &p->pair : NULL;
}

void
session_meet(struct sessions *ss, uint64_t peer, const uint8_t *public_key)
{
    struct gs_id id = crypto_key_id(public_key);
    struct peer *p = sessions_find(ss, peer);

    if (short_id(&id) != peer || peer == ss->short_id)
        return;
    if (p && p->pair.is_known)
        sessions_remove(ss, p);
    p = sessions_get(ss, peer);
    memcpy(p->pair.public_key, public_key, CRYPTO_PUBLIC_BYTES);
    p->pair.is_known = crypto_pair_secret(&ss->node_key, public_key, p->pair.secret);
}

/* Computes the proof of who sent a packet: a hash that is keyed with the secret of the two nodes.
 * Only they can compute it, and the packet's header names which of them did. `chain` is the proof
 * of the previous frame of a stream, or NULL for a datagram. */
static void
prove(struct sessions *ss, const struct session_pair *pair, const uint8_t *chain,
      struct gs_slice packet, uint8_t out[PACKET_PROOF_BYTES])
{
    uint8_t head[1 + PACKET_PROOF_BYTES] = { chain != NULL };

    if (chain)
        memcpy(head + 1, chain, PACKET_PROOF_BYTES);
    crypto_keyed_hash(ss->aead, pair->secret, gs_slice(head, sizeof(head)), packet, out);
}

static bool
has_proof(struct sessions *ss, const struct session_packet *o, struct session_stream *s)
{
    const struct session_pair *pair = s ? &s->pair : session_pair(ss, o->sender);
    size_t len = o->bytes.len - PACKET_PROOF_BYTES;
    uint8_t proof[PACKET_PROOF_BYTES], differs = 0;

    if (!pair || !pair->is_known)
        return false;
    prove(ss, pair, s ? s->received : NULL, gs_slice_head(o->bytes, len), proof);
    for (size_t i = 0; i < sizeof(proof); i++) /* in constant time */
        differs |= proof[i] ^ (uint8_t)o->bytes.ptr[len + i];
    if (s && differs == 0)
        memcpy(s->received, proof, sizeof(proof));
    return differs == 0;
}

/* ---- encryption and decryption ---- */

size_t
session_encrypt(struct sessions *ss, const struct session_to *to, struct gs_slice body, char *out)
{
    struct envelope h = { .key = ss->ring.keys[0].id,
                          .mesh = ss->mesh,
                          .sender = ss->short_id,
                          .session = ss->session,
                          .sequence = ++ss->sequence };
    const struct session_pair *pair = to->stream ? &to->stream->pair : session_pair(ss, to->peer);
    uint8_t proof[PACKET_PROOF_BYTES] = { 0 };
    size_t len;

    if (!is_key_of(&ss->own, &h))
        derive(ss, 0, &h, &ss->own);
    len = envelope_encrypt(ss->aead, &h, ss->own.key, ss->hash_key, body, out);
    if (pair && pair->is_known)
        prove(ss, pair, to->stream ? to->stream->sent : NULL, gs_slice(out, len), proof);
    if (to->stream)
        memcpy(to->stream->sent, proof, sizeof(proof));
    memcpy(out + len, proof, sizeof(proof));
    return len + sizeof(proof);
}

static bool
authenticate(struct sessions *ss, struct peer *p, size_t mesh_key, const struct envelope *h,
             struct gs_slice bytes, char *plain)
{
    const struct derived *known = known_key(ss, p, h);
    struct derived key;
    bool good;

    if (known)
        return envelope_decrypt(ss->aead, known->key, bytes, plain);
    derive(ss, mesh_key, h, &key);
    good = envelope_decrypt(ss->aead, key.key, bytes, plain);
    if (good)
        keep_key(ss, p, &key);
    explicit_bzero(&key, sizeof(key));
    return good;
}

/* Was the packet received before? This is checked before decryption, so that replayed packets cost
 * little CPU time. */
static bool
is_replay(const struct peer *p, const struct envelope *h, const struct session_stream *s)
{
    if (s && s->sender != 0) /* a stream belongs to the session of its first frame */
        return h->sender != s->sender || h->session != s->session || h->sequence <= s->last;
    return !s && p && p->key.session == h->session && window_has(&p->window, h->sequence);
}

/* The reason to reject the packet, or GOSSIP_REFUSALS if it is valid. */
static enum gossip_refusal
decrypt_body(struct sessions *ss, struct peer *p, const struct envelope *h,
             const struct session_stream *s, struct gs_slice bytes, char *plain)
{
    enum gossip_refusal refusal = GOSSIP_REFUSAL_KEY;

    for (size_t i = 0; i < ss->ring.count; i++) {
        if (h->key != ss->ring.keys[i].id)
            continue;
        if (is_replay(p, h, s))
            return GOSSIP_REFUSAL_REPLAYED;
        if (authenticate(ss, p, i, h, bytes, plain))
            return GOSSIP_REFUSALS;
        refusal = GOSSIP_REFUSAL_FORGED;
    }
    return refusal;
}

/* Records the sequence number of a packet as received. The number of a stream's frame is also
 * entered in the peer's replay window for datagrams, so that an attacker cannot replay the frame as
 * a datagram. */
static void
mark_received(struct sessions *ss, struct peer *p, const struct envelope *h,
              struct session_stream *s)
{
    if (s) {
        GS_ASSERT(h->sequence > s->last);
        s->last = h->sequence;
    }
    if (!p || p->key.session != h->session)
        return;
    if (!window_has(&p->window, h->sequence)) {
        window_add(&p->window, h->sequence);
        p->received_at = ss->events;
    }
    sessions_touch(ss, p);
}

/* Sets the verdict of a packet whose sender is authenticated: it is accepted if its session is
 * verified. */
static void
judge(struct sessions *ss, struct session_packet *o, struct session_stream *stream)
{
    struct envelope h = { .session = o->session, .sequence = o->sequence };
    struct peer *p = sessions_find(ss, o->sender);

    o->verdict = PACKET_UNVERIFIED;
    o->refusal = GOSSIP_REFUSAL_UNKNOWN;
    if (stream ? stream->verified : p && p->key.session == o->session) {
        o->verdict = PACKET_ACCEPTED;
        mark_received(ss, p, &h, stream);
    }
}

struct session_packet
session_decrypt(struct sessions *ss, struct gs_slice bytes, struct session_stream *stream,
                char *plain)
{
    struct session_packet o = { .verdict = PACKET_REJECTED, .refusal = GOSSIP_REFUSAL_JUNK };
    struct gs_slice encrypted = bytes;
    struct envelope h;

    if (bytes.len > (stream ? FRAME_BYTES_MAX : PACKET_BYTES_MAX) || !envelope_read(bytes, &h))
        return o;
    encrypted.len -= PACKET_PROOF_BYTES;
    o.sender = h.sender;
    o.session = h.session;
    o.sequence = h.sequence;
    o.refusal = decrypt_body(ss, sessions_find(ss, h.sender), &h, stream, encrypted, plain);
    if (o.refusal != GOSSIP_REFUSALS)
        return o;
    o.body = gs_slice(plain, bytes.len - PACKET_OVERHEAD);
    o.bytes = bytes;
    o.key = h.key;
    o.mesh = h.mesh;
    if (h.sender == ss->short_id) {
        o.refusal = GOSSIP_REFUSAL_OWN;
    } else if (has_proof(ss, &o, stream)) {
        judge(ss, &o, stream);
    } else {
        o.verdict = PACKET_ANONYMOUS;
        o.refusal = GOSSIP_REFUSAL_SENDER;
    }
    return o;
}

void
session_prove(struct sessions *ss, struct session_packet *o, struct session_stream *stream)
{
    const struct session_pair *pair = session_pair(ss, o->sender);

    GS_ASSERT(o->verdict == PACKET_ANONYMOUS);
    if (stream && stream->sender == 0 && pair)
        stream->pair = *pair;
    if (has_proof(ss, o, stream))
        judge(ss, o, stream);
}

/* ---- tokens ---- */

/* Challenges come from the system's generator, not from the seeded one. An attacker who could
 * predict a challenge could obtain its echo in advance, and replay that later. Every member sees
 * our challenges, and a few outputs of a seeded generator reveal all further ones. */
static uint64_t
draw_challenge(struct sessions *ss)
{
    uint64_t v;

    do {
        gs_random_bytes(&v, sizeof(v));
    } while (v == 0);
    ss->events++;
    return v;
}

/* Returns the challenge to send to a peer. The same challenge is used for CHALLENGE_REUSE_MS before
 * a new one is drawn. So if we send a second packet before the peer has responded to the first, its
 * echo of the first challenge still matches. */
static uint64_t
challenge_of(struct sessions *ss, struct challenge *c)
{
    if (c->value == 0 || ss->now_ms - c->drawn_ms >= CHALLENGE_REUSE_MS)
        *c = (struct challenge){ draw_challenge(ss), ss->now_ms };
    return c->value;
}

static bool
matches(const struct sessions *ss, const struct challenge *c, uint64_t echo)
{
    return c->value != 0 && c->value == echo && ss->now_ms - c->drawn_ms <= CHALLENGE_LIFE_MS;
}

struct session_tokens
session_tokens(struct sessions *ss, uint64_t now_ms, uint64_t peer)
{
    struct session_tokens t = { 0 };
    struct peer *p;

    update_time(ss, now_ms);
    if (peer == 0)
        return (struct session_tokens){ .challenge = challenge_of(ss, &ss->any_challenge) };
    p = sessions_get(ss, peer);
    if (p->echo != 0 && ss->now_ms - p->echo_ms <= CHALLENGE_LIFE_MS)
        t.echo = p->echo;
    if (!peer_is_verified(p) || p->pending != 0)
        t.challenge = challenge_of(ss, &p->ours);
    return t;
}

static void
keep_echo(struct sessions *ss, struct peer *p, uint64_t challenge)
{
    p->echo = challenge;
    p->echo_ms = ss->now_ms;
}

/* Makes the session of this packet the peer's verified one. The packet has echoed our challenge, so
 * it was sent after we drew that challenge, and is not a recording. */
static void
start_session(struct sessions *ss, struct peer *p, const struct session_packet *o)
{
    struct derived *d = cache_slot(ss, o->sender, o->session);

    GS_ASSERT(p->short_id == o->sender);
    if (d->sender == o->sender && d->session == o->session)
        p->key = *d;
    else /* the key was evicted from the cache; it will be derived again */
        p->key = (struct derived){ .sender = o->sender, .session = o->session };
    window_start(&p->window, o->sequence);
    p->received_at = p->verified_at = ++ss->events;
    p->pending = 0;
    p->ours = (struct challenge){ 0 };
    sessions_touch(ss, p);
}

/* Handles the challenge and the echo in a packet from the peer's verified session. If the packet
 * has no challenge, the peer has verified this node, and needs no more echoes. If the packet echoes
 * our challenge, the verified session is still alive. The other session that we have seen from this
 * peer (`pending`) was then only a replayed recording. */
static void
handle_verified(struct sessions *ss, struct peer *p, const struct session_tokens *t)
{
    keep_echo(ss, p, t->challenge);
    if (matches(ss, &p->ours, t->echo)) {
        p->pending = 0;
        p->ours = (struct challenge){ 0 };
    }
}

static bool
handle_unverified(struct sessions *ss, struct peer *p, const struct session_packet *o,
                  const struct session_tokens *t)
{
    /* When this node sends to an address without knowing which node is there, it always uses the
     * same challenge, any_challenge. That challenge stays valid after a node has echoed it, so an
     * echo of it does not show which of two sessions is newer. Such an echo is therefore accepted
     * only from a peer that has no verified session yet. */
    bool first = !peer_is_verified(p) && matches(ss, &ss->any_challenge, t->echo);

    if (first || matches(ss, &p->ours, t->echo)) {
        start_session(ss, p, o);
        keep_echo(ss, p, t->challenge);
        return true;
    }
    p->pending = o->session;
    if (t->challenge != 0)
        keep_echo(ss, p, t->challenge);
    return false;
}

bool
session_verify(struct sessions *ss, uint64_t now_ms, const struct session_packet *o,
               const struct session_tokens *t)
{
    struct peer *p;

    GS_ASSERT(o->verdict == PACKET_ACCEPTED || o->verdict == PACKET_UNVERIFIED);
    update_time(ss, now_ms);
    p = sessions_get(ss, o->sender);
    if (p->key.session != o->session)
        return o->verdict == PACKET_UNVERIFIED && handle_unverified(ss, p, o, t);
    if (o->verdict == PACKET_ACCEPTED)
        handle_verified(ss, p, t);
    return false;
}

struct session_tokens
session_tokens_for_anonymous(struct sessions *ss, const struct session_packet *o,
                             uint64_t challenge)
{
    struct peer *p = sessions_get(ss, o->sender);

    return (struct session_tokens){ p->key.session == o->session ? 0 : challenge_of(ss, &p->ours),
                                    challenge };
}

static bool
may_send(struct sessions *ss, uint64_t now_ms, uint64_t peer, enum quiet what)
{
    uint64_t *quiet_ms;

    update_time(ss, now_ms);
    quiet_ms = &sessions_get(ss, peer)->quiet_ms[what];
    if (ss->now_ms < *quiet_ms)
        return false;
    *quiet_ms = ss->now_ms + CHALLENGE_EVERY_MS;
    return true;
}

bool
session_may_challenge(struct sessions *ss, uint64_t now_ms, const struct session_packet *o)
{
    return may_send(ss, now_ms, o->sender,
                    o->verdict == PACKET_ANONYMOUS ? QUIET_ANONYMOUS : QUIET_CHALLENGE);
}

bool
session_may_ask(struct sessions *ss, uint64_t now_ms, uint64_t peer)
{
    return may_send(ss, now_ms, peer, QUIET_ASK);
}

void
session_forget(struct sessions *ss, uint64_t peer)
{
    struct peer *p = sessions_find(ss, peer);

    if (!p)
        return;
    p->is_member = false;
    if (peer_is_verified(p))
        sessions_touch(ss, p);
    else
        sessions_remove(ss, p);
}

void
session_keep(struct sessions *ss, uint64_t peer)
{
    struct peer *p = sessions_get(ss, peer);

    p->is_member = true;
    sessions_touch(ss, p);
}

bool
session_is_own(const struct sessions *ss, uint64_t session)
{
    return session == ss->session;
}

bool
session_is_verified(const struct sessions *ss, uint64_t peer)
{
    const struct peer *p = sessions_find(ss, peer);

    return p && peer_is_verified(p);
}

/* ---- streams ---- */

void
session_stream_init(struct sessions *ss, struct session_stream *s)
{
    *s = (struct session_stream){ .challenge = draw_challenge(ss) };
    s->drawn_at = ss->events;
}

struct session_tokens
session_stream_tokens(const struct session_stream *s)
{
    GS_ASSERT(s->challenge != 0);
    return (struct session_tokens){ .challenge = s->verified ? 0 : s->challenge, .echo = s->echo };
}

/* Does this frame contradict the replay window of the peer's session? Suppose that the frame echoes
 * a challenge that this node generated after the window last changed. Then the frame was sent after
 * all packets in the window, so its sequence number must be above theirs. If it is not, a member
 * has forged packets of this session, or a VM snapshot of the peer was restored. */
static bool
is_contradicted(const struct peer *p, const struct session_stream *s,
                const struct session_packet *o)
{
    return s->drawn_at > p->received_at && o->sequence <= p->window.top;
}

/* When a stream verifies a peer's session, that session also counts as verified for datagrams.
 * There is one exception. If another session of the peer was verified after the stream generated
 * its challenge, that other session is newer, and stays the verified one. */
static void
verify_by_stream(struct sessions *ss, const struct session_stream *s,
                 const struct session_packet *o)
{
    struct envelope h = { .sender = o->sender, .session = o->session, .sequence = o->sequence };
    struct peer *p = sessions_get(ss, o->sender);

    if (p->key.session == o->session && !is_contradicted(p, s, o))
        mark_received(ss, p, &h, NULL);
    else if (!peer_is_verified(p) || s->drawn_at > p->verified_at)
        start_session(ss, p, o);
}

bool
session_stream_verify(struct sessions *ss, uint64_t now_ms, struct session_stream *s,
                      const struct session_packet *o, const struct session_tokens *t)
{
    bool news = o->verdict == PACKET_UNVERIFIED && t->echo == s->challenge;

    GS_ASSERT(o->verdict != PACKET_REJECTED);
    GS_ASSERT(s->sender == 0 || s->sender == o->sender);
    GS_ASSERT(s->session == 0 || s->session == o->session);
    /* The two sequence numbers are equal if session_decrypt() has accepted the frame, because it
     * has then updated s->last already. */
    GS_ASSERT(o->sequence >= s->last);
    update_time(ss, now_ms);
    s->sender = o->sender;
    s->session = o->session;
    s->last = o->sequence;
    if (t->challenge != 0)
        s->echo = t->challenge;
    if (news) {
        s->verified = true;
        verify_by_stream(ss, s, o);
    }
    return news;
}
