/* stats.h - the counters of traffic. Each combination of service, subset and direction (a struct
 * stat_label) gets a number, which is the same in all workers and snapshots. Under that number,
 * each worker keeps one cell of counters for each caller and each version or provider that it
 * calls. Only that worker writes the cell, and readers add up the cells of all workers. The names
 * of callers and models come from traffic, so limits/services.h caps how many there are. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/hist.h>
#include <gossamer/limits/shared.h>
#include <gossamer/reason.h>
#include <gossamer/base/slice.h>
#include <gossamer/base/vec.h>

enum stat_direction {
    STAT_OUTBOUND, /* requests of this node's applications, counted once after all retries */
    STAT_INBOUND,  /* requests to this node's instances */
    /* Attempts at one target, which is a server that the configuration lists under `external`.
     * stat_label.subset names the target. */
    STAT_TARGET,
    /* First attempts of requests, counted to judge a rollout and never shown to users. The fields
     * of the stat_label are reused: `service` stores the run of the rollout, `port` stores the
     * step, and `subset` stores the enum rollout_role as "0" or "1". */
    STAT_ROLLOUT,
    /* Calls that authorization has seen (seen.h). Only the history has this direction. */
    STAT_SEEN,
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

/* How many counters a cell has for status codes. The last six are reserved for whole classes, such
 * as 4xx. Once all other counters are taken, a new code such as 418 is counted under its class, as
 * 400. */
#define STAT_CODES 24

#define STAT_OTHER "other" /* the name under which callers and models beyond a limit are counted */

/* The counters about a model's tokens. The history stores these numbers, so they must not
 * change. */
enum stat_tokens {
    TOKENS_INPUT,
    TOKENS_OUTPUT,
    TOKENS_CACHED, /* the part of the input that was cached */
    /* Input and output tokens of responses that a service has only passed on from a model. They
     * count as TOKENS_INPUT and TOKENS_OUTPUT only in the call to the model itself, so that they
     * are not counted twice (proxy/agents/models/relayed.h). */
    TOKENS_RELAYED,
    TOKENS_UNKNOWN, /* the number of responses without a count of tokens */
    TOKENS_PARTIAL, /* the number of responses that ended before their final count */
    /* Estimates of the tokens that UNKNOWN and PARTIAL responses have not reported. The exact
     * counts above never include them. */
    TOKENS_ESTIMATED_INPUT,
    TOKENS_ESTIMATED_OUTPUT,
    TOKENS_UNPRICED, /* exact and estimated tokens of models that have no price */
    /* The cost of the exact tokens, in nanos (billionths of the currency; prices.h). */
    TOKENS_COST,
    TOKENS_ESTIMATED_COST, /* the cost of the estimated tokens, in nanos */
    TOKENS
};
/* Sums of squares, from which a variance can be computed. The squared values are the exact tokens
 * of each response, and their cost in millionths. */
enum stat_square { SQUARE_INPUT, SQUARE_OUTPUT, SQUARE_COST, SQUARES };
enum stat_timing { TIME_FIRST_TOKEN, TIME_GAP, TIME_TOTAL, TIMINGS };

enum stat_tcp { /* TCP connections. Those that have ended or failed also count as requests. */
                STAT_TCP_OPENED,
                STAT_TCP_CLOSED,
                STAT_TCP_CLOSED_MS, /* the total time that the closed connections were open */
                STAT_TCP_RECEIVED,  /* bytes from clients, counted as they pass */
                STAT_TCP_SENT,
                STAT_TCP_COUNTS
};

struct stat_model { /* responses of one language model */
    struct stat_model *next;
    void *sampled;               /* the control thread's own data, like stat_cell.sampled */
    char name[STAT_MODEL_BYTES]; /* empty: the response did not name its model */
    _Atomic uint64_t tokens[TOKENS];
    _Atomic uint64_t squares[SQUARES];
    struct gs_hist times[TIMINGS];
};

/* Some calls of a cell are counted a second time: by their MCP tool, and by their route. A route is
 * the name of a routing rule, the path of a gRPC method, or both with a blank between them. */
enum stat_part_kind { STAT_TOOL, STAT_ROUTE, STAT_PART_KINDS };

