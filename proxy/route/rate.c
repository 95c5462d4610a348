/* rate.c - limits rates by the generic cell rate algorithm (ITU-T I.371). That is a token bucket
 * whose whole state is the time at which it is full again. So a request costs one compare-and-swap,
 * and a full bucket can be given to another key without losing anything.
 *
 * Limits per header value have a table of their own, because clients choose those values and could
 * fill it. In a full table, a new value replaces the one that has used the least of its allowance,
 * but never one that has used more than half. Failing that, the new value shares the bucket for
 * requests without the header. The exception is a tenant: in a full table, it loses buckets to the
 * limits of others, whatever those buckets have used. */
#include "proxy/route/rate.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/limits/spending.h>
#include <gossamer/mcp_call.h>
#include <gossamer/base/path.h>

#include "proxy/route/match.h"
#include "proxy/route/per_value.h"
#include "proxy/route/run.h"
#include "proxy/state/local.h"

#define WAYS 16           /* buckets that one key may use */
#define OWNER_UNKNOWN 2   /* of a tenant's bucket from a take-over, until it is used */
#define RESERVED_WAIT_S 5 /* Retry-After, if requests in flight have reserved a budget */
#define NS_PER_S UINT64_C(1000000000)

struct bucket {
    _Atomic uint64_t key, full_ns;
    _Atomic uint64_t owner;    /* see rate_limit.owner */
    _Atomic uint64_t burst_ns; /* only in by_header: the time to refill the whole bucket */
};

struct rates {
    uint64_t secret;
    _Atomic uint64_t overflows;
    struct bucket configured[RATE_BUCKETS], by_header[RATE_BUCKETS]; /* unused pages cost nothing */
};

struct rates *
rate_new(uint64_t secret)
{
    struct rates *r = gs_calloc(1, sizeof(*r));

    r->secret = secret;
    return r;
}

void
rate_free(struct rates *r)
{
    gs_free(r);
}

/* A peer that is no full node may report any rule, so its report only adds limits. A path with
 * several readings also meets the limits of the other rules that it may match. */
static bool
takes_route(struct gs_slice name, const struct caller *from, const struct route_table *routes,
            const struct head *h)
{
    if (from->has_rule && gs_slice_eq(from->rule, name))
        return true;
    if (from->has_rule && from->is_rule_trusted && path_is_plain(path_without_query(h->path)))
        return false;
    return routes && route_may_match(routes, name, from, h);
}

bool
rate_applies(const struct rate_limit *l, const struct caller *from,
             const struct route_table *routes, const struct head *h)
{
    const struct route_rule conditions = { .matches = l->matches, .match_count = l->match_count };
    /* A limit that names a route counts only the requests that really take that route. With
     * may_be_any, an unidentified caller would match every route's condition on the caller. So the
     * route is looked up with a copy of the caller that has neither this flag nor
     * has_unknown_labels. */
    struct caller routed = *from;

    routed.may_be_any = routed.has_unknown_labels = false;
    if (l->caller.len > 0 && !from->may_be_any && !gs_slice_eq(gs_slice_str(from->name), l->caller))
        return false;
    if (l->route.len > 0 && !takes_route(l->route, &routed, routes, h))
        return false;
    return route_may_match(&(struct route_table){ .rules = &conditions, .rule_count = 1 },
                           GS_SLICE_NONE, from, h);
}

bool
rate_depends_on_caller(struct host_target to, const struct caller *from, const struct head *h)
{
    struct caller anyone = *from;

    anyone.may_be_any = true;
    for (uint32_t i = 0; to.vhost && i < to.vhost->limit_count; i++) {
        const struct rate_limit *l = &to.vhost->limits[i];
        bool names_caller = l->per_caller || l->caller.len > 0;

        if (rate_applies(l, &anyone, to.routes, h) &&
            (names_caller || !rate_applies(l, from, to.routes, h)))
            return true;
    }
    return false;
}

static struct bucket *
set_of(struct bucket *table, uint64_t key)
{
    return &table[key % (RATE_BUCKETS / WAYS) * WAYS];
}

