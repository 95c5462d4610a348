/* mcp_read.c - a strict reader of JSON-RPC requests. Start reading at mcp_read().
 *
 * The request is forwarded unchanged, so its server must find the same values as this reader. But
 * servers differ on unusual requests: some use the first of two equal keys and others the last, Go
 * ignores the case of keys, Python detects UTF-16, and Express inflates gzip. No SDK writes
 * requests with such features. So this reader reports them as unreadable, instead of guessing how
 * the server reads them.
 *
 * The lexers in model_names.c and tokens.c read streams, and accept anything. This one validates a
 * whole document (RFC 8259), because in invalid JSON a lenient server might end a string or an
 * object at another place than we do. */
#include "proxy/agents/read/mcp_read.h"

#include <stdio.h>

#include <gossamer/base/base64.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits/requests.h>

#include "proxy/agents/providers/model_names.h"
#include "proxy/agents/read/json_scan.h"

#define SHOWN_BYTES 80     /* how much of a method or a name is shown */
#define SPAN_BYTES_MIN 256 /* a shorter value is not in the outline, and so is read again */
#define ESCAPE_BYTES_MAX 6 /* \uXXXX; no character of UTF-8 is longer */

enum scope { IN_MESSAGE, IN_PARAMS, ELSEWHERE };
enum member { MEMBER_METHOD, MEMBER_PARAMS, MEMBER_NAME, MEMBER_URI, MEMBER_ID, MEMBER_OTHER };

struct reader {
    const char *at, *end;
    /* The values of the members that matter, as JSON text, by scope and member. A missing one is
     * empty. */
    struct gs_slice found[ELSEWHERE][MEMBER_OTHER];
    const char *flaw; /* the first reason why it is unreadable */
    const struct mcp_outline *outline;
    uint32_t members; /* of the message and of its params, so far */
};

struct span {            /* a value in an outline, by its offsets */
    uint32_t start, end; /* `end` is 0 if the value is invalid */
};

static void
note_flaw(struct reader *r, const char *why)
{
    if (!r->flaw)
        r->flaw = why;
}

/* ---- JSON; these functions return false if it is not valid ---- */

static bool
take(struct reader *r, char c)
{
    if (r->at == r->end || *r->at != c)
        return false;
    r->at++;
    return true;
}

static inline void
skip_blanks(struct reader *r)
{
    const char *at = r->at;

    while (at < r->end && (*at == ' ' || *at == '\n' || *at == '\r' || *at == '\t'))
        at++;
    r->at = at;
}

static bool
take_word(struct reader *r, struct gs_slice word)
{
    if (!gs_slice_starts(gs_slice(r->at, (size_t)(r->end - r->at)), word))
        return false;
    r->at += word.len;
    return true;
}

static bool
take_digits(struct reader *r)
{
    const char *start = r->at;

    while (r->at < r->end && *r->at >= '0' && *r->at <= '9')
        r->at++;
    return r->at > start;
}

static bool
read_number(struct reader *r)
{
    (void)take(r, '-');
    if ((!take(r, '0') && !take_digits(r)) || (take(r, '.') && !take_digits(r)))
        return false;
    if (!take(r, 'e') && !take(r, 'E'))
        return true;
    (void)(take(r, '+') || take(r, '-'));
    return take_digits(r);
}

/* Returns the length of the escape at c, or 0 if it is invalid or cut off. Half of a surrogate pair
 * is accepted, because JavaScript writes one for a text that was cut. */
static inline size_t
escape_len(const unsigned char *c, size_t left)
{
    static const bool is_hex[UINT8_MAX + 1] = {
        ['0' ... '9'] = true,
        ['A' ... 'F'] = true,
        ['a' ... 'f'] = true,
    };
    static const bool is_short[UINT8_MAX + 1] = {
        ['"'] = true, ['/'] = true, ['\\'] = true, ['b'] = true,
        ['f'] = true, ['n'] = true, ['r'] = true,  ['t'] = true,
    };

    if (left >= 2 && is_short[c[1]])
        return 2;
    if (left < ESCAPE_BYTES_MAX || c[1] != 'u')
        return 0;
    return (is_hex[c[2]] & is_hex[c[3]] & is_hex[c[4]] & is_hex[c[5]]) ? ESCAPE_BYTES_MAX : 0;
}

