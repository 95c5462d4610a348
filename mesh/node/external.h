/* external.h - gives the model what it needs for services outside the mesh: `external` of the
 * configuration, and the addresses of names. Control thread. */
#pragma once

#include <gossamer/base/loop.h>

struct config;
struct config_external;
struct gs_arena;
struct node;

/* Passes the targets of `external` in the configuration to the model. The caller flushes it. */
void external_configure(struct node *n);
/* Returns the names of the external services, such as "default/llm:80", separated by blanks. */
const char *external_list(const struct config *c, struct gs_arena *a);
/* Suppose that this node keeps only the external services in `kept`, a result of external_list().
 * Returns one of the others that holders could serve, but that has no ready holder now, or NULL. */
const struct config_external *external_find_lost(const struct node *n, const char *kept);

struct external_lookups {
    struct node *node;
    /* Called when a lookup has found new addresses, so that the model needs a flush. */
    void (*changed)(struct external_lookups *l);
    struct gs_list running;
    uint32_t running_count;
    struct gs_timer timer;
    bool stopped;
};

void external_lookups_init(struct external_lookups *l, struct node *n,
                           void (*changed)(struct external_lookups *l));
/* Starts the DNS lookups that are due. Call it after each flush of the model. */
void external_lookups_tick(struct external_lookups *l);
void external_lookups_stop(struct external_lookups *l);
