/* journal.c - keeps the last events as lines of JSON, and writes them to the log. To decide which
 * line to drop when the journal is full, it counts the lines of each event, and those that the
 * limited nodes of each invite have caused. */
#include "mesh/node/history/journal.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/api.h>

#define LINE_BYTES_MAX 8192
#define LOGGED_TEXT_MAX 256 /* per value, so that all fields fit into a log line */

/* Lines are counted by kind. A kind consists of the hashes of a line's "invite" and "event"
 * fields. */
struct kind {
    uint64_t invite; /* 0: the line is not from a limited node */
    /* The hash of the event's name. It is 0 in the extra counter that adds up all lines of one
     * invite. */
    uint64_t event;
};

struct line {
    uint64_t number, time_ms;
    struct kind kind;
    bool is_saved;
    char text[];
};

struct kind_count {
    struct kind kind;
    size_t lines;
};

struct journal {
    GS_VEC(struct line *) lines; /* sorted by line number */
    GS_VEC(struct kind_count) counts;
    size_t limited; /* how many lines are from limited nodes */
    uint64_t next_number;
    struct gs_list followers;
};

struct journal *
journal_new(void)
{
    struct journal *j = gs_zalloc(sizeof(*j));

    gs_list_init(&j->followers);
    return j;
}

void
journal_free(struct journal *j)
{
    if (!j)
        return;
    GS_ASSERT(gs_list_empty(&j->followers));
    for (size_t i = 0; i < j->lines.count; i++)
        gs_free(j->lines.items[i]);
    gs_free(j->lines.items);
    gs_free(j->counts.items);
    gs_free(j);
}

/* ---- a line ---- */

static bool
is_plain(struct gs_slice s)
{
    return s.len > 0 &&
           !GS_ANY(i, s.len, (unsigned char)s.ptr[i] <= ' ' || s.ptr[i] == '"' || s.ptr[i] == '=');
}

/* The log format has no escape for quotes, so quotes are removed from log values. The journal keeps
 * them. */
static void
log_text(struct gs_buf *out, struct gs_slice s)
{
    struct gs_slice text = s.len > LOGGED_TEXT_MAX ? gs_slice_head(s, LOGGED_TEXT_MAX) : s;
    bool quote = !is_plain(text) || text.len < s.len;

    if (quote)
        (void)gs_buf_put(out, "\"", 1);
    for (size_t i = 0; i < text.len; i++)
        (void)gs_buf_put(out, text.ptr[i] == '"' ? "'" : &text.ptr[i], 1);
    if (text.len < s.len)
        (void)gs_buf_put_str(out, "...");
    if (quote)
        (void)gs_buf_put(out, "\"", 1);
}

static void
log_line(enum gs_log_level level, const char *event, const struct journal_field *fields,
         size_t count)
{
    GS_BUF_LOCAL(out, LINE_BYTES_MAX);

    for (size_t i = 0; i < count; i++) {
        (void)gs_buf_printf(&out, "%s%s=", i > 0 ? " " : "", fields[i].key);
        if (fields[i].text.ptr)
            log_text(&out, fields[i].text);
        else
            (void)gs_buf_printf(&out, "%" PRIu64, fields[i].number);
    }
    /* Allow many log lines, because hundreds of nodes may join within a second. */
    GS_LOG_AT_MOST(GS_LOG_MANY, level, event, "%s", gs_buf_cstr(&out));
}

static char *
json_line(uint64_t wall_ms, const char *event, const struct journal_field *fields, size_t count)
{
    GS_BUF_LOCAL(out, LINE_BYTES_MAX);

    struct json_out j = { &out };
    json_obj(&j);
    json_kdouble(&j, "time", (double)wall_ms / 1000);
    json_kstr(&j, "event", event);
    for (size_t i = 0; i < count; i++) {
        if (fields[i].text.ptr)
            json_kslice(&j, fields[i].key, fields[i].text);
        else
            json_ku64(&j, fields[i].key, fields[i].number);
    }
    json_obj_end(&j);
    return out.failed ? NULL : gs_strdup(gs_buf_cstr(&out));
}

/* ---- which line is dropped ---- */

/* Returns the hash of the field that begins with `start`, or 0 if the line has none. We search the
 * JSON text, because lines that were loaded from disk have no other form. No value can contain
 * `start`, because the quotes in a value are escaped. */
static uint64_t
hash_field(const char *json, const char *start)
{
    const char *at = strstr(json, start);

    if (!at)
        return 0;
    at += strlen(start);
    return gs_hash(at, strcspn(at, "\""), 0) | 1;
}

static bool
is_same(struct kind a, struct kind b)
{
    return a.invite == b.invite && a.event == b.event;
}

/* Adds `by` to the number of lines of this kind, and returns the new number. */
static size_t
count_kind(struct journal *j, struct kind kind, int by)
{
    size_t at = 0, lines;

    while (at < j->counts.count && !is_same(j->counts.items[at].kind, kind))
        at++;
    if (at == j->counts.count)
        *GS_VEC_PUSH(&j->counts) = (struct kind_count){ kind };
    lines = j->counts.items[at].lines += (size_t)by;
    if (lines == 0)
        GS_VEC_REMOVE(&j->counts, at);
    return lines;
}

/* Adds `by` (1 or -1) to the counts that include this line. Returns how many lines now come from
 * limited nodes with the same invite as this line. If the line is not from a limited node, it
 * returns how many lines are not. */
