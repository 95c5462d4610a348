/* kubernetes.c - the watch of the Kubernetes API, against the server of apiserver.c. */
#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/limits/api.h>

#include "mesh/features/kubernetes/watch/view.h"
#include "mesh/features/kubernetes/watch/watch.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"

#define RULES KUBE_POLICY /* DestinationRules */
#define ROUTES (KUBE_POLICY + 1)
#define NAMES 6 /* of each kind */
#define SERVICE_LABEL "\"kubernetes.io/service-name\":\"%s\""
/* A silent watch is opened again after 90 s, and a missing CRD counts after 60 s more. */
#define RECOVERY_NS (180 * SECOND)

static const unsigned changing[] = { KUBE_NAMESPACE, KUBE_SERVICE, KUBE_SLICE,
                                     KUBE_POD,       RULES,        ROUTES };

static uint32_t
below(struct mesh *m, uint32_t limit)
{
    return gs_rng_below(&m->rng, limit);
}

/* ---- objects ---- */

static void
put_service(const char *name, unsigned first_port, unsigned ports)
{
    struct gs_buf body;

    gs_buf_init(&body, 65536);
    gs_buf_put_str(&body, "\"spec\":{\"selector\":{\"app\":\"a\"},\"ports\":[");
    for (unsigned i = 0; i < ports; i++)
        gs_buf_printf(&body, "%s{\"port\":%u}", i > 0 ? "," : "", first_port + i);
    gs_buf_put_str(&body, "]}");
    apiserver_put(KUBE_SERVICE, name, "", gs_buf_cstr(&body));
    gs_buf_fini(&body);
}

static void
put_slice(const char *name, const char *service, unsigned endpoints)
{
    struct gs_buf body;
    char labels[80];

    (void)snprintf(labels, sizeof(labels), SERVICE_LABEL, service);
    gs_buf_init(&body, 65536);
    gs_buf_put_str(&body, "\"ports\":[{\"port\":8080}],\"endpoints\":[");
    for (unsigned i = 0; i < endpoints; i++)
        gs_buf_printf(&body, "%s{\"addresses\":[\"10.244.0.%u\"]}", i > 0 ? "," : "", i + 1);
    gs_buf_put_str(&body, "]");
    apiserver_put(KUBE_SLICE, name, labels, gs_buf_cstr(&body));
    gs_buf_fini(&body);
}

/* One policy in five is refused. The pods have texts that look like the end of an object. */
static void
put_random(struct mesh *m, unsigned kind, const char *name)
{
    const char *unknown = below(m, 5) == 0 ? ",\"unknown\":1" : "";
    char labels[80] = "", body[256] = "\"spec\":{}", service[8];

    (void)snprintf(service, sizeof(service), "o%u", below(m, NAMES));
    if (kind == KUBE_SERVICE) {
        put_service(name, 80 + below(m, 3), 1 + below(m, 2));
        return;
    }
    if (kind == KUBE_SLICE) {
        put_slice(name, service, below(m, 4));
        return;
    }
    if (kind == KUBE_NAMESPACE)
        (void)snprintf(labels, sizeof(labels), "\"istio-injection\":\"%s\"", service);
    else if (kind == KUBE_POD)
        (void)snprintf(labels, sizeof(labels), "\"app\":\"a\",\"text\":\"%s\\\"}]\\\\\"", service);
    else if (kind == RULES)
        (void)snprintf(body, sizeof(body),
                       "\"spec\":{\"host\":\"%s\",\"subsets\":[{\"name\":\"%s\","
                       "\"labels\":{\"a\":\"b\"}}]%s}",
                       name, service, unknown);
    else
        (void)snprintf(body, sizeof(body),
                       "\"spec\":{\"hosts\":[\"%s\"],\"http\":[{\"route\":[{\"destination\":"
                       "{\"host\":\"%s\"}}]}]%s}",
                       name, service, unknown);
    apiserver_put(kind, name, labels, body);
}

