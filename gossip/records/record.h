/* record.h - holds all versions of one key: the current one, and a short history that includes the
 * edits that lost against a concurrent one (conflicts). */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/list.h>
#include <gossamer/limits/gossip.h>

#include "gossip/wire/wire.h"

struct version {            /* immutable; reference-counted and shared between threads */
    struct gossip_record r; /* slices point into `bytes` */
    _Atomic uint32_t refs;
    struct gs_slice lineage;
    char bytes[];
};

static inline uint32_t
version_tag(const struct gs_digest *hash)
{
    return (uint32_t)gs_get_be((const char *)hash->bytes, 4);
}

/* Makes a version from its canonical bytes, which are copied. Errors as for wire_read_record(). */
gs_err version_read(struct gs_slice bytes, struct version **out) GS_MUST_CHECK;
/* Makes a version from its fields, and computes its bytes and hash. Returns GS_E_LIMIT if it is too
 * large. */
gs_err version_make(const struct wire_record *w, struct version **out) GS_MUST_CHECK;
void version_ref(struct version *v);           /* any thread */
void version_free(struct version *v);          /* drops one reference; any thread */
size_t version_bytes(const struct version *v); /* size in memory */
/* Writes the lineage for a version that will replace v: the short hashes of v's ancestors, newest
 * first. Returns its length in bytes. */
size_t version_lineage(const struct version *v, char out[WIRE_TAG_BYTES * RECORD_LINEAGE_MAX]);
struct record;
/* Like version_lineage() of the current version, but for a write that resolves conflicts. The
 * lineage also lists the versions that lost, so they stop counting as conflicts. */
size_t record_lineage(const struct record *r, char out[WIRE_TAG_BYTES * RECORD_LINEAGE_MAX]);

struct record_former {
    struct version *v;
    bool conflict; /* it is an edit that lost: no known version descends from it */
};

/* How far news about a record or a member has spread: see ../sync/rumor.h. */
struct rumor {
    struct gs_list link; /* in one of the queues of struct rumors, while it is being spread */
    uint8_t sends;       /* How many more packets will carry this news. */
    uint8_t duplicates;  /* how often other nodes have sent it to us */
};

static inline void
rumor_init(struct rumor *r)
{
    *r = (struct rumor){ 0 };
    gs_list_init(&r->link);
}

struct record {
    struct version *current;                         /* never NULL in the store */
    struct record_former former[RECORD_HISTORY_MAX]; /* highest version first */
    unsigned former_count;
    struct gs_list changed; /* in records.changed until its event is delivered */
    struct gs_list unsent;  /* in records.unsent until it becomes a rumor */
    struct rumor rumor;
    /* A hash of the class, the owner and the key, which identifies the record in digests. */
    uint64_t key_hash;
    /* The record counts in the store's digests. That is true for all records except doubtful
     * policy, and tombstones of nodes that are about to be removed. */
    bool in_digests;
    /* These two fields are used only if the record lists the objects (members) of a transaction.
     * Such a list is needed as long as one of its members is still the current version of its key.
     * The witness is a member for which that was true at the last check. The fields locate the
     * witness's key within the list's value. */
    uint16_t witness_len;
    uint32_t witness_at;
    uint64_t dead_since_ms; /* when the current tombstone was stored here */
};

/* Is r policy that may have been deleted, and that no peer must get? See ../sync/floor.h. */
static inline bool
record_is_doubtful(const struct record *r)
{
    return r->current->r.class == GOSSIP_OPERATOR && !r->in_digests;
}

enum gossip_merged {
    GOSSIP_NEWS,  /* it is now the current version: spread it */
    GOSSIP_STALE, /* the current version is the same or descends from it */
    /* It lost against a current version whose writer had not seen it. It is kept in the history,
     * and listed as a conflict. */
    GOSSIP_CONFLICT,
    /* The version's generation is too high, so nothing was changed. An event reports the version
     * and its sender. */
    GOSSIP_REFUSED,
};

enum record_origin { RECORD_FROM_HERE, RECORD_FROM_PEER, RECORD_FROM_DISK };

struct record_merged {
    enum gossip_merged outcome;
    struct gs_version lost; /* the version that lost a concurrent write; generation 0: none */
    size_t bytes_added, bytes_freed;
};

struct record *record_new(struct version *current); /* takes ownership */
/* Returns the hash that this record adds to the digest. It covers the current version and all
 * conflicts, so that digest exchanges bring the conflicts to every node. */
uint64_t record_digest(const struct record *r);
/* Returns the hash of r's class, owner and key, for record.key_hash. */
uint64_t record_key_hash(const struct gossip_record *r);
void record_free(struct record *r);
/* Merge another version of the key; takes ownership. The current version and the set of conflicts
 * do not depend on the order of arrival, unless there are more than RECORD_HISTORY_MAX versions. */
struct record_merged record_merge(struct record *r, struct version *v, enum record_origin origin);
/* Returns the number of former versions that are not conflicts. They are not part of the digest, so
 * each node may drop them when it needs room. */
unsigned record_history(const struct record *r);
/* Drops the oldest version in the record's history that is not a conflict (an edit that lost
 * against a concurrent one). Returns the bytes freed. */
size_t record_drop_oldest(struct record *r);
void record_check(const struct record *r);
