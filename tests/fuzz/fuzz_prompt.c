/* fuzz_prompt.c - requests to models. After the node's change, a body is still readable, and asks
 * for the usage. If one is readable, jansson finds the same model. */
#include <jansson.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/check.h>
#include <gossamer/limits/requests.h>
#include <gossamer/stats.h>

#include "proxy/agents/read/mcp_read.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/agents/read/prompt_read.h"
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
    if (f.asked.len == 0)
        return 0;
    GS_ASSERT(gs_slice_starts(gs_slice_from(body, f.at), f.unasked));
    gs_buf_init(&changed, size + f.asked.len);
    (void)gs_buf_put_slice(&changed, gs_slice_head(body, f.at));
    (void)gs_buf_put_slice(&changed, f.asked);
    (void)gs_buf_put_slice(&changed, gs_slice_from(body, f.at + f.unasked.len));
    after = prompt_read(gs_buf_slice(&changed), NULL);
    GS_ASSERT(after.is_readable && after.asked.len == 0 && after.model == f.model);
    gs_buf_fini(&changed);
    return 0;
}
