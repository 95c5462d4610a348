/* loop_sim.c - a simulated loop. Each of its turns is an event in the queue:
 *
 *     news (packets, wakes) ─▶ turn: handle the news ─▶ run due timers ─▶ deferred work
 *                                ▲                                            │
 *                                └──── at the next timer, or more news ───────┘
 *
 * As in loop_uv.c, input is handled before timers, so that input that arrived in time does not
 * cause a timeout. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/work.h>

#include "tests/sim/path/listener_sim.h"
#include "tests/sim/path/machine.h"
#include "tests/sim/path/stream_sim.h"
#include "tests/sim/path/udp.h"

#define TURN_NS 2000 /* from the first news to the turn */
#define WORK_NS 300000
#define END_NS UINT64_C(60000000000)

struct loop_sim {
    struct gs_loop loop;
    struct gs_list link; /* machines.loops */
    struct gs_list news;
    struct machine *machine;
    struct gs_list signals; /* struct gs_signal */
    uint64_t turn_ns;       /* time of the next turn; UINT64_MAX: none */
    uint32_t open;          /* number of open handles */
    bool frozen, killed, stopped, ended;
    void (*on_end)(void *arg);
    void *on_end_arg;
};

static struct loop_sim *
sim_of(struct gs_loop *l)
{
    return GS_CONTAINER(l, struct loop_sim, loop);
}

static void on_turn(void *subject, uint64_t unused);

static void
turn_at(struct loop_sim *s, uint64_t at_ns)
{
    if (s->frozen || at_ns >= s->turn_ns)
        return;
    s->turn_ns = at_ns;
    machines_at(at_ns, on_turn, s, 0);
}

static void
turn_for_timers(struct loop_sim *s)
{
    uint64_t next_ms = gs_wheel_next_ms(&s->loop.wheel);

    if (next_ms == UINT64_MAX)
        return;
    turn_at(s, next_ms * 1000000 > machines.now_ns ? next_ms * 1000000 : machines.now_ns + TURN_NS);
}

/* Runs between two events, so that the callback may free the loop. */
static void
tell_end(void *subject, uint64_t unused)
{
    struct loop_sim *s = subject;

    (void)unused;
    s->ended = true;
    if (s->on_end)
        s->on_end(s->on_end_arg);
}

static void
run_turn(struct loop_sim *s)
{
    struct gs_loop *l = &s->loop;
    struct gs_list now;
    struct gs_list *n;

    gs_loop_clock(l);
    gs_list_init(&now);
    gs_list_splice(&now, &s->news);
    while ((n = gs_list_pop_front(&now))) {
        struct news *news = GS_LIST_ENTRY(n, struct news, link);

        news->look(news); /* may free it */
        gs_loop_flush(l);
    }
    gs_wheel_advance(&l->wheel, l->now_ms);
    gs_loop_settle(l);
    if (!gs_list_empty(&s->news) || !gs_list_empty(&l->defers))
        turn_at(s, machines.now_ns + TURN_NS);
    if (s->stopped && s->open == 0)
        machines_at(machines.now_ns, tell_end, s, 0);
    else
        turn_for_timers(s);
}

static void
on_turn(void *subject, uint64_t unused)
{
    struct loop_sim *s = subject;
    struct machine *here = machines.here;
    struct gs_loop *loop = machines.loop;
    bool killed = machines.killed;

    (void)unused;
    if (machines.now_ns != s->turn_ns)
        return; /* the turn was moved */
    s->turn_ns = UINT64_MAX;
    if (s->frozen)
        return;
    machines.here = s->machine;
    machines.loop = &s->loop;
    machines.killed = s->killed;
    run_turn(s);
    machines.here = here;
    machines.loop = loop;
    machines.killed = killed;
}

void
loop_news(struct gs_loop *l, struct news *n)
{
    if (!gs_list_linked(&n->link))
        gs_list_push_back(&sim_of(l)->news, &n->link);
    turn_at(sim_of(l), machines.now_ns + TURN_NS);
}

void
loop_touch(struct gs_loop *l)
{
    gs_loop_clock(l);
    turn_at(sim_of(l), machines.now_ns + TURN_NS);
}

struct gs_loop *
loop_sim_new(struct machine *m, const char *name, uint64_t seed)
{
    struct loop_sim *s = gs_zalloc(sizeof(*s));

    gs_loop_init(&s->loop, name, seed);
    gs_list_init(&s->news);
    gs_list_init(&s->signals);
    gs_list_init(&s->link);
    gs_list_push_back(&machines.loops, &s->link);
    s->machine = m;
    s->turn_ns = UINT64_MAX;
    turn_at(s, machines.now_ns + TURN_NS); /* for earlier timers and deferred work */
    return &s->loop;
}

struct machine *
loop_machine(struct gs_loop *l)
{
    return sim_of(l)->machine;
}

void
loop_freeze(struct gs_loop *l, bool frozen)
{
    struct loop_sim *s = sim_of(l);

    machine_trace(s->machine, NULL, frozen ? "hangs" : "goes on", 0, 0);
    s->frozen = frozen;
    s->turn_ns = UINT64_MAX;
    turn_at(s, machines.now_ns + TURN_NS);
}

bool
loop_is_frozen(const struct gs_loop *l)
{
    return GS_CONTAINER((struct gs_loop *)(uintptr_t)l, struct loop_sim, loop)->frozen;
}

void
loop_kill(struct gs_loop *l)
{
    sim_of(l)->killed = true;
    listener_sim_kill(l);
    stream_sim_kill(l);
    udp_kill(l);
}

void
loop_kill_alone(struct gs_loop *l)
{
    sim_of(l)->killed = true;
    stream_sim_kill(l);
}

