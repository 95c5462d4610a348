/* sync.c - anti-entropy: exchanges differences with another node over a stream. Start reading at
 * on_frame().
 *
 * The nodes compare digests: they divide their records into 64 buckets, and add up the hashes in
 * each. A record is hashed in the encoding in which it was received, and not as decoded fields, so
 * nodes that run different releases compute the same sums. A record is identified by the hash of
 * its key, and a version of it by the first bytes of that version's hash. After an exchange, each
 * node has all records and versions that either of them had. Which version of a record wins is
 * decided when the versions are merged. */
#include "gossip/sync/sync.h"

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/poison.h>
#include <gossamer/base/vec.h>

#include "gossip/core.h"
#include "gossip/sync/digest.h"
#include "gossip/sync/floor.h"

#define SEEN_AS_EVERY_MS 1000
/* Longest pause between exchanges, if they keep leaving a difference. */
#define ROOT_PAUSE_MAX_MS 60000
/* The most bytes that the versions of one record may take in a frame. That is enough for the
 * current version and all the conflicting versions that a record keeps, even if they all have the
 * longest value. */
#define VERSIONS_BYTES_MAX (FRAME_BYTES_MAX - FRAME_BYTES_MAX / 8)

_Static_assert((MEMBERS_MAX + 1) * (WIRE_CLAIM_BYTES + WIRE_AGE_BYTES) +
                       SYNC_ENTRIES_MAX * WIRE_ENTRY_BYTES + 65536 <=
                   FRAME_BYTES_MAX,
               "all claims and a batch of entries fit into one frame");

/* ---- sending frames ---- */

static void
send_frame(struct gossip *g, struct sync *s, struct wire_packet *p)
{
    struct session_tokens t = session_stream_tokens(&s->session);
    size_t len;
    char *bytes;

    p->challenge = t.challenge;
    p->echo = t.echo;
    p->flags |= gossip_flags(g);
    if (s->state == SYNC_HELLO && t.echo != 0 && s->address.port != 0)
        p->seen_as = s->address;
    p->has_roots = s->purpose != SYNC_PROBE;
    gossip_roots(g, p->roots);
    p->floor_hlc = floor_to_send(g);
    bytes = transmit_encrypt(g, &s->session, p, &len);
    if (!s->sending) {
        s->sending = true;
        transmit_frame(g, s->stream, bytes, len);
        return;
    }
    GS_ASSERT(s->held_count < SYNC_HELD_MAX);
    s->held[s->held_count++] = (struct sync_frame){ bytes, len };
}

/* This node's claim, and the claims about members in the buckets of the mask. Dead members are sent
 * with their age, so that the peer removes them at the same time as we do. */
static void
put_claims(const struct gossip *g, uint64_t now_ms, uint64_t mask, struct wire_claims *l,
           struct wire_packet *p)
{
    struct wire_claim c = member_own_claim(g);

    wire_claims_init(l, g->members.count + 1);
    wire_claims_put(l, &c);
    GS_VEC_EACH(const struct member_hot, h, &g->members) {
        if (h->state == GOSSIP_UNKNOWN ||
            !(mask >> (h->cold->id.bytes[0] >> 2) & 1 || member_is_dismissed(h)))
            continue;
        c = member_claim(g, h->cold);
        c.age_s = (uint32_t)((now_ms - h->since_ms) / 1000);
        wire_claims_put(l, &c);
    }
    wire_claims_give(l, p);
}

static void
send_buckets(struct gossip *g, uint64_t now_ms, struct sync *s)
{
    uint64_t sums[WIRE_CLASSES][DIGEST_BUCKETS];
    char bytes[sizeof(sums)];
    struct wire_claims claims;
    struct gs_slice record[1] = { self_record(g) };
    struct wire_packet p = { .records = record, .record_count = 1 };

    digest_sums(g, sums);
    for (size_t i = 0; i < sizeof(bytes) / 8; i++)
        gs_put_be(bytes + 8 * i, (&sums[0][0])[i], 8);
    put_claims(g, now_ms, 0, &claims, &p);
    p.buckets = gs_slice(bytes, sizeof(bytes));
    send_frame(g, s, &p);
    wire_claims_fini(&claims);
}

