/* churn.c - the life of an autoscaling group. Machines join with empty disks, leave, vanish, are
 * switched off for minutes or months, and return from snapshots, until none of the first ones is
 * left. Meanwhile operators apply, mistype and delete policy, pods move, and users call a model.
 * Start reading at churn().
 *
 * The scenario keeps the truth: the latest edit of each object, and the provider's bill. Now and
 * then it starts a new node, and both that and all older ones must agree with the truth.
 *
 * A run covers months, so that everything that expires does so. Probes for all that time would take
 * minutes, so the quiet hours pass while all processes are paused. */
#include <stdlib.h>
#include <time.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/policy.h>
#include <gossamer/model.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/server.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/trouble.h"

#define PLACES_MAX 6 /* addresses at which a machine can run; one is kept free for judge() */
#define RUNNING_MIN 3
#define STEPS 80
#define HOUR (3600 * SECOND)
#define DAY (24 * HOUR)
/* All long absences of a run together. `cost` must still have the first day at the end. */
#define ABSENCES_NS (280 * DAY)
#define DENIALS 3
#define ALLOWS 2
#define PODS 4
#define USERS 3
#define TOKENS 100 /* of each call to the model */
/* A machine that is lost may take the calls of this time with it. */
#define UNREPORTED_NS (12 * SECOND)
#define REPAIR_NS (30 * SECOND)

enum { V1, V2, PROVIDER, SERVERS }; /* on each machine, from port 9001 on */
enum { ROUTE = DENIALS + ALLOWS, RULE, OBJECTS };

struct bill {
    uint64_t calls, of_user[USERS]; /* the latter only in this month */
};

static struct {
    struct host {
        uint32_t serial; /* of the machine, in its node's name */
        uint32_t pods;   /* a bit for each of the services pod0, pod1 ... that it has */
        struct server servers[SERVERS];
        struct machine snapshot; /* only its files are used */
        uint64_t snapshot_ns;    /* 0: it has none */
        struct bill recent;      /* what it may not have reported yet */
        uint64_t spent_ns;
    } hosts[PLACES_MAX];
    struct {                 /* the machine that is switched off */
        struct machine disk; /* only its files are used */
        uint32_t serial;
        uint64_t until_ns; /* 0: there is none */
    } absent;
    uint64_t absences_ns;
    uint32_t machines_made;
    uint64_t lost_ns[2]; /* when the last two processes were lost, the earlier one first */
    /* The latest edit of each object; 0 means that it does not exist. The route sends all requests
     * to the subset vN, the rule defines v1 to vN, and if N is odd, a denial closes its path and an
     * ALLOW opens its path. */
    uint32_t objects[OBJECTS];
    struct bill bill, may_lack;
    int month;
} truth;

static struct host *
host_of(const struct node *n)
{
    return &truth.hosts[n->machine->index];
}

static uint32_t
draw(struct mesh *m, uint32_t below)
{
    return gs_rng_below(&m->rng, below);
}

static uint64_t
number_in(const char *text, const char *name)
{
    text = text ? strstr(text, name) : NULL;
    return text ? strtoull(text + strlen(name), NULL, 10) : 0;
}

/* ---- machines ---- */

static void
put_config(const struct node *n, struct gs_buf *out)
{
    uint32_t ip = n->machine->index + 1;

    if (!host_of(n)->servers[0].listener) /* the first machines start before the scenario does */
        *host_of(n) = (struct host){ .serial = n->machine->index };
    gs_buf_printf(out,
                  "node: m%u\nstate_dir: /var/lib/gossamer\nidentity: { mode: %s }\n"
                  "proxy: { outbound: '10.0.0.%u:4140', inbound: '10.0.0.%u:4143' }\n"
                  "admin: { listen: '10.0.0.%u:4191', socket: " PROCESS_SOCKET " }\n"
                  "external: [{ name: llm, targets: ['http://10.0.0.%u:9003'] }]\n"
                  "gossip: { bind: '10.0.0.%u:4190', key_file: " WHOLE_KEY_FILE ", join: [",
                  host_of(n)->serial, n->mesh->setup.seed % 8 == 0 ? "mesh" : "off", ip, ip, ip, ip,
                  ip);
    for (uint32_t i = 1; i <= PLACES_MAX; i++)
        gs_buf_printf(out, "'10.0.0.%u:4190', ", i);
    gs_buf_put_str(out, "] }\nservices:\n- name: web\n  instances:\n");
    for (uint32_t v = 1; v <= 2; v++)
        gs_buf_printf(out,
                      "  - { address: '10.0.0.%u:900%u', labels: { version: v%u }, "
                      "health: { enabled: false } }\n",
                      ip, v, v);
    for (uint32_t i = 0; i < PODS; i++) {
        if (host_of(n)->pods >> i & 1)
            gs_buf_printf(out,
                          "- { name: pod%u, instances: [{ address: '10.0.0.%u:910%u', "
                          "health: { enabled: false } }] }\n",
                          i, ip, i);
    }
}

