/* records.c - applies the events of gossip to the model. A *flush* then compiles the model into a
 * snapshot for the workers. A *commit* waits until the workers use a change and it is on disk.
 *
 *     events ─▶ model ──flush──▶ snapshot ─▶ workers adopt it ─┐
 *        │        └───persist──▶ mesh.state ───────────────────┴▶ commits are done
 *        └─▶ roster, journal
 *
 * There are at most FLUSHES_PER_S snapshots a second, because a node that was disconnected gets
 * very many events at once. That limit does not apply to changes by operators, or when someone asks
 * for the state of an object. It is also lifted while a full node (one that has joined without an
 * invite) waits for this node to confirm that it uses a change. */
#include "mesh/node/node.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/log.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/quarantine.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/io.h>

#include "mesh/node/host/state.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/external.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/node/peers/confirm.h"
#include "mesh/node/peers/record_log.h"
#include "mesh/model/records/codec.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/evidence.h"
#include "mesh/model/config/config.h"

#define FLUSHES_PER_S 20
#define FLUSH_MS (1000 / FLUSHES_PER_S)
/* If a flush has rebuilt the table of all names, the next flush is delayed by a further 1 ms for
 * every SERVICES_PER_MS services. */
#define SERVICES_PER_MS 32
/* The same while a large change arrives, for the objects that wait for its rest. */
#define WAITING_PER_MS 16
/* If the timer of a flush fires late, the node is short of CPU. The next flush then waits four
 * times that lateness longer, but at most this much longer, and so covers more changes. */
#define FLUSH_EXTRA_MAX_MS 2000
#define REAP_MS 100
/* How long a new node settles, at most: see model_set_settling(). */
#define SETTLE_MS 5000

struct node_records {
    struct node *node;
    struct gs_list commits; /* of struct node_commit: they wait for the workers */
    struct gs_list drains;  /* of struct node_commit: they wait in node_when_drained() */
    /* The list of struct own_watch, which observe the records of this node's services. */
    struct gs_list watches;
    struct gs_timer reap;  /* armed while there are old snapshots */
    struct gs_timer flush; /* armed while FLUSHES_PER_S delays a flush */
    /* Starts the next flush that is due even if nothing changes, at model_due_ms(). */
    struct gs_timer due;
    struct gs_timer settle;     /* armed while a new node settles */
    struct gs_defer flush_soon; /* flushes a change once all waiting events are handled */
    struct external_lookups lookups;
    GS_VEC(struct quarantined_record) quarantined;
    uint64_t next_flush_ms;
    uint64_t extra_ms; /* see FLUSH_EXTRA_MAX_MS; it falls by a quarter with each flush */
    bool unflushed;    /* `flush` or `flush_soon` is armed */
    bool is_receiving; /* a large change has arrived in part, so a flush would show nothing */
};

/* ---- flush ---- */

static void
reap_later(struct node_records *r)
{
    gs_loop_arm_once(r->node->loop, &r->reap, REAP_MS);
}

static void
on_reap(struct gs_timer *t)
{
    struct node_records *r = GS_CONTAINER(t, struct node_records, reap);

    snapshot_reap(r->node->hub);
    trackers_reap(r->node->trackers);
    if (snapshot_live_roots(r->node->hub) > 1)
        reap_later(r);
}

static void
arm_due(struct node_records *r)
{
    uint64_t due_ms = model_due_ms(r->node->model);
    uint64_t now_ms = r->node->loop->now_ms;

    gs_loop_disarm(r->node->loop, &r->due);
    if (due_ms != UINT64_MAX)
        gs_loop_arm(r->node->loop, &r->due, due_ms > now_ms ? due_ms - now_ms : LOOP_TICK_MS);
}

/* ---- records of this node's services ---- */

struct own_put {
    struct gossip_call call;
    struct node_records *records;
    struct gossip_op op; /* its key and value are in `bytes` */
    struct gossip_put_result result;
    gs_err e;
    char bytes[];
};