struct stat_part { /* calls of one tool or route */
    struct stat_part *next;
    void *sampled; /* the control thread's own data, like stat_cell.sampled */
    _Atomic uint64_t results[RESULT_FAILURE + 1]; /* by enum request_result */
    _Atomic uint64_t errors; /* the failures that were reported inside a 200 response */
    struct gs_hist time;     /* like stat_cell.latency */
    char name[];
};

/* For STAT_ROLLOUT, marks[i] of a cell counts the attempts that were still open after STAT_OPEN_MS
 * << i. marks[STAT_MARK_SLOW] counts those that exceeded the rollout's latency limit. */
#define STAT_OPEN_MS 250
enum { STAT_MARK_SLOW = 12, STAT_MARKS };

/* A response may report a score in x-gossamer-score. Scores are stored as integers, and this value
 * stands for a score of 1. */
#define STAT_SCORE_ONE 10000
enum stat_score { SCORE_COUNT, SCORE_SUM, SCORE_SQUARES, SCORE_INVALID, SCORES };

enum stat_bytes { STAT_RECEIVED, STAT_SENT, STAT_BYTES }; /* bodies of requests and responses */

/* The labels by which the counters distinguish the endpoints of one subset. */
struct stat_callee {
    uint64_t hash;           /* of the texts; set by stat_callee_new() */
    struct gs_slice version; /* the instance's version, from its labels (label_version()) */
    /* The name of a server that the configuration lists under `external`. */
    struct gs_slice provider;
    struct gs_slice workload; /* the workload's name; empty if it equals that of the service */
    struct gs_slice site;     /* the instance's site (site.h); empty if it is that of this node */
};
/* Copies the texts into the arena. Returns NULL if all are empty. */
const struct stat_callee *stat_callee_new(struct gs_arena *a, const struct stat_callee *texts);

/* Identifies one counter cell, by caller and callee, among the cells of one service, subset and
 * direction. */
struct stat_key {
    /* Callers are compared by the address of `caller`, so each version of a caller needs its own
     * copy of the name. Both texts must outlive the table. */
    const char *caller, *caller_version; /* the version may be NULL */
    /* The version, provider and workload that were called, or NULL. A new cell makes its own
     * copy. */
    const struct stat_callee *callee;
};

union stat_outcome { /* how an HTTP request has ended, for Istio's labels */
    struct {
        uint32_t status : 10, reason : 8; /* the status is 0 without a response */
        uint32_t is_grpc : 1, retries_used : 1, is_set : 1;
    };
    uint32_t bits;
};
/* How many counters a cell has for outcomes. The last six are for whole classes of status codes,
 * and count the outcomes for which no other counter is left. */
#define STAT_OUTCOMES 20

struct stat_cell { /* only one worker writes a cell, with relaxed stores */
    const char *caller, *caller_version;
    uint64_t callee_hash;
    const char *version, *provider, *workload, *site; /* these and caller_version may be empty */
    _Atomic bool is_expired; /* set by stat_expire(); readers then ignore the cell */
    /* The next cell for the same service, subset and direction. It counts another caller or
     * callee. */
    struct stat_cell *_Atomic next;
    struct stat_cell *next_unlinked;
    /* The control thread's own data about the cell (mesh/node/history/sampler.c). It is freed with
     * gs_free() when the cell is. */
    void *sampled;
    struct stat_model *_Atomic models;
#define COUNT(member, id, number, shown, metric, help) _Atomic uint64_t member;
#include <gossamer/counts.def>
#undef COUNT
    _Atomic uint64_t bytes[STAT_BYTES];
    _Atomic uint64_t scores[SCORES], marks[STAT_MARKS];
    /* A routing rule that splits its traffic among several backends has sent a request that this
     * cell counts. */
    _Atomic bool is_weighted;
    _Atomic uint64_t plaintext; /* attempts that crossed the network without TLS */
    _Atomic uint64_t retries[RETRY_CAUSES];
    _Atomic uint64_t tcp[STAT_TCP_COUNTS];
    _Atomic uint32_t active;
    /* How many requests have begun and ended that count only their tokens here; see stat_pin(). */
    _Atomic uint32_t pins, unpins;
    _Atomic uint32_t overdue; /* the part of `active` that is overdue (proxy/telemetry/overdue.h) */
    struct {
        _Atomic uint32_t status;
        _Atomic uint64_t count;
    } codes[STAT_CODES];
    _Atomic uint64_t reasons[REASON_COUNT];
    _Atomic uint32_t outcomes[STAT_OUTCOMES]; /* union stat_outcome */
    _Atomic uint64_t outcome_counts[STAT_OUTCOMES];
    /* Two times, for outbound and inbound requests alike. Both start at the request's headers.
     * `latency` ends with the response headers, or later if the protocol has its result in the body
     * (see exchange_time.answered_ns). `total` ends with the exchange. */
    struct gs_hist latency, total;
    struct stat_part *_Atomic parts[STAT_PART_KINDS];
};

