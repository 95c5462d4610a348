/* check_rollout.c - validates a Rollout or a RolloutDecision beyond the types and limits of
 * fields.def. */
#include <gossamer/base/label.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"

#define STEP_MS_MIN 1000
/* The longest step of a rollout. The history keeps the counts of a step only for a day. */
#define STEP_MS_MAX (12 * UINT64_C(3600000))

static void
check_version(struct reader *r, const char *field, const struct policy_text *t)
{
    if (t->place.given)
        reader_require(r, t->text.len > 0 && label_check_value(t->text, NULL) == GS_E_OK, field,
                       t->place, "not a valid version: use letters, digits, '-', '_' and '.'");
}

static void
check_steps(struct reader *r, const struct rollout_spec *spec)
{
    for (size_t i = 0; i < spec->steps.count; i++) {
        const struct policy_int *step = &spec->steps.items[i];
        const char *wrong = NULL;

        if (step->n < 1 || step->n > 99)
            wrong = "a step is from 1 to 99 percent; promotion to 100 follows the last one";
        else if (i > 0 && step->n <= step[-1].n)
            wrong = "each step must be higher than the one before it";
        if (!wrong || step->place.reported)
            continue;
        reader_error(r, "steps", CODE_POLICY_VALUE, step->place, wrong);
        gs_problem_hint(r->problems, "use steps such as 5, 25, 50");
        return;
    }
}

static bool
is_run_id(struct gs_slice text)
{
    return text.len == ROLLOUT_RUN_TEXT - 1 &&
           !GS_ANY(i, text.len, !memchr("0123456789abcdef", text.ptr[i], 16));
}

static void
check_annotations(const struct reader *spec, const struct policy_object *o)
{
    static const char *const ends[] = { ROLLOUT_PROMOTE, ROLLOUT_ABORT };
    struct reader r = { .file = spec->file, .problems = spec->problems };
    const struct policy_pair *p = policy_annotation(o, ROLLOUT_PAUSED);

    (void)reader_enter(&r, GS_SLICE("metadata.annotations"));
    if (p)
        reader_require(&r, gs_slice_among(p->value, "true false"), ROLLOUT_PAUSED, p->place,
                       "must be \"true\" or \"false\"");
    for (size_t i = 0; i < GS_COUNT(ends); i++) {
        if ((p = policy_annotation(o, ends[i])))
            reader_require(
                &r, is_run_id(p->value), ends[i], p->place,
                "must be the id of a run, which has 16 hex digits; the status shows it as `run`");
    }
}

void
check_rollout(struct reader *r, const struct policy_object *o)
{
    const struct rollout_spec *spec = &o->rollout;

    check_annotations(r, o);
    check_host(r, "host", &spec->host);
    (void)reader_missing(r, "to", spec->to.place, "the new version is required, such as v2");
    check_version(r, "to", &spec->to);
    check_version(r, "from", &spec->from);
    if (spec->from.place.given)
        reader_require(r, !gs_slice_eq(spec->from.text, spec->to.text), "from", spec->from.place,
                       "must differ from the new version");
    check_steps(r, spec);
    if (spec->step_time.place.given)
        reader_require(r, spec->step_time.ms >= STEP_MS_MIN && spec->step_time.ms <= STEP_MS_MAX,
                       "stepTime", spec->step_time.place, "must be from 1s to 12h");
    reader_require(r, !spec->max_cost.place.given || spec->max_cost.millionths >= 1000000,
                   "maxCost", spec->max_cost.place,
                   "must be at least 1, because it is a multiple of the stable version's cost");
}

void
check_rollout_decision(struct reader *r, const struct policy_object *o)
{
    check_host(r, "host", &o->decision.host);
    if (o->decision.state.n != ROLLOUT_PENDING && o->decision.state.n != ROLLOUT_REFUSED &&
        o->decision.state.n != ROLLOUT_ENDED)
        reader_require(r, o->decision.stable.text.len > 0 && o->decision.canary.text.len > 0,
                       "canary", o->decision.place, "both versions are required");
}
