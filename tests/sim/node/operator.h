/* operator.h - requests to the admin API of a node, such as `gossamer apply -f`. */
#pragma once

#include <gossamer/base/buf.h>

#include "tests/sim/path/mesh.h"

struct apply { /* embedded by the caller; must stay valid until `over` */
    struct stream *stream;
    struct message response;
    struct gs_buf body, answer;
    struct gs_defer deferred_free;
    void (*done)(struct apply *a); /* may be NULL */
    bool over;
    unsigned status;           /* 0: no response */
    uint64_t asked, confirmed; /* nodes */
};

void apply_start(struct apply *a, struct node *n, const char *yaml);
/* POST to any path of the admin API. */
void operator_post(struct apply *a, struct node *n, const char *path, const char *body);
void operator_ask(struct apply *a, struct node *n, const char *path); /* the same with GET */
/* The latest response with its head, until the next one is over. */
const char *operator_response(void);
/* Runs time until there is a response, which is valid until the next call. */
const char *operator_get(struct node *n, const char *path);
const char *operator_command(struct node *n, const char *path); /* the same with POST */
/* The status of a GET through the proxy. No oracle follows it, and nothing of it is kept. */
unsigned operator_call(struct node *n, const char *host);
const char *operator_fetch(struct node *n, const char *host, const char *path); /* its response */
void apply_cancel(struct apply *a); /* disconnect, like Ctrl-C */
/* Run time until there is a response. Returns the status. */
unsigned apply(struct node *n, const char *yaml);
