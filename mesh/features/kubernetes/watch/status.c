/* status.c - writes the status of Rollouts, RateLimits and Pricing objects, for kubectl, Argo CD
 * and Flux. Start reading at kube_status_run().
 *
 * A status only reports. It is made from the model, and the one in the API is read only to find out
 * whether it needs writing. Its conditions follow the rules of kstatus in
 * kubernetes-sigs/cli-utils: exactly one of Ready, Reconciling and Stalled is true. */
#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/parts.h"
#include "mesh/model/admin/effect.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/model/catalog/catalog.h"

#define MESSAGE_MAX 1000 /* the schema of the CRDs allows 1,024 characters */
#define EXAMINED_MAX 64  /* objects in one call, so that tenants cannot make it slow */
/* The pause before the same status is written again. Two nodes may both take themselves for the
 * writer, if they reach the API server but not each other. */
#define AGAIN_MS 15000
/* The pause if the role or the CRD is from a release without statuses. */
#define UNSUPPORTED_MS 60000

struct status {
    const char *phase;
    enum kube_condition holds;
    const char *message;
    const struct rollout *rollout; /* NULL: it is another kind, or has no valid version */
    bool is_superseded;            /* the route no longer has the weights of the rollout's result */
};

/* ---- what to report ---- */

const char *
kube_outcome_of(const struct kube_policy *p)
{
    if (!p->refusal)
        return "This version takes effect when that is resolved.";
    if (p->value.len == 0 || (p->value_closes && p->only_audits))
        return "The object has no effect.";
    if (!p->value_closes)
        return "The last good version stays in effect.";
    return kube_resources[p->kind].policy != POLICY_PEER_AUTHENTICATION
               ? "Until it is fixed, what it selects is closed."
               : "Until it is fixed, what it selects is STRICT.";
}

const char *
kube_unpriced_advice(const struct kube *k, struct gs_arena *a)
{
    return gs_arena_printf(a, "Ask for a Pricing object in the namespace %s.", k->client.ns);
}

const char *
kube_inactive_advice(const struct kube *k, const struct kube_policy *p, const char *why,
                     struct gs_arena *a)
{
    enum policy_kind kind = kube_resources[p->kind].policy;

    if (kind == POLICY_PRICING)
        return gs_arena_printf(a, "Move the object to the namespace %s.", k->client.ns);
    if (why && strcmp(why, EFFECT_HEADLESS) == 0)
        return "The object applies only to callers on VMs, until the Service has a ClusterIP.";
    if (why && strcmp(why, EFFECT_ALIAS) == 0)
        return "Name the target's Service or ServiceEntry as the host.";
    return "The object has no effect in the mesh until that changes.";
}

static const char *
pending_message(const struct model *m, const struct rollout *r, struct gs_arena *a)
{
    const char *unsafe =
        r->requested == ROLLOUT_ROLLED_BACK ? rollout_why_unsafe(m, r, r->requested, a) : NULL;

    if (unsafe)
        return gs_arena_printf(a, "the abort waits, because %s", unsafe);
    return rollout_obstacle(m, r, a) ?: "it starts as soon as most nodes have responded";
}

static const char *
running_message(const struct model *m, const struct rollout *r, struct gs_arena *a)
{
    const char *unsafe =
        r->requested != ROLLOUT_PENDING ? rollout_why_unsafe(m, r, r->requested, a) : NULL;
    const char *why = r->is_held ? "the annotation " ROLLOUT_PAUSED " is true"
                                 : gs_arena_strdup(a, r->last->reason.text);

    if (unsafe)
        why = gs_arena_printf(a, "the %s waits, because %s",
                              r->requested == ROLLOUT_PROMOTED ? "promotion" : "abort", unsafe);
    return gs_arena_printf(a, "step %u of %u: %s", r->step + 1, r->step_count, why);
}

