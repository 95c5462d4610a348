/* links.c - manages the connections ("links") between the processes of one node, and their use
 * after a take-over. A replaced ("retired") process keeps running until its requests have ended.
 * Meanwhile the newest process sends it each change of policy and keys. The retired process passes
 * on idle client connections, and reports what it still has in flight.
 *
 *     newest ── EVENT, KEYS, CLOSE, STOP ──▶ each retired one
 *            ◀── CONNECTION, EVENT, REPORT, OPEN, IN_USE, BYE ──
 *
 * A process closes a link only when it has read BYE, so no descriptor is lost in transit. */
#include <signal.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/proxy.h>
#include <gossamer/base/trim.h>

#include "mesh/node/dataplane.h"
#include "mesh/node/instances/instances.h"
#include "mesh/node/reload.h"
#include "mesh/node/takeover/parts.h"

#define GREETING "POST /api/v1/takeover HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n"
/* When this process stops, it closes its links to the node's other processes after timeouts.drain
 * plus this time at the latest. */
#define CLOSE_MS 2000
/* A process is assumed to have read its configuration at most this long before node.started_ms. So
 * it ignores a reload that is older than that. */
#define CONFIG_AGE_MS 1000
#define REPORT_MS 5000
#define TRIM_MAX_MS 600000

#define TO(state) GS_FSM_BIT(TAKEOVER_##state)
static const char *const state_names[] = { "IDLE",    "ASKING",  "PREPARING", "PREPARED",
                                           "STARTED", "GREETED", "DELAYING",  "QUIETING",
                                           "PAUSING", "SAVING",  "WAITING",   "RESUMING",
                                           "RETIRED" };
static const uint32_t state_moves[] = {
    [TAKEOVER_IDLE] = TO(ASKING) | TO(GREETED),
    [TAKEOVER_ASKING] = TO(PREPARING) | TO(IDLE),
    [TAKEOVER_PREPARING] = TO(PREPARED) | TO(IDLE),
    [TAKEOVER_PREPARED] = TO(STARTED) | TO(IDLE),
    [TAKEOVER_STARTED] = TO(IDLE),
    [TAKEOVER_GREETED] = TO(DELAYING) | TO(IDLE),
    [TAKEOVER_DELAYING] = TO(QUIETING) | TO(IDLE),
    [TAKEOVER_QUIETING] = TO(PAUSING) | TO(IDLE),
    [TAKEOVER_PAUSING] = TO(SAVING) | TO(RESUMING),
    [TAKEOVER_SAVING] = TO(WAITING) | TO(RESUMING),
    [TAKEOVER_WAITING] = TO(RETIRED) | TO(RESUMING),
    [TAKEOVER_RESUMING] = TO(IDLE),
    [TAKEOVER_RETIRED] = 0,
};
static const struct gs_fsm_def state_def = { "takeover", state_names, state_moves,
                                             TAKEOVER_STATES };

void
takeover_enter(struct takeover *t, enum takeover_state s, uint64_t limit_ms)
{
    gs_fsm_move(&t->fsm, s);
    gs_list_remove(&t->identity.link);
    gs_loop_disarm(t->node->loop, &t->poll);
    gs_loop_disarm(t->node->loop, &t->deadline);
    if (limit_ms > 0)
        gs_loop_arm(t->node->loop, &t->deadline, limit_ms);
}

static void
on_deadline(struct gs_timer *timer)
{
    struct takeover *t = GS_CONTAINER(timer, struct takeover, deadline);

    if (t->fsm.state < TAKEOVER_GREETED)
        new_on_deadline(t);
    else
        old_on_deadline(t);
}

/* ---- one connection ---- */

