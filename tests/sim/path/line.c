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

/* is_last: the request has `Connection: close`, and useless bytes follow it. The client does not
 * read, so it does not close the connection. */
static struct line *
line_after_a_response(struct mesh *m, bool is_last)
{
    struct line *l = line_open(m, &m->nodes[0]);
    static char text[40000];

    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n%s\r\n%*s",
                   (unsigned long long)call_new(m, &(struct ask){ 0 })->id,
                   is_last ? "connection: close\r\n" : "", is_last ? 30000 : 0, "");
    l->deaf = is_last;
    line_say(l, text);
    mesh_until(m, l->answers == 1 || stream_sim_unread(l->stream) > 0);
    return l;
}

void
lines_flood(struct mesh *m, enum flood when)
{
    uint64_t shed = node_counters(&m->nodes[0]).shed;
    struct line *lines[300];
    static char text[40000];

    for (size_t i = 0; when == AFTER_A_RESPONSE && i < GS_COUNT(lines); i++)
        lines[i] = line_after_a_response(m, i >= GS_COUNT(lines) - 40);
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nx: %030000d", 0);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        if (when == ON_NEW_LINES)
            lines[i] = line_open(m, &m->nodes[0]);
        if (!lines[i]->deaf)
            line_say(lines[i], text);
    }
    mesh_run(m, 100 * MS);
    expect(m, node_counters(&m->nodes[0]).shed > shed);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}
