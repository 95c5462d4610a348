/* mux_parts.h - internal declarations of the mux: mux.c (HTTP/2), mux_life.c (start, end and
 * timeouts), mux_head.c (headers), mux_stream.c (CONNECT streams as struct stream), mux_get.c
 * (ordinary requests as sides). */
#pragma once

#include <gossamer/base/alloc.h>
#include <gossamer/base/fsm.h>
#include <gossamer/mux.h>

/* The state of a stream, as its sink sees it.
 *
 *   HEADERS ──accepted──▶ OPEN ◀──200── OPENING     HEADERS: the request is incomplete (server)
 *      │                    │ reset       │ refused   OPENING: no response yet (client)
 *      │ refused            ▼             ▼
 *      │                   LOST ◀─────────┘           LOST: closed by the peer or by an error
 *      └──────▶ CLOSING ◀───┴── the sink closes       CLOSING: the sink gets only `closed`
 */
enum mux_stream_state { MS_HEADERS, MS_OPENING, MS_OPEN, MS_LOST, MS_CLOSING, MS_STATES };

/* What the peer sends. */
enum mux_input {
    INPUT_OPEN,
    INPUT_ENDED,       /* END_STREAM was received */
    INPUT_ENDED_RESET, /* the stream was reset after that: the peer reads nothing more */
};

/* The last end event that the sink got. */
enum mux_reported { REPORTED_NONE, REPORTED_EOF, REPORTED_LOST, REPORTED_CLOSED };

struct mux_head { /* headers that are being received */
    struct gs_arena arena;
    struct gs_slice method, authority, path;
    struct field fields[MUX_HEADER_FIELDS_MAX];
    size_t count;
    size_t bytes;
    unsigned status;
    uint32_t charged; /* to the budget */
    bool too_large;
};

struct mux_stream {
    struct stream base;
    struct mux *mux;
    struct gs_list link;  /* mux->streams */
    struct gs_defer work; /* reports events to the sink */
    struct gs_defer deferred_free;
    struct gs_blocks in;   /* received, but not yet accepted by the sink */
    struct mux_head *head; /* NULL: no headers are being received */
    struct mux_get *call;  /* NULL: a CONNECT stream */
    struct gs_fsm fsm;
    struct mux_refusal refusal;
    int32_t id;
    uint32_t window;      /* receive window in bytes */
    uint32_t credit;      /* of the window: what the peer may still send, and what waits in `in` */
    uint32_t charged;     /* to the budget */
    uint64_t consumed;    /* bytes since the window last grew */
    uint64_t closed_ms;   /* when the sink closed it */
    enum stream_end lost; /* MS_LOST: how */
    enum mux_input input;
    enum mux_reported reported; /* REPORTED_CLOSED also if there was no sink */
    bool in_session;            /* the HTTP/2 session has this stream */
    bool deferred;              /* the session has sent all data and waits for more */
    bool connected_due;         /* report `connected` */
    bool drained_due;           /* report `drained` when the queue is at STREAM_LOW_BYTES */
    bool output_ended;          /* END_STREAM follows the queue */
    bool refused;               /* server: an error status was sent; input is dropped */
};

struct mux {
    struct gs_loop *loop;
    const struct mux_events *events;
    void *arg;
    struct http_handler *calls;
    struct nghttp2_session *session;
    struct stream *below; /* NULL before the start and after the end */
    struct gs_list streams;
    struct gs_defer flush;
    struct gs_defer changed; /* reports events->changed */
    struct gs_defer deferred_free;
    struct gs_fsm fsm;
    enum mux_role role;
    const char *tls_failure;
    enum reason why;         /* why it ends */
    enum reason violation;   /* detected inside a callback of nghttp2 */
    uint32_t stream_count;   /* streams in the session */
    uint32_t partial_heads;  /* streams whose headers are incomplete */
    uint32_t idle_frames;    /* token bucket; see mux_spend_idle_frame() */
    uint64_t idle_frames_ms; /* when it was last filled */
    uint64_t started_ms;
    uint64_t idle_ms;      /* since when there is no stream */
    uint64_t last_head_ms; /* when the last headers began */
    uint64_t heard_ms;     /* when the peer last sent something; 0: never */
    uint64_t blocked_ms;   /* since when output waits for the peer; 0: none does */
    uint64_t stalled_ms;   /* since when the peer has accepted none of the waiting output */
    uint64_t stalled_sent; /* below->sent at that time */
    size_t output_bytes;   /* output of this turn, in the loop's scratch buffer */
    bool internal;         /* see mux_options */
    bool settings_received;
    bool draining;    /* no new streams */
    bool awaits_ping; /* mux_retire(): the peer may not have seen the GOAWAY yet */
};