static void
own_run(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms GS_UNUSED)
{
    struct own_put *p = GS_CONTAINER(c, struct own_put, call);
    struct gs_why why;

    p->e = gossip_put_own(g, now_ms, &p->op, &p->result, &why);
    if (p->e != GS_E_OK)
        LOG_ERROR("endpoints.not_published", "key=%.*s why=\"%s\"", GS_SLICE_FMT(p->op.key),
                  why.text);
}

static void
own_done(struct gossip_call *c)
{
    struct own_put *p = GS_CONTAINER(c, struct own_put, call);

    GS_LIST_EACH_ENTRY_SAFE(struct own_watch, w, &p->records->watches, link) {
        if (p->e == GS_E_OK && p->op.kind == MODEL_KIND_ENDPOINTS)
            w->written(w, p->op.key, &p->result.version, p->op.remove);
    }
    gs_free(p);
}

static void
put_own(struct node *n, uint16_t kind, const struct model_own *own)
{
    struct own_put *p = gs_zalloc(sizeof(*p) + own->key.len + own->value.len);

    p->records = n->records;
    memcpy(p->bytes, own->key.ptr, own->key.len);
    gs_slice_copy(p->bytes + own->key.len, own->value);
    p->op = (struct gossip_op){ .kind = kind,
                                .key = gs_slice(p->bytes, own->key.len),
                                .value = gs_slice(p->bytes + own->key.len, own->value.len),
                                .remove = own->removed };
    p->call.run = own_run;
    p->call.done = own_done;
    gossip_loop_call(n->peers.gossip, &p->call);
}

static void
publish_own(struct node *n)
{
    struct model_own own;

    if (!n->peers.gossip) /* starting, or stopping */
        return;
    while (model_next_own(n->model, &own))
        put_own(n, MODEL_KIND_ENDPOINTS, &own);
}

void
node_records_put_own(struct node *n, uint16_t kind, struct gs_slice key, struct gs_slice value)
{
    struct gossip_record r = { GOSSIP_OWNER, kind, .key = key, .value = value,
                               .version.writer = n->id };

    if (n->duty == NODE_RETIRED)
        n->pass_record(n, &(struct gossip_event){ GOSSIP_EVENT_RECORD, r });
    else
        put_own(n, kind,
                &(struct model_own){ .key = key, .value = value, .removed = value.len == 0 });
}

void
node_records_put_evidence(void *node, struct gs_slice value)
{
    put_own(node, MODEL_KIND_EVIDENCE,
            &(struct model_own){
                .key = GS_SLICE(EVIDENCE_KEY), .value = value, .removed = value.len == 0 });
}

uint64_t
node_records_flush(struct node_records *r)
{
    struct node *n = r->node;
    const struct names *names = snapshot_current(n->hub)->names;
    struct model_flush_result f;

    if (n->workloads && n->workloads->has_new_owners)
        node_workloads_publish(n->workloads, NULL);
    r->unflushed = false;
    gs_loop_disarm(n->loop, &r->flush);
    gs_defer_cancel(&r->flush_soon);
    /* Free old snapshots before making another, because each may hold a table of all names. */
    snapshot_reap(n->hub);
    f = model_flush(n->model, n->loop->now_ms);
    r->next_flush_ms = n->loop->now_ms + FLUSH_MS + r->extra_ms;
    r->extra_ms = r->extra_ms * 3 / 4;
    if (snapshot_current(n->hub)->names != names)
        r->next_flush_ms += snapshot_current(n->hub)->service_count / SERVICES_PER_MS;
    r->is_receiving = f.waiting > TRANSACTION_OBJECTS_MAX;
    if (r->is_receiving)
        r->next_flush_ms += f.waiting / WAITING_PER_MS;
    arm_due(r);
    external_lookups_tick(&r->lookups);
    publish_own(n);
    features_on_flush(n, &f);
    (void)features_applied_seq(n); /* this call makes the features begin to apply the snapshot */
    if (f.seq > 0)
        reap_later(r);
    if (n->on_flushed)
        n->on_flushed(n);
    return f.seq > 0 ? f.seq : snapshot_current(n->hub)->seq;
}