static void
send_request(struct gossip *g, uint64_t now_ms, struct sync *s)
{
    struct gs_slice record[1] = { self_record(g) };
    struct wire_packet p = { .records = record, .record_count = s->purpose == SYNC_PULL };

    switch (s->purpose) {
    case SYNC_DIGEST:
        send_buckets(g, now_ms, s);
        break;
    case SYNC_PULL:
        p.pull = gs_slice(s->pull, s->pull_len);
        p.flags = WIRE_DONE;
        s->done_out = true;
        send_frame(g, s, &p);
        break;
    case SYNC_PROBE:
        p.probe = (struct wire_probe){ .type = WIRE_PING, .target = s->target };
        p.flags = WIRE_DONE;
        s->done_out = true;
        send_frame(g, s, &p);
        break;
    case SYNC_SERVE:
        break;
    }
    s->state = SYNC_REQUESTED;
}

static void
compare_buckets(const struct gossip *g, struct sync *s, struct gs_slice buckets)
{
    uint64_t sums[WIRE_CLASSES][DIGEST_BUCKETS];

    digest_sums(g, sums);
    for (unsigned c = 0; c < WIRE_CLASSES; c++) {
        s->unlisted[c] = 0;
        for (unsigned b = 0; b < DIGEST_BUCKETS; b++) {
            if (gs_get_be(buckets.ptr + 8 * (c * DIGEST_BUCKETS + b), 8) != sums[c][b])
                s->unlisted[c] |= UINT64_C(1) << b;
        }
    }
}

/* Sends the server's response to the client's bucket sums: the entries of as many differing buckets
 * as fit into a frame, with masks that name those buckets. */
static void
send_masks(struct gossip *g, uint64_t now_ms, struct sync *s)
{
    struct gs_buf entries[WIRE_CLASSES];
    struct gs_slice record[1] = { self_record(g) };
    struct wire_packet p = { .has_masks = true, .records = record, .record_count = 1 };
    struct wire_claims claims;

    digest_take_buckets(g, s->unlisted, p.masks);
    for (unsigned c = 0; c < WIRE_CLASSES; c++) {
        gs_buf_init(&entries[c], SYNC_ENTRIES_MAX * WIRE_ENTRY_BYTES);
        if (c > 0 && digest_entries(g, (enum gossip_class)c, p.masks[c], &entries[c]) > 0)
            p.entries[c] = gs_buf_slice(&entries[c]);
        if (s->unlisted[c] != 0)
            p.flags = WIRE_MORE;
    }
    put_claims(g, now_ms, p.masks[0], &claims, &p);
    send_frame(g, s, &p);
    for (unsigned c = 0; c < WIRE_CLASSES; c++)
        gs_buf_fini(&entries[c]);
    wire_claims_fini(&claims);
}

/* ---- records for the peer ---- */

void
sync_queue_record(struct sync *s, uint64_t key)
{
    if (s->queued.count >= (size_t)RECORDS_MAX * (1 + NODE_RECORDS_FACTOR))
        return;
    *GS_VEC_PUSH(&s->queued) = key;
}

/* Adds the current version of r and its conflicts to the list, so that every node gets the same
 * conflicts. */
static void
put_versions(const struct record *r, struct gs_slice *list, size_t *count_, size_t *bytes)
{
    list[(*count_)++] = r->current->r.bytes;
    *bytes += r->current->r.bytes.len;
    for (unsigned i = 0; i < r->former_count; i++) {
        if (!r->former[i].conflict || *bytes + r->former[i].v->r.bytes.len > VERSIONS_BYTES_MAX)
            continue;
        list[(*count_)++] = r->former[i].v->r.bytes;
        *bytes += r->former[i].v->r.bytes.len;
    }
}

static bool
fits_frame(const struct record *r, size_t bytes)
{
    size_t most = r->current->r.bytes.len;

    for (unsigned i = 0; i < r->former_count; i++)
        most += r->former[i].conflict ? r->former[i].v->r.bytes.len : 0;
    return bytes == 0 || bytes + most <= STREAM_CHUNK_BYTES;
}

/* Send one frame of records. The last one is marked as such. */
static void
send_records(struct gossip *g, struct sync *s)
{
    struct gs_slice *list = gs_calloc(WIRE_PACKET_RECORDS_MAX, sizeof(*list));
    struct wire_packet p = { .records = list };
    size_t bytes = 0;
    size_t spare = RECORD_HISTORY_MAX + 1;

    while (s->queued_at < s->queued.count && p.record_count + spare <= WIRE_PACKET_RECORDS_MAX) {
        const struct record *r = store_find_hash(&g->records.store, s->queued.items[s->queued_at]);

        if (r && !fits_frame(r, bytes))
            break;
        s->queued_at++;
        if (r && !record_is_doubtful(r))
            put_versions(r, list, &p.record_count, &bytes);
    }
    if (s->queued_at == s->queued.count && (s->purpose != SYNC_SERVE || s->done_in)) {
        p.flags = WIRE_DONE;
        s->done_out = true;
    }
    send_frame(g, s, &p);
    gs_free(list);
}

