/* node_stop.c - stops a node. Start reading at begin(). The steps are:
 *
 *     1. Publish the node's services as draining.
 *     2. Wait until all nodes have applied that change, but at most ANNOUNCE_MS. A node that leaves
 *        then lets another one copy what it has stored.
 *     3. Drain the proxy. After its last request, the features hand their counts to other nodes.
 *     4. Only if the node leaves the mesh: withdraw its records, and announce the state LEFT.
 *     5. Save mesh.state and the history, and close the admin API.
 *     6. Only after SIGTERM: announce that the node restarts.
 *     7. Stop gossip, the health checks and the loop.
 *
 * The proxy accepts requests until step 3, so that other nodes have time to switch to other
 * instances. The restart is announced last, because other nodes wait only a short time for the node
 * to return.
 *
 * If no other node has taken its counts, a node does not leave, but stops as after SIGTERM. Its
 * records then stay in the mesh, and the operator can start it again to deliver the rest. */
#include <inttypes.h>
#include <signal.h>
#include <unistd.h>

#include <gossamer/base/log.h>
#include <gossamer/base/log_queue.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/work.h>

#include "mesh/node/api/confirm.h"
#include "mesh/node/api/server.h"
#include "mesh/node/instances/announce.h"
#include "mesh/model/config/config.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/suspect_hints.h"
#include "mesh/node/ejections.h"
#include "mesh/node/evidence.h"
#include "mesh/node/history/traces.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/instances/instances.h"
#include "mesh/node/location.h"
#include "mesh/node/host/log_level.h"
#include "mesh/node/peers/peer_query.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/dataplane.h"
#include "mesh/node/reload.h"
#include "mesh/node/running.h"
#include "mesh/node/host/crashes.h"
#include "mesh/node/host/notify.h"
#include "mesh/node/host/watchdog.h"
#include "mesh/node/instances/services.h"
#include "mesh/node/node_run.h"
#include "mesh/node/takeover/takeover.h"

#define NOTICE_POLL_MS 20
/* How long requests get to finish when the node restarts itself with a new id, or stops because of
 * an error. The time is short, because new connections wait meanwhile. */
#define AGAIN_DRAIN_MS 1000
/* The time that the news of META_HOLDS_COUNTS gets to reach other nodes. */
#define HOLDS_SPREAD_MS 300
/* The time that a stop may take in addition to timeouts.drain. */
#define STOP_MARGIN_MS 15000

static const char *const stop_names[] = { "NOT",     "ANNOUNCING", "DRAINING", "LEAVING", "SAVING",
                                          "CLOSING", "RESTARTING", "ENDING",   "ENDED" };
static const uint32_t stop_moves[] = {
    [STOP_NOT] = GS_FSM_BIT(STOP_ANNOUNCING) | GS_FSM_BIT(STOP_DRAINING),
    [STOP_ANNOUNCING] = GS_FSM_BIT(STOP_DRAINING),
    [STOP_DRAINING] = GS_FSM_BIT(STOP_LEAVING) | GS_FSM_BIT(STOP_SAVING) | GS_FSM_BIT(STOP_CLOSING),
    [STOP_LEAVING] = GS_FSM_BIT(STOP_SAVING),
    [STOP_SAVING] = GS_FSM_BIT(STOP_CLOSING),
    [STOP_CLOSING] = GS_FSM_BIT(STOP_RESTARTING) | GS_FSM_BIT(STOP_ENDING),
    [STOP_RESTARTING] = GS_FSM_BIT(STOP_ENDING),
    [STOP_ENDING] = GS_FSM_BIT(STOP_ENDED),
    [STOP_ENDED] = 0,
};
static const struct gs_fsm_def stop_def = { "stop", stop_names, stop_moves, GS_COUNT(stop_names) };

/* ---- the end ---- */

static void
on_health_closed(void *arg)
{
    struct running *r = arg;

    gs_fsm_move(&r->stop.fsm, STOP_ENDED);
    r->node.health = NULL;
    gs_signal_close(r->term);
    gs_signal_close(r->interrupt);
    gs_signal_close(r->hangup);
    gs_loop_stop(r->node.loop);
}

static void
on_gossip_stopped(void *arg)
{
    struct running *r = arg;

    node_records_stop(r->node.records);
    log_level_stop(r->node.log);
    gs_loop_disarm(r->node.loop, &r->sample);
    health_close(r->node.health, on_health_closed);
}

