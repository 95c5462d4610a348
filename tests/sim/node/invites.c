/* invites.c - the life of an invite: it expires, is ended, or survives rotations.
 *
 * Nodes 0 and 1 are full. The places of nodes 2 and 3 are taken by one new machine after
 * another. */
#include <signal.h>

#include "mesh/node/identity/keydist.h"
#include "tests/sim/node/limited.h"
#include "tests/sim/path/trouble.h"

#define AGENTS "agents&nodes=9"
#define WORKERS "workers&nodes=9"

struct file { /* the key file of a limited node */
    char text[1024];
    const char *terms; /* tells whole.c that the invite sets the node's name */
};

/* how: the invite's name, and further parameters. */
static struct file
try_invite(struct mesh *m, uint32_t at, const char *how)
{
    struct file f = { .terms = "any 2 default/tools" };
    const char *line;

    expect(m, status_of(m, at, "/api/v1/keys/invite?runs=default/tools&name=", how) == 200);
    line = strstr(operator_response(), "secret.\\n") + strlen("secret.\\n");
    (void)snprintf(f.text, sizeof(f.text), "%.*s\n", (int)strcspn(line, "\\"), line);
    return f;
}

/* Expects that the invite reaches all nodes. */
static struct file
invite(struct mesh *m, uint32_t at, const char *how)
{
    struct file f = try_invite(m, at, how);

    expect(m, strstr(operator_response(), "\"missing\":[]"));
    return f;
}

static struct file
invite_offline(struct mesh *m, const char *terms)
{
    struct file f = { .terms = "any 2 default/tools" };
    struct gs_buf text;
    struct terms t;

    expect(m, terms_read(gs_slice_str(terms), &t, NULL) == GS_E_OK);
    gs_buf_init(&text, sizeof(f.text) - 1);
    invites_write(keys_of(m, 0)->keys[0].bytes, &t, &text);
    (void)snprintf(f.text, sizeof(f.text), "%s", gs_buf_cstr(&text));
    gs_buf_fini(&text);
    return f;
}

static bool
serves(struct mesh *m, uint32_t node)
{
    mesh_run(m, 20 * SECOND);
    if (strstr(operator_get(&m->nodes[node], "/ready"), "HTTP/1.1 200")) {
        expect(m, has_same_key(m, 0, node) && reaches(m, 0, node) && reaches(m, node, 1));
        return true;
    }
    expect(m, !is_member(m, 0, node) && !is_member(m, 1, node));
    expect(m, open_ways(m, node) == 0);
    return false;
}

static void
install(struct mesh *m, uint32_t node, const struct file *f)
{
    struct node *n = &m->nodes[node];

    if (n->process)
        node_kill(n);
    disk_lose(n->machine);
    n->terms = f->terms;
    disk_put(n->machine, WHOLE_KEY_FILE, gs_slice_str(f->text));
    node_start(n);
    mesh_until(m, n->process);
}

/* Starts a new machine with the file. Either it serves, or it has no way in at all. */
static bool
joins(struct mesh *m, uint32_t node, const struct file *f)
{
    install(m, node, f);
    return serves(m, node);
}

/* According to `gossamer invites` on both full nodes. */
static bool
has_state(struct mesh *m, const char *name, const char *state)
{
    char wanted[64];
    bool has = true;

    for (uint32_t i = 0; i < 2; i++) {
        const char *at;

        (void)snprintf(wanted, sizeof(wanted), "\"name\":\"%s\"", name);
        at = strstr(operator_get(&m->nodes[i], "/api/v1/invites"), wanted);
        at = at ? strstr(at, "\"state\":\"") + strlen("\"state\":\"") : "unknown";
        has = has && strncmp(at, state, strlen(state)) == 0;
    }
    return has;
}

/* Waits until no node accepts the former key any more. */
static void
rotate_and_wait(struct mesh *m, uint32_t at, const char *path)
{
    post(m, at, path);
    mesh_run(m, 700 * SECOND);
}

