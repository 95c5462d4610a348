/* spending.h - counts how much of each budget (of requests, tokens or money) the whole mesh has
 * used. Workers charge their requests here, and the control thread exchanges the counts with other
 * nodes (mesh/features/budgets/). The functions take a lock, unless noted.
 *
 * An account counts one budget, for one caller or for all, in one calendar window such as a day. It
 * has one share for each process that has charged it: a share is what that process has charged. The
 * account's usage is the sum of the shares. Each share is identified by a number, called its
 * source. The counters in a share only grow, so two copies of a share merge by taking their maxima,
 * in any order and any number of times.
 *
 *     spending_take ─▶ own share ─▶ spending_write_own ─▶ gossip ─▶ spending_merge on other nodes
 *
 * A budget may also have an account for each value of a header, such as the id of a user. There are
 * too many of those to gossip. Their names are also private. So a node reports those shares to a
 * few keepers (mesh/features/budgets/keepers.h), which respond with the sums of all other
 * processes.
 *
 * The merging follows Shapiro et al., "A comprehensive study of Convergent and Commutative
 * Replicated Data Types" (2011), 3.1.3. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/loop.h>
#include <gossamer/snapshot.h>

#define SPENDING_BYTES_PER_TOKEN 4
/* A process publishes its usage of each caller's account in records of at most
 * SPENDING_OWN_BYTES. Once those are full, all further callers are charged to one common
 * account with this name. */
#define SPENDING_OTHERS "(others)"
/* A budget for each run also adds up all runs in an account with this name, to compare them with
 * the calls without a run. Neither sum has a limit. */
#define SPENDING_RUNS "(runs)"

struct spending;
struct invite_bans;
struct terms;

/* Makes the "source" of a process: the number that names its shares, which are its parts of the
 * usage of each account. On a limited node, the number also identifies the invite that the node
 * joined with. So every node can limit how many shares the nodes of one invite have, even if it
 * gets those shares second-hand in the record of a full node. */
uint64_t spending_source(const struct terms *own, uint64_t random);
/* `source` is the number under which this process's usage is recorded in each account
 * (spending_source()). It must not be 0. */
struct spending *spending_new(uint64_t source);
/* Makes this process the successor of the one with that source, which it replaces in a hot restart.
 * Call it before the first charge. Limited nodes have no successors. */
void spending_succeed(struct spending *s, uint64_t former);
/* Merges the shares of all predecessors into one for each account, so that reloads take no room.
 * All of them must have ended, and their last numbers must be here. Without with_values, it skips
 * the accounts of header values. Returns false if nothing has changed. */
bool spending_fold(struct spending *s, bool with_values);
/* Do all nodes of the site have META_ANSWERS? Until then, nothing is folded, and reports have no
 * names of users. */
void spending_set_all_current(struct spending *s, bool are_current);
uint64_t spending_own_source(const struct spending *s); /* takes no lock */
void spending_free(struct spending *s);                 /* accepts NULL */
/* Makes spending_merge() trust the records of other nodes less (for kubernetes.api_policy_only). A
 * merge then ignores resets of accounts, and does not let a process's share of an account release
 * more than that share has reserved. In this mode the node does not use the clocks of other nodes,
 * so its own clock may be far behind. It therefore keeps the accounts of time windows that seem to
 * be up to a month in the future. Call this before the first merge. */
void spending_distrust(struct spending *s);
/* Sets w as the way to wake the control thread when spending_news() rises, which means that there
 * is more usage to publish. With NULL, the thread is no longer woken. */
void spending_set_wake(struct spending *s, struct gs_wake *w);

/* ---- windows ---- */

struct spending_window {
    uint64_t start_ms, end_ms; /* since 1970 */
};

struct spending_window spending_window(enum budget_reset reset, uint64_t wall_ms);
/* The clock that decides which time window of a budget is current: the monotonic clock plus this
 * offset. Accounts of windows that seem to lie in the future are dropped only if the clock is
 * confirmed, usually by other nodes, because an unconfirmed clock might be behind. */
