/* accounts.c - finds, adds and drops the accounts of budgets, and their shares. A share is the part
 * of an account that one process or node has charged. Accounts and shares are in sorted arrays.
 * Other nodes can add shares, so this file also counts the shares and limits their number. */
#include "proxy/agents/budgets/accounts.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/grant.h>
#include <gossamer/limits/spending.h>

/* A window that lies in the future is a sign that the clock is behind. Such accounts are rare, so
 * they can wait this much longer for NTP than those of windows that seem to have ended. */
#define BEHIND_MS (24 * HOUR_MS)

/* ---- sources ---- */

uint64_t
spending_source(const struct terms *own, uint64_t random)
{
    if (!terms_are_limited(own))
        return (random & ~(uint64_t)(FOLDED | 1 << (LINE_SHIFT - 1))) | 1;
    return (gs_hash(own->name.ptr, own->name.len, 0) | TAG_BIT) << 32 | (uint32_t)(random << 1);
}

uint32_t
accounts_tag_of(uint64_t source)
{
    return source % 2 == 0 && (source >> 32 & TAG_BIT) ? (uint32_t)(source >> 32) : 0;
}

uint64_t
accounts_refund_of(uint64_t source)
{
    uint64_t line = source >> LINE_SHIFT;

    return gs_hash(&line, sizeof(line), 0) >> (LINE_SHIFT + 1) << LINE_SHIFT | REFUNDS;
}

static bool
is_refund(uint64_t source)
{
    return source % (1 << LINE_SHIFT) == REFUNDS && accounts_tag_of(source) == 0;
}

bool
accounts_lowers(uint64_t source)
{
    return source == RESET || is_refund(source);
}

bool
accounts_is_void(const struct share *share)
{
    return share->n[REFUSED] == NUMBER_MAX && accounts_tag_of(share->source) != 0;
}

uint64_t
accounts_room_of(const struct share *share)
{
    return share->source ^ (uint64_t)accounts_is_void(share) << 32;
}

uint64_t
accounts_number(const struct share *share, unsigned which)
{
    if (!share || is_refund(share->source) != (which > TRUSTED) ||
        (which == TRUSTED && accounts_tag_of(share->source) != 0))
        return 0;
    if (which > TRUSTED)
        return share->n[which == CHARGED_BACK ? CHARGED : ESTIMATED];
    if (which == RELEASED && share->silence >= LAPSED)
        return GS_MAX(share->n[RESERVED], share->n[RELEASED]);
    return share->n[which == TRUSTED ? CHARGED : which];
}

/* ---- limits ---- */

bool
accounts_key_has_value(struct gs_slice key)
{
    return gs_slice_find(gs_slice_from(key, PREFIX_BYTES), '=') >= 0;
}

static uint32_t
add_to_group(struct spending *s, uint64_t id, int by)
{
    size_t at = GS_VEC_LOWER_BOUND(&s->groups, g, g->id < id);
    uint32_t count;

    if (at == s->groups.count || s->groups.items[at].id != id)
        *GS_VEC_INSERT(&s->groups, at) = (struct group_count){ id };
    GS_ASSERT(by >= 0 || s->groups.items[at].count > 0);
    count = s->groups.items[at].count += (uint32_t)by;
    if (count == 0)
        GS_VEC_REMOVE(&s->groups, at);
    return count;
}

/* Adds `by` to the size of the group that has the share with this key and source. Returns the
 * group's new size, or 0 if the share is in no group. Groups exist to limit the number of shares
 * (see accounts.h for the terms). In the accounts of header values, each budget and caller has one
 * group for this process, and one for all other processes of full nodes. The limited nodes that
 * joined with one invite have two groups, one for accounts of callers and one for accounts of
 * values, so that values cannot displace callers. */
static uint32_t
count_in_group(struct spending *s, struct gs_slice key, uint64_t source, int by)
{
    uint64_t id = accounts_tag_of(source);
    size_t owner_len = PREFIX_BYTES + gs_slice_before(gs_slice_from(key, PREFIX_BYTES), '=').len;

    if (accounts_key_has_value(key))
        id = source == s->source || id == 0 ? gs_hash(key.ptr, owner_len, source == s->source)
                                            : id << 32;
    return id != 0 ? add_to_group(s, id, by) : 0;
}

