/* check_rate.c - checks of a RateLimit. */
#include <gossamer/limits.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

static bool
is_caller(struct gs_slice name)
{
    struct gs_slice ns;

    if (gs_slice_find(name, '/') >= 0 && (!gs_slice_cut(&name, '/', &ns) || !name_is_label(ns)))
        return false;
    return name_is_subdomain(name);
}

static void
check_limit(struct reader *r, const struct rl_limit *l)
{
    double period_s = l->period.ms > 0 ? (double)l->period.ms / 1000 : 1;
    uint32_t burst = l->burst.n > 0 ? l->burst.n : l->requests.n;

    if (!l->requests.place.given)
        (void)reader_missing(r, "requests", l->requests.place,
                             "the number of requests in each period is required");
    else if (l->requests.n == 0)
        (void)reader_error(r, "requests", CODE_POLICY_VALUE, l->requests.place,
                           "must be at least 1");
    else if (period_s * burst / l->requests.n > RATE_REFILL_DAYS_MAX * 86400.0)
        (void)reader_error(r, "period", CODE_POLICY_LIMIT, l->period.place,
                           "it would take more than a year to earn one burst");
    if (l->burst.place.given && l->burst.n == 0)
        (void)reader_error(r, "burst", CODE_POLICY_VALUE, l->burst.place, "must be at least 1");
    if (l->name.place.given && !name_is_label(l->name.text))
        (void)reader_error(r, "name", CODE_POLICY_VALUE, l->name.place,
                           "must have only lower-case letters, digits and '-'");
    if (l->caller.place.given && !is_caller(l->caller.text))
        (void)reader_error(r, "caller", CODE_POLICY_VALUE, l->caller.place,
                           "must be SERVICE or NAMESPACE/SERVICE");
    if (l->per.header.place.given && !is_header_name(l->per.header.text))
        (void)reader_error(r, "per.header", CODE_POLICY_VALUE, l->per.header.place,
                           "not a valid header name");
}

static void
check_part(struct reader *r, enum field_type type, const void *message, void *states)
{
    if (type == TYPE_rl_limit)
        check_limit(r, message);
    else if (type == TYPE_vs_match)
        check_match(r, message, states);
}

void
check_rate_limits(struct reader *r, const struct policy_object *o)
{
    const struct rate_limits *rate = &o->rate;
    size_t states = 0;

    check_host(r, "host", &rate->host);
    if (gs_slice_among(rate->scope.text, "mesh"))
        gs_problem_hint(r->problems,
                        reader_error(r, "scope", CODE_POLICY_UNSUPPORTED, rate->scope.place,
                                     "scope: mesh is not supported in this version"),
                        "write scope: node, and divide `requests` by the number of calling nodes");
    else if (rate->scope.place.given && !gs_slice_among(rate->scope.text, "node"))
        (void)reader_error(r, "scope", CODE_POLICY_VALUE, rate->scope.place, "must be node");
    if (rate->limits.count == 0 && !rate->limits.place.reported)
        gs_problem_hint(r->problems,
                        reader_error(r, "limits", CODE_POLICY_MISSING, rate->limits.place,
                                     "at least one limit is required"),
                        "write limits: [{ requests: 100, period: 1s }]");
    field_visit(r, TYPE_rate_limits, rate, check_part, &states);
    for (size_t i = 0; i < rate->limits.count; i++) {
        const struct policy_text *name = &rate->limits.items[i].name;

        for (size_t k = 0; k < i && name->place.given; k++) {
            if (gs_slice_eq(rate->limits.items[k].name.text, name->text))
                (void)reader_error(r, "limits", CODE_POLICY_DUPLICATE, name->place,
                                   "a limit of this name is already in the list");
        }
    }
}
