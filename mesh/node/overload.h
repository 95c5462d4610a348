/* overload.h - decides which services the views name as overloaded or as failing at all instances,
 * and writes an event when that begins and ends. Control thread.
 *
 * The proxy's judgement (gossamer/judgement.h) must be quick, and costs little if it is wrong. A
 * warning must be right, so this module also wants to see the trouble in the node's history, and
 * for some time. Each node has only its own calls, so `check` and `why` ask all nodes. */
#pragma once

#include "mesh/node/history/history.h"

struct json_out;
struct node;
struct overload;

void overload_sample(struct node *n);   /* call it every STAT_SAMPLE_MS */
void overload_free(struct overload *o); /* accepts NULL */
/* Does this node report the service and subset of this series as overloaded? */
bool overload_covers(const struct node *n, const struct history_key *key);
/* Adds an object to the open JSON list for each service in trouble, until those take about
 * bytes_max. A filter that is empty matches all.
 *
 *     "name"     "NS/SERVICE", perhaps followed by " subset NAME"
 *     "trouble"  a sentence, or "" if this node only has figures to add to those of other nodes
 *     "callers"  of an overloaded service: some recent ones, as ",NS/NAME,NS/NAME,"
 *     "called_by"  the same for a failing or slow one, because "callers" marks an overload
 *     "slow"     "calls take X instead of Y", if the service has no trouble but has become slow
 *     "rate"     the most calls a second that an instance has answered for this node
 *     "hold_s"   for how long a call may stay at an instance; 0 unless `slots` could help */
void overload_write(const struct node *n, struct gs_slice ns, struct gs_slice service,
                    size_t bytes_max, struct json_out *j);
