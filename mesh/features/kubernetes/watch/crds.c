/* crds.c - puts the policy objects of the Kubernetes API into the model. VMs cannot watch the API,
 * so writer.c also puts a *copy* of each object into gossip. This file hides those copies from the
 * model of a node that has the original.
 *
 *     API ──valid──▶ value ──▶ the model          value ──writer.c──▶ copy ──▶ VMs
 *
 * If a new version of an object is refused, its last good value stays in effect. A node that has no
 * such value uses the copy instead. Copies are saved in mesh.state and reach new nodes, so the last
 * good version survives a restart. If there is no copy either, a security policy is replaced with
 * the strictest one that it could have meant.
 *
 * While the watch of a kind is failing, the copies are newer than what this node has from the API,
 * so they take effect.
 *
 * A copy names the cluster that it comes from. The copy of another cluster never takes effect, and
 * neither does a deletion by one of that cluster's Nodes.
 *
 * With kubernetes.api_policy_only, no copy takes effect. The only policy that is then taken from
 * gossip is objects that set the weights of routes: see is_ignored(). */
#include <stdio.h>
#include <time.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/quarantine.h>
#include <gossamer/limits/api.h>

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/parts.h"
#include "mesh/model/records/codec.h"
#include "mesh/model/records/host.h"

#define REFUSAL_BYTES_MAX 1000 /* the message of an Event may have 1 KiB */

static bool
is_only_source(const struct kube *k)
{
    return k->node->config->kubernetes.api_policy_only;
}

static size_t
lower_bound(const struct kube *k, struct gs_slice key)
{
    return GS_VEC_LOWER_BOUND(&k->policies, p, gs_slice_cmp((*p)->key, key) < 0);
}

struct kube_policy *
kube_find_policy(const struct kube *k, struct gs_slice key)
{
    size_t at = lower_bound(k, key);

    return at < k->policies.count && gs_slice_eq(k->policies.items[at]->key, key)
               ? k->policies.items[at]
               : NULL;
}

/* Finds or adds the entry for a key, which must be valid. */
static struct kube_policy *
get(struct kube *k, enum kube_kind kind, struct gs_slice key)
{
    struct kube_policy *p = kube_find_policy(k, key);
    size_t at = lower_bound(k, key);
    enum policy_kind parsed;

    if (p)
        return p;
    *GS_VEC_INSERT(&k->policies, at) = p = gs_zalloc(sizeof(*p) + key.len + 1);
    p->kind = kind;
    p->key = gs_slice(memcpy(p->key_bytes, key.ptr, key.len), key.len);
    GS_ASSERT(policy_key_parse(p->key, &parsed, &p->ns, &p->name) == GS_E_OK);
    return p;
}

static void
policy_free(struct kube_policy *p)
{
    gs_buf_fini(&p->value);
    gs_buf_fini(&p->copy);
    gs_free(p->refusal);
    gs_free(p->refused_hosts.items);
    gs_free(p->inactive);
    gs_free(p);
}

static void
drop_if_gone(struct kube *k, struct kube_policy *p)
{
    if (p->exists || p->copy.len > 0)
        return;
    if (k->reported == &p->report || k->reported == &p->inactive_report)
        k->reported = NULL;
    if (k->status.of == p)
        k->status.of = NULL;
    if (k->search.of == p)
        k->search.of = NULL;
    GS_VEC_REMOVE(&k->policies, lower_bound(k, p->key));
    policy_free(p);
}

void
kube_policies_fini(struct kube *k)
{
    for (size_t i = 0; i < k->policies.count; i++)
        policy_free(k->policies.items[i]);
    gs_free(k->policies.items);
    gs_free(k->ignored.items);
}

static void
set_bytes(struct gs_buf *b, struct gs_slice bytes)
{
    gs_buf_fini(b);
    gs_buf_init(b, bytes.len + 1);
    (void)gs_buf_put_slice(b, bytes);
}

