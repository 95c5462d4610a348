/* config_rules.c - makes the checks that involve several values of the configuration, after each
 * value has been parsed. For example, two listeners must not share a port, and a service must not
 * be defined twice. Start reading at config_rules_check(). */
#include <stdarg.h>
#include <stdio.h>

#include <gossamer/addresses.h>
#include <gossamer/base/file.h>
#include <gossamer/base/label.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config_apply.h"

struct rules {
    const struct config *c;
    struct gs_problems *problems;
};

/* Reports a finding about the value of `row` in `object`, at its place. */
GS_PRINTF(7, 8)
static void
report(const struct rules *r, enum gs_severity severity, const char *code, const void *object,
       const struct schema_row *row, const char *field, const char *fmt, ...)
{
    const struct config_origin *o = config_origin_of(object, row);
    const char *file = o->source == CONFIG_FILE ? r->c->file : o->name;
    char text[512];

    GS_FORMAT_ARGS(text, sizeof(text), fmt);
    gs_problems_add(r->problems, severity, code, file, o->line, o->column, field, "%s", text);
}

/* ---- addresses ---- */

/* Would binding both addresses fail? A wildcard collides with any address, as [::] includes
 * IPv4. */
static bool
collide(const struct gs_addr *a, const struct gs_addr *b)
{
    if (a->family == 0 || b->family == 0 || a->port != b->port || a->port == 0)
        return false; /* port 0 means any free port */
    return gs_addr_eq(a, b) || gs_addr_is_any(a) || gs_addr_is_any(b);
}

static const char *const listener_paths[] = {
    /* gossip.bind is used for both UDP and TCP. */
    "proxy.outbound",
    "proxy.inbound",
    "admin.listen",
    "gossip.bind",
};
/* The first two keys in listener_paths, proxy.outbound and proxy.inbound, belong to the proxy.
 * Their listeners are not opened if proxy.mode is off. */
#define PROXY_LISTENERS 2

static size_t
first_listener(const struct config *c)
{
    return c->proxy.mode == CONFIG_PROXY_OFF ? PROXY_LISTENERS : 0;
}

static void
check_listeners(const struct rules *r)
{
    for (size_t i = first_listener(r->c); i < GS_COUNT(listener_paths); i++) {
        const struct schema_row *one = schema_get(listener_paths[i]);
        const struct gs_addr *a = config_member_const(r->c, one);

        for (size_t k = first_listener(r->c); k < i; k++) {
            const struct schema_row *other = schema_get(listener_paths[k]);
            const struct schema_row *at = config_is_given(r->c, one) ? one : other;
            const struct gs_addr *b = config_member_const(r->c, other);

            if (collide(a, b))
                report(r, GS_SEV_ERROR, CODE_CONFIG_CLASH, r->c, at, at->path,
                       "%s already uses port %u (%s)", at == one ? other->path : one->path, a->port,
                       GS_ADDR_TEXT_OF(at == one ? b : a));
        }
    }
}

static bool
accepts(const struct gs_addr *listener, const struct gs_addr *to)
{
    return listener->port == to->port &&
           (gs_addr_eq(listener, to) || (gs_addr_is_any(listener) && gs_addr_is_loopback(to)));
}

/* Returns true if a connection to `to` would arrive at one of the node's own proxy.forward ports.
 * An instance or a target must not have such an address. The node would forward the connection to
 * itself forever, because plain TCP has no hop count that could stop the loop. */
static bool
is_forwarded(const struct config *c, const struct gs_addr *to)
{
    return GS_ANY(i, c->proxy.forward.count, accepts(&c->proxy.forward.items[i].listen, to));
}

/* The listener of this node that accepts connections to an address; NULL: none. */
static const char *
own_listener(const struct config *c, const struct gs_addr *to)
{
    for (size_t i = first_listener(c); i < GS_COUNT(listener_paths); i++) {
        if (accepts(config_member_const(c, schema_get(listener_paths[i])), to))
            return listener_paths[i];
    }
    return is_forwarded(c, to) ? "proxy.forward" : NULL;
}

static void
check_advertise(const struct rules *r, const char *key)
{
    const struct schema_row *row = schema_get(key);
    const struct gs_addr *address = config_member_const(r->c, row);

    if (address->family != 0 && gs_addr_is_any(address))
        report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, r->c, row, row->path,
               "other nodes cannot connect to this address: use an address of this machine");
}

