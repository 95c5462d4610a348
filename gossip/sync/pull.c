/* pull.c - fetches announced records by datagram. Each record is requested from one peer at a time,
 * even if several peers announce it. Records that do not fit into a datagram are fetched over a
 * stream.
 *
 *     A ── announce: notes (hash of the key, hash of the version) ──▶ B
 *     A ◀─ pull: the notes of the records that B lacks ────────────── B
 *     A ── those records, with their conflicts ─────────────────────▶ B */
#include "gossip/sync/pull.h"

#include <string.h>

#include "gossip/core.h"

#define PULL_AGAIN_MS 100
/* The most datagrams in the response to one request for records. That is enough for the longest
 * request, if the records are small. */
#define PULL_PACKETS_MAX 16

bool
pull_is_recent(struct gossip *g, uint64_t now_ms, const char *note, enum role by)
{
    struct pulled_note *last =
        &g->syncs.pulled[gs_hash(note, WIRE_NOTE_BYTES, g->hash_key) % GS_COUNT(g->syncs.pulled)];

    if (last->at_ms != 0 && last->at_ms + lag_extend(&g->lag, PULL_AGAIN_MS, 4) > now_ms &&
        by <= last->by && memcmp(last->note, note, WIRE_NOTE_BYTES) == 0)
        return true;
    memcpy(last->note, note, WIRE_NOTE_BYTES);
    last->at_ms = now_ms;
    last->by = by;
    return false;
}

void
pull_from(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *to,
          struct gs_slice notes, bool large)
{
    struct packet_builder room;

    if (large) {
        sync_pull(g, now_ms, to, notes);
        return;
    }
    packet_init(&room);
    for (size_t at = 0; at < notes.len; at += WIRE_NOTE_BYTES)
        (void)packet_pull(&room, notes.ptr + at);
    transmit_packet(g, now_ms, peer, to, &room);
}

/* `notes` identify the records that a peer has announced. This copies to `wanted` the notes of
 * those that this node lacks or has in another version, and returns the number of bytes copied. If
 * this node already has the announced version, it counts the note as a duplicate of its own rumor
 * about that record. */
static size_t
filter_missing(struct gossip *g, uint64_t now_ms, enum role by, struct gs_slice notes, char *wanted)
{
    size_t len = 0;

    GS_ASSERT(notes.len % WIRE_NOTE_BYTES == 0);
    for (size_t i = 0; i < notes.len / WIRE_NOTE_BYTES; i++) {
        const char *note = notes.ptr + i * WIRE_NOTE_BYTES;
        struct record *r = store_find_hash(&g->records.store, gs_get_be(note, 8));

        if (r && (uint32_t)(record_digest(r) >> 32) == (uint32_t)gs_get_be(note + 8, 4)) {
            rumor_heard(&r->rumor);
            continue;
        }
        if (pull_is_recent(g, now_ms, note, by))
            continue;
        memcpy(wanted + len, note, WIRE_NOTE_BYTES);
        len += WIRE_NOTE_BYTES;
    }
    return len;
}

void
pull_announced(struct gossip *g, uint64_t now_ms, const struct source *from, struct gs_slice notes,
               bool large)
{
    char wanted[PACKET_NOTES_MAX * WIRE_NOTE_BYTES];
    size_t len;

    notes.len = GS_MIN(notes.len, sizeof(wanted));
    len = filter_missing(g, now_ms, from->role, notes, wanted);
    if (len > 0)
        pull_from(g, now_ms, from->sender, &from->address, gs_slice(wanted, len), large);
}

struct pulled { /* The state while this node responds to a peer's request for records (a pull). */
    uint64_t peer;
    const struct gs_addr *to;
    struct packet_builder room;
    size_t packets; /* datagrams sent so far */
};

static void
put_pulled(struct gossip *g, uint64_t now_ms, struct pulled *out, const struct version *v)
{
    if (out->packets >= PULL_PACKETS_MAX || !packet_fits(v->r.bytes.len) ||
        packet_record(&out->room, v->r.bytes))
        return;
    GS_ASSERT(!packet_is_empty(&out->room)); /* an empty packet would have had room */
    transmit_packet(g, now_ms, out->peer, out->to, &out->room);
    packet_init(&out->room);
    if (++out->packets < PULL_PACKETS_MAX)
        (void)packet_record(&out->room, v->r.bytes);
}

void
pull_requested(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *from,
               struct gs_slice notes)
{
    struct pulled out = { .peer = peer, .to = from };

    packet_init(&out.room);
    for (size_t i = 0; i < notes.len / WIRE_NOTE_BYTES && out.packets < PULL_PACKETS_MAX; i++) {
        const struct record *r =
            store_find_hash(&g->records.store, gs_get_be(notes.ptr + i * WIRE_NOTE_BYTES, 8));

        if (!r || record_is_doubtful(r))
            continue;
        put_pulled(g, now_ms, &out, r->current);
        for (unsigned k = 0; k < r->former_count; k++) {
            if (r->former[k].conflict)
                put_pulled(g, now_ms, &out, r->former[k].v);
        }
    }
    if (!packet_is_empty(&out.room))
        transmit_packet(g, now_ms, peer, from, &out.room);
}
