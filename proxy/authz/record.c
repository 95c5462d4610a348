/* record.c - counts the calls that authorization has seen. Start reading at record_allowed().
 *
 * Each worker has a table with one record for each key. Building a key for every request would cost
 * too much, so a small cache leads straight from the endpoint and the caller to the record.
 *
 * Only the worker changes its table, so it looks records up and counts without a lock. It takes the
 * lock to add or remove records, and the control thread takes it to read them. */
#include "proxy/authz/record.h"

#include <gossamer/base/alloc.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/access.h>
#include <gossamer/limits/agents.h>
#include <gossamer/seen.h>

#include "proxy/agents/calls/call.h"
#include "proxy/agents/read/mcp_read.h"
#include "proxy/telemetry/breakdown.h"

#define CACHE_BITS 7
#define FIRST_SWEEP 64 /* records */
#define SWEEP_MS 1000  /* the least time between two sweeps of a full table */

enum source { VERIFIED, PLAINTEXT, UNIDENTIFIED, LOCAL };
static const char *const source_texts[] = { SEEN_FROM_VERIFIED, SEEN_FROM_PLAINTEXT,
                                            SEEN_FROM_UNIDENTIFIED, SEEN_FROM_LOCAL };

/* Anyone who can reach a node can make up addresses, or call every port of a pod. So such records
 * may fill only a part of the table, and leave the rest to the usual calls. */
enum share { SHARE_USUAL, SHARE_ADDRESSES, SHARE_POD_PORTS, SHARES };
static const size_t share_limits[] = { SEEN_RECORDS_MAX, SEEN_CLIENTS_MAX, SEEN_POD_PORTS_MAX };

struct record {
    _Atomic uint64_t allowed, refused, open;
    /* The counts that seen_take_counts() has reported, and when they last grew. They need the
     * lock. */
    uint64_t taken_allowed, taken_refused, changed_ms;
    struct seen_call call; /* its texts point into `key` */
    enum share share;
    size_t len;
    char key[];
};

/* A cached lookup. The address of an endpoint identifies it only within one snapshot. */
struct line {
    const struct endpoint *endpoint;
    uint64_t seq;
    uint64_t traits; /* see traits_of() */
    struct gs_addr client;
    struct record *record;
};

struct record_table {
    pthread_mutex_t lock;
    GS_VEC(struct record *) records;
    struct gs_map by_key;
    size_t in_share[SHARES], sweep_at;
    uint64_t swept_ms;
    struct gs_buf key, room; /* scratch space */
    struct line cache[1 << CACHE_BITS];
};

struct record_table *
record_table_new(uint64_t seed)
{
    struct record_table *t = gs_zalloc(sizeof(*t));

    (void)pthread_mutex_init(&t->lock, NULL);
    gs_map_init(&t->by_key, seed);
    gs_buf_init(&t->key, SEEN_KEY_BYTES_MAX);
    gs_buf_init(&t->room, SEEN_KEY_BYTES_MAX);
    t->sweep_at = FIRST_SWEEP;
    return t;
}

void
record_table_free(struct record_table *t)
{
    GS_VEC_EACH_POINTER(struct record, r, &t->records)
        gs_free(r);
    gs_free(t->records.items);
    gs_map_fini(&t->by_key);
    gs_buf_fini(&t->key);
    gs_buf_fini(&t->room);
    (void)pthread_mutex_destroy(&t->lock);
    gs_free(t);
}

/* ---- the table ---- */

/* A record that has counted calls stays for a while after the history has taken them. That limits
 * how many new keys a flood of callers can bring into the history. */
static bool
is_unused(const struct record *r, uint64_t now_ms)
{
    if (r->open > 0 || r->allowed != r->taken_allowed || r->refused != r->taken_refused)
        return false;
    return r->allowed + r->refused == 0 || r->changed_ms + SEEN_IDLE_MS <= now_ms;
}

static void
sweep(struct record_table *t, uint64_t now_ms)
{
    size_t kept = 0;

    (void)pthread_mutex_lock(&t->lock);
    GS_VEC_EACH_POINTER(struct record, r, &t->records) {
        if (!is_unused(r, now_ms)) {
            t->records.items[kept++] = r;
            continue;
        }
        (void)gs_map_remove(&t->by_key, gs_slice(r->key, r->len));
        t->in_share[r->share]--;
        gs_free(r);
    }
    t->records.count = kept;
    (void)pthread_mutex_unlock(&t->lock);
    memset(t->cache, 0, sizeof(t->cache));
    t->sweep_at = 2 * kept + FIRST_SWEEP;
    t->swept_ms = now_ms;
}

