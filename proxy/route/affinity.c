/* affinity.c - sends related requests to one endpoint. When an MCP server starts a session "ID",
 * the node appends a tag with the endpoint's hash, so the client sees "ID.gs0123456789abcdef". Any
 * node can then route the client's next request by the tag, and removes it for the server. The tag
 * only chooses among endpoints that the rule allows, so it needs no signature. */
#include "proxy/route/affinity.h"

#include <inttypes.h>

#include <gossamer/base/clock.h>
#include <gossamer/judgement.h>
#include <gossamer/route.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/services.h>

#include "proxy/exchange/origin.h"

#define TAG_PREFIX ".gs"
#define TAG_BYTES (sizeof(TAG_PREFIX) - 1 + AFFINITY_DIGITS)
#define PARAMETER "gossamer-session="
#define PARAMETER_BYTES (1 + sizeof(PARAMETER) - 1 + AFFINITY_DIGITS) /* with its '?' or '&' */
#define ANNOUNCEMENT_BYTES_MAX 4096
#define URL_BYTES_MAX 1024 /* a longer URL gets no tag */
#define COOKIE_DRAWS_MAX 2000

struct announcement {
    uint64_t tag;
    struct origin_url server;
    size_t bytes;
    char line[sizeof("event:endpoint")]; /* the start of the current line, without spaces */
    size_t len;
    bool is_named;
    char *url; /* the URL, which is held back until it is complete; NULL before it begins */
    size_t url_len;
};

/* ---- MCP sessions ---- */

static struct field *
find_session(const struct head *h)
{
    for (size_t i = 0; h->has_mcp_session && i < h->count; i++) {
        if (h->fields[i].id == FIELD_MCP_SESSION)
            return &h->fields[i];
    }
    return NULL;
}

/* Returns the tag at the end of `text`, if it follows `prefix`. Otherwise returns 0. */
static uint64_t
tag_behind(struct gs_slice text, struct gs_slice prefix)
{
    uint64_t tag = 0;

    if (text.len <= prefix.len + AFFINITY_DIGITS ||
        !gs_slice_ends(gs_slice_head(text, text.len - AFFINITY_DIGITS), prefix))
        return 0;
    for (size_t i = text.len - AFFINITY_DIGITS; i < text.len; i++) {
        ptrdiff_t digit = gs_slice_find(GS_SLICE("0123456789abcdef"), text.ptr[i]);

        if (digit < 0)
            return 0;
        tag = tag << 4 | (uint64_t)digit;
    }
    return tag;
}

static uint64_t
tag_of(const struct field *f)
{
    return f ? tag_behind(f->value, GS_SLICE(TAG_PREFIX)) : 0;
}

/* Returns the session tag in the query, or 0. Only the last parameter of the query can be a tag.
 * Text before the '?' belongs to the server's path, even if it looks like a tag. */
static uint64_t
tag_of_query(const struct head *h)
{
    ptrdiff_t query = gs_slice_find(h->path, '?');

    if (query < 0 || h->idempotent)
        return 0;
    return tag_behind(h->path, (size_t)query + PARAMETER_BYTES == h->path.len
                                   ? GS_SLICE("?" PARAMETER)
                                   : GS_SLICE("&" PARAMETER));
}

uint64_t
route_take_session(struct head *h)
{
    struct field *session = find_session(h);
    uint64_t tag = tag_of(session);

    /* Remove the tag, and then any blanks before it, because a server would ignore blanks at the
     * end of the id. */
    if (tag != 0)
        session->value =
            gs_slice_trim(gs_slice_head(session->value, session->value.len - TAG_BYTES));
    else if ((tag = tag_of_query(h)) != 0)
        h->path.len -= PARAMETER_BYTES;
    return tag;
}

uint64_t
affinity_session_key(const struct head *h)
{
    const struct field *session = find_session(h);
    struct gs_slice id = session ? session->value : h->path;

    return gs_hash(id.ptr, id.len, 0) | 1;
}

/* Reads the next byte of the response. Returns true if it is the first byte of the URL in the event
 * "endpoint". Sets x->affinity.announcement to NULL if the first line of data is something else. */
