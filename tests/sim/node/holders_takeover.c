/* holders_takeover.c - a node loses its own keys in a take-over, before any holder is ready. */
#include "tests/sim/node/holders_world.h"

/* Leaves the mesh without holders, and gives n2 the keys instead. */
static void
begin_with_own_key(struct mesh *m)
{
    shared_begin(m, "");
    shared.external[0] = shared.external[1] = NULL;
    shared.external[2] = shared_llm(0, "", "");
    shared_reload(m);
}

/* Calls from n2 ten times a second, and expects that no call fails. */
static void
keep_calling(struct mesh *m, unsigned seconds)
{
    for (unsigned i = 0; i < 10 * seconds; i++) {
        expect(m, PROMPT(m, CODER)->status == 200);
        shared_run(m, 100 * MS);
    }
}

/* n2 is updated before the node that is to share the service, as may happen in `helm upgrade`. */
static void
expect_to_wait_for(struct mesh *m, uint32_t holder)
{
    struct process *new;

    shared.external[2] = NULL;
    new = whole_take_over(&m->nodes[2]);
    keep_calling(m, 5);
    shared.external[holder] = shared_llm(holder, "shared: true,", "");
    (void)whole_take_over(&m->nodes[holder]);
    keep_calling(m, 3);
    expect(m, m->nodes[2].process == new);
}

static void
a_take_over_waits_for_the_first_holder(struct mesh *m)
{
    begin_with_own_key(m);
    expect_to_wait_for(m, 1);
    expect(m, shared.targets[1][0].served > 0);
    shared_end(m);
}

static void
the_last_holder_waits_for_another_live_one(struct mesh *m)
{
    shared_begin(m, "");
    shared.external[0] = NULL;
    shared.external[2] = shared_llm(0, "shared: true,", "");
    shared_reload(m);
    node_kill(&m->nodes[1]);
    shared_run(m, 40 * SECOND);
    expect_to_wait_for(m, 0);
    shared_end(m);
}

static bool
takes_over_within(struct mesh *m, const char *external, uint64_t ns)
{
    struct process *new;

    shared.external[2] = external;
    new = whole_take_over(&m->nodes[2]);
    shared_run(m, ns);
    return m->nodes[2].process == new;
}

static void
no_take_over_waits_for_good_or_in_vain(struct mesh *m)
{
    const char *database = "{ name: db, port: 9, protocol: tcp, targets: ['tcp://2.test:9'] }";

    begin_with_own_key(m);
    expect(m, takes_over_within(m, shared_llm(1, "", ""), 2 * SECOND));
    expect(m, takes_over_within(m, database, 12 * SECOND));
    expect(m, PROMPT(m, CODER)->status == 404);
    expect(m, takes_over_within(m, NULL, 2 * SECOND));
    shared_end(m);
}

const struct scenario_of_path holder_takeover_scenarios[] = {
    HOLDERS(a_take_over_waits_for_the_first_holder),
    HOLDERS(the_last_holder_waits_for_another_live_one),
    HOLDERS(no_take_over_waits_for_good_or_in_vain),
    { NULL },
};