static void
put_into_model(struct kube *k, struct kube_policy *p)
{
    struct model_record r = { .kind = (uint16_t)kube_resources[p->kind].policy,
                              .key = p->key,
                              .value = gs_buf_slice(&p->value),
                              .deleted = !p->exists,
                              .version = { p->generation, p->born_hlc },
                              .born_hlc = p->born_hlc,
                              .refusal = p->refusal,
                              .quarantined = p->quarantined };
    struct {
        struct gs_digest value, refusal;
        struct gs_version version;
    } all = { crypto_digest(r.value), crypto_digest(gs_slice_str(p->refusal)), r.version };

    r.hash = crypto_digest(gs_slice(&all, sizeof(all)));
    (void)model_on_record(k->node->model, &r, NULL);
    p->changed_ms = kube_now_ms(k);
    k->subsets_changed |= r.kind == POLICY_DESTINATION_RULE;
    node_records_flush_later(k->node->records);
    /* If the new version of the object cannot take effect yet (it is pending), the former version
     * stays in effect. Save mesh.state, because that file keeps the former version over a
     * restart. */
    if (k->node->persist && !k->is_stopped)
        persist_soon(k->node->persist);
}

/* ---- objects of the API ---- */

static bool
adopt_copy(const struct kube *k, struct kube_policy *p)
{
    bool has_good_copy = p->copy.len > 0 && !p->copy_closes && !p->was_deleted;

    if (is_only_source(k) || !has_good_copy || kube_is_foreign(k, p->copy_cluster))
        return false;
    set_bytes(&p->value, gs_buf_slice(&p->copy));
    p->value_closes = false;
    return true;
}

static void
add_refused_host(struct kube_policy *p, struct gs_slice written)
{
    char text[HOST_TEXT];
    struct gs_slice host = host_canonical(written, p->ns, text);

    *GS_VEC_PUSH(&p->refused_hosts) = gs_hash(host.ptr, host.len, 0);
}

static void
read_refused_hosts(struct kube_policy *p, const struct tree *t)
{
    enum policy_kind kind = kube_resources[p->kind].policy;

    p->refused_hosts.count = 0;
    if (p->refusal && kind == POLICY_DESTINATION_RULE)
        add_refused_host(p, gs_slice_str(kube_text(t, "spec.host")));
    if (!p->refusal || !policy_kind_is_route(kind))
        return;
    KUBE_EACH(host, t, "spec.hosts") {
        if ((*host)->kind == TREE_SCALAR)
            add_refused_host(p, (*host)->text);
    }
    KUBE_EACH(parent, t, "spec.parentRefs")
        add_refused_host(p, gs_slice_str(kube_text(*parent, "name")));
}

static void
update(struct kube *k, struct kube_policy *p, const struct tree *t, struct gs_slice value,
       struct gs_slice refusal)
{
    bool has_good = p->value.len > 0 && !p->value_closes;

    if (p->exists && strncmp(p->uid, kube_text(t, "metadata.uid"), sizeof(p->uid) - 1) != 0) {
        p->was_deleted = true;
        has_good = false;
    }
    if (refusal.len == 0 || (!has_good && !adopt_copy(k, p))) {
        set_bytes(&p->value, value);
        p->value_closes = refusal.len > 0;
    }
    gs_free(p->refusal);
    p->refusal = refusal.len > 0 ? gs_slice_dup(refusal) : NULL;
    read_refused_hosts(p, t);
    p->exists = true;
    p->only_audits = kube_resources[p->kind].policy == POLICY_AUTHORIZATION &&
                     kube_is(t, "spec.action", "AUDIT");
    (void)snprintf(p->uid, sizeof(p->uid), "%s", kube_text(t, "metadata.uid"));
    p->generation = kube_number(t, "metadata.generation");
    p->generation += p->generation == 0;
    p->born_hlc = kube_time_ms(t, "metadata.creationTimestamp") << 16;
    put_into_model(k, p);
    if (p->refusal)
        LOG_WARN("policy.refused", "object=%s hint=\"gossamer check\"", p->key.ptr);
}

static struct gs_slice
key_of(enum kube_kind kind, const struct kube_object *o, char out[POLICY_KEY_TEXT])
{
    return gs_slice_str(
        policy_key(kube_resources[kind].policy, gs_slice_str(o->ns), gs_slice_str(o->name), out));
}