static bool
find_url(struct exchange *x, char c)
{
    struct announcement *a = x->affinity.announcement;
    struct gs_slice line = gs_slice(a->line, a->len);
    bool is_data = gs_slice_eq(line, GS_SLICE("data:"));

    if (++a->bytes > ANNOUNCEMENT_BYTES_MAX || (is_data && !a->is_named)) {
        x->affinity.announcement = NULL;
    } else if (is_data) {
        return c != ' ';
    } else if (c == '\r' || c == '\n') {
        a->is_named = a->is_named || gs_slice_eq(line, GS_SLICE("event:endpoint"));
        a->len = 0;
    } else if (c != ' ' && a->len < sizeof(a->line)) {
        a->line[a->len++] = c;
    }
    return false;
}

/* Returns the URL that an MCP server has announced for the client's messages, with the session tag
 * added. The client must send those messages through the node, so the server's address is removed.
 * So is a target's base path, which the node adds again when it forwards them. */
static struct gs_slice
url_for_client(const struct announcement *a, struct gs_arena *arena)
{
    struct gs_slice url = gs_slice(a->url, a->url_len);
    bool lacks_slash = origin_take_url(&a->server, &url) && !gs_slice_starts(url, GS_SLICE("/"));

    return GS_ARENA_SLICE(arena, "%s%.*s%c" PARAMETER "%016" PRIx64, lacks_slash ? "/" : "",
                          GS_SLICE_FMT(url), gs_slice_find(url, '?') >= 0 ? '&' : '?', a->tag);
}

struct gs_slice
affinity_on_data(struct exchange *x, struct gs_slice bytes)
{
    struct announcement *a = x->affinity.announcement;
    size_t at = 0;

    for (; !a->url && at < bytes.len; at++) {
        if (find_url(x, bytes.ptr[at])) {
            a->url = gs_arena_bytes(&x->arena, URL_BYTES_MAX);
            break;
        }
        if (!x->affinity.announcement)
            return bytes;
    }
    if (!a->url)
        return bytes;
    if (at > 0)
        side_data(x->downstream, gs_slice_head(bytes, at));
    while (at < bytes.len && a->url_len < URL_BYTES_MAX && !strchr("\r\n\"#", bytes.ptr[at]))
        a->url[a->url_len++] = bytes.ptr[at++];
    if (at == bytes.len)
        return GS_SLICE_NONE;
    x->affinity.announcement = NULL;
    if (a->url_len > 0)
        side_data(x->downstream, bytes.ptr[at] == '\r' || bytes.ptr[at] == '\n'
                                     ? url_for_client(a, &x->arena)
                                     : gs_slice(a->url, a->url_len));
    return gs_slice_from(bytes, at);
}

/* ---- for how long a session stays ----
 *
 * Suppose that a server stops in good order. It first fails its health check or its readiness
 * probe, and then serves its sessions for a while. Any other instance could only respond with 404.
 * But a server that has crashed or hangs fails the same check, and its clients need that 404 to
 * start a new session. So a failed check does not decide, but the lack of any response does.
 *
 * Calls to a frozen server stay open, just like long calls to one that works. The two differ only
 * in whether they respond to their health check, so the instance's node publishes that. */

/* An instance that becomes healthy again has responded to its health check. */
static uint64_t
responded_ms(struct trackers *t, const struct endpoint *e)
{
    uint64_t headers_ms = trackers_at(t, e->tracker)->succeeded_ms;
    uint64_t answer_ms = trackers_evidence(t, e->tracker)->answered_ms;

    return GS_MAX(GS_MAX(headers_ms, answer_ms), e->healthy_since_ms);
}

/* Suppose that all servers lose their database. Their calls then fail like those of a dead server,
 * but each still has its sessions, and may recover a few seconds after the first one. A peer
 * that gets few calls shows the outage before its share of failures does: its last call has failed,
 * and it has not responded since e fell silent. */
