/* head.c - checks the request target and the fields of a parsed head.
 * h1_validator.c has checked its syntax before. Start reading at head_check_request(). */
#include <gossamer/head.h>

#include <stdio.h>

#include <gossamer/base/contain.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>
#include <gossamer/limits/shared.h>

static const struct {
    struct gs_slice name;
    enum field_id id;
} known[] = {
    { { "te", 2 }, FIELD_TE },
    { { "host", 4 }, FIELD_HOST },
    { { "expect", 6 }, FIELD_EXPECT },
    { { "upgrade", 7 }, FIELD_UPGRADE },
    { { "trailer", 7 }, FIELD_TRAILER },
    { { "connection", 10 }, FIELD_CONNECTION },
    { { "keep-alive", 10 }, FIELD_KEEP_ALIVE },
    { { "a2a-version", 11 }, FIELD_A2A_VERSION },
    { { "x-request-id", 12 }, FIELD_X_REQUEST_ID },
    { { "content-length", 14 }, FIELD_CONTENT_LENGTH },
    { { "content_length", 14 }, FIELD_FRAMING_VARIANT },
    { { "http2-settings", 14 }, FIELD_HTTP2_SETTINGS },
    { { "mcp-session-id", 14 }, FIELD_MCP_SESSION },
    { { "proxy-connection", 16 }, FIELD_PROXY_CONNECTION },
    { { "x-gossamer-hops", 15 }, FIELD_HOPS },
    { { "transfer-encoding", 17 }, FIELD_TRANSFER_ENCODING },
    { { "transfer_encoding", 17 }, FIELD_FRAMING_VARIANT },
    { { "proxy-authenticate", 18 }, FIELD_PROXY_AUTHENTICATE },
    { { "proxy-authorization", 19 }, FIELD_PROXY_AUTHORIZATION },
};

/* Is `name` the header `usual`, in any case and with any character in place of a '-'? CGI and its
 * successors turn punctuation into '_', so they take such spellings for the same name. */
static inline bool
is_spelling_of(struct gs_slice name, struct gs_slice usual)
{
    if (name.len != usual.len)
        return false;
    return GS_ALL(i, name.len, usual.ptr[i] == '-' || usual.ptr[i] == (name.ptr[i] | 32));
}

/* Is this a header in which Istio or Linkerd passes on the caller's identity? An application that
 * was migrated from one of those meshes may still trust these headers. */
inline bool
field_is_identity(struct gs_slice name)
{
    return is_spelling_of(name, GS_SLICE("x-forwarded-client-cert")) ||
           is_spelling_of(name, GS_SLICE("l5d-client-id"));
}

GS_UNCHECKED enum field_id
field_id_of(struct gs_slice name)
{
    /* Compare the length and the first letter first, because most fields are not in the table.
     * When the loop is unrolled, those are constants. */
#pragma GCC unroll 32
    for (size_t i = 0; i < GS_COUNT(known); i++) {
        if (known[i].name.len == name.len && (known[i].name.ptr[0] | 32) == (name.ptr[0] | 32) &&
            gs_slice_eq_nocase(known[i].name, name))
            return known[i].id;
    }
    if (name.len > 9 && (name.ptr[0] | 32) == 'g' &&
        gs_slice_eq_nocase(gs_slice_head(name, 9), GS_SLICE("gossamer-")))
        return FIELD_GOSSAMER;
    return field_is_identity(name) ? FIELD_GOSSAMER : FIELD_OTHER;
}

static char
cgi_char(char c)
{
    if ((c | 32) >= 'a' && (c | 32) <= 'z')
        return (char)(c | 32);
    return c >= '0' && c <= '9' ? c : '_';
}

bool
field_names_alike(struct gs_slice a, struct gs_slice b)
{
    return a.len == b.len && GS_ALL(i, a.len, cgi_char(a.ptr[i]) == cgi_char(b.ptr[i]));
}

