/* tunnels.c - TCP services, and services whose protocol is detected. */
#include <gossamer/limits/http.h>

#include "tests/sim/path/flow.h"
#include "tests/sim/path/scenarios.h"

#define TCP .protocol = WORKLOAD_TCP
#define AUTO .protocol = WORKLOAD_AUTO
#define SMALL .client = { 100 }, .server = { 100 }
#define EACH_WAY(way) for (int way = BY_PORT; way <= BY_CONNECT; way++)

static struct stat_sum
stat_of(const struct mesh *m)
{
    return node_stat(&m->nodes[0]);
}

static uint32_t
count_complete(struct mesh *m, uint32_t flows)
{
    uint32_t complete = 0;

    while (flows-- > 0)
        complete += flow_is_complete(flow_run(m, &(struct flow_plan){ SMALL }));
    return complete;
}

/* ---- bytes ---- */

static void
without_faults_all_are_complete(struct mesh *m)
{
    machines.split_ppm = 100000;
    flows_start(m, 60, 3 * SECOND, FLOWS_ARE_GOOD);
    expect(m, flows_wait(m) == 60);
    expect(m, stat_of(m).failed == 0);
    expect(m, m->instances[0].accepted > 5 && m->instances[1].accepted > 5);
}

static void
resets_are_passed_on(struct mesh *m)
{
    const struct script resets = { 50, .resets = true }, holds = { .holds = true };
    const struct script late = { 50, .after_eof = true, .resets = true };
    struct flow *f;

    EACH_WAY(way)
    {
        /* What a server sends just before its reset is often the reason. */
        f = flow_run(m, &(struct flow_plan){ .way = way, .client = holds, .server = resets });
        expect(m, f->client.reset && f->client.got == 50);
        f = flow_run(m, &(struct flow_plan){ .way = way, .server = late });
        expect(m, f->client.reset && f->client.got == 50);
        f = flow_run(m, &(struct flow_plan){ .way = way, .client = late });
        expect(m, f->server && f->server->reset && f->server->got == 50);

        /* The server has sent its FIN, and then stops reading. */
        f = flow_start(m, &(struct flow_plan){ .way = way, .client = holds });
        mesh_until(m, f->client.eof);
        flows_abort(f->server->at);
        expect(m, !flow_works(m, f) && f->client.reset);
    }
    /* A reset after the client's FIN is no failure, if the server has responded. */
    expect(m, stat_of(m).failed == 2 && !node_ejects(&m->nodes[0], &m->instances[0]));
    (void)flow_run(m, &(struct flow_plan){ .server = { .after_eof = true, .resets = true } });
    expect(m, stat_of(m).failed == 3);
}

/* Also those that wait for the window of a stream between nodes. */
static void
bytes_arrive_before_the_reset(struct mesh *m)
{
    const struct script resets = { H2_WINDOW_BYTES + 1000, .after_eof = true, .resets = true };

    EACH_WAY(way)
    {
        struct flow *f = flow_run(m, &(struct flow_plan){ .way = way, .server = resets });

        expect(m, f->client.reset && f->client.got == resets.bytes);
        f = flow_run(m, &(struct flow_plan){ .way = way, .client = resets });
        mesh_run(m, SECOND);
        expect(m, f->server->reset && f->server->got == resets.bytes);
    }
}

/* Such bytes have no caller any more, so others would be closed to make room. */
static void
bytes_before_a_reset_yield_to_the_limit(struct mesh *m)
{
    const struct gs_block_pool *pool = &m->nodes[0].loop->blocks;
    const struct flow_plan unread = { .client = { 5000000 }, .server = { .deaf_ms = 20000 } };
    struct flow *f = flow_start(m, &unread);
    struct line *heads[200];
    size_t count = 0;

    mesh_run(m, SECOND);
    stream_abort(f->client.stream);
    mesh_run(m, 2 * SECOND);
    expect(m, node_counters(&m->nodes[1]).exchanges_open == 1);
    for (; count < GS_COUNT(heads) && pool->pressure == GS_PRESSURE_NONE; count++) {
        heads[count] = line_open(m, &m->nodes[0]);
        line_say(heads[count], "GET / HTTP/1.1\r\nx: ");
        mesh_run(m, MS);
    }
    mesh_run(m, 2 * SECOND);
    expect(m, node_counters(&m->nodes[1]).exchanges_open == 0);
    while (count > 0)
        line_close(heads[--count]);
    expect(m, flows_wait(m) == 0);
}

