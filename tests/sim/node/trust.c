/* trust.c - key rotation, bans, certificates that expire, and changes of identity.mode. */
#include "tests/sim/node/trust.h"

#include <signal.h>

#include <gossamer/base/clock.h>

#include "mesh/model/config/config.h"
#include "mesh/node/identity/identity.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/path/trouble.h"
#include "tests/unit/certs.h"

#define OFF "mode: off"
#define MESH "mode: mesh"
#define FILES WHOLE_FILES
#define DAY (24 * 3600 * (int64_t)SECOND)

/* ---- rotation ---- */

static void
rotation_under_load(struct mesh *m)
{
    struct call *streams[6];
    struct load l;

    start_load(m, &l, post_anywhere);
    for (size_t i = 0; i < GS_COUNT(streams); i++)
        streams[i] = ask_start(m, &(struct ask){ .method = "POST", .how = "late:70000" });
    for (int i = 0; i < 3; i++) {
        post(m, gs_rng_below(&m->rng, m->node_count), ROTATE);
        run_a_while(m, 1000);
    }
    mesh_run(m, 70 * SECOND);
    expect(m, share_key(m, m->node_count) && keychain_number(keys_of(m, 0)) == 3);
    expect(m, keys_of(m, 0)->key_count == 1);
    expect_no_refusal(m);
    for (uint32_t i = 0; i < m->node_count; i++) { /* with the first key in their files */
        restart(m, i);
        converge_within(m, 5 * SECOND);
        expect(m, key_files_is_outdated(process_identity(m->nodes[i].process)));
    }
    expect_no_failure(m, &l);
    for (size_t i = 0; i < GS_COUNT(streams); i++)
        expect(m, streams[i]->status == 200);
}

static void
a_node_misses_two_rotations(struct mesh *m)
{
    static void (*const absences[])(struct mesh *, uint32_t, bool) = { trouble_cut_off,
                                                                       trouble_kill, trouble_hang };
    void (*absent)(struct mesh *, uint32_t, bool) = absences[m->setup.seed % GS_COUNT(absences)];

    converge_within(m, 10 * SECOND);
    mesh_run(m, SECOND);
    absent(m, 4, true);
    run_a_while(m, 2000);
    post(m, 0, ROTATE);
    post(m, 1, ROTATE);
    run_a_while(m, 120000);
    absent(m, 4, false);
    converge_within(m, 30 * SECOND);
    mesh_until(m, share_key(m, 5));
    expect(m, reaches(m, 4, 0) && reaches(m, 0, 4));
}

static void
both_sides_of_a_partition_rotate(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    trouble_cut_off(m, 2, true);
    post(m, 0, ROTATE);
    post(m, 2, ROTATE);
    post(m, gs_rng_below(&m->rng, 3), ROTATE);
    run_a_while(m, 100000);
    trouble_cut_off(m, 2, false);
    mesh_until(m, share_key(m, 3));
    converge_within(m, 30 * SECOND);
}

/* The seed chooses how node 3 is removed, who rotates, and whether that node restarts first. */
static void
a_removed_node_gets_no_key(struct mesh *m)
{
    uint32_t writer = m->setup.seed / 2 % 2;

    converge_within(m, 10 * SECOND);
    mesh_run(m, SECOND);
    if (m->setup.seed % 2) {
        node_kill(&m->nodes[3]);
        mesh_run(m, 30 * SECOND);
        post(m, 0, "/api/v1/forget?node=n3");
    } else {
        const struct gs_id id = keys_of(m, 3)->self->id;

        whole_leave(&m->nodes[3]);
        mesh_until(m, recipients_find(keys_of(m, 0), &id)->removed);
        node_kill(&m->nodes[3]);
    }
    mesh_run(m, 2 * SECOND);
    if (writer == 1) {
        restart(m, writer);
        mesh_run(m, 5 * SECOND);
    }
    post(m, writer, ROTATE);
    mesh_run(m, 70 * SECOND);
    node_start(&m->nodes[3]);
    mesh_run(m, 30 * SECOND);
    expect(m, m->nodes[3].process && share_key(m, 3));
}