static unsigned
count_owned(const struct bucket *set, uint64_t owner)
{
    unsigned count = 0;

    for (const struct bucket *b = set; b < set + WAYS; b++)
        count += b->owner == owner;
    return count;
}

static struct bucket *
reassign(struct bucket *b, uint64_t key, uint64_t now_ns)
{
    if (b && atomic_exchange(&b->key, key) != key)
        atomic_store(&b->full_ns, now_ns);
    return b;
}

/* `owner` needs a bucket in a full set. Returns one of the tenant that holds the most there, or
 * NULL if none must give one up. An owner without a bucket in the set may take any tenant's. Beyond
 * that, a tenant gets one only if that makes the numbers more even, and trusted limits (owner 0)
 * get all but a tenant's last. Trusted limits never lose one. */
static struct bucket *
find_excess(struct bucket *set, uint64_t owner)
{
    unsigned own = count_owned(set, owner), most = own > 0 && owner != 0 ? own + 1 : own > 0;
    struct bucket *found = NULL;

    for (struct bucket *b = set; b < set + WAYS; b++) {
        unsigned held = b->owner != 0 && b->owner != owner ? count_owned(set, b->owner) : 0;

        if (held > most) {
            most = held;
            found = b;
        }
    }
    return found;
}

/* Returns the key's bucket, or claims a bucket that has refilled completely, or one of a tenant
 * that has too many. Otherwise it returns NULL. If two workers claim one bucket for different keys
 * at the same moment, one request is counted for the wrong key. */
static struct bucket *
find_bucket(struct rates *r, struct bucket *set, uint64_t key, uint64_t owner, uint64_t now_ns)
{
    for (struct bucket *b = set; b < set + WAYS; b++) {
        if (atomic_load(&b->key) == key)
            return b;
    }
    for (struct bucket *b = set; b < set + WAYS; b++) {
        uint64_t former = atomic_load(&b->key);

        if ((atomic_load(&b->full_ns) <= now_ns &&
             atomic_compare_exchange_strong(&b->key, &former, key)) ||
            atomic_load(&b->key) == key)
            return b;
    }
    r->overflows++;
    return reassign(find_excess(set, owner), key, now_ns);
}

/* Each key may use only one set of WAYS token buckets. This finds the owner's bucket in that set
 * that has spent the smallest part of its tokens, and reassigns it to `key`. Returns NULL if every
 * such bucket has spent more than half of its tokens. */
static struct bucket *
replace_least_used(struct bucket *set, uint64_t key, uint64_t owner, uint64_t now_ns)
{
    struct bucket *found = NULL;
    double least = 0.5;

    for (struct bucket *b = set; b < set + WAYS; b++) {
        int64_t used_ns = (int64_t)(atomic_load(&b->full_ns) - now_ns);
        double used = (double)used_ns / (double)(atomic_load(&b->burst_ns) + 1);

        if (used <= least && b->owner == owner) {
            least = used;
            found = b;
        }
    }
    return reassign(found, key, now_ns);
}

static struct bucket *
bucket_of_value(struct rates *r, const struct rate_limit *l, uint64_t key, uint64_t now_ns)
{
    struct bucket *set = set_of(r->by_header, key), *b = find_bucket(r, set, key, l->owner, now_ns);

    if (!b)
        b = replace_least_used(set, key, l->owner, now_ns);
    if (b)
        atomic_store_explicit(&b->burst_ns, l->burst * l->interval_ns, memory_order_relaxed);
    return b;
}

static const char *
find_run(const struct caller *from, const struct head *h, char out[static RUN_TEXT])
{
    return h->mcp && h->mcp->run ? memcpy(out, h->mcp->run, RUN_TEXT)
                                 : run_of(h, from->command, out);
}

/* Returns the bucket that the request counts against, or NULL if `l` is a budget or does not
 * apply. A limit of a tenant also gets none if trusted limits fill its set. */
