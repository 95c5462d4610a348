/* load.h - the clients of the demo. They call the sample agent "triage" through node 1 at a steady
 * rate. Each client runs on its own thread. */
#pragma once

#include <pthread.h>

#include <gossamer/base/addr.h>
#include <gossamer/base/hist.h>

#define LOAD_CLIENTS 8

struct load_count {
    /* The numbers of requests that were sent, that succeeded, and that failed. A request succeeds
     * only if the response has status 200, reports no failed A2A task, and shows that v1 or v2 of
     * the demo's service "specialist" took part. */
    uint64_t offered, completed, failed;
    /* The requests that were completed by version v1 and by version v2 of the specialist. */
    uint64_t v1, v2;
    uint64_t backup;   /* The requests that were completed with the backup provider of the model. */
    uint64_t at_once;  /* most requests in flight together */
    char failure[200]; /* why the first failed request failed; "" if none has */
};

struct load {
    struct gs_addr to; /* the node's outbound port */
    struct load_client {
        struct load *load;
        struct gs_loop *loop;
        pthread_t thread;
    } clients[LOAD_CLIENTS];
    /* `turn` is held by the client that waits to send next. `lock` protects the counts. */
    pthread_mutex_t turn, lock;
    _Atomic bool stopping;
    uint64_t next_us, interval_us;
    /* `count` starts again with each load_start(), and `total` covers the whole demo. */
    struct load_count count, total;
    struct gs_hist latency;
};

void load_init(struct load *l, const struct gs_addr *to);
void load_fini(struct load *l);
void load_start(struct load *l, unsigned per_second);
void load_read(struct load *l, struct load_count *out);
/* Stops the clients, waits for the responses in flight, and returns the counts. */
void load_stop(struct load *l, struct load_count *out);
