/* change.c - checks an `apply` or `delete` before it takes effect. It builds two sets of objects,
 * as they are and as they would be, and compares them. So it can refuse what the change would
 * break, and tolerate what was broken before. Start reading at model_check_change(). */
#include "mesh/model/admin/change.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/api.h>

#include "mesh/model/admin/analyze.h"
#include "mesh/model/admin/change_index.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/model/admin/shares.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/kinds.h"

static struct model_object
name_of(const struct object *o)
{
    return (struct model_object){ .kind = o->kind, .ns = o->ns, .name = o->name };
}

static const struct change_entry *
find_named(const struct change_index *x, const struct model_object *o)
{
    return change_index_find(x, (struct model_key){ o->kind, o->ns, o->name });
}

static const struct policy_object *
replacement(const struct change_index *x, const struct model_object *o)
{
    const struct change_entry *e = find_named(x, o);

    return e ? e->written : NULL;
}

static bool
is_deleted(const struct change_index *x, const struct model_object *o)
{
    const struct change_entry *e = find_named(x, o);

    return e && !e->written;
}

/* Fills one set with all objects as they are, and one as they would be after the transaction.
 * Changed ones keep their creation time. */
static void
fill_sets(const struct model *m, const struct model_change *c, const struct change_index *x,
          struct analyze_set *before, struct analyze_set *after)
{
    struct model_object o;

    GS_VEC_EACH_POINTER(const struct object, stored, &m->objects) {
        size_t old = before->count, new = after->count;
        const struct policy_object *now;

        gs_pulse_beat();
        if (!object_exists(stored))
            continue;
        o = name_of(stored);
        now = replacement(x, &o);
        if (now)
            object_view(stored, &o);
        analyze_add_object(before, stored);
        if (is_deleted(x, &o))
            continue;
        if (now)
            analyze_add(after, now, now->born_hlc ?: o.born_hlc, true);
        else if (before->count > old)
            analyze_add_copy(after, &before->items[old]);
        if (before->count > old && after->count > new) /* a set omits objects without effect */
            after->items[new].former = old + 1;
    }
    for (size_t i = 0; i < c->object_count; i++) {
        if (!model_find_object(m, c->objects[i]->kind, c->objects[i]->ns, c->objects[i]->name, &o))
            analyze_add(after, c->objects[i], c->objects[i]->born_hlc ?: UINT64_MAX, true);
    }
}

static size_t
check_deletes(const struct model *m, const struct model_change *c, struct gs_problems *problems)
{
    struct model_object o;
    size_t missing = 0;

    GS_EACH(const struct model_key, k, c->deletes, c->delete_count) {
        if (model_find_object(m, k->kind, k->ns, k->name, &o))
            continue;
        missing++;
        GS_PROBLEM(problems, GS_SEV_ERROR, CODE_POLICY_NOT_FOUND, "there is no %s %.*s/%.*s",
                   policy_kind_name(k->kind), GS_SLICE_FMT(k->ns), GS_SLICE_FMT(k->name));
    }
    return missing;
}

/* Returns the DestinationRule for this host that is part of the change, so that a finding can point
 * to its place in the file. Returns NULL if the change has no such rule. */
static const struct policy_object *
changed_rule(const struct analyze_set *after, struct gs_slice host)
{
    for (size_t i = 0; (i = analyze_next_of(after, host, i)) < after->count; i++) {
        const struct analyze_object *a = &after->items[i];

        if (a->report && analyze_is_rule_of(a, host))
            return a->o;
    }
    return NULL;
}

static void
report_needed(const struct model_change *c, const struct analyze_set *after,
              const struct policy_object *vs, const struct vs_destination *d, struct gs_slice host,
              struct gs_problems *problems)
{
    const struct policy_object *dr = changed_rule(after, host);
    struct policy_place at = dr ? dr->place : (struct policy_place){ .line = 0 };
    enum gs_severity severity = c->force ? GS_SEV_WARNING : GS_SEV_ERROR;