struct spending_clock {
    int64_t offset_ms;
    bool is_confirmed;
};
/* If the clock jumps, either time may be the wrong one. So the accounts that are current by one of
 * the last few clocks are kept too, and count again if that time returns. */
void spending_set_clock(struct spending *s, struct spending_clock c);
/* Until this monotonic time, no account is dropped, and for a day longer none that lies in the
 * future. A confirmed clock ends that early if the table is full. Call before workers start. */
void spending_doubt_clock(struct spending *s, uint64_t until_ms);
uint64_t spending_wall_ms(const struct spending *s, uint64_t now_ms);

/* ---- requests ---- */

struct spending_value {
    /* The value of a request header, for a budget that has a separate allowance for each value. It
     * is printable UTF-8, and empty if the request has no value for that budget. */
    char text[SPENDING_VALUE_MAX + 1];
    bool is_header; /* It is a whole header, and not a member of `baggage`, a model or a tool. */
};

/* Returns true if the value can be shown as it is: it is short enough, and printable UTF-8. */
bool spending_is_name(struct gs_slice value);
/* Writes the form of a value that identifies its account on all nodes, and returns `out`. It is
 * short and plain ASCII. If the value is not, or is secret, it ends with a hash. */
const char *spending_value_id(struct gs_slice value, bool is_secret,
                              char out[static SPENDING_VALUE_MAX + 1]);

struct spending_request {
    const struct rate_limit *const *budgets; /* the budgets that apply to the request */
    uint32_t count;
    const char *caller;
    uint64_t now_ms; /* monotonic */
    /* A WebSocket to a model carries many responses, and each is charged separately. This is the
     * number of its responses in flight, including this one, or 0 for an ordinary request. The
     * other responses count as already used. Even if a budget refuses this response,
     * spending_take() sets *charge, because the other responses must still be paid for. */
    uint32_t in_flight;
    /* For a WebSocket, the price of the SPENDING_OUTPUT_TOKENS tokens that are reserved for a
     * response, in billionths of the currency. */
    uint64_t output_nanos;
    /* For each budget that is kept per value of a header, the value in this request. NULL if there
     * are no such values. */
    struct spending_value *values;
};

struct spending_charge; /* what is reserved for one request */

struct spending_amount {
    /* The tokens, and their cost in billionths of the currency (prices.h). */
    uint64_t tokens, nanos;
};

struct spending_cost {
    uint64_t requests;              /* 1, or 0 if policy has refused the request */
    struct spending_amount counted; /* what the provider has reported */
    /* Our estimate of what the provider has not reported, for a call that is known to be for a
     * model. */
    struct spending_amount estimated;
    /* Our estimate for a call that might be for a language model, although we are not sure. Because
     * it is only a guess, a budget is charged at most a tenth of its allowance (its limit for one
     * time window) for it. */
    struct spending_amount guessed;
    /* The request ended before a policy could allow or deny it, so the caller may have had no right
     * to use a shared budget. Only the budgets that have an allowance for each caller are
     * charged. */
    bool is_undecided;
};

/* Charges a request to all its budgets, and returns NULL. The caller must later pass *charge to
 * spending_settle(). If one of the budgets is used up, this charges none of them, and returns that
 * budget. Only a WebSocket reserves tokens here; others use spending_reserve_or_wait(). */
const struct rate_limit *spending_take(struct spending *s, const struct spending_request *r,
                                       struct spending_charge **charge);
enum spending_state {
    SPENDING_LEFT,
    SPENDING_RESERVED, /* requests in flight have reserved all that is left */
    SPENDING_USED_UP,  /* this and the next states refuse calls until a window ends */
    /* There is no room for an account of the caller or value, and the common one is used up. */
    SPENDING_POOL_USED_UP,
    SPENDING_NO_ROOM, /* the caller gets no account: see SPENDING_TENANT_BYTES */
};
enum spending_state spending_state(struct spending *s, const struct rate_limit *l,
                                   const char *caller, const char *value /* or NULL */,
                                   uint64_t now_ms);

