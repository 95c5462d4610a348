/* nodes.c - failures of other nodes and of the network between them. */
#include "proxy/mesh.h"
#include "tests/sim/path/scenarios.h"

static void
cut_off(struct mesh *m, uint32_t node, bool cut)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (i == node)
            continue;
        machines_cut(&machines.at[node], &machines.at[i], cut);
        machines_cut(&machines.at[i], &machines.at[node], cut);
    }
}

/* Number of endpoints that are ejected by node 0 or unreachable from it. */
static uint32_t
count_out(const struct mesh *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->instance_count; i++) {
        const struct tracker *s = node_tracker(&m->nodes[0], &m->instances[i]);

        count += atomic_load(&s->ejection) != 0 || atomic_load(&s->unreachable);
    }
    return count;
}

/* A node that is cut off has healthy instances of its own, so no request of its clients fails. When
 * the cut is over, all instances are used again at once. */
static void
it_is_cut_off(struct mesh *m)
{
    static const uint64_t seconds[] = { 6, 6, 60 };

    for (size_t i = 0; i < GS_COUNT(seconds); i++) {
        expect(m, ask_for(m, &m->nodes[0], SECOND) == 0);
        cut_off(m, 0, true);
        expect(m, ask_for(m, &m->nodes[0], seconds[i] * SECOND) == 0);
        cut_off(m, 0, false);
        mesh_run(m, SECOND);
        expect(m, count_out(m) == 0);
    }
}

/* The other nodes' processes were killed, so they refuse connections. */
static void
all_others_are_killed(struct mesh *m)
{
    expect(m, ask_for(m, &m->nodes[0], SECOND) == 0);
    for (uint32_t i = 1; i < m->node_count; i++)
        node_kill(&m->nodes[i]);
    expect(m, ask_for(m, &m->nodes[0], 60 * SECOND) == 0);
    for (uint32_t i = 1; i < m->node_count; i++)
        node_start(&m->nodes[i]);
    mesh_run(m, SECOND);
    expect(m, count_out(m) == 0);
}

static void
slow(struct mesh *m, struct ask *a)
{
    (void)m;
    a->how = "late:50";
}

/* Many requests are in flight there when it is killed. When it is back, its endpoints are usable at
 * once. */
static void
it_is_killed_and_back(struct mesh *m)
{
    struct load l = { m, slow, 2000, 10 * MS };
    struct instance *a = &m->instances[0];

    calls_start(&l, 64);
    mesh_run(m, SECOND / 2);
    node_kill(&m->nodes[1]);
    calls_wait(&l);
    GS_LIST_EACH(n, &m->calls)
        expect(m, GS_LIST_ENTRY(n, struct call, link)->status == 200);
    node_start(&m->nodes[1]);
    mesh_run(m, SECOND);
    expect(m, count_out(m) == 0);
    a->asked = 0;
    expect(m, ask_for(m, &m->nodes[0], 20 * SECOND) == 0);
    expect(m, a->asked > 400); /* of 2000; its share is half of them */
}

/* The trial request for an ejected instance is sent on a stale connection, which does not count as
 * a failure. An assertion failed here, and in the next scenario. */
static void
a_trial_on_a_stale_connection(struct mesh *m)
{
    struct instance *a = &m->instances[0];
    struct call *c = NULL;

    instance_mood(a, "503");
    ask_until(m, node_ejects(&m->nodes[0], a));
    mesh_run(m, 800 * MS);
    instance_mood(a, "reset");
    for (int i = 0; i < 20 && (!c || c->arrivals[0].at != a); i++) /* until a request draws it */
        c = ask(m, &(struct ask){ .method = "POST", .body = 1 });
    expect(m, c->status == 503 && c->arrivals[0].at == a);
    expect(m, node_ejects(&m->nodes[0], a));
    instance_mood(a, "ok");
    ask_until(m, !node_ejects(&m->nodes[0], a));
}

/* Its node is considered unreachable by then. */
static void
a_trial_at_a_lost_node(struct mesh *m)
{
    struct instance *a = &m->instances[0];
    const struct gs_id node = { { (uint8_t)(a->machine->index + 1) } };
    struct call *c = NULL;

    instance_mood(a, "503");
    ask_until(m, node_ejects(&m->nodes[0], a));
    mesh_run(m, SECOND);
    instance_mood(a, "hold");
    for (int i = 0; i < 20 && a->held == 0; i++) {
        c = ask_start(m, &(struct ask){ .method = "POST", .body = 1 });
        mesh_run(m, 10 * MS);
    }
    expect(m, a->held == 1 && !c->over);
    cut_off(m, 0, true);
    reach_set_unreachable(m->nodes[0].proxy->workers[0]->upstream.reach, &node);
    instance_listen(a, false);
    mesh_run(m, 100 * MS);
    cut_off(m, 0, false);
    mesh_until(m, c->over);
    expect(m, c->status == 503);
}

