/* regressions.c - bugs that gossamer once had. Each scenario fails without the fix, which
 * sim_node_bites.c proves. */
#include <stdio.h>

#include <gossamer/base/listener.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/trouble.h"

/* Instances that are ejected or unreachable for this node. */
static uint32_t
count_avoided(const struct mesh *m, const struct node *n)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->instance_count; i++)
        count += node_ejects(n, &m->instances[i]) ||
                 atomic_load(&node_tracker(n, &m->instances[i])->unreachable);
    return count;
}

/* A node is killed under load and starts again. Its instances must be used at once, not after the
 * ejection time of 30 s. */
static void
a_restarted_node_is_used_at_once(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, ask_for(m, &m->nodes[0], SECOND) == 0);
    node_kill(&m->nodes[1]);
    expect(m, ask_for(m, &m->nodes[0], 3 * SECOND) == 0);
    node_start(&m->nodes[1]);
    converge_within(m, 5 * SECOND);
    mesh_run(m, SECOND);
    expect(m, count_avoided(m, &m->nodes[0]) == 0);
}

/* A node is cut off from all others, and has healthy instances. None of its clients' requests may
 * fail. */
static void
a_node_is_cut_off(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, ask_for(m, &m->nodes[0], SECOND) == 0);
    trouble_cut_off(m, 0, true);
    expect(m, ask_for(m, &m->nodes[0], 20 * SECOND) == 0);
    trouble_cut_off(m, 0, false);
    expect(m, ask_for(m, &m->nodes[0], 5 * SECOND) == 0);
    converge_within(m, 30 * SECOND);
}

static bool
lists(const struct node *n, const struct instance *at)
{
    const struct service *s = snapshot_current(n->hub)->services[0];

    for (uint32_t i = 0; i < s->endpoint_count; i++) {
        if (gs_addr_eq(&s->endpoints[i].addr, &at->address))
            return true;
    }
    return false;
}

/* A reload removes an instance that has open requests, also from another node. When the reload has
 * settled, all of them must have a response, because the instance may be stopped then. */
static void
a_reload_is_settled_when_all_is_answered(struct mesh *m)
{
    struct instance *at = &m->instances[0];
    struct call *calls[8];

    converge_within(m, 5 * SECOND);
    instance_mood(at, "late:700");
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &(struct ask){ .node = &m->nodes[i % m->node_count] });
    mesh_run(m, 100 * MS);
    expect(m, at->asked > 0);
    at->listed = false;
    node_publish(&m->nodes[0]);
    mesh_until(m, !lists(&m->nodes[0], at));
    instance_listen(at, false);
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, calls[i]->status == 200 && calls[i]->arrived == 1);
}

/* The port is in use, so the node does not start. The process must end. */
static void
a_refused_start_ends(struct mesh *m)
{
    struct gs_addr taken = m->nodes[0].machine->address;
    struct gs_why why = { "" };
    int fd;

    converge_within(m, 5 * SECOND);
    node_kill(&m->nodes[0]);
    taken.port = 4143;
    fd = gs_listen_tcp(&taken, false, &why);
    node_start(&m->nodes[0]);
    expect(m, !m->nodes[0].process);
    gs_fd_close(fd);
    mesh_run(m, 2 * SECOND);
    converge_within(m, 5 * SECOND);
}

static void
write_note(struct mesh *m, uint32_t node, uint32_t number)
{
    char text[160];

    (void)snprintf(text, sizeof(text),
                   "apiVersion: gossamer.dev/v1\nkind: Note\nmetadata: { name: raced }\n"
                   "spec: { text: n%u.%u }\n",
                   node, number);
    expect(m, apply(&m->nodes[node], text) == 200);
}

#define RACES 8

/* Two nodes that are cut off from each other edit the same object eight times, and each time one
 * edit loses. All conflicts must still be listed after another edit. */
static void
no_lost_race_vanishes(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    write_note(m, 0, 0);
    for (uint32_t i = 1; i <= RACES; i++) {
        trouble_cut_both(m, 0, true);
        write_note(m, 0, i);
        write_note(m, 1, i);
        trouble_cut_both(m, 0, false);
        converge_within(m, 90 * SECOND);
    }
    write_note(m, 0, RACES + 1);
    converge_within(m, 5 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, process_conflicts(m->nodes[i].process, "Note/default/raced") == RACES);
}

/* Two nodes write the same object at the same moment. Returns how many respond with 409. */
static uint32_t
race(struct mesh *m, const char *first, const char *second)
{
    struct apply applies[2] = { { NULL }, { NULL } };
    uint32_t lost = 0;
    char text[160];

    for (uint32_t i = 0; i < 2; i++) {
        (void)snprintf(text, sizeof(text),
                       "apiVersion: gossamer.dev/v1\nkind: Note\nmetadata: { name: raced }\n"
                       "spec: { text: %s }\n",
                       i == 0 ? first : second);
        apply_start(&applies[i], &m->nodes[i], text);
    }
    mesh_until(m, applies[0].over && applies[1].over);
    for (uint32_t i = 0; i < 2; i++) {
        expect(m, applies[i].status == 200 || applies[i].status == 409);
        lost += applies[i].status == 409;
    }
    converge_within(m, 5 * SECOND);
    return lost;
}

/* An edit that lost must not be reported as confirmed, unless the winner has the same content. */
static void
the_loser_of_a_race_is_told(struct mesh *m)
{
    uint32_t lost = 0;

    converge_within(m, 5 * SECOND);
    for (uint32_t i = 0; i < RACES; i++) {
        expect(m, race(m, "same", "same") == 0);
        lost += race(m, "left", "right");
    }
    expect(m, lost > 0 && lost <= RACES);
}

/* The only instance of a service has never been healthy. All nodes must respond with 503, not 404,
 * because the service exists. */
static void
a_service_that_is_not_ready_is_known(struct mesh *m)
{
    instance_listen(&m->instances[0], false);
    for (uint32_t i = 0; i < m->node_count; i++) {
        node_kill(&m->nodes[i]);
        disk_lose(&machines.at[i]);
    }
    for (uint32_t i = 0; i < m->node_count; i++)
        node_start(&m->nodes[i]);
    converge_within(m, 5 * SECOND);
    mesh_run(m, 50 * MS); /* the pause between two snapshots */
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[i] })->status == 503);
    instance_listen(&m->instances[0], true);
    converge_within(m, 5 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[i] })->status == 200);
}

#define PAST(name, run, nodes_, instances_)                                                        \
    {                                                                                              \
        "node." name, run, .where = ONLY_EVERYWHERE, .setup = {                                    \
            WHOLE,                                                                                 \
            .nodes = nodes_,                                                                       \
            .instances = instances_                                                                \
        }                                                                                          \
    }

const struct scenario_of_path regression_scenarios[] = {
    PAST("a_restarted_node_is_used_at_once", a_restarted_node_is_used_at_once, 3, 6),
    PAST("a_node_is_cut_off", a_node_is_cut_off, 5, 10),
    PAST("a_reload_is_settled_when_all_is_answered", a_reload_is_settled_when_all_is_answered, 2,
         4),
    PAST("a_refused_start_ends", a_refused_start_ends, 2, 2),
    PAST("no_lost_race_vanishes", no_lost_race_vanishes, 2, 2),
    PAST("the_loser_of_a_race_is_told", the_loser_of_a_race_is_told, 3, 3),
    PAST("a_service_that_is_not_ready_is_known", a_service_that_is_not_ready_is_known, 3, 1),
    { NULL },
};
