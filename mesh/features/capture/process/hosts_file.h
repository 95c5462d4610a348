/* hosts_file.h - keeps the host names of a capture plan in a hosts file. A line is changed only if
 * it ends with HOSTS_FILE_MARK, and its address is in one of the ranges that are reserved for
 * virtual addresses. All other bytes stay as they are. */
#pragma once

#include "mesh/features/capture/process/plan.h"

#define HOSTS_FILE "/etc/hosts"
#define HOSTS_FILE_MARK " # gossamer"

struct hosts_edit {
    const struct plan *plan;
    const char *hostname; /* of this machine */
    /* Receives the names that are left out because the file or this machine already has them, one
     * per line. */
    struct gs_buf *omitted;
};

/* The limit is high, because hosts files that block advertising are large. */
#define HOSTS_FILE_BYTES_MAX (128u << 20)

/* Parses one of gossamer's own lines into its address and its names, which are separated by blanks.
 * Returns false for any other line. Pure. */
bool hosts_file_read_line(struct gs_slice line, struct gs_addr *address, struct gs_slice *names);
/* Appends to `out` the content `old`, with gossamer's lines replaced by those of the plan. Pure. */
void hosts_file_edit(struct gs_slice old, const struct hosts_edit *e, struct gs_buf *out);
/* Reads the file, and replaces it if the edit changes it. Blocks on disk I/O.
 * returns  GS_E_AGAIN: another program is writing it; GS_E_IO */
gs_err hosts_file_update(const char *path, const struct hosts_edit *e, struct gs_why *why)
    GS_MUST_CHECK;