static void
a_ban_spares_the_other_invites(struct mesh *m)
{
    struct file agents, workers, one;

    converge_within(m, 10 * SECOND);
    agents = invite(m, 0, AGENTS);
    workers = invite(m, 1, WORKERS);
    one = invite(m, 0, "one");
    expect(m, joins(m, 2, &one));
    post(m, 1, BAN "one");
    expect(m, !serves(m, 2) && !joins(m, 2, &one) && joins(m, 2, &agents));
    expect(m, has_state(m, "one", "ended") && has_state(m, "agents", "open"));

    rotate_and_wait(m, 0, ROTATE);
    restart(m, 0);
    restart(m, 1);
    mesh_run(m, 10 * SECOND);
    rotate_and_wait(m, 1, ROTATE);
    m->lost_seeds = 8; /* the template is old */
    expect(m, joins(m, 3, &workers) && reaches(m, 2, 3) && !joins(m, 3, &one));
    restart(m, 2);
    expect(m, serves(m, 2));
}

/* The banned machine still has the file, so it could come back with a new id. */
static void
the_ban_of_one_node_ends_its_group_for_new_machines(struct mesh *m)
{
    struct file agents;
    char only[128];

    converge_within(m, 10 * SECOND);
    agents = invite(m, 0, AGENTS);
    expect(m, joins(m, 2, &agents) && joins(m, 3, &agents));
    (void)snprintf(only, sizeof(only), "%s&only=true", name_of(m, 3));
    expect(m, status_of(m, 0, BAN, only) == 200);
    GS_VEC_EACH(const struct invite_entry, e, &keys_of(m, 0)->invites.entries)
        expect(m, !e->is_banned); /* so the group's money goes on counting */
    expect(m, !serves(m, 3) && !joins(m, 3, &agents) && serves(m, 2));
    restart(m, 2);
    expect(m, serves(m, 2));

    agents = invite(m, 1, AGENTS); /* the operator renews the template */
    post(m, 0, ROTATE);
    expect(m, joins(m, 3, &agents));
}

static void
a_ban_needs_no_member(struct mesh *m)
{
    struct file unused, gone, agents;

    converge_within(m, 10 * SECOND);
    unused = invite(m, 0, "unused");
    gone = invite(m, 0, "gone");
    agents = invite(m, 0, AGENTS);
    expect(m, joins(m, 2, &gone));
    node_kill(&m->nodes[2]);
    mesh_run(m, 60 * SECOND);
    post(m, 0, "/api/v1/forget?node=gone");
    post(m, 1, BAN "unused,gone");
    node_start(&m->nodes[2]);
    mesh_until(m, m->nodes[2].process);
    expect(m, !serves(m, 2) && !joins(m, 2, &gone) && !joins(m, 2, &unused));
    expect(m, joins(m, 2, &agents));
}

static bool
is_refused(struct mesh *m, const char *name, const char *why)
{
    return status_of(m, 0, "/api/v1/keys/invite?runs=default/tools&name=", name) == 400 &&
           strstr(operator_response(), why);
}

/* A name with a space could otherwise set the number of nodes, and add a service. */
static void
a_name_must_be_one_word_and_no_full_node(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, is_refused(m, "n0", "n0 is a full node") && is_refused(m, "n1", "n1 is a full node"));
    expect(m, is_refused(m, "a%209%20default/db,", "name"));
}

static void
an_expired_invite_admits_only_known_machines(struct mesh *m)
{
    struct file agents;

    converge_within(m, 10 * SECOND);
    agents = invite(m, 0, AGENTS "&expires=60s");
    expect(m, joins(m, 2, &agents));
    node_kill(&m->nodes[2]);
    mesh_run(m, 60 * SECOND);
    expect(m, has_state(m, "agents", "expired") && !joins(m, 3, &agents));
    for (int rotations = 0; rotations < 2; rotations++) {
        node_start(&m->nodes[2]);
        mesh_until(m, m->nodes[2].process);
        expect(m, serves(m, 2) && !joins(m, 3, &agents));
        node_kill(&m->nodes[2]);
        rotate_and_wait(m, 1, ROTATE);
    }
}

