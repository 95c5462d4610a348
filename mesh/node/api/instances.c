/* instances.c - the API routes that add and remove instances of this node.
 *
 *     POST /api/v1/register?wait=60s     {"name": "web", "instances": [{"address": "IP:PORT"}]}
 *     POST /api/v1/deregister?wait=60s   the same; without "port", for all ports
 *
 * The body has the form of an item of `services` in the configuration, with at most one instance. A
 * body from `gossamer exec` also has a lease, which ties the registration to that process
 * (lease.h).
 *
 * Both requests first save the change on disk. A registration then waits until the instance is
 * healthy, and until the node has saved which user listens on its port (RESERVING). A removal waits
 * until the instance's requests have ended. Last, both wait until the other nodes confirm that they
 * use the change.
 *
 *     register    SAVING ─▶ CHECKING ──healthy──▶ RESERVING ─▶ ANNOUNCING ─▶ 200
 *     deregister  SAVING ─▶ DRAINING ──no requests left──────▶ ANNOUNCING ─▶ 200
 *                              └─ ?close, after `wait` ─▶ CLOSING ─┘
 *
 * The status is 504 if the change is saved, but `wait` ran out. It is 503 if the node is stopping
 * or being replaced, and the client should then repeat the request. If another node does not
 * confirm the change, that only causes a warning. */
#include <stdio.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/params.h"
#include "mesh/model/config/json.h"
#include "mesh/node/host/registration.h"
#include "mesh/node/instances/announce.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/instances/instances.h"
#include "mesh/node/instances/lease.h"
#include "mesh/node/node.h"
#include "mesh/node/instances/registry.h"
#include "mesh/node/instances/workloads.h"

#define WAIT_MS 60000
#define RECHECK_MIN_MS 50 /* an application that is starting is checked more often than usual */
#define RECHECK_MAX_MS 500
/* How long to wait for replaced processes to close their connections. */
#define CLOSING_MS 3000
#define CODE_LATER "GS0504" /* the change takes effect later, here or on another node */
/* The code of the warning that a deregistration has not removed the instance, so it may still get
 * requests. */
#define CODE_STAYS "GS0409"

enum step { SAVING, CHECKING, RESERVING, DRAINING, CLOSING, ANNOUNCING };

struct request {
    struct node *node;
    struct admin_call *call;
    struct gs_arena *arena; /* belongs to `call` */
    bool adds;
    bool closes; /* ?close: end the requests that are left after wait_ms */
    enum step step;
    struct config *body;
    struct lease lease;
    struct instance_key key; /* borrows from body */
    const char *name;        /* the name of the registration's file */
    const char *label;       /* for messages: "web at 127.0.0.1:8080" */
    bool existed;
    uint64_t began_ms, wait_ms, recheck_ms;
    enum { UNCHECKED, FAILED, PASSED } check; /* the last health check since the change was saved */
    struct registry_job *job;
    struct announce *announce;
    struct node_commit workers; /* waits until the workers use the registration of a lease */
    struct instance_watch watch;
    struct gs_timer deadline, recheck, reclose;
    struct gs_problems problems;
};

/* ---- responses ---- */

static void
request_free(struct request *q)
{
    if (q->job)
        registry_detach(q->job);
    announce_free(q->announce);
    gs_list_remove(&q->workers.link);
    gs_list_remove(&q->watch.link);
    gs_loop_disarm(q->node->loop, &q->deadline);
    gs_loop_disarm(q->node->loop, &q->recheck);
    gs_loop_disarm(q->node->loop, &q->reclose);
    gs_problems_fini(&q->problems);
    config_free(q->body);
    gs_free(q);
}

static void
fail(struct request *q, unsigned status, const char *hint, const char *message)
{
    if (message)
        admin_error(q->call, status, gs_arena_printf(q->arena, "GS0%u", status), hint, "%s",
                    message);
    else
        admin_error_problems(q->call, status, &q->problems);
    request_free(q);
}

