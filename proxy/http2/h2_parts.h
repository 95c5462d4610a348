/* h2_parts.h - what the files of the HTTP/2 session share. README.md lists them. */
#pragma once

#include <gossamer/base/alloc.h>
#include <gossamer/base/fsm.h>
#include <gossamer/h2.h>

#include "proxy/http2/h2_block.h"

#define H2_FRAME_BYTES 16384 /* RFC 9113 4.2 */
/* Large DATA frames save work, because the receiver makes one system call for each frame of a
 * body. */
#define H2_LARGE_FRAME_BYTES LOOP_SCRATCH_BYTES

/* The state of a stream, as its sink sees it.
 *
 *   HEADERS ──accepted──▶ OPEN ◀──200── OPENING     HEADERS: the request is incomplete (server)
 *      │                    │ reset       │ refused   OPENING: no response yet (client)
 *      │ refused            ▼             ▼
 *      │                   LOST ◀─────────┘           LOST: closed by the peer or by an error
 *      └──────▶ CLOSING ◀───┴── the sink closes       CLOSING: the sink gets only `closed`
 */
enum h2_stream_state { HS_HEADERS, HS_OPENING, HS_OPEN, HS_LOST, HS_CLOSING, HS_STATES };

/* What the peer sends. */
enum h2_input {
    INPUT_OPEN,
    INPUT_ENDED,       /* END_STREAM was received */
    INPUT_ENDED_RESET, /* the stream was reset after that: the peer reads nothing more */
};

/* The last end event that the sink got. */
enum h2_reported { REPORTED_NONE, REPORTED_EOF, REPORTED_LOST, REPORTED_CLOSED };

struct h2_head { /* a head or trailers, with its own memory */
    struct gs_arena arena;
    struct head head;
    size_t bytes;
    uint32_t charged;    /* bytes charged to the memory limit */
    enum reason refused; /* set if the head exceeds the limits or the memory that is left */
    bool ends_stream;    /* its frame has END_STREAM */
};

struct h2_stream {
    struct stream base;
    struct h2 *h2;
    struct gs_list link;  /* h2->streams */
    struct gs_list turn;  /* h2->turns, while the stream has data and waits for its turn */
    struct gs_defer work; /* reports events to the sink */
    struct gs_defer deferred_free;
    struct gs_blocks in;  /* received, but not yet accepted by the sink */
    struct h2_head *head; /* NULL: no headers are being received */
    /* Received trailers that wait until `in` is empty, or the response that has refused a
     * tunnel. */
    struct h2_head *kept;
    struct h2_head *trailers;   /* to be sent after the queued output, or NULL */
    struct h2_request *request; /* NULL if the stream is a tunnel */
    struct gs_fsm fsm;
    struct h2_refusal refusal;
    int32_t id;
    uint32_t window; /* receive window in bytes */
    uint32_t credit; /* bytes that the peer may still send, plus those that wait in `in` */
    /* Servers: bytes charged to the memory limit while the closed stream waits for the peer. */
    uint32_t charged;
    /* The input bytes that were consumed since adapt_window() last considered growing the
     * window. */
    uint64_t consumed;
    uint64_t round_ms; /* when `consumed` was last 0 */
    uint64_t opened_ns;
    /* For servers: identifies the endpoint that the stream's memory counts for. It is
     * side_endpoint() at the start of the response. */
    uintptr_t endpoint;
    uint64_t moved_ms; /* when a head or data was last received or sent, or the sink closed it */
    /* The idle timeout that h2_server.c applies, counted from moved_ms; 0 if there is none. */
    uint64_t idle_ms;
    enum reason failure;  /* why we have reset it: a bad response, no memory, or we cannot send */
    enum stream_end lost; /* in HS_LOST: the event that the sink gets */
    uint32_t interim;     /* interim responses received so far */
    uint8_t reset_code;   /* 1 + the code of the peer's RST_STREAM; 0: it has sent none */
    enum h2_input input;
    /* The last end event that the sink has got. It is also set to REPORTED_CLOSED if the stream is
     * dropped without ever having a sink. */
    enum h2_reported reported;
    bool in_session;    /* the HTTP/2 session has this stream */
    bool is_early;      /* the stream was opened before the peer's SETTINGS arrived */
    bool deferred;      /* the session has sent all data and waits for more */
    bool has_turn;      /* the stream may send one DATA frame; see must_wait() */
    bool connected_due; /* The sink has yet to get the event `connected`. */
    bool drained_due;   /* report `drained` when the queue is at STREAM_LOW_BYTES */
    bool output_ended;  /* The output is complete, so END_STREAM is sent after the queued bytes. */
    bool end_sent;      /* servers: END_STREAM was sent */
    /* The connection at the other end of this stream's request has sent a keep-alive PING, which is
     * passed on to this stream's peer. If the peer does not answer, this stream is reset. */
    bool is_probed;
    bool is_named, was_named; /* a PING to, or from, the other node has asked for its keep-alive */
    /* The stream carries raw bytes, which are delivered even if a reset follows. */
    bool is_unframed;
    bool reset_due; /* RST_STREAM is to be sent after the queued output. */
    bool is_reset;  /* we have submitted RST_STREAM */
    bool refused;   /* server: the rest of the request is dropped */
};

