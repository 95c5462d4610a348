/* traffic.c - builds the rows of `gossamer stat` and similar commands. It first groups this node's
 * tallies into rows, then adds the rows that other nodes have sent, and finally writes JSON. */
#include "mesh/node/history/traffic.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/prices.h>
#include <gossamer/limits/services.h>

/* How much JSON one call of traffic_write() produces. That is about 800 usual rows, and takes 15
 * ms. */
#define PART_BYTES (512 * 1024)
#define NAMES_MAX 256 /* names in one list of a row; further ones are counted as STAT_OTHER */

enum key {
    SERVICE,
    NAMESPACE,
    SITE,
    SUBSET,
    VERSION,
    PROVIDER,
    MODEL,
    TOOL,
    ROUTE,
    DIRECTION,
    CALLER,
    CALLER_SITE,
    CALLER_VERSION,
    NODE,
    LABEL,
    KEYS
};
static const struct {
    const char *name;
    unsigned option; /* rows have this key only if this option is set */
} keys[KEYS] = {
    { "service", 0 },
    { "namespace", 0 },
    { "site", TRAFFIC_BY_SITE },
    { "subset", TRAFFIC_BY_SUBSET },
    { "version", TRAFFIC_BY_VERSION },
    { "provider", TRAFFIC_BY_PROVIDER },
    { "model", TRAFFIC_BY_MODEL },
    { "tool", TRAFFIC_BY_TOOL },
    { "route", TRAFFIC_BY_ROUTE },
    { "direction", 0 },
    { "caller", TRAFFIC_BY_CALLER },
    { "caller_site", TRAFFIC_BY_CALLER_SITE },
    { "caller_version", TRAFFIC_BY_CALLER_VERSION },
    { "node", TRAFFIC_BY_NODE },
    { "label", TRAFFIC_SAMPLES },
};

enum count {
#define COUNT(member, id, number, shown, metric, help) id,
#include <gossamer/counts.def>
#undef COUNT
    TOOL_ERRORS,
    RETRIES,
    ACTIVE,
    OVERDUE,
    OVERLOADED, /* the part of ACTIVE whose nodes report the service as overloaded */
    INPUT,
    OUTPUT,
    RELAYED,
    USAGE_UNKNOWN,
    USAGE_PARTIAL,
    ESTIMATED_INPUT,
    ESTIMATED_OUTPUT,
    UNPRICED,
    COST, /* Nodes send COST and ESTIMATED_COST to each other in billionths of a currency unit. */
    ESTIMATED_COST,
    CONNECTIONS,
    OPEN,
    RECEIVED,
    SENT,
    MODEL_RESPONSES,
    SCORED,
    SCORE_TOTAL,
    SCORE_TOTAL_SQUARES,
    SCORES_INVALID,
    INPUT_SQUARES,
    OUTPUT_SQUARES,
    COST_SQUARES,
    RECENT,
    RECENT_CLIENT_ERRORS,
    RECENT_CHALLENGED,
    RECENT_FAILED, /* includes cancelled and refused requests */
    CLOSED,        /* the number of closed TCP connections */
    CLOSED_MS,
    MICRO_RPS,
    /* The number of requests and open connections (REQUESTS + OPEN), or 0 if any traffic was in
     * plaintext. */
    SECURED,
    PLAINTEXT,
    COUNTS
};

/* When a count is shown to users. Other nodes get every count that is not 0. */
enum shown { ALWAYS = 1, FOR_TCP = 2, IN_DETAIL = 4, AS_SAMPLES = 8, FOR_TOOL = 16 };
#define DERIVED (-1)

