/* outbox.c - builds packets and queues actions. Packets are encrypted when they are queued, and the
 * queue owns their bytes. */
#include "gossip/wire/outbox.h"

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>

#include "gossip/core.h"

/* Reserved in every packet for the fields that are not lists: tokens, probe, flags, roots. */
#define PACKET_FIXED_BYTES 112
#define PACKET_BODY_MAX (PACKET_BYTES_MAX - PACKET_OVERHEAD)
#define PACKET_LIST_BYTES (PACKET_BODY_MAX - PACKET_FIXED_BYTES)
#define LIST_HEAD_BYTES 4   /* field number, type and length of a list */
#define RECORD_HEAD_BYTES 3 /* type and length of one record */

/* ---- the queue ---- */

void
outbox_init(struct outbox *o)
{
    gs_list_init(&o->items);
}

static void
item_free(struct outbox_item *item)
{
    if (item)
        gs_free(item->bytes);
    gs_free(item);
}

void
outbox_fini(struct outbox *o)
{
    GS_LIST_EACH_SAFE(at, &o->items)
        item_free(GS_LIST_ENTRY(at, struct outbox_item, link));
    for (size_t i = 0; i < o->kept_count; i++)
        gs_buf_fini(&o->kept[i].body);
    item_free(o->handed);
}

static void
push(struct outbox *o, const struct gossip_action *a, char *bytes)
{
    struct outbox_item *item = gs_zalloc(sizeof(*item));

    item->action = *a;
    item->bytes = bytes;
    gs_list_push_back(&o->items, &item->link);
    o->count++;
}

bool
gossip_next_action(struct gossip *g, struct gossip_action *out)
{
    struct outbox *o = &g->outbox;
    struct gs_list *link = gs_list_pop_front(&o->items);

    item_free(o->handed);
    o->handed = link ? GS_LIST_ENTRY(link, struct outbox_item, link) : NULL;
    if (!link)
        return false;
    o->count--;
    *out = o->handed->action;
    return true;
}

static char *
encrypt(struct gossip *g, enum packet_format format, const struct wire_packet *p, size_t body_max,
        size_t *len)
{
    struct gs_buf body;
    char *bytes;

    gs_buf_init(&body, body_max);
    GS_ASSERT(wire_put_packet(&body, p) == GS_E_OK); /* the caller has checked the size */
    bytes = gs_alloc(gs_buf_slice(&body).len + PACKET_OVERHEAD);
    *len = session_encrypt(g->sessions, format, gs_buf_slice(&body), bytes);
    gs_buf_fini(&body);
    return bytes;
}

void
outbox_limit_last(struct gossip *g, size_t before, size_t max)
{
    struct outbox *o = &g->outbox;
    struct outbox_item *last;

    if (o->count == before)
        return;
    GS_ASSERT(o->count == before + 1);
    last = GS_LIST_ENTRY(o->items.prev, struct outbox_item, link);
    if (last->action.bytes.len <= max)
        return;
    g->n.sent[GOSSIP_DATAGRAM]--;
    g->n.sent_bytes[GOSSIP_DATAGRAM] -= last->action.bytes.len;
    gs_list_remove(&last->link);
    item_free(last);
    o->count--;
}

char *
outbox_encrypt(struct gossip *g, enum packet_format format, const struct wire_packet *p,
               size_t *len)
{
    return encrypt(g, format, p, FRAME_BYTES_MAX - PACKET_OVERHEAD, len);
}

void
outbox_frame(struct gossip *g, uint32_t stream, char *bytes, size_t len)
{
    struct gossip_action a = { .type = GOSSIP_STREAM_SEND,
                               .stream = stream,
                               .bytes = gs_slice(bytes, len) };

    GS_ASSERT(stream != 0);
    GS_ASSERT(len <= FRAME_BYTES_MAX);
    g->n.sent[GOSSIP_STREAM]++;
    g->n.sent_bytes[GOSSIP_STREAM] += len;
    push(&g->outbox, &a, bytes);
}

void
outbox_open(struct gossip *g, uint32_t stream, const struct gs_addr *to)
{
    struct gossip_action a = { .type = GOSSIP_STREAM_OPEN, .stream = stream, .address = *to };

    GS_ASSERT(stream != 0);
    push(&g->outbox, &a, NULL);
}

void
outbox_close(struct gossip *g, uint32_t stream)
{
    struct gossip_action a = { .type = GOSSIP_STREAM_CLOSE, .stream = stream };

    GS_ASSERT(stream != 0);
    push(&g->outbox, &a, NULL);
}

/* ---- packets ---- */

void
packet_init(struct packet_builder *r)
{
    r->p = (struct wire_packet){ .records = r->records };
    r->left = PACKET_LIST_BYTES;
}

bool
packet_is_empty(const struct packet_builder *r)
{
    return r->p.claims.len == 0 && r->p.record_count == 0 && r->p.announce.len == 0 &&
           r->p.pull.len == 0;
}

static bool
append(struct packet_builder *r, char *list, size_t cap, struct gs_slice *at, const char *item,
       size_t len)
{
    size_t need = len + (at->len == 0 ? LIST_HEAD_BYTES : 0);

    if (need > r->left || at->len + len > cap)
        return false;
    memcpy(list + at->len, item, len);
    *at = gs_slice(list, at->len + len);
    r->left -= need;
    return true;
}