/* Where a command on this machine reaches the proxy. */
static const char *
proxy_address(const struct node *n, char out[static GS_ADDR_TEXT])
{
    struct gs_addr a = gs_addr_local(n->workloads->outbounds.items[0]);

    return gs_addr_text(&a, out);
}

static void
respond(struct request *q)
{
    char address[GS_ADDR_TEXT];
    struct json_out *j = admin_json(q->call);

    json_kstr(j, "service", q->key.service);
    json_kstr(j, "namespace", q->key.ns);
    if (q->key.address.family != 0)
        json_kstr(j, "address", gs_addr_text(&q->key.address, address));
    if (q->lease.id != 0) {
        json_kstr(j, "proxy", proxy_address(q->node, address));
        json_ku64(j, "uid", geteuid());
    }
    if (q->adds)
        json_kstr(j, "state", "registered");
    else
        json_kstr(j, "state", q->existed ? "deregistered" : "not registered");
    json_ku64(j, "asked", q->announce ? announce_asked(q->announce) + 1 : 0);
    json_ku64(j, "confirmed", q->announce ? announce_confirmed(q->announce) + 1 : 0);
    json_ku64(j, "ms", q->node->loop->now_ms - q->began_ms);
    admin_problems_json(j, &q->problems);
    admin_json_send(q->call);
    request_free(q);
}

/* Why the instance is not healthy, or NULL if it is healthy or has not been checked yet. */
static const char *
failure_of(const struct request *q)
{
    const struct instance_key *k = &q->key;
    const char *service = gs_arena_printf(q->arena, "%s/%s:%u", k->ns, k->service, k->port);

    return health_failure(q->node->health, gs_slice_str(service), &k->address);
}

static void
on_stopped(struct instance_watch *w)
{
    struct request *q = GS_CONTAINER(w, struct request, watch);

    if (q->step == CHECKING && failure_of(q))
        GS_PROBLEM(&q->problems, GS_SEV_WARNING, CODE_LATER, "%s was not healthy so far: %s",
                   q->label, failure_of(q));
    GS_PROBLEM(&q->problems, GS_SEV_ERROR, "GS0503",
               "the node is stopping, or a new process is taking over");
    gs_problem_hint(&q->problems, "try again");
    fail(q, 503, NULL, NULL);
}

static void
on_left(void *arg)
{
    fail(arg, 400, NULL, "the client has left");
}

static void
on_deadline(struct gs_timer *t)
{
    struct request *q = GS_CONTAINER(t, struct request, deadline);
    const char *why = failure_of(q);
    const struct workload *found = NULL;
    size_t tasks = !q->adds && instance_find(q->node->workloads->table, &q->key, &found)
                       ? node_workloads_unfinished(q->node->workloads, found)
                       : 0;

    if (q->closes && q->step == DRAINING) {
        q->step = CLOSING;
        gs_loop_arm(q->node->loop, t, CLOSING_MS);
        gs_loop_arm(q->node->loop, &q->reclose, 1);
        node_instances_withdraw(q->node, &q->key);
        return;
    }
    if (q->adds)
        fail(q, 504, "it gets requests as soon as it is healthy; gossamer deregister undoes this",
             gs_arena_printf(q->arena, "%s is registered, but not healthy: %s", q->label,
                             why ? why : "it has not passed enough health checks yet"));
    else if (tasks > 0)
        fail(q, 504, "repeat the command to wait longer, or add --close to give them up",
             gs_arena_printf(q->arena,
                             "%s is deregistered, but still has %zu unfinished task%s or call%s",
                             q->label, tasks, tasks == 1 ? "" : "s", tasks == 1 ? "" : "s"));
    else
        fail(q, 504,
             q->closes ? "a replaced process has not closed them; gossamer check lists it"
                       : "repeat the command to wait longer, or add --close to end them",
             gs_arena_printf(q->arena, "%s is deregistered, but still has requests or connections",
                             q->label));
}

/* ---- other nodes ---- */

