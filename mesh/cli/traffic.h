/* traffic.h - what other commands can learn from the counts of `gossamer stat`. */
#pragma once

#include "mesh/cli/ask.h"

/* Returns true if the instances of a service have counted clearly more calls in the last 10 minutes
 * than its callers in the mesh. `like` only supplies the socket. This is for a note, which is not
 * worth an error, so a failed request gives false. */
bool traffic_has_other_callers(const struct ask *like, const char *service, const char *ns);
