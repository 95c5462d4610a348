/* accounts.c - finds, adds and drops the accounts of budgets, and their shares. */
#include "proxy/agents/accounts.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/grant.h>

/* ---- the shares of invites ---- */

uint64_t
spending_source(const struct terms *own, uint64_t random)
{
    if (!terms_are_limited(own))
        return random | 1;
    return (gs_hash(own->name.ptr, own->name.len, 0) | TAG_BIT) << 32 | (uint32_t)(random << 1);
}

uint32_t
accounts_tag_of(uint64_t source)
{
    return source % 2 == 0 && (source >> 32 & TAG_BIT) ? (uint32_t)(source >> 32) : 0;
}

uint32_t
accounts_count_shares(struct spending *s, uint64_t source, int by)
{
    uint32_t tag = accounts_tag_of(source), count;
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
accounts_index(const struct spending *s, struct gs_slice key)
{
    return GS_VEC_LOWER_BOUND(&s->accounts, a, gs_slice_cmp((*a)->key, key) < 0);
}

struct account *
accounts_find(const struct spending *s, struct gs_slice key)
{
    size_t at = accounts_index(s, key);

    return at < s->accounts.count && gs_slice_eq(s->accounts.items[at]->key, key)
               ? s->accounts.items[at]
               : NULL;
}

struct account *
accounts_add(struct spending *s, struct gs_slice key)
{
    struct account *a = gs_zalloc(sizeof(*a) + key.len);
    size_t at = accounts_index(s, key);

    a->key = gs_slice(memcpy(a->bytes, key.ptr, key.len), key.len);
    return *GS_VEC_INSERT(&s->accounts, at) = a;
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
        s->shares++;
        (void)accounts_count_shares(s, source, 1);
        s->own_bytes += source == s->source ? accounts_entry_bytes(a->key) : 0;
    }
    return &a->shares.items[at];
}

void
accounts_raise(struct account *a, struct share *share, unsigned which, uint64_t n)
{
    n = n < NUMBER_MAX ? n : NUMBER_MAX;
    if (n <= share->n[which])
        return;
    a->sums[which] += share->source == RESET ? 0 : n - share->n[which];
    share->n[which] = n;
}

uint64_t
accounts_since_reset(const struct account *a, unsigned which)
{
    const struct share *reset = accounts_find_share(a, RESET);

    return minus(a->sums[which], reset ? reset->n[which] : 0);
}

uint64_t
accounts_used(const struct account *a)
{
    return accounts_since_reset(a, CHARGED) +
           minus(accounts_since_reset(a, RESERVED), a->sums[RELEASED]);
}

bool
accounts_is_current(const struct spending *s, const struct account *a, uint64_t now_ms,
                    uint64_t margin_ms)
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
        (void)accounts_count_shares(s, a->shares.items[i].source, -1);
    s->own_bytes -= accounts_find_share(a, s->source) ? accounts_entry_bytes(a->key) : 0;
    gs_free(a->shares.items);
    gs_free(a);
}

bool
accounts_drop(struct spending *s, uint64_t now_ms, uint64_t margin_ms)
{
    size_t kept = 0, before = s->accounts.count;

    for (size_t i = 0; i < before; i++) {
        struct account *a = s->accounts.items[i];

        if (a->charges > 0 || accounts_is_current(s, a, now_ms, margin_ms))
            s->accounts.items[kept++] = a;
        else
            free_account(s, a);
    }
    s->accounts.count = kept;
    return kept < before;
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