/* Send the next frame if there is something to send and no frame is being sent. */
static void
send_next(struct gossip *g, struct sync *s)
{
    if (s->sending || s->done_out || s->state != SYNC_SENDING)
        return;
    if (s->queued_at < s->queued.count || s->purpose != SYNC_SERVE || s->done_in)
        send_records(g, s);
}

/* ---- receiving frames ---- */

/* The client has got the server's entries for the buckets that differ. It requests the records that
 * it lacks, and queues those that the server lacks. */
static void
on_masks(struct gossip *g, uint64_t now_ms, struct sync *s, const struct source *from,
         const struct wire_packet *p)
{
    struct wire_claims claims;
    struct wire_packet out = { .flags = p->flags & WIRE_MORE };
    GS_BUF_LOCAL(pull, SYNC_ENTRIES_MAX * WIRE_NOTE_BYTES);

    if (!s->has_entries)
        s->peer_was_ready = (p->flags & WIRE_READY) && (from->role == ROLE_FULL || from->is_donor);
    s->has_entries = true;
    put_claims(g, now_ms, p->masks[0], &claims, &out);
    for (enum gossip_class c = GOSSIP_OPERATOR; c <= GOSSIP_OWNER; c++) {
        digest_request_records(g, p, c, &pull);
        if (from->role != ROLE_STRANGER)
            digest_queue_records(g, p, c, s);
    }
    out.pull = gs_buf_slice(&pull);
    send_frame(g, s, &out);
    wire_claims_fini(&claims);
    if (!(p->flags & WIRE_MORE))
        s->state = SYNC_SENDING;
}

static void
on_pull(struct gossip *g, struct sync *s, struct gs_slice notes)
{
    for (size_t i = 0; i < notes.len / WIRE_NOTE_BYTES; i++) {
        uint64_t key = gs_get_be(notes.ptr + i * WIRE_NOTE_BYTES, 8);

        if (store_find_hash(&g->records.store, key))
            sync_queue_record(s, key);
    }
}

static void
send_busy(struct gossip *g, struct sync *s)
{
    struct wire_packet out = { .flags = WIRE_BUSY | WIRE_DONE };

    s->done_out = true;
    send_frame(g, s, &out);
}

/* Refuses an exchange with a peer that is not a member with a valid grant. The refusal carries this
 * node's record, so that the peer can verify who refused it. It also carries this node's claim
 * about the peer (the state in which it lists the peer), if there is one. If an operator has
 * removed the peer, the peer sees that in the claim. It then refutes the claim by raising its boot
 * number, and so becomes a member again. */
static void
refuse_stranger(struct gossip *g, struct sync *s, const struct source *from)
{
    const struct member *m = members_find_short_id(&g->members, from->sender);
    struct gs_slice record[1] = { self_record(g) };
    struct wire_packet out = { .flags = WIRE_BUSY | WIRE_DONE |
                                        (from->is_surplus ? WIRE_INVITE_FULL : 0),
                               .records = record,
                               .record_count = 1 };
    char bytes[WIRE_CLAIM_BYTES];

    if (m) {
        struct wire_claim c = member_claim(g, m);

        wire_put_claim(bytes, &c);
        out.claims = gs_slice(bytes, sizeof(bytes));
    }
    s->done_out = true;
    send_frame(g, s, &out);
}

/* Does this frame ask for the remaining entries of an exchange that has begun? Such a request is
 * served even if the rate limit is used up (see hints_may_digest()). Returns false while one of
 * this node's frames is still queued. In that state a request does not advance the exchange, so the
 * peer could repeat it, and exceed the rate limit without end. */
static bool
asks_for_rest(const struct sync *s, const struct wire_packet *p)
{
    uint64_t unlisted = 0;

    for (unsigned c = 0; c < WIRE_CLASSES; c++)
        unlisted |= s->unlisted[c];
    return p->buckets.len == 0 && unlisted != 0 && s->held_count == 0;
}

