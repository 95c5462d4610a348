/* check_maintenance.c - validates a Note, a WeightOverride or a Maintenance beyond the types and
 * limits of fields.def. */
#include <gossamer/base/addr.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

void
check_note(struct reader *r, const struct policy_object *o)
{
    const struct policy_text *text = &o->note.text;

    if (text->text.len == 0 && !text->place.reported)
        reader_error(r, "text", CODE_POLICY_MISSING, text->place, "a note needs a text");
}

static bool
is_valid_split(const struct override_split *s)
{
    bool has_own = false;
    uint64_t total = 0;

    GS_VEC_EACH(const struct override_destination, d, &s->destinations) {
        bool needs_subset = d->subset.place.given || !d->own_weight.place.given;

        if (d->host.text.len == 0 || (needs_subset && !name_is_label(d->subset.text)))
            return false;
        has_own = has_own || d->own_weight.place.given;
        total += d->weight.n;
    }
    return has_own && total > 0 && total <= INT32_MAX;
}

void
check_weight_override(struct reader *r, const struct policy_object *o)
{
    GS_VEC_EACH(const struct override_split, split, &o->override.splits)
        reader_require(r, is_valid_split(split), "splits", split->place,
                       "each destination needs a host, and an ownWeight or a subset; one must have "
                       "an ownWeight, and not all weights may be 0");
    GS_VEC_EACH(const struct override_rule, rule, &o->override.rules) {
        bool are_subsets = true;
        uint64_t total = 0;

        for (size_t k = 0; k < rule->weights.count; k++) {
            total += rule->weights.items[k].value.n;
            are_subsets = are_subsets && name_is_label(rule->weights.items[k].name);
        }
        reader_require(r, are_subsets && total > 0 && total <= INT32_MAX, "rules", rule->place,
                       "each rule needs the weights of subsets, and not all may be 0");
    }
}

/* Returns whether the field has a text. A text that is given but empty is reported as an error,
 * because an empty name in a target would select everything. */
static bool
is_filled(struct reader *r, const char *field, const struct policy_text *t)
{
    if (t->place.given && t->text.len == 0)
        reader_error(r, field, CODE_POLICY_VALUE, t->place, "must not be empty");
    return t->text.len > 0;
}

/* Texts for people are one line, without characters that control a terminal. */
static void
check_line(struct reader *r, const char *field, const struct policy_text *line)
{
    if (!is_filled(r, field, line))
        return;
    for (size_t i = 0; i < line->text.len; i++) {
        if (gs_slice_control(gs_slice_from(line->text, i)) == 0)
            continue;
        reader_error(r, field, CODE_POLICY_VALUE, line->place, "must be one line of text");
        return;
    }
}

static void
check_service(struct reader *r, const struct maint_service *s)
{
    READER_IN(r, GS_SLICE("service"));

    if (s->place.given)
        (void)reader_missing(r, "name", s->name.place, "a name is required");
    if (is_filled(r, "name", &s->name) && !name_is_subdomain(s->name.text))
        reader_error(r, "name", CODE_POLICY_VALUE, s->name.place,
                     "not a valid service name: use lower-case letters, digits, '-' and '.'");
    if (is_filled(r, "namespace", &s->ns) && !name_is_label(s->ns.text))
        reader_error(r, "namespace", CODE_POLICY_VALUE, s->ns.place, "not a valid namespace");
}

static void
check_instance(struct reader *r, const struct maintenance *m)
{
    struct gs_addr addr;

    if (!is_filled(r, "instance", &m->instance))
        return;
    if (!host_instance(m->instance.text, &addr)) {
        reader_error(r, "instance", CODE_POLICY_VALUE, m->instance.place,
                     "not an address with a port, or a target's name");
        gs_problem_hint(
            r->problems,
            "write ADDRESS:PORT, such as 127.0.0.1:9001; gossamer endpoints lists them");
    } else if (!m->service.place.given && !m->service.place.reported) {
        reader_error(r, "instance", CODE_POLICY_MISSING, m->instance.place,
                     "an instance needs the name of its service");
        gs_problem_hint(r->problems, "write service: { name: NAME } beside it");
    }
}

/* Was an error about the target of the Maintenance reported already? */
static bool
is_target_reported(const struct maintenance *m)
{
    return m->service.place.reported || m->service.name.place.reported || m->node.place.reported ||
           m->instance.place.reported;
}

static void
check_weight(struct reader *r, const struct maintenance *m)
{
    bool names_instances =
        m->service.place.given && (m->node.place.given || m->instance.place.given);

    if (!m->weight.place.given || is_target_reported(m) || names_instances)
        return;
    reader_error(r, "weight", CODE_POLICY_VALUE, m->weight.place,
                 "a weight needs a service, and one of its nodes or instances");
    gs_problem_hint(r->problems, "add service, and node or instance; or write drain: true");
}

void
check_maintenance(struct reader *r, const struct policy_object *o)
{
    const struct maintenance *m = &o->maint;

    if (is_filled(r, "node", &m->node) && !name_is_subdomain(m->node.text))
        reader_error(r, "node", CODE_POLICY_VALUE, m->node.place,
                     "not a valid node name: use lower-case letters, digits, '-' and '.'");
    check_service(r, &m->service);
    check_instance(r, m);
    check_weight(r, m);
    check_line(r, "reason", &m->reason);
    check_line(r, "by", &m->by);
    if (!m->node.place.given && !m->service.place.given && !m->instance.place.given &&
        !is_target_reported(m)) {
        reader_error(r, NULL, CODE_POLICY_MISSING, m->place, "the target is missing");
        gs_problem_hint(r->problems, "write node: NAME, or service: { name: NAME }");
    }
    if (!m->drain.yes && !m->weight.place.given && !m->drain.place.reported &&
        !m->weight.place.reported) {
        reader_error(r, NULL, CODE_POLICY_MISSING, m->drain.place, "the action is missing");
        gs_problem_hint(r->problems, "write drain: true, or weight: PERCENT");
    }
}
