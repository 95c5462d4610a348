/* override_splits.c - describes rules as splits, finds the split that fits a rule, and gives the
 * rule its weights. The functions change no stored object. Start reading at overrides_match(). */
#include "mesh/model/catalog/overrides.h"

#include <inttypes.h>

#include <gossamer/base/pulse.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/host.h"
#include "mesh/model/records/http_route.h"

#define SHARES_NAMED_MAX 8 /* versions in one message */

static bool
is_added(const struct override_destination *d)
{
    return !d->own_weight.place.given;
}

/* ---- the limit on work ---- */

bool
overrides_spend(const struct override_table *t, uint64_t cost)
{
    if (!t->steps)
        return true;
    *t->steps -= GS_MIN(*t->steps, cost);
    return *t->steps > 0;
}

static uint64_t
count_subsets(struct object_range rules)
{
    uint64_t count = rules.count;

    GS_EACH(const struct object_host, h, rules.items, rules.count)
        count += h->o->active->object->dr.subsets.count;
    return count;
}

/* Like objects_subset(), but it pays for the search, and for a copy of the subset's labels. */
static const struct dr_subset *
look_up(const struct override_table *t, struct gs_slice ns, struct gs_slice host,
        struct gs_slice name)
{
    struct object_range wildcards = { t->subsets->items, 0 };
    const struct dr_subset *found;

    if (!t->steps || name.len == 0)
        return objects_subset(t->subsets, ns, host, name);
    if (*t->steps == 0)
        return NULL;
    while (wildcards.count < t->subsets->count &&
           wildcards.items[wildcards.count].host.ptr[0] == '*')
        wildcards.count++;
    (void)overrides_spend(t, count_subsets(objects_of_host(t->subsets, host)) +
                                 count_subsets(wildcards));
    found = objects_subset(t->subsets, ns, host, name);
    for (size_t i = 0; found && i < found->labels.count; i++) {
        const struct policy_pair *l = &found->labels.items[i];

        (void)overrides_spend(t, sizeof(*l) + l->name.len + l->value.len);
    }
    return found;
}

/* To compare two splits takes at most the product of their sizes. */
static uint64_t
size_of(const struct override_split *s)
{
    uint64_t size = 0;

    GS_VEC_EACH(const struct override_destination, d, &s->destinations)
        size += 4 + d->labels.count;
    return size;
}

/* ---- a rule as a split ---- */

struct policy_labels
overrides_labels(const struct dr_subset *subset)
{
    struct policy_labels labels = { .count = 0 };

    if (subset)
        labels = subset->labels;
    labels.place = (struct policy_place){ .given = subset != NULL };
    return labels;
}

static struct override_destination
destination(struct gs_slice host, uint16_t port, uint32_t weight, struct gs_arena *a)
{
    return (struct override_destination){ .place.given = true,
                                          .host = policy_text(gs_arena_copy(a, host)),
                                          .port = policy_port(port),
                                          .own_weight = policy_int(weight),
                                          .weight = policy_int(weight) };
}

static struct policy_text
selector_of(const struct override_table *t, struct gs_slice host, struct gs_slice ns,
            struct gs_arena *a)
{
    uint64_t hash = catalog_selector_hash(catalog_host(t->catalog, host, ns));

    return policy_text(hash != 0 ? GS_ARENA_SLICE(a, "h%016" PRIx64, hash) : GS_SLICE_NONE);
}

static struct override_split
new_split(size_t room, struct gs_arena *a)
{
    struct override_split s = { .place.given = true, .destinations.place.given = true };

    s.destinations.items = gs_arena_alloc(a, (room + 1) * sizeof(*s.destinations.items));
    return s;
}

/* The only destination of a rule gets all requests, whatever weight is written beside it. */
static struct override_split
describe_destinations(const struct override_table *t, struct gs_slice ns, const struct vs_rule *r,
                      struct gs_arena *a)
{
    struct override_split s = new_split(r->destinations.count, a);
    char text[HOST_TEXT];

