/* history.c - stores the traffic counts (tallies) for each time interval (step) and each
 * combination of service, caller and so on (series), under a memory cap. A step is one string of
 * bytes: for each entry, the number of its series and an encoded tally. New entries are appended,
 * and compact() later adds up those of the same series. */
#include "mesh/node/history/history.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/base/rng.h>

#define STEP_BYTES_MAX (256u << 20)
/* A step is compacted when its entries exceed twice their size after the last compaction, plus this
 * many bytes. */
#define LOOSE_BYTES 65536
/* `gossamer stat` and the graph show the last RECENT_S seconds. So when the history exceeds its
 * memory cap, it merges the series of these recent steps last. */
#define RECENT_S 120
/* A failure weighs as much as this many requests, so the memory cap merges failing series late. */
#define FAILURE_WEIGHT 100
/* The estimated bytes that the map and the allocator add to each series. */
#define SERIES_OVERHEAD 96

struct series {
    struct history_key key; /* its texts are in `bytes` */
    uint32_t number;
    /* While this series is being merged into another one, the number of that series. Otherwise it
     * equals `number`. */
    uint32_t merged_into;
    /* weigh() sets these three: how many entries the series has, their size, and its traffic. */
    size_t entries;
    size_t entry_bytes;
    uint64_t weight;
    size_t len;
    char bytes[];
};

struct step {
    uint64_t time_s;
    struct gs_buf entries;
    size_t compact_len; /* the length of `entries` after the last compact() */
};

struct history {
    GS_VEC(struct step) steps;      /* sorted by time */
    GS_VEC(struct series *) series; /* indexed by series.number; NULL: that number is free */
    size_t first_free;              /* no lower number is free */
    struct gs_map by_key;
    /* usage.bytes has only the memory of the series. history_usage() adds that of the steps. */
    struct history_usage usage;
    struct gs_buf scratch;
};

struct history *
history_new(void)
{
    struct history *h = gs_zalloc(sizeof(*h));

    gs_map_init(&h->by_key, gs_rng_seed_from_system());
    gs_buf_init(&h->scratch, STEP_BYTES_MAX);
    return h;
}

void
history_free(struct history *h)
{
    if (!h)
        return;
    for (size_t i = 0; i < h->steps.count; i++)
        gs_buf_fini(&h->steps.items[i].entries);
    for (size_t i = 0; i < h->series.count; i++)
        gs_free(h->series.items[i]);
    gs_free(h->steps.items);
    gs_free(h->series.items);
    gs_map_fini(&h->by_key);
    gs_buf_fini(&h->scratch);
    gs_free(h);
}

/* ---- series ---- */

static void
encode_key(const struct history_key *key, struct gs_buf *out)
{
    unsigned count = HISTORY_TEXTS;

    while (count > HISTORY_TOOL && key->texts[count - 1].len == 0)
        count--;
    tally_put_number(out, key->port);
    tally_put_number(out, (unsigned)key->direction << 1 | key->is_weighted);
    for (unsigned i = 0; i < count; i++)
        tally_put_bytes(out, key->texts[i]);
}

/* The last texts, from the tool on, may be missing. Any bytes after them are ignored, so that a
 * later version can append more texts. */
bool
history_key_decode(struct gs_slice bytes, struct history_key *out)
{
    struct history_key key;
    uint64_t port, flags;

    if (!tally_take_number(&bytes, &port) || !tally_take_number(&bytes, &flags) ||
        port > UINT16_MAX || flags >> 1 > STAT_SEEN)
        return false;
    key.port = (uint16_t)port;
    key.direction = (enum stat_direction)(flags >> 1);
    key.is_weighted = flags & 1;
    for (unsigned i = 0; i < HISTORY_TEXTS; i++) {
        if (i >= HISTORY_TOOL && bytes.len == 0)
            key.texts[i] = GS_SLICE("");
        else if (!tally_take_bytes(&bytes, &key.texts[i]))
            return false;
    }
    *out = key;
    return true;
}

static size_t
size_of(const struct series *s)
{
    return sizeof(*s) + s->len + SERIES_OVERHEAD;
}