static const struct {
    const char *name;
    int id; /* its enum tally_id, or DERIVED */
    unsigned shown;
} counts[COUNTS] = {
#define COUNT(member, id, number, shown, metric, help) { #member, number, shown },
#include <gossamer/counts.def>
#undef COUNT
    { "tool_errors", TALLY_TOOL_ERRORS, FOR_TOOL },
    { "retries", DERIVED, ALWAYS },
    { "active", DERIVED, ALWAYS },
    { "overdue", DERIVED, ALWAYS },
    { "overloaded", DERIVED, ALWAYS },
    { "input_tokens", TALLY_TOKENS + TOKENS_INPUT, ALWAYS },
    { "output_tokens", TALLY_TOKENS + TOKENS_OUTPUT, ALWAYS },
    { "relayed_tokens", TALLY_TOKENS + TOKENS_RELAYED, ALWAYS },
    { "usage_unknown", TALLY_TOKENS + TOKENS_UNKNOWN, ALWAYS },
    { "usage_partial", TALLY_TOKENS + TOKENS_PARTIAL, ALWAYS },
    { "estimated_input_tokens", TALLY_TOKENS + TOKENS_ESTIMATED_INPUT, ALWAYS },
    { "estimated_output_tokens", TALLY_TOKENS + TOKENS_ESTIMATED_OUTPUT, ALWAYS },
    { "unpriced_tokens", TALLY_TOKENS + TOKENS_UNPRICED, ALWAYS },
    { "cost", TALLY_TOKENS + TOKENS_COST, ALWAYS },
    { "estimated_cost", TALLY_TOKENS + TOKENS_ESTIMATED_COST, ALWAYS },
    { "connections", TALLY_OPENED, FOR_TCP },
    { "open_connections", DERIVED, FOR_TCP },
    { "received_bytes", TALLY_RECEIVED, FOR_TCP | IN_DETAIL },
    { "sent_bytes", TALLY_SENT, FOR_TCP | IN_DETAIL },
    { "model_responses", TALLY_MODEL_RESPONSES, IN_DETAIL },
    { "scores", TALLY_SCORES + SCORE_COUNT, AS_SAMPLES },
    { "score_sum", TALLY_SCORES + SCORE_SUM, AS_SAMPLES },
    { "score_squares", TALLY_SCORES + SCORE_SQUARES, AS_SAMPLES },
    { "scores_invalid", TALLY_SCORES + SCORE_INVALID, AS_SAMPLES },
    { "input_squares", TALLY_SQUARES + SQUARE_INPUT, AS_SAMPLES },
    { "output_squares", TALLY_SQUARES + SQUARE_OUTPUT, AS_SAMPLES },
    { "cost_squares", TALLY_SQUARES + SQUARE_COST, AS_SAMPLES },
    { "recent", DERIVED, 0 },
    { "recent_client_errors", DERIVED, 0 },
    { "recent_challenged", DERIVED, 0 },
    { "recent_failed", DERIVED, 0 },
    { "closed", TALLY_CLOSED, 0 },
    { "closed_ms", TALLY_CLOSED_MS, 0 },
    { "micro_rps", DERIVED, 0 },
    { "secured_requests", DERIVED, 0 },
    { "plaintext", DERIVED, 0 },
};

static bool
is_money(enum count k)
{
    return k == COST || k == ESTIMATED_COST;
}

enum list { RETRIES_BY, CODES, FLAGS, GRPC, CALLERS, MODELS, REASONS, LISTS };
static const char *const list_names[] = { "retries_by", "codes",           "flags",  "grpc_errors",
                                          "callers",    "tokens_by_model", "reasons" };

static const struct {
    const char *name, *prefix; /* the JSON key of the histogram; the prefix of its quantiles */
    unsigned id;
} times[] = {
    { "latency", "", TALLY_LATENCY },
    { "total", "total_", TALLY_TOTAL },
    { "first_token", "first_token_", TALLY_FIRST_TOKEN },
};

struct named_count {
    const char *name;
    uint64_t count;
};

struct row_key {
    struct gs_slice texts[KEYS];
    uint64_t port, time_s;
};

struct row {
    struct row_key key;
    /* This node's own requests are added up here first. Later, settle() derives `counts` and
     * `lists` from this tally. */
    struct tally own;
    double own_rps;
    struct tally recent; /* the source of rates and quantiles; includes other nodes' histograms */
    /* Only in the row for the calls that have no route: the counts of all routes, which settle()
     * subtracts from `own` and from `recent`. */
    struct tally routed, recent_routed;
    uint64_t counts[COUNTS];
    GS_VEC(struct named_count) lists[LISTS]; /* Each list is sorted by name. */
};

struct traffic {
    unsigned options;
    GS_VEC(struct row *) rows; /* The rows, sorted by key. They are allocated in the arena. */
    bool is_settled;
    struct gs_arena arena;
};

