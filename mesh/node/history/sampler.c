/* sampler.c - turns the workers' counters into tallies (sets of counts, see tally.h), and frees
 * unused counters. A worker has a "cell" of counters for each caller and callee, and further
 * counters for each model, tool and route. The counters only grow. So each of those sets keeps an
 * encoded copy of its last sample, and the next sample reports the difference. */
#include "mesh/node/history/sampler.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/proxy.h>
#include <gossamer/limits/services.h>

#include "mesh/node/history/seen_history.h"

#define TALLY_BYTES_MAX (1u << 20)
#define CROWDED_CELLS 16 /* of one service and worker, beyond which idle versions expire */
#define CROWDED_IDLE_MS (600 * UINT64_C(1000))

struct sampled {
    /* A sum of the cell's counters (mark_of()) at the last sample, to detect changes. */
    uint64_t mark;
    uint64_t changed_ms; /* when the mark last changed, or a request was in flight */
    /* The request counts of expired cells with the same callee. They are moved here so that the
     * callee's total does not fall. */
    uint64_t carried;
    /* True once `mark` has been the same in two samples in a row. Only then do later samples skip
     * the cell as unchanged. One sample is not enough, because a worker may have been in the middle
     * of counting a request. */
    bool is_settled;
    size_t len;
    char tally[];
};

struct reading {
    const struct sampler_source *from;
    uint64_t now_ms;
    bool only_changes;
    sample_cb each;
    void *arg;
    struct tally now, before;
    struct gs_buf bytes;
};

/* A cheap sum that shows whether the cell has changed. It misses requests that are in flight. */
static uint64_t
mark_of(const struct stat_cell *c)
{
    uint64_t mark = c->plaintext + c->tcp[STAT_TCP_OPENED] + c->tcp[STAT_TCP_CLOSED] + c->unpins;

#define COUNT(member, id, number, shown, metric, help) mark += c->member;
#include <gossamer/counts.def>
#undef COUNT
    return mark;
}

/* Turns the totals in r->now into their growth since the sample in *slot, and stores the totals
 * there for the next time. */
static struct sampled *
take_change(struct reading *r, void **slot)
{
    struct sampled *s = *slot;
    bool has_before = s && tally_decode(&r->before, gs_slice(s->tally, s->len));

    gs_buf_clear(&r->bytes);
    tally_encode(&r->now, &r->bytes);
    *slot = s = gs_realloc(s, sizeof(*s) + r->bytes.len);
    if (has_before)
        tally_subtract(&r->now, &r->before);
    else
        memset(s, 0, sizeof(*s));
    s->len = r->bytes.len;
    if (s->len > 0)
        memcpy(s->tally, r->bytes.ptr, s->len);
    return s;
}

static struct history_key
key_of(const struct stat_label *l, const struct stat_cell *c)
{
    return (struct history_key){
        .texts = { [HISTORY_NAMESPACE] = l->ns,
                   [HISTORY_SERVICE] = l->service,
                   [HISTORY_SUBSET] = l->subset,
                   [HISTORY_VERSION] = gs_slice_str(c->version),
                   [HISTORY_PROVIDER] = gs_slice_str(c->provider),
                   [HISTORY_CALLER] = gs_slice_str(c->caller),
                   [HISTORY_CALLER_VERSION] = gs_slice_str(c->caller_version),
                   [HISTORY_SITE] = gs_slice_str(c->site) },
        .port = l->port,
        .direction = l->direction,
        .is_weighted = c->is_weighted,
    };
}

