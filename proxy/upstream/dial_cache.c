/* dial_cache.c - caches and refreshes a worker's resolved names and TLS contexts. */
#include "proxy/upstream/dial_cache.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/base/map.h>
#include <gossamer/corporate.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/io.h>

struct cache_kind {
    /* The size of the struct for this kind of entry, which begins with struct cache_entry. */
    size_t bytes;
    void (*refresh)(struct cache_entry *e);
    void (*fini)(struct cache_entry *e);
};

struct dial_cache {
    struct worker *worker;
    struct gs_map by_key;
    struct gs_list entries;
};

/* ---- entries ---- */

/* Frees unused entries while there are more than `keep`. */
static void
evict(struct dial_cache *c, size_t keep)
{
    GS_LIST_EACH_ENTRY_SAFE(struct cache_entry, e, &c->entries, link) {
        if (c->by_key.count <= keep)
            return;
        if (e->refs > 0)
            continue;
        GS_ASSERT(gs_list_empty(&e->waiters));
        e->kind->fini(e);
        gs_list_remove(&e->link);
        (void)gs_map_remove(&c->by_key, e->key);
        gs_free(e);
    }
}

static void *
get_entry(struct dial_cache *c, const struct cache_kind *kind, struct gs_slice key)
{
    struct cache_entry *e = gs_map_find(&c->by_key, key);

    if (!e) {
        evict(c, DIAL_CACHE_MAX - 1);
        e = gs_zalloc(kind->bytes + key.len);
        e->key = gs_slice(memcpy((char *)e + kind->bytes, key.ptr, key.len), key.len);
        e->cache = c;
        e->kind = kind;
        gs_list_init(&e->link);
        gs_list_init(&e->waiters);
        (void)gs_map_put(&c->by_key, e->key, e);
    }
    GS_ASSERT(e->kind == kind);
    gs_list_remove(&e->link);
    gs_list_push_back(&c->entries, &e->link);
    e->refs++;
    return e;
}

void
dial_cache_unref(struct cache_entry *e)
{
    GS_ASSERT(e->refs > 0);
    e->refs--;
}

static void
refresh_if_due(struct cache_entry *e)
{
    if (e->refreshing || e->cache->worker->loop->now_ms < e->expires_ms)
        return;
    e->refreshing = true;
    e->kind->refresh(e);
}

static void
refreshed(struct cache_entry *e, uint64_t valid_ms)
{
    struct gs_loop *loop = e->cache->worker->loop;
    struct gs_list *n;

    e->refreshing = false;
    e->expires_ms = loop->now_ms + valid_ms;
    while ((n = gs_list_pop_front(&e->waiters)))
        gs_loop_defer(loop, GS_LIST_ENTRY(n, struct gs_defer, link));
}

bool
dial_cache_wait(struct cache_entry *e, struct gs_defer *waiter)
{
    refresh_if_due(e);
    if (!e->refreshing || e->outdated)
        return false;
    gs_list_push_back(&e->waiters, &waiter->link);
    return true;
}

/* ---- names ---- */

#define SHARED_PLACES 8 /* a name may be in any of this many consecutive entries */

struct shared_name *
dial_cache_shared(struct proxy *p, uint64_t hash)
{
    if (!p->names)
        p->names = gs_calloc(SHARED_NAMES, sizeof(*p->names));
    for (size_t i = 0; i < SHARED_PLACES; i++) {
        struct shared_name *s = &p->names[(hash % SHARED_NAMES + i) % SHARED_NAMES];

        if (s->hash == hash || s->hash == 0)
            return s;
    }
    return &p->names[hash % SHARED_NAMES];
}

/* Saves a lookup's result for the other workers, or loads their result. Without that, a worker that
 * has not used the name yet could not connect while the name server is down. */
