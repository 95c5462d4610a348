/* enforce.c - enforces authorization on requests to local instances, and passes on the caller. */
#include "proxy/authz/enforce.h"

#include <stdio.h>

#include <gossamer/base/log.h>
#include <gossamer/base/path.h>
#include <gossamer/cluster.h>
#include <gossamer/workload.h>

#include "proxy/accept/callers.h"
#include "proxy/authz/mcp_hold.h"
#include "proxy/exchange/begin.h"
#include "proxy/exchange/egress.h"
#include "proxy/state/secure.h"

#define LOGGED_BYTES 120 /* of each text that a client chooses */

/* ---- who has called ---- */

static struct gs_slice
principal_of(const struct exchange *x)
{
    const struct exchange_source *s = &x->route.source;

    if (s->anonymous)
        return GS_SLICE_NONE;
    return s->node ? s->node->principal : secure_principal(x->worker, x->route.caller);
}

static struct authz_source
source_of(const struct exchange *x)
{
    const struct exchange_source *s = &x->route.source;

    if (s->anonymous || s->client.family != 0)
        return (struct authz_source){ principal_of(x), s->client, s->unidentified };
    return (struct authz_source){ principal_of(x),
                                  s->node ? s->node->addr : x->worker->root->settings.address };
}

static char *
append(char *to, struct gs_slice text)
{
    return text.len > 0 ? mempcpy(to, text.ptr, text.len) : to;
}

struct field
enforce_identity(struct exchange *x, char out[ENFORCE_IDENTITY_MAX])
{
    struct gs_slice caller = x->attempt.endpoint->local ? principal_of(x) : GS_SLICE_NONE;
    struct field f = { .id = FIELD_GOSSAMER };
    char *end = out;

    if (caller.len > 0) {
        struct gs_slice node = secure_principal(x->worker, 0);

        if (node.len + caller.len > 2 * SPIFFE_ID_MAX)
            return f;
        f.name = GS_SLICE("x-forwarded-client-cert");
        end = append(append(end, GS_SLICE("By=")), node);
        end = append(append(end, GS_SLICE(";URI=")), caller);
    } else if (x->route.source.anonymous && x->attempt.mesh) {
        f.name = GS_SLICE("gossamer-client");
        end += callers_write_client(&x->route.source, out).len;
    }
    f.value = gs_slice(out, (size_t)(end - out));
    return f;
}

/* ---- decisions ---- */

/* Without the query, which may hold secrets, and without what could forge a part of the line. */
static const char *
for_log(struct gs_slice text, char out[LOGGED_BYTES])
{
    size_t len = 0;

    for (; len < text.len && len < LOGGED_BYTES - 1 && text.ptr[len] != '?'; len++) {
        char c = text.ptr[len];

        out[len] = c > ' ' && c < 0x7f && c != '"' && c != '\\' ? c : '_';
    }
    out[len] = '\0';
    return out;
}

/* Each result has its own limit of lines, so that denials cannot displace the audit log. */
static void
log_verdict(const struct exchange *x, enum authz_result result, const char *why)
{
    char method[LOGGED_BYTES], path[LOGGED_BYTES], id[LOGGED_BYTES], line[1200];

    (void)snprintf(line, sizeof(line), "service=%s method=%s path=\"%s\" id=%s why=\"%s\"",
                   x->to.service, for_log(x->head.method, method), for_log(x->head.path, path),
                   for_log(exchange_id(x), id), why);
    if (result == AUTHZ_AUDITED)
        GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_INFO, "authz.audit", "%s", line);
    else if (result == AUTHZ_WOULD_DENY)
        LOG_INFO("authz.would_deny", "%s", line);
    else
        LOG_INFO("authz.denied", "%s", line);
}

/* Counts and logs a verdict, and ends the exchange if it forbids it. */
static void
apply_verdict(struct exchange *x, const struct endpoint *e, const struct authz_source *from,
              struct authz_verdict v)
{
    char why[AUTHZ_TEXT];
    size_t len;

    counts_add(x->worker, e->service, v, &from->addr);
    if (v.result == AUTHZ_ALLOWED || v.result == AUTHZ_WOULD_ALLOW)
        return;
    len = strlen(authz_describe(e->guard, v, from, why));
    if (v.result == AUTHZ_DENIED && !path_is_plain(path_without_query(x->head.path)))
        (void)snprintf(why + len, sizeof(why) - len, "; each reading of the path must be allowed");
    mcp_read_describe(x->head.mcp, why, sizeof(why));
    log_verdict(x, v.result, why);
    if (v.result == AUTHZ_DENIED || v.result == AUTHZ_PLAINTEXT_REFUSED)
        exchange_cut(x, v.result == AUTHZ_DENIED ? REASON_DENIED : REASON_PLAINTEXT, why);
}

