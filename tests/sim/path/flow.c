/* flow.c - see flow.h.
 *
 *     server:  [GREETING]                                  bytes ...  FIN
 *     client:  [CONNECT]  [ClientHello]  MARK  number      bytes ...  FIN */
#include "tests/sim/path/flow.h"

#include <gossamer/base/alloc.h>

#define GREETING "220 ready\r\n"
#define MARK '\1'
#define NUMBER_BYTES (1 + sizeof(uint64_t))
#define HELLO_BYTES 128 /* two records */
#define PIECE_BYTES 16384

static struct gs_loop *
loop_of(const struct party *p)
{
    return p->stream->loop;
}

static struct party *
other(struct party *p)
{
    return p->at ? &p->flow->client : p->flow->server;
}

static uint64_t
key_of(const struct party *sender)
{
    return (UINT64_C(1) << 40) + 2 * sender->flow->id + (sender->at != NULL);
}

/* ---- sending ---- */

static void
close_if_done(struct party *p)
{
    if (!p->eof || !p->finished || p->stream->closing)
        return;
    stream_flush(p->stream);
    if (stream_has_unsent(p->stream))
        gs_loop_arm(loop_of(p), &p->timer, 100);
    else
        stream_close(p->stream);
}

static void
send_more(struct party *p)
{
    char piece[PIECE_BYTES];

    if (!p->stream || p->stream->closing || !p->started || p->finished ||
        (p->script.after_eof && !p->eof))
        return;
    while (p->sent < p->script.bytes && stream_room(p->stream) > 0) {
        size_t len =
            p->script.bytes - p->sent < PIECE_BYTES ? p->script.bytes - p->sent : PIECE_BYTES;

        body_fill(piece, len, key_of(p), p->sent);
        stream_write_slice(p->stream, gs_slice(piece, len));
        stream_flush(p->stream);
        p->sent += len;
    }
    if (p->sent < p->script.bytes || p->script.holds)
        return;
    stream_flush(p->stream);
    if (p->script.resets) {
        stream_abort(p->stream);
        return;
    }
    p->finished = true;
    stream_shutdown(p->stream);
    close_if_done(p);
}

static void
on_wake(struct gs_timer *t)
{
    struct party *p = GS_CONTAINER(t, struct party, wake);

    p->deaf = false;
    stream_resume(p->stream);
}

static void
start(struct party *p)
{
    p->started = true;
    p->deaf = p->script.deaf_ms > 0;
    if (p->deaf)
        gs_loop_arm(loop_of(p), &p->wake, p->script.deaf_ms);
    send_more(p);
}

/* The name lies across two records. A padding extension follows it. */
static void
send_hello(struct party *p, const char *name)
{
    unsigned char message[HELLO_BYTES - 10] = { 1, 0, 0, sizeof(message) - 4, 3, 3 };
    unsigned char len = (unsigned char)strlen(name), rest = sizeof(message) - 47;
    const unsigned char middle[] = { 0, 0, 2, 0x13,    1, 1,       0, 0, rest,
                                     0, 0, 0, len + 5, 0, len + 3, 0, 0, len };
    const unsigned char padding[] = { 0, 21, 0, rest - 9 - len - 4 };
    const char head[] = { 0x16, 3, 1, 0, sizeof(message) / 2 };

    memcpy(mempcpy(mempcpy(message + 38, middle, sizeof(middle)), name, len), padding,
           sizeof(padding));
    for (size_t at = 0; at < sizeof(message); at += sizeof(message) / 2) {
        stream_write_slice(p->stream, gs_slice(head, sizeof(head)));
        stream_write_slice(p->stream, gs_slice(message + at, sizeof(message) / 2));
        stream_flush(p->stream);
    }
}

static void
introduce(struct party *client)
{
    char number[NUMBER_BYTES] = { MARK };

    if (client->flow->plan.hello)
        send_hello(client, client->flow->plan.hello);
    memcpy(number + 1, &client->flow->id, sizeof(uint64_t));
    stream_write_slice(client->stream, gs_slice(number, sizeof(number)));
    start(client);
}

