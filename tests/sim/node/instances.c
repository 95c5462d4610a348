/* instances.c - instances come and go by `register`, `deregister` and files in services.d, and
 * callers are identified by them. Node 0 has the instances a and c, node 1 has b and d. */
#include <gossamer/base/file.h>
#include <gossamer/limits/agents.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/agents.h"
#include "tests/sim/path/flow.h"

#define FILE_NAME "/etc/services.d/tools.yaml"
#define ONLY(account)                                                                              \
    "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, metadata: { name: a }, spec: " \
    "{ rules: [{ from: [{ source: { principals: [cluster.local/ns/default/sa/" account             \
    "] } }] }] } }"

/* The configuration files list no instance afterwards. */
static void
start_empty(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->instance_count; i++)
        m->instances[i].listed = false;
    mesh_publish(m);
    mesh_run(m, SECOND);
}

static struct node *
node_of(const struct instance *i)
{
    return &i->mesh->nodes[i->machine->index];
}

static const char *
body_of(const struct instance *i, const char *service)
{
    static char body[512];
    char address[GS_ADDR_TEXT];

    (void)snprintf(body, sizeof(body),
                   "{\"name\": \"%s\", \"protocol\": \"%s\", \"instances\": [{\"address\": \"%s\", "
                   "\"labels\": {\"version\": \"v%u\"}}]}",
                   service, workload_protocol_text(i->mesh->setup.protocol),
                   gs_addr_text(&i->address, address), i->version);
    return body;
}

static struct apply
post(struct node *n, const char *path, const char *body)
{
    static struct apply a;

    operator_post(&a, n, path, body);
    while (!a.over && machines_step())
        ;
    return a;
}

static unsigned
add(struct instance *i)
{
    return post(node_of(i), "/api/v1/register", body_of(i, "tools")).status;
}

static unsigned
remove_instance(struct instance *i)
{
    return post(node_of(i), "/api/v1/deregister", body_of(i, "tools")).status;
}

static void
start_removing(struct apply *a, struct instance *i)
{
    operator_post(a, node_of(i), "/api/v1/deregister", body_of(i, "tools"));
}

/* An instance that never runs keeps the counters of the service, which an oracle compares. */
static void
keep_service(struct mesh *m)
{
    instance_listen(&m->instances[3], false);
    expect(
        m,
        post(&m->nodes[1], "/api/v1/register?wait=0", body_of(&m->instances[3], "tools")).status ==
            200);
}

static bool
all_reach(struct mesh *m, const struct instance *i)
{
    bool all = true;

    for (uint32_t k = 0; k < 2 * m->node_count; k++) {
        struct call *c = ask(m, &(struct ask){ .node = &m->nodes[k % m->node_count] });

        all = all && c->status == 200 && c->arrivals[0].at == i;
    }
    return all;
}

static bool
lists(struct node *n, const struct instance *i)
{
    char address[GS_ADDR_TEXT];

    return strstr(operator_get(n, "/api/v1/endpoints"), gs_addr_text(&i->address, address)) != NULL;
}

static bool
check_reports(struct mesh *m, const char *text)
{
    return strstr(operator_get(&m->nodes[0], "/api/v1/check"), text) != NULL;
}

static void
take_over(struct mesh *m)
{
    struct process *new = whole_take_over(&m->nodes[0]);

    mesh_until(m, m->nodes[0].process == new);
}

static void
restart(struct mesh *m)
{
    uint32_t starts = m->nodes[0].starts;

    whole_restart(&m->nodes[0]);
    mesh_until(m, m->nodes[0].starts > starts && process_is_ready(m->nodes[0].process));
    mesh_run(m, 2 * SECOND);
}

/* ---- deployments ---- */

static void
any_request(struct mesh *m, struct ask *a)
{
    bool is_grpc = m->setup.protocol == WORKLOAD_GRPC;

    a->node = &m->nodes[gs_rng_below(&m->rng, m->node_count)];
    a->method = is_grpc || gs_rng_below(&m->rng, 2) ? "POST" : "GET";
    a->body = a->method[0] == 'P' ? 100 : 0;
    a->fields = is_grpc ? GRPC_FIELDS : NULL;
    a->how = gs_rng_below(&m->rng, 4) ? "ok" : "late:60";
}

