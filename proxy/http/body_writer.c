/* body_writer.c - writes the body of an HTTP/1 message, chunked or unchanged. */
#include "proxy/http/body_writer.h"

void
body_writer_data(struct body_writer *w, struct stream *s, struct gs_slice bytes)
{
    char line[H1_CHUNK_LINE];
    struct iovec iov[3];

    if (!STREAM_HOLDS(s, !w->ended && (bytes.len <= w->left || !w->has_length)))
        return;
    if (bytes.len == 0)
        return; /* an empty chunk would end the body */
    if (!w->chunked) {
        w->left -= w->has_length ? bytes.len : 0;
        stream_write_slice(s, bytes);
        return;
    }
    iov[0] = (struct iovec){ line, h1_write_chunk_line(line, bytes.len) };
    iov[1] = (struct iovec){ (void *)(uintptr_t)bytes.ptr, bytes.len };
    iov[2] = (struct iovec){ (void *)(uintptr_t) "\r\n", 2 };
    stream_write(s, iov, 3);
}

void
body_writer_trailers(struct body_writer *w, struct stream *s, struct h1_pool *pool,
                     const struct head *t)
{
    struct gs_buf *out = h1_pool_buf(pool);

    if (!STREAM_HOLDS(s, !w->ended))
        return;
    if (!w->chunked)
        return;
    h1_write_last_chunk(out, t);
    if (!STREAM_HOLDS(s, !out->failed))
        return;
    stream_write_slice(s, gs_buf_slice(out));
    w->ended = true;
}

void
body_writer_end(struct body_writer *w, struct stream *s)
{
    if (!w->ended && STREAM_HOLDS(s, w->left == 0) && w->chunked)
        stream_write_slice(s, GS_SLICE("0\r\n\r\n"));
    w->ended = true;
}
