/* spenders.h - agents that call a model, and a provider that counts what they really use. */
#pragma once

#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/server.h"
#include "tests/sim/node/whole.h"

#define PORT 9100
#define PROVIDER "external: [{ name: llm, first_token: 0s, targets: ['http://0.test:9100'] }]\n"
#define BUDGET(limit)                                                                              \
    "apiVersion: gossamer.dev/v1\nkind: RateLimit\nmetadata: { name: llm }\n"                      \
    "spec: { host: llm, scope: mesh, limits: [{ name: all, " limit " }] }\n"
#define DAY (24 * 3600 * (int64_t)SECOND)
#define TEXT_EVENT "data: {\"model\":\"m\",\"choices\":[{\"delta\":{\"content\":\"a\"}}]}\n\n"
#define USERS 10021
#define LOOPING 20 /* users 1 to 20 */
#define HANG_UP ": hang up\n\n"

struct agent_call { /* what the provider does is in the headers */
    struct stream *stream;
    struct gs_buf request;
    struct message response;
    struct gs_defer deferred_free;
    uint32_t user;
    uint64_t tokens;
    bool hangs_up;
};

static struct {
    struct server server;
    uint64_t used; /* by the provider's count */
    uint64_t cut;  /* the part of that whose stream a kill has cut, so that no node has its count */
    uint32_t open, admitted, refused;
    uint64_t least_refused; /* what was used at the first refusal */
    char refusal[320];
    uint32_t user;             /* of the next calls; 0: none */
    bool states_limit;         /* the next calls have their output as max_tokens */
    uint32_t used_by[USERS];   /* by the provider's count */
    uint32_t refused_users[2]; /* calls of those who loop, and of the others */
} world;

/* ---- the provider ---- */

static inline void
on_request(struct server_conn *c)
{
    uint64_t output = message_number(&c->request, "x-output");

    world.used += message_number(&c->request, "x-prompt") + output;
    world.used_by[message_number(&c->request, "x-user")] +=
        (uint32_t)(message_number(&c->request, "x-prompt") + output);
    server_head(c, 200, "content-type: text/event-stream\r\n");
    server_chunk(c, GS_SLICE(TEXT_EVENT));
    c->ends_ns = machines.now_ns + SECOND + output * SECOND / 30;
}

/* An event has more than one token, on average. */
static inline void
end_stream(struct server_conn *c)
{
    uint64_t output = message_number(&c->request, "x-output");
    struct gs_buf text;

    c->ends_ns = 0;
    gs_buf_init(&text, 8u << 20);
    if (message_number(&c->request, "x-hangs-up")) {
        for (uint64_t i = 1; i < output * 4 / 5; i++)
            (void)gs_buf_put_str(&text, TEXT_EVENT);
        (void)gs_buf_put_str(&text, HANG_UP);
        server_chunk(c, gs_buf_slice(&text));
    } else {
        (void)gs_buf_printf(&text,
                            "data: {\"model\":\"m\",\"usage\":{\"prompt_tokens\":%llu,"
                            "\"completion_tokens\":%llu}}\n\ndata: [DONE]\n\n",
                            (unsigned long long)message_number(&c->request, "x-prompt"),
                            (unsigned long long)output);
        server_chunk(c, gs_buf_slice(&text));
        server_end(c);
        message_init(&c->request, false, false); /* the node reuses the connection */
    }
    gs_buf_fini(&text);
}

static inline void
run_for(struct mesh *m, uint64_t ns)
{
    for (uint64_t end_ns = machines.now_ns + ns; machines.now_ns < end_ns;) {
        mesh_run(m, end_ns - machines.now_ns < 100 * MS ? end_ns - machines.now_ns : 100 * MS);
        GS_LIST_EACH_SAFE(l, &world.server.conns) {
            struct server_conn *c = GS_LIST_ENTRY(l, struct server_conn, link);

            if (c->ends_ns > 0 && c->ends_ns <= machines.now_ns)
                end_stream(c);
        }
    }
}

/* ---- agents ---- */

static inline void
on_connected(void *sink)
{
    struct agent_call *a = sink;

    stream_write_slice(a->stream, gs_buf_slice(&a->request));
}

static inline void
on_data(void *sink, struct gs_slice bytes)
{
    struct agent_call *a = sink;

    (void)message_feed(&a->response, bytes);
    if (a->response.state == MESSAGE_WHOLE || gs_slice_contains(bytes, HANG_UP))
        stream_abort(a->stream);
}

