/* self.c - corrects wrong records that other nodes have about this node. Start reading at
 * self_merge().
 *
 * If a record in this node's name was not written by this process, it comes from an earlier run, a
 * clone or a lying member. In all three cases, this node continues with a higher boot number,
 * writes all its records again, and withdraws those that it did not write.
 *
 * This file also decides when this node replaces its tombstones with a key list (key_list.h). */
#include "gossip/members/self.h"

#include "gossip/core.h"

/* The shortest time between two increases of this node's boot number. The limit is needed because
 * after each increase, this node writes all of its records again. */
#define BOOT_EVERY_MS 20
#define SYNC_EVERY_MS 200
/* When this node has deleted records of its own, it waits this long before it drops their
 * tombstones, so that those have time to spread. */
#define SWEEP_AFTER_MS 5000

/* ---- key lists ---- */

void
self_plan_list(struct gossip *g, uint64_t now_ms)
{
    g->own.sweep_ms = g->own.sweep_ms ?: now_ms + SWEEP_AFTER_MS;
    g->own.list_ms = g->own.list_ms ?: now_ms + KEY_LIST_AFTER_MS;
}

/* A process that is not ready may not have written all its records yet, so its list could delete
 * endpoints that the former process has published. A limited node needs no list, because it has at
 * most one record for each service of its invite. */
bool
self_write_list(struct gossip *g, uint64_t now_ms)
{
    if (!g->readiness.ready || g->clone.state >= CLONE_YIELDING || gossip_is_limited(g))
        return false;
    g->own.list_ms = 0;
    records_put_key_list(&g->records, now_ms);
    return true;
}

/* ---- this node's records ---- */

void
self_publish(struct gossip *g, uint64_t now_ms)
{
    struct wire_node n = { .name = g->name,
                           .address = g->address,
                           .meta = g->meta,
                           .grant = gs_buf_slice(&g->senders.grant) };
    struct gossip_op op = { .kind = GOSSIP_KIND_NODE, .key = GS_SLICE("node") };
    struct gossip_put_result ignored;
    GS_BUF_LOCAL(value, NODE_RECORD_BYTES_MAX + INVITE_BYTES_MAX);

    if (g->members.leaving)
        return;
    clone_describe(&g->clone, &n);
    GS_ASSERT(wire_put_node(&value, &n) == GS_E_OK);
    op.value = gs_buf_slice(&value);
    /* There is room for this record even in a full store. */
    GS_ASSERT(records_put_own(&g->records, now_ms, &op, &ignored, NULL) == GS_E_OK);
}

struct gs_slice
self_record(const struct gossip *g)
{
    struct gossip_record r;

    GS_ASSERT(records_find(&g->records, GOSSIP_OWNER, &g->self, GS_SLICE("node"), &r));
    return r.bytes;
}

void
gossip_set_address(struct gossip *g, uint64_t now_ms, const struct gs_addr *address)
{
    if (gs_addr_eq(address, &g->address))
        return;
    g->address = *address;
    clone_moved(&g->clone, address);
    self_publish(g, now_ms);
    /* Peers may suspect this node because its former address no longer responds, and a higher boot
     * number ends those suspicions. This node's own probes have failed during the move, so reset
     * its health score too. */
    self_exceed(g, now_ms, g->records.boot);
    probe_health(g, -HEALTH_MAX);
    /* Forget which node responded at each seed address. Our former address may be a seed, and
     * another node may now get that address. */
    for (size_t i = 0; i < g->seeds.count; i++)
        g->seeds.items[i].node = 0;
    g->readiness.peer_seen = g->readiness.limited_seen = false;
    seeds_retry(g, now_ms);
}

gs_err
gossip_put_own(struct gossip *g, uint64_t now_ms, const struct gossip_op *op,
               struct gossip_put_result *result, struct gs_why *why)
{
    GS_ASSERT(op->kind >= GOSSIP_KIND_USER);
    if (gossip_is_limited(g) && !terms_allow_record(&g->senders.terms, op->key))
        return gs_refuse(why, GS_E_DENIED, "the invite of this node does not allow %.*s",
                         GS_SLICE_FMT(op->key));
    if (g->sessions && !op->remove && quota_check_own(g, op, why) != GS_E_OK)
        return GS_E_LIMIT;
    if (op->remove)
        self_plan_list(g, now_ms);
    return records_put_own(&g->records, now_ms, op, result, why);
}