struct stat_label {
    struct gs_slice ns, service, subset;
    uint16_t port;
    enum stat_direction direction;
};

/* Assigns a number to each struct stat_label. Only for the control thread, unless noted. */
struct stat_names;
struct stat_names *stat_names_new(void);
void stat_names_free(struct stat_names *n);
uint32_t stat_names_get(struct stat_names *n,
                        const struct stat_label *label); /* UINT32_MAX: no number is free */
/* Sets aside the counter ids that stat_names_outside() gives to hosts outside the mesh. Call it
 * before any worker calls that function. A second call does no harm. */
void stat_names_reserve_outside(struct stat_names *n);
/* Returns the number under which calls from pods in `ns` to a host outside the mesh are counted, or
 * UINT32_MAX if there is none. At most STAT_OUTSIDE_MAX hosts get a number of their own, and one
 * namespace may use at most a quarter of these numbers. Further hosts share a number with the name
 * STAT_OTHER. Any thread. */
uint32_t stat_names_outside(struct stat_names *n, struct gs_slice ns, struct gs_slice host,
                            uint16_t port);
/* One namespace may have counters for at most a quarter of the STAT_OUTSIDE_MAX hosts outside the
 * mesh. Returns the i-th namespace that has reached this limit, or an empty slice if there are no
 * more. */
struct gs_slice stat_names_outside_full(const struct stat_names *n, size_t i);
size_t stat_names_outside_used(const struct stat_names *n);
/* The label that has this number, or NULL if it is unused. Numbers are below stat_names_end(). */
const struct stat_label *stat_names_at(const struct stat_names *n, uint32_t id);
uint32_t stat_names_end(const struct stat_names *n);
/* Call these when a compiled service or virtual host (a blob) starts or stops using the counter id.
 * An id of UINT32_MAX is ignored. */
void stat_names_ref(struct stat_names *n, uint32_t id);
void stat_names_unref(struct stat_names *n, uint32_t id);
/* stat_names_reap() releases the counter ids that no compiled service or virtual host (blob) has
 * used for STAT_KEPT_MS. It calls gone() for each id. That callback must clear the id's counters,
 * or return false if a request still uses them. */
typedef bool (*stat_gone_cb)(void *arg, uint32_t id);
void stat_names_reap(struct stat_names *n, uint64_t now_ms, stat_gone_cb gone, void *arg);
size_t stat_names_used(const struct stat_names *n);

/* The request counters of one worker. They are grouped in cells (struct stat_cell), which are
 * created on first use. The control thread may read them. */
struct stat_table;
struct stat_table *stat_table_new(void);
void stat_table_free(struct stat_table *t);
/* Finds or creates the counter cell for one caller and callee (`key`) under `id`, which stands for
 * a service, subset and direction. Returns NULL if `id` is UINT32_MAX. Only the table's worker may
 * call it. */
struct stat_cell *stat_table_get(struct stat_table *t, uint32_t id, const struct stat_key *key);
/* The worker calls this when a request starts (by = 1) or stops (by = -1) using the counters of
 * `id`. In between, that id is not released for reuse. */
void stat_table_use(struct stat_table *t, uint32_t id, int by);
/* Returns how many cells and models of this table count against the limit STAT_LABELS_MAX. */
size_t stat_table_labels(const struct stat_table *t);
bool stat_table_is_used(const struct stat_table *t, uint32_t id);
/* Find or create a cell's counters for one model, tool or route. `name` is copied. That of a model
 * must be shorter than STAT_MODEL_BYTES. Only the table's worker may call these. */