static struct status
rollout_status(const struct model *m, const struct rollout *r, struct gs_arena *a)
{
    static const struct status by_state[] = {
        [ROLLOUT_PENDING] = { "Pending", KUBE_RECONCILING },
        [ROLLOUT_RUNNING] = { "Running", KUBE_RECONCILING },
        [ROLLOUT_REFUSED] = { "Refused", KUBE_STALLED },
        [ROLLOUT_ENDED] = { "Ended", KUBE_STALLED },
        [ROLLOUT_PROMOTED] = { "Promoted", KUBE_READY },
        [ROLLOUT_ROLLED_BACK] = { "RolledBack", KUBE_STALLED },
        [ROLLOUT_KEPT] = { "Promoted", KUBE_READY },
    };
    struct rollout_facts f = rollout_facts(m, r);
    struct status s = by_state[r->state];
    bool has_all = r->state > ROLLOUT_RUNNING && rollout_canary_has_all(m, r);

    /* New labels wait a few seconds for the rest of their commit. A pipeline that has just applied
     * them must not take the former result for theirs. */
    if (r->state > ROLLOUT_RUNNING && f.awaits_subsets)
        return (struct status){ "Pending", KUBE_RECONCILING, "new subsets are about to apply" };
    /* A commit may give both subsets the same labels. The result is then history, and a rollback
     * must not keep the application degraded. */
    if (progress_is_idle(m, r))
        return (struct status){ "Idle", KUBE_READY, KUBE_IDLE_WHY };
    s.rollout = r;
    /* The run was not needed, or an operator has finished the release by hand. */
    if (has_all && (r->state == ROLLOUT_ENDED || r->state == ROLLOUT_ROLLED_BACK))
        s.holds = KUBE_READY;
    s.is_superseded =
        f.has_route && (r->state == ROLLOUT_ROLLED_BACK ? !f.is_in_effect
                                                        : r->state >= ROLLOUT_PROMOTED && !has_all);
    if (progress_is_paused(r))
        s.phase = "Paused";
    if (r->state == ROLLOUT_PENDING)
        s.message = pending_message(m, r, a);
    else if (r->state == ROLLOUT_RUNNING)
        s.message = running_message(m, r, a);
    else if (s.is_superseded)
        s.message = gs_arena_printf(a, "%.*s; the route's weights have been changed since",
                                    GS_SLICE_FMT(r->last->reason.text));
    else if (r->requested != ROLLOUT_PENDING &&
             (r->requested == ROLLOUT_PROMOTED) != (s.holds == KUBE_READY))
        s.message = gs_arena_printf(a, "%.*s; the annotation %s came after the end",
                                    GS_SLICE_FMT(r->last->reason.text),
                                    s.holds == KUBE_READY ? ROLLOUT_ABORT : ROLLOUT_PROMOTE);
    else
        s.message = gs_arena_strdup(a, r->last->reason.text);
    if (!s.is_superseded && progress_sets_percent(r))
        s.message =
            gs_arena_printf(a, "%s; the weights apply only to callers in the mesh", s.message);
    return s;
}

/* Finds a route or a DestinationRule for the Rollout's host whose newest version is not in effect.
 * A refused one comes first. Only the Rollout's namespace counts, so that no other tenant can fail
 * a release. */
static bool
find_unapplied(const struct kube *k, const struct rollout *r, struct model_object *out)
{
    const struct model *m = k->node->model;
    const struct object_index *indexes[] = { &m->objects.destination_rules,
                                             &m->objects.virtual_services,
                                             &m->objects.connection_routes, &m->objects.http_routes,
                                             &m->objects.grpc_routes };
    struct gs_slice ns = r->object->ns, host = r->stored->active->hosts[0];
    uint64_t hash = gs_hash(host.ptr, host.len, 0);
    bool found = false;

    GS_VEC_EACH_POINTER(const struct kube_policy, p, &k->policies) {
        if (p->refusal && gs_slice_eq(p->ns, ns) &&
            GS_ANY(i, p->refused_hosts.count, p->refused_hosts.items[i] == hash) &&
            model_find_object(m, kube_resources[p->kind].policy, ns, p->name, out))
            return true;
    }
    for (size_t i = 0; i < GS_COUNT(indexes); i++) {
        struct object_range all = objects_of_host(indexes[i], host);

        for (size_t n = 0; n < all.count; n++) {
            struct model_object o;

            object_view(all.items[n].o, &o);
            if (o.state == MODEL_ACTIVE || !gs_slice_eq(o.ns, ns))
                continue;
            if (!found || o.state == MODEL_REJECTED)
                *out = o;
            found = true;
        }
    }
    return found;
}

/* The next release often changes only the subsets or the route. While that change is not in effect,
 * a pipeline must not take the result of the former release for its own. */
