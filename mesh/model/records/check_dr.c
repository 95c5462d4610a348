/* check_dr.c - validates a DestinationRule beyond the types and limits of fields.def.
 * check_balancer.c validates its `loadBalancer`. */
#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

static void
check_outliers(struct reader *r, const struct dr_outliers *o)
{
    READER_IN(r, GS_SLICE("outlierDetection"));

    if (o->errors_local.n > 0 && !o->split.yes) {
        reader_error(r, "consecutiveLocalOriginFailures", CODE_POLICY_VALUE, o->errors_local.place,
                     "has no effect without splitExternalLocalOriginErrors");
        gs_problem_hint(r->problems, "add splitExternalLocalOriginErrors: true");
    }
    GS_VEC_EACH(const struct policy_int, s, &o->statuses) {
        if (s->place.given && (s->n < 100 || s->n > 599))
            reader_error(r, "outlierDetectionHttpErrorCodes", CODE_POLICY_VALUE, s->place,
                         "an HTTP status is between 100 and 599");
    }
    if (o->errors_deprecated.n > 0) {
        size_t field = reader_enter(r, GS_SLICE("consecutiveErrors"));

        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_EJECTION, o->errors_deprecated.place,
                       "is deprecated and has no effect, as in Istio");
        gs_problem_hint(r->problems, "write consecutive5xxErrors or consecutiveGatewayErrors");
        reader_leave(r, field);
    }
    if (o->max_percent.n == 100) {
        (void)reader_enter(r, GS_SLICE("maxEjectionPercent"));
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_EJECTION, o->max_percent.place,
                       "the last usable endpoint of a subset is never ejected");
    }
}

static void
check_pool(struct reader *r, const struct dr_pool *p)
{
    READER_IN(r, GS_SLICE("connectionPool"));
    const struct policy_text *upgrade = &p->http.h2_upgrade;
    bool is_upgrade = gs_slice_eq(upgrade->text, GS_SLICE("UPGRADE"));

    if (p->place.given && !p->tcp.place.given && !p->http.place.given && !p->place.reported)
        (void)reader_missing(r, NULL, p->tcp.place, "tcp or http is required");
    if (p->http.max_pending.n > 0 && p->tcp.max_connections.n == 0)
        reader_warning(r, "http.http1MaxPendingRequests", CODE_POLICY_NO_EFFECT,
                       p->http.max_pending.place,
                       "has no effect, because requests wait only for tcp.maxConnections; set "
                       "that too, or limit them with http2MaxRequests");
    (void)reader_enter(r, GS_SLICE("http.h2UpgradePolicy"));
    reader_require_word(r, NULL, upgrade, "DEFAULT, DO_NOT_UPGRADE, UPGRADE");
    reader_require(r, !is_upgrade || !p->http.client_protocol.yes, NULL, upgrade->place,
                   "UPGRADE cannot be combined with useClientProtocol");
}

void
check_alt_names(struct reader *r, const struct policy_text *names, size_t count)
{
    for (size_t i = 0; i < count; i++)
        reader_require(r, names[i].text.len > 0 && gs_slice_find(names[i].text, ' ') < 0,
                       "subjectAltNames", names[i].place,
                       "a name must not be empty or have a blank");
}

static void
check_tls(struct reader *r, const struct dr_tls *t)
{
    READER_IN(r, GS_SLICE("tls"));

    reader_require_word(r, "mode", &t->mode, "DISABLE, SIMPLE, MUTUAL, ISTIO_MUTUAL");
    if (gs_slice_eq(t->mode.text, GS_SLICE("MUTUAL")))
        reader_require(r, t->certificate.text.len > 0 && t->key.text.len > 0, NULL, t->place,
                       "MUTUAL needs clientCertificate and privateKey");
    reader_require(r, !t->insecure.yes || (t->roots.text.len == 0 && t->names.count == 0),
                   "insecureSkipVerify", t->insecure.place,
                   "cannot be combined with caCertificates or subjectAltNames");
    check_alt_names(r, t->names.items, t->names.count);
}

static bool
is_written(struct policy_place at)
{
    return at.given || at.reported;
}

