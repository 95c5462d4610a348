/* learned.c - exports what a process has learned from traffic, and imports it in the process that
 * takes over (a hot restart). That covers rate limits, cool-downs, sticky clients, DNS answers, the
 * tasks of agents, and the errors, latency and warm-up of each endpoint.
 *
 *     old process: proxy_export() ─────────▶ item item ... ─▶ proxy_import(): new process
 *                  proxy_export_changes() ─▶ changed tasks ─▶ proxy_import_changes()
 *
 * Each item is a struct item of five 64-bit words, in the byte order of the machine. Times can be
 * copied, because both processes have the same monotonic clock. The importer skips unknown kinds,
 * so a change of meaning needs a new kind. */
#include <gossamer/proxy.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/clock.h>
#include <gossamer/limits/services.h>

#include "proxy/agents/calls/call.h"
#include "proxy/balance/record.h"
#include "proxy/route/rate.h"
#include "proxy/state/local.h"
#include "proxy/upstream/dial_cache.h"

enum kind {
    RATE_SECRET = 1, /* for this kind and the next three, the key is an index into a table */
    RATE_BUCKET = 2,
    COOLING = 3,
    STICKY = 4,
    FAULTS = 5, /* for this kind and the next two, the key is tracker_evidence.id */
    OUTSIDE = 6,
    BALANCE = 7,
    NAMES_SEED = 9,
    NAME_ADDRESS = 10, /* the key is shared_name.hash; the values are the family and the address */
    HANDLE = 11, /* Which instance has a task or conversation of an agent; see put_handle(). */
    /* What was learned about a service's protocols. The first value is a word of proxy.traits. */
    TRAITS = 12,
    /* 8 and 13 to 15 had other meanings. */
    LATENCY = 16,       /* see latency_item(); the key is tracker_evidence.id */
    KIND_LATENCY = 17,  /* the same for one kind of call; the key is that of latency.h */
    LONG_ANSWER = 18,   /* an item of proxy.long_answers and of last_answers_ms, by its index */
    BUDGET_SOURCE = 19, /* see spending_succeed() */
    RECORD = 20,        /* a struct packed_record; the key is tracker_evidence.id */
};

struct item {
    uint64_t kind, key, values[3];
};

static void
put(struct gs_buf *out, struct item i)
{
    if ((i.values[0] | i.values[1] | i.values[2]) != 0)
        (void)gs_buf_put(out, &i, sizeof(i));
}

struct packed_latency {
    uint64_t at_ms;
    float baseline_ms, mean_ms, variance, weight;
};

/* A new process would otherwise learn the baseline from its first answers. During an overload, it
 * would then take the queue for normal. */
static struct item
latency_item(enum kind kind, uint64_t key, const struct latency_record *r)
{
    struct packed_latency p = { r->at_ms, (float)r->baseline_ms, r->mean_ms, r->variance,
                                r->weight };
    struct item i = { kind, key };

    _Static_assert(sizeof(p) == sizeof(i.values), "a latency fills an item");
    memcpy(i.values, &p, sizeof(p));
    return i;
}

static void
import_latency(struct latency_record *r, const struct item *i)
{
    struct packed_latency p;

    memcpy(&p, i->values, sizeof(p));
    r->at_ms = p.at_ms;
    r->baseline_ms = p.baseline_ms;
    r->mean_ms = p.mean_ms;
    r->last_ms = p.mean_ms;
    r->variance = p.variance;
    r->weight = p.weight;
}

struct packed_record {
    struct error_rates rates;
    float delay;
    uint32_t limit;
};

static struct item
record_item(const struct balancer *b, const struct endpoint *e)
{
    const struct tracker_evidence *more = balancer_evidence(b, e);
    struct packed_record p = { record_rates(b, e), more->record.delay, more->record.limit };
    struct item i = { RECORD, more->id };

    _Static_assert(sizeof(p) == sizeof(i.values), "a record fills an item");
    memcpy(i.values, &p, sizeof(p));
    return i;
}

/* The saturation is left out, because the calls in flight stay with the old process. */
static void
import_record(struct balance_record *r, const struct item *i)
{
    struct packed_record p;

    memcpy(&p, i->values, sizeof(p));
    record_set_rates(r, p.rates, gs_clock_ns() / 1000000);
    r->delay = p.delay;
    r->limit = p.limit;
}

static void
export_service(struct proxy *p, const struct trackers *trackers, const struct service *s,
               uint64_t now_ms, struct gs_buf *out)
{
    for (const struct endpoint *e = s->endpoints; e < s->endpoints + s->endpoint_count; e++) {
        const struct tracker *tracker = trackers_at(trackers, e->tracker);
        const struct tracker_evidence *more = trackers_evidence(trackers, e->tracker);

        put(out, latency_item(LATENCY, more->id, &more->record.latency));
        put(out, (struct item){ FAULTS,
                                more->id,
                                { tracker->faults, tracker->ejections, tracker->readmitted_ms } });
        put(out, (struct item){
                     OUTSIDE,
                     more->id,
                     { more->cooling_until_ms, more->connect_failure, more->hidden_failure } });
        put(out, (struct item){ BALANCE,
                                more->id,
                                { (uint64_t)(1000 * more->record.latency.first_ms),
                                  tracker->succeeded_ms, balancer_healthy_since_ms(p->ages, e) } });
        put(out, record_item(&(struct balancer){ trackers, .now_ms = now_ms }, e));
    }
}

