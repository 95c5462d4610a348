/* tls.c - TLS as a stream (home of OpenSSL here). Start reading at pump().
 *
 *     lower stream ──▶ input ──SSL_read──▶ sink, as far as it has room
 *     lower stream ◀──SSL_write── queue ◀── stream_write
 *
 * OpenSSL reads and writes through a BIO of ours, because its memory BIOs grow without a limit. */
#include <gossamer/tls.h>

#include <pthread.h>

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <gossamer/alloc.h>
#include <gossamer/limits.h>

#define RECORD_BYTES 16384 /* RFC 8446 5.1 */
#define CHAIN_DEPTH_MAX 8
#define ALPN "\x08http/1.1"

struct tls_context {
    SSL_CTX *ssl;
};

struct tls {
    struct stream base;
    struct stream *lower;
    SSL *ssl;
    char *names;              /* of struct tls_server */
    struct gs_slice arriving; /* input that is borrowed during on_data() */
    struct gs_blocks unread;  /* what was left of it when the sink had no room */
    struct gs_defer pump_soon;
    enum { INPUT_HANDSHAKE, INPUT_OPEN, INPUT_EOF, INPUT_FAILED } input;
    enum { OUTPUT_OPEN, OUTPUT_ENDING, OUTPUT_ENDED } output;
    enum { LOWER_OPEN, LOWER_EOF, LOWER_RESET } lower_state;
    const char *failure;
    bool owes_drained;
};

static const char *
take_error(const char *otherwise)
{
    const char *text = ERR_reason_error_string(ERR_peek_error());

    ERR_clear_error();
    return text ? text : otherwise;
}

/* ---- verifying a server ---- */

static bool
is_ip(const char *text)
{
    return gs_addr_parse_ip(&(struct gs_addr){ 0 }, gs_slice_str(text));
}

/* URIs, and names such as *.example.com. The comparison includes the length, so a NUL does not end
 * a name. */
static bool
has_literally(X509 *leaf, struct gs_slice name)
{
    GENERAL_NAMES *all = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    int type = gs_slice_find(name, ':') >= 0 ? GEN_URI : GEN_DNS;
    bool found = false;

    for (int i = 0; i < sk_GENERAL_NAME_num(all) && !found; i++) {
        const GENERAL_NAME *n = sk_GENERAL_NAME_value(all, i);

        found =
            n->type == type && gs_slice_eq(name, gs_slice(ASN1_STRING_get0_data(n->d.ia5),
                                                          (size_t)ASN1_STRING_length(n->d.ia5)));
    }
    GENERAL_NAMES_free(all);
    return found;
}

static bool
has_name(X509 *leaf, struct gs_slice name)
{
    unsigned flags = X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT;
    char *text = gs_slice_dup(name);
    bool found;

    if (is_ip(text))
        found = X509_check_ip_asc(leaf, text, 0) == 1;
    else if (strpbrk(text, ":*") || text[0] == '.') /* to OpenSSL, a leading dot is a wildcard */
        found = has_literally(leaf, name);
    else
        found = X509_check_host(leaf, text, name.len, flags, NULL) == 1;
    gs_free(text);
    return found;
}

static int
verify(X509_STORE_CTX *chain, void *unused)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx());
    const struct tls *t = BIO_get_data(SSL_get_rbio(ssl));
    struct gs_slice rest = gs_slice_str(t->names), name;

    (void)unused;
    if (!t->names)
        return 1;
    if (X509_verify_cert(chain) != 1)
        return 0;
    while (gs_slice_cut(&rest, ' ', &name)) {
        if (name.len > 0 && has_name(X509_STORE_CTX_get0_cert(chain), name))
            return 1;
    }
    X509_STORE_CTX_set_error(chain, X509_V_ERR_HOSTNAME_MISMATCH);
    return 0;
}

/* ---- contexts ---- */

static X509_STORE *system_roots; /* shared, because they take more than 1 MiB */
static char no_password[] = "";  /* without one, OpenSSL would prompt on the terminal */

static void
load_system_roots(void)
{
    system_roots = X509_STORE_new();
    GS_ASSERT(system_roots);
    (void)X509_STORE_set_default_paths(system_roots);
}

/* False: the item cannot be used. *used counts those of the wanted kind. */
static bool
use_item(SSL_CTX *c, enum tls_file as, const X509_INFO *item, int *used)
{
    X509_STORE *store = SSL_CTX_get_cert_store(c);

    if (as == TLS_REVOKED ? !item->crl : !item->x509)
        return true;
    ++*used;
    if (as == TLS_REVOKED)
        return X509_STORE_add_crl(store, item->crl) &&
               X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK);
    if (as == TLS_ROOTS)
        return X509_STORE_add_cert(store, item->x509);
    return *used == 1 ? SSL_CTX_use_certificate(c, item->x509) == 1
                      : SSL_CTX_add1_chain_cert(c, item->x509) == 1;
}

