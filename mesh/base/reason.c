/* reason.c - information about reasons. */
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
