/* fuzz_health.c - the response to a gRPC health check: "STATUS\nMESSAGE\nBODY". The reason needs no
 * escapes in a log. */
#include "mesh/node/instances/health_grpc.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct field fields[] = { { GS_SLICE("grpc-status"), GS_SLICE("") },
                              { GS_SLICE("grpc-message"), GS_SLICE("") } };
    struct health_grpc_response r = { .len = 0 };
    struct gs_slice body = gs_slice(data, size);
    struct gs_why why = { "" };
    bool possible;

    (void)gs_slice_cut(&body, '\n', &fields[0].value);
    (void)gs_slice_cut(&body, '\n', &fields[1].value);
    possible = health_grpc_data(&r, body);
    possible = health_grpc_fields(&r, &(struct head){ .fields = fields, .count = 2 }) && possible;
    if (health_grpc_passed(&r, &why))
        GS_ASSERT(possible && strcmp(why.text, "SERVING") == 0);
    GS_ASSERT(why.text[0] && !strpbrk(why.text, "\"\\\r\n"));
    return 0;
}
