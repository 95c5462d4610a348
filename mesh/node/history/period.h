/* period.h - parses the times of --since and --until, and fits periods to the steps in which the
 * history is stored. */
#pragma once

#include <gossamer/base/slice.h>

#define PERIOD_HINT "write an age such as 20m, or a time such as 2026-01-31T14:00:00Z"

struct period {
    uint64_t since_ms, until_ms; /* since 1970; until_ms is not included */
};

/* Reads an age ("20m"), seconds since 1970, or a time as in RFC 3339. Its seconds may be left out,
 * and without a zone it is local time. False: it is none of these. */
bool period_read_time(struct gs_slice text, uint64_t now_ms, uint64_t *out_ms);

/* Reads "today", "yesterday", a day ("2026-01-31") or a month ("2026-01"), in local time. */
bool period_read_days(const char *text, uint64_t now_ms, struct period *out);

/* The history stores its counts in time intervals called steps. Returns the period, widened so that
 * it begins and ends on the boundaries of steps. *step_s is the length of a step that the caller
 * wants. It is rounded up to a multiple of the length that the history has for this period. If it
 * is 0, the history's own steps are used. */
struct period period_widen(struct period p, uint64_t now_ms, uint64_t *step_s);
/* Returns the last length_s seconds, widened to whole steps. Its until_ms is UINT64_MAX. */
struct period period_recent(uint64_t now_ms, uint32_t length_s);
