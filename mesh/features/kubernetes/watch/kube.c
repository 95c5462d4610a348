/* kube.c - runs the watches, and passes the changes of the view on. Start reading at on_change().
 * Services and policy reach the model at once. The tables of addresses and of workloads are built
 * as a whole, so publish() does that once for a batch of changes. */
#include "mesh/features/kubernetes/watch/kube.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/work.h>

#include "mesh/node/identity/delegated.h"
#include "mesh/node/identity/identity.h"
#include "mesh/features/kubernetes/watch/parts.h"
#include "mesh/node/instances/instances.h"
#include "mesh/node/instances/workloads.h"

#define BATCH_MS 20
#define TICK_MS 1000
/* While a pod's Namespace has not arrived, the watch of Namespaces is opened again this often. */
#define NAMESPACE_WAIT_MS 3000
/* How long a node that has a saved view waits for fresh lists at its start. */
#define FRESH_WAIT_MS 3000
#define ROOM_MS 30000        /* the pause before objects that exceeded a limit are tried again */
#define ROOM_MS_PER_NODE 250 /* that pause grows by this for each Node, to limit the total load */
#define ROOM_DOUBLINGS_MAX 6
/* Saving the view is delayed by one second for every so many EndpointSlices, so that a large view
 * is saved less often. */
#define SAVED_OBJECTS_PER_S 500

static void
run_soon(struct kube *k)
{
    if (!k->is_stopped && !gs_timer_armed(&k->batch))
        gs_loop_arm(k->node->loop, &k->batch, BATCH_MS);
}

/* ---- the file ---- */

struct view_save {
    struct gs_work work;
    struct kube *kube;
    struct state_writer writer;
    struct gs_why why;
};

static void
run_save(struct gs_work *w)
{
    struct view_save *s = GS_CONTAINER(w, struct view_save, work);
    struct state_file f = { NULL };
    struct gs_slice bytes;

    if (state_end(&s->writer, &bytes) != GS_E_OK)
        (void)gs_refuse(&s->why, GS_E_LIMIT, "the view is too large");
    else if (state_parse(bytes, STATE_CLUSTER, &f, &s->why) == GS_E_OK)
        (void)!state_save_list(&s->kube->saver, s->kube->node->config->state_dir, VIEW_FILE,
                               &(struct state_list){ STATE_CLUSTER, f.frames, f.count }, &s->why);
    state_file_fini(&f);
}

static void
save_later(struct kube *k)
{
    if (k->save_ms == 0)
        k->save_ms = kube_now_ms(k) + k->view.kinds[KUBE_SLICE].count * 1000 / SAVED_OBJECTS_PER_S;
}

static void
on_saved(struct gs_work *w)
{
    struct view_save *s = GS_CONTAINER(w, struct view_save, work);
    struct kube *k = s->kube;

    if (s->why.text[0] && !k->save_error.text[0])
        LOG_ERROR("kubernetes.not_saved", "why=\"%s\"", s->why.text);
    if (s->why.text[0])
        save_later(k);
    k->save_error = s->why;
    k->saving = NULL;
    state_writer_fini(&s->writer);
    gs_free(s);
}

static void
save(struct kube *k)
{
    struct view_save *s;

    if (k->save_ms == 0 || k->saving || !k->is_applied || k->node->duty != NODE_ACTIVE)
        return;
    k->save_ms = 0;
    k->saving = s = gs_alloc(sizeof(*s));
    *s = (struct view_save){ { run_save, on_saved }, k };
    state_writer_init(&s->writer, STATE_CLUSTER);
    view_write(&k->view, &s->writer);
    gs_work_start(k->node->loop, &s->work);
}

static void
load(struct kube *k)
{
    struct state_file f = { NULL };
    struct gs_why why = { "some objects cannot be read" };
    gs_err e = state_read(k->node->config->state_dir, VIEW_FILE, STATE_CLUSTER, &f, &why);

    k->has_saved = e == GS_E_OK && view_read(&k->view, &f);
    if (!k->has_saved && e != GS_E_NOT_FOUND)
        LOG_WARN("state.ignored", "file=" VIEW_FILE " why=\"%s\"", why.text);
    state_file_fini(&f);
}

