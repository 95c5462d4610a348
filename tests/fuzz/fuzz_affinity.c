/* fuzz_affinity.c - the input as a client's session, path and cookie, and as a server's event
 * stream. What the client gets of that stream does not depend on the pieces. */
#include <gossamer/base/alloc.h>
#include <gossamer/route.h>

#include "proxy/exchange/exchange.h"
#include "tests/fuzz/fuzz.h"

#define TAG UINT64_C(0x0123456789abcdef)

static const struct origin target = { .is_target = true,
                                      .authority = { "a.test", 6 },
                                      .base_path = { "/v1", 3 } };
static const struct endpoint endpoint = { .hash = TAG, .origin = &target };

struct sink {
    struct side side;
    struct gs_buf got;
};

static void
on_data(struct side *to, struct gs_slice bytes)
{
    GS_ASSERT(bytes.len > 0);
    GS_ASSERT(gs_buf_put_slice(&GS_CONTAINER(to, struct sink, side)->got, bytes) == GS_E_OK);
}

static struct exchange *
exchange_of(struct head request)
{
    struct exchange *x = gs_zalloc(sizeof(*x));

    gs_arena_init(&x->arena, NULL, 0, 1024);
    x->attempt.endpoint = &endpoint;
    x->head = request;
    return x;
}

static void
end(struct exchange *x)
{
    gs_arena_fini(&x->arena);
    gs_free(x);
}

static void
read_stream(struct sink *s, struct gs_slice stream, size_t piece)
{
    static const struct side_ops ops = { .data = on_data };
    struct field type = { .name = GS_SLICE("content-type"),
                          .value = GS_SLICE("text/event-stream") };
    struct exchange *x = exchange_of((struct head){ .idempotent = true });

    s->side.ops = &ops;
    gs_buf_init(&s->got, stream.len + 64);
    x->downstream = &s->side;
    affinity_on_response(
        x,
        &(struct head){ .status = 200, .framing = FRAMING_CHUNKED, .fields = &type, .count = 1 });
    GS_ASSERT(x->affinity.announcement);
    for (size_t at = 0; at < stream.len; at += piece) {
        struct gs_slice rest = gs_slice(stream.ptr + at, piece);

        if (x->affinity.announcement)
            rest = affinity_on_data(x, rest);
        if (rest.len > 0)
            side_data(&s->side, rest);
    }
    end(x);
}

/* A server's session comes back to it as it was. */
static void
read_session(struct gs_slice text)
{
    struct field f = { .name = GS_SLICE("mcp-session-id"), .value = text, .id = FIELD_MCP_SESSION };
    struct head h = { .path = GS_SLICE("/"), .fields = &f, .count = 1, .has_mcp_session = true };
    struct exchange *x = exchange_of(h);

    affinity_on_response(x, &h);
    GS_ASSERT(route_take_session(&h) == TAG);
    GS_ASSERT(gs_slice_eq(f.value, gs_slice_trim(text)));
    (void)route_take_session(&h); /* now the client has chosen it */
    end(x);
}

static void
read_path(struct gs_slice text)
{
    struct head h = { .path = text };
    bool may_have = affinity_may_have_session(&h);

    if (route_take_session(&h) != 0)
        GS_ASSERT(may_have && h.path.len < text.len);
    GS_ASSERT(affinity_session_key(&h) != 0);
}

static void
read_key(struct gs_slice text, struct hash_policy hash)
{
    const struct route_backend backends[] = { { .weight = 0 }, { .weight = 7 }, { .weight = 0 } };
    const struct route_rule rule = { .backends = backends, .backend_count = 3, .weight_total = 7 };
    const struct subset subset = { .balance = &(struct balance_policy){ .hash = hash } };
    struct field f = { .name = GS_SLICE("cookie"), .value = text };
    struct exchange *x = exchange_of((struct head){ .path = text, .fields = &f, .count = 1 });

    x->route.subset = &subset;
    affinity_on_request(x);
    GS_ASSERT(affinity_backend_of_key(&rule, x->affinity.key) == &backends[1]);
    end(x);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice text = gs_slice(data, size);
    struct sink whole, pieces;

    if (size == 0)
        return 0;
    if (gs_slice_find(text, '\0') < 0) /* both codecs refuse it in a header */
        read_session(text);
    read_path(text);
    read_key(text, (struct hash_policy){ HASH_COOKIE, GS_SLICE("c") });
    read_key(text, (struct hash_policy){ HASH_FIELD, GS_SLICE("?user") });
    read_stream(&whole, text, size);
    read_stream(&pieces, text, 1);
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&whole.got), gs_buf_slice(&pieces.got)));
    gs_buf_fini(&whole.got);
    gs_buf_fini(&pieces.got);
    return 0;
}
