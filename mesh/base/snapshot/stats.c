/* stats.c - stores the request counters. A "label" is a service, subset and direction, and struct
 * stat_names gives each label a number. Each worker has its own struct stat_table, with a list of
 * "cells" for each number: one cell of counters for each caller and callee. Only that worker writes
 * to a cell, so counting needs no lock. Readers add up the cells of all workers. */
#include <gossamer/stats.h>

#include <pthread.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/map.h>
#include <gossamer/base/rng.h>
#include <gossamer/limits/services.h>

#define UNINDEXED_MAX 8     /* cells of a list that are searched one by one */
#define STAT_KEY_BYTES 1024 /* three names of at most 253 bytes, and numbers */

struct named {
    struct stat_label label; /* its strings are in the allocation of `key` */
    char *key;               /* NULL if this entry is free */
    uint32_t key_len;
    uint32_t refs; /* how many compiled services and virtual hosts (blobs) use this entry's id */
    uint64_t unlisted_ms; /* when stat_names_reap() first found it unused; else 0 */
    uint32_t next_free;   /* the next free number + 1; 0: end of the list */
};

/* The labels under which requests to hosts outside the mesh are counted. Workers add labels, and
 * none is ever released. */
struct outside_names {
    pthread_mutex_t lock;
    struct gs_map by_key; /* key -> index + 1 */
    uint32_t first_id;
    _Atomic uint32_t count;
    struct named all[STAT_OUTSIDE_MAX];
    struct gs_slice full[4]; /* namespaces that have used up their quarter of `all` */
    _Atomic uint32_t full_count;
};

struct stat_names {
    struct outside_names *outside; /* NULL until stat_names_reserve_outside() */
    struct gs_map by_key;          /* key -> id + 1 */
    struct named *all;
    uint32_t count, cap; /* the numbers below `count` have been used at some time */
    uint32_t free_first; /* the first free number + 1; 0: none */
    uint32_t used;
};

struct stat_names *
stat_names_new(void)
{
    struct stat_names *n = gs_zalloc(sizeof(*n));

    gs_map_init(&n->by_key, gs_rng_seed_from_system());
    return n;
}

void
stat_names_free(struct stat_names *n)
{
    if (!n)
        return;
    for (uint32_t i = 0; i < n->count; i++)
        gs_free(n->all[i].key);
    if (n->outside) {
        for (uint32_t i = 0; i < n->outside->count; i++)
            gs_free(n->outside->all[i].key);
        gs_map_fini(&n->outside->by_key);
        pthread_mutex_destroy(&n->outside->lock);
        gs_free(n->outside);
    }
    gs_map_fini(&n->by_key);
    gs_free(n->all);
    gs_free(n);
}

static bool
take_number(struct stat_names *n, uint32_t *id)
{
    if (n->free_first) {
        *id = n->free_first - 1;
        n->free_first = n->all[*id].next_free;
        return true;
    }
    if (n->count >= STAT_CELLS_MAX)
        return false;
    if (n->count == n->cap) {
        n->cap = n->cap ? n->cap * 2 : 64;
        n->all = gs_realloc(n->all, n->cap * sizeof(*n->all));
    }
    *id = n->count++;
    return true;
}

static struct gs_slice
copy_behind(char **at, struct gs_slice s)
{
    struct gs_slice copy = gs_slice(*at, s.len);

    *at = gs_slice_copy(*at, s);
    return copy;
}

/* One allocation: the key, followed by the strings of the label. */
static void
fill(struct named *l, struct gs_slice key, const struct stat_label *label)
{
    char *at = gs_alloc(key.len + label->ns.len + label->service.len + label->subset.len + 1);

    *l = (struct named){ .label = *label, .key = at, .key_len = (uint32_t)key.len };
    (void)copy_behind(&at, key);
    l->label.ns = copy_behind(&at, label->ns);
    l->label.service = copy_behind(&at, label->service);
    l->label.subset = copy_behind(&at, label->subset);
}