static void
on_timer(struct gs_timer *t)
{
    struct party *p = GS_CONTAINER(t, struct party, timer);

    if (p->started)
        close_if_done(p);
    else if (!p->stream->closing)
        introduce(p);
}

/* The client has its connection to the service. */
static void
on_open(struct party *client)
{
    if (client->mesh->setup.greets)
        return;
    if (client->flow->plan.silent_ms > 0)
        gs_loop_arm(loop_of(client), &client->timer, client->flow->plan.silent_ms);
    else
        introduce(client);
}

/* ---- receiving ---- */

static struct flow *
find_flow(struct mesh *m, uint64_t id)
{
    for (struct gs_list *n = m->flows.prev; n != &m->flows; n = n->prev) {
        if (GS_LIST_ENTRY(n, struct flow, link)->id == id)
            return GS_LIST_ENTRY(n, struct flow, link);
    }
    return NULL;
}

/* These two return the bytes that follow. */
static struct gs_slice
server_reads_opening(struct party *p, struct gs_slice bytes)
{
    while (bytes.len > 0 && !p->flow && !p->stream->closing) {
        struct flow *f;
        uint64_t id;

        p->opening[p->opening_len++] = bytes.ptr[0];
        bytes = gs_slice_from(bytes, 1);
        if (p->opening_len < NUMBER_BYTES + (p->opening[0] == MARK ? 0 : HELLO_BYTES))
            continue;
        memcpy(&id, p->opening + p->opening_len - sizeof(id), sizeof(id));
        f = find_flow(p->mesh, id);
        if (!f || f->server) {
            mesh_fail(p->mesh, f ? PATH_TWICE : PATH_CROSSED, "%s got flow %llu", p->at->name,
                      (unsigned long long)id);
            stream_abort(p->stream);
            break;
        }
        machine_trace(p->at->machine, NULL, "flow arrives", id, 0);
        p->flow = f;
        p->script = f->plan.server;
        f->server = p;
        start(p);
    }
    return bytes;
}

static struct gs_slice
client_reads_opening(struct party *p, struct gs_slice bytes)
{
    struct flow *f = p->flow;

    if (f->plan.way != BY_PORT && p->response.state == MESSAGE_HEAD) {
        bytes = gs_slice_from(bytes, message_feed(&p->response, bytes));
        if (p->response.state != MESSAGE_HEAD && p->response.status != 200)
            stream_close(p->stream);
        else if (p->response.state != MESSAGE_HEAD && f->plan.way == BY_CONNECT)
            on_open(p);
    }
    if (bytes.len > 0 && f->heard_ns == 0)
        f->heard_ns = machines.now_ns;
    while (p->mesh->setup.greets && bytes.len > 0 && p->greeted < strlen(GREETING) &&
           !p->stream->closing) {
        if (bytes.ptr[0] != GREETING[p->greeted++])
            mesh_fail(p->mesh, PATH_CROSSED, "flow %llu: a wrong greeting",
                      (unsigned long long)f->id);
        bytes = gs_slice_from(bytes, 1);
        if (p->greeted == strlen(GREETING))
            introduce(p);
    }
    return bytes;
}

static size_t
on_room(void *sink)
{
    return ((struct party *)sink)->deaf ? 0 : PIECE_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct party *p = sink;

    bytes = p->at ? server_reads_opening(p, bytes) : client_reads_opening(p, bytes);
    while (bytes.len > 0 && !p->stream->closing) {
        size_t len = bytes.len < PIECE_BYTES ? bytes.len : PIECE_BYTES;
        char expected[PIECE_BYTES];

        if (other(p))
            body_fill(expected, len, key_of(other(p)), p->got);
        if (!other(p) || p->got + len > other(p)->sent || memcmp(expected, bytes.ptr, len) != 0)
            mesh_fail(p->mesh, PATH_CROSSED, "flow %llu: wrong bytes after %llu",
                      (unsigned long long)p->flow->id, (unsigned long long)p->got);
        p->got += len;
        bytes = gs_slice_from(bytes, len);
    }
}