static void
on_request(struct server_conn *c)
{
    static const char *const bodies[SERVERS] = {
        "{\"version\":1}", "{\"version\":2}",
        "{\"model\":\"m\",\"usage\":{\"prompt_tokens\":60,\"completion_tokens\":40}}"
    };
    const struct host *h = &truth.hosts[loop_machine(c->server->loop)->index];

    server_head(c, 200, "content-type: application/json\r\n");
    server_chunk(c, gs_slice_str(bodies[c->server - h->servers]));
    server_end(c);
    message_init(&c->request, false, false);
}

static uint32_t
count_running(const struct mesh *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < PLACES_MAX; i++)
        count += m->nodes[i].process != NULL;
    return count;
}

/* Returns a random node that runs, but not `other`, which may be NULL. */
static struct node *
draw_node(struct mesh *m, const struct node *other)
{
    uint32_t i = draw(m, PLACES_MAX);

    while (!m->nodes[i].process || &m->nodes[i] == other)
        i = (i + 1) % PLACES_MAX;
    return &m->nodes[i];
}

/* Returns a free address, with an empty disk. */
static struct node *
place_machine(struct mesh *m, uint32_t serial)
{
    uint32_t i = draw(m, PLACES_MAX);

    while (m->nodes[i].process)
        i = (i + 1) % PLACES_MAX;
    truth.hosts[i].serial = serial;
    truth.hosts[i].snapshot_ns = 0;
    disk_lose(&machines.at[i]);
    trouble_cut_off(m, i, false);
    return &m->nodes[i];
}

static struct node *
add_machine(struct mesh *m)
{
    struct node *n = place_machine(m, truth.machines_made++);

    node_start(n);
    converge_within(m, 60 * SECOND);
    return n;
}

/* Three keepers survive two losses at a time. So a third one waits until the mesh has noticed the
 * first, and has copied its data. */
static void
await_repair(struct mesh *m)
{
    if (truth.lost_ns[0] != 0 && machines.now_ns < truth.lost_ns[0] + REPAIR_NS)
        mesh_run(m, truth.lost_ns[0] + REPAIR_NS - machines.now_ns);
    truth.lost_ns[0] = truth.lost_ns[1];
    truth.lost_ns[1] = machines.now_ns;
}

static void
lose_process(struct node *n)
{
    struct host *h = host_of(n);

    if (machines.now_ns < h->spent_ns + UNREPORTED_NS) {
        truth.may_lack.calls += h->recent.calls;
        for (uint32_t u = 0; u < USERS; u++)
            truth.may_lack.of_user[u] += h->recent.of_user[u];
    }
    node_kill(n);
}

static void
join(struct mesh *m, struct node *n)
{
    (void)n;
    if (count_running(m) < PLACES_MAX - 1)
        (void)add_machine(m);
}

static void
scale_in(struct mesh *m, struct node *n)
{
    if (count_running(m) == RUNNING_MIN)
        (void)add_machine(m);
    if (draw(m, 2))
        whole_leave_for_good(n);
    else
        node_stop(n);
}

static void
vanish(struct mesh *m, struct node *n)
{
    await_repair(m);
    trouble_cut_off(m, n->machine->index, true);
    lose_process(n);
    if (count_running(m) < RUNNING_MIN)
        (void)add_machine(m);
}

static void
restart(struct mesh *m, struct node *n)
{
    (void)m;
    node_stop(n);
    node_start(n);
}

static void
take_over(struct mesh *m, struct node *n)
{
    const struct process *p = whole_take_over(n);

    mesh_until(m, n->process == p && process_count(n->machine) == 1);
}