struct traffic *
traffic_new(unsigned options)
{
    struct traffic *t = gs_zalloc(sizeof(*t));

    t->options = options;
    gs_arena_init(&t->arena, NULL, 0, 65536);
    return t;
}

void
traffic_free(struct traffic *t)
{
    for (size_t i = 0; i < t->rows.count; i++) {
        for (unsigned k = 0; k < LISTS; k++)
            gs_free(t->rows.items[i]->lists[k].items);
        gs_free(t->rows.items[i]->own.items);
        gs_free(t->rows.items[i]->recent.items);
        gs_free(t->rows.items[i]->routed.items);
        gs_free(t->rows.items[i]->recent_routed.items);
    }
    gs_free(t->rows.items);
    gs_arena_fini(&t->arena);
    gs_free(t);
}

/* ---- adding ---- */

static bool
has_key(const struct traffic *t, enum key k)
{
    if (k == SERVICE || k == NAMESPACE)
        return !(t->options & TRAFFIC_ALL_SERVICES);
    return (t->options & keys[k].option) == keys[k].option;
}

/* Tools and routes have only some of the counts of a service. */
static bool
is_for_parts(const struct traffic *t)
{
    return has_key(t, TOOL) || has_key(t, ROUTE);
}

static int
compare_keys(const struct row_key *a, const struct row_key *b)
{
    if (a->time_s != b->time_s)
        return a->time_s > b->time_s ? 1 : -1;
    for (unsigned k = 0; k < KEYS; k++) {
        int order = gs_slice_cmp(a->texts[k], b->texts[k]);

        if (order != 0)
            return k == DIRECTION ? -order : order; /* outbound first */
    }
    return GS_CMP(a->port, b->port);
}

/* Finds or adds the row for a key. Once there are TRAFFIC_ROWS_MAX rows, new keys are counted
 * together under the service STAT_OTHER. */
static struct row *
row_of(struct traffic *t, struct row_key key, bool is_other)
{
    const struct row_key other = { .texts = { GS_SLICE(STAT_OTHER) },
                                   .time_s =
                                       t->rows.count < 2 * TRAFFIC_ROWS_MAX ? key.time_s : 0 };
    struct row *r;
    size_t at;

    for (enum key k = 0; k < KEYS; k++) {
        if (!has_key(t, k) || key.texts[k].len == 0)
            key.texts[k] = GS_SLICE("");
    }
    key.port = t->options & TRAFFIC_ALL_SERVICES ? 0 : key.port;
    key.time_s = t->options & TRAFFIC_BY_TIME ? key.time_s : 0;
    at = GS_VEC_LOWER_BOUND(&t->rows, item, compare_keys(&(*item)->key, &key) < 0);
    if (at < t->rows.count && compare_keys(&t->rows.items[at]->key, &key) == 0)
        return t->rows.items[at];
    if (t->rows.count >= TRAFFIC_ROWS_MAX && !is_other)
        return row_of(t, other, true);
    r = gs_arena_zalloc(&t->arena, sizeof(*r));
    r->key = key;
    for (unsigned k = 0; k < KEYS; k++)
        r->key.texts[k] = gs_arena_copy(&t->arena, key.texts[k]);
    *GS_VEC_INSERT(&t->rows, at) = r;
    return r;
}

static void
count_name(struct traffic *t, struct row *r, enum list which, struct gs_slice name, uint64_t count)
{
    typeof(&r->lists[0]) v = &r->lists[which];
    size_t at;

    if (count == 0)
        return;
    at = GS_VEC_LOWER_BOUND(v, item, gs_slice_cmp(gs_slice_str(item->name), name) < 0);
    if (at < v->count && gs_slice_eq(gs_slice_str(v->items[at].name), name))
        v->items[at].count += count;
    else if (v->count >= NAMES_MAX && !gs_slice_eq(name, GS_SLICE(STAT_OTHER)))
        count_name(t, r, which, GS_SLICE(STAT_OTHER), count);
    else
        *GS_VEC_INSERT(v, at) = (struct named_count){ gs_arena_strdup(&t->arena, name), count };
}

