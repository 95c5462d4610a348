/* blocks.h - a queue of bytes, for output that a slow reader has not accepted yet. The bytes are
 * copied once into blocks of a fixed size, and written from there with writev. Each event loop has
 * a pool from which its queues take their blocks. */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <sys/uio.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/cache.h>
#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>

struct gs_block {
    struct gs_block *next;
    unsigned short start, end;
    /* The size of the block including this header: BLOCK_BYTES or BLOCK_SMALL_BYTES. */
    unsigned int size;
    char bytes[];
};

enum gs_pressure {
    GS_PRESSURE_NONE,
    GS_PRESSURE_TIGHT, /* buffer as little as possible */
    /* Refuse new streams that other nodes open to this one, and large new requests. */
    GS_PRESSURE_FULL,
};

/* The blocks of one loop. The pool also counts all other memory that the loop holds for traffic, so
 * that the node can keep to its memory limit (proxy/state/overload.h). */
struct gs_block_pool {
    struct gs_block *free;
    size_t free_count;
    size_t used_bytes; /* The bytes of data in all queues of this pool. */
    /* The memory of the queues' blocks, including their unused parts, plus what
     * gs_block_pool_charge() has added. */
    size_t held_bytes;
    size_t kernel_bytes; /* the part of held_bytes that is in the kernel's socket buffers */
    /* By how many bytes HTTP/2 receive windows have grown beyond their initial size in total, and
     * the limit for that growth. */
    size_t promised_bytes, promised_max;
    /* The receive buffer with which a socket starts, if that is less than the system's; 0: no
     * limit. And the sum of what sockets have beyond that, which has the limit promised_max too.
     * See mesh/base/os/socket_memory.h. */
    size_t socket_start_bytes, socket_granted_bytes;
    /* The fixed memory of connections and requests, as opposed to their buffered data. Dropping
     * buffered data does not free this memory. See gs_block_pool_charge_library(). Any thread may
     * read it. */
    _Atomic size_t state_bytes;
    /* The overload manager, which has set on_change, also sets `pressure`, `frugal` and
     * `overrun`, according to how much of the memory limit is in use. */
    enum gs_pressure pressure;
    /* More than an eighth of the memory limit is in use. Buffers are then kept smaller, especially
     * those of sockets whose peer has a short round trip. */
    bool frugal;
    /* The memory limit is exceeded. Streams must read no more in this turn of the loop, because
     * memory is freed only when the turn ends. */
    bool overrun;
    /* Called when held_bytes differs from reported_bytes by OVERLOAD_STEP_BYTES. The callback
     * updates reported_bytes, and must not change any queue. But it may free all that the pool
     * keeps for reuse. May be NULL. */
    void (*on_change)(void *arg);
    void *arg;
    size_t reported_bytes;
    struct gs_cache cache; /* for small blocks, and for other small objects of the loop */
    struct gs_buf spare;   /* see gs_block_pool_recycle() */
};

/* The memory that a library such as nghttp2 or OpenSSL holds for one connection. It starts
 * zeroed. */
struct gs_library_use {
    size_t bytes;         /* the total, which the owner of the connection keeps up to date */
    uint32_t state, rest; /* the parts last charged to the pool's state_bytes and held_bytes */
};

struct gs_blocks {
    struct gs_block *head, *tail;
    size_t bytes;
};

void gs_block_pool_init(struct gs_block_pool *p);
void gs_block_pool_fini(struct gs_block_pool *p);
void gs_block_pool_trim(struct gs_block_pool *p); /* frees all that is kept for reuse */
/* Records that an object now holds `bytes` of memory. *charged is the amount that was recorded for
 * the object before (0 at first), and is updated. */
void gs_block_pool_charge(struct gs_block_pool *p, uint32_t *charged, size_t bytes);
/* Charges the memory that a library holds for one connection (u->bytes) to the pool. Up to
 * state_max bytes are normal for a connection in use, and are counted in state_bytes. The rest is
 * counted in held_bytes, like buffered data, so the node may close the connection to free it when
 * memory is short. */
void gs_block_pool_charge_library(struct gs_block_pool *p, struct gs_library_use *u,
                                  size_t state_max);
/* Like gs_buf_put_slice(), for a buffer that the caller charges to the pool. A buffer that grows
 * may move, and its old copy stays resident without being counted. With 150 uploads at the same
 * time, that would be 30 MiB. So while many buffers are in use (p->frugal), this returns the pages
 * of the old copy to the system at once. */
gs_err gs_block_pool_append(struct gs_block_pool *p, struct gs_buf *b, struct gs_slice bytes);
/* Like gs_buf_fini(), but may keep the memory for the next buffer that gs_block_pool_append() makes
 * large. A large buffer has its own mapping, and the page faults of a new one would otherwise be a
 * quarter of what a prompt of 400 KB costs. A pool keeps one, and none while it is frugal. */
void gs_block_pool_recycle(struct gs_block_pool *p, struct gs_buf *b);
size_t gs_blocks_held(const struct gs_blocks *q); /* the memory of its blocks */

void gs_blocks_init(struct gs_blocks *q);
void gs_blocks_clear(struct gs_blocks *q, struct gs_block_pool *p);
void gs_blocks_put(struct gs_blocks *q, struct gs_block_pool *p, const void *bytes, size_t len);
/* Get up to max pieces from the front. Returns how many. Valid until the next change. */
int gs_blocks_iov(const struct gs_blocks *q, struct iovec *iov, int max);
void gs_blocks_consume(struct gs_blocks *q, struct gs_block_pool *p, size_t len);

/* Adds to state_bytes: memory of a fixed size, which dropping buffers does not free. Pass a
 * negative number when that memory is freed. */
static inline void
gs_block_pool_add_state(struct gs_block_pool *p, ptrdiff_t bytes)
{
    size_t all = atomic_load_explicit(&p->state_bytes, memory_order_relaxed);

    atomic_store_explicit(&p->state_bytes, all + (size_t)bytes, memory_order_relaxed);
}
