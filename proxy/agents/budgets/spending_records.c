/* spending_records.c - writes the shares of accounts as gossip records, and merges the records of
 * other nodes. A share holds the counters of one process or node, its *source*, for one account
 * (see accounts.h). A merge keeps the higher value of each counter. mesh/features/budgets/budgets.c
 * decides when a record is written.
 *
 * A record is a list of shares. All numbers are big endian:
 *
 *     key length:u16 | key | source:u64 | the NUMBERS, each u48
 *     key:  budget:u64 | start of the window:u32 | its length:u16 | caller       (times in hours)
 *
 * If an account is for one value of a header, such as a user id, the caller in its key is
 * "CALLER=VALUE". Those shares are not gossiped. They have the same format in reports to keepers,
 * which begin with the sender's source:u64, in the keepers' responses, and on disk. VALUE is the
 * spending_value_id(). If the name differs from that, it follows the shares:
 *
 *     NAME_BIT + key length:u16 | key | name length:u8 | name
 *
 * A reset of an account is stored as a share with the source 0, whose counters are subtracted from
 * the sums of the other shares. So are those of a refund.
 *
 * The source is an odd number for a full node, and an even one for a limited node. For a limited
 * node, its upper 32 bits are a hash of the invite with which the node joined. */
#include <gossamer/base/cursor.h>
#include <gossamer/grant.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/accounts.h"

/* The most bytes that put_sums() writes. */
#define SUMS_BYTES (3 * accounts_entry_bytes(gs_slice(NULL, KEY_BYTES_MAX)))
#define NAME_BIT 0x8000
#define NAME_BYTES (3 + KEY_BYTES_MAX + SPENDING_VALUE_MAX) /* the most that put_name() writes */
#define SCANNED_MAX 4096 /* how many items of each log a keeper examines for one report */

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

uint64_t
spending_source_of(struct gs_slice record)
{
    struct entry e;

    return next_entry(&(struct cursor){ record }, &e) ? e.share.source : 0;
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
spending_write_own(struct spending *s, const struct terms *terms, struct gs_buf *out, size_t count)
{
    const struct gs_buf *last = out + (terms_are_limited(terms) ? 0 : count - 1);
    size_t half = terms_record_bytes(terms) / 2;
    size_t max = half < RECORD_VALUE_MAX ? half : RECORD_VALUE_MAX;

    pthread_mutex_lock(&s->lock);
    GS_VEC_EACH_POINTER(struct account, a, &s->accounts) {
        const struct share *own = accounts_find_share(a, s->source);

        out += own && out < last && out->len + accounts_entry_bytes(a->key) > max;
        s->dropped += own && !put_entry(out, max, a, own);
        a->unpublished = 0;
    }
    for (size_t i = 0; accounts_tag_of(s->source) != 0 && i < s->accounts.count; i++) {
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
    struct account *a = accounts_find(s, e->key);
    struct share *share = accounts_find_share(a, e->share.source);

    /* Another node has kept a copy of our own share, or of one that is folded by now. */
    if (e->share.source == s->source || accounts_is_folded(s, a, e->share.source))
        return;
    if (accounts_count_foldable(s, a, e->share.source) > 0) {
        accounts_fold(s, a, e->share.source);
        share = accounts_find_share(a, e->share.source);
    }
    if (e->share.source == s->ended_source && e->share.source != RESET)
        e->share.n[RELEASED] = e->share.n[RESERVED];
    if (s->distrusts && accounts_lowers(e->share.source))
        return;
    if (s->distrusts && e->share.n[RELEASED] > e->share.n[RESERVED])
        e->share.n[RELEASED] = e->share.n[RESERVED];
    if (s->distrusts && e->share.n[REFUSED] == NUMBER_MAX)
        e->share.n[REFUSED] = 0; /* the share stays valid */
    if (!share && !(a && e->share.source == RESET) &&
        !accounts_have_room(s, e->key, accounts_room_of(&e->share))) {
        s->dropped++;
        return;
    }
    a = a ? a : accounts_add(s, e->key);
    share = accounts_get_share(s, a, e->share.source);
    for (unsigned i = 0; i < NUMBERS; i++)
        accounts_raise(s, a, share, i, e->share.n[i]);
    share->is_ahead &= memcmp(share->n, e->share.n, sizeof(share->n)) != 0;
    waiting_serve(s, a);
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
        /* The accounts of values go to the keepers, and never into gossip. */
        if (accounts_key_has_value(e.key))
            continue;
        /* By voiding its own shares, a limited node would make room for more. */
        if (counts && (accounts_is_void(&e.share) || !counts(arg, gs_get_be(e.key.ptr, 8))))
            continue;
        pthread_mutex_lock(&s->lock);
        merge_entry(s, &e);
        pthread_mutex_unlock(&s->lock);
    }
    return true;
}

/* Besides the checks that spending.h describes, this refuses a share that releases more than it has
 * reserved, because that would cancel the reservations of other processes. */
static bool
entry_fits(const struct entry *e, const struct terms *t, const struct gs_id *node)
{
    struct gs_slice caller = gs_slice_before(gs_slice_from(e->key, PREFIX_BYTES), '=');
    bool is_own_source = accounts_tag_of(e->share.source) == accounts_tag_of(spending_source(t, 0));
    bool names_caller =
        caller.len > 0 && !gs_slice_among(caller, SPENDING_OTHERS " " SPENDING_RUNS);

    return is_own_source && e->share.n[RELEASED] <= e->share.n[RESERVED] &&
           (!names_caller || terms_allow_caller(t, node, caller));
}

bool
spending_fits(struct gs_slice record, const struct terms *t, const struct gs_id *node)
{
    struct cursor c = { record };
    struct entry e;

    while (next_entry(&c, &e))
        c.failed = !entry_fits(&e, t, node);
    return !c.failed;
}

bool
spending_void(struct spending *s, bool with_values, const struct invite_bans *bans)
{
    bool has_changed = false;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; !s->distrusts && i < s->accounts.count + (with_values ? s->values.count : 0);
         i++) {
        struct account *a =
            i < s->accounts.count ? s->accounts.items[i] : s->values.items[i - s->accounts.count];

        for (struct share *p = a->shares.items; p < a->shares.items + a->shares.count; p++) {
            uint64_t tag = accounts_tag_of(p->source);

            if (tag == 0 || p->n[REFUSED] == NUMBER_MAX || !invite_bans_find(bans, tag << 32))
                continue;
            accounts_raise(s, a, p, REFUSED, NUMBER_MAX);
            a->heard[CHARGED] = 0; /* it has included this share */
            has_changed = true;
        }
        waiting_serve(s, a);
    }
    pthread_mutex_unlock(&s->lock);
    return has_changed;
}

