/* writer.c - what one node does for the whole mesh: it copies policy into gossip for VMs, reports
 * problems and the results of rollouts as Events, writes statuses (status.c), and removes the
 * members of deleted Nodes and the overrides of former namespaces.
 *
 * That node, the writer, is the live member with the lowest id that is a Node of this cluster. The
 * writer's watch may be stale, so the next two such members, by id, do whatever is still undone
 * after a few seconds. It is safe to repeat each action. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/limits/gossip.h>

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/parts.h"
#include "mesh/node/history/journal.h"
#include "mesh/model/admin/effect.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/codec.h"
#include "mesh/node/peers/roster.h"

#define WRITERS 3
/* If a policy object is pending, its Event is sent only after this time. kubectl applies a route
 * and the subsets that it needs one after the other, so a route is often pending for a moment. */
#define PENDING_MS 3000
/* An inactive object gets its Event only after this time, because a policy is often applied
 * together with the pods that it selects. */
#define INACTIVE_MS 30000
/* Whether an object is inactive can depend on all endpoints, so only this many are examined in a
 * second. */
#define EXAMINED_PER_S 32
#define PENDING_EFFECT "It takes effect within a minute, and requests for that subset then get 503."
/* How often an Event is sent again, because the server drops it after an hour. */
#define EVENT_AGAIN_MS 600000
#define EVENT_RETRY_MS 15000
#define CONFINED_EFFECT                                                                            \
    "So the object does not apply to callers in other namespaces. If that is intended, set "       \
    "exportTo: [\".\"], or sourceNamespace in a RateLimit. If not, add its namespace to "          \
    "kubernetes.trusted_namespaces."

static bool
is_foreign(const struct kube *k, const struct roster_node *n)
{
    return model_node_is_far(k->node->model, &n->id);
}

static bool
may_write(const struct kube *k, const struct roster_node *n)
{
    return gossip_is_live(n->state) && !terms_are_limited(&n->terms) && !is_foreign(k, n) &&
           !n->is_in_other_site && view_find(&k->view, KUBE_NODE, "", n->name);
}

/* One node, the writer, copies policy into gossip for the whole mesh. Returns this node's place in
 * the line for that duty: how many eligible nodes have a lower id, but at most WRITERS. 0 means
 * that this node is the writer. */
static unsigned
rank_of(const struct kube *k)
{
    const struct roster_node *n;
    unsigned rank = 0;

    for (size_t at = 0; rank < WRITERS && roster_next(k->node->peers.members, &at, &n) &&
                        memcmp(&n->id, &k->node->id, sizeof(n->id)) < 0;)
        rank += may_write(k, n);
    return rank;
}

/* ---- changes in gossip ---- */

struct change {
    struct gossip_call call;
    struct gossip_op op; /* if op.kind is 0, the change is to forget `member` */
    struct gs_id member;
    struct gs_version if_version;
    char bytes[];
};

static void
run_change(struct gossip_call *call, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    const struct change *c = GS_CONTAINER(call, struct change, call);
    struct gossip_put_result result;
    struct gs_why why;

    if (c->op.kind == 0)
        (void)!gossip_forget(g, now_ms, &c->member);
    else if (gossip_put(g, now_ms, wall_ms, &c->op, 1, &result, &why) == GS_E_LIMIT)
        LOG_ERROR("policy.not_copied", "object=%.*s why=\"%s\"", GS_SLICE_FMT(c->op.key), why.text);
}

static void
on_changed(struct gossip_call *call)
{
    gs_free(GS_CONTAINER(call, struct change, call));
}

/* An empty value deletes the record. if_version: NULL, or the version that it must still have. */
static void
write_record(struct kube *k, enum policy_kind kind, struct gs_slice object, struct gs_slice value,
             const struct gs_version *if_version)
{
    char text[SITE_KEY_TEXT];
    struct gs_slice key = site_key(k->node->config->site, object, text);
    struct change *c = gs_alloc(sizeof(*c) + key.len + value.len);

    *c = (struct change){ { .run = run_change, .done = on_changed },
                          { (uint16_t)kind, gs_slice(c->bytes, key.len),
                            gs_slice(c->bytes + key.len, value.len), .remove = value.len == 0 } };
    memcpy(c->bytes, key.ptr, key.len);
    gs_slice_copy(c->bytes + key.len, value);
    if (if_version) {
        c->if_version = *if_version;
        c->op.if_version = &c->if_version;
    }
    gossip_loop_call(k->node->peers.gossip, &c->call);
}

