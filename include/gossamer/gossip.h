/* gossip.h - cluster membership (SWIM) and a replicated store of versioned records. Records are
 * opaque bytes under a key.
 *
 * The core does no I/O. It opens no socket or file, reads no clock and calls no callbacks. All
 * times are arguments: now_ms is monotonic, wall_ms counts since 1970. Its random choices follow
 * from a seed. Secrets, such as challenges, come from gs_random_bytes(), which simulators replace.
 *
 *     gossip_recv, gossip_stream_* ─┐              ┌─▶ gossip_next_action (datagrams and streams)
 *     gossip_put, gossip_put_own   ─┼─▶ the core ──┼─▶ gossip_next_event  (for the node)
 *     gossip_tick                  ─┘              └─▶ gossip_deadline_ms (when to tick next)
 *
 * On each wake-up the caller feeds everything that has arrived, then ticks, then drains actions,
 * then events. A node's own writes are reported as events like those of other nodes. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/version.h>
#include <gossamer/grant.h>

struct gossip;
struct version;

enum gossip_class {
    GOSSIP_OPERATOR = 1, /* any node writes it on behalf of an operator */
    GOSSIP_OWNER = 2, /* only the node that it describes writes it; version.writer is that node */
};

/* Record kinds below this number are internal to gossip, and cause no GOSSIP_EVENT_RECORD. */
#define GOSSIP_KIND_USER 16
/* The list of a node's live records is internal too. It has a high number nevertheless, which state
 * files rely on. */
#define GOSSIP_KIND_KEY_LIST 63
/* The records that this node writes about itself are saved by gossip_freeze() only if their kind is
 * at least this number. See also gossip_frame_is_own(). */
#define GOSSIP_KIND_SAVED 64

/* One version of a record. Borrowed: valid until the next call that takes a non-const gossip. */
struct gossip_record {
    enum gossip_class class;
    uint16_t kind;
    bool tombstone; /* deleted; the value is empty */
    struct gs_slice key;
    struct gs_slice value; /* opaque */
    struct gs_version version;
    /* When the object was created; a deleted object that is created again gets a new time. */
    uint64_t born_hlc;
    uint64_t transaction;       /* the id of the transaction that wrote it; 0: written on its own */
    uint32_t transaction_count; /* the number of records in that transaction; otherwise 0 */
    struct gs_digest replaced;  /* hash of the version that it replaced; zero for none */
    struct gs_digest hash;      /* of `bytes` */
    struct gs_slice
        bytes; /* canonical encoding, exactly as its writer made it (gossip/wire/wire.def) */
    struct version *source; /* owns the memory; see gossip_record_keep() */
};

/* gossip_record_keep() keeps a record valid beyond the next call on the core, and
 * gossip_record_drop() releases it. Versions are immutable, so any thread may read a kept
 * record. */
void gossip_record_keep(const struct gossip_record *r);
void gossip_record_drop(const struct gossip_record *r);
/* Is r the version that has this tag (gossip_put_result.tag), or a later one whose writer had seen
 * that version? */
bool gossip_record_includes(const struct gossip_record *r, uint32_t tag);

/* Periods that tests change. Zero means the default (limits/gossip.h). */
struct gossip_tuning {
    uint32_t probe_ms;   /* interval between probes */
    uint32_t timeout_ms; /* longest wait for a direct ack while this node is healthy */
    uint32_t suspect_ms; /* shortest time from suspicion to death */
};