static void
read_cell(struct reading *r, const struct stat_label *l, struct stat_cell *c)
{
    struct sampled *s = c->sampled;
    uint64_t active = c->active, mark = mark_of(c);
    uint64_t closed = c->tcp[STAT_TCP_CLOSED], opened = c->tcp[STAT_TCP_OPENED];
    bool is_still = s && s->mark == mark && active == 0 && !stat_is_in_use(c);
    struct sample sample;

    if (r->only_changes && is_still && s->is_settled)
        return;
    sample = (struct sample){ key_of(l, c), &r->now, active, opened > closed ? opened - closed : 0,
                              c->overdue };
    tally_read_cell(&r->now, c);
    if (r->only_changes) {
        s = take_change(r, &c->sampled);
        s->mark = mark;
        s->is_settled = is_still;
        s->changed_ms = is_still ? s->changed_ms : r->now_ms;
    }
    r->each(r->arg, &sample);
    sample.active = sample.open = sample.overdue = 0;
    for (struct stat_model *m = c->models; m; m = m->next) {
        tally_read_model(&r->now, m);
        if (r->only_changes)
            (void)take_change(r, &m->sampled);
        sample.key.texts[HISTORY_MODEL] = gs_slice_str(m->name);
        r->each(r->arg, &sample);
    }
    sample.key.texts[HISTORY_MODEL] = GS_SLICE("");
    for (enum stat_part_kind k = 0; k < STAT_PART_KINDS; k++) {
        struct gs_slice *name = &sample.key.texts[k == STAT_TOOL ? HISTORY_TOOL : HISTORY_ROUTE];

        for (struct stat_part *part = c->parts[k]; part; part = part->next) {
            tally_read_part(&r->now, k, part);
            if (r->only_changes)
                (void)take_change(r, &part->sampled);
            *name = gs_slice_str(part->name);
            r->each(r->arg, &sample);
        }
        *name = GS_SLICE("");
    }
}

static void
read_all(struct reading *r)
{
    const struct stat_table *t;

    gs_buf_init(&r->bytes, TALLY_BYTES_MAX);
    for (uint32_t worker = 0; (t = proxy_stat_table(r->from->proxy, worker)); worker++) {
        for (uint32_t id = 0; id < stat_names_end(r->from->names); id++) {
            struct stat_cell *c = stat_table_peek(t, id);
            const struct stat_label *l = c ? stat_names_at(r->from->names, id) : NULL;

            for (; l && c; c = stat_cell_next(c))
                read_cell(r, l, c);
        }
    }
    gs_buf_fini(&r->bytes);
    gs_free(r->now.items);
    gs_free(r->before.items);
}

void
sampler_totals(const struct sampler_source *from, sample_cb each, void *arg)
{
    read_all(&(struct reading){ .from = from, .each = each, .arg = arg });
}

void
sampler_changes(const struct sampler_source *from, uint64_t now_ms, sample_cb each, void *arg)
{
    read_all(&(struct reading){
        .from = from, .now_ms = now_ms, .only_changes = true, .each = each, .arg = arg });
}

/* ---- requests of all callers ---- */

static uint64_t
requests_of(const struct stat_cell *c)
{
    return c->requests + (c->sampled ? ((const struct sampled *)c->sampled)->carried : 0);
}

void
sampler_requests(const struct proxy *p, uint32_t id, stat_caller_cb each, void *arg)
{
    GS_VEC(struct {
        const struct stat_cell *first;
        uint64_t requests;
    })
    all = { NULL };
    const struct stat_table *t = proxy_stat_inherited(p);

    for (uint32_t worker = 0; t; t = proxy_stat_table(p, worker++)) {
        for (const struct stat_cell *c = stat_table_peek(t, id); c; c = stat_cell_next(c)) {
            size_t at = GS_VEC_LOWER_BOUND(&all, s, s->first->callee_hash < c->callee_hash);

            if (at == all.count || all.items[at].first->callee_hash != c->callee_hash)
                *GS_VEC_INSERT(&all, at) = (typeof(*all.items)){ c, 0 };
            all.items[at].requests += requests_of(c);
        }
    }
    for (size_t i = 0; i < all.count; i++) {
        const struct stat_cell *c = all.items[i].first;

        each(arg, &(struct stat_caller){ .caller_version = "",
                                         .version = c->version,
                                         .provider = c->provider,
                                         .workload = c->workload,
                                         .site = c->site,
                                         .sum.requests = all.items[i].requests });
    }
    gs_free(all.items);
}

/* ---- counts of replaced processes ---- */

