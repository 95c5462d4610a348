/* relayed.h - detects that a service passes on the response of a model that it has called, so that
 * the tokens are not counted twice.
 *
 *     client ─▶ agent ─▶ model        both responses have the same usage, but only one is paid for
 *
 * Each node remembers the token usages of the last responses that it has counted. The agent's
 * response is *relayed* if the agent's node has counted the same usage in a request to another
 * service, and that request began after the client's. Equal token counts may be chance. So that
 * other request must also have come from the agent, or both responses must have the same id.
 *
 * If the client is on another node, the agent's node sends that node the hashes of the usages that
 * the agent may have passed on. They are in the field gossamer-counted, which is a trailer, or a
 * header if the response has a length:
 *
 *     client's node ◀── gossamer-counted: HASH,HASH ── agent's node ◀── usage ── model */
#pragma once

#include <stdatomic.h>

#include <gossamer/head.h>
#include <gossamer/snapshot.h>

/* How many usages are remembered. Few are needed, because a service that passes on a model's
 * response ends its own response just afterwards. */
#define RELAYED_KEPT 32

/* Each node has one of these, which any thread may use. It starts as all zero. */
struct relayed {
    _Atomic uint64_t newest_ns;
    _Atomic uint32_t next;
    struct {
        _Atomic uint64_t started_ns;
        _Atomic uint32_t service, caller, counts, with_id;
    } items[RELAYED_KEPT];
};

struct relayed_usage { /* Two hashes that identify the token usage of one response. */
    uint32_t counts;
    uint32_t with_id; /* a hash of the counts and the response's id; 0 if there is no id */
};

struct relayed_list { /* hashes of usages */
    uint32_t count;
    uint32_t usages[RELAYED_KEPT];
};

void relayed_put(struct relayed *r, uint32_t service, const char *caller, uint64_t started_ns,
                 struct relayed_usage usage);
/* Returns the token usages of model calls that `service` may have passed on in its response to a
 * request that began at started_ns. If `service` is NULL, the list is empty. */
struct relayed_list relayed_since(struct relayed *r, const struct service *service,
                                  uint64_t started_ns);
struct field relayed_write(const struct relayed_list *l, struct gs_arena *arena);
bool relayed_read(const struct head *h, struct relayed_list *out); /* false: it has no such field */
bool relayed_has(const struct relayed_list *l, struct relayed_usage usage);

/* A quick test. If it returns false, relayed_since() would return an empty list. */
static inline bool
relayed_is_possible(struct relayed *r, uint64_t started_ns)
{
    return atomic_load_explicit(&r->newest_ns, memory_order_relaxed) > started_ns;
}
