/* test_config_reload.c - which settings a running node may change when its configuration is read
 * again, and how differences are detected. */
#include "config_case.h"

#include <sys/stat.h>

#include "mesh/model/config/config_apply.h"
#include "mesh/node/instances/workloads.h"

#define TWO                                                                                        \
    "node: a\nservices:\n"                                                                         \
    "- name: one\n  instances:\n"                                                                  \
    "  - { address: 127.0.0.1:9001, labels: { version: v1 }, health: { http: /h } }\n"             \
    "- name: two\n  port: 81\n  instances:\n  - { address: 127.0.0.1:9002 }\n"

static struct config *running;

/* `running` is loaded from `text`; `config` is free for the next load. */
static void
run_by(const char *text)
{
    assert_loads(text);
    config_free(running);
    running = config;
    config = NULL;
}

static int
reload_teardown(void **state)
{
    config_free(running);
    running = NULL;
    return teardown(state);
}

/* Checks this text against the running configuration. */
static gs_err
check(const char *text)
{
    assert_loads(text);
    return config_check_reload(running, config, &problems);
}

static void
take_over(const char *text)
{
    if (check(text) != GS_E_OK) {
        show_problems();
        fail();
    }
    config_free(config_adopt(running, config));
    config = NULL;
}

/* ---- every row that needs a restart ---- */

static const struct {
    const char *path, *text; /* a value that differs from the default and from `base` */
} restarts[] = {
    { "node", "node: b\n" },
    { "zone", "zone: eu\n" },
    { "site", "site: eu\n" },
    { "sandbox", "sandbox: false\n" },
    { "namespace", "namespace: ai\n" },
    { "root_namespace", "root_namespace: ai\n" },
    { "state_dir", "state_dir: /tmp/x\n" },
    { "gossip.bind", "gossip: { bind: 127.0.0.1:1 }\n" },
    { "gossip.advertise", "gossip: { advertise: 192.0.2.1:1 }\n" },
    { "proxy.advertise", "proxy: { advertise: 192.0.2.1:1 }\n" },
    { "gossip.join", "gossip: { join: [192.0.2.1:1] }\n" },
    { "gossip.key_file", "gossip: { key_file: /tmp/k }\n" },
    { "gossip.leave_on_stop", "gossip: { leave_on_stop: true }\n" },
    { "proxy.mode", "proxy: { mode: off }\n" },
    { "proxy.outbound", "proxy: { outbound: 127.0.0.1:1 }\n" },
    { "proxy.inbound", "proxy: { inbound: 127.0.0.1:1 }\n" },
    { "proxy.forward", "proxy: { forward: [{ listen: 127.0.0.1:1, to: db:1 }] }\n" },
    { "proxy.workers", "proxy: { workers: 3 }\n" },
    { "admin.listen", "admin: { listen: 127.0.0.1:1 }\n" },
    { "admin.socket", "admin: { socket: /tmp/s }\n" },
    { "access_log.file", "access_log: { file: /tmp/l }\n" },
    { "identity.mode", "identity: { mode: off }\n" },
    { "identity.trust_domain", "identity: { trust_domain: example.org }\n" },
    { "capture.range", "capture: { range: 240.67.0.0/16 }\n" },
    { "kubernetes.api", "kubernetes: { api: https://a }\n" },
    { "kubernetes.account_dir", "kubernetes: { account_dir: /a }\n" },
    { "kubernetes.key_secret", "kubernetes: { key_secret: a }\n" },
    { "kubernetes.domain", "kubernetes: { domain: a }\n" },
    { "kubernetes.network_policy", "kubernetes: { network_policy: false }\n" },
    { "kubernetes.trusted_namespaces", "kubernetes: { trusted_namespaces: [a] }\n" },
};

#define FILES(certificate, key, bundle)                                                            \
    "identity: { mode: files, certificate: " certificate ", key: " key ", bundle: " bundle " }"

