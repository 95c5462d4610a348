/* transmit.c - encrypts datagrams and frames, and queues them in the outbox. A datagram to a peer
 * that may not have verified our session yet is also kept, so that it can be sent again. When the
 * outbox fills up, datagrams to limited nodes and strangers are dropped first. */
#include "gossip/transmit.h"

#include <gossamer/base/alloc.h>

#include "gossip/core.h"

static char *
encrypt(struct gossip *g, const struct session_to *to, struct wire_packet *p, size_t *len)
{
    char *bytes;

    if (p->challenge != 0 || p->echo != 0)
        p->public_key = g->clone.key.public_key;
    lag_announce(&g->lag, p);
    GS_BUF_LOCAL(body, (to->stream ? FRAME_BYTES_MAX : PACKET_BYTES_MAX) - PACKET_OVERHEAD);
    GS_ASSERT(wire_put_packet(&body, p) == GS_E_OK); /* the caller has checked the size */
    bytes = gs_alloc(gs_buf_slice(&body).len + PACKET_OVERHEAD);
    *len = session_encrypt(g->sessions, to, gs_buf_slice(&body), bytes);
    return bytes;
}

/* ---- datagrams ---- */

void
transmit_meet(struct gossip *g, uint64_t peer)
{
    const struct member *m = members_find_short_id(&g->members, peer);
    const struct session_pair *pair = session_pair(g->sessions, peer);

    if (m && m->public_key &&
        (!pair || memcmp(pair->public_key, m->public_key, CRYPTO_PUBLIC_BYTES) != 0))
        session_meet(g->sessions, peer, m->public_key);
    if (m)
        session_keep(g->sessions, peer);
}

static struct session_tokens
tokens_for(struct gossip *g, uint64_t now_ms, uint64_t peer)
{
    transmit_meet(g, peer);
    return session_tokens(g->sessions, now_ms, peer);
}

/* Is the receiver a full member or a seed? A seed is passed as peer 0, because only its address is
 * known. Packets to these receivers have priority in the outbox. */
static bool
is_urgent(const struct gossip *g, uint64_t peer)
{
    const struct member *m = members_find_short_id(&g->members, peer);

    return peer == 0 || (m && !m->share);
}

static void
queue_packet(struct gossip *g, uint64_t peer, const struct gs_addr *to,
             const struct session_tokens *t, struct wire_packet *p)
{
    size_t len;
    char *bytes;

    if (g->clone.state == CLONE_SILENT)
        return;
    if (g->outbox.count >= OUTBOX_ACTIONS_MAX ||
        (g->outbox.count >= OUTBOX_OTHERS_MAX && !is_urgent(g, peer))) {
        g->n.actions_dropped++;
        return;
    }
    p->challenge = t->challenge;
    p->echo = t->echo;
    p->flags |= gossip_flags(g);
    bytes = encrypt(g, &(struct session_to){ .peer = peer }, p, &len);
    g->n.sent[GOSSIP_DATAGRAM]++;
    g->n.sent_bytes[GOSSIP_DATAGRAM] += len;
    outbox_datagram(&g->outbox, to, bytes, len);
}

void
transmit_packet(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
                struct packet_builder *r)
{
    struct session_tokens t = tokens_for(g, now_ms, peer);
    bool is_in_handshake = t.challenge != 0 || t.echo != 0;

    if (peer != 0 && is_in_handshake && !(packet_is_empty(r) && r->p.probe.type == 0))
        outbox_keep(&g->outbox,
                    &(struct outbox_kept){ peer, now_ms, *to, .is_urgent = is_urgent(g, peer) },
                    &r->p);
    queue_packet(g, peer, to, &t, &r->p);
}

void
transmit_to_anonymous(struct gossip *g, const struct session_packet *o, const struct gs_addr *to,
                      uint64_t challenge)
{
    struct session_tokens t = session_tokens_for_anonymous(g->sessions, o, challenge);

    if (t.challenge != 0 || t.echo != 0)
        queue_packet(g, o->sender, to, &t, &(struct wire_packet){ 0 });
}

void
transmit_again(struct gossip *g, uint64_t now_ms, const struct outbox_kept *k,
               struct wire_packet *p)
{
    struct session_tokens t = tokens_for(g, now_ms, k->peer);

    queue_packet(g, k->peer, &k->to, &t, p);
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
transmit_encrypt(struct gossip *g, struct session_stream *s, struct wire_packet *p, size_t *len)
{
    return encrypt(g, &(struct session_to){ .stream = s }, p, len);
}

void
transmit_frame(struct gossip *g, uint32_t stream, char *bytes, size_t len)
{
    g->n.sent[GOSSIP_STREAM]++;
    g->n.sent_bytes[GOSSIP_STREAM] += len;
    outbox_frame(&g->outbox, stream, bytes, len);
}