/* Returns the length of the character at c, which is not ASCII, or 0 if it is invalid or cut
 * off. */
static inline size_t
character_len(const unsigned char *c, size_t left)
{
    /* Chinese, Japanese and most of Korean begin with these bytes, which have no special cases. */
    if (*c >= 0xe1 && *c <= 0xec && left >= 3)
        return c[1] >> 6 == 2 && c[2] >> 6 == 2 ? 3 : 0;
    return json_utf8_len(c, left);
}

/* Passes the characters and escapes of a string. Returns the address of the closing quote, of the
 * first one that is invalid or that `end` cuts off, or else `end`. Nearly all bytes of a prompt are
 * in strings, so this loop decides what a large one costs. */
static const char *
skip_text(const char *p, const char *end)
{
    while (p < end) {
        const unsigned char *c = (const unsigned char *)p;
        size_t len;

        if (*c == '\\') {
            len = escape_len(c, (size_t)(end - p));
        } else if (*c >= 0x80) {
            len = character_len(c, (size_t)(end - p));
        } else {
            len = (size_t)(json_scan_ascii(p, end) - p);
        }
        if (len == 0)
            break;
        p += len;
    }
    return p;
}

/* Reads a string whose opening quote has already been read. */
static bool
read_string(struct reader *r)
{
    r->at = skip_text(r->at, r->end);
    return take(r, '"');
}

/* Reads a key with its quotes. It fails for one that is longer than max_bytes. */
static bool
read_key(struct reader *r, size_t max_bytes)
{
    const char *end = r->end;
    bool is_valid;

    if (!take(r, '"'))
        return false;
    if ((size_t)(end - r->at) > max_bytes)
        r->end = r->at + max_bytes + 1;
    is_valid = read_string(r);
    if (!is_valid && r->end != end && r->end - r->at < ESCAPE_BYTES_MAX)
        note_flaw(r, "a key is too long");
    r->end = end;
    return is_valid;
}

/* Identifies a key of the message or of its params, and notes a flaw if a server might read the key
 * differently. Keys must be ASCII, because Go, for example, takes U+017F for an "s". */
static enum member
member_of(struct reader *r, enum scope scope, struct gs_slice key)
{
    static const char *const names[] = { "method", "params", "name", "uri" };

    for (size_t i = 0; i < key.len; i++) {
        if (key.ptr[i] == '\\' || (unsigned char)key.ptr[i] >= 0x80)
            note_flaw(r, "a key has an escape, or is not ASCII");
    }
    for (enum member m = 0; m < GS_COUNT(names); m++) {
        if (!gs_slice_eq_nocase(key, gs_slice_str(names[m])))
            continue;
        if (!gs_slice_eq(key, gs_slice_str(names[m])) || r->found[scope][m].len > 0)
            note_flaw(r, "method, params, name or uri occurs twice, or in upper case");
        return m;
    }
    return gs_slice_eq(key, GS_SLICE("id")) ? MEMBER_ID : MEMBER_OTHER;
}

static bool read_value(struct reader *r, enum scope scope, unsigned depth);

static int
compare_spans(const void *a, const void *b)
{
    const struct span *x = a, *y = b;

    return (x->start > y->start) - (x->start < y->start);
}

/* Passes a value whose members do not matter. If the outline has it, it is not read again. */
static bool
skip_value(struct reader *r, unsigned depth)
{
    const struct mcp_outline *o = r->outline;

    for (unsigned level = 0; o && level < OUTLINE_LEVELS; level++) {
        const struct gs_buf *all = o->spans[level];
        const struct span key = { (uint32_t)(r->at - o->text.ptr) }, *s;

        if (all->len > 0 &&
            (s = bsearch(&key, all->ptr, all->len / sizeof(key), sizeof(key), compare_spans))) {
            r->at = o->text.ptr + (s->end ?: s->start);
            return s->end > 0;
        }
    }
    return read_value(r, ELSEWHERE, depth);
}

