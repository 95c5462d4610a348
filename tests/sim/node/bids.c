/* bids.c - the bids and reports of other nodes, when they are false, late, lost or refused. */
#include "tests/sim/node/slots.h"

/* Replaces the bids of all nodes; NULL: they are honest. "" is a refusal to bid. */
static const char *false_bid;

void __real_mux_bid(struct stream *s, struct gs_slice bid);
void __wrap_mux_bid(struct stream *s, struct gs_slice bid);

void
__wrap_mux_bid(struct stream *s, struct gs_slice bid)
{
    if (false_bid && !false_bid[0])
        mux_refuse(s, 501, OUTCOME_NOT_PROCESSED);
    else
        __real_mux_bid(s, false_bid ? gs_slice_str(false_bid) : bid);
}

/* Sends twice as many requests at once as there are slots. */
static void
expect_a_burst_to_succeed(struct mesh *m)
{
    struct call *calls[6];

    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &(struct ask){ POST, .how = "late:50" });
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, has_succeeded(calls[i]));
}

static void
a_false_bid_fails_no_request(struct mesh *m)
{
    static const struct {
        const char *bid;
        bool is_missed, is_invalid;
    } rows[] = {
        { "", true, false },
        { "yes", true, true },
        { "0 1 0 1 0 0 0", true, true },  /* it has seen more than it was asked about */
        { "0 65535 0 0 0 0 4294967295" }, /* always free */
        { "4294967295 1 4294967295 0 4294967295 4294967295 0" },
    };

    use_slots(m, 1);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct proxy_counters before = node_counters(&m->nodes[0]), after;

        false_bid = rows[i].bid;
        expect_a_burst_to_succeed(m);
        after = node_counters(&m->nodes[0]);
        expect(m, after.bids_asked > before.bids_asked);
        expect(m, (after.bids_missed > before.bids_missed) == rows[i].is_missed);
        expect(m, (after.bids_invalid > before.bids_invalid) == rows[i].is_invalid);
    }
    false_bid = NULL;
    expect(m, blames_nobody(m));
    for (uint32_t i = 0; i < m->instance_count; i++)
        expect(m, m->instances[i].most_at_once == 1);
}

static void
thaw(void *mesh, uint64_t node)
{
    trouble_hang(mesh, (uint32_t)node, false);
}

static void
a_late_or_lost_bid_fails_no_request(struct mesh *m)
{
    uint64_t missed = 0;

    use_slots(m, 1);
    expect_a_burst_to_succeed(m);
    for (uint32_t late = 1; late < m->node_count; late++) {
        for (uint32_t node = 1; node <= late; node++) {
            trouble_hang(m, node, true);
            machines_at(machines.now_ns + 2 * BID_WAIT_MS * MS, thaw, m, node);
        }
        expect_a_burst_to_succeed(m);
        expect(m, node_counters(&m->nodes[0]).bids_missed > missed);
        missed = node_counters(&m->nodes[0]).bids_missed;
        mesh_run(m, SECOND);
    }
    expect(m, blames_nobody(m));
    node_kill(&m->nodes[1]);
    expect_a_burst_to_succeed(m);
    node_start(&m->nodes[1]);
    converge_within(m, 10 * SECOND);
}

static bool omits_end_of_wait;

void __real_hold_report(struct exchange *x, enum wait wait);
void __wrap_hold_report(struct exchange *x, enum wait wait);

void
__wrap_hold_report(struct exchange *x, enum wait wait)
{
    if (wait != WAIT_NONE || !omits_end_of_wait)
        __real_hold_report(x, wait);
}

/* Given  a node that responds to a request without reporting that its wait has ended
 * When   the bid of a free instance arrives during that response
 * Then   the caller's node does not try to move the request */
static void
a_response_ends_a_wait(struct mesh *m)
{
    struct instance *other;
    struct call *c;
    uint64_t asked;

    use_slots(m, 1);
    occupy(m);
    occupy(m);
    c = enqueue(m, &(struct ask){ POST, .how = "dribble:20" });
    other = &m->instances[load_at(&m->instances[0]).waiting];
    asked = node_counters(&m->nodes[0]).bids_asked;
    trouble_hang(m, other->machine->index, true);
    mesh_until(m, node_counters(&m->nodes[0]).bids_asked > asked);
    omits_end_of_wait = true;
    false_bid = "0 1 0 0 0 0 0";
    instance_release(&m->instances[1 - other->index]);
    mesh_run(m, 100 * MS);
    trouble_hang(m, other->machine->index, false);
    instance_release(other);
    mesh_until(m, m->calls_open == 0);
    omits_end_of_wait = false;
    false_bid = NULL;
    expect(m, has_succeeded(c));
}

/* The node at which a request waits dies, and the route's timeout expires before the retry. */
static void
a_failed_attempt_ends_a_wait(struct mesh *m)
{
    struct node *owner;
    struct call *c;

    use_slots(m, 1);
    occupy(m);
    occupy(m);
    expect(m, apply(&m->nodes[0], RULE("timeout: 1s, retries: { attempts: 2, retryOn: reset, "
                                       "backoff: 3600s }")) == 200);
    c = enqueue(m, &(struct ask){ .method = "GET" });
    mesh_run(m, 100 * MS);
    owner = &m->nodes[1 + load_at(&m->instances[1]).waiting];
    node_kill(owner);
    mesh_until(m, c->over);
    expect(m, c->status == 504);
    node_start(owner);
    converge_within(m, 10 * SECOND);
}

