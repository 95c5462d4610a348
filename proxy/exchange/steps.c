/* steps.c - runs the table of steps.def. It is the only file that decides what a request does next.
 *
 * A step runs to its end without calling another one. If it has to wait, it returns, and whatever
 * ends the wait calls steps_resume(). So the stack shows at most one step, unless an attempt fails
 * at once and its retry starts from there. */
#include "proxy/exchange/steps.h"

#include "proxy/agents/agents.h"
#include "proxy/authz/enforce.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/limits.h"

static void
run(struct exchange *x, enum step from)
{
    struct step_result r;

    switch (from) {
#define STEP(name, where, condition, function)                                                     \
    case STEP_##name:                                                                              \
        if ((condition) && RUNS_ON_##where(x)) {                                                   \
            x->step = STEP_##name;                                                                 \
            if ((r = function(x)).then != THEN_NEXT)                                               \
                break;                                                                             \
        }                                                                                          \
        [[fallthrough]];
#define WAIT(...)
#include "proxy/exchange/steps.def"
#undef STEP
#undef WAIT
    default:
        return;
    }
    GS_ASSERT(r.then != THEN_AGAIN);
    if (r.then == THEN_REFUSE)
        exchange_fail(x, r.reason, r.details);
}

void
steps_begin(struct exchange *x)
{
    run(x, 0);
    exchange_check(x);
}

void
steps_restart(struct exchange *x, enum step from)
{
    GS_ASSERT(from == STEP_PAUSE || from == STEP_PICK || from == STEP_CONNECT);
    run(x, from);
}

/* The mesh may have changed during the wait. Before PICK, the request simply moves to the newest
 * snapshot. AUTHORIZE may wait for minutes, so its endpoint is picked anew if the subset has
 * changed. */
void
steps_resume(struct exchange *x, struct step_result r)
{
    GS_ASSERT(r.then != THEN_AGAIN || x->step == STEP_AUTHORIZE);
    if (r.then == THEN_REFUSE) {
        exchange_fail(x, r.reason, r.details);
    } else if (r.then == THEN_AGAIN && retries_take_back(x)) {
        attempt_cancel(x, REASON_MOVED);
        run(x, STEP_PICK);
    } else if (r.then == THEN_NEXT || r.then == THEN_AGAIN) {
        if (x->step < STEP_PICK && exchange_is_balanced(x))
            retries_use_newest(x);
        else if (x->step > STEP_USE && gs_fsm_is(&x->fsm, X_PAUSED))
            attempt_after_hold(x);
        run(x, x->step + (r.then == THEN_NEXT));
    }
    exchange_check(x);
}
