/* auction.c - asks the nodes of several instances for their bids, and picks the cheapest. Start
 * reading at auction_start().
 *
 * The ordinary balancer chooses first, so that zones, priorities, ejections and trials work as for
 * any service. The auction can only replace its choice with another usable instance of the same
 * group. If bids are lost or late, or a node is too old to send any, the balancer's choice stands,
 * so no bid can fail a request. */
#include <math.h>
#include "proxy/agents/inference/placement.h"

#include <stdio.h>

#include "proxy/accept/callers.h"
#include "proxy/exchange/hang.h"
#include "proxy/exchange/hold.h"
#include "proxy/balance/latency.h"

#define RANDOM_BIDDERS (BIDDERS_MAX / 4)
#define RACES_MAX 2 /* after so many moves, a request stays even if it has lost a race for a slot */
/* A request that waits for a warm instance moves to a cold one only after this time for each block
 * that it would lose. That is what bid_cost() accepts, if a GPU reads 20,000 tokens a second. */
#define PATIENCE_MS_PER_BLOCK 150
#define PATIENCE_MAX_MS 30000
#define SKIPPED_ROUNDS_MAX 4
#define SKIPPED_ROUNDS_IF_DOWN 16
#define REFUSALS_MAX 6 /* so a waiting request avoids an idle instance for at most 64 s */

struct bidder {
    struct side response;
    struct side *request; /* NULL: it has ended, or the instance is on this node */
    struct auction *auction;
    const struct endpoint *endpoint;
    struct tracker_evidence *evidence; /* of the endpoint; it outlives the snapshot */
    uint64_t asked_ms;
    uint32_t active;    /* this node's requests in flight to the endpoint when it asked */
    bool is_withdrawal; /* the request asks for no bid: see leave() */
    bool has_bid;
    bool is_denied; /* the instance's policy allows this caller no bid */
    bool sits_out;
    struct bid bid;
};

struct auction { /* in the arena of the exchange, whose pinned snapshot keeps the endpoints valid */
    struct exchange *exchange;
    uint32_t room, count, open; /* bidders: allocated, in use, and still awaited */
    bool has_remote_bid;
    enum { TURN_UNREAD, TURN_FIRST, TURN_LATER } turn; /* see is_first_turn() */
    uint32_t seen_blocks;                              /* of the prompt, by the winner */
    uint32_t rivals;                                   /* of the winner */
    struct tracker_evidence *winner; /* NULL: there is none, or its result has been recorded */
    struct gs_timer recheck;         /* armed while the request waits for a slot */
    struct bidder bidders[];         /* the first is the balancer's choice */
};

/* Is the request placed already, and only looks for a better instance while it waits? */
static bool
is_recheck(const struct auction *a)
{
    return a->exchange->attempt.tracker != NULL;
}

static struct bidder
bidder_of(struct auction *a, const struct endpoint *e)
{
    return (struct bidder){ .auction = a,
                            .endpoint = e,
                            .evidence = trackers_evidence(a->exchange->worker->root->trackers,
                                                          e->tracker) };
}

/* ---- instances that refuse calls ----
 *
 * An instance that responds with 429 or 401 at once is always idle, so it would win every auction.
 * After a refusal it therefore sits out a round, which is one auction for each of its rivals, as
 * with round robin. Further refusals add rounds. Counting auctions instead of time works at any
 * rate of calls. All workers share the counts, and a lost update costs only a few turns. */

void
auction_on_result(struct auction *a, bool is_good, bool is_refused)
{
    struct tracker_evidence *e = a->winner;

    a->winner = NULL;
    if (e && is_refused) {
        uint32_t refusals = e->refusals + 1u;

        e->refusals = (uint8_t)GS_MIN(refusals, REFUSALS_MAX);
        e->auctions_to_skip = (uint8_t)(a->rivals * GS_MIN(refusals, SKIPPED_ROUNDS_MAX));
    } else if (e && is_good) {
        e->refusals = 0;
    }
}

