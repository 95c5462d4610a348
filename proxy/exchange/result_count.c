/* result_count.c - counts requests and their attempts in the statistics. */
#include "proxy/exchange/result_parts.h"

#include "proxy/agents/agents.h"
#include "proxy/exchange/canary.h"
#include "proxy/exchange/holder.h"
#include "proxy/telemetry/breakdown.h"

static void
count_first_attempt(struct exchange *x, bool failed)
{
    if (x->retries.first_counted)
        return;
    x->retries.first_counted = true;
    stat_add(&x->cell->first_attempts, 1);
    if (failed)
        stat_add(&x->cell->first_failed, 1);
}

/* From now on, counts the request in the counters that have this key. A retry may go to another
 * version or provider, and the request counts for that of its last attempt. */
static void
use_cell(struct exchange *x, const struct stat_key *key)
{
    struct stat_cell *c = stat_table_get(x->worker->stats, x->stat, key);

    if (!c)
        return;
    stat_active(c, 1);
    if (x->cell && x->retries.attempts > 1)
        count_first_attempt(x, true);
    if (x->cell)
        stat_active(x->cell, -1);
    x->cell = c;
    if (!x->route.rule || x->route.rule->backend_count <= 1)
        return;
    atomic_store_explicit(&c->is_weighted, true, memory_order_relaxed);
    if (x->retries.attempts == 1 && x->route.backend->weight < x->route.rule->weight_total)
        stat_add(&c->random, 1);
}

void
result_count_http(struct stat_cell *c, const struct exchange *x, enum reason r, bool retries_used)
{
    union stat_outcome o = { .bits = 0 };

    if (x->head.is_connect) /* tunnel.c counts the bytes of a TCP connection as they pass */
        return;
    /* If the attempt got no response, count the status that belongs to the failure's reason. A
     * remote instance's node would have responded with that status, so local and remote failures
     * count alike. */
    o.status = (x->result.status > 0 ? x->result.status : reason_info(r)->status) & 1023;
    o.reason = r & 255;
    o.is_grpc = x->head.is_grpc;
    o.retries_used = retries_used;
    stat_cell_outcome(c, o);
    stat_add(&c->bytes[STAT_RECEIVED], x->result.received);
    stat_add(&c->bytes[STAT_SENT], x->result.sent);
}

static struct stat_key
key_of(const struct exchange *x, const struct stat_callee *callee)
{
    if (x->counts_for_node)
        return (struct stat_key){ worker_caller(x->worker, 0)->name, NULL, callee };
    return (struct stat_key){ x->caller, x->caller_version, callee };
}

void
result_use_cell(struct exchange *x)
{
    const struct stat_key key = key_of(x, NULL);

    use_cell(x, &key);
}

void
result_ignore(struct exchange *x)
{
    if (x->cell)
        stat_active(x->cell, -1);
    stat_table_use(x->worker->stats, x->stat, -1);
    x->cell = NULL;
    x->stat = NO_ID;
    x->result.is_expected = true;
}

unsigned
result_counted_status(const struct exchange *x, enum reason r)
{
    if (r == REASON_CLIENT_LEFT && x->result.is_event_stream && has_given_up(x))
        return 0;
    return agents_status(x, r);
}

/* The reason by which a request is counted. If the instance's node has refused the request, this
 * node has only passed its response on. */
static enum reason
counted_reason(const struct exchange *x)
{
    bool is_from_node = x->result.details && x->result.reason == REASON_NONE;

    return is_from_node ? x->attempt.node_reason : x->result.reason;
}

void
result_count(struct exchange *x)
{
    struct worker *w = x->worker;
    uint64_t total_us = (w->loop->now_ns - x->time.started_ns) / 1000;
    enum reason r = counted_reason(x);
    unsigned status = result_counted_status(x, r);
    uint64_t latency_us =
        x->time.answered_ns ? (x->time.answered_ns - x->time.started_ns) / 1000 : total_us;
    enum request_result result;

    if (x->token_cell)
        holder_use_token_cell(x, NULL);
    if (!x->cell)
        result_use_cell(x);
    if (!x->cell) {
        if (x->result.reason != REASON_NONE && x->result.reason != REASON_DETECTED)
            counter_add(&w->counters.refused[x->result.reason], 1);
        return;
    }
    result = stat_cell_response(x->cell, status, r, latency_us, total_us);
    if ((x->call || x->rule_name || x->head.is_grpc) && !x->route.inbound)
        breakdown_count(x, result, status > 0 ? latency_us : total_us);
    count_first_attempt(x, result == RESULT_FAILURE);
    if (x->result.score != NO_SCORE)
        result_count_score(x->cell, x->result.score);
    if (x->retries.used_up) /* this is counted in addition to x->result.reason */
        stat_add(&x->cell->reasons[REASON_RETRIES_USED], 1);
    result_count_http(x->cell, x, r, x->retries.used_up);
    stat_active(x->cell, -1);
    stat_table_use(w->stats, x->stat, -1);
}

void
result_begin(struct exchange *x)
{
    struct attempt *a = &x->attempt;
    const struct endpoint *e = a->endpoint;
    const struct stat_key key = key_of(x, e->callee);

    GS_ASSERT(!a->cell);
    use_cell(x, &key);
    if (x->route.rule && x->route.rule->rollout && !x->route.is_unjudged)
        canary_begin(x);
    a->subset_stat = x->route.subset->stat_out;
    if (exchange_is_at_holder(x))
        holder_use_token_cell(x, stat_table_get(x->worker->stats, a->subset_stat, &key));
    if (e->origin)
        a->cell = stat_table_get(x->worker->stats, e->origin->stat, &key);
    else if (e->local && !x->route.inbound)
        /* Count an attempt at a local instance as an inbound request of the subset. If the request
         * came from another node, it is already counted there, so its attempt needs no counters. */
        a->cell = stat_table_get(x->worker->stats, x->route.subset->stat_in, &key);
    if (a->cell)
        stat_active(a->cell, 1);
}
