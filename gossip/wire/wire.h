/* wire.h - encodes and decodes records and packets as msgpack maps. Their fields are listed in
 * wire.def. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/cursor.h>
#include <gossamer/gossip.h>

/* Record kinds that are internal to gossip/. */
/* A record of class GOSSIP_OPERATOR that lists the records that one transaction wrote. */
#define GOSSIP_KIND_TRANSACTION 1
/* A record of class GOSSIP_OWNER with the key "node", which has the name and address of a node. */
#define GOSSIP_KIND_NODE 2

/* A version lists its ancestors by this many bytes from the start of their hashes. That is enough
 * to tell 32 ancestors apart. */
#define WIRE_TAG_BYTES 4

/* A decoded record. Slices point into its bytes. */
struct wire_record {
    /* The fields of the record. wire_read_record() does not set r.hash, r.bytes and r.source. */
    struct gossip_record r;
    /* The short hashes of the versions that came before the one that this record replaced
     * (r.replaced), newest first. */
    struct gs_slice lineage;
};

/* Appends to out. Fails only if out is full. */
gs_err wire_put_record(struct gs_buf *out, const struct wire_record *w) GS_MUST_CHECK;
/* Decodes a whole record, or fails without a partial result. Returns GS_E_MALFORMED if the bytes
 * are not canonical, or a field is missing or out of range. Returns GS_E_LIMIT if a limit of
 * limits/gossip.h is exceeded. */
gs_err wire_read_record(struct gs_slice bytes, struct wire_record *out) GS_MUST_CHECK;

gs_err wire_put_members(struct gs_buf *out, const struct gossip_member *m, size_t count)
    GS_MUST_CHECK;
/* Decodes the list of the records that one transaction wrote, which may have at most `max` items.
 * The keys in `out` point into `bytes`. */
gs_err wire_read_members(struct gs_slice bytes, struct gossip_member *out, size_t max,
                         size_t *count) GS_MUST_CHECK;

/* ---- the value of a node's record ---- */

struct wire_node {
    struct gs_slice name; /* The node's name, of 1 to GOSSIP_NAME_MAX bytes. */
    /* Encoded as 4 or 16 bytes of IP address and 2 bytes of port, in network order. */
    struct gs_addr address;
    struct gs_slice meta;      /* The node's metadata, of 0 to GOSSIP_META_MAX bytes. */
    const uint8_t *public_key; /* NULL: absent */
    /* The signed statement of which process wrote this record (see clone.h); empty: absent. */
    struct gs_slice proof;
    /* The signed statement of what this node may do (see grant.h); empty: absent. */
    struct gs_slice grant;
};

gs_err wire_put_node(struct gs_buf *out, const struct wire_node *n) GS_MUST_CHECK;
gs_err wire_read_node(struct gs_slice bytes, struct wire_node *out) GS_MUST_CHECK;

/* ---- packets: the body of a datagram or of a frame ----
 *
 * One map. All fields are optional. Lists of fixed-size items are binary strings of big endian
 * numbers, which are smaller than msgpack arrays. Unknown fields are ignored. */

/* The fields of a claim, in bytes: id 16, state 1, boot 8, incarnation 4, accuser 16. */
#define WIRE_CLAIM_BYTES 45
#define WIRE_MARK_BYTES 2 /* A mark is the index of a claim whose node has announced a restart. */
#define WIRE_AGE_BYTES 4  /* How long a member has been dead or left, in seconds. */
/* An entry describes one record in a digest exchange. It has 8 bytes of the key's hash and 8 bytes
 * of the version's hash. */
#define WIRE_ENTRY_BYTES 16
/* A note announces or requests one record. It has 8 bytes of the key's hash and 4 bytes of the
 * version's hash. */
#define WIRE_NOTE_BYTES 12
/* The number of digests: one of the members, one of the operators' records (policy), and one of the
 * records that nodes write about themselves. Each has its own root. */
#define WIRE_CLASSES 3

struct wire_claim { /* what one node claims about another */
    struct gs_id id;
    enum gossip_state state; /* ALIVE..LEFT */
    /* The node's boot number, which rises with each start of its process; at least 1. */
    uint64_t boot;
    uint32_t incarnation;
    struct gs_id accuser; /* the node that suspects it; zero unless SUSPECT or DEAD */
    bool restarting;      /* The node is ALIVE, and has announced that it is about to restart. */
    uint32_t age_s;       /* how long it has been DEAD or LEFT */
};

struct wire_entry {
    uint64_t key, version;
};

/* SWIM's message types. */
enum wire_probe_type {
    WIRE_PING = 1,    /* are you `target`? respond with an ACK */
    WIRE_ACK,         /* response to a ping */
    WIRE_PING_REQ,    /* ping `target` at `address`; respond with ACK, NACK or UNREACHABLE */
    WIRE_NACK,        /* the target did not respond in time */
    WIRE_UNREACHABLE, /* the target's host reported "port unreachable" */
};

struct wire_probe {
    enum wire_probe_type type; /* 0: none */
    uint32_t sequence;
    /* Used by PING and PING_REQ. A PING carries only the first 8 bytes, so the rest is read as
     * zero. */
    struct gs_id target;
    struct gs_addr address; /* used only by PING_REQ */
};