static void
on_received(void *arg, const struct gs_message *raw)
{
    struct link *l = arg;
    bool kept = raw->type == MESSAGE_GO && gs_fsm_is(&l->of->fsm, TAKEOVER_PREPARED);
    GS_ARENA_LOCAL(arena, 1024);
    struct message m;
    int fd = raw->fd;

    if (message_read(raw->type, raw->bytes, kept ? &l->of->arena : &arena, &m) == GS_E_OK)
        l->ops->received(l, &m, &fd);
    else
        l->ops->ended(l, GS_E_MALFORMED);
    if (fd >= 0)
        gs_fd_close(fd);
}

static void
on_ended(void *arg, gs_err e)
{
    struct link *l = arg;

    l->ops->ended(l, e);
}

static struct link *
add_link(struct takeover *t, const struct link_ops *ops)
{
    struct link *l = gs_alloc(sizeof(*l));

    *l = (struct link){ .of = t, .ops = ops, .follow_fd = -1 };
    gs_list_init(&l->report.link);
    gs_list_init(&l->use.link);
    gs_list_push_back(&t->links, &l->in_all);
    return l;
}

struct link *
link_new(struct takeover *t, int fd, const struct link_ops *ops)
{
    struct link *l = add_link(t, ops);

    l->channel =
        gs_channel_new(t->node->loop, fd, &(struct gs_channel_events){ on_received, on_ended, l });
    return l;
}

struct link *
link_connect(struct takeover *t, const char *path, const struct link_ops *ops)
{
    struct link *l = add_link(t, ops);

    l->channel = gs_channel_connect(t->node->loop, path, GS_SLICE(GREETING),
                                    &(struct gs_channel_events){ on_received, on_ended, l });
    if (l->channel)
        return l;
    link_close(l);
    return NULL;
}

void
link_send(struct link *l, const struct message *m, int fd)
{
    struct gs_buf bytes;

    gs_buf_init_secret(&bytes, CHANNEL_BYTES_MAX);
    message_write(m, &bytes);
    gs_channel_send(l->channel, &(struct gs_message){ m->type, fd, gs_buf_slice(&bytes) });
    gs_buf_wipe(&bytes);
}

void
link_to_older(struct link *l)
{
    l->to_older = true;
    l->of->node->old_processes++;
}

/* Sends the newest process what our workers have learned about the tasks and conversations of
 * agents. A call that ends in this process may return a new task, and the next request for that
 * task will reach the newest process. */
static void
report_learned(struct takeover *t)
{
    GS_BUF_LOCAL(learned, CHANNEL_BYTES_MAX / 2);

    if (gs_fsm_is(&t->fsm, TAKEOVER_RETIRED) && t->other && t->node->proxy)
        proxy_export_changes(t->node->proxy, &learned);
    if (t->other && learned.len > 0)
        link_send(t->other, &(struct message){ MESSAGE_LEARNED, .learned = gs_buf_slice(&learned) },
                  -1);
}

/* Finishes takeover_close() once no older process is left. Until then, we pass on what older
 * processes send us, so our own BYE must wait. */
static void
check_closed(struct takeover *t)
{
    void (*closed)(struct running * r) = t->closed;

    if (!closed || t->node->old_processes > 0)
        return;
    /* Our last request may just have ended, so first send the newest process what the workers have
     * learned from it. */
    report_learned(t);
    if (t->other)
        link_send(t->other, &(struct message){ MESSAGE_BYE }, -1);
    t->other = NULL;
    if (!gs_list_empty(&t->links))
        return;
    t->closed = NULL;
    gs_defer_cancel(&t->follow);
    gs_loop_disarm(t->node->loop, &t->closing);
    closed(t->running);
}

void
link_close(struct link *l)
{
    struct takeover *t = l->of;

    if (l->channel)
        gs_channel_close(l->channel);
    if (l->follow_fd >= 0)
        gs_fd_close(l->follow_fd);
    if (t->other == l)
        t->other = NULL;
    t->node->old_processes -= l->to_older;
    gs_list_remove(&l->report.link);
    gs_list_remove(&l->in_all);
    gs_list_remove(&l->use.link);
    gs_free(l->use.text);
    if (l->carried.count > 0 || l->carried.seen)
        recorder_follow_open(t->node->recorder, &l->carried, GS_SLICE(""));
    if (l->to_older && t->node->duty == NODE_ACTIVE)
        node_use_changed(t->node);
    gs_free(l);
    check_closed(t);
}

