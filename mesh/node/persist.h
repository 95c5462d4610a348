/* persist.h - writes mesh.state, one write at a time. The gossip thread first *freezes* its store,
 * which makes a copy, and the thread pool then writes that copy. Control thread.
 *
 *     IDLE ──save──▶ FREEZING ──copy of the gossip store──▶ WRITING ──▶ IDLE ──drain──▶ CLOSED
 *                    (gossip thread)                        (thread pool)
 *
 * A *reservation* makes sure that the disk has room for a change before the change is made. It
 * takes the same steps, but only allocates the space. It ends in the state HELD, in which no other
 * write starts, so nothing can use up that space.
 *
 * node.state is written as well if the boot number has changed, and with the last write. */
#pragma once

#include <gossamer/base/err.h>
#include <gossamer/base/loop.h>

#define PERSIST_SOON_MS 500   /* the pause between the writes of persist_soon() */
#define PERSIST_RETRY_MS 5000 /* the pause after a failed write */

struct node;
struct persist;
struct state_frame;

struct persist_waiter {
    struct gs_list link;
    /* GS_E_OK: all changes made before persist_save() are on disk. Otherwise, writing failed. */
    void (*done)(struct persist_waiter *w, gs_err e, const char *why);
    size_t growth_bytes; /* for persist_reserve(): how much the change adds, at most */
};

struct persist_options {
    struct node *node;              /* uses its loop, gossip, model and state_dir */
    uint64_t boot;                  /* boot number in node.state */
    const struct state_frame *kept; /* frames of unknown kinds, written back unchanged; borrowed */
    size_t kept_count;
};

struct persist *persist_new(const struct persist_options *o);
void persist_free(struct persist *p); /* not during a write; accepts NULL */
void persist_save(struct persist *p, struct persist_waiter *w); /* w may be NULL */
/* Like persist_save(), but only for the changes that this module has been told of. So it begins no
 * write if they are on disk, or in the current write. It may call w->done before it returns. */
void persist_await(struct persist *p, struct persist_waiter *w);
/* Allocate the disk space for a change before it is made. If w->done reports GS_E_OK, nothing is
 * written until persist_release(), which saves the state into that space. */
void persist_reserve(struct persist *p, struct persist_waiter *w);
void persist_release(struct persist *p);
/* Save within PERSIST_SOON_MS, together with later changes. */
void persist_soon(struct persist *p);
/* Like persist_soon(), for a change that may wait extra_ms longer. */
void persist_later(struct persist *p, uint64_t extra_ms);
/* Writes mesh.state and node.state a last time, then calls drained(arg). Later requests fail. */
void persist_drain(struct persist *p, void (*drained)(void *arg), void *arg);
void persist_resume(struct persist *p); /* undoes persist_drain(), also before it is done */
uint64_t persist_failures(const struct persist *p);
const char *
persist_error(const struct persist *p); /* why the last write failed; NULL: it succeeded */
