/* event_copy.c - copies an event into one allocation: first the array of members, because of its
 * alignment, then all strings. */
#include "gossip/loop/event_copy.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/crypto.h>

static size_t
bytes_needed(const struct gossip_event *e)
{
    size_t bytes = e->key.len + e->node.name.len + e->node.meta.len + e->node.grant.len +
                   (e->node.public_key ? CRYPTO_PUBLIC_BYTES : 0) +
                   e->transaction.count * sizeof(struct gossip_member);

    for (size_t i = 0; i < e->transaction.count; i++)
        bytes += e->transaction.members[i].key.len;
    return bytes;
}

static void
move_text(struct gs_slice *s, char **at)
{
    gs_slice_copy(*at, *s);
    s->ptr = *at;
    *at += s->len;
}

struct event_copy *
event_copy_new(const struct gossip_event *e)
{
    size_t bytes = bytes_needed(e);
    struct event_copy *c = gs_alloc(sizeof(*c) + bytes);
    char *at = c->bytes;

    static_assert(offsetof(struct event_copy, bytes) % _Alignof(struct gossip_member) == 0,
                  "members are stored first and must be aligned");
    c->e = *e;
    if (e->transaction.count > 0) {
        struct gossip_member *members = (struct gossip_member *)(void *)at;

        memcpy(members, e->transaction.members, e->transaction.count * sizeof(*members));
        at += e->transaction.count * sizeof(*members);
        for (size_t i = 0; i < e->transaction.count; i++)
            move_text(&members[i].key, &at);
        c->e.transaction.members = members;
    }
    move_text(&c->e.key, &at);
    move_text(&c->e.node.name, &at);
    move_text(&c->e.node.meta, &at);
    move_text(&c->e.node.grant, &at);
    /* The text of the terms is the end of the grant, which was just copied. */
    c->e.node.terms = terms_moved(&e->node.terms, at - e->node.terms.text.len);
    if (e->node.public_key) {
        c->e.node.public_key = memcpy(at, e->node.public_key, CRYPTO_PUBLIC_BYTES);
        at += CRYPTO_PUBLIC_BYTES;
    }
    GS_ASSERT(at == c->bytes + bytes);
    if (e->type == GOSSIP_EVENT_RECORD)
        gossip_record_keep(&e->record);
    else
        c->e.record = (struct gossip_record){ 0 }; /* not set for other event types */
    return c;
}

void
event_copy_free(struct event_copy *c)
{
    if (!c)
        return;
    if (c->e.type == GOSSIP_EVENT_RECORD)
        gossip_record_drop(&c->e.record);
    gs_free(c);
}
