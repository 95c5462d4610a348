/* gossip.c - has the entry points of the core, and passes each packet and each tick to the parts
 * that handle it. Start reading at gossip_recv(): a packet changes nothing unless its session is
 * verified, it can be decoded completely, and all values are in range.
 *
 *     gossip_recv ─▶ session_decrypt ─▶ senders_identify ─▶ gossip_process: claims, records
 *                        │ unverified session     └▶ probe_recv ─▶ responses
 *                        └─▶ a challenge          └▶ sync_roots, pull_announced, pull_requested
 *     gossip_put ─▶ records_put ─▶ unsent ─▶ rumor_tick ─▶ packets
 *     gossip_tick ─▶ members, probes, rumors, syncs, readiness, records: what is due */
#include <gossamer/gossip.h>

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/poison.h>

#include "gossip/core.h"
#include "gossip/sync/floor.h"
#include "gossip/sync/pull.h"

#define EVENT_PAUSE_MAX_MS 400

const char *
gossip_refusal_name(enum gossip_refusal r)
{
    static const char *const names[GOSSIP_REFUSALS] = {
        [GOSSIP_REFUSAL_JUNK] = "junk",       [GOSSIP_REFUSAL_KEY] = "key",
        [GOSSIP_REFUSAL_FORGED] = "forged",   [GOSSIP_REFUSAL_REPLAYED] = "replayed",
        [GOSSIP_REFUSAL_UNKNOWN] = "unknown", [GOSSIP_REFUSAL_MALFORMED] = "malformed",
        [GOSSIP_REFUSAL_OWN] = "own",         [GOSSIP_REFUSAL_MESH] = "mesh",
        [GOSSIP_REFUSAL_SENDER] = "sender",
    };

    GS_ASSERT(r < GOSSIP_REFUSALS);
    return names[r];
}

/* ---- lifecycle ---- */

static struct gs_slice
copy(struct gs_slice s)
{
    return gs_slice(gs_slice_dup(s), s.len);
}

static uint32_t
or_default(uint32_t given, uint32_t usual)
{
    return given ? given : usual;
}

struct gossip *
gossip_new(const struct gossip_options *o)
{
    struct gossip *g = gs_zalloc(sizeof(*g));

    g->self = o->self;
    g->address = o->address;
    g->mesh.preset = o->new_mesh;
    g->name = copy(o->name);
    g->meta = copy(o->meta);
    g->tuning.probe_ms = or_default(o->tuning.probe_ms, PROBE_MS);
    g->tuning.timeout_ms = or_default(o->tuning.timeout_ms, PROBE_TIMEOUT_MS);
    g->tuning.suspect_ms = or_default(o->tuning.suspect_ms, SUSPECT_MIN_MS);
    gs_rng_init(&g->rng, o->seed);
    g->hash_key = gs_rng_seed_from_system();
    records_init(&g->records, o);
    members_init(&g->members, g->hash_key);
    rumors_init(&g->rumors);
    syncs_init(&g->syncs);
    readiness_init(&g->readiness);
    g->readiness.needs_majority = !o->has_other_source;
    outbox_init(&g->outbox);
    g->admission = (struct admission){ .audit_ms = UINT64_MAX };
    if (o->address.family == 0)
        return g;
    GS_ASSERT(o->name.len > 0 && o->name.len <= GOSSIP_NAME_MAX);
    GS_ASSERT(o->meta.len <= GOSSIP_META_MAX);
    GS_ASSERT(o->keys && o->keys->count > 0);
    GS_ASSERT(o->boot > 0);
    GS_ASSERT(o->key && o->grant);
    g->sessions = sessions_new(o->key, o->session, o->keys);
    clone_init(&g->clone, o);
    senders_init(&g->senders, o->grant);
    self_publish(g, 0);
    members_add_self(g);
    return g;
}

void
gossip_free(struct gossip *g)
{
    if (!g)
        return;
    rumors_fini(&g->rumors);
    gs_free(g->revocation.senders);
    gs_buf_fini(&g->senders.grant);
    gs_free(g->invites.rules.items);
    members_fini(&g->members);
    records_fini(&g->records);
    probes_fini(&g->probes);
    syncs_fini(&g->syncs);
    outbox_fini(&g->outbox);
    sessions_free(g->sessions);
    gs_free((void *)(uintptr_t)g->name.ptr);
    gs_free((void *)(uintptr_t)g->meta.ptr);
    explicit_bzero(&g->clone.key, sizeof(g->clone.key));
    gs_free(g);
}