static void
change_objects(struct mesh *m, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        unsigned kind = changing[below(m, GS_COUNT(changing))];
        char name[8];

        (void)snprintf(name, sizeof(name), "o%u", below(m, NAMES));
        if (below(m, 3) == 0)
            apiserver_delete(kind, name);
        else if (kind < KUBE_POLICY || api.served[kind])
            put_random(m, kind, name);
    }
}

/* ---- steps of the scenarios ---- */

static void
start(struct mesh *m, unsigned changes)
{
    apiserver_init(m);
    api.page_objects = 2;
    change_objects(m, changes);
    cluster_start(m, "");
    cluster_converge_within(m, 20 * SECOND);
    cluster_run(m, SECOND); /* until all watches are open */
}

static void
set_fault(unsigned kind, enum api_fault fault)
{
    api.faults[kind] = fault;
    if (fault != API_NO_FAULT)
        apiserver_strike(kind, fault);
}

static void
set_all_faults(enum api_fault fault)
{
    for (unsigned kind = 0; kind < API_KINDS; kind++)
        set_fault(kind, fault);
}

/* Like many changes of objects that no node watches. */
static void
compact(void)
{
    apiserver_put(API_OTHER, "lease", "", "\"spec\":{}");
    api.compacted = api.versions.count;
}

static bool
check_has(struct mesh *m, const char *text)
{
    return strstr(operator_get(&m->nodes[0], "/api/v1/check"), text);
}

static struct kube_watch *
watch_of(struct mesh *m, unsigned kind)
{
    return process_watch(m->nodes[0].process, kind);
}

/* ---- lists and watches ---- */

static void
changes_during_an_outage(struct mesh *m)
{
    start(m, 60);
    put_random(m, RULES, "gone");
    cluster_converge_within(m, SECOND);
    server_stop(&api.server);
    change_objects(m, 30);
    apiserver_delete(RULES, "gone");
    compact();
    cluster_run(m, 30 * SECOND);
    api.expiry_percent = 100;
    apiserver_start();
    cluster_run(m, 15 * SECOND);
    api.expiry_percent = 0;
    cluster_converge_within(m, 30 * SECOND);
    expect(m, api.gone_watches > 0 && api.gone_pages > 0);
    apiserver_fini();
}

/* No fault but 410 needs a new list. */
static void
each_fault_ends(struct mesh *m)
{
    start(m, 30);
    machines.split_ppm = 500000;
    for (enum api_fault fault = API_NO_FAULT + 1; fault < API_FAULTS; fault++) {
        set_fault(KUBE_SERVICE, fault);
        set_fault(RULES, fault);
        put_random(m, KUBE_SERVICE, "o0");
        put_random(m, RULES, "o0");
        cluster_run(m, 20 * SECOND);
        set_all_faults(API_NO_FAULT);
        cluster_converge_within(m, RECOVERY_NS);
        cluster_run(m, 2 * SECOND);
        expect(m, api.struck[fault] >= 2);
    }
    expect(m, api.lists[KUBE_SERVICE] == 1 && api.lists[RULES] == 1);
    apiserver_fini();
}

static void
retry_after_is_followed(struct mesh *m)
{
    start(m, 0);
    api.faults[KUBE_SERVICE] = API_TOO_MANY;
    apiserver_strike(KUBE_SERVICE, API_CUTS);
    cluster_until(m, api.struck[API_TOO_MANY] == 1);
    cluster_run(m, 2 * SECOND);
    expect(m, api.struck[API_TOO_MANY] == 1);
    apiserver_fini();
}

static void
a_bookmark_saves_a_list(struct mesh *m)
{
    start(m, 10);
    compact();
    cluster_until(m, api.bookmarks > 0);
    cluster_run(m, SECOND);
    apiserver_strike(KUBE_SERVICE, API_CUTS);
    put_service("late", 80, 1);
    cluster_converge_within(m, 5 * SECOND);
    expect(m, api.lists[KUBE_SERVICE] == 1);
    apiserver_fini();
}