/* These are only valid together with their mode. */
static const struct {
    const char *path, *before, *after;
} of_modes[] = {
    { "identity.certificate", FILES("/a", "/a", "/a"), FILES("/b", "/a", "/a") },
    { "identity.key", FILES("/a", "/a", "/a"), FILES("/a", "/b", "/a") },
    { "identity.bundle", FILES("/a", "/a", "/a"), FILES("/a", "/a", "/b") },
    { "identity.socket", "identity: { mode: spiffe }", "identity: { mode: spiffe, socket: /a }" },
    { "identity.admin_socket",
      "identity: { mode: spiffe, admin_socket: /a }\nkubernetes: { api: https://a, enabled: true }",
      "identity: { mode: spiffe, admin_socket: /b }\nkubernetes: { api: https://a, enabled: true "
      "}" },
    { "kubernetes.api_policy_only", "kubernetes: { api: https://a, enabled: true }",
      "kubernetes: { api: https://a, enabled: true, api_policy_only: true }" },
    { "kubernetes.enabled", "kubernetes: { api: https://a }",
      "kubernetes: { api: https://a, enabled: true }" },
};

static bool
has_case(const char *path)
{
    for (size_t i = 0; i < GS_COUNT(restarts); i++) {
        if (strcmp(restarts[i].path, path) == 0)
            return true;
    }
    for (size_t i = 0; i < GS_COUNT(of_modes); i++) {
        if (strcmp(of_modes[i].path, path) == 0)
            return true;
    }
    return false;
}

static void
keys_that_need_a_restart_are_rejected(void **state)
{
    (void)state;
    for (size_t i = 0; i < schema_count; i++) {
        if (schema_rows[i].object == SCHEMA_CONFIG && schema_rows[i].restart &&
            !has_case(schema_rows[i].path))
            fail_msg("no case for %s", schema_rows[i].path);
    }
    for (size_t i = 0; i < GS_COUNT(restarts); i++) {
        bool node = strcmp(restarts[i].path, "node") == 0;
        char text[256];

        run_by("node: a\n");
        (void)snprintf(text, sizeof(text), "%s%s", node ? "" : "node: a\n", restarts[i].text);
        assert_int_equal(check(text), GS_E_INVALID);
        assert_string_equal(only_error()->field, restarts[i].path);
        assert_string_equal(only_error()->code, "GS0022");
        assert_int_equal(only_error()->line, node ? 1 : 2);
        assert_non_null(only_error()->hint);
        run_by(text); /* the other way round: the text does not contain the key */
        assert_int_equal(check("node: a\n"), GS_E_INVALID);
        assert_string_equal(only_error()->field, restarts[i].path);
        assert_int_equal(check(text), GS_E_OK);
    }
    for (size_t i = 0; i < GS_COUNT(of_modes); i++) {
        run_by(of_modes[i].before);
        assert_int_equal(check(of_modes[i].after), GS_E_INVALID);
        assert_string_equal(only_error()->field, of_modes[i].path);
    }
}

static void
listeners_cannot_be_added_or_removed(void **state)
{
    static const char with[] = "services:\n- { name: a, outbound: 127.0.0.1:5000 }\n- name: b\n";

    (void)state;
    run_by(with);
    assert_int_equal(check("services:\n- name: b\n- { outbound: 127.0.0.1:5000, name: a }\n"),
                     GS_E_OK);
    assert_int_equal(check("services:\n- { name: a, outbound: 127.0.0.1:5001 }\n"), GS_E_INVALID);
    assert_string_equal(only_error()->field, "services[0].outbound");
    assert_int_equal(only_error()->line, 2);
    assert_int_equal(check("services:\n- name: b\n"), GS_E_INVALID);
    assert_string_equal(only_error()->field, "services");
    assert_non_null(strstr(only_error()->message, "a.default has outbound, and would be removed"));
    run_by("services:\n- name: b\n");
    assert_int_equal(check(with), GS_E_INVALID);
    assert_string_equal(only_error()->field, "services[0].outbound");
    assert_non_null(strstr(only_error()->message, "a.default has outbound, and would be added"));
}

