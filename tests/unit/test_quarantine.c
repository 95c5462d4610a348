/* test_quarantine.c - the model names each record that it works on, and leaves out a quarantined
 * one. test_crashes.c has how a record gets there, and tests/net/test_quarantine.py the whole. */
#include "tests/unit/messages.h"
#include "tests/unit/owners.h"

#include <gossamer/authz.h>
#include <gossamer/base/quarantine.h>
#include <gossamer/limits/gossip.h>

#define NETWORKING(kind, spec) OBJECT("networking.istio.io", kind, "x", spec)
#define SECURITY(kind, spec) OBJECT("security.istio.io", kind, "x", spec)
#define OUTSIDE                                                                                    \
    OBJECT("networking.istio.io", "ServiceEntry", "outside",                                       \
           "hosts: [api.example], ports: [{ number: 80, name: a, protocol: HTTP }], "              \
           "resolution: STATIC, endpoints: [{ address: 192.0.2.1 }]")
#define SHARED                                                                                     \
    OBJECT("networking.istio.io", "ServiceEntry", "outside, namespace: shared",                    \
           "hosts: [shared.example], ports: [{ number: 80, name: a, protocol: HTTP }], "           \
           "resolution: STATIC, endpoints: [{ address: 192.0.2.3 }]")

/* Each copy of the text "poison" stands for a crash. */
static struct {
    bool is_armed;
    unsigned count;
    uint64_t id; /* of the record that all of them are blamed on */
} crashes;

struct gs_slice __real_gs_arena_copy(struct gs_arena *a, struct gs_slice s);
struct gs_slice __wrap_gs_arena_copy(struct gs_arena *a, struct gs_slice s);

struct gs_slice
__wrap_gs_arena_copy(struct gs_arena *a, struct gs_slice s)
{
    if (crashes.is_armed && gs_slice_eq(s, GS_SLICE("poison"))) {
        assert_non_null(gs_subject_current());
        if (crashes.count++ > 0)
            assert_int_equal(gs_subject_id(*gs_subject_current()), crashes.id);
        crashes.id = gs_subject_id(*gs_subject_current());
    }
    return __real_gs_arena_copy(a, s);
}

static void
start(struct world *w)
{
    world_init(w);
    set_web(w);
    (void)put_text(w, OUTSIDE, (struct deed){ 0 });
    (void)put_text(w, SHARED, (struct deed){ 0 });
    (void)model_flush(w->model, 0);
    crashes.count = 0;
}

static void
compile(struct world *w)
{
    crashes.is_armed = true;
    (void)model_flush(w->model, 0);
    crashes.is_armed = false;
    assert_null(gs_subject_current());
    model_check(w->model);
}

/* As put_text(), but the record may be rejected. Returns its kind. */
static enum policy_kind
receive(struct world *w, const char *text, struct deed d)
{
    struct model_record r = { .version = { d.generation, w->hlc++ }, .deleted = d.deleted };
    char key[POLICY_KEY_TEXT];
    struct reading reading;
    struct gs_buf value;

    reading_init(&reading, text, strlen(text));
    if (reading.problems.errors > 0)
        fail_msg("%s%s", text, gs_buf_cstr(&reading.found));
    gs_buf_init(&value, OBJECT_BYTES_MAX);
    assert_int_equal(policy_encode(reading.m.objects[0], &value), GS_E_OK);
    r.kind = (uint16_t)reading.m.objects[0]->kind;
    r.key = gs_slice_str(policy_key(r.kind, GS_SLICE("default"), GS_SLICE("x"), key));
    r.value = d.deleted ? GS_SLICE_NONE : gs_buf_slice(&value);
    r.transaction = d.transaction;
    r.transaction_count = d.transaction_count;
    memcpy(r.hash.bytes, &w->hlc, sizeof(w->hlc));
    crashes.is_armed = true;
    (void)model_on_record(w->model, &r, NULL);
    crashes.is_armed = false;
    gs_buf_fini(&value);
    reading_fini(&reading);
    return r.kind;
}

