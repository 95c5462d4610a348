/* test_catalog.c - which version of an object is active, and when: transactions, pending objects,
 * references between objects, and restarts. */
#include "tests/unit/models.h"

#include <gossamer/limits/policy.h>

#define VS POLICY_VIRTUAL_SERVICE
#define DR POLICY_DESTINATION_RULE

static const struct deed once = { .generation = 1 };

static struct model_object
view(const struct world *w, enum policy_kind kind, const char *name)
{
    struct model_object o;

    assert_true(model_find_object(w->model, kind, GS_SLICE("default"), gs_slice_str(name), &o));
    return o;
}

static uint32_t
first_weight(const struct world *w)
{
    const struct route_table *t = find_routes(w, "web", 80);

    assert_non_null(t);
    assert_int_equal(t->rule_count, 1);
    return t->rules[0].backends[0].weight;
}

/* The name of an object from Kubernetes. */
#define KUBE(name) name ", annotations: { " POLICY_SOURCE ": " POLICY_SOURCE_CLUSTER " }"
#define KUBE_DR(second) DR_HEAD(KUBE("web")) "  host: web\n  subsets:\n" SUBSET("v1") SUBSET(second)
#define KUBE_VS(weight, second)                                                                    \
    VS_HEAD(KUBE("web"))                                                                           \
    "  hosts: [web]\n  http:\n  - route:\n"                                                        \
    "    - { destination: { host: web, subset: v1 }, weight: " weight " }\n"                       \
    "    - { destination: { host: web, subset: " second " }, weight: 10 }\n"

static bool
second_share_fails(const struct world *w)
{
    return find_routes(w, "web", 80)->rules[0].backends[1].subset == UINT32_MAX;
}

/* ---- objects in any order ---- */

static void
rule_then_service(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_ACTIVE);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
    assert_int_equal(first_weight(w), 90);
}

/* No request may be routed by the first one without the second. */
static void
service_then_rule(void **state)
{
    struct world *w = *state;
    const struct service *s;
    struct model_object o;

    set_web(w);
    put_text(w, KUBE_VS("90", "v2"), once);
    (void)model_flush(w->model, 1000);
    o = view(w, VS, "web");
    assert_int_equal(o.state, MODEL_PENDING);
    assert_string_equal(o.why, "no DestinationRule defines subset \"v1\" of web");
    assert_int_equal(o.active_version.generation, 0);
    assert_null(find_routes(w, "web", 80));
    put_text(w, WEB_DR, once);
    assert_int_equal(model_flush(w->model, 1000).activated, 2);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
    s = find_service(w, "web", 80);
    assert_int_equal(find_routes(w, "web", 80)->rules[0].backends[0].subset, 1);
    assert_int_equal(find_routes(w, "web", 80)->rules[0].backends[1].subset, 2);
    assert_int_equal(s->subset_count, 3);
}

