/* member.h - declares the table of the mesh's members, and how claims about them are merged.
 *
 * A claim is what one node reports about another: alive, suspect, dead or left. Claims are ordered
 * by (boot, incarnation, state). A boot is one start of a process. The incarnation is a counter
 * that only the node itself raises, for example to refute a suspicion. A member's name and address
 * are not in claims, but in an ordinary record of kind GOSSIP_KIND_NODE. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/rng.h>

#include "gossip/members/forgotten.h"
#include "gossip/members/shares.h"
#include "gossip/records/quota.h"
#include "gossip/records/record.h"
#include "gossip/sync/rumor.h"

/* The highest incarnation number. A node raises its incarnation to refute a suspicion, but never
 * this far. So the state LEFT at this incarnation is free for a special meaning: an operator has
 * removed the member. */
#define INCARNATION_MAX (UINT32_MAX / 2)

#define REAP_EVERY_MS 60000 /* how often the table is searched for members to remove */

struct suspicion { /* exists while a member is in state SUSPECT */
    uint64_t since_ms, deadline_ms;
    struct gs_id accusers[SUSPECT_CONFIRMATIONS + 1];
    unsigned count;
};

/* The fields of a member that scans of the whole table read. The others are in *cold. */
struct member_hot {
    uint64_t boot;
    uint64_t since_ms;
    uint32_t incarnation;
    uint8_t state;      /* enum gossip_state */
    uint8_t has_record; /* its record is known, so it has an address and a name */
    uint8_t audits;     /* how many pings admission.c has sent to it without a response */
    uint8_t limited;    /* it is a limited node: its record has the terms of an invite */
    struct member *cold;
};
_Static_assert(sizeof(struct member_hot) <= 32, "keep it small: one per member, scanned often");

struct member {
    struct gs_id id;
    uint32_t at;            /* index in members.items */
    struct version *record; /* its own record, reference-counted; NULL if unknown */
    struct gs_addr address;
    struct gs_slice name, meta; /* point into *record */
    /* The member's public key, which points into *record. It is NULL if the record has no key, or
     * one that does not match the member's id. */
    const uint8_t *public_key;
    /* The grant in *record; empty if the record has none that can be read. */
    struct gs_slice grant;
    struct terms terms; /* the terms in that grant */
    uint32_t grant_key; /* id of the mesh key under which the grant was signed */
    /* The state that all members of its invite have in common; NULL for a full node. */
    struct share *share;
    struct quota_use stored; /* how much its records add to share->stored */
    enum { GRANT_UNCHECKED, GRANT_VALID, GRANT_FORGED } verdict;
    /* Token buckets that limit the work that this member can cause: checking its reports
     * (hints_ms), serving its requests for records (pulls_ms), and verifying its grants
     * (grants_ms). Each field holds the time at which its bucket is full again. */
    uint64_t hints_ms, pulls_ms, grants_ms;
    /* When a limited node reports on this member, this node checks the report, and then ignores
     * further reports of the same kind until the time stored here. Index 0 is for reports that the
     * member is alive, and index 1 for all other reports. */
    uint64_t quiet_ms[2];
    /* How much of its quota for records this member has used. direct_quota is for records that came
     * from its own address (see quota.c). */
    struct quota_use quota, direct_quota;
    uint64_t renew_ms; /* when direct_quota is reset */
    /* Smoothed round trip time and its variation (RFC 6298); 0: not measured. */
    uint32_t srtt_us, rttvar_us;
    uint8_t reported_state; /* The member's state in the last event that was delivered about it. */
    /* The index plus 1 of the account that paid a token when this member was added (admission.c).
     * It is 0 if there is no token to refund. */
    uint8_t account;
    bool proven;        /* it has responded to this process */
    bool had_left;      /* the state file lists it as left; used only while its state is UNKNOWN */
    bool had_gone;      /* the same for a member that it lists as left or dead */
    bool predates_mesh; /* it was a member before this node adopted its mesh id */
    bool in_round;      /* it has a turn in the current round of probes */
    /* quota.c has pinged this member once, because a response sets `proven` and so gives it a
     * larger quota. */
    bool asked;
    bool removing;        /* it will be removed as soon as its FORGOTTEN event was delivered */
    bool failed_in_grace; /* a probe failed during its grace period */
    /* The end of the grace period, in which a restarting member is not suspected. It is 0 if this
     * boot has not had one yet. */
    uint64_t grace_ms;
    uint64_t acked_ms; /* when it last sent an ack by UDP; 0: never */
    /* Until this time, a "port unreachable" error for a datagram to the member is ignored, because
     * the member has just responded over TCP. */
    uint64_t tcp_only_ms;
    uint64_t key_notice_ms;      /* no GOSSIP_EVENT_UNKNOWN_KEY before this time */
    struct suspicion *suspicion; /* set only while it is in state SUSPECT */
    struct gs_list suspect;      /* in members.suspects */
    struct gs_list restart;      /* in members.restarts during its grace period */
    struct gs_list changed;      /* in members.changed until its event is delivered */
    struct rumor rumor;
};