static bool
read_member(struct reader *r, enum scope scope, unsigned depth)
{
    const char *start = r->at;
    enum member m = MEMBER_OTHER;
    bool is_params;

    if (scope != ELSEWHERE && ++r->members > PROMPT_MEMBERS_MAX) {
        note_flaw(r, "it has too many members");
        return false;
    }
    if (!read_key(r, scope == ELSEWHERE ? SIZE_MAX : PROMPT_KEY_BYTES_MAX))
        return false;
    if (scope != ELSEWHERE)
        m = member_of(r, scope, gs_slice(start + 1, (size_t)(r->at - start) - 2));
    skip_blanks(r);
    if (!take(r, ':'))
        return false;
    skip_blanks(r);
    start = r->at;
    if (scope == ELSEWHERE)
        return read_value(r, ELSEWHERE, depth);
    is_params = scope == IN_MESSAGE && m == MEMBER_PARAMS && start < r->end && *start == '{';
    if (!(is_params ? read_value(r, IN_PARAMS, depth) : skip_value(r, depth)))
        return false;
    /* A value at the very end of the input is ignored, because it may be a number that is cut
     * off. */
    if (m != MEMBER_OTHER && r->at < r->end)
        r->found[scope][m] = gs_slice(start, (size_t)(r->at - start));
    return true;
}

/* Reads an object or an array whose opening bracket has already been read. */
static bool
read_items(struct reader *r, char closer, enum scope scope, unsigned depth)
{
    if (depth > MCP_DEPTH_MAX) {
        note_flaw(r, "it is nested too deeply");
        return false;
    }
    skip_blanks(r);
    if (take(r, closer))
        return true;
    do {
        skip_blanks(r);
        if (closer == '}' ? !read_member(r, scope, depth) : !read_value(r, ELSEWHERE, depth))
            return false;
        skip_blanks(r);
    } while (take(r, ','));
    return take(r, closer);
}

static bool
read_value(struct reader *r, enum scope scope, unsigned depth)
{
    if (take(r, '"'))
        return read_string(r);
    if (take(r, '{'))
        return read_items(r, '}', scope, depth + 1);
    if (take(r, '['))
        return read_items(r, ']', scope, depth + 1);
    if (take(r, 't'))
        return take_word(r, GS_SLICE("rue"));
    if (take(r, 'f'))
        return take_word(r, GS_SLICE("alse"));
    return take(r, 'n') ? take_word(r, GS_SLICE("ull")) : read_number(r);
}

static void
read_message(struct reader *r)
{
    bool is_object;

    skip_blanks(r);
    if (take(r, '[')) {
        note_flaw(r, "it is a batch");
        return;
    }
    is_object = take(r, '{') && read_items(r, '}', IN_MESSAGE, 1);
    skip_blanks(r);
    if (!is_object || r->at != r->end)
        note_flaw(r, "it is not one JSON object in UTF-8");
}

/* Takes the bracket that opens an object or an array, and returns the one that will close it.
 * Returns '\0' if neither begins here. */
static inline char
take_opener(struct reader *r)
{
    if (take(r, '{'))
        return '}';
    return take(r, '[') ? ']' : '\0';
}

