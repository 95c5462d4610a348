/* churn.c - the life of an autoscaling group. Machines join with empty disks, leave, vanish and
 * return from snapshots, until none of the first ones is left. Meanwhile operators apply, mistype
 * and delete policy, pods move, and users call a model. Start reading at churn().
 *
 * The scenario keeps the truth: the latest edit of each object, and the provider's bill. Now and
 * then it starts a new node, and both that and all older ones must agree with the truth.
 *
 * A run covers weeks, so that everything that expires does so. Probes for all that time would take
 * minutes, so the quiet hours pass while all processes are paused. */
#include <stdlib.h>
#include <time.h>

#include <gossamer/base/clock.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/policy.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/server.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/trouble.h"

#define PLACES_MAX 6 /* addresses at which a machine can run; one is kept free for judge() */
#define RUNNING_MIN 3
#define STEPS 80
#define HOUR (3600 * SECOND)
#define DENIALS 3
#define PODS 4
#define USERS 3
#define TOKENS 100 /* of each call to the model */
/* A machine that is lost may take the calls of this time with it. */
#define UNREPORTED_NS (12 * SECOND)
#define REPAIR_NS (30 * SECOND)

enum { V1, V2, PROVIDER, SERVERS }; /* on each machine, from port 9001 on */
enum { ROUTE = DENIALS, RULE, OBJECTS };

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
    uint32_t machines_made;
    uint64_t lost_ns[2]; /* when the last two processes were lost, the earlier one first */
    /* The latest edit of each object; 0 means that it does not exist. The route sends all requests
     * to the subset vN, the rule defines v1 to vN, and a denial closes its path if N is odd. */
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

static struct node *
add_machine(struct mesh *m)
{
    uint32_t i = draw(m, PLACES_MAX);

    while (m->nodes[i].process)
        i = (i + 1) % PLACES_MAX;
    truth.hosts[i].serial = truth.machines_made++;
    truth.hosts[i].snapshot_ns = 0;
    disk_lose(&machines.at[i]);
    trouble_cut_off(m, i, false);
    node_start(&m->nodes[i]);
    converge_within(m, 60 * SECOND);
    return &m->nodes[i];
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

/* Takes a snapshot, or returns to the last one. An older one could bring back policy whose deletion
 * has expired, as the manual warns, so it is not used. */
static void
use_snapshot(struct mesh *m, struct node *n)
{
    struct host *h = host_of(n);

    if (h->snapshot_ns == 0 || machines.now_ns > h->snapshot_ns + TOMBSTONE_DIGEST_MS * MS - HOUR) {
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
let_hours_pass(struct mesh *m, struct node *n)
{
    (void)n;
    mesh_run(m, UNREPORTED_NS);
    for (int is_paused = 1; is_paused >= 0; is_paused--) {
        for (uint32_t i = 0; i < PLACES_MAX; i++) {
            if (m->nodes[i].process)
                loop_freeze(m->nodes[i].loop, is_paused);
        }
        mesh_run(m, is_paused ? (1 + draw(m, 100)) * HOUR : 10 * SECOND);
    }
}

/* ---- operators ---- */

static void
put_object(struct gs_buf *out, uint32_t object, uint32_t edit)
{
    if (object < DENIALS)
        gs_buf_printf(out,
                      "---\n{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, "
                      "metadata: { name: d%u }, spec: { action: DENY, "
                      "rules: [{ to: [{ operation: { paths: [/%s%u, /edit%u] } }] }] } }\n",
                      object, edit % 2 ? "d" : "other", object, edit);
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

    for (uint32_t i = 0; i <= DENIALS; i++) {
        const char path[] = { '/', 'd', (char)('0' + i), '\0' };
        const char *response = operator_fetch(n, "web", path);
        bool is_denied = i < DENIALS && truth.objects[i] % 2 == 1;
        unsigned right = version > truth.objects[RULE] ? 503 : is_denied ? 403 : 200;

        n->raw_requests++;
        if (number_in(response, "HTTP/1.1 ") != right)
            mesh_fail(m, PATH_DIVERGED, "m%u responds to %s with %.12s instead of %u",
                      host_of(n)->serial, path, response, right);
        else if (right == 200 && version > 0 && number_in(response, "\"version\":") != version)
            mesh_fail(m, PATH_DIVERGED, "m%u does not route to v%u", host_of(n)->serial, version);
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
    char path[64] = "/api/v1/cost?since=100d", name[32];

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
            judge_requests(m, n);
            judge_pods(m, n);
        }
    }
    judge_money(new);
    judge_money(old);
    scale_in(m, draw(m, 2) ? new : old);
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
        { "join", join, 8 },
        { "scale in", scale_in, 7 },
        { "vanish", vanish, 4 },
        { "restart", restart, 4 },
        { "take over", take_over, 4 },
        { "snapshot", use_snapshot, 12 },
        { "pods", move_pods, 8 },
        { "hours", let_hours_pass, 9 },
        { "apply", apply_some, 9 },
        { "delete", delete_some, 7 },
        { "both sides", edit_on_both_sides, 3 },
        { "spend", spend, 20 },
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
    scale_in(m, draw_node(m, NULL));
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
    for (n = m->nodes; n < m->nodes + PLACES_MAX && !m->failed; n++) {
        if (n->process && host_of(n)->serial < PLACES_MAX)
            scale_in(m, n);
    }
    follow_calendar(m);
    if (!m->failed)
        judge(m, draw_node(m, NULL));
    for (uint32_t i = 0; i < PLACES_MAX; i++) {
        trouble_cut_off(m, i, false);
        disk_lose(&truth.hosts[i].snapshot);
        for (uint32_t s = 0; s < SERVERS; s++)
            server_stop(&truth.hosts[i].servers[s]);
    }
}

const struct scenario_of_path churn_scenarios[] = {
    { "node.churn", churn, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = PLACES_MAX, .instances = 1, .put_config = put_config } },
    { NULL },
};
