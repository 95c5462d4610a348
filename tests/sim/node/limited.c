/* limited.c - meshes with limited nodes: rotations, bans, and nodes that an attacker controls. */
#include "tests/sim/node/limited.h"

#include <signal.h>

#include <gossamer/base/alloc.h>

#include "gossip/core.h"
#include "tests/sim/node/wiretap.h"
#include "tests/sim/path/trouble.h"

#define STATE "/var/lib/gossamer/"
#define GROUP "agents 4 default/tools"
#define NEW_KEY "AAAA456789abcdef0123456789abcdef"
#define LIE "forged by the attacker"

static struct gossip_counters
counters_of(const struct mesh *m, uint32_t node)
{
    struct gossip_counters c;

    gossip_counters(core_of(m, node), &c);
    return c;
}

/* By id, because a former machine may have had the same name. */
static const char *
ban_of(const struct mesh *m, uint32_t node)
{
    static char path[sizeof(BAN) + GS_ID_TEXT];
    char id[GS_ID_TEXT];

    (void)snprintf(path, sizeof(path), BAN "%s", gs_id_text(&keys_of(m, node)->self->id, id));
    return path;
}

/* A new machine takes the place of the node. key: that makes its invite. */
static void
reinstall(struct mesh *m, uint32_t node, const void *key, const char *terms)
{
    struct node *n = &m->nodes[node];

    if (n->process)
        node_kill(n);
    disk_lose(n->machine);
    n->terms = terms;
    whole_invite(n, key, terms);
    node_start(n);
    mesh_until(m, n->process); /* the former process may still hold its ports */
}

/* ---- rotations ---- */

static bool
contains(struct gs_slice bytes, const void *secret, size_t len)
{
    return bytes.len > 0 && memmem(bytes.ptr, bytes.len, secret, len);
}

/* In what a limited node stores, passes to its next process, or gets from a key service. */
static bool
leaks(const struct mesh *m, uint32_t node, const void *secret, size_t len)
{
    static const char *const files[] = { STATE "keys.state", STATE "mesh.state", WHOLE_KEY_FILE };
    const struct identity *i = process_identity(m->nodes[node].process);
    struct gs_buf exported;
    bool found;

    gs_buf_init(&exported, 1 << 20);
    identity_export(i, &exported);
    found = contains(gs_buf_slice(&exported), secret, len) ||
            contains(gs_slice(&i->keychain, sizeof(i->keychain)), secret, len) ||
            contains(gs_buf_slice(&process_identity(m->nodes[0].process)->trust->limited_bundle),
                     secret, len);
    for (size_t k = 0; k < GS_COUNT(files); k++)
        found = found || contains(disk_get(&machines.at[node], files[k]), secret, len);
    gs_buf_fini(&exported);
    return found;
}

static void
expect_no_leak(struct mesh *m)
{
    const struct mesh_key *key = &keys_of(m, 0)->keys[0];
    struct crypto_node_key ca;

    crypto_ca_key(key->bytes, &ca);
    expect(m, leaks(m, 0, key->bytes, sizeof(key->bytes)));
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (!m->nodes[i].process || !keys_of(m, i)->limited)
            continue;
        expect(m, leaks(m, i, key->share.gossip, sizeof(key->share.gossip)));
        expect(m, !leaks(m, i, key->bytes, sizeof(key->bytes)) &&
                      !leaks(m, i, ca.seed, sizeof(ca.seed)));
        expect(m, !leaks(m, i, &key->hash, sizeof(key->hash)));
    }
}

