/* certificates.c - reports which certificates and keys this node has, and what it trusts. It reads
 * that from node->identity for GET /api/v1/identity, for the metrics, and for the findings of
 * `gossamer check`. */
#include <inttypes.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/workload.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/node/api/metrics.h"
#include "mesh/node/api/server.h"
#include "mesh/model/config/config.h"
#include "mesh/node/identity/keydist.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/peers.h"

/* ---- GET /api/v1/identity ---- */

static void
put_certificate(struct json_out *j, const char *use, const struct credentials_info *c)
{
    json_obj(j);
    json_kstr(j, "use", use);
    json_kstr(j, "name", c->name);
    json_key(j, "not_after");
    if (c->not_after_ms < CREDENTIALS_NEVER_MS)
        json_u64(j, c->not_after_ms / 1000);
    else
        json_nil(j);
    json_obj_end(j);
}

static void
put_workload(struct json_out *j, const struct credentials *c, const struct workload *w,
             struct gs_arena *a)
{
    struct credentials_info used = { .not_after_ms = CREDENTIALS_NEVER_MS }, one;

    (void)credentials_principal(c, gs_arena_printf(a, "%s/%s", w->ns, w->account), used.name);
    if (!used.name[0] || w->pod.identity != POD_IDENTIFIED)
        memcpy(used.name, "none", sizeof("none"));
    for (size_t k = 0; credentials_leaf(c, k, &one); k++) {
        if (strcmp(one.name, used.name) == 0)
            used = one;
    }
    put_certificate(j, gs_arena_printf(a, "%s/%s", w->ns, w->name), &used);
}

static bool
same_identity(const struct workload *a, const struct workload *b)
{
    return strcmp(a->name, b->name) == 0 && strcmp(a->ns, b->ns) == 0 &&
           strcmp(a->account, b->account) == 0 && a->pod.identity == b->pod.identity;
}

static void
put_certificates(struct json_out *j, const struct workload_table *t, const struct credentials *c,
                 struct gs_arena *a)
{
    struct credentials_info one;

    GS_ASSERT(credentials_leaf(c, 0, &one));
    put_certificate(j, "node", &one);
    for (size_t k = 0; k < t->count; k++) {
        size_t earlier = k;

        while (earlier > 0 && !same_identity(&t->items[k], &t->items[earlier - 1]))
            earlier--;
        /* Instances of a service share one certificate, so only the first of them is listed. */
        if (earlier == 0)
            put_workload(j, c, &t->items[k], a);
    }
    for (size_t k = 0; credentials_root(c, k, &one); k++)
        put_certificate(j, "root", &one);
}

static void
put_key(struct json_out *j, const struct keychain *k, struct gs_arena *a)
{
    char hash[GS_DIGEST_TEXT], id[GS_ID_TEXT];

    json_kstr(j, "key_hash", keychain_text(k, hash));
    json_ku64(j, "key_number", keychain_number(k));
    json_ku64(j, "key_since", k->since_wall_ms / 1000);
    json_ku64(j, "keys_accepted", k->key_count);
    json_karr(j, "banned");
    for (size_t i = 0; i < k->recipients.count; i++) {
        if (k->recipients.items[i].member.listing == TRUST_BANNED)
            json_str(j, gs_arena_printf(a, "%s (%s)", k->recipients.items[i].name,
                                        gs_id_text(&k->recipients.items[i].member.id, id)));
    }
    json_arr_end(j);
}

static const char *
plaintext_text(const struct trust *t)
{
    if (t->level == TRUST_PLAINTEXT)
        return "accepted";
    return t->floor == TRUST_PLAINTEXT ? "accepted only from members without TLS" : "refused";
}

