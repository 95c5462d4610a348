/* secrets.c - detects credentials in requests, and keeps them from reaching other hosts. */
#include "proxy/route/secrets.h"

#include <ctype.h>

#include <gossamer/base/path.h>

#include "proxy/agents/read/api_paths.h"

/* ---- where credentials may go ---- */

static bool
is_first_target(const struct service *s, struct gs_slice authority)
{
    char host[HOST_BYTES_MAX + 1];
    uint16_t port;
    size_t len;

    if (s->kind != SERVICE_TARGETS || !head_split_authority(authority, host, &len, &port))
        return false;
    for (uint32_t i = 0; i < s->endpoint_count; i++) {
        const struct origin *o = s->endpoints[i].origin;

        if (!o->is_foreign && gs_slice_eq_nocase(o->host, gs_slice(host, len)))
            return true;
    }
    return false;
}

/* Do all rules of the table lead to the service `of`? If so, a host that has these rules but no
 * service of its own is just another name for `of`. */
static bool
is_alias(const struct route_table *t, const struct service *of)
{
    for (uint32_t r = 0; t && r < t->rule_count; r++) {
        if (GS_ANY(b, t->rules[r].backend_count, t->rules[r].backends[b].service != of->id))
            return false;
    }
    return t != NULL;
}

bool
secrets_may_move(const struct host_target *called, struct gs_slice authority,
                 const struct service *to)
{
    const struct service *from = called->service;

    if (from == to || (to->kind == SERVICE_MESH && (!from || !service_is_external(from))))
        return true;
    if (!from)
        return is_alias(called->routes, to) || is_first_target(to, authority);
    /* If the name and the namespace are equal, `to` is another port of the same service. */
    return (gs_slice_eq(from->name, to->name) && gs_slice_eq(from->ns, to->ns)) ||
           is_first_target(to, authority);
}

/* A mirror may not copy credentials that are meant for an outside service to a service of the mesh.
 * This is stricter than for a route, which may do so because it can lead to an egress gateway. */
bool
secrets_may_copy(const struct service *from, struct gs_slice authority, const struct service *to)
{
    return (from->kind == SERVICE_MESH || to->kind != SERVICE_MESH) &&
           secrets_may_move(&(struct host_target){ .service = from }, authority, to);
}

/* ---- what credentials look like ---- */

#define SHORT_WORD_BYTES 4
#define NAME_BYTES_MAX 128 /* a longer name is taken for a secret, because searching it is slow */
#define TOKEN_BYTES_MIN 20 /* a shorter value is no key; for example, "sk-SK" is a language */

/* Words end at anything but a letter, and in "camelCase". */
static bool
is_word_boundary(struct gs_slice name, size_t at)
{
    unsigned char before = at > 0 ? (unsigned char)name.ptr[at - 1] : 0;
    unsigned char after = at < name.len ? (unsigned char)name.ptr[at] : 0;

    return !isalpha(before) || !isalpha(after) || (islower(before) && isupper(after));
}

/* Returns true if the name suggests a credential. One of its words must be in the list, or end with
 * a long word of the list: "apiKey" and "authtoken" count, but "monkey" and "max_tokens" do not.
 * This test is narrower than the one by which logs mask values, because a false match here would
 * change the request. */
