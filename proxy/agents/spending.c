/* spending.c - the accounts of budgets. Start reading at spending_take().
 *
 * A record is a list of shares. All numbers are big endian:
 *
 *     key length:u16 | key | source:u64 | the NUMBERS, each u48
 *     key:  budget:u64 | start of the window:u32 | its length:u16 | caller       (times in hours)
 *
 * A reset is the share of source 0. Its numbers are subtracted from the sums of the others. As
 * RESERVED, it has the reservations that were open, because a killed process never ends its own.
 *
 * The source of a full node is odd. That of a limited node is even, and its upper half is the tag
 * of its invite. */
#include <gossamer/spending.h>

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/cursor.h>
#include <gossamer/base/vec.h>
#include <gossamer/grant.h>
#include <gossamer/prices.h>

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
    struct gs_slice key;
    char bytes[];
};

struct invite_shares {
    uint32_t tag, count;
};

struct spending {
    pthread_mutex_t lock;
    uint64_t source;
    _Atomic int64_t offset_ms;
    _Atomic bool is_confirmed;
    bool distrusts;
    GS_VEC(struct account *) accounts; /* by key */
    size_t shares, own_bytes;
    GS_VEC(struct invite_shares) invites; /* by tag; only those that have shares */
    uint64_t cleared_hour; /* in which account_for() has last dropped ended windows */
    enum spending_news news;
    struct gs_wake *wake;
    uint64_t dropped, pooled;
};

struct spending_charge {
    struct spending *of;
    uint32_t count;
    struct reservation {
        struct account *account;
        uint64_t amount, allowance;
        bool counts_tokens, is_money, per_caller;
        uint8_t allowed;
        const char *text; /* a copy, which follows the items: a charge outlasts its snapshot */
    } items[];
};

struct entry { /* of a record */
    struct gs_slice key;
    struct share share;
};

/* ---- windows ---- */

static uint64_t
days_of_month(const struct tm *tm)
{
    static const uint8_t days[] = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };
    int year = 1900 + tm->tm_year;
    bool is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);

    return days[tm->tm_mon] + (tm->tm_mon == 1 && is_leap ? 1U : 0U);
}

struct spending_window
spending_window(enum budget_reset reset, uint64_t wall_ms)
{
    uint64_t unit_ms = reset == BUDGET_HOURLY ? HOUR_MS : 24 * HOUR_MS;
    uint64_t start_ms = wall_ms - wall_ms % unit_ms;
    struct tm tm = { .tm_mday = 1 };

    if (reset != BUDGET_MONTHLY)
        return (struct spending_window){ start_ms, start_ms + unit_ms };
    (void)gmtime_r(&(time_t){ (time_t)(wall_ms / 1000) }, &tm);
    start_ms -= (uint64_t)(tm.tm_mday - 1) * unit_ms;
    return (struct spending_window){ start_ms, start_ms + days_of_month(&tm) * unit_ms };
}

void
spending_set_clock(struct spending *s, struct spending_clock c)
{
    s->offset_ms = c.offset_ms;
    s->is_confirmed = c.is_confirmed;
}

uint64_t
spending_wall_ms(const struct spending *s, uint64_t now_ms)
{
    return now_ms + (uint64_t)s->offset_ms;
}

/* ---- the shares of invites ---- */

uint64_t
spending_source(const struct terms *own, uint64_t random)
{
    if (!terms_are_limited(own))
        return random | 1;
    return (gs_hash(own->name.ptr, own->name.len, 0) | TAG_BIT) << 32 | (uint32_t)(random << 1);
}

/* 0: the source is not of a limited node. */
static uint32_t
tag_of(uint64_t source)
{
    return source % 2 == 0 && (source >> 32 & TAG_BIT) ? (uint32_t)(source >> 32) : 0;
}

/* Returns the new number of shares of the source's invite; 0: it has none. Needs the lock. */
static uint32_t
count_shares(struct spending *s, uint64_t source, int by)
{
    uint32_t tag = tag_of(source), count;
    size_t at = GS_VEC_LOWER_BOUND(&s->invites, i, i->tag < tag);

    if (tag == 0)
        return 0;
    if (at == s->invites.count || s->invites.items[at].tag != tag)
        *GS_VEC_INSERT(&s->invites, at) = (struct invite_shares){ tag };
    count = s->invites.items[at].count += (uint32_t)by;
    if (count == 0)
        GS_VEC_REMOVE(&s->invites, at);
    return count;
}