static void
serve(struct gossip *g, uint64_t now_ms, struct sync *s, const struct source *from,
      const struct wire_packet *p)
{
    struct wire_packet out = { 0 };
    bool wants_entries = p->buckets.len > 0 || (p->flags & WIRE_MORE);

    if (p->probe.type == WIRE_PING) {
        out.probe = (struct wire_probe){ .type = WIRE_ACK, .sequence = p->probe.sequence };
        out.flags = WIRE_DONE;
        s->done_out = true;
        if (short_id(&p->probe.target) != short_id(&g->self))
            out.probe.type = 0; /* the ping was for a former owner of this address */
        send_frame(g, s, &out);
        return;
    }
    if (from->role == ROLE_STRANGER) {
        refuse_stranger(g, s, from);
        return;
    }
    if ((wants_entries && !hints_may_digest(g, now_ms, from, asks_for_rest(s, p))) ||
        (s->state != SYNC_SENDING && !streams_may_serve(g, now_ms, s))) {
        send_busy(g, s);
        return;
    }
    if (p->buckets.len > 0 && s->held_count == 0)
        compare_buckets(g, s, p->buckets);
    if (wants_entries && s->held_count == 0)
        /* Frames that list the hashes of records are large, so send one only if no other frame is
         * queued. */
        send_masks(g, now_ms, s);
    s->state = SYNC_SENDING;
    on_pull(g, s, p->pull);
    if (p->flags & WIRE_DONE)
        s->done_in = true;
    send_next(g, s);
}

static void
on_end(struct gossip *g, uint64_t now_ms, struct sync *s)
{
    g->n.syncs += s->purpose == SYNC_DIGEST;
    if (s->purpose == SYNC_DIGEST)
        g->syncs.digest_due_ms = now_ms + g->syncs.pause_ms;
    streams_finish(g, s);
}

/* Call this when the peer has sent its last frame of a digest exchange, after which both nodes have
 * all records of both. If their digests still differ, further exchanges cannot fix that, for
 * example because a clock is wrong or one side rejects a record. So the pause between exchanges is
 * then doubled. */
static void
adjust_pause(struct gossip *g, uint64_t now_ms, const struct sync *s, const struct wire_packet *p)
{
    uint64_t ours[WIRE_CLASSES];

    if (s->purpose != SYNC_DIGEST || !p->has_roots)
        return;
    /* A record that has found no room must still be accepted later, so the floor stays below it. */
    if (s->peer_was_ready && g->n.no_room_ms < s->since_ms)
        records_raise_floor(&g->records, now_ms, s->peer_floor_hlc);
    if (s->peer_was_ready)
        readiness_exchanged(g);
    if (s->donor == s->session.sender && s->has_entries) {
        g->readiness.donated = GS_E_OK;
        gossip_open(g, now_ms);
    }
    gossip_roots(g, ours);
    if (memcmp(ours, p->roots, sizeof(ours)) == 0)
        g->syncs.pause_ms = ROOT_PAUSE_MS;
    else if (g->syncs.pause_ms < ROOT_PAUSE_MAX_MS)
        g->syncs.pause_ms *= 2;
}

/* Handles the response to a probe over TCP. If the response is from the probed node, UDP is blocked
 * between the two nodes, and news can pass only by digest exchanges. So this starts an exchange,
 * under the same conditions as after a ping. */
static void
on_probe_reply(struct gossip *g, uint64_t now_ms, struct sync *s, const struct wire_packet *p)
{
    struct gs_addr address = s->address;
    uint32_t stream = s->stream;
    /* Anyone with an invite could respond at the address of a dead node. */
    bool good = p->probe.type == WIRE_ACK && s->session.sender == short_id(&s->target);

    GS_ASSERT(s->purpose == SYNC_PROBE);
    streams_finish(g, s);
    probe_stream_done(g, now_ms, stream, good, false);
    if (good && p->has_roots)
        sync_roots(g, now_ms, &address, p->roots);
}

static void
on_reply(struct gossip *g, uint64_t now_ms, struct sync *s, const struct source *from,
         const struct wire_packet *p)
{
    if (s->purpose == SYNC_PROBE) {
        on_probe_reply(g, now_ms, s, p);
        return;
    }
    if (p->flags & WIRE_BUSY) {
        g->n.syncs_busy++;
        if ((p->flags & WIRE_INVITE_FULL) && from->role == ROLE_FULL)
            notices_report(&g->records.notices, GOSSIP_EVENT_INVITE_FULL,
                           &(struct report){ .address = s->address });
        else if (s->to_full)
            sync_compare_soon(g, now_ms);
        streams_finish(g, s);
        return;
    }
    if (p->has_masks && s->state == SYNC_REQUESTED && s->purpose == SYNC_DIGEST) {
        if (!hints_may_digest(g, now_ms, from, false)) {
            streams_fail(g, now_ms, s);
            return;
        }
        on_masks(g, now_ms, s, from, p);
        send_next(g, s);
    }
    if (p->flags & WIRE_DONE) {
        s->done_in = true;
        adjust_pause(g, now_ms, s, p);
    }
    if (s->done_in && s->done_out && !s->sending)
        on_end(g, now_ms, s);
}

