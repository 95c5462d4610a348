/* old.c - the side of a take-over that runs in the process being replaced. It passes its sockets to
 * the new process, pauses gossip, saves its state, and retires when the new process is ready. Its
 * workers serve requests all the time. Until READY arrives, old_fail() can undo every step. parts.h
 * has its states. */
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/services.h>
#include <gossamer/snapshot.h>

#include "mesh/node/history/recorder.h"
#include "mesh/node/api/server.h"
#include "mesh/node/instances/host_names.h"
#include "mesh/node/dataplane.h"
#include "mesh/node/external.h"
#include "mesh/node/node_run.h"
#include "mesh/node/reload.h"
#include "mesh/node/takeover/parts.h"

/* How long the old process waits for MESSAGE_PREPARED. This is longer than the new process waits
 * for its certificate. */
#define PREPARE_MS 15000
#define QUIET_MS 2000
/* How long a take-over may take to save the state. Gossip is paused meanwhile, so this must be
 * below RESTART_GRACE_MS, the time for which a restarting node is not suspected. */
#define SAVE_MS 4000
#define READY_MS 3000
#define READY_MAX_MS 20000
/* How fast a busy machine loads mesh.state if the policy consists of regular expressions. */
#define LOAD_BYTES_PER_MS 50
#define HISTORY_WAIT_MS 1000
#define POLL_MS 10
#define HOLDER_POLL_MS 100
/* When a retired process sends its first MESSAGE_REPORT. Most retired processes have exited by
 * then. */
#define FIRST_REPORT_MS 500

/* ---- going on after a failure ---- */

static void
run_resume(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms GS_UNUSED)
{
    struct takeover *t = GS_CONTAINER(c, struct takeover, resume);

    gossip_loop_pause(t->gossip); /* in case the take-over failed before gossip was paused */
    gossip_resume(g, now_ms, gs_rng_seed_from_system());
    gossip_loop_resume(t->gossip, &t->sockets);
    t->sockets.udp = t->sockets.tcp = -1;
}

static void
on_resumed(struct gossip_call *c)
{
    takeover_enter(GS_CONTAINER(c, struct takeover, resume), TAKEOVER_IDLE, 0);
}

/* Resumes gossip and saving after a failed take-over. The state files are saved again, because the
 * new process may have overwritten them. */
static void
resume(struct takeover *t)
{
    struct node *n = t->node;

    takeover_enter(t, TAKEOVER_RESUMING, 0);
    t->resume = (struct gossip_call){ .run = run_resume, .done = on_resumed };
    gossip_loop_call(t->gossip, &t->resume);
    n->duty = NODE_ACTIVE;
    identity_save(n->identity);
    persist_resume(n->persist);
    GS_LIST_EACH_ENTRY(struct link, l, &t->links, in_all) {
        if (l->follow_fd >= 0)
            gs_fd_close(l->follow_fd);
        l->follow_fd = -1;
    }
}

static void
go_on(struct takeover *t, const char *why)
{
    link_close(t->other);
    admin_resume(t->running->admin);
    if (t->fsm.state >= TAKEOVER_PAUSING) {
        resume(t);
    } else {
        gossip_sockets_close(&t->sockets);
        takeover_enter(t, TAKEOVER_IDLE, 0);
    }
    node_reload_not_taken_over(t->node->reload, gs_slice_str(why));
}

void
old_fail(struct takeover *t, const char *why)
{
    if (gs_fsm_is(&t->fsm, TAKEOVER_WAITING))
        gs_channel_kill_peer(t->other->channel);
    link_send(t->other, &(struct message){ MESSAGE_FAILED, .text = why }, -1);
    go_on(t, why);
}

/* ---- READY ---- */

static void
retire(struct takeover *t, uint64_t limit_ms)
{
    int pid = gs_channel_peer_pid(t->other->channel);

    takeover_enter(t, TAKEOVER_RETIRED, 0);
    gossip_sockets_close(&t->sockets);
    notify_send(t->node->notify, "MAINPID=%d", pid);
    link_send(t->other, &(struct message){ MESSAGE_DONE }, -1);
    if (t->reload_ms != 0)
        link_send(t->other, &(struct message){ MESSAGE_RELOAD, .reload_ms = t->reload_ms }, -1);
    t->other->ops = &newer_ops;
    GS_LIST_EACH_ENTRY(struct link, l, &t->links, in_all) {
        if (l->to_older)
            link_send(l, &(struct message){ MESSAGE_FOLLOW, .limit_ms = limit_ms }, l->follow_fd);
        l->follow_fd = -1;
    }
    LOG_INFO("node.retired", "node=%s new_pid=%d", t->node->config->node, pid);
    gs_loop_arm(t->node->loop, &t->report, FIRST_REPORT_MS);
    node_stop_within(t->running, limit_ms);
    gs_list_push_back(&t->node->instance_watches, &t->use.link);
    t->use.use_changed(&t->use);
    node_stop_retire(t->running);
}

