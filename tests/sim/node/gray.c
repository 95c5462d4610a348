/* gray.c - nodes and instances that are only partly broken, or that fail without an error. Node 0
 * calls, and each other node has one instance. */
#include <gossamer/gossip.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>

#include "proxy/balance/picking.h"
#include "proxy/mesh.h"
#include "proxy/state/local.h"
#include "tests/sim/node/gossip_sim.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/sessions.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/agents.h"
#include "tests/sim/path/end.h"
#include "tests/sim/path/flow.h"
#include "tests/sim/path/trouble.h"

#define NOTICED_NS (250 * MS) /* what a vanished machine may cost a GET */

static void
begin(struct mesh *m)
{
    converge_within(m, 20 * SECOND);
    mesh_run(m, SECOND);
    if (m->setup.protocol != WORKLOAD_TCP)
        expect(m, count_of(m, 30, 200) == 30);
}

static uint64_t
connects(const struct mesh *m)
{
    return node_counters(&m->nodes[0]).mesh_connects;
}

static struct call *
start_at_instance(struct mesh *m, const char *method, const char *how)
{
    struct call *c = ask_start(m, &(struct ask){ .method = method, .how = how });

    mesh_until(m, c->arrived == 1);
    return c;
}

/* Sends GETs for two seconds, which must all succeed. Returns the time of the longest. */
static uint64_t
longest_get_ns(struct mesh *m)
{
    struct gs_list *before = m->calls.prev;
    uint64_t longest_ns = 0;

    expect(m, ask_for(m, &m->nodes[0], 2 * SECOND) == 0);
    for (struct gs_list *n = before->next; n != &m->calls; n = n->next) {
        const struct call *c = GS_LIST_ENTRY(n, struct call, link);

        if (c->over_ns - c->asked_ns > longest_ns)
            longest_ns = c->over_ns - c->asked_ns;
    }
    return longest_ns;
}

/* ---- machines that vanish ---- */

/* The packets to node 1 vanish, then those from it, and then both. */
static void
a_vanished_machine_is_noticed(struct mesh *m)
{
    for (unsigned ways = 1; ways <= 3; ways++) {
        uint64_t longest_ns;

        begin(m);
        machines_cut(&machines.at[0], &machines.at[1], ways & 1);
        machines_cut(&machines.at[1], &machines.at[0], ways & 2);
        longest_ns = longest_get_ns(m);
        expect(m, longest_ns >= REACH_ACK_MS * MS && longest_ns <= NOTICED_NS);
        trouble_cut_both(m, 0, false);
    }
}

/* The request was acknowledged, so only a PING can find the loss. */
static void
it_vanishes_with_the_request(struct mesh *m)
{
    for (uint64_t waited_ns = 0; waited_ns <= 10 * SECOND; waited_ns += 10 * SECOND) {
        struct call *c;

        begin(m);
        c = start_at_instance(m, "GET", "hold");
        mesh_run(m, waited_ns);
        trouble_cut_off(m, c->arrivals[0].at->machine->index, true);
        mesh_run(m, NOTICED_NS + (waited_ns > 0 ? REACH_WATCH_MS * MS : 0));
        expect(m, c->status == 200 && c->arrived == 2);
        trouble_cut_off(m, c->arrivals[0].at->machine->index, false);
    }
}

static void
a_new_tcp_connection_moves(struct mesh *m)
{
    begin(m);
    for (int i = 0; i < 60; i++) {
        const struct flow *f;

        if (i == 30)
            trouble_cut_off(m, 1, true);
        f = flow_run(m, &(struct flow_plan){ .server.bytes = 1 });
        expect(m, flow_is_complete(f) && f->heard_ns - f->started_ns <= NOTICED_NS);
    }
    expect(m, tracker_is_unreachable(node_tracker(&m->nodes[0], &m->instances[0])));
    trouble_cut_off(m, 1, false);
}

static void
an_old_process_notices_it(struct mesh *m)
{
    struct call *c;

    begin(m);
    c = start_at_instance(m, "GET", "hold");
    (void)whole_take_over(&m->nodes[0]);
    mesh_run(m, 2 * SECOND);
    trouble_cut_off(m, c->arrivals[0].at->machine->index, true);
    mesh_run(m, NOTICED_NS + REACH_WATCH_MS * MS);
    expect(m, c->status == 200 && c->arrived == 2);
    trouble_cut_off(m, c->arrivals[0].at->machine->index, false);
}

