/* report.h - what one node knows about the mesh that gossip does not carry. A report is a list of
 * items, and the first key of each says what it is:
 *
 *     "site"      the first item: the node's site
 *     "endpoint"  the id of an endpoint, and the node's calls to it. The endpoint's own node adds
 *                 its health check and its load. "row" describes a target or a holder, which other
 *                 nodes may not know
 *     "provided"  "row" describes a service that has targets on this node
 *     "called"    the calls of one caller to this service
 *     "name"      a note of overload_write()
 *     "failing"   `check` reports the node's requests to this service
 *     "finding"   a finding of `check` about the node itself */
#pragma once

#include "mesh/node/history/period.h"

struct json_out;
struct node;

enum report_part { REPORT_ENDPOINTS = 1, REPORT_CALLS = 2, REPORT_FINDINGS = 4 };

struct report_question {
    unsigned parts;
    struct gs_slice ns, service; /* of the endpoints; empty: all */
    struct period period; /* of the calls. If it ends with UINT64_MAX, open calls count too */
};

void report_write(struct node *n, const struct report_question *q, struct json_out *j);