/* Node 1 is full, so it shows that a search would find the key. */
static void
expect_none_received(struct mesh *m, uint8_t (*keys)[CRYPTO_KEY_BYTES], uint32_t count)
{
    uint32_t at_full = 0, shares = 0;

    for (uint32_t k = 0; k < count; k++) {
        char text[CONFIG_KEY_TEXT];
        struct crypto_node_key ca;
        struct key_share share;

        crypto_ca_key(keys[k], &ca);
        key_share_derive(keys[k], &share);
        config_key_text(keys[k], text);
        at_full += wiretap_has(1, keys[k], CRYPTO_KEY_BYTES);
        shares += wiretap_has(2, share.gossip, sizeof(share.gossip));
        for (uint32_t i = 2; i < m->node_count; i++)
            expect(m, !wiretap_has(i, keys[k], CRYPTO_KEY_BYTES) && !wiretap_has(i, text, 40) &&
                          !wiretap_has(i, ca.seed, sizeof(ca.seed)));
    }
    expect(m, at_full > 0 && shares > 0);
    expect(m, wiretap_has(2, &keys_of(m, 3)->self->id, GS_ID_BYTES)); /* gossip is recorded too */
}

static void
get_at_the_first_three(struct mesh *m, struct ask *a)
{
    a->node = &m->nodes[gs_rng_below(&m->rng, 3)];
    if (!a->node->process || !process_is_ready(a->node->process))
        a->node = &m->nodes[0];
}

/* Node 1 is full. It and the last two are away in turn; node 2 is taken over. */
static void
rotate_often(struct mesh *m, uint32_t rotations)
{
    static const uint32_t absent[] = { 4, 3, 1 };
    uint8_t(*keys)[CRYPTO_KEY_BYTES] = gs_calloc(rotations + 1, sizeof(*keys));
    struct load l;

    wiretap_start();
    memcpy(keys[rotations], WHOLE_KEY, sizeof(*keys));
    start_load(m, &l, get_at_the_first_three);
    for (uint32_t i = 0; i < rotations; i++) {
        uint32_t away = absent[i / 3 % GS_COUNT(absent)];

        if (i % 3 == 0)
            trouble_kill(m, away, true);
        post(m, away == 1 ? 0 : gs_rng_below(&m->rng, 2), ROTATE);
        mesh_run(m, 200 * MS);
        expect_no_leak(m);
        memcpy(keys[i], keys_of(m, 0)->keys[0].bytes, sizeof(*keys));
        run_a_while(m, i % 3 == 1 ? 70000 : 1000);
        if (i % 3 != 1)
            continue;
        trouble_kill(m, away, false);
        converge_within(m, 30 * SECOND);
        mesh_until(m, share_key(m, m->node_count));
        (void)whole_take_over(&m->nodes[2]);
        mesh_run(m, 3 * SECOND);
    }
    expect(m, keychain_number(keys_of(m, 4)) == rotations && reaches(m, 4, 2) && reaches(m, 0, 3));
    expect_no_failure(m, &l);
    expect_none_received(m, keys, rotations + 1);
    wiretap_stop();
    gs_free(keys);
}

static void
rotations_leak_nothing(struct mesh *m)
{
    rotate_often(m, m->setup.seed % 10 == 0 ? 102 : 9);
}

static void
a_new_key_file_needs_new_invites(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    whole_invite(&m->nodes[2], (const uint8_t *)NEW_KEY, "n2 1 default/tools");
    whole_signal(&m->nodes[2], SIGHUP);
    for (uint32_t i = 0; i < 2; i++) {
        disk_put(&machines.at[i], WHOLE_KEY_FILE,
                 GS_SLICE("QUFBQTQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"));
        whole_signal(&m->nodes[i], SIGHUP);
    }
    mesh_run(m, 5 * SECOND);
    expect(m, share_key(m, 3));
    post(m, 0, ROTATE);
    mesh_run(m, 700 * SECOND);
    expect(m, share_key(m, 3) && !is_member(m, 0, 3) && reaches(m, 2, 0) && !reaches(m, 3, 0));
}

/* ---- bans ---- */

static void
expect_locked_out(struct mesh *m, uint32_t node)
{
    mesh_run(m, 15 * SECOND);
    expect(m, open_ways(m, node) == 0);
    expect(m, !has_same_key(m, 0, node) && !is_member(m, 0, node) && !is_member(m, 1, node));
    expect(m, !process_is_ready(m->nodes[node].process) || !reaches(m, node, 0));
    expect(m, !reaches(m, 0, node));
}

