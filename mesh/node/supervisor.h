/* supervisor.h - reports readiness and status to the service manager. Control thread. */
#pragma once

#include <gossamer/base/loop.h>

struct node;

struct supervisor { /* zeroed: not started, so nothing is reported */
    struct node *node;
    /* OFF ─▶ STARTING ─▶ RUNNING ◀─▶ RELOADING; any ─▶ OFF */
    enum supervisor_state {
        SUPERVISOR_OFF,
        SUPERVISOR_STARTING,
        SUPERVISOR_RUNNING,
        SUPERVISOR_RELOADING
    } state;
    struct gs_timer tick;
    char status[400];
};

/* state: RUNNING after a take-over, because the unit has started long ago. */
void supervisor_start(struct supervisor *s, struct node *n, enum supervisor_state state);
void supervisor_update(struct supervisor *s); /* now, not within a second */
void supervisor_reloading(struct supervisor *s);
void supervisor_reloaded(struct supervisor *s);
void supervisor_stop(struct supervisor *s);
