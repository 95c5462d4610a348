/* shares.c - keeps one struct share for each invite that has members. It counts those members, and
 * has the token buckets that limit how much work they can cause together. */
#include "gossip/members/shares.h"

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/gossip.h>

/* The token buckets of each invite. The bursts are large enough for INVITE_NODES_MAX honest nodes
 * that all start at once, or all fetch the same change. If an empty bucket makes this node drop an
 * update, the next digest exchange delivers it. */
static const struct {
    uint64_t every_ms, burst;
} rates[SHARE_RATES] = {
    [SHARE_HINTS] = { 1, INVITE_NODES_MAX },
    /* With this rate, one invite can occupy about a third of the PROBE_RELAYS_MAX slots for pings
     * on behalf of other nodes. */
    [SHARE_RELAYS] = { 40, 32 },
    [SHARE_PULLS] = { 1, INVITE_NODES_MAX },
    /* The rate is low because handling one frame of a digest exchange takes up to a few
     * milliseconds. */
    [SHARE_DIGESTS] = { 20, 256 },
    /* A higher rate would not help, because rumors cannot spread changes faster than this. */
    [SHARE_NEWS] = { 2, INVITE_NODES_MAX },
    /* This rate is an eighth of the rate at which rumors can spread claims. */
    [SHARE_RUMORS] = { 50, 64 },
    [SHARE_REPLACES] = { 100, 64 },
};

bool
share_allows(struct share *of, uint64_t now_ms, enum share_rate rate)
{
    return !of || rate_allows(&of->full_ms[rate], now_ms, rates[rate].every_ms, rates[rate].burst);
}

void
share_borrow(struct share *of, uint64_t now_ms, enum share_rate rate)
{
    if (!share_allows(of, now_ms, rate))
        of->full_ms[rate] += rates[rate].every_ms;
}

void
shares_init(struct shares *s, uint64_t seed)
{
    *s = (struct shares){ .live = 0 };
    gs_map_init(&s->by_name, seed);
    gs_list_init(&s->all);
}

void
shares_fini(struct shares *s)
{
    GS_LIST_EACH_SAFE(at, &s->all)
        gs_free(GS_LIST_ENTRY(at, struct share, link));
    gs_map_fini(&s->by_name);
}

struct share *
shares_find(const struct shares *s, struct gs_slice name)
{
    return gs_map_find(&s->by_name, name);
}

struct share *
shares_join(struct shares *s, struct gs_slice name, struct gs_slice own)
{
    struct share *of = shares_find(s, name);

    GS_ASSERT(name.len <= TERMS_NAME_MAX);
    if (!of) {
        of = gs_alloc(sizeof(*of));
        *of = (struct share){ .is_own = gs_slice_eq(name, own), .name_len = name.len };
        memcpy(of->name, name.ptr, name.len);
        gs_list_push_back(&s->all, &of->link);
        (void)gs_map_put(&s->by_name, gs_slice(of->name, of->name_len), of);
    }
    of->members++;
    return of;
}

void
shares_leave(struct shares *s, struct share *of)
{
    GS_ASSERT(of->members > of->live);
    if (--of->members > 0)
        return;
    GS_ASSERT(gs_map_remove(&s->by_name, gs_slice(of->name, of->name_len)) == of);
    gs_list_remove(&of->link);
    gs_free(of);
}

static size_t
surplus_of(const struct share *of)
{
    return of->is_own || of->live == 0 ? 0 : of->live - 1;
}

void
shares_count_live(struct shares *s, struct share *of, int by)
{
    if (!of)
        return;
    s->surplus -= surplus_of(of);
    s->live += (size_t)by;
    of->live += (size_t)by;
    s->surplus += surplus_of(of);
    GS_ASSERT(of->live <= of->members);
}

struct share *
shares_largest(const struct shares *s)
{
    struct share *largest = NULL;

    GS_LIST_EACH_ENTRY(struct share, of, &s->all, link) {
        if (!largest || of->members > largest->members)
            largest = of;
    }
    return largest;
}
