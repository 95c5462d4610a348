/* clients.c - sends the requests of grammar/requests.txt. A client keeps its connection for later
 * calls, so bytes that belong to no response meet another call. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/stream.h>

#include "tests/sim/generator/generator.h"
#include "tests/sim/path/translator.h"

#define WORD_BYTES 96

static struct gs_list idle = { &idle, &idle };
/* The latest id of a task or a stored response, and the latest session of MCP, that each service
 * has given to a client. Follow-ups name them. */
static char handles[SERVICES + 1][WORD_BYTES], sessions[SERVICES + 1][WORD_BYTES];

/* The latest calls at which two or more servers have failed. Few calls get that far by chance, but
 * that is where the most features act on one request. So some later calls meet the same failures
 * again, with another request. */
static const struct request *unlucky[16];
static uint64_t unlucky_count;

static void
remember(struct party *p)
{
    const char *handle = strstr(gs_buf_cstr(&p->body), "\"made-by-");
    struct gs_slice session = message_field(&p->in, "mcp-session-id");

    if (handle)
        (void)snprintf(handles[p->request->service], WORD_BYTES, "%.*s",
                       (int)strcspn(handle + 1, "\""), handle + 1);
    if (session.len > 0)
        (void)snprintf(sessions[p->request->service], WORD_BYTES, "%.*s", GS_SLICE_FMT(session));
}

static void
end_call(struct party *p)
{
    if (!p->request)
        return;
    machine_trace(loop_machine(p->loop), NULL,
                  p->in.state == MESSAGE_WHOLE ? "response" : "cut off", p->request->id,
                  p->in.status);
    if (p->request->delivered >= 2 && !p->request->deliveries[0].is_good &&
        !p->request->deliveries[1].is_good && p->request->fate == p->request->number)
        unlucky[unlucky_count++ % GS_COUNT(unlucky)] = p->request;
    p->request->is_over = true;
    p->request->ended_ns = machines.now_ns;
    p->request = NULL;
    run.open--;
    gs_loop_disarm(p->loop, &p->leaves);
}

/* Sends the request. The frame of a WebSocket waits for the 101. */
static void
start(struct party *p)
{
    party_expect(p, true, gs_slice_eq(message_word(&p->plan, 0), GS_SLICE("HEAD")));
    party_stop_reading(p, message_number(&p->plan, "x-deaf-ms"));
    if (has_field(&p->plan, "sec-websocket-version"))
        party_write(p, gs_slice(p->out.ptr, p->sent = p->head_bytes));
    else
        party_send(p);
}

static void
on_head(struct party *p)
{
    if (!p->request) { /* a node may send 408 before it closes an idle connection */
        if (p->in.status != 408)
            run_fail(ORACLE_BODY, "an idle client got the status %u", p->in.status);
        party_abort(p);
    } else if (p->in.status == 101) {
        p->is_websocket = true;
        party_send(p);
    } else if (p->in.status >= 200) {
        run_trace(head_of(&p->in), "call %llu: the client gets", p->request->id);
        request_observe(p->request, head_of(&p->in));
    }
}

static void
on_message(struct party *p)
{
    bool is_reusable = p->step == SEND_DONE && !p->is_shared && !p->is_websocket &&
                       !has_field(&p->plan, "x-tunnel") && !has_field(&p->in, "connection");

    if (p->is_connecting && p->in.status == 200) {
        p->is_connecting = false;
        start(p);
        return;
    }
    remember(p);
    if (!p->is_connecting)
        judge_response(p);
    end_call(p);
    party_expect(p, true, false);
    if (is_reusable)
        gs_list_push_back(&idle, &p->link);
    else
        stream_close(p->stream);
}