    gs_problems_add(
        problems, severity, CODE_POLICY_NEEDED, dr ? dr->file : NULL, at.line, at.column,
        dr ? "spec.subsets" : NULL,
        "VirtualService %.*s/%.*s needs subset \"%.*s\" of %.*s, which this change removes",
        GS_SLICE_FMT(vs->ns), GS_SLICE_FMT(vs->name), GS_SLICE_FMT(d->to.subset.text),
        GS_SLICE_FMT(d->to.host.text));
    gs_problem_hint(problems,
                    c->force
                        ? "requests for it get 503 from now on"
                        : "change both in one apply, or use --force: requests for it then get 503");
}

static void
add_rule_host(struct gs_map *hosts, const struct analyze_object *a)
{
    if (a->o->kind == POLICY_DESTINATION_RULE)
        (void)gs_map_put(hosts, a->hosts[0].ptr[0] == '*' ? GS_SLICE("*") : a->hosts[0], hosts);
}

/* Marks the objects of the change, and the routes whose subsets it may alter. The checks need not
 * read thousands of others. */
static void
mark_affected(const struct model_change *c, const struct change_index *x,
              const struct analyze_set *before, struct analyze_set *after)
{
    GS_MAP_LOCAL(hosts, 0);
    bool affects_all;

    GS_VEC_EACH(const struct analyze_object, a, before) {
        if (a->o->kind == POLICY_DESTINATION_RULE &&
            change_index_find(x, (struct model_key){ a->o->kind, a->o->ns, a->o->name }))
            add_rule_host(&hosts, a);
    }
    GS_VEC_EACH(const struct analyze_object, a, after) {
        if (a->report)
            add_rule_host(&hosts, a);
    }
    affects_all = c->delete_count > 0 || gs_map_find(&hosts, GS_SLICE("*"));
    GS_VEC_EACH(struct analyze_object, a, after)
        a->is_affected =
            a->report || affects_all ||
            (hosts.count > 0 && GS_ANY(i, a->host_count, gs_map_find(&hosts, a->hosts[i])));
}

/* Reports subsets that an unchanged VirtualService needs and that the transaction removes. */
static void
check_needed(const struct model_change *c, const struct analyze_set *before,
             const struct analyze_set *after, struct gs_problems *problems)
{
    GS_VEC_EACH(const struct analyze_object, a, after) {
        size_t at;

        gs_pulse_beat();
        if (a->report || !a->is_affected || a->o->kind != POLICY_VIRTUAL_SERVICE)
            continue;
        if (!analyze_begin_object(after, a))
            return;
        at = a->o->vs.hosts.count;
        for (size_t r = 0; vs_rule_at(&a->o->vs, r); r++) {
            const struct vs_rule *rule = vs_rule_at(&a->o->vs, r);

            for (size_t k = 0; k < rule->destinations.count; k++, at++) {
                const struct vs_destination *d = &rule->destinations.items[k];

                if (analyze_find_subset(before, a->hosts[at], d->to.subset.text) &&
                    !analyze_find_subset(after, a->hosts[at], d->to.subset.text))
                    report_needed(c, after, a->o, d, a->hosts[at], problems);
            }
        }
        GS_ASSERT(at == a->host_count);
    }
}

/* ---- misspelled hosts ---- */

/* The version of the object before the transaction; NULL: it is new. */
static const struct analyze_object *
find_former(const struct analyze_set *before, const struct analyze_object *a)
{
    return a->former > 0 ? &before->items[a->former - 1] : NULL;
}

/* Returns a host that `a` has and `other` lacks, or an empty text. If is_known is true, only the
 * hosts of known services count. Otherwise only unknown hosts count. */
static struct gs_slice
host_only_of(const struct analyze_set *s, const struct analyze_object *a,
             const struct analyze_object *other, bool is_known)
{
    for (size_t i = 0; i < a->own_count; i++) {
        size_t k = 0;

        while (k < other->own_count && !gs_slice_eq(a->hosts[i], other->hosts[k]))
            k++;
        if (k == other->own_count && analyze_is_known(s, a->hosts[i], a->o->ns) == is_known)
            return a->hosts[i];
    }
    return GS_SLICE_NONE;
}

