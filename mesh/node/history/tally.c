/* tally.c - adds and encodes tallies, and converts between them and the workers' counters. */
#include "mesh/node/history/tally.h"

#define NUMBER_BYTES_MAX 10

_Static_assert(TALLY_TOKENS + TOKENS <= TALLY_RETRIES, "ranges of ids");
_Static_assert(TALLY_RETRIES + RETRY_CAUSES <= TALLY_LATENCY, "ranges of ids");
_Static_assert(TALLY_HISTOGRAMS_END <= TALLY_MARKS, "ranges of ids");
_Static_assert(TALLY_TOOL + TALLY_TOTAL <= TALLY_ROUTE, "ranges of ids");
_Static_assert(TALLY_ROUTE + TALLY_TOTAL <= TALLY_CODES, "ranges of ids");
_Static_assert(HIST_BUCKETS == 240, "stored histograms have these buckets");

static const unsigned part_ids[] = { [STAT_TOOL] = TALLY_TOOL, [STAT_ROUTE] = TALLY_ROUTE };

static size_t
position(const struct tally *t, unsigned id)
{
    if (t->count == 0 || t->items[t->count - 1].id < id)
        return t->count;
    return GS_VEC_LOWER_BOUND(t, item, item->id < id);
}

void
tally_put(struct tally *t, unsigned id, uint64_t count)
{
    size_t at;

    if (count == 0)
        return;
    at = position(t, id);
    if (at < t->count && t->items[at].id == id)
        t->items[at].count += count;
    else
        *GS_VEC_INSERT(t, at) = (struct tally_item){ (uint16_t)id, count };
}

uint64_t
tally_get(const struct tally *t, unsigned id)
{
    size_t at = position(t, id);

    return at < t->count && t->items[at].id == id ? t->items[at].count : 0;
}

void
tally_add(struct tally *t, const struct tally *more)
{
    size_t at = 0;

    GS_VEC_EACH(const struct tally_item, item, more) {
        while (at < t->count && t->items[at].id < item->id)
            at++;
        if (at < t->count && t->items[at].id == item->id)
            t->items[at].count += item->count;
        else
            *GS_VEC_INSERT(t, at) = *item;
    }
}

static bool
is_bucket(unsigned id)
{
    return (id >= TALLY_LATENCY && id < TALLY_HISTOGRAMS_END) ||
           GS_ANY(k, STAT_PART_KINDS, id - part_ids[k] - TALLY_LATENCY < HIST_BUCKETS);
}

void
tally_subtract(struct tally *t, const struct tally *before)
{
    size_t kept = 0;

    for (size_t i = 0; i < t->count; i++) {
        struct tally_item item = t->items[i];

        item.count -= tally_get(before, item.id);
        if (is_bucket(item.id))
            item.count &= UINT32_MAX;
        if (item.count > 0)
            t->items[kept++] = item;
    }
    t->count = kept;
}

void
tally_reduce(struct tally *t, const struct tally *less)
{
    size_t kept = 0;

    GS_VEC_EACH(const struct tally_item, item, t) {
        uint64_t count = tally_get(less, item->id);

        if (item->count > count)
            t->items[kept++] = (struct tally_item){ item->id, item->count - count };
    }
    t->count = kept;
}

void
tally_histogram(const struct tally *t, unsigned first_id, struct gs_hist_sum *out)
{
    for (size_t i = position(t, first_id); i < t->count; i++) {
        if (t->items[i].id >= first_id + HIST_BUCKETS)
            return;
        out->bucket[t->items[i].id - first_id] += t->items[i].count;
        out->count += t->items[i].count;
    }
}

/* ---- reasons ---- */

/* A unit test verifies that no two reasons have the same id. */
unsigned
tally_id_of(enum reason r)
{
    const char *name = reason_info(r)->name;

    return TALLY_REASONS + (unsigned)(gs_hash(name, strlen(name), 0) % (65536 - TALLY_REASONS));
}

/* ---- the counters of workers ---- */

#define LOAD(counter) atomic_load_explicit(&(counter), memory_order_relaxed)

static void
put_histogram(struct tally *t, unsigned first_id, const struct gs_hist *h)
{
    for (unsigned i = 0; i < HIST_BUCKETS; i++) {
        uint32_t count = LOAD(h->bucket[i]);

        if (count > 0)
            tally_put(t, first_id + i, count);
    }
}

