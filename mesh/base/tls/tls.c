/* tls.c - wraps a "lower" stream, usually TCP, in TLS. The result is a stream again. Start reading
 * at pump().
 *
 *     lower stream ──▶ input ──SSL_read──▶ sink, as far as it has room
 *     lower stream ◀──SSL_write── queue ◀── stream_write
 *
 * The two directions end separately, each with a close_notify alert:
 *
 *     input    HANDSHAKE ─▶ OPEN ─peer's close_notify─▶ EOF      an error in any of them ─▶ FAILED
 *     output   OPEN ─stream_shutdown()─▶ ENDING ─queue is sent, then our close_notify─▶ ENDED
 *
 * OpenSSL reads and writes through a BIO of ours, because its memory BIOs grow without a limit. */
#include <gossamer/tls.h>

#include <malloc.h>
#include <pthread.h>

#include <gossamer/base/poison.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "mesh/base/tls/parts.h"

#define RECORD_BYTES 16384 /* RFC 8446 5.1 */
/* The most bytes that another node may send during a handshake. */
#define HANDSHAKE_BYTES_MAX (64 * 1024)

struct tls_batch { /* records that are sent with one system call */
    size_t len;
    char bytes[LOOP_SCRATCH_BYTES + 1024];
};

const char *
tls_take_error(const char *otherwise)
{
    const char *text = ERR_reason_error_string(ERR_peek_error());

    ERR_clear_error();
    return text ? text : otherwise;
}

/* ---- memory ---- */

/* The bytes that OpenSSL has allocated in this thread, minus those that it has freed. The value may
 * wrap, so only differences have a meaning. */
static _Thread_local size_t allocated;

static void
counted_free(void *p, const char *file GS_UNUSED, int line GS_UNUSED)
{
    allocated -= malloc_usable_size(p);
    gs_free(p);
}

static void *
counted_realloc(void *p, size_t bytes, const char *file, int line)
{
    if (bytes == 0) {
        counted_free(p, file, line);
        return NULL;
    }
    allocated -= malloc_usable_size(p);
    p = gs_realloc(p, bytes);
    allocated += malloc_usable_size(p);
    return p;
}

static void *
counted_alloc(size_t bytes, const char *file GS_UNUSED, int line GS_UNUSED)
{
    void *p = gs_alloc(bytes);

    allocated += malloc_usable_size(p);
    return p;
}

void
tls_count_memory(void)
{
    (void)CRYPTO_set_mem_functions(counted_alloc, counted_realloc, counted_free);
}

/* Charges to this stream what OpenSSL has allocated since `allocated` had the value `before`. Up to
 * OVERLOAD_TLS_BYTES, the memory counts as the usual state of a connection. A connection that uses
 * more may be closed when memory is short. That limit does not apply during the handshake, because
 * handshakes are already limited in number and time. */
static void
charge(struct tls *t, size_t before)
{
    ptrdiff_t bytes = (ptrdiff_t)(t->library.bytes + allocated - before);

    t->library.bytes = bytes > 0 ? (size_t)bytes : 0;
    gs_block_pool_charge_library(&t->base.loop->blocks, &t->library,
                                 t->input == INPUT_HANDSHAKE ? UINT32_MAX : OVERLOAD_TLS_BYTES);
}

/* ---- the BIO ---- */

static BIO_METHOD *bio_method;

static int
bio_read(BIO *bio, char *out, size_t max, size_t *len)
{
    struct tls *t = BIO_get_data(bio);
    struct iovec first;
    bool queued = gs_blocks_iov(&t->unread, &first, 1) > 0;
    struct gs_slice from = queued ? gs_slice(first.iov_base, first.iov_len) : t->arriving;

    BIO_clear_retry_flags(bio);
    *len = from.len < max ? from.len : max;
    if (*len == 0) {
        t->starved = true;
        BIO_set_retry_read(bio);
        return 0;
    }
    memcpy(out, from.ptr, *len);
    if (queued)
        gs_blocks_consume(&t->unread, &t->base.loop->blocks, *len);
    else
        t->arriving = gs_slice_from(t->arriving, *len);
    return 1;
}

static void
send_batch(struct tls *t)
{
    stream_write_slice(t->lower, gs_slice(t->batch->bytes, t->batch->len));
    t->batch->len = 0;
}

