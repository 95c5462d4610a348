/* test_vectors.c - the program computes the test vectors of docs/reference/protocol.md.
 * tests/net/test_protocol.py checks that they follow from the text of that page. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/base64.h>
#include <gossamer/base/cursor.h>

#include "gossip/members/clone.h"
#include "gossip/wire/session.h"
#include "mesh/node/identity/keychain.h"

#define TERMS GS_SLICE("a4 1 shop/web")
#define BYTES_MAX 1024
#define assert_field(name, field) assert_vector(name, gs_slice(&(field), sizeof(field)))

static char page[64 * 1024];

/* Returns the bytes of `name = hex`, which may go on in indented lines. They are valid until the
 * next call. */
static struct gs_slice
vector(const char *name)
{
    static char bytes[BYTES_MAX];
    char start[64];
    const char *at;
    size_t len = 0;

    (void)snprintf(start, sizeof(start), "\n%s ", name);
    for (at = strstr(page, start); at; at = strstr(at, start)) {
        at += strlen(start);
        at += strspn(at, " ");
        if (*at == '=')
            break;
    }
    GS_ASSERT(at);
    for (at++; *at == ' '; at++) {
        for (at += strspn(at, " "); *at != '\n'; at += 2) {
            GS_ASSERT(len < sizeof(bytes) && gs_hex_value(at[0]) >= 0 && gs_hex_value(at[1]) >= 0);
            bytes[len++] = (char)(gs_hex_value(at[0]) * 16 + gs_hex_value(at[1]));
        }
    }
    return gs_slice(bytes, len);
}

static uint64_t
number(const char *name)
{
    struct gs_slice bytes = vector(name);

    return gs_get_be(bytes.ptr, bytes.len);
}

static void
assert_vector(const char *name, struct gs_slice computed)
{
    if (!gs_slice_eq(computed, vector(name)))
        fail_msg("%s differs from its vector", name);
}

struct mesh_keys { /* a mesh key, and what is derived from it */
    uint8_t bytes[CRYPTO_KEY_BYTES];
    struct crypto_node_key ca;
    struct key_share share;
    struct gs_digest name;
};

static struct mesh_keys key, next;
static struct crypto_node_key a, b, invite_key;
static struct terms terms;
static struct gs_digest terms_hash, no_terms;

static void
read_mesh_key(const char *name, struct mesh_keys *out)
{
    memcpy(out->bytes, vector(name).ptr, sizeof(out->bytes));
    crypto_ca_key(out->bytes, &out->ca);
    key_share_complete(out->bytes, &out->share);
    out->name = key_record_hash(out->bytes);
}

static void
read_signing_key(const char *name, struct crypto_node_key *out)
{
    memcpy(out->seed, vector(name).ptr, sizeof(out->seed));
    crypto_node_key_derive(out);
}

static int
setup(void **state GS_UNUSED)
{
    char path[4096];
    FILE *file;

    (void)snprintf(path, sizeof(path), "%s/docs/reference/protocol.md",
                   getenv("GOSSAMER_SOURCE_ROOT") ?: ".");
    file = fopen(path, "r");
    GS_ASSERT(file && fread(page, 1, sizeof(page), file) < sizeof(page));
    (void)fclose(file);
    read_mesh_key("mesh_key", &key);
    read_mesh_key("next_key", &next);
    read_signing_key("a_node_key", &a);
    read_signing_key("b_node_key", &b);
    read_signing_key("invite_key", &invite_key);
    GS_ASSERT(terms_read(TERMS, &terms, NULL) == GS_E_OK);
    terms_hash = crypto_digest(TERMS);
    no_terms = crypto_digest(GS_SLICE(""));
    return 0;
}

static void
keys(void **state GS_UNUSED)
{
    uint8_t secret[CRYPTO_KEY_BYTES];

    assert_field("a_public", a.public_key);
    assert_field("a_id", a.id);
    assert_field("b_public", b.public_key);
    assert_field("fingerprint", key.share.fingerprint);
    assert_field("gossip_key", key.share.gossip);
    assert_field("ca_seed", key.ca.seed);
    assert_field("ca", key.share.ca);
    assert_field("key_name", key.name);
    assert_field("masked_name", key.share.name);
    assert_int_equal(keychain_proof(key.bytes, &a.id), number("key_proof"));
    assert_true(crypto_pair_secret(&a, b.public_key, secret));
    assert_field("pair_secret", secret);
}

static void
assert_packet(const char *name, struct sessions *ss, struct session_to to, struct gs_slice body)
{
    char packet[BYTES_MAX];

    assert_vector(name, gs_slice(packet, session_encrypt(ss, &to, body, packet)));
}

static void
packets(void **state GS_UNUSED)
{
    struct envelope header = { .sender = short_id(&a.id), .session = number("session") };
    struct wire_packet ping = { .probe = { WIRE_PING, 7, b.id } };
    struct crypto_keyring ring = { .count = 0 };
    uint8_t packet_key[CRYPTO_KEY_BYTES];
    struct session_stream stream;
    struct sessions *ss;
    GS_BUF_LOCAL(body, BYTES_MAX);

    assert_int_equal(wire_put_packet(&body, &ping), GS_E_OK);
    assert_vector("body", gs_buf_slice(&body));
    assert_int_equal(crypto_keyring_add(&ring, key.bytes, NULL), GS_E_OK);
    envelope_derive(&header, &ring.keys[0], packet_key);
    assert_field("packet_key", packet_key);

    ss = sessions_new(&a, header.session, &ring);
    sessions_set_mesh(ss, (uint32_t)number("mesh"));
    session_meet(ss, short_id(&b.id), b.public_key);
    assert_packet("datagram", ss, (struct session_to){ short_id(&b.id) }, gs_buf_slice(&body));
    stream = (struct session_stream){ .pair = *session_pair(ss, short_id(&b.id)) };
    assert_packet("first_frame", ss, (struct session_to){ 0, &stream }, gs_buf_slice(&body));
    assert_packet("second_frame", ss, (struct session_to){ 0, &stream }, gs_buf_slice(&body));
    sessions_free(ss);
}

