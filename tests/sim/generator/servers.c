/* servers.c - the instances and providers, which respond by grammar/responses.txt. Each belongs to
 * one service for the whole run, so its port shows the oracles where a request has gone. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/stream.h>

#include "tests/sim/generator/generator.h"
#include "tests/sim/path/translator.h"

#define PER_SERVICE 7 /* the ports 90S0 to 90S6; see grammar/config.txt */

struct server {
    struct instance at; /* translator.c needs this type. Its `conns` are parties */
    uint64_t mood;      /* the taste of its responses */
};

static struct server servers[SERVICES * PER_SERVICE];

/* ---- responses ---- */

/* Draws a text for the request that the server has received so far. */
static void
draw(struct party *p, const char *rule, struct gs_buf *out)
{
    const struct request *r = p->request;
    unsigned port = p->server->at.address.port;
    unsigned delivery = r ? (unsigned)(p->delivery - r->deliveries) + 1 : 0;
    uint64_t number = r ? r->fate * DELIVERIES_MAX + delivery : machines.now_ns;
    struct draw d = run_draw(rule, key_of(port, number));
    struct gs_buf subject = BUFFER;

    (void)gs_buf_printf(&subject, "%.*s%.*s", GS_SLICE_FMT(head_of(&p->in)), START_BYTES,
                        gs_buf_cstr(&p->body));
    if (strstr(gs_buf_cstr(&subject), "made-by-") && number_after(subject.ptr, "made-by-") != port)
        (void)gs_buf_put_str(&subject, " [unknown-id]");
    d.subject = gs_buf_slice(&subject);
    d.taste = p->server->mood;
    draw_set(&d, "port", "%u", port);
    draw_set(&d, "id", "%llu", r ? r->id : 0);
    draw_set(&d, "delivery", "%u", delivery);
    draw_set(&d, "key", "%.*s",
             GS_SLICE_FMT(message_field(&p->in, port % 10 == 6 ? "x-functions-key" : "x-api-key")));
    grammar_draw(rule, &d, out);
    gs_buf_fini(&subject);
}

static void
respond(struct party *p, const char *rule)
{
    struct gs_buf text = BUFFER;

    draw(p, rule, &text);
    party_plan(p, gs_slice_str(gs_buf_cstr(&text)));
    party_send(p);
    if (p->request) {
        run_trace(gs_buf_slice(&text), "call %llu: %u responds", p->request->id, p->delivery->port);
        request_observe(p->request, gs_buf_slice(&text));
        p->delivery->digest = p->digest;
        p->delivery->tokens = message_number(&p->plan, "x-tokens");
    }
    gs_buf_fini(&text);
}

static void
next_request(struct party *p)
{
    if (p->step != SEND_DONE || p->in.state != MESSAGE_WHOLE || p->is_websocket)
        return;
    p->request = NULL;
    p->step = SEND_NOTHING;
    party_expect(p, false, false);
}

static void
on_sent(struct party *p)
{
    if (p->request) {
        p->delivery->is_sent = true;
        p->delivery->is_final = has_field(&p->plan, "x-final");
        p->delivery->is_good =
            !has_field(&p->plan, "x-fails") && !has_field(&p->plan, "x-pause-at");
    }
    next_request(p);
}

/* ---- requests ---- */

static unsigned
node_at(struct gs_addr a)
{
    for (unsigned node = 0; node < NODES; node++) {
        a.port = machines.at[node].address.port;
        if (gs_addr_eq(&a, &machines.at[node].address))
            return node;
    }
    GS_UNREACHABLE("only nodes connect to servers");
}

static void
note_delivery(struct party *p)
{
    struct request *r = p->request;
    const struct instance *at = &p->server->at;
    unsigned port = at->address.port;

    p->delivery = &r->deliveries[r->delivered++];
    p->delivery->port = port;
    p->delivery->sender = node_at(stream_peer_addr(p->stream));
    p->delivery->is_ordinary = gs_slice_contains(message_word(&p->in, 1), "?ordinary") &&
                               message_number(&p->in, "x-gossamer-hops") == 1 &&
                               !has_field(&p->in, "x-gossamer-mirror");
    machine_trace(at->machine, NULL, "arrives", r->id, port);
    run_trace(head_of(&p->in), "call %llu: %u gets", r->id, port);
    request_observe(r, head_of(&p->in));
    if (!is_provider(port) && (r->node == 2) != (at->machine->index == 2))
        request_observe(r, GS_SLICE("[in another site]"));
    if (is_provider(port) && changes_use_holder(r->node, service_at(port)))
        request_observe(r, GS_SLICE("[through a holder]"));
    if (is_provider(port) && service_at(port) <= 5)
        request_observe(
            r, gs_slice_str(service_at(port) == 5 ? "[at a ServiceEntry]" : "[at a target]"));
}

