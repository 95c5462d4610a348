/* containers.c - instances that have a host name, and containers as callers. Node 0 is the node of
 * a Compose project, and the machines 1 to 3 stand for its containers. Each runs one instance on
 * PORT, which its own node does not list. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/services.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define PORT 8080
#define FILE_NAME "/etc/services.d/project.yaml"
#define PROJECT                                                                                    \
    "services:\n"                                                                                  \
    "- { name: tools, instances: [{ address: 'my_tools:8080' }] }\n"                               \
    "- { name: triage, identity: { host: triage } }\n"                                             \
    "- { name: batch, identity: { host: batch } }\n"
#define POLICY(action, account)                                                                    \
    "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, metadata: { name: a }, spec: " \
    "{ action: " action ", rules: [{ from: [{ source: { principals: "                              \
    "[cluster.local/ns/default/sa/" account "] } }] }] } }"
#define LIMIT(whose)                                                                               \
    "{ apiVersion: gossamer.dev/v1, kind: RateLimit, metadata: { name: a }, spec: "                \
    "{ host: tools, limits: [{ requests: 1, period: 1h, " whose " }] } }"
#define NOWHERE "x.test"     /* see resolve_sim.c */
#define NO_ANSWER "dns.down" /* likewise */

enum name { TOOLS, TRIAGE, BATCH };

static void
point(enum name name, const char *to)
{
    static const char *const names[] = { "my_tools", "triage", "batch" };

    machines.aliases[name].name = names[name];
    machines.aliases[name].stands_for = to;
}

static void
declare(struct mesh *m, const char *text)
{
    disk_put(&machines.at[0], FILE_NAME, gs_slice_str(text));
    mesh_run(m, 3 * SECOND);
}

/* tools runs on machine 1, and triage on machine 2. Machine 3 belongs to no service. */
static void
start_project(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->instance_count; i++) {
        m->instances[i].listed = false;
        instance_listen(&m->instances[i], false);
        m->instances[i].address.port = PORT;
        instance_listen(&m->instances[i], true);
    }
    mesh_publish(m);
    point(TOOLS, "1.test");
    point(TRIAGE, "2.test");
    point(BATCH, NOWHERE);
    declare(m, PROJECT);
}

