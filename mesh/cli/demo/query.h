/* query.h - asks the nodes of the demo about their state, through their admin sockets. */
#pragma once

#include "mesh/cli/ask.h"
#include "mesh/cli/demo/cluster.h"

/* Sends a request to a node. The caller must call ask_close() on *a, also after a failure. Returns
 * false, with the reason in *why, unless there is a JSON response with status 200. */
bool query(struct ask *a, const struct cluster *c, unsigned node, const char *method,
           const char *path, struct gs_slice body, struct gs_why *why);
/* Fetches /api/v1/PATH, and counts the items of this list that have all the given fields. The
 * fields are pairs of a key and a value, ending with NULL. A value such as "a b" matches either
 * word. Returns 0 if the node does not respond. */
unsigned query_count(const struct cluster *c, unsigned node, const char *path, const char *list,
                     ...);

#define QUERY_VERSION_BYTES 96
/* Copies the version of the specialist's VirtualService that is in effect on this node, or "" if
 * none is. */
void query_version(const struct cluster *c, unsigned node, char out[QUERY_VERSION_BYTES]);

void query_node_json(struct cluster *c, unsigned node, struct json_out *j);
