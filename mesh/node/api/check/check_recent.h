/* check_recent.h - finds outages of quiet services, and timeouts that recur, from the counts of all
 * nodes. check_recent.c describes the two questions that it asks. Control thread. */
#pragma once

#include <gossamer/base/buf.h>

#include "mesh/node/api/check/check_lines.h"

struct check_answers;
struct node;
struct survey;

/* One check examines this many services, the worst ones, because a node's recent calls to all of
 * them must fit into PEER_QUERY_SMALL_BYTES. */
#define RECENT_SERVICES_MAX 6
#define RECENT_NAME_TEXT 192
#define RECENT_STEPS 360 /* of HISTORY_FINE_S each */

struct recent_services { /* Start with a zeroed struct. The unused items are at the end. */
    struct recent_service {
        char name[RECENT_NAME_TEXT]; /* "NS/NAME" */
        uint64_t percent;            /* of bad calls, on the node with the most */
    } items[RECENT_SERVICES_MAX];
};

struct recent_step { /* `calls` includes the other two */
    uint64_t calls, failed, cancelled;
};

struct recent_verdict {
    enum check_result result; /* with CHECK_OK, the other members mean nothing */
    enum { RECENT_OUTAGE, RECENT_TIMEOUTS, RECENT_FAILURES } trouble;
    uint64_t bad, calls; /* `calls` is not set for an outage */
    uint32_t age_s;      /* of the last bad call */
};

/* Judges the calls to one service. steps[0] is the present step, and steps[1] the one before. */
struct recent_verdict check_recent_judge(const struct recent_step steps[static RECENT_STEPS]);

/* For the node that is asked: adds the member "troubled" to its digest, or writes its calls to the
 * services that check_recent_choose() has named. */
void check_recent_put_troubled(const struct node *n, struct json_out *j);
void check_recent_write_calls(const struct node *n, struct gs_slice names, struct gs_buf *out);

/* For the node that runs the check: chooses the services to examine, and appends their names for
 * the second question. Returns false if there are none. */
bool check_recent_choose(const struct node *n, const struct survey *digests,
                         struct recent_services *out, struct gs_buf *names);
void check_recent_put(struct check_lines *l, const struct node *n,
                      const struct check_answers *found);