static struct status
release_status(const struct kube *k, const struct rollout *r, struct gs_arena *a)
{
    struct status s = rollout_status(k->node->model, r, a);
    struct model_object o;
    bool is_refused;

    if (!find_unapplied(k, r, &o))
        return s;
    is_refused = o.state == MODEL_REJECTED;
    if (!is_refused && s.holds == KUBE_RECONCILING)
        return s;
    s.phase = is_refused ? "Refused" : "Pending";
    s.holds = is_refused ? KUBE_STALLED : KUBE_RECONCILING;
    s.message = gs_arena_printf(
        a, "the newest version of %s %.*s is %s: %s", policy_kind_name(o.kind),
        GS_SLICE_FMT(o.name), is_refused ? "refused" : "pending", o.why ?: "it is about to apply");
    return s;
}

/* `r` is room for the state of a Rollout. */
static struct status
status_of(const struct kube *k, const struct kube_policy *p, struct rollout *r, struct gs_arena *a)
{
    const struct model *m = k->node->model;
    enum policy_kind kind = kube_resources[p->kind].policy;
    bool has_run = kind == POLICY_ROLLOUT && progress_find(m, p->ns, p->name, r);
    struct model_object o = { 0 };
    const char *unpriced = effect_why_unpriced(m, kind, p->ns, p->name);
    struct effect e;

    if (p->refusal)
        return (struct status){ "Refused", KUBE_STALLED,
                                gs_arena_printf(a, "%s. %s", p->refusal, kube_outcome_of(p)),
                                has_run ? r : NULL };
    if (!model_find_object(m, kind, p->ns, p->name, &o) || o.state != MODEL_ACTIVE)
        return (struct status){ "Pending", KUBE_RECONCILING, o.why ?: "it is about to apply" };
    if (has_run)
        return release_status(k, r, a);
    e = effect_of(m, &o);
    if (!effect_is_inactive(&e) && unpriced)
        return (
            struct status){ "NoPrices", KUBE_RECONCILING,
                            gs_arena_printf(a, "%s. %s", unpriced, kube_unpriced_advice(k, a)) };
    if (!effect_is_inactive(&e)) {
        const char *why = e.why[0] ? gs_arena_printf(a, "%s", e.why)
                                   : model_why_confined(m, kind, p->ns, p->name, a);

        if (!why && kind == POLICY_RATE_LIMIT)
            why = "it is in effect for the calls that pass through the mesh";
        return (struct status){ "Active", KUBE_READY, why ?: "it is in effect" };
    }
    /* A RateLimit may only be waiting for its Service, but a tenant's prices never apply. */
    return (
        struct status){ "Inactive", kind == POLICY_PRICING ? KUBE_STALLED : KUBE_RECONCILING,
                        gs_arena_printf(a, "%s. %s", e.why, kube_inactive_advice(k, p, e.why, a)) };
}

/* ---- the patch ---- */

static void
write_rollout(struct json_out *j, const struct rollout *r, bool is_superseded)
{
    uint32_t percent = progress_percent(r);
    char text[600];

    json_kstr(j, "run", r->run);
    if (is_superseded || !progress_sets_percent(r))
        return;
    json_ku64(j, "canaryWeight", percent);
    (void)snprintf(text, sizeof(text), "%.*s=%u %.*s=%u", GS_SLICE_FMT(r->last->stable.text),
                   100 - percent, GS_SLICE_FMT(r->last->canary.text), percent);
    json_kstr(j, "weights", text);
}

static void
write_status(struct json_out *j, const struct status *s, uint64_t generation,
             const struct kube_status *seen)
{
    char time[GS_TIME_TEXT];

    json_obj(j);
    json_ku64(j, "observedGeneration", generation);
    json_kstr(j, "phase", s->phase);
    if (s->rollout)
        write_rollout(j, s->rollout, s->is_superseded);
    json_karr(j, "conditions");
    for (enum kube_condition c = 0; c < KUBE_CONDITIONS; c++) {
        bool is_same = seen->since_ms[c] > 0 && seen->is_true[c] == (c == s->holds);

        json_obj(j);
        json_kstr(j, "type", kube_condition_types[c]);
        json_kstr(j, "status", c == s->holds ? "True" : "False");
        json_kstr(j, "reason", s->phase);
        json_kslice(j, "message", gs_slice(s->message, strnlen(s->message, MESSAGE_MAX)));
        json_ku64(j, "observedGeneration", generation);
        json_kstr(j, "lastTransitionTime",
                  gs_time_text(is_same ? seen->since_ms[c] : gs_clock_wall_ms(), time));
        json_obj_end(j);
    }
    json_arr_end(j);
    json_obj_end(j);
}

static uint64_t
hash_version(const struct kube_status *seen)
{
    return gs_hash(seen->version, strlen(seen->version), 0);
}

