/* eject.c - failing instances are ejected for a while, and re-admitted. */
#include <string.h>

#include <gossamer/limits/requests.h>

#include "tests/sim/path/scenarios.h"

#define USUAL .errors_5xx = 5, .interval_ms = 10000, .max_percent = 30
#define SHORT .outliers = { USUAL, .base_ms = 700 }
#define LONG .outliers = { USUAL, .base_ms = 1800000 }

static struct instance *
nth(struct mesh *m, uint32_t index)
{
    return &m->instances[index];
}

static bool
is_out(const struct mesh *m, uint32_t index)
{
    return node_ejects(&m->nodes[0], &m->instances[index]);
}

static uint32_t
count_out(const struct mesh *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->instance_count; i++)
        count += is_out(m, i);
    return count;
}

static uint64_t
out_until_ms(const struct mesh *m, uint32_t index)
{
    return ejection_until_ms(
        atomic_load(&node_tracker(&m->nodes[0], &m->instances[index])->ejection));
}

static struct proxy_counters
counters(const struct mesh *m)
{
    return node_counters(&m->nodes[0]);
}

static void
eject_first(struct mesh *m)
{
    instance_mood(nth(m, 0), "503");
    ask_until(m, is_out(m, 0));
}

/* ---- out ---- */

static void
out_after_five_in_a_row(struct mesh *m)
{
    uint64_t until_ms;

    eject_first(m);
    until_ms = out_until_ms(m, 0) - nth(m, 0)->asked_ns / MS;
    expect(m, nth(m, 0)->asked == 5);
    expect(m, until_ms >= 30000 && until_ms <= 30001);
    expect(m, count_of(m, 100, 200) == 100 && nth(m, 0)->asked == 5);
    expect(m, !is_out(m, 1));
    expect(m, counters(m).ejections[1] == 1 && counters(m).ejections[0] == 0);
}

/* Both reset every request: the first one with five faults is ejected, and the other one stays. */
static void
resets_count(struct mesh *m)
{
    instance_mood(nth(m, 0), "reset");
    instance_mood(nth(m, 1), "reset");
    for (int i = 0; i < 20 && count_out(m) == 0; i++)
        expect(m, ask(m, &(struct ask){ .method = "POST", .body = 1 })->status == 503);
    expect(m, count_out(m) == 1);
    expect(m, nth(m, is_out(m, 0) ? 0 : 1)->asked == 5);
    expect(m, counters(m).ejections[2] == 1);
}

static void
a_good_one_ends_the_row(struct mesh *m)
{
    struct instance *a = nth(m, 0);

    for (int i = 0; i < 5; i++) {
        a->asked = 0;
        instance_mood(a, "503");
        ask_until(m, a->asked == 4);
        instance_mood(a, "ok");
        ask_until(m, a->asked == 5);
    }
    expect(m, count_out(m) == 0);
}

static void
what_the_client_did_wrong(struct mesh *m)
{
    static const char *const moods[] = { "400", "404", "409", "429", "499" };

    for (size_t i = 0; i < GS_COUNT(moods); i++) {
        instance_mood(nth(m, 0), moods[i]);
        instance_mood(nth(m, 1), moods[i]);
        expect(m, count_of(m, 60, (unsigned)deed_parse(moods[i]).number) == 60);
    }
    expect(m, count_out(m) == 0 && counters(m).ejections_held == 0);
}

static void
it_takes_no_connections(struct mesh *m)
{
    enum retry_cause by = m->setup.place == HERE ? RETRY_CONNECT : RETRY_REFUSED;

    m->setup.outliers.errors_5xx = 1;
    instance_listen(nth(m, 0), false);
    ask_until(m, is_out(m, 0));
    expect(m, counters(m).retries[by] == 1 && counters(m).ejections[2] == 1);
    expect(m, count_of(m, 50, 200) == 50 && counters(m).retries[by] == 1);
}

/* ---- how many ---- */

