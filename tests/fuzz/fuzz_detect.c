/* fuzz_detect.c - the first bytes of a connection. A result does not depend on the pieces in which
 * they arrive, and a server name is always printable. And no header that identifies a caller passes
 * the watch for disguised requests, if llhttp, the parser of Node.js, would read it. */
#include <llhttp.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/head.h>
#include <gossamer/limits/http.h>

#include "proxy/tcp/detect.h"
#include "tests/fuzz/fuzz.h"

static int
on_field(llhttp_t *parser, const char *at, size_t len)
{
    const struct gs_slice *input = parser->data;

    if (field_is_identity(gs_slice(at, len)) && at + len < input->ptr + input->len &&
        at[len] == ':')
        GS_ASSERT(detect_disguise(&(struct detect_disguise){ 0 }, *input));
    return 0;
}

static void
compare_with_llhttp(struct gs_slice input)
{
    static const llhttp_settings_t settings = { .on_header_field = on_field };
    llhttp_t parser;

    llhttp_init(&parser, HTTP_REQUEST, &settings);
    parser.data = &input;
    (void)llhttp_execute(&parser, input.ptr, input.len);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char name[HOST_BYTES_MAX + 1], early[HOST_BYTES_MAX + 1], host[HOST_BYTES_MAX + 1];
    enum content content = detect_client(gs_slice(data, size));
    bool has_name = detect_server_name(gs_slice(data, size), name);
    bool has_host = detect_host(gs_slice(data, size), host);

    GS_ASSERT(size < DETECT_BYTES_MAX || (content_is_known(content) && has_name && has_host));
    for (const char *c = name; *c; c++)
        GS_ASSERT(*c > ' ' && *c <= '~' && (*c < 'A' || *c > 'Z'));
    for (size_t len = 1; len < size; len += 1 + len / 64) {
        struct gs_slice part = gs_slice(memcpy(gs_alloc(len), data, len), len);

        GS_ASSERT(!content_is_known(detect_client(part)) || detect_client(part) == content);
        GS_ASSERT(!detect_server_name(part, early) || (has_name && strcmp(early, name) == 0));
        GS_ASSERT(!detect_host(part, early) || (has_host && strcmp(early, host) == 0));
        (void)detect_http_server(part);
        gs_free((void *)(uintptr_t)part.ptr);
    }
    compare_with_llhttp(gs_slice(data, size));
    return 0;
}
