/* fuzz_handshake.c - the mutual TLS handshake with an attacker, and the key service after it. The
 * attacker has its own node key and an invite, but not the mesh key. It runs our own code, so that
 * its messages are encrypted and signed correctly, and the steps (steps.h) replace their parts:
 *
 *   cN DER    its certificate. The target puts in the attacker's key, unless N has bit 1. With
 *             bit 0, the outside issuer signs the result
 *   g_ GRANT  the grant in its certificate
 *   p_ PROOF  its proof of its node id (node_proof.c)
 *   b_ BYTES  its key bundle
 *   h_ BYTES  what it sends instead of its first flight, such as a ClientHello
 *
 * The options choose the situation:
 *
 *   issued   certificates come from an outside issuer
 *   keys     the connection is to the key service
 *   called   the honest node is the client
 *   limited  the honest node is limited too
 *   listed   the attacker is a member
 *   banned   the attacker was a member, and is banned
 *
 * The attacker never counts as a full node or as another node, and never gets the mesh key. */
#define OPENSSL_SUPPRESS_DEPRECATED /* RAND_set_rand_method() has no simple successor */

#include <openssl/rand.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/vec.h>

#include "mesh/base/tls/parts.h"
#include "mesh/node/identity/key_record.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/steps.h"
#include "tests/unit/certs.h"
#include "tests/unit/mem_loop.h"

#define NODE "spiffe://x/ns/system/sa/mesh" /* of all nodes, if the certificates are issued */
#define TERMS "evil 1 shop/web"
#define SECRET "the bundle with the mesh key"
#define ISSUER 1 /* the number of its key in certs.h */

enum { HONEST, ATTACKER };

static struct party {
    struct crypto_node_key key;
    struct credentials *mesh, *limited, *issued, *keydist; /* made once */
    struct trust *trust;
    struct mem_end *end;
    struct stream *tls;
    struct keydist_session session;
    bool is_gone, is_closed;
} parties[2];

static struct invite invite;
static struct step lies[128]; /* by their letter; the last one counts */
static struct gs_slice options;
static struct gs_rng rng;

static bool
is(const char *option)
{
    return gs_slice_contains(options, option);
}

/* ---- the same time and the same random numbers for each input ---- */

uint64_t
gs_clock_ns(void)
{
    return 1000000000;
}

uint64_t
gs_clock_wall_ns(void)
{
    return UINT64_C(1732000000000000000);
}

void
gs_random_bytes(void *p, size_t len)
{
    memset(p, 1, len);
}

static int
random_bytes(unsigned char *out, int len)
{
    for (int i = 0; i < len; i++)
        out[i] = (unsigned char)gs_rng_next(&rng);
    return 1;
}

/* ---- the attacker's messages ---- */

static bool
is_attacker(const SSL *ssl)
{
    return &tls_of_ssl(ssl)->base == parties[ATTACKER].tls;
}

static X509 *
forge_certificate(struct step s, EVP_PKEY *key)
{
    const unsigned char *der = (const unsigned char *)s.bytes.ptr;
    X509 *x = d2i_X509(NULL, &der, (long)s.bytes.len);
    EVP_PKEY *issuer = cert_key(ISSUER);

    if (x && !(s.number & 2) && X509_set_pubkey(x, key))
        (void)X509_sign(x, s.number & 1 ? issuer : key, NULL);
    EVP_PKEY_free(issuer);
    return x;
}

typeof(credentials_present) __real_credentials_present, __wrap_credentials_present;

bool
__wrap_credentials_present(const struct credentials *c, const char *caller, SSL *ssl)
{
    EVP_PKEY *key = c->svids[0].key;
    X509 *leaf = NULL;
    bool is_used;

    if (is_attacker(ssl) && lies['c'].kind)
        leaf = forge_certificate(lies['c'], key);
    else if (is_attacker(ssl) && lies['g'].kind)
        leaf = ca_issue_granted(key, "spiffe://x/ns/shop/sa/web", lies['g'].bytes);
    is_used = leaf && SSL_use_cert_and_key(ssl, leaf, key, NULL, 1) == 1;
    X509_free(leaf);
    ERR_clear_error();
    return is_used || __real_credentials_present(c, caller, ssl);
}

static SSL_custom_ext_add_cb_ex add_proof;

static int
on_add(SSL *ssl, unsigned type, unsigned message, const unsigned char **out, size_t *len,
       X509 *leaf, size_t index, int *alert, void *arg)
{
    int result = add_proof(ssl, type, message, out, len, leaf, index, alert, arg);

    if (result == 1 && *out && is_attacker(ssl) && lies['p'].kind) {
        gs_free((void *)(uintptr_t)*out);
        *out = (unsigned char *)gs_slice_dup(lies['p'].bytes);
        *len = lies['p'].bytes.len;
    }
    return result;
}