/* An instance that has crashed is idle too, and its node still bids for it. Unlike a 429, a refused
 * connection cannot be the fault of one call, so the first one decides. */
void
auction_on_down(struct auction *a)
{
    if (a->winner) {
        a->winner->refusals = (uint8_t)GS_MIN(a->winner->refusals + 1, REFUSALS_MAX);
        a->winner->auctions_to_skip = (uint8_t)GS_MIN(a->rivals * SKIPPED_ROUNDS_IF_DOWN, 255u);
    }
    a->winner = NULL;
}

/* Sets `sits_out` of each bidder. If all have refused their last call, the cause is probably a
 * caller, such as one with a wrong key, so the refusals are forgotten. */
static void
count_turn(struct auction *a)
{
    bool have_all_refused = !GS_ANY(i, a->count, a->bidders[i].evidence->refusals == 0);

    GS_EACH(struct bidder, b, a->bidders, a->count) {
        uint8_t left = b->evidence->auctions_to_skip;

        b->sits_out = left > 0 && !have_all_refused;
        if (have_all_refused)
            b->evidence->refusals = b->evidence->auctions_to_skip = 0;
        else if (left > 0 && a->exchange->placement->moves == 0)
            b->evidence->auctions_to_skip = left - 1;
    }
}

/* May a waiting request move to this bidder? If no new calls arrive, there are no auctions to sit
 * out. So time counts here too: 2 s after one refusal, and twice as long after each further one. */
static bool
has_sat_out(const struct bidder *b)
{
    uint32_t refusals = b->evidence->refusals;

    return b->evidence->auctions_to_skip == 0 || refusals == 0 ||
           b->bid.idle_ms >= 1000u << refusals;
}

/* ---- the result ---- */

/* Brings the bids up to date, and returns the most slots that any bidder has, or 1. An instance on
 * this node is asked only now. A remote one may have got further requests of this node since it
 * was asked, for example if an agent has started ten sub-agents at once. */
static uint32_t
complete_bids(struct auction *a)
{
    struct exchange *x = a->exchange;
    uint32_t slots = 1;

    for (struct bidder *b = a->bidders; b < a->bidders + a->count; b++) {
        uint32_t active = worker_active(x->worker, b->endpoint);

        if (b->endpoint->local) {
            b->bid = load_bid(x->worker, b->endpoint, wait_line_of(x), &x->placement->claim.prefix);
            b->has_bid = true;
        } else if (b->has_bid && active > b->active) {
            bid_add_requests(&b->bid, active - b->active);
        }
        if (hang_load(x, b->endpoint) > 0) /* otherwise its cache would undo hang_steer() */
            b->bid.seen = 0;
        counter_add(&x->worker->counters.bids_missed, !b->has_bid);
        if (b->has_bid && b->bid.slots > slots)
            slots = b->bid.slots;
    }
    return slots;
}

/* Has the bidder seen more of the prompt than any other? The call then continues a conversation
 * that the instance has not refused, because its node forgets a refused prompt. */
static bool
is_home(const struct auction *a, const struct bidder *b)
{
    return !GS_ANY(i, a->count, &a->bidders[i] != b && a->bidders[i].bid.seen >= b->bid.seen);
}

/* Returns the bidder whose calls have been quickest, or any if none has been measured. */
static const struct bidder *
quickest(const struct auction *a)
{
    const struct bidder *best = a->bidders;
    double best_ms = 0;

    GS_EACH(const struct bidder, b, a->bidders, a->count) {
        double usual_ms = b->evidence->record.latency.mean_ms;

        if (usual_ms > 0 && (best_ms == 0 || usual_ms < best_ms)) {
            best = b;
            best_ms = usual_ms;
        }
    }
    return best;
}

/* Does the prompt have messages, but none that a model has written? A wrong guess costs at most a
 * hit in a cache. A very long prompt is not searched, because that would hold up other requests. */
