/* confine_calls.c - the system calls that a node may make, and the seccomp filter that enforces
 * that list. Most of all, the list lacks the calls that start a program, read another process,
 * enter a namespace, or reach the parts of the kernel that attackers like: BPF, io_uring, keyrings,
 * and rare protocols.
 *
 * The node's libraries make most calls, and each version of them chooses other variants. We test
 * only Debian. So the list also has the harmless variants that we have never seen, such as both
 * stat() and statx(). To find a call that is missing, run the node with GOSSAMER_ABORT=1. */
#include "mesh/node/host/confine_calls.h"

#include <errno.h>

#include <gossamer/base/check.h>

/* Other processors have other calls. A list for them needs a test on a real kernel, because
 * qemu-user does not apply filters. */
#if !defined(__x86_64__) || defined(__ILP32__)

bool
confine_calls_are_listed(void)
{
    return false;
}

int
confine_calls_apply(enum confine_refusal refusal GS_UNUSED)
{
    return ENOSYS;
}

#else

#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/netlink.h>
#include <linux/seccomp.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <sched.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Kernels before 5.11 go through this list for each call, so the calls of a request come first. */
/* clang-format off */
static const uint16_t allowed[] = {
    /* moving bytes, and waiting for them */
    SYS_read, SYS_write, SYS_recvfrom, SYS_sendto, SYS_sendmsg, SYS_epoll_wait, SYS_epoll_pwait,
    SYS_epoll_ctl, SYS_futex, SYS_close, SYS_recvmsg, SYS_recvmmsg, SYS_sendmmsg, SYS_readv,
    SYS_writev, SYS_epoll_pwait2, SYS_epoll_create1, SYS_poll, SYS_ppoll, SYS_select, SYS_pselect6,
    /* sockets and other descriptors */
    SYS_accept4, SYS_connect, SYS_getsockopt, SYS_setsockopt, SYS_getsockname, SYS_getpeername,
    SYS_shutdown, SYS_accept, SYS_bind, SYS_listen, SYS_fcntl, SYS_dup, SYS_dup2, SYS_dup3,
    SYS_close_range, SYS_eventfd2, SYS_pipe, SYS_pipe2,
    /* memory */
    SYS_munmap, SYS_mremap, SYS_madvise, SYS_brk,
    /* reading files */
    SYS_pread64, SYS_lseek, SYS_fstat, SYS_stat, SYS_lstat, SYS_newfstatat, SYS_statx, SYS_statfs,
    SYS_fstatfs, SYS_access, SYS_faccessat, SYS_faccessat2, SYS_readlink, SYS_readlinkat,
    SYS_getdents64, SYS_getcwd, SYS_fadvise64,
    /* changing files; Landlock decides where, except for modes and owners */
    SYS_pwrite64, SYS_fsync, SYS_fdatasync, SYS_fallocate, SYS_ftruncate, SYS_flock, SYS_mkdir,
    SYS_mkdirat, SYS_rmdir, SYS_unlink, SYS_unlinkat, SYS_rename, SYS_renameat, SYS_renameat2,
    SYS_link, SYS_linkat, SYS_chmod, SYS_fchmod, SYS_fchmodat, SYS_fchown,
    /* time */
    SYS_clock_gettime, SYS_clock_getres, SYS_gettimeofday, SYS_time, SYS_nanosleep,
    SYS_clock_nanosleep, SYS_timer_create, SYS_timer_settime, SYS_timer_delete, SYS_alarm,
    SYS_setitimer,
    /* threads and signals; the kernel makes restart_syscall() itself, after SIGCONT */
    SYS_set_robust_list, SYS_rseq, SYS_sched_yield, SYS_rt_sigaction, SYS_rt_sigprocmask,
    SYS_rt_sigreturn, SYS_sigaltstack, SYS_restart_syscall, SYS_exit, SYS_exit_group,
    /* a take-over kills a process that has stopped responding */
    SYS_pidfd_open, SYS_pidfd_send_signal,
    /* facts about the process and the machine */
    SYS_getrandom, SYS_getpid, SYS_getppid, SYS_gettid, SYS_getuid, SYS_geteuid, SYS_getresuid,
    SYS_getgid, SYS_getegid, SYS_getresgid, SYS_getgroups, SYS_getrlimit, SYS_setrlimit,
    SYS_getrusage, SYS_sched_getaffinity, SYS_getcpu, SYS_sysinfo, SYS_uname,
};
/* clang-format on */

