/* fuzz_netlink.c - a datagram of replies from the kernel: routes, sockets, and sets. */
#include <gossamer/base/alloc.h>

#include "mesh/features/capture/process/guard.h"
#include "mesh/features/capture/process/rejected.h"
#include "mesh/features/capture/process/routes.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice rest = gs_slice(data, size), payload;
    struct guard_set found = { { NULL } }, none = { { NULL } };
    struct guard_host host = { 0 };
    struct rejected rejected = { NULL };
    struct guard_listener l;
    struct nlmsghdr header;
    struct route r;

    while (netlink_next_message(&rest, &header, &payload)) {
        GS_ASSERT(payload.len + sizeof(header) == header.nlmsg_len);
        if (routes_decode(payload, &r))
            GS_ASSERT(r.bits <= 32 && gs_addr_in_range(&r.to, &r.to, r.bits));
        rejected_decode(&rejected, payload, 0);
        if (guard_decode(payload, &l)) {
            *GS_VEC_PUSH(&host.listeners) = l;
            guard_find(&host, &(struct plan_guard){ l.address, GS_UID_NONE }, &none, &found);
        }
    }
    for (size_t i = 1; i < found.addresses.count; i++)
        GS_ASSERT(gs_addr_cmp_port_first(&found.addresses.items[i - 1], &found.addresses.items[i]) <
                  0);
    guard_set_fini(&found);
    gs_free(rejected.items);
    guard_host_fini(&host);
    return 0;
}
