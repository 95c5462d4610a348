/* test_kube.c - from the objects of the Kubernetes API to the model. JSON is written with single
 * quotes here. */
#include "tests/unit/models.h"

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/parts.h"

static struct gs_arena arena;

#define META "'metadata':{'name':'a','namespace':'default'}"
#define TEXT(...) gs_arena_printf(&arena, __VA_ARGS__)

static const char *
quoted(const char *text)
{
    char *copy = (char *)(uintptr_t)TEXT("%s", text);

    for (char *c = copy; *c; c++) { /* ASan's strchr() reads the whole text each time */
        if (*c == '\'')
            *c = '"';
    }
    return copy;
}

static const struct tree *
json(const char *text)
{
    const struct tree *t = tree_from_json(gs_slice_str(quoted(text)), &arena);

    assert_non_null(t);
    return t;
}

/* ---- responses ---- */

/* Feeds one byte at a time. Returns each item and envelope, followed by a blank. */
static const char *
cut(const char *text)
{
    const char *out = "";
    struct items s;

    items_init(&s);
    for (const char *c = quoted(text); *c && !strchr(out, '!'); c++) {
        enum items_result what = items_feed(&s, &(struct gs_slice){ c, 1 });

        if (what == ITEMS_INVALID)
            out = TEXT("%s!", out);
        else if (what != ITEMS_MORE)
            out = TEXT("%s%s ", out, gs_buf_cstr(what == ITEMS_ITEM ? &s.item : &s.envelope));
    }
    items_fini(&s);
    return out;
}

