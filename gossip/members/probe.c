/* probe.c - the failure detector. Start reading at probes_tick() and probe_recv().
 *
 * One member is probed per period, in a shuffled round (SWIM 4.3), so the time between two probes
 * of a member is bounded. The timeout depends on the measured round trip times (RFC 6298) and on
 * this node's own health (Lifeguard, LHA-Probe).
 *
 * Of the nodes that joined with one invite, only one is probed in each round (shares.h), because
 * they probe each other and report what they find. A helper is a node that pings the target on this
 * node's behalf. A limited helper can lie, so its ack is ignored if the target is a full member.
 *
 * "Port unreachable" is stronger evidence than a missing ack, because the member's own host reports
 * it. This node then asks two others to ping the member. If they get the same error, and TCP is
 * refused too, the member is dead without a suspicion. A firewall may refuse only one protocol.
 * If a whole host is down, there is no such error, and the suspicion has to time out. */
#include "gossip/members/probe.h"

#include <gossamer/base/alloc.h>

#include "gossip/core.h"

#define DEATH_CHECK_MS 500
#define TCP_ONLY_MS 5000
/* A node that pings a target for another node waits only this percentage of the probe timeout. Its
 * report of a failure (NACK) then arrives before the other node gives up. */
#define RELAY_PERCENT 80
/* The nodes of one invite may be the target of this many checks whether a process is dead. Each
 * check may need a TCP stream, so they can take at most half of the streams for probes. */
#define INVITE_DEATH_CHECKS_MAX (PROBE_STREAMS_MAX / 2)

void
probes_fini(struct probes *p)
{
    gs_free(p->round.items);
    gs_free(p->accused.items);
}

static uint64_t
clock_us(const struct gossip *g, uint64_t now_ms)
{
    return g->now_us ? g->now_us : now_ms * 1000;
}

static uint64_t
period_ms(const struct gossip *g)
{
    return lag_pause(&g->lag, (uint64_t)g->tuning.probe_ms * (g->probes.health + 1), 12);
}

static uint64_t
timeout_ms(const struct gossip *g, const struct member *m)
{
    uint64_t ms = g->tuning.timeout_ms;

    if (m && m->srtt_us > 0) {
        uint64_t likely = (m->srtt_us + 4u * m->rttvar_us) / 1000 + 1;

        likely = GS_MAX(likely, PROBE_TIMEOUT_MIN_MS);
        ms = GS_MIN(ms, likely);
    }
    return lag_extend(&g->lag, ms * (g->probes.health + 1), 4);
}

void
probe_health(struct gossip *g, int by)
{
    int health = (int)g->probes.health + by;

    g->probes.health = health < 0 ? 0 : (uint32_t)GS_MIN(health, HEALTH_MAX);
}

/* ---- packets ---- */

static void
add_claim_about(const struct gossip *g, const struct member *m, struct packet_builder *room)
{
    struct wire_claim c;

    if (!m)
        return;
    c = member_claim(g, m);
    if (c.state != GOSSIP_ALIVE || c.restarting)
        /* Send the member our claim about it, so that it can refute the claim at once (Lifeguard's
         * buddy system). */
        (void)packet_claim(room, &c);
}

static void
send_probe(struct gossip *g, uint64_t now_ms, uint64_t to, const struct gs_addr *address,
           const struct wire_probe *probe)
{
    const struct member *target =
        probe->type == WIRE_UNREACHABLE ? members_find(&g->members, &probe->target) : NULL;
    const struct member *m = members_find_short_id(&g->members, to);
    struct packet_builder room;

    packet_init(&room);
    room.p.probe = *probe;
    add_claim_about(g, m, &room);
    if (target &&
        /* The node that asked for this ping may have missed that the target is restarting, so send
         * it that claim too. */
        gs_list_linked(&target->restart))
        add_claim_about(g, target, &room);
    if (probe->type == WIRE_PING) {
        room.p.has_roots = true;
        gossip_roots(g, room.p.roots);
    }
    /* Add rumors to the packet. In a mesh with limited nodes, do that only for a full member at its
     * own address. Each rumor is sent a fixed number of times, so a limited node could otherwise
     * use up all those sends with its pings. */
    if (!gossip_has_limited(g) ||
        (m && !terms_are_limited(&m->terms) && gs_addr_eq(&m->address, address)))
        rumor_fill(g, &room);
    transmit_packet(g, now_ms, to, address, &room);
}

