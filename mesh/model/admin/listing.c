/* listing.c - writes the lists of services, endpoints and policy objects as JSON, for the admin
 * API. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/reason.h>
#include <gossamer/model.h>

#include <stdio.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/admin/effect.h"
#include "mesh/model/records/kinds.h"

static bool
wanted(const struct catalog_service *s, struct gs_slice ns, struct gs_slice name)
{
    return (ns.len == 0 || gs_slice_eq(s->ns, ns)) && (name.len == 0 || gs_slice_eq(s->name, name));
}

static void
write_identity(const struct catalog_service *s, struct json_out *j)
{
    json_kslice(j, "service", s->name);
    json_kslice(j, "namespace", s->ns);
    json_ku64(j, "port", s->port);
}

static void
write_subset_names(const struct model *m, const struct catalog_service *s, struct json_out *j)
{
    const struct dr_subset *subsets[SUBSETS_MAX];
    size_t count = resolve_subsets(m, s, subsets);

    json_karr(j, "subsets");
    for (size_t i = 0; i < count; i++)
        json_slice(j, subsets[i]->name.text);
    json_arr_end(j);
}

static bool
names_wanted(const struct model *m, const struct object *o, struct gs_slice ns,
             struct gs_slice name)
{
    for (size_t h = 0; o->latest && h < o->latest->host_count; h++) {
        struct service_range range = catalog_host(&m->catalog, o->latest->hosts[h], o->ns);

        if (range.count > 0 && wanted(range.items[0], ns, name))
            return true;
    }
    return name.len == 0 && (ns.len == 0 || gs_slice_eq(o->ns, ns));
}

/* Lists the objects that have no effect, if there are any, for example as "without_effect":
 * {"VirtualService/default/web": "inactive: ..."}. */
void
model_write_without_effect(const struct model *m, struct gs_slice ns, struct gs_slice name,
                           struct json_out *j)
{
    struct model_object o;
    size_t count = 0;

    for (size_t at = 0; model_next_object(m, &at, &o);) {
        struct effect e = effect_of(m, &o);
        char key[POLICY_KEY_TEXT], text[sizeof(e.why) + 16];

        (void)policy_key(o.kind, o.ns, o.name, key);
        if (!e.why[0] || strcmp(e.state, "active") == 0 ||
            !names_wanted(m, objects_find(&m->objects, gs_slice_str(key)), ns, name))
            continue;
        if (count++ == 0)
            json_kobj(j, "without_effect");
        (void)snprintf(text, sizeof(text), "%s: %s", e.state, e.why);
        json_kstr(j, key, text);
    }
    if (count > 0)
        json_obj_end(j);
}

void
model_write_service(const struct listed_service *row, struct json_out *j)
{
    const struct catalog_service *s = row->service;
    const struct object *policy = resolve_policy(row->model, s);

    write_identity(s, j);
    json_kslice(j, "protocol", offers_protocol(s, NULL));
    write_subset_names(row->model, s, j);
    if (policy)
        json_kslice(j, "policy", policy->key);
}

const char *
endpoint_tier_text(enum endpoint_tier t)
{
    static const char *const texts[] = { "healthy", "unhealthy", "draining", "lost", "pending" };

    GS_ASSERT((size_t)t < GS_COUNT(texts));
    return texts[t];
}

const char *
endpoint_why(const struct endpoint *e, const struct model_runtime *r)
{
    if (e->tier != TIER_UNHEALTHY && e->tier != TIER_PENDING)
        return NULL;
    if (e->origin)
        return "its EndpointSlice lists it as not ready";
    if (!e->local)
        return ENDPOINT_WHY_REMOTE;
    return r->failure ? r->failure(r->arg, e->service, &e->addr) : NULL;
}

const char *
endpoint_connect_failure(const struct trackers *trackers, uint32_t tracker)
{
    enum reason r = atomic_load(&trackers_evidence(trackers, tracker)->connect_failure);

    return r == REASON_NONE ? NULL : reason_info(r)->text;
}

struct listed_subsets { /* of one service */
    const struct dr_subset *items[SUBSETS_MAX];
    size_t count; /* SIZE_MAX until they are needed */
};

/* Writes "subset", the first subset that contains the endpoint, and "subsets", all that do. */
static void
write_membership(const struct listed_subsets *s, const struct catalog_instance *i,
                 struct json_out *j)
{
    size_t first = 0;