/* ---- in the newest process ---- */

static void
send_to_older(struct takeover *t, const struct message *m)
{
    GS_LIST_EACH_ENTRY(struct link, l, &t->links, in_all) {
        if (l->to_older)
            link_send(l, m, -1);
    }
}

void
takeover_on_event(struct takeover *t, const struct gossip_event *e)
{
    if (e->type != GOSSIP_EVENT_RECORD || e->record.kind != MODEL_KIND_EVIDENCE)
        send_to_older(t, &(struct message){ MESSAGE_EVENT, .event = *e });
}

void
takeover_on_keys(struct takeover *t)
{
    uint64_t former = t->keys_hash;
    struct gs_buf keys;

    if (t->node->old_processes == 0)
        return;
    gs_buf_init_secret(&keys, CHANNEL_BYTES_MAX);
    identity_export(t->node->identity, &keys);
    t->keys_hash = gs_hash(keys.ptr, keys.len, 0);
    if (t->keys_hash != former)
        send_to_older(t, &(struct message){ MESSAGE_KEYS, .keys = gs_buf_slice(&keys) });
    gs_buf_wipe(&keys);
}

void
takeover_close_instance(struct node *n, const struct instance_key *k)
{
    send_to_older(running_of(n)->takeover, &(struct message){ MESSAGE_CLOSE, .instance = *k });
}

void
takeover_pass(struct takeover *t, int fd, const char *tunnel)
{
    if (gs_fsm_is(&t->fsm, TAKEOVER_RETIRED) && t->other)
        link_send(t->other, &(struct message){ MESSAGE_CONNECTION, .text = tunnel }, fd);
    else if (t->running->stop.fsm.state < STOP_DRAINING)
        node_proxy_adopt(t->node, fd, tunnel);
    else
        gs_fd_close(fd);
}

void
takeover_pass_record(struct node *n, const struct gossip_event *e)
{
    struct takeover *t = running_of(n)->takeover;

    if (gs_fsm_is(&t->fsm, TAKEOVER_RETIRED) && t->other)
        link_send(t->other, &(struct message){ MESSAGE_EVENT, .event = *e }, -1);
    else
        (void)features_on_event(n, e);
}

void
takeover_pass_to_older(struct node *n, const struct gossip_event *e)
{
    takeover_on_event(running_of(n)->takeover, e);
}

void
takeover_reload(void *takeover, int signum)
{
    struct takeover *t = takeover;

    t->reload_ms = t->node->loop->now_ms;
    if (gs_fsm_is(&t->fsm, TAKEOVER_RETIRED) && t->other)
        link_send(t->other, &(struct message){ MESSAGE_RELOAD, .reload_ms = t->reload_ms }, -1);
    else
        node_reload_ask(t->running, signum);
}

static void
on_older_message(struct link *l, const struct message *m, int *fd)
{
    if (m->type == MESSAGE_CONNECTION && *fd >= 0) {
        takeover_pass(l->of, *fd, m->text);
        *fd = -1;
    } else if (m->type == MESSAGE_RELOAD &&
               m->reload_ms + CONFIG_AGE_MS >= l->of->node->started_ms) {
        takeover_reload(l->of, SIGHUP);
    } else if (m->type == MESSAGE_EVENT) {
        takeover_pass_record(l->of->node, &m->event);
    } else if (m->type == MESSAGE_REPORT) {
        if (!gs_list_linked(&l->report.link))
            gs_list_push_back(&l->of->node->old_reports, &l->report.link);
        l->report.pid = m->report.pid;
        l->report.retired_ms = m->report.retired_ms;
        l->report.in_flight = m->report.in_flight;
    } else if (m->type == MESSAGE_OPEN && l->of->node->recorder) {
        recorder_follow_open(l->of->node->recorder, &l->carried, m->open);
    } else if (m->type == MESSAGE_LEARNED && l->of->node->proxy) {
        proxy_import_changes(l->of->node->proxy, m->learned);
    } else if (m->type == MESSAGE_IN_USE) {
        gs_list_remove(&l->use.link);
        gs_list_push_back(&l->of->node->old_uses, &l->use.link);
        gs_free(l->use.text);
        l->use.text = gs_strdup(m->text);
        node_use_changed(l->of->node);
    } else if (m->type == MESSAGE_BYE) {
        link_close(l);
    }
}

