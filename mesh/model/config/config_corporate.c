/* config_corporate.c - reads the variables https_proxy, http_proxy and no_proxy, which name a
 * corporate proxy for connections that leave the mesh. A value may hold a password, so no finding
 * repeats it. */
#include <gossamer/base/base64.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config_apply.h"

#define URL_BYTES_MAX 2048

static const char *
basic_authorization(struct gs_slice user, struct gs_arena *arena)
{
    char *out = gs_arena_bytes(arena, strlen("Basic ") + BASE64_TEXT(user.len));

    (void)base64_encode(user, BASE64_STANDARD, stpcpy(out, "Basic "));
    return out;
}

static bool
is_listener(const struct gs_addr *bound, const struct config_target *t)
{
    struct gs_addr addr;

    if (bound->port != t->port)
        return false;
    if (!gs_addr_parse_ip(&addr, gs_slice_str(t->host)))
        return strcmp(t->host, "localhost") == 0;
    addr.port = t->port;
    return gs_addr_eq(bound, &addr) || (gs_addr_is_any(bound) && gs_addr_is_loopback(&addr));
}

/* Is the proxy this node itself? Applications have http_proxy set to the node, and the node may
 * have been started with the same environment. */
static bool
is_this_node(const struct config *c, const struct config_target *t)
{
    return GS_ANY(i, c->services.count, is_listener(&c->services.items[i].outbound, t)) ||
           is_listener(&c->proxy.outbound, t);
}

static struct corporate_proxy
read_proxy(struct config *c, char *const *env, const char *lower, const char *upper,
           struct gs_problems *problems)
{
    const char *variable = config_env(env, lower) ? lower : upper, *url = config_env(env, variable);
    struct gs_slice rest = gs_slice_str(url), user = GS_SLICE_NONE;
    struct config_targets parsed;
    struct value_error error;
    ptrdiff_t at;

    if (!url)
        return (struct corporate_proxy){ NULL };
    if (gs_slice_starts(rest, GS_SLICE("http://")))
        rest = gs_slice_from(rest, strlen("http://"));
    if ((at = gs_slice_rfind(rest, '@')) >= 0) {
        user = config_url_decode(gs_slice_head(rest, (size_t)at), &c->arena);
        rest = gs_slice_from(rest, (size_t)at + 1);
    }
    rest = GS_ARENA_SLICE(&c->arena, "http://%.*s", GS_SLICE_FMT(rest));
    if (strlen(url) > URL_BYTES_MAX || (strstr(url, "://") && strncmp(url, "http://", 7) != 0) ||
        value_parse_list(&(struct value_type){ VALUE_TARGETS, NULL, 1, 1 }, &rest, 1, &c->arena,
                         &parsed, &error) != GS_E_OK) {
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_CONFIG_VALUE,
                   "environment variable %s is not used: expected "
                   "http://[USER:PASSWORD@]HOST[:PORT]",
                   variable);
        return (struct corporate_proxy){ NULL };
    }
    if (is_this_node(c, parsed.items))
        return (struct corporate_proxy){ NULL };
    return (struct corporate_proxy){ parsed.items->host, parsed.items->port,
                                     user.len > 0 ? basic_authorization(user, &c->arena) : NULL };
}

void
config_corporate_derive(struct config *c, char *const *env, struct gs_problems *problems)
{
    const char *exceptions = config_env(env, config_env(env, "no_proxy") ? "no_proxy" : "NO_PROXY");

    c->corporate = (struct corporate_proxies){
        .http = read_proxy(c, env, "http_proxy", "HTTP_PROXY", problems),
        .https = read_proxy(c, env, "https_proxy", "HTTPS_PROXY", problems),
        .exceptions = exceptions ? gs_arena_strdup(&c->arena, gs_slice_str(exceptions)) : NULL,
    };
}