static struct party *
get_connection(const struct node *n, uint16_t port, bool is_http2)
{
    static const struct role client = { on_head, on_message, NULL, end_call };
    struct gs_addr to = n->machine->address;
    struct party *p;

    to.port = port;
    GS_LIST_EACH(l, &idle) {
        p = GS_LIST_ENTRY(l, struct party, link);
        if (!is_http2 && gs_addr_eq(&p->to, &to) && !p->stream->closing) {
            gs_list_remove(l);
            return p;
        }
    }
    p = party_new(&client, run.mesh->outside[n->machine->index]);
    p->to = to;
    p->is_shared = is_http2;
    loop_touch(p->loop);
    p->stream = is_http2 ? translator_open(run.mesh, p->loop, &to, &party_ops, p)
                         : stream_tcp_connect(p->loop, &to, &party_ops, p);
    return p;
}

static void
send_request(struct request *r, const char *text)
{
    struct node *n = &run.mesh->nodes[r->node];
    struct party *p =
        get_connection(n, (uint16_t)number_after(text, "x-port: "), strstr(text, "x-http2: "));
    struct gs_slice host;
    char connect[128];

    p->request = r;
    r->port = p->to.port;
    party_plan(p, gs_slice_str(text));
    r->digest = p->digest;
    previews_on_request(r, p);
    r->is_upgrade = has_field(&p->plan, "sec-websocket-version");
    n->raw_requests += DELIVERIES_MAX; /* this also bounds the children that reach no server */
    machine_trace(n->machine, NULL, "calls", r->id, p->out.len);
    run_trace(gs_slice_str(text), "call %llu: a client of n%u sends", r->id, r->node);
    if (!(p->is_connecting = has_field(&p->plan, "x-tunnel"))) {
        start(p);
        return;
    }
    host = message_field(&p->plan, "host");
    (void)snprintf(connect, sizeof(connect), "CONNECT %.*s:80 HTTP/1.1\r\nhost: %.*s:80\r\n\r\n",
                   GS_SLICE_FMT(host), GS_SLICE_FMT(host));
    party_expect(p, true, true);
    party_write(p, gs_slice_str(connect));
}

static uint64_t
draw_fate(uint64_t number)
{
    uint64_t count = unlucky_count < GS_COUNT(unlucky) ? unlucky_count : GS_COUNT(unlucky);

    return count > 0 && run_number("repeats_failures", number) ? unlucky[number % count]->fate
                                                               : number;
}

void
clients_call(void *unused, uint64_t number)
{
    uint64_t fate = draw_fate(number);
    unsigned service = (unsigned)run_number("called_service", fate);
    uint64_t count = run_number("crowd", number);
    struct draw d = run_draw("request", number);
    struct gs_buf text = BUFFER;
    char subject[32];

    (void)unused;
    (void)snprintf(subject, sizeof(subject), "s%u %s %s", service, count > 1 ? "x-crowd" : "",
                   kills_are_planned() ? "own-user" : "");
    d.subject = gs_slice_str(subject);
    draw_set(&d, "s", "%u", service);
    draw_set(&d, "handle", "%s", handles[service][0] ? handles[service] : "made-by-0");
    draw_set(&d, "session", "%s", sessions[service][0] ? sessions[service] : "none");
    for (uint64_t left = count; left > 0; left--) {
        struct request *r = gs_zalloc(sizeof(*r));

        r->id = ++run.outcome->calls;
        r->number = number;
        r->fate = fate;
        r->started_ns = machines.now_ns;
        r->node = (unsigned)run_number("calling_node", fate);
        r->service = service;
        run.requests = gs_realloc(run.requests, r->id * sizeof(*run.requests));
        run.requests[r->id - 1] = r;
        run.open++;
        draw_set(&d, "id", "%llu", r->id);
        gs_buf_clear(&text);
        grammar_draw("request", &d, &text);
        send_request(r, gs_buf_cstr(&text));
    }
    gs_buf_fini(&text);
}

void
clients_stop(void)
{
    GS_LIST_EACH_SAFE(l, &idle)
        party_abort(GS_LIST_ENTRY(l, struct party, link));
}