static void
a_pending_version_does_not_replace_the_active_one(void **state)
{
    struct world *w = *state;
    struct model_object o;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    put_text(w,
             VS_HEAD(KUBE("web")) "  hosts: [web]\n  http:\n  - route:\n"
                                  "    - { destination: { host: web, subset: v3 }, weight: 7 }\n",
             (struct deed){ .generation = 2 });
    (void)model_flush(w->model, 1000);
    o = view(w, VS, "web");
    assert_int_equal(o.state, MODEL_PENDING);
    assert_int_equal(o.version.generation, 2);
    assert_int_equal(o.active_version.generation, 1);
    assert_int_equal(first_weight(w), 90);
    put_text(w, DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1") SUBSET("v2") SUBSET("v3"),
             (struct deed){ .generation = 2 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
    assert_int_equal(find_routes(w, "web", 80)->rules[0].backends[0].subset, 3);
}

static void
a_renamed_subset_becomes_active_with_its_route(void **state)
{
    static const char *const pairs[][2] = {
        { KUBE_VS("80", "v3"), KUBE_DR("v3") },
        { KUBE_DR("v4"), KUBE_VS("70", "v4") },
    };
    struct world *w = *state;
    uint64_t now_ms = 1000;

    set_web(w);
    put_text(w, KUBE_DR("v2") "---\n" KUBE_VS("90", "v2"), once);
    (void)model_flush(w->model, now_ms);
    for (size_t i = 0; i < GS_COUNT(pairs); i++) {
        put_text(w, pairs[i][0], once);
        assert_int_equal(model_flush(w->model, now_ms).activated, 0);
        assert_int_equal(model_flush(w->model, now_ms += POLICY_HOLD_MS - 1).activated, 0);
        put_text(w, pairs[i][1], once);
        assert_int_equal(model_flush(w->model, now_ms).activated, 2);
        assert_false(second_share_fails(w));
        assert_int_equal(model_due_ms(w->model), UINT64_MAX);
    }
}

#define DB_DR(subset) DR_HEAD(KUBE("db")) "  host: db\n  subsets:\n" SUBSET(subset)
#define VS_OF_TWO_HOSTS(subset)                                                                    \
    KUBE_VS("80", subset) "    - { destination: { host: db, subset: " subset " }, weight: 10 }\n"

static void
a_rule_waits_as_long_as_its_route(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, KUBE_DR("v2") "---\n" DB_DR("v2") "---\n" VS_OF_TWO_HOSTS("v2"), once);
    assert_int_equal(model_flush(w->model, 1000).activated, 3);
    put_text(w, KUBE_DR("v3") "---\n" VS_OF_TWO_HOSTS("v3"), once);
    assert_int_equal(model_flush(w->model, 1000).activated, 0);
    put_text(w, DB_DR("v3"), once);
    assert_int_equal(model_flush(w->model, 1000).activated, 3);
}

static void
a_rule_waits_while_another_rule_of_its_route_is_held(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, KUBE_DR("v2") "---\n" DB_DR("v2") "---\n" VS_OF_TWO_HOSTS("v2"), once);
    put_text(w,
             VS_HEAD(KUBE("z")) "  hosts: [db]\n  http: [{ route: [{ destination: { host: db, "
                                "subset: v2 } }] }]\n",
             once);
    assert_int_equal(model_flush(w->model, 1000).activated, 4);
    put_text(w, KUBE_DR("v3") "---\n" DB_DR("v3") "---\n" VS_OF_TWO_HOSTS("v3"), once);
    assert_int_equal(model_flush(w->model, 1000).activated, 0);
}

static void
only_so_many_routes_of_a_tenant_wait(void **state)
{
    struct world *w = *state;

    for (unsigned i = 0; i <= POLICY_HOLD_USES_MAX / 16; i++) {
        struct gs_buf text = { .max = 4096 };

        gs_buf_printf(&text,
                      VS_HEAD(KUBE("r%u, namespace: evil")) "  hosts: [h%u]\n  http:\n  - route:\n",
                      i, i);
        for (unsigned k = 0; k < 16; k++)
            gs_buf_printf(&text, "    - { destination: { host: h, subset: s%u }, weight: 1 }\n", k);
        put_text(w, gs_buf_cstr(&text), once);
        gs_buf_fini(&text);
    }
    put_text(w,
             VS_HEAD(KUBE("z, namespace: good")) "  hosts: [z]\n  http: [{ route: [{ destination: "
                                                 "{ host: z, subset: v2 } }] }]\n",
             once);
    assert_int_equal(model_flush(w->model, 1000).activated, 1);
}

