/* lasting.c - money outlasts clocks that are wrong for a while, and a leave at a bad moment. Each
 * call has 1,000 tokens. keepers.c has the orderly cases. */
#include "mesh/features/cost/ledger.h"
#include "tests/sim/node/keepers.h"

/* All clocks are a week behind. One is corrected before the others, and at first follows them. */
static void
a_corrected_clock_books_today(struct mesh *m)
{
    begin_with(m, BUDGET("tokens: 1, reset: daily, caller: nobody"));
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].machine->clock_ns = -7 * DAY;
    call_on_all(m);
    run_for(m, 12 * SECOND);
    m->nodes[1].machine->clock_ns = 0;
    run_for(m, 15 * SECOND);
    m->nodes[0].machine->clock_ns = m->nodes[2].machine->clock_ns = 0;
    run_for(m, 35 * SECOND);
    for (int i = 0; i < 7; i++)
        expect(m, is_admitted(m, 1));
    run_for(m, 12 * SECOND);
    expect(m, spent(m, 0, "until=2024-11-18") <= 3 && spent(m, 1, "") == 10);
    end(m);
}

/* All clocks are wrong for five minutes, by 40 days in either direction. With half of the seeds,
 * the mesh is one node that boots with that time. */
static void
a_wrong_clock_erases_no_usage(struct mesh *m)
{
    begin_with(m, EACH_USER(1000));
    expect(m, is_admitted(m, 0));
    run_for(m, 12 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].machine->clock_ns = (m->setup.seed % 2 ? 40 : -40) * DAY;
    if (m->node_count == 1 && m->setup.seed % 4 < 2)
        restart(m, 0);
    run_for(m, 300 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].machine->clock_ns = 0;
    run_for(m, 70 * SECOND);
    expect(m, !is_admitted(m, 0) && used_on(m, 0, 1) == 1000);
    end(m);
}

