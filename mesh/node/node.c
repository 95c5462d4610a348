/* node.c - starts a node: creates the gossip core, the model and the proxy, and connects them. A
 * start has these steps, and takeover/ runs the same ones for an upgrade:
 *
 *     lock state_dir ─▶ running_prepare(): load the certificates ─▶ bind the sockets
 *     ─▶ running_go(): read the state files ─▶ core ─▶ model ─▶ first snapshot
 *                      ─▶ workers, admin API ─▶ gossip thread ─▶ health checks
 *     ─▶ running_commit(): begin to accept connections and to gossip
 *
 * While the node runs, a change takes this way:
 *
 *     core ──events──▶ node/records.c ─▶ model ─▶ snapshot ─▶ workers, mesh.state
 *
 * node/reload.c reloads the configuration, and node_stop.c stops the node.
 *
 * The control thread owns the core until it starts the gossip thread. After that, it calls the core
 * only through gossip_loop_call(), and gets its events through on_event(). */
#include "mesh/node/node.h"

#include "mesh/node/history/recorder.h"
#include "mesh/node/history/stat_window.h"

#include <inttypes.h>
#include <signal.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>
#include <gossamer/proxy.h>
#include <gossamer/base/work.h>

#include "mesh/node/api/confirm.h"
#include "mesh/node/api/server.h"
#include "mesh/node/location.h"
#include "mesh/model/config/config.h"
#include "mesh/node/suspect_hints.h"
#include "mesh/node/ejections.h"
#include "mesh/node/evidence.h"
#include "mesh/node/overload.h"
#include "mesh/node/external.h"
#include "mesh/node/faults.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/host/log_level.h"
#include "mesh/model/records/host.h"
#include "mesh/node/host/crashes.h"
#include "mesh/node/host/dir.h"
#include "mesh/node/host/keys.h"
#include "mesh/node/dataplane.h"
#include "mesh/node/instances/instances.h"
#include "mesh/node/instances/registry.h"
#include "mesh/node/reload.h"
#include "mesh/node/node_run.h"
#include "mesh/node/running.h"
#include "mesh/node/instances/services.h"
#include "mesh/node/instances/host_names.h"
#include "mesh/node/instances/served.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/node/host/notify.h"
#include "mesh/node/host/watchdog.h"
#include "mesh/node/takeover/message.h"
#include "mesh/node/takeover/takeover.h"
#include "mesh/node/peers/roster.h"

static const char *const phase_names[] = { "NOT_READY", "READY", "DRAINING" };
static const uint32_t phase_moves[] = {
    [NODE_NOT_READY] = GS_FSM_BIT(NODE_READY) | GS_FSM_BIT(NODE_DRAINING),
    [NODE_READY] = GS_FSM_BIT(NODE_DRAINING),
    [NODE_DRAINING] = 0,
};
static const struct gs_fsm_def phase_def = { "node", phase_names, phase_moves,
                                             GS_COUNT(phase_names) };

/* ---- events of the core ---- */

static void
report_ready(struct node *n)
{
    LOG_INFO("node.ready", "node=%s ms=%" PRIu64, n->config->node, n->loop->now_ms - n->started_ms);
    node_services_accept(n);
    supervisor_update(&running_of(n)->supervisor);
}

/* The node has the policy of the mesh, and all workers use it: accept requests. */
static void
on_ready(struct node_commit *c)
{
    struct node *n = c->node;

    if (!gs_fsm_is(&n->phase, NODE_NOT_READY)) /* it is stopping */
        return;
    gs_fsm_move(&n->phase, NODE_READY);
    model_set_published(n->model, true);
    (void)node_records_flush(n->records);
    if (n->proxy)
        proxy_set_ready(n->proxy, true);
    report_ready(n);
}

static bool
can_become_ready(const struct running *r)
{
    return r->has_policy && identity_is_ready(r->node.identity) && !features_lack(&r->node) &&
           gs_fsm_is(&r->node.phase, NODE_NOT_READY);
}