static void
check_join(const struct rules *r)
{
    const struct schema_row *row = schema_get("gossip.join");
    const struct schema_row *bind = schema_get("gossip.bind");
    const struct schema_row *own =
        r->c->gossip.advertise.family ? schema_get("gossip.advertise") : bind;
    const struct gs_addr *self = config_member_const(r->c, own);

    for (size_t i = 0; i < r->c->gossip.join.count; i++) {
        const struct gs_addr *to = &r->c->gossip.join.items[i].address;

        if (r->c->gossip.join.items[i].name)
            continue;
        if (gs_addr_is_any(to)) {
            report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, r->c, row, row->path,
                   "no node can be reached at %s", GS_ADDR_TEXT_OF(to));
            return;
        }
        if (gs_addr_is_loopback(self) && !gs_addr_is_loopback(to)) {
            report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, r->c, own, own->path,
                   "the node at %s cannot reach this node at a loopback address",
                   GS_ADDR_TEXT_OF(to));
            gs_problem_hint(r->problems, "use an address that other machines can reach");
            return;
        }
    }
    if (r->c->gossip.join.count > 0 && r->c->gossip.bind.port == 0)
        report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, r->c, bind, bind->path,
               "a node of a mesh needs a fixed port, such as 4190");
}

/* ---- services ---- */

static void
check_health(const struct rules *r, const struct config_instance *in, const char *field)
{
    const struct schema_row *tcp = schema_get("services[].instances[].health.tcp");
    const struct schema_row *http = schema_get("services[].instances[].health.http");
    const struct schema_row *grpc = schema_get("services[].instances[].health.grpc");
    bool is_tcp = config_is_given(in, tcp), is_grpc = config_is_given(in, grpc);
    char at[CONFIG_FIELD_MAX + 16];

    (void)snprintf(at, sizeof(at), "%s.health.%s", field, is_tcp ? "tcp" : "grpc");
    if (is_tcp + is_grpc + config_is_given(in, http) > 1)
        report(r, GS_SEV_ERROR, CODE_CONFIG_EITHER, in, is_tcp ? tcp : grpc, at,
               "only one of http, grpc and tcp can be given");
    else if (in->health.grpc && strcmp(in->health.grpc, "false") == 0)
        report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, in, grpc, at,
               "must be true or the name of a gRPC service");
    else if (is_tcp && !in->health.tcp)
        report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, in, tcp, at,
               "must be true; to turn the check off, write enabled: false");
    (void)snprintf(at, sizeof(at), "%s.health.status", field);
    if (in->health.statuses && !config_is_given(in, http))
        report(r, GS_SEV_ERROR, CODE_CONFIG_EITHER, in,
               schema_get("services[].instances[].health.status"), at,
               "only an HTTP check has a status; add its path, such as http: /healthz, or --health "
               "/healthz in a command");
}

/* Refuses the settings of a health check that is turned off. Keys that have a default are allowed,
 * because `config show` always prints them, and its output would otherwise be refused. */
static void
check_health_off(const struct rules *r, const struct config_instance *in, const char *field)
{
    static const char *const keys[] = { "port", "http", "status", "grpc", "host", "tcp" };
    char path[64], at[CONFIG_FIELD_MAX + 32];

    for (size_t i = 0; i < GS_COUNT(keys); i++) {
        (void)snprintf(path, sizeof(path), "services[].instances[].health.%s", keys[i]);
        (void)snprintf(at, sizeof(at), "%s.health.%s", field, keys[i]);
        if (config_is_given(in, schema_get(path)))
            report(r, GS_SEV_ERROR, CODE_CONFIG_EITHER, in, schema_get(path), at,
                   "has no effect with enabled: false; remove one of the two");
    }
}

/* The node sees no requests in a TCP connection, so it can neither read their model nor count
 * them. */
static void
check_serving_of_tcp(const struct rules *r, const struct config_instance *in, const char *field)
{
    static const char *const keys[] = { "models", "slots" };
    char path[64], at[CONFIG_FIELD_MAX + 32];

    for (size_t i = 0; i < GS_COUNT(keys); i++) {
        (void)snprintf(path, sizeof(path), "services[].instances[].%s", keys[i]);
        (void)snprintf(at, sizeof(at), "%s.%s", field, keys[i]);
        if (config_is_given(in, schema_get(path)))
            report(r, GS_SEV_ERROR, CODE_CONFIG_EITHER, in, schema_get(path), at,
                   "has no effect with protocol: tcp; remove one of the two");
    }
}

