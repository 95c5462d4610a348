/* accounts.h - the table of accounts that implements spending.h. Only its files in this
 * folder use it. It has an account for each budget, time window and caller. An account
 * has one *share* for each process that has charged it, which holds that process's counts. The
 * number that identifies the process is the share's *source*.
 *
 * A budget can also have an account for each *value* of a header, such as the id of a user. Those
 * accounts are in a list of their own, and their shares go to keepers instead of into gossip.
 *
 * The caller of each function must hold spending.lock. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include <gossamer/base/vec.h>
#include <gossamer/prices.h>
#include <gossamer/spending.h>

#define HOUR_MS UINT64_C(3600000)
/* Each key begins with this many bytes, which identify the budget and the window. */
#define PREFIX_BYTES 14
#define KEY_BYTES_MAX (PREFIX_BYTES + CALLER_NAME_MAX)
#define NUMBER_BYTES 6
#define NUMBER_MAX ((UINT64_C(1) << 46) - 1) /* so that no sum of shares overflows */
/* A reset of an account is stored as a share with this source. Its numbers are subtracted from the
 * sums of the other shares. */
#define RESET 0
/* In the response of a keeper, the entry with this source has the sums of all processes but the
 * receiver. Its number VOIDED is the account's `voided`, and RESERVED has the sum TRUSTED. */
#define SUMS 2
#define VOIDED RELEASED
/* In a reset, this number is the sum TRUSTED at that time, plus 1; 0: the reset lacks it. */
#define RESET_TRUSTED RELEASED
/* How long an account is kept after its time window has ended. The margin is needed because the
 * clocks of nodes differ, and because a stream may end after the window. */
#define MARGIN_MS 300000
#define FORMER_CLOCKS 4
#define WINDOW_HOURS_MAX (31 * 24)
/* This bit is set in each tag, which is the hash of a limited node's invite; see
 * accounts_tag_of(). */
#define TAG_BIT (UINT32_C(1) << 31)

/* The source of a full node's process is `line:42 | generation:20 | FOLDED | 1`. A hot restart
 * keeps the random line, and raises the generation. A share with the bit FOLDED has the sums of all
 * lower sources of its line, and replaces them wherever it arrives. */
#define LINE_SHIFT 22
#define GENERATION 4
#define FOLDED 2
/* What corrections give back is in a *refund*: a share whose CHARGED and ESTIMATED are subtracted
 * from the sums. Each line has one, with the source `0 | hash of the line:41 | REFUNDS`. In the
 * response of a keeper, the source REFUNDS has the sums of all refunds but the receiver's. */
#define REFUNDS 0x2d5a94

/* The counters of a share, which is the part of an account that one process or node has charged.
 * They only grow, so the amount that is reserved now is RESERVED - RELEASED. A share of a limited
 * node is *void* if its REFUSED is NUMBER_MAX. That mark wins every merge. */
enum { CHARGED, RESERVED, RELEASED, ESTIMATED, REFUSED, NUMBERS };
/* More sums of an account: what full nodes have CHARGED, and the two numbers of its refunds. */
enum { TRUSTED = NUMBERS, CHARGED_BACK, ESTIMATED_BACK, ALL_SUMS };

#define LAPSED 4
#define UNLIMITED (UINT64_MAX / 2) /* an allowance */

struct share {
    uint64_t source;
    uint64_t n[NUMBERS];
    uint64_t position; /* in spending.changes; 0: it is not there */
    /* Whether the gossip record of another node has this share (enum spending_cover). */
    uint8_t cover;
    /* This node keeps the share for another process: the last spending_write_kept() has written
     * it. */
    bool is_kept;
    /* Another process with this node's invite wrote the share, and this one carries it on in its
     * own record; see spending_inherit(). */
    bool is_inherited;
    bool is_ahead;    /* a question has brought numbers that the process has yet to publish */
    bool is_restored; /* by spending_restore() */
    /* How often spending_renew() has run since RESERVED has last risen. From LAPSED on, all of the
     * share's reservations count as released. */
    uint8_t silence;
};

