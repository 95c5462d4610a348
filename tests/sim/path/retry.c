/* retry.c - requests that must be retried, and requests that must not. */
#include <string.h>

#include "tests/sim/path/scenarios.h"

#define ANY "GET HEAD PUT DELETE OPTIONS"
#define GONE "close reset half_close"
#define KIB 1024u

static const struct row rows[] = {
    /* no response: retried if the method is idempotent */
    { ANY, GONE, 200, NULL, 2, .by = RETRY_RESET },
    { "POST PATCH", GONE, 503, "connection_terminated", 1 },
    /* no retry after the response has started */
    { "GET POST", "head_cut", 503, "connection_terminated", 1 },
    { "GET", "interim", 200, NULL, 2, .by = RETRY_RESET },
    { "POST", "interim", 503, "connection_terminated", 1 },
    { "GET POST", "junk chatty", 502, "http_protocol_error", 1 },
    { "GET POST", "body_cut body_reset chunked_cut", 200, NULL, 1, .cut = true },
    /* a response of the instance is final, whatever its status */
    { "GET POST", "200 204 304 404 429 500 502 503 504", 0, NULL, 1 },
    { "GET POST", "chunked until_close goodbye last", 200, NULL, 1 },
    { "GET HEAD", "reset", 204, NULL, 2, .by = RETRY_RESET, .then = "204" },
    { "GET HEAD", "reset", 304, NULL, 2, .by = RETRY_RESET, .then = "304" },
    /* bodies up to 64 KiB are kept for a retry */
    { "PUT", "close", 200, NULL, 2, 1, .by = RETRY_RESET },
    { "PUT", "close", 200, NULL, 2, 64 * KIB, .by = RETRY_RESET },
    { "PUT", "close", 503, "connection_terminated", 1, 64 * KIB + 1 },
    { "PUT", "close", 503, "connection_terminated", 1, 300 * KIB },
    { NULL },
};

#define HURRIED .timeouts = { .response_ms = 800 }

static const struct row late_rows[] = {
    { ANY, "hang", 200, NULL, 2, .by = RETRY_TIMEOUT },
    { "POST PATCH", "hang", 504, "http_response_timeout", 1 },
    { "GET POST", "dribble:12", 200, NULL, 1 }, /* the timeout ends with the response headers */
    { "GET POST", "late:700", 200, NULL, 1 },
    { "POST", "head_hang", 504, "http_response_timeout", 1 },
    { NULL },
};

static uint64_t
retries_by(const struct mesh *m, enum retry_cause cause)
{
    return node_counters(&m->nodes[0]).retries[cause];
}

/* From a local instance, a part of the head has arrived, so there is no retry. Another node
 * forwards nothing before the head is complete, so there the request counts as one without a
 * response. */
static void
a_head_that_stops(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .how = "head_hang" });

    expect(m, c->status == (m->setup.place == HERE ? 504 : 200));
    expect(m, c->arrived == (m->setup.place == HERE ? 1 : 2));
}

/* ---- bodies ---- */

static void
bodies_in_chunks(struct mesh *m)
{
    static const uint64_t lengths[] = { 0, 1, 65535, 65536, 65537, 300000 };

    for (size_t i = 0; i < GS_COUNT(lengths); i++) {
        uint64_t large = node_counters(&m->nodes[0]).retries_too_large;
        bool again = lengths[i] <= 64 * KIB;
        struct call *c = ask(
            m,
            &(struct ask){ .method = "PUT", .how = "close", .body = lengths[i], .chunked = true });

        expect(m, c->status == (again ? 200 : 503));
        expect(m, c->arrived == (again ? 2 : 1));
        expect(m, node_counters(&m->nodes[0]).retries_too_large == large + !again);
    }
}

/* The first one resets after half of the body; the other one gets all of it. */
static void
a_body_that_is_still_coming(struct mesh *m)
{
    struct call *c = ask(
        m, &(struct ask){ .method = "PUT", .how = "early_reset", .body = 40000, .pauses_ms = 100 });

    expect(m, c->status == 200);
    expect(m, c->arrived == 2);
    expect(m, !c->arrivals[0].complete && c->arrivals[1].complete);
}