uint32_t
stat_names_get(struct stat_names *n, const struct stat_label *label)
{
    char text[STAT_KEY_BYTES];
    int len = snprintf(text, sizeof(text), "%d/%.*s/%.*s:%u/%.*s", (int)label->direction,
                       GS_SLICE_FMT(label->ns), GS_SLICE_FMT(label->service), label->port,
                       GS_SLICE_FMT(label->subset));
    uintptr_t found;
    struct named *l;
    uint32_t id;

    if (len < 0 || (size_t)len >= sizeof(text))
        return UINT32_MAX;
    found = (uintptr_t)gs_map_find(&n->by_key, gs_slice(text, (size_t)len));
    if (found)
        return (uint32_t)(found - 1);
    if (!take_number(n, &id))
        return UINT32_MAX;
    l = &n->all[id];
    fill(l, gs_slice(text, (size_t)len), label);
    gs_map_put(&n->by_key, gs_slice(l->key, l->key_len), (void *)(uintptr_t)(id + 1));
    n->used++;
    return id;
}

void
stat_names_reserve_outside(struct stat_names *n)
{
    if (n->outside || n->count + STAT_OUTSIDE_MAX > STAT_CELLS_MAX)
        return;
    n->outside = gs_zalloc(sizeof(*n->outside));
    pthread_mutex_init(&n->outside->lock, NULL);
    gs_map_init(&n->outside->by_key, n->by_key.seed);
    n->outside->first_id = n->count;
    n->cap = n->count + STAT_OUTSIDE_MAX;
    n->all = gs_realloc(n->all, n->cap * sizeof(*n->all));
    for (; n->count < n->cap; n->count++)
        n->all[n->count] = (struct named){ .key = NULL };
    fill(&n->outside->all[n->outside->count++], GS_SLICE(""),
         &(struct stat_label){ .ns = GS_SLICE(STAT_OTHER),
                               .service = GS_SLICE(STAT_OTHER),
                               .subset = GS_SLICE(""),
                               .direction = STAT_OUTBOUND });
}

/* May this namespace add another host outside the mesh? Each namespace gets at most a quarter of
 * the numbers, so that one of them cannot use up all. */
static bool
has_outside_room(const struct outside_names *o, struct gs_slice ns)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < o->count; i++)
        count += gs_slice_eq(o->all[i].label.ns, ns);
    return o->count < STAT_OUTSIDE_MAX && count < STAT_OUTSIDE_MAX / 4;
}

uint32_t
stat_names_outside(struct stat_names *n, struct gs_slice ns, struct gs_slice host, uint16_t port)
{
    struct stat_label label = {
        .ns = ns, .service = host, .subset = GS_SLICE(""), .port = port, .direction = STAT_OUTBOUND
    };
    struct outside_names *o = n->outside;
    char text[STAT_KEY_BYTES];
    uintptr_t number;

    if (!o)
        return UINT32_MAX;
    (void)snprintf(text, sizeof(text), "%.*s/%.*s:%u", GS_SLICE_FMT(ns), GS_SLICE_FMT(host), port);
    pthread_mutex_lock(&o->lock);
    number = (uintptr_t)gs_map_find(&o->by_key, gs_slice_str(text));
    if (number == 0 && has_outside_room(o, ns)) {
        struct named *l = &o->all[o->count];

        fill(l, gs_slice_str(text), &label);
        number = ++o->count;
        gs_map_put(&o->by_key, gs_slice(l->key, l->key_len), (void *)number);
        if (o->count < STAT_OUTSIDE_MAX && !has_outside_room(o, ns)) {
            o->full[o->full_count] = l->label.ns;
            o->full_count++;
        }
    }
    pthread_mutex_unlock(&o->lock);
    return o->first_id + (number > 0 ? (uint32_t)number - 1 : 0);
}

struct gs_slice
stat_names_outside_full(const struct stat_names *n, size_t i)
{
    return n->outside && i < n->outside->full_count ? n->outside->full[i] : GS_SLICE_NONE;
}