struct h2 {
    struct gs_loop *loop;
    const struct h2_events *events;
    void *arg;
    struct conn *conn; /* The connection, if the peer is a client of the proxy; otherwise NULL. */
    struct h2_head *spare; /* memory that is kept for the next head; may be NULL */
    struct nghttp2_session *session;
    struct gs_library_use library; /* the memory of `session`, this struct and `spare` */
    /* The transport that the session runs on. NULL before the session starts and after it ends. */
    struct stream *below;
    struct gs_list streams;
    struct gs_list turns; /* the streams that wait to send a DATA frame, in the order of arrival */
    /* For a client session: collects the server's header blocks and shortens oversized strings; see
     * h2_block.h. */
    struct h2_block block;
    struct gs_blocks unread; /* input that waits for `resume` */
    struct gs_timer resume;  /* armed while reading pauses */
    /* The work that the input has caused, in bytes. At a limit, reading pauses; see add_work(). */
    size_t work_bytes;
    struct gs_timer probe; /* limits the wait for the response to a keep-alive probe */
    /* When a PING from this peer was last passed on to other connections, and when we last sent
     * this peer a keep-alive probe. */
    uint64_t pinged_ms, probed_ms;
    uint64_t named_ms;   /* since when named_count counts */
    uint8_t named_count; /* streams that we have named to the peer for keep-alive */
    bool names_streams;  /* the peer has named one to us */
    /* When h2_sweep_dead() last sent a PING, and how often it has been called since. */
    uint64_t tested_ms;
    uint32_t silent_sweeps;
    struct gs_defer flush;
    struct gs_defer changed; /* A deferred call of the owner's callback events->changed. */
    struct gs_defer deferred_free;
    struct gs_fsm fsm;
    enum h2_role role;
    const char *tls_failure;
    enum reason why; /* why it ends */
    /* A protocol violation or flood by the peer that one of our nghttp2 callbacks has detected. */
    enum reason violation;
    uint32_t stream_count;  /* streams in the session */
    uint32_t streams_max;   /* servers: the limit of streams that was last announced */
    int32_t last_id;        /* the last stream id in the final GOAWAY; INT32_MAX before that */
    uint32_t partial_heads; /* streams whose headers are incomplete */
    /* The tokens that are left in the bucket that limits frames without content; see
     * h2_spend_idle_frames(). */
    uint32_t idle_frames;
    uint64_t idle_frames_ms; /* When the token bucket `idle_frames` was last refilled. */
    /* A client session drains once it has reset this many streams; 0: never. */
    uint32_t resets_max;
    uint32_t resets;          /* RST_STREAM frames sent; counted only with resets_max */
    int32_t sent_id;          /* requests with a higher id are still in the queue of nghttp2 */
    uint32_t peer_head_bytes; /* from SETTINGS_MAX_HEADER_LIST_SIZE; UINT32_MAX: none */
    uint64_t started_ms;
    uint64_t rtt_ms;       /* from the start to the SETTINGS ack; may include a handshake */
    uint64_t idle_ms;      /* when the session last became empty of streams */
    uint64_t last_head_ms; /* when the last headers began */
    bool is_suspect;       /* see h2_suspect() */
    uint64_t heard_ms;     /* when the peer last sent something; 0: never */
    uint64_t confirmed_ms; /* see confirm_upload() */
    uint64_t blocked_ms;   /* since when output waits for the peer; 0: none does */
    uint64_t stalled_ms;   /* since when the peer has accepted none of the waiting output */
    uint64_t stalled_sent; /* below->sent at that time */
    uint64_t finished_ms;  /* when the last frame and FIN were sent; 0: not yet */
    /* The most bytes of one DATA frame, and of the queue below; see adapt_turn(). */
    size_t turn_bytes;
    /* When the rate's last measurement began, or 0 if it is forgotten, and below->sent then. */
    uint64_t rate_ms, rate_sent;
    bool is_backed_up; /* the last flush has left output in the queue below */
    /* The number of output bytes that were collected in the loop's scratch buffer, and are not
     * written yet. */
    size_t output_bytes;
    /* The limits for one received head, copied from struct h2_options. */
    uint32_t header_bytes_max, header_fields_max;
    /* Copies of the flags with the same names in struct h2_options, which describes them. */
    bool forwards, shared, large_frames, internal, to_node;
    bool settings_received, settings_acknowledged;
    bool has_dependencies; /* the client orders its streams in a tree (RFC 7540 5.3) */
    /* The EOF has arrived while reading was paused. It is handled after the input in `unread`. */
    bool eof_due;
    bool draining; /* no new streams */
    /* h2_retire() has sent a first GOAWAY, which the peer may not have seen yet. So the session
     * stays open even if it has no streams. */
    bool awaits_ping;
};