typeof(SSL_CTX_add_custom_ext) __real_SSL_CTX_add_custom_ext, __wrap_SSL_CTX_add_custom_ext;

int
__wrap_SSL_CTX_add_custom_ext(SSL_CTX *context, unsigned type, unsigned messages,
                              SSL_custom_ext_add_cb_ex add, SSL_custom_ext_free_cb_ex added,
                              void *add_arg, SSL_custom_ext_parse_cb_ex parse, void *parse_arg)
{
    add_proof = add;
    return __real_SSL_CTX_add_custom_ext(context, type, messages, on_add, added, add_arg, parse,
                                         parse_arg);
}

/* ---- the two nodes ---- */

static struct credentials *
issue(uint8_t number)
{
    struct pem root = cert_pem(&(struct cert){ ISSUER, ISSUER }), key = key_pem(number);
    struct pem leaf = cert_pem(&(struct cert){ number, ISSUER, "URI:" NODE });
    struct credentials_svid s = { gs_slice_str(leaf.text), gs_slice_str(key.text),
                                  gs_slice_str(root.text) };
    struct credentials *c;

    GS_ASSERT(credentials_parse(&s, 1, "x", "a", &c, NULL) == GS_E_OK);
    return c;
}

static void
make_credentials(void)
{
    static const uint8_t mesh_key[CRYPTO_KEY_BYTES] = { 1 };
    static struct key_share share;
    struct credentials_ca full = { .share = NULL }, limited = { .share = &share };
    struct crypto_node_key ca;
    struct terms terms;

    key_share_complete(mesh_key, &share);
    crypto_ca_key(mesh_key, &ca);
    full.key = limited.key = share.fingerprint;
    memcpy(full.seed, ca.seed, sizeof(full.seed));
    GS_ASSERT(terms_read(GS_SLICE(TERMS), &terms, NULL) == GS_E_OK);
    invite_make(&share, &ca, &terms, &invite);
    for (uint8_t i = 0; i < 2; i++) {
        struct party *p = &parties[i];
        GS_BUF_LOCAL(encoded, GRANT_BYTES_MAX);
        struct grant grant;

        p->key.seed[0] = 10 + i;
        crypto_node_key_derive(&p->key);
        grant = invite_grant(&invite, p->key.public_key);
        grant_write(&grant, &encoded);
        p->limited = credentials_derive(
            &(struct credentials_mesh){ p->key.seed, "x", "evil", &limited, 1, 0, &grant });
        p->mesh = credentials_derive(&(struct credentials_mesh){ p->key.seed, "x", "a", &full, 1 });
        p->issued = issue(2 + i);
        p->keydist = credentials_self_signed(p->key.seed, i == ATTACKER ? gs_buf_slice(&encoded)
                                                                        : GS_SLICE_NONE);
    }
}

static struct trust *
trust_of(const struct party *p, const struct party *other, bool is_limited)
{
    struct trust *t = trust_new(1);

    t->level = is("issued") ? TRUST_ISSUED : TRUST_MESH;
    t->floor = TRUST_MESH;
    t->credentials[TRUST_MESH] = credentials_ref(is_limited ? p->limited : p->mesh);
    t->credentials[TRUST_ISSUED] = is("issued") ? credentials_ref(p->issued) : NULL;
    t->keydist_credentials = credentials_ref(p->keydist);
    t->items[0] = (struct trust_member){ other->key.id, .level = t->level, .live = true,
                                         .principal = trust_principal_hash(GS_SLICE(NODE)),
                                         .listing = TRUST_LISTED };
    gs_buf_init(&t->bundle, 1 << 20);
    gs_buf_init(&t->limited_bundle, 1 << 20);
    (void)gs_buf_put_str(&t->bundle, "flags..."); /* both start with 8 bytes of flags */
    (void)gs_buf_put_str(&t->limited_bundle, "flags...");
    return t;
}

static void
make_trust(void)
{
    struct trust *t = trust_of(&parties[HONEST], &parties[ATTACKER], is("limited"));
    struct trust_member *m = &t->items[0];
    struct invite_rule *rule = GS_VEC_PUSH(&t->invites);
    struct grant grant = invite_grant(&invite, parties[ATTACKER].key.public_key);

    *rule =
        (struct invite_rule){ .terms = crypto_digest(GS_SLICE(TERMS)), .admits = !is("banned") };
    memcpy(rule->key, trust_grant_of(&grant).key, sizeof(rule->key));
    t->limited = is("limited");
    t->revoking = is("banned");
    t->count = is("banned") || is("listed") || is("called");
    m->listing = is("banned") ? TRUST_BANNED : is("listed") ? TRUST_LISTED : TRUST_UNLISTED;
    m->limited = true;
    m->terms = grant.terms;
    m->terms_hash = rule->terms;
    if (!t->limited)
        (void)gs_buf_put_str(&t->bundle, SECRET);
    parties[HONEST].trust = t;
    parties[ATTACKER].trust = trust_of(&parties[ATTACKER], &parties[HONEST], true);
    (void)gs_buf_put_slice(&parties[ATTACKER].trust->bundle, lies['b'].bytes);
}

