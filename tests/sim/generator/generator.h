/* generator.h - one run of the generator, and what its files share. The README has an overview. */
#pragma once

#include "tests/sim/generator/grammar.h"
#include "tests/sim/path/mesh.h"

#define NODES 3
#define SERVICES 7 /* s1 to s7; see grammar/config.txt */
#define DELIVERIES_MAX 64
#define START_BYTES 400 /* of a body, in which the grammar and the oracles look for words */
#define OPEN_REQUESTS "/api/v1/why?open=true"
#define TEXT_MAX (64u << 20)
#define BUFFER ((struct gs_buf){ .max = TEXT_MAX })

/* Begins a function that the linker puts between the function `name` and its callers. */
#define WRAP(type, name, ...)                                                                      \
    type __real_##name(__VA_ARGS__);                                                               \
    type __wrap_##name(__VA_ARGS__);                                                               \
    type __wrap_##name(__VA_ARGS__)

/* ---- seeds (run.c) ---- */

enum oracle {
    ORACLE_ASSERTION,
    ORACLE_BODY,
    ORACLE_KEY,
    ORACLE_IDENTITY,
    ORACLE_DENIED,
    ORACLE_PREVIEW,
    ORACLE_BUDGET,
    ORACLE_BILL,
    ORACLE_FAN_OUT,
    ORACLE_MEMORY,
    ORACLE_REST,
    ORACLE_VIEWS,
    ORACLE_GRAMMAR, /* a node has refused a configuration or a policy */
    ORACLES
};
extern const char *const oracle_names[ORACLES];

struct options {
    uint64_t seed;
    uint64_t without; /* features */
    bool trace;
};

struct outcome {
    char failures[ORACLES][320]; /* the first one of each oracle; empty: none */
    uint64_t features;           /* that the seed has turned on */
    uint64_t calls, served, hash;
    uint32_t met[FEATURES_MAX][FEATURES_MAX]; /* calls with evidence of both features */
};

/* Runs one seed in a child process, so that a failed assertion ends only that seed. */
void generator_run(const struct options *o, struct outcome *out);

extern struct run {
    struct options options;
    struct outcome *outcome;
    struct mesh *mesh;
    struct request **requests; /* the id of a request is its index + 1 */
    uint64_t open;             /* requests */
    uint64_t buffer_mb;        /* of each node */
} run;

void run_fail(enum oracle o, const char *fmt, ...) GS_PRINTF(2, 3);
void run_trace(struct gs_slice text, const char *fmt, ...) GS_PRINTF(2, 3);
bool run_has(const char *feature);
/* Starts a draw. Each purpose has keys of its own, and `number` selects one of them. */
struct draw run_draw(const char *purpose, uint64_t number);
uint64_t run_number(const char *rule, uint64_t number); /* draws by a rule that gives a number */

/* ---- what is known about each call ---- */

struct delivery { /* of a request to a server */
    unsigned port;
    unsigned sender; /* the node that has connected to the server */
    uint64_t digest; /* of the response's body */
    uint64_t tokens; /* that the response reports */
    bool is_sent;    /* the whole response */
    bool is_good;    /* and it gave the node no reason to try again */
    bool is_final;   /* the response has x-final */
    /* The service names no models, and got the call neither as a copy nor through another one. */
    bool is_ordinary;
};

struct request {
    unsigned long long id;
    uint64_t started_ns, ended_ns;
    /* The numbers of two draws: that of the request, and that of its node, its service and the
     * servers' responses. The calls of a crowd share both. */
    uint64_t number, fate;
    unsigned node, service; /* that the client has called */
    uint16_t port;          /* of that node, which decides who the caller is */
    uint64_t digest;        /* of its body */
    uint64_t evidence;      /* features */
    const char *mcp;        /* its tool, or else what a preview calls its body */
    bool is_upgrade, is_over;
    bool is_billable; /* the nodes could read the usage in its response, and were to count it */
    bool is_answered_preflight;       /* a node has responded to it by a CORS policy */
    const struct delivery *served_by; /* whose whole response the client got; NULL: none */
    struct delivery deliveries[DELIVERIES_MAX];
    unsigned delivered;
};

struct request *request_find(uint64_t id); /* NULL: no client has sent it */
/* Writes the path of the caller's SPIFFE ID, such as "/node/n0". */
void request_principal(const struct request *r, char *out, size_t size);
/* Records the features for which the text is evidence. */
void request_observe(struct request *r, struct gs_slice text);

/* ---- a connection of a client or a server (party.c) ---- */

struct party;

struct role {
    void (*on_head)(struct party *p);    /* also for an interim response */
    void (*on_message)(struct party *p); /* `in` and `body` are complete */
    void (*on_sent)(struct party *p);    /* the own message is */
    void (*on_closed)(struct party *p);
};