static void
on_flush(struct gs_timer *t)
{
    struct node_records *r = GS_CONTAINER(t, struct node_records, flush);
    uint64_t now_ms = r->node->loop->now_ms, due_ms = r->next_flush_ms + 2 * LOOP_TICK_MS;
    uint64_t extra_ms = now_ms > due_ms ? 4 * (now_ms - due_ms) : 0;
    uint64_t most_ms = 4 * r->extra_ms + 2 * FLUSH_MS; /* so that one stall changes little */

    most_ms = GS_MIN(most_ms, FLUSH_EXTRA_MAX_MS);
    if (extra_ms > r->extra_ms)
        r->extra_ms = extra_ms < most_ms ? extra_ms : most_ms;
    (void)node_records_flush(r);
}

static void
on_due(struct gs_timer *t)
{
    (void)node_records_flush(GS_CONTAINER(t, struct node_records, due));
}

static void
on_flush_soon(struct gs_defer *d)
{
    (void)node_records_flush(GS_CONTAINER(d, struct node_records, flush_soon));
}

bool
node_records_are_flushed(const struct node_records *r)
{
    return !r->unflushed;
}

void
node_records_flush_pending(struct node_records *r)
{
    if (r->unflushed)
        (void)node_records_flush(r);
}

void
node_records_flush_later(struct node_records *r)
{
    struct gs_loop *loop = r->node->loop;

    if (r->unflushed)
        return;
    r->unflushed = true;
    if (loop->now_ms >= r->next_flush_ms + FLUSH_EXTRA_MAX_MS)
        r->extra_ms = 0; /* the flood of changes has ended */
    if (loop->now_ms >= r->next_flush_ms || (r->node->urgent_confirms > 0 && !r->is_receiving))
        gs_loop_defer(loop, &r->flush_soon);
    else
        gs_loop_arm(loop, &r->flush, r->next_flush_ms - loop->now_ms);
}

static void
on_settled(struct gs_timer *t)
{
    struct node_records *r = GS_CONTAINER(t, struct node_records, settle);

    model_set_settling(r->node->model, false);
    node_records_flush_later(r);
}

void
node_records_settle(struct node_records *r)
{
    model_set_settling(r->node->model, true);
    gs_loop_arm(r->node->loop, &r->settle, SETTLE_MS);
}

void
node_records_end_settling(struct node_records *r)
{
    if (!gs_timer_armed(&r->settle))
        return;
    gs_loop_disarm(r->node->loop, &r->settle);
    on_settled(&r->settle);
}

static void
on_addresses(struct external_lookups *l)
{
    node_records_flush_later(GS_CONTAINER(l, struct node_records, lookups));
}

/* ---- this node's metadata ---- */

struct meta_call { /* passes new metadata of this node to the gossip core */
    struct gossip_call call;
    struct gs_buf meta;
};

static void
run_meta(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms GS_UNUSED)
{
    gossip_set_meta(g, now_ms, gs_buf_slice(&GS_CONTAINER(c, struct meta_call, call)->meta));
}

static void
on_meta_done(struct gossip_call *c)
{
    struct meta_call *t = GS_CONTAINER(c, struct meta_call, call);

    gs_buf_fini(&t->meta);
    gs_free(t);
}

void
node_meta(const struct node *n, struct gs_buf *out)
{
    struct codec_meta meta = { .services = 0 };

    identity_meta(n->identity, &meta);
    roster_meta(n->config, model_own_zone(n->model), features_cluster(n),
                n->workloads ? n->workloads->table->services.count : 0, &n->gossip_addr,
                meta.identity, n->features.holds_counts ? META_HOLDS_COUNTS : 0, out);
}

