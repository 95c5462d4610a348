/* intake.h - the queue in which large uploads wait for memory. An upload that waits is not read, so
 * its bytes stay with its client. Callers take turns, and one caller's uploads go in their order.
 *
 *     OUT ──intake_ask()──▶ WAITING ──its turn──▶ ADMITTED ──intake_leave()──▶ OUT
 *
 * An admitted upload charges all the memory that it has asked for at once, so it can always finish.
 * It leaves when that memory is free again, or if it is too slow to use it. The first upload in
 * turn is admitted if one of these holds, where the fractions are those of the memory limit:
 *
 *     the use stays below 1/4                 the rest is for other traffic, and for the sockets
 *                                             of the uploads that have yet to come
 *     it stays below 1/2, and the caller has  so one caller's burst does not hold up another
 *     no admitted upload
 *     all admitted uploads have at most 1/8,  so uploads move even if stalled connections have the
 *     or there is none                        rest; those are then closed
 *     it stays below the closing level, and   the admitted uploads may wait for this one, as when
 *     nothing has moved for INTAKE_STUCK_MS   two nodes send to each other */
#pragma once

#include <stdatomic.h>

#include <gossamer/base/loop.h>

struct worker;

struct intake_ticket { /* zeroed at first, apart from the callbacks */
    enum { INTAKE_OUT, INTAKE_WAITING, INTAKE_ADMITTED } state;
    size_t bytes; /* what it has asked for */
    /* Called when a waiting upload is admitted. It must charge `bytes` before it returns. */
    void (*on_turn)(struct intake_ticket *t);
    /* Called every OVERLOAD_CHECK_MS while it is admitted. It may only call intake_leave(). */
    void (*on_check)(struct intake_ticket *t);
    /* Private to intake.c. */
    struct gs_list link;
    struct intake_line *line;
    uint64_t checked_ms;
};

struct intake {                /* of one worker */
    struct intake_line *lines; /* by a hash of the caller; NULL until the first large upload */
    struct gs_list turns;      /* the lines in which an upload waits, the next one first */
    struct gs_list admitted;   /* tickets, in the order of their next check */
    struct gs_timer timer;
    uint64_t moved_ms; /* when an upload was last admitted, or the first one began to wait */
    /* Other workers read these. */
    _Atomic size_t admitted_bytes;
    _Atomic bool has_waiting;
};

void intake_init(struct worker *w);
void intake_stop(struct worker *w);
void intake_fini(struct worker *w);
/* Asks for `bytes` more than the upload has charged so far. Returns true if it is admitted at once,
 * and must charge them now. Otherwise on_turn follows. An upload that has had a turn before goes to
 * the front of its caller's line, because it holds memory already. */
bool intake_ask(struct worker *w, struct intake_ticket *t, const char *caller, size_t bytes);
void intake_leave(struct worker *w, struct intake_ticket *t); /* in any state */
void intake_on_wake(struct worker *w);
