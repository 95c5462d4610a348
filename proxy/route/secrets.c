/* secrets.c - see secrets.h. */
#include "proxy/route/secrets.h"

#include <gossamer/base/vec.h>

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

/* A host without a service is another name for the only destination of its rules. */
static bool
is_alias(const struct route_table *t, const struct service *of)
{
    for (uint32_t r = 0; t && r < t->rule_count; r++) {
        for (uint32_t b = 0; b < t->rules[r].backend_count; b++) {
            if (t->rules[r].backends[b].service != of->id)
                return false;
        }
    }
    return t != NULL;
}

bool
secrets_may_move(const struct host_target *called, struct gs_slice authority,
                 const struct service *to)
{
    const struct service *from = called->service;

    if (from == to || (to->kind == SERVICE_MESH && (!from || from->kind != SERVICE_TARGETS)))
        return true;
    if (!from)
        return is_alias(called->routes, to) || is_first_target(to, authority);
    return (gs_slice_eq(from->name, to->name) && gs_slice_eq(from->ns, to->ns)) || /* a port */
           is_first_target(to, authority);
}

/* A route from outside into the mesh may lead to an egress gateway. A mirror does not. */
bool
secrets_may_copy(const struct service *from, struct gs_slice authority, const struct service *to)
{
    return (from->kind == SERVICE_MESH || to->kind != SERVICE_MESH) &&
           secrets_may_move(&(struct host_target){ .service = from }, authority, to);
}

bool
secrets_are_added(const struct service *s)
{
    for (uint32_t i = 0; s->kind == SERVICE_TARGETS && i < s->endpoint_count; i++) {
        if (s->endpoints[i].origin->header_count > 0)
            return true;
    }
    return false;
}

/* ---- what they look like ---- */

/* Some providers take their key as a query parameter. */
static struct gs_slice
without_keys(struct gs_slice rest, struct gs_arena *a)
{
    static const char *const keys[] = { "key=",   "api_key=",      "api-key=",         "apikey=",
                                        "token=", "access_token=", "subscription-key=" };
    char *out = gs_arena_bytes(a, rest.len), *end;
    struct gs_slice part = rest;
    char separator = '?';

    (void)gs_slice_cut(&rest, '?', &part);
    end = mempcpy(out, part.ptr, part.len);
    while (gs_slice_cut(&rest, '&', &part)) {
        bool is_key = false;

        for (size_t i = 0; i < GS_COUNT(keys); i++) {
            struct gs_slice key = gs_slice_str(keys[i]);

            if (part.len >= key.len && gs_slice_eq_nocase(gs_slice_head(part, key.len), key))
                is_key = true;
        }
        if (is_key)
            continue;
        *end++ = separator;
        end = mempcpy(end, part.ptr, part.len);
        separator = '&';
    }
    return gs_slice(out, (size_t)(end - out));
}

/* OpenAI's headers select the account that a key is used for. */
bool
secrets_is_credential(struct gs_slice name)
{
    static const char *const endings[] = { "authorization", "cookie",  "api-key",
                                           "api_key",       "apikey",  "subscription-key",
                                           "-token",        "-secret", "openai-organization",
                                           "openai-project" };

    for (size_t i = 0; i < GS_COUNT(endings); i++) {
        struct gs_slice end = gs_slice_str(endings[i]);

        if (name.len >= end.len && gs_slice_eq_nocase(gs_slice_from(name, name.len - end.len), end))
            return true;
    }
    return false;
}

void
secrets_remove(struct head *h, struct gs_arena *arena)
{
    struct field *kept = gs_arena_alloc(arena, (h->count + 1) * sizeof(*kept));
    size_t count = 0;

    for (size_t i = 0; i < h->count; i++) {
        const struct field *f = &h->fields[i];
        bool in_protocol = gs_slice_eq_nocase(f->name, GS_SLICE("sec-websocket-protocol")) &&
                           memmem(f->value.ptr, f->value.len, "api-key", 7); /* as for OpenAI */

        if (!secrets_is_credential(f->name) && !in_protocol)
            kept[count++] = *f;
    }
    h->fields = kept;
    h->count = count;
    h->path = without_keys(h->path, arena);
}

static bool
is_trace(struct gs_slice method)
{
    return gs_slice_eq_nocase(method, GS_SLICE("TRACE")) ||
           gs_slice_eq_nocase(method, GS_SLICE("TRACK")); /* Microsoft's name for it */
}

/* Some frameworks take the method from a header such as X-HTTP-Method-Override. */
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