/* Nodes 2 to 4 are a group. The attacker has node 4, and puts its invite on further machines. */
static void
a_stolen_invite_ends_with_the_ban(struct mesh *m)
{
    char only[128], key[CONFIG_KEY_TEXT];

    for (uint32_t i = 2; i < 5; i++)
        reinstall(m, i, WHOLE_KEY, GROUP);
    converge_within(m, 30 * SECOND);
    expect(m, reaches(m, 4, 0) && status_of(m, 0, BAN, name_of(m, 4)) == 400);
    expect(m, status_of(m, 4, BAN, "n0") == 403 && open_ways(m, 4) == 2);
    (void)snprintf(only, sizeof(only), "%s&only=true", name_of(m, 4));
    expect(m, status_of(m, 0, BAN, only) == 200);
    expect_locked_out(m, 4);
    expect(m, reaches(m, 3, 0) && reaches(m, 2, 3));
    reinstall(m, 4, WHOLE_KEY, GROUP);
    expect_locked_out(m, 4);
    node_kill(&m->nodes[4]); /* now with the gossip key and the new grant of a sibling */
    disk_put(&machines.at[4], STATE "keys.state", disk_get(&machines.at[3], STATE "keys.state"));
    node_start(&m->nodes[4]);
    mesh_run(m, 15 * SECOND);
    expect(m, has_same_key(m, 0, 4) && !is_member(m, 0, 4) && !is_member(m, 2, 4));
    expect(m, !process_is_ready(m->nodes[4].process) &&
                  counters_of(m, 0).denied[GOSSIP_DENIAL_GRANT] > 0);
    expect(m, open_ways(m, 4) == 0);
    trouble_hang(m, 3, true); /* it cannot hold the ban back */
    expect(m, status_of(m, 1, BAN, "agents&group=true") == 200);
    trouble_hang(m, 3, false);
    for (uint32_t i = 2; i < 5; i++)
        expect_locked_out(m, i);
    whole_invite(&m->nodes[2], keys_of(m, 0)->keys[0].bytes,
                 GROUP); /* the operator lets one back in */
    restart(m, 2);
    mesh_until(m, is_member(m, 0, 2) && has_same_key(m, 0, 2));
    mesh_run(m, 5 * SECOND);
    expect(m, reaches(m, 0, 2) && reaches(m, 2, 0));
    node_kill(&m->nodes[4]); /* the attacker gets the mesh key instead */
    disk_lose(&machines.at[4]);
    config_key_text(keys_of(m, 0)->keys[0].bytes, key);
    disk_put(&machines.at[4], WHOLE_KEY_FILE, gs_slice_str(key));
    m->nodes[4].terms = NULL;
    node_start(&m->nodes[4]);
    mesh_run(m, 5 * SECOND);
    expect(m, is_member(m, 0, 4) && open_ways(m, 4) == 2);
}

/* `ban --to` must not rotate to a key for which the node already has an invite. */
static void
a_ban_needs_a_key_that_the_node_lacks(struct mesh *m)
{
    static const char *const keys[] = { NEW_KEY, "BBBB456789abcdef0123456789abcdef" };

    converge_within(m, 10 * SECOND);
    whole_invite(&m->nodes[1], (const uint8_t *)NEW_KEY, "n1 1 default/tools");
    whole_signal(&m->nodes[1], SIGHUP);
    mesh_run(m, 2 * SECOND);
    for (size_t i = 0; i < GS_COUNT(keys); i++) {
        struct apply a = { NULL };

        operator_post(&a, &m->nodes[0], BAN "n1", keys[i]);
        mesh_until(m, a.over);
        expect(m, a.status == (i == 0 ? 400 : 200));
    }
}

