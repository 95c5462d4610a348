/* progress.c - derives the state of a Rollout from its decisions. Decisions never change, and
 * several nodes may write one at the same time. The decision with the highest enum rollout_state
 * wins, so a state can only move to the right:
 *
 *     pending ─▶ running ─▶ refused ─▶ ended ─▶ promoted ─▶ rolled back ─▶ kept
 *
 * A run usually skips states: for example, it goes from running straight to promoted. Among running
 * decisions, the later step wins, and then the higher number of pauses.
 *
 * New labels of either version start the next *release* of a Rollout, which is a run with its own
 * id. The names of its decisions end with its number, so the latest release follows from the
 * records too. The names of release 0 have no number.
 *
 * A pending release has no decision, so it would vanish if a revert brought the former labels back.
 * The deciding node therefore marks the run before it as outdated. */
#include "mesh/model/catalog/progress.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/host.h"
#include "mesh/model/records/marks.h"

static uint64_t
add_text(uint64_t hash, struct gs_slice text)
{
    return gs_hash(text.len > 0 ? text.ptr : "", text.len, hash);
}

uint32_t
progress_owner(struct gs_slice key, uint64_t born_hlc)
{
    return (uint32_t)add_text(born_hlc, key);
}

uint32_t
progress_owner_of_decision(struct gs_slice name)
{
    char digits[ROLLOUT_RUN_TEXT / 2 + 1];

    (void)snprintf(digits, sizeof(digits), "%.*s", GS_SLICE_FMT(name));
    return (uint32_t)strtoul(digits, NULL, 16);
}

/* When the decision was made. A restore writes it again, but keeps its creation time. */
static uint64_t
made_hlc(const struct object_version *decision)
{
    return decision->born_hlc ?: decision->version.hlc;
}

struct run_base { /* what the ids of all releases of a Rollout are made from */
    /* A hash of the Rollout's key and creation time. For an object from Kubernetes the time is left
     * out, because VMs and the cluster see different times. */
    uint32_t object;
    uint32_t spec; /* a hash of the spec and of ROLLOUT_RUN, but not of the Rollout's own labels */
    struct gs_slice trigger; /* as in struct rollout_decision */
};

/* Returns the base that the Rollout o would have with the spec of `as`. run: the value of
 * ROLLOUT_RUN, or NULL. */
static struct run_base
base_as(const struct object *o, const struct policy_object *as, const struct gs_slice *run)
{
    const struct rollout_spec *spec = &as->rollout;
    bool is_from_cluster = policy_source(as).len > 0;
    uint32_t object = progress_owner(o->key, is_from_cluster ? 0 : o->active->born_hlc);
    uint64_t hash = add_text(spec->step_time.ms, spec->host.text);
    bool has_trigger = run && (is_from_cluster ? gs_slice_find(*run, ROLLOUT_TRIGGER_MARK) >= 0
                                               : run->len <= ROLLOUT_TRIGGER_MAX);

    hash = add_text(add_text(hash, spec->to.text) + spec->max_latency.ms, spec->from.text);
    for (size_t i = 0; i < spec->steps.count; i++)
        hash = add_text(hash + spec->steps.items[i].n, GS_SLICE("%"));
    if (run)
        hash = add_text(hash, *run);
    return (struct run_base){ object, (uint32_t)hash, has_trigger ? *run : GS_SLICE_NONE };
}

static const struct gs_slice *
run_annotation(const struct policy_object *o)
{
    const struct policy_pair *p = policy_annotation(o, ROLLOUT_RUN);

    return p ? &p->value : NULL;
}

static void
name_run(const struct run_base *b, uint32_t release, char out[ROLLOUT_RUN_TEXT])
{
    (void)snprintf(out, ROLLOUT_RUN_TEXT, "%08" PRIx32 "%08" PRIx32, b->object, b->spec + release);
}

