/* spending.c - charges requests to the accounts of budgets. A request reserves an amount before it
 * is sent (waiting.c), so that requests in flight count against the budget too. When it ends, it
 * releases the reservation, and is charged its real cost. Start reading at spending_take(). */
#include <gossamer/spending.h>

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/prices.h>
#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/accounts.h"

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

    if (reset == BUDGET_WEEKLY) { /* 1970 began on a Thursday */
        uint64_t end_ms = start_ms + (7 - (start_ms / unit_ms + 3) % 7) * unit_ms;

        return (struct spending_window){ minus(end_ms, 7 * unit_ms), end_ms };
    }
    if (reset != BUDGET_MONTHLY)
        return (struct spending_window){ start_ms, start_ms + unit_ms };
    (void)gmtime_r(&(time_t){ (time_t)(wall_ms / 1000) }, &tm);
    start_ms -= (uint64_t)(tm.tm_mday - 1) * unit_ms;
    return (struct spending_window){ start_ms, start_ms + days_of_month(&tm) * unit_ms };
}

void
spending_set_clock(struct spending *s, struct spending_clock c)
{
    int64_t *former = s->former_offsets_ms;

    pthread_mutex_lock(&s->lock);
    if (llabs(c.offset_ms - s->offset_ms) > MARGIN_MS &&
        !GS_ANY(i, FORMER_CLOCKS, llabs(former[i] - s->offset_ms) <= MARGIN_MS)) {
        memmove(former + 1, former, (FORMER_CLOCKS - 1) * sizeof(*former));
        former[0] = s->offset_ms;
    }
    s->offset_ms = c.offset_ms;
    s->is_confirmed = c.is_confirmed;
    pthread_mutex_unlock(&s->lock);
}

void
spending_doubt_clock(struct spending *s, uint64_t until_ms)
{
    s->doubt_until_ms = until_ms;
}

uint64_t
spending_wall_ms(const struct spending *s, uint64_t now_ms)
{
    return now_ms + (uint64_t)s->offset_ms;
}

/* ---- requests ---- */

static size_t
own_bytes_max(const struct spending *s)
{
    return accounts_tag_of(s->source) != 0 ? SPENDING_LIMITED_BYTES : SPENDING_OWN_BYTES;
}

static bool
is_nearly_full(const struct spending *s, size_t accounts)
{
    return s->own_bytes + accounts * accounts_entry_bytes(gs_slice(NULL, KEY_BYTES_MAX)) >
           own_bytes_max(s);
}

/* If the gossip record in which this process publishes its counts is nearly full, drops the
 * accounts whose time window has ended, so that they do not take the room of new ones. Once an hour
 * is enough, because windows end on the hour. One tenant can run out before half of the tenants'
 * room is used, so a quarter of that is reason enough. */
static void
make_room(struct spending *s, const struct spending_request *r)
{
    uint64_t hour = spending_wall_ms(s, r->now_ms) / HOUR_MS;

    if (hour == s->cleared_hour ||
        (s->tenant_bytes < SPENDING_TENANT_BYTES / 4 && !is_nearly_full(s, r->count)))
        return;
    s->cleared_hour = hour;
    if (s->is_confirmed)
        s->doubt_until_ms = 0; /* new callers need the room now */
    (void)accounts_drop(s, &s->accounts, r->now_ms, 0);
}

/* Returns the key of a value's account, whose name is "CALLER=ID". The result is empty if there
 * is no value, or if the name would be too long. */
static struct gs_slice
key_of_value(const struct rate_limit *l, struct spending_window w, const char *caller,
             const char *value, char out[static KEY_BYTES_MAX])
{
    struct gs_slice key = accounts_key(l->id, w, l->per_caller ? caller : "", out);
    char id[SPENDING_VALUE_MAX + 1];
    size_t len = strlen(spending_value_id(gs_slice_str(value ?: ""), false, id));

    if (len == 0 || key.len + 1 + len > KEY_BYTES_MAX)
        return GS_SLICE_NONE;
    out[key.len] = '=';
    memcpy(out + key.len + 1, id, len);
    return gs_slice(out, key.len + 1 + len);
}