static bool
lists(struct mesh *m, uint32_t machine)
{
    char address[GS_ADDR_TEXT];

    return strstr(operator_get(&m->nodes[0], "/api/v1/endpoints"),
                  gs_addr_text(&m->instances[machine].address, address)) != NULL;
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

/* ---- instances ---- */

static void
instances_follow_their_name(struct mesh *m)
{
    start_project(m);
    expect(m, get(m)->arrivals[0].at == &m->instances[1] && !check_reports(m, "my_tools"));
    point(TOOLS, "3-0-2.test"); /* the node itself has that name too */
    mesh_run(m, 5 * SECOND);
    expect(m, !lists(m, 0) && !lists(m, 1) && lists(m, 2) && lists(m, 3));
    for (int i = 0; i < 10; i++) {
        const struct call *c = ask(m, &(struct ask){ .node = &m->nodes[i % 2] });

        expect(m, c->status == 200 && c->arrivals[0].at->index >= 2);
    }
}

static void
check_names_what_has_no_instance(struct mesh *m)
{
    start_project(m);
    point(TOOLS, "0.test");
    mesh_run(m, 5 * SECOND);
    expect(m, get(m)->status == 503 && check_reports(m, "my_tools (it is a name of this node)"));
    point(TOOLS, NOWHERE);
    mesh_run(m, 5 * SECOND);
    expect(m, check_reports(m, "my_tools (it has no address)"));
}

/* An instance that is removed from a file drains until all nodes have confirmed that, and node 3
 * cannot. A container that has ended must not wait so long, because another may get its address. */
static void
a_freed_address_gets_no_request(struct mesh *m)
{
    uint32_t lookups;

    start_project(m);
    loop_freeze(m->nodes[3].loop, true);
    point(TOOLS, NOWHERE);
    lookups = machines.lookups;
    mesh_until(m, machines.lookups > lookups);
    mesh_run(m, 50 * MS);
    expect(m, get(m)->arrived == 0);
    loop_freeze(m->nodes[3].loop, false);
}

static void
the_last_answer_outlasts_an_outage(struct mesh *m)
{
    start_project(m);
    point(TOOLS, NO_ANSWER);
    mesh_run(m, 60 * SECOND);
    expect(m, get(m)->status == 200 && check_reports(m, "my_tools (the DNS fails"));
    take_over(m);
    mesh_run(m, 10 * SECOND);
    expect(m, get(m)->status == 200);
}

static void
a_restart_waits_for_the_first_answer(struct mesh *m)
{
    uint32_t starts = m->nodes[0].starts;

    start_project(m);
    machines.lookup_ns = 800 * MS;
    whole_restart(&m->nodes[0]);
    mesh_until(m, m->nodes[0].starts > starts && process_is_ready(m->nodes[0].process));
    expect(m, get(m)->status == 200);
}

static void
too_many_names_are_refused(struct mesh *m)
{
    struct gs_buf text;

    start_project(m);
    gs_buf_init(&text, 65536);
    gs_buf_put_str(&text, "services:\n");
    for (int i = 0; i <= HOST_NAMES_MAX; i++)
        gs_buf_printf(&text, "- { name: s%d, identity: { host: s%d } }\n", i, i);
    declare(m, gs_buf_cstr(&text));
    expect(m, check_reports(m, "more than 256 host names") && get(m)->status == 200);
    gs_buf_fini(&text);
}

/* ---- callers ---- */

static struct line *
connect_from(struct mesh *m, uint32_t machine)
{
    return line_open_from(m, &m->nodes[machine], &m->nodes[0].outbounds[0]);
}

static void
send_request(struct line *l, const char *target)
{
    char text[128];

    (void)snprintf(text, sizeof(text), "GET %s HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   target, (unsigned long long)call_new(l->mesh, &(struct ask){ .how = "ok" })->id);
    line_say(l, text);
}

static unsigned
status_on(struct line *l, const char *target)
{
    uint32_t answers = l->answers;

    send_request(l, target);
    mesh_until(l->mesh, l->answers > answers);
    return l->answer.status;
}

static unsigned
status_of(struct mesh *m, uint32_t machine, const char *target)
{
    struct line *l = connect_from(m, machine);
    unsigned status = status_on(l, target);

    line_close(l);
    return status;
}

static void
a_container_calls_as_its_service(struct mesh *m)
{
    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "triage")) == 200);
    expect(m, status_of(m, 2, "/") == 200 && status_of(m, 1, "/") == 403);
    expect(m, status_of(m, 3, "/") == 403 && get(m)->status == 403);
    expect(m, strstr(operator_get(&m->nodes[0], "/metrics"), "default/triage"));
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "tools")) == 200);
    expect(m, status_of(m, 2, "/") == 403 && status_of(m, 1, "/") == 200);
}

static void
a_reused_address_has_no_identity(struct mesh *m)
{
    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "triage")) == 200 && status_of(m, 2, "/") == 200);
    point(TRIAGE, NOWHERE);
    mesh_run(m, CONTAINER_FRESH_MS * MS + MS);
    expect(m, status_of(m, 2, "/") == 403);
    /* A new container is identified at once, although the last answer is still fresh. */
    point(TRIAGE, "3.test");
    expect(m, status_of(m, 3, "/") == 200);
}

static void
only_a_neighbour_has_an_identity(struct mesh *m)
{
    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "triage")) == 200);
    machines.at[0].bits = 31; /* the node's network ends below 10.0.0.3 */
    expect(m, status_of(m, 2, "/") == 403);
}

static void
a_name_of_two_services_has_no_identity(struct mesh *m)
{
    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "triage")) == 200);
    point(BATCH, "2.test");
    expect(m, status_of(m, 2, "/") == 403);
    point(BATCH, NOWHERE);
    declare(m, PROJECT "- { name: other, identity: { host: triage } }\n");
    expect(m, apply(&m->nodes[0], POLICY("DENY", "triage")) == 200);
    expect(m,
           status_of(m, 2, "/") == 403 && check_reports(m, "several services have them: triage"));
}

/* A container that the DNS does not name must escape neither a DENY nor its limit. */
static void
an_outage_makes_new_callers_unknown(struct mesh *m)
{
    struct line *before, *during;

    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("DENY", "batch")) == 200);
    before = connect_from(m, 2);
    expect(m, status_on(before, "/") == 200 && status_of(m, 3, "/") == 200);
    point(TRIAGE, NO_ANSWER);
    mesh_run(m, 2 * SECOND);
    during = connect_from(m, 2);
    expect(m, status_on(during, "/") == 403 && status_on(before, "/") == 200);
    expect(m, status_of(m, 1, "/") == 200); /* its own name still has an answer */
    mesh_until(m, during->ended);
    line_close(before);
    line_close(during);
}

