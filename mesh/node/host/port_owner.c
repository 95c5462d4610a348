/* port_owner.c - finds the process that uses a port: /proc/net/tcp has the inode of its socket, and
 * /proc/PID/fd the process with that inode. The descriptors of other processes are hidden from a
 * node by its sandbox, and from a command that is not run by root. Then only the user is known. */
#include "mesh/node/host/port_owner.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#define PIDS_MAX 100000 /* limits the search */

/* An IP address as in /proc/net/tcp and tcp6: each 32-bit word as a number in host order. */
static void
ip_text(const struct gs_addr *addr, char out[33])
{
    uint32_t words[4];
    size_t count = addr->family == 6 ? 4 : 1;

    memcpy(words, addr->ip, sizeof(words));
    for (size_t i = 0; i < count; i++)
        snprintf(out + 8 * i, 9, "%08" PRIX32, words[i]);
}

/* The inode of the socket that listens on this address, or on this port of all addresses; 0 if
 * there is none. *uid is the socket's user. */
static uint64_t
listening_inode(const char *table, const struct gs_addr *addr, unsigned *uid)
{
    char wanted[33];
    FILE *f = fopen(table, "re");
    char line[512];
    uint64_t found = 0;

    if (!f)
        return 0;
    ip_text(addr, wanted);
    while (found == 0 && fgets(line, sizeof(line), f)) {
        char ip[33];
        unsigned local_port, state;
        uint64_t inode;
        bool overlaps;

        if (sscanf(line, " %*d: %32[0-9A-Fa-f]:%x %*[0-9A-Fa-f]:%*x %x %*s %*s %*s %u %*s %" SCNu64,
                   ip, &local_port, &state, uid, &inode) != 5)
            continue;
        overlaps = strcmp(ip, wanted) == 0 || strspn(ip, "0") == strlen(ip) || gs_addr_is_any(addr);
        if (local_port == addr->port && state == 0x0a && overlaps)
            found = inode;
    }
    fclose(f);
    return found;
}

static bool
process_has(const char *pid, uint64_t inode)
{
    char path[300];
    char want[64];
    char link[64];
    DIR *dir;
    struct dirent *e;
    bool found = false;

    snprintf(path, sizeof(path), "/proc/%s/fd", pid);
    snprintf(want, sizeof(want), "socket:[%" PRIu64 "]", inode);
    dir = opendir(path);
    while (dir && !found && (e = readdir(dir))) {
        ssize_t n = readlinkat(dirfd(dir), e->d_name, link, sizeof(link) - 1);

        if (n > 0) {
            link[n] = '\0';
            found = strcmp(link, want) == 0;
        }
    }
    if (dir)
        closedir(dir);
    return found;
}

static void
describe(const char *pid, struct gs_buf *out)
{
    char path[300];
    char name[64] = "?";
    FILE *f;

    snprintf(path, sizeof(path), "/proc/%s/comm", pid);
    f = fopen(path, "re");
    if (f) {
        if (fgets(name, sizeof(name), f))
            name[strcspn(name, "\n")] = '\0';
        fclose(f);
    }
    gs_buf_printf(out, "pid %s (%s)", pid, name);
}

/* Appends "pid 123 (nginx)" if the process can be found. */
static bool
find_owner(uint64_t inode, struct gs_buf *out)
{
    DIR *proc;
    struct dirent *e;
    bool found = false;

    if (inode == 0)
        return false;
    proc = opendir("/proc");
    for (int i = 0; proc && !found && i < PIDS_MAX && (e = readdir(proc)); i++) {
        if (e->d_name[0] < '0' || e->d_name[0] > '9' || !process_has(e->d_name, inode))
            continue;
        describe(e->d_name, out);
        found = true;
    }
    if (proc)
        closedir(proc);
    return found;
}

void
port_owner_explain(const struct gs_addr *addr, const char *key, struct gs_why *why)
{
    const char *table = addr->family == 6 ? "/proc/net/tcp6" : "/proc/net/tcp";
    struct gs_why said = *why;
    unsigned uid = 0;
    uint64_t inode = listening_inode(table, addr, &uid);

    GS_BUF_LOCAL(owner, sizeof(why->text));
    if (find_owner(inode, &owner))
        (void)gs_refuse(why, GS_E_IN_USE,
                        "%.160s: the port is used by %s; stop that process, or change %s",
                        said.text, gs_buf_cstr(&owner), key);
    else if (inode != 0)
        (void)gs_refuse(
            why, GS_E_IN_USE,
            "%.100s: the port is used by a process of user %u; find it with sudo ss -ltnp "
            "sport = :%u and stop it, or change %s",
            said.text, uid, addr->port, key);
    else if (strstr(said.text, strerror(EADDRNOTAVAIL)))
        (void)gs_refuse(why, GS_E_IO,
                        "%.100s; this machine does not have that address, so correct %s, or bring "
                        "its interface up first",
                        said.text, key);
    else if (addr->port < 1024 && geteuid() != 0)
        (void)gs_refuse(
            why, GS_E_DENIED,
            "%.100s; change %s to a port above 1023, or add "
            "AmbientCapabilities=CAP_NET_BIND_SERVICE with sudo systemctl edit gossamer",
            said.text, key);
    else
        (void)gs_refuse(why, GS_E_IN_USE, "%.160s; change %s to another port", said.text, key);
}