/* Finds or adds the account for one value of a header, such as one user id. Returns NULL if the key
 * is empty or there is no room. The request is then charged like one without that header. */
static struct account *
account_of_value(struct spending *s, struct gs_slice key)
{
    struct account *a = key.len > 0 ? accounts_find(s, key) : NULL;

    if (accounts_find_share(a, s->source))
        return a;
    if (key.len > 0 && accounts_have_room(s, key, s->source)) {
        a = a ?: accounts_add(s, key);
        (void)accounts_get_share(s, a, s->source);
        return a;
    }
    s->pooled_values++;
    return NULL;
}

/* Does a tenant's budget need a new account, and have no room for it? All tenants share `bytes`.
 * The owner's bytes count twice, so it gets only half of what the others have left. */
static bool
lacks_room(struct spending *s, const struct rate_limit *l, const struct account *a, size_t bytes)
{
    return l->owner != 0 && !(a && a->owner != 0) &&
           s->tenant_bytes + accounts_count_owned(s, l->owner, 0) >= bytes;
}

/* Returns true if the caller must be charged to the shared account SPENDING_OTHERS, because the
 * record that this process publishes has no room for another account. `a` is the caller's own
 * account, or NULL. If `a` is used up, the result is false, because the shared account would give
 * the caller a second allowance. A tenant's callers leave some room for its shared accounts. */
static bool
must_pool(struct spending *s, const struct account *a, struct gs_slice key,
          const struct rate_limit *l)
{
    if (accounts_find_share(a, s->source) ||
        (s->own_bytes + accounts_entry_bytes(key) <= own_bytes_max(s) &&
         !lacks_room(s, l, a, SPENDING_TENANT_BYTES / 8 * 7)))
        return false;
    return !a || accounts_used(a) < l->allowance;
}

/* Counts the account for the tenant that owns the budget, if there is one. Returns `a`. */
static struct account *
own(struct spending *s, struct account *a, const struct rate_limit *l)
{
    if (a->owner == 0 && l->owner != 0) {
        a->owner = l->owner;
        (void)accounts_count_owned(s, a->owner, (int)accounts_entry_bytes(a->key));
    }
    return a;
}

static const char *
value_in(const struct spending_request *r, uint32_t index)
{
    return r->values ? r->values[index].text : "";
}

/* Returns NULL if the tenant that owns the budget has no room for another account. */
static struct account *
account_for(struct spending *s, const struct spending_request *r, uint32_t index)
{
    const struct rate_limit *l = r->budgets[index];
    const char *value = value_in(r, index);
    struct spending_window w = spending_window(l->reset, spending_wall_ms(s, r->now_ms));
    char bytes[KEY_BYTES_MAX];
    struct account *a =
        value[0] ? account_of_value(s, key_of_value(l, w, r->caller, value, bytes)) : NULL;
    struct gs_slice key;

    if (a) {
        accounts_set_name(a, gs_slice_str(value));
        return a;
    }
    key = accounts_key(l->id, w, l->per_caller ? r->caller : "", bytes);
    a = accounts_find(s, key);
    if (l->per_caller && must_pool(s, a, key, l)) {
        s->pooled++;
        key = accounts_key(l->id, w, SPENDING_OTHERS, bytes);
        a = accounts_find(s, key);
    }
    if (lacks_room(s, l, a, SPENDING_TENANT_BYTES)) {
        s->dropped++;
        return NULL;
    }
    return own(s, a ?: accounts_add(s, key), l);
}

static uint64_t
at_most_a_tenth(uint64_t amount, uint64_t allowance)
{
    return amount < allowance / 10 ? amount : allowance / 10;
}

/* What one response on a WebSocket is assumed to cost, until its prompt is known. */
static uint64_t
one_response(const struct reservation *item, const struct spending_request *r)
{
    if (!item->is_money)
        return item->counts_tokens ? SPENDING_OUTPUT_TOKENS : 1;
    return r->output_nanos / NANOS_PER_MILLIONTH;
}

