/* dir.h - creates and locks the state directory of a node (state_dir), and manages the node's boot
 * number and id in it. */
#pragma once

#include <stdint.h>

#include <gossamer/base/err.h>

#include "mesh/node/host/state.h"

/* Create the directory with its parents, and lock it until *fd is closed.
 * returns   GS_E_INVALID, GS_E_IO, or GS_E_IN_USE with the pid of the other process in why */
gs_err node_dir_open(const char *dir, int *fd, struct gs_why *why)
    __attribute__((warn_unused_result));
/* Returns GS_E_DENIED if another user controls the directory, because that user would also control
 * the node's policy and keys. If the directory does not exist yet, the existing part of its path is
 * checked. If that is safe, the result is GS_E_NOT_FOUND. */
gs_err node_dir_check(const char *dir, struct gs_why *why) GS_MUST_CHECK;
/* Creates state_dir and the directories for the admin socket at `socket`, without locking
 * anything. It creates nothing if node_dir_check() refuses state_dir.
 * returns   GS_E_IO if a directory cannot be created */
gs_err node_dir_make(const char *dir, const char *socket, struct gs_why *why) GS_MUST_CHECK;
/* Creates the folder of the viewers' socket. Fails as gs_dir_make_for_group() does. */
gs_err node_dir_for_viewers(const char *admin_socket, struct gs_why *why);
/* Has a node saved mesh.state here before? */
bool node_dir_had_state(const char *dir);
/* Copies the path of the admin socket that the last process has noted in the lock file. Returns
 * false if there is none. */
bool node_dir_socket(const char *dir, char *out, size_t size);
/* Creates the directory for the socket at `path`. That is needed because /run is empty after a
 * reboot. */
gs_err node_dir_for_socket(const char *path, struct gs_why *why)
    __attribute__((warn_unused_result));
/* Loads node.state for a new start. out->boot becomes higher than all former boot numbers, even if
 * the disk was lost, because it is at least wall_ms. The other fields are those of the former run.
 * Save *out soon. */
void node_dir_boot(const char *dir, uint64_t wall_ms, struct state_node *out);
/* Writes node.state. It blocks on disk I/O, and may run on any thread. */
gs_err node_dir_save(const char *dir, const struct state_node *n, struct gs_why *why)
    __attribute__((warn_unused_result));
/* Deletes node.key, so that the next start creates a new id. Returns GS_E_LIMIT if that was already
 * done within the last hour, or GS_E_IO. */
gs_err node_dir_drop_id(const char *dir, uint64_t wall_ms, struct gs_why *why) GS_MUST_CHECK;
/* Converts the state of a stopped node, so that it starts as a new node in another mesh. The policy
 * is kept. *mesh is the id of the new mesh. If it is 0, the id is derived from the former one, with
 * the same result on every node. The errors are GS_E_IN_USE, GS_E_NOT_FOUND, GS_E_CORRUPT and
 * GS_E_IO. */
gs_err node_dir_new_mesh(const char *dir, uint32_t *mesh, struct gs_why *why) GS_MUST_CHECK;