/* Takes a snapshot, or returns to the last one. */
static void
use_snapshot(struct mesh *m, struct node *n)
{
    struct host *h = host_of(n);

    if (h->snapshot_ns == 0 || draw(m, 4) == 0) {
        mesh_run(m, SECOND);
        disk_clone(&h->snapshot, n->machine);
        h->snapshot_ns = machines.now_ns;
        return;
    }
    await_repair(m);
    lose_process(n);
    mesh_run(m, SECOND);
    disk_clone(n->machine, &h->snapshot);
    node_start(n);
}

static void
move_pods(struct mesh *m, struct node *n)
{
    host_of(n)->pods = draw(m, 1 << PODS);
    node_publish(n);
}

static void
pause_all(struct mesh *m, uint64_t ns)
{
    mesh_run(m, UNREPORTED_NS);
    for (int is_paused = 1; is_paused >= 0; is_paused--) {
        for (uint32_t i = 0; i < PLACES_MAX; i++) {
            if (m->nodes[i].process)
                loop_freeze(m->nodes[i].loop, is_paused);
        }
        mesh_run(m, is_paused ? ns : 10 * SECOND);
    }
}

static void
let_hours_pass(struct mesh *m, struct node *n)
{
    (void)n;
    pause_all(m, (1 + draw(m, 100)) * HOUR);
}

/* ---- operators ---- */

static void
put_object(struct gs_buf *out, uint32_t object, uint32_t edit)
{
    if (object < ROUTE)
        gs_buf_printf(out,
                      "---\n{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, "
                      "metadata: { name: d%u }, spec: { action: %s, "
                      "rules: [{ to: [{ operation: { paths: [/%s%u, /edit%u] } }] }] } }\n",
                      object, object < DENIALS ? "DENY" : "ALLOW", edit % 2 ? "d" : "other", object,
                      edit);
    else if (object == ROUTE)
        gs_buf_printf(out,
                      "---\n{ apiVersion: networking.istio.io/v1, kind: VirtualService, "
                      "metadata: { name: web }, spec: { hosts: [web], "
                      "http: [{ route: [{ destination: { host: web, subset: v%u } }] }] } }\n",
                      edit);
    else
        gs_buf_printf(out,
                      "---\n{ apiVersion: networking.istio.io/v1, kind: DestinationRule, "
                      "metadata: { name: web }, spec: { host: web, "
                      "subsets: [{ name: v1, labels: { version: v1 } }%s] } }\n",
                      edit == 2 ? ", { name: v2, labels: { version: v2 } }" : "");
}

static void
post(struct node *n, const char *path, struct gs_buf *text)
{
    struct apply a = { NULL };

    if (text->len > 0) {
        operator_post(&a, n, path, gs_buf_cstr(text));
        mesh_until(n->mesh, a.over);
        expect(n->mesh, a.status == 200);
    }
    gs_buf_fini(text);
}

static void
apply_some(struct mesh *m, struct node *n)
{
    struct gs_buf text = { .max = 65536 };

    for (uint32_t i = 0; i < OBJECTS; i++) {
        if (draw(m, 2)) /* no rule defines v3, so that is a typo */
            put_object(&text, i, truth.objects[i] = 1 + draw(m, i == RULE ? 2 : 3));
    }
    post(n, "/api/v1/apply?force=true", &text);
}

static void
delete_some(struct mesh *m, struct node *n)
{
    struct gs_buf text = { .max = 65536 };

    for (uint32_t i = 0; i < OBJECTS; i++) {
        if (truth.objects[i] == 0 || draw(m, 3) > 0)
            continue;
        put_object(&text, i, truth.objects[i]);
        truth.objects[i] = 0;
    }
    post(n, "/api/v1/delete?force=true", &text);
}

/* Both sides of a partition edit one denial, each any number of times. */
static void
edit_on_both_sides(struct mesh *m, struct node *n)
{
    struct node *sides[] = { n, draw_node(m, n) };
    uint32_t object = draw(m, DENIALS);
    bool has_unreported = machines.now_ns < host_of(n)->spent_ns + UNREPORTED_NS;

    trouble_cut_off(m, n->machine->index, true);
    for (uint32_t left = 2 + draw(m, 3); left > 0; left--) {
        struct gs_buf text = { .max = 65536 };

        put_object(&text, object, truth.objects[object] += 1 + draw(m, 2));
        post(sides[draw(m, 2)], "/api/v1/apply?wait=1s", &text);
        mesh_run(m, (1 + draw(m, 10)) * SECOND);
    }
    trouble_cut_off(m, n->machine->index, false);
    converge_within(m, 90 * SECOND);
    if (has_unreported) /* it can report only now */
        host_of(n)->spent_ns = machines.now_ns;
}