static bool
shares_outage(const struct exchange *x, const struct subset *s, const struct endpoint *e,
              uint64_t silent_since_ms)
{
    struct trackers *t = x->worker->root->trackers;

    for (uint32_t i = 0; !s->panic && i < s->count; i++) {
        const struct endpoint *peer = s->endpoints[i];
        bool has_stopped =
            trackers_at(t, peer->tracker)->faults != 0 && responded_ms(t, peer) < silent_since_ms;

        if (peer->hash != e->hash && !has_stopped &&
            judgement_shares(x->worker->root, peer, x->worker->loop->now_ms).failing <
                JUDGEMENT_BAD)
            return false;
    }
    return true;
}

/* A healthy server can take longer for a call than its caller waits, or drop one connection. So the
 * wait for a response proves nothing, and the silence begins only when the first call has failed.
 * It must be confirmed by a call that was sent after that. The wait for a connect does count. */
void
affinity_on_no_response(const struct exchange *x, const struct subset *s, const struct endpoint *e,
                        enum reason r)
{
    struct trackers *t = x->worker->root->trackers;
    struct tracker_evidence *evidence = trackers_evidence(t, e->tracker);
    uint64_t now_ms = x->worker->loop->now_ms, last_ms = responded_ms(t, e);
    uint64_t started_ms = x->attempt.started_ns / 1000000;
    bool is_connect = r == REASON_CONNECT_REFUSED || r == REASON_CONNECT_TIMEOUT;
    /* For another node's instance, a connect that has timed out arrives here as a refusal. */
    bool has_refused =
        r == REASON_CONNECT_REFUSED && x->attempt.node_reason != REASON_CONNECT_TIMEOUT;

    if (evidence->silent_since_ms < last_ms || evidence->silent_since_ms == 0)
        evidence->silent_since_ms = is_connect ? GS_MAX(started_ms, last_ms) : now_ms;
    if (!is_connect && s && shares_outage(x, s, e, evidence->silent_since_ms)) {
        evidence->silent_since_ms = 0;
        return;
    }
    if (!is_connect && started_ms < evidence->silent_since_ms)
        return;
    if (has_refused || now_ms >= evidence->silent_since_ms + STREAM_DEAD_MS)
        evidence->given_up_ms = now_ms;
}

/* Health checks that ask a shared database time out at all servers while it hangs. If even the
 * healthy ones have only just returned, a server whose check still times out may be next. */
static bool
is_recovering(const struct subset *s)
{
    uint64_t now_ms = gs_clock_ns() / 1000000;

    return s->count > 0 && !s->panic &&
           !GS_ANY(i, s->count, s->endpoints[i]->healthy_since_ms + STREAM_DEAD_MS <= now_ms);
}

bool
affinity_is_given_up(const struct snapshot *root, const struct subset *s, const struct endpoint *e)
{
    struct trackers *t = root->trackers;

    return tracker_reach(trackers_at(t, e->tracker)) == TRACKER_GONE ||
           (e->found_silent_ms >= responded_ms(t, e) + STREAM_DEAD_MS && !is_recovering(s)) ||
           trackers_evidence(t, e->tracker)->given_up_ms > responded_ms(t, e);
}

bool
affinity_may_respond(const struct snapshot *root, const struct subset *s, const struct endpoint *e)
{
    return e->tier == TIER_HEALTHY || e->tier == TIER_DRAINING || !affinity_is_given_up(root, s, e);
}

bool
affinity_is_at_home(const struct exchange *x)
{
    return x->affinity.session != 0 && x->affinity.session == x->attempt.endpoint->hash;
}

const struct endpoint *
affinity_endpoint(const struct snapshot *root, const struct subset *s, uint64_t session)
{
    for (uint32_t i = 0; i < s->count; i++) {
        if (s->endpoints[i]->hash == session)
            return s->endpoints[i];
    }
    for (uint32_t i = 0; i < s->other_count; i++) {
        const struct endpoint *e = s->others[i];

        if (e->hash != session || !affinity_may_respond(root, s, e))
            continue;
        if (e->excluded == EXCLUDE_NONE && !(e->maintenance && e->maintenance->closed))
            return e;
    }
    return NULL;
}

