/* child.c - prepares the node's folders, and starts it without privileges; see capabilities(7). */
#include "mesh/features/kubernetes/parent/child.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <linux/mount.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/file.h>

#include "mesh/model/config/config.h"
#include "mesh/features/kubernetes/parent/wire.h"

#define EXIT_NOT_STARTED 126
#define CGROUPS "/sys/fs/cgroup"

/* Creates a folder and sets its owner. The mode is set only while root owns the folder, because the
 * parent lacks CAP_FOWNER. */
static gs_err
own(const char *dir, uid_t uid, gid_t gid, mode_t mode, struct gs_why *why)
{
    gs_err e = gs_dir_make(dir, 0755, why);
    int fd = e == GS_E_OK ? open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1;
    struct stat st;
    bool has_mode = fd >= 0 && fstat(fd, &st) == 0 && (st.st_uid != 0 || fchmod(fd, mode) == 0);

    if (e == GS_E_OK && (!has_mode || fchown(fd, uid, gid) != 0))
        e = gs_refuse(why, GS_E_DENIED, "cannot set the owner of %s: %s; that needs CAP_CHOWN", dir,
                      strerror(errno));
    if (fd >= 0)
        close(fd);
    return e;
}

gs_err
child_prepare_dirs(const char *state_dir, const char *run_dir, const char *own_dir,
                   struct gs_why *why)
{
    GS_ARENA_LOCAL(arena, 256);
    const char *viewers = gs_arena_printf(&arena, "%s/" CONFIG_VIEWER_FOLDER, run_dir);
    gs_err e;

    if ((e = own(run_dir, 0, CHILD_UID, S_ISVTX | 0775, why)) != GS_E_OK ||
        (e = own(viewers, 0, CHILD_UID, 0770, why)) != GS_E_OK ||
        (e = own(own_dir, 0, 0, 0700, why)) != GS_E_OK)
        return e;
    return own(state_dir, CHILD_UID, CHILD_UID, 0700, why);
}

/* A failure is ignored here, because the node then reports that it may not connect to the
 * socket. */
void
child_share_socket(const char *path)
{
    int fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    struct stat st;

    if (fd < 0)
        return;
    if (fstat(fd, &st) == 0 && S_ISSOCK(st.st_mode) && st.st_gid == 0)
        (void)!fchownat(fd, "", (uid_t)-1, CHILD_UID, AT_EMPTY_PATH);
    close(fd);
}

/* The container's cgroup is mounted read-only, so this writes through a private copy of that mount.
 * The kernel lets a cgroup namespace change this one file of its own root. */
gs_err
child_die_alone(struct gs_why *why)
{
    struct mount_attr writable = { .attr_clr = MOUNT_ATTR_RDONLY };
    GS_BUF_LOCAL(text, 4096);
    char file[PATH_MAX], value = '0';
    int tree = -1, fd;
    gs_err e = GS_E_OK;

    if (gs_file_read("/proc/self/cgroup", GS_FILE_ANY, &text, NULL) != GS_E_OK ||
        !gs_slice_starts(gs_buf_slice(&text), GS_SLICE("0::/")))
        return GS_E_OK; /* cgroup v1 kills only one process */
    (void)snprintf(file, sizeof(file), CGROUPS "/.%.*s/memory.oom.group",
                   GS_SLICE_FMT(gs_slice_before(gs_slice_from(gs_buf_slice(&text), 3), '\n')));
    if ((fd = open(file, O_RDONLY | O_CLOEXEC)) >= 0) {
        (void)!read(fd, &value, 1);
        close(fd);
    }
    if (value == '0')
        return GS_E_OK;
    fd = -1;
    if ((tree = (int)syscall(SYS_open_tree, AT_FDCWD, CGROUPS, OPEN_TREE_CLONE | O_CLOEXEC)) < 0 ||
        syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH, &writable, sizeof(writable)) != 0 ||
        (fd = openat(tree, file + strlen(CGROUPS "/"), O_WRONLY | O_CLOEXEC)) < 0 ||
        write(fd, "0", 1) != 1)
        e = gs_refuse(why, GS_E_DENIED, "cannot clear memory.oom.group: %s", strerror(errno));
    if (fd >= 0)
        close(fd);
    if (tree >= 0)
        close(tree);
    return e;
}

static bool
move_descriptors(int channel, int sockets)
{
    channel = fcntl(channel, F_DUPFD_CLOEXEC, PARENT_SOCKETS_FD + 1);
    sockets = fcntl(sockets, F_DUPFD_CLOEXEC, PARENT_SOCKETS_FD + 1);
    return dup2(channel, PARENT_CHANNEL_FD) >= 0 && dup2(sockets, PARENT_SOCKETS_FD) >= 0;
}

/* Changing the uid from 0 clears all capabilities. It also clears PR_SET_PDEATHSIG, so that is set
 * afterwards. */
static bool
drop_privileges(pid_t parent)
{
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && setgroups(0, NULL) == 0 &&
           setresgid(CHILD_UID, CHILD_UID, CHILD_UID) == 0 &&
           setresuid(CHILD_UID, CHILD_UID, CHILD_UID) == 0 &&
           prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent;
}

/* Between fork() and exec, a signal would run the parent's handler in the child. So signals are
 * blocked until the child has reset its handlers. */
int
child_start(const char *const *arguments, int channel, int sockets)
{
    static const char failure[] = "gossamer: cannot start the node as another user; that needs "
                                  "CAP_SETUID and CAP_SETGID\n";
    pid_t parent = getpid(), pid;
    sigset_t all, former;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &former);
    if ((pid = fork()) == 0) {
        signal(SIGTERM, SIG_DFL);
        signal(SIGINT, SIG_DFL);
        signal(SIGHUP, SIG_IGN);
    }
    pthread_sigmask(SIG_SETMASK, &former, NULL);
    if (pid != 0)
        return pid;
    if (setpgid(0, 0) == 0 && move_descriptors(channel, sockets) && drop_privileges(parent))
        execv("/proc/self/exe", (char *const *)(uintptr_t)arguments);
    (void)!write(STDERR_FILENO, failure, sizeof(failure) - 1);
    _exit(EXIT_NOT_STARTED);
}

int
child_reap(int pid)
{
    int status = 0;

    (void)kill(pid, SIGKILL);
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        continue;
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}