/* A connection every 10 ms. The server responds when it has read all, as a database does. */
static void
connect_on(void *load, uint64_t number)
{
    struct load *l = load;

    if (l->left == 0)
        return;
    (void)flow_start(l->mesh,
                     &(struct flow_plan){ &l->mesh->nodes[number % 2], .client = { 100 },
                                          .server = { 5000, number % 7 * 10, .after_eof = true } });
    machines_at(machines.now_ns + 10 * MS, connect_on, l, number + 1);
}

/* The service has one instance at a time, which is killed as soon as `deregister` returns. */
static void
twenty_deployments(struct mesh *m)
{
    struct load l = { m, any_request, UINT64_MAX, 20 * MS };
    bool is_tcp = m->setup.protocol == WORKLOAD_TCP;
    struct instance *old = &m->instances[0];

    start_empty(m);
    machines.jitter_ns = gs_rng_below(&m->rng, 3) * MS;
    for (uint32_t i = 1; i < m->instance_count; i++)
        instance_listen(&m->instances[i], false);
    expect(m, add(old) == 200);
    if (is_tcp)
        connect_on(&l, 0);
    else
        calls_start(&l, 4);
    for (uint32_t i = 0; i < 20; i++) {
        struct instance *new = &m->instances[(old->index + 1 + gs_rng_below(&m->rng, 3)) % 4];

        mesh_run(m, 30 * MS);
        instance_listen(new, true);
        expect(m, add(new) == 200 && remove_instance(old) == 200);
        instance_listen(old, false);
        old = new;
    }
    l.left = 0;
    calls_wait(&l);
    mesh_run(m, SECOND); /* connect_on() has ended */
    expect(m, flows_wait(m) == m->flow_count && m->flow_count + m->call_count > 100);
    GS_LIST_EACH(n, &m->calls) {
        const struct call *c = GS_LIST_ENTRY(n, struct call, link);

        if (c->status != 200 || c->cut || c->arrived != 1 || c->proxy_status[0])
            mesh_fail(m, PATH_EXPECTED, "request %llu: %u %s", (unsigned long long)c->id, c->status,
                      c->proxy_status);
    }
}

static void
register_waits_for_health(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    struct apply a = { NULL };

    start_empty(m);
    instance_listen(i, false);
    expect(m, post(node_of(i), "/api/v1/register?wait=3s", body_of(i, "tools")).status == 504);
    operator_post(&a, node_of(i), "/api/v1/register", body_of(i, "tools"));
    mesh_run(m, 5 * SECOND);
    expect(m, !a.over);
    instance_listen(i, true);
    mesh_until(m, a.over);
    expect(m, a.status == 200 && a.asked == 2 && a.confirmed == 2 && all_reach(m, i));
    instance_listen(i, false); /* it still counts as healthy */
    expect(m, post(node_of(i), "/api/v1/register?wait=1s", body_of(i, "tools")).status == 504);
}

static void
both_can_be_repeated_and_last(struct mesh *m)
{
    struct instance *i = &m->instances[0];

    converge_within(m, 10 * SECOND);
    expect(m, add(i) == 409 && remove_instance(i) == 409); /* the configuration has it */
    start_empty(m);
    keep_service(m);
    expect(m, remove_instance(i) == 200 && add(i) == 200);
    expect(m, post(node_of(i), "/api/v1/register", body_of(i, "tools")).confirmed == 2);
    mesh_publish(m);
    take_over(m);
    expect(m, all_reach(m, i));
    restart(m);
    expect(m, all_reach(m, i));
    i->machine->disk_full = true;
    expect(m, add(&m->instances[2]) == 507 && all_reach(m, i));
    expect(m, remove_instance(i) == 200 && !lists(&m->nodes[1], i) && remove_instance(i) == 200);
    i->machine->disk_full = false;
    restart(m);
    expect(m, !lists(&m->nodes[0], i));
}

