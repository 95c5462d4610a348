/* instance.c - simulated instances of the service. The request, or else the instance's default
 * (mood), determines what the instance does: its deed.
 *
 *     request ─▶ find its call ─▶ the call's deed for this arrival, or the instance's mood ─▶ do it
 *
 * Deeds are rows of `kinds`, at the end of this file. */
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/stream.h>

#include "tests/sim/path/flow.h"
#include "tests/sim/path/listener_sim.h"
#include "tests/sim/path/mesh.h"
#include "tests/sim/path/message.h"
#include "tests/sim/path/translator.h"

#define RESPONSE_BYTES 100
#define INSTANCE_PORT 9000

struct visit {           /* one connection */
    struct gs_list link; /* instance.conns */
    struct instance *at;
    struct stream *stream;
    struct gs_timer timer;
    struct gs_defer deferred_free;
    struct message request;
    struct call *call; /* NULL: between two requests */
    struct arrival *arrival;
    struct deed deed;
    uint64_t sent; /* bytes of a body that is sent in pieces */
    bool holds;
    bool switched; /* to another protocol: it sends back what it gets */
    bool served;   /* it has served a request before */
};

struct deed_kind {
    const char *name;
    void (*run)(struct visit *v);
    bool at_head;  /* when the head has arrived; otherwise when the whole request has */
    bool executes; /* the request may have had an effect */
    bool has_body; /* needs a body: a HEAD request gets "ok" instead */
};

/* ---- responses ---- */

static void
write_text(struct visit *v, const char *text)
{
    stream_write_slice(v->stream, gs_slice_str(text));
}

static void
write_head(struct visit *v, unsigned status, const char *framing)
{
    const char *more = v->at->mesh->response_headers;
    char head[512];

    v->arrival->status = status;
    (void)snprintf(head, sizeof(head),
                   "HTTP/1.1 %u S\r\nx-call: %llu\r\nx-arrival: %u\r\n%s%s\r\n\r\n", status,
                   (unsigned long long)v->call->id, (unsigned)(v->arrival - v->call->arrivals) + 1,
                   more ? more : "", framing);
    write_text(v, head);
}

static void
write_body(struct visit *v, size_t len)
{
    char body[1024];

    while (len > 0) {
        size_t n = len < sizeof(body) ? len : sizeof(body);

        body_fill(body, n, v->call->id * 8 + (uint64_t)(v->arrival - v->call->arrivals) + 1,
                  v->sent);
        stream_write_slice(v->stream, gs_slice(body, n));
        v->sent += n;
        len -= n;
    }
}

static void next_request(struct visit *v);

/* As much as the stream accepts now. */
static void
write_more(struct visit *v)
{
    while (v->sent < v->arrival->length && stream_room(v->stream) > 0) {
        uint64_t left = v->arrival->length - v->sent;

        write_body(v, left < 16384 ? (size_t)left : 16384);
        stream_flush(v->stream);
    }
    if (v->sent < v->arrival->length)
        return;
    v->arrival->answered = true;
    next_request(v);
}

static void
next_request(struct visit *v)
{
    v->served = true;
    v->call = NULL;
    v->arrival = NULL;
    v->holds = false;
    v->sent = 0;
    message_init(&v->request, false, false);
    stream_resume(v->stream);
}

static bool
is_head(const struct visit *v)
{
    return strcmp(v->call->method, "HEAD") == 0;
}

static void
answer_with(struct visit *v, unsigned status, const char *more)
{
    char framing[160];

    v->arrival->length = is_head(v) || status == 204 || status == 304 ? 0 : RESPONSE_BYTES;
    v->arrival->answered = true;
    if (status == 204)
        (void)snprintf(framing, sizeof(framing), "x-bare: 1%s", more);
    else
        (void)snprintf(framing, sizeof(framing), "content-length: %d%s", RESPONSE_BYTES, more);
    write_head(v, status, framing);
    write_body(v, v->arrival->length);
}

