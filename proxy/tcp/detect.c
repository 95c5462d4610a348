/* detect.c - recognizes HTTP and TLS, reads the host name, and finds requests in relayed bytes. */
#include "proxy/tcp/detect.h"

#include <gossamer/base/check.h>
#include <gossamer/head.h>
#include <gossamer/limits/http.h>

#define METHOD_BYTES_MAX 32
#define TLS_MAJOR 0x03
#define TLS_RECORD_HEAD_BYTES 5
#define TLS_CLIENT_HELLO 1
#define TLS_SERVER_NAME 0 /* the number of the extension, and also of its only type of name */

static struct gs_slice
at_most(struct gs_slice s, size_t len)
{
    return s.len > len ? gs_slice_head(s, len) : s;
}

/* ---- HTTP ---- */

static bool
is_blank(char c)
{
    return c == ' ' || c == '\t';
}

/* Does the line begin with a common method and a space, or could it with more bytes? */
static bool
may_be_common_method(struct gs_slice line)
{
    static const char *const methods[] = { "GET ",     "HEAD ",    "POST ",  "PUT ",   "DELETE ",
                                           "CONNECT ", "OPTIONS ", "TRACE ", "PATCH ", "PRI " };

    for (size_t i = 0; i < GS_COUNT(methods); i++) {
        struct gs_slice method = gs_slice_str(methods[i]);

        if (gs_slice_starts(method, at_most(line, method.len)))
            return true;
    }
    return false;
}

/* Could this be the start of an HTTP request line? The test is more lenient than our HTTP server,
 * so that this server gets, and refuses, whatever an instance might read as a request. If such a
 * request were relayed as bytes, it would pass with all its headers. */
static enum content
read_request_line(struct gs_slice line)
{
    const struct gs_slice version = GS_SLICE("HTTP/");
    size_t method = 0;

    while (method < line.len && gs_is_tchar(line.ptr[method]))
        method++;
    if (method > METHOD_BYTES_MAX || (method < line.len && !is_blank(line.ptr[method])))
        return CONTENT_BYTES;
    for (size_t i = method; i < line.len; i++) {
        if (is_blank(line.ptr[i]) &&
            gs_slice_eq_nocase(at_most(gs_slice_from(line, i + 1), version.len), version))
            return CONTENT_HTTP;
        if ((unsigned char)line.ptr[i] < ' ' && !is_blank(line.ptr[i]))
            return CONTENT_BYTES;
    }
    return may_be_common_method(line) || (method + 1 < line.len && line.ptr[method + 1] == '/')
               ? CONTENT_PENDING
               : CONTENT_UNSURE;
}

enum content
detect_client(struct gs_slice bytes)
{
    struct gs_slice line = at_most(bytes, DETECT_BYTES_MAX);
    enum content c;

    if (bytes.len == 0 || (bytes.len == 1 && bytes.ptr[0] == TLS_HANDSHAKE))
        return CONTENT_PENDING;
    if (bytes.ptr[0] == TLS_HANDSHAKE)
        return bytes.ptr[1] == TLS_MAJOR ? CONTENT_TLS : CONTENT_BYTES;
    while (line.len > 0 && (line.ptr[0] == '\r' || line.ptr[0] == '\n' || is_blank(line.ptr[0])))
        line = gs_slice_from(line, 1); /* servers skip empty lines (RFC 9112 2.2) */
    c = read_request_line(line);
    if (content_is_known(c) || bytes.len < DETECT_BYTES_MAX)
        return c;
    return c == CONTENT_PENDING ? CONTENT_HTTP : CONTENT_BYTES;
}

bool
detect_http_server(struct gs_slice bytes)
{
    if (gs_slice_starts(bytes, GS_SLICE("HTTP/1.")))
        return true;
    /* A short frame of the type SETTINGS, without flags, on stream 0 (RFC 9113 4.1). */
    return bytes.len >= 9 && memcmp(bytes.ptr, "\0\0", 2) == 0 &&
           (unsigned char)bytes.ptr[2] % 6 == 0 && memcmp(bytes.ptr + 3, "\4\0\0\0\0\0", 6) == 0;
}

bool
detect_host(struct gs_slice bytes, char out[static HOST_BYTES_MAX + 1])
{
    struct gs_slice rest = at_most(bytes, DETECT_BYTES_MAX);
    bool has_begun = false;
    size_t len = 0;
    uint16_t port;

    out[0] = '\0';
    for (ptrdiff_t end; (end = gs_slice_find(rest, '\n')) >= 0;) {
        struct gs_slice line = gs_slice_head(rest, (size_t)end);

        rest = gs_slice_from(rest, (size_t)end + 1);
        line = gs_slice_trim(gs_slice_head(line, line.len - gs_slice_ends(line, GS_SLICE("\r"))));
        if (line.len == 0 && has_begun)
            return true;
        has_begun |= line.len > 0;
        if (!gs_slice_eq_nocase(at_most(line, 5), GS_SLICE("host:")))
            continue;
        line = gs_slice_trim(gs_slice_from(line, 5));
        out[line.len > 0 && head_split_authority(line, out, &len, &port) ? len : 0] = '\0';
        return true;
    }
    return bytes.len >= DETECT_BYTES_MAX;
}

