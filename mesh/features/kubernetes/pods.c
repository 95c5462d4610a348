/* pods.c - the node's side of capturing pods. Start reading at update().
 *
 * The node sends its privileged parent process a *plan* for each pod. The parent captures the pod,
 * and *reports* its network namespace. The pod then becomes a workload in the snapshot. When all
 * workers use that snapshot, the pod is *served*, and a further plan lets its containers start.
 * That plan also sets the pod's *guard*, the firewall rules that refuse inbound connections which
 * bypass the node.
 *
 *     node_pods_set ─▶ plan ─▶ parent ─▶ report ─▶ changed() ─▶ snapshot ─▶ workers
 *                        ▲                                                    │
 *                        └── the guard, and that the containers may start ◀───┘ */
#include "mesh/features/kubernetes/pods.h"

#include <limits.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/channel.h>
#include <gossamer/base/file.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/proxy.h>
#include <gossamer/snapshot.h>
#include <gossamer/workload.h>

#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/features/capture/refusals.h"
#include "mesh/features/kubernetes/parent/wire.h"

/* The size limit for the file that lists the meshed namespaces. The CNI plugin reads no more than
 * this. */
#define NAMESPACES_BYTES_MAX (1u << 20)
#define SAVE_AGAIN_MS 5000
/* `gossamer check` reports a running pod that is still not captured after this time. */
#define CAPTURE_MS 5000

struct pod {
    /* The plan for the parent, as far as it follows from the Kubernetes objects. send_plan() fills
     * in the remaining fields. */
    struct pod_plan plan;
    uint64_t sent;  /* the hash of the last plan that was sent; 0: none */
    char *name;     /* NAMESPACE/NAME; NULL: the parent reported it, but the watch has not */
    char *why_not;  /* Why the pod is not captured although its labels ask for the mesh, or NULL. */
    bool is_listed; /* the current call of node_pods_set() has listed the pod */
    bool has_started, is_truncated, has_bad_serving;
    bool expects_plugin; /* it was meshed before its containers started */
    /* When the pod last joined or left the mesh, or when its containers started. */
    uint64_t listed_ms;
    struct pod_report report;
    struct pod_capture capture; /* netns 0: none */
    uint64_t netns;     /* the namespace of the pod's last capture; stays after its release */
    uint64_t published; /* the pod's netns in the snapshot that the workers are adopting */
};

struct listeners_of {
    uint64_t netns;
    int fds[POD_LISTENERS]; /* the listeners, kept here until the proxy has them */
    uint32_t count, expected;
    bool is_added;
};

struct node_pods {
    struct node *node;
    struct gs_channel *parent; /* NULL: stopped */
    struct gs_map by_uid;
    GS_VEC(struct pod *) pods;
    GS_VEC(struct listeners_of) listeners;
    struct parent_status status;
    /* STARTING lasts until this process is active. WAITING lasts until the node is ready and the
     * watch has listed its pods. Plans are sent only from then on. */
    enum { PODS_STARTING, PODS_WAITING, PODS_PLANNING } state;
    bool has_list, has_changed, is_new_machine;
    void (*changed)(void *arg);
    void *arg;
    struct gs_defer update;
    /* Waits until all workers use the snapshot with the newly captured pods. adoption.done is set
     * only during such a wait. */
    struct node_commit adoption;
    struct gs_buf namespaces;
    /* The path of the file in which `namespaces`, the list of meshed namespaces, is saved for the
     * CNI plugin. */
    char path[PATH_MAX];
    bool are_namespaces_saved;
    struct gs_why save_error;
    struct gs_timer save_again;
};

static void
send_message(struct node_pods *p, enum wire type, struct gs_slice bytes)
{
    if (p->parent)
        gs_channel_send(p->parent, &(struct gs_message){ type, -1, bytes });
}

void
node_pods_update(struct node_pods *p)
{
    if (p->parent)
        gs_loop_defer(p->node->loop, &p->update);
}

/* ---- the pods ---- */

