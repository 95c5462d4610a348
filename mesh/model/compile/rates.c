/* rates.c - compiles RateLimits into the limits of a virtual host. Each limit is a rate or a
 * budget. It gets an id, by which its state is found again in later snapshots. */
#include "mesh/model/compile/build.h"

#include <gossamer/base/scalar.h>
#include <gossamer/mcp_call.h>
#include <gossamer/prices.h>

#define PERIOD_MS 1000

/* Describes `per` for people, such as ", per caller, per user.id". Empty if there is no `per`. */
static const char *
per_text(struct gs_arena *a, const struct rl_per *per)
{
    struct gs_slice value = per->baggage.place.given ? per->baggage.text : per->header.text;

    if (per->run.yes)
        value = GS_SLICE("run");
    return gs_arena_printf(a, "%s%s%.*s", per->caller.yes ? ", per caller" : "",
                           value.len > 0 ? ", per " : "", GS_SLICE_FMT(value));
}

static struct gs_slice
describe(struct gs_arena *a, const struct object *o, size_t index, uint64_t period_ms)
{
    const struct rl_limit *l = &o->active->object->rate.limits.items[index];
    const char *name =
        l->name.place.given ? l->name.text.ptr : gs_arena_printf(a, "limits[%zu]", index);
    const char *burst = l->burst.place.given ? gs_arena_printf(a, ", burst %u", l->burst.n) : "";
    char period[32];

    return GS_ARENA_SLICE(a, "RateLimit %.*s/%.*s %s: %u request%s in %s%s%s", GS_SLICE_FMT(o->ns),
                          GS_SLICE_FMT(o->name), name, l->requests.n, l->requests.n == 1 ? "" : "s",
                          scalar_duration_text(period_ms, period), burst, per_text(a, &l->per));
}

/* The id of a rate is a hash of its description, so its state is reset when its name or its numbers
 * change. */
static void
build_rate(struct gs_arena *a, const struct object *o, size_t index, struct rate_limit *out)
{
    const struct rl_limit *from = &o->active->object->rate.limits.items[index];
    uint64_t period_ms = from->period.ms > 0 ? from->period.ms : PERIOD_MS;

    out->text = describe(a, o, index, period_ms);
    out->interval_ns = period_ms * 1000000 / from->requests.n;
    out->burst = from->burst.place.given ? from->burst.n : from->requests.n;
    out->id = gs_hash(out->text.ptr, out->text.len, 0);
}

static const char *
allowance_text(struct gs_arena *a, const struct rate_limit *l, const char *unit)
{
    char money[MONEY_TEXT];

    if (l->is_money)
        return gs_arena_printf(a, "a cost of %s",
                               prices_text(l->allowance * NANOS_PER_MILLIONTH, money));
    return gs_arena_printf(a, "%llu %s%s", (unsigned long long)l->allowance, unit,
                           l->allowance == 1 ? "" : "s");
}

static const char *
unit_of(const struct rl_limit *l)
{
    if (l->cost.place.given)
        return "cost";
    return l->tokens.place.given ? "token" : "request";
}

/* The id of a budget leaves out its amount, so it keeps its usage when the amount changes. Other
 * nodes and later versions must compute the same id. */
static void
build_budget(struct gs_arena *a, const struct object *o, const struct rl_limit *from,
             struct rate_limit *out)
{
    static const char *const windows[] = { "an hour", "a day", "a month", "a week" };
    const char *unit = unit_of(from);
    const char *id;

    out->is_money = from->cost.place.given;
    out->counts_tokens = from->tokens.place.given || out->is_money;
    /* Only one of the three is given, and the others are 0. */
    out->allowance = from->cost.millionths + from->tokens.n + from->requests.n;
    if (gs_slice_among(from->reset.text, "hourly"))
        out->reset = BUDGET_HOURLY;
    else if (gs_slice_among(from->reset.text, "daily"))
        out->reset = BUDGET_DAILY;
    else if (gs_slice_among(from->reset.text, "weekly"))
        out->reset = BUDGET_WEEKLY;
    else
        out->reset = BUDGET_MONTHLY;
    for (size_t i = 0; i < from->uncounted.count; i++)
        out->allowed |= (uint8_t)(1U << uncounted_of_name(from->uncounted.items[i].text));
    out->object = GS_ARENA_SLICE(a, "%.*s/%.*s", GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name));
    out->name = gs_arena_copy(a, from->name.text);
    out->text =
        GS_ARENA_SLICE(a, "RateLimit %s %s: %s %s%s", out->object.ptr, out->name.ptr,
                       allowance_text(a, out, unit), windows[out->reset], per_text(a, &from->per));
    id = gs_arena_printf(a, "%s %s %s %d", out->object.ptr, out->name.ptr, unit, out->per_caller);
    if (out->per_header.len > 0)
        id = gs_arena_printf(a, "%s %s %.*s", id, out->per_header.ptr,
                             GS_SLICE_FMT(out->per_member));
    out->id = gs_hash(id, strlen(id), 0);
}

