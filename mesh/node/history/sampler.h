/* sampler.h - reads the request counters of the workers (gossamer/stats.h) as tallies. After a
 * take-over, it also carries the counts of the replaced process into this one. Use it only on the
 * control thread. */
#pragma once

#include "mesh/node/history/history.h"

struct proxy;

struct sampler_source {
    struct stat_names *names;
    const struct proxy *proxy; /* NULL: there are no counters */
};

/* The counts of one cell (a worker's counters for one caller and callee), or of one model or tool
 * in that cell. All pointers are borrowed. */
struct sample {
    struct history_key key;
    const struct tally *tally;
    uint64_t active, open; /* requests and TCP connections that are in flight now */
    uint64_t overdue;      /* the part of `active` that seems to hang */
};
typedef void (*sample_cb)(void *arg, const struct sample *s);

/* Reports all that was counted since the process started. */
void sampler_totals(const struct sampler_source *from, sample_cb each, void *arg);
/* Reports what was counted since the last call. now_ms: monotonic. */
void sampler_changes(const struct sampler_source *from, uint64_t now_ms, sample_cb each, void *arg);
/* Frees the counters of removed services. If a worker's table is more than half full, it also frees
 * those of versions that have been idle for 10 minutes. Call it after sampler_changes(). */
void sampler_sweep(const struct sampler_source *from, uint64_t now_ms);

/* Like proxy_stat_cells(), but it adds up all callers, so the caller's name is NULL, and it sets
 * only sum.requests. That sum does not fall when the counters of a caller expire. */
void sampler_requests(const struct proxy *p, uint32_t id,
                      void (*each)(void *arg, const struct stat_caller *c), void *arg);

/* Owns the names of the callers in proxy_stat_inherited(), the table with the counts of replaced
 * processes. Start with a zeroed struct. */
struct inheritance {
    GS_VEC(char *) callers; /* sorted; each is a name, a NUL, and the caller's version */
};
/* Adds what a replaced process has counted to the counters of /metrics, without its histograms. */
void sampler_inherit(const struct sampler_source *from, struct inheritance *names,
                     const struct history_key *key, const struct tally *t);
void sampler_inheritance_fini(struct inheritance *names);

/* The requests and connections that one replaced process has in flight. It is initially all
 * zero. */
struct carried {
    struct carried_cell {
        /* The counters to which these requests and connections belong, in the table
         * proxy_stat_inherited(). The cell is not freed while `active` is above 0. */
        struct stat_cell *cell;
        uint32_t active, open;
        /* The cell's STAT_TCP_OPENED before sampler_follow_open() applies a new report. */
        uint64_t opened;
    } * items;
    size_t count, cap;
    /* The same requests and connections as authorization has seen them (seen_history.h), or NULL if
     * it has seen none. */
    struct history *seen;
};
/* Appends a report of the requests and connections that this process has in flight. */
void sampler_write_open(const struct sampler_source *from, struct gs_buf *out);
/* After a take-over, the replaced process reports its open connections with sampler_write_open().
 * This applies such a report, and stores it in *all. A connection counts as opened when it first
 * appears in a report, and as closed when a later report lacks it. An empty report frees *all. */
void sampler_follow_open(const struct sampler_source *from, struct inheritance *names,
                         struct carried *all, struct gs_slice report);
/* Like sampler_totals(), but reports on the processes that this one has replaced in a take-over:
 * their requests in flight, and their TCP connections. */
void sampler_carried(const struct sampler_source *from, sample_cb each, void *arg);
