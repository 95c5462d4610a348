/* prompt_stream.h - reads a prompt while it is forwarded, and makes it ask for the token usage.
 *
 *     exchange ─▶ struct prompt_stream ─▶ upstream connection
 *
 * It keeps only the small members of the body, and prompt_read() reads those. The large ones are
 * not validated, so the result must not decide what a caller may do.
 *
 * "stream" may be the last member, so "stream_options" is held back, and goes to the end of the
 * body. The Content-Length is sent before all that is known. It therefore has room for the longest
 * edit, and spaces fill what is not used. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/json_lexer.h>

#include "proxy/agents/read/prompt_read.h"
#include "proxy/http/side_filter.h"

#define PROMPT_STREAM_ROOM (sizeof(PROMPT_OPTIONS_ASKED) - 1) /* to add to the Content-Length */

struct prompt_stream { /* set the members up to `is_padded`, and leave the rest 0 */
    /* Called after the members "model" and "user", and at the end of the body. Only then does the
     * result count: true makes the edit of f->asked. The facts refer to `small`. */
    bool (*on_facts)(struct prompt_stream *s, const struct prompt_facts *f, bool is_final);
    struct gs_buf *small; /* empty at first. Members that exceed its maximum are not read */
    bool may_ask;         /* if not, the body stays as it is, and f->asked is empty */
    bool is_padded;       /* the Content-Length has PROMPT_STREAM_ROOM */
    /* Private to prompt_stream.c. */
    struct side_filter filter;
    struct json_lexer lexer;
    enum { STREAM_BEFORE, STREAM_SMALL, STREAM_LARGE, STREAM_AFTER } place; /* in which member */
    bool is_nested, has_sent_member, has_model, has_user;
    size_t member_at;               /* in `small` */
    size_t options_at, options_len; /* likewise, for "stream_options" while it is held back */
    ptrdiff_t added_bytes;
};

/* Returns the side that gets the body. */
struct side *prompt_stream_wrap(struct prompt_stream *s, struct side *upstream);