/* The endpoint of the attempt in the current snapshot. NULL: policy does not protect it. */
static const struct endpoint *
current_endpoint(const struct exchange *x)
{
    const struct service *s = snapshot_service(x->worker->root, x->service_id);
    const struct unlisted *t = x->worker->root->unlisted;

    for (uint32_t i = 0; s && i < s->endpoint_count; i++) {
        if (worker_slot(x->worker, &s->endpoints[i]) == x->attempt.slot)
            return &s->endpoints[i];
    }
    for (uint32_t i = 0; t && i < t->count; i++) {
        const struct endpoint *e = &t->items[i].endpoint;

        if (slots_at(x->worker->root->slots, e->slot) == x->attempt.slot &&
            e->generation == x->attempt.slot->generation)
            return e;
    }
    return NULL;
}

/* For a call to the address of a pod, the endpoint that a new call would get. A Service that
 * selects the pod may have been created since, or may have got a policy. NULL: there is none. */
static const struct endpoint *
current_pod_endpoint(const struct exchange *x)
{
    const struct snapshot *root = x->worker->root;
    const struct workload_pod *pod =
        x->route.original.family != 0 && x->route.only && !x->route.egress
            ? workload_table_pod_at(root->workloads, &x->route.original)
            : NULL;

    return pod ? cluster_pod_target(root, pod->netns, x->route.original.port).endpoint : NULL;
}

/* In a mesh without TLS, requests of nodes are not worth counting. */
static bool
is_plaintext(const struct exchange *x)
{
    const struct exchange_source *s = &x->route.source;

    return s->anonymous ||
           (s->node && s->node->principal.len == 0 && secure_principal(x->worker, 0).len > 0);
}

static void
count_plaintext(struct exchange *x, const struct endpoint *e)
{
    const struct authz_name name = { "", "PERMISSIVE", gs_hash(e->service.ptr, e->service.len, 0) };
    struct authz_source from = source_of(x);

    counts_add(x->worker, e->service, (struct authz_verdict){ AUTHZ_PLAINTEXT, &name }, &from.addr);
}

/* The endpoint of a pod stands for all its ports. A decision points into the guard, so *copy must
 * outlive it. */
static const struct authz_guard *
guard_of(const struct exchange *x, const struct endpoint *e, struct authz_guard *copy)
{
    if (!e->local || x->route.original.family == 0)
        return e->guard;
    *copy = *e->guard;
    copy->instance = x->route.original;
    for (uint32_t i = 0; i < copy->mode_count; i++) {
        if (copy->modes[i].port == copy->instance.port)
            copy->strict = copy->modes[i].strict;
    }
    return copy;
}

static bool
passes_guard(struct exchange *x, const struct endpoint *e)
{
    struct authz_source from = source_of(x);
    struct authz_guard copy;
    struct authz_decision d =
        authz_decide(guard_of(x, e, &copy), &from, secure_trust_domain(x->worker), &x->head);

    if (d.audit)
        apply_verdict(x, e, &from, (struct authz_verdict){ AUTHZ_AUDITED, d.audit });
    if (d.dry_run.by)
        apply_verdict(x, e, &from, d.dry_run);
    apply_verdict(x, e, &from, d.enforced);
    return d.enforced.result == AUTHZ_ALLOWED;
}

/* ---- rules by MCP tool ---- */

static bool
is_read(const struct exchange *x)
{
    return x->head.mcp && !x->head.mcp->is_ignored;
}

/* Compares the best case with the worst. So an upload to another path is not held, and a caller
 * that is denied anyway cannot make this node hold its body. Leaves the best case in the head. */
static bool
depends_on_body(struct exchange *x, const struct endpoint *e)
{
    static const struct mcp_call ignored = { .is_ignored = true };
    struct authz_source from = source_of(x);
    struct authz_guard copy;
    const struct authz_guard *g = guard_of(x, e, &copy);
    struct authz_decision best, worst;

    x->head.mcp = NULL;
    worst = authz_decide(g, &from, secure_trust_domain(x->worker), &x->head);
    x->head.mcp = &ignored;
    best = authz_decide(g, &from, secure_trust_domain(x->worker), &x->head);
    return best.enforced.result == AUTHZ_ALLOWED &&
           (worst.enforced.result != AUTHZ_ALLOWED || best.enforced.by != worst.enforced.by ||
            best.dry_run.by != worst.dry_run.by || best.audit != worst.audit);
}