/* With is_brief, the matches get only the caller's namespace, which saves compiling the rest. */
static struct rate_limit
build_limit(struct gs_arena *a, const struct object *o, size_t index, uint16_t port, bool is_brief)
{
    const struct rl_limit *from = &o->active->object->rate.limits.items[index];
    struct route_match *matches = gs_arena_alloc(a, (from->matches.count + 1) * sizeof(*matches));
    struct rate_limit out = { .route = gs_arena_copy(a, from->route.text),
                              .caller = gs_arena_copy(a, from->caller.text),
                              .matches = matches,
                              .match_count = (uint32_t)from->matches.count,
                              .per_caller = from->per.caller.yes,
                              .per_header = build_lower(a, from->per.header.text),
                              .per_member = gs_arena_copy(a, from->per.baggage.text) };

    if (object_is_of_tenant(o))
        out.owner = gs_hash(o->ns.ptr, o->ns.len, 0) | 1;
    if (out.per_member.len > 0)
        out.per_header = GS_SLICE("baggage");
    if ((out.per_run = from->per.run.yes))
        out.per_header = GS_SLICE(":run");
    if (from->reset.place.given)
        build_budget(a, o, from, &out);
    else
        build_rate(a, o, index, &out);
    if (out.caller.len > 0 && gs_slice_find(out.caller, '/') < 0)
        out.caller = GS_ARENA_SLICE(a, "%.*s/%s", GS_SLICE_FMT(o->ns), out.caller.ptr);
    for (size_t i = 0; i < from->matches.count; i++) {
        const struct vs_match *m = &from->matches.items[i];

        matches[i] =
            build_match(a, port, is_brief ? &(struct vs_match){ .source_ns = m->source_ns } : m);
    }
    return out;
}

/* Restricts a limit to the callers in the namespace ns. A match that asks for another namespace
 * gets "~" instead, which no caller has. */
static void
confine(struct rate_limit *l, struct gs_slice ns, struct gs_arena *a, uint16_t port)
{
    struct route_match *own = gs_arena_alloc(a, (l->match_count + 1) * sizeof(*own));

    own[0] = build_match(a, port, &(struct vs_match){ .source_ns.text = ns });
    ns = l->tenant = own[0].source_ns;
    for (uint32_t i = 0; i < l->match_count; i++) {
        own[i] = l->matches[i];
        own[i].source_ns =
            own[i].source_ns.len == 0 || gs_slice_eq(own[i].source_ns, ns) ? ns : GS_SLICE("~");
    }
    l->matches = own;
    l->match_count += l->match_count == 0;
}

static uint8_t
reads_body(const struct rate_limit *l)
{
    uint8_t reads = mcp_reading_of(mcp_key_of(l->per_header));

    if (l->allowance > 0 && gs_slice_eq(l->per_member, GS_SLICE(USER_MEMBER)))
        reads |= READS_USER;
    if (l->per_run)
        reads |= READS_RUN;

    for (const struct route_match *m = l->matches; m < l->matches + l->match_count; m++) {
        for (uint32_t i = 0; i < m->field_count; i++)
            reads |= mcp_reading_of(mcp_key_of(m->fields[i].name));
    }
    return reads;
}

void
rates_build(const struct object_list *objects, const struct catalog_service *s, struct gs_arena *a,
            struct virtual_host *out)
{
    struct rate_limit *limits;
    size_t count = 0;

    for (size_t i = 0; i < objects->count; i++)
        count += objects->items[i]->active->object->rate.limits.count;
    if (count == 0)
        return;
    out->limits = limits = gs_arena_alloc(a, count * sizeof(*limits));
    GS_VEC_EACH_POINTER(const struct object, o, objects) {
        GS_WORK_ON(object_subject(o));
        for (size_t k = 0; k < o->active->object->rate.limits.count; k++) {
            struct rate_limit l = build_limit(a, o, k, out->port, false);

            if (object_is_confined(o, s))
                confine(&l, o->ns, a, out->port);
            l.reads_body = reads_body(&l);
            out->reads_body |= l.reads_body;
            limits[out->limit_count++] = l;
        }
    }
}

/* A tenant's budget is open to other namespaces only for its own services. This node may not know
 * the service, so the host's name decides. */
static bool
is_for_own_callers(const struct object_host *h, struct gs_arena *a)
{
    const char *suffix = gs_arena_printf(a, ".%.*s", GS_SLICE_FMT(h->o->ns));

    return object_is_of_tenant(h->o) && h->host.ptr[0] != '*' &&
           !gs_slice_ends(h->host, gs_slice_str(suffix));
}

static int
compare_ids(const void *left, const void *right)
{
    const struct rate_limit *a = left, *b = right;

    return GS_CMP(a->id, b->id);
}

void
model_budgets(const struct model *m, struct gs_arena *a, struct model_budgets *out)
{
    out->count = 0;
    GS_VEC_EACH(const struct object_host, h, &m->objects.rate_limits) {
        GS_WORK_ON(object_subject(h->o));
        for (size_t k = 0; k < h->o->active->object->rate.limits.count; k++) {
            struct rate_limit l;

            if (!h->o->active->object->rate.limits.items[k].reset.place.given)
                continue;
            l = build_limit(a, h->o, k, 0, true);
            if (is_for_own_callers(h, a))
                confine(&l, h->o->ns, a, 0);
            *GS_VEC_PUSH(out) = l;
        }
    }
    GS_VEC_SORT(out, compare_ids);
}

void
model_budget_service(const struct model *m, const struct rate_limit *budget, struct gs_slice *ns,
                     struct gs_slice *service)
{
    struct gs_slice name = budget->object, rest, first, second;
    char key[POLICY_KEY_TEXT];
    const struct object *o;

    (void)gs_slice_cut(&name, '/', ns);
    (void)policy_key(POLICY_RATE_LIMIT, *ns, name, key);
    o = objects_find(&m->objects, gs_slice_str(key));
    rest = *service = o && o->active ? o->active->object->rate.host.text : name;
    if (gs_slice_find(rest, '.') < 0 || !gs_slice_cut(&rest, '.', &first))
        return;
    second = gs_slice_before(rest, '.');
    if (gs_slice_eq(rest, *ns) ||
        gs_slice_starts(gs_slice_from(rest, second.len), GS_SLICE(".svc"))) {
        *service = first;
        *ns = second;
    }
}