/* From this node and from another one, in the current process and in two older ones. */
static void
deregister_waits_for_requests(struct mesh *m)
{
    struct instance *old = &m->instances[0], *new = &m->instances[2];

    start_empty(m);
    for (uint32_t round = 0; round < 6; round++) {
        struct instance *next = old;
        struct apply a = { NULL };
        struct call *held, *other;

        expect(m, add(old) == 200);
        held = ask_start(
            m, &(struct ask){ .method = "POST", .how = "hold", .node = &m->nodes[round % 2] });
        mesh_until(m, held->arrived > 0);
        expect(m, add(new) == 200);
        for (uint32_t i = 0; i < round / 2; i++)
            take_over(m);
        start_removing(&a, old);
        mesh_run(m, 10 * SECOND);
        expect(m, !a.over && !held->over && all_reach(m, new));
        other = ask_start(m, &(struct ask){ .method = "POST", .how = "hold" }); /* does not count */
        mesh_until(m, other->arrived > 0);
        instance_release(old);
        mesh_run(m, 200 * MS);
        expect(m, a.over && a.status == 200 && held->status == 200 && !other->over);
        mesh_until(m, a.over);
        instance_release(new);
        mesh_until(m, other->over && m->dying == 0);
        old = new;
        new = next;
    }
}

/* The command repeats its request after a 503. */
static void
a_take_over_while_it_drains(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    struct apply a = { NULL };
    struct flow *open;

    start_empty(m);
    expect(m, add(i) == 200);
    open = flow_hold(m, (struct flow_plan){ &m->nodes[1] });
    start_removing(&a, i);
    mesh_run(m, gs_rng_below(&m->rng, 1000) * MS + 20 * MS);
    take_over(m);
    mesh_until(m, a.over);
    expect(m, a.status == 503);
    expect(m, post(node_of(i), "/api/v1/deregister?wait=5s", body_of(i, "tools")).status == 504);
    start_removing(&a, i);
    mesh_run(m, 40 * SECOND);
    expect(m, !a.over && flow_works(m, open) && !lists(&m->nodes[1], i));
    flow_finish(m, open);
    mesh_until(m, a.over && m->dying == 0);
    expect(m, a.status == 200);
}

/* The connections are in three processes. Those of another instance stay. */
static void
deregister_closes_what_is_left(struct mesh *m)
{
    struct instance *old = &m->instances[0], *new = &m->instances[2];
    struct apply a = { NULL };
    struct flow *open[3], *other;

    start_empty(m);
    expect(m, add(old) == 200);
    for (size_t i = 0; i < GS_COUNT(open); i++) {
        if (i > 0)
            take_over(m);
        mesh_run(m, SECOND);
        open[i] = flow_hold(m, (struct flow_plan){ &m->nodes[i % 2] });
    }
    expect(m, add(new) == 200);
    operator_post(&a, node_of(old), "/api/v1/deregister?wait=9s&close=true", body_of(old, "tools"));
    mesh_run(m, 4 * SECOND);
    other = flow_hold(m, (struct flow_plan){ &m->nodes[1] });
    expect(m, !a.over && flow_works(m, open[2]));
    mesh_until(m, a.over && m->dying == 0);
    for (size_t i = 0; i < GS_COUNT(open); i++)
        expect(m, open[i]->client.reset && open[i]->server->reset);
    expect(m, a.status == 200 && flow_works(m, other) && add(old) == 200);
    a = post(node_of(new), "/api/v1/deregister?wait=0&close=true", body_of(new, "tools"));
    expect(m, a.status == 200 && other->server->reset);
    other = flow_hold(m, (struct flow_plan){ &m->nodes[1] }); /* the first close is forgotten */
    expect(m,
           post(node_of(old), "/api/v1/deregister?wait=5s", body_of(old, "tools")).status == 504);
    flow_finish(m, other);
}

/* The model server has read the prompt, so the call is not free. */
static void
a_call_that_deregister_closes_is_billed(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    struct call *c;

    start_empty(m);
    expect(m, add(i) == 200);
    c = ask_start(m, &(struct ask){ "POST", "/v1/chat/completions", "hang", .node = node_of(i),
                                    .text = "{\"model\":\"m\",\"messages\":[]}" });
    mesh_run(m, SECOND);
    expect(m, add(&m->instances[2]) == 200); /* so that the service remains */
    (void)post(node_of(i), "/api/v1/deregister?wait=0&close=true", body_of(i, "tools"));
    mesh_run(m, 30 * SECOND);
    expect(m, c->status == 503);
    expect(m, strstr(operator_get(node_of(i), "/api/v1/cost?since=2000-01"), "\"calls\":1,"));
}