/* Node 2 only follows. The seed decides whether the banned nodes are limited. */
static void
two_bans_cross(struct mesh *m)
{
    static const char *const terms[] = { "n2 1 default/tools", "n3 1 default/tools",
                                         "n4 1 default/tools" };
    struct apply first = { NULL }, second = { NULL };

    for (uint32_t i = 2; i < (m->setup.seed % 2 ? 5 : 3); i++) {
        reinstall(m, i, WHOLE_KEY, terms[i - 2]);
        converge_within(m, 30 * SECOND);
    }
    operator_post(&first, &m->nodes[0], ban_of(m, 3), "");
    operator_post(&second, &m->nodes[1], ban_of(m, 4), "");
    mesh_run(m, 25 * SECOND);
    expect(m, first.status == 200 && second.status == 200 && share_key(m, 3));
    expect(m, reaches(m, 2, 0) && !reaches(m, 2, 3) && !reaches(m, 4, 2) && !reaches(m, 3, 0));
}

/* Node 2 is full, and is banned while node 3 is down. Then it gets an invite. */
static void
a_full_node_becomes_limited(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    mesh_run(m, SECOND);
    node_kill(&m->nodes[3]);
    post(m, 0, BAN "n2");
    post(m, 2, ROTATE);
    node_start(&m->nodes[3]);
    mesh_run(m, 20 * SECOND);
    expect(m, has_same_key(m, 0, 3) && !has_same_key(m, 0, 2) && !reaches(m, 3, 2));
    whole_invite(&m->nodes[2], keys_of(m, 0)->keys[0].bytes, "n2 1 default/tools");
    restart(m, 2);
    converge_within(m, 40 * SECOND);
    post(m, 1, ROTATE);
    mesh_until(m, share_key(m, 4));
    expect(m, keys_of(m, 2)->limited && reaches(m, 2, 3) && reaches(m, 3, 2));
    expect_no_leak(m);
}

/* The operator confirms a list, and node 2 leaves meanwhile. */
static void
leaving_fails_no_rotation(struct mesh *m)
{
    const struct identity *i;
    struct identity_rotation rotations[2] = { { .without_count = 0 }, { .without_count = 1 } };
    struct gs_digest plans[2];
    struct gs_id banned;

    converge_within(m, 10 * SECOND);
    mesh_run(m, 3 * SECOND);
    i = process_identity(m->nodes[0].process);
    banned = keys_of(m, 1)->self->id;
    rotations[1].without = &banned;
    for (size_t k = 0; k < 2; k++)
        plans[k] = identity_rotation_plan(i, &rotations[k]);
    post(m, 2, "/api/v1/leave");
    mesh_until(m, !is_member(m, 0, 2));
    mesh_run(m, SECOND);
    for (size_t k = 0; k < 2; k++) {
        struct gs_digest plan = identity_rotation_plan(i, &rotations[k]);

        expect(m, gs_digest_eq(&plan, &plans[k]));
    }
}

/* ---- machines ---- */

static void
get_at_the_last(struct mesh *m, struct ask *a)
{
    a->node = &m->nodes[m->node_count - 1];
}

/* Node 1 has an invite for a further service. */
static void
expect_to_register(struct mesh *m)
{
    char body[128], address[GS_ADDR_TEXT];

    (void)snprintf(body, sizeof(body), "{\"name\":\"agent\",\"instances\":[{\"address\":\"%s\"}]}",
                   gs_addr_text(&m->instances[1].address, address));
    for (int i = 0; i < 2; i++) {
        struct apply a = { NULL };

        operator_post(&a, &m->nodes[1], i == 0 ? "/api/v1/register" : "/api/v1/deregister", body);
        mesh_until(m, a.over);
        expect(m, a.status == 200 && process_has_record(m->nodes[3].process, m->nodes[1].process,
                                                        "default/agent") == (i == 0));
    }
}

