/* test_handshake.c - what a handshake between two nodes proves about the client. */
#include <gossamer/trust.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <openssl/ssl.h>

#include "mesh/base/tls/parts.h"
#include "mesh/node/identity/key_record.h"
#include "tests/unit/certs.h"
#include "tests/unit/mem_loop.h"

#define NODE "spiffe://x/ns/system/sa/mesh"

enum outcome { REFUSED, STRANGER, LIMITED, FULL }; /* the client, as the server sees it */

static struct crypto_node_key
key_of(uint8_t number)
{
    struct crypto_node_key key = { .seed = { number } };

    crypto_node_key_derive(&key);
    return key;
}

/* ---- a handshake ---- */

struct side {
    struct stream *tls;
    struct mem_end *end;
    bool is_gone;
};

static size_t
on_room(void *sink)
{
    (void)sink;
    return STREAM_HIGH_BYTES;
}

static void
on_ended(void *sink, enum stream_end how)
{
    (void)sink;
    (void)how;
}

static void
on_nothing(void *sink)
{
    (void)sink;
}

static enum reason refusal, client_refusal; /* of the last server; of its client */

/* Takes the references. The client calls its first member. */
static enum outcome
shake(struct trust *client, const char *caller, struct trust *server)
{
    static const struct stream_sink_ops ops = { on_room,    NULL,       on_ended,
                                                on_nothing, on_nothing, on_nothing };
    enum outcome outcome = REFUSED;
    const struct trust_peer *p;
    struct gs_loop loop;
    struct side s[2];

    mem_loop_init(&loop);
    for (int i = 0; i < 2; i++)
        s[i].end = mem_end_new(&loop, &ops, NULL, &s[i].is_gone);
    mem_join(s[0].end, s[1].end);
    s[0].tls = mutual_connect(&s[0].end->base, client, &client->items[0].id, caller);
    s[1].tls = mutual_accept(&s[1].end->base, server, GS_SLICE_NONE);
    for (int i = 0; i < 2; i++)
        stream_attach(s[i].tls, &ops, NULL);
    s[0].end->base.sink_ops->connected(s[0].end->base.sink);
    for (int i = 0; i < 3; i++) {
        mem_loop_turn(&loop);
        assert_true(mem_carry(s[i % 2].end) || mutual_refusal(s[0].tls) != REASON_NONE);
    }
    client_refusal = mutual_refusal(s[0].tls);
    /* Otherwise the client has sent its certificate. */
    assert_true(client_refusal != REASON_NONE || mutual_peer(s[0].tls));
    if ((p = mutual_peer(s[1].tls)))
        outcome = !trust_is_node(server, p) ? STRANGER : trust_is_full(server, p) ? FULL : LIMITED;
    refusal = mutual_refusal(s[1].tls);
    for (int i = 0; i < 2; i++)
        stream_abort(s[i].tls);
    mem_loop_fini(&loop);
    trust_unref(client);
    trust_unref(server);
    return outcome;
}

/* ---- certificates from the mesh key ---- */

enum { SERVER = 1, CLIENT, SIBLING };

static const uint8_t mesh_key[CRYPTO_KEY_BYTES] = { 1 }, retired_key[CRYPTO_KEY_BYTES] = { 2 };

static struct terms
terms_of(const char *text)
{
    struct terms t;

    assert_int_equal(terms_read(gs_slice_str(text), &t, NULL), GS_E_OK);
    return t;
}

static struct invite
invite_of(const uint8_t *key, const char *terms)
{
    struct terms t = terms_of(terms);
    struct crypto_node_key ca;
    struct key_share share;
    struct invite invite;

    key_share_complete(key, &share);
    crypto_ca_key(key, &ca);
    invite_make(&share, &ca, &t, &invite);
    return invite;
}

/* grant: NULL if the node has the mesh key. */
static struct trust *
derived_trust(uint8_t node, const char *name, const struct grant *grant)
{
    struct crypto_node_key ca_key;
    struct key_share share;
    struct credentials_ca ca = { .share = grant ? &share : NULL };
    struct trust *t = trust_new(1);

    key_share_complete(mesh_key, &share);
    crypto_ca_key(mesh_key, &ca_key);
    ca.key = share.fingerprint;
    if (!grant)
        memcpy(ca.seed, ca_key.seed, sizeof(ca.seed));
    t->level = t->floor = TRUST_MESH;
    t->items[0] = (struct trust_member){ key_of(SERVER).id, .level = TRUST_MESH };
    t->credentials[TRUST_MESH] = credentials_derive(
        &(struct credentials_mesh){ key_of(node).seed, "x", name, &ca, 1, 0, grant });
    return t;
}

