/* history.h - stores the traffic of this node over the last day. It uses no clock and no disk.
 *
 *     a day ago                       an hour ago                     now
 *     ├─ 5 min ─┼─ 5 min ─┼── ... ──┼─ 10 s ─┼─ 10 s ─┼── ... ──┼─ 10 s ─┤
 *
 * Each of these intervals is a "step". A "series" is one combination of service, version, caller
 * and so on (struct history_key). A step has a tally of counts (tally.h) for each series that had
 * traffic. Times are seconds since 1970, and steps begin at multiples of their length, so the steps
 * of all nodes can be added. */
#pragma once

#include "mesh/node/history/tally.h"

#define HISTORY_FINE_S 10
#define HISTORY_COARSE_S 300
#define HISTORY_FINE_KEPT_S 3600
#define HISTORY_KEPT_S 86400

enum history_text {
    HISTORY_NAMESPACE,
    HISTORY_SERVICE,
    HISTORY_SUBSET,
    HISTORY_VERSION, /* the version label of the instance */
    HISTORY_PROVIDER,
    HISTORY_CALLER,
    HISTORY_CALLER_VERSION,
    /* A series for a model has only the model's figures, such as tokens and the time to the first
     * token. */
    HISTORY_MODEL,
    /* A series for an MCP tool has only the tool's counts, whose tally ids begin at TALLY_TOOL. */
    HISTORY_TOOL,
    HISTORY_SITE,  /* of the instance; empty if it is that of this node */
    HISTORY_ROUTE, /* like HISTORY_TOOL, with ids from TALLY_ROUTE */
    HISTORY_TEXTS
};

struct history_key { /* identifies a series; texts may be empty */
    struct gs_slice texts[HISTORY_TEXTS];
    uint16_t port;
    enum stat_direction direction;
    /* The series is for one version in a weighted traffic split. The memory cap never merges it
     * with another version. */
    bool is_weighted;
};

struct history_entry { /* all borrowed */
    uint64_t time_s;   /* the beginning of its step */
    const struct history_key *key;
    struct gs_slice key_bytes;
    struct gs_slice tally; /* the encoded counts; read them with tally_decode() */
};

struct history_usage {
    size_t bytes, series;
    /* When the memory cap last merged series, and last dropped steps; 0: never. */
    uint64_t merged_s, dropped_s;
};

struct history;

struct history *history_new(void);
void history_free(struct history *h); /* accepts NULL */
/* Adds the tally to its series, in the step that contains time_s. It copies what it needs. */
void history_add(struct history *h, uint64_t time_s, const struct history_key *key,
                 const struct tally *t);
/* Joins the steps that are older than an hour into 5-minute steps, and drops those older than a
 * day. If more than max_bytes remain, it merges the series with the least traffic into one named
 * STAT_OTHER. If that is not enough, it drops the oldest steps. */
void history_tick(struct history *h, uint64_t now_s, size_t max_bytes);
/* Calls each() for the entries of the steps that begin in [since_s, until_s), oldest first. A
 * series may have several entries in a step. each() must not change h. */
void history_each(const struct history *h, uint64_t since_s, uint64_t until_s,
                  void (*each)(void *arg, const struct history_entry *e), void *arg);
struct history_usage history_usage(const struct history *h);
/* The length of the step that contains this time. The same on all nodes. */
uint32_t history_step_s(uint64_t time_s, uint64_t now_s);

/* Decodes history_entry.key_bytes. The texts of *out point into `bytes`. Returns false if the bytes
 * are malformed. */
bool history_key_decode(struct gs_slice bytes, struct history_key *out) GS_MUST_CHECK;
