/* health_grpc.c - encodes the request of a gRPC health check, and decodes its response. */
#include "mesh/node/instances/health_grpc.h"

#include <endian.h>

#include "mesh/health.pb-c.h"

#define PREFIX_BYTES 5 /* a gRPC message starts with a flag for compression and a 4-byte length */
#define TEXT_SHOWN 50  /* how many bytes of grpc-message an error shows */

enum { STATUS_OK = 0, STATUS_NOT_FOUND = 5, STATUS_UNIMPLEMENTED = 12 };
enum { SERVING = 1 };

void
health_grpc_request(const char *service, struct gs_buf *out)
{
    uint8_t bytes[HEALTH_GRPC_BYTES_MAX] = { 0 };
    Health__Request request;
    uint32_t length;

    health__request__init(&request);
    request.service = (char *)(uintptr_t)service;
    GS_ASSERT(health__request__get_packed_size(&request) <= sizeof(bytes) - PREFIX_BYTES);
    length = htobe32((uint32_t)health__request__pack(&request, bytes + PREFIX_BYTES));
    memcpy(bytes + 1, &length, sizeof(length));
    (void)gs_buf_put(out, bytes, PREFIX_BYTES + be32toh(length));
}

static bool
is_safe_in_log(char c)
{
    return c >= ' ' && c <= '~' && c != '"' && c != '\\';
}

/* The start of grpc-message, as far as it is safe in a log line. */
static struct gs_slice
message_of(const struct head *h)
{
    const struct field *f = head_find(h, GS_SLICE("grpc-message"));
    struct gs_slice text = { f ? f->value.ptr : "", 0 };

    while (f && text.len < f->value.len && text.len < TEXT_SHOWN &&
           is_safe_in_log(text.ptr[text.len]))
        text.len++;
    return text;
}

bool
health_grpc_fields(struct health_grpc_response *r, const struct head *h)
{
    const struct field *f = head_find(h, GS_SLICE("grpc-status"));
    struct gs_slice message = message_of(h);
    uint64_t status = STATUS_OK;

    r->has_status = r->has_status || f;
    if (r->error.text[0])
        return false;
    if (!f && h->status > 200)
        (void)gs_refuse(&r->error, GS_E_IO, "HTTP status %u, which is not gRPC", h->status);
    else if (f && (!gs_slice_to_u64(f->value, &status) || status > UINT8_MAX))
        (void)gs_refuse(&r->error, GS_E_IO, "grpc-status is not valid");
    else if (status == STATUS_NOT_FOUND)
        (void)gs_refuse(&r->error, GS_E_IO, "NOT_FOUND, the server has no status for this name");
    else if (status == STATUS_UNIMPLEMENTED)
        (void)gs_refuse(&r->error, GS_E_IO, "UNIMPLEMENTED, the server has no health service");
    else if (status != STATUS_OK)
        (void)gs_refuse(&r->error, GS_E_IO, "gRPC status %u%s%.*s", (unsigned)status,
                        message.len > 0 ? ", " : "", GS_SLICE_FMT(message));
    return !r->error.text[0];
}

bool
health_grpc_data(struct health_grpc_response *r, struct gs_slice bytes)
{
    if (!r->error.text[0] && bytes.len > sizeof(r->body) - r->len)
        (void)gs_refuse(&r->error, GS_E_LIMIT, "the response is too large");
    if (r->error.text[0])
        return false;
    gs_slice_copy(r->body + r->len, bytes);
    r->len += bytes.len;
    return true;
}

/* Decodes the response body. Returns NULL unless it is exactly one uncompressed message. */
static Health__Response *
unpack(const struct health_grpc_response *r)
{
    uint32_t length;

    memcpy(&length, r->body + 1, sizeof(length));
    if (r->len < PREFIX_BYTES || r->body[0] != 0 || be32toh(length) != r->len - PREFIX_BYTES)
        return NULL;
    return health__response__unpack(NULL, r->len - PREFIX_BYTES,
                                    (const uint8_t *)r->body + PREFIX_BYTES);
}

bool
health_grpc_passed(const struct health_grpc_response *r, struct gs_why *why)
{
    static const char *const names[] = { "UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN" };
    Health__Response *response = r->error.text[0] || !r->has_status ? NULL : unpack(r);
    uint32_t status = response ? (uint32_t)response->status : 0;

    if (r->error.text[0])
        *why = r->error;
    else if (!response)
        (void)gs_refuse(why, GS_E_IO, "the response %s",
                        r->has_status ? "is not valid" : "has no grpc-status");
    else
        (void)gs_refuse(why, GS_E_IO, "%s", names[status < GS_COUNT(names) ? status : 0]);
    if (response)
        health__response__free_unpacked(response, NULL);
    return status == SERVING;
}
