/* slots.c - instances that declare `slots`: the limit, the wait for a slot, and the moves between
 * queues. */
#include "tests/sim/node/slots.h"

#include <gossamer/limits/agents.h>

/* ---- the limit ---- */

static void
post_anywhere(struct mesh *m, struct ask *a)
{
    static const char *const deeds[] = { "ok",       "late:50", "late:200", "late:200",
                                         "late:400", "reset",   "body_cut", "dribble:2" };

    *a = (struct ask){ POST, .node = &m->nodes[gs_rng_below(&m->rng, m->node_count)] };
    a->how = deeds[gs_rng_below(&m->rng, GS_COUNT(deeds))];
    if (gs_rng_below(&m->rng, 4) == 0)
        a->leaves_ms = 1 + gs_rng_below(&m->rng, 300);
}

/* Given  four instances with two slots each, and three times as many clients on all nodes
 * When   nodes are killed, instances fail, and callers leave at any moment
 * Then   no instance ever has more than two requests, and afterwards every slot can be used */
static void
chaos(struct mesh *m)
{
    static const struct trouble troubles[] = { { "kill", trouble_kill, 2000 },
                                               { "slow network", trouble_slow_network, 1000 } };
    struct load load = { m, post_anywhere, UINT64_MAX, 100 * MS };

    use_slots(m, 2);
    calls_start(&load, 24);
    troubles_strike(m, troubles, GS_COUNT(troubles), 6 * SECOND);
    load.left = 0;
    calls_wait(&load);
    converge_within(m, 30 * SECOND);
    for (struct instance *i = m->instances; i < m->instances + m->instance_count; i++)
        expect(m, i->most_at_once == 2 && load_at(i).in_flight + load_at(i).waiting == 0);

    whole_use_policy(m, "loadBalancer: { simple: ROUND_ROBIN }, outlierDetection: {}");
    mesh_run(m, 40 * SECOND); /* ejections end */
    for (uint32_t i = 0; i < 40; i++)
        ask_start(m, &(struct ask){ POST, .how = "hold", .leaves_ms = 2000,
                                    .node = &m->nodes[i % m->node_count] });
    mesh_run(m, SECOND);
    for (uint32_t i = 0; i < m->instance_count; i++)
        expect(m, m->instances[i].held == 2);
    mesh_until(m, m->calls_open == 0);
}

/* Given  four slots on the caller's node, and a pool of two connections and two requests
 * When   four calls are open
 * Then   all have reached the instance */
static void
the_pool_refuses_no_call_that_has_a_slot(struct mesh *m)
{
    use_slots(m, 4);
    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 2 }, "
                        "http: { http2MaxRequests: 2 } }");
    for (uint32_t i = 0; i < 4; i++)
        ask_start(m, &(struct ask){ POST, .how = "hold" });
    mesh_run(m, SECOND);
    expect(m, m->instances[0].held == 4);
    instance_release(&m->instances[0]);
    mesh_until(m, m->calls_open == 0);
}

/* Given  two slots on each of two nodes, and a pool of two connections
 * When   calls keep the slots of the caller's own node, and a further call comes
 * Then   it reaches the other node without waiting for them */
static void
calls_in_slots_do_not_hold_up_the_line(struct mesh *m)
{
    struct instance *here = &m->instances[m->instances[0].machine->index != 0];
    struct instance *there = &m->instances[m->instances[0].machine->index == 0];

    use_slots(m, 2);
    there->listed = false;
    mesh_publish(m);
    converge_within(m, 20 * SECOND);
    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 2 } }");
    expect(m, occupy(m) == here && occupy(m) == here);
    there->listed = true;
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
    ask_start(m, &(struct ask){ POST, .how = "hold" });
    mesh_run(m, SECOND);
    expect(m, there->held == 1);
    instance_release(here);
    instance_release(there);
    mesh_until(m, m->calls_open == 0);
}

/* Another instance has room, but could only end the session. */
static void
a_full_queue_moves_no_session(struct mesh *m)
{
    char field[128];
    struct ask a = { POST, .how = "hold", .leaves_ms = 5000, .fields = field };
    const struct call *c;

    use_slots(m, 1);
    m->response_headers = "mcp-session-id: a\r\n";
    (void)get(m);
    (void)snprintf(field, sizeof(field), "mcp-session-id: %.*s\r\n",
                   GS_SLICE_FMT(message_field(&m->last_response, "mcp-session-id")));
    for (uint32_t i = 0; i <= SLOT_WAITING_MAX; i++) {
        (void)ask_start(m, &a);
        mesh_run(m, MS);
    }
    c = ask(m, &a);
    expect(m, c->status == 503 && c->arrived == 0);
    mesh_until(m, m->calls_open == 0);
}