static bool
is_full(const struct record_table *t, enum share share)
{
    return t->records.count >= SEEN_RECORDS_MAX || t->in_share[share] >= share_limits[share];
}

/* Has the call gone to a port of a pod that no Service has? */
static bool
is_at_pod_port(const struct seen_call *c)
{
    struct gs_slice rest = c->texts[SEEN_SERVICE], ns, name;
    uint64_t port;

    return gs_slice_cut(&rest, '/', &ns) && gs_slice_cut(&rest, ':', &name) &&
           gs_slice_to_u64(rest, &port) && cluster_is_pod_service(name, (uint16_t)port);
}

static enum share
share_of(const struct seen_call *c)
{
    if (seen_is(c, SEEN_CALLER, STAT_OTHER))
        return SHARE_USUAL;
    if (!seen_is(c, SEEN_SOURCE, SEEN_FROM_VERIFIED))
        return SHARE_ADDRESSES;
    return is_at_pod_port(c) ? SHARE_POD_PORTS : SHARE_USUAL;
}

/* Finds or adds the record. It may free others, but none with an open call. If there is no room,
 * the result is a record that merges all such callers of the endpoint. */
static struct record *
get(struct worker *w, struct seen_call c)
{
    struct record_table *t = w->records;
    bool is_merged = seen_is(&c, SEEN_CALLER, STAT_OTHER);
    enum share share;
    struct record *r;
    bool is_valid;

    /* No limit applies to merged records, so their key has nothing that a caller can vary much. */
    if (is_merged)
        c.texts[SEEN_TOOL] = GS_SLICE("");
    if (is_merged && is_at_pod_port(&c))
        c.texts[SEEN_PORT] = GS_SLICE(STAT_OTHER);
    gs_buf_clear(&t->key);
    seen_put_key(&c, &t->key);
    if ((r = gs_map_find(&t->by_key, gs_buf_slice(&t->key))))
        return r;
    share = share_of(&c);
    if (t->records.count >= t->sweep_at ||
        (is_full(t, share) && w->loop->now_ms >= t->swept_ms + SWEEP_MS))
        sweep(t, w->loop->now_ms);
    if (!is_merged && (is_full(t, share) || !stat_is_label(c.texts[SEEN_CALLER]))) {
        c.texts[SEEN_CALLER] = GS_SLICE(STAT_OTHER);
        return get(w, c);
    }
    r = gs_zalloc(sizeof(*r) + t->key.len);
    r->len = t->key.len;
    r->share = share;
    memcpy(r->key, t->key.ptr, r->len);
    is_valid = seen_read_key(gs_slice(r->key, r->len), &r->call);
    GS_ASSERT(is_valid);
    (void)gs_map_put(&t->by_key, gs_slice(r->key, r->len), r);
    t->in_share[share]++;
    (void)pthread_mutex_lock(&t->lock);
    *GS_VEC_PUSH(&t->records) = r;
    (void)pthread_mutex_unlock(&t->lock);
    return r;
}

/* ---- the head ---- */

static enum source
source_of(const struct authz_source *from)
{
    if (from->principal.len > 0)
        return VERIFIED;
    if (from->is_on_node)
        return LOCAL;
    return from->unidentified ? UNIDENTIFIED : PLAINTEXT;
}

static const struct gs_slice methods[] = {
    { "GET", 3 },    { "POST", 4 },  { SEEN_TCP, 7 },  { "PUT", 3 },      { "HEAD", 4 },
    { "DELETE", 6 }, { "PATCH", 5 }, { "OPTIONS", 7 }, { STAT_OTHER, 5 },
};

static size_t
method_of(const struct head *h)
{
    size_t i = 0;

    while (i + 1 < GS_COUNT(methods) && !gs_slice_eq(h->method, methods[i]))
        i++;
    return i;
}

enum body { EMPTY, UNREAD, ARRIVING };
static const char *const body_texts[] = { SEEN_MCP_EMPTY, SEEN_MCP_UNREAD, SEEN_MCP_ARRIVING };

static enum body
body_of(const struct exchange *x)
{
    if (!head_has_body(&x->head) && x->head.upgrade.len == 0)
        return EMPTY;
    return x->call && x->call->step == CALL_IN_REQUEST ? ARRIVING : UNREAD;
}

