/* wire.c - byte-exact dialogues: what the client sends, what the instance receives, and the same
 * for the response. The files in wire/ have one paragraph for each: a name, then these lines:
 *
 *     > BYTES    the client sends           >> BYTES   the instance gets
 *     < BYTES    the client gets            << BYTES   the instance sends
 *
 * BYTES are written as in C: \r \n \t \\ \xHH; {TEXT*N} is TEXT, N times. Instead of BYTES:
 *
 *     end, reset         this side half-closes or resets the connection, or receives that from the
 *                        other side (an instance receives `end` in both cases)
 *     > close            the client closes the connection without a reset
 *     >> any             any complete request
 *     >> cut             an incomplete request
 *     < 400|501 ERROR    a response of the proxy itself, with one of these status codes
 *     < 502|cut          that, or a response that is detectably incomplete
 *     < 502|whole        that, or a complete response without further bytes
 *
 * Unexpected bytes are errors. The sizes of chunks and x-request-id are not compared. Each dialogue
 * runs in one piece, byte by byte, and split at each position, because the result must not depend
 * on how the bytes arrive. */
#include "tests/sim/path/wire.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/stream.h>

#include "tests/sim/path/listener_sim.h"
#include "tests/sim/path/message.h"
#include "tests/sim/path/scenarios.h"

#define WIRE_BYTES_MAX (1u << 20)
#define QUIET_NS (20 * MS)

struct side {
    struct stream *stream;       /* NULL: none, or closed */
    struct gs_buf got, expected; /* since the last response of the proxy itself */
    bool ended, reset;           /* happened, but not expected by a line yet */
};

struct wire {
    struct mesh *mesh;
    struct gs_listener *listener;
    struct side client, instance;
    size_t sent, cut; /* bytes sent by both sides; position of the split, or CUT_ALL */
    struct gs_buf *why;
};

#define CUT_NONE SIZE_MAX
#define CUT_ALL (SIZE_MAX - 1)

/* ---- the two ends ---- */

static size_t
on_room(void *sink)
{
    (void)sink;
    return LOOP_SCRATCH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    GS_ASSERT(gs_buf_put_slice(&((struct side *)sink)->got, bytes) == GS_E_OK);
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct side *s = sink;

    if (how == STREAM_EOF) {
        s->ended = true;
        return;
    }
    s->reset = true;
    stream_close(s->stream);
    s->stream = NULL;
}

static void
on_drained(void *sink)
{
    (void)sink;
}

static void
on_closed(void *sink)
{
    (void)sink;
}

static const struct stream_sink_ops side_ops = { on_room,    on_data, on_ended,
                                                 on_drained, NULL,    on_closed };

static void
hang_up(struct side *s)
{
    if (s->stream)
        stream_close(s->stream);
    s->stream = NULL;
}

/* The proxy has one connection at a time to the only instance. */
static void
on_accepted(void *arg, int fd)
{
    struct wire *w = arg;

    hang_up(&w->instance);
    w->instance.stream = stream_tcp_accept(w->mesh->instances[0].loop, fd, &side_ops, &w->instance);
}

/* ---- bytes as text ---- */

static bool
unescape(struct gs_buf *out, struct gs_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        char c = text.ptr[i];

        if (c == '{') {
            const char *star = memchr(text.ptr + i, '*', text.len - i);
            const char *end = memchr(text.ptr + i, '}', text.len - i);
            unsigned long n = star && end ? strtoul(star + 1, NULL, 10) : 0;
            struct gs_slice unit;

            if (n == 0 || star > end)
                return false;
            unit = gs_slice(text.ptr + i + 1, (size_t)(star - text.ptr) - i - 1);
            while (n-- > 0) {
                if (!unescape(out, unit))
                    return false;
            }
            i = (size_t)(end - text.ptr);
            continue;
        }
        if (c == '\\' && ++i < text.len) {
            char hex[3] = { 0 };

            switch (text.ptr[i]) {
            case 'r':
                c = '\r';
                break;
            case 'n':
                c = '\n';
                break;
            case 't':
                c = '\t';
                break;
            case 'x':
                if (i + 2 >= text.len)
                    return false;
                memcpy(hex, text.ptr + i + 1, 2);
                c = (char)strtoul(hex, NULL, 16);
                i += 2;
                break;
            default:
                c = text.ptr[i];
            }
        }
        if (gs_buf_put(out, &c, 1) != GS_E_OK)
            return false;
    }
    return true;
}

