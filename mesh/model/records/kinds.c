/* kinds.c - expands kinds.def into the table of the kinds of policy objects, and looks kinds up. It
 * also builds and parses the keys of their records, and starts the validation of an object. */
#include "mesh/model/records/kinds.h"

#include <stdio.h>

#include "mesh/model/records/host.h"

#define HOST(member) offsetof(struct policy_object, member)

static const struct kind kinds[] = {
#define KIND(id, number, name, api, older, oldest, plural, singular, short, spec, ...)             \
    { number, name, api, { older, oldest }, { plural, singular, short }, TYPE_##spec, __VA_ARGS__ },
#include <gossamer/kinds.def>
};

const struct kind *
kind_at(size_t i)
{
    GS_ASSERT(i < KINDS);
    return &kinds[i];
}

static const struct kind *
find(enum policy_kind k)
{
    for (size_t i = 0; i < GS_COUNT(kinds); i++) {
        if (kinds[i].kind == k)
            return &kinds[i];
    }
    return NULL;
}

const struct kind *
kind_get(enum policy_kind k)
{
    const struct kind *found = find(k);

    GS_ASSERT(found);
    return found;
}

static struct gs_slice
group_of(const struct kind *k)
{
    struct gs_slice rest = gs_slice_str(k->api), group = rest;

    (void)gs_slice_cut(&rest, '/', &group);
    return group;
}

const struct kind *
kind_find(struct gs_slice group, struct gs_slice name)
{
    for (size_t i = 0; i < GS_COUNT(kinds); i++) {
        if (gs_slice_eq(group, group_of(&kinds[i])) &&
            gs_slice_eq(name, gs_slice_str(kinds[i].name)))
            return &kinds[i];
    }
    return NULL;
}

bool
kind_has_version(const struct kind *k, struct gs_slice version)
{
    bool has;

    GS_ASSERT(k->api);
    has = gs_slice_eq(version, gs_slice_from(gs_slice_str(k->api), group_of(k).len + 1));
    for (size_t i = 0; i < GS_COUNT(k->older) && k->older[i]; i++)
        has = has || gs_slice_eq(version, gs_slice_str(k->older[i]));
    return has;
}

const struct policy_text *
kind_only_host(const struct policy_object *o)
{
    size_t offset = kind_get(o->kind)->host_offset;

    return offset > 0 ? (const void *)((const char *)o + offset) : NULL;
}

const char *
policy_kind_name(enum policy_kind k)
{
    const struct kind *found = find(k);

    return found ? found->name : "?";
}

const char *
policy_kind_api(enum policy_kind k)
{
    return kind_get(k)->api;
}

const char *
policy_kind_plural(enum policy_kind k)
{
    return kind_get(k)->others[0];
}

const char *
policy_kind_list(struct gs_arena *a, size_t width)
{
    const char *text = "", *separator = "";
    size_t column = 0;

    for (const struct kind *k = kinds; k < kinds + GS_COUNT(kinds); k++) {
        size_t len = strlen(k->name) + strlen(k->others[2]) + strlen(" (), ");

        if (k->kind == POLICY_ROLLOUT_DECISION) /* only nodes write it */
            continue;
        if (column + len > width) {
            separator = ",\n";
            column = 0;
        }
        text = gs_arena_printf(a, "%s%s%s (%s)", text, separator, k->name, k->others[2]);
        separator = ", ";
        column += len;
    }
    return text;
}

const char *
policy_kind_older(enum policy_kind k, size_t i)
{
    return i < GS_COUNT(kind_get(k)->older) ? kind_get(k)->older[i] : NULL;
}

bool
policy_kind_routes(enum policy_kind k)
{
    return kind_get(k)->stage != STAGE_STORED;
}

bool
policy_kind_is_security(enum policy_kind k)
{
    return k == POLICY_AUTHORIZATION || k == POLICY_PEER_AUTHENTICATION ||
           k == POLICY_REQUEST_AUTHENTICATION;
}

bool
policy_kind_sets_weights(enum policy_kind k)
{
    return k == POLICY_WEIGHT_OVERRIDE || k == POLICY_ROLLOUT || k == POLICY_ROLLOUT_DECISION;
}

bool
policy_kind_has_parents(enum policy_kind k)
{
    return k == POLICY_HTTP_ROUTE || k == POLICY_GRPC_ROUTE;
}

bool
policy_kind_is_route(enum policy_kind k)
{
    return k == POLICY_VIRTUAL_SERVICE || policy_kind_has_parents(k);
}

enum policy_kind
policy_kind_find(struct gs_slice text)
{
    for (size_t i = 0; i < GS_COUNT(kinds); i++) {
        if (gs_slice_eq_nocase(text, gs_slice_str(kinds[i].name)))
            return kinds[i].kind;
        for (size_t k = 0; k < GS_COUNT(kinds[i].others); k++) {
            if (gs_slice_eq_nocase(text, gs_slice_str(kinds[i].others[k])))
                return kinds[i].kind;
        }
    }
    return POLICY_NONE;
}

const char *
policy_key(enum policy_kind kind, struct gs_slice ns, struct gs_slice name,
           char out[POLICY_KEY_TEXT])
{
    int len = snprintf(out, POLICY_KEY_TEXT, "%s/%.*s/%.*s", policy_kind_name(kind),
                       GS_SLICE_FMT(ns), GS_SLICE_FMT(name));

    GS_ASSERT(kind != POLICY_NONE);
    GS_ASSERT(len > 0 && len < POLICY_KEY_TEXT);
    return out;
}

gs_err
policy_key_parse(struct gs_slice key, enum policy_kind *kind, struct gs_slice *ns,
                 struct gs_slice *name)
{
    struct gs_slice rest = key;
    struct gs_slice kind_text, ns_text;

    if (!gs_slice_cut(&rest, '/', &kind_text) || !gs_slice_cut(&rest, '/', &ns_text) || !rest.ptr)
        return GS_E_MALFORMED;
    if (!name_is_label(ns_text) || !name_is_subdomain(rest))
        return GS_E_MALFORMED;
    for (size_t i = 0; i < GS_COUNT(kinds); i++) {
        if (gs_slice_eq(kind_text, gs_slice_str(kinds[i].name))) {
            *kind = kinds[i].kind;
            *ns = ns_text;
            *name = rest;
            return GS_E_OK;
        }
    }
    return GS_E_UNSUPPORTED;
}

static const struct policy_pair *
find_pair(const struct policy_pair *pairs, size_t count, struct gs_slice name)
{
    for (size_t i = 0; i < count; i++) {
        if (gs_slice_eq(pairs[i].name, name))
            return &pairs[i];
    }
    return NULL;
}

const struct policy_pair *
policy_annotation(const struct policy_object *o, const char *name)
{
    return find_pair(o->metadata.annotations.items, o->metadata.annotations.count,
                     gs_slice_str(name));
}

bool
policy_labels_within(const struct policy_pair *part, size_t part_count,
                     const struct policy_pair *all, size_t all_count)
{
    for (size_t i = 0; i < part_count; i++) {
        const struct policy_pair *found = find_pair(all, all_count, part[i].name);

        if (!found || !gs_slice_eq(found->value, part[i].value))
            return false;
    }
    return true;
}

struct gs_slice
policy_source(const struct policy_object *o)
{
    const struct policy_pair *source = policy_annotation(o, POLICY_SOURCE);

    return source ? source->value : GS_SLICE_NONE;
}

gs_err
policy_validate(const struct policy_object *o, struct gs_problems *problems)
{
    return kind_validate(o, NULL, problems);
}

gs_err
kind_validate(const struct policy_object *o, size_t *regex_states, struct gs_problems *problems)
{
    struct reader r = { .file = o->file, .problems = problems, .regex_states = regex_states };
    size_t before = problems->errors;

    (void)reader_enter(&r, GS_SLICE("spec"));
    field_check_limits(&r, kind_get(o->kind)->spec, &o->place);
    kind_get(o->kind)->check(&r, o);
    return problems->errors == before ? GS_E_OK : GS_E_INVALID;
}
