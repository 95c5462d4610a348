/* parent_uv.c - the event loop of the parent, the privileged process in gossamer's pod. It runs the
 * node as its child, serves clients, and hands its captured pods over to a newer parent.
 *
 *     STANDBY ─▶ INHERITING ─▶ STARTING ─▶ SERVING ─▶ RETIRED ─▶ STANDBY
 *        └── no other parent runs ──▲  ▲── crash ─┘
 *
 * A parent begins in STANDBY. If the parent of an older gossamer pod runs on this Node, the new
 * parent first inherits that one's pods. It is STARTING until its own node is active, and then
 * SERVING. If the node crashes, it is started again. When the node of a newer gossamer pod has
 * taken over, this parent is RETIRED until its node has exited. It then waits in STANDBY, in case
 * the newer pod disappears. Every state can lead to ENDED.
 *
 * Each parent has its own socket, in a folder that all gossamer containers on the Node share. A
 * link in that folder leads the CNI plugin and a new parent to the socket of the active parent. */
#include "mesh/features/kubernetes/parent/parent.h"

#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/fsm.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/base/trim.h>
#include <gossamer/base/work.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/features/kubernetes/parent/child.h"
#include "mesh/features/kubernetes/parent/entry.h"
#include "mesh/features/kubernetes/parent/table.h"

#define PATH_TEXT 256
#define STANDBY_MS 2000
#define INHERIT_MS 10000
/* The longest time for which the parent reports that it is not ready, while it waits for the node's
 * workers to serve the running pods. */
#define SERVE_MS 10000
#define ASK_MS 5000
/* The wait after a change in the CNI folder, because the program that writes there may not have
 * finished. */
#define ENTRY_SOON_MS 10
#define ENTRY_AGAIN_MS 2000
/* A network that starts may write its list a few times. But if we have to restore our entry this
 * often without a quiet ENTRY_AGAIN_MS, another program is removing it on purpose. */
#define CONTESTED_REPAIRS 8
#define SPIRE_SOCKET_MS 500
/* The pause after a repair of the pods, so that a pod which keeps changing its routes cannot keep
 * the parent busy. */
#define REPAIR_PAUSE_MS 250
/* How often the parent tests the network plugin, whose settings may change at any time. */
#define BALANCING_MS 60000
#define OOM_GROUP_MS 10000
/* The parent restarts a crashed node at most this many times within CRASHES_MS. After one more
 * crash, the parent exits and capture ends. */
#define CRASHES_MAX 5
#define CRASHES_MS 60000

enum { STANDBY, INHERITING, STARTING, SERVING, RETIRED, ENDED };
static const char *const state_names[] = { "STANDBY", "INHERITING", "STARTING",
                                           "SERVING", "RETIRED",    "ENDED" };
static const uint32_t state_moves[] = {
    [STANDBY] = GS_FSM_BIT(INHERITING) | GS_FSM_BIT(STARTING) | GS_FSM_BIT(ENDED),
    [INHERITING] = GS_FSM_BIT(STANDBY) | GS_FSM_BIT(STARTING) | GS_FSM_BIT(ENDED),
    [STARTING] = GS_FSM_BIT(SERVING) | GS_FSM_BIT(ENDED),
    [SERVING] = GS_FSM_BIT(STARTING) | GS_FSM_BIT(RETIRED) | GS_FSM_BIT(ENDED),
    [RETIRED] = GS_FSM_BIT(STANDBY) | GS_FSM_BIT(ENDED),
    [ENDED] = 0,
};
static const struct gs_fsm_def state_def = { "parent", state_names, state_moves,
                                             GS_COUNT(state_names) };
static const int signal_numbers[] = { SIGTERM, SIGINT, SIGHUP };

struct paths {
    char run[PATH_TEXT / 2], dir[PATH_TEXT];
    /* `own` is the socket of this container. `active` is the link to the socket of the active
     * parent. */
    char own[PATH_TEXT], active[PATH_TEXT];
    /* A file that holds the UID of the pod that last handed over. */
    char retired[PATH_TEXT];
};

