/* test_credentials.c - which certificates are SVIDs, and which peers are trusted. */
#include <gossamer/trust.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "tests/unit/certs.h"

#define ID "URI:spiffe://example.org/web"

static const struct cert root = { .key = 1, .issuer = 1 };
static struct gs_why why;

static struct credentials *
parse(const char *chain, uint8_t key_number, const char *bundle)
{
    struct pem key = key_pem(key_number);
    struct credentials_svid s = { gs_slice_str(chain), gs_slice_str(key.text),
                                  gs_slice_str(bundle) };
    struct credentials *c;

    return credentials_parse(&s, 1, "example.org", "a", &c, &why) == GS_E_OK ? c : NULL;
}

static void
each_defect_of_a_leaf_has_its_reason(void **state)
{
    static const struct {
        enum reason reason;
        struct cert leaf;
    } cases[] = {
        { REASON_NONE, { .names = ID } },
        { REASON_NONE, { .names = "DNS:web," ID "/A_b-c.d/...", .extended_usage = "" } },
        { REASON_TLS_UNKNOWN_CA, { .names = ID, .issuer = 3 } },
        { REASON_TLS_URI_COUNT, { .names = NULL } },
        { REASON_TLS_URI_COUNT, { .names = "DNS:spiffe://example.org/web" } },
        { REASON_TLS_URI_COUNT, { .names = ID "," ID } },
        { REASON_TLS_USAGE, { .names = ID, .constraints = "CA:TRUE" } },
        { REASON_TLS_USAGE, { .names = ID, .usage = "" } },
        { REASON_TLS_USAGE, { .names = ID, .usage = "digitalSignature,cRLSign" } },
        { REASON_TLS_USAGE, { .names = ID, .extended_usage = "clientAuth" } },
        { REASON_TLS_USAGE, { .names = ID, .extended_usage = "serverAuth" } },
        { REASON_TLS_NAME, { .names = "URI:spiffe://example.org" } },
        { REASON_TLS_NAME, { .names = "URI:spiffe://Example.org/web" } },
        { REASON_TLS_NAME, { .names = "URI:spiffe://example.org:1/web" } },
        { REASON_TLS_NAME, { .names = "URI:spiffe://example.org@evil.org/web" } },
        { REASON_TLS_NAME, { .names = "URI:https://example.org/web" } },
        { REASON_TLS_NAME, { .names = ID "/" } },
        { REASON_TLS_NAME, { .names = ID "/../admin" } },
        { REASON_TLS_NAME, { .names = ID "%2f" } },
        { REASON_TLS_NAME, { .names = ID ";By=x" } },
        /* spiffe://a/b, a NUL, c */
        { REASON_TLS_NAME, { .names = "DER:3010860e7370696666653a2f2f612f620063" } },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct cert leaf = cases[i].leaf;
        struct credentials *c;

        leaf.key = 2;
        leaf.issuer = leaf.issuer ? leaf.issuer : root.key;
        c = parse(cert_pem(&leaf).text, 2, cert_pem(&root).text);
        if (strcmp(c ? reason_info(REASON_NONE)->text : why.text,
                   reason_info(cases[i].reason)->text) != 0)
            fail_msg("case %zu: %s", i, c ? "accepted" : why.text);
        credentials_unref(c);
    }
}

static void
files_must_match_each_other(void **state)
{
    struct pem leaf = cert_pem(&(struct cert){ .key = 2, .issuer = 3, .names = ID }),
               bundle = cert_pem(&root);
    struct pem middle = cert_pem(&(struct cert){ .key = 3,
                                                 .issuer = 1,
                                                 .constraints = "CA:TRUE",
                                                 .usage = "keyCertSign",
                                                 .not_after_ms = 5000 });
    char chain[4096], torn[4096];
    struct credentials_info info;
    struct credentials *c;

    (void)state;
    (void)snprintf(chain, sizeof(chain), "%s%s\n", leaf.text, middle.text);
    (void)snprintf(torn, sizeof(torn), "%s%.100s", bundle.text, bundle.text);
    assert_null(parse(leaf.text, 2, bundle.text));
    assert_null(parse(chain, 3, bundle.text));
    assert_string_equal(why.text, "the key does not belong to the certificate");
    assert_null(parse(chain, 2, torn));
    assert_null(parse("", 2, bundle.text));
    c = parse(chain, 2, bundle.text);
    assert_true(credentials_leaf(c, 0, &info));
    assert_int_equal(info.not_after_ms, 5000);
    credentials_unref(c);
    c = parse(chain, 2,
              cert_pem(&(struct cert){ .key = 1, .issuer = 1, .not_after_ms = 3000 }).text);
    assert_true(credentials_leaf(c, 0, &info));
    assert_int_equal(info.not_after_ms, 3000);
    credentials_unref(c);
}

