/* test_crypto.c - node key, key ring and packet encryption. */
#include <gossamer/crypto.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

struct fixture {
    char dir[64];
    char file[96];
};

static int
setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));

    (void)snprintf(f->dir, sizeof(f->dir), "/tmp/test_crypto.XXXXXX");
    assert_non_null(mkdtemp(f->dir));
    (void)snprintf(f->file, sizeof(f->file), "%s/node.key", f->dir);
    *state = f;
    return 0;
}

static int
teardown(void **state)
{
    struct fixture *f = *state;

    (void)unlink(f->file);
    (void)rmdir(f->dir);
    free(f);
    return 0;
}

static void
write_file(const char *path, const void *bytes, size_t len, mode_t mode)
{
    FILE *out = fopen(path, "wb");

    assert_non_null(out);
    assert_int_equal(fwrite(bytes, 1, len, out), len);
    assert_int_equal(fclose(out), 0);
    assert_int_equal(chmod(path, mode), 0);
}

static void
the_key_is_created_once(void **state)
{
    struct fixture *f = *state;
    struct crypto_node_key first, second;
    struct stat st;

    assert_int_equal(crypto_node_key_load(f->dir, &first, NULL), GS_E_OK);
    assert_int_equal(stat(f->file, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
    assert_int_equal(st.st_size, 32);
    assert_int_equal(crypto_node_key_load(f->dir, &second, NULL), GS_E_OK);
    assert_true(gs_id_eq(&first.id, &second.id));
}

/* The key pair of RFC 8032 7.1, test 1. */
static void
the_id_is_the_hash_of_the_public_key(void **state)
{
    static const uint8_t seed[] = {
        0x9d, 0x61, 0xb1, 0x9d, 0xef, 0xfd, 0x5a, 0x60, 0xba, 0x84, 0x4a,
        0xf4, 0x92, 0xec, 0x2c, 0xc4, 0x44, 0x49, 0xc5, 0x69, 0x7b, 0x32,
        0x69, 0x19, 0x70, 0x3b, 0xac, 0x03, 0x1c, 0xae, 0x7f, 0x60,
    };
    static const struct gs_id expected = { { 0x21, 0xfe, 0x31, 0xdf, 0xa1, 0x54, 0xa2, 0x61, 0x62,
                                             0x6b, 0xf8, 0x54, 0x04, 0x6f, 0xd2, 0x27 } };
    struct fixture *f = *state;
    struct crypto_node_key key;

    write_file(f->file, seed, sizeof(seed), 0600);
    assert_int_equal(crypto_node_key_load(f->dir, &key, NULL), GS_E_OK);
    assert_true(gs_id_eq(&key.id, &expected));
}

static void
a_damaged_or_readable_file_is_refused_and_kept(void **state)
{
    struct fixture *f = *state;
    struct gs_why why;
    struct crypto_node_key key;

    write_file(f->file, "short", 5, 0600);
    assert_int_equal(crypto_node_key_load(f->dir, &key, &why), GS_E_CORRUPT);
    assert_non_null(strstr(why.text, "node.key must have 32 bytes"));
    assert_int_equal(access(f->file, F_OK), 0);
    write_file(f->file, "0123456789abcdef0123456789abcdef", 32, 0644);
    assert_int_equal(crypto_node_key_load(f->dir, &key, &why), GS_E_DENIED);
    assert_non_null(strstr(why.text, "chmod 600"));
    assert_int_equal(crypto_node_key_load("/nonexistent/folder", &key, &why), GS_E_IO);
}

static void
hashes_are_sha256(void **state)
{
    static const uint8_t abc[] = { 0xba, 0x78, 0x16, 0xbf, 0x8f, 0x01, 0xcf, 0xea };
    struct gs_digest d = crypto_digest(GS_SLICE("abc"));

    (void)state;
    assert_memory_equal(d.bytes, abc, sizeof(abc));
}

/* ---- packets ---- */

static void
key_of(const char *hex, uint8_t key[CRYPTO_KEY_BYTES])
{
    for (size_t i = 0; i < CRYPTO_KEY_BYTES; i++) {
        unsigned byte;

        assert_int_equal(sscanf(hex + 2 * i, "%2x", &byte), 1);
        key[i] = (uint8_t)byte;
    }
}

/* RFC 5869's test case without salt (3) has a 22-byte secret, but our keys have 32 bytes. This case
 * was computed with another implementation that passes the RFC's cases. */
static void
derived_keys_are_hkdf_without_salt(void **state)
{
    uint8_t key[CRYPTO_KEY_BYTES], expected[CRYPTO_KEY_BYTES], derived[CRYPTO_KEY_BYTES];

    (void)state;
    for (size_t i = 0; i < sizeof(key); i++)
        key[i] = (uint8_t)i;
    key_of("405f66392301b67e7cb94bbc1aca50ae9fc22647c682a9650a2c73bec60b5707", expected);
    crypto_hkdf(key, GS_SLICE("gossamer"), derived);
    assert_memory_equal(derived, expected, sizeof(expected));
    crypto_hkdf(key, GS_SLICE("gossames"), derived);
    assert_memory_not_equal(derived, expected, sizeof(expected));
}

/* McGrew and Viega, "The Galois/Counter Mode of Operation", test cases 16 and 13. */
static void
packets_use_aes_256_gcm(void **state)
{
    static const uint8_t nonce[CRYPTO_NONCE_BYTES] = {
        0xca, 0xfe, 0xba, 0xbe, 0xfa, 0xce, 0xdb, 0xad, 0xde, 0xca, 0xf8, 0x88,
    };
    static const uint8_t aad[] = {
        0xfe, 0xed, 0xfa, 0xce, 0xde, 0xad, 0xbe, 0xef, 0xfe, 0xed,
        0xfa, 0xce, 0xde, 0xad, 0xbe, 0xef, 0xab, 0xad, 0xda, 0xd2,
    };
    static const uint8_t plain[] = {
        0xd9, 0x31, 0x32, 0x25, 0xf8, 0x84, 0x06, 0xe5, 0xa5, 0x59, 0x09, 0xc5, 0xaf, 0xf5, 0x26,
        0x9a, 0x86, 0xa7, 0xa9, 0x53, 0x15, 0x34, 0xf7, 0xda, 0x2e, 0x4c, 0x30, 0x3d, 0x8a, 0x31,
        0x8a, 0x72, 0x1c, 0x3c, 0x0c, 0x95, 0x95, 0x68, 0x09, 0x53, 0x2f, 0xcf, 0x0e, 0x24, 0x49,
        0xa6, 0xb5, 0x25, 0xb1, 0x6a, 0xed, 0xf5, 0xaa, 0x0d, 0xe6, 0x57, 0xba, 0x63, 0x7b, 0x39,
    };
    static const uint8_t sealed[] = {
        0x52, 0x2d, 0xc1, 0xf0, 0x99, 0x56, 0x7d, 0x07, 0xf4, 0x7f, 0x37, 0xa3, 0x2a,
        0x84, 0x42, 0x7d, 0x64, 0x3a, 0x8c, 0xdc, 0xbf, 0xe5, 0xc0, 0xc9, 0x75, 0x98,
        0xa2, 0xbd, 0x25, 0x55, 0xd1, 0xaa, 0x8c, 0xb0, 0x8e, 0x48, 0x59, 0x0d, 0xbb,
        0x3d, 0xa7, 0xb0, 0x8b, 0x10, 0x56, 0x82, 0x88, 0x38, 0xc5, 0xf6, 0x1e, 0x63,
        0x93, 0xba, 0x7a, 0x0a, 0xbc, 0xc9, 0xf6, 0x62, 0x76, 0xfc, 0x6e, 0xce, 0x0f,
        0x4e, 0x17, 0x68, 0xcd, 0xdf, 0x88, 0x53, 0xbb, 0x2d, 0x55, 0x1b,
    };
    static const uint8_t tag_of_nothing[] = {
        0x53, 0x0f, 0x8a, 0xfb, 0xc7, 0x45, 0x36, 0xb9,
        0xa9, 0x63, 0xb4, 0xf1, 0xc4, 0xcb, 0x73, 0x8b,
    };
    static const uint8_t zero[CRYPTO_KEY_BYTES];
    struct crypto_aead *a = crypto_aead_new();
    uint8_t key[CRYPTO_KEY_BYTES];
    char out[sizeof(sealed)], again[sizeof(plain)];

    (void)state;
    key_of("feffe9928665731c6d6a8f9467308308feffe9928665731c6d6a8f9467308308", key);
    crypto_encrypt(a, key, nonce, gs_slice(aad, sizeof(aad)), gs_slice(plain, sizeof(plain)), out);
    assert_memory_equal(out, sealed, sizeof(sealed));
    crypto_encrypt(a, zero, zero, GS_SLICE(""), GS_SLICE(""), out);
    assert_memory_equal(out, tag_of_nothing, sizeof(tag_of_nothing));
    assert_true(
        crypto_decrypt(a, zero, zero, GS_SLICE(""), gs_slice(out, CRYPTO_TAG_BYTES), again));
    assert_true(crypto_decrypt(a, key, nonce, gs_slice(aad, sizeof(aad)),
                               gs_slice(sealed, sizeof(sealed)), again));
    assert_memory_equal(again, plain, sizeof(plain));
    crypto_aead_free(a);
}

static void
failed_decryption_clears_the_output(void **state)
{
    static const uint8_t key[CRYPTO_KEY_BYTES] = { 1 }, nonce[CRYPTO_NONCE_BYTES] = { 2 };
    static const char nothing[7];
    struct gs_slice aad = GS_SLICE("aad");
    struct crypto_aead *a = crypto_aead_new();
    char sealed[7 + CRYPTO_TAG_BYTES], out[7];

    (void)state;
    crypto_encrypt(a, key, nonce, aad, GS_SLICE("content"), sealed);
    for (size_t i = 0; i < sizeof(sealed); i++) {
        sealed[i] ^= 1;
        memset(out, 'x', sizeof(out));
        assert_false(crypto_decrypt(a, key, nonce, aad, gs_slice(sealed, sizeof(sealed)), out));
        assert_memory_equal(out, nothing, sizeof(out));
        sealed[i] ^= 1;
    }
    assert_false(
        crypto_decrypt(a, key, nonce, GS_SLICE("aae"), gs_slice(sealed, sizeof(sealed)), out));
    for (size_t len = 0; len < sizeof(sealed); len++)
        assert_false(crypto_decrypt(a, key, nonce, aad, gs_slice(sealed, len), out));
    assert_true(crypto_decrypt(a, key, nonce, aad, gs_slice(sealed, sizeof(sealed)), out));
    assert_memory_equal(out, "content", sizeof(out));
    crypto_aead_free(a);
}

static void
a_keyring_stores_each_key_once(void **state)
{
    struct crypto_keyring r = { 0 };
    uint8_t key[CRYPTO_KEY_BYTES], twin[CRYPTO_KEY_BYTES] = { 0x4b };
    struct gs_why why = { "" };

    (void)state;
    for (size_t i = 0; i < sizeof(key); i++)
        key[i] = (uint8_t)i;
    assert_null(crypto_keyring_find(&r, 0x630dcd29));
    assert_int_equal(crypto_keyring_add(&r, key, &why), GS_E_OK);
    assert_int_equal(crypto_keyring_add(&r, key, &why), GS_E_OK);
    assert_int_equal(r.count, 1);
    assert_int_equal(r.keys[0].id, 0x630dcd29); /* of SHA-256(00 01 .. 1f) */
    assert_memory_equal(crypto_keyring_find(&r, 0x630dcd29), key, sizeof(key));
    assert_int_equal(crypto_keyring_add(&r, twin, &why), GS_E_OK);
    assert_int_equal(r.keys[1].id >> 24, 0x63);
    for (int i = 0; i < 64 && r.count < GOSSIP_KEYS_MAX; i++) {
        key[0] = (uint8_t)(100 + i);
        assert_int_equal(crypto_keyring_add(&r, key, NULL), GS_E_OK);
    }
    assert_int_equal(r.count, GOSSIP_KEYS_MAX);
    key[0] = 0;
    key[1] = 2;
    assert_int_equal(crypto_keyring_add(&r, key, &why), GS_E_LIMIT);
    assert_non_null(strstr(why.text, "more than 16 gossip keys"));
    assert_int_equal(r.count, GOSSIP_KEYS_MAX);
    crypto_keyring_wipe(&r);
    assert_int_equal(r.count, 0);
}

/* The negative of a key has another id, but the same X25519 point. */
static void
the_secret_of_a_pair_depends_on_both_keys(void **state)
{
    struct crypto_node_key a = { .seed = { 1 } }, b = { .seed = { 2 } };
    uint8_t secret[32], other[32];

    (void)state;
    crypto_node_key_derive(&a);
    crypto_node_key_derive(&b);
    assert_true(crypto_pair_secret(&a, b.public_key, secret));
    assert_true(crypto_pair_secret(&b, a.public_key, other));
    assert_memory_equal(secret, other, sizeof(secret));
    b.public_key[CRYPTO_PUBLIC_BYTES - 1] ^= 0x80;
    assert_true(crypto_pair_secret(&a, b.public_key, other));
    assert_memory_not_equal(secret, other, sizeof(secret));
    assert_true(crypto_pair_secret(&b, a.public_key, other));
    assert_memory_not_equal(secret, other, sizeof(secret));
    assert_false(crypto_pair_secret(&a, (uint8_t[CRYPTO_PUBLIC_BYTES]){ 0 }, other)); /* order 4 */
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_key_is_created_once, setup, teardown),
        cmocka_unit_test_setup_teardown(the_id_is_the_hash_of_the_public_key, setup, teardown),
        cmocka_unit_test_setup_teardown(a_damaged_or_readable_file_is_refused_and_kept, setup,
                                        teardown),
        cmocka_unit_test(hashes_are_sha256),
        cmocka_unit_test(derived_keys_are_hkdf_without_salt),
        cmocka_unit_test(packets_use_aes_256_gcm),
        cmocka_unit_test(failed_decryption_clears_the_output),
        cmocka_unit_test(a_keyring_stores_each_key_once),
        cmocka_unit_test(the_secret_of_a_pair_depends_on_both_keys),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
