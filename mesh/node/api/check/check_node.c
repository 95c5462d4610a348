/* check_node.c - finds problems of the node itself: its process, its disk, its services, and who
 * can reach it. Each put_*() function examines one subject, and adds a finding if something is
 * wrong. No other node is asked. */
#include "mesh/node/api/check/check_parts.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <gossamer/base/file.h>
#include <gossamer/base/cgroup.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/contain.h>
#include <gossamer/base/map.h>
#include <gossamer/base/problem.h>
#include <gossamer/h2_library.h>
#include <gossamer/proxy.h>
#include <gossamer/limits/requests.h>

#include "mesh/node/api/decisions.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/config_apply.h"
#include "mesh/node/host/confine.h"
#include "mesh/node/host/container.h"
#include "mesh/node/host/crashes.h"
#include "mesh/node/host/notify.h"
#include "mesh/node/host/log_level.h"
#include "mesh/model/admin/effect.h"
#include "mesh/node/faults.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/node/instances/host_names.h"
#include "mesh/node/instances/served.h"
#include "mesh/node/instances/registry.h"
#include "mesh/node/reload.h"
#include "mesh/node/instances/services.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/node/history/stat_window.h"

/* A limit of open files below this value causes a warning. Each request takes two descriptors. */
#define DESCRIPTORS_LOW 1024

/* Chooses a hint by whether systemd runs this node. */
static const char *
advice(const struct node *n, const char *with_systemd, const char *otherwise)
{
    return n->notify && n->notify->socket[0] ? with_systemd : otherwise;
}

/* ---- the process ---- */

static void
put_ready(struct check_lines *l, const struct node *n)
{
    const char *name = n->config->node;

    switch ((enum node_phase)n->phase.state) {
    case NODE_READY:
        check_put(l, "node", "ready", CHECK_OK, NULL, "node %s is ready", name);
        break;
    case NODE_NOT_READY:
        /* If the node is not ready because its certificate is missing or a feature is not ready,
         * another check reports that. */
        if (!identity_is_ready(n->identity) || features_lack(n))
            break;
        if (n->policy_lost) {
            check_put(
                l, "node", "ready", CHECK_ERROR,
                "start another node, or restore mesh.state; gossamer node open serves without "
                "the lost policy, also what it denied",
                "node %s is not ready: its mesh.state was damaged or deleted", name);
            break;
        }
        check_put(
            l, "node", "ready", CHECK_ERROR,
            terms_are_limited(&n->config->invite) ? "make sure that a full node of gossip.join is "
                                                    "ready, and that the invite is current"
                                                  : "make sure that a node of gossip.join is "
                                                    "ready, can be reached, and has the same key",
            "node %s is not ready: it has not received the routing policy from another node", name);
        break;
    case NODE_DRAINING:
        check_put(l, "node", "ready", CHECK_ERROR, "gossamer check --wait 30s",
                  "node %s is stopping", name);
        break;
    }
}

static void
put_reload(struct check_lines *l, const struct node *n)
{
    struct reload_last last;
    const struct gs_problem *p;
    const char *hint;
    char place[300] = "";

    if (!node_reload_last(n->reload, &last) || last.result != RELOAD_REJECTED)
        return;
    p = last.error;
    if (p->file && p->line > 0)
        (void)snprintf(place, sizeof(place), "%.200s:%u:%u: ", p->file, p->line, p->column);
    else if (p->file)
        (void)snprintf(place, sizeof(place), "%.200s: ", p->file);
    hint = p->hint;
    if (!hint)
        hint = advice(n, "correct that, then run: systemctl reload gossamer",
                      "correct that, and reload the node again");
    check_put(l, "node", "reload", CHECK_ERROR, hint, "the last reload was rejected: %s%s%s%s",
              place, p->field ? p->field : "", p->field ? ": " : "", p->message);
}

/* Warns if the binary or the configuration file has changed since the node loaded it. Linux appends
 * " (deleted)" to the link /proc/self/exe when the binary is replaced or removed. */
static void
put_outdated(struct check_lines *l, const struct node *n)
{
    const char *end,
        *hint = advice(n, "sudo systemctl reload gossamer",
                       "repeat its gossamer run with --take-over, or restart its container");
    char path[PATH_MAX] = "";

    if (readlink("/proc/self/exe", path, sizeof(path) - 1) > 0 &&
        (end = strstr(path, " (deleted)")))
        check_put(l, "node", "binary-changed", CHECK_WARNING, hint,
                  "%.*s was replaced, but the node still runs the old binary", (int)(end - path),
                  path);
    if (config_file_changed(n->config))
        check_put(l, "node", "file-changed", CHECK_WARNING, hint,
                  "%s has changed since the node loaded it", n->config->file);
}

