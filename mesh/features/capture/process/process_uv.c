/* process_uv.c - the event loop of the capture process: the node's messages, signals and systemd.
 *
 *     node ── listeners, plans ──┐
 *     /etc/hosts has changed ────┼─▶ apply_within ─▶ setup_apply ─▶ status ─▶ node
 *     routes have changed ───────┘
 *
 * The process connects to the node, so it has no socket that others could reach. The rules, the
 * route and the host names that it has set up stay while the node is away. Only the list of
 * addresses at which the kernel refuses connections is emptied, after a delay. */
#include "mesh/features/capture/process/process.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include <gossamer/base/channel.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/base/trim.h>
#include <gossamer/base/work.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/features/capture/process/setup.h"
#include "mesh/node/host/notify.h"

#define GREETING "POST /api/v1/capture HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n"
#define CONNECT_MS 100 /* the pause between two tries to connect */
#define AGAIN_MS 1000
#define BUSY_MS 100 /* the wait while another program writes the hosts file */
/* READY=1 is sent to systemd after this time at the latest, so that a hung node cannot block the
 * boot. */
#define READY_MS 5000
/* The interval of the signal that interrupts a blocked close(); see limit_lingering(). */
#define TICK_MS 500
/* When the node disconnects, the kernel keeps refusing the listed addresses for this long, so that
 * a reload of the node leaves no gap. */
#define RELOAD_MS 1000
#define STORE_NAME "nftables"

static const int signal_numbers[] = { SIGINT, SIGTERM };

struct process {
    struct gs_loop *loop;
    struct setup setup;
    struct notify notify;
    const char *socket;
    char plan_file[PATH_MAX]; /* empty: the plan is not saved */
    struct gs_channel *node;  /* NULL: not connected */
    /* The user who had the admin socket when we first connected, or GS_UID_NONE before that. */
    uint32_t node_uid;
    bool heard; /* the node has sent something on this connection */
    /* `complete` is set once the node has sent all names, and `ready` once we have sent READY=1 to
     * systemd. */
    bool complete, ready;
    int connect_error; /* the errno of the last failure to connect that was logged */
    bool left_something;
    unsigned unconfirmed; /* how many plans we have not yet confirmed with an APPLIED message */
    struct gs_buf status; /* the status that was last sent to the node */
    uint64_t rest_until_ms;
    struct gs_timer connect, apply, overdue, end_refusals;
    struct gs_signal *signals[GS_COUNT(signal_numbers)];
    struct gs_interfaces *interfaces;
    uv_fs_event_t etc;
};

/* ---- applying ---- */

static void
apply_within(struct process *p, uint64_t ms)
{
    uint64_t now_ms = p->loop->now_ms;

    if (now_ms + ms < p->rest_until_ms)
        ms = p->rest_until_ms - now_ms;
    if (!gs_timer_armed(&p->apply) || now_ms + ms < p->apply.due_ms)
        gs_loop_arm(p->loop, &p->apply, ms);
}

static void
report_ready(struct process *p)
{
    if (p->ready)
        return;
    p->ready = true;
    notify_send(&p->notify, "READY=1");
    gs_trim();
}

/* Sends the status if it has changed. That must wait for the node's first message, because until
 * then the node reads the connection as HTTP. */
static void
send_status(struct process *p)
{
    GS_BUF_LOCAL(now, CHANNEL_BYTES_MAX);

    setup_status(&p->setup, &now);
    if (p->heard && !gs_slice_eq(gs_buf_slice(&now), gs_buf_slice(&p->status))) {
        gs_channel_send(p->node,
                        &(struct gs_message){ PLAN_MESSAGE_STATUS, -1, gs_buf_slice(&now) });
        gs_buf_clear(&p->status);
        (void)gs_buf_put_slice(&p->status, gs_buf_slice(&now));
    }
}

static void
on_apply(struct gs_timer *t)
{
    struct process *p = GS_CONTAINER(t, struct process, apply);
    bool captured = setup_is_capturing(&p->setup);
    uint64_t begun_ms = p->loop->now_ms;
    bool again = setup_apply(&p->setup);

    gs_loop_clock(p->loop);
    p->rest_until_ms = p->loop->now_ms + setup_pause_ms(p->loop->now_ms - begun_ms);
    if (again)
        apply_within(p, p->setup.hosts_busy % SETUP_BUSY_TRIES > 0 ? BUSY_MS : AGAIN_MS);
    if (captured != setup_is_capturing(&p->setup))
        LOG_INFO(captured ? "capture.off" : "capture.on", "hosts=%zu", p->setup.plan.hosts.count);
    send_status(p);
    for (; p->unconfirmed > 0 && p->setup.hosts_busy % SETUP_BUSY_TRIES == 0; p->unconfirmed--)
        gs_channel_send(p->node, &(struct gs_message){ PLAN_MESSAGE_APPLIED, -1 });
    if (p->complete || !p->node)
        report_ready(p);
}

static void
on_overdue(struct gs_timer *t)
{
    report_ready(GS_CONTAINER(t, struct process, overdue));
}