static void
expect_continue(struct mesh *m)
{
    struct ask put = { .method = "PUT", .body = 5, .expects = true };
    struct ask post = { .method = "POST", .body = 5, .expects = true };

    expect(m, ask(m, &put)->status == 200);
    /* the client has not sent any part of the body yet */
    put.how = post.how = "early_reset";
    expect(m, ask(m, &put)->status == 200);
    expect(m, ask(m, &post)->status == 503);
    /* 100-continue changes nothing */
    put.how = post.how = "reset";
    expect(m, ask(m, &put)->status == 200);
    expect(m, ask(m, &post)->arrived == 1);
    instance_listen(&m->instances[0], false);
    put.how = post.how = NULL;
    for (int i = 0; i < 6; i++)
        expect(m, ask(m, i % 2 ? &put : &post)->status == 200);
}

/* ---- no connection ---- */

static void
always_get(struct mesh *m, struct ask *a)
{
    (void)m;
    a->method = "GET";
}

/* Any method is retried. With a local instance, the body may have any length, because none of it
 * was sent. To another node, the body is sent before that node has connected to the instance. */
static void
a_refused_connection(struct mesh *m)
{
    bool here = m->setup.place == HERE;
    uint64_t most = (here ? 200 : 64) * KIB;
    struct call *c;

    instance_listen(&m->instances[0], false);
    for (int i = 0; i < 40; i++) {
        c = ask(m,
                &(struct ask){ .method = i % 2 ? "POST" : "GET", .body = i % 4 == 1 ? most : 0 });
        expect(m, c->status == 200 && c->arrived == 1);
    }
    expect(m, retries_by(m, here ? RETRY_CONNECT : RETRY_REFUSED) > 0);
    instance_listen(&m->instances[1], false);
    c = ask(m, &(struct ask){ .method = "POST", .body = 3 });
    expect(m, c->status == 503 && strstr(c->proxy_status, "error=connection_refused"));
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_RETRIES_USED] == 1);
    expect(m, !here || strstr(c->proxy_status, "UF,URX"));
    expect(m, here ? strstr(c->proxy_status, "attempt 2/3") != NULL
                   : strstr(c->proxy_status, "attempt") == NULL);
}

/* An instance is killed and restarted while requests are in flight: no GET fails. */
static void
it_dies_and_returns(struct mesh *m)
{
    struct load l = { m, always_get, 3000, 10 * MS };

    calls_start(&l, 8);
    for (int i = 0; i < 4; i++) {
        mesh_run(m, 300 * MS);
        instance_listen(&m->instances[1], i % 2);
    }
    calls_wait(&l);
    GS_LIST_EACH(n, &m->calls)
        expect(m, GS_LIST_ENTRY(n, struct call, link)->status == 200);
    expect(m, m->instances[1].asked > 100);
}

/* If one event ends many requests, it counts as one failure: the instance is soon used again. */
static void
many_end_at_once(struct mesh *m)
{
    struct instance *a = &m->instances[0];

    for (int i = 0; i < 60; i++)
        (void)ask_start(m, &(struct ask){ .how = "hold" });
    mesh_run(m, 100 * MS);
    expect(m, a->held > 10);
    instance_listen(a, false);
    instance_listen(a, true);
    mesh_until(m, m->calls_open == m->instances[1].held);
    instance_release(&m->instances[1]);
    mesh_run(m, 10 * SECOND);
    a->asked = 0;
    expect(m, count_of(m, 100, 200) == 100);
    expect(m, a->asked > 30);
}

/* The first two connects get no response. */
static void
the_last_endpoint_survives_lost_packets(struct mesh *m)
{
    struct machine *far = m->instances[0].machine;
    struct call *c;

    instance_listen(&m->instances[0], false);
    far->silent = true;
    c = ask_start(m, &(struct ask){ .method = "POST", .body = 2000 });
    mesh_run(m, m->setup.timeouts.connect_ms * MS * 3 / 2);
    instance_listen(&m->instances[0], true);
    mesh_until(m, c->over);
    expect(m, c->status == 200 && c->arrived == 1);
    instance_listen(&m->instances[0], false);
    mesh_run(m, SECOND);
    c = ask(m, &(struct ask){ .method = "POST" });
    expect(m, c->status == 503 && strstr(c->proxy_status, "connection_timeout"));
}