/* One endpoint of a pod stands for all its ports. */
static uint16_t
port_of(const struct exchange *x, const struct endpoint *e)
{
    return e->local && x->route.original.family != 0 ? x->route.original.port : e->addr.port;
}

/* Returns the facts of a call as one number, apart from its endpoint and its caller. */
static uint64_t
traits_of(const struct exchange *x, const struct endpoint *e, const struct authz_source *from)
{
    return (uint64_t)port_of(x, e) << 16 | method_of(&x->head) << 8 | body_of(x) << 4 |
           source_of(from);
}

static struct record *
get_by_head(struct exchange *x, const struct endpoint *e, const struct authz_source *from)
{
    struct gs_buf *room = &x->worker->records->room;
    struct seen_call c = { .texts = { [SEEN_SOURCE] = gs_slice_str(source_texts[source_of(from)]),
                                      [SEEN_METHOD] = methods[method_of(&x->head)],
                                      [SEEN_BODY] = gs_slice_str(body_texts[body_of(x)]),
                                      [SEEN_CALLER] = from->principal } };
    char ip[GS_ADDR_TEXT];

    if (from->principal.len == 0 && from->addr.family != 0)
        c.texts[SEEN_CALLER] = gs_slice_str(gs_addr_ip_text(&from->addr, ip));
    gs_buf_clear(room);
    seen_set_endpoint(&c, e, port_of(x, e), room);
    return get(x->worker, c);
}

/* Principals differ mostly at their end, so the cache is indexed by their last bytes. A collision
 * costs only a lookup in the table. */
static struct record *
get_cached(struct exchange *x, const struct endpoint *e, const struct authz_source *from)
{
    struct worker *w = x->worker;
    struct gs_slice who = from->principal;
    uint64_t traits = traits_of(x, e, from), tail;
    struct record *r;
    struct line *l;

    memcpy(&tail,
           who.len >= sizeof(tail) ? who.ptr + who.len - sizeof(tail) : (const char *)from->addr.ip,
           sizeof(tail));
    l = &w->records
             ->cache[(tail + e->hash + traits) * UINT64_C(0x9e3779b97f4a7c15) >> (64 - CACHE_BITS)];
    if (x->root != w->root) /* e may be of either snapshot */
        return get_by_head(x, e, from);
    if (l->endpoint == e && l->seq == w->root->seq && l->traits == traits &&
        (who.len > 0 ? gs_slice_eq(who, l->record->call.texts[SEEN_CALLER])
                     : gs_addr_cmp_ip(&l->client, &from->addr) == 0))
        return l->record;
    r = get_by_head(x, e, from);
    *l = (struct line){ e, w->root->seq, traits, from->addr, r };
    return r;
}

/* ---- the body ---- */

static struct record *
get_with_body(struct exchange *x, const struct record *r, struct gs_slice body,
              struct gs_slice tool)
{
    struct seen_call c = r->call;
    bool is_usual = tool.len < STAT_MODEL_BYTES && stat_is_label(tool);

    c.texts[SEEN_BODY] = body;
    c.texts[SEEN_TOOL] = is_usual && seen_is(&c, SEEN_BODY, SEEN_MCP_TOOL) ? tool : GS_SLICE("");
    return get(x->worker, c);
}

static void
add_open(struct record *r, int by)
{
    atomic_store_explicit(
        &r->open, atomic_load_explicit(&r->open, memory_order_relaxed) + (uint64_t)(int64_t)by,
        memory_order_release);
}

/* Moves the open attempt to the record that has these facts about its body. */
static void
move(struct exchange *x, const char *body, struct gs_slice tool)
{
    struct record *r = get_with_body(x, x->attempt.record, gs_slice_str(body), tool);

    add_open(r, 1);
    add_open(x->attempt.record, -1);
    x->attempt.record = r;
}

static const char *
body_of_method(struct gs_slice method)
{
    static const char *const named[] = { SEEN_MCP_TOOL, SEEN_MCP_PROMPT, SEEN_MCP_RESOURCE };

    for (size_t i = 0; i < GS_COUNT(named); i++) {
        if (gs_slice_eq(method, gs_slice_str(named[i])))
            return named[i];
    }
    return SEEN_MCP_NAMELESS;
}

