/* items.c - cuts a JSON response into its objects. It tracks only strings and nesting; the parser
 * checks the syntax. */
#include "mesh/features/kubernetes/watch/items.h"

#include <gossamer/limits/policy.h>

/* The limit for the envelope, which is the JSON of a response outside its items. It is large,
 * because the response that lists the API groups has no items, so all of it counts as envelope. */
#define ENVELOPE_BYTES_MAX (512 * 1024)
/* The limit for one map or list in the `metadata` of an object. A larger one is emptied. In the
 * JSON, the annotations and labels come before the object's name, so without this limit they could
 * fill the item's buffer before the name is read. */
#define PART_BYTES_MAX (128 * 1024)
#define TOO_LARGE "\"tooLarge\":true}"
/* The server sorts the members of a custom object, so `status` is the last one that matters. */
#define OWN_KIND "{\"apiVersion\":\"gossamer.dev/"

void
items_init(struct items *s)
{
    *s = (struct items){ .depth = 0 };
    gs_buf_init(&s->item, TREE_TEXT_MAX);
    gs_buf_init(&s->envelope, ENVELOPE_BYTES_MAX);
}

void
items_fini(struct items *s)
{
    gs_buf_fini(&s->item);
    gs_buf_fini(&s->envelope);
}

static bool
follows(const struct items *s, const char *name)
{
    return s->name_len == strlen(name) && memcmp(s->name, name, s->name_len) == 0;
}

static bool
is_unneeded(const struct items *s)
{
    return follows(s, "managedFields") || follows(s, "images") || follows(s, "env") ||
           follows(s, "args") || follows(s, "command");
}

void
items_shorten(struct items *s)
{
    if (s->status_at > 0 && gs_slice_starts(gs_buf_slice(&s->item), GS_SLICE(OWN_KIND))) {
        s->item.len = s->status_at;
        s->status_at = 0;
        (void)gs_buf_put_str(&s->item, "{}}");
        return;
    }
    s->item.len = s->metadata_end;
    (void)gs_buf_put_str(&s->item, s->metadata_end > 0 ? "," TOO_LARGE : "{" TOO_LARGE);
}

static void
put(struct items *s, char c)
{
    if (s->item_depth == 0) {
        (void)gs_buf_put(&s->envelope, &c, 1);
    } else if (s->skip_depth == 0 && !s->is_too_large) {
        (void)gs_buf_put(&s->item, &c, 1);
        if (s->in_metadata && s->depth >= s->item_depth + 2 &&
            s->item.len > s->part_at + PART_BYTES_MAX) {
            s->item.len = s->part_at;
            s->skip_depth = s->item_depth + 2;
        }
        s->is_too_large = s->item.len + sizeof(TOO_LARGE) + 2 >= TREE_TEXT_MAX ||
                          s->values + 2 >= TREE_NODES_MAX ||
                          s->depth + 2 >= s->item_depth + TREE_DEPTH_MAX;
    }
}

static void
read_string(struct items *s, char c)
{
    put(s, c);
    s->in_string = c != '"' || s->is_escaped;
    s->is_escaped = c == '\\' && !s->is_escaped;
    if (s->is_escaped)
        s->escape_at = s->item.len;
    else if (c == '0' && s->item.len == s->escape_at + 5 &&
             memcmp(s->item.ptr + s->escape_at, "u0000", 5) == 0 && s->escape_at > 0)
        memcpy(s->item.ptr + s->escape_at, "ufffd", 5);
    if (s->in_string && s->name_len < sizeof(s->name))
        s->name[s->name_len++] = c;
}

static void
open_value(struct items *s, char c)
{
    if (s->item_depth == 0 && c == '{' &&
        (s->in_list ? s->depth == 2 : s->depth == 1 && follows(s, "object"))) {
        if (!s->in_list)
            put(s, '0');
        gs_buf_clear(&s->item);
        s->item_depth = s->depth + 1;
        s->values = s->escape_at = s->metadata_end = s->status_at = 0;
        s->is_too_large = s->in_metadata = false;
    }
    s->depth++;
    s->values += s->skip_depth == 0;
    if (s->item_depth > 0 && s->depth == s->item_depth + 1)
        s->in_metadata = follows(s, "metadata");
    else if (s->depth == s->item_depth + 2)
        s->part_at = s->item.len + 1;
    put(s, c);
    if (c == '[' && s->depth == 2 && follows(s, "items"))
        s->in_list = true;
    else if (c == '[' && s->item_depth > 0 && s->skip_depth == 0 && is_unneeded(s))
        s->skip_depth = s->depth;
}

static enum items_result
close_value(struct items *s, char c)
{
    unsigned closed = s->depth--;

    if (closed == s->skip_depth)
        s->skip_depth = 0;
    put(s, c);
    if (s->in_metadata && closed == s->item_depth + 1) {
        s->in_metadata = false;
        s->metadata_end = s->is_too_large ? 0 : s->item.len;
    }
    if (closed == s->item_depth) {
        if (s->is_too_large)
            items_shorten(s);
        s->item_depth = 0;
        return ITEMS_ITEM;
    }
    s->in_list = s->in_list && closed > 2;
    s->has_ended = closed == 1;
    return s->has_ended ? ITEMS_ENVELOPE : ITEMS_MORE;
}

static enum items_result
read_byte(struct items *s, char c)
{
    if (c == ' ' || c == '\n' || c == '\r' || c == '\t')
        return ITEMS_MORE;
    if (s->depth == 0 && c != '{')
        return ITEMS_INVALID;
    if (c == '}' || c == ']')
        return close_value(s, c);
    if (c == '{' || c == '[')
        open_value(s, c);
    else if (c != ',' || s->item_depth > 0 || !s->in_list)
        put(s, c);
    s->values += c == ',' && s->skip_depth == 0;
    s->in_string = c == '"';
    if (c == ':' && s->depth == s->item_depth && follows(s, "status") && !s->is_too_large)
        s->status_at = s->item.len;
    if (c != ':')
        s->name_len = 0;
    return ITEMS_MORE;
}

enum items_result
items_feed(struct items *s, struct gs_slice *bytes)
{
    enum items_result result = ITEMS_MORE;

    /* Free the buffers after each event, because a watch is idle most of the time. */
    if (s->has_ended) {
        items_fini(s);
        items_init(s);
    }
    for (; bytes->len > 0 && result == ITEMS_MORE; *bytes = gs_slice_from(*bytes, 1)) {
        if (s->in_string)
            read_string(s, bytes->ptr[0]);
        else
            result = read_byte(s, bytes->ptr[0]);
    }
    return s->envelope.failed ? ITEMS_INVALID : result;
}