void
gossip_set_keys(struct gossip *g, uint64_t now_ms, const struct crypto_keyring *keys)
{
    sessions_set_keys(g->sessions, keys);
    /* Contact the seeds again, because peers may have refused our packets under the former keys. */
    seeds_retry(g, now_ms);
}

uint64_t
gossip_key_used_ms(const struct gossip *g, uint32_t key)
{
    return sessions_key_used_ms(g->sessions, key);
}

void
gossip_clock_us(struct gossip *g, uint64_t now_us)
{
    g->now_us = now_us;
}

void
gossip_join(struct gossip *g, uint64_t now_ms, const struct gs_addr *seeds, size_t count)
{
    GS_ASSERT(g->sessions);
    probes_start(g, now_ms);
    gossip_set_seeds(g, now_ms, seeds, count);
    readiness_join(g, now_ms);
    /* Peers drop the tombstones of this node's former process, so a list must replace them. */
    if (g->readiness.had_members)
        self_plan_list(g, now_ms);
    seeds_retry(g, now_ms);
    seeds_tick(g, now_ms);
}

void
gossip_set_meta(struct gossip *g, uint64_t now_ms, struct gs_slice meta)
{
    GS_ASSERT(g->sessions);
    GS_ASSERT(meta.len <= GOSSIP_META_MAX);
    gs_free((void *)(uintptr_t)g->meta.ptr);
    g->meta = copy(meta);
    self_publish(g, now_ms);
}

static void
withdraw_all(struct gossip *g, uint64_t now_ms)
{
    struct gossip_record r;

    for (size_t at = 0; gossip_next_record(g, &at, &r);) {
        struct gossip_put_result ignored;
        struct gs_why why;

        if (records_is_own(&g->records, &r) && !r.tombstone && r.kind >= GOSSIP_KIND_USER &&
            !key_list_is(&r)) {
            /* Keep r, because replacing the record would otherwise free r.key. */
            gossip_record_keep(&r);
            (void)!records_put_own(
                &g->records, now_ms,
                &(struct gossip_op){ .kind = r.kind, .key = r.key, .remove = true }, &ignored,
                &why);
            gossip_record_drop(&r);
        }
    }
}

void
gossip_leave(struct gossip *g, uint64_t now_ms)
{
    uint32_t former = g->members.incarnation;

    if (g->members.leaving)
        return;
    withdraw_all(g, now_ms);
    (void)self_write_list(g, now_ms); /* or the tombstones would stay as long as the member */
    g->members.root -= member_digest(&g->self, g->records.boot, former, GOSSIP_ALIVE);
    g->members.incarnation++;
    g->members.leaving = true;
    members_add_self(g);
    g->left_ms = now_ms + LEAVE_MS;
    if (g->sessions)
        rumor_own(g, now_ms);
    hints_announce(g, now_ms);
}

bool
gossip_has_left(const struct gossip *g)
{
    return g->members.leaving &&
           (g->clone.state == CLONE_SILENT || g->rumors.flush_ms == UINT64_MAX || g->left_ms == 0);
}

/* Like gossip_leave(), this raises the node's incarnation number. That has two effects. It ends all
 * suspicions of this node. It also changes the digest of all members, so nodes that miss the
 * announcement of the restart get it in their next digest exchange. */
void
gossip_restart(struct gossip *g, uint64_t now_ms)
{
    uint32_t former = g->members.incarnation;

    if (g->members.leaving || g->members.restarting)
        return;
    g->members.incarnation++;
    g->members.restarting = true;
    members_replace_self(g, g->records.boot, former);
    g->restart_ms = now_ms + RESTART_ANNOUNCE_MS;
    if (g->sessions)
        rumor_own(g, now_ms);
    hints_announce(g, now_ms);
}

bool
gossip_restart_announced(const struct gossip *g)
{
    return g->members.restarting && (g->clone.state == CLONE_SILENT || g->restart_ms == 0 ||
                                     !gs_list_linked(&g->rumors.own.link));
}