/* Responds to the client's first frame with our challenge and the echo of the client's. These first
 * frames only verify the sessions of both sides, so their other content is ignored. */
static void
on_unverified(struct gossip *g, struct sync *s)
{
    struct wire_packet hello = { 0 };

    GS_ASSERT(s->purpose == SYNC_SERVE);
    send_frame(g, s, &hello);
    s->state = SYNC_VERIFYING;
}

static void
on_seen_as(struct gossip *g, uint64_t now_ms, struct gs_addr *address)
{
    if (address->family == 0 || same_host(address, &g->address) || now_ms < g->syncs.seen_as_ms)
        return;
    g->syncs.seen_as_ms = now_ms + SEEN_AS_EVERY_MS;
    notices_report(&g->records.notices, GOSSIP_EVENT_SEEN_AS,
                   &(struct report){ .address = *address });
    address->family = 0;
}

/* The peer belongs to another mesh, so the stream is closed. A client first completes the
 * handshake, so that the server can report the other mesh too. */
static void
on_other_mesh(struct gossip *g, uint64_t now_ms, struct sync *s)
{
    if (s->state == SYNC_HELLO)
        send_frame(g, s, &(struct wire_packet){ .flags = WIRE_DONE });
    streams_fail(g, now_ms, s);
}

static struct source
source_of(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, struct sync *s,
          const struct session_packet *o, const struct wire_packet *p)
{
    struct source from = { s->purpose == SYNC_SERVE ? SOURCE_ACCEPTED : SOURCE_OPENED, s->address,
                           o->sender, o->key };

    senders_identify(g, now_ms, wall_ms, &from, o, p, &s->session.pair);
    if (from.role == ROLE_FULL) {
        s->has_full_peer = true;
        s->grant_key = from.grant_key;
        s->invite = 0;
    } else if (from.role == ROLE_LIMITED) {
        s->invite = invites_hash(g, &members_find_short_id(&g->members, from.sender)->terms);
        from.is_donor = s->donor == from.sender;
    } else if (s->has_full_peer && senders_accept_key(g, s->grant_key)) {
        from.role = ROLE_FULL;
    }
    s->role = from.role;
    /* This node ignores part of what a limited node or a stranger sends, unless an operator has
     * chosen it as the source of policy (a donor). So an exchange with such a peer must not make
     * this node ready. */
    if (from.role != ROLE_FULL && !from.is_donor)
        s->peer_was_ready = false;
    return from;
}

/* A peer's floor holds for this node too, once this node has all policy of that peer. That is so if
 * their digests are equal, and otherwise at the end of the exchange. */
static void
on_floor(struct gossip *g, uint64_t now_ms, struct sync *s, const struct wire_packet *p,
         uint64_t floor_hlc)
{
    if (!s->has_entries)
        s->peer_floor_hlc = floor_hlc;
    if (p->has_roots && p->roots[GOSSIP_OPERATOR] == g->records.store.roots[GOSSIP_OPERATOR])
        records_raise_floor(&g->records, now_ms, floor_hlc);
}

static void
on_frame(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, struct sync *s,
         const struct session_packet *o, const struct wire_packet *p)
{
    struct source from = source_of(g, now_ms, wall_ms, s, o, p);

    if (!mesh_id_accepts(g, now_ms, &from, o->mesh, p->flags)) {
        on_other_mesh(g, now_ms, s);
        return;
    }
    streams_progress(g, s, now_ms);
    seeds_heard(g, now_ms, &from);
    if (p->seen_as.family != 0)
        s->seen_as = p->seen_as;
    if (from.role == ROLE_FULL)
        on_seen_as(g, now_ms, &s->seen_as);
    if (s->state == SYNC_HELLO && s->purpose != SYNC_SERVE) {
        send_request(g, now_ms, s);
        return;
    }
    s->is_current = true;
    gossip_process(g, now_ms, wall_ms, &from, p);
    s->is_current = false;
    on_floor(g, now_ms, s, p, floor_of_peer(&from, p, wall_ms));
    if (p->has_roots && from.role == ROLE_FULL)
        readiness_heard(g, now_ms, p->flags, p->roots);
    if (s->purpose == SYNC_SERVE)
        serve(g, now_ms, s, &from, p);
    else
        on_reply(g, now_ms, s, &from, p);
}

