/* outbox.h - builds packets, and queues actions for the caller. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/list.h>

#include "gossip/wire/envelope.h"
#include "gossip/wire/wire.h"

#define OUTBOX_ACTIONS_MAX 8192 /* further datagrams are dropped and counted */

struct outbox_item {
    struct gs_list link;
    struct gossip_action action;
    char *bytes; /* owned */
};

/* A datagram to a peer that may not have verified our session yet. Such a peer ignores the content
 * and responds with a challenge. The datagram is then sent again. */
struct outbox_kept {
    uint64_t peer, at_ms;
    struct gs_addr to;
    struct gs_buf body; /* without tokens */
};

#define OUTBOX_KEPT_MAX 64
#define OUTBOX_KEPT_MS 1000

struct outbox {
    struct gs_list items; /* struct outbox_item, oldest first */
    size_t count;
    struct outbox_item *handed; /* returned last; its bytes are valid until the next call */
    struct outbox_kept kept[OUTBOX_KEPT_MAX]; /* oldest first */
    size_t kept_count;
};

void outbox_init(struct outbox *o);
void outbox_fini(struct outbox *o);

/* A packet under construction. Its lists grow until the packet is full. */
#define PACKET_NOTES_MAX 90
#define PACKET_CLAIMS_MAX 24

struct packet_builder {
    struct wire_packet p; /* the caller sets probe, flags and roots */
    char claims[PACKET_CLAIMS_MAX * WIRE_CLAIM_BYTES];
    char marks[PACKET_CLAIMS_MAX * WIRE_MARK_BYTES];
    char announce[PACKET_NOTES_MAX * WIRE_NOTE_BYTES];
    char pull[PACKET_NOTES_MAX * WIRE_NOTE_BYTES];
    struct gs_slice records[64];
    size_t left; /* bytes left for lists */
};

void packet_init(struct packet_builder *r);
bool packet_is_empty(const struct packet_builder *r); /* true if all lists are empty */
bool packet_claim(struct packet_builder *r, const struct wire_claim *c); /* false: no room */
bool packet_record(struct packet_builder *r, struct gs_slice bytes);     /* borrowed until sent */
bool packet_announce(struct packet_builder *r, uint64_t key, uint64_t version);
bool packet_pull(struct packet_builder *r, const char note[WIRE_NOTE_BYTES]);
/* Does a record of this length fit into a packet at all? */
bool packet_fits(size_t record_bytes);

struct gossip;
/* Add tokens, encrypt the packet and queue it as a datagram. peer is a short id. */
void packet_send(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
                 struct packet_builder *r);
/* The same in a given format, for a response to a session that is not verified. */
void packet_send_as(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
                    enum packet_format format, struct packet_builder *r);
/* The format that this peer reads. */
enum packet_format packet_format_for(const struct gossip *g, uint64_t peer);
/* The peer has sent a challenge: send it again what it could not accept before. */
void outbox_resend(struct gossip *g, uint64_t now_ms, uint64_t peer);
/* If a packet was queued since the queue had `before` items and is longer than `max`, drop it. */
void outbox_limit_last(struct gossip *g, size_t before, size_t max);
/* Encrypt a frame (the caller owns it), and queue one (takes ownership). */
char *outbox_encrypt(struct gossip *g, enum packet_format format, const struct wire_packet *p,
                     size_t *len);
void outbox_frame(struct gossip *g, uint32_t stream, char *bytes, size_t len);
void outbox_open(struct gossip *g, uint32_t stream, const struct gs_addr *to);
void outbox_close(struct gossip *g, uint32_t stream);