void
node_publish_meta(struct node *n)
{
    struct meta_call *t = gs_zalloc(sizeof(*t));

    gs_buf_init(&t->meta, GOSSIP_META_MAX);
    node_meta(n, &t->meta);
    t->call.run = run_meta;
    t->call.done = on_meta_done;
    gossip_loop_call(n->peers.gossip, &t->call);
}

/* ---- records of other nodes that have crashed this one ---- */

/* Removes one record of `owner` from the list of quarantined records, or all of them if key is
 * empty. */
static void
unlist_quarantined(struct node_records *r, const struct gs_id *owner, struct gs_slice key)
{
    for (size_t i = r->quarantined.count; i-- > 0;) {
        const struct quarantined_record *q = &r->quarantined.items[i];

        if (!gs_id_eq(&q->owner, owner) || (key.len > 0 && !gs_slice_eq(key, gs_slice_str(q->key))))
            continue;
        gs_free(q->key);
        GS_VEC_REMOVE(&r->quarantined, i);
    }
}

/* Updates the list for a new version of a record. Returns true if that version is quarantined. */
static bool
list_if_quarantined(struct node_records *r, const struct gs_id *owner, struct gs_subject s)
{
    uint64_t id = gs_quarantined(s);

    unlist_quarantined(r, owner, s.key);
    if (id != 0)
        *GS_VEC_PUSH(&r->quarantined) =
            (struct quarantined_record){ *owner, id, gs_slice_dup(s.key) };
    return id != 0;
}

const struct quarantined_record *
node_records_quarantined(const struct node_records *r, size_t i)
{
    return i < r->quarantined.count ? &r->quarantined.items[i] : NULL;
}

/* A record of another node is quarantined if it has crashed this node. This turns the event for
 * such a record into a deletion, so that the record is not used. For any record that another node
 * owns, it returns a subject for GS_WORK_ON(), so that a new crash can be attributed to the record.
 * For other events, the subject is empty. Quarantined policy and metadata are refused by their
 * decoders instead, because the decoders have other callers too. */
static struct gs_subject
screen(struct node_records *r, struct gossip_event *e)
{
    struct gossip_record *record = &e->record;
    struct gs_subject s = { GS_SLICE_NONE };

    if (e->type == GOSSIP_EVENT_FORGOTTEN)
        unlist_quarantined(r, &e->node.id, GS_SLICE_NONE);
    if (e->type == GOSSIP_EVENT_NODE)
        (void)list_if_quarantined(r, &e->node.id, codec_meta_subject(e->node.meta));
    if (e->type != GOSSIP_EVENT_RECORD || record->class != GOSSIP_OWNER ||
        gs_id_eq(&record->version.writer, &r->node->id))
        return s;
    s = (struct gs_subject){ record->key, &record->version.writer,
                             gs_subject_content(record->value) };
    if (list_if_quarantined(r, s.owner, s)) {
        LOG_ERROR("record.quarantined", "key=%.*s hint=\"gossamer check\"", GS_SLICE_FMT(s.key));
        record->tombstone = true;
        record->value = GS_SLICE("");
    }
    return s;
}

/* ---- events ---- */

/* Removes the site from the key of an event about policy (site.h). Returns false if that policy
 * belongs to another site, so that gossip only stores it. */
static bool
localize(const struct node *n, struct gossip_event *e)
{
    const char *site = n->config->site;
    struct gs_slice first;

    if (e->type == GOSSIP_EVENT_RECORD && e->record.class == GOSSIP_OPERATOR)
        return site_strip(site, &e->record.key);
    if (e->type == GOSSIP_EVENT_CONFLICT)
        return site_strip(site, &e->key);
    if (e->type != GOSSIP_EVENT_TRANSACTION || e->transaction.count == 0)
        return true;
    first = e->transaction.members[0].key; /* on_transaction() changes copies of the keys */
    return site_strip(site, &first);
}

