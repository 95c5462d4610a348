/* door.c - one exchange at the key door. A handout has no length: close_notify ends it. */
#include <gossamer/trust.h>

static size_t
on_room(void *sink)
{
    (void)sink;
    return STREAM_HIGH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct door *d = sink;

    if (gs_buf_put_slice(&d->received, bytes) != GS_E_OK)
        stream_abort(d->stream);
}

/* A long handout may still be on its way out. Then the owner's timeout closes the stream. */
static void
on_drained(void *sink)
{
    struct door *d = sink;

    if (d->complete && !stream_has_unsent(d->stream))
        stream_close(d->stream);
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct door *d = sink;

    if (how != STREAM_EOF) {
        d->refusal = mutual_refusal(d->stream);
        stream_close(d->stream);
        return;
    }
    d->complete = true;
    on_drained(d);
}

static void
on_connected(void *sink)
{
    struct door *d = sink;
    struct gs_slice handout;

    GS_ASSERT(mutual_peer(d->stream)->door);
    d->peer = mutual_peer(d->stream)->node;
    handout = d->handout(d);
    if (handout.len == 0) {
        stream_abort(d->stream);
        return;
    }
    stream_write_slice(d->stream, handout);
    stream_shutdown(d->stream);
}

static void
on_closed(void *sink)
{
    struct door *d = sink;
    struct gs_buf received = d->received;

    d->stream = NULL;
    d->closed(d, d->complete ? gs_buf_slice(&received) : GS_SLICE_NONE);
    gs_buf_wipe(&received);
}

void
door_start(struct door *d, struct stream *s)
{
    static const struct stream_sink_ops ops = { on_room,    on_data,      on_ended,
                                                on_drained, on_connected, on_closed };

    d->stream = s;
    d->complete = false;
    gs_buf_init(&d->received, DOOR_HANDOUT_MAX);
    stream_attach(s, &ops, d);
    if (mutual_peer(s))
        on_connected(d);
}
