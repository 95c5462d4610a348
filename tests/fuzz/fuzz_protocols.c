/* fuzz_protocols.c - requests and replies of MCP and A2A. The first line is the path, and the rest
 * is the body. A tool's name is always a valid label, and nothing depends on the pieces. */
#include <gossamer/base/check.h>
#include <gossamer/stats.h>

#include "proxy/agents/read/protocols.h"
#include "tests/fuzz/fuzz.h"

static struct gs_slice
piece_at(struct gs_slice all, size_t at, size_t step)
{
    return gs_slice(all.ptr + at, all.len - at < step ? all.len - at : step);
}

/* These return a hash of what they have read. */
static uint64_t
read_request(struct gs_slice path, struct gs_slice body, size_t step)
{
    struct head h = { .method = GS_SLICE("GET"), .path = path, .idempotent = body.len == 0 };
    struct protocol_request r = { NULL };
    struct lexer l;

    (void)protocol_read_path(&r, &h, path.len % 2);
    protocol_begin_request(&r, &l);
    for (size_t at = 0; at < body.len; at += step)
        protocol_read_request(&r, &l, piece_at(body, at, step));
    GS_ASSERT(memchr(r.tool, 0, sizeof(r.tool)) && stat_is_label(gs_slice_str(r.tool)));
    return gs_hash(r.tool, strlen(r.tool), r.task + 3 * r.context + (uintptr_t)r.method);
}

static uint64_t
read_replies(enum protocol protocol, size_t is_stream, struct gs_slice body, size_t step)
{
    struct field type = { GS_SLICE("content-type"), GS_SLICE("text/event-stream") };
    const struct method m = { "", protocol };
    struct protocol_reply r;
    struct lexer l;
    uint64_t all = 0;

    protocol_begin_reply(&m, &l, &(struct head){ .fields = &type, .count = is_stream });
    for (size_t at = 0; at < body.len; at += step) {
        for (struct gs_slice rest = piece_at(body, at, step); protocol_read_reply(&r, &l, &rest);)
            all = all * 31 + r.task + 3 * r.context + r.state + 8u * r.has_error +
                  16u * r.is_tool_error +
                  32u * protocol_error_of(&(struct protocol_request){ &m }, r.code);
    }
    return all;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice body = gs_slice(data, size), path;
    size_t step = 2 + size % 40;

    if (!gs_slice_cut(&body, '\n', &path) || path.len == 0)
        return 0;
    if (gs_slice_starts(body, GS_SLICE("{")))
        (void)protocol_sniff(body);
    GS_ASSERT(read_request(path, body, 1) == read_request(path, body, step));
    for (unsigned way = 0; way < 2 * (PROTOCOL_RESPONSES + 1); way++)
        GS_ASSERT(read_replies(way / 2, way % 2, body, 1) ==
                  read_replies(way / 2, way % 2, body, step));
    return 0;
}