static struct series *
series_of(struct history *h, const struct history_key *key)
{
    struct series *s;
    bool is_valid;

    gs_buf_clear(&h->scratch);
    encode_key(key, &h->scratch);
    if ((s = gs_map_find(&h->by_key, gs_buf_slice(&h->scratch))))
        return s;
    s = gs_zalloc(sizeof(*s) + h->scratch.len);
    s->len = h->scratch.len;
    memcpy(s->bytes, h->scratch.ptr, s->len);
    is_valid = history_key_decode(gs_slice(s->bytes, s->len), &s->key);
    GS_ASSERT(is_valid);
    while (h->first_free < h->series.count && h->series.items[h->first_free])
        h->first_free++;
    if (h->first_free == h->series.count)
        (void)GS_VEC_PUSH(&h->series);
    s->number = s->merged_into = (uint32_t)h->first_free;
    h->series.items[s->number] = s;
    (void)gs_map_put(&h->by_key, gs_slice(s->bytes, s->len), s);
    h->usage.bytes += size_of(s);
    h->usage.series++;
    return s;
}

static void
remove_series(struct history *h, struct series *s)
{
    (void)gs_map_remove(&h->by_key, gs_slice(s->bytes, s->len));
    h->series.items[s->number] = NULL;
    h->first_free = s->number < h->first_free ? s->number : h->first_free;
    h->usage.bytes -= size_of(s);
    h->usage.series--;
    gs_free(s);
}

/* ---- steps ---- */

struct entry {
    uint64_t number;
    struct gs_slice tally;
};

static bool
next_entry(struct gs_slice *rest, struct entry *e)
{
    return tally_take_number(rest, &e->number) && tally_take_bytes(rest, &e->tally);
}

static void
put_entry(struct history *h, struct gs_buf *out, uint64_t number, const struct tally *t)
{
    gs_buf_clear(&h->scratch);
    tally_encode(t, &h->scratch);
    tally_put_number(out, number);
    tally_put_bytes(out, gs_buf_slice(&h->scratch));
}

static int
compare_entries(const void *a, const void *b)
{
    uint64_t x = ((const struct entry *)a)->number, y = ((const struct entry *)b)->number;

    return GS_CMP(x, y);
}

/* A time step may have several entries with counts for the same series. This adds them up into one
 * entry for each series, and frees the step's spare memory. */
static void
compact(struct history *h, struct step *step)
{
    GS_VEC(struct entry) all = { 0 };
    struct tally sum = { 0 }, part = { 0 };
    struct gs_slice rest = gs_buf_slice(&step->entries);
    struct gs_buf out = { .max = STEP_BYTES_MAX };

    for (struct entry e; next_entry(&rest, &e);)
        *GS_VEC_PUSH(&all) = (struct entry){ h->series.items[e.number]->merged_into, e.tally };
    GS_VEC_SORT(&all, compare_entries);
    for (size_t i = 0; i < all.count; i++) {
        const struct entry *e = &all.items[i];
        bool is_last = i + 1 == all.count || e[1].number != e->number;

        if (is_last && sum.count == 0) {
            tally_put_number(&out, e->number);
            tally_put_bytes(&out, e->tally);
            continue;
        }
        if (tally_decode(&part, e->tally))
            tally_add(&sum, &part);
        if (is_last) {
            put_entry(h, &out, e->number, &sum);
            sum.count = 0;
        }
    }
    gs_buf_fini(&step->entries);
    if (out.len > 0) {
        out.ptr = gs_realloc(out.ptr, out.len + 1);
        out.cap = out.len;
    }
    step->entries = out;
    step->compact_len = out.len;
    gs_free(all.items);
    gs_free(sum.items);
    gs_free(part.items);
}

static struct step *
step_at(struct history *h, uint64_t time_s)
{
    size_t at = GS_VEC_LOWER_BOUND(&h->steps, s, s->time_s < time_s);

    if (at == h->steps.count || h->steps.items[at].time_s != time_s) {
        *GS_VEC_INSERT(&h->steps, at) = (struct step){ .time_s = time_s };
        gs_buf_init(&h->steps.items[at].entries, STEP_BYTES_MAX);
    }
    return &h->steps.items[at];
}

static void
remove_step(struct history *h, size_t at)
{
    gs_buf_fini(&h->steps.items[at].entries);
    GS_VEC_REMOVE(&h->steps, at);
}

