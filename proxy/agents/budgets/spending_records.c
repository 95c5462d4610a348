/* spending_records.c - writes the shares of accounts as gossip records, and merges the records of
 * other nodes. A share holds the counters of one process or node, its *source*, for one account
 * (see accounts.h). A merge keeps the higher value of each counter. mesh/budgets/budgets.c decides
 * when a record is written.
 *
 * A record is a list of shares. All numbers are big endian:
 *
 *     key length:u16 | key | source:u64 | the NUMBERS, each u48
 *     key:  budget:u64 | start of the window:u32 | its length:u16 | caller       (times in hours)
 *
 * If an account is for one value of a header, such as a user id, the caller in its key is
 * "CALLER=VALUE". A node also saves its charges to those accounts on disk, in the same format. On
 * disk the counters are increments, so loading adds them up.
 *
 * A reset of an account is stored as a share with the source 0, whose counters are subtracted from
 * the sums of the other shares. Its counter RESERVED holds the reservations that were open at the
 * time of the reset. That cancels the reservations of a process that was killed, which would never
 * be released otherwise.
 *
 * The source is an odd number for a full node, and an even one for a limited node. For a limited
 * node, its upper 32 bits are a hash of the invite with which the node joined. */
#include <gossamer/base/cursor.h>
#include <gossamer/grant.h>
#include <gossamer/limits/gossip.h>

#include "proxy/agents/budgets/accounts.h"

struct entry { /* of a record */
    struct gs_slice key;
    struct share share;
};

/* Appends one share to the record. Returns false if it does not fit. */
static bool
put_entry(struct gs_buf *out, size_t max, const struct account *a, const struct share *share)
{
    if (out->len + accounts_entry_bytes(a->key) > max)
        return false;
    cursor_put_be(out, a->key.len, 2);
    (void)gs_buf_put_slice(out, a->key);
    cursor_put_be(out, share->source, 8);
    for (unsigned i = 0; i < NUMBERS; i++) {
        GS_ASSERT(share->n[i] <= NUMBER_MAX); /* otherwise other nodes would reject the record */
        cursor_put_be(out, share->n[i], NUMBER_BYTES);
    }
    return true;
}

/* Reads the next entry. Returns false at the end of the record, or if c->failed is set. */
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
    /* Check the bytes of the caller's name, because that name is shown to operators. */
    for (size_t i = PREFIX_BYTES; i < out->key.len; i++)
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

/* Returns a copy of this node's share in `a`, without its reservations. `a` must be the account for
 * one value of a header, such as one user id. */
static struct share
own_value(const struct spending *s, const struct account *a)
{
    const struct share *own = accounts_find_share(a, s->node_source);
    struct share copy = own ? *own : (struct share){ s->node_source };

    GS_ASSERT(a->has_value);
    copy.n[RESERVED] = copy.n[RELEASED] = 0;
    return copy;
}

void
spending_write_own(struct spending *s, const struct terms *terms, struct gs_buf *out)
{
    size_t half = terms_record_bytes(terms) / 2;
    size_t max = half < RECORD_VALUE_MAX ? half : RECORD_VALUE_MAX;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < s->accounts.count; i++) {
        struct account *a = s->accounts.items[i];
        const struct share *own = accounts_find_share(a, s->source);

        s->dropped += own && !put_entry(out, max, a, own);
        a->unpublished = 0;
    }
    for (size_t i = 0; accounts_tag_of(s->source) != 0 && i < s->accounts.count; i++) {
        const struct account *a = s->accounts.items[i];

        for (size_t k = 0; k < a->shares.count; k++)
            s->dropped +=
                a->shares.items[k].is_inherited && !put_entry(out, max, a, &a->shares.items[k]);
    }
    for (size_t i = 0; i < s->sent.count; i++) {
        struct account *a = s->sent.items[i].account;
        struct share own = own_value(s, a);

        s->dropped += !put_entry(out, max, a, &own);
        a->unpublished = 0;
    }
    s->news = SPENDING_NO_NEWS;
    pthread_mutex_unlock(&s->lock);
}

