/* rules.c - compiles the rules of a VirtualService into a route table: their matches, destinations,
 * timeouts and retries. actions.c compiles the rest of a rule. The object has been validated, so
 * its regexes and other texts are asserted to parse. */
#include "mesh/model/compile/build.h"

#include "mesh/model/records/retry_on.h"

struct gs_slice
build_lower(struct gs_arena *a, struct gs_slice s)
{
    char *out = gs_arena_bytes(a, s.len + 1);

    out[s.len] = '\0';
    return gs_slice_lower(s, out);
}

struct text_match
build_text_match(struct gs_arena *a, const struct vs_text_match *from)
{
    struct gs_slice text;
    struct text_match m = { .kind = resolve_text(from, &text) };

    m.text = gs_arena_copy(a, text);
    if (m.kind == MATCH_REGEX) {
        GS_ASSERT(gs_regex_compile(m.text, a, &m.regex, NULL) == GS_E_OK); /* it was validated */
    }
    return m;
}

static const struct label *
build_labels(struct gs_arena *a, const struct policy_pair *from, size_t count)
{
    struct label *out = gs_arena_alloc(a, count * sizeof(*out));

    for (size_t i = 0; i < count; i++)
        out[i] = (struct label){ gs_arena_copy(a, from[i].name), gs_arena_copy(a, from[i].value) };
    return out;
}

static void
build_connection_match(struct gs_arena *a, const struct vs_match *from, struct route_match *out)
{
    struct gs_slice *hosts = gs_arena_alloc(a, from->sni_hosts.count * sizeof(*hosts));
    struct route_subnet *subnets = gs_arena_alloc(a, from->subnets.count * sizeof(*subnets));

    for (size_t i = 0; i < from->sni_hosts.count; i++)
        hosts[out->sni_host_count++] = gs_arena_copy(a, from->sni_hosts.items[i].text);
    for (size_t i = 0; i < from->subnets.count; i++) /* they were validated */
        GS_ASSERT(
            gs_addr_parse_range(&subnets[i].addr, &subnets[i].bits, from->subnets.items[i].text));
    out->sni_hosts = hosts;
    out->subnets = subnets;
    out->subnet_count = (uint32_t)from->subnets.count;
}

struct route_match
build_match(struct gs_arena *a, uint16_t port, const struct vs_match *from)
{
    struct condition conditions[CONDITIONS_MAX];
    size_t count = resolve_conditions(from, conditions);
    struct field_match *fields = count > 0 ? gs_arena_zalloc(a, count * sizeof(*fields)) : NULL;
    struct route_match out;

    for (size_t i = 0; i < count; i++) {
        fields[i].name = conditions[i].query
                             ? GS_ARENA_SLICE(a, "?%.*s", GS_SLICE_FMT(conditions[i].name))
                             : build_lower(a, conditions[i].name);
        fields[i].value = build_text_match(a, conditions[i].value);
        fields[i].without = conditions[i].without;
    }
    out = (struct route_match){ .name = gs_arena_copy(a, from->name.text),
                                .other = resolve_mismatch(from, port, a),
                                .uri = build_text_match(a, &from->uri),
                                .fields = fields,
                                .field_count = (uint32_t)count };
    if (out.name.len == 0)
        out.name = gs_arena_copy(a, from->stat_prefix.text);
    out.uri.ignore_case = from->ignore_uri_case.yes;
    out.source_ns = gs_arena_copy(a, from->source_ns.text);
    out.source_labels = build_labels(a, from->source_labels.items, from->source_labels.count);
    out.source_label_count = (uint32_t)from->source_labels.count;
    build_connection_match(a, from, &out);
    return out;
}

static const struct route_match *
build_matches(struct gs_arena *a, uint16_t port, const struct vs_rule *r)
{
    struct route_match *out = gs_arena_alloc(a, r->matches.count * sizeof(*out));

    for (size_t i = 0; i < r->matches.count; i++)
        out[i] = build_match(a, port, &r->matches.items[i]);
    return out;
}