struct gossip_options {
    struct gs_id self;
    uint64_t hlc; /* the highest hybrid logical clock value so far, from node.state; 0: none */
    /* The boot number, which rises with each start of this node. It is a part of the version of the
     * node's own records. */
    uint64_t boot;
    /* Membership. Without an address, the core is only a record store and sends nothing. */
    struct gs_slice name;   /* 1..GOSSIP_NAME_MAX, copied */
    struct gs_addr address; /* where other nodes reach this one, UDP and TCP */
    struct gs_slice meta;   /* metadata of this node, up to GOSSIP_META_MAX bytes */
    /* The keys of the mesh, which are copied; see gossip_set_keys(). */
    const struct crypto_keyring *keys;
    /* This node's key pair, whose id is `self`. It is copied. */
    const struct crypto_node_key *key;
    /* The signed statement of what the node with that key may do (grant.h). See
     * gossip_set_grant(). */
    const struct grant *grant;
    uint64_t session; /* random, new for each process */
    uint64_t seed;    /* for the core's random choices */
    struct gossip_tuning tuning;
    /* The id that the mesh gets if this node creates one. 0: a random id. Do not use 1, which is
     * reserved for a mesh whose saved state has no id. */
    uint32_t new_mesh;
    /* The node also gets its policy from another source than gossip, so it may create a mesh
     * without a majority of its seeds. */
    bool has_other_source;
};

struct gossip *gossip_new(const struct gossip_options *o);
void gossip_free(struct gossip *g);

/* Replaces the mesh keys with a copy of `keys`. Packets under any of them are accepted, and the
 * first one encrypts. Sessions and open streams continue. */
void gossip_set_keys(struct gossip *g, uint64_t now_ms, const struct crypto_keyring *keys);
/* Replaces this node's grant with a copy of `grant`, which must be issued under the mesh key that
 * now encrypts. A limited node stays limited, and keeps its name. */
void gossip_set_grant(struct gossip *g, uint64_t now_ms, const struct grant *grant);
/* When the last authentic, fresh packet arrived under the key with this id. 0: never, or
 * the key is not in the ring. */
uint64_t gossip_key_used_ms(const struct gossip *g, uint32_t key);
/* Call this after a ban, because the banned node still has the older keys. From then on, a packet
 * that is encrypted with any key but `newest` (a crypto_keyring_id()) is accepted only if it comes
 * from one of `senders` and carries no policy. The list is copied. With `senders` NULL, all keys
 * are fully accepted again. */
void gossip_revoke_keys(struct gossip *g, uint32_t newest, const struct gs_id *senders,
                        size_t count);
/* Makes the core accept no policy until the next call of gossip_revoke_keys(). */
void gossip_hold_policy(struct gossip *g);
/* Sets which invites admit no new member, because they have expired or ended. Copies the rules. An
 * invite without a rule admits new members, as long as its grant is valid. */
void gossip_set_invites(struct gossip *g, const struct invite_rules *rules);
/* Treat a banned member as if it had left. Does nothing if it is unknown. */
void gossip_expel(struct gossip *g, uint64_t now_ms, const struct gs_id *id);

/* ---- members ---- */

/* The state of a member in SWIM, as this node sees it. The usual transitions are:
 *
 *     UNKNOWN ──▶ ALIVE ── a probe fails ──▶ SUSPECT ── no refutation in time ──▶ DEAD
 *                 │ ▲                           │                                  │
 *                 │ └── it refutes, or restarts ┴──────────────────────────────────┘
 *                 └── gossip_leave() ──▶ LEFT
 *
 * A member refutes a suspicion by raising its incarnation (gossip/members/member.h). */
enum gossip_state {
    GOSSIP_UNKNOWN = 0, /* read from disk; no other node has reported it since */
    GOSSIP_ALIVE,
    GOSSIP_SUSPECT,
    GOSSIP_DEAD,
    GOSSIP_LEFT,
};

static inline bool
gossip_is_live(enum gossip_state s)
{
    return s == GOSSIP_ALIVE || s == GOSSIP_SUSPECT;
}

struct gossip_node { /* one member; borrowed until the next call that takes a non-const gossip */
    struct gs_id id;
    enum gossip_state state;
    uint64_t boot;
    uint32_t incarnation;
    uint64_t since_ms; /* monotonic: when this node learned of the state */
    uint32_t rtt_us;   /* smoothed round trip time; 0: not measured */
    bool restarting;   /* alive, but has announced a restart */
    bool was_live;     /* its state is GOSSIP_UNKNOWN, but it was live when this node last saved */
    struct gs_addr address;
    struct gs_slice name;
    struct gs_slice meta;
    const uint8_t *public_key; /* CRYPTO_PUBLIC_BYTES, whose hash is the id; NULL: not published */
    /* The encoded grant (grant.h), which may be under an older mesh key. Empty: not published. */
    struct gs_slice grant;
    struct terms terms; /* what that grant allows; zeroed for a full node */
};