void
self_exceed(struct gossip *g, uint64_t now_ms, uint64_t boot)
{
    struct self *s = &g->own;
    uint64_t former_boot = g->records.boot;
    uint32_t former = g->members.incarnation;

    s->exceed = GS_MAX(s->exceed, boot);
    if (now_ms < s->boot_ms)
        return;
    boot = s->exceed;
    s->exceed = 0;
    if (boot < former_boot || former_boot >= BOOT_MAX || g->members.leaving ||
        g->clone.state >= CLONE_YIELDING)
        return;
    s->boot_ms = now_ms + BOOT_EVERY_MS;
    records_reboot(&g->records, now_ms, boot);
    g->members.incarnation = 1;
    members_replace_self(g, former_boot, former);
    rumor_own(g, now_ms);
}

static void
withdraw(struct gossip *g, uint64_t now_ms, const struct gossip_record *r)
{
    struct gossip_op op = { .kind = r->kind, .key = r->key, .remove = true };
    struct gossip_put_result ignored;

    self_plan_list(g, now_ms);
    if (store_use_of(&g->records.store, &g->self).records < OWNER_RECORDS_MAX)
        (void)!records_put_own(&g->records, now_ms, &op, &ignored, NULL);
}

void
self_merge(struct gossip *g, uint64_t now_ms, const struct source *from,
           const struct wire_record *w, struct gs_slice bytes)
{
    const struct gs_version *v = &w->r.version;
    struct gossip_record current;
    bool have = records_find(&g->records, GOSSIP_OWNER, &g->self, w->r.key, &current);
    bool is_higher;

    if (g->members.leaving || g->clone.state >= CLONE_YIELDING ||
        (have && gs_slice_eq(bytes, current.bytes)))
        return;
    have = have && current.version.generation == g->records.boot;
    is_higher = have ? gs_version_cmp(v, &current.version) >= 0 : v->generation >= g->records.boot;
    /* This process may well have written an obsolete record, and has only dropped its tombstone. */
    if (is_higher && !key_list_is_obsolete(&g->records.store, &w->r)) {
        self_exceed(g, now_ms, v->generation);
        /* Start a digest exchange with the sender. The wrong record may have made the sender lose
         * this node's address or session, and the sender could then no longer reach this node. */
        if (from->kind == SOURCE_DATAGRAM && now_ms >= g->own.sync_ms) {
            g->own.sync_ms = now_ms + SYNC_EVERY_MS;
            sync_now(g, now_ms, &from->address);
        }
    }
    if (w->r.kind == GOSSIP_KIND_NODE)
        clone_on_record(g, now_ms, &w->r);
    else if (!have && key_list_is(&w->r) && !gossip_is_limited(g))
        g->own.list_ms = 1; /* the former list must stay in effect until a new one replaces it */
    else if (!have && !w->r.tombstone)
        withdraw(g, now_ms, &w->r);
}

void
self_tick(struct gossip *g, uint64_t now_ms)
{
    struct self *s = &g->own;

    if (s->sweep_ms != 0 && now_ms >= s->sweep_ms) {
        s->sweep_ms = 0;
        if (store_use_of(&g->records.store, &g->self).tombstones > OWN_TOMBSTONES_MAX &&
            !self_write_list(g, now_ms))
            self_exceed(g, now_ms, g->records.boot);
    }
    if (s->list_ms != 0 && now_ms >= s->list_ms && g->readiness.ready &&
        !self_write_list(g, now_ms))
        s->list_ms = now_ms + KEY_LIST_AFTER_MS;
    if (s->exceed != 0)
        self_exceed(g, now_ms, s->exceed);
}

/* This deadline does not include sweep_ms and list_ms, at which this node may drop its own
 * tombstones. That work is done anyway, because probing makes the core tick in every probe
 * period. */
uint64_t
self_deadline_ms(const struct gossip *g)
{
    return g->own.exceed != 0 ? g->own.boot_ms : UINT64_MAX;
}