static void
on_older_ended(struct link *l, gs_err e GS_UNUSED)
{
    link_close(l);
}

const struct link_ops older_ops = { on_older_message, on_older_ended };

/* ---- in a retired process ---- */

static void
report_open(struct takeover *t)
{
    GS_BUF_LOCAL(open, CHANNEL_BYTES_MAX / 2);

    sampler_write_open(&(struct sampler_source){ t->node->stat_names, t->node->proxy }, &open);
    if (t->other)
        link_send(t->other, &(struct message){ MESSAGE_OPEN, .open = gs_buf_slice(&open) }, -1);
}

/* Sends the periodic report of a retired process, and frees its unused memory. That is worthwhile
 * because the connections of a database pool can keep the process alive for days. Most requests end
 * soon after the take-over, so memory is freed more rarely as the process ages. */
static void
on_report(struct gs_timer *report)
{
    struct takeover *t = GS_CONTAINER(report, struct takeover, report);
    uint64_t now_ms = t->node->loop->now_ms, retired_ms = t->running->stop.begun_ms;
    uint64_t age_ms = now_ms - retired_ms;

    if (t->other)
        link_send(t->other,
                  &(struct message){ MESSAGE_REPORT, .report = { (uint64_t)getpid(), retired_ms,
                                                                 node_proxy_in_flight(t->node) } },
                  -1);
    report_open(t);
    if (age_ms >= REPORT_MS && now_ms >= t->trim_ms) {
        t->trim_ms = now_ms + (age_ms < TRIM_MAX_MS ? age_ms : TRIM_MAX_MS);
        node_proxy_trim(t->node);
        gs_trim();
    }
    gs_loop_arm(t->node->loop, report, REPORT_MS);
}

/* Reports which instances this retired process still has requests for, if that has changed.
 * `gossamer deregister` runs in the newest process, and must wait for those requests too. */
static void
report_use(struct instance_watch *w)
{
    struct takeover *t = GS_CONTAINER(w, struct takeover, use);
    uint64_t former = t->use_hash;
    GS_BUF_LOCAL(text, IN_USE_BYTES_MAX);

    report_learned(t);
    if (t->other && node_instances_in_use_here(t->node, &text)) {
        t->use_hash = gs_hash(gs_buf_cstr(&text), text.len, 0) | 1;
        if (t->use_hash != former)
            link_send(t->other, &(struct message){ MESSAGE_IN_USE, .text = gs_buf_cstr(&text) },
                      -1);
    }
}

/* If the link to the newest process breaks, this process no longer gets bans or changes of policy.
 * So its remaining requests get a time limit. */
static void
on_newer_ended(struct link *l, gs_err e GS_UNUSED)
{
    if (l == l->of->other) {
        LOG_WARN("takeover.lost", "why=\"the new process is gone, so timeouts.drain applies\"");
        node_stop_limit(l->of->running);
    }
    link_close(l);
}

/* Installs the keys of the last KEYS message. That takes milliseconds, and one read can bring
 * hundreds of these messages while a group of nodes joins. Each message has the whole state, so we
 * install only the last one of a turn. */
static void
follow_keys(struct gs_defer *d)
{
    struct takeover *t = GS_CONTAINER(d, struct takeover, follow);
    bool is_valid = identity_follow(t->node->identity, gs_buf_slice(&t->keys));

    gs_buf_wipe(&t->keys);
    if (!is_valid && t->other)
        on_newer_ended(t->other, GS_E_MALFORMED);
}

