/* test_fields.c - no field is accepted and then ignored. Each object of fields.yaml is applied as
 * it is, and again for each of its fields, with that member reset to its default. Every FIELD row
 * of fields.def needs a case whose two results differ.
 *
 * A result is what the proxy's rules do with some requests, and what `explain` reports from the
 * snapshot. A field that is required in all cases has no default: without it, the object is
 * refused. */
#include <gossamer/policy.h>

#define field schema_field /* head.h has a struct of this name, too */
#include "mesh/model/records/kinds.h"
#undef field

#include "tests/unit/messages.h"

#include <gossamer/authn.h>
#include <gossamer/prices.h>

static const struct {
    enum field_type message;
    const char *name, *row;
} rows[] = {
#define FIELD(message, number, name, ...) { TYPE_##message, #name, #message "." #name },
#include "mesh/model/records/fields.def"
};

/* These must make no difference to any request. */
static const char *const without_effect[] = {
    /* for people */
    "policy_metadata.labels",
    "policy_metadata.annotations",
    /* ignored by Istio, too; there is a warning */
    "dr_outliers.consecutiveErrors",
    "tcp_match.sourceSubnet",
    /* only beside a Kubernetes Service; see test_kubernetes.py */
    "override_destination.selector",
    /* for gateways */
    "http_route.hostnames",
    "grpc_route.hostnames",
    "hr_parent.sectionName",
    /* only values that mean the default are supported */
    "rate_limits.scope",
    "az_target.group",
    "az_target.namespace",
    /* for mutual TLS with workloads outside the mesh, which does not exist yet */
    "service_entry.location",
};

static const char *const requests[] = {
    "GET /a/b?q=1 h:1 origin:http://a",
    "GET /A h:2",
    "OPTIONS / origin:http://a access-control-request-method:PUT",
    "OPTIONS / origin:http://b access-control-request-method:PUT",
};

static const struct caller callers[] = { { .name = "default/a", .ns = GS_SLICE("default") },
                                         { .name = "other/a", .ns = GS_SLICE("other") } };

/* ---- results ---- */

/* test_authn.c shows what each member does. */
static void
describe_jwt_rule(struct gs_buf *out, const struct authn_rule *r)
{
    (void)gs_buf_printf(out, "%s %s %u %u %u %d %d", r->issuer.ptr, r->source.ptr,
                        (unsigned)r->timeout_ms, r->audience_count, r->spaced_count, r->forwards,
                        r->is_required);
    for (uint32_t i = 0; i < r->location_count; i++)
        (void)gs_buf_printf(out, " %s %s", r->locations[i].name.ptr, r->locations[i].prefix.ptr);
    for (uint32_t i = 0; i < r->output_count; i++)
        (void)gs_buf_printf(out, " %s", r->outputs[i].header.ptr);
}

static void
describe_decisions(struct gs_buf *out, const struct service *s, const struct head *h)
{
    const struct jwt user = { .issuer = GS_SLICE("i"), .subject = GS_SLICE("s") };
    const struct authz_source sources[] = { { GS_SLICE("spiffe://td/ns/a/sa/a"),
                                              { 4, 0, { 10 } },
                                              .token_count = 1,
                                              .tokens = &(struct authn_token){ &user } },
                                            { GS_SLICE("") } };

    for (uint32_t i = 0; s && i < s->endpoint_count; i++) {
        const struct authz_ruleset *g = s->endpoints[i].ruleset;

        for (uint32_t k = 0; g && k < g->jwt_rule_count; k++)
            describe_jwt_rule(out, g->jwt_rules[k]);
        for (size_t k = 0; k < GS_COUNT(sources); k++)
            (void)gs_buf_printf(
                out, "%d",
                g ? (int)authz_decide(g, &sources[k], GS_SLICE("td"), h).enforced.result : 0);
    }
}