static void
put_process(struct check_lines *l, const struct node *n)
{
    struct log_level_now now = log_level_now(n->log);
    struct check_names blocked = { .count = 0 };
    struct gs_contained bugs = gs_contained();
    struct rlimit most;

    if (bugs.count > 0)
        check_put(l, "node", "assertions", CHECK_WARNING,
                  "please report the log lines with assertion.contained",
                  "a bug has reset single connections: %" PRIu64
                  " assertions failed, the last at %s:%d",
                  bugs.count, bugs.last->file, bugs.last->line);
    if (getrlimit(RLIMIT_NOFILE, &most) == 0 && most.rlim_cur < DESCRIPTORS_LOW)
        check_put(l, "node", "descriptors", CHECK_WARNING,
                  "raise LimitNOFILE= of its unit, --ulimit nofile of its container, or ulimit -n",
                  "the node may open only %llu files, and a request takes two",
                  (unsigned long long)most.rlim_cur);
    if (now.level == GS_LOG_DEBUG)
        check_put(l, "node", "log", CHECK_WARNING, "gossamer debug log info",
                  "the log level is debug, which makes the node slower");
    for (size_t i = 0; n->faults && i < n->faults->count; i++)
        check_names_add(&blocked, "%s", n->faults->items[i].name);
    if (blocked.count > 0)
        check_put(l, "node", "faults", CHECK_WARNING, "gossamer debug unblock --all",
                  "gossamer debug block cuts this node off from %s", check_names_text(&blocked));
}

static void
put_libraries(struct check_lines *l)
{
    struct h2_library h2 = h2_library();

    if (h2.ends_connections)
        check_put(l, "node", "library", CHECK_WARNING,
                  "update nghttp2 to 1.69 or later and reload the node, or use the single binary",
                  "nghttp2 %s has a known fault: one malformed HTTP/2 request or response ends "
                  "all calls on its connection, also those of other callers",
                  h2.version);
    if (h2.lacks_flood_limits)
        check_put(l, "node", "library", CHECK_WARNING,
                  "build gossamer with nghttp2 1.61 or later, or use the single binary",
                  "gossamer was built with an nghttp2 that cannot limit floods of RST_STREAM or "
                  "CONTINUATION frames");
}

/* Shows which layers of the sandbox are active. A missing one is no warning, because most operators
 * cannot change their kernel, and would learn to ignore warnings. */
static void
put_layers(struct check_lines *l, const struct confine_state *s)
{
    if (s->calls.is_active && s->files.is_active)
        check_put(l, "security", "sandbox", CHECK_OK, NULL,
                  "the sandbox is active: seccomp and Landlock");
    else if (s->calls.is_active)
        check_put(l, "security", "sandbox", CHECK_OK, NULL,
                  "the sandbox has seccomp, but not Landlock: %s", s->files.why_not);
    else if (s->files.is_active)
        check_put(l, "security", "sandbox", CHECK_OK, NULL,
                  "the sandbox has Landlock, but not seccomp: %s", s->calls.why_not);
    else if (strcmp(s->calls.why_not, s->files.why_not) == 0)
        check_put(l, "security", "sandbox", CHECK_OK, NULL, "the sandbox is off: %s",
                  s->calls.why_not);
    else
        check_put(l, "security", "sandbox", CHECK_OK, NULL,
                  "the sandbox is off. seccomp: %s. Landlock: %s", s->calls.why_not,
                  s->files.why_not);
}

static void
put_sandbox(struct check_lines *l, const struct node *n)
{
    const char *replaced = confine_replaced_folder();
    /* A node that only this machine can reach is a trial, such as the demo. */
    bool is_exposed = !gs_addr_is_loopback(&n->config->gossip.bind) ||
                      (n->proxy && !gs_addr_is_loopback(&n->config->proxy.inbound));

    if (!confine_state())
        return;
    put_layers(l, confine_state());
    if (replaced)
        check_put(
            l, "node", "folder-replaced", CHECK_WARNING,
            advice(n, "sudo systemctl reload gossamer",
                   "repeat its gossamer run with --take-over, or restart its container"),
            "%s was created after the node started, so its sandbox does not let it write there",
            replaced);
    if (container_is_host_root())
        check_put(l, "security", "root", is_exposed ? CHECK_WARNING : CHECK_OK,
                  is_exposed ? "run it as another user; sudo gossamer install sets that up" : NULL,
                  "the node runs as root, so it could leave its sandbox through the socket of "
                  "systemd or Docker");
}

