/* confine_calls.h - the layer of the sandbox that limits system calls. */
#pragma once

#include <stdbool.h>

#include "mesh/node/host/confine.h"

/* Is there a list of system calls for this build's processor? */
bool confine_calls_are_listed(void);
/* Installs the filter for the calling thread and its later ones. It needs no_new_privs.
 * returns   0, or the errno of seccomp(2) */
int confine_calls_apply(enum confine_refusal refusal);
