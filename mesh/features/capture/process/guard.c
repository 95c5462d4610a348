/* guard.c - finds the addresses on which instances listen, from the kernel's list of listening
 * sockets (sock_diag). It also finds the ports of sshd, which are never guarded, so that no plan
 * can lock the operator out. */
#include "mesh/features/capture/process/guard.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <glob.h>
#include <limits.h>
#include <linux/inet_diag.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cgroup.h>
#include <gossamer/base/file.h>

#define INTERFACES_MAX 1024
#define FILTER_BYTES_MAX 60000 /* an attribute holds less than 64 KiB */
#define ALL_STATES ((2u << TCP_CLOSING) - 1)
#define SSH_FILE_BYTES_MAX (1u << 20)

/* ---- the host ---- */

bool
guard_decode(struct gs_slice payload, struct guard_listener *out)
{
    static const uint8_t mapped[12] = { [10] = 0xff, [11] = 0xff };
    struct inet_diag_msg m;
    uint8_t only_v6 = 0;
    bool is_mapped;

    if (!netlink_take_header(&payload, &m, sizeof(m)) ||
        (m.idiag_family != AF_INET && m.idiag_family != AF_INET6))
        return false;
    is_mapped = m.idiag_family == AF_INET6 && memcmp(m.id.idiag_src, mapped, sizeof(mapped)) == 0;
    *out =
        (struct guard_listener){ .address.family = m.idiag_family == AF_INET || is_mapped ? 4 : 6,
                                 .address.port = ntohs(m.id.idiag_sport),
                                 .uid = m.idiag_uid,
                                 .inode = m.idiag_inode };
    memcpy(out->address.ip, &m.id.idiag_src[is_mapped ? 3 : 0], out->address.family == 4 ? 4 : 16);
    out->peer = (struct gs_addr){ out->address.family, ntohs(m.id.idiag_dport) };
    memcpy(out->peer.ip, &m.id.idiag_dst[is_mapped ? 3 : 0], out->peer.family == 4 ? 4 : 16);
    (void)netlink_find(payload, INET_DIAG_CGROUP_ID, &out->cgroup, sizeof(out->cgroup));
    (void)netlink_find(payload, INET_DIAG_SKV6ONLY, &only_v6, sizeof(only_v6));
    out->dual_stack = out->address.family == 6 && gs_addr_is_any(&out->address) && !only_v6;
    return true;
}

static void
on_listener(void *arg, uint16_t type, struct gs_slice payload)
{
    struct guard_host *h = arg;
    struct guard_listener l;

    if (type == SOCK_DIAG_BY_FAMILY && guard_decode(payload, &l))
        *GS_VEC_PUSH(&h->listeners) = l;
}

gs_err
guard_host_read(struct guard_host *h, struct gs_why *why)
{
    struct gs_interface *all = gs_alloc(INTERFACES_MAX * sizeof(*all));
    int fd = netlink_open(NETLINK_SOCK_DIAG);
    int error = fd < 0 ? errno : netlink_list_tcp(fd, AF_INET, 1 << TCP_LISTEN, on_listener, h);

    if (!error)
        error = netlink_list_tcp(fd, AF_INET6, 1 << TCP_LISTEN, on_listener, h);
    if (fd >= 0)
        (void)close(fd);
    for (size_t i = gs_interfaces_list_all(all, INTERFACES_MAX); i-- > 0;)
        *GS_VEC_PUSH(&h->addresses) = all[i].address;
    gs_free(all);
    h->is_unknown = error != 0;
    if (error)
        return gs_refuse(why, GS_E_IO, "cannot list the listening sockets (tcp_diag): %s",
                         strerror(error));
    return GS_E_OK;
}

struct listing {
    guard_connection_cb each;
    void *arg;
};

static void
on_connection(void *arg, uint16_t type, struct gs_slice payload)
{
    const struct listing *to = arg;
    struct guard_listener connection;

    if (type == SOCK_DIAG_BY_FAMILY && guard_decode(payload, &connection))
        to->each(to->arg, &connection);
}

/* A busy machine has far too many sockets to copy them all. So this writes a program by which the
 * kernel selects those on our ports. It accepts a socket by jumping to its exact end, and rejects
 * one by jumping 4 bytes further. Returns false if there are too many ports for one program. */