void
gossip_resume(struct gossip *g, uint64_t now_ms, uint64_t session)
{
    struct gossip_action ignored;

    syncs_close(g);
    while (gossip_next_action(g, &ignored))
        ;
    g->members.restarting = false;
    g->restart_ms = g->own.boot_ms = 0;
    sessions_renew(g->sessions, session);
    self_exceed(g, now_ms, g->records.boot + 1);
    clone_renew(&g->clone, g->records.boot, session);
    self_publish(g, now_ms);
    g->readiness.limited_seen = false;
    /* Contact a peer again. The process that failed to take over may have received updates in the
     * meantime, which this process lacks. */
    g->readiness.peer_seen = false;
    seeds_retry(g, now_ms);
}

bool
gossip_is_ready(const struct gossip *g)
{
    return g->readiness.ready;
}

/* ---- processing packets ---- */

static void
merge_all(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct source *from,
          const struct wire_packet *p)
{
    struct wire_claim_at at = { 0 };
    struct wire_claim c;

    for (size_t i = 0; i < p->record_count; i++) {
        if (!floor_is_missing_for(g, from, p, p->records[i]))
            (void)gossip_merge_record(g, now_ms, wall_ms, from, p->records[i]);
    }
    while (wire_next_claim(p, &at, &c)) {
        if (c.boot > records_ceiling(wall_ms))
            g->n.refused++;
        else
            (void)member_merge(g, now_ms, &c, from);
    }
}

void
gossip_process(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct source *from,
               const struct wire_packet *p)
{
    struct member *m = members_find_short_id(&g->members, from->sender);

    if (m && (from->kind == SOURCE_OPENED || p->probe.type == WIRE_ACK))
        admission_proven(g, m);
    if (m && from->kind == SOURCE_DATAGRAM && p->probe.type == WIRE_ACK)
        m->acked_ms = now_ms;
    if (from->role == ROLE_FULL) {
        lag_on_packet(&g->lag, now_ms, from->sender, p);
        merge_all(g, now_ms, wall_ms, from, p);
    } else {
        hints_process(g, now_ms, wall_ms, from, p);
    }
    if (m)
        member_heard(m, now_ms);
}

/* ---- datagrams ---- */

static void
refuse(struct gossip *g, enum gossip_refusal why)
{
    GS_ASSERT(why < GOSSIP_REFUSALS);
    g->n.refused_packets[why]++;
}

/* Responds to a packet of an unverified session with a challenge, and also with an ack if the
 * packet was a ping. The response exceeds the size of the request by at most KEY_FIELD_BYTES, which
 * is room for this node's public key. So it cannot amplify an attack. */
static void
challenge(struct gossip *g, uint64_t now_ms, const struct gs_addr *from,
          const struct session_packet *o, const struct wire_packet *p, size_t answered_bytes)
{
    struct packet_builder room;
    size_t before = g->outbox.count;

    if (!session_may_challenge(g->sessions, now_ms, o))
        return;
    packet_init(&room);
    if (p->probe.type == WIRE_PING && short_id(&p->probe.target) == short_id(&g->self))
        room.p.probe = (struct wire_probe){ .type = WIRE_ACK, .sequence = p->probe.sequence };
    else if (gossip_flags(g) == 0 && p->echo == 0)
        /* When the peer responds to this packet, it may not have verified our session, and so may
         * not send much more than it has received. Pad this packet, so that the response has room
         * for the peer's flags. */
        room.p.pad = GS_SLICE("-");
    if (o->verdict == PACKET_ANONYMOUS)
        transmit_to_anonymous(g, o, from, p->challenge);
    else
        transmit_packet(g, now_ms, o->sender, from, &room);
    transmit_limit_last(g, before, answered_bytes + KEY_FIELD_BYTES);
    g->n.challenges++;
}

static void
on_roots(struct gossip *g, uint64_t now_ms, const struct source *from, const struct wire_packet *p)
{
    if (from->role == ROLE_FULL)
        hints_on_full_roots(g, now_ms, from->sender, p->roots);
    sync_roots(g, now_ms, &from->address, p->roots);
    if (from->role != ROLE_FULL)
        return;
    readiness_heard(g, now_ms, p->flags, p->roots);
    if (!g->readiness.ready && (p->flags & WIRE_READY))
        sync_contact(g, now_ms, &from->address);
}