/* Prices apply to all callers, so a tenant cannot set them. A new cluster has no root namespace, so
 * gossamer's own namespace counts too. Whoever may write there controls the DaemonSet anyway. */
static const struct config_names *
trusted_for(const struct kube *k, enum kube_kind kind, const struct kube_object *o)
{
    static const char *const star[] = { "*" };
    static const struct config_names all = { star, 1 };

    if (kube_resources[kind].policy == POLICY_PRICING && strcmp(o->ns, k->client.ns) == 0)
        return &all;
    return &k->node->config->kubernetes.trusted_namespaces;
}

void
kube_put_policy(struct kube *k, enum kube_kind kind, const struct kube_object *o)
{
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);
    GS_BUF_LOCAL(refusal, REFUSAL_BYTES_MAX);
    char key[POLICY_KEY_TEXT];
    const struct tree *t;
    GS_ARENA_LOCAL(arena, 16384);
    const struct gs_subject subject = { key_of(kind, o, key), NULL, gs_subject_content(o->text) };
    uint64_t quarantined = gs_quarantined(subject);

    GS_WORK_ON(subject);
    t = quarantined ? NULL : tree_from_json(o->text, &arena);
    /* There is no tree if the object is quarantined because it has crashed or hung the node, or if
     * JSON escapes have made its text too long to parse. In both cases, treat the object as too
     * large. */
    if (!t)
        t = tree_from_json(
            GS_ARENA_SLICE(
                &arena, "{\"metadata\":{\"name\":\"%s\",\"namespace\":\"%s\"},\"tooLarge\":true}",
                o->name, o->ns),
            &arena);
    if (kube_translate(kube_resources[kind].policy, t, trusted_for(k, kind, o), &value, &refusal) ==
        GS_E_NOT_FOUND) {
        kube_delete_policy(k, kind, o);
    } else {
        struct kube_policy *p = get(k, kind, subject.key);

        p->quarantined = quarantined;
        update(k, p, t, gs_buf_slice(&value),
               quarantined ? GS_SLICE(QUARANTINE_WHY) : gs_buf_slice(&refusal));
    }
}

void
kube_delete_policy(struct kube *k, enum kube_kind kind, const struct kube_object *o)
{
    char key[POLICY_KEY_TEXT];
    struct kube_policy *p = kube_find_policy(k, key_of(kind, o, key));

    if (!p || !p->exists)
        return;
    p->exists = false;
    p->was_deleted = true;
    p->generation++;
    gs_buf_fini(&p->value);
    gs_free(p->refusal);
    p->refusal = NULL;
    put_into_model(k, p);
    drop_if_gone(k, p);
}

/* Gossip may have a deletion of this policy object. Returns true if the object in the view was
 * created after that deletion. The object's creationTimestamp has only whole seconds, so it is
 * rounded up. */
static bool
was_created_again(const struct kube_policy *p, const struct kube_object *o)
{
    GS_ARENA_LOCAL(arena, 16384);
    const struct tree *t = p->deleted_ms > 0 ? tree_from_json(o->text, &arena) : NULL;

    return t && kube_time_ms(t, "metadata.creationTimestamp") + 1000 > p->deleted_ms;
}

void
kube_sync_policies(struct kube *k, enum kube_kind kind)
{
    const struct view_range *all = &k->view.kinds[kind];
    bool is_current = k->sources[kind].watch.failing_ms == 0 || is_only_source(k);
    char key[POLICY_KEY_TEXT];

    k->sources[kind].follows_copies = !is_current;
    for (size_t i = 0; i < all->count; i++) {
        const struct kube_policy *p = kube_find_policy(k, key_of(kind, all->items[i], key));

        if (is_current || !p || kube_is_foreign(k, p->copy_cluster) ||
            was_created_again(p, all->items[i]))
            kube_put_policy(k, kind, all->items[i]);
    }
    for (size_t i = k->policies.count; is_current && i-- > 0;) {
        struct kube_policy *p = k->policies.items[i];

        if (p->kind != kind || p->exists)
            continue;
        put_into_model(k, p);
        drop_if_gone(k, p);
    }
}