static void
check_port(struct reader *r, const struct dr_traffic *t, size_t index)
{
    const struct dr_port *p = &t->ports.items[index];
    const struct policy_port *number = &p->port.number;

    if (p->place.reported)
        return;
    (void)reader_missing(r, "port", number->place, "a port is required: { number: 1 to 65535 }");
    for (size_t i = 0; i < index && number->n > 0; i++) {
        if (t->ports.items[i].port.number.n == number->n) {
            reader_error(r, "port", CODE_POLICY_DUPLICATE, number->place,
                         "this port is already in the list");
            break;
        }
    }
    if (number->place.given && !is_written(p->outliers.place) && !is_written(p->pool.place) &&
        !is_written(p->balancer.place) && !is_written(p->tls.place))
        reader_error(r, NULL, CODE_POLICY_MISSING, number->place,
                     "at least one field beside port is required");
    check_outliers(r, &p->outliers);
    check_pool(r, &p->pool);
    check_tls(r, &p->tls);
    check_balancer(r, &p->balancer);
}

static void
check_traffic(struct reader *r, const struct dr_traffic *t)
{
    READER_IN(r, GS_SLICE("trafficPolicy"));
    bool has_ports = t->ports.place.reported || t->ports.count > 0;
    bool has_section = is_written(t->pool.place) || is_written(t->balancer.place) ||
                       is_written(t->tls.place) || is_written(t->budget.place);

    if (t->place.given && !t->place.reported && !has_ports && !has_section)
        (void)reader_missing(r, NULL, t->outliers.place, "at least one field is required");
    check_outliers(r, &t->outliers);
    check_pool(r, &t->pool);
    check_tls(r, &t->tls);
    check_balancer(r, &t->balancer);
    (void)reader_enter(r, GS_SLICE("portLevelSettings"));
    for (size_t i = 0; i < t->ports.count; i++) {
        READER_IN_INDEX(r, i);

        check_port(r, t, i);
    }
}

static void
check_subset(struct reader *r, const struct destination_rule *dr, size_t index)
{
    const struct dr_subset *s = &dr->subsets.items[index];

    if (s->place.reported && !s->name.place.given)
        return;
    if (s->name.text.len == 0 && !s->name.place.reported)
        reader_error(r, "name", CODE_POLICY_MISSING, s->name.place, "a name is required");
    else if (!is_subset_name(s->name.text))
        reader_error(r, "name", CODE_POLICY_VALUE, s->name.place, SUBSET_NAME_WRONG);
    for (size_t i = 0; i < index && s->name.text.len > 0; i++) {
        if (gs_slice_eq(dr->subsets.items[i].name.text, s->name.text)) {
            reader_error(r, "name", CODE_POLICY_DUPLICATE, s->name.place,
                         "a subset of this name is already in the list");
            break;
        }
    }
    check_pairs(r, "labels", s->labels.items, s->labels.count, label_check_value);
    check_traffic(r, &s->traffic);
}

void
check_destination_rule(struct reader *r, const struct policy_object *o)
{
    const struct destination_rule *dr = &o->dr;

    if (!gs_slice_eq(dr->host.text, GS_SLICE("*")))
        check_hosts_of(r, "host", &dr->host);
    check_exported(r, dr->exported.items, dr->exported.count);
    check_pairs(r, "workloadSelector.matchLabels", dr->selector.labels.items,
                dr->selector.labels.count, label_check_value);
    for (size_t i = 0; dr->selector.labels.count > 0 && i < dr->exported.count; i++)
        reader_require(r,
                       gs_slice_among(dr->exported.items[i].text, ".") ||
                           gs_slice_eq(dr->exported.items[i].text, o->ns),
                       "exportTo", dr->exported.items[i].place,
                       "a rule with a workloadSelector applies only in its own namespace");
    check_traffic(r, &dr->traffic);
    (void)reader_enter(r, GS_SLICE("subsets"));
    for (size_t i = 0; i < dr->subsets.count; i++) {
        READER_IN_INDEX(r, i);

        check_subset(r, dr, i);
    }
}
