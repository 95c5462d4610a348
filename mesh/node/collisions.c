/* collisions.c - acts on the clones and the other meshes that gossip detects
 * (gossip/members/clone.c and gossip/sync/mesh_id.c). If gossip decides that this node is the
 * clone, renew() gives up the id and starts the node again. */
#include "mesh/node/collisions.h"

#include <inttypes.h>

#include <gossamer/base/clock.h>
#include <gossamer/gossip.h>

#include "mesh/model/config/config.h"
#include "mesh/node/host/dir.h"
#include "mesh/node/node.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/identity/identity.h"

#define CLONE_FINDING_MS 3600000
/* How long `gossamer check` reports another mesh. Gossip repeats its event for as long as the two
 * meshes are in contact. */
#define OTHER_FINDING_MS 30000
/* Anyone with an invite can name a new mesh in each packet, which must not fill the journal. */
#define OTHER_ENTRY_EVERY_MS 3600000
#define RENEW_RETRY_MS 60000

static void
on_clone(struct node *n, const struct gossip_event *e)
{
    const struct journal_field fields[] = {
        journal_text("id", gs_slice_str(GS_ID_TEXT_OF(&e->sender))),
        journal_text("address", gs_slice_str(GS_ADDR_TEXT_OF(&e->address))),
        journal_text("clone", gs_slice_str(GS_ADDR_TEXT_OF(&e->clone))),
        journal_text("why",
                     GS_SLICE("two machines have the same node.key; the clone gets a new id")),
    };

    journal_add(n->journal, gs_clock_wall_ms(), GS_LOG_ERROR, "member.cloned", fields,
                GS_COUNT(fields));
    n->collisions.original = e->address;
    n->collisions.clone = e->clone;
    n->collisions.clone_until_ms = n->loop->now_ms + CLONE_FINDING_MS;
}

static void
on_other_mesh(struct node *n, const struct gossip_event *e)
{
    struct collisions *c = &n->collisions;
    char address[GS_ADDR_TEXT], mesh[9];
    const struct journal_field fields[] = {
        journal_text("address", gs_slice_str(gs_addr_text(&e->address, address))),
        journal_text("mesh", gs_slice(mesh, 8)),
        journal_text("why", GS_SLICE("it has the same key, but belongs to another mesh")),
    };

    (void)snprintf(mesh, sizeof(mesh), "%08" PRIx32, e->mesh);
    if (n->loop->now_ms >= c->next_entry_ms) {
        c->next_entry_ms = n->loop->now_ms + OTHER_ENTRY_EVERY_MS;
        journal_add(n->journal, gs_clock_wall_ms(), GS_LOG_ERROR, "mesh.other", fields,
                    GS_COUNT(fields));
    }
    c->other_node = e->address;
    c->other_mesh = e->mesh;
    c->other_until_ms = n->loop->now_ms + OTHER_FINDING_MS;
}

static void
renew(struct gs_timer *t)
{
    struct node *n = GS_CONTAINER(t, struct node, collisions.renew);
    struct gs_why why = { "" };

    if (n->duty != NODE_ACTIVE) {
        gs_loop_arm(n->loop, t, RENEW_RETRY_MS);
        return;
    }
    if (!invites_allow_new_id(n->identity)) {
        node_give_up(n, "this node is a clone, and its invite is used up or has ended. Delete "
                        "node.key in state_dir, and install a new invite");
        return;
    }
    if (node_dir_drop_id(n->config->state_dir, gs_clock_wall_ms(), &why) == GS_E_OK) {
        node_start_again(n);
        return;
    }
    LOG_ERROR("node.id_lost", "node=%s why=\"%s\"", n->config->node, why.text);
    gs_loop_arm(n->loop, t, RENEW_RETRY_MS);
}

void
collisions_on_event(struct node *n, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_MESH && e->mesh != 0)
        LOG_INFO("mesh.id", "mesh=%08" PRIx32, e->mesh);
    if (e->type == GOSSIP_EVENT_OTHER_MESH)
        on_other_mesh(n, e);
    if (e->type == GOSSIP_EVENT_CLONE)
        on_clone(n, e);
    if (e->type == GOSSIP_EVENT_ID_LOST && !gs_fsm_is(&n->phase, NODE_DRAINING)) {
        n->collisions.id_lost = true;
        gs_timer_init(&n->collisions.renew, renew);
        gs_loop_arm(n->loop, &n->collisions.renew, 1);
    }
}

void
collisions_stop(struct node *n)
{
    if (n->collisions.id_lost)
        gs_loop_disarm(n->loop, &n->collisions.renew);
}
