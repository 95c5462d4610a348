/* servers.c - the servers of a workload. Like an application under uvicorn, each one works on a
 * limited number of calls, finishes a call even if its caller has left, and closes idle
 * connections. A troubled one still accepts connections, so it passes its health check. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>

#include "tests/sim/baseline/baseline.h"

#define EVENTS 4 /* of a stream */

struct server {
    const struct planned_server *plan;
    struct gs_listener *listener;
    struct gs_list queue; /* of connections whose call waits for capacity */
    uint32_t busy;
    bool has_repeats; /* it has been full ever since it got a call that perTryTimeout had ended */
    uint64_t second, accepted; /* the window of the rate limit, and the calls in it */
    uint64_t pause_until_ns;   /* by the last long Retry-After that it has sent */
};

struct connection {
    struct gs_list link, queued;
    struct server *server;
    struct stream *stream;   /* NULL: closed */
    struct message *request; /* NULL: none is being read */
    uint32_t call;
    uint32_t requests;   /* so far */
    uint64_t arrived_ns; /* of a call that is going to be answered; otherwise 0 */
    uint64_t work_ns;
};

static struct run *run;
static struct server servers[SERVERS_MAX];
static struct gs_list connections;

static const struct planned_call *
call_of(const struct connection *c)
{
    return &run->plan->calls[c->call];
}

static bool
has_trouble(const struct server *s, enum trouble t)
{
    const struct plan *p = run->plan;
    uint64_t now_ns = machines.now_ns - run->start_ns;

    return p->kind.trouble == t && s->plan->is_troubled && now_ns >= p->trouble_from_ns &&
           now_ns < p->trouble_until_ns;
}

/* ---- responses ---- */

static void
close_connection(struct connection *c)
{
    if (!c->stream)
        return;
    loop_touch(c->stream->loop);
    stream_close(c->stream);
    c->stream = NULL;
}

static void
on_idle(void *connection, uint64_t requests)
{
    struct connection *c = connection;

    if (c->requests == requests)
        close_connection(c);
}

static void
send_text(struct connection *c, const char *text)
{
    if (!c->stream)
        return;
    loop_touch(c->stream->loop);
    stream_write_slice(c->stream, gs_slice_str(text));
}

static void
send_last(struct connection *c, const char *text)
{
    c->arrived_ns = 0;
    send_text(c, text);
    machines_at(machines.now_ns + c->server->plan->idle_ns, on_idle, c, c->requests);
}

static void
respond(struct connection *c, unsigned status, const char *fields, const char *body)
{
    char text[512];

    (void)snprintf(text, sizeof(text),
                   "HTTP/1.1 %u X\r\ncontent-type: application/json\r\ncontent-length: %zu\r\n"
                   "%s\r\n%s",
                   status, strlen(body), fields, body);
    send_last(c, text);
}

static void
answer(struct connection *c)
{
    char text[256];

    switch (call_of(c)->style) {
    case STREAM:
        send_last(c, "0\r\n\r\n");
        break;
    case MCP_SESSION:
        (void)snprintf(text, sizeof(text), "mcp-session-id: s%u\r\n", call_of(c)->chain);
        respond(c, 200, text, "{\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{\"content\":[]}}");
        break;
    case A2A_CONVERSATION:
        (void)snprintf(text, sizeof(text),
                       "{\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{\"message\":{\"messageId\":\"m\","
                       "\"contextId\":\"c%u\",\"role\":\"ROLE_AGENT\",\"parts\":[]}}}",
                       call_of(c)->chain);
        respond(c, 200, "", text);
        break;
    case PLAIN:
    case POLL:
        respond(c, 200, "", "{}");
        break;
    }
}

/* ---- work ---- */

static void
on_event(void *connection, uint64_t unused GS_UNUSED)
{
    send_text(connection, "9\r\ndata: x\n\n\r\n");
}

static void
on_poll_over(void *connection, uint64_t unused GS_UNUSED)
{
    answer(connection);
}

static void start_work(struct server *s);

static void
on_work_done(void *connection, uint64_t unused GS_UNUSED)
{
    struct connection *c = connection;

    answer(c);
    c->server->busy--;
    start_work(c->server);
}

static void
start_work(struct server *s)
{
    for (; s->busy < s->plan->capacity && !gs_list_empty(&s->queue); s->busy++) {
        struct connection *c =
            GS_LIST_ENTRY(gs_list_pop_front(&s->queue), struct connection, queued);

        for (uint32_t i = 1; call_of(c)->style == STREAM && i <= EVENTS; i++)
            machines_at(machines.now_ns + c->work_ns / EVENTS * i, on_event, c, 0);
        machines_at(machines.now_ns + c->work_ns, on_work_done, c, 0);
    }
}

