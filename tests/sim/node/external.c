/* external.c - services outside the mesh: `external` of the configuration, and ServiceEntries. No
 * node lists the instances. Instance N is at N.test, and "moving.test" can change its addresses. */
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

#define CHAT "/v1/chat/completions"
#define CREDENTIALS "Authorization: a\r\nX-Api-Key: a\r\napi-key: a\r\nCookie: a\r\n"

/* Three providers. The first one has a name whose first address refuses. */
static void
use_targets(struct mesh *m)
{
    static const struct retry_policy any_method; /* for the oracles */
    static char text[512];

    (void)snprintf(text, sizeof(text),
                   "external:\n- name: tools\n  targets:\n  - http://moving.test:%u\n"
                   "  - { url: 'http://1.test:%u', headers_file: /b }\n  - http://2.test:%u\n",
                   m->instances[0].address.port, m->instances[1].address.port,
                   m->instances[2].address.port);
    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++) {
        m->instances[i].listed = false;
        disk_put(m->nodes[i].machine, "/b", GS_SLICE("# provider B\r\nX-API-Key:  b \r\n"));
    }
    machines.moving_name = "2-0.test";
    m->more_config = text;
    m->setup.retries = &any_method;
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
}

/* The index of the instance that got the request last. */
static uint32_t
last_of(const struct call *c)
{
    return c->arrived > 0 ? c->arrivals[c->arrived - 1].at->index : UINT32_MAX;
}

static struct call *
upload(struct mesh *m, uint32_t node, const char *how)
{
    return ask(m, &(struct ask){ .method = "PUT",
                                 .body = 3000,
                                 .how = how,
                                 .node = &m->nodes[node],
                                 .fields = CREDENTIALS });
}

static bool
got(const struct mesh *m, const char *name, const char *value)
{
    return gs_slice_eq(message_field(&m->last_request, name), gs_slice_str(value));
}

static void
what_fails_over(struct mesh *m)
{
    static const struct {
        const char *how;
        unsigned status;
        uint32_t last;
    } rows[] = { { "500", 200, 1 },   { "400", 400, 0 },      { "529", 200, 1 },
                 { "401", 401, 0 },   { "429", 200, 1 },      { "403", 403, 0 },
                 { "reset", 200, 1 }, { "body_cut", 200, 0 }, { "ok", 200, 0 } };

    use_targets(m);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct call *c = upload(m, 0, rows[i].how);

        expect(m, c->status == rows[i].status && last_of(c) == rows[i].last);
        expect(m, c->arrived == rows[i].last + 1);
    }
}

/* A target that fails may have acted on the request, unless it has refused that. */
static void
only_a_call_to_a_model_runs_twice(struct mesh *m)
{
    static const struct {
        const char *method, *path, *text, *how;
        uint32_t arrivals;
    } rows[] = {
        { "POST", "/v1/charges", "{}", "504", 1 },
        { "PUT", "/v1/charges", "{}", "504", 2 },
        { "PATCH", "/v1/charges", "{}", "reset", 1 },
        { "POST", "/v1/charges", "{}", "429", 2 },
        { "POST", "/v1/charges", "{\"model\":1,\"input\":2}", "503", 1 },
        { "POST", "/v1/messages", "{\"model\":\"m\"}", "500", 2 },
        { "POST", "/v1/messages", "{\"to\":\"+1\"}", "500", 1 },
        { "POST", "/api/chat", "{\"model\":\"m\",\"messages\":[]}", "reset", 2 },
        { "POST", "/v1/payments/7/completions", "{\"amount\":5}", "500", 1 },
        { "POST", "/v1/completions", "{\"prompt\":\"a\"}", "500", 2 },
        { "POST", "/v1/responses", "{\"answer\":5}", "500", 1 },
        { "POST", "/v1/messages", "{\"vars\":{\"model\":\"Golf\"}}", "500", 1 },
        { "POST", "/pay/invoke", "{\"input\":{\"role\":\"buyer\"}}", "500", 1 },
        { "POST", "/model/m/invoke", "{}", "500", 2 },
        { "POST", "/completion", "{\"prompt\":\"a\"}", "500", 2 },
        { "POST", "/v1/messages/count_tokens", "{\"model\":\"m\"}", "500", 2 },
        { "POST", "/invoke", "{\"input\":1}", "500", 1 },
        { "POST", "/v1/responses/resp_1/cancel", "{}", "500", 1 },
    };

    use_targets(m);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct call *c = ask(
            m, &(struct ask){ rows[i].method, rows[i].path, rows[i].how, .text = rows[i].text });

        expect(m, c->arrived == rows[i].arrivals && (c->status == 200) == (c->arrived == 2));
        expect(m, last_of(upload(m, 0, NULL)) == 0); /* a success, so that nothing is ejected */
    }
    instance_listen(&m->instances[0], false);
    mesh_run(m, 100 * SECOND); /* until its idle connections are closed */
    expect(m, ask(m, &(struct ask){ "POST", "/v1/charges", .text = "{}" })->status == 200);
}

