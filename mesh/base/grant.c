/* grant.c - reads, writes and checks what a node may do in the mesh. "Terms" name a limited node
 * and the services that it may run. A "grant" is the signature of the mesh's CA that ties terms to
 * a key. An "invite" is the secret line of text that a limited node gets instead of the mesh key.
 * grant.h shows who signs what. Start reading at grant_verify(). */
#include <gossamer/grant.h>

#include <stddef.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/base64.h>
#include <gossamer/base/cursor.h>
#include <gossamer/base/label.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/site.h>

#define GRANT_LABEL "gossamer grant 1"
#define NODE_LABEL "gossamer invited node 1"
#define FIXED_BYTES offsetof(struct invite, terms)
#define CHECKSUM_BYTES 4
#define ENCODED_MAX (FIXED_BYTES + INVITE_BYTES_MAX + CHECKSUM_BYTES)

_Static_assert(sizeof(struct key_share) == 160, "a share has no padding");
_Static_assert(_Alignof(struct invite_rule) == 1, "rules are compared as bytes");

/* ---- terms ---- */

static gs_err
check_services(struct gs_slice rest, struct gs_why *why)
{
    struct gs_slice one;

    for (size_t count = 1; gs_slice_cut(&rest, ',', &one); count++) {
        struct gs_slice name = one, ns;

        if (!gs_slice_cut(&name, '/', &ns) || !name_is_label(ns) || !name_is_subdomain(name))
            return gs_refuse(why, GS_E_INVALID,
                             "\"%.*s\" is not the exact name of a service, such as shop/web",
                             GS_SLICE_FMT(one));
        if (count > INVITE_SERVICES_MAX)
            return gs_refuse(why, GS_E_INVALID, "an invite can name at most %d services",
                             INVITE_SERVICES_MAX);
    }
    return GS_E_OK;
}

gs_err
terms_read(struct gs_slice text, struct terms *out, struct gs_why *why)
{
    struct terms t = { .services = text, .text = text };
    struct gs_slice number = GS_SLICE_NONE;
    uint64_t nodes = 0;
    bool has_number;

    if (text.len > INVITE_BYTES_MAX)
        return gs_refuse(why, GS_E_INVALID, "the names in an invite can take at most %d bytes",
                         INVITE_BYTES_MAX);
    if (!gs_slice_cut(&t.services, ' ', &t.site) || !gs_slice_cut(&t.site, '@', &t.name) ||
        !name_is_label(t.name) || t.name.len > TERMS_NAME_MAX)
        return gs_refuse(why, GS_E_INVALID,
                         "the name of an invite has up to %d lower-case letters, digits and dashes",
                         TERMS_NAME_MAX);
    if (t.site.ptr && !site_name_is_valid(t.site))
        return gs_refuse(why, GS_E_INVALID,
                         "the name of a site has up to %d lower-case letters, digits and dashes",
                         SITE_NAME_MAX);
    has_number = gs_slice_cut(&t.services, ' ', &number) && t.services.ptr &&
                 gs_slice_to_u64(number, &nodes);
    if (!has_number || nodes == 0 || nodes > INVITE_NODES_MAX)
        return gs_refuse(why, GS_E_INVALID, "an invite is for 1 to %d nodes", INVITE_NODES_MAX);
    if (t.services.len > 0 && check_services(t.services, why) != GS_E_OK)
        return GS_E_INVALID;
    t.nodes = (uint32_t)nodes;
    *out = t;
    return GS_E_OK;
}

struct terms
terms_moved(const struct terms *t, const char *text)
{
    if (!terms_are_limited(t))
        return *t;
    return (struct terms){ t->nodes, gs_slice(text, t->name.len),
                           gs_slice(text + t->text.len - t->services.len, t->services.len),
                           gs_slice(text, t->text.len),
                           gs_slice(text + t->name.len + 1, t->site.len) };
}

size_t
terms_record_bytes(const struct terms *t)
{
    size_t part = terms_are_limited(t) ? INVITE_RECORD_BYTES / t->nodes : OWNER_BYTES_MAX;

    if (part < LIMITED_RECORD_BYTES_MIN)
        return LIMITED_RECORD_BYTES_MIN;
    return part < OWNER_BYTES_MAX ? part : OWNER_BYTES_MAX;
}