static void
share_name(struct cached_name *n, bool saves)
{
    struct proxy *p = n->entry.cache->worker->proxy;
    uint64_t hash = gs_hash(n->entry.key.ptr, n->entry.key.len, p->names_seed);
    struct shared_name *s;

    pthread_mutex_lock(&p->names_lock);
    s = dial_cache_shared(p, hash);
    if (saves && (n->count > 0 || s->hash == hash)) {
        s->hash = hash;
        s->count = n->count < GS_COUNT(s->addrs) ? n->count : GS_COUNT(s->addrs);
        memcpy(s->addrs, n->addrs, sizeof(s->addrs));
    } else if (!saves && s->hash == hash) {
        n->count = s->count;
        memcpy(n->addrs, s->addrs, sizeof(s->addrs));
    }
    pthread_mutex_unlock(&p->names_lock);
}

static void
on_resolved(struct gs_resolve *r)
{
    struct cached_name *n = GS_CONTAINER(r, struct cached_name, lookup);

    n->entry.outdated = r->result == GS_RESOLVE_FAILED && n->count > 0;
    if (n->entry.outdated) {
        LOG_WARN("dns.failed",
                 "host=%s why=\"no name server responds; the last addresses stay in use\"",
                 r->host);
    } else {
        memcpy(n->addrs, r->addrs, sizeof(n->addrs));
        n->count = r->count;
        if (r->result != GS_RESOLVE_FAILED)
            share_name(n, true);
    }
    if (GS_ANY(i, n->count, corporate_is_internal(&n->addrs[i])))
        r->ttl_ms = GS_MIN(r->ttl_ms, RESOLVE_CONTAINER_MS);
    n->resolved_ms = n->entry.cache->worker->loop->now_ms;
    refreshed(&n->entry, r->ttl_ms);
}

void
dial_cache_expire(struct cached_name *n)
{
    n->entry.expires_ms = GS_MIN(n->entry.expires_ms, n->resolved_ms + RESOLVE_TTL_MIN_MS);
}

static void
refresh_name(struct cache_entry *e)
{
    struct cached_name *n = GS_CONTAINER(e, struct cached_name, entry);
    struct gs_resolve *r = &n->lookup;

    if (n->count == 0)
        share_name(n, false);
    /* While the DNS fails, connections do not wait for it. But if the name has not been used for a
     * while, the DNS has probably recovered, and the addresses may have changed. */
    if (n->count > 0 && e->cache->worker->loop->now_ms > e->expires_ms + RESOLVE_RETRY_MS)
        e->outdated = false;
    r->known = n->addrs;
    r->known_count = n->count;
    (void)snprintf(r->host, sizeof(r->host), "%.*s", GS_SLICE_FMT(e->key));
    r->done = on_resolved;
    gs_resolve_start(e->cache->worker->loop, r);
}

static void
fini_name(struct cache_entry *e)
{
    gs_resolve_cancel(&GS_CONTAINER(e, struct cached_name, entry)->lookup);
}

struct cached_name *
dial_cache_name(struct dial_cache *c, const char *host)
{
    static const struct cache_kind kind = { sizeof(struct cached_name), refresh_name, fini_name };

    return get_entry(c, &kind, gs_slice_str(host));
}

bool
dial_cache_has_moved(struct cached_name *n, struct gs_addr addr)
{
    addr.port = 0;
    refresh_if_due(&n->entry);
    return !GS_ANY(i, n->count, gs_addr_eq(&n->addrs[i], &addr));
}

/* ---- TLS contexts ---- */