/* ---- comparing ---- */

/* Decode a chunked body: its bytes, then a mark and the trailers. Returns the end of the body. */
static size_t
join_chunks(struct gs_buf *out, struct gs_slice text, size_t at)
{
    while (at < text.len) {
        const char *line_end = memchr(text.ptr + at, '\n', text.len - at);
        size_t size = strtoul(text.ptr + at, NULL, 16);

        if (!line_end)
            return text.len;
        at = (size_t)(line_end - text.ptr) + 1;
        if (size == 0) {
            (void)gs_buf_put_str(out, "<end>");
            return at;
        }
        size = size < text.len - at ? size : text.len - at;
        (void)gs_buf_put(out, text.ptr + at, size);
        at += size + 2 < text.len - at ? size + 2 : text.len - at;
    }
    return at;
}

static void
join_all_chunks(struct gs_buf *out, struct gs_buf *in)
{
    const char *text = gs_buf_cstr(in);
    struct gs_slice all = gs_buf_slice(in);
    size_t at = 0;

    gs_buf_init(out, 2 * WIRE_BYTES_MAX);
    while (at < all.len) {
        const char *chunked = strstr(text + at, "transfer-encoding: chunked\r\n");
        const char *body = chunked ? strstr(chunked, "\r\n\r\n") : NULL;
        size_t end = body ? (size_t)(body - text) + 4 : all.len;

        (void)gs_buf_put(out, text + at, end - at);
        at = body ? join_chunks(out, all, end) : end;
    }
}

/* Compare the beginning only: the next line may expect the rest. */
static bool
as_expected(struct side *s, bool whole)
{
    struct gs_buf got, expected;
    bool same;

    join_all_chunks(&got, &s->got);
    join_all_chunks(&expected, &s->expected);
    same = gs_slice_starts(gs_buf_slice(&got), gs_buf_slice(&expected)) &&
           (!whole || got.len == expected.len);
    gs_buf_fini(&got);
    gs_buf_fini(&expected);
    return same;
}

/* Remove x-request-id, which is random. */
static void
drop_request_ids(struct gs_buf *b)
{
    static const char name[] = "x-request-id: ";
    char *text = (char *)(uintptr_t)gs_buf_cstr(b);
    char *id;

    while ((id = strstr(text, name))) {
        char *end = strstr(id, "\r\n");
        size_t rest = end ? b->len - (size_t)(end + 2 - text) : 0;

        if (!end)
            return;
        memmove(id, end + 2, rest + 1);
        b->len = (size_t)(id - text) + rest;
    }
}

static void
clear(struct side *s)
{
    gs_buf_clear(&s->got);
    gs_buf_clear(&s->expected);
}

/* ---- one line of a conversation ---- */

static bool
fail(struct wire *w, struct gs_slice line, const char *what)
{
    (void)gs_buf_printf(w->why, "%.*s\n  %s", GS_SLICE_FMT(line), what);
    for (int i = 0; i < 2; i++) {
        const struct side *s = i ? &w->instance : &w->client;

        (void)gs_buf_printf(w->why, "\n  the %s got %zu bytes%s%s: %.*s", i ? "instance" : "client",
                            s->got.len, s->ended ? ", an end" : "", s->reset ? ", a reset" : "",
                            (int)(s->got.len < 600 ? s->got.len : 600),
                            s->got.ptr ? s->got.ptr : "");
    }
    return false;
}