bool
packet_claim(struct packet_builder *r, const struct wire_claim *c)
{
    size_t at = r->p.claims.len / WIRE_CLAIM_BYTES;
    char bytes[WIRE_CLAIM_BYTES], mark[WIRE_MARK_BYTES];

    if (c->restarting && r->left < sizeof(bytes) + sizeof(mark) + 2 * LIST_HEAD_BYTES)
        return false;
    wire_put_claim(bytes, c);
    if (!append(r, r->claims, sizeof(r->claims), &r->p.claims, bytes, sizeof(bytes)))
        return false;
    if (c->restarting) {
        wire_put_mark(mark, at);
        GS_ASSERT(append(r, r->marks, sizeof(r->marks), &r->p.marks, mark, sizeof(mark)));
    }
    return true;
}

bool
packet_announce(struct packet_builder *r, uint64_t key, uint64_t version)
{
    char bytes[16];

    wire_put_u64(bytes, key);
    wire_put_u64(bytes + 8, version); /* only the first 4 bytes are used */
    return append(r, r->announce, sizeof(r->announce), &r->p.announce, bytes, WIRE_NOTE_BYTES);
}

bool
packet_pull(struct packet_builder *r, const char note[WIRE_NOTE_BYTES])
{
    return append(r, r->pull, sizeof(r->pull), &r->p.pull, note, WIRE_NOTE_BYTES);
}

bool
packet_fits(size_t record_bytes)
{
    return record_bytes + RECORD_HEAD_BYTES + LIST_HEAD_BYTES <= PACKET_LIST_BYTES;
}

bool
packet_record(struct packet_builder *r, struct gs_slice bytes)
{
    size_t need = bytes.len + RECORD_HEAD_BYTES + (r->p.record_count == 0 ? LIST_HEAD_BYTES : 0);

    if (need > r->left || r->p.record_count == GS_COUNT(r->records))
        return false;
    r->records[r->p.record_count++] = bytes;
    r->left -= need;
    return true;
}

/* ---- packets that the peer may have to reject ---- */

static void
kept_remove(struct outbox *o, size_t at)
{
    GS_ASSERT(at < o->kept_count);
    gs_buf_fini(&o->kept[at].body);
    gs_vec_close(o->kept, o->kept_count--, at, sizeof(o->kept[0]));
}

static void
keep(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
     const struct wire_packet *p)
{
    struct outbox *o = &g->outbox;
    struct outbox_kept *k;

    while (o->kept_count > 0 &&
           (o->kept[0].at_ms + OUTBOX_KEPT_MS <= now_ms || o->kept_count == OUTBOX_KEPT_MAX))
        kept_remove(o, 0);
    k = &o->kept[o->kept_count++];
    *k = (struct outbox_kept){ .peer = peer, .at_ms = now_ms, .to = *to };
    gs_buf_init(&k->body, PACKET_BODY_MAX);
    GS_ASSERT(wire_put_packet(&k->body, p) == GS_E_OK);
}

static void
queue_packet(struct gossip *g, const struct gs_addr *to, enum packet_format format,
             const struct session_tokens *t, struct wire_packet *p)
{
    struct gossip_action a = { .type = GOSSIP_SEND, .address = *to };
    size_t len;
    char *bytes;

    if (g->clone.state == CLONE_SILENT)
        return;
    if (g->outbox.count >= OUTBOX_ACTIONS_MAX) {
        g->n.actions_dropped++;
        return;
    }
    p->challenge = t->challenge;
    p->echo = t->echo;
    p->flags |= gossip_flags(g);
    bytes = encrypt(g, format, p, PACKET_BODY_MAX, &len);
    a.bytes = gs_slice(bytes, len);
    g->n.sent[GOSSIP_DATAGRAM]++;
    g->n.sent_bytes[GOSSIP_DATAGRAM] += len;
    push(&g->outbox, &a, bytes);
}

void
packet_send_as(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
               enum packet_format format, struct packet_builder *r)
{
    struct session_tokens t = session_tokens(g->sessions, now_ms, peer);

    if (peer != 0 && (t.challenge != 0 || t.echo != 0) &&
        !(packet_is_empty(r) && r->p.probe.type == 0))
        keep(g, now_ms, peer, to, &r->p);
    queue_packet(g, to, format, &t, &r->p);
}

enum packet_format
packet_format_for(const struct gossip *g, uint64_t peer)
{
    const struct member *m = members_find_short_id(&g->members, peer);

    return session_format(g->sessions, peer, m ? m->format : PACKET_FORMAT_2);
}

void
packet_send(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
            struct packet_builder *r)
{
    packet_send_as(g, now_ms, peer, to, packet_format_for(g, peer), r);
}

/* A ping without other content is not repeated once the challenge has acknowledged it. */
static bool
is_still_wanted(const struct gossip *g, const struct wire_packet *p)
{
    return p->probe.type != WIRE_PING || p->claims.len > 0 || p->record_count > 0 ||
           p->announce.len > 0 || p->pull.len > 0 || probe_is_pending(g, p->probe.sequence);
}

void
outbox_resend(struct gossip *g, uint64_t now_ms, uint64_t peer)
{
    struct gs_slice records[WIRE_PACKET_RECORDS_MAX];
    struct outbox *o = &g->outbox;
    struct session_tokens t = session_tokens(g->sessions, now_ms, peer);

    for (size_t i = 0; i < o->kept_count;) {
        struct outbox_kept *k = &o->kept[i];
        struct wire_packet p;

        if (k->peer != peer) {
            i++;
            continue;
        }
        GS_ASSERT(wire_read_packet(gs_buf_slice(&k->body), &p, records) == GS_E_OK);
        if (k->at_ms + OUTBOX_KEPT_MS > now_ms && is_still_wanted(g, &p))
            queue_packet(g, &k->to, packet_format_for(g, peer), &t, &p);
        kept_remove(o, i);
    }
}