static bool
is_first_turn(struct auction *a)
{
    struct gs_slice body = gs_buf_slice(&a->exchange->body.kept);

    if (a->turn == TURN_UNREAD) {
        bool is_first = body.len <= TURN_HELD_BYTES && !gs_slice_contains(body, "\"assistant\"") &&
                        !gs_slice_contains(body, "\"function_call\"") &&
                        gs_slice_contains(body, "\"role\"");

        a->turn = is_first ? TURN_FIRST : TURN_LATER;
    }
    return a->turn == TURN_FIRST;
}

static double
slowness_of(const struct exchange *x, const struct bidder *b, const struct bidder *other)
{
    return fmax(pick_slowness(BALANCER(x->worker, x->route.subset), b->endpoint, other->endpoint),
                1);
}

/* Returns the factor for what a bid does not show. It counts work in blocks, however long the
 * instance needs for one, so the speed that this node has measured is added. But long answers make
 * an instance look slow, and would do so anywhere, so speed takes no conversation away from its
 * cache. An instance also looks idle if it runs tasks in the background, or if it hangs and its
 * callers have given up. */
static double
surcharge(struct auction *a, const struct bidder *b, const struct bidder *quickest)
{
    struct exchange *x = a->exchange;
    double slowness = slowness_of(x, b, quickest);

    if (slowness > 1 && is_home(a, b) && !is_first_turn(a))
        slowness = 1;
    return slowness *
           (1 + balancer_tasks(b->evidence, x->worker->loop->now_ms) + hang_load(x, b->endpoint));
}

/* Suppose that all calls share a long system prompt. The first instance that has read it would win
 * every auction, however slow it is, and the others would never be measured. So for the first turn
 * of a conversation, which has no cache of its own to lose, a bidder counts as equally warm if its
 * speed is unknown, or if it is proven to be quicker. Returns the bid with that correction. */
static struct bid
corrected_bid(struct auction *a, const struct bidder *b)
{
    struct exchange *x = a->exchange;
    const struct bidder *warmest = b;
    struct bid bid = b->bid;

    GS_EACH(const struct bidder, other, a->bidders, a->count)
        warmest = other->bid.seen > warmest->bid.seen ? other : warmest;
    if (warmest == b || hang_load(x, b->endpoint) > 0)
        return bid;
    if (latency_is_known(&b->evidence->record.latency, x->worker->loop->now_ms) &&
        slowness_of(x, warmest, b) == 1)
        return bid;
    bid.seen = is_first_turn(a) ? warmest->bid.seen : bid.seen;
    return bid;
}

/* Returns NULL if there is no bid. */
static const struct bidder *
cheapest(struct auction *a)
{
    struct exchange *x = a->exchange;
    uint32_t slots = complete_bids(a);
    const struct bidder *best = NULL, *quick = quickest(a);
    double best_cost = 0;

    count_turn(a);
    GS_EACH(struct bidder, b, a->bidders, a->count) {
        double cost, chance = pick_weight_factor(BALANCER(x->worker, x->route.subset), b->endpoint);
        bool wins_at_any_cost;
        struct bid bid;

        /* The errors of other calls must not take a conversation away from its cache. But a bid
         * may be false, so the error rate still counts if the instance keeps refusing. */
        if (is_home(a, b)) {
            b->sits_out = false;
            chance = b->evidence->refusals < REFUSALS_MAX ? 1 : chance;
        }
        if (!b->has_bid || (best && b->sits_out && !best->sits_out))
            continue;
        bid = corrected_bid(a, b);
        cost = bid_cost(&bid, x->placement->claim.prefix.count, slots) * surcharge(a, b, quick) /
               (b->endpoint->weight * chance);
        wins_at_any_cost = !best || (best->sits_out && !b->sits_out);
        if (wins_at_any_cost || cost < best_cost ||
            (cost == best_cost && bid_wins_tie(&b->bid, &best->bid, x->placement->claim.model))) {
            best = b;
            best_cost = cost;
        }
    }
    return best;
}

