/* process.h - the privileged process: `gossamer capture run`. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

/* Follows the node with this admin socket until a signal ends the process. */
gs_err process_run(const char *socket, struct gs_why *why) GS_MUST_CHECK;
/* Removes what a killed process has left. GS_E_IN_USE: one is running. */
gs_err process_clean(struct gs_why *why) GS_MUST_CHECK;