/* A health check, and a connection whose client has left meanwhile, end without a byte. */
static bool
never_began(const struct party *p)
{
    return p->at ? p->opening_len == 0
                 : p->flow->plan.way != BY_PORT && p->response.state == MESSAGE_HEAD;
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct party *p = sink;

    if (how == STREAM_FIN)
        return;
    if (how != STREAM_EOF || never_began(p)) {
        p->reset = how != STREAM_EOF;
        stream_abort(p->stream);
        return;
    }
    if (!p->flow || !other(p) || !other(p)->finished || p->got != other(p)->sent) {
        stream_abort(p->stream);
        mesh_fail(p->mesh, PATH_TRUNCATED, "flow %llu: the %s got a FIN after %llu bytes",
                  p->flow ? (unsigned long long)p->flow->id : 0, p->at ? "server" : "client",
                  (unsigned long long)p->got);
        return;
    }
    p->eof = true;
    send_more(p);
    close_if_done(p);
}

static void
on_drained(void *sink)
{
    send_more(sink);
}

static void
on_connected(void *sink)
{
    struct party *p = sink;

    if (p->flow->plan.way != BY_PORT)
        stream_write_slice(p->stream,
                           GS_SLICE("CONNECT tools:80 HTTP/1.1\r\nhost: tools:80\r\n\r\n"));
    if (p->flow->plan.way != BY_CONNECT)
        on_open(p);
}

static void
on_closed(void *sink)
{
    struct party *p = sink;

    gs_loop_disarm(loop_of(p), &p->timer);
    gs_loop_disarm(loop_of(p), &p->wake);
    machine_trace(loop_machine(loop_of(p)), NULL, p->reset ? "flow is reset" : "flow ends",
                  p->flow ? p->flow->id : 0, p->got);
    p->stream = NULL;
    gs_list_remove(&p->link);
    if (!p->at) {
        p->flow->over = true;
        p->mesh->flows_open--;
    } else if (!p->flow) {
        gs_free(p);
    }
}

static const struct stream_sink_ops party_ops = { on_room,    on_data,      on_ended,
                                                  on_drained, on_connected, on_closed };

static void
party_init(struct party *p, struct mesh *m)
{
    p->mesh = m;
    gs_list_init(&p->link);
    gs_timer_init(&p->timer, on_timer);
    gs_timer_init(&p->wake, on_wake);
}

/* ---- servers ---- */

void
flow_serve(struct instance *i, struct stream *s, struct gs_slice input)
{
    struct party *p = gs_zalloc(sizeof(*p));

    party_init(p, i->mesh);
    p->at = i;
    p->stream = s;
    gs_list_push_back(&i->parties, &p->link);
    stream_attach(s, &party_ops, p);
    if (i->mesh->setup.greets)
        stream_write_slice(s, GS_SLICE(GREETING));
    on_data(p, input);
}

bool
flow_is_opening(struct gs_slice input)
{
    return input.ptr[0] == MARK || input.ptr[0] == 0x16;
}

void
flows_abort(struct instance *i)
{
    GS_LIST_EACH(n, &i->parties)
        stream_abort(GS_LIST_ENTRY(n, struct party, link)->stream);
}

/* ---- for scenarios ---- */

struct flow *
flow_start(struct mesh *m, const struct flow_plan *plan)
{
    struct flow *f = gs_zalloc(sizeof(*f));
    struct node *n = plan->node ? plan->node : &m->nodes[0];
    struct gs_loop *loop = m->outside[(plan->from ? plan->from : n)->machine->index];

    f->id = ++m->flow_count;
    f->plan = *plan;
    f->started_ns = machines.now_ns;
    gs_list_init(&f->link);
    gs_list_push_back(&m->flows, &f->link);
    m->flows_open++;
    n->raw_requests += 2; /* a silent client may be routed again */
    party_init(&f->client, m);
    f->client.flow = f;
    f->client.script = plan->client;
    message_init(&f->client.response, true, true);
    machine_trace(n->machine, NULL, "flow starts", f->id, plan->way);
    loop_touch(loop);
    f->client.stream =
        stream_tcp_connect(loop, &n->outbounds[plan->way == BY_PORT], &party_ops, &f->client);
    return f;
}