/* Counts a rejected stream or connection. */
static inline void
h2_refused(struct h2 *m, enum reason why)
{
    if (m->events->refused)
        m->events->refused(m->arg, why);
}

/* ---- h2_life.c ---- */

void h2_life_init(struct h2 *m, const struct h2_options *o);
bool h2_has_large_frames(const struct h2 *m);
void h2_flush_later(struct h2 *m);
void h2_charge(struct h2 *m); /* charges nghttp2's current memory to the memory limit */
void h2_end(struct h2 *m, enum reason why, void (*close)(struct stream *s));
void h2_maybe_ended(struct h2 *m); /* Call this after a stream was removed from h2->streams. */
/* Counts a protocol error of the peer, and aborts the connection. */
void h2_peer_error(struct h2 *m, enum reason why);
void h2_finish(struct h2 *m); /* nghttp2 has nothing more to send or read */
/* Counts `count` frames without content against the peer's flood limit, which is
 * H2_IDLE_FRAMES_PER_S. Returns false if the limit is exceeded. */
bool h2_spend_idle_frames(struct h2 *m, uint32_t count);

/* ---- h2.c ---- */

void h2_wire_start(struct h2 *m); /* sends SETTINGS */
/* Passes input to nghttp2. Returns REASON_NONE, or the rule that the peer has broken. If it pauses,
 * it arms m->resume and leaves the rest in *bytes. Another call must then follow, even without
 * bytes. */
enum reason h2_wire_feed(struct h2 *m, struct gs_slice *bytes);
/* A first GOAWAY (RFC 9113 6.8): the peer should open no more streams, but those that it has opened
 * meanwhile are still processed. */
void h2_wire_shutdown_notice(struct h2 *m);
void h2_wire_goaway(struct h2 *m); /* the second GOAWAY: later streams are not processed */
/* Fails the requests that are still unsent because of the server's limit on streams, so that they
 * can use another connection. */
void h2_wire_withdraw(struct h2 *m);
void h2_wire_terminate(struct h2 *m); /* the final GOAWAY; the connection closes after it */
/* Tests that the peer is alive, by sending a frame that it must acknowledge: a PING to another
 * node, or else an empty SETTINGS. */
void h2_wire_probe(struct h2 *m);
void h2_wire_name(struct h2_stream *hs); /* asks the other node to probe this stream's other end */
void h2_wire_allow_streams(struct h2 *m, uint32_t count);
void h2_wire_free(struct h2 *m);

/* ---- h2_send.c ---- */

struct nghttp2_session_callbacks;

void h2_wire_set_callbacks(struct nghttp2_session_callbacks *c);
void h2_wire_flush(struct gs_defer *t); /* sends frames until the output is full */
/* These submit frames, which are sent at the end of the turn. */
void h2_wire_reset(struct h2_stream *hs, uint32_t code);
void h2_wire_resume(struct h2_stream *hs); /* there is more data, or the end, to send */
void h2_wire_consumed(struct h2_stream *hs, size_t bytes);
void h2_wire_respond(struct h2_stream *hs, const struct head *h); /* also an interim response */
/* Opens a stream for a request. `extra` is one more field, or NULL. h2_forward() describes what
 * happens if the request cannot be sent. */
