/* versions.c - builds a DestinationRule with a subset for each value of the label "version", or
 * for each site. It is used for a service for which no other rule defines subsets. */
#include "mesh/model/admin/versions.h"

#include <gossamer/limits/services.h>

#include "mesh/model/admin/sets.h"

#define VERSION_LABEL GS_SLICE("version")

bool
versions_has_instance(const struct model *m, struct gs_slice host, const struct dr_subset *subset)
{
    struct service_range range = catalog_host(&m->catalog, host, GS_SLICE_NONE);
    const struct catalog_instance *i;

    for (size_t k = 0; k < range.count; k++) {
        for (struct catalog_cursor at = { 0 }; (i = catalog_next(range.items[k], &at, NULL));) {
            if (catalog_in_subset(subset, i))
                return true;
        }
    }
    return false;
}

static bool
is_routed_to(const struct analyze_set *s, struct gs_slice subset, struct gs_slice host)
{
    for (const struct analyze_object *a = s->items; a < s->items + s->count; a++) {
        const struct virtual_service *vs = &a->o->vs;
        const struct gs_slice *to = NULL;

        if (a->o->kind != POLICY_VIRTUAL_SERVICE)
            continue;
        to = a->hosts + vs->hosts.count;
        for (size_t i = 0; vs_rule_at(vs, i); i++) {
            const struct vs_rule *r = vs_rule_at(vs, i);

            for (size_t k = 0; k < r->destinations.count; k++, to++) {
                if (gs_slice_eq(*to, host) &&
                    gs_slice_eq(r->destinations.items[k].to.subset.text, subset))
                    return true;
            }
        }
    }
    return false;
}

/* Adds the subset for a version, which is a value of the label `key`. If the key is empty, the
 * subset has all endpoints. Subsets are kept sorted, so that all nodes write the same rule. */
static void
add_version(struct destination_rule *dr, struct gs_slice key, struct gs_slice version,
            struct gs_arena *a)
{
    struct gs_slice name = subsets_name_of(version, a);
    struct dr_subset *all = dr->subsets.items;
    struct policy_pair *label;
    size_t at = dr->subsets.count;

    if (version.len == 0 || object_has_subset(dr, name) || at == ROUTE_BACKENDS_MAX)
        return;
    for (dr->subsets.count++; at > 0 && gs_slice_cmp(all[at - 1].name.text, name) > 0; at--)
        all[at] = all[at - 1];
    label = gs_arena_alloc(a, sizeof(*label));
    *label = (struct policy_pair){ gs_arena_copy(a, key), .value = gs_arena_copy(a, version),
                                   .place.given = true };
    all[at] = (struct dr_subset){ .place.given = true,
                                  .name = policy_text(name),
                                  .labels = { { .given = key.len > 0 }, label, key.len > 0 } };
}

static struct policy_object *
empty_rule(const struct catalog_service *s, struct gs_arena *a)
{
    static struct policy_pair mark = { { VERSION_RULE, sizeof(VERSION_RULE) - 1 },
                                       .value = { "true", 4 },
                                       .place.given = true };
    struct policy_object *o = gs_arena_zalloc(a, sizeof(*o));

    o->kind = POLICY_DESTINATION_RULE;
    o->ns = gs_arena_copy(a, s->ns);
    o->name = GS_ARENA_SLICE(a, "%.*s-versions", GS_SLICE_FMT(s->name));
    o->metadata.place.given = o->metadata.annotations.place.given = true;
    o->metadata.annotations.items = &mark;
    o->metadata.annotations.count = 1;
    o->dr.place.given = o->dr.subsets.place.given = true;
    o->dr.host = policy_text(gs_arena_copy(a, s->name));
    o->dr.subsets.items = gs_arena_alloc(a, ROUTE_BACKENDS_MAX * sizeof(*o->dr.subsets.items));
    return o;
}

bool
versions_is_site(const struct model *m, struct service_range range, struct gs_slice name)
{
    bool is_site = gs_slice_eq(name, gs_slice_str(m->catalog.self->place.site));
    const struct catalog_instance *i;

    for (size_t k = 0; k < range.count; k++) {
        for (struct catalog_cursor at = { 0 }; (i = catalog_next(range.items[k], &at, NULL));) {
            if (label_is_among(i->labels, i->label_count, (struct label){ VERSION_LABEL, name }))
                return false;
            is_site = is_site || gs_slice_eq(name, gs_slice_str(i->site));
        }
    }
    return is_site;
}

static void
add_instances(struct destination_rule *dr, const struct catalog_service *s, bool by_site,
              struct gs_arena *a)
{
    const struct catalog_instance *i;

    /* The subset of our own site has all endpoints. Those of our site come first anyway, and so its
     * requests can still fail over, also after a move to another site was rolled back. */
    if (by_site)
        add_version(dr, GS_SLICE(""), gs_slice_str(s->catalog->self->place.site), a);
    for (struct catalog_cursor at = { 0 }; (i = catalog_next(s, &at, NULL));) {
        const struct gs_slice *version = label_find(i->labels, i->label_count, VERSION_LABEL);

        if (by_site)
            add_version(dr, GS_SLICE(SITE_LABEL), gs_slice_str(i->site), a);
        else if (version)
            add_version(dr, VERSION_LABEL, *version, a);
    }
}

/* A rule that was exported into git is the operator's. The next sync would remove a subset that we
 * add to it, and so end the split that uses that subset. */
bool
versions_is_generated(const struct policy_object *rule)
{
    return object_is_version_rule(rule) && sets_name_of(rule).len == 0 &&
           policy_source(rule).len == 0;
}

const struct policy_object *
versions_add_rule(struct analyze_set *stored, struct gs_slice host, struct gs_slice wanted,
                  struct gs_arena *a)
{
    struct service_range range = catalog_host(&stored->m->catalog, host, GS_SLICE_NONE);
    bool by_site = versions_is_site(stored->m, range, wanted);
    struct analyze_object *former = NULL;
    struct analyze_cursor at = { 0 };
    const struct dr_subset *d;
    struct model_object taken;
    struct policy_object *o;

    if (range.count == 0)
        return NULL;
    o = empty_rule(range.items[0], a);
    while ((d = analyze_next_subset(stored, host, &at))) {
        former = &stored->items[at.object];
        if (!versions_is_generated(former->o) || d->labels.count > 1)
            return NULL;
        if (!is_routed_to(stored, d->name.text, host))
            continue;
        if (d->labels.count == 0)
            add_version(&o->dr, GS_SLICE(""), d->name.text, a);
        else
            add_version(&o->dr, d->labels.items[0].name, d->labels.items[0].value, a);
    }
    for (size_t i = 0; i < range.count; i++)
        add_instances(&o->dr, range.items[i], by_site, a);
    if (o->dr.subsets.count == 0 ||
        (!former && model_find_object(stored->m, o->kind, o->ns, o->name, &taken)))
        return NULL;
    if (former)
        former->o = o;
    else
        analyze_add(stored, o, UINT64_MAX, false);
    return o;
}
