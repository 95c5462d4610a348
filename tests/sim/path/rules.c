/* rules.c - what a rule says about a request, besides its destination: retries and timeouts. */
#include <stdio.h>
#include <string.h>

#include <gossamer/limits/io.h>

#include "tests/sim/path/scenarios.h"

#define ANY_FAILURE (RETRY_ON_CONNECT | RETRY_ON_REFUSED | RETRY_ON_RESET)
#define STATUS(n) [(n) / 64] = UINT64_C(1) << (n) % 64

/* retryOn: reset,503,429 */
static const struct retry_policy some = {
    .count = 3,
    .on = { .failures = ANY_FAILURE, .statuses = { STATUS(503), STATUS(429) } },
    .backoff_ms = 25,
};
static const struct retry_policy none;
static const struct retry_policy hurried = {
    .count = 2,
    .on = { .failures = ANY_FAILURE },
    .attempt_ms = 300,
    .backoff_ms = 25,
};

static const struct retry_policy patient = { .count = 1,
                                             .on = { .failures = ANY_FAILURE },
                                             .attempt_ms = 20000 };

#define KIB 1024u

static const struct row rows[] = {
    /* any method; also after a part of the response head, or after a 1xx response */
    { "GET POST", "503 429", 200, NULL, 2, .by = RETRY_STATUS },
    { "GET POST", "close reset head_cut interim", 200, NULL, 2, .by = RETRY_RESET },
    { "GET POST", "200 404 500 504", 0, NULL, 1 },
    { "POST", "503", 200, NULL, 2, 64 * KIB, .by = RETRY_STATUS },
    { "POST", "503", 200, NULL, 2, 900 * KIB, .by = RETRY_STATUS },
    { NULL },
};

static const struct row rows_of_none[] = {
    { "GET POST", "close reset", 503, "connection_terminated", 1 },
    { "GET POST", "503", 0, NULL, 1 },
    { NULL },
};

/* The first attempt and three retries. If no other endpoint is left, the same ones are used again.
 * Then the client gets the last response. */
static void
all_retries_are_used(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .how = "503", .then = "503" });

    expect(m, c->status == 503 && !c->proxy_status[0]);
    expect(m, c->arrived == 4);
    expect(m, c->arrivals[0].at != c->arrivals[1].at);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_RETRIES_USED] == 1);
}

/* Envoy's limits: random up to 1, 3 and 7 times the base. */
static void
retries_wait(struct mesh *m)
{
    static const uint64_t most_ms[] = { 25, 75, 175 };
    uint64_t waited_ns[3] = { 0 };

    for (int i = 0; i < 30; i++) {
        struct call *c = ask(m, &(struct ask){ .how = "503", .then = "503" });

        for (int k = 0; k < 3 && c->arrived == 4; k++) {
            uint64_t ns = c->arrivals[k + 1].at_ns - c->arrivals[k].at_ns;

            expect(m, ns <= (most_ms[k] + 2 * LOOP_TICK_MS) * MS);
            waited_ns[k] += ns;
        }
    }
    expect(m, waited_ns[0] < waited_ns[1] && waited_ns[1] < waited_ns[2]);
}

/* While it waits for the next attempt, the client leaves, or the node stops. */
static void
it_ends_in_a_pause(struct mesh *m)
{
    for (int i = 0; i < 20; i++) {
        (void)ask_start(m, &(struct ask){ .method = "POST",
                                          .how = "503",
                                          .then = "503",
                                          .body = 2000,
                                          .leaves_ms = (uint64_t)i * 5 + 1 });
    }
    mesh_run(m, 500 * MS);
    expect(m, node_counters(&m->nodes[0]).exchanges_open == 0);
    (void)ask_start(m, &(struct ask){ .how = "503", .then = "503" });
    mesh_run(m, 20 * MS);
    node_drain(&m->nodes[0]);
    mesh_until(m, m->nodes[0].drained);
}

