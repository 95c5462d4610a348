/* other_library.c - lets the program believe that it has loaded another version of nghttp2, for
 * test_failures.py. The linker puts this function before the real one (--wrap). The environment
 * variable NGHTTP2_VERSION has the version. */
#include <stdio.h>
#include <stdlib.h>

#include <nghttp2/nghttp2.h>

typeof(nghttp2_version) __real_nghttp2_version, __wrap_nghttp2_version;

nghttp2_info *
__wrap_nghttp2_version(int least)
{
    static nghttp2_info info;
    int major, minor, patch;

    info.version_str = getenv("NGHTTP2_VERSION");
    if (!info.version_str || sscanf(info.version_str, "%d.%d.%d", &major, &minor, &patch) != 3)
        return __real_nghttp2_version(least);
    info.version_num = major << 16 | minor << 8 | patch;
    return &info;
}