const struct route_backend *
affinity_backend(const struct snapshot *s, const struct route_rule *r, uint64_t session)
{
    for (uint32_t i = 0; i < r->backend_count; i++) {
        const struct route_backend *b = &r->backends[i];
        const struct service *to = snapshot_service(s, b->service);

        /* After a rollback, a session on the canary moves to the stable version. The server there
         * does not have that session, so the client starts another. */
        if (r->rollout && r->rollout->is_rolled_back && i == r->rollout->backends[ROLLOUT_CANARY])
            continue;
        if (to && b->subset < to->subset_count &&
            affinity_endpoint(s, &to->subsets[b->subset], session))
            return b;
    }
    return NULL;
}

/* ---- keys of the consistent hash; all nodes compute the same ones ---- */

static uint64_t
key_of(struct gs_slice value)
{
    return value.len > 0 ? gs_hash(value.ptr, value.len, 0) : 0;
}

static struct gs_slice
find_cookie(const struct head *h, struct gs_slice name)
{
    struct gs_slice rest, pair, key;

    for (size_t at = 0; route_value(h, GS_SLICE("cookie"), &at, &rest);) {
        while (gs_slice_cut(&rest, ';', &pair)) {
            if (gs_slice_cut(&pair, '=', &key) && pair.ptr && gs_slice_eq(gs_slice_trim(key), name))
                return gs_slice_trim(pair);
        }
    }
    return GS_SLICE_NONE;
}

/* Picks a weighted backend by the hash key instead of at random. When the weights change, for
 * example in a rollout, a backend that only gains weight from the others keeps all the keys that it
 * had. The key is hashed once more, so that this choice is independent of the choice of an
 * endpoint, which uses the same key. */
const struct route_backend *
affinity_backend_of_key(const struct route_rule *r, uint64_t key)
{
    uint64_t at =
        (uint64_t)((unsigned __int128)gs_hash(&key, sizeof(key), 1) * r->weight_total >> 64);
    const struct route_backend *b = r->backends;

    for (; at >= b->weight; b++)
        at -= b->weight;
    return b;
}

/* Creates an affinity cookie and returns its hash key. The rule's weights have already chosen a
 * backend for this request, and later requests with the cookie must go there too. So random values
 * are drawn until one hashes to that backend. */
static uint64_t
new_cookie(struct exchange *x, const struct hash_policy *p)
{
    const struct route_rule *r = x->route.rule;
    char value[AFFINITY_DIGITS];
    unsigned draws = 0;

    do
        gs_rng_hex(&x->worker->loop->rng, value, sizeof(value));
    while (r && r->backend_count > 1 && ++draws < COOKIE_DRAWS_MAX &&
           affinity_backend_of_key(r, key_of(gs_slice(value, sizeof(value)))) != x->route.backend);
    x->affinity.cookie = gs_arena_printf(&x->arena, "%.*s=%.*s%s", GS_SLICE_FMT(p->name),
                                         AFFINITY_DIGITS, value, p->cookie_attributes);
    return key_of(gs_slice(value, sizeof(value)));
}

/* Hashes the client's address. A loopback address is the same on every machine, so then the node's
 * id is included. */
static uint64_t
key_of_source(const struct worker *w, struct side *downstream)
{
    const struct gs_id *node = &w->opts->id;
    struct conn *client = side_conn(downstream);
    struct gs_addr from = client ? conn_peer(client) : (struct gs_addr){ 0 };

    return gs_hash(from.ip, from.family == 4 ? 4 : sizeof(from.ip),
                   gs_addr_is_loopback(&from) ? gs_hash(node, sizeof(*node), 0) : 0);
}

static uint64_t
key_of_request(const struct worker *w, const struct head *h, struct side *client,
               const struct hash_policy *p)
{
    struct gs_slice value;
    size_t at = 0;

    switch (p->source) {
    case HASH_NONE:
        return 0;
    case HASH_FIELD:
        return route_value(h, p->name, &at, &value) ? key_of(value) : 0;
    case HASH_COOKIE:
        return key_of(find_cookie(h, p->name));
    case HASH_SOURCE:
        return key_of_source(w, client);
    }
    GS_UNREACHABLE("source of a hash");
}