/* ---- users ---- */

/* Waits until midnight is not near, because a step must not span two months. */
static void
follow_calendar(struct mesh *m)
{
    uint64_t left_ms = 86400000 - (gs_clock_wall_ms() - 60000) % 86400000;
    struct tm date;

    if (left_ms < 600000)
        mesh_run(m, left_ms * MS);
    (void)gmtime_r(&(time_t){ (time_t)(gs_clock_wall_ms() / 1000) }, &date);
    for (uint32_t u = 0; date.tm_mon != truth.month && u < USERS; u++)
        truth.bill.of_user[u] = truth.may_lack.of_user[u] = 0;
    truth.month = date.tm_mon;
}

static void
spend(struct mesh *m, struct node *n)
{
    struct line *l = line_open(m, n);
    struct host *h = host_of(n);
    char request[256];

    if (machines.now_ns >= h->spent_ns + UNREPORTED_NS)
        h->recent = (struct bill){ 0 };
    for (uint32_t i = 1, count = 1 + draw(m, 5); i <= count; i++) {
        uint32_t user = draw(m, USERS);

        (void)snprintf(request, sizeof(request),
                       "POST /v1/chat/completions HTTP/1.1\r\nhost: llm\r\nx-user: u%u\r\n"
                       "content-type: application/json\r\ncontent-length: 13\r\n\r\n"
                       "{\"model\":\"m\"}",
                       user);
        line_say(l, request);
        mesh_until(m, l->answers == i);
        expect(m, l->answer.status == 200);
        truth.bill.calls++;
        truth.bill.of_user[user]++;
        h->recent.calls++;
        h->recent.of_user[user]++;
    }
    h->spent_ns = machines.now_ns;
    line_close(l);
}

/* ---- the oracles ---- */

static void
judge_requests(struct mesh *m, struct node *n)
{
    uint32_t version = truth.objects[ROUTE];

    for (uint32_t i = 0; i <= ROUTE; i++) {
        const char path[] = { '/', 'd', (char)('0' + i), '\0' };
        const char *response = operator_fetch(n, "web", path);
        bool is_denied = i < ROUTE && truth.objects[i] % 2 == (i < DENIALS);
        unsigned right = version > truth.objects[RULE] ? 503 : is_denied ? 403 : 200;

        n->raw_requests++;
        if (number_in(response, "HTTP/1.1 ") != right)
            mesh_fail(m, PATH_DIVERGED, "m%u responds to %s with %.12s instead of %u",
                      host_of(n)->serial, path, response, right);
        else if (right == 200 && version > 0 && number_in(response, "\"version\":") != version)
            mesh_fail(m, PATH_DIVERGED, "m%u does not route to v%u", host_of(n)->serial, version);
    }
}

/* Compares the node's security policy with what the operator has last confirmed. Unlike a request,
 * this takes no time, so it can judge the moment at which the node becomes ready. */
static void
judge_objects(struct mesh *m, const struct node *n)
{
    for (uint32_t i = 0; i < ROUTE; i++) {
        const char name[] = { 'd', (char)('0' + i), '\0' };
        struct model_object o;
        bool exists = model_find_object(process_model(n->process), POLICY_AUTHORIZATION,
                                        GS_SLICE("default"), gs_slice_str(name), &o);
        struct gs_buf text = { .max = 65536 };

        if (exists && o.active)
            policy_export(o.active, &o.active_version, o.born_hlc, &(struct json_out){ &text });
        if (number_in(gs_buf_cstr(&text), "/edit") != truth.objects[i])
            mesh_fail(m, PATH_DIVERGED, "m%u %s %s %s", host_of(n)->serial,
                      truth.objects[i] == 0 ? "uses the deleted" : "lacks the latest",
                      i < DENIALS ? "DENY" : "ALLOW", name);
        gs_buf_fini(&text);
    }
}

