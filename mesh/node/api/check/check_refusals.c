/* check_refusals.c - reports the callers that the mesh itself refuses, by a policy, a limit or a
 * budget. Those are no failures of a service, but the callers do not get what they ask for. Each
 * node looks at its own callers, and passes its list to the node that runs the check. */
#include "mesh/node/api/check/check_parts.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>

#include "mesh/node/history/period.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/history/stat_window.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"

#define GROUP "data plane"
#define RECENT_S 600
/* A login begins with one challenge, and a person may need a few tries. A caller that has got this
 * many in a row does not log in. */
#define CHALLENGES_MIN 5

struct edge { /* one caller of one service */
    const struct history_key *key;
    uint64_t requests, refused;
    uint64_t challenged;            /* since admitted_s */
    uint64_t refused_s, admitted_s; /* the last step with such a request; 0: none */
    enum reason reason;             /* of the last refusal */
    /* `failed` counts the refusals for lack of capacity, which the caller gets as 503. */
    struct check_count spans[STAT_SPANS];
    uint64_t refused_in_minute;
};

struct edges {
    GS_VEC(struct edge) all;
    uint64_t since_s[STAT_SPANS];
    struct tally tally;
};

static int
compare_edges(const struct history_key *a, const struct history_key *b)
{
    static const enum history_text texts[] = { HISTORY_NAMESPACE, HISTORY_SERVICE, HISTORY_CALLER };
    int order = 0;

    for (size_t i = 0; i < GS_COUNT(texts) && order == 0; i++)
        order = gs_slice_cmp(a->texts[texts[i]], b->texts[texts[i]]);
    return order;
}

/* Notes the most frequent reason for which the tally's requests were refused. Returns how many were
 * refused for lack of capacity. */
static uint64_t
read_reasons(struct edge *e, const struct tally *t)
{
    uint64_t most = 0, overflows = 0;

    for (enum reason r = REASON_NONE; r < REASON_COUNT; r++) {
        uint64_t count = result_classify(0, r) == RESULT_REFUSED ? tally_get(t, tally_id_of(r)) : 0;

        e->reason = count > most ? r : e->reason;
        most = GS_MAX(most, count);
        overflows += reason_info(r)->status >= 500 ? count : 0;
    }
    return overflows;
}

/* A caller outside the mesh has no node of its own, so the instance's node reports it. */
static bool
is_first_hop(const struct history_key *key)
{
    return key->direction == STAT_OUTBOUND ||
           (key->direction == STAT_INBOUND &&
            gs_slice_eq(key->texts[HISTORY_CALLER], GS_SLICE("unmeshed")));
}

static void
add_entry(void *edges, const struct history_entry *entry)
{
    struct edges *t = edges;
    uint64_t requests, refused, challenged, overflows;
    struct edge *e;
    size_t at;

    if (!is_first_hop(entry->key) || !tally_decode(&t->tally, entry->tally))
        return;
    at = GS_VEC_LOWER_BOUND(&t->all, item, compare_edges(item->key, entry->key) < 0);
    if (at == t->all.count || compare_edges(t->all.items[at].key, entry->key) != 0)
        *GS_VEC_INSERT(&t->all, at) = (struct edge){ entry->key };
    e = &t->all.items[at];
    e->requests += requests = tally_get(&t->tally, TALLY_REQUESTS);
    e->refused += refused = tally_get(&t->tally, TALLY_REFUSED);
    challenged = tally_get(&t->tally, TALLY_CHALLENGED);
    overflows = refused > 0 ? read_reasons(e, &t->tally) : 0;
    if (refused > 0)
        e->refused_s = entry->time_s;
    if (requests > refused + challenged || tally_get(&t->tally, TALLY_OPENED) > 0)
        e->admitted_s = entry->time_s;
    e->challenged = e->admitted_s < entry->time_s ? e->challenged + challenged : 0;
    if (entry->time_s >= t->since_s[STAT_MINUTE])
        e->refused_in_minute += refused;
    for (enum stat_span span = 0; span < STAT_SPANS; span++) {
        if (entry->time_s < t->since_s[span])
            continue;
        e->spans[span].requests += requests;
        e->spans[span].failed += overflows;
    }
}

