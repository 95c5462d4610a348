/* server.c - accepts connections, and passes the request of each to a handler. */
#include "tests/sim/node/server.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>

static void
do_free(struct gs_defer *d)
{
    gs_free(GS_CONTAINER(d, struct server_conn, deferred_free));
}

static void
on_closed(void *sink)
{
    struct server_conn *c = sink;

    gs_loop_free_later(c->stream->loop, &c->deferred_free, do_free);
}

static size_t
on_room(void *sink)
{
    (void)sink;
    return LOOP_SCRATCH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct server_conn *c = sink;

    while (bytes.len > 0 && c->request.state != MESSAGE_WHOLE) {
        uint64_t before = c->request.length;
        size_t used = message_feed(&c->request, bytes), added = c->request.length - before;

        if (c->request.length < sizeof(c->body)) {
            memcpy(c->body + before, bytes.ptr + used - added, added);
            c->body[c->request.length] = '\0';
        }
        bytes = gs_slice_from(bytes, used);
        GS_ASSERT(c->request.state != MESSAGE_WRONG);
        if (c->request.state == MESSAGE_WHOLE)
            c->server->on_request(c);
    }
}

static void
on_ended(void *sink, enum stream_end how)
{
    (void)how;
    server_reset(sink);
}

static void
on_drained(void *sink)
{
    (void)sink;
}

static void
on_accepted(void *arg, int fd)
{
    static const struct stream_sink_ops ops = { on_room,    on_data, on_ended,
                                                on_drained, NULL,    on_closed };
    struct server_conn *c = gs_zalloc(sizeof(*c));

    c->server = arg;
    message_init(&c->request, false, false);
    gs_list_init(&c->link);
    gs_list_push_back(&c->server->conns, &c->link);
    c->stream = stream_tcp_accept(c->server->loop, fd, &ops, c);
}

void
server_start(struct server *s, struct mesh *m, uint32_t machine, uint16_t port,
             void (*on_request)(struct server_conn *c))
{
    struct gs_addr address = machines.at[machine].address;
    int fd;

    address.port = port;
    fd = gs_listen_tcp(&address, false, NULL);
    GS_ASSERT(fd >= 0);
    *s = (struct server){ m->outside[machine], .on_request = on_request };
    gs_list_init(&s->conns);
    s->listener =
        gs_listener_new(s->loop, fd, &(struct gs_listener_events){ on_accepted, NULL, s, 0 });
}

void
server_stop(struct server *s)
{
    gs_listener_close(s->listener);
    s->listener = NULL;
    GS_LIST_EACH_SAFE(n, &s->conns)
        server_reset(GS_LIST_ENTRY(n, struct server_conn, link));
}

/* ---- responses ---- */

static void
write_bytes(struct server_conn *c, struct gs_slice bytes)
{
    loop_touch(c->server->loop);
    stream_write_slice(c->stream, bytes);
}

void
server_head(struct server_conn *c, unsigned status, const char *fields)
{
    char head[256];

    (void)snprintf(head, sizeof(head), "HTTP/1.1 %u S\r\ntransfer-encoding: chunked\r\n%s\r\n",
                   status, fields);
    write_bytes(c, gs_slice_str(head));
}

void
server_chunk(struct server_conn *c, struct gs_slice bytes)
{
    char size[24];

    (void)snprintf(size, sizeof(size), "%zx\r\n", bytes.len);
    write_bytes(c, gs_slice_str(size));
    write_bytes(c, bytes);
    write_bytes(c, GS_SLICE("\r\n"));
}

void
server_end(struct server_conn *c)
{
    c->is_watch = false;
    server_chunk(c, GS_SLICE(""));
}

void
server_reset(struct server_conn *c)
{
    gs_list_remove(&c->link);
    loop_touch(c->server->loop);
    stream_abort(c->stream);
}