static void
traffic_goes_on_without_full_nodes(struct mesh *m)
{
    uint64_t policy;
    struct load l;

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(0, 100)) == 200); /* to nodes 2 and 3 */
    policy = process_policy(m->nodes[0].process);
    start_load(m, &l, get_at_the_last);
    node_kill(&m->nodes[0]);
    converge_within(m, 20 * SECOND);
    restart(m, 1);
    converge_within(m, 5 * SECOND);
    node_kill(&m->nodes[2]);
    converge_within(m, 20 * SECOND);
    node_start(&m->nodes[2]);
    converge_within(m, 10 * SECOND);
    expect_to_register(m);
    disk_lose(&machines.at[0]);
    node_start(&m->nodes[0]);
    mesh_run(m, 20 * SECOND);
    expect(m, !process_is_ready(m->nodes[0].process));
    expect(m, status_of(m, 0, "/api/v1/open?from=", "nobody") == 404);
    post(m, 0, "/api/v1/open?from=n2");
    converge_within(m, 10 * SECOND);
    expect(m, process_policy(m->nodes[0].process) == policy);
    expect_no_failure(m, &l);
}

/* The seed decides whether the invite has room for it. */
static void
a_clone_needs_room_in_its_invite(struct mesh *m)
{
    static const char *const files[] = { STATE "node.key", STATE "keys.state", STATE "mesh.state",
                                         WHOLE_KEY_FILE };
    bool has_room = m->setup.seed % 2;
    struct gs_id id;

    node_kill(&m->nodes[2]);
    reinstall(m, 1, WHOLE_KEY, has_room ? "a 2 default/tools" : "a 1 default/tools");
    converge_within(m, 30 * SECOND);
    mesh_run(m, 3 * SECOND);
    id = keys_of(m, 1)->self->id;
    disk_lose(&machines.at[2]);
    for (size_t i = 0; i < GS_COUNT(files); i++)
        disk_put(&machines.at[2], files[i], disk_get(&machines.at[1], files[i]));
    m->nodes[2].terms = m->nodes[1].terms;
    node_start(&m->nodes[2]);
    mesh_run(m, 15 * SECOND);
    expect(m, m->nodes[2].starts > 2 && gs_id_eq(&keys_of(m, 1)->self->id, &id));
    expect(m, has_room == !gs_slice_eq(disk_get(&machines.at[1], files[0]),
                                       disk_get(&machines.at[2], files[0])));
    if (has_room)
        converge_within(m, 10 * SECOND);
    else
        node_kill(&m->nodes[2]);
}

/* ---- port 4143 ---- */

/* Node 1 has an invite for itself alone. Node 2 is the only member of a group of four. */
static void
machines_that_skip_gossip_need_room(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, intruder_holds_links(m, 1, INTRUDER_OWN_ID, 3, NULL) == 3);
    expect(m, intruder_holds_links(m, 1, INTRUDER_NEW_IDS, 3, NULL) == 0);
    expect(m, node_counters(&m->nodes[0]).refused[REASON_TLS_INVITE_FULL] == 3);
    for (int i = 0; i < 2; i++) /* their places are free again when they have gone */
        expect(m, intruder_holds_links(m, 2, INTRUDER_NEW_IDS, 5, NULL) == 3);
}

static void
expect_calls_of_others(struct mesh *m)
{
    expect(m, reaches(m, 1, 0) && reaches(m, 0, 1) && reaches(m, 3, 0) && reaches(m, 0, 3));
}

/* With this memory limit, all invites together have 65 places. Node 2 takes them before the full
 * node 3 and the other invite have connected. */
static void
an_invite_has_one_share_of_the_connections(struct mesh *m)
{
    uint32_t open;

    converge_within(m, 10 * SECOND);
    open = intruder_holds_links(m, 2, INTRUDER_OWN_ID, 100, expect_calls_of_others);
    expect(m, open >= 32 && open < 65);
}

/* ---- an attacker ---- */

static void
on_woken(struct gossip_call *call)
{
    gs_free(call);
}

static struct gossip_record
pick_record(struct mesh *m, const struct gossip *g)
{
    size_t at = gs_rng_below(&m->rng, (uint32_t)g->records.store.count);
    struct gossip_record r;

    GS_ASSERT(gossip_next_record(g, &at, &r));
    return r;
}

