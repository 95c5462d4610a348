/* agents.c - makes the calls of a workload, and records how each one ends. */
#include "tests/sim/baseline/baseline.h"

struct session {
    bool has_begun;
    uint32_t server;
    char id[64];                 /* of an MCP session */
    char fields[192], body[256]; /* of its current call */
};

static struct agents {
    struct run *run;
    struct client clients[PLANNED_MAX];   /* by call */
    struct session sessions[PLANNED_MAX]; /* by series */
} all;

/* ---- the end of a call ---- */

static void begin_call(void *unused, uint64_t call);

static void
trace_call(uint32_t index, const struct message *response)
{
    static const char *const endings[] = {
        "", "served", "error", "cut", "gave up", "moved", "wrong"
    };
    const struct planned_call *call = &all.run->plan->calls[index];
    const struct outcome *o = &all.run->outcomes[index];
    struct gs_slice reason = message_field(response, "proxy-status");

    (void)fprintf(all.run->trace,
                  "%s call %u of agent %u at %.3f s, work %.1f s: %s %u after %.3f s, "
                  "%u arrivals, server %u %.*s\n",
                  all.run->mesh ? "mesh" : "control", index, call->agent,
                  (double)(o->began_ns - all.run->start_ns) / SECOND,
                  (double)call->work_ns / SECOND, endings[o->ending], o->status,
                  (double)(o->ended_ns - o->began_ns) / SECOND, o->arrivals, o->server,
                  GS_SLICE_FMT(reason));
}

/* A turn that another server has answered lacks the session's history, so it is no success. The
 * session then goes on at that server. */
static enum ending
follow_session(uint32_t index, const struct message *response)
{
    const struct planned_call *call = &all.run->plan->calls[index];
    struct session *s = &all.sessions[call->series];
    struct gs_slice id = message_field(response, "mcp-session-id");
    uint32_t server = (uint32_t)message_number(response, "x-server");
    bool has_moved = s->has_begun && s->server != server;

    if (call->style != MCP_SESSION && call->style != A2A_CONVERSATION)
        return SERVED;
    s->has_begun = true;
    s->server = server;
    if (id.len > 0)
        (void)snprintf(s->id, sizeof(s->id), "%.*s", GS_SLICE_FMT(id));
    return has_moved ? LOST_SESSION : SERVED;
}

static void
end_call(struct client *c, enum ending ending, const struct message *response)
{
    const struct plan *p = all.run->plan;
    struct outcome *o = &all.run->outcomes[c->call];
    uint32_t next = c->call + 1;

    if (ending == SERVED)
        ending =
            message_number(response, "x-wrong") ? WRONG_ANSWER : follow_session(c->call, response);
    o->ending = ending;
    o->status = response->status;
    o->ended_ns = machines.now_ns;
    all.run->ended++;
    if (all.run->trace)
        trace_call(c->call, response);
    if (next < p->call_count && p->calls[next].series != next)
        machines_at(machines.now_ns + p->calls[next].delay_ns, begin_call, NULL, next);
}

/* ---- its beginning ---- */

static void
write_request(struct client *c, const struct planned_call *call)
{
    struct session *s = &all.sessions[call->series];
    char context[32] = "";

    c->fields = s->fields;
    c->body = s->body;
    c->server = s->has_begun ? &s->server : NULL;
    if (call->style == MCP_SESSION) {
        c->body = MCP_CALL("search");
        (void)snprintf(s->fields, sizeof(s->fields), MCP_FIELDS "%s%.*s%s",
                       s->has_begun ? "mcp-session-id: " : "", (int)sizeof(s->id), s->id,
                       s->has_begun ? "\r\n" : "");
    } else if (call->style == A2A_CONVERSATION) {
        if (s->has_begun)
            (void)snprintf(context, sizeof(context), ",\"contextId\":\"c%u\"", call->series);
        c->fields = "a2a-version: 1.0\r\n";
        (void)snprintf(s->body, sizeof(s->body),
                       "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"SendMessage\",\"params\":{"
                       "\"message\":{\"messageId\":\"m\",\"role\":\"ROLE_USER\",\"parts\":[]%s}}}",
                       context);
    } else {
        /* A GET for a stream of events would only listen. */
        c->body = all.run->plan->shape.uses_get && call->style != STREAM ? NULL : "{}";
    }
}

static void
begin_call(void *unused GS_UNUSED, uint64_t index)
{
    const struct plan *p = all.run->plan;
    const struct planned_call *call = &p->calls[index];
    struct client *c = &all.clients[index];

    *c = (struct client){ .call = (uint32_t)index,
                          .service = p->shape.services - 1,
                          .machine = p->agents[call->agent].machine,
                          .port = AGENT_PORT + call->agent,
                          .keeps_alive = p->agents[call->agent].keeps_alive,
                          .done = end_call };
    write_request(c, call);
    all.run->outcomes[index].began_ns = machines.now_ns;
    c->is_direct =
        c->server ? all.clients[index - 1].is_direct : run_is_direct(all.run, machines.now_ns);
    client_call(c);
}

void
agents_start(struct run *r)
{
    all.run = r;
    memset(all.sessions, 0, r->plan->call_count * sizeof(all.sessions[0]));
    for (uint32_t i = 0; i < r->plan->call_count; i++) {
        if (r->plan->calls[i].series == i)
            machines_at(r->start_ns + r->plan->calls[i].delay_ns, begin_call, NULL, i);
    }
}