const char *gossip_state_name(enum gossip_state s); /* The name of a state, such as "alive". */
/* All members except this node, by id: for (size_t at = 0; gossip_next_node(g, &at, &n);) */
bool gossip_next_node(const struct gossip *g, size_t *at, struct gossip_node *out);
bool gossip_find_node(const struct gossip *g, const struct gs_id *id, struct gossip_node *out);
struct gossip_node gossip_self(const struct gossip *g);

/* Start contacting other nodes: these seeds and the members restored from disk. Call once, after
 * restoring. Retries until a node responds, and again whenever this node has no live peer.
 * Copies the seeds. A seed of family 0 stands for a name that is not resolved yet. */
void gossip_join(struct gossip *g, uint64_t now_ms, const struct gs_addr *seeds, size_t count);
void gossip_set_seeds(struct gossip *g, uint64_t now_ms, const struct gs_addr *seeds, size_t count);
/* Sets how many different nodes the seeds belong to at most. That can be fewer than the number of
 * seeds, because one name may resolve to two addresses of each node. */
void gossip_set_seed_nodes(struct gossip *g, size_t count);
struct gossip_quorum {
    /* How many of the nodes at the seeds have responded, and how many there are. Both include this
     * node if it is a seed. */
    size_t responded, nodes;
};
struct gossip_quorum gossip_quorum(const struct gossip *g);
/* Marks a seed as not being an address of this machine. Normally, a node that receives its own
 * packet from a seed concludes that it is that seed. For a marked seed it does not, because another
 * host must have reflected the packet. Call this after gossip_set_seeds(). */
void gossip_set_seed_remote(struct gossip *g, const struct gs_addr *seed);
/* How many seeds are not this node itself. */
size_t gossip_other_seeds(const struct gossip *g);
/* Announce a new address of this node. */
void gossip_set_address(struct gossip *g, uint64_t now_ms, const struct gs_addr *address);
/* Removes a member and its records on all nodes. The member can join again later.
 * returns   GS_E_NOT_FOUND  there is no such member
 *           GS_E_CONFLICT   the member is alive or suspected
 *           GS_E_DENIED     this node is limited */
gs_err gossip_forget(struct gossip *g, uint64_t now_ms, const struct gs_id *id) GS_MUST_CHECK;
/* Replace this node's metadata. Copied. */
void gossip_set_meta(struct gossip *g, uint64_t now_ms, struct gs_slice meta);
/* Leaves the mesh: informs all nodes, and withdraws this node's records. Keep driving the core
 * until gossip_has_left(), which takes at most a second. */
void gossip_leave(struct gossip *g, uint64_t now_ms);
bool gossip_has_left(const struct gossip *g);
/* Announce that this process is about to exit and will be replaced. Members that hear this do not
 * suspect the node for RESTART_GRACE_MS after its last packet, or until they hear of its next boot.
 * Call this last, after draining and saving state, because there is only one grace period per boot.
 * A second call does nothing, nor does a call after gossip_leave().
 *
 * Keep driving the core until gossip_restart_announced(). That is true once enough nodes have been
 * told (about 0.1 s), and after RESTART_ANNOUNCE_MS at the latest. */
void gossip_restart(struct gossip *g, uint64_t now_ms);
bool gossip_restart_announced(const struct gossip *g);
/* Continues after gossip_restart(), because the process that was to take over has failed. This
 * skips one boot number, which that process may have used. It also ends all streams and drops the
 * waiting actions. `session` must be a new random number. */
void gossip_resume(struct gossip *g, uint64_t now_ms, uint64_t session);
/* In a take-over, gives a member that was restored from disk the state that it had in the old
 * process. The address, name and metadata in `n` are ignored. Call this before gossip_join(). */
void gossip_inherit(struct gossip *g, uint64_t now_ms, const struct gossip_node *n);