/* Call this for restored policy of another site. If this node has written it, the node's site has
 * changed since, and the operator may not expect that the policy has stayed behind. */
static void
warn_if_left_behind(const struct node *n, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_RECORD && !e->record.tombstone &&
        gs_id_eq(&e->record.version.writer, &n->id))
        LOG_WARN("policy.of_former_site",
                 "key=%.*s why=\"it has no effect in the site %s, unless it is applied there too\"",
                 GS_SLICE_FMT(e->record.key), n->config->site);
}

static void
on_record(struct node *n, const struct gossip_event *e)
{
    const struct gossip_record *r = &e->record;
    struct gs_why why = { "" };
    struct model_record m = { .kind = r->kind,
                              .key = r->key,
                              .value = r->value,
                              .deleted = r->tombstone,
                              .version = r->version,
                              .born_hlc = r->born_hlc,
                              .transaction = r->transaction,
                              .transaction_count = r->transaction_count,
                              .hash = r->hash,
                              .is_doubtful = e->is_doubtful };

    if (r->class == GOSSIP_OWNER) {
        /* Records that a node owns are identified by their key alone. So a record of another kind
         * replaces that node's record of endpoints with the same key, and the model must then
         * delete those endpoints. */
        m.deleted = m.deleted || r->kind != MODEL_KIND_ENDPOINTS;
        m.kind = MODEL_KIND_ENDPOINTS;
        if (n->duty == NODE_RETIRED && gs_id_eq(&r->version.writer, &n->id))
            model_follow_own(n->model, &m);
        else if (model_on_endpoints(n->model, &m, &why) != GS_E_OK)
            LOG_WARN("endpoints.rejected", "key=%.*s why=\"%s\"", GS_SLICE_FMT(r->key), why.text);
    } else if (n->hides_record && n->hides_record(n, &m)) {
        return;
    } else if (model_on_record(n->model, &m, &why) != GS_E_OK) {
        LOG_WARN("policy.rejected", "key=%.*s why=\"%s\"", GS_SLICE_FMT(r->key), why.text);
    }
}

static enum model_node_state
model_state_of(enum gossip_state s)
{
    switch (s) {
    case GOSSIP_UNKNOWN:
        return MODEL_NODE_UNKNOWN;
    case GOSSIP_ALIVE:
    /* A suspected node is probably alive, and the proxy detects lost connections by itself. */
    case GOSSIP_SUSPECT:
        return MODEL_NODE_UP;
    case GOSSIP_DEAD:
        return MODEL_NODE_DOWN;
    case GOSSIP_LEFT:
        return MODEL_NODE_GONE;
    }
    GS_UNREACHABLE("gossip state");
}

static void
on_node(struct node *n, const struct gossip_node *g)
{
    char id[GS_ID_TEXT];
    struct model_node m = { .id = g->id,
                            .name = roster_name(g, id),
                            .state = model_state_of(g->state),
                            .boot = g->boot,
                            .terms = g->terms,
                            .place = codec_place(NULL, &g->terms) };
    struct codec_meta meta = { 0 };
    GS_ARENA_LOCAL(arena, 512);

    if (codec_read_meta(g->meta, &arena, &meta) == GS_E_OK) {
        m.zone = meta.zone;
        m.place = codec_place(&meta, &g->terms);
        if (meta.inbound.len > 0 && gs_addr_parse(&m.mesh, meta.inbound, NULL) != GS_E_OK)
            m.mesh = (struct gs_addr){ 0 };
    }
    if (m.state != MODEL_NODE_UP)
        evidence_put(n->evidence, &g->id, &g->terms, GS_SLICE_NONE);
    model_set_node(n->model, n->loop->now_ms, &m);
}