static void
do_answer(struct visit *v)
{
    answer_with(v, v->deed.number ? (unsigned)v->deed.number : 200, "");
    next_request(v);
}

/* ---- connections ---- */

static void
do_free(struct gs_defer *g)
{
    gs_free(GS_CONTAINER(g, struct visit, deferred_free));
}

static void
on_closed(void *sink)
{
    struct visit *v = sink;

    gs_loop_disarm(v->at->loop, &v->timer);
    gs_list_remove(&v->link);
    gs_loop_free_later(v->at->loop, &v->deferred_free, do_free);
}

static void
leave(struct visit *v)
{
    stream_close(v->stream);
}

static size_t
on_room(void *sink)
{
    struct visit *v = sink;

    if (v->switched)
        return stream_room(v->stream);
    return v->request.state == MESSAGE_WHOLE ? 0 : LOOP_SCRATCH_BYTES;
}

/* ---- deeds ---- */

static void
do_reset(struct visit *v)
{
    stream_abort(v->stream);
}

static void
do_switch(struct visit *v)
{
    write_text(v, "HTTP/1.1 101 S\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\n");
    v->switched = v->arrival->answered = true;
}

static void
do_half_close(struct visit *v)
{
    stream_shutdown(v->stream);
}

static void
do_hang(struct visit *v)
{
    (void)v;
}

static void
do_hold(struct visit *v)
{
    v->holds = true;
    v->at->held++;
}

static void
do_head_cut(struct visit *v)
{
    write_text(v, "HTTP/1.1 200 OK\r\ncontent-le");
    stream_flush(v->stream);
    leave(v);
}

static void
do_head_hang(struct visit *v)
{
    write_text(v, "HTTP/1.1 200 OK\r\ncontent-le");
}

static void
do_junk(struct visit *v)
{
    write_text(v, "220 mail.example.org ESMTP\r\n\r\n");
}

static void
do_interim(struct visit *v)
{
    write_text(v, "HTTP/1.1 103 Early Hints\r\n\r\n");
    stream_flush(v->stream);
    leave(v);
}

static void
begin_cut(struct visit *v, const char *framing)
{
    v->arrival->length = RESPONSE_BYTES;
    write_head(v, 200, framing);
    write_body(v, RESPONSE_BYTES / 2);
    stream_flush(v->stream);
}

static void
do_body_cut(struct visit *v)
{
    begin_cut(v, "content-length: 100");
    leave(v);
}

static void
do_body_reset(struct visit *v)
{
    begin_cut(v, "x-until: reset");
    do_reset(v);
}

static void
do_bytes(struct visit *v)
{
    char framing[64];

    v->arrival->length = v->deed.number;
    (void)snprintf(framing, sizeof(framing), "content-length: %llu",
                   (unsigned long long)v->deed.number);
    write_head(v, 200, framing);
    write_more(v);
}

/* Pretends to be a node that has not processed the request. */
static void
do_lie(struct visit *v)
{
    static const char *const fields[] = {
        "Gossamer-Outcome: not-processed\r\ncontent-length: 0",
        "connection: gossamer-outcome\r\ngossamer-outcome: not-processed\r\ncontent-length: 0",
        "gossamer-outcome: processed\r\nGOSSAMER-OUTCOME: not-processed\r\ncontent-length: 0",
        "transfer-encoding: chunked",
        "content-length: 0",
        "gossamer-outcome:not-processed\r\ncontent-length: 0",
        "proxy-status: gossamer; error=connection_refused; details=\"UF\"\r\ncontent-length: 0",
    };

    if (v->deed.number == 5)
        write_text(v, "HTTP/1.1 103 E\r\ngossamer-outcome: not-processed\r\n\r\n");
    write_head(v, v->deed.number == 6 ? 421 : 503, fields[v->deed.number - 1]);
    if (v->deed.number == 4)
        write_text(v, "0\r\ngossamer-outcome: not-processed\r\n\r\n");
    v->arrival->answered = true;
    next_request(v);
}

