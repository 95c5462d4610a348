/* config_tracing.c - parses the values of `tracing`, and fills in missing ones from the OTEL_*
 * variables. These variables may be meant for another program, so one that cannot be used causes
 * only a warning. */
#include <math.h>
#include <stdlib.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config_apply.h"

#define TRACES_PATH "/v1/traces"
#define PAIRS_MAX 32
#define PAIRS_BYTES_MAX 8192

bool
config_collector(const char *url, struct gs_arena *arena, struct config_collector *out)
{
    const char *host = strstr(url, "://");
    struct config_targets targets;
    struct value_error error;
    struct gs_slice origin;

    if (!host)
        return false;
    host += 3;
    out->path = host + strcspn(host, "/");
    origin = gs_slice(url, (size_t)(out->path - url));
    out->authority = gs_arena_strdup(arena, gs_slice_from(origin, (size_t)(host - url)));
    for (const char *at = out->path; *at; at++) {
        if (*at <= ' ' || *at > '~')
            return false;
    }
    out->path =
        gs_arena_strdup(arena, gs_slice_str(strlen(out->path) > 1 ? out->path : TRACES_PATH));
    if (value_parse_list(&(struct value_type){ VALUE_TARGETS, NULL, 1, 1 }, &origin, 1, arena,
                         &targets, &error) != GS_E_OK)
        return false;
    out->server = targets.items[0];
    return !out->server.bytes && !out->server.query;
}

uint32_t
config_trace_share(const char *text)
{
    char *end;
    double share = strtod(text, &end);

    if (end != text && *end == '%')
        share /= 100, end++;
    return end != text && !*end && share >= 0 && share <= 1
               ? (uint32_t)ceil(share * TRACE_SHARE_ALL - 1e-6)
               : UINT32_MAX;
}

/* ---- the environment ---- */

static void
ignore(struct gs_problems *problems, const char *variable, const char *why)
{
    GS_PROBLEM(problems, GS_SEV_WARNING, CODE_CONFIG_VALUE,
               "environment variable %s is not used: %s", variable, why);
}

static bool
is(char *const *env, const char *variable, const char *value)
{
    return gs_slice_eq_nocase(gs_slice_str(config_env(env, variable)), gs_slice_str(value));
}

/* Chooses the variable that is specific to traces if it is set, and otherwise the general one. */
static const char *
variable_of(char *const *env, const char *specific, const char *general)
{
    return config_env(env, specific) ? specific : general;
}

struct gs_slice
config_url_decode(struct gs_slice s, struct gs_arena *arena)
{
    char *out = gs_arena_zalloc(arena, s.len + 1);
    size_t len = 0;

    for (size_t i = 0; i < s.len; i++) {
        bool is_escape = s.ptr[i] == '%' && i + 2 < s.len && gs_hex_value(s.ptr[i + 1]) >= 0 &&
                         gs_hex_value(s.ptr[i + 2]) >= 0;

        out[len] = is_escape ? (char)(gs_hex_value(s.ptr[i + 1]) * 16 + gs_hex_value(s.ptr[i + 2]))
                             : s.ptr[i];
        i += is_escape ? 2 : 0;
        if ((unsigned char)out[len++] < ' ')
            return GS_SLICE_NONE;
    }
    return gs_slice(out, len);
}

static struct config_pairs
read_pairs(struct config *c, char *const *env, const char *variable, struct gs_problems *problems)
{
    struct gs_slice rest = gs_slice_str(config_env(env, variable)), value, name = GS_SLICE("");
    struct config_pairs out = { gs_arena_alloc(&c->arena, PAIRS_MAX * sizeof(*out.items)), 0 };
    bool valid = rest.len <= PAIRS_BYTES_MAX;

    while (valid && rest.len > 0 && gs_slice_cut(&rest, ',', &value)) {
        struct label l;

        (void)gs_slice_cut(&value, '=', &name);
        l = (struct label){ config_url_decode(gs_slice_trim(name), &c->arena),
                            value.ptr ? config_url_decode(gs_slice_trim(value), &c->arena)
                                      : GS_SLICE_NONE };
        valid = l.name.len > 0 && !strpbrk(l.name.ptr, " :") && l.value.len > 0 &&
                out.count < PAIRS_MAX;
        if (valid)
            out.items[out.count++] = l;
    }
    if (!valid)
        ignore(problems, variable, "expected at most 32 items NAME=VALUE, separated by commas");
    return valid ? out : (struct config_pairs){ NULL };
}

