/* clock.h - the current time. The simulator replaces these functions, so use no other clock. */
#pragma once

#include <stdint.h>
#include <time.h>

uint64_t gs_clock_ns(void);      /* monotonic */
uint64_t gs_clock_wall_ns(void); /* since 1970; may jump */

static inline uint64_t
gs_clock_wall_ms(void)
{
    return gs_clock_wall_ns() / 1000000;
}

#define GS_TIME_TEXT 32

/* Reads the text of gs_time_text() as milliseconds since 1970. Returns 0 if it is no such time. */
static inline uint64_t
gs_time_parse_ms(const char *text)
{
    struct tm parts = { 0 };
    time_t s = strptime(text, "%Y-%m-%dT%H:%M:%S", &parts) ? timegm(&parts) : 0;

    return s > 0 ? (uint64_t)s * 1000 : 0;
}

/* "2026-01-31T23:59:00Z" (RFC 3339). Returns out. */
static inline const char *
gs_time_text(uint64_t wall_ms, char out[static GS_TIME_TEXT])
{
    struct tm tm = { 0 };

    (void)gmtime_r(&(time_t){ (time_t)(wall_ms / 1000) }, &tm);
    (void)strftime(out, GS_TIME_TEXT, "%Y-%m-%dT%H:%M:%SZ", &tm);
    return out;
}