static void
do_until_close(struct visit *v)
{
    v->arrival->length = RESPONSE_BYTES;
    v->arrival->answered = true;
    write_head(v, 200, "x-until: close");
    write_body(v, RESPONSE_BYTES);
    stream_flush(v->stream);
    leave(v);
}

static void
do_chunked_cut(struct visit *v)
{
    v->arrival->length = RESPONSE_BYTES;
    write_head(v, 200, "transfer-encoding: chunked");
    write_text(v, "32\r\n");
    write_body(v, RESPONSE_BYTES / 2);
    write_text(v, "\r\n");
    stream_flush(v->stream);
    leave(v);
}

static void
do_chunked(struct visit *v)
{
    v->arrival->length = is_head(v) ? 0 : RESPONSE_BYTES;
    v->arrival->answered = true;
    write_head(v, 200, "transfer-encoding: chunked");
    if (!is_head(v)) {
        write_text(v, "64\r\n");
        write_body(v, RESPONSE_BYTES);
        write_text(v, "\r\n0\r\n\r\n");
    }
    next_request(v);
}

/* As an overloaded provider of language models responds to a streaming request. */
static void
do_error_event(struct visit *v)
{
    v->arrival->length = strlen("event: error\ndata: {}\n\n");
    v->arrival->answered = v->arrival->is_text = true;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    write_text(v, "17\r\nevent: error\ndata: {}\n\n\r\n0\r\n\r\n");
    next_request(v);
}

/* Announces keep-alive, but closes after the response: the next request may be in transit. */
static void
do_goodbye(struct visit *v)
{
    answer_with(v, 200, "");
    stream_flush(v->stream);
    leave(v);
}

static void
do_last(struct visit *v)
{
    answer_with(v, 200, "\r\nconnection: close");
    stream_flush(v->stream);
    leave(v);
}

static void
answer_retry_after(struct visit *v, unsigned status)
{
    char field[64];

    (void)snprintf(field, sizeof(field), "\r\nretry-after: %llu",
                   (unsigned long long)v->deed.number);
    answer_with(v, status, field);
    next_request(v);
}

static void
do_limited(struct visit *v)
{
    answer_retry_after(v, 429);
}

static void
do_busy(struct visit *v)
{
    answer_retry_after(v, 503);
}

static void
do_grpc_head(struct visit *v)
{
    char fields[64];

    (void)snprintf(fields, sizeof(fields), "grpc-status: %u\r\ncontent-length: 0",
                   (unsigned)v->deed.number);
    write_head(v, 200, fields);
    v->arrival->answered = true;
    next_request(v);
}

static void
do_grpc_trailer(struct visit *v)
{
    char field[64] = "\r\nx-grpc-status: none";

    if (v->deed.number > 0)
        (void)snprintf(field, sizeof(field), "\r\nx-grpc-status: %u", (unsigned)v->deed.number);
    answer_with(v, 200, field);
    next_request(v);
}

static void
do_chatty(struct visit *v)
{
    answer_with(v, 200, "");
    write_text(v, "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nlie");
    next_request(v);
}

static void
later(struct visit *v, uint64_t ms)
{
    gs_loop_arm(v->at->loop, &v->timer, ms);
}

static void
do_late(struct visit *v)
{
    later(v, v->deed.number);
}

static void
do_dribble(struct visit *v)
{
    v->arrival->length = RESPONSE_BYTES;
    write_head(v, 200, "content-length: 100");
    later(v, v->deed.number);
}

/* Like a server with a limit for the whole upload: after 2 s it responds with the status of the
 * deed. With 200 it cuts the response, and without a status it only closes. */
static void
do_impatient(struct visit *v)
{
    later(v, 2000);
}