static struct bucket *
bucket_of(struct rates *r, const struct rate_limit *l, const struct rate_request *q)
{
    const char *caller = q->from->name;
    struct gs_slice value = GS_SLICE_NONE;
    struct bucket *b = NULL, *set;
    uint64_t key = l->id;
    char run[RUN_TEXT];

    if (l->allowance > 0 || !rate_applies(l, q->from, q->routes, q->head))
        return NULL;
    if (l->owner != 0) /* so that a tenant cannot aim at the buckets of another limit */
        key = gs_hash(&l->id, sizeof(l->id), r->secret ^ l->owner);
    if (l->per_caller)
        key = gs_hash(caller, strlen(caller), key);
    if (l->per_run && !find_run(q->from, q->head, run))
        return NULL;
    if (l->per_header.len > 0)
        value =
            l->per_run ? gs_slice_str(run) : per_value_find(q->head, l->per_header, l->per_member);
    /* The user in the body counts only for budgets, also if one of those has had it read. */
    if (value.ptr && !(q->head->mcp && value.ptr == q->head->mcp->user.ptr))
        b = bucket_of_value(r, l, gs_hash(value.ptr, value.len, key ^ r->secret), q->now_ns);
    set = set_of(r->configured, key);
    if (!b)
        b = find_bucket(r, set, key, l->owner, q->now_ns);
    /* In a full set, share a bucket, but never one whose state another owner decides. */
    for (unsigned i = 0; !b && i < WAYS; i++)
        b = set[i].owner == l->owner ? &set[i] : NULL;
    if (b && b->owner != l->owner)
        b->owner = l->owner;
    return b;
}

/* Takes one token and returns 0. If there is none, returns the nanoseconds until there is one. */
static uint64_t
take(struct bucket *b, const struct rate_limit *l, uint64_t now_ns)
{
    uint64_t latest_ns = now_ns + l->burst * l->interval_ns;
    uint64_t full_ns = atomic_load(&b->full_ns), next_ns;

    do {
        next_ns = (full_ns > now_ns ? full_ns : now_ns) + l->interval_ns;
        if (next_ns > latest_ns)
            return next_ns - latest_ns;
    } while (!atomic_compare_exchange_weak(&b->full_ns, &full_ns, next_ns));
    return 0;
}

static void
give_back(struct bucket *b, const struct rate_limit *l)
{
    uint64_t full_ns = b ? atomic_load(&b->full_ns) : 0;

    while (b && full_ns >= l->interval_ns &&
           !atomic_compare_exchange_weak(&b->full_ns, &full_ns, full_ns - l->interval_ns))
        ;
}

struct host_target
rate_destination(const struct snapshot *root, const struct service *s)
{
    struct host_target t = s ? snapshot_find_service(root, s, s->ns) : (struct host_target){ NULL };

    return t.vhost && t.vhost->limit_count > 0 ? t : (struct host_target){ NULL };
}

unsigned
rate_traits(const struct virtual_host *host, const struct caller *from)
{
    unsigned traits = 0;

    for (uint32_t i = 0; host && i < host->limit_count; i++) {
        const struct rate_limit *l = &host->limits[i];

        if (from && l->tenant.len > 0 && !gs_slice_eq(l->tenant, from->ns))
            continue;
        traits |=
            RATE_ANY | (l->allowance > 0 ? RATE_BUDGET : 0) | (l->counts_tokens ? RATE_TOKENS : 0);
        if (l->match_count > 0 || l->route.len > 0 || l->per_header.len > 0 || l->counts_tokens)
            traits |= RATE_NEEDS_HTTP;
    }
    return traits;
}

bool
rate_has_budget(const struct snapshot *root, const struct service *s, const struct caller *from)
{
    return rate_traits(rate_destination(root, s).vhost, from) & RATE_BUDGET;
}

/* Adds the host's budgets that apply to the request to the list. It skips those that are listed
 * already, because a budget for all ports may be in both the called host and the destination. */
