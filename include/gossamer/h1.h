/* h1.h - an HTTP/1.x codec: bytes in, parts of messages out, and the reverse. It uses no sockets.
 * The proxy, the admin API, health checks and the command line all use it.
 *
 *     h1_feed(bytes) ─▶ validator (a strict grammar) ─▶ llhttp ─▶ sink.head, data, trailers, end
 *
 * Two parsers read the framing and must agree. The validator is strict where llhttp is lenient or
 * depends on its version. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/head.h>

struct h1;

struct h1_sink_ops {
    /* Receives the start line and headers of a message, after they have passed the checks. h and
     * its slices are valid until the call returns; use head_keep() to copy them. This is also
     * called for each interim response (1xx). No `end` follows an interim response, but another
     * call with the next response. */
    void (*head)(void *sink, struct head *h);
    void (*data)(void *sink, struct gs_slice bytes); /* of the body, without framing */
    void (*trailers)(void *sink, struct head *t);    /* only if there are any */
    void (*end)(void *sink);                         /* the message is complete */
};

enum h1_role { H1_REQUESTS, H1_RESPONSES };

/* Owned by the caller. Opaque, but with a known size, so that it can be embedded. */
#define H1_BYTES 256
struct h1 {
    _Alignas(8) unsigned char opaque[H1_BYTES];
};

/* Shared by all codecs of a loop. Holds the storage of heads that are being received. */
struct h1_pool;
struct h1_pool *h1_pool_new(void);
void h1_pool_free(struct h1_pool *p);
struct gs_block_pool;
/* Counts the memory of incomplete heads in this block pool. */
void h1_pool_charge_to(struct h1_pool *p, struct gs_block_pool *account);
/* An empty scratch buffer, borrowed until the next call. */
struct gs_buf *h1_pool_buf(struct h1_pool *p);

void h1_init(struct h1 *c, enum h1_role role, struct h1_pool *pool, const struct h1_sink_ops *ops,
             void *sink);
void h1_fini(struct h1 *c); /* may be called twice */
/* The memory of an incomplete head, as it is counted in the block pool of h1_pool_charge_to(). */
size_t h1_held(struct h1 *c);
void h1_allow_connect(struct h1 *c); /* for requests; otherwise CONNECT is rejected */
void h1_forbid_connect(struct h1 *c);
/* For a codec that reads responses: call this before each response is fed, because a response to
 * HEAD has no body. */
void h1_expect(struct h1 *c, bool request_is_head);
/* Makes 101 a valid response. Call it once a request that asks for another protocol has been sent
 * completely. */
void h1_allow_upgrade(struct h1 *c);
/* Call this between two messages, when the connection switches to another protocol. From then on,
 * all bytes are passed on as data, until the connection ends. */
void h1_switch(struct h1 *c);
/* Feed bytes. Stops at the end of a message, with *used = bytes consumed; the rest belongs to the
 * next message. Otherwise all bytes are consumed. Returns REASON_NONE, or why the bytes are
 * rejected (text in *why); feed nothing more then. */
enum reason h1_feed(struct h1 *c, struct gs_slice bytes, size_t *used, struct gs_why *why);
/* The connection ended. Returns REASON_NONE if that is allowed: between messages, or at the end of
 * a body that lasts until the connection closes (sink.end was called). */
enum reason h1_feed_eof(struct h1 *c, struct gs_why *why);
void h1_next(struct h1 *c);       /* prepare for the next message; only after end */
bool h1_done(const struct h1 *c); /* is a message complete, with h1_next() not called yet? */

/* ---- writing ---- */

/* Append a head. Content-Length and Transfer-Encoding depend only on `framing`. extra: one more
 * field; may be NULL. */
void h1_write_request(struct gs_buf *out, const struct head *h, struct gs_slice host,
                      const struct field *extra);
/* Appends the head of a response.
 * to_minor  the client speaks HTTP/1.to_minor; with 0 it gets no chunked body and no 1xx
 * keep      the connection stays open afterwards
 * extra     more header lines, each with its CRLF; may be empty */
void h1_write_response(struct gs_buf *out, const struct head *h, unsigned to_minor, bool keep,
                       enum framing framing, struct gs_slice extra);
#define H1_CHUNK_LINE 20
size_t h1_write_chunk_line(char out[H1_CHUNK_LINE], size_t bytes); /* "1a\r\n" */
void h1_write_last_chunk(struct gs_buf *out,
                         const struct head *trailers); /* trailers may be NULL */
