/* accounts.h - the table behind spending.h, which spending.c and spending_records.c share. The
 * caller of each function holds the lock. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include <gossamer/base/vec.h>
#include <gossamer/spending.h>

#define HOUR_MS UINT64_C(3600000)
#define PREFIX_BYTES 14 /* of a key */
#define KEY_BYTES_MAX (PREFIX_BYTES + CALLER_NAME_MAX)
#define NUMBER_BYTES 6
#define NUMBER_MAX ((UINT64_C(1) << 46) - 1) /* so that no sum of shares overflows */
#define RESET 0                              /* as a source */
#define MARGIN_MS 300000                     /* clocks differ, and streams end late */
#define WINDOW_HOURS_MAX (31 * 24)
#define TAG_BIT (UINT32_C(1) << 31) /* is set in each tag */

enum { CHARGED, RESERVED, RELEASED, ESTIMATED, REFUSED, NUMBERS };

struct share {
    uint64_t source;
    uint64_t n[NUMBERS];
    uint8_t cover;     /* enum spending_cover */
    bool is_kept;      /* the last spending_write_kept() has written it */
    bool is_inherited; /* see spending_inherit() */
};

struct account {
    GS_VEC(struct share) shares; /* by source */
    uint64_t sums[NUMBERS];      /* without the reset */
    uint64_t unpublished;
    uint32_t charges;    /* that point to it */
    uint32_t rest_nanos; /* of money, less than the millionth in which the numbers count */
    bool has_value;      /* its key has a '=' after the prefix */
    bool is_sent;        /* it is in spending.sent */
    struct gs_slice key;
    uint64_t saved[NUMBERS]; /* with a value: the part of the own share that is on disk */
    char bytes[];
};

struct account_list { /* vec.h; by key */
    struct account **items;
    size_t count, cap;
};

struct sent_account {
    struct account *account;
    uint32_t score; /* ten thousandths of its allowance at its last use; each sweep halves it */
};

struct group_count { /* of the shares of an invite, or of this node's values in one budget */
    uint64_t id;
    uint32_t count;
};

struct spending {
    pthread_mutex_t lock;
    uint64_t source, node_source;
    _Atomic int64_t offset_ms;
    _Atomic bool is_confirmed;
    bool distrusts;
    struct account_list accounts, values; /* most loops must not pay for the many values */
    size_t shares, own_bytes;             /* in `accounts` */
    size_t own_values, foreign_values;    /* shares in `values` */
    GS_VEC(struct group_count) groups;    /* by id; only those that have shares */
    GS_VEC(struct sent_account) sent;     /* values; at most SPENDING_VALUES_SENT */
    bool has_unsaved_values, has_reset_values;
    uint64_t cleared_hour; /* in which account_for() has last dropped ended windows */
    enum spending_news news;
    struct gs_wake *wake;
    uint64_t dropped, pooled, pooled_values;
};

static inline uint64_t
minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

/* 0: the source is not of a limited node. */
uint32_t accounts_tag_of(uint64_t source);
bool accounts_key_has_value(struct gs_slice key);
uint64_t accounts_own_source(const struct spending *s, struct gs_slice key);
/* May that source get a share in the account of this key? False: a limit is reached. */
bool accounts_have_room(struct spending *s, struct gs_slice key, uint64_t source);
struct gs_slice accounts_key(uint64_t id, struct spending_window w, const char *caller,
                             char out[static KEY_BYTES_MAX]);
size_t accounts_entry_bytes(struct gs_slice key);
size_t accounts_index(const struct account_list *list, struct gs_slice key);
struct account *accounts_find(const struct spending *s, struct gs_slice key);
struct account *accounts_add(struct spending *s, struct gs_slice key);
struct share *accounts_find_share(const struct account *a, uint64_t source);
/* Adds the share if it is missing. */
struct share *accounts_get_share(struct spending *s, struct account *a, uint64_t source);
void accounts_raise(struct account *a, struct share *share, unsigned which, uint64_t n);
uint64_t accounts_since_reset(const struct account *a, unsigned which);
uint64_t accounts_used(const struct account *a);
/* margin_ms: after the end of its window. */
bool accounts_is_current(const struct spending *s, struct gs_slice key, uint64_t now_ms,
                         uint64_t margin_ms);
/* False: all accounts of the list are current. */
bool accounts_drop(struct spending *s, struct account_list *list, uint64_t now_ms,
                   uint64_t margin_ms);
/* The account of a value was used. True: it is among those that the node sends. */
bool accounts_rank(struct spending *s, struct account *a, uint64_t allowance);
void accounts_age_values(struct spending *s, uint64_t now_ms); /* once a minute */
