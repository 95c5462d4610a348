/* baseline.h - runs one workload twice, and compares what its callers got. In one run the calls go
 * through whole nodes. In the other, the control, they go round robin straight to the servers.
 *
 *                                          ┌─▶ run_control() ─▶ an outcome for each call ─┐
 *     shape, seed ─▶ workload_draw() ─▶ plan                                              ├─▶ judge
 *       ▲                                  └─▶ run_mesh() ────▶ an outcome for each call ─┘     │
 *       └───────────────── the search mutates the shapes in which the mesh does worst ──────────┘
 *
 * All times are in nanoseconds. Those of a workload count from the start of its traffic. */
#pragma once

#include <gossamer/base/buf.h>

#include "tests/sim/path/mesh.h"

#define AGENTS_MAX 4
#define SERVICES 4     /* of the longest chain */
#define SERVERS_MAX 8  /* of a chain's last service */
#define LINK_SERVERS 2 /* of each of its other services */
#define ALL_SERVERS_MAX (SERVERS_MAX + (SERVICES - 1) * LINK_SERVERS)
#define PLANNED_MAX 3000
#define STALLS_MAX 16
#define AGENT_PORT 5000  /* plus the agent's index: its own port of the proxy */
#define LINK_PORT 6000   /* plus the service's index: the same for a service that calls on */
#define SERVER_PORT 7000 /* plus the server's index */

/* The numbers of the two policies. */
#define BREAKER_REQUESTS 100
#define RETRIES 3
#define PER_TRY_NS (30 * SECOND)

/* ---- shapes (shape.c) ---- */

enum pace { RARE, LOOPS, STEADY, BURSTS, POLLS, STREAMS, SESSIONS, PACES };
enum trouble {
    HEALTHY,
    SLOW,
    FAILING,    /* the fault follows the call, so each troubled server fails the same calls */
    RECOVERING, /* a server fails for a few seconds */
    HANGING,
    DYING, /* a server first fails, and then hangs */
    LIMITED,
    THROTTLED, /* all servers share a quota, which is used up for a few seconds */
    STALLS,
    SLOW_LINKS,
    KIND_TROUBLES,         /* only the search and its finds have the following ones */
    FLAKY = KIND_TROUBLES, /* each attempt fails by chance, so a retry may well succeed */
    RESTARTING,            /* one server after the other finishes its calls, and starts again */
    CRASHING,              /* a few calls crash the server that gets them */
    PAUSING,               /* a machine is cut off for the time of an outage */
    WRONG,                 /* a server responds at once with 200, but with a useless answer */
};
enum rule { NO_RULE, RULE_RETRIES, RULE_BREAKER, RULES };
enum when_full { QUEUES, REFUSES, SHARES, SHEDS, TIMES_OUT };

struct shape { /* shape.def explains the members */
#define CHOICE(name, ...) uint32_t name;
#define COUNT(name, ...) uint32_t name;
#define NUMBER(name, ...) double name;
#include "tests/sim/baseline/shape.def"
#undef CHOICE
#undef COUNT
#undef NUMBER
};

static inline bool
shape_has_no_queue(const struct shape *s)
{
    return s->when_full == REFUSES || s->when_full == SHEDS;
}

static inline uint64_t
shape_timeout_ns(const struct shape *s) /* of a server that times out */
{
    return (uint64_t)(3 * s->work * SECOND);
}

/* Reads words such as "trouble=failing load=0.8". Returns false if one is not understood. */
bool shape_parse(const char *text, struct shape *out);
const char *shape_text(const struct shape *s); /* valid until the next call */
struct shape shape_draw(struct gs_rng *rng);
void shape_mutate(struct shape *s, struct gs_rng *rng);
/* Gives the next unusual parameter, from number *at on, its usual value. Returns false if there is
 * none. */
bool shape_simplify(struct shape *s, size_t *at);

/* ---- workloads (workload.c) ---- */

struct kind { /* of the everyday workloads, whose servers have room */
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
    uint32_t service; /* how many services follow its own in the chain */
    uint32_t places;
    bool is_troubled;
    uint64_t lead_ns; /* its trouble ends so much earlier than that of the last server */
};

enum style { PLAIN, STREAM, POLL, ERRAND, MCP_SESSION, A2A_CONVERSATION };

/* Calls form series, in which each call begins after the one before it has ended. */
struct planned_call {
    uint32_t agent;
    uint32_t series;   /* the index of the series' first call */
    uint64_t delay_ns; /* since the former call's end, or for the first one since the start */
    uint64_t work_ns;  /* at a healthy server */
    uint64_t patience_ns;
    enum style style;
    bool is_unlucky; /* a server that mistreats only some calls mistreats this one */
};

struct stall { /* a machine loses all packets */
    uint32_t machine;
    uint64_t at_ns, length_ns;
};

struct plan {
    struct shape shape;
    uint64_t seed;
    uint32_t machines, workers, agent_count, server_count, call_count, stall_count;
    struct agent agents[AGENTS_MAX];
    struct planned_server servers[ALL_SERVERS_MAX]; /* those of the last service come first */
    struct planned_call calls[PLANNED_MAX];
    struct stall stalls[STALLS_MAX];
    uint64_t trouble_from_ns, trouble_until_ns;
    uint64_t meshed_from_ns; /* earlier calls, and their sessions, go straight to the servers */
    uint64_t hang_from_ns;   /* a dying server fails its calls until then */
    uint64_t mean_work_ns;   /* of a call */
    uint64_t link_delay_ns;  /* of a slow link, in each direction; otherwise 0 */
};

struct shape workload_shape_of(struct kind kind, uint64_t seed);
double workload_seconds(const struct shape *s); /* about how long its traffic lasts */
void workload_draw(struct plan *p, const struct shape *shape, uint64_t seed);