/* ---- changes ---- */

static void
put_service(struct kube *k, const char *ns, struct gs_slice name)
{
    kube_put_service(&k->view, k->node->model, ns, name);
    node_records_flush_later(k->node->records);
}

static void
on_namespace(struct kube *k, const char *name)
{
    struct view_range services = view_within(&k->view, KUBE_SERVICE, name, NULL);

    for (size_t i = 0; i < services.count; i++)
        put_service(k, name, gs_slice_str(services.items[i]->name));
    k->pods_changed = true;
}

/* Handles a changed or deleted EndpointSlice. The table of addresses is rebuilt only if the slice
 * has a new pod address. An address that is gone stays in the table until it is rebuilt for another
 * reason. */
static void
on_slice(struct kube *k, const struct kube_object *o, bool exists)
{
    const struct cluster_table *known = snapshot_current(k->node->hub)->cluster;
    const struct kube_object *service =
        view_find(&k->view, KUBE_SERVICE, o->ns, kube_service_of(o));
    enum kube_excess excess;

    if (!service)
        return;
    excess = service->service.excess;
    put_service(k, o->ns, kube_service_of(o));
    if (service->service.selector.count == 0 || service->service.excess != excess)
        k->pods_changed |= kube_reselect(&k->view, service);
    exists = exists && service->service.selector.count > 0;
    for (size_t i = 0; exists && !k->addresses_changed && i < o->slice.endpoints.count; i++)
        k->addresses_changed = kube_is_pod_address(&o->slice.endpoints.items[i]) &&
                               !cluster_contains(known, &o->slice.endpoints.items[i].addr);
}

static void
apply(struct kube *k, const struct kube_object *before, const struct kube_object *now)
{
    const struct kube_object *o = now ? now : before;

    GS_ASSERT(o);
    if (o->kind == KUBE_NAMESPACE) {
        on_namespace(k, o->name);
    } else if (o->kind == KUBE_NODE) {
        k->zones_changed |=
            now && strcmp(before ? before->node.locality : "", now->node.locality) != 0;
        k->addresses_changed = true;
    } else if (o->kind == KUBE_SERVICE) {
        put_service(k, o->ns, gs_slice_str(o->name));
        k->pods_changed |= before && kube_reselect(&k->view, before);
        k->pods_changed |= now && kube_reselect(&k->view, now);
        k->addresses_changed = true;
    } else if (o->kind == KUBE_SLICE) {
        on_slice(k, o, now != NULL);
    } else if (o->kind == KUBE_POD) {
        if (before && now && strcmp(before->pod->spec.uid, now->pod->spec.uid) == 0) {
            now->pod->is_settled = before->pod->is_settled;
            now->pod->leave_ms = before->pod->leave_ms;
        }
        k->pods_changed = true;
    } else if (now) {
        kube_put_policy(k, o->kind, o);
    } else {
        kube_delete_policy(k, o->kind, o);
    }
}

static void
on_change(struct view *v, enum kube_kind kind, const struct kube_object *before,
          const struct kube_object *now)
{
    struct kube *k = GS_CONTAINER(v, struct kube, view);

    if (kind == KUBE_NODE && !now)
        *GS_VEC_PUSH(&k->deleted_nodes) = gs_strdup(before->name);
    save_later(k);
    if (!k->is_applied)
        return;
    apply(k, before, now);
    run_soon(k);
}

static void
publish_workloads(void *arg)
{
    struct kube *k = arg;
    struct node *n = k->node;

    if (k->is_stopped)
        return;
    kube_spire_set_pods(k);
    node_workloads_put(n->workloads, SOURCE_PODS, "(pods)", kube_workloads(&k->view, n));
    if (n->health)
        (void)node_instances_update(n);
    /* Without health checks (n->health is NULL), the node is still starting, so only publish the
     * workload table. If this process takes over from an old one, it compares the table with the
     * old process's services later. */
    else
        node_workloads_publish(n->workloads, NULL);
}

