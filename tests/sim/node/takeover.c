/* takeover.c - a new process replaces a running one, or fails to. Most meshes here have a single
 * instance, on node 0, so that no retry can hide a failure. */
#include "mesh/node/identity/identity.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/agents.h"
#include "tests/sim/path/trouble.h"

#define NOTE                                                                                       \
    "{ apiVersion: gossamer.dev/v1, kind: Note, metadata: { name: a }, spec: { text: '%u' } }"
#define DENY(spec)                                                                                 \
    "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, metadata: { name: a }, spec: " \
    "{ " spec " } }"

static void
take_over(struct mesh *m, uint32_t node)
{
    struct process *new = whole_take_over(&m->nodes[node]);

    mesh_until(m, m->nodes[node].process == new);
}

static uint32_t
processes(const struct mesh *m, uint32_t node)
{
    return process_count(m->nodes[node].machine);
}

/* A request that the instance holds. */
static struct call *
hold(struct mesh *m, uint32_t node)
{
    struct call *c =
        ask_start(m, &(struct ask){ .method = "POST", .how = "hold", .node = &m->nodes[node] });

    mesh_until(m, c->arrived > 0);
    return c;
}

/* ---- load ---- */

static void
post_anywhere(struct mesh *m, struct ask *a)
{
    a->node = &m->nodes[gs_rng_below(&m->rng, m->node_count)];
    a->method = "POST";
    a->body = 100;
    a->how = gs_rng_below(&m->rng, 2) ? "ok" : "last";
}

static void
start_load(struct mesh *m, struct load *l, uint64_t think_ns)
{
    machines.jitter_ns = gs_rng_below(&m->rng, 3) * MS;
    converge_within(m, 10 * SECOND);
    *l = (struct load){ m, post_anywhere, UINT64_MAX, think_ns };
    calls_start(l, 10);
}

static void
expect_no_failure(struct mesh *m, struct load *l)
{
    l->left = 0;
    instance_release(&m->instances[0]);
    calls_wait(l);
    expect(m, m->call_count > 20);
    expect(m, m->calls_open == 0); /* those of a line are never marked as over */
    GS_LIST_EACH(n, &m->calls) {
        const struct call *c = GS_LIST_ENTRY(n, struct call, link);

        if (c->over && (c->status != 200 || c->cut || c->arrived != 1))
            mesh_fail(m, PATH_EXPECTED, "request %llu: %u %s", (unsigned long long)c->id, c->status,
                      c->proxy_status);
    }
    mesh_until(m, m->dying == 0);
    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, process_suspicions(m->nodes[i].process) == 0 &&
                      !process_saw_clone(m->nodes[i].process));
}

/* ---- success ---- */

static void
nobody_notices(struct mesh *m)
{
    struct load l;

    start_load(m, &l, 20 * MS);
    for (uint32_t i = 0; i < 2 * m->node_count; i++) {
        uint32_t node = i % m->node_count;
        uint64_t boot = process_boot(m->nodes[node].process);

        (void)hold(m, node);
        mesh_run(m, gs_rng_below(&m->rng, 100) * MS);
        take_over(m, node);
        expect(m, process_boot(m->nodes[node].process) == boot + 1);
        expect(m, process_members(m->nodes[node].process) == m->node_count - 1);
    }
    l.left = 0;
    mesh_run(m, 35 * SECOND); /* longer than timeouts.drain */
    expect(m, processes(m, 0) == 3);
    expect_no_failure(m, &l);
}

/* A distant node sends a request just before it gets the GOAWAY: first on a connection without
 * streams, then at various points of a handshake. */
static void
requests_cross_the_goaway(struct mesh *m)
{
    struct ask a = { .method = "POST", .how = "last", .node = &m->nodes[1] };
    struct node *n = &m->nodes[0];

    converge_within(m, 10 * SECOND);
    machines.delay_ns = 10 * MS;
    expect(m, apply(a.node, whole_split(0, 100)) == 200); /* opens the connection */
    for (uint64_t early_ms = 0; early_ms <= 80; early_ms += 10) {
        struct gs_loop *new = process_parts(whole_take_over(n)).loop;
        struct call *c;

        mesh_until(m, process_has_sent_go(n->process));
        loop_freeze(new, true);
        c = ask_start(m, &a);
        mesh_run(m, early_ms * MS + 1);
        loop_freeze(new, false);
        mesh_until(m, c->over && m->dying == 0);
        expect(m, c->status == 200);
    }
    for (unsigned cause = 0; cause < RETRY_CAUSES; cause++)
        expect(m, node_counters(a.node).retries[cause] == 0);
}

