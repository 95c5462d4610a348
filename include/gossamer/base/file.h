/* file.h - reads and replaces small files. All functions block on disk I/O; any thread. */
#pragma once

#include <gossamer/base/buf.h>

enum gs_file {
    GS_FILE_ANY,     /* may also be a pipe, and block until it has data */
    GS_FILE_REGULAR, /* anything else is refused with GS_E_INVALID */
};

/* Reads at most out->max bytes. why: the reason, to follow the path in a message.
 * returns  GS_E_OK, GS_E_NOT_FOUND, GS_E_TOO_LARGE, GS_E_DENIED or GS_E_IO */
gs_err gs_file_read(const char *path, enum gs_file kind, struct gs_buf *out, struct gs_why *why)
    GS_MUST_CHECK;
/* Creates or replaces the file, with mode 0600. After a power failure the file has either the old
 * or the new content. If root writes it, it gets the owner of its directory. GS_E_IO. */
gs_err gs_file_write(const char *path, struct gs_slice bytes, struct gs_why *why) GS_MUST_CHECK;
/* Allocates this much disk space for the next gs_file_write() of the file. GS_E_IO. */
gs_err gs_file_reserve(const char *path, size_t bytes, struct gs_why *why) GS_MUST_CHECK;
/* Appends to an existing file and syncs it. Then overwrites the bytes at mark_at with the mark,
 * without a sync. After GS_E_IO, a part of the bytes may be there. */
gs_err gs_file_extend(const char *path, struct gs_slice bytes, size_t mark_at, struct gs_slice mark)
    GS_MUST_CHECK;
/* 1 for /dev/stdout, 2 for /dev/stderr, else -1. gs_file_append() writes to that descriptor,
 * because a socket or another user's pipe cannot be opened by its path. */
int gs_file_standard_fd(const char *path);
/* Appends to a file, which is created with mode 0640; path NULL: standard error. GS_E_IO. */
gs_err gs_file_append(const char *path, struct gs_slice bytes) GS_MUST_CHECK;
bool gs_file_has(const char *path, struct gs_slice bytes); /* exactly this content? */
unsigned gs_file_mode(const char *path);  /* permission bits; 0: not a regular file */
uint64_t gs_file_bytes(const char *path); /* 0: not a regular file; links are not followed */
bool gs_file_exists(const char *path);    /* of any type; true if that cannot be determined */
gs_err gs_file_rename(const char *from, const char *to, struct gs_why *why) GS_MUST_CHECK;
gs_err gs_file_link(const char *from, const char *to, struct gs_why *why) GS_MUST_CHECK;
void gs_file_remove(const char *path); /* also an empty directory */
/* Removes a file so that it stays removed after a power failure. It may be missing. GS_E_IO. */
gs_err gs_file_delete(const char *path, struct gs_why *why) GS_MUST_CHECK;

#define GS_SERVICE_USER "gossamer" /* User= of the systemd unit */
enum gs_file_use { GS_FILE_READ, GS_FILE_CONNECT };
/* GS_E_DENIED: the effective user lacks the permission, and hint has the command that grants it.
 * Otherwise GS_E_OK, even if the file does not exist. */
gs_err gs_file_permitted(const char *path, enum gs_file_use use, struct gs_why *hint) GS_MUST_CHECK;

/* Creates the directory and its missing parents. GS_E_IO. */
gs_err gs_dir_make(const char *path, unsigned mode, struct gs_why *why) GS_MUST_CHECK;
/* GS_E_DENIED: a user other than this one, root or GS_SERVICE_USER can change what is in the
 * directory, or put another one in its place. why has the command that changes this. */
gs_err gs_dir_trusted(const char *path, struct gs_why *why) GS_MUST_CHECK;
/* Calls name() for each entry, in no order. */
void gs_dir_list(const char *path, void (*name)(void *arg, const char *name), void *arg);
/* Locks the file until *fd is closed (gs_fd_close) or the process ends. Refuses links.
 * returns  GS_E_OK; GS_E_IN_USE: why has the pid of the process that holds the lock; GS_E_IO */
gs_err gs_file_lock(const char *path, int *fd, struct gs_why *why) GS_MUST_CHECK;
/* Replaces the content of a locked file with the pid of this process and a note, a line each. */
void gs_file_lock_note(int fd, const char *note);
