/* membership.c - who and where a node is: first starts, new addresses, clones, other meshes,
 * liars. */
#include <stdio.h>

#include <gossamer/gossip.h>

#include "tests/sim/node/gossip_sim.h"
#include "tests/sim/node/liar.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define STATE "/var/lib/gossamer/"

static const struct gossip *
core_of(const struct node *n)
{
    return gossip_sim_core(process_gossip(n->process));
}

static struct node *
any_node(struct mesh *m)
{
    return &m->nodes[gs_rng_below(&m->rng, m->node_count)];
}

static unsigned
post(struct node *n, const char *path)
{
    struct apply a = { NULL };

    operator_post(&a, n, path, "");
    mesh_until(n->mesh, a.over);
    return a.status;
}

static void
start_with_policy(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(50, 50)) == 200);
    mesh_run(m, SECOND); /* until it is on all disks */
}

static void
expect_one_mesh(struct mesh *m, uint64_t within_ns)
{
    struct apply a = { NULL };

    converge_within(m, within_ns);
    if (m->failed)
        return;
    apply_start(&a, any_node(m), whole_split(40, 60));
    mesh_until(m, a.over);
    expect(m, a.status == 200 && a.confirmed == m->node_count);
    for (uint32_t i = 0; i < m->node_count; i++) {
        expect(m, gossip_mesh(core_of(&m->nodes[i])) != 0);
        expect(m, gossip_mesh(core_of(&m->nodes[i])) == gossip_mesh(core_of(&m->nodes[0])));
    }
}

static void
wipe(struct node *n)
{
    node_kill(n);
    disk_lose(n->machine);
}

static void
start_in_any_order(struct mesh *m)
{
    for (uint32_t started = 0; started != (1u << m->node_count) - 1;) {
        struct node *n = any_node(m);

        if (started >> n->machine->index & 1) /* it may still wait for its state_dir */
            continue;
        mesh_run(m, gs_rng_below(&m->rng, 2) * MS * gs_rng_below(&m->rng, 7000));
        node_start(n);
        started |= 1u << n->machine->index;
    }
}

static void
any_order(struct mesh *m)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        wipe(&m->nodes[i]);
        machines.at[i].silent = gs_rng_below(&m->rng, 2);
    }
    start_in_any_order(m);
    expect_one_mesh(m, 5 * SECOND);
}

/* gossip.join names only the first node. */
static void
the_first_node_is_rebuilt(struct mesh *m)
{
    struct node *first = &m->nodes[0];

    start_with_policy(m);
    wipe(first);
    mesh_run(m, MS * gs_rng_below(&m->rng, 10000));
    node_start(first);
    mesh_until(m, process_is_ready(first->process));
    expect(m, process_policy(first->process) == process_policy(m->nodes[1].process));
    expect_one_mesh(m, 30 * SECOND); /* its former id has to die */
}

/* A node's record has the number of its services, and a digest of its invites. If the first version
 * were incomplete, the correction would have to spread through the whole mesh too. The last node
 * starts a second time, with one more service from a file. */
static void
a_start_publishes_one_record(struct mesh *m)
{
    struct node *last = &m->nodes[m->node_count - 1];

    converge_within(m, 5 * SECOND);
    mesh_run(m, SECOND);
    node_kill(last);
    disk_put(last->machine, "/etc/services.d/more.yaml",
             GS_SLICE("services: [{ name: more, instances: [{ address: '127.0.0.1:1' }] }]"));
    node_start(last);
    converge_within(m, 5 * SECOND);
    expect(m, strstr(operator_get(last, "/api/v1/endpoints"), "127.0.0.1:1"));
    mesh_run(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++) {
        const char *events = operator_get(&m->nodes[i], "/api/v1/events");

        expect(m, strstr(events, "member.up\"") && !strstr(events, "member.update"));
    }
}

/* ---- addresses ---- */