void
spending_inherit(struct spending *s, struct gs_slice record, const struct terms *t,
                 const struct gs_id *node)
{
    struct entry e;

    for (struct cursor c = { record }; next_entry(&c, &e);) {
        struct share *share;

        pthread_mutex_lock(&s->lock);
        share = accounts_find_share(accounts_find(s, e.key), e.share.source);
        if (share && share->source != s->source && entry_fits(&e, t, node))
            share->is_inherited = true;
        pthread_mutex_unlock(&s->lock);
    }
}

void
spending_uncover(struct spending *s)
{
    pthread_mutex_lock(&s->lock);
    GS_VEC_EACH_POINTER(const struct account, a, &s->accounts) {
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
         * the numbers are equal, or if its process is about to publish the rest. */
        if (share && how > share->cover &&
            (memcmp(share->n, e.share.n, sizeof(share->n)) == 0 ||
             (how == SPENDING_COVERED_BY_OWNER && share->is_ahead && !s->distrusts)))
            share->cover = (uint8_t)how;
        pthread_mutex_unlock(&s->lock);
    }
}

/* The records may not have room for all shares, so this passes over the accounts three times: for
 * the shares of full nodes, then for those of limited nodes, and last for void ones. */
void
spending_write_kept(struct spending *s, uint64_t now_ms,
                    struct gs_buf out[static SPENDING_KEPT_RECORDS])
{
    size_t at = 0;

    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < 3 * s->accounts.count; i++) {
        const struct account *a = s->accounts.items[i % s->accounts.count];

        for (struct share *p = a->shares.items; p && p < a->shares.items + a->shares.count; p++) {
            size_t pass = accounts_is_void(p) ? 2 : accounts_tag_of(p->source) != 0;
            bool may_keep = p->source != s->source;
            bool lacks_record = p->cover == SPENDING_UNCOVERED ||
                                (p->cover == SPENDING_COVERED_FOR_NOW && p->is_kept);
            bool is_needed = may_keep && lacks_record && accounts_is_current(s, a->key, now_ms, 0);

            if (pass != i / s->accounts.count)
                continue;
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
    has_dropped = accounts_drop(s, &s->accounts, now_ms, MARGIN_MS);
    has_dropped |= accounts_drop(s, &s->values, now_ms, MARGIN_MS);
    pthread_mutex_unlock(&s->lock);
    return has_dropped;
}

/* ---- the accounts of values: reports ----
 *
 * These functions take the lock for each entry, so that workers never wait for a whole report. */

bool
spending_take_value_news(struct spending *s)
{
    bool has_news;

    pthread_mutex_lock(&s->lock);
    has_news = s->has_value_news;
    s->has_value_news = false;
    pthread_mutex_unlock(&s->lock);
    return has_news;
}

static void
put_name(const struct account *a, struct gs_buf *out)
{
    if (!a || !a->name || out->len + NAME_BYTES > out->max)
        return;
    cursor_put_be(out, NAME_BIT + a->key.len, 2);
    (void)gs_buf_put_slice(out, a->key);
    cursor_put_be(out, strlen(a->name), 1);
    (void)gs_buf_put_str(out, a->name);
}

/* Reads the names that come next, if any. It takes the lock. If s is NULL, it only skips them. */
static void
take_names(struct spending *s, struct cursor *c)
{
    while (!c->failed && c->rest.len >= 2 && (gs_get_be(c->rest.ptr, 2) & NAME_BIT)) {
        struct gs_slice key = cursor_take(c, cursor_be(c, 2) - NAME_BIT);
        struct gs_slice name = cursor_take(c, cursor_be(c, 1));
        struct account *a;

        c->failed = c->failed || key.len < PREFIX_BYTES;
        if (!s)
            continue;
        pthread_mutex_lock(&s->lock);
        if (!c->failed && (a = accounts_find(s, key)))
            accounts_set_name(a, name);
        pthread_mutex_unlock(&s->lock);
    }
}

/* Like next_entry(), for the account of a value. Such an entry has no reservations. */
static bool
next_value(struct spending *s, struct cursor *c, struct entry *e)
{
    take_names(s, c);
    if (!next_entry(c, e))
        return false;
    c->failed =
        !accounts_key_has_value(e->key) || (e->share.n[RESERVED] + e->share.n[RELEASED] > 0 &&
                                            e->share.source != SUMS && e->share.source != RESET);
    return !c->failed;
}

/* Writes the shares that have changed after *position. Returns true if not all of them fit. Changes
 * that workers make meanwhile wait for the next call, so that this one ends. The names come last,
 * because a build without them stops reading there. */
static bool
put_changes(struct spending *s, uint64_t *position, size_t max, bool is_for_disk,
            struct gs_buf *out)
{
    uint64_t last = spending_counters(s).value_changes;
    struct gs_buf names = { .max = max };
    const struct change *c;

    while (*position < last && out->len + names.len + SUMS_BYTES + NAME_BYTES <= max) {
        pthread_mutex_lock(&s->lock);
        if ((c = accounts_next_change(&s->changes, position))) {
            struct share copy = *accounts_find_share(c->account, c->source);

            if (copy.source != RESET)
                copy.n[RESERVED] = copy.n[RELEASED] = 0;
            (void)put_entry(out, max, c->account, &copy);
            if (is_for_disk || s->are_all_current)
                put_name(c->account, &names);
        }
        pthread_mutex_unlock(&s->lock);
    }
    (void)gs_buf_put_slice(out, gs_buf_slice(&names));
    gs_buf_fini(&names);
    return *position < last;
}

/* A report uses only a quarter of the room. Its response may have three entries for each of its
 * own, and must still have room for announcements. */
bool
spending_write_report(struct spending *s, uint64_t *position, struct gs_buf *out)
{
    cursor_put_be(out, s->source, 8);
    return put_changes(s, position, KEEPERS_REPORT_BYTES / 4, false, out);
}

static void
put_refunds(const struct account *a, uint64_t source, size_t max, struct gs_buf *out)
{
    const struct share *own = accounts_find_share(a, accounts_refund_of(source));
    struct share sums = { REFUNDS };

    sums.n[CHARGED] =
        GS_MIN(a->sums[CHARGED_BACK] - accounts_number(own, CHARGED_BACK), NUMBER_MAX);
    sums.n[ESTIMATED] =
        GS_MIN(a->sums[ESTIMATED_BACK] - accounts_number(own, ESTIMATED_BACK), NUMBER_MAX);
    if (sums.n[CHARGED] + sums.n[ESTIMATED] > 0)
        (void)put_entry(out, max, a, &sums);
}

/* Writes the sums without the share of `source`, and the account's reset. It leaves out what this
 * node has only heard, because that might include a newer copy of that share. `a` may be NULL. */
static void
put_sums(const struct account *a, uint64_t source, size_t max, struct gs_buf *out)
{
    const struct share *own = accounts_find_share(a, source),
                       *reset = accounts_find_share(a, RESET);
    struct share sums = { SUMS };

    for (unsigned i = 0; a && i < NUMBERS; i++) {
        unsigned which = i == RESERVED ? TRUSTED : i;
        uint64_t n = i == VOIDED ? a->voided : minus(a->sums[which], accounts_number(own, which));

        sums.n[i] = n < NUMBER_MAX ? n : NUMBER_MAX;
    }
    if (a)
        put_refunds(a, source, max, out);
    if (sums.n[CHARGED] + sums.n[REFUSED] + sums.n[VOIDED] > 0)
        (void)put_entry(out, max, a, &sums);
    if (reset)
        (void)put_entry(out, max, a, reset);
}

void
spending_write_sums(struct spending *s, uint64_t id, struct spending_window w, const char *caller,
                    uint64_t source, struct gs_buf *out)
{
    char key[KEY_BYTES_MAX];
    const struct account *a;

    pthread_mutex_lock(&s->lock);
    a = accounts_find(s, accounts_key(id, w, caller, key));
    put_sums(a, source, out->max, out);
    if (s->are_all_current)
        put_name(a, out);
    pthread_mutex_unlock(&s->lock);
}

/* Announces the account if it was used up, reset, refunded or lowered by a ban since its last
 * announcement. Further calls of a user who is finished are no news for other nodes. */
static void
judge(struct spending *s, struct account *a, uint64_t allowance)
{
    const struct share *reset = accounts_find_share(a, RESET);
    /* An announcement leaves out what this node has only heard, and so does this copy. */
    struct account stored = { .shares = a->shares,
                              .voided = a->voided,
                              .sums = { [CHARGED] = a->sums[CHARGED],
                                        [TRUSTED] = a->sums[TRUSTED],
                                        [CHARGED_BACK] = a->sums[CHARGED_BACK] } };
    uint64_t used = accounts_since_reset(&stored, CHARGED);
    uint64_t facts[] = { used >= allowance ? allowance : 0, reset ? reset->position : 0, a->voided,
                         a->sums[CHARGED_BACK] };
    uint64_t state =
        facts[0] || facts[1] || facts[2] || facts[3] ? gs_hash(facts, sizeof(facts), 0) : 0;

    if (state != a->announced)
        accounts_log(&s->announced, &a->position, a, 0);
    a->announced = state;
}

static bool
may_hear(const struct account *a, const struct spending_reporter *r)
{
    uint64_t invite = r->terms ? spending_source(r->terms, 0) : 0;
    size_t at = GS_VEC_LOWER_BOUND(&a->shares, item, item->source < invite);

    return !r->terms ||
           (at < a->shares.count && accounts_tag_of(a->shares.items[at].source) == invite >> 32) ||
           terms_allow_caller(r->terms, r->id,
                              gs_slice_before(gs_slice_from(a->key, PREFIX_BYTES), '='));
}

bool
spending_take_report(struct spending *s, struct gs_slice report,
                     const struct spending_reporter *from, uint64_t *heard, struct gs_buf *out)
{
    struct cursor c = { report };
    uint64_t source = cursor_be(&c, 8);
    bool is_valid = true, has_more = true;
    struct entry e;

    while (next_value(s, &c, &e)) {
        /* Only a ban voids a share. A node with a void share ignores the sums of keepers that lack
         * it. */
        bool is_void = e.share.n[REFUSED] == NUMBER_MAX;
        const struct account *a;

        if (e.share.source == SUMS ||
            (from->terms && (is_void || !entry_fits(&e, from->terms, from->id)))) {
            is_valid &= e.share.source == RESET; /* every node passes on the resets that it hears */
        } else if (!from->terms || from->may_charge(from->arg, gs_get_be(e.key.ptr, 8))) {
            pthread_mutex_lock(&s->lock);
            merge_entry(s, &e);
            if (e.share.source == source && (a = accounts_find(s, e.key)) && may_hear(a, from))
                put_sums(a, source, KEEPERS_REPORT_BYTES, out);
            pthread_mutex_unlock(&s->lock);
        }
    }
    for (unsigned i = 0; has_more && i < SCANNED_MAX; i++) {
        const struct change *changed, *news = NULL;

        pthread_mutex_lock(&s->lock);
        if ((changed = accounts_next_change(&s->changes, &s->judged)))
            judge(s, changed->account,
                  from->allowance(from->arg, gs_get_be(changed->account->bytes, 8)));
        if (out->len + SUMS_BYTES <= KEEPERS_REPORT_BYTES)
            news = accounts_next_change(&s->announced, heard);
        if (news && may_hear(news->account, from))
            put_sums(news->account, source, KEEPERS_REPORT_BYTES, out);
        has_more = changed || news;
        pthread_mutex_unlock(&s->lock);
    }
    return is_valid && !c.failed;
}

/* A new keeper may not have all shares yet, so the highest sum counts. Only a ban lowers a sum, and
 * a keeper that has not seen that ban cannot raise it again. */
static void
merge_sums(struct spending *s, const struct entry *e)
{
    struct account *a = accounts_find(s, e->key);
    bool has_ban = e->share.n[VOIDED] > 0 && !s->distrusts;

    if (!a && s->values.count >= SPENDING_ALL_VALUES_MAX + SPENDING_KEPT_VALUES_MAX) {
        s->dropped++;
        return;
    }
    a = a ?: accounts_add(s, e->key);
    if (e->share.source == REFUNDS) {
        a->heard[CHARGED_BACK] = GS_MAX(a->heard[CHARGED_BACK], e->share.n[CHARGED]);
        a->heard[ESTIMATED_BACK] = GS_MAX(a->heard[ESTIMATED_BACK], e->share.n[ESTIMATED]);
    }
    for (unsigned i = 0; e->share.source == SUMS && i < NUMBERS; i++) {
        uint64_t *heard = &a->heard[i == RESERVED ? TRUSTED : i];

        if (has_ban || (i != VOIDED && accounts_voided(a) == 0 && e->share.n[i] > *heard))
            *heard = e->share.n[i];
    }
    waiting_serve(s, a);
}

size_t
spending_merge_sums(struct spending *s, struct gs_slice sums)
{
    struct entry e;
    size_t len = 0;

    for (struct cursor c = { sums }; len < KEEPERS_REPORT_BYTES && next_value(s, &c, &e);) {
        pthread_mutex_lock(&s->lock);
        if (e.share.source == SUMS || (e.share.source == REFUNDS && !s->distrusts))
            merge_sums(s, &e);
        else if (e.share.source == RESET)
            merge_entry(s, &e);
        pthread_mutex_unlock(&s->lock);
        take_names(s, &c);
        len = sums.len - c.rest.len;
    }
    return len;
}

/* ---- asking the keepers ----
 *
 * Questions are the sender's source:u64 and its shares, with their reservations. The answer has an
 * entry SUMS for each. Its CHARGED is the account's usage, and its RESERVED the sender's part. */

bool
spending_write_asks(struct spending *s, uint64_t *position, struct gs_buf *out)
{
    const struct change *c = NULL;
    bool has_more;

    cursor_put_be(out, s->source, 8);
    pthread_mutex_lock(&s->lock);
    while (out->len + SUMS_BYTES <= KEEPERS_REPORT_BYTES / 3 &&
           (c = accounts_next_change(&s->asks, position)))
        (void)put_entry(out, out->max, c->account,
                        accounts_find_share(c->account, s->source) ?: &(struct share){ s->source });
    has_more = *position < s->asks.last;
    pthread_mutex_unlock(&s->lock);
    return has_more;
}

static void
put_answer(const struct account *a, uint64_t source, struct gs_buf *out)
{
    struct share *asker = accounts_find_share(a, source), sums = { SUMS };

    if (!asker)
        return;
    asker->is_ahead = true;
    sums.n[CHARGED] = GS_MIN(accounts_used(a), NUMBER_MAX);
    sums.n[RESERVED] = GS_MIN(asker->n[CHARGED] + accounts_open(asker), NUMBER_MAX);
    (void)put_entry(out, KEEPERS_REPORT_BYTES, a, &sums);
}

bool
spending_answer(struct spending *s, struct gs_slice asks, const struct spending_reporter *from,
                struct gs_buf *out)
{
    struct cursor c = { asks };
    uint64_t source = cursor_be(&c, 8);
    struct entry e;

    while (next_entry(&c, &e)) {
        if (e.share.source != source || source == RESET || source == SUMS ||
            (from->terms && (accounts_is_void(&e.share) || !entry_fits(&e, from->terms, from->id))))
            return false;
        if (from->terms && !from->may_charge(from->arg, gs_get_be(e.key.ptr, 8)))
            continue;
        pthread_mutex_lock(&s->lock);
        merge_entry(s, &e);
        put_answer(accounts_find(s, e.key), source, out);
        pthread_mutex_unlock(&s->lock);
    }
    return !c.failed;
}

/* Of two nodes that ask at once, each keeper has seen one first. So the highest answer counts. */
void
spending_hear_answer(struct spending *s, struct gs_slice answer)
{
    struct entry e;

    for (struct cursor c = { answer }; next_entry(&c, &e);) {
        int64_t elsewhere = (int64_t)e.share.n[CHARGED] - (int64_t)e.share.n[RESERVED];
        const struct account *a;
        struct activity *t;

        pthread_mutex_lock(&s->lock);
        if ((a = accounts_find(s, e.key)) && (t = a->activity) && t->position != 0) {
            t->elsewhere = t->answered == t->position ? GS_MAX(t->elsewhere, elsewhere) : elsewhere;
            t->answered = t->position;
        }
        pthread_mutex_unlock(&s->lock);
    }
}

/* ---- the accounts of values: on disk ----
 *
 * The shares follow two zero bytes, which identify the format. */

void
spending_save_values(struct spending *s, bool is_whole, struct gs_buf *out)
{
    s->saved = is_whole ? 0 : s->saved;
    if (s->saved < spending_counters(s).value_changes) {
        cursor_put_be(out, 0, 2);
        (void)put_changes(s, &s->saved, out->max, true, out);
    }
}

void
spending_load_values(struct spending *s, struct gs_slice bytes, bool is_saved, uint64_t now_ms)
{
    struct cursor c = { bytes };
    struct entry e;

    if (cursor_be(&c, 2) != 0)
        return;
    while (next_value(s, &c, &e)) {
        bool is_all_saved;

        pthread_mutex_lock(&s->lock);
        is_all_saved = is_saved && s->saved == s->changes.last;
        if (accounts_is_current(s, e.key, now_ms, 0))
            merge_entry(s, &e);
        s->saved = is_all_saved ? s->changes.last : s->saved;
        pthread_mutex_unlock(&s->lock);
    }
}

/* ---- backups ----
 *
 * An export has the shares of callers and of values, and each name follows its account. */

static bool
export_account(const struct account *a, struct gs_buf *out)
{
    if (out->len + a->shares.count * accounts_entry_bytes(a->key) + NAME_BYTES > out->max)
        return false;
    for (size_t i = 0; i < a->shares.count; i++) {
        struct share copy = a->shares.items[i];

        if (!accounts_lowers(copy.source))
            copy.n[RESERVED] = copy.n[RELEASED] = 0;
        (void)put_entry(out, out->max, a, &copy);
    }
    put_name(a, out);
    return true;
}

bool
spending_export(struct spending *s, size_t *at, struct gs_buf *out)
{
    bool has_more, fits;

    do {
        pthread_mutex_lock(&s->lock);
        has_more = *at < s->accounts.count + s->values.count;
        fits = has_more &&
               export_account(*at < s->accounts.count ? s->accounts.items[*at]
                                                      : s->values.items[*at - s->accounts.count],
                              out);
        pthread_mutex_unlock(&s->lock);
        *at += fits;
    } while (fits);
    return has_more;
}

static bool
next_exported(struct spending *s, struct cursor *c, struct entry *e)
{
    take_names(s, c);
    if (!next_entry(c, e))
        return false;
    c->failed = e->share.source == SUMS || e->share.source == REFUNDS;
    return !c->failed;
}

bool
spending_is_export(struct gs_slice bytes)
{
    struct cursor c = { bytes };
    struct entry e;

    while (next_exported(NULL, &c, &e))
        continue;
    return !c.failed;
}

void
spending_import(struct spending *s, struct gs_slice bytes, uint64_t now_ms)
{
    struct entry e;

    for (struct cursor c = { bytes }; next_exported(s, &c, &e);) {
        pthread_mutex_lock(&s->lock);
        if (accounts_is_current(s, e.key, now_ms, 0))
            merge_entry(s, &e);
        pthread_mutex_unlock(&s->lock);
    }
}

/* ---- surviving a kill ---- */

/* Changes that workers make meanwhile wait for the next call, so that this one ends. */
void
spending_each_change(struct spending *s, uint64_t *position,
                     void (*visit)(void *arg, const struct spending_saved *share), void *arg)
{
    struct gs_buf entry = { .max = SUMS_BYTES + NAME_BYTES };
    const struct change *c;
    uint64_t last;

    pthread_mutex_lock(&s->lock);
    s->has_told = false;
    last = s->own_changes.last;
    while (*position < last && (c = accounts_next_change(&s->own_changes, position))) {
        struct share copy = *accounts_find_share(c->account, c->source);
        /* These have what corrections have given back. */
        const struct share *reset = accounts_find_share(c->account, RESET);
        const struct share *refund = accounts_find_share(c->account, accounts_refund_of(s->source));
        struct gs_slice key = c->account->key;
        uint64_t end_ms = accounts_end_ms(key);

        copy.n[RESERVED] = copy.n[RELEASED] = 0;
        gs_buf_clear(&entry);
        (void)put_entry(&entry, entry.max, c->account, &copy);
        if (reset)
            (void)put_entry(&entry, entry.max, c->account, reset);
        if (refund)
            (void)put_entry(&entry, entry.max, c->account, refund);
        put_name(c->account, &entry);
        pthread_mutex_unlock(&s->lock);
        visit(arg, &(struct spending_saved){ gs_slice(entry.ptr + 2, key.len + 8),
                                             gs_buf_slice(&entry), end_ms });
        pthread_mutex_lock(&s->lock);
    }
    pthread_mutex_unlock(&s->lock);
    gs_buf_fini(&entry);
}

void
spending_watch(struct spending *s, void (*changed)(void *arg), void *arg)
{
    pthread_mutex_lock(&s->lock);
    s->changed = changed;
    s->changed_arg = arg;
    s->has_told = false;
    pthread_mutex_unlock(&s->lock);
}

bool
spending_restore(struct spending *s, struct gs_slice bytes, uint64_t now_ms)
{
    struct cursor c = { bytes };
    struct entry e, back;
    struct share *share;
    bool is_current;

    if (!next_entry(&c, &e) || accounts_lowers(e.share.source))
        return false;
    pthread_mutex_lock(&s->lock);
    if ((is_current = accounts_is_current(s, e.key, now_ms, 0)))
        merge_entry(s, &e);
    for (struct cursor after = c; next_entry(&after, &back) && accounts_lowers(back.share.source);
         c = after) {
        if (is_current && gs_slice_eq(back.key, e.key))
            merge_entry(s, &back);
    }
    if ((share = accounts_find_share(accounts_find(s, e.key), e.share.source))) {
        if (!s->has_restored && s->wake)
            gs_wake_send(s->wake);
        share->is_restored = s->has_restored = true;
    }
    pthread_mutex_unlock(&s->lock);
    take_names(s, &c);
    return !c.failed && c.rest.len == 0;
}

bool
spending_take_restored(struct spending *s, const struct terms *t, const struct gs_id *node)
{
    bool has_restored;

    pthread_mutex_lock(&s->lock);
    has_restored = s->has_restored;
    s->has_restored = false;
    for (size_t i = 0; has_restored && terms_are_limited(t) && i < s->accounts.count; i++) {
        const struct account *a = s->accounts.items[i];

        for (struct share *p = a->shares.items; p < a->shares.items + a->shares.count; p++)
            p->is_inherited |= p->is_restored && p->source != s->source &&
                               entry_fits(&(struct entry){ a->key, *p }, t, node);
    }
    pthread_mutex_unlock(&s->lock);
    return has_restored;
}
