/* check_jwt.c - validates the rules of a RequestAuthentication: the source of the keys, the places
 * where tokens are looked for, and the headers that are made from claims. */
#include "mesh/model/records/check_jwt.h"

#include <gossamer/base/addr.h>
#include <gossamer/jwt.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/mistakes.h"

static bool
read_authority(struct gs_slice host, struct key_url *out)
{
    ptrdiff_t colon = gs_slice_rfind(host, ':');
    uint64_t port = out->is_https ? 443 : 80;

    if (colon > gs_slice_rfind(host, ']')) {
        if (!gs_slice_to_u64(gs_slice_from(host, (size_t)colon + 1), &port))
            return false;
        host.len = (size_t)colon;
    }
    if (host.len > 2 && host.ptr[0] == '[' && host.ptr[host.len - 1] == ']') {
        host = gs_slice(host.ptr + 1, host.len - 2);
        if (!gs_addr_parse_ip(&(struct gs_addr){ 0 }, host))
            return false;
    } else {
        if (GS_ANY(i, host.len, !gs_is_alnum(host.ptr[i]) && !strchr("-._", host.ptr[i])))
            return false;
    }
    if (host.len == 0 || host.len > HOST_BYTES_MAX || port == 0 || port > UINT16_MAX)
        return false;
    *(char *)mempcpy(out->host, host.ptr, host.len) = '\0';
    out->port = (uint16_t)port;
    return true;
}

bool
key_url_parse(struct gs_slice text, struct key_url *out)
{
    struct gs_slice rest;

    if (GS_ANY(i, text.len, (unsigned char)text.ptr[i] <= ' ' || (unsigned char)text.ptr[i] > '~'))
        return false;
    out->is_https = gs_slice_starts_nocase(text, GS_SLICE("https://"));
    if (text.len > 2 * POLICY_URL_MAX ||
        (!out->is_https && !gs_slice_starts_nocase(text, GS_SLICE("http://"))))
        return false;
    rest = gs_slice_before(gs_slice_from(text, strlen("http://") + out->is_https), '#');
    out->authority = gs_slice_before(gs_slice_before(rest, '/'), '?');
    out->path = gs_slice_from(rest, out->authority.len);
    out->origin = gs_slice_head(text, (size_t)(out->path.ptr - text.ptr));
    return read_authority(out->authority, out);
}

static void
check_inline_keys(struct reader *r, const struct policy_text *text)
{
    struct jwt_keys *keys = NULL;
    struct gs_why why;
    gs_err e = jwt_keys_parse(text->text, &keys, &why);

    if (e != GS_E_OK) {
        reader_error(r, "jwks", e == GS_E_MALFORMED ? CODE_POLICY_VALUE : CODE_POLICY_UNSUPPORTED,
                     text->place, why.text);
        gs_problem_hint(r->problems,
                        "write the issuer's public RSA or EC keys as text: '{\"keys\": [...]}'");
    } else if (why.text[0]) {
        reader_warning(r, "jwks", CODE_POLICY_PARTLY, text->place, why.text);
        gs_problem_hint(r->problems, "that key is skipped, so its tokens get 401");
    }
    jwt_keys_unref(keys);
}

static void
check_source(struct reader *r, const struct ra_rule *rule)
{
    const struct policy_text *url = ra_rule_url(rule);
    struct key_url parsed;

    reader_require(r,
                   rule->keys.place.given + rule->url.place.given + rule->old_url.place.given < 2,
                   NULL, rule->place, "only one of jwks and jwksUri may be given");
    reader_require(r, rule->issuer.text.len > 0 || (url->place.given && !rule->issuer.place.given),
                   "issuer", rule->issuer.place,
                   "an issuer is required, unless there is a jwksUri");
    reader_require(r, !url->place.given || key_url_parse(url->text, &parsed),
                   url == &rule->url ? "jwksUri" : "jwks_uri", url->place,
                   "must be a URL that begins with https:// or http://, without a user name");
    if (rule->keys.text.len > 0) {
        check_inline_keys(r, &rule->keys);
    } else if (!url->place.given && rule->issuer.text.len > 0 &&
               !key_url_parse(rule->issuer.text, &parsed)) {
        reader_warning(r, "issuer", CODE_POLICY_PARTLY, rule->issuer.place,
                       "it is not a URL, so its keys cannot be discovered, and all "
                       "its tokens get 401");
        gs_problem_hint(r->problems, "add jwksUri or jwks");
    }
    reader_require(r,
                   !rule->timeout.place.given ||
                       (rule->timeout.ms > 0 && rule->timeout.ms <= JWT_FETCH_MAX_MS),
                   "timeout", rule->timeout.place, "must be from 1ms to 60s");
}