static void
check_instance(const struct rules *r, const struct config_service *s, size_t n, const char *field)
{
    const struct schema_row *row = schema_get("services[].instances[].address");
    const struct config_instance *in = &s->instances.items[n];
    const char *listener;
    char at[CONFIG_FIELD_MAX + 16];

    if (in->health.enabled)
        check_health(r, in, field);
    else
        check_health_off(r, in, field);
    if (s->protocol == CONFIG_TCP)
        check_serving_of_tcp(r, in, field);
    (void)snprintf(at, sizeof(at), "%s.health.enabled", field);
    if (!in->health.enabled && s->when_unhealthy != CONFIG_AVOID)
        report(r, GS_SEV_ERROR, CODE_CONFIG_EITHER, in,
               schema_get("services[].instances[].health.enabled"), at,
               "when_unhealthy needs a health check; remove one of the two");
    if (in->at.address.port == 0)
        return;
    (void)snprintf(at, sizeof(at), "%s.address", field);
    if (!in->at.name && gs_addr_is_any(&in->at.address)) {
        report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, in, row, at, "not an address to connect to");
        gs_problem_hint(r->problems, "write 127.0.0.1:%u", in->at.address.port);
        return;
    }
    listener = in->at.name ? NULL : own_listener(r->c, &in->at.address);
    if (listener)
        report(r, GS_SEV_ERROR, CODE_CONFIG_CLASH, in, row, at,
               "this is %s of the node itself, not an application", listener);
    GS_EACH(const struct config_instance, other, s->instances.items, n) {
        if (gs_addr_eq(&other->at.address, &in->at.address) &&
            gs_slice_eq(gs_slice_str(other->at.name), gs_slice_str(in->at.name))) {
            report(r, GS_SEV_ERROR, CODE_CONFIG_DUPLICATE, in, row, at,
                   "the service already has an instance with this address, in line %u",
                   config_origin_of(other, row)->line);
            return;
        }
    }
}

static bool
same_service(const struct config_service *a, const struct config_service *b)
{
    bool have_names = a->name && b->name && a->ns && b->ns;

    return have_names && strcmp(a->name, b->name) == 0 && strcmp(a->ns, b->ns) == 0 &&
           a->port == b->port;
}

/* Returns the configuration key of a listener that collides with the address, or NULL. It checks
 * the node's own listeners, and services[i].outbound for each i below `services`. */
static const char *
colliding_key(const struct config *c, const struct gs_addr *a, size_t services,
              char out[static CONFIG_FIELD_MAX])
{
    for (size_t i = 0; i < GS_COUNT(listener_paths); i++) {
        if (collide(a, config_member_const(c, schema_get(listener_paths[i]))))
            return listener_paths[i];
    }
    for (size_t i = 0; i < services; i++) {
        if (!collide(a, &c->services.items[i].outbound))
            continue;
        (void)snprintf(out, CONFIG_FIELD_MAX, "services[%zu].outbound", i);
        return out;
    }
    return NULL;
}

static void
check_outbound(const struct rules *r, size_t n)
{
    const struct schema_row *row = schema_get("services[].outbound");
    const struct config_service *s = &r->c->services.items[n];
    char field[CONFIG_FIELD_MAX + 16], other[CONFIG_FIELD_MAX];
    const char *taken = colliding_key(r->c, &s->outbound, n, other);

    (void)snprintf(field, sizeof(field), "services[%zu].outbound", n);
    if (taken)
        report(r, GS_SEV_ERROR, CODE_CONFIG_CLASH, s, row, field, "%s already uses port %u", taken,
               s->outbound.port);
}

static bool
is_unit_or_cgroup(const char *name)
{
    const char *dot = strrchr(name, '.');

    if (name[0] == '/')
        return name[strlen(name) - 1] != '/' && !strstr(name, "//");
    return !strchr(name, '/') && dot &&
           gs_slice_among(gs_slice_str(dot + 1), "service scope slice");
}

static void
check_cgroup(const struct rules *r, size_t n, const char *path)
{
    const struct config_service *s = &r->c->services.items[n];
    const char *name = *(const char *const *)config_member_const(s, schema_get(path));
    char field[CONFIG_FIELD_MAX];

    if (!name || is_unit_or_cgroup(name))
        return;
    (void)snprintf(field, sizeof(field), "services[%zu]%s", n, strchr(path, '.'));
    report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, s, schema_get(path), field,
           "\"%s\" is not a systemd unit or a cgroup path", name);
    gs_problem_hint(r->problems,
                    "write NAME.service, NAME.scope, NAME.slice, or a path as in /proc/PID/cgroup");
}