static void
send_ping(struct gossip *g, uint64_t now_ms, const struct gs_id *target,
          const struct gs_addr *address, uint32_t sequence)
{
    struct wire_probe p = { .type = WIRE_PING, .sequence = sequence, .target = *target };

    send_probe(g, now_ms, short_id(target), address, &p);
}

static void
send_ping_req(struct gossip *g, uint64_t now_ms, const struct member *helper,
              const struct member *target, uint32_t sequence)
{
    struct wire_probe p = { .type = WIRE_PING_REQ,
                            .sequence = sequence,
                            .target = target->id,
                            .address = target->address };

    send_probe(g, now_ms, short_id(&helper->id), &helper->address, &p);
}

/* ---- help from others ---- */

static void
death_check_end(struct gossip *g, struct death_check *check)
{
    if (check->used && check->stream)
        sync_abandon(g, check->stream);
    check->used = false;
}

/* A death check tests whether a member's process is gone, and may use a TCP stream for that (see
 * probe.h). This frees such streams by ending all death checks of limited members. Those members
 * are then declared dead only when their suspicions time out. */
static void
displace_death_checks(struct gossip *g)
{
    for (size_t i = 0; i < DEATH_CHECKS_MAX; i++) {
        if (g->probes.death_checks[i].invite != 0)
            death_check_end(g, &g->probes.death_checks[i]);
    }
}

/* Opens a stream that probes the member, and returns it, or 0 if there are too many streams. If m
 * is a full member and no stream is free, this first ends the checks of whether limited members are
 * dead, because those checks occupy streams too. */
static uint32_t
probe_by_tcp(struct gossip *g, uint64_t now_ms, const struct member *m)
{
    uint32_t stream = sync_probe(g, now_ms, &m->id, &m->address);

    if (stream != 0 || m->share)
        return stream;
    displace_death_checks(g);
    return sync_probe(g, now_ms, &m->id, &m->address);
}

/* Picks the members that will ping the target m for this node. For a full target, full helpers come
 * first, because only their acks count. Limited helpers fill the remaining places, because their
 * NACKs still shorten the suspicion. */
static void
pick_helpers(struct gossip *g, struct probe_own *o, const struct member *m, struct member **out)
{
    struct member *others[PROBE_HELPERS];
    size_t count;

    o->asked = o->asked_full =
        m->share ? 0 : (unsigned)members_pick_fulls(g, m, out, PROBE_HELPERS);
    count = o->asked < PROBE_HELPERS && g->members.limited > 0
                ? members_pick(g, m, others, PROBE_HELPERS)
                : 0;
    for (size_t i = 0; i < count && o->asked < PROBE_HELPERS; i++) {
        if (m->share || others[i]->share)
            out[o->asked++] = others[i];
    }
}

/* ---- one probe ---- */

static void
end_own(struct gossip *g, uint64_t now_ms)
{
    struct probe_own *o = &g->probes.own;

    if (o->stream)
        sync_abandon(g, o->stream);
    *o = (struct probe_own){ .phase = PROBE_IDLE, .deadline_ms = now_ms };
}

static void
begin_own(struct gossip *g, uint64_t now_ms, struct member *m)
{
    struct probe_own *o = &g->probes.own;

    GS_ASSERT(o->phase == PROBE_IDLE);
    GS_ASSERT(member_is_live(&g->members, m));
    *o = (struct probe_own){ .phase = PROBE_DIRECT,
                             .target = m->id,
                             .sequence = ++g->probes.sequence,
                             .sent_us = clock_us(g, now_ms),
                             .begun_ms = now_ms,
                             .deadline_ms = now_ms + timeout_ms(g, m) };
    g->n.probes++;
    send_ping(g, now_ms, &m->id, &m->address, o->sequence);
}