/* One of its records with another value, and often with another writer or key. */
static struct version *
forge_record(struct mesh *m, const struct gossip *g)
{
    struct wire_record w = { pick_record(m, g) };
    struct gossip_record other = pick_record(m, g);
    struct version *v;

    w.r.value = GS_SLICE(LIE);
    w.r.tombstone = false;
    w.r.version.generation += gs_rng_below(&m->rng, 2);
    w.r.version.hlc++;
    if (gs_rng_below(&m->rng, 2))
        w.r.version.writer = gs_rng_below(&m->rng, 2) ? g->self : other.version.writer;
    if (w.r.class == GOSSIP_OWNER && gs_id_eq(&w.r.version.writer, &g->self))
        w.r.key = gs_rng_below(&m->rng, 2) ? GS_SLICE("default/payments") : GS_SLICE("usage/1");
    GS_ASSERT(version_make(&w, &v) == GS_E_OK);
    return v;
}

/* Its core sends a packet like any other, so the lie has a valid proof. */
static void
send_lie(struct mesh *m, uint32_t attacker, const struct member *to, struct packet_builder *room)
{
    struct gossip_call *wake = gs_zalloc(sizeof(*wake));

    transmit_packet(core_of(m, attacker), m->nodes[attacker].loop->now_ms, short_id(&to->id),
                    &to->address, room);
    wake->done = on_woken;
    gossip_loop_call(process_gossip(m->nodes[attacker].process), wake);
    loop_touch(m->nodes[attacker].loop);
}

static void
lie(struct mesh *m, uint32_t attacker)
{
    struct gossip *g = core_of(m, attacker);
    struct version *v = forge_record(m, g);
    struct wire_claim c = { v->r.version.writer, GOSSIP_ALIVE + gs_rng_below(&m->rng, 4),
                            v->r.version.generation,
                            gs_rng_below(&m->rng, 2) ? 7 : INCARNATION_MAX };
    struct packet_builder room;
    struct member *to;

    packet_init(&room);
    (void)packet_record(&room, v->r.bytes);
    if (!gs_id_eq(&c.id, &g->self))
        (void)packet_claim(&room, &c);
    if (members_pick(g, NULL, &to, 1) == 1)
        send_lie(m, attacker, to, &room);
    version_free(v);
}

/* The oracle: each policy version comes from a full node, and each record is its owner's. */
static bool
is_misled(const struct mesh *m, uint32_t node)
{
    const struct gossip *g = core_of(m, node);
    struct gossip_record r;
    struct gossip_node writer;

    for (size_t at = 0; gossip_next_record(g, &at, &r);) {
        if (gs_slice_eq(r.value, GS_SLICE(LIE)))
            return true;
        if (gossip_find_node(g, &r.version.writer, &writer) && terms_are_limited(&writer.terms) &&
            (r.class == GOSSIP_OPERATOR || !terms_allow_record(&writer.terms, r.key)))
            return true;
    }
    return false;
}

/* Nodes 3 and 4 are hostile. Returns true if an honest node has believed a lie. */
static bool
attack(struct mesh *m, uint32_t rounds)
{
    static void (*const troubles[])(struct mesh *, uint32_t, bool) = { trouble_kill, trouble_hang,
                                                                       trouble_cut_off };
    bool misled = false;

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(50, 50)) == 200);
    for (uint32_t round = 0; round < rounds && !misled; round++) {
        void (*trouble)(struct mesh *, uint32_t, bool) =
            troubles[gs_rng_below(&m->rng, GS_COUNT(troubles))];
        uint32_t troubled = 1 + gs_rng_below(&m->rng, 2), weight = gs_rng_below(&m->rng, 100);
        struct apply change = { NULL };

        trouble(m, troubled, true);
        if (gs_rng_below(&m->rng, 3) == 0)
            operator_post(&change, &m->nodes[0], ROTATE, "");
        else
            apply_start(&change, &m->nodes[0], whole_split(weight, 100 - weight));
        for (int i = 0; i < 60; i++) {
            lie(m, 3 + gs_rng_below(&m->rng, 2));
            run_a_while(m, 200);
            if (i == 40)
                trouble(m, troubled, false);
            for (uint32_t n = 0; n < 3; n++)
                misled = misled || (m->nodes[n].process && is_misled(m, n));
        }
        mesh_until(m, change.over);
    }
    return misled;
}