/* Each of the two processes counts for itself, but only while the old one still has requests. */
static void
a_take_over_keeps_the_limit(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    struct node *owner = &m->nodes[i->machine->index];
    struct process *new;
    struct call *c;

    use_slots(m, 1);
    occupy(m);
    c = enqueue(m, &(struct ask){ POST });
    new = whole_take_over(owner);
    mesh_until(m, owner->process == new);
    mesh_run(m, SECOND);
    instance_release(i);
    mesh_until(m, c->over);
    expect(m, has_succeeded(c));

    mesh_run(m, SECOND);
    occupy(m);
    c = enqueue(m, &(struct ask){ POST });
    instance_release(i);
    mesh_until(m, c->over);
    expect(m, has_succeeded(c));
}

static void
a_reload_changes_the_limit(struct mesh *m)
{
    struct call *first, *second;

    use_slots(m, 1);
    occupy(m);
    first = enqueue(m, &(struct ask){ POST, .how = "hold" });
    second = enqueue(m, &(struct ask){ POST });
    use_slots(m, 2);
    expect(m, first->arrived == 1 && second->arrived == 0 && !second->over);
    use_slots(m, 0);
    expect(m, has_succeeded(second));
}

/* Nothing waits at the moment of the reload, and the instance keeps its models. */
static void
a_busy_instance_loses_its_limit(struct mesh *m)
{
    m->instances[0].models = "[qwen3]";
    use_slots(m, 1);
    occupy(m);
    use_slots(m, 0);
    expect(m, has_succeeded(ask(m, &(struct ask){ POST })));
}

/* The requests have begun to wait while there were three slots. */
static void
a_lower_limit_applies_to_a_wait(struct mesh *m)
{
    struct instance *i = &m->instances[0];

    use_slots(m, 1);
    occupy(m);
    for (uint32_t k = 0; k < 6; k++)
        enqueue(m, &(struct ask){ POST, .how = "hold" });
    use_slots(m, 3);
    use_slots(m, 1);
    for (uint32_t left = 4; left > 0; left--) {
        expect(m, waiting(m) == left);
        instance_release(i);
        mesh_run(m, 100 * MS);
    }
    instance_release(i);
    mesh_until(m, m->calls_open == 0);
}

/* The listening stream of an MCP client frees its slot. A call to a model cannot pose as one. */
static void
listen_with(struct mesh *m, const char *listen)
{
    struct ask a = {
        "POST", "/mcp", "one_token:200", .text = listen, .leaves_ms = 1000, .fields = MCP_FIELDS
    };

    for (uint32_t in_flight = 0; in_flight < 2; in_flight++) {
        struct call *c = ask_start(m, &a);

        mesh_run(m, 500 * MS);
        expect(m, c->arrived == 1 && load_at(&m->instances[0]).in_flight == in_flight);
        mesh_until(m, c->over);
        a.path = "/v1/chat/completions";
    }
}

static void
only_a_listener_frees_its_slot(struct mesh *m)
{
    use_slots(m, 1);
    listen_with(m, "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"subscriptions/listen\"}");
    listen_with(m, "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"events/stream\"}");
}

/* Java's SDK sends an id first, and writes an event in several pieces. */
static void
the_old_transport_of_mcp_frees_its_slot(struct mesh *m)
{
    static const char *const names[] = { "9\r\nendpoint\n\r\n", "9\r\nprogress\n\r\n" };
    struct instance *i = &m->instances[0];

    use_slots(m, 1);
    for (uint32_t in_flight = 0; in_flight < 2; in_flight++) {
        struct call *c =
            ask_start(m, &(struct ask){ "GET", "/sse", "open_events", .leaves_ms = 1000 });

        mesh_until(m, c->arrivals[0].complete);
        instance_say(i, "c\r\nid:1\nevent: \r\n");
        mesh_run(m, 100 * MS);
        instance_say(i, names[in_flight]);
        mesh_run(m, 100 * MS);
        expect(m, !c->over && load_at(i).in_flight == in_flight);
        mesh_until(m, c->over);
    }
}

