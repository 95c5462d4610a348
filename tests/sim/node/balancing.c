/* balancing.c - loadBalancer of a DestinationRule, and MCP sessions, from the manifest to the
 * instance. Node N has instance N. */
#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

#define KEYS 200

/* The instance that responds to a request with these headers. */
static uint32_t
instance_for(struct mesh *m, uint32_t node, const char *headers)
{
    struct call *c =
        ask(m, &(struct ask){ .node = &m->nodes[node % m->node_count], .fields = headers });

    expect(m, c->status == 200);
    return c->arrived > 0 ? c->arrivals[c->arrived - 1].at->index : 0;
}

/* Afterwards, `asked` of each instance is its share. */
static void
send_many(struct mesh *m, uint32_t requests)
{
    for (uint32_t i = 0; i < m->instance_count; i++)
        m->instances[i].asked = 0;
    expect(m, count_of(m, requests, 200) == requests);
}

static void
set_listening(struct mesh *m, uint32_t instance, bool listens)
{
    instance_listen(&m->instances[instance], listens);
    mesh_run(m, 10 * SECOND);
}

static void
round_robin_ignores_latency(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { simple: ROUND_ROBIN }");
    instance_mood(&m->instances[1], "late:50");
    send_many(m, 100);
    for (uint32_t i = 0; i < 5; i++)
        expect(m, m->instances[i].asked == 20);
}

static uint32_t
held_by_one(struct mesh *m, const char *policy)
{
    uint32_t held;

    whole_use_policy(m, policy);
    instance_mood(&m->instances[1], "hold");
    for (int i = 0; i < 150; i++) {
        (void)ask_start(m, &(struct ask){ NULL });
        mesh_run(m, 20 * MS);
    }
    held = (uint32_t)m->calls_open;
    instance_release(&m->instances[1]);
    mesh_until(m, m->calls_open == 0);
    return held;
}

static void
least_request_avoids_a_busy_endpoint(struct mesh *m)
{
    expect(m, held_by_one(m, "loadBalancer: { simple: LEAST_REQUEST }") == 1);
    expect(m, held_by_one(m, "loadBalancer: { simple: RANDOM }") >= 8);
}

static uint32_t
instance_of_user(struct mesh *m, uint32_t node, uint32_t user)
{
    char header[32];

    (void)snprintf(header, sizeof(header), "X-User: %u\r\n", user);
    return instance_for(m, node, header);
}

/* Returns how many keys of the other instances move when one instance fails. */
static uint32_t
moved_keys(struct mesh *m, const char *policy)
{
    uint32_t home[KEYS], moved = 0;

    whole_use_policy(m, policy);
    for (uint32_t k = 0; k < KEYS; k++) {
        home[k] = instance_of_user(m, k, k);
        expect(m, instance_of_user(m, k + 1, k) == home[k]);
    }
    for (uint32_t i = 0; i < 5; i++)
        expect(m, m->instances[i].asked > KEYS / 8);
    set_listening(m, 2, false);
    for (uint32_t k = 0; k < KEYS; k++)
        moved += instance_of_user(m, k, k) != home[k] && home[k] != 2;
    return moved;
}

static void
ring_hash_is_consistent(struct mesh *m)
{
    expect(m, moved_keys(m, "loadBalancer: { consistentHash: { httpHeaderName: x-user } }") == 0);
}

static void
maglev_is_consistent(struct mesh *m)
{
    expect(m, moved_keys(m, "loadBalancer: { consistentHash: { httpHeaderName: x-user, maglev: { "
                            "tableSize: 65537 } } }") < 5);
}

static void
a_source_stays(struct mesh *m)
{
    uint32_t first;

    whole_use_policy(m, "loadBalancer: { consistentHash: { useSourceIp: true } }");
    first = instance_for(m, 0, NULL);
    send_many(m, 20);
    expect(m, m->instances[first].asked == 20);
}

static void
a_cookie_is_set_once(struct mesh *m)
{
    struct gs_slice rest, pair = GS_SLICE("");
    char header[128];
    uint32_t first;

    whole_use_policy(
        m, "loadBalancer: { consistentHash: { httpCookie: { name: u, ttl: 0s, path: / } } }");
    first = instance_for(m, 0, NULL);
    rest = message_field(&m->last_response, "set-cookie");
    expect(m, gs_slice_cut(&rest, ';', &pair) && gs_slice_eq(rest, GS_SLICE(" Path=/; HttpOnly")));
    (void)snprintf(header, sizeof(header), "Cookie: uu=1; %.*s; b\r\n", GS_SLICE_FMT(pair));
    for (uint32_t i = 0; i < 20; i++)
        expect(m, instance_for(m, i, header) == first);
    expect(m, message_field(&m->last_response, "set-cookie").len == 0);
}

