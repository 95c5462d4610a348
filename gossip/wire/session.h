/* session.h - encrypts packets, authenticates their senders and rejects replayed packets.
 *
 * Each process has its own session and numbers its packets. envelope.h has their layout.
 *
 * Packets from an unknown session have no effect until the session has echoed a random challenge.
 * Otherwise an attacker could replay recorded packets to a node that restarted with empty replay
 * windows.
 *
 *     A ── ping, challenge a ─▶ B      B does not know A's session and ignores the content
 *     A ◀─ echo a, challenge b ── B    A has verified B, and keeps b to echo it
 *     A ── echo b, anything ──▶ B      B has verified A and accepts this packet and later ones
 *
 * There is one replay window per sender for datagrams. A stream is verified by the same echoes in
 * its first frames. After that its sequence numbers must increase (struct session_stream). */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/rng.h>
#include <gossamer/crypto.h>

#include "gossip/wire/envelope.h"

struct sessions;

/* Copies the keys. Borrows rng, the core's generator. */
struct sessions *sessions_new(const struct gs_id *self, uint64_t session,
                              const struct crypto_keyring *keys, struct gs_rng *rng);
void sessions_free(struct sessions *ss);
/* As gossip_set_keys() and gossip_key_used_ms(). */
void sessions_set_keys(struct sessions *ss, const struct crypto_keyring *keys);
uint64_t sessions_key_used_ms(const struct sessions *ss, uint32_t key);
void sessions_note_key(struct sessions *ss, uint64_t now_ms, uint32_t key);
void sessions_set_mesh(struct sessions *ss, uint32_t mesh); /* for the headers of our packets */

uint64_t short_id(const struct gs_id *id); /* the short id of a node, as in the packet header */

bool session_is_own(const struct sessions *ss, uint64_t session);

/* Encrypt a body. Writes body.len + PACKET_OVERHEAD bytes and returns their number. */
size_t session_encrypt(struct sessions *ss, struct gs_slice body, char *out);

enum packet_verdict {
    PACKET_ACCEPTED,   /* from a verified session, not seen before: process it */
    PACKET_UNVERIFIED, /* authentic, but its session is not verified: read only its tokens */
    PACKET_REJECTED,   /* see `refusal`: count it and do not respond */
};

struct session_packet {
    enum packet_verdict verdict;
    enum gossip_refusal refusal;
    uint64_t sender, session, sequence;
    uint32_t key;         /* id of the mesh key that decrypted it */
    uint32_t mesh;        /* 0: the sender has no mesh id */
    struct gs_slice body; /* points into `plain`; unset unless it is authentic */
};

/* State of one stream. `sender`, `session` and `last` are 0 until the peer's first frame. */
struct session_stream {
    uint64_t sender, session, last;
    uint64_t challenge; /* that the peer must echo */
    uint64_t echo;      /* to echo to the peer; 0: none */
    uint64_t drawn_at;  /* value of sessions.events when `challenge` was drawn */
    bool verified;
};

/* Decrypt a packet. `plain` has room for bytes.len. Changes no state unless the result is
 * PACKET_ACCEPTED: then it updates the sender's replay window and the last sequence number of
 * `stream`. Frames need a `stream`, and are PACKET_ACCEPTED if it is verified and their sequence
 * number is above its last. */
struct session_packet session_decrypt(struct sessions *ss, struct gs_slice bytes,
                                      struct session_stream *stream, char *plain);

/* ---- tokens: present in every packet ---- */

struct session_tokens {
    uint64_t challenge, echo; /* 0: absent */
};

/* Tokens for the next datagram to this peer: the echo that it expects, until it has verified us,
 * and a challenge while its session is not verified. peer 0: any node at an address. That challenge
 * verifies the first session of every node that echoes it. */
struct session_tokens session_tokens(struct sessions *ss, uint64_t now_ms, uint64_t peer);
/* Process the tokens of a decrypted datagram (PACKET_ACCEPTED or PACKET_UNVERIFIED). Returns true
 * if this packet verifies its session: treat it as PACKET_ACCEPTED. Returns false if the session
 * was verified before. */
bool session_verify(struct sessions *ss, uint64_t now_ms, const struct session_packet *o,
                    const struct session_tokens *t) GS_MUST_CHECK;
/* May we respond to this unverified session now? At most once per sender in CHALLENGE_EVERY_MS. A
 * call that returns true uses up the permission. */
bool session_may_challenge(struct sessions *ss, uint64_t now_ms, uint64_t sender) GS_MUST_CHECK;
void session_forget(struct sessions *ss, uint64_t peer); /* unless it is verified */
bool session_is_verified(const struct sessions *ss, uint64_t peer);

/* The same for a stream. The first frame of each side carries a challenge, and frames are processed
 * once the peer has echoed ours. Call session_stream_verify() for each frame until it returns true.
 * It also verifies the peer's session for datagrams. */
void session_stream_init(struct sessions *ss, struct session_stream *s);
struct session_tokens session_stream_tokens(const struct session_stream *s);
bool session_stream_verify(struct sessions *ss, uint64_t now_ms, struct session_stream *s,
                           const struct session_packet *o, const struct session_tokens *t)
    GS_MUST_CHECK;

size_t sessions_count(const struct sessions *ss);
void sessions_check(const struct sessions *ss);
/* Send under another session from now on. Peers verify it again. */
void sessions_renew(struct sessions *ss, uint64_t session);