struct stat_model *stat_table_model(struct stat_table *t, struct stat_cell *c, const char *name);
struct stat_part *stat_table_part(struct stat_table *t, struct stat_cell *c,
                                  enum stat_part_kind kind, const char *name);
bool stat_is_label(struct gs_slice s); /* is s printable ASCII that needs no escapes in a label? */
/* The control thread iterates over the counter cells of one id (a service, subset and direction)
 * with these two functions: for (c = stat_table_peek(t, id); c; c = stat_cell_next(c)) */
struct stat_cell *stat_table_peek(const struct stat_table *t, uint32_t id);
struct stat_cell *stat_cell_next(const struct stat_cell *c);
/* Versions of a service come and go, so the cells of old versions must be freed to make room. That
 * takes three steps: the control thread marks a cell with stat_expire(), the worker unlinks the
 * cell when no request uses it, and stat_table_sweep() frees it. */
void stat_expire(struct stat_cell *c);
void stat_table_sweep(struct stat_table *t);
/* Do the two cells count the same caller and callee? They may belong to different workers. */
bool stat_same_key(const struct stat_cell *a, const struct stat_cell *b);
/* Calls each() with the cells of these lists that have the same key, for one key after another. */
void stat_each_key(struct stat_cell *const *first, size_t count,
                   void (*each)(void *arg, struct stat_cell *const *cells, size_t count),
                   void *arg);
/* Removes all counter cells that the table has under `id`. Call it only when no request and no
 * snapshot uses that id any more. Control thread. */
void stat_table_clear(struct stat_table *t, uint32_t id);

/* Counts a request that has ended, and returns how it was classified. status is 0 if there was no
 * response. */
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

/* A holder counts a request as inbound, but its tokens in an outbound cell, where commands read
 * them. These keep that cell from being reused meanwhile, without showing a request in it. */
static inline void
stat_pin(struct stat_cell *c)
{
    c->pins++;
}

static inline void
stat_unpin(struct stat_cell *c)
{
    c->unpins++;
}

static inline bool
stat_is_in_use(const struct stat_cell *c)
{
    return c->active > 0 || c->pins != c->unpins;
}

struct stat_sum {
#define COUNT(member, id, number, shown, metric, help) uint64_t member;
#include <gossamer/counts.def>
#undef COUNT
    uint64_t plaintext, active, retries[RETRY_CAUSES], bytes[STAT_BYTES];
    uint64_t tcp[STAT_TCP_COUNTS], scores[SCORES];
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

struct stat_caller { /* The counters for one caller and callee, added up over all workers. */
    const char *name;
    const char *caller_version, *version, *provider, *workload, *site; /* empty: none */
    struct stat_sum sum;
    GS_VEC(struct stat_model_sum) models;
    GS_VEC(struct stat_outcome_sum) outcomes;
};

typedef void (*stat_caller_cb)(void *arg, const struct stat_caller *c);
/* Adds up the workers' counter cells that have the same caller and callee, and calls each() for
 * every sum. `first` has one list of cells for each worker. All lists must come from
 * stat_table_peek() with the same id, each from that worker's table. */
void stat_each_caller(struct stat_cell *const *first, size_t count, stat_caller_cb each, void *arg);

#define PROXY_REQUEST_ID_MAX 47
#define TRACE_PREFIX_MIN 8 /* a shorter beginning of an id would find unrelated traces */
/* A request that the history keeps as an example, usually because its first attempt did not
 * succeed. All texts are borrowed. */
struct proxy_request {
    uint64_t time_ms; /* when it ended; since 1970 */
    /* A value that is equal for requests that went wrong in the same way and in the same place. */
    uint64_t kind;
    bool is_failure;    /* true: it failed or was retried; false: it got a 4xx or was cancelled */
    struct gs_slice id; /* the first PROXY_REQUEST_ID_MAX bytes of the request id */
    struct gs_slice ns, service; /* empty: unknown */
    struct gs_slice json;        /* an object, as in the access log */
    /* If this is not 0, the request was kept as an example because it was slow. `kind` is then the
     * same for all requests of one caller to one service. */
    uint64_t latency_us;
};
typedef void (*proxy_request_cb)(void *arg, const struct proxy_request *r);