size_t
accounts_count_owned(struct spending *s, uint64_t owner, int bytes)
{
    s->tenant_bytes += (size_t)bytes;
    return add_to_group(s, owner, bytes);
}

/* Updates the counters when a share is added (by is 1) or removed (by is -1). */
static void
count_share(struct spending *s, const struct account *a, uint64_t source, int by)
{
    GS_ASSERT(by == 1 || by == -1);
    (void)count_in_group(s, a->key, source, by);
    if (a->has_value) {
        GS_ASSERT(by > 0 || (source == s->source ? s->own_values : s->foreign_values) > 0);
        *(source == s->source ? &s->own_values : &s->foreign_values) += (size_t)by;
        return;
    }
    GS_ASSERT(by > 0 || s->shares > 0);
    GS_ASSERT(by > 0 || source != s->source || s->own_bytes >= accounts_entry_bytes(a->key));
    s->shares += (size_t)by;
    s->own_bytes += source == s->source ? (size_t)by * accounts_entry_bytes(a->key) : 0;
}

bool
accounts_have_room(struct spending *s, struct gs_slice key, uint64_t source)
{
    uint32_t in_group = count_in_group(s, key, source, 0);
    const struct account *a = accounts_find(s, key);
    bool is_limited = accounts_tag_of(source) != 0;

    /* Limited nodes leave a quarter of the table to full ones. */
    if (!accounts_key_has_value(key))
        return in_group < SPENDING_INVITE_SHARES_MAX &&
               s->shares + in_group < SPENDING_SHARES_MAX / 4 * (4U - is_limited) &&
               (s->accounts.count + in_group < SPENDING_ACCOUNTS_MAX / 4 * (4U - is_limited) || a);
    /* A caller can invent values, so a group takes at most half of the room that it finds. */
    if (source == s->source)
        return in_group < SPENDING_VALUES_MAX && s->own_values + in_group < SPENDING_ALL_VALUES_MAX;
    if (a && a->shares.count >= SPENDING_VALUE_SHARES_MAX / (is_limited ? 2 : 1))
        return false;
    return (!is_limited || in_group < SPENDING_VALUES_MAX) &&
           s->foreign_values + in_group < SPENDING_KEPT_VALUES_MAX;
}

/* ---- the order of changes ---- */

void
accounts_log(struct change_log *log, uint64_t *position, struct account *a, uint64_t source)
{
    size_t kept = 0;

    if (*position != 0) {
        log->items[GS_VEC_LOWER_BOUND(log, c, c->position < *position)].account = NULL;
        log->holes++;
    }
    *position = a ? ++log->last : 0;
    if (a)
        *GS_VEC_PUSH(log) = (struct change){ *position, source, a };
    if (log->holes <= log->count / 2)
        return;
    for (size_t i = 0; i < log->count; i++) {
        if (log->items[i].account)
            log->items[kept++] = log->items[i];
    }
    log->count = kept;
    log->holes = 0;
}

const struct change *
accounts_next_change(const struct change_log *log, uint64_t *position)
{
    size_t at = GS_VEC_LOWER_BOUND(log, c, c->position <= *position);

    while (at < log->count && !log->items[at].account)
        at++;
    *position = at < log->count ? log->items[at].position : log->last;
    return at < log->count ? &log->items[at] : NULL;
}

/* ---- accounts and shares ---- */

struct gs_slice
accounts_key(uint64_t id, struct spending_window w, const char *caller,
             char out[static KEY_BYTES_MAX])
{
    size_t len = strnlen(caller, CALLER_NAME_MAX);
    char *at = gs_put_be(gs_put_be(out, id, 8), w.start_ms / HOUR_MS, 4);

    memcpy(gs_put_be(at, (w.end_ms - w.start_ms) / HOUR_MS, 2), caller, len);
    return gs_slice(out, PREFIX_BYTES + len);
}

size_t
accounts_entry_bytes(struct gs_slice key)
{
    return 2 + key.len + 8 + NUMBERS * NUMBER_BYTES;
}

size_t
accounts_index(const struct account_list *list, struct gs_slice key)
{
    return GS_VEC_LOWER_BOUND(list, a, gs_slice_cmp((*a)->key, key) < 0);
}

