/* examples.c - keeps example requests for `gossamer why`, and thins them out when they exceed their
 * memory cap. There are two lists, both sorted by time: one for slow requests, and one for all
 * others. */
#include "mesh/node/history/examples.h"

#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/requests.h>

#include "mesh/node/history/history.h"

#define SAMPLES_OF_A_KIND 4
/* Thinning keeps only requests that are more than age / 2^shift apart in time. It begins with this
 * shift, and lowers it until enough requests are dropped. */
#define AGE_SHIFT_MAX 16
/* Requests that did not fail are thinned out more: those that stay are four times as far apart. */
#define MINOR_SHIFT 2

struct example {
    struct proxy_request request; /* its texts follow the struct */
    size_t bytes;
    bool is_saved, is_new;
    bool is_newest, is_dropped; /* only used while the list is being thinned out */
    /* These two are only used by sort_fairly(). The era is the age class: 0 for the last minute,
     * then 1 to 2 minutes, 2 to 4, and so on. The rank is the example's place in its group. */
    unsigned era;
    size_t rank;
};

struct examples {
    GS_VEC(struct example *) all; /* by time */
    size_t bytes;
    struct examples *slow; /* the list of slow requests; NULL in that list itself */
};

struct examples *
examples_new(void)
{
    struct examples *e = gs_zalloc(sizeof(*e));

    e->slow = gs_zalloc(sizeof(*e));
    return e;
}

void
examples_free(struct examples *e)
{
    if (!e)
        return;
    for (size_t i = 0; i < e->all.count; i++)
        gs_free(e->all.items[i]);
    examples_free(e->slow);
    gs_free(e->all.items);
    gs_free(e);
}

void
examples_add(struct examples *both, const struct proxy_request *r, bool is_saved)
{
    struct examples *e = r->latency_us > 0 ? both->slow : both;
    size_t bytes = sizeof(struct example) + r->id.len + r->ns.len + r->service.len + r->json.len;
    size_t at = GS_VEC_LOWER_BOUND(&e->all, x, (*x)->request.time_ms <= r->time_ms);
    struct example *x = gs_alloc(bytes);
    struct gs_slice *texts[] = { &x->request.id, &x->request.ns, &x->request.service,
                                 &x->request.json };
    char *end = (char *)(x + 1);

    *x = (struct example){ *r, bytes, is_saved, !is_saved };
    for (size_t i = 0; i < GS_COUNT(texts); i++) {
        gs_slice_copy(end, *texts[i]);
        texts[i]->ptr = end;
        end += texts[i]->len;
    }
    *GS_VEC_INSERT(&e->all, at) = x;
    e->bytes += bytes;
}

/* ---- thinning ---- */

static int
compare_kinds(const void *x, const void *y)
{
    const struct proxy_request *a = &(*(struct example *const *)x)->request;
    const struct proxy_request *b = &(*(struct example *const *)y)->request;

    return GS_CMP(a->kind, b->kind) ?: GS_CMP(a->time_ms, b->time_ms);
}

/* Returns an array of all examples, sorted by their kind of failure and then by time. The caller
 * frees the array. */
static struct example **
sort_by_kind(const struct examples *e)
{
    struct example **sorted = gs_alloc((e->all.count + 1) * sizeof(struct example *));

    for (size_t i = 0; i < e->all.count; i++)
        sorted[i] = e->all.items[i];
    qsort(sorted, e->all.count, sizeof(struct example *), compare_kinds);
    return sorted;
}

static void
drop(struct examples *e, struct example *x)
{
    e->bytes -= x->is_dropped ? 0 : x->bytes;
    x->is_dropped = true;
}

static void
drop_close_ones(struct examples *e, struct example **sorted, uint64_t now_ms, unsigned shift)
{
    const struct proxy_request *kept = NULL;

    for (size_t i = 0; i < e->all.count; i++) {
        const struct proxy_request *r = &sorted[i]->request;
        uint64_t age_ms = now_ms > r->time_ms ? now_ms - r->time_ms : 0;
        uint64_t gap_ms = age_ms << (r->is_failure ? 0 : MINOR_SHIFT) >> shift;

        if (sorted[i]->is_dropped)
            continue;
        if (kept && kept->kind == r->kind && r->time_ms - kept->time_ms <= gap_ms &&
            !sorted[i]->is_newest)
            drop(e, sorted[i]);
        else
            kept = r;
    }
}

