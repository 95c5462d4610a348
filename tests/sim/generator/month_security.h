/* month_security.h - a month in which a team looks after its security policy, on three whole nodes.
 * month_security.c draws what the team does, and has the oracles. month_security_world.c has the
 * machines, the services and their callers. */
#pragma once

#include "tests/sim/node/whole.h"

#define MONTH_NODES 3

/* AGENT speaks A2A and TOOLS speaks MCP. LLM is a provider, which only its own node knows. */
enum month_service { AGENT, TOOLS, WEB, LLM, SERVICES };
enum month_caller { ANN, BOB, EVE, CALLERS, PLAINTEXT = CALLERS };
extern const char *const month_services[SERVICES], *const month_callers[CALLERS + 1];

struct month_request {
    const char *method, *path;
    const char *fields, *body; /* may be NULL */
};

enum month_result { /* each lets more through than the one before */
                    REFUSED,
                    SERVED,
                    SERVED_AS_FORGED, /* the server got the header x-user of the client */
};

void month_put_config(const struct node *n, struct gs_buf *out);
void month_start(struct mesh *m);
void month_stop(void);
uint32_t month_host(enum month_service s); /* the node that enforces its policy */
enum month_result month_call(struct mesh *m, enum month_caller from, enum month_service to,
                             struct month_request r);
void month_scale(struct mesh *m, enum month_service s, bool has_instance);
void month_pass_a_day(struct mesh *m);
/* A new machine takes the place of the node, which leaves in good order or vanishes. */
void month_replace(struct mesh *m, struct node *n, bool vanishes);

struct month_counts {         /* of all runs of this process */
    uint64_t pruned, refused; /* prunings without --force */
    uint64_t suggested, calls_kept, calls_excused;
};
extern struct month_counts month_counts;

/* Runs one month. The reason of a failure begins with the name of its oracle. */
struct path_result month_security_run(uint64_t seed, FILE *trace);