/* Does this node have the current policy and services of the mesh? Then it is called ready. It
 * becomes ready in any of these cases:
 *
 *   - It has all records of a peer that is ready.
 *   - It was ready in an earlier run, no ready peer responds for READY_WAIT_MS, and either it has
 *     policy from disk or no peer has any.
 *   - It has no seeds (addresses to join) and remembers no members. It then creates a mesh.
 *   - More than half of the nodes at its seeds have responded, all of those are new, and this node
 *     has the lowest id. It then creates a mesh, too.
 *
 * Only full nodes, which have the mesh key (grant.h), count as peers here, and only they create a
 * mesh. */
bool gossip_is_ready(const struct gossip *g);
/* Is this a new node that cannot create a mesh yet, because no more than half of the nodes at its
 * seeds have responded? */
bool gossip_lacks_majority(const struct gossip *g);
void gossip_open(struct gossip *g, uint64_t now_ms); /* become ready without waiting */
/* Like gossip_open(), but first fetches the records of the limited member `id`, and accepts its
 * policy. This recovers the policy after all full nodes have lost their disks.
 * returns   GS_E_NOT_FOUND  the member is not alive
 *           GS_E_INVALID    the member is a full node
 *           GS_E_CONFLICT   this node is ready and has policy already */
gs_err gossip_open_from(struct gossip *g, uint64_t now_ms, const struct gs_id *id) GS_MUST_CHECK;
/* The result of gossip_open_from(): GS_E_AGAIN while the exchange runs, GS_E_IO if it has
 * failed. */
gs_err gossip_opened_from(const struct gossip *g) GS_MUST_CHECK;
/* True if this full node has no policy, but a live limited member reports policy of another mesh
 * id. That happens after all full nodes have lost their disks. *out: one such member. */
bool gossip_find_policy_source(const struct gossip *g, struct gs_id *out);
/* Records that this node's disk has lost policy, or may have. From then on, only a ready peer or
 * gossip_open() makes the node ready, also after further restarts. Call this before
 * gossip_join(). */
void gossip_set_policy_lost(struct gossip *g);
bool gossip_is_policy_lost(const struct gossip *g);
uint32_t gossip_mesh(const struct gossip *g); /* the id of the mesh; 0: none yet */

/* ---- packets and streams ----
 *
 * A datagram is one encrypted packet. A stream is a TCP connection for data that does not fit into
 * datagrams. It carries frames {length u32 big endian, encrypted packet of at most
 * FRAME_BYTES_MAX}. The caller does the framing. At most one frame per stream is being sent at a
 * time. */

void gossip_recv(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct gs_addr *from,
                 struct gs_slice bytes);
/* The kernel reported an ICMP port unreachable error for this UDP address. */
void gossip_unreachable(struct gossip *g, uint64_t now_ms, const struct gs_addr *address);
/* Call this when a connection to a member has ended or was refused. The core pings the member at
 * once. If its process is gone, its host then reports "port unreachable". A missing response has no
 * consequence. */
void gossip_suspect_hint(struct gossip *g, uint64_t now_ms, const struct gs_id *id);

/* Sends a ping for diagnosis, to the member `id`, or to the seed at `address` if id is NULL. A
 * missing response has no consequence. */
void gossip_ping(struct gossip *g, uint64_t now_ms, const struct gs_id *id,
                 const struct gs_addr *address);
/* When the member `id`, or else the seed at `address`, last responded by UDP; 0: never. */
uint64_t gossip_responded_ms(struct gossip *g, const struct gs_id *id,
                             const struct gs_addr *address);
/* Iterates over the seeds at which no member is alive:
 * for (size_t at = 0; gossip_next_vacant_seed(g, &at, &a);) */
bool gossip_next_vacant_seed(const struct gossip *g, size_t *at, struct gs_addr *out);

/* Call this when a peer has opened a stream. Returns the stream's number, or 0 if there are too
 * many streams, in which case the caller must close it. */
uint32_t gossip_stream_accept(struct gossip *g, uint64_t now_ms, const struct gs_addr *from);
/* The length of the longest frame that may arrive next on the stream. The caller must close the
 * stream if the peer announces a longer one. */
