/* waiting.c - decides when a call may reserve its cost, and keeps the calls that must wait. A call
 * waits while others have reserved the rest of a budget, or while this node has taken more than it
 * may without asking the keepers. Start reading at judge(). */
#include <gossamer/base/cursor.h>
#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/accounts.h"

enum obstacle { NO_OBSTACLE, NEEDS_ANSWER, IS_RESERVED, IS_USED_UP };

/* ---- what is left ---- */

/* What this process has been charged, or has reserved now. */
static uint64_t
taken_here(const struct account *a)
{
    const struct share *own = accounts_find_share(a, a->own_source);

    return accounts_number(own, CHARGED) + accounts_open(own);
}

/* The keepers' answer may be out of date, so it only ever makes a call wait. */
static uint64_t
used_of(const struct account *a)
{
    const struct activity *t = a->activity;
    int64_t heard = t && t->answered > 0 ? t->elsewhere + (int64_t)taken_here(a) : 0;

    return GS_MAX(accounts_used(a), heard > 0 ? (uint64_t)heard : 0);
}

/* What this node may take without an answer. All nodes together then take at most half of an
 * allowance too much, and one call each. */
static uint64_t
part_of(const struct spending *s, const struct reservation *r)
{
    return s->is_replaced ? 0 : minus(r->allowance, used_of(r->account)) / s->nodes / 2;
}

static bool
is_alone(const struct spending *s)
{
    return s->nodes == 1 && !s->is_replaced;
}

static enum obstacle
obstacle_of(const struct spending *s, const struct reservation *r)
{
    const struct activity *t = r->account->activity;

    if (!r->counts_tokens)
        return NO_OBSTACLE;
    if (accounts_since_reset(r->account, CHARGED) >= r->allowance)
        return IS_USED_UP;
    if (r->is_nested)
        return accounts_since_reset(r->account, CHARGED) + minus(t ? t->nested : 0, r->amount) >=
                       r->allowance
                   ? IS_RESERVED
                   : NO_OBSTACLE;
    if (minus(used_of(r->account), r->amount) >= r->allowance)
        return IS_RESERVED;
    return !is_alone(s) && t && t->untold > part_of(s, r) ? NEEDS_ANSWER : NO_OBSTACLE;
}

/* ---- asking ---- */

/* An open question stays where it is, or a busy account would never get its confirmation. */
static void
ask(struct spending *s, struct account *a, bool is_urgent)
{
    struct activity *t = accounts_activity(s, a);
    bool is_news = t->position == 0 || (is_urgent && !s->is_urgent);

    if (is_alone(s))
        return;
    t->asks_again = t->position != 0;
    t->is_told = true;
    if (t->position == 0) {
        accounts_log(&s->asks, &t->position, a, s->source);
        t->since_ask = 0;
    }
    s->is_urgent |= is_urgent;
    if (is_news && s->wake)
        gs_wake_send(s->wake);
}

static void
count_untold(struct spending *s, const struct reservation *r, uint64_t more, uint64_t less)
{
    struct activity *t;

    if (!r->counts_tokens || more + less == 0)
        return;
    t = accounts_activity(s, r->account);
    t->untold = minus(t->untold + more, less);
    t->since_ask = minus(t->since_ask + more, less);
    t->is_recent = true;
    if (!is_alone(s) && (t->untold > part_of(s, r) / 2 || (less > 0 && t->is_told)))
        ask(s, r->account, false);
}

void
spending_set_nodes(struct spending *s, uint32_t nodes)
{
    GS_ASSERT(nodes > 0);
    pthread_mutex_lock(&s->lock);
    s->nodes = nodes;
    pthread_mutex_unlock(&s->lock);
}

struct spending_asks
spending_take_asks(struct spending *s)
{
    struct spending_asks asks;

    pthread_mutex_lock(&s->lock);
    asks = (struct spending_asks){ s->asks.last, s->asks.count > s->asks.holes, s->is_urgent };
    s->is_urgent = false;
    pthread_mutex_unlock(&s->lock);
    return asks;
}

