/* check_traffic.c - judges the responses that callers got recently, after all retries. It also
 * reports agent cards that bypass the mesh, and limits of the proxy that were reached.
 *
 * Each node judges the requests of its own callers, for each subset. A finding needs
 * CHECK_FAILURES_MIN failures in a minute; check_recent.c covers the services that are too quiet
 * for that. An error also needs failures in the last 10 to 20 s, so it ends at most 20 s after its
 * cause. */
#include "mesh/node/api/check/check_parts.h"

#include <inttypes.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/overview/overview.h"
#include "mesh/node/history/period.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"
#include "mesh/node/history/stat_window.h"

#define GROUP "data plane"
#define UNROUTED "unknown or unreachable hosts"

struct subset_count {
    const struct history_key *key;
    struct check_count spans[STAT_SPANS];
};

struct recent {
    const struct node *node;
    /* When the short span of time (STAT_SECONDS, the last 10 to 20 s) begins. */
    uint64_t seconds_since_s;
    GS_VEC(struct subset_count) subsets;
    /* The number of all requests in each span of time: the last minute, and the last 10 to 20 s. */
    uint64_t all[STAT_SPANS];
    struct tally tally;
};

static int
compare_subsets(const struct history_key *a, const struct history_key *b)
{
    for (unsigned i = 0; i <= HISTORY_SUBSET; i++) {
        int order = gs_slice_cmp(a->texts[i], b->texts[i]);

        if (order != 0)
            return order;
    }
    return a->port - b->port;
}

static void
add_entry(void *arg, const struct history_entry *e)
{
    struct recent *t = arg;
    size_t at;

    if (e->key->direction != STAT_OUTBOUND || !tally_decode(&t->tally, e->tally) ||
        check_is_deleted(t->node, e->key))
        return;
    at = GS_VEC_LOWER_BOUND(&t->subsets, s, compare_subsets(s->key, e->key) < 0);
    if (at == t->subsets.count || compare_subsets(t->subsets.items[at].key, e->key) != 0)
        *GS_VEC_INSERT(&t->subsets, at) = (struct subset_count){ e->key };
    for (enum stat_span span = 0; span < STAT_SPANS; span++) {
        if (span == STAT_SECONDS && e->time_s < t->seconds_since_s)
            continue;
        t->subsets.items[at].spans[span].requests += tally_get(&t->tally, TALLY_REQUESTS);
        t->subsets.items[at].spans[span].failed += tally_get(&t->tally, TALLY_FAILED);
        t->all[span] += tally_get(&t->tally, TALLY_REQUESTS);
    }
}

/* Counts the failed requests to unknown hosts and to hosts outside the mesh, which belong to no
 * service. The total in the result is all requests of this node's callers, so the rate of failures
 * is relative to those. */
static struct check_count
count_unrouted(const struct node *n, const struct recent *t, enum stat_span span)
{
    static const enum reason reasons[] = { REASON_NO_ROUTE,
                                           REASON_DNS,
                                           REASON_LOOP,
                                           REASON_CONNECT_REFUSED,
                                           REASON_CONNECT_TIMEOUT,
                                           REASON_RESPONSE_TIMEOUT,
                                           REASON_NO_ENDPOINT,
                                           REASON_NO_BACKEND };
    struct proxy_counters now, then;
    struct check_count c;

    stat_window_counters(n->window, span, &now, &then);
    c = (struct check_count){ .requests = t->all[span] + now.egress_total - then.egress_total };
    for (size_t i = 0; i < GS_COUNT(reasons); i++)
        c.failed += now.refused[reasons[i]] - then.refused[reasons[i]];
    return c;
}

static void
write_failure(struct json_out *j, enum check_result result, const char *service, const char *text)
{
    if (result == CHECK_OK)
        return;
    json_obj(j);
    json_kstr(j, "failing", service);
    json_kstr(j, "result", result == CHECK_ERROR ? "error" : "warning");
    json_kstr(j, "text", text);
    json_obj_end(j);
}

