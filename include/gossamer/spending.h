/* spending.h - how much of each budget the whole mesh has used. Workers charge it, and the control
 * thread exchanges it with other nodes (mesh/budgets/). All functions take a lock.
 *
 * An account counts one budget, for one caller or for all, in one calendar window. It has one share
 * for each process that has charged it. The numbers of a share only grow, so two copies merge by
 * their maxima, in any order and any number of times.
 *
 * A budget may also have an account for each value of a header, such as the id of a user. There are
 * too many of those to gossip. So a node saves its own counts, and sends only the largest accounts:
 * a user matters to other nodes only after using much of the allowance.
 * Source: Shapiro et al., "A comprehensive study of Convergent and Commutative Replicated Data
 * Types" (2011), 3.1.3. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/loop.h>
#include <gossamer/snapshot.h>

#define SPENDING_BYTES_PER_TOKEN 4
#define SPENDING_OTHERS "(others)" /* the caller of an account, beyond SPENDING_OWN_BYTES */

struct spending;
struct terms;

/* The source of a process. On a limited node it names the invite, so every node can limit the
 * shares of an invite, also in the records of full nodes. */
uint64_t spending_source(const struct terms *own, uint64_t random);
/* source: not 0. It names the shares of this process. */
struct spending *spending_new(uint64_t source);
/* The source for accounts of values, which is the same for all processes of a node. */
void spending_set_node(struct spending *s, uint64_t source);
void spending_free(struct spending *s); /* accepts NULL */
/* Call it before the first merge. Merges then ignore resets, and no share can release more than it
 * has reserved. The clock may be wrong, so windows up to a month ahead are kept. */
void spending_distrust(struct spending *s);
/* The wake is sent when spending_news() rises. NULL: nothing is sent from now on. */
void spending_set_wake(struct spending *s, struct gs_wake *w);

/* ---- windows ---- */

struct spending_window {
    uint64_t start_ms, end_ms; /* since 1970 */
};

struct spending_window spending_window(enum budget_reset reset, uint64_t wall_ms);
/* Windows follow this clock, which is the monotonic one plus an offset. The accounts of later
 * windows are dropped only with a clock that is confirmed, usually by other nodes. */
struct spending_clock {
    int64_t offset_ms;
    bool is_confirmed;
};
void spending_set_clock(struct spending *s, struct spending_clock c);
uint64_t spending_wall_ms(const struct spending *s, uint64_t now_ms);

/* ---- requests ---- */

struct spending_value {
    char text[SPENDING_VALUE_MAX + 1]; /* printable ASCII; empty: none */
};

struct spending_request {
    const struct rate_limit *const *budgets; /* that apply */
    uint32_t count;
    const char *caller;
    bool has_prompt; /* so SPENDING_OUTPUT_TOKENS are reserved */
    uint64_t now_ms; /* monotonic */
    /* For a socket: the responses that it has in flight, with this one. The others count as used.
     * It gets its charge even if it is refused, because it must pay for them. 0: it is no
     * socket. */
    uint32_t in_flight;
    uint64_t output_nanos;         /* for a socket: the price of SPENDING_OUTPUT_TOKENS */
    struct spending_value *values; /* for each budget; NULL: none has one */
};

struct spending_charge; /* what is reserved for one request */

struct spending_amount {
    uint64_t tokens, nanos; /* nanos: what they cost, as in prices.h */
};

struct spending_cost {
    uint64_t requests;                /* 1, or 0 if policy has refused it */
    struct spending_amount counted;   /* by the provider */
    struct spending_amount estimated; /* more, of a call that is known to be for a model */
    struct spending_amount guessed; /* the same for another call; at most a tenth of an allowance */
    bool is_undecided; /* policy might have refused it, so only a budget for each caller pays */
};

/* Charges all budgets, and returns NULL. *charge is then due to spending_settle(). If a budget has
 * nothing left, this charges none, and returns that one. */
const struct rate_limit *spending_take(struct spending *s, const struct spending_request *r,
                                       struct spending_charge **charge);
enum spending_state {
    SPENDING_LEFT,
    SPENDING_RESERVED, /* nothing is left now, but requests in flight may return over a fifth */
    SPENDING_USED_UP,
};
enum spending_state spending_state(struct spending *s, const struct rate_limit *l,
                                   const char *caller, const char *value /* or NULL */,
                                   uint64_t now_ms);