static void
thin_out(struct examples *e, uint64_t now_ms)
{
    const size_t goal = EXAMPLES_BYTES_MAX / 4 * 3;
    struct example **sorted = sort_by_kind(e);
    size_t newest[2] = { 0 }; /* how many of the newest were seen, indexed by is_failure */

    for (size_t i = e->all.count; i > 0; i--) {
        struct example *x = e->all.items[i - 1];

        x->is_newest = newest[x->request.is_failure]++ < EXAMPLES_NEWEST;
    }
    for (unsigned shift = AGE_SHIFT_MAX; shift > 0 && e->bytes > goal; shift--)
        drop_close_ones(e, sorted, now_ms, shift);
    for (size_t i = 0; i < e->all.count && e->bytes > goal; i++) {
        if (!e->all.items[i]->request.is_failure)
            drop(e, e->all.items[i]);
    }
    for (size_t i = 0; i < e->all.count && e->bytes > goal; i++)
        drop(e, e->all.items[i]);
    gs_free(sorted);
}

/* ---- sharing the room for slow requests ---- */

#define ORDER(a, b) (((a) > (b)) - ((a) < (b)))

static int
order_services(const struct example *a, const struct example *b)
{
    return gs_slice_cmp(a->request.ns, b->request.ns)
               ?: gs_slice_cmp(a->request.service, b->request.service);
}

static int
order_callers(const struct example *a, const struct example *b)
{
    int order = order_services(a, b) ?: ORDER(a->request.kind, b->request.kind);

    return order ?: ORDER(a->era, b->era);
}

static int
order_ranks(const struct example *a, const struct example *b)
{
    int order = ORDER(a->rank, b->rank) ?: ORDER(a->era, b->era);

    return order ?: ORDER(b->request.latency_us, a->request.latency_us);
}

typedef int (*order_fn)(const struct example *a, const struct example *b);

static int
compare_in_groups(const void *x, const void *y, void *arg)
{
    const struct example *a = *(struct example *const *)x, *b = *(struct example *const *)y;
    order_fn groups = *(order_fn *)arg;

    return groups(a, b) ?: order_ranks(a, b);
}

/* The function `groups` divides the examples into groups. This sorts the examples by group, and
 * within each group by their current rank. It then sets each example's rank to its position in its
 * group. */
static void
rank_in_groups(struct example **all, size_t count, order_fn groups)
{
    qsort_r(all, count, sizeof(struct example *), compare_in_groups, &groups);
    for (size_t i = 0; i < count; i++)
        all[i]->rank = i > 0 && groups(all[i - 1], all[i]) == 0 ? all[i - 1]->rank + 1 : 0;
}

/* Sorts slow requests so that the first n are a fair choice, for any n. The services take turns.
 * Within a service, the requests are grouped by caller and by era, which is an age class: the last
 * minute, 1 to 2 minutes ago, 2 to 4, and so on. These groups take turns too, each with its slowest
 * request first. If now_ms is 0, all requests are in one era. */
static void
sort_fairly(struct example **all, size_t count, uint64_t now_ms)
{
    for (size_t i = 0; i < count; i++) {
        uint64_t time_ms = all[i]->request.time_ms;

        all[i]->rank = all[i]->era = 0;
        for (uint64_t age = now_ms > time_ms ? (now_ms - time_ms) / 60000 : 0; age > 0; age /= 2)
            all[i]->era++;
    }
    rank_in_groups(all, count, order_callers);
    rank_in_groups(all, count, order_services);
    rank_in_groups(all, count, order_ranks);
}

static void
thin_out_slow(struct examples *e, uint64_t now_ms)
{
    struct example **sorted = sort_by_kind(e);

    sort_fairly(sorted, e->all.count, now_ms);
    for (size_t i = e->all.count; i > 0 && e->bytes > SLOW_BYTES_MAX / 4 * 3; i--)
        drop(e, sorted[i - 1]);
    gs_free(sorted);
}