#define RPC(members) "{\"jsonrpc\":\"2.0\"," members "}"

static void
a_reply_or_cancellation_of_mcp_needs_no_slot(struct mesh *m)
{
    static char large[TURN_HELD_BYTES + 100]; /* it has to wait for its turn to be read */
    static const struct {
        const char *method, *text;
        bool passes;
    } rows[] = {
        { "POST", RPC("\"id\":0,\"result\":{}"), true },
        { "POST", RPC("\"method\":\"notifications/cancelled\",\"params\":{}"), true },
        { "DELETE", NULL, true },
        { "POST", large, true },
        { "POST", RPC("\"id\":1,\"method\":\"tools/call\""), false },
        { "POST", RPC("\"method\":\"notifications/x\",\"method\":\"tools/call\""), false },
        { "POST", RPC("\"result\":{},\"code\":\"run()\""), false },
        { "POST", "[" RPC("\"id\":1,\"method\":\"tools/call\"") "]", false },
    };

    (void)snprintf(large, sizeof(large), RPC("\"result\":\"%*s\""), (int)TURN_HELD_BYTES, "");
    use_slots(m, 1);
    occupy(m);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct ask a = { rows[i].method, "/mcp", .text = rows[i].text, .leaves_ms = 500,
                         .fields = i % 2 ? MCP_FIELDS "mcp-protocol-version: 2025-06-18\r\n"
                                         : MCP_FIELDS "mcp-session-id: a\r\n" };

        expect(m, ask(m, &a)->arrived == rows[i].passes);
        expect(m, load_at(&m->instances[0]).in_flight == 1);
    }
}

/* ---- turns ---- */

static void
callers_take_turns(struct mesh *m)
{
    struct instance *i = &m->instances[0];
    struct call *chat;
    uint32_t before;

    use_slots(m, 1);
    occupy(m);
    for (uint32_t k = 0; k < 200; k++)
        ask_start(m, &(struct ask){ POST, .how = "late:20", .node = &m->nodes[1] });
    mesh_until(m, waiting(m) == 200);
    chat = enqueue(m, &(struct ask){ POST, .node = &m->nodes[2] });
    before = i->asked;
    instance_release(i);
    mesh_until(m, chat->arrived > 0);
    expect(m, i->asked - before <= 2);
    mesh_until(m, m->calls_open == 0);
    GS_LIST_EACH(n, &m->calls)
        expect(m, has_succeeded(GS_LIST_ENTRY(n, struct call, link)));
    expect(m, i->most_at_once == 1);
}

/* ---- the end of a wait ---- */

/* So many requests would eject the instance if they counted as its failures. The last one is too
 * large to finish its upload. */
static void
expect_refusals_after(struct mesh *m, uint64_t ms)
{
    struct call *calls[12];

    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = enqueue(m, &(struct ask){ .method = "PUT", .body = i < 11 ? 0 : 6 << 20 });
    mesh_run(m, (ms + 1000) * MS);
    for (size_t i = 0; i < GS_COUNT(calls); i++) {
        const struct call *c = calls[i];

        expect(m, c->status == 503 && c->arrived == 0);
        expect(m, strstr(c->proxy_status, "connection_limit_reached"));
        expect(m, c->over_ns - c->asked_ns >= (ms - 1) * MS);
    }
    expect(m, message_number(&m->last_response, "retry-after") >= 1);
    expect(m, waiting(m) == 0 && blames_nobody(m));
}

static void
a_wait_ends(struct mesh *m)
{
    use_slots(m, 1);
    occupy(m);
    occupy(m);
    expect_refusals_after(m, SLOT_WAIT_MS);
    expect(m, apply(&m->nodes[0], RULE("timeout: 3s")) == 200);
    expect_refusals_after(m, 3000);
}

static void
a_timeout_extends_the_wait(struct mesh *m)
{
    struct call *c;

    use_slots(m, 1);
    expect(m, apply(&m->nodes[0], RULE("timeout: 3000s")) == 200);
    occupy(m);
    c = enqueue(m, &(struct ask){ .method = "POST", .body = 1 << 20 });
    mesh_run(m, 3 * SLOT_WAIT_MS * MS);
    instance_release(&m->instances[0]);
    mesh_until(m, c->over);
    expect(m, has_succeeded(c));
}

/* Given  a route with a timeout of 2 s
 * When   uploads trickle for much longer, and a WebSocket stays open
 * Then   each loses its slot after 2 s, and the instance is not blamed; without slots, they last */