/* All fail: at least one is ejected, but no more than the limit allows, and never all. */
static void
never_more_than_the_limit(struct mesh *m)
{
    static const struct {
        uint32_t instances, percent, most;
    } limits[] = { { 1, 100, 0 }, { 2, 100, 1 }, { 2, 10, 1 }, { 3, 30, 1 },
                   { 4, 50, 2 },  { 4, 100, 3 }, { 10, 30, 3 } };

    for (size_t i = 0; i < GS_COUNT(limits); i++) {
        m->setup.outliers.max_percent = limits[i].percent;
        for (uint32_t k = 0; k < m->instance_count; k++) {
            nth(m, k)->listed = k < limits[i].instances;
            instance_mood(nth(m, k), "503");
        }
        mesh_publish(m);
        expect(m, count_of(m, 40 * limits[i].instances, 503) == 40 * limits[i].instances);
        for (uint32_t k = 0, out = 0; k < limits[i].instances; k++) {
            out += is_out(m, k);
            expect(m, out <= limits[i].most);
            expect(m, k + 1 < limits[i].instances || out == limits[i].most);
        }
        for (uint32_t k = 0; k < m->instance_count; k++)
            nth(m, k)->listed = false; /* frees their trackers */
        mesh_publish(m);
        mesh_run(m, 2 * SECOND);
    }
}

static void
with_too_few_left_nobody_is_left_out(struct mesh *m)
{
    uint32_t asked;

    m->setup.outliers.max_percent = 100;
    m->setup.outliers.min_health_percent = 60;
    instance_mood(nth(m, 0), "503");
    instance_mood(nth(m, 1), "503");
    ask_until(m, is_out(m, 0) && is_out(m, 1));
    expect(m, !is_out(m, 2) && !is_out(m, 3));
    asked = nth(m, 0)->asked + nth(m, 1)->asked;
    ask_until(m, nth(m, 0)->asked + nth(m, 1)->asked > asked + 20);
    expect(m, counters(m).panics > 0);
}

/* ---- the way back ---- */

static void
ordinary(struct mesh *m, struct ask *a)
{
    (void)m;
    a->method = "GET";
}

static uint32_t
count_bad(const struct mesh *m)
{
    uint32_t bad = 0;

    GS_LIST_EACH(n, &m->calls)
        bad += GS_LIST_ENTRY(n, struct call, link)->status != 200;
    return bad;
}

/* There is no trial before the ejection time is over, and only one at a time. A response re-admits
 * the instance. */
static void
exactly_one_request_tries_it(struct mesh *m)
{
    struct load l = { m, ordinary, 3000, 6 * MS };
    uint64_t out_ms, bad;
    uint32_t asked;

    eject_first(m);
    out_ms = out_until_ms(m, 0);
    asked = nth(m, 0)->asked;
    bad = count_bad(m);
    instance_mood(nth(m, 0), "hold");
    m->setup.outliers.base_ms = 1800000; /* so that there is no second trial in this time */
    calls_start(&l, 6);
    mesh_until(m, nth(m, 0)->held == 1);
    expect(m, nth(m, 0)->asked_ns / MS >= out_ms);
    mesh_run(m, SECOND / 4);
    expect(m, nth(m, 0)->asked == asked + 1 && counters(m).trials == 1 && is_out(m, 0));
    instance_mood(nth(m, 0), "ok");
    instance_release(nth(m, 0));
    calls_wait(&l);
    expect(m, !is_out(m, 0) && counters(m).readmissions == 1);
    expect(m, count_bad(m) == bad);
}

static void
a_trial_without_an_answer_lets_another_try(struct mesh *m)
{
    struct load l = { m, ordinary, 3000, 6 * MS };
    uint64_t out_ms;

    eject_first(m);
    out_ms = out_until_ms(m, 0);
    instance_mood(nth(m, 0), "hold");
    calls_start(&l, 6);
    mesh_until(m, nth(m, 0)->held == 2);
    expect(m, nth(m, 0)->asked_ns / MS >= out_ms + 700);
    instance_mood(nth(m, 0), "ok");
    instance_release(nth(m, 0));
    calls_wait(&l);
    expect(m, !is_out(m, 0) && counters(m).readmissions == 1);
}