static void
move(struct node *n)
{
    struct instance *i = &n->mesh->instances[n->machine->index];

    machine_move(n->machine);
    memcpy(i->address.ip, n->machine->address.ip, sizeof(i->address.ip));
    node_publish(n);
}

static void
all_restart_at_new_addresses(struct mesh *m)
{
    start_with_policy(m);
    for (uint32_t i = 0; i < m->node_count; i++) {
        node_kill(&m->nodes[i]);
        move(&m->nodes[i]);
    }
    start_in_any_order(m);
    expect_one_mesh(m, 5 * SECOND);
}

static void
addresses_change(struct mesh *m)
{
    uint32_t which = 1 + gs_rng_below(&m->rng, (1u << m->node_count) - 1);

    start_with_policy(m);
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (which >> i & 1)
            move(&m->nodes[i]);
    }
    mesh_run(m, 3 * SECOND);
    expect_one_mesh(m, 2 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++) {
        struct gossip_node n;

        expect(m, m->nodes[i].starts == 1 && !process_saw_clone(m->nodes[i].process));
        for (size_t at = 0; gossip_next_node(core_of(&m->nodes[i]), &at, &n);)
            expect(m, machine_at(&n.address));
    }
}

/* ---- clones ---- */

static void
copy_state(const struct node *from, struct node *to)
{
    static const char *const files[] = { STATE "node.key", STATE "node.state", STATE "mesh.state" };

    for (size_t i = 0; i < GS_COUNT(files); i++)
        disk_put(to->machine, files[i], disk_get(from->machine, files[i]));
}

/* One or more machines get the image of the first one. Their clocks may be behind. */
static void
clones(struct mesh *m)
{
    uint32_t count = 1 + gs_rng_below(&m->rng, m->node_count - 1);
    struct gs_id id, kept;

    start_with_policy(m);
    id = gossip_self(core_of(&m->nodes[0])).id;
    for (uint32_t i = 1; i <= count; i++)
        wipe(&m->nodes[i]);
    converge_within(m, 90 * SECOND);
    for (uint32_t i = 1; i <= count; i++) {
        copy_state(&m->nodes[0], &m->nodes[i]);
        machines.at[i].clock_ns = -(int64_t)(gs_rng_below(&m->rng, 2) * 30 * SECOND);
        node_start(&m->nodes[i]);
    }
    expect_one_mesh(m, 10 * SECOND);
    kept = gossip_self(core_of(&m->nodes[0])).id;
    expect(m, gs_id_eq(&id, &kept));
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, m->nodes[i].starts > 1 || process_saw_clone(m->nodes[i].process));
}

static void
one_new_id_per_hour(struct mesh *m)
{
    struct node *clone = &m->nodes[1];
    uint64_t starts;

    clones(m);
    node_kill(clone);
    copy_state(&m->nodes[0], clone);
    node_start(clone);
    starts = clone->starts;
    mesh_run(m, 5 * SECOND);
    expect(m, clone->starts == starts && process_is_clone(clone->process));
    clone->machine->clock_ns += (int64_t)(3600 * SECOND);
    expect_one_mesh(m, 65 * SECOND);
}

/* ---- meshes ---- */

static void
isolate(struct node *n, bool cut)
{
    for (uint32_t i = 0; i < n->mesh->node_count; i++) {
        if (&machines.at[i] == n->machine)
            continue;
        machines_cut(n->machine, &machines.at[i], cut);
        machines_cut(&machines.at[i], n->machine, cut);
    }
}

static struct node *
open_alone(struct mesh *m)
{
    struct node *n = &m->nodes[2];

    start_with_policy(m);
    wipe(n);
    converge_within(m, 30 * SECOND);
    isolate(n, true);
    node_start(n);
    mesh_run(m, 7 * SECOND);
    expect(m, !process_is_ready(n->process));
    expect(m, post(n, "/api/v1/open") == 200 && process_is_ready(n->process));
    return n;
}

