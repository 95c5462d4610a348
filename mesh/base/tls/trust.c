/* trust.c - decides whether a connection with another node may start or go on. A peer connects at
 * one of three trust levels: in plaintext, with a certificate from the mesh key, or with one from
 * an outside issuer. This file compares what the peer has proven with the members, bans and invites
 * in struct trust. Start reading at trust_judge(). */
#include <gossamer/trust.h>

#include <endian.h>
#include <stdatomic.h>
#include <stdio.h>

#include <openssl/evp.h>

#include "mesh/base/tls/parts.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>

/* A connection may stay open for this long after the peer's certificate has expired, so that an
 * outage of the issuer fails no request. */
#define EXPIRED_GRACE_MS (3600 * 1000)
/* After this node has raised its trust level, members may connect at the former level for this
 * long, because they have to learn of the change. */
#define RAISE_GRACE_MS 2000
/* When every node has raised its trust level, the lowest level that we accept rises too.
 * Connections below that level then get this long to finish their requests. */
#define FLOOR_GRACE_MS 30000

struct trust *
trust_new(size_t members)
{
    struct trust *t = gs_zalloc(sizeof(*t) + members * sizeof(t->items[0]));

    t->refs = 1;
    t->count = members;
    gs_buf_init_secret(&t->bundle, KEY_BUNDLE_MAX);
    gs_buf_init_secret(&t->limited_bundle, KEY_BUNDLE_MAX);
    gs_buf_init(&t->appendix, KEY_BUNDLE_MAX);
    gs_arena_init(&t->terms, NULL, 0, 4096);
    return t;
}

struct trust *
trust_ref(struct trust *t)
{
    if (t)
        atomic_fetch_add(&t->refs, 1);
    return t;
}

void
trust_unref(struct trust *t)
{
    if (!t || atomic_fetch_sub(&t->refs, 1) > 1)
        return;
    for (size_t i = 0; i < TRUST_LEVELS; i++)
        credentials_unref(t->credentials[i]);
    credentials_unref(t->keydist_credentials);
    gs_buf_wipe(&t->bundle);
    gs_buf_wipe(&t->limited_bundle);
    gs_buf_fini(&t->appendix);
    gs_free(t->invites.items);
    gs_arena_fini(&t->terms);
    explicit_bzero(&t->ca, sizeof(t->ca));
    gs_free(t);
}

uint64_t
trust_principal_hash(struct gs_slice spiffe_id)
{
    unsigned char hash[EVP_MAX_MD_SIZE];
    uint64_t first;

    GS_ASSERT(EVP_Digest(spiffe_id.ptr, spiffe_id.len, hash, NULL, EVP_sha256(), NULL));
    memcpy(&first, hash, sizeof(first));
    return be64toh(first);
}

const struct trust_member *
trust_find(const struct trust *t, const struct gs_id *node)
{
    size_t at = GS_VEC_LOWER_BOUND(t, m, memcmp(&m->id, node, sizeof(*node)) < 0);

    return at < t->count && gs_id_eq(&t->items[at].id, node) ? &t->items[at] : NULL;
}

enum trust_level
trust_level_to(const struct trust *t, const struct gs_id *node)
{
    const struct trust_member *m = trust_find(t, node);

    if (!m || m->listing == TRUST_BANNED || m->level > t->level || t->floor > t->level)
        return t->level;
    return m->level > t->floor ? m->level : t->floor;
}

/* Compares two addresses without their ports. All loopback addresses count as one host, because
 * connections between them always come from 127.0.0.1. */
static bool
is_same_host(struct gs_addr a, const struct gs_addr *b)
{
    a.port = b->port;
    return a.family != 0 &&
           (gs_addr_eq(&a, b) || (gs_addr_is_loopback(&a) && gs_addr_is_loopback(b)));
}

static bool
is_live_at(const struct trust_member *m, const struct gs_addr *a)
{
    return m->live && (is_same_host(m->inbound, a) || is_same_host(m->gossip, a));
}

bool
trust_has_address(const struct trust *t, const struct gs_addr *a, enum trust_level at_most)
{
    return GS_ANY(i, t->count, t->items[i].level <= at_most && is_live_at(&t->items[i], a));
}

bool
trust_has_full_address(const struct trust *t, const struct gs_addr *a)
{
    return GS_ANY(i, t->count, !t->items[i].limited && is_live_at(&t->items[i], a));
}