static void
a_timeout_limits_the_time_in_a_slot(struct mesh *m)
{
    static const struct ask slow = { POST, .pauses_ms = 500, .trickles = true };
    struct line *socket;
    char head[200];

    use_slots(m, 1);
    expect(m, apply(&m->nodes[0], RULE("timeout: 2s")) == 200);
    for (uint32_t i = 0; i < 8; i++) {
        const struct call *c = ask(m, &slow);

        expect(m, c->status == 408 && c->over_ns - c->asked_ns < 3 * SECOND);
    }
    expect(m, blames_nobody(m) && node_stat(&m->nodes[0]).failed == 0);
    expect(m, ask(m, &(struct ask){ POST, .how = "hang" })->status == 504);
    for (uint32_t slots = 2; slots-- > 0;) {
        use_slots(m, slots);
        (void)snprintf(head, sizeof(head),
                       "GET / HTTP/1.1\r\nhost: tools\r\nconnection: upgrade\r\n"
                       "upgrade: echo\r\nx-call: %llu\r\n\r\n",
                       (unsigned long long)call_new(m, &(struct ask){ .how = "switch" })->id);
        socket = line_open(m, &m->nodes[0]);
        line_say(socket, head);
        mesh_run(m, SECOND);
        expect(m, socket->answer.status == 101 && !socket->ended);
        mesh_run(m, 2 * SECOND);
        expect(m, socket->ended == (slots > 0));
        line_close(socket);
    }
    expect(m, has_succeeded(ask(m, &slow)));
}

static void
an_early_response_frees_its_slot(struct mesh *m)
{
    struct line *l;
    char start[200];

    use_slots(m, 1);
    (void)snprintf(start, sizeof(start),
                   "POST / HTTP/1.1\r\nhost: tools\r\ncontent-length: 100\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)call_new(m, &(struct ask){ POST, .how = "refuse:404" })->id);
    l = line_open(m, &m->nodes[0]);
    line_say(l, start);
    mesh_until(m, l->answers == 1);
    mesh_run(m, 100 * MS);
    expect(m, node_counters(&m->nodes[0]).exchanges_open == 1); /* it waits for the body */
    expect(m, load_at(&m->instances[0]).in_flight == 0);
    line_close(l);
}

/* The limit for a response is 2 s. It begins when the request has its slot. */
static void
expect_only_the_response_is_timed(struct mesh *m)
{
    struct call *quick, *silent;

    ask_start(m, &(struct ask){ POST, .how = "dribble:100" }); /* for 10 s */
    mesh_until(m, load_at(&m->instances[0]).in_flight == 1);
    quick = enqueue(m, &(struct ask){ POST, .how = "late:1500" });
    silent = enqueue(m, &(struct ask){ POST, .how = "hang" });
    mesh_until(m, silent->over);
    expect(m, has_succeeded(quick) && quick->arrivals[0].at_ns - quick->asked_ns > 5 * SECOND);
    expect(m, silent->status == 504 && silent->arrived == 1);
    expect(m, silent->over_ns - silent->arrivals[0].at_ns < 3 * SECOND);
}

static void
a_wait_is_no_slow_response(struct mesh *m)
{
    use_slots(m, 1);
    expect_only_the_response_is_timed(m);
}

static void
a_wait_is_no_slow_try(struct mesh *m)
{
    use_slots(m, 1);
    expect(m, apply(&m->nodes[0], RULE("retries: { attempts: 1, perTryTimeout: 2s, "
                                       "retryOn: connect-failure }")) == 200);
    expect_only_the_response_is_timed(m);
}

/* The body does not fit into the windows, so its upload hangs for as long as it waits. */
static void
a_large_body_waits(struct mesh *m)
{
    struct call *c;

    use_slots(m, 1);
    occupy(m);
    occupy(m);
    c = enqueue(m, &(struct ask){ .method = "POST", .body = 1 << 20 });
    mesh_run(m, 50 * SECOND);
    expect(m, !c->over);
    instance_release(&m->instances[0]);
    instance_release(&m->instances[1]);
    mesh_until(m, c->over);
    expect(m, has_succeeded(c) && blames_nobody(m));
}

/* Together, the bodies are larger than the memory limit. */
static void
waiting_uploads_do_not_fill_the_memory(struct mesh *m)
{
    struct call *calls[6];

    use_slots(m, 1);
    occupy(m);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = enqueue(m, &(struct ask){ .method = "POST", .body = 3 << 20 });
    mesh_run(m, 10 * SECOND);
    instance_release(&m->instances[0]);
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, has_succeeded(calls[i]));
}