/* Both have finished, but the client has not read the server's last bytes. */
static void
last_bytes_outlast_a_flood_elsewhere(struct mesh *m)
{
    struct flow *f =
        flow_start(m, &(struct flow_plan){ .client = { .deaf_ms = 10000 }, .server = { 50000 } });

    stream_sim_window(f->client.stream, 4096);
    mesh_run(m, 2 * SECOND);
    expect(m, node_counters(&m->nodes[0]).exchanges_open == 0);
    lines_flood(m, ON_NEW_LINES);
    expect(m, !f->over && flows_wait(m) == 1);
}

/* Both write, and neither reads. */
static void
a_reset_reaches_a_blocked_writer(struct mesh *m)
{
    const struct script blocked = { 5000000, .deaf_ms = 20000 };

    EACH_WAY(way)
    {
        struct flow *f =
            flow_start(m, &(struct flow_plan){ .way = way, .client = blocked, .server = blocked });

        mesh_run(m, 5 * SECOND);
        expect(m, stat_of(m).active == 1);
        flows_abort(f->server->at);
        mesh_run(m, SECOND);
        expect(m, stat_of(m).active == 0 && flows_wait(m) == 0);
    }
}

static void
a_killed_node_resets_both_sides(struct mesh *m)
{
    for (uint32_t i = 0; i < 4; i++) {
        struct flow *f = flow_hold(m, (struct flow_plan){ SMALL, .way = i % 2 });
        struct node *n = &m->nodes[i < 2 ? 0 : f->server->at->machine->index];

        expect(m, flow_works(m, f));
        node_kill(n);
        mesh_run(m, SECOND);
        expect(m, f->client.reset && f->server->reset);
        node_start(n);
        mesh_run(m, SECOND);
    }
}

static void
no_timeout_and_no_change_ends_it(struct mesh *m)
{
    struct flow *all[] = { flow_hold(m, (struct flow_plan){ .way = BY_PORT }),
                           flow_hold(m, (struct flow_plan){ .way = BY_CONNECT }) };

    m->instances[0].listed = m->instances[1].listed = false;
    mesh_publish(m);
    mesh_run(m, 600 * SECOND);
    for (size_t i = 0; i < GS_COUNT(all); i++)
        expect(m, flow_works(m, all[i]));
    expect(m, stat_of(m).tcp[STAT_TCP_OPENED] == 2 && stat_of(m).tcp[STAT_TCP_CLOSED] == 0);
    expect(m, stat_of(m).tcp[STAT_TCP_SENT] == 200 && stat_of(m).tcp[STAT_TCP_RECEIVED] == 218);
    for (size_t i = 0; i < GS_COUNT(all); i++)
        flow_finish(m, all[i]);
    expect(m, flows_wait(m) == 2 && stat_of(m).tcp[STAT_TCP_CLOSED_MS] / 2000 == 600);
}

/* Also if the other direction has ended, and wherever the last bytes wait. */
static void
a_reader_may_pause_for_long(struct mesh *m)
{
    uint32_t flows = 0;

    for (uint64_t bytes = 32768; bytes < 1000000; bytes += bytes < 400000 ? 32768 : 500000) {
        const struct script deaf = { .deaf_ms = 200000 }, sends = { bytes };

        EACH_WAY(way)
        {
            (void)flow_start(m, &(struct flow_plan){ .way = way, .client = deaf, .server = sends });
            (void)flow_start(m, &(struct flow_plan){ .way = way, .client = sends, .server = deaf });
            flows += 2;
        }
    }
    mesh_run(m, 190 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, m->nodes[i].loop->blocks.used_bytes < flows * LOOP_SCRATCH_BYTES);
    expect(m, flows_wait(m) == flows);
}

static void
a_drain_waits_and_then_resets(struct mesh *m)
{
    struct flow *f = flow_hold(m, (struct flow_plan){ SMALL });

    node_drain(&m->nodes[f->server->at->machine->index]);
    mesh_run(m, 4 * SECOND);
    expect(m, flow_works(m, f));
    mesh_run(m, 2 * SECOND);
    expect(m, f->client.reset && f->server->reset);
}

