/* translator.h - lets the simulated clients and instances speak HTTP/2. Each of its streams is a
 * struct stream that carries one request and its response as HTTP/1.1 text. So all deeds and
 * oracles apply to both versions. It uses nghttp2, but no HTTP/2 code of the product.
 *
 * A message that is cut or malformed becomes RST_STREAM, and "connection: close" becomes GOAWAY. A
 * gRPC response gets the trailer grpc-status: that of its header x-grpc-status, or 0. An instance
 * that gets a PING hangs up. */
#pragma once

#include "tests/sim/path/mesh.h"

/* Like stream_tcp_connect(), but on a connection that all clients of this address share. */
struct stream *translator_open(struct mesh *m, struct gs_loop *loop, const struct gs_addr *to,
                               const struct stream_sink_ops *ops, void *sink);
/* Serve a connection of the instance. on_stream() must attach a sink. */
void translator_serve(struct instance *i, int fd,
                      void (*on_stream)(struct instance *i, struct stream *s));
enum translator_setting { /* RFC 9113 6.5.2 */
                          SETTING_TABLE_BYTES = 1,
                          SETTING_STREAMS = 3,
                          SETTING_WINDOW_BYTES,
                          SETTING_FRAME_BYTES,
                          SETTING_HEAD_BYTES,
};
/* Send SETTINGS on all open connections of the instance. */
void translator_set(struct instance *i, enum translator_setting id, uint32_t value);
void translator_abort(struct instance *i); /* all its connections */
