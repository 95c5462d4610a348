/* servers.c - the servers of a workload. Each one works on a limited number of calls, and closes
 * idle connections. A troubled one still accepts connections, so it passes its health check, unless
 * it restarts. In a chain, the servers of all services but the last one only call on. */
#include <math.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>

#include "tests/sim/baseline/baseline.h"

#define EVENTS 4 /* of a stream */
#define EVENT "9\r\ndata: x\n\n\r\n"

struct server {
    const struct planned_server *plan;
    struct gs_listener *listener;  /* NULL: it is stopping, or has crashed */
    struct gs_list queue, working; /* of jobs */
    uint32_t busy;                 /* the length of `working` */
    uint64_t worked_ns;            /* when the jobs' progress was last brought up to date */
    uint64_t changes;              /* of `working`; a timer from before the last one is void */
    uint64_t second, accepted;     /* the window of the rate limit, and the calls in it */
};

struct peer { /* a connection */
    struct gs_list link;
    struct server *server;
    struct stream *stream;   /* NULL: closed */
    struct message *request; /* NULL: none is being read */
    uint32_t requests;       /* so far */
    struct job *job;         /* NULL: it is idle */
};

struct job {                    /* one arrival of a call */
    struct gs_list link, place; /* place: in the server's `queue` or `working` */
    struct peer *peer;
    uint32_t call;
    bool is_working;
    bool is_overdue;         /* its server will hang up */
    bool has_headers;        /* of a stream */
    uint32_t parts;          /* that are left; a stream sends an event after each one */
    double part_ns, left_ns; /* the work of each part, and what is left of the current one */
    struct client client;    /* its call to the next service */
};

static struct run *run;
static struct server servers[ALL_SERVERS_MAX];
static struct gs_list peers, jobs;
static struct gs_rng luck;

static const struct planned_call *
call_of(const struct job *j)
{
    return &run->plan->calls[j->call];
}

static bool
has_trouble(const struct server *s, enum trouble t)
{
    const struct plan *p = run->plan;
    uint64_t now_ns = machines.now_ns - run->start_ns;

    return p->shape.trouble == t && s->plan->is_troubled && now_ns >= p->trouble_from_ns &&
           now_ns + s->plan->lead_ns < p->trouble_until_ns;
}

static bool
mistreats(const struct job *j, enum trouble t)
{
    return has_trouble(j->peer->server, t) && call_of(j)->is_unlucky;
}

/* ---- responses ---- */

static void
close_peer(struct peer *p)
{
    if (!p->stream)
        return;
    loop_touch(p->stream->loop);
    stream_close(p->stream);
    p->stream = NULL;
}

static void
on_idle(void *peer, uint64_t requests)
{
    struct peer *p = peer;

    if (p->requests == requests)
        close_peer(p);
}

static void
send_text(struct peer *p, const char *text)
{
    if (!p->stream)
        return;
    loop_touch(p->stream->loop);
    stream_write_slice(p->stream, gs_slice_str(text));
}

static void
send_last(struct peer *p, const char *text)
{
    p->job = NULL;
    send_text(p, text);
    if (p->server->listener)
        machines_at(machines.now_ns + run->plan->shape.idle * SECOND, on_idle, p, p->requests);
    else
        close_peer(p);
}

static void
respond(struct peer *p, unsigned status, const char *fields, const char *body)
{
    char text[512];

    (void)snprintf(text, sizeof(text),
                   "HTTP/1.1 %u X\r\ncontent-type: application/json\r\ncontent-length: %zu\r\n"
                   "x-server: %td\r\n%s%s\r\n%s",
                   status, strlen(body), p->server - servers,
                   p->server->listener ? "" : "connection: close\r\n", fields, body);
    send_last(p, text);
}