static void
on_interfaces(void *arg)
{
    struct process *p = arg;

    p->setup.routes_stale = true;
    apply_within(p, 0);
}

static void
on_etc(uv_fs_event_t *h, const char *name, int events GS_UNUSED, int status GS_UNUSED)
{
    struct process *p = h->data;

    if (name && strcmp(name, "hosts") != 0)
        return;
    gs_loop_clock(p->loop);
    p->setup.hosts_stale = true;
    apply_within(p, 0);
}

/* ---- the plan ---- */

/* Loads the plan that the last capture process has saved. So after a reboot, the rules that keep
 * other hosts away from the instances' ports are in place before the network is up. */
static void
load_plan(struct process *p)
{
    const char *dir = getenv("STATE_DIRECTORY");
    GS_BUF_LOCAL(text, PLAN_BYTES_MAX);

    if (!dir)
        return;
    (void)snprintf(p->plan_file, sizeof(p->plan_file), "%s/plan", dir);
    if (gs_file_read(p->plan_file, GS_FILE_REGULAR, &text, NULL) == GS_E_OK)
        (void)setup_set_plan(&p->setup, gs_buf_slice(&text));
}

static void
take_plan(struct process *p, struct gs_slice text)
{
    bool is_new = !gs_slice_eq(text, gs_slice_str(p->setup.text));
    struct gs_why why;

    p->unconfirmed++;
    if (setup_set_plan(&p->setup, text) && is_new && p->plan_file[0] &&
        gs_file_write(p->plan_file, text, &why) != GS_E_OK)
        LOG_WARN("capture.not_saved", "why=\"%s\"", why.text);
}

/* ---- the node ---- */

static void
take_refusals(struct process *p, struct gs_slice message)
{
    gs_loop_disarm(p->loop, &p->end_refusals);
    setup_set_refused(&p->setup, message);
    gs_channel_send(p->node, &(struct gs_message){ PLAN_MESSAGE_REFUSING, -1 });
}

static void
on_end_refusals(struct gs_timer *t)
{
    struct process *p = GS_CONTAINER(t, struct process, end_refusals);

    setup_set_refused(&p->setup, GS_SLICE(""));
    apply_within(p, 0);
}

static void
on_received(void *arg, const struct gs_message *m)
{
    struct process *p = arg;

    if (!p->heard)
        LOG_INFO("capture.connected", "socket=%s", p->socket);
    p->heard = true;
    p->connect_error = 0;
    if (m->type == PLAN_MESSAGE_LISTENER)
        setup_prepare_listener(&p->setup, m->fd);
    else if (m->type == PLAN_MESSAGE_PLAN)
        take_plan(p, m->bytes);
    else if (m->type == PLAN_MESSAGE_COMPLETE)
        p->complete = true;
    else if (m->type == PLAN_MESSAGE_REFUSE)
        take_refusals(p, m->bytes);
    /* Keep no copy of the node's listener. Otherwise calls to a stopped node would wait in its
     * backlog, and not be refused. */
    if (m->fd >= 0)
        (void)close(m->fd);
    apply_within(p, 0);
}

static void
connect_later(struct process *p, int error)
{
    if (error != p->connect_error)
        LOG_INFO("capture.waiting", "socket=%s why=\"%s\"", p->socket,
                 error == EPROTO ? "the node does not support capture; reload it"
                                 : strerror(error));
    p->connect_error = error;
    gs_loop_arm(p->loop, &p->connect, error == EPROTO ? AGAIN_MS : CONNECT_MS);
}

static void
on_ended(void *arg, gs_err e)
{
    struct process *p = arg;

    gs_channel_close(p->node);
    p->node = NULL;
    p->heard = false;
    p->unconfirmed = 0;
    gs_buf_clear(&p->status);
    if (p->setup.refused.count > 0 && !gs_timer_armed(&p->end_refusals))
        gs_loop_arm(p->loop, &p->end_refusals, RELOAD_MS);
    connect_later(p, e == GS_E_MALFORMED ? EPROTO : ECONNRESET);
}

/* Returns true if we accept the peer as the node, and otherwise closes the connection. While the
 * node is down, another user might bind the node's admin socket, and would then get all captured
 * connections. So we accept only root, and the user who had the socket when we first connected. */
static bool
is_node(struct process *p)
{
    uint32_t uid = gs_channel_peer_uid(p->node);

    if (p->node_uid == GS_UID_NONE)
        p->node_uid = uid;
    if (uid == 0 || uid == p->node_uid)
        return true;
    if (p->connect_error != EACCES)
        LOG_ERROR("capture.refused",
                  "socket=%s uid=%u node_uid=%u why=\"another user has the socket now\" "
                  "hint=\"if the node runs as that user, restart the capture process\"",
                  p->socket, uid, p->node_uid);
    gs_channel_close(p->node);
    p->node = NULL;
    return false;
}

