/* body_writer.h - writes the body of a message, chunked or unchanged. */
#pragma once

#include <gossamer/h1.h>
#include <gossamer/base/stream.h>

struct body_writer {
    bool chunked;
    bool ended; /* the last chunk was written */
    /* The head has declared the length of the body, and `left` more bytes are due. */
    bool has_length;
    uint64_t left;
};

/* These functions fail the stream if the body differs from its declared length. Only a bug can
 * cause that, but the peer would otherwise take the surplus bytes for the next message, which may
 * be another caller's. */
void body_writer_data(struct body_writer *w, struct stream *s, struct gs_slice bytes);
/* Ignored if the body is not chunked. */
void body_writer_trailers(struct body_writer *w, struct stream *s, struct h1_pool *pool,
                          const struct head *t);
void body_writer_end(struct body_writer *w, struct stream *s);