static void
who_is_back_is_used_as_before(struct mesh *m)
{
    for (int i = 0; i < 3; i++) {
        uint32_t asked;

        eject_first(m);
        instance_mood(nth(m, 0), "ok");
        mesh_run(m, 5 * SECOND);
        asked = nth(m, 0)->asked;
        ask_until(m, nth(m, 0)->asked > asked + 10);
        expect(m, !is_out(m, 0));
    }
}

static void
a_trial_that_fails_puts_it_out_for_longer(struct mesh *m)
{
    uint64_t before_ns = 0;

    m->setup.outliers.interval_ms = 3600000;
    eject_first(m);
    for (uint64_t times = 2; times < 6; times++) {
        uint32_t asked = nth(m, 0)->asked;

        while (nth(m, 0)->asked == asked) {
            mesh_run(m, 10 * MS);
            (void)get(m);
        }
        expect(m, before_ns == 0 || nth(m, 0)->asked_ns - before_ns >= (times - 1) * 700 * MS);
        expect(m, nth(m, 0)->asked == asked + 1);
        before_ns = nth(m, 0)->asked_ns;
    }
}

static void
a_client_that_leaves_decides_nothing(struct mesh *m)
{
    eject_first(m);
    instance_mood(nth(m, 0), "hold");
    mesh_run(m, SECOND);
    for (int i = 0; i < 40 && nth(m, 0)->held == 0; i++)
        (void)ask(m, &(struct ask){ .leaves_ms = 20 });
    expect(m, nth(m, 0)->held == 1 && is_out(m, 0));
    instance_mood(nth(m, 0), "ok");
    ask_until(m, !is_out(m, 0));
}

/* ---- when the others fail, too ---- */

/* A request that the second one refuses is retried at the first one. Its response re-admits it. */
static void
when_the_others_fail_it_is_tried_early(struct mesh *m)
{
    eject_first(m);
    instance_mood(nth(m, 0), "ok");
    instance_listen(nth(m, 1), false);
    expect(m, count_of(m, 50, 200) == 50);
    expect(m, !is_out(m, 0));
}

static void
when_the_others_answer_badly_they_change_places(struct mesh *m)
{
    uint32_t bad = 0;

    eject_first(m);
    instance_mood(nth(m, 0), "ok");
    instance_mood(nth(m, 1), "503");
    for (int i = 0; i < 400 && !(is_out(m, 1) && !is_out(m, 0)); i++)
        bad += get(m)->status == 503;
    expect(m, bad == 6); /* five until the ejection, and one more */
    expect(m, count_of(m, 10, 200) == 10);
}

static void
when_all_fail_it_gets_little(struct mesh *m)
{
    uint64_t out_ms, began_ns;
    uint32_t asked;

    eject_first(m);
    out_ms = out_until_ms(m, 0);
    instance_mood(nth(m, 1), "503");
    asked = nth(m, 0)->asked;
    began_ns = machines.now_ns;
    for (int i = 0; i < 200; i++) {
        expect(m, get(m)->status == 503);
        mesh_run(m, 20 * MS);
    }
    expect(m, nth(m, 0)->asked - asked <= 2 + (machines.now_ns - began_ns) / SECOND);
    expect(m, out_until_ms(m, 0) == out_ms);
}

static void
unhealthy_ones_are_used_when_there_is_no_other(struct mesh *m)
{
    nth(m, 0)->tier = nth(m, 1)->tier = TIER_UNHEALTHY;
    mesh_publish(m);
    expect(m, count_of(m, 30, 200) == 30);
    expect(m, counters(m).panics == 30);
}

/* ---- policy ---- */

static void
switched_off(struct mesh *m)
{
    struct instance *a = nth(m, 0);
    uint32_t asked;

    eject_first(m);
    m->setup.outliers.errors_5xx = 0;
    asked = a->asked;
    ask_until(m, a->asked > asked + 30);
}

