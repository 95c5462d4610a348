/* notice.c - keeps notices in a ring of GOSSIP_NOTICES_MAX entries. When the ring is full, new
 * notices are dropped and counted, because the first ones show the cause of a problem. Reports have
 * one slot for each type, and are delivered once the ring is empty. */
#include "gossip/notice.h"

#include <gossamer/base/alloc.h>

void
notices_fini(struct notices *n)
{
    for (size_t i = 0; i < n->count; i++)
        gs_free(n->ring[(n->first + i) % GOSSIP_NOTICES_MAX].key);
    gs_free(n->out.key);
    *n = (struct notices){ 0 };
}

void
notices_put(struct notices *n, enum gossip_event_type type, struct gs_slice key,
            const struct gs_version *version, const struct gs_id *sender, uint64_t ahead_ms)
{
    struct notice *at;

    GS_ASSERT(type != GOSSIP_EVENT_RECORD);
    GS_ASSERT(type != GOSSIP_EVENT_TRANSACTION);
    GS_ASSERT(type != GOSSIP_EVENT_NODE);
    GS_ASSERT(type != GOSSIP_EVENT_FORGOTTEN);
    GS_ASSERT(n->count <= GOSSIP_NOTICES_MAX);
    if (n->count == GOSSIP_NOTICES_MAX) {
        n->dropped++;
        return;
    }
    at = &n->ring[(n->first + n->count++) % GOSSIP_NOTICES_MAX];
    *at = (struct notice){
        .type = type,
        .key = gs_slice_dup(key),
        .key_len = key.len,
        .version = *version,
        .ahead_ms = ahead_ms,
    };
    if (sender)
        at->sender = *sender;
}

void
notices_deny(struct notices *n, enum gossip_denial denial, struct gs_slice key,
             const struct gs_id *sender)
{
    size_t at = n->count;

    notices_put(n, GOSSIP_EVENT_DENIED, key, &(struct gs_version){ 0 }, sender, 0);
    if (n->count > at)
        n->ring[(n->first + at) % GOSSIP_NOTICES_MAX].denial = denial;
}

void
notices_report(struct notices *n, enum gossip_event_type type, const struct report *r)
{
    unsigned at = type - GOSSIP_EVENT_MESH;

    GS_ASSERT(at < GS_COUNT(n->reports));
    n->reports[at] = *r;
    n->reports_due |= 1u << at;
}

static bool
next_report(struct notices *n, struct gossip_event *out)
{
    for (unsigned at = 0; n->reports_due != 0; at++) {
        const struct report *r = &n->reports[at];

        if (!(n->reports_due >> at & 1))
            continue;
        n->reports_due &= ~(1u << at);
        *out = (struct gossip_event){ .type = GOSSIP_EVENT_MESH + at,
                                      .sender = r->id,
                                      .address = r->address,
                                      .clone = r->clone,
                                      .mesh = r->mesh };
        return true;
    }
    return false;
}

bool
notices_next(struct notices *n, struct gossip_event *out)
{
    if (n->count == 0)
        return next_report(n, out);
    gs_free(n->out.key);
    n->out = n->ring[n->first];
    n->first = (n->first + 1) % GOSSIP_NOTICES_MAX;
    n->count--;
    *out = (struct gossip_event){
        .type = n->out.type,
        .key = gs_slice(n->out.key, n->out.key_len),
        .version = n->out.version,
        .sender = n->out.sender,
        .ahead_ms = n->out.ahead_ms,
        .denial = n->out.denial,
    };
    return true;
}
