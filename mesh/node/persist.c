/* persist.c - saves the gossip store and the model's frames in mesh.state. All requests that arrive
 * during a write share the next one, and a failed write is repeated. persist.h has the states. */
#include "mesh/node/persist.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/fsm.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/log.h>
#include <gossamer/base/vec.h>
#include <gossamer/base/work.h>
#include <gossamer/limits/api.h>

#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/host/dir.h"
#include "mesh/node/host/state.h"

#define FRAME_HEAD_BYTES 16 /* the most that the file adds to each frame */
#define SPARE_BYTES 65536   /* for records that arrive while a change is made */

enum persist_state { IDLE, FREEZING, WRITING, HELD, CLOSED, STATES };
static const char *const state_names[] = { "IDLE", "FREEZING", "WRITING", "HELD", "CLOSED" };
static const uint32_t state_moves[] = {
    [IDLE] = GS_FSM_BIT(FREEZING) | GS_FSM_BIT(CLOSED),
    [FREEZING] = GS_FSM_BIT(WRITING),
    [WRITING] = GS_FSM_BIT(IDLE) | GS_FSM_BIT(HELD),
    [HELD] = GS_FSM_BIT(IDLE),
    [CLOSED] = GS_FSM_BIT(IDLE),
};
static const struct gs_fsm_def persist_def = { "persist", state_names, state_moves, STATES };

struct persist {
    struct persist_options o;
    struct gs_fsm fsm;
    struct gossip_call freeze;
    struct gs_work work;
    struct gs_timer soon;
    uint64_t soon_ms;            /* the time for which persist_later() has armed `soon` */
    struct gs_list waiting;      /* the waiters for the next write */
    struct gs_list writing;      /* the waiters for the current write */
    struct gs_list reservations; /* waiters whose reservation has not begun yet */
    bool requested;              /* another write is needed */
    uint64_t begun_ms;           /* start of the current or last write */
    uint64_t failures;
    char error[256]; /* of the last write; empty: it succeeded */
    /* The callback of persist_drain(). If it is set, the next write is the last one. */
    void (*drained)(void *arg);
    void *drained_arg;

    /* the current write; used by the gossip thread, then by the thread pool */
    /* If the current operation only reserves disk space, the waiter that has asked for that. NULL
     * in a real write. */
    struct persist_waiter *reserving;
    struct gossip_frozen *frozen;
    struct state_node now;
    uint64_t saved_boot;
    bool write_node; /* this write includes node.state */
    GS_VEC(struct state_frame) frames;
    struct gs_arena arena; /* holds the model's frames */
    struct state_saver saver;
    struct gs_why why;
    gs_err result;
};

/* ---- on the thread pool ---- */

static gs_err
write_mesh(struct persist *p)
{
    const struct state_list list = { STATE_MESH, p->frames.items, p->frames.count };

    return state_save_list(&p->saver, p->o.node->config->state_dir, "mesh.state", &list, &p->why);
}

/* Reserves space for the whole file, because the whole file is written again if a change cannot be
 * appended. */
static gs_err
reserve_mesh(struct persist *p)
{
    size_t bytes = p->reserving->growth_bytes + SPARE_BYTES;

    for (size_t i = 0; i < p->frames.count; i++)
        bytes += FRAME_HEAD_BYTES + p->frames.items[i].bytes.len;
    return state_reserve(p->o.node->config->state_dir, "mesh.state", bytes, &p->why);
}

static void
run(struct gs_work *w)
{
    struct persist *p = GS_CONTAINER(w, struct persist, work);
    struct gossip_frame frame;

    for (size_t at = 0; gossip_frozen_next(p->frozen, &at, &frame);)
        *GS_VEC_PUSH(&p->frames) = (struct state_frame){ frame.kind, frame.bytes, frame.hash };
    p->result = p->reserving ? reserve_mesh(p) : write_mesh(p);
    gossip_frozen_free(p->frozen);
    p->frozen = NULL;
    gs_arena_fini(&p->arena);
    gs_free(p->frames.items);
    memset(&p->frames, 0, sizeof(p->frames));
    if (p->result == GS_E_OK && p->write_node)
        p->result = node_dir_save(p->o.node->config->state_dir, &p->now, &p->why);
}

/* ---- on the control thread ---- */

static void begin(struct persist *p);
static void begin_reservation(struct persist *p);

