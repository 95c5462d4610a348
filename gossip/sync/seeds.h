/* seeds.h - finds peers: at the seeds, at the addresses of known members, and where packets come
 * from. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/limits/gossip.h>

struct source;

#define SEEDS_RETRY_MS 50 /* the first pause between attempts to join */

struct seed {
    struct gs_addr address; /* family 0: a name that is not resolved */
    uint64_t node;          /* short id of the node that last responded there; 0: none has */
    uint64_t datagram_ms;   /* when the last datagram came from this address; 0: never */
    /* This address is known not to belong to this machine. See gossip_set_seed_remote(). */
    bool is_remote;
    /* How long this seed has kept the last stream waiting, and the time before which it is not
     * contacted again. Both count only while this node is not ready. See seeds_waited(). */
    uint64_t wait_ms, quiet_ms;
};

struct seeds {
    struct seed items[GOSSIP_SEEDS_MAX];
    size_t count;
    /* How many different nodes the seeds belong to at most (see gossip_set_seed_nodes()); 0: each
     * seed is another node. */
    size_t nodes;
    /* The seeds are contacted in turn. These counters select the seed in `items` to which the next
     * stream is opened, and the seed that gets the next knock (a datagram that asks it to
     * respond). */
    size_t stream_at, knock_at;
    uint64_t retry_ms; /* when to contact peers again */
    uint64_t backoff_ms;
    /* A datagram from a node that is not a live member may start an exchange with that node, but
     * not before this time. */
    uint64_t follow_ms;
};

/* Contact seeds and former members at the next tick, and reset the pause between attempts to its
 * minimum. */
void seeds_retry(struct gossip *g, uint64_t now_ms);
/* Call this for each packet of a verified session. Also call it when a datagram that this process
 * sent to a seed (a knock) arrives at this process itself. It records which node is at the seed's
 * address, and may start an exchange with the sender. */
void seeds_heard(struct gossip *g, uint64_t now_ms, const struct source *from);
/* Call this when a stream for joining, which the host at `address` has accepted, makes progress or
 * fails after waited_ms. It does nothing unless that address is a seed. */
void seeds_waited(struct gossip *g, uint64_t now_ms, const struct gs_addr *address,
                  uint64_t waited_ms);
/* Returns how long the seed at `address` has kept this node waiting. It is 0 for other addresses,
 * and once this node is ready. */
uint64_t seeds_wait_ms(const struct gossip *g, const struct gs_addr *address);
bool seeds_all_responded(const struct gossip *g);
/* Contacts seeds and former members. It is due at seeds.retry_ms. */
void seeds_tick(struct gossip *g, uint64_t now_ms);