    while (first < s->count && !catalog_in_subset(s->items[first], i))
        first++;
    json_kslice(j, "subset", first < s->count ? s->items[first]->name.text : GS_SLICE(""));
    json_karr(j, "subsets");
    for (size_t k = first; k < s->count; k++) {
        if (catalog_in_subset(s->items[k], i))
            json_slice(j, s->items[k]->name.text);
    }
    json_arr_end(j);
}

/* Writes who has drained an endpoint, its weight, and the Maintenances that set these. */
static void
write_maintenance(const struct maint_effect *w, enum endpoint_tier tier, struct json_out *j)
{
    const struct maint_entry *of[] = { w->drained, w->weighted };
    char name[POLICY_KEY_TEXT];

    json_key(j, "drained_by");
    if (maint_tier(w, tier) != TIER_DRAINING)
        json_nil(j);
    else
        json_str(j, w->drained ? "operator" : "owner");
    json_ku64(j, "weight", w->weight);
    json_karr(j, "maintenance");
    for (size_t i = 0; i < GS_COUNT(of); i++) {
        if (!of[i] || (i > 0 && of[i] == of[0]))
            continue;
        (void)snprintf(name, sizeof(name), "%.*s/%.*s", GS_SLICE_FMT(of[i]->o->ns),
                       GS_SLICE_FMT(of[i]->o->name));
        json_str(j, name);
    }
    json_arr_end(j);
}

static void
write_serving(const struct serving *s, struct json_out *j)
{
    struct gs_slice rest = gs_slice_str(s->models), name;

    if (s->models) {
        json_karr(j, "models");
        while (serving_next_model(&rest, &name))
            json_slice(j, name);
        json_arr_end(j);
    }
    if (s->slots > 0)
        json_ku64(j, "slots", s->slots);
}

const char *
model_endpoint_address(const struct listed_endpoint *e, char out[GS_ADDR_TEXT])
{
    const struct catalog_instance *i = e->instance;

    if (e->is_holder)
        return HOLDER_TEXT;
    return i->external ? i->external->origin.text.ptr : gs_addr_text(&i->addr, out);
}

void
model_write_endpoint(const struct listed_endpoint *e, struct json_out *j)
{
    const struct catalog_instance *i = e->instance;
    struct listed_subsets *subsets = e->service->subsets;
    struct maint_effect w =
        maint_find_effect(&e->service->model->objects.maintenances, e->offer, i);
    char address[GS_ADDR_TEXT];

    if (subsets->count == SIZE_MAX)
        subsets->count = resolve_subsets(e->service->model, e->service->service, subsets->items);
    write_identity(e->service->service, j);
    write_membership(subsets, i, j);
    json_kstr(j, "address", model_endpoint_address(e, address));
    if (i->external && !gs_slice_eq(i->external->origin.name, i->external->origin.text))
        json_kslice_optional(j, "name", i->external->origin.name);
    json_kslice(j, "node", e->node);
    json_kslice(j, "zone", i->external ? i->external->zone : e->offer->owner->zone);
    json_kobj(j, "labels");
    for (uint32_t l = 0; l < i->label_count; l++)
        json_kslice(j, i->labels[l].name.ptr, i->labels[l].value);
    json_obj_end(j);
    write_maintenance(&w, i->tier, j);
    write_serving(&i->serving, j);
    if (e->service->has_sites)
        json_kstr(j, "site", i->site);
}

static struct listed_endpoint
describe_endpoint(const struct listed_service *s, const struct catalog_offer *offer,
                  const struct catalog_instance *i)
{
    const struct model *m = s->model;
    struct maint_effect w = maint_find_effect(&m->objects.maintenances, offer, i);
    bool is_tracked = i->tracker != CATALOG_NO_TRACKER;

    return (struct listed_endpoint){
        .service = s,
        .id = is_tracked ? trackers_evidence(m->o.trackers, i->tracker)->id : 0,
        .node = offer->owner->name,
        .tier = maint_tier(&w, i->tier),
        .is_external = i->external != NULL,
        .is_target = i->external && i->external->origin.is_target,
        .is_holder = serving_is_holder(&i->serving),
        .has_load = serving_is_declared(&i->serving),
        .offer = offer,
        .instance = i,
    };
}

/* The catalog has this node's own instances first, so its order differs between nodes. */
static int
compare_listed(const void *x, const void *y)
{
    const struct listed_endpoint *a = x, *b = y;

    return gs_slice_cmp(a->node, b->node) ?: GS_CMP(a->number, b->number);
}

