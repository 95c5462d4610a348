/* table.c - brings each pod in line with its plan. Start reading at reconcile(), which runs after
 * each change of a pod. A periodic scan of /proc finds the namespaces that the CNI plugin has not
 * reported, and repeats what has failed. */
#include "mesh/features/kubernetes/parent/table.h"

#include <stdio.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>

#include "mesh/features/kubernetes/parent/rules.h"
#include "mesh/features/kubernetes/parent/scan.h"

#define SCAN_SOON_MS 10 /* the delay of a scan after a plan, so that one scan serves many plans */
#define SCAN_MS 2000    /* finds pods that started without the plugin, and repeats what failed */

#define EACH_POD(p, t)                                                                             \
    GS_LIST_EACH_SAFE(at_, &(t)->pods)                                                             \
        for (struct pod *p = GS_LIST_ENTRY(at_, struct pod, link); p; p = NULL)

static struct pod *
find(const struct table *t, const char *uid)
{
    EACH_POD(p, t) {
        if (strcmp(p->plan.uid, uid) == 0)
            return p;
    }
    return NULL;
}

/* Returns NULL if the pod is new, and the table already has PODS_MAX. */
static struct pod *
find_or_add(struct table *t, const char *uid)
{
    struct pod *p = find(t, uid);

    if (p)
        return p;
    if (t->count >= PODS_MAX) {
        LOG_ERROR("pods.too_many", "uid=%s limit=%d", uid, PODS_MAX);
        return NULL;
    }
    p = gs_zalloc(sizeof(*p));
    p->table = t;
    p->kept_until_ms = t->loop->now_ms + SCAN_MS;
    (void)snprintf(p->plan.uid, POD_UID_TEXT, "%s", uid);
    memcpy(p->report.uid, p->plan.uid, POD_UID_TEXT);
    gs_list_push_back(&t->pods, &p->link);
    t->count++;
    return p;
}

static void
close_box(struct pod *p)
{
    sockets_forbid(&p->table->sockets, &p->box);
    sandbox_close(&p->box);
    p->applied = p->announced = p->report.netns = 0;
    p->report.is_timely = false;
    p->sets = SETS_UNKNOWN;
    memset(p->report.ips, 0, sizeof(p->report.ips));
    p->pid = 0;
}

static void
drop(struct pod *p)
{
    close_box(p);
    gs_list_remove(&p->link);
    p->table->count--;
    gs_free(p);
}

static bool
has_rules(const struct pod *p)
{
    return p->box.netns && p->box.nftables >= 0;
}

/* ---- messages ---- */

static void
send_fd(struct gs_channel *to, uint16_t type, struct gs_slice bytes, int fd)
{
    gs_channel_send(to, &(struct gs_message){ type, gs_fd_dup(fd), bytes });
}

static void
hand_over(const struct pod *p)
{
    struct gs_channel *to = p->table->successor;
    struct gs_slice uid = gs_slice_str(p->plan.uid);

    if (!to || !has_rules(p))
        return;
    send_fd(to, CONTROL_NAMESPACE, uid, p->box.fd);
    for (uint32_t i = 0; i < p->box.listener_count; i++)
        send_fd(to, CONTROL_LISTENER, uid, p->box.listeners[i]);
    send_fd(to, CONTROL_NFTABLES, uid, p->box.nftables);
}

static void
send_listeners(struct pod *p)
{
    struct pod_listener l = { p->report.netns, p->box.listener_count };

    for (uint32_t i = 0; i < l.count && l.netns && l.netns != p->announced; i++)
        send_fd(p->table->node, WIRE_LISTENER, gs_slice(&l, sizeof(l)), p->box.listeners[i]);
    p->announced = l.netns;
}

/* Sends the queued reports about pods to the node. The node must get all reports of a change in one
 * message. Otherwise the pods that are reported first would call the pods of a later message as if
 * those were not in the mesh. */