static void
on_body(struct exchange *x, enum hold_result result, void *arg)
{
    (void)arg;
    if (result == HOLD_TIMED_OUT) {
        exchange_fail(x, REASON_BODY_TIMEOUT, MCP_HOLD_EXPIRED);
        return;
    }
    x->head.mcp = mcp_hold_read(x, &x->head);
    attempt_continue(x);
}

/* Sets x->head.mcp. False: the request is held for that. */
static bool
read_call(struct exchange *x, const struct endpoint *e)
{
    if (is_read(x) || !depends_on_body(x, e))
        return true;
    if (mcp_hold_start(x, &x->head, on_body, NULL))
        return false;
    x->head.mcp = mcp_hold_read(x, &x->head);
    return true;
}

/* ---- admission ---- */

bool
enforce_admit(struct exchange *x)
{
    /* A held request was routed by an older snapshot, but the newest policy decides. */
    const struct endpoint *e =
        x->root == x->worker->root ? NULL : (current_pod_endpoint(x) ?: current_endpoint(x));

    if (!e)
        e = x->attempt.endpoint;
    if (e->excluded != EXCLUDE_NONE) { /* it was chosen before that was known */
        exchange_cut(x, REASON_EXCLUDED, NULL);
        return false;
    }
    gs_list_push_back(&x->worker->exchanges.admitted, &x->attempt.admitted);
    if (e->guard && e->guard->reads_mcp && !read_call(x, e))
        return false;
    if (e->local && is_plaintext(x) && !(e->guard && e->guard->strict))
        count_plaintext(x, e);
    return !e->guard || passes_guard(x, e);
}

static void
decide_again(struct exchange *x, const struct endpoint *e)
{
    struct authz_source from = source_of(x);
    struct authz_guard copy;
    struct authz_verdict v;

    if (e && e->excluded == EXCLUDE_ALL) {
        exchange_cut(x, REASON_EXCLUDED,
                     "closed by when_unhealthy: close, or by deregister --close");
        return;
    }
    if (!e || !e->guard || x->hold) /* after a hold, enforce_admit() decides */
        return;
    if (e->guard->reads_mcp && !is_read(x) && depends_on_body(x, e))
        x->head.mcp = mcp_hold_read_late(x);
    v = authz_decide(guard_of(x, e, &copy), &from, secure_trust_domain(x->worker), &x->head)
            .enforced;
    if (v.result != AUTHZ_ALLOWED)
        apply_verdict(x, e, &from, v);
}

static bool
has_changed_guards(const struct snapshot *root, const struct snapshot *previous)
{
    for (uint32_t i = 0; i < root->service_count; i++) {
        const struct service *s = root->services[i];

        if (s && (s->guarded || s->closes) && s != snapshot_service(previous, i))
            return true;
    }
    return root->unlisted != previous->unlisted;
}

void
enforce_on_snapshot(struct worker *w, const struct snapshot *previous)
{
    struct gs_list open; /* ending one exchange may end others: its mirrors */
    struct gs_list *n;
    bool new_guards =
        !gs_list_empty(&w->exchanges.admitted) && has_changed_guards(w->root, previous);
    bool new_egress = w->root->names != previous->names ||
                      w->root->settings.egress_denied != previous->settings.egress_denied;

    if (!new_guards && !new_egress)
        return;
    gs_list_init(&open);
    gs_list_splice(&open, &w->exchanges.admitted);
    while ((n = gs_list_pop_front(&open))) {
        struct exchange *x = GS_LIST_ENTRY(n, struct exchange, attempt.admitted);
        const struct service *s = snapshot_service(w->root, x->service_id);
        const struct endpoint *of_pod = new_guards ? current_pod_endpoint(x) : NULL;
        const char *details = NULL;
        enum reason r = new_guards ? egress_check(x, &details) : REASON_NONE;

        gs_list_push_back(&w->exchanges.admitted, n);
        if (r != REASON_NONE)
            exchange_cut(x, r, details);
        else if (new_egress && egress_is_revoked(x))
            exchange_cut(x, REASON_EGRESS, "no ServiceEntry allows this open call");
        else if (of_pod)
            decide_again(x, of_pod);
        else if (w->root->unlisted != previous->unlisted ||
                 (s && (s->guarded || s->closes) && s != snapshot_service(previous, x->service_id)))
            decide_again(x, current_endpoint(x));
    }
}
