/* period.h - the times of --since and --until. */
#pragma once

#include <gossamer/base/slice.h>

#define PERIOD_HINT "write an age such as 20m, or a time such as 2026-01-31T14:00:00Z"

struct period {
    uint64_t since_ms, until_ms; /* since 1970; until_ms is not included */
};

/* Reads an age ("20m"), seconds since 1970, or a time as in RFC 3339. Its seconds may be left out,
 * and without a zone it is local time. False: it is none of these. */
bool period_read_time(struct gs_slice text, uint64_t now_ms, uint64_t *out_ms);

/* The period widened to whole steps of step_s, or to those of the history if they are longer.
 * *step_s: 0 if any will do; it is rounded up to a length that the history can give. */
struct period period_widen(struct period p, uint64_t now_ms, uint64_t *step_s);
/* The last length_s seconds, widened to whole steps. The period has no end. */
struct period period_recent(uint64_t now_ms, uint32_t length_s);
