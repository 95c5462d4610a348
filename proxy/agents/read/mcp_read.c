/* mcp_read.c - a strict reader of JSON-RPC requests. Start reading at mcp_read().
 *
 * The request is forwarded unchanged, so its server must find the same values as this reader. But
 * servers differ on unusual requests: some use the first of two equal keys and others the last, Go
 * ignores the case of keys, Python detects UTF-16, and Express inflates gzip. No SDK writes
 * requests with such features. So this reader reports them as unreadable, instead of guessing how
 * the server reads them.
 *
 * The whole document must be valid (RFC 8259), because in invalid JSON a lenient server might end a
 * string or an object at another place than we do. */
#include "proxy/agents/read/mcp_read.h"

#include <stdio.h>

#include <gossamer/base/base64.h>
#include <gossamer/limits/requests.h>

#include "proxy/agents/providers/model_names.h"

#define SHOWN_BYTES 80 /* how much of a method or a name is shown */

enum scope { IN_MESSAGE, IN_PARAMS, SCOPES };
enum member { MEMBER_METHOD, MEMBER_PARAMS, MEMBER_NAME, MEMBER_URI, MEMBER_ID, MEMBER_OTHER };

struct reader {
    /* The values of the members that matter, as JSON text, by scope and member. A missing one is
     * empty. */
    struct gs_slice found[SCOPES][MEMBER_OTHER];
    const char *flaw; /* the first reason why it is unreadable */
    const struct json_outline *outline;
    uint32_t members; /* of the message and of its params, so far */
};

static void
note_flaw(struct reader *r, const char *why)
{
    if (!r->flaw)
        r->flaw = why;
}

/* ---- the members ---- */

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

static void
read_members(struct reader *r, enum scope scope, struct gs_slice object)
{
    struct json_part p = { object, .count = r->members, .count_max = PROMPT_MEMBERS_MAX,
                           .outline = r->outline };

    while (json_part_next(&p) && p.closer == '}' && !p.is_broken) {
        enum member m = member_of(r, scope, gs_slice(p.key.ptr + 1, p.key.len - 2));

        if (m != MEMBER_OTHER)
            r->found[scope][m] = p.value;
    }
    r->members = p.count;
    if (p.closer == ']')
        note_flaw(r, "it is a batch");
    else if (p.is_broken)
        note_flaw(r, p.limit ?: "it is not one JSON object in UTF-8");
}

static void
read_message(struct reader *r, struct gs_slice body)
{
    read_members(r, IN_MESSAGE, body);
    if (gs_slice_starts(r->found[IN_MESSAGE][MEMBER_PARAMS], GS_SLICE("{")))
        read_members(r, IN_PARAMS, r->found[IN_MESSAGE][MEMBER_PARAMS]);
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
mcp_read(const struct head *h, struct gs_slice body, const struct json_outline *outline,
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
        read_message(&r, body);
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