bool
mcp_read_next(struct mcp_part *p)
{
    const char *rest = p->rest.ptr ?: ""; /* an empty body has no buffer */
    struct reader r = { rest, rest + p->rest.len, .outline = p->outline };
    bool is_first = !p->closer;

    skip_blanks(&r);
    if (is_first)
        p->closer = take_opener(&r);
    p->is_broken |= !p->closer;
    if (p->is_broken)
        return false;
    skip_blanks(&r);
    if (take(&r, p->closer)) {
        skip_blanks(&r);
        p->is_broken = r.at != r.end;
        return false;
    }
    p->is_broken = !is_first && !take(&r, ',');
    p->is_broken |= p->count_max > 0 && ++p->count > p->count_max;
    skip_blanks(&r);
    p->key.ptr = r.at;
    p->is_broken |=
        p->closer == '}' && !read_key(&r, p->count_max > 0 ? PROMPT_KEY_BYTES_MAX : SIZE_MAX);
    p->key.len = (size_t)(r.at - p->key.ptr);
    skip_blanks(&r);
    p->is_broken |= p->closer == '}' && !take(&r, ':');
    if (p->is_broken)
        return false;
    skip_blanks(&r);
    p->value.ptr = r.at;
    p->is_broken = !skip_value(&r, 1);
    p->value.len = (size_t)((p->is_broken ? r.end : r.at) - p->value.ptr);
    p->rest = gs_slice(r.at, (size_t)(r.end - r.at));
    return true;
}

/* ---- the outline; each of these functions returns the next state ---- */

static enum outline_state
end_value(struct mcp_outline *o, const struct reader *r)
{
    if (o->depth == 0)
        return OUTLINE_DONE;
    if (o->depth <= OUTLINE_LEVELS) {
        struct span s = { o->starts[o->depth - 1], (uint32_t)(r->at - o->text.ptr) };

        if (s.end - s.start >= SPAN_BYTES_MIN)
            (void)gs_buf_put(o->spans[o->depth - 1], &s, sizeof(s));
        o->starts[o->depth - 1] = 0;
    }
    return OUTLINE_AFTER;
}

static enum outline_state
end_as_invalid(struct mcp_outline *o)
{
    for (unsigned level = 0; level < OUTLINE_LEVELS && o->starts[level] > 0; level++)
        (void)gs_buf_put(o->spans[level], &(struct span){ o->starts[level] }, sizeof(struct span));
    return OUTLINE_DONE;
}

static enum outline_state
begin_value(struct mcp_outline *o, struct reader *r)
{
    char closer;

    if (o->depth > 0 && o->depth <= OUTLINE_LEVELS)
        o->starts[o->depth - 1] = (uint32_t)(r->at - o->text.ptr);
    if (take(r, '"'))
        return OUTLINE_STRING;
    closer = take_opener(r);
    if (!closer)
        return read_value(r, ELSEWHERE, 0) ? end_value(o, r) : end_as_invalid(o);
    if (o->depth == MCP_DEPTH_MAX)
        return end_as_invalid(o);
    skip_blanks(r);
    if (take(r, closer))
        return end_value(o, r);
    o->closers[o->depth++] = closer;
    return OUTLINE_ITEM;
}

/* Reads a key or a string up to its end, or up to `stop`. */
static enum outline_state
continue_string(struct mcp_outline *o, struct reader *r, const char *stop)
{
    /* Look a little further, so that a character or an escape that begins before `stop` is
     * whole. */
    r->at = skip_text(r->at, stop + GS_MIN(r->end - stop, (ptrdiff_t)ESCAPE_BYTES_MAX));
    if (r->at >= stop)
        return o->state;
    if (!take(r, '"'))
        return end_as_invalid(o);
    if (o->state == OUTLINE_STRING)
        return end_value(o, r);
    skip_blanks(r);
    return take(r, ':') ? OUTLINE_VALUE : end_as_invalid(o);
}

static enum outline_state
advance(struct mcp_outline *o, struct reader *r, const char *stop)
{
    if (o->state == OUTLINE_KEY || o->state == OUTLINE_STRING)
        return continue_string(o, r, stop);
    skip_blanks(r);
    if (o->state == OUTLINE_ITEM && o->closers[o->depth - 1] == '}')
        return take(r, '"') ? OUTLINE_KEY : end_as_invalid(o);
    if (o->state != OUTLINE_AFTER)
        return begin_value(o, r);
    if (take(r, ','))
        return OUTLINE_ITEM;
    return take(r, o->closers[--o->depth]) ? end_value(o, r) : end_as_invalid(o);
}

