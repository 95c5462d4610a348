/* small_kernel.c - makes the kernel look like one without nft_socket and nft_fib_inet, for
 * test_pods.py. The linker puts this function before the real one (--wrap). It misspells the names
 * of those two expressions, so the kernel responds as it does if their modules are missing. */
#include <errno.h>
#include <ifaddrs.h>

#include "mesh/features/capture/process/netlink.h"

typeof(netlink_put_text) __real_netlink_put_text, __wrap_netlink_put_text;

void
__wrap_netlink_put_text(struct netlink_request *r, uint16_t type, const char *text)
{
    bool is_missing = strcmp(text, "socket") == 0 || strcmp(text, "fib") == 0;

    __real_netlink_put_text(r, type, is_missing ? "missing" : text);
}

typeof(getifaddrs) __real_getifaddrs, __wrap_getifaddrs;

/* Fails in a pod while one of its addresses has the label "eth0:unread". */
int
__wrap_getifaddrs(struct ifaddrs **all)
{
    if (__real_getifaddrs(all) != 0)
        return -1;
    for (const struct ifaddrs *i = *all; i; i = i->ifa_next) {
        if (strcmp(i->ifa_name, "eth0:unread") == 0) {
            freeifaddrs(*all);
            errno = ENOMEM;
            return -1;
        }
    }
    return 0;
}
