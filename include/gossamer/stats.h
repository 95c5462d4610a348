/* stats.h - counters per service, subset and direction. Each worker has its own cell for each
 * combination, and readers sum them. The number of a cell is the same in all workers and snapshots.
 * Under that number, there is a cell for each caller and each version or provider that it calls.
 * The names of callers and models come from traffic, so limits.h caps them. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/hist.h>
#include <gossamer/limits.h>
#include <gossamer/reason.h>
#include <gossamer/base/slice.h>
#include <gossamer/base/vec.h>

enum stat_direction {
    STAT_OUTBOUND, /* requests of this node's applications, after all retries */
    STAT_INBOUND,  /* requests to its instances */
    STAT_TARGET,   /* attempts at one target of `external`, which the label has as its subset */
    /* First attempts for the judge of a rollout. The label has the run as its service, the step as
     * its port, and the enum rollout_role as its subset: "0" or "1". Users see none of these. */
    STAT_ROLLOUT,
};
const char *stat_direction_text(enum stat_direction d);

/* Why a request was retried on another endpoint. */
enum retry_cause {
    RETRY_CONNECT,   /* no connection was possible */
    RETRY_REFUSED,   /* the other node reported that it has not forwarded the request */
    RETRY_RESET,     /* the connection ended before the response started */
    RETRY_TIMEOUT,   /* no response started in time */
    RETRY_UNHEALTHY, /* the endpoint became unhealthy or disappeared */
    RETRY_STATUS,    /* the rule retries responses with this status */
    RETRY_CAUSES
};
const char *retry_cause_text(enum retry_cause c);

#define STAT_CODES 24 /* distinct status codes; others are counted by class, as x00 */

#define STAT_OTHER "other" /* callers and models beyond a limit */

/* The history stores these numbers. */
enum stat_tokens {
    TOKENS_INPUT,
    TOKENS_OUTPUT,
    TOKENS_CACHED,  /* a part of the input */
    TOKENS_RELAYED, /* input and output that a later hop has counted instead */
    TOKENS_UNKNOWN, /* responses without a count */
    TOKENS_PARTIAL, /* responses that ended before their final count */
    /* What those two kinds of responses have not reported. No exact count includes these. */
    TOKENS_ESTIMATED_INPUT,
    TOKENS_ESTIMATED_OUTPUT,
    TOKENS_UNPRICED,       /* exact and estimated ones, of models that have no price */
    TOKENS_COST,           /* of the exact ones, in nanos: prices.h */
    TOKENS_ESTIMATED_COST, /* the same for the estimated ones */
    TOKENS
};
/* Of the exact tokens of each response, and of their cost in millionths. */
enum stat_square { SQUARE_INPUT, SQUARE_OUTPUT, SQUARE_COST, SQUARES };
enum stat_timing { TIME_FIRST_TOKEN, TIME_GAP, TIME_TOTAL, TIMINGS };

enum stat_tcp { /* TCP connections. Those that have ended or failed also count as requests. */
                STAT_TCP_OPENED,
                STAT_TCP_CLOSED,
                STAT_TCP_CLOSED_MS, /* how long those were open */
                STAT_TCP_RECEIVED,  /* bytes from clients, counted as they pass */
                STAT_TCP_SENT,
                STAT_TCP_COUNTS
};

struct stat_model { /* responses of one language model */
    struct stat_model *next;
    void *sampled;               /* as in struct stat_cell */
    char name[STAT_MODEL_BYTES]; /* empty: the response has not named it */
    _Atomic uint64_t tokens[TOKENS];
    _Atomic uint64_t squares[SQUARES];
    struct gs_hist times[TIMINGS];
};

struct stat_tool { /* calls of one MCP tool */
    struct stat_tool *next;
    void *sampled; /* as in struct stat_cell */
    char name[STAT_MODEL_BYTES];
    _Atomic uint64_t results[RESULT_FAILURE + 1]; /* by enum request_result */
    _Atomic uint64_t errors;                      /* the failures inside a 200 response */
    struct gs_hist time;                          /* until the result, or else the end */
};

/* STAT_ROLLOUT counts attempts that were still open after STAT_OPEN_MS << i, in marks[i]. */
#define STAT_OPEN_MS 250
enum { STAT_MARK_SLOW = 12, STAT_MARKS };

#define STAT_SCORE_ONE 10000 /* x-gossamer-score: 1 */
enum stat_score { SCORE_COUNT, SCORE_SUM, SCORE_SQUARES, SCORE_INVALID, SCORES };

enum stat_bytes { STAT_RECEIVED, STAT_SENT, STAT_BYTES }; /* bodies of requests and responses */