static void
on_connect(struct gs_timer *t)
{
    struct process *p = GS_CONTAINER(t, struct process, connect);

    p->node = gs_channel_connect(p->loop, p->socket, GS_SLICE(GREETING),
                                 &(struct gs_channel_events){ on_received, on_ended, p });
    if (!p->node)
        connect_later(p, errno);
    else if (!is_node(p))
        connect_later(p, EACCES);
}

/* ---- start and end ---- */

/* The systemd unit sends SIGINT to stop this process, which then removes all that it has set up.
 * The unit sends SIGTERM for a restart, and the host names, the route and the nftables table then
 * stay. The table survives because systemd keeps the socket that owns it open for the next
 * process. */
static void
on_signal(void *arg, int signum)
{
    struct process *p = arg;

    /* Always empty the list of addresses that the kernel refuses, even for a restart. The next
     * process may fail to start, and nothing would then update that list. */
    setup_set_refused(&p->setup, GS_SLICE(""));
    if (signum == SIGINT || !p->notify.has_store) {
        p->left_something = !setup_remove(&p->setup);
        notify_store(&p->notify, STORE_NAME, -1);
    }
    LOG_INFO("capture.stopped", "signal=%d", signum);
    if (p->node)
        gs_channel_close(p->node);
    gs_loop_disarm(p->loop, &p->connect);
    gs_loop_disarm(p->loop, &p->apply);
    gs_loop_disarm(p->loop, &p->overdue);
    gs_loop_disarm(p->loop, &p->end_refusals);
    for (size_t i = 0; i < GS_COUNT(p->signals); i++)
        gs_signal_close(p->signals[i]);
    gs_interfaces_close(p->interfaces);
    uv_close((uv_handle_t *)&p->etc, NULL);
    gs_loop_stop(p->loop);
}

static void
on_tick(int signum GS_UNUSED)
{
}

/* Keeps the node from blocking this process. The node could send a socket with SO_LINGER, and the
 * last close of that waits for as long as the node likes. Clearing the option is not enough,
 * because the kernel itself closes surplus descriptors inside recvmsg(). Any signal ends such a
 * wait, so a timer sends one every TICK_MS. */
static void
limit_lingering(void)
{
    struct sigaction action = { .sa_handler = on_tick, .sa_flags = SA_RESTART };
    struct sigevent event = { .sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGURG };
    struct timespec every = { .tv_nsec = TICK_MS * 1000000L };
    timer_t timer;

    if (sigaction(SIGURG, &action, NULL) != 0 ||
        timer_create(CLOCK_MONOTONIC, &event, &timer) != 0 ||
        timer_settime(timer, 0, &(struct itimerspec){ every, every }, NULL) != 0)
        LOG_WARN("capture.no_timer", "why=\"%s; the node can stall this process\"",
                 strerror(errno));
}

static void
start(struct process *p)
{
    int error;

    limit_lingering();
    for (size_t i = 0; i < GS_COUNT(p->signals); i++)
        p->signals[i] = gs_signal_watch(p->loop, signal_numbers[i], on_signal, p);
    p->interfaces = gs_interfaces_watch(p->loop, on_interfaces, p);
    GS_ASSERT(uv_fs_event_init(gs_loop_uv(p->loop), &p->etc) == 0);
    p->etc.data = p;
    if ((error = uv_fs_event_start(&p->etc, on_etc, "/etc", 0)) != 0)
        LOG_WARN("capture.not_watching", "dir=/etc why=\"%s\"", uv_strerror(error));
    gs_timer_init(&p->connect, on_connect);
    gs_timer_init(&p->apply, on_apply);
    gs_timer_init(&p->overdue, on_overdue);
    gs_timer_init(&p->end_refusals, on_end_refusals);
    gs_loop_arm(p->loop, &p->overdue, READY_MS);
    load_plan(p);
    on_connect(&p->connect);
    apply_within(p, 0);
}

gs_err
process_run(const char *socket, struct gs_why *why)
{
    struct process p = { .socket = socket, .node_uid = GS_UID_NONE };
    bool inherits = notify_init(&p.notify) > 0;
    gs_err e = setup_init(&p.setup, inherits ? NOTIFY_FDS_START : -1, why);

    if (e == GS_E_OK) {
        if (!inherits && p.setup.nft_fd >= 0)
            notify_store(&p.notify, STORE_NAME, p.setup.nft_fd);
        gs_buf_init(&p.status, CHANNEL_BYTES_MAX);
        p.loop = gs_loop_new("capture", gs_rng_seed_from_system());
        start(&p);
        gs_loop_run(p.loop);
        gs_loop_free(p.loop);
        gs_buf_fini(&p.status);
    }
    setup_fini(&p.setup);
    return p.left_something ? gs_refuse(why, GS_E_IO, "the names or the route are left") : e;
}

gs_err
process_clean(struct gs_why *why)
{
    struct setup s;
    gs_err e = setup_init(&s, -1, why);

    if (e == GS_E_OK && !setup_remove(&s))
        e = gs_refuse(why, GS_E_IO, "the names or the route are left");
    setup_fini(&s);
    return e;
}