    GS_VEC_EACH(const struct vs_destination, d, &r->destinations) {
        struct override_destination *out = &s.destinations.items[s.destinations.count++];

        *out = destination(host_canonical(d->to.host.text, ns, text), d->to.port.number.n,
                           r->destinations.count == 1 ? 100 : d->weight.n, a);
        out->subset = policy_text(d->to.subset.text);
        out->labels = overrides_labels(look_up(t, ns, out->host.text, out->subset.text));
        if (out->subset.text.len == 0)
            out->selector = selector_of(t, out->host.text, ns, a);
    }
    return s;
}

static struct override_split
describe_backends(const struct override_table *t, struct gs_slice ns, const struct hr_rule *r,
                  struct gs_arena *a)
{
    struct override_split s = new_split(r->backends.count, a);
    char text[HOST_TEXT];

    GS_VEC_EACH(const struct hr_backend, b, &r->backends) {
        struct override_destination *out = &s.destinations.items[s.destinations.count++];

        *out =
            destination(http_route_host(&b->to, ns, text), b->to.port.n, http_route_weight(b), a);
        out->selector = selector_of(t, out->host.text, ns, a);
    }
    return s;
}

static size_t
count_rules(const struct policy_object *route)
{
    if (policy_kind_has_parents(route->kind))
        return route->route.rules.count;
    return route->vs.rules.count + route->vs.tls.count + route->vs.tcp.count;
}

static bool
has_match(const struct policy_object *route, size_t i)
{
    return route->kind == POLICY_VIRTUAL_SERVICE && vs_rule_at(&route->vs, i)->matches.count > 0;
}

/* No split changes a rule that pins certain callers to one version. */
static struct override_split
describe_rule(const struct override_table *t, const struct policy_object *route, size_t i,
              struct gs_arena *a)
{
    const struct override_split none = { .place.given = false };
    size_t count = policy_kind_has_parents(route->kind)
                       ? route->route.rules.items[i].backends.count
                       : vs_rule_at(&route->vs, i)->destinations.count;

    if (!overrides_spend(t, (count + 1) * sizeof(struct override_destination)))
        return none;
    if (policy_kind_has_parents(route->kind))
        return describe_backends(t, route->ns, &route->route.rules.items[i], a);
    if (has_match(route, i) && overrides_is_pinned(vs_rule_at(&route->vs, i)))
        return none;
    return describe_destinations(t, route->ns, vs_rule_at(&route->vs, i), a);
}

/* ---- the table ---- */

/* Both hashes are sums, because the order of destinations and of labels has no meaning. */
static uint64_t
hash_destination(const struct override_destination *d)
{
    return gs_hash(d->host.text.ptr, d->host.text.len, (uint64_t)d->own_weight.n << 16 | d->port.n);
}

static uint64_t
key_of(const struct override_split *s)
{
    uint64_t sum = 0;

    GS_VEC_EACH(const struct override_destination, d, &s->destinations)
        sum += is_added(d) ? 0 : hash_destination(d);
    return sum;
}

static uint64_t
subject_of(const struct override_split *s)
{
    uint64_t sum = key_of(s);

    GS_VEC_EACH(const struct override_destination, d, &s->destinations) {
        if (d->selector.text.len > 0)
            sum += gs_hash(d->selector.text.ptr, d->selector.text.len, hash_destination(d));
        for (size_t i = 0; i < d->labels.count && !is_added(d); i++) {
            const struct policy_pair *l = &d->labels.items[i];

            sum += gs_hash(l->value.ptr, l->value.len,
                           gs_hash(l->name.ptr, l->name.len, hash_destination(d)));
        }
    }
    return sum;
}