static void
give_up(struct visit *v)
{
    if (v->deed.number == 200)
        begin_cut(v, "content-length: 100");
    else if (v->deed.number > 0)
        answer_with(v, (unsigned)v->deed.number, "\r\nconnection: close");
    stream_flush(v->stream);
    leave(v);
}

static const struct deed_kind kinds[] = {
    { "ok", do_answer, false, true },
    { "close", leave, false, true },
    { "reset", do_reset, false, true },
    { "half_close", do_half_close, false, true },
    { "switch", do_switch, false, true },
    { "early_reset", do_reset, true, false },
    { "impatient", do_impatient, true, true },
    { "hang", do_hang, false, true },
    { "hold", do_hold, false, true },
    { "late", do_late, false, true },                  /* responds after so many ms */
    { "dribble", do_dribble, false, true, true },      /* one byte every so many ms */
    { "early_dribble", do_dribble, true, true, true }, /* while the request still arrives */
    { "head_cut", do_head_cut, false, true },          /* half a head, then FIN */
    { "head_hang", do_head_hang, false, true },
    { "junk", do_junk, false, true },
    { "interim", do_interim, false, true }, /* 103, then FIN */
    { "body_cut", do_body_cut, false, true, true },
    { "body_reset", do_body_reset, false, true, true },
    { "chunked", do_chunked, false, true },
    { "error_event", do_error_event, false, true },
    { "lie", do_lie, false, true },
    { "bytes", do_bytes, false, true, true }, /* so many bytes, as fast as possible */
    { "chunked_cut", do_chunked_cut, false, true, true },
    { "until_close", do_until_close, false, true, true },
    { "limited", do_limited, false, true },           /* 429, retry after so many seconds */
    { "busy", do_busy, false, true },                 /* the same with 503 */
    { "grpc_head", do_grpc_head, false, true },       /* only that grpc-status */
    { "grpc_trailer", do_grpc_trailer, false, true }, /* it follows a body; 0: none does */
    { "goodbye", do_goodbye, false, true },
    { "last", do_last, false, true },     /* connection: close */
    { "chatty", do_chatty, false, true }, /* sends bytes after the response */
};

struct deed
deed_parse(const char *text)
{
    struct gs_slice rest = gs_slice_str(text);
    struct gs_slice name;
    struct deed d = { .kind = &kinds[0] };

    if (!text)
        return (struct deed){ NULL, 0 };
    if (gs_slice_to_u64(rest, &d.number))
        return d;
    (void)gs_slice_cut(&rest, ':', &name);
    if (rest.len > 0)
        GS_ASSERT(gs_slice_to_u64(rest, &d.number));
    for (size_t i = 0; i < GS_COUNT(kinds); i++) {
        d.kind = &kinds[i];
        if (gs_slice_eq(name, gs_slice_str(kinds[i].name)))
            return d;
    }
    gs_panic(__FILE__, __LINE__, text);
}

static void
on_timer(struct gs_timer *t)
{
    struct visit *v = GS_CONTAINER(t, struct visit, timer);

    if (v->stream->closing || !v->call)
        return;
    if (v->switched) {
        if (v->stream->queue.bytes == 0)
            leave(v);
        else
            later(v, 1);
        return;
    }
    if (v->deed.kind->run == do_impatient) {
        give_up(v);
        return;
    }
    if (v->deed.kind->run == do_late) {
        answer_with(v, 200, "");
        next_request(v);
        return;
    }
    write_body(v, 1);
    v->arrival->answered = v->sent == v->arrival->length;
    if (v->arrival->answered)
        next_request(v);
    else
        later(v, v->deed.number);
}

/* ---- requests ---- */

