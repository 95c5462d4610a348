/* stream.h - one interface for all byte streams: TCP connections, the streams of a mux (mux.h), and
 * an in-memory stream for tests. Codecs work with any of them. The user of a stream is called its
 * sink, and gets the stream's events through struct stream_sink_ops.
 *
 *     bytes in:  poll ─▶ sink.room() ─▶ recv ─▶ sink.data(slice)     the sink consumes all of it
 *     bytes out: stream_write ─▶ sent at once, or together with other output of this turn;
 *                the rest is queued, and sink.drained() reports when the queue is short again
 *
 * `room` limits how much is read. The slice is borrowed until the call returns. Events come only
 * from the loop, never from inside a call on the stream, so a caller is never freed while it
 * writes. Failed writes are reported by sink.ended. */
#pragma once

#include <sys/uio.h>

#include <gossamer/base/addr.h>
#include <gossamer/base/contain.h>
#include <gossamer/base/loop.h>

struct stream;

enum stream_end {
    STREAM_EOF,   /* the peer sent FIN: no more input, but writing may continue */
    STREAM_FIN,   /* the peer sent FIN, but input is still unread; STREAM_EOF follows that input */
    STREAM_RESET, /* the connection is broken */
    STREAM_REFUSED, /* connect failed */
};

struct stream_sink_ops {
    size_t (*room)(void *sink); /* how many bytes the sink accepts now; 0 pauses reading */
    void (*data)(void *sink, struct gs_slice bytes);
    /* Reports the end of the input or of the connection. STREAM_EOF is reported once. An accepted
     * stream may report STREAM_FIN before that, if the FIN arrives while the sink has no room.
     * STREAM_RESET or STREAM_REFUSED is the last event. */
    void (*ended)(void *sink, enum stream_end how);
    void (*drained)(void *sink);   /* the output queue has fallen to STREAM_LOW_BYTES */
    void (*connected)(void *sink); /* only for client streams; may be NULL */
    /* The last call, which follows stream_close(). The stream is freed right after it. */
    void (*closed)(void *sink);
};

/* Ready-made callbacks for a sink. stream_sink_ignore() does nothing, and suits `drained` and
 * `closed`. The other two are for `room`: they always accept one byte, or as much as one read can
 * deliver. */
void stream_sink_ignore(void *sink);
size_t stream_sink_one_byte(void *sink);
size_t stream_sink_any_bytes(void *sink);

struct keep_alive { /* TCP keep-alive; 0: the default of the system */
    uint32_t idle_s, interval_s, probes;
};

enum stream_ack {
    STREAM_ACK_NOW,     /* acknowledge now, and after each later read */
    STREAM_ACK_DELAYED, /* acknowledge about every second packet (RFC 9293, 3.8.6.3) */
};

/* The operations that each kind of stream implements. Some are optional, and their comments end
 * with "NULL: ...". That text gives the result for a stream that leaves the pointer NULL. */
struct stream_ops {
    void (*write)(struct stream *s, const struct iovec *iov, int count);
    void (*flush)(struct stream *s);
    void (*shutdown)(struct stream *s); /* send FIN after the queued output */
    void (*resume)(struct stream *s);   /* the sink has room again */
    void (*close)(struct stream *s);    /* sends FIN; queued output is lost */
    /* Sends RST, so that the peer cannot mistake it for a normal end. */
    void (*abort)(struct stream *s);
    bool (*stale)(struct stream *s);
    bool (*quiet)(struct stream *s); /* see stream_was_quiet(); NULL: unknown */
    /* See stream_was_unread(); NULL: unknown. */
    bool (*unread)(const struct stream *s, uint64_t since);
    bool (*left)(const struct stream *s); /* see stream_peer_left(); NULL: unknown */
    bool (*here)(const struct stream *s); /* see stream_peer_is_here(); NULL: no */
    /* Implements stream_keep_alive(); NULL if this kind of stream needs no keep-alive. */
    void (*keep_alive)(struct stream *s, const struct keep_alive *k);
    struct stream *(*lower)(struct stream *s); /* the stream that this one wraps; NULL: none */
    struct gs_addr (*peer)(struct stream *s);  /* the peer's address; NULL: unknown */
    struct gs_owner (*owner)(const struct stream *s); /* see stream_peer_owner(); NULL: unknown */
    /* Implements stream_ack(); NULL if this kind of stream has no acknowledgements to control. */
    void (*ack)(struct stream *s, enum stream_ack when);
    /* Returns how many bytes of memory the stream holds in addition to stream.queue. If this
     * pointer is NULL, it holds none. */
    size_t (*held)(const struct stream *s);
    /* Implements stream_end_on_exit(); may be NULL. */
    void (*on_exit)(struct stream *s, enum stream_end how);
    int (*detach)(struct stream *s); /* see stream_detach(); NULL: it has no descriptor */
    /* Reads input that arrived before a reset into loop->scratch, for stream_read_rest(); NULL:
     * there is none. */
    size_t (*rest)(struct stream *s);
    /* Implements stream_set_rate(); may be NULL. */
    void (*set_rate)(struct stream *s, uint64_t bytes_per_ms);
};