static void
send_reports(struct gs_defer *d)
{
    struct table *t = GS_CONTAINER(d, struct table, send);

    if (t->node) {
        gs_channel_send(t->node,
                        &(struct gs_message){ WIRE_REPORTS, -1, gs_buf_slice(&t->reports) });
        EACH_POD(p, t)
            send_listeners(p);
    }
    gs_buf_fini(&t->reports);
}

static void
report(struct pod *p)
{
    if (p->report.netns != p->announced)
        p->announced = 0;
    (void)gs_buf_put(&p->table->reports, &p->report, sizeof(p->report));
    gs_loop_defer(p->table->loop, &p->table->send);
}

/* ---- one pod ---- */

static struct pod_plan
effective_plan(const struct pod *p)
{
    struct pod_plan plan = p->plan;

    plan.served = 0;
    plan.fails_closed =
        plan.mode == POD_CAPTURED && !p->table->fails_open && p->table->duty != TABLE_REMOVING;
    if (p->table->duty == TABLE_RELEASING) {
        plan.guard = GUARD_AS_IT_IS;
        plan.mode = POD_DIRECT;
    } else if (p->table->duty == TABLE_REMOVING && plan.mode == POD_CAPTURED) {
        plan.guard = GUARD_OFF;
        plan.mode = POD_LEAVING;
    }
    return plan;
}

static void
answer_plugin(struct pod *p, const struct pod_plan *plan)
{
    const char *why =
        p->report.error.text[0] ? p->report.error.text : "the proxy is not ready for it";

    if (!p->plugin || p->table->duty == TABLE_RELEASING)
        return;
    if (plan->mode == POD_CAPTURED && (!p->applied || p->plan.served != p->box.netns)) {
        gs_channel_send(p->plugin, &(struct gs_message){ CONTROL_WAIT, -1, gs_slice_str(why) });
        return;
    }
    gs_channel_send(p->plugin, &(struct gs_message){ CONTROL_START, -1 });
    p->plugin = NULL;
}

static gs_err
repair(struct pod *p, const struct pod_plan *plan, struct gs_why *why)
{
    bool restored = false;
    gs_err e = sandbox_repair(&p->box, plan, &restored, why);

    if (restored && e == GS_E_OK)
        LOG_WARN("pod.repaired", "uid=%s why=\"a program in the pod has changed gossamer's rules\"",
                 p->plan.uid);
    return e;
}

static gs_err
apply(struct pod *p, const struct pod_plan *plan, struct gs_why *why)
{
    uint64_t hash = gs_hash(plan, sizeof(*plan), 0) | 1;
    bool had_rules = has_rules(p), was_captured = p->report.netns != 0;
    gs_err e;

    if (p->applied == hash)
        return had_rules ? repair(p, plan, why) : GS_E_OK;
    p->applied = 0;
    if (!had_rules)
        p->sets = SETS_EMPTY;
    if ((e = sandbox_apply(&p->box, plan, why)) != GS_E_OK) {
        if (!had_rules)
            sandbox_close_sockets(&p->box);
        return e;
    }
    p->applied = hash;
    p->report.is_timely = p->report.is_timely || p->box.had_rules;
    p->report.netns = plan->mode != POD_DIRECT ? p->box.netns : 0;
    sockets_allow(&p->table->sockets, &p->box);
    if (p->report.netns && !was_captured)
        hand_over(p);
    return GS_E_OK;
}

static bool
writes_rules(const struct table *t)
{
    return t->duty != TABLE_WAITING && t->duty != TABLE_RETIRED;
}

/* Writes the list of addresses to which connections are refused into the pod's nftables sets. A pod
 * also works without that list, so a failure is only logged. The next scan tries again. */
static void
write_refusals(struct pod *p)
{
    bool is_served = p->has_plan && p->plan.served == p->box.netns;
    struct gs_why why;

    if (!has_rules(p) || p->sets == SETS_CURRENT || (p->sets == SETS_EMPTY && !is_served))
        return;
    if (refused_replace(p->box.nftables, RULES_TABLE, &p->table->refused, &why) == GS_E_OK)
        p->sets = SETS_CURRENT;
    else
        LOG_WARN("refusal.failed", "uid=%s why=\"%s\"", p->plan.uid, why.text);
}