static void
check_services(const struct rules *r)
{
    const struct schema_row *row = schema_get("services[].name");
    const struct config_services *all = &r->c->services;

    for (size_t i = 0; i < all->count; i++) {
        const struct config_service *s = &all->items[i];
        char field[CONFIG_FIELD_MAX];

        for (size_t k = 0; k < i; k++) {
            if (!same_service(s, &all->items[k]))
                continue;
            (void)snprintf(field, sizeof(field), "services[%zu]", i);
            report(r, GS_SEV_ERROR, CODE_CONFIG_DUPLICATE, s, row, field,
                   "service %s.%s:%u is already defined in line %u", s->name, s->ns, s->port,
                   config_origin_of(&all->items[k], row)->line);
            break;
        }
        check_outbound(r, i);
        check_cgroup(r, i, "services[].identity.cgroup");
        check_cgroup(r, i, "services[].listener_cgroup");
        for (size_t n = 0; n < s->instances.count; n++) {
            (void)snprintf(field, sizeof(field), "services[%zu].instances[%zu]", i, n);
            check_instance(r, s, n, field);
        }
    }
}

static struct config_service
name_of(const struct config_external *e)
{
    return (struct config_service){ .name = e->name, .ns = e->ns, .port = e->port };
}

/* A target counts as a service of the mesh only if its host has the form NAME or
 * NAME.NAMESPACE.mesh. If NAME.NAMESPACE counted too, a tenant could add a service "api" to a
 * namespace "example", and receive the API key that is meant for http://api.example. */
struct gs_slice
config_target_service(const struct config_external *e, const struct config_target *t,
                      struct gs_slice *ns)
{
    struct gs_slice host = gs_slice_str(t->host), name = gs_slice_before(host, '.');

    *ns = gs_slice_str(e->ns);
    if (!e->name || !e->ns || t->tls || t->bytes || gs_slice_find(host, ':') >= 0)
        return GS_SLICE_NONE;
    /* The host has no dot, so it names a service of the mesh. The exceptions are "localhost" and
     * the name of the external service e itself. Those mean the host of that name outside the
     * mesh. */
    if (name.len == host.len)
        return gs_slice_among(name, "localhost") || strcmp(t->host, e->name) == 0 ? GS_SLICE_NONE
                                                                                  : name;
    *ns = gs_slice_before(gs_slice_from(host, name.len + 1), '.');
    return gs_slice_eq(gs_slice_from(host, name.len + 1 + ns->len), GS_SLICE(".mesh"))
               ? name
               : GS_SLICE_NONE;
}

/* Returns why the target does not suit its service, or NULL if it does. */
static const char *
target_problem(const struct config *c, const struct config_external *e,
               const struct config_target *t)
{
    const char *ip = strcmp(t->host, "localhost") == 0 ? "127.0.0.1" : t->host;
    struct gs_slice ns, name = config_target_service(e, t, &ns);
    struct gs_addr addr = { 0 };

    if (e->name && name.len == 0 && gs_slice_ends(gs_slice_str(t->host), GS_SLICE(".mesh")))
        return "a service of the mesh is written as http://NAME or http://NAME.NAMESPACE.mesh";
    if (e->protocol == CONFIG_TCP && !t->bytes)
        return "a target of a TCP service is written as tcp://HOST:PORT or tls://HOST:PORT";
    if (e->protocol != CONFIG_TCP && t->bytes)
        return "tcp:// and tls:// need protocol: tcp";
    if (t->bytes && t->headers_file)
        return "a TCP connection has no headers: remove headers_file";
    if (t->bytes && t->models.len + t->serves.len > 0)
        return "a TCP connection has no model names: remove models and serves";
    for (size_t i = 0; name.len > 0 && i < c->external.count; i++) {
        if (gs_slice_eq(name, gs_slice_str(c->external.items[i].name)) &&
            gs_slice_eq(ns, gs_slice_str(c->external.items[i].ns)))
            return "this is an external service, not a server: list its targets here instead";
    }
    if (e->first_token_ms > 0 && (t->bytes || e->protocol == CONFIG_GRPC))
        return "first_token applies only to model calls over HTTP: remove it";
    if (e->first_token_ms > 0 && e->targets.count == 1)
        return "first_token needs a second target";
    for (const struct config_target *other = e->targets.items; t->name && other < t; other++) {
        if (other->name && strcmp(other->name, t->name) == 0)
            return "another target of this service has the same name";
    }
    (void)gs_addr_parse_ip(&addr, gs_slice_str(ip));
    addr.port = t->port;
    return is_forwarded(c, &addr) ? "this is proxy.forward of the node itself, not a server" : NULL;
}

/* Returns true if this external service would break programs that call the provider directly with
 * https://. That happens if an HTTP service is named after the provider's host, because the node
 * then refuses a CONNECT to port 443 of that host. */
