/* sync.h - anti-entropy over streams: two nodes compare digests and exchange only the differences.
 *
 * Members and records are divided into buckets, and each bucket has a sum of hashes. The client
 * sends its sums. The server responds with bit masks of the buckets that differ, and lists their
 * content: an entry (the hashes of key and version) for each record, and a claim (the state) for
 * each member. The client then requests the records that it lacks, which is called a pull.
 *
 *     client                                              server
 *       ── challenge ───────────────────────────────────▶
 *       ◀─ echo, challenge ──────────────────────────────
 *       ── echo, buckets, own claim and record ─────────▶   64 sums per class
 *       ◀─ masks, entries and claims of buckets that differ, own claim and record
 *       ── claims, pull, records ... done ──────────────▶   records that the server lacks, and
 *       ◀─ records ... done ─────────────────────────────   those that the client requests
 *
 * If the entries do not fit into one frame, the server sends those of some buckets and sets the
 * flag WIRE_MORE. The client responds with its pull and the same flag, which asks for the next
 * entries. It sends its records only after the last entries have arrived.
 *
 * The same streams also fetch records that are too large for a datagram, and probe members by
 * TCP. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/gossip.h>

#include "gossip/roles/senders.h"
#include "gossip/wire/session.h"
#include "gossip/wire/wire.h"

struct member;

enum sync_purpose { SYNC_DIGEST, SYNC_PULL, SYNC_PROBE, SYNC_SERVE };

/* The progress of one stream. The first frames verify both sessions, and the client then sends its
 * request. In a digest exchange, both sides end by sending records. A stream is closed when both
 * sides have sent `done`, or from any state after an error or a timeout.
 *
 *     client   CONNECTING ──connected──▶ HELLO ──echo──▶ REQUESTED ──last entries──▶ SENDING
 *     server   HELLO ──first frame──▶ VERIFYING ──echo and request──▶ SENDING */
enum sync_state {
    SYNC_CONNECTING, /* client: waits for the TCP connection */
    /* The server waits for the first frame, which has the client's random challenge. The client
     * waits for the server to send that challenge back (the echo), together with a challenge of its
     * own. */
    SYNC_HELLO,
    /* Server: has sent a random challenge, and waits for the client to send it back (the echo). */
    SYNC_VERIFYING,
    SYNC_REQUESTED, /* client: has sent its request */
    SYNC_SENDING,   /* sends records */
};

#define ROOT_PAUSE_MS 250 /* the shortest pause between digest exchanges */
/* How many outgoing frames may wait on one stream while an earlier frame is being sent. A peer that
 * sends further requests while that many wait violates the protocol. */
#define SYNC_HELD_MAX 4

struct sync {
    bool used;
    uint32_t stream;
    enum sync_purpose purpose;
    enum sync_state state;
    struct gs_addr address;
    struct gs_id target; /* with SYNC_PROBE, the member that the ping is for */
    struct session_stream session;
    uint64_t since_ms, deadline_ms;
    /* Identifies the invite that the peer joined with (invites_hash()); 0: none. Until the first
     * frame has arrived, this is the invite of the member at the peer's address. */
    uint64_t invite;
    /* The peer's role. Until the peer is verified, this is the role of the member with the same IP
     * address. */
    enum role role;
    /* Short id of the limited member whose policy this exchange accepts (see gossip_open_from());
     * 0: none. */
    uint64_t donor;
    /* This node's address as the peer sees it. It is kept here until the peer has proven to be a
     * full node, and is then reported. */
    struct gs_addr seen_as;
    /* The peer has shown a full node's grant, signed under the mesh key `grant_key`. */
    bool has_full_peer;
    uint32_t grant_key;
    bool to_full;    /* opened to the address of a full member */
    bool is_current; /* one of its frames is being processed, so it must stay open */
    bool sending;    /* a frame is being sent */
    bool join;       /* opened to join the mesh */
    bool done_in;    /* the peer has sent everything */
    bool done_out;
    bool has_entries;        /* client: the first frame with the server's entries has arrived */
    bool peer_was_ready;     /* client: the server was ready when it began to list its records */
    uint64_t peer_floor_hlc; /* client: the floor that the server had at that time (floor.h) */
    /* Server: for each class, a mask of the buckets that differ and whose entries were not sent
     * yet. */
    uint64_t unlisted[WIRE_CLASSES];
    GS_VEC(uint64_t) queued; /* key hashes of records to send */
    size_t queued_at;
    /* The records to request from the peer. Each is identified by a note, which has the hashes of
     * its key and version. */
    char *pull;
    size_t pull_len;
    struct sync_frame { /* encrypted frames that wait until the frame before them is sent */
        char *bytes;
        size_t len;
    } held[SYNC_HELD_MAX];
    size_t held_count;
};

