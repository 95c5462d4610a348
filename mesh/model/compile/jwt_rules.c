/* jwt_rules.c - compiles the rules of a RequestAuthentication: where to find a token, which keys
 * verify it, and which headers are made from its claims. It also splits the paths of claims. */
#include <gossamer/authn.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/records/check_jwt.h"

/* Splits the path of a claim, such as "a.b" or "a][b", into a list of names that ends with NULL. */
static const char *const *
split_path(struct gs_slice rest, const char *separator, struct gs_arena *a)
{
    const char **path = gs_arena_zalloc(a, (rest.len + 2) * sizeof(*path)), **next = path, *at;

    while ((at = memmem(rest.ptr, rest.len, separator, strlen(separator)))) {
        *next++ = gs_arena_strdup(a, gs_slice_head(rest, (size_t)(at - rest.ptr)));
        rest = gs_slice_from(rest, (size_t)(at - rest.ptr) + strlen(separator));
    }
    *next = gs_arena_strdup(a, rest);
    return path;
}

void
jwt_rules_claim(struct authz_condition *c, struct gs_slice brackets, struct gs_arena *a)
{
    const char *dotted;

    c->claim = split_path(gs_slice(brackets.ptr + 1, brackets.len - 2), "][", a);
    dotted = c->claim[0];
    for (size_t i = 1; c->claim[i]; i++)
        dotted = gs_arena_printf(a, "%s.%s", dotted, c->claim[i]);
    c->header = gs_slice_str(dotted);
}

static const struct gs_slice *
copy_texts(const struct policy_text *items, size_t count, struct gs_arena *a)
{
    struct gs_slice *out = gs_arena_alloc(a, (count + 1) * sizeof(*out));

    for (size_t i = 0; i < count; i++)
        out[i] = gs_arena_copy(a, items[i].text);
    return out;
}

static void
build_locations(const struct ra_rule *r, struct authn_rule *out, struct gs_arena *a)
{
    static const struct authn_location usual[] = {
        { AUTHN_HEADER, { "authorization", 13 }, { "Bearer ", 7 } },
        { AUTHN_PARAMETER, { "access_token", 12 }, { "", 0 } },
    };
    size_t count = r->headers.count + r->parameters.count + r->cookies.count;
    struct authn_location *next = gs_arena_alloc(a, (count + 1) * sizeof(*next));

    out->locations = count > 0 ? next : usual;
    out->location_count = (uint32_t)(count > 0 ? count : GS_COUNT(usual));
    for (size_t i = 0; i < r->headers.count; i++)
        *next++ =
            (struct authn_location){ AUTHN_HEADER, build_lower(a, r->headers.items[i].name.text),
                                     gs_arena_copy(a, r->headers.items[i].prefix.text) };
    for (size_t i = 0; i < r->parameters.count; i++)
        *next++ =
            (struct authn_location){ AUTHN_PARAMETER, gs_arena_copy(a, r->parameters.items[i].text),
                                     GS_SLICE("") };
    for (size_t i = 0; i < r->cookies.count; i++)
        *next++ = (struct authn_location){ AUTHN_COOKIE, gs_arena_copy(a, r->cookies.items[i].text),
                                           GS_SLICE("") };
}

static void
build_outputs(const struct ra_rule *r, struct authn_rule *out, struct gs_arena *a)
{
    struct authn_output *all = gs_arena_alloc(a, (r->outputs.count + 1) * sizeof(*all));

    out->outputs = all;
    if (r->payload_header.text.len > 0)
        all[out->output_count++] = (struct authn_output){ build_lower(a, r->payload_header.text) };
    GS_VEC_EACH(const struct ra_output, o, &r->outputs) {
        all[out->output_count++] = (struct authn_output){ build_lower(a, o->header.text),
                                                          split_path(o->claim.text, ".", a),
                                                          gs_arena_strdup(a, o->claim.text) };
    }
}

static struct gs_slice
source_name(const struct object *o, const struct ra_rule *r, struct gs_arena *a)
{
    struct jwt_source_parts p = { o->ns, object_is_of_tenant(o), JWT_SOURCE_INLINE, r->keys.text };

    if (p.text.len == 0) {
        p.kind = ra_rule_url(r)->text.len > 0 ? JWT_SOURCE_URL : JWT_SOURCE_ISSUER;
        p.text = p.kind == JWT_SOURCE_URL ? ra_rule_url(r)->text : r->issuer.text;
    }
    return jwt_source_name(p, a);
}

struct authn_rule *
jwt_rules_build(const struct object *o, const struct ra_rule *r, struct gs_arena *a)
{
    struct authn_rule *out = gs_arena_alloc(a, sizeof(*out));

    *out = (struct authn_rule){
        .issuer = gs_arena_copy(a, r->issuer.text),
        .source = source_name(o, r, a),
        .timeout_ms = r->timeout.ms > 0 ? r->timeout.ms : JWT_FETCH_MS,
        .audiences = copy_texts(r->audiences.items, r->audiences.count, a),
        .audience_count = (uint32_t)r->audiences.count,
        .spaced = copy_texts(r->spaced.items, r->spaced.count, a),
        .spaced_count = (uint32_t)r->spaced.count,
        .forwards = r->forwards.yes,
        .is_required = gs_slice_eq(r->presence.text, GS_SLICE("REQUIRED")),
    };
    build_locations(r, out, a);
    build_outputs(r, out, a);
    return out;
}