/* ---- runs (run.c) ---- */

enum ending { OPEN, SERVED, ERROR_STATUS, CUT, GAVE_UP, LOST_SESSION, WRONG_ANSWER };

struct outcome { /* of an agent's call, with all its tries and all that it causes in a chain */
    enum ending ending;
    unsigned status;
    uint64_t began_ns, ended_ns;
    /* These are about the chain's last service. */
    uint64_t arrived_ns; /* at a server, for the first time; 0: never */
    uint32_t arrivals;
    uint32_t server; /* of the last arrival */
    /* At any service, its machine had just exceeded the circuit breaker's limit. */
    bool met_breaker;
};

/* The members of `stat`. A call that was served counts only among the requests. */
enum stat_member { REQUESTS, FAILURES, REFUSALS, CANCELLATIONS, CLIENT_ERRORS, STAT_MEMBERS };

struct run {
    const struct plan *plan;
    struct mesh *mesh;            /* NULL in the control */
    FILE *trace;                  /* may be NULL */
    struct gs_loop *const *loops; /* of the agents and servers, by machine */
    uint64_t start_ns;
    uint32_t ended; /* calls */
    struct outcome outcomes[PLANNED_MAX];
    uint32_t seen[STAT_MEMBERS]; /* by the clients, for each of their tries */
    uint32_t left_early;         /* tries that ended so soon that they look like a half-close */
    uint32_t miscounted;         /* the most by which a member of `stat` differs from that */
    char miscount[128];          /* the same in words */
    char failure[512];           /* what the oracles of ../node have found, or "" */
};

/* Set this to run the nodes with `proxy.overload_protection: false`. */
extern bool run_is_unprotected;

void run_control(struct run *r, const struct plan *p, FILE *trace);
void run_mesh(struct run *r, const struct plan *p, FILE *trace);
struct gs_addr run_address(uint32_t machine, uint32_t port);
const char *run_service_name(uint32_t service);

static inline bool
run_is_over(const struct run *r)
{
    return r->ended == r->plan->call_count;
}

/* Does a call that begins at this time go straight to a server? */
static inline bool
run_is_direct(const struct run *r, uint64_t at_ns)
{
    return !r->mesh || at_ns - r->start_ns < r->plan->meshed_from_ns;
}

/* ---- the parties (clients.c, agents.c, servers.c) ---- */

/* One call to one service, with its tries. The owner fills in the first part, and must keep the
 * struct until time has stopped. */
struct client {
    uint32_t call, service, machine;
    uint32_t port;             /* of the proxy */
    bool keeps_alive;          /* it reuses its connections to the proxy */
    bool is_direct;            /* it does not use the proxy, as in the control */
    const uint32_t *server;    /* where a direct call's session is; may be NULL */
    const char *fields, *body; /* of the request; the body may be NULL */
    void (*done)(struct client *c, enum ending ending, const struct message *response);

    struct connection *connection; /* NULL: no try is in flight */
    uint32_t tries;
    bool is_cancelled;
};

void client_call(struct client *c);
void client_cancel(struct client *c); /* done() is not called afterwards */

/* The parties close their connections when they stop. Free them only once time has stopped, because
 * events may still refer to them. */
void clients_start(struct run *r);
void clients_stop(void);
void clients_free(void);
void agents_start(struct run *r);
void servers_start(struct run *r);
void servers_plan_restarts(void); /* call it when the traffic starts */
void servers_stop(void);
void servers_free(void);

/* ---- the comparison (judge.c) ---- */

enum measure { FAILED, OVER_P50, OVER_P90, OVER_P99, MEASURES };

struct losses { /* of some calls */
    uint64_t calls, with_mesh, without;
};

struct tally { /* of any number of workloads; initially all zero */
    struct losses all;
    struct losses after; /* the calls that began after the trouble had ended */
    /* The calls to which a measure applies only with the mesh, and only without it. */
    uint64_t worse[MEASURES], better[MEASURES];
    /* The failures of the workloads in which the mesh must do better than the control. */
    uint64_t avoidable_with_mesh, avoidable_without;
    uint64_t broken; /* workloads in which a node has broken a rule of the other simulators */
};

/* Runs a workload with and without the mesh, and adds the result to *t. Returns the run with the
 * mesh, which is valid until the next call. */
const struct run *judge_workload(struct tally *t, const struct shape *shape, uint64_t seed,
                                 FILE *trace);
/* For a workload of a kind: returns the first rule that a single call has broken, and sets *call,
 * or returns NULL. */
const char *judge_calls(const struct run *mesh, uint32_t *call);
bool judge_is_worse(const struct tally *t, enum measure m);
bool judge_misses_hangs(const struct tally *t); /* it has over half of the avoidable failures */
/* Returns how many points more of the calls fail with the mesh. */
double judge_points(const struct losses *l);
/* Returns the worse of two such figures: that for all calls, and that for those after the
 * trouble. */
double judge_harm(const struct tally *t);

/* ---- the search (search.c) ---- */

#define HARM_MAX 5.0 /* in points */
/* Most of the time of a longer workload goes into gossip, and it has too few calls for a queue. */
#define SECONDS_MAX 1800

struct search { /* initially all zero */
    uint64_t workloads, finds;
};

/* Draws so many shapes, makes twice as many mutations of the worst ones, and prints those whose
 * harm fresh seeds confirm. */
void search_round(struct search *s, uint64_t seed, uint32_t draws);
/* Runs the shape with `seeds` seeds from `seed` on. It prints a line for each that breaks a
 * node. */
struct tally search_try(const struct shape *shape, uint64_t seed, uint64_t seeds, FILE *trace);
void search_print(const struct tally *t); /* one line with the failed calls */