/* The sender has the gossip key, but is not a member with a valid grant. Ask it for its node
 * record, which has the grant. If it has announced a record that is too large for a datagram, fetch
 * that over a stream. */
static void
meet_stranger(struct gossip *g, uint64_t now_ms, const struct source *from,
              const struct session_packet *o, const struct wire_packet *p)
{
    if ((p->flags & WIRE_LARGE) && p->announce.len == WIRE_NOTE_BYTES)
        pull_announced(g, now_ms, from, p->announce, true);
    if (p->probe.type != WIRE_ACK && !from->is_surplus && !g->members.leaving &&
        session_may_ask(g->sessions, now_ms, o->sender))
        hints_ask(g, now_ms, from->sender, &from->address, WIRE_ASK_RECORD);
}

static void
process_datagram(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct gs_addr *from,
                 const struct session_packet *o, const struct wire_packet *p)
{
    struct source source = { SOURCE_DATAGRAM, *from, o->sender, o->key };
    const struct session_pair *known = session_pair(g->sessions, o->sender);
    struct session_pair pair = known ? *known : (struct session_pair){ 0 };
    uint32_t asked = p->flags & (WIRE_ASK_CLAIM | WIRE_ASK_RECORD);
    uint64_t sender = o->sender;
    bool is_going = g->members.leaving || g->members.restarting;

    senders_identify(g, now_ms, wall_ms, &source, o, p, &pair);
    seeds_heard(g, now_ms, &source);
    if (p->flags & WIRE_KNOCK)
        challenge(g, now_ms, from, o, p, PACKET_BYTES_MAX);
    if (source.role == ROLE_FULL)
        mesh_id_reunite(g, now_ms, sender, o->mesh, p);
    if (!mesh_id_accepts(g, now_ms, &source, o->mesh, p->flags) || (p->flags & WIRE_KNOCK))
        return;
    gossip_process(g, now_ms, wall_ms, &source, p);
    if ((source.role == ROLE_STRANGER ? asked : asked & WIRE_ASK_RECORD) &&
        !hints_may_pull(g, now_ms, &source))
        asked = 0;
    if (asked != 0 || (p->challenge != 0 && gossip_has_limited(g) && is_going))
        hints_answer(g, now_ms, sender, from, asked);
    if (p->probe.type == WIRE_PING_REQ ? hints_may_relay(g, now_ms, &source, &p->probe)
                                       : p->probe.type != 0)
        probe_recv(g, now_ms, sender, from, &p->probe);
    if (source.role == ROLE_STRANGER) {
        meet_stranger(g, now_ms, &source, o, p);
        return;
    }
    if (p->announce.len > 0)
        pull_announced(g, now_ms, &source, p->announce, p->flags & WIRE_LARGE);
    if (p->pull.len > 0 && hints_may_pull(g, now_ms, &source))
        pull_requested(g, now_ms, sender, from, p->pull);
    if (p->has_roots)
        on_roots(g, now_ms, &source, p);
}

/* p is a copy of a packet that this node has sent. Returns true if it is worth sending again. The
 * only packet that is not is a bare ping whose probe has ended, for example because the peer sent
 * the ack together with its challenge. */
static bool
is_still_wanted(const struct gossip *g, const struct wire_packet *p)
{
    bool has_news = p->claims.len > 0 || p->record_count > 0 || p->announce.len > 0;
    bool has_request = p->pull.len > 0 || (p->flags & (WIRE_ASK_CLAIM | WIRE_ASK_RECORD));

    return p->probe.type != WIRE_PING || has_news || has_request ||
           probe_is_pending(g, p->probe.sequence);
}

/* The peer has sent a challenge, which means that it had not verified our session and has ignored
 * our recent packets. Send them again, this time with the echo of that challenge. */