static void
end(struct running *r)
{
    gs_fsm_move(&r->stop.fsm, STOP_ENDING);
    r->stopped = r->node.peers.gossip;
    r->node.peers.gossip = NULL; /* nothing may call the gossip thread from now on */
    gossip_loop_stop(r->stopped, on_gossip_stopped, r);
}

/* ---- announcing the leave or the restart ---- */

static void
check_notice(struct gossip_call *c, struct gossip *g, uint64_t now_ms GS_UNUSED,
             uint64_t wall_ms GS_UNUSED)
{
    struct running *r = GS_CONTAINER(c, struct running, stop.notice);

    r->stop.notice_received = r->stop.leaving ? gossip_has_left(g) : gossip_restart_announced(g);
}

static void
send_notice(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    struct running *r = GS_CONTAINER(c, struct running, stop.notice);

    if (r->stop.leaving)
        gossip_leave(g, now_ms);
    else
        gossip_restart(g, now_ms);
    check_notice(c, g, now_ms, wall_ms);
}

static void save(struct running *r);

static void
on_notice(struct gossip_call *c)
{
    struct running *r = GS_CONTAINER(c, struct running, stop.notice);
    struct node_stop *s = &r->stop;

    if (!s->notice_received) {
        gs_loop_arm(r->node.loop, &s->notice_timer, NOTICE_POLL_MS);
    } else if (s->leaving) {
        if (s->on_left)
            s->on_left(s->on_left_arg, true);
        save(r);
    } else {
        end(r);
    }
}

static void
poll_notice(struct gs_timer *t)
{
    struct running *r = GS_CONTAINER(t, struct running, stop.notice_timer);

    r->stop.notice.run = check_notice;
    gossip_loop_call(r->node.peers.gossip, &r->stop.notice);
}

static void
announce_stop(struct running *r)
{
    model_set_published(r->node.model, false); /* services are no longer published */
    r->stop.notice = (struct gossip_call){ .run = send_notice, .done = on_notice };
    gossip_loop_call(r->node.peers.gossip, &r->stop.notice);
}

/* ---- state and admin ---- */

/* Gossip is stopped only after the admin API has closed, because the API's last requests may need
 * it. */
static void
on_admin_closed(void *arg)
{
    struct running *r = arg;

    r->admin = NULL;
    if (r->stop.leaving || r->node.duty == NODE_RETIRED) {
        end(r);
        return;
    }
    gs_fsm_move(&r->stop.fsm, STOP_RESTARTING);
    announce_stop(r);
}

static void
on_history_saved(void *arg)
{
    struct running *r = arg;

    admin_close(r->admin, on_admin_closed, r);
}

static void
on_saved(void *arg)
{
    struct running *r = arg;

    gs_fsm_move(&r->stop.fsm, STOP_CLOSING);
    recorder_close(r->node.recorder, on_history_saved, r);
}

static void
save(struct running *r)
{
    gs_fsm_move(&r->stop.fsm, STOP_SAVING);
    persist_drain(r->node.persist, on_saved, r);
}

/* ---- requests ---- */

static void
on_all_drained(struct running *r)
{
    LOG_INFO(r->node.duty == NODE_RETIRED ? "takeover.drained" : "node.drained",
             "node=%s refused=%" PRIu64 " ms=%" PRIu64, r->node.config->node,
             node_proxy_refused(r->proxy) - r->stop.refused_before,
             r->node.loop->now_ms - r->stop.begun_ms);
    gs_loop_disarm(r->node.loop, &r->stop.cut);
    peer_queries_close(r->node.peers.calls);
    identity_close(r->node.identity);
    ejections_close(r->ejections);
    evidence_close(r->node.evidence);
    suspect_hints_close(r->suspect_hints);
    if (r->node.duty == NODE_RETIRED) {
        on_saved(r);
    } else if (r->stop.leaving) {
        gs_fsm_move(&r->stop.fsm, STOP_LEAVING);
        announce_stop(r);
    } else {
        save(r);
    }
}

static void
on_spread(struct gs_timer *t)
{
    on_all_drained(GS_CONTAINER(t, struct running, stop.spread));
}

static void
announce_held_counts(struct running *r)
{
    struct node_stop *s = &r->stop;

    if (s->leaving && roster_have_all_left(r->node.peers.members))
        LOG_WARN("node.not_left",
                 "node=%s why=\"it was the last node of its mesh\" hint=\"to keep the totals of "
                 "cost, back up %s/costs\"",
                 r->node.config->node, r->node.config->state_dir);
    else if (s->leaving)
        LOG_WARN("node.not_left",
                 "node=%s why=\"no full node has taken its totals of cost\" hint=\"start it again "
                 "when one is up, and keep %s until then\"",
                 r->node.config->node, r->node.config->state_dir);
    if (s->on_left)
        s->on_left(s->on_left_arg, false);
    s->leaving = false;
    node_publish_meta(&r->node);
}