size_t gossip_stream_frame_max(struct gossip *g, uint32_t stream);
/* A stream that the core requested is connected. */
void gossip_stream_opened(struct gossip *g, uint64_t now_ms, uint32_t stream);
void gossip_stream_frame(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, uint32_t stream,
                         struct gs_slice bytes);
/* Call this when the frame of the last GOSSIP_STREAM_SEND has been sent. */
void gossip_stream_sent(struct gossip *g, uint64_t now_ms, uint32_t stream);
/* The stream was closed by the peer or by an error, or could not be opened. refused: the peer
 * refused the connection, so its process is gone. Not called for streams that the core closes. */
void gossip_stream_closed(struct gossip *g, uint64_t now_ms, uint32_t stream, bool refused);

enum gossip_action_type {
    GOSSIP_SEND,        /* send `bytes` as one datagram to `address` */
    GOSSIP_STREAM_OPEN, /* connect `stream` to `address`; then call _opened() or _closed() */
    GOSSIP_STREAM_SEND, /* send `bytes` as one frame on `stream`; then call _sent() or _closed() */
    /* Close `stream` after sending what is queued, and report nothing more about it. */
    GOSSIP_STREAM_CLOSE,
};

struct gossip_action {
    enum gossip_action_type type;
    uint32_t stream;
    struct gs_addr address;
    struct gs_slice bytes; /* valid until the next call */
};

bool gossip_next_action(struct gossip *g, struct gossip_action *out);

/* ---- writing ---- */

struct gossip_op {
    uint16_t kind; /* >= GOSSIP_KIND_USER */
    struct gs_slice key;
    struct gs_slice value;
    bool remove; /* ignore value and delete the key */
    /* Write only if the key has this version now. Generation 0 means that the key must not exist.
     * NULL: write in any case. */
    const struct gs_version *if_version;
    /* Resolves the key's conflicts, by stating that the writer has seen the versions that lost
     * against the current one. No node then lists those as conflicts any more. A new version is
     * written even if the value is the same. */
    bool settle;
    /* The creation time that the object gets. With 0 it keeps its own, or is created now. */
    uint64_t born_hlc;
};

struct gossip_put_result {
    struct gs_version version; /* the new version, or the current one if unchanged */
    bool unchanged;            /* the value is the same as before, so no new version was written */
    uint32_t tag; /* identifies the version for gossip_record_includes(); only from gossip_put() */
};

/* Write 1..APPLY_OBJECTS_MAX operator objects: all or none. If more than TRANSACTION_OBJECTS_MAX
 * change, they form a *ring* of transactions, each of which also lists an object of the next.
 * results   n entries, written only on success
 * returns   GS_E_CONFLICT   an if_version does not match; why names the key and its version
 *           GS_E_NOT_FOUND  a key to remove does not exist
 *           GS_E_LIMIT      RECORDS_MAX, RECORDS_BYTES_MAX, RECORD_VALUE_MAX or RECORD_KEY_MAX
 *           GS_E_INVALID    duplicate key
 *           GS_E_DENIED     this node is limited */
gs_err gossip_put(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct gossip_op *ops,
                  size_t n, struct gossip_put_result *results, struct gs_why *why) GS_MUST_CHECK;

/* Checks whether the store has room for these writes, even if they take several transactions.
 * Changes nothing. Returns GS_E_LIMIT if there is no room. */
gs_err gossip_check_room(struct gossip *g, const struct gossip_op *ops, size_t n,
                         struct gs_why *why) GS_MUST_CHECK;

/* Write a record about this node (class GOSSIP_OWNER). With op->remove, it deletes the
 * record, which leaves a tombstone. */
gs_err gossip_put_own(struct gossip *g, uint64_t now_ms, const struct gossip_op *op,
                      struct gossip_put_result *result, struct gs_why *why) GS_MUST_CHECK;

/* ---- time ---- */

/* Run everything that is due. If the call is late by more than STALL_MS, this process was stalled,
 * and timeouts that passed meanwhile do not count against other nodes. */
void gossip_tick(struct gossip *g, uint64_t now_ms);
/* Optionally, call this before feeding the core, with the current monotonic time in microseconds.
 * Without it, round trips are measured in whole milliseconds. */