/* ---- accounts and shares; the caller has the lock ---- */

static struct gs_slice
make_key(uint64_t id, struct spending_window w, const char *caller, char out[static KEY_BYTES_MAX])
{
    size_t len = strnlen(caller, CALLER_NAME_MAX);
    char *at = gs_put_be(gs_put_be(out, id, 8), w.start_ms / HOUR_MS, 4);

    memcpy(gs_put_be(at, (w.end_ms - w.start_ms) / HOUR_MS, 2), caller, len);
    return gs_slice(out, PREFIX_BYTES + len);
}

static size_t
entry_bytes(struct gs_slice key)
{
    return 2 + key.len + 8 + NUMBERS * NUMBER_BYTES;
}

static size_t
account_index(const struct spending *s, struct gs_slice key)
{
    return GS_VEC_LOWER_BOUND(&s->accounts, a, gs_slice_cmp((*a)->key, key) < 0);
}

static struct account *
find_account(const struct spending *s, struct gs_slice key)
{
    size_t at = account_index(s, key);

    return at < s->accounts.count && gs_slice_eq(s->accounts.items[at]->key, key)
               ? s->accounts.items[at]
               : NULL;
}

static struct account *
add_account(struct spending *s, struct gs_slice key)
{
    struct account *a = gs_zalloc(sizeof(*a) + key.len);
    size_t at = account_index(s, key);

    a->key = gs_slice(memcpy(a->bytes, key.ptr, key.len), key.len);
    return *GS_VEC_INSERT(&s->accounts, at) = a;
}

static struct share *
find_share(const struct account *a, uint64_t source)
{
    size_t at = a ? GS_VEC_LOWER_BOUND(&a->shares, item, item->source < source) : 0;

    return a && at < a->shares.count && a->shares.items[at].source == source ? &a->shares.items[at]
                                                                             : NULL;
}

/* Adds the share if it is missing. */
static struct share *
get_share(struct spending *s, struct account *a, uint64_t source)
{
    size_t at = GS_VEC_LOWER_BOUND(&a->shares, item, item->source < source);

    if (at == a->shares.count || a->shares.items[at].source != source) {
        *GS_VEC_INSERT(&a->shares, at) = (struct share){ source };
        s->shares++;
        (void)count_shares(s, source, 1);
        s->own_bytes += source == s->source ? entry_bytes(a->key) : 0;
    }
    return &a->shares.items[at];
}

static void
raise_to(struct account *a, struct share *share, unsigned which, uint64_t n)
{
    n = n < NUMBER_MAX ? n : NUMBER_MAX;
    if (n <= share->n[which])
        return;
    a->sums[which] += share->source == RESET ? 0 : n - share->n[which];
    share->n[which] = n;
}

static uint64_t
minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint64_t
since_reset(const struct account *a, unsigned which)
{
    const struct share *reset = find_share(a, RESET);

    return minus(a->sums[which], reset ? reset->n[which] : 0);
}

static uint64_t
used_of(const struct account *a)
{
    return since_reset(a, CHARGED) + minus(since_reset(a, RESERVED), a->sums[RELEASED]);
}

/* margin_ms: after the end of its window. */
static bool
is_current(const struct spending *s, const struct account *a, uint64_t now_ms, uint64_t margin_ms)
{
    uint64_t wall_ms = spending_wall_ms(s, now_ms);
    uint64_t start_ms = gs_get_be(a->key.ptr + 8, 4) * HOUR_MS;
    uint64_t end_ms = start_ms + gs_get_be(a->key.ptr + 12, 2) * HOUR_MS;
    uint64_t ahead_ms = s->distrusts ? WINDOW_HOURS_MAX * HOUR_MS : MARGIN_MS; /* a slow clock */

    return wall_ms < end_ms + margin_ms && (start_ms <= wall_ms + ahead_ms || !s->is_confirmed);
}