static void
check_ready(struct running *r)
{
    if (!can_become_ready(r) || r->becoming_ready.done)
        return;
    r->becoming_ready.done = on_ready;
    model_on_ready(r->node.model);
    (void)node_records_flush(r->node.records);
    node_when_adopted(&r->node, &r->becoming_ready);
}

static void
on_trust(void *node)
{
    struct node *n = node;

    if (n->proxy)
        proxy_set_trust(n->proxy, n->identity->trust);
    takeover_on_keys(running_of(n)->takeover);
}

static void
on_identity_meta(void *node)
{
    node_publish_meta(node);
    check_ready(running_of(node));
}

void
node_on_feature_ready(struct node *n)
{
    if (n->model)
        check_ready(running_of(n));
    else
        takeover_on_feature_ready(running_of(n)->takeover);
}

static void
on_event(void *arg, const struct gossip_event *e)
{
    struct running *r = arg;

    gs_pulse_beat();
    identity_on_event(r->node.identity, e);
    node_records_on_event(r->node.records, e);
    location_on_event(r->node.location, e);
    collisions_on_event(&r->node, e);
    takeover_on_event(r->takeover, e);
    r->has_policy = r->has_policy || e->type == GOSSIP_EVENT_READY;
    check_ready(r);
}

/* Apply the events of restored records, before the workers start. */
static void
drain_restored(struct running *r)
{
    struct gossip_event e;

    while (gossip_next_event(r->core, &e)) {
        gs_pulse_beat();
        identity_on_event(r->node.identity, &e);
        r->has_policy = r->has_policy || e.type == GOSSIP_EVENT_READY;
        if (can_become_ready(r)) {
            gs_fsm_move(&r->node.phase, NODE_READY);
            model_set_published(r->node.model, true);
        }
        node_records_on_restored(r->node.records, &e);
        location_on_restored(r->node.location, &e);
    }
}

/* Passes one frame of mesh.state to the model or to gossip. Returns false if the frame is damaged.
 * Frames of unknown kinds are kept, so that the next write of the file has them again. */
static bool
restore_frame(struct running *r, const struct state_frame *f, size_t *unknown)
{
    struct gs_why why = { "" };
    struct gossip_event own = { GOSSIP_EVENT_RECORD };
    gs_err e = GS_E_OK;

    gs_pulse_beat();
    if (gossip_frame_is_own(r->core, f->kind, f->bytes, &own.record))
        (void)features_on_event(&r->node, &own);
    if (f->kind == MODEL_FRAME_ACTIVE)
        e = model_restore(r->node.model, f->bytes, &why);
    else if (f->kind == MODEL_FRAME_FORMER)
        model_restore_former(r->node.model, f->bytes);
    else
        e = gossip_restore(r->core, r->node.loop->now_ms, gs_clock_wall_ms(), f->kind, f->bytes,
                           &why);
    if (e == GS_E_UNSUPPORTED)
        r->state.frames[(*unknown)++] = *f;
    else if (e != GS_E_OK)
        LOG_WARN("state.frame_left_out", "kind=%u why=\"%s\"", f->kind, why.text);
    return e == GS_E_OK || e == GS_E_UNSUPPORTED;
}

/* Loads mesh.state. Returns false if the file is missing, or if a part of it cannot be used. Lost
 * policy may have denied requests that would now be allowed, so a node that has lost any waits for
 * the policy of a ready peer. */
static bool
restore(struct running *r)
{
    const char *dir = r->node.config->state_dir;
    struct gs_why why = { "" };
    size_t unknown = 0, left_out = 0;
    gs_err e = state_load(dir, "mesh.state", STATE_MESH, gs_clock_wall_ms(), &r->state, &why);

    if (e != GS_E_OK && e != GS_E_NOT_FOUND)
        LOG_WARN("state.set_aside", "file=mesh.state why=\"%s\"", why.text);
    for (size_t i = 0; e == GS_E_OK && i < r->state.count; i++)
        left_out += !restore_frame(r, &r->state.frames[i], &unknown);
    r->state.count = unknown;
    if (left_out > 0) { /* keep a copy, because the next write drops the damaged frames */
        state_keep(dir, "mesh.state", gs_clock_wall_ms(), &why);
        LOG_WARN("state.kept", "file=mesh.state left_out=%zu why=\"%s\"", left_out, why.text);
    }
    if (e == GS_E_NOT_FOUND ? node_dir_had_state(dir) : e != GS_E_OK || left_out > 0)
        gossip_set_policy_lost(r->core);
    drain_restored(r);
    return e == GS_E_OK && left_out == 0;
}

