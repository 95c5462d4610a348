/* agents.c - makes the calls of a workload, and records how each one ends.
 *
 * In the control, the agents of a machine share one round robin, as they would with a local load
 * balancer. A session stays on its server there, and each call has a new connection, so that the
 * control never fails for a reason of its own. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/requests.h>

#include "tests/sim/baseline/baseline.h"

#define KEEP_ALIVE_NS (5 * SECOND) /* as in httpx */

struct connection {
    struct gs_list link;
    struct stream *stream; /* NULL: closed */
    struct message response;
    uint32_t call; /* its current or last one */
    uint64_t heard_ns;
};

struct session {
    bool has_begun;
    uint32_t server;
    char id[64]; /* of an MCP session */
};

static struct agents {
    struct run *run;
    struct gs_list connections;           /* the newest first */
    struct session sessions[PLANNED_MAX]; /* by chain */
    struct {
        uint32_t turn, open;
        uint64_t overloaded_ns;
    } on[MACHINES_MAX];
} all;

static const struct agent *
agent_of(uint32_t call)
{
    const struct plan *p = all.run->plan;

    return &p->agents[p->calls[call].agent];
}

static bool
is_busy(const struct connection *c)
{
    return all.run->outcomes[c->call].ending == OPEN;
}

static void
close_connection(struct connection *c)
{
    if (!c->stream)
        return;
    loop_touch(c->stream->loop);
    stream_close(c->stream);
    c->stream = NULL;
}

/* ---- the end of a call ---- */

static void begin_call(void *unused, uint64_t call);

static void
trace_call(const struct connection *c)
{
    static const char *const endings[] = { "", "served", "error", "cut", "gave up", "moved" };
    const struct planned_call *call = &all.run->plan->calls[c->call];
    const struct outcome *o = &all.run->outcomes[c->call];
    struct gs_slice reason = message_field(&c->response, "proxy-status");

    (void)fprintf(all.run->trace,
                  "%s call %u of agent %u at %.3f s, work %.1f s: %s %u after %.3f s, "
                  "%u arrivals, server %u %.*s\n",
                  all.run->has_mesh ? "mesh" : "control", c->call, call->agent,
                  (double)(o->began_ns - all.run->start_ns) / SECOND,
                  (double)call->work_ns / SECOND, endings[o->ending], o->status,
                  (double)(o->ended_ns - o->began_ns) / SECOND, o->arrivals, o->server,
                  GS_SLICE_FMT(reason));
}

static void
end_call(struct connection *c, enum ending ending)
{
    const struct plan *p = all.run->plan;
    struct outcome *o = &all.run->outcomes[c->call];
    uint32_t next = c->call + 1;

    o->ending = ending;
    o->status = c->response.status;
    o->is_refused =
        gs_slice_contains(message_field(&c->response, "proxy-status"), "connection_limit_reached");
    o->ended_ns = machines.now_ns;
    all.run->ended++;
    all.on[agent_of(c->call)->machine].open--;
    if (all.run->trace)
        trace_call(c);
    if (ending != SERVED || !all.run->has_mesh || !agent_of(c->call)->keeps_alive)
        close_connection(c);
    if (next < p->call_count && p->calls[next].chain != next)
        machines_at(machines.now_ns + p->calls[next].delay_ns, begin_call, NULL, next);
}

/* A turn that another server has answered lacks the session's history, so it is no success. The
 * session then goes on at that server. */
static enum ending
follow_session(const struct connection *c)
{
    const struct planned_call *call = &all.run->plan->calls[c->call];
    struct session *s = &all.sessions[call->chain];
    struct gs_slice id = message_field(&c->response, "mcp-session-id");
    uint32_t server = all.run->outcomes[c->call].server;
    bool has_moved = s->has_begun && s->server != server;

    if (call->style != MCP_SESSION && call->style != A2A_CONVERSATION)
        return SERVED;
    *s = (struct session){ .has_begun = true, .server = server };
    if (id.len > 0)
        (void)snprintf(s->id, sizeof(s->id), "%.*s", GS_SLICE_FMT(id));
    return has_moved ? LOST_SESSION : SERVED;
}

static void
on_data(void *connection, struct gs_slice bytes)
{
    struct connection *c = connection;

    GS_ASSERT(is_busy(c));
    GS_ASSERT(message_feed(&c->response, bytes) == bytes.len);
    c->heard_ns = machines.now_ns;
    if (c->response.state == MESSAGE_WHOLE)
        end_call(c, c->response.status == 200 ? follow_session(c) : ERROR_STATUS);
}

static void
on_ended(void *connection, enum stream_end how GS_UNUSED)
{
    if (is_busy(connection))
        end_call(connection, CUT);
    close_connection(connection);
}

static void
check_patience(void *connection, uint64_t call)
{
    struct connection *c = connection;
    uint64_t until_ns = c->heard_ns + all.run->plan->calls[call].patience_ns;

    if (all.run->outcomes[call].ending != OPEN)
        return;
    if (machines.now_ns >= until_ns)
        end_call(c, GAVE_UP);
    else
        machines_at(until_ns, check_patience, c, call);
}