static bool
put_port_filter(const struct guard_ports *ports, struct gs_buf *out)
{
    struct inet_diag_bc_op test[3], reject = { INET_DIAG_BC_JMP, 4, 8 };
    size_t count = 0;

    for (unsigned port = 1; port <= UINT16_MAX; port++)
        count += guard_ports_has(ports, (uint16_t)port);
    for (unsigned port = 1; port <= UINT16_MAX; port++) {
        if (!guard_ports_has(ports, (uint16_t)port))
            continue;
        test[0] = (struct inet_diag_bc_op){ INET_DIAG_BC_S_EQ, 8, sizeof(test) };
        test[1] = (struct inet_diag_bc_op){ .no = (uint16_t)port };
        test[2] =
            (struct inet_diag_bc_op){ INET_DIAG_BC_JMP, 4, (uint16_t)(--count * sizeof(test) + 8) };
        (void)gs_buf_put(out, test, sizeof(test));
    }
    return gs_buf_put(out, &reject, sizeof(reject)) == GS_E_OK;
}

bool
guard_each_connection(const struct guard_ports *ports, guard_connection_cb each, void *arg)
{
    static const uint8_t families[] = { AF_INET, AF_INET6 };
    /* Anyone can forge the address of a handshake that has not finished. */
    const uint32_t states = ~(uint32_t)(1 << TCP_LISTEN | 1 << TCP_SYN_RECV | 1 << TCP_CLOSE);
    int fd = netlink_open(NETLINK_SOCK_DIAG);
    GS_BUF_LOCAL(filter, FILTER_BYTES_MAX);
    bool is_listed = fd >= 0 && put_port_filter(ports, &filter);

    for (size_t i = 0; is_listed && i < GS_COUNT(families); i++) {
        struct inet_diag_req_v2 question = { families[i], IPPROTO_TCP,
                                             .idiag_states = states & ALL_STATES };
        struct netlink_request r GS_CLEANUP(netlink_request_fini);

        netlink_request_init(&r);
        netlink_message(&r, SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, &question, sizeof(question));
        netlink_put(&r, INET_DIAG_REQ_BYTECODE, filter.ptr, filter.len);
        is_listed = netlink_send(fd, &r, on_connection, &(struct listing){ each, arg }) == 0;
    }
    if (fd >= 0)
        (void)close(fd);
    return is_listed;
}

void
guard_host_fini(struct guard_host *h)
{
    gs_free(h->listeners.items);
    gs_free(h->addresses.items);
}

bool
guard_is_here(const struct guard_host *h, const struct gs_addr *instance)
{
    struct gs_addr ip = *instance;

    ip.port = 0;
    return GS_ANY(i, h->addresses.count, gs_addr_eq(&h->addresses.items[i], &ip)) ||
           gs_addr_is_loopback(instance) || gs_addr_is_any(instance);
}

/* ---- the addresses of an instance ---- */

static void
add(struct guard_addresses *all, const struct gs_addr *a)
{
    size_t at = GS_VEC_LOWER_BOUND(all, item, gs_addr_cmp_port_first(item, a) < 0);

    if (at == all->count || !gs_addr_eq(&all->items[at], a))
        *GS_VEC_INSERT(all, at) = *a;
}

static int
compare_owner(const struct guard_owner *o, const struct gs_addr *a, uint32_t uid)
{
    return gs_addr_cmp_port_first(&o->address, a) ?: GS_CMP(o->uid, uid);
}

/* Root is left out, because it passes anyway. */
static void
add_owner(struct guard_owners *all, const struct gs_addr *a, uint32_t uid)
{
    size_t at = GS_VEC_LOWER_BOUND(all, item, compare_owner(item, a, uid) < 0);

    if (uid != 0 && uid != GS_UID_NONE &&
        (at == all->count || compare_owner(&all->items[at], a, uid) != 0))
        *GS_VEC_INSERT(all, at) = (struct guard_owner){ *a, uid };
}

/* The listening socket that gets the node's connections to this instance, or NULL. */
static const struct guard_listener *
find_listener(const struct guard_host *h, const struct gs_addr *instance)
{
    const struct guard_listener *wildcard = NULL;

    GS_VEC_EACH(const struct guard_listener, l, &h->listeners) {
        if (gs_addr_eq(&l->address, instance))
            return l;
        if (l->address.port == instance->port && gs_addr_is_any(&l->address) &&
            (l->address.family == instance->family || l->dual_stack))
            wildcard = l;
    }
    return wildcard && guard_is_here(h, instance) ? wildcard : NULL;
}