static void
each_attempt_has_its_time(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .method = "POST", .how = "hang" });
    uint64_t took_ms;

    expect(m, c->status == 200 && c->arrived == 2);
    took_ms = (c->over_ns - c->asked_ns) / MS;
    expect(m, took_ms >= 300 && took_ms < 400);
    c = ask(m, &(struct ask){ .how = "hang", .then = "hang" });
    expect(m, c->status == 504 && c->arrived == 3);
    expect(m, strstr(c->proxy_status, "UT,URX"));
    /* the limit ends with the response headers */
    expect(m, ask(m, &(struct ask){ .how = "dribble:12" })->arrived == 1);
}

/* The timeout of the rule covers all attempts. */
static void
all_attempts_have_one_time(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .how = "hang", .then = "hang" });
    uint64_t took_ms = (c->over_ns - c->asked_ns) / MS;

    expect(m, c->status == 504 && c->arrived == 2);
    expect(m, took_ms >= 500 && took_ms < 530);
}

/* Both timeouts are shorter than the upload. They start when it ends. */
static void
an_upload_is_no_part_of_the_timeouts(struct mesh *m)
{
    struct ask a = {
        .method = "POST", .how = "late:200", .body = 8, .pauses_ms = 700, .trickles = true
    };
    struct call *c = ask(m, &a);

    expect(m, c->status == 200 && c->arrived == 1);
    a.how = a.then = "hang";
    c = ask(m, &a);
    expect(m, c->status == 504 && c->arrived == 2 && c->arrivals[0].complete);
}

static void
an_unread_upload_times_out(struct mesh *m)
{
    struct call *c;

    for (uint32_t i = 0; i < m->instance_count; i++)
        loop_freeze(m->instances[i].loop, true);
    c = ask(m, &(struct ask){ .method = "POST", .body = 8000 * KIB });
    expect(m, c->status == 504 || c->cut);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_RESPONSE_TIMEOUT] == 1);
    for (uint32_t i = 0; i < m->instance_count; i++)
        loop_freeze(m->instances[i].loop, false);
}

/* The client sends no body before a 100, so it is the instance that is late. */
static void
a_hint_is_no_continue(struct mesh *m)
{
    struct call *c = call_new(m, &(struct ask){ .method = "POST", .how = "hint", .body = 5 });
    struct line *l = line_open(m, &m->nodes[0]);
    uint64_t since_ns = machines.now_ns;
    char text[160];

    (void)snprintf(text, sizeof(text),
                   "POST / HTTP/1.1\r\nhost: tools\r\nx-call: %u\r\nexpect: 100-continue\r\n"
                   "content-length: 5\r\n\r\n",
                   (unsigned)c->id);
    line_say(l, text);
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 504 && l->over_ns < since_ns + 600 * MS);
    line_close(l);
}

static void
a_kept_body_is_no_part_of_the_attempts_time(struct mesh *m)
{
    struct call *c =
        ask(m, &(struct ask){
                   .method = "POST", .how = "close", .then = "slow_read:40", .body = 4000 * KIB });

    expect(m, c->status == 200 && c->arrived == 2 && c->over_ns - c->asked_ns > 600 * MS);
}

/* The second instance refuses the request at its head. The client has sent all of it, or half. */
static void
a_refused_body_is_not_queued(struct mesh *m)
{
    const struct gs_block_pool *memory = &m->nodes[0].loop->blocks;

    for (int half = 0; half < 2; half++) {
        struct call *c = ask_start(m, &(struct ask){ .method = "POST",
                                                     .how = half ? "impatient" : "close",
                                                     .then = "refuse:413",
                                                     .body = 8000 * KIB,
                                                     .pauses_ms = half ? 5000 : 0 });
        size_t most = 0;

        mesh_until(m, c->arrived == 2);
        while (!c->over && machines_step())
            most = memory->used_bytes > most ? memory->used_bytes : most;
        expect(m, c->status == 413 && !c->cut && most < 2000 * KIB);
        mesh_run(m, 2 * SECOND);
        expect(m, node_counters(&m->nodes[0]).exchanges_open == 0);
        expect(m, instance_conns(c->arrivals[1].at) == 0 && count_of(m, 10, 200) == 10);
    }
}

