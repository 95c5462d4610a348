/* line.c - a client connection on which a scenario sends arbitrary bytes. */
#include "tests/sim/path/mesh.h"

#include <gossamer/base/alloc.h>

static size_t
on_room(void *sink)
{
    struct line *l = sink;

    return l->deaf ? 0 : LOOP_SCRATCH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct line *l = sink;

    l->heard += bytes.len;
    while (bytes.len > 0) {
        if (l->answer.state >= MESSAGE_WHOLE)
            message_init(&l->answer, true, false);
        bytes = gs_slice_from(bytes, message_feed(&l->answer, bytes));
        l->answers += l->answer.state == MESSAGE_WHOLE;
        if (l->answer.state == MESSAGE_WRONG)
            return;
    }
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct line *l = sink;

    l->over_ns = machines.now_ns;
    l->ended = true;
    l->how = how;
    stream_close(l->stream);
}

static void
on_nothing(void *sink)
{
    (void)sink;
}

static void
on_connected(void *sink)
{
    struct line *l = sink;

    l->open = true;
}

static void
on_closed(void *sink)
{
    struct line *l = sink;

    l->stream = NULL;
}

static const struct stream_sink_ops line_ops = { on_room,    on_data,      on_ended,
                                                 on_nothing, on_connected, on_closed };

struct line *
line_open(struct mesh *m, struct node *n)
{
    return line_open_from(m, n, &n->outbounds[0]);
}

struct line *
line_open_from(struct mesh *m, struct node *n, const struct gs_addr *to)
{
    struct line *l = gs_zalloc(sizeof(*l));

    l->mesh = m;
    l->to = &m->nodes[machine_at(to)->index];
    l->loop = m->outside[n->machine->index];
    message_init(&l->answer, true, false);
    loop_touch(l->loop);
    l->stream = stream_tcp_connect(l->loop, to, &line_ops, l);
    mesh_until(m, l->open);
    return l;
}

void
line_say(struct line *l, const char *text)
{
    GS_ASSERT(l->stream);
    for (const char *at = text; (at = strstr(at, " HTTP/")); at++)
        l->to->raw_requests++;
    loop_touch(l->loop);
    stream_write_slice(l->stream, gs_slice_str(text));
}

void
line_stops_reading(struct line *l)
{
    l->deaf = true;
    stream_sim_window(l->stream, 4096);
}

void
line_close(struct line *l)
{
    if (l->stream) {
        loop_touch(l->loop);
        stream_close(l->stream);
        mesh_until(l->mesh, !l->stream);
    }
    gs_free(l);
}
