/* hosts_file.h - keeps the names of a plan in a hosts file. Only lines with a reserved address and
 * HOSTS_FILE_MARK are ever changed; all other bytes stay as they are. */
#pragma once

#include "mesh/capture/process/plan.h"

#define HOSTS_FILE "/etc/hosts"
#define HOSTS_FILE_MARK " # gossamer"

struct hosts_edit {
    const struct plan *plan;
    const char *hostname; /* of this machine */
    /* Gets the names that are left out because they are real ones, a line each. */
    struct gs_buf *omitted;
};

#define HOSTS_FILE_BYTES_MAX (128u << 20) /* lists that block advertising are large */

/* False: the line is not ours. names: separated by blanks. Pure. */
bool hosts_file_read_line(struct gs_slice line, struct gs_addr *address, struct gs_slice *names);
/* Appends the new content. Pure. */
void hosts_file_edit(struct gs_slice old, const struct hosts_edit *e, struct gs_buf *out);
/* Reads the file, and replaces it if the edit changes it. Blocks on disk I/O.
 * returns  GS_E_AGAIN: another program is writing it; GS_E_IO */
gs_err hosts_file_update(const char *path, const struct hosts_edit *e, struct gs_why *why)
    GS_MUST_CHECK;