struct account *
accounts_find(const struct spending *s, struct gs_slice key)
{
    const struct account_list *list = accounts_key_has_value(key) ? &s->values : &s->accounts;
    size_t at = accounts_index(list, key);

    return at < list->count && gs_slice_eq(list->items[at]->key, key) ? list->items[at] : NULL;
}

/* Adds an account. It allocates room for only one share, the part that one process or node has
 * charged, because most accounts for a header value, such as a user id, never get a second
 * share. */
struct account *
accounts_add(struct spending *s, struct gs_slice key)
{
    struct account_list *list = accounts_key_has_value(key) ? &s->values : &s->accounts;
    struct account *a = gs_zalloc(sizeof(*a) + key.len);
    size_t at = accounts_index(list, key);

    GS_ASSERT(key.len >= PREFIX_BYTES && key.len <= KEY_BYTES_MAX);
    GS_ASSERT(at == list->count || !gs_slice_eq(list->items[at]->key, key));
    a->key = gs_slice(memcpy(a->bytes, key.ptr, key.len), key.len);
    a->has_value = list == &s->values;
    a->own_source = s->source;
    a->shares.items = gs_alloc(sizeof(struct share));
    a->shares.cap = 1;
    return *GS_VEC_INSERT(list, at) = a;
}

void
accounts_set_name(struct account *a, struct gs_slice name)
{
    struct gs_slice id = gs_slice_from(a->key, PREFIX_BYTES), caller;
    char expected[SPENDING_VALUE_MAX + 1];

    (void)gs_slice_cut(&id, '=', &caller);
    if (a->name || !a->has_value || gs_slice_eq(id, name) || !spending_is_name(name) ||
        !gs_slice_eq(id, gs_slice_str(spending_value_id(name, false, expected))))
        return;
    a->name = gs_alloc(name.len + 1);
    *gs_slice_copy(a->name, name) = '\0';
}

struct share *
accounts_find_share(const struct account *a, uint64_t source)
{
    size_t at = a ? GS_VEC_LOWER_BOUND(&a->shares, item, item->source < source) : 0;

    return a && at < a->shares.count && a->shares.items[at].source == source ? &a->shares.items[at]
                                                                             : NULL;
}

struct share *
accounts_get_share(struct spending *s, struct account *a, uint64_t source)
{
    size_t at = GS_VEC_LOWER_BOUND(&a->shares, item, item->source < source);

    if (at == a->shares.count || a->shares.items[at].source != source) {
        *GS_VEC_INSERT(&a->shares, at) = (struct share){ source };
        count_share(s, a, source, 1);
    }
    return &a->shares.items[at];
}

/* Adds the share to the sums of its account (sign is 1), or takes it out (sign is -1). */
static void
sum_share(struct account *a, const struct share *share, int sign)
{
    if (accounts_is_void(share)) {
        a->voided += (uint64_t)sign * share->n[CHARGED];
        return;
    }
    for (unsigned i = 0; i < ALL_SUMS && share->source != RESET; i++)
        a->sums[i] += (uint64_t)sign * accounts_number(share, i);
}

void
accounts_note_own_change(struct spending *s, struct account *a)
{
    accounts_log(&s->own_changes, &a->own_position, a, s->source);
    if (s->changed && !s->has_told)
        s->changed(s->changed_arg);
    s->has_told = s->changed != NULL;
}

bool
accounts_is_used_up(const struct account *a, uint64_t allowance)
{
    return minus(accounts_since_reset(a, CHARGED), a->awaited) >= allowance;
}

void
accounts_raise(struct spending *s, struct account *a, struct share *share, unsigned which,
               uint64_t n)
{
    GS_ASSERT(which < NUMBERS);
    GS_ASSERT(share >= a->shares.items && share < a->shares.items + a->shares.count);
    n = n < NUMBER_MAX ? n : NUMBER_MAX;
    if (n <= share->n[which])
        return;
    sum_share(a, share, -1);
    share->n[which] = n;
    if (which == RESERVED && share->source != RESET) {
        share->silence = 0;
        (void)accounts_activity(s, a);
    }
    if (which == REFUSED && accounts_is_void(share)) {
        count_share(s, a, share->source, -1);
        count_share(s, a, accounts_room_of(share), 1);
    }
    sum_share(a, share, 1);
    if (share->source == s->source && which != RESERVED && which != RELEASED)
        accounts_note_own_change(s, a);
    /* Reservations are not reported. */
    if (a->has_value && (share->source == RESET || (which != RESERVED && which != RELEASED)))
        accounts_log(&s->changes, &share->position, a, share->source);
}