static void
a_tenants_route_delays_no_other_rule_and_fails_no_check(void **state)
{
    struct world *w = *state;
    struct gs_problems problems;

    set_web(w);
    put_text(w,
             KUBE_DR("v2") "---\n" VS_HEAD(
                 KUBE("own, namespace: evil")) "  hosts: [own]\n  http:\n"
                                               "  - route: [{ destination: { host: "
                                               "web.default.svc.cluster.local, subset: v2 } }]\n",
             once);
    assert_int_equal(model_flush(w->model, 1000).activated, 2);
    put_text(w, KUBE_DR("v3"), once);
    assert_int_equal(model_flush(w->model, 1000).activated, 1);
    gs_problems_init(&problems);
    model_analyze(w->model, &problems);
    assert_true(problems.count > 0 && problems.errors == 0);
    gs_problems_fini(&problems);
}

static void
a_mistake_on_kubernetes_is_held_for_a_limited_time(void **state)
{
    static const struct {
        const char *text;
        struct deed deed;
    } mistakes[] = {
        { KUBE_VS("90", "v22") },
        { KUBE_DR("v22") },
        { KUBE_DR("v2"), { .deleted = true } },
    };
    struct world *w = *state;
    uint64_t now_ms = 1000;

    set_web(w);
    for (size_t i = 0; i < GS_COUNT(mistakes); i++) {
        put_text(w, KUBE_DR("v2") "---\n" KUBE_VS("90", "v2"), once);
        (void)model_flush(w->model, now_ms);
        put_text(w, mistakes[i].text, mistakes[i].deed);
        (void)model_flush(w->model, now_ms);
        assert_false(second_share_fails(w));
        assert_int_equal(model_due_ms(w->model), now_ms += POLICY_HOLD_MS);
        (void)model_flush(w->model, now_ms);
        assert_true(second_share_fails(w));
    }
    /* A change of the weights does not wait for the same subsets again. */
    put_text(w, KUBE_VS("50", "v2"), once);
    (void)model_flush(w->model, now_ms);
    assert_int_equal(first_weight(w), 50);
}

static void
a_new_node_does_not_route_without_the_route(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, KUBE_DR("v2") "---\n" KUBE_VS("90", "v22"), once);
    (void)model_flush(w->model, 1000);
    model_on_ready(w->model);
    (void)model_flush(w->model, 1000);
    assert_true(second_share_fails(w));
}

static void
a_node_becomes_ready_despite_a_record_of_the_wrong_kind(void **state)
{
    struct world *w = *state;
    char key[POLICY_KEY_TEXT];
    struct model_record r = { .kind = DR };

    r.key = gs_slice_str(policy_key(VS, GS_SLICE("default"), GS_SLICE("web"), key));
    assert_int_equal(model_on_record(w->model, &r, NULL), GS_E_MALFORMED);
    model_on_ready(w->model);
    assert_int_equal(model_flush(w->model, 1000).activated, 0);
}

/* Only policy objects decide, so that all nodes agree. Services do not. */
static void
services_do_not_matter_for_pending(void **state)
{
    struct world *w = *state;

    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
    assert_null(find_service(w, "web", 80));
    set_web(w);
    (void)model_flush(w->model, 1000);
    assert_int_equal(first_weight(w), 90);
}

/* ---- transactions ---- */

static struct model_member
member(const char *key, struct gs_version v)
{
    return (struct model_member){ gs_slice_str(key), v };
}

static const struct deed pair = { .generation = 1, .transaction = 77, .transaction_count = 2 };

static void
a_transaction_becomes_active_together(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, WEB_DR, pair);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_PENDING);
    assert_string_equal(view(w, DR, "web").why,
                        "waits for the rest of its transaction (1 of 2 objects arrived)");
    assert_int_equal(find_service(w, "web", 80)->subset_count, 1);
    put_text(w, WEB_VS("90", "10"), pair);
    assert_int_equal(model_flush(w->model, 1000).activated, 2);
    assert_int_equal(first_weight(w), 90);
    assert_int_equal(state_of(w, DR, "web"), MODEL_ACTIVE);
}

