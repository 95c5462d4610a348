/* reason.c - information about reasons. */
#include <gossamer/reason.h>

#include <stdbool.h>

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

enum request_result
result_classify(unsigned status, enum reason r)
{
    bool by_caller = r == REASON_CLIENT_LEFT || r == REASON_CLIENT_STALLED || r == REASON_MOVED;

    if (status >= 500)
        return RESULT_FAILURE;
    if (by_caller && status == 0)
        return RESULT_CANCELLED;
    if (r != REASON_NONE && r != REASON_FAULT && !by_caller) /* also after a good status */
        return reason_info(r)->status / 100 == 4 ? RESULT_CLIENT_ERROR : RESULT_FAILURE;
    if (status == 0)
        return RESULT_FAILURE;
    return status >= 400 ? RESULT_CLIENT_ERROR : RESULT_SUCCESS;
}