struct client { /* a plugin, a probe or a new parent */
    struct gs_list link;
    struct parent *parent;
    struct gs_channel *channel;
};

struct parent {
    const struct parent_options *o;
    struct paths paths;
    struct gs_loop *loop;
    struct gs_fsm fsm;
    struct table table;
    struct parent_status status, sent_status;
    struct gs_listener *listener;
    struct gs_list clients;
    /* The channel to the older parent whose pods this one inherits; NULL: none. */
    struct gs_channel *predecessor;
    int pid;          /* of the node; 0: none runs */
    bool is_stopping; /* the parent has received SIGTERM or SIGINT */
    /* This gossamer pod has handed the captured pods over to a newer one, possibly before its
     * container restarted. */
    bool has_retired;
    /* The parent counts as ready once the node's workers serve all captured pods, but at the latest
     * at this time. */
    uint64_t ready_ms;
    bool has_entry;   /* the CNI entry was installed at least once */
    unsigned repairs; /* how often it had to be written again, since it was last left alone */
    uint64_t repaired_ms;
    unsigned crashes;
    uint64_t crashes_since_ms;
    struct gs_timer deadline, entry, spire, repair_pause, balancing, oom_group;
    struct gs_signal *signals[GS_COUNT(signal_numbers)];
    uv_fs_event_t conf_dir;
    uv_poll_t changes; /* of the pods' addresses and routes */
    struct gs_why failure;
};

/* Computes the paths of the parent's sockets and files. The socket of this container is named after
 * the inode of its mount namespace. That inode identifies the container, and is the same for the
 * commands that are executed in it, so they find the socket too. */
static void
find_paths(const char *admin_socket, struct paths *out)
{
    char copy[PATH_TEXT];
    struct stat st = { 0 };

    (void)stat("/proc/self/ns/mnt", &st);
    (void)snprintf(copy, sizeof(copy), "%s", admin_socket);
    (void)snprintf(out->run, sizeof(out->run), "%s", dirname(copy));
    (void)snprintf(out->dir, PATH_TEXT, "%s/pods", out->run);
    (void)snprintf(out->own, PATH_TEXT, "%s/pods/%" PRIu64, out->run, (uint64_t)st.st_ino);
    (void)snprintf(out->active, PATH_TEXT, "%s/pods/active", out->run);
    (void)snprintf(out->retired, PATH_TEXT, "%s/pods/retired", out->run);
}

static void
send_text(struct gs_channel *to, uint16_t type, const char *text)
{
    gs_channel_send(to, &(struct gs_message){ type, -1, gs_slice_str(text) });
}

static void
send_status(struct parent *p)
{
    if (!p->table.node || memcmp(&p->status, &p->sent_status, sizeof(p->status)) == 0)
        return;
    p->sent_status = p->status;
    gs_channel_send(p->table.node, &(struct gs_message){ WIRE_STATUS, -1,
                                                         gs_slice(&p->status, sizeof(p->status)) });
}

static void
close_predecessor(struct parent *p)
{
    if (p->predecessor)
        gs_channel_close(p->predecessor);
    p->predecessor = NULL;
}

static void
close_client(struct client *c)
{
    struct table *t = &c->parent->table;

    table_plugin_left(t, c->channel);
    if (t->successor == c->channel)
        table_set_successor(t, NULL);
    gs_channel_close(c->channel);
    gs_list_remove(&c->link);
    gs_free(c);
}

static void
close_clients(struct parent *p)
{
    GS_LIST_EACH_SAFE(at, &p->clients)
        close_client(GS_LIST_ENTRY(at, struct client, link));
}

