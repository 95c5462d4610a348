/* transmit.c - encrypts datagrams and frames, and queues them in the outbox. */
#include "gossip/transmit.h"

#include <gossamer/base/alloc.h>

#include "gossip/core.h"

static char *
encrypt(struct gossip *g, const struct wire_packet *p, size_t body_max, size_t *len)
{
    struct gs_buf body;
    char *bytes;

    gs_buf_init(&body, body_max);
    GS_ASSERT(wire_put_packet(&body, p) == GS_E_OK); /* the caller has checked the size */
    bytes = gs_alloc(gs_buf_slice(&body).len + PACKET_OVERHEAD);
    *len = session_encrypt(g->sessions, gs_buf_slice(&body), bytes);
    gs_buf_fini(&body);
    return bytes;
}

/* ---- datagrams ---- */

static void
queue_packet(struct gossip *g, const struct gs_addr *to, const struct session_tokens *t,
             struct wire_packet *p)
{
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
    bytes = encrypt(g, p, PACKET_BODY_MAX, &len);
    g->n.sent[GOSSIP_DATAGRAM]++;
    g->n.sent_bytes[GOSSIP_DATAGRAM] += len;
    outbox_datagram(&g->outbox, to, bytes, len);
}

void
transmit_packet(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
                struct packet_builder *r)
{
    struct session_tokens t = session_tokens(g->sessions, now_ms, peer);

    if (peer != 0 && (t.challenge != 0 || t.echo != 0) &&
        !(packet_is_empty(r) && r->p.probe.type == 0))
        outbox_keep(&g->outbox, now_ms, peer, to, &r->p);
    queue_packet(g, to, &t, &r->p);
}

void
transmit_again(struct gossip *g, uint64_t now_ms, const struct outbox_kept *k,
               struct wire_packet *p)
{
    struct session_tokens t = session_tokens(g->sessions, now_ms, k->peer);

    queue_packet(g, &k->to, &t, p);
}

void
transmit_limit_last(struct gossip *g, size_t before, size_t max)
{
    size_t dropped = g->outbox.count > before ? outbox_limit_last(&g->outbox, max) : 0;

    g->n.sent[GOSSIP_DATAGRAM] -= dropped > 0;
    g->n.sent_bytes[GOSSIP_DATAGRAM] -= dropped;
}

/* ---- streams ---- */

char *
transmit_encrypt(struct gossip *g, const struct wire_packet *p, size_t *len)
{
    return encrypt(g, p, FRAME_BYTES_MAX - PACKET_OVERHEAD, len);
}

void
transmit_frame(struct gossip *g, uint32_t stream, char *bytes, size_t len)
{
    g->n.sent[GOSSIP_STREAM]++;
    g->n.sent_bytes[GOSSIP_STREAM] += len;
    outbox_frame(&g->outbox, stream, bytes, len);
}