static void
a_long_round_trip_is_no_loss(struct mesh *m)
{
    uint64_t before;

    begin(m);
    before = connects(m);
    machines.delay_ns = 200 * MS;
    for (int i = 0; i < 10; i++)
        expect(m, ask(m, &(struct ask){ .how = "late:700" })->arrived == 1);
    expect(m, connects(m) == before);
}

/* Each of the two nodes in turn runs for only 20 ms of every 700. The uploads fill the window. */
static void
a_busy_node_is_no_loss(struct mesh *m)
{
    begin(m);
    for (uint32_t i = 0; i < 12; i++) {
        struct call *c = ask_start(
            m, &(struct ask){ .method = "PUT", .how = "late:100", .body = i % 3 ? 1 : 2000000 });

        mesh_run(m, i % 3 == 2 ? 70 * MS : 0);
        while (!c->over) {
            trouble_hang(m, i % 2, true);
            mesh_run(m, 680 * MS);
            expect(m, !tracker_is_unreachable(node_tracker(&m->nodes[0], &m->instances[0])));
            trouble_hang(m, i % 2, false);
            mesh_run(m, 20 * MS);
        }
        expect(m, c->status == 200);
    }
    expect(m, connects(m) == 1);
}

/* Returns the bytes that node 0 has sent on its open links. */
static uint64_t
link_bytes(void)
{
    uint64_t bytes = 0;

    GS_LIST_EACH(n, &machines.connections) {
        const struct tcp_end *e = end_at(n, 0);

        bytes += e->machine->index == 0 && e->address.port == 4143 ? e->written : 0;
    }
    return bytes;
}

static void
a_long_wait_needs_few_pings(struct mesh *m)
{
    const uint64_t ping_bytes = 17;
    uint64_t before;

    begin(m);
    (void)start_at_instance(m, "POST", "late:20000");
    before = link_bytes();
    mesh_until(m, m->calls_open == 0);
    expect(m, link_bytes() - before <= (20000 / REACH_WATCH_MS + 5) * ping_bytes);
}

static void
one_lost_packet_is_no_alarm(struct mesh *m)
{
    uint64_t before;

    begin(m);
    (void)start_at_instance(m, "POST", "late:5000");
    mesh_run(m, SECOND);
    trouble_cut_both(m, 0, true);
    for (int pings = 0; pings < 2; pings++) {
        before = link_bytes();
        mesh_until(m, link_bytes() > before);
    }
    expect(m, !tracker_is_unreachable(node_tracker(&m->nodes[0], &m->instances[0])));
    trouble_cut_both(m, 0, false);
    mesh_until(m, m->calls_open == 0);
}

static void
a_false_alarm_repeats_no_post(struct mesh *m)
{
    static const struct retry_policy any_method; /* with it, a POST may run twice */

    begin(m);
    expect(m, apply(&m->nodes[0], "{ apiVersion: networking.istio.io/v1, kind: VirtualService, "
                                  "metadata: { name: tools }, spec: { hosts: [tools], http: [{ "
                                  "route: [{ destination: { host: tools } }], retries: { attempts: "
                                  "2, retryOn: reset } }] } }") == 200);
    for (uint32_t is_long = 0; is_long < 2; is_long++) {
        struct call *c = start_at_instance(m, "POST", "late:3000");

        m->setup.retries = is_long ? &any_method : NULL;
        trouble_cut_off(m, c->arrivals[0].at->machine->index, true);
        mesh_run(m, is_long ? 2 * SECOND : 2 * NOTICED_NS);
        trouble_cut_off(m, c->arrivals[0].at->machine->index, false);
        mesh_until(m, c->over);
        expect(m, c->status == 200 && c->arrived == 1 + is_long);
    }
}

/* A firewall forgets the link that carries the first request, and a new link works at once. */
static void
a_lost_link_moves_nothing_from_its_successor(struct mesh *m)
{
    struct call *later[12];

    begin(m);
    (void)start_at_instance(m, "POST", "late:3000");
    ends_strand(&machines.at[0]);
    mesh_run(m, 3 * NOTICED_NS);
    for (size_t i = 0; i < GS_COUNT(later); i++)
        later[i] = ask_start(m, &(struct ask){ .how = "late:2000" });
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(later); i++)
        expect(m, later[i]->status == 200 && later[i]->arrived == 1);
}