static void
a_false_certificate_needs_the_mesh_key(void **state)
{
    struct invite invite = invite_of(mesh_key, "a4 1 shop/web"),
                  old = invite_of(retired_key, "a4 1 shop/web"),
                  other = invite_of(mesh_key, "a1 1 shop/db");
    struct grant own = invite_grant(&invite, key_of(CLIENT).public_key), changed = own,
                 retired = invite_grant(&old, key_of(CLIENT).public_key),
                 copied = invite_grant(&other, key_of(SIBLING).public_key),
                 servers = invite_grant(&other, key_of(SERVER).public_key);
    const struct {
        const struct grant *grant;
        const char *node, *caller;
        enum reason refusal;
    } cases[] = {
        { &own, "a4", "shop/web", REASON_NONE },
        { &own, "a4", NULL, REASON_NONE },
        { &own, "a4", "shop/db", REASON_TLS_NOT_GRANTED },
        { &own, "a1", NULL, REASON_TLS_NOT_GRANTED },
        { &copied, "a1", "shop/db", REASON_TLS_UNKNOWN_CA },
        { &changed, "a4", "shop/db", REASON_TLS_UNKNOWN_CA },
        { &retired, "a4", "shop/web", REASON_TLS_UNKNOWN_CA },
    };

    (void)state;
    changed.terms = terms_of("a4 1 shop/db");
    for (size_t i = 0; i < 4 * GS_COUNT(cases); i++) {
        bool has_key = i % 2;
        enum reason wanted = has_key ? REASON_NONE : cases[i / 4].refusal;
        enum outcome outcome =
            shake(derived_trust(CLIENT, cases[i / 4].node, has_key ? NULL : cases[i / 4].grant),
                  cases[i / 4].caller, derived_trust(SERVER, "a1", i / 2 % 2 ? &servers : NULL));

        assert_int_equal(refusal, wanted);
        assert_int_equal(outcome, wanted != REASON_NONE ? REFUSED : has_key ? FULL : LIMITED);
    }
}

/* ---- certificates from another issuer ---- */

/* leaf: the number of its key. */
static struct credentials *
issue(uint8_t leaf, const char *id)
{
    struct pem root = cert_pem(&(struct cert){ .key = 1, .issuer = 1 }), key = key_pem(leaf), chain;
    struct credentials *c;
    char uri[64];

    (void)snprintf(uri, sizeof(uri), "URI:%s", id);
    chain = cert_pem(&(struct cert){ leaf, 1, uri });
    assert_int_equal(credentials_parse(&(struct credentials_svid){ gs_slice_str(chain.text),
                                                                   gs_slice_str(key.text),
                                                                   gs_slice_str(root.text) },
                                       1, "x", "a", &c, NULL),
                     GS_E_OK);
    return c;
}

/* Its only member announces NODE. */
static struct trust *
issued_trust(uint8_t node, struct credentials *c)
{
    struct trust *t = trust_new(2);

    t->count = 1;
    t->level = t->floor = TRUST_ISSUED;
    t->credentials[TRUST_ISSUED] = c;
    t->keydist_credentials = credentials_self_signed(key_of(node).seed, GS_SLICE_NONE);
    t->items[0] = (struct trust_member){ key_of(node == SERVER ? CLIENT : SERVER).id,
                                         .level = TRUST_ISSUED, .listing = TRUST_LISTED,
                                         .principal = trust_principal_hash(GS_SLICE(NODE)) };
    return t;
}

/* Two members announce the same SPIFFE ID. The client is the limited one. */
static struct trust *
trust_with_twins(size_t full_at)
{
    struct trust *t = issued_trust(SERVER, issue(2, NODE));
    struct trust_member *full = &t->items[full_at];

    t->count = 2;
    t->items[1] = t->items[0];
    t->items[1 - full_at].limited = true;
    memset(&full->id, full_at ? 0xff : 0, sizeof(full->id)); /* members are sorted by id */
    full->id.bytes[1] = 1;
    return t;
}

static void
the_role_follows_from_the_key_and_not_from_the_name(void **state)
{
    const struct trust_peer no_proof = { TRUST_ISSUED, .principal = GS_SLICE(NODE) };

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        struct trust *t = trust_with_twins(i);

        assert_int_equal(shake(issued_trust(CLIENT, issue(3, NODE)), NULL, trust_ref(t)), LIMITED);
        assert_int_equal(shake(issued_trust(SIBLING, issue(3, NODE)), NULL, trust_ref(t)),
                         STRANGER);
        assert_false(trust_is_full(t, &no_proof));
        t->items[1 - i].principal = 0; /* hiding its name does not help the limited node */
        assert_false(trust_is_node(t, &no_proof));
        trust_unref(t);
    }
}

/* Otherwise a machine with the same SPIFFE ID could respond in the place of a full node. */
static void
the_server_proves_its_key_too(void **state)
{
    (void)state;
    for (uint8_t server = SERVER; server <= SIBLING; server += SIBLING - SERVER) {
        struct trust *client = issued_trust(CLIENT, issue(3, NODE));

        (void)shake(client, NULL, issued_trust(server, issue(2, NODE)));
        assert_int_equal(client_refusal, server == SERVER ? REASON_NONE : REASON_TLS_OTHER_NODE);
    }
}

/* ---- the proof of a node ---- */

static struct relay { /* it chooses what the second handshake shares with the first */
    uint8_t client_random, server_random, client_leaf, server_leaf;
    bool has_own_key_shares; /* otherwise the hello messages count as equal */
} relay;
static enum { SIGNS, RECORDS, REPLAYS } signer;
static unsigned char signature[CRYPTO_SIGNATURE_BYTES];