void
kube_drop_restored_policies(struct kube *k)
{
    struct model_object o;
    char key[POLICY_KEY_TEXT];

    for (size_t at = 0; is_only_source(k) && model_next_object(k->node->model, &at, &o);) {
        struct model_record r = { (uint16_t)o.kind,
                                  gs_slice_str(policy_key(o.kind, o.ns, o.name, key)),
                                  .deleted = true };
        const struct kube_policy *p = kube_find_policy(k, r.key);

        if (!(p && p->exists) && (o.from_cluster || !policy_kind_sets_weights(o.kind)))
            (void)model_on_record(k->node->model, &r, NULL);
    }
}

/* ---- records of gossip ---- */

/* Returns true if a record in gossip is a copy of a Kubernetes object. Returns false if an operator
 * wrote it, if it is a deletion, or if it cannot be decoded. Sets *closes if the record is the
 * strict policy that replaces a refused security policy (translate.c). */
static bool
is_copy(const struct model_record *r, enum policy_kind kind, bool *closes)
{
    struct gs_slice source = GS_SLICE_NONE;
    struct policy_object *o;
    GS_ARENA_LOCAL(arena, 4096);

    if (!r->deleted && policy_decode(r->key, r->value, &arena, &o, NULL) == GS_E_OK &&
        o->kind == kind)
        source = policy_source(o);
    *closes = gs_slice_eq(source, GS_SLICE(POLICY_SOURCE_CLOSED));
    return source.len > 0;
}

/* Returns true if r is a deletion that has arrived before this node has applied its view of the
 * cluster. Such a deletion must be remembered. The view that was saved on disk may be older and
 * still have the object, and must not bring the object back. */
static bool
is_restored_deletion(const struct kube *k, const struct model_record *r)
{
    struct gs_slice ns, name;
    enum policy_kind kind;

    return r->deleted && !k->is_applied && policy_key_parse(r->key, &kind, &ns, &name) == GS_E_OK &&
           kind == r->kind;
}

/* Notes what gossip has for a policy object. Returns true if the model must not get the record. */
static bool
track_copy(struct kube *k, const struct model_record *r)
{
    struct kube_policy *p = kube_find_policy(k, r->key);
    enum kube_kind kind = KUBE_POLICY;
    uint64_t deleter = r->deleted ? model_node_cluster(k->node->model, &r->version.writer) : 0;
    bool closes = false, copied, hidden, is_view_current;

    while (kind < KUBE_KINDS && kube_resources[kind].policy != r->kind)
        kind++;
    k->subsets_changed |= r->kind == POLICY_DESTINATION_RULE;
    copied = kind < KUBE_KINDS && is_copy(r, kube_resources[kind].policy, &closes);
    if (kind == KUBE_KINDS)
        return false;
    if (!p && !copied && (!is_restored_deletion(k, r) || kube_is_foreign(k, deleter)))
        return false;
    p = get(k, kind, r->key);
    gs_buf_fini(&p->copy);
    gs_buf_init(&p->copy, r->value.len + 1);
    p->copy_cluster = copied ? codec_read_copy(r->value, &p->copy) : deleter;
    p->copy_closes = closes;
    p->deleted_ms = r->deleted ? r->version.hlc >> 16 : 0;
    p->was_deleted = false;
    p->copy_ms = k->is_applied ? kube_now_ms(k) : 0;
    if (kube_is_foreign(k, p->copy_cluster)) {
        /* The copy comes from another cluster. If the model currently takes this kind from the
         * copies in gossip, it may still have an earlier copy of the object. In that case keep the
         * entry p, so that kube_sync_policies() can delete the earlier copy from the model. */
        if (!k->sources[kind].follows_copies)
            drop_if_gone(k, p);
        return true;
    }
    is_view_current = k->is_applied && k->sources[kind].watch.failing_ms == 0;
    if ((copied || r->deleted) && !is_only_source(k) && !is_view_current) {
        k->sources[kind].follows_copies = true;
        if (p->refusal)
            (void)adopt_copy(k, p);
        return false;
    }
    if (p->refusal && adopt_copy(k, p))
        put_into_model(k, p);
    hidden = p->exists || copied;
    drop_if_gone(k, p);
    return hidden;
}

