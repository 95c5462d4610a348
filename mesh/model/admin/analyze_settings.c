/* analyze_settings.c - warns about settings that undo other settings. For example, a timeout may
 * end a request before its retry, or the settings for a port may drop the service's `tls`. */
#include "mesh/model/admin/analyze.h"

#include "mesh/model/compile/build.h"
#include "mesh/model/records/codes.h"

/* ---- a rule of a VirtualService ---- */

static void
check_cors_headers(struct reader *r, const struct vs_rule *rule)
{
    const struct vs_edits *e = &rule->headers.response;

    for (size_t i = 0; rule->cors.place.given && i < e->set.count + e->add.count; i++) {
        const struct policy_pair *p =
            i < e->set.count ? &e->set.items[i] : &e->add.items[i - e->set.count];

        if (gs_slice_eq_nocase(p->name, GS_SLICE("access-control-allow-origin")))
            reader_warning(r, "headers.response", CODE_POLICY_PARTLY, p->name_place,
                           "this header also allows origins that corsPolicy does not list");
    }
}

void
analyze_backoff(struct reader *r, const char *field, struct policy_place at, uint64_t backoff_ms,
                uint64_t timeout_ms)
{
    if (timeout_ms > 0 && backoff_ms >= timeout_ms)
        reader_warning(r, field, CODE_POLICY_PARTLY, at,
                       "the timeout can end the request before a retry begins");
}

void
analyze_removal(struct reader *r, const struct policy_text *removed, size_t count,
                struct gs_slice set)
{
    for (size_t i = 0; i < count; i++) {
        if (gs_slice_eq_nocase(removed[i].text, set))
            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_NO_EFFECT, removed[i].place,
                           "the header %.*s is removed and also set", GS_SLICE_FMT(set));
    }
}

static void
check_edits(struct reader *r, const struct vs_headers *h)
{
    for (int side = 0; side < 2; side++) {
        const struct vs_edits *e = side == 0 ? &h->request : &h->response;

        for (size_t i = 0; i < e->set.count; i++)
            analyze_removal(r, e->remove.items, e->remove.count, e->set.items[i].name);
    }
}

void
analyze_rule_settings(struct reader *r, const struct vs_rule *rule)
{
    check_cors_headers(r, rule);
    check_edits(r, &rule->headers);
    for (size_t i = 0; i < rule->destinations.count; i++)
        check_edits(r, &rule->destinations.items[i].headers);
    analyze_backoff(r, "retries.backoff", rule->retries.backoff.place, rule->retries.backoff.ms,
                    rule->timeout.ms);
    if (rule->destinations.count > 0 &&
        rule->fault.abort.percentage.value.millionths == 100 * 1000000)
        reader_warning(r, "route", CODE_POLICY_UNREACHED, rule->destinations.place,
                       "gets no requests: the fault aborts all of them");
    if (rule->timeout.ms > 0 && rule->retries.attempt.ms > rule->timeout.ms) {
        reader_warning(r, "retries.perTryTimeout", CODE_POLICY_NO_EFFECT,
                       rule->retries.attempt.place,
                       "has no effect: timeout ends the request first");
        gs_problem_hint(r->problems,
                        "timeout covers all attempts, so make it longer than perTryTimeout");
    }
}

/* ---- trafficPolicy ---- */

static bool
hashes_by_zone(struct traffic t)
{
    return t.outliers && t.balancer && t.balancer->hash.place.given &&
           !t.balancer->locality.place.given;
}

/* Returns the name of a section of trafficPolicy, such as "tls", that the wider settings `outer`
 * have, but that the narrower settings t lack because they do not inherit it. Returns NULL if all
 * sections are kept, or were replaced on purpose. */
static const char *
lost_section(struct traffic outer, struct traffic t)
{
    if (outer.tls && !t.tls)
        return "tls";
    if (outer.outliers && !t.outliers)
        return "outlierDetection";
    if (outer.pool && !t.pool)
        return "connectionPool";
    if (outer.balancer && !t.balancer)
        return "loadBalancer";
    if (outer.balancer && outer.balancer->hash.place.given && !t.balancer->hash.place.given &&
        !t.balancer->simple.place.given)
        return "consistentHash";
    return NULL;
}

/* Checks the settings t of a subset or a port against `outer`, which would apply without them. */
static void
check_level(struct reader *r, struct policy_place at, struct traffic outer, struct traffic t)
{
    const char *lost = lost_section(outer, t);

    if (hashes_by_zone(t) && !(hashes_by_zone(outer) && outer.balancer == t.balancer)) {
        reader_warning(r, NULL, CODE_POLICY_PARTLY, at,
                       "outlierDetection makes callers prefer their own zone, so consistentHash "
                       "gives a key another instance in each zone");
        gs_problem_hint(
            r->problems,
            "add localityLbSetting: { enabled: false } to loadBalancer, or true to keep this");
    }
    if (lost) {
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PARTLY, at,
                       "these settings do not inherit %s", lost);
        gs_problem_hint(r->problems, "repeat %s here", lost);
    }
}

/* Checks the trafficPolicy of a subset, or that of the whole service if `subset` is NULL. */
static void
check_policy(struct reader *r, const struct destination_rule *dr, const struct dr_subset *subset)
{
    const struct dr_traffic *own = subset ? &subset->traffic : &dr->traffic;
    struct traffic general = resolve_traffic(&dr->traffic, subset, 0);
    READER_IN(r, GS_SLICE("trafficPolicy"));

    check_level(r, own->place, resolve_traffic(subset ? &dr->traffic : NULL, NULL, 0), general);
    (void)reader_enter(r, GS_SLICE("portLevelSettings"));
    for (size_t i = 0; i < own->ports.count; i++) {
        const struct dr_port *p = &own->ports.items[i];
        READER_IN_INDEX(r, i);

        check_level(r, p->place, general, resolve_traffic(&dr->traffic, subset, p->port.number.n));
    }
}

static bool
has_general_policy(const struct policy_object *o)
{
    return o->kind == POLICY_DESTINATION_RULE && o->dr.traffic.place.given &&
           o->dr.selector.labels.count + o->dr.exported.count == 0;
}

static void
check_shadowed(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    ANALYZE_EACH_OF(i, s, a->hosts[0]) {
        const struct analyze_object *b = &s->items[i];

        if (!has_general_policy(b->o) || !gs_slice_eq(b->hosts[0], a->hosts[0]) ||
            !gs_slice_eq(b->o->ns, a->o->ns) ||
            object_precedence(b->o, b->born_hlc, a->o, a->born_hlc) >= 0)
            continue;
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_SHADOWED, a->o->dr.traffic.place,
                       "trafficPolicy has no effect: that of DestinationRule %.*s/%.*s applies",
                       GS_SLICE_FMT(b->o->ns), GS_SLICE_FMT(b->o->name));
        gs_problem_hint(r->problems, "put all settings for this host into one rule");
        return;
    }
}

void
analyze_traffic_settings(const struct analyze_set *s, struct reader *r,
                         const struct analyze_object *a)
{
    const struct destination_rule *dr = &a->o->dr;

    if (has_general_policy(a->o))
        check_shadowed(s, r, a);
    check_policy(r, dr, NULL);
    for (size_t i = 0; i < dr->subsets.count; i++) {
        READER_IN(r, GS_SLICE("subsets"));

        (void)reader_enter_index(r, i);
        check_policy(r, dr, &dr->subsets.items[i]);
    }
}