/* Passes OpenSSL's encrypted output to the lower stream, and fails if that has queued too much.
 * Application data is encrypted only when there is room. So only a peer that provokes alerts and
 * does not read them can reach this limit. */
static int
bio_write(BIO *bio, const char *bytes, size_t len, size_t *written)
{
    struct tls *t = BIO_get_data(bio);

    if (t->batch) {
        if (t->batch->len + len > sizeof(t->batch->bytes))
            send_batch(t);
        memcpy(t->batch->bytes + t->batch->len, bytes, len);
        t->batch->len += len;
    } else if (t->lower->queue.bytes > 2 * LOOP_SCRATCH_BYTES) {
        return 0;
    } else if (t->output != OUTPUT_ENDED) {
        stream_write_slice(t->lower, gs_slice(bytes, len));
    }
    *written = len;
    return 1;
}

static long
bio_control(BIO *bio GS_UNUSED, int command, long number GS_UNUSED, void *pointer GS_UNUSED)
{
    return command == BIO_CTRL_FLUSH;
}

static void
make_bio_method(void)
{
    bio_method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "stream");
    GS_ASSERT(bio_method);
    BIO_meth_set_read_ex(bio_method, bio_read);
    BIO_meth_set_write_ex(bio_method, bio_write);
    BIO_meth_set_ctrl(bio_method, bio_control);
}

/* ---- input, and all events for the sink ---- */

static bool
has_input(const struct tls *t)
{
    return t->arriving.len > 0 || t->unread.bytes > 0 || SSL_pending(t->ssl) > 0;
}

static void
report_failure(struct tls *t)
{
    enum stream_end how = t->input == INPUT_HANDSHAKE ? STREAM_REFUSED : STREAM_RESET;

    t->input = INPUT_FAILED;
    stream_flush(t->lower); /* sends the alert that OpenSSL may have written */
    t->base.sink_ops->ended(t->base.sink, how);
}

/* Maps an OpenSSL error to the reason why a node was refused. REASON_NONE means that there was no
 * refusal: the connection broke, or the peer left. */
static enum reason
refusal_of(unsigned long error)
{
    int code = ERR_GET_REASON(error);

    if (error == 0)
        return REASON_NONE;
    if (code == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE)
        return REASON_TLS_NO_CERTIFICATE;
    return code > SSL_AD_REASON_OFFSET && code <= SSL_AD_REASON_OFFSET + UINT8_MAX
               ? REASON_TLS_ALERT
               : REASON_TLS_PROTOCOL;
}

/* Handles a handshake or a read that has made no progress. It waits for more input, or reports the
 * end or the failure. `error` is a code as SSL_get_error() returns it. */
static void
on_stalled(struct tls *t, int error)
{
    long verified = SSL_get_verify_result(t->ssl);

    if (error == SSL_ERROR_WANT_READ && t->lower_state == LOWER_OPEN) {
        stream_resume(t->lower);
    } else if (error == SSL_ERROR_ZERO_RETURN && t->input == INPUT_OPEN) {
        t->input = INPUT_EOF;
        t->base.sink_ops->ended(t->base.sink, STREAM_EOF);
    } else if (t->refusal != REASON_NONE) {
        t->failure = reason_info(t->refusal)->text;
        report_failure(t);
    } else {
        if (t->mutual && error == SSL_ERROR_SSL)
            t->refusal = refusal_of(ERR_peek_error());
        t->failure = tls_take_error("the connection ended without close_notify");
        if (verified != X509_V_OK)
            t->failure = X509_verify_cert_error_string(verified);
        report_failure(t);
    }
}

static void
handshake(struct tls *t)
{
    size_t before = allocated;
    int result;

    ERR_clear_error();
    result = SSL_do_handshake(t->ssl);
    charge(t, before);
    if (result != 1 && t->mutual && BIO_number_read(SSL_get_rbio(t->ssl)) > HANDSHAKE_BYTES_MAX) {
        t->refusal = REASON_TLS_PROTOCOL;
        on_stalled(t, SSL_ERROR_SSL);
    } else if (result != 1) {
        on_stalled(t, SSL_get_error(t->ssl, result));
    } else if (!SSL_get0_peer_certificate(t->ssl)) {
        t->failure = "the peer has no certificate";
        report_failure(t);
    } else {
        t->input = INPUT_OPEN;
        trust_unref(t->trust);
        t->trust = NULL;
        stream_flush(&t->base);
        t->base.sink_ops->connected(t->base.sink);
    }
}