struct override_entry *
overrides_add(struct override_table *t, struct gs_slice ns, struct gs_slice name,
              const struct override_split *split, uint64_t hlc)
{
    struct override_entry *e = GS_VEC_PUSH(t);

    *e = (struct override_entry){ .split = split,
                                  .ns = ns,
                                  .name = name,
                                  .hlc = hlc,
                                  .key = key_of(split),
                                  .subject = subject_of(split),
                                  .state = OVERRIDE_UNUSED };
    return e;
}

void
overrides_add_object(struct override_table *t, const struct policy_object *o,
                     const struct policy_object *namesake, uint64_t hlc, struct gs_arena *a)
{
    static const struct override_split empty;
    struct weight_override w = o->override;
    bool is_derived = w.splits.count == 0;

    if (is_derived && namesake)
        overrides_describe(t, namesake, overrides_read_rules(&w, namesake, a), a, &w);
    GS_VEC_EACH(const struct override_split, s, &w.splits)
        overrides_add(t, o->ns, o->name, s, hlc)->is_derived = is_derived;
    if (w.splits.count == 0)
        (void)overrides_add(t, o->ns, o->name, &empty, hlc);
}

static int
compare_key(const struct override_entry *e, struct gs_slice ns, uint64_t key)
{
    return gs_slice_cmp(e->ns, ns) ?: GS_CMP(e->key, key);
}

static int
compare_entries(const void *left, const void *right)
{
    const struct override_entry *a = left, *b = right;
    int order = compare_key(a, b->ns, b->key) ?: GS_CMP(b->hlc, a->hlc);

    order = order ?: gs_slice_cmp(a->name, b->name);
    return order ?: GS_CMP(a->subject, b->subject);
}

void
overrides_sort(struct override_table *t)
{
    GS_VEC_SORT(t, compare_entries);
}

size_t
overrides_lower_bound(const struct override_table *t, struct gs_slice ns, uint64_t key)
{
    return GS_VEC_LOWER_BOUND(t, e, compare_key(e, ns, key) < 0);
}

bool
overrides_has_namespace(const struct override_table *t, struct gs_slice ns)
{
    size_t at = overrides_lower_bound(t, ns, 0);

    return at < t->count && gs_slice_eq(t->items[at].ns, ns);
}

/* ---- does a split fit a rule? ---- */

static bool
has_same_name(const struct override_destination *a, const struct override_destination *b)
{
    return gs_slice_eq(a->subset.text, b->subset.text);
}

/* The labels of a subset that nothing defines are unknown, and not different: its DestinationRule
 * may still arrive. A team may also delete the subset of a version that it has retired, and that
 * must not send the requests back there. */
static bool
is_same_version(const struct override_destination *own, const struct override_destination *stored)
{
    if (!gs_slice_eq(own->host.text, stored->host.text) || own->port.n != stored->port.n)
        return false;
    if (own->selector.text.len > 0 && stored->selector.text.len > 0)
        return gs_slice_eq(own->selector.text, stored->selector.text);
    if (own->subset.text.len == 0 || stored->subset.text.len == 0 || !stored->labels.place.given)
        return has_same_name(own, stored);
    if (!own->labels.place.given)
        return has_same_name(own, stored) || stored->weight.n == 0;
    return policy_labels_equal(&own->labels, &stored->labels);
}

/* Gives each destination of `rule` the new weight of its version in the split. Two subsets can have
 * the same labels, so those with equal names are paired first. */
static bool
pair_destinations(struct override_split *rule, const struct override_split *split)
{
    bool has_pair[ROUTE_BACKENDS_MAX] = { false }, is_taken[ROUTE_BACKENDS_MAX] = { false };
    size_t paired = 0;

    for (int by_name = 1; by_name >= 0; by_name--) {
        for (size_t i = 0; i < rule->destinations.count; i++) {
            struct override_destination *own = &rule->destinations.items[i];

            for (size_t k = 0; k < split->destinations.count && !has_pair[i]; k++) {
                const struct override_destination *stored = &split->destinations.items[k];

                if (is_taken[k] || is_added(stored) || own->own_weight.n != stored->own_weight.n ||
                    (by_name && !has_same_name(own, stored)) || !is_same_version(own, stored))
                    continue;
                own->weight = stored->weight;
                has_pair[i] = is_taken[k] = true;
                paired++;
            }
        }
    }
    return paired == rule->destinations.count &&
           GS_ALL(k, split->destinations.count,
                  is_taken[k] || is_added(&split->destinations.items[k]));
}