/* Called when the older processes that this one has replaced are gone. Until then they still send
 * reports to the features, so the features' on_drained() must not be called earlier. */
static void
on_old_processes_gone(struct running *r)
{
    uint64_t spread_ms = r->node.duty == NODE_RETIRED ? 0 : features_on_drained(&r->node);
    bool is_held = r->node.duty != NODE_RETIRED && r->node.features.holds_counts;

    if (is_held)
        announce_held_counts(r);
    if (is_held && roster_any_alive(r->node.peers.members))
        gs_loop_arm(r->node.loop, &r->stop.spread, HOLDS_SPREAD_MS);
    else if (r->stop.leaving && spread_ms > 0)
        gs_loop_arm(r->node.loop, &r->stop.spread, spread_ms);
    else
        on_all_drained(r);
}

/* The next step of the stop is to wait until the older processes that this one has replaced are
 * gone. If this process exited first, a service manager would kill them. */
static void
on_traces_sent(void *arg)
{
    struct running *r = arg;

    /* In a retired process, the features send their last reports now, while the link to the new
     * process is still open. */
    if (r->node.duty == NODE_RETIRED)
        (void)features_on_drained(&r->node);
    takeover_close(r->takeover, on_old_processes_gone);
}

static void
on_drained(void *arg)
{
    struct running *r = arg;

    traces_close(r->node.traces, on_traces_sent, r);
}

static void
on_hand_over(void *arg, int fd, const char *tunnel)
{
    takeover_pass(((struct running *)arg)->takeover, fd, tunnel);
}

static void
on_idle(void *arg)
{
    features_hand_over(&((struct running *)arg)->node);
}

static void
drain(struct running *r)
{
    struct proxy_drain_events events = { r->node.loop, on_drained, on_hand_over, r };
    struct listeners *kept = r->stop.again ? r->options->sockets : NULL;
    enum proxy_end how = PROXY_CLOSE;

    if (r->node.duty == NODE_RETIRED)
        how = PROXY_RETIRE;
    else if (kept || listeners_are_stored(&r->listeners))
        how = PROXY_RELEASE;
    events.idle = how == PROXY_RETIRE ? NULL : on_idle;
    gs_fsm_move(&r->stop.fsm, STOP_DRAINING);
    listeners_close(&r->listeners, kept);
    node_proxy_drain(&r->node, how, &events);
}

static void
on_may_leave(struct node *n)
{
    if (gs_fsm_is(&running_of(n)->stop.fsm, STOP_ANNOUNCING)) /* else force_stop() has gone on */
        drain(running_of(n));
}

static void
on_announced(void *arg)
{
    struct running *r = arg;

    LOG_INFO("node.announced", "node=%s asked=%zu confirmed=%zu ms=%" PRIu64, r->node.config->node,
             announce_asked(r->stop.announce), announce_confirmed(r->stop.announce),
             r->node.loop->now_ms - r->stop.begun_ms);
    announce_free(r->stop.announce);
    r->stop.announce = NULL;
    if (r->stop.leaving)
        features_before_leave(&r->node, on_may_leave);
    else
        drain(r);
}

static void
stop_watching(struct running *r)
{
    struct node *n = &r->node;

    r->stop.begun_ms = n->loop->now_ms;
    r->stop.refused_before = node_proxy_refused(r->proxy);
    supervisor_stop(&r->supervisor);
    features_stop(n);
    location_stop(n->location);
    collisions_stop(n);
    node_reload_stop(n->reload);
    node_instances_stop(n);
    confirm_answer(n); /* responds to the nodes that wait for a confirmation */
}

static void
begin(struct running *r)
{
    struct node *n = &r->node;

    takeover_stop(r->takeover);
    r->stop.leaving = r->stop.leaving ||
                      (n->config->gossip.leave_on_stop && !r->stop.again && !n->collisions.id_lost);
    gs_fsm_move(&n->phase, NODE_DRAINING); /* /ready reports this */
    gs_fsm_move(&r->stop.fsm, STOP_ANNOUNCING);
    if (!r->stop.again)
        notify_send(n->notify,
                    "STOPPING=1\nSTATUS=draining: waiting for requests in "
                    "flight\nEXTEND_TIMEOUT_USEC=%" PRIu64,
                    (n->config->timeouts.drain_ms + STOP_MARGIN_MS) * 1000);
    stop_watching(r);
    model_set_draining(n->model);
    /* If this node has turned out to be a clone, with the same id as another node, it is already
     * out of the mesh. Other nodes would ignore its announcement, so drain at once. */
    if (n->collisions.id_lost) {
        drain(r);
        return;
    }
    r->stop.announce =
        announce_start(n, &(struct announce_options){ "drain", ANNOUNCE_ROUTED, on_announced, r });
}