static void
start_indirect(struct gossip *g, uint64_t now_ms, struct member *m)
{
    struct probe_own *o = &g->probes.own;
    struct member *helpers[PROBE_HELPERS] = { NULL };
    /* A probe ends with its period, but under a high lag it may outlast that. */
    uint64_t end_ms = lag_extend(&g->lag, o->begun_ms + period_ms(g), 8);

    o->phase = PROBE_INDIRECT;
    o->deadline_ms = now_ms + lag_extend(&g->lag, g->tuning.timeout_ms * (g->probes.health + 1), 8);
    if (o->deadline_ms > end_ms && end_ms > now_ms)
        o->deadline_ms = end_ms;
    pick_helpers(g, o, m, helpers);
    for (unsigned i = 0; i < o->asked; i++) {
        GS_ASSERT(helpers[i]);
        o->helpers[i] = helpers[i]->id;
        send_ping_req(g, now_ms, helpers[i], m, o->sequence);
    }
    o->stream = probe_by_tcp(g, now_ms, m);
    o->tcp_failed = o->stream == 0;
}

/* Returns how much a failed probe adds to this node's health score, where higher is worse. A helper
 * sends a NACK if the target does not respond, so a missing NACK suggests that this node itself is
 * not receiving packets. Limited nodes can be silent on purpose, so their silence counts only if no
 * other helper has responded either. */
static int
harm_of(const struct probe_own *o, const struct member *m)
{
    unsigned of_full = (1u << o->asked_full) - 1;
    bool is_deaf = o->asked > 0 && o->nacks == 0;

    if (m->share)
        return is_deaf ? 2 : 0;
    return is_deaf || (o->nacked & of_full) != of_full ? 2 : 1;
}

static void
fail_own(struct gossip *g, uint64_t now_ms, struct member *m)
{
    struct probe_own o = g->probes.own;

    end_own(g, now_ms);
    if (member_defer_failure(m))
        return;
    g->n.probes_failed++;
    member_suspect(g, now_ms, m);
    for (unsigned i = 0; i < o.asked; i++) {
        if (o.nacked & (1u << i))
            member_confirm(g, now_ms, m, &o.helpers[i]);
    }
    if (!o.is_extra)
        probe_health(g, harm_of(&o, m));
    round_accuse_next(g, now_ms, m);
}

static void
succeed_own(struct gossip *g, uint64_t now_ms)
{
    if (!g->probes.own.is_extra)
        probe_health(g, -1);
    end_own(g, now_ms);
}

/* The target of the current probe. Ends the probe and returns NULL if the target is no longer
 * live. */
static struct member *
own_target(struct gossip *g, uint64_t now_ms)
{
    struct probe_own *o = &g->probes.own;
    struct member *m;

    if (o->phase == PROBE_IDLE)
        return NULL;
    m = members_find(&g->members, &o->target);
    if (m && member_is_live(&g->members, m))
        return m;
    end_own(g, now_ms);
    return NULL;
}

/* Fails the probe before its timeout if all helpers and the TCP attempt have failed. This does not
 * check the timeout. Only probes_tick() does, because by then the deadlines have been corrected for
 * any stall of this process. */
static void
settle_own(struct gossip *g, uint64_t now_ms)
{
    struct probe_own *o = &g->probes.own;
    struct member *m = own_target(g, now_ms);
    bool all_helpers_failed = o->asked > 0 && o->nacks == o->asked;

    if (m && o->phase == PROBE_INDIRECT && all_helpers_failed && o->tcp_failed)
        fail_own(g, now_ms, m);
}

static void
step_own(struct gossip *g, uint64_t now_ms)
{
    struct probe_own *o = &g->probes.own;
    struct member *m = own_target(g, now_ms);

    if (!m || now_ms < o->deadline_ms)
        return;
    if (o->phase == PROBE_DIRECT)
        start_indirect(g, now_ms, m);
    else
        fail_own(g, now_ms, m);
}

void
probe_now(struct gossip *g, uint64_t now_ms, const struct member *m)
{
    if (m->record) /* without a record, its address is unknown */
        send_ping(g, now_ms, &m->id, &m->address, ++g->probes.sequence);
}

/* ---- accusations ---- */

static uint64_t
accused_deadline_ms(const struct probes *p)
{
    return p->own.phase == PROBE_IDLE && p->accused.count > 0
               ? p->accused.items[0].at_ms + PROBE_TIMEOUT_MIN_MS
               : UINT64_MAX;
}