static void
export_names(struct proxy *p, struct gs_buf *out)
{
    put(out, (struct item){ NAMES_SEED, 0, { p->names_seed } });
    pthread_mutex_lock(&p->names_lock);
    for (const struct shared_name *s = p->names; s && s < p->names + SHARED_NAMES; s++) {
        for (uint32_t k = 0; k < s->count; k++) {
            struct item i = { NAME_ADDRESS, s->hash, { s->addrs[k].family } };

            memcpy(&i.values[1], s->addrs[k].ip, sizeof(s->addrs[k].ip));
            put(out, i);
        }
    }
    pthread_mutex_unlock(&p->names_lock);
}

static void
put_handle(void *out, const struct handle *h)
{
    put(out, (struct item){ HANDLE,
                            h->key,
                            { h->endpoint, (uint64_t)h->born_ms << 32 | h->turn_ms,
                              (uint64_t)h->seen_ms << 32 | (uint32_t)h->caller << 8 | h->flags } });
}

void
proxy_export_changes(struct proxy *p, struct gs_buf *out)
{
    handles_export(p->handles, HANDLES_CHANGED, put_handle, out);
}

void
proxy_export(struct proxy *p, uint64_t now_ms, struct gs_buf *out)
{
    const struct snapshot *root = snapshot_current(p->opts.hub);
    struct item bucket = { RATE_BUCKET };

    export_names(p, out);
    put(out, (struct item){ RATE_SECRET, 0, { rate_secret(p->rates) } });
    if (p->opts.spending)
        put(out, (struct item){ BUDGET_SOURCE, 0, { spending_own_source(p->opts.spending) } });
    for (; rate_export(p->rates, &bucket.key, bucket.values); bucket.key++)
        put(out, bucket);
    for (uint64_t i = 0; i < COOLINGS_MAX; i++)
        put(out, (struct item){ COOLING, i, { p->coolings.words[i] } });
    GS_EACH(const struct latency_kind, k, p->latencies.items, LATENCY_KINDS_MAX)
        put(out, latency_item(KIND_LATENCY, k->key, &k->record));
    for (uint64_t i = 0; i < OVERDUE_KINDS_MAX; i++)
        put(out, (struct item){ LONG_ANSWER, i, { p->long_answers[i], p->last_answers_ms[i] } });
    for (uint64_t i = 0; i < STICKY_CLIENTS_MAX; i++)
        put(out, (struct item){ STICKY, i, { p->sticky[i] } });
    for (uint32_t i = 0; i < root->service_count; i++) {
        if (root->services[i])
            export_service(p, root->trackers, root->services[i], now_ms, out);
        put(out, (struct item){ TRAITS, 0, { p->traits[i] } });
    }
    handles_export(p->handles, HANDLES_ALL, put_handle, out);
}

void
proxy_import_changes(struct proxy *p, struct gs_slice bytes)
{
    struct item i;

    for (; bytes.len >= sizeof(i); bytes = gs_slice_from(bytes, sizeof(i))) {
        memcpy(&i, bytes.ptr, sizeof(i));
        if (i.kind == HANDLE && i.key != 0)
            handles_import(p->handles, (struct handle){ .key = i.key,
                                                        .endpoint = i.values[0],
                                                        .born_ms = (uint32_t)(i.values[1] >> 32),
                                                        .turn_ms = (uint32_t)i.values[1],
                                                        .seen_ms = (uint32_t)(i.values[2] >> 32),
                                                        .caller = (uint16_t)(i.values[2] >> 8),
                                                        .flags = (uint8_t)i.values[2] });
    }
}

static int
compare_words(const void *left, const void *right)
{
    const uint32_t *a = left, *b = right;

    return GS_CMP(*a, *b);
}

/* Imports the traits that the previous process has learned about each service
 * (agents/calls/call.c). Services have other ids in this process, so a word of traits is matched to
 * its service by the tag that the word also holds. */
static void
import_traits(struct proxy *p, const struct snapshot *root, struct gs_slice bytes)
{
    GS_VEC(uint32_t) words = { NULL };
    struct item i;

    for (; bytes.len >= sizeof(i); bytes = gs_slice_from(bytes, sizeof(i))) {
        memcpy(&i, bytes.ptr, sizeof(i));
        if (i.kind == TRAITS)
            *GS_VEC_PUSH(&words) = (uint32_t)i.values[0];
    }
    GS_VEC_SORT(&words, compare_words);
    for (uint32_t id = 0; words.count > 0 && id < root->service_count; id++) {
        uint32_t tag = call_traits_tag(root, id);
        size_t at = GS_VEC_LOWER_BOUND(&words, word, *word < tag);

        if (at < words.count && (words.items[at] & ~CALL_TRAITS) == tag)
            p->traits[id] = words.items[at];
    }
    gs_free(words.items);
}

