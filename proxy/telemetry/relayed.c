/* relayed.c - see relayed.h. There is no lock: a torn item at worst counts one response twice. */
#include "proxy/telemetry/relayed.h"

#include <stdio.h>

#define FIELD_NAME "gossamer-counted"

void
relayed_put(struct relayed *r, uint32_t service, uint64_t started_ns, uint32_t usage)
{
    uint32_t at = atomic_fetch_add(&r->next, 1) % RELAYED_KEPT;

    atomic_store_explicit(&r->items[at].service, service, memory_order_relaxed);
    atomic_store_explicit(&r->items[at].usage, usage, memory_order_relaxed);
    atomic_store_explicit(&r->items[at].started_ns, started_ns, memory_order_release);
    if (!relayed_is_possible(r, started_ns))
        atomic_store_explicit(&r->newest_ns, started_ns, memory_order_release);
}

struct relayed_list
relayed_since(struct relayed *r, uint32_t service, uint64_t started_ns)
{
    struct relayed_list l = { 0 };

    for (size_t i = 0; i < RELAYED_KEPT; i++) {
        if (r->items[i].service != service && r->items[i].started_ns > started_ns)
            l.usages[l.count++] = r->items[i].usage;
    }
    return l;
}

struct field
relayed_write(const struct relayed_list *l, struct gs_arena *arena)
{
    char *text = gs_arena_bytes(arena, l->count * sizeof("4294967295") + 1), *at = text;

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
relayed_has(const struct relayed_list *l, uint32_t usage)
{
    for (uint32_t i = 0; i < l->count; i++) {
        if (l->usages[i] == usage)
            return true;
    }
    return false;
}