/* The connection between the nodes closes after its last stream. That must not drop the end. */
static void
the_last_stream_of_a_drain_is_complete(struct mesh *m)
{
    machines.delay_ns = 5 * MS;
    for (uint32_t i = 0; i < 4; i++) {
        const struct script sends = { 4000000 + 100000 * i, .after_eof = true };
        struct flow *f = flow_start(m, i % 2 ? &(struct flow_plan){ .client = sends }
                                             : &(struct flow_plan){ .server = sends });
        struct node *n;

        mesh_until(m, f->server && f->server->got + f->client.got > 0);
        n = &m->nodes[i < 2 ? 0 : f->server->at->machine->index];
        node_drain(n);
        expect(m, flows_wait(m) == i + 1);
        node_stop(n);
        node_start(n);
        mesh_run(m, 20 * SECOND);
    }
}

/* Both sides have sent FIN, so the exchange has ended. The server never reads the rest. */
static void
unread_output_is_shed(struct mesh *m)
{
    for (uint64_t i = 0; i < 150; i++) {
        (void)flow_start(m, &(struct flow_plan){ .client = { 270000 + 8192 * (i % 20) },
                                                 .server.deaf_ms = 100000 });
    }
    mesh_run(m, 5 * SECOND);
    m->setup.timeouts.buffer_mb = 1;
    for (uint32_t i = 0; i < m->node_count; i++)
        (void)snapshot_configure(m->nodes[i].hub, &m->setup.timeouts);
    mesh_run(m, 5 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, m->nodes[i].loop->blocks.held_bytes < (1 << 20) / 8 * 7);
    expect(m, count_complete(m, 1) == 1);
    mesh_run(m, 100 * SECOND);
}

/* ---- endpoints ---- */

static void
another_endpoint_if_connecting_fails(struct mesh *m)
{
    struct instance *bad = &m->instances[0];

    for (int dropped = 0; dropped < 2; dropped++) {
        uint64_t retries = stat_of(m).retries[RETRY_CONNECT];

        bad->machine->silent = dropped;
        instance_listen(bad, false);
        expect(m, count_complete(m, 20) == 20);
        expect(m, stat_of(m).retries[RETRY_CONNECT] > retries && stat_of(m).failed == 0);
        expect(m, !node_tracker(&m->nodes[0], bad)->unreachable); /* its node is not to blame */
        bad->machine->silent = false;
        instance_listen(bad, true);
        mesh_run(m, 300 * SECOND);
    }
}

static void
without_an_endpoint_the_client_is_refused(struct mesh *m)
{
    struct flow *f;

    instance_listen(&m->instances[0], false);
    instance_listen(&m->instances[1], false);
    f = flow_run(m, &(struct flow_plan){ .way = BY_CONNECT });
    expect(m, f->client.response.status == 503);
    expect(m, gs_slice_starts(message_field(&f->client.response, "proxy-status"),
                              GS_SLICE("gossamer; error=connection_refused")));
    expect(m, flow_run(m, &(struct flow_plan){ .way = BY_PORT })->client.reset);
    expect(m, stat_of(m).failed == 2 && stat_of(m).tcp[STAT_TCP_OPENED] == 0);
}

/* A connection is a success when it is established, and not only when it ends. */
static void
failed_connects_eject(struct mesh *m)
{
    struct instance *bad = &m->instances[0];
    struct flow *f = NULL;

    instance_listen(bad, false);
    for (int i = 0; i < 400 && !node_ejects(&m->nodes[0], bad); i++) {
        expect(m, count_complete(m, 1) == 1);
        mesh_run(m, SECOND);
    }
    expect(m, node_ejects(&m->nodes[0], bad));
    instance_listen(bad, true);
    mesh_run(m, 300 * SECOND);
    for (int i = 0; i < 20 && (!f || f->server->at != bad); i++)
        f = flow_hold(m, (struct flow_plan){ SMALL });
    expect(m, f->server->at == bad && !node_ejects(&m->nodes[0], bad));
    GS_LIST_EACH(n, &m->flows)
        flow_finish(m, GS_LIST_ENTRY(n, struct flow, link));
}

