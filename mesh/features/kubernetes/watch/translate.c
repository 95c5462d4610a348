/* translate.c - converts a policy object of the API to a record value. It rebuilds the object as a
 * manifest, and validates that like a file of `gossamer apply`. A security policy that is refused
 * is replaced with a strict one, so that a mistake in it opens no access. */
#include <inttypes.h>

#include <gossamer/base/json_out.h>

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/parts.h"

#define FINDINGS_SHOWN 3

static bool
is_trusted(const struct config_names *trusted, const struct tree *t)
{
    for (size_t i = 0; trusted && i < trusted->count; i++) {
        const char *ns = trusted->items[i];

        if (strcmp(ns, "*") == 0 || kube_is(t, "metadata.namespace", ns))
            return true;
    }
    return false;
}

/* Each new object, each new spec and each new value of the user's own annotation ROLLOUT_RUN starts
 * a new run. */
static void
write_run(struct json_out *j, const struct tree *t, const struct tree *annotations)
{
    const struct tree *own = annotations ? tree_find(annotations, ROLLOUT_RUN) : NULL;
    GS_BUF_LOCAL(run, 128);

    (void)gs_buf_printf(&run, "%.60s-%" PRIu64, kube_text(t, "metadata.uid"),
                        kube_number(t, "metadata.generation"));
    if (own && own->text.len > 0)
        (void)gs_buf_printf(&run, "%c%" PRIx64, ROLLOUT_TRIGGER_MARK,
                            gs_hash(own->text.ptr, own->text.len, 0));
    json_kslice(j, ROLLOUT_RUN, gs_buf_slice(&run));
}

/* Writes a manifest up to the end of its metadata. An object of a trusted namespace is marked with
 * an annotation, so that VMs do not need their own list of the trusted namespaces. `trusted` and
 * `annotations` may be NULL. */
static void
begin_manifest(struct json_out *j, enum policy_kind kind, const struct tree *t, const char *source,
               const struct config_names *trusted, const struct tree *annotations)
{
    json_obj(j);
    json_kstr(j, "apiVersion", policy_kind_api(kind));
    json_kstr(j, "kind", policy_kind_name(kind));
    json_kobj(j, "metadata");
    json_kstr(j, "name", kube_text(t, "metadata.name"));
    json_kstr(j, "namespace", kube_text(t, "metadata.namespace"));
    json_kobj(j, "annotations");
    json_kstr(j, POLICY_SOURCE, source);
    if (is_trusted(trusted, t) && !policy_kind_is_security(kind))
        json_kstr(j, POLICY_TRUSTED, "true");
    if (kind == POLICY_ROLLOUT)
        write_run(j, t, annotations);
    for (size_t i = 0; annotations && annotations->kind == TREE_MAP && i < annotations->count;
         i++) {
        if (strcmp(annotations->pairs[i].key.ptr, ROLLOUT_RUN) != 0)
            json_kslice(j, annotations->pairs[i].key.ptr, annotations->pairs[i].value->text);
    }
    json_obj_end(j);
    json_obj_end(j);
}

static void
copy_member(struct json_out *j, const struct tree *t, const char *key)
{
    if (t && tree_find(t, key)) {
        json_key(j, key);
        json_tree(j, tree_find(t, key));
    }
}

static void
describe(const struct gs_problems *problems, struct gs_buf *out)
{
    for (size_t i = 0, shown = 0; i < problems->count && shown < FINDINGS_SHOWN; i++) {
        const struct gs_problem *p = &problems->items[i];

        if (p->severity != GS_SEV_ERROR)
            continue;
        (void)gs_buf_printf(out, "%s%.100s: %.120s", shown++ > 0 ? "; " : "",
                            p->field ? p->field : "spec", p->message);
        if (p->hint)
            (void)gs_buf_printf(out, " (%.80s)", p->hint);
    }
}

/* Ends the manifest in j, validates it, encodes it into `value`, and frees its text. Returns false
 * if it is not valid, and then describes why in `refusal`, unless that is NULL. */
