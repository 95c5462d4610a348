/* lexer.c - reads JSON one byte at a time. It keeps the path of the current value, and compares it
 * with the table of fields. Inside an object or array that leads to no field, it only counts
 * brackets and skips strings. */
#include "proxy/agents/read/lexer.h"

#include <gossamer/base/check.h>

#include "proxy/agents/read/json_scan.h"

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
enum state { BETWEEN, IN_WORD, IN_STRING, IN_ESCAPE, IN_HEX };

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

    if (l->skipped > 0) {
        l->skipped++;
        return false;
    }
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
        l->skipped = 1;
    }
    return out->kind == LEXER_BEGIN || out->id != 0;
}

static bool
close_container(struct lexer *l, struct lexer_token *out)
{
    if (l->skipped > 0) {
        l->skipped--;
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
begin_text(struct lexer *l, enum state state)
{
    l->state = (uint8_t)state;
    l->len = 0;
    l->hash = FNV_BASIS;
    if (l->depth == 0 || l->skipped > 0)
        l->field = 0;
    else
        l->field = l->expects_key && state == IN_STRING ? KEY : find_field(l, NULL);
}

static bool
end_text(struct lexer *l, enum lexer_kind kind, struct lexer_token *out)
{
    l->state = BETWEEN;
    *out = (struct lexer_token){ kind, l->field, gs_slice(l->text, l->len), l->hash ?: 1 };
    if (l->field != KEY)
        return l->field != 0;
    l->expects_key = false;
    set_path(l, ".", out->text);
    return false;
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
    l->state = IN_STRING;
}

static bool
is_in_word(char c)
{
    return gs_is_alnum(c) || c == '-' || c == '+' || c == '.';
}

static bool
read_json(struct lexer *l, char c, struct lexer_token *out)
{
    if (l->state >= IN_ESCAPE) {
        read_escape(l, c);
    } else if (l->state == IN_STRING && c == '"') {
        return end_text(l, LEXER_STRING, out);
    } else if (l->state == IN_STRING && c == '\\') {
        l->state = IN_ESCAPE;
    } else if (l->state != BETWEEN) {
        put(l, (uint8_t)c);
    } else if (c == '"') {
        begin_text(l, IN_STRING);
    } else if (c == '{' || c == '[') {
        return open_container(l, c, out);
    } else if (c == '}' || c == ']') {
        return close_container(l, out);
    } else if (l->depth > 0 && l->skipped == 0 && c == ',') {
        begin_item(l);
    } else if (l->depth > 0 && l->skipped == 0 && is_in_word(c)) {
        begin_text(l, IN_WORD);
        put(l, (uint8_t)c);
    }
    return false;
}

/* The fast way through a container that leads to no field, such as a tool's result with thousands
 * of rows. It does what read_json() would do, and returns the first byte that it must leave to the
 * slow way: the container's closing bracket, a control character that may end a line, or an escape
 * that is cut off or has hex digits. */
static const char *
skip_nested(struct lexer *l, const char *p, const char *end)
{
    static const bool matters[UINT8_MAX + 1] = {
        ['"'] = true, ['{'] = true,  ['['] = true,  ['}'] = true,
        [']'] = true, ['\r'] = true, ['\n'] = true,
    };

    for (l->field = 0; p < end; p++) {
        if (l->state == IN_STRING) {
            while (end - (p = json_scan_text(p, end)) >= 2 && *p == '\\' && (uint8_t)p[1] >= ' ' &&
                   p[1] != 'u')
                p += 2;
            if (p == end || *p != '"')
                break;
            l->state = BETWEEN;
        } else if (!matters[(uint8_t)*p]) {
            continue;
        } else if (*p == '"') {
            l->state = IN_STRING;
        } else if (*p == '{' || *p == '[') {
            l->skipped++;
        } else if ((*p == '}' || *p == ']') && l->skipped > 1) {
            l->skipped--;
        } else {
            break;
        }
    }
    return p;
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
            l->state = BETWEEN;
            l->depth = 0;
            l->skipped = 0;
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
    const char *p = bytes->ptr, *end = bytes->len > 0 ? p + bytes->len : p, *string = NULL;
    bool found = false;

    while (p != end && !found) {
        if (l->skipped > 0 && l->state < IN_ESCAPE && l->column == IN_DATA &&
            (p = skip_nested(l, p, end)) == end)
            break;
        if (l->state == IN_STRING && l->field == 0 && l->column == IN_DATA &&
            (p = json_scan_text(p, end)) == end)
            break;
        if (l->is_stream && (l->column != IN_DATA || *p == '\r' || *p == '\n')) {
            read_frame(l, *p++);
        } else if (l->state == IN_WORD && !is_in_word(*p)) { /* that byte is read again */
            found = end_text(l, LEXER_WORD, out);
        } else {
            string = l->state == BETWEEN ? p + 1 : string;
            found = read_json(l, *p++, out);
        }
    }
    if (found && out->kind == LEXER_STRING && string)
        out->raw = gs_slice(string, (size_t)(p - 1 - string));
    *bytes = gs_slice(p, (size_t)(end - p));
    return found;
}