size_t
stat_names_outside_used(const struct stat_names *n)
{
    return n->outside ? n->outside->count : 0;
}

const struct stat_label *
stat_names_at(const struct stat_names *n, uint32_t id)
{
    if (n->outside && id - n->outside->first_id < n->outside->count)
        return &n->outside->all[id - n->outside->first_id].label;
    return id < n->count && n->all[id].key ? &n->all[id].label : NULL;
}

uint32_t
stat_names_end(const struct stat_names *n)
{
    return n->count;
}

size_t
stat_names_used(const struct stat_names *n)
{
    return n->used;
}

void
stat_names_ref(struct stat_names *n, uint32_t id)
{
    if (id == UINT32_MAX)
        return;
    GS_ASSERT(id < n->count);
    GS_ASSERT(n->all[id].key);
    n->all[id].refs++;
    n->all[id].unlisted_ms = 0;
}

void
stat_names_unref(struct stat_names *n, uint32_t id)
{
    if (id == UINT32_MAX)
        return;
    GS_ASSERT(id < n->count);
    GS_ASSERT(n->all[id].refs > 0);
    n->all[id].refs--;
}

static void
release(struct stat_names *n, uint32_t id)
{
    struct named *l = &n->all[id];

    GS_ASSERT(n->used > 0);
    gs_map_remove(&n->by_key, gs_slice(l->key, l->key_len));
    gs_free(l->key);
    *l = (struct named){ .next_free = n->free_first };
    n->free_first = id + 1;
    n->used--;
}

void
stat_names_reap(struct stat_names *n, uint64_t now_ms, stat_gone_cb gone, void *arg)
{
    for (uint32_t id = 0; id < n->count; id++) {
        struct named *l = &n->all[id];

        if (!l->key || l->refs > 0)
            continue;
        if (l->unlisted_ms == 0)
            l->unlisted_ms = now_ms > 0 ? now_ms : 1;
        else if (now_ms - l->unlisted_ms >= STAT_KEPT_MS && gone(arg, id))
            release(n, id);
    }
}

/* Finds the cells of a long list by their key. Only the table's writer uses it. */
struct cell_index {
    uint32_t count, mask;
    uint64_t expirations;           /* when it was made; it is out of date once they differ */
    struct stat_cell *_Atomic *end; /* the last link of the list */
    struct stat_cell *slots[];
};

static _Atomic uint64_t expirations; /* of cells, in all tables */

struct stat_table {
    /* The number of cells and per-model counters, which STAT_LABELS_MAX limits. The first cell of
     * each list in `numbers` is not counted. */
    _Atomic uint32_t labels;
    /* The number of counters for MCP tools, and for routes. Each kind has its own limit, so that it
     * cannot use up the room for callers. */
    _Atomic uint32_t parts[STAT_PART_KINDS];
    struct stat_cell *_Atomic unlinked;
    struct {
        struct stat_cell *_Atomic first;
        struct cell_index *index; /* NULL while the list is short */
        _Atomic uint32_t users;
    } numbers[STAT_CELLS_MAX];
};

struct stat_table *
stat_table_new(void)
{
    return gs_zalloc(sizeof(struct stat_table)); /* unused pages cost no memory */
}

void
stat_table_free(struct stat_table *t)
{
    if (!t)
        return;
    for (uint32_t i = 0; i < STAT_CELLS_MAX; i++)
        stat_table_clear(t, i);
    stat_table_sweep(t);
    gs_free(t);
}

const struct stat_callee *
stat_callee_new(struct gs_arena *a, const struct stat_callee *texts)
{
    struct stat_callee *c;

    if (texts->version.len + texts->provider.len + texts->workload.len + texts->site.len == 0)
        return NULL;
    c = gs_arena_alloc(a, sizeof(*c));
    c->version = gs_arena_copy(a, texts->version);
    c->provider = gs_arena_copy(a, texts->provider);
    c->workload = gs_arena_copy(a, texts->workload);
    c->site = gs_arena_copy(a, texts->site);
    c->hash = gs_hash(c->provider.ptr, c->provider.len, gs_hash(c->version.ptr, c->version.len, 0));
    c->hash = gs_hash(c->site.ptr, c->site.len, gs_hash(c->workload.ptr, c->workload.len, c->hash));
    c->hash |= 1;
    return c;
}

