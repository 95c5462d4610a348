/* check_rate.c - validates a RateLimit. With `scope: mesh` its limits are budgets, which all nodes
 * share. Otherwise they are rates, which each node enforces alone. The two forms allow different
 * fields. */

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

#include <gossamer/snapshot.h>

struct checking {
    bool has_budgets;
    size_t states; /* the sum of the automaton states of all the object's regular expressions */
};

_Static_assert(RATE_REQUESTS_MAX == 1000000, "an error names it");

static bool
is_caller(struct gs_slice name)
{
    struct gs_slice ns;

    if (gs_slice_find(name, '/') >= 0 && (!gs_slice_cut(&name, '/', &ns) || !name_is_label(ns)))
        return false;
    return name_is_subdomain(name);
}

static void
refuse_in_rate(struct reader *r, const char *field, struct policy_place at)
{
    reader_error(r, field, CODE_POLICY_VALUE, at, "only a budget has this field");
    gs_problem_hint(r->problems,
                    "write scope: mesh beside host, and put limits with a period into another "
                    "RateLimit");
}

static void
check_bucket(struct reader *r, const struct rl_limit *l)
{
    double period_s = l->period.ms > 0 ? (double)l->period.ms / 1000 : 1;
    uint32_t burst = l->burst.n > 0 ? l->burst.n : l->requests.n;

    if (l->tokens.place.given)
        refuse_in_rate(r, "tokens", l->tokens.place);
    else if (l->cost.place.given)
        refuse_in_rate(r, "cost", l->cost.place);
    else if (l->reset.place.given)
        refuse_in_rate(r, "reset", l->reset.place);
    else if (!l->requests.place.given)
        (void)reader_missing(r, "requests", l->requests.place,
                             "the number of requests in each period is required");
    else if (l->requests.n == 0 || l->requests.n > RATE_REQUESTS_MAX)
        reader_error(r, "requests", CODE_POLICY_VALUE, l->requests.place,
                     l->requests.n == 0 ? "must be at least 1" : "must be at most 1000000");
    else if (period_s * burst / l->requests.n > RATE_REFILL_DAYS_MAX * 86400.0)
        reader_error(r, "period", CODE_POLICY_LIMIT, l->period.place,
                     "it would take more than a year to earn one burst");
    if (l->burst.place.given && l->burst.n == 0)
        reader_error(r, "burst", CODE_POLICY_VALUE, l->burst.place, "must be at least 1");
}

/* Refuses `period` or `burst` in a budget. Nodes share the usage of a budget by gossip, which is
 * too slow to enforce a rate: whole bursts would be admitted before other nodes learn of them. */
static void
refuse_in_budget(struct reader *r, const struct rl_limit *l, const char *field,
                 struct policy_place at)
{
    if (at.given) {
        reader_error(r, field, CODE_POLICY_UNSUPPORTED, at, "is not supported with scope: mesh");
        gs_problem_hint(
            r->problems,
            l->reset.place.given
                ? "remove it: `reset` sets the time of a budget. To limit the rate "
                  "too, add a RateLimit with scope: node"
                : "for a budget, write reset: hourly, daily, weekly or monthly; for a rate, "
                  "write scope: node, and divide `requests` by the number of calling "
                  "nodes");
    }
}

static void
check_allowance(struct reader *r, const struct rl_limit *l)
{
    const struct policy_place tokens = l->tokens.place, cost = l->cost.place,
                              requests = l->requests.place;

    if (tokens.given + cost.given + requests.given > 1)
        reader_error(r, tokens.given ? "tokens" : "cost", CODE_POLICY_VALUE,
                     tokens.given ? tokens : cost,
                     "a budget has only one of cost, tokens and requests; write two limits");
    else if (cost.given)
        reader_require(r, l->cost.millionths > 0, "cost", cost, "must be at least 0.000001");
    else if (tokens.given)
        reader_require(r, l->tokens.n > 0, "tokens", tokens, "must be at least 1");
    else if (requests.given)
        reader_require(r, l->requests.n > 0, "requests", requests, "must be at least 1");
    else if (!cost.reported && !requests.reported)
        (void)reader_missing(r, "tokens", tokens, "cost, tokens or requests is required");
}