/* The variable for traces has the whole URL, but the general one has only its base. */
static const char *
path_to_append(const char *variable, const char *url)
{
    if (strstr(variable, "TRACES"))
        return "";
    return url[strlen(url) - 1] == '/' ? &TRACES_PATH[1] : TRACES_PATH;
}

static const char *
endpoint_of(struct config *c, char *const *env, struct gs_problems *problems)
{
    const char *variable =
        variable_of(env, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT");
    const char *protocol =
        variable_of(env, "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL");
    const char *url = config_env(env, variable);
    struct config_collector parsed;

    if (!url || is(env, "OTEL_SDK_DISABLED", "true") || is(env, "OTEL_TRACES_EXPORTER", "none"))
        return NULL;
    if (is(env, protocol, "grpc"))
        ignore(problems, variable, "gossamer sends OTLP over HTTP, not gRPC; set tracing.endpoint");
    else if (strlen(url) > 1000 || !config_collector(url, &c->arena, &parsed))
        ignore(problems, variable, "expected http://HOST[:PORT][/PATH] or https://...");
    else
        return gs_arena_printf(&c->arena, "%s%s", url, path_to_append(variable, url));
    return NULL;
}

/* Converts OTEL_TRACES_SAMPLER to a value of tracing.sample. A sampler with the prefix parentbased_
 * is treated like the one without, because a node always follows the sampling decision of the
 * caller. */
static const char *
sample_of(struct config *c, char *const *env, struct gs_problems *problems)
{
    struct gs_slice sampler = gs_slice_str(config_env(env, "OTEL_TRACES_SAMPLER"));
    const char *ratio = config_env(env, "OTEL_TRACES_SAMPLER_ARG");

    if (gs_slice_ends(sampler, GS_SLICE("always_off")))
        return "0%";
    if (gs_slice_ends(sampler, GS_SLICE("always_on")))
        return "100%";
    if (gs_slice_ends(sampler, GS_SLICE("traceidratio")) &&
        (!ratio || config_trace_share(ratio) != UINT32_MAX))
        return gs_arena_strdup(&c->arena, gs_slice_str(ratio ? ratio : "100%"));
    if (sampler.len > 0)
        ignore(problems, "OTEL_TRACES_SAMPLER",
               "expected always_on, always_off, or traceidratio with an argument from 0 to 1");
    return c->tracing.sample;
}

/* A URL without its path. */
static struct gs_slice
origin_of(const char *url)
{
    const char *host = strstr(url, "://") ? strstr(url, "://") + 3 : url;

    return gs_slice(url, (size_t)(host - url) + strcspn(host, "/"));
}

void
config_tracing_derive(struct config *c, char *const *env, struct gs_problems *problems)
{
    const char *headers =
        variable_of(env, "OTEL_EXPORTER_OTLP_TRACES_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS");
    const char *named = config_env(
        env, variable_of(env, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"));

    if (!c->tracing.endpoint)
        c->tracing.endpoint = endpoint_of(c, env, problems);
    if (!c->tracing.endpoint)
        return;
    if (!config_is_given(c, schema_find("tracing.sample")))
        c->tracing.sample = sample_of(c, env, problems);
    if (!named || !named[0] || gs_slice_eq_nocase(origin_of(named), origin_of(c->tracing.endpoint)))
        c->tracing.headers = read_pairs(c, env, headers, problems);
    else if (config_env(env, headers))
        ignore(problems, headers, "it is meant for another collector than tracing.endpoint");
    c->tracing.resource = read_pairs(c, env, "OTEL_RESOURCE_ATTRIBUTES", problems);
}