/* It may be an HTTP server that accepts connections, and fails all requests. */
static void
a_silent_connection_readmits_nothing(struct mesh *m)
{
    struct instance *bad = &m->instances[0];

    instance_mood(bad, "503");
    for (int i = 0; i < 400 && !node_ejects(&m->nodes[0], bad); i++) {
        (void)get(m);
        mesh_run(m, SECOND);
    }
    expect(m, node_ejects(&m->nodes[0], bad));
    mesh_run(m, 300 * SECOND);
    for (int i = 0; i < 20; i++) {
        struct line *l = line_open_from(m, &m->nodes[0], &m->nodes[0].outbounds[1]);

        m->nodes[0].raw_requests++;
        mesh_run(m, i % 2 ? SECOND : 40 * SECOND);
        line_close(l);
    }
    expect(m, node_counters(&m->nodes[0]).trials > 0);
    expect(m, node_counters(&m->nodes[0]).readmissions == 0);
}

static const struct connection_policy three = { .max_connections = 3,
                                                .max_requests = 1,
                                                .max_pending = 1 };

static void
a_limit_refuses_at_once(struct mesh *m)
{
    const struct flow_plan holds = { .client.holds = true, .server.holds = true };
    struct flow *held[3], *f;

    for (size_t i = 0; i < GS_COUNT(held); i++)
        held[i] = flow_start(m, &holds);
    mesh_run(m, 100 * MS);
    f = flow_run(m, &(struct flow_plan){ .way = BY_CONNECT });
    expect(m, f->client.response.status == 503 && machines.now_ns - f->started_ns < 10 * MS);
    expect(m, stat_of(m).reasons[REASON_OVERFLOW] == 1);
    for (size_t i = 0; i < GS_COUNT(held); i++)
        flow_finish(m, held[i]);
    expect(m, count_complete(m, 1) == 1 && flows_wait(m) == 4);
}

static const struct connection_policy only_one = { .connect_ms = 30000, .max_connections = 1 };

/* The stream that a GOAWAY has rejected must leave its place to the new one. */
static void
it_crosses_a_goaway(struct mesh *m)
{
    struct machine *here = m->nodes[0].machine, *there = m->nodes[1].machine;
    struct flow *f;

    expect(m, count_complete(m, 1) == 1);
    mesh_run(m, SECOND);
    machines_cut(there, here, true);
    machines_cut(here, there, true);
    f = flow_start(m, &(struct flow_plan){ SMALL });
    node_stop(&m->nodes[1]);
    node_start(&m->nodes[1]);
    machines_cut(there, here, false);
    mesh_run(m, 10 * MS);
    machines_cut(here, there, false);
    mesh_until(m, f->over);
    expect(m, flow_is_complete(f));
}

static const struct connection_policy timed = { .tcp_idle_ms = 5000, .lifetime_ms = 60000 };

static void
a_rule_limits_idle_time_and_duration(struct mesh *m)
{
    struct flow *idle = flow_hold(m, (struct flow_plan){ .way = BY_CONNECT });
    struct flow *busy = flow_hold(m, (struct flow_plan){ .way = BY_PORT });

    for (int second = 1; second < 58; second++) {
        mesh_run(m, 980 * MS);
        expect(m, flow_works(m, busy) && (second == 5 || idle->over == (second > 5)));
    }
    mesh_run(m, 4 * SECOND);
    expect(m,
           idle->client.reset && idle->server->reset && busy->client.reset && busy->server->reset);
    expect(m,
           stat_of(m).reasons[REASON_TCP_IDLE] == 1 && stat_of(m).reasons[REASON_TCP_EXPIRED] == 1);
    expect(m, stat_of(m).failed == 0);
}

/* ---- who speaks first ---- */

static void
the_server_speaks_first(struct mesh *m)
{
    uint64_t wait_ns = m->setup.protocol == WORKLOAD_AUTO ? DETECT_MS * MS : 0;

    EACH_WAY(way)
    {
        struct flow *f = flow_run(m, &(struct flow_plan){ SMALL, .way = way });

        expect(m, flow_is_complete(f));
        expect(m, f->heard_ns - f->started_ns >= wait_ns);
        expect(m, f->heard_ns - f->started_ns < wait_ns + 30 * MS);
    }
}

static const struct route_actions teapot = { .status = 418 };