void
examples_tick(struct examples *e, uint64_t now_ms)
{
    const uint64_t kept_ms = HISTORY_KEPT_S * UINT64_C(1000);
    size_t kept = 0;

    for (size_t i = 0; i < e->all.count; i++) {
        uint64_t time_ms = e->all.items[i]->request.time_ms;

        if (time_ms + kept_ms < now_ms)
            drop(e, e->all.items[i]);
    }
    if (e->slow && e->bytes > EXAMPLES_BYTES_MAX)
        thin_out(e, now_ms);
    if (!e->slow && e->bytes > SLOW_BYTES_MAX)
        thin_out_slow(e, now_ms);
    for (size_t i = 0; i < e->all.count; i++) {
        if (e->all.items[i]->is_dropped)
            gs_free(e->all.items[i]);
        else
            e->all.items[kept++] = e->all.items[i];
    }
    e->all.count = kept;
    if (e->slow)
        examples_tick(e->slow, now_ms);
}

/* ---- reading ---- */

/* Does the request's trace id begin with `id`? We search the JSON text for the "trace" member. A
 * client cannot fake that inside another member's value, because its quotes would be escaped
 * there. */
static bool
is_of_trace(const struct proxy_request *r, struct gs_slice id)
{
    char member[PROXY_REQUEST_ID_MAX + 16];
    int len = snprintf(member, sizeof(member), "\"trace\":\"%.*s", GS_SLICE_FMT(id));

    return id.len >= TRACE_PREFIX_MIN && memmem(r->json.ptr, r->json.len, member, (size_t)len);
}

static bool
matches(const struct examples_filter *f, const struct proxy_request *r)
{
    struct gs_slice id =
        f->id.len > PROXY_REQUEST_ID_MAX ? gs_slice_head(f->id, PROXY_REQUEST_ID_MAX) : f->id;

    if (r->time_ms < f->since_ms || r->time_ms >= f->until_ms)
        return false;
    if (!gs_slice_starts(r->id, id) && !is_of_trace(r, id))
        return false;
    return (f->ns.len == 0 || gs_slice_eq(f->ns, r->ns)) &&
           (f->service.len == 0 || gs_slice_eq(f->service, r->service));
}

/* Is this request also among the slow ones? A request that was slow and has failed is in both
 * lists. Its slow copy has the same JSON with more members at the end, so we compare the
 * beginning. */
static bool
is_among(const struct proxy_request *r, struct example *const *slow, size_t count)
{
    return GS_ANY(i, count,
                  gs_slice_starts(slow[i]->request.json, gs_slice_head(r->json, r->json.len - 1)));
}

void
examples_write(const struct examples *e, const struct examples_filter *f, struct json_out *j)
{
    struct example **slow = gs_alloc((e->slow->all.count + 1) * sizeof(struct example *));
    size_t slow_count = 0, written[2] = { 0 }; /* counts, indexed by is_failure */

    for (size_t i = 0; (f->is_slow || f->id.len > 0) && i < e->slow->all.count; i++) {
        if (matches(f, &e->slow->all.items[i]->request))
            slow[slow_count++] = e->slow->all.items[i];
    }
    sort_fairly(slow, slow_count, 0);
    slow_count = slow_count < EXAMPLES_NEWEST ? slow_count : EXAMPLES_NEWEST;
    for (size_t i = 0; i < slow_count; i++)
        json_raw(j, slow[i]->request.json);
    for (size_t i = e->all.count; i > 0 && !f->is_slow; i--) {
        const struct proxy_request *r = &e->all.items[i - 1]->request;

        if (matches(f, r) && written[r->is_failure]++ < EXAMPLES_NEWEST &&
            !is_among(r, slow, slow_count))
            json_raw(j, r->json);
    }
    gs_free(slow);
}

void
examples_save(struct examples *e, enum examples_choice which, proxy_request_cb each, void *arg)
{
    struct example **sorted = sort_by_kind(e);
    unsigned of_kind = 0;

    for (size_t i = 0; i < e->all.count; i++) {
        struct example *x = sorted[i];

        if (i > 0 && sorted[i - 1]->request.kind != x->request.kind)
            of_kind = 0;
        if (which == EXAMPLES_SAMPLE ? x->is_new && of_kind++ < SAMPLES_OF_A_KIND
                                     : which == EXAMPLES_ALL || !x->is_saved) {
            each(arg, &x->request);
            x->is_saved = true;
        }
        x->is_new = false;
    }
    gs_free(sorted);
    /* Leave out the slow requests if this is the periodic save (EXAMPLES_SAMPLE). Even a healthy
     * mesh has slow requests, and would write them to disk all day. */
    if (e->slow && which != EXAMPLES_SAMPLE)
        examples_save(e->slow, which, each, arg);
}
