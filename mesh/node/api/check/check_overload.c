/* check_overload.c - reports the services that some node finds overloaded, or failing at all
 * instances. */
#include "mesh/node/api/check/check_parts.h"

#include <math.h>

#include "mesh/node/api/overview/problems.h"

#define FINDINGS_MAX 8

/* A service that waits for another one gets no advice, because more calls at once would only load
 * that. */
static void
put_finding(struct check_lines *l, const struct problem *p, const struct problem_note *n)
{
    GS_ARENA_LOCAL(arena, 1024);
    const char *advice = "";

    if (n->rate * n->hold_s > 0 && !p->waited_for)
        advice = gs_arena_printf(
            &arena,
            " An instance answered at most %.*f calls a second. If it works on a limited "
            "number at once, set `slots: %.0f`.",
            (n->rate < 10) + (n->rate < 1), n->rate, ceil(n->rate * n->hold_s));
    check_about(l, "%s %s", n->name, n->is_overloaded ? "is overloaded" : "fails at all instances");
    if (n->is_overloaded)
        check_put(l, "data plane", "service-overloaded", CHECK_WARNING, "gossamer why --open",
                  "%s%s%s", n->trouble, problem_cause_text(p, &arena), advice);
    else
        check_put(l, "data plane", "service-failing", CHECK_WARNING, "gossamer why", "%s%s%s",
                  n->trouble, problem_cause_text(p, &arena), advice);
}

void
check_overload_put(struct check_lines *l, const struct problems *all)
{
    size_t count = 0;

    GS_VEC_EACH_POINTER(const struct problem, p, all) {
        for (const struct problem_note *n = p->notes; n; n = n->next) {
            if (n->trouble && count++ < FINDINGS_MAX)
                put_finding(l, p, n);
        }
    }
}
