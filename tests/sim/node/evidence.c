/* evidence.c - nodes share failures, recoveries and cool-downs of endpoints. */
#include "mesh/node/evidence_wire.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/trouble.h"

#define ALL 0x1f /* one bit per node */
#define KEY_A "authorization: Bearer a\r\n"
#define KEY_B "authorization: Bearer b\r\n"
#define HEAD(kind) "apiVersion: networking.istio.io/v1\nkind: " kind "\nmetadata: { name: tools }\n"
#define OUTLIERS(fields)                                                                           \
    HEAD("DestinationRule")                                                                        \
    "spec: { host: tools, trafficPolicy: { outlierDetection: { " fields " } } }\n"

/* Each of these nodes sends 40 requests per second. Returns how many reached instance 0. */
static uint32_t
traffic(struct mesh *m, unsigned nodes, uint32_t seconds, const char *fields)
{
    uint32_t before = m->instances[0].asked;

    for (uint32_t i = 0; i < seconds * 200; i++) {
        if (nodes >> i % 5 & 1)
            (void)ask_start(m, &(struct ask){ .node = &m->nodes[i % 5], .fields = fields });
        mesh_run(m, 5 * MS);
    }
    mesh_until(m, m->calls_open == 0);
    return m->instances[0].asked - before;
}

/* The nodes that have ejected instance 0. */
static unsigned
ejecting(const struct mesh *m)
{
    unsigned nodes = 0;

    for (uint32_t i = 0; i < m->node_count; i++)
        nodes |= (unsigned)node_ejects(&m->nodes[i], &m->instances[0]) << i;
    return nodes;
}

static void
fail_everywhere(struct mesh *m)
{
    uint32_t failed;

    converge_within(m, 5 * SECOND);
    expect(m, traffic(m, ALL, 1, NULL) > 10);
    instance_mood(&m->instances[0], "503");
    failed = traffic(m, ALL, 2, NULL);
    machine_trace(m->nodes[0].machine, NULL, "failed in the mesh", failed, 0);
    expect(m, failed <= 10);
    expect(m, ejecting(m) == ALL);
}

/* The trials of four nodes fail, so they would wait for another 60 s. */
static void
one_probe_readmits(struct mesh *m)
{
    fail_everywhere(m);
    mesh_run(m, 30 * SECOND);
    expect(m, traffic(m, 0x0f, 1, NULL) == 4);
    instance_mood(&m->instances[0], "ok");
    expect(m, traffic(m, 0x0f, 1, NULL) == 0);
    (void)traffic(m, ALL, 1, NULL);
    expect(m, ejecting(m) == 0);
}

/* Node 4 makes the strongest claim about the first instances, several times in one record. */
static void
lie(struct mesh *m, enum observation_kind kind, uint32_t instances)
{
    struct observation o = { .kind = kind,
                             .failures = { 255, 255, 255 },
                             .until_ms = INT32_MAX - gs_rng_below(&m->rng, 100000) };
    const struct node *n = &m->nodes[4];
    struct gs_buf value;

    gs_buf_init(&value, 4096);
    for (uint32_t i = 0; i < 5 * instances; i++) {
        o.endpoint =
            trackers_evidence(n->trackers, node_tracker_number(n, &m->instances[i % instances]))
                ->id;
        evidence_wire_put(&value, &o, 0);
    }
    process_lie(n->process, gs_buf_slice(&value));
    gs_buf_fini(&value);
    mesh_run(m, 200 * MS);
}

static void
false_failures(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, apply(&m->nodes[0], OUTLIERS("consecutive5xxErrors: 2")) == 200);
    lie(m, OBSERVED_FAILURE, 1);
    expect(m, ejecting(m) == 0);
    instance_mood(&m->instances[0], "503"); /* beside a failure of its own, the report counts */
    expect(m, traffic(m, 0x01, 2, NULL) == 1);
}

static void
false_recoveries_and_cool_downs(struct mesh *m)
{
    uint32_t failed = 0;

    fail_everywhere(m);
    for (int i = 0; i < 4; i++) {
        lie(m, OBSERVED_RECOVERY, 1);
        failed += traffic(m, 0x01, 1, NULL);
    }
    expect(m, failed == 1);
    lie(m, OBSERVED_COOLING, 4);
    expect(m, count_of(m, 40, 200) == 40);
}

static void
a_node_is_cut_off(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, apply(&m->nodes[0], OUTLIERS("consecutive5xxErrors: 2")) == 200);
    (void)traffic(m, ALL, 1, NULL);
    machines_cut(&machines.at[4], m->instances[0].machine, true);
    (void)traffic(m, 0x10, 3, NULL);
    expect(m, (ejecting(m) & 0x0f) == 0);
    machines_cut(&machines.at[4], m->instances[0].machine, false);
    converge_within(m, 20 * SECOND);
    expect(m, (ejecting(m) & 0x0f) == 0);
}