static void
stop_asking(struct auction *a)
{
    for (struct bidder *b = a->bidders; b < a->bidders + a->count; b++) {
        struct side *request = b->request;

        b->request = NULL;
        if (request)
            side_reset(request, REASON_CLIENT_LEFT);
    }
}

void
auction_cancel(struct auction *a)
{
    stop_asking(a);
    gs_loop_disarm(a->exchange->worker->loop, &a->recheck);
}

/* Lets the request change its instance later. `position` is the place in the queue that it
 * expects. */
static void
keep_movable(struct exchange *x, uint32_t position)
{
    struct placement *p = x->placement;

    p->claim.is_movable = p->moves < PLACEMENT_MOVES_MAX;
    p->claim.position = p->moves < RACES_MAX ? position : UINT32_MAX;
    p->claim.id = p->claim.is_movable ? (uint32_t)gs_rng_next(&x->worker->loop->rng) | 1 : 0;
}

/* A request counts at no instance while it waits for bids. On a slow link, the balancer has
 * therefore chosen the same instance for all requests of that wait. So where a bid is missing, the
 * requests that are in flight by now decide. */
static const struct bidder *
balance_again(struct auction *a, const struct bidder *choice)
{
    struct exchange *x = a->exchange;
    const struct bidder *best = choice;

    GS_EACH(const struct bidder, b, a->bidders, a->count) {
        if (b != best && !b->is_denied && !b->sits_out && !(b->has_bid && choice->has_bid) &&
            worker_active(x->worker, b->endpoint) < worker_active(x->worker, best->endpoint) &&
            pick_prefers(BALANCER(x->worker, x->route.subset), b->endpoint, best->endpoint))
            best = b;
    }
    if (best != choice)
        keep_movable(x, UINT32_MAX);
    return best;
}

/* Instances also take turns to stay within their rate limits, of which a bid shows nothing. So a
 * call gives up its turn only for a free slot, or for an instance that has more of its prompt. */
static bool
keeps_turn(const struct auction *a, const struct bidder *winner)
{
    const struct bidder *own = &a->bidders[0];

    return a->exchange->attempt.is_overflow && own->has_bid && own->bid.position == 0 &&
           own->bid.seen >= winner->bid.seen;
}

static struct step_result
on_over(struct exchange *x, enum hold_result result GS_UNUSED, void *auction)
{
    struct auction *a = auction;
    struct placement *p = x->placement;
    const struct bidder *winner;
    uint32_t blocks = prefix_blocks(p->claim.prefix.count), seen_blocks;
    bool is_silent;

    auction_cancel(a);
    winner = cheapest(a);
    if (winner && keeps_turn(a, winner))
        winner = &a->bidders[0];
    seen_blocks = winner ? prefix_blocks(winner->bid.seen) : 0;
    is_silent = !a->bidders[0].has_bid && !a->bidders[0].is_denied;
    /* If the balancer's choice has sent no bid, it keeps the request, unless the winner has most of
     * the prompt. Otherwise an instance on an older or distant node would get no requests at
     * all. That instance may be full, so the request must still be able to leave its queue. */
    if (!winner || (is_silent && 2 * seen_blocks <= blocks)) {
        keep_movable(x, UINT32_MAX);
        winner = &a->bidders[0];
    } else {
        keep_movable(x, winner->bid.position);
        a->seen_blocks = seen_blocks;
        p->cached_percent = blocks > 0 ? (int)(100 * seen_blocks / blocks) : -1;
    }
    if (!a->has_remote_bid && a->seen_blocks == 0)
        winner = balance_again(a, winner);
    a->winner = winner->evidence;
    a->rivals = a->count - 1;
    x->attempt.picked = winner->endpoint;
    return step_then(THEN_NEXT);
}