static struct stat_cell *
new_cell(const struct stat_key *key)
{
    const struct stat_callee to = key->callee ? *key->callee : (struct stat_callee){ 0 };
    struct stat_cell *c = gs_zalloc(sizeof(*c) + to.version.len + to.provider.len +
                                    to.workload.len + to.site.len + 4);
    char *at = (char *)(c + 1);

    c->caller = key->caller;
    c->caller_version = key->caller_version ? key->caller_version : "";
    c->callee_hash = to.hash;
    c->version = copy_behind(&at, to.version).ptr;
    at++;
    c->provider = copy_behind(&at, to.provider).ptr;
    at++;
    c->workload = copy_behind(&at, to.workload).ptr;
    at++;
    c->site = copy_behind(&at, to.site).ptr;
    return c;
}

static void
unlink_cell(struct stat_table *t, struct stat_cell *_Atomic *link, struct stat_cell *c)
{
    *link = c->next;
    c->next_unlinked = t->unlinked;
    while (!atomic_compare_exchange_weak(&t->unlinked, &c->next_unlinked, c))
        continue;
}

static uint32_t
slot_of(const struct cell_index *x, const char *caller, uint64_t callee_hash)
{
    return (uint32_t)((((uintptr_t)caller ^ callee_hash) * UINT64_C(0x9e3779b97f4a7c15)) >> 32) &
           x->mask;
}

static void
index_cell(struct cell_index *x, struct stat_cell *c)
{
    uint32_t at = slot_of(x, c->caller, c->callee_hash);

    while (x->slots[at])
        at = (at + 1) & x->mask;
    x->slots[at] = c;
    x->count++;
    x->end = &c->next;
}

/* Unlinks the expired cells of a list, and indexes it anew if it is long. Returns its last link. */
static struct stat_cell *_Atomic *
renew_list(struct stat_table *t, uint32_t id, uint32_t *count)
{
    struct stat_cell *_Atomic *link = &t->numbers[id].first;
    struct cell_index *x = t->numbers[id].index;
    uint64_t seen = expirations;
    uint32_t slots = 4 * UNINDEXED_MAX;
    struct stat_cell *c;

    if (x && x->expirations == seen && 2 * x->count < x->mask) {
        *count = x->count;
        return x->end;
    }
    for (*count = 0; (c = *link);) {
        if (c->is_expired && !stat_is_in_use(c)) {
            unlink_cell(t, link, c);
            t->labels -= t->numbers[id].first != NULL;
        } else {
            link = &c->next;
            ++*count;
        }
    }
    gs_free(x);
    t->numbers[id].index = NULL;
    if (*count < UNINDEXED_MAX)
        return link;
    while (slots < 4 * *count)
        slots *= 2;
    x = t->numbers[id].index = gs_zalloc(sizeof(*x) + slots * sizeof(*x->slots));
    x->mask = slots - 1;
    x->expirations = seen;
    for (c = t->numbers[id].first; c; c = c->next)
        index_cell(x, c);
    return link;
}

/* Adds a cell for the key. The number of cells is limited. Beyond the limit, new callers are
 * counted together under the name "other". They still get one cell for each callee (the version or
 * provider that was called), so that versions can be compared. Beyond twice the limit, new callees
 * share one cell too. */