/* Ends the parent; its node must have exited. `failure` is empty for a normal end. */
static void
end(struct parent *p, const char *failure)
{
    (void)gs_refuse(&p->failure, GS_E_IO, "%s", failure);
    gs_fsm_move(&p->fsm, ENDED);
    close_clients(p);
    close_predecessor(p);
    table_clear(&p->table);
    /* After an uninstallation, clean all pods, unless they belong to a successor by now. */
    if (p->status.is_uninstalled && !p->has_retired)
        (void)!table_clean_others(NULL, &p->failure);
    /* Remove our socket only after the cleanup above. As long as the socket accepts connections,
     * the next parent waits for a hand-over, and does not start to capture pods by itself. */
    (void)unlink(p->paths.own);
    gs_listener_close(p->listener);
    gs_loop_disarm(p->loop, &p->deadline);
    gs_loop_disarm(p->loop, &p->entry);
    gs_loop_disarm(p->loop, &p->spire);
    gs_loop_disarm(p->loop, &p->repair_pause);
    gs_loop_disarm(p->loop, &p->balancing);
    gs_loop_disarm(p->loop, &p->oom_group);
    for (size_t i = 0; i < GS_COUNT(p->signals); i++)
        gs_signal_close(p->signals[i]);
    uv_close((uv_handle_t *)&p->conf_dir, NULL);
    uv_close((uv_handle_t *)&p->changes, NULL);
    gs_loop_stop(p->loop);
}

/* ---- the CNI entry ---- */

static void
on_conf_dir(uv_fs_event_t *h, const char *name, int events GS_UNUSED, int status GS_UNUSED)
{
    struct parent *p = h->data;

    /* Ignore our own temporary file. Otherwise each failed write would trigger the next. If the
     * entry is contested, only the timer restores it, because the other program would undo each
     * write at once. */
    if ((name && strstr(name, ENTRY_TEMPORARY)) || p->status.is_contested)
        return;
    gs_loop_clock(p->loop);
    gs_loop_arm(p->loop, &p->entry, ENTRY_SOON_MS);
}

/* Whether this parent must keep the CNI entry installed. It does so even while the node is not
 * ready, or if this machine cannot capture pods at all, because meshed pods must not start without
 * their protection. */
static bool
keeps_entry(const struct parent *p)
{
    bool is_in_charge =
        gs_fsm_is(&p->fsm, SERVING) || (gs_fsm_is(&p->fsm, STARTING) && !p->predecessor);

    return is_in_charge && !p->status.is_uninstalled;
}

/* Decides whether the entry is contested, after an attempt that has or has not had to write it. */
static void
count_repair(struct parent *p, bool changed)
{
    if (changed) {
        p->repaired_ms = p->loop->now_ms;
        if (++p->repairs == CONTESTED_REPAIRS)
            LOG_ERROR("cni.contested", "why=\"another program keeps removing the entry\"");
    } else if (p->loop->now_ms >= p->repaired_ms + ENTRY_AGAIN_MS) {
        p->repairs = 0;
    }
    p->status.is_contested = p->repairs >= CONTESTED_REPAIRS;
}

static void
on_entry(struct gs_timer *t)
{
    struct parent *p = GS_CONTAINER(t, struct parent, entry);
    char namespaces[PATH_MAX];
    struct entry_options o = { .conf_dir = p->o->cni_conf_dir,
                               .bin_dir = p->o->cni_bin_dir,
                               .host_conf_dir = p->o->cni_conf_dir,
                               .socket = p->paths.active,
                               .namespaces = namespaces,
                               .fails_open = p->o->fails_open,
                               .trusts_bin_dir = p->o->trusts_bin_dir };
    struct gs_why why = { "" };
    bool changed;

    if (!keeps_entry(p))
        return;
    (void)snprintf(namespaces, sizeof(namespaces), "%s/" NAMESPACES_FILE, p->o->state_dir);
    if (gs_slice_starts(gs_slice_str(o.conf_dir), GS_SLICE(PARENT_HOST "/")))
        o.host_conf_dir += strlen(PARENT_HOST);
    /* Watch the folder. The call has no effect if it is watched already. */
    (void)uv_fs_event_start(&p->conf_dir, on_conf_dir, o.conf_dir, 0);
    if (entry_install(&o, &changed, &why) != GS_E_OK) {
        if (strcmp(why.text, p->status.cni.text) != 0)
            LOG_ERROR("cni.not_installed", "why=\"%s\"", why.text);
    } else if (changed && p->has_entry && !p->status.is_contested) {
        LOG_INFO("cni.updated", "dir=%s why=\"another program has changed the list\"", o.conf_dir);
    } else if (!p->has_entry) {
        LOG_INFO("cni.installed", "dir=%s", o.conf_dir);
        p->has_entry = true;
    }
    count_repair(p, changed && !why.text[0]);
    if (why.text[0] || p->repairs > 0 || !uv_is_active((uv_handle_t *)&p->conf_dir))
        gs_loop_arm(p->loop, t, ENTRY_AGAIN_MS);
    p->status.cni = why;
    p->status.has_entry = !why.text[0] && !p->status.is_contested;
    send_status(p);
}

