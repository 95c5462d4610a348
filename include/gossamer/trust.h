/* trust.h - decides which peers may connect to this node and with which certificates, and opens the
 * mutual TLS connections between nodes (mesh/ARCHITECTURE.md, "Trust"). The control thread builds a
 * new struct trust for each change of keys or members, and shares it with the workers. From then on
 * it is immutable. */
#pragma once

#include <gossamer/credentials.h>
#include <gossamer/reason.h>
#include <gossamer/base/arena.h>
#include <gossamer/base/stream.h>
#include <gossamer/grant.h>
#include <gossamer/site.h>

/* How a connection between nodes is secured. Two nodes use the lower of their levels, so a mesh can
 * move to a higher level node by node. */
enum trust_level {
    TRUST_PLAINTEXT, /* identity.mode: off */
    TRUST_MESH,      /* certificates derived from the mesh key */
    TRUST_ISSUED,    /* certificates from files or the Workload API */
    TRUST_LEVELS
};

struct trust_member {
    struct gs_id id;
    struct gs_addr inbound, gossip;
    enum trust_level level;
    uint64_t principal; /* with TRUST_ISSUED: trust_principal_hash() of the member's SPIFFE ID */
    bool live;
    bool limited; /* the member has an invite (grant.h), and never gets the mesh key */
    /* The member is limited, and the terms (name and services) that it announces differ from those
     * that the signed key record lists for it. */
    bool misstated;
    /* The hash of the terms (the invite's name and services) that the signed key record lists for
     * the member. */
    struct gs_digest terms_hash;
    /* The terms of a limited member's invite (its name and services). They are zeroed if only their
     * hash is known. */
    struct terms terms;
    /* Does the key record list the member? That record is signed, and names the nodes that may have
     * the newest mesh key. */
    enum trust_listing {
        TRUST_UNLISTED,
        TRUST_LISTED, /* it may have the newest mesh key */
        TRUST_BANNED,
    } listing;
    struct site_place place; /* the name of the site is empty if gossip has not reported it */
};

/* Describes the last time that a new process took over the node with a higher trust level than the
 * old process had. For a short time afterwards, peers may still connect at the old level,
 * `from`. */
struct trust_raise {
    enum trust_level from;
    uint64_t wall_ms; /* when that happened; 0: never */
};

struct trust {
    _Atomic uint32_t refs;
    enum trust_level level, floor; /* this node's level, and the lowest level that it accepts */
    struct trust_raise raise;
    /* When `floor` was last raised, by the wall clock; 0 if it has not been raised since this
     * process started. */
    uint64_t floor_wall_ms;
    /* The certificates for each level, with one reference each; NULL: none. For TRUST_MESH, root 0
     * belongs to the newest mesh key. */
    struct credentials *credentials[TRUST_LEVELS];
    /* A ban is in progress. The banned node still has the older mesh keys, so we accept those keys
     * only from members that the key record lists as entitled to the newest key. */
    bool revoking;
    /* The certificate that this node presents at the key service, the protocol by which nodes pass
     * on mesh keys. One reference. */
    struct credentials *keydist_credentials;
    bool limited; /* This node is limited: it has an invite instead of the mesh key. */
    /* For a limited node, the terms of its invite: a name, a number of nodes, and the services that
     * it may run. All zero for a full node. */
    struct terms own;
    struct site_place place; /* of this node */
    /* What full members get at the key service, the protocol by which nodes pass on mesh keys. It
     * has the mesh key, so it is secret. */
    struct gs_buf bundle;
    /* What limited members get at the key service, the protocol by which nodes pass on mesh keys.
     * It lacks the mesh key. A new grant for the member is sent after it. */
    struct gs_buf limited_bundle;
    /* A full node's table of invites. At the key service, it is sent after `bundle` or
     * `limited_bundle`. */
    struct gs_buf appendix;
    struct invite_rules invites;
    /* The CA key that derives from the newest mesh key; secret. It signs the new grants that
     * limited nodes get when keys are exchanged (the key service). */
    struct crypto_node_key ca;
    struct gs_arena terms; /* owns the texts that each struct terms in this struct points to */
    /* The key for hashing the credentials in requests, such as API keys. It is secret, and the same
     * on all nodes. */
    uint64_t credential_key;
    size_t count;
    struct trust_member items[]; /* the members, sorted by id */
};

struct trust *trust_new(size_t members);  /* zeroed, with one reference */
struct trust *trust_ref(struct trust *t); /* this function and trust_unref() accept NULL */
void trust_unref(struct trust *t);