static void
a_later_version_completes_a_transaction(void **state)
{
    struct world *w = *state;
    struct gs_version dr = put_text(w, WEB_DR, pair);
    struct gs_version vs = dr;
    struct model_member members[2];

    vs.hlc++;
    members[0] = member("DestinationRule/default/web", dr);
    members[1] = member("VirtualService/default/web", vs);
    set_web(w);
    model_on_transaction(w->model, 77, members, 2);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_PENDING);
    /* The VirtualService of the transaction never arrives, but a later version of it does. */
    put_text(w, WEB_VS("60", "40"), (struct deed){ .generation = 2 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_ACTIVE);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
    assert_int_equal(first_weight(w), 60);
}

/* The first transaction is complete, but the second one, to which it links, lacks an object. */
static void
a_ring_of_transactions_becomes_active_together(void **state)
{
    const struct deed first = { .generation = 9, .transaction = 77, .transaction_count = 2 };
    const struct deed second = { .generation = 9, .transaction = 78, .transaction_count = 3 };
    struct world *w = *state;
    struct model_member members[4] = {
        member("DestinationRule/default/web", put_text(w, WEB_DR, first)),
        member("VirtualService/default/web", put_text(w, WEB_VS("90", "10"), second)),
        member("DestinationRule/default/last", (struct gs_version){ 1 }),
    };

    members[3] = members[0];
    set_web(w);
    model_on_transaction(w->model, 77, members, 2);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_PENDING);
    model_on_transaction(w->model, 78, members + 1, 3);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_PENDING);
    put_text(w, DR_HEAD("last") "  host: last\n", second);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_ACTIVE);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
}

/* An object of the Kubernetes API hides the record with its name, so the model never gets the
 * transaction's version of that object. The transaction must not wait for that version. */
static void
an_object_of_the_api_completes_a_transaction(void **state)
{
    struct world *w = *state;
    struct gs_version v = put_text(
        w, WEB_DR, (struct deed){ .generation = 9, .transaction = 77, .transaction_count = 2 });
    struct model_member members[2] = { member("DestinationRule/default/web", v),
                                       member("VirtualService/default/web", v) };

    model_on_transaction(w->model, 77, members, 2);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_PENDING);
    put_text(w, KUBE_VS("90", "v2"), (struct deed){ .generation = 1, .is_from_api = true });
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_ACTIVE);
}

static void
a_transaction_list_may_arrive_first_or_last(void **state)
{
    struct world *w = *state;
    struct gs_version dr = { 1, w->hlc, { { 1 } } };
    struct gs_version vs = { 1, w->hlc + (1 << 16), { { 1 } } };
    struct model_member members[2] = { member("DestinationRule/default/web", dr),
                                       member("VirtualService/default/web", vs) };

    set_web(w);
    model_on_transaction(w->model, 77, members, 2);
    model_on_transaction(w->model, 77, members, 2);
    put_text(w, WEB_DR, pair);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_PENDING);
    put_text(w, WEB_VS("90", "10"), pair);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
}

/* The list arrives, and the model is flushed before any object of the transaction arrives. By then
 * one of them was replaced. */
static void
the_list_is_kept_until_its_objects_arrive(void **state)
{
    struct world *w = *state;
    struct gs_version dr = { 1, w->hlc, { { 1 } } };
    struct gs_version vs = { 1, w->hlc + (1 << 16), { { 1 } } };
    struct model_member members[2] = { member("DestinationRule/default/web", dr),
                                       member("VirtualService/default/web", vs) };

    set_web(w);
    model_on_transaction(w->model, 77, members, 2);
    (void)model_flush(w->model, 1000);
    put_text(w, WEB_DR, pair);
    put_text(w, WEB_VS("60", "40"), (struct deed){ .generation = 2 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_ACTIVE);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
}

static void
an_operators_route_waits_for_no_subset(void **state)
{
    struct world *w = *state;

    set_web(w);
    put_text(w, DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1"), pair);
    put_text(w, WEB_VS("90", "10"), pair);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, DR, "web"), MODEL_ACTIVE);
    assert_true(second_share_fails(w));
}

