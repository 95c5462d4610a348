/* period.c - parses times, and widens periods to whole steps of the history. */
#include "mesh/node/history/period.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <gossamer/base/scalar.h>

#include "mesh/node/history/history.h"

#define DAY_MS UINT64_C(86400000)
/* A smaller number is not taken for seconds since 1970. It is probably an age that lacks its
 * unit. */
#define EPOCH_MIN_S 1e9
#define EPOCH_MAX_S 1e11

static bool
read_epoch(const char *text, uint64_t *out_ms)
{
    char *end;
    double seconds = strtod(text, &end);

    if (*end != '\0' || !(seconds >= EPOCH_MIN_S && seconds < EPOCH_MAX_S))
        return false;
    *out_ms = (uint64_t)(seconds * 1000 + 0.5);
    return true;
}

static bool
read_calendar(const char *text, uint64_t *out_ms)
{
    struct tm tm = { .tm_isdst = -1 };
    const char *rest = strptime(text, "%Y-%m-%d", &tm);
    unsigned ms = 0;
    time_t seconds;

    if (!rest || (*rest != 'T' && *rest != ' ') || !(rest = strptime(rest + 1, "%H:%M", &tm)))
        return false;
    if (*rest == ':' && !(rest = strptime(rest + 1, "%S", &tm)))
        return false;
    if (*rest == '.') {
        for (unsigned unit = 100; *++rest >= '0' && *rest <= '9'; unit /= 10)
            ms += unit * (unsigned)(*rest - '0');
    }
    if (*rest == '\0') {
        seconds = mktime(&tm);
    } else if ((rest = strptime(rest, "%z", &tm)) && *rest == '\0') {
        seconds = -tm.tm_gmtoff;
        seconds += timegm(&tm);
    } else {
        return false;
    }
    if (seconds < 0)
        return false;
    *out_ms = (uint64_t)seconds * 1000 + ms;
    return true;
}

bool
period_read_time(struct gs_slice text, uint64_t now_ms, uint64_t *out_ms)
{
    char copy[64];
    uint64_t age_ns, days;

    if (gs_slice_ends(text, GS_SLICE("d")) &&
        gs_slice_to_u64(gs_slice_head(text, text.len - 1), &days)) {
        *out_ms = days < now_ms / DAY_MS ? now_ms - days * DAY_MS : 0;
        return true;
    }
    if (scalar_duration_ns(text, &age_ns)) {
        *out_ms = age_ns / 1000000 < now_ms ? now_ms - age_ns / 1000000 : 0;
        return true;
    }
    return (size_t)snprintf(copy, sizeof(copy), "%.*s", GS_SLICE_FMT(text)) == text.len &&
           text.len < sizeof(copy) && (read_epoch(copy, out_ms) || read_calendar(copy, out_ms));
}

bool
period_read_days(const char *text, uint64_t now_ms, struct period *out)
{
    const time_t now = (time_t)(now_ms / 1000);
    bool is_yesterday = gs_slice_eq_nocase(gs_slice_str(text), GS_SLICE("yesterday"));
    struct tm read = { .tm_mday = 1 }, first, end;
    bool is_month = false;
    const char *rest;

    if (is_yesterday || gs_slice_eq_nocase(gs_slice_str(text), GS_SLICE("today"))) {
        if (!localtime_r(&now, &read))
            return false;
    } else {
        rest = strptime(text, "%Y-%m", &read);
        is_month = rest && *rest == '\0';
        if (!rest || read.tm_year < 71 ||
            (!is_month && (!(rest = strptime(rest, "-%d", &read)) || *rest != '\0')))
            return false;
    }
    first = end = (struct tm){ .tm_year = read.tm_year,
                               .tm_mon = read.tm_mon,
                               .tm_mday = read.tm_mday - is_yesterday,
                               .tm_isdst = -1 };
    end.tm_mon += is_month;
    end.tm_mday += !is_month;
    *out = (struct period){ (uint64_t)mktime(&first) * 1000, (uint64_t)mktime(&end) * 1000 };
    return true;
}

static uint64_t
round_up(uint64_t n, uint64_t unit)
{
    return (n + unit - 1) / unit * unit;
}

struct period
period_widen(struct period p, uint64_t now_ms, uint64_t *step_s)
{
    const uint64_t kept_ms = HISTORY_KEPT_S * UINT64_C(1000);
    uint64_t first_s, last_s;

    if (p.since_ms + kept_ms < now_ms)
        p.since_ms = now_ms - kept_ms;
    first_s = history_step_s(p.since_ms / 1000, now_ms / 1000);
    *step_s = round_up(*step_s, first_s);
    if (*step_s > 0)
        first_s = *step_s;
    p.since_ms -= p.since_ms % (first_s * 1000);
    /* Rounding down may have moved the start into the older part of the history, which has only
     * 5-minute steps. In that case, widen the period again to fit those steps. */
    if (first_s % history_step_s(p.since_ms / 1000, now_ms / 1000) != 0)
        return period_widen(p, now_ms, step_s);
    p.until_ms = GS_MAX(p.until_ms, p.since_ms);
    if (p.until_ms != UINT64_MAX) {
        last_s = *step_s > 0 ? *step_s : history_step_s(p.until_ms / 1000, now_ms / 1000);
        p.until_ms = round_up(p.until_ms, last_s * 1000);
    }
    return p;
}

struct period
period_recent(uint64_t now_ms, uint32_t length_s)
{
    uint64_t length_ms = length_s * UINT64_C(1000), step_s = 0;

    return period_widen((struct period){ now_ms > length_ms ? now_ms - length_ms : 0, UINT64_MAX },
                        now_ms, &step_s);
}