static void
credentials_stay_with_their_provider(struct mesh *m)
{
    use_targets(m);
    expect(m, last_of(upload(m, 0, NULL)) == 0 && got(m, "authorization", "a") &&
                  got(m, "x-api-key", "a"));
    for (uint32_t i = 1; i < 3; i++) {
        instance_mood(&m->instances[i - 1], "503");
        expect(m, last_of(upload(m, 0, NULL)) == i && got(m, "x-api-key", i == 1 ? "b" : ""));
        expect(m, got(m, "authorization", "") && got(m, "api-key", "") && got(m, "cookie", ""));
    }
    expect(m, gs_slice_starts(message_field(&m->last_request, "host"), GS_SLICE("2.test:")));
}

/* A node that stops accepts new calls for as long as an earlier one is open. */
static void
a_draining_node_reads_a_new_key(struct mesh *m)
{
    struct call *held;

    use_targets(m);
    instance_listen(&m->instances[0], false);
    held = ask_start(m, &(struct ask){ "POST", .how = "late:10000" });
    mesh_until(m, held->arrived > 0);
    whole_restart(&m->nodes[0]);
    mesh_run(m, SECOND);
    disk_put(m->nodes[0].machine, "/b", GS_SLICE("X-API-Key: new\n"));
    mesh_run(m, 3 * SECOND);
    expect(m, last_of(upload(m, 0, NULL)) == 1 && got(m, "x-api-key", "new") && !held->over);
    mesh_run(m, 10 * SECOND);
    expect(m, held->status == 200);
}

