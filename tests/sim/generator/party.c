/* party.c - one connection of a client or a server. It receives a message, and sends one in the way
 * that the message's own headers describe: late, with a pause, in chunks, or only in part. */
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/stream.h>

#include "tests/sim/generator/generator.h"

#define CHUNK_BYTES 5000
#define LARGE_BYTES 16384
#define FLUSH_MS 20 /* how often a party that wants to close looks whether its output has left */

/* ---- sending ---- */

/* Copies a body, and replaces each ~N in it by N bytes of words. They are in capitals, so that a
 * search for any other text passes them quickly. */
static void
put_padded(struct gs_buf *out, struct gs_slice text)
{
    static char words[4093]; /* prime, so that no buffer size is a multiple */
    struct gs_slice part;

    for (size_t i = words[0] ? sizeof(words) : 0; i < sizeof(words); i++)
        words[i] = "ABCDEFGHIJKLM  "[key_of(0, i) % 15];
    while (gs_slice_cut(&text, '~', &part)) {
        char *end = NULL;

        (void)gs_buf_put_slice(out, part);
        if (text.len == 0)
            break;
        for (size_t left = strtoul(text.ptr, &end, 10), n; left > 0; left -= n)
            (void)gs_buf_put(out, words, n = left < sizeof(words) ? left : sizeof(words));
        text = gs_slice_from(text, (size_t)(end - text.ptr));
    }
}

static void
put_chunks(struct gs_buf *out, struct gs_slice body)
{
    for (size_t n = 1; n > 0; body = gs_slice_from(body, n)) {
        n = body.len < CHUNK_BYTES ? body.len : CHUNK_BYTES;
        (void)gs_buf_printf(out, "%zx\r\n", n);
        (void)gs_buf_put(out, body.ptr, n);
        (void)gs_buf_put_str(out, "\r\n");
    }
}

/* RFC 6455 5.2. A client must mask its frames, but may do so with zeros. */
static void
put_frame(struct gs_buf *out, struct gs_slice body, bool is_masked)
{
    size_t more = body.len < 126 ? 0 : body.len < 65536 ? 2 : 8;
    uint8_t head[14] = { 0x81, (is_masked << 7) | (more == 0 ? body.len : 126 + (more == 8)) };

    for (size_t i = 0; i < more; i++)
        head[2 + i] = (uint8_t)(body.len >> 8 * (more - 1 - i));
    (void)gs_buf_put(out, head, 2 + more + (is_masked ? 4 : 0));
    (void)gs_buf_put_slice(out, body);
}

/* Completes the head in p->out with the field that frames the body, and adds the body. */
static void
put_framed(struct party *p, struct gs_slice body)
{
    struct gs_slice framing = message_field(&p->plan, "x-framing");
    bool is_chunked = gs_slice_eq(framing, GS_SLICE("chunked")) &&
                      (body.len > 0 || has_field(&p->plan, "x-surplus"));
    bool is_upgrade = has_field(&p->plan, "sec-websocket-version");

    if (is_chunked && !is_upgrade)
        (void)gs_buf_put_str(&p->out, "transfer-encoding: chunked\r\n");
    else if (!is_upgrade && (p->server ? !gs_slice_eq(framing, GS_SLICE("close")) : body.len > 0))
        (void)gs_buf_printf(&p->out, "content-length: %zu\r\n", body.len);
    (void)gs_buf_put_str(&p->out, "\r\n");
    p->head_bytes = p->out.len;
    if (is_upgrade || p->is_websocket)
        put_frame(&p->out, body, !p->server);
    else if (is_chunked)
        put_chunks(&p->out, body);
    else
        (void)gs_buf_put_slice(&p->out, body);
}

/* The position in p->out that a header gives in percent of the body; the end if it is missing. */
static size_t
position_of(const struct party *p, const char *name)
{
    size_t percent = has_field(&p->plan, name) ? message_number(&p->plan, name) : 100;

    if (gs_slice_eq(message_field(&p->plan, name), GS_SLICE("start")))
        return 0;
    return p->head_bytes + (p->out.len - p->head_bytes) * percent / 100;
}