/* ---- copies ---- */

static bool
can_name_cluster(const struct kube_policy *p, uint64_t cluster)
{
    return cluster != 0 && p->value.len > 0 &&
           p->value.len + CODEC_CLUSTER_BYTES <= RECORD_VALUE_MAX;
}

static bool
is_copy_current(const struct kube_policy *p, uint64_t cluster)
{
    return gs_slice_eq(gs_buf_slice(&p->value), gs_buf_slice(&p->copy)) &&
           (p->copy_cluster == cluster || !can_name_cluster(p, cluster));
}

/* Returns true if this node should write the object's copy to gossip now. A copy that another
 * cluster has written is left alone until the mesh has forgotten the last Node of that cluster. If
 * the copy has changed more recently than the object in our view, the copy's writer may have newer
 * data than we do. So in that case this node first confirms that its watch is current. */
static bool
needs_copy(struct kube *k, const struct kube_policy *p, uint64_t cluster, uint64_t wait_ms)
{
    uint64_t since_ms = p->copy_ms > p->changed_ms ? p->copy_ms : p->changed_ms;
    bool was_just_written =
        p->written_ms > p->changed_ms && kube_now_ms(k) < p->written_ms + KUBE_TURN_MS;

    if (k->sources[p->kind].follows_copies || is_copy_current(p, cluster))
        return false;
    if (p->copy.len > 0 && kube_is_foreign(k, p->copy_cluster) &&
        model_has_cluster(k->node->model, p->copy_cluster))
        return false;
    if (kube_now_ms(k) < since_ms + wait_ms || was_just_written)
        return false;
    if (p->copy_ms > p->changed_ms)
        return kube_watch_confirm(&k->sources[p->kind].watch, p->copy_ms);
    return k->sources[p->kind].watch.failing_ms == 0;
}

static int
compare_ages(const void *left, const void *right)
{
    const struct kube_policy *const *a = left, *const *b = right;

    return GS_CMP((*a)->born_hlc, (*b)->born_hlc) ?: gs_slice_cmp((*a)->name, (*b)->name);
}

/* Writes the copies that are due, the oldest object first, because age decides the precedence of
 * objects on VMs too. */
static void
write_copies(struct kube *k, uint64_t wait_ms)
{
    GS_VEC(struct kube_policy *) due = { NULL };
    uint64_t cluster = kube_short_cluster(k);

    for (size_t i = 0; i < k->policies.count; i++) {
        if (needs_copy(k, k->policies.items[i], cluster, wait_ms))
            *GS_VEC_PUSH(&due) = k->policies.items[i];
    }
    GS_VEC_SORT(&due, compare_ages);
    GS_VEC_EACH_POINTER(struct kube_policy, p, &due) {
        GS_BUF_LOCAL(copy, p->value.len + CODEC_CLUSTER_BYTES);

        if (can_name_cluster(p, cluster))
            codec_put_copy(gs_buf_slice(&p->value), cluster, &copy);
        else
            (void)gs_buf_put_slice(&copy, gs_buf_slice(&p->value));
        p->written_ms = kube_now_ms(k);
        write_record(k, kube_resources[p->kind].policy, p->key, gs_buf_slice(&copy), NULL);
    }
    gs_free(due.items);
}

/* ---- namespaces that were created again ---- */

/* May the namespace have an overridden route that does not come from this cluster? VMs and other
 * clusters use the same names for namespaces, and their routes outlive our Namespace object. */
static bool
is_shared(const struct kube *k, struct gs_slice ns)
{
    struct model_object o;

    for (size_t at = 0; model_next_object(k->node->model, &at, &o);) {
        if (o.overridden && !o.from_cluster && gs_slice_eq(o.ns, ns))
            return true;
    }
    GS_VEC_EACH_POINTER(const struct kube_policy, p, &k->policies) {
        if (p->copy.len > 0 && kube_is_foreign(k, p->copy_cluster) && gs_slice_eq(p->ns, ns))
            return true;
    }
    return k->ignored.count > 0;
}

/* An override outlives its route for ten minutes, because the route may only be getting a new name.
 * But one that is older than its Namespace was about the versions in a former namespace of that
 * name. If our clock has not even reached the creation time, it is too wrong to compare. */
