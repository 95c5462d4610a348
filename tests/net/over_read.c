/* over_read.c - turns the program into one that reads one byte past received data, for
 * test_failures.py. The linker puts these functions before the real ones (--wrap). The environment
 * variable OVER_READ names the place. */
#include <stdio.h>
#include <stdlib.h>

#include <nghttp2/nghttp2.h>
#include <openssl/ssl.h>

#include <gossamer/h1.h>

#include "gossip/wire/session.h"
#include "gossip/wire/wire.h"

static void
read_past(const char *place, struct gs_slice bytes)
{
    const char *wanted = getenv("OVER_READ");

    if (!wanted || strcmp(wanted, place) != 0 || bytes.len == 0)
        return;
    (void)fprintf(stderr, "reading %p\n", (const void *)(bytes.ptr + bytes.len));
    (void)*(const volatile char *)(bytes.ptr + bytes.len);
    _Exit(3); /* the first read must be reported */
}

/* ---- HTTP/1.1 ---- */

typeof(h1_feed) __real_h1_feed, __wrap_h1_feed;

enum reason
__wrap_h1_feed(struct h1 *c, struct gs_slice bytes, size_t *used, struct gs_why *why)
{
    if (gs_slice_starts(bytes, GS_SLICE("GET /over-read")))
        read_past("http1", bytes);
    return __real_h1_feed(c, bytes, used, why);
}

/* ---- TLS ---- */

static _Thread_local const uint8_t *decrypted_end;

typeof(SSL_read_ex) __real_SSL_read_ex, __wrap_SSL_read_ex;
typeof(nghttp2_session_mem_recv) __real_nghttp2_session_mem_recv, __wrap_nghttp2_session_mem_recv;

int
__wrap_SSL_read_ex(SSL *ssl, void *out, size_t room, size_t *len)
{
    int result = __real_SSL_read_ex(ssl, out, room, len);

    if (result == 1)
        decrypted_end = (uint8_t *)out + *len;
    return result;
}

ssize_t
__wrap_nghttp2_session_mem_recv(nghttp2_session *session, const uint8_t *bytes, size_t len)
{
    if (len > 0 && bytes + len == decrypted_end)
        read_past("tls", gs_slice(bytes, len));
    return __real_nghttp2_session_mem_recv(session, bytes, len);
}

/* ---- gossip ---- */

static _Thread_local struct {
    const char *plain, *place;
} last_packet;

typeof(session_decrypt) __real_session_decrypt, __wrap_session_decrypt;
typeof(wire_read_packet) __real_wire_read_packet, __wrap_wire_read_packet;

struct session_packet
__wrap_session_decrypt(struct sessions *ss, struct gs_slice bytes, struct session_stream *stream,
                       char *plain)
{
    read_past(stream ? "frame" : "datagram", bytes);
    last_packet.plain = plain;
    last_packet.place = stream ? "decrypted frame" : "decrypted datagram";
    return __real_session_decrypt(ss, bytes, stream, plain);
}

gs_err
__wrap_wire_read_packet(struct gs_slice bytes, struct wire_packet *out, struct gs_slice *records)
{
    if (bytes.len > 0 && bytes.ptr == last_packet.plain)
        read_past(last_packet.place, bytes);
    return __real_wire_read_packet(bytes, out, records);
}