/* Refuses a change that replaces the host of a service with an unknown host. That is probably a
 * typo, and the object would lose its effect. */
static void
check_hosts(const struct model_change *c, const struct analyze_set *before,
            const struct analyze_set *after, struct gs_problems *problems)
{
    for (size_t i = 0; !c->force && i < after->count; i++) {
        const struct analyze_object *a = &after->items[i];
        const struct analyze_object *b = a->report ? find_former(before, a) : NULL;
        struct gs_slice new, old;

        if (!b || (a->o->kind != POLICY_VIRTUAL_SERVICE && !kind_only_host(a->o)))
            continue;
        new = host_only_of(after, a, b, false);
        old = host_only_of(after, b, a, true);
        if (new.len == 0 || old.len == 0)
            continue;
        gs_problems_add(problems, GS_SEV_ERROR, CODE_POLICY_HOST, a->o->file, a->o->place.line,
                        a->o->place.column, "spec",
                        "this change replaces the service %.*s with %.*s, which does not exist",
                        GS_SLICE_FMT(old), GS_SLICE_FMT(new));
        gs_problem_hint(problems, "correct the host, or use --force");
    }
}

/* ---- requests for subsets without endpoints ---- */

/* If no destination that gets requests from the rule has an endpoint, returns one of them.
 * Otherwise it returns NULL. `hosts` are the canonical hosts of the rule's destinations. */
static const struct vs_destination *
failing_rule(const struct analyze_set *s, const struct policy_object *vs,
             const struct vs_rule *rule, const struct gs_slice *hosts)
{
    const struct vs_destination *found = NULL;

    for (size_t k = 0; k < rule->destinations.count; k++) {
        const struct vs_destination *d = &rule->destinations.items[k];

        if (rule->destinations.count > 1 && d->weight.n == 0)
            continue;
        if (!analyze_is_empty(s, vs, d, hosts[k]))
            return NULL;
        found = d;
    }
    return found;
}

/* If the route fails as a whole, returns one of its destinations without endpoints, and otherwise
 * NULL. A route fails as a whole if all its http rules fail. It also does if a rule without a match
 * fails, because such a rule gets all remaining requests or connections. */
static const struct vs_destination *
failing_service(const struct analyze_set *s, const struct analyze_object *a)
{
    const struct gs_slice *hosts = a->hosts + a->o->vs.hosts.count;
    const struct vs_destination *found = NULL;
    const struct vs_rule *rule;
    bool all = true, reached = true;

    for (size_t i = 0; (rule = vs_rule_at(&a->o->vs, i)); i++) {
        if (i == a->o->vs.rules.count)
            /* The http rules end here. The tls and tcp rules are a separate list, whose first rule
             * is always reached. */
            reached = true;
        if (reached) {
            found = failing_rule(s, a->o, rule, hosts);
            all = all && found;
            if (found && (rule->matches.count == 0 || (all && i + 1 == a->o->vs.rules.count)))
                return found;
            reached = rule->matches.count > 0;
        }
        hosts += rule->destinations.count;
    }
    return NULL;
}

static bool
failed_before(const struct analyze_set *before, const struct analyze_object *a)
{
    const struct analyze_object *b = find_former(before, a);

    return b && failing_service(before, b);
}

static void
report_failing(const struct model_change *c, const struct policy_object *vs,
               const struct vs_destination *d, struct gs_problems *problems)
{
    struct policy_place at = d->to.subset.place;

    gs_problems_add(problems, c->force ? GS_SEV_WARNING : GS_SEV_ERROR, CODE_POLICY_NOBODY,
                    vs->file, at.line, at.column, NULL,
                    "requests to %.*s would fail: VirtualService %.*s/%.*s sends them to "
                    "subset \"%.*s\", which "
                    "has no endpoint",
                    GS_SLICE_FMT(vs->vs.hosts.items[0].text), GS_SLICE_FMT(vs->ns),
                    GS_SLICE_FMT(vs->name), GS_SLICE_FMT(d->to.subset.text));
    gs_problem_hint(problems, c->force
                                  ? "they get 503 until an instance has the labels of the subset"
                                  : "start an instance with the labels of the subset first, or use "
                                    "--force");
}