static void
probe_next_accused(struct gossip *g, uint64_t now_ms)
{
    struct probes *p = &g->probes;

    while (now_ms >= accused_deadline_ms(p)) {
        struct accusation a = p->accused.items[0];
        struct member *m = members_find(&g->members, &a.member);

        GS_VEC_REMOVE(&p->accused, 0);
        for (size_t i = 0; i < p->accused.count; i++)
            p->accused.items[i].turn -= a.turn;
        if (!m || !m->record || !member_is_presumed_alive(member_hot(&g->members, m)) ||
            m->acked_ms >= a.at_ms)
            continue;
        begin_own(g, now_ms, m);
        p->own.is_extra = true;
    }
}

/* ---- "port unreachable" ---- */

static struct death_check *
death_check_of(struct probes *p, const struct gs_id *target)
{
    for (size_t i = 0; i < DEATH_CHECKS_MAX; i++) {
        if (p->death_checks[i].used && gs_id_eq(&p->death_checks[i].target, target))
            return &p->death_checks[i];
    }
    return NULL;
}

/* Declares the member dead once its host has refused both TCP and UDP. UDP counts as refused if all
 * helpers (the nodes that were asked to ping the member) have reported "port unreachable". If there
 * are no helpers, the result of this node's own ping counts. */
static void
death_check_settle(struct gossip *g, uint64_t now_ms, struct death_check *check)
{
    struct member *m = members_find(&g->members, &check->target);

    if (!check->tcp_refused ||
        (check->asked > 0 ? check->count < check->asked : !check->udp_refused))
        return;
    death_check_end(g, check);
    if (m)
        member_dead(g, now_ms, m);
}

/* Returns a free slot for a death check of this member, or NULL. The nodes that joined with one
 * invite may together use only INVITE_DEATH_CHECKS_MAX slots. If no slot is free and m is a full
 * member, this ends the check of a limited member and returns its slot. */
static struct death_check *
death_check_place(struct gossip *g, const struct member *m)
{
    uint64_t invite = invites_hash(g, &m->terms);
    struct death_check *place = NULL, *of_limited = NULL;
    size_t same = 0;

    for (size_t i = DEATH_CHECKS_MAX; i-- > 0;) {
        struct death_check *check = &g->probes.death_checks[i];

        if (!check->used)
            place = check;
        else if (check->invite != 0)
            of_limited = check;
        same += check->used && check->invite == invite;
    }
    if (invite != 0)
        return same < INVITE_DEATH_CHECKS_MAX ? place : NULL;
    if (!place && of_limited) {
        place = of_limited;
        death_check_end(g, place);
    }
    return place;
}

static void
death_check_start(struct gossip *g, uint64_t now_ms, struct member *m, bool by_tcp)
{
    struct probes *p = &g->probes;
    struct member *helpers[2];
    struct death_check *check = death_check_of(p, &m->id);

    if (check) {
        *(by_tcp ? &check->tcp_refused : &check->udp_refused) = true;
        death_check_settle(g, now_ms, check);
        return;
    }
    if (!member_is_live(&g->members, m) || (!by_tcp && now_ms < m->tcp_only_ms) ||
        member_defer_failure(m))
        return;
    check = death_check_place(g, m);
    if (!check)
        /* No slot is free for a quick check. The member is then declared dead only when its
         * suspicion times out. */
        return;
    *check = (struct death_check){ .used = true,
                                   .target = m->id,
                                   .sequence = ++p->sequence,
                                   .deadline_ms = now_ms + lag_extend(&g->lag, DEATH_CHECK_MS, 4),
                                   .stream = by_tcp ? 0 : probe_by_tcp(g, now_ms, m),
                                   .invite = invites_hash(g, &m->terms),
                                   .udp_refused = !by_tcp,
                                   .tcp_refused = by_tcp };
    check->asked = (unsigned)(m->share ? members_pick : members_pick_fulls)(g, m, helpers, 2);
    if (check->asked == 0 && by_tcp)
        send_ping(g, now_ms, &m->id, &m->address, check->sequence);
    for (unsigned i = 0; i < check->asked; i++) {
        check->helpers[i] = helpers[i]->id;
        send_ping_req(g, now_ms, helpers[i], m, check->sequence);
    }
}

static void
death_check_confirm(struct gossip *g, uint64_t now_ms, struct death_check *check, uint64_t sender)
{
    for (unsigned i = 0; i < check->asked; i++) {
        if (short_id(&check->helpers[i]) == sender && !(check->agreed & (1u << i))) {
            check->agreed |= (uint8_t)(1u << i);
            check->count++;
        }
    }
    death_check_settle(g, now_ms, check);
}