static struct stat_cell *
add_cell(struct stat_table *t, uint32_t id, const struct stat_key *key)
{
    static const char overflow[] = STAT_OTHER;
    uint32_t count, share = key->caller == overflow ? 2 : 1;
    struct stat_cell *_Atomic *link = renew_list(t, id, &count);
    bool may_share = count > 0 && (key->caller != overflow || key->callee);
    struct stat_cell *c;

    if (may_share && (t->labels >= share * STAT_LABELS_MAX || count >= share * STAT_CALLERS_MAX))
        return stat_table_get(
            t, id, &(struct stat_key){ overflow, NULL, share == 1 ? key->callee : NULL });
    t->labels += count > 0;
    c = new_cell(key);
    atomic_store_explicit(link, c, memory_order_release);
    if (t->numbers[id].index)
        index_cell(t->numbers[id].index, c);
    return c;
}

static inline bool
has_key(const struct stat_cell *c, const char *caller, uint64_t callee_hash)
{
    return c->caller == caller && c->callee_hash == callee_hash &&
           !atomic_load_explicit(&c->is_expired, memory_order_relaxed);
}

struct stat_cell *
stat_table_get(struct stat_table *t, uint32_t id, const struct stat_key *key)
{
    uint64_t hash = key->callee ? key->callee->hash : 0;
    const struct cell_index *x;
    struct stat_cell *c;

    if (id >= STAT_CELLS_MAX)
        return NULL;
    if ((x = t->numbers[id].index)) {
        for (uint32_t at = slot_of(x, key->caller, hash); (c = x->slots[at]);
             at = (at + 1) & x->mask) {
            if (has_key(c, key->caller, hash))
                return c;
        }
        return add_cell(t, id, key);
    }
    c = atomic_load_explicit(&t->numbers[id].first, memory_order_relaxed);
    for (; c; c = atomic_load_explicit(&c->next, memory_order_relaxed)) {
        if (has_key(c, key->caller, hash))
            return c;
    }
    return add_cell(t, id, key);
}

void
stat_table_use(struct stat_table *t, uint32_t id, int by)
{
    uint32_t users;

    if (id >= STAT_CELLS_MAX)
        return;
    users = atomic_load_explicit(&t->numbers[id].users, memory_order_relaxed) + (uint32_t)by;
    atomic_store_explicit(&t->numbers[id].users, users, memory_order_release);
}

size_t
stat_table_labels(const struct stat_table *t)
{
    return t->labels;
}

bool
stat_table_is_used(const struct stat_table *t, uint32_t id)
{
    if (id >= STAT_CELLS_MAX)
        return false;
    if (t->numbers[id].users > 0)
        return true;
    for (const struct stat_cell *c = t->numbers[id].first; c; c = c->next) {
        if (stat_is_in_use(c))
            return true;
    }
    return false;
}

struct stat_model *
stat_table_model(struct stat_table *t, struct stat_cell *c, const char *name)
{
    struct stat_model *m;
    uint32_t count = 0;

    for (m = c->models; m; m = m->next, count++) {
        if (strcmp(m->name, name) == 0)
            return m;
    }
    if ((count >= STAT_MODELS_MAX || t->labels >= STAT_LABELS_MAX) && strcmp(name, STAT_OTHER) != 0)
        return stat_table_model(t, c, STAT_OTHER);
    t->labels++;
    m = gs_zalloc(sizeof(*m));
    (void)snprintf(m->name, sizeof(m->name), "%s", name);
    m->next = c->models;
    atomic_store(&c->models, m);
    return m;
}

struct stat_part *
stat_table_part(struct stat_table *t, struct stat_cell *c, enum stat_part_kind kind,
                const char *name)
{
    struct stat_part *part;

    for (part = c->parts[kind]; part; part = part->next) {
        if (strcmp(part->name, name) == 0)
            return part;
    }
    if (t->parts[kind] >= STAT_PARTS_MAX && strcmp(name, STAT_OTHER) != 0)
        return stat_table_part(t, c, kind, STAT_OTHER);
    t->parts[kind]++;
    part = gs_zalloc(sizeof(*part) + strlen(name) + 1);
    memcpy(part->name, name, strlen(name));
    part->next = c->parts[kind];
    atomic_store(&c->parts[kind], part);
    return part;
}