static const char *
zone(const void *self)
{
    const struct kube *k = self;
    const struct kube_object *own =
        view_find(&k->view, KUBE_NODE, "", gs_slice_str(k->node->config->node));

    return own ? own->node.locality : NULL;
}

static const char *
cluster(const void *self)
{
    return kube_cluster(self);
}

static bool
lacks_namespace(const void *self, struct gs_slice ns)
{
    const struct kube *k = self;

    return k->has_view && !view_find(&k->view, KUBE_NAMESPACE, "", ns);
}

/* Publishes this node's zone and cluster if they have changed. Gossip starts with the values that
 * are known at its start, but the watch of the Kubernetes API may find the real ones only later. */
static void
publish_own_place(struct kube *k)
{
    struct node *n = k->node;
    uint64_t own = kube_short_cluster(k);

    if (model_set_own_cluster(n->model, own)) {
        identity_set_cluster(n->identity, own);
        node_records_flush_later(n->records);
    }
    if (!n->peers.gossip || (!model_set_own_zone(n->model, gs_slice_str(features_zone(n))) &&
                             own == k->published_cluster))
        return;
    k->published_cluster = own;
    node_publish_meta(n);
    node_records_flush_later(n->records);
}

static void
publish(struct kube *k)
{
    struct node *n = k->node;

    publish_own_place(k);
    for (size_t i = 0; k->zones_changed && i < k->view.kinds[KUBE_SERVICE].count; i++) {
        const struct kube_object *o = k->view.kinds[KUBE_SERVICE].items[i];

        put_service(k, o->ns, gs_slice_str(o->name));
    }
    if (k->addresses_changed) {
        struct cluster_table *t = kube_addresses(&k->view);

        t->knocks = n->config->kubernetes.network_policy;
        /* Free old snapshots first, because each of them may keep a table of addresses in
         * memory. */
        snapshot_reap(n->hub);
        (void)snapshot_set_cluster(n->hub, t);
        cluster_unref(t);
    }
    /* Flush the model first, so that changed DestinationRules are active when the pods' workloads
     * are built below. */
    if (k->subsets_changed)
        (void)node_records_flush(n->records);
    if (k->pods_changed || k->subsets_changed) {
        k->pods_due_ms = kube_select_pods(&k->view, n, kube_has_just_joined(k), kube_now_ms(k));
        publish_workloads(k);
    }
    k->pods_changed = k->subsets_changed = k->addresses_changed = k->zones_changed = false;
}

static void
on_capture(void *arg)
{
    struct kube *k = arg;

    if (k->is_stopped ||
        k->view.is_uninstalled == node_pods_is_uninstalled(node_pods_of(k->node))) {
        publish_workloads(k);
        return;
    }
    k->view.is_uninstalled = k->pods_changed = true;
    publish(k);
}

static void
on_certificates(void *arg)
{
    struct kube *k = arg;

    if (k->is_stopped)
        return;
    if (k->is_applied)
        publish_workloads(k);
    node_on_feature_ready(k->node);
}

static void
apply_view(struct kube *k)
{
    if (!k->has_view || !k->is_attached || k->is_applied)
        return;
    for (size_t i = 0; i < k->view.kinds[KUBE_SERVICE].count; i++)
        apply(k, NULL, k->view.kinds[KUBE_SERVICE].items[i]);
    for (enum kube_kind kind = KUBE_POLICY; kind < KUBE_KINDS; kind++)
        kube_sync_policies(k, kind);
    kube_drop_restored_policies(k);
    k->view.is_uninstalled = node_pods_is_uninstalled(node_pods_of(k->node));
    k->is_applied = k->pods_changed = k->addresses_changed = true;
    if (node_pods_of(k->node))
        node_pods_on_change(node_pods_of(k->node), on_capture, k);
    save_later(k);
    publish(k);
}