/* Returns the hint on where to find the log of a process that has crashed. */
static const char *
log_hint(const struct node *n)
{
    if (n->has_parent)
        return "read the log of the gossamer pod; try kubectl logs --previous, too";
    return advice(n, "journalctl -u gossamer --since yesterday",
                  "read the log of the node or its container");
}

/* Reports the recent crashes of the node, with one finding for each cause, the latest first. */
static void
put_crashes(struct check_lines *l, const struct node *n)
{
    struct crash all[CRASHES_MAX];
    size_t count = crashes_list(all);
    uint64_t now_ms = gs_clock_wall_ms();

    for (size_t i = 0; i < count; i++) {
        uint64_t minutes = now_ms > all[i].wall_ms ? (now_ms - all[i].wall_ms) / 60000 : 0;
        size_t times = 1;

        for (size_t k = i + 1; all[i].cause[0] && k < count; k++) {
            if (strcmp(all[k].cause, all[i].cause) == 0) {
                all[k].cause[0] = '\0';
                times++;
            }
        }
        if (all[i].cause[0])
            check_put(l, "node", "crashes", CHECK_WARNING, log_hint(n),
                      "the node died %s%zu time%s in the last day, last %" PRIu64 "h%02" PRIu64
                      "m ago (%s)",
                      count == CRASHES_MAX ? "at least " : "", times, times == 1 ? "" : "s",
                      minutes / 60, minutes % 60, all[i].cause);
    }
}

/* Lists the processes that were replaced by a take-over and still have connections. That is normal
 * for a while. After a day it is a warning, because a client's pool probably never reconnects. */
static void
put_old_processes(struct check_lines *l, const struct node *n)
{
    for (const struct gs_list *at = n->old_reports.next;
         n->old_processes > 0 && at != &n->old_reports; at = at->next) {
        const struct old_process *p =
            GS_LIST_ENTRY((struct gs_list *)(uintptr_t)at, struct old_process, link);
        uint64_t now_ms = n->loop->now_ms;
        uint64_t minutes = now_ms > p->retired_ms ? (now_ms - p->retired_ms) / 60000 : 0;
        bool lasts = minutes >= 24 * 60;
        const char *plural = p->in_flight == 1 ? "" : "s";
        char hint[96];

        (void)snprintf(hint, sizeof(hint), "let its clients reconnect, or end it: kill %" PRIu64,
                       p->pid);
        check_put(l, "node", "old-process", lasts ? CHECK_WARNING : CHECK_OK, lasts ? hint : NULL,
                  "process %" PRIu64 " was replaced %" PRIu64 "h%02" PRIu64
                  "m ago, and still has %" PRIu64 " connection%s or request%s",
                  p->pid, minutes / 60, minutes % 60, p->in_flight, plural, plural);
    }
}

/* Reports if the state cannot be saved. Also lists the state files that were damaged at a start,
 * and were renamed to FILE.bad.TIME. */
static void
put_state(struct check_lines *l, const struct node *n)
{
    const char *dir = n->config->state_dir;
    const char *trouble = persist_error(n->persist);
    struct check_names names = { .count = 0 };
    const struct dirent *e;
    DIR *d = opendir(dir);
    char hint[512];

    (void)snprintf(hint, sizeof(hint), "df -h %.400s", dir);
    if (trouble)
        check_put(l, "node", "state", CHECK_ERROR, hint,
                  "%s; until it works, changes of the policy are refused", trouble);
    while (d && (e = readdir(d))) {
        if (strstr(e->d_name, ".bad."))
            check_names_add(&names, "%.100s", e->d_name);
    }
    if (d)
        (void)closedir(d);
    (void)snprintf(hint, sizeof(hint), "rm %.400s/*.bad.*", dir);
    if (names.count > 0)
        check_put(l, "node", "state-set-aside", CHECK_WARNING, hint,
                  "state files were damaged, so the node started without them: %s",
                  check_names_text(&names));
}

/* Warns if the access log cannot be written. Only the node itself can test that, because systemd
 * makes most directories read-only for its process. */