static void
the_key_file_is_replaced(struct mesh *m)
{
    struct gs_digest first = keys_of(m, 0)->sending;
    struct load l;

    start_load(m, &l, post_anywhere);
    for (uint32_t i = 0; i < m->node_count; i++) {
        expect(m, gs_digest_eq(&keys_of(m, 0)->sending, &first));
        disk_put(&machines.at[i], WHOLE_KEY_FILE,
                 GS_SLICE("QUFBQTQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"));
        if (gs_rng_below(&m->rng, 2))
            whole_signal(&m->nodes[i], SIGHUP);
        else
            restart(m, i);
        mesh_run(m, 3 * SECOND);
    }
    expect(m, share_key(m, m->node_count) && keychain_is_retired(keys_of(m, 0), &first));
    post(m, 1, ROTATE);
    mesh_until(m, share_key(m, m->node_count));
    expect_no_refusal(m);
    expect_no_failure(m, &l);
}

/* A clock that jumps ahead causes one early rotation, and nothing else. */
static void
clocks_jump(struct mesh *m)
{
    uint32_t ahead = gs_rng_below(&m->rng, 3);
    struct load l;

    converge_within(m, 10 * SECOND);
    machines.at[ahead].clock_ns = 3650 * DAY;
    machines.at[(ahead + 1) % 3].clock_ns = -3650 * DAY;
    start_load(m, &l, post_anywhere);
    mesh_run(m, 10 * SECOND);
    expect(m, share_key(m, 3) && keychain_number(keys_of(m, 0)) == 1);
    for (uint32_t i = 0; i < 3; i++)
        machines.at[i].clock_ns += 31 * DAY;
    mesh_run(m, 10 * SECOND);
    expect(m, share_key(m, 3) && keychain_number(keys_of(m, 0)) == 2);
    expect_no_refusal(m);
    expect_no_failure(m, &l);
}

/* ---- bans ---- */

static void
expect_cut_off(struct mesh *m, uint32_t members)
{
    expect(m, share_key(m, members));
    for (uint32_t i = 0; i < members; i++) {
        expect(m, keys_of(m, i)->key_count == 1);
        expect(m, process_members(m->nodes[i].process) == members - 1);
        expect(m, !identity_rival(process_identity(m->nodes[i].process)));
    }
    expect(m, !reaches(m, 0, members) && !reaches(m, members, 0) && reaches(m, 0, 1));
}

static void
a_banned_node_fights_back(struct mesh *m)
{
    struct apply write = { NULL }, revenge = { NULL };
    char key[CONFIG_KEY_TEXT];
    uint64_t policy;
    struct load l;

    start_load(m, &l, get_at_first);
    expect(m, reaches(m, 3, 0));
    mesh_run(m, SECOND);
    policy = process_policy(m->nodes[0].process);
    post(m, 1, BAN "n3");
    apply_start(&write, &m->nodes[3], whole_split(50, 50));
    mesh_run(m, 100 * MS);
    operator_post(&revenge, &m->nodes[3], m->setup.seed % 2 ? BAN "n0,n1,n2" : BAN "n1", "");
    mesh_run(m, 4500 * MS);
    expect_cut_off(m, 3);
    mesh_until(m, write.over && revenge.over);
    restart(m, 3);
    restart(m, 2);
    mesh_run(m, 12 * SECOND);
    expect_cut_off(m, 3);
    expect(m, process_policy(m->nodes[0].process) == policy);
    expect_no_failure(m, &l);

    config_key_text(keys_of(m, 0)->keys[0].bytes, key); /* the operator lets it back in */
    disk_put(&machines.at[3], WHOLE_KEY_FILE, gs_slice_str(key));
    restart(m, 3);
    converge_within(m, 30 * SECOND);
    mesh_until(m, share_key(m, 4));
    post(m, 0, ROTATE);
    mesh_until(m, share_key(m, 4));
}