static void
all_errors_are_reported_at_once(void **state)
{
    (void)state;
    run_by(TWO);
    assert_int_equal(
        check("zone: x\nnode: b\nproxy: { workers: 2 }\n" INSTANCE "  outbound: 127.0.0.1:5000\n"),
        GS_E_INVALID);
    assert_int_equal(problems.errors, 4);
}

/* ---- files ---- */

static void
an_empty_file_is_rejected_if_there_were_services(void **state)
{
    (void)state;
    run_by(TWO);
    assert_int_equal(check(""), GS_E_INVALID);
    assert_string_equal(only_error()->code, "GS0010");
    assert_int_equal(check("# services\n"), GS_E_INVALID);
    assert_non_null(only_error()->hint);
    assert_int_equal(check("node: a\nservices: []\n"), GS_E_OK);
    run_by(""); /* it never had services */
    assert_int_equal(check("# nothing\n"), GS_E_OK);
}

static void
only_regular_files_are_read_again(void **state)
{
    struct config_opts opts = { .file = file, .reload = true };

    (void)state;
    write_file(GS_SLICE("node: a\n"));
    assert_int_equal(load_opts(&opts), GS_E_OK);
    (void)unlink(file);
    assert_int_equal(mkfifo(file, 0600), 0);
    assert_int_equal(load_opts(&opts), GS_E_INVALID); /* and does not wait for a writer */
    assert_non_null(strstr(only_error()->message, "not a regular file"));
    (void)unlink(file);
    assert_int_equal(load_opts(&opts), GS_E_INVALID);
    opts.file = "/dev/null";
    assert_int_equal(load_opts(&opts), GS_E_INVALID);
}

/* ---- applying changes ---- */

static void
allowed_changes_are_applied_in_place(void **state)
{
    const char *node;
    const char *state_dir;

    (void)state;
    run_by(TWO);
    node = running->node;
    state_dir = running->state_dir;
    take_over("# one line more\n" TWO
              "timeouts: { connect: 3s, drain: 1m }\nlog: { level: debug }\n");
    assert_int_equal(running->timeouts.connect_ms, 3000);
    assert_int_equal(running->timeouts.drain_ms, 60000);
    assert_int_equal(running->log.level, GS_LOG_DEBUG);
    assert_int_equal(running->services.count, 2);
    assert_true(running->node == node); /* the same memory */
    assert_true(running->state_dir == state_dir);
    assert_int_equal(config_origin_of(running, schema_find("node"))->line, 2);
    take_over("node: a\nservices: []\n");
    assert_int_equal(running->services.count, 0);
    assert_int_equal(running->timeouts.connect_ms, 1000); /* the default again */
    assert_int_equal(running->log.level, GS_LOG_INFO);
    for (int i = 0; i < 20; i++)
        take_over(i % 2 ? TWO : "node: a\nservices:\n- name: three\n");
    assert_string_equal(running->services.items[1].name, "two");
    assert_true(running->node == node);
}

/* ---- differences ---- */

/* Would a reload from `running` to `config` leave the service unchanged? */
static bool
is_unchanged(size_t index)
{
    struct gs_addr outbound = running->proxy.outbound;
    const struct node_workloads source = { .outbounds = { &outbound, 1 } };
    struct workload_table *before = node_workloads_of(&source, running);
    struct workload_table *after = node_workloads_of(&source, config);
    const struct local_service *s = &before->services.items[index];
    const struct local_service *now = local_services_find(&after->services, s);
    bool same;

    same = now && now->hash == s->hash;
    workload_table_unref(before);
    workload_table_unref(after);
    return same;
}

/* The keys that a reload from `running` to `config` would report. */
static const char *
changed_keys(void)
{
    static char text[256];
    struct gs_buf keys;

    gs_buf_init(&keys, sizeof(text));
    config_changed_keys(running, config, &keys);
    (void)snprintf(text, sizeof(text), "%s", gs_buf_cstr(&keys));
    gs_buf_fini(&keys);
    return text;
}

