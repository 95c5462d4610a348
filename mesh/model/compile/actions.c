/* actions.c - compiles what a rule of a VirtualService does besides choosing a destination: header
 * edits, CORS, redirects, direct responses, rewrites, mirrors and faults. The rule has been
 * validated, so nothing here can fail. */
#include "mesh/model/compile/build.h"

#include <inttypes.h>

#include <gossamer/base/base64.h>

#include "mesh/model/records/texts.h"

/* ---- headers ---- */

static void
build_parts(struct gs_arena *a, struct header_value *v)
{
    struct value_part *parts;
    size_t signs = 0;

    for (size_t i = 0; i < v->value.len; i++)
        signs += v->value.ptr[i] == '%';
    if (signs == 0)
        return;
    v->parts = parts = gs_arena_alloc(a, (signs + 1) * sizeof(*parts));
    for (struct gs_slice rest = v->value; rest.len > 0; parts++, v->part_count++) {
        GS_ASSERT(texts_value_part(&rest, parts) == GS_E_OK); /* it was validated */
        if (parts->source != VALUE_LITERAL)
            parts->text = build_lower(a, parts->text);
    }
}

static const struct header_value *
build_values(struct gs_arena *a, const struct policy_pair *from, size_t count)
{
    struct header_value *out = gs_arena_zalloc(a, (count + 1) * sizeof(*out));

    for (size_t i = 0; i < count; i++) {
        out[i].name = build_lower(a, from[i].name);
        out[i].value = gs_arena_copy(a, from[i].value);
        build_parts(a, &out[i]);
        if (gs_slice_eq(out[i].name, GS_SLICE(":authority")))
            out[i].name = GS_SLICE("host");
    }
    return out;
}

static const struct header_edits *
build_list(struct gs_arena *a, const struct vs_edits *from)
{
    struct header_edits *out;
    struct gs_slice *removed;

    if (from->set.count + from->add.count + from->remove.count == 0)
        return NULL;
    out = gs_arena_alloc(a, sizeof(*out));
    removed = gs_arena_alloc(a, (from->remove.count + 1) * sizeof(*removed));
    for (size_t i = 0; i < from->remove.count; i++)
        removed[i] = build_lower(a, from->remove.items[i].text);
    *out = (struct header_edits){ .removed = removed,
                                  .set = build_values(a, from->set.items, from->set.count),
                                  .added = build_values(a, from->add.items, from->add.count),
                                  .removed_count = (uint32_t)from->remove.count,
                                  .set_count = (uint32_t)from->set.count,
                                  .added_count = (uint32_t)from->add.count };
    return out;
}

void
build_edits(struct gs_arena *a, const struct vs_headers *from,
            const struct header_edits *out[EDITS])
{
    out[EDIT_REQUEST] = build_list(a, &from->request);
    out[EDIT_RESPONSE] = build_list(a, &from->response);
}

/* ---- CORS ---- */

struct gs_slice
build_join(struct gs_arena *a, const struct policy_text *items, size_t count)
{
    struct gs_slice out = GS_SLICE("");

    for (size_t i = 0; i < count; i++)
        out = i == 0
                  ? gs_arena_copy(a, items[i].text)
                  : GS_ARENA_SLICE(a, "%.*s,%.*s", GS_SLICE_FMT(out), GS_SLICE_FMT(items[i].text));
    return out;
}

/* Compiles an allowed origin. "*" allows any origin, even if it is written as `exact`. */
static struct text_match
build_origin(struct gs_arena *a, const struct vs_text_match *from)
{
    struct text_match m = build_text_match(a, from);

    if (m.kind == MATCH_EXACT && gs_slice_eq(m.text, GS_SLICE("*")))
        m.kind = MATCH_PRESENT;
    return m;
}

static const struct cors_policy *
build_cors(struct gs_arena *a, const struct vs_cors *from)
{
    size_t count = from->old_origins.count + from->origins.count;
    struct text_match *origins;
    struct cors_policy *out;

    if (!from->place.given)
        return NULL;
    out = gs_arena_alloc(a, sizeof(*out));
    origins = gs_arena_alloc(a, (count + 1) * sizeof(*origins));
    for (size_t i = 0; i < from->old_origins.count; i++)
        origins[i] =
            build_origin(a, &(struct vs_text_match){ .exact = from->old_origins.items[i] });
    for (size_t i = 0; i < from->origins.count; i++)
        origins[from->old_origins.count + i] = build_origin(a, &from->origins.items[i]);
    *out = (struct cors_policy){
        .origins = origins,
        .origin_count = (uint32_t)count,
        .credentials = from->credentials.yes,
        .answers_all = gs_slice_eq_nocase(from->unmatched.text, GS_SLICE("IGNORE")),
        .methods = build_join(a, from->methods.items, from->methods.count),
        .headers = build_join(a, from->headers.items, from->headers.count),
        .exposed = build_join(a, from->exposed.items, from->exposed.count),
    };
    if (from->max_age.place.given)
        out->max_age = GS_ARENA_SLICE(a, "%" PRIu64, from->max_age.ms / 1000);
    return out;
}