/* Does one of the budgets in c count tokens? Takes no lock. */
bool spending_counts_tokens(const struct spending_charge *c);
/* This function and the next each look for one of the budgets in c. They return that budget's
 * description, or NULL if they find none. The text lasts as long as c.
 *
 * This one finds a budget that counts money. It takes no lock. */
const char *spending_find_money(const struct spending_charge *c);
/* Finds a budget that does not allow this kind of call, whose tokens the node cannot count. Takes
 * no lock. */
const char *spending_forbids(const struct spending_charge *c, enum uncounted kind);
/* Raises the reservation to the cost of the whole call, whatever is left. If other requests have
 * taken all of a budget, returns that budget's description, and otherwise NULL. */
const char *spending_reserve(struct spending_charge *c, struct spending_amount call);
/* Charges a part of the cost, such as one attempt, and keeps the reservation. */
void spending_add(struct spending_charge *c, struct spending_cost cost);
/* Charges the rest of the cost, ends the reservation, and frees the charge. */
void spending_settle(struct spending_charge *c, struct spending_cost cost);

/* ---- waiting for room ---- */

enum spending_verdict { SPENDING_UNASKED, SPENDING_WAITS, SPENDING_ADMITTED, SPENDING_REFUSED };

/* Reserves the cost of the whole call in all budgets of tokens, as soon as the calls in flight
 * leave anything of each. So calls that stay within their reservations exceed a budget by at most
 * one. The calls of an account are admitted in order. If the result is SPENDING_WAITS, wake() is
 * called when the verdict has changed, from any thread and with the lock. */
enum spending_verdict spending_reserve_or_wait(struct spending_charge *c,
                                               struct spending_amount call, void (*wake)(void *arg),
                                               void *arg);
enum spending_verdict spending_verdict(const struct spending_charge *c); /* takes no lock */
/* Call it for a call that waits, if it may be the second pass of a call in flight, which cannot end
 * before it. In accounts that callers share, it then waits only for this process's other such
 * calls. Returns the new verdict. */
enum spending_verdict spending_set_nested(struct spending_charge *c);
/* Lowers the reservations of an admitted call to this amount, where they are higher. */
void spending_lower(struct spending_charge *c, struct spending_amount call);

struct spending_refusal {
    enum spending_state state;  /* SPENDING_LEFT: the call is admitted after all */
    const char *budget, *value; /* they last as long as the charge; `value` may be empty */
    bool has_values;            /* the budget has an account for each value */
    uint64_t end_ms;            /* of its window */
};
/* Ends the wait, if there is one, and returns why the call is not admitted. */
struct spending_refusal spending_stop_waiting(struct spending_charge *c);
/* Judges the calls that wait by the present allowances. A budget that is gone has UINT64_MAX. */
void spending_follow_budgets(struct spending *s,
                             uint64_t (*allowance_of)(void *arg, uint64_t budget), void *arg);

/* Call it every SPENDING_RENEW_MS, until it returns false, after any news or merge. It renews this
 * process's reservations, and ends those that other processes have not renewed. */
bool spending_renew(struct spending *s);
/* Ends the reservations of a process that has ended, also in copies of its shares that come later.
 * Those of all other processes end until their renewal. */
void spending_end_reservations(struct spending *s, uint64_t source);
/* Ends the reservations of the processes that this one has replaced, which must all have ended.
 * `former` is the source of the last one, or 0. */
void spending_end_predecessors(struct spending *s, uint64_t former);
uint64_t spending_source_of(struct gs_slice record); /* of its first share; 0 if it has none */