/* The memory limit is 8 MiB, so three of these bodies are kept. None of them makes memory tight. */
static void
kept_bodies_get_half_of_the_memory(struct mesh *m)
{
    const struct gs_block_pool *memory = &m->nodes[0].loop->blocks;
    struct call *calls[5];

    for (size_t i = 0; i < GS_COUNT(calls); i++) {
        calls[i] =
            ask_start(m, &(struct ask){ .method = "POST", .how = "hang", .body = 1000 * KIB });
        mesh_until(m, calls[i]->arrived == 1 && calls[i]->arrivals[0].complete);
        expect(m, memory->pressure == GS_PRESSURE_NONE);
    }
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, calls[i]->status == (i < 3 ? 200 : 504));
    expect(m, node_counters(&m->nodes[0]).retries_no_memory == 2);
    expect(m, node_counters(&m->nodes[0]).shed == 0);
}

/* The client's large heads need the memory. */
static void
kept_bodies_make_room(struct mesh *m)
{
    struct call *c =
        ask_start(m, &(struct ask){ .method = "POST", .how = "hang", .body = 900 * KIB });
    struct line *lines[70];
    static char text[40000];

    mesh_until(m, c->arrived == 1 && c->arrivals[0].complete);
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nx: %030000d", 0);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = line_open(m, &m->nodes[0]);
        line_say(lines[i], text);
        mesh_run(m, 10 * MS);
    }
    mesh_until(m, c->over);
    expect(m, c->status == 504 && node_counters(&m->nodes[0]).retries_no_memory == 1);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

static void
a_flood_prevents_no_retry(struct mesh *m)
{
    struct line *lines[160];
    static char text[40000];

    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nx: %030000d", 0);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = line_open(m, &m->nodes[0]);
        line_say(lines[i], text);
        mesh_run(m, 20 * MS);
        if (node_counters(&m->nodes[0]).shed > 0)
            expect(m, ask(m, &(struct ask){ .method = "POST", .how = "close", .body = 60 * KIB })
                              ->status == 200);
    }
    expect(m, node_counters(&m->nodes[0]).shed > 0);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

/* ---- faults and responses of the rule ---- */

static const struct route_actions aborted = { .abort_share = SHARE_ALL, .abort_status = 418 };
static const struct route_actions delayed = { .delay_share = SHARE_ALL, .delay_ms = 300 };
static const struct route_actions moved = { .status = 204 };

/* It never reaches an instance, and is not retried, whatever its status is. */
static void
an_abort_is_final(struct mesh *m)
{
    for (int i = 0; i < 3; i++) {
        struct call *c = ask(m, &(struct ask){ .method = "POST", .body = 200 * KIB });

        expect(m, c->status == 418 && c->arrived == 0);
        expect(m, strstr(c->proxy_status, "\"FI "));
    }
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_FAULT] == 3);
}

/* The body arrives in the meantime. The timeout of the rule begins afterwards. */
static void
a_delay_is_no_part_of_the_timeout(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .method = "POST", .body = 200 * KIB });

    expect(m, c->status == 200 && c->arrived == 1);
    expect(m, c->over_ns - c->asked_ns >= 300 * MS);
}