static void
a_crd_comes_and_goes(struct mesh *m)
{
    static const char *const versions[] = { "v1alpha3", "v1", NULL, "v1beta1" };

    apiserver_init(m);
    apiserver_serve(RULES, NULL);
    cluster_start(m, "");
    cluster_converge_within(m, 20 * SECOND);
    for (size_t i = 0; i < GS_COUNT(versions); i++) {
        cluster_run(m, 20 * SECOND);
        apiserver_serve(RULES, versions[i]);
        if (versions[i])
            put_random(m, RULES, versions[i]);
        cluster_converge_within(m, 15 * SECOND);
    }
    apiserver_fini();
}

/* The writer would delete the copy of an object that another node has just seen. */
static void
only_a_response_confirms_a_missing_crd(struct mesh *m)
{
    struct kube_watch *w;
    uint64_t since_ms;

    start(m, 0);
    w = watch_of(m, RULES);
    apiserver_serve(RULES, NULL);
    cluster_converge_within(m, 20 * SECOND);
    since_ms = m->nodes[0].loop->now_ms;
    api.faults[RULES] = API_HANGS;
    cluster_until(m, api.struck[API_HANGS] > 0);
    expect(m, w->started_ms > since_ms && !kube_watch_confirm(w, since_ms));
    api.faults[RULES] = API_NO_FAULT;
    cluster_until(m, w->failing_ms != 0);
    cluster_until(m, w->failing_ms == 0);
    expect(m, kube_watch_confirm(w, since_ms));

    /* The newest version was requested too early, although the older ones were not. */
    machines.lookup_ns = 100 * MS;
    cluster_until(m, w->request.is_active);
    since_ms = w->started_ms;
    cluster_until(m, !w->request.is_active);
    expect(m, !kube_watch_confirm(w, since_ms));
    apiserver_fini();
}

/* The oracle for busy loops judges it. */
static void
a_failing_list_of_an_old_version_backs_off(struct mesh *m)
{
    uint64_t since_ms;

    apiserver_init(m);
    apiserver_serve(RULES, "v1beta1");
    cluster_start(m, "");
    cluster_converge_within(m, 20 * SECOND);
    cluster_run(m, SECOND);
    since_ms = m->nodes[0].loop->now_ms;
    api.faults[RULES] = API_BROKEN;
    kube_watch_list_again(watch_of(m, RULES));
    for (int i = 0; i < 200; i++) {
        cluster_run(m, 30 * MS);
        expect(m, !kube_watch_confirm(watch_of(m, RULES), since_ms));
    }
    expect(m, api.struck[API_BROKEN] > 1);
    apiserver_fini();
}

/* ---- limits ---- */

static void
a_policy_gets_room_again(struct mesh *m)
{
    size_t bytes = 250000; /* a namespace has room for eight */
    char *body = gs_alloc(bytes + 32), name[8];

    start(m, 0);
    (void)snprintf(body, bytes + 32, "\"spec\":{\"text\":\"%0*d\"}", (int)bytes, 0);
    for (int i = 0; i < 9; i++) {
        (void)snprintf(name, sizeof(name), "o%d", i);
        apiserver_put(RULES, name, "", body);
    }
    cluster_run(m, 35 * SECOND);
    expect(
        m,
        view_find(process_view(m->nodes[0].process), RULES, "shop", GS_SLICE("o8"))->is_too_large);
    expect(m, api.lists[RULES] == 1);
    apiserver_delete(RULES, "o0");
    cluster_run(m, 100 * MS);
    server_stop(&api.server); /* attempts without a watch do not lengthen the pause */
    cluster_run(m, 250 * SECOND);
    apiserver_start();
    cluster_run(m, 65 * SECOND);
    cluster_converge_within(m, 0);
    expect(m, api.lists[RULES] == 2);

    for (int i = 0; i < 12; i++) { /* a tenant does that on purpose, for 8 minutes */
        (void)snprintf(name, sizeof(name), "p%d", i);
        apiserver_put(RULES, name, "", body);
        (void)snprintf(name, sizeof(name), i == 0 ? "o8" : "p%d", i - 1);
        apiserver_delete(RULES, name);
        cluster_run(m, 40 * SECOND);
    }
    expect(m, api.lists[RULES] > 2 && api.lists[RULES] <= 6);
    gs_free(body);
    apiserver_fini();
}