static void
responses_are_cut_into_objects(void **state)
{
    static const struct {
        const char *response, *parts;
    } rows[] = {
        { "{'items': [{'a':1}, {'b':[{}]}], 'metadata':{}}",
          "{'a':1} {'b':[{}]} {'items':[],'metadata':{}} " },
        { "{'type':'A','object':{'a':'}\\'\\\\'}}\n{'object':{}}",
          "{'a':'}\\'\\\\'} {'type':'A','object':0} {} {'object':0} " },
        { "{'object':{'items':[{}],'object':{}}}", "{'items':[{}],'object':{}} {'object':0} " },
        { "{'object':{'managedFields':[{'a':']'}],'b':['env',[1]]}}",
          "{'managedFields':[],'b':['env',[1]]} {'object':0} " },
        { "{'object':{'a':'\\u0000\\\\u0000'}}", "{'a':'\\ufffd\\\\u0000'} {'object':0} " },
        { "{'type':'A','object':{'a':", "" },
        { "<html>", "!" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_string_equal(cut(rows[i].response), quoted(rows[i].parts));
}

static const char *
repeat(const char *part, size_t times)
{
    char *out = gs_arena_zalloc(&arena, strlen(part) * times + 1);

    for (size_t i = 0; i < times; i++)
        memcpy(out + i * strlen(part), part, strlen(part));
    return out;
}

static void
an_object_beyond_a_limit_keeps_its_name(void **state)
{
    const char *specs[] = {
        TEXT("'%s'", repeat("x", TREE_TEXT_MAX)), TEXT("[%s1]", repeat("1,", TREE_NODES_MAX)),
        TEXT("%s%s", repeat("[", TREE_DEPTH_MAX), repeat("]", TREE_DEPTH_MAX))
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(specs); i++)
        assert_string_equal(cut(TEXT("{'items':[{" META ",'spec':%s},{}]}", specs[i])),
                            quoted("{" META ",'tooLarge':true} {} {'items':[]} "));
}

/* Otherwise a stolen Node could turn any RateLimit off by writing its status. */
static void
a_bad_status_leaves_the_spec(void **state)
{
    const char *statuses[] = { TEXT("'%s'", repeat("x", TREE_TEXT_MAX)), "10000000000000000000" };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(statuses); i++) {
        struct gs_slice bytes =
            gs_slice_str(quoted(TEXT("{'items':[{'apiVersion':'gossamer.dev/v1'," META
                                     ",'spec':{'host':'a'},'status':{'x':%s}}]}",
                                     statuses[i])));
        const struct tree *t;
        struct items s;

        items_init(&s);
        assert_int_equal(items_feed(&s, &bytes), ITEMS_ITEM);
        t = kube_parse_item(&s, &arena);
        assert_string_equal(kube_text(t, "spec.host"), "a");
        assert_null(tree_find(t, "tooLarge"));
        items_fini(&s);
    }
}

static void
no_object_stops_a_watch_or_hides(void **state)
{
    const struct {
        const char *object;
        bool is_shortened;
    } rows[] = {
        { META ",'spec':{'x':10000000000000000000}", true },
        { META ",'spec':{'\\u0000':1,'\\ufffd':2}", true },
        { TEXT("'metadata':{'annotations':{'a':'%s'},'name':'a'}", repeat("\\u003c", 200000)),
          false },
        { TEXT("'metadata':{'labels':{%s'a':''},'name':'a'}", repeat("'b':'',", 200000)), false },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_slice bytes = gs_slice_str(quoted(TEXT("{'items':[{%s}]}", rows[i].object)));
        const struct tree *t;
        struct items s;

        items_init(&s);
        assert_int_equal(items_feed(&s, &bytes), ITEMS_ITEM);
        t = kube_parse_item(&s, &arena);
        assert_string_equal(kube_text(t, "metadata.name"), "a");
        assert_int_equal(kube_is(t, "tooLarge", "true"), rows[i].is_shortened);
        assert_int_equal(items_feed(&s, &bytes), ITEMS_ENVELOPE);
        items_fini(&s);
    }
}

/* ---- objects ---- */

static void
the_protocol_of_a_port(void **state)
{
    static const struct {
        const char *port, *protocol;
    } rows[] = {
        { "'port':80", "auto" },
        { "'port':80,'name':'httpx'", "auto" },
        { "'port':80,'name':'http-web'", "http" },
        { "'port':80,'name':'grpc-web'", "http" },
        { "'port':80,'name':'grpc-api'", "grpc" },
        { "'port':80,'name':'http','appProtocol':'kubernetes.io/h2c'", "http2" },
        { "'port':80,'name':'http','appProtocol':'example.com/own'", "auto" },
        { "'port':443,'name':'https'", "tcp" },
        { "'port':53,'name':'dns-tcp'", "tcp" },
        { "'port':1000,'targetPort':3306", "tcp" },
        { "'port':3306,'appProtocol':'HTTP'", "http" },
        { "'port':53,'protocol':'UDP'", "none" },
        { "'port':70000", "none" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct kube_object *o = kube_object_new(
            KUBE_SERVICE, json(TEXT("{" META ",'spec':{'ports':[{%s}]}}", rows[i].port)));
        const struct kube_ports *p = &o->service.ports;

        assert_string_equal(p->count > 0 ? workload_protocol_text(p->items[0].protocol) : "none",
                            rows[i].protocol);
        kube_object_free(o);
    }
}

static void
a_pod_is_named_after_its_controller(void **state)
{
    static const struct {
        const char *kind, *name, *workload;
    } rows[] = {
        { "ReplicaSet", "web-5d4f", "web" },
        { "ReplicaSet", "web-own", "web-own" },
        { "StatefulSet", "db-main", "db-main" },
        { "Job", "backup-29384756", "backup" },
        { "Job", "research-kqoxa", "agent" },
        { "Node", "n1", "a" },
        { "Job", "s3-copy-29384756", "s3-copy" },
        { "StatefulSet", "pg-16", "pg-16" },
        { "Job", "task-x7k2p", "agent" },
        { "Job", "task-xbkzp", "agent" },
        { "Job", "task-2", "agent" },
        { "Job", "task-9f1c-12345678abcd", "agent" },
        { "Job", "task-a8f3-1799123456", "agent" },
        { "Sandbox", "task-x7k2p", "agent" },
        { "Workflow", "task-x7k2p", "agent" },
        { "", "", "agent" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct kube_object *o = kube_object_new(
            KUBE_POD,
            json(
                TEXT("{'spec':{'serviceAccountName':'agent'},"
                     "'metadata':{'name':'a','namespace':'b','labels':{'pod-template-hash':'5d4f'},"
                     "'ownerReferences':[{'kind':'%s','name':'%s','controller':true}]}}",
                     rows[i].kind, rows[i].name)));

        assert_string_equal(o->pod->workload, rows[i].workload);
        kube_object_free(o);
    }
}

/* Rules in the pod's namespace would see none of its connections, so it would only seem guarded. */
static void
pods_with_a_network_stack_of_their_own_are_not_captured(void **state)
{
    static const struct {
        const char *spec;
        bool is_captured;
    } rows[] = {
        { "'runtimeClassName':'gvisor'", false }, { "'runtimeClassName':'runsc-kvm'", false },
        { "'runtimeClassName':'kata'", false },   { "'runtimeClassName':'kata-qemu'", false },
        { "'runtimeClassName':'nvidia'", true },  { "'runtimeClassName':''", true },
        { "'podNetwork':'Isolated'", false },     { "'podNetwork':'Default'", true },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct kube_object *whole =
            kube_object_new(KUBE_POD, json(TEXT("{" META ",'spec':{%s}}", rows[i].spec)));
        struct kube_object *saved = kube_object_new(KUBE_POD, json(whole->text.ptr));

        assert_int_equal(!whole->pod->spec.why_not, rows[i].is_captured);
        assert_int_equal(!saved->pod->spec.why_not, rows[i].is_captured);
        kube_object_free(whole);
        kube_object_free(saved);
    }
}

static void
the_kept_fields_describe_a_pod(void **state)
{
    struct kube_object *whole = kube_object_new(
        KUBE_POD,
        json("{'metadata':{'name':'a','namespace':'b','uid':'api',"
             "'labels':{'" MODEL_UNMESHED_LABEL "':'soon','gossamer.dev/mesh':'enabled'},"
             "'annotations':{'kubernetes.io/config.mirror':'victim-uid','other':'dropped',"
             "'traffic.sidecar.istio.io/excludeInboundPorts':'81, x,82',"
             "'gossamer.dev/exclude-outbound-ranges':'10.0.0.0/8,,::1'}},"
             "'spec':{'serviceAccountName':'sa','initContainers':[{'name':'istio-proxy'}],"
             "'containers':[{'image':'dropped','ports':[{'name':'web','containerPort':8080}],"
             "'livenessProbe':{'httpGet':{'port':'web'}},'startupProbe':{'grpc':{'port':8080}},"
             "'lifecycle':{'preStop':{'httpGet':{'port':9}}}}]},"
             "'status':{'podIPs':[{'ip':'fd00::1'},{'ip':'10.0.0.1'}],"
             "'conditions':[{'type':'Ready','status':'True'}]}}"));
    struct kube_object *o = kube_object_new(KUBE_POD, json(whole->text.ptr));
    const struct kube_pod *p = o->pod;

    (void)state;
    assert_null(strstr(o->text.ptr, "dropped"));
    assert_string_equal(p->spec.uid, "api");
    assert_string_equal(p->account, "sa");
    assert_non_null(strstr(p->spec.why_not, "sidecar"));
    assert_true(p->choice == KUBE_ENABLED && p->labels.count == 1 && p->is_ready);
    assert_true(p->ips[0].family == 6 && p->ips[1].family == 4);
    assert_true(p->spec.probes.count == 2 && p->spec.probes.items[0] == 8080);
    assert_true(p->spec.excluded_inbound.count == 2 && p->spec.excluded_inbound.items[1] == 82);
    assert_int_equal(p->spec.excluded_range_count, 2);
    assert_true(p->spec.omits_exclusions);
    assert_int_equal(kube_target_port(&(struct kube_port){ .target_name = "web" }, p), 8080);
    assert_int_equal(kube_target_port(&(struct kube_port){ .target_name = "db" }, p), 0);
    kube_object_free(whole);
    kube_object_free(o);
}

static void
annotations_declare_models_and_slots(void **state)
{
    static const struct {
        const char *annotations, *models;
        uint32_t slots;
        bool is_bad;
    } rows[] = {
        { "", "" },
        { "'gossamer.dev/models':'a, b-*','gossamer.dev/slots':' 4'", "a,b-*", 4 },
        { "'gossamer.dev/models':'auto'", MODELS_UNREAD },
        { "'gossamer.dev/models':'a b','gossamer.dev/slots':'65535'", "", 65535, true },
        { "'gossamer.dev/models':','", "", 0, true },
        { "'gossamer.dev/models':'a','gossamer.dev/slots':'0'", "a", 0, true },
        { "'gossamer.dev/slots':'65536'", "", 0, true },
        { "'gossamer.dev/slots':'many'", "", 0, true },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct kube_object *whole = kube_object_new(
            KUBE_POD, json(TEXT("{'metadata':{'name':'a','namespace':'b','annotations':{%s}}}",
                                rows[i].annotations)));
        struct kube_object *kept = kube_object_new(KUBE_POD, json(whole->text.ptr));

        assert_string_equal(kept->pod->serving.models ?: "", rows[i].models);
        assert_int_equal(kept->pod->serving.slots, rows[i].slots);
        assert_int_equal(kept->pod->spec.has_bad_serving, rows[i].is_bad);
        kube_object_free(whole);
        kube_object_free(kept);
    }
}

static void
a_large_pod_takes_little_memory(void **state)
{
    struct kube_object *o = kube_object_new(
        KUBE_POD, json(TEXT("{" META ",'spec':{'containers':[{'ports':[%s{}]}%s]}}",
                            repeat("{'containerPort':1},", 1000), repeat(",{}", 1000))));

    (void)state;
    assert_int_equal(o->pod->ports.count, 1000);
    assert_true(o->arena.total < 100000);
    kube_object_free(o);
}

/* ---- Services ---- */

static void
ignore(struct view *v, enum kube_kind kind, const struct kube_object *before,
       const struct kube_object *now)
{
    (void)v, (void)kind, (void)before, (void)now;
}

static void
put_slice(struct view *v, const char *service, const char *endpoints)
{
    view_put(
        v, KUBE_SLICE,
        json(TEXT("{'metadata':{'name':'s','namespace':'default','labels':{'kubernetes.io/"
                  "service-name':'%s'}},"
                  "'ports':[{'name':'x','port':1},{'name':'web','port':9001}],'endpoints':[%s]}",
                  service, endpoints)),
        0);
}

static void
put_service(struct view *v, const char *spec)
{
    view_put(v, KUBE_SERVICE,
             json(TEXT("{" META ",'spec':{'ports':[{'name':'web','port':80}]%s}}", spec)), 0);
}

/* Each endpoint of the Service a, as "ADDRESS TIER meshed|plain,". */
static const char *
endpoints_of(struct world *w, const struct view *v, uint64_t now_ms)
{
    const struct service *s;
    const char *out = "";

    kube_put_service(v, w->model, "default", GS_SLICE("a"));
    (void)model_flush(w->model, now_ms);
    s = snapshot_find(snapshot_current(w->hub), GS_SLICE("a"), 80, GS_SLICE("default")).service;
    assert_true(s && s->kind == SERVICE_MESH);
    for (const struct endpoint *e = s->endpoints; e < s->endpoints + s->endpoint_count; e++) {
        char text[GS_ADDR_TEXT];

        out = TEXT("%s%s %s %s,", out, endpoint_address(e, text), endpoint_tier_text(e->tier),
                   e->origin ? "plain" : "meshed");
    }
    return out;
}

#define POD_ON(node) "{'addresses':['127.0.0.1'],'nodeName':'" node "','targetRef':{'kind':'Pod'}}"
#define PLAIN "127.0.0.1:9001 healthy plain,"

static void
the_endpoints_of_a_service(void **state)
{
    static const struct {
        const char *spec, *endpoints, *result;
    } rows[] = {
        { "", "", "" },
        { "", POD_ON("n2") "," POD_ON("n2"), PLAIN },
        { "", "{'addresses':['10.0.0.1'],'conditions':{'ready':false}}",
          "10.0.0.1:9001 pending plain," },
        { "",
          "{'addresses':['10.0.0.2'],'conditions':{'ready':false,'serving':true,'terminating':true}"
          "}",
          "10.0.0.2:9001 draining plain," },
        { "", "{'addresses':['::1']},{'addresses':['a.example']}", "" },
        { ",'ipFamilies':['IPv6']", "{'addresses':['::1']}", "[::1]:9001 healthy plain," },
        { ",'internalTrafficPolicy':'Local'", POD_ON("n2"), "" },
        { ",'internalTrafficPolicy':'Local'", POD_ON("n1"), PLAIN },
        { ",'externalName':'db.example'", POD_ON("n1"), "db.example:80 healthy plain," },
        { ",'sessionAffinity':'ClientIP'", POD_ON("n1"), PLAIN },
    };
    struct view v = { .changed = ignore };
    struct world *w = *state;

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        put_service(&v, rows[i].spec);
        put_slice(&v, "a", rows[i].endpoints);
        assert_string_equal(endpoints_of(w, &v, 1), rows[i].result);
    }
    assert_int_equal(snapshot_current(w->hub)->services[0]->subsets[0].balance->hash.source,
                     HASH_SOURCE);
    put_slice(&v, "another", POD_ON("n1"));
    assert_string_equal(endpoints_of(w, &v, 1), "");
    view_fini(&v);
}

#define FOR(kind, name) "'for" kind "':[{'name':'other'},{'name':'" name "'}]"

static void
hints_are_used_as_by_kube_proxy(void **state)
{
    static const struct {
        const char *first, *second, *priorities;
    } rows[] = {
        { FOR("Zones", "a"), FOR("Zones", "b"), "01" },
        { FOR("Zones", "b"), FOR("Zones", "a"), "10" },
        { FOR("Zones", "b"), FOR("Zones", "c"), "00" },
        { FOR("Zones", "a"), "", "00" },
        { FOR("Zones", "a") "," FOR("Nodes", "n2"), FOR("Zones", "a") "," FOR("Nodes", "n1"),
          "10" },
        { FOR("Zones", "a") "," FOR("Nodes", "n2"), FOR("Zones", "b") "," FOR("Nodes", "n3"),
          "01" },
    };
    struct view v = { .changed = ignore };
    struct world *w = *state;

    view_put(&v, KUBE_NODE,
             json("{'metadata':{'name':'n1','labels':{'topology.kubernetes.io/zone':'a'}}}"), 0);
    put_service(&v, "");
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct endpoint *e;

        put_slice(&v, "a",
                  TEXT("{'addresses':['10.0.0.1'],'hints':{%s}},"
                       "{'addresses':['10.0.0.2'],'hints':{%s}}",
                       rows[i].first, rows[i].second));
        (void)endpoints_of(w, &v, 1);
        e = snapshot_current(w->hub)->services[0]->endpoints;
        assert_string_equal(TEXT("%d%d", e[0].priority, e[1].priority), rows[i].priorities);
    }
    view_fini(&v);
}

static void
a_meshed_pod_gets_no_plaintext(void **state)
{
    static const char *const versions[] = { "v1" };
    struct model_node n2 = { .id = { { 2 } }, .name = GS_SLICE("n2"), .state = MODEL_NODE_UP };
    struct view v = { .changed = ignore };
    struct world *w = *state;

    put_service(&v, ",'selector':{'app':'a'}");
    put_slice(&v, "a", POD_ON("n1"));
    assert_string_equal(endpoints_of(w, &v, 1), PLAIN);
    view_put(&v, KUBE_NAMESPACE,
             json("{'metadata':{'name':'default','labels':{'gossamer.dev/mesh':'enabled'}}}"), 0);
    assert_string_equal(endpoints_of(w, &v, 1), PLAIN); /* until it is captured */
    set_service(w, "default", "a", 80, versions, 1);
    set_health(w, "default", "a", 80, 0, TIER_HEALTHY);
    assert_string_equal(endpoints_of(w, &v, 1), "127.0.0.1:9001 healthy meshed,");
    model_remove_service(w->model, GS_SLICE("default"), GS_SLICE("a"), 80);
    assert_string_equal(endpoints_of(w, &v, 1), "");

    model_set_node(w->model, 1, &n2);
    put_slice(&v, "a", POD_ON("n2"));
    assert_string_equal(endpoints_of(w, &v, 1), "");
    model_remove_node(w->model, &n2.id);
    assert_int_equal(model_flush(w->model, model_due_ms(w->model)).rebuilt, 1);
    assert_string_equal(endpoints_of(w, &v, 2000), PLAIN);
    view_fini(&v);
}

static const char *
numbered(const char *before, const char *after, unsigned count)
{
    struct gs_buf b;
    const char *out;

    gs_buf_init(&b, TREE_TEXT_MAX);
    for (unsigned i = 1; i <= count; i++)
        (void)gs_buf_printf(&b, "%s%s%u%s", i > 1 ? "," : "", before, i, after);
    out = TEXT("%s", gs_buf_cstr(&b));
    gs_buf_fini(&b);
    return out;
}

static enum kube_excess
excess_of(struct world *w, struct view *v, const char *ns, const char *name, unsigned ports)
{
    view_put(v, KUBE_SERVICE,
             json(TEXT("{'metadata':{'name':'%s','namespace':'%s'},'spec':{'ports':[%s]}}", name,
                       ns, numbered("{'name':'web','port':", "}", ports))),
             0);
    kube_put_service(v, w->model, ns, gs_slice_str(name));
    return view_find(v, KUBE_SERVICE, ns, gs_slice_str(name))->service.excess;
}

static void
a_namespace_leaves_room_for_others(void **state)
{
    const char *large = TEXT("'spec':'%s'", repeat("x", 200000));
    struct view v = { .changed = ignore };
    struct world *w = *state;
    struct model_counters c;

    put_slice(&v, "a", numbered("{'addresses':['10.0.0.", "']}", 200));
    assert_int_equal(excess_of(w, &v, "default", "a", 100), KUBE_EXCESS_ENDPOINTS);
    assert_int_equal(excess_of(w, &v, "default", "a", KUBE_PORTS_MAX + 1), KUBE_EXCESS_PORTS);
    for (int i = 0; i < MODEL_NAMESPACE_PORTS_MAX / KUBE_PORTS_MAX; i++)
        assert_int_equal(excess_of(w, &v, "default", TEXT("s%d", i), KUBE_PORTS_MAX),
                         KUBE_EXCESS_NONE);
    assert_int_equal(excess_of(w, &v, "default", "s0", KUBE_PORTS_MAX), KUBE_EXCESS_NONE);
    assert_int_equal(excess_of(w, &v, "default", "b", 1), KUBE_EXCESS_PORTS);
    assert_int_equal(excess_of(w, &v, "other", "b", 1), KUBE_EXCESS_NONE);
    model_counters(w->model, &c);
    assert_int_equal(c.services, MODEL_NAMESPACE_PORTS_MAX + 1);

    for (int i = 0; i < 12; i++)
        view_put(&v, KUBE_POLICY,
                 json(TEXT("{'metadata':{'name':'p%d','namespace':'%s'},%s}", i,
                           i < 11 ? "default" : "other", large)),
                 0);
    assert_false(view_find(&v, KUBE_POLICY, "default", GS_SLICE("p9"))->is_too_large);
    assert_true(view_find(&v, KUBE_POLICY, "default", GS_SLICE("p10"))->text.len < 100);
    assert_false(view_find(&v, KUBE_POLICY, "other", GS_SLICE("p11"))->is_too_large);
    view_fini(&v);
}

static const char *
place_of(const struct view *v, const char *ip)
{
    struct cluster_table *t = kube_addresses(v);
    const char *out;
    struct gs_addr a;

    assert_true(gs_addr_parse_ip(&a, gs_slice_str(ip)));
    out = cluster_host(t, &a)       ? TEXT("%s", cluster_host(t, &a))
          : cluster_contains(t, &a) ? "inside"
                                    : "outside";
    cluster_unref(t);
    return out;
}

static void
only_a_service_without_an_address_is_headless(void **state)
{
    static const char *const specs[] = { ",'clusterIPs':['None']", ",'clusterIPs':['10.96.0.1']",
                                         ",'type':'ExternalName','externalName':'a.example'" };
    const struct service own = { .ns = GS_SLICE("default"), .name = GS_SLICE("a") };
    const struct service other = { .ns = GS_SLICE("other"), .name = GS_SLICE("a") };
    struct view v = { .changed = ignore };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(specs); i++) {
        struct cluster_table *t;

        put_service(&v, specs[i]);
        t = kube_addresses(&v);
        assert_int_equal(cluster_is_headless(t, &own), i == 0);
        assert_false(cluster_is_headless(t, &other));
        cluster_unref(t);
    }
    view_fini(&v);
}