/* A GET is safe to repeat, but the other instance does not have its session. */
static void
a_false_alarm_ends_no_session(struct mesh *m)
{
    const struct instance *at;
    char field[128];
    struct call *c;

    begin(m);
    m->response_headers = "mcp-session-id: a\r\n";
    expect(m, count_of(m, 1, 200) == 1);
    (void)snprintf(field, sizeof(field), "mcp-session-id: %.*s\r\n",
                   GS_SLICE_FMT(message_field(&m->last_response, "mcp-session-id")));
    c = ask_start(m, &(struct ask){ .how = "late:3000", .fields = field });
    mesh_until(m, c->arrived == 1);
    at = c->arrivals[0].at;
    trouble_cut_off(m, at->machine->index, true);
    mesh_run(m, 2 * NOTICED_NS);
    expect(m, tracker_is_unreachable(node_tracker(&m->nodes[0], at)));
    trouble_cut_off(m, at->machine->index, false);
    mesh_until(m, c->over);
    expect(m, c->status == 200 && c->arrived == 1);
}

/* The request `a` belongs to the instance `home`. It stays there during a loss of packets and a
 * pause of that node, whether it begins before the alarm or after it. It moves if the silence
 * lasts for patience_ms, and does not fail then. */
static void
expect_to_stay(struct mesh *m, const struct ask *a, const struct instance *home,
               uint64_t patience_ms)
{
    uint32_t node = home->machine->index;
    struct call *calls[5], *c;

    for (uint32_t i = 0; i < 4; i++) {
        (i % 2 ? trouble_hang : trouble_cut_off)(m, node, true);
        for (size_t k = 0; k < GS_COUNT(calls); k++) {
            calls[k] = ask_start(m, a);
            mesh_run(m, (i < 2 ? 60 : 350) * MS);
        }
        (i % 2 ? trouble_hang : trouble_cut_off)(m, node, false);
        mesh_until(m, m->calls_open == 0);
        for (size_t k = 0; k < GS_COUNT(calls); k++)
            expect(m, went_straight_to(calls[k], home));
        mesh_run(m, 10 * SECOND);
    }
    trouble_cut_off(m, node, true);
    (void)ask_start(m, a);
    mesh_run(m, 2 * NOTICED_NS);
    c = ask_start(m, a);
    mesh_run(m, patience_ms * MS);
    expect(m, c->status == 200 && served_by(c) != home);
    trouble_cut_off(m, node, false);
    mesh_until(m, m->calls_open == 0);
}

static void
a_false_alarm_moves_no_hash_key(struct mesh *m)
{
    static const char *const policies[] = {
        "loadBalancer: { consistentHash: { httpHeaderName: x-user } }",
        "loadBalancer: { consistentHash: { httpCookie: { name: u, ttl: 0s } } }, "
        "connectionPool: { tcp: { connectTimeout: 30ms } }",
    };
    const struct ask a = { .fields = "x-user: a\r\ncookie: u=a\r\n" };

    for (size_t i = 0; i < GS_COUNT(policies); i++) {
        whole_use_policy(m, policies[i]);
        mesh_run(m, REACH_ALARMS_MS * MS);
        expect_to_stay(m, &a, served_by(ask(m, &a)), REACH_CERTAIN_MS);
    }
}

static void
a_false_alarm_moves_no_call_of_a_session(struct mesh *m)
{
    char field[128];
    const struct instance *home = sessions_begin(m, field);

    expect_to_stay(m, &(struct ask){ .method = "POST", .fields = field }, home,
                   SESSION_PATIENCE_MS);
}

/* The instance closes a reused connection just as a call of its session arrives. */
static void
a_stale_connection_moves_no_session(struct mesh *m)
{
    char field[128];
    const struct instance *home = sessions_begin(m, field);
    const struct call *c = ask(m, &(struct ask){ .how = "close", .then = "ok", .fields = field });

    expect(m, c->status == 200 && c->arrived == 2 && served_by(c) == home);
}

/* To the node, a crash on a reused connection looks like a stale connection. The rule allows one
 * retry, which must not be spent on finding out which of the two it was. */
static void
a_crash_leaves_a_session_its_retry(struct mesh *m)
{
    char field[128];
    struct instance *home = &m->instances[sessions_begin(m, field) - m->instances];
    const struct call *c;

    expect(m, apply(&m->nodes[0], "{ apiVersion: networking.istio.io/v1, kind: VirtualService, "
                                  "metadata: { name: tools }, spec: { hosts: [tools], http: [{ "
                                  "route: [{ destination: { host: tools } }], retries: { "
                                  "attempts: 1, retryOn: 'reset,connect-failure' } }] } }") == 200);
    expect(m, served_by(ask(m, &(struct ask){ .fields = field })) == home);
    c = ask_start(m, &(struct ask){ .how = "hold", .then = "ok", .fields = field });
    mesh_until(m, c->arrived == 1);
    instance_listen(home, false);
    mesh_until(m, c->over);
    expect(m, c->status == 200 && served_by(c) != home);
}