/* Returns why a read has failed. We avoid SSL_get_error(), because it requires the thread's error
 * queue to be cleared before each read, which costs 3 % of a request. This function does not look
 * at the queue, so an old error there can at worst change the text that is reported for a real
 * failure. */
static int
read_error_of(const struct tls *t)
{
    bool closed = (SSL_get_shutdown(t->ssl) & SSL_RECEIVED_SHUTDOWN) && !t->fatal_alert;

    return closed ? SSL_ERROR_ZERO_RETURN : SSL_ERROR_SSL;
}

static void
on_info(const SSL *ssl, int where, int alert)
{
    if (where == SSL_CB_READ_ALERT)
        tls_of_ssl(ssl)->fatal_alert = (alert & UINT8_MAX) != SSL_AD_CLOSE_NOTIFY;
}

/* Decrypts all whole records that have arrived, and passes them to the sink together. Returns false
 * if nothing more can be read now. */
static bool
read_records(struct tls *t)
{
    size_t room = t->base.sink_ops->room(t->base.sink), total = 0, before = allocated, len;
    char plain[LOOP_SCRATCH_BYTES] GS_UNINITIALIZED;

    if (room == 0)
        return false;
    room = GS_MIN(room, sizeof(plain));
    while (t->read_error == SSL_ERROR_NONE && total < room && has_input(t)) {
        t->starved = false;
        if (SSL_read_ex(t->ssl, plain + total, room - total, &len))
            total += len;
        else if (t->starved)
            break;
        else
            t->read_error = read_error_of(t);
    }
    if (allocated != before)
        charge(t, before);
    if (total > 0) {
        GS_POISON_REST_LOCAL(plain, total);
        t->base.sink_ops->data(t->base.sink, gs_slice(plain, total));
        if (t->has_secrets)
            explicit_bzero(plain, total);
        return true;
    }
    on_stalled(t, t->read_error == SSL_ERROR_NONE ? SSL_ERROR_WANT_READ : t->read_error);
    return false;
}

static bool
can_decrypt(const struct tls *t)
{
    return !t->base.closing && !t->base.failed && !t->failure && t->input == INPUT_OPEN;
}

static void
pump(struct tls *t)
{
    struct stream *s = &t->base;

    if (t->input == INPUT_HANDSHAKE)
        handshake(t);
    while (can_decrypt(t) && read_records(t))
        ;
    if (s->closing || t->input == INPUT_FAILED)
        return;
    if (t->failure || (t->input == INPUT_EOF && t->lower_state == LOWER_RESET)) {
        report_failure(t);
    } else if (t->owes_drained && s->queue.bytes <= STREAM_LOW_BYTES) {
        t->owes_drained = false;
        s->sink_ops->drained(s->sink);
    }
}

static void
on_pump_soon(struct gs_defer *d)
{
    pump(GS_CONTAINER(d, struct tls, pump_soon));
}

static size_t
on_room(void *sink)
{
    const struct tls *t = sink;

    if (has_input(t))
        return 0;
    return t->mutual && t->input == INPUT_OPEN ? LOOP_SCRATCH_BYTES : STREAM_HIGH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct tls *t = sink;

    t->arriving = bytes;
    pump(t);
    gs_blocks_put(&t->unread, &t->base.loop->blocks, t->arriving.ptr, t->arriving.len);
    t->arriving = GS_SLICE_NONE;
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct tls *t = sink;

    if (how == STREAM_FIN)
        return;
    t->lower_state = how == STREAM_EOF ? LOWER_EOF : LOWER_RESET;
    t->base.no_route = t->lower->no_route;
    if (how == STREAM_REFUSED)
        report_failure(t);
    else
        pump(t);
}

static void
on_drained(void *sink)
{
    stream_flush(&((struct tls *)sink)->base);
}

static void
on_connected(void *sink)
{
    pump(sink);
}