/* The last object is shortened, and its rest still overfills the namespace. */
static void
a_new_list_keeps_what_has_room(struct mesh *m)
{
    size_t bytes = 250000;
    char *body = gs_alloc(bytes + 32), name[8];
    const struct view *v;

    start(m, 0);
    v = process_view(m->nodes[0].process);
    for (int i = 0; i < 10; i++) {
        size_t used = 0, len = bytes;

        for (size_t k = 0; k < v->kinds[RULES].count; k++)
            used += v->kinds[RULES].items[k]->text.len;
        if (i == 8) /* it leaves about 30 bytes of 2 MiB */
            len = (2u << 20) - used - (v->kinds[RULES].items[0]->text.len - bytes) - 30;
        (void)snprintf(body, bytes + 32, "\"spec\":{\"text\":\"%0*d\"}", (int)len, 0);
        (void)snprintf(name, sizeof(name), "o%d", i);
        apiserver_put(RULES, name, "", body);
        cluster_run(m, SECOND);
    }
    gs_free(body);
    kube_watch_list_again(watch_of(m, RULES));
    cluster_run(m, 2 * SECOND);
    expect(m, api.lists[RULES] == 2 && v->kinds[RULES].count == 10);
    for (size_t k = 0; k < 10; k++)
        expect(m, v->kinds[RULES].items[k]->is_too_large == (k == 9));
    apiserver_fini();
}

static void
a_service_gets_room_again(struct mesh *m)
{
    static const char *const names[] = { "first", "second", "third" };

    start(m, 0);
    for (size_t i = 0; i < GS_COUNT(names); i++) { /* a namespace has room for 16,384 */
        put_service(names[i], 80, i == 0 ? 40 : 26);
        put_slice(names[i], names[i], 250);
        cluster_converge_within(m, SECOND);
    }
    expect(m, check_has(m, "services shop/second"));
    apiserver_delete(KUBE_SERVICE, "first");
    for (int i = 0; i < 70 && check_has(m, "services shop/second"); i++)
        cluster_run(m, 500 * MS);
    expect(m, check_has(m, "services shop/third")); /* each tick tries only one */
    cluster_run(m, 2 * SECOND);
    expect(m, !check_has(m, "services shop/"));
    apiserver_fini();
}

/* ---- writes ---- */

static void
put_refused_policy(void)
{
    apiserver_put(RULES, "wrong", "", "\"spec\":{\"host\":\"a\",\"unknown\":1}");
}

/* The node has the key, and the Secret is empty. */
static void
start_with_secret(struct mesh *m, enum api_fault fault)
{
    struct machine *at = m->nodes[0].machine;

    apiserver_init(m);
    api.faults[API_OTHER] = fault;
    apiserver_put(API_SECRETS, "key", "", "\"data\":{}");
    disk_put(at, "/var/lib/gossamer/gossip.key", disk_get(at, WHOLE_KEY_FILE));
    m->keeps_key = true;
    cluster_start(m, ", key_secret: key");
    cluster_until(m, api.writes == 1);
}

static void
a_stalled_event_is_repeated(struct mesh *m)
{
    start(m, 0);
    api.faults[API_OTHER] = API_STALLS;
    put_refused_policy();
    cluster_until(m, api.writes == 1);
    put_random(m, RULES, "wrong");
    put_refused_policy();
    cluster_until(m, api.writes == 2);
    apiserver_fini();
}

static void
a_stalled_secret_is_repeated(struct mesh *m)
{
    start_with_secret(m, API_STALLS);
    cluster_until(m, api.writes == 2);
    apiserver_fini();
}

/* The simulator has no parent, so the scenario sends the request. */
static void
a_stalled_untaint_ends(struct mesh *m)
{
    struct kube_request *r;

    start(m, 0);
    api.faults[API_OTHER] = API_STALLS;
    r = process_untaint(m->nodes[0].process);
    kube_request_start(r, "PATCH", "/api/v1/nodes/n0", GS_SLICE("[]"));
    cluster_until(m, r->status == 200);
    cluster_until(m, !r->is_active);
    apiserver_fini();
}

