/* detect.h - recognizes a protocol by the first bytes of a connection. Most functions
 * are pure, take everything that has arrived so far, and read at most DETECT_BYTES_MAX of it. */
#pragma once

#include <gossamer/base/slice.h>
#include <gossamer/limits/shared.h>

#define TLS_HANDSHAKE 0x16 /* the first byte of a ClientHello (RFC 8446 5.1) */

enum content {
    CONTENT_PENDING, /* nothing yet, or the start of HTTP or TLS: wait for more */
    /* More bytes could show that it is HTTP. If the client pauses here, it counts as not HTTP. */
    CONTENT_UNSURE,
    CONTENT_HTTP, /* a request line of HTTP/1, or the preface of HTTP/2 */
    CONTENT_TLS,
    CONTENT_BYTES,
};

static inline bool
content_is_known(enum content c)
{
    return c >= CONTENT_HTTP;
}

/* Detects the protocol from the client's first bytes. Once content_is_known() holds for the result,
 * more bytes never change it. With DETECT_BYTES_MAX bytes, the result is always known. */
enum content detect_client(struct gs_slice bytes);
/* Has an HTTP server sent these bytes, before any request? An HTTP/2 server begins with SETTINGS,
 * and an HTTP/1 server may send 408. */
bool detect_http_server(struct gs_slice bytes);
/* Reads the Host header of an HTTP/1 request, in lower case and without the port. It is empty if
 * the first DETECT_BYTES_MAX bytes have no valid one. False: more bytes are needed. */
bool detect_host(struct gs_slice bytes, char out[static HOST_BYTES_MAX + 1]);
/* Reads the server name (SNI) of a TLS ClientHello, in lower case. It is empty if there is none, or
 * if the message is malformed or too long. False: more bytes are needed.
 * source    RFC 8446 4.1.2 and 5.1, RFC 6066 3 */
bool detect_server_name(struct gs_slice bytes, char out[static HOST_BYTES_MAX + 1]);

/* Detects HTTP requests that are disguised as other bytes. The protocol detection at the start of a
 * connection cannot wait for ever, or be as lenient as every server, so a client can make a request
 * pass as plain TCP. detect_disguise() therefore keeps watching the client's bytes while they are
 * relayed. It stops watching if no HTTP server would accept their first line. */
struct detect_disguise { /* zeroed at first */
    enum {
        DISGUISE_FIRST_LINE, /* in the first line; `text` is the start of the last word */
        DISGUISE_PROXY,      /* in a binary header of the PROXY protocol */
        DISGUISE_NAME,       /* at the start of a later line, which `text` collects */
        /* In the rest of a line, which is ignored. Starting in this state lets a request line pass
         * as the first line. */
        DISGUISE_REST,
        DISGUISE_NONE, /* the bytes are another protocol, so nothing is watched */
    } state;
    /* In DISGUISE_PROXY: the position in the binary header of the PROXY protocol, and the length of
     * that header's payload. */
    uint32_t proxy_at, proxy_bytes;
    uint8_t words, len;
    bool in_word, is_odd_method, is_common_method, is_proxy_line, has_path;
    char last; /* the latest byte of the first line, which `text` lacks in a long word */
    /* A header of the PROXY protocol came before this line. A request line of HTTP/1 is allowed
     * after one. */
    bool follows_proxy;
    char text[sizeof("x-forwarded-client-cert")];
};
/* Call this with the server's first bytes, which show whether it speaks HTTP. */
void detect_disguise_on_server(struct detect_disguise *d, struct gs_slice bytes);
/* Call this with the client's next bytes. Returns true if they must not be passed on, because they
 * complete a request line, an ambiguous PROXY line, or the name of a header that identifies a
 * caller. */
bool detect_disguise(struct detect_disguise *d, struct gs_slice bytes);