static struct pod *
find_or_add(struct node_pods *p, const char uid[POD_UID_TEXT])
{
    struct pod *pod = gs_map_find(&p->by_uid, gs_slice_str(uid));

    if (pod)
        return pod;
    *GS_VEC_PUSH(&p->pods) = pod = gs_zalloc(sizeof(*pod));
    memcpy(pod->plan.uid, uid, POD_UID_TEXT);
    (void)gs_map_put(&p->by_uid, gs_slice_str(pod->plan.uid), pod);
    return pod;
}

static void
remove_pod(struct node_pods *p, size_t at)
{
    struct pod *pod = p->pods.items[at];

    (void)gs_map_remove(&p->by_uid, gs_slice_str(pod->plan.uid));
    GS_VEC_REMOVE(&p->pods, at);
    gs_free(pod->name);
    gs_free(pod->why_not);
    gs_free(pod);
}

/* Joins consecutive ports into ranges. False: the ranges do not fit. */
static bool
copy_ports(struct port_ranges *to, struct pod_ports from)
{
    memset(to, 0, sizeof(*to));
    for (size_t i = 0; i < from.count; i++) {
        if (to->count > 0 && to->items[to->count - 1].last + 1 == from.items[i])
            to->items[to->count - 1].last++;
        else if (to->count < POD_PORTS_MAX)
            to->items[to->count++] = (struct port_range){ from.items[i], from.items[i] };
        else
            return false;
    }
    return true;
}

/* Copies the pod's lists of ports and ranges into the plan, and returns false if one does not fit.
 * Padding bytes stay zero, because plans are compared by their hash. */
static bool
copy_lists(struct pod_plan *plan, const struct pod_spec *s)
{
    bool fits = copy_ports(&plan->probes, s->probes);

    fits = copy_ports(&plan->excluded_inbound, s->excluded_inbound) && fits;
    fits = copy_ports(&plan->excluded_outbound, s->excluded_outbound) && fits;
    memset(plan->subnets, 0, sizeof(plan->subnets));
    plan->subnet_count = 0;
    for (size_t i = 0; i < s->excluded_range_count && i < POD_SUBNETS_MAX; i++) {
        struct cluster_subnet *to = &plan->subnets[plan->subnet_count++];

        to->addr.family = s->excluded_ranges[i].addr.family;
        memcpy(to->addr.ip, s->excluded_ranges[i].addr.ip, sizeof(to->addr.ip));
        to->bits = s->excluded_ranges[i].bits;
    }
    return fits && s->excluded_range_count <= POD_SUBNETS_MAX;
}

static void
set_text(char **to, const char *text)
{
    if (gs_slice_eq(gs_slice_str(*to), gs_slice_str(text)))
        return;
    gs_free(*to);
    *to = text ? gs_strdup(text) : NULL;
}

static bool
was_labelled(const struct node_pods *p, const char *ns)
{
    struct gs_slice rest = gs_buf_slice(&p->namespaces), line;

    while (gs_slice_cut(&rest, '\n', &line)) {
        if (gs_slice_eq(line, gs_slice_str(ns)))
            return true;
    }
    return false;
}

static enum pod_mode
mode_of(const struct pod_spec *s)
{
    if (!s->is_meshed)
        return POD_DIRECT;
    return s->is_leaving ? POD_LEAVING : POD_CAPTURED;
}

static void
set_pod(struct node_pods *p, struct pod *pod, const struct pod_spec *s)
{
    enum pod_mode mode = mode_of(s);
    bool fits = copy_lists(&pod->plan, s);
    char name[512];

    if (mode != pod->plan.mode || s->has_started != pod->has_started)
        pod->listed_ms = p->node->loop->now_ms;
    if (mode != pod->plan.mode)
        pod->expects_plugin =
            s->is_meshed && !pod->name &&
            ((p->has_list ? !s->has_started : p->is_new_machine) || was_labelled(p, s->ns));
    (void)snprintf(name, sizeof(name), "%s/%s", s->ns, s->name);
    set_text(&pod->name, name);
    set_text(&pod->why_not, s->why_not);
    pod->plan.mode = mode;
    pod->has_started = s->has_started;
    pod->is_truncated = !fits || s->omits_exclusions;
    pod->has_bad_serving = s->has_bad_serving;
    pod->is_listed = true;
}