const struct trust_member *
trust_member_of(const struct trust *t, const struct trust_peer *p)
{
    const struct trust_member *found = NULL;
    uint64_t principal;

    if (p->level != TRUST_ISSUED)
        return p->level == TRUST_MESH ? trust_find(t, &p->node) : NULL;
    /* If p->node is set, the peer has proven that node id (see node_proof.c), so we look it up by
     * id. */
    if (!gs_id_eq(&p->node, &(struct gs_id){ { 0 } })) {
        found = trust_find(t, &p->node);
        return found && found->listing != TRUST_BANNED ? found : NULL;
    }
    principal = trust_principal_hash(p->principal);
    GS_VEC_EACH(const struct trust_member, m, t) {
        if (m->principal == principal && m->listing != TRUST_BANNED && m->limited)
            found = m;
    }
    return found;
}

static bool
is_far(const struct trust *t, const struct site_place *place)
{
    return place->site[0] && site_is_far(&t->place, place);
}

/* A plaintext peer proves no id. It is far if all live members with its address are. */
static bool
is_far_address(const struct trust *t, const struct gs_addr *a)
{
    bool found = false;

    for (size_t i = 0; i < t->count; i++) {
        if (!is_live_at(&t->items[i], a))
            continue;
        if (!is_far(t, &t->items[i].place))
            return false;
        found = true;
    }
    return found;
}

static bool
has_far_member(const struct trust *t)
{
    return GS_ANY(i, t->count, is_far(t, &t->items[i].place));
}

bool
trust_is_far(const struct trust *t, const struct trust_peer *p)
{
    const struct trust_member *m = trust_find(t, &p->node);

    if (p->limited)
        return is_far(t, &p->grant.place);
    if (p->level == TRUST_PLAINTEXT)
        return is_far_address(t, &p->address);
    if (m && m->place.site[0])
        return is_far(t, &m->place);
    /* An issued certificate names no site, and the applications of all sites can get one. */
    return p->level == TRUST_ISSUED && has_far_member(t);
}

bool
trust_is_node(const struct trust *t, const struct trust_peer *p)
{
    return p->level != TRUST_ISSUED || trust_member_of(t, p);
}

static bool
has_newest_root(const struct trust *t, const struct trust_peer *p)
{
    return t->credentials[TRUST_MESH] &&
           credentials_find_root(t->credentials[TRUST_MESH], &p->root) == 0;
}

/* Returns true if the peer is a limited member whose certificate is not from the newest mesh key.
 * We do not trust such a certificate, because a banned full node still has the former keys, and can
 * sign anything with their CAs. Instead, the peer may do only what its terms allow according to the
 * key record, the signed record of the last key rotation. */
static bool
is_bound_by_record(const struct trust *t, const struct trust_peer *p, const struct trust_member *m)
{
    return m && m->limited && !has_newest_root(t, p);
}

bool
trust_is_full(const struct trust *t, const struct trust_peer *p)
{
    const struct trust_member *m = trust_member_of(t, p);

    if (p->level == TRUST_ISSUED)
        return m && !m->limited && m->listing == TRUST_LISTED;
    return !p->limited && !is_bound_by_record(t, p, m);
}

struct gs_slice
trust_account_principal(const struct trust *t, const struct trust_peer *p, struct gs_slice account,
                        char out[SPIFFE_ID_MAX + 1])
{
    if (p->level != TRUST_MESH || !trust_is_full(t, p))
        return GS_SLICE_NONE;
    return svid_id_of_account(p->principal, account, out);
}

/* ---- invites ---- */

struct trust_grant
trust_grant_of(const struct grant *g)
{
    struct trust_grant out = { .nodes = g->terms.nodes,
                               .terms = crypto_digest(g->terms.text),
                               .place = site_place_of(g->terms.site, 0) };

    (void)snprintf(out.name, sizeof(out.name), "%.*s", GS_SLICE_FMT(g->terms.name));
    memcpy(out.key, g->invite_key, sizeof(out.key));
    return out;
}

uint64_t
trust_member_share(const struct trust_member *m)
{
    if (!m || !m->limited)
        return 0;
    return terms_are_limited(&m->terms) ? terms_share(&m->terms)
                                        : gs_hash(&m->terms_hash, sizeof(m->terms_hash), 0) | 1;
}

/* Some tables are shared by all peers, and a limited peer may fill only a part of them, its share.
 * Returns the id under which this peer's entries are counted, or 0 if the peer is not limited.
 *
 * A peer that has proven only a SPIFFE ID could be any of the members that announce that ID. Its
 * entries are therefore counted under the SPIFFE ID, so that it cannot use up the share of one of
 * those members. */