/* A node that was away hears of two keys, and the banned node's comes first. */
static void
a_node_misses_a_ban(struct mesh *m)
{
    struct apply write = { NULL }, revenge = { NULL };
    uint64_t policy;

    converge_within(m, 10 * SECOND);
    mesh_run(m, SECOND);
    node_kill(&m->nodes[2]);
    post(m, 0, BAN "n3");
    policy = process_policy(m->nodes[0].process);
    apply_start(&write, &m->nodes[3], whole_split(50, 50));
    run_a_while(m, 10000);
    trouble_hang(m, 0, true);
    trouble_hang(m, 1, true);
    node_start(&m->nodes[2]);
    mesh_run(m, 800 * MS);
    operator_post(&revenge, &m->nodes[3], m->setup.seed % 2 ? BAN "n0,n1" : ROTATE, "");
    mesh_run(m, 100 * MS);
    trouble_hang(m, 0, false);
    trouble_hang(m, 1, false);
    mesh_run(m, 15 * SECOND);
    expect_cut_off(m, 3);
    expect(m, write.over && process_policy(m->nodes[0].process) == policy);
}

/* It hears from the banned node that all others have left. */
static void
a_paused_node_misses_a_ban(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    mesh_run(m, SECOND);
    trouble_hang(m, 2, true);
    post(m, 0, BAN "n3");
    post(m, 3, BAN "n0,n1");
    run_a_while(m, 10000);
    trouble_hang(m, 2, false);
    mesh_run(m, 25 * SECOND);
    expect_cut_off(m, 3);
}

static void
two_bans_cross(struct mesh *m)
{
    struct apply first = { NULL }, second = { NULL };

    converge_within(m, 10 * SECOND);
    operator_post(&first, &m->nodes[0], BAN "n3", "");
    operator_post(&second, &m->nodes[1], BAN "n4", "");
    mesh_run(m, 10 * SECOND);
    expect(m, first.status == 200 && second.status == 200);
    expect_cut_off(m, 3);
}

/* Each node has restarted, so it follows no other key without a vote. */
static void
three_bans_cross(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    mesh_run(m, 5 * SECOND);
    for (uint32_t i = 0; i < 3; i++)
        machines_cut(&machines.at[i], &machines.at[(i + 1) % 3], true);
    for (uint32_t i = 0; i < 3; i++) {
        post(m, i, ROTATE "?end_invites=true");
        restart(m, i);
    }
    run_a_while(m, 20000);
    for (uint32_t i = 0; i < 3; i++)
        machines_cut(&machines.at[i], &machines.at[(i + 1) % 3], false);
    mesh_run(m, 60 * SECOND);
    expect(m, share_key(m, 3));
}

/* n0 was away. n1 and n2 have banned each other, while n3 and n4 have bans of their own. Those two
 * still list both, which must give neither a majority. */
static void
stale_nodes_settle_no_conflict(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    mesh_run(m, 5 * SECOND);
    node_stop(&m->nodes[0]);
    for (uint32_t a = 1; a < 5; a++) {
        for (uint32_t b = 1; b < a; b++)
            machines_cut(&machines.at[a], &machines.at[b], true);
    }
    post(m, 1, BAN "n2");
    post(m, 2, BAN "n1");
    post(m, 3, ROTATE "?end_invites=true");
    post(m, 4, ROTATE "?end_invites=true");
    node_start(&m->nodes[0]);
    mesh_run(m, 15 * SECOND);
    expect(m, keychain_number(keys_of(m, 0)) == 0 && keys_of(m, 0)->unconfirmed);
    for (uint32_t i = 0; i < 5; i++)
        node_kill(&m->nodes[i]);
}