/* ---- the bids of other nodes ---- */

static bool move_if_free(struct auction *a, const struct bidder *b);

static struct bidder *
of_response(struct side *s)
{
    return GS_CONTAINER(s, struct bidder, response);
}

/* Suppose that calls take 0.1 s, and that a bid needs as long to arrive. The load that it reports
 * has then changed completely, and all requests would rush to the instance that was idle before. */
static bool
is_outdated(const struct bidder *b)
{
    uint64_t took_ms = b->auction->exchange->worker->loop->now_ms - b->asked_ms;
    double call_ms = b->evidence->record.latency.mean_ms; /* which includes such a round trip */

    return took_ms > BID_LATE_MS && b->bid.seen == 0 && call_ms > 0 &&
           3 * (double)took_ms > call_ms;
}

static void
on_head(struct side *to, struct head *h)
{
    struct bidder *b = of_response(to);
    struct exchange *x = b->auction->exchange;

    b->is_denied = h->status == 403;
    if (h->status != 200 || b->is_withdrawal)
        return;
    b->has_bid = bid_parse(head_value(h, GS_SLICE(MUX_BID_FIELD)), x->placement->claim.prefix.count,
                           &b->bid);
    counter_add(&x->worker->counters.bids_invalid, !b->has_bid);
    if (b->has_bid && is_recheck(b->auction)) {
        (void)move_if_free(b->auction, b);
        return;
    }
    b->has_bid = b->has_bid && !is_outdated(b);
    if (b->has_bid && !b->auction->has_remote_bid)
        gs_loop_arm(x->worker->loop, &x->attempt.timer, BID_LATE_MS);
    b->auction->has_remote_bid |= b->has_bid;
}

static void
count_end(struct auction *a)
{
    GS_ASSERT(a->open > 0);
    if (--a->open == 0)
        hold_end(a->exchange, HOLD_RELEASED);
}

static void
on_end(struct side *to)
{
    struct bidder *b = of_response(to);

    if (!b->request)
        return;
    b->request = NULL;
    if (!is_recheck(b->auction))
        count_end(b->auction);
}

static void
on_reset(struct side *to, enum reason why GS_UNUSED)
{
    on_end(to);
}

static void
ask(struct bidder *b, struct gs_slice hashes, struct gs_slice withdraw)
{
    static const struct side_ops ops = { .head = on_head,
                                         .data = side_ignore_data,
                                         .end = on_end,
                                         .reset = on_reset,
                                         .room = side_always_room };
    struct exchange *x = b->auction->exchange;
    const struct exchange_source *from = &x->route.source;
    const struct endpoint *e = b->endpoint;
    char address[GS_ADDR_TEXT], source[GS_ADDR_TEXT], client[CALLERS_CLIENT_TEXT];
    struct mesh_target to = { .caller = x->route.caller,
                              .node = e->owner,
                              .mesh = e->mesh,
                              .authority = gs_slice_str(gs_addr_text(&e->addr, address)),
                              .service = e->service,
                              .withdraw = withdraw };

    if (from->anonymous)
        to.client = callers_write_client(from, client);
    else if (from->client.family != 0 && !e->is_far)
        to.source = gs_slice_str(gs_addr_ip_text(&from->client, source));
    b->response.ops = &ops;
    b->is_withdrawal = withdraw.len > 0;
    b->asked_ms = x->worker->loop->now_ms;
    b->active = worker_active(x->worker, e);
    b->request = mesh_out_ask_bid(x->worker->upstream.mesh_out, &to, hashes, &b->response);
    b->auction->open += b->request != NULL;
    counter_add(&x->worker->counters.bids_asked, !b->is_withdrawal);
}