/* Does destination k of the rule lack endpoints, and also another destination that stands in for
 * it? `host` is its canonical host. */
static bool
is_unserved(const struct analyze_set *s, const struct policy_object *vs, const struct vs_rule *rule,
            size_t k, struct gs_slice host)
{
    const struct vs_destination *all = rule->destinations.items;

    return analyze_is_empty(s, vs, &all[k], host) &&
           !(rule->destinations.count == 2 && all[1 - k].weight.n > 0 &&
             analyze_awaits_canary(s, vs->ns, host, all[k].to.subset.text));
}

/* Returns the next destination that has a weight but no endpoint, in a rule with several
 * destinations and no match. *at starts at 0, and later calls continue from there. */
static const struct vs_destination *
next_empty_share(const struct analyze_set *s, const struct analyze_object *a, size_t *at)
{
    size_t n = a->o->vs.hosts.count;

    if (!analyze_spend(s, a->host_count))
        return NULL;
    for (size_t i = 0; vs_rule_at(&a->o->vs, i); i++) {
        const struct vs_rule *rule = vs_rule_at(&a->o->vs, i);

        for (size_t k = 0; k < rule->destinations.count; k++, n++) {
            const struct vs_destination *d = &rule->destinations.items[k];
            bool has_share =
                rule->matches.count == 0 && rule->destinations.count > 1 && d->weight.n > 0;

            if (n > *at && has_share && is_unserved(s, a->o, rule, k, a->hosts[n])) {
                *at = n;
                return d;
            }
        }
    }
    return NULL;
}

/* Returns a destination, such as a canary, that gets a share of the requests but has no instances.
 * A destination is skipped if that was already so before the change. */
static const struct vs_destination *
new_empty_share(const struct analyze_set *before, const struct analyze_set *after,
                const struct analyze_object *a)
{
    const struct analyze_object *b = find_former(before, a);
    const struct vs_destination *d, *old = NULL;

    for (size_t at = 0; (d = next_empty_share(after, a, &at));) {
        for (size_t k = 0; b && (old = next_empty_share(before, b, &k)) &&
                           !gs_slice_eq(old->to.subset.text, d->to.subset.text);)
            continue;
        if (!old)
            return d;
    }
    return NULL;
}

/* Warns about each destination that gets requests but has no endpoint. Hosts whose DestinationRule
 * is part of the change are skipped, because that rule gets its own warning. */
static void
report_shares(const struct analyze_set *after, const struct analyze_object *a,
              struct gs_problems *problems)
{
    size_t at = a->o->vs.hosts.count;

    for (size_t i = 0; vs_rule_at(&a->o->vs, i); i++) {
        const struct vs_rule *rule = vs_rule_at(&a->o->vs, i);

        for (size_t k = 0; k < rule->destinations.count; k++, at++) {
            const struct vs_destination *d = &rule->destinations.items[k];

            if ((rule->destinations.count == 1 || d->weight.n > 0) &&
                !changed_rule(after, a->hosts[at]) &&
                is_unserved(after, a->o, rule, k, a->hosts[at]))
                gs_problems_add(problems, GS_SEV_WARNING, CODE_POLICY_EMPTY, a->o->file,
                                d->to.subset.place.line, d->to.subset.place.column, NULL,
                                "subset \"%.*s\" of %.*s has no endpoint: requests to it get "
                                "503",
                                GS_SLICE_FMT(d->to.subset.text), GS_SLICE_FMT(d->to.host.text));
        }
    }
}