/* What an account needs only while it has reservations, and for a short time afterwards. */
struct activity {
    struct gs_list link; /* in spending.active */
    struct account *account;
    struct gs_list waiters; /* struct spending_charge, oldest first */
    /* What this process has taken that the keepers may not have, and the part of it that has
     * followed the open question. */
    uint64_t untold, since_ask;
    uint64_t position; /* of that question in spending.asks; 0: there is none */
    /* By the answers to the question `answered`, the account's usage is this much more than what
     * this process has taken. A reset can make it negative. With 0 in `answered`, it is unknown. */
    int64_t elsewhere;
    uint64_t answered;
    uint64_t nested; /* what this process has reserved with reservation.is_nested */
    bool asks_again; /* once the open question is confirmed */
    bool is_told;    /* the keepers have a reservation of this process, and must learn of its end */
    bool is_recent;  /* this process has reserved since the last spending_renew() */
};

struct account {
    struct activity *activity;   /* may be NULL */
    GS_VEC(struct share) shares; /* sorted by source */
    /* The sums over all shares, except void ones and the share RESET, which records a reset of the
     * account. */
    uint64_t sums[ALL_SUMS];
    uint64_t voided; /* the sum of CHARGED over the void shares */
    uint64_t unpublished;
    uint64_t awaited;      /* the estimates of this process that a poll may yet correct */
    uint64_t own_position; /* in spending.own_changes; 0: it is not there */
    uint64_t owner;        /* rate_limit.owner, once this process has used the account */
    uint32_t charges;      /* the open charges that point to this account */
    /* Money is counted in whole millionths of the currency unit. This is the remainder of the last
     * charge, in billionths, which is added to the next charge. */
    uint32_t rest_nanos;
    /* The account is for one value of a header, such as one user id. Its key then has a '=' after
     * the prefix. */
    bool has_value;
    struct gs_slice key;
    /* The rest is only for the accounts of header values. `heard` has the entry SUMS from the
     * keepers. It may include shares that this node has too, so the larger of the two counts, not
     * their sum. */
    uint64_t heard[ALL_SUMS];
    uint64_t own_source; /* that of this process, whose share `heard` does not include */
    /* Its position in spending.announced, and a number that changes with each reason to announce
     * it. */
    uint64_t position, announced;
    char *name; /* the value, if it is known and differs from its id in the key */
    char bytes[];
};

struct account_list { /* an array of vec.h, sorted by key */
    struct account **items;
    size_t count, cap;
};

/* Shares or accounts in the order of their last change. A reader remembers the position that it has
 * reached. When one changes again, its former item becomes a hole. */
struct change_log {
    struct change {
        uint64_t position, source;
        struct account *account; /* NULL: a hole */
    } * items;
    size_t count, cap, holes;
    uint64_t last; /* the newest position */
};

/* The number of shares of accounts in one group. The size of each group is limited;
 * count_in_group() describes the groups. */
struct group_count {
    uint64_t id;
    uint32_t count;
};