/* An address that drops SYNs. */
static void
a_black_hole(struct mesh *m)
{
    uint32_t waited = 0;
    uint64_t met;

    instance_listen(&m->instances[0], false);
    m->instances[0].machine->silent = true;
    for (int i = 0; i < 12; i++) {
        struct call *c = ask(m, &(struct ask){ .method = i % 2 ? "POST" : "GET" });

        expect(m, c->status == 200);
        waited += c->over_ns - c->asked_ns >= m->setup.timeouts.connect_ms * MS;
    }
    met = retries_by(m, m->setup.place == HERE ? RETRY_CONNECT : RETRY_REFUSED);
    expect(m, met == waited);
    expect(m, waited <= 2); /* after the failure, the other one is preferred */
}

/* Its kernel accepts connections and data, but the process does not respond. */
static void
a_stopped_instance(struct mesh *m)
{
    uint32_t slow = 0;

    instance_mood(&m->instances[0], "hang");
    for (int i = 0; i < 12; i++) {
        struct call *c = get(m);

        expect(m, c->status == 200);
        slow += c->over_ns - c->asked_ns >= 800 * MS;
    }
    expect(m, retries_by(m, RETRY_TIMEOUT) == slow);
    expect(m, slow <= 2);
}

/* ---- kept connections that were closed meanwhile ---- */

static void
mostly_posts(struct mesh *m, struct ask *a)
{
    a->method = gs_rng_below(&m->rng, 3) == 0 ? "GET" : "POST";
    a->body = 100;
}

static void
close_some(void *subject, uint64_t left)
{
    struct mesh *m = subject;

    instance_close_idle(&m->instances[left % 2], &m->rng);
    if (left > 0)
        machines_at(machines.now_ns + gs_rng_next(&m->rng) % (200 * 1000), close_some, m, left - 1);
}

/* Instances close idle connections all the time, often while the next request is in transit. No GET
 * fails, and no request is executed twice. A POST fails only if it had reached the instance's
 * socket: that looks like a crash after its execution. How often this happens is a matter of
 * chance, so the instances count it. */
static void
stale_connections(struct mesh *m)
{
    struct load l = { m, mostly_posts, 4000, 300 * 1000 };
    uint64_t stale = 0;
    uint32_t lost = 0;

    calls_start(&l, 8);
    close_some(m, 2000);
    calls_wait(&l);
    GS_LIST_EACH(n, &m->calls) {
        const struct call *c = GS_LIST_ENTRY(n, struct call, link);

        lost += c->status != 200;
        expect(m, c->status == 200 || strcmp(c->method, "POST") == 0);
    }
    for (uint32_t i = 0; i < m->node_count; i++)
        stale += node_counters(&m->nodes[i]).stale;
    expect(m, lost <= m->instances[0].discarded + m->instances[1].discarded);
    expect(m, stale > 100); /* otherwise the scenario has tested little */
}

/* The first close does not count as a failure, because the connection was probably stale. The
 * second consecutive one does. */
static void
one_stale_connection_is_nobodys_fault(struct mesh *m)
{
    struct node *n = &m->nodes[0];

    for (int i = 0; i < 3; i++) {
        ask_until(m, m->instances[0].asked > 0 && m->instances[1].asked > 0);
        expect(m, ask(m, &(struct ask){ .how = "reset" })->status == 200);
        expect(m, !node_ejects(n, &m->instances[0]) && !node_ejects(n, &m->instances[1]));
        m->instances[0].asked = m->instances[1].asked = 0;
    }
    ask_until(m, m->instances[0].asked > 0 && m->instances[1].asked > 0);
    expect(m, ask(m, &(struct ask){ .how = "reset", .then = "reset" })->status == 503);
    expect(m, node_ejects(n, &m->instances[0]) != node_ejects(n, &m->instances[1]));
}

/* ---- how often ---- */

static void
always_reset(struct mesh *m, struct ask *a)
{
    (void)m;
    a->how = a->then = "reset";
}

/* Retries add at most a fifth to the requests, plus the floor. */
static void
failures_are_not_multiplied(struct mesh *m)
{
    struct load l = { m, always_reset, 3000, MS };
    uint64_t began_ns = machines.now_ns;
    uint64_t arrived = 0, retried, took_s;
    struct stat_sum sum;

    calls_start(&l, 8);
    calls_wait(&l);
    GS_LIST_EACH(n, &m->calls)
        arrived += GS_LIST_ENTRY(n, struct call, link)->arrived;
    sum = node_stat(&m->nodes[0]);
    retried = retries_in(&sum);
    took_s = (machines.now_ns - began_ns) / SECOND + 1;
    expect(m, sum.requests == 3000);
    expect(m, arrived == 3000 + retried);
    expect(m, retried <= 3000 / 5 + 100 + 10 * took_s);
    expect(m, retried >= 3000 / 5 * 8 / 10);
    expect(m, sum.retries_denied > 0);
}