static void
check_view(struct kube *k)
{
    bool is_listed = true, is_late = kube_now_ms(k) >= k->node->started_ms + FRESH_WAIT_MS;

    for (const struct kube_source *s = k->sources; s < k->sources + KUBE_KINDS; s++) {
        enum policy_kind kind = kube_resources[s - k->sources].policy;

        /* Do not wait for the list of Rollouts or Pricing objects if the server refuses it with
         * 403. `gossamer check` reports the missing permission, and running without these objects
         * allows no request that should be denied. */
        if ((kind == POLICY_ROLLOUT || kind == POLICY_PRICING) && s->watch.last_status == 403)
            continue;
        is_listed = is_listed && s->watch.is_listed;
        is_late = is_late || s->watch.error.text[0];
    }
    if (k->has_view || !(is_listed || (k->has_saved && is_late)))
        return;
    k->has_view = true;
    LOG_INFO("kubernetes.view", "source=%s services=%zu pods=%zu", is_listed ? "api" : "state_dir",
             k->view.kinds[KUBE_SERVICE].count, k->view.kinds[KUBE_POD].count);
    kube_spire_set_pods(k);
    apply_view(k);
    node_on_feature_ready(k->node);
}

static void
on_batch(struct gs_timer *t)
{
    struct kube *k = GS_CONTAINER(t, struct kube, batch);

    check_view(k);
    if (!k->is_applied || k->node->duty != NODE_ACTIVE)
        return;
    k->pods_changed |= k->pods_due_ms != 0 && kube_now_ms(k) >= k->pods_due_ms;
    for (enum kube_kind kind = KUBE_POLICY; kind < KUBE_KINDS; kind++) {
        if (k->sources[kind].follows_copies && k->sources[kind].watch.failing_ms == 0)
            kube_sync_policies(k, kind);
    }
    for (size_t i = 0; i < k->view.kinds[KUBE_POD].count; i++) {
        if (kube_awaits_namespace(&k->view, k->view.kinds[KUBE_POD].items[i]) &&
            kube_now_ms(k) > NAMESPACE_WAIT_MS)
            (void)kube_watch_confirm(&k->sources[KUBE_NAMESPACE].watch,
                                     kube_now_ms(k) - NAMESPACE_WAIT_MS);
    }
    publish(k);
    kube_writer_run(k);
    kube_taint_run(k);
}

/* An object is stored with only its metadata if its namespace has reached the size limit. This
 * function lists a kind again if such an object would now fit whole. A tenant could use that to
 * make all nodes list again and again, so the pause before the next list doubles each time. */
static void
list_again(struct kube *k, enum kube_kind kind)
{
    uint64_t pause_ms = ROOM_MS + ROOM_MS_PER_NODE * k->view.kinds[KUBE_NODE].count;
    struct kube_source *s = &k->sources[kind];

    s->relist_ms = kube_now_ms(k) + ROOM_MS;
    if (!view_has_room_again(&k->view, kind) || !kube_watch_list_again(&s->watch))
        return;
    if (kube_now_ms(k) > s->relisted_ms + (2 * pause_ms << ROOM_DOUBLINGS_MAX))
        s->doublings = 0;
    s->relisted_ms = kube_now_ms(k);
    s->relist_ms = s->relisted_ms + (pause_ms << s->doublings);
    s->doublings += s->doublings < ROOM_DOUBLINGS_MAX;
}

/* Tries again to use the objects that exceeded a limit. There may be room for them now, because
 * other objects have shrunk or gone, but the API sends no new event for an object that has not
 * changed. Passing a large Service to the model takes milliseconds, so each tick tries only one
 * Service. */
static void
use_free_room(struct kube *k)
{
    const struct view_range *services = &k->view.kinds[KUBE_SERVICE];

    if (!k->is_applied || k->node->duty != NODE_ACTIVE)
        return;
    for (enum kube_kind kind = KUBE_SERVICE; kind < KUBE_KINDS; kind++) {
        if (kube_now_ms(k) >= k->sources[kind].relist_ms)
            list_again(k, kind);
    }
    if (kube_now_ms(k) < k->room_ms)
        return;
    while (k->room_next < services->count) {
        const struct kube_object *o = services->items[k->room_next++];
        enum kube_excess excess = o->service.excess;

        if (excess == KUBE_EXCESS_NONE)
            continue;
        put_service(k, o->ns, gs_slice_str(o->name));
        if (o->service.excess != excess)
            k->pods_changed |= kube_reselect(&k->view, o);
        return;
    }
    k->room_next = 0;
    k->room_ms = kube_now_ms(k) + ROOM_MS;
}