uint64_t
trust_peer_share(const struct trust *t, const struct trust_peer *p)
{
    const struct trust_member *m;

    if (p->limited)
        return terms_share(&(struct terms){ p->grant.nodes, gs_slice_str(p->grant.name) });
    if (p->is_keydist)
        return trust_member_share(trust_find(t, &p->node));
    if (trust_is_full(t, p) || !(m = trust_member_of(t, p)))
        return 0;
    return gs_id_eq(&m->id, &p->node) ? trust_member_share(m) : m->principal | 1;
}

/* An invite admits a certain number of nodes, and each of them takes one place. A member that is
 * dead or has left no longer has its place, because trust_free_places() counts that place as
 * free. */
bool
trust_has_place(const struct trust *t, const struct gs_id *node, const struct trust_grant *g)
{
    const struct trust_member *m = trust_find(t, node);

    if (!m || !m->limited || !m->live)
        return false;
    return (gs_slice_eq(m->terms.name, gs_slice_str(g->name)) && m->terms.nodes <= g->nodes) ||
           gs_digest_eq(&m->terms_hash, &g->terms);
}

/* Several invites can have the same name, for example after a group was enlarged from 3 to 5 nodes.
 * Then the largest invite limits the whole group to 5, and the former invite still admits at most
 * 3. gossip/roles/invites.c has the same rule. */
size_t
trust_free_places(const struct trust *t, const struct trust_grant *g)
{
    size_t most = g->nodes, count = 0, as_small = 0;

    for (size_t i = 0; i <= t->count; i++) {
        const struct terms *of = i < t->count ? &t->items[i].terms : &t->own;

        if ((i < t->count && !t->items[i].live) || !gs_slice_eq(of->name, gs_slice_str(g->name)))
            continue;
        count++;
        as_small += of->nodes <= g->nodes;
        most = of->nodes > most ? of->nodes : most;
    }
    if (count >= most || as_small >= g->nodes)
        return 0;
    return most - count < g->nodes - as_small ? most - count : g->nodes - as_small;
}

/* Returns true if the peer's certificate claims nothing beyond the terms that the member m has now.
 * Besides the service, a grant claims a site, a share (by its name) and a number of places. */
static bool
is_within_terms(const struct trust_peer *p, const struct trust_member *m)
{
    if (!m || !terms_allow_principal(&m->terms, &m->id, p->principal))
        return false;
    return !p->limited || (gs_slice_eq(m->terms.name, gs_slice_str(p->grant.name)) &&
                           p->grant.nodes <= m->terms.nodes &&
                           strcmp(p->grant.place.site, site_place_of(m->terms.site, 0).site) == 0);
}

bool
trust_is_guest(const struct trust *t, const struct trust_peer *p)
{
    const struct trust_member *m = trust_find(t, &p->node);

    return p->limited && !trust_has_place(t, &p->node, &p->grant) &&
           !(is_within_terms(p, m) && m->live);
}

/* A member that has installed a newer invite, for example to add a service, still has connections
 * with the former one. They may stay even if that invite has ended, as long as they claim nothing
 * more than the newer one allows. */
static enum invite_verdict
judge_invite(const struct trust *t, const struct trust_peer *p)
{
    const struct trust_member *m = trust_find(t, &p->node);

    if (!p->limited || is_within_terms(p, m))
        return INVITE_ADMITS;
    return invite_rules_judge(&t->invites, &p->node, p->grant.key, &p->grant.terms,
                              m && m->limited ? &m->terms_hash : NULL, has_newest_root(t, p));
}

bool
trust_lacks_invite(const struct trust *t, const struct trust_peer *p)
{
    return judge_invite(t, p) == INVITE_UNKNOWN;
}

/* An invite without a record could neither expire nor be banned. Only a full node records one. */
bool
trust_refuses_invite(const struct trust *t, const struct trust_peer *p)
{
    enum invite_verdict verdict = judge_invite(t, p);

    return verdict == INVITE_UNKNOWN ? t->limited : verdict != INVITE_ADMITS;
}

/* ---- verdicts ---- */

/* Returns the highest trust level that a member may have and still use this connection. Two nodes
 * connect at the lower of their levels, so that is normally the connection's own level. But just
 * after this node has raised its level, members of any level may still connect at the former
 * level. */
static enum trust_level
highest_level(const struct trust *t, const struct trust_peer *p, uint64_t wall_ms)
{
    bool recent = t->raise.wall_ms != 0 && wall_ms - t->raise.wall_ms < RAISE_GRACE_MS;

    return recent && p->level == t->raise.from ? TRUST_ISSUED : p->level;
}