static void
describe_target(struct gs_buf *out, const struct snapshot *s, const struct host_target *t,
                const struct caller *from)
{
    const struct model_runtime run = { .subset_for = route_subset_for, .from = from };
    struct field fields[8];
    struct json_out j;
    struct head h;

    for (uint32_t i = 0; i < (t->routes ? t->routes->rule_count : t->service != NULL); i++) {
        json_init(&j, out);
        explain_json(s, t, t->routes ? i : UINT32_MAX, &run, &j);
    }
    for (size_t i = 0; i < GS_COUNT(requests); i++) {
        write_outcome(out, t->routes, from, requests[i]);
        read_message(requests[i], &h, fields);
        describe_decisions(out, t->service, &h);
        for (uint32_t k = 0; t->vhost && k < t->vhost->limit_count; k++) {
            const struct rate_limit *l = &t->vhost->limits[k];

            (void)gs_buf_printf(out, "%s %d %d", l->text.ptr, l->allowed,
                                rate_applies(l, from, NULL, &h));
        }
    }
    if (t->service && t->service->endpoint_count > 0 && t->service->endpoints[0].origin)
        (void)gs_buf_put_slice(out, t->service->endpoints[0].origin->host);
    (void)gs_buf_printf(out, "%d\n", t->service && t->service->protocol == WORKLOAD_TCP);
}

static void
describe_price(struct gs_buf *out, const struct price *p)
{
    if (!p)
        return;
    (void)gs_buf_put(out, p, offsetof(struct price, tiers));
    GS_EACH(const struct price_tier, tier, p->tiers, p->tier_count)
        (void)gs_buf_put(out, tier, sizeof(*tier));
}

/* Asks each rule alone, so that an earlier one hides nothing. */
static void
describe_connections(struct gs_buf *out, const struct snapshot *s, struct host_target t,
                     const struct caller *from)
{
    const struct head h = { .authority = GS_SLICE("192.0.2.9:80") };
    const struct route_query q = { .head = &h, .from = from, .sni = GS_SLICE("web") };
    int match;

    t.routes = snapshot_connection_routes(t.vhost, from->ns);
    for (uint32_t i = 0; t.routes && i < t.routes->rule_count; i++) {
        const struct route_table one = { .rules = &t.routes->rules[i], .rule_count = 1 };
        struct json_out j;

        json_init(&j, out);
        explain_json(s, &t, i, &(struct model_runtime){ 0 }, &j);
        (void)gs_buf_printf(out, "%d", route_match_connection(&one, &q, &match));
    }
}

/* The objects named "base..." are applied first, unless `o` is of the same kind. */
static void
describe(struct gs_buf *out, const struct manifest *all, const struct policy_object *o)
{
    static const char *const hosts[] = { "web", "a.example", "b.example", "192.0.2.9" };
    static const char *const version = "v1";
    struct world w;

    world_init(&w);
    set_web(&w);
    set_service(&w, "other", "api", 80, &version, 1);
    for (size_t i = 0; i < all->count; i++) {
        if (gs_slice_starts(all->objects[i]->name, GS_SLICE("base")) &&
            all->objects[i]->kind != o->kind)
            (void)put_object(&w, all->objects[i], (struct deed){ 0 });
    }
    (void)put_object(&w, o, (struct deed){ 0 });
    (void)model_flush(w.model, 1000);
    gs_buf_init(out, 1 << 20);
    for (size_t i = 0; i < GS_COUNT(hosts) * GS_COUNT(callers); i++) {
        const struct caller *from = &callers[i % GS_COUNT(callers)];
        const struct snapshot *s = snapshot_current(w.hub);
        struct host_target t =
            snapshot_find(s, gs_slice_str(hosts[i / GS_COUNT(callers)]), 80, from->ns);

        describe_target(out, s, &t, from);
        describe_connections(out, s, t, from);
        describe_price(out, prices_find(s->prices, GS_SLICE("web"), GS_SLICE("m")));
        if (s->prices)
            (void)gs_buf_printf(out, "%.*s", GS_SLICE_FMT(s->prices->currency));
    }
    assert_false(out->failed);
    world_fini(&w);
}

/* ---- resetting each field ---- */

enum verdict { NO_CASE, REQUIRED, SAME, DIFFERENT }; /* the highest one of all cases counts */

