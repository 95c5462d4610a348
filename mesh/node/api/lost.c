/* lost.c - reports to the node that wrote some versions whether one of them lost a conflict here.
 *
 * Suppose that two operators edit one object on two nodes at the same time. Only the higher version
 * stays. confirm.c reports a higher version as "superseded", but that version could also be a later
 * edit that builds on the write. So the writer asks a second question:
 *
 *     writer ─▶ GET /api/v1/confirm?list=...
 *            ◀─ {"state": "active", "superseded": true}
 *            ─▶ GET /api/v1/lost?list=...
 *            ◀─ {"state": "active"}, or {"state": "lost", "key": KEY, "why": ...}
 *
 * The write has lost if the current version does not descend from it and has other content. This
 * works even if the write itself has not arrived on this node. */
#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits/api.h>

#include "mesh/node/api/server.h"
#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/confirm.h"

struct question {
    struct gossip_call call;
    struct admin_call *admin;
    struct confirm_item items[TRANSACTION_OBJECTS_MAX];
    size_t count;
    struct site_place own; /* where this node is */
    /* The key of the first object whose write has lost a conflict with another edit, or NULL. */
    char *lost;
};

static bool
has_lost(const struct confirm_item *item, const struct gossip_record *r)
{
    struct confirm_item current =
        confirm_content(r->key, 0, r->value, r->tombstone ? CONFIRM_DELETED : 0);

    return !gossip_record_includes(r, (uint32_t)item->generation) &&
           (current.hlc != item->hlc || current.flags != item->flags);
}

static void
search(struct gossip_call *call, struct gossip *g, uint64_t now_ms GS_UNUSED,
       uint64_t wall_ms GS_UNUSED)
{
    struct question *q = GS_CONTAINER(call, struct question, call);
    struct gossip_record r;

    for (size_t at = 0; gossip_next_record(g, &at, &r) && r.class == GOSSIP_OPERATOR;) {
        size_t i = site_strip(q->own.site, &r.key) ? confirm_list_find(q->items, q->count, r.key)
                                                   : q->count;

        if (i < q->count && !q->lost && has_lost(&q->items[i], &r))
            q->lost = gs_slice_dup(r.key);
    }
}

static void
on_searched(struct gossip_call *call)
{
    struct question *q = GS_CONTAINER(call, struct question, call);
    struct json_out *j = admin_json(q->admin);

    json_kstr(j, "state", q->lost ? "lost" : "active");
    if (q->lost) {
        json_kstr(j, "key", q->lost);
        json_kstr(j, "why", "uses a concurrent edit");
    }
    admin_json_send(q->admin);
    gs_free(q->lost);
    gs_free(q);
}

void
api_lost(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct question *q = gs_zalloc(sizeof(*q));
    struct gs_slice list;

    if (!admin_query(r, "list", &list) || confirm_list_read(list, q->items, &q->count) != GS_E_OK) {
        gs_free(q);
        admin_error(c, 400, "GS0400", NULL, "the parameter is list=");
        return;
    }
    q->call = (struct gossip_call){ .run = search, .done = on_searched };
    q->admin = c;
    q->own = site_place_of(gs_slice_str(n->config->site), 0);
    gossip_loop_call(n->peers.gossip, &q->call);
}
