/* recent.c - a plain array, which is searched from end to end. Each block counts as at least
 * COST_BLOCK_EXTRA_BYTES, so the limits on bytes also keep that search short. */
#include "mesh/features/cost/recent.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/spending.h>

struct recent_block {
    uint64_t position;
    bool is_written;
    size_t size; /* what it counts against the limits */
    struct block block;
    char invite[TERMS_NODE_TEXT]; /* its name, after recent_ban() */
    char bytes[];
};

static const size_t room[2] = { COST_RECENT_FULL_BYTES, COST_RECENT_LIMITED_BYTES };

bool
recent_put(struct recent *r, const struct block *b)
{
    size_t size = COST_BLOCK_EXTRA_BYTES + b->rows.len, taken = size, at = r->blocks.count;
    bool is_limited = b->id.invite != 0;
    struct recent_block *p;
    uint64_t position = 0;

    for (size_t i = 0; i < r->blocks.count; i++) {
        p = r->blocks.items[i];
        if (memcmp(&p->block.id, &b->id, sizeof(b->id)) == 0)
            at = i;
        else if (!p->is_written && (p->block.id.invite != 0) == is_limited)
            taken += p->size * (is_limited && p->block.id.invite == b->id.invite ? 2 : 1);
    }
    if (at < r->blocks.count && block_compare(b, &r->blocks.items[at]->block) >= 0)
        return true;
    if (b->rows.len > COST_BLOCK_BYTES || taken > room[is_limited])
        return false;
    if (at < r->blocks.count) {
        /* A running node sends each update to all keepers itself. To pass those on would triple the
         * traffic, so its block keeps its position until it is closed. */
        position = b->open_on.len > 0 && b->id.node != r->node ? r->blocks.items[at]->position : 0;
        gs_free(r->blocks.items[at]);
        GS_VEC_REMOVE(&r->blocks, at);
    }
    at = position != 0 ? at : r->blocks.count;
    p = *GS_VEC_INSERT(&r->blocks, at) = gs_alloc(sizeof(*p) + b->rows.len + b->open_on.len);
    *p = (struct recent_block){ position ?: ++r->last, false, size, *b };
    p->block.rows.ptr = memcpy(p->bytes, b->rows.ptr ?: "", b->rows.len);
    p->block.open_on.ptr = memcpy(p->bytes + b->rows.len, b->open_on.ptr ?: "", b->open_on.len);
    return true;
}

void
recent_ban(struct recent *r, const struct invite_bans *bans)
{
    GS_VEC_EACH_POINTER(struct recent_block, p, &r->blocks) {
        if (block_ban(&p->block, bans))
            p->block.open_on.ptr = memcpy(p->invite, p->block.open_on.ptr, p->block.open_on.len);
    }
}

bool
recent_write(const struct recent *r, uint64_t *position, size_t bytes_max, struct gs_buf *out)
{
    size_t at = GS_VEC_LOWER_BOUND(&r->blocks, p, (*p)->position <= *position);

    for (; at < r->blocks.count && r->blocks.items[at]->size <= bytes_max; at++) {
        bytes_max -= r->blocks.items[at]->size;
        *position = r->blocks.items[at]->position;
        block_put(&r->blocks.items[at]->block, out);
    }
    return at < r->blocks.count;
}

void
recent_save(struct recent *r, bool is_whole, struct gs_buf *out)
{
    for (size_t i = 0; i < r->blocks.count; i++) {
        if (is_whole || !r->blocks.items[i]->is_written)
            block_put(&r->blocks.items[i]->block, out);
        r->blocks.items[i]->is_written = true;
    }
}

void
recent_drop(struct recent *r, uint64_t first_day)
{
    size_t taken[2] = { 0, 0 };

    for (size_t i = r->blocks.count; i-- > 0;) {
        struct recent_block *p = r->blocks.items[i];
        bool is_limited = p->block.id.invite != 0;

        taken[is_limited] += p->size;
        if (p->is_written &&
            (p->block.id.day < first_day || taken[is_limited] > room[is_limited])) {
            gs_free(p);
            GS_VEC_REMOVE(&r->blocks, i);
        }
    }
}

void
recent_fini(struct recent *r)
{
    for (size_t i = 0; i < r->blocks.count; i++)
        gs_free(r->blocks.items[i]);
    gs_free(r->blocks.items);
}
