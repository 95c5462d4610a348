/* translator.h - lets the simulated clients and instances speak HTTP/2. Each of its streams is a
 * struct stream that carries one request and its response as HTTP/1.1 text. So all deeds and
 * oracles apply to both versions. It uses nghttp2, but no HTTP/2 code of the product.
 *
 * A message that is cut or malformed becomes RST_STREAM, and "connection: close" becomes GOAWAY. A
 * gRPC response gets the trailer grpc-status: that of its header x-grpc-status, or 0.
 * "x-pad: N" becomes a field of N bytes, and "x-pad-trailers: N" adds one to the trailers.
 *
 * It closes the connection for the same reasons as real peers: a head above its limit, and for an
 * instance also a PING (gRPC) or 200 resets (Netty). */
#pragma once

#include "tests/sim/path/mesh.h"

/* Like stream_tcp_connect(), but on a connection that all clients of this address share. */
struct stream *translator_open(struct mesh *m, struct gs_loop *loop, const struct gs_addr *to,
                               const struct stream_sink_ops *ops, void *sink);
/* Serve a connection of the instance. on_stream() must attach a sink. */
void translator_serve(struct instance *i, int fd,
                      void (*on_stream)(struct instance *i, struct stream *s));
/* The same for a connection from which the instance has already read `input`. */
void translator_adopt(struct instance *i, struct stream *below, struct gs_slice input,
                      void (*on_stream)(struct instance *i, struct stream *s));
enum translator_setting { /* RFC 9113 6.5.2 */
                          SETTING_TABLE_BYTES = 1,
                          SETTING_STREAMS = 3,
                          SETTING_WINDOW_BYTES,
                          SETTING_FRAME_BYTES,
                          SETTING_HEAD_BYTES,
};
/* Do something that HTTP/2 allows on each connection of the instance, whatever is in flight. */
void translator_misbehave(struct instance *i, struct gs_rng *r);
/* Send SETTINGS on all open connections of the instance; NULL: of the clients. */
void translator_set(struct mesh *m, struct instance *i, enum translator_setting id, uint32_t value);
void translator_ping(struct instance *i);  /* on all its connections */
void translator_abort(struct instance *i); /* all its connections */