/* Returns true if the socket l belongs to the same server as `own`, the instance's socket. Servers
 * often have one socket for each address or family. We assume the same server if port, user and
 * cgroup are the same. We cannot compare the processes, because finding a socket's process needs
 * the privilege to trace all processes. */
static bool
is_sibling(const struct guard_listener *l, const struct guard_listener *own)
{
    return l->address.port == own->address.port && l->uid == own->uid && l->cgroup == own->cgroup;
}

static void
add_listener(struct guard_addresses *all, const struct guard_listener *l)
{
    add(all, &l->address);
    if (l->dual_stack)
        add(all, &(struct gs_addr){ .family = 4, .port = l->address.port });
}

void
guard_find_exposed(const struct guard_host *h, const struct gs_addr *instance,
                   struct guard_addresses *out)
{
    const struct guard_listener *own = find_listener(h, instance);

    for (size_t i = 0; own && i < h->listeners.count; i++) {
        const struct guard_listener *l = &h->listeners.items[i];

        if (is_sibling(l, own) && !gs_addr_is_loopback(&l->address))
            add_listener(out, l);
    }
}

/* Adds the sockets that certainly belong to the same server as `own`. Docker and systemd listen as
 * root for unrelated programs. So if root owns `own`, another socket counts only if both are on a
 * wildcard address, 0.0.0.0 or [::], or on the loopback addresses of the two families. */
static void
add_certain(const struct guard_host *h, const struct guard_listener *own,
            struct guard_addresses *out)
{
    GS_VEC_EACH(const struct guard_listener, l, &h->listeners) {
        bool are_wildcards = gs_addr_is_any(&l->address) && gs_addr_is_any(&own->address);
        bool are_loopbacks = gs_addr_is_loopback(&l->address) &&
                             gs_addr_is_loopback(&own->address) &&
                             l->address.family != own->address.family;

        if (is_sibling(l, own) && (l == own || own->uid != 0 || are_wildcards || are_loopbacks))
            add_listener(out, l);
    }
}

/* Takes over the addresses and the users that `former` has for this port. */
static void
add_former(const struct guard_set *former, uint16_t port, struct guard_set *out)
{
    GS_VEC_EACH(const struct gs_addr, a, &former->addresses) {
        if (a->port == port)
            add(&out->addresses, a);
    }
    GS_VEC_EACH(const struct guard_owner, o, &former->owners) {
        if (o->address.port == port)
            add_owner(&out->owners, &o->address, o->uid);
    }
}

/* If the instance is down, we keep guarding the addresses on which it last listened, and its user
 * still passes. If it has never been seen listening, we guard its port on all addresses, so that it
 * is covered from the moment it starts. If another program has the port, we guard only the declared
 * address. */
void
guard_find(const struct guard_host *h, const struct plan_guard *instance,
           const struct guard_set *former, struct guard_set *out)
{
    uint16_t port = instance->address.port;
    const struct guard_listener *own = find_listener(h, &instance->address);
    bool is_free = guard_is_here(h, &instance->address) &&
                   GS_ALL(i, h->listeners.count, h->listeners.items[i].address.port != port);
    struct guard_addresses found = { NULL };

    if (own) {
        add_certain(h, own, &found);
        guard_ports_add(&out->observed, port);
    } else if (is_free && guard_ports_has(&former->observed, port)) {
        add_former(former, port, out);
        guard_ports_add(&out->observed, port);
    } else if (is_free && !h->is_unknown) {
        add(&found, &(struct gs_addr){ .family = 4, .port = port });
        add(&found, &(struct gs_addr){ .family = 6, .port = port });
    } else {
        add(&found, &instance->address);
    }
    GS_VEC_EACH(const struct gs_addr, a, &found) {
        add(&out->addresses, a);
        add_owner(&out->owners, a, own ? own->uid : GS_UID_NONE);
        add_owner(&out->owners, a, instance->owner);
    }
    gs_free(found.items);
}

void
guard_set_fini(struct guard_set *s)
{
    gs_free(s->addresses.items);
    gs_free(s->owners.items);
}