void
accounts_charge(struct spending *s, struct account *a, unsigned which, uint64_t amount)
{
    struct share *own = accounts_get_share(s, a, s->source);

    accounts_raise(s, a, own, which, own->n[which] + (amount < NUMBER_MAX ? amount : NUMBER_MAX));
}

/* Records that the account's usage has risen or fallen by `change`. The control thread publishes
 * such changes ("news") to other nodes, so it is woken if they have become more urgent. A change is
 * urgent (SPENDING_LARGE_NEWS) if a noticeable part of the allowance is still unpublished, or if
 * the account is in the last fifth of its allowance. */
void
accounts_note_news(struct spending *s, struct account *a, uint64_t change, uint64_t allowance)
{
    enum spending_news news = SPENDING_SMALL_NEWS;

    if (a->has_value) {
        if (!s->has_value_news && s->wake)
            gs_wake_send(s->wake);
        s->has_value_news = true;
        return;
    }
    a->unpublished += change;
    if (change > 0 &&
        (a->unpublished >= allowance / 1000 || accounts_used(a) >= allowance - allowance / 5))
        news = SPENDING_LARGE_NEWS;
    if (news > s->news && s->wake)
        gs_wake_send(s->wake);
    s->news = news > s->news ? news : s->news;
}

void
accounts_set_silence(struct account *a, struct share *share, uint8_t silence)
{
    sum_share(a, share, -1);
    share->silence = silence;
    sum_share(a, share, 1);
}

uint64_t
accounts_open(const struct share *share)
{
    return minus(accounts_number(share, RESERVED), accounts_number(share, RELEASED));
}

struct activity *
accounts_activity(struct spending *s, struct account *a)
{
    if (!a->activity) {
        a->activity = gs_zalloc(sizeof(*a->activity));
        a->activity->account = a;
        gs_list_init(&a->activity->waiters);
        gs_list_push_back(&s->active, &a->activity->link);
    }
    return a->activity;
}

void
accounts_end_activity(struct spending *s, struct account *a)
{
    if (!a->activity)
        return;
    GS_ASSERT(gs_list_empty(&a->activity->waiters));
    accounts_log(&s->asks, &a->activity->position, NULL, 0);
    gs_list_remove(&a->activity->link);
    gs_free(a->activity);
    a->activity = NULL;
}

uint64_t
accounts_end_ms(struct gs_slice key)
{
    return (gs_get_be(key.ptr + 8, 4) + gs_get_be(key.ptr + 12, 2)) * HOUR_MS;
}

static uint64_t
gross_sum(const struct account *a, unsigned which)
{
    const struct share *own;

    if (a->heard[which] == 0)
        return a->sums[which];
    own =
        accounts_find_share(a, which > TRUSTED ? accounts_refund_of(a->own_source) : a->own_source);
    return GS_MAX(a->heard[which] + accounts_number(own, which), a->sums[which]);
}

uint64_t
accounts_sum(const struct account *a, unsigned which)
{
    if (which == CHARGED || which == TRUSTED)
        return minus(gross_sum(a, which), gross_sum(a, CHARGED_BACK));
    return minus(gross_sum(a, which), which == ESTIMATED ? gross_sum(a, ESTIMATED_BACK) : 0);
}

/* A reset holds this and the valid usage in one number, so each gets half of its range. */
uint64_t
accounts_voided(const struct account *a)
{
    uint64_t voided = a->heard[VOIDED] > a->voided ? a->heard[VOIDED] : a->voided;

    return voided < NUMBER_MAX / 2 ? voided : NUMBER_MAX / 2;
}

/* A reset may include a limited node's false claim, which has become void since, or has never
 * reached this node. That part must not be subtracted from honest usage, or the budget would have
 * no limit. So the usage of full nodes is reset by itself, whatever limited nodes claim. From the
 * rest of the reset, we take away the void shares, which is why they are kept. */