/* Simulates another worker of the instance's node, which takes or frees a quarter of the memory
 * limit. */
static void
set_frugal(struct mesh *m, bool is_frugal)
{
    struct worker *w = m->nodes[m->instances[0].machine->index].proxy->workers[0];
    size_t bytes = overload_limit(w) / 4;

    atomic_fetch_add(&w->proxy->held_bytes, is_frugal ? bytes : -bytes);
    loop_touch(w->loop);
    overload_update(w);
    expect(m, w->loop->blocks.frugal == is_frugal);
}

/* The request then waits for longer than timeouts.body_idle. */
static void
a_paused_upload_resumes(struct mesh *m)
{
    struct call *c;

    use_slots(m, 1);
    expect(m, apply(&m->nodes[0], RULE("timeout: 3000s")) == 200);
    occupy(m);
    c = enqueue(m, &(struct ask){ .method = "POST", .body = 1 << 20, .pauses_ms = 1000 });
    mesh_run(m, 500 * MS);
    set_frugal(m, true);
    mesh_run(m, 2 * SECOND);
    set_frugal(m, false);
    mesh_run(m, 2 * SLOT_WAIT_MS * MS);
    instance_release(&m->instances[0]);
    mesh_until(m, c->over);
    expect(m, has_succeeded(c));
}

static void
a_new_policy_applies_to_a_wait(struct mesh *m)
{
    struct call *denied, *allowed;

    use_slots(m, 1);
    occupy(m);
    denied = enqueue(m, &(struct ask){ POST, .path = "/secret" });
    allowed = enqueue(m, &(struct ask){ POST });
    expect(m,
           apply(&m->nodes[0],
                 POLICY("action: DENY, rules: [{ to: [{ operation: { paths: [/secret] } }] }]")) ==
               200);
    instance_release(&m->instances[0]);
    mesh_until(m, denied->over && allowed->over);
    expect(m, denied->status == 403 && denied->arrived == 0 && has_succeeded(allowed));
}

/* ---- moves ---- */

/* Given  a request that waits for one of two busy instances
 * When   leave() takes that one away
 * Then   the request waits for the other one, and that is neither a failure nor a retry */
static void
expect_move(struct mesh *m, void (*leave)(struct instance *i))
{
    struct instance *from, *to;
    struct call *c;

    use_slots(m, 1);
    occupy(m);
    occupy(m);
    c = enqueue(m, &(struct ask){ POST });
    from = &m->instances[load_at(&m->instances[1]).waiting];
    to = &m->instances[1 - from->index];
    leave(from);
    mesh_until(m, load_at(to).waiting == 1 || c->over);
    instance_release(to);
    mesh_until(m, c->over);
    expect(m, has_succeeded(c) && c->arrivals[0].at == to);
    expect(m, node_counters(&m->nodes[0]).moves == 1 && blames_nobody(m));
    instance_release(from);
    mesh_run(m, SECOND);
}

static void
expect_move_to_free(struct mesh *m, const struct ask *a)
{
    uint64_t moves = node_counters(&m->nodes[0]).moves;
    struct instance *other;
    struct call *c;

    use_slots(m, 1);
    occupy(m);
    occupy(m);
    c = enqueue(m, a);
    other = &m->instances[load_at(&m->instances[0]).waiting];
    mesh_run(m, 5 * SECOND);
    expect(m, node_counters(&m->nodes[0]).moves == moves);
    instance_release(other);
    mesh_run(m, 2 * RECHECK_MS * MS);
    expect(m, has_succeeded(c) && c->arrivals[0].at == other && blames_nobody(m));
    expect(m, node_stat(&m->nodes[0]).failed == 0);
    instance_release(&m->instances[1 - other->index]);
    mesh_until(m, m->calls_open == 0);
}

static void
a_wait_moves_to_a_free_instance(struct mesh *m)
{
    expect_move_to_free(m, &(struct ask){ POST });
    expect_move_to_free(m, &(struct ask){ .method = "POST", .body = 300000 });
    expect_move_to_free(m, &(struct ask){ POST, .chunked = true, .pauses_ms = 500 });
}