static struct row_key
key_of(const struct traffic_input *in)
{
    const struct history_key *k = &in->sample->key;
    const struct gs_slice *texts = k->texts;
    bool has_subset = texts[HISTORY_SUBSET].len > 0 && k->direction != STAT_TARGET;
    struct gs_slice own_site = gs_slice_str(in->site ? in->site : "");

    return (struct row_key){
        { [SERVICE] = texts[HISTORY_SERVICE],
          [NAMESPACE] = texts[HISTORY_NAMESPACE],
          [SITE] = texts[HISTORY_SITE].len > 0 ? texts[HISTORY_SITE] : own_site,
          [CALLER_SITE] = k->direction != STAT_INBOUND ? own_site : GS_SLICE(""),
          [SUBSET] = texts[HISTORY_SUBSET],
          [VERSION] = texts[has_subset ? HISTORY_SUBSET : HISTORY_VERSION],
          [PROVIDER] = texts[HISTORY_PROVIDER],
          [MODEL] = texts[HISTORY_MODEL],
          [TOOL] = texts[HISTORY_TOOL].len > 0 ? texts[HISTORY_TOOL] : GS_SLICE(STAT_OTHER),
          [ROUTE] = texts[HISTORY_ROUTE].len > 0 ? texts[HISTORY_ROUTE] : GS_SLICE(STAT_OTHER),
          [DIRECTION] = gs_slice_str(stat_direction_text(k->direction)),
          [CALLER] = texts[HISTORY_CALLER],
          [CALLER_VERSION] = texts[HISTORY_CALLER_VERSION],
          [NODE] = gs_slice_str(in->node),
          [LABEL] = texts[HISTORY_VERSION] },
        k->port,
        in->time_s,
    };
}

static double
rate_of(const struct traffic_input *in, const struct tally *t)
{
    return in->seconds > 0 ? (double)tally_get(t, TALLY_REQUESTS) / in->seconds : 0;
}

static void
add_sample(struct traffic *t, const struct traffic_input *in, const struct sample *s)
{
    struct row *r = row_of(t, key_of(in), false);
    uint64_t requests = tally_get(s->tally, TALLY_REQUESTS);

    GS_ASSERT(!t->is_settled);
    r->counts[ACTIVE] += s->active;
    r->counts[OVERDUE] += s->overdue;
    r->counts[OVERLOADED] += in->is_overloaded ? s->active : 0;
    r->counts[OPEN] += s->open;
    if (in->parts & TRAFFIC_RATES) {
        tally_add(&r->recent, s->tally);
        r->own_rps += rate_of(in, s->tally);
    }
    if (!(in->parts & TRAFFIC_COUNTS))
        return;
    tally_add(&r->own, s->tally);
    if (has_key(t, ROUTE))
        return;
    count_name(t, r, CALLERS, s->key.texts[HISTORY_CALLER], requests);
    count_name(t, r, MODELS, s->key.texts[HISTORY_MODEL],
               tally_get(s->tally, TALLY_TOKENS + TOKENS_INPUT) +
                   tally_get(s->tally, TALLY_TOKENS + TOKENS_OUTPUT));
}

/* Workers count every call for its service, and again for its route if it has one. So the calls
 * without a route cost nothing more: they are what remains after the routes have been
 * subtracted. */
static void
subtract_route(struct traffic *t, const struct traffic_input *in, const struct tally *calls)
{
    struct row_key key = key_of(in);
    struct row *rest;

    key.texts[ROUTE] = GS_SLICE(STAT_OTHER);
    rest = row_of(t, key, false);
    if (in->parts & TRAFFIC_RATES) {
        tally_add(&rest->recent_routed, calls);
        rest->own_rps -= rate_of(in, calls);
    }
    if (in->parts & TRAFFIC_COUNTS)
        tally_add(&rest->routed, calls);
}

void
traffic_add(struct traffic *t, const struct traffic_input *in)
{
    struct tally calls = { NULL };
    bool is_route = has_key(t, ROUTE) && in->sample->key.texts[HISTORY_ROUTE].len > 0;

    if (!has_key(t, TOOL) && !is_route) {
        add_sample(t, in, in->sample);
        return;
    }
    tally_extract_part(&calls, has_key(t, TOOL) ? STAT_TOOL : STAT_ROUTE, in->sample->tally);
    if (calls.count > 0)
        add_sample(t, in, &(struct sample){ in->sample->key, &calls });
    if (calls.count > 0 && is_route)
        subtract_route(t, in, &calls);
    gs_free(calls.items);
}