static void
a_tenant_cannot_take_the_address_or_name_of_a_service(void **state)
{
    struct view v = { .changed = ignore };

    (void)state;
    view_put(&v, KUBE_SERVICE, json("{" META ",'spec':{'clusterIPs':['10.96.0.1']}}"), 0);
    view_put(&v, KUBE_SERVICE,
             json("{'metadata':{'name':'a','namespace':'a'},'status':{'loadBalancer':"
                  "{'ingress':[{'ip':'10.96.0.1'},{'ip':'192.0.2.1'}]}}}"),
             0);
    assert_string_equal(place_of(&v, "10.96.0.1"), "a.default.svc");
    assert_string_equal(place_of(&v, "192.0.2.1"), "a.a.svc");
    assert_null(
        kube_object_new(KUBE_SERVICE, json("{'metadata':{'name':'a.default','namespace':'a'}}")));
    view_fini(&v);
}

static void
a_tenant_cannot_move_an_address_into_the_cluster(void **state)
{
    struct view v = { .changed = ignore };

    (void)state;
    put_slice(&v, "a",
              "{'addresses':['10.1.0.1'],'targetRef':{'kind':'Pod'}},"
              "{'addresses':['192.0.2.1'],'targetRef':{'kind':'Pod'}}");
    assert_string_equal(place_of(&v, "10.1.0.1"), "outside");
    view_put(
        &v, KUBE_SERVICE,
        json(
            "{" META
            ",'spec':{'selector':{'a':'b'},'clusterIPs':['10.96.0.1'],'externalIPs':['192.0.2.2']},"
            "'status':{'loadBalancer':{'ingress':[{'ip':'192.0.2.3'},{'ip':'192.0.2.4','ipMode':'"
            "Proxy'}]}}}"),
        0);
    assert_string_equal(place_of(&v, "10.1.0.1"), "inside");
    assert_string_equal(place_of(&v, "10.96.0.1"), "a.default.svc");
    assert_string_equal(place_of(&v, "192.0.2.1"), "outside");
    assert_string_equal(place_of(&v, "192.0.2.2"), "outside");
    assert_string_equal(place_of(&v, "192.0.2.3"), "a.default.svc");
    assert_string_equal(place_of(&v, "192.0.2.4"), "inside");
    view_fini(&v);
}