static void
follow_held(struct kube *k)
{
    uint64_t hash = k->is_applied ? kube_hash_held(&k->view, k->node->model) : 0;

    k->pods_changed |= hash != k->held_hash;
    k->held_hash = hash;
}

static void
on_tick(struct gs_timer *t)
{
    struct kube *k = GS_CONTAINER(t, struct kube, tick);

    gs_loop_arm(k->node->loop, t, TICK_MS);
    kube_request_expire(&k->event);
    kube_request_expire(&k->status.request);
    kube_request_expire(&k->search.request);
    kube_request_expire(&k->untaint);
    kube_request_expire(&k->secret.update);
    use_free_room(k);
    follow_held(k);
    on_batch(&k->batch);
    kube_ignored_run(k);
    if (kube_now_ms(k) >= k->save_ms)
        save(k);
    if (k->is_attached && k->node->duty == NODE_ACTIVE)
        kube_secret_follow(&k->secret, k->node->identity);
}

/* ---- the watches ---- */

static struct kube *
of_watch(struct kube_watch *w)
{
    return GS_CONTAINER(w, struct kube_source, watch)->kube;
}

static enum kube_kind
kind_of(struct kube_watch *w)
{
    return (enum kube_kind)(GS_CONTAINER(w, struct kube_source, watch) - of_watch(w)->sources);
}

static void
on_put(struct kube_watch *w, const struct tree *t)
{
    view_put(&of_watch(w)->view, kind_of(w), t, w->epoch);
}

static void
on_deleted(struct kube_watch *w, const struct tree *t)
{
    view_delete(&of_watch(w)->view, kind_of(w), t);
}

static void
on_listed(struct kube_watch *w)
{
    view_sweep(&of_watch(w)->view, kind_of(w), w->epoch);
    run_soon(of_watch(w));
}

static void
on_failed(struct kube_watch *w)
{
    run_soon(of_watch(w));
}

static bool
is_empty(struct kube_watch *w)
{
    return of_watch(w)->view.kinds[kind_of(w)].count == 0;
}

static void
start_watch(struct kube *k, enum kube_kind kind)
{
    static const struct kube_watch_events events = { on_put, on_deleted, on_listed, on_failed,
                                                     is_empty };
    const struct kube_resource *r = &kube_resources[kind];
    const char *crd = r->api ? NULL : policy_kind_api(r->policy);
    struct kube_watch *w = &k->sources[kind].watch;
    struct gs_arena *a = &k->client.arena;

    k->sources[kind].kube = k;
    *w = (struct kube_watch){ kube_plural(kind), .selector = "", .is_optional = crd,
                              .events = &events };
    w->paths[0] =
        gs_arena_printf(a, "/%s%s/%s", crd ? "apis/" : "", crd ? crd : r->api, kube_plural(kind));
    for (size_t i = 0; crd && policy_kind_older(r->policy, i); i++)
        w->paths[i + 1] = gs_arena_printf(a, "/apis/%.*s/%s/%s", (int)strcspn(crd, "/"), crd,
                                          policy_kind_older(r->policy, i), kube_plural(kind));
    if (kind == KUBE_POD)
        w->selector = gs_arena_printf(a, "spec.nodeName=%s", k->node->config->node);
    kube_watch_start(w, &k->client);
}

/* ---- the feature ---- */

