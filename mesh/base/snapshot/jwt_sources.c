/* jwt_sources.c - holds the public keys of token issuers, in a sorted table that snapshots share. A
 * "source" is where a set of keys comes from: the policy itself (jwks), a URL (jwksUri) or an
 * issuer. A source's name consists of the policy's namespace, the word "tenant" or "trusted", the
 * kind of source, and its text, as in "shop tenant jwksUri http://login/keys". */
#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>
#include <gossamer/jwt.h>
#include <gossamer/limits/access.h>

struct jwt_sources *
jwt_sources_new(size_t count)
{
    struct jwt_sources *s = gs_zalloc(sizeof(*s));

    gs_arena_init(&s->arena, NULL, 0, 1024);
    s->items = gs_arena_zalloc(&s->arena, (count + 1) * sizeof(*s->items));
    s->count = count;
    return jwt_sources_ref(s);
}

struct jwt_sources *
jwt_sources_ref(struct jwt_sources *s)
{
    if (s)
        s->refs++;
    return s;
}

void
jwt_sources_unref(struct jwt_sources *s)
{
    if (!s || --s->refs > 0)
        return;
    for (size_t i = 0; i < s->count; i++)
        jwt_keys_unref(s->items[i].keys);
    gs_arena_fini(&s->arena);
    gs_free(s);
}

struct jwt_source *
jwt_sources_find(const struct jwt_sources *s, struct gs_slice name)
{
    size_t at = s ? GS_VEC_LOWER_BOUND(s, item, gs_slice_cmp(item->name, name) < 0) : 0;

    return s && at < s->count && gs_slice_eq(s->items[at].name, name) ? &s->items[at] : NULL;
}

static const char *const kinds[] = { "jwks", "jwksUri", "issuer" };

struct gs_slice
jwt_source_name(struct jwt_source_parts p, struct gs_arena *arena)
{
    return GS_ARENA_SLICE(arena, "%.*s %s %s %.*s", GS_SLICE_FMT(p.ns),
                          p.is_of_tenant ? "tenant" : "trusted", kinds[p.kind],
                          GS_SLICE_FMT(p.text));
}

struct jwt_source_parts
jwt_source_parts(struct gs_slice name)
{
    struct gs_slice trust = GS_SLICE_NONE, kind = GS_SLICE_NONE;
    struct jwt_source_parts p = { .text = name };

    (void)(gs_slice_cut(&p.text, ' ', &p.ns) && gs_slice_cut(&p.text, ' ', &trust) &&
           gs_slice_cut(&p.text, ' ', &kind));
    p.is_of_tenant = !gs_slice_eq(trust, GS_SLICE("trusted"));
    while (p.kind < JWT_SOURCE_ISSUER && !gs_slice_eq(kind, gs_slice_str(kinds[p.kind])))
        p.kind++;
    return p;
}

bool
jwt_sources_have_room(const struct jwt_sources *s, struct gs_slice name)
{
    struct jwt_source_parts parts = jwt_source_parts(name);
    size_t of_namespace = 0;

    for (size_t i = 0; s && parts.is_of_tenant && i < s->count; i++)
        of_namespace += gs_slice_starts(s->items[i].name, gs_slice_head(name, parts.ns.len + 1));
    return !s || (s->count < JWT_SOURCES_MAX && of_namespace < JWT_TENANT_SOURCES_MAX);
}