static void
put_access_log(struct check_lines *l, const struct node *n)
{
    const char *file = n->config->access_log.file;
    struct proxy_counters now, then;
    char target[2 * PATH_MAX], dir[2 * PATH_MAX];

    if (file && !config_is_given(n->config, schema_find("access_log.format")))
        check_put(l, "node", "access-log", CHECK_WARNING, "add access_log.format: json, and reload",
                  "access_log.file is set, but nothing is logged without a format");
    if (!file || n->config->access_log.format == ACCESS_OFF)
        return;
    if (gs_file_standard_fd(file) < 0 && access(file, W_OK) != 0)
        file = gs_link_target(file, target); /* a missing log would be created there */
    (void)snprintf(dir, sizeof(dir), "%s", file);
    stat_window_counters(n->window, STAT_MINUTE, &now, &then);
    if (gs_file_standard_fd(file) < 0 && access(file, W_OK) != 0 &&
        (errno != ENOENT || access(dirname(dir), W_OK) != 0))
        check_put(l, "node", "access-log", CHECK_WARNING,
                  "change access_log.file; under systemd, a file outside /var/log/gossamer needs "
                  "ReadWritePaths= in the unit",
                  "cannot write the access log %s: %s", file, strerror(errno));
    else if (now.access_failures > then.access_failures)
        check_put(l, "node", "access-log", CHECK_WARNING, "df -h",
                  "writing or rotating the access log %s failed in the last minute", file);
}

/* ---- services ---- */

/* Warns of instances on whose port another user or unit listens. That can happen because any user
 * can take the port while the application is down. */
static void
put_foreign_listeners(struct check_lines *l, const struct workload_table *t)
{
    struct check_names names = { .count = 0 };

    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        for (const struct workload_port *p = w->ports; p < w->ports + w->port_count; p++) {
            if (!p->owner_is_stranger || p->owner_gone)
                continue;
            if (p->reserved_uid != GS_UID_NONE && p->owner != p->reserved_uid)
                check_names_add(&names, "%s at %s (user %u, not %u)", p->service,
                                GS_ADDR_TEXT_OF(&p->address), p->owner, p->reserved_uid);
            else
                check_names_add(&names, "%s at %s (user %u, but not in %s)", p->service,
                                GS_ADDR_TEXT_OF(&p->address), p->owner, p->reserved_cgroup);
        }
    }
    if (names.count > 0)
        check_put(
            l, "data plane", "listeners", CHECK_WARNING,
            "find the process with ss -ltnpe; if it belongs to the service, set listener_uid, "
            "or register it with --listener-uid",
            "these instances get no requests, because another user or unit listens on their "
            "port: %s",
            check_names_text(&names));
}

static void
put_rejected_file(void *arg, const char *error)
{
    check_put(arg, "node", "services.d", CHECK_ERROR,
              "correct the file; the node reads it again by itself", "not in effect: %s", error);
}

/* Reports the problems of workloads that cannot be found by validating one configuration file
 * alone: instances of one service with different protocols, and identity.cgroup on a machine where
 * cgroups are not available. */
static void
put_workloads(struct check_lines *l, const struct workload_table *t)
{
    struct check_names mixed = { .count = 0 };
    struct gs_why why;

    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        for (const struct workload_port *p = w->ports; p < w->ports + w->port_count; p++) {
            const struct local_service *s = local_services_find(
                &t->services, &(struct local_service){ w->ns, p->service, p->port });

            if (w->state == WORKLOAD_DECLARED && p->address.family != 0 &&
                s->protocol != p->protocol)
                check_names_add(&mixed, "%s at %s (%s, not %s)", p->service,
                                GS_ADDR_TEXT_OF(&p->address), workload_protocol_text(s->protocol),
                                workload_protocol_text(p->protocol));
        }
    }
    if (mixed.count > 0)
        check_put(l, "data plane", "protocols", CHECK_WARNING,
                  "declare the same protocol for all instances of a service",
                  "these instances are used with the protocol of another instance: %s",
                  check_names_text(&mixed));
    if (t->cgroup_count > 0 && gs_cgroup_available(&why) != GS_E_OK)
        check_put(l, "data plane", "cgroups", CHECK_WARNING, "use identity.uid instead",
                  "identity.cgroup identifies no caller: %s", why.text);
}