struct stat_callee {          /* what distinguishes the endpoints of a subset in counters */
    uint64_t hash;            /* of the texts; stat_callee_new() */
    struct gs_slice version;  /* label_version() of an instance */
    struct gs_slice provider; /* a target of `external` */
    struct gs_slice workload; /* empty if it has the name of the service */
};
/* Copies the texts into the arena. NULL: all are empty. */
const struct stat_callee *stat_callee_new(struct gs_arena *a, struct gs_slice version,
                                          struct gs_slice provider, struct gs_slice workload);

struct stat_key {
    /* Compared by address, which must differ for each version. Both must outlive the table. */
    const char *caller, *caller_version; /* the version may be NULL */
    const struct stat_callee *callee;    /* NULL: none; copied */
};

union stat_outcome { /* how an HTTP request has ended, for Istio's labels */
    struct {
        uint32_t status : 10, reason : 8; /* the status is 0 without a response */
        uint32_t is_grpc : 1, retries_used : 1, is_set : 1;
    };
    uint32_t bits;
};
#define STAT_OUTCOMES 20 /* distinct ones; others are counted by the class of their status */

struct stat_cell { /* one worker writes with relaxed stores */
    const char *caller, *caller_version;
    uint64_t callee_hash;
    const char *version, *provider, *workload; /* these and caller_version may be empty */
    _Atomic bool is_expired;                   /* stat_expire(); readers ignore the cell */
    struct stat_cell *_Atomic next;            /* with another key */
    struct stat_cell *next_unlinked;
    void *sampled; /* for the control thread; gs_free() is called on it */
    struct stat_model *_Atomic models;
#define COUNT(member, id, number, shown, metric, help) _Atomic uint64_t member;
#include <gossamer/counts.def>
#undef COUNT
    _Atomic uint64_t bytes[STAT_BYTES];
    _Atomic uint64_t scores[SCORES], marks[STAT_MARKS];
    _Atomic bool is_weighted;   /* a rule with several backends has sent a request here */
    _Atomic uint64_t plaintext; /* attempts that crossed the network without TLS */
    _Atomic uint64_t retries[RETRY_CAUSES];
    _Atomic uint64_t tcp[STAT_TCP_COUNTS];
    _Atomic uint32_t active;
    struct {
        _Atomic uint32_t status;
        _Atomic uint64_t count;
    } codes[STAT_CODES];
    _Atomic uint64_t reasons[REASON_COUNT];
    _Atomic uint32_t outcomes[STAT_OUTCOMES]; /* union stat_outcome */
    _Atomic uint64_t outcome_counts[STAT_OUTCOMES];
    /* In both directions: from the request headers to the answer, and to the end. The answer is the
     * response headers, unless the protocol has it in the body: see exchange_time.answered_ns. */
    struct gs_hist latency, total;
    struct stat_tool *_Atomic tools;
};

struct stat_label {
    struct gs_slice ns, service, subset;
    uint16_t port;
    enum stat_direction direction;
};

/* The numbers of labels. Control thread. */
struct stat_names;
struct stat_names *stat_names_new(void);
void stat_names_free(struct stat_names *n);
uint32_t stat_names_get(struct stat_names *n,
                        const struct stat_label *label); /* UINT32_MAX: full */
/* Set numbers aside for the next function, before any worker calls it. May be repeated. */
void stat_names_reserve_outside(struct stat_names *n);
/* The number for a host that a pod of the namespace calls outside the mesh. Beyond
 * STAT_OUTSIDE_MAX, or a quarter of that in one namespace, they share one whose name is STAT_OTHER.
 * UINT32_MAX: none. Any thread. */
uint32_t stat_names_outside(struct stat_names *n, struct gs_slice ns, struct gs_slice host,
                            uint16_t port);
/* The i-th namespace that has used its quarter; empty: there are no more. */
struct gs_slice stat_names_outside_full(const struct stat_names *n, size_t i);
size_t stat_names_outside_used(const struct stat_names *n);
/* NULL: unused. for (id = 0; id < stat_names_end(n); id++) */
const struct stat_label *stat_names_at(const struct stat_names *n, uint32_t id);
uint32_t stat_names_end(const struct stat_names *n);
/* A blob starts or stops using the number. UINT32_MAX is ignored. */
void stat_names_ref(struct stat_names *n, uint32_t id);
void stat_names_unref(struct stat_names *n, uint32_t id);
/* Release the numbers of labels that no blob has used for STAT_KEPT_MS. Calls gone() for each,
 * which must clear its counters, or return false if a request still uses them. */
typedef bool (*stat_gone_cb)(void *arg, uint32_t id);
void stat_names_reap(struct stat_names *n, uint64_t now_ms, stat_gone_cb gone, void *arg);
size_t stat_names_used(const struct stat_names *n);

