/* operator.c - one request per connection. */
#include "tests/sim/node/operator.h"

#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/stream.h>

#include "tests/sim/node/process.h"
#include "tests/sim/path/listener_sim.h"

static char last_response[1 << 20];

static size_t
on_room(void *sink)
{
    (void)sink;
    return LOOP_SCRATCH_BYTES;
}

/* The value of a JSON number in the response. */
static uint64_t
number_of(struct apply *a, const char *name)
{
    const char *at = strstr(gs_buf_cstr(&a->answer), name);

    return at ? strtoull(at + strlen(name), NULL, 10) : 0;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct apply *a = sink;

    (void)gs_buf_put_slice(&a->answer, bytes);
    (void)message_feed(&a->response, bytes);
    if (a->response.state != MESSAGE_WHOLE)
        return;
    a->status = a->response.status;
    a->asked = number_of(a, "\"asked\":");
    a->confirmed = number_of(a, "\"confirmed\":");
    stream_close(a->stream);
}

static void
on_ended(void *sink, enum stream_end how)
{
    (void)how;
    stream_close(((struct apply *)sink)->stream);
}

static void
on_drained(void *sink)
{
    (void)sink;
}

static void
on_connected(void *sink)
{
    struct apply *a = sink;

    stream_write_slice(a->stream, gs_buf_slice(&a->body));
}

static void
free_it(struct gs_defer *g)
{
    struct apply *a = GS_CONTAINER(g, struct apply, deferred_free);

    (void)snprintf(last_response, sizeof(last_response), "%s", gs_buf_cstr(&a->answer));
    gs_buf_fini(&a->body);
    gs_buf_fini(&a->answer);
    a->over = true;
    if (a->done)
        a->done(a);
}

static void
on_closed(void *sink)
{
    struct apply *a = sink;

    gs_loop_free_later(a->stream->loop, &a->deferred_free, free_it);
}

static const struct stream_sink_ops ops = { on_room,    on_data,      on_ended,
                                            on_drained, on_connected, on_closed };

static void
send_to(struct apply *a, struct node *n, struct gs_addr to, const char *host, const char *method,
        const char *path, const char *body)
{
    struct gs_loop *loop = n->mesh->outside[n->machine->index];
    void (*done)(struct apply * a) = a->done;

    *a = (struct apply){ .done = done };
    message_init(&a->response, true, false);
    gs_buf_init(&a->body, 65536);
    gs_buf_init(&a->answer, 1 << 20);
    gs_buf_printf(&a->body, "%s %s HTTP/1.1\r\nhost: %s\r\ncontent-length: %zu\r\n\r\n%s", method,
                  path, host, strlen(body), body);
    machine_trace(n->machine, NULL, strrchr(path, '/') + 1, strlen(body), 0);
    loop_touch(loop);
    a->stream = stream_tcp_connect(loop, &to, &ops, a);
}

static void
send_request(struct apply *a, struct node *n, const char *method, const char *path,
             const char *body)
{
    send_to(a, n, unix_address(n->machine, PROCESS_SOCKET), "x", method, path, body);
}

unsigned
operator_call(struct node *n, const char *host)
{
    struct apply a = { NULL };

    send_to(&a, n, n->outbounds[0], host, "GET", "/", "");
    while (!a.over && machines_step())
        ;
    return a.status;
}

const char *
operator_fetch(struct node *n, const char *host, const char *path)
{
    struct apply a = { NULL };

    send_to(&a, n, n->outbounds[0], host, "GET", path, "");
    while (!a.over && machines_step())
        ;
    return last_response;
}

void
operator_post(struct apply *a, struct node *n, const char *path, const char *body)
{
    send_request(a, n, "POST", path, body);
}

void
operator_ask(struct apply *a, struct node *n, const char *path)
{
    send_request(a, n, "GET", path, "");
}

const char *
operator_response(void)
{
    return last_response;
}

const char *
operator_get(struct node *n, const char *path)
{
    struct apply a = { NULL };

    send_request(&a, n, "GET", path, "");
    while (!a.over && machines_step())
        ;
    return last_response;
}

void
apply_start(struct apply *a, struct node *n, const char *yaml)
{
    operator_post(a, n, "/api/v1/apply", yaml);
}

void
apply_cancel(struct apply *a)
{
    stream_abort(a->stream);
}

unsigned
apply(struct node *n, const char *yaml)
{
    struct apply a = { NULL };

    apply_start(&a, n, yaml);
    while (!a.over && machines_step())
        ;
    return a.status;
}

const char *
operator_command(struct node *n, const char *path)
{
    struct apply a = { NULL };

    operator_post(&a, n, path, "{}");
    mesh_until(n->mesh, a.over);
    return operator_response();
}