static void
a_403_ends_with_the_need_to_write(struct mesh *m)
{
    start_with_secret(m, API_FORBIDDEN);
    put_refused_policy();
    cluster_run(m, 2500 * MS);
    expect(m, check_has(m, "update secrets") && check_has(m, "create events"));
    apiserver_put(API_SECRETS, "key", "", /* the key of whole.c */
                  "\"data\":{\"mesh.key\":"
                  "\"TURFeU16UTFOamM0T1dGaVkyUmxaakF4TWpNME5UWTNPRGxoWW1Oa1pXWT0K\"}");
    apiserver_delete(RULES, "wrong");
    cluster_run(m, 2 * SECOND);
    expect(m, !check_has(m, "update secrets"));
    expect(m, !check_has(m, "create events"));
    apiserver_fini();
}

/* ---- kubernetes.api_policy_only ---- */

#define POLICIES (KUBE_POLICY + 3) /* AuthorizationPolicies */
#define ONLY_API ", api_policy_only: true"
#define AS_COPY ", annotations: { " POLICY_SOURCE ": " POLICY_SOURCE_CLUSTER " }"
#define OBJECT(api, kind, metadata, spec)                                                          \
    "{ apiVersion: " api "/v1, kind: " kind ", metadata: { namespace: shop, name: " metadata       \
    " }, spec: { " spec " } }"
#define ALLOW_ALL(metadata)                                                                        \
    OBJECT("security.istio.io", "AuthorizationPolicy", metadata, "rules: [{}]")
#define ROUTE_TO(name, subset)                                                                     \
    OBJECT("networking.istio.io", "VirtualService", name,                                          \
           "hosts: [" name "], http: [{ route: [{ destination: { host: web" subset " } }] }]")
#define SPEC_TO(subset)                                                                            \
    "\"spec\":{\"hosts\":[\"gone\"],\"http\":[{\"route\":[{\"destination\":{\"host\":"             \
    "\"web\"" subset "}}]}]}"

struct forgery {
    struct gossip_call call;
    struct gossip_op op;
    bool is_written;
};

static void
run_forgery(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    struct gossip_put_result result;

    GS_ASSERT(gossip_put(g, now_ms, wall_ms, &GS_CONTAINER(c, struct forgery, call)->op, 1, &result,
                         NULL) == GS_E_OK);
}

static void
on_forged(struct gossip_call *c)
{
    GS_CONTAINER(c, struct forgery, call)->is_written = true;
}

/* Node 1 writes or deletes the record of an object, without any of its own checks. */
static void
forge(struct mesh *m, const char *yaml, bool deletes)
{
    struct forgery f = { { .run = run_forgery, .done = on_forged } };
    struct gs_problems problems;
    char key[POLICY_KEY_TEXT];
    const struct policy_object *o;
    struct tree_docs docs;
    struct manifest read;
    struct gs_buf value;

    manifest_init(&read);
    gs_problems_init(&problems);
    gs_buf_init(&value, OBJECT_BYTES_MAX);
    GS_ASSERT(tree_parse_yaml(gs_slice_str(yaml), NULL, &read.arena, &docs, &problems) == GS_E_OK);
    GS_ASSERT(manifest_read(&read, &docs, &(struct manifest_options){ .ns = GS_SLICE("shop") },
                            &problems) == GS_E_OK);
    o = read.objects[0];
    GS_ASSERT(policy_encode(o, &value) == GS_E_OK);
    f.op = (struct gossip_op){ (uint16_t)o->kind,
                               gs_slice_str(policy_key(o->kind, o->ns, o->name, key)),
                               gs_buf_slice(&value), deletes };
    gossip_loop_call(process_gossip(m->nodes[1].process), &f.call);
    cluster_until(m, f.is_written);
    cluster_run(m, SECOND);
    gs_buf_fini(&value);
    gs_problems_fini(&problems);
    manifest_fini(&read);
}

/* On node 0; NULL: none. */
static const struct policy_object *
active(struct mesh *m, enum policy_kind kind, const char *name)
{
    struct model_object o;

    return model_find_object(process_model(m->nodes[0].process), kind, GS_SLICE("shop"),
                             gs_slice_str(name), &o)
               ? o.active
               : NULL;
}