struct gs_slice
auction_answer(struct worker *w, const struct endpoint *e, uint64_t caller, struct gs_slice hashes,
               char out[static BID_TEXT])
{
    struct prefix p;
    struct bid b;

    if (!prefix_parse(hashes, &p)) {
        counter_add(&w->counters.bids_invalid, 1);
        return GS_SLICE_NONE;
    }
    b = load_bid(w, e, caller, &p);
    return bid_text(&b, out);
}

/* ---- whom to ask ---- */

struct ranking { /* the endpoints with the highest keys of all that were offered */
    const struct endpoint *endpoints[BIDDERS_MAX];
    uint64_t keys[BIDDERS_MAX];
    uint32_t count, room;
};

/* Returns the endpoint for which there is no room any more, which may be e; or NULL. */
static const struct endpoint *
offer(struct ranking *r, const struct endpoint *e, uint64_t key)
{
    const struct endpoint *displaced = NULL;
    uint32_t at = 0;

    if (r->count < r->room) {
        at = r->count++;
    } else {
        for (uint32_t i = 1; i < r->count; i++)
            at = r->keys[i] < r->keys[at] ? i : at;
        if (key <= r->keys[at])
            return e;
        displaced = r->endpoints[at];
    }
    r->endpoints[at] = e;
    r->keys[at] = key;
    return displaced;
}

static bool
is_candidate(const struct exchange *x, const struct endpoint *e, const struct tried *tried)
{
    return !e->origin && worker_may_use(x->worker, e, tried) &&
           hang_load(x, e) != SILENCE_PASSED_OVER;
}

/* Lists the bidders beside `picked`, and returns their number. If there are too many candidates,
 * most are selected by a rendezvous hash of the prompt's first block, so that every caller asks the
 * same instances about the same prompt. The rest are drawn, so that no instance stays idle. */
static uint32_t
find_rivals(struct exchange *x, const struct subset *s, const struct endpoint *picked,
            const struct tried *tried, const struct endpoint *out[static BIDDERS_MAX])
{
    struct ranking hashed = { .room = BIDDERS_MAX - RANDOM_BIDDERS };
    struct ranking drawn = { .room = RANDOM_BIDDERS - 1 };
    const struct prefix *p = &x->placement->claim.prefix;
    struct gs_rng *rng = &x->worker->loop->rng;
    uint64_t seed = p->count > 0 ? p->hashes[0] : gs_rng_next(rng);
    uint32_t count;
    const struct endpoint *const *group = pick_group_of(s, picked, &count);

    for (uint32_t i = 0; i < count; i++) {
        const struct endpoint *e = group[i];

        if (e == picked || !is_candidate(x, e, tried) || !attempt_may_reach(x, e) ||
            (tried->count > 0 && pick_keeps_failing(BALANCER(x->worker, s), e)))
            continue;
        if ((e = offer(&hashed, e, gs_hash(&e->hash, sizeof(e->hash), seed))))
            (void)offer(&drawn, e, gs_rng_next(rng));
    }
    memcpy(out, hashed.endpoints, hashed.count * sizeof(*out));
    memcpy(out + hashed.count, drawn.endpoints, drawn.count * sizeof(*out));
    return hashed.count + drawn.count;
}

/* Has the request or a policy already decided where the request goes? */
static bool
is_decided(const struct exchange *x, const struct endpoint *picked)
{
    const struct subset *s = x->route.subset;
    bool spares_others =
        x->attempt.is_overflow && /* it has its turn although it fails */
        judgement_shares(x->worker->root, picked, x->worker->loop->now_ms).failing >= JUDGEMENT_BAD;
    bool ignores_load = s->balance && (s->balance->kind == BALANCE_ROUND_ROBIN ||
                                       s->balance->kind == BALANCE_RANDOM);

    if (!exchange_is_balanced(x) || x->attempt.trial.token != 0 || spares_others || ignores_load)
        return true;
    return x->affinity.session != 0 || x->affinity.key != 0 || s->is_sticky;
}