/* A container sends its request and resets the connection before the node has accepted it. Linux
 * then delivers the request, but not the sender's address. */
static void
a_reset_does_not_hide_a_container(struct mesh *m)
{
    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("DENY", "triage")) == 200);
    machines.hides_peers = true;
    expect(m, status_of(m, 2, "/") == 403);
    machines.hides_peers = false;
}

static void
an_unknown_caller_keeps_its_limit(struct mesh *m)
{
    start_project(m);
    expect(m, apply(&m->nodes[0], LIMIT("caller: triage")) == 200);
    expect(m, status_of(m, 2, "/") == 200 && status_of(m, 2, "/") == 429);
    expect(m, status_of(m, 3, "/") == 200);
    machines.lookup_ns = 60 * SECOND;
    mesh_run(m, 2 * SECOND);
    expect(m, status_of(m, 2, "/") == 403);
    machines.lookup_ns = 0;
    mesh_run(m, 60 * SECOND);
}

static void
a_stranger_uses_up_no_limit_of_another(struct mesh *m)
{
    start_project(m);
    expect(m, apply(&m->nodes[0], LIMIT("per: { caller: true }")) == 200);
    point(BATCH, NO_ANSWER);
    expect(m, status_of(m, 3, "/") == 403 && status_of(m, 2, "/") == 200 && get(m)->status == 200);
}

/* The stranger's connection waits for a lookup that hangs, and meanwhile triage gets its
 * address. */
static void
a_late_answer_gives_no_identity(struct mesh *m)
{
    struct line *early;

    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "triage")) == 200);
    machines.slow_name = "batch";
    early = connect_from(m, 3);
    send_request(early, "/");
    mesh_run(m, 1500 * MS);
    point(TRIAGE, "3.test");
    expect(m, status_of(m, 1, "/") == 403 && early->answers == 1 && early->answer.status == 403);
    expect(m, status_of(m, 3, "/") == 200);
    line_close(early);
    mesh_run(m, 10 * SECOND);
}

static void
a_flood_of_waiting_connections_harms_only_its_sender(struct mesh *m)
{
    struct line *flood[CONTAINER_WAITING_EACH_MAX + 1];

    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "triage")) == 200);
    machines.slow_name = "batch";
    for (size_t i = 0; i < GS_COUNT(flood); i++)
        flood[i] = connect_from(m, 3);
    expect(m, status_of(m, 2, "/") == 200);
    expect(m, !flood[0]->ended && flood[CONTAINER_WAITING_EACH_MAX]->ended);
    for (size_t i = 0; i < GS_COUNT(flood); i++)
        line_close(flood[i]);
    mesh_run(m, 10 * SECOND);
}

/* Opens `count` connections, of which each `per_address` come from another neighbour. No lookup
 * ends meanwhile, so they all have to wait. Only the last one must be refused. */
static void
expect_room_for_all_but_one(struct mesh *m, uint32_t count, uint32_t per_address)
{
    struct line **flood = gs_calloc(count, sizeof(*flood));

    start_project(m);
    machines.at[0].bits = 16;
    machines.delay_ns = machines.jitter_ns = 0;
    machines.lookup_ns = 2 * SECOND;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t n = i / per_address;

        machines.peer = (struct gs_addr){ 4, 0, { 10, 0, (uint8_t)(1 + n / 256), (uint8_t)n } };
        flood[i] = connect_from(m, 3);
        mesh_run(m, MS / 10); /* until the node has accepted it */
    }
    machines.peer = (struct gs_addr){ 0 };
    mesh_run(m, 10 * MS);
    for (uint32_t i = 0; i < count; i++)
        expect(m, flood[i]->ended == (i == count - 1));
    machines.lookup_ns = 0;
    for (uint32_t i = 0; i < count; i++)
        line_close(flood[i]);
    gs_free(flood);
    mesh_run(m, 5 * SECOND);
    expect(m, status_of(m, 2, "/") == 200); /* there is room again */
}

static void
only_so_many_connections_wait(struct mesh *m)
{
    expect_room_for_all_but_one(m, CONTAINER_WAITING_MAX + 1, CONTAINER_WAITING_EACH_MAX);
}

static void
only_so_many_addresses_wait(struct mesh *m)
{
    expect_room_for_all_but_one(m, CONTAINER_ADDRESSES_MAX + 1, 1);
}

