/* broken.c - compares the mesh with plain round robin without retries, while one or most instances
 * are broken. Afterwards they are repaired, and must regain their shares.
 *
 * A request is bad if a broken instance has decided its result. Round robin has k bad requests in
 * every n, if k of n instances are broken. All requests are sent to node 0. */
#include <math.h>

#include <gossamer/limits/requests.h>

#include "tests/sim/node/whole.h"

#define HEALTHY "late:30"
#define CALLER_TIMEOUT_MS 2000
#define REQUESTS 400
#define LEARNING 100 /* requests, after which only BAD_PERCENT of the rest may be bad */
#define BAD_PERCENT 5

struct defect {
    const char *name, *mood;
    bool unready; /* it fails its health check */
    bool bounded; /* BAD_PERCENT applies if it is one instance of three */
};

static const struct defect defects[] = {
    { "500", "500", .bounded = true },
    { "429", "429" },
    { "404", "404" },
    { "hang", "hang", .bounded = true },
    { "ten times slower", "late:300" },
    { "failed check", HEALTHY, .unready = true },
};

struct trial {
    const struct defect *defect;
    uint32_t broken; /* one bit per instance */
    uint32_t clients;
};

static void
ask_impatiently(struct mesh *m, struct ask *a)
{
    (void)m;
    a->leaves_ms = CALLER_TIMEOUT_MS;
}

/* Returns the list node before the first of the requests. */
static struct gs_list *
send_requests(struct mesh *m, uint32_t clients, uint32_t requests)
{
    struct load l = { m, ask_impatiently, requests, 20 * MS };
    struct gs_list *before = m->calls.prev;

    for (uint32_t i = 0; i < m->instance_count; i++)
        m->instances[i].asked = 0;
    calls_start(&l, clients);
    calls_wait(&l);
    return before;
}

/* NULL: repair all. */
static void
set_defect(struct mesh *m, const struct trial *t)
{
    for (uint32_t i = 0; i < m->instance_count; i++) {
        bool broken = t && (t->broken >> i & 1);

        instance_mood(&m->instances[i], broken ? t->defect->mood : HEALTHY);
        m->instances[i].unready = broken && t->defect->unready;
    }
}

static void
compare_with_round_robin(struct mesh *m, const struct trial *t)
{
    double share = (double)__builtin_popcount(t->broken) / m->instance_count;
    /* Three standard deviations of a random choice. */
    double most = REQUESTS * share + 3 * sqrt(REQUESTS * share * (1 - share));
    bool bounded = t->defect->bounded && t->broken == 1 && m->instance_count == 3;
    uint32_t seen = 0, bad = 0, bad_later = 0;

    set_defect(m, t);
    for (struct gs_list *n = send_requests(m, t->clients, REQUESTS)->next; n != &m->calls;
         n = n->next) {
        const struct call *c = GS_LIST_ENTRY(n, struct call, link);
        bool is_bad = c->status != 200 || (t->broken >> c->arrivals[c->arrived - 1].at->index & 1);

        bad += is_bad;
        bad_later += seen++ >= LEARNING && is_bad;
    }
    machine_trace(m->nodes[0].machine, NULL, t->defect->name, bad, (uint64_t)(REQUESTS * share));
    if (bad > most || (bounded && bad_later * 100 > BAD_PERCENT * (REQUESTS - LEARNING)))
        mesh_fail(m, PATH_EXPECTED,
                  "%s at instances %#x, %u clients: %u bad requests, %u after the first %d; "
                  "round robin has %.0f",
                  t->defect->name, t->broken, t->clients, bad, bad_later, LEARNING,
                  REQUESTS * share);
}

static bool
ejections_are_over(const struct mesh *m)
{
    for (uint32_t i = 0; i < m->instance_count; i++) {
        uint64_t ejection = atomic_load(&node_tracker(&m->nodes[0], &m->instances[i])->ejection);

        if (ejection_until_ms(ejection) > m->nodes[0].loop->now_ms)
            return false;
    }
    return true;
}

/* Latencies decay in a minute, and an ejection lasts at most OUTLIER_MAX_MS. Error rates may
 * remain, so requests have to lower them.
 * used  one bit per instance that should have an equal share */
static void
expect_recovery(struct mesh *m, const struct trial *t, uint32_t used)
{
    uint32_t equal = REQUESTS / (uint32_t)__builtin_popcount(used);

    set_defect(m, NULL);
    mesh_run(m, 60 * SECOND);
    for (int s = 60; s < OUTLIER_MAX_MS / 1000 && !ejections_are_over(m); s++)
        mesh_run(m, SECOND);
    (void)send_requests(m, 8, 250 * m->instance_count);
    (void)send_requests(m, 8, REQUESTS);
    for (uint32_t i = 0; i < m->instance_count; i++) {
        uint32_t asked = m->instances[i].asked;

        if (used >> i & 1 ? asked < equal / 2 : asked > 0)
            mesh_fail(m, PATH_EXPECTED, "after %s at instances %#x: instance %u has %u of %d",
                      t->defect->name, t->broken, i, asked, REQUESTS);
    }
}

/* With one client at a time, and with several. */
static void
try_defect(struct mesh *m, const struct defect *d, uint32_t broken, uint32_t used)
{
    for (uint32_t clients = 1; clients <= 8; clients *= 8) {
        struct trial t = { d, broken, clients };

        compare_with_round_robin(m, &t);
        expect_recovery(m, &t, used);
    }
}

