/* file.h - reads and replaces small files. All functions block on disk I/O; any thread. */
#pragma once

#include <limits.h>

#include <gossamer/base/buf.h>

enum gs_file {
    GS_FILE_ANY,     /* may also be a pipe, and block until it has data */
    GS_FILE_REGULAR, /* anything else is refused with GS_E_INVALID */
};

/* Reads a file of at most out->max bytes. On failure, `why` has a reason that is worded to follow
 * the path in a message. Returns GS_E_OK, GS_E_NOT_FOUND, GS_E_TOO_LARGE, GS_E_DENIED or GS_E_IO.
 * With GS_FILE_REGULAR, it returns GS_E_INVALID for any other type of file. */
gs_err gs_file_read(const char *path, enum gs_file kind, struct gs_buf *out, struct gs_why *why)
    GS_MUST_CHECK;
/* Creates or replaces the file, with mode 0600. After a power failure the file has either the old
 * or the new content. A file that root writes gets the owner of its directory. Fails with
 * GS_E_IO. */
gs_err gs_file_write(const char *path, struct gs_slice bytes, struct gs_why *why) GS_MUST_CHECK;
/* Allocates this much disk space for the next gs_file_write() of the file. Fails with GS_E_IO. */
gs_err gs_file_reserve(const char *path, size_t bytes, struct gs_why *why) GS_MUST_CHECK;
/* Appends `bytes` to an existing file and syncs it. Then writes `mark` at the offset mark_at,
 * without a sync. After GS_E_IO, the file may have a part of the new bytes. */
gs_err gs_file_extend(const char *path, struct gs_slice bytes, size_t mark_at, struct gs_slice mark)
    GS_MUST_CHECK;
/* Returns 1 if the path names standard output, as /dev/stdout does, 2 if it names standard error,
 * and otherwise -1. For such a path, gs_file_append() writes to the descriptor instead of opening
 * the path. Opening it would fail if the descriptor is a socket or another user's pipe. */
int gs_file_standard_fd(const char *path);
/* Appends to a file, which is created with mode 0640, or to standard error if `path` is NULL. Fails
 * with GS_E_IO. */
gs_err gs_file_append(const char *path, struct gs_slice bytes) GS_MUST_CHECK;
/* does the file have exactly this content? */
bool gs_file_has(const char *path, struct gs_slice bytes);
unsigned gs_file_mode(const char *path);       /* permission bits; 0: not a regular file */
uint64_t gs_file_bytes(const char *path);      /* 0: not a regular file; links are not followed */
uint64_t gs_file_written_ns(const char *path); /* its time of modification; 0: no such file */
/* Does a file of any type exist at this path? Also true if that cannot be determined. */
bool gs_file_exists(const char *path);
gs_err gs_file_rename(const char *from, const char *to, struct gs_why *why) GS_MUST_CHECK;
gs_err gs_file_link(const char *from, const char *to, struct gs_why *why) GS_MUST_CHECK;
void gs_file_remove(const char *path); /* also an empty directory */
/* Removes a file so that it stays removed after a power failure. A missing file is not an error.
 * Fails with GS_E_IO. */
gs_err gs_file_delete(const char *path, struct gs_why *why) GS_MUST_CHECK;

#define GS_VIEWER_GROUP "gossamer-viewer" /* its members have read-only access to that node */
#define GS_SERVICE_USER "gossamer"        /* User= of the systemd unit */
bool gs_user_trusted(uint32_t uid);       /* is it that user, root, or the current user? */
struct gs_users {                         /* a vector of user ids, for the macros of vec.h */
    uint32_t *items;
    size_t count, cap;
};
/* Appends the file's owner, and the members of its group. It leaves those out if the group is
 * shared with other users and a directory keeps it from the file, as a home directory does. Returns
 * false if there is no such file. It may block on a directory service. */
bool gs_file_users(const char *path, struct gs_users *out);
enum gs_file_use { GS_FILE_READ, GS_FILE_CONNECT };
/* Returns GS_E_DENIED if the effective user may not use the file in this way. `hint` then has the
 * command that grants the permission. Otherwise returns GS_E_OK, even if the file does not
 * exist. */
gs_err gs_file_permitted(const char *path, enum gs_file_use use, struct gs_why *hint) GS_MUST_CHECK;

/* Creates the directory and its missing parents. Fails with GS_E_IO. */
gs_err gs_dir_make(const char *path, unsigned mode, struct gs_why *why) GS_MUST_CHECK;
/* Creates a directory that only its owner and its group can enter, unless it exists. A new one gets
 * `group` if that exists, and this process may give files to it. Returns GS_E_DENIED if the
 * directory belongs to neither the current user nor root, is open to all users, or is a link. */
gs_err gs_dir_make_for_group(const char *path, const char *group, struct gs_why *why) GS_MUST_CHECK;
/* Returns GS_E_DENIED if anyone but the current user, root or GS_SERVICE_USER can change the
 * content of the directory, or replace the directory. `why` then has the command that mends this. A
 * directory that is missing (GS_E_NOT_FOUND) or unreachable (GS_E_IO) is not trusted either,
 * because anyone might put one there in the next moment. */
gs_err gs_dir_trusted(const char *path, struct gs_why *why) GS_MUST_CHECK;
/* Returns GS_E_DENIED if a part of the path lies in a directory where everybody can write, and
 * belongs to none of those users. Its other errors are as above. */
gs_err gs_path_trusted(const char *path, struct gs_why *why) GS_MUST_CHECK;
/* Returns the path to which a link leads, even if nothing is there, or else `link` itself if that
 * is no link. A relative target starts in the link's directory. `link` must fit PATH_MAX. */
const char *gs_link_target(const char *link, char out[static 2 * PATH_MAX]);
/* Calls name() for each entry, in no order. */
void gs_dir_list(const char *path, void (*name)(void *arg, const char *name), void *arg);
/* Locks the file until *fd is closed (gs_fd_close) or the process ends. Refuses links.
 * returns  GS_E_OK; GS_E_IN_USE: why has the pid of the process that holds the lock; GS_E_IO */
gs_err gs_file_lock(const char *path, int *fd, struct gs_why *why) GS_MUST_CHECK;
/* Replaces the content of a locked file with the pid of this process and a note, a line each. */
void gs_file_lock_note(int fd, const char *note);