static void
judge_pods(struct mesh *m, struct node *n)
{
    for (const struct node *owner = m->nodes; owner < m->nodes + PLACES_MAX; owner++) {
        for (uint32_t i = 0; owner->process && i < PODS; i++) {
            char key[16];

            (void)snprintf(key, sizeof(key), "default/pod%u", i);
            if (process_has_record(n->process, owner->process, key) !=
                (host_of(owner)->pods >> i & 1))
                mesh_fail(m, PATH_DIVERGED, "m%u is wrong about %s of m%u", host_of(n)->serial, key,
                          host_of(owner)->serial);
            if (process_has_tombstone(n->process, owner->process, key))
                mesh_fail(m, PATH_REST, "m%u keeps the tombstone of %s", host_of(n)->serial, key);
        }
    }
}

static void
judge_sum(struct node *n, const char *path, uint64_t shown, uint64_t billed, uint64_t may_lack)
{
    if (shown > billed || shown + may_lack < billed)
        mesh_fail(n->mesh, PATH_LOST, "%s of m%u has %llu calls of %llu, and may lack only %llu",
                  path, host_of(n)->serial, (unsigned long long)shown, (unsigned long long)billed,
                  (unsigned long long)may_lack);
}

static void
judge_money(struct node *n)
{
    char path[64] = "/api/v1/cost?since=400d", name[32];

    judge_sum(n, path, number_in(strstr(operator_get(n, path), "\"total\""), "\"calls\":"),
              truth.bill.calls, truth.may_lack.calls);
    for (uint32_t u = 0; u < USERS; u++) {
        (void)snprintf(path, sizeof(path), "/api/v1/limits?service=llm&value=u%u", u);
        (void)snprintf(name, sizeof(name), "\"value\":\"u%u\"", u);
        judge_sum(n, path, number_in(strstr(operator_get(n, path), name), "\"used\":") / TOKENS,
                  truth.bill.of_user[u], truth.may_lack.of_user[u]);
    }
}

/* A node's past may matter for a minute, so this waits that long before it starts the new node. */
static void
judge(struct mesh *m, struct node *old)
{
    struct node *new;

    mesh_run(m, (POLICY_HOLD_MS + 5000) * MS);
    new = add_machine(m);
    for (struct node *n = m->nodes; n < m->nodes + PLACES_MAX; n++) {
        if (n->process) {
            judge_objects(m, n);
            judge_requests(m, n);
            judge_pods(m, n);
        }
    }
    judge_money(new);
    judge_money(old);
    scale_in(m, draw(m, 2) ? new : old);
}

/* ---- absences ---- */

/* The machine stays away for at least a time between two minutes and half a year. */
static void
switch_off(struct mesh *m, struct node *n)
{
    uint64_t ns = 120 * SECOND << draw(m, 18);

    if (count_running(m) == RUNNING_MIN)
        (void)add_machine(m);
    node_stop(n);
    disk_clone(&truth.absent.disk, n->machine);
    ns = GS_MIN(ns, ABSENCES_NS - truth.absences_ns);
    truth.absences_ns += ns;
    truth.absent.serial = host_of(n)->serial;
    truth.absent.until_ns = machines.now_ns + ns;
}

static struct node *
switch_on(struct mesh *m)
{
    struct node *n;

    if (machines.now_ns < truth.absent.until_ns)
        pause_all(m, truth.absent.until_ns - machines.now_ns);
    truth.absent.until_ns = 0;
    n = place_machine(m, truth.absent.serial);
    disk_clone(n->machine, &truth.absent.disk);
    node_start(n);
    mesh_until(m, process_is_ready(n->process));
    return n;
}

static void
replace_all(struct mesh *m, uint32_t below_serial)
{
    for (struct node *n = m->nodes; n < m->nodes + PLACES_MAX && !m->failed; n++) {
        if (n->process && host_of(n)->serial < below_serial)
            scale_in(m, n);
    }
}

static void
begin_or_end_absence(struct mesh *m, struct node *n)
{
    if (truth.absent.until_ns == 0) {
        switch_off(m, n);
        return;
    }
    if (draw(m, 4) == 0)
        replace_all(m, truth.machines_made);
    else if (count_running(m) == PLACES_MAX - 1)
        scale_in(m, n);
    judge_objects(m, switch_on(m));
}

/* ---- the scenario ---- */

