/* models.h - a model with all it needs, for tests: objects come as manifests, services as lines. */
#pragma once

#include "tests/unit/manifests.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/model.h>
#include <gossamer/stats.h>
#include <gossamer/limits/api.h>

struct world {
    struct trackers *trackers;
    struct snapshot_hub *hub;
    struct stat_names *stat_names;
    struct model *model;
    uint64_t hlc;
    const char *protocol; /* of the services that are set next */
};

static inline void
world_init(struct world *w)
{
    struct model_options o = { .id = { { 0xa1 } },
                               .node = GS_SLICE("n1"),
                               .zone = GS_SLICE("z"),
                               .ns = GS_SLICE("default"),
                               .root_ns = GS_SLICE("istio-system") };

    w->trackers = trackers_new();
    w->hub = snapshot_hub_new(w->trackers, 1);
    w->stat_names = stat_names_new();
    w->hlc = UINT64_C(1000) << 16;
    w->protocol = "http";
    o.trackers = w->trackers;
    o.hub = w->hub;
    o.stat_names = w->stat_names;
    w->model = model_new(&o);
}

static inline void
world_fini(struct world *w)
{
    model_free(w->model);
    snapshot_hub_free(w->hub);
    stat_names_free(w->stat_names);
    trackers_free(w->trackers);
}

static inline int
world_setup(void **state)
{
    struct world *w = calloc(1, sizeof(*w));

    world_init(w);
    *state = w;
    return 0;
}

static inline int
world_teardown(void **state)
{
    struct world *w = *state;

    model_check(w->model);
    world_fini(w);
    free(w);
    return 0;
}

/* The one of number `leaving` is on its way out. */
static inline void
set_service_leaving(struct world *w, const char *ns, const char *name, uint16_t port,
                    const char *const *versions, size_t count, size_t leaving)
{
    struct model_instance instances[8] = { { .label_count = 0 } };
    struct policy_pair labels[8];
    struct model_service s = { .ns = gs_slice_str(ns),
                               .name = gs_slice_str(name),
                               .port = port,
                               .protocol = gs_slice_str(w->protocol),
                               .instances = instances,
                               .instance_count = count };

    for (size_t i = 0; i < count; i++) {
        char text[32];

        (void)snprintf(text, sizeof(text), "127.0.0.1:%zu", 9001 + i);
        assert_int_equal(gs_addr_parse(&instances[i].addr, gs_slice_str(text), NULL), GS_E_OK);
        labels[i] =
            (struct policy_pair){ .name = GS_SLICE("version"), .value = gs_slice_str(versions[i]) };
        instances[i].labels = &labels[i];
        instances[i].label_count = 1;
        instances[i].leaving = i == leaving;
    }
    assert_int_equal(model_check_service(w->model, &s, NULL), GS_E_OK);
    assert_int_equal(model_set_service(w->model, &s, NULL), GS_E_OK);
}

static inline void
set_service(struct world *w, const char *ns, const char *name, uint16_t port,
            const char *const *versions, size_t count)
{
    set_service_leaving(w, ns, name, port, versions, count, SIZE_MAX);
}

static inline void
set_health(struct world *w, const char *ns, const char *name, uint16_t port, unsigned instance,
           enum endpoint_tier tier)
{
    struct gs_addr addr;
    char text[32];

    (void)snprintf(text, sizeof(text), "127.0.0.1:%u", 9001 + instance);
    assert_int_equal(gs_addr_parse(&addr, gs_slice_str(text), NULL), GS_E_OK);
    assert_int_equal(
        model_set_health(w->model, gs_slice_str(ns), gs_slice_str(name), port, &addr, tier),
        GS_E_OK);
}

/* A service with versions v1, v2, v3, all healthy. */
static inline void
set_web(struct world *w)
{
    static const char *const versions[] = { "v1", "v2", "v3" };

    set_service(w, "default", "web", 80, versions, 3);
    for (unsigned i = 0; i < 3; i++)
        set_health(w, "default", "web", 80, i, TIER_HEALTHY);
}

struct deed {            /* how records are written */
    uint64_t generation; /* 0: 1 */
    uint64_t transaction;
    uint32_t transaction_count;
    uint64_t born_hlc; /* 0: now */
    bool deleted;
    bool is_from_api; /* the version comes from Kubernetes, so it has no writer */
};