struct spending {
    pthread_mutex_t lock;
    uint64_t source;
    _Atomic int64_t offset_ms;
    _Atomic bool is_confirmed;
    /* The offsets before the last jumps of the clock, the newest first; 0: unused. */
    int64_t former_offsets_ms[FORMER_CLOCKS];
    uint64_t doubt_until_ms;
    bool distrusts, are_all_current;
    /* `values` has the accounts for single values of a header, such as user ids. There can be very
     * many of those, so they have a list of their own, which most loops skip. */
    struct account_list accounts, values;
    /* `shares` is the number of shares in `accounts`. `own_bytes` is how many bytes this process's
     * own shares take in the gossip record that it publishes. */
    size_t shares, own_bytes;
    size_t tenant_bytes; /* the part of own_bytes that is for accounts with an owner */
    size_t own_values, foreign_values; /* shares in `values`: this process's, and all others */
    /* The size of each group of shares that has a limit (see count_in_group()). It is sorted by id,
     * and has no empty groups. */
    GS_VEC(struct group_count) groups;
    /* `changes` has the shares in `values`. `announced` has the accounts that a keeper sends to all
     * nodes, because they were used up, reset, or lowered by a ban. */
    struct change_log changes, announced;
    uint64_t saved, judged; /* positions in `changes`: on disk, and examined for `announced` */
    bool has_value_news;
    /* The accounts that this process has charged, and who watches them: see spending_watch(). */
    struct change_log own_changes;
    void (*changed)(void *arg);
    void *changed_arg;
    bool has_told, has_restored;
    struct gs_list active; /* struct activity */
    uint32_t nodes;
    struct change_log asks; /* the accounts with an open question */
    bool is_urgent, is_replaced;
    uint64_t ended_source; /* see spending_end_reservations() */
    /* The hour in which make_room() last dropped the accounts whose time window had ended. */
    uint64_t cleared_hour;
    enum spending_news news;
    struct gs_wake *wake;
    uint64_t dropped, pooled, pooled_values;
};

struct spending_charge {
    struct spending *of;
    _Atomic enum spending_verdict verdict;
    /* While it waits: its place among the waiters of `blocker`, and what it wants to reserve. */
    struct gs_list link;
    const struct reservation *blocker;
    struct spending_amount wanted;
    bool is_tentative; /* it has reserved that already: see spending_set_replaced() */
    void (*wake)(void *arg);
    void *arg;
    uint32_t count;
    struct reservation {
        struct account *account;
        uint64_t amount, allowance;
        bool counts_tokens, is_money, per_caller, has_values;
        bool is_pooled; /* the account is a common one, because there was no room for another */
        bool is_nested; /* see spending_set_nested() */
        uint8_t allowed;
        /* The budget's description, and the request's value. They are copied to the memory behind
         * the items, because a charge outlives its snapshot. */
        const char *text, *value;
    } items[];
};

static inline uint64_t
minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

/* Converts the amount to the unit of the budget: tokens, or millionths of money. */
static inline uint64_t
amount_for(const struct reservation *r, struct spending_amount a)
{
    return r->is_money ? (a.nanos + NANOS_PER_MILLIONTH - 1) / NANOS_PER_MILLIONTH : a.tokens;
}

/* For a limited node, the number `source` contains a hash of the invite with which the node joined.
 * That hash is called the *tag*. Returns the tag, or 0 for any other source. */
uint32_t accounts_tag_of(uint64_t source);
uint64_t accounts_refund_of(uint64_t source); /* the source of this process's refund */
/* Is it the source of a reset or of a refund? Only a full node may write those. */
bool accounts_lowers(uint64_t source);
bool accounts_is_void(const struct share *share);
/* The source under which a share counts against the limits. A void share gets another tag, so that
 * a banned invite leaves the room of its name to a new one. */
uint64_t accounts_room_of(const struct share *share);
/* One number of the share, or its part of another sum. A share that is NULL has only zeros. */
uint64_t accounts_number(const struct share *share, unsigned which);
bool accounts_key_has_value(struct gs_slice key);
/* May `source`, which identifies a process or a node, get a share in the account with this key?
 * Returns false if a limit on the number of shares is reached. */
bool accounts_have_room(struct spending *s, struct gs_slice key, uint64_t source);
/* Adds to the bytes that the accounts of one tenant take in this process's record, and returns the
 * new total. They are kept in spending.groups. */
size_t accounts_count_owned(struct spending *s, uint64_t owner, int bytes);
struct gs_slice accounts_key(uint64_t id, struct spending_window w, const char *caller,
                             char out[static KEY_BYTES_MAX]);