void gossip_clock_us(struct gossip *g, uint64_t now_us);
/* When to call gossip_tick() next; UINT64_MAX: never. */
uint64_t gossip_deadline_ms(const struct gossip *g);

/* ---- events ---- */

enum gossip_event_type {
    GOSSIP_EVENT_RECORD,      /* `record` is the current version of its key, or its tombstone */
    GOSSIP_EVENT_TRANSACTION, /* `transaction` lists the records that were written together */
    /* `version` of `key` lost a concurrent write; it is kept in the history. */
    GOSSIP_EVENT_CONFLICT,
    /* `sender` sent a `version` of `key` whose generation is impossibly high (see
     * GENERATION_AHEAD), so that version was refused. */
    GOSSIP_EVENT_REFUSED,
    GOSSIP_EVENT_CLOCK_AHEAD, /* the clock in `version` is `ahead_ms` ahead of ours */
    /* `sender` sent a `version` of a `key` that this node does not have, and that version is no
     * newer than the tombstones that this node has already dropped. The version was ignored,
     * because it might bring a deleted object back. */
    GOSSIP_EVENT_BELOW_FLOOR,
    GOSSIP_EVENT_NODE,      /* `node` changed its state or its own record */
    GOSSIP_EVENT_FORGOTTEN, /* `node` was removed with its records; only its id is set */
    GOSSIP_EVENT_READY,     /* this node became ready; reported once */
    /* A packet that was encrypted with a key that this node lacks came from the address of `node`,
     * which may be listed as dead. The sender is not authenticated. This event is reported at most
     * once per second for each member. */
    GOSSIP_EVENT_UNKNOWN_KEY,
    /* The limited node `sender` tried something that its invite does not allow: see `denial`. `key`
     * is the key of the record, or the name of the invite. Each kind of denial is reported at most
     * once a second. */
    GOSSIP_EVENT_DENIED,
    /* For each of the following types, the core keeps only the latest event, but never loses that
     * one. */
    GOSSIP_EVENT_MESH,       /* the mesh id is now `mesh` */
    GOSSIP_EVENT_OTHER_MESH, /* the node at `address` belongs to another `mesh`; may repeat */
    /* A peer has reported that it sees this node at `address`, which is not the address that this
     * node announces. */
    GOSSIP_EVENT_SEEN_AS,
    /* The node at `address` has refused this node, because the invite that this node uses already
     * has all the members that it allows. */
    GOSSIP_EVENT_INVITE_FULL,
    /* The processes at `address` and `clone` both have the id `sender`. The process at `address`
     * keeps the id. */
    GOSSIP_EVENT_CLONE,
    /* This process is the one that must give up a shared id. The core sends nothing from now on, so
     * the node must start again with a new id. */
    GOSSIP_EVENT_ID_LOST,
};

/* What a limited node was not allowed to do. */
enum gossip_denial {
    GOSSIP_DENIAL_POLICY,  /* it wrote policy */
    GOSSIP_DENIAL_RECORD,  /* it wrote a record about itself that its invite does not allow */
    GOSSIP_DENIAL_GRANT,   /* its grant is forged, or is for another node name */
    GOSSIP_DENIAL_NODES,   /* its invite has all the members that it allows */
    GOSSIP_DENIAL_EXPIRED, /* its invite admits no new machine any more */
    GOSSIP_DENIALS,
};
const char *gossip_denial_name(enum gossip_denial d);

/* One of the records of a transaction. */
struct gossip_member {
    struct gs_slice key;
    struct gs_version version;
    struct gs_digest hash;
};

struct gossip_transaction {
    uint64_t id;
    const struct gossip_member *members;
    size_t count;
};

struct gossip_event { /* pointers are valid until the next call on the gossip */
    enum gossip_event_type type;
    struct gossip_record record;
    /* With GOSSIP_EVENT_RECORD: the object may have been deleted while this node was away, so this
     * node keeps it, but does not pass it on. The doubt ends when the key is written again. */
    bool is_doubtful;
    /* With GOSSIP_EVENT_READY: this node has the records of a ready peer, and not only those of its
     * own disk. */
    bool has_caught_up;
    struct gossip_transaction transaction;
    struct gs_slice key;
    struct gs_version version;
    struct gs_id sender; /* all zero: the record came from this node's state file */
    uint64_t ahead_ms;
    enum gossip_denial denial;
    struct gossip_node node;
    enum gossip_state former; /* former state of the node; UNKNOWN for a new one */
    struct gs_addr address, clone;
    uint32_t mesh;
};