static bool
is_closed(struct mesh *m, const char *name)
{
    const struct policy_object *o = active(m, POLICY_AUTHORIZATION, name);

    return o && o->authz.rules.count == 0;
}

static void
restart_first(struct mesh *m)
{
    whole_restart(&m->nodes[0]);
    cluster_until(m, !process_is_stopping(m->nodes[0].process) &&
                         process_is_ready(m->nodes[0].process));
}

static void
gossip_loosens_no_policy(struct mesh *m)
{
    apiserver_init(m);
    apiserver_put(POLICIES, "closed", "", "\"spec\":{}");
    cluster_start(m, "");
    cluster_converge_within(m, 20 * SECOND);
    forge(m, ALLOW_ALL("early"), false);
    forge(m, ROUTE_TO("saved", ""), false);
    forge(m, ROUTE_TO("saved", ", subset: none"), false); /* mesh.state keeps the former version */
    expect(m,
           active(m, POLICY_AUTHORIZATION, "early") && active(m, POLICY_VIRTUAL_SERVICE, "saved"));
    apiserver_put(ROUTES, "saved", "", "\"spec\":{\"unknown\":1}");
    cluster_run(m, SECOND);
    server_stop(&api.server);
    cluster_run(m, 2 * SECOND);
    forge(m, ALLOW_ALL("closed" AS_COPY), false);
    expect(m, !is_closed(m, "closed")); /* all of these attacks work without the setting */

    cluster_configure(m, ONLY_API);
    restart_first(m);
    expect(m, !active(m, POLICY_AUTHORIZATION, "early") && is_closed(m, "closed"));
    expect(m, !active(m, POLICY_VIRTUAL_SERVICE, "saved"));
    for (int is_up = 0; is_up < 2; is_up++) {
        forge(m, ALLOW_ALL("closed"), true);
        expect(m, is_closed(m, "closed"));
        forge(m, ALLOW_ALL("closed" AS_COPY), false);
        forge(m, ALLOW_ALL("refused" AS_COPY), false);
        forge(m, is_up ? ALLOW_ALL("late") : ALLOW_ALL("late" AS_COPY), false);
        expect(m, is_closed(m, "closed") && !active(m, POLICY_AUTHORIZATION, "late"));
        if (is_up)
            break;
        apiserver_put(POLICIES, "refused", "", "\"spec\":{\"rules\":[{\"unknown\":1}]}");
        apiserver_start();
        cluster_until(m, active(m, POLICY_AUTHORIZATION, "refused") &&
                             watch_of(m, POLICIES)->failing_ms == 0);
    }
    expect(m, is_closed(m, "refused") && check_has(m, "ignores 3 objects"));
    forge(m, ALLOW_ALL("late"), true);
    expect(m, check_has(m, "ignores 2 objects"));
    expect(m, apply(&m->nodes[0], ALLOW_ALL("typed")) == 409);

    /* Without its copy, only the view can end a former version that mesh.state has kept. */
    apiserver_put(ROUTES, "gone", "", SPEC_TO(""));
    cluster_until(m, active(m, POLICY_VIRTUAL_SERVICE, "gone"));
    cluster_run(m, SECOND);
    apiserver_put(ROUTES, "gone", "", SPEC_TO(",\"subset\":\"none\""));
    cluster_run(m, SECOND);
    server_stop(&api.server);
    forge(m, ROUTE_TO("gone", ""), true);
    cluster_run(m, 3 * SECOND);
    node_kill(&m->nodes[0]);
    apiserver_delete(ROUTES, "gone");
    apiserver_start();
    node_start(&m->nodes[0]);
    cluster_converge_within(m, 20 * SECOND);
    apiserver_fini();
}

static unsigned
split(struct mesh *m, const char *other)
{
    struct apply a = { NULL };
    char body[128];

    (void)snprintf(body, sizeof(body),
                   "{\"service\":\"web.shop\",\"weights\":[{\"subset\":\"v1\",\"weight\":70},{"
                   "\"subset\":\"%s\",\"weight\":30}]}",
                   other);
    operator_post(&a, &m->nodes[1], "/api/v1/split", body);
    cluster_until(m, a.over);
    return a.status;
}