static void
import_address(struct proxy *p, const struct item *i)
{
    struct shared_name *s = dial_cache_shared(p, i->key);
    struct gs_addr addr = { .family = i->values[0] == 4 ? 4 : 6 };

    memcpy(addr.ip, &i->values[1], sizeof(addr.ip));
    if (s->hash != i->key)
        *s = (struct shared_name){ .hash = i->key };
    if (s->count < GS_COUNT(s->addrs))
        s->addrs[s->count++] = addr;
}

static void
import_long_answer(struct proxy *p, const struct item *i)
{
    p->long_answers[i->key] = i->values[0];
    p->last_answers_ms[i->key] = i->values[1];
}

static void
import_balance(struct proxy *p, const struct endpoint *e, const struct item *i)
{
    if (i->values[2] == 0)
        return;
    if (!p->ages)
        p->ages = gs_calloc(TRACKERS_MAX, sizeof(*p->ages));
    p->ages[e->tracker] = (struct inherited_age){ e->healthy_since_ms, i->values[2] };
}

static void
import_endpoint(struct proxy *p, const struct trackers *trackers, const struct endpoint *e,
                const struct item *i)
{
    struct tracker *tracker = trackers_at(trackers, e->tracker);
    struct tracker_evidence *more = trackers_evidence(trackers, e->tracker);

    if (i->kind == FAULTS) {
        tracker->faults = i->values[0];
        tracker->ejections = (uint32_t)i->values[1];
        tracker->readmitted_ms = i->values[2];
    } else if (i->kind == OUTSIDE) {
        more->cooling_until_ms = i->values[0];
        more->connect_failure = i->values[1] < REASON_COUNT ? (uint8_t)i->values[1] : 0;
        more->hidden_failure = i->values[2] < REASON_COUNT ? (uint8_t)i->values[2] : 0;
    } else if (i->kind == BALANCE) {
        more->record.latency.first_ms = (float)i->values[0] / 1000;
        tracker->succeeded_ms = i->values[1];
        import_balance(p, e, i);
    } else if (i->kind == RECORD) {
        import_record(&more->record, i);
    } else if (i->kind == LATENCY) {
        import_latency(&more->record.latency, i);
    }
}

static int
compare_endpoints(const void *left, const void *right)
{
    const struct endpoint *const *a = left, *const *b = right;

    return GS_CMP((*a)->hash, (*b)->hash);
}

void
proxy_import(struct proxy *p, struct gs_slice bytes)
{
    const struct snapshot *root = snapshot_current(p->opts.hub);
    GS_VEC(const struct endpoint *) all = { NULL };
    struct item i;

    proxy_import_changes(p, bytes);
    import_traits(p, root, bytes);
    for (uint32_t s = 0; bytes.len > 0 && s < root->service_count; s++) {
        for (uint32_t k = 0; root->services[s] && k < root->services[s]->endpoint_count; k++)
            *GS_VEC_PUSH(&all) = &root->services[s]->endpoints[k];
    }
    GS_VEC_SORT(&all, compare_endpoints);
    for (; bytes.len >= sizeof(i); bytes = gs_slice_from(bytes, sizeof(i))) {
        struct latency_record *kind;
        size_t at;

        memcpy(&i, bytes.ptr, sizeof(i));
        at = GS_VEC_LOWER_BOUND(&all, e, (*e)->hash < i.key);
        if (i.kind == RATE_SECRET)
            rate_set_secret(p->rates, i.values[0]);
        else if (i.kind == BUDGET_SOURCE && p->opts.spending)
            spending_succeed(p->opts.spending, i.values[0]);
        else if (i.kind == RATE_BUCKET)
            rate_import(p->rates, i.key, i.values);
        else if (i.kind == COOLING && i.key < COOLINGS_MAX)
            p->coolings.words[i.key] = i.values[0];
        else if (i.kind == STICKY && i.key < STICKY_CLIENTS_MAX)
            p->sticky[i.key] = i.values[0];
        else if (i.kind == KIND_LATENCY && (kind = latency_claim_kind(&p->latencies, i.key, 0)))
            import_latency(kind, &i);
        else if (i.kind == LONG_ANSWER && i.key < OVERDUE_KINDS_MAX)
            import_long_answer(p, &i);
        else if (i.kind == NAMES_SEED)
            p->names_seed = i.values[0];
        else if (i.kind == NAME_ADDRESS)
            import_address(p, &i);
        else if (at < all.count && all.items[at]->hash == i.key)
            import_endpoint(p, root->trackers, all.items[at], &i);
    }
    gs_free(all.items);
}