/* After a reload, the file may belong to another provider than the old process has configured. */
static void
a_replaced_process_reads_no_new_key(struct mesh *m)
{
    struct call *held;

    use_targets(m);
    instance_mood(&m->instances[0], "hold");
    held = ask_start(m, &(struct ask){ "POST", CHAT });
    mesh_until(m, held->arrived > 0);
    (void)whole_take_over(&m->nodes[0]);
    mesh_run(m, SECOND);
    disk_put(m->nodes[0].machine, "/b", GS_SLICE("X-API-Key: new\n"));
    mesh_run(m, 3 * SECOND);
    instance_say(&m->instances[0],
                 "HTTP/1.1 503 U\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
    mesh_until(m, held->over);
    expect(m, last_of(held) == 1 && got(m, "x-api-key", "b"));
    mesh_until(m, m->dying == 0);
}

/* Bedrock refuses a key with 403, so only the body shows that the caller is not to blame. */
static void
a_key_may_be_refused_without_a_401(struct mesh *m)
{
    struct instance *refusing = &m->instances[1];

    use_targets(m);
    instance_listen(&m->instances[0], false);
    instance_mood(refusing, "hold");
    for (int i = 0; i < 20; i++) {
        struct call *c = ask_start(m, &(struct ask){ "POST", "/v1/chat/completions", .body = 300 });

        mesh_until(m, c->arrived > 0);
        mesh_run(m, 10 * MS);
        instance_say(refusing, "HTTP/1.1 403 F\r\nconnection: close\r\ncontent-length: 38\r\n\r\n"
                               "{\"Message\":\"Bearer Token has expired\"}");
        mesh_until(m, c->over);
        expect(m, c->status == 200 && last_of(c) == 2);
    }
    expect(m, refusing->asked > 0 && refusing->asked <= OUTLIER_ERRORS + 1);
}

static void
a_refused_key_fails_over(struct mesh *m)
{
    use_targets(m);
    instance_listen(&m->instances[0], false);
    instance_mood(&m->instances[1], "401");
    for (int i = 0; i < 20; i++) {
        struct call *c = upload(m, 0, NULL);

        expect(m, c->status == 200 && last_of(c) == 2);
    }
    expect(m, m->instances[1].asked <= OUTLIER_ERRORS + 1);
    instance_mood(&m->instances[1], "ok");
    mesh_run(m, 2 * OUTLIER_BASE_MS * MS);
    for (int i = 0; i < 3; i++) /* the trials */
        (void)upload(m, 0, NULL);
    expect(m, last_of(upload(m, 0, NULL)) == 1);
}

/* The first provider is healthy all the time. */
static void
one_caller_does_not_move_the_others(struct mesh *m)
{
    static char text[256];

    use_targets(m);
    (void)snprintf(text, sizeof(text),
                   "external:\n- name: tools\n  targets:\n"
                   "  - { url: 'http://0.test:%u', headers_file: /b }\n  - http://2.test:%u\n",
                   m->instances[0].address.port, m->instances[2].address.port);
    m->more_config = text;
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
    expect(m, last_of(upload(m, 0, NULL)) == 2); /* the key was written for 1.test */
    disk_put(m->nodes[0].machine, "/b", disk_get(m->nodes[0].machine, "/b"));
    mesh_run(m, 3 * SECOND);
    expect(m, last_of(upload(m, 0, NULL)) == 0);
    for (int i = 0; i < 30; i++)
        (void)ask_start(m, &(struct ask){ .how = "late:5000", .leaves_ms = 500 });
    mesh_until(m, m->calls_open == 0);
    for (int i = 0; i < 20; i++) /* the provider may have refused the caller's own Authorization */
        expect(m, upload(m, 0, "401")->arrivals[0].at->index == 0);
    for (int i = 0; i < 20; i++)
        expect(m, last_of(upload(m, 0, NULL)) == 0);
}

/* The response has begun, so only later requests can go elsewhere. */
static void
a_broken_stream_steers_later_requests(struct mesh *m)
{
    static const char *const moods[] = { "error_event", "chunked_cut", "body_reset" };

    use_targets(m);
    for (size_t k = 0; k < GS_COUNT(moods); k++) {
        uint32_t before = m->instances[0].asked;

        instance_mood(&m->instances[0], moods[k]);
        for (int i = 0; i < 20; i++)
            (void)upload(m, 0, NULL);
        expect(m,
               m->instances[0].asked > before && m->instances[0].asked - before <= OUTLIER_ERRORS);
        instance_mood(&m->instances[0], "ok");
        mesh_run(m, 10 * OUTLIER_BASE_MS * MS);
        (void)upload(m, 0, NULL);
        expect(m, last_of(upload(m, 0, NULL)) == 0);
    }
}

static void
one_429_steers_all_nodes(struct mesh *m)
{
    use_targets(m);
    m->response_headers = "Retry-After: 20\r\n";
    expect(m, upload(m, 0, "429")->status == 200);
    mesh_run(m, SECOND);
    for (uint32_t i = 0; i < 9; i++)
        expect(m, last_of(upload(m, i % 3, NULL)) == 1);
    expect(m, m->instances[0].asked == 1);
    mesh_run(m, 21 * SECOND);
    expect(m, last_of(upload(m, 2, NULL)) == 0);
}

/* The second provider sees the same key from all callers. */
static void
a_cool_down_is_for_the_key_that_is_sent(struct mesh *m)
{
    use_targets(m);
    instance_listen(&m->instances[0], false);
    m->response_headers = "Retry-After: 19.5\r\n";
    expect(m, last_of(upload(m, 0, "429")) == 2);
    expect(m, last_of(ask(m, &(struct ask){ .fields = "x-api-key: other\r\n" })) == 2);
}

static void
long_prompts_fail_over(struct mesh *m)
{
    struct ask a = { .method = "POST", .how = "429", .body = 200000, .chunked = true };

    use_targets(m);
    for (unsigned i = 0; i < 3; i++)
        expect(m, ask(m, &a)->status == 200);
    a.chunked = false;
    expect(m, ask(m, &a)->status == 200);
    a.body = REPLAY_LARGE_BYTES_MAX + 1;
    expect(m, ask(m, &a)->status == 429);
}

static void
an_mcp_session_does_not_fail_over(struct mesh *m)
{
    char header[128];
    struct call *c;

    use_targets(m);
    m->response_headers = "mcp-session-id: a\r\n";
    (void)get(m);
    (void)snprintf(header, sizeof(header), "mcp-session-id: %.*s\r\n",
                   GS_SLICE_FMT(message_field(&m->last_response, "mcp-session-id")));
    c = ask(m, &(struct ask){ .method = "POST", .how = "500", .fields = header });
    expect(m, c->status == 500 && c->arrived == 1);
}

/* The first two providers and the name server fail at random. The last one works. */
static void
no_request_fails_while_one_provider_works(struct mesh *m)
{
    static const char *const moods[] = { "ok", "503", "429", "reset", "close", "junk", "late:40" };
    static const char *const names[] = { "0.test", "2-0.test", "x.test", "no.server" };

    use_targets(m);
    for (int round = 0; round < 40; round++) {
        struct instance *i = &m->instances[gs_rng_below(&m->rng, 2)];

        instance_mood(i, moods[gs_rng_below(&m->rng, GS_COUNT(moods))]);
        if (gs_rng_below(&m->rng, 4) == 0)
            instance_listen(i, !i->listener);
        machines.moving_name = names[gs_rng_below(&m->rng, GS_COUNT(names))];
        for (uint32_t k = 0; k < 6; k++) {
            (void)ask_start(m, &(struct ask){ .node = &m->nodes[k % 3], .leaves_ms = 1 });
            expect(m, upload(m, k % 3, NULL)->status == 200);
        }
        mesh_run(m, gs_rng_below(&m->rng, 4000) * MS);
    }
    mesh_until(m, m->calls_open == 0);
}

/* All instances get port 8000, so that they can share a name. */
static void
use_entry(struct mesh *m, const char *resolution)
{
    char yaml[512];

    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->instance_count; i++) {
        m->instances[i].listed = false;
        instance_listen(&m->instances[i], false);
        m->instances[i].address.port = 8000;
        instance_listen(&m->instances[i], true);
    }
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
    (void)snprintf(
        yaml, sizeof(yaml),
        "apiVersion: networking.istio.io/v1\nkind: ServiceEntry\nmetadata: { name: a }\n"
        "spec:\n  hosts: [tools]\n  resolution: %s\n  endpoints: [{ address: moving.test }]\n"
        "  ports: [{ name: web, number: 80, protocol: HTTP, targetPort: 8000 }]\n",
        resolution);
    expect(m, apply(&m->nodes[1], yaml) == 200);
}