static void
find_budgets(const struct virtual_host *host, const struct route_table *routes,
             const struct rate_request *q, const struct rate_limit **list, uint32_t *count)
{
    uint32_t earlier = *count;

    for (uint32_t i = 0; host && i < host->limit_count; i++) {
        const struct rate_limit *l = &host->limits[i];
        bool is_new = l->allowance > 0 && !(l->counts_tokens && q->is_exempt);

        for (uint32_t k = 0; is_new && k < earlier; k++)
            is_new = list[k]->id != l->id;
        if (is_new && rate_applies(l, q->from, routes, q->head))
            list[(*count)++] = l;
    }
}

const char *
rate_value(const struct rate_limit *l, const struct caller *from, const struct head *h,
           char out[static SPENDING_VALUE_MAX + 1])
{
    if (l->per_run)
        return find_run(from, h, out);
    return l->per_header.len > 0 ? per_value_name(h, l->per_header, l->per_member, out) : NULL;
}

/* Returns an array with the request's header value for each budget, which the caller must free.
 * Returns NULL if there is no value for any budget. */
static struct spending_value *
find_values(const struct spending_request *r, const struct rate_request *q)
{
    struct spending_value *values = NULL, v;

    for (uint32_t i = r->count; i-- > 0;) {
        if (!rate_value(r->budgets[i], q->from, q->head, v.text))
            continue;
        v.is_header =
            r->budgets[i]->per_member.len == 0 && mcp_key_of(r->budgets[i]->per_header) == MCP_KEYS;
        values = values ?: gs_calloc(r->count, sizeof(*values));
        values[i] = v;
        if (q->value && !r->budgets[i]->per_run &&
            (v.is_header || !q->value->text[0] || !q->value->is_header))
            *q->value = v;
    }
    return values;
}

const struct rate_limit *
rate_take_budgets(const struct virtual_host *host, const struct rate_request *q, uint32_t *wait_s)
{
    const struct virtual_host *second = q->destination.vhost;
    struct spending_request r = { .caller = q->from->name,
                                  .in_flight = q->in_flight,
                                  .output_nanos = q->output_nanos,
                                  .now_ms = q->now_ns / 1000000 };
    size_t most = (host ? host->limit_count : 0) + (second ? second->limit_count : 0);
    const struct rate_limit **budgets = gs_alloc((most + 1) * sizeof(*budgets)), *empty = NULL;
    struct spending_charge *charge = NULL;

    find_budgets(host, q->routes, q, budgets, &r.count);
    find_budgets(second, q->destination.routes, q, budgets, &r.count);
    r.budgets = budgets;
    r.values = find_values(&r, q);
    if (r.count > 0)
        empty = spending_take(q->spending, &r, &charge);
    gs_free(r.values);
    gs_free(budgets);
    if (q->charge)
        *q->charge = charge;
    else if (charge)
        spending_settle(charge, (struct spending_cost){ .requests = 1 });
    if (empty) {
        uint64_t wall_ms = spending_wall_ms(q->spending, r.now_ms);

        *wait_s =
            (uint32_t)((spending_window(empty->reset, wall_ms).end_ms - wall_ms + 999) / 1000);
    }
    return empty;
}

const struct rate_limit *
rate_take(struct rates *r, const struct virtual_host *host, const struct rate_request *q,
          uint32_t *wait_s)
{
    const struct rate_limit *reached = NULL;
    bool has_budget = q->destination.vhost != NULL;
    uint32_t taken = 0;

    GS_DEBUG_ASSERT(r);
    while (taken < host->limit_count && !reached) {
        const struct rate_limit *l = &host->limits[taken];
        struct bucket *b = bucket_of(r, l, q);
        uint64_t wait_ns = b ? take(b, l, q->now_ns) : 0;

        GS_ASSERT(l->interval_ns > 0 || l->allowance > 0);
        has_budget = has_budget || l->allowance > 0;
        if (wait_ns > 0) {
            *wait_s = (uint32_t)((wait_ns + NS_PER_S - 1) / NS_PER_S);
            reached = l;
        }
        taken += wait_ns == 0;
    }
    if (!reached && has_budget)
        reached = rate_take_budgets(host, q, wait_s);
    for (uint32_t k = 0; reached && k < taken; k++)
        give_back(bucket_of(r, &host->limits[k], q), &host->limits[k]);
    return reached;
}

