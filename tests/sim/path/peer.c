/* peer.c - a minimal HTTP/2 server. It ignores request headers, and writes its response headers as
 * literals (RFC 7541 6.2.2). */
#include "tests/sim/path/peer.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>

#include "tests/sim/path/listener_sim.h"

#define PREFACE_BYTES 24
#define FRAME_HEAD 9
#define STREAMS_MAX 256
#define WINDOW (1u << 30)

enum { DATA, HEADERS, RST = 3, SETTINGS, PING = 6, GOAWAY, WINDOW_UPDATE };
enum { END_STREAM = 1, ACK = 1, END_HEADERS = 4 };

struct peer_stream {
    uint32_t id;
    uint32_t served;
    struct message request;
    bool answered;
};

struct peer_link { /* one connection */
    struct gs_list link;
    struct peer *peer;
    struct stream *stream;
    struct gs_buf in;
    bool greeted;
    struct peer_stream streams[STREAMS_MAX];
    uint32_t count;
};

struct peer {
    struct mesh *mesh;
    struct instance *instance; /* in whose place it responds */
    struct peer_script script;
    struct gs_loop *loop;
    struct gs_listener *listener;
    struct gs_list links;
    bool over; /* a request or its stream has failed as in the script */
};

/* ---- frames out ---- */

static void
send_frame(struct peer_link *l, int type, int flags, uint32_t id, const void *payload, size_t len)
{
    uint8_t head[FRAME_HEAD] = { (uint8_t)(len >> 16), (uint8_t)(len >> 8), (uint8_t)len,
                                 (uint8_t)type,        (uint8_t)flags,      (uint8_t)(id >> 24),
                                 (uint8_t)(id >> 16),  (uint8_t)(id >> 8),  (uint8_t)id };

    if (l->stream->closing)
        return;
    stream_write_slice(l->stream, gs_slice(head, sizeof(head)));
    stream_write_slice(l->stream, gs_slice(payload, len));
}

static void
send_words(struct peer_link *l, int type, uint32_t id, uint32_t a, uint32_t b, size_t len)
{
    uint8_t words[8] = { (uint8_t)(a >> 24), (uint8_t)(a >> 16), (uint8_t)(a >> 8), (uint8_t)a,
                         (uint8_t)(b >> 24), (uint8_t)(b >> 16), (uint8_t)(b >> 8), (uint8_t)b };

    send_frame(l, type, 0, id, words, len);
}

static void
send_status(struct peer_link *l, uint32_t id, struct gs_slice status, struct gs_slice outcome)
{
    static const char name[] = "gossamer-outcome";
    char block[128];
    size_t len = 0;

    block[len++] = 0x08; /* :status, not indexed */
    block[len++] = 3;
    memcpy(block + len, status.ptr, 3);
    len += 3;
    if (outcome.len > 0) {
        block[len++] = 0;
        block[len++] = sizeof(name) - 1;
        memcpy(block + len, name, sizeof(name) - 1);
        len += sizeof(name) - 1;
        block[len++] = (char)outcome.len;
        memcpy(block + len, outcome.ptr, outcome.len);
        len += outcome.len;
    }
    send_frame(l, HEADERS, END_HEADERS | (status.ptr[0] == '2' ? 0 : END_STREAM), id, block, len);
}

/* ---- the script ---- */

static void
say(struct peer_link *l, const struct peer_stream *s, struct gs_slice text)
{
    const struct call *c = call_find(l->peer->mesh, message_number(&s->request, "x-call"));
    struct gs_buf out;

    gs_buf_init(&out, 4096);
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] == '$')
            (void)gs_buf_printf(&out, "x-call: %llu\r\nx-arrival: %u\r\n",
                                (unsigned long long)c->id, c->arrived);
        else
            (void)gs_buf_put(&out, &text.ptr[i], 1);
    }
    send_frame(l, DATA, 0, s->id, out.ptr, out.len);
    gs_buf_fini(&out);
}