static bool
breaks_tls(const struct config_external *e)
{
    if (e->protocol == CONFIG_TCP || !e->name || !strchr(e->name, '.'))
        return false;
    GS_VEC_EACH(const struct config_target, t, &e->targets) {
        if (t->tls && (strcmp(t->host, e->name) == 0 || e->port == 443))
            return true;
    }
    return false;
}

/* Returns why the service cannot be shared, or NULL if it can. */
static const char *
sharing_problem(const struct config *c, const struct config_external *e)
{
    if (e->protocol == CONFIG_TCP || e->protocol == CONFIG_AUTO)
        return "a shared service needs the protocol http, http2 or grpc, because its holder must "
               "read each request";
    if (c->proxy.mode == CONFIG_PROXY_OFF)
        return "a node without a proxy (proxy.mode: off) cannot share a service";
    return NULL;
}

static void
check_external(const struct rules *r, size_t n)
{
    const struct config_external *e = &r->c->external.items[n];
    struct config_service name = name_of(e), other;
    char field[CONFIG_FIELD_MAX];
    GS_ARENA_LOCAL(arena, 256);
    bool taken = false;

    (void)snprintf(field, sizeof(field), "external[%zu]", n);
    for (size_t i = 0; i < n + r->c->services.count && !taken; i++) {
        other = i < n ? name_of(&r->c->external.items[i]) : r->c->services.items[i - n];
        taken = same_service(&name, &other);
    }
    if (taken)
        report(r, GS_SEV_ERROR, CODE_CONFIG_DUPLICATE, e, schema_get("external[].name"), field,
               "service %s.%s:%u is already defined", e->name, e->ns, e->port);
    if (breaks_tls(e))
        report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, e, schema_get("external[].name"), field,
               "programs that call https://%s through this node would fail, because it cannot "
               "read their TLS; use a name such as llm on port 80, and make http://llm their "
               "base URL",
               e->name);
    if (e->is_shared && sharing_problem(r->c, e))
        report(r, GS_SEV_ERROR, CODE_CONFIG_EITHER, e, schema_get("external[].shared"),
               gs_arena_printf(&arena, "%s.shared", field), "%s", sharing_problem(r->c, e));
    if (e->ca_file && !gs_file_exists(e->ca_file))
        report(r, GS_SEV_ERROR, CODE_CONFIG_FILE, e, schema_get("external[].ca_file"), field,
               "%s does not exist", e->ca_file);
    for (size_t i = 0; i < e->targets.count; i++) {
        const char *problem = target_problem(r->c, e, &e->targets.items[i]);

        (void)snprintf(field, sizeof(field), "external[%zu].targets[%zu]", n, i);
        if (problem)
            report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, e, schema_get("external[].targets"), field,
                   "%s", problem);
    }
}

/* ---- forwarded ports ---- */

static bool
is_service_and_port(struct gs_slice text)
{
    struct gs_slice host, label;
    uint64_t port;

    if (!gs_slice_cut(&text, ':', &host) || !gs_slice_to_u64(text, &port))
        return false;
    if (port < 1 || port > UINT16_MAX || host.len == 0 || host.len > 253)
        return false;
    while (gs_slice_cut(&host, '.', &label)) {
        if (!name_is_label(label))
            return false;
    }
    return true;
}

static void
check_forward(const struct rules *r, size_t n)
{
    const struct schema_row *listen = schema_get("proxy.forward[].listen");
    const struct config_forward *f = &r->c->proxy.forward.items[n];
    char field[CONFIG_FIELD_MAX], other[CONFIG_FIELD_MAX];
    const char *taken = colliding_key(r->c, &f->listen, r->c->services.count, other);

    for (size_t i = 0; i < n && !taken; i++) {
        (void)snprintf(other, sizeof(other), "proxy.forward[%zu].listen", i);
        taken = collide(&f->listen, &r->c->proxy.forward.items[i].listen) ? other : NULL;
    }
    (void)snprintf(field, sizeof(field), "proxy.forward[%zu].listen", n);
    if (taken)
        report(r, GS_SEV_ERROR, CODE_CONFIG_CLASH, f, listen, field, "%s already uses port %u",
               taken, f->listen.port);
    if (f->listen.family != 0 && !gs_addr_is_loopback(&f->listen) && !f->remote) {
        report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, f, listen, field,
               "other hosts could reach the service through this address");
        gs_problem_hint(r->problems, "write 127.0.0.1:%u; or add remote: true if they should",
                        f->listen.port);
    }
    (void)snprintf(field, sizeof(field), "proxy.forward[%zu].to", n);
    if (f->to && !is_service_and_port(gs_slice_str(f->to))) {
        report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, f, schema_get("proxy.forward[].to"), field,
               "\"%s\" is not a service with its port", f->to);
        gs_problem_hint(r->problems, "write NAME:PORT or NAME.NAMESPACE:PORT, such as db:5432");
    }
}