/* Checks the name of a header that carries a token or a claim. When the proxy removes such a
 * header, it also removes similar spellings, such as x_user for x-user. So the name is refused if
 * any of its spellings is a header that the proxy uses itself. */
static void
check_header(struct reader *r, const char *field, const struct policy_text *name)
{
    char text[256] = "";
    struct gs_slice alike = gs_slice(text, name->text.len < sizeof(text) ? name->text.len : 0);

    for (size_t i = 0; i < alike.len; i++)
        text[i] = gs_is_alnum(name->text.ptr[i]) ? name->text.ptr[i] : '-';
    if (reader_missing(r, field, name->place, "the name of a header is required"))
        return;
    reader_require(r, is_header_name(name->text), field, name->place, "not the name of a header");
    reader_require(r,
                   !is_proxy_header(alike) &&
                       !gs_slice_among_nocase(alike, "host expect x-request-id mcp-session-id "
                                                     "proxy-authorization x-forwarded-client-cert"),
                   field, name->place, "the proxy uses this header itself; choose another one");
}

static void
check_spelling(struct reader *r, const char *field, const struct policy_text *t)
{
    const char *mistake = t->text.len > 0 ? mistakes_in_text(t->text) : NULL;

    if (mistake)
        reader_warning(r, field, CODE_POLICY_NO_MATCH, t->place, mistake);
}

static void
check_texts(struct reader *r, const char *field, const struct policy_text *items, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        READER_IN(r, gs_slice_str(field));

        (void)reader_enter_index(r, i);
        reader_require(r, items[i].text.len > 0, NULL, items[i].place, "must not be empty");
        check_spelling(r, NULL, &items[i]);
    }
}

static void
check_rule(struct reader *r, const struct ra_rule *rule)
{
    check_source(r, rule);
    check_spelling(r, "issuer", &rule->issuer);
    check_texts(r, "audiences", rule->audiences.items, rule->audiences.count);
    check_texts(r, "fromParams", rule->parameters.items, rule->parameters.count);
    check_texts(r, "fromCookies", rule->cookies.items, rule->cookies.count);
    check_texts(r, "spaceDelimitedClaims", rule->spaced.items, rule->spaced.count);
    reader_require_word(r, "presence", &rule->presence, "OPTIONAL, REQUIRED");
    if (rule->payload_header.text.len > 0)
        check_header(r, "outputPayloadToHeader", &rule->payload_header);
}

static void
check_part(struct reader *r, enum field_type type, const void *message, void *arg GS_UNUSED)
{
    const struct ra_output *output = message;

    if (type == TYPE_ra_rule) {
        check_rule(r, message);
    } else if (type == TYPE_ra_header) {
        check_header(r, "name", &((const struct ra_header *)message)->name);
    } else if (type == TYPE_ra_output) {
        check_header(r, "header", &output->header);
        reader_require(r, output->claim.text.len > 0, "claim", output->claim.place,
                       "the name of a claim is required");
        check_spelling(r, "claim", &output->claim);
    }
}

void
check_request_authentication(struct reader *r, const struct policy_object *o)
{
    security_check_scope(r, o, TYPE_request_authentication);
    field_visit(r, TYPE_request_authentication, &o->authn, check_part, NULL);
}