static void
set_namespaces(struct node_pods *p, const struct pod_list *list)
{
    struct gs_buf text = { .max = NAMESPACES_BYTES_MAX };

    for (size_t i = 0; i < list->namespace_count && !p->status.is_uninstalled; i++)
        (void)gs_buf_printf(&text, "%s\n", list->namespaces[i]);
    if (!gs_slice_eq(gs_buf_slice(&text), gs_buf_slice(&p->namespaces)))
        p->are_namespaces_saved = false;
    gs_buf_fini(&p->namespaces);
    p->namespaces = text;
}

void
node_pods_set(struct node_pods *p, const struct pod_list *list)
{
    char uid[POD_UID_TEXT];

    if (!p)
        return;
    p->is_new_machine = list->is_new_machine;
    for (size_t i = 0; i < p->pods.count; i++)
        p->pods.items[i]->is_listed = false;
    for (const struct pod_spec *s = list->pods; s < list->pods + list->count; s++) {
        if (wire_read_uid(gs_slice_str(s->uid), uid))
            set_pod(p, find_or_add(p, uid), s);
    }
    for (size_t i = p->pods.count; i-- > 0;) {
        const struct pod *pod = p->pods.items[i];

        if (pod->is_listed || (!pod->name && pod->capture.netns))
            continue;
        if (pod->sent)
            send_message(p, WIRE_FORGET, gs_slice_str(pod->plan.uid));
        remove_pod(p, i);
    }
    set_namespaces(p, list);
    p->has_list = true;
    node_pods_update(p);
}

const struct pod_capture *
node_pods_find(const struct node_pods *p, const char *uid)
{
    const struct pod *pod = p ? gs_map_find(&p->by_uid, gs_slice_str(uid)) : NULL;

    return pod && pod->capture.netns ? &pod->capture : NULL;
}

bool
node_pods_holds_new(const struct node_pods *p)
{
    if (!p || p->state != PODS_PLANNING || p->status.proof.text[0])
        return false;
    return p->status.has_entry && !p->status.is_uninstalled;
}

bool
node_pods_is_uninstalled(const struct node_pods *p)
{
    return p && p->status.is_uninstalled;
}

void
node_pods_on_change(struct node_pods *p, void (*changed)(void *arg), void *arg)
{
    if (!p)
        return;
    p->changed = changed;
    p->arg = arg;
}

/* ---- listeners ---- */

static bool
is_workload(const struct node_pods *p, uint64_t netns)
{
    const struct workload_table *t = snapshot_current(p->node->hub)->workloads;

    return netns && t && workload_table_pod(t, netns);
}

/* Returns true if the listeners in a pod's network namespace must stay open. They must while the
 * pod is captured. After the pod is gone, they stay open until it has also left the workload table.
 * An open listener keeps the namespace alive, so the kernel cannot give its inode number, which
 * identifies the workload, to another pod. */
static bool
needs_listeners(const struct node_pods *p, uint64_t netns)
{
    GS_VEC_EACH_POINTER(const struct pod, pod, &p->pods) {
        if (pod->netns == netns && (pod->capture.netns || pod->plan.mode == POD_DIRECT))
            return pod->capture.netns != 0;
    }
    return is_workload(p, netns);
}

/* Returns true if all workers use a snapshot that has the pod. Until then, a worker may lack the
 * pod's endpoints and their compiled security policies (rulesets). The result is also true while
 * this process is starting, because a process that takes over from another gets both before it
 * accepts connections. */
static bool
is_served(const struct node_pods *p, uint64_t netns)
{
    return GS_ANY(i, p->pods.count, p->pods.items[i]->plan.served == netns) ||
           p->state == PODS_STARTING;
}

static void
close_unadded(struct listeners_of *l)
{
    while (!l->is_added && l->count > 0)
        gs_fd_close(l->fds[--l->count]);
}