static void
say_get(struct line *l, const char *how)
{
    char text[128];

    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)call_new(l->mesh, &(struct ask){ .how = how })->id);
    line_say(l, text);
}

/* The other node reads a request and the GOAWAY in one turn, so its new stream is never sent. */
static void
an_unsent_stream_is_opened_again(struct mesh *m)
{
    struct line *l;

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[1], whole_split(0, 100)) == 200);
    l = line_open(m, &m->nodes[1]);
    (void)whole_take_over(&m->nodes[0]);
    mesh_until(m, process_has_sent_go(m->nodes[0].process));
    trouble_hang(m, 1, true);
    say_get(l, "ok");
    mesh_run(m, 10 * MS);
    trouble_hang(m, 1, false);
    mesh_until(m, l->answers == 1 && m->dying == 0);
    expect(m, l->answer.status == 200);
    line_close(l);
}

/* Otherwise it would go on with the old settings, and race with the closing of the stream. */
static void
a_busy_stream_is_not_reused(struct mesh *m)
{
    struct node old = m->nodes[0];
    struct call *c;

    converge_within(m, 10 * SECOND);
    (void)hold(m, 0);
    c = ask_start(m, &(struct ask){ .how = "late:1000", .node = &m->nodes[1] });
    take_over(m, 0);
    mesh_until(m, c->over);
    c = ask_start(m, &(struct ask){ .how = "hold", .node = &m->nodes[1] });
    mesh_until(m, c->arrived > 0);
    expect(m, node_counters(&old).exchanges_open == 1);
}

/* One is idle, one sends all the time, and one waits for a response during three take-overs. */
static void
connections_move_on(struct mesh *m)
{
    struct line *lines[3];

    converge_within(m, 10 * SECOND);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        lines[i] = line_open(m, &m->nodes[0]);
    say_get(lines[2], "hold");
    for (int i = 0; i < 3; i++) {
        struct process *new = whole_take_over(&m->nodes[0]);

        for (int k = 0; k < 10000 && m->nodes[0].process != new && !m->failed; k++) {
            uint32_t before = lines[1]->answers;

            say_get(lines[1], "ok");
            mesh_until(m, lines[1]->answers > before);
        }
    }
    mesh_until(m, processes(m, 0) == 2);
    instance_release(&m->instances[0]);
    mesh_until(m, processes(m, 0) == 1);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        uint32_t before = lines[i]->answers;

        if (!lines[i]->ended)
            say_get(lines[i], "ok");
        mesh_until(m, lines[i]->answers > before && lines[i]->answer.status == 200);
        line_close(lines[i]);
    }
}

static void
every_apply_is_confirmed(struct mesh *m)
{
    struct process *new;
    char note[128];

    converge_within(m, 10 * SECOND);
    new = whole_take_over(&m->nodes[0]);
    for (uint32_t i = 0, after = 0; i < 200 && after < 3; i++) {
        struct apply a = { NULL };

        (void)snprintf(note, sizeof(note), NOTE, i);
        apply_start(&a, &m->nodes[m->setup.seed % 2], note);
        mesh_until(m, a.over);
        expect(m, a.status == 200 && a.confirmed == m->node_count);
        after += m->nodes[0].process == new;
    }
    expect(m, m->nodes[0].process == new);
    converge_within(m, SECOND);
}

static void
it_remembers_what_is_broken(struct mesh *m)
{
    struct instance *down = &m->instances[0], *failing = &m->instances[1];

    converge_within(m, 10 * SECOND);
    instance_listen(down, false);
    instance_mood(failing, "503");
    mesh_run(m, 3 * SECOND);
    ask_until(m, node_ejects(&m->nodes[0], failing));
    take_over(m, 0);
    expect(m, node_ejects(&m->nodes[0], failing));
    expect(m, count_of(m, 30, 200) == 30);
    expect(m, atomic_load(&node_tracker(&m->nodes[0], down)->faults) == 0);
}

