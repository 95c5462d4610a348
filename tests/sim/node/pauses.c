/* pauses.c - work that a node puts off: the writes of its state files in a large mesh, and its
 * flushes while it is short of CPU. */
#include <gossamer/gossip.h>
#include <gossamer/limits/io.h>

#include "mesh/node/host/state.h"
#include "mesh/node/persist.h"
#include "tests/sim/node/gossip_sim.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define STATE "/var/lib/gossamer/"
#define LARGE 17 /* the smallest mesh in which state_pause_ms() is not 0 */
#define PAUSE_NS (state_pause_ms(LARGE - 1) * MS)
#define SOON_NS (PERSIST_SOON_MS * MS)
#define SLACK_NS (100 * MS) /* for gossip, and for the write itself */

static void
settle(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    mesh_run(m, 3 * SECOND); /* until no write is planned */
}

/* ---- mesh.state ---- */

/* Node 1 publishes a record of its own, of a kind that has no meaning. */
static void
publish(struct mesh *m, const char *text)
{
    process_put_own(m->nodes[1].process, 40, "mark", gs_slice_str(text));
    mesh_run(m, SLACK_NS);
}

static bool
has_saved(const char *text)
{
    struct gs_slice file = disk_get(&machines.at[0], STATE "mesh.state");

    return memmem(file.ptr, file.len, text, strlen(text)) != NULL;
}

static bool
has_saved_a_leave(void)
{
    struct state_file f = { 0 };
    struct gs_why why;
    bool found = false;

    GS_ASSERT(state_parse(disk_get(&machines.at[0], STATE "mesh.state"), STATE_MESH, &f, &why) ==
              GS_E_OK);
    for (size_t i = 0; i < f.count; i++)
        found |= f.frames[i].kind == GOSSIP_FRAME_LEFT;
    state_file_fini(&f);
    return found;
}

/* Returns the state in which node 0 lists the member. */
static enum gossip_state
state_of(const struct mesh *m, const struct gs_id *id)
{
    struct gossip_node n;

    return gossip_find_node(gossip_sim_core(process_gossip(m->nodes[0].process)), id, &n)
               ? n.state
               : GOSSIP_UNKNOWN;
}

static void
cut_packets_to(struct node *n, bool cut)
{
    for (uint32_t i = 0; i < n->mesh->node_count; i++) {
        if (&machines.at[i] != n->machine)
            machines_cut(&machines.at[i], n->machine, cut);
    }
}

static void
expect_that_the_leave_is_saved(struct mesh *m, struct node *n)
{
    struct gs_id id = process_id(n->process);

    whole_leave(n);
    mesh_until(m, state_of(m, &id) == GOSSIP_LEFT);
    cut_packets_to(n, true); /* it starts again, but must not join yet */
    mesh_run(m, SOON_NS + SLACK_NS);
    expect(m, state_of(m, &id) == GOSSIP_LEFT && has_saved_a_leave());
    cut_packets_to(n, false);
}

/* The pause counts from the last write, so the first change after a quiet time does not wait. */
static void
records_wait_for_the_pause_or_a_stop(struct mesh *m)
{
    settle(m);
    publish(m, "first mark");
    expect(m, has_saved("first mark"));
    publish(m, "second mark");
    mesh_run(m, SOON_NS + PAUSE_NS - 3 * SLACK_NS);
    expect(m, !has_saved("second mark"));
    mesh_run(m, 2 * SLACK_NS);
    expect(m, has_saved("second mark"));
    publish(m, "third mark");
    expect(m, !has_saved("third mark"));
    node_stop(&m->nodes[0]);
    expect(m, has_saved("third mark"));
    node_start(&m->nodes[0]);
}

static void
a_leave_does_not_wait(struct mesh *m)
{
    settle(m);
    publish(m, "a mark"); /* a pause begins */
    expect_that_the_leave_is_saved(m, &m->nodes[LARGE - 1]);
}