/* The second call waits for maxConnections for longer than REACH_CERTAIN_MS. Then it needs a new
 * stream, just when its node pauses. */
static void
a_wait_for_the_pool_is_no_silence(struct mesh *m)
{
    char field[128];
    const struct instance *home = sessions_begin(m, field);
    const struct call *c;

    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 1 }, "
                        "http: { maxRequestsPerConnection: 1 } }");
    (void)ask_start(m, &(struct ask){ .how = "hang", .leaves_ms = 5000, .fields = field });
    mesh_run(m, 100 * MS);
    c = ask_start(m, &(struct ask){ .method = "POST", .fields = field });
    mesh_run(m, 4800 * MS);
    trouble_hang(m, home->machine->index, true);
    mesh_run(m, 1500 * MS);
    trouble_hang(m, home->machine->index, false);
    mesh_until(m, m->calls_open == 0);
    expect(m, went_straight_to(c, home));
}

static void
a_false_alarm_moves_no_conversation(struct mesh *m)
{
    char text[128];
    const struct ask turn = {
        .method = "POST", .how = COMPLETES, .then = COMPLETES, .fields = A2A, .text = text
    };
    struct task t;

    begin(m);
    t = start_task(m, (struct ask){ .how = COMPLETES });
    (void)snprintf(text, sizeof(text),
                   "{\"method\":\"SendMessage\",\"params\":{\"message\":{\"contextId\":\"c%s\"}}}",
                   t.id + 1);
    expect_to_stay(m, &turn, t.at, SESSION_PATIENCE_MS);
}

/* The user 1000 has a service account, and with certificates from files also a link, of its own.
 * Starts a session of `uid`, writes its header to `field`, and returns its instance. */
static const struct instance *
begin_session_of(struct mesh *m, uint32_t uid, char field[static 128])
{
    for (uint32_t i = 0; i < m->node_count; i++)
        whole_issue(i, 2, 0);
    mesh_run(m, 2 * SECOND); /* the nodes had refused to start without certificates */
    converge_within(m, 20 * SECOND);
    m->more_config = "services: [{ name: agent, identity: { uid: 1000, service_account: a } }]\n";
    node_publish(&m->nodes[0]);
    machines.at[0].client_uid = uid;
    return sessions_begin(m, field);
}

/* A firewall forgets the link of one account, and the probe's link has another. The first call
 * waits for a stream before the alarm. All calls outlast the last alarm about the old link. */
static void
a_lost_link_is_replaced_for_its_account(struct mesh *m)
{
    char field[128];
    const struct instance *home = begin_session_of(m, 1000, field);
    const struct ask slow = { .how = "late:5000", .fields = field };
    struct call *calls[3];

    (void)ask_start(m, &(struct ask){ .method = "POST", .how = slow.how, .fields = field });
    mesh_run(m, 20 * MS); /* that call has taken the only idle stream */
    ends_strand(&machines.at[0]);
    for (size_t i = 0; i < GS_COUNT(calls); i++) {
        calls[i] = ask_start(m, &slow);
        mesh_run(m, 2 * NOTICED_NS);
        expect(m, calls[i]->arrived == 1);
    }
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, went_straight_to(calls[i], home));
}

/* The session's node is at its limit of connections, so it refuses a link for another account. */
static void
a_refused_extra_link_moves_no_session(struct mesh *m)
{
    char field[128];
    const struct instance *home = begin_session_of(m, 1001, field);
    const struct node *full = &m->nodes[home->machine->index];
    const struct ask call = { .fields = field };

    /* An open call keeps the node from closing the first link to make room. */
    (void)ask_start(m, &(struct ask){ .how = "late:8000", .fields = field });
    mesh_run(m, 20 * MS);
    full->proxy->mesh_connections += MUX_CONNECTIONS_MAX + MUX_CONNECTIONS_SPARE;
    machines.at[0].client_uid = 1000;
    (void)ask_start(m, &call);
    for (int ms = 0; ms < 2 * REACH_CERTAIN_MS; ms++) {
        mesh_run(m, MS);
        expect(m, tracker_reach(node_tracker(&m->nodes[0], home)) < TRACKER_SILENT);
    }
    expect(m, node_counters(full).mesh_refused > 0);
    machines.at[0].client_uid = 1001;
    expect(m, went_straight_to(ask(m, &call), home));
    full->proxy->mesh_connections -= MUX_CONNECTIONS_MAX + MUX_CONNECTIONS_SPARE;
    mesh_until(m, m->calls_open == 0);
}