static void
act(struct peer_link *l, struct peer_stream *s, struct gs_slice word, struct gs_slice value)
{
    uint64_t number = 0;

    (void)gs_slice_to_u64(value, &number);
    if (gs_slice_eq(word, GS_SLICE("accept"))) {
        send_status(l, s->id, GS_SLICE("200"), GS_SLICE_NONE);
    } else if (gs_slice_eq(word, GS_SLICE("refuse"))) {
        struct gs_slice status;

        (void)gs_slice_cut(&value, '/', &status);
        send_status(l, s->id, status, value);
    } else if (gs_slice_eq(word, GS_SLICE("rst"))) {
        send_words(l, RST, s->id, (uint32_t)number, 0, 4);
    } else if (gs_slice_eq(word, GS_SLICE("goaway"))) {
        bool self = gs_slice_eq(value, GS_SLICE("self"));
        bool last = gs_slice_eq(value, GS_SLICE("last"));

        send_words(l, GOAWAY, 0, self ? s->id : last ? 0x7fffffff : (uint32_t)number, 0, 8);
    } else if (gs_slice_eq(word, GS_SLICE("end"))) {
        send_frame(l, DATA, END_STREAM, s->id, "", 0);
    } else {
        GS_ASSERT(gs_slice_eq(word, GS_SLICE("close")));
        stream_flush(l->stream);
        stream_close(l->stream);
    }
}

static void
play(struct peer_link *l, struct peer_stream *s, const char *script)
{
    struct gs_slice rest = gs_slice_str(script);
    struct gs_slice word, name;

    while (rest.len > 0) {
        if (gs_slice_starts(rest, GS_SLICE("say:"))) {
            (void)gs_slice_cut(&rest, '|', &word);
            say(l, s, gs_slice_from(word, 4));
            continue;
        }
        (void)gs_slice_cut(&rest, ' ', &word);
        (void)gs_slice_cut(&word, ':', &name);
        act(l, s, name, word);
    }
}

/* ---- requests ---- */

/* The status in the final response head. */
static uint64_t
status_of(const char *script)
{
    const char *at = strstr(script, "HTTP/1.1 ");

    while (at && at[9] == '1')
        at = strstr(at + 9, "HTTP/1.1 ");
    return at ? strtoull(at + 9, NULL, 10) : 0;
}

static void
note_arrival(struct peer *p, struct call *c, bool complete, const char *script)
{
    bool denies = strstr(script, "gossamer-outcome: not-processed") != NULL;

    GS_ASSERT(c->arrived < ARRIVALS_MAX);
    c->arrivals[c->arrived++] = (struct arrival){ .at = p->instance,
                                                  .at_ns = machines.now_ns,
                                                  .status = status_of(script),
                                                  .complete = complete,
                                                  .executed = complete && !denies,
                                                  .answered = true };
}

static void
on_request(struct peer_link *l, struct peer_stream *s)
{
    static const char good[] = "say:HTTP/1.1 200 OK\r\n$content-length: 0\r\n\r\n";
    struct peer *p = l->peer;
    struct call *c = call_find(p->mesh, message_number(&s->request, "x-call"));
    bool whole = s->request.state == MESSAGE_WHOLE;
    bool fails = !p->over && p->script.at_request && s->served >= p->script.after;

    GS_ASSERT(c);
    if (!fails && !whole)
        return;
    if (fails && !whole && (p->script.half == 0 || s->request.length < p->script.half))
        return;
    note_arrival(p, c, whole, fails ? p->script.at_request : good);
    s->served++;
    if (fails) {
        p->over = true;
        play(l, s, p->script.at_request);
        s->answered = true;
    } else {
        play(l, s, good);
    }
    message_init(&s->request, false, false);
}

static void
on_stream(struct peer_link *l, uint32_t id)
{
    struct peer_stream *s = &l->streams[l->count++];
    struct peer *p = l->peer;

    GS_ASSERT(l->count <= STREAMS_MAX);
    *s = (struct peer_stream){ .id = id };
    message_init(&s->request, false, false);
    if (p->over || !p->script.at_open) {
        play(l, s, "accept");
        return;
    }
    p->over = true;
    play(l, s, p->script.at_open);
}

