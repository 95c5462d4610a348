/* journal.h - records events in the mesh, such as a member going down. Each event is written to the
 * log, and kept as a line for `gossamer events`. Use it only on the control thread.
 *
 *     roster, record_log ─▶ journal_add ─┬─▶ a log line
 *                                        └─▶ the lines that are kept ─▶ followers
 *
 * When the journal is full, it drops the oldest line of its most frequent event, not the oldest
 * line of all. Otherwise a member that changes its record a thousand times would push out the line
 * about who changed the policy.
 *
 * An event whose last field is "invite" was caused by a limited node, which is a node that has
 * joined with an invite. Such lines have separate limits, one for each invite and one for all
 * invites together, so they never displace other lines.
 *
 * Lines have ascending numbers, with gaps where lines were dropped. */
#pragma once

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

/* Logs the event, and keeps it in the journal unless j is NULL. The texts of fields may contain any
 * bytes, for example from a peer, because they are truncated and escaped for the log. */
void journal_add(struct journal *j, uint64_t wall_ms, enum gs_log_level level, const char *event,
                 const struct journal_field *fields, size_t count);

/* Adds a line of an earlier process, without logging it. is_saved: it is on disk already. */
void journal_restore(struct journal *j, uint64_t time_ms, struct gs_slice json, bool is_saved);
/* Marks a line as saved on disk. Returns false if it was already marked. */
bool journal_mark_saved(struct journal *j, uint64_t number);

/* ---- reading ---- */

struct journal_line {
    uint64_t number, time_ms;
    /* An object without newline: {"time": seconds since 1970, "event": "member.up", ...}. Borrowed
     * until the next line is added. */
    struct gs_slice json;
};

/* Gets the first line whose number is at least *at, and advances *at. False: there is none.
 *     for (uint64_t at = 0; journal_next(j, &at, &line);) */
bool journal_next(const struct journal *j, uint64_t *at, struct journal_line *out);
/* Returns the line number from which to read in order to get the last `count` lines. Lines that
 * limited nodes have caused do not count towards `count`. */
uint64_t journal_latest(const struct journal *j, size_t count);

struct journal_follower { /* embedded by the reader, which reads at its own pace */
    struct gs_list link;
    uint64_t at;   /* The number of the next line to read, which is passed to journal_next(). */
    uint64_t lost; /* lines that were dropped before it has read them */
    /* Called after a line was added to the journal. The callback must not add lines itself. */
    void (*on_line)(struct journal_follower *f);
};

void journal_follow(struct journal *j, struct journal_follower *f);
void journal_unfollow(struct journal_follower *f);