static void
delete_inherited_overrides(struct kube *k)
{
    const struct model *m = k->node->model;
    struct gs_slice shared = GS_SLICE_NONE; /* the entries are sorted by namespace */

    GS_VEC_EACH(const struct override_entry, e, &m->objects.overrides.table) {
        const struct kube_object *ns = view_find(&k->view, KUBE_NAMESPACE, "", e->ns);
        char key[POLICY_KEY_TEXT];
        struct model_object o;

        if (!ns || gs_hlc_ms(e->hlc) >= ns->namespace.created_ms ||
            ns->namespace.created_ms > gs_clock_wall_ms() || gs_slice_eq(e->ns, shared))
            continue;
        gs_pulse_beat();
        if (is_shared(k, e->ns))
            shared = e->ns;
        else if (model_find_object(m, POLICY_WEIGHT_OVERRIDE, e->ns, e->name, &o))
            write_record(k, o.kind, gs_slice_str(policy_key(o.kind, o.ns, o.name, key)),
                         GS_SLICE(""), &o.active_version);
    }
}

/* ---- Events ---- */

struct event {
    const char *reason, *why, *effect; /* why is NULL if there is nothing to report */
    bool is_normal, is_pending;
    const char *run; /* of a rollout, whose next run may end for the same reason; otherwise NULL */
};

#define GETS_ALL(version)                                                                          \
    "The " version " version gets all requests from callers in the mesh. Other callers still "     \
    "reach all pods of the Service."

static struct event
rollout_event(const struct model *m, const struct kube_policy *p, struct gs_arena *a)
{
    static const struct event events[] = {
        [ROLLOUT_PENDING] = { "Pending", NULL, "The rollout starts when that is resolved.",
                              .is_pending = true },
        [ROLLOUT_REFUSED] = { "Refused", NULL, "To try again, delete it and apply it again." },
        [ROLLOUT_ENDED] = { "Ended", NULL, "The rollout no longer changes the weights." },
        [ROLLOUT_PROMOTED] = { "Promoted", NULL, GETS_ALL("new"), true },
        [ROLLOUT_ROLLED_BACK] = { "RolledBack", NULL, GETS_ALL("stable") },
        [ROLLOUT_KEPT] = { "Promoted", NULL, GETS_ALL("new") },
    };
    struct event e;
    struct rollout r;

    if (!progress_find(m, p->ns, p->name, &r) || r.state == ROLLOUT_RUNNING)
        return (struct event){ NULL };
    if (progress_is_idle(m, &r))
        return (struct event){ "Idle", KUBE_IDLE_WHY, "New labels start the next run.", true };
    e = events[r.state];
    if (r.state == ROLLOUT_ENDED && rollout_canary_has_all(m, &r))
        e = (struct event){ "Ended", NULL, GETS_ALL("new"), true };
    e.why = e.is_pending ? rollout_obstacle(m, &r, a) : gs_arena_strdup(a, r.last->reason.text);
    e.run = gs_arena_strdup(a, gs_slice_str(r.run));
    return e;
}

/* The end of an override is news only for a while, and only until the route changes again. */
static struct event
override_event(const struct kube *k, const struct kube_policy *p, struct gs_arena *a)
{
    const struct override_end *last = NULL, *e;

    for (uint64_t after = 0; (e = overrides_next_end(k->node->model, &after));) {
        if (e->route && gs_slice_eq(gs_slice_str(e->route), p->key))
            last = e;
    }
    if (!last || last->route_generation != p->generation || last->route_born_hlc != p->born_hlc ||
        kube_now_ms(k) >= last->at_ms + EVENT_AGAIN_MS)
        return (struct event){ NULL };
    return (struct event){ "OverrideEnded",
                           gs_arena_printf(a, "WeightOverride %s has ended, so %s", last->name,
                                           last->text),
                           "These are the route's own weights.", .is_normal = true };
}

static const char *
pending_outcome(const struct kube_policy *p, const struct model_object *o)
{
    if (o->state == MODEL_PENDING)
        return PENDING_EFFECT;
    return o->active ? kube_outcome_of(p) : "The object has no effect.";
}