/* ---- HTTP that looks like bytes ---- */

/* Could a server take this byte as a blank? Python also splits a request line at some control
 * characters, and at the blanks of Latin-1. */
static bool
may_be_blank(char c)
{
    return c != '\0' && strchr(" \t\n\v\f\r\x1c\x1d\x1e\x1f\x85\xa0", c);
}

static bool
is_at_version(const struct detect_disguise *d)
{
    return d->words > 1 &&
           gs_slice_eq_nocase(at_most(gs_slice(d->text, d->len), 5), GS_SLICE("HTTP/"));
}

/* Could a server take the first line as a request? HTTP/0.9 has no version, and some servers take
 * any word as a method. */
static bool
may_be_request_line(const struct detect_disguise *d)
{
    if (d->is_odd_method)
        return d->words == 3 && is_at_version(d) && d->text[d->len - 1] >= '0' &&
               d->text[d->len - 1] <= '9';
    return d->is_common_method || is_at_version(d) || d->has_path;
}

static void
end_word(struct detect_disguise *d, char blank)
{
    d->in_word = false;
    if (d->words > 1)
        return;
    d->is_proxy_line = gs_slice_eq(gs_slice(d->text, d->len), GS_SLICE("PROXY"));
    d->text[d->len] = ' ';
    d->is_common_method = blank != '\n' && may_be_common_method(gs_slice(d->text, d->len + 1u));
}

static bool
read_first_line(struct detect_disguise *d, char c)
{
    char before = d->last;

    d->last = c;
    if (may_be_blank(c)) {
        if (d->in_word)
            end_word(d, c);
        /* Refuse an ambiguous PROXY line, because servers may disagree with us about where it
         * ends. */
        if (c == '\n' && d->is_proxy_line && (before != '\r' || may_be_request_line(d)))
            return true;
        if (c == '\n' && d->words == 1 && d->len == 1 && d->text[0] == '\0')
            *d = (struct detect_disguise){ DISGUISE_PROXY };
        else if (c == '\n' && d->is_proxy_line)
            *d = (struct detect_disguise){ .follows_proxy = true };
        else if (c == '\n' && d->words > 0)
            *d = (struct detect_disguise){ may_be_request_line(d) ? DISGUISE_NAME : DISGUISE_NONE };
        return false;
    }
    if (!d->in_word) {
        d->in_word = true;
        d->words += d->words < UINT8_MAX;
        d->len = 0;
    }
    d->has_path |= d->words == 2 && c == '/' && (d->len == 0 || before == ':');
    d->has_path |= d->words == 2 && c == '*' && d->len == 0; /* as in "PROPFIND *" */
    d->is_odd_method |= d->words == 1 && !gs_is_tchar(c);
    if (d->len < sizeof(d->text) - 1)
        d->text[d->len++] = c;
    /* Returning true stops the bytes from being relayed. After a PROXY header, an HTTP/1 request
     * line may pass, because this detector can check the header lines that follow it. The HTTP/2
     * preface may not, because HPACK compresses the headers, so the detector would miss a forged
     * header that identifies a caller. */
    if (d->follows_proxy)
        return d->is_common_method && gs_slice_eq(gs_slice(d->text, d->len), GS_SLICE("HTTP/2"));
    if (d->is_odd_method)
        return false;
    return (d->words == 3 || d->has_path || d->is_common_method) && is_at_version(d);
}

/* Reads a binary header of version 2 of the PROXY protocol. Its signature begins with empty lines
 * and a line with a zero byte, which read_first_line() has read. Then come the rest of the
 * signature, two more bytes, and the 16-bit length of what follows. */
static void
read_proxy_header(struct detect_disguise *d, char c)
{
    const struct gs_slice signature = GS_SLICE("QUIT\n");
    size_t at = d->proxy_at++;

    if (at == signature.len + 2 || at == signature.len + 3)
        d->proxy_bytes = d->proxy_bytes << 8 | (unsigned char)c;
    if (at < signature.len && c != signature.ptr[at])
        d->state = DISGUISE_NONE;
    else if (at == signature.len + 3 + d->proxy_bytes)
        *d = (struct detect_disguise){ .follows_proxy = true };
}

static bool
read_header_name(struct detect_disguise *d, char c)
{
    if (c == ':' || (d->len > 0 && is_blank(c)) || d->len == sizeof(d->text)) {
        d->state = DISGUISE_REST;
        return field_is_identity(gs_slice(d->text, d->len));
    }
    if (!is_blank(c))
        d->text[d->len++] = c;
    return false;
}

/* If the server's first bytes are not HTTP, we stop watching the connection for disguised requests.
 * The exception is when the client has already sent what may be a request line. The server's bytes
 * could then be an HTTP/0.9 response, which has no status line. */