static void
two_nodes_ban_each_other(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (int cut = 1; cut >= 0; cut--) {
        for (uint32_t i = 0; i < 4; i++) {
            machines_cut(&machines.at[i / 2], &machines.at[2 + i % 2], cut);
            machines_cut(&machines.at[2 + i % 2], &machines.at[i / 2], cut);
        }
        if (cut) {
            post(m, 0, BAN "n3");
            post(m, 3, BAN "n0");
        }
    }
    /* A limited node sends no key bundle, so it shows the conflict to nobody. */
    mesh_until(m,
               (keys_of(m, 2)->limited || identity_rival(process_identity(m->nodes[1].process))) &&
                   identity_rival(process_identity(m->nodes[2].process)));
    expect(m, share_key(m, 2));
}

/* ---- modes ---- */

void
whole_issue(uint32_t node, uint8_t key, uint64_t life_ms)
{
    char name[64];
    struct cert leaf = { .key = key,
                         .issuer = 1,
                         .names = name,
                         .not_after_ms = life_ms ? gs_clock_wall_ms() + life_ms : 0 };

    (void)snprintf(name, sizeof(name), "URI:spiffe://example.org/node/n%u", node);
    disk_put(&machines.at[node], "/etc/svid", gs_slice_str(cert_pem(&leaf).text));
    disk_put(&machines.at[node], "/etc/key", gs_slice_str(key_pem(key).text));
    if (disk_get(&machines.at[node], "/etc/bundle").len == 0)
        disk_put(&machines.at[node], "/etc/bundle",
                 gs_slice_str(cert_pem(&(struct cert){ .key = 1, .issuer = 1 }).text));
}

static void
move_all(struct mesh *m, const char *mode, enum trust_level level)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        expect(m, keys_of(m, 0)->floor < level);
        m->nodes[i].identity = mode;
        restart(m, i);
        converge_within(m, 5 * SECOND);
        mesh_run(m, 3 * SECOND);
        expect(m, reaches(m, 0, 2) && reaches(m, 2, 0));
    }
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, keys_of(m, i)->floor == level);
}

/* A limited node could call that node without any identity. */
static void
no_invite_is_made_while_a_node_accepts_plaintext(struct mesh *m)
{
    struct apply a = { NULL };

    converge_within(m, 10 * SECOND);
    m->nodes[0].identity = MESH;
    restart(m, 0);
    converge_within(m, 10 * SECOND);
    operator_post(&a, &m->nodes[0], "/api/v1/keys/invite?runs=default/tools&name=a", "");
    mesh_until(m, a.over);
    expect(m, a.status == 400 && strstr(operator_response(), "n1 accepts plaintext"));
}

static void
modes_are_mixed(struct mesh *m)
{
    struct load l;

    for (uint32_t i = 0; i < m->node_count; i++)
        whole_issue(i, 2, 0);
    start_load(m, &l, post_anywhere);
    move_all(m, MESH, TRUST_MESH);
    if (m->setup.seed % 2)
        move_all(m, FILES, TRUST_ISSUED);
    expect_no_failure(m, &l);
    m->nodes[2].identity = m->setup.seed % 2 ? MESH : OFF; /* there is no way back for one node */
    restart(m, 2);
    restart(m, 0);
    converge_within(m, 5 * SECOND);
    expect(m, !reaches(m, 0, 2) && !reaches(m, 2, 0));
}

static void
a_certificate_expires_during_a_pause(struct mesh *m)
{
    struct load l;

    for (uint32_t i = 0; i < 2; i++)
        whole_issue(i, 2, 20000);
    mesh_run(m, 2 * SECOND); /* they had refused to start without certificates */
    start_load(m, &l, get_at_first);
    mesh_run(m, 25 * SECOND);
    expect(m, reaches(m, 0, 1)); /* on the open connection */
    trouble_hang(m, 1, true);
    mesh_run(m, 40 * SECOND);
    run_a_while(m, 10000);
    whole_issue(0, 3, 60000);
    trouble_hang(m, 1, false);
    converge_within(m, 20 * SECOND);
    mesh_run(m, 2 * SECOND);
    expect(m, !reaches(m, 1, 0) && node_counters(&m->nodes[0]).refused[REASON_TLS_EXPIRED] > 0);
    expect(m, process_identity(m->nodes[1].process)->logged_expiry == EXPIRY_PAST);
    whole_issue(1, 3, 60000);
    mesh_run(m, 10 * SECOND);
    expect(m, reaches(m, 1, 0));
    expect_no_failure(m, &l);
}