/* The patch first tests the object's resourceVersion, so a node whose watch is stale cannot replace
 * a newer status. */
static void
send_patch(struct kube *k, struct kube_policy *p, const struct kube_status *seen,
           struct gs_slice status, struct gs_arena *a)
{
    const char *path =
        gs_arena_printf(a, "/apis/%s/namespaces/%.*s/%s/%.*s/status",
                        policy_kind_api(kube_resources[p->kind].policy), GS_SLICE_FMT(p->ns),
                        kube_plural(p->kind), GS_SLICE_FMT(p->name));

    p->status.due_ms = kube_now_ms(k) + AGAIN_MS;
    p->status.version = hash_version(seen);
    p->status.has_conflict = false;
    k->status.of = p;
    k->status.replaces = seen->hash;
    kube_request_start(&k->status.request, "PATCH", path,
                       GS_ARENA_SLICE(a,
                                      "[{\"op\":\"test\",\"path\":\"/metadata/resourceVersion\","
                                      "\"value\":\"%s\"},"
                                      "{\"op\":\"add\",\"path\":\"/status\",\"value\":%.*s}]",
                                      seen->version, GS_SLICE_FMT(status)));
}

/* The writer corrects whatever differs. The next two nodes step in if it cannot, for example
 * because it is an older build. But each of them writes a status only once, or else two nodes that
 * disagree would overwrite each other for ever. */
static void
examine(struct kube *k, struct kube_policy *p, unsigned rank)
{
    GS_ARENA_LOCAL(arena, 8192);
    GS_BUF_LOCAL(text, 32768);
    const struct kube_object *o =
        view_find(&k->view, p->kind, gs_arena_strdup(&arena, p->ns), p->name);
    struct json_out j = { &text };
    struct rollout r;
    struct status s;
    uint64_t wanted;

    if (!o || !o->status.version[0])
        return;
    s = status_of(k, p, &r, &arena);
    write_status(&j, &s, p->generation, &o->status);
    wanted = kube_status_hash(tree_from_json(gs_buf_slice(&text), &arena), p->uid);
    if (wanted != p->status.wanted)
        p->status = (struct kube_status_job){ wanted, kube_now_ms(k) + rank * KUBE_TURN_MS };
    if (p->status.has_conflict && p->status.version != hash_version(&o->status))
        p->status.due_ms = 0;
    if (wanted == o->status.hash) {
        p->status.is_done = true;
        p->status.has_conflict = false;
        p->status.replaced = 0;
    } else if (kube_now_ms(k) >= p->status.due_ms &&
               (!p->status.is_done || (rank == 0 && p->status.replaced != o->status.hash))) {
        send_patch(k, p, &o->status, gs_buf_slice(&text), &arena);
    }
}

void
kube_status_run(struct kube *k, unsigned rank)
{
    size_t examined = 0;

    k->status.rank = rank;
    if (kube_now_ms(k) < k->status.paused_ms)
        return;
    for (size_t i = 0; i < k->policies.count && examined < EXAMINED_MAX; i++) {
        struct kube_policy *p;

        if (k->status.request.is_active)
            return;
        p = k->policies.items[k->status.next++ % k->policies.count];
        if (!p->exists || !kube_has_status(p->kind) || k->sources[p->kind].follows_copies ||
            k->sources[p->kind].watch.failing_ms != 0)
            continue;
        examined++;
        gs_pulse_beat();
        examine(k, p, rank);
    }
}

static void
on_patched(struct kube_request *r)
{
    struct kube *k = GS_CONTAINER(r, struct kube, status.request);
    struct kube_policy *p = k->status.of;

    k->status.of = NULL;
    if (r->status == 403) {
        k->status.paused_ms = kube_now_ms(k) + UNSUPPORTED_MS;
    } else if (p && r->status == 404) {
        p->status.due_ms = kube_now_ms(k) + UNSUPPORTED_MS;
    } else if (p && (r->status == 409 || r->status == 422)) {
        p->status.has_conflict = true;
    } else if (p && r->status / 100 == 2) {
        p->status.is_done = true;
        p->status.replaced = k->status.replaces;
    }
    /* Go on at once, because a tick for each of 1,000 objects would take too long. */
    if (r->status / 100 == 2 && k->node->duty == NODE_ACTIVE) {
        (void)node_records_flush(k->node->records);
        kube_status_run(k, k->status.rank);
    }
}

void
kube_status_init(struct kube *k)
{
    k->status.request = (struct kube_request){ &k->client, .done = on_patched };
}
