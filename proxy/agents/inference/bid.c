/* bid.c - writes and parses bids and claims, and computes the cost of a bid. */
#include "proxy/agents/inference/bid.h"

#include <stdio.h>

/* ---- bids ---- */

struct gs_slice
bid_text(const struct bid *b, char out[static BID_TEXT])
{
    size_t len =
        (size_t)snprintf(out, BID_TEXT, "%u %u %u %u %u %u %u", b->in_flight, b->slots, b->position,
                         b->seen, b->unread_blocks, b->call_blocks, b->idle_ms);

    if (b->model != 0)
        (void)snprintf(out + len, BID_TEXT - len, " %u", b->model);
    return gs_slice_str(out);
}

static bool
next_number(struct gs_slice *rest, uint32_t *out)
{
    struct gs_slice word;
    uint64_t n;

    if (!gs_slice_cut(rest, ' ', &word) || !gs_slice_to_u64(word, &n) || n > UINT32_MAX)
        return false;
    *out = (uint32_t)n;
    return true;
}

bool
bid_parse(struct gs_slice text, uint32_t hashes, struct bid *out)
{
    struct bid b = { 0 };
    uint32_t *const numbers[] = { &b.in_flight,     &b.slots,       &b.position, &b.seen,
                                  &b.unread_blocks, &b.call_blocks, &b.idle_ms };

    for (size_t i = 0; i < GS_COUNT(numbers); i++) {
        if (!next_number(&text, numbers[i]))
            return false;
    }
    (void)next_number(&text, &b.model);
    if (b.seen > hashes || b.slots > UINT16_MAX || (b.position > 0 && b.slots == 0))
        return false;
    *out = b;
    return true;
}

static uint32_t
capped(uint64_t n)
{
    return n < UINT32_MAX ? (uint32_t)n : UINT32_MAX;
}

void
bid_add_requests(struct bid *b, uint32_t count)
{
    uint64_t total = (uint64_t)b->in_flight + count;

    if (b->position > 0) {
        b->position = capped((uint64_t)b->position + count);
    } else if (b->slots > 0 && total >= b->slots && count > 0) {
        b->position = capped(total - b->slots + 1);
        b->in_flight = b->slots;
    } else {
        b->in_flight = capped(total);
    }
    b->idle_ms = count > 0 ? 0 : b->idle_ms;
}

/* ---- the rule ----
 *
 *     cost = (2 × new blocks + all blocks / 4 + unread blocks + wait + 1)
 *            × (requests beside it + 1) / slots
 *
 * The first factor is the time until the first token, measured in the time that reading one block
 * takes. The second prefers an instance that has less to do. Their product needs no tuning between
 * the two (Zhang and others, LMetric, arXiv 2603.15202).
 *
 * The wait decides whether a request queues at an instance that has its prompt, or reads the prompt
 * again at one that is free. Never queueing loses most of the cache once slots are scarce, and
 * always queueing makes the first token ten times as late with one slot. So the wait is converted
 * to blocks, and competes with them. tests/bench/inference.py is the model in which the constants
 * were chosen. */

/* A request's own new blocks count double, because they also push other prompts out of the
 * cache. */
#define NEW_BLOCK_WEIGHT 2
/* A cached prompt is not free either, because each token of the output has to attend to it. Without
 * this term, one instance would get all calls that share a long system prompt. With it, a cold
 * instance wins once the warm one has about nine times as many requests. */
#define ANY_BLOCK_WEIGHT 0.25
/* Only this share of a wait counts, because a request that waits costs the instance nothing,
 * whereas reading a prompt again delays all other requests there. */
#define WAIT_WEIGHT (1.0 / 3)
/* While bid.call_blocks is not measured, a call is assumed to last this many times as long as
 * reading its whole prompt. That is high, so a request then waits only if many slots turn over. */
#define CALL_TO_PROMPT 8

double
bid_cost(const struct bid *b, uint32_t hashes, uint32_t usual_slots)
{
    double blocks = prefix_blocks(hashes), new_blocks = blocks - prefix_blocks(b->seen);
    double call_blocks = b->call_blocks > 0 ? b->call_blocks : CALL_TO_PROMPT * (blocks + 1);
    double wait = b->slots > 0 ? WAIT_WEIGHT * call_blocks * b->position / b->slots : 0;
    double reading = NEW_BLOCK_WEIGHT * new_blocks + ANY_BLOCK_WEIGHT * blocks;
    double beside = b->slots > 0 && b->in_flight >= b->slots ? b->slots - 1 : b->in_flight;

    GS_ASSERT(b->seen <= hashes);
    GS_ASSERT(usual_slots > 0);
    return (reading + b->unread_blocks + wait + 1) * (beside + 1) / (b->slots ?: usual_slots);
}

/* Ollama loads a model on demand, which takes seconds and may displace the one that it has. By
 * default, it unloads a model that was idle for this time. */
#define LOADED_MS (5 * 60 * 1000)

static bool
may_swap(const struct bid *b, uint32_t model)
{
    return model != 0 && b->model != 0 && b->model != model && b->idle_ms < LOADED_MS;
}

/* An instance that has just served another model loses. Otherwise the one that has been idle
 * longest wins. With random ties, two conversations can end up on one server for good, while
 * another stays empty. */
bool
bid_wins_tie(const struct bid *a, const struct bid *b, uint32_t model)
{
    return may_swap(a, model) != may_swap(b, model) ? may_swap(b, model) : a->idle_ms > b->idle_ms;
}

/* ---- claims ---- */

struct gs_slice
claim_text(const struct claim *c, char out[static CLAIM_TEXT])
{
    size_t len = (size_t)(c->is_movable ? snprintf(out, CLAIM_TEXT, "%u", c->position)
                                        : snprintf(out, CLAIM_TEXT, "-"));
    bool has_more = c->wait_s > 0 || c->id != 0 || c->model != 0;

    if (c->prefix.count == 0 && !has_more)
        return gs_slice(out, len);
    out[len++] = ' ';
    if (c->prefix.count == 0)
        out[len++] = '-';
    len += prefix_text(&c->prefix, out + len).len;
    if (has_more)
        len += (size_t)snprintf(out + len, CLAIM_TEXT - len, " %u %u", c->wait_s, c->id);
    if (c->model != 0)
        len += (size_t)snprintf(out + len, CLAIM_TEXT - len, " %u", c->model);
    return gs_slice(out, len);
}

void
claim_parse(struct gs_slice text, struct claim *out)
{
    struct gs_slice hashes = GS_SLICE_NONE;

    out->position = out->wait_s = out->id = out->model = 0;
    out->is_movable = next_number(&text, &out->position);
    (void)gs_slice_cut(&text, ' ', &hashes);
    (void)prefix_parse(hashes, &out->prefix);
    (void)next_number(&text, &out->wait_s);
    (void)next_number(&text, &out->id);
    (void)next_number(&text, &out->model);
}

/* Losing a free slot always counts, because another instance may still have one. A queue moves all
 * the time, so a place in it counts as missed only if the wait has more than doubled. */
bool
claim_is_missed(const struct claim *c, uint32_t position)
{
    return c->is_movable && position > 2 * (uint64_t)c->position;
}
