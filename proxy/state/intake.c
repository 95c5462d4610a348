/* intake.c - admits large uploads as memory allows; intake.h has the rules. Start reading at
 * may_admit(). */
#include "proxy/state/intake.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/requests.h>

#include "proxy/state/local.h"

#define LINES 512
/* Nobody reports to the queue when other traffic frees memory, so it looks this often. */
#define LOOK_MS 50

struct intake_line {
    struct gs_list turn;    /* in intake.turns, while `waiting` is not empty */
    struct gs_list waiting; /* tickets */
    uint32_t admitted;
};

/* ---- who is next ---- */

/* Returns another worker whose uploads wait although it has admitted fewer bytes, or NULL. Without
 * it, a busy worker would pass the memory that it frees only to its own uploads. */
static struct worker *
needier_worker(const struct worker *w)
{
    for (uint32_t i = 0; i < w->opts->workers; i++) {
        struct worker *other = w->proxy->workers[i];

        if (other->intake.has_waiting && other->intake.admitted_bytes < w->intake.admitted_bytes)
            return other;
    }
    return NULL;
}

static bool
may_admit(struct worker *w, const struct intake_ticket *t)
{
    size_t limit = overload_limit(w), closing = overload_closing_level(w);
    size_t used = overload_used(w) + t->bytes, admitted = 0;
    bool is_stuck =
        w->intake.has_waiting && w->loop->now_ms - w->intake.moved_ms >= INTAKE_STUCK_MS;

    if ((t->line->admitted == 0 && used <= limit / 2) || (is_stuck && used <= closing))
        return true;
    for (uint32_t i = 0; i < w->opts->workers; i++)
        admitted += w->proxy->workers[i]->intake.admitted_bytes;
    if (used > limit / 4 && admitted > 0 && admitted + t->bytes > limit / 8)
        return false;
    return !needier_worker(w);
}

/* A caller without an admitted upload goes first. Returns NULL if no upload waits. */
static struct intake_ticket *
next_ticket(const struct intake *in)
{
    const struct intake_line *next = NULL;

    GS_LIST_EACH_ENTRY(struct intake_line, line, &in->turns, turn) {
        if (!next || line->admitted == 0)
            next = line;
        if (line->admitted == 0)
            break;
    }
    return next ? GS_LIST_ENTRY(next->waiting.next, struct intake_ticket, link) : NULL;
}

/* ---- the states of a ticket ---- */

static void
stop_waiting(struct intake *in, struct intake_ticket *t)
{
    gs_list_remove(&t->link);
    if (gs_list_empty(&t->line->waiting))
        gs_list_remove(&t->line->turn);
    in->has_waiting = !gs_list_empty(&in->turns);
}

static void
admit(struct worker *w, struct intake_ticket *t)
{
    struct intake *in = &w->intake;

    stop_waiting(in, t);
    if (gs_list_linked(&t->line->turn)) {
        gs_list_remove(&t->line->turn);
        gs_list_push_back(&in->turns, &t->line->turn);
    }
    t->state = INTAKE_ADMITTED;
    t->line->admitted++;
    t->checked_ms = in->moved_ms = w->loop->now_ms;
    in->admitted_bytes += t->bytes;
    gs_list_push_back(&in->admitted, &t->link);
}

static void
wake_waiting(struct worker *w)
{
    for (uint32_t i = 0; i < w->opts->workers; i++) {
        if (w->proxy->workers[i]->intake.has_waiting)
            worker_wake(w->proxy->workers[i]);
    }
}

void
intake_leave(struct worker *w, struct intake_ticket *t)
{
    if (t->state == INTAKE_OUT)
        return;
    if (t->state == INTAKE_WAITING) {
        stop_waiting(&w->intake, t);
    } else {
        gs_list_remove(&t->link);
        t->line->admitted--;
        w->intake.admitted_bytes -= t->bytes;
    }
    t->state = INTAKE_OUT;
    wake_waiting(w);
}

static struct intake_line *
line_of(struct worker *w, const char *caller)
{
    struct intake *in = &w->intake;

    if (!in->lines) {
        in->lines = gs_zalloc(LINES * sizeof(*in->lines));
        for (size_t i = 0; i < LINES; i++) {
            gs_list_init(&in->lines[i].turn);
            gs_list_init(&in->lines[i].waiting);
        }
    }
    return &in->lines[caller ? gs_hash(caller, strlen(caller), w->opts->seed) % LINES : 0];
}

bool
intake_ask(struct worker *w, struct intake_ticket *t, const char *caller, size_t bytes)
{
    struct intake *in = &w->intake;
    bool has_had_turn = t->line;

    intake_leave(w, t);
    t->line = line_of(w, caller);
    t->bytes = bytes;
    t->state = INTAKE_WAITING;
    gs_list_init(&t->link);
    /* To push before the first ticket is to push to the front. */
    gs_list_push_back(has_had_turn ? t->line->waiting.next : &t->line->waiting, &t->link);
    if (!gs_list_linked(&t->line->turn))
        gs_list_push_back(&in->turns, &t->line->turn);
    gs_loop_arm_once(w->loop, &in->timer, LOOK_MS);
    if (next_ticket(in) == t && may_admit(w, t)) {
        admit(w, t);
        return true;
    }
    if (!in->has_waiting)
        in->moved_ms = w->loop->now_ms;
    in->has_waiting = true;
    counter_add(&w->counters.uploads_waited, !has_had_turn);
    return false;
}

/* ---- the worker ---- */

void
intake_on_wake(struct worker *w)
{
    bool has_admitted = false;

    for (struct intake_ticket *t; (t = next_ticket(&w->intake)) && may_admit(w, t);) {
        admit(w, t);
        t->on_turn(t);
        has_admitted = true;
    }
    if (has_admitted) /* another worker may have let this one go first */
        wake_waiting(w);
}

static void
on_timer(struct gs_timer *timer)
{
    struct worker *w = GS_CONTAINER(timer, struct worker, intake.timer);
    struct intake *in = &w->intake;

    while (!gs_list_empty(&in->admitted)) {
        struct intake_ticket *t = GS_LIST_ENTRY(in->admitted.next, struct intake_ticket, link);

        if (w->loop->now_ms - t->checked_ms < OVERLOAD_CHECK_MS)
            break;
        t->checked_ms = w->loop->now_ms;
        gs_list_remove(&t->link);
        gs_list_push_back(&in->admitted, &t->link);
        t->on_check(t);
    }
    intake_on_wake(w);
    if (in->has_waiting || !gs_list_empty(&in->admitted))
        gs_loop_arm(w->loop, timer, LOOK_MS);
}

void
intake_init(struct worker *w)
{
    gs_list_init(&w->intake.turns);
    gs_list_init(&w->intake.admitted);
    gs_timer_init(&w->intake.timer, on_timer);
}

void
intake_stop(struct worker *w)
{
    gs_loop_disarm(w->loop, &w->intake.timer);
}

void
intake_fini(struct worker *w)
{
    gs_free(w->intake.lines);
}