static int
compare_callers(const char *both, struct gs_slice name, struct gs_slice version)
{
    return gs_slice_cmp(gs_slice_str(both), name)
               ?: gs_slice_cmp(gs_slice_str(both + name.len + 1), version);
}

/* Returns a lasting copy of the caller's name and version, in one allocation: the name, a NUL, and
 * then the version. Returns NULL if there are too many callers. */
static const char *
caller_of(struct inheritance *names, struct gs_slice name, struct gs_slice version)
{
    size_t at =
        GS_VEC_LOWER_BOUND(&names->callers, known, compare_callers(*known, name, version) < 0);
    char *both;

    if (at < names->callers.count && compare_callers(names->callers.items[at], name, version) == 0)
        return names->callers.items[at];
    if (names->callers.count == STAT_LABELS_MAX)
        return NULL;
    *GS_VEC_INSERT(&names->callers, at) = both = gs_alloc(name.len + version.len + 2);
    (void)snprintf(both, name.len + version.len + 2, "%.*s%c%.*s", GS_SLICE_FMT(name), '\0',
                   GS_SLICE_FMT(version));
    return both;
}

/* The counts that replaced processes have passed on are in the table proxy_stat_inherited(). Finds
 * or adds the cell of counters for `key` in that table. Returns NULL if the counts for this key are
 * not kept there. */
static struct stat_cell *
inherited_cell(const struct sampler_source *from, struct inheritance *names,
               const struct history_key *key)
{
    const struct gs_slice *texts = key->texts;
    const struct stat_label label = { .ns = texts[HISTORY_NAMESPACE],
                                      .service = texts[HISTORY_SERVICE],
                                      .subset = texts[HISTORY_SUBSET],
                                      .port = key->port,
                                      .direction = key->direction };
    const char *caller = caller_of(names, texts[HISTORY_CALLER], texts[HISTORY_CALLER_VERSION]);
    struct stat_table *table = proxy_stat_inherited(from->proxy);
    GS_ARENA_LOCAL(a, 512);

    if (!table || !caller || key->direction >= STAT_ROLLOUT)
        return NULL;
    return stat_table_get(
        table, stat_names_get(from->names, &label),
        &(struct stat_key){
            caller, caller + strlen(caller) + 1,
            stat_callee_new(&a, &(struct stat_callee){ .version = texts[HISTORY_VERSION],
                                                       .provider = texts[HISTORY_PROVIDER],
                                                       .site = texts[HISTORY_SITE] }) });
}

void
sampler_inherit(const struct sampler_source *from, struct inheritance *names,
                const struct history_key *key, const struct tally *t)
{
    struct stat_table *table = proxy_stat_inherited(from->proxy);
    struct stat_cell *c = inherited_cell(from, names, key);
    char model[STAT_MODEL_BYTES];

    (void)snprintf(model, sizeof(model), "%.*s", GS_SLICE_FMT(key->texts[HISTORY_MODEL]));
    if (c)
        tally_write_cell(t, c);
    for (unsigned i = 0; c && i < TOKENS; i++) {
        if (tally_get(t, TALLY_TOKENS + i) > 0)
            stat_add(&stat_table_model(table, c, model)->tokens[i], tally_get(t, TALLY_TOKENS + i));
    }
}

void
sampler_inheritance_fini(struct inheritance *names)
{
    for (size_t i = 0; i < names->callers.count; i++)
        gs_free(names->callers.items[i]);
    gs_free(names->callers.items);
}

/* ---- what replaced processes have in flight ---- */

static void
add_open(void *history, const struct sample *s)
{
    struct tally t = { NULL };

    if (s->active == 0)
        return;
    tally_put(&t, TALLY_REQUESTS, s->active);
    tally_put(&t, TALLY_PLAINTEXT, tally_get(s->tally, TALLY_PLAINTEXT));
    tally_put(&t, TALLY_OPENED, s->open);
    history_add(history, 0, &s->key, &t);
    gs_free(t.items);
}

static void
add_series(void *history, const struct history_key *key, const struct tally *t)
{
    history_add(history, 0, key, t);
}