static void
put_containers(struct check_lines *l, const struct node *n)
{
    const struct workload_table *t = n->workloads->table;
    const struct host_names *all = n->workloads->host_names;
    struct check_names missing = { .count = 0 }, shared = { .count = 0 };
    struct host_addresses answer;
    const char *host;

    for (size_t i = 0; (host = host_names_at(all, i, &answer)); i++) {
        if (host_names_problem(all, i))
            check_names_add(&missing, "%.80s (%s)", host, host_names_problem(all, i));
    }
    if (missing.count > 0)
        check_put(l, "data plane", "host-names", CHECK_WARNING,
                  "check that the containers run, and that they share a network with the node",
                  "instances may be missing for these host names: %s", check_names_text(&missing));
    for (size_t i = 0; i < t->hosts.count; i++) {
        if (t->hosts.items[i].is_ambiguous)
            check_names_add(&shared, "%.80s", t->hosts.items[i].name);
    }
    if (shared.count > 0)
        check_put(l, "data plane", "containers", CHECK_WARNING,
                  "give those services the same identity.service_account",
                  "these host names identify no caller, because several services have them: %s",
                  check_names_text(&shared));
}

static void
put_served(struct check_lines *l, const struct node *n)
{
    struct check_names unread = { .count = 0 };
    struct gs_addr instance;
    const char *why;

    for (size_t at = 0; (why = served_next_problem(n->workloads->served, &at, &instance));)
        check_names_add(&unread, "%s (%s)", GS_ADDR_TEXT_OF(&instance), why);
    if (unread.count > 0)
        check_put(l, "data plane", "models", CHECK_WARNING,
                  "replace models: auto with a list of names, or of patterns such as lora-*",
                  "the models of these instances could not all be read: %s",
                  check_names_text(&unread));
}

static void
put_services(struct check_lines *l, const struct node *n, const struct snapshot *root)
{
    struct check_names names = { .count = 0 };
    char hint[sizeof(((struct check_share *)0)->hint)];
    struct host_target t;
    bool external = false;
    GS_ARENA_LOCAL(arena, 4096);

    GS_MAP_LOCAL(seen, gs_rng_next(&n->loop->rng));
    SNAPSHOT_EACH_ENDPOINT(s, e, root)
        external |= e->origin != NULL;
    for (uint32_t i = 0; check_next_target(root, gs_slice_str(n->config->ns), &i, &t);) {
        struct check_share at = { .rule = 0 };

        if (!t.routes && effect_only_calls(n->model, t.service->id))
            continue;
        while (check_next_share(root, &t, gs_slice_str(n->config->ns), &at)) {
            struct gs_slice ns = t.service ? t.service->ns : GS_SLICE("");
            struct gs_slice key = GS_ARENA_SLICE(&arena, "%.*s/%s", GS_SLICE_FMT(ns), at.text);

            /* Skip a problem that was already reported for another port of the service. */
            if (gs_map_find(&seen, key))
                continue;
            gs_map_put(&seen, key, &seen);
            if (names.count == 0)
                memcpy(hint, at.hint, sizeof(at.hint));
            check_names_add(&names, "%s", at.text);
        }
    }
    if (names.count > 0)
        check_put(l, "data plane", "services", CHECK_ERROR, hint, "%s", check_names_text(&names));
    else
        check_put(l, "data plane", "services", CHECK_OK, NULL, "%s",
                  external
                      ? "every service in the mesh can be reached; external ones are not probed"
                      : "every service can be reached");
}

/* No setting raises this limit, and descriptors have nothing to do with it. */
static void
put_mesh_limit(struct check_lines *l, const struct proxy_counters *now,
               const struct proxy_counters *then)
{
    if (now->mesh_refused > then->mesh_refused || now->mesh_evicted > then->mesh_evicted)
        check_put(l, "data plane", "node-connections", CHECK_WARNING,
                  "each worker needs a connection for each node that it calls, and with an invite, "
                  "files or spiffe also for each service account; lower proxy.workers on the "
                  "calling nodes",
                  "a limit of connections between nodes was reached in the last minute: %" PRIu64
                  " were refused, and %" PRIu64
                  " idle ones were closed, which costs new handshakes",
                  now->mesh_refused - then->mesh_refused, now->mesh_evicted - then->mesh_evicted);
}

