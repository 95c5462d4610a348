/* status.c - `gossamer status` shows the mesh on one screen. Each line sums up another command. */
#include <gossamer/base/json_out.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/cli/causes.h"
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

#define ROWS_MAX 5 /* of rollouts, of problems, and of findings */
#define OUTPUT_BYTES_MAX (4u << 20)

enum { MEMBERS, SERVICES, COST, ROLLOUTS, PROBLEMS, CHECK, SOURCES };
static const char *const paths[SOURCES] = { "members",  "services", "cost?since=today",
                                            "rollouts", "problems", "check" };

struct status {
    struct gs_arena *arena;
    const struct tree *roots[SOURCES];
    size_t alive, nodes, services, endpoints, healthy;
    struct check_names absent;
    struct tree rollouts, findings; /* those that are not over, and not ok */
};

static struct tree
select_items(struct gs_arena *a, const struct tree *list, const char *key, const char *values)
{
    struct tree some = { .kind = TREE_SEQ };

    some.items = gs_arena_alloc(a, (list->count + 1) * sizeof(*some.items));
    GS_VEC_EACH_POINTER(struct tree, item, list) {
        if (gs_slice_among(gs_slice_str(tree_text_or(item, key, "")), values))
            some.items[some.count++] = item;
    }
    return some;
}

static void
count(struct status *s)
{
    const struct tree *before = NULL;

    GS_VEC_EACH_POINTER(const struct tree, m, tree_list(s->roots[MEMBERS], "members")) {
        s->nodes += !tree_is(m, "state", "left");
        s->alive += tree_is(m, "state", "alive");
        if (!tree_is(m, "state", "left") && !tree_is(m, "state", "alive"))
            check_names_add(&s->absent, "%s is %s", tree_text_or(m, "name", "?"),
                            tree_text_or(m, "state", "?"));
    }
    GS_VEC_EACH_POINTER(const struct tree, row, tree_list(s->roots[SERVICES], "services")) {
        s->services += !tree_is(before, "service", tree_text_or(row, "service", "")) ||
                       !tree_is(before, "namespace", tree_text_or(row, "namespace", ""));
        s->endpoints += (size_t)tree_number(row, "endpoints");
        s->healthy += (size_t)tree_number(row, "healthy");
        before = row;
    }
    s->rollouts = select_items(s->arena, tree_list(s->roots[ROLLOUTS], "rollouts"), "state",
                               "pending running paused");
    s->findings =
        select_items(s->arena, tree_list(s->roots[CHECK], "check"), "result", "error warning");
}

static void
print_json(const struct status *s, enum cli_format format)
{
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);
    struct json_out j = { &out };

    json_obj(&j);
    json_ku64(&j, "nodes", s->nodes);
    json_ku64(&j, "alive", s->alive);
    json_ku64(&j, "services", s->services);
    json_ku64(&j, "endpoints", s->endpoints);
    json_ku64(&j, "healthy", s->healthy);
    json_kstr_optional(&j, "currency", tree_text(s->roots[COST], "currency"));
    json_key(&j, "today");
    json_tree(&j, tree_find(s->roots[COST], "total") ?: &(struct tree){ .kind = TREE_MAP });
    json_key(&j, "rollouts");
    json_tree(&j, &s->rollouts);
    json_key(&j, "problems");
    json_tree(&j, tree_list(s->roots[PROBLEMS], "problems"));
    json_key(&j, "findings");
    json_tree(&j, &s->findings);
    json_key(&j, "missing");
    json_tree(&j, tree_list(s->roots[PROBLEMS], "missing"));
    json_obj_end(&j);
    cli_print_json(format, gs_buf_slice(&out));
}

static const char *
rollout_text(struct gs_arena *a, const struct tree *r)
{
    const char *waiting = tree_text(r, "waiting");

    return gs_arena_printf(a, "%s to %s: %s at %.0f%%%s%s", causes_problem_name(a, r),
                           tree_text_or(r, "canary", "?"), tree_text_or(r, "state", "?"),
                           tree_number(r, "percent"), waiting ? "; " : "", waiting ? waiting : "");
}