/* The member receives no packets, so it cannot refute the suspicion before it leaves. */
static void
the_leave_of_a_suspect_is_saved(struct mesh *m)
{
    struct node *n = &m->nodes[2];
    struct gs_id id = process_id(n->process);

    settle(m);
    cut_packets_to(n, true);
    mesh_until(m, state_of(m, &id) == GOSSIP_SUSPECT);
    expect_that_the_leave_is_saved(m, n);
}

/* ---- keys.state ---- */

static uint64_t
hash_of_keys(void)
{
    struct gs_slice file = disk_get(&machines.at[0], STATE "keys.state");

    return gs_hash(file.ptr, file.len, 0);
}

/* keys.state has each member's inbound address, but only as a cache. */
static void
announce_port(struct mesh *m, uint16_t port)
{
    struct gs_addr inbound = machines.at[1].address;

    inbound.port = port;
    process_announce_inbound(m->nodes[1].process, &inbound);
    mesh_run(m, SLACK_NS);
}

static void
keys_wait_for_the_pause_or_a_stop(struct mesh *m)
{
    uint64_t before;

    settle(m);
    before = hash_of_keys();
    announce_port(m, 5000);
    mesh_run(m, PAUSE_NS - 2 * SLACK_NS);
    expect(m, hash_of_keys() == before);
    mesh_run(m, SECOND + 2 * SLACK_NS); /* the node looks for a planned write once a second */
    expect(m, hash_of_keys() != before);
    before = hash_of_keys();
    announce_port(m, 4143);
    expect(m, hash_of_keys() == before);
    node_stop(&m->nodes[0]);
    expect(m, hash_of_keys() != before);
    node_start(&m->nodes[0]);
}

/* ---- flushes ---- */

/* Asks for a flush, and then pauses the process for frozen_ms. Returns how long the flush took to
 * come, in ms. */
static uint64_t
flush(struct mesh *m, uint64_t frozen_ms)
{
    struct node *n = &m->nodes[0];
    uint64_t began_ns = machines.now_ns;

    process_flush_later(n->process);
    loop_freeze(n->loop, true);
    mesh_run(m, frozen_ms * MS);
    loop_freeze(n->loop, false);
    mesh_until(m, process_is_flushed(n->process));
    return (machines.now_ns - began_ns) / MS;
}

static bool
next_flush_takes(struct mesh *m, uint64_t ms)
{
    uint64_t took_ms = flush(m, 0);

    return took_ms + LOOP_TICK_MS >= ms && took_ms <= ms + 2 * LOOP_TICK_MS;
}

/* The figures are FLUSH_MS and FLUSH_EXTRA_MAX_MS of mesh/node/records.c. */
static void
late_timers_slow_down_flushes(struct mesh *m)
{
    const uint64_t usual_ms = 50, extra_max_ms = 2000;

    settle(m);
    mesh_run(m, 5 * SECOND); /* a new node flushes once more when it has settled */
    expect(m, next_flush_takes(m, 0) && next_flush_takes(m, usual_ms));
    (void)flush(m, 5000);
    expect(m, next_flush_takes(m, 3 * usual_ms)); /* one stall changes little */
    for (int i = 0; i < 5; i++)
        (void)flush(m, 5000);
    expect(m, next_flush_takes(m, usual_ms + extra_max_ms));
    expect(m, next_flush_takes(m, usual_ms + extra_max_ms * 3 / 4));
    mesh_run(m, 2 * extra_max_ms * MS);
    expect(m, next_flush_takes(m, 0) && next_flush_takes(m, usual_ms));
}

#define NAMED(run, count)                                                                          \
    {                                                                                              \
        "pauses." #run, run, .where = ONLY_EVERYWHERE, .setup = {                                  \
            WHOLE,                                                                                 \
            .nodes = (count),                                                                      \
            .instances = 1,                                                                        \
            .join = "0.test"                                                                       \
        }                                                                                          \
    }

const struct scenario_of_path pause_scenarios[] = {
    NAMED(records_wait_for_the_pause_or_a_stop, LARGE),
    NAMED(a_leave_does_not_wait, LARGE),
    NAMED(the_leave_of_a_suspect_is_saved, 3),
    NAMED(keys_wait_for_the_pause_or_a_stop, LARGE),
    NAMED(late_timers_slow_down_flushes, 1),
    { NULL },
};