static void
a_transaction_may_contain_a_deletion(void **state)
{
    struct world *w = *state;
    struct model_object o;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    put_text(w, WEB_VS("90", "10"),
             (struct deed){
                 .generation = 2, .deleted = true, .transaction = 5, .transaction_count = 2 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(first_weight(w), 90); /* not before the rest has arrived */
    assert_int_equal(state_of(w, VS, "web"), MODEL_PENDING);
    put_text(w, WEB_DR,
             (struct deed){
                 .generation = 2, .deleted = true, .transaction = 5, .transaction_count = 2 });
    (void)model_flush(w->model, 1000);
    assert_null(find_routes(w, "web", 80));
    assert_int_equal(find_service(w, "web", 80)->subset_count, 1);
    assert_false(model_find_object(w->model, VS, GS_SLICE("default"), GS_SLICE("web"), &o));
}

static void
an_incomplete_transaction_is_held_for_a_limited_time(void **state)
{
    struct world *w = *state;
    const uint64_t end_ms = 2000 + POLICY_HOLD_MS;
    struct deed d = { .generation = 2, .transaction = 2, .transaction_count = 2 };

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    put_text(w, WEB_VS("80", "20"), d);
    (void)model_flush(w->model, 2000);
    /* A second incomplete transaction does not prolong the wait. */
    d.transaction = d.generation = 3;
    put_text(w, WEB_VS("70", "30"), d);
    (void)model_flush(w->model, end_ms - 1);
    assert_int_equal(first_weight(w), 90);
    assert_int_equal(model_due_ms(w->model), end_ms);
    (void)model_flush(w->model, end_ms);
    assert_int_equal(first_weight(w), 70);
    assert_int_equal(model_due_ms(w->model), UINT64_MAX);
    /* The next one gets the full time again. It is a deletion. */
    d.transaction = d.generation = 4;
    d.deleted = true;
    put_text(w, WEB_VS("70", "30"), d);
    (void)model_flush(w->model, end_ms);
    assert_int_equal(first_weight(w), 70);
    (void)model_flush(w->model, end_ms + POLICY_HOLD_MS);
    assert_null(find_routes(w, "web", 80));
}

#define AUTHZ(name, action)                                                                        \
    "apiVersion: security.istio.io/v1\nkind: AuthorizationPolicy\nmetadata: { name: " name " }\n"  \
    "spec: { action: " action ", rules: [{}] }\n"

static void
only_a_new_deny_is_never_held(void **state)
{
    struct world *w = *state;
    const struct deed d = { .generation = 2, .transaction = 9, .transaction_count = 4 };

    put_text(w, AUTHZ("changed", "DENY"), once);
    (void)model_flush(w->model, 1000);
    put_text(w, AUTHZ("changed", "DENY"), d);
    put_text(w, AUTHZ("new", "DENY"), d);
    put_text(w, AUTHZ("allow", "ALLOW"), d);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, POLICY_AUTHORIZATION, "new"), MODEL_ACTIVE);
    assert_int_equal(state_of(w, POLICY_AUTHORIZATION, "changed"), MODEL_PENDING);
    assert_int_equal(state_of(w, POLICY_AUTHORIZATION, "allow"), MODEL_PENDING);
    put_text(w, WEB_DR, d);
    assert_int_equal(model_flush(w->model, 1000).activated, 3);
}

static void
a_node_that_becomes_ready_holds_only_what_has_a_former_version(void **state)
{
    struct world *w = *state;
    const struct deed d = { .generation = 2, .transaction = 9, .transaction_count = 3 };

    put_text(w, WEB_DR, once);
    (void)model_flush(w->model, 1000);
    put_text(w, WEB_DR, d);
    put_text(w, AUTHZ("allow", "ALLOW"), d);
    (void)model_flush(w->model, 1000);
    model_on_ready(w->model);
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, POLICY_AUTHORIZATION, "allow"), MODEL_ACTIVE);
    assert_int_equal(state_of(w, DR, "web"), MODEL_PENDING);
}

