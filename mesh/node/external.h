/* external.h - gives the model what it needs for services outside the mesh: `external` of the
 * configuration, and the addresses of names. Control thread. */
#pragma once

#include <gossamer/base/loop.h>

struct node;

void external_configure(struct node *n); /* does not flush the model */

struct external_lookups {
    struct node *node;
    void (*changed)(struct external_lookups *l); /* the model needs a flush */
    struct gs_list running;
    uint32_t running_count;
    struct gs_timer timer;
    bool stopped;
};

void external_lookups_init(struct external_lookups *l, struct node *n,
                           void (*changed)(struct external_lookups *l));
void external_lookups_tick(struct external_lookups *l); /* call after each flush */
void external_lookups_stop(struct external_lookups *l);