void
api_identity(struct node *n, struct admin_call *call, const struct admin_request *r)
{
    const struct identity *i = n->identity;
    const struct credentials *c = identity_credentials(i);
    struct gs_buf out = { .max = 16u << 20 };

    GS_BUF_LOCAL(bundle, 8u << 20);
    struct json_out j = { &out };
    json_obj(&j);
    json_karr(&j, "identity");
    if (c) {
        put_certificates(&j, snapshot_current(n->hub)->workloads, c, r->arena);
        credentials_bundle(c, &bundle);
    }
    json_arr_end(&j);
    json_kstr(&j, "node", n->config->node);
    json_kstr(&j, "id", GS_ID_TEXT_OF(&n->id));
    json_kstr(&j, "mode", config_identity_name(n->config->identity.mode));
    json_kstr(&j, "trust_domain", c ? credentials_domain(c) : NULL);
    json_kstr(&j, "plaintext", plaintext_text(i->trust));
    json_kstr(&j, "error", i->source_error.text[0] ? i->source_error.text : NULL);
    if (i->keychain.limited) {
        json_kslice(&j, "invite", n->config->invite.name);
        json_kslice(&j, "runs", n->config->invite.services);
    }
    put_key(&j, &i->keychain, r->arena);
    json_kstr(&j, "bundle", c ? gs_buf_cstr(&bundle) : NULL);
    json_obj_end(&j);
    admin_reply_json(call, 200, &out);
}

/* ---- metrics ---- */

void
metrics_identity_put(const struct node *n, struct gs_buf *o)
{
    static const char expiry[] = "gossamer_identity_expiry_timestamp_seconds";
    const struct identity *i = n->identity;
    uint64_t leaf_ms = UINT64_MAX, root_ms = 0;
    struct credentials_info one;

    metrics_value(o, "gossamer_key_number", "gauge", "Rotations of the mesh key.",
                  (double)keychain_number(&i->keychain));
    metrics_value(o, "gossamer_key_bundles_malformed_total", "counter",
                  "Invalid messages of members at the key service.",
                  (double)keydist_malformed(i->keydist));
    if (i->level == TRUST_ISSUED)
        metrics_value(o, "gossamer_identity_source_up", "gauge",
                      "1 if the last attempt to load certificates succeeded.",
                      i->issued && !i->source_error.text[0]);
    if (!i->issued)
        return;
    for (size_t k = 0; credentials_leaf(i->issued, k, &one); k++)
        leaf_ms = one.not_after_ms < leaf_ms ? one.not_after_ms : leaf_ms;
    for (size_t k = 0; credentials_root(i->issued, k, &one); k++)
        root_ms = one.not_after_ms > root_ms ? one.not_after_ms : root_ms;
    metrics_family(o, expiry, "gauge", "When the first SVID and the last root expire, since 1970.");
    metrics_series(o, expiry, "certificate", "svid", leaf_ms / 1000);
    metrics_series(o, expiry, "certificate", "root", root_ms / 1000);
}

/* ---- check ---- */

#define GROUP "security"

static void
check_issued(struct check_lines *l, const struct identity *i)
{
    uint64_t wall_ms = gs_clock_wall_ms();
    struct credentials_info which;
    enum expiry expiry;

    if (!i->issued) {
        check_put(l, GROUP, "identity", CHECK_ERROR, "spire-server entry show",
                  "this node is not ready, because it has no certificate yet. %s",
                  i->source_error.text);
        return;
    }
    if (i->source_error.text[0])
        check_put(l, GROUP, "identity-source", CHECK_WARNING, "gossamer node identity",
                  "certificates are not being renewed: %s", i->source_error.text);
    expiry = issued_expiry(i->issued, wall_ms, &which);
    if (expiry == EXPIRY_PAST)
        check_put(l, GROUP, "identity", CHECK_ERROR, "gossamer node identity",
                  "the certificate of %s has expired, so new connections fail", which.name);
    else if (expiry == EXPIRY_NEAR)
        check_put(l, GROUP, "identity", CHECK_WARNING, "gossamer node identity",
                  "the certificate of %s expires in %" PRIu64 " s", which.name,
                  (which.not_after_ms - wall_ms) / 1000);
    else if (which.not_before_ms > wall_ms)
        check_put(l, GROUP, "identity", CHECK_ERROR, "timedatectl",
                  "the certificate of %s is not valid yet", which.name);
    else
        check_put(l, GROUP, "identity", CHECK_OK, NULL,
                  "mutual TLS is on, with certificates of %s. Whoever has the mesh key can still "
                  "change %s",
                  credentials_domain(i->issued),
                  i->o.config->kubernetes.api_policy_only ? "weights" : "policy");
}