size_t accounts_entry_bytes(struct gs_slice key);
size_t accounts_index(const struct account_list *list, struct gs_slice key);
struct account *accounts_find(const struct spending *s, struct gs_slice key);
struct account *accounts_add(struct spending *s, struct gs_slice key);
/* Gives the account of a value its name, unless that is not the one that its key was made of. */
void accounts_set_name(struct account *a, struct gs_slice name);
struct share *accounts_find_share(const struct account *a, uint64_t source);
/* Adds the share if it is missing. */
struct share *accounts_get_share(struct spending *s, struct account *a, uint64_t source);
/* Does the account have a folded share that includes this source? `a` may be NULL. */
bool accounts_is_folded(const struct spending *s, const struct account *a, uint64_t source);
/* Returns how many shares a folded one with this source would replace; 0 if it is not folded. */
size_t accounts_count_foldable(const struct spending *s, const struct account *a, uint64_t source);
/* Replaces those shares. The usage never falls by that. */
void accounts_fold(struct spending *s, struct account *a, uint64_t source);
void accounts_raise(struct spending *s, struct account *a, struct share *share, unsigned which,
                    uint64_t n);
/* Tells the watcher of spending_watch(). This process must have a share in the account. */
void accounts_note_own_change(struct spending *s, struct account *a);
/* Is the allowance gone for good, and not just until reservations or estimates end? */
bool accounts_is_used_up(const struct account *a, uint64_t allowance);
/* Adds to a number of this process's share. */
void accounts_charge(struct spending *s, struct account *a, unsigned which, uint64_t amount);
/* Call it when the usage has risen or fallen by `change`, so that the control thread publishes
 * it. */
void accounts_note_news(struct spending *s, struct account *a, uint64_t change, uint64_t allowance);
void accounts_set_silence(struct account *a, struct share *share, uint8_t silence);
/* What the share has reserved and not released. It may be NULL. */
uint64_t accounts_open(const struct share *share);
struct activity *accounts_activity(struct spending *s, struct account *a); /* adds it if missing */
void accounts_end_activity(struct spending *s, struct account *a);
uint64_t accounts_end_ms(struct gs_slice key); /* of the key's window */
/* The sum of one number over all processes, as far as this node or its keepers have them, less
 * the refunds. */
uint64_t accounts_sum(const struct account *a, unsigned which);
uint64_t accounts_voided(const struct account *a); /* the same for account.voided */
uint64_t accounts_since_reset(const struct account *a, unsigned which);
uint64_t accounts_used(const struct account *a);
/* Should the account with this key be kept? Returns false if its window has ended more than
 * margin_ms ago. It also returns false if the window is still far ahead, but only if our clock is
 * confirmed, usually by other nodes. See spending_set_clock() for a clock that has jumped, and
 * spending_doubt_clock() for the time after the start. */
bool accounts_is_current(const struct spending *s, struct gs_slice key, uint64_t now_ms,
                         uint64_t margin_ms);
/* Frees the accounts for which accounts_is_current() is false, and the accounts for header values
 * that were never charged. Accounts that are in use stay. Returns whether it has freed any. */
bool accounts_drop(struct spending *s, struct account_list *list, uint64_t now_ms,
                   uint64_t margin_ms);
/* Removes the item at *position from the log. Unless `a` is NULL, it then appends a new item, and
 * sets *position to that. */
void accounts_log(struct change_log *log, uint64_t *position, struct account *a, uint64_t source);
/* Returns the first item after *position, and advances that. Returns NULL at the end. */
const struct change *accounts_next_change(const struct change_log *log, uint64_t *position);

/* ---- waiting.c ---- */

/* Raises one reservation. */
void waiting_reserve(struct spending *s, struct reservation *r, uint64_t amount);
/* Call it when a call has been charged so much, and has released so much. */
void waiting_on_charge(struct spending *s, const struct reservation *r, uint64_t charged,
                       uint64_t released);
/* Admits or refuses the calls that wait for the account, as far as its usage decides that now. */
void waiting_serve(struct spending *s, struct account *a);