static struct event
event_of(const struct kube *k, const struct kube_policy *p, struct gs_arena *a)
{
    const struct model *m = k->node->model;
    enum policy_kind kind = kube_resources[p->kind].policy;
    const char *confined = model_why_confined(m, kind, p->ns, p->name, a);
    const char *left_out = effect_why_left_out(m, kind, p->ns, p->name, a);
    const char *undefined = effect_why_undefined(m, kind, p->ns, p->name, a);
    const char *unpriced = effect_why_unpriced(m, kind, p->ns, p->name);
    struct model_object o;

    if (p->refusal)
        return (struct event){ "Refused", p->refusal, kube_outcome_of(p) };
    if (model_find_object(m, kind, p->ns, p->name, &o) && o.why && !o.awaits_commit)
        return (struct event){ "Pending", o.why, pending_outcome(p, &o), .is_pending = true };
    if (undefined)
        return (struct event){ "UndefinedSubset", undefined,
                               "Correct the route, or define the subset.", .is_pending = true };
    if (left_out)
        return (struct event){ "LeftOut", left_out, "What exceeds the limit has no effect there.",
                               .is_pending = true };
    if (unpriced)
        return (struct event){ "NoPrices", unpriced, kube_unpriced_advice(k, a),
                               .is_pending = true };
    if (kind == POLICY_ROLLOUT)
        return rollout_event(m, p, a);
    if (!confined && policy_kind_is_route(kind))
        return override_event(k, p, a);
    return (struct event){ "Confined", confined, CONFINED_EFFECT, .is_pending = true };
}

struct subject { /* The object that a Kubernetes Event is about. */
    const char *api, *kind;
    struct gs_slice ns, name; /* ns: empty if it has none */
    const char *uid;
    uint64_t generation;
    struct kube_report *report;
};

/* Writes a Kubernetes Event as JSON. The name of an Event depends only on its content, so if the
 * same Event is sent twice, the server refuses the duplicate. */
static void
write_event(struct json_out *j, const struct kube *k, const struct subject *p, struct event e)
{
    char text[1200];

    json_obj(j);
    json_kobj(j, "metadata");
    (void)snprintf(text, sizeof(text), "gossamer.%016" PRIx64, p->report->hash);
    json_kstr(j, "name", text);
    json_obj_end(j);
    json_kobj(j, "involvedObject");
    json_kstr(j, "apiVersion", p->api);
    json_kstr(j, "kind", p->kind);
    json_kslice(j, "namespace", p->ns);
    json_kslice(j, "name", p->name);
    json_kstr(j, "uid", p->uid);
    json_obj_end(j);
    json_kobj(j, "source");
    json_kstr(j, "component", "gossamer");
    json_kstr(j, "host", k->node->config->node);
    json_obj_end(j);
    json_kstr(j, "type", e.is_normal ? "Normal" : "Warning");
    json_kstr(j, "reason", e.reason);
    (void)snprintf(text, sizeof(text), "%s. %s", e.why, e.effect);
    json_kstr(j, "message", text);
    json_kstr(j, "firstTimestamp", gs_time_text(gs_clock_wall_ms(), text));
    json_kstr(j, "lastTimestamp", text);
    json_ku64(j, "count", 1);
    json_obj_end(j);
}

static void
report(struct kube *k, const struct subject *p, struct event e, uint64_t wait_ms)
{
    struct gs_slice ns = p->ns.len > 0 ? p->ns : GS_SLICE("default");
    const char *why = e.why;
    GS_BUF_LOCAL(body, 16384);
    char path[128];
    uint64_t hash;

    gs_pulse_beat();
    hash = why ? gs_hash(why, strlen(why), gs_hash(p->uid, strlen(p->uid), p->generation)) : 0;
    if (why && e.run)
        hash = gs_hash(e.run, strlen(e.run), hash);
    if (hash != p->report->hash && k->reported == p->report)
        k->reported = NULL;
    if (hash != p->report->hash)
        p->report->due_ms = kube_now_ms(k) + wait_ms + (e.is_pending ? PENDING_MS : 0);
    p->report->hash = hash;
    if (!why || kube_now_ms(k) < p->report->due_ms || k->event.is_active)
        return;
    p->report->due_ms = kube_now_ms(k) + EVENT_RETRY_MS;
    k->reported = p->report;
    struct json_out j = { &body };
    write_event(&j, k, p, e);
    (void)snprintf(path, sizeof(path), "/api/v1/namespaces/%.*s/events", GS_SLICE_FMT(ns));
    kube_request_start(&k->event, "POST", path, gs_buf_slice(&body));
}

static struct subject
subject_of(const struct kube_policy *p, struct kube_report *report)
{
    enum policy_kind kind = kube_resources[p->kind].policy;

    return (struct subject){
        policy_kind_api(kind), policy_kind_name(kind), p->ns, p->name, p->uid, p->generation, report
    };
}