/* If a policy or a limit has read the body, this uses exactly what it has found. */
static bool
use_held_body(struct exchange *x)
{
    const struct mcp_call *c = x->head.mcp;

    if (!c || c->is_ignored || (c->unread & READS_MCP) || body_of(x) == EMPTY)
        return false;
    move(x, c->unreadable ? SEEN_MCP_UNREADABLE : body_of_method(c->values[MCP_METHOD]),
         c->values[MCP_NAME]);
    return true;
}

/* Without such a policy, no request is held to read its body. The method and the name then come
 * from the reader of the statistics, which accepts some malformed bodies that a policy would
 * not. */
static void
use_call(struct exchange *x)
{
    const struct protocol_request *r = &x->call->request;

    if (!r->is_complete || (r->method && r->method->protocol > PROTOCOL_A2A))
        move(x, SEEN_MCP_UNREAD, GS_SLICE_NONE); /* it is no JSON-RPC */
    else if (mcp_read_flaw(&x->head) ||
             GS_MAX(x->head.length, x->result.received) > MCP_BODY_BYTES_MAX)
        move(x, SEEN_MCP_UNREADABLE, GS_SLICE_NONE);
    else
        move(x, body_of_method(gs_slice_str(r->method ? r->method->name : "")),
             gs_slice_str(r->tool));
}

void
record_on_call(struct exchange *x)
{
    if (seen_is(&x->attempt.record->call, SEEN_BODY, SEEN_MCP_ARRIVING))
        use_call(x);
}

/* ---- attempts ---- */

void
record_allowed(struct exchange *x, const struct endpoint *e, const struct authz_source *from)
{
    GS_ASSERT(!x->attempt.record);
    x->attempt.record = get_cached(x, e, from);
    add_open(x->attempt.record, 1);
    if ((x->head.mcp || x->call) && !use_held_body(x) && body_of(x) == UNREAD && call_method(x))
        use_call(x);
}

/* Ends the attempt's open call, and returns the record under which to count it. A caller can invent
 * names of tools, so only a limited number of them gets into the history. */
static struct record *
end_call(struct exchange *x)
{
    struct record *r = x->attempt.record;

    if (r->call.texts[SEEN_TOOL].len > 0 &&
        !breakdown_has_room_for_tool(x, r->call.texts[SEEN_TOOL]))
        move(x, SEEN_MCP_TOOL, GS_SLICE_NONE);
    r = x->attempt.record;
    x->attempt.record = NULL;
    return r;
}

/* A connection that has carried no byte is no call. If a client of HTTP is slow to send its first
 * request, the node opens such a connection and then drops it, and the client would seem to need
 * TCP. */
void
record_end(struct exchange *x)
{
    struct record *r = end_call(x);

    if (!x->head.is_connect || x->result.status != 200 || x->result.received + x->result.sent > 0)
        stat_add(&r->allowed, 1);
    add_open(r, -1);
}

void
record_refused(struct exchange *x, const struct endpoint *e, const struct authz_source *from)
{
    struct record *r;

    record_allowed(x, e, from);
    r = end_call(x);
    stat_add(&r->refused, 1);
    add_open(r, -1);
}

/* ---- on the control thread ---- */

void
seen_take_counts(const struct proxy *p, uint64_t now_ms, seen_call_cb each, void *arg)
{
    for (uint32_t i = 0; p && i < p->opts.workers; i++) {
        struct record_table *t = p->workers[i]->records;

        (void)pthread_mutex_lock(&t->lock);
        GS_VEC_EACH_POINTER(struct record, r, &t->records) {
            struct seen_call c = r->call;

            c.allowed = r->allowed - r->taken_allowed;
            c.refused = r->refused - r->taken_refused;
            if (c.allowed + c.refused == 0)
                continue;
            r->taken_allowed += c.allowed;
            r->taken_refused += c.refused;
            r->changed_ms = now_ms;
            each(arg, &c);
        }
        (void)pthread_mutex_unlock(&t->lock);
    }
}

void
seen_each_open(const struct proxy *p, seen_call_cb each, void *arg)
{
    for (uint32_t i = 0; p && i < p->opts.workers; i++) {
        struct record_table *t = p->workers[i]->records;

        (void)pthread_mutex_lock(&t->lock);
        GS_VEC_EACH_POINTER(const struct record, r, &t->records) {
            struct seen_call c = r->call;

            if ((c.open = r->open) > 0)
                each(arg, &c);
        }
        (void)pthread_mutex_unlock(&t->lock);
    }
}