/* ---- asking the keepers ----
 *
 * Gossip is too slow for a burst. So each of n nodes may take only 1/(2n) of what is left of an
 * account on its own. At half of that it *asks*: it tells the keepers its share, and hears what all
 * others have taken. Beyond it, calls wait for the response. */

/* With 1, which is the default, nothing is ever asked. */
void spending_set_nodes(struct spending *s, uint32_t nodes);
/* A newer process admits calls too now, without asking. So this one asks about all its
 * reservations, and admits a call only if it still fits once the answer to its reservation has
 * come. */
void spending_set_replaced(struct spending *s);

struct spending_asks {
    uint64_t last;  /* the position of the newest question */
    bool is_open;   /* some question is not confirmed yet */
    bool is_urgent; /* since the last call, a request has begun to wait only for a response */
};
/* A new question wakes the control thread. */
struct spending_asks spending_take_asks(struct spending *s);
/* Like spending_write_report(), for the open questions. */
bool spending_write_asks(struct spending *s, uint64_t *position, struct gs_buf *out);
struct spending_reporter;
/* Merges that on a keeper, and writes the response. The result is as for spending_take_report(). */
bool spending_answer(struct spending *s, struct gs_slice asks, const struct spending_reporter *from,
                     struct gs_buf *out);
void spending_hear_answer(struct spending *s, struct gs_slice answer);
/* All keepers that respond have answered the questions up to this position. */
void spending_confirm(struct spending *s, uint64_t position);

/* Writes a *receipt*: to which accounts c is about to be charged this estimate. */
void spending_receipt(const struct spending_charge *c, struct spending_amount estimated,
                      struct gs_buf *out);
/* Replaces that estimate. An amount that is given back reaches other nodes like a reset. */
void spending_correct(struct spending *s, struct gs_slice receipt, struct spending_amount counted);

/* ---- records ---- */

/* How much this process has charged that it has not published yet. */
enum spending_news {
    SPENDING_NO_NEWS,
    SPENDING_SMALL_NEWS,
    /* An account's usage has grown by a thousandth of its allowance. Once less than a fifth of
     * the allowance is left, any growth counts as large. */
    SPENDING_LARGE_NEWS,
};

/* Returns how much this process has charged since the last spending_write_own(). */
enum spending_news spending_news(struct spending *s);
/* Writes this process's usage of each account (its shares) as the values of up to `count` gossip
 * records, in order, with at most RECORD_VALUE_MAX bytes each. A limited node has only one. `terms`
 * are the terms of this node's invite, which limit the total size of the node's records
 * (terms_record_bytes()). That record leaves half of it free for those about instances. */
void spending_write_own(struct spending *s, const struct terms *terms, struct gs_buf *out,
                        size_t count);
/* Merges a record of spending_write_own() or spending_write_kept(). Returns false, and changes
 * nothing, if the record is malformed. */
bool spending_merge(struct spending *s, struct gs_slice record);
/* Like spending_merge(), for the record of a limited node. It skips void shares, and those of each
 * budget for whose id counts() is false. */
bool spending_merge_if(struct spending *s, struct gs_slice record,
                       bool (*counts)(void *arg, uint64_t budget), void *arg);
/* Returns true if this limited node is allowed to write the gossip record. The record consists of
 * shares, each of which is one process's usage of one account. Each share must come from a node of
 * the invite that this limited node joined with. Each must also be in the account of one of the
 * node's own callers, or in an account that all callers have in common. */
bool spending_fits(struct gs_slice record, const struct terms *t, const struct gs_id *node);
/* Makes the shares of some invites *void*: they no longer count, here and on each node that gets
 * them in a record. That is final, even if a later invite has the same name. A ban's key is the
 * spending_source() of an invite for random = 0. Returns false if no share has changed. After
 * spending_distrust(), no share ever becomes void, because a stolen node could ban any invite.
 * Without with_values, it skips the many accounts of header values. */