static void
a_new_pod_waits_for_its_namespace(void **state)
{
    struct view v = { .changed = ignore };

    (void)state;
    view_put(&v, KUBE_POD, json("{" META "}"), 0);
    assert_true(kube_awaits_namespace(&v, v.kinds[KUBE_POD].items[0]));
    view_put(&v, KUBE_NAMESPACE, json("{'metadata':{'name':'default'}}"), 0);
    assert_false(kube_awaits_namespace(&v, v.kinds[KUBE_POD].items[0]));
    view_fini(&v);
}

/* ---- policy ---- */

/* The spec that takes effect; "": none. */
static const char *
translated_with(enum policy_kind kind, const char *metadata, const char *spec, const char **refusal)
{
    struct gs_buf value, why, text;
    char key[POLICY_KEY_TEXT];
    struct policy_object *o;
    const char *out = "";
    struct json_out j;
    gs_err e;

    gs_buf_init(&value, OBJECT_BYTES_MAX);
    gs_buf_init(&why, 1000);
    gs_buf_init(&text, OBJECT_BYTES_MAX);
    e = kube_translate(kind, json(TEXT("{%s,%s}", metadata, spec)), NULL, &value, &why);
    assert_int_equal(e == GS_E_INVALID, why.len > 0);
    if (value.len > 0) {
        (void)policy_key(kind, GS_SLICE("default"), GS_SLICE("a"), key);
        assert_int_equal(policy_decode(gs_slice_str(key), gs_buf_slice(&value), &arena, &o, NULL),
                         GS_E_OK);
        assert_string_equal(policy_source(o).ptr,
                            e == GS_E_OK ? POLICY_SOURCE_CLUSTER : POLICY_SOURCE_CLOSED);
        json_init(&j, &text);
        policy_export(o, NULL, 0, &j);
        text.len--;
        out = TEXT("%s", strstr(gs_buf_cstr(&text), "\"spec\":") + strlen("\"spec\":"));
    }
    *refusal = TEXT("%s", gs_buf_cstr(&why));
    gs_buf_fini(&value);
    gs_buf_fini(&why);
    gs_buf_fini(&text);
    return out;
}