static void
each_kind_by_its_own_threshold(struct mesh *m)
{
    struct outlier_policy *p = &m->setup.outliers;
    struct instance *a = nth(m, 0);

    p->errors_5xx = 0;
    p->errors_gateway = 3;
    instance_mood(a, "500");
    ask_until(m, a->asked >= 10);
    expect(m, !is_out(m, 0));
    a->asked = 0;
    instance_mood(a, "502");
    ask_until(m, is_out(m, 0));
    expect(m, a->asked == 3);
}

static void
local_failures_apart(struct mesh *m)
{
    struct outlier_policy *p = &m->setup.outliers;

    p->split = true;
    p->errors_5xx = 4;
    p->errors_local = 2;
    instance_mood(nth(m, 0), "reset");
    instance_mood(nth(m, 1), "reset");
    for (int i = 0; i < 20 && count_out(m) == 0; i++)
        (void)ask(m, &(struct ask){ .method = "POST", .body = 1 });
    expect(m, count_out(m) == 1 && nth(m, is_out(m, 0) ? 0 : 1)->asked == 2);
}

/* ---- at random ---- */

static void
change_moods(void *subject, uint64_t left)
{
    static const char *const moods[] = { "ok", "503", "ok", "500", "reset", "ok", "429" };
    struct mesh *m = subject;

    instance_mood(nth(m, gs_rng_below(&m->rng, m->instance_count)),
                  left == 0 ? "ok" : moods[gs_rng_below(&m->rng, GS_COUNT(moods))]);
    for (uint32_t i = 0; left == 0 && i < m->instance_count; i++)
        instance_mood(nth(m, i), "ok");
    if (left > 0)
        machines_at(machines.now_ns + 50 * MS, change_moods, m, left - 1);
}

/* When all respond again, all are used again. */
static void
moods_at_random(struct mesh *m)
{
    struct load l = { m, ordinary, 6000, 20 * MS };

    m->setup.outliers.max_percent = 50;
    m->setup.outliers.interval_ms = 100;
    change_moods(m, 60);
    calls_start(&l, 16);
    calls_wait(&l);
    mesh_run(m, 120 * SECOND); /* many consecutive failures have an effect for up to 2 min */
    for (uint32_t i = 0; i < m->instance_count; i++)
        nth(m, i)->asked = 0;
    expect(m, count_of(m, 200, 200) == 200);
    expect(m, count_out(m) == 0);
    for (uint32_t i = 0; i < m->instance_count; i++)
        expect(m, nth(m, i)->asked > 20);
}

/* ---- the end of a response decides ---- */

static void
cut_responses_count(struct mesh *m)
{
    instance_mood(nth(m, 0), "chunked_cut");
    for (int i = 0; i < 200 && !is_out(m, 0); i++)
        (void)get(m);
    expect(m, is_out(m, 0) && nth(m, 0)->asked == 5 && node_stat(&m->nodes[0]).failed == 5);
}

/* The rule's timeout cuts the responses, because their clients do not read. */
static void
slow_readers_do_not_count(struct mesh *m)
{
    for (int i = 0; i < 30; i++) {
        struct call *c = call_new(m, &(struct ask){ .how = "bytes:20000000" });
        struct line *l = line_open(m, &m->nodes[0]);
        char text[128];

        (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                       (unsigned long long)c->id);
        line_stops_reading(l);
        line_say(l, text);
        mesh_run(m, SECOND);
        line_close(l);
    }
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_RESPONSE_TIMEOUT] == 30);
    expect(m, count_out(m) == 0 && counters(m).ejections_held == 0);
}

static void
a_long_response_passes_its_trial(struct mesh *m)
{
    eject_first(m);
    instance_mood(nth(m, 0), "dribble:100");
    mesh_run(m, SECOND);
    for (uint32_t before = nth(m, 0)->asked, i = 0; nth(m, 0)->asked == before && i < 100; i++) {
        (void)ask_start(m, &(struct ask){ 0 });
        mesh_run(m, 10 * MS);
    }
    expect(m, is_out(m, 0));
    mesh_run(m, SECOND);
    expect(m, !is_out(m, 0) && m->calls_open == 1);
    mesh_until(m, m->calls_open == 0);
}