/* ---- the pods' networks ---- */

static void
on_changes(uv_poll_t *h, int status GS_UNUSED, int events GS_UNUSED)
{
    struct parent *p = h->data;

    (void)uv_poll_stop(h);
    gs_loop_clock(p->loop);
    table_repair(&p->table);
    gs_loop_clock(p->loop);
    gs_loop_arm(p->loop, &p->repair_pause, REPAIR_PAUSE_MS);
}

static void
on_repair_pause(struct gs_timer *t)
{
    struct parent *p = GS_CONTAINER(t, struct parent, repair_pause);

    (void)uv_poll_start(&p->changes, UV_READABLE, on_changes);
}

/* The redirects of all pods end with this process, so it must outlive a node that runs out of
 * memory. Otherwise the pods would be without the mesh until kubelet has restarted the container.
 * The runtime may restore its setting when it resizes the container, so this is repeated. */
static void
on_oom_group(struct gs_timer *t)
{
    struct parent *p = GS_CONTAINER(t, struct parent, oom_group);
    struct gs_why why;

    if (child_die_alone(&why) == GS_E_OK)
        gs_loop_arm(p->loop, t, OOM_GROUP_MS);
    else
        LOG_WARN("pods.oom_unprotected", "why=\"%s; capture may end if memory runs out\"",
                 why.text);
}

static void
on_balancing(struct gs_timer *t)
{
    struct parent *p = GS_CONTAINER(t, struct parent, balancing);

    p->status.is_balanced_at_connect = sandbox_is_balanced_at_connect();
    send_status(p);
    gs_loop_arm(p->loop, t, BALANCING_MS);
}

/* ---- the node ---- */

static void start_node(struct parent *p);

static void
become_active(struct parent *p)
{
    char temporary[PATH_TEXT + 8];

    gs_fsm_move(&p->fsm, SERVING);
    p->has_retired = false;
    (void)snprintf(temporary, sizeof(temporary), "%s.new", p->paths.active);
    (void)unlink(temporary);
    if (symlink(strrchr(p->paths.own, '/') + 1, temporary) != 0 ||
        rename(temporary, p->paths.active) != 0)
        LOG_ERROR("pods.no_link", "path=%s why=\"%s\"", p->paths.active, strerror(errno));
    on_entry(&p->entry);
}

/* Called when the node of a newer parent has taken over. Disconnects the CNI plugins that wait for
 * a pod, so that they connect again and reach the new parent. */
static void
retire(struct parent *p)
{
    struct gs_why why;

    gs_fsm_move(&p->fsm, RETIRED);
    p->has_retired = true;
    table_set_duty(&p->table, TABLE_RETIRED);
    GS_LIST_EACH_ENTRY_SAFE(struct client, c, &p->clients, link) {
        if (table_plugin_left(&p->table, c->channel))
            close_client(c);
    }
    if (p->o->pod_uid &&
        gs_file_write(p->paths.retired, gs_slice_str(p->o->pod_uid), &why) != GS_E_OK)
        LOG_WARN("pods.not_saved", "why=\"%s\"", why.text);
}

