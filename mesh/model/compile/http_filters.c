/* http_filters.c - compiles the filters of an HTTPRoute or GRPCRoute into the actions of a rule.
 * The result has the same form as that of actions.c, so the proxy treats all kinds of routes
 * alike. */
#include "mesh/model/compile/build.h"

#define REDIRECT_STATUS 302
#define CORS_MAX_AGE_S 5

static const struct header_value *
build_headers(struct gs_arena *a, const struct hr_header *from, size_t count)
{
    struct header_value *out = gs_arena_zalloc(a, (count + 1) * sizeof(*out));

    for (size_t i = 0; i < count; i++) {
        out[i].name = build_lower(a, from[i].name.text);
        out[i].value = gs_arena_copy(a, from[i].value.text);
    }
    return out;
}

static const struct header_edits *
build_modifier(struct gs_arena *a, const struct hr_edits *from)
{
    struct gs_slice *removed = gs_arena_alloc(a, (from->remove.count + 1) * sizeof(*removed));
    struct header_edits *out = gs_arena_alloc(a, sizeof(*out));

    for (size_t i = 0; i < from->remove.count; i++)
        removed[i] = build_lower(a, from->remove.items[i].text);
    *out = (struct header_edits){ .removed = removed,
                                  .set = build_headers(a, from->set.items, from->set.count),
                                  .added = build_headers(a, from->add.items, from->add.count),
                                  .removed_count = (uint32_t)from->remove.count,
                                  .set_count = (uint32_t)from->set.count,
                                  .added_count = (uint32_t)from->add.count };
    return out;
}

static void
build_path(struct gs_arena *a, const struct hr_new_path *from, struct route_actions *out)
{
    struct gs_slice prefix = from->prefix.text;

    if (!from->place.given)
        return;
    prefix.len -= gs_slice_ends(prefix, GS_SLICE("/"));
    out->path_change = from->whole.place.given ? PATH_WHOLE : PATH_MATCHED;
    out->path = gs_arena_copy(a, from->whole.place.given ? from->whole.text : prefix);
}

static void
build_redirect(const struct http_building *b, const struct hr_redirect *from,
               struct route_actions *out)
{
    out->redirects = true;
    out->status = from->status.place.given ? from->status.n : REDIRECT_STATUS;
    out->to_scheme = gs_arena_copy(b->arena, from->scheme.text);
    out->to_authority = gs_arena_copy(b->arena, from->hostname.text);
    if (from->port.place.given)
        out->to_port = from->port.n;
    else if (from->scheme.place.given)
        out->to_port = gs_slice_eq(from->scheme.text, GS_SLICE("https")) ? 443 : 80;
    else
        out->to_port = b->port;
    build_path(b->arena, &from->path, out);
}

static struct route_mirror
build_mirror(const struct http_building *b, const struct hr_mirror *from)
{
    struct resolved r = http_routes_resolve(b, &from->to);
    uint64_t part = 100;
    uint32_t whole = from->fraction.denominator.place.given ? from->fraction.denominator.n : 100;

    if (from->fraction.place.given)
        part = from->fraction.numerator.n;
    else if (from->percent.place.given)
        part = from->percent.n;
    GS_ASSERT(part <= whole && whole > 0);
    return (struct route_mirror){ .service = r.service ? r.service->id : NO_ID,
                                  .subset = r.subset,
                                  .share = (uint32_t)(part * SHARE_ALL / whole),
                                  .host = gs_arena_copy(b->arena, from->to.name.text),
                                  .subset_name = GS_SLICE("") };
}

/* Compiles an allowed CORS origin. A star in the host stands for one or more labels. The default
 * port is removed, because browsers leave it out of the Origin header. */
static struct text_match
build_origin(struct gs_arena *a, struct gs_slice origin)
{
    struct gs_slice port =
        gs_slice_str(gs_slice_starts(origin, GS_SLICE("https")) ? ":443" : ":80");
    struct vs_text_match m = { 0 };
    struct gs_slice before;

    if (gs_slice_ends(origin, port))
        origin.len -= port.len;
    (void)gs_slice_cut(&origin, '*', &before);
    if (!origin.ptr)
        m.exact = policy_text(before);
    else if (before.len > 0)
        m.regex = policy_text(GS_ARENA_SLICE(a, "%.*s[\\w.-]+\\Q%.*s\\E", GS_SLICE_FMT(before),
                                             GS_SLICE_FMT(origin)));
    return build_text_match(a, &m);
}

static const struct cors_policy *
build_cors(struct gs_arena *a, const struct hr_cors *from)
{
    struct text_match *origins = gs_arena_alloc(a, (from->origins.count + 1) * sizeof(*origins));
    struct cors_policy *out = gs_arena_alloc(a, sizeof(*out));
    uint32_t max_age_s = from->max_age_s.place.given ? from->max_age_s.n : CORS_MAX_AGE_S;

    for (size_t i = 0; i < from->origins.count; i++)
        origins[i] = build_origin(a, build_lower(a, from->origins.items[i].text));
    *out = (struct cors_policy){
        .origins = origins,
        .origin_count = (uint32_t)from->origins.count,
        .credentials = from->credentials.yes,
        .answers_all = true,
        .methods = build_join(a, from->methods.items, from->methods.count),
        .headers = build_join(a, from->headers.items, from->headers.count),
        .exposed = build_join(a, from->exposed.items, from->exposed.count),
        .max_age = GS_ARENA_SLICE(a, "%u", max_age_s),
    };
    return out;
}

const struct route_actions *
http_filters_build(const struct http_building *b, const struct hr_filter *items, size_t count)
{
    struct gs_arena *a = b->arena;
    struct route_mirror *mirrors;
    struct route_actions *out;

    if (count == 0)
        return NULL;
    out = gs_arena_zalloc(a, sizeof(*out));
    out->mirrors = mirrors = gs_arena_alloc(a, count * sizeof(*mirrors));
    for (const struct hr_filter *f = items; f < items + count; f++) {
        if (f->request.place.given)
            out->edits[EDIT_REQUEST] = build_modifier(a, &f->request);
        if (f->response.place.given)
            out->edits[EDIT_RESPONSE] = build_modifier(a, &f->response);
        if (f->mirror.place.given)
            mirrors[out->mirror_count++] = build_mirror(b, &f->mirror);
        if (f->redirect.place.given)
            build_redirect(b, &f->redirect, out);
        if (f->cors.place.given)
            out->cors = build_cors(a, &f->cors);
        if (f->rewrite.hostname.place.given)
            out->authority = gs_arena_copy(a, f->rewrite.hostname.text);
        build_path(a, &f->rewrite.path, out);
    }
    return out;
}
