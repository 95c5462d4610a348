/* check_chain.c - follows the callers in the nodes' reports from one service to the next. */
#include "mesh/api/check/check_chain.h"

#include <stdio.h>

/* Is the service overloaded or slow? Only the report of an overloaded one has "callers". */
static bool
keeps_callers_waiting(const struct tree *report)
{
    return tree_text(report, "callers") || tree_text(report, "slow");
}

static bool
is_among(const struct tree *report, const char *const *names, unsigned count)
{
    return GS_ANY(i, count, tree_is(report, "name", names[i]));
}

/* Returns the report of a service that the last of `names` calls, and that is not among them, or
 * NULL. A service in trouble is a more likely cause than one that is only slow. But one that just
 * fails keeps nobody waiting, so it comes last if any of `names` is overloaded or slow. */
static const struct tree *
find_called(const struct tree *reports, const char *const *names, unsigned count)
{
    const char *last = names[count - 1];
    const struct tree *slow = NULL, *failing = NULL;
    bool is_delayed = GS_ANY(i, reports->count,
                             keeps_callers_waiting(reports->items[i]) &&
                                 is_among(reports->items[i], names, count));
    char as_caller[256];

    (void)snprintf(as_caller, sizeof(as_caller), ",%.*s,", (int)strcspn(last, " "), last);
    GS_VEC_EACH_POINTER(const struct tree, r, reports) {
        const char *callers = tree_text_or(r, "callers", tree_text_or(r, "called_by", ""));

        if (!strstr(callers, as_caller) || !tree_text(r, "name") || is_among(r, names, count))
            continue;
        if (tree_text_or(r, "trouble", "")[0]) {
            if (!is_delayed || tree_text(r, "callers"))
                return r;
            failing = failing ?: r;
        }
        if (!slow && tree_text(r, "slow"))
            slow = r;
    }
    return slow ?: failing;
}

struct gs_slice
check_chain_text(const struct tree *report, const char *key)
{
    return gs_slice_printable(gs_slice_str(tree_text_or(report, key, "")));
}

struct check_chain
check_chain_behind(const struct tree *reports, const char *name)
{
    const char *names[CHECK_CHAIN_MAX + 1] = { name };
    const struct tree *end = NULL, *waited_for = NULL, *next;
    struct check_chain c = { 0 };

    while (c.length < CHECK_CHAIN_MAX && (next = find_called(reports, names, c.length + 1))) {
        if (end && tree_text(end, "slow") && !keeps_callers_waiting(next))
            break; /* errors do not explain slowness */
        end = next;
        if (keeps_callers_waiting(end))
            waited_for = end;
        names[++c.length] = tree_text(end, "name");
    }
    if (end && tree_text(end, "slow")) {
        struct gs_slice node = check_chain_text(end, "at");

        (void)snprintf(c.cause, sizeof(c.cause), " The cause may be %.*s, whose %.*s%s%.*s%s.",
                       GS_SLICE_FMT(check_chain_text(end, "name")),
                       GS_SLICE_FMT(check_chain_text(end, "slow")),
                       node.len > 0 ? ", as node " : "", GS_SLICE_FMT(node),
                       node.len > 0 ? " reports" : "");
    } else if (waited_for && waited_for != end) {
        /* The failures may be timeouts that have caused the overload, or belong to a side call. */
        (void)snprintf(
            c.cause, sizeof(c.cause),
            " The cause may be %.*s, for which it waits, or %.*s, on which that depends.",
            GS_SLICE_FMT(check_chain_text(waited_for, "name")),
            GS_SLICE_FMT(check_chain_text(end, "name")));
    } else if (end) {
        c.only_fails = !waited_for;
        (void)snprintf(c.cause, sizeof(c.cause), " The cause may be %.*s, %s.",
                       GS_SLICE_FMT(check_chain_text(end, "name")),
                       waited_for ? "for which it waits" : "on which it depends");
    }
    return c;
}
