/* container.c - reads the memory limit of a container, and finds whether it ends with this process.
 * Sources: cgroups(7) and pid_namespaces(7). */
#include "mesh/node/host/container.h"

#include <sys/stat.h>
#include <unistd.h>

#include <limits.h>
#include <stdio.h>

#include <gossamer/base/file.h>

#define TEXT_BYTES_MAX 65536
#define UNLIMITED_BYTES (UINT64_C(1) << 60) /* without a limit, cgroup v1 shows more than this */

/* Reads the file ROOT/DIR/BELOW/NAME into `text`. The result is empty if it cannot be read. */
static struct gs_slice
read_text(struct gs_buf *text, const char *root, const char *dir, struct gs_slice below,
          const char *name)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof(path), "%s%s%.*s/%s", root, dir, GS_SLICE_FMT(below), name);
    gs_buf_clear(text);
    return gs_file_read(path, GS_FILE_REGULAR, text, NULL) == GS_E_OK ? gs_buf_slice(text)
                                                                      : GS_SLICE("");
}

static uint64_t
first_number(struct gs_slice text, char end)
{
    struct gs_slice word;
    uint64_t number;

    return gs_slice_cut(&text, end, &word) && gs_slice_to_u64(word, &number) ? number : 0;
}

/* Reads the limit from the cgroup's directory, or else from the top of the mount. The second is
 * needed because most containers have their own cgroup mounted as the top, whatever its path is. */
static uint64_t
read_limit(const char *root, const char *mount, struct gs_slice cgroup, const char *name)
{
    struct gs_slice value;
    GS_BUF_LOCAL(text, TEXT_BYTES_MAX);
    uint64_t bytes;

    if ((value = read_text(&text, root, mount, cgroup, name)).len == 0)
        value = read_text(&text, root, mount, GS_SLICE(""), name);
    bytes = first_number(value, '\n');
    return bytes < UNLIMITED_BYTES ? bytes : 0;
}

uint64_t
container_memory_bytes(const char *root)
{
    struct gs_slice rest, line, id, controllers;
    GS_BUF_LOCAL(text, TEXT_BYTES_MAX);
    uint64_t bytes = 0;

    rest = read_text(&text, root, "/proc/self", GS_SLICE(""), "cgroup");
    while (bytes == 0 && gs_slice_cut(&rest, '\n', &line)) {
        if (!gs_slice_cut(&line, ':', &id) || !gs_slice_cut(&line, ':', &controllers) ||
            line.len == 0)
            break;
        if (controllers.len == 0)
            bytes = read_limit(root, "/sys/fs/cgroup", line, "memory.max");
        else if (gs_slice_eq(controllers, GS_SLICE("memory")))
            bytes = read_limit(root, "/sys/fs/cgroup/memory", line, "memory.limit_in_bytes");
    }
    return bytes;
}

/* A container ends with its process 1. That is either this process, or one of the init programs
 * below, which exit when their first child does. */
bool
container_ends_with(const char *root, int pid)
{
    static const char *const inits[] = { "tini", "docker-init", "dumb-init", "catatonit",
                                         "podman-init" };
    GS_BUF_LOCAL(text, TEXT_BYTES_MAX);
    struct gs_slice name = read_text(&text, root, "/proc/1", GS_SLICE(""), "comm");
    bool has_init = GS_ANY(i, GS_COUNT(inits), gs_slice_starts(name, gs_slice_str(inits[i]))) &&
                    first_number(read_text(&text, root, "/proc/1/task/1", GS_SLICE(""), "children"),
                                 ' ') == (uint64_t)pid;

    return pid == 1 || has_init;
}

/* The kernel gives the first namespace of each kind a fixed inode number (linux/nsfs.h). */
static bool
is_first_namespace(const char *path, ino_t first)
{
    struct stat st;

    return stat(path, &st) != 0 || st.st_ino == first;
}

bool
container_is_host_root(void)
{
    return geteuid() == 0 && is_first_namespace("/proc/self/ns/pid", 0xeffffffc) &&
           is_first_namespace("/proc/self/ns/user", 0xeffffffd);
}