static void
hostile_nodes(struct mesh *m)
{
    expect(m, !attack(m, 3));
    expect(m, counters_of(m, 0).hints > 0);
    converge_within(m, 60 * SECOND);
    mesh_until(m, share_key(m, m->node_count));
}

static void
the_same_lies_succeed_with_the_mesh_key(struct mesh *m)
{
    expect(m, attack(m, 3));
}

/* Returns true if node 2 has the mesh key. */
static bool
start_attacker(struct mesh *m)
{
    converge_within(m, 20 * SECOND);
    mesh_run(m, SECOND);
    wiretap_start();
    return !keys_of(m, 2)->limited;
}

/* Node 2 sends what `forget` sends. */
static void
a_member_that_was_down_gets_the_next_key(struct mesh *m)
{
    bool has_key = start_attacker(m);
    struct wire_claim c = { keys_of(m, 1)->self->id, GOSSIP_LEFT, process_boot(m->nodes[1].process),
                            INCARNATION_MAX };
    char bytes[WIRE_CLAIM_BYTES];
    struct packet_builder room;

    node_kill(&m->nodes[1]);
    converge_within(m, 20 * SECOND);
    packet_init(&room);
    (void)packet_claim(&room, &c);
    send_lie(m, 2, members_find(&core_of(m, 2)->members, &keys_of(m, 0)->self->id), &room);
    mesh_run(m, 2 * SECOND);
    wire_put_claim(bytes, &c);
    expect(m, wiretap_has(0, bytes, sizeof(bytes)));
    wiretap_stop();
    post(m, 0, ROTATE);
    node_start(&m->nodes[1]);
    mesh_run(m, 15 * SECOND);
    expect(m, has_same_key(m, 0, 1) == !has_key);
}

/* Node 2 brings a key of its choice to a limited node, and then to a full one. */
static void
only_a_full_node_hands_out_keys(struct mesh *m)
{
    const uint8_t *key = (const uint8_t *)NEW_KEY;
    bool has_key = start_attacker(m);
    struct key_share share;

    key_share_derive(key, &share);
    for (uint32_t to = 2; to-- > 0;) {
        for (int is_news = 0; is_news < 2; is_news++) {
            expect(m, intruder_fetches_key(m, 2, to, key, is_news) == (has_key || to == 0));
            mesh_run(m, SECOND);
        }
        expect(m, gs_digest_eq(&keys_of(m, to)->keys[0].share.fingerprint, &share.fingerprint) ==
                      has_key);
    }
    expect(m, wiretap_has(0, key, CRYPTO_KEY_BYTES));
    wiretap_stop();
}

static void
only_a_full_node_responds_with_keys(struct mesh *m)
{
    bool has_key = start_attacker(m);

    intruder_serves_key(m, 2, (const uint8_t *)NEW_KEY);
    expect(m, wiretap_has(0, NEW_KEY, CRYPTO_KEY_BYTES));
    expect(m, !memcmp(keys_of(m, 0)->keys[0].bytes, NEW_KEY, CRYPTO_KEY_BYTES) == has_key);
    wiretap_stop();
}

static size_t
count_fetches_elsewhere(struct mesh *m)
{
    const char *events;
    size_t count = 0;

    mesh_run(m, SECOND);
    events = operator_get(&m->nodes[0], "/api/v1/events");
    while ((events = strstr(events, "\"keys.fetched_elsewhere\""))) {
        expect(m, gs_slice_starts(gs_slice_str(strchr(events, ',')), GS_SLICE(",\"name\":\"n1\"")));
        events++;
        count++;
    }
    return count;
}

/* A thief has a copy of the node.key of n1, and uses it on the machine of n2. It gets each new key,
 * as an honest node behind NAT must. But that leaves one event for each key, and a ban ends it. */
