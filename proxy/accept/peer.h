/* peer.h - decides who is at the other end of a connection to port 4143, the port for nodes. */
#pragma once

#include <gossamer/trust.h>

struct call_places;
struct worker;

/* Is the peer a member of the mesh? Its certificate decides, or its address if it has none. */
bool peer_is_member(const struct trust *t, const struct trust_peer *p);
/* Would this peer, which is not a full node, bypass NetworkPolicy by reaching the pod at `to`? */
bool peer_bypasses_network_policy(const struct worker *w, const struct trust_peer *p,
                                  const struct gs_addr *to);
/* Returns the name under which a caller on a limited node is counted, which is `name` or a prefix
 * of it. The result is empty if the node's invite does not allow that name. */
struct gs_slice peer_caller(const struct trust *t, const struct trust_peer *p,
                            struct gs_slice name);
/* Sets out->invite and out->role for a request of this peer to the admin API. */
void peer_describe(const struct trust *t, const struct trust_peer *p, struct call_places *out);