/* Such an instance is never ejected, and it is the fastest one. */
static void
it_remembers_error_rates(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    instance_mood(&m->instances[m->setup.seed % 2], "404");
    (void)count_of(m, 300, 200);
    take_over(m, 0);
    expect(m, count_of(m, 30, 200) >= 26);
}

/* The only instance moves to another address. */
static void
removed_instances_drain(struct mesh *m)
{
    struct load l;

    m->instances[1].listed = m->instances[2].listed = false;
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
    start_load(m, &l, 5 * MS);
    m->instances[0].listed = false;
    m->instances[2].listed = true;
    take_over(m, 0);
    mesh_run(m, 200 * MS);
    expect_no_failure(m, &l);
    expect(m, get(m)->arrivals[0].at == &m->instances[2]);
}

/* Plaintext requests in flight finish, but a stream does not stay unauthenticated for ever. */
static void
tls_is_turned_on(struct mesh *m)
{
    struct line *stream = line_open(m, &m->nodes[1]);
    struct load l;

    converge_within(m, 10 * SECOND);
    mesh_run(m, 3 * SECOND);
    start_load(m, &l, 5 * MS);
    say_get(stream, "hang");
    for (uint32_t i = 0; i < m->node_count; i++) {
        uint32_t node = (i + (uint32_t)m->setup.seed) % m->node_count;

        (void)ask_start(
            m, &(struct ask){ .method = "POST", .how = "late:5000", .node = &m->nodes[1] });
        m->nodes[node].identity = "mode: mesh";
        take_over(m, node);
        l.think_ns = SECOND;
        mesh_run(m, 3 * SECOND);
        l.think_ns = 5 * MS;
    }
    l.left = 0;
    mesh_until(m, stream->answers == 1);
    line_close(stream);
    expect_no_failure(m, &l);
}

static void
the_inbound_port_changes(struct mesh *m)
{
    struct load l;

    start_load(m, &l, 5 * MS);
    m->nodes[0].inbound_shift = 1;
    take_over(m, 0);
    mesh_run(m, 200 * MS);
    expect_no_failure(m, &l);
}

/* Node 2 lacks the new key, so node 0 must go on using the former one. */
static void
a_rotation_goes_on(struct mesh *m)
{
    struct apply rotate = { NULL };

    converge_within(m, 10 * SECOND);
    trouble_hang(m, 2, true);
    operator_post(&rotate, &m->nodes[1], "/api/v1/keys/rotate", "");
    mesh_run(m, 10 * MS);
    take_over(m, 0);
    expect(m, !keychain_uses_newest(&process_identity(m->nodes[0].process)->keychain));
    trouble_hang(m, 2, false);
    mesh_until(m, rotate.over &&
                      keychain_uses_newest(&process_identity(m->nodes[0].process)->keychain));
}

/* The file changes after the new process has read it, and the old one gets the SIGHUP. */
static void
a_reload_is_passed_on(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    (void)whole_take_over(&m->nodes[0]);
    m->instances[0].listed = false;
    node_publish(&m->nodes[0]);
    mesh_until(m, m->dying == 0);
    converge_within(m, SECOND);
}

/* ---- what old processes still obey ---- */

static void
bans_and_policy_reach_old_processes(struct mesh *m)
{
    struct apply ban = { NULL };
    struct call *allowed, *banned;
    struct node oldest = m->nodes[0];

    converge_within(m, 10 * SECOND);
    allowed = hold(m, 1);
    banned = hold(m, 2);
    take_over(m, 0);
    take_over(m, 0);
    mesh_run(m, SECOND);
    trouble_hang(m, 2, true); /* so it does not close its connection itself */
    operator_post(&ban, &m->nodes[1], "/api/v1/keys/rotate?without=n2", "");
    mesh_run(m, 5 * SECOND);
    expect(m, ban.status == 200 && !allowed->over && node_counters(&oldest).exchanges_open == 1);
    expect(m, apply(&m->nodes[1], DENY("")) == 200);
    mesh_run(m, 100 * MS);
    expect(m, allowed->status == 403);
    trouble_hang(m, 2, false);
    mesh_until(m, banned->over && processes(m, 0) == 1);
}