static void
resend(struct gossip *g, uint64_t now_ms, uint64_t peer)
{
    struct gs_slice records[WIRE_PACKET_RECORDS_MAX];
    struct outbox_kept k;

    while (outbox_take_kept(&g->outbox, peer, &k)) {
        struct wire_packet p;

        GS_ASSERT(wire_read_packet(gs_buf_slice(&k.body), &p, records) == GS_E_OK);
        if (k.at_ms + OUTBOX_KEPT_MS > now_ms && is_still_wanted(g, &p))
            transmit_again(g, now_ms, &k, &p);
        gs_buf_fini(&k.body);
    }
}

/* Handles a packet whose sender has this node's own id. Either one of the seed addresses leads back
 * to this node, or a clone (another process with the same node key) has sent it. */
static void
process_own(struct gossip *g, uint64_t now_ms, const struct gs_addr *from,
            const struct session_packet *o, struct gs_slice *records)
{
    struct wire_packet p;

    if (wire_read_packet(o->body, &p, records) != GS_E_OK)
        return;
    if (session_is_own(g->sessions, o->session) && (p.flags & WIRE_KNOCK))
        seeds_heard(g, now_ms, &(struct source){ SOURCE_DATAGRAM, *from, o->sender, o->key });
    clone_on_packet(g, now_ms, &p);
}

void
gossip_recv(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct gs_addr *from,
            struct gs_slice bytes)
{
    struct gs_slice records[WIRE_PACKET_RECORDS_MAX];
    char plain[PACKET_BYTES_MAX];
    struct session_packet o;
    struct session_tokens t;
    struct wire_packet p;
    bool began;

    GS_ASSERT(g->sessions);
    if (g->clone.state == CLONE_SILENT)
        return;
    g->n.received[GOSSIP_DATAGRAM]++;
    g->n.received_bytes[GOSSIP_DATAGRAM] += bytes.len;
    if (bytes.len > PACKET_BYTES_MAX || from->port == 0) {
        refuse(g, GOSSIP_REFUSAL_JUNK);
        return;
    }
    o = session_decrypt(g->sessions, bytes, NULL, plain);
    GS_POISON_REST_LOCAL(plain, o.body.len);
    if (o.verdict == PACKET_REJECTED) {
        senders_refuse(g, now_ms, from, &o);
        if (o.refusal == GOSSIP_REFUSAL_OWN)
            process_own(g, now_ms, from, &o, records);
        return;
    }
    if (g->members.leaving && o.verdict != PACKET_ACCEPTED && !gossip_has_limited(g))
        return;
    if (wire_read_packet(o.body, &p, records) != GS_E_OK) {
        refuse(g, GOSSIP_REFUSAL_MALFORMED);
        return;
    }
    if (revocation_refuses(&g->revocation, &o, &p)) {
        refuse(g, GOSSIP_REFUSAL_KEY);
        return;
    }
    if (o.verdict == PACKET_ANONYMOUS)
        senders_prove(g, now_ms, from, &o, &p, NULL);
    t = (struct session_tokens){ p.challenge, p.echo };
    began = o.verdict != PACKET_ANONYMOUS && session_verify(g->sessions, now_ms, &o, &t);
    if (o.verdict != PACKET_ACCEPTED && !began) {
        refuse(g, o.refusal);
        challenge(g, now_ms, from, &o, &p, bytes.len);
        return;
    }
    sessions_note_key(g->sessions, now_ms, o.key);
    process_datagram(g, now_ms, wall_ms, from, &o, &p);
    if (p.challenge != 0)
        resend(g, now_ms, o.sender);
}

void
gossip_suspect_hint(struct gossip *g, uint64_t now_ms, const struct gs_id *id)
{
    struct member *m = members_find(&g->members, id);

    if (m && member_is_live(&g->members, m))
        probe_now(g, now_ms, m);
}

/* ---- time ---- */

static uint64_t
earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Returns the time of the next timeout that would count against another node, such as the end of a
 * probe or of a suspicion. */
static uint64_t
accusation_deadline_ms(const struct gossip *g)
{
    return earlier(members_deadline_ms(g), probes_deadline_ms(g));
}

/* Only the timers of probes and rumors show the lag. Some others are set to a time in the past,
 * which means "at once". A rumor that is sent at once does not count either: the node has the CPU
 * at that moment, so the rumor would always look punctual. */