static uint64_t
connects_for(struct mesh *m, uint32_t uid)
{
    uint64_t before = connects(m);

    machines.at[0].client_uid = uid;
    expect(m, ask(m, &(struct ask){ .method = "POST" })->status == 200);
    mesh_run(m, 2 * MUX_JUST_USED_MS * MS);
    return connects(m) - before;
}

/* Given  three accounts with a link each: the oldest link has a call, and two have idle streams
 * When   a fourth account calls while either node has all the connections that it may have
 * Then   the link that has been idle for longest is closed, and no call fails */
static void
the_oldest_idle_link_makes_room(struct mesh *m)
{
    char field[128];
    struct call *open;

    (void)begin_session_of(m, 1000, field);
    m->more_config =
        "services: [{ name: a, identity: { uid: 1 } }, { name: b, identity: { uid: 2 } },"
        " { name: c, identity: { uid: 3 } }, { name: d, identity: { uid: 4 } }]\n";
    node_publish(&m->nodes[0]);
    for (uint32_t i = 0; i < 4; i++) {
        struct node *full = &m->nodes[i % 2];
        uint64_t evicted = node_counters(full).mesh_evicted;
        uint32_t others = MUX_CONNECTIONS_MAX + (i < 2 ? 0 : MUX_CONNECTIONS_SPARE);

        mesh_run(m, 2 * MUX_SERVER_IDLE_MS * MS); /* all links close */
        machines.at[0].client_uid = 1;
        open = start_at_instance(m, "POST", "late:3000");
        expect(m, connects_for(m, 2) == 1 && connects_for(m, 3) == 1);
        others -= full->proxy->mesh_connections;
        full->proxy->mesh_connections += others;
        expect(m, connects_for(m, 4) == 1 && node_counters(full).mesh_refused == 0);
        full->proxy->mesh_connections -= others;
        expect(m, connects_for(m, 1) == 0 && connects_for(m, 4) == 0);
        expect(m, i >= 2 || connects_for(m, 3) == 0); /* far above the limit, all idle ones close */
        expect(m, node_counters(full).mesh_evicted > evicted);
        expect(m, strstr(operator_get(full, "/api/v1/check"), "lower proxy.workers"));
        mesh_until(m, open->over);
        expect(m, open->status == 200);
    }
}

/* No new link can be made, so the calls succeed only if the old one is kept. */
static void
a_false_alarm_drains_no_link(struct mesh *m)
{
    begin(m);
    machines.at[1].dropped_tcp = 4143;
    for (uint64_t ms = 300; ms <= 1500; ms += 1200) {
        (void)ask_start(m, &(struct ask){ .method = "POST" });
        trouble_cut_both(m, 0, true);
        mesh_run(m, ms * MS);
        expect(m, tracker_is_unreachable(node_tracker(&m->nodes[0], &m->instances[0])));
        trouble_cut_both(m, 0, false);
        mesh_run(m, 5 * SECOND);
        expect(m, !tracker_is_unreachable(node_tracker(&m->nodes[0], &m->instances[0])));
        expect(m, get(m)->status == 200);
    }
}

/* The handshakes together take longer than timeouts.connect. */
static void
a_slow_link_can_be_made(struct mesh *m)
{
    uint64_t usual_ns = machines.delay_ns;

    converge_within(m, 20 * SECOND);
    mesh_run(m, SECOND);
    machines.delay_ns = 400 * MS;
    expect(m, count_of(m, 5, 200) == 5 && connects(m) == 1);
    machines.delay_ns = usual_ns;
}

/* Returns how many new links it has cost that the network stalls ten times for a moment. */
static uint64_t
stall_often(struct mesh *m)
{
    uint64_t before = connects(m);

    for (int i = 0; i < 10; i++) {
        struct call *c = ask_start(m, &(struct ask){ .method = "POST" });

        trouble_cut_both(m, 0, true);
        mesh_run(m, 160 * MS);
        trouble_cut_both(m, 0, false);
        mesh_run(m, 2 * SECOND);
        expect(m, c->status == 200);
    }
    return connects(m) - before;
}

static void
false_alarms_raise_the_limit(struct mesh *m)
{
    begin(m);
    expect(m, stall_often(m) == REACH_ALARMS);
    mesh_run(m, REACH_ALARMS_MS * MS);
    expect(m, stall_often(m) == REACH_ALARMS);
}

