/* kills.c - kills one holder with SIGKILL, and starts it again on the same disk. The clients go on
 * calling meanwhile, also those of the dead node. The operator waits, and changes nothing. */
#include "tests/sim/generator/generator.h"
#include "tests/sim/node/process.h"

#define RETURN_NS (60 * SECOND) /* by then, the node must be a member again */

static uint64_t after_change; /* 0: this run kills no node */
static unsigned victim = NODES;
static uint64_t killed_ns;

void
kills_plan(void)
{
    if (run_has("kills") && GS_ANY(i, NODES, changes_is_holder((unsigned)i)))
        after_change = run_number("kill_after_change", 0);
}

bool
kills_are_planned(void)
{
    return after_change > 0;
}

uint64_t
kills_stretch(void)
{
    return kills_are_planned() ? run_number("kill_stretch", 0) : 1;
}

/* Returns NODES if reloads have left no holder. */
static unsigned
draw_victim(void)
{
    unsigned first = (unsigned)(run_draw("victim", 0).key % NODES);

    for (unsigned i = first; i < first + NODES; i++) {
        if (changes_is_holder(i % NODES))
            return i % NODES;
    }
    return NODES;
}

static void
note_open_calls(void)
{
    for (uint64_t id = 1; id <= run.outcome->calls; id++) {
        struct request *r = request_find(id);

        GS_EACH(const struct delivery, d, r->deliveries, r->delivered) {
            if (!r->is_over && is_provider(d->port) && d->sender == victim && r->node != victim)
                request_observe(r, GS_SLICE("[its holder was killed]"));
        }
    }
}

static bool
has_returned(const struct node *n)
{
    char name[] = { 'n', (char)('0' + victim), '\0' };

    if (!n->process || !process_is_ready(n->process) || process_members(n->process) < NODES - 1)
        return false;
    return GS_ALL(i, NODES,
                  i == victim || process_boot_of(run.mesh->nodes[i].process, name) ==
                                     process_boot(n->process));
}

static bool
has_just_served(void)
{
    for (uint64_t id = 1; id <= run.outcome->calls; id++) {
        const struct request *r = request_find(id);

        if (r->is_over && r->is_billable && r->served_by && r->served_by->sender == victim &&
            is_provider(r->served_by->port) && machines.now_ns <= r->ended_ns + MS)
            return true;
    }
    return false;
}

/* Few kills would hit the short time in which a call is not yet in the journal. */
static void
aim(void)
{
    uint64_t end_ns = machines.now_ns + run_number("kill_aims_ms", 0) * MS;

    while (machines.now_ns < end_ns && !has_just_served())
        mesh_run(run.mesh, MS);
}

void
kills_after_change(uint64_t number)
{
    struct node *n;

    if (number != after_change || (victim = draw_victim()) == NODES)
        return;
    n = &run.mesh->nodes[victim];
    aim();
    killed_ns = machines.now_ns;
    note_open_calls();
    run_trace(GS_SLICE_NONE, "n%u is killed", victim);
    node_kill(n);
    mesh_run(run.mesh, run_number("kill_down_ms", 0) * MS);
    run_trace(GS_SLICE_NONE, "n%u starts again", victim);
    node_start(n);
    for (uint64_t end_ns = machines.now_ns + RETURN_NS; !has_returned(n);
         mesh_run(run.mesh, 10 * MS))
        GS_ASSERT(machines.now_ns < end_ns);
}

bool
kills_have_hit(unsigned node, const struct request *r, uint64_t after_ns)
{
    return node == victim && r->started_ns <= killed_ns && killed_ns <= r->ended_ns + after_ns;
}