static void
on_announced(void *arg)
{
    struct request *q = arg;
    struct gs_slice name;
    const char *why;

    for (size_t at = 0; announce_next_lagging(q->announce, &at, &name, &why);) {
        GS_PROBLEM(&q->problems, GS_SEV_WARNING, CODE_LATER,
                   "node %.*s has not confirmed, and gets the change later: it %s",
                   GS_SLICE_FMT(name), why);
        gs_problem_hint(&q->problems, "gossamer members");
    }
    respond(q);
}

/* Waits for the other nodes. The request's deadline is disarmed, because an announcement ends by
 * itself after ANNOUNCE_MS. */
static void
announce(struct request *q)
{
    const char *record = gs_arena_printf(q->arena, "%s/%s", q->key.ns, q->key.service);

    q->step = ANNOUNCING;
    gs_loop_disarm(q->node->loop, &q->reclose);
    gs_loop_disarm(q->node->loop, &q->deadline);
    if (gs_fsm_is(&q->node->phase, NODE_NOT_READY)) {
        GS_PROBLEM(&q->problems, GS_SEV_WARNING, CODE_LATER,
                   "this node is not ready; the change takes effect when it is");
        gs_problem_hint(&q->problems, "gossamer check");
        respond(q);
        return;
    }
    q->announce = announce_start(
        q->node, &(struct announce_options){ .what = q->adds ? "register" : "deregister",
                                             .until = q->adds ? ANNOUNCE_NAMED : ANNOUNCE_WORKERS,
                                             .done = on_announced,
                                             .arg = q,
                                             .key = record,
                                             .asks_all = true });
}

/* ---- waiting until it is healthy ---- */

static void
on_reserved(void *arg, const char *error)
{
    struct request *q = arg;

    (void)error; /* a sync job writes nothing, so it cannot fail */
    q->job = NULL;
    announce(q);
}

static void
on_recheck(struct gs_timer *t)
{
    struct request *q = GS_CONTAINER(t, struct request, recheck);
    struct health_check check = { q->key.ns, q->key.service, q->key.port, q->key.address };
    struct node *n = q->node;

    if (registry_count(n->registry, q->name) == 0) {
        fail(q, 409, NULL, gs_arena_printf(q->arena, "%s was deregistered meanwhile", q->label));
        return;
    }
    if (q->check == PASSED && health_get(n->health, &check) == HEALTH_UP) {
        /* When the check passed, the registry queued a job that saves the owner of the port. Jobs
         * run in order, so the owner has been saved when the sync job below is done. */
        q->step = RESERVING;
        gs_loop_disarm(n->loop, &q->deadline);
        q->job = registry_sync(n->registry, on_reserved, q);
        return;
    }
    if (q->check != PASSED)
        health_check_now(n->health, &check);
    gs_loop_arm(n->loop, t, q->recheck_ms);
    q->recheck_ms = q->recheck_ms < RECHECK_MAX_MS / 2 ? 2 * q->recheck_ms : RECHECK_MAX_MS;
}

/* Notes the result of a health check of this instance. Only a check after the registration counts,
 * because the application may have restarted since an earlier one. */
static void
on_checked(struct instance_watch *w, const struct health_check *check, bool passed,
           struct gs_owner owner GS_UNUSED)
{
    struct request *q = GS_CONTAINER(w, struct request, watch);

    if (q->step != CHECKING)
        return;
    if (check->port != q->key.port || !gs_addr_eq(&check->address, &q->key.address) ||
        strcmp(check->service, q->key.service) != 0 || strcmp(check->ns, q->key.ns) != 0)
        return;
    q->check = passed ? PASSED : FAILED;
    if (passed)
        gs_loop_arm(q->node->loop, &q->recheck, 1);
}

/* ---- waiting until its requests have ended ---- */

static void
on_reclose(struct gs_timer *t)
{
    struct request *q = GS_CONTAINER(t, struct request, reclose);

    gs_loop_arm(q->node->loop, t, RECHECK_MIN_MS);
    node_instances_close(q->node, &q->key);
}