static const char *
translated(enum policy_kind kind, const char *spec, const char **refusal)
{
    return translated_with(kind, META, spec, refusal);
}

#define WEB "'selector':{'matchLabels':{'app':'web'}}"
#define SNI "'rules':[{'when':[{'key':'connection.sni','values':['a']}]}]"
#define DENY "'action':'DENY','rules':[{}]"

static void
a_refused_policy_names_its_field_and_opens_nothing(void **state)
{
    static const struct {
        enum policy_kind kind;
        const char *object, *field, *effect;
    } rows[] = {
        { POLICY_AUTHORIZATION, "'spec':{" WEB "," SNI "}", "connection.sni", "{" WEB "}" },
        { POLICY_AUTHORIZATION, "'spec':{" WEB ",'action':'DENY'," SNI "}", "connection.sni",
          "{" WEB "," DENY "}" },
        { POLICY_AUTHORIZATION, "'spec':{" WEB ",'action':'CUSTOM','rules':[{}]}", "spec.action",
          "{" WEB "," DENY "}" },
        { POLICY_AUTHORIZATION, "'spec':{" WEB ",'acton':'DENY'}", "acton", "{" WEB "," DENY "}" },
        { POLICY_AUTHORIZATION, "'spec':{'selector':{'matchLabel':{}}}", "matchLabel", "{}" },
        { POLICY_AUTHORIZATION, "'spec':{'action':'AUDIT'," SNI "}", "connection.sni",
          "{'action':'AUDIT'}" },
        { POLICY_PEER_AUTHENTICATION, "'spec':{'action':'AUDIT'}", "action",
          "{'mtls':{'mode':'STRICT'}}" },
        { POLICY_AUTHORIZATION, "'spec':{'targetRefs':[{'kind':'Gateway','name':'waypoint'}]}",
          "kind", "{}" },
        { POLICY_AUTHORIZATION, "'spec':{'targetRefs':[{'kind':'Gateway','name':'edge'}]}", "kind",
          "{'selector':{'matchLabels':{'gateway.networking.k8s.io/gateway-name':'edge'}}}" },
        { POLICY_AUTHORIZATION,
          "'spec':{'targetRefs':[{'kind':'Gateway','name':'edge'},{'kind':'GatewayClass','name':'b'"
          "}]}",
          "kind",
          "{'selector':{'matchLabels':{'gateway.networking.k8s.io/gateway-name':'edge'}}}" },
        { POLICY_AUTHORIZATION,
          "'spec':{'targetRefs':[{'kind':'Gateway','name':'edge'},{'kind':'Service','name':'b'}]}",
          "may stay open", "{'targetRefs':[{'kind':'Service','name':'b'}]}" },
        { POLICY_AUTHORIZATION, "'tooLarge':true", "too large", "{" DENY "}" },
        { POLICY_PEER_AUTHENTICATION, "'spec':{" WEB ",'mtls':{'mode':'STRCT'}}", "spec.mtls.mode",
          "{" WEB ",'mtls':{'mode':'STRICT'}}" },
        { POLICY_REQUEST_AUTHENTICATION, "'spec':{" WEB ",'jwtRules':[{}]}", "issuer",
          "{" WEB "}" },
        { POLICY_REQUEST_AUTHENTICATION, "'spec':{'action':'AUDIT'}", "action", "{}" },
        { POLICY_VIRTUAL_SERVICE, "'spec':{'hosts':['a'],'htp':[]}", "htp", "" },
        { POLICY_HTTP_ROUTE, "'spec':{'parentRefs':[{'kind':'Gateway','name':'edge'}],'x':1}", "",
          "" },
    };
    const char *refusal;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        assert_string_equal(translated(rows[i].kind, rows[i].object, &refusal),
                            quoted(rows[i].effect));
        if (!strstr(refusal, rows[i].field) || (!rows[i].field[0] && refusal[0]))
            fail_msg("row %zu: %s", i, refusal);
    }
}