enum {                  /* wire_packet.flags */
       WIRE_READY = 1,  /* the sender is ready: it has the mesh's policy */
       WIRE_POLICY = 2, /* the sender has any policy */
       WIRE_DONE = 4,   /* stream: this side has sent everything */
       WIRE_BUSY = 8,   /* stream: too many exchanges, try again later */
       /* Some of the announced records do not fit into a datagram, so the receiver must pull them
        * over a stream. */
       WIRE_LARGE = 16,
       WIRE_KNOCK = 32, /* sent to a seed: whichever node has this address should respond */
       WIRE_LOST = 64,  /* the sender has lost its policy, and waits for a ready peer */
       /* On a stream, the server sets this if it has more entries (hashes of records) to list than
        * fit into the frame. The client sets it to ask for them. */
       WIRE_MORE = 128,
       WIRE_ASK_CLAIM = 256, /* respond with your own claim, and your digest roots */
       /* Respond with your own claim, your digest roots and your node record. */
       WIRE_ASK_RECORD = 512,
       WIRE_INVITE_FULL = 1024, /* stream: the client is refused, because its invite has no room */
};

/* The highest byte of the flags is the sender's lag (lag.h), in units of WIRE_LAG_UNIT_MS. */
#define WIRE_LAG_SHIFT 24
#define WIRE_LAG_UNIT_MS 32

/* A decoded packet. Its lists stay binary strings of fixed-size items; wire_next_claim() decodes
 * the claims. */
struct wire_packet {
    uint64_t challenge, echo;  /* 0: absent */
    const uint8_t *public_key; /* of the sender; NULL: absent */
    struct wire_probe probe;
    uint32_t flags;
    bool has_roots;
    uint64_t roots[WIRE_CLASSES];
    struct gs_slice claims; /* n x WIRE_CLAIM_BYTES */
    struct gs_slice marks;  /* n x WIRE_MARK_BYTES: which claims are about restarting nodes */
    /* N x WIRE_AGE_BYTES: for each claim that a node is dead or has left, how many seconds ago that
     * happened. The list may also be empty. */
    struct gs_slice ages;
    struct gs_slice announce; /* n x WIRE_NOTE_BYTES: records that the sender has */
    /* N x WIRE_NOTE_BYTES: the records that the receiver is asked to send. Only the hash of the key
     * in each note is used, and the hash of the version is ignored. */
    struct gs_slice pull;
    /* canonical bytes of each record; on the wire, an array of binary strings */
    const struct gs_slice *records;
    size_t record_count;
    /* The following fields are used only on streams. */
    struct gs_addr seen_as; /* the receiver's address as the sender sees it; family 0: absent */
    uint64_t floor_hlc;     /* the sender's floor (../sync/floor.h); 0: absent */
    /* The sender's digest: an 8-byte sum for each of the DIGEST_BUCKETS buckets of each class.
     * Empty if absent. */
    struct gs_slice buckets;
    /* For each class, a bit mask of the digest buckets whose records are all listed in `entries`.
     * It is valid only if has_masks is set. */
    uint64_t masks[WIRE_CLASSES];
    bool has_masks;
    /* For each class, n x WIRE_ENTRY_BYTES: one entry for each record, with the hashes of its key
     * and version. The list for members (class 0) is always empty, because members are listed in
     * `claims` instead. */
    struct gs_slice entries[WIRE_CLASSES];
    /* Padding, whose content the receiver ignores. It makes a request longer, because the response
     * to an unverified sender may not be much longer than the request. */
    struct gs_slice pad;
};

#define WIRE_PACKET_RECORDS_MAX 1024

/* Appends to out. GS_E_LIMIT: it does not fit. */
gs_err wire_put_packet(struct gs_buf *out, const struct wire_packet *p) GS_MUST_CHECK;
/* Decodes a whole packet, or fails without a partial result. For example, one malformed claim makes
 * the whole packet malformed. The slices in *out point into `bytes`. The list of records is stored
 * in `records`, which needs room for WIRE_PACKET_RECORDS_MAX items. */
gs_err wire_read_packet(struct gs_slice bytes, struct wire_packet *out, struct gs_slice *records)
    GS_MUST_CHECK;

/* ---- wire_claim.c: claims and integers ---- */

void wire_put_claim(char out[WIRE_CLAIM_BYTES], const struct wire_claim *c);
void wire_put_mark(char out[WIRE_MARK_BYTES], size_t claim);

/* The three lists that encode the claims of a packet, while they are being built. */
struct wire_claims {
    char *claims, *marks, *ages;
    size_t most, count, mark_count, age_count;
};

void wire_claims_init(struct wire_claims *l, size_t most);
void wire_claims_fini(struct wire_claims *l);
void wire_claims_put(struct wire_claims *l, const struct wire_claim *c);
/* Makes the lists in l the claims, marks and ages of the packet, which borrows them. */
void wire_claims_give(const struct wire_claims *l, struct wire_packet *p);

struct wire_claim_at {
    size_t claim, mark, age;
};

/* Gets the next claim of the packet, or returns false if there are no more. Use it like this:
 *
 *   for (struct wire_claim_at at = { 0 }; wire_next_claim(p, &at, &c);) */
bool wire_next_claim(const struct wire_packet *p, struct wire_claim_at *at, struct wire_claim *out);
/* Validates the claims of a packet. All values must be in range, each restart mark must refer to an
 * ALIVE claim, and the list of ages must be empty or have one item for each DEAD or LEFT claim. */
bool wire_claims_are_sound(const struct wire_packet *p);