static const char *
access_to(const struct world *w, const char *host)
{
    const struct authz_ruleset *g = find_service(w, host, 80)->endpoints[0].ruleset;

    if (g && g->policy_count > 0 && g->policies[0]->action == AUTHZ_DENY)
        return "denied";
    return g && g->strict ? "strict" : "open";
}

static const struct {
    const char *object;
    bool is_compiled;            /* the text "poison" reaches the snapshot */
    const char *local, *outside; /* access to such services while it is quarantined */
    bool closes_egress;
} rows[] = {
    { NETWORKING("VirtualService",
                 "hosts: [web], http: [{ name: poison, directResponse: { status: 200 } }]"),
      true, "open", "open" },
    { HTTP_ROUTE("x", "parentRefs: [{ group: '', kind: Service, name: web }], "
                      "rules: [{ matches: [{ headers: [{ name: a, value: poison }] }] }]"),
      true, "open", "open" },
    { NETWORKING("ServiceEntry", "hosts: [b.example], ports: [{ number: 80, name: a }], "
                                 "resolution: STATIC, endpoints: [{ address: 192.0.2.2, "
                                 "labels: { a: poison } }]"),
      true, "open", "denied", .closes_egress = true },
    { NETWORKING("DestinationRule", "host: web, subsets: [{ name: poison }]"), true, "open",
      "denied" },
    { NETWORKING("DestinationRule", "host: web, workloadSelector: { matchLabels: { a: poison } }"),
      true, "open", "denied" },
    { OBJECT("gossamer.dev", "RateLimit", "x",
             "host: web, limits: [{ requests: 1, route: poison }]"),
      true, "denied", "denied" },
    { SECURITY("AuthorizationPolicy", "rules: [{ to: [{ operation: { hosts: [poison] } }] }]"),
      true, "denied", "denied" },
    { SECURITY("RequestAuthentication", "jwtRules: [{ issuer: poison, jwksUri: 'http://k' }]"),
      true, "denied", "denied" },
    { SECURITY("PeerAuthentication", "selector: { matchLabels: { a: poison } }"), false, "strict",
      "strict" },
    { OBJECT("gossamer.dev", "Note", "x", "text: poison"), false, "open", "open" },
};

static void
each_kind_is_blamed_and_then_left_out(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        enum policy_kind kind;
        struct model_object o;
        unsigned decoding;
        struct world w;

        start(&w);
        kind = receive(&w, rows[i].object, (struct deed){ 1 });
        decoding = crashes.count;
        compile(&w);
        if (decoding == 0 || (crashes.count > decoding) != rows[i].is_compiled)
            fail_msg("row %zu has %u and %u crashes", i, decoding, crashes.count - decoding);
        world_fini(&w);

        gs_quarantine_set(&crashes.id, 1);
        start(&w);
        (void)receive(&w, rows[i].object, (struct deed){ 1 });
        compile(&w);
        assert_int_equal(crashes.count, 0);
        assert_true(model_find_object(w.model, kind, GS_SLICE("default"), GS_SLICE("x"), &o));
        assert_true(o.state == MODEL_REJECTED && o.quarantined == crashes.id);
        assert_string_equal(access_to(&w, "web"), rows[i].local);
        assert_string_equal(access_to(&w, "api.example"), rows[i].outside);
        assert_string_equal(access_to(&w, "shared.example"),
                            policy_kind_is_security(kind) ? "open" : rows[i].outside);
        assert_int_equal(snapshot_current(w.hub)->settings.egress_denied, rows[i].closes_egress);

        (void)receive(&w, rows[i].object, (struct deed){ 2, .deleted = true });
        compile(&w);
        assert_string_equal(access_to(&w, "web"), "open");
        assert_string_equal(access_to(&w, "api.example"), "open");
        assert_false(snapshot_current(w.hub)->settings.egress_denied);
        world_fini(&w);
        gs_quarantine_set(NULL, 0);
    }
}