static void
read_files(struct gs_work *w)
{
    struct cached_tls *t = GS_CONTAINER(w, struct cached_tls, work);
    struct gs_buf files[TLS_FILES];
    struct gs_slice pem[TLS_FILES] = { { NULL, 0 } };
    enum tls_file wrong = TLS_FILES;
    uint64_t hash = 1;
    struct gs_why why;

    for (enum tls_file i = 0; i < TLS_FILES; i++) {
        gs_buf_init(&files[i], PEM_FILE_BYTES_MAX);
        if (!t->paths[i] || wrong != TLS_FILES)
            continue;
        if (gs_file_read(t->paths[i], GS_FILE_REGULAR, &files[i], &why) != GS_E_OK)
            wrong = i;
        pem[i] = files[i].len > 0 ? gs_buf_slice(&files[i]) : GS_SLICE("");
        hash = gs_hash(pem[i].ptr, pem[i].len, hash);
    }
    if (wrong == TLS_FILES && hash != t->content_hash &&
        tls_context_new(pem, &t->fresh, &wrong, &why) == GS_E_OK)
        t->content_hash = hash;
    t->why.text[0] = '\0';
    if (wrong != TLS_FILES)
        (void)gs_refuse(&t->why, GS_E_INVALID, "cannot use %s: %s", t->paths[wrong], why.text);
    for (enum tls_file i = 0; i < TLS_FILES; i++) {
        if (files[i].len > 0)
            explicit_bzero(files[i].ptr, files[i].len);
        gs_buf_fini(&files[i]);
    }
}

static void
on_files_read(struct gs_work *w)
{
    struct cached_tls *t = GS_CONTAINER(w, struct cached_tls, work);

    if (t->fresh) {
        tls_context_free(t->context);
        t->context = t->fresh;
        t->fresh = NULL;
    }
    if (t->why.text[0])
        LOG_WARN("tls.files_unusable", "why=\"%s\"", t->why.text);
    refreshed(&t->entry, PEM_FILE_CHECK_MS);
    dial_cache_unref(&t->entry);
    worker_part_closed(t->entry.cache->worker);
}

static void
refresh_tls(struct cache_entry *e)
{
    struct cached_tls *t = GS_CONTAINER(e, struct cached_tls, entry);

    e->refs++; /* keep the entry alive, because work on the thread pool cannot be cancelled */
    t->work = (struct gs_work){ .run = read_files, .done = on_files_read };
    gs_work_start(e->cache->worker->loop, &t->work);
}

static void
fini_tls(struct cache_entry *e)
{
    struct cached_tls *t = GS_CONTAINER(e, struct cached_tls, entry);

    tls_context_free(t->context);
    for (enum tls_file i = 0; i < TLS_FILES; i++)
        gs_free(t->paths[i]);
}

/* The key is the paths, each followed by a NUL, so it cannot equal the key of a host name. */
struct cached_tls *
dial_cache_tls(struct dial_cache *c, const struct tls_policy *p)
{
    static const struct cache_kind kind = { sizeof(struct cached_tls), refresh_tls, fini_tls };
    struct cached_tls *t;
    GS_BUF_LOCAL(key, OBJECT_BYTES_MAX);

    for (enum tls_file i = 0; i < TLS_FILES; i++) {
        (void)gs_buf_put_slice(&key, p->files[i]);
        (void)gs_buf_put(&key, "", 1);
    }
    GS_ASSERT(!key.failed);
    t = get_entry(c, &kind, gs_buf_slice(&key));
    for (enum tls_file i = 0; i < TLS_FILES; i++) {
        if (p->files[i].len > 0 && !t->paths[i])
            t->paths[i] = gs_slice_dup(p->files[i]);
    }
    return t;
}

/* ---- the cache ---- */

struct dial_cache *
dial_cache_new(struct worker *w)
{
    struct dial_cache *c = gs_zalloc(sizeof(*c));

    c->worker = w;
    gs_map_init(&c->by_key, w->opts->seed);
    gs_list_init(&c->entries);
    return c;
}

bool
dial_cache_close(struct dial_cache *c)
{
    evict(c, 0);
    return gs_list_empty(&c->entries);
}

void
dial_cache_free(struct dial_cache *c)
{
    GS_ASSERT(gs_list_empty(&c->entries));
    gs_map_fini(&c->by_key);
    gs_free(c);
}
