/* steering.c - the annotations that pause, promote and abort a Rollout. */
#include <stdio.h>

#include <gossamer/policy.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/rollouts.h"

#define PAUSED(value) ROLLOUT_PAUSED ": '" value "'"

/* Applies the Rollout with these annotations, and returns the status. */
static unsigned
annotate(struct mesh *m, uint32_t node, const char *annotations)
{
    char yaml[512];

    (void)snprintf(yaml, sizeof(yaml), ROLLOUT("tools, annotations: { %s }", ""), annotations);
    return post(m, node, "/api/v1/apply?wait=0s", yaml);
}

/* Returns the annotation `name` with the id of the current run. It is valid until the next call. */
static const char *
for_this_run(struct mesh *m, const char *name)
{
    static char text[80];
    const char *run = strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "\"run\":\"");

    (void)snprintf(text, sizeof(text), "%s: '%.16s'", name, run ? run + strlen("\"run\":\"") : "");
    return text;
}

static uint32_t
percent_of(struct mesh *m)
{
    uint32_t percent = 0;

    (void)process_rollout(m->nodes[0].process, &percent);
    return percent;
}

static void
a_pause_holds_the_step(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, annotate(m, 1, PAUSED("yes")) == 422);
    expect(m, annotate(m, 1, PAUSED("true")) == 200);
    start_traffic(m, ALL);
    mesh_run(m, 30 * SECOND);
    expect(m, are_all(m, ALL, "paused") && percent_of(m) == 20);
    expect(m, COMMAND(m, 0, "resume") == 422 && strstr(operator_response(), ROLLOUT_PAUSED));
    expect(m, annotate(m, 2, PAUSED("false")) == 200);
    mesh_run(m, 30 * SECOND);
    stop_traffic(m);
    expect(m, are_all(m, ALL, "promoted"));
    expect(m, strstr(operator_get(&m->nodes[3], "/api/v1/events"), "rollout.paused"));
    expect(m, strstr(operator_response(), "rollout.resumed"));
}

static void
a_paused_rollout_is_still_rolled_back(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, annotate(m, 1, PAUSED("true")) == 200);
    set_mood(m, 2, "503");
    start_traffic(m, ALL);
    mesh_run(m, 20 * SECOND);
    stop_traffic(m);
    expect(m, are_all(m, ALL, "rolled-back"));
}

/* The annotation of the first run stays on the object, as it would after `kubectl annotate`. */
static void
an_annotation_ends_only_its_own_run(struct mesh *m)
{
    char both[200];

    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, annotate(m, 1, ROLLOUT_ABORT ": 'true'") == 422);
    (void)snprintf(both, sizeof(both), ROLLOUT_RUN ": again, %s", for_this_run(m, ROLLOUT_ABORT));
    expect(m, annotate(m, 1, for_this_run(m, ROLLOUT_ABORT)) == 200);
    mesh_run(m, 5 * SECOND);
    expect(m, are_all(m, ALL, "rolled-back"));
    expect(m, annotate(m, 2, both) == 200);
    mesh_run(m, 15 * SECOND);
    expect(m, are_all(m, ALL, "running"));
    (void)snprintf(both, sizeof(both), ROLLOUT_RUN ": again, %s", for_this_run(m, ROLLOUT_PROMOTE));
    expect(m, annotate(m, 3, both) == 200);
    mesh_run(m, 5 * SECOND);
    expect(m, are_all(m, ALL, "promoted"));
    expect_version(m, 2);
}

/* The canary has enough good requests for a promotion, but must not get one meanwhile. */
static void
an_abort_waits_for_the_stable_version(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    start_traffic(m, ALL);
    mesh_run(m, 5 * SECOND);
    keep_instances(m, 1, 0);
    mesh_run(m, 3 * SECOND);
    expect(m, annotate(m, 1, for_this_run(m, ROLLOUT_ABORT)) == 200);
    mesh_run(m, 40 * SECOND);
    stop_traffic(m);
    expect(m, are_all(m, ALL, "running") && percent_of(m) == 20);
    keep_instances(m, 1, ALL);
    mesh_run(m, 10 * SECOND);
    expect(m, are_all(m, ALL, "rolled-back"));
}

static void
only_an_abort_needs_no_majority(struct mesh *m)
{
    start_rollout(m, ROLLOUT("tools", ""));
    for (uint32_t i = 2; i < NODES; i++)
        node_kill(&m->nodes[i]);
    mesh_run(m, 30 * SECOND);
    expect(m, annotate(m, 0, for_this_run(m, ROLLOUT_PROMOTE)) == 200);
    mesh_run(m, 20 * SECOND);
    expect(m, are_all(m, 0x03, "running"));
    expect(m, annotate(m, 0, for_this_run(m, ROLLOUT_ABORT)) == 200);
    mesh_run(m, 20 * SECOND);
    expect(m, are_all(m, 0x03, "rolled-back"));
    for (uint32_t i = 2; i < NODES; i++)
        node_start(&m->nodes[i]);
    expect_version(m, 1);
}

#define SCENARIO(name)                                                                             \
    {                                                                                              \
        "steering." #name, name, FIVE                                                              \
    }

const struct scenario_of_path steering_scenarios[] = {
    SCENARIO(a_pause_holds_the_step),
    SCENARIO(a_paused_rollout_is_still_rolled_back),
    SCENARIO(an_annotation_ends_only_its_own_run),
    SCENARIO(an_abort_waits_for_the_stable_version),
    SCENARIO(only_an_abort_needs_no_majority),
    { NULL },
};