static void
a_mesh_without_policy_merges(struct mesh *m)
{
    struct node *n = open_alone(m);
    uint32_t id = gossip_mesh(core_of(&m->nodes[0]));

    expect(m, gossip_mesh(core_of(n)) != id);
    isolate(n, false);
    expect_one_mesh(m, 5 * SECOND);
    expect(m, gossip_mesh(core_of(n)) == id);
}

static void
meshes_with_policy_stay_apart(struct mesh *m)
{
    struct node *n = open_alone(m);
    uint64_t policy = process_policy(m->nodes[0].process);

    expect(m, apply(n, "apiVersion: gossamer.dev/v1\nkind: Note\nmetadata: { name: a }\n"
                       "spec: { text: b }\n") == 200);
    isolate(n, false);
    mesh_run(m, 5 * SECOND);
    expect(m, process_members(n->process) == 0 && process_members(m->nodes[0].process) == 1);
    expect(m, process_policy(m->nodes[0].process) == policy);
    expect(m, process_saw_other_mesh(n->process) && process_saw_other_mesh(m->nodes[0].process));
}

/* A node that is down meanwhile forgets it too. The forgotten node can return. */
static void
forget(struct mesh *m)
{
    struct gossip_node gone;
    struct gs_id id;

    start_with_policy(m);
    id = gossip_self(core_of(&m->nodes[3])).id;
    expect(m, post(&m->nodes[0], "/api/v1/forget?node=n3") == 400);
    node_kill(&m->nodes[2]);
    node_kill(&m->nodes[3]);
    mesh_until(m, gossip_find_node(core_of(&m->nodes[0]), &id, &gone) && gone.state == GOSSIP_DEAD);
    expect(m, post(&m->nodes[0], "/api/v1/forget?node=n3") == 200);
    mesh_run(m, SECOND);
    node_start(&m->nodes[2]);
    mesh_run(m, 3 * SECOND);
    for (uint32_t i = 0; i < 3; i++)
        expect(m, !gossip_find_node(core_of(&m->nodes[i]), &id, &gone));
    node_start(&m->nodes[3]);
    expect_one_mesh(m, 5 * SECOND);
}

/* ---- liars ---- */

static uint64_t
sum_of_boots(const struct mesh *m)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < m->node_count; i++)
        sum += process_boot(m->nodes[i].process);
    return sum;
}

static void
liars(struct mesh *m)
{
    uint64_t boots;

    start_with_policy(m);
    boots = sum_of_boots(m);
    for (uint32_t i = 0; i < 40; i++) {
        struct node *to = any_node(m);

        liar_tell(to, any_node(m));
        mesh_run(m, gs_rng_below(&m->rng, 2) * MS * gs_rng_below(&m->rng, 100));
    }
    mesh_run(m, 100 * MS);
    mesh_until(m, liar_is_corrected(m));
    expect(m, sum_of_boots(m) > boots); /* the lies had an effect */
    expect_one_mesh(m, 5 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, m->nodes[i].starts == 1 && !process_saw_clone(m->nodes[i].process));
}

/* Each node from `first` on gets a policy of its own. They must be isolated. */
static void
apply_notes(struct mesh *m, uint32_t first)
{
    static struct apply notes[MACHINES_MAX];
    char text[128];

    for (uint32_t i = first; i < m->node_count; i++) {
        (void)snprintf(text, sizeof(text),
                       "apiVersion: gossamer.dev/v1\nkind: Note\nmetadata: { name: n%u }\n"
                       "spec: { text: b }\n",
                       i);
        notes[i] = (struct apply){ NULL };
        apply_start(&notes[i], &m->nodes[i], text);
    }
    for (uint32_t i = first; i < m->node_count; i++)
        mesh_until(m, notes[i].over);
}