/* Brings one pod in line with its plan, and reports the result to the node. It also removes old
 * rules from a pod outside the mesh. A pod that left the mesh while no parent process ran still has
 * its guard, the nftables table that refuses inbound connections which bypass the node (rules.h).
 * This cleanup is skipped during a hand-over to a new parent, because the new parent may just have
 * written that guard. */
static void
reconcile(struct pod *p)
{
    struct pod_plan plan = effective_plan(p);
    struct pod_report former = p->report;
    struct gs_why why = { "" };
    gs_err e = GS_E_OK;

    if (!p->has_plan || !writes_rules(p->table))
        return;
    if (p->table->obstacle) {
        if (plan.mode == POD_CAPTURED)
            e = gs_refuse(&why, GS_E_UNSUPPORTED, "this Node cannot capture pods: %s",
                          p->table->obstacle);
    } else if (plan.mode == POD_CAPTURED || has_rules(p)) {
        p->is_clean = false;
        if (p->box.netns)
            e = apply(p, &plan, &why);
        write_refusals(p);
    } else if (p->box.netns && plan.guard == GUARD_OFF && !p->table->successor) {
        e = sandbox_clean(&p->box, &why);
        p->is_clean = e == GS_E_OK;
        close_box(p);
    }
    p->report.error = e == GS_E_OK ? (struct gs_why){ "" } : why;
    if (memcmp(&former, &p->report, sizeof(former)) != 0)
        report(p);
    answer_plugin(p, &plan);
}

/* ---- finding namespaces ---- */

static bool
is_missing(const struct pod *p)
{
    if (!p->has_plan || p->is_clean || p->plugin || p->table->obstacle)
        return false;
    if (p->plan.mode != POD_CAPTURED || p->table->duty == TABLE_REMOVING)
        return !p->box.netns;
    return p->pid == 0 || scan_netns(p->pid) != p->box.netns;
}

/* Takes the pod's namespace from the scan. It may differ from the known one, because a pod whose
 * sandbox fails gets a new one, and keeps its UID. */
static void
look_up(struct pod *p, const struct scan *s)
{
    const struct scan_item *item = scan_find(s, p->plan.uid, p->box.netns);
    struct sandbox box;

    p->is_clean = !item && p->plan.mode != POD_CAPTURED;
    if (item && item->netns != p->box.netns && sandbox_open(&box, scan_open(item)) == GS_E_OK) {
        close_box(p);
        p->box = box;
        report(p);
    }
    if (item && item->netns == p->box.netns)
        p->pid = item->pid;
}

static void
on_scan(struct gs_timer *timer)
{
    struct table *t = GS_CONTAINER(timer, struct table, scan);
    struct scan s = { 0 };
    bool has_run = false;

    EACH_POD(p, t) {
        if (is_missing(p)) {
            if (!has_run)
                scan_run(&s);
            has_run = true;
            look_up(p, &s);
        }
        if (p->has_plan) {
            if (has_rules(p) && p->plan.mode == POD_DIRECT && p->applied &&
                !sandbox_is_in_use(&p->box))
                sandbox_close_sockets(&p->box);
            reconcile(p);
        } else if (!p->plugin && t->loop->now_ms >= p->kept_until_ms) {
            close_box(p);
            report(p);
            drop(p);
        }
    }
    gs_free(s.found.items);
    gs_loop_arm(t->loop, timer, SCAN_MS);
}

static bool
scans(const struct table *t)
{
    return t->duty == TABLE_CAPTURING || t->duty == TABLE_REMOVING;
}

static void
scan_soon(struct table *t)
{
    if (scans(t) &&
        (!gs_timer_armed(&t->scan) || t->scan.due_ms > t->loop->now_ms + 2 * SCAN_SOON_MS))
        gs_loop_arm(t->loop, &t->scan, SCAN_SOON_MS);
}