/* ---- timers ---- */

static void
on_sample(struct gs_timer *t)
{
    struct running *r = GS_CONTAINER(t, struct running, sample);

    stat_window_sample(r->node.window);
    if (r->node.proxy && r->node.recorder)
        overload_sample(&r->node);
    /* Release the per-endpoint state (trackers) that nothing uses any more, for example because its
     * last connection was closed. */
    trackers_reap(r->node.trackers);
    crashes_update();
    gs_loop_arm(r->node.loop, &r->sample, STAT_SAMPLE_MS);
}

/* ---- start ---- */

static gs_err
start_proxy(struct running *r, const struct handed_state *handed, struct gs_why *why)
{
    struct node_proxy_options o = { .node = &r->node,
                                    .serve_peers = admin_serve_peers,
                                    .admin = r->admin,
                                    .listeners = &r->listeners,
                                    .workers = r->options->workers,
                                    .learned = handed ? handed->learned : GS_SLICE_NONE,
                                    .one_thread = r->options->one_thread };

    r->ejections = ejections_new(&(struct ejections_options){ .loop = r->node.loop,
                                                              .trackers = r->node.trackers,
                                                              .hub = r->node.hub,
                                                              .journal = r->node.journal,
                                                              .identity = r->node.identity });
    o.ejections = ejections_wake(r->ejections);
    r->node.evidence =
        evidence_new(&(struct evidence_options){ .loop = r->node.loop,
                                                 .hub = r->node.hub,
                                                 .proxy = &r->node.proxy,
                                                 .publish = node_records_put_evidence,
                                                 .arg = &r->node });
    /* Update the identity again, now that the members have been restored. */
    identity_update(r->node.identity);
    r->suspect_hints = suspect_hints_new(&r->node);
    o.suspect_hints = suspect_hints_wake(r->suspect_hints);
    return node_proxy_start(&o, &r->proxy, why);
}

static int
take_socket(struct running *r, enum listener_role role)
{
    return listeners_take(listeners_get(&r->listeners, role));
}

static void
start_admin(struct running *r)
{
    int viewer_fd = listeners_take_viewers(&r->listeners);

    r->admin = admin_start(&(struct admin_options){ .node = &r->node,
                                                    .routes = &api_routes,
                                                    .loop = r->node.loop,
                                                    .pool = r->h1,
                                                    .unix_fd = take_socket(r, LISTENER_ADMIN_UNIX),
                                                    .tcp_fd = take_socket(r, LISTENER_ADMIN_TCP),
                                                    .viewer_fd = viewer_fd });
}

/* A node without a proxy has no workers, so the control thread adopts each new snapshot at once. */
static void
adopt_here(void *arg, uint32_t worker)
{
    (void)snapshot_adopt(arg, worker);
}

static void
start_model(struct running *r, uint32_t workers)
{
    const struct config *c = r->node.config;
    struct node *n = &r->node;
    struct model_options o = { .id = r->node.id,
                               .node = gs_slice_str(c->node),
                               .zone = gs_slice_str(features_zone(n)),
                               .ns = gs_slice_str(c->ns),
                               .root_ns = gs_slice_str(c->root_namespace),
                               .api_policy_only = c->kubernetes.api_policy_only,
                               .site = gs_slice_str(c->site) };

    host_set_domain(c->kubernetes.domain);
    n->trackers = trackers_new();
    n->hub = snapshot_hub_new(n->trackers, workers);
    snapshot_hub_on_adopt(n->hub, node_records_adopted, n->records);
    node_proxy_configure(n);
    n->stat_names = stat_names_new();
    o.trackers = n->trackers;
    o.hub = n->hub;
    o.stat_names = n->stat_names;
    n->model = model_new(&o);
    if (c->proxy.mode == CONFIG_PROXY_OFF) {
        adopt_here(n->hub, 0);
        snapshot_hub_on_publish(n->hub, adopt_here, n->hub);
    }
    external_configure(n);
}