static void
answer(struct job *j, const char *fields)
{
    char text[256];

    if (j->peer->job != j) /* it has timed out */
        return;
    if (j->is_overdue) {
        j->peer->job = NULL;
        close_peer(j->peer);
        return;
    }
    switch (call_of(j)->style) {
    case STREAM:
        send_last(j->peer, "0\r\n\r\n");
        break;
    case MCP_SESSION:
        (void)snprintf(text, sizeof(text), "mcp-session-id: s%u\r\n%s", call_of(j)->series, fields);
        respond(j->peer, 200, text, "{\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{\"content\":[]}}");
        break;
    case A2A_CONVERSATION:
        (void)snprintf(text, sizeof(text),
                       "{\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{\"message\":{\"messageId\":\"m\","
                       "\"contextId\":\"c%u\",\"role\":\"ROLE_AGENT\",\"parts\":[]}}}",
                       call_of(j)->series);
        respond(j->peer, 200, fields, text);
        break;
    case PLAIN:
    case POLL:
    case ERRAND:
        respond(j->peer, 200, fields, "{}");
        break;
    }
}

static void
on_poll_over(void *job, uint64_t unused GS_UNUSED)
{
    answer(job, "");
}

static void
on_timed_out(void *job, uint64_t unused GS_UNUSED)
{
    struct job *j = job;

    if (j->peer->job != j || j->has_headers)
        return;
    if (run->plan->shape.hangs_up)
        j->is_overdue = true;
    else
        respond(j->peer, 504, "", "{}");
}

/* ---- work ---- */

/* Only a server that shares its processor can have more jobs than places. */
static double
speed_of(const struct server *s)
{
    return s->busy > s->plan->places ? (double)s->plan->places / s->busy : 1;
}

/* Call this before `working` changes, and fill_places() afterwards. */
static void
make_progress(struct server *s)
{
    double done_ns = (double)(machines.now_ns - s->worked_ns) * speed_of(s);

    GS_LIST_EACH_ENTRY(struct job, j, &s->working, place)
        j->left_ns -= done_ns;
    s->worked_ns = machines.now_ns;
}

static void
leave_place(struct job *j)
{
    j->peer->server->busy -= j->is_working;
    j->is_working = false;
    gs_list_remove(&j->place);
}

static void fill_places(struct server *s);

static void
on_part_done(void *server, uint64_t changes)
{
    struct server *s = server;

    if (changes != s->changes)
        return;
    make_progress(s);
    GS_LIST_EACH_ENTRY_SAFE(struct job, j, &s->working, place) {
        if (j->left_ns > 1)
            continue;
        if (call_of(j)->style == STREAM)
            send_text(j->peer, EVENT);
        j->left_ns = j->part_ns;
        if (--j->parts == 0) {
            leave_place(j);
            answer(j, "");
        }
    }
    fill_places(s);
}

/* Like the code of most tutorials, it turns any failure into 500. */
static void
on_next_service_done(struct client *c, enum ending ending, const struct message *response)
{
    struct job *j = GS_CONTAINER(c, struct job, client);

    leave_place(j);
    respond(j->peer, ending == SERVED ? 200 : 500,
            message_number(response, "x-wrong") ? "x-wrong: 1\r\n" : "", "{}");
    fill_places(j->peer->server);
}

static void
call_next_service(struct job *j)
{
    const struct planned_server *s = j->peer->server->plan;

    j->client = (struct client){ .call = j->call,
                                 .service = s->service - 1,
                                 .machine = s->machine,
                                 .port = LINK_PORT + s->service,
                                 .is_direct = run_is_direct(run, machines.now_ns),
                                 .fields = "",
                                 .body = run->plan->shape.uses_get ? NULL : "{}",
                                 .done = on_next_service_done };
    client_call(&j->client);
}

static void
fill_places(struct server *s)
{
    bool is_link = s->plan->service > 0, shares = !is_link && run->plan->shape.when_full == SHARES;
    double next_ns = INFINITY;

    for (; (shares || s->busy < s->plan->places) && !gs_list_empty(&s->queue); s->busy++) {
        struct job *j = GS_LIST_ENTRY(gs_list_pop_front(&s->queue), struct job, place);

        j->is_working = true;
        gs_list_push_back(&s->working, &j->place);
        if (is_link)
            call_next_service(j);
    }
    s->changes++;
    if (is_link || s->busy == 0)
        return;
    GS_LIST_EACH_ENTRY(struct job, j, &s->working, place)
        next_ns = fmin(next_ns, j->left_ns);
    machines_at(machines.now_ns + (uint64_t)ceil(fmax(next_ns, 0) / speed_of(s)), on_part_done, s,
                s->changes);
}