/* Node 0 has an old catalog: node 1 does not have the instance any more, and responds with 421. The
 * other instance responds. */
static void
an_instance_that_moved(struct mesh *m)
{
    struct instance *a = &m->instances[0];

    a->listed = false;
    node_publish(&m->nodes[1]);
    a->listed = true;
    for (int i = 0; i < 20; i++)
        expect(m, ask(m, &(struct ask){ .method = "POST", .body = 1 })->status == 200);
    expect(m, a->asked == 0 && node_counters(&m->nodes[1]).mesh_misdirected > 0);
    m->instances[1].listed = false;
    node_publish(&m->nodes[0]);
    mesh_run(m, SECOND);
    expect(m, get(m)->status == 421);
}

/* A node that has not received the mesh's policy yet: its instances get no requests, not even on
 * streams that are open already. */
static void
it_is_not_ready(struct mesh *m)
{
    struct instance *a = &m->instances[0];
    uint32_t asked;

    ask_until(m, a->asked > 5 && m->instances[1].asked > 5);
    proxy_set_ready(m->nodes[1].proxy, false);
    asked = a->asked;
    for (int i = 0; i < 20; i++)
        expect(m, ask(m, &(struct ask){ .method = "POST", .body = 1 })->status == 200);
    expect(m, a->asked == asked);
    proxy_set_ready(m->nodes[2].proxy, false);
    expect(m, get(m)->status == 503);
    proxy_set_ready(m->nodes[1].proxy, true);
    ask_until(m, a->asked > asked);
}

/* The node ends an idle connection while a new stream is on its way. The only endpoint has not
 * refused anything, so the stream is opened again on a new connection. */
static void
a_stream_crosses_a_goaway(struct mesh *m)
{
    struct machine *here = m->nodes[0].machine, *there = m->nodes[1].machine;
    struct call *c;

    expect(m, get(m)->status == 200);
    mesh_run(m, SECOND);
    cut_off(m, 0, true);
    c = ask_start(m, &(struct ask){ .method = "POST", .body = 1 });
    node_stop(&m->nodes[1]);
    node_start(&m->nodes[1]);
    machines_cut(there, here, false);
    mesh_run(m, 10 * MS);
    machines_cut(here, there, false);
    mesh_until(m, c->over);
    expect(m, c->status == 200 && c->arrived == 1);
}

#define MANY 300

/* More requests than fit on one connection between two nodes. While they all wait, requests to
 * other nodes do not. */
static void
many_wait(struct mesh *m)
{
    struct call *calls[MANY];

    m->instances[1].listed = false;
    mesh_publish(m);
    for (int i = 0; i < MANY; i++)
        calls[i] = ask_start(m, &(struct ask){ .how = "hold" });
    mesh_until(m, m->instances[0].held == MANY);
    expect(m, node_counters(&m->nodes[0]).mesh_connects == 2);
    expect(m, count_of(m, 20, 200) == 20);
    instance_release(&m->instances[0]);
    mesh_until(m, m->calls_open == 0);
    for (int i = 0; i < MANY; i++)
        expect(m, calls[i]->status == 200);
}

/* Large responses that the clients do not read, between the same two nodes. */
static void
many_do_not_read(struct mesh *m)
{
    struct line *lines[100];
    char text[128];

    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        struct call *c = call_new(m, &(struct ask){ .how = "bytes:3000000" });

        lines[i] = line_open(m, &m->nodes[0]);
        line_stops_reading(lines[i]);
        (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                       (unsigned long long)c->id);
        line_say(lines[i], text);
    }
    mesh_run(m, 2 * SECOND);
    for (int i = 0; i < 100; i++) {
        const struct call *c = get(m);

        expect(m, c->status == 200 && c->over_ns - c->asked_ns < 10 * MS);
    }
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

static void
any_method(struct mesh *m, struct ask *a)
{
    a->method = gs_rng_below(&m->rng, 2) ? "GET" : "POST";
    a->body = a->method[0] == 'P' ? 10 : 0;
}

static uint32_t
count_failed(const struct mesh *m)
{
    uint32_t failed = 0;

    GS_LIST_EACH(n, &m->calls)
        failed += GS_LIST_ENTRY(n, struct call, link)->status != 200;
    return failed;
}

static void
it_is_drained(struct mesh *m)
{
    struct load l = { m, any_method, 3000, 2 * MS };

    calls_start(&l, 16);
    mesh_run(m, 50 * MS);
    node_drain(&m->nodes[1]);
    calls_wait(&l);
    expect(m, count_failed(m) == 0);
}

