/* mesh.h - one run of the data path, as a scenario sees it: nodes with the product's own proxy,
 * instances of a service, clients, and a record of each request.
 *
 *     client ──▶ node a: proxy ──▶ local instance                         HERE
 *                             ══▶ node b: proxy ──▶ instance              THERE
 *
 * The snapshots are built by node.c from the scenario's instances; everything else is the product's
 * code. ask() lets time pass until there is a response. */
#pragma once

#include <stdio.h>

#include <gossamer/proxy.h>

#include "tests/sim/path/machine.h"
#include "tests/sim/path/message.h"
#include "tests/sim/path/stream_sim.h"

#define MS UINT64_C(1000000)
#define SECOND UINT64_C(1000000000)
#define ARRIVALS_MAX 8
#define ACCESS_FILE "/access.log"
#define INSTANCES_MAX 16
#define VERSIONS 2
#define CALLER_NETNS 7 /* see setup.pods; an instance has this + 1 + its index */
#define CALLER_IP ((struct gs_addr){ 4, 0, { 10, 244, 0, 7 } })
#define CLUSTER_IP ((struct gs_addr){ 4, 80, { 10, 96, 0, 80 } })
#define INSTANCE_STREAMS 8 /* at a time, on one HTTP/2 connection of an instance */

/* Where the instances are: on the caller's node, each on its own node, or spread over all nodes. */
enum place { HERE, THERE, EVERYWHERE, PLACES };

/* What an instance does with a request, as text: "ok", "503", "reset", "late:300" ... See the table
 * in deeds.c. */
struct deed {
    const struct deed_kind *kind;
    uint64_t number;
};
struct deed deed_parse(const char *text);

struct instance {
    struct mesh *mesh;
    uint32_t index;
    char name[4]; /* "a", "b" ... */
    struct machine *machine;
    struct gs_loop *loop;
    struct gs_addr address;
    uint32_t version;        /* 1; the second half of the instances has 2 */
    enum endpoint_tier tier; /* as its owner publishes it */
    bool listed;
    bool unready;              /* it fails HTTP health checks */
    bool ignores_checks;       /* it does not respond to them */
    bool nowhere;              /* the address of its node is not known */
    bool is_limited;           /* its node is */
    bool keeps_windows_closed; /* its next HTTP/2 connections send no WINDOW_UPDATE */
    bool refuses_streams;      /* its resets have the code REFUSED_STREAM */
    uint32_t reset_code;       /* of its other resets; 0: CANCEL, or INTERNAL_ERROR in a body */
    struct deed mood;          /* for requests without a deed */
    uint32_t slots;            /* its setting; 0: none */
    const char *models;        /* likewise; as YAML for a whole node; may be NULL */
    const char *template;      /* its label pod-template-hash, on a whole node; may be NULL */
    const char *model_list;    /* its response to GET /v1/models; NULL: 503 */
    struct gs_listener *listener;
    struct gs_list conns, parties; /* of HTTP; of flow.h */
    uint32_t asked, held, accepted;
    uint32_t
        most_at_once;   /* requests that it has had at the same time, while their clients waited */
    uint32_t discarded; /* requests that had arrived when instance_close_idle() closed */
    uint64_t asked_ns;  /* last request */
};

struct node;

/* What a node runs: only the proxy (node.c), or the whole program (../node/). */
struct program {
    void (*start)(struct node *n);
    void (*publish)(struct node *n); /* the list of instances has changed */
    void (*kill)(struct node *n);
    void (*stop)(struct node *n); /* returns when it has ended; checks for leaks */
};

struct node {
    struct mesh *mesh;
    void *process; /* private to the program */
    struct machine *machine;
    struct gs_loop *loop;
    struct trackers *trackers;
    struct snapshot_hub *hub;
    struct proxy *proxy;         /* NULL: it does not run */
    struct gs_addr outbounds[2]; /* the second one: see setup.two_callers and .forwards */
    bool drains, drained;
    const char *identity;   /* replaces setup.identity; may be NULL */
    const char *terms;      /* of the invite that a whole node first starts with; may be NULL */
    uint16_t inbound_shift; /* is added to port 4143 */
    uint64_t takeover_ms;   /* timeouts.takeover */
    uint64_t counted;       /* requests, by all its processes that have ended */
    uint64_t raw_requests;  /* at most so many were sent to it as raw bytes */
    uint32_t starts;
};

