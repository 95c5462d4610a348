/* ignored.c - finds the objects of Istio and of the Gateway API that gossamer does not apply. It
 * also keeps the network policies of Cilium, for cilium.c.
 *
 *     GET /apis ─▶ GET /apis/GROUP/VERSION ─▶ a watch for each kind that has no other one
 *
 * The kinds come from the server, so those of later releases are found too. A watch of the CRDs
 * would notify us, but it would send their schemas, many megabytes, to every node. */
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/label.h>

#include "mesh/features/kubernetes/watch/parts.h"

#define CILIUM_GROUP "cilium.io"
#define ROUND_MS 8000
/* The pause between two rounds of discovery grows by this for each Node, to limit the total load on
 * the API server. */
#define ROUND_MS_PER_NODE 250
#define VERSIONS_MAX 64 /* the most API versions, summed over all groups */

/* ---- one object ---- */

/* Whether a route's parentRef or a policy's targetRef names a gateway. A reference without a kind
 * means a Gateway. An Istio waypoint does not count. It is declared as a Gateway too, but it
 * handles the calls between pods inside the mesh. */
static bool
is_gateway(const struct tree *ref)
{
    return (kube_is(ref, "kind", "") || strstr(kube_text(ref, "kind"), "Gateway") ||
            strstr(kube_text(ref, "kind"), "ListenerSet")) &&
           !strstr(kube_text(ref, "name"), "waypoint");
}

static bool
selects_gateway(const struct tree *labels)
{
    for (size_t i = 0; labels && labels->kind == TREE_MAP && i < labels->count; i++) {
        if (gs_slice_ends(labels->pairs[i].value->text, GS_SLICE("gressgateway")) ||
            gs_slice_eq(labels->pairs[i].key, GS_SLICE(KUBE_GATEWAY_LABEL)))
            return true;
    }
    return false;
}

static enum kube_concern
concern_of(const char *kind, const struct tree *t)
{
    const struct tree *target = tree_at(t, "spec.targetRef");
    size_t refs = target != NULL, gateways = target && is_gateway(target);

    if (strcmp(kind, "Gateway") == 0)
        return strstr(kube_text(t, "spec.gatewayClassName"), "waypoint") ? KUBE_CONCERNS_NAMESPACE
                                                                         : KUBE_CONCERNS_GATEWAYS;
    KUBE_EACH(ref, t, "spec.parentRefs") {
        /* A route whose parent is not a gateway is attached to a Service, so it concerns all
         * callers of that Service. */
        if (!is_gateway(*ref))
            return KUBE_CONCERNS_ALL;
        refs++;
        gateways++;
    }
    KUBE_EACH(ref, t, "spec.targetRefs") {
        refs++;
        gateways += is_gateway(*ref);
    }
    if (refs > 0 && refs == gateways)
        return KUBE_CONCERNS_GATEWAYS;
    if (selects_gateway(tree_at(t, "spec.selector.matchLabels")) ||
        selects_gateway(tree_at(t, "spec.workloadSelector.labels")))
        return KUBE_CONCERNS_MESHED_GATEWAYS;
    return kube_is(t, "metadata.namespace", "") || strcmp(kind, "WorkloadEntry") == 0
               ? KUBE_CONCERNS_ALL
               : KUBE_CONCERNS_NAMESPACE;
}

/* Does the object restrict access? An unknown kind is judged by its name. */
static bool
restricts(const struct kube_other *kind, const struct tree *t)
{
    const struct tree *patches = tree_at(t, "spec.configPatches");

    for (size_t i = 0; patches && patches->kind == TREE_SEQ && i < patches->count; i++) {
        const char *filter = kube_text(patches->items[i], "patch.value.name");

        if (strstr(filter, "auth") || strstr(filter, "rbac"))
            return true;
    }
    return strstr(kind->api, "security.") || strstr(kind->name, "Auth") ||
           strstr(kind->name, "Access") || strstr(kube_text(t, "spec.phase"), "AUTH") ||
           kube_is(t, "spec.outboundTrafficPolicy.mode", "REGISTRY_ONLY");
}

