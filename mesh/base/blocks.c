/* blocks.c - queues bytes in lists of fixed-size blocks, such as output that a socket has not
 * accepted yet. Each event loop has a pool with a free list, which avoids an allocation for each
 * block. The pool also counts the memory that the loop holds for traffic. */
#include <gossamer/base/blocks.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/poison.h>
#include <gossamer/base/trim.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#define BLOCK_ROOM (BLOCK_BYTES - sizeof(struct gs_block))
#define SMALL_ROOM (BLOCK_SMALL_BYTES - sizeof(struct gs_block))
#define SPARE_FROM_BYTES (128 * 1024) /* malloc() reuses smaller buffers by itself */

void
gs_block_pool_init(struct gs_block_pool *p)
{
    *p = (struct gs_block_pool){ .promised_max = MEMORY_LIMIT_MB << 18 };
}

void
gs_block_pool_fini(struct gs_block_pool *p)
{
    GS_ASSERT(p->used_bytes == 0);
    GS_ASSERT(p->held_bytes == 0);
    GS_ASSERT(p->state_bytes == 0);
    gs_block_pool_trim(p);
}

void
gs_block_pool_trim(struct gs_block_pool *p)
{
    while (p->free) {
        struct gs_block *b = p->free;

        p->free = b->next;
        gs_free(b);
    }
    p->free_count = 0;
    gs_cache_trim(&p->cache);
    gs_buf_fini(&p->spare);
}

static void
set_held(struct gs_block_pool *p, size_t bytes)
{
    p->held_bytes = bytes;
    if ((bytes >= p->reported_bytes + OVERLOAD_STEP_BYTES ||
         bytes + OVERLOAD_STEP_BYTES <= p->reported_bytes) &&
        p->on_change)
        p->on_change(p->arg);
}

void
gs_block_pool_charge(struct gs_block_pool *p, uint32_t *charged, size_t bytes)
{
    GS_ASSERT(*charged <= p->held_bytes);
    set_held(p, p->held_bytes - *charged + bytes);
    *charged = (uint32_t)bytes;
}

void
gs_block_pool_charge_library(struct gs_block_pool *p, struct gs_library_use *u, size_t state_max)
{
    size_t state = u->bytes < state_max ? u->bytes : state_max;

    gs_block_pool_add_state(p, (ptrdiff_t)state - (ptrdiff_t)u->state);
    u->state = (uint32_t)state;
    if (u->rest != u->bytes - state)
        gs_block_pool_charge(p, &u->rest, u->bytes - state);
}

static void
move_to_spare(struct gs_block_pool *p, struct gs_buf *b)
{
    struct gs_buf moved = { .ptr = p->spare.ptr, .cap = p->spare.cap, .max = b->max };

    p->spare = (struct gs_buf){ 0 };
    (void)gs_buf_put_slice(&moved, gs_buf_slice(b));
    gs_buf_fini(b);
    *b = moved;
}

gs_err
gs_block_pool_append(struct gs_block_pool *p, struct gs_buf *b, struct gs_slice bytes)
{
    bool becomes_large = b->len + bytes.len > SPARE_FROM_BYTES && b->len + bytes.len > b->cap;

    if (p->frugal)
        gs_trim_grow(b, bytes.len);
    else if (becomes_large && !b->failed && p->spare.cap > b->cap && p->spare.cap <= b->max)
        move_to_spare(p, b);
    return gs_buf_put_slice(b, bytes);
}

static bool
is_better_spare(const struct gs_block_pool *p, const struct gs_buf *b)
{
    return b->cap > SPARE_FROM_BYTES && b->cap > p->spare.cap && b->cap <= SPARE_BYTES_MAX;
}

void
gs_block_pool_recycle(struct gs_block_pool *p, struct gs_buf *b)
{
    if (!GS_ASAN && !p->frugal && is_better_spare(p, b)) {
        gs_buf_fini(&p->spare);
        p->spare = *b;
        gs_buf_init(b, b->max);
    }
    gs_buf_fini(b);
}

size_t
gs_blocks_held(const struct gs_blocks *q)
{
    const struct gs_block *first = q->head;
    size_t rest = first ? q->bytes - (size_t)(first->end - first->start) : 0;

    return (first ? first->size : 0) + (rest + BLOCK_ROOM - 1) / BLOCK_ROOM * BLOCK_BYTES;
}

static size_t
room_of(const struct gs_block *b)
{
    return b->size - sizeof(*b) - b->end;
}

static struct gs_block *
block_take(struct gs_block_pool *p, unsigned int size)
{
    struct gs_block *b = p->free;

    if (b && size == BLOCK_BYTES) {
        p->free = b->next;
        p->free_count--;
    } else {
        b = gs_cache_alloc(&p->cache, size);
    }
    *b = (struct gs_block){ .size = size };
    GS_POISON(b->bytes + b->end, room_of(b));
    set_held(p, p->held_bytes + size);
    return b;
}

static void
block_give(struct gs_block_pool *p, struct gs_block *b)
{
    set_held(p, p->held_bytes - b->size);
    if (GS_ASAN || b->size != BLOCK_BYTES || p->free_count >= BLOCKS_KEPT_MAX ||
        p->pressure != GS_PRESSURE_NONE) {
        gs_cache_free(&p->cache, b, b->size);
        return;
    }
    b->next = p->free;
    p->free = b;
    p->free_count++;
}

void
gs_blocks_init(struct gs_blocks *q)
{
    *q = (struct gs_blocks){ 0 };
}

void
gs_blocks_clear(struct gs_blocks *q, struct gs_block_pool *p)
{
    if (q->bytes > 0)
        gs_blocks_consume(q, p, q->bytes);
    GS_ASSERT(!q->head);
}

void
gs_blocks_put(struct gs_blocks *q, struct gs_block_pool *p, const void *bytes, size_t len)
{
    const char *from = bytes;

    q->bytes += len;
    p->used_bytes += len;
    while (len > 0) {
        struct gs_block *b = q->tail;
        size_t n;

        if (!b || room_of(b) == 0) {
            b = block_take(p, !b && len <= SMALL_ROOM ? BLOCK_SMALL_BYTES : BLOCK_BYTES);
            if (q->tail)
                q->tail->next = b;
            else
                q->head = b;
            q->tail = b;
        }
        n = room_of(b);
        n = GS_MIN(n, len);
        GS_UNPOISON(b->bytes + b->end, n);
        memcpy(b->bytes + b->end, from, n);
        b->end += (unsigned short)n;
        from += n;
        len -= n;
    }
}

int
gs_blocks_iov(const struct gs_blocks *q, struct iovec *iov, int max)
{
    int n = 0;

    for (struct gs_block *b = q->head; b && n < max; b = b->next) {
        iov[n].iov_base = b->bytes + b->start;
        iov[n].iov_len = b->end - b->start;
        n++;
    }
    return n;
}

void
gs_blocks_consume(struct gs_blocks *q, struct gs_block_pool *p, size_t len)
{
    GS_ASSERT(len <= q->bytes);
    GS_ASSERT(len <= p->used_bytes);
    q->bytes -= len;
    p->used_bytes -= len;
    while (q->head) {
        struct gs_block *b = q->head;
        size_t n = b->end - b->start;

        if (n > len) {
            b->start += (unsigned short)len;
            return;
        }
        len -= n;
        q->head = b->next;
        if (!q->head)
            q->tail = NULL;
        block_give(p, b);
    }
    GS_ASSERT(len == 0);
}
