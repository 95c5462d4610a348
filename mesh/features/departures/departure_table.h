/* departure_table.h - the departures that a node knows of, in the order of their last change. There
 * is one for each node. The table uses no clock. */
#pragma once

#include <gossamer/base/vec.h>

#include "mesh/node/history/departure.h"

struct departure_entry {
    struct departure d; /* its slices point into `bytes` */
    uint64_t position;  /* see mesh/features/budgets/keepers.h */
    size_t size;        /* of its calls, with their keys written out */
    char bytes[];
};

struct departure_table { /* starts zeroed */
    GS_VEC(struct departure_entry *) entries;
    uint64_t last; /* the highest position */
    /* The time of the latest departure for which there was no room, since 1970; 0: none. */
    uint64_t lost_ms;
};

/* Copies d, unless the table has a later process of that node, or knows as much about this one. If
 * its calls are malformed or do not fit, it is copied without them. Returns true if the table has
 * changed. */
bool departure_table_put(struct departure_table *t, struct departure d);
void departure_table_remove(struct departure_table *t, size_t index);
void departure_table_fini(struct departure_table *t);

enum departure_part { DEPARTURE_WITH_CALLS, DEPARTURE_WITHOUT_CALLS };
/* Appends the departures after *position to `out`, as long as they fit into bytes_max, and advances
 * *position. Returns true if more are left. */
bool departure_table_write(const struct departure_table *t, enum departure_part part,
                           uint64_t *position, size_t bytes_max, struct gs_buf *out);