/* ---- responses and faults ---- */

#define REDIRECT_STATUS 301

static void
build_redirect(struct gs_arena *a, const struct vs_redirect *from, struct route_actions *out)
{
    out->redirects = true;
    out->status = from->code.n > 0 ? from->code.n : REDIRECT_STATUS;
    out->to_scheme = build_lower(a, from->scheme.text);
    out->to_authority = gs_arena_copy(a, from->authority.text);
    out->path_change = from->uri.text.len > 0 ? PATH_WHOLE : PATH_KEPT;
    out->path = gs_arena_copy(a, from->uri.text);
    if (from->prefix.text.len > 0) {
        out->path_change = PATH_MATCHED;
        out->path = gs_arena_copy(a, from->prefix.text);
    }
    out->to_port = from->port.n;
    out->to_service_port =
        gs_slice_eq_nocase(from->derive_port.text, GS_SLICE("FROM_REQUEST_PORT"));
}

/* Returns a share of the requests in millionths: from p if that is given, or else from the older
 * field `percent`, which may be NULL. */
static uint32_t
share_of(const struct vs_percent *p, const struct policy_int *percent)
{
    uint64_t share = 0;

    if (p->place.given)
        share = p->value.millionths / 100;
    else if (percent)
        share = (uint64_t)percent->n * (SHARE_ALL / 100);
    GS_ASSERT(share <= SHARE_ALL);
    return (uint32_t)share;
}

static struct gs_slice
build_body(struct gs_arena *a, const struct vs_body *from)
{
    char *bytes;

    if (from->base64.text.len == 0)
        return gs_arena_copy(a, from->string.text);
    bytes = gs_arena_bytes(a, from->base64.text.len);
    return gs_slice(bytes, (size_t)base64_decode(from->base64.text, BASE64_STANDARD, bytes));
}

static void
build_rewrite(struct gs_arena *a, const struct vs_rewrite *from, struct route_actions *out)
{
    out->authority = gs_arena_copy(a, from->authority.text);
    if (from->uri.text.len > 0) {
        out->path_change = PATH_MATCHED;
        out->path = gs_arena_copy(a, from->uri.text);
    } else if (from->replace.place.given) {
        out->path_change = PATH_REGEX;
        out->path = gs_arena_copy(a, from->replace.by.text);
        GS_ASSERT(gs_replace_compile(from->replace.regex.text, out->path, a, &out->replace, NULL) ==
                  GS_E_OK);
    }
}

static uint32_t
mirror_share(const struct vs_rule *r, const struct vs_mirror *m)
{
    const struct policy_int *old =
        r->mirror_percent.place.given ? &r->mirror_percent : &r->mirror_percent_old;

    if (m->percentage.place.given || (m == &r->mirror && old->place.given))
        return share_of(&m->percentage, old);
    return SHARE_ALL;
}

static void
build_mirrors(const struct model *m, struct gs_slice ns, uint16_t port, const struct vs_rule *from,
              struct gs_arena *a, struct route_actions *out)
{
    struct route_mirror *list = gs_arena_alloc(a, (from->mirrors.count + 1) * sizeof(*list));
    const struct vs_mirror *mirror;

    while ((mirror = vs_mirror_at(from, out->mirror_count))) {
        struct resolved r = resolve_target(m, &mirror->to, ns, port);

        list[out->mirror_count++] = (struct route_mirror){
            .service = r.service ? r.service->id : NO_ID,
            .subset = r.subset,
            .share = mirror_share(from, mirror),
            .host = gs_arena_copy(a, mirror->to.host.text),
            .subset_name = gs_arena_copy(a, mirror->to.subset.text),
        };
    }
    out->mirrors = list;
}

const struct route_actions *
build_actions(const struct model *m, struct gs_slice ns, struct gs_arena *a, uint16_t port,
              const struct vs_rule *from)
{
    struct route_actions *out;

    if (!from->redirect.place.given && !from->response.place.given && !from->rewrite.place.given &&
        !from->headers.place.given && !from->cors.place.given && !from->fault.place.given &&
        !vs_mirror_at(from, 0))
        return NULL;
    out = gs_arena_zalloc(a, sizeof(*out));
    build_edits(a, &from->headers, out->edits);
    build_rewrite(a, &from->rewrite, out);
    build_mirrors(m, ns, port, from, a, out);
    out->cors = build_cors(a, &from->cors);
    if (from->redirect.place.given) {
        build_redirect(a, &from->redirect, out);
    } else if (from->response.place.given) {
        out->status = from->response.status.n;
        out->body = build_body(a, &from->response.body);
    }
    out->delay_share = share_of(&from->fault.delay.percentage, &from->fault.delay.percent);
    out->delay_ms = from->fault.delay.time.ms;
    out->abort_share = share_of(&from->fault.abort.percentage, NULL);
    out->abort_status = from->fault.abort.status.n;
    if (from->fault.abort.grpc.place.given) {
        out->abort_status = 200;
        out->abort_grpc = GS_ARENA_SLICE(a, "%d", texts_grpc_status(from->fault.abort.grpc.text));
    }
    return out;
}
