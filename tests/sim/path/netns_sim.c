/* netns_sim.c - see netns_sim.h. */
#include "tests/sim/path/netns_sim.h"

#include <gossamer/base/listener.h>
#include <gossamer/base/stream.h>

struct netns_sim netns_sim;

struct stream *
stream_tcp_connect_by(struct gs_loop *loop, const struct gs_netns_path *path,
                      const struct gs_addr *to, const struct stream_sink_ops *ops, void *sink)
{
    bool is_knock = path->netns != 0 && path->use == GS_NETNS_KNOCK;

    netns_sim.knocks += is_knock;
    if (path->netns != 0 && !is_knock)
        netns_sim.last = *path;
    for (size_t i = 0; is_knock && i < GS_COUNT(netns_sim.forbidden); i++) {
        if (gs_addr_eq(to, &netns_sim.forbidden[i].at))
            return stream_tcp_connect(loop, &netns_sim.forbidden[i].instead, ops, sink);
    }
    return stream_tcp_connect(loop, to, ops, sink);
}

bool
gs_netns_ends(int fd, struct gs_netns_ends *out)
{
    struct gs_addr here;

    GS_ASSERT(gs_listen_addr(fd, &here) == GS_E_OK);
    *out = (struct gs_netns_ends){ { 4, 50000, { 192, 0, 2, 1 } }, netns_sim.original, here.port };
    return true;
}

enum gs_netns_client
gs_netns_client_of(int fd GS_UNUSED, const struct gs_netns_ends *ends GS_UNUSED)
{
    return netns_sim.is_from_host_root ? GS_NETNS_CLIENT_HOST_ROOT : GS_NETNS_CLIENT_OTHER;
}
