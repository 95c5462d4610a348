/* host.h - a machine with clocks, a disk, and a process that runs a core. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/buf.h>

#include "tests/sim/disk.h"
#include "tests/sim/queue.h"

struct world;

#define HOST_OWN_KEYS 3       /* the node's own records: its "endpoints" */
#define HOST_INBOX_MAX 256    /* datagrams that wait for a frozen process, as in a socket buffer */
#define HOST_ACTIONS_MAX 8192 /* per step; more means that the core does not stop */

enum host_state {
    HOST_DOWN, /* no process, but the kernel responds */
    HOST_RUNNING,
    HOST_FROZEN, /* stopped; the kernel queues input */
    HOST_GONE,   /* no power: no response */
};

struct host_stream { /* the core knows a stream by its number */
    uint32_t number;
    uint8_t end;
    struct tcp *stream;
};

struct host_own { /* the last record that it wrote under one key since it started */
    bool said;
    bool removed;
    struct gs_version version; /* or a later one, if the core had to raise its boot */
    char value[64];
};

struct host_belief {
    bool listed;   /* reported, and not forgotten since */
    uint8_t state; /* enum gossip_state */
    bool restarting;
};

struct host_seen {
    struct gs_version version;
    bool tombstone; /* may be dropped later; then the key starts again */
};

struct host {
    uint32_t index;
    struct gs_id id;
    struct gs_addr address;
    char name[16];

    enum host_state state;
    struct gossip *core; /* while RUNNING or FROZEN */
    uint32_t life;       /* number of processes so far; events for former ones are ignored */
    bool leaving, left;
    bool restarting;     /* it has announced a restart and will stop */
    bool farewell;       /* another node has heard that it left */
    uint64_t leave_boot; /* boot of its last leave */
    uint64_t started_ns;

    /* Difference between its clocks and simulated time. */
    uint64_t mono_offset_ns;
    int64_t wall_offset_ms;
    int32_t rate_ppm;

    uint64_t armed_ns;   /* time of its valid WAKE event; UINT64_MAX: none */
    uint32_t idle_ticks; /* since its clock last moved */
    uint64_t ticked_ms;
    struct event *inbox, **inbox_end;
    uint32_t inbox_datagrams;
    struct host_stream *streams;
    uint32_t stream_count, stream_cap;

    struct disk disk;
    struct disk backup; /* an earlier copy */
    uint64_t backup_ns;
    bool flush_due;
    struct host_own own[HOST_OWN_KEYS];

    /* State for the oracles. */
    uint64_t boot, boot_max;               /* current and highest so far */
    uint32_t incarnation, incarnation_max; /* highest of boot_max */
    uint64_t disturbed_ns; /* affected by a fault until then; UINT64_MAX: not ended */
    /* No node may declare it dead before this time, because it has announced a restart. UINT64_MAX:
     * it has not stopped yet, or is back in time. */
    uint64_t promised_ns;
    struct host_belief *beliefs; /* state of each host, according to its events */
    uint32_t alive_known;        /* how many of them are alive */
    struct host_seen *seen;      /* each operator's key, according to its events */
    struct races *races;         /* per operator's key */
};

static inline bool
host_is_up(const struct host *h)
{
    return h->core != NULL;
}

uint64_t host_now_ms(const struct world *w, const struct host *h);
uint64_t host_wall_ms(const struct world *w, const struct host *h);

void host_init(struct world *w, struct host *h, uint32_t index);
void host_fini(struct world *w, struct host *h);
/* Start a process with the content of the disk and join; or do it in two steps. */
void host_start(struct world *w, struct host *h);
void host_make(struct world *w, struct host *h);
void host_join(struct world *w, struct host *h);
/* Kill it (SIGKILL). state: HOST_DOWN or HOST_GONE */
void host_crash(struct world *w, struct host *h, enum host_state state);
void host_freeze(struct world *w, struct host *h);
void host_thaw(struct world *w, struct host *h);
void host_leave(struct world *w, struct host *h);
/* Announce a restart, then stop. */
void host_restart(struct world *w, struct host *h);
/* Deliver an event to the process. Takes ownership of e. */
void host_input(struct world *w, struct host *h, struct event *e);
void host_wake(struct world *w, struct host *h, uint64_t armed_ns);
/* Call after any call to the core: performs its actions and sets its timer. */
void host_step(struct world *w, struct host *h);
/* Save an operator's write, which is then acknowledged. */
void host_commit(struct world *w, struct host *h);
/* Write one of the HOST_OWN_KEYS records. */
void host_say(struct world *w, struct host *h, unsigned key, bool removed);