/* ---- the ports of sshd ---- */

static bool
is_separator(char c)
{
    return c == '\0' || c == '=' || c == '"' || isspace((unsigned char)c);
}

/* Takes the next word from *rest, and skips comments. Returns an empty slice at the end. */
static struct gs_slice
next_word(struct gs_slice *rest)
{
    size_t start = 0, end;

    for (bool in_comment = false; start < rest->len; start++) {
        in_comment = rest->ptr[start] == '#' || (in_comment && rest->ptr[start] != '\n');
        if (!in_comment && !is_separator(rest->ptr[start]))
            break;
    }
    for (end = start; end < rest->len && !is_separator(rest->ptr[end]);)
        end++;
    *rest = gs_slice_from(*rest, end);
    return gs_slice(rest->ptr - (end - start), end - start);
}

/* Marks the port of a text such as "2222", "10.0.0.1:2222" or "[::1]:2222". An IPv6 address without
 * brackets, such as "fd00::80", has no port and marks nothing. */
static void
add_port(struct guard_ports *out, struct gs_slice text)
{
    ptrdiff_t colon = gs_slice_rfind(text, ':');
    uint64_t port;

    if (colon != gs_slice_find(text, ':') && text.ptr[colon - 1] != ']')
        return;
    if (gs_slice_to_u64(gs_slice_from(text, (size_t)(colon + 1)), &port) && port <= UINT16_MAX)
        guard_ports_add(out, (uint16_t)port);
}

void
guard_scan_ssh(struct gs_slice text, struct guard_ports *out)
{
    static const char *const keys[] = { "port", "listenaddress", "listenstream",
                                        "-p",   "-oport",        "-olistenaddress" };
    struct gs_slice before = GS_SLICE_NONE, word;

    for (; text.len > 0 && (word = next_word(&text)).len > 0; before = word) {
        if (gs_slice_starts(word, GS_SLICE("-p")))
            add_port(out, gs_slice_from(word, 2));
        for (size_t i = 0; i < GS_COUNT(keys); i++) {
            if (gs_slice_eq_nocase(before, gs_slice_str(keys[i])))
                add_port(out, word);
        }
    }
}

static struct gs_slice
read_file(const char *path, struct gs_buf *text)
{
    gs_buf_clear(text);
    return gs_file_read(path, GS_FILE_REGULAR, text, NULL) == GS_E_OK ? gs_buf_slice(text)
                                                                      : GS_SLICE("");
}

struct ssh_search {
    const struct guard_host *host;
    struct guard_ports *found;
};

static struct gs_slice
read_of_process(const char *pid, const char *name, struct gs_buf *text)
{
    char path[64];

    (void)snprintf(path, sizeof(path), "/proc/%.20s/%s", pid, name);
    return read_file(path, text);
}

/* Whether the process is in the cgroup with this id, which is the inode number of the cgroup's
 * directory. Also true if there is no id, or cgroups are not available. */
static bool
is_in_cgroup(const char *pid, uint64_t id, struct gs_buf *text)
{
    struct gs_slice rest = read_of_process(pid, "cgroup", text), line = GS_SLICE_NONE;
    char path[PATH_MAX];
    struct stat st;

    if (id == 0 || gs_cgroup_available(NULL) != GS_E_OK)
        return true;
    while (!gs_slice_starts(line, GS_SLICE("0::"))) {
        if (!gs_slice_cut(&rest, '\n', &line))
            return false;
    }
    line = gs_slice_from(line, 3);
    for (int hybrid = 0; hybrid <= 1; hybrid++) {
        (void)snprintf(path, sizeof(path), "/sys/fs/cgroup%s%.*s", hybrid ? "/unified" : "",
                       GS_SLICE_FMT(line));
        if (stat(path, &st) == 0 && st.st_ino == id)
            return true;
    }
    return false;
}

/* Marks the ports on a process's command line, and those in the file of `sshd -f FILE`. */
static void
scan_command_line(const char *pid, struct gs_buf *text, struct guard_ports *out)
{
    struct gs_slice rest = read_of_process(pid, "cmdline", text), word;
    char path[PATH_MAX];
    struct stat st;

    guard_scan_ssh(rest, out);
    while ((word = next_word(&rest)).len > 0 && !gs_slice_eq(word, GS_SLICE("-f")))
        continue;
    word = next_word(&rest);
    (void)snprintf(path, sizeof(path), "%.*s", GS_SLICE_FMT(word));
    if (stat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_uid == 0)
        guard_scan_ssh(read_file(path, text), out);
}