static void
on_frame(struct peer_link *l, int type, int flags, uint32_t id, struct gs_slice payload)
{
    if (type == SETTINGS && !(flags & ACK))
        send_frame(l, SETTINGS, ACK, 0, "", 0);
    else if (type == PING && !(flags & ACK))
        send_frame(l, PING, ACK, 0, payload.ptr, payload.len);
    else if (type == HEADERS)
        on_stream(l, id);
    for (uint32_t i = 0; type == DATA && i < l->count; i++) {
        struct peer_stream *s = &l->streams[i];

        if (s->id != id || s->answered)
            continue;
        (void)message_feed(&s->request, payload);
        if (s->request.state != MESSAGE_HEAD)
            on_request(l, s);
    }
}

/* ---- connections ---- */

static size_t
on_room(void *sink)
{
    (void)sink;
    return LOOP_SCRATCH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct peer_link *l = sink;

    (void)gs_buf_put_slice(&l->in, bytes);
    if (!l->greeted && l->in.len >= PREFACE_BYTES) {
        static const uint8_t window[6] = { 0, 4, WINDOW >> 24 & 0xff, 0, 0, 0 };

        l->greeted = true;
        gs_buf_consume(&l->in, PREFACE_BYTES);
        send_frame(l, SETTINGS, 0, 0, window, sizeof(window));
        send_words(l, WINDOW_UPDATE, 0, WINDOW, 0, 4);
    }
    while (l->greeted && l->in.len >= FRAME_HEAD && !l->stream->closing) {
        const uint8_t *h = (const uint8_t *)l->in.ptr;
        size_t len = (size_t)h[0] << 16 | (size_t)h[1] << 8 | h[2];

        if (l->in.len < FRAME_HEAD + len)
            return;
        on_frame(l, h[3], h[4],
                 (uint32_t)h[5] << 24 | (uint32_t)h[6] << 16 | (uint32_t)h[7] << 8 | h[8],
                 gs_slice(h + FRAME_HEAD, len));
        gs_buf_consume(&l->in, FRAME_HEAD + len);
    }
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct peer_link *l = sink;

    (void)how;
    stream_close(l->stream);
}

static void
on_drained(void *sink)
{
    (void)sink;
}

static void
on_closed(void *sink)
{
    struct peer_link *l = sink;

    gs_list_remove(&l->link);
    gs_buf_fini(&l->in);
    gs_free(l);
}

static const struct stream_sink_ops link_ops = { on_room,    on_data, on_ended,
                                                 on_drained, NULL,    on_closed };

static void
on_accepted(void *arg, int fd)
{
    struct peer *p = arg;
    struct peer_link *l = gs_zalloc(sizeof(*l));

    l->peer = p;
    gs_buf_init(&l->in, 1u << 20);
    gs_list_push_back(&p->links, &l->link);
    l->stream = stream_tcp_accept(p->loop, fd, &link_ops, l);
}

/* ---- for scenarios ---- */

struct peer *
peer_new(struct mesh *m, struct instance *i, const struct peer_script *s)
{
    struct peer *p = gs_zalloc(sizeof(*p));
    struct node *n = &m->nodes[i->machine->index];
    struct gs_why why = { "" };
    struct gs_addr inbound;
    int fd;

    GS_ASSERT(n != &m->nodes[0]);
    if (n->proxy) {
        inbound = proxy_inbound_addr(n->proxy);
        node_stop(n);
    } else {
        inbound = i->machine->address;
        inbound.port = 4143;
    }
    *p = (struct peer){ .mesh = m, .instance = i, .script = *s, .loop = i->loop };
    gs_list_init(&p->links);
    fd = gs_listen_tcp(&inbound, false, &why);
    GS_ASSERT(fd >= 0);
    p->listener =
        gs_listener_new(p->loop, fd, &(struct gs_listener_events){ on_accepted, NULL, p, 0 });
    return p;
}

bool
peer_is_over(const struct peer *p)
{
    return p->over;
}

void
peer_free(struct peer *p)
{
    loop_touch(p->loop);
    gs_listener_close(p->listener);
    GS_LIST_EACH_SAFE(n, &p->links)
        stream_close(GS_LIST_ENTRY(n, struct peer_link, link)->stream);
    mesh_until(p->mesh, gs_list_empty(&p->links));
    gs_free(p);
}