/* Restarts a machine with another file, and returns how many nodes its terms allow on node 0. */
static uint32_t
nodes_after_showing(struct mesh *m, uint32_t node, const struct file *f)
{
    struct gossip_node n;

    disk_put(m->nodes[node].machine, WHOLE_KEY_FILE, gs_slice_str(f->text));
    restart(m, node);
    mesh_run(m, 20 * SECOND);
    expect(m, gossip_find_node(core_of(m, 0), &keys_of(m, node)->self->id, &n));
    return n.terms.nodes;
}

static void
an_open_invite_does_not_revive_an_expired_one_of_its_name(struct mesh *m)
{
    struct file expired, open, larger;

    converge_within(m, 10 * SECOND);
    expired = invite(m, 0, "agents&nodes=20&expires=1s");
    open = invite(m, 0, AGENTS);
    larger = invite(m, 0, "agents&nodes=10");
    mesh_run(m, 2 * SECOND);
    expect(m, joins(m, 2, &open));
    expect(m, nodes_after_showing(m, 2, &expired) == 9 &&
                  !intruder_holds_links(m, 2, INTRUDER_OWN_ID, 1, NULL));
    expect(m, nodes_after_showing(m, 2, &larger) == 10 && serves(m, 2));
}

/* The operator has renewed the banned invite with the same terms, and the thief on node 2 gets that
 * file after it has expired. Gossip still has the thief's record from before the ban. */
static void
expect_no_return(struct mesh *m)
{
    struct file expired;

    mesh_run(m, 30 * SECOND);
    expired = invite(m, 0, AGENTS "&expires=1s");
    mesh_run(m, 2 * SECOND);
    disk_put(m->nodes[2].machine, WHOLE_KEY_FILE, gs_slice_str(expired.text));
    expect(m, intruder_holds_links(m, 2, INTRUDER_OWN_ID, 1, NULL) == 0);
    restart(m, 2);
    mesh_run(m, 20 * SECOND);
    expect(m, !is_member(m, 0, 2) && !is_member(m, 1, 2));
}

static void
an_expired_invite_lifts_no_ban(struct mesh *m)
{
    struct file agents;

    converge_within(m, 10 * SECOND);
    agents = invite(m, 0, AGENTS);
    expect(m, joins(m, 2, &agents));
    post(m, 0, BAN "agents");
    expect_no_return(m);
}

static void
an_expired_invite_admits_no_node_that_a_ban_left_out(struct mesh *m)
{
    struct file agents;

    converge_within(m, 10 * SECOND);
    agents = invite(m, 0, AGENTS);
    trouble_cut_off(m, 1, true);
    post(m, 1, BAN "agents");
    install(m, 2, &agents);
    mesh_until(m, is_member(m, 0, 2));
    trouble_cut_off(m, 1, false);
    expect_no_return(m);
}

/* The new node 1 hears from the latecomer before it gets the table of invites from node 0. */
static void
a_new_full_node_admits_no_expired_invite(struct mesh *m)
{
    struct file late, full = { .terms = NULL };

    converge_within(m, 10 * SECOND);
    late = invite(m, 0, "late&expires=1s");
    config_key_text(keys_of(m, 0)->keys[0].bytes, full.text);
    mesh_run(m, 2 * SECOND);
    trouble_hang(m, 0, true);
    install(m, 1, &full);
    install(m, 2, &late);
    mesh_run(m, SECOND);
    trouble_hang(m, 0, false);
    expect(m, !serves(m, 2) && has_state(m, "late", "expired"));
}

