/* fold.c - decides which calls are repetitions, and adds them up. */
#include "mesh/features/cost/journal/fold.h"

struct entry {
    uint64_t key; /* a hash with a secret seed */
    size_t row;
};

void
fold_init(struct fold *f, size_t rows_max, uint64_t seed)
{
    *f = (struct fold){ .rows_max = rows_max };
    gs_map_init(&f->index, seed);
    gs_arena_init(&f->entries, NULL, 0, 4096);
}

void
fold_fini(struct fold *f)
{
    gs_arena_fini(&f->entries);
    gs_map_fini(&f->index);
    call_rows_clear(&f->rows);
}

/* A tool's large results are the usual cause of a dear run, so they must not vanish in an average
 * with its small ones. The classes are: below 4 kB, below 32 kB, below 256 kB, and so on. */
static uint64_t
size_class(const struct call_row *call)
{
    uint64_t bytes = call->numbers[CALL_RESPONSE_BYTES] / (call->numbers[CALL_REPEATS] + 1);
    uint64_t size = 0;

    for (bytes /= 4096; call->numbers[CALL_KIND] == CALL_TO_TOOL && bytes > 0; bytes /= 8)
        size++;
    return size;
}

static uint64_t
key_of(const struct call_row *call, uint64_t place, uint64_t seed)
{
    static const enum call_text names[] = { CALL_CALLER,   CALL_VERSION, CALL_SERVICE,
                                            CALL_PROVIDER, CALL_NAME,    CALL_REASON };
    const uint64_t numbers[] = { place, call->numbers[CALL_KIND], call->numbers[CALL_STATUS],
                                 size_class(call) };
    uint64_t key = gs_hash(numbers, sizeof(numbers), seed);

    for (size_t i = 0; i < GS_COUNT(names); i++)
        key = gs_hash(call->texts[names[i]].ptr, call->texts[names[i]].len, key + 1);
    return key;
}

static void
merge(struct call_row *to, const struct call_row *call)
{
    static const enum call_number sums[] = { CALL_LATENCY_US, CALL_REQUEST_BYTES,
                                             CALL_RESPONSE_BYTES, CALL_CACHE_WRITTEN,
                                             CALL_REPEATS };

    totals_add_numbers(to->n, call->n);
    if (call->n[TOTAL_CORRECTIONS] > 0 && call->n[TOTAL_CALLS] == 0) /* it is no further call */
        return;
    for (size_t i = 0; i < GS_COUNT(sums); i++) {
        uint64_t sum = to->numbers[sums[i]] + call->numbers[sums[i]] + (sums[i] == CALL_REPEATS);

        to->numbers[sums[i]] = GS_MIN(sum, (uint64_t)INT64_MAX - 1);
    }
    to->texts[CALL_REQUEST].len = 0;
}

static struct entry *
find(const struct fold *f, const uint64_t *key)
{
    return gs_map_find(&f->index, gs_slice((const char *)key, sizeof(*key)));
}

size_t
fold_add(struct fold *f, const struct call_row *call, uint64_t place)
{
    uint64_t key = key_of(call, place, f->index.seed);
    struct entry *e = find(f, &key);
    struct call_row other;

    if (!e && f->rows.count >= f->rows_max) {
        other = *call;
        memset(other.texts, 0, sizeof(other.texts));
        other.texts[CALL_CALLER] = call->texts[CALL_CALLER];
        other.texts[CALL_NAME] = GS_SLICE(TOTALS_OTHERS);
        call = &other;
        key = 0;
        e = find(f, &key);
    }
    if (e) {
        merge(f->rows.items[e->row], call);
        return e->row;
    }
    e = gs_arena_alloc(&f->entries, sizeof(*e));
    *e = (struct entry){ key, f->rows.count };
    (void)gs_map_put(&f->index, gs_slice((const char *)&e->key, sizeof(e->key)), e);
    *GS_VEC_PUSH(&f->rows) = call_row_copy(call);
    return e->row;
}