/* ---- the connection ---- */

static const struct trust *
on_trust(struct keydist_session *d)
{
    return GS_CONTAINER(d, struct party, session)->trust;
}

static void
on_session_closed(struct keydist_session *d, struct gs_slice received)
{
    GS_ASSERT(d == &parties[HONEST].session || !gs_slice_contains(received, SECRET));
    GS_CONTAINER(d, struct party, session)->is_closed = true;
}

static void
check_peer(const struct trust *t, const struct trust_peer *peer)
{
    static const struct gs_id unknown;

    GS_ASSERT(gs_id_eq(&peer->node, &parties[ATTACKER].key.id) || gs_id_eq(&peer->node, &unknown));
    if (peer->is_keydist)
        return;
    GS_ASSERT(!trust_is_full(t, peer));
    if (peer->level == TRUST_MESH)
        GS_ASSERT(
            !is("banned") && peer->limited &&
            gs_slice_among(peer->principal, "spiffe://x/node/evil spiffe://x/ns/shop/sa/web"));
    (void)trust_is_far(t, peer);
    (void)trust_is_guest(t, peer);
    (void)trust_peer_share(t, peer);
}

static void
on_connected(void *sink)
{
    struct party *p = sink;
    const struct trust_peer *peer = mutual_peer(p->tls);

    if (p == &parties[HONEST])
        check_peer(p->trust, peer);
    p->session = (struct keydist_session){ on_trust, 0, on_session_closed };
    if (peer->is_keydist)
        keydist_session_start(&p->session, p->tls);
}

static void
on_data(void *sink GS_UNUSED, struct gs_slice bytes GS_UNUSED)
{
}

static void
on_ended(void *sink GS_UNUSED, enum stream_end how GS_UNUSED)
{
}

static void
on_closed(void *sink)
{
    ((struct party *)sink)->is_closed = true;
}

/* Lets one side's output reach the other, unless a step replaces it. */
static void
carry(struct party *from, struct gs_loop *loop)
{
    struct stream *wire = &from->end->base;

    mem_loop_turn(loop);
    if (from->is_gone)
        return;
    if (from == &parties[ATTACKER] && lies['h'].kind && wire->queue.bytes > 0) {
        gs_blocks_clear(&wire->queue, &loop->blocks);
        stream_write_slice(wire, lies['h'].bytes);
        lies['h'].kind = 0;
    }
    (void)mem_carry(from->end);
}

static void
shake(struct party *client, struct party *server)
{
    static const struct stream_sink_ops ops = { stream_sink_any_bytes, on_data,      on_ended,
                                                stream_sink_ignore,    on_connected, on_closed };
    struct gs_loop loop;

    mem_loop_init(&loop);
    GS_EACH(struct party, p, parties, 2) {
        p->end = mem_end_new(&loop, &ops, p, &p->is_gone);
        p->is_closed = false;
    }
    mem_join(client->end, server->end);
    client->tls = is("keys")
                      ? mutual_connect_keydist(&client->end->base, client->trust)
                      : mutual_connect(&client->end->base, client->trust, &server->key.id, NULL);
    server->tls = mutual_accept(&server->end->base, server->trust, GS_SLICE_NONE);
    stream_attach(client->tls, &ops, client);
    stream_attach(server->tls, &ops, server);
    client->end->base.sink_ops->connected(client->end->base.sink);
    for (int i = 0; i < 8; i++)
        carry(i % 2 ? server : client, &loop);
    GS_EACH(struct party, p, parties, 2) {
        if (!p->is_closed)
            stream_abort(p->tls);
    }
    mem_loop_fini(&loop);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const RAND_METHOD method = { .bytes = random_bytes };
    struct steps steps = steps_of(data, size);
    struct step s;

    gs_rng_init(&rng, 1);
    if (!parties[0].mesh) {
        GS_ASSERT(RAND_set_rand_method(&method));
        make_credentials();
        gs_rng_init(&rng, 1);
    }
    options = steps.options;
    memset(lies, 0, sizeof(lies));
    while (steps_next(&steps, &s))
        lies[s.kind & 127] = s;
    make_trust();
    shake(&parties[!is("called")], &parties[is("called")]);
    trust_unref(parties[HONEST].trust);
    trust_unref(parties[ATTACKER].trust);
    return 0;
}