static void
assert_grant(const char *name, struct grant g)
{
    GS_BUF_LOCAL(bytes, BYTES_MAX);

    grant_write(&g, &bytes);
    assert_vector(name, gs_buf_slice(&bytes));
}

static void
grants_and_invites(void **state GS_UNUSED)
{
    struct grant full = { GRANT_FULL, crypto_keyring_id(key.bytes) };
    struct grant renewed = { GRANT_RENEWED, full.key, .terms = terms };
    char encoded[BASE64_TEXT(BYTES_MAX)], line[2 * BYTES_MAX];
    struct invite invite = { key.share };
    GS_BUF_LOCAL(written, sizeof(line));

    grant_sign(&key.ca, GRANT_FULL, a.public_key, &no_terms, full.signature);
    assert_grant("full_grant", full);
    grant_sign(&key.ca, GRANT_RENEWED, b.public_key, &terms_hash, renewed.signature);
    assert_grant("renewed_grant", renewed);

    /* invite_make() would draw a random key. */
    memcpy(invite.seed, invite_key.seed, sizeof(invite.seed));
    memcpy(invite.terms, terms.text.ptr, terms.text.len);
    grant_sign(&key.ca, GRANT_INVITED, invite_key.public_key, &terms_hash, invite.signature);
    assert_grant("invited_grant", invite_grant(&invite, b.public_key));
    assert_field("root_signature", key.share.root_signature);
    invite_write(&invite, &written);
    (void)base64_encode(vector("invite"), BASE64_URL, encoded);
    (void)snprintf(line, sizeof(line), "gossamer-invite-1:%s\n", encoded);
    assert_true(gs_slice_eq(gs_buf_slice(&written), gs_slice_str(line)));
}

static void
the_proof_of_a_process(void **state GS_UNUSED)
{
    struct gossip_options o = { .self = a.id, .key = &a, .boot = 1, .session = number("session") };
    struct wire_node node;
    struct clone c;

    assert_int_equal(gs_addr_parse(&o.address, GS_SLICE("10.0.0.1:4190"), NULL), GS_E_OK);
    clone_init(&c, &o);
    clone_describe(&c, &node);
    assert_vector("process_proof", node.proof);
}

/* Puts a bundle together in the order in which the key service sends its parts. */
static void
assert_bundle(const char *name, struct key_bundle o, struct gs_slice table)
{
    uint8_t signature[CRYPTO_SIGNATURE_BYTES];
    struct gs_digest hash;
    GS_BUF_LOCAL(bytes, BYTES_MAX);

    o.flags = KEY_BUNDLE_NEW;
    key_bundle_write(&o, &bytes);
    if (o.share) {
        grant_sign(&next.ca, GRANT_RENEWED, b.public_key, &terms_hash, signature);
        gs_buf_put(&bytes, signature, sizeof(signature));
    }
    grant_sign(&next.ca, GRANT_FULL, a.public_key, &no_terms, signature);
    key_appendix_write(&(struct key_appendix){ next.share.name, signature, table }, &bytes);
    hash = crypto_digest(gs_buf_slice(&bytes));
    assert_field(name, hash);
    assert_int_equal(key_bundle_read(gs_buf_slice(&bytes), &o), GS_E_OK);
    assert_true(gs_slice_eq(o.appendix.invites, table));
}

static void
bundles(void **state GS_UNUSED)
{
    struct key_limited limited = { b.id, terms_hash };
    struct key_record r = { .number = 1,
                            .time_ms = number("time"),
                            .key = next.name,
                            .writer = a.id,
                            .ancestors = gs_slice(&key.name, sizeof(key.name)),
                            .members = gs_slice(&a.id, sizeof(a.id)),
                            .limited = gs_slice(&limited, sizeof(limited)) };
    struct invite_entry entry = { .terms = terms, .made_ms = r.time_ms };
    struct invite_table invites = { 0 };
    GS_BUF_LOCAL(record, BYTES_MAX);
    GS_BUF_LOCAL(masked, BYTES_MAX);
    GS_BUF_LOCAL(table, BYTES_MAX);

    key_record_write(&r, &a, &record);
    assert_vector("key_record", gs_buf_slice(&record));
    key_record_write_masked(&r, &masked);
    assert_vector("masked_record", gs_buf_slice(&masked));

    memcpy(entry.key, invite_key.public_key, sizeof(entry.key));
    memcpy(entry.ca, key.ca.public_key, sizeof(entry.ca));
    assert_true(invite_table_put(&invites, &entry));
    invite_table_rotate(&invites, r.time_ms, &key.ca, next.ca.public_key);
    invite_table_write(&invites, &table);
    invite_table_clear(&invites);
    assert_vector("invite_table", gs_buf_slice(&table));

    assert_bundle("bundle_hash",
                  (struct key_bundle){ .record.bytes = gs_buf_slice(&record), .key = next.bytes },
                  gs_buf_slice(&table));
    assert_bundle(
        "limited_bundle_hash",
        (struct key_bundle){ .record.bytes = gs_buf_slice(&masked), .share = &next.share },
        gs_buf_slice(&table));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys),
        cmocka_unit_test(packets),
        cmocka_unit_test(grants_and_invites),
        cmocka_unit_test(the_proof_of_a_process),
        cmocka_unit_test(bundles),
    };

    return cmocka_run_group_tests(tests, setup, NULL);
}