static void
next(struct persist *p)
{
    GS_ASSERT(gs_fsm_is(&p->fsm, IDLE));
    if (!gs_list_empty(&p->reservations)) {
        begin_reservation(p);
    } else if (p->requested) {
        begin(p);
    } else if (p->drained) {
        gs_loop_disarm(p->o.node->loop, &p->soon);
        gs_fsm_move(&p->fsm, CLOSED);
        p->drained(p->drained_arg);
    } else if (p->error[0] && !gs_timer_armed(&p->soon)) {
        gs_loop_arm(p->o.node->loop, &p->soon, PERSIST_RETRY_MS);
    }
}

static void
record_failure(struct persist *p)
{
    p->failures++;
    if (!p->error[0])
        LOG_ERROR("state.not_saved", "dir=%s why=\"%s\"", p->o.node->config->state_dir,
                  p->why.text);
    (void)snprintf(p->error, sizeof(p->error), "%s", p->why.text);
}

static void
on_reserved(struct gs_work *w)
{
    struct persist *p = GS_CONTAINER(w, struct persist, work);
    struct persist_waiter *waiter = p->reserving;

    p->reserving = NULL;
    gs_fsm_move(&p->fsm, p->result == GS_E_OK ? HELD : IDLE);
    if (p->result != GS_E_OK)
        record_failure(p);
    waiter->done(waiter, p->result, p->why.text);
    if (gs_fsm_is(&p->fsm, IDLE))
        next(p);
}

static void
on_done(struct gs_work *w)
{
    struct persist *p = GS_CONTAINER(w, struct persist, work);
    const char *dir = p->o.node->config->state_dir;
    struct gs_list done;
    struct gs_list *n;

    gs_list_init(&done);
    /* Move the waiters to a local list, because their callbacks may start the next write. */
    gs_list_splice(&done, &p->writing);
    gs_fsm_move(&p->fsm, IDLE);
    if (p->result != GS_E_OK) {
        record_failure(p);
    } else {
        if (p->error[0])
            LOG_INFO("state.saved", "dir=%s", dir);
        p->error[0] = '\0';
        if (p->write_node)
            p->saved_boot = p->now.boot;
    }
    while ((n = gs_list_pop_front(&done))) {
        struct persist_waiter *waiter = GS_LIST_ENTRY(n, struct persist_waiter, link);

        waiter->done(waiter, p->result, p->why.text);
    }
    if (gs_fsm_is(&p->fsm, IDLE)) /* else a waiter has started the next write */
        next(p);
}

static void
copy_frame(struct persist *p, uint16_t kind, const struct gs_buf *bytes)
{
    *GS_VEC_PUSH(&p->frames) =
        (struct state_frame){ kind, gs_arena_copy(&p->arena, gs_buf_slice(bytes)) };
}

/* Adds the model's frames to the copy of the gossip store, and starts the write. The model is at
 * least as new as that copy, because the events of all its records have arrived before this
 * call. */
static void
on_frozen(struct gossip_call *c)
{
    struct persist *p = GS_CONTAINER(c, struct persist, freeze);
    GS_BUF_LOCAL(buf, OBJECT_BYTES_MAX * 2);

    gs_arena_init(&p->arena, NULL, 0, 4096);
    for (size_t at = 0; model_next_frame(p->o.node->model, &at, &buf);)
        copy_frame(p, MODEL_FRAME_ACTIVE, &buf);
    for (size_t at = 0; model_next_former_frame(p->o.node->model, &at, &buf);)
        copy_frame(p, MODEL_FRAME_FORMER, &buf);
    for (size_t i = 0; i < p->o.kept_count; i++)
        *GS_VEC_PUSH(&p->frames) = p->o.kept[i];
    p->write_node = !p->reserving && (p->drained || p->now.boot != p->saved_boot);
    p->why.text[0] = '\0';
    p->work.run = run;
    p->work.done = p->reserving ? on_reserved : on_done;
    gs_fsm_move(&p->fsm, WRITING);
    gs_work_start(p->o.node->loop, &p->work);
}

/* On the gossip thread. */
static void
freeze(struct gossip_call *c, struct gossip *g, uint64_t now_ms GS_UNUSED,
       uint64_t wall_ms GS_UNUSED)
{
    struct persist *p = GS_CONTAINER(c, struct persist, freeze);
    struct gossip_node self = gossip_self(g);

    GS_ASSERT(!p->frozen);
    p->frozen = gossip_freeze(g);
    p->now = (struct state_node){ .boot = self.boot,
                                  .incarnation = self.incarnation,
                                  .hlc = gossip_hlc(g) };
}