void
tally_read_cell(struct tally *t, const struct stat_cell *c)
{
    t->count = 0;
#define COUNT(member, id, number, shown, metric, help) tally_put(t, number, LOAD(c->member));
#include <gossamer/counts.def>
#undef COUNT
    tally_put(t, TALLY_RECEIVED, LOAD(c->bytes[STAT_RECEIVED]) + LOAD(c->tcp[STAT_TCP_RECEIVED]));
    tally_put(t, TALLY_SENT, LOAD(c->bytes[STAT_SENT]) + LOAD(c->tcp[STAT_TCP_SENT]));
    tally_put(t, TALLY_PLAINTEXT, LOAD(c->plaintext));
    tally_put(t, TALLY_OPENED, LOAD(c->tcp[STAT_TCP_OPENED]));
    tally_put(t, TALLY_CLOSED, LOAD(c->tcp[STAT_TCP_CLOSED]));
    tally_put(t, TALLY_CLOSED_MS, LOAD(c->tcp[STAT_TCP_CLOSED_MS]));
    tally_put(t, TALLY_TCP_RECEIVED, LOAD(c->tcp[STAT_TCP_RECEIVED]));
    tally_put(t, TALLY_TCP_SENT, LOAD(c->tcp[STAT_TCP_SENT]));
    for (unsigned i = 0; i < SCORES; i++)
        tally_put(t, TALLY_SCORES + i, LOAD(c->scores[i]));
    for (unsigned i = 0; i < STAT_MARKS; i++)
        tally_put(t, TALLY_MARKS + i, LOAD(c->marks[i]));
    for (unsigned i = 0; i < RETRY_CAUSES; i++)
        tally_put(t, TALLY_RETRIES + i, LOAD(c->retries[i]));
    put_histogram(t, TALLY_LATENCY, &c->latency);
    put_histogram(t, TALLY_TOTAL, &c->total);
    for (unsigned i = 0; i < STAT_CODES; i++) {
        uint32_t status = LOAD(c->codes[i].status);

        if (status > 0 && status < 1000)
            tally_put(t, TALLY_CODES + status, LOAD(c->codes[i].count));
    }
    for (enum reason r = REASON_NONE + 1; r < REASON_COUNT; r++) {
        uint64_t count = LOAD(c->reasons[r]);

        if (count > 0)
            tally_put(t, tally_id_of(r), count);
    }
}

void
tally_write_cell(const struct tally *t, struct stat_cell *c)
{
#define COUNT(member, id, number, shown, metric, help) stat_add(&c->member, tally_get(t, number));
#include <gossamer/counts.def>
#undef COUNT
    stat_add(&c->tcp[STAT_TCP_RECEIVED], tally_get(t, TALLY_TCP_RECEIVED));
    stat_add(&c->tcp[STAT_TCP_SENT], tally_get(t, TALLY_TCP_SENT));
    stat_add(&c->tcp[STAT_TCP_CLOSED_MS], tally_get(t, TALLY_CLOSED_MS));
    for (unsigned i = 0; i < SCORES; i++)
        stat_add(&c->scores[i], tally_get(t, TALLY_SCORES + i));
    for (unsigned i = 0; i < RETRY_CAUSES; i++)
        stat_add(&c->retries[i], tally_get(t, TALLY_RETRIES + i));
    for (enum reason r = REASON_NONE + 1; r < REASON_COUNT; r++)
        stat_add(&c->reasons[r], tally_get(t, tally_id_of(r)));
    for (size_t i = 0; i < t->count; i++) {
        uint32_t status = (uint32_t)t->items[i].id - TALLY_CODES, at = 0;

        while (at < STAT_CODES && c->codes[at].status != 0 && c->codes[at].status != status)
            at++;
        if (status >= 1000 || at == STAT_CODES)
            continue;
        c->codes[at].status = status;
        stat_add(&c->codes[at].count, t->items[i].count);
    }
}