/* ---- the node ---- */

static void
check_proxy(const struct rules *r)
{
    bool has_services = r->c->services.count > 0;
    const struct schema_row *row = schema_get(has_services ? "services" : "proxy.forward");

    if (r->c->proxy.mode == CONFIG_PROXY_ON || (!has_services && r->c->proxy.forward.count == 0))
        return;
    report(r, GS_SEV_ERROR, CODE_CONFIG_EITHER, r->c, row, row->path,
           "a node without a proxy (proxy.mode: off) cannot have %s",
           has_services ? "services" : "forwarded ports");
    gs_problem_hint(r->problems, "remove them, or write proxy: { mode: on }");
}

/* Refuses a capture.range in which real hosts may be. The capture process would refuse it too, so
 * that a compromised node cannot divert traffic to real addresses. */
static void
check_capture(const struct rules *r)
{
    const struct config_range *range = &r->c->capture.range;

    if (range->bits == 0 || addresses_allow_range(&range->base, range->bits))
        return;
    report(r, GS_SEV_ERROR, CODE_CONFIG_VALUE, r->c, schema_get("capture.range"), "capture.range",
           "real hosts may have these addresses");
    gs_problem_hint(r->problems, "use a part of 240.0.0.0 to 254.255.255.255, or of 198.18.0.0/15");
}

/* Reports settings that have no value, because their default could not be derived on this
 * machine. */
static void
check_machine_defaults(const struct rules *r)
{
    static const char *const paths[] = { "node", "state_dir", "admin.socket" };

    for (size_t i = 0; i < GS_COUNT(paths); i++) {
        const struct schema_row *row = schema_get(paths[i]);
        char env[SCHEMA_PATH_MAX + 16];

        if (value_present(&row->value, config_member_const(r->c, row)))
            continue;
        report(r, GS_SEV_ERROR, CODE_CONFIG_MISSING, r->c, row, row->path,
               "must be set, because this machine has no default for it");
        gs_problem_hint(r->problems, "set it in the file, or %s", schema_env_name(row, env));
    }
}

const char *
config_identity_name(enum config_identity mode)
{
    static const char *const names[] = { "off", "mesh", "files", "spiffe" };

    return names[mode];
}

/* Checks a key that applies to only one identity.mode. Setting it in another mode is an error,
 * because the key would be ignored, and the operator would rely on certificates that are not
 * used. */
static void
check_identity_key(const struct rules *r, const char *path, const char *value,
                   enum config_identity mode)
{
    bool applies = r->c->identity.mode == mode;

    if (value && !applies)
        report(r, GS_SEV_ERROR, CODE_CONFIG_MISSING, r->c, schema_get(path), path,
               "needs identity.mode: %s", config_identity_name(mode));
    else if (!value && applies && mode == CONFIG_IDENTITY_FILES)
        report(r, GS_SEV_ERROR, CODE_CONFIG_MISSING, r->c, schema_get("identity.mode"), path,
               "must be set, because identity.mode is files");
}

static void
check_identity(const struct rules *r)
{
    const struct schema_row *row = schema_get("identity.mode");

    check_identity_key(r, "identity.certificate", r->c->identity.certificate,
                       CONFIG_IDENTITY_FILES);
    check_identity_key(r, "identity.key", r->c->identity.key, CONFIG_IDENTITY_FILES);
    check_identity_key(r, "identity.bundle", r->c->identity.bundle, CONFIG_IDENTITY_FILES);
    check_identity_key(r, "identity.socket", r->c->identity.socket, CONFIG_IDENTITY_SPIFFE);
    check_identity_key(r, "identity.admin_socket", r->c->identity.admin_socket,
                       CONFIG_IDENTITY_SPIFFE);
    if (r->c->identity.mode != CONFIG_IDENTITY_OFF)
        return;
    if (r->c->proxy.mode == CONFIG_PROXY_OFF)
        report(r, GS_SEV_NOTE, CODE_CONFIG_NO_IDENTITY, r->c, row, row->path,
               "identity is off: anyone with the gossip key can act as any node, and change "
               "policy");
    else
        report(r, GS_SEV_NOTE, CODE_CONFIG_NO_IDENTITY, r->c, row, row->path,
               "identity is off: requests between nodes are neither authenticated nor "
               "encrypted. Whoever can reach %s can call every service of the mesh. Whoever can "
               "reach %s can call the services of this node, and read its view of the mesh",
               GS_ADDR_TEXT_OF(&r->c->proxy.outbound), GS_ADDR_TEXT_OF(&r->c->proxy.inbound));
}