struct arrival { /* of a request at an instance */
    struct instance *at;
    uint64_t at_ns;
    uint64_t length, status; /* of the response that the instance sends */
    bool complete;           /* the whole request arrived */
    bool executed;           /* the request may have had an effect */
    bool is_text;            /* its body is not the usual pattern */
    bool answered;           /* the whole response was sent */
};

struct call {
    struct gs_list link;
    uint64_t id;
    const struct node *node;
    uint32_t starts; /* number of starts of that node before the request */
    const char *method;
    struct deed first, then; /* for the first instance that receives it; for all others */
    uint64_t body;           /* bytes */
    const char *text;        /* of the body; NULL: the usual pattern */
    bool chunked;
    uint32_t counts; /* it and its copies for mirrors, at most; 0: no client.c has sent it */
    bool ruled;      /* a rule chooses the version */
    /* The result. */
    bool over, cut;         /* cut: the response is incomplete */
    unsigned status;        /* 0: no response */
    uint64_t grpc_status;   /* in the head or in the trailers */
    char proxy_status[320]; /* empty: the response is from an instance */
    uint64_t asked_ns, over_ns;
    uint64_t denied;   /* retries that the budget had denied before the request */
    struct load *load; /* that sent it; NULL: none */
    struct arrival arrivals[ARRIVALS_MAX];
    uint32_t arrived;
    struct arrival copies[ARRIVALS_MAX]; /* for a mirror; instances treat them by their mood */
    uint32_t copied;
};

#define GRPC_FIELDS "content-type: application/grpc\r\n" /* of a POST, with protocol grpc */
#define MCP_FIELDS "accept: application/json, text/event-stream\r\n"
#define MCP_CALL(tool) "{\"method\":\"tools/call\",\"params\":{\"name\":\"" tool "\"}}"

struct ask {
    const char *method;     /* NULL: GET */
    const char *path;       /* NULL: /call */
    const char *how, *then; /* deeds; NULL: the instance's mood */
    uint64_t body;
    bool chunked;
    struct node *node;  /* NULL: the first one */
    uint64_t leaves_ms; /* the client resets its connection after that; 0: it does not */
    uint64_t pauses_ms; /* in the middle of the body */
    bool trickles;      /* it pauses after each byte of the second half, too */
    const char *fields; /* further header lines, each with its CRLF; NULL: none */
    uint32_t caller;
    const char *text; /* replaces `body`; it must last as long as the request */
    bool expects;     /* 100-continue, before it sends the body */
};

/* Clients that each send one request after the other. */
struct load {
    struct mesh *mesh;
    void (*pick)(struct mesh *m, struct ask *a); /* chooses the next request */
    uint64_t left;                               /* requests */
    uint64_t think_ns; /* maximum pause of a client between two requests */
    uint32_t thinking; /* clients between two requests */
};

