/* parent.h - the privileged process in the DaemonSet's container: `gossamer pods run`. */
#pragma once

#include <stdbool.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

#define PARENT_HOST "/host" /* the container has the host's CNI folders below this one */

struct parent_options {
    const char *const *node_arguments; /* ends with NULL */
    const char *state_dir, *admin_socket;
    const char *spire_socket; /* identity.admin_socket; may be NULL */
    const char *cni_conf_dir, *cni_bin_dir;
    bool fails_open, trusts_bin_dir;
    const char *pod_uid; /* of the DaemonSet's pod; NULL: not known */
};

/* Returns after SIGTERM, or when the node cannot run. */
gs_err parent_run(const struct parent_options *o, struct gs_why *why) GS_MUST_CHECK;
/* Asks the parent in this container whether it is ready. Returns GS_E_NOT_FOUND if no parent runs,
 * and GS_E_AGAIN if it is not ready. */
gs_err parent_ask_ready(const char *admin_socket, struct gs_why *why) GS_MUST_CHECK;
/* Removes what a parent has left on this machine. GS_E_IN_USE: a parent is running. */
gs_err parent_clean(const char *admin_socket, const char *cni_conf_dir, struct gs_why *why)
    GS_MUST_CHECK;