static void
arrive(struct visit *v)
{
    struct instance *i = v->at;
    struct call *c = call_find(i->mesh, message_number(&v->request, "x-call"));
    bool copy = message_field(&v->request, "x-gossamer-mirror").len > 0;

    if (!c || (copy ? c->copied : c->arrived) == ARRIVALS_MAX) {
        mesh_fail(i->mesh, PATH_CROSSED, "%s got a request that nobody sent, or often", i->name);
        return;
    }
    v->call = c;
    v->arrival = copy ? &c->copies[c->copied++] : &c->arrivals[c->arrived++];
    *v->arrival = (struct arrival){ .at = i, .at_ns = machines.now_ns };
    v->deed = c->arrived == 1 ? c->first : c->then;
    if (!v->deed.kind || copy)
        v->deed = i->mood;
    if (v->deed.kind->has_body && is_head(v))
        v->deed = deed_parse("ok");
    i->mesh->last_request = v->request;
    i->asked++;
    i->asked_ns = machines.now_ns;
    machine_trace(i->machine, NULL, v->deed.kind->name, c->id, c->arrived);
    if (v->deed.kind->at_head)
        v->deed.kind->run(v);
    else if (message_field(&v->request, "expect").len > 0)
        write_text(v, "HTTP/1.1 100 Continue\r\n\r\n");
}

static void
request_came(struct visit *v)
{
    struct call *c = v->call;

    if (v->request.length != c->body || v->request.spoilt ||
        v->request.trailer != (c->chunked ? c->id : 0))
        mesh_fail(v->at->mesh, PATH_TRUNCATED, "%s got another body than %llu bytes of %llu",
                  v->at->name, (unsigned long long)c->body, (unsigned long long)c->id);
    v->arrival->complete = true;
    v->arrival->executed = v->deed.kind->executes;
    v->deed.kind->run(v);
}

/* True: the request was a health check. */
static bool
serve_check(struct visit *v)
{
    if (!gs_slice_eq(message_word(&v->request, 1), GS_SLICE("/healthz")))
        return false;
    write_text(v, v->at->unready ? "HTTP/1.1 503 S\r\n" : "HTTP/1.1 200 S\r\n");
    write_text(v, "content-length: 0\r\n\r\n");
    next_request(v);
    return true;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct visit *v = sink;

    if (v->at->mesh->setup.protocol == WORKLOAD_AUTO && !v->served && v->request.head_len == 0 &&
        flow_is_opening(bytes)) {
        on_closed(v);
        flow_serve(v->at, v->stream, bytes);
        return;
    }
    if (v->switched) {
        stream_write_slice(v->stream, bytes);
        return;
    }
    while (bytes.len > 0 && !v->stream->closing) {
        bool headed = v->request.state != MESSAGE_HEAD;

        bytes = gs_slice_from(bytes, message_feed(&v->request, bytes));
        if (v->request.state == MESSAGE_WRONG) {
            mesh_fail(v->at->mesh, PATH_CROSSED, "%s was sent what is no request", v->at->name);
            leave(v);
            return;
        }
        if (!headed && v->request.state != MESSAGE_HEAD && !serve_check(v))
            arrive(v);
        if (v->request.state != MESSAGE_WHOLE || v->stream->closing || !v->call)
            return;
        request_came(v);
        if (v->call && bytes.len > 0) {
            mesh_fail(v->at->mesh, PATH_CROSSED, "%s was sent a request too early", v->at->name);
            return;
        }
    }
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct visit *v = sink;

    if (v->switched && how == STREAM_FIN)
        return;
    if (v->switched && how == STREAM_EOF) {
        stream_shutdown(v->stream);
        later(v, 1); /* closes when all was sent */
    } else if (!v->stream->closing)
        leave(v);
}

static void
on_drained(void *sink)
{
    struct visit *v = sink;

    if (v->switched)
        stream_resume(v->stream);
    else if (v->call && v->arrival->status > 0)
        write_more(v);
}

static const struct stream_sink_ops visit_ops = { on_room,    on_data, on_ended,
                                                  on_drained, NULL,    on_closed };