bool
loop_is_killed(struct gs_loop *l)
{
    return sim_of(l)->killed;
}

void
loop_hold(struct gs_loop *l, int by)
{
    sim_of(l)->open += (uint32_t)by;
}

void
loop_on_end(struct gs_loop *l, void (*ended)(void *arg), void *arg)
{
    sim_of(l)->on_end = ended;
    sim_of(l)->on_end_arg = arg;
}

/* ---- loop.h ---- */

struct gs_loop *
gs_loop_new(const char *name, uint64_t seed)
{
    GS_ASSERT(machines.here);
    return loop_sim_new(machines.here, name, seed);
}

void
gs_loop_free(struct gs_loop *l)
{
    struct loop_sim *s = l ? sim_of(l) : NULL;

    if (!l)
        return;
    GS_ASSERT(gs_list_empty(&s->news));
    GS_ASSERT(s->open == 0);
    gs_loop_fini(l);
    s->frozen = true;
    s->turn_ns = UINT64_MAX; /* its event may be queued: loops_forget() frees it */
}

void
loops_forget(void)
{
    struct gs_list *n;

    while ((n = gs_list_pop_front(&machines.loops)))
        gs_free(GS_LIST_ENTRY(n, struct loop_sim, link));
}

/* Needed only if a process ends during its start. Otherwise machines_step() runs the loops. */
void
gs_loop_run(struct gs_loop *l)
{
    uint64_t until_ns = machines.now_ns + END_NS;

    while (!sim_of(l)->ended && machines.now_ns < until_ns && machines_step())
        ;
    GS_ASSERT(sim_of(l)->ended); /* otherwise a handle was not closed */
}

void
gs_loop_stop(struct gs_loop *l)
{
    sim_of(l)->stopped = true;
    turn_at(sim_of(l), machines.now_ns + TURN_NS);
}

/* ---- wakes, signals and work ---- */

struct gs_wake {
    struct news news;
    struct gs_loop *loop;
    void (*call)(void *arg);
    void *arg;
    bool closed;
};

static void
on_wake(struct news *n)
{
    struct gs_wake *w = GS_CONTAINER(n, struct gs_wake, news);

    if (!w->closed) {
        w->call(w->arg);
        return;
    }
    loop_hold(w->loop, -1);
    gs_free(w);
}

struct gs_wake *
gs_wake_new(struct gs_loop *l, void (*call)(void *arg), void *arg)
{
    struct gs_wake *w = gs_zalloc(sizeof(*w));

    *w = (struct gs_wake){ .news.look = on_wake, .loop = l, .call = call, .arg = arg };
    gs_list_init(&w->news.link);
    loop_hold(l, 1);
    return w;
}

void
gs_wake_send(struct gs_wake *w)
{
    GS_ASSERT(!w->closed);
    loop_news(w->loop, &w->news);
}

void
gs_wake_close(struct gs_wake *w)
{
    if (!w)
        return;
    w->closed = true;
    loop_news(w->loop, &w->news);
}

struct gs_signal {
    struct news news;
    struct gs_list link; /* loop_sim.signals */
    struct gs_loop *loop;
    void (*call)(void *arg, int signum);
    void *arg;
    int signum;
    bool closed;
};

static void
on_signal(struct news *n)
{
    struct gs_signal *s = GS_CONTAINER(n, struct gs_signal, news);

    if (!s->closed) {
        s->call(s->arg, s->signum);
        return;
    }
    loop_hold(s->loop, -1);
    gs_free(s);
}

struct gs_signal *
gs_signal_watch(struct gs_loop *l, int signum, void (*call)(void *arg, int signum), void *arg)
{
    struct gs_signal *s = gs_zalloc(sizeof(*s));

    *s = (struct gs_signal){
        .news.look = on_signal, .loop = l, .call = call, .arg = arg, .signum = signum
    };
    gs_list_init(&s->news.link);
    gs_list_push_back(&sim_of(l)->signals, &s->link);
    loop_hold(l, 1);
    return s;
}

void
gs_signal_close(struct gs_signal *s)
{
    if (!s)
        return;
    s->closed = true;
    gs_list_remove(&s->link);
    loop_news(s->loop, &s->news);
}

void
loop_signal(struct gs_loop *l, int signum)
{
    GS_LIST_EACH(n, &sim_of(l)->signals) {
        struct gs_signal *s = GS_LIST_ENTRY(n, struct gs_signal, link);

        if (s->signum == signum)
            loop_news(l, &s->news);
    }
}

struct work {
    struct news news;
    struct gs_loop *loop;
    struct gs_work *work;
};

static void
on_work_done(struct news *n)
{
    struct work *request = GS_CONTAINER(n, struct work, news);
    struct gs_work *w = request->work;

    loop_hold(request->loop, -1);
    gs_free(request);
    w->request = NULL;
    w->run(w); /* uses the files of this machine now */
    w->done(w);
}

static void
on_worked(void *subject, uint64_t unused)
{
    struct work *request = subject;

    (void)unused;
    loop_news(request->loop, &request->news);
}

void
gs_work_start(struct gs_loop *l, struct gs_work *w)
{
    struct work *request = gs_zalloc(sizeof(*request));
    struct machine *at = sim_of(l)->machine;
    uint64_t took_ns = WORK_NS + at->stall_ns;

    GS_ASSERT(!w->request);
    *request = (struct work){ .news.look = on_work_done, .loop = l, .work = w };
    gs_list_init(&request->news.link);
    w->request = request;
    at->stall_ns = 0;
    loop_hold(l, 1);
    if (machines.work_ns > 0)
        took_ns += gs_rng_below(&machines.links, machines.work_ns);
    machines_at(machines.now_ns + took_ns, on_worked, request, 0);
}