/* What the grant in a peer's certificate states. A grant is the CA's signature that ties a limited
 * node's key to the terms of its invite. */
struct trust_grant {
    char name[TERMS_NAME_MAX + 1]; /* of the invite */
    uint32_t nodes;
    /* crypto_digest() of the invite's terms as text: its name, number of nodes and services. */
    struct gs_digest terms;
    /* The public key of the invite. It is zero if the CA has signed the node's own key instead,
     * which happens when a grant is renewed at the key service. */
    uint8_t key[CRYPTO_PUBLIC_BYTES];
    struct site_place place;
};

struct trust_grant trust_grant_of(const struct grant *g);

struct trust_peer { /* the other end of a connection */
    enum trust_level level;
    struct gs_addr address;
    /* The id that the peer has proven with its key, or the id of the node that we have called.
     * Zero: unknown. */
    struct gs_id node;
    struct gs_slice principal; /* verified SPIFFE ID; the stream owns it; empty for plaintext */
    struct gs_digest root;     /* the fingerprint of the root that has verified its certificate */
    uint64_t not_after_ms;     /* when its certificate expires; since 1970 */
    /* The connection is for the key service (the exchange of mesh keys), so the handshake proves
     * only `node`, and no SPIFFE ID. */
    bool is_keydist;
    bool is_called; /* this node has opened the connection */
    /* The peer is a limited node: its certificate has a grant, the CA's signature of its invite's
     * terms. */
    bool limited;
    struct trust_grant grant; /* set if `limited` */
};

enum trust_verdict { TRUST_KEEP, TRUST_DRAIN, TRUST_CLOSE };

const struct trust_member *trust_find(const struct trust *t,
                                      const struct gs_id *node); /* NULL: not found */
enum trust_level trust_level_to(const struct trust *t, const struct gs_id *node);
/* Does a live member whose level is at most `at_most` have this address? The port is ignored. */
bool trust_has_address(const struct trust *t, const struct gs_addr *a, enum trust_level at_most);
/* Does a live full member, of any level, have this address? */
bool trust_has_full_address(const struct trust *t, const struct gs_addr *a);
/* Is the peer a node of the mesh? That needs checking with TRUST_ISSUED, where any workload may
 * have a valid certificate. */
bool trust_is_node(const struct trust *t, const struct trust_peer *p);
/* Is the peer a full node? A plaintext peer counts as one. */
bool trust_is_full(const struct trust *t, const struct trust_peer *p);
/* A full node shares one connection among its service accounts, and names the account, NS/NAME, in
 * each stream. That gives it no new power, because the mesh key can issue a certificate for any
 * account. Returns the SPIFFE ID of such a stream, in the trust domain of the connection. The
 * result is empty if the name is invalid, or if the handshake has not proved the mesh key. */
struct gs_slice trust_account_principal(const struct trust *t, const struct trust_peer *p,
                                        struct gs_slice account, char out[SPIFFE_ID_MAX + 1]);
/* Is the peer a node of another site or cluster? The invite decides that for a limited node, and
 * gossip for a full one. A full node that gossip has not reported yet counts as near, so that its
 * first calls do not fail, but one with unreadable metadata is far. With TRUST_ISSUED, a peer that
 * has not proven the id of a member counts as far if any member is. */
bool trust_is_far(const struct trust *t, const struct trust_peer *p);
/* Returns the member that the peer has proven to be, or NULL. With TRUST_ISSUED, several machines
 * can have one SPIFFE ID, so the peer's proof of its node key decides. If the peer has sent no
 * proof, we look for a limited member that announces the peer's SPIFFE ID. So a peer without a
 * proof never counts as a full node. */
const struct trust_member *trust_member_of(const struct trust *t, const struct trust_peer *p);
/* Some tables limit how much room all nodes of one invite may use together. For a limited node,
 * both functions return the key under which those tables count it (terms_share() in grant.h). They
 * return 0 for any other peer. m may be NULL. */
uint64_t trust_member_share(const struct trust_member *m);
uint64_t trust_peer_share(const struct trust *t, const struct trust_peer *p);
/* An invite has a number of places, one for each node that it admits. Returns true if `node`
 * already occupies a place of g's invite. For that, it must be a live member whose terms have the
 * invite's name and no more places, or whose terms in the key record are those of g. */
bool trust_has_place(const struct trust *t, const struct gs_id *node, const struct trust_grant *g);
/* Does this peer need a free place of the invite that it shows? A live member does not, as long as
 * it claims no more than its own terms allow. */
bool trust_is_guest(const struct trust *t, const struct trust_peer *p);
/* Returns how many more nodes the invite of g admits. Only live members count against its limit, as
 * in the gossip layer, so a new node can replace a dead one. */