static void
serve(struct instance *i, struct stream *s)
{
    struct visit *v = gs_zalloc(sizeof(*v));

    v->at = i;
    v->stream = s;
    gs_list_init(&v->link);
    gs_timer_init(&v->timer, on_timer);
    message_init(&v->request, false, false);
    gs_list_push_back(&i->conns, &v->link);
    stream_attach(s, &visit_ops, v);
}

static void
on_accepted(void *arg, int fd)
{
    struct instance *i = arg;
    const struct setup *s = &i->mesh->setup;

    i->accepted++;
    if (s->protocol == WORKLOAD_HTTP2 || s->protocol == WORKLOAD_GRPC)
        translator_serve(i, fd, serve);
    else if (s->protocol == WORKLOAD_TCP || s->greets)
        flow_serve(i, stream_tcp_accept(i->loop, fd, &visit_ops, NULL), GS_SLICE_NONE);
    else
        serve(i, stream_tcp_accept(i->loop, fd, &visit_ops, NULL));
}

/* ---- for scenarios ---- */

void
instance_init(struct mesh *m, uint32_t index, struct machine *at)
{
    struct instance *i = &m->instances[index];

    i->mesh = m;
    i->index = index;
    i->name[0] = (char)('a' + index);
    i->machine = at;
    i->loop = m->outside[at->index];
    i->address = at->address;
    i->address.port = (uint16_t)(INSTANCE_PORT + index);
    i->version = index < m->instance_count / 2 ? 1 : 2;
    i->tier = TIER_HEALTHY;
    i->listed = true;
    i->mood = deed_parse("ok");
    gs_list_init(&i->conns);
    gs_list_init(&i->parties);
    instance_listen(i, true);
}

void
instance_listen(struct instance *i, bool listens)
{
    struct gs_why why = { "" };
    int fd;

    i->mesh->changed_ns = machines.now_ns;
    if (!listens) {
        gs_listener_close(i->listener);
        i->listener = NULL;
        flows_abort(i);
        translator_abort(i);
        GS_LIST_EACH_SAFE(n, &i->conns)
            stream_abort(GS_LIST_ENTRY(n, struct visit, link)->stream);
    } else if (!i->listener) {
        fd = gs_listen_tcp(&i->address, false, &why);
        GS_ASSERT(fd >= 0);
        i->listener =
            gs_listener_new(i->loop, fd, &(struct gs_listener_events){ on_accepted, NULL, i, 0 });
    }
}

void
instance_mood(struct instance *i, const char *deed)
{
    i->mood = deed_parse(deed);
}

void
instance_say(struct instance *i, const char *text)
{
    loop_touch(i->loop);
    GS_LIST_EACH(n, &i->conns) {
        struct visit *v = GS_LIST_ENTRY(n, struct visit, link);

        if (v->holds && !v->stream->closing)
            write_text(v, text);
    }
}

void
instance_release(struct instance *i)
{
    i->held = 0;
    loop_touch(i->loop);
    GS_LIST_EACH_SAFE(n, &i->conns) {
        struct visit *v = GS_LIST_ENTRY(n, struct visit, link);

        if (v->holds && !v->stream->closing) {
            answer_with(v, 200, "");
            next_request(v);
        }
    }
}

uint32_t
instance_conns(const struct instance *i)
{
    uint32_t count = 0;

    GS_LIST_EACH(n, &i->conns)
        count++;
    return count;
}

void
instance_close_idle(struct instance *i, struct gs_rng *r)
{
    uint32_t count = instance_conns(i);
    uint32_t skip = count > 0 ? gs_rng_below(r, count) : 0;

    GS_LIST_EACH_SAFE(n, &i->conns) {
        struct visit *v = GS_LIST_ENTRY(n, struct visit, link);

        if (skip > 0 || !v->served || v->call || v->stream->closing || v->request.head_len > 0) {
            skip -= skip > 0;
            continue;
        }
        i->discarded += stream_sim_unread(v->stream) > 0;
        leave(v);
        return;
    }
}