/* Applies a limited node's invite to the configuration. This needs the node's key, because the
 * node's name may depend on its id. */
static gs_err
apply_invite(struct running *r, struct gs_why *why)
{
    GS_PROBLEMS_LOCAL(problems);
    gs_err e = keys_apply_invite(r->config, &r->key.id, &problems);

    if (e != GS_E_OK)
        (void)gs_refuse(why, e, "%s: %s; %s", problems.items[0].field, problems.items[0].message,
                        problems.items[0].hint);
    return e;
}

gs_err
running_prepare(struct running *r, struct gs_why *why)
{
    const struct config *c = r->node.config;
    struct identity_options o = { .peers = &r->node.peers,
                                  .config = c,
                                  .key = &r->key,
                                  .journal = r->node.journal,
                                  .on_trust = on_trust,
                                  .on_meta = on_identity_meta,
                                  .arg = &r->node };
    gs_err e;

    if ((e = node_dir_check(c->state_dir, why)) != GS_E_OK ||
        (e = crypto_node_key_load(c->state_dir, &r->key, why)) != GS_E_OK ||
        (e = apply_invite(r, why)) != GS_E_OK ||
        (e = identity_new(&o, &r->node.identity, why)) != GS_E_OK)
        return e;
    r->node.id = r->key.id;
    features_create(&r->node, FEATURE_PREPARED);
    return GS_E_OK;
}

static void
make_core(struct running *r, const struct state_node *former)
{
    const struct config *c = r->node.config;
    uint32_t mesh_id = features_mesh_id(&r->node);
    struct grant grant = keychain_grant(&r->node.identity->keychain);
    struct crypto_keyring keys;
    GS_BUF_LOCAL(meta, GOSSIP_META_MAX);

    keychain_ring(&r->node.identity->keychain, &keys);
    node_meta(&r->node, &meta);
    r->core = gossip_new(&(struct gossip_options){ .self = r->node.id,
                                                   .key = &r->key,
                                                   .grant = &grant,
                                                   .hlc = former->hlc,
                                                   .boot = former->boot,
                                                   .name = gs_slice_str(c->node),
                                                   .address = r->node.gossip_addr,
                                                   .meta = gs_buf_slice(&meta),
                                                   .keys = &keys,
                                                   .new_mesh = mesh_id,
                                                   .has_other_source = mesh_id != 0,
                                                   .session = gs_rng_seed_from_system(),
                                                   .seed = gs_rng_seed_from_system() });
    crypto_keyring_wipe(&keys);
}

static void
start_workloads(struct running *r, const struct handed_state *handed)
{
    struct node *n = &r->node;

    n->workloads = node_workloads_new(n);
    n->instances = node_instances_new(n);
    n->registry = registry_new(n);
    for (size_t i = 0; handed && i < handed->names.count; i++) {
        const struct handed_name *name = &handed->names.items[i];

        host_names_restore(n->workloads->host_names, name->host,
                           (struct host_addresses){ name->addrs, name->count });
    }
    node_workloads_start(n->workloads, handed ? &handed->owners : NULL,
                         handed ? &handed->former : NULL);
}

/* Create the core and the model, and restore mesh.state. */
static gs_err
start_store(struct running *r, uint32_t workers, const struct handed_state *handed,
            struct gs_why *why)
{
    const struct config *c = r->node.config;
    struct node *n = &r->node;
    struct state_node former;
    gs_err e;

