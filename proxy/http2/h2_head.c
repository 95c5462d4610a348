/* h2_head.c - collects the fields of a head or of trailers, within the limits of the session.
 * nghttp2 has checked them: names are in lower case, pseudo-headers come first, and Content-Length
 * matches the body. */
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>

#include "proxy/http2/h2_parts.h"

#define TEXT_BYTES 1024 /* enough for most heads */
#define USUAL_FIELDS 64 /* enough for most heads; with more, the array moves to the arena */

/* The result has room for `fields` fields and TEXT_BYTES of text. h: memory to reuse, or NULL. */
static struct h2_head *
head_new(struct h2_head *h, size_t fields)
{
    size_t fields_bytes = fields * sizeof(struct field);

    if (!h)
        h = gs_alloc(sizeof(*h) + fields_bytes + TEXT_BYTES);
    *h = (struct h2_head){ .head.fields = fields > 0 ? (struct field *)(void *)(h + 1) : NULL };
    gs_arena_init(&h->arena, (char *)(h + 1) + fields_bytes, TEXT_BYTES, TEXT_BYTES);
    return h;
}

void
h2_head_free(struct h2 *m, struct h2_head *h)
{
    if (!h)
        return;
    if (h->charged > 0)
        gs_block_pool_charge(&m->loop->blocks, &h->charged, 0);
    gs_arena_fini(&h->arena);
    if (!GS_ASAN && !m->spare && h->head.fields == (struct field *)(void *)(h + 1) && h->bytes > 0)
        m->spare = h;
    else
        gs_free(h);
}

struct h2_head *
h2_head_copy(struct h2 *m, const struct head *from)
{
    struct h2_head *h = head_new(NULL, 0);

    h->head = *from;
    head_keep(&h->head, &h->arena);
    gs_block_pool_charge(&m->loop->blocks, &h->charged, sizeof(*h) + h->arena.total);
    return h;
}

/* ---- receiving ---- */

static size_t
usual_fields(const struct h2 *m)
{
    return m->header_fields_max < USUAL_FIELDS ? m->header_fields_max : USUAL_FIELDS;
}

size_t
h2_head_size(const struct h2 *m)
{
    return sizeof(struct h2_head) + usual_fields(m) * sizeof(struct field) + TEXT_BYTES;
}

void
h2_head_start(struct h2_stream *hs)
{
    struct h2 *m = hs->h2;

    if (hs->head)
        return;
    hs->head = head_new(m->spare, usual_fields(m));
    m->spare = NULL;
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
    if (name.ptr[0] != ':') {
        if (h->count == USUAL_FIELDS)
            h->fields = memcpy(gs_arena_alloc(&to->arena, HEAD_FIELDS_MAX * sizeof(*f)), h->fields,
                               USUAL_FIELDS * sizeof(*f));
        f = &h->fields[h->count++];
        *f = (struct field){ gs_arena_copy(&to->arena, name), value, field_id_of(name), false };
        if (f->id == FIELD_CONTENT_LENGTH)
            f->dropped = h->has_length = gs_slice_to_u64(value, &h->length);
    } else if (gs_slice_eq(name, GS_SLICE(":path"))) {
        h->target = h->path = value;
    } else if (gs_slice_eq(name, GS_SLICE(":method"))) {
        h->method = value;
    } else if (gs_slice_eq(name, GS_SLICE(":authority"))) {
        h->authority = value;
    } else if (gs_slice_eq(name, GS_SLICE(":status")) && gs_slice_to_u64(value, &status)) {
        h->status = (unsigned)status;
    }
}

/* Marks the head as refused. Returns true if it should still be read to its end, so that a client
 * of the proxy gets a response that names the limit. A few bytes of HPACK can stand for megabytes,
 * so that is done only up to twice the limit. */
static bool
refuse_head(struct h2_stream *hs, enum reason why)
{
    struct h2 *m = hs->h2;
    struct h2_head *h = hs->head;

    if (h->refused == REASON_NONE)
        h->refused = why;
    if (m->forwards && m->role == H2_SERVER && h->bytes <= 2 * m->header_bytes_max)
        return true;
    hs->failure = why == REASON_MEMORY ? why : REASON_UPSTREAM_HEAD_LARGE;
    h2_refused(m, why == REASON_MEMORY ? REASON_MUX_OVERLOAD : REASON_MUX_HEADERS);
    return false;
}

static bool
ends_request(const struct h2_stream *hs)
{
    return hs->h2->forwards && hs->h2->role == H2_SERVER && !gs_fsm_is(&hs->fsm, HS_HEADERS);
}

/* Returns true if a large block of headers must be refused for lack of memory. Those of a new
 * request are refused whenever the memory limit is reached. Those of a response, and trailers, are
 * refused only if this worker also has to free memory. They cannot be exempt, because with HPACK
 * one read can expand to megabytes. */
static bool
lacks_memory(const struct h2_stream *hs)
{
    const struct gs_block_pool *pool = &hs->h2->loop->blocks;

    return pool->pressure == GS_PRESSURE_FULL && (pool->overrun || gs_fsm_is(&hs->fsm, HS_HEADERS));
}

static inline bool
exceeds_limits(const struct h2 *m, const struct h2_stream *hs, const struct h2_head *h)
{
    return h->bytes > m->header_bytes_max || h->head.count == m->header_fields_max ||
           (h->bytes > TRAILER_BYTES_MAX && ends_request(hs));
}

bool
h2_head_put(struct h2_stream *hs, struct gs_slice name, struct gs_slice value)
{
    struct h2 *m = hs->h2;
    struct h2_head *h = hs->head;

    GS_ASSERT(h);
    h->bytes += name.len + value.len;
    if (name.len == 0 || h->refused != REASON_NONE || exceeds_limits(m, hs, h))
        return refuse_head(hs, REASON_HEAD_TOO_LARGE);
    if (h->bytes > OVERLOAD_STREAM_BYTES && lacks_memory(hs))
        return refuse_head(hs, REASON_MEMORY);
    keep_field(h, name, value);
    /* A small head needs no charge, because a connection receives only one head at a time. */
    if (h->bytes > TEXT_BYTES || h->head.count > USUAL_FIELDS)
        h2_head_charge(m, h);
    return true;
}

void
h2_head_charge(struct h2 *m, struct h2_head *h)
{
    size_t more = h->head.count > USUAL_FIELDS ? HEAD_FIELDS_MAX * sizeof(struct field) : 0;

    gs_block_pool_charge(&m->loop->blocks, &h->charged,
                         h2_head_size(m) - TEXT_BYTES + h->bytes + more);
}

void
h2_head_describe(struct h2_stream *hs)
{
    struct head *h = &hs->head->head;

    h->minor = 1;
    h->http2 = true;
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