static void
bad_files_do_not_replace_a_valid_certificate(struct mesh *m)
{
    const struct identity *i;

    for (uint32_t n = 0; n < 2; n++)
        whole_issue(n, 2, 0);
    mesh_run(m, 2 * SECOND); /* they had refused to start without certificates */
    converge_within(m, 10 * SECOND);
    i = process_identity(m->nodes[1].process);
    disk_put(&machines.at[1], "/etc/svid", GS_SLICE("damaged"));
    mesh_until(m, strstr(i->source_error.text, "identity.certificate /etc/svid"));
    whole_issue(1, 3, 1);
    mesh_until(m, strstr(i->source_error.text, "has expired"));
    restart(m, 0); /* so it needs a new handshake */
    converge_within(m, 10 * SECOND);
    expect(m, reaches(m, 0, 1));
    whole_issue(1, 3, 0);
    mesh_until(m, i->source_error.text[0] == '\0');
}

/* ---- the inbound port ---- */

enum frame_type { DATA, HEADERS, SETTINGS = 4 };

static void
send_frame(struct line *l, enum frame_type type, uint8_t stream, const char *text)
{
    const uint8_t head[9] = {
        [2] = (uint8_t)strlen(text), (uint8_t)type, type == HEADERS ? 4 : 0, [8] = stream
    };

    expect(l->mesh, l->stream != NULL);
    loop_touch(l->loop);
    stream_write_slice(l->stream, gs_slice(head, sizeof(head)));
    if (text[0] != '\0')
        line_say(l, text);
    mesh_run(l->mesh, 100 * MS);
}

/* To instance 0. The fields are HPACK literals. */
static void
open_stream(struct line *l, uint8_t stream)
{
    char text[200], to[GS_ADDR_TEXT];

    (void)gs_addr_text(&l->mesh->instances[0].address, to);
    (void)snprintf(text, sizeof(text),
                   "\2\7CONNECT\1%c%s\20\20gossamer-service\20default/tools:80"
                   "\20\17gossamer-stream\0011",
                   (int)strlen(to), to);
    send_frame(l, HEADERS, stream, text);
}

static bool
request_arrives(struct line *l, uint8_t stream)
{
    const struct call *c = call_new(l->mesh, &(struct ask){ .how = "ok" });
    char text[100];

    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)c->id);
    send_frame(l, DATA, stream, text);
    return c->arrived > 0;
}

/* Node 2 stays without TLS, so plaintext from the machine of node 1 is drained and not closed. */
static void
a_peer_ignores_goaway(struct mesh *m)
{
    struct gs_addr port;
    struct line *l;

    converge_within(m, 10 * SECOND);
    m->nodes[0].identity = MESH;
    restart(m, 0);
    converge_within(m, 10 * SECOND);
    port = proxy_inbound_addr(m->nodes[0].proxy);
    l = line_open_from(m, &m->nodes[1], &port);
    line_say(l, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    send_frame(l, SETTINGS, 0, "");
    open_stream(l, 1);
    expect(m, request_arrives(l, 1));
    m->nodes[1].identity = MESH;
    restart(m, 1);
    converge_within(m, 10 * SECOND);
    mesh_run(m, 6 * SECOND);
    open_stream(l, 3);
    expect(m, node_counters(&m->nodes[0]).mesh_not_ready == 1);
    expect(m, !request_arrives(l, 1));
    expect(m, node_counters(&m->nodes[0]).refused[REASON_PEER_REFUSED] == 1);
    line_close(l);
}

/* More connections than the gate has places: silent ones, and handshakes that never go on. */
static void
a_stranger_floods_the_port(struct mesh *m)
{
    struct gs_addr port = proxy_inbound_addr(m->nodes[0].proxy);
    struct line *lines[1100];

    node_kill(&m->nodes[2]); /* so its address is a stranger's */
    converge_within(m, 10 * SECOND);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = line_open_from(m, &m->nodes[2], &port);
        if (i % 2)
            line_say(lines[i], "\x16\x03");
    }
    expect(m, reaches(m, 1, 0) && node_counters(&m->nodes[1]).upstream_connect_failures == 0);
    expect(m, node_counters(&m->nodes[0]).refused[REASON_TLS_BUSY] > 0);
    mesh_run(m, 6 * SECOND);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        expect(m, lines[i]->ended && lines[i]->heard == 0);
        line_close(lines[i]);
    }
}

