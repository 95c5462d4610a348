/* spending_corrections.c - replaces an estimate that budgets were charged, long after its request.
 *
 * The counters of a share only grow, so an amount is given back as a small reset of the account.
 * Two nodes that give back at the same moment raise the same counter, and only the larger amount
 * counts. So the error is never in the caller's favor. */
#include <gossamer/base/alloc.h>

#include "proxy/agents/budgets/accounts.h"

struct spending_receipt {
    struct spending *of;
    uint32_t count;
    /* An item has its account's key, because the account may be dropped when its window ends. */
    struct receipt_item {
        struct reservation budget; /* without its pointers; `amount` is the estimate */
        size_t key_len;
        char key[KEY_BYTES_MAX];
    } items[];
};

struct spending_receipt *
spending_receipt(const struct spending_charge *c, struct spending_amount estimated)
{
    struct spending_receipt *receipt =
        gs_zalloc(sizeof(*receipt) + (c->count * sizeof(receipt->items[0])));

    receipt->of = c->of;
    GS_EACH(const struct reservation, r, c->items, c->count) {
        struct receipt_item *item = &receipt->items[receipt->count];

        if (!r->counts_tokens)
            continue;
        item->budget = (struct reservation){ .amount = amount_for(r, estimated),
                                             .allowance = r->allowance,
                                             .is_money = r->is_money };
        item->key_len = r->account->key.len;
        GS_ASSERT(item->key_len <= sizeof(item->key));
        memcpy(item->key, r->account->key.ptr, item->key_len);
        receipt->count++;
    }
    return receipt;
}

/* An operator may have reset the account meanwhile, so no more is given back than it has. */
static void
give_back(struct spending *s, struct account *a, unsigned which, uint64_t amount)
{
    struct share *reset;
    bool is_split;

    amount = GS_MIN(amount, accounts_since_reset(a, which));
    if (amount == 0)
        return;
    reset = accounts_get_share(s, a, RESET);
    is_split = reset->n[RESET_TRUSTED] > 0 || reset->n[CHARGED] == 0;
    if (which == CHARGED && is_split && accounts_tag_of(s->source) == 0)
        accounts_raise(s, a, reset, RESET_TRUSTED, (reset->n[RESET_TRUSTED] ?: 1) + amount);
    accounts_raise(s, a, reset, which, reset->n[which] + amount);
}

void
spending_correct(const struct spending_receipt *receipt, struct spending_amount counted)
{
    struct spending *s = receipt->of;

    (void)pthread_mutex_lock(&s->lock);
    GS_EACH(const struct receipt_item, item, receipt->items, receipt->count) {
        struct account *a = accounts_find(s, gs_slice(item->key, item->key_len));
        uint64_t was = item->budget.amount, is = amount_for(&item->budget, counted);

        if (!a || !accounts_find_share(a, s->source))
            continue;
        accounts_charge(s, a, CHARGED, minus(is, was));
        give_back(s, a, CHARGED, minus(was, is));
        give_back(s, a, ESTIMATED, was);
        accounts_note_news(s, a, minus(is, was) + minus(was, is), item->budget.allowance);
        waiting_serve(s, a);
    }
    (void)pthread_mutex_unlock(&s->lock);
}