bool
config_has_proxy_port(const struct config *c)
{
    return !c->kubernetes.enabled || config_is_given(c, schema_get("proxy.outbound"));
}

bool
config_api_server(const struct config *c, struct gs_arena *arena, struct config_target *out)
{
    struct gs_slice url = gs_slice_str(c->kubernetes.api);
    struct config_targets targets;
    struct value_error error;

    if (value_parse_list(&(struct value_type){ VALUE_TARGETS, NULL, 1, 1 }, &url, 1, arena,
                         &targets, &error) != GS_E_OK)
        return false;
    if (targets.items[0].path || targets.items[0].query)
        return false;
    *out = targets.items[0];
    return !out->bytes;
}

static void
refuse_key(const struct rules *r, const char *code, const char *path, const char *message)
{
    report(r, GS_SEV_ERROR, code, r->c, schema_get(path), path, "%s", message);
}

static void
check_kubernetes(const struct rules *r)
{
    const struct config *c = r->c;
    struct config_target server;
    GS_ARENA_LOCAL(arena, 512);

    if (!c->kubernetes.enabled && c->kubernetes.api_policy_only)
        refuse_key(r, CODE_CONFIG_MISSING, "kubernetes.api_policy_only",
                   "needs kubernetes.enabled");
    if (!c->kubernetes.enabled && c->identity.admin_socket)
        refuse_key(r, CODE_CONFIG_MISSING, "identity.admin_socket", "needs kubernetes.enabled");
    if (!c->kubernetes.enabled)
        return;
    if (!c->kubernetes.api)
        refuse_key(r, CODE_CONFIG_MISSING, "kubernetes.enabled",
                   "needs kubernetes.api, because $KUBERNETES_SERVICE_HOST is not set");
    else if (!config_api_server(c, &arena, &server))
        refuse_key(r, CODE_CONFIG_VALUE, "kubernetes.api", "expected https://HOST[:PORT]");
    if (c->kubernetes.key_secret && c->gossip.key_file)
        refuse_key(r, CODE_CONFIG_EITHER, "kubernetes.key_secret",
                   "cannot be used together with gossip.key_file");
    if (c->identity.mode == CONFIG_IDENTITY_SPIFFE && !c->identity.admin_socket)
        refuse_key(r, CODE_CONFIG_MISSING, "identity.mode",
                   "spiffe needs identity.admin_socket on Kubernetes, because the Workload API "
                   "issues no certificates for pods. The chart's value spire.enabled sets both");
    if (c->proxy.mode == CONFIG_PROXY_OFF)
        refuse_key(r, CODE_CONFIG_EITHER, "proxy.mode", "must be on with kubernetes.enabled");
}

static void
check_tracing(const struct rules *r)
{
    struct config_collector collector;
    GS_ARENA_LOCAL(arena, 512);

    if (r->c->tracing.endpoint && !config_collector(r->c->tracing.endpoint, &arena, &collector))
        refuse_key(r, CODE_CONFIG_VALUE, "tracing.endpoint",
                   "expected http://HOST[:PORT][/PATH] or https://...");
    if (config_trace_share(r->c->tracing.sample) == UINT32_MAX)
        refuse_key(r, CODE_CONFIG_VALUE, "tracing.sample", "expected 0% to 100%, or 0 to 1");
}

void
config_rules_check(const struct config *c, struct gs_problems *problems)
{
    struct rules r = { c, problems };

    check_machine_defaults(&r);
    check_listeners(&r);
    check_advertise(&r, "gossip.advertise");
    check_advertise(&r, "proxy.advertise");
    check_join(&r);
    check_proxy(&r);
    check_capture(&r);
    check_services(&r);
    for (size_t i = 0; i < c->external.count; i++)
        check_external(&r, i);
    for (size_t i = 0; i < c->proxy.forward.count; i++)
        check_forward(&r, i);
    check_identity(&r);
    check_kubernetes(&r);
    check_tracing(&r);
}

void
config_rules_check_services(const struct config *c, struct gs_problems *problems)
{
    struct rules r = { c, problems };
    char field[CONFIG_FIELD_MAX];

    check_services(&r);
    for (size_t i = 0; i < c->services.count; i++) {
        const struct config_service *s = &c->services.items[i];
        const char *problem = NULL;

        if (c->proxy.mode == CONFIG_PROXY_OFF)
            problem = "a node without a proxy (proxy.mode: off) cannot have services";
        else if (s->outbound.family != 0)
            problem = "only a service in the node's configuration file can have outbound";
        for (size_t k = 0; k < c->external.count; k++) {
            struct config_service other = name_of(&c->external.items[k]);

            if (same_service(s, &other))
                problem = "the node's configuration file defines this service as external";
        }
        (void)snprintf(field, sizeof(field), "services[%zu]", i);
        if (problem)
            report(&r, GS_SEV_ERROR, CODE_CONFIG_EITHER, s, schema_get("services[].name"), field,
                   "%s", problem);
    }
}