static inline struct gs_version
put_object(struct world *w, const struct policy_object *o, struct deed d)
{
    char key[POLICY_KEY_TEXT];
    struct gs_buf value;
    struct model_record r = { .kind = (uint16_t)o->kind,
                              .deleted = d.deleted,
                              .transaction = d.transaction,
                              .transaction_count = d.transaction_count };

    gs_buf_init(&value, OBJECT_BYTES_MAX);
    assert_int_equal(policy_encode(o, &value), GS_E_OK);
    r.key = gs_slice_str(policy_key(o->kind, o->ns, o->name, key));
    r.value = d.deleted ? GS_SLICE_NONE : gs_buf_slice(&value);
    r.version =
        (struct gs_version){ d.generation ? d.generation : 1, w->hlc, { { !d.is_from_api } } };
    r.born_hlc = d.born_hlc ? d.born_hlc : w->hlc;
    memcpy(r.hash.bytes, &w->hlc, sizeof(w->hlc));
    w->hlc += 1 << 16;
    assert_int_equal(model_on_record(w->model, &r, NULL), GS_E_OK);
    gs_buf_fini(&value);
    return r.version;
}

/* Every object of a manifest as a record of its own. */
static inline struct gs_version
put_text(struct world *w, const char *text, struct deed d)
{
    struct gs_version v = { 0 };
    struct reading r;

    reading_init(&r, text, strlen(text));
    if (r.problems.errors > 0)
        print_error("%s%s\n", text, gs_buf_cstr(&r.found));
    assert_int_equal(r.problems.errors, 0);
    for (size_t i = 0; i < r.m.count; i++)
        v = put_object(w, r.m.objects[i], d);
    reading_fini(&r);
    return v;
}

static inline enum model_state
state_of(const struct world *w, enum policy_kind kind, const char *name)
{
    struct model_object o;

    assert_true(model_find_object(w->model, kind, GS_SLICE("default"), gs_slice_str(name), &o));
    return o.state;
}

static inline struct host_target
find_target(const struct world *w, const char *host, uint16_t port)
{
    return snapshot_find(snapshot_current(w->hub), gs_slice_str(host), port, GS_SLICE("default"));
}

static inline const struct service *
find_service(const struct world *w, const char *host, uint16_t port)
{
    return find_target(w, host, port).service;
}

/* The rules for a host. NULL: none. */
static inline const struct route_table *
find_routes(const struct world *w, const char *host, uint16_t port)
{
    return find_target(w, host, port).routes;
}

static inline void
explain_host(const struct world *w, const char *host, uint32_t rule,
             const struct model_runtime *run, struct json_out *j)
{
    struct host_target t = find_target(w, host, 80);

    explain_json(snapshot_current(w->hub), &t, rule, run, j);
}

/* The value of a record: no metadata, and a spec. */
#define SPEC(bytes) GS_SLICE("\x82\x01\x80\x02" bytes)

#define VS_HEAD(name)                                                                              \
    "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: " name            \
    " }\nspec:\n"
#define DR_HEAD(name)                                                                              \
    "apiVersion: networking.istio.io/v1\nkind: DestinationRule\nmetadata: { name: " name           \
    " }\nspec:\n"
#define SUBSET(name) "  - { name: " name ", labels: { version: " name " } }\n"
#define WEB_DR DR_HEAD("web") "  host: web\n  subsets:\n" SUBSET("v1") SUBSET("v2")
#define WEB_VS(a, b)                                                                               \
    VS_HEAD("web")                                                                                 \
    "  hosts: [web]\n  http:\n  - route:\n"                                                        \
    "    - { destination: { host: web, subset: v1 }, weight: " a " }\n"                            \
    "    - { destination: { host: web, subset: v2 }, weight: " b " }\n"

struct listed_text {
    struct json_out *j;
    bool has_endpoints;
};

static inline void
put_listed_service(void *text, const struct listed_service *s)
{
    struct json_out *j = ((struct listed_text *)text)->j;

    json_obj(j);
    model_write_service(s, j);
    json_obj_end(j);
}

static inline void
put_listed_endpoint(void *text, const struct listed_endpoint *e)
{
    const struct listed_text *t = text;

    if (!t->has_endpoints) {
        json_str(t->j, endpoint_tier_text(e->tier));
        return;
    }
    json_obj(t->j);
    model_write_endpoint(e, t->j);
    json_obj_end(t->j);
}

/* Writes a list with each service, followed by the rows of its endpoints, or only by their
 * tiers. */
static inline void
list_model(const struct world *w, const char *service, bool has_endpoints, struct json_out *j)
{
    json_arr(j);
    model_list(w->model, &(struct model_listing){ GS_SLICE(""), gs_slice_str(service),
                                                  put_listed_service, put_listed_endpoint,
                                                  &(struct listed_text){ j, has_endpoints } });
    json_arr_end(j);
}
