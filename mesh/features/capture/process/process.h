/* process.h - the privileged process: `gossamer capture run`. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

/* Connects to the node at this admin socket, and applies the capture plans that it sends, until a
 * signal ends the process. */
gs_err process_run(const char *socket, struct gs_why *why) GS_MUST_CHECK;
/* Removes the names in the hosts file and the route that a killed capture process has left behind.
 * Returns GS_E_IN_USE if a capture process is running. */
gs_err process_clean(struct gs_why *why) GS_MUST_CHECK;