bool
field_is_void(const struct field *f)
{
    return f->dropped &&
           (f->id == FIELD_OTHER || f->id == FIELD_GOSSAMER || f->id == FIELD_X_REQUEST_ID ||
            f->id == FIELD_MCP_SESSION || f->id == FIELD_A2A_VERSION);
}

bool
head_is_event_stream(const struct head *response)
{
    return gs_slice_starts_nocase(head_value(response, GS_SLICE("content-type")),
                                  GS_SLICE("text/event-stream"));
}

const struct field *
head_find(const struct head *h, struct gs_slice name)
{
    for (size_t i = 0; i < h->count; i++) {
        if (gs_slice_eq_nocase(h->fields[i].name, name))
            return &h->fields[i];
    }
    return NULL;
}

struct gs_slice
head_value(const struct head *h, struct gs_slice name)
{
    const struct field *f = head_find(h, name);

    return f ? f->value : GS_SLICE_NONE;
}

static struct gs_slice
keep_text(char **to, struct gs_slice text)
{
    char *start = *to;

    if (text.len > 0) /* an empty slice may have no address */
        memcpy(start, text.ptr, text.len);
    *to += text.len;
    return gs_slice(start, text.len);
}

#define GAP_BYTES_MAX 2 /* between texts that are copied together: ": " or CR LF */

/* Copies texts that follow each other in the input with one memcpy(). `start` and `end` are the
 * current run of such texts, and `to` is where it will be copied. */
struct copier {
    const char *start, *end;
    char *to;
};

static inline void
finish_run(struct copier *c)
{
    (void)keep_text(&c->to, gs_slice(c->start, (uintptr_t)c->end - (uintptr_t)c->start));
}

/* Adds the text to the current run, which is a range of the input that is copied with one memcpy().
 * Returns the slice at which the text's copy will be. The bytes are there only after
 * finish_run(). */
static inline struct gs_slice
keep_in_run(struct copier *c, struct gs_slice text)
{
    if (text.len == 0)
        return gs_slice(c->to, 0);
    if ((uintptr_t)text.ptr - (uintptr_t)c->end > GAP_BYTES_MAX) {
        finish_run(c);
        c->start = text.ptr;
    }
    c->end = text.ptr + text.len;
    return gs_slice(c->to + (text.ptr - c->start), text.len);
}

void
head_keep(struct head *h, struct gs_arena *arena)
{
    struct field *fields = gs_arena_alloc(arena, (h->count + 2) * sizeof(*fields)), *end = fields;
    size_t bytes = h->method.len + h->target.len + h->authority.len + h->path.len + h->phrase.len +
                   h->upgrade.len;
    struct copier c = { NULL };
    char *text;

    for (size_t i = 0; i < h->count; i++) {
        if (h->fields[i].dropped)
            continue;
        *end++ = h->fields[i];
        bytes += h->fields[i].name.len + h->fields[i].value.len + 2 * GAP_BYTES_MAX;
    }
    text = gs_arena_bytes(arena, bytes + 1);
    h->method = keep_text(&text, h->method);
    h->target = keep_text(&text, h->target);
    h->authority = keep_text(&text, h->authority);
    h->path = keep_text(&text, h->path);
    h->phrase = keep_text(&text, h->phrase);
    h->upgrade = keep_text(&text, h->upgrade);
    c.to = text;
    for (struct field *f = fields; f < end; f++) {
        f->name = keep_in_run(&c, f->name);
        f->value = keep_in_run(&c, f->value);
    }
    finish_run(&c);
    h->fields = fields;
    h->count = (size_t)(end - fields);
}

/* ---- authority ---- */

static const bool host_char[256] = {
    ['a' ... 'z'] = 1, ['A' ... 'Z'] = 1, ['0' ... '9'] = 1, ['-'] = 1, ['.'] = 1, ['_'] = 1,
    ['~'] = 1,         ['!'] = 1,         ['$' ... '+'] = 1, [';'] = 1, ['='] = 1,
};