/* The check asks the port of instance c, so a keeps accepting connections while it is unhealthy. */
static void
add_primary(struct mesh *m, const char *when_unhealthy)
{
    char body[512], address[GS_ADDR_TEXT];

    (void)snprintf(body, sizeof(body),
                   "{\"name\": \"tools\", \"protocol\": \"%s\", \"when_unhealthy\": \"%s\", "
                   "\"instances\": [{\"address\": \"%s\", "
                   "\"health\": {\"port\": %u, \"interval\": \"100ms\"}}]}",
                   workload_protocol_text(m->setup.protocol), when_unhealthy,
                   gs_addr_text(&m->instances[0].address, address), m->instances[2].address.port);
    expect(m, post(&m->nodes[0], "/api/v1/register", body).status == 200);
}

static void
set_primary(struct mesh *m, bool is_primary)
{
    instance_listen(&m->instances[2], is_primary);
    mesh_run(m, 2 * SECOND);
}

static void
each_choice_for_unhealthy_instances(struct mesh *m)
{
    static const struct {
        const char *choice;
        bool accepts, keeps;
    } rows[] = { { "avoid", true, true }, { "refuse", false, true }, { "close", false, false } };

    start_empty(m);
    for (size_t r = 0; r < GS_COUNT(rows); r++) {
        struct flow *open[4];

        add_primary(m, rows[r].choice);
        for (size_t i = 0; i < GS_COUNT(open); i++) {
            if (i == 2)
                take_over(m);
            mesh_run(m, SECOND);
            open[i] = flow_hold(m, (struct flow_plan){ &m->nodes[i % 2] });
            expect(m, flow_works(m, open[0]) && flow_works(m, open[i]));
        }
        set_primary(m, false);
        for (size_t i = 0; i < GS_COUNT(open); i++) {
            expect(m, flow_is_complete(flow_run(m, &(struct flow_plan){ &m->nodes[i % 2] })) ==
                          rows[r].accepts);
            expect(m, rows[r].keeps ? flow_works(m, open[i])
                                    : open[i]->client.reset && open[i]->server->reset);
            if (rows[r].keeps)
                flow_finish(m, open[i]);
        }
        set_primary(m, true);
    }
}

static void
expect_refusals(struct mesh *m, struct node *from)
{
    uint32_t asked = m->instances[0].asked;

    for (int i = 0; i < 100; i++) {
        (void)ask(m, &(struct ask){ .node = from });
        mesh_run(m, MS);
    }
    expect(m, m->instances[0].asked == asked);
}

/* Not from a node that has missed the change, nor while the instance drains. */
static void
a_refusing_instance_gets_no_request(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    struct call *open[2];
    struct apply a = { NULL };

    start_empty(m);
    keep_service(m);
    add_primary(m, "close");
    for (size_t k = 0; k < GS_COUNT(open); k++)
        open[k] = ask_start(m, &(struct ask){ .node = &m->nodes[k], .how = "late:9000" });
    mesh_run(m, SECOND);
    instance_listen(&m->instances[2], false);
    mesh_until(m, open[0]->status != 0);
    expect_refusals(m, &m->nodes[1]);
    expect(m, open[0]->status == 503 && open[1]->status == 503);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_EXCLUDED] > 0);
    set_primary(m, true);
    expect(m, all_reach(m, i));
    set_primary(m, false);
    loop_freeze(m->nodes[1].loop, true); /* so the drain takes its full time */
    start_removing(&a, i);
    expect_refusals(m, &m->nodes[0]);
    loop_freeze(m->nodes[1].loop, false);
    mesh_until(m, a.over);
}

static void
a_silent_node_causes_a_warning(struct mesh *m)
{
    struct instance *old = &m->instances[0], *new = &m->instances[2];
    struct apply a;

    start_empty(m);
    expect(m, add(old) == 200 && all_reach(m, old));
    loop_freeze(m->nodes[1].loop, true);
    a = post(node_of(new), "/api/v1/register", body_of(new, "tools"));
    expect(m, a.status == 200 && a.asked == 2 && a.confirmed == 1);
    expect(m, remove_instance(old) == 200);
    instance_listen(old, false);
    loop_freeze(m->nodes[1].loop, false);
    mesh_run(m, 10 * SECOND);
    expect(m, all_reach(m, new));
}

/* ---- services.d ---- */