/* Returns the value of an annotation in the model's version of a Rollout, or "" if it has none. The
 * object goes through the view, which keeps only the annotations that it knows. */
static const char *
kept_annotation(const char *metadata, const char *name)
{
    struct kube_object *o;
    struct policy_object *decoded;
    const struct policy_pair *p;
    enum kube_kind kind = KUBE_POLICY;
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);
    GS_BUF_LOCAL(why, 1000);

    while (kube_resources[kind].policy != POLICY_ROLLOUT)
        kind++;
    o = kube_object_new(kind, json(TEXT("{'metadata':{'name':'a','namespace':'default','uid':'u',"
                                        "%s},'spec':{'host':'a','to':'v2'}}",
                                        metadata)));
    assert_int_equal(
        kube_translate(POLICY_ROLLOUT, tree_from_json(o->text, &arena), NULL, &value, &why),
        GS_E_OK);
    kube_object_free(o);
    assert_int_equal(policy_decode(GS_SLICE("Rollout/default/a"),
                                   gs_arena_copy(&arena, gs_buf_slice(&value)), &arena, &decoded,
                                   NULL),
                     GS_E_OK);
    p = policy_annotation(decoded, name);
    return p ? TEXT("%.*s", GS_SLICE_FMT(p->value)) : "";
}