    if ((e = identity_load(n->identity, handed ? &handed->identity : NULL, why)) != GS_E_OK)
        return e;
    node_dir_boot(c->state_dir, gs_clock_wall_ms(), &former);
    if (handed)
        former.boot = handed->boot + 1;
    n->location = location_new(n, &listeners_get(&r->listeners, LISTENER_GOSSIP_UDP)->addr);
    n->peers.members = roster_new(&(struct roster_options){ n->id, gs_slice_str(c->node),
                                                            n->journal, gs_slice_str(c->site) });
    n->records = node_records_new(n);
    start_model(r, workers);
    features_create(n, FEATURE_HAS_MODEL);
    start_workloads(r, handed);
    /* Refresh the loop's cached time, because reading from the disk took a while. */
    gs_loop_clock(n->loop);
    make_core(r, &former);
    e = handed ? node_services_restore(n, &handed->former, why) : node_services_set(n, why);
    if (e != GS_E_OK)
        return e;
    model_announce_services(n->model);
    if (!handed && former.incarnation == 0) /* there was no node.state */
        node_records_settle(n->records);
    if (!restore(r) && handed)
        return gs_refuse(why, GS_E_CORRUPT,
                         "the new process cannot read all of mesh.state; see the log");
    for (size_t i = 0; handed && i < handed->members.count; i++)
        gossip_inherit(r->core, n->loop->now_ms, &handed->members.items[i]);
    features_on_restored(n);
    n->persist = persist_new(&(struct persist_options){ n, 0, r->state.frames, r->state.count });
    location_join(n->location, r->core);
    if (handed && handed->has_policy)
        gossip_open(r->core, n->loop->now_ms);
    /* Handle the pending events. If this node has just created a new mesh, they make it ready. */
    drain_restored(r);
    if (gs_fsm_is(&n->phase, NODE_READY))
        model_on_ready(n->model);
    n->policy_lost = gossip_is_policy_lost(r->core);
    if (n->policy_lost)
        LOG_ERROR("node.not_ready",
                  "node=%s why=\"mesh.state was damaged or deleted; waiting for the policy of "
                  "another node\" hint=\"to serve without that policy: gossamer node open\"",
                  c->node);
    else if (gs_fsm_is(&n->phase, NODE_NOT_READY))
        LOG_INFO("node.not_ready", "node=%s why=\"waiting for %s\" hint=\"gossamer check\"",
                 c->node,
                 gossip_lacks_majority(r->core)
                     ? "a node of the mesh, or for more than half of the nodes in gossip.join"
                     : "the policy of the mesh");
    for (size_t i = 0; handed && i < handed->names.count; i++) {
        const struct handed_name *name = &handed->names.items[i];

        model_restore_name(n->model, name->host, name->addrs, name->count);
    }
    (void)node_records_flush(n->records);
    if (handed)
        takeover_restore_ejections(n, handed);
    return GS_E_OK;
}

static void
start_gossip(struct running *r, bool one_thread)
{
    struct gossip_loop_options o = { .core = r->core,
                                     .control = r->node.loop,
                                     .shared = one_thread ? r->node.loop : NULL,
                                     .on_event = on_event,
                                     .arg = r,
                                     .seed = gs_rng_seed_from_system() };

    identity_prepare(r->node.identity, r->core);
    r->core = NULL;
    o.sockets =
        (struct gossip_sockets){ -1, -1, listeners_get(&r->listeners, LISTENER_GOSSIP_UDP)->addr };
    r->node.peers.gossip = gossip_loop_start(&o);
}

struct opening { /* gives the gossip thread its sockets */
    struct gossip_call call;
    struct gossip_loop *loop;
    struct gossip_sockets sockets;
};

static void
run_opening(struct gossip_call *c, struct gossip *g GS_UNUSED, uint64_t now_ms GS_UNUSED,
            uint64_t wall_ms GS_UNUSED)
{
    const struct opening *o = GS_CONTAINER(c, struct opening, call);

    gossip_loop_resume(o->loop, &o->sockets);
}

static void
on_opened(struct gossip_call *c)
{
    gs_free(GS_CONTAINER(c, struct opening, call));
}

static void
open_gossip(struct running *r)
{
    struct opening *o = gs_zalloc(sizeof(*o));

    o->call = (struct gossip_call){ .run = run_opening, .done = on_opened };
    o->loop = r->node.peers.gossip;
    o->sockets.udp = take_socket(r, LISTENER_GOSSIP_UDP);
    o->sockets.tcp = take_socket(r, LISTENER_GOSSIP_TCP);
    gossip_loop_call(o->loop, &o->call);
}