static void
on_use_changed(struct instance_watch *w)
{
    struct request *q = GS_CONTAINER(w, struct request, watch);
    const struct workload *found = NULL;
    GS_BUF_LOCAL(in_use, IN_USE_BYTES_MAX);

    if (q->step != DRAINING && q->step != CLOSING)
        return;
    if (instance_find(q->node->workloads->table, &q->key, &found)) {
        if (found->state == WORKLOAD_DECLARED)
            fail(q, 409, NULL, gs_arena_printf(q->arena, "%s was added again meanwhile", q->label));
        return;
    }
    if (node_instances_in_use(q->node, &in_use) &&
        !instance_is_in_use(&q->key, gs_buf_cstr(&in_use)))
        announce(q);
}

/* ---- saving ---- */

static void
on_adopted(struct node_commit *c)
{
    respond(GS_CONTAINER(c, struct request, workers));
}

static void
on_saved(void *arg, const char *error)
{
    struct request *q = arg;

    q->job = NULL;
    if (error) {
        fail(q, 507, "gossamer check", error);
    } else if (q->wait_ms == 0 && q->adds && q->lease.id != 0) {
        /* After this response, `gossamer exec` takes each new connection to its port for the
         * command's. So all workers must refuse tunnels to that port by then. */
        q->workers.done = on_adopted;
        node_when_adopted(q->node, &q->workers);
    } else if (q->wait_ms == 0 && !q->closes) {
        respond(q);
    } else if (q->key.address.family == 0) {
        announce(q);
    } else {
        q->step = q->adds ? CHECKING : DRAINING;
        gs_loop_arm(q->node->loop, &q->deadline, q->wait_ms);
        if (q->adds)
            on_recheck(&q->recheck);
        else
            on_use_changed(&q->watch);
    }
}

/* ---- the request ---- */

/* The path of the configuration file or the file in services.d that declares the instance, or NULL
 * if none does. */
static const char *
declared_in(const struct request *q)
{
    const struct node_workloads *w = q->node->workloads;

    for (size_t i = 0; q->key.address.family != 0 && i < w->sources.count; i++) {
        const struct workload_source *s = &w->sources.items[i];

        if (s->kind != SOURCE_REGISTRATION && instance_find(s->table, &q->key, NULL))
            return s->kind == SOURCE_CONFIG ? q->node->config->file : s->name;
    }
    return NULL;
}

/* Returns true if `gossamer exec` asks for an instance that someone else has registered. Such a
 * request must be refused: a second command with the same port would fail to listen and exit, and
 * its exit would remove the instance of the first command. */
static bool
is_taken(const struct request *q)
{
    const struct workload *w;
    bool is_exec_instance = q->lease.id != 0 && q->key.address.family != 0;

    if (!is_exec_instance || !q->existed || !instance_find(q->node->workloads->table, &q->key, &w))
        return false;
    return w->lease != q->lease.id && (w->lease == 0 || lease_is_held(w->lease));
}

/* Parses and validates the body. Returns false if it has refused the request, and q is then
 * freed. */
static bool
read_body(struct request *q, struct gs_slice text)
{
    const struct config_service *s;
    struct gs_why why;
    struct tree *root;

    if (lease_read(&text, q->arena, &q->lease, &why) != GS_E_OK) {
        fail(q, 422, NULL, why.text);
        return false;
    }
    if (tree_parse_json(text, NULL, q->arena, &root, &q->problems) != GS_E_OK ||
        config_load_services(q->node->config, NULL, text, &q->body, &q->problems) != GS_E_OK) {
        for (size_t i = 0; i < q->problems.count; i++)
            q->problems.items[i].line = q->problems.items[i].column = 0;
        fail(q, 422, NULL, NULL);
        return false;
    }
    s = q->body->services.items;
    if (tree_find(root, "services") || s->instances.count > 1) {
        fail(q, 422, "send one request for each instance",
             "the body must be one service, with at most one instance");
        return false;
    }
    q->key = (struct instance_key){ s->ns, s->name };
    q->key.port = q->adds || tree_find(root, "port") ? (uint16_t)s->port : 0;
    q->label = s->name;
    if (s->instances.count > 0) {
        q->key.address = s->instances.items->at.address;
        q->label = gs_arena_printf(q->arena, "%s at %s", s->name, GS_ADDR_TEXT_OF(&q->key.address));
    }
    q->name = registration_name(q->arena, s->ns, s->name, &q->key.address, q->key.port);
    /* Several commands may run as the same service, so each gets a file named after its lease. */
    if (q->lease.id != 0 && s->instances.count == 0)
        q->name = gs_arena_printf(q->arena, "exec_%llu.json", (unsigned long long)q->lease.id);
    q->existed = registry_count(q->node->registry, q->name) > 0;
    if (is_taken(q)) {
        fail(q, 409, "choose another port, or stop or deregister that instance",
             gs_arena_printf(q->arena, "%s is registered already", q->label));
        return false;
    }
    if (!declared_in(q))
        return true;
    if (!q->adds && q->existed) {
        GS_PROBLEM(&q->problems, GS_SEV_WARNING, CODE_STAYS,
                   "%s still gets requests, because %s declares it", q->label, declared_in(q));
        q->wait_ms = 0;
        q->closes = false;
        return true;
    }
    fail(q, 409, "edit that file, or use gossamer drain",
         gs_arena_printf(q->arena, "%s is declared in %s", q->label, declared_in(q)));
    return false;
}

