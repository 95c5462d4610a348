/* limited.c - refuses what limited nodes may not do in the admin API. */
#include "mesh/api/limited.h"

#include <gossamer/base/log.h>

#include "mesh/config/config.h"
#include "mesh/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/peers/roster.h"

#define HINT "run the command on a full node; gossamer members shows which nodes are limited"

bool
limited_may_write(const struct node *n, struct admin_call *c)
{
    if (!terms_are_limited(&n->config->invite))
        return true;
    admin_error(c, 403, "GS0403", HINT,
                "node %s has an invite instead of the mesh key, so it cannot change the mesh",
                n->config->node);
    return false;
}

void
limited_refuse_peer(const struct node *n, struct admin_call *c, const struct admin_request *r,
                    struct gs_slice route)
{
    char id[GS_ID_TEXT];

    LOG_WARN("peer.denied", "node=%.*s route=%.*s why=\"a limited node may not ask for that\"",
             GS_SLICE_FMT(roster_label(n->peers.members, &r->limited->id, id)),
             GS_SLICE_FMT(route));
    admin_error(c, 403, "GS0403", HINT, "a limited node may not ask for that");
}

/* The nodes of a group may share one issued SPIFFE ID. */
static bool
is_sender(const struct node *n, const struct admin_limited *sender, const struct gs_id *id)
{
    const struct trust_member *m = trust_find(n->identity->trust, id);

    return gs_id_eq(&sender->id, id) ||
           (sender->principal != 0 && m && m->limited && m->principal == sender->principal);
}

bool
limited_may_name(const struct node *n, struct admin_call *c, const struct admin_request *r,
                 const struct gs_id *id)
{
    if (!r->limited || (id && is_sender(n, r->limited, id)))
        return true;
    limited_refuse_peer(n, c, r, r->path);
    return false;
}