static void
list_ignored(struct kube *k, struct gs_slice key, bool is_ignored)
{
    uint64_t hash = gs_hash(key.ptr, key.len, 0);
    size_t at = GS_VEC_LOWER_BOUND(&k->ignored, h, *h < hash);
    bool is_listed = at < k->ignored.count && k->ignored.items[at] == hash;

    if (is_ignored && !is_listed)
        *GS_VEC_INSERT(&k->ignored, at) = hash;
    else if (!is_ignored && is_listed)
        GS_VEC_REMOVE(&k->ignored, at);
    if (is_ignored)
        LOG_WARN("policy.ignored", "key=%.*s why=\"kubernetes.api_policy_only is on\"",
                 GS_SLICE_FMT(key));
}

/* Returns true if a policy record from gossip must be ignored under kubernetes.api_policy_only.
 * Only the kinds that set weights, such as WeightOverride, are accepted. Even these are ignored if
 * they claim to be a copy of a Kubernetes object. The reason is that gossamer's API refuses to
 * change objects that Kubernetes owns, so an operator could not replace such a record. */
static bool
is_ignored(struct kube *k, const struct model_record *r)
{
    bool closes, copied = is_copy(r, r->kind, &closes);
    bool passes = policy_kind_sets_weights(r->kind) && !copied;

    list_ignored(k, r->key,
                 !passes && !r->deleted && (!copied || r->kind == POLICY_WEIGHT_OVERRIDE));
    return !passes;
}

bool
kube_hides_record(struct node *n, const struct model_record *r)
{
    struct kube *k = kube_of(n);
    struct gs_slice ns, name;
    enum policy_kind kind;
    bool hidden;

    if (!is_only_source(k))
        return track_copy(k, r);
    if (policy_key_parse(r->key, &kind, &ns, &name) != GS_E_OK || kind != r->kind)
        return true;
    /* With api_policy_only, this node uses no copy of a Kubernetes object from gossip. Track the
     * copy anyway, because this node may be the one that repairs the copies for VMs (writer.c). */
    hidden = track_copy(k, r);
    return is_ignored(k, r) || hidden;
}

bool
kube_may_lack_routes(const struct node *n)
{
    const struct kube *k = kube_of(n);

    GS_VEC_EACH_POINTER(const struct kube_policy, p, &k->policies) {
        bool is_routing = policy_kind_is_route(kube_resources[p->kind].policy) ||
                          kube_resources[p->kind].policy == POLICY_DESTINATION_RULE;

        if (is_routing && !gs_slice_eq(gs_buf_slice(&p->value), gs_buf_slice(&p->copy)))
            return true;
    }
    return k->ignored.count > 0;
}

void
kube_policies_check(const struct kube *k)
{
    for (size_t i = 0; i < k->policies.count; i++) {
        const struct kube_policy *p = k->policies.items[i];

        GS_ASSERT(i == 0 || gs_slice_cmp(k->policies.items[i - 1]->key, p->key) < 0);
        GS_ASSERT(p->exists || p->copy.len > 0 || k->sources[p->kind].follows_copies);
        GS_ASSERT(p->exists || (p->value.len == 0 && !p->refusal));
        GS_ASSERT(!p->exists || p->refusal || (p->value.len > 0 && !p->value_closes));
        GS_ASSERT(!p->copy_closes || p->copy.len > 0);
    }
}

bool
kube_allows_uninstall(const struct node *n, struct gs_why *why)
{
    const struct kube *k = kube_of(n);
    const struct kube_object *own;

    if (!n->config->kubernetes.api_policy_only)
        return true;
    own = view_find(&k->view, KUBE_NAMESPACE, "", gs_slice_str(k->client.ns));
    (void)gs_refuse(why, GS_E_DENIED,
                    "kubernetes.api_policy_only is on, so first run: kubectl label namespace "
                    "%s " KUBE_UNINSTALL_LABEL "=true",
                    k->client.ns);
    return own && own->namespace.allows_uninstall;
}