static struct request *
request_new(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const struct value_type duration = { VALUE_DURATION, NULL, 0, 86400000 };
    uint64_t wait_ms = WAIT_MS;
    bool closes = false;
    struct request *q;

    if (!params_switch(c, r, "close", &closes) || !params_value(c, r, "wait", &duration, &wait_ms))
        return NULL;
    q = gs_alloc(sizeof(*q));
    *q = (struct request){
        n,
        c,
        r->arena,
        .began_ms = n->loop->now_ms,
        .wait_ms = wait_ms,
        .closes = closes,
        .recheck_ms = RECHECK_MIN_MS,
        .watch = { .checked = on_checked, .use_changed = on_use_changed, .stopped = on_stopped }
    };
    gs_problems_init(&q->problems);
    gs_list_init(&q->workers.link);
    gs_timer_init(&q->deadline, on_deadline);
    gs_timer_init(&q->recheck, on_recheck);
    gs_timer_init(&q->reclose, on_reclose);
    gs_list_push_back(&n->instance_watches, &q->watch.link);
    admin_on_left(c, on_left, q);
    if (n->duty == NODE_ACTIVE && !gs_fsm_is(&n->phase, NODE_DRAINING))
        return q;
    on_stopped(&q->watch);
    return NULL;
}

/* Looks up this node's existing service with the name and port of s. Returns that service if it has
 * other instances than the one that s adds. Otherwise returns NULL. */
static const struct local_service *
with_other_instances(const struct request *q, const struct local_service *s)
{
    const struct local_service *now = local_services_find(&q->node->workloads->table->services, s);

    for (size_t i = 0; now && i < now->instance_count; i++) {
        if (s->instance_count > 0 && !now->instances[i].leaving &&
            !gs_addr_eq(&now->instances[i].address, &q->key.address))
            return now;
    }
    return NULL;
}

/* A node exports a service with all its instances. Would the new instance thereby open others to
 * the other sites, which nobody has asked for? */
static bool
exports_others(const struct request *q, const struct local_service *s)
{
    const struct local_service *now = with_other_instances(q, s);

    return now && s->is_exported && !now->is_exported;
}

/* Decides whether `gossamer exec` may run as this service. Returns false if it has refused the
 * request, and q is then freed. */
static bool
admit_lease(struct request *q, const struct workload *leased)
{
    const struct workload *rival = node_workloads_rival(q->node->workloads, leased);

    if (q->node->config->proxy.mode == CONFIG_PROXY_OFF)
        fail(q, 409, NULL, "this node has no proxy, because proxy.mode is off");
    else if (!lease_is_held(leased->lease))
        fail(q, 409, "run it on the node's machine, and not in a container with its own network",
             "the command does not run in the network namespace of the node");
    else if (rival && rival->uid != GS_UID_NONE && rival->uid != leased->uid)
        fail(q, 403, "run the command as that user, or choose another name",
             gs_arena_printf(q->arena, "%s is declared with the user %u, but this is user %u",
                             rival->name, rival->uid, leased->uid));
    else if (rival)
        fail(q, 403, "run the command there, or choose another name",
             gs_arena_printf(q->arena, "%s is declared with the cgroup %s", rival->name,
                             rival->cgroup));
    else
        return true;
    return false;
}