static const struct override_destination *
find_subset(const struct override_split *s, struct gs_slice name)
{
    GS_VEC_EACH(const struct override_destination, d, &s->destinations) {
        if (gs_slice_eq(d->subset.text, name))
            return d;
    }
    return NULL;
}

/* Returns a subset that has the labels of d under another name, and that the rule lacks. */
static const struct dr_subset *
find_renamed(const struct override_table *t, struct gs_slice ns, const struct override_split *rule,
             const struct override_destination *d)
{
    struct object_range range = objects_of_host(t->subsets, d->host.text);

    for (size_t i = 0; i < range.count && d->labels.place.given; i++) {
        GS_VEC_EACH(const struct dr_subset, s, &range.items[i].o->active->object->dr.subsets) {
            if (!overrides_spend(t, 1 + s->labels.count * d->labels.count))
                return NULL;
            if (policy_labels_equal(&s->labels, &d->labels) &&
                look_up(t, ns, d->host.text, s->name.text) == s && !find_subset(rule, s->name.text))
                return s;
        }
    }
    return NULL;
}

static bool
knows_labels(const struct override_split *rule)
{
    return GS_ANY(i, rule->destinations.count, rule->destinations.items[i].labels.place.given);
}

/* Appends a version that the rule itself lacks. Returns false if it gets requests, but the subsets
 * of its service no longer include it. A version without requests is simply left out then. */
static bool
add_destination(const struct override_table *t, struct gs_slice ns, struct override_split *rule,
                const struct override_destination *stored)
{
    const struct dr_subset *subset = look_up(t, ns, stored->host.text, stored->subset.text);
    struct override_destination d = *stored;

    if (!subset && (subset = find_renamed(t, ns, rule, stored)))
        d.subset = policy_text(subset->name.text);
    d.labels = overrides_labels(subset);
    if (!is_same_version(&d, stored) || find_subset(rule, d.subset.text) ||
        (!subset && knows_labels(rule)))
        return stored->weight.n == 0;
    if (subset || d.weight.n > 0)
        rule->destinations.items[rule->destinations.count++] = d;
    return true;
}

static bool
has_subsets(const struct override_split *s)
{
    return GS_ANY(i, s->destinations.count, s->destinations.items[i].subset.text.len > 0);
}

/* Beside subsets, a destination without one is removed; see overrides_set_weights(). */
static bool
changes_destinations(const struct override_split *s)
{
    GS_VEC_EACH(const struct override_destination, d, &s->destinations) {
        if (is_added(d) || d->subset.text.len == 0)
            return has_subsets(s);
    }
    return false;
}

/* If the split fits, this replaces *rule with a copy that has the split's weights. It adds no
 * backend to an HTTPRoute, because it would have to guess the port.
 *
 * Many splits can have the key of a rule without fitting it, and the arena may last for a whole
 * edit. So the attempt is made on the stack, and only a success allocates. */
static bool
fit(const struct override_table *t, const struct policy_object *route,
    const struct override_split *split, struct override_split *rule, struct gs_arena *a)
{
    struct override_destination scratch[2 * ROUTE_BACKENDS_MAX];
    struct override_split result = { .destinations.items = scratch };

    if (changes_destinations(split) &&
        (t->keeps_destinations || policy_kind_has_parents(route->kind)))
        return false;
    GS_ASSERT(rule->destinations.count + split->destinations.count <= GS_COUNT(scratch));
    result.destinations.count = rule->destinations.count;
    memcpy(result.destinations.items, rule->destinations.items,
           rule->destinations.count * sizeof(*rule->destinations.items));
    if (!pair_destinations(&result, split))
        return false;
    GS_VEC_EACH(const struct override_destination, d, &split->destinations) {
        if (is_added(d) && !add_destination(t, route->ns, &result, d))
            return false;
    }
    *rule = new_split(result.destinations.count, a);
    rule->destinations.count = result.destinations.count;
    memcpy(rule->destinations.items, scratch, result.destinations.count * sizeof(*scratch));
    return true;
}