static void
add_seen(void *history, const struct seen_call *c)
{
    seen_history_write(c, add_series, history);
}

static void
put_open(void *out, const struct history_entry *e)
{
    tally_put_bytes(out, e->key_bytes);
    tally_put_bytes(out, e->tally);
}

void
sampler_write_open(const struct sampler_source *from, struct gs_buf *out)
{
    struct history *h = history_new();

    sampler_totals(from, add_open, h);
    seen_each_open(from->proxy, add_seen, h);
    history_each(h, 0, UINT64_MAX, put_open, out);
    history_free(h);
}

static struct carried
read_open(const struct sampler_source *from, struct inheritance *names, struct gs_slice report)
{
    struct gs_slice key_bytes, tally_bytes;
    struct carried all = { NULL };
    struct tally t = { NULL };
    struct history_key key;

    while (tally_take_bytes(&report, &key_bytes) && tally_take_bytes(&report, &tally_bytes) &&
           history_key_decode(key_bytes, &key) && tally_decode(&t, tally_bytes)) {
        struct carried_cell c = { inherited_cell(from, names, &key),
                                  (uint32_t)tally_get(&t, TALLY_REQUESTS),
                                  (uint32_t)tally_get(&t, TALLY_OPENED) };

        if (key.direction == STAT_SEEN) {
            if (!all.seen)
                all.seen = history_new();
            history_add(all.seen, 0, &key, &t);
        }
        if (!c.cell || c.active == 0)
            continue;
        c.cell->active += c.active;
        c.cell->tcp[STAT_TCP_OPENED] += c.open;
        c.cell->plaintext |= c.open > 0 && tally_get(&t, TALLY_PLAINTEXT) > 0;
        *GS_VEC_PUSH(&all) = c;
    }
    gs_free(t.items);
    return all;
}

/* Several items may share a cell of counters. So the first loop notes the counts of all cells
 * before read_open() or the last loop changes any of them. */
void
sampler_follow_open(const struct sampler_source *from, struct inheritance *names,
                    struct carried *all, struct gs_slice report)
{
    struct carried former = *all;

    for (size_t i = 0; i < former.count; i++)
        former.items[i].opened = former.items[i].cell->tcp[STAT_TCP_OPENED];
    *all = read_open(from, names, report);
    GS_VEC_EACH(const struct carried_cell, c, &former) {
        uint64_t reported = c->cell->tcp[STAT_TCP_OPENED] - c->opened;
        uint64_t still_open = reported < c->open ? reported : c->open;

        c->cell->active -= c->active;
        /* read_open() has counted these connections as opened, but they were already in the former
         * report. Take them off again. */
        c->cell->tcp[STAT_TCP_OPENED] -= still_open;
        c->cell->tcp[STAT_TCP_CLOSED] += c->open - still_open;
    }
    gs_free(former.items);
    history_free(former.seen);
}

void
sampler_carried(const struct sampler_source *from, sample_cb each, void *arg)
{
    const struct stat_table *table = proxy_stat_inherited(from->proxy);
    struct tally t = { NULL };

    for (uint32_t id = 0; table && id < stat_names_end(from->names); id++) {
        const struct stat_cell *c = stat_table_peek(table, id);
        const struct stat_label *l = c ? stat_names_at(from->names, id) : NULL;

        for (; l && c; c = stat_cell_next(c)) {
            uint64_t opened = c->tcp[STAT_TCP_OPENED];

            t.count = 0;
            tally_put(&t, TALLY_RECEIVED, c->tcp[STAT_TCP_RECEIVED]);
            tally_put(&t, TALLY_SENT, c->tcp[STAT_TCP_SENT]);
            tally_put(&t, TALLY_PLAINTEXT, c->plaintext);
            tally_put(&t, TALLY_OPENED, opened);
            tally_put(&t, TALLY_CLOSED, c->tcp[STAT_TCP_CLOSED]);
            tally_put(&t, TALLY_CLOSED_MS, c->tcp[STAT_TCP_CLOSED_MS]);
            if (c->active > 0 || opened > 0)
                each(arg, &(struct sample){ key_of(l, c), &t, c->active,
                                            opened - c->tcp[STAT_TCP_CLOSED] });
        }
    }
    gs_free(t.items);
}