/* The cells of one worker, created on first use. The control thread may read them. */
struct stat_table;
struct stat_table *stat_table_new(void);
void stat_table_free(struct stat_table *t);
/* For the worker; NULL if there is no id. */
struct stat_cell *stat_table_get(struct stat_table *t, uint32_t id, const struct stat_key *key);
/* For the worker: a request starts (1) or stops (-1) using the number, which is not released
 * meanwhile. */
void stat_table_use(struct stat_table *t, uint32_t id, int by);
size_t stat_table_labels(const struct stat_table *t); /* of STAT_LABELS_MAX */
bool stat_table_is_used(const struct stat_table *t, uint32_t id);
/* For the worker. name: copied; shorter than STAT_MODEL_BYTES. */
struct stat_model *stat_table_model(struct stat_table *t, struct stat_cell *c, const char *name);
struct stat_tool *stat_table_tool(struct stat_table *t, struct stat_cell *c, const char *name);
bool stat_is_label(struct gs_slice s); /* printable ASCII that needs no escapes */
/* Control thread: for (c = stat_table_peek(t, id); c; c = stat_cell_next(c)) */
struct stat_cell *stat_table_peek(const struct stat_table *t, uint32_t id);
struct stat_cell *stat_cell_next(const struct stat_cell *c);
/* Versions come and go, so their cells must make room for later ones. The control thread expires a
 * cell, the worker unlinks it when no request uses it, and stat_table_sweep() then frees it. */
void stat_expire(struct stat_cell *c);
void stat_table_sweep(struct stat_table *t);
bool stat_same_key(const struct stat_cell *a, const struct stat_cell *b); /* of any workers */
/* Remove its cells. Control thread, for a number that no request and no root uses. */
void stat_table_clear(struct stat_table *t, uint32_t id);

enum request_result stat_cell_response(struct stat_cell *c, unsigned status, enum reason r,
                                       uint64_t latency_us, uint64_t total_us);

void stat_cell_outcome(struct stat_cell *c, union stat_outcome o);

static inline void
stat_add(_Atomic uint64_t *c, uint64_t n)
{
    atomic_store_explicit(c, atomic_load_explicit(c, memory_order_relaxed) + n,
                          memory_order_relaxed);
}

/* A request starts (1) or stops (-1) using the cell. The cell is not reused meanwhile. */
static inline void
stat_active(struct stat_cell *c, int by)
{
    atomic_store_explicit(&c->active,
                          atomic_load_explicit(&c->active, memory_order_relaxed) + (uint32_t)by,
                          memory_order_release);
}

struct stat_sum {
#define COUNT(member, id, number, shown, metric, help) uint64_t member;
#include <gossamer/counts.def>
#undef COUNT
    uint64_t plaintext, active, retries[RETRY_CAUSES], bytes[STAT_BYTES];
    uint64_t tcp[STAT_TCP_COUNTS];
    struct {
        uint32_t status;
        uint64_t count;
    } codes[STAT_CODES];
    uint64_t reasons[REASON_COUNT];
    struct gs_hist_sum latency, total;
};

void stat_sum_add(struct stat_sum *s, const struct stat_cell *c);

struct stat_model_sum {
    const char *name;
    uint64_t tokens[TOKENS];
    struct gs_hist_sum times[TIMINGS];
};

struct stat_outcome_sum {
    union stat_outcome outcome;
    uint64_t count;
};

struct stat_caller { /* over all workers */
    const char *name;
    const char *caller_version, *version, *provider, *workload; /* empty: none */
    struct stat_sum sum;
    GS_VEC(struct stat_model_sum) models;
    GS_VEC(struct stat_outcome_sum) outcomes;
};

typedef void (*stat_caller_cb)(void *arg, const struct stat_caller *c);
/* Calls each() for every key. first: what stat_table_peek() returns for one number in the table of
 * each worker. */
void stat_each_caller(struct stat_cell *const *first, size_t count, stat_caller_cb each, void *arg);

#define PROXY_REQUEST_ID_MAX 47
struct proxy_request {  /* one that did not succeed at its first attempt; all borrowed */
    uint64_t time_ms;   /* when it ended; since 1970 */
    uint64_t kind;      /* the same for requests that went wrong in the same way and place */
    bool is_failure;    /* or it was retried; otherwise it got a 4xx response or was cancelled */
    struct gs_slice id; /* its first PROXY_REQUEST_ID_MAX bytes */
    struct gs_slice ns, service; /* empty: unknown */
    struct gs_slice json;        /* an object, as in the access log */
    /* Not 0: it is an example of a slow request instead. Then `kind` is the same for all requests
     * of one caller to one service. */
    uint64_t latency_us;
};
typedef void (*proxy_request_cb)(void *arg, const struct proxy_request *r);