static void
default_balancer(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (size_t i = 0; i < GS_COUNT(defects); i++) {
        try_defect(m, &defects[i], 0x1, 0x7);
        try_defect(m, &defects[i], 0x3, 0x7);
    }
}

static void
other_balancers(struct mesh *m)
{
    static const char *const policies[] = { "loadBalancer: { simple: LEAST_REQUEST }",
                                            "loadBalancer: { simple: ROUND_ROBIN }",
                                            "loadBalancer: { simple: RANDOM }" };

    for (size_t i = 0; i < GS_COUNT(policies); i++) {
        whole_use_policy(m, policies[i]);
        try_defect(m, &defects[0], 0x1, 0xf);
        try_defect(m, &defects[0], 0x7, 0xf);
    }
}

/* Instances 0 and 4 are local, and 1 and 5 are on another node of the zone. Only one of all eight
 * can be ejected. */
static const char *const zones[] = { "eu/a", "eu/a", "eu/b", "us/a" };
#define OWN_ZONE 0x33

static void
with_zones(struct mesh *m)
{
    static const char *const policies[] = {
        "outlierDetection: {}",
        "outlierDetection: {}, loadBalancer: { simple: LEAST_REQUEST }",
        "loadBalancer: { simple: ROUND_ROBIN, localityLbSetting: { enabled: true } }",
        "outlierDetection: {}, loadBalancer: { simple: RANDOM }",
    };
    static const uint32_t broken[] = { 0x01, 0x13, OWN_ZONE, OWN_ZONE | 0x44 };

    for (size_t i = 0; i < GS_COUNT(policies); i++) {
        whole_use_policy(m, policies[i]);
        for (size_t k = 0; k < GS_COUNT(broken); k++) {
            struct trial t = { &defects[0], broken[k], 8 };

            compare_with_round_robin(m, &t);
            expect_recovery(m, &t, OWN_ZONE);
        }
    }
}

static void
a_zone_that_hangs_or_sheds_load(struct mesh *m)
{
    whole_use_policy(m, "outlierDetection: {}");
    try_defect(m, &defects[1], OWN_ZONE, OWN_ZONE);
    try_defect(m, &defects[3], OWN_ZONE, OWN_ZONE);
}

/* Healthy instances take 10 s, like language models, and no caller ever gives up. */
static void
a_hang_without_timeouts(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->instance_count; i++)
        instance_mood(&m->instances[i], i == 0 ? "hold" : "late:10000");
    for (int i = 0; i < REQUESTS; i++) {
        (void)ask_start(m, &(struct ask){ NULL });
        mesh_run(m, SECOND);
    }
    expect(m, m->instances[0].held * 100 <= BAD_PERCENT * REQUESTS);
}

/* The instance still responds, and callers on all nodes keep calling. */
static void
a_failed_check_ends_traffic(struct mesh *m)
{
    struct instance *a = &m->instances[0];

    whole_use_policy(m, "loadBalancer: { simple: ROUND_ROBIN }");
    for (int round = 0; round < 40; round++) {
        a->unready = round >= 10;
        for (uint32_t i = 0; i < m->node_count; i++)
            expect(m, ask_for(m, &m->nodes[i], 100 * MS) == 0);
    }
    /* It has been unready for 9 s. Three checks take 1.5 s. */
    expect(m, a->asked > 0 && machines.now_ns - a->asked_ns > 7 * SECOND);
    for (uint32_t i = 0; i < m->instance_count; i++)
        m->instances[i].unready = true;
    expect(m, ask_for(m, &m->nodes[0], 5 * SECOND) == 0); /* better than no instance */
}

/* Callers that give up early, or whose upload lasts longer than timeouts.response. */
static void
callers_eject_nobody(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_defect(m, NULL);
    (void)send_requests(m, 8, 50);
    for (int i = 0; i < 30; i++)
        expect(m, ask(m, &(struct ask){ .leaves_ms = 10 })->cut);
    for (int i = 0; i < 30; i++) {
        struct ask slow = { .method = "POST", .body = 100, .pauses_ms = 5000 };

        expect(m, ask(m, &slow)->status == 200);
    }
    for (uint32_t i = 0; i < m->instance_count; i++)
        expect(m, atomic_load(&node_tracker(&m->nodes[0], &m->instances[i])->faults) == 0 &&
                      !node_ejects(&m->nodes[0], &m->instances[i]));
}

#define PLAIN WHOLE, .identity = "mode: off"

const struct scenario_of_path broken_scenarios[] = {
    { "broken.default_balancer", default_balancer,
      .setup = { PLAIN, .instances = 3, .http_checks = true } },
    { "broken.other_balancers", other_balancers, .setup = { PLAIN, .instances = 4 } },
    { "broken.with_zones", with_zones, .where = ONLY_EVERYWHERE,
      .setup = { PLAIN, .nodes = 4, .instances = 8, .zones = zones } },
    { "broken.a_zone_that_hangs_or_sheds_load", a_zone_that_hangs_or_sheds_load,
      .where = ONLY_EVERYWHERE, .setup = { PLAIN, .nodes = 4, .instances = 8, .zones = zones } },
    { "broken.a_hang_without_timeouts", a_hang_without_timeouts,
      .setup = { PLAIN, .instances = 3 } },
    { "broken.a_failed_check_ends_traffic", a_failed_check_ends_traffic, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .instances = 3, .http_checks = true } },
    { "broken.callers_eject_nobody", callers_eject_nobody,
      .setup = { PLAIN, .instances = 3, .timeouts = { .response_ms = 1000 } } },
    { NULL },
};
