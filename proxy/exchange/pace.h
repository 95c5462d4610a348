/* pace.h - limits how much held data a worker reads in one turn of its loop.
 *
 * Most work is done while its bytes arrive, so the size of a read limits it. But a prompt is parsed
 * only once it is complete. A client can upload a hundred large prompts, and end them all with one
 * packet. A new policy, or the keys of an issuer, can also release many at once. If the worker
 * parsed them in a row, it would serve nobody else for seconds.
 *
 * So code that is about to read held data first calls pace_take(). If that refuses, pace_later()
 * puts the work into a queue, of which each turn does only a part. Before the work on a large
 * request runs, the queue spends several turns on its outline (body_outline()). */
#pragma once

#include "proxy/exchange/exchange.h"

typedef void (*pace_cb)(struct exchange *x);

/* Returns true if the exchange may read so many bytes now. That is always so for a small body, and
 * inside the exchange's own callback of pace_later(). */
bool pace_take(struct exchange *x, size_t bytes);
/* Calls `run` in a later turn, unless the exchange has ended by then. If that call is queued
 * already, it keeps its place. `run` must check that its work is still needed. */
void pace_later(struct exchange *x, size_t bytes, pace_cb run);
/* If that call is queued, makes it at once, whatever this turn has done, and returns true. */
bool pace_run_now(struct exchange *x, pace_cb run);
void pace_cancel(struct exchange *x); /* call it when an exchange with x->paced ends */

/* These two are for work that cannot wait once its event has come, such as that at the end of a
 * response. The first counts such work afterwards. If the second returns true, this turn has done
 * too much, so the caller should avoid work on so many bytes. */
void pace_charge(struct exchange *x, size_t bytes);
bool pace_is_spent(const struct exchange *x, size_t bytes);

void pace_init(struct worker *w);
void pace_on_wake(struct worker *w);