void
tally_read_model(struct tally *t, const struct stat_model *m)
{
    struct gs_hist_sum ended = { .count = 0 };

    t->count = 0;
    gs_hist_sum_add(&ended, &m->times[TIME_TOTAL]);
    tally_put(t, TALLY_MODEL_RESPONSES, ended.count);
    for (unsigned i = 0; i < GS_COUNT(m->squares); i++)
        tally_put(t, TALLY_SQUARES + i, LOAD(m->squares[i]));
    for (unsigned i = 0; i < TOKENS; i++)
        tally_put(t, TALLY_TOKENS + i, LOAD(m->tokens[i]));
    put_histogram(t, TALLY_FIRST_TOKEN, &m->times[TIME_FIRST_TOKEN]);
}

void
tally_read_part(struct tally *t, enum stat_part_kind kind, const struct stat_part *part)
{
    static const unsigned ids[] = { [RESULT_CLIENT_ERROR] = TALLY_CLIENT_ERRORS,
                                    [RESULT_CANCELLED] = TALLY_CANCELLED,
                                    [RESULT_REFUSED] = TALLY_REFUSED,
                                    [RESULT_CHALLENGED] = TALLY_CHALLENGED,
                                    [RESULT_FAILURE] = TALLY_FAILED };
    unsigned first = part_ids[kind];

    t->count = 0;
    for (enum request_result r = 0; r < GS_COUNT(ids); r++) {
        uint64_t count = LOAD(part->results[r]);

        tally_put(t, first + TALLY_REQUESTS, count);
        if (r != RESULT_SUCCESS)
            tally_put(t, first + ids[r], count);
    }
    tally_put(t, first + TALLY_TOOL_ERRORS, LOAD(part->errors));
    put_histogram(t, first + TALLY_LATENCY, &part->time);
}

void
tally_extract_part(struct tally *t, enum stat_part_kind kind, const struct tally *from)
{
    unsigned first = part_ids[kind];

    t->count = 0;
    for (size_t i = position(from, first); i < position(from, first + TALLY_TOTAL); i++)
        tally_put(t, (unsigned)from->items[i].id - first, from->items[i].count);
}

/* ---- bytes ---- */

void
tally_put_number(struct gs_buf *out, uint64_t n)
{
    uint8_t bytes[NUMBER_BYTES_MAX];
    size_t len = 0;

    for (; n >= 128; n >>= 7)
        bytes[len++] = (uint8_t)(n | 128);
    bytes[len++] = (uint8_t)n;
    (void)gs_buf_put(out, bytes, len);
}

void
tally_put_bytes(struct gs_buf *out, struct gs_slice bytes)
{
    tally_put_number(out, bytes.len);
    (void)gs_buf_put_slice(out, bytes);
}

bool
tally_take_number(struct gs_slice *rest, uint64_t *n)
{
    uint64_t value = 0;

    for (size_t i = 0; i < rest->len && i < NUMBER_BYTES_MAX; i++) {
        uint8_t byte = (uint8_t)rest->ptr[i];

        value |= (uint64_t)(byte & 127) << (7 * i);
        if (byte < 128) {
            *rest = (struct gs_slice){ rest->ptr + i + 1, rest->len - i - 1 };
            *n = value;
            return true;
        }
    }
    return false;
}

bool
tally_take_bytes(struct gs_slice *rest, struct gs_slice *bytes)
{
    uint64_t len;

    if (!tally_take_number(rest, &len) || len > rest->len)
        return false;
    *bytes = gs_slice(rest->ptr, len);
    *rest = gs_slice_from(*rest, len);
    return true;
}

void
tally_encode(const struct tally *t, struct gs_buf *out)
{
    unsigned next_id = 0;

    for (size_t i = 0; i < t->count; i++) {
        tally_put_number(out, t->items[i].id - next_id);
        tally_put_number(out, t->items[i].count);
        next_id = t->items[i].id + 1u;
    }
}

bool
tally_decode(struct tally *t, struct gs_slice bytes)
{
    uint64_t next_id = 0, gap, count;

    t->count = 0;
    while (bytes.len > 0) {
        if (!tally_take_number(&bytes, &gap) || !tally_take_number(&bytes, &count))
            return false;
        if (gap > UINT16_MAX || next_id + gap > UINT16_MAX || count == 0)
            return false;
        *GS_VEC_PUSH(t) = (struct tally_item){ (uint16_t)(next_id + gap), count };
        next_id += gap + 1;
    }
    return true;
}
