/* relayed.c - keeps the token usages of the last model responses in a ring buffer that all workers
 * share, and reads and writes the header or trailer gossamer-counted (see relayed.h). The ring
 * buffer has no lock. If a worker reads an item that is half written, at worst the tokens of one
 * response are counted twice. */
#include "proxy/agents/models/relayed.h"

#include <stdio.h>

#define FIELD_NAME "gossamer-counted"

static uint32_t
hash_name(struct gs_slice ns, struct gs_slice name)
{
    return ns.len > 0 && name.len > 0
               ? (uint32_t)gs_hash(name.ptr, name.len, gs_hash(ns.ptr, ns.len, 0))
               : 0;
}

void
relayed_put(struct relayed *r, uint32_t service, const char *caller, uint64_t started_ns,
            struct relayed_usage usage)
{
    struct gs_slice name = gs_slice_str(caller), ns = GS_SLICE_NONE;
    uint32_t at = atomic_fetch_add(&r->next, 1) % RELAYED_KEPT;

    (void)gs_slice_cut(&name, '/', &ns);
    atomic_store_explicit(&r->items[at].service, service, memory_order_relaxed);
    atomic_store_explicit(&r->items[at].caller, hash_name(ns, name), memory_order_relaxed);
    atomic_store_explicit(&r->items[at].counts, usage.counts, memory_order_relaxed);
    atomic_store_explicit(&r->items[at].with_id, usage.with_id, memory_order_relaxed);
    atomic_store_explicit(&r->items[at].started_ns, started_ns, memory_order_release);
    if (!relayed_is_possible(r, started_ns))
        atomic_store_explicit(&r->newest_ns, started_ns, memory_order_release);
}

struct relayed_list
relayed_since(struct relayed *r, const struct service *service, uint64_t started_ns)
{
    uint32_t name = service ? hash_name(service->ns, service->name) : 0;
    struct relayed_list l = { 0 };

    for (size_t i = 0; service && i < RELAYED_KEPT; i++) {
        uint32_t usage = r->items[i].caller == name ? r->items[i].counts : r->items[i].with_id;

        if (usage != 0 && r->items[i].service != service->id && r->items[i].started_ns > started_ns)
            l.usages[l.count++] = usage;
    }
    return l;
}

struct field
relayed_write(const struct relayed_list *l, struct gs_arena *arena)
{
    char *text = gs_arena_bytes(arena, l->count * sizeof("4294967295") + 1), *at = text;

    GS_ASSERT(l->count <= RELAYED_KEPT);
    for (uint32_t i = 0; i < l->count; i++)
        at += snprintf(at, sizeof(",4294967295"), "%s%u", i > 0 ? "," : "", l->usages[i]);
    return (struct field){ .name = GS_SLICE(FIELD_NAME),
                           .value = gs_slice(text, (size_t)(at - text)) };
}

bool
relayed_read(const struct head *h, struct relayed_list *out)
{
    const struct field *f = head_find(h, GS_SLICE(FIELD_NAME));
    struct gs_slice rest = f ? f->value : GS_SLICE_NONE, item;
    uint64_t n;

    out->count = 0;
    while (out->count < RELAYED_KEPT && gs_slice_cut(&rest, ',', &item) &&
           gs_slice_to_u64(item, &n))
        out->usages[out->count++] = (uint32_t)n;
    return f != NULL;
}

bool
relayed_has(const struct relayed_list *l, struct relayed_usage usage)
{
    for (size_t i = 0; i < l->count; i++) {
        if (l->usages[i] == usage.counts || (usage.with_id != 0 && l->usages[i] == usage.with_id))
            return true;
    }
    return false;
}