static void
large_bodies_arrive_in_pieces(struct mesh *m)
{
    const struct call *calls[6];

    converge_within(m, 10 * SECOND);
    machines.split_ppm = 500000;
    machines.jitter_ns = MS;
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(
            m, &(struct ask){ .method = "POST", .body = 1000000, .how = "bytes:1500000" });
    mesh_until(m, m->calls_open == 0);
    expect(m, m->instances[1].asked > 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, calls[i]->status == 200 && !calls[i]->cut);
}

/* clang-format off */
#define SCENARIO(run, count, mode, in_tests)                                                       \
    { "trust." #run, run, .where = ONLY_EVERYWHERE, .seeds = in_tests,                             \
      .setup = { WHOLE, .nodes = count, .instances = count, .identity = mode } }
#define WITH_LIMITED(run, count)                                                                   \
    { "trust." #run "_with_limited", run, .where = ONLY_EVERYWHERE,                                \
      .setup = { WHOLE, .nodes = count, .instances = count, .identity = MESH,                      \
                 .invites = (const char *const[count]){ [2] = "n2 1 default/tools" } } }
/* clang-format on */

const struct scenario_of_path trust_scenarios[] = {
    SCENARIO(rotation_under_load, 3, MESH, 1),
    SCENARIO(a_node_misses_two_rotations, 5, MESH, 3),
    SCENARIO(both_sides_of_a_partition_rotate, 3, MESH, 1),
    SCENARIO(a_removed_node_gets_no_key, 4, MESH, 4),
    SCENARIO(the_key_file_is_replaced, 3, MESH, 1),
    SCENARIO(clocks_jump, 3, MESH ", rotate_every: 30d", 1),
    SCENARIO(a_banned_node_fights_back, 4, MESH, 2),
    SCENARIO(a_node_misses_a_ban, 4, MESH, 2),
    SCENARIO(a_paused_node_misses_a_ban, 4, MESH, 1),
    SCENARIO(two_bans_cross, 5, MESH, 1),
    SCENARIO(three_bans_cross, 3, MESH, 2),
    SCENARIO(stale_nodes_settle_no_conflict, 5, MESH, 1),
    SCENARIO(two_nodes_ban_each_other, 4, MESH, 1),
    WITH_LIMITED(a_node_misses_a_ban, 4),
    WITH_LIMITED(a_paused_node_misses_a_ban, 4),
    WITH_LIMITED(two_nodes_ban_each_other, 4),
    SCENARIO(no_invite_is_made_while_a_node_accepts_plaintext, 2, OFF, 1),
    SCENARIO(modes_are_mixed, 3, OFF, 2),
    SCENARIO(a_certificate_expires_during_a_pause, 2, FILES, 1),
    SCENARIO(bad_files_do_not_replace_a_valid_certificate, 2, FILES, 1),
    SCENARIO(a_peer_ignores_goaway, 3, OFF, 1),
    SCENARIO(a_stranger_floods_the_port, 3, MESH, 1),
    SCENARIO(large_bodies_arrive_in_pieces, 2, MESH, 1),
    { NULL },
};