struct trial {
    const struct manifest *all;
    const struct policy_object *o;
    struct gs_buf as_written;
    enum verdict verdicts[GS_COUNT(rows)];
};

/* A record omits what is not given, so the copy has the default there. */
static enum verdict
try_without(const struct trial *t, struct policy_place *place)
{
    enum verdict v = REQUIRED;
    struct gs_problems problems;
    struct policy_object *copy;
    struct gs_arena arena;
    struct gs_buf result;

    gs_arena_init(&arena, NULL, 0, 4096);
    gs_problems_init(&problems);
    place->given = false;
    copy = policy_copy(t->o, &arena);
    if (!t->o->metadata.ns.place.given)
        copy->ns = GS_SLICE("default");
    if (t->o->metadata.name.place.given && policy_validate(copy, &problems) == GS_E_OK) {
        describe(&result, t->all, copy);
        v = gs_slice_eq(gs_buf_slice(&result), gs_buf_slice(&t->as_written)) ? SAME : DIFFERENT;
        gs_buf_fini(&result);
    }
    place->given = true;
    gs_problems_fini(&problems);
    gs_arena_fini(&arena);
    return v;
}

static void
try_fields(struct reader *r, enum field_type type, const void *message, void *arg)
{
    struct trial *t = arg;

    (void)r;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct schema_field *f;
        struct policy_place *place;
        enum verdict v;

        if (rows[i].message != type || t->verdicts[i] == DIFFERENT)
            continue;
        f = field_find(type, gs_slice_str(rows[i].name));
        place = field_place(f, field_member(f, message));
        v = place->given ? try_without(t, place) : NO_CASE;
        t->verdicts[i] = v > t->verdicts[i] ? v : t->verdicts[i];
    }
}

static void
read_cases(struct reading *r)
{
    static char text[1 << 16];
    FILE *file;

    assert_non_null(getenv("GOSSAMER_SOURCE_ROOT"));
    (void)snprintf(text, sizeof(text), "%s/tests/unit/fields.yaml", getenv("GOSSAMER_SOURCE_ROOT"));
    file = fopen(text, "r");
    assert_non_null(file);
    reading_init(r, text, fread(text, 1, sizeof(text), file));
    (void)fclose(file);
    if (r->problems.errors > 0)
        fail_msg("%s", gs_buf_cstr(&r->found));
}

static void
every_field_makes_a_difference(void **state)
{
    static const char *const texts[] = { "has no case in fields.yaml", "is required",
                                         "makes no difference", "makes a difference" };
    unsigned counts[GS_COUNT(texts)] = { 0 }, wrong = 0;
    struct reading cases;
    struct trial t = { .all = &cases.m };

    (void)state;
    read_cases(&cases);
    for (size_t i = 0; i < cases.m.count; i++) {
        t.o = cases.m.objects[i];
        describe(&t.as_written, t.all, t.o);
        assert_int_equal(try_without(&t, &(struct policy_place){ 0 }), SAME); /* the control */
        field_visit(&(struct reader){ 0 }, TYPE_policy_metadata, &t.o->metadata, try_fields, &t);
        field_visit(&(struct reader){ 0 }, kind_get(t.o->kind)->spec, &t.o->place, try_fields, &t);
        gs_buf_fini(&t.as_written);
    }
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        bool listed = false;

        for (size_t k = 0; k < GS_COUNT(without_effect); k++)
            listed = listed || strcmp(without_effect[k], rows[i].row) == 0;
        if (rows[i].message == TYPE_rollout_spec || rows[i].message == TYPE_rollout_decision)
            continue; /* they act over time: tests/sim/node/rollouts.c */
        counts[t.verdicts[i]]++;
        if (t.verdicts[i] == NO_CASE || listed != (t.verdicts[i] == SAME)) {
            print_error("%s %s\n", rows[i].row, texts[t.verdicts[i]]);
            wrong++;
        }
    }
    print_message("%u fields make a difference, %u are required, %u have no effect\n",
                  counts[DIFFERENT], counts[REQUIRED], counts[SAME]);
    reading_fini(&cases);
    assert_int_equal(wrong, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(every_field_makes_a_difference) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