static void
deregister(struct instance *i)
{
    i->listed = false;
    mesh_publish(i->mesh);
}

/* As when an autoscaler adds a second instance, because the first one has a queue. */
static void
a_new_instance_takes_the_backlog(struct mesh *m)
{
    struct call *calls[20];

    use_slots(m, 1);
    deregister(&m->instances[1]);
    converge_within(m, 20 * SECOND);
    occupy(m);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = enqueue(m, &(struct ask){ POST, .how = "late:200" });
    m->instances[1].listed = true;
    mesh_publish(m);
    mesh_run(m, 20 * SECOND);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, has_succeeded(calls[i]) && calls[i]->arrivals[0].at == &m->instances[1]);
    instance_release(&m->instances[0]);
    mesh_until(m, m->calls_open == 0);
}

static void
fail_checks(struct instance *i)
{
    i->unready = true;
}

static void
restart_node(struct instance *i)
{
    whole_restart(&i->mesh->nodes[i->machine->index]);
}

static void
a_wait_leaves_an_unhealthy_instance(struct mesh *m)
{
    expect_move(m, fail_checks);
}

static void
a_wait_leaves_a_removed_instance(struct mesh *m)
{
    expect_move(m, deregister);
}

static void
a_wait_leaves_a_node_that_stops(struct mesh *m)
{
    expect_move(m, restart_node);
}

/* The new process does not count the requests of the old one, so it has a free slot. */
static void
a_wait_leaves_a_replaced_process(struct mesh *m)
{
    struct call *c;

    use_slots(m, 1);
    occupy(m);
    occupy(m);
    c = enqueue(m, &(struct ask){ POST });
    (void)whole_take_over(&m->nodes[1 + load_at(&m->instances[1]).waiting]);
    mesh_run(m, 4 * SECOND);
    expect(m, has_succeeded(c) && node_counters(&m->nodes[0]).moves > 0 && blames_nobody(m));
    instance_release(&m->instances[0]);
    instance_release(&m->instances[1]);
    mesh_run(m, SECOND);
}

/* Two nodes get the same bids at the same moment, so both choose the instance that has been idle
 * longest. The loser must get the other instance instead of waiting. */
static void
a_lost_race_is_handed_back(struct mesh *m)
{
    uint64_t moves = 0;

    use_slots(m, 1);
    for (uint32_t round = 0; round < 10; round++) {
        struct call *a =
            ask_start(m, &(struct ask){ POST, .how = "late:500", .node = &m->nodes[2] });
        struct call *b =
            ask_start(m, &(struct ask){ POST, .how = "late:500", .node = &m->nodes[3] });

        mesh_until(m, a->over && b->over);
        expect(m, has_succeeded(a) && has_succeeded(b) && a->arrivals[0].at != b->arrivals[0].at);
        mesh_run(m, 3 * SECOND); /* otherwise the nodes may take turns so that they never meet */
    }
    for (const struct node *n = m->nodes; n < m->nodes + m->node_count; n++) {
        struct stat_sum s = node_stat(n);

        moves += node_counters(n).moves;
        expect(m, node_counters(n).slot_waits == 0 && s.failed == 0 && retries_in(&s) == 0);
        expect(m, !strstr(operator_get(&m->nodes[n->machine->index], "/api/v1/requests"), "503"));
    }
    expect(m, moves > 0);
}

/* The other instance has another model, so the request has nowhere else to go. */
static void
a_stopping_node_serves_its_queue(struct mesh *m)
{
    struct ask chat = { "POST", "/v1/chat/completions", "hold", .text = "{\"model\":\"qwen3\"}" };
    struct instance *i = &m->instances[0];
    struct call *c;

    i->models = "[qwen3]";
    m->instances[1].models = "[gemma]";
    use_slots(m, 1);
    ask_start(m, &chat);
    mesh_until(m, i->held == 1);
    chat.how = "ok";
    c = enqueue(m, &chat);
    restart_node(i);
    mesh_run(m, 5 * SECOND);
    expect(m, node_counters(&m->nodes[0]).moves == 0);
    instance_release(i);
    mesh_until(m, c->over);
    expect(m, has_succeeded(c));
    mesh_run(m, 5 * SECOND);
}