static void
only_the_annotation_run_repeats_a_rollout(void **state)
{
    const char *steered = "'generation':1,'annotations':{'" ROLLOUT_PAUSED "':'true',"
                          "'" ROLLOUT_PROMOTE "':'0123456789abcdef',"
                          "'" ROLLOUT_ABORT "':'fedcba9876543210'}";
    const char *runs[] = {
        kept_annotation("'generation':1", ROLLOUT_RUN),
        kept_annotation("'generation':2", ROLLOUT_RUN),
        kept_annotation("'generation':1,'annotations':{'" ROLLOUT_RUN "':'a'}", ROLLOUT_RUN),
        kept_annotation("'generation':1,'annotations':{'" ROLLOUT_RUN "':'b'}", ROLLOUT_RUN),
        kept_annotation("'generation':2,'annotations':{'" ROLLOUT_RUN "':'b'}", ROLLOUT_RUN),
    };

    (void)state;
    assert_string_equal(runs[0], "u-1"); /* as in older builds, so an upgrade starts no run */
    for (size_t i = 0; i < GS_COUNT(runs); i++)
        assert_false(GS_ANY(k, i, strcmp(runs[k], runs[i]) == 0));
    assert_string_equal(kept_annotation(steered, ROLLOUT_RUN), runs[0]);
    assert_string_equal(kept_annotation(steered, ROLLOUT_PAUSED), "true");
    assert_string_equal(kept_annotation(steered, ROLLOUT_PROMOTE), "0123456789abcdef");
    assert_string_equal(kept_annotation(steered, ROLLOUT_ABORT), "fedcba9876543210");
}