static bool
use_items(SSL_CTX *c, enum tls_file as, BIO *pem)
{
    STACK_OF(X509_INFO) *items = PEM_X509_INFO_read_bio(pem, NULL, NULL, no_password);
    bool valid = true;
    int used = 0;

    for (int i = 0; valid && i < sk_X509_INFO_num(items); i++)
        valid = use_item(c, as, sk_X509_INFO_value(items, i), &used);
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    return valid && used > 0;
}

static bool
use_key(SSL_CTX *c, BIO *pem)
{
    EVP_PKEY *key = PEM_read_bio_PrivateKey(pem, NULL, NULL, no_password);
    bool valid = key && SSL_CTX_use_PrivateKey(c, key) == 1 && SSL_CTX_check_private_key(c) == 1;

    EVP_PKEY_free(key);
    return valid;
}

static bool
use_pem(SSL_CTX *c, enum tls_file as, struct gs_slice text)
{
    BIO *pem = BIO_new_mem_buf(text.ptr, (int)text.len);
    bool valid;

    GS_ASSERT(pem);
    ERR_clear_error();
    valid = as == TLS_KEY ? use_key(c, pem) : use_items(c, as, pem);
    BIO_free(pem);
    return valid;
}

gs_err
tls_context_new(const struct gs_slice pem[TLS_FILES], struct tls_context **out,
                enum tls_file *wrong, struct gs_why *why)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    SSL_CTX *c = SSL_CTX_new(TLS_client_method());

    GS_ASSERT(c);
    SSL_CTX_set_min_proto_version(c, TLS1_2_VERSION);
    SSL_CTX_set_options(c, SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_mode(c, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_verify(c, SSL_VERIFY_PEER, NULL);
    SSL_CTX_set_verify_depth(c, CHAIN_DEPTH_MAX);
    SSL_CTX_set_cert_verify_callback(c, verify, NULL);
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(c), X509_V_FLAG_PARTIAL_CHAIN);
    GS_ASSERT(SSL_CTX_set_alpn_protos(c, (const unsigned char *)ALPN, sizeof(ALPN) - 1) == 0);
    if (!pem[TLS_ROOTS].ptr && pem[TLS_REVOKED].ptr) { /* the shared store must not change */
        (void)SSL_CTX_set_default_verify_paths(c);
    } else if (!pem[TLS_ROOTS].ptr) {
        pthread_once(&once, load_system_roots);
        SSL_CTX_set1_cert_store(c, system_roots);
    }
    for (enum tls_file i = 0; i < TLS_FILES; i++) {
        if (pem[i].ptr && !use_pem(c, i, pem[i])) {
            *wrong = i;
            SSL_CTX_free(c);
            return gs_refuse(why, GS_E_INVALID, "%s", take_error("it has no usable PEM data"));
        }
    }
    *out = gs_alloc(sizeof(**out));
    (*out)->ssl = c;
    return GS_E_OK;
}

void
tls_context_free(struct tls_context *c)
{
    if (c)
        SSL_CTX_free(c->ssl);
    gs_free(c);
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

/* Data waits for room in tls_flush(). So only a peer that provokes alerts and does not read them
 * reaches the limit. */
static int
bio_write(BIO *bio, const char *bytes, size_t len, size_t *written)
{
    struct tls *t = BIO_get_data(bio);

    if (t->lower->queue.bytes > 4 * STREAM_HIGH_BYTES)
        return 0;
    if (t->output != OUTPUT_ENDED)
        stream_write_slice(t->lower, gs_slice(bytes, len));
    *written = len;
    return 1;
}

static long
bio_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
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
    stream_flush(t->lower); /* the alert */
    t->base.sink_ops->ended(t->base.sink, how);
}

/* A handshake or a read has made no progress. */
static void
on_stalled(struct tls *t, int result)
{
    int error = SSL_get_error(t->ssl, result);
    long verified = SSL_get_verify_result(t->ssl);

    if (error == SSL_ERROR_WANT_READ && t->lower_state == LOWER_OPEN) {
        stream_resume(t->lower);
    } else if (error == SSL_ERROR_ZERO_RETURN && t->input == INPUT_OPEN) {
        t->input = INPUT_EOF;
        t->base.sink_ops->ended(t->base.sink, STREAM_EOF);
    } else {
        t->failure = take_error("the connection ended without close_notify");
        if (verified != X509_V_OK)
            t->failure = X509_verify_cert_error_string(verified);
        report_failure(t);
    }
}

static void
handshake(struct tls *t)
{
    int result;

    ERR_clear_error();
    result = SSL_do_handshake(t->ssl);
    if (result != 1) {
        on_stalled(t, result);
    } else if (!SSL_get0_peer_certificate(t->ssl)) {
        t->failure = "the peer has no certificate";
        report_failure(t);
    } else {
        t->input = INPUT_OPEN;
        t->base.sink_ops->connected(t->base.sink);
    }
}

