/* journal.h - events in the mesh. Each is written to the log and kept in a ring for `gossamer
 * events`. Control thread.
 *
 *     roster, record_log ─▶ journal_add ─┬─▶ a log line
 *                                         └─▶ [the last JOURNAL_MAX] ─▶ followers
 *
 * Readers have a position in the ring and read at their own pace. A reader that is too slow misses
 * lines and can detect that. */
#pragma once

#include <gossamer/limits.h>
#include <gossamer/base/list.h>
#include <gossamer/base/log.h>
#include <gossamer/base/slice.h>

struct journal;

struct journal *journal_new(void);
void journal_free(struct journal *j); /* there must be no followers */

/* ---- writing ---- */

struct journal_field {
    const char *key;
    struct gs_slice text; /* ptr NULL: the field is a number */
    uint64_t number;
};

static inline struct journal_field
journal_text(const char *key, struct gs_slice text)
{
    return (struct journal_field){ key, text.ptr ? text : GS_SLICE(""), 0 };
}

static inline struct journal_field
journal_number(const char *key, uint64_t number)
{
    return (struct journal_field){ key, GS_SLICE_NONE, number };
}

/* j: NULL writes only to the log. Texts may have any bytes, for example from a peer; log values are
 * truncated and escaped. */
void journal_add(struct journal *j, uint64_t wall_ms, enum gs_log_level level, const char *event,
                 const struct journal_field *fields, size_t count);

/* Adds a line of an earlier process, without logging it. is_saved: it is on disk already. */
void journal_restore(struct journal *j, uint64_t time_ms, struct gs_slice json, bool is_saved);
bool journal_mark_saved(struct journal *j, uint64_t number); /* false: already marked */

/* ---- reading ---- */

uint64_t journal_oldest(const struct journal *j);      /* number of the oldest line kept */
uint64_t journal_next_number(const struct journal *j); /* number that the next line will get */
/* A line as a JSON object without newline: {"time": seconds since 1970, "event": "member.up", ...}.
 * Borrowed until the next line is added. */
struct gs_slice journal_line(const struct journal *j, uint64_t number);
uint64_t journal_time_ms(const struct journal *j, uint64_t number);

struct journal_follower { /* embedded by the reader */
    struct gs_list link;
    /* A line was added. Must not add lines itself. */
    void (*on_line)(struct journal_follower *f);
};

void journal_follow(struct journal *j, struct journal_follower *f);
void journal_unfollow(struct journal_follower *f);
