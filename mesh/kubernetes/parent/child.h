/* child.h - starts the node as another user, without any capability. */
#pragma once

#include <stddef.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

#define CHILD_UID 61140 /* also its group; in a range that no distribution gives to users */

/* Gives state_dir to the node, and lets it create files in run_dir. own_dir, which lies in run_dir,
 * is for root alone. The node cannot rename own_dir. */
gs_err child_prepare_dirs(const char *state_dir, const char *run_dir, const char *own_dir,
                          struct gs_why *why) GS_MUST_CHECK;
/* Gives a unix socket of the group root to the node's group. Does nothing to any other file. */
void child_share_socket(const char *path);
/* Runs this program. The descriptors become PARENT_CHANNEL_FD and PARENT_SOCKETS_FD. The child is
 * killed when the calling thread ends. Returns its pid; -1: see errno. */
int child_start(const char *const *arguments, int channel, int sockets);
int child_reap(int pid); /* kills it if it still runs; returns its exit code, or 128 + the signal */