static void
merge_entry(struct spending *s, struct entry *e)
{
    struct account *a = accounts_find(s, e->key);
    struct share *share = accounts_find_share(a, e->share.source);

    /* This is our own share, of which another node has kept a copy. */
    if (e->share.source == accounts_own_source(s, e->key))
        return;
    if (s->distrusts && e->share.source == RESET)
        return;
    if (s->distrusts && e->share.n[RELEASED] > e->share.n[RESERVED])
        e->share.n[RELEASED] = e->share.n[RESERVED];
    if (s->distrusts && e->share.n[REFUSED] == NUMBER_MAX)
        e->share.n[REFUSED] = 0; /* the share stays valid */
    if (!share && !(a && e->share.source == RESET) &&
        !accounts_have_room(s, e->key, e->share.source)) {
        s->dropped++;
        return;
    }
    a = a ? a : accounts_add(s, e->key);
    share = accounts_get_share(s, a, e->share.source);
    for (unsigned i = 0; i < NUMBERS; i++)
        accounts_raise(a, share, i, e->share.n[i]);
}

bool
spending_merge(struct spending *s, struct gs_slice record)
{
    return spending_merge_if(s, record, NULL, NULL);
}

bool
spending_merge_if(struct spending *s, struct gs_slice record,
                  bool (*counts)(void *arg, uint64_t budget), void *arg)
{
    struct cursor c = { record };
    struct entry e;

    while (next_entry(&c, &e))
        continue;
    if (c.failed)
        return false;
    /* Lock for each share, so that workers never wait for a whole record. */
    for (c.rest = record; next_entry(&c, &e);) {
        if (counts && !counts(arg, gs_get_be(e.key.ptr, 8)))
            continue;
        pthread_mutex_lock(&s->lock);
        merge_entry(s, &e);
        pthread_mutex_unlock(&s->lock);
    }
    return true;
}

/* Besides the checks that spending.h describes, this refuses a share that releases more than it has
 * reserved, because that would cancel the reservations of other processes. */
bool
spending_fits(struct gs_slice record, const struct terms *t, const struct gs_id *node)
{
    uint32_t tag = accounts_tag_of(spending_source(t, 0));
    struct cursor c = { record };
    struct entry e;

    while (next_entry(&c, &e)) {
        struct gs_slice caller = gs_slice_before(gs_slice_from(e.key, PREFIX_BYTES), '=');

        if (accounts_tag_of(e.share.source) != tag || e.share.n[RELEASED] > e.share.n[RESERVED])
            return false;
        if (caller.len > 0 && !gs_slice_eq(caller, GS_SLICE(SPENDING_OTHERS)) &&
            !terms_allow_caller(t, node, caller))
            return false;
    }
    return !c.failed;
}

bool
spending_void(struct spending *s, bool with_values, bool (*is_banned)(void *arg, uint64_t invite),
              void *arg)
{
    bool has_changed = false;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; !s->distrusts && i < s->accounts.count + (with_values ? s->values.count : 0);
         i++) {
        struct account *a =
            i < s->accounts.count ? s->accounts.items[i] : s->values.items[i - s->accounts.count];

        for (struct share *p = a->shares.items; p < a->shares.items + a->shares.count; p++) {
            uint64_t tag = accounts_tag_of(p->source);

            if (tag == 0 || p->n[REFUSED] == NUMBER_MAX || !is_banned(arg, tag << 32))
                continue;
            accounts_raise(a, p, REFUSED, NUMBER_MAX);
            has_changed = true;
        }
    }
    pthread_mutex_unlock(&s->lock);
    return has_changed;
}

void
spending_inherit(struct spending *s, struct gs_slice record)
{
    struct entry e;

    for (struct cursor c = { record }; next_entry(&c, &e);) {
        struct share *share;

        pthread_mutex_lock(&s->lock);
        share = accounts_find_share(accounts_find(s, e.key), e.share.source);
        if (share && share->source != s->source)
            share->is_inherited = true;
        pthread_mutex_unlock(&s->lock);
    }
}

/* Iterates over the accounts whose counts this node may have to keep in its records. Returns the
 * i-th of them, or NULL after the last one. The accounts for single values of a header (s->values)
 * come last. Records keep only the resets of such accounts, because each node saves its own counts
 * for them on disk. So they are skipped unless one of them was ever reset. */
static struct account *
keepable(const struct spending *s, size_t i)
{
    if (i < s->accounts.count)
        return s->accounts.items[i];
    i -= s->accounts.count;
    return s->has_reset_values && i < s->values.count ? s->values.items[i] : NULL;
}