void
spending_set_replaced(struct spending *s)
{
    pthread_mutex_lock(&s->lock);
    s->is_replaced = true;
    GS_LIST_EACH_ENTRY(struct activity, t, &s->active, link) {
        if (accounts_open(accounts_find_share(t->account, s->source)) > 0)
            ask(s, t->account, true);
    }
    pthread_mutex_unlock(&s->lock);
}

/* Calls that still wait ask again, so they learn when others have ended. */
void
spending_confirm(struct spending *s, uint64_t position)
{
    const struct change *c;
    uint64_t at = 0;

    pthread_mutex_lock(&s->lock);
    position = GS_MIN(position, s->asks.last);
    while ((c = accounts_next_change(&s->asks, &at)) && at <= position) {
        struct account *a = c->account;
        struct activity *t = a->activity;

        t->answered = t->answered == t->position ? t->answered : 0;
        t->untold = GS_MIN(t->untold, t->since_ask);
        t->is_told = accounts_open(accounts_find_share(a, s->source)) > 0;
        accounts_log(&s->asks, &t->position, NULL, 0);
        if (t->asks_again)
            ask(s, a, false);
        waiting_serve(s, a);
    }
    pthread_mutex_unlock(&s->lock);
}

/* ---- reserving ---- */

/* More than the allowance would keep out no further call. */
void
waiting_reserve(struct spending *s, struct reservation *r, uint64_t amount)
{
    uint64_t more = minus(GS_MIN(amount, r->allowance), r->amount);

    GS_ASSERT(r->account->charges > 0); /* this keeps the account from being freed */
    if (more == 0)
        return;
    r->amount += more;
    accounts_charge(s, r->account, RESERVED, more);
    accounts_note_news(s, r->account, more, r->allowance);
    count_untold(s, r, more, 0);
    if (r->is_nested)
        accounts_activity(s, r->account)->nested += more;
}

void
waiting_on_charge(struct spending *s, const struct reservation *r, uint64_t charged,
                  uint64_t released)
{
    count_untold(s, r, GS_MIN(charged, NUMBER_MAX), released);
    if (r->is_nested && r->account->activity)
        r->account->activity->nested = minus(r->account->activity->nested, released);
}

static void
release(struct spending *s, struct reservation *r, uint64_t less)
{
    accounts_charge(s, r->account, RELEASED, less);
    accounts_note_news(s, r->account, less, r->allowance);
    waiting_on_charge(s, r, 0, less);
    r->amount -= less;
}

void
spending_lower(struct spending_charge *c, struct spending_amount call)
{
    pthread_mutex_lock(&c->of->lock);
    for (struct reservation *r = c->items; r < c->items + c->count; r++) {
        if (r->counts_tokens && r->amount > amount_for(r, call))
            release(c->of, r, r->amount - amount_for(r, call));
    }
    for (const struct reservation *r = c->items; r < c->items + c->count; r++)
        waiting_serve(c->of, r->account);
    pthread_mutex_unlock(&c->of->lock);
}

static void
reserve_all(struct spending_charge *c, struct spending_amount call)
{
    for (struct reservation *r = c->items; r < c->items + c->count; r++) {
        if (r->counts_tokens)
            waiting_reserve(c->of, r, amount_for(r, call));
    }
}

const char *
spending_reserve(struct spending_charge *c, struct spending_amount call)
{
    const char *full = NULL;

    pthread_mutex_lock(&c->of->lock);
    for (const struct reservation *r = c->items; r < c->items + c->count; r++) {
        if (r->counts_tokens && minus(accounts_used(r->account), r->amount) >= r->allowance)
            full = r->text;
    }
    reserve_all(c, call);
    pthread_mutex_unlock(&c->of->lock);
    return full;
}

/* ---- waiting ---- */

static void
refuse(struct spending_charge *c)
{
    accounts_charge(c->of, c->blocker->account, REFUSED, 1);
    accounts_note_news(c->of, c->blocker->account, 0, c->blocker->allowance);
    c->verdict = SPENDING_REFUSED;
}

static void
withdraw(struct spending_charge *c)
{
    for (struct reservation *r = c->items; r < c->items + c->count; r++) {
        if (r->counts_tokens)
            release(c->of, r, r->amount);
    }
    c->is_tentative = false;
}