void
running_free(struct running *r)
{
    struct node *n = &r->node;

    gossip_loop_free(n->peers.gossip ? n->peers.gossip : r->stopped);
    gs_loop_free(n->loop);
    features_free(n);
    persist_free(n->persist);
    node_records_free(n->records);
    node_reload_free(n->reload);
    model_free(n->model);
    roster_free(n->peers.members);
    location_free(n->location);
    faults_free(n->faults);
    log_level_free(n->log);
    recorder_free(n->recorder);
    journal_free(n->journal);
    gossip_free(r->core);
    takeover_free(r->takeover);
    listeners_fini(&r->listeners);
    explicit_bzero(&r->key, sizeof(r->key));
    state_file_fini(&r->state);
    /* Free the proxy before the hub, because the hub holds the names of the proxy's callers. */
    node_proxy_free(r->proxy);
    registry_free(n->registry);
    node_instances_free(n->instances);
    node_workloads_free(n->workloads);
    snapshot_hub_free(n->hub);
    trackers_free(n->trackers);
    stat_names_free(n->stat_names);
    stat_window_free(n->window);
    overload_free(n->overload);
    identity_free(n->identity);
    ejections_free(r->ejections);
    evidence_free(n->evidence);
    suspect_hints_free(r->suspect_hints);
    h1_pool_free(r->h1);
    if (r->lock_fd >= 0)
        gs_fd_close(r->lock_fd);
    gs_free(r);
}

static void
report_started(struct running *r, uint32_t workers)
{
    struct node *n = &r->node;
    const struct config *c = n->config;
    char outbound[GS_ADDR_TEXT] = "off", inbound[GS_ADDR_TEXT] = "off";
    struct gs_addr a = listeners_get(&r->listeners, LISTENER_ADMIN_TCP)->addr;
    struct gs_addr o;

    if (n->proxy) {
        o = proxy_outbound_addr(n->proxy, 0);
        if (config_has_proxy_port(c))
            (void)gs_addr_text(&o, outbound);
        o = proxy_inbound_addr(n->proxy);
        (void)gs_addr_text(&o, inbound);
    }
    LOG_INFO("node.started",
             "node=%s id=%s outbound=%s inbound=%s admin=%s socket=%s gossip=%s workers=%u "
             "services=%zu",
             c->node, GS_ID_TEXT_OF(&n->id), outbound, inbound, GS_ADDR_TEXT_OF(&a),
             c->admin.socket, GS_ADDR_TEXT_OF(&n->gossip_addr), workers,
             n->workloads->table->services.count);
    if (gs_fsm_is(&n->phase, NODE_READY))
        report_ready(n);
}

static void
warn_identity_off(const struct config *c)
{
    if (c->identity.mode == CONFIG_IDENTITY_OFF)
        LOG_WARN(
            "identity.off",
            "inbound=%s why=\"requests between nodes are neither authenticated nor encrypted\"",
            GS_ADDR_TEXT_OF(&c->proxy.inbound));
}

static void
allow_faults(struct running *r)
{
    r->node.faults = gs_zalloc(sizeof(struct faults));
    LOG_WARN(
        "faults.allowed",
        "node=%s why=\"--allow-faults: any user of the admin socket can disconnect this node\"",
        r->node.config->node);
}

static struct recorder_state
recorder_state(void *arg)
{
    static const enum recorder_role roles[] = { [NODE_ACTIVE] = RECORDER_OWNER,
                                                [NODE_PAUSED] = RECORDER_WAITING,
                                                [NODE_RETIRED] = RECORDER_RETIRED };
    const struct node *n = arg;

    return (struct recorder_state){ roles[n->duty], n->old_processes > 0,
                                    (size_t)n->config->history.memory_mb << 20 };
}