static void
free_account(struct spending *s, struct account *a)
{
    s->shares -= a->shares.count;
    for (size_t i = 0; i < a->shares.count; i++)
        (void)count_shares(s, a->shares.items[i].source, -1);
    s->own_bytes -= find_share(a, s->source) ? entry_bytes(a->key) : 0;
    gs_free(a->shares.items);
    gs_free(a);
}

/* False: all accounts are current. */
static bool
drop_accounts(struct spending *s, uint64_t now_ms, uint64_t margin_ms)
{
    size_t kept = 0, before = s->accounts.count;

    for (size_t i = 0; i < before; i++) {
        struct account *a = s->accounts.items[i];

        if (a->charges > 0 || is_current(s, a, now_ms, margin_ms))
            s->accounts.items[kept++] = a;
        else
            free_account(s, a);
    }
    s->accounts.count = kept;
    return kept < before;
}

/* ---- requests ---- */

static void
add(struct spending *s, struct account *a, unsigned which, uint64_t amount)
{
    struct share *own = get_share(s, a, s->source);

    raise_to(a, own, which, own->n[which] + (amount < NUMBER_MAX ? amount : NUMBER_MAX));
}

/* change: of the account's usage, in either direction. */
static void
note_news(struct spending *s, struct account *a, uint64_t change, uint64_t allowance)
{
    enum spending_news news = SPENDING_SMALL_NEWS;

    a->unpublished += change;
    if (change > 0 &&
        (a->unpublished >= allowance / 1000 || used_of(a) >= allowance - allowance / 5))
        news = SPENDING_LARGE_NEWS;
    if (news > s->news && s->wake)
        gs_wake_send(s->wake);
    s->news = news > s->news ? news : s->news;
}

static bool
is_nearly_full(const struct spending *s, size_t accounts)
{
    return s->own_bytes + accounts * entry_bytes(gs_slice(NULL, KEY_BYTES_MAX)) >
           SPENDING_OWN_BYTES;
}

/* Windows end on the hour. Their accounts must not take the room of the new ones. */
static void
make_room(struct spending *s, const struct spending_request *r)
{
    uint64_t hour = spending_wall_ms(s, r->now_ms) / HOUR_MS;

    if (hour == s->cleared_hour || !is_nearly_full(s, r->count))
        return;
    s->cleared_hour = hour;
    (void)drop_accounts(s, r->now_ms, 0);
}

static struct account *
account_for(struct spending *s, const struct rate_limit *l, const struct spending_request *r)
{
    struct spending_window w = spending_window(l->reset, spending_wall_ms(s, r->now_ms));
    char bytes[KEY_BYTES_MAX];
    struct gs_slice key =
        make_key(l->id, w, l->per_caller ? rate_limit_caller(l, r->caller) : "", bytes);
    struct account *a = find_account(s, key);

    if (l->per_caller && !find_share(a, s->source) &&
        s->own_bytes + entry_bytes(key) > SPENDING_OWN_BYTES &&
        !(a && used_of(a) >= l->allowance)) {
        s->pooled++;
        key = make_key(l->id, w, SPENDING_OTHERS, bytes);
        a = find_account(s, key);
    }
    return a ? a : add_account(s, key);
}

static uint64_t
at_most_a_tenth(uint64_t amount, uint64_t allowance)
{
    return amount < allowance / 10 ? amount : allowance / 10;
}

/* In the unit of a budget of tokens or money. */
static uint64_t
amount_for(const struct reservation *r, struct spending_amount a)
{
    return r->is_money ? (a.nanos + NANOS_PER_MILLIONTH - 1) / NANOS_PER_MILLIONTH : a.tokens;
}

/* What one response is assumed to cost, until its prompt is known. */
static uint64_t
one_response(const struct reservation *item, const struct spending_request *r)
{
    if (!item->is_money)
        return item->counts_tokens ? SPENDING_OUTPUT_TOKENS : 1;
    return at_most_a_tenth(r->output_nanos / NANOS_PER_MILLIONTH, item->allowance);
}

/* Raises a reservation. */
static void
reserve(struct spending *s, struct reservation *r, uint64_t amount)
{
    if (amount <= r->amount)
        return;
    add(s, r->account, RESERVED, amount - r->amount);
    note_news(s, r->account, amount - r->amount, r->allowance);
    r->amount = amount;
}