/* Removes the first piece of the plaintext that waits to be encrypted. */
static void
drop_plain(struct tls *t, const struct iovec *first)
{
    if (t->has_secrets)
        explicit_bzero(first->iov_base, first->iov_len);
    gs_blocks_consume(&t->base.queue, &t->base.loop->blocks, first->iov_len);
}

static void
on_closed(void *sink)
{
    struct tls *t = sink;
    struct iovec first;

    gs_blocks_clear(&t->unread, &t->base.loop->blocks);
    while (gs_blocks_iov(&t->base.queue, &first, 1) > 0)
        drop_plain(t, &first);
    SSL_free(t->ssl);
    t->library.bytes = 0;
    charge(t, allocated);
    t->base.sink_ops->closed(t->base.sink);
    gs_free(t->names);
    gs_free((void *)(uintptr_t)t->peer.principal.ptr);
    trust_unref(t->trust);
    gs_free(t);
}

static const struct stream_sink_ops lower_ops = { on_room,    on_data,      on_ended,
                                                  on_drained, on_connected, on_closed };

/* ---- output ---- */

static struct tls *
tls_of(struct stream *s)
{
    return GS_CONTAINER(s, struct tls, base);
}

static bool
can_encrypt(const struct tls *t)
{
    return !t->failure && (t->input == INPUT_OPEN || t->input == INPUT_EOF) &&
           stream_room(t->lower) > 0;
}

static void
encrypt_piece(struct tls *t, const struct iovec *plain)
{
    size_t len;

    if (SSL_write_ex(t->ssl, plain->iov_base, plain->iov_len, &len))
        t->base.sent += len;
    else
        t->failure = tls_take_error("writing failed");
}

static void
encrypt_queue(struct tls *t)
{
    struct stream *s = &t->base;
    struct iovec first;

    while (gs_blocks_iov(&s->queue, &first, 1) > 0 && can_encrypt(t)) {
        encrypt_piece(t, &first);
        drop_plain(t, &first);
    }
}

/* Encrypts a large write, and sends all its records together. It is not inlined, so that small
 * writes do not pay for its large stack frame. */
__attribute__((noinline)) static void
encrypt_batch(struct tls *t, const struct iovec *iov, int count)
{
    struct tls_batch batch GS_UNINITIALIZED;

    batch.len = 0;
    t->batch = &batch;
    for (int i = 0; i < count && !t->failure; i++)
        encrypt_piece(t, &iov[i]);
    send_batch(t);
    t->batch = NULL;
}

/* Writes are usually queued until the end of the event, so that they become one TLS record. There
 * are two exceptions, which we encrypt at once if possible. On a connection between nodes, the
 * HTTP/2 layer above has already joined small writes. And a piece of a large prompt fills records
 * anyway, so the queue would only cost a copy, and a system call for each record. */
static void
tls_write(struct stream *s, const struct iovec *iov, int count)
{
    struct tls *t = tls_of(s);
    bool is_large = !t->mutual && GS_ANY(i, (size_t)count, iov[i].iov_len >= RECORD_BYTES);

    GS_ASSERT(t->output == OUTPUT_OPEN);
    if (is_large)
        encrypt_queue(t); /* usually the head of the request */
    if (!(t->mutual || is_large) || s->queue.bytes > 0 || !can_encrypt(t)) {
        for (int i = 0; i < count; i++)
            gs_blocks_put(&s->queue, &s->loop->blocks, iov[i].iov_base, iov[i].iov_len);
    } else if (count == 1 && iov->iov_len <= RECORD_BYTES) {
        encrypt_piece(t, iov);
    } else {
        encrypt_batch(t, iov, count);
    }
    t->owes_drained = t->owes_drained || s->queue.bytes > STREAM_LOW_BYTES;
    if (!gs_list_linked(&s->dirty))
        gs_list_push_back(&s->loop->dirty, &s->dirty);
}

static void
send_close_notify(struct tls *t)
{
    if (t->output == OUTPUT_ENDED || t->failure || !SSL_is_init_finished(t->ssl) ||
        t->base.queue.bytes > 0)
        return;
    (void)SSL_shutdown(t->ssl);
    ERR_clear_error();
    t->output = OUTPUT_ENDED;
    stream_shutdown(t->lower);
}

