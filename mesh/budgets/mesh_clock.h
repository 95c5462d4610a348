/* mesh_clock.h - the time by which budgets choose their windows: the median of this node's clock
 * and those of a few others. So one wrong clock gives no node an allowance of its own. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/base/loop.h>

#define MESH_CLOCK_PATH "/api/v1/usage"

struct mesh_clock {
    struct node *node;
    void (*on_change)(struct mesh_clock *c);
    struct survey *survey; /* NULL: none is in progress */
    struct gs_timer pause; /* before the next survey */
    uint64_t asked_ms;     /* monotonic; 0: never */
    int64_t own_offset_ms; /* this node's wall clock minus its monotonic one, when last compared */
    int64_t correction_ms; /* what is added to that clock */
    bool is_compared;      /* enough nodes have responded since the own clock last jumped */
    bool is_stopped;
};

/* Begins with the own clock. on_change: the time has jumped, or was confirmed. */
void mesh_clock_init(struct mesh_clock *c, struct node *n, void (*on_change)(struct mesh_clock *c));
/* Asks other nodes if the own clock has jumped, or was not compared yet. */
void mesh_clock_check(struct mesh_clock *c);
void mesh_clock_on_use(struct mesh_clock *c); /* the same, and also once a minute */
void mesh_clock_stop(struct mesh_clock *c);
void mesh_clock_put(const struct mesh_clock *c, struct json_out *j); /* for a node that asks */
/* How far this node's clock is ahead of the time that it uses. */
int64_t mesh_clock_error_ms(const struct mesh_clock *c);
