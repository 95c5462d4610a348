/* client.c - sends one request on its own connection, from the machine of the node. */
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/stream.h>

#include "tests/sim/path/mesh.h"
#include "tests/sim/path/message.h"
#include "tests/sim/path/translator.h"

struct client {
    struct mesh *mesh;
    struct call *call;
    struct gs_loop *loop;
    struct stream *stream;
    struct ask ask;
    struct gs_timer leaves, goes_on;
    uint64_t trickled; /* bytes */
    struct gs_defer deferred_free;
    struct message response;
};

static void
note_response(struct client *k)
{
    struct call *c = k->call;
    struct gs_slice why = message_field(&k->response, "proxy-status");

    c->status = k->response.status;
    c->grpc_status = k->response.grpc_status + message_number(&k->response, "grpc-status");
    k->mesh->last_response = k->response;
    if (message_number(&k->response, "x-call") > 0)
        return; /* the header may also be from an instance: ignore it */
    (void)snprintf(c->proxy_status, sizeof(c->proxy_status), "%.*s", GS_SLICE_FMT(why));
}

/* The oracles that read the response. */
static void
check_response(struct client *k)
{
    struct call *c = k->call;
    const struct message *r = &k->response;
    uint64_t number = message_number(r, "x-arrival");
    const struct arrival *a = number > 0 && number <= c->arrived ? &c->arrivals[number - 1] : NULL;

    if (c->proxy_status[0] || (k->mesh->setup.actions && k->mesh->setup.actions->status > 0))
        return; /* it is not from an instance */
    if (message_number(r, "x-call") != c->id || !a) {
        mesh_fail(k->mesh, PATH_CROSSED, "request %llu got the response of %llu",
                  (unsigned long long)c->id, (unsigned long long)message_number(r, "x-call"));
        return;
    }
    if (!a->answered || r->length != a->length || r->status != a->status ||
        (r->spoilt && !a->is_text))
        mesh_fail(k->mesh, PATH_TRUNCATED,
                  "request %llu got %llu bytes%s, as if they were all %llu%s",
                  (unsigned long long)c->id, (unsigned long long)r->length,
                  r->spoilt ? " of another one" : "", (unsigned long long)a->length,
                  a->answered ? "" : ", of which some were not sent");
}

static void
ask_next(void *subject, uint64_t unused)
{
    struct load *l = subject;
    struct ask a = { NULL };

    (void)unused;
    l->thinking--;
    if (l->left == 0)
        return;
    l->left--;
    l->pick(l->mesh, &a);
    ask_start(l->mesh, &a)->load = l;
}

static void
think(struct load *l)
{
    l->thinking++;
    machines_at(machines.now_ns + gs_rng_next(&l->mesh->rng) % (l->think_ns + 1), ask_next, l, 0);
}

static void
call_over(struct mesh *m, struct call *c)
{
    c->over = true;
    c->over_ns = machines.now_ns;
    m->calls_open--;
    if (c->load && c->load->left > 0)
        think(c->load);
}

static void
finish(struct client *k)
{
    struct call *c = k->call;

    if (c->over)
        return;
    call_over(k->mesh, c);
    c->cut = k->response.state != MESSAGE_WHOLE;
    if (k->response.state > MESSAGE_HEAD)
        note_response(k);
    if (!c->cut)
        check_response(k);
    machine_trace(loop_machine(k->loop), NULL, c->cut ? "cut off" : "response", c->id, c->status);
    call_judge(k->mesh, c);
    stream_close(k->stream);
}

/* ---- the request ---- */

static void
send_part(struct stream *s, const struct call *c, uint64_t from, uint64_t to)
{
    char body[4096];

    for (uint64_t at = from; at < to;) {
        size_t n = to - at < sizeof(body) ? (size_t)(to - at) : sizeof(body);
        char size[16];

        if (c->text)
            memcpy(body, c->text + at, n);
        else
            body_fill(body, n, c->id * 8, at);
        (void)snprintf(size, sizeof(size), "%zx\r\n", n);
        if (c->chunked)
            stream_write_slice(s, gs_slice_str(size));
        stream_write_slice(s, gs_slice(body, n));
        if (c->chunked)
            stream_write_slice(s, GS_SLICE("\r\n"));
        at += n;
    }
}

