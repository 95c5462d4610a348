/* child.c - builds the route and the head of a child request. */
#include "proxy/exchange/child.h"

#include "proxy/agents/agents.h"

static struct exchange_route
route_of(const struct exchange *parent, enum child_kind kind, const struct child_destination *to)
{
    const struct exchange_route *p = &parent->route;

    return (struct exchange_route){
        .service = to->service,
        .subset = to->subset,
        .only = to->only,
        .charge = to->charge,
        .counts_tokens = agents_count_tokens(to->charge),
        .foreign = to->foreign,
        .stat = NO_ID,
        .caller = p->caller,
        .remote_caller = p->remote_caller,
        .remote_version = p->remote_version,
        .source = p->source,
        .from = p->from,
        .is_mirror = p->is_mirror || kind == CHILD_MIRROR,
        .is_inner = p->is_inner || kind == CHILD_INNER,
        .has_node_key = p->has_node_key || (kind == CHILD_INNER && parent->attempt.has_key),
        /* This is not inherited: a part's inner request counts for the service that it reaches. */
        .is_part = kind == CHILD_PART,
        .was_rerouted = kind == CHILD_PART && route_is_rerouted(p),
    };
}

/* The result still refers to the texts of h. */
static struct head
head_of(const struct head *h, enum child_kind kind, struct gs_arena *arena)
{
    struct head copy = *h;

    copy.fields = gs_arena_alloc(arena, (h->count + 1) * sizeof(*h->fields));
    copy.count = 0;
    copy.mcp = NULL;
    copy.hops += kind == CHILD_INNER;
    for (size_t i = 0; i < h->count; i++) {
        if (h->fields[i].id != FIELD_HOPS) /* the child adds its own count of hops */
            copy.fields[copy.count++] = h->fields[i];
    }
    if (kind == CHILD_MIRROR)
        copy.fields[copy.count++] =
            (struct field){ GS_SLICE("x-gossamer-mirror"), GS_SLICE("true") };
    return copy;
}

struct side *
child_begin(const struct exchange *parent, enum child_kind kind, const struct child_destination *to,
            const struct head *h, struct side *response)
{
    struct exchange_route route = route_of(parent, kind, to);
    struct worker *w = parent->worker;
    GS_ARENA_LOCAL(arena, 1024);
    struct head copy;
    struct route_query q = { .root = w->root,
                             .head = &copy,
                             .from = route.from,
                             .host = to->host,
                             .port = to->port,
                             .is_ready = true,
                             .is_remote = source_is_foreign(&route.source),
                             .is_forwarded = true };

    GS_ASSERT(parent->root);
    copy = head_of(h, kind, &arena);
    return w->exchanges.begin(w, response, &copy, kind == CHILD_INNER ? &q : NULL, &route);
}