void
check_write_failures(const struct node *n, struct json_out *j)
{
    GS_ARENA_LOCAL(arena, 1024);
    uint64_t now_ms = gs_clock_wall_ms();
    struct recent t = { n, period_recent(now_ms, 10).since_ms / 1000 };
    struct check_count minute;

    if (!n->proxy)
        return;
    history_each(recorder_history(n->recorder), period_recent(now_ms, 60).since_ms / 1000,
                 now_ms / 1000 + 1, add_entry, &t);
    GS_VEC_EACH(const struct subset_count, s, &t.subsets) {
        const struct gs_slice *texts = s->key->texts;
        const char *service =
            gs_arena_printf(&arena, "%.*s/%.*s", GS_SLICE_FMT(texts[HISTORY_NAMESPACE]),
                            GS_SLICE_FMT(texts[HISTORY_SERVICE]));

        minute = s->spans[STAT_MINUTE];
        write_failure(j, check_judge(minute, s->spans[STAT_SECONDS]), service,
                      gs_arena_printf(&arena, "%" PRIu64 " of %" PRIu64 " to %s%s%.*s",
                                      minute.failed, minute.requests, service,
                                      texts[HISTORY_SUBSET].len > 0 ? " subset " : "",
                                      GS_SLICE_FMT(texts[HISTORY_SUBSET])));
    }
    gs_free(t.subsets.items);
    gs_free(t.tally.items);
    minute = count_unrouted(n, &t, STAT_MINUTE);
    write_failure(j, check_judge(minute, count_unrouted(n, &t, STAT_SECONDS)), UNROUTED,
                  gs_arena_printf(&arena, "%" PRIu64 " to " UNROUTED, minute.failed));
}

static int
compare_failures(const void *x, const void *y, void *problems)
{
    const struct overview_remark *a = x, *b = y;

    return GS_CMP(problems_rank(problems, a->subject), problems_rank(problems, b->subject))
               ?: strcmp(a->subject, b->subject) ?: strcmp(a->node, b->node);
}

/* Reports the failures of one severity, root causes first, and each service once. Every node gives
 * the same text. Only the finding's name tells whether the node's own callers are affected. */
static void
put_failures(struct check_lines *l, const struct overview *o, bool is_error)
{
    const struct overview_remark *all = o->failures.items;
    struct check_names names = { .count = 0 };
    bool is_own = false;

    for (size_t i = 0, end; i < o->failures.count; i = end) {
        const struct overview_remark *first = NULL, *last = NULL;
        size_t nodes = 0;

        for (end = i; end < o->failures.count && !strcmp(all[end].subject, all[i].subject); end++) {
            if (all[end].is_error != is_error)
                continue;
            nodes += !last || strcmp(last->node, all[end].node) != 0;
            last = &all[end];
            first = first ?: last;
            is_own |= last->is_own;
        }
        if (!first)
            continue;
        check_about(l, "requests to %s fail", first->subject);
        if (nodes > 1)
            check_names_add(&names, "%s (from %s; %zu nodes in all)", first->text, first->node,
                            nodes);
        else
            check_names_add(&names, "%s (from %s)", first->text, first->node);
    }
    if (names.count == 0)
        return;
    if (is_own && is_error)
        check_put(l, GROUP, "requests", CHECK_ERROR, "gossamer why",
                  "requests are failing. In the last minute: %s", check_names_text(&names));
    else if (is_own)
        check_put(l, GROUP, "requests", CHECK_WARNING, "gossamer why",
                  "some requests failed in the last minute: %s", check_names_text(&names));
    else if (is_error)
        check_put(l, GROUP, "requests-elsewhere", CHECK_ERROR, "gossamer why",
                  "requests are failing. In the last minute: %s", check_names_text(&names));
    else
        check_put(l, GROUP, "requests-elsewhere", CHECK_WARNING, "gossamer why",
                  "some requests failed in the last minute: %s", check_names_text(&names));
}

/* ---- agent cards ---- */

void
check_find_stray_cards(const struct node *n, struct check_names *out)
{
    const struct snapshot *root = snapshot_current(n->hub);
    char host[PROXY_CARD_HOST_BYTES];

    SNAPSHOT_EACH_SERVICE(s, root) {
        if (GS_ANY(k, s->endpoint_count, proxy_stray_card(n->proxy, s->endpoints[k].hash, host)))
            check_names_add(out, "%.*s names %s", GS_SLICE_FMT(s->name), host);
    }
}