static void
on_transaction(struct node *n, const struct gossip_transaction *t)
{
    struct model_member members[TRANSACTION_OBJECTS_MAX];
    size_t count = t->count < TRANSACTION_OBJECTS_MAX ? t->count : TRANSACTION_OBJECTS_MAX;

    for (size_t i = 0; i < count; i++) {
        members[i] = (struct model_member){ t->members[i].key, t->members[i].version };
        (void)site_strip(n->config->site, &members[i].key);
    }
    model_on_transaction(n->model, t->id, members, count);
}

/* Passes an event to the model. Returns false if the model has no use for that type of event. */
static bool
update_model(struct node *n, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_RECORD)
        on_record(n, e);
    else if (e->type == GOSSIP_EVENT_TRANSACTION)
        on_transaction(n, &e->transaction);
    else if (e->type == GOSSIP_EVENT_NODE)
        on_node(n, &e->node);
    else if (e->type == GOSSIP_EVENT_FORGOTTEN)
        model_remove_node(n->model, &e->node.id);
    else if (e->type == GOSSIP_EVENT_READY && e->has_caught_up)
        model_on_caught_up(n->model);
    else
        return false;
    return true;
}

void
node_records_on_restored(struct node_records *r, const struct gossip_event *restored)
{
    struct gossip_event screened = *restored, *e = &screened;
    struct node *n = r->node;

    GS_WORK_ON(screen(r, e));
    /* A restored member normally has the state GOSSIP_UNKNOWN. Its state is known only after a
     * take-over, when gossip_inherit() has passed it on from the old process. */
    if (e->type == GOSSIP_EVENT_NODE && e->node.state != GOSSIP_UNKNOWN)
        roster_restore(n->peers.members, &e->node,
                       gs_clock_wall_ms() - (n->loop->now_ms - e->node.since_ms));
    if (!localize(n, e))
        warn_if_left_behind(n, e);
    else if (!features_on_event(n, e))
        (void)update_model(n, e);
}

void
node_records_follow(struct node_records *r, const struct gossip_event *passed)
{
    struct gossip_event screened = *passed, *e = &screened;

    GS_WORK_ON(screen(r, e));
    if (localize(r->node, e) && !features_on_event(r->node, e) && update_model(r->node, e))
        node_records_flush_later(r);
}

/* Whether mesh.state must be written after this event. A member that only becomes or stops being
 * suspected needs no write, because suspicion is temporary and is not saved. */
static bool
changes_state_file(const struct gossip_event *e)
{
    switch (e->type) {
    case GOSSIP_EVENT_RECORD:
    case GOSSIP_EVENT_TRANSACTION:
    case GOSSIP_EVENT_FORGOTTEN:
    case GOSSIP_EVENT_MESH:
    case GOSSIP_EVENT_READY:
        return true;
    case GOSSIP_EVENT_NODE:
        if (e->former == e->node.state || e->former == GOSSIP_UNKNOWN)
            return true;
        /* mesh.state stores when a member died or left, even if it was suspected until then. */
        if (e->node.state == GOSSIP_DEAD || e->node.state == GOSSIP_LEFT)
            return true;
        return e->node.state != GOSSIP_SUSPECT && e->former != GOSSIP_SUSPECT;
    default:
        return false;
    }
}

/* Plans the write of mesh.state for an event that changes it. What other nodes say about themselves
 * may wait, because they would say it again after a crash. Policy may not, nor may the removal of a
 * member. */
static void
save(struct node *n, const struct gossip_event *e)
{
    bool is_about_node = (e->type == GOSSIP_EVENT_NODE && e->node.state != GOSSIP_LEFT) ||
                         (e->type == GOSSIP_EVENT_RECORD && e->record.class == GOSSIP_OWNER);

    persist_later(n->persist, is_about_node ? state_pause_ms(roster_count(n->peers.members)) : 0);
}