static bool
exceeds_rate(struct server *s)
{
    uint64_t second = (machines.now_ns - run->start_ns) / SECOND;

    if (second != s->second)
        s->accepted = 0;
    s->second = second;
    return ++s->accepted > run->plan->per_second;
}

static bool
has_asked_for_pause(const struct server *s)
{
    return machines.now_ns < s->pause_until_ns;
}

static void
on_request(struct connection *c)
{
    struct outcome *o = &run->outcomes[c->call];
    struct server *s = c->server;
    bool is_down =
        has_trouble(s, RECOVERING) ||
        (has_trouble(s, DYING) && machines.now_ns - run->start_ns < run->plan->hang_from_ns);

    if (o->arrivals++ == 0)
        o->arrived_ns = machines.now_ns;
    o->server = (uint32_t)(s - servers);
    o->met_cool_down = !has_asked_for_pause(s) &&
                       GS_ANY(i, run->plan->server_count, has_asked_for_pause(&servers[i]));
    if (is_down || (has_trouble(s, FAILING) && call_of(c)->is_unlucky)) {
        respond(c, 503, "", "{}");
        return;
    }
    if (has_trouble(s, LIMITED) && exceeds_rate(s)) {
        respond(c, 429, "retry-after: 1\r\n", "{}");
        return;
    }
    if (has_trouble(s, THROTTLED)) {
        s->pause_until_ns = machines.now_ns + 30 * SECOND;
        respond(c, 429, "retry-after: 30\r\n", "{}");
        return;
    }
    /* A framework sends the headers of a stream before the application does anything. */
    if (call_of(c)->style == STREAM)
        send_text(c, "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n"
                     "transfer-encoding: chunked\r\n\r\n");
    if (has_trouble(s, HANGING) || has_trouble(s, DYING))
        return;
    c->arrived_ns = machines.now_ns;
    if (call_of(c)->style == POLL) { /* it only waits, which takes no capacity */
        machines_at(machines.now_ns + call_of(c)->work_ns, on_poll_over, c, 0);
        return;
    }
    c->work_ns = call_of(c)->work_ns * (has_trouble(s, SLOW) ? run->plan->slowdown : 1);
    s->has_repeats = o->exceeded_a_try || (s->has_repeats && s->busy == s->plan->capacity);
    o->met_repeats |= s->has_repeats;
    gs_list_push_back(&s->queue, &c->queued);
    start_work(s);
}

/* ---- connections ---- */

static void
on_data(void *connection, struct gs_slice bytes)
{
    struct connection *c = connection;

    if (!c->request) {
        c->request = gs_alloc(sizeof(*c->request));
        message_init(c->request, false, false);
        c->requests++;
    }
    GS_ASSERT(message_feed(c->request, bytes) == bytes.len);
    if (c->request->state != MESSAGE_WHOLE)
        return;
    c->call = (uint32_t)message_number(c->request, "x-call");
    gs_free(c->request);
    c->request = NULL;
    on_request(c);
}

static void
on_ended(void *connection, enum stream_end how GS_UNUSED)
{
    struct connection *c = connection;
    const struct outcome *o = &run->outcomes[c->call];

    if (c->arrived_ns != 0 && o->ending == OPEN && machines.now_ns - o->began_ns >= PER_TRY_NS)
        run->outcomes[c->call].exceeded_a_try = true;
    close_connection(c);
}

static void
on_accepted(void *server, int fd)
{
    static const struct stream_sink_ops ops = { .room = stream_sink_any_bytes,
                                                .data = on_data,
                                                .ended = on_ended,
                                                .drained = stream_sink_ignore,
                                                .closed = stream_sink_ignore };
    struct connection *c = gs_zalloc(sizeof(*c));

    c->server = server;
    c->stream = stream_tcp_accept(run->loops[c->server->plan->machine], fd, &ops, c);
    gs_list_push_back(&connections, &c->link);
}

void
servers_start(struct run *r)
{
    run = r;
    gs_list_init(&connections);
    for (uint32_t i = 0; i < r->plan->server_count; i++) {
        struct server *s = &servers[i];
        struct gs_addr address = run_address(r->plan->servers[i].machine, SERVER_PORT + i);

        *s = (struct server){ .plan = &r->plan->servers[i] };
        gs_list_init(&s->queue);
        s->listener =
            gs_listener_new(r->loops[s->plan->machine], gs_listen_tcp(&address, false, NULL),
                            &(struct gs_listener_events){ .accepted = on_accepted, .arg = s });
    }
}

void
servers_stop(void)
{
    GS_EACH(struct server, s, servers, run->plan->server_count)
        gs_listener_close(s->listener);
    GS_LIST_EACH_ENTRY(struct connection, c, &connections, link)
        close_connection(c);
}

void
servers_free(void)
{
    GS_LIST_EACH_ENTRY_SAFE(struct connection, c, &connections, link) {
        gs_free(c->request);
        gs_free(c);
    }
}