static bool
encode(struct json_out *j, struct gs_buf *value, struct gs_buf *refusal)
{
    GS_PROBLEMS_LOCAL(problems);
    struct manifest m;
    struct tree *doc;
    bool valid;

    json_obj_end(j);
    manifest_init(&m);
    valid = tree_parse_json(gs_buf_slice(j->out), NULL, &m.arena, &doc, &problems) == GS_E_OK &&
            manifest_read(&m, &(struct tree_docs){ &doc, 1 },
                          &(struct manifest_options){ .ns = GS_SLICE("default") },
                          &problems) == GS_E_OK;
    /* A valid manifest has no object if it is a VirtualService for gateways, which is skipped. */
    if (valid && m.count > 0)
        GS_ASSERT(policy_encode(m.objects[0], value) == GS_E_OK); /* its size was checked */
    if (refusal)
        describe(&problems, refusal);
    manifest_fini(&m);
    gs_buf_fini(j->out);
    return valid;
}

/* ---- security policy that is refused ---- */

/* Whether a targetRef names an ingress gateway. An Istio waypoint, the proxy for calls to the pods
 * of a namespace, does not count, because its policy applies to the whole namespace. */
static bool
is_ingress(const struct tree *target)
{
    return (kube_is(target, "kind", "Gateway") || kube_is(target, "kind", "GatewayClass")) &&
           !strstr(kube_text(target, "name"), "waypoint");
}

/* Writes the selector or targets of the strict policy that replaces a refused one. If the refused
 * policy is for an ingress gateway, the replacement gets a selector for that gateway's pods.
 * Otherwise it would deny the calls to its whole namespace, which may be the root namespace. */
static void
write_scope(struct json_out *j, const struct tree *spec)
{
    const struct tree *gateway = tree_at(spec, "targetRef");
    size_t others = 0;

    KUBE_EACH(target, spec, "targetRefs") {
        others += !is_ingress(*target);
        gateway = gateway ? gateway : *target;
    }
    if (others == 0 && is_ingress(gateway)) {
        json_kobj(j, "selector");
        json_kobj(j, "matchLabels");
        json_kstr(j, KUBE_GATEWAY_LABEL, kube_text(gateway, "name"));
        json_obj_end(j);
        json_obj_end(j);
        return;
    }
    copy_member(j, spec, "selector");
    copy_member(j, spec, "targetRef");
    if (others == 0) {
        copy_member(j, spec, "targetRefs");
        return;
    }
    json_karr(j, "targetRefs");
    KUBE_EACH(target, spec, "targetRefs") {
        if (!is_ingress(*target))
            json_tree(j, *target);
    }
    json_arr_end(j);
}

static bool
has_only(const struct tree *spec, const char *const *known)
{
    for (size_t i = 0; spec && spec->kind == TREE_MAP && i < spec->count; i++) {
        const char *const *k = known;

        while (*k && strcmp(*k, spec->pairs[i].key.ptr) != 0)
            k++;
        if (!*k)
            return false;
    }
    return spec && spec->kind == TREE_MAP;
}

/* Returns true if the strict replacement of a refused policy would miss some of the gateways that
 * the policy targets. The replacement has only one selector, which cannot select the pods of
 * several gateways, or those of a GatewayClass. */
static bool
leaves_gateways_open(const struct tree *spec)
{
    const struct tree *only = tree_at(spec, "targetRef");
    bool is_open = is_ingress(only) && kube_is(only, "kind", "GatewayClass");

    KUBE_EACH(target, spec, "targetRefs") {
        is_open |= is_ingress(*target) && (kube_list(spec, "targetRefs")->count > 1 ||
                                           kube_is(*target, "kind", "GatewayClass"));
    }
    return is_open;
}

enum { WITH_ANNOTATIONS = 1, WITH_SCOPE = 2 };