/* One bit for each instance that gets requests during more than a TTL. Connections stay busy. */
static uint32_t
instances_used(struct mesh *m)
{
    uint32_t used = 0;

    for (int i = 0; i < 60; i++) {
        struct call *c = get(m);

        expect(m, c->status == 200);
        used |= 1u << (last_of(c) % 32);
        mesh_run(m, SIM_TTL_MS * MS / 50);
    }
    return used;
}

static void
follow_a_name(struct mesh *m, const char *resolution, uint32_t at_first)
{
    machines.moving_name = "1-2.test";
    use_entry(m, resolution);
    expect(m, instances_used(m) == at_first);
    machines.moving_name = "0.test";
    (void)instances_used(m);
    expect(m, instances_used(m) == 1);
    machines.moving_name = "no.server";
    expect(m, instances_used(m) == 1);
    machines.moving_name = "x.test";
    mesh_run(m, 2 * SIM_TTL_MS * MS);
    expect(m, strstr(get(m)->proxy_status, "no such name"));
}

/* The first target moves to a machine on which its port is closed, so that the second target
 * responds. The server at its old address stands for another container. */
static void
a_target_follows_its_container(struct mesh *m)
{
    use_targets(m);
    machines.moving_name = "0.test";
    expect(m, last_of(upload(m, 0, "last")) == 0);
    machines.moving_name = "2.test";
    machines.lookup_ns = 3 * RESOLVE_WAIT_MS * MS;
    mesh_run(m, (RESOLVE_CONTAINER_MS + 1) * MS);
    expect(m, last_of(upload(m, 0, NULL)) == 1);
}

static void
a_failed_connection_causes_a_lookup(struct mesh *m)
{
    machines.moving_name = "1.test";
    use_entry(m, "DNS_ROUND_ROBIN");
    instance_listen(&m->instances[1], false);
    expect(m, get(m)->status == 503);
    machines.moving_name = "2.test";
    mesh_run(m, RESOLVE_TTL_MIN_MS * MS);
    expect(m, last_of(get(m)) == 2);
}

static void
take_over_without_dns(struct mesh *m, const char *resolution, uint32_t used)
{
    machines.moving_name = "1-2.test";
    use_entry(m, resolution);
    expect(m, instances_used(m) == used);
    machines.moving_name = "no.server";
    for (int i = 0; i < 2; i++) { /* the process in between gets no request */
        (void)whole_take_over(&m->nodes[0]);
        mesh_run(m, 5 * SECOND);
    }
    expect(m, instances_used(m) == used);
}

static void
a_reload_keeps_resolved_endpoints(struct mesh *m)
{
    take_over_without_dns(m, "DNS", 1 << 1 | 1 << 2);
}

static void
a_reload_keeps_resolved_names(struct mesh *m)
{
    take_over_without_dns(m, "DNS_ROUND_ROBIN", 1 << 1);
}

static void
dns_uses_all_addresses(struct mesh *m)
{
    follow_a_name(m, "DNS", 1 << 1 | 1 << 2);
}