/* ---- frozen nodes ---- */

#define ENDED_NS ((STREAM_DEAD_MS + 2 * MESH_SWEEP_MS) * MS) /* after the node is declared dead */

/* Does the other one of the two nodes list this node as dead? */
static bool
is_dead(const struct mesh *m, uint32_t node)
{
    struct gs_id id = process_id(m->nodes[node].process);
    struct gossip_node n;

    return gossip_find_node(gossip_sim_core(process_gossip(m->nodes[!node].process)), &id, &n) &&
           n.state == GOSSIP_DEAD;
}

static void
nothing_waits_for_a_frozen_node(struct mesh *m)
{
    for (int takes_over = 0; takes_over < 2; takes_over++) {
        struct call *post, *stream;

        begin(m);
        post = start_at_instance(m, "POST", "hang");
        stream = start_at_instance(m, "GET", "dribble:500");
        if (takes_over)
            (void)whole_take_over(&m->nodes[0]);
        mesh_run(m, SECOND);
        trouble_hang(m, 1, true);
        mesh_run(m, STREAM_DEAD_MS * MS);
        expect(m, !post->over && !stream->over);
        mesh_until(m, is_dead(m, 1));
        mesh_run(m, ENDED_NS);
        expect(m, post->status == 503 && stream->over && stream->cut);
        trouble_hang(m, 1, false);
    }
}

static void
a_frozen_caller_frees_the_instance(struct mesh *m)
{
    begin(m);
    (void)start_at_instance(m, "POST", "hang");
    trouble_hang(m, 0, true);
    expect(m, node_tracker(&m->nodes[1], &m->instances[0])->active == 1);
    mesh_until(m, is_dead(m, 0));
    mesh_run(m, ENDED_NS);
    expect(m, node_tracker(&m->nodes[1], &m->instances[0])->active == 0);
    trouble_hang(m, 0, false);
    mesh_until(m, m->calls_open == 0);
}

static void
tcp_is_reset_at_either_end(struct mesh *m)
{
    for (uint32_t frozen = 0; frozen < 2; frozen++) {
        struct flow *f;

        begin(m);
        f = flow_hold(m, (struct flow_plan){ NULL });
        trouble_hang(m, frozen, true);
        mesh_until(m, is_dead(m, frozen));
        mesh_run(m, ENDED_NS);
        expect(m, f->server && (frozen == 0 ? f->server : &f->client)->reset);
        trouble_hang(m, frozen, false);
    }
}

static void
a_blocked_gossip_port_ends_nothing(struct mesh *m)
{
    struct flow *f;

    begin(m);
    f = flow_hold(m, (struct flow_plan){ NULL });
    for (uint32_t i = 0; i < 2; i++)
        machines.at[i].dropped_tcp = machines.at[i].dropped_udp = 4190;
    mesh_until(m, is_dead(m, 0) && is_dead(m, 1));
    mesh_run(m, 2 * ENDED_NS);
    expect(m, flow_works(m, f));
    flow_finish(m, f);
}

static void
a_post_survives_a_short_death(struct mesh *m)
{
    struct call *c;

    begin(m);
    c = start_at_instance(m, "POST", "late:1000");
    trouble_cut_off(m, 1, true);
    mesh_run(m, STREAM_DEAD_MS * MS - SECOND / 2);
    trouble_cut_off(m, 1, false);
    mesh_until(m, c->over);
    expect(m, c->status == 200);
}

/* ---- instances that fail now and then ---- */

/* Sends requests, several at a time. The first `bad` instances respond to one in 20 with `status`.
 * Returns the percentage that the first instance has got. */
static uint32_t
share_of_first(struct mesh *m, uint32_t requests, uint32_t bad, const char *status)
{
    uint32_t before = m->instances[0].asked;

    for (uint32_t i = 0; i < requests; i++) {
        for (uint32_t k = 0; k < m->instance_count; k++)
            instance_mood(&m->instances[k],
                          k < bad && m->instances[k].asked % 20 == 5 * k ? status : "late:30");
        (void)ask_start(m, &(struct ask){ NULL });
        mesh_run(m, 10 * MS);
    }
    mesh_until(m, m->calls_open == 0);
    return 100 * (m->instances[0].asked - before) / requests;
}