static void
labels_reach_old_processes(struct mesh *m)
{
    struct call *c;

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], DENY("selector: { matchLabels: { version: v1 } }")) == 200);
    c = hold(m, 0);
    m->instances[0].version = 1;
    take_over(m, 0);
    mesh_until(m, c->status == 403);
}

static void
expect_cut_after(struct mesh *m, const struct call *c, uint64_t ns)
{
    mesh_run(m, ns - SECOND);
    expect(m, !c->over);
    mesh_run(m, 2 * SECOND);
    expect(m, c->over && c->cut);
}

static void
old_processes_get_a_limit(struct mesh *m)
{
    struct node *n = &m->nodes[0];
    struct call *c;

    converge_within(m, 10 * SECOND);
    c = hold(m, 0);
    take_over(m, 0);
    n->takeover_ms = 3000;
    take_over(m, 0);
    expect_cut_after(m, c, 3 * SECOND);
    n->takeover_ms = 0;

    c = hold(m, 0);
    take_over(m, 0);
    process_kill_alone(n->process);
    expect_cut_after(m, c, 30 * SECOND);
    expect(m, n->starts == 2);

    c = hold(m, 0);
    take_over(m, 0);
    whole_restart(n);
    mesh_run(m, 10 * SECOND);
    expect(m, n->starts == 2); /* it waits for the old one */
    expect_cut_after(m, c, 20 * SECOND);
    expect(m, n->starts == 3);
}

/* ---- failure ---- */

static void
expect_failure(struct mesh *m, const char *why)
{
    mesh_until(m, strstr(process_reload_error(m->nodes[0].process), why));
    mesh_until(m, processes(m, 0) == 2);
    mesh_run(m, 10 * MS);
}

static void
the_old_process_goes_on(struct mesh *m)
{
    struct node *n = &m->nodes[0];
    struct process *new;
    struct load l;
    uint64_t boot;

    start_load(m, &l, 200 * MS);
    (void)hold(m, 1);
    take_over(m, 0); /* so there is an older one, too */
    boot = process_boot(n->process);

    n->identity = "mode: files, certificate: /none, key: /none, bundle: /none";
    (void)whole_take_over(n);
    expect_failure(m, "/none");
    expect(m, process_boot(n->process) == boot);
    n->identity = NULL;

    new = whole_take_over(n);
    mesh_until(m, process_has_sent_go(n->process));
    loop_freeze(process_parts(new).loop, true);
    expect_failure(m, "was killed");
    expect(m, process_boot(n->process) == boot + 2);

    n->machine->disk_full = true;
    (void)whole_take_over(n);
    expect_failure(m, ".state");
    n->machine->disk_full = false;

    new = whole_take_over(n);
    for (uint32_t i = 20 + gs_rng_below(&m->rng, 200); i > 0 && !process_has_sent_go(n->process);
         i--)
        machines_step();
    process_kill_alone(new);
    expect_failure(m, "has exited");

    expect(m, apply(n, whole_split(0, 100)) == 200);
    take_over(m, 0);
    expect_no_failure(m, &l);
}

/* The new process has sent READY, but the old one gets SIGTERM first. */
static void
a_stop_calls_it_off(struct mesh *m)
{
    struct node *n = &m->nodes[0];

    converge_within(m, 10 * SECOND);
    (void)whole_take_over(n);
    mesh_until(m, process_has_sent_go(n->process));
    loop_freeze(n->loop, true);
    whole_restart(n);
    mesh_run(m, 100 * MS);
    loop_freeze(n->loop, false);
    mesh_until(m, n->starts == 2 && processes(m, 0) == 1);
    converge_within(m, 10 * SECOND);
    expect(m, !process_saw_clone(m->nodes[1].process));
}

static void
of_two_at_once_one_wins(struct mesh *m)
{
    struct process *first, *second;
    struct load l;

    start_load(m, &l, 20 * MS);
    first = whole_take_over(&m->nodes[0]);
    second = whole_take_over(&m->nodes[0]);
    mesh_run(m, 500 * MS);
    expect_no_failure(m, &l);
    expect(m, m->nodes[0].process == first || m->nodes[0].process == second);
}