/* ---- invalid objects ---- */

static void
an_invalid_record_is_ignored(void **state)
{
    struct world *w = *state;
    struct model_record r = { .kind = VS,
                              .key = GS_SLICE("VirtualService/default/web"),
                              .value = SPEC("\x81\x01\x05"),
                              .version = { 2, 5, { { 1 } } },
                              .hash = { { 9 } } };
    struct model_object o;
    struct gs_why why;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    assert_int_equal(model_on_record(w->model, &r, &why), GS_E_MALFORMED);
    assert_non_null(strstr(why.text, "VirtualService/default/web"));
    (void)model_flush(w->model, 1000);
    o = view(w, VS, "web");
    assert_int_equal(o.state, MODEL_REJECTED);
    assert_int_equal(o.version.generation, 2);
    assert_int_equal(o.active_version.generation, 1);
    assert_null(o.object);
    assert_non_null(o.active);
    assert_int_equal(first_weight(w), 90);
    r.value = SPEC("\x81\x01\x91\xa3web"); /* well formed, but without rules */
    r.version.generation = 3;
    r.hash.bytes[0] = 10;
    assert_int_equal(model_on_record(w->model, &r, &why), GS_E_MALFORMED);
    assert_non_null(strstr(why.text, "must be provided"));
    r.key = GS_SLICE("Unheard/default/web");
    assert_int_equal(model_on_record(w->model, &r, &why), GS_E_UNSUPPORTED);
}

/* ---- forced objects, and a restart after them ---- */

static void
restart(const struct world *from, struct world *to, const char *text, struct deed d)
{
    struct gs_buf frame;

    to->hlc = from->hlc;
    gs_buf_init(&frame, 1 << 20);
    for (size_t at = 0; model_next_frame(from->model, &at, &frame);)
        assert_int_equal(model_restore(to->model, gs_buf_slice(&frame), NULL), GS_E_OK);
    gs_buf_fini(&frame);
    set_web(to);
    if (text)
        put_text(to, text, d);
    (void)model_flush(to->model, 1000);
}

static void
a_subset_removed_by_force_is_empty(void **state)
{
    struct world *w = *state;
    struct world again;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    put_text(w, WEB_DR, (struct deed){ .generation = 2, .deleted = true });
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, VS, "web"), MODEL_ACTIVE);
    assert_int_equal(find_routes(w, "web", 80)->rules[0].backends[0].subset, UINT32_MAX);
    world_init(&again);
    restart(w, &again, WEB_VS("90", "10"), once);
    assert_int_equal(find_routes(&again, "web", 80)->rules[0].backends[0].subset, UINT32_MAX);
    world_fini(&again);
}

static void
the_former_version_survives_a_restart(void **state)
{
    static const char next[] = VS_HEAD(KUBE("web")) "  hosts: [web]\n  http:\n  - route: [{ "
                                                    "destination: { host: web, subset: v3 } }]\n";
    struct world *w = *state;
    struct world again;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    put_text(w, WEB_VS("80", "20"), (struct deed){ .generation = 2 });
    (void)model_flush(w->model, 1000);
    put_text(w, next, (struct deed){ .generation = 3 });
    (void)model_flush(w->model, 1000);
    assert_int_equal(state_of(w, VS, "web"), MODEL_PENDING);
    world_init(&again);
    restart(w, &again, WEB_DR, once);
    put_text(&again, next, (struct deed){ .generation = 3 });
    (void)model_flush(again.model, 1000);
    assert_int_equal(state_of(&again, VS, "web"), MODEL_PENDING);
    assert_int_equal(view(&again, VS, "web").active_version.generation, 2);
    assert_int_equal(first_weight(&again), 80);
    model_check(again.model);
    world_fini(&again);
}