struct setup {
    enum place place;
    uint32_t instances;                /* 0: two */
    uint32_t nodes;                    /* EVERYWHERE */
    struct snapshot_settings timeouts; /* 0: the usual */
    struct outlier_policy outliers;    /* all 0: the default policy */
    const struct connection_policy *connections;
    const struct retry_policy *retries;  /* of the rule for all requests */
    uint64_t rule_timeout_ms;            /* of that rule */
    const struct route_actions *actions; /* of that rule */
    const struct rate_limit *rate;       /* NULL: none */
    enum workload_protocol protocol;     /* of the service */
    bool greets;                         /* its instances speak first, and serve no HTTP */
    bool forwards; /* the second outbound port leads to it; always with tcp and auto */
    bool two_callers;
    uint32_t workers; /* of each whole node; 0: one. A node with more cannot be killed or frozen */
    bool pods;        /* each instance is a pod, and the first node has one that calls them */
    bool headless;    /* with `pods`: their Service also counts as a headless one */
    enum { HTTP1_CLIENTS, MIXED_CLIENTS, HTTP2_CLIENTS } clients;
    bool mostly_tls;  /* without `identity`, three seeds in four use mutual TLS instead of one */
    bool http_checks; /* whole nodes check /healthz instead of only connecting */
    const struct program *program; /* NULL: only the proxy */
    const char *const *zones;      /* of whole nodes; NULL: none */
    const char *const *sites;      /* the same; they all export the service */
    const char *identity;          /* of whole nodes: "mode: mesh"; NULL: depends on the seed */
    uint32_t limited;  /* the last whole nodes have invites for their name and default/tools */
    const char *terms; /* replace those; may be NULL */
    const char *const *invites; /* instead, the terms of each node, or NULL; may be NULL */
    const char *join; /* a name for gossip.join; such nodes bind wildcards. NULL: all addresses */
    /* Writes the whole configuration of a whole node, instead of the usual one; may be NULL. */
    void (*put_config)(const struct node *n, struct gs_buf *out);
    uint64_t seed;
    FILE *trace; /* NULL: none */
};

enum path_oracle {
    PATH_CROSSED,   /* a response of another request */
    PATH_TRUNCATED, /* a message looked complete, but was not */
    PATH_TWICE,     /* a POST that was executed more than once */
    PATH_RULE,      /* a retry went to another version than the rule had chosen */
    PATH_GAVE_UP,   /* a request failed that could have been retried */
    PATH_REST,      /* a resource was not released */
    PATH_COUNTS,    /* counters do not add up */
    PATH_KILLED,    /* a GET failed because another node was killed */
    PATH_DIVERGED,  /* nodes have different views of the mesh */
    PATH_LOST,      /* an acknowledged change was lost */
    PATH_BUSY,      /* a node repeats a request without a pause */
    PATH_EXPECTED,  /* an expectation of the scenario failed */
    PATH_ORACLES
};

struct mesh {
    struct setup setup;
    struct node nodes[MACHINES_MAX];
    uint32_t node_count;
    struct instance instances[INSTANCES_MAX];
    uint32_t instance_count;
    uint32_t weights[VERSIONS];            /* shares of the requests; all 0: there is no rule */
    struct gs_loop *outside[MACHINES_MAX]; /* of clients and instances, by machine */
    struct gs_list calls;                  /* all, the newest last */
    struct gs_list sessions;               /* translator.h */
    uint64_t call_count, calls_open;
    struct gs_list flows; /* flow.h */
    uint64_t flow_count, flows_open;
    struct gs_rng rng;       /* the scenario's */
    uint64_t changed_ns;     /* last change of the usable instances */
    bool only_kills;         /* no other faults: GETs to living nodes must succeed */
    bool has_rollout;        /* from version 1 to 2 */
    bool keeps_key;          /* whole nodes have the mesh key in state_dir */
    uint32_t lost_seeds;     /* so many addresses in gossip.join have no machine; they come first */
    uint32_t dying;          /* killed processes that are not freed yet */
    const char *more_config; /* of whole nodes; may be NULL */
    const char *more_services;    /* items of `services`, after those of the instances */
    const char *response_headers; /* that all instances add; may be NULL */
    struct message last_request, last_response; /* as an instance and a client got them */
    bool failed;
    enum path_oracle oracle; /* the first one that failed */
    char why[512];
};

struct mesh *mesh_new(const struct setup *s);
void mesh_end(struct mesh *m);  /* drains every node, and checks that nothing is left */
void mesh_free(struct mesh *m); /* after that */
void mesh_run(struct mesh *m, uint64_t ns);
void mesh_publish(struct mesh *m); /* publish the current instances to all nodes */
void mesh_fail(struct mesh *m, enum path_oracle o, const char *fmt, ...) GS_PRINTF(3, 4);
/* Let time pass until the condition is true; at most 60 s. */
#define mesh_until(m, condition)                                                                   \
    do {                                                                                           \
        uint64_t at_most_ns = machines.now_ns + 60 * SECOND;                                       \
                                                                                                   \
        while (!(condition) && machines.now_ns < at_most_ns && machines_step())                    \
            ;                                                                                      \
        expect(m, condition);                                                                      \
    } while (0)
