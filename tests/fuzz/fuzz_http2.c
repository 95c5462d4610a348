/* fuzz_http2.c - a client's HTTP/2 connection after its preface, and the fields of gRPC.
 *
 *   byte 0: bit 0 the handler takes no data; bit 1 it responds at once; bit 2 a drain follows the
 *           first piece
 *   byte 1: size of the pieces that the rest is fed in (0: whole)
 *
 * An accepted request has one reading as HTTP/1.1, and each request ends exactly once. */
#include "tests/fuzz/fuzz.h"

#include <gossamer/h1.h>
#include <gossamer/http.h>

#include "proxy/http/grpc.h"
#include "tests/unit/mem_loop.h"

#define OPENING "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"

struct request {
    struct side side, *response;
    uint64_t left; /* UINT64_MAX: it has no length */
    bool responded;
};

static uint8_t habits;
static unsigned open_requests;

static bool
has_any(struct gs_slice text, const char *bytes)
{
    for (size_t i = 0; i < text.len; i++) {
        if (strchr(bytes, text.ptr[i])) /* also NUL */
            return true;
    }
    return false;
}

static void
read_as_grpc(struct gs_slice value)
{
    char text[GRPC_TIMEOUT_TEXT];
    struct gs_buf decoded;
    uint64_t us, again;

    if (grpc_timeout_parse(value, &us))
        GS_ASSERT(grpc_timeout_parse(grpc_timeout_text(us, text), &again) && again >= us);
    GS_ASSERT(grpc_status_reason(value) == REASON_NONE ||
              reason_grpc_equivalent(grpc_status_reason(value)) >= 400);
    gs_buf_init(&decoded, value.len + 1);
    grpc_message_decode(&decoded, value);
    GS_ASSERT(!has_any(gs_buf_slice(&decoded), "\r\n\x1b"));
    gs_buf_fini(&decoded);
}

static void
check_fields(const struct head *h)
{
    for (const struct field *f = h->fields; f < h->fields + h->count; f++) {
        GS_ASSERT(!has_any(f->name, "\r\n :") && !has_any(f->value, "\r\n"));
        GS_ASSERT(f->dropped || (f->id != FIELD_CONTENT_LENGTH &&
                                 f->id != FIELD_TRANSFER_ENCODING && f->id != FIELD_GOSSAMER));
        read_as_grpc(f->value);
    }
}

static void
respond(struct request *r)
{
    if (r->responded)
        return;
    r->responded = true;
    side_head(r->response, &(struct head){ .status = 200, .framing = FRAMING_CHUNKED });
    side_data(r->response, GS_SLICE("body"));
    side_end(r->response);
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct request *r = GS_CONTAINER(to, struct request, side);

    GS_ASSERT(bytes.len <= r->left);
    r->left -= r->left == UINT64_MAX ? 0 : bytes.len;
}

static void
on_trailers(struct side *to, struct head *t)
{
    (void)to;
    check_fields(t);
}

static void
on_reset(struct side *to, enum reason why)
{
    (void)why;
    open_requests--;
    gs_free(GS_CONTAINER(to, struct request, side));
}

static void
on_end(struct side *to)
{
    struct request *r = GS_CONTAINER(to, struct request, side);

    GS_ASSERT(r->left == 0 || r->left == UINT64_MAX);
    respond(r);
    on_reset(to, REASON_NONE);
}

static size_t
on_room(struct side *to)
{
    (void)to;
    return habits & 1 ? 0 : LOOP_SCRATCH_BYTES;
}

static struct side *
begin(struct http_handler *handler, struct side *response, struct head *h)
{
    static const struct side_ops ops = {
        .data = on_data, .trailers = on_trailers, .end = on_end, .reset = on_reset, .room = on_room
    };
    struct request *r = gs_zalloc(sizeof(*r));

    (void)handler;
    GS_ASSERT(h->path.ptr[0] == '/' && !h->is_connect);
    GS_ASSERT(!has_any(h->method, "\r\n\t ") && !has_any(h->path, "\r\n\t ") &&
              !has_any(h->authority, "\r\n\t @/"));
    check_fields(h);
    *r = (struct request){
        { &ops }, response, h->framing == FRAMING_CHUNKED ? UINT64_MAX : h->length, false
    };
    open_requests++;
    if (habits & 2)
        respond(r);
    return &r->side;
}

static void
feed(struct mem_end *e, const bool *gone, struct gs_slice bytes)
{
    struct gs_loop *loop;

    if (*gone || e->base.closing)
        return;
    loop = e->base.loop;
    memcpy(loop->scratch, bytes.ptr, bytes.len);
    e->base.sink_ops->data(e->base.sink, gs_slice(loop->scratch, bytes.len));
    mem_loop_turn(loop);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct gs_loop loop;
    struct http_handler handler = { .begin = begin };
    struct http_server_options opts = { .handler = &handler, .via = "gossamer", .http2 = true };
    struct gs_list conns;
    struct mem_end *e;
    bool gone;

    if (size < 2)
        return 0;
    habits = data[0];
    mem_loop_init(&loop);
    gs_list_init(&conns);
    opts.pool = h1_pool_new();
    e = mem_end_new(&loop, NULL, NULL, &gone);
    (void)server_serve(&e->base, &opts, &conns);
    feed(e, &gone, gs_slice(OPENING, sizeof(OPENING) - 1));
    for (struct gs_slice rest = gs_slice(data + 2, size - 2); rest.len > 0;) {
        size_t n = data[1] > 0 && data[1] < rest.len ? data[1] : rest.len;

        n = n < LOOP_SCRATCH_BYTES ? n : LOOP_SCRATCH_BYTES;
        feed(e, &gone, gs_slice_head(rest, n));
        rest = gs_slice_from(rest, n);
        if ((habits & 4) && !gs_list_empty(&conns))
            conn_drain(conns.next);
    }
    for (size_t i = 0; i < 4 * size && !gone && !e->base.closing; i++) { /* large heads pause it */
        if (e->base.sink_ops->room(e->base.sink) > 0)
            break;
        mem_loop_advance(&loop, 10);
    }
    if (!gone && !e->base.closing)
        e->base.sink_ops->ended(e->base.sink, STREAM_EOF);
    mem_loop_turn(&loop);
    GS_ASSERT(gs_list_empty(&conns) && open_requests == 0);
    h1_pool_free(opts.pool);
    mem_loop_fini(&loop);
    return 0;
}