static struct spending_charge *
new_charge(struct spending *s, const struct spending_request *r)
{
    struct spending_charge *c;
    size_t bytes, items = r->count;
    char *text;

    for (uint32_t i = 0; i < r->count; i++)
        items += r->budgets[i]->per_run;
    bytes = sizeof(*c) + items * sizeof(c->items[0]);
    for (uint32_t i = 0; i < r->count; i++)
        bytes += r->budgets[i]->text.len + strlen(value_in(r, i)) + 2;
    c = gs_alloc(bytes);
    *c = (struct spending_charge){ s };
    gs_list_init(&c->link);
    text = (char *)(c->items + items);
    for (uint32_t i = 0; i < r->count; i++) {
        const struct rate_limit *l = r->budgets[i];

        c->items[i] = (struct reservation){ .allowance = l->allowance,
                                            .counts_tokens = l->counts_tokens,
                                            .is_money = l->is_money,
                                            .per_caller = l->per_caller,
                                            .has_values = l->per_header.len > 0,
                                            .allowed = l->allowed,
                                            .text = text };
        text = gs_slice_copy(text, l->text);
        *text++ = '\0';
        c->items[i].value = text;
        text = stpcpy(text, value_in(r, i)) + 1;
    }
    GS_ASSERT(text <= (char *)c + bytes);
    return c;
}

/* A request that can wait for reservations of tokens to end is refused only by what was charged. */
static bool
is_full(const struct reservation *item, const struct spending_request *r)
{
    if (item->counts_tokens && r->in_flight == 0)
        return accounts_since_reset(item->account, CHARGED) >= item->allowance;
    return accounts_used(item->account) + minus(r->in_flight, 1) * one_response(item, r) >=
           item->allowance;
}

static bool
is_pooled(const struct account *a, const char *value)
{
    return (value && value[0] && !a->has_value) ||
           gs_slice_eq(gs_slice_from(a->key, PREFIX_BYTES), GS_SLICE(SPENDING_OTHERS));
}

static void
add_sum_of_runs(struct spending_charge *c, const struct rate_limit *l,
                const struct reservation *run)
{
    char bytes[KEY_BYTES_MAX];
    struct gs_slice key = gs_slice(bytes, PREFIX_BYTES + strlen(SPENDING_RUNS));
    struct account *a;

    (void)gs_slice_copy(mempcpy(bytes, run->account->bytes, PREFIX_BYTES), GS_SLICE(SPENDING_RUNS));
    a = accounts_find(c->of, key);
    if (lacks_room(c->of, l, a, SPENDING_TENANT_BYTES))
        return;
    c->items[c->count] = *run;
    c->items[c->count].account = own(c->of, a ?: accounts_add(c->of, key), l);
    c->items[c->count++].allowance = UNLIMITED;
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
        struct account *a = c->items[i].account = account_for(s, r, i);

        if (!a) {
            empty = empty ?: l;
            continue;
        }
        if (l->per_run && !a->has_value)
            c->items[i].allowance = UNLIMITED;
        c->items[i].is_pooled = is_pooled(a, c->items[i].value);
        c->items[c->count++] = c->items[i];
        if (!empty && is_full(&c->items[i], r)) {
            empty = l;
            accounts_charge(s, a, REFUSED, 1);
            accounts_note_news(s, a, 0, l->allowance);
        }
    }
    for (uint32_t i = 0; i < r->count && c->count >= r->count; i++) {
        if (r->budgets[i]->per_run && c->items[i].account->has_value)
            add_sum_of_runs(c, r->budgets[i], &c->items[i]);
    }
    *charge = !empty || r->in_flight > 0 ? c : NULL;
    for (struct reservation *item = c->items; item < c->items + c->count && *charge; item++) {
        item->account->charges++;
        if (!item->counts_tokens || r->in_flight > 0)
            waiting_reserve(s, item, (others + 1) * one_response(item, r));
    }
    pthread_mutex_unlock(&s->lock);
    if (!*charge)
        gs_free(c);
    return empty;
}