/* Encodes the strictest policy that a refused object could have meant. An ALLOW policy becomes one
 * without rules, which allows nothing and leaves other ALLOW policies in effect. A policy with
 * another action, except AUDIT, becomes a DENY of everything. So does an ALLOW policy with an
 * unknown field, because that field may be a misspelt `action`. A RequestAuthentication only gets
 * the annotation POLICY_SOURCE_CLOSED, which makes the model deny all calls. */
static bool
encode_closed(enum policy_kind kind, const struct tree *t, unsigned with, struct gs_buf *value)
{
    static const char *const known[] = { "selector", "targetRef", "targetRefs",
                                         "rules",    "action",    NULL };
    const struct tree *spec = tree_find(t, "spec");
    struct gs_buf text = { .max = TREE_TEXT_MAX };

    struct json_out j = { &text };
    begin_manifest(&j, kind, t, POLICY_SOURCE_CLOSED, NULL,
                   with & WITH_ANNOTATIONS ? tree_at(t, "metadata.annotations") : NULL);
    json_kobj(&j, "spec");
    if ((with & WITH_SCOPE) && spec)
        write_scope(&j, spec);
    if (kind == POLICY_PEER_AUTHENTICATION) {
        json_key(&j, "mtls");
        json_raw(&j, GS_SLICE("{\"mode\":\"STRICT\"}"));
    } else if (kind == POLICY_AUTHORIZATION && kube_is(spec, "action", "AUDIT")) {
        /* An AUDIT policy blocks nothing, but it still needs a replacement. If a refused policy has
         * no value at all, the model denies all calls. */
        json_kstr(&j, "action", "AUDIT");
    } else if (kind == POLICY_AUTHORIZATION &&
               (!has_only(spec, known) ||
                !(kube_is(spec, "action", "") || kube_is(spec, "action", "ALLOW")))) {
        json_kstr(&j, "action", "DENY");
        json_key(&j, "rules");
        json_raw(&j, GS_SLICE("[{}]"));
    }
    json_obj_end(&j);
    return encode(&j, value, NULL);
}

/* ---- any kind ---- */

static bool
is_for_gateways(enum policy_kind kind, const struct tree *t)
{
    KUBE_EACH(parent, t, "spec.parentRefs") {
        if (kube_is(*parent, "kind", "Service") || kube_is(*parent, "kind", "ServiceEntry"))
            return false;
    }
    return policy_kind_has_parents(kind);
}

gs_err
kube_translate(enum policy_kind kind, const struct tree *t, const struct config_names *trusted,
               struct gs_buf *value, struct gs_buf *refusal)
{
    struct gs_buf text = { .max = TREE_TEXT_MAX };

    if (tree_find(t, "tooLarge")) {
        (void)gs_buf_printf(refusal, "spec: it is too large, alone or with the others of its "
                                     "namespace, or has a value that cannot be read");
    } else if (is_for_gateways(kind, t)) {
        return GS_E_NOT_FOUND;
    } else {
        struct json_out j = { &text };
        begin_manifest(&j, kind, t, POLICY_SOURCE_CLUSTER, trusted,
                       tree_at(t, "metadata.annotations"));
        copy_member(&j, t, "spec");
        if (encode(&j, value, refusal))
            return value->len > 0 ? GS_E_OK : GS_E_NOT_FOUND;
    }
    if (policy_kind_is_security(kind) && kind != POLICY_PEER_AUTHENTICATION &&
        leaves_gateways_open(tree_find(t, "spec")))
        (void)gs_buf_put_str(refusal, "; pods of its gateways may stay open");
    /* The security policy was refused, so encode a strict replacement. The mistake may be in the
     * policy's selector or targets (its scope), or in an annotation, and would then make the
     * replacement invalid too. So try with both parts first, and drop them until the replacement is
     * valid. */
    for (int with = WITH_SCOPE | WITH_ANNOTATIONS; policy_kind_is_security(kind) && with >= 0;
         with--) {
        if (encode_closed(kind, t, (unsigned)with, value))
            break;
    }
    return GS_E_INVALID;
}
