/* intruder.h - connects to port 4143 with the node key of a compromised node. It accepts the
 * server, so that the server must make the decision. These functions run time. */
#pragma once

#include <gossamer/grant.h>

#include "tests/sim/path/mesh.h"

/* Does node 0 accept a certificate for default/tools with this grant? NULL: the intruder has the
 * newest mesh key instead. A refusal must be counted. */
bool intruder_opens_tls(struct mesh *m, uint32_t from, const struct grant *grant);
/* Does the full node `to` accept a certificate for this service, such as "default/tools"? */
bool intruder_connects_as(struct mesh *m, uint32_t from, uint32_t to, const struct grant *grant,
                          const char *service);
/* Opens so many connections to node 0 with the invite in the key file of a node, and without
 * gossip.
 * Returns how many are still open after meanwhile(), which may be NULL. */
enum intruder_ids { INTRUDER_OWN_ID, INTRUDER_NEW_IDS };
uint32_t intruder_holds_links(struct mesh *m, uint32_t from, enum intruder_ids ids, uint32_t count,
                              void (*meanwhile)(struct mesh *m));
/* Does it get a key bundle at the key service? A refusal must be counted.
 * key: its own key bundle rotates to this key, as a vote or as news; NULL: that is empty. */
bool intruder_fetches_key(struct mesh *m, uint32_t from, uint32_t to, const uint8_t *key,
                          bool is_news);
/* The same with an empty key bundle, but the node key of `victim` is used on the machine of
 * `from`. */
bool intruder_fetches_key_as(struct mesh *m, uint32_t victim, uint32_t from, uint32_t to);
/* Node 0 connects to its key service, and gets a key bundle that rotates to this key. */
void intruder_serves_key(struct mesh *m, uint32_t node, const uint8_t *key);