static void
write_file(struct mesh *m, const char *text)
{
    disk_put(&machines.at[0], FILE_NAME, gs_slice_str(text));
    mesh_run(m, 2 * SECOND);
}

static void
a_broken_file_changes_nothing(struct mesh *m)
{
    struct instance *i = &m->instances[0];

    start_empty(m);
    keep_service(m);
    write_file(m, body_of(i, "tools"));
    expect(m, all_reach(m, i) && remove_instance(i) == 409);
    write_file(m, "services:\n- name: tools\n  prot: 80\n");
    expect(m, all_reach(m, i) && check_reports(m, FILE_NAME ":3:3: services[0]: unknown key"));
    take_over(m);
    expect(m, all_reach(m, i));
    write_file(m, "# being written\n");
    restart(m);
    expect(m, all_reach(m, i) && check_reports(m, FILE_NAME ":1:1: the document is empty"));
    write_file(m, body_of(&m->instances[2], "tools"));
    expect(m, all_reach(m, &m->instances[2]) && !check_reports(m, FILE_NAME));
    machines.here = &machines.at[0];
    gs_file_remove(FILE_NAME);
    mesh_run(m, 2 * SECOND);
    expect(m, !lists(&m->nodes[1], &m->instances[2]));
    restart(m);
    expect(m, !lists(&m->nodes[0], &m->instances[2]));
}

/* ---- callers ---- */

/* The cgroup of an instance is its port. */
static unsigned
status_for(struct mesh *m, uint32_t uid, uint64_t cgroup)
{
    struct line *l = line_open(m, &m->nodes[0]);
    unsigned status;
    char text[128];

    machines.at[0].client_uid = uid;
    machines.at[0].client_cgroup = cgroup;
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)call_new(m, &(struct ask){ .how = "ok" })->id);
    line_say(l, text);
    mesh_until(m, l->answers == 1);
    status = l->answer.status;
    line_close(l);
    return status;
}

static void
cgroups_tell_services_apart(struct mesh *m)
{
    struct instance *pay = &m->instances[0], *shop = &m->instances[2];
    uint64_t in_pay = pay->address.port, in_shop = shop->address.port;
    struct node *n = &m->nodes[0];

    start_empty(m);
    machines.at[0].listener_uid = 2000;
    expect(m, add(&m->instances[1]) == 200 && apply(n, ONLY("pay")) == 200);
    expect(m, post(n, "/api/v1/register", body_of(pay, "pay")).status == 200);
    expect(m, post(n, "/api/v1/register", body_of(shop, "shop")).status == 200);
    expect(m, status_for(m, 2000, in_pay) == 200 && status_for(m, 2000, in_shop) == 403);
    expect(m, status_for(m, 2000, 7) == 403 && status_for(m, 2001, in_pay) == 403);
    instance_listen(shop, false); /* its processes do not become the other service */
    mesh_run(m, 7 * SECOND);
    expect(m, status_for(m, 2000, in_shop) == 403 && status_for(m, 2000, in_pay) == 200);
    instance_listen(pay, false);
    mesh_run(m, 7 * SECOND);
    expect(m, status_for(m, 2000, in_pay) == 403);
    expect(m, post(n, "/api/v1/deregister", body_of(shop, "shop")).status == 200);
    take_over(m);
    expect(m, status_for(m, 2000, in_pay) == 403);

    expect(m, apply(n, ONLY("backup")) == 200 && status_for(m, 3000, 7) == 403);
    expect(m, post(n, "/api/v1/register",
                   "{\"name\": \"backup\", \"identity\": {\"cgroup\": \"u7.service\"}}")
                      .status == 200);
    expect(m, status_for(m, 3000, 7) == 200 && status_for(m, 3000, 7 + 61) == 403);
    expect(m, post(n, "/api/v1/deregister", "{\"name\": \"backup\"}").status == 200);
    expect(m, status_for(m, 3000, 7) == 403);
}

static void
a_caller_does_not_decide_the_protocol(struct mesh *m)
{
    struct node *n = &m->nodes[0];

    start_empty(m);
    expect(m, add(&m->instances[1]) == 200);
    expect(
        m,
        post(n, "/api/v1/register", "{\"name\": \"tools\", \"identity\": {\"uid\": 7}}").status ==
            200);
    expect(m, strstr(operator_get(n, "/api/v1/services"), "\"protocol\":\"tcp\"") != NULL);
    expect(m, flow_is_complete(flow_run(m, &(struct flow_plan){ n })));
}

