/* rollouts.h - declares the steps that the scenarios of rollouts share. */
#pragma once

#include "tests/sim/node/whole.h"

#define NODES 5
#define ALL 0x1f /* one bit per node */
#define ROLLOUT(name, more)                                                                        \
    "apiVersion: gossamer.dev/v1\nkind: Rollout\nmetadata: { name: " name " }\n"                   \
    "spec: { host: tools, to: v2, steps: [20, 50], stepTime: 10s" more " }\n"
#define FIVE                                                                                       \
    .where = ONLY_EVERYWHERE, .setup WHOLE, .setup.nodes = NODES, .setup.instances = 2 * NODES

bool are_all(const struct mesh *m, unsigned nodes, const char *state);
void start_traffic(struct mesh *m, unsigned nodes);
void stop_traffic(struct mesh *m);
/* Every node sends all requests to this version, also without the Rollout. */
void expect_version(struct mesh *m, uint32_t version);
void set_mood(struct mesh *m, uint32_t version, const char *mood);
/* Only these nodes keep their instance of the version. */
void keep_instances(struct mesh *m, uint32_t version, unsigned nodes);
void start_rollout(struct mesh *m, const char *manifest);
unsigned post(struct mesh *m, uint32_t node, const char *path, const char *body);
#define COMMAND(m, node, name)                                                                     \
    post(m, node, "/api/v1/rollouts/" name "?wait=0s", "{\"service\":\"tools\"}")