static void
start_watching(struct running *r)
{
    struct node *n = &r->node;

    location_start(n->location);
    n->health = node_services_watch(n, r->h1);
    gs_loop_arm(n->loop, &r->sample, STAT_SAMPLE_MS);
    n->window = stat_window_new(n->proxy);
    n->recorder = recorder_new(&(struct recorder_options){ .loop = n->loop,
                                                           .from = { n->stat_names, n->proxy },
                                                           .journal = n->journal,
                                                           .state_dir = n->config->state_dir,
                                                           .state = recorder_state,
                                                           .arg = n,
                                                           .save = features_save,
                                                           .load = features_load });
    features_create(n, FEATURE_RUNNING);
}

static struct running *
running_new(struct config *c, const struct node_run_options *o)
{
    struct running *r = gs_zalloc(sizeof(*r));

    r->lock_fd = -1;
    r->options = o;
    r->node.duty = NODE_PAUSED;
    if (o->sockets) {
        r->listeners = *o->sockets;
        *o->sockets = (struct listeners){ NULL };
    }
    r->takeover = takeover_new(r);
    r->node.on_takeover = takeover_serve;
    r->node.on_close_instance = takeover_close_instance;
    r->node.pass_record = takeover_pass_record;
    r->node.pass_to_older = takeover_pass_to_older;
    r->node.notify = o->notify;
    r->node.buffer_mb = o->buffer_mb;
    r->node.has_parent = o->has_parent;
    r->node.listeners = &r->listeners;
    r->node.features.list = o->features;
    r->config = c;
    r->node.config = c;
    r->node.reload = node_reload_new(r, o->source);
    r->node.loop = gs_loop_new("control", gs_rng_seed_from_system());
    r->node.loop->times_turns = true;
    r->node.started_ms = r->node.loop->now_ms;
    r->node.log = log_level_new(r->node.loop, c->log.level);
    gs_fsm_init(&r->node.phase, &phase_def, NODE_NOT_READY);
    gs_list_init(&r->node.edits);
    gs_list_init(&r->node.peers.confirming);
    gs_list_init(&r->node.peers.reading);
    gs_list_init(&r->node.confirms);
    gs_list_init(&r->node.instance_watches);
    r->node.on_flushed = confirm_answer;
    r->node.peers.loop = r->node.loop;
    r->node.journal = journal_new();
    r->h1 = h1_pool_new();
    gs_timer_init(&r->sample, on_sample);
    node_stop_init(r);
    features_create(&r->node, FEATURE_HAS_LOOP);
    return r;
}

/* The fewest file descriptors that a node needs. They cover its loops, listeners and state files,
 * and a few connections. */
#define DESCRIPTORS_MIN(workers) (56 + 11 * (workers))

/* Ends a start that has failed. It closes the parts that were already started, because their
 * handles must be removed from the loop before the loop is freed. */
void
running_fail(struct running *r, const char *why)
{
    (void)gs_refuse(&r->failure, GS_E_INVALID, "%s", why);
    features_stop(&r->node);
    identity_close(r->node.identity);
    ejections_close(r->ejections);
    evidence_close(r->node.evidence);
    suspect_hints_close(r->suspect_hints);
    if (r->node.records)
        node_records_stop(r->node.records);
    if (r->admin)
        admin_close(r->admin, (void (*)(void *))gs_loop_stop, r->node.loop);
    else
        gs_loop_stop(r->node.loop);
}

gs_err
running_go(struct running *r, const struct handed_state *handed, struct gs_why *why)
{
    const struct node_run_options *o = r->options;
    bool serves = r->config->proxy.mode == CONFIG_PROXY_ON;
    uint32_t workers = serves ? o->workers : 1;
    gs_err e;

    if ((e = start_store(r, workers, handed, why)) != GS_E_OK ||
        (e = listeners_finish(&r->listeners, workers, why)) != GS_E_OK)
        return e;
    start_admin(r);
    admin_pause(r->admin, NULL, NULL);
    if (serves && (e = start_proxy(r, handed, why)) != GS_E_OK)
        return e;
    if (o->faults)
        allow_faults(r);
    start_gossip(r, o->one_thread);
    /* Publish now, because the first peer must get this node's services in its first exchange. */
    if (!handed)
        (void)node_records_flush(r->node.records);
    identity_start(r->node.identity);
    /* Save the new boot number. Gossip need not wait for that write, because the next boot number
     * will be higher even if this one is lost. Boot numbers come from the clock, and if the clock
     * was set back, peers report the number that they last saw. */
    persist_save(r->node.persist, NULL);
    start_watching(r);
    if (handed)
        node_reload_taken_over(r->node.reload, &handed->former);
    return GS_E_OK;
}

