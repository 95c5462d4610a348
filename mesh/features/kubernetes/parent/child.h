/* child.h - starts the node as another user, without any capability. */
#pragma once

#include <stddef.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

#define CHILD_UID 61140 /* also its group; in a range that no distribution gives to users */

/* Creates the folders and sets their owners. The node owns state_dir, and may create files in
 * run_dir. own_dir lies in run_dir, and only root can use or rename it. The node cannot
 * rename the folder of the viewers' socket either, because kubelet mounts it into their pods. */
gs_err child_prepare_dirs(const char *state_dir, const char *run_dir, const char *own_dir,
                          struct gs_why *why) GS_MUST_CHECK;
/* If `path` is a unix socket that belongs to the group root, changes its group to that of the node.
 * Does nothing to any other file. */
void child_share_socket(const char *path);
/* With cgroup v2, kubelet asks the kernel to kill all processes of a container if one of them runs
 * out of memory. This undoes that, so that only the largest process is killed, which is the node.
 * It needs CAP_SYS_ADMIN. */
gs_err child_die_alone(struct gs_why *why) GS_MUST_CHECK;
/* Starts this same program as the node, with these arguments. The two descriptors become
 * PARENT_CHANNEL_FD and PARENT_SOCKETS_FD in it. The child is killed when the calling thread ends.
 * Returns its pid, or -1 with errno set. */
int child_start(const char *const *arguments, int channel, int sockets);
int child_reap(int pid); /* kills it if it still runs; returns its exit code, or 128 + the signal */
