/* baseline.h - runs one workload twice, and compares what its callers got. In one run the calls go
 * through whole nodes. In the other, the control, they go round robin straight to the servers.
 *
 *                          ┌─▶ run_control() ─▶ struct outcome for each call ─┐
 *     workload_draw(seed) ─┤                                                  ├─▶ judge_*()
 *                          └─▶ run_mesh() ────▶ struct outcome for each call ─┘
 *
 * All times are in nanoseconds. Those of a workload count from the start of its traffic. */
#pragma once

#include "tests/sim/path/mesh.h"

#define AGENTS_MAX 4
#define SERVERS_MAX 8
#define PLANNED_MAX 800
#define STALLS_MAX 16
#define AGENT_PORT 5000  /* plus the agent's index: its own port of the proxy */
#define SERVER_PORT 7000 /* plus the server's index */

/* The numbers of the two policies. */
#define BREAKER_REQUESTS 100
#define BREAKER_PENDING 50
#define RETRIES 3
#define PER_TRY_NS (30 * SECOND)

/* ---- workloads (workload.c) ---- */

enum pace { RARE, LOOPS, STEADY, BURSTS, POLLS, STREAMS, SESSIONS, PACES };
enum trouble {
    HEALTHY,
    SLOW,
    FAILING,
    RECOVERING, /* a server fails for a few seconds */
    HANGING,
    DYING, /* a server first fails, and then hangs */
    LIMITED,
    THROTTLED, /* all servers share a quota, which is used up for a few seconds */
    STALLS,
    SLOW_LINKS,
    TROUBLES
};
enum rule { NO_RULE, RULE_RETRIES, RULE_BREAKER, RULES };

struct kind {
    enum pace pace;
    enum trouble trouble;
    enum rule rule;
};

struct agent {
    uint32_t machine;
    uint64_t patience_ns; /* it gives a call up after receiving nothing for this long */
    bool keeps_alive;     /* it reuses its connections to the node */
};

struct planned_server {
    uint32_t machine;
    uint32_t capacity; /* it works on this many calls at once, and queues further ones */
    uint64_t idle_ns;  /* it closes a connection that has been idle for this long */
    bool is_troubled;
};

enum style { PLAIN, STREAM, POLL, MCP_SESSION, A2A_CONVERSATION };

/* Calls form chains, in which each call begins after the one before it has ended. */
struct planned_call {
    uint32_t agent;
    uint32_t chain;    /* the index of the chain's first call */
    uint64_t delay_ns; /* since the former call's end, or for the first one since the start */
    uint64_t work_ns;  /* at a healthy server */
    uint64_t patience_ns;
    enum style style;
    bool is_unlucky; /* a server that fails only some calls fails this one */
};

struct stall { /* a machine loses all packets */
    uint32_t machine;
    uint64_t at_ns, length_ns;
};

struct plan {
    struct kind kind;
    uint64_t seed;
    uint32_t machines, workers, agent_count, server_count, call_count, stall_count;
    struct agent agents[AGENTS_MAX];
    struct planned_server servers[SERVERS_MAX];
    struct planned_call calls[PLANNED_MAX];
    struct stall stalls[STALLS_MAX];
    uint64_t trouble_from_ns, trouble_until_ns;
    uint64_t hang_from_ns;  /* a dying server fails its calls until then */
    uint32_t slowdown;      /* the factor for the work of a slow server */
    uint32_t per_second;    /* the calls that a rate-limited server accepts */
    uint64_t link_delay_ns; /* of a slow link, in each direction; otherwise 0 */
};

void workload_draw(struct plan *p, struct kind kind, uint64_t seed);

/* ---- runs (run.c) ---- */

enum ending { OPEN, SERVED, ERROR_STATUS, CUT, GAVE_UP, LOST_SESSION };

struct outcome {
    enum ending ending;
    unsigned status;
    bool is_refused; /* the response says that a limit of the mesh was reached */
    uint64_t began_ns, ended_ns;
    uint64_t arrived_ns; /* at a server, for the first time; 0: never */
    uint32_t arrivals;
    uint32_t server;     /* of the last arrival */
    uint32_t in_flight;  /* the most calls that its machine had open before it arrived */
    bool met_overload;   /* its machine had just exceeded the circuit breaker's limit */
    bool exceeded_a_try; /* a server that was going to answer has had it for PER_TRY_NS */
    bool met_repeats;    /* it has queued behind the repeated work of such calls */
    bool met_cool_down;  /* other servers had asked for a long pause, but its own had not */
};

struct run {
    const struct plan *plan;
    bool has_mesh;
    FILE *trace;                  /* may be NULL */
    struct gs_loop *const *loops; /* of the agents and servers, by machine */
    uint64_t start_ns;
    uint32_t ended; /* calls */
    struct outcome outcomes[PLANNED_MAX];
    char failure[512]; /* what the oracles of ../node have found, or "" */
};

void run_control(struct run *r, const struct plan *p, FILE *trace);
void run_mesh(struct run *r, const struct plan *p, FILE *trace);
struct gs_addr run_address(uint32_t machine, uint32_t port);

/* Agents and servers close their connections when they stop. Free them only once time has stopped,
 * because events may still refer to them. */
void agents_start(struct run *r);
void agents_stop(void);
void agents_free(void);
void servers_start(struct run *r);
void servers_stop(void);
void servers_free(void);

/* ---- the comparison (judge.c) ---- */

enum measure { FAILED, OVER_P50, OVER_P90, OVER_P99, MEASURES };

struct tally { /* of any number of workloads; initially all zero */
    uint64_t calls, excepted;
    uint64_t failed_with_mesh, failed_without;
    /* The calls to which a measure applies only with the mesh, and only without it. */
    uint64_t worse[MEASURES], better[MEASURES];
    /* The failures of the workloads in which the mesh must do better than the control. */
    uint64_t avoidable_with_mesh, avoidable_without;
};

/* Returns the first rule that a single call has broken, and sets *call, or returns NULL. */
const char *judge_calls(const struct run *mesh, uint32_t *call);
void judge_add(struct tally *t, const struct run *mesh, const struct run *control);
bool judge_is_worse(const struct tally *t, enum measure m);
bool judge_misses_hangs(const struct tally *t); /* it has over half of the avoidable failures */