/* ---- called by the event loop ---- */

void
gossip_stream_opened(struct gossip *g, uint64_t now_ms, uint32_t stream)
{
    struct sync *s = streams_find(g, stream);
    struct wire_packet hello = { 0 };

    if (!s)
        return; /* closed by us in the meantime */
    GS_ASSERT(s->state == SYNC_CONNECTING);
    streams_progress(g, s, now_ms);
    s->state = SYNC_HELLO;
    send_frame(g, s, &hello);
}

static bool
refuse_frame(struct gossip *g, uint64_t now_ms, struct sync *s, enum gossip_refusal why)
{
    g->n.refused_packets[why]++;
    streams_fail(g, now_ms, s);
    return false;
}

/* Verify the sender of a frame. If that fails, the stream is closed. */
static bool
verify_frame(struct gossip *g, uint64_t now_ms, struct sync *s, struct session_packet *o,
             const struct wire_packet *p)
{
    struct session_tokens t = { p->challenge, p->echo };
    bool verified = o->verdict == PACKET_ACCEPTED;

    if (o->verdict == PACKET_ANONYMOUS && s->state != SYNC_HELLO)
        return refuse_frame(g, now_ms, s, o->refusal);
    if (o->verdict == PACKET_ANONYMOUS)
        senders_prove(g, now_ms, &s->address, o, p, &s->session);
    if (!verified)
        verified = session_stream_verify(g->sessions, now_ms, &s->session, o, &t);
    if (verified) {
        sessions_note_key(g->sessions, now_ms, o->key);
        return true;
    }
    if (s->purpose == SYNC_SERVE && s->state == SYNC_HELLO) {
        on_unverified(g, s);
        return false;
    }
    return refuse_frame(g, now_ms, s, o->refusal);
}

void
gossip_stream_frame(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, uint32_t stream,
                    struct gs_slice bytes)
{
    struct sync *s = streams_find(g, stream);
    struct gs_slice *records;
    struct session_packet o;
    struct wire_packet p;
    char *plain;

    if (!s)
        return;
    g->n.received[GOSSIP_STREAM]++;
    g->n.received_bytes[GOSSIP_STREAM] += bytes.len;
    if (bytes.len > FRAME_BYTES_MAX || s->state == SYNC_CONNECTING) {
        (void)refuse_frame(g, now_ms, s, GOSSIP_REFUSAL_JUNK);
        return;
    }
    plain = gs_alloc(bytes.len + 1);
    o = session_decrypt(g->sessions, bytes, &s->session, plain);
    GS_POISON(plain + o.body.len, bytes.len + 1 - o.body.len);
    if (o.verdict == PACKET_REJECTED) {
        senders_refuse(g, now_ms, &s->address, &o);
        streams_fail(g, now_ms, s);
        gs_free(plain);
        return;
    }
    records = gs_calloc(WIRE_PACKET_RECORDS_MAX, sizeof(*records));
    if (wire_read_packet(o.body, &p, records) != GS_E_OK || s->held_count == SYNC_HELD_MAX)
        (void)refuse_frame(g, now_ms, s, GOSSIP_REFUSAL_MALFORMED);
    else if (revocation_refuses(&g->revocation, &o, &p))
        (void)refuse_frame(g, now_ms, s, GOSSIP_REFUSAL_KEY);
    else if (verify_frame(g, now_ms, s, &o, &p))
        on_frame(g, now_ms, wall_ms, s, &o, &p);
    gs_free(records);
    gs_free(plain);
}

void
gossip_stream_sent(struct gossip *g, uint64_t now_ms, uint32_t stream)
{
    struct sync *s = streams_find(g, stream);

    if (!s)
        return;
    GS_ASSERT(s->sending);
    s->sending = false;
    streams_progress(g, s, now_ms);
    if (s->held_count > 0) {
        struct sync_frame f = s->held[0];

        memmove(&s->held[0], &s->held[1], --s->held_count * sizeof(f));
        s->sending = true;
        transmit_frame(g, stream, f.bytes, f.len);
        return;
    }
    send_next(g, s);
    if (s->done_in && s->done_out && !s->sending && s->purpose != SYNC_SERVE)
        on_end(g, now_ms, s);
}
