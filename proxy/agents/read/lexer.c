/* lexer.c - keeps the path of the current JSON value, and compares it with the table of fields. An
 * object or array that leads to no field is skipped. */
#include "proxy/agents/read/lexer.h"

#include <gossamer/base/check.h>

/* lexer.path_len has this value if the last key cannot be part of a field's path. */
#define NO_PATH UINT8_MAX
/* lexer.field has this value while the current string is a key. */
#define KEY UINT8_MAX
#define DATA "data:"
/* lexer.column has this value when the rest of the line is JSON. */
#define IN_DATA (sizeof(DATA) - 1)
#define IN_OTHER (IN_DATA + 1)
#define FNV_BASIS UINT64_C(0xcbf29ce484222325)
#define FNV_PRIME UINT64_C(0x100000001b3)

/* Inside a \u escape, the state is IN_HEX plus the number of hex digits read so far. */
enum state { IN_TEXT, IN_ESCAPE, IN_HEX };

/* ---- paths ---- */

/* Sets the path to that of the innermost container, followed by `mark` ("." for a key, "[]" for an
 * item of an array) and the name. */
static void
set_path(struct lexer *l, const char *mark, struct gs_slice name)
{
    size_t at = l->ends[l->depth];

    l->path_len = NO_PATH;
    if (at + strlen(mark) + name.len > sizeof(l->path) || gs_slice_find(name, '.') >= 0 ||
        gs_slice_find(name, '[') >= 0)
        return;
    memcpy(mempcpy(l->path + at, mark, strlen(mark)), name.ptr, name.len);
    l->path_len = (uint8_t)(at + strlen(mark) + name.len);
}

/* Prepares for the next member of an object or item of an array. Call it after an opening bracket
 * or a comma. */
static void
begin_item(struct lexer *l)
{
    l->expects_key = !(l->lists >> l->depth & 1);
    l->path_len = NO_PATH;
    if (!l->expects_key)
        set_path(l, "[]", GS_SLICE(""));
}

/* Returns the id of the current path, or 0. Sets *leads_on if a longer path begins with it. */
static uint8_t
find_field(const struct lexer *l, bool *leads_on)
{
    size_t len = l->path_len;
    uint8_t id = 0;

    for (const struct lexer_field *f = l->fields; len != NO_PATH && f->path.len > 0; f++) {
        bool is_longer =
            leads_on && f->path.len > len && (f->path.ptr[len] == '.' || f->path.ptr[len] == '[');

        if ((f->path.len != len && !is_longer) || memcmp(f->path.ptr, l->path, len) != 0)
            continue;
        if (is_longer)
            *leads_on = true;
        else
            id = f->id;
    }
    return id;
}

/* ---- JSON; these functions return true if they have written a token ---- */

static bool
open_container(struct lexer *l, char bracket, struct lexer_token *out)
{
    bool leads_on = l->depth == 0;

    *out = (struct lexer_token){ LEXER_BEGIN };
    if (l->depth == 0)
        l->path_len = l->ends[0];
    else
        *out = (struct lexer_token){ LEXER_OPEN, find_field(l, &leads_on) };
    if (leads_on && l->depth < LEXER_DEPTH_MAX) {
        l->ends[++l->depth] = l->path_len;
        l->lists =
            (uint8_t)((l->lists & ~(1u << l->depth)) | (bracket == '[' ? 1u << l->depth : 0));
        begin_item(l);
    } else {
        l->is_skipping = true;
        json_lexer_skip(&l->json);
    }
    return out->kind == LEXER_BEGIN || out->id != 0;
}

static bool
close_container(struct lexer *l, struct lexer_token *out)
{
    if (l->is_skipping) {
        l->is_skipping = false;
        return false;
    }
    if (l->depth == 0)
        return false;
    l->expects_key = false;
    l->path_len = NO_PATH;
    *out = (struct lexer_token){ LEXER_END };
    return --l->depth == 0;
}

static void
put(struct lexer *l, unsigned byte)
{
    if (l->len < sizeof(l->text))
        l->text[l->len++] = (char)byte;
    l->hash = (l->hash ^ (uint8_t)byte) * FNV_PRIME;
}

/* Adds the character of a \u escape as UTF-8. An id must get the same hash whether or not its
 * sender escapes it; for example, Java writes \u003d for the '=' of base64. The halves of a
 * surrogate pair are not joined. */
static void
put_code(struct lexer *l, unsigned code)
{
    if (code >= 0x800)
        put(l, 0xe0 | code >> 12);
    if (code >= 0x80)
        put(l, code >= 0x800 ? 0x80 | (code >> 6 & 0x3f) : 0xc0 | code >> 6);
    put(l, code >= 0x80 ? 0x80 | (code & 0x3f) : code);
}