/* ---- freeing ---- */

static bool
on_gone(void *proxy, uint32_t id)
{
    struct stat_table *t;

    if (proxy && stat_table_is_used(proxy_stat_inherited(proxy), id))
        return false;
    for (uint32_t i = 0; (t = proxy_stat_table(proxy, i)); i++) {
        if (stat_table_is_used(t, id))
            return false;
    }
    for (uint32_t i = 0; (t = proxy_stat_table(proxy, i)); i++)
        stat_table_clear(t, id);
    if (proxy)
        stat_table_clear(proxy_stat_inherited(proxy), id);
    return true;
}

static bool
is_idle(const struct stat_cell *c, uint64_t now_ms)
{
    const struct sampled *s = c->sampled;

    return s && s->is_settled && now_ms - s->changed_ms >= CROWDED_IDLE_MS;
}

/* A cell holds one worker's counters for one caller and callee. When a cell expires, this moves its
 * request count to another cell of the same callee, so that the sum of sampler_requests() does not
 * fall. */
static void
carry_over(const struct proxy *p, uint32_t id, const struct stat_cell *expired)
{
    const struct stat_table *t;

    for (uint32_t i = 0; (t = proxy_stat_table(p, i)); i++) {
        for (struct stat_cell *c = stat_table_peek(t, id); c; c = stat_cell_next(c)) {
            if (c->callee_hash != expired->callee_hash || stat_same_key(c, expired) || !c->sampled)
                continue;
            ((struct sampled *)c->sampled)->carried += requests_of(expired);
            return;
        }
    }
    for (struct stat_cell *c = stat_table_peek(proxy_stat_inherited(p), id); c;
         c = stat_cell_next(c)) {
        if (c->callee_hash == expired->callee_hash) {
            stat_add(&c->requests, requests_of(expired));
            return;
        }
    }
}

struct expiring {
    const struct proxy *proxy;
    uint32_t id;
    uint64_t now_ms;
};

/* Each worker has its own cell of counters for a key. They expire only if all of them are idle. If
 * only some expired, their sum would fall, and Prometheus would take that for a restart. */
static void
expire_if_idle(void *expiring, struct stat_cell *const *cells, size_t count)
{
    const struct expiring *e = expiring;

    if ((!cells[0]->version[0] && !cells[0]->caller_version[0]) ||
        !GS_ALL(i, count, is_idle(cells[i], e->now_ms)))
        return;
    for (size_t i = 0; i < count; i++) {
        carry_over(e->proxy, e->id, cells[i]);
        stat_expire(cells[i]);
    }
}

static bool
is_crowded(const struct stat_table *t, uint32_t id)
{
    size_t count = 0;

    for (const struct stat_cell *c = stat_table_peek(t, id); c && count <= CROWDED_CELLS;
         c = stat_cell_next(c))
        count++;
    return count > CROWDED_CELLS || (count > 1 && stat_table_labels(t) > STAT_LABELS_MAX / 2);
}

void
sampler_sweep(const struct sampler_source *from, uint64_t now_ms)
{
    struct stat_table *t;

    stat_names_reap(from->names, now_ms, on_gone, (void *)(uintptr_t)from->proxy);
    for (uint32_t worker = 0; (t = proxy_stat_table(from->proxy, worker)); worker++)
        stat_table_sweep(t);
    for (uint32_t id = 0; id < stat_names_end(from->names); id++) {
        struct stat_cell *first[WORKERS_MAX];
        bool has_crowd = false;
        uint32_t count = 0;

        for (; (t = proxy_stat_table(from->proxy, count)); count++) {
            first[count] = stat_table_peek(t, id);
            has_crowd |= is_crowded(t, id);
        }
        if (has_crowd)
            stat_each_key(first, count, expire_if_idle,
                          &(struct expiring){ from->proxy, id, now_ms });
    }
}
