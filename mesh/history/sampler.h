/* sampler.h - reads the counters of the workers. Control thread. */
#pragma once

#include "mesh/history/history.h"

struct proxy;

struct sampler_source {
    struct stat_names *names;
    const struct proxy *proxy; /* NULL: there are no counters */
};

struct sample { /* of one cell of one worker, or of one of its models; all borrowed */
    struct history_key key;
    const struct tally *tally;
    uint64_t active, open; /* requests and TCP connections that are in flight now */
};
typedef void (*sample_cb)(void *arg, const struct sample *s);

/* Reports all that was counted since the process started. */
void sampler_totals(const struct sampler_source *from, sample_cb each, void *arg);
/* Reports what was counted since the last call. now_ms: monotonic. */
void sampler_changes(const struct sampler_source *from, uint64_t now_ms, sample_cb each, void *arg);
/* Frees the counters of removed services, and those of idle versions if they are in the way. Call
 * it after sampler_changes(). */
void sampler_sweep(const struct sampler_source *from, uint64_t now_ms);

/* Like proxy_stat_cells(), but only with sum.requests, for all callers together: the name is NULL.
 * The sum does not fall when the counters of a caller expire. */
void sampler_requests(const struct proxy *p, uint32_t id,
                      void (*each)(void *arg, const struct stat_caller *c), void *arg);

struct inheritance {        /* the names of callers in proxy_stat_inherited(); initially all zero */
    GS_VEC(char *) callers; /* each is followed by its version */
};
/* Adds what a replaced process has counted to the counters of /metrics, without its histograms. */
void sampler_inherit(const struct sampler_source *from, struct inheritance *names,
                     const struct history_key *key, const struct tally *t);
void sampler_inheritance_fini(struct inheritance *names);
