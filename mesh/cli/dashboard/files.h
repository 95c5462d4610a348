/* files.h - declares the table of the page's files and libraries. embed.py generates that table
 * during the build. */
#pragma once

#include <gossamer/base/slice.h>

struct dashboard_file {
    const char *path; /* "/index.html"; NULL in the last row */
    const char *type;
    struct gs_slice bytes;
};

extern const struct dashboard_file dashboard_files[];
