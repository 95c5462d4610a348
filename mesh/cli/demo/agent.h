/* agent.h - what a sample agent does for one request: it calls other services through its node,
 * one after the other. */
#pragma once

#include <gossamer/base/buf.h>

#include "mesh/cli/cli.h"
#include "mesh/node/fetch/fetch.h"

struct calls_options {
    struct gs_loop *loop;
    struct h1_pool *pool;
    struct gs_addr via;        /* the outbound port of the node */
    struct cli_texts services; /* "NAME", "a2a:NAME", "grpc:NAME", "model:NAME", "tcp:NAME:PORT" */
};

/* The headers that an agent passes on from its request to each of its calls, as OpenTelemetry does.
 * Each may be empty. */
struct agent_context {
    char traceparent[56];
    char baggage[64]; /* names the end user, as in "user.id=alice" */
};

struct calls {
    const struct calls_options *o;
    void (*done)(struct calls *c); /* called once, from the loop */
    struct agent_context context;
    struct gs_buf results; /* the responses so far, as a JSON list */
    char failure[160];     /* why a call has failed; empty if none has */
    /* Private to agent.c. */
    size_t at;
    unsigned attempts, status;
    bool is_complete; /* the response has the end that its protocol demands */
    struct gs_buf body;
    struct gs_timer timer;
    struct stream *stream;
};

/* The agents speak A2A 1.0 in its binding HTTP+JSON. */
#define AGENT_PATH "/message:send"
#define AGENT_COMPLETED "\"state\":\"TASK_STATE_COMPLETED\""

struct agent_message {
    struct head head;
    struct field fields[4];
    char body[160];
};

/* Fills *m with the question that all agents ask. Returns its body. *m points into *context. */
struct gs_slice agent_ask(struct agent_message *m, struct gs_rng *rng, const char *service,
                          const struct agent_context *context);

void agent_start(struct calls *c); /* set o, done and context first */
/* Call it only before agent_start(), or after `done` was called. */
void agent_fini(struct calls *c);