bool
stat_is_label(struct gs_slice s)
{
    return !GS_ANY(i, s.len,
                   s.ptr[i] <= ' ' || s.ptr[i] > '~' || s.ptr[i] == '"' || s.ptr[i] == '\\');
}

static struct stat_cell *
skip_expired(struct stat_cell *c)
{
    while (c && c->is_expired)
        c = c->next;
    return c;
}

struct stat_cell *
stat_table_peek(const struct stat_table *t, uint32_t id)
{
    return id < STAT_CELLS_MAX ? skip_expired(t->numbers[id].first) : NULL;
}

struct stat_cell *
stat_cell_next(const struct stat_cell *c)
{
    return skip_expired(c->next);
}

void
stat_expire(struct stat_cell *c)
{
    c->is_expired = true;
    expirations++;
}

bool
stat_same_key(const struct stat_cell *a, const struct stat_cell *b)
{
    return a->callee_hash == b->callee_hash && strcmp(a->caller, b->caller) == 0 &&
           strcmp(a->caller_version, b->caller_version) == 0;
}

static void
free_cell(struct stat_table *t, struct stat_cell *c)
{
    GS_ASSERT(!stat_is_in_use(c));
    for (struct stat_model *m; (m = c->models); t->labels--) {
        c->models = m->next;
        gs_free(m->sampled);
        gs_free(m);
    }
    for (enum stat_part_kind k = 0; k < STAT_PART_KINDS; k++) {
        for (struct stat_part *part; (part = c->parts[k]); t->parts[k]--) {
            c->parts[k] = part->next;
            gs_free(part->sampled);
            gs_free(part);
        }
    }
    gs_free(c->sampled);
    gs_free(c);
}

void
stat_table_sweep(struct stat_table *t)
{
    for (struct stat_cell *c = atomic_exchange(&t->unlinked, NULL), *next; c; c = next) {
        next = c->next_unlinked;
        free_cell(t, c);
    }
}

void
stat_table_clear(struct stat_table *t, uint32_t id)
{
    struct stat_cell *c;

    GS_ASSERT(id < STAT_CELLS_MAX);
    if (!(c = t->numbers[id].first))
        return;
    /* The id may be reused for another service or subset. That is safe, because workers see the
     * following store before they switch to a snapshot that uses the id again. */
    t->numbers[id].first = NULL;
    gs_free(t->numbers[id].index);
    t->numbers[id].index = NULL;
    for (struct stat_cell *next; c; c = next) {
        next = c->next;
        t->labels -= next != NULL;
        free_cell(t, c);
    }
}

static void
count_code(struct stat_cell *c, unsigned status)
{
    for (unsigned i = 0; i < STAT_CODES; i++) {
        uint32_t have = atomic_load_explicit(&c->codes[i].status, memory_order_relaxed);

        /* The last six entries count only classes of status codes, such as 500 for all 5xx. So
         * unusual codes cannot fill the array and leave a 503 uncounted. */
        if (i == STAT_CODES - 6)
            status = status / 100 * 100;
        if (have == 0)
            atomic_store_explicit(&c->codes[i].status, status, memory_order_relaxed);
        else if (have != status)
            continue;
        stat_add(&c->codes[i].count, 1);
        return;
    }
}

static _Atomic uint64_t *
counter_of(struct stat_cell *c, enum request_result result)
{
    _Atomic uint64_t *const counters[] = { [RESULT_CLIENT_ERROR] = &c->client_errors,
                                           [RESULT_CANCELLED] = &c->cancelled,
                                           [RESULT_REFUSED] = &c->refused,
                                           [RESULT_CHALLENGED] = &c->challenged,
                                           [RESULT_FAILURE] = &c->failed };

    return counters[result];
}