/* The node could find a task by asking the instances, but not a conversation. The second one begins
 * with a call that the old process finishes. */
static void
it_remembers_conversations(struct mesh *m)
{
    static const char body[] = "{\"result\":{\"contextId\":\"c-late\",\"messageId\":\"m\"}}";
    struct task early, late = { "t-late" };
    char response[256];
    struct call *c;

    converge_within(m, 10 * SECOND);
    early = start_task(m, (struct ask){ .how = COMPLETES });
    c = ask_start(m, &(struct ask){ "POST", .how = "hold", .fields = A2A,
                                    .text = "{\"method\":\"SendMessage\"}" });
    mesh_until(m, c->arrived > 0);
    late.at = served_by(c);
    take_over(m, 0);
    mesh_run(m, SECOND);
    (void)snprintf(response, sizeof(response),
                   "HTTP/1.1 200 OK\r\nx-call: %llu\r\nx-arrival: 1\r\nconnection: "
                   "close\r\ncontent-length: %zu\r\n\r\n%s",
                   (unsigned long long)c->id, strlen(body), body);
    c->arrivals[0] =
        (struct arrival){ late.at, .length = strlen(body), 200, .is_text = true, true };
    instance_say(late.at, response);
    mesh_until(m, c->over);
    mesh_run(m, 5 * MS);
    for (int i = 0; i < 10; i++) {
        expect(m, went_straight_to(continue_conversation(m, &late), late.at));
        expect(m, went_straight_to(continue_conversation(m, &early), early.at));
    }
}

#define SCENARIO(name, count, ...)                                                                 \
    {                                                                                              \
        "takeover." #name, name, .where = ONLY_EVERYWHERE, .seeds = count, .setup = {              \
            WHOLE,                                                                                 \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }

const struct scenario_of_path takeover_scenarios[] = {
    SCENARIO(nobody_notices, 2, .nodes = 3, .instances = 1),
    { "takeover.no_grpc_call_fails", nobody_notices, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .instances = 1, .clients = HTTP2_CLIENTS,
                 .protocol = WORKLOAD_GRPC } },
    SCENARIO(requests_cross_the_goaway, 1, .nodes = 2, .instances = 1, .identity = "mode: mesh"),
    SCENARIO(an_unsent_stream_is_opened_again, 2, .nodes = 2, .instances = 1),
    SCENARIO(a_busy_stream_is_not_reused, 1, .nodes = 2, .instances = 1),
    SCENARIO(connections_move_on, 1, .nodes = 1, .instances = 1),
    SCENARIO(every_apply_is_confirmed, 2, .nodes = 3, .instances = 1),
    SCENARIO(it_remembers_what_is_broken, 1, .nodes = 2, .instances = 4),
    SCENARIO(it_remembers_error_rates, 2, .nodes = 2, .instances = 2),
    SCENARIO(it_remembers_conversations, 2, .nodes = 2, .instances = 4),
    SCENARIO(removed_instances_drain, 1, .nodes = 2, .instances = 3),
    SCENARIO(tls_is_turned_on, 2, .nodes = 2, .instances = 1, .identity = "mode: off"),
    SCENARIO(the_inbound_port_changes, 1, .nodes = 2, .instances = 1),
    SCENARIO(a_rotation_goes_on, 1, .nodes = 3, .instances = 1),
    SCENARIO(labels_reach_old_processes, 1, .nodes = 1, .instances = 1),
    SCENARIO(a_reload_is_passed_on, 1, .nodes = 2, .instances = 2),
    SCENARIO(bans_and_policy_reach_old_processes, 1, .nodes = 3, .instances = 1,
             .identity = "mode: mesh"),
    SCENARIO(old_processes_get_a_limit, 1, .nodes = 1, .instances = 1),
    SCENARIO(the_old_process_goes_on, 2, .nodes = 3, .instances = 1),
    SCENARIO(a_stop_calls_it_off, 1, .nodes = 3, .instances = 1),
    SCENARIO(of_two_at_once_one_wins, 1, .nodes = 2, .instances = 1),
    { NULL },
};