static void
rare_failures_cost_traffic(struct mesh *m)
{
    begin(m);
    (void)share_of_first(m, 600, 1, "500");
    expect(m, share_of_first(m, 600, 1, "500") <= 15);
    (void)whole_take_over(&m->nodes[0]);
    mesh_run(m, 2 * SECOND);
    expect(m, share_of_first(m, 200, 0, NULL) <= 18);
    (void)share_of_first(m, 2000, 0, NULL);
    expect(m, share_of_first(m, 400, 0, NULL) >= 25);
}

static void
the_same_with_least_request(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { simple: LEAST_REQUEST }");
    (void)share_of_first(m, 600, 2, "500");
    expect(m, share_of_first(m, 600, 2, "500") <= 20); /* even if most instances are bad */
    mesh_run(m, 121 * SECOND);                         /* the rate expires */
    expect(m, share_of_first(m, 300, 0, NULL) >= 25);
}

static void
other_errors_move_nothing(struct mesh *m)
{
    const struct subset *all;
    uint32_t share;

    begin(m);
    expect(m, share_of_first(m, 600, 1, "404") >= 25);
    share = share_of_first(m, 900, 3, "500");
    expect(m, share >= 27 && share <= 40);
    all = &snapshot_current(m->nodes[0].hub)->services[0]->subsets[0];
    expect(m, all->count == 3 && score_reliability(BALANCER(m->nodes[0].proxy->workers[0], all),
                                                   all->endpoints[0]) == 1);
}

static void
an_unreliable_instance_beats_a_very_slow_one(struct mesh *m)
{
    begin(m);
    (void)share_of_first(m, 600, 1, "500");
    instance_mood(&m->instances[0], "ok");
    instance_mood(&m->instances[1], "late:2000");
    m->instances[1].asked = 0;
    expect(m, count_of(m, 100, 200) == 100 && m->instances[1].asked < 50);
}

/* ---- losses that are known ---- */

static bool
fails_at_once(struct mesh *m)
{
    uint64_t began_ns = machines.now_ns;
    bool has_failed = m->setup.protocol == WORKLOAD_TCP
                          ? flow_run(m, &(struct flow_plan){ NULL })->client.reset
                          : strstr(get(m)->proxy_status, "its node has not responded") != NULL;

    return has_failed && machines.now_ns - began_ns < 10 * MS;
}

/* The link to the only instance is lost, and later its node is frozen. */
static void
a_known_loss_fails_at_once(struct mesh *m)
{
    for (uint32_t i = 0; i < 2; i++) {
        begin(m);
        (i == 0 ? trouble_cut_off : trouble_hang)(m, 1, true);
        expect(m, !fails_at_once(m));
        mesh_run(m, REACH_LOST_MS * MS + 3 * SECOND);
        for (int k = 0; k < 30; k++) {
            expect(m, fails_at_once(m));
            mesh_run(m, 700 * MS);
        }
        (i == 0 ? trouble_cut_off : trouble_hang)(m, 1, false);
        mesh_run(m, SECOND);
        expect(m, !fails_at_once(m));
    }
}

static void
the_same_for_tcp(struct mesh *m)
{
    a_known_loss_fails_at_once(m);
}

static void
an_idle_link_finds_the_loss(struct mesh *m)
{
    begin(m);
    trouble_cut_off(m, 1, true);
    mesh_run(m, STREAM_DEAD_MS * MS + 3 * SECOND);
    expect(m, fails_at_once(m));
    trouble_cut_off(m, 1, false);
}

static void
a_short_loss_only_delays(struct mesh *m)
{
    struct call *calls[6];

    begin(m);
    mesh_run(m, 20 * SECOND);
    trouble_cut_off(m, 1, true);
    for (size_t i = 0; i < GS_COUNT(calls); i++) {
        calls[i] = ask_start(m, &(struct ask){ NULL });
        mesh_run(m, 450 * MS);
    }
    trouble_cut_off(m, 1, false);
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, calls[i]->status == 200);
}

/* A firewall drops only new connections, so all probes time out. */
static void
a_working_link_is_not_lost(struct mesh *m)
{
    struct gs_id id;

    begin(m);
    id = process_id(m->nodes[1].process);
    machines.at[1].dropped_tcp = 4143;
    loop_touch(m->nodes[0].loop);
    reach_set_unreachable(m->nodes[0].proxy->workers[0]->upstream.reach, &id);
    mesh_run(m, 2 * REACH_LOST_MS * MS);
    expect(m, get(m)->status == 200);
}