/* The new node 1 sees a member with the invite before it gets the table. */
static void
a_member_does_not_open_its_invite_on_a_new_full_node(struct mesh *m)
{
    struct file agents, full = { .terms = NULL };

    converge_within(m, 10 * SECOND);
    agents = invite(m, 0, AGENTS "&expires=10s");
    expect(m, joins(m, 2, &agents));
    config_key_text(keys_of(m, 0)->keys[0].bytes, full.text);
    node_kill(&m->nodes[3]);
    install(m, 1, &full);
    mesh_until(m, is_member(m, 1, 2));
    expect(m, !joins(m, 3, &agents) && serves(m, 2));
}

/* On its disk, node 1 still has the former key, under which the invite is open. */
static void
a_node_that_missed_the_ban_admits_nobody(struct mesh *m)
{
    struct file stolen;

    converge_within(m, 10 * SECOND);
    stolen = invite(m, 0, "stolen");
    node_kill(&m->nodes[1]);
    post(m, 0, BAN "stolen");
    mesh_run(m, 700 * SECOND);
    trouble_hang(m, 0, true);
    node_start(&m->nodes[1]);
    mesh_until(m, m->nodes[1].process);
    install(m, 2, &stolen);
    mesh_run(m, SECOND);
    expect(m, !is_member(m, 1, 2));
    trouble_hang(m, 0, false);
    expect(m, !serves(m, 2));
}

/* Node 0 is cut off and bans one invite. On the other side, a machine joins with a new one. */
static void
invite_during_ban(struct mesh *m, bool both_sides_ban)
{
    struct file stolen, lost, agents;

    converge_within(m, 10 * SECOND);
    stolen = invite(m, 0, "stolen");
    lost = invite(m, 0, "lost");
    trouble_cut_off(m, 0, true);
    mesh_run(m, 30 * SECOND);
    post(m, 0, BAN "stolen");
    agents = try_invite(m, 1, AGENTS);
    install(m, 2, &agents);
    mesh_run(m, 30 * SECOND);
    expect(m, is_member(m, 1, 2));
    if (both_sides_ban)
        post(m, 1, BAN "lost");
    mesh_run(m, 30 * SECOND);
    trouble_cut_off(m, 0, false);
    mesh_run(m, 700 * SECOND);
    expect(m, serves(m, 2) && has_state(m, "agents", "open") && joins(m, 3, &agents));
    expect(m, !joins(m, 3, &stolen) && joins(m, 3, &lost) == !both_sides_ban);
}

static void
one_survives_a_concurrent_ban(struct mesh *m)
{
    invite_during_ban(m, false);
}

static void
one_survives_two_concurrent_bans(struct mesh *m)
{
    invite_during_ban(m, true);
}

/* Node 1 sees the invite in use before it hears from its maker, and then rotates the key. */
static void
the_expiry_survives_a_concurrent_rotation(struct mesh *m)
{
    struct file agents;

    converge_within(m, 10 * SECOND);
    trouble_cut_off(m, 0, true);
    agents = try_invite(m, 0, AGENTS "&expires=60s");
    install(m, 2, &agents);
    mesh_run(m, 20 * SECOND);
    expect(m, is_member(m, 1, 2));
    post(m, 1, ROTATE);
    trouble_cut_off(m, 0, false);
    mesh_run(m, 100 * SECOND);
    expect(m, has_state(m, "agents", "expired") && !joins(m, 3, &agents) && serves(m, 2));
}

/* A banned full node could prove any number of new ids, and outvote the others at the key service.
 * The test makes node 1 such a stranger to the limited node 2. */