uint64_t
accounts_since_reset(const struct account *a, unsigned which)
{
    const struct share *reset = accounts_find_share(a, RESET);
    uint64_t sum = accounts_sum(a, which), trusted, cleared;

    if (!reset || which != CHARGED)
        return minus(sum, accounts_number(reset, which));
    trusted = reset->n[RESET_TRUSTED] > 0 ? accounts_sum(a, TRUSTED) : 0;
    cleared = minus(reset->n[RESET_TRUSTED], 1);
    return minus(trusted, cleared) +
           minus(sum, trusted + minus(reset->n[CHARGED], cleared + accounts_voided(a)));
}

/* The calls that this process has in flight count in any case, whatever others claim to have
 * released. */
uint64_t
accounts_used(const struct account *a)
{
    uint64_t open_here = accounts_open(accounts_find_share(a, a->own_source));
    uint64_t open = minus(a->sums[RESERVED], a->sums[RELEASED]);

    return accounts_since_reset(a, CHARGED) + GS_MAX(open, open_here);
}

bool
accounts_is_current(const struct spending *s, struct gs_slice key, uint64_t now_ms,
                    uint64_t margin_ms)
{
    uint64_t wall_ms = spending_wall_ms(s, now_ms);
    uint64_t start_ms = gs_get_be(key.ptr + 8, 4) * HOUR_MS;
    uint64_t end_ms = accounts_end_ms(key);
    /* How far in the future a window may start. After spending_distrust(), we do not check our
     * clock against those of other nodes, so it might be far behind, and we allow much more. */
    uint64_t ahead_ms = s->distrusts ? WINDOW_HOURS_MAX * HOUR_MS : MARGIN_MS;

    /* After a power cut, all machines may boot with the same wrong date, and confirm it. */
    if (now_ms < s->doubt_until_ms + (start_ms > wall_ms && s->doubt_until_ms > 0 ? BEHIND_MS : 0))
        return true;
    for (size_t i = 0; i < FORMER_CLOCKS && s->former_offsets_ms[i] != 0; i++) {
        uint64_t former_ms = now_ms + (uint64_t)s->former_offsets_ms[i];

        if (start_ms <= former_ms && former_ms < end_ms)
            return true;
    }
    return wall_ms < end_ms + margin_ms && (start_ms <= wall_ms + ahead_ms || !s->is_confirmed);
}

static void
free_account(struct spending *s, struct account *a)
{
    for (size_t i = 0; i < a->shares.count; i++) {
        count_share(s, a, accounts_room_of(&a->shares.items[i]), -1);
        accounts_log(&s->changes, &a->shares.items[i].position, NULL, 0);
    }
    if (a->owner != 0)
        (void)accounts_count_owned(s, a->owner, -(int)accounts_entry_bytes(a->key));
    accounts_log(&s->announced, &a->position, NULL, 0);
    accounts_log(&s->own_changes, &a->own_position, NULL, 0);
    accounts_end_activity(s, a);
    gs_free(a->name);
    gs_free(a->shares.items);
    gs_free(a);
}

/* Returns true if this account belongs to a header value, such as a user id, and was never charged.
 * A request that policy refuses creates such an account and pays nothing. The number of accounts
 * for header values is limited, so these unused ones are dropped. */
static bool
is_unused(const struct account *a)
{
    return a->has_value &&
           gross_sum(a, CHARGED) + gross_sum(a, CHARGED_BACK) + a->sums[REFUSED] + a->voided == 0 &&
           !accounts_find_share(a, RESET) && a->sums[RESERVED] <= a->sums[RELEASED];
}

bool
accounts_drop(struct spending *s, struct account_list *list, uint64_t now_ms, uint64_t margin_ms)
{
    size_t kept = 0, before = list->count;

    for (size_t i = 0; i < before; i++) {
        struct account *a = list->items[i];

        if (a->charges > 0 || (accounts_is_current(s, a->key, now_ms, margin_ms) && !is_unused(a)))
            list->items[kept++] = a;
        else
            free_account(s, a);
    }
    list->count = kept;
    return kept < before;
}

/* ---- the shares of a line of processes ---- */

static bool
is_folded_source(uint64_t source)
{
    return source >> LINE_SHIFT != 0 && (source & (FOLDED | 1)) == (FOLDED | 1);
}

static size_t
share_index(const struct account *a, uint64_t source)
{
    return GS_VEC_LOWER_BOUND(&a->shares, item, item->source < source);
}

