/* fuzz_mcp_list.c - messages of an MCP server, for a caller that may use all names but those with a
 * "d". jansson is the oracle: the result is the same document without those items. */
#include <jansson.h>

#include <gossamer/limits/agents.h>

#include "proxy/agents/calls/mcp_list.h"
#include "tests/fuzz/fuzz.h"

#define FLAGS (JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL | JSON_DECODE_ANY)

static bool
allows(struct mcp_list *l, const struct mcp_call *c)
{
    (void)l;
    return !c->unreadable && gs_slice_find(c->values[MCP_NAME], 'd') < 0;
}

/* Both are lists of tools. Those that are left must be the server's, in its order. */
static void
check_tools(const json_t *before, const json_t *after)
{
    size_t at = 0;

    for (size_t i = 0; i < json_array_size(after); i++, at++) {
        const json_t *name = json_object_get(json_array_get(after, i), "name");

        GS_ASSERT(!name || (json_is_string(name) && !strchr(json_string_value(name), 'd')));
        while (at < json_array_size(before) &&
               !json_equal(json_array_get(before, at), json_array_get(after, i)))
            at++;
        GS_ASSERT(at < json_array_size(before));
    }
}

static const json_t *
in_result(const json_t *message, const char *key)
{
    return json_object_get(json_object_get(message, "result"), key);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_buf out = { .max = 2 * size + 16 };
    struct mcp_list l = { allows, &out };
    json_t *before = json_loadb((const char *)data, size, FLAGS, NULL), *after = NULL;

    if (size > 0)
        mcp_list_filter(&l, gs_slice(data, size));
    GS_ASSERT(l.flaw || l.is_found || !json_is_array(in_result(before, "tools")));
    if (before && l.is_found && !l.flaw) {
        after = json_loadb(out.ptr, out.len, FLAGS, NULL);
        GS_ASSERT(after);
        check_tools(in_result(before, "tools"), in_result(after, "tools"));
        GS_ASSERT(!in_result(before, "cacheScope") ||
                  strcmp(json_string_value(in_result(after, "cacheScope")), "private") == 0);
        GS_ASSERT(!in_result(before, "nextCursor") ||
                  json_equal(in_result(before, "nextCursor"), in_result(after, "nextCursor")));
    }
    GS_ASSERT(l.id.len <= MCP_ID_BYTES_MAX && gs_slice_find(l.id, '\n') < 0);
    json_decref(before);
    json_decref(after);
    gs_buf_fini(&out);
    return 0;
}