/* ---- limited nodes ---- */

static void
check_invited(const struct rules *r, size_t index, const char *name, const char *key)
{
    const struct config_service *s = &r->c->services.items[index];
    const struct terms *t = &r->c->invite;
    char path[SCHEMA_PATH_MAX], field[SCHEMA_PATH_MAX], nodes[32] = "";

    if (!name || terms_list(t, gs_slice_str(s->ns), gs_slice_str(name)))
        return;
    if (t->nodes > 1)
        (void)snprintf(nodes, sizeof(nodes), "--nodes %u ", (unsigned)t->nodes);
    (void)snprintf(path, sizeof(path), "services[].%s", key);
    (void)snprintf(field, sizeof(field), "services[%zu].%s", index, key);
    report(r, GS_SEV_ERROR, CODE_CONFIG_KEYS, s, schema_get(path), field,
           "the invite of this node does not name %s/%s", s->ns, name);
    gs_problem_hint(r->problems, "on a full node, run: gossamer invite %.*s %s--runs %.*s%s%s/%s",
                    GS_SLICE_FMT(t->name), nodes, GS_SLICE_FMT(t->services),
                    t->services.len > 0 ? "," : "", s->ns, name);
}

static void
check_not_shared(const struct rules *r, size_t index)
{
    const struct config_external *e = &r->c->external.items[index];
    char field[CONFIG_FIELD_MAX];

    if (!e->is_shared)
        return;
    (void)snprintf(field, sizeof(field), "external[%zu].shared", index);
    report(r, GS_SEV_ERROR, CODE_CONFIG_KEYS, e, schema_get("external[].shared"), field,
           "a limited node cannot share a service, because it would see the calls of others");
    gs_problem_hint(r->problems, "share %s from a full node", e->name);
}

static void
refuse_for_limited(const struct rules *r, const char *path, const char *text, const char *hint)
{
    report(r, GS_SEV_ERROR, CODE_CONFIG_KEYS, r->c, schema_get(path), path, "%s", text);
    gs_problem_hint(r->problems, "%s", hint);
}

gs_err
config_set_invite(struct config *c, const struct terms *t, const struct gs_id *id,
                  struct gs_problems *problems)
{
    const struct rules r = { c, problems };
    size_t errors_before = problems->errors;
    struct site_place invited = site_place_of(t->site, 0);
    char name[TERMS_NODE_TEXT];

    c->invite = terms_moved(t, gs_arena_strdup(&c->arena, t->text));
    if (config_is_given(c, schema_get("node")) &&
        (t->nodes > 1 || !gs_slice_eq(t->name, gs_slice_str(c->node))))
        refuse_for_limited(&r, "node", "the invite sets the name of a limited node",
                           "remove this setting");
    else if (id)
        c->node = gs_arena_strdup(&c->arena, gs_slice_str(terms_node_name(t, id, name)));
    if (config_is_given(c, schema_get("site")) && strcmp(c->site, invited.site) != 0)
        refuse_for_limited(&r, "site", "the invite sets the site of a limited node",
                           "remove this setting, or make the invite on a node of that site");
    c->site = gs_arena_strdup(&c->arena, gs_slice_str(invited.site));
    if (c->identity.mode == CONFIG_IDENTITY_OFF)
        refuse_for_limited(&r, "identity.mode", "a limited node needs mutual TLS",
                           "remove this setting");
    if (c->identity.rotate_every_ms != 0)
        refuse_for_limited(&r, "identity.rotate_every", "a limited node cannot rotate the mesh key",
                           "set it on the full nodes");
    if (c->kubernetes.enabled)
        refuse_for_limited(&r, "kubernetes.enabled", "the Nodes of a cluster are full nodes",
                           "use the mesh key instead of an invite");
    for (size_t i = 0; i < c->services.count; i++) {
        check_invited(&r, i, c->services.items[i].name, "name");
        check_invited(&r, i, c->services.items[i].identity.service_account,
                      "identity.service_account");
    }
    for (size_t i = 0; i < c->external.count; i++)
        check_not_shared(&r, i);
    return problems->errors > errors_before ? GS_E_INVALID : GS_E_OK;
}