enum request_result
stat_cell_response(struct stat_cell *c, unsigned status, enum reason r, uint64_t latency_us,
                   uint64_t total_us)
{
    enum request_result result = result_classify(status, r);

    GS_ASSERT(r < REASON_COUNT);
    stat_add(&c->requests, 1);
    if (result != RESULT_SUCCESS)
        stat_add(counter_of(c, result), 1);
    if (status > 0)
        count_code(c, status);
    if (r != REASON_NONE)
        stat_add(&c->reasons[r], 1);
    /* The mesh refuses a request at once, so a blocked caller would make the service look fast. */
    if (result == RESULT_REFUSED || result == RESULT_CHALLENGED)
        return result;
    /* A request without a response counts with the time that it has waited. Otherwise a service
     * would look the faster, the more of its callers give up. */
    gs_hist_add(&c->latency, status > 0 ? latency_us : total_us);
    gs_hist_add(&c->total, total_us);
    return result;
}

void
stat_cell_outcome(struct stat_cell *c, union stat_outcome o)
{
    _Static_assert(REASON_COUNT <= 256, "a reason has 8 bits in an outcome");
    o.is_set = true;
    for (unsigned i = 0; i < STAT_OUTCOMES; i++) {
        uint32_t have = atomic_load_explicit(&c->outcomes[i], memory_order_relaxed);

        /* All but the last six entries are taken by other outcomes. The last six count only
         * classes, so reduce this outcome to its class: 0 for no status, or 100 to 500. Every
         * failure counts as 500. */
        if (i == STAT_OUTCOMES - 6) {
            bool failed = result_classify(o.status, (enum reason)o.reason) == RESULT_FAILURE;
            unsigned class = failed ? 5 : o.status / 100U;

            o.bits = 0;
            o.status = class * 100 & 1023;
            o.is_set = true;
        }
        if (have == 0)
            atomic_store_explicit(&c->outcomes[i], o.bits, memory_order_relaxed);
        else if (have != o.bits)
            continue;
        stat_add(&c->outcome_counts[i], 1);
        return;
    }
}

static void
sum_code(struct stat_sum *s, uint32_t status, uint64_t count)
{
    for (unsigned i = 0; i < STAT_CODES; i++) {
        if (s->codes[i].status != 0 && s->codes[i].status != status)
            continue;
        s->codes[i].status = status;
        s->codes[i].count += count;
        return;
    }
}

void
stat_sum_add(struct stat_sum *s, const struct stat_cell *c)
{
#define COUNT(member, id, number, shown, metric, help) s->member += c->member;
#include <gossamer/counts.def>
#undef COUNT
    s->plaintext += atomic_load_explicit(&c->plaintext, memory_order_relaxed);
    for (unsigned i = 0; i < RETRY_CAUSES; i++)
        s->retries[i] += atomic_load_explicit(&c->retries[i], memory_order_relaxed);
    for (unsigned i = 0; i < STAT_BYTES; i++)
        s->bytes[i] += atomic_load_explicit(&c->bytes[i], memory_order_relaxed);
    for (unsigned i = 0; i < STAT_TCP_COUNTS; i++)
        s->tcp[i] += atomic_load_explicit(&c->tcp[i], memory_order_relaxed);
    for (unsigned i = 0; i < SCORES; i++)
        s->scores[i] += atomic_load_explicit(&c->scores[i], memory_order_relaxed);
    s->active += atomic_load_explicit(&c->active, memory_order_relaxed);
    for (unsigned i = 0; i < STAT_CODES; i++) {
        uint32_t status = atomic_load_explicit(&c->codes[i].status, memory_order_relaxed);

        if (status != 0)
            sum_code(s, status, atomic_load_explicit(&c->codes[i].count, memory_order_relaxed));
    }
    for (unsigned i = 0; i < REASON_COUNT; i++)
        s->reasons[i] += atomic_load_explicit(&c->reasons[i], memory_order_relaxed);
    gs_hist_sum_add(&s->latency, &c->latency);
    gs_hist_sum_add(&s->total, &c->total);
}