void
spending_uncover(struct spending *s)
{
    struct account *a;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; (a = keepable(s, i)); i++) {
        for (size_t k = 0; k < a->shares.count; k++)
            a->shares.items[k].cover = SPENDING_UNCOVERED;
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
        share = accounts_find_share(accounts_find(s, e.key), e.share.source);
        /* The record was merged earlier, so our numbers for this share are at least as high as the
         * record's. The record covers the share, which means that it has all of its counts, only if
         * the numbers are equal. */
        if (share && how > share->cover && memcmp(share->n, e.share.n, sizeof(share->n)) == 0)
            share->cover = (uint8_t)how;
        pthread_mutex_unlock(&s->lock);
    }
}

void
spending_write_kept(struct spending *s, uint64_t now_ms,
                    struct gs_buf out[static SPENDING_KEPT_RECORDS])
{
    const struct account *a;
    size_t at = 0;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; (a = keepable(s, i)); i++) {
        for (struct share *p = a->shares.items; p && p < a->shares.items + a->shares.count; p++) {
            bool may_keep = a->has_value ? p->source == RESET : p->source != s->source;
            bool lacks_record = p->cover == SPENDING_UNCOVERED ||
                                (p->cover == SPENDING_COVERED_FOR_NOW && p->is_kept);
            bool is_needed = may_keep && lacks_record && accounts_is_current(s, a->key, now_ms, 0);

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
    accounts_age_values(s, now_ms);
    has_dropped = accounts_drop(s, &s->accounts, now_ms, MARGIN_MS);
    has_dropped |= accounts_drop(s, &s->values, now_ms, MARGIN_MS);
    pthread_mutex_unlock(&s->lock);
    return has_dropped;
}
/* ---- the counts of values, on disk ---- */

static void
save_value(const struct spending *s, struct account *a, bool is_whole, struct gs_buf *out)
{
    struct share own = own_value(s, a), more = own;

    for (unsigned i = 0; i < NUMBERS; i++) {
        more.n[i] = minus(own.n[i], is_whole ? 0 : a->saved[i]);
        a->saved[i] = own.n[i];
    }
    if (more.n[CHARGED] + more.n[REFUSED] > 0)
        (void)put_entry(out, SIZE_MAX, a, &more);
}

/* The lock is released after every 256 accounts, so that workers need not wait for all of them.
 * Workers may insert accounts meanwhile, but only this thread drops those of values. So the loop
 * finds its place again by the key of the last account. */
void
spending_save_values(struct spending *s, bool is_whole, struct gs_buf *out)
{
    bool is_needed;

    pthread_mutex_lock(&s->lock);
    is_needed = is_whole || s->has_unsaved_values;
    s->has_unsaved_values = false;
    for (size_t i = 0; is_needed && i < s->values.count; i++) {
        struct account *a = s->values.items[i];

        save_value(s, a, is_whole, out);
        if (i % 256 != 255)
            continue;
        pthread_mutex_unlock(&s->lock);
        pthread_mutex_lock(&s->lock);
        i = accounts_index(&s->values, a->key);
        GS_ASSERT(i < s->values.count && s->values.items[i] == a);
    }
    pthread_mutex_unlock(&s->lock);
}

/* Adds counts that were saved on disk to this node's share of an account. Saved counts that name
 * another node as their source are ignored. They come from a copy of that node's state directory,
 * and that node counts them itself. */
static void
load_value(struct spending *s, const struct entry *e, bool is_saved)
{
    struct account *a = accounts_find(s, e->key);
    struct share *own;

    if (!accounts_key_has_value(e->key) || e->share.source != s->node_source ||
        !(accounts_find_share(a, s->node_source) || accounts_have_room(s, e->key, s->node_source)))
        return;
    a = a ?: accounts_add(s, e->key);
    own = accounts_get_share(s, a, s->node_source);
    for (unsigned i = 0; i < NUMBERS; i++) {
        accounts_raise(a, own, i, own->n[i] + e->share.n[i]);
        a->saved[i] += is_saved ? e->share.n[i] : 0;
    }
    s->has_unsaved_values |= !is_saved;
}

void
spending_load_values(struct spending *s, struct gs_slice bytes, bool is_saved, uint64_t now_ms)
{
    struct entry e;

    for (struct cursor c = { bytes }; next_entry(&c, &e);) {
        pthread_mutex_lock(&s->lock);
        if (accounts_is_current(s, e.key, now_ms, 0))
            load_value(s, &e, is_saved);
        pthread_mutex_unlock(&s->lock);
    }
}