void
running_commit(struct running *r, enum supervisor_state state)
{
    watchdog_serve(r->node.notify);
    r->term = gs_signal_watch(r->node.loop, SIGTERM, node_stop_on_signal, r);
    r->interrupt = gs_signal_watch(r->node.loop, SIGINT, node_stop_on_signal, r);
    r->hangup = gs_signal_watch(r->node.loop, SIGHUP, takeover_reload, r->takeover);
    open_gossip(r);
    r->node.duty = NODE_ACTIVE;
    journal_add(r->node.journal, gs_clock_wall_ms(), GS_LOG_DEBUG, "process.started", NULL, 0);
    recorder_resume(r->node.recorder);
    admin_resume(r->admin);
    features_start(&r->node);
    if (r->node.proxy)
        proxy_accept(r->node.proxy,
                     state == SUPERVISOR_RUNNING ? PROXY_ACCEPT_ALL : PROXY_ACCEPT_NODES);
    gs_file_lock_note(r->lock_fd, r->config->admin.socket);
    registry_start(r->node.registry);
    host_names_start(r->node.workloads->host_names);
    served_start(r->node.workloads->served);
    listeners_commit(&r->listeners, r->node.notify);
    supervisor_start(&r->supervisor, &r->node, state);
    report_started(r, r->node.proxy ? r->options->workers : 0);
    if (r->node.proxy)
        warn_identity_off(r->config);
    if (r->options->started)
        r->options->started(r->options->arg);
}

static gs_err
start_alone(struct running *r, struct gs_why *why)
{
    gs_err e;

    /* If state_dir does not exist yet, another user could create it between the check and the open
     * below. So running_prepare() checks it again. */
    if ((e = node_dir_check(r->config->state_dir, why)) == GS_E_DENIED ||
        (e = node_dir_open(r->config->state_dir, &r->lock_fd, why)) != GS_E_OK)
        return e;
    if (r->options->locked)
        r->options->locked(r->options->arg);
    if ((e = running_prepare(r, why)) == GS_E_OK &&
        (e = listeners_bind(&r->listeners, r->config, why)) == GS_E_OK &&
        (e = running_go(r, NULL, why)) == GS_E_OK)
        running_commit(r, SUPERVISOR_STARTING);
    return e;
}

gs_err
running_start(struct config *c, const struct node_run_options *o, struct running **out,
              struct gs_why *why)
{
    struct running *r = running_new(c, o);
    gs_err e = o->take_over ? takeover_ask(r->takeover, why) : GS_E_NOT_FOUND;

    if (e == GS_E_NOT_FOUND)
        e = start_alone(r, why);
    if (e == GS_E_OK) {
        *out = r;
        return e;
    }
    running_fail(r, why->text);
    gs_loop_run(r->node.loop);
    running_free(r);
    return e;
}

gs_err
node_run(struct config *c, const struct node_run_options *o, struct gs_why *why)
{
    struct running *r;
    gs_err e = listeners_raise_limit(DESCRIPTORS_MIN(o->workers), why);
    bool again = e == GS_E_OK && (e = features_before_start(o->features, c, why)) == GS_E_OK;

    while (again && (e = running_start(c, o, &r, why)) == GS_E_OK) {
        gs_loop_run(r->node.loop);
        if (r->failure.text[0])
            e = gs_refuse(why, GS_E_INVALID, "%s", r->failure.text);
        else if (r->node.duty != NODE_RETIRED)
            LOG_INFO("node.stopped", "node=%s", c->node);
        /* With a parent, the process exits instead, and the parent starts a new one. */
        again = r->stop.again && !o->has_parent;
        running_free(r);
    }
    return e;
}
