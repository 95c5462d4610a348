/* subscription.c - makes a streaming gRPC call over HTTP/2, and splits the response into its
 * messages. Whenever the call fails or ends, it is started again after a pause that doubles up to
 * RETRY_MAX_MS. */
#include "mesh/node/identity/subscription.h"

#include <endian.h>
#include <errno.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>

#include "mesh/node/fetch/fetch.h"

/* Each gRPC message starts with a flag for compression (1 byte) and its length (4). */
#define PREFIX_BYTES 5
#define MESSAGE_BYTES_MAX (4u << 20) /* the default of gRPC */
#define RETRY_MIN_MS 100
#define RETRY_MAX_MS 3000 /* short, because SVIDs may live for only seconds */
#define RESPONSE_MS 10000

struct subscription {
    struct subscription_options o;
    /* During a call, the timeout for its first message; between calls, when to connect again. */
    struct gs_timer timer;
    uint64_t retry_ms;
    bool closed;
    struct fetch *call; /* NULL: there is none */
    struct gs_buf input;
    struct gs_why why; /* why the call is being ended; empty while it goes on */
    char body[];
};

static void
end_call(struct subscription *s, const char *why)
{
    if (!s->why.text[0])
        (void)gs_refuse(&s->why, GS_E_IO, "%s", why);
    fetch_cancel(s->call);
}

static void
on_message(struct subscription *s, struct gs_slice message)
{
    struct gs_why why;

    if (s->o.received(s->o.arg, message, &why)) {
        s->retry_ms = RETRY_MIN_MS;
        gs_loop_disarm(s->o.loop, &s->timer);
    } else {
        end_call(s, why.text);
    }
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    struct subscription *s = arg;

    if (gs_buf_put_slice(&s->input, bytes) != GS_E_OK)
        end_call(s, "the response is too large");
    while (!s->why.text[0] && s->input.len >= PREFIX_BYTES) {
        uint32_t length;

        memcpy(&length, s->input.ptr + 1, sizeof(length));
        length = be32toh(length);
        if (s->input.len - PREFIX_BYTES < length)
            break;
        on_message(s, gs_slice(s->input.ptr + PREFIX_BYTES, length));
        gs_buf_consume(&s->input, PREFIX_BYTES + length);
    }
}

/* Ends the call if these headers or trailers report an error. gRPC puts an error in the trailers,
 * or in the headers of a response without messages. */
static void
on_fields(void *arg, const struct head *h)
{
    const struct field *message = head_find(h, GS_SLICE("grpc-message"));
    struct gs_why why;

    if (message && message->value.len > 0)
        (void)gs_refuse(&why, GS_E_IO, "%.*s", GS_SLICE_FMT(message->value));
    else if (h->status > 200)
        (void)gs_refuse(&why, GS_E_IO, "the response has status %u, and is not gRPC", h->status);
    else
        return;
    end_call(arg, why.text);
}

static void
retry_later(struct subscription *s, const char *why)
{
    const struct subscription_options *o = &s->o;
    struct gs_why hint;
    char text[320];

    if (s->o.socket && gs_file_permitted(s->o.socket, GS_FILE_CONNECT, &hint) != GS_E_OK)
        (void)snprintf(text, sizeof(text), "%.110s: Permission denied; %.180s", s->o.name,
                       hint.text);
    else
        (void)snprintf(text, sizeof(text), "%.110s: %.200s", s->o.name, why);
    o->failed(o->arg, text);
    gs_loop_arm(o->loop, &s->timer, s->retry_ms);
    s->retry_ms = 2 * s->retry_ms < RETRY_MAX_MS ? 2 * s->retry_ms : RETRY_MAX_MS;
}

static void
on_closed(void *arg, const struct fetch_result *r)
{
    struct subscription *s = arg;

    s->call = NULL;
    gs_buf_wipe(&s->input);
    if (s->closed)
        gs_free(s);
    else if (s->why.text[0])
        retry_later(s, s->why.text);
    else
        retry_later(s, r->error ?: "the agent ended the call");
}

static void
start_call(struct subscription *s)
{
    static const struct fetch_events events = { on_fields, on_data, on_fields, on_closed };
    struct field fields[] = {
        { .name = GS_SLICE("content-type"), .value = GS_SLICE("application/grpc") },
        { .name = GS_SLICE("workload.spiffe.io"), .value = GS_SLICE("true") },
    };
    struct gs_why why;
    /* The agent chooses our trusted roots, so not just anyone may have created its socket. */
    gs_err e = s->o.socket ? gs_path_trusted(s->o.socket, &why) : GS_E_OK;

    if (e != GS_E_OK) {
        retry_later(s, e == GS_E_DENIED ? "any user could have created this socket; let the agent "
                                          "use a folder that others cannot write to"
                                        : why.text);
        return;
    }
    gs_buf_init_secret(&s->input, MESSAGE_BYTES_MAX);
    s->why.text[0] = '\0';
    s->call = fetch_start(
        &(struct fetch_options){ .loop = s->o.loop,
                                 .protocol = FETCH_HTTP2,
                                 .address = s->o.tcp,
                                 .socket = s->o.socket,
                                 .request = { .method = GS_SLICE("POST"),
                                              .authority = GS_SLICE("localhost"),
                                              .path = gs_slice_str(s->o.method),
                                              .te_trailers = true,
                                              .fields = fields,
                                              .count = GS_COUNT(fields) },
                                 .body = gs_slice(s->body, PREFIX_BYTES + s->o.request.len),
                                 .timeout_ms = RESPONSE_MS,
                                 .events = &events,
                                 .arg = s });
    if (s->call)
        gs_loop_arm(s->o.loop, &s->timer, RESPONSE_MS);
    else
        retry_later(s, strerror(errno));
}

static void
on_timer(struct gs_timer *t)
{
    struct subscription *s = GS_CONTAINER(t, struct subscription, timer);

    if (s->call)
        end_call(s, "the agent does not respond");
    else
        start_call(s);
}

struct subscription *
subscription_new(const struct subscription_options *o)
{
    struct subscription *s = gs_zalloc(sizeof(*s) + PREFIX_BYTES + o->request.len);
    uint32_t length = htobe32((uint32_t)o->request.len);

    s->o = *o;
    memcpy(s->body + 1, &length, sizeof(length));
    gs_slice_copy(s->body + PREFIX_BYTES, o->request);
    s->retry_ms = RETRY_MIN_MS;
    gs_timer_init(&s->timer, on_timer);
    gs_loop_arm(o->loop, &s->timer, 1);
    return s;
}

void
subscription_close(struct subscription *s)
{
    if (!s)
        return;
    s->closed = true;
    gs_loop_disarm(s->o.loop, &s->timer);
    if (s->call)
        end_call(s, "closed");
    else
        gs_free(s);
}