static void
enqueue(struct job *j)
{
    struct server *s = j->peer->server;

    make_progress(s);
    gs_list_push_back(&s->queue, &j->place);
    fill_places(s);
}

static void
drop(struct job *j)
{
    make_progress(j->peer->server);
    leave_place(j);
    client_cancel(&j->client);
    fill_places(j->peer->server);
}

/* ---- restarts ---- */

static void on_accepted(void *server, int fd);

static void
start_listening(void *server, uint64_t unused GS_UNUSED)
{
    struct server *s = server;
    struct gs_addr address = run_address(s->plan->machine, SERVER_PORT + (uint32_t)(s - servers));

    if (!run_is_over(run))
        s->listener =
            gs_listener_new(run->loops[s->plan->machine], gs_listen_tcp(&address, false, NULL),
                            &(struct gs_listener_events){ .accepted = on_accepted, .arg = s });
}

/* Like uvicorn after SIGTERM, it closes its idle connections, and finishes its calls. */
static void
stop_listening(void *server, uint64_t unused GS_UNUSED)
{
    struct server *s = server;

    if (!s->listener)
        return;
    loop_touch(run->loops[s->plan->machine]);
    gs_listener_close(s->listener);
    s->listener = NULL;
    GS_LIST_EACH_ENTRY(struct peer, p, &peers, link) {
        if (p->server == s && !p->job)
            close_peer(p);
    }
}

static void
crash(struct server *s)
{
    stop_listening(s, 0);
    GS_LIST_EACH_ENTRY(struct job, j, &jobs, link) {
        if (j->peer->server == s) {
            leave_place(j);
            close_peer(j->peer);
        }
    }
    machines_at(machines.now_ns + (uint64_t)(run->plan->shape.outage * SECOND), start_listening, s,
                0);
}

void
servers_plan_restarts(void)
{
    const struct plan *p = run->plan;
    uint64_t at_ns = run->start_ns + p->trouble_from_ns;

    GS_EACH(struct server, s, servers, p->server_count) {
        if (p->shape.trouble != RESTARTING || !s->plan->is_troubled)
            continue;
        machines_at(at_ns, stop_listening, s, 0);
        at_ns += (uint64_t)(p->shape.outage * SECOND);
        machines_at(at_ns, start_listening, s, 0);
        at_ns += 10 * SECOND;
    }
}

/* ---- requests ---- */

static bool
exceeds_rate(struct server *s)
{
    uint64_t second = (machines.now_ns - run->start_ns) / SECOND;

    if (second != s->second)
        s->accepted = 0;
    s->second = second;
    return s->accepted++ * run->plan->mean_work_ns >= s->plan->places * SECOND;
}

static bool
needs_place(const struct job *j)
{
    return call_of(j)->style != POLL && call_of(j)->style != ERRAND;
}

/* Returns true if the server has responded at once. */
static bool
turn_away(struct job *j)
{
    const struct plan *p = run->plan;
    struct server *s = j->peer->server;
    bool is_down = has_trouble(s, RECOVERING) ||
                   (has_trouble(s, DYING) && machines.now_ns - run->start_ns < p->hang_from_ns);
    bool has_bad_luck = has_trouble(s, FLAKY) && gs_rng_below(&luck, 1000) < 1000 * p->shape.share;
    bool is_full = shape_has_no_queue(&p->shape) && s->busy >= s->plan->places && needs_place(j);
    const char *pause = p->shape.asks_for_pause ? "retry-after: 1\r\n" : "";

    if (is_down || has_bad_luck || mistreats(j, FAILING))
        respond(j->peer, 503, pause, "{}");
    else if (is_full)
        respond(j->peer, p->shape.when_full == SHEDS ? 429 : 503, pause, "{}");
    else if (has_trouble(s, LIMITED) && exceeds_rate(s))
        respond(j->peer, 429, "retry-after: 1\r\n", "{}");
    else if (has_trouble(s, THROTTLED))
        respond(j->peer, 429, "retry-after: 30\r\n", "{}");
    else if (mistreats(j, WRONG) && call_of(j)->style != STREAM)
        answer(j, "x-wrong: 1\r\n");
    return !j->peer->job;
}

