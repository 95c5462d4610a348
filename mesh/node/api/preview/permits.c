/* permits.c - turns permits into rules. Those of one caller and one shape become a rule, and
 * callers with the same rule share it. */
#include "mesh/node/api/preview/permits.h"

#include <gossamer/authz.h>
#include <gossamer/base/alloc.h>

#include "mesh/node/api/preview/predict.h"

/* The comment above a rule, which states what that rule allows beyond the calls that were seen. */
static const char *const excesses[] = {
    [SHAPE_ALL] = "any connection or request, because the records do not show what was sent",
    [SHAPE_METHODS] = "any path and body, such as that of another model or tool",
    [SHAPE_SESSION] = "all that a session of MCP needs, and other such requests at any path",
    [SHAPE_NAMED] = "any prompt or resource, because their names are not recorded",
    [SHAPE_TOOLS] = "these tools with any arguments, at any path",
    [SHAPE_START] = "an agent's card and how to log in, which clients read only when they start",
};

struct rule {             /* for one caller */
    struct gs_slice text; /* the YAML of `to` and `when` */
    struct gs_slice caller;
    enum shape shape;
};

static int
compare_grantees(const struct permit *a, const struct permit *b)
{
    return GS_CMP(a->port, b->port) ?: gs_slice_cmp(a->caller, b->caller);
}

static int
compare_permits(const void *x, const void *y)
{
    const struct permit *a = x, *b = y;
    int order = compare_grantees(a, b) ?: GS_CMP(a->shape, b->shape);

    return order ?: gs_slice_cmp(a->value, b->value);
}

static int
compare_rules(const void *x, const void *y)
{
    const struct rule *a = x, *b = y;
    int order = gs_slice_cmp(a->text, b->text);

    return order ?: gs_slice_cmp(a->caller, b->caller);
}

static void
put_values(struct gs_buf *out, const struct permit *p, size_t count, const char *format,
           const char *between)
{
    for (size_t i = 0; i < count; i++) {
        if (i > 0 && gs_slice_eq(p[i].value, p[i - 1].value))
            continue;
        (void)gs_buf_printf(out, "%s%s%.*s%s", i > 0 ? between : "", format,
                            GS_SLICE_FMT(p[i].value), format);
    }
}

/* Writes `to` and `when` for permits that differ only in their values. */
static void
put_conditions(struct gs_buf *out, const struct permit *p, size_t count)
{
    static const char when[] = "    when:\n    - key: request.headers[mcp-method]\n      ";

    (void)gs_buf_printf(out, "    to:\n    - operation:\n        ports: [\"%u\"]\n", p->port);
    if (p->shape == SHAPE_METHODS || p->shape == SHAPE_SESSION) {
        (void)gs_buf_put_str(out, "        methods: [");
        put_values(out, p, count, "", ", ");
        (void)gs_buf_put_str(out, "]\n");
    }
    if (p->shape == SHAPE_START) {
        (void)gs_buf_put_str(out, "        methods: [GET]\n        paths:\n");
        for (const char *const *path = predict_start_paths; *path; path++)
            (void)gs_buf_printf(out, "        - \"%s\"\n", *path);
    }
    if (p->shape == SHAPE_SESSION)
        (void)gs_buf_printf(out, "%snotValues: [%s, %s, %s]\n", when, SEEN_MCP_TOOL,
                            SEEN_MCP_PROMPT, SEEN_MCP_RESOURCE);
    if (p->shape == SHAPE_NAMED) {
        (void)gs_buf_printf(out, "%svalues: [", when);
        put_values(out, p, count, "", ", ");
        (void)gs_buf_put_str(out, "]\n");
    }
    if (p->shape == SHAPE_TOOLS) {
        (void)gs_buf_printf(
            out, "%svalues: [%s]\n    - key: request.headers[mcp-name]\n      values:\n      - ",
            when, SEEN_MCP_TOOL);
        put_values(out, p, count, "\"", "\n      - ");
        (void)gs_buf_put_str(out, "\n");
    }
}

/* Does another permit of the same caller make the one at this index needless? The permits are
 * sorted, so such a one comes first. */
static bool
is_covered(const struct permit *all, size_t at)
{
    for (size_t i = at; i-- > 0 && compare_grantees(&all[i], &all[at]) == 0;) {
        bool may_get = all[i].shape <= SHAPE_SESSION && gs_slice_eq(all[i].value, GS_SLICE("GET"));

        if (all[i].shape == SHAPE_ALL || (may_get && all[at].shape == SHAPE_START))
            return true;
    }
    return false;
}

void
permits_put_rules(struct permits *permits, struct gs_buf *yaml)
{
    const struct permit *all = permits->items;
    GS_VEC(struct rule) rules = { NULL };
    GS_BUF_LOCAL(text, YAML_BYTES_MAX);
    GS_ARENA_LOCAL(a, 4096);

    GS_VEC_SORT(permits, compare_permits);
    for (size_t i = 0, end; i < permits->count; i = end) {
        for (end = i; end < permits->count && compare_grantees(&all[i], &all[end]) == 0 &&
                      all[i].shape == all[end].shape;)
            end++;
        if (is_covered(all, i))
            continue;
        gs_buf_clear(&text);
        put_conditions(&text, &all[i], end - i);
        *GS_VEC_PUSH(&rules) =
            (struct rule){ gs_arena_copy(&a, gs_buf_slice(&text)), all[i].caller, all[i].shape };
    }
    GS_VEC_SORT(&rules, compare_rules);
    (void)gs_buf_put_str(yaml, rules.count > 0 ? "  rules:\n" : "");
    GS_VEC_EACH(const struct rule, r, &rules) {
        bool is_first = r == rules.items || !gs_slice_eq(r->text, r[-1].text);

        if (is_first)
            (void)gs_buf_printf(
                yaml,
                "  # More than was seen: %s.\n  - from:\n    - source:\n        principals:\n",
                excesses[r->shape]);
        (void)gs_buf_printf(yaml, "        - \"%.*s\"\n", GS_SLICE_FMT(r->caller));
        if (r + 1 == rules.items + rules.count || !gs_slice_eq(r->text, r[1].text))
            (void)gs_buf_put_slice(yaml, r->text);
    }
    gs_free(rules.items);
}
