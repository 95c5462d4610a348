/* login.c - writes the challenges of a 401 or 403, and the metadata for an instance that has none.
 *
 * Clients refuse metadata that names another URL than the one they have called. Only the caller's
 * node has that URL, because a route or a forwarded port may change it. But only the instance's
 * node has the issuers. So the instance's node prepares the response, and the caller's node
 * completes it:
 *
 *     client             caller's node             instance's node             instance
 *       ── GET metadata ───────▶ ─────────────────────────▶ ──────────────────────▶
 *       ◀── 200, with the URL ── ◀── 404, with the issuers ── ◀─────── 404 ────────
 *           and the issuers          in gossamer-metadata */
#include "proxy/authz/login.h"

#include <gossamer/base/json_out.h>
#include <gossamer/mcp_call.h>
#include <gossamer/limits/agents.h>

#include "proxy/exchange/request.h"

/* This header carries the result of login_metadata() from one node to another. */
#define FIELD_METADATA "gossamer-metadata"
#define CHALLENGE "Bearer realm=\"gossamer\""
#define METADATA_PARAMETER ", resource_metadata=\""
#define METADATA_BYTES_MAX (4 * LOGIN_SCOPES_BYTES_MAX) /* it has to fit into a header */

static struct gs_slice
called_path(const struct exchange *x)
{
    struct gs_slice path = gs_slice_before(x->asked->path, '?');

    return gs_slice_eq(path, GS_SLICE("/")) ? GS_SLICE("") : path;
}

/* Returns a URL at the host that the client has called, or NULL if the URL would need escapes or be
 * too long. */
static const char *
url_of(struct exchange *x, const char *prefix, struct gs_slice path)
{
    const struct head *h = x->asked;
    struct gs_slice host = x->route.called.len > 0 ? x->route.called : h->authority;
    bool has_tls = gs_slice_eq(head_value(h, GS_SLICE("x-forwarded-proto")), GS_SLICE("https"));
    const char *url;

    if (host.len + path.len > POLICY_URL_MAX)
        return NULL;
    url = gs_arena_printf(&x->arena, "http%s://%.*s%s%.*s", has_tls ? "s" : "", GS_SLICE_FMT(host),
                          prefix, GS_SLICE_FMT(path));
    for (const char *c = url; *c; c++) {
        if (*c <= ' ' || *c > '~' || *c == '"' || *c == '\\')
            return NULL;
    }
    return url;
}

/* ---- challenges (RFC 6750 3) ---- */

static struct gs_slice
name_metadata(struct exchange *x, struct gs_slice challenge)
{
    const char *url = url_of(x, AUTHN_METADATA_PATH, called_path(x));

    return url ? GS_ARENA_SLICE(&x->arena, "%.*s" METADATA_PARAMETER "%s\"",
                                GS_SLICE_FMT(challenge), url)
               : challenge;
}

void
login_ask_for_scopes(struct exchange *x, const struct authz_ruleset *g,
                     const struct authz_source *from, struct gs_slice domain)
{
    struct mcp_call *call;
    GS_BUF_LOCAL(scopes, LOGIN_SCOPES_BYTES_MAX);

    GS_ASSERT(x->user && from->token_count > 0);
    if (authz_needed_scopes(g, from, domain, &x->head, &scopes))
        x->user->scopes = gs_arena_strdup(&x->arena, gs_buf_slice(&scopes));
    if (!x->user->scopes || !x->head.mcp)
        return;
    /* Clients look for the challenge (WWW-Authenticate) only in a 403. So clear the call's JSON-RPC
     * id, which keeps the refusal from being sent as a JSON-RPC error. */
    call = memcpy(gs_arena_alloc(&x->arena, sizeof(*call)), x->head.mcp, sizeof(*call));
    call->id = GS_SLICE_NONE;
    request_set_call(x, call);
}