static enum trust_verdict
judge_plaintext(const struct trust *t, const struct trust_peer *p, const struct trust_member *m,
                enum trust_level at_most)
{
    bool allowed = m ? m->level <= at_most : trust_has_address(t, &p->address, at_most);

    return allowed || t->level == TRUST_PLAINTEXT ? TRUST_KEEP : TRUST_DRAIN;
}

/* Judges a peer whose certificate derives from a mesh key. The handshake has proven its node id, so
 * we need not rely on the age of that key. A member that is still listed as allowed to get the mesh
 * key keeps its connections through any number of key rotations. */
static enum trust_verdict
judge_mesh(const struct trust *t, const struct trust_peer *p, const struct trust_member *m,
           enum trust_level at_most)
{
    int root = credentials_find_root(t->credentials[TRUST_MESH], &p->root);

    if (is_bound_by_record(t, p, m) && !is_within_terms(p, m))
        return TRUST_CLOSE;
    if (t->level != TRUST_MESH && (!m || m->level < TRUST_MESH || m->level > at_most))
        return m && m->listing == TRUST_LISTED ? TRUST_DRAIN : TRUST_CLOSE;
    if (root == 0 || (root > 0 && !t->revoking))
        return TRUST_KEEP;
    return m && m->listing == TRUST_LISTED ? TRUST_KEEP : TRUST_CLOSE;
}

/* Returns true if we may talk to this peer through the key service, the protocol by which nodes
 * pass on the mesh key. A listed member (one that may get the next key) is allowed, unless both
 * nodes are limited, which means that they have an invite instead of the mesh key. Any other
 * machine needs an invite that still admits it. For that we rely only on our table of invites,
 * because the CA's signature on the invite may be from a former key.
 *
 * If this node is limited, it may also connect to the key service of any node that is not known to
 * be banned or limited. That is safe, because this node accepts the key in the peer's message only
 * if its own CA, or a successor of that CA, has signed that message
 * (mesh/node/identity/keydist.c). */
static bool
may_use_key_service(const struct trust *t, const struct trust_peer *p, const struct trust_member *m)
{
    if (m && m->listing == TRUST_LISTED)
        return !(m->limited && t->limited);
    if (t->limited)
        return p->is_called && (!m || (!m->limited && m->listing != TRUST_BANNED));
    /* The key zero would pass as a renewed grant, and anyone can forge a signature for it. */
    return p->limited &&
           memcmp(p->grant.key, (uint8_t[CRYPTO_PUBLIC_BYTES]){ 0 }, CRYPTO_PUBLIC_BYTES) != 0 &&
           invite_rules_judge(&t->invites, &p->node, p->grant.key, &p->grant.terms, NULL, false) ==
               INVITE_ADMITS;
}

/* Judges a connection below the lowest level that we accept. For a short time after that level has
 * risen, the connection may finish its requests. But if any member is banned, it is closed at once,
 * because we can no longer verify that the peer is not that member. */
static enum trust_verdict
judge_below_floor(const struct trust *t, uint64_t wall_ms)
{
    if (t->floor_wall_ms == 0 || wall_ms - t->floor_wall_ms >= FLOOR_GRACE_MS)
        return TRUST_CLOSE;
    for (size_t i = 0; i < t->count; i++) {
        if (t->items[i].listing == TRUST_BANNED)
            return TRUST_CLOSE;
    }
    return TRUST_DRAIN;
}

enum trust_verdict
trust_judge(const struct trust *t, const struct trust_peer *p, uint64_t wall_ms)
{
    const struct trust_member *m = trust_find(t, &p->node);

    if (p->is_keydist)
        return may_use_key_service(t, p, m) ? TRUST_KEEP : TRUST_CLOSE;
    if (p->level < t->floor)
        return judge_below_floor(t, wall_ms);
    if ((m && (m->listing == TRUST_BANNED || m->misstated)) || trust_refuses_invite(t, p))
        return TRUST_CLOSE;
    if (p->level == TRUST_PLAINTEXT)
        return judge_plaintext(t, p, m, highest_level(t, p, wall_ms));
    if (p->level == TRUST_MESH)
        return judge_mesh(t, p, m, highest_level(t, p, wall_ms));
    if (credentials_find_root(t->credentials[TRUST_ISSUED], &p->root) < 0 ||
        wall_ms > p->not_after_ms + EXPIRED_GRACE_MS)
        return TRUST_DRAIN;
    return TRUST_KEEP;
}