bool
secrets_has_secret_name(struct gs_slice name)
{
    static const char *const words[] = {
        "accesskey", "apikey",        "appkey",    "assertion", "auth",       "authentication",
        "authkey",   "authorization", "bearer",    "cookie",    "credential", "credentials",
        "csrf",      "hmac",          "jwt",       "key",       "oauth",      "otp",
        "pass",      "passphrase",    "passwd",    "password",  "privatekey", "pwd",
        "saml",      "secret",        "secretkey", "sessid",    "session",    "sessionid",
        "sig",       "signature",     "ticket",    "token",     "xsrf",
    };
    char lower[NAME_BYTES_MAX];

    /* These names contain a word of the list, but are not credentials. The id of an MCP session
     * must not be removed, because the target that gets the request may be the one that has set
     * it. */
    if (gs_slice_eq_nocase(name, GS_SLICE("sec-websocket-key")) ||
        gs_slice_eq_nocase(name, GS_SLICE("idempotency-key")) ||
        gs_slice_eq_nocase(name, GS_SLICE("mcp-session-id")))
        return false;
    if (name.len > NAME_BYTES_MAX)
        return true;
    for (size_t i = 0; i < name.len; i++)
        lower[i] = (char)tolower((unsigned char)name.ptr[i]);
    for (size_t i = 0; i < GS_COUNT(words) && name.len >= strlen("key"); i++) {
        size_t len = strlen(words[i]), at = 0;

        for (const char *found; (found = memmem(lower + at, name.len - at, words[i], len)); at++) {
            at = (size_t)(found - lower);
            if (is_word_boundary(name, at + len) &&
                (len > SHORT_WORD_BYTES || is_word_boundary(name, at)))
                return true;
        }
    }
    return false;
}

static bool
has_secret_value(struct gs_slice value)
{
    if (gs_slice_find(value, ' ') > 0 &&
        gs_slice_among_nocase(gs_slice_before(value, ' '),
                              "bearer basic digest negotiate nego2 ntlm kerberos"))
        return true;
    return value.len >= TOKEN_BYTES_MIN &&
           (gs_slice_starts(value, GS_SLICE("eyJ")) /* a JWT */ ||
            gs_slice_starts(value, GS_SLICE("sk-")) || gs_slice_starts(value, GS_SLICE("AIza")));
}

/* Does this query parameter hold a credential? Some servers also split parameters at ';', and
 * "code" is the key of an Azure function. `plain` is scratch space of rest.len bytes. */
static bool
is_secret_parameter(struct gs_slice rest, char *plain)
{
    struct gs_slice value, name;

    rest = path_decode(rest, PATH_OF_NAME, plain);
    while (gs_slice_cut(&rest, ';', &value)) {
        if (!gs_slice_cut(&value, '=', &name) || value.len == 0)
            continue;
        if (secrets_has_secret_name(name) || has_secret_value(value) ||
            gs_slice_eq_nocase(name, GS_SLICE("code")))
            return true;
    }
    return false;
}

/* Returns the path or URL without the parameters for which is_key() is true. Some providers take
 * their key as a query parameter. */
static struct gs_slice
without_keys(struct gs_slice rest, bool (*is_key)(struct gs_slice parameter, char *plain),
             struct gs_arena *a)
{
    char *out = gs_arena_bytes(a, rest.len), *end;
    struct gs_slice part = rest;
    char separator = '?';

    (void)gs_slice_cut(&rest, '?', &part);
    end = mempcpy(out, part.ptr, part.len);
    while (gs_slice_cut(&rest, '&', &part)) {
        if (is_key(part, end))
            continue;
        *end++ = separator;
        end = mempcpy(end, part.ptr, part.len);
        separator = '&';
    }
    return gs_slice(out, (size_t)(end - out));
}

static void
remove_from_path(struct head *h, bool (*is_key)(struct gs_slice parameter, char *plain),
                 struct gs_arena *a)
{
    h->path = without_keys(h->path, is_key, a);
    if (h->path.len == 0) /* the URL was like "http://host?key=a" */
        h->path = GS_SLICE("/");
}

/* Headers such as OpenAI-Project count as credentials too, because they select the
 * account that an API key is used with. */
bool
secrets_is_credential(struct gs_slice name)
{
    return gs_slice_ends_among_nocase(name, "authorization cookie api-key api_key apikey "
                                            "subscription-key -token -secret") ||
           secrets_is_provider_key(name) || api_has_word(API_ACCOUNT_HEADER, name);
}

bool
secrets_is_in_header(struct gs_slice name, struct gs_slice value)
{
    return secrets_is_credential(name) || has_secret_value(value);
}

