/* h2_library.c - lists the versions of nghttp2 that have a known fault. */
#include <gossamer/h2_library.h>

#include <nghttp2/nghttp2.h>

#define VERSION(major, minor) ((major) << 16 | (minor) << 8)

struct h2_library
h2_library(void)
{
    const nghttp2_info *loaded = nghttp2_version(0);

    return (struct h2_library){
        .version = loaded->version_str,
        .ends_connections =
            loaded->version_num >= VERSION(1, 67) && loaded->version_num < VERSION(1, 69),
#ifndef GS_NGHTTP2_LIMITS
        .lacks_flood_limits = true,
#endif
    };
}
