/* tls.h - TLS 1.2 and 1.3 (RFC 8446) on top of any stream. */
#pragma once

#include <gossamer/base/stream.h>

enum tls_file { TLS_ROOTS, TLS_CERTIFICATE, TLS_KEY, TLS_REVOKED, TLS_FILES };

/* For a statically linked OpenSSL, before its first use. The host's openssl.cnf is written for
 * another OpenSSL: it may have unknown options, or load modules of that version. */
void tls_ignore_host_config(void);

/* Before the first use of OpenSSL. From then on, streams charge what it allocates to their loop. */
void tls_count_memory(void);

struct tls_context; /* what a client trusts and presents; immutable */

/* pem: borrowed; one with a NULL ptr is not used. Without TLS_ROOTS, those of the system are
 * trusted; reading them blocks. Any thread.
 * returns  GS_E_OK; GS_E_INVALID: *wrong is the one that cannot be used */
gs_err tls_context_new(const struct gs_slice pem[TLS_FILES], struct tls_context **out,
                       enum tls_file *wrong, struct gs_why *why) GS_MUST_CHECK;
void tls_context_free(struct tls_context *c); /* accepts NULL; its streams keep working */

struct tls_server {  /* borrowed during tls_connect() */
    const char *sni; /* an IP address is not sent (RFC 6066 3) */
    /* DNS names, IP addresses or URIs, separated by blanks. The certificate must have one of them.
     * NULL: any certificate is accepted. */
    const char *names;
    bool offers_http2; /* by ALPN, besides HTTP/1.1 */
};

/* Starts a handshake on a connected stream, and takes ownership of it. Reports connected, or
 * ended(REFUSED). The caller limits the time. An end without close_notify is a RESET. */
struct stream *tls_connect(struct stream *lower, const struct tls_context *c,
                           const struct tls_server *server, const struct stream_sink_ops *ops,
                           void *sink);
bool tls_chose_http2(struct stream *s); /* after tls_connect() has reported connected */
/* Why TLS has failed: a static text. NULL: it has not, or this is another kind of stream. */
const char *tls_failure(struct stream *s);
bool tls_is_used(const struct stream *s); /* is it a TLS stream? Accepts NULL */