enum spending_state
spending_state(struct spending *s, const struct rate_limit *l, const char *caller,
               const char *value, uint64_t now_ms)
{
    struct spending_window w = spending_window(l->reset, spending_wall_ms(s, now_ms));
    enum spending_state state = SPENDING_LEFT;
    char bytes[KEY_BYTES_MAX];
    struct gs_slice key = key_of_value(l, w, caller, value, bytes);
    const struct account *a;

    pthread_mutex_lock(&s->lock);
    if (key.len == 0 || !(accounts_find_share(accounts_find(s, key), s->source) ||
                          accounts_have_room(s, key, s->source)))
        key = accounts_key(l->id, w, l->per_caller ? caller : "", bytes);
    a = accounts_find(s, key);
    if (l->per_caller && !accounts_key_has_value(key) && must_pool(s, a, key, l)) {
        key = accounts_key(l->id, w, SPENDING_OTHERS, bytes);
        a = accounts_find(s, key);
    }
    if (l->per_run && a && !a->has_value)
        state = SPENDING_LEFT;
    else if (a && accounts_used(a) >= l->allowance && l->counts_tokens &&
             !accounts_is_used_up(a, l->allowance))
        state = SPENDING_RESERVED;
    else if (a && accounts_used(a) >= l->allowance)
        state = is_pooled(a, value) ? SPENDING_POOL_USED_UP : SPENDING_USED_UP;
    else if (!accounts_key_has_value(key) && lacks_room(s, l, a, SPENDING_TENANT_BYTES))
        state = SPENDING_NO_ROOM;
    pthread_mutex_unlock(&s->lock);
    return state;
}

bool
spending_counts_tokens(const struct spending_charge *c)
{
    return GS_ANY(i, c->count, c->items[i].counts_tokens);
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
    GS_ASSERT(kind < UNCOUNTED_KINDS);
    for (const struct reservation *r = c->items; r < c->items + c->count; r++) {
        if (r->counts_tokens && !(r->allowed >> kind & 1))
            return r->text;
    }
    return NULL;
}

/* Converts an exact cost to the unit of the budget. Money is counted in millionths, and the
 * remainder is carried over to the next call, so that many small calls add up to the provider's
 * bill. */
static uint64_t
take_counted(const struct reservation *r, struct spending_amount counted)
{
    uint64_t nanos = counted.nanos + r->account->rest_nanos;

    if (!r->is_money)
        return counted.tokens;
    r->account->rest_nanos = nanos % NANOS_PER_MILLIONTH;
    return nanos / NANOS_PER_MILLIONTH;
}

/* Charges the cost to one budget, and releases `released` of the reservation. */
static void
charge_cost(struct spending *s, const struct reservation *r, struct spending_cost cost,
            uint64_t released)
{
    uint64_t amount = 0, estimated = 0;

    GS_ASSERT(r->account->charges > 0);
    if (!cost.is_undecided || r->per_caller) {
        estimated = !r->counts_tokens
                        ? 0
                        : amount_for(r, cost.estimated) +
                              at_most_a_tenth(amount_for(r, cost.guessed), r->allowance);
        amount = r->counts_tokens ? take_counted(r, cost.counted) + estimated : cost.requests;
    }
    accounts_charge(s, r->account, CHARGED, amount);
    accounts_charge(s, r->account, RELEASED, released);
    accounts_charge(s, r->account, ESTIMATED, estimated);
    if (amount + released > 0)
        accounts_note_news(s, r->account, minus(amount, released) + minus(released, amount),
                           r->allowance);
    waiting_on_charge(s, r, amount, released);
}

void
spending_add(struct spending_charge *c, struct spending_cost cost)
{
    pthread_mutex_lock(&c->of->lock);
    for (const struct reservation *r = c->items; r < c->items + c->count; r++)
        charge_cost(c->of, r, cost, 0);
    for (const struct reservation *r = c->items; r < c->items + c->count; r++)
        waiting_serve(c->of, r->account);
    pthread_mutex_unlock(&c->of->lock);
}

void
spending_settle(struct spending_charge *c, struct spending_cost cost)
{
    struct spending *s = c->of;

    pthread_mutex_lock(&s->lock);
    gs_list_remove(&c->link);
    for (const struct reservation *r = c->items; r < c->items + c->count; r++)
        charge_cost(s, r, cost, r->amount);
    for (const struct reservation *r = c->items; r < c->items + c->count; r++) {
        waiting_serve(s, r->account);
        r->account->charges--;
    }
    pthread_mutex_unlock(&s->lock);
    gs_free(c);
}