static void
take_step(struct mesh *m, struct node *n)
{
    static const struct {
        const char *name;
        void (*take)(struct mesh *m, struct node *n);
        uint32_t percent;
    } steps[] = {
        { "join", join, 6 },
        { "absence", begin_or_end_absence, 8 },
        { "scale in", scale_in, 7 },
        { "vanish", vanish, 4 },
        { "restart", restart, 4 },
        { "take over", take_over, 4 },
        { "snapshot", use_snapshot, 9 },
        { "pods", move_pods, 7 },
        { "hours", let_hours_pass, 9 },
        { "apply", apply_some, 9 },
        { "delete", delete_some, 7 },
        { "both sides", edit_on_both_sides, 3 },
        { "spend", spend, 18 },
        { "judge", judge, 5 },
    };
    size_t i = 0;

    for (uint32_t left = draw(m, 100); left >= steps[i].percent; i++)
        left -= steps[i].percent;
    machine_trace(n->machine, NULL, steps[i].name, 0, 0);
    steps[i].take(m, n);
    mesh_run(m, draw(m, 2) ? 10 * MS : draw(m, 5000) * MS);
    converge_within(m, 90 * SECOND);
}

static void
begin(struct mesh *m)
{
    memset(truth.objects, 0, sizeof(truth.objects));
    truth.bill = truth.may_lack = (struct bill){ 0 };
    truth.machines_made = PLACES_MAX;
    truth.lost_ns[0] = truth.lost_ns[1] = 0;
    truth.absent.until_ns = truth.absences_ns = 0;
    gs_list_init(&truth.absent.disk.files);
    m->instances[0].listed = false; /* this scenario has servers of its own */
    for (uint32_t i = 0; i < PLACES_MAX; i++) {
        gs_list_init(&truth.hosts[i].snapshot.files);
        for (uint16_t s = 0; s < SERVERS; s++)
            server_start(&truth.hosts[i].servers[s], m, i, 9001 + s, on_request);
    }
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0],
                    "{ apiVersion: gossamer.dev/v1, kind: RateLimit, metadata: { name: llm }, "
                    "spec: { host: llm, scope: mesh, limits: [{ name: each, tokens: 1000000000, "
                    "reset: monthly, per: { header: x-user } }] } }") == 200);
    /* This allows all paths that are requested, except those of the other ALLOW policies. */
    expect(m, apply(&m->nodes[0],
                    "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, "
                    "metadata: { name: base }, spec: { action: ALLOW, "
                    "rules: [{ to: [{ operation: { notPaths: [/d3, /d4] } }] }] } }") == 200);
    scale_in(m, draw_node(m, NULL));
}

static void
end(struct mesh *m)
{
    disk_lose(&truth.absent.disk);
    for (uint32_t i = 0; i < PLACES_MAX; i++) {
        trouble_cut_off(m, i, false);
        disk_lose(&truth.hosts[i].snapshot);
        for (uint32_t s = 0; s < SERVERS; s++)
            server_stop(&truth.hosts[i].servers[s]);
    }
}

static void
churn(struct mesh *m)
{
    struct node *n = NULL;

    begin(m);
    for (uint32_t i = 0; i < STEPS && !m->failed; i++) {
        follow_calendar(m);
        /* Often the same node goes on, so that it spends, for example, and then leaves at once. */
        n = n && n->process && draw(m, 2) ? n : draw_node(m, NULL);
        take_step(m, n);
    }
    replace_all(m, PLACES_MAX);
    if (truth.absent.until_ns != 0 && !m->failed)
        begin_or_end_absence(m, draw_node(m, NULL));
    follow_calendar(m);
    if (!m->failed)
        judge(m, draw_node(m, NULL));
    end(m);
}

/* ---- deletions ---- */

/* Writes the objects whose bits are set in one transaction. The edit 0 deletes them. */
static void
edit_objects(struct node *n, uint32_t objects, uint32_t edit)
{
    struct gs_buf text = { .max = 65536 };

    for (uint32_t i = 0; i < OBJECTS; i++) {
        if (objects >> i & 1)
            put_object(&text, i, truth.objects[i] = edit);
    }
    post(n, edit == 0 ? "/api/v1/delete?force=true" : "/api/v1/apply?force=true", &text);
}