#define SYNCS_MAX (SYNC_OUT_MAX + 2 + SYNC_ACCEPTED_MAX + PROBE_STREAMS_MAX)

struct syncs {
    struct sync all[SYNCS_MAX];
    uint32_t next_stream;
    /* Since when the digest roots that peers send differ from ours; 0: they do not. */
    uint64_t differ_ms;
    uint64_t begun_ms;      /* when this node last began a digest exchange */
    uint64_t digest_due_ms; /* no digest exchange starts before this time */
    uint64_t seen_as_ms;    /* no GOSSIP_EVENT_SEEN_AS before this time */
    /* The current pause between exchanges. It grows while they fail to remove the difference. */
    uint64_t pause_ms;
    struct pulled_note {
        char note[WIRE_NOTE_BYTES];
        enum role by;
        uint64_t at_ms;
    } pulled
        /* Recent requests for records, indexed by a hash of the note, so that a record is not
         * requested from several peers at once. */
        [512];
};

void syncs_init(struct syncs *s);
void syncs_fini(struct syncs *s);
/* Start a digest exchange with the node at this address. GS_E_LIMIT: too many are in progress. */
gs_err sync_start(struct gossip *g, uint64_t now_ms, const struct gs_addr *to, bool join)
    GS_MUST_CHECK;
/* Starts a digest exchange with a node that has just sent a packet, and so is known to be up. To
 * make room, this may close attempts that are not connected yet. */
void sync_now(struct gossip *g, uint64_t now_ms, const struct gs_addr *to);
/* Call this when a stream to a full node has failed. It schedules the next comparison of digests
 * with a full node within COMPARE_AGAIN_MS. */
void sync_compare_soon(struct gossip *g, uint64_t now_ms);
/* Starts a digest exchange, but only if no other one is in progress. Use this for a member that is
 * probably dead. If its host is down, the attempt occupies one of the few streams until it times
 * out. */
void sync_contact(struct gossip *g, uint64_t now_ms, const struct gs_addr *to);
/* Call this with the digest roots (checksums over all members and records) that came with a peer's
 * probe. If they differ from ours, this starts an exchange with that peer, unless one is in
 * progress or the last one was too recent. */
void sync_roots(struct gossip *g, uint64_t now_ms, const struct gs_addr *peer,
                const uint64_t *roots);
void sync_with_donor(struct gossip *g, uint64_t now_ms, const struct member *m);
bool syncs_have_donor(const struct gossip *g);
/* Fetches over a stream the records that are too large for a datagram. `notes` identify those
 * records by the hashes of their keys and versions. */
void sync_pull(struct gossip *g, uint64_t now_ms, const struct gs_addr *from,
               struct gs_slice notes);
void sync_queue_record(struct sync *s, uint64_t key); /* queue one more record for the peer */
/* Opens a stream that pings the member at this address over TCP. Returns the stream, or 0 if there
 * are too many. */
uint32_t sync_probe(struct gossip *g, uint64_t now_ms, const struct gs_id *target,
                    const struct gs_addr *to);
void sync_abandon(struct gossip *g, uint32_t stream);
void syncs_close(struct gossip *g);          /* all streams */
bool syncs_are_idle(const struct gossip *g); /* no exchange is past its handshake */
/* Has the host at this address accepted a stream that is still open? */
bool syncs_are_connected(const struct gossip *g, const struct gs_addr *to);
void syncs_tick(struct gossip *g, uint64_t now_ms);
uint64_t syncs_deadline_ms(const struct gossip *g);
void syncs_check(const struct gossip *g);

/* ---- streams.c, for sync.c ---- */

struct sync *streams_find(struct gossip *g, uint32_t stream); /* NULL: closed */
/* Closes the stream from our side. The code that drives the sockets reports no further events for
 * it. */
void streams_finish(struct gossip *g, struct sync *s);
/* Like streams_finish(), after an error. If a probe used the stream, that probe is notified of the
 * failure. */
void streams_fail(struct gossip *g, uint64_t now_ms, struct sync *s);
void streams_progress(struct gossip *g, struct sync *s, uint64_t now_ms); /* extends its deadline */
/* May this accepted stream start an exchange? If too many are being served, this may close another
 * one to make room. */
bool streams_may_serve(struct gossip *g, uint64_t now_ms, const struct sync *s);
