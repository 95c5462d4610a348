/* counts.c - counts authorization decisions. Each worker has a hash table of its own, and
 * authz_each_count() adds the tables up. Once a table is full, further rules are counted as
 * STAT_OTHER. */
#include "proxy/authz/counts.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/access.h>

#include "proxy/state/local.h"
#include "proxy/state/secure.h"

struct count {
    struct count *next;
    uint64_t key;
    struct gs_arena arena;
    struct authz_count labels;
    _Atomic uint64_t requests, last_ms;
};

static uint64_t
key_of(struct authz_verdict v)
{
    return v.by->id + v.result;
}

static struct count *
find(const struct counts *all, uint64_t key)
{
    struct count *c = atomic_load(&all->buckets[key % GS_COUNT(all->buckets)]);

    while (c && c->key != key)
        c = c->next;
    return c;
}

static struct count *
insert(struct counts *all, uint64_t key, struct gs_slice service, struct authz_verdict v,
       const char *client)
{
    struct count *c = gs_zalloc(sizeof(*c));

    gs_arena_init(&c->arena, NULL, 0, 256);
    c->labels =
        (struct authz_count){ .service = gs_arena_strdup(&c->arena, service),
                              .policy = gs_arena_strdup(&c->arena, gs_slice_str(v.by->policy)),
                              .rule = gs_arena_strdup(&c->arena, gs_slice_str(v.by->rule)),
                              .client = gs_arena_strdup(&c->arena, gs_slice_str(client)),
                              .result = v.result };
    c->key = key;
    c->next = atomic_load(&all->buckets[key % GS_COUNT(all->buckets)]);
    atomic_store(&all->buckets[key % GS_COUNT(all->buckets)], c);
    all->used++;
    return c;
}

/* Finds or adds the counter of one plaintext client. Returns NULL if the worker already has
 * AUTHZ_CLIENTS_MAX of them. */
static struct count *
find_client(struct worker *w, struct gs_slice service, struct authz_verdict v,
            const struct gs_addr *client)
{
    uint64_t key = gs_hash(client->ip, sizeof(client->ip), key_of(v) ^ w->opts->seed);
    struct count *c = find(&w->counts, key);
    char ip[GS_ADDR_TEXT];

    GS_ASSERT(w->counts.clients <= AUTHZ_CLIENTS_MAX);
    if (c || w->counts.clients == AUTHZ_CLIENTS_MAX)
        return c;
    w->counts.clients++;
    (void)gs_addr_ip_text(client, ip);
    if (v.result == AUTHZ_PLAINTEXT)
        LOG_INFO("authz.plaintext", "service=%.*s client=%s", GS_SLICE_FMT(service), ip);
    return insert(&w->counts, key, service, v, ip);
}

static const char *
caller_name(struct worker *w, const struct authz_source *from,
            char text[static CALLER_NAME_MAX + 1])
{
    if (from->principal.len > 0)
        return authz_caller_name(from->principal, secure_trust_domain(w), text);
    return from->unidentified ? "unidentified" : gs_addr_ip_text(&from->addr, text);
}

/* Finds or adds the counter of one caller whom a dry run would deny. Returns NULL if the worker
 * already has AUTHZ_CALLERS_MAX of them. */
static struct count *
find_caller(struct worker *w, struct gs_slice service, struct authz_verdict v,
            const struct authz_source *from)
{
    char text[CALLER_NAME_MAX + 1];
    const char *name = caller_name(w, from, text);
    uint64_t key = gs_hash(name, strlen(name), key_of(v) ^ w->opts->seed);
    struct count *c = find(&w->counts, key);

    if (c || w->counts.callers == AUTHZ_CALLERS_MAX || !stat_is_label(gs_slice_str(name)))
        return c;
    w->counts.callers++;
    return insert(&w->counts, key, service, v, name);
}