void
api_register(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const names[] = { "wait" };
    struct request *q = params_known(c, r, names, GS_COUNT(names)) ? request_new(n, c, r) : NULL;
    const struct local_service *other;
    struct workload_table *t;
    struct gs_why why;

    if (!q)
        return;
    q->adds = true;
    if (!read_body(q, r->body))
        return;
    if (q->key.address.family != 0)
        features_check_name(n, q->key.service, &q->problems);
    t = node_workloads_leased(n->workloads, q->body, &q->lease);
    if (q->lease.id != 0 && !admit_lease(q, t->items)) {
        workload_table_unref(t);
        return;
    }
    other = with_other_instances(q, t->services.items);
    if (node_services_allowed(n, t, &why) != GS_E_OK)
        fail(q, 403, "make a new invite with that name in --runs, install it here, and reload",
             why.text);
    else if (exports_others(q, t->services.items))
        fail(q, 409,
             "to export them all, set export: true for the service in the node's configuration",
             "the other instances of this service and port on this node are not exported");
    else if (other && other->protocol != t->services.items->protocol)
        fail(
            q, 409,
            gs_arena_printf(r->arena, "add --protocol %s", workload_protocol_text(other->protocol)),
            "the other instances of this service and port have another protocol");
    else if (!q->existed && registry_count(n->registry, "") >= REGISTRY_FILES_MAX)
        fail(q, 422, "deregister instances that are gone",
             gs_arena_printf(r->arena, "this node has %d registrations already",
                             REGISTRY_FILES_MAX));
    else if (node_services_fit(n, t,
                               gs_arena_printf(r->arena, "%s/" REGISTRATION_DIR "/%s",
                                               n->config->state_dir, q->name),
                               &why) != GS_E_OK)
        fail(q, 422, NULL, why.text);
    else
        q->job = registry_put(n->registry, q->name, r->body, on_saved, q);
    workload_table_unref(t);
}

/* Warns that there was nothing to deregister. The command may just have been repeated, but it may
 * also have a typing error or run on the wrong machine, so the warning lists the service's
 * instances. */
static void
warn_not_registered(struct request *q)
{
    const struct snapshot *root = snapshot_current(q->node->hub);
    struct check_names found = { .count = 0 };
    char address[GS_ADDR_TEXT];

    SNAPSHOT_EACH_SERVICE(s, root) {
        if (!gs_slice_eq(s->name, gs_slice_str(q->key.service)))
            continue;
        for (const struct endpoint *e = s->endpoints; e < s->endpoints + s->endpoint_count; e++)
            check_names_add(&found, "%s on node %.*s (%.*s)", endpoint_address(e, address),
                            GS_SLICE_FMT(e->node), GS_SLICE_FMT(e->service));
    }
    GS_PROBLEM(&q->problems, GS_SEV_WARNING, CODE_STAYS, "nothing was removed; %s has %s%s",
               q->key.service, found.count > 0 ? "instances at " : "no instances",
               found.count > 0 ? check_names_text(&found) : "");
    gs_problem_hint(&q->problems,
                    found.count > 0
                        ? "to remove an instance, name its address, and run the command on its node"
                        : "gossamer services lists the services");
}

void
api_deregister(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const names[] = { "wait", "close" };
    struct request *q = params_known(c, r, names, GS_COUNT(names)) ? request_new(n, c, r) : NULL;

    if (!q || !read_body(q, r->body))
        return;
    if (!q->existed && (q->wait_ms > 0 || q->closes) &&
        !instance_find(n->workloads->table, &q->key, NULL))
        warn_not_registered(q);
    q->job = registry_remove(n->registry, q->name, on_saved, q);
}