void
history_add(struct history *h, uint64_t time_s, const struct history_key *key,
            const struct tally *t)
{
    struct step *step;

    if (t->count == 0)
        return;
    step = step_at(h, time_s - time_s % HISTORY_FINE_S);
    put_entry(h, &step->entries, series_of(h, key)->number, t);
    if (step->entries.len > 2 * step->compact_len + LOOSE_BYTES)
        compact(h, step);
}

void
history_each(const struct history *h, uint64_t since_s, uint64_t until_s,
             void (*each)(void *arg, const struct history_entry *e), void *arg)
{
    size_t at = GS_VEC_LOWER_BOUND(&h->steps, s, s->time_s < since_s);

    for (; at < h->steps.count && h->steps.items[at].time_s < until_s; at++) {
        struct gs_slice rest = gs_buf_slice(&h->steps.items[at].entries);

        for (struct entry e; next_entry(&rest, &e);) {
            const struct series *s = h->series.items[e.number];

            each(arg, &(struct history_entry){ h->steps.items[at].time_s, &s->key,
                                               gs_slice(s->bytes, s->len), e.tally });
        }
    }
}

struct history_usage
history_usage(const struct history *h)
{
    struct history_usage usage = h->usage;

    for (size_t i = 0; i < h->steps.count; i++)
        usage.bytes += sizeof(struct step) + h->steps.items[i].entries.cap;
    return usage;
}

/* ---- age ---- */

uint32_t
history_step_s(uint64_t time_s, uint64_t now_s)
{
    uint64_t end_s = time_s - time_s % HISTORY_COARSE_S + HISTORY_COARSE_S;

    return end_s + HISTORY_FINE_KEPT_S < now_s ? HISTORY_COARSE_S : HISTORY_FINE_S;
}

/* Joins old 10-second steps into 5-minute steps, and drops the steps that are too old. Returns true
 * if it dropped one, because some series may then be unused. Steps that lie in the future stay,
 * because it may be the clock that is wrong now. */
static bool
age_steps(struct history *h, uint64_t now_s)
{
    bool dropped = false;

    for (size_t at = 0; at < h->steps.count;) {
        struct step old = h->steps.items[at];
        uint64_t start_s = old.time_s - old.time_s % history_step_s(old.time_s, now_s);

        if (start_s + HISTORY_COARSE_S + HISTORY_KEPT_S < now_s) {
            remove_step(h, at);
            dropped = true;
        } else if (start_s != old.time_s) {
            GS_VEC_REMOVE(&h->steps, at);
            (void)gs_buf_put_slice(&step_at(h, start_s)->entries, gs_buf_slice(&old.entries));
            gs_buf_fini(&old.entries);
        } else {
            at++;
        }
    }
    return dropped;
}

/* ---- the memory cap ---- */

static uint64_t
weight_of(struct gs_slice bytes, struct tally *t)
{
    if (!tally_decode(t, bytes))
        return 0;
    return tally_get(t, TALLY_REQUESTS) + tally_get(t, TALLY_MODEL_RESPONSES) +
           tally_get(t, TALLY_TOOL + TALLY_REQUESTS) +
           FAILURE_WEIGHT * (tally_get(t, TALLY_FAILED) + tally_get(t, TALLY_FIRST_FAILED) +
                             tally_get(t, TALLY_TOOL + TALLY_FAILED));
}

/* Sets the entry count, size and weight (traffic) of each series, counting only the time steps
 * before until_s. Also removes the series that have no entry in any step. */
static void
weigh(struct history *h, uint64_t until_s)
{
    bool *is_used = gs_zalloc(h->series.count + 1);
    struct tally t = { 0 };

    for (size_t i = 0; i < h->series.count; i++) {
        if (h->series.items[i])
            h->series.items[i]->weight = h->series.items[i]->entries =
                h->series.items[i]->entry_bytes = 0;
    }
    for (size_t i = 0; i < h->steps.count; i++) {
        struct gs_slice rest = gs_buf_slice(&h->steps.items[i].entries);

        for (struct entry e; next_entry(&rest, &e);) {
            is_used[e.number] = true;
            if (h->steps.items[i].time_s >= until_s)
                continue;
            h->series.items[e.number]->entries++;
            h->series.items[e.number]->entry_bytes += e.tally.len + 2;
            h->series.items[e.number]->weight += weight_of(e.tally, &t);
        }
    }
    for (size_t i = 0; i < h->series.count; i++) {
        if (h->series.items[i] && !is_used[i])
            remove_series(h, h->series.items[i]);
    }
    gs_free(is_used);
    gs_free(t.items);
}