void
counts_add(struct worker *w, struct gs_slice service, struct authz_verdict v,
           const struct authz_source *from)
{
    static const struct authz_name other = { STAT_OTHER, STAT_OTHER, 0 };
    bool plaintext = v.result == AUTHZ_PLAINTEXT || v.result == AUTHZ_PLAINTEXT_REFUSED;
    bool is_named = plaintext || v.result == AUTHZ_WOULD_DENY;
    struct count *c = NULL;

    if (plaintext)
        c = find_client(w, service, v, &from->addr);
    else if (is_named)
        c = find_caller(w, service, v, from);
    if (!c)
        c = find(&w->counts, key_of(v));
    if (!c && w->counts.used >= AUTHZ_COUNTS_MAX) {
        v.by = &other;
        service = GS_SLICE(STAT_OTHER "/" STAT_OTHER ":0");
        c = find(&w->counts, key_of(v));
    }
    if (!c)
        c = insert(&w->counts, key_of(v), service, v, is_named ? STAT_OTHER : "");
    stat_add(&c->requests, 1);
    atomic_store_explicit(&c->last_ms, w->loop->now_ms, memory_order_relaxed);
}

void
counts_fini(struct counts *all)
{
    for (size_t i = 0; i < GS_COUNT(all->buckets); i++) {
        for (struct count *c = all->buckets[i], *next; c; c = next) {
            next = c->next;
            gs_arena_fini(&c->arena);
            gs_free(c);
        }
    }
}

/* ---- reading ---- */

struct sum {
    uint64_t key;
    struct authz_count count;
};

struct sums { /* an array of vec.h, sorted by key */
    struct sum *items;
    size_t count, cap;
};

static struct authz_count *
sum_of(struct sums *sums, uint64_t key, const struct authz_count *labels)
{
    size_t at = GS_VEC_LOWER_BOUND(sums, s, s->key < key);

    if (at == sums->count || sums->items[at].key != key)
        *GS_VEC_INSERT(sums, at) = (struct sum){ key, *labels };
    return &sums->items[at].count;
}

static void
add_worker(struct sums *sums, const struct counts *all)
{
    for (size_t i = 0; i < GS_COUNT(all->buckets); i++) {
        for (const struct count *c = all->buckets[i]; c; c = c->next) {
            struct authz_count *sum = sum_of(sums, c->key, &c->labels);
            uint64_t last_ms = c->last_ms;

            sum->requests += c->requests;
            sum->last_ms = last_ms > sum->last_ms ? last_ms : sum->last_ms;
        }
    }
}

static void
add_rules(struct sums *sums, const struct endpoint *e)
{
    static const enum authz_result results[][2] = {
        [AUTHZ_ALLOW] = { AUTHZ_ALLOWED, AUTHZ_WOULD_ALLOW },
        [AUTHZ_DENY] = { AUTHZ_DENIED, AUTHZ_WOULD_DENY },
        [AUTHZ_AUDIT] = { AUTHZ_AUDITED, AUTHZ_AUDITED }
    };

    for (uint32_t i = 0; e->ruleset && i < e->ruleset->policy_count; i++) {
        const struct authz_policy *p = e->ruleset->policies[i];

        for (uint32_t k = 0; k < p->rule_count && sums->count < AUTHZ_COUNTS_MAX; k++) {
            struct authz_verdict v = { results[p->action][p->dry_run], &p->rules[k].name };

            (void)sum_of(sums, key_of(v),
                         &(struct authz_count){ .service = e->service.ptr,
                                                .policy = v.by->policy,
                                                .rule = v.by->rule,
                                                .client = "",
                                                .result = v.result });
        }
    }
}

void
authz_each_count(const struct proxy *p, void (*each)(void *arg, const struct authz_count *c),
                 void *arg)
{
    const struct snapshot *root;
    struct sums sums = { 0 };

    if (!p)
        return;
    root = snapshot_current(p->opts.hub);
    for (uint32_t i = 0; i < p->opts.workers; i++)
        add_worker(&sums, &p->workers[i]->counts);
    SNAPSHOT_EACH_SERVICE(s, root) {
        for (uint32_t k = 0; s->has_rulesets && k < s->endpoint_count; k++)
            add_rules(&sums, &s->endpoints[k]);
    }
    for (size_t i = 0; i < sums.count; i++)
        each(arg, &sums.items[i].count);
    gs_free(sums.items);
}