static void
uninstall(struct parent *p)
{
    p->status.removal = (struct gs_why){ "" };
    (void)!entry_remove(p->o->cni_conf_dir, &p->status.removal);
    table_set_duty(&p->table, TABLE_REMOVING);
    (void)!table_clean_others(&p->table, &p->status.removal);
    if (!p->status.is_uninstalled)
        LOG_WARN("pods.uninstalled", "why=\"an operator has run gossamer pods uninstall\"");
    p->status.is_uninstalled = true;
}

static void
on_serving_message(struct parent *p, const struct gs_message *m)
{
    char uid[POD_UID_TEXT];
    struct pod_plan plan;
    struct refused refused;

    if (m->type == WIRE_PLAN && wire_read_plan(m->bytes, &plan)) {
        table_plan(&p->table, &plan);
    } else if (m->type == WIRE_FORGET && wire_read_uid(m->bytes, uid)) {
        table_forget(&p->table, uid);
    } else if (m->type == WIRE_REFUSE && refused_read(m->bytes, &refused)) {
        table_refuse(&p->table, refused);
        send_text(p->table.node, WIRE_REFUSING, "");
    } else if (m->type == WIRE_COMPLETE) {
        table_set_duty(&p->table, p->status.is_uninstalled ? TABLE_REMOVING : TABLE_CAPTURING);
        p->ready_ms = p->loop->now_ms + SERVE_MS;
        gs_trim();
    } else if (m->type == WIRE_STOPPING) {
        table_set_duty(&p->table, TABLE_RELEASING);
    } else if (m->type == WIRE_RETIRED) {
        retire(p);
    } else if (m->type == WIRE_UNINSTALL) {
        uninstall(p);
    } else {
        LOG_WARN("pods.bad_message", "type=%u bytes=%zu", m->type, m->bytes.len);
    }
}

static void
on_node_message(void *arg, const struct gs_message *m)
{
    struct parent *p = arg;

    if (m->fd >= 0)
        close(m->fd);
    if (gs_fsm_is(&p->fsm, STARTING) && m->type == WIRE_ACTIVE)
        become_active(p);
    else if (gs_fsm_is(&p->fsm, SERVING))
        on_serving_message(p, m);
    send_status(p);
}

/* The node's channel ends only when the node exits. After a crash the node is started again, and
 * the pods' connections wait in their listeners meanwhile. */
static void
on_node_ended(void *arg, gs_err e GS_UNUSED)
{
    struct parent *p = arg;
    int code = child_reap(p->pid);
    struct gs_why why;

    p->pid = 0;
    gs_channel_close(p->table.node);
    table_set_node(&p->table, NULL);
    if (p->loop->now_ms >= p->crashes_since_ms + CRASHES_MS) {
        p->crashes_since_ms = p->loop->now_ms;
        p->crashes = 0;
    }
    (void)gs_refuse(&why, GS_E_IO, "the node has exited with status %d", code);
    if (p->is_stopping) {
        end(p, code == 0 || code == 128 + SIGTERM ? "" : why.text);
    } else if (gs_fsm_is(&p->fsm, RETIRED)) {
        gs_fsm_move(&p->fsm, STANDBY);
        table_clear(&p->table);
        gs_loop_arm(p->loop, &p->deadline, STANDBY_MS);
        gs_trim();
    } else if (gs_fsm_is(&p->fsm, SERVING) && ++p->crashes <= CRASHES_MAX) {
        LOG_ERROR("node.exited", "status=%d why=\"it is started again\"", code);
        table_end_refusals(&p->table);
        table_set_duty(&p->table, TABLE_WAITING);
        start_node(p);
    } else {
        end(p, why.text);
    }
}

static void
start_node(struct parent *p)
{
    struct gs_channel_events events = { on_node_message, on_node_ended, p };
    struct gs_why why;
    int ends[2];

    gs_fsm_move(&p->fsm, STARTING);
    gs_loop_disarm(p->loop, &p->deadline);
    if (gs_socket_pair(ends, &why) != GS_E_OK) {
        end(p, why.text);
        return;
    }
    table_set_node(&p->table, gs_channel_new(p->loop, ends[0], &events));
    p->sent_status = (struct parent_status){ 0 };
    send_status(p);
    p->pid = child_start(p->o->node_arguments, ends[1], p->table.sockets.ends[1]);
    (void)gs_refuse(&why, GS_E_IO, "cannot start the node: %s", strerror(errno));
    close(ends[1]);
    if (p->pid > 0) {
        on_entry(&p->entry);
        return;
    }
    gs_channel_close(p->table.node);
    table_set_node(&p->table, NULL);
    end(p, why.text);
}