static void
many_connections_cause_few_lookups(struct mesh *m)
{
    uint64_t began_ns;
    uint32_t lookups;

    start_project(m);
    began_ns = machines.now_ns;
    lookups = machines.lookups;
    for (uint32_t i = 0; i < 200; i++)
        expect(m, status_of(m, 2 + i % 2, "/") == 200);
    /* Each second, both callers may cause a lookup of the three names, and the node makes one. */
    expect(m, machines.lookups - lookups <= 7 * (1 + (machines.now_ns - began_ns) / SECOND));
}

static void
a_waiting_connection_outlives_a_take_over(struct mesh *m)
{
    struct line *idle, *waiting;

    start_project(m);
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "triage")) == 200);
    idle = connect_from(m, 2);
    expect(m, status_on(idle, "/") == 200);
    mesh_run(m, 2 * SECOND);
    machines.lookup_ns = 900 * MS;
    waiting = connect_from(m, 2);
    send_request(waiting, "/");
    take_over(m);
    expect(m, waiting->answers == 0);
    mesh_until(m, waiting->answers == 1);
    expect(m, waiting->answer.status == 200 && status_on(idle, "/") == 200);
    line_close(idle);
    line_close(waiting);
}

static void
a_container_may_leave_the_mesh(struct mesh *m)
{
    start_project(m);
    expect(m, status_of(m, 2, "http://3.test:8080/") == 200);
    expect(m, status_of(m, 3, "http://2.test:8080/") == 403);
    /* Unlike a process, it must not reach the other ports of the node's own container. */
    expect(m, status_of(m, 2, "http://0.test:8080/") == 403);
    /* Machine 3 could be a second address of the protected instance. */
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "batch")) == 200);
    expect(m, status_of(m, 2, "http://3.test:8080/") == 403);
}

/* The endpoint of tools has only the instance's IPv4 address, but it listens on IPv6 too. */
static void
ipv6_does_not_lead_to_a_protected_port(struct mesh *m)
{
    machines.at[0].ipv6 = (struct gs_addr){ 6, 0, { 0xfd, 0, [15] = 9 } };
    machines.at[1].ipv6 = (struct gs_addr){ 6, 0, { 0xfd, 0, [15] = 2 } };
    machines.at[3].ipv6 = (struct gs_addr){ 6, 0, { 0xfd, 1, [15] = 2 } };
    start_project(m);
    expect(m, status_of(m, 2, "http://[fd00::2]:8080/") == 200);
    expect(m, apply(&m->nodes[0], POLICY("ALLOW", "batch")) == 200);
    expect(m, status_of(m, 2, "http://[fd00::2]:8080/") == 403);
    expect(m, status_of(m, 2, "http://[fd01::2]:8080/") == 200); /* in another network */
}

#define NAMED(run)                                                                                 \
    {                                                                                              \
        "containers." #run, run, .where = ONLY_EVERYWHERE, .setup = {                              \
            WHOLE,                                                                                 \
            .nodes = 4,                                                                            \
            .instances = 4,                                                                        \
            .identity = "mode: mesh"                                                               \
        }                                                                                          \
    }

const struct scenario_of_path container_scenarios[] = {
    NAMED(instances_follow_their_name),
    NAMED(check_names_what_has_no_instance),
    NAMED(a_freed_address_gets_no_request),
    NAMED(the_last_answer_outlasts_an_outage),
    NAMED(a_restart_waits_for_the_first_answer),
    NAMED(too_many_names_are_refused),
    NAMED(a_container_calls_as_its_service),
    NAMED(a_reused_address_has_no_identity),
    NAMED(only_a_neighbour_has_an_identity),
    NAMED(a_name_of_two_services_has_no_identity),
    NAMED(an_outage_makes_new_callers_unknown),
    NAMED(a_reset_does_not_hide_a_container),
    NAMED(an_unknown_caller_keeps_its_limit),
    NAMED(a_stranger_uses_up_no_limit_of_another),
    NAMED(a_late_answer_gives_no_identity),
    NAMED(a_flood_of_waiting_connections_harms_only_its_sender),
    NAMED(only_so_many_connections_wait),
    NAMED(only_so_many_addresses_wait),
    NAMED(many_connections_cause_few_lookups),
    NAMED(a_waiting_connection_outlives_a_take_over),
    NAMED(a_container_may_leave_the_mesh),
    NAMED(ipv6_does_not_lead_to_a_protected_port),
    { NULL },
};