gs_err
table_clean_others(const struct table *t, struct gs_why *why)
{
    gs_err result = GS_E_OK, e;
    struct scan s;

    scan_run(&s);
    for (size_t i = 0; i < s.found.count; i++) {
        const struct pod *p = t ? find(t, s.found.items[i].uid) : NULL;
        struct sandbox box;

        if ((p && p->has_plan && has_rules(p)) ||
            sandbox_open(&box, scan_open(&s.found.items[i])) != GS_E_OK)
            continue;
        if ((e = sandbox_clean(&box, why)) != GS_E_OK)
            result = e;
        sandbox_close(&box);
    }
    gs_free(s.found.items);
    return result;
}

/* ---- the node ---- */

void
table_set_duty(struct table *t, enum table_duty duty)
{
    t->duty = duty;
    gs_loop_disarm(t->loop, &t->scan);
    EACH_POD(p, t) {
        /* When a new parent has taken over, close our copies of the listeners and of the socket
         * that owns the redirect rules. If we kept them and the new parent died, the rules would
         * stay, and the pods' connections would hang. */
        if (duty == TABLE_RETIRED)
            sandbox_close_sockets(&p->box);
        reconcile(p);
    }
    if (scans(t))
        on_scan(&t->scan);
}

/* Sends the reports of all pods at once, before the node's process is started. A node that takes
 * over from an older one needs them right at its start. */
void
table_set_node(struct table *t, struct gs_channel *node)
{
    t->node = node;
    gs_buf_fini(&t->reports);
    EACH_POD(p, t) {
        p->has_plan = false;
        p->announced = 0;
        report(p);
    }
    gs_defer_cancel(&t->send);
    send_reports(&t->send);
}

void
table_plan(struct table *t, const struct pod_plan *plan)
{
    struct pod *p = find_or_add(t, plan->uid);

    if (!p)
        return;
    p->plan = *plan;
    p->has_plan = true;
    reconcile(p);
    if (!p->box.netns && !p->is_clean)
        scan_soon(t);
}

/* Replaces the list of addresses to which the pods' connections are refused. Only the added and
 * removed addresses are written to each pod's nftables sets, so the cost does not grow with the
 * length of the list. */
void
table_refuse(struct table *t, struct refused list)
{
    struct refused removed = refused_without(&t->refused, &list);
    struct refused added = refused_without(&list, &t->refused);

    refused_fini(&t->refused);
    t->refused = list;
    EACH_POD(p, t) {
        if (p->sets == SETS_CURRENT && has_rules(p) &&
            refused_change(p->box.nftables, RULES_TABLE, &removed, &added) != GS_E_OK)
            p->sets = SETS_UNKNOWN;
        if (writes_rules(t))
            write_refusals(p);
    }
    refused_fini(&removed);
    refused_fini(&added);
}

void
table_end_refusals(struct table *t)
{
    refused_fini(&t->refused);
    EACH_POD(p, t) {
        p->sets = SETS_UNKNOWN;
        write_refusals(p);
        p->sets = SETS_EMPTY;
    }
}

bool
table_is_served(const struct table *t)
{
    EACH_POD(p, t) {
        if (p->has_plan && p->report.netns && p->plan.served != p->report.netns)
            return false;
    }
    return true;
}

void
table_forget(struct table *t, const char *uid)
{
    struct pod *p = find(t, uid);

    if (!p)
        return;
    close_box(p);
    /* Report to the node that the pod is no longer captured. An earlier report may still be on its
     * way, and without this one the node would take the pod for captured again. */
    report(p);
    drop(p);
}

void
table_repair(struct table *t)
{
    EACH_POD(p, t) {
        if (sandbox_has_changed(&p->box))
            reconcile(p);
    }
}

/* ---- the plugin ---- */