/* Events about records, transactions and nodes are never lost. Each changed item is queued once and
 * reported in its current state; intermediate versions are skipped. The other types are notices in
 * a bounded ring; those that do not fit are counted. */
bool gossip_next_event(struct gossip *g, struct gossip_event *out);
bool gossip_has_event(const struct gossip *g);
/* Returns how long the caller should let events accumulate after it has taken some, because fewer
 * and larger batches take less CPU. It is 0 unless the mesh is short of CPU. */
uint64_t gossip_event_pause_ms(const struct gossip *g);

/* ---- reading ---- */

/* The current version of a key, or its tombstone. owner: NULL for GOSSIP_OPERATOR. */
bool gossip_find(const struct gossip *g, enum gossip_class class, const struct gs_id *owner,
                 struct gs_slice key, struct gossip_record *out);
/* Iterates over all records and tombstones, sorted by class, owner and key:
 * for (size_t at = 0; gossip_next_record(g, &at, &r);) */
bool gossip_next_record(const struct gossip *g, size_t *at, struct gossip_record *out);

struct gossip_former {
    struct gossip_record record;
    bool conflict; /* this edit has lost a conflict: no known version descends from it */
};

/* Former versions of an operator's key, newest first. Returns how many were written, at most
 * RECORD_HISTORY_MAX. */
size_t gossip_history(const struct gossip *g, struct gs_slice key, struct gossip_former *out,
                      size_t max);

enum gossip_via { GOSSIP_DATAGRAM, GOSSIP_STREAM, GOSSIP_VIAS };

/* Why a packet was rejected. */
enum gossip_refusal {
    GOSSIP_REFUSAL_JUNK,     /* not a gossamer packet, or of a wrong size */
    GOSSIP_REFUSAL_KEY,      /* encrypted with a key that this node does not have */
    GOSSIP_REFUSAL_FORGED,   /* authentication failed */
    GOSSIP_REFUSAL_REPLAYED, /* received before, or too old to rule that out */
    /* The packet is authentic, but might be a replay, because the sender's session has not yet
     * answered a challenge from this node. */
    GOSSIP_REFUSAL_UNKNOWN,
    GOSSIP_REFUSAL_MALFORMED, /* authentic, but with invalid content */
    GOSSIP_REFUSAL_OWN,       /* sent by this node */
    GOSSIP_REFUSAL_MESH,      /* from another mesh with the same key */
    /* The packet was decrypted, but lacks a valid proof of which node has sent it. That is normal
     * at the first contact between two nodes. */
    GOSSIP_REFUSAL_SENDER,
    GOSSIP_REFUSALS,
};
const char *gossip_refusal_name(enum gossip_refusal r);

struct gossip_counters {
    uint64_t news, stale, conflicts, refused, malformed, below_floor;
    uint64_t notices_dropped, tombstones_dropped, clock_ahead;
    uint64_t records, tombstones, bytes; /* what the store holds now, not totals */
    uint64_t sent[GOSSIP_VIAS], sent_bytes[GOSSIP_VIAS], received[GOSSIP_VIAS];
    uint64_t received_bytes[GOSSIP_VIAS]; /* encrypted bytes, without IP headers */
    uint64_t refused_packets[GOSSIP_REFUSALS];
    uint64_t denied[GOSSIP_DENIALS];
    /* This node verifies the news that a limited node reports about others. `hints` counts these
     * checks, and `hints_dropped` the news and requests that it has ignored. */
    uint64_t hints, hints_dropped;
    uint64_t unknown_key_ms; /* when the last packet came under an unknown key; 0: never */
    uint64_t no_room_ms;     /* when a record was last refused for lack of room; 0: never */
    uint64_t probes, probes_failed, suspicions, refutations, deaths, stalls;
    uint64_t syncs, syncs_failed, syncs_busy, actions_dropped, challenges;
    /* Streams that peers have opened, and that this node has closed to make room or after a
     * timeout. */
    uint64_t streams_evicted, streams_timed_out;
    /* How late timers fire here or at several peers, for lack of CPU. Gossip extends its timeouts
     * and pauses by multiples of this. */
    uint64_t lag_ms;
    uint32_t health;                 /* Lifeguard's local health score: 0 is healthy */
    uint32_t nodes[GOSSIP_LEFT + 1]; /* the number of members in each state, without this node */
    uint32_t rumors;                 /* pieces of news that are still being spread */
};
void gossip_counters(const struct gossip *g, struct gossip_counters *out);

