/* machine.h - the simulated operating system of a process: clocks, randomness, loops, files, UDP
 * and TCP. It replaces those files of base that call the operating system. All others are linked
 * unchanged.
 *
 *     proxy, clients, origins ──▶ loop.h stream.h listener.h     the usual headers
 *                                  │
 *           loop_sim.c, stream_sim.c, listener_sim.c ──▶ end.c: TCP between machines
 *                                  │                       │
 *                                  └────▶ ../queue.h ◀─────┘   one queue of events for all
 *
 * Time passes only between events. A test process has one set of machines at a time, because
 * gs_clock_ns() has no argument to select another one. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/loop.h>

#include "tests/sim/queue.h"
#include "tests/sim/trace.h"

#define SIM_TTL_MS 5000 /* of all names */
#define MACHINES_MAX 100

struct machine {
    uint32_t index;
    struct gs_addr address; /* 10.0.0.INDEX+1, no port */
    uint8_t bits;           /* the length of its network's prefix; 0: 24 */
    struct gs_addr ipv6;    /* optional, in a /64; its TCP ports accept connections to it too */
    bool cut[MACHINES_MAX]; /* the machines that its packets do not reach, by index */
    uint64_t cut_ns[MACHINES_MAX]; /* since when */
    bool silent;                   /* closed ports drop packets instead of refusing connections */
    int64_t clock_ns;              /* offset of its wall clock */
    struct gs_list files;          /* file_sim.c */
    bool disk_full;
    uint64_t stall_ns;      /* the next piece of blocking work takes this much longer */
    char *const *env;       /* of the processes that start; may be NULL */
    uint32_t client_uid;    /* the user of all its connections */
    bool hides_clients;     /* that user is not reported, as for a socket that is closed */
    uint32_t listener_uid;  /* the user of all its listeners; 0: it is not reported */
    uint64_t client_cgroup; /* that of a listener is its port; cgroup N is the unit "uN.service" */
    uint64_t cgroup_shift;  /* is added for listeners */
    uint64_t reserved_path; /* its hash; see gs_file_reserve() */
    size_t reserved_bytes;
    uint16_t dropped_tcp, dropped_udp; /* ports that its firewall blocks; 0: none */
};

struct machines {
    uint64_t now_ns;
    uint64_t events;
    struct queue queue;
    struct trace trace;
    struct gs_rng links;  /* for delays and split writes */
    struct gs_rng system; /* for gs_random_bytes() */
    uint64_t delay_ns;    /* minimum delay of a packet between two machines */
    uint64_t jitter_ns;   /* maximum additional delay */
    uint64_t work_ns;     /* maximum additional time for a job of the thread pool */
    uint64_t lookup_ns;   /* additional time for the lookup of a name */
    uint32_t lookups;     /* that have started */
    uint32_t split_ppm;   /* of writes that arrive in pieces */
    uint32_t loss_ppm;    /* of datagrams between two machines */
    uint32_t twice_ppm;   /* of datagrams that arrive twice */
    struct machine at[MACHINES_MAX];
    uint32_t count;
    struct gs_list connections, loops, listeners, sockets;
    bool obeys_overrun;      /* like real ones, streams are not read while memory is overrun */
    bool hides_peers;        /* connections have no peer address, as after a reset by the peer */
    struct gs_addr peer;     /* if set, gs_fd_peer() reports this for all connections */
    const char *slow_name;   /* its lookups take 3 s longer; may be NULL */
    const char *moving_name; /* see resolve_sim.c */
    struct {
        const char *name, *stands_for;
    } aliases[4]; /* likewise */
    /* The machine whose code is running now; its files and clock are used. */
    struct machine *here;
    struct gs_loop *loop; /* whose turn is running now; NULL: none */
    bool killed; /* the running process was killed: it has no effect on disks or the network */
};

extern struct machines machines;

void machines_start(uint64_t seed, uint32_t count);
void machines_stop(void);      /* call after all processes have ended */
bool machines_step(void);      /* the next event; false: there is none */
double machines_seconds(void); /* since the start */
/* Call act(subject, a) at this time. It cannot be cancelled: the subject must still exist then. */
typedef void (*act_cb)(void *subject, uint64_t a);
void machines_at(uint64_t at_ns, act_cb act, void *subject, uint64_t a);
struct machine *machine_at(const struct gs_addr *address); /* NULL: not found */
/* Give it another address. Its sockets follow, as if they were bound to a wildcard. */
void machine_move(struct machine *m);
void udp_follow(const struct machine *m);
void listeners_follow(const struct machine *m);
void machine_trace(const struct machine *m, const struct machine *about, const char *what,
                   uint64_t a, uint64_t b);
/* Hold back all packets from one machine to the other, or deliver them again. */
void machines_cut(struct machine *from, struct machine *to, bool cut);

/* ---- files (file_sim.c) ---- */

void disk_put(struct machine *m, const char *path, struct gs_slice bytes);
struct gs_slice disk_get(struct machine *m, const char *path); /* empty: not found */
/* Cuts or extends a file, which it creates if needed. Returns its bytes, for writing. */
char *disk_resize(struct machine *m, const char *path, size_t len);
void disk_serve_databases(void);                           /* SQLite uses these disks from now on */
void disk_lose(struct machine *m);                         /* delete all files */
void disk_clone(struct machine *to, struct machine *from); /* replace all files */
void disk_unlock(struct machine *m); /* release the locks of killed processes */

/* ---- loops (loop_sim.c) ---- */

struct news { /* embedded in each object that gets events from its loop */
    struct gs_list link;
    void (*look)(struct news *n);
};

struct gs_loop *loop_sim_new(struct machine *m, const char *name, uint64_t seed);
struct machine *loop_machine(struct gs_loop *l);
void loop_news(struct gs_loop *l, struct news *n); /* call n->look() in the next turn */
void loop_touch(struct gs_loop *l); /* call after changing its objects from outside its turns */
/* Pause the loop, like a process after SIGSTOP. Its input waits. */
void loop_freeze(struct gs_loop *l, bool frozen);
bool loop_is_frozen(const struct gs_loop *l);
/* Kill the process: its connections are closed, and its code has no effect outside any more. So its
 * objects can still be freed with the usual functions. */
void loop_kill(struct gs_loop *l);
void loop_kill_alone(struct gs_loop *l); /* another process keeps its listening sockets open */
bool loop_is_killed(struct gs_loop *l);
void loops_forget(void); /* free the memory of ended loops */
void loop_signal(struct gs_loop *l, int signum);
/* Call ended(arg) once the loop was stopped and has no open handles. */
void loop_on_end(struct gs_loop *l, void (*ended)(void *arg), void *arg);
void loop_hold(struct gs_loop *l, int by); /* change the number of open handles */