bool
table_add(struct table *t, const char *uid, int fd, struct gs_channel *plugin)
{
    struct sandbox box;
    struct pod *p;

    if (sandbox_open(&box, fd) != GS_E_OK)
        return false;
    if (!(p = find_or_add(t, uid)) || p->box.netns == box.netns) {
        sandbox_close(&box);
    } else {
        close_box(p);
        p->box = box;
        sandbox_find_addresses(&p->box);
        memcpy(p->report.ips, p->box.ips, sizeof(p->box.ips));
        p->report.is_timely = true;
        report(p);
    }
    if (!p)
        return false;
    p->plugin = plugin;
    /* The pod has no plan, so the node's watch of the API server has not reported it yet. Ask the
     * plugin to wait for that, unless this is a static pod, which is recognized by a UID without
     * dashes. */
    if (!p->has_plan && t->duty == TABLE_CAPTURING && strchr(uid, '-'))
        gs_channel_send(plugin, &(struct gs_message){ CONTROL_UNKNOWN, -1 });
    reconcile(p);
    return true;
}

bool
table_plugin_left(struct table *t, const struct gs_channel *plugin)
{
    bool has_waited = false;

    EACH_POD(p, t) {
        if (p->plugin == plugin) {
            p->plugin = NULL;
            has_waited = true;
        }
    }
    return has_waited;
}

/* ---- other parents ---- */

void
table_set_successor(struct table *t, struct gs_channel *successor)
{
    t->successor = successor;
    EACH_POD(p, t)
        hand_over(p);
}

void
table_inherit(struct table *t, const struct gs_message *m)
{
    char uid[POD_UID_TEXT];
    struct pod *p = m->fd >= 0 && wire_read_uid(m->bytes, uid) ? find_or_add(t, uid) : NULL;

    if (p && m->type == CONTROL_NAMESPACE) {
        close_box(p);
        (void)!sandbox_open(&p->box, m->fd);
    } else if (p && p->box.netns && m->type == CONTROL_LISTENER &&
               p->box.listener_count < POD_LISTENERS) {
        p->box.listeners[p->box.listener_count++] = m->fd;
    } else if (p && p->box.netns && m->type == CONTROL_NFTABLES && !has_rules(p)) {
        p->box.nftables = m->fd;
        p->report.netns = p->box.listener_count > 0 ? p->box.netns : 0;
        p->report.is_timely = true;
        sockets_allow(&t->sockets, &p->box);
        report(p);
        reconcile(p);
    } else if (m->fd >= 0) {
        close(m->fd);
    }
}

/* ---- start and end ---- */

gs_err
table_init(struct table *t, struct gs_loop *loop, struct gs_why *why)
{
    *t = (struct table){ .loop = loop };
    gs_list_init(&t->pods);
    gs_timer_init(&t->scan, on_scan);
    gs_defer_init(&t->send, send_reports);
    gs_buf_init(&t->reports, CHANNEL_BYTES_MAX);
    return sockets_start(&t->sockets, why);
}

void
table_clear(struct table *t)
{
    EACH_POD(p, t)
        drop(p);
    refused_fini(&t->refused);
    table_set_duty(t, TABLE_WAITING);
}

void
table_fini(struct table *t)
{
    gs_defer_cancel(&t->send);
    gs_buf_fini(&t->reports);
    sockets_stop(&t->sockets);
}

void
table_check(const struct table *t)
{
    size_t count = 0, lent = 0;

    EACH_POD(p, t) {
        count++;
        GS_ASSERT(find(t, p->plan.uid) == p);
        GS_ASSERT(p->report.netns == 0 || p->report.netns == p->box.netns);
        GS_ASSERT(p->announced == 0 || p->announced == p->box.netns);
        GS_ASSERT(p->box.netns != 0 || (p->box.listener_count == 0 && p->applied == 0));
        for (size_t i = 0; i < t->sockets.allowed.count; i++)
            lent += t->sockets.allowed.items[i].netns == p->box.netns &&
                    t->sockets.allowed.items[i].fd == p->box.fd;
    }
    GS_ASSERT(count == t->count);
    GS_ASSERT(count <= PODS_MAX);
    GS_ASSERT(lent == t->sockets.allowed.count);
    GS_ASSERT(gs_timer_armed(&t->scan) == scans(t));
}