static void
update_listeners(struct node_pods *p)
{
    for (size_t i = p->listeners.count; i-- > 0;) {
        struct listeners_of *l = &p->listeners.items[i];

        if (l->expected > 0)
            continue;
        if (!needs_listeners(p, l->netns)) {
            if (l->is_added)
                proxy_pod_remove(p->node->proxy, l->netns);
            close_unadded(l);
            GS_VEC_REMOVE(&p->listeners, i);
        } else if (!l->is_added && p->node->proxy && is_served(p, l->netns)) {
            proxy_pod_add(p->node->proxy, l->netns, l->fds, l->count);
            l->is_added = true;
        }
    }
}

static void
take_listener(struct node_pods *p, const struct gs_message *m)
{
    struct listeners_of *l = NULL;
    struct pod_listener from;

    GS_ASSERT(m->bytes.len == sizeof(from));
    memcpy(&from, m->bytes.ptr, sizeof(from));
    for (size_t i = 0; i < p->listeners.count && !l; i++)
        l = p->listeners.items[i].netns == from.netns ? &p->listeners.items[i] : NULL;
    if (!l)
        *(l = GS_VEC_PUSH(&p->listeners)) = (struct listeners_of){ from.netns };
    if (l->expected == 0) {
        if (l->is_added)
            proxy_pod_remove(p->node->proxy, l->netns);
        close_unadded(l);
        *l = (struct listeners_of){ from.netns, .expected = from.count };
    }
    l->expected--;
    if (m->fd >= 0)
        l->fds[l->count++] = m->fd;
    else
        LOG_ERROR("pods.no_listener", "why=\"there are too many open files\"");
}

/* ---- plans ---- */

static void
send_plan(struct node_pods *p, struct pod *pod)
{
    const struct snapshot *s = snapshot_current(p->node->hub);
    struct pod_plan *plan = &pod->plan;
    uint64_t hash;

    if (plan->mode != POD_CAPTURED)
        plan->guard = GUARD_OFF;
    else if (!is_workload(p, pod->capture.netns))
        plan->guard = GUARD_AS_IT_IS;
    else
        plan->guard = snapshot_pod_has_ruleset(s, pod->capture.netns) ? GUARD_ON : GUARD_OFF;
    if ((hash = gs_hash(plan, sizeof(*plan), 0) | 1) != pod->sent)
        send_message(p, WIRE_PLAN, gs_slice(plan, sizeof(*plan)));
    pod->sent = hash;
}

static void
on_adopted(struct node_commit *c)
{
    struct node_pods *p = GS_CONTAINER(c, struct node_pods, adoption);

    c->done = NULL;
    for (size_t i = 0; i < p->pods.count; i++)
        p->pods.items[i]->plan.served = p->pods.items[i]->published;
    node_pods_update(p);
}

/* Whether the pod may count as served once the workers have adopted the current snapshot. With
 * SPIRE, a new pod also needs its certificate, so that the first calls of its containers work. */
static bool
may_be_served(const struct node_pods *p, const struct pod *pod)
{
    uint64_t netns = pod->capture.netns;

    return is_workload(p, netns) &&
           (pod->plan.served == netns ||
            workload_table_pod(snapshot_current(p->node->hub)->workloads, netns)->pod->identity !=
                POD_IDENTITY_AWAITED);
}

static void
await_workers(struct node_pods *p)
{
    bool is_needed = false;

    for (size_t i = 0; i < p->pods.count && !p->adoption.done; i++) {
        struct pod *pod = p->pods.items[i];

        pod->published = may_be_served(p, pod) ? pod->capture.netns : 0;
        is_needed = is_needed || pod->published != pod->plan.served;
    }
    if (!is_needed)
        return;
    p->adoption.done = on_adopted;
    node_when_adopted(p->node, &p->adoption);
}

/* Writes the list of meshed namespaces for the CNI plugin, which needs it even right after a
 * reboot. Writing on this thread is acceptable, because the file is tiny and changes only when a
 * namespace's label does. */
static void
save_namespaces(struct node_pods *p)
{
    p->save_error = (struct gs_why){ "" };
    p->are_namespaces_saved =
        gs_file_write(p->path, gs_buf_slice(&p->namespaces), &p->save_error) == GS_E_OK;
    if (!p->are_namespaces_saved)
        gs_loop_arm(p->node->loop, &p->save_again, SAVE_AGAIN_MS);
}