static void
death_check_on_stream(struct gossip *g, uint64_t now_ms, struct death_check *check, bool good,
                      bool gone)
{
    struct member *m = members_find(&g->members, &check->target);

    check->stream = 0;
    check->tcp_refused = check->tcp_refused || gone;
    if (good && m)
        m->tcp_only_ms = now_ms + TCP_ONLY_MS;
    if (good)
        death_check_end(g, check);
    else
        death_check_settle(g, now_ms, check);
}

/* ---- probes for other nodes ---- */

static void
relay_reply(struct gossip *g, uint64_t now_ms, struct probe_relay *r, enum wire_probe_type type)
{
    struct wire_probe p = { .type = type, .sequence = r->their_sequence, .target = r->target };

    GS_ASSERT(r->used);
    r->used = false;
    while (g->probes.relays_end > 0 && !g->probes.relays[g->probes.relays_end - 1].used)
        g->probes.relays_end--;
    send_probe(g, now_ms, r->asker, &r->reply_to, &p);
}

static void
relay_begin(struct gossip *g, uint64_t now_ms, uint64_t asker, const struct gs_addr *from,
            const struct wire_probe *p)
{
    const struct member *m = members_find_short_id(&g->members, asker);
    bool is_for_limited = m && m->share;
    uint64_t wait_ms = lag_extend(&g->lag, g->tuning.timeout_ms * RELAY_PERCENT / 100, 4);
    struct probe_relay *r = NULL;

    if (short_id(&p->target) == short_id(&g->self)) { /* the target is this node */
        struct wire_probe ack = { .type = WIRE_ACK, .sequence = p->sequence };

        send_probe(g, now_ms, asker, from, &ack);
        return;
    }
    for (size_t i = 0; i < PROBE_RELAYS_MAX && !r; i++)
        r = g->probes.relays[i].used ? NULL : &g->probes.relays[i];
    for (size_t i = 0; i < PROBE_RELAYS_MAX && !r && !is_for_limited; i++)
        r = g->probes.relays[i].is_for_limited ? &g->probes.relays[i] : NULL;
    if (!r)
        return; /* too busy; the other node will notice the missing response */
    if (r == &g->probes.relays[g->probes.relays_end])
        g->probes.relays_end++;
    *r = (struct probe_relay){ .used = true,
                               .sequence = ++g->probes.sequence,
                               .their_sequence = p->sequence,
                               .target = p->target,
                               .address = p->address,
                               .reply_to = *from,
                               .asker = asker,
                               .is_for_limited = is_for_limited,
                               .deadline_ms = now_ms + wait_ms };
    send_ping(g, now_ms, &r->target, &r->address, r->sequence);
}

/* ---- responses ---- */

static bool
contains(const struct gs_id *ids, unsigned count, uint64_t sender)
{
    return GS_ANY(i, count, short_id(&ids[i]) == sender);
}

static void
on_own_ack(struct gossip *g, uint64_t now_ms, uint64_t sender)
{
    struct probe_own *o = &g->probes.own;
    struct member *m = members_find(&g->members, &o->target);
    bool direct = sender == short_id(&o->target);

    if (!direct && !contains(o->helpers, m && m->share ? o->asked : o->asked_full, sender))
        /* Ignore the ack, because its sender is not a helper that this node relies on. If the
         * target is a full member, only full helpers count, since a limited one could lie. */
        return;
    if (m && direct && o->phase == PROBE_DIRECT)
        member_rtt(m, (uint32_t)(clock_us(g, now_ms) - o->sent_us));
    succeed_own(g, now_ms);
}

static void
on_ack(struct gossip *g, uint64_t now_ms, uint64_t sender, uint32_t sequence)
{
    struct probes *p = &g->probes;

    if (p->own.phase != PROBE_IDLE && p->own.sequence == sequence) {
        on_own_ack(g, now_ms, sender);
        return;
    }
    for (size_t i = 0; i < p->relays_end; i++) {
        if (p->relays[i].used && p->relays[i].sequence == sequence &&
            sender == short_id(&p->relays[i].target))
            relay_reply(g, now_ms, &p->relays[i], WIRE_ACK);
    }
    for (size_t i = 0; i < DEATH_CHECKS_MAX; i++) {
        /* If a helper has reached the member, it is alive, so its death check ends. */
        if (p->death_checks[i].used && p->death_checks[i].sequence == sequence &&
            contains(p->death_checks[i].helpers, p->death_checks[i].asked, sender))
            death_check_end(g, &p->death_checks[i]);
    }
}