static void
a_wrong_annotation_keeps_the_scope(void **state)
{
    const char *refusal;

    (void)state;
    assert_string_equal(translated_with(POLICY_AUTHORIZATION,
                                        "'metadata':{'name':'a','namespace':'default','annotations'"
                                        ":{'istio.io/dry-run':'yes'}}",
                                        "'spec':{" WEB "}", &refusal),
                        quoted("{" WEB "}"));
    assert_non_null(strstr(refusal, "dry-run"));
}

#define PARENT "'parentRefs':[{'group':'','kind':'Service','name':'a','port':80}]"
#define BACKEND "'group':'','kind':'Service','name':'a','port':80"

/* The API server fills these in from the schemas of Gateway API. */
static void
defaults_of_real_schemas_are_accepted(void **state)
{
    const char *refusal;

    (void)state;
    assert_string_not_equal(
        translated(POLICY_HTTP_ROUTE,
                   "'spec':{" PARENT
                   ",'rules':[{'matches':[{'path':{'type':'PathPrefix','value':'/'},"
                   "'headers':[{'type':'Exact','name':'a','value':'b'}],"
                   "'queryParams':[{'type':'Exact','name':'a','value':'b'}]}],"
                   "'backendRefs':[{" BACKEND ",'weight':1}],'filters':[{'type':'RequestMirror',"
                   "'requestMirror':{'backendRef':{" BACKEND
                   "},'fraction':{'numerator':1,'denominator':100}}}]},"
                   "{'filters':[{'type':'RequestRedirect','requestRedirect':{'hostname':'b','"
                   "statusCode':302}}]}]}",
                   &refusal),
        "");
    assert_string_equal(refusal, "");
    assert_string_not_equal(
        translated(POLICY_GRPC_ROUTE,
                   "'spec':{" PARENT
                   ",'rules':[{'matches':[{'method':{'type':'Exact','service':'s'}}],"
                   "'backendRefs':[{" BACKEND ",'weight':1}]}]}",
                   &refusal),
        "");
    assert_string_equal(refusal, "");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(responses_are_cut_into_objects),
        cmocka_unit_test(an_object_beyond_a_limit_keeps_its_name),
        cmocka_unit_test(the_protocol_of_a_port),
        cmocka_unit_test(a_pod_is_named_after_its_controller),
        cmocka_unit_test(pods_with_a_network_stack_of_their_own_are_not_captured),
        cmocka_unit_test(the_kept_fields_describe_a_pod),
        cmocka_unit_test(annotations_declare_models_and_slots),
        cmocka_unit_test_setup_teardown(the_endpoints_of_a_service, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(a_meshed_pod_gets_no_plaintext, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(hints_are_used_as_by_kube_proxy, world_setup,
                                        world_teardown),
        cmocka_unit_test(a_bad_status_leaves_the_spec),
        cmocka_unit_test(no_object_stops_a_watch_or_hides),
        cmocka_unit_test(a_large_pod_takes_little_memory),
        cmocka_unit_test_setup_teardown(a_namespace_leaves_room_for_others, world_setup,
                                        world_teardown),
        cmocka_unit_test(only_a_service_without_an_address_is_headless),
        cmocka_unit_test(a_tenant_cannot_take_the_address_or_name_of_a_service),
        cmocka_unit_test(a_tenant_cannot_move_an_address_into_the_cluster),
        cmocka_unit_test(a_new_pod_waits_for_its_namespace),
        cmocka_unit_test(a_refused_policy_names_its_field_and_opens_nothing),
        cmocka_unit_test(only_the_annotation_run_repeats_a_rollout),
        cmocka_unit_test(a_wrong_annotation_keeps_the_scope),
        cmocka_unit_test(defaults_of_real_schemas_are_accepted),
    };
    int failed;

    gs_arena_init(&arena, NULL, 0, 4096);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    gs_arena_fini(&arena);
    return failed;
}