static void
on_save_again(struct gs_timer *t)
{
    node_pods_update(GS_CONTAINER(t, struct node_pods, save_again));
}

static void
update(struct gs_defer *d)
{
    struct node_pods *p = GS_CONTAINER(d, struct node_pods, update);

    if (!p->node->hub)
        return;
    /* Update the listeners before the workloads. Otherwise the workers would refuse the open
     * connections of a pod that was just released. */
    update_listeners(p);
    if (p->has_changed && p->changed) {
        p->changed(p->arg);
        (void)node_records_flush(p->node->records);
    }
    p->has_changed = false;
    if (p->state == PODS_STARTING || !p->has_list)
        return;
    if (!p->are_namespaces_saved && !gs_timer_armed(&p->save_again))
        save_namespaces(p);
    if (!gs_fsm_is(&p->node->phase, NODE_READY))
        return;
    for (size_t i = 0; i < p->pods.count; i++) {
        if (p->pods.items[i]->name)
            send_plan(p, p->pods.items[i]);
    }
    await_workers(p);
    if (p->state == PODS_WAITING)
        send_message(p, WIRE_COMPLETE, GS_SLICE(""));
    p->state = PODS_PLANNING;
}

/* ---- the parent ---- */

static void
take_report(struct node_pods *p, const struct pod_report *r)
{
    struct pod *pod = find_or_add(p, r->uid);
    struct pod_capture now = { r->netns, { r->ips[0], r->ips[1] } };

    if (pod->name && r->error.text[0] && strcmp(r->error.text, pod->report.error.text) != 0)
        LOG_ERROR("pod.failed", "pod=%s why=\"%s\"", pod->name, r->error.text);
    if (pod->name && now.netns != pod->capture.netns)
        GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_INFO, now.netns ? "pod.captured" : "pod.released",
                       "pod=%s", pod->name);
    p->has_changed = p->has_changed || now.netns != pod->capture.netns ||
                     !gs_addr_eq(&now.ips[0], &pod->capture.ips[0]) ||
                     !gs_addr_eq(&now.ips[1], &pod->capture.ips[1]);
    pod->report = *r;
    pod->capture = now;
    /* The kernel reuses the inode numbers of network namespaces. If an older pod still has this
     * number in its `netns`, clear it there. */
    for (size_t i = 0; now.netns && i < p->pods.count; i++) {
        if (p->pods.items[i]->netns == now.netns)
            p->pods.items[i]->netns = 0;
    }
    if (now.netns)
        pod->netns = now.netns;
}

/* Handles a message of the parent. It is not validated, because the parent is root and runs the
 * same binary. */
static void
on_message(void *arg, const struct gs_message *m)
{
    struct node_pods *p = arg;
    struct pod_report r;

    if (m->type == WIRE_LISTENER) {
        take_listener(p, m);
    } else if (m->type == WIRE_REFUSING) {
        refusals_on_applied(refusals_of(p->node, UNSERVED_PODS));
    } else if (m->type == WIRE_STATUS) {
        GS_ASSERT(m->bytes.len == sizeof(p->status));
        memcpy(&p->status, m->bytes.ptr, sizeof(p->status));
        p->has_changed = true;
    }
    for (size_t at = 0; m->type == WIRE_REPORTS && at < m->bytes.len; at += sizeof(r)) {
        memcpy(&r, m->bytes.ptr + at, sizeof(r));
        take_report(p, &r);
    }
    node_pods_update(p);
}

static void
on_ended(void *arg, gs_err e)
{
    LOG_ERROR("pods.no_parent", "error=%s", gs_err_name(e));
    node_pods_stop(arg);
}

/* ---- for operators ---- */

const char *
node_pods_uninstall(struct node_pods *p)
{
    if (!p->status.is_uninstalled || p->status.removal.text[0]) {
        send_message(p, WIRE_UNINSTALL, GS_SLICE(""));
        return p->status.is_uninstalled ? p->status.removal.text : "it has not begun yet";
    }
    for (size_t i = 0; i < p->pods.count; i++) {
        if (p->pods.items[i]->capture.netns)
            return "it still has captured pods; see gossamer check";
    }
    return NULL;
}