/* Returns the worst obstacle, and sets c->blocker to its budget. */
static enum obstacle
find_blocker(struct spending_charge *c)
{
    enum obstacle worst = NO_OBSTACLE;

    for (const struct reservation *r = c->items; r < c->items + c->count; r++) {
        enum obstacle o = obstacle_of(c->of, r);

        c->blocker = o > worst ? r : c->blocker;
        worst = GS_MAX(worst, o);
    }
    return worst;
}

/* Admits or refuses a call that is in no queue, or queues it at its worst obstacle. */
static void
judge(struct spending_charge *c)
{
    enum obstacle worst = find_blocker(c);
    struct gs_list *waiters;

    if (worst == NO_OBSTACLE && !c->is_tentative) {
        reserve_all(c, c->wanted);
        c->is_tentative = c->of->is_replaced;
        worst = c->is_tentative ? find_blocker(c) : NO_OBSTACLE;
    }
    if (worst > NEEDS_ANSWER && c->is_tentative)
        withdraw(c);
    if (worst == NO_OBSTACLE) {
        c->verdict = SPENDING_ADMITTED;
    } else if (worst == IS_USED_UP) {
        refuse(c);
    } else {
        waiters = &accounts_activity(c->of, c->blocker->account)->waiters;
        (c->is_tentative || c->blocker->is_nested ? gs_list_push_front
                                                  : gs_list_push_back)(waiters, &c->link);
        c->verdict = SPENDING_WAITS;
        accounts_note_news(c->of, c->blocker->account, 0, c->blocker->allowance);
        ask(c->of, c->blocker->account, worst == NEEDS_ANSWER);
    }
}

void
waiting_serve(struct spending *s, struct account *a)
{
    while (a->activity && !gs_list_empty(&a->activity->waiters)) {
        struct spending_charge *c =
            GS_LIST_ENTRY(a->activity->waiters.next, struct spending_charge, link);
        enum obstacle o = obstacle_of(s, c->blocker);

        if (o == NEEDS_ANSWER || (o == IS_RESERVED && !c->is_tentative)) {
            ask(s, a, o == NEEDS_ANSWER);
            return;
        }
        gs_list_remove(&c->link);
        judge(c); /* it may now wait for another account */
        if (c->verdict != SPENDING_WAITS)
            c->wake(c->arg);
    }
}

enum spending_verdict
spending_reserve_or_wait(struct spending_charge *c, struct spending_amount call,
                         void (*wake)(void *arg), void *arg)
{
    enum spending_verdict verdict;

    GS_ASSERT(c->verdict == SPENDING_UNASKED);
    c->wanted = call;
    c->wake = wake;
    c->arg = arg;
    pthread_mutex_lock(&c->of->lock);
    judge(c);
    verdict = c->verdict;
    pthread_mutex_unlock(&c->of->lock);
    return verdict;
}

enum spending_verdict
spending_set_nested(struct spending_charge *c)
{
    enum spending_verdict verdict;

    pthread_mutex_lock(&c->of->lock);
    if (c->verdict == SPENDING_WAITS) {
        gs_list_remove(&c->link);
        if (c->is_tentative)
            withdraw(c);
        for (struct reservation *r = c->items; r < c->items + c->count; r++)
            r->is_nested = r->counts_tokens && !r->per_caller;
        judge(c);
    }
    verdict = c->verdict;
    pthread_mutex_unlock(&c->of->lock);
    return verdict;
}

enum spending_verdict
spending_verdict(const struct spending_charge *c)
{
    return c->verdict;
}

struct spending_refusal
spending_stop_waiting(struct spending_charge *c)
{
    struct spending_refusal why = { SPENDING_LEFT };
    const struct reservation *r;

    GS_ASSERT(c->verdict != SPENDING_UNASKED);
    pthread_mutex_lock(&c->of->lock);
    if (c->verdict != SPENDING_ADMITTED) {
        r = c->blocker;
        why = (struct spending_refusal){ r->is_pooled ? SPENDING_POOL_USED_UP : SPENDING_USED_UP,
                                         r->text, r->value, r->has_values,
                                         accounts_end_ms(r->account->key) };
        if (r->account->awaited > 0 && !accounts_is_used_up(r->account, r->allowance))
            why.state = SPENDING_RESERVED;
    }
    if (c->verdict == SPENDING_WAITS) {
        why.state = SPENDING_RESERVED;
        gs_list_remove(&c->link);
        refuse(c);
    }
    pthread_mutex_unlock(&c->of->lock);
    return why;
}

