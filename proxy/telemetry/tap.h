/* tap.h - collects requests for operators who watch them (proxy_tap). Workers take a lock only
 * while a tap is open. */
#pragma once

#include <pthread.h>

#include <gossamer/base/buf.h>
#include <gossamer/proxy.h>

struct access_entry;

/* The open taps of a node. Each collects the requests that match its filter, for one `gossamer tap`
 * command. */
struct taps {
    _Atomic uint64_t until_ms; /* when the last tap expires, on the monotonic clock */
    pthread_mutex_t lock;
    struct tap {
        uint64_t id, until_ms, dropped;
        struct tap_filter filter;
        struct gs_buf json; /* objects with commas between them */
    } items[TAPS_MAX];
};

void taps_init(struct taps *t); /* t: all zero */
void taps_fini(struct taps *t);
bool tap_matches(const struct tap_filter *f, const struct access_entry *e);
void taps_put(struct taps *t, const struct access_entry *e, uint64_t now_ms);

static inline bool
taps_are_open(const struct taps *t, uint64_t now_ms)
{
    return atomic_load_explicit(&t->until_ms, memory_order_relaxed) > now_ms;
}