static struct spending_charge *
new_charge(struct spending *s, const struct spending_request *r)
{
    struct spending_charge *c;
    size_t bytes = sizeof(*c) + r->count * sizeof(c->items[0]);
    char *text;

    for (uint32_t i = 0; i < r->count; i++)
        bytes += r->budgets[i]->text.len + 1;
    c = gs_alloc(bytes);
    *c = (struct spending_charge){ s, r->count };
    text = (char *)(c->items + r->count);
    for (uint32_t i = 0; i < r->count; i++) {
        const struct rate_limit *l = r->budgets[i];

        c->items[i] = (struct reservation){ .allowance = l->allowance,
                                            .counts_tokens = l->counts_tokens,
                                            .is_money = l->is_money,
                                            .per_caller = l->per_caller,
                                            .allowed = l->allowed,
                                            .text = text };
        if (l->text.len > 0)
            text = mempcpy(text, l->text.ptr, l->text.len);
        *text++ = '\0';
    }
    return c;
}

const struct rate_limit *
spending_take(struct spending *s, const struct spending_request *r, struct spending_charge **charge)
{
    struct spending_charge *c = new_charge(s, r);
    uint64_t others = minus(r->in_flight, 1);
    const struct rate_limit *empty = NULL;

    pthread_mutex_lock(&s->lock);
    make_room(s, r);
    for (uint32_t i = 0; i < r->count && (!empty || r->in_flight > 0); i++) {
        const struct rate_limit *l = r->budgets[i];
        struct account *a = c->items[i].account = account_for(s, l, r);

        if (!empty && used_of(a) + others * one_response(&c->items[i], r) >= l->allowance) {
            empty = l;
            add(s, a, REFUSED, 1);
            note_news(s, a, 0, l->allowance);
        }
    }
    *charge = !empty || r->in_flight > 0 ? c : NULL;
    for (struct reservation *item = c->items; item < c->items + c->count && *charge; item++) {
        item->account->charges++;
        if (!item->counts_tokens || r->has_prompt)
            reserve(s, item, (others + 1) * one_response(item, r));
    }
    pthread_mutex_unlock(&s->lock);
    if (!*charge)
        gs_free(c);
    return empty;
}

enum spending_state
spending_state(struct spending *s, const struct rate_limit *l, const char *caller, uint64_t now_ms)
{
    struct spending_window w = spending_window(l->reset, spending_wall_ms(s, now_ms));
    enum spending_state state = SPENDING_LEFT;
    char bytes[KEY_BYTES_MAX];
    const struct account *a;

    pthread_mutex_lock(&s->lock);
    a = find_account(s,
                     make_key(l->id, w, l->per_caller ? rate_limit_caller(l, caller) : "", bytes));
    if (a && used_of(a) >= l->allowance)
        state = l->counts_tokens && since_reset(a, CHARGED) < l->allowance - l->allowance / 5
                    ? SPENDING_RESERVED
                    : SPENDING_USED_UP;
    pthread_mutex_unlock(&s->lock);
    return state;
}

bool
spending_counts_tokens(const struct spending_charge *c)
{
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->items[i].counts_tokens)
            return true;
    }
    return false;
}

const char *
spending_find_money(const struct spending_charge *c)
{
    for (const struct reservation *r = c->items; r < c->items + c->count; r++) {
        if (r->is_money)
            return r->text;
    }
    return NULL;
}

const char *
spending_forbids(const struct spending_charge *c, enum uncounted kind)
{
    for (const struct reservation *r = c->items; r < c->items + c->count; r++) {
        if (r->counts_tokens && !(r->allowed >> kind & 1))
            return r->text;
    }
    return NULL;
}

const char *
spending_reserve(struct spending_charge *c, struct spending_amount prompt)
{
    const char *empty = NULL;

    pthread_mutex_lock(&c->of->lock);
    for (struct reservation *r = c->items; r < c->items + c->count; r++) {
        if (!r->counts_tokens)
            continue;
        if (minus(used_of(r->account), r->amount) >= r->allowance)
            empty = r->text;
        reserve(c->of, r,
                at_most_a_tenth(amount_for(r, prompt), r->allowance) +
                    (r->is_money ? 0 : SPENDING_OUTPUT_TOKENS));
    }
    pthread_mutex_unlock(&c->of->lock);
    return empty;
}