static void
count_reason(struct traffic *t, struct row *r, enum reason reason, uint64_t count)
{
    const struct reason_info *info = reason_info(reason);

    if (t->options & TRAFFIC_DETAILED)
        count_name(t, r, REASONS, gs_slice_str(info->name), count);
    if (strcmp(info->flag, "-") != 0)
        count_name(t, r, FLAGS, gs_slice_str(info->flag), count);
    if (reason_grpc_equivalent(reason) > 0)
        count_name(t, r, GRPC, gs_slice_str(info->name + strlen("grpc_")), count);
}

static void
settle_names(struct traffic *t, struct row *r, const uint16_t reason_ids[REASON_COUNT])
{
    char code[16];

    for (const struct tally_item *i = r->own.items; i && i < r->own.items + r->own.count; i++) {
        if (i->id >= TALLY_RETRIES && i->id < TALLY_RETRIES + RETRY_CAUSES) {
            r->counts[RETRIES] += i->count;
            count_name(t, r, RETRIES_BY, gs_slice_str(retry_cause_text(i->id - TALLY_RETRIES)),
                       i->count);
        } else if (i->id >= TALLY_CODES && i->id < TALLY_REASONS) {
            (void)snprintf(code, sizeof(code), "%d", i->id - TALLY_CODES);
            count_name(t, r, CODES, gs_slice_str(code), i->count);
        }
        for (enum reason k = 0; i->id >= TALLY_REASONS && k < REASON_COUNT; k++) {
            if (reason_ids[k] == i->id)
                count_reason(t, r, k, i->count);
        }
    }
}

static void
settle_counts(struct row *r)
{
    bool is_recent;

    for (enum count k = 0; k < COUNTS; k++)
        r->counts[k] += counts[k].id == DERIVED ? 0 : tally_get(&r->own, (unsigned)counts[k].id);
    r->counts[RECENT] = tally_get(&r->recent, TALLY_REQUESTS);
    r->counts[RECENT_CLIENT_ERRORS] = tally_get(&r->recent, TALLY_CLIENT_ERRORS);
    r->counts[RECENT_CHALLENGED] = tally_get(&r->recent, TALLY_CHALLENGED);
    r->counts[RECENT_FAILED] = tally_get(&r->recent, TALLY_FAILED) +
                               tally_get(&r->recent, TALLY_CANCELLED) +
                               tally_get(&r->recent, TALLY_REFUSED);
    /* For a target of an `external` service, a 429 counts as a failure too. */
    if (gs_slice_eq(r->key.texts[DIRECTION], GS_SLICE("target")))
        r->counts[RECENT_FAILED] += tally_get(&r->recent, TALLY_CODES + 429);
    r->counts[MICRO_RPS] = r->own_rps > 0 ? (uint64_t)(r->own_rps * 1e6 + 0.5) : 0;
    is_recent = r->counts[RECENT] > 0 && r->counts[OPEN] == 0;
    r->counts[PLAINTEXT] = tally_get(is_recent ? &r->recent : &r->own, TALLY_PLAINTEXT);
    if (r->counts[PLAINTEXT] == 0)
        r->counts[SECURED] = r->counts[REQUESTS] + r->counts[OPEN];
}

/* Derives the counts and lists of each row from its tallies. After that, traffic_add() is no longer
 * allowed. */
static void
settle(struct traffic *t)
{
    uint16_t reason_ids[REASON_COUNT];

    if (t->is_settled)
        return;
    t->is_settled = true;
    for (enum reason k = 0; k < REASON_COUNT; k++)
        reason_ids[k] = (uint16_t)tally_id_of(k);
    for (size_t i = 0; i < t->rows.count; i++) {
        struct row *r = t->rows.items[i];

        tally_reduce(&r->own, &r->routed);
        tally_reduce(&r->recent, &r->recent_routed);
        if (!has_key(t, ROUTE))
            settle_names(t, r, reason_ids);
        settle_counts(r);
    }
}

static struct gs_slice
text_of(const struct tree *t)
{
    return t && t->kind == TREE_SCALAR ? t->text : GS_SLICE("");
}

static uint64_t
number_of(struct gs_slice text, uint64_t limit)
{
    uint64_t n;

    return gs_slice_to_u64(text, &n) && n < limit ? n : 0;
}

