/* dial_cache.h - caches what a worker needs for a dial and is slow to get: the addresses of names,
 * and TLS contexts from files. An entry is refreshed when it is used after it has expired. If the
 * refresh fails, the last value stays in use. */
#pragma once

#include <gossamer/base/resolve.h>
#include <gossamer/base/work.h>

#include "proxy/state/local.h"

struct cache_entry {
    /* In the cache's list of entries, which has the least recently used first. */
    struct gs_list link;
    struct dial_cache *cache;
    const struct cache_kind *kind;
    struct gs_slice key;
    struct gs_list waiters; /* struct gs_defer; they run after the refresh */
    uint64_t expires_ms;
    uint32_t refs;
    bool refreshing;
    bool outdated; /* it has a value, but its refresh has failed or is slow */
};

struct cached_name {
    struct cache_entry entry;
    struct gs_resolve lookup;
    struct gs_addr addrs[RESOLVED_MAX]; /* with port 0 */
    uint32_t count;
    struct gs_addr working; /* the last one that accepted a connection */
    uint64_t resolved_ms;   /* when the last lookup ended */
};

struct cached_tls {
    struct cache_entry entry;
    struct tls_context *context; /* NULL if the files are unusable; `why` has the reason */
    /* During a refresh, only the thread pool may use the members from here on. */
    struct gs_work work;
    char *paths[TLS_FILES];
    uint64_t content_hash;
    struct tls_context *fresh;
    struct gs_why why;
};

struct dial_cache *dial_cache_new(struct worker *w);
/* Call this when no entry is in use. Returns false if a refresh is still running, which calls
 * worker_part_closed() when it ends. */
bool dial_cache_close(struct dial_cache *c);
void dial_cache_free(struct dial_cache *c);

/* Both return a new reference. */
struct cached_name *dial_cache_name(struct dial_cache *c, const char *host);
struct cached_tls *dial_cache_tls(struct dial_cache *c, const struct tls_policy *p);
void dial_cache_unref(struct cache_entry *e);
/* True: the entry is not ready, and `waiter` will run when it is, unless it is cancelled. */
bool dial_cache_wait(struct cache_entry *e, struct gs_defer *waiter);
/* Call this when a connection to the name has failed. Its next use then looks it up again, whatever
 * its TTL, but at most once in RESOLVE_TTL_MIN_MS. */
void dial_cache_expire(struct cached_name *n);
/* Returns true if `addr` is no longer among the name's cached addresses. It ignores the port, and
 * does not wait for a refresh. */
bool dial_cache_has_moved(struct cached_name *n, struct gs_addr addr);
/* Returns the entry for a name in the table that all workers share. That entry may currently hold
 * another name. Once the workers run, the caller must hold names_lock. */
struct shared_name *dial_cache_shared(struct proxy *p, uint64_t hash);