static void
put_escaped(struct gs_buf *url, struct gs_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        unsigned char c = (unsigned char)text.ptr[i];

        (void)gs_buf_printf(url, isalnum(c) ? "%c" : "%%%02X", c);
    }
}

static void
search_pods(struct kube *k, struct kube_policy *p, const struct az_selector *s, bool is_mesh_wide)
{
    GS_BUF_LOCAL(url, 3 * OBJECT_BYTES_MAX);

    (void)gs_buf_put_str(&url, "/api/v1");
    if (!is_mesh_wide)
        (void)gs_buf_printf(&url, "/namespaces/%.*s", GS_SLICE_FMT(p->ns));
    (void)gs_buf_put_str(&url, "/pods?limit=1&labelSelector=");
    GS_VEC_EACH(const struct policy_pair, l, &s->labels) {
        (void)gs_buf_put_str(&url, l > s->labels.items ? "%2C" : "");
        put_escaped(&url, l->name);
        (void)gs_buf_put_str(&url, "%3D");
        put_escaped(&url, l->value);
    }
    put_escaped(&url, GS_SLICE("," KUBE_MESH_LABEL "!=disabled"));
    p->inactive_report.due_ms = kube_now_ms(k) + EVENT_RETRY_MS;
    k->search.of = p;
    k->search.has_found = false;
    kube_request_start(&k->search.request, "GET", gs_buf_cstr(&url), GS_SLICE(""));
}

static void
on_pod_found(struct kube_request *r, const struct tree *pod GS_UNUSED)
{
    GS_CONTAINER(r, struct kube, search.request)->search.has_found = true;
}

/* The API may return an empty page although later ones have pods. */
static void
on_pods_page(struct kube_request *r, const struct tree *envelope, const struct tree *item GS_UNUSED)
{
    struct kube *k = GS_CONTAINER(r, struct kube, search.request);
    const char *token = kube_text(envelope, "metadata.continue");
    const char *former = strstr(r->path, "&continue=");
    GS_BUF_LOCAL(url, 4 * OBJECT_BYTES_MAX);

    if (!token[0] || k->search.next_page)
        return;
    (void)gs_buf_put(&url, r->path, former ? (size_t)(former - r->path) : strlen(r->path));
    (void)gs_buf_put_str(&url, "&continue=");
    put_escaped(&url, gs_slice_str(token));
    k->search.next_page = gs_strdup(gs_buf_cstr(&url));
}

static void
on_searched(struct kube_request *r)
{
    struct kube *k = GS_CONTAINER(r, struct kube, search.request);
    struct kube_policy *p = k->search.of;
    char *next_page = k->search.next_page;
    bool goes_on = p && next_page && !k->search.has_found && !r->error.text[0];

    k->search.next_page = NULL;
    if (goes_on)
        kube_request_start(r, "GET", next_page, GS_SLICE(""));
    gs_free(next_page);
    if (goes_on)
        return;
    k->search.of = NULL;
    if (!p || r->error.text[0])
        return;
    p->no_pods_ms = k->search.has_found ? 0 : kube_now_ms(k);
    p->inactive_report.due_ms = kube_now_ms(k) + (k->search.has_found ? EVENT_AGAIN_MS : 0);
}

/* Only its own Node has the labels of a pod without a Service, so a policy for such a pod seems
 * inactive elsewhere. When the Event for that is due, we first ask the API for a pod with the
 * policy's labels that has not opted out of the mesh. Returns true until it has responded that
 * there is none. */
static bool
may_select_pods(struct kube *k, struct kube_policy *p)
{
    const struct model *m = k->node->model;
    enum policy_kind kind = kube_resources[p->kind].policy;
    bool is_mesh_wide = gs_slice_eq(p->ns, m->o.root_ns) && kind != POLICY_PEER_AUTHENTICATION;
    const struct az_selector *s;
    char ns[POLICY_KEY_TEXT];
    struct model_object o;

    if (!policy_kind_is_security(kind) || p->inactive_report.hash == 0 ||
        kube_now_ms(k) < p->inactive_report.due_ms ||
        (p->no_pods_ms > 0 && kube_now_ms(k) < p->no_pods_ms + EVENT_RETRY_MS))
        return false;
    (void)snprintf(ns, sizeof(ns), "%.*s", GS_SLICE_FMT(p->ns));
    if (!(is_mesh_wide || model_has_pods(m, p->ns) || kube_is_labelled(&k->view, ns)) ||
        !model_find_object(m, kind, p->ns, p->name, &o) || !o.active)
        return false;
    s = kind == POLICY_PEER_AUTHENTICATION ? &o.active->peer.selector : &o.active->authz.selector;
    if (s->labels.count > 0 && !k->search.request.is_active)
        search_pods(k, p, s, is_mesh_wide);
    return s->labels.count > 0;
}

