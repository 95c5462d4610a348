/* fuzz_mcp_read.c - bodies of MCP requests. If one is readable, jansson finds the same values. If
 * jansson finds an object, its syntax is accepted. The first line may be an Mcp-Name header. */
#include <jansson.h>

#include "proxy/agents/read/mcp_read.h"
#include "tests/fuzz/fuzz.h"

#define FLAGS (JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL | JSON_DECODE_ANY)

static bool
is_same(struct gs_slice ours, const json_t *theirs)
{
    if (!theirs)
        return !ours.ptr;
    return ours.ptr && json_is_string(theirs) &&
           gs_slice_eq(ours, gs_slice(json_string_value(theirs), json_string_length(theirs)));
}

/* RFC 8259 allows these, but jansson cannot store them. */
static bool
is_beyond_jansson(const json_error_t *e)
{
    return json_error_code(e) == json_error_numeric_overflow ||
           json_error_code(e) == json_error_null_byte_in_key ||
           gs_slice_starts(gs_slice_str(e->text), GS_SLICE("invalid Unicode"));
}

static void
compare(const struct mcp_call *c, const json_t *message)
{
    struct gs_slice method = c->values[MCP_METHOD];
    const char *key = gs_slice_among(method, "tools/call prompts/get") ? "name"
                      : gs_slice_among(method, "resources/read")       ? "uri"
                                                                       : NULL;

    GS_ASSERT(json_is_object(message));
    GS_ASSERT(is_same(method, json_object_get(message, "method")));
    GS_ASSERT(is_same(c->values[MCP_NAME],
                      key ? json_object_get(json_object_get(message, "params"), key) : NULL));
}

/* It is copied into a response. */
static void
check_id(struct gs_slice text, const json_t *wanted)
{
    json_error_t error;
    json_t *id = json_loadb(text.ptr, text.len, FLAGS, &error);

    GS_ASSERT(json_is_string(id) || json_is_number(id) || (!id && is_beyond_jansson(&error)));
    GS_ASSERT(!wanted || json_equal(id, wanted));
    json_decref(id);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct field fields[] = { { GS_SLICE("accept"), GS_SLICE("text/event-stream") },
                              { GS_SLICE("mcp-name") } };
    struct gs_slice body = gs_slice(data, size);
    struct head h = { .fields = fields, .count = 1, .framing = FRAMING_CHUNKED };
    char text[100] = "";
    struct gs_arena arena;
    struct mcp_call c;
    json_error_t error;
    json_t *message;

    if (gs_slice_starts(body, GS_SLICE("=")))
        (void)gs_slice_cut(&body, '\n', &fields[h.count++].value);
    if (body.len == 0)
        return 0;
    gs_arena_init(&arena, NULL, 0, 4096);
    c = mcp_read(&h, body, NULL, &arena);
    mcp_read_describe(&c, text, sizeof(text));
    message = json_loadb(body.ptr, body.len, FLAGS, &error);
    if (!c.unreadable && message)
        compare(&c, message);
    else if (!c.unreadable)
        GS_ASSERT(is_beyond_jansson(&error));
    else if (json_is_object(message) && gs_slice_find(body, '\0') < 0) /* it skips some of them */
        GS_ASSERT(!strstr(c.unreadable, "not one JSON object"));
    if (c.id.len > 0)
        check_id(c.id, c.unreadable ? NULL : json_object_get(message, "id"));
    json_decref(message);
    gs_arena_fini(&arena);
    return 0;
}