static void
formatting_is_not_a_difference(void **state)
{
    static const char other[] = "services: [ { port: 81, name: two, namespace: default,\n"
                                "    instances: [ { address: '127.0.0.1:9002' } ] },\n"
                                "  { name: one, instances: [ { labels: { 'version': \"v1\" },\n"
                                "    health: { http: /h, interval: 2000ms, rise: 1 },\n"
                                "    address: 127.0.0.1:9001 } ] } ]\nnode: a\n";

    (void)state;
    run_by(TWO);
    assert_int_equal(check(other), GS_E_OK);
    assert_true(is_unchanged(0) && is_unchanged(1));
    assert_string_equal(changed_keys(), "");
}

static void
every_changed_value_is_a_difference(void **state)
{
    static const char *const others[] = {
        "services:\n- name: one\n",
        "services:\n- name: one\n  instances:\n  - { address: 127.0.0.1:9002, labels: { version: "
        "v1 },"
        " health: { http: /h } }\n",
        "services:\n- name: one\n  instances:\n  - { address: 127.0.0.1:9001, labels: { version: "
        "v2 },"
        " health: { http: /h } }\n",
        "services:\n- name: one\n  instances:\n  - { address: 127.0.0.1:9001, labels: { version: "
        "v1, a: b },"
        " health: { http: /h } }\n",
        "services:\n- name: one\n  instances:\n  - { address: 127.0.0.1:9001, labels: { version: "
        "v1 },"
        " health: { http: /x } }\n",
        "services:\n- name: one\n  instances:\n  - { address: 127.0.0.1:9001, labels: { version: "
        "v1 },"
        " health: { tcp: true } }\n",
        "services:\n- name: one\n  instances:\n  - { address: 127.0.0.1:9001, labels: { version: "
        "v1 },"
        " health: { http: /h, fall: 9 } }\n",
        "services:\n- name: one\n  identity: { uid: 7 }\n  instances:\n"
        "  - { address: 127.0.0.1:9001, labels: { version: v1 }, health: { http: /h } }\n",
        "services:\n- name: one\n  identity: { service_account: a }\n  instances:\n"
        "  - { address: 127.0.0.1:9001, labels: { version: v1 }, health: { http: /h } }\n",
    };
    struct config_service nobody = { .name = "one", .ns = "elsewhere", .port = 80 };

    (void)state;
    run_by(TWO);
    for (size_t i = 0; i < GS_COUNT(others); i++) {
        const struct config_service *s = &running->services.items[0];

        assert_loads(others[i]);
        assert_non_null(config_find_service(&config->services, s));
        assert_false(is_unchanged(0));
        assert_null(config_find_service(&config->services, &nobody));
    }
    assert_loads("timeouts: { idle: 1s, body_idle: 60s }\n"); /* a default has an effect here */
    assert_string_equal(changed_keys(), "timeouts.body_idle,timeouts.idle");
}

/* ---- every row that a reload applies ---- */

/* Two values for each row whose type and limits do not suggest any. A list needs none, because its
 * items have rows. */
static const char *const samples[][3] = {
    { "tracing.endpoint", "http://a:4318", "http://b:4318" },
    { "capture.guard_users", "['1001']", "['1002']" },
    { "tracing.sample", "2%", "3%" },
    { "identity.rotate_every", "30d", "60d" },
    { "services[].listener_cgroup", "a.service", "b.service" },
    { "services[].identity.cgroup", "a.service", "b.service" },
    { "services[].instances[].address", "127.0.0.1:9001", "127.0.0.1:9002" },
    { "services[].instances[].labels", "{ a: b }", "{ a: c }" },
    { "services[].instances[].health.http", "/a", "/b" },
    { "services[].instances[].health.status", "[200], http: /", "[200, 204], http: /" },
    { "services[].instances[].health.interval", "3s", "4s" },
    { "external[].protocol", "http", "http2" },
    { "external[].targets", "[https://a]", "[https://b]" },
    { "external[].ca_file", "/etc/passwd", "/etc/group" }, /* any files that exist */
};

