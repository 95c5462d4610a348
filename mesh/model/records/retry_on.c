/* retry_on.c - parses `retryOn` into the sets of failures, HTTP statuses and gRPC statuses that are
 * retried. */
#include "mesh/model/records/retry_on.h"

#include <string.h>

#include <gossamer/reason.h>

#define ANY_FAILURE (RETRY_ON_CONNECT | RETRY_ON_REFUSED | RETRY_ON_RESET)

static const struct condition {
    const char *name;
    uint32_t failures;
    uint16_t first, last; /* the range of HTTP statuses to retry */
    uint8_t grpc;         /* the gRPC status to retry; 0: none */
} conditions[] = {
    { "5xx", ANY_FAILURE, 500, 599, 0 },
    { "gateway-error", ANY_FAILURE, 502, 504, 0 },
    { "reset", ANY_FAILURE, 0, 0, 0 },
    { "reset-before-request", RETRY_ON_CONNECT | RETRY_ON_REFUSED, 0, 0, 0 },
    { "connect-failure", RETRY_ON_CONNECT, 0, 0, 0 },
    { "refused-stream", RETRY_ON_REFUSED, 0, 0, 0 },
    /* In Envoy, retriable-4xx retries only the status 409. Here it also retries a 429, at another
     * endpoint. */
    { "retriable-4xx", RETRY_ON_429_ELSEWHERE, 409, 409, 0 },
    { "envoy-ratelimited", RETRY_ON_RATELIMITED, 0, 0, 0 },
    /* These three are accepted without effect. They need settings that a VirtualService lacks. */
    { "retriable-status-codes", 0, 0, 0, 0 },
    { "retriable-headers", 0, 0, 0, 0 },
    { "http3-post-connect-failure", 0, 0, 0, 0 },
    { "cancelled", 0, 0, 0, 1 },
    { "deadline-exceeded", 0, 0, 0, 4 },
    { "resource-exhausted", 0, 0, 0, 8 },
    { "internal", 0, 0, 0, 13 },
    { "unavailable", 0, 0, 0, 14 },
};

static void
add_statuses(struct retry_on *out, unsigned first, unsigned last)
{
    for (unsigned s = first; s > 0 && s <= last; s++)
        out->statuses[s / 64] |= UINT64_C(1) << s % 64;
}

static bool
add_status(struct retry_on *out, struct gs_slice item)
{
    uint64_t status;

    if (!gs_slice_to_u64(item, &status) || status > 999 || !status_phrase((unsigned)status))
        return false;
    add_statuses(out, (unsigned)status, (unsigned)status);
    return true;
}

static bool
add_item(struct retry_on *out, struct gs_slice item)
{
    bool known = false;

    GS_EACH(const struct condition, c, conditions, GS_COUNT(conditions)) {
        if (!gs_slice_eq(item, gs_slice_str(c->name)))
            continue;
        known = true;
        out->failures |= c->failures;
        out->grpc |= c->grpc > 0 ? UINT32_C(1) << c->grpc : 0;
        add_statuses(out, c->first, c->last);
    }
    return known || add_status(out, item);
}

gs_err
retry_on_parse(struct gs_slice text, struct retry_on *out, struct gs_slice *wrong)
{
    struct gs_slice item;

    memset(out, 0, sizeof(*out));
    while (gs_slice_cut(&text, ',', &item)) {
        if (!add_item(out, item)) {
            *wrong = item;
            return GS_E_INVALID;
        }
    }
    return GS_E_OK;
}
