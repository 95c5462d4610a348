/* build_text.c - returns the version and build information that the build has generated as
 * headers. */
#include "mesh/node/host/build_text.h"

#include <stdio.h>
#include <sys/stat.h>

#include <gossamer/base/json_out.h>

#include "mesh/build_info.h"

const char *
build_version(void)
{
    return GS_VERSION;
}

const char *
build_commit(void)
{
    return GS_COMMIT;
}

const char *
build_identity(void)
{
    static char text[96];
    struct stat file = { 0 };

    (void)stat("/proc/self/exe", &file);
    (void)snprintf(text, sizeof(text), "%.16s-%.12s-%lld-%lld", GS_VERSION, GS_COMMIT,
                   (long long)file.st_size, (long long)file.st_mtime);
    return text;
}

const char *
build_llhttp(void)
{
    return GS_LLHTTP_TEXT;
}

void
build_json(struct json_out *j)
{
    json_kstr(j, "version", build_version());
    json_kstr(j, "commit", build_commit());
    json_kstr(j, "llhttp", build_llhttp());
}
