/* blocked.c - holds the addresses that `gossamer debug block` has blocked, so that tests and the
 * demo can split a mesh. Each address is stored as a hash in one atomic word, so readers need no
 * lock. */
#include <gossamer/base/blocked.h>

#include <dirent.h>
#include <stdatomic.h>
#include <stdlib.h>

#include <gossamer/base/slice.h>
#include <gossamer/limits/gossip.h>

static _Atomic uint64_t hashes[BLOCKED_MAX];
static _Atomic size_t hash_count; /* 0 except in tests and the demo */

static uint64_t
hash_of(const struct gs_addr *a)
{
    return gs_hash(a->ip, a->family == 4 ? 4 : 16, a->port);
}

bool
gs_blocked(const struct gs_addr *to)
{
    size_t count = atomic_load_explicit(&hash_count, memory_order_acquire);
    uint64_t hash = count > 0 ? hash_of(to) : 0;

    return GS_ANY(i, count, atomic_load_explicit(&hashes[i], memory_order_relaxed) == hash);
}

static void
shut_down_if_blocked(int fd)
{
    struct sockaddr_storage sa;
    socklen_t len = sizeof(sa);
    struct gs_addr peer;

    if (getpeername(fd, (struct sockaddr *)&sa, &len) == 0 &&
        gs_addr_from_sockaddr(&peer, (struct sockaddr *)&sa) == GS_E_OK && gs_blocked(&peer))
        (void)shutdown(fd, SHUT_RDWR);
}

/* Shuts down each open connection of this process to a blocked address. The descriptors stay open,
 * so the code that owns a connection sees it end, and closes it as usual. */
static void
shut_down_open(void)
{
    DIR *dir = opendir("/proc/self/fd");
    struct dirent *entry;

    while (dir && (entry = readdir(dir)))
        shut_down_if_blocked((int)strtol(entry->d_name, NULL, 10));
    if (dir)
        (void)closedir(dir);
}

void
gs_blocked_set(const struct gs_addr *addresses, size_t count)
{
    GS_ASSERT(count <= BLOCKED_MAX);
    for (size_t i = 0; i < count; i++)
        atomic_store_explicit(&hashes[i], hash_of(&addresses[i]), memory_order_relaxed);
    atomic_store_explicit(&hash_count, count, memory_order_release);
    if (count > 0)
        shut_down_open();
}