static void
on_nack(struct gossip *g, uint64_t sender, uint32_t sequence)
{
    struct probe_own *o = &g->probes.own;

    if (o->phase != PROBE_INDIRECT || o->sequence != sequence)
        return;
    for (unsigned i = 0; i < o->asked; i++) {
        if (short_id(&o->helpers[i]) == sender && !(o->nacked & (1u << i))) {
            o->nacked |= (uint8_t)(1u << i);
            o->nacks++;
        }
    }
}

static void
on_unreachable(struct gossip *g, uint64_t now_ms, uint64_t sender, uint32_t sequence)
{
    struct probes *p = &g->probes;

    if (p->own.phase == PROBE_INDIRECT && p->own.sequence == sequence) {
        struct member *m = members_find(&g->members, &p->own.target);

        on_nack(g, sender, sequence);
        if (m)
            death_check_start(g, now_ms, m, false);
        return;
    }
    for (size_t i = 0; i < DEATH_CHECKS_MAX; i++) {
        if (p->death_checks[i].used && p->death_checks[i].sequence == sequence)
            death_check_confirm(g, now_ms, &p->death_checks[i], sender);
    }
}

void
probe_recv(struct gossip *g, uint64_t now_ms, uint64_t sender, const struct gs_addr *from,
           const struct wire_probe *p)
{
    struct wire_probe ack = { .type = WIRE_ACK, .sequence = p->sequence };

    switch (p->type) {
    case WIRE_PING:
        /* A ping for another id gets no ack: it was meant for a former owner of this address. */
        if (short_id(&p->target) == short_id(&g->self))
            send_probe(g, now_ms, sender, from, &ack);
        break;
    case WIRE_ACK:
        on_ack(g, now_ms, sender, p->sequence);
        break;
    case WIRE_PING_REQ:
        relay_begin(g, now_ms, sender, from, p);
        break;
    case WIRE_NACK:
        on_nack(g, sender, p->sequence);
        break;
    case WIRE_UNREACHABLE:
        on_unreachable(g, now_ms, sender, p->sequence);
        break;
    }
    settle_own(g, now_ms);
}

void
gossip_unreachable(struct gossip *g, uint64_t now_ms, const struct gs_addr *address)
{
    struct member *m = members_at_address(&g->members, address);

    GS_EACH(struct probe_relay, r, g->probes.relays, g->probes.relays_end) {
        if (r->used && gs_addr_eq(&r->address, address))
            relay_reply(g, now_ms, r, WIRE_UNREACHABLE);
    }
    if (m)
        death_check_start(g, now_ms, m, false);
}

void
probe_tcp_refused(struct gossip *g, uint64_t now_ms, const struct gs_addr *address)
{
    struct member *m = members_at_address(&g->members, address);

    if (m)
        death_check_start(g, now_ms, m, true);
}

bool
probe_is_pending(const struct gossip *g, uint32_t sequence)
{
    const struct probes *p = &g->probes;

    return (p->own.phase != PROBE_IDLE && p->own.sequence == sequence) ||
           GS_ANY(i, p->relays_end, p->relays[i].used && p->relays[i].sequence == sequence);
}

void
probe_stream_done(struct gossip *g, uint64_t now_ms, uint32_t stream, bool good, bool gone)
{
    struct probe_own *o = &g->probes.own;
    struct member *m;

    for (size_t i = 0; i < DEATH_CHECKS_MAX; i++) {
        if (g->probes.death_checks[i].used && g->probes.death_checks[i].stream == stream)
            death_check_on_stream(g, now_ms, &g->probes.death_checks[i], good, gone);
    }
    if (o->phase != PROBE_INDIRECT || o->stream != stream)
        return;
    o->stream = 0;
    if (good) { /* only UDP fails; the member is alive */
        succeed_own(g, now_ms);
        return;
    }
    o->tcp_failed = true;
    m = members_find(&g->members, &o->target);
    if (gone && m)
        death_check_start(g, now_ms, m, true);
    settle_own(g, now_ms);
}