bool
traffic_merge(struct traffic *t, const struct tree *row)
{
    const uint64_t limit = UINT64_C(1) << 48;
    struct row_key key = { .port = number_of(text_of(tree_find(row, "port")), limit),
                           .time_s = number_of(text_of(tree_find(row, "time")), limit) };
    size_t rows_before = t->rows.count;
    struct row *r;

    settle(t);
    for (unsigned k = 0; k < KEYS; k++)
        key.texts[k] = text_of(tree_find(row, keys[k].name));
    r = row_of(t, key, false);
    /* Implausibly large numbers count as 0. Sums of squares and of money get a higher limit. */
    for (unsigned k = 0; k < COUNTS; k++) {
        r->counts[k] += number_of(text_of(tree_find(row, counts[k].name)),
                                  counts[k].shown == AS_SAMPLES || is_money(k) ? INT64_MAX : limit);
        r->counts[k] = r->counts[k] < INT64_MAX ? r->counts[k] : INT64_MAX; /* it must not wrap */
    }
    for (enum list k = 0; k < LISTS; k++) {
        const struct tree *map = tree_find(row, list_names[k]);

        for (size_t i = 0; map && map->kind == TREE_MAP && i < map->count; i++)
            count_name(t, r, k, map->pairs[i].key, number_of(text_of(map->pairs[i].value), limit));
    }
    for (size_t k = 0; k < GS_COUNT(times); k++) {
        struct gs_slice rest = text_of(tree_find(row, times[k].name)), index, count;

        while (gs_slice_cut(&rest, ':', &index) && gs_slice_cut(&rest, ',', &count))
            tally_put(&r->recent, times[k].id + (unsigned)number_of(index, HIST_BUCKETS),
                      number_of(count, limit));
    }
    return t->rows.count > rows_before;
}

/* ---- writing ---- */

/* Writes each histogram as one string, with "INDEX:COUNT," for each bucket that is not empty. */
static void
write_histograms(const struct row *r, struct json_out *j)
{
    GS_BUF_LOCAL(text, HIST_BUCKETS * 32);

    for (size_t k = 0; k < GS_COUNT(times); k++) {
        gs_buf_clear(&text);
        for (size_t i = 0; i < r->recent.count; i++) {
            unsigned index = r->recent.items[i].id - times[k].id;

            if (index < HIST_BUCKETS)
                (void)gs_buf_printf(&text, "%u:%" PRIu64 ",", index, r->recent.items[i].count);
        }
        if (text.len > 0)
            json_kslice(j, times[k].name, gs_buf_slice(&text));
    }
}

static void
write_quantiles(const struct traffic *t, const struct row *r, struct json_out *j)
{
    static const unsigned percents[] = { 50, 95, 99 };
    char name[32];

    for (size_t k = 0; k < GS_COUNT(times); k++) {
        struct gs_hist_sum h = { .count = 0 };

        tally_histogram(&r->recent, times[k].id, &h);
        if (times[k].id != TALLY_LATENCY && is_for_parts(t))
            continue;
        if (h.count == 0 && (times[k].id == TALLY_FIRST_TOKEN || is_for_parts(t)))
            continue;
        for (size_t i = 0; i < GS_COUNT(percents); i++) {
            (void)snprintf(name, sizeof(name), "%sp%u_ms", times[k].prefix, percents[i]);
            json_kdouble(j, name, (double)gs_hist_quantile_us(&h, percents[i] / 100.0) / 1000);
        }
    }
}

/* The challenge with which a login begins is left out, because the client then repeats its request.
 * But a caller that has got nothing else has had no success. Nor has a call that is overdue,
 * although it is still open. */
static double
success_rate(const struct traffic *t, const struct row *r)
{
    /* Without recent requests, the success rate comes from the totals. Otherwise a service that
     * gets no more requests after an outage would show 100 % success. */
    bool is_idle = r->counts[RECENT] + r->counts[OVERDUE] == 0;
    double requests = (double)r->counts[is_idle ? REQUESTS : RECENT] + (double)r->counts[OVERDUE];
    double all = requests - (double)r->counts[is_idle ? CHALLENGED : RECENT_CHALLENGED];
    double bad = is_idle ? (double)r->counts[FAILED] + (double)r->counts[CANCELLED] +
                               (double)r->counts[REFUSED]
                         : (double)r->counts[RECENT_FAILED] + (double)r->counts[OVERDUE];

    if (has_key(t, TOOL)) /* a call of a tool that got a 4xx has had no result */
        bad += (double)r->counts[is_idle ? CLIENT_ERRORS : RECENT_CLIENT_ERRORS];
    return all > bad ? 1 - bad / all : requests == 0;
}