/* ---- public ---- */

void
node_leave(struct node *n, void (*left)(void *arg, bool has_left), void *arg)
{
    struct running *r = running_of(n);

    LOG_INFO("node.leaving", "node=%s", n->config->node);
    r->stop.leaving = true;
    r->stop.on_left = left;
    r->stop.on_left_arg = arg;
    begin(r);
}

void
node_stop_within(struct running *r, uint64_t limit_ms)
{
    struct gs_timer *cut = &r->stop.cut;

    if (limit_ms > 0 && (!gs_timer_armed(cut) || r->node.loop->now_ms + limit_ms < cut->due_ms))
        gs_loop_arm(r->node.loop, cut, limit_ms);
}

void
node_stop_retire(struct running *r)
{
    struct node *n = &r->node;

    n->duty = NODE_RETIRED;
    watchdog_serve(NULL);
    recorder_resume(n->recorder);
    stop_watching(r);
    node_services_unwatch(n);
    identity_retire(n->identity);
    model_set_published(n->model, false);
    admin_release(r->admin);
    listeners_keep_paths(&r->listeners);
    gs_fd_close(r->lock_fd);
    r->lock_fd = -1;
    drain(r);
}

void
node_stop_limit(struct running *r)
{
    node_proxy_escalate(&r->node, PROXY_RELEASE);
}

static void
cut_requests(struct running *r)
{
    if (gs_fsm_is(&r->stop.fsm, STOP_DRAINING))
        node_proxy_escalate(&r->node, PROXY_ABORT);
    /* A retired process keeps its links to other processes, because it may still be passing
     * connections on. */
    if (r->node.duty != NODE_RETIRED)
        takeover_abort(r->takeover);
}

static void
on_cut(struct gs_timer *t)
{
    cut_requests(GS_CONTAINER(t, struct running, stop.cut));
}

void
node_start_again(struct node *n)
{
    struct running *r = running_of(n);

    LOG_WARN("node.restarting", "node=%s why=\"it needs a new id\"", n->config->node);
    r->stop.again = true;
    gs_loop_arm(n->loop, &r->stop.cut, AGAIN_DRAIN_MS);
    begin(r);
}

void
node_give_up(struct node *n, const char *why)
{
    struct running *r = running_of(n);

    (void)gs_refuse(&r->failure, GS_E_INVALID, "%s", why);
    gs_loop_arm(n->loop, &r->stop.cut, AGAIN_DRAIN_MS);
    begin(r);
}

/* Abort the remaining requests. The state is still saved. */
static void
force_stop(struct running *r, int signum)
{
    LOG_WARN("node.hurried", "signal=%d why=\"requests in flight are aborted\"", signum);
    if (gs_fsm_is(&r->stop.fsm, STOP_ANNOUNCING)) {
        announce_free(r->stop.announce);
        r->stop.announce = NULL;
        drain(r);
    }
    cut_requests(r);
    peer_queries_close(r->node.peers.calls);
}

void
node_stop_on_signal(void *arg, int signum)
{
    struct running *r = arg;

    r->stop.signals++;
    r->stop.again = false;
    if (r->stop.signals == 1 && gs_fsm_is(&r->stop.fsm, STOP_NOT)) {
        LOG_INFO("node.draining", "signal=%d", signum);
        begin(r);
    } else if (r->stop.signals == 1 && r->node.duty == NODE_RETIRED) {
        node_stop_limit(r);
    } else if (r->stop.signals == 2) {
        force_stop(r, signum);
    } else if (r->stop.signals > 2) {
        LOG_WARN("node.stopped", "signal=%d why=\"third signal to stop\"", signum);
        gs_log_queue_flush();
        crashes_close();
        _exit(1);
    }
}

void
node_stop_init(struct running *r)
{
    gs_fsm_init(&r->stop.fsm, &stop_def, STOP_NOT);
    gs_timer_init(&r->stop.notice_timer, poll_notice);
    gs_timer_init(&r->stop.cut, on_cut);
    gs_timer_init(&r->stop.spread, on_spread);
}