struct party {
    struct gs_list link; /* in the list of a server, or among the idle clients */
    const struct role *role;
    struct gs_loop *loop;
    struct stream *stream;
    struct request *request; /* NULL: none, or one that a node has sent for itself */
    /* What it receives. */
    struct message in;
    struct gs_buf body;
    bool is_deaf, is_websocket;
    /* What it sends. The headers of `plan` also control how; see grammar/requests.txt. */
    struct message plan;
    struct gs_buf out;
    size_t sent, head_bytes, pause_at, stop_at;
    uint64_t digest; /* of the body in `out` */
    enum { SEND_NOTHING, SEND_FIRST_PART, SEND_REST, SEND_CLOSE, SEND_DONE } step;
    struct gs_timer sends, listens, leaves;
    struct gs_defer deferred_free;
    /* Only for a server, and only for a client. */
    struct server *server;
    struct delivery *delivery;
    bool has_login; /* an earlier request has logged the whole connection in */
    struct gs_addr to;
    bool is_connecting, is_shared; /* it waits for the response to a CONNECT; it uses HTTP/2 */
};

extern const struct stream_sink_ops party_ops;

struct party *party_new(const struct role *role, struct gs_loop *loop);
void party_expect(struct party *p, bool is_response, bool is_head); /* the next message */
/* Prepares a message. text: a head and a body, as the grammar gives them. */
void party_plan(struct party *p, struct gs_slice text);
void party_send(struct party *p); /* what is left of that message */
void party_write(struct party *p, struct gs_slice bytes);
void party_stop_reading(struct party *p, uint64_t ms);
void party_abort(struct party *p);

static inline struct gs_slice
head_of(const struct message *m)
{
    return gs_slice(m->head, m->head_len);
}

static inline bool
has_field(const struct message *m, const char *name)
{
    return message_field(m, name).len > 0;
}

/* ---- clients.c, servers.c ---- */

void clients_call(void *unused, uint64_t number); /* starts one call, or a crowd of them */
void clients_stop(void);

void servers_start(void);
void servers_change(uint64_t number); /* one server gets another mood, goes down, or comes back */
void servers_stop(void);

struct slot_counts { /* of all instances of one node */
    uint64_t taken;
    uint64_t answered; /* requests that have their whole response, but are still uploading */
};
struct slot_counts servers_count_slots(const struct node *n);

static inline unsigned
service_at(unsigned port)
{
    return port / 10 % 10;
}

static inline bool
is_provider(unsigned port)
{
    return port % 10 >= 4;
}

/* ---- configuration and policy (changes.c) ---- */

void changes_draw_config(unsigned node, struct gs_buf *out);
void changes_put_config(const struct node *n, struct gs_buf *out); /* and the files of its keys */
void changes_apply_all(void);
void changes_make(uint64_t number); /* one change; time passes meanwhile */
/* Draws the object of a rule whose name begins with "object_". An empty text means that the service
 * has no such object. */
void changes_draw_object(const struct rule *r, unsigned service, uint64_t version,
                         struct gs_buf *out);
/* Has a policy of the service contained this word on all nodes, ever since that time? */
bool changes_have_kept(unsigned service, const char *word, uint64_t since_ns);
/* Has the called host been a service for the calling node, ever since the call has started? */
bool changes_have_kept_service(const struct request *r);
bool changes_use_holder(unsigned node, unsigned service); /* the node lacks its keys */
bool changes_is_holder(unsigned node);                    /* of any service */
/* Has the service had holders, and no other kind on any node, ever since that time? */
bool changes_have_shared(unsigned service, uint64_t since_ns);
bool changes_have_ignored_tokens(void); /* on any node, at any time */

/* ---- a holder that is killed (kills.c) ---- */

void kills_plan(void); /* before the first call */
bool kills_are_planned(void);
uint64_t kills_stretch(void);             /* the factor for the pauses between calls */
void kills_after_change(uint64_t number); /* may kill a holder, and returns when it runs again */
/* Was the node killed during the call, or less than after_ns after the call's end? */
bool kills_have_hit(unsigned node, const struct request *r, uint64_t after_ns);

/* ---- the oracles (oracles.c, memory.c) ---- */

/* Hashes a body without the parts that a node may edit, and removes those from the buffer. */
uint64_t body_digest(struct gs_buf *body);
void judge_head(struct party *server, unsigned port);
void judge_request(struct party *server);
void judge_unfinished_request(struct party *server);
void judge_response(struct party *client);
void judge_call(const struct request *r);       /* when all calls have ended */
void judge_sent_to_node(struct gs_slice bytes); /* by another node, before any encryption */
void judge_report(struct gs_slice text); /* a line of a log, or a response of the admin API */
void judge_bill(unsigned service);       /* likewise, for a shared provider */
void judge_slots(void);                  /* every 100 ms */
void judge_views(void);                  /* views.c */
void judge_rest(struct node *n);

/* previews.c. Call the first three for a change of the security policy of a service (0: of any):
 * before it, with each response, and after it. confirmed_ns is 0 unless all nodes use the
 * change. */
void previews_before(unsigned service, const char *created); /* the text of a new object, or NULL */
void previews_add(const char *response);
void previews_after(uint64_t confirmed_ns);
void previews_stop(void);
void previews_on_config(const char *config);
void previews_on_request(struct request *r, const struct party *client);
void judge_preview_at_server(const struct party *server, unsigned port);
void judge_preview_in_log(const struct request *r, struct gs_slice line);

void memory_start(void); /* from now on, count what each node allocates */
void judge_memory(unsigned node);
