/* clock.h - the current time. The simulator replaces these functions, so use no other clock. */
#pragma once

#include <stdint.h>

uint64_t gs_clock_ns(void);      /* monotonic */
uint64_t gs_clock_wall_ns(void); /* since 1970; may jump */

static inline uint64_t
gs_clock_wall_ms(void)
{
    return gs_clock_wall_ns() / 1000000;
}