static void
tls_flush(struct stream *s)
{
    struct tls *t = tls_of(s);

    encrypt_queue(t);
    if (t->output == OUTPUT_ENDING)
        send_close_notify(t);
    stream_flush(t->lower);
    if (t->failure || (t->owes_drained && s->queue.bytes <= STREAM_LOW_BYTES))
        gs_loop_defer(s->loop, &t->pump_soon);
}

static void
tls_shutdown(struct stream *s)
{
    if (tls_of(s)->output == OUTPUT_OPEN)
        tls_of(s)->output = OUTPUT_ENDING;
    stream_flush(s);
}

static void
tls_resume(struct stream *s)
{
    gs_loop_defer(s->loop, &tls_of(s)->pump_soon);
}

static void
tls_close(struct stream *s)
{
    struct tls *t = tls_of(s);

    gs_defer_cancel(&t->pump_soon);
    send_close_notify(t);
    stream_flush(t->lower);
    stream_close(t->lower);
}

static void
tls_abort(struct stream *s)
{
    gs_defer_cancel(&tls_of(s)->pump_soon);
    stream_abort(tls_of(s)->lower);
}

static bool
tls_stale(struct stream *s)
{
    struct tls *t = tls_of(s);

    return t->input != INPUT_OPEN || t->failure || t->read_error != SSL_ERROR_NONE ||
           has_input(t) || stream_stale(t->lower);
}

static size_t
tls_held(const struct stream *s)
{
    const struct tls *t = tls_of((struct stream *)(uintptr_t)s);

    return gs_blocks_held(&t->unread) + t->library.rest;
}

static struct stream *
tls_lower(struct stream *s)
{
    return tls_of(s)->lower;
}

static const struct stream_ops tls_ops = {
    .write = tls_write,
    .flush = tls_flush,
    .shutdown = tls_shutdown,
    .resume = tls_resume,
    .close = tls_close,
    .abort = tls_abort,
    .stale = tls_stale,
    .lower = tls_lower,
    .held = tls_held,
};

SSL_CTX *
tls_ssl_context_new(const SSL_METHOD *method)
{
    SSL_CTX *c = SSL_CTX_new(method);

    GS_ASSERT(c);
    SSL_CTX_set_options(c, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
#ifdef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
    /* From OpenSSL 3.2 on, a small compressed certificate could make us allocate megabytes. */
    SSL_CTX_set_options(c, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION);
#endif
    /* A connection that is cut must never look like a complete response. */
    SSL_CTX_clear_options(c, SSL_OP_IGNORE_UNEXPECTED_EOF);
    /* A lower level would allow weak keys, and level 0 even ciphers that do not encrypt. */
    if (SSL_CTX_get_security_level(c) < SECURITY_LEVEL)
        SSL_CTX_set_security_level(c, SECURITY_LEVEL);
    return c;
}

struct tls *
tls_new(struct stream *lower, SSL_CTX *context)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct tls *t = gs_zalloc(sizeof(*t));
    size_t before = allocated;
    BIO *bio;

    pthread_once(&once, make_bio_method);
    bio = BIO_new(bio_method);
    t->ssl = SSL_new(context);
    GS_ASSERT(bio && t->ssl);
    BIO_set_data(bio, t);
    BIO_set_init(bio, 1);
    SSL_set_bio(t->ssl, bio, bio);
    SSL_set_info_callback(t->ssl, on_info);
    t->base = (struct stream){ .ops = &tls_ops, .loop = lower->loop };
    t->lower = lower;
    gs_list_init(&t->base.dirty);
    gs_defer_init(&t->pump_soon, on_pump_soon);
    stream_attach(lower, &lower_ops, t);
    charge(t, before);
    return t;
}

struct tls *
tls_find(struct stream *s)
{
    return s->ops == &tls_ops ? tls_of(s) : NULL;
}

struct tls *
tls_of_ssl(const SSL *ssl)
{
    return BIO_get_data(SSL_get_rbio(ssl));
}

struct tls *
tls_of_chain(X509_STORE_CTX *chain)
{
    return tls_of_ssl(X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx()));
}

const char *
tls_failure(struct stream *s)
{
    return s->ops == &tls_ops ? tls_of(s)->failure : NULL;
}

bool
tls_is_used(const struct stream *s)
{
    return s && s->ops == &tls_ops;
}