static bool
takes_all_paths(const struct vs_rule *r)
{
    return GS_ANY(i, r->matches.count,
                  gs_slice_eq(r->matches.items[i].uri.prefix.text, GS_SLICE("/")));
}

static struct override_entry *
find_entry(const struct override_table *t, const struct policy_object *route, size_t i,
           struct override_split *rule, struct gs_arena *a)
{
    uint64_t key = key_of(rule), size = size_of(rule);
    bool is_special = has_match(route, i) && !takes_all_paths(vs_rule_at(&route->vs, i));

    for (size_t at = overrides_lower_bound(t, route->ns, key);
         at < t->count && compare_key(&t->items[at], route->ns, key) == 0; at++) {
        const struct override_split *split = t->items[at].split;

        gs_pulse_beat();
        if (!overrides_spend(t, size * size_of(split)))
            break;
        if (!(split->except_matches.yes && is_special) && fit(t, route, split, rule, a))
            return &t->items[at];
    }
    return NULL;
}

struct override_matches
overrides_match(const struct override_table *t, const struct policy_object *route,
                struct gs_arena *a)
{
    struct override_matches all = { .count = count_rules(route) };

    gs_pulse_beat();
    all.items = gs_arena_zalloc(a, (all.count + 1) * sizeof(*all.items));
    for (size_t i = 0; i < all.count; i++) {
        struct override_match *m = &all.items[i];

        m->rule = describe_rule(t, route, i, a);
        m->subject = subject_of(&m->rule);
        if (m->rule.destinations.count > 0)
            m->entry = find_entry(t, route, i, &m->rule, a);
        all.overridden += m->entry != NULL;
    }
    return all;
}

/* ---- new weights ---- */

static void
set_backends(struct hr_rule *r, const struct override_split *with, struct gs_arena *a)
{
    struct hr_backend *all = gs_arena_alloc(a, r->backends.count * sizeof(*all));

    for (size_t i = 0; i < r->backends.count; i++) {
        all[i] = r->backends.items[i];
        all[i].weight = policy_int(with->destinations.items[i].weight.n);
    }
    r->backends.items = all;
}

static void
set_hosts(struct vs_rule *r, const struct override_split *with, struct gs_arena *a)
{
    struct vs_destination *all = gs_arena_alloc(a, r->destinations.count * sizeof(*all));

    for (size_t i = 0; i < r->destinations.count; i++) {
        all[i] = r->destinations.items[i];
        all[i].weight = policy_int(with->destinations.items[i].weight.n);
    }
    r->destinations.items = all;
}

static void
set_subsets(struct vs_rule *r, const struct override_split *with, struct gs_arena *a)
{
    struct split_weight *all = gs_arena_alloc(a, with->destinations.count * sizeof(*all));
    size_t count = 0;

    GS_VEC_EACH(const struct override_destination, d, &with->destinations) {
        if (d->subset.text.len > 0)
            all[count++] = (struct split_weight){ d->subset.text, d->weight.n };
    }
    overrides_set_weights(r, r->destinations.items[0].to, all, count, a);
}

const struct policy_object *
overrides_apply(const struct policy_object *route, struct override_matches matches,
                struct gs_arena *a)
{
    struct policy_object *o;