/* The length of the host in "host:port". 0: malformed. */
static size_t
host_end(struct gs_slice a)
{
    size_t at = 0;

    if (a.len > 0 && a.ptr[0] == '[') { /* an IPv6 literal */
        ptrdiff_t close = gs_slice_find(a, ']');

        if (close < 3)
            return 0;
        for (ptrdiff_t i = 1; i < close; i++) {
            char c = (char)(a.ptr[i] | 32);
            bool is_hex = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');

            if (!is_hex && a.ptr[i] != ':' && a.ptr[i] != '.')
                return 0;
        }
        return (size_t)close + 1;
    }
    while (at < a.len && host_char[(unsigned char)a.ptr[at]])
        at++;
    return at == a.len || a.ptr[at] == ':' ? at : 0;
}

bool
head_split_authority(struct gs_slice a, char *out, size_t *len, uint16_t *port)
{
    size_t end = host_end(a);
    uint64_t number = 80;

    if (end == 0 || end > HOST_BYTES_MAX)
        return false;
    if (end < a.len) {
        struct gs_slice digits = gs_slice_from(a, end + 1);

        if (a.ptr[end] != ':')
            return false;
        /* "host:" is valid (RFC 3986 3.2.3) and means the default port. */
        if (digits.len > 5 || (digits.len > 0 && !gs_slice_to_u64(digits, &number)))
            return false;
        if (number == 0 || number > 65535)
            return false;
    }
    for (size_t i = 0; i < end; i++)
        out[i] = a.ptr[i] >= 'A' && a.ptr[i] <= 'Z' ? (char)(a.ptr[i] | 32) : a.ptr[i];
    if (end > 1 && out[end - 1] == '.') /* a trailing dot does not change the name */
        end--;
    GS_ASSERT(end > 0);
    GS_ASSERT(end <= HOST_BYTES_MAX); /* out has one more byte */
    GS_ASSERT(number > 0 && number <= UINT16_MAX);
    out[end] = '\0';
    *len = end;
    *port = (uint16_t)number;
    return true;
}

/* ---- one pass over the fields ---- */

struct facts { /* the fields that decide framing and routing */
    const struct field *host, *length, *coding, *upgrade;
    unsigned hosts, lengths, codings, options;
    bool variant, has_connection;
};

static bool
token_is(struct gs_slice t, const char *word)
{
    return gs_slice_eq_nocase(t, gs_slice_str(word));
}

static void
drop_named(struct head *h, struct gs_slice name)
{
    for (size_t i = 0; i < h->count; i++) {
        if (gs_slice_eq_nocase(h->fields[i].name, name))
            h->fields[i].dropped = true;
    }
}

/* Read a Connection field: "close", "keep-alive", and names of other hop-by-hop fields, which are
 * dropped. Returns false if it names too many fields, or a field that framing or routing depends
 * on. */
static bool
read_connection(struct head *h, struct gs_slice value, struct facts *facts)
{
    struct gs_slice part;

    while (gs_slice_cut(&value, ',', &part)) {
        part = gs_slice_trim(part);
        if (part.len == 0)
            continue;
        if (token_is(part, "close"))
            h->keep_alive = false;
        else if (token_is(part, "keep-alive"))
            h->keep_alive = h->keep_alive || h->minor == 0;
        else if (token_is(part, "content-length") || token_is(part, "transfer-encoding") ||
                 token_is(part, "host") || ++facts->options > HEAD_OPTIONS_MAX)
            return false;
        else
            drop_named(h, part);
    }
    return true;
}

static bool
has_token(struct gs_slice value, const char *word)
{
    struct gs_slice part;

    while (gs_slice_cut(&value, ',', &part)) {
        if (token_is(gs_slice_trim(part), word))
            return true;
    }
    return false;
}