/* The rest of a millionth is carried over, so that many small calls add up to the bill. */
static uint64_t
take_counted(const struct reservation *r, struct spending_amount counted)
{
    uint64_t nanos = counted.nanos + r->account->rest_nanos;

    if (!r->is_money)
        return counted.tokens;
    r->account->rest_nanos = nanos % NANOS_PER_MILLIONTH;
    return nanos / NANOS_PER_MILLIONTH;
}

/* released: of the reservation. */
static void
charge_cost(struct spending *s, const struct reservation *r, struct spending_cost cost,
            uint64_t released)
{
    uint64_t amount = 0, estimated = 0;

    if (!cost.is_undecided || r->per_caller) {
        estimated = !r->counts_tokens
                        ? 0
                        : amount_for(r, cost.estimated) +
                              at_most_a_tenth(amount_for(r, cost.guessed), r->allowance);
        amount = r->counts_tokens ? take_counted(r, cost.counted) + estimated : cost.requests;
    }
    add(s, r->account, CHARGED, amount);
    add(s, r->account, RELEASED, released);
    add(s, r->account, ESTIMATED, estimated);
    if (amount + released > 0)
        note_news(s, r->account, minus(amount, released) + minus(released, amount), r->allowance);
}

void
spending_add(struct spending_charge *c, struct spending_cost cost)
{
    pthread_mutex_lock(&c->of->lock);
    for (const struct reservation *r = c->items; r < c->items + c->count; r++)
        charge_cost(c->of, r, cost, 0);
    pthread_mutex_unlock(&c->of->lock);
}

void
spending_settle(struct spending_charge *c, struct spending_cost cost)
{
    struct spending *s = c->of;

    pthread_mutex_lock(&s->lock);
    for (const struct reservation *r = c->items; r < c->items + c->count; r++) {
        charge_cost(s, r, cost, r->amount);
        GS_ASSERT(r->account->charges > 0);
        r->account->charges--;
    }
    pthread_mutex_unlock(&s->lock);
    gs_free(c);
}

/* ---- records ---- */

/* False: it does not fit. */
static bool
put_entry(struct gs_buf *out, size_t max, const struct account *a, const struct share *share)
{
    if (out->len + entry_bytes(a->key) > max)
        return false;
    cursor_put_be(out, a->key.len, 2);
    (void)gs_buf_put_slice(out, a->key);
    cursor_put_be(out, share->source, 8);
    for (unsigned i = 0; i < NUMBERS; i++)
        cursor_put_be(out, share->n[i], NUMBER_BYTES);
    return true;
}

/* False: the record has ended, or c->failed is set. */
static bool
next_entry(struct cursor *c, struct entry *out)
{
    if (c->rest.len == 0)
        return false;
    out->key = cursor_take(c, cursor_be(c, 2));
    out->share = (struct share){ cursor_be(c, 8) };
    for (unsigned i = 0; i < NUMBERS; i++) {
        out->share.n[i] = cursor_be(c, NUMBER_BYTES);
        c->failed = c->failed || out->share.n[i] > NUMBER_MAX;
    }
    c->failed = c->failed || out->key.len < PREFIX_BYTES || out->key.len > KEY_BYTES_MAX ||
                gs_get_be(out->key.ptr + 12, 2) > WINDOW_HOURS_MAX;
    for (size_t i = PREFIX_BYTES; i < out->key.len; i++) /* the caller is shown to operators */
        c->failed = c->failed || (uint8_t)out->key.ptr[i] < ' ' || (uint8_t)out->key.ptr[i] > '~';
    return !c->failed;
}

enum spending_news
spending_news(struct spending *s)
{
    enum spending_news news;

    pthread_mutex_lock(&s->lock);
    news = s->news;
    pthread_mutex_unlock(&s->lock);
    return news;
}