/* Holds if (the low 32 bits of an argument & mask) == value. A zeroed condition always holds. */
struct condition {
    uint32_t argument, mask, value;
};

#define CONDITIONS_MAX 3

struct rule {
    uint32_t call;
    struct condition when[CONDITIONS_MAX];
    int error; /* the errno with which a call that matches fails, or 0 if it is allowed */
};

/* clang-format off */
#define IS(argument, value) { argument, UINT32_MAX, value }
#define LACKS(argument, bits) { argument, bits, 0 }
#define SOCKET_TYPE(type) { 1, ~(uint32_t)(SOCK_NONBLOCK | SOCK_CLOEXEC), type }
#define IP_SOCKET(type, protocol) \
    { SYS_socket, { IS(0, AF_INET), SOCKET_TYPE(type), IS(2, protocol) } }, \
    { SYS_socket, { IS(0, AF_INET6), SOCKET_TYPE(type), IS(2, protocol) } }
#define NAMESPACES (CLONE_NEWCGROUP | CLONE_NEWIPC | CLONE_NEWNET | CLONE_NEWNS | CLONE_NEWPID | \
                    CLONE_NEWUSER | CLONE_NEWUTS)

/* The calls whose arguments matter. The first rule that matches decides. */
static const struct rule rules[] = {
    IP_SOCKET(SOCK_STREAM, 0), IP_SOCKET(SOCK_STREAM, IPPROTO_TCP),
    IP_SOCKET(SOCK_DGRAM, 0), IP_SOCKET(SOCK_DGRAM, IPPROTO_UDP),
    { SYS_socket, { IS(0, AF_UNIX) } },
    { SYS_socket, { IS(0, AF_NETLINK), IS(2, NETLINK_ROUTE) } },
    { SYS_socket, { IS(0, AF_NETLINK), IS(2, NETLINK_SOCK_DIAG) } },
    { SYS_socketpair, { IS(0, AF_UNIX) } },

    /* Other requests could type into the operator's terminal (TIOCSTI), or reach any driver. A
     * library that asks whether a descriptor is a terminal gets an ordinary "no". */
    { SYS_ioctl, { IS(1, SIOCOUTQ) } }, { SYS_ioctl, { IS(1, SIOCOUTQNSD) } },
    { SYS_ioctl, { IS(1, FIONREAD) } }, { SYS_ioctl, { IS(1, FIONBIO) } },
    { SYS_ioctl, { IS(1, FIOCLEX) } }, { SYS_ioctl, { IS(1, TCGETS) } },
    { SYS_ioctl, { IS(1, TIOCGWINSZ) } }, { SYS_ioctl, { IS(1, SIOCGIFINDEX) } },
    { SYS_ioctl, { IS(1, SIOCGIFNAME) } },
    { SYS_ioctl, .error = ENOTTY },

    /* glibc loads libraries late, to look up a user or to print a backtrace. So mmap() needs
     * PROT_EXEC, but only for a file, and not together with PROT_WRITE. */
    { SYS_mmap, { LACKS(2, PROT_EXEC) } },
    { SYS_mmap, { LACKS(2, PROT_WRITE), LACKS(3, MAP_ANONYMOUS) } },
    { SYS_mprotect, { LACKS(2, PROT_EXEC) } },

    /* O_RDONLY | O_TRUNC empties a file, and Landlock notices that only from Linux 6.2 on. */
    { SYS_openat, { LACKS(2, O_TRUNC) } },
    { SYS_openat, { { 2, O_ACCMODE, O_WRONLY } } }, { SYS_openat, { { 2, O_ACCMODE, O_RDWR } } },
    { SYS_open, { LACKS(1, O_TRUNC) } },
    { SYS_open, { { 1, O_ACCMODE, O_WRONLY } } }, { SYS_open, { { 1, O_ACCMODE, O_RDWR } } },

    /* Threads, but no processes. A filter cannot read the flags of clone3(), nor what io_uring is
     * asked to do. glibc and libuv try these first, and fall back if the kernel lacks them. */
    { SYS_clone, { { 0, CLONE_THREAD | NAMESPACES, CLONE_THREAD } } },
    { SYS_clone3, .error = ENOSYS },
    { SYS_io_uring_setup, .error = ENOSYS },

    /* Modules of NSS ask for the capabilities when they are loaded. */
    { SYS_prctl, { IS(0, PR_SET_NAME) } }, { SYS_prctl, { IS(0, PR_GET_NAME) } },
    { SYS_prctl, { IS(0, PR_CAPBSET_READ) } },
    { SYS_prctl, .error = EINVAL },
    { SYS_prlimit64, { IS(0, 0) } }, /* pid 0 is this process */
};
/* clang-format on */