static bool
has_option(const struct head *h, const char *connection_option)
{
    GS_EACH(const struct field, f, h->fields, h->count) {
        if (f->id == FIELD_CONNECTION && has_token(f->value, connection_option))
            return true;
    }
    return false;
}

static uint8_t
read_hops(struct gs_slice value)
{
    uint64_t n;

    return gs_slice_to_u64(value, &n) && n < HOPS_MAX ? (uint8_t)n : HOPS_MAX;
}

static void
read_field(struct head *h, struct field *f, struct facts *facts)
{
    switch (f->id) {
    case FIELD_HOST:
        facts->host = f;
        facts->hosts++;
        break;
    case FIELD_CONTENT_LENGTH:
        facts->length = f;
        facts->lengths++;
        f->dropped = true;
        break;
    case FIELD_TRANSFER_ENCODING:
        facts->coding = f;
        facts->codings++;
        f->dropped = true;
        break;
    case FIELD_FRAMING_VARIANT:
        facts->variant = true;
        break;
    case FIELD_UPGRADE:
        facts->upgrade = f;
        f->dropped = true;
        break;
    case FIELD_TE:
        h->te_trailers = has_token(f->value, "trailers");
        f->dropped = true;
        break;
    case FIELD_EXPECT:
        h->expects_100 = token_is(f->value, "100-continue");
        break;
    case FIELD_MCP_SESSION:
        h->has_mcp_session = true;
        break;
    case FIELD_A2A_VERSION:
        h->has_a2a_version = true;
        break;
    case FIELD_HOPS:
        h->hops = read_hops(f->value);
        f->dropped = true;
        break;
    case FIELD_CONNECTION:
        facts->has_connection = f->dropped = true;
        break;
    case FIELD_KEEP_ALIVE:
    case FIELD_PROXY_CONNECTION:
    case FIELD_HTTP2_SETTINGS:
        f->dropped = true;
        break;
    case FIELD_PROXY_AUTHORIZATION:
        h->has_proxy_login = f->dropped = true;
        break;
    case FIELD_GOSSAMER:
        h->has_own_field = f->dropped = true;
        break;
    case FIELD_TRAILER:
    case FIELD_PROXY_AUTHENTICATE:
    case FIELD_X_REQUEST_ID:
    case FIELD_OTHER:
        break;
    }
}

/* Returns false if a Connection field is invalid; see read_connection(). */
static bool
read_fields(struct head *h, struct facts *facts)
{
    bool valid = true;

    h->keep_alive = h->minor >= 1;
    for (size_t i = 0; i < h->count; i++) {
        if (h->fields[i].id != FIELD_OTHER)
            read_field(h, &h->fields[i], facts);
    }
    if (!facts->has_connection)
        return true;
    for (size_t i = 0; i < h->count; i++) {
        if (h->fields[i].id == FIELD_CONNECTION)
            valid = read_connection(h, h->fields[i].value, facts) && valid;
    }
    /* "close" applies even if another Connection field has "keep-alive". */
    if (has_option(h, "close"))
        h->keep_alive = false;
    return valid;
}

static enum reason
refuse(struct gs_why *why, enum reason r, const char *text)
{
    snprintf(why->text, sizeof(why->text), "%s", text);
    return r;
}

/* ---- framing ---- */

static bool
is_known_coding(struct gs_slice c)
{
    static const char *const words[] = { "gzip",     "x-gzip",     "deflate",
                                         "compress", "x-compress", "identity" };

    return GS_ANY(i, GS_COUNT(words), token_is(c, words[i]));
}