/* Send in one write, or in pieces that arrive one after the other. */
static void
send_bytes(struct wire *w, struct side *s, struct gs_slice bytes)
{
    for (size_t i = 0; s == &w->client && i < bytes.len; i++)
        w->mesh->nodes[0].raw_requests +=
            gs_slice_starts(gs_slice_from(bytes, i), GS_SLICE(" HTTP/"));
    while (bytes.len > 0 && s->stream) {
        size_t n = bytes.len;

        if (w->cut == CUT_ALL)
            n = 1;
        else if (w->cut > w->sent && w->cut < w->sent + n)
            n = w->cut - w->sent;
        loop_touch(s->stream->loop);
        stream_write_slice(s->stream, gs_slice_head(bytes, n));
        w->sent += n;
        bytes = gs_slice_from(bytes, n);
        mesh_run(w->mesh, MS);
    }
}

static bool
act(struct wire *w, struct side *s, struct gs_slice line, struct gs_slice what)
{
    struct gs_buf bytes;
    bool good;

    if (!s->stream)
        return fail(w, line, "there is no connection");
    loop_touch(s->stream->loop);
    if (gs_slice_eq(what, GS_SLICE("end"))) {
        stream_shutdown(s->stream);
        return true;
    }
    if (gs_slice_eq(what, GS_SLICE("close"))) {
        hang_up(s);
        return true;
    }
    if (gs_slice_eq(what, GS_SLICE("reset"))) {
        stream_abort(s->stream);
        s->stream = NULL;
        return true;
    }
    gs_buf_init(&bytes, WIRE_BYTES_MAX);
    good = unescape(&bytes, what) || fail(w, line, "these bytes cannot be read");
    if (good)
        send_bytes(w, s, gs_buf_slice(&bytes));
    gs_buf_fini(&bytes);
    return good;
}

static bool
is_whole(const struct side *s, bool response, size_t *len)
{
    struct message *m = gs_zalloc(sizeof(*m));
    bool whole;

    message_init(m, response, false);
    *len = message_feed(m, gs_buf_slice(&s->got));
    if (s->ended)
        message_ended(m);
    whole = m->state == MESSAGE_WHOLE;
    gs_free(m);
    return whole;
}

static const char *
behind_interim_heads(const char *text)
{
    while (strncmp(text, "HTTP/1.1 1", 10) == 0 && strstr(text, "\r\n\r\n"))
        text = strstr(text, "\r\n\r\n") + 4;
    return text;
}

/* "400|501 ERROR", "502|cut", "502|whole" */
static bool
is_own_response(struct side *s, struct gs_slice what)
{
    struct gs_slice codes = GS_SLICE_NONE, code;
    const char *text = behind_interim_heads(gs_buf_cstr(&s->got));
    size_t len;
    bool whole = is_whole(s, true, &len) && len == s->got.len;

    (void)gs_slice_cut(&what, ' ', &codes);
    while (gs_slice_cut(&codes, '|', &code)) {
        if (gs_slice_eq(code, GS_SLICE("cut")) && !whole && (s->ended || s->reset))
            return true;
        if (gs_slice_eq(code, GS_SLICE("whole")) && whole)
            return true;
        if (whole && strlen(text) > 12 && gs_slice_eq(gs_slice(text + 9, 3), code) &&
            strstr(text, "\r\nproxy-status: gossamer; error=") &&
            (what.len == 0 || memmem(text, strlen(text), what.ptr, what.len)))
            return true;
    }
    return false;
}

static bool
expect_line(struct wire *w, struct side *s, struct gs_slice line, struct gs_slice what)
{
    size_t len;

    mesh_run(w->mesh, QUIET_NS);
    drop_request_ids(&s->got);
    if (gs_slice_eq(what, GS_SLICE("end")) || gs_slice_eq(what, GS_SLICE("reset"))) {
        bool end = what.ptr[0] == 'e';

        for (int i = 0; i < 100 && !s->ended && !s->reset; i++)
            mesh_run(w->mesh, QUIET_NS);
        if (!(end && s->ended) && !((!end || s == &w->instance) && s->reset))
            return fail(w, line, "did not happen");
        s->ended = s->reset = false;
        hang_up(s);
        return true;
    }
    if (gs_slice_eq(what, GS_SLICE("any")) || gs_slice_eq(what, GS_SLICE("cut"))) {
        if (is_whole(s, false, &len) != (what.ptr[0] == 'a'))
            return fail(w, line, "it is not");
        clear(s);
        s->ended = s->reset = false;
        return true;
    }
    if (s == &w->client && what.len > 0 && what.ptr[0] >= '0' && what.ptr[0] <= '9' &&
        memchr("| ", what.ptr[3], 2)) {
        if (s->expected.len <= s->got.len)
            gs_buf_consume(&s->got, s->expected.len);
        if (!is_own_response(s, what))
            return fail(w, line, "it is another one");
        clear(s);
        return true;
    }
    if (!unescape(&s->expected, what))
        return fail(w, line, "these bytes cannot be read");
    return as_expected(s, false) || fail(w, line, "got something else");
}