bool spending_void(struct spending *s, bool with_values, const struct invite_bans *bans);
/* A limited node has only one gossip record for its usage of budgets. So that record must also
 * carry the usage (the shares) of the node's earlier processes. After this call,
 * spending_write_own() includes the shares in `record` that the terms t allow this node to publish.
 * The record is from an earlier process, or from another node of the invite. Pass it to
 * spending_merge() first. */
void spending_inherit(struct spending *s, struct gs_slice record, const struct terms *t,
                      const struct gs_id *node);

/* A share is one process's usage of one budget account. When a process ends, its shares must stay
 * in some node's gossip record, or the usage would be lost. A share is "covered" if the record of
 * another live node has it. This node keeps those shares of other processes that are not covered.
 * To find them, call spending_uncover(), then spending_cover() for each record, and then
 * spending_write_kept(). */
enum spending_cover {
    SPENDING_UNCOVERED,
    /* Another node's record has this share (the usage of some process), but that node will drop the
     * share if this node keeps it too. */
    SPENDING_COVERED_FOR_NOW,
    SPENDING_COVERED,
    SPENDING_COVERED_BY_OWNER, /* the record is that of spending_write_own() */
};
void spending_uncover(struct spending *s);
void spending_cover(struct spending *s, struct gs_slice record, enum spending_cover how);
/* Writes the shares (each is one process's usage of one account) that this node keeps on behalf of
 * other processes, such as those that have ended. It fills the buffers in order, with at most
 * RECORD_VALUE_MAX bytes each. It omits the shares of windows that have ended, because nodes would
 * otherwise pass them on for ever. */
void spending_write_kept(struct spending *s, uint64_t now_ms,
                         struct gs_buf out[static SPENDING_KEPT_RECORDS]);

/* ---- the accounts of header values, such as users ---- */

/* Returns true if this process has changed such an account since the last call. The first change
 * after a call wakes the control thread. */
bool spending_take_value_news(struct spending *s);
/* Writes a report for a keeper, with the shares that have changed after *position, and advances
 * that. Returns true if more are left than fit into KEEPERS_REPORT_BYTES. */
bool spending_write_report(struct spending *s, uint64_t *position, struct gs_buf *out);

struct spending_reporter {
    const struct terms *terms; /* NULL for a full node */
    const struct gs_id *id;
    bool (*may_charge)(void *arg, uint64_t budget);    /* only asked for a limited node */
    uint64_t (*allowance)(void *arg, uint64_t budget); /* UINT64_MAX if it is not in effect */
    void *arg;
};

/* Merges a report on a keeper, and writes the response. That has the sums for the accounts that the
 * sender has charged, and for those that were used up, reset or lowered by a ban after *heard,
 * which is advanced. A limited node gets only the accounts of its callers, and those that its
 * invite has charged. Returns false if a part of the report was skipped as malformed or not
 * allowed. */
bool spending_take_report(struct spending *s, struct gs_slice report,
                          const struct spending_reporter *from, uint64_t *heard,
                          struct gs_buf *out);
/* Writes the sums of one account, as in the response to a report of the process `source`. */
void spending_write_sums(struct spending *s, uint64_t id, struct spending_window w,
                         const char *caller, uint64_t source, struct gs_buf *out);
/* Merges up to KEEPERS_REPORT_BYTES of a keeper's sums, and returns how many bytes it has read. */
size_t spending_merge_sums(struct spending *s, struct gs_slice sums);
/* Writes the shares for the disk: all if is_whole, and otherwise those that have changed since the
 * last call. */
void spending_save_values(struct spending *s, bool is_whole, struct gs_buf *out);
/* Merges the output of spending_save_values(). With is_saved, those shares are on disk already, so
 * the next save need not repeat them. */
void spending_load_values(struct spending *s, struct gs_slice bytes, bool is_saved,
                          uint64_t now_ms);

/* Drops the accounts of all windows but the current ones. Returns false if there were none to
 * drop. */
bool spending_sweep(struct spending *s, uint64_t now_ms);