static uint32_t
count_blamed(struct mesh *m)
{
    uint32_t blamed = 0;

    for (uint32_t i = 0; i < m->instance_count; i++)
        blamed += atomic_load(&node_tracker(&m->nodes[0], &m->instances[i])->faults) != 0;
    return blamed;
}

/* Instances give up on an upload that never stalls, but takes too long. The same failure counts
 * after an upload that was fast. */
static void
a_trickling_upload_ejects_nobody(struct mesh *m)
{
    static const char *const deeds[] = { "impatient", "impatient:500", "impatient:200" };

    for (size_t i = 0; i < GS_COUNT(deeds); i++) {
        struct ask fast = { .method = "POST", .how = deeds[i], .body = 100 }, slow = fast;

        slow.pauses_ms = 300;
        slow.trickles = true;
        for (int k = 0; k < 3 * OUTLIER_ERRORS; k++) {
            struct call *c = ask(m, &slow);

            expect(m, c->arrived == 1 && !c->arrivals[0].complete && (c->cut || c->status >= 500));
            expect(m, count_blamed(m) == 0);
        }
        (void)ask(m, &fast);
        expect(m, count_blamed(m) == 1);
        for (int k = 0; k < 1000 && count_blamed(m) > 0; k++) {
            mesh_run(m, SECOND);
            (void)get(m);
        }
    }
}

const struct scenario_of_path eject_scenarios[] = {
    { "eject.a_trickling_upload_ejects_nobody", a_trickling_upload_ejects_nobody },
    { "eject.out_after_five_in_a_row", out_after_five_in_a_row },
    { "eject.resets_count", resets_count, .setup = { UNPROTECTED } },
    { "eject.cut_responses_count", cut_responses_count },
    { "eject.slow_readers_do_not_count", slow_readers_do_not_count,
      .setup = { .rule_timeout_ms = 500 } },
    { "eject.a_long_response_passes_its_trial", a_long_response_passes_its_trial,
      .setup = { SHORT } },
    { "eject.a_good_one_ends_the_row", a_good_one_ends_the_row },
    { "eject.what_the_client_did_wrong", what_the_client_did_wrong },
    { "eject.it_takes_no_connections", it_takes_no_connections, .setup = { .instances = 3, LONG } },
    { "eject.never_more_than_the_limit", never_more_than_the_limit,
      .setup = { .instances = 10, LONG, UNPROTECTED } },
    { "eject.with_too_few_left_nobody_is_left_out", with_too_few_left_nobody_is_left_out,
      .setup = { .instances = 4, LONG } },
    { "eject.exactly_one_request_tries_it", exactly_one_request_tries_it, .setup = { SHORT } },
    { "eject.a_trial_without_an_answer_lets_another_try",
      a_trial_without_an_answer_lets_another_try, .setup = { SHORT } },
    { "eject.who_is_back_is_used_as_before", who_is_back_is_used_as_before, .setup = { SHORT } },
    { "eject.a_trial_that_fails_puts_it_out_for_longer", a_trial_that_fails_puts_it_out_for_longer,
      .setup = { SHORT } },
    { "eject.a_client_that_leaves_decides_nothing", a_client_that_leaves_decides_nothing,
      .setup = { SHORT } },
    { "eject.when_the_others_fail_it_is_tried_early", when_the_others_fail_it_is_tried_early },
    { "eject.when_the_others_answer_badly_they_change_places",
      when_the_others_answer_badly_they_change_places, .setup = { LONG, UNPROTECTED } },
    { "eject.when_all_fail_it_gets_little", when_all_fail_it_gets_little,
      .setup = { LONG, UNPROTECTED } },
    { "eject.unhealthy_ones_are_used_when_there_is_no_other",
      unhealthy_ones_are_used_when_there_is_no_other },
    { "eject.switched_off", switched_off, .setup = { LONG } },
    { "eject.each_kind_by_its_own_threshold", each_kind_by_its_own_threshold, .setup = { LONG } },
    { "eject.local_failures_apart", local_failures_apart, .setup = { LONG, UNPROTECTED } },
    { "eject.moods_at_random", moods_at_random, .setup = { .instances = 4, SHORT } },
    { NULL },
};
