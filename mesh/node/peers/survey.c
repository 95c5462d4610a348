/* survey.c - sends a request to all nodes, a window of them at a time. Start reading at advance().
 *
 *     waiting ──▶ asked ──▶ arrived ──▶ parsed piece by piece, and freed
 *        ▲          │
 *        └──────────┘ a full node's response does not fit now
 *
 * A full node keeps its place in the window until its response is parsed. The responses of limited
 * nodes have a quota of their own, and are parsed only when all others are. */
#include "mesh/node/peers/survey.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/http.h>

#include "mesh/node/peers/peer_query.h"
#include "mesh/node/peers/peers.h"
#include "mesh/node/peers/roster.h"

#define FULL_BYTES (SURVEY_BYTES_MAX - SURVEY_LIMITED_BYTES)
#define TOO_LATE "was left out, because the other nodes took too long"
#define TOO_MUCH "has sent more than fits into one response; ask for less, such as one service"
#define TOO_MUCH_HERE TOO_MUCH ", or raise proxy.buffer_mb"

/* The part of the survey's memory quota that one group of nodes uses. The limited nodes that
 * joined with the same invite form a group, and all full nodes form another. */
struct share {
    /* Identifies the group's invite, or is 0 for the full nodes. It comes from terms_share(). */
    uint64_t invite;
    size_t members, open; /* `open`: those that are being asked */
    /* The bytes of the group's responses that have arrived. Once the parsing of limited nodes
     * begins, it is instead the memory that their parsed data takes. */
    size_t bytes;
};

struct asked {
    struct peer_query call;
    struct survey *survey;
    struct share *share;
    size_t bytes; /* how much this response adds to share->bytes, until parsing begins */
    const char *name;
    struct gs_id id;
    struct gs_addr mesh;
    size_t rank;         /* 0 for a full node, and otherwise its number within its invite, from 1 */
    struct gs_list link; /* in survey.waiting or survey.arrived */
    enum { ASKED_OPEN, ASKED_POSTPONED, ASKED_DONE } state;
};

struct survey {
    struct peers *peers;
    struct survey_options o;
    struct gs_arena arena;
    struct asked *nodes;
    size_t count, unasked;
    /* The nodes that are still to be asked, and those whose responses are to be parsed. */
    struct gs_list waiting, arrived;
    size_t open, window;       /* how many nodes are in the window, and how many may be */
    size_t limited_bytes;      /* of the shares of all invites */
    size_t invite_max;         /* the quota of one invite, in bytes */
    uint64_t limited_until_ms; /* when the asking of limited nodes ends; 0: it has not begun */
    bool reads_limited;        /* all requests have ended, and all full nodes are parsed */
    struct gs_defer step;
    struct gs_timer deadline;
    struct gs_list link; /* in peers->reading */
    size_t at, cost;     /* the position in the first response of `arrived`, and its cost so far */
};

/* ---- the quota ---- */

static bool
is_limited(const struct asked *a)
{
    return a->share->invite != 0;
}

/* Any limited node can fill its quota, in several surveys at once, and buffer_mb does not count
 * that memory. In a container of 64 MiB, the usual quota would leave too little for traffic. */
static size_t
invite_max_of(const struct peers *peers)
{
    size_t part = ((size_t)peers->buffer_mb << 20) / 32;

    if (peers->buffer_mb == 0 || part > SURVEY_INVITE_BYTES)
        return SURVEY_INVITE_BYTES;
    return GS_MAX(part, SURVEY_INVITE_BYTES_MIN);
}

static const char *
why_too_much(const struct asked *a)
{
    return is_limited(a) && a->survey->invite_max < SURVEY_INVITE_BYTES ? TOO_MUCH_HERE : TOO_MUCH;
}

/* Adds `by` bytes to the quota that a's node has used. To give bytes back, pass a negated value:
 * the unsigned sums wrap around. */
static void
charge(struct asked *a, size_t by)
{
    a->share->bytes += by;
    a->survey->limited_bytes += is_limited(a) ? by : 0;
}

