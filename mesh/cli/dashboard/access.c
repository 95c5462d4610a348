/* access.c - checks the origin, token, route and body of each request to the dashboard. The admin
 * socket allows everything, so the dashboard forwards only a fixed list of reads, and changes of
 * routes. */
#include "mesh/cli/dashboard/access.h"

#include <gossamer/base/tree.h>
#include <gossamer/policy.h>

#include "mesh/node/api/server.h"

#define OBJECTS "/api/v1/objects/"
#define APPLY "/api/v1/apply"
#define ACCEPTED ((struct access_refusal){ 0 })

static const struct access_refusal not_a_route = { 403, "the dashboard changes only routes" };

struct access_refusal
access_check_origin(const struct head *h)
{
    struct gs_slice scheme = GS_SLICE("http://");

    if (!admin_host_is_fixed(h->authority))
        return (struct access_refusal){ 403, "open the dashboard as localhost or by IP address" };
    for (size_t i = 0; i < h->count; i++) {
        struct gs_slice origin = h->fields[i].value;

        if (gs_slice_eq_nocase(h->fields[i].name, GS_SLICE("origin")) &&
            !(gs_slice_starts(origin, scheme) &&
              gs_slice_eq_nocase(gs_slice_from(origin, scheme.len), h->authority)))
            return (struct access_refusal){ 403, "requests from other web pages are refused" };
    }
    return ACCEPTED;
}

/* Compares in constant time, so that the duration does not reveal where the tokens differ. */
static bool
is_token(const struct access *a, struct gs_slice text)
{
    volatile unsigned char difference = 0;

    if (text.len != ACCESS_TOKEN_DIGITS)
        return false;
    for (size_t i = 0; i < ACCESS_TOKEN_DIGITS; i++)
        difference |= (unsigned char)(text.ptr[i] ^ a->token[i]);
    return difference == 0;
}

struct access_refusal
access_check_token(const struct access *a, const struct head *h)
{
    const struct field *f = head_find(h, GS_SLICE("authorization"));
    struct gs_slice scheme = GS_SLICE("Bearer ");

    if (f && gs_slice_starts(f->value, scheme) && is_token(a, gs_slice_from(f->value, scheme.len)))
        return ACCEPTED;
    return (struct access_refusal){
        401, "the token is missing or wrong; open the URL that gossamer dashboard printed"
    };
}

/* Is this one of the kinds of policy object that `gossamer split` writes? Undoing a split restores
 * or deletes an object of such a kind. */
static bool
is_route_kind(struct gs_slice name)
{
    enum policy_kind kind = policy_kind_find(name);

    return kind == POLICY_VIRTUAL_SERVICE || kind == POLICY_HTTP_ROUTE ||
           kind == POLICY_GRPC_ROUTE || kind == POLICY_WEIGHT_OVERRIDE;
}

static bool
is_readable(struct gs_slice path)
{
    struct gs_slice api = GS_SLICE("/api/v1/");

    return gs_slice_starts(path, GS_SLICE(OBJECTS)) ||
           (gs_slice_starts(path, api) &&
            gs_slice_among(gs_slice_from(path, api.len),
                           "version members events services endpoints stat edges history tap why "
                           "check analyze objects rollouts limits cost run load problems"));
}

/* Could the query make the node prune a set? That would delete objects of any kind. The name of a
 * parameter could hide behind percent-encoding, so encoded names count too. */
static bool
may_prune(struct gs_slice path)
{
    struct gs_slice parameter;

    (void)gs_slice_cut(&path, '?', &parameter);
    while (gs_slice_cut(&path, '&', &parameter)) {
        struct gs_slice name = gs_slice_before(parameter, '=');

        if (gs_slice_among(name, "prune applyset") || gs_slice_find(name, '%') >= 0)
            return true;
    }
    return false;
}

/* A first split also generates a DestinationRule, which its undo deletes. The node tells that rule
 * from an operator's, and refuses a parameter that is given twice. */
static bool
names_only_generated(struct gs_slice path)
{
    struct gs_slice parameter;

    (void)gs_slice_cut(&path, '?', &parameter);
    while (gs_slice_cut(&path, '&', &parameter)) {
        if (gs_slice_eq(parameter, GS_SLICE("only_generated=true")))
            return true;
    }
    return false;
}

/* The path is compared as it is, without decoding it or resolving "..". That is safe, because the
 * node chooses its handler by the same bytes. */
struct access_refusal
access_check_route(const struct access *a, const struct head *h)
{
    struct gs_slice path = gs_slice_before(h->path, '?'), kind;
    bool posts =
        gs_slice_eq(h->method, GS_SLICE("POST")) &&
        (gs_slice_eq(path, GS_SLICE("/api/v1/split")) || gs_slice_eq(path, GS_SLICE(APPLY)));
    bool deletes =
        gs_slice_eq(h->method, GS_SLICE("DELETE")) && gs_slice_starts(path, GS_SLICE(OBJECTS));

    if (gs_slice_eq(h->method, GS_SLICE("GET")) && is_readable(path))
        return ACCEPTED;
    if ((!posts && !deletes) || may_prune(h->path))
        return (struct access_refusal){ 403, "the dashboard does not forward this request" };
    if (a->read_only)
        return (struct access_refusal){ 403, "the dashboard was started with --read-only" };
    if (posts || names_only_generated(h->path))
        return ACCEPTED;
    path = gs_slice_from(path, strlen(OBJECTS));
    return gs_slice_cut(&path, '/', &kind) && is_route_kind(kind) ? ACCEPTED : not_a_route;
}

static bool
has_only_routes(struct gs_slice body, struct gs_arena *arena)
{
    GS_PROBLEMS_LOCAL(problems);
    struct tree_docs docs;
    bool good = body.len > 0 && tree_parse_yaml(body, NULL, arena, &docs, &problems) == GS_E_OK;

    for (size_t i = 0; good && i < docs.count; i++) {
        const struct tree *kind = tree_find(docs.docs[i], "kind");

        good = kind && kind->kind == TREE_SCALAR && is_route_kind(kind->text);
    }
    return good;
}

struct access_refusal
access_check_body(const struct head *h, struct gs_slice body)
{
    struct gs_slice path = gs_slice_before(h->path, '?'), files;
    GS_ARENA_LOCAL(arena, 16384);
    struct admin_request r = { .arena = &arena };
    bool good;

    if (!gs_slice_eq(path, GS_SLICE(APPLY)))
        return ACCEPTED;
    if (path.len < h->path.len)
        r.query = gs_slice_from(h->path, path.len + 1);
    /* Refuse the parameter ?files=. With it, the node would split the body into several files,
     * whereas has_only_routes() checks the body as one YAML text. So the node might apply objects
     * that we have not checked. */
    good = !admin_query(&r, "files", &files) && has_only_routes(body, &arena);
    return good ? ACCEPTED : not_a_route;
}