/* Iterates over the active decisions of all runs of the Rollout o. Set *at to 0 to start. */
static const struct object *
next_of_any_run(const struct objects *s, const struct object *o, const struct run_base *b,
                size_t *at)
{
    char run[ROLLOUT_RUN_TEXT], text[POLICY_KEY_TEXT];
    struct gs_slice prefix;

    name_run(b, 0, run);
    prefix = gs_slice_str(
        policy_key(POLICY_ROLLOUT_DECISION, o->ns, gs_slice(run, ROLLOUT_RUN_TEXT / 2), text));
    for (size_t i = *at ?: objects_lower_bound(s, prefix);
         i < s->count && gs_slice_starts(s->items[i]->key, prefix); i++) {
        *at = i + 1;
        if (s->items[i]->active)
            return s->items[i];
    }
    return NULL;
}

/* Is the decision about some release with this base? Its name is "RUN-HASH" or
 * "RUN-HASH-RELEASE". */
static bool
find_release(const struct run_base *b, const struct object *decision, uint32_t *release)
{
    const size_t at = sizeof("0123456789abcdef-01234567-") - 1;
    struct gs_slice name = decision->name;
    char run[ROLLOUT_RUN_TEXT];
    uint64_t n = 0;

    if (name.len > at && !gs_slice_to_u64(gs_slice(name.ptr + at, name.len - at), &n))
        return false;
    *release = (uint32_t)n;
    name_run(b, *release, run);
    return gs_slice_starts(name, gs_slice_str(run));
}

/* Is the decision about a run that ROLLOUT_RUN has started for the present spec of o? In a cluster,
 * the annotation always begins with the generation of the spec. */
static bool
was_triggered(const struct object *o, const struct object *decision)
{
    const struct policy_object *own = o->active->object;
    const struct gs_slice *run = run_annotation(own);
    struct gs_slice trigger = decision->active->object->decision.trigger.text;
    struct run_base then;
    uint32_t release;

    if (trigger.len == 0)
        return false;
    if (run)
        return gs_slice_eq(gs_slice_before(trigger, ROLLOUT_TRIGGER_MARK), *run);
    then = base_as(o, own, &trigger);
    return find_release(&then, decision, &release);
}

/* Suppose that a user has repeated a run with an annotation, and that the next sync from git
 * removes it. That must not lead back to the run before it. So a Rollout without the annotation
 * keeps the last value that a decision has recorded for its spec. */
static struct run_base
base_of(const struct objects *s, const struct object *o)
{
    const struct policy_object *own = o->active->object;
    const struct run_base plain = base_as(o, own, run_annotation(own));
    const struct object *d, *last = NULL;

    for (size_t at = 0; plain.trigger.len == 0 && (d = next_of_any_run(s, o, &plain, &at));) {
        if (was_triggered(o, d) && (!last || made_hlc(d->active) > made_hlc(last->active)))
            last = d;
    }
    return last ? base_as(o, own, &last->active->object->decision.trigger.text) : plain;
}

/* Sets *latest to the highest release of the Rollout o that has a decision. If there is none, it
 * sets 0 and returns false. */
static bool
find_latest_release(const struct objects *s, const struct object *o, const struct run_base *b,
                    uint32_t *latest)
{
    const struct object *d;
    uint32_t release;
    bool found = false;

    *latest = 0;
    for (size_t at = 0; (d = next_of_any_run(s, o, b, &at));) {
        if (!find_release(b, d, &release))
            continue;
        *latest = GS_MAX(*latest, release);
        found = true;
    }
    return found;
}

bool
progress_is_same_run(const struct object *o, const struct policy_object *replacement)
{
    const struct gs_slice *run = run_annotation(o->active->object);
    struct run_base before = base_as(o, o->active->object, run);
    struct run_base after = base_as(o, replacement, run_annotation(replacement) ?: run);

    return before.object == after.object && before.spec == after.spec;
}

const struct rollout_decision *
progress_next_decision(const struct model *m, const struct rollout *r, size_t *at,
                       uint64_t *time_ms)
{
    const struct objects *s = &m->objects;
    char text[POLICY_KEY_TEXT];
    struct gs_slice prefix = gs_slice_str(
        policy_key(POLICY_ROLLOUT_DECISION, r->object->ns, gs_slice_str(r->run), text));

    for (size_t i = objects_lower_bound(s, prefix) + *at;
         i < s->count && gs_slice_starts(s->items[i]->key, prefix); i++) {
        const struct object_version *v = s->items[i]->active;

        ++*at;
        if (!v)
            continue;
        *time_ms = gs_hlc_ms(made_hlc(v));
        return &v->object->decision;
    }
    return NULL;
}

