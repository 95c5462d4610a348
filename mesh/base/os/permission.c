/* permission.c - checks whether this process may use a file. If not, it finds the shell command
 * that would grant access, for the hint in an error message. It also checks that no other user
 * controls a directory. */
#include <gossamer/base/file.h>

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define ENTRY_BYTES 4096 /* room for one entry of the user or group database */

static bool
is_service_user(uid_t uid)
{
    struct passwd entry, *user = NULL;
    char texts[ENTRY_BYTES];

    (void)getpwuid_r(uid, &entry, texts, sizeof(texts), &user);
    return user && strcmp(user->pw_name, GS_SERVICE_USER) == 0;
}

/* The systemd unit hides home directories from the node (ProtectHome), whatever their modes are. */
static bool
is_in_home(const char *path)
{
    return strncmp(path, "/home/", 6) == 0 || strncmp(path, "/root/", 6) == 0 ||
           strncmp(path, "/run/user/", 10) == 0;
}

/* Writes the command that gives the service access to the file. Other programs may use the file
 * through its group, so joining that group is better than chown. */
static gs_err
hint_for(const char *path, const struct stat *st, int mode, struct gs_why *hint)
{
    struct group entry, *group = NULL;
    char texts[ENTRY_BYTES];

    if (st->st_uid == geteuid())
        return gs_refuse(hint, GS_E_DENIED, "sudo chmod u+rwX %s", path);
    if (st->st_gid != 0 && (st->st_mode >> 3 & (mode_t)mode))
        (void)getgrgid_r(st->st_gid, &entry, texts, sizeof(texts), &group);
    if (group)
        return gs_refuse(hint, GS_E_DENIED,
                         "sudo usermod -aG %s " GS_SERVICE_USER
                         " && sudo systemctl reload-or-restart gossamer",
                         group->gr_name);
    if (S_ISDIR(st->st_mode))
        return gs_refuse(hint, GS_E_DENIED, "sudo chmod o+x %s", path);
    return gs_refuse(hint, GS_E_DENIED, "sudo chown " GS_SERVICE_USER " %s", path);
}

gs_err
gs_file_permitted(const char *path, enum gs_file_use use, struct gs_why *hint)
{
    int mode = use == GS_FILE_CONNECT ? W_OK : R_OK;
    char copy[PATH_MAX], *at = copy;
    struct stat st;

    if (faccessat(AT_FDCWD, path, mode, AT_EACCESS) == 0 || errno != EACCES)
        return GS_E_OK;
    if (!is_service_user(geteuid()))
        return gs_refuse(hint, GS_E_DENIED, "run the command with sudo");
    if (is_in_home(path) && use == GS_FILE_CONNECT)
        return gs_refuse(hint, GS_E_DENIED,
                         "add ProtectHome=read-only with sudo systemctl edit gossamer");
    if (is_in_home(path))
        return gs_refuse(hint, GS_E_DENIED,
                         "use a copy outside home directories: sudo install -o " GS_SERVICE_USER
                         " -m 600 %s /etc/gossamer/",
                         path);
    /* Find the file or directory that blocks access: resolve links, and then go up to the first
     * part of the path that we can stat(). If realpath() fails, glibc leaves the part that it has
     * resolved in `copy`. */
    (void)snprintf(copy, sizeof(copy), "%s", path);
    (void)!realpath(path, copy);
    for (; stat(at, &st) != 0; mode = X_OK) {
        if (strlen(at) == 1)
            return gs_refuse(hint, GS_E_DENIED, "namei -l %s", path);
        at = dirname(at);
    }
    return hint_for(at, &st, mode, hint);
}

bool
gs_user_trusted(uint32_t uid)
{
    return uid == 0 || uid == geteuid() || is_service_user(uid);
}

static gs_err
check_owner(const char *path, const struct stat *st, struct gs_why *why)
{
    if (gs_user_trusted(st->st_uid))
        return GS_E_OK;
    return gs_refuse(why, GS_E_DENIED,
                     "%s belongs to user %u; run the node as that user, or chown -R %u it", path,
                     st->st_uid, geteuid());
}