/* json_double() keeps three decimals. It would show one failure in 2,001 requests as none, and one
 * request in an hour as no traffic. */
static void
write_fraction(struct json_out *j, const char *key, double value)
{
    char text[32];

    (void)snprintf(text, sizeof(text), value < 0.001 && value > 0 ? "%.6f" : "%.6g", value);
    json_key(j, key);
    json_raw(j, gs_slice_str(text));
}

static void
write_rates(const struct traffic *t, const struct row *r, struct json_out *j)
{
    write_fraction(j, "rps", (double)r->counts[MICRO_RPS] / 1e6);
    if (gs_slice_eq(r->key.texts[DIRECTION], GS_SLICE("outbound")) && !is_for_parts(t))
        json_kbool(j, "secured",
                   r->counts[PLAINTEXT] == 0 &&
                       r->counts[SECURED] == r->counts[REQUESTS] + r->counts[OPEN]);
    if (r->counts[CLOSED] > 0)
        json_kdouble(j, "connection_mean_ms",
                     (double)r->counts[CLOSED_MS] / (double)r->counts[CLOSED]);
    write_fraction(j, "success_rate", success_rate(t, r));
    write_quantiles(t, r, j);
}

static void
write_row(const struct traffic *t, const struct row *r, struct json_out *j)
{
    bool for_node = t->options & TRAFFIC_FOR_NODE;
    unsigned shown = ALWAYS;

    if (has_key(t, ROUTE) && r->counts[REQUESTS] + r->counts[RECENT] == 0)
        return; /* all calls of the service had a route */
    if (t->options & TRAFFIC_DETAILED)
        shown |= IN_DETAIL;
    if (t->options & TRAFFIC_SAMPLES)
        shown |= AS_SAMPLES;
    if (r->counts[CONNECTIONS] + r->counts[OPEN] > 0)
        shown |= FOR_TCP;
    if (is_for_parts(t))
        shown = FOR_TOOL;
    json_obj(j);
    if (t->options & TRAFFIC_BY_TIME)
        json_ku64(j, "time", r->key.time_s);
    for (enum key k = 0; k < KEYS; k++) {
        if (has_key(t, k))
            json_kslice(j, keys[k].name, r->key.texts[k]);
    }
    if (has_key(t, SERVICE))
        json_ku64(j, "port", r->key.port);
    for (unsigned k = 0; k < COUNTS; k++) {
        if (for_node ? r->counts[k] == 0 : (counts[k].shown & shown) == 0)
            continue;
        if (k == TOOL_ERRORS && has_key(t, ROUTE))
            continue;
        if (is_money(k) && !for_node)
            prices_put_json(j, counts[k].name, r->counts[k]);
        else
            json_ku64(j, counts[k].name, r->counts[k]);
    }
    if (for_node || (shown & AS_SAMPLES))
        write_histograms(r, j);
    if (!for_node)
        write_rates(t, r, j);
    for (unsigned k = 0; k < LISTS; k++) {
        bool omits_empty = for_node || shown == FOR_TOOL || (k == REASONS && !(shown & IN_DETAIL));

        if (r->lists[k].count == 0 && omits_empty)
            continue;
        json_kobj(j, list_names[k]);
        for (size_t i = 0; i < r->lists[k].count; i++)
            json_ku64(j, r->lists[k].items[i].name, r->lists[k].items[i].count);
        json_obj_end(j);
    }
    json_obj_end(j);
}

bool
traffic_write(struct traffic *t, size_t *at, struct json_out *j)
{
    size_t start = j->out->len;

    settle(t);
    while (*at < t->rows.count && j->out->len - start < PART_BYTES && !j->out->failed)
        write_row(t, t->rows.items[(*at)++], j);
    return *at < t->rows.count && !j->out->failed;
}
