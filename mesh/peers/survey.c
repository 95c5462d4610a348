/* survey.c - sends a request to all nodes, and waits until each has responded or timed out. The
 * responses are then parsed piece by piece, over several turns of the event loop. Start reading at
 * survey_start(). */
#include "mesh/peers/survey.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/http.h>

#include "mesh/peers/peer_query.h"
#include "mesh/peers/peers.h"
#include "mesh/peers/roster.h"

/* Responses of up to this size in total are parsed at once, without waiting for a turn. */
#define AT_ONCE_BYTES (SURVEY_TURN_BYTES / 8)
#define TOO_MUCH "has sent more than fits into one response; ask for less, such as one service"

/* The part of the survey's memory budget that one group of nodes uses. The limited nodes that
 * joined with the same invite form a group, and all full nodes form another. */
struct share {
    /* Identifies the group's invite, or is 0 for the full nodes. It comes from terms_share(). */
    uint64_t invite;
    size_t members;
    /* The bytes of the group's responses that have arrived. Once parsing begins, it is instead the
     * memory that the parsed data takes. */
    size_t bytes;
};

struct asked {
    struct peer_query call;
    struct survey *survey;
    struct share *share;
    size_t bytes; /* how much this response adds to share->bytes, until parsing begins */
    const char *name;
    struct gs_id id;
};

struct survey {
    struct peers *peers;
    struct survey_options o;
    struct gs_arena arena;
    struct asked *nodes;
    size_t count, open, unasked;
    /* The bytes of the memory budget that all nodes use, and the part of them that limited nodes
     * use. */
    size_t bytes, limited_bytes;
    struct gs_defer arrived;
    /* The fields below are used while the responses are parsed. */
    struct gs_list link;  /* in peers->reading */
    struct asked **order; /* all `count` nodes, in the order of parsing */
    /* The index in `order` of the current response, and the position in its body. */
    size_t next, at;
};

/* ---- the budget ---- */

static bool
is_limited(const struct asked *a)
{
    return a->share->invite != 0;
}

/* Adds `by` bytes to the budget that a's node has used. To give bytes back, pass a negated value:
 * the unsigned sums wrap around. */
static void
charge(struct asked *a, size_t by)
{
    a->share->bytes += by;
    a->survey->bytes += by;
    a->survey->limited_bytes += is_limited(a) ? by : 0;
}

static bool
is_over_budget(const struct asked *a)
{
    return a->survey->bytes > SURVEY_BYTES_MAX || a->survey->limited_bytes > SURVEY_LIMITED_BYTES ||
           (is_limited(a) && a->share->bytes > SURVEY_INVITE_BYTES);
}

static void
recount(struct asked *a)
{
    charge(a, a->call.body.len - a->bytes);
    a->bytes = a->call.body.len;
}

static bool
goes_before(const struct asked *a, const struct asked *b)
{
    if (is_limited(a) != is_limited(b))
        return is_limited(a);
    return a->share == b->share ? a->bytes > b->bytes : a->share->bytes > b->share->bytes;
}

/* Called when more of a response has arrived. While the survey is over its memory budget, this
 * drops responses. Limited nodes are grouped by the invite with which they joined, and the largest
 * response of the group with the most bytes goes first. A full node's response is dropped only if
 * no limited node's response is left. */
static void
on_grown(struct peer_query *c)
{
    struct asked *grown = GS_CONTAINER(c, struct asked, call);
    struct survey *s = grown->survey;

    for (recount(grown); is_over_budget(grown);) {
        struct asked *victim = NULL;

        for (struct asked *a = s->nodes; a < s->nodes + s->count; a++) {
            if (a->bytes > 0 && (!victim || goes_before(a, victim)))
                victim = a;
        }
        GS_ASSERT(victim);
        peer_query_drop(&victim->call, TOO_MUCH);
        recount(victim);
    }
}

/* ---- parsing ---- */

static struct survey_answer
answer_of(const struct asked *a)
{
    return (struct survey_answer){ .node = gs_slice_str(a->name),
                                   .id = a->id,
                                   .is_limited = is_limited(a),
                                   .status = a->call.status,
                                   .body = a->call.status == 200 ? gs_buf_slice(&a->call.body)
                                                                 : GS_SLICE_NONE,
                                   .why = a->call.why };
}

/* Parses the next piece of the current response, and returns its cost in bytes. Moves on to the
 * next response if this one has ended, is invalid or exceeds the budget. */