static const char *
problem_text(struct gs_arena *a, const struct tree *p)
{
    const char *cause = tree_text(p, "cause");

    return gs_arena_printf(a, "%s: %s%s%s", causes_problem_name(a, p), tree_text_or(p, "text", ""),
                           cause ? ", probably because of " : "",
                           cause ? causes_short_name(a, cause) : "");
}

static const char *
finding_text(struct gs_arena *a GS_UNUSED, const struct tree *f)
{
    return tree_text_or(f, "message", "?");
}

static void
print_line(struct gs_arena *a, const char *label, const char *text)
{
    cli_print_wrapped(gs_arena_printf(a, "%-10s", label), text);
}

static void
print_list(struct gs_arena *a, const char *label, const struct tree *list,
           const char *(*text_of)(struct gs_arena *a, const struct tree *item), const char *command)
{
    for (size_t i = 0; i < GS_MIN(list->count, (size_t)ROWS_MAX); i++)
        print_line(a, i == 0 ? label : "", text_of(a, list->items[i]));
    if (list->count == 0)
        print_line(a, label, "none");
    if (list->count > ROWS_MAX)
        print_line(
            a, "",
            gs_arena_printf(a, "and %zu more: %s", list->count - ROWS_MAX, cli_hint(a, command)));
}

static void
print_text(struct status *s)
{
    const struct tree *today = tree_find(s->roots[COST], "total");
    double estimated = tree_number(today, "estimated_cost");
    struct gs_arena *a = s->arena;

    list_use_currency(s->roots[COST]);
    print_line(a, "Nodes",
               gs_arena_printf(a, "%zu of %zu alive%s%s", s->alive, s->nodes,
                               s->absent.count > 0 ? "; " : "", check_names_text(&s->absent)));
    print_line(a, "Services",
               gs_arena_printf(a, "%zu, with %zu of %zu endpoints healthy", s->services, s->healthy,
                               s->endpoints));
    print_line(
        a, "Today",
        gs_arena_printf(a, "%s%s for %.0f model call%s%s", estimated > 0 ? "~" : "",
                        list_money_text(a, tree_number(today, "cost") + estimated),
                        tree_number(today, "calls"), tree_number(today, "calls") == 1 ? "" : "s",
                        tree_number(today, "unpriced_tokens") > 0 ? ", of which some have no price"
                                                                  : ""));
    print_list(a, "Rollouts", &s->rollouts, rollout_text, "gossamer rollout status");
    print_list(a, "Problems", tree_list(s->roots[PROBLEMS], "problems"), problem_text,
               "gossamer why");
    print_list(a, "Findings", &s->findings, finding_text, "gossamer check");
    (void)fflush(stdout);
    list_print_missing(s->roots[PROBLEMS]);
}

static int
run(struct invocation *in)
{
    struct ask *a = &in->ask;
    struct status s = { &a->arena };

    for (size_t i = 0; i < SOURCES; i++) {
        int code = ask_get(a, gs_arena_printf(&a->arena, "/api/v1/%s", paths[i]));

        if (code != CLI_GO_ON)
            return code;
        s.roots[i] = a->root;
    }
    count(&s);
    if (a->format == CLI_JSON || a->format == CLI_YAML)
        print_json(&s, a->format);
    else
        print_text(&s);
    return CLI_GO_ON;
}

const struct command cmd_status = {
    .name = "status",
    .summary = "show the state of the mesh on one screen",
    .help =
        "Show the nodes, the services, today's cost (UTC), the running rollouts, and the worst\n"
        "problems of the last minute, root causes first. It exits with 0 even if there are\n"
        "problems; for monitoring, use gossamer check.",
    .example = "gossamer status",
    .run = run,
};