static size_t
count_line(struct journal *j, const struct line *line, int by)
{
    j->limited += line->kind.invite != 0 ? (size_t)by : 0;
    (void)count_kind(j, line->kind, by);
    return count_kind(j, (struct kind){ line->kind.invite }, by);
}

static uint64_t
largest_invite(const struct journal *j)
{
    struct kind_count most = { .lines = 0 };

    GS_VEC_EACH(const struct kind_count, c, &j->counts) {
        if (c->kind.invite != 0 && c->kind.event == 0 && c->lines > most.lines)
            most = *c;
    }
    return most.kind.invite;
}

/* Among the lines of this invite, finds the event that occurs most often, and drops its oldest
 * line. Invite 0 stands for the lines that are not from a limited node. */
static void
drop_line(struct journal *j, uint64_t invite)
{
    struct kind_count most = { .lines = 0 };
    struct line *line;
    size_t at = 0;

    GS_VEC_EACH(const struct kind_count, c, &j->counts) {
        if (c->kind.invite == invite && c->kind.event != 0 && c->lines > most.lines)
            most = *c;
    }
    GS_ASSERT(most.lines > 0);
    while (!is_same(j->lines.items[at]->kind, most.kind))
        at++;
    line = j->lines.items[at];
    GS_LIST_EACH_ENTRY(struct journal_follower, f, &j->followers, link)
        f->lost += line->number >= f->at;
    (void)count_line(j, line, -1);
    GS_VEC_REMOVE(&j->lines, at);
    gs_free(line);
}

/* ---- adding ---- */

/* Adds a line, and drops another one if the journal is full. With `sorts`, the line is inserted by
 * its time instead of at the end. That renumbers lines, so use `sorts` only while no reader follows
 * the journal (j->followers). */
static void
put_line(struct journal *j, uint64_t time_ms, struct gs_slice json, bool is_saved, bool sorts)
{
    struct line *line = gs_zalloc(sizeof(*line) + json.len + 1);
    size_t at = j->lines.count, of_invite;

    *line = (struct line){ j->next_number++, time_ms, .is_saved = is_saved };
    memcpy(line->text, json.ptr, json.len);
    line->kind = (struct kind){ hash_field(line->text, ",\"invite\":\""),
                                hash_field(line->text, ",\"event\":\"") | 1 };
    for (; sorts && at > 0 && j->lines.items[at - 1]->time_ms > time_ms; at--) {
        uint64_t lower = j->lines.items[at - 1]->number;

        j->lines.items[at - 1]->number = line->number;
        line->number = lower;
    }
    *GS_VEC_INSERT(&j->lines, at) = line;
    of_invite = count_line(j, line, 1);
    if (of_invite > (line->kind.invite != 0 ? JOURNAL_INVITE_MAX : JOURNAL_MAX))
        drop_line(j, line->kind.invite);
    else if (j->limited > JOURNAL_LIMITED_MAX)
        drop_line(j, largest_invite(j));
    GS_LIST_EACH_ENTRY_SAFE(struct journal_follower, f, &j->followers, link)
        f->on_line(f);
}

void
journal_restore(struct journal *j, uint64_t time_ms, struct gs_slice json, bool is_saved)
{
    if (json.len <= LINE_BYTES_MAX)
        put_line(j, time_ms, json, is_saved, gs_list_empty(&j->followers));
}

static size_t
position(const struct journal *j, uint64_t number)
{
    return GS_VEC_LOWER_BOUND(&j->lines, line, (*line)->number < number);
}

bool
journal_mark_saved(struct journal *j, uint64_t number)
{
    struct line *line = j->lines.items[position(j, number)];
    bool was_unsaved = !line->is_saved;

    line->is_saved = true;
    return was_unsaved;
}

void
journal_add(struct journal *j, uint64_t wall_ms, enum gs_log_level level, const char *event,
            const struct journal_field *fields, size_t count)
{
    char *line;

    if (gs_log_on(level))
        log_line(level, event, fields, count);
    if (!j)
        return;
    line = json_line(wall_ms, event, fields, count);
    /* The line is too long with its escapes. Keep at least the event's name, and its invite. */
    if (!line) {
        bool has_invite = strcmp(fields[count - 1].key, "invite") == 0;

        line = json_line(wall_ms, event, &fields[count - 1], has_invite);
        GS_ASSERT(line);
    }
    put_line(j, wall_ms, gs_slice_str(line), false, false);
    gs_free(line);
}

/* ---- reading ---- */

bool
journal_next(const struct journal *j, uint64_t *at, struct journal_line *out)
{
    size_t i = position(j, *at);
    const struct line *line;

    if (i == j->lines.count)
        return false;
    line = j->lines.items[i];
    *out = (struct journal_line){ line->number, line->time_ms, gs_slice_str(line->text) };
    *at = line->number + 1;
    return true;
}

uint64_t
journal_latest(const struct journal *j, size_t count)
{
    for (size_t i = j->lines.count; i-- > 0;) {
        if (j->lines.items[i]->kind.invite == 0 && count-- == 0)
            return j->lines.items[i]->number + 1;
    }
    return 0;
}

void
journal_follow(struct journal *j, struct journal_follower *f)
{
    gs_list_push_back(&j->followers, &f->link);
}

void
journal_unfollow(struct journal_follower *f)
{
    gs_list_remove(&f->link);
}