/* ---- a second look, while the request waits ----
 *
 * A request may wait behind a call that takes minutes, while another instance becomes idle or an
 * autoscaler adds one. So it asks for bids again now and then, and moves if one has a free slot.
 * The request is not simply sent there too, because its first instance may begin it at any moment.
 * Instead the caller's node asks to get it back, which succeeds only while it still waits. */

/* A large upload is not movable at first, because the node cannot promise to keep all of it. It can
 * still be withdrawn once it is complete, if the node then has it. */
static bool
can_leave(const struct exchange *x)
{
    bool has_body = x->request_ended && x->body.state == BODY_KEPT;

    return wait_is_open(x) && (x->placement->claim.is_movable || has_body);
}

static void
leave(struct auction *a)
{
    struct exchange *x = a->exchange;
    char id[12];

    worker_service(x->worker, x->service_id)->recheck_ms = 0; /* more slots may be free there */
    stop_asking(a);
    if (x->attempt.endpoint->local) {
        attempt_move(x);
        return;
    }
    x->placement->claim.is_movable = x->body.is_needed = true;
    (void)snprintf(id, sizeof(id), "%u", x->placement->claim.id);
    a->count = 1;
    a->bidders[0] = bidder_of(a, x->attempt.endpoint);
    ask(&a->bidders[0], GS_SLICE_NONE, gs_slice_str(id));
}

/* Returns how much longer a call takes at the bidder than at the instance for which it waits, if
 * that is proven. A free slot there is worth having only once the call has waited for that long. */
static double
slower_by_ms(const struct exchange *x, const struct bidder *b)
{
    const struct latency_record *here =
        &trackers_evidence(x->root->trackers, x->attempt.endpoint->tracker)->record.latency;

    return (latency_ratio(&b->evidence->record.latency, here, x->worker->loop->now_ms) - 1) *
           here->mean_ms;
}

/* Returns true if the request leaves its queue. The bidders of `a` have then been replaced. */
static bool
move_if_free(struct auction *a, const struct bidder *b)
{
    struct exchange *x = a->exchange;
    uint32_t seen_blocks = prefix_blocks(b->bid.seen);
    uint64_t lost_blocks = a->seen_blocks > seen_blocks ? a->seen_blocks - seen_blocks : 0;
    uint64_t waited_ms = wait_us(x->placement, x->worker->loop->now_ns) / 1000;

    if (!can_leave(x) || b->bid.position > 0 || !has_sat_out(b))
        return false;
    if (waited_ms < PATIENCE_MAX_MS &&
        (double)waited_ms < (double)(lost_blocks * PATIENCE_MS_PER_BLOCK) + slower_by_ms(x, b))
        return false;
    b->evidence->auctions_to_skip = 0;
    leave(a);
    return true;
}

static void
ask_rivals(struct auction *a, const struct subset *s, const struct endpoint *current)
{
    struct exchange *x = a->exchange;
    const struct prefix *p = &x->placement->claim.prefix;
    const struct endpoint *rivals[BIDDERS_MAX];
    uint32_t count = find_rivals(x, s, current, &x->retries.tried, rivals);
    char text[PREFIX_TEXT];
    struct gs_slice hashes = prefix_text(p, text);

    /* The endpoints may be those of a snapshot that is not pinned, so they are used only now. */
    for (a->count = 0; count > 0; count--) {
        const struct endpoint *e = rivals[count - 1];
        struct bidder b = bidder_of(a, e);

        if (e->local) {
            b.bid = load_bid(x->worker, e, wait_line_of(x), p);
            if (move_if_free(a, &b))
                return;
        } else if (a->count < a->room) {
            a->bidders[a->count] = b;
            ask(&a->bidders[a->count++], hashes, GS_SLICE_NONE);
        }
    }
}

void
auction_on_wait(struct exchange *x)
{
    struct gs_loop *loop = x->worker->loop;

    if (x->placement->claim.id != 0)
        gs_loop_arm(loop, &x->placement->auction->recheck,
                    RECHECK_MS / 2 + gs_rng_below(&loop->rng, RECHECK_MS));
}