    if (matches.overridden == 0)
        return route;
    o = overrides_copy_rules(route, a);
    for (size_t i = 0; i < matches.count; i++) {
        const struct override_split *with = &matches.items[i].rule;

        if (!matches.items[i].entry)
            continue;
        if (policy_kind_has_parents(o->kind))
            set_backends(&o->route.rules.items[i], with, a);
        else if (has_subsets(with))
            set_subsets((struct vs_rule *)(uintptr_t)vs_rule_at(&o->vs, i), with, a);
        else
            set_hosts((struct vs_rule *)(uintptr_t)vs_rule_at(&o->vs, i), with, a);
    }
    return o;
}

/* ---- new splits ---- */

static struct override_destination
copy_destination(struct override_destination d, struct gs_arena *a)
{
    struct policy_pair *labels = gs_arena_alloc(a, (d.labels.count + 1) * sizeof(*labels));

    for (size_t i = 0; i < d.labels.count; i++)
        labels[i] = (struct policy_pair){ .name = gs_arena_copy(a, d.labels.items[i].name),
                                          .value = gs_arena_copy(a, d.labels.items[i].value),
                                          .place.given = true };
    d.labels.items = labels;
    d.subset = policy_text(gs_arena_copy(a, d.subset.text));
    return d;
}

/* Returns the split that turns one rule into the other. It has no destinations if they are equal.
 * Subsets are paired by their names, and other destinations by their positions. */
static struct override_split
describe_change(const struct override_split *own, const struct override_split *wanted,
                struct gs_arena *a)
{
    struct override_split s = new_split(own->destinations.count + wanted->destinations.count, a);
    bool by_name = has_subsets(wanted), differs = false;

    for (size_t i = 0; i < own->destinations.count; i++) {
        struct override_destination d = copy_destination(own->destinations.items[i], a);
        const struct override_destination *now = NULL;

        if (by_name)
            now = find_subset(wanted, d.subset.text);
        else if (i < wanted->destinations.count)
            now = &wanted->destinations.items[i];
        d.weight = policy_int(now ? now->weight.n : 0);
        differs = differs || d.weight.n != d.own_weight.n;
        s.destinations.items[s.destinations.count++] = d;
    }
    GS_VEC_EACH(const struct override_destination, d, &wanted->destinations) {
        if (d->subset.text.len == 0 || find_subset(&s, d->subset.text))
            continue;
        s.destinations.items[s.destinations.count] = copy_destination(*d, a);
        s.destinations.items[s.destinations.count++].own_weight = (struct policy_int){ .n = 0 };
        differs = true;
    }
    if (!differs || s.destinations.count > ROUTE_BACKENDS_MAX)
        s.destinations.count = 0;
    return s;
}

/* Suppose that a route sends /v1 to v1, /v2 to v2, and all other paths to v1. A split changes only
 * the last rule (../admin/split_rules.c), although the first one has the same subject. So that
 * split is marked as not being for rules with a match. */
void
overrides_describe(const struct override_table *t, const struct policy_object *own,
                   const struct policy_object *wanted, struct gs_arena *a,
                   struct weight_override *out)
{
    size_t count = GS_MIN(count_rules(own), count_rules(wanted)), left_alone = 0;
    uint64_t *subjects = gs_arena_alloc(a, (count + 1) * sizeof(*subjects));
    uint64_t *changed = gs_arena_alloc(a, (count + 1) * sizeof(*changed)); /* of out->splits */

    out->splits.items = gs_arena_alloc(a, (count + 1) * sizeof(*out->splits.items));
    out->splits.count = 0;
    for (size_t i = 0; i < count; i++) {
        struct override_split was = describe_rule(t, own, i, a);
        struct override_split is = describe_rule(t, wanted, i, a);
        uint64_t subject = subject_of(&was);
        struct override_split change;

        gs_pulse_beat();
        if (was.destinations.count == 0 || is.destinations.count == 0)
            continue;
        change = describe_change(&was, &is, a);
        if (change.destinations.count == 0 && has_match(own, i))
            subjects[left_alone++] = subject;
        if (change.destinations.count == 0 || GS_ANY(k, out->splits.count, changed[k] == subject))
            continue;
        if (!has_match(own, i) && GS_ANY(k, left_alone, subjects[k] == subject))
            change.except_matches = (struct policy_bool){ { .given = true }, true };
        changed[out->splits.count] = subject_of(&change);
        out->splits.items[out->splits.count++] = change;
    }
}

