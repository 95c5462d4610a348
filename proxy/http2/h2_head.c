/* h2_head.c - collects the fields of a head or of trailers, within the limits of the session.
 * nghttp2 has checked them: names are in lower case, pseudo-headers come first, and Content-Length
 * matches the body. */
#include "proxy/http2/h2_parts.h"

static struct h2_head *
head_new(void)
{
    struct h2_head *h = gs_zalloc(sizeof(*h));

    gs_arena_init(&h->arena, NULL, 0, 1024);
    return h;
}

void
h2_head_free(struct h2 *m, struct h2_head *h)
{
    if (!h)
        return;
    gs_block_pool_charge(&m->loop->blocks, &h->charged, 0);
    gs_arena_fini(&h->arena);
    gs_free(h);
}

struct h2_head *
h2_head_copy(const struct head *from)
{
    struct h2_head *h = head_new();

    h->head = *from;
    head_keep(&h->head, &h->arena);
    return h;
}

/* ---- receiving ---- */

void
h2_head_start(struct h2_stream *hs)
{
    struct h2 *m = hs->h2;

    if (hs->head)
        return;
    hs->head = head_new();
    hs->head->head.fields =
        gs_arena_alloc(&hs->head->arena, m->header_fields_max * sizeof(struct field));
    m->partial_heads++;
    m->last_head_ms = m->loop->now_ms;
}

struct h2_head *
h2_head_take(struct h2_stream *hs)
{
    struct h2_head *h = hs->head;

    if (!h)
        return NULL;
    GS_ASSERT(hs->h2->partial_heads > 0);
    hs->h2->partial_heads--;
    hs->head = NULL;
    return h;
}

static void
keep_field(struct h2_head *to, struct gs_slice name, struct gs_slice value)
{
    struct head *h = &to->head;
    uint64_t status;
    struct field *f;

    value = gs_arena_copy(&to->arena, value);
    if (gs_slice_eq(name, GS_SLICE(":method"))) {
        h->method = value;
    } else if (gs_slice_eq(name, GS_SLICE(":authority"))) {
        h->authority = value;
    } else if (gs_slice_eq(name, GS_SLICE(":path"))) {
        h->target = h->path = value;
    } else if (gs_slice_eq(name, GS_SLICE(":status")) && gs_slice_to_u64(value, &status)) {
        h->status = (unsigned)status;
    } else if (name.ptr[0] != ':') {
        f = &h->fields[h->count++];
        *f = (struct field){ gs_arena_copy(&to->arena, name), value, field_id_of(name), false };
        if (f->id == FIELD_CONTENT_LENGTH)
            f->dropped = h->has_length = gs_slice_to_u64(value, &h->length);
    }
}

bool
h2_head_put(struct h2_stream *hs, struct gs_slice name, struct gs_slice value)
{
    struct h2 *m = hs->h2;
    struct h2_head *h = hs->head;

    GS_ASSERT(h);
    h->bytes += name.len + value.len;
    if (name.len == 0 || h->bytes > m->header_bytes_max || h->head.count == m->header_fields_max ||
        (h->bytes > BUDGET_STREAM_BYTES && m->loop->blocks.pressure == GS_PRESSURE_FULL)) {
        if (!h->too_large)
            h2_refused(m, REASON_MUX_HEADERS);
        h->too_large = true;
        return false;
    }
    keep_field(h, name, value);
    gs_block_pool_charge(&m->loop->blocks, &h->charged,
                         sizeof(*h) + m->header_fields_max * sizeof(struct field) + h->bytes);
    return true;
}

void
h2_head_describe(struct h2_stream *hs)
{
    struct head *h = &hs->head->head;

    h->minor = 1;
    h->keep_alive = true;
    h->is_request = h->method.len > 0;
    h->is_head = gs_slice_eq(h->method, GS_SLICE("HEAD"));
    h->is_connect = gs_slice_eq(h->method, GS_SLICE("CONNECT"));
    h->idempotent = head_method_is_idempotent(h->method);
    if (hs->head->ends_stream || (!h->is_request && head_is_interim(h)))
        h->framing = FRAMING_NONE;
    else
        h->framing = h->has_length ? FRAMING_LENGTH : FRAMING_CHUNKED;
}
