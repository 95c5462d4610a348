/* limited.h - what the scenarios about limited nodes and their invites share. */
#pragma once

#include "mesh/model/config/config.h"
#include "tests/sim/node/gossip_sim.h"
#include "tests/sim/node/intruder.h"
#include "tests/sim/node/trust.h"

static inline struct gossip *
core_of(const struct mesh *m, uint32_t node)
{
    return gossip_sim_core(process_gossip(m->nodes[node].process));
}

static inline const char *
name_of(const struct mesh *m, uint32_t node)
{
    return process_identity(m->nodes[node].process)->o.config->node;
}

static inline unsigned
status_of(struct mesh *m, uint32_t node, const char *path, const char *more)
{
    struct apply a = { NULL };
    char text[256];

    (void)snprintf(text, sizeof(text), "%s%s", path, more);
    operator_post(&a, &m->nodes[node], text, "");
    mesh_until(m, a.over);
    return a.status;
}

static inline bool
is_member(const struct mesh *m, uint32_t at, uint32_t node)
{
    struct gossip_node n;

    return gossip_find_node(core_of(m, at), &keys_of(m, node)->self->id, &n) &&
           gossip_is_live(n.state);
}

/* Of two: TLS with the grant that the node has, and the key service. */
static inline unsigned
open_ways(struct mesh *m, uint32_t node)
{
    struct grant grant = keychain_grant(keys_of(m, node));
    unsigned ways = intruder_opens_tls(m, node, keys_of(m, node)->limited ? &grant : NULL);

    return ways + intruder_fetches_key(m, node, 0, NULL, false);
}