/* ---- the parent of an older pod ---- */

static void
on_inherited(void *arg, const struct gs_message *m)
{
    struct parent *p = arg;

    if (m->type == CONTROL_ALL_SENT && gs_fsm_is(&p->fsm, INHERITING)) {
        LOG_INFO("pods.inherited", "pods=%zu", p->table.count);
        start_node(p);
    } else if (p->table.duty == TABLE_RETIRED && m->fd >= 0) {
        close(m->fd);
    } else {
        table_inherit(&p->table, m);
    }
}

static void
on_predecessor_ended(void *arg, gs_err e GS_UNUSED)
{
    struct parent *p = arg;

    close_predecessor(p);
    if (!gs_fsm_is(&p->fsm, INHERITING))
        return;
    LOG_INFO("pods.waiting", "why=\"the running gossamer pod is starting or stopping\"");
    gs_fsm_move(&p->fsm, STANDBY);
    table_clear(&p->table);
    gs_loop_arm(p->loop, &p->deadline, STANDBY_MS / 4);
}

/* In STANDBY, this looks for an active parent. If there is one, it inherits that parent's pods, and
 * otherwise it starts the node. A parent that has already handed over its pods does not inherit
 * them back, but keeps checking that its successor runs. kubelet keeps the old gossamer pod until
 * the new one is ready, so if the new pod disappears instead, the old parent must serve the Node
 * again. */
static void
on_deadline(struct gs_timer *t)
{
    struct parent *p = GS_CONTAINER(t, struct parent, deadline);
    struct gs_channel_events events = { on_inherited, on_predecessor_ended, p };

    if (gs_fsm_is(&p->fsm, INHERITING)) {
        end(p, "the running gossamer pod does not hand over; delete it");
        return;
    }
    close_predecessor(p);
    p->predecessor = gs_channel_connect(p->loop, p->paths.active, GS_SLICE(""), &events);
    if (!p->predecessor || gs_channel_peer_pid(p->predecessor) == getpid()) {
        close_predecessor(p);
        start_node(p);
    } else if (p->has_retired) {
        close_predecessor(p);
        gs_loop_arm(p->loop, t, STANDBY_MS);
    } else if (p->status.proof.text[0]) {
        end(p, "capture does not work, so the running gossamer pod keeps this node");
    } else {
        gs_fsm_move(&p->fsm, INHERITING);
        send_text(p->predecessor, CONTROL_HAND_OVER, "");
        gs_loop_arm(p->loop, t, INHERIT_MS);
    }
}

/* ---- clients ---- */

static const char *
why_not_ready(struct parent *p)
{
    if (p->has_retired || p->status.is_uninstalled)
        return "";
    if (p->status.proof.text[0])
        return p->status.proof.text;
    if (!gs_fsm_is(&p->fsm, SERVING))
        return "the node is starting";
    if (p->table.duty == TABLE_WAITING)
        return "the node waits for other nodes, or for the API server; see gossamer check";
    if (p->table.duty != TABLE_CAPTURING)
        return "the node is stopping";
    if (table_is_served(&p->table))
        p->ready_ms = 0;
    return p->loop->now_ms >= p->ready_ms ? "" : "the running pods are being captured";
}

/* Hands the pods to a new parent. Returns false if that is not possible now. A retired parent has
 * already handed over its pods, and sends none. It can still get this request: if its successor
 * died before becoming active, the link paths.active still points to the retired parent. */
