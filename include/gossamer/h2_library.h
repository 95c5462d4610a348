/* h2_library.h - describes the nghttp2 that this process has loaded. That may be another version
 * than the one with which gossamer was built. */
#pragma once

#include <stdbool.h>

/* Only faults that no option of the library avoids are listed. `gossamer check` reports them. */
struct h2_library {
    const char *version; /* "1.68.1"; valid until the process ends */
    /* A malformed request or response ends its whole connection, and not only its stream. */
    bool ends_connections;
    /* Floods of RST_STREAM or CONTINUATION frames are not limited as limits/http.h describes. */
    bool lacks_flood_limits;
};

struct h2_library h2_library(void);