/* Does the decision d take precedence over r->last? Of two equal decisions the earlier one wins,
 * because it has the original reason. */
static bool
outranks(const struct rollout_decision *d, uint64_t time_ms, const struct rollout *r)
{
    const struct rollout_decision *last = r->last;

    if (d->state.n != last->state.n)
        return d->state.n > last->state.n;
    if (d->state.n == ROLLOUT_RUNNING && d->step.n != last->step.n)
        return d->step.n > last->step.n;
    if (d->state.n == ROLLOUT_RUNNING && d->pauses.n != last->pauses.n)
        return d->pauses.n > last->pauses.n;
    if (d->stable.place.given != last->stable.place.given)
        return d->stable.place.given;
    if (d->settled.n != last->settled.n)
        return d->settled.n < last->settled.n;
    return time_ms < r->decided_ms;
}

static uint32_t
higher(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

static bool
is_annotated(const struct rollout *r, const char *name, const char *value)
{
    const struct policy_pair *p = policy_annotation(r->object, name);

    return p && gs_slice_eq(p->value, gs_slice_str(value));
}

/* Suppose that the route gives the canary 10 %, and that the first step is 50 %. A commit that only
 * changes labels has asked for no more than those 10 %. So its run begins with them, as a further
 * step. */
static bool
add_own_step(struct rollout *r)
{
    uint64_t canary = r->last->canary_weight.n, total = canary + r->last->stable_weight.n;
    uint32_t percent = canary > 0 ? (uint32_t)GS_MAX(100 * canary / total, (uint64_t)1) : 0;

    if (r->release == 0 || percent == 0 || percent >= r->steps[0] ||
        r->step_count == ROLLOUT_STEPS_MAX)
        return false;
    memmove(r->steps + 1, r->steps, r->step_count++ * sizeof(r->steps[0]));
    r->steps[0] = percent;
    return true;
}

static void
read_release(const struct model *m, const struct object *o, uint32_t release, struct rollout *out)
{
    static const struct rollout_decision none;
    const struct rollout_spec *spec = &o->active->object->rollout;
    const struct run_base base = base_of(&m->objects, o);
    const struct rollout_decision *d;
    bool is_past_steps = false; /* a decision has the step after the last one of the spec */
    uint64_t time_ms;

    GS_WORK_ON(object_subject(o));
    *out =
        (struct rollout){ .stored = o,
                          .object = o->active->object,
                          .release = release,
                          .steps = { ROLLOUT_DEFAULT_STEPS },
                          .step_count = (uint32_t)spec->steps.count ?: ROLLOUT_DEFAULT_STEP_COUNT,
                          .step_ms = spec->step_time.ms ?: ROLLOUT_DEFAULT_STEP_MS,
                          .last = &none };
    name_run(&base, release, out->run);
    out->trigger = base.trigger;
    out->is_held = is_annotated(out, ROLLOUT_PAUSED, "true");
    if (is_annotated(out, ROLLOUT_ABORT, out->run))
        out->requested = ROLLOUT_ROLLED_BACK;
    else if (is_annotated(out, ROLLOUT_PROMOTE, out->run))
        out->requested = ROLLOUT_PROMOTED;
    else
        out->requested = ROLLOUT_PENDING;
    for (size_t i = 0; i < spec->steps.count; i++)
        out->steps[i] = spec->steps.items[i].n;
    for (size_t at = 0; (d = progress_next_decision(m, out, &at, &time_ms));) {
        out->decisions++;
        out->promotions += d->state.n == ROLLOUT_PROMOTED;
        out->step = higher(out->step, d->step.n < out->step_count ? d->step.n : 0);
        is_past_steps |= d->step.n == out->step_count;
        out->pauses = higher(out->pauses, d->pauses.n);
        out->settled = higher(out->settled, d->settled.n);
        if (d->state.n == ROLLOUT_RUNNING && (out->started_ms == 0 || time_ms < out->started_ms))
            out->started_ms = time_ms;
        out->is_outdated |= d->outdated.yes;
        out->has_recorded_abort |= d->aborting.yes;
        if (d->stable_labels.place.given || d->canary_labels.place.given ||
            d->canary_selector.text.len > 0)
            out->labeled = d;
        if (!outranks(d, time_ms, out))
            continue;
        out->last = d;
        out->decided_ms = time_ms;
    }
    out->state = (enum rollout_state)out->last->state.n;
    if (out->has_recorded_abort)
        out->requested = ROLLOUT_ROLLED_BACK;
    if (add_own_step(out) && is_past_steps)
        out->step = out->step_count - 1;
}

const struct dr_subset *
progress_subset(const struct model *m, const struct rollout *r, struct gs_slice name)
{
    return objects_subset(&m->objects.destination_rules, r->object->ns, r->stored->active->hosts[0],
                          name);
}

/* As in `gossamer split`, the version "v2" names the backend "SERVICE-v2" or "v2". */
struct gs_slice
progress_selector(const struct model *m, const struct rollout *r, struct gs_slice version,
                  struct gs_arena *a)
{
    struct gs_slice host = r->stored->active->hosts[0], rest = host, ns = r->object->ns, service;
    struct service_range backend;
    char text[HOST_TEXT];
    uint64_t hash;

    if (version.len == 0 || !gs_slice_cut(&rest, '.', &service) ||
        (objects_of_host(&m->objects.http_routes, host).count == 0 &&
         objects_of_host(&m->objects.grpc_routes, host).count == 0))
        return GS_SLICE_NONE;
    backend =
        catalog_named(&m->catalog, ns,
                      GS_ARENA_SLICE(a, "%.*s-%.*s", GS_SLICE_FMT(service), GS_SLICE_FMT(version)));
    if (backend.count == 0 && host_check(version, NULL) == GS_E_OK)
        backend = catalog_host(&m->catalog, host_canonical(version, ns, text), ns);
    hash = catalog_selector_hash(backend);
    return hash != 0 ? GS_ARENA_SLICE(a, "h%016" PRIx64, hash) : GS_SLICE_NONE;
}

/* `labels` and `selector` are those that the version had at the start. */
static bool
has_other_labels(const struct model *m, const struct rollout *r, struct gs_slice version,
                 const struct policy_labels *labels, struct gs_slice selector)
{
    const struct dr_subset *subset = progress_subset(m, r, version);
    GS_ARENA_LOCAL(a, 512);
    struct gs_slice now = selector.len > 0 ? progress_selector(m, r, version, &a) : GS_SLICE_NONE;

    if (now.len > 0)
        return !gs_slice_eq(now, selector);
    return subset && labels->place.given && !policy_labels_equal(&subset->labels, labels);
}

/* A command asks for one run, but a file describes how every new canary is to be released. */
static bool
runs_once(const struct rollout *r)
{
    return policy_annotation(r->object, SET_GENERATED) != NULL;
}

bool
progress_has_other_canary(const struct model *m, const struct rollout *r)
{
    const struct rollout_decision *d = r->labeled;

    return (r->is_outdated && runs_once(r)) ||
           (d &&
            has_other_labels(m, r, d->canary.text, &d->canary_labels, d->canary_selector.text));
}

bool
progress_is_relabeled(const struct model *m, const struct rollout *r)
{
    const struct rollout_decision *d = r->labeled;

    return d &&
           (r->is_outdated ||
            has_other_labels(m, r, d->stable.text, &d->stable_labels, d->stable_selector.text) ||
            progress_has_other_canary(m, r));
}

bool
progress_has_proven_canary(const struct model *m, const struct rollout *r)
{
    const struct rollout_decision *d;
    const struct policy_labels *labels;
    const struct dr_subset *canary;
    struct gs_slice selector;
    struct rollout before;
    bool was_promoted;
    GS_ARENA_LOCAL(a, 512);

    if (r->release == 0)
        return false;
    read_release(m, r->stored, r->release - 1, &before);
    if (!(d = before.labeled))
        return false;
    was_promoted = before.state == ROLLOUT_PROMOTED || before.state == ROLLOUT_KEPT;
    selector = was_promoted ? d->canary_selector.text : d->stable_selector.text;
    if (selector.len > 0)
        return gs_slice_eq(selector, progress_selector(m, r, d->canary.text, &a));
    labels = was_promoted ? &d->canary_labels : &d->stable_labels;
    canary = progress_subset(m, r, d->canary.text);
    return canary && labels->place.given && policy_labels_equal(&canary->labels, labels);
}

bool
progress_are_alike(const struct model *m, const struct rollout *r, struct gs_slice stable,
                   struct gs_slice canary)
{
    const struct dr_subset *first, *second;
    struct gs_slice selector;
    GS_ARENA_LOCAL(a, 512);

    if (runs_once(r))
        return false;
    selector = progress_selector(m, r, canary, &a);
    if (selector.len > 0)
        return gs_slice_eq(selector, progress_selector(m, r, stable, &a));
    first = progress_subset(m, r, stable);
    second = progress_subset(m, r, canary);
    return first && second && policy_labels_equal(&first->labels, &second->labels);
}

/* A new stable version needs a run too, because it ends the override that has held the canary
 * back. */
static bool
needs_next_release(const struct model *m, const struct rollout *r)
{
    return progress_is_relabeled(m, r) && !runs_once(r) &&
           !progress_are_alike(m, r, r->labeled->stable.text, r->labeled->canary.text);
}

bool
progress_is_idle(const struct model *m, const struct rollout *r)
{
    return r->state > ROLLOUT_RUNNING &&
           (progress_is_relabeled(m, r) ||
            progress_are_alike(m, r, r->last->stable.text, r->last->canary.text));
}

void
progress_read(const struct model *m, const struct object *o, struct rollout *out)
{
    const struct run_base base = base_of(&m->objects, o);
    uint32_t latest;

    (void)find_latest_release(&m->objects, o, &base, &latest);
    read_release(m, o, latest, out);
    if (needs_next_release(m, out))
        read_release(m, o, out->release + 1, out);
}

/* Returns the user's own part of a trigger, which is all of it outside a cluster. */
static struct gs_slice
request_of(struct gs_slice trigger)
{
    ptrdiff_t mark = gs_slice_find(trigger, ROLLOUT_TRIGGER_MARK);

    return mark >= 0 ? gs_slice_from(trigger, (size_t)mark + 1) : trigger;
}

/* Is the decision one of r's own Rollout, or of one that `rollout start` has made? */
static bool
is_own_or_by_command(const struct objects *s, const struct rollout *r, const struct object *d)
{
    struct object_range all = objects_of_host(&s->rollouts, r->stored->active->hosts[0]);
    char run[ROLLOUT_RUN_TEXT];

    for (size_t i = 0; i < all.count; i++) {
        const struct object *o = all.items[i].o;
        const struct run_base base = base_as(o, o->active->object, NULL);

        name_run(&base, 0, run);
        if (gs_slice_starts(d->name, gs_slice(run, ROLLOUT_RUN_TEXT / 2)))
            return o == r->stored || policy_annotation(o->active->object, SET_GENERATED);
    }
    return false;
}

bool
progress_was_decided_before(const struct model *m, const struct rollout *r, struct gs_slice canary)
{
    const struct objects *s = &m->objects;
    char text[POLICY_KEY_TEXT];
    struct gs_slice prefix =
        gs_slice_str(policy_key(POLICY_ROLLOUT_DECISION, r->object->ns, GS_SLICE(""), text));

    if (r->release > 0 || runs_once(r))
        return false;
    for (size_t i = objects_lower_bound(s, prefix);
         i < s->count && gs_slice_starts(s->items[i]->key, prefix); i++) {
        const struct object_version *v = s->items[i]->active;
        struct rollout as_then = *r;

        if (!v || !gs_slice_eq(v->hosts[0], r->stored->active->hosts[0]))
            continue;
        as_then.labeled = &v->object->decision;
        if (as_then.labeled->state.n > ROLLOUT_REFUSED &&
            gs_slice_eq(as_then.labeled->canary.text, canary) &&
            (r->trigger.len == 0 ||
             gs_slice_eq(request_of(r->trigger), request_of(as_then.labeled->trigger.text))) &&
            !progress_is_relabeled(m, &as_then) && !is_own_or_by_command(s, r, s->items[i]))
            return true;
    }
    return false;
}

bool
progress_find_outdated(const struct model *m, const struct rollout *r, struct rollout *out)
{
    *out = *r;
    if (r->decisions > 0 || r->release == 0)
        return r->state > ROLLOUT_RUNNING && !r->is_outdated &&
               (runs_once(r) ? progress_has_other_canary(m, r) : progress_is_relabeled(m, r));
    read_release(m, r->stored, r->release - 1, out);
    return !out->is_outdated;
}

bool
progress_find(const struct model *m, struct gs_slice ns, struct gs_slice name, struct rollout *out)
{
    const struct object *o = objects_named(&m->objects, POLICY_ROLLOUT, ns, name);

    if (o && o->active)
        progress_read(m, o, out);
    return o && o->active;
}

bool
progress_lacks_labels(const struct model *m, const struct rollout *r)
{
    const struct dr_subset *canary = progress_subset(m, r, r->last->canary.text);
    GS_ARENA_LOCAL(a, 512);

    return !r->labeled && ((canary && canary->labels.count > 0) ||
                           (r->last->stable.text.len > 0 &&
                            progress_selector(m, r, r->last->canary.text, &a).len > 0));
}

bool
progress_lacks_request(const struct rollout *r)
{
    bool is_from_cluster = policy_source(r->object).len > 0;

    return (is_from_cluster && r->trigger.len > 0 && r->release == 0 && r->decisions == 0) ||
           (r->state <= ROLLOUT_RUNNING && r->requested == ROLLOUT_ROLLED_BACK &&
            !r->has_recorded_abort);
}

bool
progress_next(const struct model *m, size_t *at, struct rollout *out)
{
    if (*at >= m->objects.rollouts.count)
        return false;
    progress_read(m, m->objects.rollouts.items[(*at)++].o, out);
    return true;
}

size_t
progress_orphans(const struct model *m, struct orphan *out, size_t max)
{
    const struct objects *s = &m->objects;
    const struct gs_slice prefix = GS_SLICE("RolloutDecision/");
    char run[ROLLOUT_RUN_TEXT];
    size_t count = 0;

    for (size_t i = objects_lower_bound(s, prefix);
         i < s->count && count < max && gs_slice_starts(s->items[i]->key, prefix); i++) {
        const struct object *o = s->items[i];
        struct object_range owners;
        bool has_owner = false, is_replaced = false;

        if (!o->active)
            continue;
        owners = objects_of_host(&s->rollouts, o->active->hosts[0]);
        for (size_t k = 0; k < owners.count && !has_owner; k++) {
            const struct object *owner = owners.items[k].o;
            const struct run_base base = base_of(s, owner);
            uint32_t release, latest;
            bool has_decision = find_latest_release(s, owner, &base, &latest);

            if (find_release(&base, o, &release)) {
                has_owner = release == latest;
                is_replaced = true;
            }
            /* Until a trigger is recorded, its removal leads back to the former run. That run would
             * start again if it had lost its decisions. */
            name_run(&base, 0, run);
            is_replaced |= gs_slice_starts(o->name, gs_slice(run, ROLLOUT_RUN_TEXT / 2)) &&
                           o->active->version.hlc < owner->active->version.hlc &&
                           (has_decision || base.trigger.len == 0);
        }
        if (!has_owner)
            out[count++] = (struct orphan){ { o->kind, o->ns, o->name },
                                            gs_hlc_ms(o->active->version.hlc),
                                            is_replaced };
    }
    return count;
}

const char *
progress_series(const struct rollout *r, char out[ROLLOUT_SERIES_TEXT])
{
    (void)snprintf(out, ROLLOUT_SERIES_TEXT, "%s-%" PRIx64, r->run, r->started_ms);
    return out;
}

uint32_t
progress_percent(const struct rollout *r)
{
    if (r->state == ROLLOUT_PROMOTED || r->state == ROLLOUT_KEPT)
        return 100;
    return r->state == ROLLOUT_RUNNING ? r->steps[r->step] : 0;
}

const char *
progress_state_text(enum rollout_state s, uint32_t pauses)
{
    static const char *const texts[] = { "pending",  "running",     "refused", "ended",
                                         "promoted", "rolled-back", "promoted" };

    return s == ROLLOUT_RUNNING && pauses % 2 == 1 ? "paused" : texts[s];
}

const char *
progress_text(const struct rollout *r)
{
    return progress_is_paused(r) ? "paused" : progress_state_text(r->state, 0);
}