static bool
serve_successor(struct parent *p, struct gs_channel *c)
{
    if (!p->has_retired && (!gs_fsm_is(&p->fsm, SERVING) || p->is_stopping || p->table.successor))
        return false;
    if (!p->has_retired)
        table_set_successor(&p->table, c);
    send_text(c, CONTROL_ALL_SENT, "");
    return true;
}

static void
on_request(void *arg, const struct gs_message *m)
{
    struct client *c = arg;
    struct parent *p = c->parent;
    char uid[POD_UID_TEXT];
    bool is_served = true;

    if (m->type == CONTROL_ADD && !p->has_retired && wire_read_uid(m->bytes, uid)) {
        if (!table_add(&p->table, uid, m->fd, c->channel))
            /* The pod is not accepted. Without a reply, the plugin decides by the pod's Kubernetes
             * namespace whether the pod may start. */
            close_client(c);
        return;
    }
    if (m->fd >= 0)
        close(m->fd);
    if (m->type == CONTROL_READY)
        send_text(c->channel, CONTROL_READY, why_not_ready(p));
    else
        is_served = m->type == CONTROL_HAND_OVER && serve_successor(p, c->channel);
    if (!is_served)
        close_client(c);
}

static void
on_client_ended(void *arg, gs_err e GS_UNUSED)
{
    close_client(arg);
}

/* Clients need no authentication, because only root can reach the socket. */
static void
on_accepted(void *arg, int fd)
{
    struct client *c = gs_zalloc(sizeof(*c));

    c->parent = arg;
    c->channel = gs_channel_new(c->parent->loop, fd,
                                &(struct gs_channel_events){ on_request, on_client_ended, c });
    gs_list_push_back(&c->parent->clients, &c->link);
}

/* ---- start and end ---- */

/* Passes a signal on to the node. A retired node does not get it, so that it can finish its
 * requests until kubelet's grace period ends. */
static void
on_signal(void *arg, int signum)
{
    struct parent *p = arg;

    p->is_stopping = p->is_stopping || signum != SIGHUP;
    if (p->pid > 0 && !gs_fsm_is(&p->fsm, RETIRED) && kill(p->pid, signum) != 0)
        LOG_ERROR("node.not_signaled", "why=\"%s; that needs CAP_KILL\"", strerror(errno));
    if (p->pid == 0 && p->is_stopping)
        end(p, "");
}

static bool
is_noted_as_retired(const struct parent *p)
{
    GS_BUF_LOCAL(uid, POD_UID_TEXT);

    return p->o->pod_uid &&
           gs_file_read(p->paths.retired, GS_FILE_REGULAR, &uid, NULL) == GS_E_OK &&
           gs_slice_eq(gs_buf_slice(&uid), gs_slice_str(p->o->pod_uid));
}

/* Keeps the SPIRE agent's admin socket open to the node. The agent creates it anew at each start,
 * for root and root's group. The node must not join that group, which may have write access to the
 * host's CNI folders, so the socket's group is changed instead. */
static void
on_spire(struct gs_timer *t)
{
    struct parent *p = GS_CONTAINER(t, struct parent, spire);

    child_share_socket(p->o->spire_socket);
    gs_loop_arm(p->loop, t, SPIRE_SOCKET_MS);
}

static void
start(struct parent *p, int listener)
{
    gs_fsm_init(&p->fsm, &state_def, STANDBY);
    gs_list_init(&p->clients);
    gs_timer_init(&p->deadline, on_deadline);
    gs_timer_init(&p->entry, on_entry);
    gs_timer_init(&p->spire, on_spire);
    gs_timer_init(&p->repair_pause, on_repair_pause);
    gs_timer_init(&p->balancing, on_balancing);
    gs_timer_init(&p->oom_group, on_oom_group);
    on_oom_group(&p->oom_group);
    if (p->o->spire_socket)
        on_spire(&p->spire);
    GS_ASSERT(uv_fs_event_init(gs_loop_uv(p->loop), &p->conf_dir) == 0);
    GS_ASSERT(uv_poll_init(gs_loop_uv(p->loop), &p->changes, network_changes_fd()) == 0);
    p->conf_dir.data = p->changes.data = p;
    for (size_t i = 0; i < GS_COUNT(p->signals); i++)
        p->signals[i] = gs_signal_watch(p->loop, signal_numbers[i], on_signal, p);
    p->listener = gs_listener_new(
        p->loop, listener, &(struct gs_listener_events){ .accepted = on_accepted, .arg = p });
    p->table.fails_open = p->o->fails_open;
    p->has_retired = is_noted_as_retired(p);
    sandbox_prove(&p->status);
    if (p->status.proof.text[0]) {
        LOG_ERROR("pods.cannot_capture", "why=\"%s\"", p->status.proof.text);
        p->table.obstacle = p->status.proof.text;
    }
    on_repair_pause(&p->repair_pause);
    on_balancing(&p->balancing);
    on_deadline(&p->deadline);
}