static void
a_split_carries_only_weights(struct mesh *m)
{
    /* The first one is honest, which shows that the basis fits the rule. */
    static const char *const forged[] = { "v1: 1, v2: 0", "v1: 1, admin: 99", "v1: 1, none: 0" };
    const struct vs_rule *rule;
    char yaml[512];

    apiserver_init(m);
    put_service("web", 80, 1);
    apiserver_put(
        RULES, "web", "",
        "\"spec\":{\"host\":\"web\",\"subsets\":[{\"name\":\"v1\",\"labels\":{\"v\":\"1\"}},"
        "{\"name\":\"v2\",\"labels\":{\"v\":\"2\"}},{\"name\":\"admin\",\"labels\":{\"v\":\"3\"}}]"
        "}");
    cluster_start(m, ONLY_API);
    cluster_converge_within(m, 20 * SECOND);
    expect(m, split(m, "v2") == 422); /* it would create a route */
    apiserver_put(ROUTES, "web", "",
                  "\"spec\":{\"hosts\":[\"web\"],\"http\":[{\"route\":["
                  "{\"destination\":{\"host\":\"web\",\"subset\":\"v1\"},\"weight\":100},"
                  "{\"destination\":{\"host\":\"web\",\"subset\":\"v2\"},\"weight\":0}]}]}");
    cluster_converge_within(m, SECOND);
    cluster_run(m, SECOND);
    expect(m, split(m, "admin") == 422 && split(m, "v2") == 200);
    expect(m, active(m, POLICY_VIRTUAL_SERVICE, "web")
                      ->vs.rules.items[0]
                      .destinations.items[0]
                      .weight.n == 70);
    for (size_t i = 0; i < GS_COUNT(forged); i++) {
        (void)snprintf(yaml, sizeof(yaml),
                       OBJECT("gossamer.dev", "WeightOverride", "web",
                              "rules: [{ basis: h7404a6d16df6273b, weights: { %s } }]"),
                       forged[i]);
        forge(m, yaml, false);
        rule = active(m, POLICY_VIRTUAL_SERVICE, "web")->vs.rules.items;
        expect(m, rule->destinations.count == 2);
        expect(m, rule->destinations.items[0].weight.n == (i == 0 ? 1 : 100));
    }
    apiserver_fini();
}

/* Its last requests still follow the API, and not gossip. */
static void
a_draining_node_keeps_its_source(struct mesh *m)
{
    struct line *l;

    apiserver_init(m);
    cluster_start(m, ONLY_API);
    cluster_converge_within(m, 20 * SECOND);
    l = line_open(m, &m->nodes[0]);
    line_say(l, "GET / HTTP/1.1\r\n");
    cluster_run(m, SECOND);
    whole_restart(&m->nodes[0]);
    cluster_until(m, process_is_stopping(m->nodes[0].process));
    apiserver_put(POLICIES, "closed", "", "\"spec\":{}");
    forge(m, ALLOW_ALL("open"), false);
    expect(m, process_is_stopping(m->nodes[0].process));
    expect(m, is_closed(m, "closed") && !active(m, POLICY_AUTHORIZATION, "open"));
    line_close(l);
    cluster_converge_within(m, 60 * SECOND);
    apiserver_fini();
}

/* ---- all at once ---- */

static void
strike(struct mesh *m)
{
    static const char *const versions[] = { NULL, "v1", "v1beta1", "v1alpha3" };
    enum api_fault fault = (enum api_fault)below(m, API_FAULTS);
    struct node *n = &m->nodes[below(m, m->node_count)];
    uint32_t choice = below(m, 16);

    if (choice < 6) {
        set_fault(changing[below(m, GS_COUNT(changing))], fault);
    } else if (choice < 7) {
        set_all_faults(fault);
    } else if (choice < 9) {
        set_all_faults(API_NO_FAULT);
    } else if (choice < 11) {
        compact();
    } else if (choice < 12) {
        apiserver_serve(RULES + below(m, 2), versions[below(m, GS_COUNT(versions))]);
    } else if (choice < 13) {
        server_stop(&api.server);
    } else if (choice < 14 && n->process && !process_is_stopping(n->process)) {
        whole_restart(n);
    } else if (choice < 15 && n->process && !process_is_stopping(n->process)) {
        node_kill(n);
        node_start(n);
    }
}