/* A caller whose token has expired is refused once, gets a new one, and goes on. So a few refusals
 * are reported only while the caller has not been admitted again. A caller that is denied or has
 * used up its budget is a warning, because the operator may want just that. One that finds a pool
 * full gets a 503, which is judged like a failure. */
static enum check_result
judge(const struct edge *e)
{
    if (check_judge(e->spans[STAT_MINUTE], e->spans[STAT_SECONDS]) == CHECK_ERROR)
        return CHECK_ERROR;
    return e->refused_s > e->admitted_s || e->refused_in_minute >= CHECK_FAILURES_MIN
               ? CHECK_WARNING
               : CHECK_OK;
}

static void
add_edge(const struct edge *e, struct check_names by_result[CHECK_RESULTS])
{
    const struct gs_slice *texts = e->key->texts;
    bool lacks_login = e->challenged >= CHALLENGES_MIN;
    enum check_result result = lacks_login ? CHECK_WARNING : judge(e);
    const char *why = lacks_login ? "it does not log in" : reason_info(e->reason)->text;

    check_names_add(&by_result[result], "%" PRIu64 " of %" PRIu64 " from %.*s to %.*s/%.*s (%s)",
                    lacks_login ? e->challenged : e->refused, e->requests,
                    GS_SLICE_FMT(texts[HISTORY_CALLER]), GS_SLICE_FMT(texts[HISTORY_NAMESPACE]),
                    GS_SLICE_FMT(texts[HISTORY_SERVICE]), why);
}

static int
latest_first(const void *x, const void *y)
{
    const struct edge *a = x, *b = y;

    return GS_CMP(b->refused_s, a->refused_s) ?: GS_CMP(b->refused, a->refused);
}

void
check_find_refusals(const struct node *n, struct check_names by_result[CHECK_RESULTS])
{
    uint64_t now_ms = gs_clock_wall_ms(), outside;
    struct edges t = { .since_s = { [STAT_MINUTE] = period_recent(now_ms, 60).since_ms / 1000,
                                    [STAT_SECONDS] = period_recent(now_ms, 10).since_ms / 1000 } };
    struct proxy_counters now, then;

    if (!n->proxy)
        return;
    history_each(recorder_history(n->recorder), period_recent(now_ms, RECENT_S).since_ms / 1000,
                 now_ms / 1000 + 1, add_entry, &t);
    GS_VEC_SORT(&t.all, latest_first); /* the list of names is cut short */
    GS_VEC_EACH(const struct edge, e, &t.all) {
        if (!check_is_deleted(n, e->key))
            add_edge(e, by_result);
    }
    gs_free(t.all.items);
    gs_free(t.tally.items);
    stat_window_counters(n->window, STAT_MINUTE, &now, &then);
    outside = now.refused[REASON_EGRESS] - then.refused[REASON_EGRESS];
    if (outside >= CHECK_FAILURES_MIN)
        check_names_add(&by_result[CHECK_WARNING],
                        "%" PRIu64 " in the last minute to hosts outside the mesh", outside);
}

void
check_refusals_put(struct check_lines *l, const struct node *n, const struct survey *digests)
{
    static const char *const fields[] = {
        [CHECK_WARNING] = "refused", [CHECK_ERROR] = "overflowed"
    };
    struct check_names names[CHECK_RESULTS] = { 0 };
    char text[CHECK_FIELD_TEXT];
    struct survey_answer a;

    check_find_refusals(n, names);
    for (size_t at = 0; survey_next(digests, &at, &a);) {
        for (enum check_result r = CHECK_WARNING; r <= CHECK_ERROR; r++) {
            check_read_field(&a, fields[r], text);
            if (text[0])
                check_names_add(&names[r], "on %.*s, %s", GS_SLICE_FMT(a.node), text);
        }
    }
    if (names[CHECK_ERROR].count > 0)
        check_put(l, GROUP, "requests-overflow", CHECK_ERROR, "gossamer why",
                  "the mesh is refusing requests for lack of capacity. In the last %d minutes: %s",
                  RECENT_S / 60, check_names_text(&names[CHECK_ERROR]));
    if (names[CHECK_WARNING].count > 0)
        check_put(l, GROUP, "requests-refused", CHECK_WARNING, "gossamer why",
                  "the mesh has refused requests in the last %d minutes: %s", RECENT_S / 60,
                  check_names_text(&names[CHECK_WARNING]));
}
