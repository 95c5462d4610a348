/* mux_head.c - collects the headers of a stream, and handles them when they are complete.
 *
 *   mux_head_start ─▶ mux_head_put, each field ─▶ mux_head_complete ─┬▶ CONNECT: opened or accepted
 *                                                                └▶ other methods: mux_get.c
 */
#include "proxy/http2/h2_parts.h"

void
mux_head_start(struct mux_stream *ms)
{
    GS_ASSERT(gs_fsm_is(&ms->fsm, MS_HEADERS) || gs_fsm_is(&ms->fsm, MS_OPENING));
    if (ms->head)
        return;
    ms->head = gs_zalloc(sizeof(*ms->head));
    gs_arena_init(&ms->head->arena, NULL, 0, 1024);
    ms->mux->partial_heads++;
    ms->mux->last_head_ms = ms->mux->loop->now_ms;
}

void
mux_head_free(struct mux_stream *ms)
{
    if (!ms->head)
        return;
    gs_block_pool_charge(&ms->mux->loop->blocks, &ms->head->charged, 0);
    gs_arena_fini(&ms->head->arena);
    gs_free(ms->head);
    ms->head = NULL;
    GS_ASSERT(ms->mux->partial_heads > 0);
    ms->mux->partial_heads--;
}

static void
keep_field(struct mux_head *h, struct gs_slice name, struct gs_slice value)
{
    uint64_t status;

    GS_ASSERT(h->count < MUX_HEADER_FIELDS_MAX);
    GS_ASSERT(h->bytes <= MUX_HEADER_BYTES_MAX);
    value = gs_arena_copy(&h->arena, value);
    if (gs_slice_eq(name, GS_SLICE(":method")))
        h->method = value;
    else if (gs_slice_eq(name, GS_SLICE(":authority")))
        h->authority = value;
    else if (gs_slice_eq(name, GS_SLICE(":path")))
        h->path = value;
    else if (gs_slice_eq(name, GS_SLICE(":status")) && gs_slice_to_u64(value, &status))
        h->status = (unsigned)status; /* nghttp2 has checked the three digits */
    else if (name.ptr[0] != ':')
        h->fields[h->count++] =
            (struct field){ .name = gs_arena_copy(&h->arena, name), .value = value };
}

bool
mux_head_put(struct mux_stream *ms, struct gs_slice name, struct gs_slice value)
{
    struct mux *m = ms->mux;
    struct mux_head *h = ms->head;

    GS_ASSERT(h);
    h->bytes += name.len + value.len;
    if (name.len == 0 || h->bytes > MUX_HEADER_BYTES_MAX || h->count == MUX_HEADER_FIELDS_MAX ||
        (h->bytes > BUDGET_STREAM_BYTES && m->loop->blocks.pressure == GS_PRESSURE_FULL)) {
        if (!h->too_large)
            mux_refused(m, REASON_MUX_HEADERS);
        h->too_large = true;
        return false;
    }
    keep_field(h, name, value);
    gs_block_pool_charge(&m->loop->blocks, &h->charged, sizeof(*h) + h->bytes);
    return true;
}

static struct gs_slice
field_of(const struct mux_head *h, struct gs_slice name)
{
    for (size_t i = 0; i < h->count; i++) {
        if (gs_slice_eq(h->fields[i].name, name))
            return h->fields[i].value;
    }
    return GS_SLICE_NONE;
}

static void
request_complete(struct mux_stream *ms)
{
    struct mux *m = ms->mux;
    const struct mux_head *h = ms->head;
    struct mux_request r = { .authority = h->authority,
                             .service = field_of(h, GS_SLICE("gossamer-service")),
                             .caller = field_of(h, GS_SLICE("gossamer-caller")) };

    if (!gs_slice_eq(h->method, GS_SLICE("CONNECT"))) {
        mux_get_begin(ms);
    } else if (!gs_slice_eq(field_of(h, GS_SLICE("gossamer-stream")), GS_SLICE("1")) ||
               r.service.len == 0 || r.authority.len == 0) {
        mux_refused(m, REASON_MUX_HEADERS);
        mux_refuse(&ms->base, 400, OUTCOME_NOT_PROCESSED);
    } else if (!m->events->opened) {
        mux_refuse(&ms->base, 501, OUTCOME_NOT_PROCESSED);
    } else {
        m->events->opened(m->arg, &ms->base, &r);
        GS_ASSERT(!gs_fsm_is(&ms->fsm, MS_HEADERS)); /* accepted or refused */
        GS_ASSERT(gs_fsm_is(&ms->fsm, MS_CLOSING) || ms->base.sink_ops);
    }
}

static void
response_complete(struct mux_stream *ms)
{
    struct mux_refusal response = { .status = ms->head->status };

    if (response.status < 200)
        return;
    if (ms->call) {
        mux_get_response(ms);
        return;
    }
    response.outcome = mux_outcome_parse(field_of(ms->head, GS_SLICE("gossamer-outcome")));
    mux_stream_response(ms, response);
}

void
mux_head_complete(struct mux_stream *ms)
{
    GS_ASSERT(ms->head);
    if (ms->mux->role == MUX_SERVER)
        request_complete(ms);
    else
        response_complete(ms);
}