/* Only the rule for HTTP responds with 418. */
static void
a_slow_client_still_gets_http_policy(struct mesh *m)
{
    static const char *const parts[][2] = { { "", "GET / HTTP/1.1\r\nhost: x\r\n\r\n" },
                                            { "G", "ET / HTTP/1.1\r\nhost: x\r\n\r\n" },
                                            { "\r\n", "GET / HTTP/1.1\r\nhost: x\r\n\r\n" },
                                            { "PURGE /a", " HTTP/1.1\r\nhost: x\r\n\r\n" } };

    for (int down = 0; down < 2; down++) {
        for (size_t i = 0; i < GS_COUNT(parts); i++) {
            struct line *l = line_open_from(m, &m->nodes[0], &m->nodes[0].outbounds[1]);

            m->nodes[0].raw_requests++;
            line_say(l, parts[i][0]);
            mesh_run(m, 5 * SECOND);
            if (!l->ended)
                line_say(l, parts[i][1]);
            mesh_run(m, 10 * MS);
            expect(m, l->answers == 1 && l->answer.status == 418);
            line_close(l);
        }
        expect(m, instance_conns(&m->instances[0]) + instance_conns(&m->instances[1]) == 0);
        instance_listen(&m->instances[0], false);
        instance_listen(&m->instances[1], false);
    }
}

/* Otherwise, half a request line would hold a connection forever. */
static void
an_incomplete_start_has_a_timeout(struct mesh *m)
{
    for (uint64_t silent_s = 0; silent_s < 20; silent_s += 10) {
        struct line *l = line_open_from(m, &m->nodes[0], &m->nodes[0].outbounds[1]);

        m->nodes[0].raw_requests++;
        mesh_run(m, silent_s * SECOND);
        expect(m, !l->ended);
        line_say(l, "GET /abc");
        mesh_until(m, l->ended);
        expect(m, l->answer.status == 408);
        line_close(l);
    }
}

static void
a_forwarded_port_ignores_the_host(struct mesh *m)
{
    static const char *const starts[] = { "GET / HTTP/1.1\r\nhost: 127.0.0.1:4141",
                                          "GET http://example.com/ HTTP/1.1\r\nhost: example.com" };
    struct line *l = line_open_from(m, &m->nodes[0], &m->nodes[0].outbounds[1]);
    char text[128];

    for (size_t i = 0; i < GS_COUNT(starts); i++) {
        (void)snprintf(text, sizeof(text), "%s\r\nx-call: %llu\r\n\r\n", starts[i],
                       (unsigned long long)call_new(m, &(struct ask){ NULL })->id);
        line_say(l, text);
        mesh_until(m, l->answers == i + 1);
        expect(m, l->answer.status == 200);
        /* The Host has chosen nothing, but the instance gets it. */
        expect(m, gs_slice_eq(message_field(&m->last_request, "host"),
                              gs_slice_str(strrchr(starts[i], ' ') + 1)));
    }
    line_say(l, "CONNECT example.com:443 HTTP/1.1\r\nhost: example.com\r\n\r\n");
    mesh_until(m, l->answers == 3);
    expect(m, l->answer.status == 501);
    line_close(l);
}

/* It is meant for the service. Thousands in one read would each keep a copy of the rest. */
static void
no_connect_inside_a_tunnel(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);

    line_say(l, "CONNECT tools:80 HTTP/1.1\r\nhost: tools\r\n\r\n");
    mesh_until(m, l->heard > 0);
    message_init(&l->answer, true, false);
    line_say(l, "CONNECT tools:80 HTTP/1.1\r\nhost: tools\r\n\r\n");
    mesh_until(m, l->ended);
    expect(m, l->answer.status == 501);
    line_close(l);
}

static void
declared_http_takes_no_bytes(struct mesh *m)
{
    struct line *l = line_open_from(m, &m->nodes[0], &m->nodes[0].outbounds[1]);

    mesh_run(m, SECOND);
    line_say(l, "\1 not a request\r\n");
    mesh_until(m, l->ended);
    expect(m, l->answer.status == 400);
    line_close(l);

    /* Only the caller's node takes the service for TCP. */
    m->setup.protocol = WORKLOAD_TCP;
    node_publish(&m->nodes[0]);
    mesh_run(m, MS);
    if (m->setup.place == THERE)
        expect(m, flow_run(m, &(struct flow_plan){ .way = BY_CONNECT })->client.response.status ==
                      421);
    else
        expect(m, get(m)->status == 404);
    expect(m, m->instances[0].accepted + m->instances[1].accepted == 0);
}