struct gossip_level {
    uint64_t used, max;
};
struct gossip_fill { /* how full the store is; beyond `max`, records may be refused */
    /* The number of records and their bytes, indexed by enum gossip_class. */
    struct gossip_level records[GOSSIP_OWNER + 1], bytes[GOSSIP_OWNER + 1];
    struct gossip_level own_records, own_bytes;
};
/* Fills in *out. It has to read all records for that. */
void gossip_fill(const struct gossip *g, struct gossip_fill *out);
/* The highest hybrid logical clock value that this node has issued or seen, to be saved in
 * node.state. */
uint64_t gossip_hlc(const struct gossip *g);

/* ---- persistence ---- */

/* The frame kinds of mesh.state that the store uses. */
enum gossip_frame_kind {
    GOSSIP_FRAME_RECORD = 1, /* one version, current or former */
    /* The clock value up to which tombstones have been dropped. */
    GOSSIP_FRAME_FLOOR = 2,
    GOSSIP_FRAME_DEAD = 3, /* when a member died */
    GOSSIP_FRAME_MESH = 4, /* the mesh id, 4 bytes big endian */
    /* Empty; marks that this node's disk has lost policy. See gossip_set_policy_lost(). */
    GOSSIP_FRAME_LOST = 5,
    GOSSIP_FRAME_LEFT = 6,    /* when a member left */
    GOSSIP_FRAME_NEW = 7,     /* empty; marks that this node has never been ready */
    GOSSIP_FRAME_REMOVED = 8, /* when an operator removed a member */
    GOSSIP_FRAME_DOUBT = 9,   /* a record that may have been deleted */
};

struct gossip_frame {
    uint16_t kind;
    struct gs_slice bytes; /* borrowed from the function that has filled in the frame */
    uint64_t hash;         /* of the bytes; 0: not known */
};

/* gossip_freeze() returns everything that a restart needs, as a consistent copy that any thread can
 * read while the store changes. It copies no records, but takes a reference to each version. */
struct gossip_frozen;
struct gossip_frozen *gossip_freeze(const struct gossip *g);
/* Iterates over the frames of f, which are to be saved. Set *at to 0 to start. A frame's bytes are
 * valid until f is freed. */
bool gossip_frozen_next(const struct gossip_frozen *f, size_t *at, struct gossip_frame *out);
void gossip_frozen_free(struct gossip_frozen *f); /* any thread; NULL is fine */
/* Restores one saved frame. Call this before all other functions, and then drain the events,
 * because every restored record is reported. Returns GS_E_UNSUPPORTED for an unknown kind of frame,
 * which the caller should keep, and GS_E_MALFORMED for an invalid record. */
gs_err gossip_restore(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, uint16_t kind,
                      struct gs_slice bytes, struct gs_why *why) GS_MUST_CHECK;

/* Does the frame hold a record that this node wrote about itself? gossip_restore() drops such
 * records, so this is the way to read them. *out borrows the bytes, and its `source` is NULL. */
bool gossip_frame_is_own(const struct gossip *g, uint16_t kind, struct gs_slice bytes,
                         struct gossip_record *out);
/* Is the frame about a member, and not about policy or the mesh as a whole? */
bool gossip_frame_is_of_member(uint16_t kind, struct gs_slice bytes);

void gossip_check(const struct gossip *g); /* checks all invariants; aborts on failure */