/* When memory is short, series with little traffic are merged. Returns the key of the series into
 * which this one is merged. Usually the service and the caller both become "other". But if the
 * series is for one version of a traffic split, only the caller becomes "other". */
static struct history_key
merged_key(const struct history_key *key)
{
    struct history_key other = *key;

    if (!key->is_weighted) {
        other = (struct history_key){ .direction = key->direction };
        other.texts[HISTORY_NAMESPACE] = other.texts[HISTORY_SERVICE] = GS_SLICE(STAT_OTHER);
    }
    other.texts[HISTORY_CALLER] = GS_SLICE(STAT_OTHER);
    other.texts[HISTORY_CALLER_VERSION] = GS_SLICE("");
    return other;
}

static int
compare_weights(const void *x, const void *y)
{
    const struct series *a = *(struct series *const *)x, *b = *(struct series *const *)y;

    if (a->key.is_weighted != b->key.is_weighted)
        return a->key.is_weighted ? 1 : -1;
    /* Compare the average weight (traffic) per entry. By total weight, an old series would beat a
     * new one only because it has collected more entries. */
    return GS_CMP(a->weight * b->entries, b->weight * a->entries) ?: GS_CMP(a->number, b->number);
}

/* Merges the series with the least traffic into catch-all series (see merged_key()), to free
 * wanted_bytes. Only the time steps before until_s are changed. Returns false if nothing can be
 * merged. */
static bool
merge_quietest(struct history *h, uint64_t until_s, size_t wanted_bytes)
{
    GS_VEC(struct series *) all = { 0 };
    size_t freed = 0;

    weigh(h, until_s);
    for (size_t i = 0; i < h->series.count; i++) {
        if (h->series.items[i] && h->series.items[i]->entry_bytes > 0)
            *GS_VEC_PUSH(&all) = h->series.items[i];
    }
    GS_VEC_SORT(&all, compare_weights);
    for (size_t i = 0; i < all.count && freed < wanted_bytes; i++) {
        struct series *s = all.items[i];
        struct history_key other = merged_key(&s->key);

        s->merged_into = series_of(h, &other)->number;
        freed += s->merged_into != s->number ? s->entry_bytes : 0;
    }
    for (size_t i = 0; freed > 0 && i < h->steps.count && h->steps.items[i].time_s < until_s; i++)
        compact(h, &h->steps.items[i]);
    for (size_t i = 0; i < all.count; i++)
        all.items[i]->merged_into = all.items[i]->number;
    gs_free(all.items);
    weigh(h, 0);
    return freed > 0;
}

/* Brings the history below its memory cap. It aims at 7/8 of max_bytes, so that it need not run
 * again soon. */
static void
shrink(struct history *h, uint64_t now_s, size_t max_bytes)
{
    const uint64_t untils_s[] = { now_s > RECENT_S ? now_s - RECENT_S : 0, UINT64_MAX };
    size_t goal = max_bytes - max_bytes / 8, bytes;

    for (size_t i = 0; i < GS_COUNT(untils_s); i++) {
        while ((bytes = history_usage(h).bytes) > max_bytes &&
               merge_quietest(h, untils_s[i], bytes - goal))
            h->usage.merged_s = now_s;
    }
    if (history_usage(h).bytes <= max_bytes)
        return;
    while (h->steps.count > 0 && history_usage(h).bytes > goal)
        remove_step(h, 0);
    h->usage.dropped_s = now_s;
    weigh(h, 0);
}

void
history_tick(struct history *h, uint64_t now_s, size_t max_bytes)
{
    if (age_steps(h, now_s))
        weigh(h, 0);
    for (size_t i = 0; i < h->steps.count; i++) {
        if (h->steps.items[i].entries.len != h->steps.items[i].compact_len)
            compact(h, &h->steps.items[i]);
    }
    if (history_usage(h).bytes > max_bytes)
        shrink(h, now_s, max_bytes);
}