/* ---- GO ---- */

static int
compare_ejections(const void *left, const void *right)
{
    const struct handed_ejection *a = left, *b = right;

    return GS_CMP(a->endpoint, b->endpoint);
}

static void
list_ejections(const struct node *n, struct gs_arena *arena, struct handed_state *s)
{
    const struct snapshot *root = snapshot_current(n->hub);

    s->ejections.items = gs_arena_alloc(arena, TRACKERS_MAX * sizeof(struct handed_ejection));
    SNAPSHOT_EACH_ENDPOINT(service, endpoint, root) {
        uint32_t tracker = endpoint->tracker;
        uint64_t ejection = trackers_at(n->trackers, tracker)->ejection;

        if (ejection != 0 && s->ejections.count < TRACKERS_MAX)
            s->ejections.items[s->ejections.count++] =
                (struct handed_ejection){ trackers_evidence(n->trackers, tracker)->id,
                                          ejection_until_ms(ejection),
                                          trackers_at(n->trackers, tracker)->ejections };
    }
    qsort(s->ejections.items, s->ejections.count, sizeof(struct handed_ejection),
          compare_ejections);
}

/* Processes that retired in earlier take-overs need a link to the new process. For each, we make a
 * socket pair, and send one end to the new process now. The older process gets the other end only
 * after READY. It misses no change, because the changes wait in the socket until then. */
static gs_err
connect_older(struct takeover *t, struct gs_why *why)
{
    GS_LIST_EACH_ENTRY(struct link, l, &t->links, in_all) {
        int ends[2];

        if (!l->to_older)
            continue;
        if (gs_socket_pair(ends, why) != GS_E_OK)
            return GS_E_IO;
        l->follow_fd = ends[0];
        link_send(t->other, &(struct message){ MESSAGE_OLDER }, ends[1]);
    }
    return GS_E_OK;
}

/* Returns how long to wait for READY. That grows with the size of mesh.state, because the new
 * process must compile all policy first. */
static uint64_t
ready_limit_ms(const struct node *n, struct gs_arena *arena)
{
    uint64_t bytes = gs_file_bytes(gs_arena_printf(arena, "%s/mesh.state", n->config->state_dir));
    uint64_t load_ms = bytes / LOAD_BYTES_PER_MS;

    return GS_MIN(GS_MAX(load_ms, READY_MS), READY_MAX_MS);
}

static void
list_names(const struct node *node, struct gs_arena *a, struct handed_state *out)
{
    const struct model *m = node->model;
    struct host_addresses answer;
    struct handed_name n;
    size_t count = 0, bytes = 0;

    while (model_name_at(m, count, &n.addrs, &n.count))
        count++;
    out->names.items = gs_arena_alloc(a, (count + HOST_NAMES_MAX) * sizeof(n));
    out->names.count = 0;
    /* Stop early if there are too many names, because GO must fit into one message. */
    for (size_t i = 0; i < count && bytes < CHANNEL_BYTES_MAX / 8; i++) {
        n.host = model_name_at(m, i, &n.addrs, &n.count);
        out->names.items[out->names.count++] = n;
        bytes += strlen(n.host) + (n.count + 1) * sizeof(*n.addrs);
    }
    /* The names of instances come last. If a name is in both lists, their answer is the newer. */
    for (size_t i = 0; i < HOST_NAMES_MAX; i++) {
        if (!(n.host = host_names_at(node->workloads->host_names, i, &answer)))
            break;
        out->names.items[out->names.count++] =
            (struct handed_name){ .host = n.host, .addrs = answer.items, .count = answer.count };
    }
}

static void
on_saved(void *arg)
{
    struct takeover *t = arg;
    struct message m = { MESSAGE_GO, .go = t->state };
    const char *error = persist_error(t->node->persist);
    GS_ARENA_LOCAL(arena, 1024);
    GS_BUF_LOCAL(learned, CHANNEL_BYTES_MAX / 2);
    struct gs_why why;

    if (!error && t->node->identity->save_error.text[0])
        error = t->node->identity->save_error.text;
    if (error || connect_older(t, &why) != GS_E_OK) {
        old_fail(t, error ? error : why.text);
        return;
    }
    m.go.former = node_services_export(t->node, &arena);
    list_ejections(t->node, &arena, &m.go);
    list_names(t->node, &arena, &m.go);
    m.go.identity.sending = t->node->identity->keychain.sending;
    m.go.identity.level = t->node->identity->level;
    m.go.owners = t->node->workloads->owners;
    node_proxy_export(t->node, &learned);
    m.go.learned = gs_buf_slice(&learned);
    link_send(t->other, &m, -1);
    takeover_enter(t, TAKEOVER_WAITING, ready_limit_ms(t->node, &arena));
}

