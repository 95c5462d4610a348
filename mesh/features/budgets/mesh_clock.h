/* mesh_clock.h - the time by which budgets choose their windows. A node whose clock is a day ahead
 * would count in tomorrow's window, and so have a whole allowance for itself. So the time is the
 * median of this node's clock and those of a few full nodes. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/base/loop.h>

#define MESH_CLOCK_PATH "/api/v1/usage"

struct mesh_clock {
    struct node *node;
    void (*on_change)(struct mesh_clock *c);
    /* The request that asks other nodes for their time, or NULL if none is in progress. */
    struct survey *survey;
    struct gs_timer pause; /* Delays the next request for the other nodes' time. */
    /* The monotonic time at which other nodes were last asked for their time. It is 0 if they were
     * never asked, or if none was alive then. */
    uint64_t asked_ms;
    int64_t own_offset_ms; /* this node's wall clock minus its monotonic one, when last compared */
    int64_t correction_ms; /* what is added to this node's clock */
    /* The clock has been compared with those of enough other nodes since this node's wall clock
     * last jumped. */
    bool is_compared;
    bool is_stopped;
};

/* Initializes c, which at first follows this node's own clock. on_change() is called when the
 * corrected time jumps, or when c->is_compared changes. */
void mesh_clock_init(struct mesh_clock *c, struct node *n, void (*on_change)(struct mesh_clock *c));
/* Asks other nodes for their time, if this node's clock has jumped, was not compared yet, or is
 * being corrected. */
void mesh_clock_check(struct mesh_clock *c);
/* Call it when a budget is charged. It is like mesh_clock_check(), but also asks again if the last
 * comparison is a minute old. */
void mesh_clock_on_use(struct mesh_clock *c);
void mesh_clock_stop(struct mesh_clock *c);
/* Writes this node's time into the response for another node that compares clocks. */
void mesh_clock_put(const struct mesh_clock *c, struct json_out *j);
/* Returns how far this node's wall clock is ahead of the corrected time that budgets use. The
 * result is negative if the wall clock is behind. */
int64_t mesh_clock_error_ms(const struct mesh_clock *c);