static size_t
read_piece(struct survey *s)
{
    struct asked *a = s->order[s->next];
    struct survey_answer answer = answer_of(a);
    enum survey_piece piece = SURVEY_END;
    size_t cost = 0;

    if (answer.status == 200)
        piece = s->o.read(s->o.arg, &answer, &s->at, &cost);
    charge(a, cost);
    if (piece == SURVEY_PIECE && !is_over_budget(a))
        return cost;
    if (piece != SURVEY_END)
        peer_query_drop(&a->call,
                        piece == SURVEY_PIECE ? TOO_MUCH : "has sent an invalid response");
    gs_buf_fini(&a->call.body);
    s->next++;
    s->at = 0;
    return cost;
}

/* Parses as much as one turn of the loop allows. Returns true when all responses are parsed. */
static bool
read_some(struct survey *s)
{
    for (size_t work = 0; s->next < s->count && work < SURVEY_TURN_BYTES;)
        work += read_piece(s);
    return s->next == s->count;
}

/* Parses a part of the responses of the first waiting survey. If some are left, it moves that
 * survey to the end of the queue. Only one survey runs in each turn of the loop, so that many
 * surveys at once do not add up to one long turn. */
static void
on_turn(struct gs_timer *t)
{
    struct peers *peers = GS_CONTAINER(t, struct peers, read_turn);
    struct survey *s = GS_LIST_ENTRY(gs_list_pop_front(&peers->reading), struct survey, link);
    bool is_complete = read_some(s);

    if (!is_complete)
        gs_list_push_back(&peers->reading, &s->link);
    if (!gs_list_empty(&peers->reading))
        gs_loop_arm(peers->loop, t, 1);
    if (is_complete)
        s->o.done(s->o.arg);
}

/* Orders the responses for parsing. Those of full nodes come first. Limited nodes follow, grouped
 * by the invite with which they joined, and the groups that have sent the fewest bytes come first.
 * So if a table of the caller fills up, the missing rows are those of the group that has sent the
 * most. */
static int
compare_order(const void *x, const void *y)
{
    const struct asked *a = *(struct asked *const *)x, *b = *(struct asked *const *)y;

    if (is_limited(a) != is_limited(b))
        return is_limited(a) ? 1 : -1;
    if (a->share->bytes != b->share->bytes)
        return a->share->bytes > b->share->bytes ? 1 : -1;
    return (a > b) - (a < b);
}

static void
on_arrived(struct gs_defer *d)
{
    struct survey *s = GS_CONTAINER(d, struct survey, arrived);
    bool is_small = s->bytes <= AT_ONCE_BYTES;

    if (!s->o.read || s->count == 0) {
        s->o.done(s->o.arg);
        return;
    }
    s->order = gs_arena_alloc(&s->arena, s->count * sizeof(struct asked *));
    for (size_t i = 0; i < s->count; i++)
        s->order[i] = &s->nodes[i];
    qsort(s->order, s->count, sizeof(struct asked *), compare_order);
    for (size_t i = 0; i < s->count; i++)
        charge(&s->nodes[i], -s->nodes[i].bytes);
    if (is_small && read_some(s)) {
        s->o.done(s->o.arg);
        return;
    }
    if (gs_list_empty(&s->peers->reading)) {
        gs_timer_init(&s->peers->read_turn, on_turn);
        gs_loop_arm(s->peers->loop, &s->peers->read_turn, 1);
    }
    gs_list_push_back(&s->peers->reading, &s->link);
}

/* ---- asking ---- */

struct candidate {
    const struct roster_node *node;
    struct gs_addr mesh;
    struct share *share;
    /* `rank` is 0 for a full node, and otherwise the node's number within its invite, from 1.
     * `index` is its position in the roster. */
    size_t rank, index;
};

struct candidates { /* a vector, as in vec.h */
    struct candidate *items;
    size_t count, cap;
};

/* Orders the nodes that could be asked. Full nodes come first. Limited nodes are grouped by the
 * invite with which they joined, and the first node of each group comes next, then the second, and
 * so on. So if not all nodes can be asked, each group gets the same number of places. */
static int
compare_ranks(const void *x, const void *y)
{
    const struct candidate *a = x, *b = y;

    if (a->rank != b->rank)
        return a->rank > b->rank ? 1 : -1;
    return (a->index > b->index) - (a->index < b->index);
}

