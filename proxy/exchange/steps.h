/* steps.h - the steps and the waits of steps.def, and what a step returns. */
#pragma once

#include <gossamer/reason.h>

struct exchange;

enum step {
#define STEP(name, ...) STEP_##name,
#define WAIT(...)
#include "proxy/exchange/steps.def"
#undef STEP
#undef WAIT
    STEPS
};

enum wait {
    WAIT_NONE,
#define STEP(...)
#define WAIT(name, ...) WAIT_##name,
#include "proxy/exchange/steps.def"
#undef STEP
#undef WAIT
    WAITS
};

enum phase {
#define X(name, ...) PHASE_##name,
#include <gossamer/phases.def>
#undef X
    PHASES,
    PHASES_OF_WAITS = PHASE_RETRIED
};

/* The result of a step, or of the callback that finishes it after a wait (hold.h). */
struct step_result {
    enum {
        THEN_NEXT,
        THEN_WAIT,  /* the step has started one of its waits */
        THEN_AGAIN, /* only AUTHORIZE may return this, and only after a wait */
        THEN_REFUSE,
        THEN_ENDED, /* the step itself has responded, or has ended the attempt */
    } then;
    /* For THEN_REFUSE. `details` is a constant or in the exchange's arena, and may be NULL. */
    enum reason reason;
    const char *details;
};

static inline struct step_result
step_then(unsigned then)
{
    return (struct step_result){ then };
}

static inline struct step_result
step_refuse(enum reason r, const char *details)
{
    return (struct step_result){ THEN_REFUSE, r, details };
}

void steps_begin(struct exchange *x); /* runs the steps of a new exchange, up to its first wait */
/* Goes on after a wait, with the result of the step that has waited. */
void steps_resume(struct exchange *x, struct step_result r);
/* Goes back for a new attempt, to STEP_PAUSE or STEP_PICK; attempt_cancel() must have ended the
 * former one. With STEP_CONNECT, the same attempt is sent again. */
void steps_restart(struct exchange *x, enum step from);