/* ---- for operators ---- */

static void
read_row(const struct account *a, struct spending_row *row)
{
    const struct share *reset = accounts_find_share(a, RESET);

    *row = (struct spending_row){ .used = accounts_used(a),
                                  .estimated = accounts_since_reset(a, ESTIMATED),
                                  .refused = accounts_since_reset(a, REFUSED),
                                  .charged = accounts_since_reset(a, CHARGED) };
    for (unsigned i = 0; reset && i < NUMBERS; i++)
        row->cleared += reset->n[i];
    row->cleared += a->sums[CHARGED_BACK];
    GS_ASSERT(a->key.len - PREFIX_BYTES < sizeof(row->caller)); /* leaves room for a NUL */
    memcpy(row->caller, a->key.ptr + PREFIX_BYTES, a->key.len - PREFIX_BYTES);
    if (a->has_value)
        (void)snprintf(row->value, sizeof(row->value), "%s",
                       a->name ?: strchr(row->caller, '=') + 1);
}

/* *at is the position in the list that the previous call has reached. Other threads may add or drop
 * accounts between two calls, so it is only a hint. If it is out of date, the position is found
 * again by the key of the last row. */
bool
spending_next(struct spending *s, uint64_t id, struct spending_window w, bool of_values,
              struct spending_row *row, size_t *at)
{
    const struct account_list *list = of_values ? &s->values : &s->accounts;
    char bytes[KEY_BYTES_MAX];
    struct gs_slice last = accounts_key(id, w, row->caller, bytes);
    const struct account *a;
    size_t next = *at;

    pthread_mutex_lock(&s->lock);
    if (next == 0 || next > list->count || !gs_slice_eq(list->items[next - 1]->key, last))
        next = accounts_index(list, last) + (*at > 0 && accounts_find(s, last));
    a = next < list->count ? list->items[next] : NULL;
    if (a && gs_slice_starts(a->key, gs_slice_head(last, PREFIX_BYTES))) {
        read_row(a, row);
        *at = next + 1;
    } else {
        a = NULL;
    }
    pthread_mutex_unlock(&s->lock);
    return a != NULL;
}

bool
spending_next_changed(struct spending *s, uint64_t *position, uint64_t *id, uint64_t *start_ms,
                      struct spending_row *row)
{
    const struct change *c;

    pthread_mutex_lock(&s->lock);
    if ((c = accounts_next_change(&s->changes, position))) {
        *id = gs_get_be(c->account->bytes, 8);
        *start_ms = gs_get_be(c->account->bytes + 8, 4) * HOUR_MS;
        read_row(c->account, row);
    }
    pthread_mutex_unlock(&s->lock);
    return c != NULL;
}

void
spending_reset(struct spending *s, uint64_t id, struct spending_window w, const char *caller)
{
    char bytes[KEY_BYTES_MAX];
    struct account *a;

    pthread_mutex_lock(&s->lock);
    a = accounts_find(s, accounts_key(id, w, caller, bytes));
    if (a) {
        struct share *reset = accounts_get_share(s, a, RESET);

        if (accounts_sum(a, CHARGED) < NUMBER_MAX / 2) /* more is a lie, which only a ban removes */
            accounts_raise(s, a, reset, CHARGED, accounts_sum(a, CHARGED) + accounts_voided(a));
        accounts_raise(s, a, reset, RESET_TRUSTED, accounts_sum(a, TRUSTED) + 1);
        accounts_raise(s, a, reset, ESTIMATED, accounts_sum(a, ESTIMATED));
        accounts_raise(s, a, reset, REFUSED, accounts_sum(a, REFUSED));
        waiting_serve(s, a);
    }
    pthread_mutex_unlock(&s->lock);
}

struct spending_counters
spending_counters(struct spending *s)
{
    struct spending_counters c;

    pthread_mutex_lock(&s->lock);
    c = (struct spending_counters){ s->accounts.count + s->values.count, s->dropped, s->pooled,
                                    s->pooled_values, s->changes.last };
    pthread_mutex_unlock(&s->lock);
    return c;
}