static bool
is_over_quota(const struct asked *a)
{
    const struct survey *s = a->survey;

    if (!is_limited(a))
        return a->share->bytes > FULL_BYTES;
    return a->share->bytes > s->invite_max ||
           s->limited_bytes > s->invite_max * (SURVEY_LIMITED_BYTES / SURVEY_INVITE_BYTES);
}

static void
recount(struct asked *a)
{
    size_t bytes = is_limited(a) ? a->call.body.len : a->call.body.cap;

    charge(a, bytes - a->bytes);
    a->bytes = bytes;
}

static bool
goes_before(const struct asked *a, const struct asked *b)
{
    return a->share == b->share ? a->bytes > b->bytes : a->share->bytes > b->share->bytes;
}

/* Called when more of a response has arrived. While the survey is over its memory quota, this
 * drops responses. Limited nodes are grouped by the invite with which they joined, and the largest
 * response of the group with the most bytes goes first. A full node is asked again later, and the
 * window shrinks. That ends, because a window of a few nodes always fits. */
static void
on_grown(struct peer_query *c)
{
    struct asked *grown = GS_CONTAINER(c, struct asked, call);
    struct survey *s = grown->survey;

    for (recount(grown); is_over_quota(grown);) {
        struct asked *victim = grown;

        for (struct asked *a = s->nodes; is_limited(grown) && a < s->nodes + s->count; a++) {
            if (is_limited(a) && goes_before(a, victim))
                victim = a;
        }
        GS_ASSERT(victim->bytes > 0);
        if (!is_limited(victim) && s->o.read) {
            victim->state = ASKED_POSTPONED;
            s->window--;
        }
        peer_query_drop(&victim->call, why_too_much(victim));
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
 * next response if this one has ended, is invalid or exceeds the quota. */
static size_t
read_piece(struct survey *s)
{
    struct asked *a = GS_LIST_ENTRY(s->arrived.next, struct asked, link);
    struct survey_answer answer = answer_of(a);
    size_t cost = 0;
    enum survey_piece piece = s->o.read(s->o.arg, &answer, &s->at, &cost);

    s->cost += cost;
    charge(a, is_limited(a) ? cost : 0);
    if (piece == SURVEY_PIECE && !is_over_quota(a) && s->cost <= SURVEY_BYTES_MAX)
        return cost;
    if (piece != SURVEY_END)
        peer_query_drop(&a->call,
                        piece == SURVEY_PIECE ? why_too_much(a) : "has sent an invalid response");
    gs_buf_fini(&a->call.body);
    recount(a);
    a->state = ASKED_DONE;
    gs_list_remove(&a->link);
    s->open -= !is_limited(a);
    s->at = s->cost = 0;
    return cost;
}

/* Parses a part of the responses of the first waiting survey. If some are left, advance() puts that
 * survey at the end of the queue. Only one survey runs in each turn of the loop, so that many
 * surveys at once do not add up to one long turn. */
static void
on_turn(struct gs_timer *t)
{
    struct peers *peers = GS_CONTAINER(t, struct peers, read_turn);
    struct survey *s = GS_LIST_ENTRY(gs_list_pop_front(&peers->reading), struct survey, link);

    for (size_t work = 0; !gs_list_empty(&s->arrived) && work < SURVEY_TURN_BYTES;)
        work += read_piece(s);
    if (!gs_list_empty(&peers->reading))
        gs_loop_arm(peers->loop, t, 1);
    gs_loop_defer(peers->loop, &s->step);
}

static void
read_later(struct survey *s)
{
    if (gs_list_empty(&s->peers->reading)) {
        gs_timer_init(&s->peers->read_turn, on_turn);
        gs_loop_arm(s->peers->loop, &s->peers->read_turn, 1);
    }
    if (!gs_list_linked(&s->link))
        gs_list_push_back(&s->peers->reading, &s->link);
}

static int
compare_order(const void *x, const void *y)
{
    const struct asked *a = *(struct asked *const *)x, *b = *(struct asked *const *)y;

    return GS_CMP(a->share->bytes, b->share->bytes) ?: GS_CMP(a, b);
}

/* Queues the responses of limited nodes for parsing. They are grouped by the invite with which the
 * nodes joined, and the groups that have sent the fewest bytes come first. So if a table of the
 * caller fills up, the missing rows are those of the group that has sent the most. */
static void
queue_limited(struct survey *s)
{
    struct asked **order = gs_arena_alloc(&s->arena, (s->count + 1) * sizeof(struct asked *));
    size_t count = 0;

    s->reads_limited = true;
    if (s->o.costs_time)
        s->invite_max = SURVEY_INVITE_BYTES;
    for (struct asked *a = s->nodes; a < s->nodes + s->count; a++) {
        if (a->state == ASKED_OPEN && a->call.status == 200)
            order[count++] = a;
    }
    qsort(order, count, sizeof(struct asked *), compare_order);
    for (size_t i = 0; i < count; i++) {
        charge(order[i], -order[i]->bytes);
        order[i]->bytes = 0;
        gs_list_push_back(&s->arrived, &order[i]->link);
    }
}

/* ---- asking ---- */

/* Orders the nodes that could be asked. Full nodes come first. Limited nodes are grouped by the
 * invite with which they joined, and the first node of each group comes next, then the second, and
 * so on. So if not all nodes can be asked, each group gets the same number of places. */
static int
compare_ranks(const void *x, const void *y)
{
    const struct asked *a = x, *b = y;

    return GS_CMP(a->rank, b->rank) ?: memcmp(&a->id, &b->id, sizeof(a->id));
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
on_response(struct peer_query *c)
{
    struct asked *a = GS_CONTAINER(c, struct asked, call);
    struct survey *s = a->survey;

    GS_ASSERT(s->open > 0);
    a->share->open--;
    if (c->status != 200)
        gs_buf_fini(&c->body);
    recount(a);
    if (a->state == ASKED_POSTPONED)
        gs_list_push_front(&s->waiting, &a->link);
    else if (c->status != 200 || !s->o.read)
        a->state = ASKED_DONE;
    if (a->state == ASKED_OPEN && !is_limited(a))
        gs_list_push_back(&s->arrived, &a->link);
    else
        s->open--;
    gs_loop_defer(s->peers->loop, &s->step);
}

/* Ends all work. The nodes that are left count as not having responded. */
static void
stop(struct survey *s)
{
    for (struct asked *a = s->nodes; a < s->nodes + s->count; a++) {
        peer_query_cancel(&a->call);
        if (a->state != ASKED_DONE && (a->state == ASKED_POSTPONED || !a->call.why[0]))
            peer_query_drop(&a->call, TOO_LATE);
    }
    gs_defer_cancel(&s->step);
    gs_loop_disarm(s->peers->loop, &s->deadline);
    if (gs_list_linked(&s->link)) {
        gs_list_remove(&s->link);
        if (gs_list_empty(&s->peers->reading))
            gs_loop_disarm(s->peers->loop, &s->peers->read_turn);
    }
}

static void
on_end(struct gs_timer *t)
{
    struct survey *s = GS_CONTAINER(t, struct survey, deadline);

    stop(s);
    s->o.done(s->o.arg);
}

/* Of the limited nodes, the next one is from the invite with the fewest open requests. Otherwise
 * the silent nodes of one invite would soon hold the whole window. */
static struct asked *
take_next(struct survey *s)
{
    struct asked *next = GS_LIST_ENTRY(s->waiting.next, struct asked, link);

    for (struct gs_list *n = next->link.next;
         is_limited(next) && next->share->open > 0 && n != &s->waiting; n = n->next) {
        struct asked *a = GS_LIST_ENTRY(n, struct asked, link);

        if (a->share->open < next->share->open)
            next = a;
    }
    gs_list_remove(&next->link);
    return next;
}

/* Fills the window, has the responses parsed, and ends the survey when nothing is left. */
static void
advance(struct gs_defer *d)
{
    struct survey *s = GS_CONTAINER(d, struct survey, step);
    uint64_t now_ms = s->peers->loop->now_ms;

    while (s->open < s->window && !gs_list_empty(&s->waiting)) {
        struct asked *a = take_next(s);

        if (is_limited(a) && s->limited_until_ms == 0)
            s->limited_until_ms = now_ms + SURVEY_LIMITED_MS;
        if (is_limited(a) && now_ms >= s->limited_until_ms)
            continue;
        a->state = ASKED_OPEN;
        s->open++;
        a->share->open++;
        a->call.post = gs_slice_str(s->o.is_post ? "{}" : "");
        peer_query_ask(s->peers->calls, &a->call, &a->id, &a->mesh, gs_slice_str(s->o.path),
                       s->o.wait_ms);
    }
    if (s->open == 0 && !s->reads_limited)
        queue_limited(s);
    if (!gs_list_empty(&s->arrived))
        read_later(s);
    else if (s->open == 0)
        on_end(&s->deadline);
}

static void
list_nodes(struct survey *s)
{
    bool asks = s->peers->calls && s->o.asks != SURVEY_NOBODY;
    const struct roster_node *r;
    GS_MAP_LOCAL(shares, 0);

    s->nodes = gs_calloc(asks ? roster_count_live(s->peers->members) + 1 : 1, sizeof(*s->nodes));
    for (size_t at = 0; asks && roster_next(s->peers->members, &at, &r);) {
        struct asked *a = &s->nodes[s->count];

        if (!gossip_is_live(r->state) || r->inbound.len == 0 || !is_wanted(&s->o, r) ||
            gs_addr_parse(&a->mesh, r->inbound, NULL) != GS_E_OK)
            continue;
        a->call = (struct peer_query){ .done = on_response,
                                       .grown = on_grown,
                                       .bytes_max = s->o.read ? PEER_QUERY_BYTES_MAX : 0,
                                       .invite = terms_share(&r->terms) };
        a->survey = s;
        a->share = share_of(s, &shares, a->call.invite);
        a->name = gs_arena_strdup(&s->arena, r->name);
        a->id = r->id;
        a->rank = is_limited(a) ? ++a->share->members : 0;
        s->count++;
    }
    qsort(s->nodes, s->count, sizeof(*s->nodes), compare_ranks);
}

struct survey *
survey_start(struct peers *peers, const struct survey_options *o)
{
    size_t usual_max = o->read ? SURVEY_NODES_MAX : SURVEY_AT_ONCE_MAX;
    size_t nodes_max = o->nodes_max > 0 ? o->nodes_max : usual_max;
    struct survey *s = gs_zalloc(sizeof(*s));

    s->peers = peers;
    s->o = *o;
    s->invite_max = invite_max_of(peers);
    gs_arena_init(&s->arena, NULL, 0, 1024);
    s->o.path = gs_arena_strdup(&s->arena, gs_slice_str(o->path));
    gs_list_init(&s->link);
    gs_list_init(&s->waiting);
    gs_list_init(&s->arrived);
    gs_defer_init(&s->step, advance);
    gs_timer_init(&s->deadline, on_end);
    s->window = o->read ? SURVEY_WINDOW : SURVEY_AT_ONCE_MAX;
    list_nodes(s);
    s->unasked = s->count > nodes_max ? s->count - nodes_max : 0;
    s->count -= s->unasked;
    for (size_t i = 0; i < s->count; i++)
        gs_list_push_back(&s->waiting, &s->nodes[i].link);
    gs_loop_arm(peers->loop, &s->deadline, o->limit_ms ?: SURVEY_MS);
    gs_loop_defer(peers->loop, &s->step);
    return s;
}

void
survey_free(struct survey *s)
{
    if (!s)
        return;
    stop(s);
    for (size_t i = 0; i < s->count; i++)
        peer_query_fini(&s->nodes[i].call);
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

void
survey_put_missing(struct json_out *j, struct gs_slice node, const char *why)
{
    json_obj(j);
    json_kslice(j, "node", node);
    json_kstr(j, "why", why);
    json_obj_end(j);
}

void
survey_put_failed(const struct survey *s, struct json_out *j)
{
    struct survey_answer a;

    for (size_t at = 0; s && survey_next(s, &at, &a);) {
        if (a.status != 200)
            survey_put_missing(j, a.node, a.why);
    }
}