/* Only "Transfer-Encoding: chunked" is accepted. */
static enum reason
check_coding(struct gs_slice value, struct gs_why *why)
{
    struct gs_slice rest = value;
    struct gs_slice part;
    struct gs_slice last = GS_SLICE_NONE;
    unsigned count = 0;
    bool unknown = false;

    if (value.len == 0)
        return refuse(why, REASON_BAD_HEAD, "empty Transfer-Encoding");
    while (gs_slice_cut(&rest, ',', &part)) {
        last = gs_slice_trim(part);
        count++;
        if (last.len == 0)
            return refuse(why, REASON_BAD_HEAD, "empty element in Transfer-Encoding");
        unknown = unknown || (!token_is(last, "chunked") && !is_known_coding(last));
    }
    if (value.ptr[value.len - 1] == ',')
        return refuse(why, REASON_BAD_HEAD, "empty element in Transfer-Encoding");
    if (unknown)
        return refuse(why, REASON_UNKNOWN_CODING, "unknown transfer coding");
    if (!token_is(last, "chunked"))
        return refuse(why, REASON_BAD_HEAD, "the last transfer coding is not chunked");
    if (count > 1)
        return refuse(why, REASON_UNKNOWN_CODING, "a transfer coding before chunked");
    return REASON_NONE;
}

static enum reason
check_framing(struct head *h, const struct facts *f, struct gs_why *why)
{
    if (f->variant)
        return refuse(
            why, REASON_BAD_HEAD,
            "content_length or transfer_encoding: a lenient server might use it for framing");
    if (f->codings > 0 && f->lengths > 0)
        return refuse(why, REASON_BAD_HEAD, "Transfer-Encoding with Content-Length");
    if (f->codings > 1)
        return refuse(why, REASON_BAD_HEAD, "two Transfer-Encoding fields");
    if (f->lengths > 1)
        return refuse(why, REASON_BAD_HEAD, "two Content-Length fields");
    if (f->codings > 0) {
        if (h->minor == 0)
            return refuse(why, REASON_BAD_HEAD, "Transfer-Encoding in HTTP/1.0");
        GS_ASSERT(f->coding);
        h->framing = FRAMING_CHUNKED;
        return check_coding(f->coding->value, why);
    }
    if (f->lengths > 0) {
        GS_ASSERT(f->length);
        if (!gs_slice_to_u64(f->length->value, &h->length) || h->length > INT64_MAX)
            return refuse(why, REASON_BAD_HEAD, "Content-Length is not a number");
        h->has_length = true;
        h->framing = FRAMING_LENGTH;
    }
    return REASON_NONE;
}

/* ---- requests ---- */

bool
head_method_is_idempotent(struct gs_slice m)
{
    static const struct gs_slice words[] = { { "GET", 3 },    { "HEAD", 4 },    { "PUT", 3 },
                                             { "DELETE", 6 }, { "OPTIONS", 7 }, { "TRACE", 5 } };

    return GS_ANY(i, GS_COUNT(words), gs_slice_eq(words[i], m));
}

bool
head_has_grpc_type(const struct head *h)
{
    static const struct gs_slice type = { "application/grpc", 16 };
    const struct field *f = head_find(h, GS_SLICE("content-type"));

    if (!f || !gs_slice_starts(f->value, type))
        return false;
    return f->value.len == type.len || f->value.ptr[type.len] == '+' ||
           f->value.ptr[type.len] == ';';
}

/* Split "http://host:port/path" into authority and path. */
static bool
split_absolute(struct head *h, size_t scheme_len)
{
    struct gs_slice rest = gs_slice_from(h->target, scheme_len);
    size_t end = 0;

    while (end < rest.len && rest.ptr[end] != '/' && rest.ptr[end] != '?')
        end++;
    GS_ASSERT(end <= rest.len);
    h->authority = gs_slice_head(rest, end);
    h->path = gs_slice_from(rest, end);
    if (h->path.len == 0)
        h->path = GS_SLICE("/");
    return end > 0;
}