/* All four instances refuse the connection. After resets, the limit on lost ones would apply. */
static void
three_attempts_at_the_most(struct mesh *m)
{
    GS_EACH(struct instance, i, m->instances, m->instance_count)
        instance_listen(i, false);
    for (int i = 0; i < 5; i++) {
        struct call *c = get(m);

        expect(m, c->status == 503 &&
                      retries_by(m, RETRY_CONNECT) + retries_by(m, RETRY_REFUSED) == 2 * (i + 1u));
        expect(m, m->setup.place == THERE || strstr(c->proxy_status, "UF,URX"));
        expect(m, m->setup.place == THERE || strstr(c->proxy_status, "attempt 3/3"));
    }
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_RETRIES_USED] == 5);
}

/* ---- while it waits ---- */

#define HELD 60

struct held { /* requests without a response yet; every third one is a POST */
    struct call *calls[HELD];
    uint32_t gets, posts; /* at the first instance */
};

static void
hold_many(struct mesh *m, struct held *h)
{
    *h = (struct held){ .gets = 0 };
    for (int i = 0; i < HELD; i++) {
        h->calls[i] = ask_start(
            m, &(struct ask){ .method = i % 3 ? "GET" : "POST", .how = "hold", .then = "hold" });
        mesh_run(m, MS);
    }
    for (int i = 0; i < HELD; i++) {
        expect(m, h->calls[i]->arrived == 1);
        if (h->calls[i]->arrivals[0].at == &m->instances[0]) {
            h->gets += i % 3 != 0;
            h->posts += i % 3 == 0;
        }
    }
    expect(m, h->gets > 0 && h->posts > 0);
}

static void
expect_moved(struct mesh *m, const struct held *h, unsigned status_of_posts)
{
    for (uint32_t i = 0; i < m->instance_count; i++)
        instance_release(&m->instances[i]);
    mesh_until(m, m->calls_open == 0);
    for (int i = 0; i < HELD; i++) {
        const struct call *c = h->calls[i];
        bool was_at_first = c->arrivals[0].at == &m->instances[0];

        expect(m, c->arrived == (was_at_first && i % 3 ? 2 : 1));
        expect(m, c->status == (was_at_first && i % 3 == 0 ? status_of_posts : 200));
    }
}

/* The instance finishes its calls, whatever is reported about it or its node. */
static void
a_report_moves_no_sent_call(struct mesh *m)
{
    static const enum endpoint_tier tiers[] = { TIER_DRAINING, TIER_UNHEALTHY, TIER_PENDING,
                                                TIER_LOST };
    struct held h;

    hold_many(m, &h);
    for (size_t i = 0; i < GS_COUNT(tiers) - (m->setup.place != THERE); i++) {
        m->instances[0].tier = tiers[i];
        mesh_publish(m);
        mesh_run(m, 100 * MS);
    }
    for (uint32_t i = 0; i < m->instance_count; i++)
        instance_release(&m->instances[i]);
    mesh_until(m, m->calls_open == 0);
    expect(m, GS_ALL(i, HELD, h.calls[i]->arrived == 1 && h.calls[i]->status == 200));
}

static void
its_node_dies(struct mesh *m)
{
    struct held h;

    hold_many(m, &h);
    node_kill(&m->nodes[1]);
    mesh_run(m, 100 * MS);
    expect_moved(m, &h, 503);
}

/* A retry stays in the version that the rule has chosen, even if the rule has changed since. */
static void
it_stays_in_its_version(struct mesh *m)
{
    struct call *calls[40];
    uint32_t moved = 0;

    m->weights[0] = m->weights[1] = 50;
    mesh_publish(m);
    mesh_run(m, MS);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &(struct ask){ .how = "hold" });
    mesh_run(m, 10 * MS);
    m->weights[0] = 0;
    mesh_publish(m);
    mesh_run(m, 10 * MS);
    instance_listen(&m->instances[0], false); /* it and the next instance are of version 1 */
    mesh_run(m, 10 * MS);
    for (size_t i = 0; i < GS_COUNT(calls); i++) {
        moved += calls[i]->arrived == 2;
        expect(m, calls[i]->arrived == 1 || calls[i]->arrivals[1].at == &m->instances[1]);
    }
    expect(m, moved > 0);
}

