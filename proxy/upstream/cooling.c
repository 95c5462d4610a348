/* cooling.c - keeps the cool-downs that Retry-After asks for, in a set-associative cache. Each
 * entry is one atomic 64-bit word, so the cache needs no lock. The word holds a part of the hash of
 * (endpoint, credential), and the time at which the cool-down ends. If an entry is evicted, the
 * only cost is that one more request gets a 429. */
#include "proxy/upstream/cooling.h"

#include <time.h>

#include <gossamer/base/clock.h>
#include <gossamer/limits/requests.h>

#include "proxy/agents/providers/model_names.h"
#include "proxy/agents/read/api_paths.h"
#include "proxy/state/local.h"

#define WAYS 8
/* The bits for the end time, in ms; enough for 139 years. */
#define TIME_MASK ((UINT64_C(1) << 42) - 1)

static uint64_t
key_of(const struct tracker_evidence *e, uint64_t credential)
{
    return gs_hash(&credential, sizeof(credential), e->id);
}

/* Returns the word that has the key, or else the word in its set whose cool-down ends first. */
static _Atomic uint64_t *
word_of(struct coolings *c, uint64_t key)
{
    _Atomic uint64_t *set = &c->words[key % (COOLINGS_MAX / WAYS) * WAYS], *first = set;

    for (size_t i = 0; i < WAYS; i++) {
        uint64_t word = atomic_load(&set[i]);

        if ((word ^ key) <= TIME_MASK)
            return &set[i];
        if ((word & TIME_MASK) < (atomic_load(first) & TIME_MASK))
            first = &set[i];
    }
    return first;
}

static uint64_t
end_of(struct coolings *c, uint64_t key)
{
    uint64_t word = atomic_load(word_of(c, key));

    return (word ^ key) <= TIME_MASK ? word & TIME_MASK : 0;
}

bool
cooling_put(struct coolings *c, const struct trackers *trackers, uint32_t tracker,
            uint64_t credential, uint64_t until_ms)
{
    struct tracker_evidence *e = trackers_evidence(trackers, tracker);
    uint64_t key = key_of(e, credential), last = atomic_load(&e->cooling_until_ms);
    bool longer = end_of(c, key) < until_ms;

    GS_ASSERT(until_ms <= TIME_MASK);
    if (longer)
        atomic_store(word_of(c, key), (key & ~TIME_MASK) | until_ms);
    while (last < until_ms && !atomic_compare_exchange_weak(&e->cooling_until_ms, &last, until_ms))
        ;
    return longer;
}

/* Adds a header's value to the hash, as the endpoint gets it. A target may replace the caller's
 * header with its own (origin.c). */
static uint64_t
hash_header(const struct worker *w, const struct origin *o, const struct head *request,
            struct gs_slice name, uint64_t hash)
{
    const struct field *f = request ? head_find(request, name) : NULL;
    const struct gs_slice *value = f ? &f->value : NULL;

    for (uint32_t i = 0; o && i < o->header_count; i++) {
        if (gs_slice_eq(o->headers[i].name, name))
            value = &o->headers[i].value;
    }
    return value ? gs_hash(value->ptr, value->len, w->secure.trust->credential_key ^ hash) : hash;
}

/* Returns a hash of the request's credential. Cookies count only if there is no API key, because
 * providers change their cookies with each response. */
static uint64_t
credential_of(const struct worker *w, const struct endpoint *e, const struct head *request)
{
    const struct origin *o = e->origin;
    uint64_t hash = 0;

    /* A later target may get the caller's key too (origin_is_foreign()), unless it has its own. */
    for (uint32_t i = 0; o && o->is_foreign && i < o->header_count; i++)
        request = api_has_word(API_KEY_HEADER, o->headers[i].name) ? NULL : request;
    GS_VEC_EACH(const struct gs_slice, name, api_words(API_KEY_HEADER))
        hash = hash_header(w, e->origin, request, *name, hash);
    return hash != 0 ? hash : hash_header(w, e->origin, request, GS_SLICE("cookie"), 0);
}