bool
mcp_read_outline(struct mcp_outline *o, size_t bytes)
{
    struct reader r = { o->text.ptr + o->at, o->text.ptr + o->text.len };
    const char *stop = r.at + GS_MIN(bytes, o->text.len - o->at);

    while (o->state != OUTLINE_DONE && r.at < stop)
        o->state = advance(o, &r, stop);
    if (o->state != OUTLINE_DONE && r.at == r.end)
        o->state = end_as_invalid(o);
    o->at = (uint32_t)(r.at - o->text.ptr);
    return o->state == OUTLINE_DONE;
}

/* ---- the values ---- */

static uint32_t
hex_unit(const char *digits)
{
    uint32_t unit = 0;

    for (int i = 0; i < 4; i++)
        unit = unit << 4 | (uint32_t)gs_hex_value(digits[i]);
    return unit;
}

/* Takes a valid escape from *rest, and returns its character. Returns 0 if servers may read it
 * differently: they replace or keep half of a surrogate pair, and parsers of URIs remove control
 * characters and turn a backslash into a slash. It also returns 0 for \uXXXX of a letter, a digit
 * or a slash. Encoders escape "&", "<" or "é", but never those, so such an escape can only be a
 * disguise. */
static uint32_t
take_escape(struct gs_slice *rest)
{
    char kind = rest->ptr[1];
    uint32_t c = kind == 'u' ? hex_unit(rest->ptr + 2) : 0, low;
    bool is_letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
    bool is_slash_or_digit = c >= '/' && c <= '9';

    *rest = gs_slice_from(*rest, kind == 'u' ? 6 : 2);
    if (kind == '"' || kind == '/')
        return (uint32_t)kind;
    if (c < ' ' || c == '\\' || is_slash_or_digit || is_letter)
        return 0;
    if (c < 0xd800 || c > 0xdfff)
        return c;
    if (c >= 0xdc00 || !gs_slice_starts(*rest, GS_SLICE("\\u")))
        return 0;
    low = hex_unit(rest->ptr + 2);
    *rest = gs_slice_from(*rest, 6);
    return low >> 10 == 0xdc00 >> 10 ? 0x10000 + ((c & 0x3ff) << 10 | (low & 0x3ff)) : 0;
}

static char *
put_utf8(char *out, uint32_t c)
{
    static const uint8_t first[] = { 0, 0xc0, 0xe0, 0xf0 };
    int more = (c >= 0x80) + (c >= 0x800) + (c >= 0x10000);

    *out++ = (char)(first[more] | c >> 6 * more);
    while (more-- > 0)
        *out++ = (char)(0x80 | (c >> 6 * more & 0x3f));
    return out;
}

/* The value must be a string, because JavaScript would turn ["a"] into "a". It must have no blanks
 * at its ends, because parsers of URIs remove those. */
const char *
mcp_read_name(struct gs_slice json, char out[static MCP_NAME_BYTES_MAX], struct gs_slice *name)
{
    char *end = out;

    if (json.len == 0 || json.ptr[0] != '"' || json.len - 2 > MCP_NAME_BYTES_MAX)
        return "the method or the name is missing, too long, or no string";
    for (struct gs_slice rest = gs_slice(json.ptr + 1, json.len - 2); rest.len > 0;) {
        uint32_t c;

        if (rest.ptr[0] != '\\') {
            *end++ = rest.ptr[0];
            rest = gs_slice_from(rest, 1);
        } else if ((c = take_escape(&rest)) != 0) {
            end = put_utf8(end, c);
        } else {
            return "the method or the name has an escape that is needless or ambiguous";
        }
    }
    GS_ASSERT(end - out <= MCP_NAME_BYTES_MAX); /* no escape is shorter than its character */
    *name = gs_slice(out, (size_t)(end - out));
    if (gs_slice_trim(*name).len < name->len)
        return "the method or the name begins or ends with a blank";
    return NULL;
}

static struct gs_slice
text_of(struct reader *r, struct gs_slice json, struct gs_arena *arena)
{
    char plain[MCP_NAME_BYTES_MAX] GS_UNINITIALIZED;
    struct gs_slice text;
    const char *flaw = mcp_read_name(json, plain, &text);

    note_flaw(r, flaw);
    return flaw ? GS_SLICE_NONE : gs_arena_copy(arena, text);
}