static void
a_copied_node_key_leaves_an_event(struct mesh *m)
{
    converge_within(m, 20 * SECOND);
    post(m, 1, ROTATE);
    expect(m, intruder_fetches_key(m, 1, 0, NULL, false) && count_fetches_elsewhere(m) == 0);
    /* The limited node n2 does not get the mesh key, so it causes no event. */
    expect(m, intruder_fetches_key_as(m, 2, 1, 0) && count_fetches_elsewhere(m) == 0);
    for (size_t keys = 1; keys <= 2; keys++) {
        expect(m, intruder_fetches_key_as(m, 1, 2, 0) && count_fetches_elsewhere(m) == keys);
        expect(m, intruder_fetches_key_as(m, 1, 2, 0) && count_fetches_elsewhere(m) == keys);
        post(m, 0, ROTATE);
        mesh_run(m, 15 * SECOND);
    }
    post(m, 0, ROTATE "?without=n1");
    mesh_run(m, 15 * SECOND);
    expect(m, !intruder_fetches_key_as(m, 1, 2, 0));
}

/* clang-format off */
#define SCENARIO(run, count, limited_ones, in_tests)                                               \
    { "limited." #run, run, .where = ONLY_EVERYWHERE, .seeds = in_tests,                           \
      .setup = { WHOLE, .nodes = count, .instances = count, .limited = limited_ones,               \
                 .identity = "mode: mesh" } }
#define INVITED(run, suffix, count, ...)                                                           \
    { "limited." #run suffix, run, .where = ONLY_EVERYWHERE,                                       \
      .setup = { WHOLE, .nodes = count, .instances = count, .identity = "mode: mesh",              \
                 .invites = (const char *const[]){ __VA_ARGS__ } } }
#define ATTACK(run, second)                                                                        \
    INVITED(run, "", 3, NULL, second, "n2 1 default/tools"),                                       \
    INVITED(run, "_as_full", 3, NULL, second, NULL)
/* clang-format on */

const struct scenario_of_path limited_scenarios[] = {
    SCENARIO(rotations_leak_nothing, 5, 3, 1), /* --seed 9, 19, ... rotate a hundred times */
    SCENARIO(a_new_key_file_needs_new_invites, 4, 2, 1),
    SCENARIO(a_stolen_invite_ends_with_the_ban, 5, 3, 1),
    SCENARIO(a_ban_needs_a_key_that_the_node_lacks, 2, 1, 1),
    SCENARIO(leaving_fails_no_rotation, 3, 2, 1),
    SCENARIO(a_copied_node_key_leaves_an_event, 3, 1, 1),
    SCENARIO(two_bans_cross, 5, 0, 2),
    SCENARIO(a_full_node_becomes_limited, 4, 1, 1),
    INVITED(traffic_goes_on_without_full_nodes, "", 4, NULL, "n1 1 default/tools,default/agent",
            "n2 1 default/tools", "n3 1 default/tools"),
    SCENARIO(a_clone_needs_room_in_its_invite, 3, 2, 2),
    INVITED(machines_that_skip_gossip_need_room, "", 3, NULL, "n1 1 default/tools", GROUP),
    { "limited.an_invite_has_one_share_of_the_connections",
      an_invite_has_one_share_of_the_connections, .where = ONLY_EVERYWHERE, .seeds = 1,
      .setup = { WHOLE, .nodes = 4, .instances = 4, .identity = "mode: mesh",
                 .timeouts = { .buffer_mb = 8 },
                 .invites = (const char *const[]){ NULL, "n1 1 default/tools", GROUP, NULL } } },
    SCENARIO(hostile_nodes, 5, 3, 2),
    SCENARIO(the_same_lies_succeed_with_the_mesh_key, 5, 0, 1),
    ATTACK(a_member_that_was_down_gets_the_next_key, NULL),
    ATTACK(only_a_full_node_hands_out_keys, "n1 1 default/tools"),
    ATTACK(only_a_full_node_responds_with_keys, NULL),
    { NULL },
};
