/* test_grant.c - terms, invites, and the certificates of limited nodes. */
#include <gossamer/grant.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "mesh/base/tls/parts.h"
#include "mesh/model/config/config.h"
#include "mesh/node/identity/identity.h"

static const uint8_t mesh_key[CRYPTO_KEY_BYTES] = { 1 }, retired_key[CRYPTO_KEY_BYTES] = { 2 };

static struct terms
terms_of(const char *text)
{
    struct terms t;

    assert_int_equal(terms_read(gs_slice_str(text), &t, NULL), GS_E_OK);
    return t;
}

static struct crypto_node_key
key_of(uint8_t number)
{
    struct crypto_node_key key = { .seed = { number } };

    crypto_node_key_derive(&key);
    return key;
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

static void
terms_have_only_exact_names(void **state)
{
    static const char *const invalid[] = {
        "",          "a4",           "a4 1",       "a4 0 a/b",   "a4 4097 a/b",
        "A4 1 a/b",  "a.b 1 a/b",    "a4 1 web",   "a4 1 a/",    "a4 1 a/*",
        "a4 1 a/b,", "a4 1 a/b c/d", "a4 1 a/b/c", "a4 1 a.b/c", "a4 1 /b",
    };
    struct terms t = terms_of("a4 1 shop/web,ai/web.x");

    (void)state;
    assert_true(terms_allow_record(&t, GS_SLICE("ai/web.x")) &&
                terms_allow_record(&t, GS_SLICE("usage")));
    assert_false(terms_allow_record(&t, GS_SLICE("ai/web")) ||
                 terms_allow_record(&t, GS_SLICE("shop")) ||
                 terms_allow_record(&t, GS_SLICE("shop/web,ai/web.x")) ||
                 terms_allow_record(&t, GS_SLICE("usage/1")));
    for (size_t i = 0; i < GS_COUNT(invalid); i++)
        assert_int_equal(terms_read(gs_slice_str(invalid[i]), &t, NULL), GS_E_INVALID);
}

static const char *
problem_of(struct gs_slice text)
{
    static char message[128];
    struct config_keys keys = { 0 };
    struct gs_problems problems;

    gs_problems_init(&problems);
    (void)!config_parse_keys(text, "key", &keys, &problems);
    (void)snprintf(message, sizeof(message), "%s",
                   problems.count > 0 ? problems.items[0].message : "");
    config_keys_fini(&keys);
    gs_problems_fini(&problems);
    return message;
}

static void
a_damaged_invite_is_reported(void **state)
{
    struct terms t = terms_of("a4 1 shop/web");
    struct gs_buf text;

    (void)state;
    gs_buf_init(&text, 65536);
    invites_write(mesh_key, &t, &text);
    assert_string_equal(problem_of(gs_buf_slice(&text)), "");
    assert_non_null(strstr(problem_of(gs_slice(text.ptr, text.len - 9)), "damaged"));
    text.ptr[110] = text.ptr[110] == 'A' ? 'B' : 'A'; /* in the gossip key */
    assert_non_null(strstr(problem_of(gs_buf_slice(&text)), "damaged"));
    text.len = 0;
    invites_write(mesh_key, &t, &text);
    gs_buf_put_str(&text, "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n");
    assert_non_null(strstr(problem_of(gs_buf_slice(&text)), "either"));
    gs_buf_fini(&text);
}

/* ---- certificates ---- */

static struct credentials *
full_credentials(const uint8_t *key)
{
    struct credentials_ca ca = { .key = crypto_digest(gs_slice(key, CRYPTO_KEY_BYTES)) };
    struct crypto_node_key ca_key;

    crypto_ca_key(key, &ca_key);
    memcpy(ca.seed, ca_key.seed, sizeof(ca.seed));
    return credentials_derive(&(struct credentials_mesh){ key, "x", "full", &ca, 1, 0 });
}

static enum reason
check(const struct grant *grant, uint8_t node, const char *path)
{
    struct credentials *c = full_credentials(mesh_key);
    struct svid s = { .key = ca_key(key_of(node).seed) };
    struct trust_peer peer;
    struct gs_buf bytes;
    enum reason why;
    char id[128];

    gs_buf_init(&bytes, GRANT_BYTES_MAX);
    grant_write(grant, &bytes);
    (void)snprintf(id, sizeof(id), "spiffe://x/%s", path);
    s.leaf = ca_issue_granted(s.key, id, gs_buf_slice(&bytes));
    assert_int_equal(svid_check(s.leaf, &s.id), REASON_NONE);
    assert_int_not_equal(svid_verify(c, &s, 1, &peer.root), REASON_NONE);
    why = credentials_check_grant(c, &s, ca_find_grant(s.leaf), &peer);
    assert_true(why != REASON_NONE || credentials_find_root(c, &peer.root) == 0);
    svid_fini(&s);
    gs_buf_fini(&bytes);
    credentials_unref(c);
    return why;
}

static void
a_certificate_must_fit_its_grant(void **state)
{
    struct invite invite = invite_of(mesh_key, "a4 1 shop/web"),
                  old = invite_of(retired_key, "a4 1 shop/web");
    struct grant grant = invite_grant(&invite, key_of(1).public_key), changed = grant;

    (void)state;
    assert_int_equal(check(&grant, 1, "ns/shop/sa/web"), REASON_NONE);
    assert_int_equal(check(&grant, 1, "node/a4"), REASON_NONE);
    assert_int_equal(check(&grant, 1, "ns/shop/sa/db"), REASON_TLS_NOT_GRANTED);
    assert_int_equal(check(&grant, 1, "ns/shop/sa/web/x"), REASON_TLS_NOT_GRANTED);
    assert_int_equal(check(&grant, 1, "node/a1"), REASON_TLS_NOT_GRANTED);
    assert_int_equal(check(&grant, 2, "ns/shop/sa/web"), REASON_TLS_UNKNOWN_CA); /* copied */
    changed.terms = terms_of("a4 1 shop/db");
    assert_int_equal(check(&changed, 1, "ns/shop/sa/db"), REASON_TLS_UNKNOWN_CA);
    changed = invite_grant(&old, key_of(1).public_key);
    assert_int_equal(check(&changed, 1, "ns/shop/sa/web"), REASON_TLS_UNKNOWN_CA);
    changed.key = grant.key;
    assert_int_equal(check(&changed, 1, "ns/shop/sa/web"), REASON_TLS_UNKNOWN_CA);
}

/* Otherwise any node of a group could let a banned one back in. */
static void
a_renewed_grant_signs_no_other_node(void **state)
{
    struct invite invite = invite_of(mesh_key, "agents 9 ai/coder");
    struct grant grant = invite_grant(&invite, key_of(1).public_key);
    struct gs_digest terms = crypto_digest(grant.terms.text);
    struct crypto_node_key ca;

    (void)state;
    crypto_ca_key(mesh_key, &ca);
    grant.kind = GRANT_RENEWED;
    grant_sign(&ca, GRANT_RENEWED, key_of(1).public_key, &terms, grant.signature);
    assert_int_equal(check(&grant, 1, "ns/ai/sa/coder"), REASON_NONE);
    memcpy(invite.seed, key_of(1).seed, sizeof(invite.seed));
    memcpy(invite.signature, grant.signature, sizeof(invite.signature));
    grant = invite_grant(&invite, key_of(2).public_key);
    assert_int_equal(check(&grant, 2, "ns/ai/sa/coder"), REASON_TLS_UNKNOWN_CA);
}

static void
a_limited_node_has_the_same_root(void **state)
{
    struct invite invite = invite_of(mesh_key, "a4 1 ");
    struct grant grant = invite_grant(&invite, key_of(1).public_key);
    struct credentials_ca ca = { .key = invite.share.fingerprint, .share = &invite.share };
    struct credentials *full = full_credentials(mesh_key);
    struct credentials *limited = credentials_derive(
        &(struct credentials_mesh){ key_of(1).seed, "x", "a4", &ca, 1, 0, &grant });

    (void)state;
    assert_true(gs_digest_eq(&full->fingerprints[0], &limited->fingerprints[0]));
    credentials_unref(full);
    credentials_unref(limited);
}

/* A banned full node can sign any certificate with a former key. */
static void
under_a_former_key_the_key_record_decides(void **state)
{
    struct trust_peer p = { TRUST_MESH, .principal = GS_SLICE("spiffe://x/ns/shop/sa/db") };
    struct trust *t = trust_new(1);

    (void)state;
    t->level = t->floor = TRUST_MESH;
    t->credentials[TRUST_MESH] = full_credentials(mesh_key);
    t->items[0] = (struct trust_member){ .level = TRUST_MESH, .listing = TRUST_LISTED };
    assert_true(trust_judge(t, &p, 1) == TRUST_KEEP && trust_is_full(t, &p));
    t->items[0].limited = true;
    t->items[0].terms = terms_of("a4 1 shop/web");
    assert_int_equal(trust_judge(t, &p, 1), TRUST_CLOSE);
    p.principal = GS_SLICE("spiffe://x/ns/shop/sa/web");
    assert_true(trust_judge(t, &p, 1) == TRUST_KEEP && !trust_is_full(t, &p));
    t->items[0].misstated = true;
    assert_int_equal(trust_judge(t, &p, 1), TRUST_CLOSE);
    p = (struct trust_peer){ TRUST_ISSUED, .principal = p.principal };
    t->items[0].principal = trust_principal_hash(p.principal);
    assert_true(trust_is_node(t, &p) && !trust_is_full(t, &p));
    trust_unref(t);
}

/* The member has "a4 2 shop/web,shop/db". Its certificate has other terms, from an invite that has
 * ended, or under a former key. */
static void
a_member_gains_nothing_from_a_closed_invite_or_a_former_key(void **state)
{
    static const struct {
        const char *terms, *id;
        enum trust_verdict verdict;
    } cases[] = {
        { "a4 2 shop/web,shop/db", "spiffe://x/ns/shop/sa/web", TRUST_KEEP },
        { "a4 2 shop/web", "spiffe://x/ns/shop/sa/web", TRUST_KEEP },
        { "a4 2 shop/admin", "spiffe://x/ns/shop/sa/admin", TRUST_CLOSE },
        { "a4@east 2 shop/web", "spiffe://x/ns/shop/sa/web", TRUST_CLOSE },
        { "a4 3 shop/web", "spiffe://x/ns/shop/sa/web", TRUST_CLOSE },
        { "b4 2 shop/web", "spiffe://x/ns/shop/sa/web", TRUST_CLOSE },
    };
    struct trust *t = trust_new(1);
    struct terms held = terms_of(cases[0].terms);

    (void)state;
    t->level = t->floor = TRUST_MESH;
    t->credentials[TRUST_MESH] = full_credentials(mesh_key);
    t->items[0] = (struct trust_member){ .level = TRUST_MESH,
                                         .listing = TRUST_LISTED,
                                         .limited = true,
                                         .terms = held,
                                         .terms_hash = crypto_digest(held.text) };
    *GS_VEC_PUSH(&t->invites) = (struct invite_rule){ .key = { 1 } };
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct grant g = { GRANT_INVITED, .invite_key = { 1 }, .terms = terms_of(cases[i].terms) };
        struct trust_peer p = { TRUST_MESH, .principal = gs_slice_str(cases[i].id),
                                .root = t->credentials[TRUST_MESH]->fingerprints[0],
                                .limited = true, .grant = trust_grant_of(&g) };

        t->invites.items[0].terms = p.grant.terms;
        t->invites.items[0].admits = false;
        assert_int_equal(trust_judge(t, &p, 1), cases[i].verdict);
        t->invites.items[0].admits = true;
        assert_int_equal(trust_judge(t, &p, 1), TRUST_KEEP);
        p.root = (struct gs_digest){ { 0 } };
        assert_int_equal(trust_judge(t, &p, 1), cases[i].verdict);
    }
    trust_unref(t);
}

