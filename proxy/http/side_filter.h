/* side_filter.h - a side that edits a body on its way to another side, and passes on all else.
 *
 *     sender ─▶ struct side_filter ─▶ next
 *
 * Its table begins with SIDE_FILTER_OPS, and adds `data` and `room`. */
#pragma once

#include <gossamer/http.h>

struct side_filter {
    struct side side;
    struct side *next;
    /* Sends what the filter has held back. It is called before the trailers, and before the end. */
    void (*finish)(struct side *side);
};

#define SIDE_FILTER_OPS                                                                            \
    .trailers = side_filter_trailers, .end = side_filter_end, .reset = side_filter_reset,          \
    .resume = side_filter_resume, .held = side_filter_held, .conn = side_filter_conn,              \
    .accepts = side_filter_accepts, .probe = side_filter_probe

/* Sends bytes to the next side, unless they are empty. */
void side_filter_pass(struct side_filter *f, struct gs_slice bytes);
/* Returns the first side from `s` on that is no filter. */
struct side *side_filter_unwrap(struct side *s);

/* Implementations of struct side_ops. */
void side_filter_trailers(struct side *to, struct head *t);
void side_filter_end(struct side *to);
void side_filter_reset(struct side *to, enum reason why);
size_t side_filter_room(struct side *to);
void side_filter_resume(struct side *to);
size_t side_filter_held(struct side *to);
struct conn *side_filter_conn(struct side *to);
bool side_filter_accepts(struct side *to, const struct head *h);
void side_filter_probe(struct side *to);
