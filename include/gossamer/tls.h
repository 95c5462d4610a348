/* tls.h - the client side of TLS 1.2 and 1.3 (RFC 8446), as a stream on top of any other stream.
 * The mutual TLS between nodes is in trust.h. */
#pragma once

#include <gossamer/base/stream.h>

enum tls_file { TLS_ROOTS, TLS_CERTIFICATE, TLS_KEY, TLS_REVOKED, TLS_FILES };

/* With a statically linked OpenSSL, call this before its first use. The host's openssl.cnf is
 * written for another OpenSSL, so it may have unknown options, or load modules of that version. */
void tls_ignore_host_config(void);

/* Call this before the first use of OpenSSL. From then on, each stream charges the memory that
 * OpenSSL allocates for it to its loop's share of the memory limit. */
void tls_count_memory(void);

struct tls_context; /* what a client trusts and presents; immutable */

/* Makes a context from the contents of PEM files. They are borrowed, and one with a NULL ptr is not
 * used. Without TLS_ROOTS, the system's roots are trusted, and reading those blocks. Any thread.
 * returns  GS_E_OK, or GS_E_INVALID with the file that cannot be used in *wrong */
gs_err tls_context_new(const struct gs_slice pem[TLS_FILES], struct tls_context **out,
                       enum tls_file *wrong, struct gs_why *why) GS_MUST_CHECK;
void tls_context_free(struct tls_context *c); /* accepts NULL; its streams keep working */

struct tls_server {  /* borrowed during tls_connect() */
    const char *sni; /* the server name to send; an IP address is not sent (RFC 6066 3) */
    /* DNS names, IP addresses or URIs, separated by blanks. The certificate must have one of them.
     * NULL: any certificate is accepted. */
    const char *names;
    bool offers_http2; /* offer HTTP/2 by ALPN, besides HTTP/1.1 */
};

/* Starts a handshake on a connected stream, and takes ownership of that stream. The sink gets
 * `connected`, or ended(STREAM_REFUSED). There is no timeout, so the caller must set one. If the
 * server closes without close_notify, the sink gets STREAM_RESET. */
struct stream *tls_connect(struct stream *lower, const struct tls_context *c,
                           const struct tls_server *server, const struct stream_sink_ops *ops,
                           void *sink);
/* Has the server chosen HTTP/2 by ALPN? Call it after the stream from tls_connect() has reported
 * `connected`. */
bool tls_chose_http2(struct stream *s);
/* Why TLS has failed, as a static text. NULL if it has not failed, or if this is another kind of
 * stream. */
const char *tls_failure(struct stream *s);
bool tls_is_used(const struct stream *s); /* is it a TLS stream? Accepts NULL */