enum reason
rate_explain_budget(struct spending_refusal why, uint64_t wall_ms,
                    char details[static ROUTE_DETAILS_BYTES], uint32_t *wait_s)
{
    const char *before_value = why.has_values ? ", for all calls without one" : "";
    char time[GS_TIME_TEXT];

    *wait_s = why.end_ms > wall_ms ? (uint32_t)((why.end_ms - wall_ms + 999) / 1000) : 1;
    switch (why.state) {
    case SPENDING_NO_ROOM:
        (void)snprintf(details, ROUTE_DETAILS_BYTES,
                       "the budgets of its namespace have too many accounts on this node: %s",
                       why.budget);
        return REASON_BUDGET;
    case SPENDING_POOL_USED_UP:
        (void)snprintf(details, ROUTE_DETAILS_BYTES,
                       "this node has too many accounts, so further callers and users share one "
                       "allowance, of which nothing is left: %s",
                       why.budget);
        return REASON_RATE_LIMITED;
    case SPENDING_USED_UP:
        (void)snprintf(details, ROUTE_DETAILS_BYTES, "%s: %s%s%s; it is reset at %s",
                       reason_info(REASON_BUDGET)->text, why.budget,
                       why.value[0] ? " " : before_value, why.value,
                       gs_time_text(why.end_ms, time));
        return REASON_BUDGET;
    default: /* with SPENDING_LEFT, a reservation has just ended, or is on the same socket */
        (void)snprintf(details, ROUTE_DETAILS_BYTES,
                       "%s; requests in flight have reserved the rest", why.budget);
        *wait_s = RESERVED_WAIT_S;
        return REASON_RATE_LIMITED;
    }
}

enum reason
rate_explain(const struct rate_limit *l, const struct rate_request *q,
             char details[static ROUTE_DETAILS_BYTES], uint32_t *wait_s)
{
    uint64_t now_ms = q->now_ns / 1000000, wall_ms;
    char text[SPENDING_VALUE_MAX + 1];
    const char *value = rate_value(l, q->from, q->head, text);

    if (l->allowance == 0) {
        (void)snprintf(details, ROUTE_DETAILS_BYTES, "%.*s", GS_SLICE_FMT(l->text));
        return REASON_RATE_LIMITED;
    }
    wall_ms = spending_wall_ms(q->spending, now_ms);
    return rate_explain_budget(
        (struct spending_refusal){ spending_state(q->spending, l, q->from->name, value, now_ms),
                                   l->text.ptr, value ?: "", l->per_header.len > 0,
                                   spending_window(l->reset, wall_ms).end_ms },
        wall_ms, details, wait_s);
}

uint64_t
rate_overflows(const struct rates *r)
{
    return r->overflows;
}

/* ---- take-overs ---- */

bool
rate_export(const struct rates *r, uint64_t *at, uint64_t values[static 3])
{
    for (; *at < 2 * RATE_BUCKETS; ++*at) {
        const struct bucket *b =
            &(*at < RATE_BUCKETS ? r->configured : r->by_header)[*at % RATE_BUCKETS];

        if (b->full_ns == 0)
            continue;
        values[0] = b->key;
        values[1] = b->full_ns;
        values[2] = b->burst_ns / 2 * 2 + (b->owner != 0); /* odd: it is a tenant's */
        return true;
    }
    return false;
}

void
rate_import(struct rates *r, uint64_t at, const uint64_t values[static 3])
{
    struct bucket *b = &(at < RATE_BUCKETS ? r->configured : r->by_header)[at % RATE_BUCKETS];

    b->owner = values[2] % 2 ? OWNER_UNKNOWN : 0;
    b->key = values[0];
    b->full_ns = values[1];
    b->burst_ns = values[2];
}

uint64_t
rate_secret(const struct rates *r)
{
    return r->secret;
}

void
rate_set_secret(struct rates *r, uint64_t secret)
{
    r->secret = secret;
}