static void
check_members(struct check_lines *l, const struct identity *i)
{
    const struct keychain *k = &i->keychain;
    struct check_names refused = { 0 }, weaker = { 0 }, stronger = { 0 }, keyless = { 0 };

    GS_VEC_EACH(const struct recipient, h, &k->recipients) {
        if (recipient_is_up(h) && h->proofs[0] != 0 && !h->differs && !recipient_has(h, KEY_NEWEST))
            check_names_add(&keyless, "%s", h->name);
        if (!recipient_has_proxy(h) || h->member.level == i->level)
            continue;
        if (h->member.level > i->level)
            check_names_add(&stronger, "%s", h->name);
        else if (h->member.level >= k->floor)
            check_names_add(&weaker, "%s", h->name);
        else if (recipient_is_up(h))
            check_names_add(&refused, "%s", h->name);
    }
    if (refused.count > 0)
        check_put(l, GROUP, "modes", CHECK_ERROR, "gossamer node identity",
                  "requests to and from %s fail, because the mesh no longer accepts their "
                  "identity.mode. Set it to %s there",
                  check_names_text(&refused), config_identity_name(i->o.config->identity.mode));
    if (weaker.count > 0)
        check_put(l, GROUP, "modes", CHECK_WARNING, "gossamer edges",
                  "a weaker identity.mode is still accepted from %s. Change it there, or forget "
                  "nodes that are gone",
                  check_names_text(&weaker));
    if (stronger.count > 0)
        check_put(
            l, GROUP, "modes", CHECK_WARNING, "gossamer node identity",
            "identity.mode is stronger on %s. A mesh that has moved to that mode refuses this node",
            check_names_text(&stronger));
    if (keyless.count > 0)
        check_put(l, GROUP, "keys", CHECK_WARNING, "gossamer keys rotate --dry-run",
                  "the newest mesh key has not reached %s", check_names_text(&keyless));
}

static void
check_keys(struct check_lines *l, const struct identity *i)
{
    const struct recipient *rival = identity_rival(i);

    /* After a rotation of the mesh key, the configured key file always has a retired key. That is
     * normal, so this finding is only information, and not a warning. */
    if (key_files_is_outdated(i))
        check_put(l, GROUP, "key-file", CHECK_OK, NULL,
                  "the key in %s is retired, so this node uses the one in state_dir. A new node or "
                  "an empty disk needs the output of gossamer keys export",
                  i->o.config->gossip.key_file);
    if (i->save_error.text[0])
        check_put(l, GROUP, "keys-state", CHECK_ERROR, "df -h", "the mesh key cannot be saved: %s",
                  i->save_error.text);
    if (rival)
        check_put(l, GROUP, "key-conflict", CHECK_ERROR, "gossamer node new-mesh --help",
                  "two nodes have banned each other, and %s follows the other one. Give the nodes "
                  "that you trust a new key file, and make them a new mesh",
                  rival->name);
    if (i->o.peers->loop->now_ms < i->no_room_ms)
        check_put(l, GROUP, "invite", CHECK_ERROR,
                  "stop another node of that invite, or make one with a higher --nodes",
                  "this node is refused, because the invite %.*s has all the nodes that it allows",
                  GS_SLICE_FMT(i->o.config->invite.name));
}

bool
check_ban_put(struct check_lines *l, const struct node *n)
{
    const struct identity *i = n->identity;

    if (!identity_is_locked_out(i))
        return false;
    if (i->keychain.limited)
        check_put(l, GROUP, "banned", CHECK_ERROR, "on a full node, run gossamer invites",
                  "the full nodes refuse this node: it is banned, or its invite has expired or "
                  "ended. If you trust it, install a new invite");
    else
        check_put(l, GROUP, "banned", CHECK_ERROR, "gossamer keys export --help",
                  "the other nodes have banned this node or do not know it. If you trust it, "
                  "export the key on one of them into this node's key file, and restart");
    return true;
}

void
check_identity_put(struct check_lines *l, const struct node *n)
{
    const struct identity *i = n->identity;

    if (i->level == TRUST_MESH)
        check_put(
            l, GROUP, "identity", CHECK_OK, NULL,
            "mutual TLS is on. A node with the mesh key can act as any service and change policy "
            "until it is banned. To limit a node to its own services, give it an invite");
    else if (i->level == TRUST_ISSUED)
        check_issued(l, i);
    check_members(l, i);
    check_keys(l, i);
}