static const char *
sample(const struct schema_row *row, unsigned which, struct gs_arena *a)
{
    struct gs_slice words = gs_slice_str(row->value.words ? row->value.words : ""), word;

    for (size_t i = 0; i < GS_COUNT(samples); i++) {
        if (strcmp(samples[i][0], row->path) == 0)
            return samples[i][1 + which];
    }
    switch (row->value.kind) {
    case VALUE_BOOL:
        return which ? "true" : "false";
    case VALUE_UINT:
        return gs_arena_printf(a, "%u", (unsigned)row->value.min + 1 + which);
    case VALUE_DURATION:
        return which ? "700ms" : "800ms";
    case VALUE_MODELS:
        return which ? "[b]" : "[c]";
    case VALUE_WORD:
        for (unsigned i = 0; i <= which; i++)
            assert_true(gs_slice_cut(&words, '|', &word));
        return gs_arena_strdup(a, word);
    default:
        return which ? "b" : "c";
    }
}

/* A file with this one value, and with the keys that the items of its lists require. */
static const char *
file_with(const char *path, const char *value, struct gs_arena *a)
{
    static const char *const required[][2] = { { "services[]", "name: a" },
                                               { "instances[]", "address: 127.0.0.1:9001" },
                                               { "external[]", "name: a" },
                                               { "external[]",
                                                 "targets: [https://a, https://b]" } };
    const char *dot = strchr(path, '.'), *inner;
    int len = dot ? (int)(dot - path) : 0;

    if (!dot)
        return gs_arena_printf(a, "%s: %s", path, value);
    inner = file_with(dot + 1, value, a);
    if (dot[-1] != ']')
        return gs_arena_printf(a, "%.*s: { %s }", len, path, inner);
    for (size_t i = 0; i < GS_COUNT(required); i++) {
        if (strncmp(path, required[i][0], (size_t)len) == 0 &&
            strncmp(inner, required[i][1], strcspn(required[i][1], " ")) != 0)
            inner = gs_arena_printf(a, "%s, %s", inner, required[i][1]);
    }
    if (strncmp(path, "services", 8) == 0 && strncmp(inner, "instances", 9) != 0)
        inner = gs_arena_printf(a, "%s, instances: [{ address: 127.0.0.1:9001 }]", inner);
    return gs_arena_printf(a, "%.*s: [{ %s }]", len - 2, path, inner);
}

/* A reload that finds no difference does not pass the new values on to the workers. */
static void
each_key_that_may_change_is_applied_alone(void **state)
{
    struct gs_arena a;

    (void)state;
    gs_arena_init(&a, NULL, 0, 4096);
    for (const struct schema_row *row = schema_rows; row < schema_rows + schema_count; row++) {
        const char *key = gs_arena_strdup(&a, gs_slice(row->path, strcspn(row->path, "["))), *text;
        bool is_of_service = strcmp(key, "services") == 0;

        if (row->restart || row->value.kind == VALUE_LIST)
            continue;
        if (strstr(row->path, "health.tcp")) /* it changes only together with `http` or `grpc` */
            continue;
        run_by(file_with(row->path, sample(row, 0, &a), &a));
        text = file_with(row->path, sample(row, 1, &a), &a);
        assert_int_equal(check(text), GS_E_OK);
        if (is_of_service ? is_unchanged(0) : strcmp(changed_keys(), key) != 0)
            fail_msg("a reload does not notice %s", row->path);
        take_over(text);
        assert_loads(text);
        assert_true(is_of_service ? is_unchanged(0) : !changed_keys()[0]);
    }
    gs_arena_fini(&a);
}

int
main(void)
{
#define RELOAD(name) cmocka_unit_test_setup_teardown(name, setup, reload_teardown)
    const struct CMUnitTest tests[] = {
        RELOAD(keys_that_need_a_restart_are_rejected),
        RELOAD(listeners_cannot_be_added_or_removed),
        RELOAD(all_errors_are_reported_at_once),
        RELOAD(an_empty_file_is_rejected_if_there_were_services),
        RELOAD(only_regular_files_are_read_again),
        RELOAD(allowed_changes_are_applied_in_place),
        RELOAD(formatting_is_not_a_difference),
        RELOAD(every_changed_value_is_a_difference),
        RELOAD(each_key_that_may_change_is_applied_alone),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