/* The newest version waits for its transaction, so mesh.state has the active one too. */
static void
a_quarantined_former_version_opens_nothing(void **state)
{
    const char *former =
        SECURITY("AuthorizationPolicy", "rules: [{ to: [{ operation: { hosts: [poison] } }] }]");
    const char *newest = SECURITY("AuthorizationPolicy", "rules: [{}]");
    const struct deed waiting = { 2, 7, 2 };
    struct gs_buf frame;
    struct world w;

    (void)state;
    gs_buf_init(&frame, OBJECT_BYTES_MAX);
    start(&w);
    (void)receive(&w, former, (struct deed){ 1 });
    compile(&w);
    (void)receive(&w, newest, waiting);
    compile(&w);
    assert_true(model_next_frame(w.model, &(size_t){ 0 }, &frame));
    world_fini(&w);

    gs_quarantine_set(&crashes.id, 1);
    start(&w);
    assert_int_equal(model_restore(w.model, gs_buf_slice(&frame), NULL), GS_E_OK);
    (void)receive(&w, newest, waiting);
    compile(&w);
    assert_string_equal(access_to(&w, "web"), "denied");
    (void)receive(&w, OBJECT("gossamer.dev", "Note", "x", "text: a"), waiting);
    compile(&w);
    assert_string_equal(access_to(&w, "web"), "open");
    world_fini(&w);
    gs_quarantine_set(NULL, 0);
    gs_buf_fini(&frame);
}

/* The node compares this id with that of the record as gossip brings it. */
static void
the_instances_of_another_node_are_blamed_on_its_record(void **state)
{
    struct policy_pair label = { .name = GS_SLICE("a"), .value = GS_SLICE("poison") };
    struct endpoints_instance instance = { addr_of("127.0.0.1:9001"), TIER_HEALTHY, &label, 1 };
    struct gs_id owner = node_id(2);
    struct gs_buf value;
    struct world w;

    (void)state;
    start(&w);
    gs_buf_init(&value, OBJECT_BYTES_MAX);
    assert_int_equal(
        codec_put_endpoints(&(struct endpoints){ GS_SLICE("http"), &instance, 1, 80 }, &value),
        GS_E_OK);
    assert_int_equal(put_value(&w, 2, "default/db", gs_buf_slice(&value), NULL), GS_E_OK);
    compile(&w);
    assert_true(crashes.count > 0);
    assert_int_equal(
        crashes.id, gs_subject_id((struct gs_subject){ GS_SLICE("default/db"), &owner,
                                                       gs_subject_content(gs_buf_slice(&value)) }));
    gs_buf_fini(&value);
    world_fini(&w);
}

static void
the_metadata_of_a_member_can_be_quarantined(void **state)
{
    struct codec_meta meta = { .zone = GS_SLICE("poison") };
    struct gs_arena arena;
    struct gs_buf bytes;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 256);
    gs_buf_init(&bytes, GOSSIP_META_MAX);
    assert_int_equal(codec_put_meta(&meta, &bytes), GS_E_OK);
    crashes.count = 0;
    crashes.is_armed = true;
    assert_int_equal(codec_read_meta(gs_buf_slice(&bytes), &arena, &meta), GS_E_OK);
    gs_quarantine_set(&crashes.id, 1);
    assert_int_equal(codec_read_meta(gs_buf_slice(&bytes), &arena, &meta), GS_E_MALFORMED);
    assert_int_equal(crashes.count, 1);
    crashes.is_armed = false;
    gs_quarantine_set(NULL, 0);
    gs_buf_fini(&bytes);
    gs_arena_fini(&arena);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_kind_is_blamed_and_then_left_out),
        cmocka_unit_test(a_quarantined_former_version_opens_nothing),
        cmocka_unit_test(the_instances_of_another_node_are_blamed_on_its_record),
        cmocka_unit_test(the_metadata_of_a_member_can_be_quarantined),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