static void
on_newer_message(struct link *l, const struct message *m, int *fd)
{
    struct takeover *t = l->of;

    /* Ignore a link to a process that is no longer the newest. We have already sent BYE on that
     * link. */
    if (l != t->other)
        return;
    if (m->type == MESSAGE_EVENT) {
        node_records_follow(t->node->records, &m->event);
    } else if (m->type == MESSAGE_KEYS) {
        gs_buf_wipe(&t->keys);
        gs_buf_init_secret(&t->keys, m->keys.len + 1);
        (void)gs_buf_put_slice(&t->keys, m->keys);
        gs_loop_defer(t->node->loop, &t->follow);
    } else if (m->type == MESSAGE_CLOSE) {
        node_instances_close(t->node, &m->instance);
    } else if (m->type == MESSAGE_STOP) {
        node_stop_limit(t->running);
    } else if (m->type == MESSAGE_FOLLOW && *fd < 0) {
        on_newer_ended(l, GS_E_LIMIT);
    } else if (m->type == MESSAGE_FOLLOW) {
        link_send(l, &(struct message){ MESSAGE_BYE }, -1);
        t->other = link_new(t, *fd, &newer_ops);
        node_stop_within(t->running, m->limit_ms);
        t->use_hash = 0;
        report_use(&t->use);
        report_open(t);
        *fd = -1;
    }
}

const struct link_ops newer_ops = { on_newer_message, on_newer_ended };

/* ---- start and end ---- */

void
takeover_stop(struct takeover *t)
{
    if (t->fsm.state >= TAKEOVER_GREETED && t->fsm.state <= TAKEOVER_WAITING)
        old_fail(t, "the node is stopping");
    send_to_older(t, &(struct message){ MESSAGE_STOP });
    gs_loop_arm(t->node->loop, &t->closing, t->node->config->timeouts.drain_ms + CLOSE_MS);
}

void
takeover_abort(struct takeover *t)
{
    gs_defer_cancel(&t->follow);
    while (!gs_list_empty(&t->links))
        link_close(GS_LIST_ENTRY(t->links.next, struct link, in_all));
}

static void
on_closing(struct gs_timer *timer)
{
    takeover_abort(GS_CONTAINER(timer, struct takeover, closing));
}

void
takeover_close(struct takeover *t, void (*closed)(struct running *r))
{
    t->closed = closed;
    gs_loop_disarm(t->node->loop, &t->report);
    gs_loop_arm_once(t->node->loop, &t->closing, t->node->config->timeouts.drain_ms + CLOSE_MS);
    check_closed(t);
}

struct takeover *
takeover_new(struct running *r)
{
    struct takeover *t = gs_zalloc(sizeof(*t));

    t->running = r;
    t->node = &r->node;
    t->sockets = (struct gossip_sockets){ -1, -1, { 0 } };
    gs_fsm_init(&t->fsm, &state_def, TAKEOVER_IDLE);
    gs_list_init(&t->links);
    gs_list_init(&t->identity.link);
    gs_timer_init(&t->deadline, on_deadline);
    gs_timer_init(&t->poll, old_on_poll);
    gs_timer_init(&t->closing, on_closing);
    gs_timer_init(&t->report, on_report);
    gs_list_init(&t->node->old_reports);
    gs_list_init(&t->node->old_uses);
    gs_list_init(&t->use.link);
    t->use.use_changed = report_use;
    gs_defer_init(&t->follow, follow_keys);
    gs_arena_init(&t->arena, NULL, 0, 1024);
    return t;
}

void
takeover_free(struct takeover *t)
{
    GS_ASSERT(gs_list_empty(&t->links));
    gs_buf_wipe(&t->keys);
    gs_free(t->kept);
    gs_free(t->state.members.items);
    gs_arena_fini(&t->arena);
    gs_free(t);
}