static void
only_forced_states_are_saved(void **state)
{
    struct world *w = *state;
    struct gs_buf frame;
    size_t at = 0;

    set_web(w);
    put_text(w, WEB_DR, once);
    put_text(w, WEB_VS("90", "10"), once);
    (void)model_flush(w->model, 1000);
    gs_buf_init(&frame, 65536);
    assert_false(model_next_frame(w->model, &at, &frame));
    gs_buf_fini(&frame);
    assert_int_equal(model_restore(w->model, GS_SLICE("nonsense"), NULL), GS_E_MALFORMED);
}

/* ---- what operators see ---- */

static void
the_analysis_of_a_node_names_its_objects(void **state)
{
    struct world *w = *state;
    struct gs_problems problems;

    set_web(w);
    put_text(w, KUBE_VS("90", "v2"), once);
    (void)model_flush(w->model, 1000);
    gs_problems_init(&problems);
    model_analyze(w->model, &problems);
    assert_int_equal(problems.count, 3);
    assert_string_equal(problems.items[0].code, "GS0207");
    assert_non_null(strstr(problems.items[0].message, "default/web is pending"));
    assert_string_equal(problems.items[1].field, "VirtualService/default/web "
                                                 "spec.http[0].route[0].destination.subset");
    gs_problems_fini(&problems);
}

static void
lists_show_state_and_reason(void **state)
{
    struct world *w = *state;
    struct gs_buf out;
    struct json_out j;

    set_web(w);
    put_text(w, KUBE_VS("90", "v2"), once);
    (void)model_flush(w->model, 1000);
    gs_buf_init(&out, 65536);
    json_init(&j, &out);
    model_objects_json(w->model, POLICY_NONE, GS_SLICE_NONE, &j);
    assert_non_null(strstr(gs_buf_cstr(&out), "\"state\":\"pending\""));
    assert_non_null(strstr(gs_buf_cstr(&out), "\"hosts\":[\"web\"]"));
    assert_non_null(strstr(gs_buf_cstr(&out), "no DestinationRule defines"));
    gs_buf_clear(&out);
    json_init(&j, &out);
    model_objects_json(w->model, DR, GS_SLICE_NONE, &j);
    assert_string_equal(gs_buf_cstr(&out), "{\"objects\":[]}");
    gs_buf_fini(&out);
}

int
main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(rule_then_service),
        TEST(service_then_rule),
        TEST(a_pending_version_does_not_replace_the_active_one),
        TEST(a_rule_waits_while_another_rule_of_its_route_is_held),
        TEST(only_so_many_routes_of_a_tenant_wait),
        TEST(a_renamed_subset_becomes_active_with_its_route),
        TEST(a_rule_waits_as_long_as_its_route),
        TEST(a_tenants_route_delays_no_other_rule_and_fails_no_check),
        TEST(a_mistake_on_kubernetes_is_held_for_a_limited_time),
        TEST(a_new_node_does_not_route_without_the_route),
        TEST(a_node_becomes_ready_despite_a_record_of_the_wrong_kind),
        TEST(services_do_not_matter_for_pending),
        TEST(a_transaction_becomes_active_together),
        TEST(a_ring_of_transactions_becomes_active_together),
        TEST(a_later_version_completes_a_transaction),
        TEST(an_object_of_the_api_completes_a_transaction),
        TEST(a_transaction_list_may_arrive_first_or_last),
        TEST(an_operators_route_waits_for_no_subset),
        TEST(a_transaction_may_contain_a_deletion),
        TEST(an_incomplete_transaction_is_held_for_a_limited_time),
        TEST(only_a_new_deny_is_never_held),
        TEST(a_node_that_becomes_ready_holds_only_what_has_a_former_version),
        TEST(an_invalid_record_is_ignored),
        TEST(a_subset_removed_by_force_is_empty),
        TEST(the_list_is_kept_until_its_objects_arrive),
        TEST(the_former_version_survives_a_restart),
        TEST(only_forced_states_are_saved),
        TEST(the_analysis_of_a_node_names_its_objects),
        TEST(lists_show_state_and_reason),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