static void
send_rest(struct client *k, uint64_t from)
{
    char end[64];

    send_part(k->stream, k->call, from, k->call->body);
    (void)snprintf(end, sizeof(end), "0\r\nx-sum: %llu\r\n\r\n", (unsigned long long)k->call->id);
    if (k->call->chunked)
        stream_write_slice(k->stream, gs_slice_str(end));
}

static void
on_goes_on(struct gs_timer *t)
{
    struct client *k = GS_CONTAINER(t, struct client, goes_on);
    uint64_t sent = k->call->body / 2 + k->trickled;

    if (k->stream->closing)
        return;
    if (!k->ask.trickles || sent + 1 >= k->call->body) {
        send_rest(k, sent);
        return;
    }
    send_part(k->stream, k->call, sent, sent + 1);
    k->trickled++;
    gs_loop_arm(k->loop, &k->goes_on, k->ask.pauses_ms);
}

static void
send_body(struct client *k)
{
    if (k->ask.pauses_ms == 0) {
        send_rest(k, 0);
        return;
    }
    send_part(k->stream, k->call, 0, k->call->body / 2);
    gs_loop_arm(k->loop, &k->goes_on, k->ask.pauses_ms);
}

/* ---- the response ---- */

static size_t
on_room(void *sink)
{
    (void)sink;
    return LOOP_SCRATCH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct client *k = sink;
    size_t used = message_feed(&k->response, bytes);

    if (k->ask.expects && k->response.interim > 0) {
        k->ask.expects = false;
        send_body(k);
    }
    if (k->response.state >= MESSAGE_WHOLE) {
        if (used < bytes.len)
            mesh_fail(k->mesh, PATH_CROSSED, "more than one response to a request");
        finish(k);
    }
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct client *k = sink;

    if (how == STREAM_EOF)
        message_ended(&k->response);
    finish(k);
}

static void
on_drained(void *sink)
{
    (void)sink;
}

static uint32_t
count_mirrors(const struct node *n)
{
    const struct snapshot *s = n->hub ? snapshot_current(n->hub) : NULL;
    const struct virtual_host *v = s && s->vhost_count > 0 ? s->vhosts[0] : NULL;
    const struct route_actions *a = v && v->table_count > 0 ? v->tables[0].rules[0].actions : NULL;

    return a ? a->mirror_count : 0;
}

static void
on_connected(void *sink)
{
    struct client *k = sink;
    const struct call *c = k->call;
    char framing[128] = "";
    char head[2048];

    k->call->counts = 1 + count_mirrors(c->node);
    if (c->chunked)
        (void)snprintf(framing, sizeof(framing),
                       "transfer-encoding: chunked\r\ntrailer: x-sum\r\n");
    else if (c->body > 0 || strcmp(c->method, "POST") == 0)
        (void)snprintf(framing, sizeof(framing), "content-length: %llu\r\n",
                       (unsigned long long)c->body);
    (void)snprintf(
        head, sizeof(head), "%s %s HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n%s%s%s\r\n",
        c->method, k->ask.path ? k->ask.path : "/call", (unsigned long long)c->id, framing,
        k->ask.fields ? k->ask.fields : "", k->ask.expects ? "expect: 100-continue\r\n" : "");
    stream_write_slice(k->stream, gs_slice_str(head));
    if (!k->ask.expects)
        send_body(k);
}

static void
do_free(struct gs_defer *g)
{
    gs_free(GS_CONTAINER(g, struct client, deferred_free));
}

static void
on_closed(void *sink)
{
    struct client *k = sink;

    gs_loop_disarm(k->loop, &k->leaves);
    gs_loop_disarm(k->loop, &k->goes_on);
    gs_loop_free_later(k->loop, &k->deferred_free, do_free);
}

static const struct stream_sink_ops caller_ops = { on_room,    on_data,      on_ended,
                                                   on_drained, on_connected, on_closed };