/* A request that the first instance has reset, and that waits at the second one. */
static struct call *
in_the_middle_of_a_retry(struct mesh *m, uint64_t leaves_ms)
{
    struct call *c = ask_start(m, &(struct ask){ .method = "PUT",
                                                 .how = "reset",
                                                 .then = "hold",
                                                 .body = 1000,
                                                 .leaves_ms = leaves_ms });

    mesh_until(m, c->arrived == 2 && c->arrivals[1].complete);
    return c;
}

static void
a_client_that_leaves(struct mesh *m)
{
    struct call *c = in_the_middle_of_a_retry(m, 200);

    mesh_until(m, c->over && node_counters(&m->nodes[0]).exchanges_open == 0);
    expect(m, c->arrived == 2);
    expect(m, get(m)->status == 200);
}

static void
the_node_stops(struct mesh *m)
{
    struct call *c = in_the_middle_of_a_retry(m, 0);

    node_drain(&m->nodes[0]);
    mesh_run(m, 400 * MS);
    expect(m, !c->over && !m->nodes[0].drained);
    instance_release(c->arrivals[1].at);
    mesh_until(m, c->over && m->nodes[0].drained);
    expect(m, c->status == 200);
}

/* The newest snapshot has only the instance that failed, only the current one, or neither. */
static void
the_catalog_changes(struct mesh *m)
{
    for (int left = 0; left < 3; left++) {
        struct call *c = in_the_middle_of_a_retry(m, 0);

        c->arrivals[0].at->listed = left == 0;
        c->arrivals[1].at->listed = left == 1;
        mesh_publish(m);
        mesh_run(m, 300 * MS);
        instance_release(c->arrivals[1].at);
        mesh_until(m, c->over);
        expect(m, c->status == 200);
        m->instances[0].listed = m->instances[1].listed = true;
        mesh_publish(m);
        mesh_run(m, 300 * MS);
    }
}

const struct scenario_of_path retry_scenarios[] = {
    { "retry.rows", NULL, rows, .setup = { NO_EJECTION } },
    { "retry.late_rows", NULL, late_rows, .setup = { HURRIED, NO_EJECTION } },
    { "retry.a_head_that_stops", a_head_that_stops, .setup = { HURRIED, NO_EJECTION } },
    { "retry.bodies_in_chunks", bodies_in_chunks, .setup = { NO_EJECTION } },
    { "retry.a_body_that_is_still_coming", a_body_that_is_still_coming },
    { "retry.expect_continue", expect_continue, .setup = { NO_EJECTION } },
    { "retry.a_refused_connection", a_refused_connection, .setup = { NO_EJECTION } },
    { "retry.it_dies_and_returns", it_dies_and_returns },
    { "retry.many_end_at_once", many_end_at_once, .setup = { NO_EJECTION } },
    { "retry.the_last_endpoint_survives_lost_packets", the_last_endpoint_survives_lost_packets,
      .setup = { .instances = 1 } },
    { "retry.a_black_hole", a_black_hole },
    { "retry.a_stopped_instance", a_stopped_instance, .setup = { HURRIED } },
    { "retry.stale_connections", stale_connections, .setup = { NO_EJECTION } },
    { "retry.one_stale_connection_is_nobodys_fault", one_stale_connection_is_nobodys_fault,
      .setup = { .outliers = { .errors_5xx = 1,
                               .interval_ms = 10000,
                               .base_ms = 30000,
                               .max_percent = 30 } } },
    { "retry.failures_are_not_multiplied", failures_are_not_multiplied,
      .setup = { NO_EJECTION, UNPROTECTED } },
    { "retry.three_attempts_at_the_most", three_attempts_at_the_most,
      .setup = { .instances = 4, NO_EJECTION } },
    { "retry.a_report_moves_no_sent_call", a_report_moves_no_sent_call },
    { "retry.it_stays_in_its_version", it_stays_in_its_version, .setup = { .instances = 4 } },
    { "retry.its_node_dies", its_node_dies, .where = ONLY_THERE },
    { "retry.a_client_that_leaves", a_client_that_leaves, .setup = { NO_EJECTION } },
    { "retry.the_node_stops", the_node_stops, .setup = { NO_EJECTION } },
    { "retry.the_catalog_changes", the_catalog_changes, .setup = { NO_EJECTION } },
    { NULL },
};