struct stream {
    const struct stream_ops *ops;
    const struct stream_sink_ops *sink_ops;
    void *sink;
    struct gs_loop *loop;
    struct gs_blocks queue; /* output that the kernel has not accepted yet */
    uint64_t sent;          /* bytes that the kernel has accepted */
    /* For stream_stalled_ms(): the value that `sent` must reach to count as progress, and the time
     * at which that goal was set. */
    uint64_t due, due_ms;
    struct gs_list dirty; /* in loop->dirty until the next flush */
    uint8_t closing;      /* closed or aborted; only sink.closed follows */
    /* The sink has found its own state to be wrong, and has called stream_fail(). */
    uint8_t failed;
    /* The stream is reset because a policy forbids it. A sink may set this before stream_abort(). A
     * stream between two nodes passes it on, so that the other node does not blame its endpoint. */
    uint8_t forbidden;
    uint8_t unused; /* like `forbidden`, for a TCP connection that is reset because it was idle */
    uint8_t lacked_memory; /* likewise, for a stream that is reset to free memory */
    /* With STREAM_REFUSED: the host has not refused, but the network could not find it. A paused
     * machine looks like that after a few seconds, because it responds to no ARP request. */
    uint8_t no_route;
    uint8_t is_slow; /* see stream_set_rate() */
};

/* The socket of a closed stream, which is kept open until its peer has taken the last output. */
struct stream_remains {
    struct gs_list link;                         /* in loop.remains */
    size_t bytes;                                /* its memory, as charged to the memory limit */
    uint64_t moved_ms;                           /* when the peer last took some of the output */
    uint64_t (*peer_hash)(struct gs_list *link); /* identifies the peer: see gs_owner_hash() */
    void (*shed)(struct gs_list *link); /* resets the connection, and frees this struct at once */
};

void stream_write(struct stream *s, const struct iovec *iov, int count);
void stream_write_slice(struct stream *s, struct gs_slice bytes);
void stream_flush(struct stream *s);
void stream_shutdown(struct stream *s);
void stream_resume(struct stream *s);
/* Closes the stream. This may be called in any state, and more than once. The sink's `closed`
 * callback follows as the last event. */
void stream_close(struct stream *s);
void stream_abort(struct stream *s);
/* Fails the stream because its sink has found its own state to be wrong (contain.h). The stream
 * takes no more output and passes on no more input. After the current event, the sink gets
 * ended(STREAM_RESET), and closing the stream resets the connection. */
void stream_fail(struct stream *s);
/* Like stream_close(), but the connection stays open, and the caller gets its descriptor. Only for
 * streams of stream_tcp_accept() without queued output. */
int stream_detach(struct stream *s);
/* True if an idle stream must not be reused: the peer has closed it, sent data or caused an error
 * that was not reported yet, or the stream accepts no new requests. */
bool stream_stale(struct stream *s);
/* True if the loop's latest poll found neither input nor the end of the stream. This needs no
 * system call. */
bool stream_was_quiet(struct stream *s);
/* Call this after the stream has ended. Is it certain that the peer has read none of our output
 * beyond its first `since` bytes? */
bool stream_was_unread(const struct stream *s, uint64_t since);
/* After EOF or FIN: has the peer closed the whole connection, so that nobody reads the output?
 * False if that is unknown, for example because the peer is on another host. Then a reset or a
 * failed write reports it. */
bool stream_peer_left(const struct stream *s);
/* Is the peer on this host? False if that is unknown. */
bool stream_peer_is_here(const struct stream *s);
struct gs_addr stream_peer_addr(struct stream *s); /* family 0: unknown */
/* Turns on TCP keep-alive for a stream that may be idle for hours. The stream then detects a peer
 * that vanishes without a reset, even while it has output that the peer has not acknowledged. If k
 * is NULL, the node's default intervals are used. */
void stream_keep_alive(struct stream *s, const struct keep_alive *k);
/* Sets what the peer sees if this process dies: a FIN (STREAM_EOF, the default) or a reset
 * (STREAM_RESET). Data that has no framing of its own needs the reset, because after a FIN the peer
 * would take truncated data for complete. stream_close() sends FIN with either setting.
 * STREAM_RESET also changes stream_abort(), which then sends the queued output before the reset,
 * unless memory is tight. */