/* Reads the method of the request. For the methods in `named`, it also reads the name or URI of the
 * tool, prompt or resource. These are the methods for which MCP 2026-07-28, "Transports", defines
 * the header Mcp-Name. */
static void
read_values(struct reader *r, struct gs_arena *arena, struct mcp_call *out)
{
    static const char named[] = "tools/call prompts/get resources/read";
    struct gs_slice method = r->found[IN_MESSAGE][MEMBER_METHOD];
    enum member name;

    /* Without a method, it is the client's response to a request of the server. */
    if (method.len == 0)
        return;
    method = out->values[MCP_METHOD] = text_of(r, method, arena);
    if (r->flaw || !gs_slice_among_nocase(method, named))
        return;
    if (!gs_slice_among(method, named))
        note_flaw(r, "the method is in upper case");
    name = gs_slice_eq(method, GS_SLICE("resources/read")) ? MEMBER_URI : MEMBER_NAME;
    out->values[MCP_NAME] = text_of(r, r->found[IN_PARAMS][name], arena);
}

/* Returns the request's JSON-RPC id, so that the node can respond with a JSON-RPC error. The result
 * is empty if such an error would not reach the client. That is so on MCP's old transport (HTTP
 * with SSE), where the client ignores the response to a POST. We recognize a client of that
 * transport by an Accept header without text/event-stream. */
static struct gs_slice
id_of(const struct reader *r, const struct head *h, struct gs_arena *arena)
{
    struct gs_slice id = r->found[IN_MESSAGE][MEMBER_ID];
    bool is_response = !r->flaw && r->found[IN_MESSAGE][MEMBER_METHOD].len == 0;

    if (id.len == 0 || id.len > MCP_ID_BYTES_MAX || !strchr("\"-0123456789", id.ptr[0]) ||
        is_response)
        return GS_SLICE_NONE;
    for (const struct field *f = h->fields; f < h->fields + h->count; f++) {
        if (gs_slice_eq_nocase(f->name, GS_SLICE("accept")) &&
            gs_slice_contains(f->value, "text/event-stream"))
            return gs_arena_copy(arena, id);
    }
    return GS_SLICE_NONE;
}

/* ---- the head ---- */

/* Does the header have this value? MCP sends a value that does not suit a header as
 * "=?base64?...?=". */
static bool
header_has(struct gs_slice header, struct gs_slice value)
{
    const struct gs_slice start = GS_SLICE("=?base64?"), end = GS_SLICE("?=");
    char text[BASE64_TEXT(MCP_NAME_BYTES_MAX)];

    if (header.len < start.len + end.len || !gs_slice_starts(header, start) ||
        !gs_slice_ends(header, end))
        return gs_slice_eq(header, value);
    return gs_slice_eq(gs_slice(header.ptr + start.len, header.len - start.len - end.len),
                       base64_encode(value, BASE64_STANDARD, text));
}

/* Returns the key of the body that this header repeats, or MCP_KEYS if it repeats none. */
static enum mcp_key
key_repeated_by(struct gs_slice name)
{
    if (field_names_alike(name, GS_SLICE("mcp-method")))
        return MCP_METHOD;
    return field_names_alike(name, GS_SLICE("mcp-name")) ? MCP_NAME : MCP_KEYS;
}

/* Do Mcp-Method and Mcp-Name match the body? They must, because a server or a gateway behind this
 * node may act on the headers. Extensions of MCP also send Mcp-Name with methods whose name the
 * node does not read; that header is ignored. */
static bool
headers_agree(const struct head *h, const struct mcp_call *c)
{
    for (const struct field *f = h->fields; f < h->fields + h->count; f++) {
        enum mcp_key key = key_repeated_by(f->name);

        if (key == MCP_KEYS || field_is_void(f))
            continue;
        if (!c->values[MCP_METHOD].ptr ||
            (c->values[key].ptr && !header_has(f->value, c->values[key])))
            return false;
    }
    return true;
}

