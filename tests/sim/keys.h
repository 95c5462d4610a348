/* keys.h - keys and grants of the hosts. Real signatures would take most of the time of a large
 * mesh, so the linker replaces them with hashes for the keys that are made here. */
#pragma once

#include <gossamer/grant.h>

struct host;
struct world;

void keys_init(struct world *w);                        /* the mesh key */
struct crypto_node_key keys_of(const struct gs_id *id); /* its public key starts with the id */
bool keys_are_limited(const struct world *w, const struct host *h);

#define KEYS_TERMS_TEXT 64
/* What the host starts with. The grant's terms are in `text`. */
void keys_get(const struct world *w, const struct host *h, struct crypto_keyring *ring,
              struct grant *grant, char text[KEYS_TERMS_TEXT]);