static void
it_ends_in_a_delay(struct mesh *m)
{
    struct call *c;

    for (int i = 0; i < 20; i++)
        (void)ask_start(
            m, &(struct ask){ .method = "POST", .body = 2000, .leaves_ms = (uint64_t)i * 20 + 1 });
    mesh_run(m, 500 * MS);
    expect(m, node_counters(&m->nodes[0]).exchanges_open == 0);
    c = ask_start(m, &(struct ask){ .method = "GET" });
    mesh_run(m, 100 * MS);
    mesh_publish(m); /* the rule is that of the former snapshot */
    mesh_until(m, c->over);
    expect(m, c->status == 200);
    (void)ask_start(m, &(struct ask){ .method = "GET" });
    mesh_run(m, 100 * MS);
    node_drain(&m->nodes[0]);
    mesh_until(m, m->nodes[0].drained);
}

static void
the_rule_responds(struct mesh *m)
{
    for (int i = 0; i < 3; i++) {
        struct call *c = ask(m, &(struct ask){ .method = "POST", .body = 200 * KIB });

        expect(m, c->status == 204 && c->arrived == 0 && !c->cut);
    }
    expect(m, node_stat(&m->nodes[0]).requests == 3);
}

/* ---- mirrors: instance a gets the requests, b the copies ---- */

static const struct route_mirror to_v2 = { .subset = 2, .share = SHARE_ALL };
static const struct route_mirror fifth_to_v2 = { .subset = 2, .share = SHARE_ALL / 5 };
static const struct route_actions mirrored = { .mirrors = &to_v2, .mirror_count = 1 };
static const struct route_actions sampled = { .mirrors = &fifth_to_v2, .mirror_count = 1 };
static const struct route_actions mirrored_late = {
    .mirrors = &to_v2, .mirror_count = 1, .delay_share = SHARE_ALL, .delay_ms = 50
};

static void
all_to_v1(struct mesh *m)
{
    m->weights[0] = 1;
    mesh_publish(m);
    mesh_run(m, MS);
}

/* The instance checks every byte of the body, and the trailers. */
static void
a_mirror_gets_one_whole_copy(struct mesh *m)
{
    static const uint64_t sizes[] = { 0, 10, 64 * KIB + 1, 900 * KIB };

    all_to_v1(m);
    for (size_t i = 0; i < 2 * GS_COUNT(sizes); i++) {
        struct call *c = ask(m, &(struct ask){ .method = "POST",
                                               .how = i < 4 ? "503" : "ok",
                                               .body = sizes[i / 2],
                                               .chunked = i % 2 });

        mesh_until(m, node_counters(&m->nodes[0]).mirrors_open == 0);
        expect(m, c->status == 200 && c->copied == 1);
        expect(m, c->copies[0].complete && c->copies[0].at == &m->instances[1]);
    }
}

static void
a_mirror_gets_its_share(struct mesh *m)
{
    all_to_v1(m);
    expect(m, count_of(m, 500, 200) == 500);
    expect(m, m->instances[1].asked > 60 && m->instances[1].asked < 140);
}

static void
a_bad_mirror_affects_no_client(struct mesh *m)
{
    static const char *const moods[] = { "503", "reset", "head_cut", "hang" };

    all_to_v1(m);
    for (size_t i = 0; i < GS_COUNT(moods); i++) {
        struct call *c;

        instance_mood(&m->instances[1], moods[i]);
        c = get(m);
        expect(m, c->status == 200 && c->over_ns - c->asked_ns < 20 * MS);
        mesh_until(m, c->copied > 0);
    }
    mesh_run(m, SECOND);
    expect(m, node_counters(&m->nodes[0]).mirrors_open == 1);
    mesh_until(m, node_counters(&m->nodes[0]).mirrors_open == 0); /* the rule's timeout */
    (void)get(m);
    node_drain(&m->nodes[0]);
    mesh_run(m, 2 * SECOND);
    expect(m, m->nodes[0].drained);
}

static void
a_slow_mirror_is_dropped(struct mesh *m)
{
    all_to_v1(m);
    loop_freeze(m->instances[1].loop, true);
    expect(m, ask(m, &(struct ask){ .method = "POST", .body = 6000 * KIB })->status == 200);
    expect(m, node_counters(&m->nodes[0]).mirrors_dropped == 1);
    loop_freeze(m->instances[1].loop, false);
}