static void
displace_tombstones(struct node *n)
{
    for (uint32_t i = 0; i < 2 * TOMBSTONES_MIN / TRANSACTION_OBJECTS_MAX; i++) {
        struct gs_buf text = { .max = 1 << 20 };

        for (uint32_t k = 0; k < TRANSACTION_OBJECTS_MAX; k++)
            gs_buf_printf(&text,
                          "---\n{ apiVersion: gossamer.dev/v1, kind: Note, "
                          "metadata: { name: n%u-%u }, spec: { text: x } }\n",
                          i / 2, k);
        post(n, i % 2 ? "/api/v1/delete" : "/api/v1/apply", &text);
    }
    mesh_run(n->mesh, 30 * SECOND);
}

static bool
check_doubts_allow(struct node *n)
{
    return strstr(operator_get(n, "/api/v1/check"),
                  "may have deleted: AuthorizationPolicy default/d3 on ") != NULL;
}

/* Given  a machine that is off while an ALLOW is deleted, and while a DENY is changed together with
 *        an object that is deleted later
 * When   the mesh drops those tombstones, all its machines are replaced, and the machine returns
 * Then   it enforces the DENY once it is ready, keeps the ALLOW to itself, and `check` names it */
static void
return_after_too_many_deletions(struct mesh *m)
{
    enum { DENY = 1 << 0, TRIAL = 1 << 1, ALLOW = 1 << DENIALS };
    struct node *back, *new;

    begin(m);
    edit_objects(draw_node(m, NULL), DENY | ALLOW, 1);
    switch_off(m, draw_node(m, NULL));
    edit_objects(draw_node(m, NULL), DENY | TRIAL, 2);
    edit_objects(draw_node(m, NULL), TRIAL | ALLOW, 0);
    displace_tombstones(draw_node(m, NULL));
    replace_all(m, truth.machines_made);
    back = switch_on(m);
    truth.objects[DENIALS] = 1; /* only a tombstone may delete it */
    judge_objects(m, back);
    truth.objects[DENIALS] = 0;
    restart(m, back);
    node_start(new = place_machine(m, truth.machines_made++));
    mesh_run(m, 20 * SECOND);
    judge_objects(m, new);
    expect(m, check_doubts_allow(back) && check_doubts_allow(new));
    edit_objects(back, ALLOW, 0);
    converge_within(m, 10 * SECOND);
    expect(m, !check_doubts_allow(new));
    end(m);
}

/* The tombstone stays, but `check` must not fail for ever because of an edit that it has beaten. */
static void
a_deletion_ends_its_conflict(struct mesh *m)
{
    struct node *n;

    begin(m);
    edit_objects(n = draw_node(m, NULL), 1, 1);
    trouble_cut_off(m, n->machine->index, true);
    edit_objects(n, 1, 2);
    edit_objects(draw_node(m, n), 1, 0);
    trouble_cut_off(m, n->machine->index, false);
    converge_within(m, 90 * SECOND);
    expect(m, strstr(operator_get(n, "/api/v1/analyze"), "lost against") != NULL);
    pause_all(m, DAY);
    expect(m, strstr(operator_get(n, "/api/v1/analyze"), "lost against") == NULL);
    end(m);
}

static void
two_deletions_are_no_conflict(struct mesh *m)
{
    struct node *n;

    begin(m);
    edit_objects(n = draw_node(m, NULL), 1, 1);
    converge_within(m, 10 * SECOND);
    trouble_cut_off(m, n->machine->index, true);
    edit_objects(n, 1, 0);
    edit_objects(draw_node(m, n), 1, 0);
    trouble_cut_off(m, n->machine->index, false);
    converge_within(m, 90 * SECOND);
    expect(m, strstr(operator_get(n, "/api/v1/analyze"), "lost against") == NULL);
    end(m);
}

const struct scenario_of_path churn_scenarios[] = {
    { "node.churn", churn, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = PLACES_MAX, .instances = 1, .put_config = put_config } },
    { "node.return_after_too_many_deletions", return_after_too_many_deletions,
      .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = PLACES_MAX, .instances = 1, .put_config = put_config } },
    { "node.two_deletions_are_no_conflict", two_deletions_are_no_conflict, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = PLACES_MAX, .instances = 1, .put_config = put_config } },
    { "node.a_deletion_ends_its_conflict", a_deletion_ends_its_conflict, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = PLACES_MAX, .instances = 1, .put_config = put_config } },
    { NULL },
};