void
model_list(const struct model *m, const struct model_listing *l)
{
    GS_VEC(struct listed_endpoint) rows = { 0 };
    bool has_sites = model_has_sites(m);

    GS_VEC_EACH_POINTER(const struct catalog_service, s, &m->catalog) {
        const struct catalog_offer *offer = NULL;
        const struct catalog_instance *i;
        struct catalog_cursor at = { 0 };
        struct listed_subsets subsets;
        const struct listed_service row = { s->ns, s->name, s->port, m, s, &subsets, has_sites };

        gs_pulse_beat();
        if (!wanted(s, l->ns, l->name))
            continue;
        subsets.count = SIZE_MAX;
        l->service(l->arg, &row);
        for (rows.count = 0; (i = catalog_next(s, &at, &offer));) {
            *GS_VEC_PUSH(&rows) = describe_endpoint(&row, offer, i);
            rows.items[rows.count - 1].number = rows.count;
        }
        GS_VEC_SORT(&rows, compare_listed);
        GS_VEC_EACH(const struct listed_endpoint, e, &rows)
            l->endpoint(l->arg, e);
    }
    gs_free(rows.items);
}

static void
write_hosts(const struct policy_object *o, struct json_out *j)
{
    json_karr(j, "hosts");
    if (kind_only_host(o) && o->kind != POLICY_ROLLOUT_DECISION)
        json_slice(j, kind_only_host(o)->text);
    for (size_t i = 0; o->kind == POLICY_SERVICE_ENTRY && i < o->entry.hosts.count; i++)
        json_slice(j, o->entry.hosts.items[i].text);
    for (size_t i = 0; o->kind == POLICY_VIRTUAL_SERVICE && i < o->vs.hosts.count; i++)
        json_slice(j, o->vs.hosts.items[i].text);
    for (size_t i = 0; policy_kind_has_parents(o->kind) && i < o->route.parents.count; i++)
        json_slice(j, o->route.parents.items[i].to.name.text);
    json_arr_end(j);
}

/* Writes what a Maintenance does, for example "node n3: drained". */
static void
write_effect(const struct policy_object *o, struct json_out *j)
{
    const struct maintenance *t = &o->maint;
    struct maint_entry e = maint_entry(o, NULL);
    GS_ARENA_LOCAL(arena, 512);
    const char *text = gs_arena_printf(&arena, "%s:%s", maint_target_text(&e, &arena),
                                       t->drain.yes ? " drained" : "");

    if (t->weight.place.given)
        text =
            gs_arena_printf(&arena, "%s%s weight %u", text, t->drain.yes ? "," : "", t->weight.n);
    json_kstr(j, "says", text);
}

bool
model_find_drain(const struct model *m, struct gs_slice node, struct model_drain *out)
{
    const struct maint_entry *e = maint_node(&m->objects.maintenances, node);

    if (!e)
        return false;
    GS_ASSERT(e->o->maint.drain.yes); /* a Maintenance of a whole node can only drain */
    *out = (struct model_drain){ .ns = e->o->ns,
                                 .name = e->o->name,
                                 .since_ms = gs_hlc_ms(e->version.hlc),
                                 .reason = e->o->maint.reason.text,
                                 .by = e->o->maint.by.text };
    return true;
}

void
model_objects_json(const struct model *m, enum policy_kind kind, struct gs_slice ns,
                   struct json_out *j)
{
    struct model_object o;

    json_obj(j);
    json_karr(j, "objects");
    for (size_t at = 0; model_next_object(m, &at, &o);) {
        struct effect e;

        if ((kind == POLICY_NONE ? o.kind == POLICY_ROLLOUT_DECISION : o.kind != kind) ||
            (ns.len > 0 && !gs_slice_eq(o.ns, ns)))
            continue;
        e = effect_of(m, &o);
        json_obj(j);
        json_kstr(j, "kind", policy_kind_name(o.kind));
        json_kslice(j, "namespace", o.ns);
        json_kslice(j, "name", o.name);
        json_kstr(j, "state", e.state);
        json_kstr(j, "version", GS_VERSION_TEXT_OF(&o.version));
        json_ku64(j, "created_ms", gs_hlc_ms(o.born_hlc));
        if (o.object)
            write_hosts(o.object, j);
        if (o.object && o.kind == POLICY_MAINTENANCE)
            write_effect(o.object, j);
        if (o.state != MODEL_ACTIVE && o.active_version.generation > 0)
            json_kstr(j, "active_version", GS_VERSION_TEXT_OF(&o.active_version));
        if (e.why[0])
            json_kstr(j, "why", e.why);
        json_obj_end(j);
    }
    json_arr_end(j);
    json_obj_end(j);
}