static void
report_policy(struct kube *k, struct kube_policy *p, struct gs_arena *a, uint64_t wait_ms)
{
    struct subject s = subject_of(p, &p->report);
    struct event e = event_of(k, p, a);
    bool is_news = p->inactive && !(e.why && strcmp(e.why, p->inactive) == 0);

    report(k, &s, e, wait_ms);
    if (is_news && strcmp(p->inactive, EFFECT_UNSELECTED) == 0 && may_select_pods(k, p))
        return;
    s.report = &p->inactive_report;
    report(k, &s,
           (struct event){ "Inactive", is_news ? p->inactive : NULL,
                           kube_inactive_advice(k, p, p->inactive, a) },
           wait_ms + (kube_resources[p->kind].policy == POLICY_PRICING ? PENDING_MS : INACTIVE_MS));
}

/* Notes for the next few objects whether `gossamer get` calls them inactive. A Rollout is inactive
 * before and after its run, and has other Events for that. */
static void
find_inactive(struct kube *k)
{
    if (kube_now_ms(k) < k->examined_ms + 1000)
        return;
    k->examined_ms = kube_now_ms(k);
    for (size_t i = 0; i < k->policies.count && i < EXAMINED_PER_S; i++) {
        struct kube_policy *p = k->policies.items[k->examined++ % k->policies.count];
        enum policy_kind kind = kube_resources[p->kind].policy;
        struct model_object o;
        struct effect e;

        gs_pulse_beat();
        gs_free(p->inactive);
        p->inactive = NULL;
        if (!p->exists || kind == POLICY_ROLLOUT ||
            !model_find_object(k->node->model, kind, p->ns, p->name, &o))
            continue;
        e = effect_of(k->node->model, &o);
        p->inactive = effect_is_inactive(&e) ? gs_strdup(e.why) : NULL;
    }
}

/* Turns a line budget.used_up of the journal into an Event on its RateLimit. Returns false while
 * that Event has still to be sent.
 *
 * A user's name may be private, and a caller can choose it, so all users share one Event without a
 * name. Any node sends that one, because only a few nodes have a user's account, and the writers
 * need not be among them. */
static bool
report_budget(struct kube *k, unsigned rank, const struct tree *line, struct gs_arena *a)
{
    struct kube_policy *p =
        kube_find_policy(k, GS_ARENA_SLICE(a, "RateLimit/%s", kube_text(line, "policy")));
    const char *caller = kube_text(line, "caller"), *reset = kube_text(line, "reset");
    bool is_user = kube_text(line, "value")[0];
    const char *id = is_user ? reset : kube_text(line, "id");
    struct subject s;

    if (!p || !p->exists || !kube_is(line, "event", "budget.used_up") ||
        (rank >= WRITERS && !is_user))
        return true;
    s = subject_of(p, &k->budget_report);
    s.generation = gs_hash(id, strlen(id), 0); /* the same on all nodes */
    report(k, &s,
           (struct event){ "BudgetUsedUp",
                           gs_arena_printf(a, "the budget %s (%s: %s) is used up%s%s%s",
                                           kube_text(line, "limit"), kube_text(line, "unit"),
                                           kube_text(line, "allowed"), caller[0] ? " by " : "",
                                           caller, is_user ? " for at least one user" : ""),
                           gs_arena_printf(a, "Those calls get 429 until %s.", reset) },
           0);
    return k->budget_report.due_ms > kube_now_ms(k) + EVENT_RETRY_MS;
}

static void
report_budgets(struct kube *k, unsigned rank, struct gs_arena *a)
{
    struct journal_line line;

    for (uint64_t at = k->journal_at; journal_next(k->node->journal, &at, &line);) {
        if (line.time_ms + EVENT_AGAIN_MS > gs_clock_wall_ms() &&
            gs_slice_contains(line.json, "budget.used_up") &&
            !report_budget(k, rank, tree_from_json(line.json, a), a))
            return;
        k->journal_at = at;
    }
}