static gs_err
refuse_other_user(struct gs_why *why)
{
    return geteuid() == 0 ? GS_E_OK : gs_refuse(why, GS_E_DENIED, "this command needs root");
}

gs_err
parent_run(const struct parent_options *o, struct gs_why *why)
{
    struct parent p = { .o = o };
    struct rlimit files;
    int listener;
    gs_err e;

    find_paths(o->admin_socket, &p.paths);
    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        (void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){ files.rlim_max, files.rlim_max });
    if ((e = refuse_other_user(why)) != GS_E_OK || (e = sandbox_setup(why)) != GS_E_OK ||
        (e = child_prepare_dirs(o->state_dir, p.paths.run, p.paths.dir, why)) != GS_E_OK)
        return e;
    if ((listener = gs_listen_unix(p.paths.own, 0600, why)) < 0)
        return GS_E_IO;
    p.loop = gs_loop_new("pods", gs_rng_seed_from_system());
    if ((e = table_init(&p.table, p.loop, why)) == GS_E_OK) {
        start(&p, listener);
        gs_loop_run(p.loop);
        table_fini(&p.table);
    }
    gs_loop_free(p.loop);
    return p.failure.text[0] ? gs_refuse(why, GS_E_IO, "%s", p.failure.text) : e;
}

/* ---- other commands ---- */

/* One send() and one read() are enough, because both messages are so short that they arrive in one
 * piece. */
gs_err
parent_ask_ready(const char *admin_socket, struct gs_why *why)
{
    struct {
        struct gs_message_header header;
        char text[sizeof(why->text)];
    } m = { { 0, CONTROL_READY } };
    struct paths paths;
    bool has_reply;
    int fd;

    find_paths(admin_socket, &paths);
    if ((fd = gs_connect_unix(paths.own)) < 0)
        return gs_refuse(why, GS_E_NOT_FOUND,
                         "cannot reach gossamer pods run in this container: %s", strerror(errno));
    has_reply = send(fd, &m, sizeof(m.header), MSG_NOSIGNAL) > 0 &&
                poll(&(struct pollfd){ fd, POLLIN }, 1, ASK_MS) == 1 &&
                read(fd, &m, sizeof(m) - 1) >= (ssize_t)sizeof(m.header);
    close(fd);
    if (!has_reply)
        return gs_refuse(why, GS_E_TIMEOUT, "gossamer pods run does not respond");
    return m.text[0] ? gs_refuse(why, GS_E_AGAIN, "not ready: %s", m.text) : GS_E_OK;
}

gs_err
parent_clean(const char *admin_socket, const char *cni_conf_dir, struct gs_why *why)
{
    struct paths paths;
    gs_err e, entry;
    int fd;

    find_paths(admin_socket, &paths);
    if ((fd = gs_connect_unix(paths.active)) >= 0) {
        close(fd);
        return gs_refuse(why, GS_E_IN_USE, "gossamer pods run is starting on this node");
    }
    if ((e = refuse_other_user(why)) != GS_E_OK || (e = sandbox_setup(why)) != GS_E_OK)
        return e;
    entry = entry_remove(cni_conf_dir, why);
    e = table_clean_others(NULL, why);
    return e != GS_E_OK ? e : entry;
}