bool
terms_list(const struct terms *t, struct gs_slice ns, struct gs_slice name)
{
    struct gs_slice rest = t->services, one, part;

    while (t->services.len > 0 && gs_slice_cut(&rest, ',', &one)) {
        if (gs_slice_cut(&one, '/', &part) && gs_slice_eq(part, ns) && gs_slice_eq(one, name))
            return true;
    }
    return false;
}

bool
terms_list_namespace(const struct terms *t, struct gs_slice ns)
{
    struct gs_slice rest = t->services, one;

    while (gs_slice_cut(&rest, ',', &one)) {
        if (gs_slice_eq(gs_slice_before(one, '/'), ns))
            return true;
    }
    return false;
}

bool
terms_allow_record(const struct terms *t, struct gs_slice key)
{
    struct gs_slice name = key, ns;

    if (gs_slice_cut(&name, '/', &ns) && name.ptr)
        return terms_list(t, ns, name);
    return gs_slice_eq(key, GS_SLICE("node")) || gs_slice_eq(key, GS_SLICE("evidence")) ||
           gs_slice_eq(key, GS_SLICE("usage"));
}

const char *
terms_node_name(const struct terms *t, const struct gs_id *node, char out[TERMS_NODE_TEXT])
{
    (void)snprintf(out, TERMS_NODE_TEXT, t->nodes > 1 ? "%.*s-%.8s" : "%.*s", GS_SLICE_FMT(t->name),
                   GS_ID_TEXT_OF(node));
    return out;
}

bool
terms_allow_principal(const struct terms *t, const struct gs_id *node, struct gs_slice id)
{
    /* The pieces of the SPIFFE ID between its slashes: "spiffe:", "", the domain, and then the
     * segments of the path. */
    struct gs_slice part[8];
    char name[TERMS_NODE_TEXT];
    size_t count = 0;

    while (count < GS_COUNT(part) && gs_slice_cut(&id, '/', &part[count]))
        count++;
    if (count == 5 && terms_are_limited(t))
        return gs_slice_eq(part[3], GS_SLICE("node")) &&
               gs_slice_eq(part[4], gs_slice_str(terms_node_name(t, node, name)));
    return count == 7 && gs_slice_eq(part[3], GS_SLICE("ns")) &&
           gs_slice_eq(part[5], GS_SLICE("sa")) && terms_list(t, part[4], part[6]);
}

bool
terms_allow_caller(const struct terms *t, const struct gs_id *node, struct gs_slice caller)
{
    char name[TERMS_NODE_TEXT];
    struct gs_slice ns;

    if (!terms_are_limited(t) || !gs_slice_cut(&caller, '/', &ns) || !caller.ptr)
        return false;
    return terms_list(t, ns, caller) ||
           (gs_slice_eq(ns, GS_SLICE("node")) &&
            gs_slice_eq(caller, gs_slice_str(terms_node_name(t, node, name))));
}

/* ---- grants ---- */

struct statement { /* the bytes that the CA signs to issue a grant */
    char label[sizeof(GRANT_LABEL)];
    uint8_t kind, subject[CRYPTO_PUBLIC_BYTES];
    struct gs_digest terms;
};

struct invited_node { /* the bytes that an invite's key signs to admit one node */
    char label[sizeof(NODE_LABEL)];
    uint8_t node[CRYPTO_PUBLIC_BYTES];
};

_Static_assert(_Alignof(struct statement) == 1, "a statement has no padding");

static struct statement
statement_of(enum grant_kind kind, const uint8_t *subject, const struct gs_digest *terms)
{
    struct statement s = { GRANT_LABEL, (uint8_t)kind, .terms = *terms };

    memcpy(s.subject, subject, sizeof(s.subject));
    return s;
}

static struct invited_node
invited_node_of(const uint8_t *node)
{
    struct invited_node s = { NODE_LABEL };

    memcpy(s.node, node, sizeof(s.node));
    return s;
}

void
grant_sign(const struct crypto_node_key *ca, enum grant_kind kind,
           const uint8_t subject[CRYPTO_PUBLIC_BYTES], const struct gs_digest *terms,
           uint8_t out[CRYPTO_SIGNATURE_BYTES])
{
    struct statement s = statement_of(kind, subject, terms);

    crypto_sign(ca, gs_slice(&s, sizeof(s)), out);
}

