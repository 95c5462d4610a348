/* items.c - cuts a JSON response into its objects. It tracks only the nesting; the parser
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
put(struct items *s, struct gs_slice bytes)
{
    size_t len = s->item.len + bytes.len;

    if (s->item_depth == 0) {
        (void)gs_buf_put_slice(&s->envelope, bytes);
    } else if (s->skip_depth > 0 || s->is_too_large) {
        return;
    } else if (s->in_metadata && s->depth >= s->item_depth + 2 &&
               len > s->part_at + PART_BYTES_MAX) {
        s->item.len = s->part_at;
        s->skip_depth = s->item_depth + 2;
    } else {
        s->is_too_large = len + sizeof(TOO_LARGE) + 2 >= TREE_TEXT_MAX ||
                          s->values + 2 >= TREE_NODES_MAX ||
                          s->depth + 2 >= s->item_depth + TREE_DEPTH_MAX;
        if (!s->is_too_large)
            (void)gs_buf_put_slice(&s->item, bytes);
    }
}

static void
replace_nuls(char *text, const char *end)
{
    for (; text < end && (text = memchr(text, '\\', (size_t)(end - text))); text += 2) {
        if (end - text >= 6 && memcmp(text + 1, "u0000", 5) == 0)
            memcpy(text + 1, "ufffd", 5);
    }
}

static void
read_string(struct items *s, const struct json_token *t)
{
    if (t->is_first) {
        put(s, GS_SLICE("\""));
        s->string_at = s->item.len;
    }
    put(s, t->text);
    (void)json_lexer_collect(t, s->name, sizeof(s->name), &s->name_len);
    if (!t->is_last)
        return;
    put(s, GS_SLICE("\""));
    if (s->item_depth > 0 && s->skip_depth == 0 && !s->is_too_large)
        replace_nuls(s->item.ptr + s->string_at, s->item.ptr + s->item.len);
}

static void
open_value(struct items *s, char c)
{
    if (s->item_depth == 0 && c == '{' &&
        (s->in_list ? s->depth == 2 : s->depth == 1 && follows(s, "object"))) {
        if (!s->in_list)
            put(s, GS_SLICE("0"));
        gs_buf_clear(&s->item);
        s->item_depth = s->depth + 1;
        s->values = s->metadata_end = s->status_at = 0;
        s->is_too_large = s->in_metadata = false;
    }
    s->depth++;
    s->values += s->skip_depth == 0;
    if (s->item_depth > 0 && s->depth == s->item_depth + 1)
        s->in_metadata = follows(s, "metadata");
    else if (s->depth == s->item_depth + 2)
        s->part_at = s->item.len + 1;
    put(s, gs_slice(&c, 1));
    if (c == '[' && s->depth == 2 && follows(s, "items"))
        s->in_list = true;
    else if (c == '[' && s->item_depth > 0 && s->skip_depth == 0 && is_unneeded(s))
        s->skip_depth = s->depth;
    if (s->skip_depth > 0)
        json_lexer_skip(&s->lexer);
}

static enum items_result
close_value(struct items *s, char c)
{
    unsigned closed = s->depth--;

    if (closed == s->skip_depth)
        s->skip_depth = 0;
    put(s, gs_slice(&c, 1));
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
read_token(struct items *s, const struct json_token *t)
{
    if (s->depth == 0 && (t->kind != LEX_OPEN || t->text.ptr[0] != '{'))
        return ITEMS_INVALID;
    if (t->kind == LEX_CLOSE)
        return close_value(s, t->text.ptr[0]);
    if (t->kind == LEX_STRING)
        read_string(s, t);
    else if (t->kind == LEX_OPEN)
        open_value(s, t->text.ptr[0]);
    else if (t->kind != LEX_COMMA || s->item_depth > 0 || !s->in_list)
        put(s, t->text);
    s->values += t->kind == LEX_COMMA && s->skip_depth == 0;
    if (t->kind == LEX_COLON && s->depth == s->item_depth && follows(s, "status") &&
        !s->is_too_large)
        s->status_at = s->item.len;
    if (t->kind != LEX_COLON && t->kind != LEX_STRING)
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
    for (struct json_token t; result == ITEMS_MORE && json_lexer_next(&s->lexer, bytes, &t);)
        result = read_token(s, &t);
    return s->envelope.failed ? ITEMS_INVALID : result;
}
