/* body_writer.h - writes the body of a message, chunked or unchanged. */
#pragma once

#include <gossamer/h1.h>
#include <gossamer/base/stream.h>

struct body_writer {
    bool chunked;
    bool ended; /* the last chunk was written */
};

void body_writer_data(struct body_writer *w, struct stream *s, struct gs_slice bytes);
/* Ignored if the body is not chunked. */
void body_writer_trailers(struct body_writer *w, struct stream *s, struct h1_pool *pool,
                          const struct head *t);
void body_writer_end(struct body_writer *w, struct stream *s);