/* ---- its beginning ---- */

static void
send_request(void *connection)
{
    struct connection *c = connection;
    const struct planned_call *call = &all.run->plan->calls[c->call];
    const struct session *s = &all.sessions[call->chain];
    char fields[192] = "", body[256] = "{}", context[32] = "", text[640];

    if (call->style == MCP_SESSION) {
        (void)snprintf(body, sizeof(body), "%s", MCP_CALL("search"));
        (void)snprintf(fields, sizeof(fields), MCP_FIELDS "%s%s%s",
                       s->has_begun ? "mcp-session-id: " : "", s->id, s->has_begun ? "\r\n" : "");
    } else if (call->style == A2A_CONVERSATION) {
        if (s->has_begun)
            (void)snprintf(context, sizeof(context), ",\"contextId\":\"c%u\"", call->chain);
        (void)snprintf(fields, sizeof(fields), "a2a-version: 1.0\r\n");
        (void)snprintf(body, sizeof(body),
                       "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"SendMessage\",\"params\":{"
                       "\"message\":{\"messageId\":\"m\",\"role\":\"ROLE_USER\",\"parts\":[]%s}}}",
                       context);
    }
    (void)snprintf(text, sizeof(text),
                   "POST /invoke HTTP/1.1\r\nhost: tools\r\nx-call: %u\r\n%s"
                   "content-type: application/json\r\ncontent-length: %zu\r\n\r\n%s",
                   c->call, fields, strlen(body), body);
    stream_write_slice(c->stream, gs_slice_str(text));
}

static struct gs_addr
choose_destination(uint32_t call)
{
    const struct plan *p = all.run->plan;
    const struct session *s = &all.sessions[p->calls[call].chain];
    uint32_t machine = agent_of(call)->machine, server;

    if (all.run->has_mesh)
        return run_address(machine, AGENT_PORT + p->calls[call].agent);
    server = s->has_begun ? s->server : (machine + all.on[machine].turn++) % p->server_count;
    return run_address(p->servers[server].machine, SERVER_PORT + server);
}

static struct connection *
find_idle(const struct agent *a)
{
    GS_LIST_EACH_ENTRY(struct connection, c, &all.connections, link) {
        if (!c->stream || is_busy(c) || agent_of(c->call) != a)
            continue;
        if (machines.now_ns - c->heard_ns < KEEP_ALIVE_NS)
            return c;
        close_connection(c);
    }
    return NULL;
}

/* Notes the machine's load in each of its calls that is still on its way, because the calls of a
 * burst may overtake each other. */
static void
count_open(uint32_t machine)
{
    uint32_t open = ++all.on[machine].open;

    if (open > BREAKER_REQUESTS)
        all.on[machine].overloaded_ns = machines.now_ns;
    for (uint32_t i = 0; i < all.run->plan->call_count; i++) {
        struct outcome *o = &all.run->outcomes[i];

        if (o->began_ns == 0 || o->ending != OPEN || o->arrivals > 0 ||
            agent_of(i)->machine != machine)
            continue;
        o->in_flight = GS_MAX(o->in_flight, open);
        o->met_overload |= machines.now_ns - all.on[machine].overloaded_ns < FAIR_ACTIVE_MS * MS;
    }
}

static void
begin_call(void *unused GS_UNUSED, uint64_t index)
{
    static const struct stream_sink_ops ops = { .room = stream_sink_any_bytes,
                                                .data = on_data,
                                                .ended = on_ended,
                                                .drained = stream_sink_ignore,
                                                .connected = send_request,
                                                .closed = stream_sink_ignore };
    uint32_t call = (uint32_t)index;
    struct gs_loop *loop = all.run->loops[agent_of(call)->machine];
    struct connection *c = find_idle(agent_of(call)) ?: gs_zalloc(sizeof(*c));
    struct gs_addr to = choose_destination(call);

    c->call = call;
    c->heard_ns = all.run->outcomes[call].began_ns = machines.now_ns;
    message_init(&c->response, true, false);
    count_open(agent_of(call)->machine);
    check_patience(c, call);
    loop_touch(loop);
    if (c->stream) {
        send_request(c);
    } else {
        c->stream = stream_tcp_connect(loop, &to, &ops, c);
        gs_list_push_front(&all.connections, &c->link);
    }
}

void
agents_start(struct run *r)
{
    all = (struct agents){ .run = r };
    gs_list_init(&all.connections);
    for (uint32_t i = 0; i < r->plan->call_count; i++) {
        if (r->plan->calls[i].chain == i)
            machines_at(r->start_ns + r->plan->calls[i].delay_ns, begin_call, NULL, i);
    }
}

void
agents_stop(void)
{
    GS_LIST_EACH_ENTRY(struct connection, c, &all.connections, link)
        close_connection(c);
}

void
agents_free(void)
{
    GS_LIST_EACH_ENTRY_SAFE(struct connection, c, &all.connections, link)
        gs_free(c);
}
