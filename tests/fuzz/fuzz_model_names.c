/* fuzz_model_names.c - request bodies whose model is renamed. The result has the announced length,
 * and does not depend on the pieces. */
#include <gossamer/base/buf.h>
#include <gossamer/snapshot.h>

#include "proxy/agents/providers/model_names.h"
#include "tests/fuzz/fuzz.h"

struct sink {
    struct side side;
    struct gs_buf got;
};

static void
on_data(struct side *to, struct gs_slice bytes)
{
    GS_ASSERT(bytes.len > 0);
    (void)gs_buf_put_slice(&GS_CONTAINER(to, struct sink, side)->got, bytes);
}

static void
on_end(struct side *to)
{
    (void)to;
}

static void
run(struct sink *s, struct gs_slice body, size_t piece)
{
    static const struct side_ops ops = { .data = on_data, .end = on_end };
    struct head h = { .path = body.len % 2 ? GS_SLICE("/completions") : GS_SLICE("/"),
                      .framing = FRAMING_LENGTH,
                      .length = body.len };
    const struct origin target = { .models = GS_SLICE("a\0a-longer-name\0*\0b\0"),
                                   .header_count = 1 };
    struct gs_arena arena;
    struct side *side;

    s->side.ops = &ops;
    gs_buf_init(&s->got, body.len + 1024);
    gs_arena_init(&arena, NULL, 0, 1024);
    side = model_names_wrap(model_names_new(&target, &h, &arena), &s->side);
    for (size_t at = 0; at < body.len; at += piece)
        side_data(side, gs_slice(body.ptr + at, piece));
    side_end(side);
    GS_ASSERT(s->got.len == h.length);
    gs_arena_fini(&arena);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct sink whole, pieces;

    if (size == 0)
        return 0;
    run(&whole, gs_slice(data, size), size);
    run(&pieces, gs_slice(data, size), 1);
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&whole.got), gs_buf_slice(&pieces.got)));
    gs_buf_fini(&whole.got);
    gs_buf_fini(&pieces.got);
    return 0;
}