struct h2_stream *h2_wire_request(struct h2 *m, const struct head *h, const struct field *extra);
/* Is the head within the limit that the peer has announced? extra: one more field, or NULL. */
bool h2_wire_fits(const struct h2 *m, const struct head *h, const struct field *extra);
/* may the stream send any data now? */
bool h2_wire_has_window(const struct h2_stream *hs);
/* Error codes of HTTP/2 (RFC 9113 7). */
#define H2_CODE_NONE 0x0
#define H2_CODE_INTERNAL 0x2
#define H2_CODE_SETTINGS_TIMEOUT 0x4 /* on a stream, it stands for stream.unused */
#define H2_CODE_CANCEL 0x8
#define H2_CODE_ENHANCE_YOUR_CALM 0xb   /* on a tunnel, it stands for stream.lacked_memory */
#define H2_CODE_INADEQUATE_SECURITY 0xc /* stands for stream.forbidden */

/* ---- h2_stream.c ---- */

struct h2_stream *h2_stream_new(struct h2 *m, enum h2_stream_state state);
void h2_stream_enter_session(struct h2_stream *hs, int32_t id);
void h2_stream_data(struct h2_stream *hs, struct gs_slice bytes);
void h2_stream_ended(struct h2_stream *hs); /* END_STREAM was received */
/* Call it for a tunnel, when hs->head is its final response. */
void h2_stream_response(struct h2_stream *hs);
void h2_stream_left_session(struct h2_stream *hs); /* HTTP/2 has closed the stream */
/* Call it when this many bytes have left the stream's queue. */
void h2_stream_sent(struct h2_stream *hs, size_t bytes);
/* Returns the bytes in the stream's queues and heads. It also works while the stream closes. */
size_t h2_stream_held(const struct h2_stream *hs);
/* Reset a stream that is opening or open. Its sink gets `ended`, as after a reset by the peer. */
void h2_stream_lose(struct h2_stream *hs, uint32_t code);
/* Free a stream that has no sink, at the end of the turn. */
void h2_stream_drop(struct h2_stream *hs);
static inline struct h2_stream *
h2_stream_of(struct stream *s)
{
    return GS_CONTAINER(s, struct h2_stream, base);
}

/* ---- h2_head.c ---- */

/* Returns the bytes that are allocated at first for a head that is being received. */
size_t h2_head_size(const struct h2 *m);
/* Allocates hs->head to collect a block of headers. Does nothing if one is already being
 * collected. */
void h2_head_start(struct h2_stream *hs);
/* False: the headers are far too large, or a name is empty. The caller then resets the stream. */
bool h2_head_put(struct h2_stream *hs, struct gs_slice name, struct gs_slice value);
/* Charges the head's memory to the memory limit. Call it for a head that is large, or that is kept
 * for later. */
void h2_head_charge(struct h2 *m, struct h2_head *h);
void h2_head_describe(struct h2_stream *hs);        /* sets the flags and the framing of hs->head */
struct h2_head *h2_head_take(struct h2_stream *hs); /* hs->head, or NULL; the caller frees it */
struct h2_head *h2_head_copy(struct h2 *m, const struct head *from);
void h2_head_free(struct h2 *m, struct h2_head *h); /* accepts NULL */

/* ---- h2_request.c ---- */

void h2_request_response(struct h2_stream *hs); /* hs->head is a response, maybe an interim one */
/* Servers: end the request now. Its handler may still respond, if it has not begun to. */
void h2_request_cancel(struct h2_stream *hs, enum reason why);
/* Returns the side that receives the stream's input: the handler on a server, or the caller on a
 * client. Returns NULL if there is none. */
struct side *h2_request_peer(const struct h2_stream *hs);
/* Call this when a PING arrives. It passes the PING on to the connection at the other end of each
 * quiet stream. */
void h2_request_on_ping(struct h2 *m);
void h2_request_on_named(struct h2 *m, struct h2_stream *hs); /* hs is NULL if it has ended */
void h2_request_on_silence(struct gs_timer *t); /* the callback of the timer h2.probe */
/* Returns the reason for a timeout, which depends on the side that keeps the stream from moving.
 * Returns REASON_NONE if the request is complete and the stream only waits for the service. */
enum reason h2_request_stalled_by(const struct h2_stream *hs);