static void
read_escape(struct lexer *l, char c)
{
    ptrdiff_t control = gs_slice_find(GS_SLICE("bfnrt"), c);

    if (l->state >= IN_HEX && gs_hex_value(c) >= 0) {
        l->code = (uint16_t)(l->code << 4 | gs_hex_value(c));
        if (++l->state < IN_HEX + 4)
            return;
        put_code(l, l->code);
    } else if (l->state == IN_ESCAPE && c == 'u') {
        l->state = IN_HEX;
        return;
    } else {
        put(l, (uint8_t)(control >= 0 ? "\b\f\n\r\t"[control] : c));
    }
    l->state = IN_TEXT;
}

static void
begin_text(struct lexer *l, enum json_kind kind)
{
    l->state = IN_TEXT;
    l->len = 0;
    l->hash = FNV_BASIS;
    if (l->depth == 0)
        l->field = 0;
    else
        l->field = l->expects_key && kind == LEX_STRING ? KEY : find_field(l, NULL);
}

static bool
read_text(struct lexer *l, const struct json_token *t, struct lexer_token *out)
{
    bool is_string = t->kind == LEX_STRING;

    if (t->is_first)
        begin_text(l, t->kind);
    if (l->field == 0)
        return false;
    GS_EACH(const char, c, t->text.ptr, t->text.len) {
        if (l->state != IN_TEXT)
            read_escape(l, *c);
        else if (*c == '\\' && is_string)
            l->state = IN_ESCAPE;
        else
            put(l, (uint8_t)*c);
    }
    if (!t->is_last)
        return false;
    *out = (struct lexer_token){ is_string ? LEXER_STRING : LEXER_WORD, l->field,
                                 gs_slice(l->text, l->len), l->hash ?: 1,
                                 is_string && t->is_first ? t->text : GS_SLICE_NONE };
    if (l->field != KEY)
        return true;
    l->expects_key = false;
    set_path(l, ".", out->text);
    return false;
}

static bool
read_json(struct lexer *l, struct gs_slice *bytes, struct lexer_token *out)
{
    bool found = false;

    for (struct json_token t; !found && json_lexer_next(&l->json, bytes, &t);) {
        if (t.kind == LEX_OPEN)
            found = open_container(l, t.text.ptr[0], out);
        else if (t.kind == LEX_CLOSE)
            found = close_container(l, out);
        else if (t.kind == LEX_STRING || t.kind == LEX_WORD)
            found = read_text(l, &t, out);
        else if (t.kind == LEX_COMMA && l->depth > 0)
            begin_item(l);
    }
    return found;
}

/* ---- events ---- */

/* A byte of UTF-8's byte order mark, with which a stream may begin. */
static bool
is_order_mark(char c)
{
    return (uint8_t)c == 0xef || (uint8_t)c == 0xbb || (uint8_t)c == 0xbf;
}

/* Reads a byte of an event stream that is outside the JSON of a "data:" line. An empty line ends
 * the event, even if its document is incomplete. */
static void
read_frame(struct lexer *l, char c)
{
    bool is_crlf = l->after_cr && c == '\n';

    l->after_cr = c == '\r';
    if (is_crlf)
        return;
    if (c == '\r' || c == '\n') {
        if (l->column == 0) {
            l->json = (struct json_lexer){ .is_strict = false };
            l->depth = 0;
            l->is_skipping = false;
        }
        l->column = 0;
    } else if (l->column < IN_DATA && (l->column > 0 || !is_order_mark(c))) {
        l->has_event_id = l->has_event_id || (l->column == 0 && c == 'i');
        l->column = (uint8_t)(c == DATA[l->column] ? l->column + 1u : IN_OTHER);
    }
}

/* ---- public ---- */

void
lexer_init(struct lexer *l, const struct lexer_field *fields, const char *root,
           enum lexer_input input)
{
    GS_ASSERT(strlen(root) <= sizeof(l->path));
    memset(l, 0, offsetof(struct lexer, path));
    l->fields = fields;
    l->is_stream = input == LEXER_EVENTS;
    l->column = l->is_stream ? 0 : IN_DATA;
    l->ends[0] = (uint8_t)strlen(root);
    memcpy(l->path, root, l->ends[0]);
}

uint64_t
lexer_hash(struct gs_slice text)
{
    uint64_t hash = FNV_BASIS;

    for (size_t i = 0; i < text.len; i++)
        hash = (hash ^ (uint8_t)text.ptr[i]) * FNV_PRIME;
    return hash ?: 1;
}

bool
lexer_next(struct lexer *l, struct gs_slice *bytes, struct lexer_token *out)
{
    bool found = false;

    if (!l->is_stream)
        return read_json(l, bytes, out);
    while (bytes->len > 0 && !found) {
        size_t used = 1;

        if (l->column == IN_DATA && l->data_bytes == 0)
            l->data_bytes = json_lexer_line_bytes(*bytes);
        if (l->data_bytes > 0) {
            struct gs_slice data = gs_slice_head(*bytes, GS_MIN(l->data_bytes, bytes->len));

            found = read_json(l, &data, out);
            used = (size_t)(data.ptr - bytes->ptr);
            l->data_bytes -= used;
        } else {
            read_frame(l, bytes->ptr[0]);
        }
        *bytes = gs_slice_from(*bytes, used);
    }
    return found;
}
