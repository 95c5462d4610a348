/* pace.c - the queue of work on held data; pace.h explains why it exists.
 *
 * A worker handles its wake at most once in a turn. So the wake marks the turns here, and a worker
 * that has only small requests does nothing for this file. */
#include "proxy/exchange/pace.h"

#include <gossamer/limits/agents.h>
#include <gossamer/limits/io.h>

#include "proxy/exchange/body.h"

struct pace_job {        /* in the arena of the exchange */
    struct gs_list link; /* in worker.exchanges.pace.jobs, while it waits */
    struct exchange *exchange;
    struct pace_job *next; /* of the same exchange */
    pace_cb run;
    size_t bytes;
};

/* What fits into the turn passes the queue, so an ordinary prompt does not wait behind huge
 * ones. */
bool
pace_take(struct exchange *x, size_t bytes)
{
    struct worker_pace *p = &x->worker->exchanges.pace;

    if (bytes <= OVERLOAD_SMALL_BYTES || p->running == x)
        return true;
    if (p->used_bytes + bytes > TURN_HELD_BYTES)
        return false;
    p->used_bytes += bytes;
    return true;
}

void
pace_charge(struct exchange *x, size_t bytes)
{
    x->worker->exchanges.pace.used_bytes += bytes;
    if (x->worker->exchanges.pace.used_bytes > TURN_HELD_BYTES)
        worker_wake(x->worker);
}

bool
pace_is_spent(const struct exchange *x, size_t bytes)
{
    return bytes > OVERLOAD_SMALL_BYTES && x->worker->exchanges.pace.used_bytes > TURN_HELD_BYTES;
}

static struct pace_job *
find_job(const struct exchange *x, pace_cb run)
{
    struct pace_job *job = x->paced;

    while (job && job->run != run)
        job = job->next;
    return job;
}

static void
run_job(struct worker_pace *p, struct pace_job *job)
{
    const struct exchange *outer = p->running;

    p->running = job->exchange;
    job->run(job->exchange);
    p->running = outer;
}

void
pace_later(struct exchange *x, size_t bytes, pace_cb run)
{
    struct pace_job *job = find_job(x, run);

    if (gs_fsm_is(&x->fsm, X_DONE))
        return;
    if (!job) {
        job = gs_arena_alloc(&x->arena, sizeof(*job));
        *job = (struct pace_job){ .exchange = x, .next = x->paced, .run = run };
        gs_list_init(&job->link);
        x->paced = job;
    }
    job->bytes = bytes;
    if (gs_list_linked(&job->link))
        return;
    gs_list_push_back(&x->worker->exchanges.pace.jobs, &job->link);
    worker_wake(x->worker);
}

bool
pace_run_now(struct exchange *x, pace_cb run)
{
    struct pace_job *job = find_job(x, run);

    if (!job || !gs_list_linked(&job->link))
        return false;
    gs_list_remove(&job->link);
    pace_charge(x, job->bytes);
    run_job(&x->worker->exchanges.pace, job);
    return true;
}

void
pace_cancel(struct exchange *x)
{
    for (struct pace_job *job = x->paced; job; job = job->next)
        gs_list_remove(&job->link);
}

static void
run_jobs(struct worker_pace *p)
{
    for (size_t bytes = 0; bytes < TURN_HELD_BYTES && !gs_list_empty(&p->jobs);) {
        struct pace_job *job = GS_LIST_ENTRY(p->jobs.next, struct pace_job, link);

        gs_list_remove(&job->link);
        if (!body_outline(job->exchange)) {
            gs_list_push_back(&p->jobs, &job->link); /* so smaller bodies overtake it */
            return;
        }
        bytes += GS_MAX(job->bytes, (size_t)OVERLOAD_SMALL_BYTES);
        run_job(p, job);
    }
}

/* Even a small request needs several turns, for example to connect and to get its response. So the
 * queue rests after a slow job. Otherwise that request would wait for one in each of its turns. */
void
pace_on_wake(struct worker *w)
{
    struct worker_pace *p = &w->exchanges.pace;
    uint64_t began_ms = w->loop->now_ms;

    p->used_bytes = 0;
    if (gs_list_empty(&p->jobs) || gs_timer_armed(&p->rest))
        return;
    run_jobs(p);
    gs_loop_clock(w->loop);
    if (gs_list_empty(&p->jobs))
        return;
    if (w->loop->now_ms - began_ms >= LOOP_SLICE_MS)
        gs_loop_arm(w->loop, &p->rest, LOOP_TICK_MS);
    else
        worker_wake(w);
}

static void
on_rested(struct gs_timer *t)
{
    worker_wake(GS_CONTAINER(t, struct worker, exchanges.pace.rest));
}

void
pace_init(struct worker *w)
{
    gs_list_init(&w->exchanges.pace.jobs);
    gs_timer_init(&w->exchanges.pace.rest, on_rested);
}