static enum reason
check_target(struct head *h, struct gs_why *why)
{
    static const struct gs_slice http = { "http://", 7 };

    if (h->is_connect) {
        h->authority = h->target;
        h->path = GS_SLICE("/");
        return gs_slice_rfind(h->target, ':') > 0
                   ? REASON_NONE
                   : refuse(why, REASON_BAD_HEAD, "the target of CONNECT has no port");
    }
    if (h->target.ptr[0] == '/') {
        h->path = h->target;
        return REASON_NONE;
    }
    if (gs_slice_eq(h->target, GS_SLICE("*"))) {
        if (gs_slice_eq(h->method, GS_SLICE("OPTIONS")))
            return refuse(why, REASON_NOT_OFFERED, "OPTIONS * is not supported");
        return refuse(why, REASON_BAD_HEAD, "the target * is valid only for OPTIONS");
    }
    if (h->target.len > http.len && gs_slice_eq_nocase(gs_slice_head(h->target, http.len), http) &&
        split_absolute(h, http.len))
        return REASON_NONE;
    return refuse(why, REASON_BAD_HEAD, "the target is neither a path nor an http:// address");
}

static enum reason
check_host(struct head *h, const struct facts *f, struct gs_why *why)
{
    char host[HOST_BYTES_MAX + 1] GS_UNINITIALIZED;
    size_t len;
    uint16_t port;

    if (f->hosts > 1)
        return refuse(why, REASON_BAD_HEAD, "two Host fields");
    if (f->hosts == 0 && h->minor >= 1 && !(h->http2 && h->authority.len > 0))
        return refuse(why, REASON_BAD_HEAD, "no Host field");
    if (f->hosts == 1 && !head_split_authority(f->host->value, host, &len, &port))
        return refuse(why, REASON_BAD_HEAD, "malformed Host");
    if (h->http2 && f->hosts == 1 && h->authority.len > 0 &&
        !gs_slice_eq_nocase(h->authority, f->host->value))
        return refuse(why, REASON_BAD_HEAD, "Host differs from :authority");
    if (h->authority.len == 0 && f->hosts == 1)
        h->authority = f->host->value;
    else if (h->authority.len > 0 && !head_split_authority(h->authority, host, &len, &port))
        return refuse(why, REASON_BAD_HEAD, "malformed authority in the target");
    return REASON_NONE;
}

/* Returns the protocol that the request asks to upgrade to, or an empty slice. An upgrade to h2c is
 * ignored, because the requests on the upgraded connection could not be routed separately.
 *
 * Some servers, such as uvicorn, end a request with Upgrade at its head, and read its body as the
 * next request, which no policy has seen. So an upgrade with a body is ignored too. */
static struct gs_slice
requested_protocol(const struct head *h, const struct facts *f)
{
    if (!f->upgrade || h->minor == 0 || h->is_head || head_has_body(h))
        return GS_SLICE_NONE;
    if (!has_option(h, "upgrade") || has_token(f->upgrade->value, "h2c"))
        return GS_SLICE_NONE;
    return f->upgrade->value;
}

enum reason
head_check_request(struct head *h, struct gs_why *why)
{
    struct facts f = { 0 };
    enum reason r;

    if (!GS_HOLDS(h->method.len > 0 && h->target.len > 0))
        return refuse(why, REASON_OWN_FAULT, "the head was read wrongly");
    h->is_request = true;
    h->framing = FRAMING_NONE;
    h->is_head = gs_slice_eq(h->method, GS_SLICE("HEAD"));
    h->is_connect = gs_slice_eq(h->method, GS_SLICE("CONNECT"));
    h->idempotent = head_method_is_idempotent(h->method);
    h->is_grpc = !h->idempotent && head_has_grpc_type(h);
    if (!read_fields(h, &f))
        return refuse(why, REASON_BAD_HEAD,
                      "Connection names too many fields, or one that framing or routing needs");
    if (gs_slice_eq(h->method, GS_SLICE("PRI"))) /* the next hop would take it for HTTP/2 */
        return refuse(why, REASON_BAD_HEAD, "the method PRI is reserved for HTTP/2");
    if ((r = check_target(h, why)) != REASON_NONE)
        return r;
    if ((r = check_host(h, &f, why)) != REASON_NONE)
        return r;
    if ((r = check_framing(h, &f, why)) != REASON_NONE)
        return r;
    /* Only the body of a response may end by closing the connection. */
    if (!GS_HOLDS(h->path.len > 0 && h->framing != FRAMING_CLOSE) ||
        !GS_HOLDS(h->framing != FRAMING_LENGTH || h->has_length))
        return refuse(why, REASON_OWN_FAULT, "the head was read wrongly");
    if (h->is_connect && (h->framing == FRAMING_CHUNKED || h->length > 0))
        return refuse(why, REASON_BAD_HEAD, "CONNECT with a body");
    if (h->is_connect) {
        h->framing = FRAMING_NONE;
        h->has_length = false;
    }
    h->upgrade = requested_protocol(h, &f);
    return REASON_NONE;
}