/* Passes another node's evidence record, which reports failures and recoveries of endpoints, to
 * evidence_put(). The times in the record are relative to when it was written, so an old record
 * would seem fresh. It therefore counts only while its writer is alive, and has not restarted
 * since. Evidence changes too often to be logged or to cause a write of mesh.state. */
static void
on_evidence(struct node *n, const struct gossip_record *r)
{
    const struct roster_node *from = roster_find(n->peers.members, &r->version.writer);

    if (from && terms_are_limited(&from->terms) &&
        !gs_slice_eq(from->terms.name, n->config->invite.name))
        return; /* a limited node's evidence counts only on nodes of the same invite */
    /* If the link between two sites is bad, all of our endpoints fail for the other site. That must
     * not eject them here. */
    if (model_node_is_far(n->model, &r->version.writer))
        return;
    if (from && model_state_of(from->state) == MODEL_NODE_UP && r->version.generation >= from->boot)
        evidence_put(n->evidence, &from->id, &from->terms, r->value);
}

void
node_records_on_event(struct node_records *r, const struct gossip_event *arrived)
{
    struct gossip_event screened = *arrived, *e = &screened;
    struct node *n = r->node;
    uint64_t wall_ms = gs_clock_wall_ms();

    GS_WORK_ON(screen(r, e));
    if (!localize(n, e)) {
        if (changes_state_file(e))
            persist_soon(n->persist);
        return;
    }
    if (features_on_event(n, e))
        return;
    if (e->type == GOSSIP_EVENT_RECORD && e->record.class == GOSSIP_OWNER &&
        e->record.kind == MODEL_KIND_EVIDENCE &&
        gs_slice_eq(e->record.key, GS_SLICE(EVIDENCE_KEY))) {
        on_evidence(n, &e->record);
        return;
    }
    if (e->type == GOSSIP_EVENT_NODE || e->type == GOSSIP_EVENT_FORGOTTEN) {
        roster_on_event(n->peers.members, e, wall_ms);
        confirm_on_member(&n->peers, &e->node);
    } else {
        record_log_event(n->journal, e, n->peers.members, wall_ms);
    }
    if (update_model(n, e) || e->type == GOSSIP_EVENT_READY)
        node_records_flush_later(r);
    if (changes_state_file(e))
        save(n, e);
}

/* ---- commits ---- */

const char *
node_refuses(const struct node *n, const char **hint)
{
    if (n->duty != NODE_ACTIVE) {
        *hint = "try again";
        return "accepts no changes while a new process takes over";
    }
    switch ((enum node_phase)n->phase.state) {
    case NODE_READY:
        *hint = "apply it at another node";
        return n->collisions.id_lost ? "accepts no changes because it is a clone" : NULL;
    case NODE_NOT_READY:
        *hint = "apply it at a node that is ready, or wait until `gossamer check` reports that "
                "this one is";
        return "accepts no changes because it has not received the policy of the mesh from another "
               "node yet";
    case NODE_DRAINING:
        *hint = "apply it at another node, or here after its restart";
        return "is shutting down and accepts no changes";
    }
    GS_UNREACHABLE("node phase");
}

static void
commits_check(struct node_records *r)
{
    uint64_t adopted = features_applied_seq(r->node);

    GS_LIST_EACH_ENTRY_SAFE(struct node_commit, c, &r->commits, link) {
        if (adopted < c->seq)
            continue;
        gs_list_remove(&c->link);
        c->done(c);
    }
}

static bool
is_drained(const struct node *n, const struct gs_id *owner)
{
    return snapshot_drain_active(n->hub, &n->id, owner) == 0;
}

static void
drains_check(struct node_records *r)
{
    GS_LIST_EACH_ENTRY_SAFE(struct node_commit, c, &r->drains, link) {
        if (!is_drained(r->node, &c->owner))
            continue;
        gs_list_remove(&c->link);
        c->done(c);
    }
}