/* ---- the filter, in classic BPF ---- */

/* A rule loads and compares the call's number, and each condition loads, masks and compares. The
 * last instruction returns. */
#define RULE_LENGTH(conditions) (2 + 3 * (conditions) + 1)
#define FILTER_MAX (8 + 2 * GS_COUNT(allowed) + RULE_LENGTH(CONDITIONS_MAX) * (GS_COUNT(rules) + 1))

struct filter {
    struct sock_filter code[FILTER_MAX];
    unsigned short length;
};

/* `if_false` is the number of instructions that a failed comparison skips. */
static void
emit(struct filter *f, uint16_t operation, uint32_t operand, unsigned if_false)
{
    GS_ASSERT(f->length < FILTER_MAX);
    f->code[f->length++] = (struct sock_filter){ operation, 0, (uint8_t)if_false, operand };
}

#define LOAD (BPF_LD | BPF_W | BPF_ABS)
#define MASK (BPF_ALU | BPF_AND | BPF_K)
#define IF_EQUAL (BPF_JMP | BPF_JEQ | BPF_K)
#define RETURN (BPF_RET | BPF_K)

static void
emit_rule(struct filter *f, const struct rule *r)
{
    unsigned count = 0;

    while (count < CONDITIONS_MAX && r->when[count].mask != 0)
        count++;
    emit(f, LOAD, offsetof(struct seccomp_data, nr), 0);
    emit(f, IF_EQUAL, r->call, 3 * count + 1);
    for (unsigned i = 0; i < count; i++) {
        emit(f, LOAD, offsetof(struct seccomp_data, args) + 8 * r->when[i].argument, 0);
        emit(f, MASK, r->when[i].mask, 0);
        emit(f, IF_EQUAL, r->when[i].value, 3 * (count - 1 - i) + 1);
    }
    emit(f, RETURN, r->error ? SECCOMP_RET_ERRNO | (uint32_t)r->error : SECCOMP_RET_ALLOW, 0);
}

bool
confine_calls_are_listed(void)
{
    return true;
}

int
confine_calls_apply(enum confine_refusal refusal)
{
    uint32_t refuse = refusal == CONFINE_CRASH ? SECCOMP_RET_TRAP : SECCOMP_RET_ERRNO | ENOSYS;
    struct filter f = { .length = 0 };

    /* A 64-bit process can also make the calls of i386, whose numbers mean other calls. */
    emit(&f, LOAD, offsetof(struct seccomp_data, arch), 0);
    f.code[f.length++] = (struct sock_filter)BPF_JUMP(IF_EQUAL, AUDIT_ARCH_X86_64, 1, 0);
    emit(&f, RETURN, refuse, 0);
    emit(&f, LOAD, offsetof(struct seccomp_data, nr), 0);
    for (size_t i = 0; i < GS_COUNT(allowed); i++) {
        emit(&f, IF_EQUAL, allowed[i], 1);
        emit(&f, RETURN, SECCOMP_RET_ALLOW, 0);
    }
    for (size_t i = 0; i < GS_COUNT(rules); i++)
        emit_rule(&f, &rules[i]);
    /* abort() and the watchdog signal a thread of this process. */
    emit_rule(&f, &(struct rule){ SYS_tgkill, { IS(0, (uint32_t)getpid()) } });
    emit(&f, RETURN, refuse, 0);
    /* Without the flag, kernels before 5.16 also turn off speculation, which slows the node
     * down. */
    if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW,
                &(struct sock_fprog){ f.length, f.code }) != 0)
        return errno;
    return 0;
}

#endif
