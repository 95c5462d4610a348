/* traffic.c - see traffic.h. */
#include "mesh/telemetry/traffic.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>

#define TALLY_MAX 256 /* names; further ones are counted as STAT_OTHER */

enum key { SERVICE, NAMESPACE, SUBSET, DIRECTION, CALLER, NODE, KEYS };
static const char *const key_names[] = { "service",   "namespace", "subset",
                                         "direction", "caller",    "node" };

enum count {
    REQUESTS,
    FAILED,
    CLIENT_ERRORS,
    CANCELLED,
    RETRIES,
    DENIED,
    ACTIVE,
    INPUT,
    OUTPUT,
    CONNECTIONS, /* this and the next three: TCP; left out if there was none */
    OPEN,
    RECEIVED,
    SENT,
    RECENT,
    RECENT_FAILED, /* or cancelled */
    CLOSED_MS,
    MILLI_RPS,
    SECURED, /* REQUESTS and OPEN, unless there was plaintext; older nodes leave it out */
    COUNTS
};
static const char *const count_names[] = { "requests",    "failed",           "client_errors",
                                           "cancelled",   "retries",          "retries_denied",
                                           "active",      "input_tokens",     "output_tokens",
                                           "connections", "open_connections", "received_bytes",
                                           "sent_bytes",  "recent",           "recent_failed",
                                           "closed_ms",   "milli_rps",        "secured_requests" };

enum tally { RETRIES_BY, CODES, FLAGS, GRPC, CALLERS, MODELS, TALLIES };
static const char *const tally_names[] = { "retries_by",  "codes",   "flags",
                                           "grpc_errors", "callers", "tokens_by_model" };

enum time { LATENCY, TOTAL, TIMES };
static const char *const time_names[] = { "latency", "total" };

struct named_count {
    const char *name;
    uint64_t count;
};

struct row_key {
    struct gs_slice texts[KEYS];
    uint64_t port;
};

struct row {
    struct row_key key;
    uint64_t counts[COUNTS];
    GS_VEC(struct named_count) tallies[TALLIES]; /* by name */
    struct gs_hist_sum times[TIMES];
};

struct traffic {
    unsigned options;
    GS_VEC(struct row *) rows; /* by key; in the arena */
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
        for (unsigned k = 0; k < TALLIES; k++)
            gs_free(t->rows.items[i]->tallies[k].items);
    }
    gs_free(t->rows.items);
    gs_arena_fini(&t->arena);
    gs_free(t);
}

/* ---- adding ---- */

static bool
has_key(const struct traffic *t, enum key k)
{
    static const unsigned needs[KEYS] = {
        [SUBSET] = TRAFFIC_BY_SUBSET, [CALLER] = TRAFFIC_BY_CALLER, [NODE] = TRAFFIC_BY_NODE
    };

    return (t->options & needs[k]) == needs[k];
}

static int
compare_keys(const struct row_key *a, const struct row_key *b)
{
    for (unsigned k = 0; k < KEYS; k++) {
        int order = gs_slice_cmp(a->texts[k], b->texts[k]);

        if (order != 0)
            return k == DIRECTION ? -order : order; /* outbound first */
    }
    return (a->port > b->port) - (a->port < b->port);
}

/* Beyond TRAFFIC_ROWS_MAX, requests are counted for the service STAT_OTHER. */
static struct row *
row_of(struct traffic *t, struct row_key key)
{
    const struct row_key other = { .texts = { GS_SLICE(STAT_OTHER) } };
    struct row *r;
    size_t at;

    for (enum key k = 0; k < KEYS; k++) {
        if (!has_key(t, k) || key.texts[k].len == 0)
            key.texts[k] = GS_SLICE("");
    }
    at = GS_VEC_LOWER_BOUND(&t->rows, item, compare_keys(&(*item)->key, &key) < 0);
    if (at < t->rows.count && compare_keys(&t->rows.items[at]->key, &key) == 0)
        return t->rows.items[at];
    if (t->rows.count >= TRAFFIC_ROWS_MAX && compare_keys(&key, &other) != 0)
        return row_of(t, other);
    r = gs_arena_zalloc(&t->arena, sizeof(*r));
    r->key.port = key.port;
    for (unsigned k = 0; k < KEYS; k++)
        r->key.texts[k] = gs_arena_copy(&t->arena, key.texts[k]);
    *GS_VEC_INSERT(&t->rows, at) = r;
    return r;
}

