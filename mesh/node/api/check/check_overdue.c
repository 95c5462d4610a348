/* check_overdue.c - reports the services that hang, from the overdue calls of all nodes
 * (proxy/telemetry/overdue.h). Those that only wait for another one are named last. */
#include "mesh/node/api/check/check_parts.h"

#include "mesh/node/api/overview/problems.h"

static bool
waits_for_another(const struct problem *p)
{
    return p->waited_for && p->waited_for->calls.overdue > 0;
}

void
check_overdue_put(struct check_lines *l, const struct problems *all)
{
    struct check_names causes = { 0 }, victims = { 0 };
    /* Services that call each other in a circle all wait. */
    bool has_cause = GS_ANY(i, all->count,
                            all->items[i]->calls.overdue > 0 && !waits_for_another(all->items[i]));

    GS_VEC_EACH_POINTER(const struct problem, p, all) {
        if (p->calls.overdue == 0)
            continue;
        check_about(l, "calls to %s hang", p->name);
        check_names_add(has_cause && waits_for_another(p) ? &victims : &causes, "%.0f to %s",
                        p->calls.overdue, p->name);
    }
    if (causes.count > 0)
        check_put(
            l, "data plane", "requests-overdue", CHECK_WARNING, "gossamer why",
            "calls have been open for far longer than usual: %s%s%s", check_names_text(&causes),
            victims.count > 0 ? ". Services that wait for those have overdue calls too: " : "",
            check_names_text(&victims));
}