static void
on_identity(struct identity_watch *w)
{
    struct takeover *t = GS_CONTAINER(w, struct takeover, identity);
    struct identity *i = t->node->identity;

    if (i->saving)
        return;
    gs_list_remove(&w->link);
    identity_pause(i);
    persist_drain(t->node->persist, on_saved, t);
}

/* ---- pausing ---- */

static void
run_pause(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms GS_UNUSED)
{
    struct takeover *t = GS_CONTAINER(c, struct takeover, pause);
    GS_VEC(struct gossip_node) members = { NULL };
    struct gossip_node n;

    gossip_restart(g, now_ms);
    t->paused = gossip_restart_announced(g);
    if (!t->paused)
        return;
    gossip_loop_pause(t->gossip);
    for (size_t at = 0; gossip_next_node(g, &at, &n);) {
        /* The name and the metadata are not sent, because the new process reads them from
         * mesh.state. */
        n.name = n.meta = GS_SLICE("");
        *GS_VEC_PUSH(&members) = n;
    }
    gs_free(t->state.members.items);
    t->state = (struct handed_state){ gossip_self(g).boot,
                                      gossip_is_ready(g),
                                      { members.items, members.count } };
}

static void
on_paused(struct gossip_call *c)
{
    struct takeover *t = GS_CONTAINER(c, struct takeover, pause);

    if (!gs_fsm_is(&t->fsm, TAKEOVER_PAUSING))
        return;
    if (!t->paused) {
        gs_loop_arm(t->node->loop, &t->poll, POLL_MS);
        return;
    }
    takeover_enter(t, TAKEOVER_SAVING, SAVE_MS);
    t->identity.changed = on_identity;
    gs_list_push_back(&t->node->identity->watches, &t->identity.link);
    identity_save(t->node->identity);
}

static void
try_to_pause(struct takeover *t)
{
    if (recorder_is_saving(t->node->recorder) && t->node->loop->now_ms < t->history_until_ms) {
        /* The history is being saved, so check again later. Otherwise the new process would load
         * the history's files before they have the latest counts. */
        gs_loop_arm(t->node->loop, &t->poll, POLL_MS);
        return;
    }
    t->pause = (struct gossip_call){ .run = run_pause, .done = on_paused };
    gossip_loop_call(t->gossip, &t->pause);
}

static void
on_quiet(void *arg)
{
    struct takeover *t = arg;

    if (!gs_fsm_is(&t->fsm, TAKEOVER_QUIETING))
        return;
    t->node->duty = NODE_PAUSED;
    t->history_until_ms = t->node->loop->now_ms + HISTORY_WAIT_MS;
    takeover_enter(t, TAKEOVER_PAUSING, 0);
    try_to_pause(t);
}

static void
begin_quieting(struct takeover *t)
{
    takeover_enter(t, TAKEOVER_QUIETING, QUIET_MS);
    admin_pause(t->running->admin, on_quiet, t);
}

/* ---- waiting for holders ----
 *
 * Suppose that an operator moves a provider's key to holders, and updates all nodes at once, as
 * `helm upgrade` does. If this node handed over before the first holder is ready, its calls to that
 * provider would fail. So it goes on serving with its own key until then, or for HOLDER_WAIT_MS. */

static const struct config_external *
lost_service(const struct takeover *t)
{
    return external_find_lost(t->node, t->kept);
}

static void
check_holders(struct takeover *t)
{
    if (lost_service(t))
        gs_loop_arm(t->node->loop, &t->poll, HOLDER_POLL_MS);
    else
        begin_quieting(t);
}

static void
on_prepared(struct takeover *t, const char *kept)
{
    const struct config_external *lost;

    gs_free(t->kept);
    t->kept = gs_strdup(kept);
    takeover_enter(t, TAKEOVER_DELAYING, HOLDER_WAIT_MS);
    if ((lost = lost_service(t)))
        LOG_INFO("takeover.delayed",
                 "service=%s/%s why=\"the new configuration lacks this external service; waiting "
                 "up to %d s for a node that shares it\"",
                 lost->ns, lost->name, HOLDER_WAIT_MS / 1000);
    check_holders(t);
}

