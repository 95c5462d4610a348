/* cgroup.c - see cgroup.h. The id of a cgroup is the inode number of its directory. Only a
 * privileged process can open a directory by that number, so this file searches the tree. */
#include <gossamer/base/cgroup.h>

#include <dirent.h>
#include <errno.h>
#include <linux/magic.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/vfs.h>

#define VISITS_MAX 8192 /* a unit with Delegate= can create any number of cgroups */
#define NO_MATCH SIZE_MAX

struct search {
    uint64_t id;
    const char *const *names;
    size_t count;
    char path[1024];   /* of the current directory */
    size_t root_bytes; /* its part that is the mount point */
    unsigned visits;
    bool incomplete;
    size_t found;
};

/* NULL: there is no v2 hierarchy. The second place is that of systemd's hybrid layout. */
static const char *
mount_point(void)
{
    static const char *const places[] = { "/sys/fs/cgroup", "/sys/fs/cgroup/unified" };
    struct statfs fs;

    for (size_t i = 0; i < GS_COUNT(places); i++) {
        if (statfs(places[i], &fs) == 0 && fs.f_type == CGROUP2_SUPER_MAGIC)
            return places[i];
    }
    return NULL;
}

static bool
is_slice(const char *name)
{
    const char *dot = strrchr(name, '.');

    return dot && strcmp(dot, ".slice") == 0;
}

/* Compares the current directory with the names. unit: its name if all above it are slices, or
 * NULL. Returns true if a name may match further down. */
static bool
compare(const struct search *s, const char *unit, size_t *match)
{
    const char *path = s->path + s->root_bytes;
    size_t len = strlen(path);
    bool below = false;

    for (size_t i = 0; i < s->count; i++) {
        const char *name = s->names[i];

        if (strcmp(name, path) == 0 || (unit && strcmp(name, unit) == 0))
            *match = i;
        below = below || (name[0] == '/' ? strncmp(name, path, len) == 0 && name[len] == '/'
                                         : unit && is_slice(unit));
    }
    return below;
}

/* True: the cgroup was found. */
static bool
visit(struct search *s, bool in_slices, size_t outer)
{
    size_t len = strlen(s->path), room = sizeof(s->path) - len;
    DIR *d = opendir(s->path);
    const struct dirent *e;
    bool found = false;

    s->incomplete = s->incomplete || (!d && errno != ENOENT && errno != EACCES);
    while (d && !found && (e = readdir(d))) {
        size_t match = outer;
        bool below;

        if (e->d_type != DT_DIR || strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0)
            continue;
        if (++s->visits > VISITS_MAX ||
            (size_t)snprintf(s->path + len, room, "/%s", e->d_name) >= room) {
            s->incomplete = true;
            break;
        }
        below = compare(s, in_slices ? e->d_name : NULL, &match);
        found = e->d_ino == s->id;
        if (found)
            s->found = match;
        else if (below || match != NO_MATCH)
            found = visit(s, in_slices && is_slice(e->d_name), match);
    }
    if (d)
        (void)closedir(d);
    return found;
}

gs_err
gs_cgroup_match(uint64_t id, const char *const *names, size_t count, size_t *index)
{
    struct search s = { id, names, count, .found = NO_MATCH };
    const char *root = id != 0 ? mount_point() : NULL;

    if (!root)
        return GS_E_NOT_FOUND;
    s.root_bytes = (size_t)snprintf(s.path, sizeof(s.path), "%s", root);
    if (!visit(&s, true, NO_MATCH) && s.incomplete)
        return GS_E_IO;
    if (s.found == NO_MATCH)
        return GS_E_NOT_FOUND;
    *index = s.found;
    return GS_E_OK;
}

gs_err
gs_cgroup_available(struct gs_why *why)
{
    if (!mount_point())
        return gs_refuse(why, GS_E_UNSUPPORTED, "/sys/fs/cgroup has no cgroup v2 hierarchy");
    return GS_E_OK;
}