static bool
run_line(struct wire *w, struct gs_slice line)
{
    bool response = line.ptr[0] == '<';
    bool twice = line.len > 1 && line.ptr[1] == line.ptr[0];
    struct gs_slice what = gs_slice_from(line, twice ? 3 : 2); /* after "> " or ">> " */

    if (response == twice)
        return act(w, twice ? &w->instance : &w->client, line, what);
    return expect_line(w, twice ? &w->instance : &w->client, line, what);
}

/* ---- a conversation ---- */

static void
side_init(struct side *s)
{
    *s = (struct side){ NULL };
    gs_buf_init(&s->got, WIRE_BYTES_MAX);
    gs_buf_init(&s->expected, WIRE_BYTES_MAX);
}

static void
side_fini(struct side *s)
{
    hang_up(s);
    gs_buf_fini(&s->got);
    gs_buf_fini(&s->expected);
}

static bool
run_once(struct wire *w, struct gs_slice lines, size_t cut)
{
    struct gs_loop *loop = w->mesh->outside[0];
    struct gs_slice line;
    bool good = true;

    side_init(&w->client);
    side_init(&w->instance);
    w->sent = 0;
    w->cut = cut;
    loop_touch(loop);
    w->client.stream =
        stream_tcp_connect(loop, &w->mesh->nodes[0].outbounds[0], &side_ops, &w->client);
    mesh_run(w->mesh, MS);
    while (good && gs_slice_cut(&lines, '\n', &line) && line.len > 0)
        good = run_line(w, line);
    mesh_run(w->mesh, QUIET_NS);
    drop_request_ids(&w->instance.got);
    if (good && !(as_expected(&w->client, true) && as_expected(&w->instance, true)))
        good = fail(w, GS_SLICE("(end)"), "something came that nobody expects");
    loop_touch(loop);
    side_fini(&w->client);
    side_fini(&w->instance);
    mesh_run(w->mesh, QUIET_NS);
    return good;
}

static size_t
next_cut(size_t cut, size_t sent)
{
    return cut + 1 + sent / WIRE_CUTS_MAX;
}

bool
wire_run(struct gs_slice lines, enum place place, struct gs_buf *why)
{
    struct setup setup = { .place = place, .instances = 1, NO_EJECTION };
    struct wire w = { .mesh = mesh_new(&setup), .why = why };
    struct instance *i = &w.mesh->instances[0];
    struct gs_why refused;
    bool good;
    int fd;

    instance_listen(i, false);
    fd = gs_listen_tcp(&i->address, false, &refused);
    GS_ASSERT(fd >= 0);
    w.listener =
        gs_listener_new(i->loop, fd, &(struct gs_listener_events){ on_accepted, NULL, &w, 0 });
    good = run_once(&w, lines, CUT_NONE);
    for (size_t cut = 1, sent = w.sent; good && cut < sent; cut = next_cut(cut, sent)) {
        good = run_once(&w, lines, cut);
        if (!good)
            (void)gs_buf_printf(why, "\n  (cut behind byte %zu)", cut);
    }
    if (good && w.sent <= WIRE_SINGLE_MAX && !run_once(&w, lines, CUT_ALL)) {
        good = false;
        (void)gs_buf_printf(why, "\n  (byte by byte)");
    }
    loop_touch(i->loop);
    gs_listener_close(w.listener);
    mesh_end(w.mesh);
    if (good && w.mesh->failed) {
        good = false;
        (void)gs_buf_put_str(why, w.mesh->why);
    }
    mesh_free(w.mesh);
    return good;
}