static void
measure_lag(struct gossip *g, uint64_t now_ms)
{
    uint64_t due = earlier(probes_deadline_ms(g), g->rumors.flush_ms ?: UINT64_MAX);

    if (now_ms >= due)
        lag_on_timer(&g->lag, now_ms, due);
}

/* If this process did not run for a while, extend all timeouts that passed meanwhile.
 *
 * usual_lag_ms is how late the timers before this one were. A timer that is about as late as those
 * is no stall, because the timeouts already allow for that lag. Otherwise a node that stays short
 * of CPU would abandon every probe, and never detect a silent member. */
static void
handle_stall(struct gossip *g, uint64_t now_ms, uint64_t usual_lag_ms)
{
    uint64_t due = accusation_deadline_ms(g);
    uint64_t slack = g->tuning.timeout_ms / 5;
    uint64_t late_ms;

    slack = GS_MAX(slack, STALL_MS);
    if (due == UINT64_MAX || now_ms <= due + slack + 2 * usual_lag_ms)
        return;
    late_ms = now_ms - due;
    g->n.stalls++;
    members_stalled(g, late_ms);
    probes_stalled(g, now_ms);
}

void
gossip_tick(struct gossip *g, uint64_t now_ms)
{
    uint64_t usual_lag_ms = g->lag.own_ms;

    records_tick(&g->records, now_ms);
    if (!g->sessions || !g->readiness.started || g->clone.state == CLONE_SILENT)
        return;
    if (g->members.leaving) {
        rumor_tick(g, now_ms);
        if (now_ms >= g->left_ms)
            g->left_ms = 0;
        return;
    }
    if (now_ms >= g->restart_ms)
        g->restart_ms = 0;
    measure_lag(g, now_ms);
    handle_stall(g, now_ms, usual_lag_ms);
    probes_tick(g, now_ms);
    members_tick(g, now_ms);
    syncs_tick(g, now_ms);
    admission_tick(g, now_ms);
    self_tick(g, now_ms);
    seeds_tick(g, now_ms);
    readiness_tick(g, now_ms);
    mesh_id_tick(g, now_ms);
    clone_tick(g, now_ms);
    hints_tick(g, now_ms);
    rumor_tick(g, now_ms);
}

uint64_t
gossip_deadline_ms(const struct gossip *g)
{
    uint64_t due = records_deadline_ms(&g->records);

    if (!g->sessions || !g->readiness.started || g->clone.state == CLONE_SILENT)
        return due;
    due = earlier(due, gs_list_empty(&g->records.unsent) ? g->rumors.flush_ms : 0);
    if (g->members.leaving)
        return g->left_ms ? earlier(due, g->left_ms) : due;
    if (g->restart_ms != 0)
        due = earlier(due, g->restart_ms);
    due = earlier(due, accusation_deadline_ms(g));
    due = earlier(due, earlier(syncs_deadline_ms(g), hints_deadline_ms(g)));
    due = earlier(due, earlier(g->seeds.retry_ms, g->admission.audit_ms));
    due = earlier(due, earlier(self_deadline_ms(g), clone_deadline_ms(g)));
    return earlier(due, readiness_deadline_ms(g));
}

/* ---- records ---- */

gs_err
gossip_put(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct gossip_op *ops,
           size_t n, struct gossip_put_result *results, struct gs_why *why)
{
    if (gossip_is_limited(g))
        return gs_refuse(why, GS_E_DENIED, "a limited node cannot change policy");
    if (g->sessions && quota_check_put(g, ops, n, why) != GS_E_OK)
        return GS_E_LIMIT;
    return records_put(&g->records, now_ms, wall_ms, ops, n, results, why);
}

gs_err
gossip_check_room(struct gossip *g, const struct gossip_op *ops, size_t n, struct gs_why *why)
{
    struct quota_use before = g->quota;
    gs_err e = quota_check_put(g, ops, n, why);

    g->quota = before;
    return e;
}

bool
gossip_find(const struct gossip *g, enum gossip_class class, const struct gs_id *owner,
            struct gs_slice key, struct gossip_record *out)
{
    return records_find(&g->records, class, owner, key, out);
}