/* Warns of A2A agent cards that name a host which bypasses the mesh. A card is seen only by the
 * node whose caller has fetched it, and the operator may run the check on another node. So if this
 * node has seen no such card, the other nodes' reports are used. */
static void
put_cards(struct check_lines *l, const struct node *n, const struct survey *digests)
{
    struct check_names names = { .count = 0 };
    char text[CHECK_FIELD_TEXT];
    struct survey_answer a;

    check_find_stray_cards(n, &names);
    for (size_t at = 0; names.count == 0 && survey_next(digests, &at, &a);) {
        check_read_field(&a, "stray_cards", text);
        if (text[0])
            check_names_add(&names, "%s", text);
    }
    if (names.count > 0)
        check_put(l, GROUP, "agent-card", CHECK_WARNING,
                  "put the name of the service into the URL of its card, such as http://billing/",
                  "an agent card leads its callers past the mesh: %s", check_names_text(&names));
}

#define HINT_BUFFERS "if this traffic is wanted, raise proxy.buffer_mb or the memory limit"

void
check_limits_put(struct check_lines *l, const struct node *n)
{
#define ROW(name, field, hint, text)                                                               \
    {                                                                                              \
        name, hint, text, offsetof(struct proxy_counters, field)                                   \
    }
    static const struct {
        const char *name, *hint, *text;
        size_t offset;
    } rows[] = {
        ROW("refused", requests_limited, "gossamer why",
            "requests were refused for lack of buffers (proxy.buffer_mb) or connections"),
        ROW("buffers", shed, HINT_BUFFERS, "connections were closed because the buffers were full"),
        ROW("streams", refused[REASON_HTTP2_STREAMS], "spread the calls over several channels",
            "calls took the last stream of an HTTP/2 connection, so later ones had to wait"),
        ROW("kept-bodies", retries_no_memory, HINT_BUFFERS,
            "requests were not retried because there was no room to keep their bodies"),
        ROW("large-bodies", retries_too_large,
            "gossamer why; with `retries` in a VirtualService, bodies up to 32 MiB are kept",
            "requests were not retried because their bodies were too large"),
        ROW("mirrors", mirrors_dropped, "make sure that the mirror exists and keeps up",
            "copies for a mirror were dropped"),
        ROW("peer-requests", calls_refused, "run fewer commands at once",
            "requests of other nodes to the admin API were refused"),
        ROW("access-log-lost", access_lost,
            "lower access_log.percent, or use a faster disk or reader",
            "lines of the access log were lost"),
    };
#undef ROW
    struct proxy_counters now, then;

    if (!n->proxy)
        return;
    stat_window_counters(n->window, STAT_MINUTE, &now, &then);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        uint64_t after, before;

        memcpy(&after, (const char *)&now + rows[i].offset, sizeof(after));
        memcpy(&before, (const char *)&then + rows[i].offset, sizeof(before));
        if (after > before)
            check_put(l, "data plane", rows[i].name, CHECK_WARNING, rows[i].hint,
                      "in the last minute, %" PRIu64 " %s", after - before, rows[i].text);
    }
}

void
check_traffic_put(struct check_lines *l, const struct node *n, const struct check_answers *found)
{
    const struct survey *digests = found->digests;
    size_t findings = l->errors + l->warnings;
    struct overview *o = found->overview;

    check_overload_put(l, &o->problems);
    check_overdue_put(l, &o->problems);
    if (o->failures.count > 0)
        qsort_r(o->failures.items, o->failures.count, sizeof(*o->failures.items), compare_failures,
                &o->problems);
    put_failures(l, o, true);
    put_failures(l, o, false);
    check_recent_put(l, n, found);
    check_refusals_put(l, n, digests);
    if (l->errors + l->warnings == findings)
        check_put(l, GROUP, "requests", CHECK_OK, NULL, "requests are not failing");
    put_cards(l, n, digests);
}