static bool
is_active(const struct model *m, const struct policy_object *o)
{
    struct model_object stored;

    return model_find_object(m, o->kind, o->ns, o->name, &stored) && stored.state == MODEL_ACTIVE;
}

/* Reports subsets without endpoints. A change needs --force if it would make all or some of a
 * service's requests fail, unless these requests were failing before. */
static void
check_empty(const struct model_change *c, const struct analyze_set *before,
            const struct analyze_set *after, struct gs_problems *problems)
{
    bool has_subsets = GS_ANY(i, c->object_count, c->objects[i]->kind == POLICY_DESTINATION_RULE);

    GS_VEC_EACH(const struct analyze_object, a, after) {
        const struct vs_destination *failing;

        if (!a->is_affected)
            continue;
        if (!analyze_begin_object(after, a))
            return;
        gs_pulse_beat();
        if (a->report && policy_kind_has_parents(a->o->kind))
            shares_check_health(c, before, after, a, problems);
        if (a->o->kind != POLICY_VIRTUAL_SERVICE)
            continue;
        failing = failing_service(after, a);
        if (!failing)
            failing = new_empty_share(before, after, a);
        if (failing && !failed_before(before, a)) {
            report_failing(c, a->o, failing, problems);
            continue;
        }
        if (a->report || (has_subsets && is_active(after->m, a->o)))
            shares_check_health(c, before, after, a, problems);
        if (a->report)
            report_shares(after, a, problems);
    }
}

static void
check_deleted_routes(const struct change_index *x, const struct analyze_set *before,
                     const struct analyze_set *after, struct gs_problems *problems)
{
    GS_VEC_EACH(const struct analyze_object, a, before) {
        const struct model_object o = { .kind = a->o->kind, .ns = a->o->ns, .name = a->o->name };

        if (policy_kind_is_route(o.kind) && is_deleted(x, &o))
            shares_warn_unrouted(before, after, a, problems);
    }
}

/* ---- limits for all objects together ---- */

/* Returns the object as other nodes would receive it. The caller releases its `latest`. */
static struct object
preview(const struct model *m, const struct policy_object *p)
{
    struct model_record r = { .born_hlc = UINT64_MAX };
    struct object o = { .kind = p->kind, .ns = p->ns, .name = p->name };
    char key[POLICY_KEY_TEXT];
    struct model_object stored;
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);

    if (model_find_object(m, p->kind, p->ns, p->name, &stored))
        r.born_hlc = stored.born_hlc;
    /* If the object is too large to encode, treat it as deleted here. That error is reported when
     * the object is stored. */
    r.deleted = policy_encode(p, &value) != GS_E_OK;
    r.key = gs_slice_str(policy_key(p->kind, p->ns, p->name, key));
    r.value = gs_buf_slice(&value);
    o.latest = object_version_new(&r);
    if (o.latest->cost.bytes > 0)
        object_version_exclude(o.latest, r.key, "only its cost is needed");
    return o;
}

static void
report_refused(const struct change_index *x, const struct capacity_claim *claim,
               struct gs_problems *problems)
{
    struct model_object o = name_of(claim->o);
    const struct policy_object *p = replacement(x, &o);
    struct policy_place at = p ? p->place : (struct policy_place){ .line = 0 };

    if (!p && (claim->v->rejected || claim->rank != CLAIM_TRUSTED))
        /* The change does not touch this object. That is no error if the object did not fit before
         * either, or if it belongs to a tenant, whose objects must give way to others. */
        return;
    gs_problems_add(problems, GS_SEV_ERROR, CODE_POLICY_LIMIT, p ? p->file : NULL, at.line,
                    at.column, p ? "spec" : NULL, "no room for %s %.*s/%.*s: %s",
                    policy_kind_name(o.kind), GS_SLICE_FMT(o.ns), GS_SLICE_FMT(o.name),
                    claim->refused);
    if (o.kind != POLICY_SERVICE_ENTRY)
        gs_problem_hint(problems, "delete unused rules, or use prefixes instead of regexes");
}