static void
on_leaves(struct gs_timer *t)
{
    struct client *k = GS_CONTAINER(t, struct client, leaves);

    if (k->call->over)
        return;
    k->call->cut = true;
    call_over(k->mesh, k->call);
    stream_abort(k->stream);
}

struct call *
call_find(struct mesh *m, uint64_t id)
{
    for (struct gs_list *n = m->calls.prev; n != &m->calls; n = n->prev) {
        if (GS_LIST_ENTRY(n, struct call, link)->id == id)
            return GS_LIST_ENTRY(n, struct call, link);
    }
    return NULL;
}

/* Does this node route by a rule? It may not have received it yet. */
static bool
has_rule(const struct node *n)
{
    const struct snapshot *s = n->hub ? snapshot_current(n->hub) : NULL;

    return s && s->vhost_count > 0 && s->vhosts[0] && s->vhosts[0]->table_count > 0 &&
           s->vhosts[0]->tables[0].rules[0].backends[0].subset != SUBSET_ALL;
}

struct call *
call_new(struct mesh *m, const struct ask *a)
{
    struct node *n = a->node ? a->node : &m->nodes[0];
    struct call *c = gs_zalloc(sizeof(*c));

    *c = (struct call){ .id = ++m->call_count,
                        .node = n,
                        .starts = n->starts,
                        .method = a->method ? a->method : "GET",
                        .first = deed_parse(a->how),
                        .then = deed_parse(a->then),
                        .body = a->text ? strlen(a->text) : a->body,
                        .text = a->text,
                        .chunked = a->chunked,
                        .ruled = has_rule(n),
                        .asked_ns = machines.now_ns,
                        .denied = n->proxy ? node_retries_prevented(n) : 0 };
    gs_list_push_back(&m->calls, &c->link);
    return c;
}

struct call *
ask_start(struct mesh *m, const struct ask *a)
{
    struct node *n = a->node ? a->node : &m->nodes[0];
    struct client *k = gs_zalloc(sizeof(*k));
    struct call *c = call_new(m, a);

    m->calls_open++;
    k->mesh = m;
    k->call = c;
    k->loop = m->outside[n->machine->index];
    k->ask = *a;
    gs_timer_init(&k->leaves, on_leaves);
    gs_timer_init(&k->goes_on, on_goes_on);
    message_init(&k->response, true, strcmp(c->method, "HEAD") == 0);
    loop_touch(k->loop);
    if (m->setup.protocol == WORKLOAD_GRPC && !a->fields && strcmp(c->method, "POST") == 0)
        k->ask.fields = GRPC_FIELDS;
    if (m->setup.clients == HTTP2_CLIENTS || (m->setup.clients == MIXED_CLIENTS && c->id % 2 == 0))
        k->stream = translator_open(m, k->loop, &n->outbounds[a->caller], &caller_ops, k);
    else
        k->stream = stream_tcp_connect(k->loop, &n->outbounds[a->caller], &caller_ops, k);
    if (a->leaves_ms > 0)
        gs_loop_arm(k->loop, &k->leaves, a->leaves_ms);
    machine_trace(n->machine, NULL, c->method, c->id, c->body);
    return c;
}

struct call *
ask(struct mesh *m, const struct ask *a)
{
    struct call *c = ask_start(m, a);

    mesh_until(m, c->over);
    return c;
}

struct call *
get(struct mesh *m)
{
    return ask(m, &(struct ask){ .method = "GET" });
}

void
calls_start(struct load *l, uint32_t clients)
{
    for (uint32_t i = 0; i < clients; i++)
        think(l);
}

void
calls_wait(struct load *l)
{
    uint64_t until_ns = 0;

    while ((l->left > 0 || l->thinking > 0 || l->mesh->calls_open > 0) && machines_step()) {
        if (l->thinking > 0 || until_ns == 0)
            until_ns = machines.now_ns + 1000 * SECOND;
        if (machines.now_ns > until_ns)
            return; /* mesh_end() reports the requests that have no end */
    }
}