static void
two_roots_may_have_the_same_name(void **state)
{
    struct pem leaf = cert_pem(&(struct cert){ .key = 2, .issuer = 101, .names = ID });
    struct credentials *c;
    char both[4096];

    (void)state;
    assert_null(parse(leaf.text, 2, cert_pem(&root).text));
    (void)snprintf(both, sizeof(both), "%s%s", cert_pem(&root).text,
                   cert_pem(&(struct cert){ .key = 101, .issuer = 101 }).text);
    c = parse(leaf.text, 2, both);
    assert_non_null(c);
    credentials_unref(c);
}

static void
a_service_without_an_svid_acts_as_the_node(void **state)
{
    struct pem web =
        cert_pem(&(struct cert){ .key = 2, .issuer = 1, .names = "URI:spiffe://x/ns/ai/sa/web" });
    struct pem host =
        cert_pem(&(struct cert){ .key = 2, .issuer = 1, .names = "URI:spiffe://x/host" });
    struct pem key = key_pem(2), bundle = cert_pem(&root);
    struct credentials_svid svids[2] = { { gs_slice_str(web.text), gs_slice_str(key.text),
                                           gs_slice_str(bundle.text) } };
    char id[SPIFFE_ID_MAX + 1];
    struct credentials *c;

    (void)state;
    svids[1] = svids[0];
    svids[1].chain = gs_slice_str(host.text);
    assert_int_equal(credentials_parse(svids, 2, "x.evil", "a", &c, &why), GS_E_INVALID);
    assert_int_equal(credentials_parse(svids, 2, NULL, "a", &c, &why), GS_E_OK);
    assert_string_equal(credentials_principal(c, "ai/web", id), "spiffe://x/ns/ai/sa/web");
    assert_string_equal(credentials_principal(c, "ai/db", id), "spiffe://x/host");
    assert_string_equal(credentials_principal(c, NULL, id), "spiffe://x/host");
    credentials_unref(c);
}

static void
a_former_root_counts_only_for_listed_members_after_a_ban(void **state)
{
    static const struct credentials_ca cas[] = { { .seed = { 1 } }, { .seed = { 2 } } };
    static const struct {
        bool revoking;
        size_t root; /* 2: forgotten */
        enum trust_listing listing;
        enum trust_verdict verdict;
    } cases[] = {
        { false, 0, TRUST_UNLISTED, TRUST_KEEP },  { false, 1, TRUST_UNLISTED, TRUST_KEEP },
        { false, 2, TRUST_UNLISTED, TRUST_CLOSE }, { false, 2, TRUST_LISTED, TRUST_KEEP },
        { true, 0, TRUST_UNLISTED, TRUST_KEEP },   { true, 1, TRUST_UNLISTED, TRUST_CLOSE },
        { true, 1, TRUST_LISTED, TRUST_KEEP },     { false, 0, TRUST_BANNED, TRUST_CLOSE },
    };
    struct trust *t = trust_new(1);

    (void)state;
    t->level = t->floor = TRUST_MESH;
    t->credentials[TRUST_MESH] =
        credentials_derive(&(struct credentials_mesh){ cas[0].seed, "x", "a", cas, 2, 1 });
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct trust_peer p = { .level = TRUST_MESH };
        struct credentials_info info;

        if (credentials_root(t->credentials[TRUST_MESH], cases[i].root, &info))
            p.root = info.fingerprint;
        t->revoking = cases[i].revoking;
        t->items[0].listing = cases[i].listing;
        assert_int_equal(trust_judge(t, &p, 1), cases[i].verdict);
        p.is_keydist = true;
        assert_int_equal(trust_judge(t, &p, 1) == TRUST_KEEP, cases[i].listing == TRUST_LISTED);
    }
    trust_unref(t);
}

static void
an_issued_connection_ends_with_its_root_or_an_hour_after_expiry(void **state)
{
    struct trust_peer p = { .level = TRUST_ISSUED,
                            .principal = GS_SLICE("spiffe://x/a"),
                            .not_after_ms = 1000 };
    struct trust *t = trust_new(1);
    struct credentials_info info;

    (void)state;
    t->level = t->floor = TRUST_ISSUED;
    t->credentials[TRUST_ISSUED] =
        parse(cert_pem(&(struct cert){ .key = 2, .issuer = 1, .names = ID }).text, 2,
              cert_pem(&root).text);
    assert_int_equal(trust_judge(t, &p, 1), TRUST_DRAIN);
    assert_true(credentials_root(t->credentials[TRUST_ISSUED], 0, &info));
    p.root = info.fingerprint;
    assert_int_equal(trust_judge(t, &p, 3601000), TRUST_KEEP);
    assert_int_equal(trust_judge(t, &p, 3601001), TRUST_DRAIN);
    assert_false(trust_is_node(t, &p));
    t->items[0].principal = trust_principal_hash(p.principal);
    assert_false(trust_is_node(t, &p)); /* a full node must prove its key */
    t->items[0].limited = true;
    assert_true(trust_is_node(t, &p));
    trust_unref(t);
}

