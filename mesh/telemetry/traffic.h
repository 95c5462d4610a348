/* traffic.h - adds up requests over callers, subsets and nodes, for stat, edges and top. Nodes send
 * histograms, because quantiles cannot be added. Control thread. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/base/tree.h>

#include "mesh/telemetry/stat_window.h"

enum traffic_option {
    /* Rows are per service, port and direction, and per each of these that is set. */
    TRAFFIC_BY_SUBSET = 1,
    TRAFFIC_BY_CALLER = 2,
    TRAFFIC_BY_NODE = 4,
    TRAFFIC_BUSIEST_FIRST = 8, /* instead of by name */
    TRAFFIC_FOR_NODE = 16,     /* write what traffic_merge() needs */
};

struct traffic;

struct traffic *traffic_new(unsigned options);
void traffic_free(struct traffic *t);
/* Add requests of this node. seconds: that `recent` covers. Keeps no argument. */
void traffic_add(struct traffic *t, const char *node, const struct stat_label *l,
                 const struct stat_caller *c, const struct stat_recent *recent, double seconds);
/* Add a row that another node has written. Members that are missing or malformed count as 0. */
void traffic_merge(struct traffic *t, const struct tree *row);
void traffic_write(struct traffic *t, struct json_out *j); /* into an open list; the last call */
