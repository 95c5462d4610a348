/* silence.c - detects endpoints that send no content. The table is a set-associative cache without
 * a lock. An evicted record, or two updates at once, cost at most a few more silent calls. */
#include "proxy/balance/silence.h"

#include <stddef.h>

#include <gossamer/base/check.h>
#include <gossamer/limits/requests.h>

#define WAYS 8
/* An endpoint is skipped after this many calls in a row to which it has sent no content. */
#define CALLS_MIN 3
/* A silent call counts as load for this many times its own wait. */
#define SUSPECTED_WAITS 20
/* How long a caller stays at a holder after a silent call. The holder tests a skipped target more
 * often than that, so the stay lasts for as long as the target hangs. */
#define STAY_MS (2 * OUTLIER_MAX_MS)

static struct silence *
set_of(struct silences *all, uint64_t key)
{
    return &all->records[key % (SILENCE_RECORDS / WAYS) * WAYS];
}

static struct silence *
find(struct silences *all, uint64_t key)
{
    struct silence *set = set_of(all, key);

    for (size_t i = 0; i < WAYS; i++) {
        if (set[i].key == key)
            return &set[i];
    }
    return NULL;
}

static uint64_t
used_ms(const struct silence *s)
{
    if (s->trial_ms > 0)
        return s->trial_ms;
    return s->calls > 0 ? s->round_ms : s->content_ms;
}

static struct silence *
put(struct silences *all, uint64_t key)
{
    struct silence *set = set_of(all, key), *s = find(all, key);

    if (s)
        return s;
    s = set;
    for (size_t i = 1; i < WAYS; i++)
        s = used_ms(&set[i]) < used_ms(s) ? &set[i] : s;
    s->content_ms = s->trial_ms = s->stay_until_ms = 0;
    s->slowest_ms = 0;
    s->calls = s->trials = 0;
    s->key = key;
    return s;
}

void
silence_on_content(struct silences *all, uint64_t key, uint64_t waited_ms, uint64_t now_ms)
{
    struct silence *s = put(all, key);
    uint32_t decayed_ms = s->slowest_ms / 8 * 7;

    s->slowest_ms = waited_ms > decayed_ms ? (uint32_t)waited_ms : decayed_ms;
    s->content_ms = now_ms;
    if (s->calls == 0 && s->trial_ms == 0)
        return;
    s->trial_ms = 0;
    s->calls = s->trials = 0;
}

/* Counts a call that has got no content from the endpoint. After CALLS_MIN such calls, the endpoint
 * is skipped for a while. A caller might cancel many calls at the same moment, which proves nothing
 * about the endpoint. So the last of the calls must have begun after the first one had ended. */
static void
count_call(struct silence *s, uint64_t began_ms, uint64_t now_ms)
{
    if (began_ms < s->content_ms)
        return;
    s->suspected_until_ms = now_ms + SUSPECTED_WAITS * (now_ms - began_ms);
    if (s->trial_ms > 0)
        return;
    if (s->calls == 0)
        s->round_ms = now_ms;
    if (s->calls < CALLS_MIN)
        s->calls++;
    if (s->calls >= CALLS_MIN && began_ms >= s->round_ms) {
        s->skipped_ms = now_ms;
        s->trial_ms = now_ms + OUTLIER_BASE_MS;
    }
}

/* Reasoning models can take minutes before their first token. Suppose that this endpoint has just
 * sent content after 90 s. If the caller then gives a call up after 30 s, that does not count,
 * unless the endpoint has sent no content for OUTLIER_MAX_MS. */
static bool
is_long_enough(const struct silence *s, uint64_t waited_ms, uint64_t now_ms)
{
    GS_ASSERT(waited_ms <= now_ms);
    return waited_ms > s->slowest_ms || now_ms - waited_ms >= s->content_ms + OUTLIER_MAX_MS;
}

void
silence_on_nothing(struct silences *all, uint64_t key, uint64_t waited_ms, uint64_t now_ms)
{
    struct silence *s = put(all, key);

    if (is_long_enough(s, waited_ms, now_ms))
        count_call(s, now_ms - waited_ms, now_ms);
}

void
silence_on_error(struct silences *all, uint64_t key, uint64_t waited_ms, uint64_t now_ms)
{
    GS_ASSERT(waited_ms <= now_ms);
    count_call(put(all, key), now_ms - waited_ms, now_ms);
}

bool
silence_passes_over(struct silences *all, uint64_t key, uint64_t now_ms)
{
    const struct silence *s = find(all, key);

    return s && s->trial_ms > now_ms;
}

uint32_t
silence_load(struct silences *all, uint64_t key, uint64_t now_ms)
{
    const struct silence *s = find(all, key);

    if (s && s->trial_ms > now_ms)
        return SILENCE_PASSED_OVER;
    return s && s->suspected_until_ms > now_ms ? s->calls : 0;
}

void
silence_on_call(struct silences *all, uint64_t key, uint64_t now_ms)
{
    struct silence *s = find(all, key);
    uint64_t pause_ms;

    if (!s || s->trial_ms == 0 || s->trial_ms > now_ms)
        return;
    pause_ms = (uint64_t)2 * OUTLIER_BASE_MS << s->trials % 16;
    s->trial_ms = now_ms + (pause_ms < OUTLIER_MAX_MS ? pause_ms : OUTLIER_MAX_MS);
    if (pause_ms < OUTLIER_MAX_MS)
        s->trials++;
}

/* This record counts the same calls as the holder's record of its target. So once it would skip the
 * holder, the holder skips the target. */
void
silence_on_holder(struct silences *all, uint64_t key, uint64_t waited_ms, uint64_t now_ms)
{
    struct silence *s = put(all, key);
    uint64_t began_ms = now_ms - waited_ms;
    bool had_learned = s->trial_ms > 0 && began_ms >= s->skipped_ms;

    if (!is_long_enough(s, waited_ms, now_ms))
        return;
    s->stay_until_ms = had_learned ? 0 : now_ms + STAY_MS;
    count_call(s, began_ms, now_ms);
}

bool
silence_stays(struct silences *all, uint64_t key, uint64_t now_ms)
{
    const struct silence *s = find(all, key);

    return s && s->stay_until_ms > now_ms;
}

void
silence_end_stay(struct silences *all, uint64_t key)
{
    struct silence *s = find(all, key);

    if (s)
        s->stay_until_ms = 0;
}
