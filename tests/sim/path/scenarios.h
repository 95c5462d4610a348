/* scenarios.h - scenarios for the data path. A scenario is a function, or a table with one request
 * per row. Each is named in the list at the end of its file, and runs in its own mesh: once with
 * the instances HERE and once THERE, unless the list says otherwise. */
#pragma once

#include "tests/sim/path/mesh.h"

/* One request for each combination of method and deed, one after the other. */
struct row {
    const char *methods;
    const char *how; /* deeds of the first instance that receives it; the others respond normally */
    unsigned status; /* 0: the deed is a status, which the client gets */
    const char *says;    /* part of Proxy-Status; NULL: the response is from the instance */
    uint32_t arrivals;   /* at instances */
    uint64_t body;       /* bytes */
    bool cut;            /* the client can detect that the response is incomplete */
    enum retry_cause by; /* counted cause of the retry, if it arrives twice */
    const char *then;    /* deed of the second instance; NULL: ok */
};

enum where { ANYWHERE, ONLY_HERE, ONLY_THERE, ONLY_EVERYWHERE }; /* ANYWHERE: HERE and THERE */

struct scenario_of_path {
    const char *name; /* NULL ends a list */
    void (*run)(struct mesh *m);
    const struct row *rows; /* the last one has no methods */
    enum where where;
    uint32_t seeds; /* in CI; 0: one */
    struct setup setup;
};

extern const struct scenario_of_path retry_scenarios[], http2_scenarios[], frame_scenarios[],
    refusal_scenarios[], eject_scenarios[], limit_scenarios[], peer_scenarios[], rule_scenarios[],
    connection_scenarios[], access_scenarios[], upgrade_scenarios[], egress_scenarios[],
    pod_scenarios[], tunnel_scenarios[], shared_scenarios[], tool_scenarios[], agent_scenarios[],
    burst_scenarios[], chaos_scenarios[];
extern const struct scenario_of_path
    *const path_scenarios[]; /* all of these lists; ends with NULL */

#define PATH_NAME_MAX 80

struct path_run {                                /* a scenario with one place and one seed */
    const struct scenario_of_path *const *lists; /* to search */
    const struct scenario_of_path *scenario;
    enum place place;
    uint64_t seed;
};
/* Go to the next scenario in the lists; start with scenario = NULL. False: there is none. */
bool path_next(struct path_run *r);
bool path_find(const char *name, struct path_run *r);
const char *path_name(const struct path_run *r, char out[PATH_NAME_MAX]); /* "retry.reset@here" */

struct path_result {
    bool failed;
    enum path_oracle oracle;
    char why[512];
    uint64_t hash, lines, calls, events;
};
/* trace: for one line per event; or NULL. */
struct path_result path_run(const struct path_run *r, FILE *trace);

/* ---- helps ---- */

/* Send requests one after the other until the condition is true; at most 400. */
#define ask_until(m, condition)                                                                    \
    do {                                                                                           \
        for (int tries = 0; tries < 400 && !(condition); tries++)                                  \
            (void)get(m);                                                                          \
        expect(m, condition);                                                                      \
    } while (0)
/* Send so many requests, and count those with that status. */
uint32_t count_of(struct mesh *m, uint32_t requests, unsigned status);

/* Send a GET to the node every 10 ms for so long, and wait for the responses. Returns how many
 * failed or took longer than STALL_MAX_NS, which is enough to detect a lost node and to retry. */
uint32_t ask_for(struct mesh *m, struct node *n, uint64_t ns);
#define STALL_MAX_NS (2500 * MS)

/* One of the two nodes reads nothing for so long, while the other has much to send to it. The
 * sender then closes all that the overload manager may close of its connections between nodes.
 * Returns a call that was open meanwhile. */
struct call *shed_links_after(struct mesh *m, uint32_t sender, uint64_t pause_ns);

/* No instance is ejected. */
#define NO_EJECTION .outliers = { .interval_ms = 10000, .base_ms = 30000, .max_percent = 30 }
/* For scenarios about the limits that remain if all instances fail. */
#define UNPROTECTED .timeouts = { .is_unprotected = true }