static void
report_ignored(struct kube *k, struct kube_other *kind, struct gs_arena *a, uint64_t wait_ms)
{
    const char *why = gs_arena_printf(a, "gossamer does not apply %s of %s", kind->name, kind->api);

    GS_VEC_EACH_POINTER(struct kube_ignored, o, &kind->objects) {
        report(k,
               &(struct subject){ .api = kind->api,
                                  .kind = kind->name,
                                  .ns = gs_slice_str(o->ns),
                                  .name = gs_slice_str(o->name),
                                  .uid = o->uid,
                                  .generation = o->restricts,
                                  .report = &o->report },
               (struct event){ "Ignored", kube_ignored_matters(k, kind, o) ? why : NULL,
                               o->restricts ? "Calls that the object would refuse are allowed."
                                            : "The object has no effect on meshed pods." },
               wait_ms);
    }
}

static void
on_reported(struct kube_request *r)
{
    struct kube *k = GS_CONTAINER(r, struct kube, event);

    /* The Events of budgets wait in one line. So give up one that its namespace refuses, for
     * example because of a quota, or else it would hold up those of other namespaces. */
    bool is_given_up = k->reported == &k->budget_report && r->status == 403;

    if (r->status / 100 != 2 && r->status != 409 && !is_given_up)
        return;
    if (k->reported)
        k->reported->due_ms = kube_now_ms(k) + EVENT_AGAIN_MS;
    kube_writer_run(k);
}

/* ---- deleted Nodes ---- */

/* Removes from the mesh the dead members that have the name of a deleted Node. A member that is
 * still alive is left until it has stopped. Returns false if no member has that name. */
static bool
forget_member(struct kube *k, struct gs_slice name, bool is_writer)
{
    const struct roster_node *n;
    bool found = false;

    for (size_t at = 0; roster_next(k->node->peers.members, &at, &n);) {
        struct change *c;

        if (!gs_slice_eq(n->name, name) || is_foreign(k, n))
            continue;
        found = true;
        if (gossip_is_live(n->state) || !is_writer)
            continue;
        LOG_INFO("kubernetes.node_deleted", "node=%.*s", GS_SLICE_FMT(name));
        c = gs_alloc(sizeof(*c));
        *c = (struct change){ { .run = run_change, .done = on_changed }, .member = n->id };
        gossip_loop_call(k->node->peers.gossip, &c->call);
    }
    return found;
}

static void
forget_deleted(struct kube *k, bool is_writer)
{
    for (size_t i = k->deleted_nodes.count; i-- > 0;) {
        struct gs_slice name = gs_slice_str(k->deleted_nodes.items[i]);

        if (!view_find(&k->view, KUBE_NODE, "", name) && forget_member(k, name, is_writer))
            continue;
        gs_free(k->deleted_nodes.items[i]);
        GS_VEC_REMOVE(&k->deleted_nodes, i);
    }
}

void
kube_writer_run(struct kube *k)
{
    unsigned rank = rank_of(k);
    GS_ARENA_LOCAL(arena, 4096);

    if (k->node->duty != NODE_ACTIVE || !gs_fsm_is(&k->node->phase, NODE_READY))
        return;
    forget_deleted(k, rank < WRITERS);
    model_speak_for_cluster(k->node->model, rank < WRITERS);
    report_budgets(k, rank, &arena);
    if (rank >= WRITERS) {
        if (k->reported != &k->budget_report)
            k->reported = NULL; /* this node is no writer, so other nodes send the Events */
        return;
    }
    write_copies(k, rank * KUBE_TURN_MS);
    (void)node_records_flush(k->node->records);
    delete_inherited_overrides(k);
    kube_status_run(k, rank);
    find_inactive(k);
    GS_VEC_EACH_POINTER(struct kube_policy, p, &k->policies) {
        if (p->exists)
            report_policy(k, p, &arena, rank * KUBE_TURN_MS);
    }
    for (size_t i = 0; i < k->discovery.kinds.count; i++)
        report_ignored(k, k->discovery.kinds.items[i], &arena, rank * KUBE_TURN_MS);
}

void
kube_writer_init(struct kube *k)
{
    k->event = (struct kube_request){ &k->client, .done = on_reported };
    k->search.request = (struct kube_request){ &k->client, .on_item = on_pod_found,
                                               .on_envelope = on_pods_page, .done = on_searched };
    kube_status_init(k);
}