/* A namespace counts as meshed if it has the label or a meshed pod, because a pod may join by a
 * label of its own. */
bool
kube_ignored_matters(const struct kube *k, const struct kube_other *kind,
                     const struct kube_ignored *o)
{
    bool is_meshed = kube_is_labelled(&k->view, o->ns) ||
                     (k->is_applied && model_has_pods(k->node->model, gs_slice_str(o->ns)));

    if (kind->is_applied || o->specs || o->concern == KUBE_CONCERNS_GATEWAYS)
        return false;
    return is_meshed || o->concern == KUBE_CONCERNS_ALL ||
           (o->concern == KUBE_CONCERNS_NAMESPACE &&
            strcmp(o->ns, k->node->config->root_namespace) == 0);
}

/* ---- the watch of one kind ---- */

static struct kube_other *
kind_of(struct kube_watch *w)
{
    return GS_CONTAINER(w, struct kube_other, watch);
}

static int
compare(const struct kube_ignored *o, const struct tree *t)
{
    return strcmp(o->ns, kube_text(t, "metadata.namespace"))
               ?: strcmp(o->name, kube_text(t, "metadata.name"));
}

/* Sets *at to the index of the object, or to the index at which to insert it. */
static struct kube_ignored *
find(const struct kube_other *kind, const struct tree *t, size_t *at)
{
    *at = GS_VEC_LOWER_BOUND(&kind->objects, o, compare(*o, t) < 0);
    return *at < kind->objects.count && compare(kind->objects.items[*at], t) == 0
               ? kind->objects.items[*at]
               : NULL;
}

static void
remove_at(struct kube_other *kind, size_t at)
{
    if (kind->kube->reported == &kind->objects.items[at]->report)
        kind->kube->reported = NULL;
    gs_free(kind->objects.items[at]->specs);
    gs_free(kind->objects.items[at]);
    GS_VEC_REMOVE(&kind->objects, at);
}

static void
on_put(struct kube_watch *w, const struct tree *t)
{
    const char *ns = kube_text(t, "metadata.namespace"), *name = kube_text(t, "metadata.name");
    struct kube_other *kind = kind_of(w);
    size_t at;
    struct kube_ignored *o = find(kind, t, &at);

    if (!name_is_subdomain(gs_slice_str(name)) || (ns[0] && !name_is_label(gs_slice_str(ns))))
        return;
    if (!o && kind->objects.count == KUBE_IGNORED_MAX) {
        kind->has_more = true;
        return;
    }
    if (!o) {
        *GS_VEC_INSERT(&kind->objects, at) = o = gs_zalloc(sizeof(*o) + strlen(name) + 1);
        (void)snprintf(o->ns, sizeof(o->ns), "%s", ns);
        memcpy(o->name, name, strlen(name));
    }
    (void)snprintf(o->uid, sizeof(o->uid), "%s", kube_text(t, "metadata.uid"));
    o->epoch = w->epoch;
    o->concern = concern_of(kind->name, t);
    o->restricts = restricts(kind, t);
    gs_free(o->specs);
    o->specs = strstr(kind->api, CILIUM_GROUP) ? kube_cilium_text(t) : NULL;
}

static void
on_deleted(struct kube_watch *w, const struct tree *t)
{
    size_t at;

    if (find(kind_of(w), t, &at))
        remove_at(kind_of(w), at);
}

static void
on_listed(struct kube_watch *w)
{
    struct kube_other *kind = kind_of(w);

    for (size_t i = kind->objects.count; i-- > 0;) {
        if (kind->objects.items[i]->epoch != w->epoch)
            remove_at(kind, i);
    }
    kind->has_more = kind->has_more && kind->objects.count == KUBE_IGNORED_MAX;
}

static bool
is_empty(struct kube_watch *w)
{
    return kind_of(w)->objects.count == 0;
}