/* Without bids, the ordinary balancer sends some requests to an instance that stays busy. */
static void
a_wait_without_a_bid_moves(struct mesh *m)
{
    struct instance *busy;
    struct call *calls[8];

    use_slots(m, 1);
    whole_use_policy(m, "loadBalancer: { simple: LEAST_REQUEST }");
    busy = occupy(m);
    false_bid = "";
    for (size_t i = 0; i < GS_COUNT(calls); i++) {
        calls[i] = ask_start(m, &(struct ask){ POST, .how = "late:200" });
        mesh_run(m, 20 * MS);
    }
    expect(m, load_at(busy).waiting > 0);
    false_bid = NULL;
    mesh_run(m, 10 * SECOND);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, has_succeeded(calls[i]));
    instance_release(busy);
    mesh_until(m, m->calls_open == 0);
}

/* A bid shows the load of an instance, and whether it has seen a prompt. */
static void
a_denied_caller_gets_no_bid(struct mesh *m)
{
    struct node *n = &m->nodes[0];

    use_slots(m, 1);
    expect(m, apply(n, POLICY("rules: [{ to: [{ operation: { paths: [/open] } }] }]")) == 200);
    expect(m, get(m)->status == 403);
    expect(m, node_counters(n).bids_asked == 2 && node_counters(n).bids_missed == 0);
    expect(m, apply(n, POLICY("rules: [{ from: [{ source: { namespaces: [other] } }] }]")) == 200);
    expect(m, get(m)->status == 403);
    expect(m, node_counters(n).bids_asked == 4 && node_counters(n).bids_missed == 2);
}

static void
an_instance_that_denies_does_not_win(struct mesh *m)
{
    use_slots(m, 1);
    expect(m, apply(&m->nodes[0], POLICY("selector: { matchLabels: { version: v2 } }, "
                                         "action: DENY, rules: [{}]")) == 200);
    for (uint32_t i = 0; i < 10; i++)
        expect(m, has_succeeded(get(m)));
}

/* Given  a service that needs the token of an end user, and a limited node that calls it
 * Then   that node gets no bids, and the prompts of its denied calls leave no trace */
static void
a_limited_node_needs_more_than_a_claim(struct mesh *m)
{
    static char text[8 * PREFIX_BLOCK_BYTES];
    struct node *limited = &m->nodes[m->node_count - 1];
    struct ask chat = { "POST", "/v1/chat/completions", "400", .text = text, .node = limited };

    (void)snprintf(text, sizeof(text), "{\"prompt\":\"%0*d\"}", 4 * PREFIX_BLOCK_BYTES, 0);
    use_slots(m, 1);
    expect(m, ask(m, &chat)->status == 400);
    expect(m,
           node_counters(&m->nodes[0]).prompt_blocks + node_counters(&m->nodes[1]).prompt_blocks ==
               0);
    chat.how = "ok";
    expect(m, ask(m, &chat)->status == 200 && node_counters(limited).bids_missed == 0);
    expect(m,
           node_counters(&m->nodes[0]).prompt_blocks + node_counters(&m->nodes[1]).prompt_blocks ==
               4);

    expect(m,
           apply(&m->nodes[0],
                 POLICY("rules: [{ from: [{ source: { requestPrincipals: ['*'] } }] }]")) == 200);
    expect(m, ask(m, &chat)->status == 403 && node_counters(limited).bids_missed == 2);
    chat.node = &m->nodes[2];
    expect(m, ask(m, &chat)->status == 403 && node_counters(chat.node).bids_missed == 0);
}

const struct scenario_of_path bid_scenarios[] = {
    { "slots.a_false_bid_fails_no_request", a_false_bid_fails_no_request, .where = ONLY_THERE,
      .setup = { WHOLE, .instances = 3 } },
    { "slots.a_late_or_lost_bid_fails_no_request", a_late_or_lost_bid_fails_no_request,
      .where = ONLY_THERE, .setup = { WHOLE, .instances = 3 } },
    { "slots.a_denied_caller_gets_no_bid", a_denied_caller_gets_no_bid, .where = ONLY_THERE,
      .setup = { WHOLE, .identity = "mode: mesh" } },
    { "slots.a_limited_node_needs_more_than_a_claim", a_limited_node_needs_more_than_a_claim,
      .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 4, .limited = 1, .identity = "mode: mesh" } },
    { "slots.a_response_ends_a_wait", a_response_ends_a_wait, .where = ONLY_THERE,
      .setup = { WHOLE } },
    { "slots.a_failed_attempt_ends_a_wait", a_failed_attempt_ends_a_wait, .where = ONLY_THERE,
      .setup = { WHOLE } },
    { "slots.a_wait_without_a_bid_moves", a_wait_without_a_bid_moves, .where = ONLY_THERE,
      .setup = { WHOLE } },
    { "slots.an_instance_that_denies_does_not_win", an_instance_that_denies_does_not_win,
      .setup = { WHOLE } },
    { NULL },
};
