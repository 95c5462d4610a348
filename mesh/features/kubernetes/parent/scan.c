/* scan.c - finds pods in /proc, without the runtime's socket or files; see proc(5). A process's
 * cgroup has the UID of its pod, and /proc/PID/ns/net is its network namespace. */
#include "mesh/features/kubernetes/parent/scan.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <linux/nsfs.h>

#include <gossamer/base/file.h>

#define TEXT_BYTES_MAX 16384
#define PATH_TEXT 64
#define POD_UIDS 65536     /* the first uid of a pod with hostUsers: false is a multiple of this */
#define STARTTIME_FIELD 20 /* in /proc/PID/stat, counted from the end of the name */

/* Reads the UID from one component of a cgroup's path. That is "pod<UID>" with the cgroupfs driver,
 * and like "kubepods-burstable-pod<U_I_D>.slice" with the systemd driver. */
static bool
read_component(struct gs_slice name, char uid[POD_UID_TEXT])
{
    char text[POD_UID_TEXT];

    if (gs_slice_ends(name, GS_SLICE(".slice"))) {
        name.len -= strlen(".slice");
        name = gs_slice_from(name, (size_t)(gs_slice_rfind(name, '-') + 1));
    }
    if (!gs_slice_starts(name, GS_SLICE("pod")) || name.len > sizeof(text))
        return false;
    name = gs_slice_from(name, strlen("pod"));
    for (size_t i = 0; i < name.len; i++)
        text[i] = name.ptr[i] == '_' ? '-' : name.ptr[i];
    return wire_read_uid(gs_slice(text, name.len), uid);
}

/* Only the outermost component with a UID counts, because a pod can give any name to the cgroups
 * below its own. Nothing below user.slice counts, because users of the host can name those cgroups.
 * Seen from another container, a path may start with "/../..", and containerd separates some names
 * with colons. */
bool
scan_read_cgroup(struct gs_slice text, char uid[POD_UID_TEXT])
{
    struct gs_slice line, component, name;

    while (gs_slice_cut(&text, '\n', &line)) {
        while (gs_slice_cut(&line, '/', &component) &&
               !gs_slice_eq(component, GS_SLICE("user.slice"))) {
            if (gs_slice_cut(&component, ':', &name) && read_component(name, uid))
                return true;
        }
    }
    return false;
}

static const char *
path_of(int pid, const char *name, char out[PATH_TEXT])
{
    (void)snprintf(out, PATH_TEXT, "/proc/%d/%s", pid, name);
    return out;
}

uint64_t
scan_netns(int pid)
{
    char path[PATH_TEXT];
    struct stat st;

    return stat(path_of(pid, "ns/net", path), &st) == 0 ? st.st_ino : 0;
}

struct walk {
    struct scan *scan;
    uint64_t host;
    struct gs_buf text;
};

static struct gs_slice
read_file(struct walk *w, int pid, const char *name)
{
    char path[PATH_TEXT];

    gs_buf_clear(&w->text);
    if (gs_file_read(path_of(pid, name, path), GS_FILE_REGULAR, &w->text, NULL) != GS_E_OK)
        return GS_SLICE("");
    return gs_buf_slice(&w->text);
}

static bool
read_start(struct gs_slice stat, uint64_t *started)
{
    struct gs_slice field = GS_SLICE("");

    stat = gs_slice_from(stat, (size_t)(gs_slice_rfind(stat, ')') + 1));
    for (int i = 0; i <= STARTTIME_FIELD; i++) {
        if (!gs_slice_cut(&stat, ' ', &field))
            return false;
    }
    return gs_slice_to_u64(field, started);
}

static void
on_process(void *arg, const char *name)
{
    struct walk *w = arg;
    struct scan_item item;
    uint64_t pid;
    int fd;

    if (!gs_slice_to_u64(gs_slice_str(name), &pid))
        return;
    item.pid = (int)pid;
    item.netns = scan_netns(item.pid);
    if (item.netns == 0 || item.netns == w->host ||
        !scan_read_cgroup(read_file(w, item.pid, "cgroup"), item.uid) ||
        !read_start(read_file(w, item.pid, "stat"), &item.started))
        return;
    GS_VEC_EACH(struct scan_item, known, &w->scan->found) {
        if (known->netns == item.netns && strcmp(known->uid, item.uid) == 0) {
            if (item.started < known->started)
                *known = item;
            return;
        }
    }
    /* List only network namespaces that the container runtime has made, which scan_open() checks.
     * Otherwise an older process that poses as the pod would hide the pod's real namespace. */
    fd = scan_open(&item);
    if (fd < 0)
        return;
    close(fd);
    *GS_VEC_PUSH(&w->scan->found) = item;
}

void
scan_run(struct scan *out)
{
    struct walk w = { out, scan_netns(getpid()) };

    *out = (struct scan){ 0 };
    gs_buf_init(&w.text, TEXT_BYTES_MAX);
    gs_dir_list("/proc", on_process, &w);
    gs_buf_fini(&w.text);
}

const struct scan_item *
scan_find(const struct scan *s, const char *uid, uint64_t netns)
{
    const struct scan_item *oldest = NULL;

    GS_VEC_EACH(const struct scan_item, item, &s->found) {
        if (strcmp(item->uid, uid) != 0)
            continue;
        if (item->netns == netns)
            return item;
        if (!oldest || item->started < oldest->started)
            oldest = item;
    }
    return oldest;
}

/* Whether the container runtime has made this network namespace. A user of the host could try to
 * get a pod's identity with a cgroup that has the pod's UID. But such a user can make a network
 * namespace only inside a user namespace of their own. A real pod's user namespace belongs to root,
 * or to the pod's first uid. */
static bool
is_made_by_runtime(int netns)
{
    int users = ioctl(netns, NS_GET_USERNS);
    uid_t owner = 1;

    if (users < 0)
        return false;
    (void)ioctl(users, NS_GET_OWNER_UID, &owner);
    close(users);
    return owner == 0 || owner % POD_UIDS == 0;
}

/* The inode is compared again, because another process may have the pid by now. */
int
scan_open(const struct scan_item *item)
{
    char path[PATH_TEXT];
    int fd = open(path_of(item->pid, "ns/net", path), O_RDONLY | O_CLOEXEC);
    struct stat st;

    if (fd < 0 || (fstat(fd, &st) == 0 && st.st_ino == item->netns && is_made_by_runtime(fd)))
        return fd;
    close(fd);
    return -1;
}
