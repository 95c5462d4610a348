/* analyze_security.c - AuthorizationPolicies and PeerAuthentications that protect less than they
 * seem to. */
#include "mesh/model/compile/build.h"
#include "mesh/model/operator/analyze.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/security.h"

struct selected {                        /* the instances that an object applies to */
    uint8_t ports[(UINT16_MAX + 1) / 8]; /* one bit for each */
    uint16_t example;                    /* one of these ports; 0: there is no instance */
    size_t targets;                      /* if there are any, the ports of the services count */
    const struct service *tcp;           /* one of their services that is TCP; NULL: none is */
};

static void
find_selected(const struct model *m, const struct policy_object *o, struct selected *out)
{
    const struct snapshot *root = snapshot_current(m->o.hub);

    if (o->kind == POLICY_AUTHORIZATION)
        (void)security_targets(&o->authz, &out->targets);
    for (uint32_t i = 0; i < root->service_count; i++) {
        const struct service *s = root->services[i];

        for (uint32_t k = 0; s && k < s->endpoint_count; k++) {
            if (!guards_select(m, o, s, &s->endpoints[k]))
                continue;
            if (s->endpoints[k].protocol == WORKLOAD_TCP)
                out->tcp = s;
            out->example = out->targets > 0 ? s->port : s->endpoints[k].addr.port;
            out->ports[out->example / 8] |= (uint8_t)(1U << out->example % 8);
        }
    }
}

static void
check_port(struct reader *r, const struct selected *s, const char *field, struct gs_slice text,
           struct policy_place at)
{
    struct authz_value v;

    if (security_value(AUTHZ_PORT, text, &v) || (s->ports[v.addr.port / 8] >> v.addr.port % 8 & 1))
        return;
    gs_problem_hint(r->problems,
                    reader_warning(r, field, CODE_POLICY_UNREACHED, at,
                                   "nothing that this object applies to has this port"),
                    "write the port %s, such as %u",
                    s->targets > 0 ? "of the service" : "that the instance listens on", s->example);
}

static void
check_ports(struct reader *r, enum field_type type, const void *message, void *selected)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);

    for (const struct security_field *f = fields; f < fields + count; f++) {
        const struct az_values *v = f->values;

        for (size_t i = 0; f->key == AUTHZ_PORT && i < v->any.count; i++)
            check_port(r, selected, f->name, v->any.items[i].text, v->any.items[i].place);
        for (size_t i = 0; f->key == AUTHZ_PORT && i < v->none.count; i++)
            check_port(r, selected, f->not_name, v->none.items[i].text, v->none.items[i].place);
    }
}

struct http_field {   /* what a part of a rule says about requests and ports */
    const char *name; /* of its first field that only HTTP has; NULL: none */
    struct policy_place place;
    bool has_port;
};

static void
find_http_field(enum field_type type, const void *message, struct http_field *out)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);

    for (const struct security_field *f = fields; f < fields + count; f++) {
        const struct az_values *v = f->values;

        if (v->any.count + v->none.count == 0)
            continue;
        out->has_port = out->has_port || f->key == AUTHZ_PORT;
        if (out->name || !authz_key_needs_http(f->key))
            continue;
        out->name = type == TYPE_az_when ? "this condition"
                    : v->any.count > 0   ? f->name
                                         : f->not_name;
        out->place = (v->any.count > 0 ? v->any.items : v->none.items)->place;
    }
}

/* A rule that names ports was written for those ports. */
static void
check_on_tcp(struct reader *r, const struct authorization *a, const struct az_rule *rule,
             const struct service *s)
{
    bool denies = gs_slice_eq(a->action.text, GS_SLICE("DENY"));
    struct http_field found = { .name = NULL };

    for (size_t i = 0; i < rule->to.count; i++)
        find_http_field(TYPE_az_operation, &rule->to.items[i].operation, &found);
    for (size_t i = 0; i < rule->when.count; i++)
        find_http_field(TYPE_az_when, &rule->when.items[i], &found);
    if (!found.name || found.has_port || gs_slice_eq(a->action.text, GS_SLICE("AUDIT")))
        return;
    gs_problem_hint(r->problems,
                    reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PARTLY, found.place,
                                   "%s needs HTTP, but %.*s:%u is a TCP service: %s", found.name,
                                   GS_SLICE_FMT(s->name), s->port,
                                   denies
                                       ? "the rule denies its connections without looking at this"
                                       : "the rule allows none of its connections"),
                    "limit the rule to HTTP services with ports, or the policy with a selector");
}

/* Does `wide` select every instance that `narrow` selects, in the same scope? */
static bool
covers(const struct az_selector *wide, const struct az_selector *narrow)
{
    size_t shared = 0;

    for (size_t i = 0; i < wide->labels.count; i++) {
        for (size_t k = 0; k < narrow->labels.count; k++)
            shared += gs_slice_eq(wide->labels.items[i].name, narrow->labels.items[k].name) &&
                      gs_slice_eq(wide->labels.items[i].value, narrow->labels.items[k].value);
    }
    return shared == wide->labels.count && (shared > 0 || narrow->labels.count == 0);
}

bool
analyze_peer_precedes(const struct policy_object *a, uint64_t a_born_hlc,
                      const struct policy_object *b, uint64_t b_born_hlc)
{
    return a->kind == b->kind && gs_slice_eq(a->ns, b->ns) && !gs_slice_eq(a->name, b->name) &&
           object_precedence(a, a_born_hlc, b, b_born_hlc) < 0 &&
           covers(&a->peer.selector, &b->peer.selector);
}

static void
check_shadowed(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    for (const struct analyze_object *b = s->items; b < s->items + s->count; b++) {
        if (analyze_peer_precedes(b->o, b->born_hlc, a->o, a->born_hlc))
            (void)reader_problem(
                r, GS_SEV_WARNING, CODE_POLICY_SHADOWED, a->o->place,
                "no effect: the older PeerAuthentication %.*s applies to the same instances",
                GS_SLICE_FMT(b->o->name));
    }
}

void
analyze_security(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    const struct policy_object *o = a->o;
    struct selected selected = { .example = 0 };

    if (o->kind == POLICY_PEER_AUTHENTICATION)
        check_shadowed(s, r, a);
    if (!s->m)
        return;
    find_selected(s->m, o, &selected);
    if (selected.example == 0) {
        gs_problem_hint(r->problems,
                        reader_warning(r, NULL, CODE_POLICY_EMPTY, o->place,
                                       "it applies to no instance, so it protects nothing yet"),
                        "compare its namespace and %s with: gossamer endpoints -o wide",
                        selected.targets > 0 ? "targets" : "labels");
    } else if (o->kind == POLICY_AUTHORIZATION) {
        field_visit(r, TYPE_authorization, &o->authz, check_ports, &selected);
        for (size_t i = 0; selected.tcp && i < o->authz.rules.count; i++)
            check_on_tcp(r, &o->authz, &o->authz.rules.items[i], selected.tcp);
    } else {
        for (size_t i = 0; i < o->peer.ports.count; i++)
            check_port(r, &selected, "portLevelMtls", o->peer.ports.items[i].name,
                       o->peer.ports.items[i].name_place);
    }
}
