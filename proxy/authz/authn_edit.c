/* authn_edit.c - prepares a verified request for its instance. It removes the tokens that are not
 * to be forwarded, and writes the claims that the rules name into headers. */
#include <gossamer/authn.h>
#include <gossamer/base/path.h>
#include <gossamer/head.h>

static bool
is_alike(struct gs_slice a, struct gs_slice b)
{
    return a.len == b.len && (a.ptr == b.ptr || field_names_alike(a, b));
}

static bool
is_output(const struct authz_ruleset *g, struct gs_slice name)
{
    for (uint32_t i = 0; i < g->jwt_rule_count; i++) {
        for (uint32_t k = 0; k < g->jwt_rules[i]->output_count; k++) {
            if (is_alike(g->jwt_rules[i]->outputs[k].header, name))
                return true;
        }
    }
    return false;
}

bool
authn_uses_header(const struct authz_ruleset *g, struct gs_slice name)
{
    for (uint32_t i = 0; i < g->jwt_rule_count; i++) {
        const struct authn_location *all = g->jwt_rules[i]->locations;

        for (const struct authn_location *l = all; l < all + g->jwt_rules[i]->location_count; l++) {
            if (l->place != AUTHN_PARAMETER &&
                is_alike(l->place == AUTHN_COOKIE ? GS_SLICE("cookie") : l->name, name))
                return true;
        }
    }
    return is_output(g, name);
}

static void
remove_parameter(struct head *h, struct gs_slice name, struct gs_arena *arena)
{
    struct gs_slice rest = h->path, pair;
    char *start = gs_arena_bytes(arena, rest.len + 1), *at, separator = '?';

    (void)gs_slice_cut(&rest, '?', &pair);
    at = gs_slice_copy(start, path_without_query(h->path));
    while (gs_slice_cut(&rest, '&', &pair)) {
        if (gs_slice_eq(gs_slice_before(pair, '='), name))
            continue;
        *at++ = separator;
        at = mempcpy(at, pair.ptr, pair.len);
        separator = '&';
    }
    GS_ASSERT((size_t)(at - start) <= h->path.len + 1);
    h->path = gs_slice(start, (size_t)(at - start));
}

/* The value of the header for this claim. It is empty if the token has no such claim, or if a
 * header could not carry the value unchanged. Users often choose their claims, so "admin\r\n..."
 * and "admin " must not become "admin". */
static struct gs_slice
output_value(const struct authn_output *o, const struct jwt *t, struct gs_arena *arena)
{
    const struct jwt_value *v;
    struct gs_slice text;

    if (!o->claim)
        return gs_arena_copy(arena, t->payload);
    v = jwt_claim(t, o->claim);
    text = jwt_value_text(v ? v : jwt_claim(t, (const char *[]){ o->dotted, NULL }), arena);
    for (size_t i = 0; i < text.len; i++) {
        if ((unsigned char)text.ptr[i] < 0x20 || text.ptr[i] == 0x7f)
            return GS_SLICE_NONE;
    }
    return gs_slice_trim(text).len == text.len ? text : GS_SLICE_NONE;
}

/* Adds the header for one claim, unless an earlier claim has set that header. Returns the length of
 * the value. */
static size_t
add_claim(struct authn_edits *e, const struct authn_output *o, const struct jwt *t,
          struct gs_arena *arena)
{
    struct gs_slice value;

    for (uint32_t i = 0; i < e->claim_count; i++) {
        if (is_alike(e->claims[i].name, o->header))
            return 0;
    }
    value = output_value(o, t, arena);
    if (value.len > 0)
        e->claims[e->claim_count++] = (struct field){ gs_arena_copy(arena, o->header), value };
    return value.len;
}

/* Lists the headers into which any rule writes a claim. Instances trust those headers, so one that
 * the client has sent is removed even if the request has no token. */
static void
list_outputs(struct authn_edits *e, const struct authz_ruleset *g, struct gs_arena *arena)
{
    size_t count = JWT_TOKENS_MAX; /* room for the headers of the tokens themselves */

    for (uint32_t i = 0; i < g->jwt_rule_count; i++)
        count += g->jwt_rules[i]->output_count;
    e->headers = gs_arena_alloc(arena, count * sizeof(*e->headers));
    for (uint32_t i = 0; i < g->jwt_rule_count; i++) {
        for (uint32_t k = 0; k < g->jwt_rules[i]->output_count; k++)
            e->headers[e->header_count++] =
                gs_arena_copy(arena, g->jwt_rules[i]->outputs[k].header);
    }
}

const struct authn_edits *
authn_find_edits(const struct authz_ruleset *g, const struct authn_result *r,
                 struct gs_arena *arena)
{
    struct authn_edits *e = gs_arena_zalloc(arena, sizeof(*e));
    size_t room = 1, bytes = 0;

    GS_ASSERT(r->count <= JWT_TOKENS_MAX);
    GS_ASSERT(r->fault == JWT_VALID || r->count == 0); /* a refused request gets no claims */
    list_outputs(e, g, arena);
    for (uint32_t i = 0; i < r->count; i++)
        room += r->tokens[i].rule->output_count;
    e->claims = gs_arena_alloc(arena, room * sizeof(*e->claims));
    for (const struct authn_token *t = r->tokens; t < r->tokens + r->count; t++) {
        if (t->place == AUTHN_HEADER && !t->rule->forwards)
            e->headers[e->header_count++] = gs_arena_copy(arena, t->name);
        if (t->place == AUTHN_PARAMETER && !t->rule->forwards)
            e->parameters[e->parameter_count++] = gs_arena_copy(arena, t->name);
        for (uint32_t i = 0; i < t->rule->output_count && bytes <= HEAD_BYTES_MAX; i++)
            bytes += add_claim(e, &t->rule->outputs[i], t->jwt, arena);
    }
    return bytes <= HEAD_BYTES_MAX ? e : NULL;
}

static bool
is_removed(const struct authn_edits *e, struct gs_slice name)
{
    return GS_ANY(i, e->header_count, is_alike(e->headers[i], name));
}

void
authn_apply_edits(const struct authn_edits *e, struct head *h, struct gs_arena *arena)
{
    const struct field *from = h->fields, *end = from + h->count;

    h->fields = gs_arena_alloc(arena, (h->count + e->claim_count + 1) * sizeof(*h->fields));
    for (h->count = 0; from < end; from++) {
        if (!is_removed(e, from->name))
            h->fields[h->count++] = *from;
    }
    for (uint32_t i = 0; i < e->claim_count; i++)
        h->fields[h->count++] = e->claims[i];
    for (uint32_t i = 0; i < e->parameter_count; i++)
        remove_parameter(h, e->parameters[i], arena);
}

bool
authn_edit(const struct authz_ruleset *g, const struct authn_result *r, struct head *h,
           struct gs_arena *arena)
{
    const struct authn_edits *e = authn_find_edits(g, r, arena);

    if (e)
        authn_apply_edits(e, h, arena);
    return e != NULL;
}
