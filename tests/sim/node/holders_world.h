/* holders_world.h - a mesh with a shared provider, for holders.c and the files beside it.
 *
 *     n2: coder (v1), canary (coder v2), looper, gateway ─┬─▶ n0, a holder ─▶ its two targets
 *     n3, limited: guest, other ──────────────────────────┴─▶ n1, a holder ─▶ its two targets
 *
 * Each target is a server of its own with a key of its own, so a scenario can break it for one
 * holder. Each call that a target serves has CALL_TOKENS, which cost 1. */
#pragma once

#include <gossamer/base/buf.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/server.h"
#include "tests/sim/node/whole.h"

#define CALL_TOKENS 1000
#define STREAM_NS (3 * SECOND)
/* As a target's status: it sends nothing, or it stops after the first event of a stream. */
#define HANGS 1
#define STALLS 2

#define MANIFEST(api, kind, name, spec)                                                            \
    "---\n{ apiVersion: " api "/v1, kind: " kind ", metadata: { name: " name " }, spec: { " spec   \
    " } }\n"
#define LIMITS(host, limits)                                                                       \
    MANIFEST("gossamer.dev", "RateLimit", host, "host: " host ", scope: mesh, limits: [" limits "]")
#define ROUTE(host, rules)                                                                         \
    MANIFEST("networking.istio.io", "VirtualService", host, "hosts: [" host "], http: [" rules "]")
#define TO_LLM "route: [{ destination: { host: llm } }]"
#define POLICY(name, spec)                                                                         \
    MANIFEST("security.istio.io", "AuthorizationPolicy", name,                                     \
             "targetRefs: [{ group: '', kind: Service, name: llm }], " spec)
#define ALLOW(account)                                                                             \
    POLICY("llm", "rules: [{ from: [{ source: { principals: [cluster.local/ns/default/sa/" account \
                  "] } }] }]")
#define EACH_CALLER(tokens)                                                                        \
    "{ name: each, tokens: " #tokens ", reset: daily, per: { caller: true } }"

enum agent { CODER, CANARY, LOOPER, GATEWAY, GUEST, OTHER, LIMITED_NODE, HOLDER_NODE };

struct target {
    struct server server;
    unsigned status; /* of its responses; 0: 200 */
    uint32_t asked, served;
    bool has_file; /* the stored object that requests name */
    struct message last;
};

struct prompt {
    enum agent from;
    const char *host, *path, *method; /* NULL: llm, /v1/chat/completions and POST */
    const char *model, *fields;       /* NULL: "m", and no further headers */
    size_t padding;                   /* further bytes of the body */
    bool is_stream, is_socket, is_grpc;
    bool is_from_afar; /* the client is on another machine than the agent's port */
    bool holds_body;   /* it sends its body only with prompt_finish() */
};

struct answer {
    struct stream *stream; /* NULL: it has ended */
    struct gs_buf request;
    size_t head_bytes;
    char text[4096]; /* the start of the response, with its head */
    size_t len;
    unsigned status;
    struct server_conn *relay; /* the gateway passes the response on to this connection */
};

extern struct holders_world {
    struct mesh *mesh;
    struct target targets[2][2]; /* by holder */
    struct server gateway;
    const char *external[4]; /* the items of `external` on each node; NULL: none */
    const char *first_site;  /* of n0; NULL: that of the others */
    struct answer answers[256];
    uint32_t answer_count;
} shared;

void shared_put_config(const struct node *n, struct gs_buf *out);
/* Returns an item of `external` with the two targets of this holder, behind those in `before`. */
const char *shared_llm(uint32_t holder, const char *fields, const char *before);
/* Makes n0 and n1 holders, and applies prices and the policy, which may be empty. */
void shared_begin(struct mesh *m, const char *policy);
void shared_reload(struct mesh *m); /* after a change of shared.external */
void shared_end(struct mesh *m);
void shared_run(struct mesh *m, uint64_t ns);            /* like mesh_run(), but streams go on */
void shared_set_status(unsigned first, unsigned second); /* of the targets of both holders */
uint32_t shared_asked(void);
uint32_t shared_served(void);

struct answer *prompt_start(struct mesh *m, struct prompt p);
void prompt_finish(struct answer *a);
struct answer *prompt_wait(struct mesh *m, struct answer *a);
void prompt_give_up(struct mesh *m, struct answer *a); /* the agent closes its connection */
#define PROMPT(m, ...) prompt_wait(m, prompt_start(m, (struct prompt){ __VA_ARGS__ }))
/* Sends the calls one after the other, and returns how many have got this status. */
uint32_t prompts_with(struct mesh *m, unsigned status, uint32_t count, struct prompt p);

/* What the node n2 reports, once the other nodes have had the time to report to it. */
uint64_t shared_number(struct mesh *m, const char *path, const char *after, const char *key);
uint64_t billed_calls(struct mesh *m, const char *caller); /* NULL: of all callers */
/* `limit` is the name of a limit, or USED_BY() for an account of EACH_CALLER(). */
uint64_t budget_used(struct mesh *m, const char *host, const char *limit);
#define USED_BY(caller) "each\",\"caller\":\"default/" caller
bool node_shows(struct mesh *m, uint32_t node, const char *path, const char *text);
bool avoids_a_holder(struct mesh *m); /* does n2 eject one, or keep a cool-down for one? */
unsigned node_post(struct mesh *m, uint32_t node, const char *path, const char *body);

#define HOLDERS(run, ...)                                                                          \
    {                                                                                              \
        "holders." #run, run, .where = ONLY_EVERYWHERE, .setup = {                                 \
            WHOLE,                                                                                 \
            .nodes = 4,                                                                            \
            .instances = 1,                                                                        \
            .limited = 1,                                                                          \
            .terms = "n3 1 default/guest,default/llm,default/other",                               \
            .put_config = shared_put_config,                                                       \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }
