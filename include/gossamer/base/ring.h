/* ring.h - a bounded, lock-free queue between two threads: one producer, one consumer. Items are
 * copied in and out. Writes before a put are visible after the take.
 *
 *     producer ── put ──▶ [ . . # # # . . . ] ── take ──▶ consumer
 *                          tail ▲     ▲ head
 *
 * The caller must wake the other thread if necessary. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include <gossamer/base/check.h>

struct gs_ring;

struct gs_ring *gs_ring_new(size_t items, size_t item_bytes); /* items: a power of two */
void gs_ring_free(struct gs_ring *r); /* accepts NULL; items still in the ring are not freed */
/* On the producer's thread. False: the ring is full. */
bool gs_ring_put(struct gs_ring *r, const void *item) GS_MUST_CHECK;
bool gs_ring_has_room(struct gs_ring *r);
/* On the consumer's thread. False: the ring is empty. */
bool gs_ring_take(struct gs_ring *r, void *item) GS_MUST_CHECK;