void
secrets_remove(struct head *h, struct gs_arena *arena)
{
    struct field *kept = gs_arena_alloc(arena, (h->count + 1) * sizeof(*kept));
    size_t count = 0;

    GS_EACH(const struct field, f, h->fields, h->count) {
        /* OpenAI also accepts a key as one of the protocols of a WebSocket. */
        bool in_protocol = gs_slice_eq_nocase(f->name, GS_SLICE("sec-websocket-protocol")) &&
                           memmem(f->value.ptr, f->value.len, "api-key", 7);

        if (secrets_is_in_header(f->name, f->value) || secrets_has_secret_name(f->name) ||
            in_protocol)
            continue;
        kept[count] = *f;
        /* A URL, as in Referer, may have a key in its query. */
        if (gs_slice_starts_nocase(f->value, GS_SLICE("http")) ||
            gs_slice_starts_nocase(f->value, GS_SLICE("/")))
            kept[count].value = without_keys(f->value, is_secret_parameter, arena);
        count++;
    }
    h->fields = kept;
    h->count = count;
    remove_from_path(h, is_secret_parameter, arena);
}

bool
secrets_is_provider_key(struct gs_slice name)
{
    return api_has_word(API_KEY_HEADER, name);
}

static bool
is_key_parameter(struct gs_slice parameter, char *plain)
{
    return gs_slice_among(path_decode(gs_slice_before(parameter, '='), PATH_OF_NAME, plain),
                          "key api-key");
}

/* Removes the key from a list of WebSocket protocols. A browser cannot set headers on a WebSocket,
 * so OpenAI accepts the key as one of the protocols. */
static struct gs_slice
without_key_protocol(struct gs_slice rest, struct gs_arena *arena)
{
    char *out = gs_arena_bytes(arena, rest.len + 1), *end = out;
    struct gs_slice item;

    while (gs_slice_cut(&rest, ',', &item)) {
        if (gs_slice_contains(item, "api-key"))
            continue;
        end = mempcpy(end, item.ptr, item.len);
        *end++ = ',';
    }
    return gs_slice_trim(gs_slice(out, (size_t)(end - out) - (end > out)));
}

void
secrets_remove_provider_key(struct head *h, struct gs_arena *arena)
{
    struct field *kept = gs_arena_alloc(arena, (h->count + 1) * sizeof(*kept));
    size_t count = 0;

    for (size_t i = 0; i < h->count; i++) {
        struct field f = h->fields[i];
        bool is_protocols = gs_slice_eq_nocase(f.name, GS_SLICE("sec-websocket-protocol"));

        if (is_protocols)
            f.value = without_key_protocol(f.value, arena);
        if (is_protocols ? f.value.len > 0 : !secrets_is_provider_key(f.name))
            kept[count++] = f;
    }
    h->fields = kept;
    h->count = count;
    if (gs_slice_find(h->path, '?') >= 0)
        remove_from_path(h, is_key_parameter, arena);
}

static bool
is_trace(struct gs_slice method)
{
    return gs_slice_eq_nocase(method, GS_SLICE("TRACE")) ||
           gs_slice_eq_nocase(method, GS_SLICE("TRACK")); /* TRACK is Microsoft's name for TRACE */
}

/* Returns true for a TRACE request, whose response repeats its headers. "TRACE" in a header such as
 * X-HTTP-Method-Override counts too, because some frameworks take the method from there. */
bool
secrets_are_echoed(const struct head *h)
{
    for (size_t i = 0; i < h->count; i++) {
        struct gs_slice name = h->fields[i].name;

        for (size_t at = 0; is_trace(h->fields[i].value) && at + 6 <= name.len; at++) {
            if (gs_slice_eq_nocase(gs_slice(name.ptr + at, 6), GS_SLICE("method")))
                return true;
        }
    }
    return is_trace(h->method);
}