/* ---- responses ---- */

enum reason
head_check_response(struct head *h, const struct head_context *ctx, struct gs_why *why)
{
    struct facts f = { 0 };

    h->is_request = false;
    h->framing = FRAMING_NONE;
    if (h->status < 100 || h->status > 999)
        return refuse(why, REASON_UPSTREAM_HEAD, "status is not a number from 100 to 999");
    if (!read_fields(h, &f))
        return refuse(why, REASON_UPSTREAM_HEAD,
                      "Connection names too many fields, or one that framing or routing needs");
    if (check_framing(h, &f, why) != REASON_NONE)
        return REASON_UPSTREAM_HEAD;
    if (h->status == 101 && !ctx->upgrade_allowed)
        return refuse(why, REASON_UPSTREAM_UPGRADE, "status 101 without an Upgrade in the request");
    if (f.upgrade && (h->status == 101 || h->status == 426))
        h->upgrade = f.upgrade->value;
    if (h->status == 101) {
        h->framing = FRAMING_CLOSE;
        h->tunnel = TUNNEL_BYTES;
        h->has_length = h->keep_alive = false;
    } else if (h->status < 200 || h->status == 204) {
        /* These responses have no body, but some servers send a last chunk anyway. That must not
         * become the start of the next response, so the connection is not reused. */
        h->keep_alive = h->keep_alive && f.codings == 0;
        h->framing = FRAMING_NONE;
        h->has_length = false;
        h->length = 0;
    } else if (h->status == 304 || ctx->request_is_head) {
        h->framing =
            FRAMING_NONE; /* has_length stays: Content-Length is forwarded without a body */
    } else if (f.codings == 0 && f.lengths == 0) {
        h->framing = FRAMING_CLOSE;
        h->keep_alive = false;
    }
    if (!GS_HOLDS(h->framing == FRAMING_NONE || !ctx->request_is_head) ||
        !GS_HOLDS(h->framing != FRAMING_LENGTH || h->has_length))
        return refuse(why, REASON_OWN_FAULT, "the head was read wrongly");
    return REASON_NONE;
}

void
head_check_trailers(struct head *t)
{
    t->has_length = false; /* otherwise HTTP/2 would write a content-length */
    for (size_t i = 0; i < t->count; i++) {
        switch (t->fields[i].id) {
        case FIELD_OTHER:
        case FIELD_MCP_SESSION:
        case FIELD_A2A_VERSION:
        case FIELD_X_REQUEST_ID:
            break;
        default:
            t->fields[i].dropped = true;
        }
    }
}

/* ---- HTTP/2 ---- */

#define LISTED_BYTES(name, value_bytes) (sizeof(name) - 1 + (value_bytes) + 32)