static const struct retry_policy *
build_retries(struct gs_arena *a, const struct vs_retries *from)
{
    struct gs_slice text = from->on.text, wrong;
    struct retry_policy *out;

    if (!from->place.given)
        return NULL;
    if (text.len == 0)
        text = GS_SLICE(RETRY_ON_DEFAULT);
    out = gs_arena_zalloc(a, sizeof(*out));
    GS_ASSERT(retry_on_parse(text, &out->on, &wrong) == GS_E_OK); /* it was validated */
    out->on_text = gs_arena_copy(a, text);
    out->count = from->count.n;
    out->attempt_ms = from->attempt.ms;
    out->backoff_ms = from->backoff.ms > 0 ? from->backoff.ms : RETRY_BACKOFF_MS;
    out->same_endpoints = from->avoid_tried.place.given && !from->avoid_tried.yes;
    out->other_groups = from->other_localities.yes;
    return out;
}

/* Compiles the destinations of a rule. `hosts` has the canonical host of each destination. If there
 * is only one destination, it gets all requests, whatever its weight. */
static void
build_backends(const struct model *m, uint16_t port, const struct object *o,
               const struct vs_rule *from, const struct gs_slice *hosts, struct gs_arena *a,
               struct route_rule *out)
{
    struct route_backend *backends =
        gs_arena_alloc(a, from->destinations.count * sizeof(*backends));

    for (size_t i = 0; i < from->destinations.count; i++) {
        const struct vs_destination *d = &from->destinations.items[i];
        struct resolved r = resolve_destination(m, d, hosts[i], o->ns, port);

        backends[i] = (struct route_backend){
            .service = r.service ? r.service->id : UINT32_MAX,
            .subset = r.subset,
            .weight = from->destinations.count == 1 ? 1 : d->weight.n,
            .host = gs_arena_copy(a, d->to.host.text),
            .subset_name = gs_arena_copy(a, d->to.subset.text),
        };
        build_edits(a, &d->headers, backends[i].edits);
        out->weight_total += backends[i].weight;
    }
    GS_ASSERT(out->weight_total > 0 || from->destinations.count == 0);
    out->backends = backends;
    out->backend_count = (uint32_t)from->destinations.count;
}

/* Builds a table of `count` rules, starting at the rule number `first` of vs_rule_at(). */
static struct route_table
build_table(const struct model *m, const struct object *o, size_t first, size_t count,
            uint16_t port, struct gs_arena *a)
{
    const struct virtual_service *vs = &o->active->object->vs;
    const struct gs_slice *hosts = o->active->hosts + vs->hosts.count;
    struct route_rule *rules = gs_arena_zalloc(a, (count + 1) * sizeof(*rules));
    struct route_table out = { .rules = rules, .rule_count = (uint32_t)count };
    char version[GS_VERSION_TEXT];

    for (size_t i = 0; i < first; i++)
        hosts += vs_rule_at(vs, i)->destinations.count;
    for (size_t i = 0; i < count; i++) {
        const struct vs_rule *from = vs_rule_at(vs, first + i);
        size_t number = first + i;
        const char *section = vs_rule_section(vs, &number);

        if (first + i >= vs->rules.count)
            rules[i].origin = GS_ARENA_SLICE(a, "%s[%zu]", section, number);
        rules[i].name = gs_arena_copy(a, from->name.text);
        rules[i].matches = build_matches(a, port, from);
        rules[i].match_count = (uint32_t)from->matches.count;
        rules[i].timeout_ms = from->timeout.ms;
        rules[i].retries = build_retries(a, &from->retries);
        rules[i].actions = build_actions(m, o->ns, a, port, from);
        build_backends(m, port, o, from, hosts, a, &rules[i]);
        hosts += from->destinations.count;
    }
    GS_ASSERT(hosts <= o->active->hosts + o->active->host_count);
    out.policy =
        GS_ARENA_SLICE(a, "%s %.*s/%.*s %s", policy_kind_name(o->kind), GS_SLICE_FMT(o->ns),
                       GS_SLICE_FMT(o->name), gs_version_short(&o->active->version, version));
    return out;
}

struct route_table
build_routes(const struct model *m, const struct object *o, uint16_t port, struct gs_arena *a)
{
    return build_table(m, o, 0, o->active->object->vs.rules.count, port, a);
}

struct route_table
build_connection_routes(const struct model *m, const struct object *o, uint16_t port,
                        struct gs_arena *a)
{
    const struct virtual_service *vs = &o->active->object->vs;
    struct route_table t =
        build_table(m, o, vs->rules.count, vs->tls.count + vs->tcp.count, port, a);

    t.for_connections = true;
    return t;
}

bool
build_depends_on_port(const struct object *o, uint16_t port)
{
    const struct policy_cost *cost = &o->active->cost;

    return GS_ANY(i, cost->port_count, cost->ports[i] == port);
}