static void
strangers_count_only_if_no_member_responds(struct mesh *m)
{
    struct file full = { .terms = NULL };
    const struct identity *limited;

    converge_within(m, 10 * SECOND);
    post(m, 0, ROTATE);
    config_key_text(keys_of(m, 0)->keys[0].bytes, full.text);
    install(m, 1, &full); /* so the record of the rotation does not list it */
    limited = process_identity(m->nodes[2].process);
    keydist_ask(limited->keydist, NULL); /* its first round may have come before node 0 was up */
    mesh_run(m, 20 * SECOND);
    for (int is_alone = 0; is_alone < 2; is_alone++) {
        struct recipient *stranger = recipients_find(&limited->keychain, &keys_of(m, 1)->self->id);

        stranger->member.listing = TRUST_UNLISTED;
        stranger->verdict = RECIPIENT_FORGED;
        if (is_alone)
            node_kill(&m->nodes[0]);
        for (int round = 0; round < 2; round++) {
            keydist_ask(limited->keydist, NULL);
            mesh_run(m, 15 * SECOND);
        }
        stranger = recipients_find(&limited->keychain, &keys_of(m, 1)->self->id);
        expect(m, (stranger->member.listing == TRUST_LISTED) == is_alone);
    }
}

static void
an_offline_invite_survives_once_it_was_used(struct mesh *m)
{
    struct file used, unused;

    converge_within(m, 10 * SECOND);
    used = invite_offline(m, "used 9 default/tools");
    unused = invite_offline(m, "unused 9 default/tools");
    expect(m, has_state(m, "used", "unknown") && joins(m, 2, &used));
    expect(m, has_state(m, "used", "open") && status_of(m, 0, BAN, "unused") == 404);
    rotate_and_wait(m, 0, ROTATE);
    expect(m, joins(m, 3, &used) && !joins(m, 3, &unused));
}

/* The thief's machine runs no node, so it never appears in gossip. */
static void
a_call_records_an_offline_invite(struct mesh *m)
{
    struct file spare;

    converge_within(m, 10 * SECOND);
    mesh_run(m, 5 * SECOND);
    spare = invite_offline(m, "spare 1 default/tools");
    disk_put(m->nodes[2].machine, WHOLE_KEY_FILE, gs_slice_str(spare.text));
    expect(m, intruder_holds_links(m, 2, INTRUDER_NEW_IDS, 1, NULL) == 1);
    mesh_run(m, 5 * SECOND);
    expect(m, has_state(m, "spare", "open"));
    post(m, 1, BAN "spare");
    expect(m, has_state(m, "spare", "ended"));
}

static void
end_all(struct mesh *m, void (*end)(struct mesh *m))
{
    struct file agents;

    converge_within(m, 10 * SECOND);
    agents = invite(m, 0, AGENTS);
    post(m, 1, ROTATE);
    expect(m, joins(m, 2, &agents));
    end(m);
    expect(m, !joins(m, 3, &agents) && has_state(m, "agents", "ended") && serves(m, 2));
    agents = invite(m, 0, AGENTS);
    expect(m, joins(m, 3, &agents));
}

static void
request_the_end(struct mesh *m)
{
    post(m, 0, ROTATE "?end_invites=true");
}

static void
ban_the_full_node(struct mesh *m)
{
    post(m, 0, BAN "n3");
}

static void
leave_the_full_node_out(struct mesh *m)
{
    node_kill(&m->nodes[3]);
    mesh_run(m, 60 * SECOND);
    post(m, 0, "/api/v1/forget?node=n3");
    rotate_and_wait(m, 0, ROTATE);
}

static void
replace_the_key_by_hand(struct mesh *m)
{
    static const uint8_t key[] = "AAAA456789abcdef0123456789abcdef";
    char text[CONFIG_KEY_TEXT];

    config_key_text(key, text);
    for (uint32_t i = 0; i < 2; i++) {
        disk_put(&machines.at[i], WHOLE_KEY_FILE, gs_slice_str(text));
        whole_signal(&m->nodes[i], SIGHUP);
    }
    mesh_run(m, 700 * SECOND);
}

static void
all_end_on_request(struct mesh *m)
{
    end_all(m, request_the_end);
}

static void
all_end_with_the_ban_of_a_full_node(struct mesh *m)
{
    end_all(m, ban_the_full_node);
}