bool spending_counts_tokens(const struct spending_charge *c); /* takes no lock */
/* The next three return the text of a budget, which lasts as long as the charge, or NULL. */
const char *spending_find_money(const struct spending_charge *c); /* takes no lock */
/* The budget that does not allow this kind of call. Takes no lock. */
const char *spending_forbids(const struct spending_charge *c, enum uncounted kind);
/* Raises the reservation to a prompt of so many tokens, but at most to a tenth of each allowance.
 * The price must include SPENDING_OUTPUT_TOKENS. Money is reserved only now, because it depends on
 * the model. Returns the budget in which other requests have left no room since spending_take(). */
const char *spending_reserve(struct spending_charge *c, struct spending_amount prompt);
/* Charges a part of the cost, such as one attempt, and keeps the reservation. */
void spending_add(struct spending_charge *c, struct spending_cost cost);
/* Charges the rest, ends the reservation, and frees it. */
void spending_settle(struct spending_charge *c, struct spending_cost cost);

/* ---- records ---- */

enum spending_news {
    SPENDING_NO_NEWS,
    SPENDING_SMALL_NEWS,
    SPENDING_LARGE_NEWS, /* a thousandth of an allowance, or any part of its last fifth */
};

enum spending_news spending_news(struct spending *s); /* since spending_write_own() */
/* Writes the shares of this process, at most RECORD_VALUE_MAX bytes. It leaves half of
 * terms_record_bytes() for offers. terms: of this node. */
void spending_write_own(struct spending *s, const struct terms *terms, struct gs_buf *out);
/* Merges what either write function has written. False: it is malformed, and nothing changed. */
bool spending_merge(struct spending *s, struct gs_slice record);
/* May this limited node write the record? It must have only shares of its invite, for its own
 * callers or for shared accounts. */
bool spending_fits(struct gs_slice record, const struct terms *t, const struct gs_id *node);
/* A limited node has only one record. From now on, spending_write_own() adds the shares of this
 * record, which a former process wrote. Merge the record first. */
void spending_inherit(struct spending *s, struct gs_slice record);

/* The shares of other processes need a record of this node, unless another record covers them.
 * Call spending_uncover(), then spending_cover() for each record, then spending_write_kept(). */
enum spending_cover {
    SPENDING_UNCOVERED,
    SPENDING_COVERED_FOR_NOW, /* if this node keeps the share too, the other one will drop it */
    SPENDING_COVERED,
};
void spending_uncover(struct spending *s);
void spending_cover(struct spending *s, struct gs_slice record, enum spending_cover how);
/* Fills the buffers in order, with at most RECORD_VALUE_MAX bytes each. It omits windows that have
 * ended, or nodes would pass those on for ever. */
void spending_write_kept(struct spending *s, uint64_t now_ms,
                         struct gs_buf out[static SPENDING_KEPT_RECORDS]);

/* Writes what this node has charged to values since the last call, or all of it. */
void spending_save_values(struct spending *s, bool is_whole, struct gs_buf *out);
/* Adds that to the counts of this node. is_saved: the next save need not repeat it. */
void spending_load_values(struct spending *s, struct gs_slice bytes, bool is_saved,
                          uint64_t now_ms);

/* Drops the accounts of other windows than the present ones. False: there were none. */
bool spending_sweep(struct spending *s, uint64_t now_ms);

/* ---- for operators ---- */

struct spending_row {
    char caller[CALLER_NAME_MAX + 1];  /* "": all callers. For a value: "CALLER=VALUE" */
    uint64_t used, estimated, refused; /* since the window began, or since its last reset */
    uint64_t cleared;                  /* by resets; it grows with each one that has an effect */
};

/* The accounts of a budget in the present window, by caller: either those of values, or the
 * others. Zero the row and *at to start. */
bool spending_next(struct spending *s, uint64_t id, struct spending_window w, bool of_values,
                   struct spending_row *row, size_t *at);
/* Clears that account. The reset is a share, so it spreads with spending_write_kept(). */
void spending_reset(struct spending *s, uint64_t id, struct spending_window w, const char *caller);

struct spending_counters {
    uint64_t accounts;
    uint64_t dropped;       /* shares that did not fit into memory or into the records */
    uint64_t pooled;        /* requests that were charged to SPENDING_OTHERS */
    uint64_t pooled_values; /* requests whose value got no account of its own */
};
struct spending_counters spending_counters(struct spending *s);