bool
grant_verify(const struct grant *g, const uint8_t ca[CRYPTO_PUBLIC_BYTES],
             const uint8_t node[CRYPTO_PUBLIC_BYTES])
{
    bool invited = g->kind == GRANT_INVITED;
    struct gs_digest terms = crypto_digest(g->terms.text);
    struct statement s = statement_of(g->kind, invited ? g->invite_key : node, &terms);

    return crypto_verify(ca, gs_slice(&s, sizeof(s)), g->signature) &&
           (!invited || grant_verify_node(g, node));
}

bool
grant_verify_node(const struct grant *g, const uint8_t node[CRYPTO_PUBLIC_BYTES])
{
    struct invited_node n = invited_node_of(node);

    return g->kind == GRANT_INVITED &&
           crypto_verify(g->invite_key, gs_slice(&n, sizeof(n)), g->invite_signature);
}

void
grant_write(const struct grant *g, struct gs_buf *out)
{
    cursor_put_be(out, g->kind, 1);
    cursor_put_be(out, g->key, 4);
    gs_buf_put(out, g->signature, sizeof(g->signature));
    if (g->kind == GRANT_INVITED) {
        gs_buf_put(out, g->invite_key, sizeof(g->invite_key));
        gs_buf_put(out, g->invite_signature, sizeof(g->invite_signature));
    }
    gs_buf_put_slice(out, g->terms.text);
}

bool
grant_read(struct gs_slice bytes, struct grant *out)
{
    struct cursor c = { bytes };
    struct grant g = { (enum grant_kind)cursor_be(&c, 1) };

    g.key = (uint32_t)cursor_be(&c, 4);
    cursor_copy(&c, g.signature, sizeof(g.signature));
    if (g.kind == GRANT_INVITED) {
        cursor_copy(&c, g.invite_key, sizeof(g.invite_key));
        cursor_copy(&c, g.invite_signature, sizeof(g.invite_signature));
    }
    if (c.failed || g.kind < GRANT_FULL || g.kind > GRANT_RENEWED ||
        (g.kind == GRANT_FULL ? c.rest.len > 0 : terms_read(c.rest, &g.terms, NULL) != GS_E_OK))
        return false;
    *out = g;
    return true;
}

/* ---- rules ---- */

void
invite_rules_copy(struct invite_rules *to, const struct invite_rules *from)
{
    gs_free(to->items);
    *to = (struct invite_rules){ .is_partial = from->is_partial, .newest_key = from->newest_key };
    for (size_t i = 0; i < from->count; i++)
        *GS_VEC_PUSH(to) = from->items[i];
}

static const struct invite_rule *
find_rule(const struct invite_rules *r, const uint8_t *key, const struct gs_id *node)
{
    struct invite_rule wanted = { .node = *node };
    size_t len = offsetof(struct invite_rule, terms), at;

    memcpy(wanted.key, key, sizeof(wanted.key));
    at = GS_VEC_LOWER_BOUND(r, rule, memcmp(rule, &wanted, len) < 0);
    return at < r->count && memcmp(&r->items[at], &wanted, len) == 0 ? &r->items[at] : NULL;
}

static bool
has_rule_for(const struct invite_rules *r, const struct gs_id *node, const struct gs_digest *terms)
{
    for (const struct invite_rule *p = r->items; p && p < r->items + r->count; p++) {
        if (p->admits && gs_digest_eq(&p->terms, terms) &&
            (gs_id_eq(&p->node, node) || gs_id_eq(&p->node, &(struct gs_id){ { 0 } })))
            return true;
    }
    return false;
}

/* The key service has judged the node before it renewed its grant, which holds until the next
 * rotation. After that, the grant needs an invite with the same terms that admits the node. */
enum invite_verdict
invite_rules_judge(const struct invite_rules *r, const struct gs_id *node,
                   const uint8_t key[CRYPTO_PUBLIC_BYTES], const struct gs_digest *terms,
                   const struct gs_digest *held, bool is_newest)
{
    static const uint8_t renewed[CRYPTO_PUBLIC_BYTES];
    const struct invite_rule *rule =
        find_rule(r, key, node) ?: find_rule(r, key, &(struct gs_id){ { 0 } });

    if (held && gs_digest_eq(held, terms))
        return INVITE_ADMITS;
    if (memcmp(key, renewed, sizeof(renewed)) == 0)
        return is_newest || has_rule_for(r, node, terms) ? INVITE_ADMITS : INVITE_STALE;
    if (!rule && !is_newest)
        return INVITE_STALE;
    if (!rule)
        return r->is_partial ? INVITE_WAITS : INVITE_UNKNOWN;
    return rule->admits && gs_digest_eq(&rule->terms, terms) ? INVITE_ADMITS : INVITE_REFUSES;
}