/* Returns the hash that replaces `credential` in a cool-down for only one model of the target e. It
 * uses the target's name for the model, so that all aliases share the cool-down. If the node has
 * not read a name, the path stands in for it: Gemini and Bedrock have the model there, and files or
 * speech have limits of their own. */
static uint64_t
with_model(uint64_t credential, const struct endpoint *e, const struct tried *request)
{
    struct gs_slice name = request->model && request->model->name.ptr
                               ? model_names_at(e, request->model->name)
                               : gs_slice_before(request->head->path, '?');

    return gs_hash(name.ptr, name.len, credential);
}

uint64_t
cooling_end_ms(const void *worker, const struct endpoint *e, const struct tried *request)
{
    const struct worker *w = worker;
    const struct tracker_evidence *evidence = trackers_evidence(w->root->trackers, e->tracker);
    struct coolings *all = &w->proxy->coolings;
    uint64_t credential = credential_of(w, e, request->head);
    uint64_t until_ms = end_of(all, key_of(evidence, credential));

    if (e->origin && request->head) {
        uint64_t of_model_ms = end_of(all, key_of(evidence, with_model(credential, e, request)));

        until_ms = GS_MAX(until_ms, of_model_ms);
    }
    return until_ms;
}

/* Milliseconds since 1970; 0: not an HTTP date (RFC 9110 5.6.7). */
static uint64_t
date_ms(const struct field *f)
{
    static const char *const formats[] = { "%a, %d %b %Y %T GMT", "%a, %d-%b-%y %T GMT",
                                           "%a %b %d %T %Y" };
    char text[40] = "";

    if (!f || f->value.len == 0 || f->value.len >= sizeof(text))
        return 0;
    memcpy(text, f->value.ptr, f->value.len);
    for (size_t i = 0; i < GS_COUNT(formats); i++) {
        struct tm tm = { 0 };
        const char *end = strptime(text, formats[i], &tm);

        if (end && *end == '\0' && timegm(&tm) > 0)
            return (uint64_t)timegm(&tm) * 1000;
    }
    return 0;
}

static uint64_t
capped(uint64_t ms)
{
    return ms < COOLING_MAX_MS ? ms : COOLING_MAX_MS;
}

/* Parses a delay. Some providers send a fraction, which is rounded up. */
static bool
read_delay(struct gs_slice rest, uint64_t *n)
{
    struct gs_slice whole;
    uint64_t fraction = 0;

    if (!gs_slice_cut(&rest, '.', &whole) || !gs_slice_to_u64(whole, n) ||
        (rest.ptr && !gs_slice_to_u64(rest, &fraction)))
        return false;
    *n = capped(*n) + (fraction > 0);
    return true;
}

uint64_t
cooling_delay_ms(const struct head *response, uint64_t wall_ms)
{
    const struct field *f = head_find(response, GS_SLICE("retry-after-ms")); /* OpenAI, Azure */
    uint64_t n, sent_ms;

    if (f && read_delay(f->value, &n))
        return capped(n);
    f = head_find(response, GS_SLICE("retry-after"));
    if (!f)
        return 0;
    if (read_delay(f->value, &n))
        return capped(n * 1000);
    n = date_ms(f);
    sent_ms = date_ms(head_find(response, GS_SLICE("date")));
    if (sent_ms == 0)
        sent_ms = wall_ms;
    return n > sent_ms ? capped(n - sent_ms) : 0;
}

void
cooling_on_response(struct worker *w, const struct endpoint *e, const struct tried *request,
                    const struct head *response, uint64_t body_delay_ms, bool is_provider)
{
    uint64_t until_ms =
        w->loop->now_ms + (cooling_delay_ms(response, gs_clock_wall_ms()) ?: capped(body_delay_ms));
    struct observation o = { .kind = OBSERVED_COOLING, .until_ms = (int64_t)until_ms };

    if (until_ms == w->loop->now_ms)
        return;
    o.credential = credential_of(w, e, request->head);
    if (is_provider && response->status == 429)
        o.credential = with_model(o.credential, e, request);
    if (!cooling_put(&w->proxy->coolings, w->root->trackers, e->tracker, o.credential, until_ms))
        return;
    counter_add(&w->counters.coolings, 1);
    observe_put(w, e, o);
}