/* ---- time ---- */

void
probes_start(struct gossip *g, uint64_t now_ms)
{
    g->probes.sequence = (uint32_t)gs_rng_next(&g->rng);
    g->probes.next_ms = now_ms + gs_rng_below(&g->rng, g->tuning.probe_ms);
}

static void
step_others(struct gossip *g, uint64_t now_ms)
{
    struct probes *p = &g->probes;

    for (size_t i = 0; i < p->relays_end; i++) {
        if (p->relays[i].used && now_ms >= p->relays[i].deadline_ms)
            relay_reply(g, now_ms, &p->relays[i], WIRE_NACK);
    }
    for (size_t i = 0; i < DEATH_CHECKS_MAX; i++) {
        if (p->death_checks[i].used && now_ms >= p->death_checks[i].deadline_ms)
            death_check_end(g, &p->death_checks[i]);
    }
}

static void
probe_next_in_round(struct gossip *g, uint64_t now_ms)
{
    struct member *m;

    g->probes.next_ms = now_ms + period_ms(g);
    if (g->members.count == 0)
        return;
    members_contact_dead(g, now_ms, period_ms(g));
    m = round_next(g);
    if (m)
        begin_own(g, now_ms, m);
}

void
probes_tick(struct gossip *g, uint64_t now_ms)
{
    step_others(g, now_ms);
    step_own(g, now_ms);
    if (now_ms >= g->probes.next_ms && g->probes.own.phase == PROBE_IDLE)
        probe_next_in_round(g, now_ms);
    probe_next_accused(g, now_ms);
}

uint64_t
probes_deadline_ms(const struct gossip *g)
{
    const struct probes *p = &g->probes;
    uint64_t due = p->own.phase == PROBE_IDLE ? p->next_ms : p->own.deadline_ms;

    due = GS_MIN(due, accused_deadline_ms(p));
    /* The next probe may have been due while the last one was still running. Do not return that
     * past time, because gossip_tick() would take it for a stall of this process. */
    due = GS_MAX(due, p->own.deadline_ms);
    for (size_t i = 0; i < p->relays_end; i++) {
        if (p->relays[i].used && p->relays[i].deadline_ms < due)
            due = p->relays[i].deadline_ms;
    }
    for (size_t i = 0; i < DEATH_CHECKS_MAX; i++) {
        if (p->death_checks[i].used && p->death_checks[i].deadline_ms < due)
            due = p->death_checks[i].deadline_ms;
    }
    return due;
}

void
probes_stalled(struct gossip *g, uint64_t now_ms)
{
    struct probes *p = &g->probes;

    end_own(g, now_ms);
    p->next_ms = now_ms;
    for (size_t i = 0; i < PROBE_RELAYS_MAX; i++)
        /* This process was stalled, so the nodes that asked for these pings have given up by
         * now. */
        p->relays[i].used = false;
    p->relays_end = 0;
    for (size_t i = 0; i < DEATH_CHECKS_MAX; i++)
        death_check_end(g, &p->death_checks[i]);
    probe_health(g, +1);
}

void
probes_check(const struct probes *p)
{
    const struct probe_own *o = &p->own;

    GS_ASSERT(p->health <= HEALTH_MAX);
    GS_ASSERT(p->round_at <= p->round.count);
    GS_ASSERT(o->asked <= PROBE_HELPERS);
    GS_ASSERT(o->nacks <= o->asked);
    for (size_t i = p->relays_end; i < PROBE_RELAYS_MAX; i++)
        GS_ASSERT(!p->relays[i].used);
    GS_ASSERT(o->phase == PROBE_INDIRECT || o->asked == 0);
    GS_ASSERT(o->phase == PROBE_INDIRECT || o->stream == 0);
    GS_EACH(const struct death_check, gone, p->death_checks, DEATH_CHECKS_MAX) {
        GS_ASSERT(gone->count <= gone->asked);
        GS_ASSERT(gone->asked <= GS_COUNT(gone->helpers));
        /* A death check ends as soon as TCP is refused and all helpers have reported "port
         * unreachable". So no check that is still running can be in that state. */
        GS_ASSERT(!gone->used || !gone->tcp_refused || gone->asked == 0 ||
                  gone->count < gone->asked);
    }
}