/* Returns the hash key by which the rule chooses a backend, or 0. It is taken from the first
 * backend whose subset gives the request a key. Subsets with sessionAffinity are skipped, because
 * that setting belongs to one Service and must not affect the weights between Services. */
uint64_t
affinity_rule_key(struct worker *w, const struct route_query *q, const struct route_rule *r,
                  struct side *client)
{
    for (const struct route_backend *b = r->backends; b < r->backends + r->backend_count; b++) {
        const struct service *to = snapshot_service(q->root, b->service);
        const struct subset *s = to && b->subset < to->subset_count
                                     ? route_subset_for(&to->subsets[b->subset], q->from)
                                     : NULL;
        uint64_t key = s && s->balance && !s->is_sticky
                           ? key_of_request(w, q->head, client, &s->balance->hash)
                           : 0;

        if (key != 0)
            return key;
    }
    return 0;
}

/* ---- sessionAffinity of Kubernetes ----
 *
 * A hash alone would move clients when an endpoint is added. So a table remembers each choice, with
 * half of the client's hash and half of the endpoint's in one word. A collision replaces it. */

static uint64_t
client_hash(const struct exchange *x)
{
    /* Hash the service's name, not its id, because a take-over changes all ids. */
    const struct service *s = x->route.service;

    return gs_hash(s->name.ptr, s->name.len,
                   gs_hash(s->ns.ptr, s->ns.len, x->affinity.key + s->port));
}

const struct endpoint *
affinity_recall(const struct exchange *x)
{
    const struct subset *s = x->route.subset;
    uint64_t client = client_hash(x);
    uint64_t word = atomic_load(&x->worker->proxy->sticky[client % STICKY_CLIENTS_MAX]);

    for (uint32_t i = 0; word >> 32 == client >> 32 && i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];
        const struct tracker *tracker = worker_tracker(x->worker, e);

        if ((uint32_t)e->hash == (uint32_t)word && !tried_has(&x->retries.tried, e) &&
            !outlier_is_ejected(tracker) && !tracker_is_out_of_reach(tracker, true))
            return e;
    }
    return NULL;
}

void
affinity_remember(const struct exchange *x)
{
    uint64_t client = client_hash(x);

    atomic_store(&x->worker->proxy->sticky[client % STICKY_CLIENTS_MAX],
                 client >> 32 << 32 | (uint32_t)x->attempt.endpoint->hash);
}

void
affinity_on_request(struct exchange *x)
{
    const struct hash_policy *hash = &x->route.subset->balance->hash;

    x->affinity.key = key_of_request(x->worker, &x->head, x->downstream, hash);
    if (x->affinity.key == 0 && hash->source == HASH_COOKIE && hash->cookie_attributes)
        x->affinity.key = new_cookie(x, hash);
    x->retries.tried.is_bound = x->affinity.key != 0;
}

static bool
may_announce(const struct exchange *x, const struct head *h)
{
    const struct field *type;

    if (h->status != 200 || h->framing < FRAMING_CHUNKED || !x->head.idempotent)
        return false;
    type = head_find(h, GS_SLICE("content-type"));
    return type && gs_slice_starts(type->value, GS_SLICE("text/event-stream"));
}

void
affinity_on_response(struct exchange *x, struct head *h)
{
    struct field *session = find_session(h);

    if (may_announce(x, h)) {
        x->affinity.announcement = gs_arena_zalloc(&x->arena, sizeof(struct announcement));
        x->affinity.announcement->tag = x->attempt.endpoint->hash;
        x->affinity.announcement->server = origin_url(x);
    }
    if (session && session->value.len > 0)
        session->value = GS_ARENA_SLICE(&x->arena, "%.*s" TAG_PREFIX "%016" PRIx64,
                                        GS_SLICE_FMT(session->value), x->attempt.endpoint->hash);
    if (x->affinity.cookie) {
        head_keep(h, &x->arena);
        h->fields[h->count++] = (struct field){ .name = GS_SLICE("set-cookie"),
                                                .value = gs_slice_str(x->affinity.cookie) };
    }
}
