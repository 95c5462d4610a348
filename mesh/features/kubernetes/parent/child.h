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

struct child_oom_score {
    char text[16]; /* as in /proc/PID/oom_score_adj; empty: the child inherits the score */
};

/* Exempts the calling process from the kernel's OOM killer, and returns its former score. The node
 * must get that score, because a container in which the kernel may kill nothing would hang at its
 * memory limit. Fails without CAP_SYS_RESOURCE. */
gs_err child_protect_parent(struct child_oom_score *former, struct gs_why *why) GS_MUST_CHECK;
/* Starts this same program as the node, with these arguments. The two descriptors become
 * PARENT_CHANNEL_FD and PARENT_SOCKETS_FD in it. The child is killed when the calling thread ends.
 * Returns its pid, or -1 with errno set. */
int child_start(const char *const *arguments, int channel, int sockets,
                const struct child_oom_score *score);
int child_reap(int pid); /* kills it if it still runs; returns its exit code, or 128 + the signal */