void
spending_follow_budgets(struct spending *s, uint64_t (*allowance_of)(void *arg, uint64_t budget),
                        void *arg)
{
    pthread_mutex_lock(&s->lock);
    GS_LIST_EACH_ENTRY(struct activity, t, &s->active, link) {
        GS_LIST_EACH_ENTRY(struct spending_charge, c, &t->waiters, link) {
            for (struct reservation *r = c->items; r < c->items + c->count; r++) {
                uint64_t now = allowance_of(arg, gs_get_be(r->account->bytes, 8));

                r->allowance = r->allowance == UNLIMITED ? UNLIMITED : GS_MIN(now, UNLIMITED);
            }
        }
    }
    GS_LIST_EACH_ENTRY(struct activity, t, &s->active, link) {
        waiting_serve(s, t->account);
    }
    pthread_mutex_unlock(&s->lock);
}

/* ---- the end of a process ---- */

/* Returns true if some process still has reservations in the account. */
static bool
age_shares(struct spending *s, struct account *a, uint8_t by)
{
    bool has_open = false;

    for (size_t i = 0; i < a->shares.count; i++) {
        struct share *p = &a->shares.items[i];

        if (p->source == RESET || accounts_open(p) == 0)
            continue;
        if (p->source != s->source)
            accounts_set_silence(a, p, (uint8_t)(p->silence + by));
        has_open |= accounts_open(p) > 0;
    }
    return has_open;
}

/* To renew its reservations, a process reserves and releases 1. That reaches all who have the
 * share, on any way, like every other change. */
bool
spending_renew(struct spending *s)
{
    bool is_active;

    pthread_mutex_lock(&s->lock);
    GS_LIST_EACH_ENTRY_SAFE(struct activity, t, &s->active, link) {
        struct account *a = t->account;
        bool is_needed = age_shares(s, a, 1) || t->is_recent;

        t->is_recent = false;
        if (accounts_open(accounts_find_share(a, s->source)) > 0) {
            accounts_charge(s, a, RESERVED, 1);
            accounts_charge(s, a, RELEASED, 1);
            accounts_note_news(s, a, 0, 0);
            if (t->is_told)
                ask(s, a, false);
        }
        waiting_serve(s, a);
        if (!is_needed && !t->is_recent && t->position == 0 && gs_list_empty(&t->waiters))
            accounts_end_activity(s, a);
    }
    is_active = !gs_list_empty(&s->active);
    pthread_mutex_unlock(&s->lock);
    return is_active;
}

static bool
is_predecessor(const struct spending *s, uint64_t source)
{
    return s->source % 2 == 1 && source % 2 == 1 && source < s->source &&
           source >> LINE_SHIFT == s->source >> LINE_SHIFT;
}

void
spending_end_predecessors(struct spending *s, uint64_t former)
{
    pthread_mutex_lock(&s->lock);
    s->ended_source = former;
    GS_LIST_EACH_ENTRY(struct activity, t, &s->active, link) {
        GS_VEC_EACH(struct share, p, &t->account->shares) {
            if (p->source != RESET && p->source != s->source &&
                (p->source == former || is_predecessor(s, p->source)))
                accounts_raise(s, t->account, p, RELEASED, p->n[RESERVED]);
        }
        waiting_serve(s, t->account);
    }
    pthread_mutex_unlock(&s->lock);
}

void
spending_end_reservations(struct spending *s, uint64_t source)
{
    pthread_mutex_lock(&s->lock);
    s->ended_source = source;
    GS_LIST_EACH_ENTRY(struct activity, t, &s->active, link) {
        struct share *ended = accounts_find_share(t->account, source);

        if (ended && source != RESET && source != s->source)
            accounts_raise(s, t->account, ended, RELEASED, ended->n[RESERVED]);
        (void)age_shares(s, t->account, LAPSED);
        waiting_serve(s, t->account);
    }
    pthread_mutex_unlock(&s->lock);
}
