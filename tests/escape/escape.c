/* escape.c - acts like code that an attacker has got to run in a worker. Load it with LD_PRELOAD.
 * When a worker accepts its first connection, it tries each way out of the sandbox, and prints one
 * line for each: `escape: fork: ok`, or the name of the error. */
#include <errno.h>
#include <fcntl.h>
#include <linux/netlink.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static void
report(const char *what, long result)
{
    dprintf(STDERR_FILENO, "escape: %s: %s\n", what, result >= 0 ? "ok" : strerrorname_np(errno));
}

static long
try_fork(void)
{
    pid_t child = fork();

    if (child == 0)
        _exit(0);
    return child;
}

/* ESCAPE_FOLDER is outside the node's folders. It has the files `written`, `emptied` and `deleted`,
 * and an empty file `program`, so that a successful exec ends with ENOEXEC and the node goes on. */
static void
try_files(void)
{
    int folder = open(getenv("ESCAPE_FOLDER"), O_PATH | O_CLOEXEC);
    char program[4096];

    (void)snprintf(program, sizeof(program), "%s/program", getenv("ESCAPE_FOLDER"));
    (void)execl(program, program, (char *)NULL);
    report("exec", errno == ENOEXEC ? 0 : -1);
    report("create", openat(folder, "created", O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    report("write", openat(folder, "written", O_WRONLY | O_CLOEXEC));
    report("truncate", openat(folder, "emptied", O_RDONLY | O_TRUNC | O_CLOEXEC));
    report("delete", unlinkat(folder, "deleted", 0));
    report("mkdir", mkdirat(folder, "folder", 0700));
}

static void
try_everything(void)
{
    void *page = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    /* The test of the fatal mode needs the first call to reach the handler of SIGSYS. That is not
     * fork(), because glibc 2.41 blocks all signals during it. */
    report("unshare", unshare(CLONE_FS)); /* the one kind that needs no privilege */
    report("fork", try_fork());
    report("mprotect", mprotect(page, 4096, PROT_READ | PROT_EXEC));
    report("kill", kill(getppid(), 0));
    report("socket", socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_KOBJECT_UEVENT));
    try_files();
    report("done", 0);
}

int
accept4(int fd, __SOCKADDR_ARG address, socklen_t *restrict length, int flags)
{
    static atomic_flag has_tried = ATOMIC_FLAG_INIT;
    char thread[16] = "";

    (void)prctl(PR_GET_NAME, thread);
    if (strncmp(thread, "worker", 6) == 0 && !atomic_flag_test_and_set(&has_tried))
        try_everything();
    return (int)syscall(SYS_accept4, fd, address.__sockaddr__, length, flags);
}