void
party_plan(struct party *p, struct gs_slice text)
{
    struct gs_buf body = BUFFER;
    struct gs_slice line;

    gs_buf_clear(&p->out);
    while (gs_slice_cut(&text, '\n', &line) && line.len > 0)
        (void)gs_buf_printf(&p->out, "%.*s\r\n", GS_SLICE_FMT(line));
    GS_ASSERT(p->out.len <= sizeof(p->plan.head));
    memcpy(p->plan.head, p->out.ptr, p->plan.head_len = p->out.len);
    if (!p->server || !gs_slice_eq(message_word(&p->in, 0), GS_SLICE("HEAD")))
        put_padded(&body, gs_slice_trim(text));
    put_framed(p, gs_slice_str(gs_buf_cstr(&body)));
    if (has_field(&p->plan, "x-surplus"))
        (void)gs_buf_put_str(&p->out, "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nextra");
    p->digest = body_digest(&body);
    gs_buf_fini(&body);
    p->sent = p->is_websocket ? p->head_bytes : 0;
    p->stop_at = position_of(p, "x-stop-at");
    p->pause_at = position_of(p, "x-pause-at");
    p->step = SEND_NOTHING;
}

void
party_write(struct party *p, struct gs_slice bytes)
{
    loop_touch(p->loop);
    if (!p->stream->closing && bytes.len > 0)
        stream_write_slice(p->stream, bytes);
}

static void
write_until(struct party *p, size_t end)
{
    end = end < p->stop_at ? end : p->stop_at;
    if (end <= p->sent)
        return;
    party_write(p, gs_slice(p->out.ptr + p->sent, end - p->sent));
    p->sent = end;
}

static void
on_sends(struct gs_timer *t)
{
    struct party *p = GS_CONTAINER(t, struct party, sends);
    bool closes = has_field(&p->plan, "x-close") || p->stop_at < p->out.len;

    if (p->stream->closing)
        return;
    if (p->step == SEND_FIRST_PART && p->pause_at < p->stop_at) {
        write_until(p, p->pause_at);
        p->step = SEND_REST;
        gs_loop_arm(p->loop, t, message_number(&p->plan, "x-pause-ms"));
    } else if (p->step != SEND_CLOSE) {
        write_until(p, p->out.len);
        p->step = closes ? SEND_CLOSE : SEND_DONE;
        if (closes)
            gs_loop_arm(p->loop, t, 1);
        if (p->sent == p->out.len && p->role->on_sent)
            p->role->on_sent(p);
    } else if (p->stream->queue.bytes > 0) {
        gs_loop_arm(p->loop, t, FLUSH_MS);
    } else if (gs_slice_eq(message_field(&p->plan, "x-close"), GS_SLICE("reset"))) {
        stream_abort(p->stream);
    } else {
        stream_close(p->stream);
    }
}

void
party_send(struct party *p)
{
    loop_touch(p->loop);
    p->step = SEND_FIRST_PART;
    gs_loop_arm(p->loop, &p->sends, message_number(&p->plan, "x-wait-ms"));
    if (has_field(&p->plan, "x-leave-ms"))
        gs_loop_arm(p->loop, &p->leaves, message_number(&p->plan, "x-leave-ms"));
}

/* ---- receiving ---- */

void
party_expect(struct party *p, bool is_response, bool is_head)
{
    message_init(&p->in, is_response, is_head);
    gs_buf_fini(&p->body);
}

/* Once p->body has a whole frame of text, reduces it to that text, and ends the message. Any other
 * frame is a node's request to close the socket. */
static void
read_frame(struct party *p)
{
    const uint8_t *b = (const uint8_t *)p->body.ptr;
    size_t len = p->body.len >= 2 ? b[1] & 127 : 127, more = len < 126 ? 0 : len == 126 ? 2 : 8;
    size_t start = 2 + more + (p->server ? 4 : 0);

    if (p->body.len < start)
        return;
    for (size_t i = 0; i < more; i++)
        len = (i > 0 ? len << 8 : 0) | b[2 + i];
    if (b[0] != 0x81) {
        party_abort(p);
    } else if (p->body.len >= start + len) {
        gs_buf_consume(&p->body, start);
        p->body.len = len;
        p->in.state = MESSAGE_WHOLE;
    }
}

