/* check_overload.c - reports the services that some node finds overloaded, or failing at all
 * instances. The list "overload" of a node's digest has the items of overload_write(). */
#include "mesh/api/check/check_parts.h"

#include <math.h>
#include <stdio.h>

#include <gossamer/base/json_out.h>

#include "mesh/api/check/check_chain.h"
#include "mesh/config/json.h"
#include "mesh/node/overload.h"
#include "mesh/peers/survey.h"

#define DIGEST_BYTES 1000 /* the whole digest must fit into PEER_QUERY_SMALL_BYTES */
#define REPORTS_MAX 1024
#define FINDINGS_MAX 8

void
check_overload_write(const struct node *n, struct json_out *j)
{
    json_karr(j, "overload");
    overload_write(n, GS_SLICE(""), GS_SLICE(""), DIGEST_BYTES, j);
    json_arr_end(j);
}

/* Each node has seen only the answers to its own calls, so their rates add up. A service that
 * waits for another one gets no advice, because more calls at once would only load that. But one
 * that just fails may be a side call, such as for telemetry, which has always failed. */
static void
put_finding(struct check_lines *l, const struct tree *reports, const struct tree *first,
            const struct check_chain *behind)
{
    const char *name = tree_text_or(first, "name", "");
    char advice[256] = "";
    double rate = 0, hold_s = 0;

    GS_VEC_EACH_POINTER(const struct tree, r, reports) {
        if (tree_is(r, "name", name)) {
            rate += fmax(tree_number(r, "rate"), 0);
            hold_s = fmax(hold_s, tree_number(r, "hold_s"));
        }
    }
    if (rate * hold_s > 0 && (behind->length == 0 || behind->only_fails))
        (void)snprintf(
            advice, sizeof(advice),
            " An instance answered at most %.*f calls a second. If it works on a limited "
            "number at once, set `slots: %.0f`.",
            (rate < 10) + (rate < 1), rate, ceil(rate * hold_s));
    if (tree_text(first, "callers"))
        check_put(l, "data plane", "service-overloaded", CHECK_WARNING, "gossamer why --open",
                  "%.*s%s%s", GS_SLICE_FMT(check_chain_text(first, "trouble")), behind->cause,
                  advice);
    else
        check_put(l, "data plane", "service-failing", CHECK_WARNING, "gossamer why", "%.*s%s%s",
                  GS_SLICE_FMT(check_chain_text(first, "trouble")), behind->cause, advice);
}

void
check_overload_judge(struct check_lines *l, const struct tree *reports)
{
    const struct tree *first[FINDINGS_MAX]; /* the first report of each service */
    struct check_chain behind[FINDINGS_MAX];
    size_t count = 0;

    GS_VEC_EACH_POINTER(const struct tree, r, reports) {
        const char *name = tree_text(r, "name");

        if (count < FINDINGS_MAX && name && check_chain_text(r, "trouble").len > 0 &&
            !GS_ANY(i, count, tree_is(first[i], "name", name)))
            first[count++] = r;
    }
    for (size_t i = 0; i < count; i++)
        behind[i] = check_chain_behind(reports, tree_text(first[i], "name"));
    /* The end of a chain comes first. */
    for (unsigned length = 0; length <= CHECK_CHAIN_MAX; length++) {
        for (size_t i = 0; i < count; i++) {
            if (behind[i].length == length)
                put_finding(l, reports, first[i], &behind[i]);
        }
    }
}

/* A limited node could claim anything about any service, so its reports carry its name. */
static void
add_reports(struct tree *all, const struct survey_answer *from, struct gs_arena *arena)
{
    const struct tree *reports = tree_list(tree_from_json(from->body, arena), "overload");

    for (size_t i = 0; i < GS_MIN(reports->count, (size_t)FINDINGS_MAX) && all->count < REPORTS_MAX;
         i++) {
        struct tree *r = all->items[all->count++] = reports->items[i];

        if (from->is_limited && check_chain_text(r, "trouble").len > 0)
            tree_find(r, "trouble")->text = GS_ARENA_SLICE(
                arena, "node %.*s reports: %s", GS_SLICE_FMT(from->node), tree_text(r, "trouble"));
        if (from->is_limited && tree_text(r, "slow"))
            tree_find(r, "slow")->text =
                GS_ARENA_SLICE(arena, "%.80s, as node %.*s reports", tree_text(r, "slow"),
                               GS_SLICE_FMT(from->node));
    }
}

void
check_overload_put(struct check_lines *l, const struct node *n, const struct survey *digests)
{
    GS_ARENA_LOCAL(arena, 4096);
    GS_BUF_LOCAL(own, 8 * DIGEST_BYTES);
    struct tree all = { .kind = TREE_SEQ };
    struct json_out j = { &own };
    struct survey_answer a;

    all.items = gs_arena_alloc(&arena, REPORTS_MAX * sizeof(*all.items));
    json_obj(&j);
    check_overload_write(n, &j);
    json_obj_end(&j);
    add_reports(&all, &(struct survey_answer){ .body = gs_buf_slice(&own) }, &arena);
    for (size_t at = 0; survey_next(digests, &at, &a);)
        add_reports(&all, &a, &arena);
    check_overload_judge(l, &all);
}