static struct share *
share_of(struct survey *s, struct gs_map *shares, uint64_t invite)
{
    struct share *share = gs_map_find(shares, gs_slice(&invite, sizeof(invite)));

    if (!share) {
        share = gs_arena_zalloc(&s->arena, sizeof(*share));
        share->invite = invite;
        (void)gs_map_put(shares, gs_slice(&share->invite, sizeof(invite)), share);
    }
    return share;
}

static bool
is_wanted(const struct survey_options *o, const struct roster_node *r)
{
    if (o->asks == SURVEY_FULL && terms_are_limited(&r->terms))
        return false;
    if (o->only_own_site && r->is_in_other_site)
        return false;
    return !o->is_asked || o->is_asked(o->arg, r);
}

static void
list_candidates(struct survey *s, struct candidates *out)
{
    const struct roster_node *r;
    struct gs_map shares;

    gs_map_init(&shares, 0);
    for (size_t at = 0; roster_next(s->peers->members, &at, &r);) {
        struct candidate c = { r, .index = at };

        if (!gossip_is_live(r->state) || r->inbound.len == 0 || !is_wanted(&s->o, r) ||
            gs_addr_parse(&c.mesh, r->inbound, NULL) != GS_E_OK)
            continue;
        c.share = share_of(s, &shares, terms_share(&r->terms));
        c.rank = c.share->invite != 0 ? ++c.share->members : 0;
        *GS_VEC_PUSH(out) = c;
    }
    gs_map_fini(&shares);
    if (out->count > 0)
        qsort(out->items, out->count, sizeof(*out->items), compare_ranks);
}

static void
on_response(struct peer_query *c)
{
    struct survey *s = GS_CONTAINER(c, struct asked, call)->survey;

    GS_ASSERT(s->open > 0);
    if (--s->open == 0)
        gs_loop_defer(s->peers->loop, &s->arrived);
}

static void
ask(struct survey *s, struct asked *a, const struct candidate *c)
{
    *a = (struct asked){ .call = { .done = on_response,
                                   .grown = on_grown,
                                   .bytes_max = s->o.read ? PEER_QUERY_BYTES_MAX : 0,
                                   .invite = c->share->invite },
                         .survey = s,
                         .share = c->share,
                         .name = gs_arena_strdup(&s->arena, c->node->name),
                         .id = c->node->id };
    peer_query_ask(s->peers->calls, &a->call, &a->id, &c->mesh, gs_slice_str(s->o.path),
                   s->o.wait_ms);
}

struct survey *
survey_start(struct peers *peers, const struct survey_options *o)
{
    size_t nodes_max = o->nodes_max > 0 ? o->nodes_max : SURVEY_NODES_MAX;
    struct survey *s = gs_zalloc(sizeof(*s));
    struct candidates all = { NULL };

    s->peers = peers;
    s->o = *o;
    gs_arena_init(&s->arena, NULL, 0, 1024);
    s->o.path = gs_arena_strdup(&s->arena, gs_slice_str(o->path));
    gs_list_init(&s->link);
    gs_defer_init(&s->arrived, on_arrived);
    if (peers->calls && o->asks != SURVEY_NOBODY)
        list_candidates(s, &all);
    s->open = s->count = all.count < nodes_max ? all.count : nodes_max;
    s->unasked = all.count - s->count;
    s->nodes = gs_calloc(s->count + 1, sizeof(*s->nodes));
    for (size_t i = 0; i < s->count; i++)
        ask(s, &s->nodes[i], &all.items[i]);
    gs_free(all.items);
    if (s->count == 0)
        gs_loop_defer(peers->loop, &s->arrived);
    return s;
}

void
survey_free(struct survey *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->count; i++)
        peer_query_fini(&s->nodes[i].call);
    gs_defer_cancel(&s->arrived);
    if (gs_list_linked(&s->link)) {
        gs_list_remove(&s->link);
        if (gs_list_empty(&s->peers->reading))
            gs_loop_disarm(s->peers->loop, &s->peers->read_turn);
    }
    gs_arena_fini(&s->arena);
    gs_free(s->nodes);
    gs_free(s);
}

bool
survey_next(const struct survey *s, size_t *at, struct survey_answer *out)
{
    if (*at >= s->count)
        return false;
    *out = answer_of(&s->nodes[(*at)++]);
    return true;
}

size_t
survey_unasked(const struct survey *s)
{
    return s->unasked;
}