/* Whether a process of sshd serves a login session. OpenSSH gives those the title "sshd:
 * USER@pts/0" or "sshd: USER [priv]", and the listener "sshd: PATH [listener] ...". */
static bool
is_session(struct gs_slice title)
{
    return gs_slice_starts(title, GS_SLICE("sshd: ")) && !gs_slice_contains(title, "[listener]");
}

/* Marks the ports of the listening sockets that the process has open. Only root's sockets count,
 * because a setuid program also inherits those of its caller. Returns false if the descriptors
 * cannot be read. That is the case under systemd, because reading them needs CAP_SYS_PTRACE or all
 * capabilities of that process, and the unit has neither. */
static bool
scan_sockets(const struct ssh_search *s, const char *pid)
{
    char path[64], link[64], want[64];
    const struct dirent *e;
    bool could_read = false;
    DIR *fds;

    (void)snprintf(path, sizeof(path), "/proc/%.20s/fd", pid);
    for (fds = opendir(path); fds && (e = readdir(fds));) {
        ssize_t len = readlinkat(dirfd(fds), e->d_name, link, sizeof(link));

        could_read = could_read || len > 0;
        for (size_t i = 0; len > 0 && i < s->host->listeners.count; i++) {
            const struct guard_listener *l = &s->host->listeners.items[i];

            (void)snprintf(want, sizeof(want), "socket:[%u]", l->inode);
            if (l->uid == 0 && gs_slice_eq(gs_slice(link, (size_t)len), gs_slice_str(want)))
                guard_ports_add(s->found, l->address.port);
        }
    }
    if (fds)
        (void)closedir(fds);
    return could_read;
}

/* Marks the ports of one process, if it is sshd. Any user can start a setuid program under that
 * name and with any command line. So the process's real user must be root, and a port on its
 * command line counts only if root listens on it in the process's cgroup.
 *
 * If the process's sockets cannot be read, every port on which root listens in that cgroup counts.
 * That is not done for a login session, because its cgroup also has the programs that root starts
 * there. */
static void
scan_process(void *arg, const char *pid)
{
    const struct ssh_search *s = arg;
    struct guard_ports named;
    struct gs_slice status;
    GS_BUF_LOCAL(text, SSH_FILE_BYTES_MAX);

    if (!isdigit((unsigned char)pid[0]))
        return;
    status = read_of_process(pid, "status", &text);
    if (gs_slice_starts(status, GS_SLICE("Name:\tsshd\n")) &&
        strstr(gs_buf_cstr(&text), "\nUid:\t0\t")) {
        bool takes_all = !scan_sockets(s, pid) && gs_cgroup_available(NULL) == GS_E_OK &&
                         !is_session(read_of_process(pid, "cmdline", &text));

        named = (struct guard_ports){ { 0 } };
        scan_command_line(pid, &text, &named);
        GS_VEC_EACH(const struct guard_listener, l, &s->host->listeners) {
            bool is_candidate =
                (takes_all && l->cgroup != 0) || guard_ports_has(&named, l->address.port);

            if (l->uid == 0 && is_candidate && is_in_cgroup(pid, l->cgroup, &text))
                guard_ports_add(s->found, l->address.port);
        }
    }
}

void
guard_read_ssh(const struct guard_host *h, struct guard_ports *out)
{
    GS_BUF_LOCAL(text, SSH_FILE_BYTES_MAX);
    glob_t files = { 0 };

    *out = (struct guard_ports){ { 0 } };
    add_port(out, GS_SLICE("22"));
    (void)glob("{/etc/ssh/sshd_config{,.d/*},/etc/systemd/system/ssh{,d}.socket{,.d/*}}",
               GLOB_BRACE, NULL, &files);
    for (size_t i = 0; i < files.gl_pathc; i++)
        guard_scan_ssh(read_file(files.gl_pathv[i], &text), out);
    globfree(&files);
    gs_dir_list("/proc", scan_process, &(struct ssh_search){ h, out });
}