/* Refuses a version that is quarantined. This node would not use it, and it would probably crash
 * all other nodes. */
static void
report_quarantined(const struct policy_object *p, struct gs_problems *problems)
{
    gs_problems_add(problems, GS_SEV_ERROR, CODE_POLICY_VALUE, p->file, p->place.line,
                    p->place.column, "spec", "%s %.*s/%.*s: " QUARANTINE_WHY,
                    policy_kind_name(p->kind), GS_SLICE_FMT(p->ns), GS_SLICE_FMT(p->name));
    gs_problem_hint(problems, "write the object in another way, and please report the crash");
}

/* Refuses a change after which not all objects would fit into the limits of capacity.c. --force
 * does not override this, because every node would reject the object. */
static void
check_capacity(const struct model *m, const struct model_change *c, const struct change_index *x,
               struct gs_problems *problems)
{
    struct capacity_claims claims = { .catalog = &m->catalog };
    struct object_version **previews = gs_calloc(c->object_count, sizeof(struct object_version *));
    GS_ARENA_LOCAL(arena, 4096);

    GS_VEC_EACH_POINTER(struct object, o, &m->objects) {
        struct model_object name = name_of(o);

        if (o->latest && !find_named(x, &name))
            capacity_add(&claims, o, o->latest, false);
    }
    for (size_t i = 0; i < c->object_count; i++) {
        struct object *o = gs_arena_alloc(&arena, sizeof(*o));

        *o = preview(m, c->objects[i]);
        capacity_add(&claims, o, o->latest, false);
        previews[i] = o->latest;
        if (o->latest->quarantined)
            report_quarantined(c->objects[i], problems);
    }
    (void)capacity_decide(&claims);
    for (size_t i = 0; i < claims.count; i++) {
        if (claims.items[i].refused)
            report_refused(x, &claims.items[i], problems);
    }
    for (size_t i = 0; i < c->object_count; i++)
        object_version_unref(previews[i]);
    gs_free(previews);
    gs_free(claims.items);
}

/* If c comes from files, `written` is the same change without overrides. Otherwise it is NULL. */
static gs_err
check_change(const struct model *m, const struct model_change *c,
             const struct model_change *written, struct gs_problems *problems)
{
    size_t errors = problems->errors;
    struct analyze_work work = { APPLY_CHECK_STEPS_MAX * change_factor(c), problems };
    struct change_index index GS_CLEANUP(change_index_fini) = change_index_of(c);
    struct analyze_set before, after;
    size_t missing = check_deletes(m, c, problems);

    if (c->object_count > 0) /* deleting is always possible */
        check_capacity(m, c, &index, problems);
    rollout_check_change(m, c, problems);
    analyze_init(&before, m);
    analyze_init(&after, m);
    after.is_forced = c->force;
    before.work = after.work = &work;
    fill_sets(m, c, &index, &before, &after);
    mark_affected(c, &index, &before, &after);
    check_needed(c, &before, &after, problems);
    check_hosts(c, &before, &after, problems);
    check_empty(c, &before, &after, problems);
    check_deleted_routes(&index, &before, &after, problems);
    if (written)
        rollout_warn_of_ends(&before, &after, written, problems);
    analyze_run(&after, problems);
    analyze_work_end(&work, c->force ? GS_SEV_WARNING : GS_SEV_ERROR);
    analyze_fini(&before);
    analyze_fini(&after);
    GS_ASSERT(problems->errors >= errors + missing);
    if (problems->errors == errors)
        return GS_E_OK;
    return problems->errors - errors == missing ? GS_E_NOT_FOUND : GS_E_INVALID;
}

gs_err
model_check_change(const struct model *m, const struct model_change *c,
                   struct gs_problems *problems)
{
    return check_change(m, c, NULL, problems);
}

gs_err
change_check_files(const struct model *m, const struct model_change *c,
                   const struct model_change *written, struct gs_problems *problems)
{
    return check_change(m, c, written, problems);
}