/* The request for a new stream takes 2 s, as it does behind large transfers on a slow link. */
static void
a_new_stream_waits_while_its_link_delivers(struct mesh *m)
{
    struct call *c;

    converge_within(m, 20 * SECOND);
    (void)ask_start(m, &(struct ask){ .how = "open_events", .leaves_ms = 5000 });
    mesh_run(m, SECOND);
    machines_cut(&machines.at[0], &machines.at[1], true);
    c = ask_start(m, &(struct ask){ .method = "POST" });
    for (int i = 0; i < 400; i++) {
        instance_say(&m->instances[0], "3\r\n:\n\n\r\n");
        mesh_run(m, 5 * MS);
    }
    machines_cut(&machines.at[0], &machines.at[1], false);
    mesh_until(m, m->calls_open == 0);
    expect(m, c->status == 200 && node_counters(&m->nodes[0]).upstream_connect_failures == 0);
}

/* clang-format off */
#define SCENARIO(run, ...)                                                                         \
    { "gray." #run, run, .where = ONLY_THERE, .seeds = 4, .setup = { WHOLE, __VA_ARGS__ } }
/* clang-format on */

const struct scenario_of_path gray_scenarios[] = {
    SCENARIO(a_vanished_machine_is_noticed, .instances = 3),
    SCENARIO(a_new_stream_waits_while_its_link_delivers, .instances = 1),
    SCENARIO(it_vanishes_with_the_request, .instances = 2),
    SCENARIO(a_new_tcp_connection_moves, .instances = 2, .protocol = WORKLOAD_TCP),
    SCENARIO(an_old_process_notices_it, .instances = 2),
    SCENARIO(a_long_round_trip_is_no_loss, .instances = 2),
    SCENARIO(a_busy_node_is_no_loss, .instances = 1),
    SCENARIO(a_long_wait_needs_few_pings, .instances = 1, .identity = "mode: off"),
    SCENARIO(one_lost_packet_is_no_alarm, .instances = 1, .identity = "mode: off"),
    SCENARIO(a_false_alarm_repeats_no_post, .instances = 2),
    SCENARIO(a_lost_link_moves_nothing_from_its_successor, .instances = 2),
    SCENARIO(a_false_alarm_ends_no_session, .instances = 2),
    SCENARIO(a_false_alarm_moves_no_hash_key, .instances = 2),
    SCENARIO(a_false_alarm_moves_no_call_of_a_session, .instances = 2),
    SCENARIO(a_stale_connection_moves_no_session, .instances = 2),
    SCENARIO(a_crash_leaves_a_session_its_retry, .instances = 2),
    SCENARIO(a_wait_for_the_pool_is_no_silence, .instances = 2),
    SCENARIO(a_false_alarm_moves_no_conversation, .instances = 2),
    SCENARIO(a_lost_link_is_replaced_for_its_account, .instances = 2, .identity = WHOLE_FILES),
    SCENARIO(a_refused_extra_link_moves_no_session, .instances = 2, .identity = WHOLE_FILES),
    SCENARIO(the_oldest_idle_link_makes_room, .instances = 1, .identity = WHOLE_FILES),
    SCENARIO(a_false_alarm_drains_no_link, .instances = 1),
    SCENARIO(a_slow_link_can_be_made, .instances = 1, .identity = "mode: mesh"),
    SCENARIO(false_alarms_raise_the_limit, .instances = 1),
    SCENARIO(nothing_waits_for_a_frozen_node, .instances = 1),
    SCENARIO(a_frozen_caller_frees_the_instance, .instances = 1, .identity = "mode: mesh"),
    SCENARIO(tcp_is_reset_at_either_end, .instances = 1, .protocol = WORKLOAD_TCP),
    SCENARIO(a_blocked_gossip_port_ends_nothing, .instances = 1, .protocol = WORKLOAD_TCP),
    SCENARIO(a_post_survives_a_short_death, .instances = 1),
    SCENARIO(rare_failures_cost_traffic, .instances = 3),
    SCENARIO(the_same_with_least_request, .instances = 3),
    SCENARIO(other_errors_move_nothing, .instances = 3),
    SCENARIO(an_unreliable_instance_beats_a_very_slow_one, .instances = 2),
    SCENARIO(a_known_loss_fails_at_once, .instances = 1),
    SCENARIO(the_same_for_tcp, .instances = 1, .protocol = WORKLOAD_TCP),
    SCENARIO(an_idle_link_finds_the_loss, .instances = 1),
    SCENARIO(a_short_loss_only_delays, .instances = 1),
    SCENARIO(a_working_link_is_not_lost, .instances = 1),
    { NULL },
};