static bool
is_over(const struct flow *f)
{
    return f->over && (!f->server || !f->server->stream);
}

struct flow *
flow_run(struct mesh *m, const struct flow_plan *p)
{
    struct flow *f = flow_start(m, p);

    mesh_until(m, is_over(f));
    return f;
}

struct flow *
flow_hold(struct mesh *m, struct flow_plan p)
{
    struct flow *f;

    p.client.holds = p.server.holds = true;
    f = flow_start(m, &p);
    mesh_until(m, f->server || f->over);
    return f;
}

static void
continue_with(struct party *p, uint64_t bytes)
{
    p->script.bytes += bytes;
    if (p->stream)
        loop_touch(loop_of(p));
    send_more(p);
}

bool
flow_works(struct mesh *m, struct flow *f)
{
    if (!f->server)
        return false;
    continue_with(&f->client, 100);
    continue_with(f->server, 100);
    mesh_run(m, 20 * MS);
    return f->client.got == f->server->script.bytes && f->server->got == f->client.script.bytes;
}

void
flow_finish(struct mesh *m, struct flow *f)
{
    f->client.script.holds = false;
    continue_with(&f->client, 0);
    if (f->server) {
        f->server->script.holds = false;
        continue_with(f->server, 0);
    }
    mesh_until(m, is_over(f));
}

bool
flow_is_complete(const struct flow *f)
{
    return f->client.eof && f->server && f->server->eof;
}

static struct script
random_script(struct gs_rng *r, enum flow_faults faults)
{
    static const uint64_t sizes[] = { 0, 1, 100, 100, 5000, 65536, 70000, 600000 };
    struct script s = { .bytes = sizes[gs_rng_below(r, GS_COUNT(sizes))] };

    s.deaf_ms = gs_rng_below(r, 4) == 0 ? gs_rng_below(r, 8000) : 0;
    s.resets = faults == FLOWS_MAY_RESET && gs_rng_below(r, 8) == 0;
    return s;
}

static void
start_random(void *mesh, uint64_t faults)
{
    struct mesh *m = mesh;
    struct flow_plan p = { .node = &m->nodes[gs_rng_below(&m->rng, m->node_count)] };
    uint32_t order = gs_rng_below(&m->rng, 4);

    p.client = random_script(&m->rng, (enum flow_faults)faults);
    p.server = random_script(&m->rng, (enum flow_faults)faults);
    p.client.after_eof = order == 0;
    p.server.after_eof = order == 1;
    p.silent_ms = gs_rng_below(&m->rng, 4) == 0 ? gs_rng_below(&m->rng, 800) : 0;
    p.hello = gs_rng_below(&m->rng, 4) == 0 ? "tools.example.org" : NULL;
    p.way = gs_rng_below(&m->rng, 3);
    m->flows_open--;
    (void)flow_start(m, &p);
}

void
flows_start(struct mesh *m, uint32_t count, uint64_t ns, enum flow_faults faults)
{
    m->flows_open += count;
    for (uint32_t i = 0; i < count; i++)
        machines_at(machines.now_ns + ns / count * i, start_random, m, faults);
}

uint32_t
flows_wait(struct mesh *m)
{
    uint32_t complete = 0;

    mesh_until(m, m->flows_open == 0);
    GS_LIST_EACH(n, &m->flows) {
        struct flow *f = GS_LIST_ENTRY(n, struct flow, link);

        mesh_until(m, is_over(f));
        complete += flow_is_complete(f);
    }
    return complete;
}

void
flows_free(struct mesh *m)
{
    for (struct gs_list *n; (n = gs_list_pop_front(&m->flows));) {
        gs_free(GS_LIST_ENTRY(n, struct flow, link)->server);
        gs_free(GS_LIST_ENTRY(n, struct flow, link));
    }
}