static void
dns_round_robin_uses_one_address(struct mesh *m)
{
    follow_a_name(m, "DNS_ROUND_ROBIN", 1 << 1);
}

static void
use_http2_provider(struct mesh *m)
{
    static char text[128];
    struct instance *provider = &m->instances[0];

    (void)snprintf(text, sizeof(text),
                   "external: [{ name: tools, protocol: http2, targets: ['http://0.test:%u'] }]\n",
                   provider->address.port);
    provider->listed = false;
    m->more_config = text;
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
}

/* The server may take the whole connection for that user's (RFC 4559). */
static void
a_login_is_not_shared(struct mesh *m)
{
    struct instance *provider = &m->instances[0];
    struct call *login;
    uint32_t accepted;

    use_http2_provider(m);
    accepted = provider->accepted;
    expect(m, get(m)->status == 200);
    login = ask_start(m, &(struct ask){ .how = "hold", .fields = "authorization: NTLM x\r\n" });
    mesh_until(m, login->arrived > 0);
    expect(m, get(m)->status == 200 && provider->accepted == accepted + 2);
    instance_release(provider);
    mesh_until(m, login->status == 200);
}

static void
a_login_at_an_instance_is_not_shared(struct mesh *m)
{
    uint32_t accepted;

    converge_within(m, 10 * SECOND);
    expect(m, ask(m, &(struct ask){ .fields = "authorization: Kerberos\tx\r\n" })->status == 200);
    accepted = m->instances[0].accepted;
    expect(m, get(m)->status == 200 && m->instances[0].accepted == accepted + 1);
}

/* Its connection serves nobody else, but it must not be replaced as a retired one is. */
static void
a_login_counts_for_max_connections(struct mesh *m)
{
    const struct ask login = { .how = "hold", .fields = "authorization: NTLM x\r\n" };
    struct instance *provider = &m->instances[0];
    struct call *first, *second;

    use_http2_provider(m);
    expect(m, apply(&m->nodes[0], "apiVersion: networking.istio.io/v1\nkind: DestinationRule\n"
                                  "metadata: { name: tools }\nspec: { host: tools, trafficPolicy: "
                                  "{ connectionPool: { tcp: { maxConnections: 1 } } } }\n") == 200);
    first = ask_start(m, &login);
    mesh_until(m, first->arrived > 0);
    second = ask_start(m, &login);
    mesh_run(m, SECOND / 2);
    expect(m, second->arrived == 0);
    instance_release(provider);
    mesh_until(m, first->status == 200 && second->arrived > 0);
    instance_release(provider);
    mesh_until(m, second->status == 200);
}

#define SCENARIO(run)                                                                              \
    {                                                                                              \
        "external." #run, run, .where = ONLY_EVERYWHERE, .setup = {                                \
            WHOLE,                                                                                 \
            .nodes = 3,                                                                            \
            .instances = 3                                                                         \
        }                                                                                          \
    }

const struct scenario_of_path external_scenarios[] = {
    SCENARIO(what_fails_over),
    SCENARIO(only_a_call_to_a_model_runs_twice),
    SCENARIO(credentials_stay_with_their_provider),
    SCENARIO(a_draining_node_reads_a_new_key),
    SCENARIO(a_replaced_process_reads_no_new_key),
    SCENARIO(a_refused_key_fails_over),
    SCENARIO(a_key_may_be_refused_without_a_401),
    SCENARIO(one_caller_does_not_move_the_others),
    SCENARIO(a_broken_stream_steers_later_requests),
    SCENARIO(one_429_steers_all_nodes),
    SCENARIO(a_cool_down_is_for_the_key_that_is_sent),
    SCENARIO(long_prompts_fail_over),
    SCENARIO(an_mcp_session_does_not_fail_over),
    SCENARIO(no_request_fails_while_one_provider_works),
    SCENARIO(a_reload_keeps_resolved_endpoints),
    SCENARIO(a_reload_keeps_resolved_names),
    SCENARIO(a_target_follows_its_container),
    SCENARIO(a_failed_connection_causes_a_lookup),
    SCENARIO(dns_uses_all_addresses),
    SCENARIO(dns_round_robin_uses_one_address),
    { "external.a_login_is_not_shared", a_login_is_not_shared, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 1, .instances = 1, .protocol = WORKLOAD_HTTP2 } },
    { "external.a_login_at_an_instance_is_not_shared", a_login_at_an_instance_is_not_shared,
      .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 1, .instances = 1 } },
    { "external.a_login_counts_for_max_connections", a_login_counts_for_max_connections,
      .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 1, .instances = 1, .protocol = WORKLOAD_HTTP2 } },
    { NULL },
};
