/* otlp.c - encodes trace spans as a protobuf message of OTLP, the OpenTelemetry protocol. Each
 * workload becomes an OTLP resource, so tracing tools show it as a service. */
#include "mesh/node/history/otlp.h"

#include "mesh/otlp.pb-c.h"

#define STATUS_ERROR 2
#define NEW(arena, type, init)                                                                     \
    memcpy(gs_arena_alloc(arena, sizeof(type)), &(type)init, sizeof(type))
/* Casts const away. protobuf-c only reads these values, but its structs have no const. */
#define BORROW(p) ((void *)(uintptr_t)(p))

static Otlp__Attribute *
attribute_of(struct gs_arena *a, const char *key, const char *text, uint64_t number)
{
    Otlp__Attribute *out = NEW(a, Otlp__Attribute, OTLP__ATTRIBUTE__INIT);

    out->key = BORROW(key);
    out->value = NEW(a, Otlp__Value, OTLP__VALUE__INIT);
    out->value->text = BORROW(text);
    out->value->has_number = !text;
    out->value->number = (int64_t)number;
    return out;
}

static Otlp__Span *
span_of(struct gs_arena *a, const struct span *s, uint64_t offset_ns)
{
    static const uint8_t none[sizeof(s->parent)];
    Otlp__Span *out = NEW(a, Otlp__Span, OTLP__SPAN__INIT);

    out->trace_id = (ProtobufCBinaryData){ sizeof(s->trace), BORROW(s->trace) };
    out->span_id = (ProtobufCBinaryData){ sizeof(s->id), BORROW(s->id) };
    out->parent_span_id = (ProtobufCBinaryData){ sizeof(s->parent), BORROW(s->parent) };
    out->has_parent_span_id = memcmp(s->parent, none, sizeof(none)) != 0;
    out->trace_state = s->state[0] ? BORROW(s->state) : NULL;
    out->name = BORROW(s->name);
    out->kind = (int32_t)s->kind;
    out->start_ns = s->started_ns + offset_ns;
    out->end_ns = s->ended_ns + offset_ns;
    out->attributes = gs_arena_alloc(a, s->count * sizeof(void *));
    for (const struct span_attribute *at = s->attributes; at < s->attributes + s->count; at++)
        out->attributes[out->n_attributes++] = attribute_of(a, at->key, at->text, at->number);
    if (s->error) {
        out->status = NEW(a, Otlp__Status, OTLP__STATUS__INIT);
        out->status->code = STATUS_ERROR;
        out->status->message = BORROW(s->error);
    }
    return out;
}

static Otlp__Resource *
resource_of(struct gs_arena *a, const struct otlp_source *from, const struct span *s)
{
    const char *const own[][2] = { { "service.name", s->service },
                                   { "service.namespace", s->ns },
                                   { "service.version", s->version },
                                   { "gossamer.node", from->node } };
    Otlp__Resource *out = NEW(a, Otlp__Resource, OTLP__RESOURCE__INIT);

    out->attributes = gs_arena_alloc(a, (GS_COUNT(own) + from->resource.count) * sizeof(void *));
    for (size_t i = 0; i < GS_COUNT(own); i++) {
        if (own[i][1][0])
            out->attributes[out->n_attributes++] = attribute_of(a, own[i][0], own[i][1], 0);
    }
    GS_VEC_EACH(const struct label, l, &from->resource) {
        if (!gs_slice_starts(l->name, GS_SLICE("service.")))
            out->attributes[out->n_attributes++] = attribute_of(a, l->name.ptr, l->value.ptr, 0);
    }
    return out;
}

static bool
same_workload(const struct span *a, const struct span *b)
{
    return strcmp(a->service, b->service) == 0 && strcmp(a->ns, b->ns) == 0 &&
           strcmp(a->version, b->version) == 0;
}

void
otlp_encode(const struct otlp_source *from, const struct span *list, size_t count,
            struct gs_buf *out)
{
    Otlp__Request request = OTLP__REQUEST__INIT;
    Otlp__Scope scope = OTLP__SCOPE__INIT;
    const struct span **left;
    GS_ARENA_LOCAL(a, 65536);
    Otlp__Span **next;
    size_t bytes;

    scope.name = BORROW("gossamer");
    scope.version = BORROW(from->version);
    request.resource_spans = gs_arena_alloc(&a, count * sizeof(void *));
    next = gs_arena_alloc(&a, count * sizeof(void *));
    left = gs_arena_alloc(&a, count * sizeof(void *));
    for (size_t i = 0; i < count; i++, list = list->next)
        left[i] = list;
    while (count > 0) { /* each round takes the spans of one workload */
        Otlp__ResourceSpans *group = NEW(&a, Otlp__ResourceSpans, OTLP__RESOURCE_SPANS__INIT);
        const struct span *first = left[0];
        size_t kept = 0;

        request.resource_spans[request.n_resource_spans++] = group;
        group->resource = resource_of(&a, from, first);
        group->scope_spans = NEW(&a, Otlp__ScopeSpans, OTLP__SCOPE_SPANS__INIT);
        group->scope_spans->scope = &scope;
        group->scope_spans->spans = next;
        for (size_t i = 0; i < count; i++) {
            if (same_workload(first, left[i]))
                *next++ = span_of(&a, left[i], from->wall_offset_ns);
            else
                left[kept++] = left[i];
        }
        group->scope_spans->n_spans = count - kept;
        count = kept;
    }
    bytes = otlp__request__get_packed_size(&request);
    if (gs_buf_reserve(out, bytes))
        out->len += otlp__request__pack(&request, (uint8_t *)out->ptr + out->len);
}

uint64_t
otlp_rejected(struct gs_slice response, struct gs_why *why)
{
    Otlp__Response *r = otlp__response__unpack(NULL, response.len, (const uint8_t *)response.ptr);
    const Otlp__PartialSuccess *p = r ? r->partial_success : NULL;
    uint64_t rejected = p && p->rejected_spans > 0 ? (uint64_t)p->rejected_spans : 0;

    if (rejected > 0) {
        (void)gs_refuse(why, GS_E_INVALID, "it rejects spans: %s",
                        p->error_message ?: "no reason is given");
        for (char *c = why->text; *c; c++)
            *c = (char)((unsigned char)*c < ' ' || (unsigned char)*c > '~' || *c == '"' ? '?' : *c);
    }
    if (r)
        otlp__response__free_unpacked(r, NULL);
    return rejected;
}