/* The content type must be JSON, because a server that gets another type might parse the same bytes
 * as an HTML form, and find other values in them. */
const char *
mcp_read_flaw(const struct head *h)
{
    if (h->is_connect || h->upgrade.len > 0)
        return "it switches to another protocol";
    if (!model_names_can_read(h))
        return "it is compressed, or not in UTF-8";
    for (size_t i = 0; head_has_body(h) && i < h->count; i++) {
        const struct field *f = &h->fields[i];

        if (gs_slice_eq_nocase(f->name, GS_SLICE("content-type"))
                ? !gs_slice_eq_nocase(gs_slice_trim(gs_slice_before(f->value, ';')),
                                      GS_SLICE("application/json"))
                : field_names_alike(f->name, GS_SLICE("content-type")))
            return "its content type is not application/json";
        if (field_names_alike(f->name, GS_SLICE("content-encoding")) &&
            !gs_slice_eq_nocase(f->name, GS_SLICE("content-encoding")))
            return "it may be compressed";
    }
    return NULL;
}

static bool
is_declared_large(const struct head *h)
{
    return h->has_length && h->length > MCP_BODY_BYTES_MAX;
}

size_t
mcp_read_bytes(const struct head *h)
{
    if (!head_has_body(h) || mcp_read_flaw(h))
        return 0;
    /* Of a body that is too large, only the beginning is read, to find the id for the error. */
    return is_declared_large(h) ? OVERLOAD_SMALL_BYTES : MCP_BODY_BYTES_MAX;
}

struct mcp_call
mcp_read(const struct head *h, struct gs_slice body, const struct mcp_outline *outline,
         struct gs_arena *arena)
{
    struct reader r = { .flaw = mcp_read_flaw(h), .outline = outline };
    struct mcp_call c = { .unreadable = NULL };

    if (!r.flaw && body.len > 0) {
        if (is_declared_large(h) || body.len > MCP_BODY_BYTES_MAX) {
            note_flaw(&r, "its body is larger than 4 MiB");
            /* Only the id is of use, which is not worth a long turn. */
            body.len = outline ? body.len : GS_MIN(body.len, (size_t)TURN_HELD_BYTES);
        }
        r.at = body.ptr;
        r.end = body.ptr + body.len;
        read_message(&r);
        read_values(&r, arena, &c);
    }
    if (!r.flaw && !headers_agree(h, &c))
        note_flaw(&r, "Mcp-Method or Mcp-Name contradicts the body");
    if (r.flaw)
        c = (struct mcp_call){ .unreadable = r.flaw };
    c.id = id_of(&r, h, arena);
    return c;
}

/* ---- for people ---- */

void
mcp_read_describe(const struct mcp_call *c, char *text, size_t size)
{
    char shown[MCP_MODEL][SHOWN_BYTES + 1] = { "", "" };
    size_t len = strlen(text);

    if (c && (c->model_unreadable || c->values[MCP_MODEL].ptr))
        len +=
            (size_t)snprintf(text + len, size - len,
                             c->model_unreadable ? "; its model is unreadable: %s" : "; model %s",
                             c->model_unreadable ?: c->values[MCP_MODEL].ptr);
    if (len >= size)
        return;
    if (c && c->unreadable)
        (void)snprintf(text + len, size - len, "; unreadable as MCP: %s", c->unreadable);
    if (!c || !c->values[MCP_METHOD].ptr)
        return;
    for (enum mcp_key key = 0; key < MCP_MODEL; key++) {
        struct gs_slice v = c->values[key];

        for (size_t i = 0; i < v.len && i < SHOWN_BYTES && v.ptr[i] != '?'; i++)
            shown[key][i] = v.ptr[i] > ' ' && v.ptr[i] < 0x7f ? v.ptr[i] : '_';
    }
    (void)snprintf(text + len, size - len, "; MCP %s%s%s", shown[MCP_METHOD],
                   shown[MCP_NAME][0] ? " " : "", shown[MCP_NAME]);
}