void stream_end_on_exit(struct stream *s, enum stream_end how);
/* Input may have arrived before a reset, while the sink had no room for it. After
 * ended(STREAM_RESET), this gets the next part of that input, in loop->scratch. Returns false if
 * there is no more, or if memory is tight. */
bool stream_read_rest(struct stream *s, struct gs_slice *bytes);
size_t stream_held(struct stream *s); /* the memory of its queues, also in the kernel, in bytes */
/* Returns how long the output has made no progress, or 0 if nothing is queued. Progress means that
 * the peer has taken STREAM_HIGH_BYTES, or all that was queued if that is less. So a peer cannot
 * reset this time by taking only a few bytes. */
uint64_t stream_stalled_ms(struct stream *s);
/* Returns how long the stream has been quiet in both directions. That is the time since the output
 * last made progress (see stream_stalled_ms()), or since input_ms if that is later. The caller
 * passes the time of its last input in input_ms. */
uint64_t stream_quiet_ms(const struct stream *s, uint64_t input_ms);
/* Is there output that closing would lose? */
bool stream_has_unsent(struct stream *s);
/* The owner of the peer's socket, or GS_OWNER_NONE if that is unknown or the peer is on another
 * host. This makes system calls. */
struct gs_owner stream_peer_owner(const struct stream *s);
/* Sets when the kernel acknowledges input. That matters because a peer without TCP_NODELAY holds
 * back the rest of its message until it gets the acknowledgement. The kernel ends
 * STREAM_ACK_DELAYED by itself, once an acknowledgement has waited 40 ms. */
void stream_ack(struct stream *s, enum stream_ack when);
/* Reports how fast the peer takes the output. On a slow link, the stream and the kernel then hold
 * fewer unsent bytes, so that a small message waits less. A rate of UINT32_MAX undoes that. */
void stream_set_rate(struct stream *s, uint64_t bytes_per_ms);
/* Set the receiver of events. */
static inline void
stream_attach(struct stream *s, const struct stream_sink_ops *ops, void *sink)
{
    s->sink_ops = ops;
    s->sink = sink;
}
/* Bytes that may be written now; 0: pause until sink.drained(). This is LOOP_SCRATCH_BYTES if
 * nothing is queued, else at most STREAM_HIGH_BYTES. It is less while memory is short. */
size_t stream_room(const struct stream *s);

/* ---- TCP and unix sockets (stream_uv.c) ---- */

/* Takes ownership of an accepted, non-blocking descriptor. */
struct stream *stream_tcp_accept(struct gs_loop *loop, int fd, const struct stream_sink_ops *ops,
                                 void *sink);
/* Start connecting. Reports connected, or ended(REFUSED). NULL: no socket could be created; see
 * errno. */
struct stream *stream_tcp_connect(struct gs_loop *loop, const struct gs_addr *to,
                                  const struct stream_sink_ops *ops, void *sink);
/* Like stream_tcp_connect(), but only to test whether the port is open. If the sink aborts the
 * stream in its `connected` callback, the handshake is never completed, so the server's accept()
 * does not see the connection. */
struct stream *stream_tcp_test(struct gs_loop *loop, const struct gs_addr *to,
                               const struct stream_sink_ops *ops, void *sink);
/* Like stream_tcp_connect(), from inside a pod (netns.h). If that pod is gone, the connect is
 * refused. */
struct gs_netns_path;
struct stream *stream_tcp_connect_by(struct gs_loop *loop, const struct gs_netns_path *path,
                                     const struct gs_addr *to, const struct stream_sink_ops *ops,
                                     void *sink);
/* Connect to a unix socket. NULL: that failed; see errno. */
struct stream *stream_unix_connect(struct gs_loop *loop, const char *path,
                                   const struct stream_sink_ops *ops, void *sink);
/* Makes a TCP stream detect within STREAM_DEAD_MS that the peer's host is gone, even if nothing is
 * being sent. Use it only for long-lived connections whose input is always read, that is, whose
 * sink always has room. */
void stream_tcp_watch_peer(struct stream *s);

struct stream_acks {   /* what the kernel has recorded about the peer's acknowledgements */
    bool is_owed;      /* output is on its way, and the peer has not reacted to it */
    uint64_t quiet_ms; /* since the last acknowledgement */
    uint64_t rtt_ms;
};
/* Asks the kernel about an open TCP stream, with one system call. A peer that does not read owes
 * nothing, because no output is sent into its closed window. */
struct stream_acks stream_tcp_acks(struct stream *s);