/* It may need other services to finish its requests. */
static void
a_draining_instance_keeps_its_identity(struct mesh *m)
{
    struct instance *old = &m->instances[0];
    struct apply a = { NULL };
    struct call *held;

    start_empty(m);
    machines.at[0].listener_uid = machines.at[0].client_uid = 2000;
    expect(m, add(old) == 200 && apply(&m->nodes[0], ONLY("tools")) == 200);
    held = ask_start(m, &(struct ask){ .how = "hold" });
    mesh_until(m, held->arrived > 0);
    expect(m, add(&m->instances[1]) == 200);
    start_removing(&a, old);
    mesh_run(m, 10 * SECOND);
    expect(m, status_for(m, 2000, 7) == 200);
    instance_release(old);
    mesh_until(m, a.over);
    expect(m, held->status == 200 && status_for(m, 2000, 7) == 403);
}

static void
a_stranger_gets_nothing(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    uint32_t asked;

    start_empty(m);
    machines.at[0].listener_uid = 2000;
    expect(m, add(i) == 200 && all_reach(m, i));
    restart(m);
    instance_listen(i, false);
    instance_listen(i, true);
    machines.at[0].listener_uid = 31337; /* before the next health check */
    asked = i->asked;
    expect(m,
           get(m)->status == 503 && ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 503);
    mesh_run(m, 10 * SECOND);
    expect(m, get(m)->status == 503 && i->asked == asked);
    expect(m, check_reports(m, "(user 31337, not 2000)"));
    expect(m, add(&m->instances[1]) == 200 && apply(&m->nodes[0], ONLY("tools")) == 200);
    expect(m, status_for(m, 31337, i->address.port) == 403 && status_for(m, 2000, 7) == 403);
    expect(m, post(node_of(i), "/api/v1/register?wait=3s", body_of(i, "tools")).status == 504);
    expect(m, status_for(m, 31337, i->address.port) == 403 && i->asked == asked);
    expect(m, remove_instance(i) == 200 && add(i) == 200); /* the operator means that user */
    expect(m, status_for(m, 31337, 7) == 200);
}

static void
other_ways_to_take_the_port(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    struct machine *at = i->machine;

    start_empty(m);
    at->listener_uid = 2000;
    expect(m, add(i) == 200);
    at->listener_uid = 0; /* it closes its listener after each accept */
    at->client_uid = 31337;
    expect(m, get(m)->status == 503);
    at->hides_clients = true; /* and the connection, with a response in it */
    expect(m, get(m)->status == 503);
    at->listener_uid = 2000; /* another unit of the same user */
    at->cgroup_shift = 1000;
    expect(m, get(m)->status == 503);
    mesh_run(m, 10 * SECOND);
    expect(m, get(m)->status == 503 && i->asked == 0 && check_reports(m, "but not in u"));
    expect(m, add(&m->instances[1]) == 200 && apply(&m->nodes[0], ONLY("tools")) == 200);
    expect(m, status_for(m, 2000, i->address.port + 1000) == 403);
}

/* One that has a request without an end: when it closes its port, or else after 10 minutes. */
static void
the_identity_of_a_removed_instance_ends(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    struct call *held;

    start_empty(m);
    keep_service(m);
    expect(m, apply(&m->nodes[0], ONLY("tools")) == 200);
    for (uint32_t closes = 0; closes < 2; closes++) {
        machines.at[0].listener_uid = machines.at[0].client_uid = 2000;
        expect(m, add(i) == 200);
        held = ask_start(m, &(struct ask){ .how = "hold" });
        mesh_until(m, held->arrived > 0);
        expect(m, add(&m->instances[1]) == 200);
        expect(m,
               post(node_of(i), "/api/v1/deregister?wait=5s", body_of(i, "tools")).status == 504);
        expect(m, status_for(m, 2000, 7) == 200);
        machines.at[0].listener_uid = closes ? 0 : 2000;
        mesh_run(m, (closes ? 3 : 600) * SECOND);
        expect(m, status_for(m, 2000, 7) == 403);
        instance_release(i);
        expect(m, remove_instance(i) == 200 && remove_instance(&m->instances[1]) == 200);
    }
}