static void
put_limits(struct check_lines *l, const struct node *n)
{
    struct proxy_counters now, then;

    stat_window_counters(n->window, STAT_MINUTE, &now, &then);
    put_mesh_limit(l, &now, &then);
    if (now.connections_refused > then.connections_refused)
        check_put(l, "data plane", "connections", CHECK_WARNING,
                  "raise LimitNOFILE= of its unit, --ulimit nofile of its container, or ulimit -n",
                  "%" PRIu64 " connections were refused in the last minute, because a limit was "
                  "reached",
                  now.connections_refused - then.connections_refused);
    if (now.pod_refused > then.pod_refused)
        check_put(l, "data plane", "pod-connections", CHECK_ERROR,
                  "the log names the pods as pod.connections_limited; make them reuse connections",
                  "%" PRIu64 " connections of pods were refused in the last minute: a worker that "
                  "is nearly full allows each pod %d",
                  now.pod_refused - then.pod_refused, CONNECTIONS_MAX / 16);
    if (now.retries_denied > then.retries_denied)
        check_put(l, "data plane", "retries", CHECK_WARNING, "gossamer why",
                  "%" PRIu64 " requests failed without a retry in the last minute, because too "
                  "many requests fail",
                  now.retries_denied - then.retries_denied);
}

/* ---- who can reach it ---- */

static void
put_security(struct check_lines *l, const struct node *n)
{
    const struct config *c = n->config;
    bool has_containers = n->workloads->table->hosts.count > 0;
    char addr[GS_ADDR_TEXT], hint[128];

    (void)snprintf(hint, sizeof(hint), "ss -Htln sport = :%u", c->proxy.inbound.port);
    if (c->identity.mode == CONFIG_IDENTITY_OFF && !gs_addr_is_loopback(&c->proxy.inbound))
        check_put(l, "security", "identity", CHECK_WARNING, hint,
                  "identity is off: anyone who reaches %s can call the services of this node. Let "
                  "only your nodes reach it",
                  gs_addr_text(&c->proxy.inbound, addr));
    if (!gs_addr_is_loopback(&c->proxy.outbound))
        check_put(
            l, "security", "outbound", CHECK_WARNING,
            has_containers
                ? "containers need that port, so do not publish it, and allow only known callers"
                : "gossamer run --set proxy.outbound=127.0.0.1:4140",
            "anyone who reaches %s can call every service that no policy closes",
            gs_addr_text(&c->proxy.outbound, addr));
}

static void
put_forward(struct check_lines *l, const struct node *n, const struct config_forward *f)
{
    struct gs_slice port = gs_slice_str(f->to), host;
    struct host_target to;
    uint64_t number;

    if (!gs_slice_cut(&port, ':', &host) || !gs_slice_to_u64(port, &number))
        GS_UNREACHABLE("the configuration was validated");
    to = snapshot_find(snapshot_current(n->hub), host, (uint16_t)number,
                       gs_slice_str(n->config->ns));
    if (!to.service && !to.routes)
        check_put(l, "node", "forward", CHECK_WARNING, "gossamer services",
                  "%s leads to %s, but the mesh has no such service", GS_ADDR_TEXT_OF(&f->listen),
                  f->to);
    if (!gs_addr_is_loopback(&f->listen))
        check_put(l, "security", "forward", CHECK_WARNING, "gossamer authz",
                  "anyone who reaches %s can call %s, unless a policy denies it",
                  GS_ADDR_TEXT_OF(&f->listen), f->to);
}

void
check_node_put(struct check_lines *l, const struct node *n)
{
    put_ready(l, n);
    put_reload(l, n);
    registry_errors(n->registry, put_rejected_file, l);
    put_outdated(l, n);
    put_process(l, n);
    put_libraries(l);
    put_sandbox(l, n);
    put_crashes(l, n);
    put_old_processes(l, n);
    put_state(l, n);
    check_identity_put(l, n);
    /* The findings of the node's features, such as capture and Kubernetes, come first, because
     * their problems may cause the findings that follow. */
    features_put_findings(l, n);
    if (!n->proxy)
        return;
    put_foreign_listeners(l, snapshot_current(n->hub)->workloads);
    put_workloads(l, snapshot_current(n->hub)->workloads);
    put_containers(l, n);
    put_served(l, n);
    if (!l->only_own)
        put_services(l, n, snapshot_current(n->hub));
    put_limits(l, n);
    put_access_log(l, n);
    put_security(l, n);
    check_keys_put(l, n);
    for (size_t i = 0; i < n->config->proxy.forward.count; i++)
        put_forward(l, n, &n->config->proxy.forward.items[i]);
    decisions_put_checks(l, n);
}