typeof(SSL_get_client_random) __wrap_SSL_get_client_random, __wrap_SSL_get_server_random;
typeof(EVP_DigestSign) __real_EVP_DigestSign, __wrap_EVP_DigestSign;
typeof(SSL_set_msg_callback) __real_SSL_set_msg_callback, __wrap_SSL_set_msg_callback;

void
__wrap_SSL_set_msg_callback(SSL *ssl,
                            void (*on_message)(int, int, int, const void *, size_t, SSL *, void *))
{
    __real_SSL_set_msg_callback(ssl, relay.has_own_key_shares ? on_message : NULL);
}

size_t
__wrap_SSL_get_client_random(const SSL *ssl, unsigned char *out, size_t len)
{
    (void)ssl;
    memset(out, relay.client_random, len);
    return len;
}

size_t
__wrap_SSL_get_server_random(const SSL *ssl, unsigned char *out, size_t len)
{
    (void)ssl;
    memset(out, relay.server_random, len);
    return len;
}

int
__wrap_EVP_DigestSign(EVP_MD_CTX *m, unsigned char *out, size_t *len, const unsigned char *message,
                      size_t message_len)
{
    int result = __real_EVP_DigestSign(m, out, len, message, message_len);

    if (message_len < 16 || memcmp(message, "gossamer node pr", 16) != 0)
        return result; /* it is not the client's proof */
    if (signer == RECORDS)
        memcpy(signature, out, sizeof(signature));
    if (signer == REPLAYS)
        memcpy(out, signature, sizeof(signature));
    return result;
}

/* The client has the certificate of a pod, so only its proof makes it a node. */
static enum outcome
prove(uint8_t node, struct relay r)
{
    relay = r;
    return shake(issued_trust(node, issue(r.client_leaf, "spiffe://x/ns/shop/sa/web")), NULL,
                 issued_trust(SERVER, issue(r.server_leaf, NODE)));
}

static void
a_proof_counts_only_in_its_own_handshake(void **state)
{
    static const struct relay first = { 1, 2, 3, 4 }, others[] = {
        { 9, 2, 3, 4 }, { 1, 9, 3, 4 }, { 1, 2, 9, 4 }, { 1, 2, 3, 9 }
    };

    (void)state;
    signer = RECORDS;
    assert_int_equal(prove(CLIENT, first), FULL);
    for (size_t i = 0; i < GS_COUNT(others); i++) {
        signer = REPLAYS;
        assert_int_equal(prove(CLIENT, others[i]), REFUSED);
        signer = SIGNS;
        assert_int_equal(prove(CLIENT, others[i]), FULL);
    }
    signer = REPLAYS;
    assert_int_equal(prove(CLIENT, first), FULL); /* so the recorded proof does arrive */
    signer = RECORDS;
    assert_int_equal(prove(CLIENT, (struct relay){ 1, 2, 3, 4, true }), FULL);
    signer = REPLAYS; /* all is the same, apart from the key shares */
    assert_int_equal(prove(CLIENT, (struct relay){ 1, 2, 3, 4, true }), REFUSED);
    signer = RECORDS;
    assert_int_equal(prove(SIBLING, first), STRANGER);
    signer = REPLAYS; /* the key of a member, with the signature of another node */
    assert_int_equal(prove(CLIENT, first), REFUSED);
    signer = SIGNS;
}

/* ---- the library's defaults ---- */

typeof(SSL_CTX_new) __real_SSL_CTX_new, __wrap_SSL_CTX_new;

/* Another version of OpenSSL, or a host's openssl.cnf, could make a context begin like this. */
SSL_CTX *
__wrap_SSL_CTX_new(const SSL_METHOD *method)
{
    SSL_CTX *c = __real_SSL_CTX_new(method);

    SSL_CTX_clear_options(c, UINT64_MAX);
    SSL_CTX_set_options(c, SSL_OP_IGNORE_UNEXPECTED_EOF);
    SSL_CTX_set_security_level(c, 0);
    return c;
}

static void
no_promise_rests_on_a_default(void **state GS_UNUSED)
{
    SSL_CTX *c = tls_ssl_context_new(TLS_client_method());
    uint64_t options = SSL_CTX_get_options(c);

    assert_true(options & SSL_OP_NO_RENEGOTIATION);
    assert_true(options & SSL_OP_NO_COMPRESSION);
#ifdef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
    assert_true(options & SSL_OP_NO_RX_CERTIFICATE_COMPRESSION);
#endif
    assert_false(options & SSL_OP_IGNORE_UNEXPECTED_EOF);
    assert_int_equal(SSL_CTX_get_security_level(c), 2);
    SSL_CTX_free(c);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_false_certificate_needs_the_mesh_key),
        cmocka_unit_test(the_role_follows_from_the_key_and_not_from_the_name),
        cmocka_unit_test(the_server_proves_its_key_too),
        cmocka_unit_test(a_proof_counts_only_in_its_own_handshake),
        cmocka_unit_test(no_promise_rests_on_a_default),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