/* Not while it is down at the start of the node, and not while it drains after a take-over. */
static void
a_service_does_not_become_its_neighbour(struct mesh *m)
{
    struct instance *pay = &m->instances[0], *other = &m->instances[2];
    struct node *n = &m->nodes[0];
    struct call *held;

    start_empty(m);
    machines.at[0].listener_uid = machines.at[0].client_uid = 2000;
    expect(m, add(other) == 200 && post(n, "/api/v1/register", body_of(pay, "pay")).status == 200);
    expect(m, apply(n, ONLY("pay")) == 200);
    instance_listen(other, false);
    restart(m);
    expect(m, add(&m->instances[1]) == 200 && status_for(m, 2000, other->address.port) == 403);
    instance_listen(other, true);
    expect(m, remove_instance(&m->instances[1]) == 200 && add(other) == 200);
    machines.at[0].client_cgroup = pay->address.port;
    held = ask_start(m, &(struct ask){ .how = "hold" });
    mesh_until(m, held->arrived > 0);
    expect(m, add(&m->instances[1]) == 200);
    loop_freeze(m->nodes[1].loop, true); /* so that it drains for 2 s */
    expect(m, post(n, "/api/v1/deregister?wait=0", body_of(other, "tools")).status == 200);
    take_over(m);
    loop_freeze(m->nodes[1].loop, false);
    mesh_run(m, 5 * SECOND);
    expect(m, status_for(m, 2000, other->address.port) == 403 &&
                  status_for(m, 2000, pay->address.port) == 200);
    instance_release(other);
    mesh_until(m, held->over && m->dying == 0);
}

/* The record of the service would be too large. */
static void
a_refused_file_stays_refused(struct mesh *m)
{
    struct gs_buf text;

    converge_within(m, 10 * SECOND);
    gs_buf_init(&text, 1 << 20);
    gs_buf_put_str(&text, "name: tools\ninstances:\n");
    for (uint32_t i = 0; i < 256; i++) {
        gs_buf_printf(&text, "- address: 10.0.0.1:%u\n  labels:\n", 20000 + i);
        for (uint32_t k = 0; k < 8; k++)
            gs_buf_printf(&text, "    k%060u: v%060u\n", k, i);
    }
    write_file(m, gs_buf_cstr(&text));
    gs_buf_fini(&text);
    restart(m);
    expect(m, check_reports(m, "too large") && lists(&m->nodes[1], &m->instances[0]));
}

/* ---- agents ---- */

/* Starts a task on instance 0, adds another instance, and begins to remove the first one. */
static struct task
remove_busy_agent(struct mesh *m, struct apply *removal)
{
    struct task t;

    start_empty(m);
    expect(m, add(&m->instances[0]) == 200);
    t = start_task(m, (struct ask){ .how = WORKS, .node = &m->nodes[1] });
    expect(m, add(&m->instances[1]) == 200);
    start_removing(removal, &m->instances[0]);
    return t;
}

static void
deregister_waits_for_tasks(struct mesh *m)
{
    static struct apply removal;
    struct task t = remove_busy_agent(m, &removal);

    for (int i = 0; i < 5; i++) {
        mesh_run(m, 10 * SECOND);
        expect(m,
               !removal.over && start_task(m, (struct ask){ .how = WORKS }).at == &m->instances[1]);
        expect(m, went_straight_to(
                      poll_task(m, &t,
                                (struct ask){ .how = i % 2 ? ASKS : WORKS, .node = &m->nodes[1] }),
                      t.at));
    }
    expect(m, served_by(poll_task(m, &t, (struct ask){ .how = COMPLETES })) == t.at);
    mesh_run(m, 2 * SECOND);
    expect(m, removal.over && removal.status == 200 && !lists(&m->nodes[1], t.at));
}

static void
deregister_gives_up_an_abandoned_task(struct mesh *m)
{
    static struct apply removal;

    (void)remove_busy_agent(m, &removal);
    mesh_run(m, (TASK_IDLE_MS - 5000) * MS);
    expect(m, !removal.over);
    mesh_until(m, removal.over);
    expect(m, removal.status == 200);
}