static void
chaos(struct mesh *m)
{
    start(m, 40);
    machines.split_ppm = below(m, 4) * 250000;
    machines.jitter_ns = below(m, 3) * MS;
    api.page_objects = 1 + below(m, 4);
    api.fault_percent = 40 + below(m, 61);
    api.expiry_percent = below(m, 30);
    for (int i = 0; i < 60; i++) {
        if (!api.server.listener && below(m, 3) == 0)
            apiserver_start();
        strike(m);
        change_objects(m, below(m, 6));
        cluster_run(m, below(m, 6000) * MS);
    }
    set_all_faults(API_NO_FAULT);
    api.expiry_percent = 0;
    if (!api.server.listener)
        apiserver_start();
    cluster_converge_within(m, RECOVERY_NS);
    change_objects(m, 20); /* a stalled watch may have missed nothing so far */
    cluster_converge_within(m, RECOVERY_NS);
    apiserver_fini();
}

/* The cluster has no namespace `default`, so the mesh's own service stands for that of a VM. */
static void
a_deleted_namespace_leaves_no_warning(struct mesh *m)
{
    start(m, 0);
    put_service("web", 80, 1);
    cluster_converge_within(m, 20 * SECOND);
    expect(m,
           apply(&m->nodes[0], "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, "
                               "metadata: { name: none, namespace: default }, spec: {} }") == 200);
    for (int i = 0; i < 5; i++) {
        expect(m, operator_call(&m->nodes[0], "web.shop") == 503);
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[0] })->status == 403);
    }
    cluster_run(m, 11 * SECOND);
    expect(m, check_has(m, "to shop/web") && check_has(m, "to default/tools"));
    apiserver_delete(KUBE_SERVICE, "web");
    apiserver_delete(KUBE_NAMESPACE, "shop");
    cluster_run(m, 5 * SECOND);
    expect(m, !check_has(m, "shop/web") && check_has(m, "to default/tools"));
    apiserver_fini();
}

#define SCENARIO(name, count, node_count)                                                          \
    {                                                                                              \
        "kubernetes." #name, name, .where = ONLY_EVERYWHERE, .seeds = count, .setup = {            \
            WHOLE,                                                                                 \
            .nodes = node_count,                                                                   \
            .instances = 1                                                                         \
        }                                                                                          \
    }

const struct scenario_of_path kubernetes_scenarios[] = {
    SCENARIO(changes_during_an_outage, 2, 1),
    SCENARIO(each_fault_ends, 1, 1),
    SCENARIO(retry_after_is_followed, 1, 1),
    SCENARIO(a_bookmark_saves_a_list, 1, 1),
    SCENARIO(a_crd_comes_and_goes, 1, 1),
    SCENARIO(only_a_response_confirms_a_missing_crd, 1, 1),
    SCENARIO(a_failing_list_of_an_old_version_backs_off, 1, 1),
    SCENARIO(a_policy_gets_room_again, 1, 1),
    SCENARIO(a_new_list_keeps_what_has_room, 1, 1),
    SCENARIO(a_service_gets_room_again, 1, 1),
    SCENARIO(a_stalled_event_is_repeated, 1, 1),
    SCENARIO(a_stalled_secret_is_repeated, 1, 1),
    SCENARIO(a_stalled_untaint_ends, 1, 1),
    SCENARIO(a_403_ends_with_the_need_to_write, 1, 1),
    SCENARIO(gossip_loosens_no_policy, 1, 2),
    SCENARIO(a_split_carries_only_weights, 1, 2),
    SCENARIO(a_draining_node_keeps_its_source, 1, 2),
    SCENARIO(a_deleted_namespace_leaves_no_warning, 1, 1),
    SCENARIO(chaos, 2, 2),
    { NULL },
};