static void
serve(struct job *j)
{
    struct outcome *o = &run->outcomes[j->call];
    struct server *s = j->peer->server;
    enum style style = call_of(j)->style;
    uint64_t work_ns = call_of(j)->work_ns;

    if (o->arrivals++ == 0)
        o->arrived_ns = machines.now_ns;
    o->server = (uint32_t)(s - servers);
    if (mistreats(j, CRASHING)) {
        crash(s);
        return;
    }
    if (turn_away(j))
        return;
    /* A framework sends the headers of a stream before the application does anything. */
    j->has_headers = style == STREAM;
    if (j->has_headers)
        send_text(j->peer, "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n"
                           "transfer-encoding: chunked\r\n\r\n");
    if (j->has_headers && run->plan->shape.greets)
        send_text(j->peer, EVENT);
    if (mistreats(j, HANGING) || has_trouble(s, DYING))
        return;
    if (style != POLL && mistreats(j, SLOW))
        work_ns *= run->plan->shape.slowdown;
    if (!needs_place(j)) {
        machines_at(machines.now_ns + work_ns, on_poll_over, j, 0);
        return;
    }
    if (run->plan->shape.when_full == TIMES_OUT)
        machines_at(machines.now_ns + shape_timeout_ns(&run->plan->shape), on_timed_out, j, 0);
    j->parts = style == STREAM ? EVENTS : 1;
    j->part_ns = j->left_ns = (double)work_ns / j->parts;
    enqueue(j);
}

/* ---- connections ---- */

static void
on_data(void *peer, struct gs_slice bytes)
{
    struct peer *p = peer;

    if (!p->request) {
        p->request = gs_alloc(sizeof(*p->request));
        message_init(p->request, false, false);
        p->requests++;
    }
    GS_ASSERT(message_feed(p->request, bytes) == bytes.len);
    if (p->request->state != MESSAGE_WHOLE)
        return;
    p->job = gs_alloc(sizeof(*p->job));
    *p->job = (struct job){ .peer = p, .call = (uint32_t)message_number(p->request, "x-call") };
    gs_list_init(&p->job->place);
    gs_list_push_back(&jobs, &p->job->link);
    gs_free(p->request);
    p->request = NULL;
    if (p->server->plan->service > 0)
        enqueue(p->job);
    else
        serve(p->job);
}

static void
on_ended(void *peer, enum stream_end how GS_UNUSED)
{
    struct peer *p = peer;

    close_peer(p);
    if (p->job && run->plan->shape.cancels)
        drop(p->job);
}

static void
on_accepted(void *server, int fd)
{
    static const struct stream_sink_ops ops = { .room = stream_sink_any_bytes,
                                                .data = on_data,
                                                .ended = on_ended,
                                                .drained = stream_sink_ignore,
                                                .closed = stream_sink_ignore };
    struct peer *p = gs_zalloc(sizeof(*p));

    p->server = server;
    p->stream = stream_tcp_accept(run->loops[p->server->plan->machine], fd, &ops, p);
    gs_list_push_back(&peers, &p->link);
}

void
servers_start(struct run *r)
{
    run = r;
    gs_list_init(&peers);
    gs_list_init(&jobs);
    gs_rng_init(&luck, r->plan->seed);
    for (uint32_t i = 0; i < r->plan->server_count; i++) {
        struct server *s = &servers[i];

        *s = (struct server){ .plan = &r->plan->servers[i] };
        gs_list_init(&s->queue);
        gs_list_init(&s->working);
        start_listening(s, 0);
    }
}

void
servers_stop(void)
{
    GS_EACH(struct server, s, servers, run->plan->server_count)
        stop_listening(s, 0);
    GS_LIST_EACH_ENTRY(struct peer, p, &peers, link)
        close_peer(p);
}

void
servers_free(void)
{
    GS_LIST_EACH_ENTRY_SAFE(struct job, j, &jobs, link)
        gs_free(j);
    GS_LIST_EACH_ENTRY_SAFE(struct peer, p, &peers, link) {
        gs_free(p->request);
        gs_free(p);
    }
}
