/* reason.c - looks up the text and the HTTP status of each reason for which a request can end
 * (reasons.def). It also classifies a request, for example as a success, a failure or refused. */
#include <gossamer/reason.h>

#include <stddef.h>

#include <gossamer/base/check.h>

static const struct reason_info infos[REASON_COUNT] = {
#define X(name, text, status, error, flag, help)                                                   \
    [REASON_##name] = { #text, status, error, flag, help },
#include <gossamer/reasons.def>
#undef X
};

const struct reason_info *
reason_info(enum reason r)
{
    GS_ASSERT((unsigned)r < REASON_COUNT);
    return &infos[r];
}

const char *
status_phrase(unsigned status)
{
    switch (status) {
#define X(number, phrase)                                                                          \
    case number:                                                                                   \
        return phrase;
#include <gossamer/statuses.def>
#undef X
    default:
        return NULL;
    }
}

/* Maps a gRPC status to an HTTP status as google.rpc.Code does. The exception is UNIMPLEMENTED,
 * which becomes 404 instead of 501, because a missing method is the caller's mistake. */
unsigned
reason_grpc_equivalent(enum reason r)
{
    static const unsigned short statuses[] = { 499, 500, 400, 504, 404, 409, 403, 429,
                                               400, 409, 400, 404, 500, 503, 500, 401 };
    unsigned index = (unsigned)r - REASON_GRPC_CANCELLED;

    return index < GS_COUNT(statuses) ? statuses[index] : 0;
}

bool
reason_is_refusal(enum reason r)
{
    static const bool refusals[REASON_COUNT] = {
        [REASON_DENIED] = true,     [REASON_PLAINTEXT] = true,    [REASON_EGRESS] = true,
        [REASON_BAD_TOKEN] = true,  [REASON_NO_TOKEN] = true,     [REASON_RATE_LIMITED] = true,
        [REASON_BUDGET] = true,     [REASON_OVERFLOW] = true,     [REASON_NO_SLOT] = true,
        [REASON_SLOT_TAKEN] = true, [REASON_SLOT_TIMEOUT] = true, [REASON_LIMIT] = true,
        [REASON_MEMORY] = true,
    };

    return refusals[r];
}

static enum request_result
classify_status(unsigned status)
{
    if (status == 0 || status >= 500)
        return RESULT_FAILURE;
    return status >= 400 ? RESULT_CLIENT_ERROR : RESULT_SUCCESS;
}

static enum request_result
classify_reason(unsigned status, enum reason r)
{
    bool by_caller = r == REASON_CLIENT_LEFT || r == REASON_CLIENT_STALLED || r == REASON_MOVED;
    bool is_unused = r == REASON_IDLE || r == REASON_TCP_IDLE || r == REASON_TCP_EXPIRED;

    by_caller = by_caller || is_unused || r == REASON_DETECTED;
    if (reason_is_refusal(r))
        return r == REASON_NO_TOKEN ? RESULT_CHALLENGED : RESULT_REFUSED;
    if (status >= 500)
        return RESULT_FAILURE;
    if (by_caller && status == 0)
        return RESULT_CANCELLED;
    /* The reason decides even if the status was good, for example if the body of a 200 was cut. */
    if (r == REASON_FAULT || by_caller)
        return classify_status(status);
    status = reason_info(r)->status > 0 ? reason_info(r)->status : reason_grpc_equivalent(r);
    return status / 100 == 4 ? RESULT_CLIENT_ERROR : RESULT_FAILURE;
}

enum request_result
result_classify(unsigned status, enum reason r)
{
    return r == REASON_NONE ? classify_status(status) : classify_reason(status, r);
}
