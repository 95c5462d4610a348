/* core_view.h - gives the control thread a copy of the data in the gossip core that changes too
 * often for events, such as round trip times and counters. */
#pragma once

#include <gossamer/gossip_loop.h>

struct peers;

struct core_view_node {
    struct gs_id id;
    enum gossip_state state;
    bool restarting;
    uint32_t incarnation;
    uint64_t since_ms; /* wall clock: when it entered the state */
    uint32_t rtt_us;   /* 0: not measured */
};

struct core_view {
    struct gossip_call call;
    /* The fields below are valid when `done` is called, unless `stopped` is set. */
    struct gossip_counters counters;
    struct gossip_fill fill;
    uint64_t security_conflicts; /* in all sites; see core_view_is_security_conflict() */
    bool ready;
    uint32_t mesh; /* the mesh id; 0: none yet */
    size_t other_seeds;
    bool lacks_majority;
    /* This node has no policy, but the limited member `policy_source` has some; see
     * gossip_find_policy_source(). */
    bool has_policy_source;
    struct gs_id policy_source;
    struct gossip_quorum quorum;
    uint32_t incarnation;         /* of this node */
    bool restarting;              /* this node has announced a restart */
    struct core_view_node *nodes; /* other nodes, by id */
    size_t count;
    bool stopped;                      /* gossip has stopped, so there is no data */
    void (*done)(struct core_view *v); /* takes ownership of v */
};

/* Calls done once, possibly before this returns. */
void core_view_get(struct peers *peers, struct core_view *v, void (*done)(struct core_view *v));
/* `lost` has lost against a concurrent edit. Must an operator look at that? For a security policy
 * the later edit may be the careless one, so it matters unless both edits are equal, or are
 * only copies of an object that the Kubernetes API decides. */
bool core_view_is_security_conflict(const struct gossip_record *current,
                                    const struct gossip_record *lost);
/* Do the conflicts of this record no longer matter? An operator ends a conflict by choosing a
 * version, but cannot choose a deletion. So a deletion that has stood for a day counts as
 * chosen. */
bool core_view_is_settled(const struct gossip_record *current, uint64_t wall_ms);
void core_view_fini(struct core_view *v);
const struct core_view_node *core_view_find(const struct core_view *v, const struct gs_id *id);