/* ---- surviving a kill ---- */

/* What this process has charged to one account. It has no reservations. */
struct spending_saved {
    struct gs_slice key;   /* the same for each version of the share, and unique among processes */
    struct gs_slice bytes; /* for spending_restore() */
    uint64_t end_ms;       /* of its window, since 1970 */
};

/* Visits each share of this process that has changed after *position, which is 0 at first, and
 * advances that. Any thread may call it. visit() runs without the lock. */
void spending_each_change(struct spending *s, uint64_t *position,
                          void (*visit)(void *arg, const struct spending_saved *share), void *arg);
/* Has changed() called for the first change after each spending_each_change(), or never with NULL.
 * It runs on the thread of that change, with the lock, so it must not call this header's
 * functions. */
void spending_watch(struct spending *s, void (*changed)(void *arg), void *arg);
/* Merges the `bytes` of an earlier process of this node, from any thread. Merging them again, or an
 * older version, changes nothing. Returns false if they are malformed. */
bool spending_restore(struct spending *s, struct gs_slice bytes, uint64_t now_ms);
/* Returns true if shares were restored since the last call. They must then be published. On a
 * limited node, this does for them what spending_inherit() does. */
bool spending_take_restored(struct spending *s, const struct terms *t, const struct gs_id *node);

/* ---- backups ---- */

/* Appends the shares of all accounts, without reservations. It begins with the account number *at,
 * which is 0 at first, and advances that. Returns true if more are left than fit into `out`. */
bool spending_export(struct spending *s, size_t *at, struct gs_buf *out);
bool spending_is_export(struct gs_slice bytes);
/* Merges the shares of current windows from such bytes. Merging them again changes nothing. */
void spending_import(struct spending *s, struct gs_slice bytes, uint64_t now_ms);

/* ---- for operators ---- */

struct spending_row {
    /* The caller; "" for the account of all callers; "CALLER=ID" for the account of a header
     * value, with its spending_value_id(). */
    char caller[CALLER_NAME_MAX + 1];
    char value[SPENDING_VALUE_MAX + 1]; /* that value, or its id if this node has only that */
    uint64_t used, estimated, refused;  /* since the window began, or since its last reset */
    /* The total of what resets have cleared from the account. It grows with each reset that clears
     * anything. */
    uint64_t cleared;
    uint64_t charged; /* the part of `used` that is not just reserved by requests in flight */
};

/* Iterates over the accounts of the budget `id` in the window w, sorted by caller. With of_values
 * it lists the accounts of header values, and otherwise all the other accounts. Zero the row and
 * *at to start. */
bool spending_next(struct spending *s, uint64_t id, struct spending_window w, bool of_values,
                   struct spending_row *row, size_t *at);
/* Iterates over the accounts of header values in the order of their changes, beginning after
 * *position, which is 0 at first. *id gets the account's budget, and *start_ms the beginning of its
 * window. */
bool spending_next_changed(struct spending *s, uint64_t *position, uint64_t *id, uint64_t *start_ms,
                           struct spending_row *row);
/* Clears what a caller's account was charged. The reset is stored in the account like the usage of
 * a process (a share), so it reaches other nodes in the records of spending_write_kept(), or in
 * reports. */
void spending_reset(struct spending *s, uint64_t id, struct spending_window w, const char *caller);

struct spending_counters {
    uint64_t accounts;
    /* How many shares (one process's usage of one account) were dropped, because they did not fit
     * into memory or into the gossip records. */
    uint64_t dropped;
    /* Requests that were charged to the common account SPENDING_OTHERS, because there was no room
     * for an account of their caller. */
    uint64_t pooled;
    /* Requests whose header value, such as the id of a user, got no account of its own for lack of
     * room. */
    uint64_t pooled_values;
    uint64_t value_changes; /* how often a share of such a value has changed */
};
struct spending_counters spending_counters(struct spending *s);