/* A second instance starts 5 s into the drain, and the old one never frees its slot. */
static void
expect_replacement_within(struct mesh *m, uint64_t ns)
{
    struct call *c;

    use_slots(m, 1);
    deregister(&m->instances[1]);
    converge_within(m, 20 * SECOND);
    occupy(m);
    c = enqueue(m, &(struct ask){ POST });
    restart_node(&m->instances[0]);
    mesh_run(m, 5 * SECOND);
    m->instances[1].listed = true;
    node_publish(&m->nodes[m->instances[1].machine->index]);
    mesh_until(m, m->calls_open == 0);
    expect(m, has_succeeded(c) && c->arrivals[0].at == &m->instances[1]);
    expect(m, c->over_ns - c->asked_ns < ns);
    mesh_run(m, 5 * SECOND);
}

static void
a_replacement_takes_the_queue_of_a_stopping_node(struct mesh *m)
{
    expect_replacement_within(m, 10 * SECOND);
}

/* With this policy, the caller's node never withdraws a request. */
static void
the_end_of_a_drain_hands_a_wait_back(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { simple: ROUND_ROBIN }");
    expect_replacement_within(m, 30 * SECOND);
}

static const char *const sites[] = { "west", "east", "west" };

static void
another_site_takes_the_queue_of_a_stopping_node(struct mesh *m)
{
    struct call *c;

    use_slots(m, 1);
    occupy(m);
    c = enqueue(m, &(struct ask){ POST, .node = &m->nodes[2] });
    restart_node(&m->instances[0]);
    mesh_run(m, 5 * SECOND);
    expect(m, has_succeeded(c) && c->arrivals[0].at == &m->instances[1]);
    instance_release(&m->instances[0]);
    mesh_run(m, 5 * SECOND);
}

static void
a_wait_does_not_move_to_an_ejected_instance(struct mesh *m)
{
    struct call *c;

    whole_use_policy(m, "outlierDetection: { consecutive5xxErrors: 1, maxEjectionPercent: 100 }");
    use_slots(m, 1);
    instance_mood(&m->instances[1], "503");
    for (uint32_t i = 0; i < 4; i++)
        (void)ask(m, &(struct ask){ POST });
    expect(m, node_ejects(&m->nodes[0], &m->instances[1]));
    occupy(m);
    c = enqueue(m, &(struct ask){ POST });
    restart_node(&m->instances[0]);
    mesh_run(m, 3 * SECOND);
    instance_release(&m->instances[0]);
    mesh_run(m, 5 * SECOND);
    expect(m, has_succeeded(c));
}

/* Far more requests wait for the dying instance than the retry budget allows. */
static void
a_queue_survives_its_instance(struct mesh *m)
{
    struct call *calls[300], *last;
    struct instance *dying;

    use_slots(m, 1);
    last = ask_start(m, &(struct ask){ POST, .how = "hold", .leaves_ms = 2000 });
    mesh_until(m, last->arrived == 1);
    dying = &m->instances[1 - occupy(m)->index];
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &(struct ask){ POST });
    mesh_until(m, last->over);
    instance_listen(dying, false);
    mesh_run(m, SECOND);
    instance_release(&m->instances[1 - dying->index]);
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, has_succeeded(calls[i]));
}

/* Given  two nodes that each have an instance with one slot, and may use one connection
 * When   the clients of both nodes send bursts
 * Then   no request that has a slot waits for one that needs a slot, so all end within seconds */
static void
slots_and_max_connections_do_not_block_each_other(struct mesh *m)
{
    struct call *calls[40];

    use_slots(m, 1);
    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 1 } }");
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &(struct ask){ POST, .how = "late:200", .node = &m->nodes[i % 2] });
    mesh_run(m, 20 * SECOND);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, has_succeeded(calls[i]));
}