struct gs_slice
overrides_fingerprint(const struct override_table *t, const struct policy_object *route,
                      struct gs_arena *a)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < count_rules(route); i++) {
        struct override_split rule = describe_rule(t, route, i, a);

        sum += subject_of(&rule);
    }
    return GS_ARENA_SLICE(a, "%.*s-%016" PRIx64, GS_SLICE_FMT(overrides_all_bases(route, a)), sum);
}

/* ---- for messages ---- */

bool
overrides_is_successor(const struct override_match *m, const struct override_split *split)
{
    GS_VEC_EACH(const struct override_destination, d, &m->rule.destinations) {
        if (!m->entry && GS_ANY(i, split->destinations.count,
                                gs_slice_eq(split->destinations.items[i].host.text, d->host.text)))
            return true;
    }
    return false;
}

static const struct override_destination *
find_subset_without_requests(const struct override_split *split, struct gs_slice host)
{
    GS_VEC_EACH(const struct override_destination, d, &split->destinations) {
        if (d->subset.text.len > 0 && d->weight.n == 0 && gs_slice_eq(d->host.text, host))
            return d;
    }
    return NULL;
}

const struct override_destination *
overrides_find_returned(const struct override_split *rule, const struct override_split *split)
{
    GS_VEC_EACH(const struct override_destination, d, &rule->destinations) {
        uint64_t weight = 0;
        const struct override_destination *out = find_subset_without_requests(split, d->host.text);
        bool is_listed = false;

        if (out && d->subset.text.len == 0 && d->weight.n > 0)
            return out;
        GS_VEC_EACH(const struct override_destination, stored, &split->destinations) {
            struct override_destination on_same_port = *d;

            on_same_port.port = stored->port; /* a version is just as bad on another port */
            if (!is_same_version(&on_same_port, stored))
                continue;
            is_listed = true;
            weight += stored->weight.n;
        }
        if (is_listed && weight == 0 && d->weight.n > 0)
            return d;
    }
    return NULL;
}

static const char *
version_text(const struct override_destination *d, struct gs_arena *a)
{
    struct gs_slice name = d->subset.text.len > 0 ? d->subset.text : d->host.text;
    const char *text = gs_arena_strdup(a, name);

    for (size_t i = 0; i < d->labels.count; i++)
        text = gs_arena_printf(
            a, "%s%s%.*s=%.*s%s", text, i == 0 ? " (" : ",", GS_SLICE_FMT(d->labels.items[i].name),
            GS_SLICE_FMT(d->labels.items[i].value), i + 1 == d->labels.count ? ")" : "");
    return text;
}

const char *
overrides_shares_text(const struct override_split *rule, struct gs_arena *a)
{
    size_t count = rule->destinations.count, named = GS_MIN(count, (size_t)SHARES_NAMED_MAX);
    const char *text = "";
    double total = 0;

    GS_VEC_EACH(const struct override_destination, d, &rule->destinations)
        total += d->weight.n;
    for (size_t i = 0; i < named; i++) {
        const struct override_destination *d = &rule->destinations.items[i];
        const char *separator = i + 1 == count ? " and " : ", ";
        double percent = total > 0 ? 100 * d->weight.n / total : 0;

        text = gs_arena_printf(a, "%s%s%s%s %.3g %%", text, i == 0 ? "" : separator,
                               version_text(d, a), i == 0 ? " gets" : "", percent);
    }
    return named < count ? gs_arena_printf(a, "%s and %zu more", text, count - named) : text;
}
