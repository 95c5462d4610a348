/* prompt_stream.c - divides a prompt into its members. Each is held in s->small until it ends, or
 * turns out to be large. Those that end stay there, and form an object of their own. */
#include "proxy/agents/read/prompt_stream.h"

#include <gossamer/limits/agents.h>

static struct prompt_stream *
of_side(struct side *s)
{
    return GS_CONTAINER(s, struct prompt_stream, filter.side);
}

/* ---- output ---- */

static struct gs_slice
small_part(const struct prompt_stream *s, size_t from, size_t to)
{
    return gs_slice(s->small->ptr + from, to - from);
}

/* Commas are not forwarded but written anew, because a member may move. */
static void
begin_to_send(struct prompt_stream *s, struct gs_slice member)
{
    if (s->has_sent_member)
        side_filter_pass(&s->filter, GS_SLICE(","));
    s->has_sent_member = true;
    side_filter_pass(&s->filter, member);
}

static void
release_options(struct prompt_stream *s)
{
    if (s->options_len > 0)
        begin_to_send(s, small_part(s, s->options_at, s->options_at + s->options_len));
    s->options_len = 0;
}

/* ---- members ---- */

static bool
member_is(const struct prompt_stream *s, struct gs_slice key)
{
    struct gs_slice rest = small_part(s, s->member_at, s->small->len);
    struct json_lexer l = { .is_strict = false };
    struct json_token t;

    return json_lexer_next(&l, &rest, &t) && t.kind == LEX_STRING && t.is_last &&
           gs_slice_eq(t.text, key);
}

static void
begin_member(struct prompt_stream *s)
{
    bool has_room = s->small->len + PROMPT_MEMBER_BYTES + 2 <= s->small->max;

    s->member_at = s->small->len;
    s->place = has_room ? STREAM_SMALL : STREAM_LARGE;
    if (has_room)
        return;
    s->may_ask = false; /* this member might be "stream_options" */
    release_options(s);
    begin_to_send(s, GS_SLICE_NONE);
}

static void
add_to_member(struct prompt_stream *s, struct gs_slice bytes)
{
    if (s->place == STREAM_SMALL) {
        size_t fits = GS_MIN(bytes.len, s->member_at + PROMPT_MEMBER_BYTES - s->small->len);

        (void)gs_buf_put_slice(s->small, gs_slice_head(bytes, fits));
        if ((bytes = gs_slice_from(bytes, fits)).len == 0)
            return;
        if (member_is(s, GS_SLICE("stream_options"))) {
            s->may_ask = false;
            release_options(s);
        }
        begin_to_send(s, small_part(s, s->member_at, s->small->len));
        s->small->len = s->member_at;
        s->place = STREAM_LARGE;
    }
    side_filter_pass(&s->filter, bytes);
}

/* s->small ends with a comma, or has only the opening brace. */
static struct prompt_facts
read_small(struct prompt_stream *s)
{
    char *last = s->small->ptr + s->small->len - 1, mark = *last;
    struct prompt_facts f;

    *last = '}';
    f = prompt_read(gs_buf_slice(s->small), NULL);
    *last = mark;
    f.asked.len = s->may_ask ? f.asked.len : 0;
    return f;
}

static void
end_member(struct prompt_stream *s)
{
    bool is_model, is_user;

    if (s->place == STREAM_LARGE)
        return;
    is_model = !s->has_model && member_is(s, GS_SLICE("model"));
    is_user = !s->has_user && member_is(s, GS_SLICE("user"));
    if (s->may_ask && member_is(s, GS_SLICE("stream_options"))) {
        release_options(s);
        s->options_at = s->member_at;
        s->options_len = s->small->len - s->member_at;
    } else {
        begin_to_send(s, small_part(s, s->member_at, s->small->len));
    }
    (void)gs_buf_put_str(s->small, ",");
    if (is_model || is_user) {
        struct prompt_facts f = read_small(s);

        s->has_model |= is_model;
        s->has_user |= is_user;
        (void)s->on_facts(s, &f, false);
    }
}

/* The edit is inside "stream_options", or else it is that whole member, with its comma. */
static void
end_object(struct prompt_stream *s)
{
    struct prompt_facts f = read_small(s);

    if (!s->on_facts(s, &f, true) || f.asked.len == 0) {
        release_options(s);
        return;
    }
    if (s->options_len > 0)
        begin_to_send(s, small_part(s, s->options_at, f.at));
    side_filter_pass(&s->filter, f.asked);
    if (s->options_len > 0)
        side_filter_pass(&s->filter,
                         small_part(s, f.at + f.unasked.len, s->options_at + s->options_len));
    s->options_len = 0;
    s->added_bytes = (ptrdiff_t)f.asked.len - (ptrdiff_t)f.unasked.len;
}

/* ---- the side ---- */

static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct prompt_stream *s = of_side(to);
    struct gs_slice rest = bytes;
    struct json_token t;

    while (s->place != STREAM_AFTER && json_lexer_next(&s->lexer, &rest, &t)) {
        struct gs_slice before = gs_slice(bytes.ptr, (size_t)(t.text.ptr - bytes.ptr));

        if (s->place == STREAM_BEFORE && (t.kind != LEX_OPEN || t.text.ptr[0] != '{')) {
            s->place = STREAM_AFTER;
        } else if (s->place == STREAM_BEFORE) {
            side_filter_pass(&s->filter, gs_slice(before.ptr, before.len + 1));
            (void)gs_buf_put_str(s->small, "{");
            begin_member(s);
            bytes = rest;
        } else if (t.kind == LEX_OPEN) {
            json_lexer_skip(&s->lexer);
            s->is_nested = true;
        } else if (s->is_nested) { /* this token closes what was skipped */
            s->is_nested = false;
        } else if (t.kind == LEX_COMMA) {
            add_to_member(s, before);
            end_member(s);
            begin_member(s);
            bytes = rest;
        } else if (t.kind == LEX_CLOSE) {
            add_to_member(s, before);
            end_member(s);
            end_object(s);
            s->place = STREAM_AFTER;
            bytes = gs_slice_from(bytes, before.len);
        }
    }
    add_to_member(s, bytes);
}

static void
finish(struct side *to)
{
    struct prompt_stream *s = of_side(to);
    char spaces[PROMPT_STREAM_ROOM + 1]; /* "true" is shorter than "false" */
    size_t padding = (size_t)((ptrdiff_t)PROMPT_STREAM_ROOM - s->added_bytes);

    if (s->place == STREAM_SMALL) /* the body is cut off */
        begin_to_send(s, small_part(s, s->member_at, s->small->len));
    release_options(s);
    GS_ASSERT(padding <= sizeof(spaces));
    if (s->is_padded)
        side_filter_pass(&s->filter, gs_slice(memset(spaces, ' ', padding), padding));
    s->place = STREAM_AFTER;
    s->is_padded = false;
}

struct side *
prompt_stream_wrap(struct prompt_stream *s, struct side *upstream)
{
    static const struct side_ops ops = { SIDE_FILTER_OPS, .data = on_data,
                                         .room = side_filter_room };

    s->filter = (struct side_filter){ { &ops }, upstream, finish };
    return &s->filter.side;
}