/* That is how an operator limits a machine which has had the mesh key. */
static void
an_invite_with_the_name_of_a_banned_node_can_be_ended(struct mesh *m)
{
    struct file successor;

    converge_within(m, 10 * SECOND);
    ban_the_full_node(m);
    mesh_run(m, 15 * SECOND);
    successor = invite(m, 0, "n3");
    post(m, 0, BAN "n3");
    expect(m, has_state(m, "n3", "ended") && !joins(m, 3, &successor));
}

static void
all_end_if_a_full_node_is_left_out(struct mesh *m)
{
    end_all(m, leave_the_full_node_out);
}

static void
all_end_with_a_new_key_file(struct mesh *m)
{
    struct file agents;

    converge_within(m, 10 * SECOND);
    agents = invite(m, 0, AGENTS);
    post(m, 1, ROTATE);
    replace_the_key_by_hand(m);
    expect(m, !joins(m, 2, &agents));
}

/* The field is what keeps such events within the invite's share of the journal. */
static void
an_ejection_names_the_invite(struct mesh *m)
{
    const char *event;

    converge_within(m, 10 * SECOND);
    instance_mood(&m->instances[2], "503");
    for (int i = 0; i < 200 && !node_ejects(&m->nodes[0], &m->instances[2]); i++)
        (void)ask(m, &(struct ask){ .node = &m->nodes[0] });
    mesh_run(m, SECOND);
    event = strstr(operator_get(&m->nodes[0], "/api/v1/events"), "endpoint.ejected");
    expect(m, event && strstr(event, "\"invite\":\"n2\"") &&
                  strstr(event, "\"invite\":\"n2\"") < strchr(event, '}'));
}

/* clang-format off */
#define SCENARIO(run)                                                                              \
    { "invites." #run, run, .where = ONLY_EVERYWHERE, .seeds = 1,                                  \
      .setup = { WHOLE, .nodes = 4, .instances = 4, .identity = "mode: mesh",                      \
                 .invites = (const char *const[]){ NULL, NULL, "n2 1 default/tools", LAST } } }
/* clang-format on */

const struct scenario_of_path invite_scenarios[] = {
#define LAST "n3 1 default/tools"
    SCENARIO(a_ban_spares_the_other_invites),
    SCENARIO(the_ban_of_one_node_ends_its_group_for_new_machines),
    SCENARIO(a_ban_needs_no_member),
    SCENARIO(a_name_must_be_one_word_and_no_full_node),
    SCENARIO(an_expired_invite_admits_only_known_machines),
    SCENARIO(an_open_invite_does_not_revive_an_expired_one_of_its_name),
    SCENARIO(an_expired_invite_lifts_no_ban),
    SCENARIO(an_expired_invite_admits_no_node_that_a_ban_left_out),
    SCENARIO(a_new_full_node_admits_no_expired_invite),
    SCENARIO(a_member_does_not_open_its_invite_on_a_new_full_node),
    SCENARIO(a_node_that_missed_the_ban_admits_nobody),
    SCENARIO(one_survives_a_concurrent_ban),
    SCENARIO(one_survives_two_concurrent_bans),
    SCENARIO(the_expiry_survives_a_concurrent_rotation),
    SCENARIO(strangers_count_only_if_no_member_responds),
    SCENARIO(an_offline_invite_survives_once_it_was_used),
    SCENARIO(a_call_records_an_offline_invite),
    SCENARIO(an_ejection_names_the_invite),
    SCENARIO(all_end_on_request),
    SCENARIO(all_end_with_a_new_key_file),
#undef LAST
#define LAST NULL /* node 3 begins as a full node */
    SCENARIO(all_end_with_the_ban_of_a_full_node),
    SCENARIO(an_invite_with_the_name_of_a_banned_node_can_be_ended),
    SCENARIO(all_end_if_a_full_node_is_left_out),
    { NULL },
};