void
node_use_changed(struct node *n)
{
    GS_LIST_EACH_ENTRY_SAFE(struct instance_watch, w, &n->instance_watches, link) {
        if (w->use_changed)
            w->use_changed(w);
    }
}

static void
on_worker(void *arg)
{
    struct node_records *r = arg;

    commits_check(r);
    drains_check(r);
    node_use_changed(r->node);
}

void
node_records_adopted(void *records)
{
    struct node_records *r = records;

    gs_wake_send(r->node->adopted);
}

static void
on_saved(struct persist_waiter *w, gs_err e, const char *why)
{
    struct node_commit *c = GS_CONTAINER(w, struct node_commit, waiter);
    struct node_records *r = c->node->records;

    c->saved = e;
    snprintf(c->why, sizeof(c->why), "%s", why);
    gs_list_push_back(&r->commits, &c->link);
    commits_check(r);
}

void
node_commit(struct node *n, struct node_commit *c)
{
    c->node = n;
    c->seq = node_records_flush(n->records);
    c->waiter.done = on_saved;
    persist_save(n->persist, &c->waiter);
}

static void
on_awaited(struct persist_waiter *w, gs_err e, const char *why)
{
    struct node_commit *c = GS_CONTAINER(w, struct node_commit, waiter);

    c->saved = e;
    (void)snprintf(c->why, sizeof(c->why), "%s", why);
    gs_list_push_back(&c->node->records->commits, &c->link);
    gs_wake_send(c->node->adopted);
}

void
node_when_saved(struct node *n, struct node_commit *c)
{
    c->node = n;
    c->seq = snapshot_current(n->hub)->seq;
    c->waiter.done = on_awaited;
    persist_await(n->persist, &c->waiter);
}

void
node_when_adopted(struct node *n, struct node_commit *c)
{
    c->node = n;
    c->seq = snapshot_current(n->hub)->seq;
    gs_list_push_back(&n->records->commits, &c->link);
    gs_wake_send(n->adopted); /* the workers may already have adopted that snapshot */
}

void
node_when_drained(struct node *n, const struct gs_id *owner, struct node_commit *c)
{
    c->node = n;
    c->owner = *owner;
    if (is_drained(n, owner))
        c->done(c);
    else
        gs_list_push_back(&n->records->drains, &c->link);
}

void
node_records_watch_own(struct node_records *r, struct own_watch *w)
{
    gs_list_push_back(&r->watches, &w->link);
}

/* ---- start and end ---- */

struct node_records *
node_records_new(struct node *n)
{
    struct node_records *r = gs_zalloc(sizeof(*r));

    r->node = n;
    gs_list_init(&r->commits);
    gs_list_init(&r->drains);
    gs_list_init(&r->watches);
    n->adopted = gs_wake_new(n->loop, on_worker, r);
    external_lookups_init(&r->lookups, n, on_addresses);
    gs_timer_init(&r->reap, on_reap);
    gs_timer_init(&r->flush, on_flush);
    gs_timer_init(&r->due, on_due);
    gs_timer_init(&r->settle, on_settled);
    gs_defer_init(&r->flush_soon, on_flush_soon);
    return r;
}

void
node_records_stop(struct node_records *r)
{
    struct gs_loop *loop = r->node->loop;

    GS_ASSERT(gs_list_empty(&r->commits));
    gs_wake_close(r->node->adopted);
    external_lookups_stop(&r->lookups);
    gs_loop_disarm(loop, &r->reap);
    gs_loop_disarm(loop, &r->flush);
    gs_loop_disarm(loop, &r->due);
    gs_loop_disarm(loop, &r->settle);
    gs_defer_cancel(&r->flush_soon);
}

void
node_records_free(struct node_records *r)
{
    if (!r)
        return;
    for (size_t i = 0; i < r->quarantined.count; i++)
        gs_free(r->quarantined.items[i].key);
    gs_free(r->quarantined.items);
    gs_free(r);
}
