/* side_filter.c - passes the events of a filter on to the next side. */
#include "proxy/http/side_filter.h"

static struct side_filter *
of_side(struct side *s)
{
    return GS_CONTAINER(s, struct side_filter, side);
}

void
side_filter_pass(struct side_filter *f, struct gs_slice bytes)
{
    if (bytes.len > 0)
        side_data(f->next, bytes);
}

struct side *
side_filter_unwrap(struct side *s)
{
    while (s->ops->end == side_filter_end)
        s = of_side(s)->next;
    return s;
}

void
side_filter_trailers(struct side *to, struct head *t)
{
    of_side(to)->finish(to);
    side_trailers(of_side(to)->next, t);
}

void
side_filter_end(struct side *to)
{
    of_side(to)->finish(to);
    side_end(of_side(to)->next);
}

void
side_filter_reset(struct side *to, enum reason why)
{
    side_reset(of_side(to)->next, why);
}

size_t
side_filter_room(struct side *to)
{
    return side_room(of_side(to)->next);
}

void
side_filter_resume(struct side *to)
{
    side_resume(of_side(to)->next);
}

size_t
side_filter_held(struct side *to)
{
    return side_held(of_side(to)->next);
}

struct conn *
side_filter_conn(struct side *to)
{
    return side_conn(of_side(to)->next);
}

bool
side_filter_accepts(struct side *to, const struct head *h)
{
    return side_accepts(of_side(to)->next, h);
}

void
side_filter_probe(struct side *to)
{
    side_probe(of_side(to)->next);
}