/* Two nodes report failures. A third has had a success since, and a fourth comes too late. */
static void
old_reports_do_not_count(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    instance_mood(&m->instances[0], "503");
    (void)traffic(m, 0x03, 2, NULL);
    expect(m, ejecting(m) == 0x03);
    instance_mood(&m->instances[0], "ok");
    (void)traffic(m, 0x04, 1, NULL);
    instance_mood(&m->instances[0], "503");
    for (uint32_t node = 2; node <= 3; node++) {
        for (int i = 0; i < 100 && ask(m, &(struct ask){ .node = &m->nodes[node] })->status == 200;
             i++)
            ;
        mesh_run(m, EVIDENCE_TTL_MS * MS);
        expect(m, ejecting(m) == 0x03);
    }
}

static void
cool_down(struct mesh *m)
{
    static const struct {
        const char *deed;
        uint32_t seconds;
    } rows[] = { { "limited:10", 10 }, { "busy:10", 10 }, { "limited:86400", 300 } };

    converge_within(m, 5 * SECOND);
    machines.at[2].clock_ns = 20 * (int64_t)SECOND;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        instance_mood(&m->instances[0], rows[i].deed);
        expect(m, traffic(m, 0x01, 2, KEY_A) == 1);
        instance_mood(&m->instances[0], "ok");
        expect(m, traffic(m, ALL, 1, KEY_B) > 10);
        mesh_run(m, (rows[i].seconds - 5) * SECOND);
        expect(m, traffic(m, ALL, 1, KEY_A) == 0);
        mesh_run(m, 3 * SECOND);
        expect(m, traffic(m, 0x1e, 1, KEY_A) > 10);
    }
}

static void
all_are_cooling(struct mesh *m)
{
    struct call *c;

    converge_within(m, 5 * SECOND);
    expect(m, apply(&m->nodes[0],
                    HEAD("VirtualService") "spec: { hosts: [tools], http: [ { route: [ { "
                                           "destination: { host: tools } } ], retries: { attempts: "
                                           "6, retryOn: retriable-4xx } } ] }\n") == 200);
    for (uint32_t i = 1; i < m->instance_count; i++)
        instance_mood(&m->instances[i], "limited:60");
    expect(m, count_of(m, 40, 200) == 40);
    expect(m, m->instances[1].asked + m->instances[2].asked + m->instances[3].asked == 3);
    c = ask(m, &(struct ask){ .how = "429" }); /* without Retry-After, it is tried again */
    expect(m, c->status == 200 && c->arrived == 2 && c->arrivals[1].at == &m->instances[0]);
    instance_mood(&m->instances[0], "limited:20");
    for (uint32_t i = 0; i < m->node_count; i++) {
        c = ask(m, &(struct ask){ .node = &m->nodes[i] });
        expect(m, c->status == 429 && c->arrived == 1 && c->arrivals[0].at == &m->instances[0]);
        mesh_run(m, 100 * MS);
    }
}

static void
listed_statuses(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    instance_mood(&m->instances[0], "404");
    expect(m, traffic(m, ALL, 1, NULL) > 20);
    /* The default balancer would avoid the instance because of its errors. */
    whole_use_policy(m, "loadBalancer: { simple: ROUND_ROBIN }, "
                        "outlierDetection: { outlierDetectionHttpErrorCodes: [404] }");
    instance_mood(&m->instances[0], "503");
    expect(m, traffic(m, ALL, 1, NULL) > 20 && ejecting(m) == 0);
    instance_mood(&m->instances[0], "404");
    (void)traffic(m, ALL, 1, NULL);
    expect(m, ejecting(m) == ALL);
}

#define FIVE                                                                                       \
    .where = ONLY_EVERYWHERE,                                                                      \
    .setup = { WHOLE, .nodes = 5, .instances = 4, .timeouts = { .response_ms = 500 } }

const struct scenario_of_path evidence_scenarios[] = {
    { "evidence.ten_failures_at_most", fail_everywhere, .seeds = 4, FIVE },
    { "evidence.one_probe_readmits", one_probe_readmits, FIVE },
    { "evidence.false_failures", false_failures, FIVE },
    { "evidence.false_recoveries_and_cool_downs", false_recoveries_and_cool_downs, FIVE },
    { "evidence.a_node_is_cut_off", a_node_is_cut_off, FIVE },
    { "evidence.old_reports_do_not_count", old_reports_do_not_count, FIVE },
    { "evidence.cool_down", cool_down, FIVE },
    { "evidence.all_are_cooling", all_are_cooling, FIVE },
    { "evidence.listed_statuses", listed_statuses, FIVE },
    { NULL },
};