static inline void
on_ended(void *sink, enum stream_end how)
{
    (void)how;
    stream_abort(((struct agent_call *)sink)->stream);
}

static inline void
free_call(struct gs_defer *d)
{
    struct agent_call *a = GS_CONTAINER(d, struct agent_call, deferred_free);

    world.open--;
    if (a->response.status == 200 && a->response.state != MESSAGE_WHOLE && !a->hangs_up)
        world.cut += a->tokens;
    world.admitted += a->response.status == 200;
    world.refused_users[a->user > LOOPING] += a->response.status != 200;
    if (a->response.status == 429 && world.refused++ == 0)
        world.least_refused = world.used;
    if (a->response.status == 429)
        (void)snprintf(world.refusal, sizeof(world.refusal), "%.*s",
                       GS_SLICE_FMT(message_field(&a->response, "proxy-status")));
    gs_buf_fini(&a->request);
    gs_free(a);
}

static inline void
on_closed(void *sink)
{
    struct agent_call *a = sink;

    gs_loop_free_later(a->stream->loop, &a->deferred_free, free_call);
}

static inline void
start_call(struct node *n, uint64_t prompt, uint64_t bytes, uint64_t output, bool hangs_up)
{
    static const struct stream_sink_ops ops = { stream_sink_any_bytes, on_data,      on_ended,
                                                stream_sink_ignore,    on_connected, on_closed };
    struct gs_loop *loop = n->mesh->outside[n->machine->index];
    struct agent_call *a = gs_zalloc(sizeof(*a));
    char limit[40] = "";

    a->tokens = prompt + output;
    a->hangs_up = hangs_up;
    message_init(&a->response, true, false);
    gs_buf_init(&a->request, 64u << 20);
    (void)gs_buf_put_str(&a->request, "POST /v1/chat/completions HTTP/1.1\r\n");
    if ((a->user = world.user) != 0)
        (void)gs_buf_printf(&a->request, "x-user: %u\r\nbaggage: a=b, user.id=u%u;c\r\n", a->user,
                            a->user);
    if (world.states_limit)
        (void)snprintf(limit, sizeof(limit), "\"max_tokens\":%llu", (unsigned long long)output);
    bytes = GS_MAX(bytes, (uint64_t)strlen(limit) + 2);
    (void)gs_buf_printf(&a->request,
                        "host: llm\r\nx-prompt: %llu\r\n"
                        "x-output: %llu\r\nx-hangs-up: %d\r\ncontent-length: %llu\r\n\r\n{%s%*s",
                        (unsigned long long)prompt, (unsigned long long)output, hangs_up,
                        (unsigned long long)bytes, limit, (int)(bytes - 1 - strlen(limit)), "}");
    world.open++;
    n->raw_requests++;
    loop_touch(loop);
    a->stream = stream_tcp_connect(loop, &n->outbounds[0], &ops, a);
}

/* One call of 1,000 tokens. True: it was admitted. */
static inline bool
is_admitted(struct mesh *m, uint32_t node)
{
    uint32_t admitted = world.admitted, refused = world.refused;

    start_call(&m->nodes[node], 990, 4000, 10, false);
    run_for(m, 2 * SECOND);
    expect(m, world.admitted + world.refused == admitted + refused + 1);
    return world.admitted > admitted;
}

static inline void
begin(struct mesh *m, const char *more_config, const char *budget)
{
    memset(&world, 0, sizeof(world));
    world.states_limit = true;
    server_start(&world.server, m, 0, PORT, on_request);
    converge_within(m, 30 * SECOND);
    m->more_config = more_config;
    mesh_publish(m);
    mesh_run(m, 2 * SECOND);
    expect(m, apply(&m->nodes[0], budget) == 200);
}

static inline void
end(struct mesh *m)
{
    server_stop(&world.server);
    mesh_until(m, world.open == 0);
}

static inline uint64_t
spent(struct mesh *m, uint32_t node, const char *query)
{
    char path[100];
    const char *at;

    (void)snprintf(path, sizeof(path), "/api/v1/cost?since=2000-01&%s", query);
    at = strstr(operator_get(&m->nodes[node], path), "\"total\":{\"calls\":");
    return at ? strtoull(at + strlen("\"total\":{\"calls\":"), NULL, 10) : UINT64_MAX;
}