bool
gossip_next_record(const struct gossip *g, size_t *at, struct gossip_record *out)
{
    if (*at >= g->records.store.count)
        return false;
    *out = g->records.store.items[(*at)++]->current->r;
    return true;
}

size_t
gossip_history(const struct gossip *g, struct gs_slice key, struct gossip_former *out, size_t max)
{
    struct store_key k = { .class = GOSSIP_OPERATOR, .key = key };
    const struct record *r = store_find(&g->records.store, &k);
    size_t count = 0;

    for (; r && count < r->former_count && count < max; count++)
        out[count] = (struct gossip_former){ r->former[count].v->r, r->former[count].conflict };
    return count;
}

uint64_t
gossip_hlc(const struct gossip *g)
{
    return g->records.clock.last;
}

/* ---- actions and events ---- */

bool
gossip_next_action(struct gossip *g, struct gossip_action *out)
{
    return outbox_next(&g->outbox, out);
}

bool
gossip_next_event(struct gossip *g, struct gossip_event *out)
{
    if (members_next_event(g, out))
        return true;
    while (records_next_event(&g->records, out)) {
        if (out->type != GOSSIP_EVENT_UNKNOWN_KEY || gossip_find_node(g, &out->sender, &out->node))
            return true;
    }
    if (!g->readiness.ready || g->readiness.reported)
        return false;
    /* READY comes last, so the caller has seen all policy events by then. */
    g->readiness.reported = true;
    *out = (struct gossip_event){ .type = GOSSIP_EVENT_READY,
                                  .has_caught_up = g->readiness.has_caught_up };
    return true;
}

bool
gossip_has_event(const struct gossip *g)
{
    return records_has_event(&g->records) || !gs_list_empty(&g->members.changed) ||
           (g->readiness.ready && !g->readiness.reported);
}

uint64_t
gossip_event_pause_ms(const struct gossip *g)
{
    return earlier(2 * lag_of_mesh(&g->lag), EVENT_PAUSE_MAX_MS);
}

/* ---- members ---- */

bool
gossip_next_node(const struct gossip *g, size_t *at, struct gossip_node *out)
{
    while (*at < g->members.count) {
        const struct member_hot *h = &g->members.items[(*at)++];

        if (!h->has_record)
            continue;
        *out = member_node(g, h->cold);
        return true;
    }
    return false;
}

bool
gossip_find_node(const struct gossip *g, const struct gs_id *id, struct gossip_node *out)
{
    const struct member *m = members_find(&g->members, id);

    if (!m || !m->record)
        return false;
    *out = member_node(g, m);
    return true;
}

struct gossip_node
gossip_self(const struct gossip *g)
{
    return (struct gossip_node){ .id = g->self,
                                 .state = g->members.leaving ? GOSSIP_LEFT : GOSSIP_ALIVE,
                                 .boot = g->records.boot,
                                 .incarnation = g->members.incarnation,
                                 .restarting = g->members.restarting && !g->members.leaving,
                                 .address = g->address,
                                 .name = g->name,
                                 .meta = g->meta,
                                 .grant = gs_buf_slice(&g->senders.grant),
                                 .terms = g->senders.terms };
}

static uint32_t
count_rumors(const struct rumors *r)
{
    uint32_t n = 0;

    GS_LIST_EACH(at, &r->claims)
        n++;
    GS_LIST_EACH(at, &r->late_claims)
        n++;
    GS_LIST_EACH(at, &r->backlog)
        n++;
    GS_LIST_EACH(at, &r->records)
        n++;
    return n;
}

void
gossip_counters(const struct gossip *g, struct gossip_counters *out)
{
    *out = g->n;
    records_counters(&g->records, out);
    out->health = g->probes.health;
    out->lag_ms = lag_of_mesh(&g->lag);
    for (size_t i = 0; i < GS_COUNT(out->nodes); i++)
        out->nodes[i] = (uint32_t)g->members.by_state[i];
    out->rumors = count_rumors(&g->rumors);
}

void
gossip_check(const struct gossip *g)
{
    records_check(&g->records);
    members_check(g);
    rumors_check(&g->rumors);
    probes_check(&g->probes);
    readiness_check(&g->readiness);
    syncs_check(g);
    if (g->sessions)
        sessions_check(g->sessions);
}
