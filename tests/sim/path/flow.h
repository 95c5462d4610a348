/* flow.h - TCP connections to the service, if its setup has the protocol tcp or auto. The client
 * sends the number of its flow, and then both parties follow their scripts. The bytes depend on the
 * flow, so the oracles detect lost, repeated and foreign ones, and a FIN after too few. */
#pragma once

#include "tests/sim/path/mesh.h"

struct script { /* of one party; by default it sends its bytes and then a FIN */
    uint64_t bytes;
    uint64_t deaf_ms; /* it starts to read only after this time */
    bool after_eof;   /* it starts to send when the other one has finished */
    bool holds;       /* it sends no FIN before flow_finish() */
    bool resets;      /* instead of the FIN */
};

struct flow_plan {
    struct node *node; /* NULL: the first one */
    struct node *from; /* whose machine has the client; NULL: the same */
    struct script client, server;
    uint64_t silent_ms; /* before the client sends anything */
    const char *hello;  /* a TLS server name: the client begins with a ClientHello; may be NULL */
    enum { BY_PORT, BY_CONNECT, BY_EAGER_CONNECT /* does not wait for the 200 */ } way;
};

struct party {
    struct gs_list link; /* of a server: instance.parties */
    struct mesh *mesh;
    struct flow *flow;     /* of a server: NULL until it has read the number */
    struct instance *at;   /* NULL: a client */
    struct stream *stream; /* NULL: not yet, or closed */
    struct gs_timer timer, wake;
    struct script script;
    struct message response; /* to the CONNECT */
    uint64_t sent, got;      /* without the greeting and the number */
    uint32_t greeted;        /* bytes of the server's greeting */
    char opening[256];       /* what the server has read before the bytes */
    uint32_t opening_len;
    bool started, deaf, finished; /* finished: it has sent FIN */
    bool eof, reset;              /* what it got */
};

struct flow {
    struct gs_list link;
    uint64_t id;
    struct flow_plan plan;
    struct party client, *server;  /* NULL: it has not arrived */
    uint64_t started_ns, heard_ns; /* heard: the client's first byte from the server */
    bool over;                     /* for the client */
};

struct flow *flow_start(struct mesh *m, const struct flow_plan *p);
struct flow *flow_run(struct mesh *m, const struct flow_plan *p); /* until it is over */
/* A flow whose parties both hold. Returns when it has arrived, or is over. */
struct flow *flow_hold(struct mesh *m, struct flow_plan p);
bool flow_works(struct mesh *m, struct flow *f);  /* more bytes pass in both directions */
void flow_finish(struct mesh *m, struct flow *f); /* both parties send FIN; until it is over */
bool flow_is_complete(const struct flow *f);      /* both got all bytes, and then a FIN */
/* Starts flows with random scripts on all nodes, during the next ns. faults: some of them reset. */
enum flow_faults { FLOWS_ARE_GOOD, FLOWS_MAY_RESET };
void flows_start(struct mesh *m, uint32_t count, uint64_t ns, enum flow_faults faults);
uint32_t flows_wait(struct mesh *m); /* until all are over; returns how many are complete */
void flows_free(struct mesh *m);

/* ---- for instance.c ---- */

/* Takes over the stream. input: what was read before. */
void flow_serve(struct instance *i, struct stream *s, struct gs_slice input);
bool flow_is_opening(struct gs_slice input); /* not HTTP */
void flows_abort(struct instance *i);