/* A node that distrusts others folds nothing, because a false share would hide honest ones. */
bool
accounts_is_folded(const struct spending *s, const struct account *a, uint64_t source)
{
    for (size_t at = a ? share_index(a, source) : 0;
         a && !s->distrusts && source % 2 == 1 && source >> LINE_SHIFT != 0 &&
         at < a->shares.count && a->shares.items[at].source >> LINE_SHIFT == source >> LINE_SHIFT;
         at++) {
        if (a->shares.items[at].source > source && is_folded_source(a->shares.items[at].source))
            return true;
    }
    return false;
}

size_t
accounts_count_foldable(const struct spending *s, const struct account *a, uint64_t source)
{
    uint64_t first = source >> LINE_SHIFT << LINE_SHIFT;

    if (!a || s->distrusts || !is_folded_source(source) ||
        (s->source >= first && s->source < source))
        return 0;
    return share_index(a, source) - share_index(a, first);
}

void
accounts_fold(struct spending *s, struct account *a, uint64_t source)
{
    uint64_t sums[NUMBERS] = { 0 };
    struct share *p;

    for (size_t left = accounts_count_foldable(s, a, source); left > 0; left--) {
        size_t at = share_index(a, source) - 1;

        p = &a->shares.items[at];
        for (unsigned i = 0; i < NUMBERS && !accounts_is_void(p); i++)
            sums[i] += p->n[i];
        sum_share(a, p, -1);
        count_share(s, a, accounts_room_of(p), -1);
        accounts_log(&s->changes, &p->position, NULL, 0);
        GS_VEC_REMOVE(&a->shares, at);
    }
    p = accounts_get_share(s, a, source);
    accounts_raise(s, a, p, CHARGED, sums[CHARGED]);
    accounts_raise(s, a, p, ESTIMATED, sums[ESTIMATED]);
    accounts_raise(s, a, p, REFUSED, sums[REFUSED]);
}

bool
spending_fold(struct spending *s, bool with_values)
{
    uint64_t source = (s->source - GENERATION) | FOLDED;
    bool has_changed = false;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0;
         s->are_all_current && i < s->accounts.count + (with_values ? s->values.count : 0); i++) {
        struct account *a =
            i < s->accounts.count ? s->accounts.items[i] : s->values.items[i - s->accounts.count];

        if (accounts_count_foldable(s, a, source) >= 2) {
            accounts_fold(s, a, source);
            has_changed = true;
        }
    }
    pthread_mutex_unlock(&s->lock);
    return has_changed;
}

void
spending_succeed(struct spending *s, uint64_t former)
{
    uint64_t source = former + GENERATION;

    if (s->source % 2 == 0 || (former & (FOLDED | 1)) != 1 ||
        source >> LINE_SHIFT != former >> LINE_SHIFT)
        return;
    pthread_mutex_lock(&s->lock);
    GS_ASSERT(s->own_bytes + s->own_values == 0);
    s->source = source;
    GS_VEC_EACH_POINTER(struct account, a, &s->accounts) {
        a->own_source = source;
    }
    GS_VEC_EACH_POINTER(struct account, a, &s->values) {
        a->own_source = source;
    }
    pthread_mutex_unlock(&s->lock);
}

void
spending_set_all_current(struct spending *s, bool are_current)
{
    pthread_mutex_lock(&s->lock);
    s->are_all_current = are_current;
    pthread_mutex_unlock(&s->lock);
}

/* ---- start and end ---- */

struct spending *
spending_new(uint64_t source)
{
    struct spending *s = gs_zalloc(sizeof(*s));

    GS_ASSERT(source != RESET);
    GS_ASSERT(pthread_mutex_init(&s->lock, NULL) == 0);
    s->source = source;
    s->nodes = 1;
    gs_list_init(&s->active);
    return s;
}

uint64_t
spending_own_source(const struct spending *s)
{
    return s->source;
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
    for (size_t i = 0; i < s->values.count; i++)
        free_account(s, s->values.items[i]);
    GS_ASSERT(s->shares + s->own_values + s->foreign_values + s->groups.count == 0);
    pthread_mutex_destroy(&s->lock);
    gs_free(s->accounts.items);
    gs_free(s->values.items);
    gs_free(s->groups.items);
    gs_free(s->changes.items);
    gs_free(s->announced.items);
    gs_free(s->own_changes.items);
    gs_free(s->asks.items);
    gs_free(s);
}
