/* netns_sim.h - pods, as far as the proxy can notice them. A scenario sets what the kernel would
 * report, and reads how the proxy has connected. */
#pragma once

#include <gossamer/base/netns.h>

struct netns_sim {
    struct gs_addr original; /* of the next connections to a pod's listener */
    bool is_from_host_root;
    struct {
        struct gs_addr at, instead; /* a knock at the first address goes to the second one */
    } forbidden[4];
    uint32_t knocks;
    struct gs_netns_path last; /* of the last connection from a pod that was no knock */
};
extern struct netns_sim netns_sim;