/* With some seeds, the first node keeps its id. */
static void
false_mesh_ids_are_overcome(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    mesh_run(m, 200 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        isolate(&m->nodes[i], true);
    for (uint32_t i = m->setup.seed % 2; i < m->node_count; i++)
        liar_claim_mesh(&m->nodes[i], 2 + gs_rng_below(&m->rng, 1000));
    mesh_run(m, 10 * MS);
    apply_notes(m, 0);
    for (uint32_t i = 0; i < m->node_count; i++)
        isolate(&m->nodes[i], false);
    mesh_run(m, 60 * SECOND);
    expect_one_mesh(m, 30 * SECOND);
}

/* The member may be a liar, or have joined two meshes at once. */
static void
a_mesh_does_not_follow_a_member(struct mesh *m)
{
    uint32_t id;

    start_with_policy(m);
    mesh_run(m, 200 * SECOND);
    id = gossip_mesh(core_of(&m->nodes[0]));
    liar_move_to_mesh(&m->nodes[2], 2);
    mesh_run(m, 60 * SECOND);
    expect(m, gossip_mesh(core_of(&m->nodes[0])) == id && gossip_mesh(core_of(&m->nodes[1])) == id);
}

/* Nodes 0 and 1 are a mesh without policy. At the same time, each meets another mesh. */
static void
two_meshes_are_not_bridged(struct mesh *m)
{
    uint64_t policies[2];

    converge_within(m, 5 * SECOND);
    for (uint32_t i = 0; i < 4; i++)
        isolate(&m->nodes[i], true);
    for (uint32_t i = 2; i < 4; i++) {
        wipe(&m->nodes[i]);
        node_start(&m->nodes[i]);
        mesh_run(m, 7 * SECOND);
        expect(m, post(&m->nodes[i], "/api/v1/open") == 200);
    }
    apply_notes(m, 2);
    for (uint32_t i = 0; i < 2; i++) {
        policies[i] = process_policy(m->nodes[i + 2].process);
        machines_cut(m->nodes[i].machine, m->nodes[i + 2].machine, false);
        machines_cut(m->nodes[i + 2].machine, m->nodes[i].machine, false);
    }
    mesh_until(m, process_policy(m->nodes[0].process) == policies[0] &&
                      process_policy(m->nodes[1].process) == policies[1]);
    for (uint32_t i = 0; i < 4; i++)
        isolate(&m->nodes[i], false);
    mesh_run(m, 150 * SECOND);
    for (uint32_t i = 0; i < 4; i++)
        expect(m, process_policy(m->nodes[i].process) == policies[i % 2]);
}

/* Call the service at the first moment at which the node is ready. */
static unsigned
first_status(struct mesh *m, struct node *n)
{
    mesh_until(m, n->process && process_is_ready(n->process));
    return ask(m, &(struct ask){ .node = n })->status;
}

/* One node has the only instance. */
static void
ready_means_that_calls_work(struct mesh *m)
{
    struct node *caller = &m->nodes[(m->instances[0].machine->index + 1) % m->node_count];
    struct process *next;

    expect(m, first_status(m, caller) != 404); /* all start at once; 503 until the first check */
    converge_within(m, 5 * SECOND);
    mesh_run(m, SECOND);
    for (int keeps_disk = 1; keeps_disk >= 0; keeps_disk--) {
        node_kill(caller);
        if (!keeps_disk)
            disk_lose(caller->machine);
        node_start(caller);
        expect(m, first_status(m, caller) == 200);
    }
    next = whole_take_over(caller);
    mesh_until(m, caller->process == next);
    expect(m, process_is_ready(next) && first_status(m, caller) == 200);
}

static void
restarts_never_cause_404(struct mesh *m)
{
    struct node *host = &m->nodes[m->instances[0].machine->index];
    struct node *caller = &m->nodes[(host->machine->index + 1) % m->node_count];

    converge_within(m, 5 * SECOND);
    mesh_run(m, SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        node_kill(&m->nodes[i]);
    for (uint32_t i = 0; i < m->node_count; i++) {
        node_start(&m->nodes[(caller->machine->index + i) % m->node_count]);
        mesh_run(m, MS * (1 + gs_rng_below(&m->rng, 300)));
    }
    expect(m, first_status(m, caller) != 404);
    converge_within(m, 10 * SECOND);
    node_kill(host);
    node_start(host);
    for (uint32_t i = 0; i < 200 && !process_is_ready(host->process); i++)
        expect(m, ask(m, &(struct ask){ .node = caller })->status != 404);
}

/* Two machines are rebuilt while the three others cannot be reached. */
static void
a_minority_creates_no_mesh(struct mesh *m)
{
    start_with_policy(m);
    for (uint32_t i = 0; i < 2; i++) {
        wipe(&m->nodes[i]);
        isolate(&m->nodes[i], true);
    }
    machines_cut(m->nodes[0].machine, m->nodes[1].machine, false);
    machines_cut(m->nodes[1].machine, m->nodes[0].machine, false);
    for (int starts = 0; starts < 2; starts++) { /* the second time, they remember each other */
        for (uint32_t i = 0; i < 2; i++) {
            if (starts > 0)
                node_kill(&m->nodes[i]);
            node_start(&m->nodes[i]);
        }
        mesh_run(m, 20 * SECOND);
        for (uint32_t i = 0; i < 2; i++)
            expect(m, process_members(m->nodes[i].process) == 1 &&
                          !process_is_ready(m->nodes[i].process));
    }
    for (uint32_t i = 0; i < 2; i++)
        isolate(&m->nodes[i], false);
    mesh_until(m, process_is_ready(m->nodes[0].process));
    expect(m, process_policy(m->nodes[0].process) == process_policy(m->nodes[2].process));
    expect_one_mesh(m, 30 * SECOND);
}

#define SCENARIO(name, run, count, seed_name)                                                      \
    {                                                                                              \
        "node.members." name, run, .where = ONLY_EVERYWHERE, .setup = {                            \
            WHOLE,                                                                                 \
            .nodes = (count),                                                                      \
            .instances = (count),                                                                  \
            .join = (seed_name)                                                                    \
        }                                                                                          \
    }

const struct scenario_of_path membership_scenarios[] = {
    { "node.members.ready", ready_means_that_calls_work, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .instances = 1 } },
    { "node.members.restarts", restarts_never_cause_404, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .instances = 1 } },
    SCENARIO("minority", a_minority_creates_no_mesh, 5, "0-1-2-3-4.test"),
    SCENARIO("any_order", any_order, 3, "0-1-2.test"),
    SCENARIO("any_order_one_seed", any_order, 3, "0.test"),
    SCENARIO("rebuilt", the_first_node_is_rebuilt, 3, "0.test"),
    SCENARIO("one_record", a_start_publishes_one_record, 3, "0.test"),
    SCENARIO("new_addresses", all_restart_at_new_addresses, 3, "0-1-2.test"),
    SCENARIO("moving", addresses_change, 3, "0-1-2.test"),
    SCENARIO("clones", clones, 4, "0.test"),
    SCENARIO("cloned_twice", one_new_id_per_hour, 2, NULL),
    SCENARIO("merge", a_mesh_without_policy_merges, 3, NULL),
    SCENARIO("apart", meshes_with_policy_stay_apart, 3, NULL),
    { "node.members.false_ids", false_mesh_ids_are_overcome, .where = ONLY_EVERYWHERE, .seeds = 2,
      .setup = { WHOLE, .nodes = 4, .instances = 4 } },
    SCENARIO("stray_member", a_mesh_does_not_follow_a_member, 3, NULL),
    SCENARIO("no_bridge", two_meshes_are_not_bridged, 4, NULL),
    SCENARIO("forget", forget, 4, NULL),
    SCENARIO("liars", liars, 4, "0.test"),
    { NULL },
};