void
spending_write_own(struct spending *s, const struct terms *terms, struct gs_buf *out)
{
    size_t half = terms_record_bytes(terms) / 2;
    size_t max = half < RECORD_VALUE_MAX ? half : RECORD_VALUE_MAX;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < s->accounts.count; i++) {
        struct account *a = s->accounts.items[i];
        const struct share *own = find_share(a, s->source);

        s->dropped += own && !put_entry(out, max, a, own);
        a->unpublished = 0;
    }
    for (size_t i = 0; tag_of(s->source) != 0 && i < s->accounts.count; i++) {
        const struct account *a = s->accounts.items[i];

        for (size_t k = 0; k < a->shares.count; k++)
            s->dropped +=
                a->shares.items[k].is_inherited && !put_entry(out, max, a, &a->shares.items[k]);
    }
    s->news = SPENDING_NO_NEWS;
    pthread_mutex_unlock(&s->lock);
}

static void
merge_entry(struct spending *s, struct entry *e)
{
    struct account *a = find_account(s, e->key);
    struct share *share = find_share(a, e->share.source);

    if (e->share.source == s->source) /* another node has kept a copy */
        return;
    if (s->distrusts && e->share.source == RESET)
        return;
    if (s->distrusts && e->share.n[RELEASED] > e->share.n[RESERVED])
        e->share.n[RELEASED] = e->share.n[RESERVED];
    if (!share && !(a && e->share.source == RESET) &&
        (s->shares >= SPENDING_SHARES_MAX || (!a && s->accounts.count >= SPENDING_ACCOUNTS_MAX) ||
         count_shares(s, e->share.source, 0) >= SPENDING_INVITE_SHARES_MAX)) {
        s->dropped++;
        return;
    }
    a = a ? a : add_account(s, e->key);
    share = get_share(s, a, e->share.source);
    for (unsigned i = 0; i < NUMBERS; i++)
        raise_to(a, share, i, e->share.n[i]);
}

bool
spending_merge(struct spending *s, struct gs_slice record)
{
    struct cursor c = { record };
    struct entry e;

    while (next_entry(&c, &e))
        continue;
    if (c.failed)
        return false;
    for (c.rest = record; next_entry(&c, &e);) { /* workers wait for one share at most */
        pthread_mutex_lock(&s->lock);
        merge_entry(s, &e);
        pthread_mutex_unlock(&s->lock);
    }
    return true;
}

/* A share that releases more than it reserved would cancel the reservations of other processes. */
bool
spending_fits(struct gs_slice record, const struct terms *t, const struct gs_id *node)
{
    uint32_t tag = tag_of(spending_source(t, 0));
    struct cursor c = { record };
    struct entry e;

    while (next_entry(&c, &e)) {
        struct gs_slice caller = gs_slice_from(e.key, PREFIX_BYTES);

        if (tag_of(e.share.source) != tag || e.share.n[RELEASED] > e.share.n[RESERVED] ||
            (caller.len > 0 && !gs_slice_eq(caller, GS_SLICE(SPENDING_OTHERS)) &&
             !terms_allow_caller(t, node, caller)))
            return false;
    }
    return !c.failed;
}

void
spending_inherit(struct spending *s, struct gs_slice record)
{
    struct entry e;

    for (struct cursor c = { record }; next_entry(&c, &e);) {
        struct share *share;

        pthread_mutex_lock(&s->lock);
        share = find_share(find_account(s, e.key), e.share.source);
        if (share && share->source != s->source)
            share->is_inherited = true;
        pthread_mutex_unlock(&s->lock);
    }
}

void
spending_uncover(struct spending *s)
{
    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < s->accounts.count; i++) {
        for (size_t k = 0; k < s->accounts.items[i]->shares.count; k++)
            s->accounts.items[i]->shares.items[k].cover = SPENDING_UNCOVERED;
    }
    pthread_mutex_unlock(&s->lock);
}

void
spending_cover(struct spending *s, struct gs_slice record, enum spending_cover how)
{
    struct entry e;

    for (struct cursor c = { record }; next_entry(&c, &e);) {
        struct share *share;

        pthread_mutex_lock(&s->lock);
        share = find_share(find_account(s, e.key), e.share.source);
        /* The record was merged, so the share has at least its numbers. */
        if (share && how > share->cover && memcmp(share->n, e.share.n, sizeof(share->n)) == 0)
            share->cover = (uint8_t)how;
        pthread_mutex_unlock(&s->lock);
    }
}