static void
start_watch(struct kube_other *kind)
{
    static const struct kube_watch_events events = { on_put, on_deleted, on_listed, NULL,
                                                     is_empty };

    kind->watch = (struct kube_watch){
        kind->plural, { kind->path }, .selector = "", .is_optional = true, .events = &events
    };
    kube_watch_start(&kind->watch, &kind->kube->client);
}

/* ---- discovery ---- */

/* Whether the API group has kinds that configure a mesh. install.istio.io is left out, because it
 * configures Istio's own installation. */
static bool
is_mesh_group(struct gs_slice group)
{
    return (gs_slice_ends(group, GS_SLICE(".istio.io")) &&
            !gs_slice_eq(group, GS_SLICE("install.istio.io"))) ||
           gs_slice_among(
               group,
               "gateway.networking.k8s.io gateway.networking.x-k8s.io gossamer.dev " CILIUM_GROUP);
}

static bool
is_only_for_gateways(const char *kind)
{
    return strcmp(kind, "GatewayClass") == 0 || strcmp(kind, "ReferenceGrant") == 0 ||
           strstr(kind, "ListenerSet");
}

static bool
is_applied(const struct kube *k, const char *path)
{
    for (enum kube_kind kind = KUBE_POLICY; kind < KUBE_KINDS; kind++) {
        for (const char *const *watched = k->sources[kind].watch.paths; *watched; watched++) {
            if (strcmp(*watched, path) == 0)
                return true;
        }
    }
    return false;
}

/* Finds or adds a kind. NULL: there are too many. */
static struct kube_other *
get_kind(struct kube *k, struct gs_slice group, const char *plural)
{
    struct kube_discovery *d = &k->discovery;
    struct kube_other *kind;

    for (size_t i = 0; i < d->kinds.count; i++) {
        kind = d->kinds.items[i];
        if (strcmp(kind->plural, plural) == 0 &&
            gs_slice_eq(gs_slice(kind->api, strcspn(kind->api, "/")), group))
            return kind;
    }
    if (d->kinds.count == KUBE_OTHER_KINDS_MAX) {
        (void)gs_refuse(&d->failure, GS_E_LIMIT, "there are more than %d", KUBE_OTHER_KINDS_MAX);
        return NULL;
    }
    *GS_VEC_PUSH(&d->kinds) = kind = gs_zalloc(sizeof(*kind));
    kind->kube = k;
    (void)snprintf(kind->plural, sizeof(kind->plural), "%s", plural);
    return kind;
}

/* Notes one resource of an API version. If several versions of a group have the resource, the
 * newest version is watched, because it is requested first. Subresources, whose names have a slash,
 * are skipped. */
static void
add_kind(struct kube *k, const char *api, const struct tree *resource)
{
    const char *plural = kube_text(resource, "name"), *name = kube_text(resource, "kind");
    const char *path = gs_arena_printf(&k->discovery.arena, "/apis/%s/%s", api, plural);
    struct kube_other *kind;
    bool is_other_cilium_kind = strstr(api, CILIUM_GROUP) && !strstr(name, "NetworkPolicy");

    if (!name_is_label(gs_slice_str(plural)) || is_only_for_gateways(name) || is_other_cilium_kind)
        return;
    kind = get_kind(k, gs_slice(api, strcspn(api, "/")), plural);
    if (!kind)
        return;
    if (is_applied(k, path))
        kind->applied_round = k->discovery.round;
    if (kind->round == k->discovery.round)
        return;
    kind->round = k->discovery.round;
    (void)snprintf(kind->api, sizeof(kind->api), "%s", api);
    (void)snprintf(kind->name, sizeof(kind->name), "%s", name);
    (void)snprintf(kind->path, sizeof(kind->path), "%s", path);
}