struct invite_ban *
invite_bans_find(const struct invite_bans *bans, uint64_t key)
{
    size_t at = GS_VEC_LOWER_BOUND(bans, ban, ban->key < key);

    return at < bans->count && bans->items[at].key == key ? &bans->items[at] : NULL;
}

/* ---- invites ---- */

static struct crypto_node_key
key_of(const struct invite *i)
{
    struct crypto_node_key key;

    GS_ASSERT(i);
    memcpy(key.seed, i->seed, sizeof(key.seed));
    crypto_node_key_derive(&key);
    return key;
}

void
invite_make(const struct key_share *share, const struct crypto_node_key *ca, const struct terms *t,
            struct invite *out)
{
    struct gs_digest terms = crypto_digest(t->text);
    struct crypto_node_key key;

    GS_ASSERT(t->text.len <= INVITE_BYTES_MAX);
    *out = (struct invite){ *share };
    gs_random_bytes(out->seed, sizeof(out->seed));
    memcpy(out->terms, t->text.ptr, t->text.len);
    key = key_of(out);
    grant_sign(ca, GRANT_INVITED, key.public_key, &terms, out->signature);
    explicit_bzero(&key, sizeof(key));
}

void
invite_write(const struct invite *i, struct gs_buf *out)
{
    size_t len = FIXED_BYTES + strlen(i->terms);
    struct gs_digest checksum = crypto_digest(gs_slice(i, len));
    char bytes[ENCODED_MAX], text[BASE64_TEXT(ENCODED_MAX)];

    memcpy(bytes, i, len);
    memcpy(bytes + len, checksum.bytes, CHECKSUM_BYTES);
    gs_buf_put_slice(out, GS_SLICE(INVITE_PREFIX));
    gs_buf_put_slice(out, base64_encode(gs_slice(bytes, len + CHECKSUM_BYTES), BASE64_URL, text));
    gs_buf_put_str(out, "\n");
    explicit_bzero(bytes, sizeof(bytes));
    explicit_bzero(text, sizeof(text));
}

bool
invite_read(struct gs_slice line, struct invite *out)
{
    char bytes[ENCODED_MAX];
    struct gs_digest checksum;
    struct terms t;
    ptrdiff_t len;
    bool valid;

    if (!gs_slice_starts(line, GS_SLICE(INVITE_PREFIX)))
        return false;
    line = gs_slice_from(line, strlen(INVITE_PREFIX));
    len = base64_decode(line, BASE64_URL, NULL) - CHECKSUM_BYTES;
    if (len < (ptrdiff_t)FIXED_BYTES || len > (ptrdiff_t)(ENCODED_MAX - CHECKSUM_BYTES))
        return false;
    (void)base64_decode(line, BASE64_URL, bytes);
    checksum = crypto_digest(gs_slice(bytes, (size_t)len));
    valid =
        memcmp(checksum.bytes, bytes + len, CHECKSUM_BYTES) == 0 &&
        terms_read(gs_slice(bytes + FIXED_BYTES, (size_t)len - FIXED_BYTES), &t, NULL) == GS_E_OK;
    if (valid) {
        memset(out, 0, sizeof(*out));
        memcpy(out, bytes, (size_t)len);
    }
    explicit_bzero(bytes, sizeof(bytes));
    return valid;
}

struct terms
invite_terms(const struct invite *i)
{
    struct terms t;

    GS_ASSERT(terms_read(gs_slice_str(i->terms), &t, NULL) == GS_E_OK);
    return t;
}

struct grant
invite_grant(const struct invite *i, const uint8_t node[CRYPTO_PUBLIC_BYTES])
{
    struct grant g = { GRANT_INVITED, (uint32_t)gs_get_be(i->share.fingerprint.bytes, 4),
                       .terms = invite_terms(i) };
    struct crypto_node_key key = key_of(i);
    struct invited_node n = invited_node_of(node);

    memcpy(g.signature, i->signature, sizeof(g.signature));
    memcpy(g.invite_key, key.public_key, sizeof(g.invite_key));
    crypto_sign(&key, gs_slice(&n, sizeof(n)), g.invite_signature);
    explicit_bzero(&key, sizeof(key));
    return g;
}
