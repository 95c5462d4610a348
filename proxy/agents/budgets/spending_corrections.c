/* spending_corrections.c - replaces an estimate that budgets were charged, long after its request.
 *
 * The counters of a share only grow, so an amount is given back in a refund (see accounts.h). */
#include <gossamer/base/cursor.h>

#include "proxy/agents/budgets/accounts.h"

/* It rises with each reset of the account. */
static uint64_t
cleared_of(const struct account *a)
{
    return accounts_number(accounts_find_share(a, RESET), CHARGED);
}

/* A receipt is saved in the call journal. It has one item for each budget, with its account's key,
 * because the account may be dropped when its window ends:
 *
 *     key length:u16 | key | estimate:u64 | allowance:u64 | is money:u8 | cleared_of():u48 */
void
spending_receipt(const struct spending_charge *c, struct spending_amount estimated,
                 struct gs_buf *out)
{
    (void)pthread_mutex_lock(&c->of->lock);
    GS_EACH(const struct reservation, r, c->items, c->count) {
        if (!r->counts_tokens)
            continue;
        r->account->awaited += amount_for(r, estimated);
        cursor_put_be(out, r->account->key.len, 2);
        (void)gs_buf_put_slice(out, r->account->key);
        cursor_put_be(out, amount_for(r, estimated), 8);
        cursor_put_be(out, r->allowance, 8);
        cursor_put_be(out, r->is_money, 1);
        cursor_put_be(out, cleared_of(r->account), NUMBER_BYTES);
    }
    (void)pthread_mutex_unlock(&c->of->lock);
}

/* If the account was reset meanwhile, no more is given back than it has. Otherwise that is no
 * limit, because the refund of another node may have arrived here before its charge.
 *
 * No node would accept a limited node's refund, and a build without refunds would take one for
 * usage. Then the amount is added to the reset. If two nodes do that at once, the larger counts. */
static void
give_back(struct spending *s, struct account *a, unsigned which, uint64_t amount, bool was_reset)
{
    bool is_full = accounts_tag_of(s->source) == 0;
    struct share *p;

    if (was_reset)
        amount = GS_MIN(amount, accounts_since_reset(a, which));
    if (amount == 0)
        return;
    p = accounts_get_share(s, a,
                           is_full && s->are_all_current ? accounts_refund_of(s->source) : RESET);
    if (p->source == RESET && which == CHARGED && is_full &&
        (p->n[RESET_TRUSTED] > 0 || p->n[CHARGED] == 0))
        accounts_raise(s, a, p, RESET_TRUSTED, (p->n[RESET_TRUSTED] ?: 1) + amount);
    accounts_raise(s, a, p, which, p->n[which] + amount);
    accounts_note_own_change(s, a);
}

static void
correct_item(struct spending *s, struct account *a, const struct reservation *budget,
             struct spending_amount counted, bool was_reset)
{
    uint64_t was = budget->amount, is = amount_for(budget, counted);

    a->awaited = minus(a->awaited, was);
    /* An earlier process may have charged the estimate. */
    if (!accounts_find_share(a, s->source) && !accounts_have_room(s, a->key, s->source))
        return;
    accounts_charge(s, a, CHARGED, minus(is, was));
    give_back(s, a, CHARGED, minus(was, is), was_reset);
    give_back(s, a, ESTIMATED, was, was_reset);
    accounts_note_news(s, a, minus(is, was) + minus(was, is), budget->allowance);
    waiting_serve(s, a);
}

void
spending_correct(struct spending *s, struct gs_slice receipt, struct spending_amount counted)
{
    (void)pthread_mutex_lock(&s->lock);
    for (struct cursor c = { receipt }; c.rest.len > 0 && !c.failed;) {
        struct gs_slice key = cursor_take(&c, cursor_be(&c, 2));
        struct reservation budget = { .amount = cursor_be(&c, 8) };
        struct account *a;
        uint64_t cleared;

        budget.allowance = cursor_be(&c, 8);
        budget.is_money = cursor_be(&c, 1);
        cleared = cursor_be(&c, NUMBER_BYTES);
        if (!c.failed && key.len >= PREFIX_BYTES && (a = accounts_find(s, key)))
            correct_item(s, a, &budget, counted, cleared_of(a) != cleared);
    }
    (void)pthread_mutex_unlock(&s->lock);
}