struct members {
    struct member_hot *items; /* sorted by id */
    size_t count, cap;
    size_t by_state[GOSSIP_LEFT + 1];
    size_t limited; /* number of limited members, in any state */
    struct shares shares;
    struct gs_list suspects, restarts, changed;
    uint64_t root; /* sum of member_digest() over all members and this node */
    struct forgotten forgotten;
    uint64_t reap_ms;   /* when to look for members to remove */
    uint64_t reaped_ms; /* The approximate time at which a member was last queued for removal. */
    /* When the members that are only known from disk are declared dead; 0: not planned yet. */
    uint64_t missing_ms;
    /* Finding the sender of a packet that is encrypted with an unknown key can take a search of the
     * whole table. To limit that work, no such search is made before this time. */
    uint64_t key_search_ms;
    /* The state of this node, which has no entry in `items`. */
    uint32_t incarnation;
    bool leaving;
    bool restarting; /* a new process will replace this one */
};

void members_init(struct members *t, uint64_t seed);
void members_fini(struct members *t);
struct member *members_find(const struct members *t, const struct gs_id *id); /* or NULL */
/* Finds a member by its short id, the first 8 bytes of its id, which packet headers carry. Returns
 * NULL if there is none. */
struct member *members_find_short_id(const struct members *t, uint64_t prefix);
/* Returns the live member at this address, or NULL. Members at that address that are not live are
 * ignored. A full member is preferred to a limited one, because a limited node can announce any
 * address. */
struct member *members_at_address(const struct members *t, const struct gs_addr *address);
static inline struct member_hot *
member_hot(const struct members *t, const struct member *m)
{
    return &t->items[m->at];
}
/* Alive or suspected, with a known address. */
bool member_is_live(const struct members *t, const struct member *m);
size_t members_live(const struct members *t);
/* Counts the live members, but counts all nodes that joined with one invite as one. The members of
 * this node's own invite each count (see shares.h). */
size_t members_live_shares(const struct members *t);
/* Begins a pass over the table in which all nodes that joined with one invite count as one. In that
 * pass, members_is_drawn() is true for only one live member of each invite. It is also true for
 * every live full node, and for every live member of this node's own invite. With `rng`, the one
 * member of each invite is chosen at random. With NULL, the members take turns from pass to
 * pass. */
void members_draw(struct members *t, struct gs_rng *rng);
/* Is this member one of those that members_draw() has chosen? Call it exactly once for each member
 * in a pass, because each call advances a counter of the member's invite. */
bool members_is_drawn(const struct member_hot *h);
/* Picks up to `max` different live members at random, and returns their number. `max` is at most
 * PICK_MAX. `other` is never picked, and may be NULL. Several members of one invite are picked only
 * if there are too few full nodes and other invites. */
#define PICK_MAX 16
size_t members_pick(struct gossip *g, const struct member *other, struct member **out, size_t max);
/* Like members_pick(), but picks only full members. */
size_t members_pick_fulls(struct gossip *g, const struct member *other, struct member **out,
                          size_t max);
/* Returns a random live full member, or NULL if there is none. */
struct member *members_pick_full(struct gossip *g);
/* Does a full member have this address? It may be in any state. */
bool members_full_at(const struct members *t, const struct gs_addr *address);
/* Sets the member's fields that come from the grant in its record. */
void members_set_grant(struct gossip *g, struct member *m, struct gs_slice bytes);

static inline bool
member_is_presumed_alive(const struct member_hot *h)
{
    return gossip_is_live(h->state);
}

/* Has an operator removed the member with gossip_forget()? The member's records are then dropped,
 * but its entry stays in the table for a day. So nodes that were down or unreachable at the time
 * still get the news of the removal. */
static inline bool
member_is_dismissed(const struct member_hot *h)
{
    return h->state == GOSSIP_LEFT && h->incarnation == INCARNATION_MAX;
}

