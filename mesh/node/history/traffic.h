/* traffic.h - adds up tallies over callers, versions, steps and nodes, for stat, edges, top and the
 * dashboard. Nodes send histograms, because quantiles cannot be added. Control thread. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/base/tree.h>

#include "mesh/node/history/sampler.h"

/* There is one row for each service, port and direction. Each TRAFFIC_BY_ option divides the rows
 * further. The numeric values of the options are part of the requests that nodes send to each
 * other. */
enum traffic_option {
    TRAFFIC_BY_SUBSET = 1 << 0,
    TRAFFIC_BY_CALLER = 1 << 1,
    TRAFFIC_BY_NODE = 1 << 2,
    /* By the name of the subset, or without one, by the instance's version label. */
    TRAFFIC_BY_VERSION = 1 << 3,
    TRAFFIC_BY_CALLER_VERSION = 1 << 4,
    TRAFFIC_BY_PROVIDER = 1 << 5,
    TRAFFIC_BY_MODEL = 1 << 6,
    TRAFFIC_BY_TIME = 1 << 7,
    TRAFFIC_ALL_SERVICES = 1 << 8, /* one row for all services and ports */
    /* A row for each named rule and gRPC method, and one named STAT_OTHER for all other calls. */
    TRAFFIC_BY_ROUTE = 1 << 9,
    TRAFFIC_DETAILED = 1 << 10, /* with bytes, first attempts and reasons */
    /* The rows are for another node, so they get all that traffic_merge() needs there. */
    TRAFFIC_FOR_NODE = 1 << 11,
    /* For `gossamer compare`: also divides rows by the instance's version label, and adds
     * histograms and sums of squares. */
    TRAFFIC_SAMPLES = 1 << 12,
    /* Only calls of MCP tools, with a row for each tool. Their latency is the time until the tool's
     * result. */
    TRAFFIC_BY_TOOL = 1 << 13,
    TRAFFIC_BY_SITE = 1 << 14,        /* of the instance */
    TRAFFIC_BY_CALLER_SITE = 1 << 15, /* known only in outbound rows */
};

enum traffic_part { /* which figures of a row a sample is added to */
                    TRAFFIC_COUNTS = 1,
                    TRAFFIC_RATES = 2, /* the request rate, the success rate and the quantiles */
};

struct traffic_input { /* one sample of this node's own requests */
    const char *node;
    const struct sample *sample;
    unsigned parts;     /* enum traffic_part */
    double seconds;     /* only for TRAFFIC_RATES: the length of the row's period */
    uint64_t time_s;    /* only for TRAFFIC_BY_TIME: the time of the row */
    const char *site;   /* of this node; NULL: not known */
    bool is_overloaded; /* this node reports the sample's service as overloaded */
};

struct traffic;

struct traffic *traffic_new(unsigned options);
void traffic_free(struct traffic *t);
void traffic_add(struct traffic *t,
                 const struct traffic_input *in); /* call it before any traffic_merge() */
/* Add a row that another node has written. Members that are missing or malformed count as 0.
 * Returns true if t had no row with that key yet. */
bool traffic_merge(struct traffic *t, const struct tree *row);
/* Writes the next rows into an open JSON list, and returns true if more are left. It writes only a
 * part in each call, so that many rows do not block the loop. Set *at to 0 at first. Nothing can be
 * added after the first call. */
bool traffic_write(struct traffic *t, size_t *at, struct json_out *j) GS_MUST_CHECK;