const struct scenario_of_path slot_scenarios[] = {
    { "slots.slots_and_max_connections_do_not_block_each_other",
      slots_and_max_connections_do_not_block_each_other, .where = ONLY_EVERYWHERE, .seeds = 4,
      .setup = { WHOLE, .nodes = 2, .instances = 2 } },
    { "slots.chaos", chaos, .where = ONLY_EVERYWHERE, .seeds = 4,
      .setup = { WHOLE, .nodes = 4, .instances = 4, .clients = MIXED_CLIENTS } },
    { "slots.a_take_over_keeps_the_limit", a_take_over_keeps_the_limit,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.a_reload_changes_the_limit", a_reload_changes_the_limit,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.a_lower_limit_applies_to_a_wait", a_lower_limit_applies_to_a_wait,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.only_a_listener_frees_its_slot", only_a_listener_frees_its_slot,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.callers_take_turns", callers_take_turns, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .instances = 1 } },
    { "slots.a_wait_ends", a_wait_ends, .setup = { WHOLE, .clients = MIXED_CLIENTS } },
    { "slots.a_timeout_extends_the_wait", a_timeout_extends_the_wait,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.a_timeout_limits_the_time_in_a_slot", a_timeout_limits_the_time_in_a_slot,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.an_early_response_frees_its_slot", an_early_response_frees_its_slot,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.a_wait_is_no_slow_response", a_wait_is_no_slow_response,
      .setup = { WHOLE, .instances = 1, .timeouts.response_ms = 2000 } },
    { "slots.a_wait_is_no_slow_try", a_wait_is_no_slow_try, .setup = { WHOLE, .instances = 1 } },
    { "slots.the_pool_refuses_no_call_that_has_a_slot", the_pool_refuses_no_call_that_has_a_slot,
      .where = ONLY_HERE, .setup = { WHOLE, .instances = 1 } },
    { "slots.calls_in_slots_do_not_hold_up_the_line", calls_in_slots_do_not_hold_up_the_line,
      .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 2, .instances = 2 } },
    { "slots.a_full_queue_moves_no_session", a_full_queue_moves_no_session, .where = ONLY_THERE,
      .seeds = 1, .setup = { WHOLE } },
    { "slots.a_large_body_waits", a_large_body_waits, .setup = { WHOLE } },
    { "slots.a_new_policy_applies_to_a_wait", a_new_policy_applies_to_a_wait,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.a_wait_moves_to_a_free_instance", a_wait_moves_to_a_free_instance,
      .setup = { WHOLE } },
    { "slots.a_new_instance_takes_the_backlog", a_new_instance_takes_the_backlog,
      .setup = { WHOLE } },
    { "slots.a_wait_leaves_an_unhealthy_instance", a_wait_leaves_an_unhealthy_instance,
      .setup = { WHOLE, .http_checks = true } },
    { "slots.a_wait_leaves_a_removed_instance", a_wait_leaves_a_removed_instance,
      .setup = { WHOLE } },
    { "slots.a_wait_leaves_a_node_that_stops", a_wait_leaves_a_node_that_stops, .where = ONLY_THERE,
      .setup = { WHOLE } },
    { "slots.a_wait_leaves_a_replaced_process", a_wait_leaves_a_replaced_process,
      .where = ONLY_THERE, .setup = { WHOLE } },
    { "slots.a_lost_race_is_handed_back", a_lost_race_is_handed_back, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 4 } },
    { "slots.waiting_uploads_do_not_fill_the_memory", waiting_uploads_do_not_fill_the_memory,
      .seeds = 1, .setup = { WHOLE, .instances = 1, .timeouts.buffer_mb = 16 } },
    { "slots.the_old_transport_of_mcp_frees_its_slot", the_old_transport_of_mcp_frees_its_slot,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.a_stopping_node_serves_its_queue", a_stopping_node_serves_its_queue,
      .setup = { WHOLE } },
    { "slots.the_end_of_a_drain_hands_a_wait_back", the_end_of_a_drain_hands_a_wait_back,
      .where = ONLY_THERE, .setup = { WHOLE } },
    { "slots.a_queue_survives_its_instance", a_queue_survives_its_instance, .seeds = 1,
      .setup = { WHOLE } },
    { "slots.a_busy_instance_loses_its_limit", a_busy_instance_loses_its_limit,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.a_replacement_takes_the_queue_of_a_stopping_node",
      a_replacement_takes_the_queue_of_a_stopping_node, .where = ONLY_THERE, .setup = { WHOLE } },
    { "slots.another_site_takes_the_queue_of_a_stopping_node",
      another_site_takes_the_queue_of_a_stopping_node, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .sites = sites } },
    { "slots.a_paused_upload_resumes", a_paused_upload_resumes, .seeds = 1,
      .setup = { WHOLE, .instances = 1 } },
    { "slots.a_reply_or_cancellation_of_mcp_needs_no_slot",
      a_reply_or_cancellation_of_mcp_needs_no_slot, .setup = { WHOLE, .instances = 1 } },
    { "slots.a_wait_does_not_move_to_an_ejected_instance",
      a_wait_does_not_move_to_an_ejected_instance, .where = ONLY_THERE, .setup = { WHOLE } },
    { NULL },
};
