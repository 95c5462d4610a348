/* fuzz_bid.c - what places a request. The input is read as a bid, as a claim, as hashes and as the
 * body of a call. Whatever is accepted must be written in a form that gives the same again, and no
 * bid may have a cost that cannot be compared. */
#include <math.h>

#include "proxy/agents/inference/bid.h"
#include "tests/fuzz/fuzz.h"

static bool
are_equal(const struct prefix *a, const struct prefix *b)
{
    return a->count == b->count && !memcmp(a->hashes, b->hashes, a->count * sizeof(a->hashes[0]));
}

static void
check_bid(struct gs_slice input, uint32_t hashes)
{
    static const uint32_t added[] = { 0, 1, 100, UINT32_MAX };
    char text[BID_TEXT];
    struct bid b, again;

    if (!bid_parse(input, hashes, &b))
        return;
    for (size_t i = 0; i < GS_COUNT(added); i++) {
        double cost;

        bid_add_requests(&b, added[i]);
        GS_ASSERT(bid_parse(bid_text(&b, text), hashes, &again));
        GS_ASSERT(memcmp(&b, &again, sizeof(b)) == 0);
        cost = bid_cost(&b, hashes, 1);
        GS_ASSERT(isfinite(cost));
        GS_ASSERT(cost > 0);
    }
}

static void
check_claim(struct gs_slice input)
{
    char text[CLAIM_TEXT];
    struct claim c, again;

    claim_parse(input, &c);
    GS_ASSERT(c.prefix.count <= input.len / 8);
    GS_ASSERT(!claim_is_missed(&c, c.position));
    claim_parse(claim_text(&c, text), &again);
    GS_ASSERT(c.is_movable == again.is_movable);
    GS_ASSERT(c.position == again.position);
    GS_ASSERT(c.wait_s == again.wait_s && c.id == again.id && c.model == again.model);
    GS_ASSERT(are_equal(&c.prefix, &again.prefix));
}

static void
check_text(const struct prefix *p)
{
    char text[PREFIX_TEXT];
    struct prefix again;

    GS_ASSERT(prefix_parse(prefix_text(p, text), &again));
    GS_ASSERT(are_equal(p, &again));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice input = gs_slice(data, size), model;
    struct prefix p;

    check_bid(input, 0);
    check_bid(input, PREFIX_HASHES_MAX);
    check_claim(input);

    GS_ASSERT(prefix_parse(input, &p) ? 8 * (size_t)p.count == size : p.count == 0);
    check_text(&p);

    model = prefix_read(input, NULL, &p);
    GS_ASSERT(model.len == 0 ||
              (model.ptr >= input.ptr && model.ptr + model.len <= input.ptr + size));
    GS_ASSERT(prefix_blocks(p.count) <= size / PREFIX_BLOCK_BYTES);
    check_text(&p);
    return 0;
}
