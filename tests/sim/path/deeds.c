/* deeds.c - what a simulated instance can do with a request. Each deed is a row of `kinds`. */
#include <stdio.h>

#include "tests/sim/path/visit.h"

#define RESPONSE_BYTES 100

/* ---- responses ---- */

void
visit_write(struct visit *v, const char *text)
{
    stream_write_slice(v->stream, gs_slice_str(text));
}

static void
write_head(struct visit *v, unsigned status, const char *framing)
{
    const char *more = v->at->mesh->response_headers;
    char head[2048];

    v->arrival->status = status;
    (void)snprintf(head, sizeof(head),
                   "HTTP/1.1 %u S\r\nx-call: %llu\r\nx-arrival: %u\r\n%s%s\r\n\r\n", status,
                   (unsigned long long)v->call->id, (unsigned)(v->arrival - v->call->arrivals) + 1,
                   more ? more : "", framing);
    visit_write(v, head);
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

/* As much as the stream accepts now. */
void
visit_write_more(struct visit *v)
{
    while (v->sent < v->arrival->length && stream_room(v->stream) > 0) {
        uint64_t left = v->arrival->length - v->sent;

        write_body(v, left < 16384 ? (size_t)left : 16384);
        stream_flush(v->stream);
    }
    if (v->sent < v->arrival->length)
        return;
    v->arrival->answered = true;
    visit_next(v);
}

void
visit_next(struct visit *v)
{
    v->served = true;
    v->call = NULL;
    v->arrival = NULL;
    v->holds = false;
    v->sent = 0;
    message_init(&v->request, false, false);
    stream_resume(v->stream);
}

bool
visit_is_head(const struct visit *v)
{
    return strcmp(v->call->method, "HEAD") == 0;
}

void
visit_respond(struct visit *v, unsigned status, const char *more)
{
    char framing[160];

    v->arrival->length = visit_is_head(v) || status == 204 || status == 304 ? 0 : RESPONSE_BYTES;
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
    visit_respond(v, v->deed.number ? (unsigned)v->deed.number : 200, "");
    visit_next(v);
}

void
visit_close(struct visit *v)
{
    stream_close(v->stream);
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
    visit_write(v, "HTTP/1.1 101 S\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\n");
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
    visit_write(v, "HTTP/1.1 200 OK\r\ncontent-le");
    stream_flush(v->stream);
    visit_close(v);
}

static void
do_head_hang(struct visit *v)
{
    visit_write(v, "HTTP/1.1 200 OK\r\ncontent-le");
}

static void
do_junk(struct visit *v)
{
    visit_write(v, "220 mail.example.org ESMTP\r\n\r\n");
}

static void
do_interim(struct visit *v)
{
    visit_write(v, "HTTP/1.1 103 Early Hints\r\n\r\n");
    stream_flush(v->stream);
    visit_close(v);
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
    visit_close(v);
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
    visit_write_more(v);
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
        visit_write(v, "HTTP/1.1 103 E\r\ngossamer-outcome: not-processed\r\n\r\n");
    write_head(v, v->deed.number == 6 ? 421 : 503, fields[v->deed.number - 1]);
    if (v->deed.number == 4)
        visit_write(v, "0\r\ngossamer-outcome: not-processed\r\n\r\n");
    v->arrival->answered = true;
    visit_next(v);
}

static void
do_until_close(struct visit *v)
{
    v->arrival->length = RESPONSE_BYTES;
    v->arrival->answered = true;
    write_head(v, 200, "x-until: close");
    write_body(v, RESPONSE_BYTES);
    stream_flush(v->stream);
    visit_close(v);
}

static void
do_chunked_cut(struct visit *v)
{
    v->arrival->length = RESPONSE_BYTES;
    write_head(v, 200, "transfer-encoding: chunked");
    visit_write(v, "32\r\n");
    write_body(v, RESPONSE_BYTES / 2);
    visit_write(v, "\r\n");
    stream_flush(v->stream);
    visit_close(v);
}

static void
do_chunked(struct visit *v)
{
    v->arrival->length = visit_is_head(v) ? 0 : RESPONSE_BYTES;
    v->arrival->answered = true;
    write_head(v, 200, "transfer-encoding: chunked");
    if (!visit_is_head(v)) {
        visit_write(v, "64\r\n");
        write_body(v, RESPONSE_BYTES);
        visit_write(v, "\r\n0\r\n\r\n");
    }
    visit_next(v);
}

/* As an overloaded provider of language models responds to a streaming request. */
static void
do_error_event(struct visit *v)
{
#define OVERLOADED "event: error\ndata: {\"type\":\"overloaded_error\"}\n\n"
    v->arrival->length = strlen(OVERLOADED);
    v->arrival->answered = v->arrival->is_text = true;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    visit_write(v, "30\r\n" OVERLOADED "\r\n0\r\n\r\n");
    visit_next(v);
}

void
visit_write_text(struct visit *v, unsigned status, const char *fields, const char *body)
{
    char framing[128];

    v->arrival->length = strlen(body);
    v->arrival->answered = v->arrival->is_text = true;
    (void)snprintf(framing, sizeof(framing), "%scontent-length: %zu", fields, strlen(body));
    write_head(v, status, framing);
    visit_write(v, body);
    visit_next(v);
}

static void
write_error(struct visit *v, const char *code)
{
    char body[128];

    (void)snprintf(body, sizeof(body), "{\"error\":{\"code\":\"%s\"}}", code);
    visit_write_text(v, (unsigned)v->deed.number, "", body);
}

static void
do_tool_result(struct visit *v)
{
    visit_write_text(v, 200, "", "{\"result\":{\"content\":[{\"isError\":true}]}}");
}

static void
do_no_result(struct visit *v)
{
    visit_write_text(v, 200, "", "{\"result\":{}}");
}

static void
do_tool_error(struct visit *v)
{
    visit_write_text(
        v, 200, "content-type: text/event-stream\r\n",
        "data: {\"method\":\"ping\"}\n\n"
        "data: {\"jsonrpc\":\"2.0\",\"result\":{\"content\":[],\"isError\":true}}\n\n");
}

static void
do_rpc_error(struct visit *v)
{
    visit_write_text(v, 200, "", "{\"jsonrpc\":\"2.0\",\"error\":{\"code\":-32602}}");
}

static void
do_no_credit(struct visit *v)
{
    write_error(v, "insufficient_quota");
}

static void
do_no_model(struct visit *v)
{
    write_error(v, "model_not_found");
}

static void
do_not_stored(struct visit *v)
{
    v->arrival->executed = false;
    write_error(v, "previous_response_not_found");
}

static void
do_open_events(struct visit *v)
{
    v->arrival->is_text = true;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    do_hold(v);
}

static void
do_open_json(struct visit *v)
{
    v->arrival->is_text = true;
    write_head(v, 200, "content-type: application/json\r\ntransfer-encoding: chunked");
    do_hold(v);
}

static void
do_no_token(struct visit *v)
{
    v->arrival->is_text = true;
    write_head(v, (unsigned)v->deed.number,
               "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    visit_write(v, "18\r\n:\n\ndata: {\"model\":\"m\"}\n\n\r\n");
}

static void
do_one_token(struct visit *v)
{
    do_no_token(v);
    visit_write(v, "14\r\ndata: {\"text\":\"a\"}\n\n\r\n");
}

static void
write_piece(struct visit *v, const char *piece)
{
    char chunk[128];

    v->arrival->length += strlen(piece);
    (void)snprintf(chunk, sizeof(chunk), "%zx\r\n%s\r\n", strlen(piece), piece);
    visit_write(v, chunk);
}

static void
end_pieces(struct visit *v)
{
    v->arrival->answered = true;
    visit_write(v, "0\r\n\r\n");
    visit_next(v);
}

static void
write_model_event(struct visit *v)
{
    v->arrival->length = 0;
    if (v->deed.number <= 1)
        write_piece(v, "data: {\"text\":\"a\"}\n\n");
    if (v->deed.number == 0) {
        write_piece(v, "data: {\"error\":{\"code\":\"model_not_found\"}}\n\n");
    } else {
        write_piece(v, "data: {\"error\":{\"code\":\"model_");
        write_piece(v, "not_found\"}}\n\n");
    }
    end_pieces(v);
}

/* An error about one model in a stream, after so many ms. With 0 or 1, a token precedes it. Except
 * with 0, it has two chunks. */
static void
do_model_event(struct visit *v)
{
    v->arrival->is_text = true;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    visit_later(v, v->deed.number);
}

/* A token at once, and the end of the stream after so many ms. */
static void
do_generate(struct visit *v)
{
    v->arrival->is_text = true;
    v->arrival->length = 0;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    write_piece(v, "data: {\"text\":\"a\"}\n\n");
    visit_later(v, v->deed.number);
}

/* The same error as a document in three chunks. So many bytes of a message precede its code. */
static void
do_model_pieces(struct visit *v)
{
    v->arrival->is_text = true;
    v->arrival->length = 0;
    write_head(v, 200, "transfer-encoding: chunked");
    write_piece(v, "{\"err");
    write_piece(v, "or\":{\"message\":\"");
    for (uint64_t sent = 0; sent < v->deed.number; sent += 50)
        write_piece(v, "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx");
    write_piece(v, "\",\"code\":\"model_not_found\"}}");
    end_pieces(v);
}

/* A token, and then an error of the server in two chunks. */
static void
do_split_error(struct visit *v)
{
    v->arrival->is_text = true;
    v->arrival->length = 0;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    write_piece(v, "data: {\"text\":\"a\"}\n\n");
    write_piece(v, "data: {\"error\":{\"type\":\"server_");
    write_piece(v, "error\"}}\n\n");
    end_pieces(v);
}

/* Three chunks. The first one has as many bytes as the deed says. */
static void
write_cut(struct visit *v, const char *fields, const char *text)
{
    size_t ends[] = { v->deed.number, strlen(text) - 8, strlen(text) }, at = 0;

    v->arrival->is_text = true;
    v->arrival->length = 0;
    write_head(v, 200, fields);
    for (size_t i = 0; i < GS_COUNT(ends); at = ends[i++]) {
        char piece[100];

        (void)snprintf(piece, sizeof(piece), "%.*s", (int)(ends[i] - at), text + at);
        write_piece(v, piece);
    }
    end_pieces(v);
}

static void
do_cut_stream(struct visit *v)
{
    write_cut(v, "content-type: text/event-stream\r\ntransfer-encoding: chunked",
              "data: {\"text\":\"a\"}\n\n"
              "data: {\"id\":\"a\",\"error\":{\"code\":\"model_not_found\"}}\n\n");
}

static void
do_cut_document(struct visit *v)
{
    write_cut(v, "transfer-encoding: chunked",
              "{\"id\":\"a\",\"object\":\"b\",\"error\":{\"code\":\"model_not_found\"}}");
}

/* A token, and then an error about one model. So many bytes of a message follow its code.
 * The last chunk has a second error. */
static void
do_long_event(struct visit *v)
{
    v->arrival->is_text = true;
    v->arrival->length = 0;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    write_piece(v, "data: {\"text\":\"a\"}\n\n");
    write_piece(v, "data: {\"error\":{\"code\":\"model_not_found\",\"message\":\"");
    for (uint64_t sent = 0; sent < v->deed.number; sent += 50)
        write_piece(v, "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx");
    write_piece(v, "\"}}\n\ndata: {\"error\":{\"type\":\"server_error\"}}\n\n");
    end_pieces(v);
}

/* An error of the server as the first event. The blank line after it has its own chunk. */
static void
do_error_then_blank(struct visit *v)
{
    v->arrival->is_text = true;
    v->arrival->length = 0;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    write_piece(v, "data: {\"error\":{\"type\":\"server_error\"}}");
    write_piece(v, "\n\n");
    end_pieces(v);
}

/* A long token in two parts. The last chunk also has a short error of the server. */
static void
do_token_and_error(struct visit *v)
{
    v->arrival->is_text = true;
    v->arrival->length = 0;
    write_head(v, 200, "content-type: text/event-stream\r\ntransfer-encoding: chunked");
    write_piece(v, "data: {\"text\":\"a\"}\n\ndata: {\"text\":\"");
    for (int sent = 0; sent < 3000; sent += 50)
        write_piece(v, "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx");
    write_piece(v, "\"}\n\ndata: {\"error\":{\"type\":\"server_error\"}}\n\n");
    end_pieces(v);
}

/* A document whose text has begun. Then it hangs. */
static void
do_open_text(struct visit *v)
{
    v->arrival->is_text = true;
    write_head(v, 200, "transfer-encoding: chunked");
    write_piece(v, "{\"choices\":[{\"message\":{\"content\":\"Hello");
}

/* The beginning of a good document, as from Gemini. Then it hangs. */
static void
do_open_document(struct visit *v)
{
    v->arrival->is_text = true;
    write_head(v, 200, "transfer-encoding: chunked");
    write_piece(v, "[{\"candidates\":[{\"functionCall\":{}}]}");
}

/* Announces keep-alive, but closes after the response: the next request may be in transit. */
static void
do_goodbye(struct visit *v)
{
    visit_respond(v, 200, "");
    stream_flush(v->stream);
    visit_close(v);
}

static void
do_last(struct visit *v)
{
    visit_respond(v, 200, "\r\nconnection: close");
    stream_flush(v->stream);
    visit_close(v);
}

static void
answer_retry_after(struct visit *v, unsigned status)
{
    char field[64];

    (void)snprintf(field, sizeof(field), "\r\nretry-after: %llu",
                   (unsigned long long)v->deed.number);
    visit_respond(v, status, field);
    visit_next(v);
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
    visit_next(v);
}

static void
do_grpc_trailer(struct visit *v)
{
    char field[64] = "\r\nx-grpc-status: none";

    if (v->deed.number > 0)
        (void)snprintf(field, sizeof(field), "\r\nx-grpc-status: %u", (unsigned)v->deed.number);
    visit_respond(v, 200, field);
    visit_next(v);
}

static void
do_chatty(struct visit *v)
{
    visit_respond(v, 200, "");
    visit_write(v, "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nlie");
    visit_next(v);
}

void
visit_later(struct visit *v, uint64_t ms)
{
    gs_loop_arm(v->at->loop, &v->timer, ms);
}

static void
do_late(struct visit *v)
{
    visit_later(v, v->deed.number);
}

static void
do_dribble(struct visit *v)
{
    v->arrival->length = RESPONSE_BYTES;
    write_head(v, 200, "content-length: 100");
    visit_later(v, v->deed.number);
}

/* Like a server with a limit for the whole upload: after 2 s it responds with the status of the
 * deed. With 200 it cuts the response, and without a status it only closes. */
static void
do_impatient(struct visit *v)
{
    visit_later(v, 2000);
}

static void
give_up(struct visit *v)
{
    if (v->deed.number == 200)
        begin_cut(v, "content-length: 100");
    else if (v->deed.number > 0)
        visit_respond(v, (unsigned)v->deed.number, "\r\nconnection: close");
    stream_flush(v->stream);
    visit_close(v);
}

static void
do_hint(struct visit *v)
{
    visit_write(v, "HTTP/1.1 102 Processing\r\n\r\n");
    if (v->deed.number > 0)
        visit_later(v, v->deed.number);
}

/* deed_on_data() has the pauses. */
static void
do_slow_read(struct visit *v)
{
    visit_respond(v, 200, "");
    visit_next(v);
}

static void
do_refuse(struct visit *v)
{
    visit_respond(v, (unsigned)v->deed.number, "");
    v->pauses = true;
    visit_later(v, 1000);
}

static const struct deed_kind kinds[] = {
    { "ok", do_answer, false, true },
    { "close", visit_close, false, true },
    { "reset", do_reset, false, true },
    { "half_close", do_half_close, false, true },
    { "switch", do_switch, false, true },
    { "early_reset", do_reset, true, false },
    { "impatient", do_impatient, true, true },
    { "hint", do_hint, true, true },            /* 102; closes after so many ms, unless that is 0 */
    { "slow_read", do_slow_read, false, true }, /* pauses for so many ms after each read */
    { "refuse", do_refuse, true, false },       /* with that status; reads on after a second */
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
    { "model_event", do_model_event, false, true, true },
    { "generates", do_generate, false, true, true },
    { "model_pieces", do_model_pieces, false, true },
    { "split_error", do_split_error, false, true },
    { "cut_stream", do_cut_stream, false, true }, /* these two have an error about one model */
    { "cut_document", do_cut_document, false, true },
    { "long_event", do_long_event, false, true },
    { "error_then_blank", do_error_then_blank, false, true },
    { "token_and_error", do_token_and_error, false, true },
    { "open_events", do_open_events, false, true, true }, /* instance_say() sends them */
    { "open_json", do_open_json, false, true, true },
    { "open_text", do_open_text, false, true, true },
    { "open_document", do_open_document, false, true, true },
    { "tool_result", do_tool_result, false, true }, /* these four are responses of MCP */
    { "no_result", do_no_result, false, true },     /* as for a ping */
    { "tool_error", do_tool_error, false, true },
    { "rpc_error", do_rpc_error, false, true },
    { "agent", agent_serve, false, true },
    { "no_credit", do_no_credit, false, true }, /* these five have a status */
    { "no_model", do_no_model, false, true },
    { "not_stored", do_not_stored, false, true },
    { "no_token", do_no_token, false, true, true }, /* an event without text, then it hangs */
    { "one_token", do_one_token, false, true, true },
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

void
deed_on_timer(struct gs_timer *t)
{
    struct visit *v = GS_CONTAINER(t, struct visit, timer);

    if (v->stream->closing || !v->call)
        return;
    if (v->switched) {
        if (v->stream->queue.bytes == 0)
            visit_close(v);
        else
            visit_later(v, 1);
        return;
    }
    if (v->pauses) {
        v->pauses = false;
        stream_resume(v->stream);
        return;
    }
    if (v->deed.kind->run == do_hint) {
        visit_close(v);
        return;
    }
    if (v->deed.kind->run == do_impatient) {
        give_up(v);
        return;
    }
    if (v->deed.kind->run == do_generate) {
        end_pieces(v);
        return;
    }
    if (v->deed.kind->run == do_model_event) {
        write_model_event(v);
        return;
    }
    if (v->deed.kind->run == do_late) {
        visit_respond(v, 200, "");
        visit_next(v);
        return;
    }
    write_body(v, 1);
    v->arrival->answered = v->sent == v->arrival->length;
    if (v->arrival->answered)
        visit_next(v);
    else
        visit_later(v, v->deed.number);
}

void
deed_on_data(struct visit *v)
{
    if (v->deed.kind->run == do_slow_read && v->request.state != MESSAGE_WHOLE) {
        v->pauses = true;
        visit_later(v, v->deed.number);
    }
}
