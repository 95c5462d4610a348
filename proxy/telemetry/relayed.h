/* relayed.h - detects that a service passes on the response of a model that it has called.
 *
 *     client ─▶ agent ─▶ model        both responses have the same usage, but only one is paid for
 *
 * A node remembers the last usages that it has counted. A response is relayed if the node of its
 * instance has counted the same usage, for another service, in a request that began later. Another
 * node lists these usages in the field gossamer-counted: a trailer, or a header if the response has
 * a length. */
#pragma once

#include <stdatomic.h>

#include <gossamer/head.h>

#define RELAYED_KEPT 32 /* a relayed response ends just after the original, so few are needed */

struct relayed { /* of a node; any thread; initially all zero */
    _Atomic uint64_t newest_ns;
    _Atomic uint32_t next;
    struct {
        _Atomic uint64_t started_ns;
        _Atomic uint32_t service, usage;
    } items[RELAYED_KEPT];
};

struct relayed_list { /* hashes of usages */
    uint32_t count;
    uint32_t usages[RELAYED_KEPT];
};

void relayed_put(struct relayed *r, uint32_t service, uint64_t started_ns, uint32_t usage);
/* The usages of requests to other services that began after started_ns. */
struct relayed_list relayed_since(struct relayed *r, uint32_t service, uint64_t started_ns);
struct field relayed_write(const struct relayed_list *l, struct gs_arena *arena);
bool relayed_read(const struct head *h, struct relayed_list *out); /* false: it has no such field */
bool relayed_has(const struct relayed_list *l, uint32_t usage);

/* False: relayed_since() would be empty. */
static inline bool
relayed_is_possible(struct relayed *r, uint64_t started_ns)
{
    return atomic_load_explicit(&r->newest_ns, memory_order_relaxed) > started_ns;
}