const struct parent_status *
node_pods_status(const struct node_pods *p)
{
    return &p->status;
}

const char *
node_pods_save_error(const struct node_pods *p)
{
    return p->save_error.text[0] ? p->save_error.text : NULL;
}

bool
node_pods_next(const struct node_pods *p, size_t *at, struct pod_state *out)
{
    const struct pod *pod;
    bool is_wanted, is_overdue;

    do {
        if (*at >= p->pods.count)
            return false;
        pod = p->pods.items[(*at)++];
    } while (!pod->name);
    *out = (struct pod_state){
        .name = pod->name,
        .why_not = pod->why_not,
        .error = pod->report.error.text[0] ? pod->report.error.text : NULL,
        .is_captured = pod->capture.netns != 0,
        .is_late = pod->capture.netns && pod->expects_plugin && !pod->report.is_timely,
        .is_truncated = pod->plan.mode == POD_CAPTURED && pod->is_truncated,
        .has_bad_serving = pod->has_bad_serving,
    };
    is_wanted = pod->plan.mode == POD_CAPTURED && pod->has_started;
    is_overdue = p->state == PODS_PLANNING && p->node->loop->now_ms >= pod->listed_ms + CAPTURE_MS;
    if (!out->error && !out->is_captured && is_wanted && is_overdue)
        out->error = "no process of it was found; that needs hostPID and CAP_SYS_PTRACE";
    return true;
}

/* ---- start and end ---- */

/* The channel uses a copy of the inherited descriptor. The original stays open, so the parent sees
 * the connection end only when this process exits. */
void *
node_pods_new(struct node *n)
{
    struct node_pods *p = n->has_parent ? gs_zalloc(sizeof(*p)) : NULL;

    if (!p)
        return NULL;
    p->node = n;
    gs_map_init(&p->by_uid, gs_rng_seed_from_system());
    gs_defer_init(&p->update, update);
    gs_timer_init(&p->save_again, on_save_again);
    (void)snprintf(p->path, sizeof(p->path), "%s/" NAMESPACES_FILE, n->config->state_dir);
    gs_buf_init(&p->namespaces, NAMESPACES_BYTES_MAX);
    (void)!gs_file_read(p->path, GS_FILE_REGULAR, &p->namespaces, NULL);
    p->parent = gs_channel_new(n->loop, gs_fd_dup(PARENT_CHANNEL_FD),
                               &(struct gs_channel_events){ on_message, on_ended, p });
    return p;
}

void
node_pods_start(void *self)
{
    struct node_pods *p = self;

    /* If this process takes over from an older one, that process is about to pass on its
     * connections. Give the workers the pods' listeners before that happens. */
    update_listeners(p);
    p->state = PODS_WAITING;
    send_message(p, WIRE_ACTIVE, GS_SLICE(""));
    if (p->parent)
        refusals_start(p->node, UNSERVED_PODS, p->parent, WIRE_REFUSE);
    node_pods_update(p);
}

void
node_pods_stop(void *self)
{
    struct node_pods *p = self;

    if (!p->parent)
        return;
    send_message(p, p->node->duty == NODE_RETIRED ? WIRE_RETIRED : WIRE_STOPPING, GS_SLICE(""));
    refusals_stop(refusals_of(p->node, UNSERVED_PODS));
    gs_channel_close(p->parent);
    p->parent = NULL;
    gs_defer_cancel(&p->update);
    gs_loop_disarm(p->node->loop, &p->save_again);
    if (p->adoption.done)
        gs_list_remove(&p->adoption.link);
    for (size_t i = 0; i < p->listeners.count; i++)
        close_unadded(&p->listeners.items[i]);
}

void
node_pods_free(void *self)
{
    struct node_pods *p = self;

    while (p->pods.count > 0)
        remove_pod(p, p->pods.count - 1);
    gs_map_fini(&p->by_uid);
    gs_buf_fini(&p->namespaces);
    gs_free(p->pods.items);
    gs_free(p->listeners.items);
    gs_free(p);
}
