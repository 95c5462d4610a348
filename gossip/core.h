/* core.h - defines struct gossip, which holds all the state of one gossip core, and the helpers
 * that several of its parts use. Include this only in files of the core. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/rng.h>

#include "gossip/lag.h"
#include "gossip/members/admission.h"
#include "gossip/members/clone.h"
#include "gossip/sync/mesh_id.h"
#include "gossip/sync/seeds.h"
#include "gossip/members/self.h"
#include "gossip/wire/session.h"
#include "gossip/members/member.h"
#include "gossip/transmit.h"
#include "gossip/members/probe.h"
#include "gossip/records/records.h"
#include "gossip/members/revocation.h"
#include "gossip/roles/hints.h"
#include "gossip/roles/invites.h"
#include "gossip/roles/senders.h"
#include "gossip/sync/rumor.h"
#include "gossip/sync/readiness.h"
#include "gossip/sync/sync.h"

struct gossip {
    struct gs_id self;
    struct gs_slice name, meta; /* owned copies */
    struct gs_addr address;
    struct gs_rng rng; /* for choices that other nodes may predict without harm */
    /* Seeds hash functions; it is secret, so that no peer can choose the bucket of its input. */
    uint64_t hash_key;
    struct gossip_tuning tuning; /* defaults filled in */
    struct sessions *sessions; /* NULL if the core has no address, and so is only a record store */
    struct records records;
    struct members members;
    struct probes probes;
    struct lag lag;
    struct rumors rumors;
    struct revocation revocation;
    struct syncs syncs;
    struct readiness readiness;
    struct seeds seeds;
    struct mesh_id mesh;
    struct self own;
    struct clone clone;
    struct admission admission;
    struct senders senders;
    struct invites invites;
    struct hints hints;
    /* How much this node's own writes of policy have added to the store since the part that all
     * writers share became full (see quota.c). */
    struct quota_use quota;
    struct outbox outbox;
    /* While this node leaves, the time at which it stops sending; 0 once that has passed. */
    uint64_t left_ms;
    /* While this node restarts, the time at which it stops announcing that; 0 once that has
     * passed. */
    uint64_t restart_ms;
    /* The time in microseconds from gossip_clock_us(), for measuring round trips; 0: the caller
     * supplies none. */
    uint64_t now_us;
    struct gossip_counters n; /* counters that are not kept elsewhere */
};

enum source_kind {
    SOURCE_DATAGRAM,
    SOURCE_ACCEPTED, /* a stream that the peer opened */
    SOURCE_OPENED,   /* a stream that this node opened */
};

/* Describes who sent a packet and how it arrived. The sender's session is already verified. */
struct source {
    enum source_kind kind;
    struct gs_addr address;
    uint64_t sender; /* the sender's short id: the first 8 bytes of its node id */
    uint32_t key;    /* id of the mesh key that encrypted the packet */
    enum role role;
    uint32_t grant_key; /* id of the mesh key under which the sender's grant was signed */
    bool is_new;        /* this packet made the sender a member */
    bool is_surplus;    /* the sender was not admitted, because its invite has no room */
    /* The sender is a limited node whose policy an operator has chosen to trust: see
     * gossip_open_from(). */
    bool is_donor;
};

static inline bool
gossip_is_limited(const struct gossip *g)
{
    return terms_are_limited(&g->senders.terms);
}

/* Is this node or any member limited, which means that it has joined with an invite and is only
 * partly trusted? */
static inline bool
gossip_has_limited(const struct gossip *g)
{
    return gossip_is_limited(g) || g->members.limited > 0;
}

/* Returns a hash of the name of the invite in these terms, or 0 if they are those of a full
 * node. */
static inline uint64_t
invites_hash(const struct gossip *g, const struct terms *t)
{
    return terms_are_limited(t) ? gs_hash(t->name.ptr, t->name.len, g->hash_key) | 1 : 0;
}

/* Returns the slot for this id in a small hash table of the nodes that this node has refused to
 * admit. While the slot holds a node's short id, this node ignores that node's records and the
 * claims about it (see merge.c). */
static inline uint64_t *
invites_refusal_of(struct gossip *g, const struct gs_id *id)
{
    return &g->invites.refused[gs_hash(id, sizeof(*id), g->hash_key) % INVITE_REFUSED];
}

static inline bool
same_host(const struct gs_addr *a, const struct gs_addr *b)
{
    struct gs_addr host = *a;

    host.port = b->port;
    return gs_addr_eq(&host, b);
}

/* Is this packet part of the first download of a starting node? A node that is not ready yet
 * fetches all members and records from a peer that it has chosen, so rate limits and quotas do not
 * apply to that download. */
static inline bool
source_is_initial(const struct gossip *g, const struct source *from)
{
    return from->kind == SOURCE_OPENED && !g->readiness.ready &&
           (from->role == ROLE_FULL || from->is_donor);
}

/* Writes the three digest roots: checksums over all members, all policy, and all records about
 * nodes. Two nodes with equal roots have the same state. */
static inline void
gossip_roots(const struct gossip *g, uint64_t roots[WIRE_CLASSES])
{
    roots[0] = g->members.root;
    roots[GOSSIP_OPERATOR] = g->records.store.roots[GOSSIP_OPERATOR];
    roots[GOSSIP_OWNER] = g->records.store.roots[GOSSIP_OWNER];
}

/* The flags of all packets that this node sends. */
static inline uint32_t
gossip_flags(const struct gossip *g)
{
    uint32_t flags = 0;

    if (g->readiness.ready)
        flags |= WIRE_READY;
    if (g->readiness.lost)
        flags |= WIRE_LOST;
    if (g->records.store.roots[GOSSIP_OPERATOR] != 0)
        flags |= WIRE_POLICY;
    return flags;
}

/* merge.c: merge a record from a trusted sender. False: the record was refused. */
bool gossip_merge_record(struct gossip *g, uint64_t now_ms, uint64_t wall_ms,
                         const struct source *from, struct gs_slice bytes);
/* gossip.c: process the claims and records of a packet from a verified session. */
void gossip_process(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct source *from,
                    const struct wire_packet *p);