static void
give_up_on_holders(struct takeover *t)
{
    const struct config_external *lost = lost_service(t);

    if (lost)
        LOG_WARN("takeover.no_holder",
                 "service=%s/%s why=\"no node shares this external service; handing over without "
                 "it\"",
                 lost->ns, lost->name);
    begin_quieting(t);
}

/* ---- timers ---- */

void
old_on_poll(struct gs_timer *poll)
{
    struct takeover *t = GS_CONTAINER(poll, struct takeover, poll);

    if (gs_fsm_is(&t->fsm, TAKEOVER_DELAYING))
        check_holders(t);
    else
        try_to_pause(t);
}

void
old_on_deadline(struct takeover *t)
{
    if (gs_fsm_is(&t->fsm, TAKEOVER_DELAYING)) {
        give_up_on_holders(t);
    } else if (gs_fsm_is(&t->fsm, TAKEOVER_QUIETING) && gs_list_empty(&t->node->edits)) {
        on_quiet(t);
    } else if (gs_fsm_is(&t->fsm, TAKEOVER_GREETED) || gs_fsm_is(&t->fsm, TAKEOVER_WAITING)) {
        /* Kill the new process, because it holds our sockets and the lock of state_dir. */
        gs_channel_kill_peer(t->other->channel);
        old_fail(t, "the new process did not become ready in time, and was killed");
    } else {
        old_fail(t, "writing to state_dir takes too long; try again when the disk is less busy");
    }
}

/* ---- the connection ---- */

static void
on_message(struct link *l, const struct message *m, int *fd GS_UNUSED)
{
    struct takeover *t = l->of;

    if (m->type == MESSAGE_FAILED) {
        go_on(t, m->text);
    } else if (m->type == MESSAGE_PREPARED && gs_fsm_is(&t->fsm, TAKEOVER_GREETED)) {
        on_prepared(t, m->text);
    } else if (m->type == MESSAGE_READY && gs_fsm_is(&t->fsm, TAKEOVER_WAITING)) {
        retire(t, m->limit_ms);
    }
}

static void
on_ended(struct link *l, gs_err e)
{
    old_fail(l->of, e == GS_E_MALFORMED ? "the new process sent an invalid message"
                                        : "the new process has exited");
}

static const struct link_ops serving_ops = { on_message, on_ended };

static const char *
refusal(const struct takeover *t, const struct link *l)
{
    if (!gs_channel_peer_is_owner(l->channel))
        return "only root and the user of the running process may take over";
    if (t->running->options->has_parent && gs_channel_peer_uid(l->channel) == 0)
        return "this node captures pods; to replace it, run kubectl rollout restart on its "
               "DaemonSet";
    if (t->running->options->ends_container && gs_channel_peer_pid(l->channel) != 0)
        return "the container would end with the running process; take over from a new container "
               "that shares its network, state_dir and admin.socket";
    if (!gs_fsm_is(&t->fsm, TAKEOVER_IDLE))
        return "another take-over is in progress; try again";
    return gs_fsm_is(&t->running->stop.fsm, STOP_NOT) ? NULL : "the running process is stopping";
}

void
takeover_serve(struct node *n, int fd)
{
    struct running *r = running_of(n);
    struct takeover *t = r->takeover;
    struct link *l = link_new(t, fd, &serving_ops);
    struct message hello = { MESSAGE_HELLO,
                             .hello = { MESSAGE_VERSION, n->config->state_dir, *n->notify } };
    const char *why = refusal(t, l);

    if (why) {
        LOG_WARN("takeover.refused", "why=\"%s\"", why);
        link_send(l, &(struct message){ MESSAGE_FAILED, .text = why }, -1);
        link_close(l);
        return;
    }
    t->other = l;
    t->gossip = n->peers.gossip;
    takeover_enter(t, TAKEOVER_GREETED, PREPARE_MS);
    t->sockets.udp = gs_fd_dup(listeners_get(&r->listeners, LISTENER_GOSSIP_UDP)->fd);
    t->sockets.tcp = gs_fd_dup(listeners_get(&r->listeners, LISTENER_GOSSIP_TCP)->fd);
    if (t->sockets.udp < 0 || t->sockets.tcp < 0) {
        old_fail(t, "there are too many open files");
        return;
    }
    for (size_t i = 0; i < r->listeners.count; i++)
        link_send(l, &(struct message){ MESSAGE_LISTENER, .listener = r->listeners.items[i] },
                  gs_fd_dup(r->listeners.items[i].fd));
    link_send(l, &hello, gs_fd_dup(r->lock_fd));
}
