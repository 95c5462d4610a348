/* keepers.h - what the scenarios about the keepers of cost and usage share. */
#pragma once

#include "tests/sim/node/limited.h"
#include "tests/sim/node/spenders.h"

#define EACH_USER(tokens) BUDGET("tokens: " #tokens ", reset: monthly, per: { baggage: user.id }")
#define ON(count, ...)                                                                             \
    .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = count, .instances = 1, __VA_ARGS__ }

/* The running node with this many lower ids. Ranks 0 to 2 are the keepers. */
static inline uint32_t
ranked(const struct mesh *m, uint32_t rank)
{
    for (uint32_t i = 0;; i++) {
        uint32_t lower = 0;

        GS_ASSERT(i < m->node_count);
        for (uint32_t k = 0; m->nodes[i].process && k < m->node_count; k++)
            lower += m->nodes[k].process &&
                     memcmp(&keys_of(m, k)->self->id, &keys_of(m, i)->self->id, GS_ID_BYTES) < 0;
        if (m->nodes[i].process && lower == rank)
            return i;
    }
}

static inline void
begin_with(struct mesh *m, const char *budget)
{
    begin(m, PROVIDER, budget);
    world.user = 1;
}

static inline uint64_t
used_on(struct mesh *m, uint32_t node, uint32_t user)
{
    char path[64];
    const char *at;

    (void)snprintf(path, sizeof(path), "/api/v1/limits?value=u%u", user);
    at = strstr(operator_get(&m->nodes[node], path), "\"value\":\"u");
    return at ? strtoull(strstr(at, "\"used\":") + strlen("\"used\":"), NULL, 10) : 0;
}

static inline void
call_on_all(struct mesh *m)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (m->nodes[i].process)
            start_call(&m->nodes[i], 990, 100, 10, false);
    }
    run_for(m, 2 * SECOND);
}

/* The call is still in flight when the node begins to stop, so no earlier report has it. */
static inline void
replace_during_a_call(struct mesh *m, uint32_t node)
{
    start_call(&m->nodes[node], 900, 100, 100, false);
    run_for(m, 100 * MS);
    whole_replace(&m->nodes[node]);
}

static inline void
begin_with_two_sites(struct mesh *m)
{
    memset(&world, 0, sizeof(world));
    server_start(&world.server, m, 0, PORT, on_request);
    mesh_run(m, 15 * SECOND);
    m->more_config = PROVIDER;
    mesh_publish(m);
    mesh_run(m, 2 * SECOND);
    expect(m, apply(&m->nodes[0], EACH_USER(1000)) == 200 &&
                  apply(&m->nodes[3], EACH_USER(1000)) == 200);
    world.user = 1;
}
