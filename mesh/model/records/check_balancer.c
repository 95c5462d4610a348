/* check_balancer.c - validates `loadBalancer` in a DestinationRule: the algorithm, consistent
 * hashing, localities and warm-up. */

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"

static bool
is_prime(uint32_t n)
{
    for (uint64_t i = 2; i * i <= n; i++) {
        if (n % i == 0)
            return false;
    }
    return n >= 2;
}

static void
check_cookie_text(struct reader *r, const char *field, const struct policy_text *t)
{
    bool valid = GS_ALL(i, t->text.len,
                        t->text.ptr[i] != ';' && !gs_slice_control(gs_slice_from(t->text, i)));

    reader_require(r, valid, field, t->place, "must not contain ';' or control characters");
}

static void
check_cookie_name(struct reader *r, const struct policy_text *name)
{
    if (!reader_missing(r, "name", name->place, "a name is required"))
        reader_require(r, is_header_name(name->text), "name", name->place,
                       "not a valid name in a cookie");
}

static void
check_cookie(struct reader *r, const struct dr_cookie *c)
{
    READER_IN(r, GS_SLICE("httpCookie"));

    check_cookie_name(r, &c->name);
    check_cookie_text(r, "path", &c->path);
    (void)reader_enter(r, GS_SLICE("attributes"));
    for (size_t i = 0; i < c->attributes.count; i++) {
        READER_IN_INDEX(r, i);

        check_cookie_name(r, &c->attributes.items[i].name);
        check_cookie_text(r, "value", &c->attributes.items[i].value);
        for (size_t k = 0; k < i; k++)
            reader_require(
                r, !gs_slice_eq(c->attributes.items[k].name.text, c->attributes.items[i].name.text),
                "name", c->attributes.items[i].name.place, "this attribute is already in the list");
    }
}

static void
check_hash(struct reader *r, const struct dr_hash *h)
{
    READER_IN(r, GS_SLICE("consistentHash"));
    int keys = h->header.place.given + h->cookie.place.given + h->source.place.given +
               h->parameter.place.given;
    int tables = h->ring.place.given + h->maglev.place.given + (h->old_ring_size.n > 0);

    reader_require(r, keys <= 1, NULL, h->place,
                   "only one of httpHeaderName, httpCookie, useSourceIp and "
                   "httpQueryParameterName is allowed");
    reader_require(r, tables <= 1, NULL, h->place,
                   "only one of ringHash, maglev and minimumRingSize is allowed");
    reader_require(r, !h->maglev.place.given || is_prime(h->maglev.size.n), "maglev.tableSize",
                   h->maglev.size.place, "must be a prime number, such as 65537");
    if (h->ring.size.n > HASH_TABLE_MAX || h->old_ring_size.n > HASH_TABLE_MAX ||
        h->maglev.size.n > HASH_TABLE_MAX)
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PARTLY, h->place,
                       "the table is limited to %d entries", HASH_TABLE_MAX);
    if (h->cookie.place.given)
        check_cookie(r, &h->cookie);
}

static void
check_pattern(struct reader *r, const char *field, struct gs_slice rest, struct policy_place at)
{
    struct gs_slice part;
    bool valid = rest.len > 0;

    for (int parts = 1; valid && gs_slice_cut(&rest, '/', &part); parts++) {
        bool may_be_star = part.len == 1 && !rest.ptr;

        valid = parts <= 3 && part.len > 0 && (gs_slice_find(part, '*') < 0 || may_be_star);
    }
    reader_require(r, valid, field, at,
                   "must be REGION, REGION/ZONE or REGION/ZONE/SUBZONE; the last part may be *");
}

static void
check_distributes(struct reader *r, const struct dr_locality *l)
{
    READER_IN(r, GS_SLICE("distribute"));

    for (size_t i = 0; i < l->distributes.count; i++) {
        const struct dr_distribute *d = &l->distributes.items[i];
        READER_IN_INDEX(r, i);
        uint64_t sum = 0;

        check_pattern(r, "from", d->from.text, d->from.place);
        for (size_t k = 0; k < i; k++)
            reader_require(r, !gs_slice_eq(l->distributes.items[k].from.text, d->from.text), "from",
                           d->from.place, "this locality is already in the list");
        GS_VEC_EACH(const struct policy_named_int, to, &d->to) {
            check_pattern(r, "to", to->name, to->name_place);
            reader_require(r, to->value.n > 0, "to", to->value.place, "a weight must not be 0");
            sum += to->value.n;
        }
        reader_require(r, sum == 100, "to", d->to.place, "the weights must add up to 100");
    }
}

static bool
is_region(struct gs_slice s)
{
    return gs_slice_find(s, '/') < 0 && gs_slice_find(s, '*') < 0;
}

static void
check_failovers(struct reader *r, const struct dr_locality *l)
{
    READER_IN(r, GS_SLICE("failover"));

    for (size_t i = 0; i < l->failovers.count; i++) {
        const struct dr_failover *f = &l->failovers.items[i];
        READER_IN_INDEX(r, i);

        reader_require(r,
                       is_region(f->from.text) && is_region(f->to.text) &&
                           !gs_slice_eq(f->from.text, f->to.text),
                       NULL, f->place, "from and to must be different regions, without / or *");
    }
}

/* Checks an item of failoverPriority. A label without a value means "the same value as the caller".
 * A node computes one set of priorities for all its callers, so that form is supported only for
 * labels of the node, such as its zone. */
static void
check_priority(struct reader *r, const struct policy_text *t)
{
    if (!t->place.given || gs_slice_find(t->text, '=') > 0 ||
        gs_slice_starts(t->text, GS_SLICE("topology.")) ||
        gs_slice_eq(t->text, GS_SLICE("kubernetes.io/hostname")))
        return;
    reader_error(r, "failoverPriority", CODE_POLICY_UNSUPPORTED, t->place,
                 "labels of the caller are not supported here in this version");
    gs_problem_hint(r->problems, "name the preferred value: %.*s=VALUE", GS_SLICE_FMT(t->text));
}

static void
check_locality(struct reader *r, const struct dr_locality *l)
{
    READER_IN(r, GS_SLICE("localityLbSetting"));

    reader_require(r, l->distributes.count == 0 || l->failovers.count + l->priorities.count == 0,
                   NULL, l->place,
                   "distribute cannot be combined with failover or failoverPriority");
    check_distributes(r, l);
    check_failovers(r, l);
    for (size_t i = 0; i < l->priorities.count; i++)
        check_priority(r, &l->priorities.items[i]);
}

void
check_balancer(struct reader *r, const struct dr_balancer *b)
{
    READER_IN(r, GS_SLICE("loadBalancer"));
    const struct dr_warmup *w = &b->warmup;

    reader_require_word(r, "simple", &b->simple,
                        "LEAST_REQUEST, ROUND_ROBIN, RANDOM, PASSTHROUGH, LEAST_CONN, UNSPECIFIED");
    reader_require(r, !b->simple.place.given || !b->hash.place.given, NULL, b->place,
                   "only one of simple and consistentHash is allowed");
    reader_require(r, !w->place.given || !b->old_warmup.place.given, NULL, b->place,
                   "only one of warmup and warmupDurationSecs is allowed");
    if (w->place.given)
        (void)reader_missing(r, "warmup.duration", w->duration.place, "a duration is required");
    reader_require(r, !w->aggression.place.given || w->aggression.millionths > 0,
                   "warmup.aggression", w->aggression.place, "must be greater than 0");
    check_hash(r, &b->hash);
    check_locality(r, &b->locality);
}