/* The caller's node sends it as bytes. The other one finds a request, and checks its headers. */
static void
the_receiving_node_decides_for_itself(struct mesh *m)
{
    struct line *l;
    char text[160];

    m->setup.protocol = WORKLOAD_TCP;
    node_publish(&m->nodes[0]);
    m->setup.protocol = WORKLOAD_AUTO;
    l = line_open_from(m, &m->nodes[0], &m->nodes[0].outbounds[1]);
    mesh_run(m, SECOND);
    (void)snprintf(
        text, sizeof(text),
        "GET / HTTP/1.1\r\nhost: a\r\nx-call: %llu\r\nx-forwarded-client-cert: a\r\n\r\n",
        (unsigned long long)call_new(m, &(struct ask){ NULL })->id);
    line_say(l, text);
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 200 && stat_of(m).tcp[STAT_TCP_OPENED] == 1);
    expect(m, message_field(&m->last_request, "x-forwarded-client-cert").len == 0);
    line_close(l);
}

#define SCENARIO(name, ...)                                                                        \
    {                                                                                              \
        "tcp." #name, name, .setup = { __VA_ARGS__ }                                               \
    }
#define SHORT                                                                                      \
    .timeouts = { .connect_ms = 1000,                                                              \
                  .head_ms = 1000,                                                                 \
                  .body_idle_ms = 1000,                                                            \
                  .idle_ms = 1000,                                                                 \
                  .response_ms = 1000,                                                             \
                  .drain_ms = 5000 }

static const struct connection_policy hasty = { .connect_ms = 100 };

const struct scenario_of_path tunnel_scenarios[] = {
    SCENARIO(without_faults_all_are_complete, TCP),
    { "tcp.with_a_greeting", without_faults_all_are_complete, .setup = { TCP, .greets = true } },
    { "tcp.detected", without_faults_all_are_complete, .setup = { AUTO } },
    { "tcp.detected_by_a_greeting", without_faults_all_are_complete,
      .setup = { AUTO, .greets = true } },
    SCENARIO(resets_are_passed_on, TCP),
    SCENARIO(bytes_arrive_before_the_reset, TCP),
    { "tcp.bytes_before_a_reset_yield_to_the_limit", bytes_before_a_reset_yield_to_the_limit,
      .setup = { TCP, .instances = 1, .timeouts.buffer_mb = 4 }, .where = ONLY_THERE },
    { "tcp.last_bytes_outlast_a_flood_elsewhere", last_bytes_outlast_a_flood_elsewhere,
      .setup = { TCP, .timeouts.buffer_mb = 8 }, .where = ONLY_HERE },
    SCENARIO(a_reset_reaches_a_blocked_writer, TCP),
    SCENARIO(a_killed_node_resets_both_sides, TCP),
    SCENARIO(no_timeout_and_no_change_ends_it, TCP, SHORT),
    SCENARIO(a_reader_may_pause_for_long, TCP, SHORT),
    SCENARIO(a_drain_waits_and_then_resets, TCP),
    SCENARIO(the_last_stream_of_a_drain_is_complete, TCP),
    SCENARIO(unread_output_is_shed, TCP),
    SCENARIO(a_silent_connection_readmits_nothing, AUTO),
    SCENARIO(no_connect_inside_a_tunnel, AUTO),
    SCENARIO(another_endpoint_if_connecting_fails, TCP),
    { "tcp.with_a_short_connect_timeout", another_endpoint_if_connecting_fails,
      .setup = { TCP, .connections = &hasty } },
    SCENARIO(without_an_endpoint_the_client_is_refused, TCP),
    SCENARIO(failed_connects_eject, TCP),
    SCENARIO(a_limit_refuses_at_once, TCP, .connections = &three),
    { "tcp.it_crosses_a_goaway", it_crosses_a_goaway, .where = ONLY_THERE,
      .setup = { TCP, .instances = 1, .connections = &only_one } },
    SCENARIO(a_rule_limits_idle_time_and_duration, TCP, .connections = &timed),
    SCENARIO(the_server_speaks_first, TCP, .greets = true),
    { "tcp.the_server_speaks_after_silence", the_server_speaks_first,
      .setup = { AUTO, .greets = true } },
    SCENARIO(a_slow_client_still_gets_http_policy, AUTO, .actions = &teapot),
    { "tcp.the_receiving_node_decides_for_itself", the_receiving_node_decides_for_itself,
      .where = ONLY_THERE, .setup = { AUTO } },
    SCENARIO(an_incomplete_start_has_a_timeout, AUTO, SHORT),
    SCENARIO(a_forwarded_port_ignores_the_host, .forwards = true),
    SCENARIO(declared_http_takes_no_bytes, .forwards = true),
    { NULL },
};
