/* query.h - what the nodes of the demo report, asked through their admin sockets. */
#pragma once

#include "mesh/cli/ask.h"
#include "mesh/demo/cluster.h"

/* A request to a node; *a is due to ask_close in any case. False: no response with status 200, and
 * *why says so. */
bool query(struct ask *a, const struct cluster *c, unsigned node, const char *method,
           const char *path, struct gs_slice body, struct gs_why *why);
/* How many items of a list have these fields? key, value, ..., NULL. A value may have alternatives:
 * "a b". 0 if the node is silent. */
unsigned query_count(const struct cluster *c, unsigned node, const char *path, const char *list,
                     ...);

#define QUERY_VERSION_BYTES 96
/* The version of the route to the specialist that is in effect; "" if there is none. */
void query_version(const struct cluster *c, unsigned node, char out[QUERY_VERSION_BYTES]);

struct json_out;
void query_node_json(struct cluster *c, unsigned node, struct json_out *j);