static void
an_unknown_invite_is_accepted_only_where_it_is_recorded(void **state)
{
    struct grant g = { GRANT_INVITED, .invite_key = { 1 }, .terms = terms_of("a4 1 shop/web") };
    struct trust_peer p = { TRUST_MESH, .limited = true, .grant = trust_grant_of(&g) };
    struct trust *t = trust_new(0);

    (void)state;
    t->credentials[TRUST_MESH] = full_credentials(mesh_key);
    assert_true(trust_refuses_invite(t, &p)); /* under a former key */
    p.root = t->credentials[TRUST_MESH]->fingerprints[0];
    assert_true(!trust_refuses_invite(t, &p) && trust_lacks_invite(t, &p));
    t->invites.is_partial = true;
    assert_true(trust_refuses_invite(t, &p));
    t->invites.is_partial = false;
    t->limited = true;
    assert_true(trust_refuses_invite(t, &p));
    p.grant.key[0] = 0; /* a renewed grant */
    assert_true(!trust_refuses_invite(t, &p) && !trust_lacks_invite(t, &p));
    p.root = (struct gs_digest){ { 0 } }; /* after a rotation, it needs an open invite */
    *GS_VEC_PUSH(&t->invites) = (struct invite_rule){ .key = { 1 }, .terms = p.grant.terms };
    assert_true(trust_refuses_invite(t, &p));
    t->invites.items[0].admits = true;
    assert_false(trust_refuses_invite(t, &p));
    /* At the key service, nobody has checked the CA's signature. */
    p.is_keydist = true;
    t->limited = false;
    assert_int_equal(trust_judge(t, &p, 1), TRUST_CLOSE);
    trust_unref(t);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(terms_have_only_exact_names),
        cmocka_unit_test(a_damaged_invite_is_reported),
        cmocka_unit_test(a_certificate_must_fit_its_grant),
        cmocka_unit_test(a_renewed_grant_signs_no_other_node),
        cmocka_unit_test(a_limited_node_has_the_same_root),
        cmocka_unit_test(under_a_former_key_the_key_record_decides),
        cmocka_unit_test(a_member_gains_nothing_from_a_closed_invite_or_a_former_key),
        cmocka_unit_test(an_unknown_invite_is_accepted_only_where_it_is_recorded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