const struct scenario_of_path rule_scenarios[] = {
    { "rule.rows", NULL, rows, .setup = { .retries = &some, NO_EJECTION } },
    { "rule.rows_without_retries", NULL, rows_of_none, .setup = { .retries = &none, NO_EJECTION } },
    { "rule.all_retries_are_used", all_retries_are_used,
      .setup = { .retries = &some, NO_EJECTION } },
    { "rule.retries_wait", retries_wait, .setup = { .retries = &some, NO_EJECTION } },
    { "rule.it_ends_in_a_pause", it_ends_in_a_pause, .setup = { .retries = &some, NO_EJECTION } },
    { "rule.each_attempt_has_its_time", each_attempt_has_its_time,
      .setup = { .instances = 3, .retries = &hurried, NO_EJECTION } },
    { "rule.all_attempts_have_one_time", all_attempts_have_one_time,
      .setup = { .retries = &hurried, .rule_timeout_ms = 500, NO_EJECTION } },
    { "rule.an_upload_is_no_part_of_the_timeouts", an_upload_is_no_part_of_the_timeouts,
      .setup = { .retries = &hurried, .rule_timeout_ms = 500, NO_EJECTION } },
    { "rule.an_unread_upload_times_out", an_unread_upload_times_out, .where = ONLY_THERE,
      .setup = { .rule_timeout_ms = 500 } },
    { "rule.a_hint_is_no_continue", a_hint_is_no_continue, .setup = { .rule_timeout_ms = 500 } },
    { "rule.a_kept_body_is_no_part_of_the_attempts_time",
      a_kept_body_is_no_part_of_the_attempts_time, .where = ONLY_HERE,
      .setup = { .retries = &hurried, NO_EJECTION } },
    { "rule.a_refused_body_is_not_queued", a_refused_body_is_not_queued,
      .setup = { .retries = &some, NO_EJECTION } },
    { "rule.kept_bodies_get_half_of_the_memory", kept_bodies_get_half_of_the_memory,
      .setup = { .retries = &patient,
                 .timeouts = { .buffer_mb = 8, .is_unprotected = true },
                 NO_EJECTION } },
    { "rule.kept_bodies_make_room", kept_bodies_make_room, .where = ONLY_HERE,
      .setup = { .retries = &patient, .timeouts.buffer_mb = 3, NO_EJECTION } },
    { "rule.a_flood_prevents_no_retry", a_flood_prevents_no_retry, .where = ONLY_HERE,
      .setup = { .retries = &patient, .timeouts.buffer_mb = 5, NO_EJECTION } },
    { "rule.an_abort_is_final", an_abort_is_final,
      .setup = { .retries = &some, .actions = &aborted } },
    { "rule.a_delay_is_no_part_of_the_timeout", a_delay_is_no_part_of_the_timeout,
      .setup = { .rule_timeout_ms = 200, .actions = &delayed } },
    { "rule.it_ends_in_a_delay", it_ends_in_a_delay, .setup = { .actions = &delayed } },
    { "mirror.one_whole_copy", a_mirror_gets_one_whole_copy,
      .setup = { .retries = &some, .actions = &mirrored } },
    { "mirror.after_a_delay", a_mirror_gets_one_whole_copy,
      .setup = { .retries = &some, .actions = &mirrored_late } },
    { "mirror.its_share", a_mirror_gets_its_share, .setup = { .actions = &sampled } },
    { "mirror.affects_no_client", a_bad_mirror_affects_no_client,
      .setup = { .rule_timeout_ms = 9000, .actions = &mirrored } },
    { "mirror.too_slow", a_slow_mirror_is_dropped, .where = ONLY_THERE,
      .setup = { .actions = &mirrored } },
    { "rule.the_rule_responds", the_rule_responds, .setup = { .actions = &moved } },
    { NULL },
};