/* The last instance gets new tasks for as long as it is listed. */
static void
later_tasks_do_not_prolong_a_drain(struct mesh *m)
{
    static struct apply removal;
    struct task t;

    start_empty(m);
    keep_service(m);
    expect(m, add(&m->instances[0]) == 200);
    t = start_task(m, (struct ask){ .how = WORKS });
    start_removing(&removal, t.at);
    mesh_run(m, 5 * SECOND);
    (void)start_task(m, (struct ask){ .how = WORKS });
    (void)poll_task(m, &t, (struct ask){ .how = COMPLETES });
    mesh_run(m, 2 * SECOND);
    expect(m, removal.over && removal.status == 200);
}

static void
deregister_ends_a_stream_that_only_listens(struct mesh *m)
{
    struct instance *old = &m->instances[0];
    struct call *c;

    start_empty(m);
    keep_service(m);
    expect(m, add(old) == 200);
    c = ask_start(
        m, &(struct ask){ .how = "hold", .fields = "mcp-session-id: 1\r\n", .node = &m->nodes[1] });
    mesh_until(m, old->held == 1);
    instance_say(old, "HTTP/1.1 200 OK\r\nx-call: 1\r\nx-arrival: 1\r\ncontent-type: "
                      "text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n");
    c->arrivals[0].status = 200;
    c->arrivals[0].answered = true; /* for the oracle: the stream may end anywhere */
    mesh_run(m, SECOND);
    expect(m, remove_instance(old) == 200);
    mesh_until(m, c->over);
    expect(m, c->status == 200 && !c->cut);
}

#define SCENARIO(name, run, ...)                                                                   \
    {                                                                                              \
        "instances." name, run, .where = ONLY_EVERYWHERE, .setup = {                               \
            WHOLE,                                                                                 \
            .nodes = 2,                                                                            \
            .instances = 4,                                                                        \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }
#define NAMED(run, ...) SCENARIO(#run, run, __VA_ARGS__)
#define MESH .identity = "mode: mesh"

const struct scenario_of_path instance_scenarios[] = {
    SCENARIO("deployments_http", twenty_deployments, .protocol = WORKLOAD_HTTP),
    SCENARIO("deployments_grpc", twenty_deployments, .protocol = WORKLOAD_GRPC,
             .clients = HTTP2_CLIENTS),
    SCENARIO("deployments_tcp", twenty_deployments, .protocol = WORKLOAD_TCP),
    NAMED(register_waits_for_health, .protocol = WORKLOAD_HTTP),
    NAMED(both_can_be_repeated_and_last, .protocol = WORKLOAD_HTTP),
    NAMED(deregister_waits_for_requests, .protocol = WORKLOAD_HTTP),
    NAMED(deregister_waits_for_tasks, .protocol = WORKLOAD_HTTP),
    NAMED(deregister_gives_up_an_abandoned_task, .protocol = WORKLOAD_HTTP),
    NAMED(later_tasks_do_not_prolong_a_drain, .protocol = WORKLOAD_HTTP),
    NAMED(deregister_ends_a_stream_that_only_listens, .protocol = WORKLOAD_HTTP),
    NAMED(a_take_over_while_it_drains, .protocol = WORKLOAD_TCP),
    NAMED(deregister_closes_what_is_left, .protocol = WORKLOAD_TCP),
    NAMED(a_call_that_deregister_closes_is_billed, .protocol = WORKLOAD_HTTP),
    NAMED(each_choice_for_unhealthy_instances, .protocol = WORKLOAD_TCP),
    NAMED(a_refusing_instance_gets_no_request, .protocol = WORKLOAD_HTTP),
    NAMED(a_silent_node_causes_a_warning, .protocol = WORKLOAD_HTTP),
    NAMED(a_broken_file_changes_nothing, .protocol = WORKLOAD_HTTP),
    NAMED(cgroups_tell_services_apart, MESH),
    NAMED(a_caller_does_not_decide_the_protocol, .protocol = WORKLOAD_TCP),
    NAMED(a_draining_instance_keeps_its_identity, MESH),
    NAMED(a_stranger_gets_nothing, MESH),
    NAMED(other_ways_to_take_the_port, MESH),
    NAMED(the_identity_of_a_removed_instance_ends, MESH),
    NAMED(a_service_does_not_become_its_neighbour, MESH),
    NAMED(a_refused_file_stays_refused, .protocol = WORKLOAD_HTTP),
    { NULL },
};