/* The only member has TLS. The node has moved up at 1 s. */
static void
plaintext_ends_soon_after_tls_is_turned_on(void **state)
{
    struct trust_peer p = { .address = { .family = 4, .ip = { 10, 0, 0, 1 } } }, stranger = p;
    struct trust *t = trust_new(1);

    (void)state;
    t->level = TRUST_MESH;
    t->items[0] = (struct trust_member){ .inbound = p.address, .level = TRUST_MESH, .live = true };
    memset(&t->items[0].id, 1, sizeof(t->items[0].id));
    stranger.address.ip[3] = 2;
    assert_int_equal(trust_judge(t, &p, 1000), TRUST_DRAIN);
    t->raise = (struct trust_raise){ TRUST_PLAINTEXT, 1000 };
    assert_int_equal(trust_judge(t, &stranger, 1000), TRUST_DRAIN);
    assert_int_equal(trust_judge(t, &p, 2999), TRUST_KEEP);
    assert_int_equal(trust_judge(t, &p, 3000), TRUST_DRAIN);
    t->floor = TRUST_MESH;
    assert_int_equal(trust_judge(t, &p, 1000), TRUST_CLOSE);
    t->floor_wall_ms = 1000;
    assert_int_equal(trust_judge(t, &p, 30999), TRUST_DRAIN);
    assert_int_equal(trust_judge(t, &p, 31000), TRUST_CLOSE);
    t->items[0].listing = TRUST_BANNED;
    assert_int_equal(trust_judge(t, &p, 1000), TRUST_CLOSE);
    trust_unref(t);
}

static struct credentials *
issue(const char *names, uint64_t not_after_ms)
{
    struct cert leaf = { 2, 1, names, .not_after_ms = not_after_ms };

    return parse(cert_pem(&leaf).text, 2, cert_pem(&root).text);
}

static void
a_pod_without_an_svid_gets_no_other(void **state)
{
    static const char web[] = "URI:spiffe://example.org/ns/a/sa/web";
    struct credentials *node = issue("URI:spiffe://example.org/ns/system/sa/mesh", 0);
    struct credentials *pods[] = { issue(web, 2000), issue(web, 9000), issue(web, 5000) };
    struct credentials *c = credentials_for_pods(node, (const void *)pods, GS_COUNT(pods));
    struct credentials_info info;

    (void)state;
    credentials_unref(node);
    for (size_t i = 0; i < GS_COUNT(pods); i++)
        credentials_unref(pods[i]);
    assert_string_equal(credentials_principal(c, "a/web", info.name), web + strlen("URI:"));
    assert_string_equal(credentials_principal(c, "a/other", info.name), "");
    assert_string_equal(credentials_principal(c, NULL, info.name),
                        "spiffe://example.org/ns/system/sa/mesh");
    assert_true(credentials_leaf(c, 1, &info) && info.not_after_ms == 9000);
    assert_false(credentials_leaf(c, 2, &info));
    credentials_unref(c);
}

static void
a_proven_id_makes_a_node_unless_it_is_banned(void **state)
{
    struct trust_peer p = { TRUST_ISSUED, .principal = GS_SLICE("spiffe://example.org/web") };
    struct trust *t = trust_new(1);

    (void)state;
    t->items[0] = (struct trust_member){ { { 1 } }, .listing = TRUST_LISTED };
    assert_false(trust_is_node(t, &p));
    p.node.bytes[0] = 2;
    assert_false(trust_is_node(t, &p));
    p.node.bytes[0] = 1;
    assert_true(trust_is_node(t, &p));
    t->items[0].listing = TRUST_BANNED;
    assert_false(trust_is_node(t, &p));
    trust_unref(t);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_defect_of_a_leaf_has_its_reason),
        cmocka_unit_test(files_must_match_each_other),
        cmocka_unit_test(two_roots_may_have_the_same_name),
        cmocka_unit_test(a_service_without_an_svid_acts_as_the_node),
        cmocka_unit_test(a_pod_without_an_svid_gets_no_other),
        cmocka_unit_test(a_proven_id_makes_a_node_unless_it_is_banned),
        cmocka_unit_test(a_former_root_counts_only_for_listed_members_after_a_ban),
        cmocka_unit_test(an_issued_connection_ends_with_its_root_or_an_hour_after_expiry),
        cmocka_unit_test(plaintext_ends_soon_after_tls_is_turned_on),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