size_t
head_list_bytes(const struct head *h)
{
    size_t bytes = h->status > 0 ? LISTED_BYTES(":status", 3) : 0, digits = 1;

    if (h->method.len > 0)
        bytes = LISTED_BYTES(":method", h->method.len) + LISTED_BYTES(":scheme", 5) +
                LISTED_BYTES(":authority", h->authority.len) + LISTED_BYTES(":path", h->path.len) +
                (h->te_trailers || h->is_grpc ? LISTED_BYTES("te", 8) : 0);
    GS_EACH(const struct field, f, h->fields, h->count) {
        if (!f->dropped && f->id != FIELD_HOST)
            bytes += LISTED_BYTES("", f->name.len + f->value.len);
    }
    for (uint64_t n = h->length; n >= 10; n /= 10)
        digits++;
    return bytes + (h->has_length ? LISTED_BYTES("content-length", digits) : 0);
}

/* Joins the cookie fields, which HTTP/2 may split (RFC 9113 8.2.3). Rules and HTTP/1.1 servers
 * expect a single one. */
static void
join_cookies(struct head *h, struct gs_arena *arena)
{
    struct field *first = NULL;
    size_t bytes = 0;
    char *text, *at;

    for (size_t i = 0; i < h->count; i++) {
        if (!gs_slice_eq(h->fields[i].name, GS_SLICE("cookie")))
            continue;
        bytes += h->fields[i].value.len + (first ? 2 : 0);
        first = first ? first : &h->fields[i];
    }
    if (!first || bytes == first->value.len)
        return;
    text = at = gs_arena_bytes(arena, bytes);
    (void)keep_text(&at, first->value);
    for (struct field *f = first + 1; f < h->fields + h->count; f++) {
        if (!gs_slice_eq(f->name, first->name))
            continue;
        (void)keep_text(&at, GS_SLICE("; "));
        (void)keep_text(&at, f->value);
        f->dropped = true;
    }
    first->value = gs_slice(text, bytes);
}

/* nghttp2 has checked the bytes of the method and of the fields. It checks the form of the path
 * only for the schemes http and https. */
static enum reason
check_path(struct gs_slice path, struct gs_why *why)
{
    if (path.len > HEAD_LINE_MAX)
        return refuse(why, REASON_LINE_TOO_LONG, ":path is too long");
    if (path.len == 0 || (path.ptr[0] != '/' && !gs_slice_eq(path, GS_SLICE("*"))))
        return refuse(why, REASON_BAD_HEAD, ":path does not begin with a slash");
    for (size_t i = 0; i < path.len; i++) {
        if ((unsigned char)path.ptr[i] <= ' ' || path.ptr[i] == 0x7f || path.ptr[i] == '#')
            return refuse(why, REASON_BAD_HEAD, "invalid byte in :path");
    }
    return REASON_NONE;
}

enum reason
head_check_http2_request(struct head *h, struct gs_arena *arena, struct gs_why *why)
{
    bool has_body = h->framing != FRAMING_NONE;
    enum reason r;

    if (h->is_connect)
        return refuse(why, REASON_NOT_OFFERED, "CONNECT needs HTTP/1.1");
    if ((r = check_path(h->target, why)) != REASON_NONE ||
        (r = head_check_request(h, why)) != REASON_NONE)
        return r;
    join_cookies(h, arena);
    if (has_body && !h->has_length)
        h->framing = FRAMING_CHUNKED;
    if (!has_body && (!h->idempotent || gs_slice_eq(h->method, GS_SLICE("PUT"))))
        h->framing = FRAMING_LENGTH; /* send a length of 0, which some HTTP/1.1 servers demand */
    return REASON_NONE;
}

enum reason
head_check_http2_response(struct head *h, const struct head_context *ctx, struct gs_why *why)
{
    bool has_body = h->framing != FRAMING_NONE;
    enum reason r = head_check_response(h, ctx, why);

    if (h->framing == FRAMING_CLOSE)
        h->framing = FRAMING_CHUNKED;
    if (!has_body)
        h->framing = FRAMING_NONE;
    h->keep_alive = true;
    h->phrase = gs_slice_str(status_phrase(h->status));
    return r;
}