void
spending_write_kept(struct spending *s, uint64_t now_ms,
                    struct gs_buf out[static SPENDING_KEPT_RECORDS])
{
    size_t at = 0;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < s->accounts.count; i++) {
        const struct account *a = s->accounts.items[i];

        for (struct share *p = a->shares.items; p && p < a->shares.items + a->shares.count; p++) {
            bool is_needed = p->source != s->source && is_current(s, a, now_ms, 0) &&
                             (p->cover == SPENDING_UNCOVERED ||
                              (p->cover == SPENDING_COVERED_FOR_NOW && p->is_kept));

            while (is_needed && at < SPENDING_KEPT_RECORDS &&
                   !put_entry(&out[at], RECORD_VALUE_MAX, a, p))
                at++;
            p->is_kept = is_needed && at < SPENDING_KEPT_RECORDS;
            s->dropped += is_needed && !p->is_kept;
        }
    }
    pthread_mutex_unlock(&s->lock);
}

bool
spending_sweep(struct spending *s, uint64_t now_ms)
{
    bool has_dropped;

    pthread_mutex_lock(&s->lock);
    has_dropped = drop_accounts(s, now_ms, MARGIN_MS);
    pthread_mutex_unlock(&s->lock);
    return has_dropped;
}

/* ---- for operators ---- */

bool
spending_next(struct spending *s, uint64_t id, struct spending_window w, struct spending_row *row,
              size_t *at)
{
    char bytes[KEY_BYTES_MAX];
    struct gs_slice last = make_key(id, w, row->caller, bytes);
    const struct account *a;
    const struct share *reset;
    size_t next;

    pthread_mutex_lock(&s->lock);
    next = account_index(s, last) + (*at > 0 && find_account(s, last));
    a = next < s->accounts.count ? s->accounts.items[next] : NULL;
    if (a && gs_slice_starts(a->key, gs_slice_head(last, PREFIX_BYTES))) {
        reset = find_share(a, RESET);
        *row = (struct spending_row){ "", used_of(a), since_reset(a, ESTIMATED),
                                      since_reset(a, REFUSED) };
        for (unsigned i = 0; reset && i < NUMBERS; i++)
            row->cleared += reset->n[i];
        memcpy(row->caller, a->key.ptr + PREFIX_BYTES, a->key.len - PREFIX_BYTES);
        ++*at;
    } else {
        a = NULL;
    }
    pthread_mutex_unlock(&s->lock);
    return a != NULL;
}

void
spending_reset(struct spending *s, uint64_t id, struct spending_window w, const char *caller)
{
    char bytes[KEY_BYTES_MAX];
    struct account *a;

    pthread_mutex_lock(&s->lock);
    a = find_account(s, make_key(id, w, caller, bytes));
    if (a) {
        struct share *reset = get_share(s, a, RESET);

        raise_to(a, reset, CHARGED, a->sums[CHARGED]);
        raise_to(a, reset, RESERVED, minus(a->sums[RESERVED], a->sums[RELEASED]));
        raise_to(a, reset, ESTIMATED, a->sums[ESTIMATED]);
        raise_to(a, reset, REFUSED, a->sums[REFUSED]);
    }
    pthread_mutex_unlock(&s->lock);
}

struct spending_counters
spending_counters(struct spending *s)
{
    struct spending_counters c;

    pthread_mutex_lock(&s->lock);
    c = (struct spending_counters){ s->accounts.count, s->dropped, s->pooled };
    pthread_mutex_unlock(&s->lock);
    return c;
}

/* ---- start and end ---- */

struct spending *
spending_new(uint64_t source)
{
    struct spending *s = gs_zalloc(sizeof(*s));

    GS_ASSERT(source != RESET);
    GS_ASSERT(pthread_mutex_init(&s->lock, NULL) == 0);
    s->source = source;
    return s;
}

void
spending_distrust(struct spending *s)
{
    s->distrusts = true;
}

void
spending_set_wake(struct spending *s, struct gs_wake *w)
{
    pthread_mutex_lock(&s->lock);
    s->wake = w;
    pthread_mutex_unlock(&s->lock);
}

void
spending_free(struct spending *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->accounts.count; i++)
        free_account(s, s->accounts.items[i]);
    GS_ASSERT(s->shares == 0);
    pthread_mutex_destroy(&s->lock);
    gs_free(s->accounts.items);
    gs_free(s->invites.items);
    gs_free(s);
}