#define LINKS_MAX 40 /* as in the kernel */

const char *
gs_link_target(const char *link, char out[static 2 * PATH_MAX])
{
    char *target = mempcpy(out, link, (size_t)(gs_slice_rfind(gs_slice_str(link), '/') + 1));
    ssize_t len = readlink(link, target, PATH_MAX - 1);

    if (len <= 0)
        return link;
    target[len] = '\0';
    return target[0] == '/' ? target : out;
}

/* Checks the owner of each part of the path that lies in a directory where everybody can write. In
 * /tmp, for example, any user may have created the next part. It checks the targets of links too;
 * *links is how many more it may follow. Leaves the last part in *st. */
static gs_err
check_parts(const char *path, unsigned *links, struct stat *st, struct gs_why *why)
{
    char part[PATH_MAX] = "", target[2 * PATH_MAX];
    size_t len = strnlen(path, sizeof(part) - 1);
    gs_err e;
    bool exists = stat(path[0] == '/' ? "/" : ".", st) == 0;

    for (size_t i = 1; i <= len && exists; i++) {
        bool in_shared = st->st_mode & S_IWOTH;

        if (i < len && path[i] != '/')
            continue;
        memcpy(part, path, i);
        exists = lstat(part, st) == 0;
        if (exists && in_shared && check_owner(part, st, why) != GS_E_OK)
            return GS_E_DENIED;
        if (exists && S_ISLNK(st->st_mode)) {
            if ((*links)-- == 0)
                return gs_refuse(why, GS_E_IO, "%s", strerror(ELOOP));
            if ((e = check_parts(gs_link_target(part, target), links, st, why)) != GS_E_OK)
                return e;
        }
        exists = exists && stat(part, st) == 0;
    }
    if (exists)
        return GS_E_OK;
    return gs_refuse(why, errno == ENOENT ? GS_E_NOT_FOUND : GS_E_IO, "%s", strerror(errno));
}

gs_err
gs_path_trusted(const char *path, struct gs_why *why)
{
    return check_parts(path, &(unsigned){ LINKS_MAX }, &(struct stat){ 0 }, why);
}

gs_err
gs_dir_trusted(const char *path, struct gs_why *why)
{
    struct stat st;
    struct gs_why reason;
    gs_err e = check_parts(path, &(unsigned){ LINKS_MAX }, &st, &reason);

    if (e == GS_E_DENIED)
        return gs_refuse(why, e, "%s", reason.text);
    if (e != GS_E_OK)
        return gs_refuse(why, e, "cannot use %s: %s", path, reason.text);
    if (st.st_mode & S_IWOTH)
        return gs_refuse(why, GS_E_DENIED, "every user can write to %s; chmod 700 it", path);
    return check_owner(path, &st, why);
}

gs_err
gs_dir_make_for_group(const char *path, const char *group, struct gs_why *why)
{
    bool is_new = mkdir(path, 0700) == 0;
    int fd = is_new || errno == EEXIST ? open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
                                       : -1;
    struct group entry, *found = NULL;
    char texts[16 * ENTRY_BYTES]; /* it lists all members */
    struct stat st;
    bool is_safe;

    if (fd < 0)
        return gs_refuse(why, GS_E_DENIED, "cannot use the folder %s: %s", path, strerror(errno));
    if (is_new && getgrnam_r(group, &entry, texts, sizeof(texts), &found) == 0 && found)
        (void)!fchown(fd, (uid_t)-1, found->gr_gid);
    if (is_new)
        (void)fchmod(fd, 0750);
    is_safe = fstat(fd, &st) == 0 && (st.st_uid == geteuid() || st.st_uid == 0) &&
              (st.st_mode & S_IRWXO) == 0;
    close(fd);
    if (is_safe)
        return GS_E_OK;
    return gs_refuse(why, GS_E_DENIED, "%s belongs to another user, or is open to all; remove it",
                     path);
}