/* Adds a member with this id to the table, and returns it. The id must not be in the table yet. */
struct member *members_add(struct gossip *g, uint64_t now_ms, const struct gs_id *id);
/* Queues an event; does nothing if one is queued already. */
void members_enqueue(struct members *t, struct member *m);
/* Queues the member's FORGOTTEN event. The member is removed once that event has been delivered. */
void members_remove_soon(struct members *t, struct member *m);
/* Returns the member's boot number, which rises with each start of its process. That is the higher
 * of the number in its state and the number in its node record. The member must have a record. */
uint64_t members_last_boot(const struct member_hot *h);
void members_schedule_reap(struct members *t, uint64_t now_ms);
/* Removes the member and all its records. Call only after its FORGOTTEN event. */
void members_remove(struct gossip *g, struct member *m);
struct wire_claim member_claim(const struct gossip *g, const struct member *m);
struct wire_claim member_own_claim(const struct gossip *g);
/* Returns the hash that a claim adds to the digest of all members. A suspicion is temporary, so it
 * counts as alive. */
uint64_t member_digest(const struct gs_id *id, uint64_t boot, uint32_t incarnation,
                       enum gossip_state s);
/* Adds the hash of this node's own claim to members.root, the digest of all members. */
void members_add_self(struct gossip *g);
void members_replace_self(struct gossip *g, uint64_t former_boot, uint32_t former_incarnation);
void members_check(const struct gossip *g);

/* ---- member.c ---- */

enum member_merged {
    MEMBER_NEWS,  /* the claim is new: spread it */
    MEMBER_STALE, /* known or outdated */
    MEMBER_LIMIT, /* a new member that was not admitted */
};

/* Merges a claim about a member, or about this node. If a claim that a live member is dead arrives
 * over a stream (in a digest exchange), the member is only suspected. */
enum member_merged member_merge(struct gossip *g, uint64_t now_ms, const struct wire_claim *c,
                                const struct source *from);
/* Records that an operator has removed a member that is not in the table. A new or restarted node
 * needs that too, because a peer that was away would otherwise bring the member back as dead. */
void member_add_dismissed(struct gossip *g, uint64_t now_ms, const struct wire_claim *c);
/* These change a member's state because of what this node has observed itself. */
void member_suspect(struct gossip *g, uint64_t now_ms, struct member *m);
/* A member from the state file has not responded: it becomes DEAD, or LEFT if it had left. */
void member_missing(struct gossip *g, uint64_t now_ms, struct member *m);
void member_dead(struct gossip *g, uint64_t now_ms, struct member *m);
/* Pings a few dead members, in case they are back. Call once in each probe period. */
void members_contact_dead(struct gossip *g, uint64_t now_ms, uint64_t period_ms);
/* Removes the member from this node's table, without reporting that to other nodes. */
void member_evict(struct gossip *g, uint64_t now_ms, struct member *m);
/* Records that `accuser` has failed to reach this member too. If the member is suspected and the
 * accuser is a new one, this shortens the time until the member is declared dead. It starts no
 * rumor. */
void member_confirm(struct gossip *g, uint64_t now_ms, struct member *m,
                    const struct gs_id *accuser);
/* Call this when a probe of the member has failed. Returns true if the member is restarting, in
 * which case the caller must not count the failure yet. The failure is then remembered, and handled
 * when the member's grace period ends. */
bool member_defer_failure(struct member *m);
/* Call when a packet of the member has arrived. If it is restarting, this extends its grace
 * period. */
void member_heard(struct member *m, uint64_t now_ms);
/* Call when the grace period of a restarting member has run out. */
void member_end_grace(struct gossip *g, uint64_t now_ms, struct member *m);
/* Does the public key in a node record match the id? */
bool member_key_matches(const struct wire_node *n, const struct gs_id *id);
/* Call when the node record of a member (its name, address and grant) is new or has changed. */
void member_on_record(struct gossip *g, uint64_t now_ms, const struct record *r);
struct gossip_node member_node(const struct gossip *g, const struct member *m);
void member_rtt(struct member *m, uint32_t sample_us);

/* ---- lifetime.c ---- */

/* Handles expired suspicions and grace periods, and removes old dead members. */
void members_tick(struct gossip *g, uint64_t now_ms);
uint64_t members_deadline_ms(const struct gossip *g);
/* This process was stalled for late_ms: extends all suspicions and grace periods by that time. */
void members_stalled(struct gossip *g, uint64_t late_ms);
/* Reports a packet that was encrypted with a key that this node lacks. `sender` is the short id in
 * its header, which is not authenticated. */
void members_unknown_key(struct gossip *g, uint64_t now_ms, const struct gs_addr *from,
                         uint64_t sender);
bool members_next_event(struct gossip *g, struct gossip_event *out);