static void
check_budget(struct reader *r, const struct rl_limit *l)
{
    refuse_in_budget(r, l, "period", l->period.place);
    refuse_in_budget(r, l, "burst", l->burst.place);
    if (!l->name.place.given)
        (void)reader_missing(r, "name", l->name.place,
                             "a budget needs a name, under which its usage is kept");
    check_allowance(r, l);
    if (!l->reset.place.given && !l->period.place.given)
        (void)reader_missing(r, "reset", l->reset.place,
                             "hourly, daily, weekly or monthly is required");
    else if (l->reset.place.given && !gs_slice_among(l->reset.text, "hourly daily weekly monthly"))
        reader_error(r, "reset", CODE_POLICY_VALUE, l->reset.place,
                     "must be hourly, daily, weekly or monthly");
}

static void
check_uncounted(struct reader *r, const struct rl_limit *l)
{
    if (l->uncounted.count > 0 && l->requests.place.given)
        reader_error(r, "allowUncounted", CODE_POLICY_VALUE, l->uncounted.place,
                     "only a budget of tokens or cost has this field");
    GS_VEC_EACH(const struct policy_text, kind, &l->uncounted) {
        if (kind->place.given && uncounted_of_name(kind->text) == UNCOUNTED_KINDS)
            reader_error(r, "allowUncounted", CODE_POLICY_VALUE, kind->place,
                         "must be background, batches, audio, embeddings or other");
    }
}

static void
check_limit(struct reader *r, const struct rl_limit *l, bool is_budget)
{
    if (is_budget)
        check_budget(r, l);
    else
        check_bucket(r, l);
    check_uncounted(r, l);
    if (l->name.place.given && !name_is_label(l->name.text))
        reader_error(r, "name", CODE_POLICY_VALUE, l->name.place,
                     "must have only lower-case letters, digits and '-'");
    if (l->caller.place.given && !is_caller(l->caller.text))
        reader_error(r, "caller", CODE_POLICY_VALUE, l->caller.place,
                     "must be SERVICE or NAMESPACE/SERVICE");
    if (l->per.header.place.given && !is_header_name(l->per.header.text))
        reader_error(r, "per.header", CODE_POLICY_VALUE, l->per.header.place,
                     "not a valid header name");
    if (l->per.baggage.place.given && !is_header_name(l->per.baggage.text))
        reader_error(r, "per.baggage", CODE_POLICY_VALUE, l->per.baggage.place,
                     "must be the key of one member of the header baggage, such as user.id");
    else if (l->per.baggage.place.given && l->per.header.place.given)
        reader_error(r, "per.baggage", CODE_POLICY_VALUE, l->per.baggage.place,
                     "a limit has only one of per.header and per.baggage; write two limits");
    if (l->per.run.yes && (l->per.header.place.given || l->per.baggage.place.given))
        reader_error(r, "per.run", CODE_POLICY_VALUE, l->per.run.place,
                     "excludes per.header and per.baggage; write two limits");
}

static void
check_part(struct reader *r, enum field_type type, const void *message, void *arg)
{
    struct checking *c = arg;

    if (type == TYPE_rl_limit)
        check_limit(r, message, c->has_budgets);
    else if (type == TYPE_vs_match)
        check_match(r, message, &c->states);
}

void
check_rate_limits(struct reader *r, const struct policy_object *o)
{
    const struct rate_limits *rate = &o->rate;
    struct checking c = { gs_slice_among(rate->scope.text, "mesh") };

    check_host(r, "host", &rate->host);
    if (rate->scope.place.given && !gs_slice_among(rate->scope.text, "node mesh"))
        reader_error(r, "scope", CODE_POLICY_VALUE, rate->scope.place, "must be node or mesh");
    if (rate->limits.count == 0 && !rate->limits.place.reported) {
        reader_error(r, "limits", CODE_POLICY_MISSING, rate->limits.place,
                     "at least one limit is required");
        gs_problem_hint(r->problems,
                        c.has_budgets
                            ? "write limits: [{ name: all, tokens: 1000000, reset: daily }]"
                            : "write limits: [{ requests: 100, period: 1s }]");
    }
    field_visit(r, TYPE_rate_limits, rate, check_part, &c);
    for (size_t i = 0; i < rate->limits.count; i++) {
        const struct policy_text *name = &rate->limits.items[i].name;

        for (size_t k = 0; k < i && name->place.given; k++) {
            if (gs_slice_eq(rate->limits.items[k].name.text, name->text))
                reader_error(r, "limits", CODE_POLICY_DUPLICATE, name->place,
                             "a limit of this name is already in the list");
        }
    }
}
