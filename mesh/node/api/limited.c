/* limited.c - keeps a limited node from asking about other nodes. A handler that is open to limited
 * nodes passes the id from its request, and this file compares it with the sender that TLS has
 * authenticated. */
#include "mesh/node/api/limited.h"

#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"

/* Is this the id of the sender? Limited nodes that joined with one invite may share one SPIFFE ID
 * from an outside issuer. So a limited node with the sender's SPIFFE ID counts as the sender,
 * too. */
static bool
is_sender(const struct node *n, const struct admin_limited *sender, const struct gs_id *id)
{
    const struct trust_member *m = trust_find(n->identity->trust, id);
    bool shares_spiffe_id =
        sender->principal != 0 && m && m->limited && m->principal == sender->principal;

    return gs_id_eq(&sender->id, id) || shares_spiffe_id;
}

bool
limited_may_name(const struct node *n, struct admin_call *c, const struct admin_request *r,
                 const struct gs_id *id)
{
    if (!r->limited || (id && is_sender(n, r->limited, id)))
        return true;
    admin_refuse_peer(n, c, r, r->path);
    return false;
}