/* ---- mux_life.c ---- */

void mux_life_init(struct mux *m, const struct mux_options *o);
bool mux_running(const struct mux *m);
void mux_flush_later(struct mux *m);
void mux_end(struct mux *m, enum reason why, void (*close)(struct stream *s));
void mux_maybe_ended(struct mux *m);                 /* after a stream has left mux->streams */
void mux_peer_error(struct mux *m, enum reason why); /* counts it and aborts the connection */
void mux_refused(struct mux *m, enum reason why);    /* only counts it */
/* Frames without content are limited to MUX_IDLE_FRAMES_PER_S. False: the limit is exceeded. */
bool mux_spend_idle_frame(struct mux *m);

/* ---- mux.c ---- */

void mux_wire_start(struct mux *m);      /* sends SETTINGS */
void mux_wire_flush(struct gs_defer *t); /* sends frames until the output is full */
/* Returns REASON_NONE, or which rule the peer broke. */
enum reason mux_wire_feed(struct mux *m, struct gs_slice bytes);
/* A first GOAWAY (RFC 9113 6.8): the peer should open no more streams, but those that it has opened
 * meanwhile are still processed. */
void mux_wire_shutdown_notice(struct mux *m);
void mux_wire_terminate(struct mux *m); /* the final GOAWAY; the connection closes after it */
void mux_wire_free(struct mux *m);
/* These submit frames, which are sent at the end of the turn. */
void mux_wire_reset(struct mux_stream *ms, uint32_t code);
void mux_wire_resume(struct mux_stream *ms); /* there is more data, or the end, to send */
void mux_wire_consumed(struct mux_stream *ms, size_t bytes);
void mux_wire_respond(struct mux_stream *ms, unsigned status, const struct head *h);
void mux_wire_refuse(struct mux_stream *ms, unsigned status, enum mux_outcome outcome);
struct mux_stream *mux_wire_get(struct mux *m, struct gs_slice authority, struct gs_slice path);
/* Error codes of HTTP/2 (RFC 9113 7). */
#define MUX_CODE_NONE 0x0
#define MUX_CODE_CANCEL 0x8
#define MUX_CODE_ENHANCE_YOUR_CALM 0xb

/* ---- mux_stream.c ---- */

struct mux_stream *mux_stream_new(struct mux *m, enum mux_stream_state state);
void mux_stream_data(struct mux_stream *ms, struct gs_slice bytes);
void mux_stream_ended(struct mux_stream *ms); /* END_STREAM was received */
void mux_stream_response(struct mux_stream *ms, struct mux_refusal response);
void mux_stream_left_session(struct mux_stream *ms);       /* HTTP/2 has closed the stream */
void mux_stream_sent(struct mux_stream *ms, size_t bytes); /* these have left the queue */
/* Free a stream that has no sink, at the end of the turn. */
void mux_stream_drop(struct mux_stream *ms);
static inline struct mux_stream *
mux_stream_of(struct stream *s)
{
    return GS_CONTAINER(s, struct mux_stream, base);
}

/* ---- mux_head.c ---- */

void mux_head_start(struct mux_stream *ms); /* does nothing if headers are being received */
/* False: the headers are too large, or a name is empty. The caller then resets the stream. */
bool mux_head_put(struct mux_stream *ms, struct gs_slice name, struct gs_slice value);
void mux_head_complete(struct mux_stream *ms);
void mux_head_free(struct mux_stream *ms);

/* ---- mux_get.c ---- */

void mux_get_begin(struct mux_stream *ms);    /* the headers of a request are complete */
void mux_get_response(struct mux_stream *ms); /* the headers of its response are complete */
