/* fuzz_prompt.c - requests to models. After the node's change, a body is still readable, and asks
 * for the usage. If one is readable, jansson finds the same model. */
#include <jansson.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/check.h>
#include <gossamer/limits/requests.h>
#include <gossamer/stats.h>

#include "proxy/agents/read/mcp_read.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/agents/read/prompt_stream.h"
#include "tests/fuzz/fuzz.h"

/* The name of the model is safe to log, wherever it comes from. */
static void
check_model(struct gs_slice path, const struct prompt_facts *body)
{
    struct head h = { .method = GS_SLICE("POST"), .path = path, .length = 1 };
    struct gs_arena arena;
    struct named_model m;

    gs_arena_init(&arena, NULL, 0, 1024);
    m = model_read(&h, body, &arena);
    GS_ASSERT(!m.name.ptr || (m.name.len <= MODEL_NAME_MAX && stat_is_label(m.name)));
    gs_arena_fini(&arena);
}

/* A large body is validated in steps, which must not change what the node reads in it. */
static void
check_outline(struct gs_slice body, const struct prompt_facts *plain)
{
    GS_BUF_LOCAL(outer, 4096);
    GS_BUF_LOCAL(inner, 4096);
    struct json_outline o = { body, { &outer, &inner } };
    struct prompt_facts f;

    for (size_t steps = 0; !json_outline_advance(&o, body.len % 61 + 1); steps++)
        GS_ASSERT(steps <= 4 * body.len + 4);
    f = prompt_read(body, &o);
    GS_ASSERT(f.is_readable == plain->is_readable);
    GS_ASSERT(!f.is_readable || (f.model == plain->model && f.at == plain->at));
}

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
on_end(struct side *to GS_UNUSED)
{
}

static bool
on_facts(struct prompt_stream *s GS_UNUSED, const struct prompt_facts *f GS_UNUSED,
         bool is_final GS_UNUSED)
{
    return true;
}

static struct gs_buf
stream_through(struct gs_slice body, size_t piece, bool may_ask)
{
    static const struct side_ops ops = { .data = on_data, .end = on_end };
    GS_BUF_LOCAL(small, 2 * PROMPT_MEMBER_BYTES);
    struct sink sink = { { &ops }, { .max = body.len + 100 } };
    struct prompt_stream s = { on_facts, &small, may_ask, may_ask };
    struct side *side = prompt_stream_wrap(&s, &sink.side);

    for (size_t at = 0; at < body.len; at += piece)
        side_data(side, gs_slice(body.ptr + at, GS_MIN(piece, body.len - at)));
    side_end(side);
    return sink.got;
}

/* A prompt that streams through has the announced length, whatever its pieces. It means the same as
 * `edited`, which it would be if it was held. */
static void
check_stream(struct gs_slice body, struct gs_slice edited, bool is_readable)
{
    struct gs_buf whole = stream_through(body, body.len, true),
                  pieces = stream_through(body, 1, true);
    struct gs_buf unasked = stream_through(body, 7, false);
    json_t *wanted = json_loadb(edited.ptr, edited.len, 0, NULL);
    json_t *got = json_loadb(whole.ptr, whole.len, 0, NULL);

    GS_ASSERT(whole.len == body.len + PROMPT_STREAM_ROOM);
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&whole), gs_buf_slice(&pieces)));
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&unasked), body));
    GS_ASSERT(!is_readable || !wanted || body.len >= PROMPT_MEMBER_BYTES - 2 ||
              json_equal(got, wanted));
    json_decref(wanted);
    json_decref(got);
    gs_buf_fini(&whole);
    gs_buf_fini(&pieces);
    gs_buf_fini(&unasked);
}

static void
compare_with_jansson(struct gs_slice body, const struct prompt_facts *f)
{
    const size_t flags = JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL | JSON_DECODE_ANY;
    json_error_t e;
    json_t *all = json_loadb(body.ptr, body.len, flags, &e), *ours;

    if (!all) { /* RFC 8259 allows these, but jansson cannot store them */
        GS_ASSERT(json_error_code(&e) == json_error_numeric_overflow ||
                  json_error_code(&e) == json_error_null_byte_in_key ||
                  json_error_code(&e) == json_error_stack_overflow ||
                  gs_slice_starts(gs_slice_str(e.text), GS_SLICE("invalid Unicode")));
        return;
    }
    ours = json_loadb(f->model_json.ptr ?: "", f->model_json.len, flags, &e);
    GS_ASSERT(json_is_object(all));
    GS_ASSERT(ours ? json_equal(ours, json_object_get(all, "model"))
                   : !json_object_get(all, "model"));
    json_decref(ours);
    json_decref(all);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice body = gs_slice(data, size);
    struct prompt_facts f = prompt_read(body, NULL), after;
    struct gs_buf changed;

    check_outline(body, &f);
    if (f.is_readable)
        compare_with_jansson(body, &f);
    check_model(GS_SLICE("/v1/responses"), &f);
    check_model(body, &(struct prompt_facts){ .is_readable = true });
    if (f.asked.len == 0) {
        check_stream(body, body, f.is_readable);
        return 0;
    }
    GS_ASSERT(gs_slice_starts(gs_slice_from(body, f.at), f.unasked));
    gs_buf_init(&changed, size + f.asked.len);
    (void)gs_buf_put_slice(&changed, gs_slice_head(body, f.at));
    (void)gs_buf_put_slice(&changed, f.asked);
    (void)gs_buf_put_slice(&changed, gs_slice_from(body, f.at + f.unasked.len));
    check_stream(body, gs_buf_slice(&changed), true);
    after = prompt_read(gs_buf_slice(&changed), NULL);
    GS_ASSERT(after.is_readable && after.asked.len == 0 && after.model == f.model);
    gs_buf_fini(&changed);
    return 0;
}
