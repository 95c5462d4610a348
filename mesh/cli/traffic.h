/* traffic.h - what other commands can learn from the counts of `gossamer stat`. */
#pragma once

#include "mesh/cli/ask.h"

struct list_period;

/* The services whose connections the kernel refuses, because they have no ready endpoint. Each item
 * has "service" and "namespace". */
struct traffic_refused {
    struct tree now;
    struct tree earlier; /* items also have "from", "to" and "count"; the latest come first */
};

/* Asks for the refusals of this moment, and of the period, which is the last day by default. The
 * filters may be NULL. The lists are in the arena of `a`, whose latest response stays as it is, and
 * are empty if the request fails. */
struct traffic_refused traffic_fetch_refused(struct ask *a, const char *service, const char *ns,
                                             const struct list_period *period);
/* Prints to standard error that the calls to these services are not counted. */
void traffic_print_refused(const struct traffic_refused *refused);

/* Returns true if the instances of a service have served clearly more calls in the last 10 minutes
 * than its callers in the mesh have counted as served. `like` only supplies the socket. This is for
 * a note, which is not worth an error, so a failed request gives false. */
bool traffic_has_other_callers(const struct ask *like, const char *service, const char *ns);