static void
on_head(struct party *p)
{
    struct gs_buf conduct = BUFFER;
    uint64_t deaf_ms;

    p->request = request_find(message_number(&p->in, "x-call"));
    judge_head(p, p->server->at.address.port);
    if (p->request && p->request->delivered == DELIVERIES_MAX) {
        p->request = NULL;
        party_abort(p);
    }
    if (!p->request)
        return;
    note_delivery(p);
    draw(p, "on_head", &conduct);
    if (gs_slice_to_u64(gs_buf_slice(&conduct), &deaf_ms)) {
        party_stop_reading(p, deaf_ms);
    } else if (strcmp(gs_buf_cstr(&conduct), "early") == 0) {
        respond(p, "early_response");
        if (has_field(&p->plan, "x-surplus")) /* so a part of a large request is still unsent */
            party_stop_reading(p, 50);
    } else if (strcmp(conduct.ptr, "upgrade") == 0) {
        party_write(
            p, GS_SLICE("HTTP/1.1 101 S\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n"));
        p->is_websocket = true;
    } else if (has_field(&p->in, "expect")) {
        party_write(p, GS_SLICE("HTTP/1.1 100 Continue\r\n\r\n"));
    }
    gs_buf_fini(&conduct);
}

static void
on_message(struct party *p)
{
    if (p->step == SEND_NOTHING)
        respond(p, !p->request ? "response_to_node" : p->is_websocket ? "frame" : "response");
    if (p->request)
        judge_request(p);
    next_request(p);
}

static void
on_closed(struct party *p)
{
    if (p->request && p->in.state != MESSAGE_WHOLE)
        judge_unfinished_request(p);
}

/* ---- connections ---- */

static struct party *
serve(struct instance *at, struct stream *s)
{
    static const struct role role = { on_head, on_message, on_sent, on_closed };
    struct party *p = party_new(&role, at->loop);

    p->server = GS_CONTAINER(at, struct server, at);
    p->stream = s;
    gs_list_push_back(&at->conns, &p->link);
    party_expect(p, false, false);
    stream_attach(s, &party_ops, p);
    return p;
}

static void
serve_stream(struct instance *at, struct stream *s)
{
    (void)serve(at, s);
}

/* The protocol of a service can change, so a server speaks both versions of HTTP. No request of
 * version 1 has a method that begins like the preface of version 2. */
static void
on_first_data(void *sink, struct gs_slice bytes)
{
    struct party *p = sink;

    stream_attach(p->stream, &party_ops, p);
    if (!gs_slice_starts(bytes, GS_SLICE("PRI"))) {
        party_ops.data(p, bytes);
        return;
    }
    translator_adopt(&p->server->at, p->stream, bytes, serve_stream);
    party_ops.closed(p);
}

static void
on_accepted(void *at, int fd)
{
    static struct stream_sink_ops first;
    struct stream *s = stream_tcp_accept(((struct instance *)at)->loop, fd, &party_ops, NULL);

    first = party_ops;
    first.data = on_first_data;
    stream_attach(s, &first, serve(at, s));
}

static void
go_up(struct instance *at)
{
    int fd = gs_listen_tcp(&at->address, false, NULL);

    GS_ASSERT(fd >= 0);
    at->listener =
        gs_listener_new(at->loop, fd, &(struct gs_listener_events){ on_accepted, NULL, at });
}

static void
go_down(struct instance *at)
{
    loop_touch(at->loop);
    gs_listener_close(at->listener);
    at->listener = NULL;
    translator_abort(at);
    GS_LIST_EACH_SAFE(l, &at->conns)
        party_abort(GS_LIST_ENTRY(l, struct party, link));
}

static void
set_mood(struct server *s, uint64_t number)
{
    bool is_up = run_number("server_is_up", number);

    s->mood = run_draw("mood", number).key;
    if (is_up && !s->at.listener)
        go_up(&s->at);
    else if (!is_up && s->at.listener)
        go_down(&s->at);
}

void
servers_change(uint64_t number)
{
    struct server *s = &servers[run_draw("server", number).key % GS_COUNT(servers)];

    set_mood(s, GS_COUNT(servers) + number);
    run_trace(GS_SLICE_NONE, "%u is %s", s->at.address.port, s->at.listener ? "up" : "down");
}

struct slot_counts
servers_count_slots(const struct node *n)
{
    struct slot_counts c = { 0 };

    for (struct server *s = servers; s < servers + GS_COUNT(servers); s++) {
        if (s->at.machine != n->machine || is_provider(s->at.address.port))
            continue;
        c.taken += proxy_instance_load(n->proxy, &s->at.address).in_flight;
        GS_LIST_EACH(l, &s->at.conns) {
            const struct party *p = GS_LIST_ENTRY(l, struct party, link);

            c.answered +=
                p->request && p->step == SEND_DONE && !p->is_websocket && !p->stream->closing;
        }
    }
    return c;
}

void
servers_start(void)
{
    static const unsigned machine_of[PER_SERVICE] = { 0, 0, 1, 2, 1, 1, 1 };

    for (unsigned i = 0; i < GS_COUNT(servers); i++) {
        struct instance *at = &servers[i].at;

        at->mesh = run.mesh;
        at->machine = &machines.at[machine_of[i % PER_SERVICE]];
        at->loop = run.mesh->outside[at->machine->index];
        at->address = at->machine->address;
        at->address.port = (uint16_t)(9010 + i / PER_SERVICE * 10 + i % PER_SERVICE);
        gs_list_init(&at->conns);
        set_mood(&servers[i], i);
    }
}

void
servers_stop(void)
{
    for (struct server *s = servers; s < servers + GS_COUNT(servers); s++)
        go_down(&s->at);
}