void
detect_disguise_on_server(struct detect_disguise *d, struct gs_slice bytes)
{
    bool is_http =
        detect_http_server(bytes) || (bytes.len > 0 && gs_slice_starts(GS_SLICE("HTTP/1."), bytes));

    if (is_http && d->state == DISGUISE_NONE)
        d->state = DISGUISE_REST;
    else if (!is_http && d->state < DISGUISE_NAME)
        d->state = DISGUISE_NONE;
}

bool
detect_disguise(struct detect_disguise *d, struct gs_slice bytes)
{
    for (size_t i = 0; i < bytes.len && d->state != DISGUISE_NONE; i++) {
        char c = bytes.ptr[i];

        if (d->state == DISGUISE_FIRST_LINE) {
            if (read_first_line(d, c))
                return true;
        } else if (d->state == DISGUISE_PROXY) {
            read_proxy_header(d, c);
        } else if (c == '\n' || c == '\r') {
            d->state = DISGUISE_NAME;
            d->len = 0;
        } else if (d->state == DISGUISE_NAME && read_header_name(d, c)) {
            return true;
        }
    }
    return false;
}

/* ---- TLS ---- */

struct cursor { /* reads a handshake message, across the records that carry it */
    struct gs_slice input;
    size_t in_record; /* bytes that are left in the current record */
    size_t at;        /* in the message */
    enum { READING, NEEDS_MORE, MALFORMED } state;
};

static void
next_record(struct cursor *c)
{
    const unsigned char *head = (const unsigned char *)c->input.ptr;

    if (c->input.len < TLS_RECORD_HEAD_BYTES) {
        c->state = NEEDS_MORE;
        return;
    }
    c->in_record = (size_t)head[3] << 8 | head[4];
    c->input = gs_slice_from(c->input, TLS_RECORD_HEAD_BYTES);
    if (head[0] != TLS_HANDSHAKE || head[1] != TLS_MAJOR || c->in_record == 0)
        c->state = MALFORMED;
}

/* Takes between 1 and `most` bytes. Empty: the state is no longer READING. */
static struct gs_slice
take(struct cursor *c, size_t most)
{
    struct gs_slice part;

    if (c->state == READING && c->in_record == 0)
        next_record(c);
    if (c->state == READING && c->input.len == 0)
        c->state = NEEDS_MORE;
    if (c->state != READING)
        return GS_SLICE_NONE;
    part = at_most(at_most(c->input, c->in_record), most);
    c->input = gs_slice_from(c->input, part.len);
    c->in_record -= part.len;
    c->at += part.len;
    return part;
}

static size_t
number(struct cursor *c, unsigned bytes)
{
    size_t n = 0;

    while (bytes-- > 0) {
        struct gs_slice one = take(c, 1);

        n = n << 8 | (one.len > 0 ? (unsigned char)one.ptr[0] : 0);
    }
    return n;
}

static void
skip(struct cursor *c, size_t bytes)
{
    while (bytes > 0 && c->state == READING)
        bytes -= take(c, bytes).len;
}

/* False: it is not a host name. */
static bool
read_name(struct cursor *c, char out[static HOST_BYTES_MAX + 1])
{
    size_t len;

    skip(c, 2); /* the length of the list, which has one name */
    if (number(c, 1) != TLS_SERVER_NAME || (len = number(c, 2)) > HOST_BYTES_MAX)
        return false;
    for (size_t i = 0; i < len; i++) {
        size_t byte = number(c, 1);

        if (byte <= ' ' || byte > '~')
            return false;
        out[i] = (char)(byte >= 'A' && byte <= 'Z' ? byte | 0x20 : byte);
    }
    out[len > 0 && out[len - 1] == '.' ? len - 1 : len] = '\0';
    return true;
}

static bool
read_hello(struct cursor *c, char out[static HOST_BYTES_MAX + 1])
{
    size_t end;

    if (number(c, 1) != TLS_CLIENT_HELLO)
        return false;
    end = number(c, 3);
    end += c->at;
    skip(c, 2 + 32);       /* version, random */
    skip(c, number(c, 1)); /* session id */
    skip(c, number(c, 2)); /* cipher suites */
    skip(c, number(c, 1)); /* compression methods */
    if (c->at < end)
        skip(c, 2); /* the length of the extensions, which fill the rest */
    while (c->at < end && c->state == READING) {
        size_t type = number(c, 2), len = number(c, 2), next = c->at + len;

        if (next > end)
            return false;
        if (type == TLS_SERVER_NAME)
            return read_name(c, out) && c->at <= next;
        skip(c, len);
    }
    return false;
}

bool
detect_server_name(struct gs_slice bytes, char out[static HOST_BYTES_MAX + 1])
{
    struct cursor c = { .input = at_most(bytes, DETECT_BYTES_MAX) };

    if (!read_hello(&c, out) || c.state != READING)
        out[0] = '\0';
    return c.state != NEEDS_MORE || bytes.len >= DETECT_BYTES_MAX;
}
