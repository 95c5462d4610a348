/* journal.c - keeps the last events, and writes them to the log. */
#include "mesh/history/journal.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>

#define LINE_BYTES_MAX 8192
#define LOGGED_TEXT_MAX 256 /* per value, so that all fields fit into a log line */

struct line {
    uint64_t time_ms;
    bool is_saved;
    char text[];
};

struct journal {
    struct line *lines[JOURNAL_MAX]; /* line n is at n % JOURNAL_MAX */
    uint64_t count;                  /* number of lines so far */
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
    for (size_t i = 0; i < JOURNAL_MAX; i++)
        gs_free(j->lines[i]);
    gs_free(j);
}

/* ---- a line ---- */

static bool
is_plain(struct gs_slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        if ((unsigned char)s.ptr[i] <= ' ' || s.ptr[i] == '"' || s.ptr[i] == '=')
            return false;
    }
    return s.len > 0;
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
    struct gs_buf out;

    gs_buf_init(&out, LINE_BYTES_MAX);
    for (size_t i = 0; i < count; i++) {
        (void)gs_buf_printf(&out, "%s%s=", i > 0 ? " " : "", fields[i].key);
        if (fields[i].text.ptr)
            log_text(&out, fields[i].text);
        else
            (void)gs_buf_printf(&out, "%" PRIu64, fields[i].number);
    }
    /* hundreds of nodes may join within a second */
    GS_LOG_AT_MOST(GS_LOG_MANY, level, event, "%s", gs_buf_cstr(&out));
    gs_buf_fini(&out);
}

static char *
json_line(uint64_t wall_ms, const char *event, const struct journal_field *fields, size_t count)
{
    struct gs_buf out;
    struct json_out j;
    char *line;

    gs_buf_init(&out, LINE_BYTES_MAX);
    json_init(&j, &out);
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
    line = out.failed ? NULL : gs_strdup(gs_buf_cstr(&out));
    gs_buf_fini(&out);
    return line;
}

/* sorts: insert the line by its time. That renumbers lines, so there must be no followers. */
static void
put_line(struct journal *j, uint64_t time_ms, struct gs_slice json, bool is_saved, bool sorts)
{
    struct line *line = gs_zalloc(sizeof(*line) + json.len + 1);
    uint64_t at = j->count++;

    line->time_ms = time_ms;
    line->is_saved = is_saved;
    memcpy(line->text, json.ptr, json.len);
    gs_free(j->lines[at % JOURNAL_MAX]);
    for (; sorts && at > journal_oldest(j) && journal_time_ms(j, at - 1) > time_ms; at--)
        j->lines[at % JOURNAL_MAX] = j->lines[(at - 1) % JOURNAL_MAX];
    j->lines[at % JOURNAL_MAX] = line;
    GS_LIST_EACH_SAFE(n, &j->followers) {
        struct journal_follower *f = GS_LIST_ENTRY(n, struct journal_follower, link);

        f->on_line(f);
    }
}

void
journal_restore(struct journal *j, uint64_t time_ms, struct gs_slice json, bool is_saved)
{
    if (json.len <= LINE_BYTES_MAX)
        put_line(j, time_ms, json, is_saved, gs_list_empty(&j->followers));
}

bool
journal_mark_saved(struct journal *j, uint64_t number)
{
    struct line *line = j->lines[number % JOURNAL_MAX];
    bool was_unsaved = !line->is_saved;

    line->is_saved = true;
    return was_unsaved;
}

void
journal_add(struct journal *j, uint64_t wall_ms, enum gs_log_level level, const char *event,
            const struct journal_field *fields, size_t count)
{
    char *line;

    log_line(level, event, fields, count);
    if (!j)
        return;
    line = json_line(wall_ms, event, fields, count);
    if (!line) { /* too many escaped characters: keep at least the event */
        line = json_line(wall_ms, event, NULL, 0);
        GS_ASSERT(line);
    }
    put_line(j, wall_ms, gs_slice_str(line), false, false);
    gs_free(line);
}

/* ---- reading ---- */

uint64_t
journal_oldest(const struct journal *j)
{
    return j->count > JOURNAL_MAX ? j->count - JOURNAL_MAX : 0;
}

uint64_t
journal_next_number(const struct journal *j)
{
    return j->count;
}

struct gs_slice
journal_line(const struct journal *j, uint64_t number)
{
    GS_ASSERT(number >= journal_oldest(j));
    GS_ASSERT(number < j->count);
    return gs_slice_str(j->lines[number % JOURNAL_MAX]->text);
}

uint64_t
journal_time_ms(const struct journal *j, uint64_t number)
{
    return j->lines[number % JOURNAL_MAX]->time_ms;
}

void
journal_follow(struct journal *j, struct journal_follower *f)
{
    gs_list_init(&f->link);
    gs_list_push_back(&j->followers, &f->link);
}

void
journal_unfollow(struct journal_follower *f)
{
    gs_list_remove(&f->link);
}