/* An instance that leaves still finishes its work, and a stopping node takes no request back. So a
 * request stays in its queue unless another instance can serve it. */
static bool
has_other_place(const struct exchange *x, const struct subset *s)
{
    for (uint32_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];

        if (e->tier == TIER_HEALTHY && is_candidate(x, e, &x->retries.tried) &&
            attempt_may_reach(x, e))
            return true;
    }
    return false;
}

static void
on_recheck(struct gs_timer *t)
{
    struct auction *a = GS_CONTAINER(t, struct auction, recheck);
    struct exchange *x = a->exchange;
    struct service_state *state = worker_service(x->worker, x->service_id);
    const struct endpoint *current = NULL;
    const struct service *service;
    const struct subset *s;

    stop_asking(a);
    if (!wait_is_open(x))
        return;
    auction_on_wait(x);
    if (!can_leave(x))
        return;
    s = retries_newest_subset(x, &service) ?: x->route.subset;
    for (uint32_t i = 0; i < s->count; i++)
        current =
            s->endpoints[i]->tracker == x->attempt.endpoint->tracker ? s->endpoints[i] : current;
    if (!current && has_other_place(x, s)) {
        leave(a); /* it has been drained, or is unhealthy */
    } else if (current && x->worker->loop->now_ms >= state->recheck_ms) {
        state->recheck_ms = x->worker->loop->now_ms + RECHECK_GAP_MS;
        ask_rivals(a, s, current);
    }
}

/* ---- the start ---- */

/* One allocation serves all auctions of a request. It has room for some more bidders than the first
 * one needs, because instances may be added while the request waits. */
static struct auction *
auction_new(struct exchange *x, uint32_t count)
{
    struct auction *a = x->placement->auction;
    uint32_t room = a && a->room >= count ? a->room : count + RANDOM_BIDDERS;

    if (!a || a->room < count)
        a = gs_arena_alloc(&x->arena, sizeof(*a) + room * sizeof(a->bidders[0]));
    *a = (struct auction){ .exchange = x, .room = room, .count = count };
    gs_timer_init(&a->recheck, on_recheck);
    exchange_charge(x);
    return x->placement->auction = a;
}

struct step_result
auction_start(struct exchange *x)
{
    const struct endpoint *picked = x->attempt.picked, *all[1 + BIDDERS_MAX] = { picked };
    struct tried room;
    const struct tried *tried = exchange_tried(x, &room);
    char text[PREFIX_TEXT];
    struct gs_slice hashes;
    struct auction *a;
    uint32_t count;

    if (!x->route.service->has_serving || is_decided(x, picked) ||
        !is_candidate(x, picked, tried) || !wait_needs_slot(x, picked))
        return step_then(THEN_NEXT);
    count = 1 + find_rivals(x, x->route.subset, picked, tried, all + 1);
    if (count == 1 && picked->serving.slots == 0)
        return step_then(THEN_NEXT);
    /* An instance that denies its callers is always idle, so it would win every auction. */
    if (count > 1 && !attempt_may_reach(x, picked))
        all[0] = all[--count];
    a = auction_new(x, count);
    /* There may be no choice now, but a second instance may start while the request waits. */
    if (count == 1 && all[0] == picked) {
        a->count = 0;
        keep_movable(x, UINT32_MAX);
        return step_then(THEN_NEXT);
    }
    hashes = prefix_text(&x->placement->claim.prefix, text);
    for (uint32_t i = 0; i < count; i++) {
        a->bidders[i] = bidder_of(a, all[i]);
        if (!all[i]->local)
            ask(&a->bidders[i], hashes, GS_SLICE_NONE);
    }
    return a->open == 0 ? on_over(x, HOLD_RELEASED, a)
                        : hold_start(x, WAIT_BIDS, BID_WAIT_MS, on_over, a);
}