static void
add_versions(struct kube_discovery *d, const struct tree *group)
{
    const char *name = kube_text(group, "name");

    if (!is_mesh_group(gs_slice_str(name)) || !name_is_subdomain(gs_slice_str(name)))
        return;
    KUBE_EACH(v, group, "versions") {
        const char *version = kube_text(*v, "version");

        if (d->apis.count == VERSIONS_MAX)
            (void)gs_refuse(&d->failure, GS_E_LIMIT, "there are more than %d versions",
                            VERSIONS_MAX);
        else if (name_is_label(gs_slice_str(version)))
            *GS_VEC_PUSH(&d->apis) = gs_arena_printf(&d->arena, "%s/%s", name, version);
    }
}

static void
on_response(struct kube_request *r, const struct tree *t, const struct tree *item GS_UNUSED)
{
    struct kube *k = GS_CONTAINER(r, struct kube, discovery.request);
    struct kube_discovery *d = &k->discovery;

    if (d->asked == 0) {
        KUBE_EACH(group, t, "groups")
            add_versions(d, *group);
    } else {
        KUBE_EACH(resource, t, "resources")
            add_kind(k, d->apis.items[d->asked - 1], *resource);
    }
}

/* Starts a watch for each kind that this round has found, and that gossamer does not apply. If a
 * request of the round has failed, a kind that counted as applied keeps that status, because the
 * failed request may have been for the version that gossamer reads. */
static void
end_round(struct kube *k)
{
    struct kube_discovery *d = &k->discovery;

    GS_VEC_EACH_POINTER(struct kube_other, kind, &d->kinds) {
        if (kind->round != d->round || (d->has_gap && kind->is_applied))
            continue;
        kind->is_applied = kind->applied_round == d->round;
        if (!kind->is_applied && !kind->watch.events)
            start_watch(kind);
    }
    d->error = d->failure;
    d->due_ms = kube_now_ms(k) + ROUND_MS + ROUND_MS_PER_NODE * k->view.kinds[KUBE_NODE].count;
}

static void
on_done(struct kube_request *r)
{
    struct kube *k = GS_CONTAINER(r, struct kube, discovery.request);
    struct kube_discovery *d = &k->discovery;

    /* A 404 is no failure. It means that the last CRD of this API group was deleted after the
     * groups were listed. */
    if (r->error.text[0] && r->status != 404) {
        d->failure = r->error;
        d->has_gap = true;
    }
    if (d->asked < d->apis.count)
        kube_request_start(r, "GET",
                           gs_arena_printf(&d->arena, "/apis/%s", d->apis.items[d->asked++]),
                           GS_SLICE_NONE);
    else
        end_round(k);
}

/* ---- public ---- */

void
kube_ignored_init(struct kube *k)
{
    k->discovery.request =
        (struct kube_request){ &k->client, .on_envelope = on_response, .done = on_done };
    gs_arena_init(&k->discovery.arena, NULL, 0, 1024);
}

void
kube_ignored_run(struct kube *k)
{
    struct kube_discovery *d = &k->discovery;

    kube_request_expire(&d->request);
    if (kube_now_ms(k) < d->due_ms)
        return;
    d->due_ms = UINT64_MAX;
    d->round++;
    d->asked = d->apis.count = 0;
    d->failure.text[0] = '\0';
    d->has_gap = false;
    gs_arena_reset(&d->arena);
    kube_request_start(&d->request, "GET", "/apis", GS_SLICE_NONE);
}

void
kube_ignored_stop(struct kube *k)
{
    kube_request_stop(&k->discovery.request);
    for (size_t i = 0; i < k->discovery.kinds.count; i++)
        kube_watch_stop(&k->discovery.kinds.items[i]->watch);
}

void
kube_ignored_fini(struct kube *k)
{
    struct kube_discovery *d = &k->discovery;

    GS_VEC_EACH_POINTER(struct kube_other, kind, &d->kinds) {
        while (kind->objects.count > 0)
            remove_at(kind, kind->objects.count - 1);
        gs_free(kind->objects.items);
        gs_free(kind);
    }
    gs_free(d->kinds.items);
    gs_free(d->apis.items);
    gs_arena_fini(&d->arena);
}