void
login_challenge(struct exchange *x, enum reason r, struct head *response)
{
    const struct end_user *u = x->user;
    const char *text = r == REASON_NO_TOKEN ? CHALLENGE : CHALLENGE ", error=\"invalid_token\"";

    if (u->scopes)
        text = gs_arena_printf(&x->arena, CHALLENGE ", error=\"insufficient_scope\", scope=\"%s\"",
                               u->scopes);
    else if (r != REASON_BAD_TOKEN && r != REASON_NO_TOKEN)
        return;
    response->fields[response->count++] =
        (struct field){ GS_SLICE("www-authenticate"), u->offers_login
                                                          ? name_metadata(x, gs_slice_str(text))
                                                          : gs_slice_str(text) };
}

/* The instance's node has put the URL of the metadata into the challenge (WWW-Authenticate), but it
 * has built that URL from the request as it arrived there. This replaces the URL with one that
 * matches what the client has called. */
static void
correct_challenge(struct exchange *x, struct head *response)
{
    const struct field *f = head_find(response, GS_SLICE("www-authenticate"));
    const char *at =
        f && gs_slice_starts(f->value, GS_SLICE(CHALLENGE))
            ? memmem(f->value.ptr, f->value.len, METADATA_PARAMETER, strlen(METADATA_PARAMETER))
            : NULL;

    if (at)
        response->fields[f - response->fields].value =
            name_metadata(x, gs_slice_head(f->value, (size_t)(at - f->value.ptr)));
}

/* ---- metadata (RFC 9728), for a server that leaves tokens to the mesh and so has none ---- */

struct gs_slice
login_metadata(struct exchange *x, const struct authz_ruleset *g)
{
    struct gs_slice result = GS_SLICE_NONE, rest, scope;
    GS_BUF_LOCAL(text, METADATA_BYTES_MAX);
    GS_BUF_LOCAL(scopes, LOGIN_SCOPES_BYTES_MAX);
    bool has_issuer = false;

    if (!gs_slice_starts(x->head.path, GS_SLICE(AUTHN_METADATA_PATH)))
        return result;
    authz_known_scopes(g, &scopes);
    struct json_out j = { &text };
    json_obj(&j);
    json_karr(&j, "authorization_servers");
    for (uint32_t i = 0; i < g->jwt_rule_count; i++) {
        if (!g->jwt_rules[i]->is_required || !gs_slice_contains(g->jwt_rules[i]->issuer, "://"))
            continue;
        json_slice(&j, g->jwt_rules[i]->issuer);
        has_issuer = true;
    }
    json_arr_end(&j);
    json_karr(&j, "scopes_supported");
    for (rest = gs_buf_slice(&scopes); rest.len > 0 && gs_slice_cut(&rest, ' ', &scope);)
        json_slice(&j, scope);
    json_arr_end(&j);
    json_obj_end(&j);
    if (has_issuer && !text.failed)
        result = gs_arena_copy(&x->arena, gs_buf_slice(&text));
    return result;
}

struct gs_slice
login_on_refusal(struct exchange *x, struct head *response)
{
    const struct gs_slice prefix = GS_SLICE(AUTHN_METADATA_PATH);
    struct gs_slice known = GS_SLICE_NONE;
    const char *resource;

    if (x->attempt.mesh)
        known = head_value(response, GS_SLICE(FIELD_METADATA));
    else if (x->user)
        known = x->user->metadata;
    if (x->attempt.mesh && (response->status == 401 || response->status == 403))
        correct_challenge(x, response);
    /* A 429 does not show that the server lacks metadata of its own. */
    if (known.len == 0 || response->status == 429)
        return GS_SLICE_NONE;
    if (exchange_is_for_node(x)) {
        head_keep(response, &x->arena);
        response->fields[response->count++] = (struct field){ GS_SLICE(FIELD_METADATA), known };
        return GS_SLICE_NONE;
    }
    if (!gs_slice_starts(called_path(x), prefix) ||
        !(resource = url_of(x, "", gs_slice_from(called_path(x), prefix.len))))
        return GS_SLICE_NONE;
    return GS_ARENA_SLICE(&x->arena, "{\"resource\":\"%s\",%.*s", resource,
                          GS_SLICE_FMT(gs_slice_from(known, 1)));
}