static void
start_freeze(struct persist *p)
{
    gs_fsm_move(&p->fsm, FREEZING);
    p->freeze.run = freeze;
    p->freeze.done = on_frozen;
    gossip_loop_call(p->o.node->peers.gossip, &p->freeze);
}

static void
begin_reservation(struct persist *p)
{
    struct gs_list *first = gs_list_pop_front(&p->reservations);

    p->reserving = GS_LIST_ENTRY(first, struct persist_waiter, link);
    start_freeze(p);
}

static void
begin(struct persist *p)
{
    p->requested = false;
    p->begun_ms = p->o.node->loop->now_ms;
    /* The timer is for changes that wait for a later write, and this write includes them. */
    gs_loop_disarm(p->o.node->loop, &p->soon);
    gs_list_splice(&p->writing, &p->waiting);
    start_freeze(p);
}

static void
on_soon(struct gs_timer *t)
{
    persist_save(GS_CONTAINER(t, struct persist, soon), NULL);
}

struct persist *
persist_new(const struct persist_options *o)
{
    struct persist *p = gs_zalloc(sizeof(*p));

    p->o = *o;
    p->saved_boot = o->boot;
    gs_fsm_init(&p->fsm, &persist_def, IDLE);
    gs_timer_init(&p->soon, on_soon);
    gs_list_init(&p->waiting);
    gs_list_init(&p->writing);
    gs_list_init(&p->reservations);
    return p;
}

void
persist_free(struct persist *p)
{
    if (!p)
        return;
    GS_ASSERT(gs_fsm_is(&p->fsm, IDLE) || gs_fsm_is(&p->fsm, CLOSED));
    gs_free(p->saver.hashes);
    gs_free(p);
}

void
persist_save(struct persist *p, struct persist_waiter *w)
{
    if (gs_fsm_is(&p->fsm, CLOSED)) {
        if (w)
            w->done(w, GS_E_CLOSED, "the node is stopping");
        return;
    }
    if (w)
        gs_list_push_back(&p->waiting, &w->link);
    p->requested = true;
    if (gs_fsm_is(&p->fsm, IDLE))
        begin(p);
}

void
persist_await(struct persist *p, struct persist_waiter *w)
{
    bool is_writing =
        (gs_fsm_is(&p->fsm, FREEZING) || gs_fsm_is(&p->fsm, WRITING)) && !p->reserving;

    if (p->requested || gs_timer_armed(&p->soon) || p->error[0] || gs_fsm_is(&p->fsm, CLOSED))
        persist_save(p, w);
    else if (is_writing)
        gs_list_push_back(&p->writing, &w->link);
    else
        w->done(w, GS_E_OK, "");
}

void
persist_reserve(struct persist *p, struct persist_waiter *w)
{
    if (gs_fsm_is(&p->fsm, CLOSED)) {
        w->done(w, GS_E_CLOSED, "the node is stopping");
        return;
    }
    gs_list_push_back(&p->reservations, &w->link);
    if (gs_fsm_is(&p->fsm, IDLE))
        begin_reservation(p);
}

void
persist_release(struct persist *p)
{
    GS_ASSERT(gs_fsm_is(&p->fsm, HELD));
    gs_fsm_move(&p->fsm, IDLE);
    begin(p);
}

void
persist_later(struct persist *p, uint64_t extra_ms)
{
    struct gs_loop *loop = p->o.node->loop;
    uint64_t at = p->begun_ms + PERSIST_SOON_MS + extra_ms;
    bool is_planned = gs_timer_armed(&p->soon) && (p->error[0] || p->soon_ms <= at);

    if (p->requested || gs_fsm_is(&p->fsm, CLOSED) || is_planned)
        return;
    p->soon_ms = at;
    gs_loop_disarm(loop, &p->soon);
    gs_loop_arm(loop, &p->soon, at > loop->now_ms ? at - loop->now_ms : 1);
}

void
persist_soon(struct persist *p)
{
    persist_later(p, 0);
}

void
persist_drain(struct persist *p, void (*drained)(void *arg), void *arg)
{
    GS_ASSERT(!p->drained);
    p->drained = drained;
    p->drained_arg = arg;
    persist_save(p, NULL);
}

void
persist_resume(struct persist *p)
{
    p->drained = NULL;
    if (gs_fsm_is(&p->fsm, CLOSED))
        gs_fsm_move(&p->fsm, IDLE);
    persist_save(p, NULL);
}

uint64_t
persist_failures(const struct persist *p)
{
    return p->failures;
}

const char *
persist_error(const struct persist *p)
{
    return p->error[0] ? p->error : NULL;
}