/* Takes one byte of a head or of the framing, or a piece of the body. Returns how many bytes. */
static size_t
take(struct party *p, struct gs_slice bytes)
{
    struct message *m = &p->in;
    bool is_head = m->state == MESSAGE_HEAD, was_websocket = p->is_websocket;
    unsigned interim = m->interim;
    size_t n = 1;

    if (m->state == MESSAGE_BODY || m->state == MESSAGE_UNTIL_CLOSE) {
        n = m->state == MESSAGE_BODY && m->left < bytes.len ? m->left : bytes.len;
        (void)gs_buf_put(&p->body, bytes.ptr, n);
    }
    (void)message_feed(m, gs_slice_head(bytes, n));
    if (m->state == MESSAGE_WRONG)
        return n;
    if (is_head && (m->state != MESSAGE_HEAD || m->interim > interim))
        p->role->on_head(p);
    if (p->is_websocket && !was_websocket)
        m->state = MESSAGE_UNTIL_CLOSE;
    else if (p->is_websocket)
        read_frame(p);
    if (m->state == MESSAGE_WHOLE && p->request && p->body.len > LARGE_BYTES)
        request_observe(p->request, GS_SLICE("[a large body]"));
    if (m->state == MESSAGE_WHOLE && !p->stream->closing)
        p->role->on_message(p);
    return n;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct party *p = sink;

    while (bytes.len > 0 && !p->stream->closing && p->in.state < MESSAGE_WHOLE) {
        const struct request *r = p->server || p->is_connecting ? NULL : p->request;

        bytes = gs_slice_from(bytes, take(p, bytes));
        if (r && r->is_over && bytes.len > 0 && !p->is_websocket)
            run_fail(ORACLE_BODY, "call %llu: a client got bytes after a message's end", r->id);
    }
    /* A server that is about to close may still get the next request. */
    if (p->stream->closing || p->is_websocket || (p->server && p->step == SEND_CLOSE) ||
        (bytes.len == 0 && p->in.state != MESSAGE_WRONG))
        return;
    run_fail(ORACLE_BODY, "call %llu: a %s got %s", p->request ? p->request->id : 0,
             p->server ? "server" : "client",
             p->in.state == MESSAGE_WRONG ? "a malformed message" : "bytes after a message's end");
    party_abort(p);
}

static size_t
on_room(void *sink)
{
    return ((struct party *)sink)->is_deaf ? 0 : LOOP_SCRATCH_BYTES;
}

void
party_stop_reading(struct party *p, uint64_t ms)
{
    p->is_deaf = ms > 0;
    if (ms > 0)
        gs_loop_arm(p->loop, &p->listens, ms);
}

static void
on_listens(struct gs_timer *t)
{
    struct party *p = GS_CONTAINER(t, struct party, listens);

    p->is_deaf = false;
    if (!p->stream->closing)
        stream_resume(p->stream);
}

/* ---- the beginning and the end ---- */

void
party_abort(struct party *p)
{
    loop_touch(p->loop);
    stream_abort(p->stream);
}

static void
on_leaves(struct gs_timer *t)
{
    party_abort(GS_CONTAINER(t, struct party, leaves));
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct party *p = sink;

    if (how == STREAM_FIN)
        return;
    if (how == STREAM_EOF && p->in.state == MESSAGE_UNTIL_CLOSE && !p->is_websocket) {
        message_ended(&p->in);
        p->role->on_message(p);
    }
    stream_close(p->stream);
}

static void
do_free(struct gs_defer *d)
{
    struct party *p = GS_CONTAINER(d, struct party, deferred_free);

    gs_buf_fini(&p->body);
    gs_buf_fini(&p->out);
    gs_free(p);
}

static void
on_closed(void *sink)
{
    struct party *p = sink;

    p->role->on_closed(p);
    gs_list_remove(&p->link);
    gs_loop_disarm(p->loop, &p->sends);
    gs_loop_disarm(p->loop, &p->listens);
    gs_loop_disarm(p->loop, &p->leaves);
    gs_loop_free_later(p->loop, &p->deferred_free, do_free);
}

const struct stream_sink_ops party_ops = { .room = on_room,
                                           .data = on_data,
                                           .ended = on_ended,
                                           .drained = stream_sink_ignore,
                                           .connected = stream_sink_ignore,
                                           .closed = on_closed };

struct party *
party_new(const struct role *role, struct gs_loop *loop)
{
    struct party *p = gs_zalloc(sizeof(*p));

    p->role = role;
    p->loop = loop;
    p->body = p->out = BUFFER;
    gs_list_init(&p->link);
    gs_timer_init(&p->sends, on_sends);
    gs_timer_init(&p->listens, on_listens);
    gs_timer_init(&p->leaves, on_leaves);
    return p;
}
