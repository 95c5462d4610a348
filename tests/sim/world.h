/* world.h - one run of the simulator: hosts, network, faults and checks.
 *
 *      scenario.c, chaos.c ──▶ fault.c, operator.c ──▶ host.c ◀──▶ the core (gossip.h)
 *                                                        │  ▲
 *                                    actions of the core ▼  │ input
 *                                                       net.c ◀──▶ queue.c
 *
 *      host.c after every step, and at the end ──▶ oracle.c, rest.c, ledger.c
 *
 * A run depends only on its options: no code here reads a clock, compares addresses in memory or
 * depends on the order of a hash table. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/rng.h>
#include <gossamer/crypto.h>

#include "tests/sim/fault.h"
#include "tests/sim/host.h"
#include "tests/sim/ledger.h"
#include "tests/sim/net.h"
#include "tests/sim/operator.h"
#include "tests/sim/oracle.h"
#include "tests/sim/queue.h"
#include "tests/sim/races.h"
#include "tests/sim/tcp.h"
#include "tests/sim/trace.h"
#include "tests/sim/watch.h"

#define SIM_MS UINT64_C(1000000)
#define SIM_S UINT64_C(1000000000)
#define SIM_WALL_MS UINT64_C(1732000000000) /* what correct clocks show at the start */
#define SIM_HOSTS_MAX 16384
#define SIM_PORT 4190

struct scenario;

struct world_options {
    const struct scenario *scenario;
    uint64_t seed;
    uint32_t hosts;   /* 0: the scenario's default */
    uint32_t seconds; /* without the time for recovery at the end; 0: the scenario's default */
    uint32_t full;    /* the hosts after so many are limited; 0: the scenario's default */
    uint32_t masked;  /* 1 << enum fault: do not happen; everything else stays the same */
    enum trace_level trace;
    FILE *out;       /* for results and the trace; NULL: no output */
    bool keep_going; /* after a failure */
};

struct world {
    struct world_options options;
    uint64_t now_ns;
    uint64_t events;
    struct queue queue;
    struct trace trace;
    /* One generator per purpose, so that more numbers for one do not change the others. */
    struct gs_rng topology, links, seeds, operators;
    struct gs_rng faults[FAULTS];

    struct crypto_keyring keys;
    struct host *hosts;
    uint32_t count;
    uint32_t seed_hosts; /* the first hosts are the seeds of all others */
    uint32_t own_keys;   /* number of own records that each node publishes */
    struct net net;
    struct tcps tcp;
    struct fault_tally tally[FAULTS];
    struct ledger ledger;
    struct oracle oracle;
    struct watches watches;
    struct operator_pace pace;
    bool restless;           /* the operators are editing */
    bool has_hostile_relays; /* see limited.h */
    uint32_t dropped_relays, delayed_relays;
    bool over;              /* stop after this event */
    struct samples views;   /* time until all hosts knew all others again */
    uint64_t begun_ns;      /* start of the scenario, after the setup */
    uint64_t calm_since_ns; /* when the faults were turned off; UINT64_MAX: not yet */
    uint64_t rested_ns;     /* how long recovery took; UINT64_MAX: not finished */
};

struct world *world_new(const struct world_options *o);
void world_free(struct world *w);
/* Run until that time, or until the scenario is over. */
void world_run(struct world *w, uint64_t until_ns);
void world_drop(struct world *w, struct event *e);
/* Call back once at that time. */
void world_at(struct world *w, uint64_t at_ns, event_call call, uint64_t a, uint64_t b);
/* A separate random number generator. */
struct gs_rng world_rng(const struct world *w, const char *purpose);
/* w->count if there is none. */
uint32_t world_host_of(const struct world *w, const struct gs_id *id);
uint32_t world_host_at(const struct world *w, const struct gs_addr *address); /* likewise */

/* ---- random numbers ---- */

#define SIM_PPM 1000000u

bool chance(struct gs_rng *r, uint32_t ppm);
uint64_t between(struct gs_rng *r, uint64_t low, uint64_t high); /* both included */