size_t trust_free_places(const struct trust *t, const struct trust_grant *g);
/* Does the peer show an invite that does not admit it (invite_rules_judge())? An invite of which
 * the mesh has no record is refused too, unless this node can record it. */
bool trust_refuses_invite(const struct trust *t, const struct trust_peer *p);
/* Does the peer depend on an invite of which the mesh has no record yet? */
bool trust_lacks_invite(const struct trust *t, const struct trust_peer *p);
/* Decides whether a connection may stay, should drain, or must close. A new connection is accepted
 * only with TRUST_KEEP. */
enum trust_verdict trust_judge(const struct trust *t, const struct trust_peer *p, uint64_t wall_ms);
uint64_t trust_principal_hash(struct gs_slice spiffe_id);

/* ---- mutual TLS 1.3 (RFC 8446) ----
 *
 * These take ownership of the lower stream. Attach a sink to the result: it gets connected or
 * ended(REFUSED). Writes wait for the handshake. The caller limits the time. */

/* Connects to `node` over `lower`, which is still connecting. `caller` selects the certificate to
 * present, as in credentials_principal(), and is copied. */
struct stream *mutual_connect(struct stream *lower, struct trust *t, const struct gs_id *node,
                              const char *caller);
/* Like mutual_connect(), but connects to a key service, the protocol by which nodes pass on the
 * mesh key. The peer may be any member that the key record lists. If this node is limited, it also
 * accepts a peer that it does not know, because it may have nothing yet but its invite. */
struct stream *mutual_connect_keydist(struct stream *lower, struct trust *t);
/* Accepts a connection. `first` has the bytes that were already read from `lower`, and is
 * copied. */
struct stream *mutual_accept(struct stream *lower, struct trust *t, struct gs_slice first);
/* The verified peer of a stream, valid as long as the stream. NULL if no peer is verified, or if
 * this is another kind of stream. */
const struct trust_peer *mutual_peer(struct stream *s);
/* The encoded grant of a stream's verified, limited peer; valid as long as the stream. */
struct gs_slice mutual_grant(struct stream *s);
/* Why the TLS handshake was refused. REASON_NONE if it was not, or if this is another kind of
 * stream. */
enum reason mutual_refusal(struct stream *s);

/* ---- the key service ----
 *
 * Mesh keys never travel by gossip. Nodes exchange them at the key service, a TLS protocol on the
 * inbound port in which both sides prove their node id. Each side sends one message, its key
 * bundle: a key record with its key. The end of the TLS stream (close_notify) ends the message.
 *
 *     client ── TLS handshake; both prove their node key ──── server
 *     client ── flags, key bundle, close_notify ────────────▶ server
 *     client ◀─ flags, key bundle, close_notify ───────────── server
 *
 * A limited node gets a key bundle without the mesh key, followed by a new grant. A full node adds
 * its table of invites. */

/* The largest key bundle, which is the message that each side sends at the key service. It is
 * enough for a key record that lists MEMBERS_MAX ids, together with a full table of invites. */
#define KEY_BUNDLE_MAX (2 * 1024 * 1024)

/* One session with the key service, in which each side sends its key bundle. The owner embeds this
 * struct, and must keep it valid until `closed` is called. */
struct keydist_session {
    /* Returns the node's current struct trust. It is called again just before our key
     * bundle is sent, because a node may have been banned during the handshake. */
    const struct trust *(*trust)(struct keydist_session *d);
    /* Bits that are set in the flags at the start of our key bundle, in addition to
     * those that it has anyway. */
    uint64_t flags;
    /* Called when the session is over, as the last callback. `received` is the peer's key
     * bundle, which is borrowed, or empty if the session failed. */
    void (*closed)(struct keydist_session *d, struct gs_slice received);
    struct stream *stream;                 /* abort it to end the session */
    struct gs_id peer;                     /* zero until the handshake has verified the peer */
    uint8_t peer_key[CRYPTO_PUBLIC_BYTES]; /* the peer's public key, whose hash is `peer` */
    bool limited; /* The peer is a limited node, which has an invite instead of the mesh key. */
    /* Why the TLS handshake was refused, or REASON_NONE; from mutual_refusal(). */
    enum reason refusal;
    struct gs_buf received;
    bool complete;
};

/* Starts the exchange of keys on s, and takes ownership of s. The stream must come from
 * mutual_connect_keydist(), or from mutual_accept() after it has connected. */
void keydist_session_start(struct keydist_session *d, struct stream *s);