#define expect(m, condition)                                                                       \
    do {                                                                                           \
        if (!(condition))                                                                          \
            mesh_fail(m, PATH_EXPECTED, "%s:%d: not so: %s", __FILE__, __LINE__, #condition);      \
    } while (0)

/* ---- requests (client.c) ---- */

struct call *call_find(struct mesh *m, uint64_t id);        /* NULL: not found */
struct call *call_new(struct mesh *m, const struct ask *a); /* recorded, but not sent */
struct call *ask_start(struct mesh *m, const struct ask *a);
struct call *ask(struct mesh *m, const struct ask *a);
struct call *get(struct mesh *m); /* GET, with a normal response */
void calls_start(struct load *l, uint32_t clients);
void calls_wait(struct load *l);                      /* until all requests have ended */
void call_judge(struct mesh *m, struct call *c);      /* the oracles of one request (oracle.c) */
void mesh_judge_rest(struct mesh *m, struct node *n); /* a process of the node has ended */
void mesh_judge_counts(struct mesh *m);               /* all processes have */

/* ---- connections of which a scenario says every byte (line.c) ---- */

struct line {
    struct mesh *mesh;
    struct node *to;
    struct gs_loop *loop;
    struct stream *stream; /* NULL: closed */
    struct message answer; /* the last one */
    uint32_t answers;      /* number of complete responses */
    uint64_t heard;        /* bytes */
    bool open, deaf, ended;
    enum stream_end how; /* if ended */
    uint64_t over_ns;
};

struct line *line_open(struct mesh *m, struct node *n);
/* From the machine of that node. */
struct line *line_open_from(struct mesh *m, struct node *n, const struct gs_addr *to);
void line_say(struct line *l, const char *text);
void line_stops_reading(struct line *l);
void line_close(struct line *l);

enum flood { ON_NEW_LINES, AFTER_A_RESPONSE };
/* Exceeds a memory limit of 8 MiB on the first node with incomplete heads, then closes their
 * connections. Each head is small and new, so it ranks below a transfer that has waited. */
void lines_flood(struct mesh *m, enum flood when);

/* ---- instances (instance.c) ---- */

void instance_init(struct mesh *m, uint32_t index, struct machine *at);
void instance_listen(struct instance *i, bool listens); /* false: connections are refused */
void instance_mood(struct instance *i, const char *deed);
void instance_release(struct instance *i);               /* respond to all requests that it holds */
void instance_say(struct instance *i, const char *text); /* send these bytes to them instead */
uint32_t instance_conns(const struct instance *i);
/* Close one of its connections that is idle from its point of view. */
void instance_close_idle(struct instance *i, struct gs_rng *r);

/* ---- nodes (node.c) ---- */

void node_init(struct mesh *m, uint32_t index);
void node_start(struct node *n);
void node_publish(struct node *n);
void node_kill(struct node *n); /* SIGKILL; node_start() starts it again */
void node_drain(struct node *n);
void node_stop(struct node *n); /* drains it, checks that nothing is left, and frees it */
struct proxy_counters node_counters(const struct node *n);
uint64_t node_retries_prevented(const struct node *n); /* by a budget, or as withheld */
/* Simulates another worker on each node. That worker uses up the memory, or frees it again. */
void nodes_set_full(struct mesh *m, bool is_full);
/* Sets `overrun` on the last node. Its sockets are still read, unless machines.obeys_overrun. */
void node_set_overrun(struct mesh *m, bool is_overrun);
struct stat_sum node_stat(const struct node *n); /* outbound, of the service */
void cell_add(const struct proxy *p, uint32_t cell, struct stat_sum *sum); /* of all workers */
uint64_t retries_in(const struct stat_sum *s);
uint32_t node_tracker_number(const struct node *n, const struct instance *i);
struct tracker *node_tracker(const struct node *n, const struct instance *i);
bool node_ejects(const struct node *n, const struct instance *i);