/* Endpoints are removed and added all the time: no request fails. */
static void
the_catalog_changes(struct mesh *m)
{
    struct load l = { m, any_method, 3000, 2 * MS };
    struct call *held = ask_start(m, &(struct ask){ .how = "hold" });

    mesh_until(m, held->arrived == 1);
    calls_start(&l, 8);
    for (uint32_t i = 0; i < 90; i++) {
        m->instances[0].listed = i % 3 != 0;
        m->instances[1].listed = i % 3 != 1;
        mesh_publish(m);
        mesh_run(m, 3 * MS);
    }
    mesh_until(m, l.left == 0 && m->calls_open == 1);
    mesh_run(m, 10 * MS); /* its clients detect the end of the connections */
    instance_release(held->arrivals[0].at);
    mesh_until(m, held->over);
    expect(m, count_failed(m) == 0);
}

/* A new endpoint in a reused tracker does not inherit the latency of the previous one. */
static void
a_new_endpoint_has_no_past(struct mesh *m)
{
    struct node *n = &m->nodes[0];
    struct instance *a = &m->instances[0];
    struct instance *c = &m->instances[2];
    const struct latency_record *latency;
    uint32_t tracker = 0;

    c->listed = false;
    mesh_publish(m);
    instance_mood(a, "late:200");
    ask_until(m, a->asked > 0);
    tracker = node_tracker_number(n, a);
    latency = &trackers_evidence(n->proxy->workers[0]->root->trackers, tracker)->record.latency;
    expect(m, latency_shown_ms(latency) >= 200);
    a->listed = false;
    mesh_publish(m);
    mesh_run(m, 60 * SECOND); /* until its connections are closed */
    c->listed = true;
    mesh_publish(m);
    expect(m, node_tracker_number(n, c) == tracker);
    expect(m, latency_shown_ms(latency) == 0);
    ask_until(m, m->instances[1].asked > 20);
    expect(m, latency_shown_ms(latency) < 100);
}

#define TRIED_SOON                                                                                 \
    .outliers = { .errors_5xx = 5, .interval_ms = 10000, .base_ms = 700, .max_percent = 30 }

/* A restarted node lists its instances only after their first check. Their trackers may survive. */
static void
an_endpoint_that_was_unlisted_is_reachable_again(struct mesh *m)
{
    struct instance *lost = &m->instances[0];

    node_kill(&m->nodes[1]);
    ask_until(m, tracker_is_unreachable(node_tracker(&m->nodes[0], lost)));
    (void)ask_start(m,
                    &(struct ask){ .how = "hold" }); /* it pins the snapshot, and so the tracker */
    mesh_run(m, 10 * MS);
    lost->listed = false;
    mesh_publish(m);
    node_start(&m->nodes[1]);
    mesh_run(m, SECOND);
    lost->listed = true;
    mesh_publish(m);
    mesh_run(m, SECOND);
    expect(m, !tracker_is_unreachable(node_tracker(&m->nodes[0], lost)));
}

const struct scenario_of_path peer_scenarios[] = {
    { "peer.it_is_cut_off", it_is_cut_off, .where = ONLY_EVERYWHERE,
      .setup = { .nodes = 5, .instances = 10 } },
    { "peer.all_others_are_killed", all_others_are_killed, .where = ONLY_EVERYWHERE,
      .setup = { .nodes = 5, .instances = 10 } },
    { "peer.it_is_killed_and_back", it_is_killed_and_back, .where = ONLY_THERE },
    { "peer.an_instance_that_moved", an_instance_that_moved, .where = ONLY_THERE },
    { "peer.it_is_not_ready", it_is_not_ready, .where = ONLY_THERE },
    { "peer.a_stream_crosses_a_goaway", a_stream_crosses_a_goaway, .where = ONLY_THERE,
      .setup = { .instances = 1,
                 .connections =
                     &(const struct connection_policy){ .connect_ms = 30000,
                                                        .requests_per_connection = 1 } } },
    { "peer.many_wait", many_wait, .where = ONLY_THERE },
    { "peer.many_do_not_read", many_do_not_read, .where = ONLY_THERE },
    { "peer.it_is_drained", it_is_drained, .where = ONLY_THERE },
    { "peer.the_catalog_changes", the_catalog_changes },
    { "peer.a_trial_on_a_stale_connection", a_trial_on_a_stale_connection,
      .setup = { TRIED_SOON } },
    { "peer.a_trial_at_a_lost_node", a_trial_at_a_lost_node, .where = ONLY_THERE,
      .setup = { .outliers = { .errors_5xx = 5,
                               .interval_ms = 10000,
                               .base_ms = 700,
                               .max_percent = 30 } } },
    { "peer.a_new_endpoint_has_no_past", a_new_endpoint_has_no_past, .setup = { .instances = 3 } },
    { "nodes.an_endpoint_that_was_unlisted_is_reachable_again",
      an_endpoint_that_was_unlisted_is_reachable_again, .where = ONLY_THERE },
    { NULL },
};