/* After a power cut, all machines boot with the same wrong date, and confirm it to each other. */
static void
clocks_that_all_start_wrong_erase_no_usage(struct mesh *m)
{
    bool is_behind = m->setup.seed % 2;

    begin_with(m, EACH_USER(1000));
    expect(m, is_admitted(m, 0));
    run_for(m, 32 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        node_kill(&m->nodes[i]);
    for (uint32_t i = 0; i < m->node_count; i++) {
        m->nodes[i].machine->clock_ns = (is_behind ? -400 : 400) * DAY;
        node_start(&m->nodes[i]);
    }
    run_for(m, (is_behind ? 1200 : 300) * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].machine->clock_ns = 0;
    run_for(m, 70 * SECOND);
    expect(m, !is_admitted(m, 0) && used_on(m, 1, 1) == 1000 && spent(m, 1, "") == 1);
    end(m);
}

/* The calls are older than the blocks that a node reports, and the old node leaves at once. */
static void
a_successor_that_has_just_joined_gets_the_past(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    whole_leave_for_good(&m->nodes[1]);
    disk_lose(m->nodes[1].machine);
    expect(m, is_admitted(m, 0) && is_admitted(m, 0));
    run_for(m, 12 * SECOND);
    m->nodes[0].machine->clock_ns = m->nodes[1].machine->clock_ns = 20 * DAY;
    run_for(m, 32 * SECOND);
    expect(m, spent(m, 0, "") == 2);
    node_start(&m->nodes[1]);
    mesh_until(m, is_member(m, 0, 1));
    whole_leave_for_good(&m->nodes[0]);
    run_for(m, 5 * SECOND);
    expect(m, spent(m, 1, "") == 2 && strstr(operator_response(), "\"missing\":[]"));
    end(m);
}

/* The node with the lowest id is asked first, but cannot write what it has fetched. */
static void
a_successor_with_a_full_disk_is_passed_over(struct mesh *m)
{
    uint32_t leaver, broken;

    begin_with(m, EACH_USER(100000));
    leaver = ranked(m, 2);
    broken = ranked(m, 0);
    m->nodes[broken].machine->disk_full = true;
    expect(m, is_admitted(m, leaver));
    whole_replace(&m->nodes[leaver]);
    run_for(m, 20 * SECOND);
    m->nodes[broken].machine->disk_full = false;
    run_for(m, 20 * SECOND);
    expect(m, spent(m, broken, "") == 1 && strstr(operator_response(), "\"missing\":[]"));
    end(m);
}

/* Stalls the disk of a node as soon as it is asked to copy, unless it has been asked before. */
static void
stall_successors(void *mesh, uint64_t stalled)
{
    struct mesh *m = mesh;

    for (uint32_t i = 0; i < m->node_count; i++) {
        const struct ledger *l;

        if (!m->nodes[i].process)
            return; /* the leaver has ended */
        l = process_feature(m->nodes[i].process, "cost");
        if (l && !gs_list_empty(&l->waiting) && !(stalled >> i & 1)) {
            m->nodes[i].machine->stall_ns = 3500 * MS;
            stalled |= 1u << i;
        }
    }
    machines_at(machines.now_ns + MS / 10, stall_successors, m, stalled);
}

/* Each other node needs longer for its copy than it lets the first question wait. */
static void
a_slow_successor_is_asked_again(struct mesh *m)
{
    uint32_t leaver;

    begin_with(m, EACH_USER(100000));
    leaver = ranked(m, 5);
    expect(m, is_admitted(m, leaver));
    run_for(m, 12 * SECOND);
    stall_successors(m, 0);
    whole_leave_for_good(&m->nodes[leaver]);
    run_for(m, 5 * SECOND);
    expect(m, strstr(operator_get(&m->nodes[ranked(m, 0)], "/api/v1/events"), "member.left"));
    end(m);
}

static void
the_last_node_of_a_site_hands_over_to_another(struct mesh *m)
{
    begin_with_two_sites(m);
    expect(m, is_admitted(m, 3));
    whole_leave_for_good(&m->nodes[3]);
    world.user = 2;
    replace_during_a_call(m, 4);
    run_for(m, 15 * SECOND);
    expect(m, spent(m, 0, "") == 2 && strstr(operator_response(), "\"missing\":[]"));
    end(m);
}

/* Node 1 is asked to leave while the only full node is down. Node 2 has the same invite. */
static void
a_node_stays_if_nobody_takes_its_cost(struct mesh *m)
{
    begin_with(m, BUDGET("tokens: 9000, reset: monthly"));
    run_for(m, 11 * SECOND);
    whole_restart(&m->nodes[0]); /* so that it has the members on its disk */
    run_for(m, 11 * SECOND);
    node_kill(&m->nodes[0]);
    run_for(m, 20 * SECOND);
    expect(m, is_admitted(m, 1));
    whole_leave_for_good(&m->nodes[1]);
    run_for(m, 20 * SECOND);
    node_start(&m->nodes[0]);
    run_for(m, 20 * SECOND);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/limits"), "\"used\":1000"));
    expect(m, spent(m, 0, "") == 0 && strstr(operator_response(), "no full node could take"));
    node_start(&m->nodes[1]);
    run_for(m, 20 * SECOND);
    expect(m, spent(m, 0, "") == 1 && strstr(operator_response(), "\"missing\":[]"));
    end(m);
}

const struct scenario_of_path lasting_scenarios[] = {
    { "lasting.a_corrected_clock_books_today", a_corrected_clock_books_today, .seeds = 2, ON(3) },
    { "lasting.wrong_clocks_erase_no_usage", a_wrong_clock_erases_no_usage, .seeds = 2, ON(3) },
    { "lasting.clocks_that_all_start_wrong", clocks_that_all_start_wrong_erase_no_usage, .seeds = 2,
      ON(3) },
    { "lasting.a_wrong_clock_erases_no_usage", a_wrong_clock_erases_no_usage, ON(1) },
    { "lasting.a_successor_that_has_just_joined_gets_the_past",
      a_successor_that_has_just_joined_gets_the_past, ON(2) },
    { "lasting.the_last_node_of_a_site_hands_over_to_another",
      the_last_node_of_a_site_hands_over_to_another, .seeds = 2,
      ON(5, .sites = (const char *const[]){ "a", "a", "a", "b", "b" }) },
    { "lasting.a_node_stays_if_nobody_takes_its_cost", a_node_stays_if_nobody_takes_its_cost,
      .seeds = 2,
      ON(3, .limited = 2,
         .invites =
             (const char *const[]){ NULL, "pool 2 default/tools", "pool 2 default/tools" }) },
    { "lasting.a_slow_successor_is_asked_again", a_slow_successor_is_asked_again, ON(6) },
    { "lasting.a_successor_with_a_full_disk_is_passed_over",
      a_successor_with_a_full_disk_is_passed_over, .seeds = 2, ON(3) },
    { NULL },
};