static void
tally(struct traffic *t, struct row *r, enum tally which, const char *name, uint64_t count)
{
    __typeof__(&r->tallies[0]) v = &r->tallies[which];
    size_t at = GS_VEC_LOWER_BOUND(v, item, strcmp(item->name, name) < 0);

    if (count == 0)
        return;
    if (at < v->count && strcmp(v->items[at].name, name) == 0)
        v->items[at].count += count;
    else if (v->count >= TALLY_MAX && strcmp(name, STAT_OTHER) != 0)
        tally(t, r, which, STAT_OTHER, count);
    else
        *GS_VEC_INSERT(v, at) =
            (struct named_count){ gs_arena_strdup(&t->arena, gs_slice_str(name)), count };
}

static void
add_bucket(struct gs_hist_sum *h, uint64_t index, uint64_t count)
{
    GS_ASSERT(index < HIST_BUCKETS);
    h->bucket[index] += count;
    h->count += count;
}

void
traffic_add(struct traffic *t, const char *node, const struct stat_label *l,
            const struct stat_caller *c, const struct stat_recent *recent, double seconds)
{
    const char *direction = stat_direction_text(l->direction);
    struct row_key key = { { l->service, l->ns, l->subset, gs_slice_str(direction),
                             gs_slice_str(c->name), gs_slice_str(node) },
                           l->port };
    struct row *r = row_of(t, key);
    const struct stat_sum *s = &c->sum;
    char code[16];

    r->counts[REQUESTS] += s->requests;
    r->counts[FAILED] += s->failed;
    r->counts[CLIENT_ERRORS] += s->client_errors;
    r->counts[CANCELLED] += s->cancelled;
    r->counts[RETRIES] += stat_sum_retries(s);
    r->counts[DENIED] += s->retries_denied;
    r->counts[ACTIVE] += s->active;
    r->counts[CONNECTIONS] += s->tcp[STAT_TCP_OPENED];
    r->counts[OPEN] += stat_sum_open(s);
    r->counts[RECEIVED] += s->tcp[STAT_TCP_RECEIVED];
    r->counts[SENT] += s->tcp[STAT_TCP_SENT];
    r->counts[CLOSED_MS] += s->tcp[STAT_TCP_CLOSED_MS];
    r->counts[RECENT] += recent->requests;
    r->counts[RECENT_FAILED] += recent->failed + recent->cancelled;
    if ((recent->requests > 0 && stat_sum_open(s) == 0 ? recent->plaintext : s->plaintext) == 0)
        r->counts[SECURED] += s->requests + stat_sum_open(s);
    r->counts[MILLI_RPS] += seconds > 0 ? (uint64_t)((double)recent->requests * 1000 / seconds) : 0;
    tally(t, r, CALLERS, c->name, s->requests);
    for (enum retry_cause i = 0; i < RETRY_CAUSES; i++)
        tally(t, r, RETRIES_BY, retry_cause_text(i), s->retries[i]);
    for (unsigned i = 0; i < STAT_CODES && s->codes[i].status != 0; i++) {
        (void)snprintf(code, sizeof(code), "%u", s->codes[i].status);
        tally(t, r, CODES, code, s->codes[i].count);
    }
    for (enum reason i = 0; i < REASON_COUNT; i++) {
        if (strcmp(reason_info(i)->flag, "-") != 0)
            tally(t, r, FLAGS, reason_info(i)->flag, s->reasons[i]);
    }
    for (enum reason i = REASON_GRPC_CANCELLED; i <= REASON_GRPC_UNAUTHENTICATED; i++)
        tally(t, r, GRPC, reason_info(i)->name + strlen("grpc_"), s->reasons[i]);
    for (size_t i = 0; i < c->models.count; i++) {
        const struct stat_model_sum *m = &c->models.items[i];

        r->counts[INPUT] += m->tokens[TOKENS_INPUT];
        r->counts[OUTPUT] += m->tokens[TOKENS_OUTPUT];
        tally(t, r, MODELS, m->name, m->tokens[TOKENS_INPUT] + m->tokens[TOKENS_OUTPUT]);
    }
    for (unsigned i = 0; i < HIST_BUCKETS; i++) {
        add_bucket(&r->times[LATENCY], i, recent->latency.bucket[i]);
        add_bucket(&r->times[TOTAL], i, recent->total.bucket[i]);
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

void
traffic_merge(struct traffic *t, const struct tree *row)
{
    const uint64_t limit = UINT64_C(1) << 48;
    struct row_key key = { .port = number_of(text_of(tree_find(row, "port")), limit) };
    struct row *r;

    for (unsigned k = 0; k < KEYS; k++)
        key.texts[k] = text_of(tree_find(row, key_names[k]));
    r = row_of(t, key);
    for (unsigned k = 0; k < COUNTS; k++)
        r->counts[k] += number_of(text_of(tree_find(row, count_names[k])), limit);
    for (enum tally k = 0; k < TALLIES; k++) {
        const struct tree *map = tree_find(row, tally_names[k]);

        for (size_t i = 0; map && map->kind == TREE_MAP && i < map->count; i++)
            tally(t, r, k, map->pairs[i].key.ptr, number_of(text_of(map->pairs[i].value), limit));
    }
    for (unsigned k = 0; k < TIMES; k++) {
        struct gs_slice rest = text_of(tree_find(row, time_names[k])), index, count;

        while (gs_slice_cut(&rest, ':', &index) && gs_slice_cut(&rest, ',', &count))
            add_bucket(&r->times[k], number_of(index, HIST_BUCKETS), number_of(count, UINT32_MAX));
    }
}

/* ---- writing ---- */

/* "INDEX:COUNT," for each bucket that is not empty. */
static void
write_histograms(const struct row *r, struct json_out *j)
{
    for (unsigned k = 0; k < TIMES; k++) {
        struct gs_buf text;

        gs_buf_init(&text, HIST_BUCKETS * 32);
        for (unsigned i = 0; i < HIST_BUCKETS; i++) {
            if (r->times[k].bucket[i] > 0)
                (void)gs_buf_printf(&text, "%u:%" PRIu64 ",", i, r->times[k].bucket[i]);
        }
        json_kstr(j, time_names[k], gs_buf_cstr(&text));
        gs_buf_fini(&text);
    }
}

static void
write_rates(const struct row *r, struct json_out *j)
{
    static const unsigned percents[] = { 50, 95, 99 };
    /* Without recent requests, all count. Otherwise an outage would end as 100 % success. */
    bool is_idle = r->counts[RECENT] == 0;
    double all = (double)r->counts[is_idle ? REQUESTS : RECENT];
    uint64_t bad = is_idle ? r->counts[FAILED] + r->counts[CANCELLED] : r->counts[RECENT_FAILED];
    char name[32];

    json_kdouble(j, "rps", (double)r->counts[MILLI_RPS] / 1000);
    if (gs_slice_eq(r->key.texts[DIRECTION], GS_SLICE("outbound")))
        json_kbool(j, "secured", r->counts[SECURED] == r->counts[REQUESTS] + r->counts[OPEN]);
    if (r->counts[CONNECTIONS] > r->counts[OPEN])
        json_kdouble(j, "connection_mean_ms",
                     (double)r->counts[CLOSED_MS] /
                         (double)(r->counts[CONNECTIONS] - r->counts[OPEN]));
    json_kdouble(j, "success_rate", all > 0 ? 1 - (double)bad / all : 1);
    for (unsigned k = 0; k < TIMES; k++) {
        for (size_t i = 0; i < GS_COUNT(percents); i++) {
            (void)snprintf(name, sizeof(name), "%sp%u_ms", k == TOTAL ? "total_" : "", percents[i]);
            json_kdouble(j, name,
                         (double)gs_hist_quantile_us(&r->times[k], percents[i] / 100.0) / 1000);
        }
    }
}

static void
write_row(const struct traffic *t, const struct row *r, struct json_out *j)
{
    bool for_node = t->options & TRAFFIC_FOR_NODE;

    json_obj(j);
    for (enum key k = 0; k < KEYS; k++) {
        if (has_key(t, k))
            json_kslice(j, key_names[k], r->key.texts[k]);
    }
    json_ku64(j, "port", r->key.port);
    for (unsigned k = 0; k < COUNTS; k++) {
        if (for_node ? r->counts[k] > 0 : k < (r->counts[CONNECTIONS] > 0 ? RECENT : CONNECTIONS))
            json_ku64(j, count_names[k], r->counts[k]);
    }
    if (for_node)
        write_histograms(r, j);
    else
        write_rates(r, j);
    for (unsigned k = 0; k < TALLIES; k++) {
        json_key(j, tally_names[k]);
        json_obj(j);
        for (size_t i = 0; i < r->tallies[k].count; i++)
            json_ku64(j, r->tallies[k].items[i].name, r->tallies[k].items[i].count);
        json_obj_end(j);
    }
    json_obj_end(j);
}

static int
compare_rates(const void *x, const void *y)
{
    const struct row *a = *(const struct row *const *)x, *b = *(const struct row *const *)y;

    if (a->counts[MILLI_RPS] == b->counts[MILLI_RPS])
        return compare_keys(&a->key, &b->key);
    return a->counts[MILLI_RPS] > b->counts[MILLI_RPS] ? -1 : 1;
}

void
traffic_write(struct traffic *t, struct json_out *j)
{
    if ((t->options & TRAFFIC_BUSIEST_FIRST) && t->rows.count > 0)
        qsort(t->rows.items, t->rows.count, sizeof(struct row *), compare_rates);
    for (size_t i = 0; i < t->rows.count; i++)
        write_row(t, t->rows.items[i], j);
}