/* False: nothing more can be read now. */
static bool
read_record(struct tls *t)
{
    size_t room = t->base.sink_ops->room(t->base.sink), len;
    char plain[RECORD_BYTES];

    if (room == 0)
        return false;
    ERR_clear_error();
    if (!SSL_read_ex(t->ssl, plain, room < sizeof(plain) ? room : sizeof(plain), &len)) {
        on_stalled(t, 0);
        return false;
    }
    t->base.sink_ops->data(t->base.sink, gs_slice(plain, len));
    return true;
}

static void
pump(struct tls *t)
{
    struct stream *s = &t->base;

    if (t->input == INPUT_HANDSHAKE)
        handshake(t);
    while (!s->closing && !t->failure && t->input == INPUT_OPEN && read_record(t))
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
    return has_input(sink) ? 0 : STREAM_HIGH_BYTES;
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
    pump(t);
}

static void
on_drained(void *sink)
{
    stream_flush(&((struct tls *)sink)->base);
}

static void
on_closed(void *sink)
{
    struct tls *t = sink;

    gs_blocks_clear(&t->unread, &t->base.loop->blocks);
    gs_blocks_clear(&t->base.queue, &t->base.loop->blocks);
    SSL_free(t->ssl);
    t->base.sink_ops->closed(t->base.sink);
    gs_free(t->names);
    gs_free(t);
}

static const struct stream_sink_ops lower_ops = { on_room,    on_data, on_ended,
                                                  on_drained, NULL,    on_closed };

/* ---- output ---- */

static struct tls *
tls_of(struct stream *s)
{
    return GS_CONTAINER(s, struct tls, base);
}

/* The writes of one event become one record. */
static void
tls_write(struct stream *s, const struct iovec *iov, int count)
{
    struct tls *t = tls_of(s);

    GS_ASSERT(t->input != INPUT_HANDSHAKE);
    GS_ASSERT(t->output == OUTPUT_OPEN);
    for (int i = 0; i < count; i++)
        gs_blocks_put(&s->queue, &s->loop->blocks, iov[i].iov_base, iov[i].iov_len);
    t->owes_drained = t->owes_drained || s->queue.bytes > STREAM_LOW_BYTES;
    if (!gs_list_linked(&s->dirty))
        gs_list_push_back(&s->loop->dirty, &s->dirty);
}

static void
send_close_notify(struct tls *t)
{
    if (t->output == OUTPUT_ENDED || t->failure || t->input == INPUT_HANDSHAKE ||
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
    struct iovec first;
    size_t len;

    while (!t->failure && stream_room(t->lower) > 0 && gs_blocks_iov(&s->queue, &first, 1) > 0) {
        ERR_clear_error();
        if (!SSL_write_ex(t->ssl, first.iov_base, first.iov_len, &len)) {
            t->failure = take_error("writing failed");
            break;
        }
        s->sent += len;
        gs_blocks_consume(&s->queue, &s->loop->blocks, len);
    }
    if (t->output == OUTPUT_ENDING)
        send_close_notify(t);
    stream_flush(t->lower);
    if (t->failure || t->owes_drained)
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

    return t->input != INPUT_OPEN || t->failure || has_input(t) || stream_stale(t->lower);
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
};

struct stream *
tls_connect(struct stream *lower, const struct tls_context *c, const struct tls_server *server,
            const struct stream_sink_ops *ops, void *sink)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct tls *t = gs_zalloc(sizeof(*t));
    BIO *bio;

    pthread_once(&once, make_bio_method);
    bio = BIO_new(bio_method);
    t->ssl = SSL_new(c->ssl);
    GS_ASSERT(bio && t->ssl);
    BIO_set_data(bio, t);
    BIO_set_init(bio, 1);
    SSL_set_bio(t->ssl, bio, bio);
    SSL_set_connect_state(t->ssl);
    if (!is_ip(server->sni))
        (void)SSL_set_tlsext_host_name(t->ssl, (uintptr_t)server->sni);
    t->base =
        (struct stream){ .ops = &tls_ops, .sink_ops = ops, .sink = sink, .loop = lower->loop };
    t->lower = lower;
    t->names = server->names ? gs_strdup(server->names) : NULL;
    gs_list_init(&t->base.dirty);
    gs_defer_init(&t->pump_soon, on_pump_soon);
    stream_attach(lower, &lower_ops, t);
    gs_loop_defer(lower->loop, &t->pump_soon);
    return &t->base;
}

const char *
tls_failure(struct stream *s)
{
    return s->ops == &tls_ops ? tls_of(s)->failure : NULL;
}