/* Starts to watch, but changes nothing in the node and writes no file. */
static void *
create(struct node *n)
{
    struct kube *k;

    if (!n->config->kubernetes.enabled)
        return NULL;
    k = gs_zalloc(sizeof(*k));
    k->node = n;
    k->view.changed = on_change;
    n->hides_record = kube_hides_record;
    n->may_lack_routes = kube_may_lack_routes;
    kube_client_init(&k->client, n->loop, n->config);
    kube_writer_init(k);
    kube_taint_init(k);
    kube_ignored_init(k);
    if (kube_spire_of(n))
        delegated_on_change(kube_spire_of(n), on_certificates, k);
    gs_timer_init(&k->batch, on_batch);
    gs_timer_init(&k->tick, on_tick);
    load(k);
    gs_loop_clock(n->loop);
    gs_loop_arm(n->loop, &k->tick, TICK_MS);
    for (enum kube_kind kind = 0; kind < KUBE_KINDS; kind++)
        start_watch(k, kind);
    kube_ignored_run(k);
    if (n->config->kubernetes.key_secret)
        kube_secret_start(&k->secret, &k->client);
    return k;
}

/* Returns what the node is still waiting for, or NULL if it has everything. It needs a complete
 * view of the cluster's objects, which comes from the API server's lists, or from state_dir if the
 * server does not respond. With SPIRE, it also needs the certificates of its pods. */
static const char *
lacks(const void *self)
{
    const struct kube *k = self;
    const struct delegated *spire = kube_spire_of(k->node);

    if (!k->has_view)
        return "the objects of the cluster";
    return spire && !delegated_is_ready(spire) ? "the certificates of its pods" : NULL;
}

/* The model exists now, so the view may be applied. That happens at once if the view is
 * complete. */
static void
attach(void *self)
{
    struct kube *k = self;

    k->is_attached = true;
    apply_view(k);
}

static uint64_t
stop_policy_watches(void *self)
{
    struct kube *k = self;

    for (enum kube_kind kind = KUBE_POLICY; kind < KUBE_KINDS; kind++)
        kube_watch_stop(&k->sources[kind].watch);
    return 0;
}

/* Stops the watches. From then on, this node takes policy from the copies in gossip, as a VM does.
 * But with api_policy_only the copies are not trusted, so a draining node keeps watching policy
 * until its last request has ended. */
static void
stop(void *self)
{
    struct kube *k = self;
    struct node *n = k->node;
    bool drains = n->duty == NODE_RETIRED || gs_fsm_is(&n->phase, NODE_DRAINING);

    if (k->is_stopped)
        return;
    k->is_stopped = true;
    if (!n->config->kubernetes.api_policy_only)
        n->hides_record = NULL;
    if (!n->hides_record || !drains)
        (void)stop_policy_watches(k);
    save(k);
    gs_loop_disarm(k->node->loop, &k->batch);
    gs_loop_disarm(k->node->loop, &k->tick);
    for (enum kube_kind kind = 0; kind < KUBE_POLICY; kind++)
        kube_watch_stop(&k->sources[kind].watch);
    kube_secret_stop(&k->secret);
    kube_ignored_stop(k);
    kube_request_stop(&k->event);
    kube_request_stop(&k->status.request);
    kube_request_stop(&k->search.request);
    gs_free(k->search.next_page);
    k->search.next_page = NULL;
    kube_request_stop(&k->untaint);
}

static void
free_kube(void *self)
{
    struct kube *k = self;

    for (size_t i = 0; i < k->deleted_nodes.count; i++)
        gs_free(k->deleted_nodes.items[i]);
    gs_free(k->deleted_nodes.items);
    gs_free(k->saver.hashes);
    kube_policies_fini(k);
    kube_ignored_fini(k);
    view_fini(&k->view);
    kube_client_fini(&k->client);
    gs_free(k);
}

const struct feature kube_feature = {
    .name = "kube",
    .stage = FEATURE_PREPARED,
    .create = create,
    .on_restored = attach,
    .stop = stop,
    .on_drained = stop_policy_watches,
    .free = free_kube,
    .lacks = lacks,
    .zone = zone,
    .cluster = cluster,
    .lacks_namespace = lacks_namespace,
    .mesh_id = 0x6b387331,
    .before_start = kube_fetch_key,
    .put_findings = kube_put_findings,
};