static void
a_new_endpoint_warms_up(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { simple: LEAST_REQUEST, warmup: { duration: 100s } }");
    set_listening(m, 2, false);
    mesh_run(m, 100 * SECOND);
    set_listening(m, 2, true);
    send_many(m, 600);
    expect(m, m->instances[2].asked > 0 && m->instances[2].asked < 45);
    mesh_run(m, 100 * SECOND);
    send_many(m, 600);
    expect(m, m->instances[2].asked > 75);
}

static const char *const zones[] = { "eu/a/1", "eu/a/2", "eu/b", "asia/a", "us/a" };

static void
localities_fail_over_in_order(struct mesh *m)
{
    static const uint32_t order[] = { 0, 1, 2, 4, 3 };

    whole_use_policy(m,
                     "loadBalancer: { localityLbSetting: { failover: [{ from: eu, to: us }] } }");
    for (size_t i = 0; i < GS_COUNT(order); i++) {
        send_many(m, 20);
        expect(m, m->instances[order[i]].asked == 20);
        set_listening(m, order[i], false);
    }
}

static void
an_ejected_locality_is_used_again(struct mesh *m)
{
    whole_use_policy(m, "outlierDetection: { consecutive5xxErrors: 2, baseEjectionTime: 5s }");
    instance_mood(&m->instances[0], "503");
    expect(m, count_of(m, 20, 503) == 2 && m->instances[1].asked == 18);
    instance_mood(&m->instances[0], "ok");
    mesh_run(m, 7 * SECOND);
    send_many(m, 20);
    expect(m, m->instances[0].asked == 20);
}

static void
localities_by_weights_and_labels(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { localityLbSetting: "
                        "{ distribute: [{ from: eu/a/*, to: { eu/b/*: 80, us/*: 20 } }] } }");
    send_many(m, 400);
    expect(m, m->instances[2].asked + m->instances[4].asked == 400);
    expect(m, m->instances[4].asked > 40 && m->instances[4].asked < 120);
    whole_use_policy(m, "loadBalancer: { localityLbSetting: "
                        "{ failoverPriority: [topology.kubernetes.io/zone, version=v2] } }");
    send_many(m, 40);
    expect(m, m->instances[3].asked + m->instances[4].asked == 40);
}

/* Through any node, also after its version has got the weight 0. */
static void
an_mcp_session_stays(struct mesh *m)
{
    char header[128];
    uint32_t first;

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(100, 0)) == 200);
    m->response_headers = "Mcp-Session-Id: abc\r\n";
    first = instance_for(m, 4, NULL);
    (void)snprintf(header, sizeof(header), "Mcp-Session-Id: %.*s\r\n",
                   GS_SLICE_FMT(message_field(&m->last_response, "mcp-session-id")));
    expect(m, apply(&m->nodes[0], whole_split(0, 100)) == 200);
    for (uint32_t i = 0; i < 20; i++) {
        expect(m, instance_for(m, i, header) == first);
        expect(m, gs_slice_eq(message_field(&m->last_request, "mcp-session-id"), GS_SLICE("abc")));
    }
    expect(m,
           m->instances[instance_for(m, 0, "mcp-session-id: a.gs-not-a-tag-at-all\r\n")].version ==
               2);
    expect(m, message_field(&m->last_request, "mcp-session-id").len == 21);
    node_kill(&m->nodes[first]);
    expect(m, instance_for(m, 4, header) != first);
    node_start(&m->nodes[first]);
    converge_within(m, 30 * SECOND);
}

#define SCENARIO(run, ...)                                                                         \
    {                                                                                              \
        "balance." #run, run, .where = ONLY_EVERYWHERE, .setup = {                                 \
            WHOLE,                                                                                 \
            .nodes = 5,                                                                            \
            .instances = 5,                                                                        \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }

const struct scenario_of_path balancing_scenarios[] = {
    SCENARIO(round_robin_ignores_latency),
    SCENARIO(least_request_avoids_a_busy_endpoint),
    SCENARIO(ring_hash_is_consistent),
    SCENARIO(maglev_is_consistent),
    SCENARIO(a_source_stays),
    SCENARIO(a_cookie_is_set_once),
    SCENARIO(a_new_endpoint_warms_up),
    SCENARIO(localities_fail_over_in_order, .zones = zones),
    SCENARIO(an_ejected_locality_is_used_again, .zones = zones),
    SCENARIO(localities_by_weights_and_labels, .zones = zones),
    SCENARIO(an_mcp_session_stays),
    { NULL },
};