static void
sum_model(struct stat_caller *to, const struct stat_model *m)
{
    size_t at = GS_VEC_LOWER_BOUND(&to->models, s, strcmp(s->name, m->name) < 0);

    if (at == to->models.count || strcmp(to->models.items[at].name, m->name) != 0)
        *GS_VEC_INSERT(&to->models, at) = (struct stat_model_sum){ .name = m->name };
    for (unsigned i = 0; i < TOKENS; i++)
        to->models.items[at].tokens[i] += m->tokens[i];
    for (unsigned i = 0; i < TIMINGS; i++)
        gs_hist_sum_add(&to->models.items[at].times[i], &m->times[i]);
}

static void
sum_outcomes(struct stat_caller *to, const struct stat_cell *c)
{
    for (size_t i = 0; i < STAT_OUTCOMES && c->outcomes[i] != 0; i++) {
        size_t at = 0;

        while (at < to->outcomes.count && to->outcomes.items[at].outcome.bits != c->outcomes[i])
            at++;
        if (at == to->outcomes.count)
            *GS_VEC_PUSH(&to->outcomes) =
                (struct stat_outcome_sum){ { .bits = c->outcomes[i] }, 0 };
        to->outcomes.items[at].count += c->outcome_counts[i];
    }
}

static int
compare_cells(const void *x, const void *y)
{
    const struct stat_cell *a = *(struct stat_cell *const *)x, *b = *(struct stat_cell *const *)y;
    int order = strcmp(a->caller, b->caller);

    order = order != 0 ? order : strcmp(a->caller_version, b->caller_version);
    order = order != 0 ? order : strcmp(a->version, b->version);
    order = order != 0 ? order : strcmp(a->workload, b->workload);
    order = order != 0 ? order : strcmp(a->site, b->site);
    return order != 0 ? order : strcmp(a->provider, b->provider);
}

void
stat_each_key(struct stat_cell *const *first, size_t count,
              void (*each)(void *arg, struct stat_cell *const *cells, size_t count), void *arg)
{
    GS_VEC(struct stat_cell *) all = { 0 };

    for (size_t i = 0; i < count; i++) {
        for (struct stat_cell *c = first[i]; c; c = stat_cell_next(c))
            *GS_VEC_PUSH(&all) = c;
    }
    GS_VEC_SORT(&all, compare_cells);
    for (size_t at = 0, end = 0; at < all.count; at = end) {
        while (end < all.count && stat_same_key(all.items[at], all.items[end]))
            end++;
        each(arg, all.items + at, end - at);
    }
    gs_free(all.items);
}

struct summing {
    stat_caller_cb each;
    void *arg;
};

static void
sum_key(void *summing, struct stat_cell *const *cells, size_t count)
{
    const struct summing *s = summing;
    struct stat_caller sum = { .name = cells[0]->caller,
                               .caller_version = cells[0]->caller_version,
                               .version = cells[0]->version,
                               .provider = cells[0]->provider,
                               .workload = cells[0]->workload,
                               .site = cells[0]->site };

    for (size_t i = 0; i < count; i++) {
        stat_sum_add(&sum.sum, cells[i]);
        sum_outcomes(&sum, cells[i]);
        for (const struct stat_model *m = cells[i]->models; m; m = m->next)
            sum_model(&sum, m);
    }
    s->each(s->arg, &sum);
    gs_free(sum.models.items);
    gs_free(sum.outcomes.items);
}

void
stat_each_caller(struct stat_cell *const *first, size_t count, stat_caller_cb each, void *arg)
{
    stat_each_key(first, count, sum_key, &(struct summing){ each, arg });
}

const char *
retry_cause_text(enum retry_cause c)
{
    static const char *const texts[] = { "connect", "refused",   "reset",
                                         "timeout", "unhealthy", "status" };

    _Static_assert(GS_COUNT(texts) == RETRY_CAUSES, "one text for each cause");
    GS_ASSERT(c < RETRY_CAUSES);
    return texts[c];
}

const char *
stat_direction_text(enum stat_direction d)
{
    static const char *const texts[] = { "outbound", "inbound", "target", "rollout", "seen" };

    GS_ASSERT(d < GS_COUNT(texts));
    return texts[d];
}
