/* enforce.c - applies a ruleset to each attempt, and again to requests in flight when the policy
 * changes. Start reading at enforce_admit(). An attempt may be held twice, and starts over after
 * each hold:
 *
 *     enforce_admit() ─▶ verify the tokens ─▶ read the tool or model ─▶ decide ─▶ count and log
 *           ▲                    │                       │
 *           ├── hold for keys ◀──┘                       │
 *           └── hold for the body ◀──────────────────────┘
 *
 * An admitted attempt stays in worker.exchanges.admitted until it ends. enforce_on_snapshot() goes
 * through that list, and ends the requests that a new policy forbids. */
#include "proxy/authz/enforce.h"

#include <stdio.h>

#include <gossamer/base/log.h>
#include <gossamer/base/path.h>
#include <gossamer/cluster.h>
#include <gossamer/hidden.h>
#include <gossamer/workload.h>

#include "proxy/accept/callers.h"
#include "proxy/agents/calls/call.h"
#include "proxy/agents/calls/mcp_filter.h"
#include "proxy/agents/calls/mcp_hold.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/authz/end_user.h"
#include "proxy/authz/login.h"
#include "proxy/authz/record.h"
#include "proxy/exchange/begin.h"
#include "proxy/exchange/egress.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/origin.h"
#include "proxy/exchange/pace.h"
#include "proxy/exchange/request.h"
#include "proxy/exchange/upgrade.h"
#include "proxy/state/secure.h"

#define LOGGED_BYTES 120 /* how much is logged of each text that a client chooses */

#define KEY_NOT_FOR_CALLER                                                                         \
    "denied: this caller may not use the provider's key; run it with gossamer exec --as NAME, "    \
    "give it a service, add its user to the group of the admin socket, or name it in `from` of "   \
    "an ALLOW policy"
#define KEY_NOT_FOR_PAGE                                                                           \
    "denied: a web page may not use the provider's key; remove the Origin header, or allow that "  \
    "origin in a route's corsPolicy"

/* ---- who has called ---- */

static struct gs_slice
principal_of(const struct exchange *x)
{
    const struct exchange_source *s = &x->route.source;

    if (s->anonymous)
        return GS_SLICE_NONE;
    return s->node ? s->node->principal : secure_principal(x->worker, x->route.caller);
}

/* A peer gains nothing by a false claim here, because its own principal would pass STRICT too. */
static bool
is_on_node(struct worker *w, const struct exchange_source *s)
{
    return s->is_local && (s->node ? s->node->principal : secure_principal(w, 0)).len > 0;
}

static struct authz_source
source_of(const struct exchange *x)
{
    const struct exchange_source *s = &x->route.source;

    if (s->anonymous || s->client.family != 0)
        return (struct authz_source){ principal_of(x), s->client, s->unidentified,
                                      is_on_node(x->worker, s), x->attempt.needs_name };
    return (struct authz_source){ principal_of(x),
                                  s->node ? s->node->addr : x->worker->root->settings.address,
                                  .needs_name = x->attempt.needs_name };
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
        end = gs_slice_copy(gs_slice_copy(end, GS_SLICE("By=")), node);
        end = gs_slice_copy(gs_slice_copy(end, GS_SLICE(";URI=")), caller);
    } else if (x->route.source.anonymous && x->attempt.mesh) {
        f.name = GS_SLICE("gossamer-client");
        end += callers_write_client(&x->route.source, out).len;
    }
    GS_ASSERT(end - out <= ENFORCE_IDENTITY_MAX);
    f.value = gs_slice(out, (size_t)(end - out));
    return f;
}

/* ---- decisions ---- */

/* Copies a client's text for the log. It drops the query, which may hold secrets, and replaces the
 * characters with which a client could forge other fields of the line. */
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

/* Each kind of result is logged by a statement with its own rate limit, so that a flood of denials
 * cannot suppress the audit lines. */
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

/* Could servers read the path in several ways, or in a way that the node cannot predict? */
static bool
is_ambiguous(struct gs_slice path)
{
    struct path_readings all GS_UNINITIALIZED;

    path_readings_init(&all, path);
    return path_next_reading(&all, &path) && (!path.ptr || path_next_reading(&all, &path));
}

/* Would the policies allow the request, if it needed no key? */
static bool
lacks_only_name(const struct exchange *x, const struct endpoint *e, struct authz_source from)
{
    if (!from.needs_name)
        return false;
    from.needs_name = false;
    return authz_decide(e->ruleset, &from, secure_trust_domain(x->worker), &x->head)
               .enforced.result == AUTHZ_ALLOWED;
}

/* Counts and logs a verdict, and ends the exchange if the verdict forbids the request. */
static void
apply_verdict(struct exchange *x, const struct endpoint *e, const struct authz_source *from,
              struct authz_verdict v)
{
    char why[AUTHZ_TEXT];
    size_t len;

    counts_add(x->worker, e->service, v, from);
    if (v.result == AUTHZ_ALLOWED || v.result == AUTHZ_WOULD_ALLOW)
        return;
    if (v.result == AUTHZ_DENIED && lacks_only_name(x, e, *from))
        len = (size_t)snprintf(why, sizeof(why), KEY_NOT_FOR_CALLER);
    else
        len = strlen(authz_describe(e->ruleset, v, from, why));
    if (v.result == AUTHZ_DENIED && e->ruleset->reads_path && is_ambiguous(x->head.path))
        (void)snprintf(why + len, sizeof(why) - len,
                       "; the path is ambiguous, and each reading of it must be allowed");
    mcp_read_describe(x->head.mcp, why, sizeof(why));
    log_verdict(x, v.result, why);
    if (v.result == AUTHZ_DENIED && x->head.mcp && x->head.mcp->model_unreadable &&
        model_read_is_hidden(&x->head))
        exchange_cut(x, REASON_NEEDS_HTTP, why);
    else if (v.result == AUTHZ_DENIED || v.result == AUTHZ_PLAINTEXT_REFUSED)
        exchange_cut(x, v.result == AUTHZ_DENIED ? REASON_DENIED : REASON_PLAINTEXT, why);
}

const struct endpoint *
enforce_current_endpoint(const struct exchange *x)
{
    const struct service *s = snapshot_service(x->worker->root, x->service_id);
    const struct unlisted *t = x->worker->root->unlisted;

    for (uint32_t i = 0; s && i < s->endpoint_count; i++) {
        if (worker_tracker(x->worker, &s->endpoints[i]) == x->attempt.tracker)
            return &s->endpoints[i];
    }
    for (uint32_t i = 0; t && i < t->count; i++) {
        const struct endpoint *e = &t->items[i].endpoint;

        if (!hidden_is(&t->items[i]) &&
            trackers_at(x->worker->root->trackers, e->tracker) == x->attempt.tracker &&
            e->generation == x->attempt.tracker->generation)
            return e;
    }
    return NULL;
}

/* For a request in flight that was sent to the address of a pod, returns the target that a new
 * request to that address would get, which may be empty. The two endpoints can differ,
 * because a Service that selects the pod may have been created since the request began, or may have
 * got a policy. */
static struct pod_target
current_pod_target(const struct exchange *x)
{
    const struct snapshot *root = x->worker->root;
    const struct workload_pod *pod =
        x->route.original.family != 0 && x->route.only && !x->route.egress
            ? workload_table_pod_at(root->workloads, &x->route.original)
            : NULL;

    return pod ? cluster_pod_target(root, pod->netns, x->route.original.port)
               : (struct pod_target){ NULL };
}

/* Should the request be counted as plaintext? In a mesh without TLS, all requests of other nodes
 * are plaintext, so those are not counted. */
static bool
is_plaintext(const struct exchange *x)
{
    const struct exchange_source *s = &x->route.source;

    return source_is_plaintext(s) ||
           (s->node && s->node->principal.len == 0 && secure_principal(x->worker, 0).len > 0);
}

static void
count_plaintext(struct exchange *x, const struct endpoint *e)
{
    const struct authz_name name = { "", "PERMISSIVE", gs_hash(e->service.ptr, e->service.len, 0) };
    struct authz_source from = source_of(x);

    counts_add(x->worker, e->service, (struct authz_verdict){ AUTHZ_PLAINTEXT, &name }, &from);
}

/* Returns the ruleset for this request. A pod has one endpoint for all its ports, so its ruleset is
 * copied to *copy, and adjusted to the port that was called. A decision points into the ruleset, so
 * *copy must outlive the decision. */
static const struct authz_ruleset *
ruleset_of(const struct exchange *x, const struct endpoint *e, struct authz_ruleset *copy)
{
    if (!e->local || x->route.original.family == 0)
        return e->ruleset;
    *copy = *e->ruleset;
    copy->instance = x->route.original;
    for (uint32_t i = 0; i < copy->mode_count; i++) {
        if (copy->modes[i].port == copy->instance.port)
            copy->strict = copy->modes[i].strict;
    }
    return copy;
}

/* ---- tokens ---- */

/* Must the request's tokens be verified? They need not be if the request came as plaintext and the
 * mTLS mode is STRICT, because it is then refused anyway. */
static bool
reads_tokens(const struct authz_ruleset *g, const struct authz_source *from)
{
    return g->jwt_rule_count > 0 && !(g->strict && authz_is_plaintext(from));
}

/* Refuses a request for its token. The refusal is counted under its cause, such as "expired",
 * instead of a rule. */
static void
refuse_token(struct exchange *x, const struct endpoint *e, const struct authn_result *r)
{
    struct authz_name cause = { r->rule->name.policy, authn_fault_label(r->fault) };
    char why[AUTHZ_TEXT];

    cause.id = gs_hash(cause.policy, strlen(cause.policy),
                       gs_hash(e->service.ptr, e->service.len, r->fault));
    counts_add(x->worker, e->service, (struct authz_verdict){ AUTHZ_TOKEN_REFUSED, &cause }, NULL);
    log_verdict(x, AUTHZ_TOKEN_REFUSED, authn_describe(r, why));
    exchange_cut(x, authn_reason(r), why);
}

static struct step_result
on_keys(struct exchange *x GS_UNUSED, enum hold_result result GS_UNUSED, void *arg GS_UNUSED)
{
    /* The result does not matter, because after a timeout end_user_ask_keys() returns 0, and so the
     * request does not wait again. */
    return step_then(THEN_AGAIN);
}

static struct step_result
admit_tokens(struct exchange *x, const struct endpoint *e, struct authz_source *from,
             struct authn_result *r)
{
    bool has_waited = x->user && x->user->deadline_ms > 0;
    struct head original;
    uint64_t wait_ms;

    end_user_verify(x, e->ruleset, &original, r);
    if (r->fault != JWT_VALID && (wait_ms = end_user_ask_keys(x, r)) > 0) {
        (void)hold_start(x, WAIT_KEYS, wait_ms, on_keys, NULL);
        gs_list_push_back(&x->worker->exchanges.keyless, &x->hold->link);
        if (!has_waited)
            hold_report(x, WAIT_KEYS);
        return step_then(THEN_WAIT);
    }
    if (r->fault != JWT_VALID) {
        record_refused(x, e, from);
        refuse_token(x, e, r);
        return step_then(THEN_ENDED);
    }
    if (!end_user_edit(x, e->ruleset, r))
        return step_refuse(REASON_HEAD_TOO_LARGE, "with the claims of its token");
    if (has_waited)
        hold_report(x, WAIT_NONE);
    authn_vouch(r, from);
    x->user->metadata = r->is_for_login ? login_metadata(x, e->ruleset) : GS_SLICE_NONE;
    return step_then(THEN_NEXT);
}

/* Verifies the tokens of a request in flight again, because the policy has changed. *h gets the
 * head as the new policy would have edited it. Returns false if the exchange has failed, or if the
 * decision has to wait for the keys of a new issuer. */
static bool
review_tokens(struct exchange *x, const struct endpoint *e, struct authz_source *from,
              struct authn_result *r, struct head *h, struct gs_arena *arena)
{
    end_user_verify(x, e->ruleset, h, r);
    x->user->is_undecided = r->fault != JWT_VALID && r->lacks_first_keys;
    if (r->fault != JWT_VALID && !x->user->is_undecided)
        refuse_token(x, e, r);
    r->count = r->fault == JWT_VALID ? r->count : 0;
    /* While the request waits for a slot or a connection, its head can still be edited. */
    if (x->step < STEP_SEND && x->root && !end_user_edit(x, e->ruleset, r)) {
        exchange_fail(x, REASON_HEAD_TOO_LARGE, "with the claims of its token");
        return false;
    }
    /* The request's trailers may have arrived before this policy did, and may still be waiting to
     * be sent. */
    if (x->body.trailers)
        enforce_on_trailers(x, x->body.trailers);
    if (r->fault != JWT_VALID)
        return false;
    /* A decision without the edits would see the client's own claim headers. */
    if (!authn_edit(e->ruleset, r, h, arena)) {
        exchange_cut(x, REASON_HEAD_TOO_LARGE, "with the claims of its token");
        return false;
    }
    authn_vouch(r, from);
    return true;
}

/* Resumes all requests that wait for keys. One whose key is still missing is held again. */
static void
release_keyless(struct worker *w)
{
    struct gs_list waiting, *n;

    gs_list_init(&waiting);
    gs_list_splice(&waiting, &w->exchanges.keyless);
    while ((n = gs_list_pop_front(&waiting))) {
        struct hold *h = GS_LIST_ENTRY(n, struct hold, link);

        GS_ASSERT(h->exchange->hold == h); /* a hold leaves the list when it ends */
        hold_end(h->exchange, HOLD_RELEASED);
    }
}

/* ---- rules by MCP tool or by model ---- */

static bool
is_read(const struct exchange *x, const struct authz_ruleset *g)
{
    return x->head.mcp && !x->head.mcp->is_ignored && !(x->head.mcp->unread & g->reads_body);
}

static const struct mcp_call ignored_call = { .is_ignored = true };

/* Returns true if the request's body could change the decision, in which case the request has to
 * wait for its body. To find out, we decide twice: once as if all conditions on the body were in
 * the request's favor, and once as if all were against it. As a result, an upload to a path without
 * such conditions does not wait, and a caller that is denied anyway cannot make this node buffer
 * its body. */
static bool
depends_on_body(const struct exchange *x, const struct authz_ruleset *g,
                const struct authz_source *from, struct head h)
{
    struct authz_decision best, worst;

    h.mcp = NULL;
    worst = authz_decide(g, from, secure_trust_domain(x->worker), &h);
    h.mcp = &ignored_call;
    best = authz_decide(g, from, secure_trust_domain(x->worker), &h);
    if (best.enforced.result != AUTHZ_ALLOWED)
        return false;
    return worst.enforced.result != AUTHZ_ALLOWED || best.enforced.by != worst.enforced.by ||
           best.dry_run.by != worst.dry_run.by || best.audit != worst.audit;
}

static struct step_result
on_body(struct exchange *x GS_UNUSED, enum hold_result result, void *arg GS_UNUSED)
{
    return result == HOLD_TIMED_OUT ? step_refuse(REASON_BODY_TIMEOUT, MCP_HOLD_EXPIRED)
                                    : step_then(THEN_AGAIN);
}

/* Sets x->head.mcp to the tool or model that the request calls, or waits for its body. */
static struct step_result
read_call(struct exchange *x, const struct authz_ruleset *g, const struct authz_source *from)
{
    if (is_read(x, g))
        return step_then(THEN_NEXT);
    request_set_call(x, &ignored_call);
    if (!depends_on_body(x, g, from, x->head))
        return step_then(THEN_NEXT);
    if (upgrade_is_optional(x->head.upgrade))
        request_drop_upgrade(x);
    if (mcp_hold_lacks_body(x, &x->head, g->reads_body))
        return mcp_hold_start(x, WAIT_AUTHORIZE_BODY, &x->head, g->reads_body, on_body);
    if (!pace_take(x, x->body.kept.len))
        return hold_for_turn(x, WAIT_AUTHORIZE_BODY, x->body.kept.len, on_body, NULL);
    request_set_call(x, mcp_hold_read(x, &x->head, g->reads_body));
    return step_then(THEN_NEXT);
}

/* Gives mcp_filter.c the current policy and the caller's tokens, to filter a list in the response.
 * A token that was valid at the start of the request still counts. */
static void
find_policy(struct exchange *x, struct mcp_policy *out)
{
    const struct endpoint *e = current_pod_target(x).endpoint ?: enforce_current_endpoint(x);
    struct head original;

    out->ruleset = e && e->ruleset ? ruleset_of(x, e, &out->copy) : NULL;
    out->from = source_of(x);
    out->domain = secure_trust_domain(x->worker);
    if (!out->ruleset || !reads_tokens(out->ruleset, &out->from))
        return;
    end_user_verify(x, out->ruleset, &original, &out->tokens);
    out->from.tokens = out->tokens.tokens;
    out->from.token_count = out->tokens.fault == JWT_VALID ? out->tokens.count : 0;
}

/* ---- the Host of a forwarded port's client ---- */

/* The policy has allowed the request under the name of the port's service. But it may keep this
 * caller from another Host, such as admin.example, and then the instance must not get that one. An
 * address only stands for the forwarded port, so no ALLOW rule has to list it. But a rule may
 * exclude it with notHosts, and a limited node could claim such a port for any request. */
static void
review_client_host(struct exchange *x, const struct authz_ruleset *g,
                   const struct authz_source *from, struct head h)
{
    struct authz_verdict v;
    bool is_port = !x->route.source.is_untrusted && origin_host_is_address(x->route.client_host);

    h.authority = x->route.client_host;
    h.mcp = is_read(x, g) ? h.mcp : NULL;
    v = authz_decide(g, from, secure_trust_domain(x->worker), &h).enforced;
    if (v.result != AUTHZ_ALLOWED &&
        (v.by != &g->fallback || !is_port || authz_excludes_host(g, h.authority)))
        x->route.client_host = GS_SLICE_NONE;
}

/* ---- attempts, and open requests ---- */

static bool
would_deny(const struct authz_decision *d)
{
    return d->dry_run.by && d->dry_run.result == AUTHZ_WOULD_DENY;
}

/* This runs again after each hold, so it counts nothing until the last hold is over. Tokens are
 * verified first, because they may decide whether the body matters. */
static struct step_result
pass_ruleset(struct exchange *x, const struct endpoint *e)
{
    struct authz_source from = source_of(x);
    struct authz_ruleset copy;
    const struct authz_ruleset *g = ruleset_of(x, e, &copy);
    struct authn_result tokens;
    struct authz_decision d;
    struct step_result r;

    if (reads_tokens(g, &from) && (r = admit_tokens(x, e, &from, &tokens)).then != THEN_NEXT)
        return r;
    if (g->reads_body && (r = read_call(x, g, &from)).then != THEN_NEXT)
        return r;
    if (x->user && x->body.trailers)
        enforce_on_trailers(x, x->body.trailers);
    if (e->local && is_plaintext(x) && !e->ruleset->strict)
        count_plaintext(x, e);
    for (uint32_t i = 0; i < from.token_count; i++)
        counts_add(x->worker, e->service,
                   (struct authz_verdict){ AUTHZ_TOKEN_ACCEPTED, &from.tokens[i].rule->name },
                   NULL);
    d = authz_decide(g, &from, secure_trust_domain(x->worker), &x->head);
    if (x->route.client_host.len > 0)
        review_client_host(x, g, &from, x->head);
    if (d.audit)
        apply_verdict(x, e, &from, (struct authz_verdict){ AUTHZ_AUDITED, d.audit });
    if (d.dry_run.by)
        apply_verdict(x, e, &from, d.dry_run);
    x->attempt.would_be_denied = would_deny(&d);
    if (d.enforced.result != AUTHZ_ALLOWED)
        record_refused(x, e, &from);
    else
        record_allowed(x, e, &from);
    if (d.enforced.result == AUTHZ_DENIED && from.token_count > 0)
        login_ask_for_scopes(x, g, &from, secure_trust_domain(x->worker));
    apply_verdict(x, e, &from, d.enforced);
    if (g->reads_body && d.enforced.result == AUTHZ_ALLOWED)
        mcp_filter_start(x, g, find_policy);
    return step_then(d.enforced.result == AUTHZ_ALLOWED ? THEN_NEXT : THEN_ENDED);
}

static struct step_result
refuse_key(struct exchange *x, const struct endpoint *e, const char *why)
{
    struct authz_source from = source_of(x);

    record_refused(x, e, &from);
    log_verdict(x, AUTHZ_DENIED, why);
    return step_refuse(REASON_DENIED, why);
}

/* The bytes of a tunnel get no key. */
static enum key_use
key_use_of(const struct exchange *x)
{
    const struct origin *o = x->attempt.endpoint->origin;

    if (!o || x->route.source.key_use == KEY_ALLOWED || x->head.is_connect || !origin_has_key(o))
        return KEY_ALLOWED;
    return x->route.source.key_use;
}

struct step_result
enforce_admit(struct exchange *x)
{
    enum key_use key_use = key_use_of(x);
    const struct endpoint *e = NULL;
    struct authz_source from;

    /* A held request was routed by an older snapshot, but the newest policy decides. */
    if (x->root != x->worker->root)
        e = current_pod_target(x).endpoint ?: enforce_current_endpoint(x);
    if (!e)
        e = x->attempt.endpoint;
    if (e->excluded != EXCLUDE_NONE) /* the endpoint was excluded after it had been chosen */
        return step_refuse(REASON_EXCLUDED, NULL);
    x->attempt.needs_name = key_use == KEY_IF_NAMED;
    if (key_use == KEY_NEVER || (key_use == KEY_IF_NAMED && !e->ruleset))
        return refuse_key(x, e, key_use == KEY_NEVER ? KEY_NOT_FOR_PAGE : KEY_NOT_FOR_CALLER);
    if (!gs_list_linked(&x->attempt.admitted)) /* it is linked after a wait */
        gs_list_push_back(&x->worker->exchanges.admitted, &x->attempt.admitted);
    if (e->ruleset)
        return pass_ruleset(x, e);
    if (e->local && is_plaintext(x))
        count_plaintext(x, e);
    /* No policy can apply to a host that is no service, or to a pod that is not in the mesh. */
    if (x->route.egress || (e->origin && !e->origin->is_target && !x->route.service->has_entry))
        return step_then(THEN_NEXT);
    x->attempt.would_be_denied = false;
    from = source_of(x);
    record_allowed(x, e, &from);
    return step_then(THEN_NEXT);
}

static bool
allows_any(struct worker *w, const struct endpoint *e, struct authz_source from,
           const struct exchange_source *s)
{
    static const struct head any = { .path = { "/", 1 } };

    from.waiver = s->is_untrusted ? AUTHZ_WAIVE_HEAD : AUTHZ_WAIVE_REQUEST;
    return !e->ruleset ||
           authz_decide(e->ruleset, &from, secure_trust_domain(w), &any).enforced.result ==
               AUTHZ_ALLOWED;
}

bool
enforce_may_admit(struct worker *w, const struct endpoint *e, const struct exchange_source *s)
{
    struct authz_source from = { .principal = s->anonymous ? GS_SLICE_NONE : s->node->principal,
                                 .addr =
                                     s->anonymous || s->client.family ? s->client : s->node->addr,
                                 .unidentified = s->unidentified,
                                 .is_on_node = is_on_node(w, s) };

    return allows_any(w, e, from, s);
}

bool
enforce_may_admit_caller(const struct exchange *x, const struct endpoint *e)
{
    return allows_any(x->worker, e, source_of(x), &x->route.source);
}

/* Admits the request only if the calling pod itself has been identified. A certificate for its
 * service account is not enough, because that may have been issued for another pod. */
struct step_result
enforce_admit_pod(struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    struct worker *w = x->worker;
    const struct pod_caller *p;

    if (w->secure.trust->level != TRUST_ISSUED ||
        (e->origin && !e->origin->is_target && !e->ruleset))
        return step_then(THEN_NEXT);
    p = workload_table_pod(w->root->workloads, x->route.source.netns);
    if ((!p || p->pod->identity == POD_IDENTIFIED) && secure_principal(w, x->route.caller).len > 0)
        return step_then(THEN_NEXT);
    return step_refuse(
        REASON_DENIED,
        gs_arena_printf(
            &x->arena,
            "SPIRE has issued no certificate for this pod; register its service account "
            "%.120s for this Node, and see gossamer check",
            worker_caller(w, x->route.caller)->account));
}

void
enforce_on_trailers(struct exchange *x, struct head *t)
{
    const struct endpoint *e = NULL;

    if (x->attempt.tracker)
        e = current_pod_target(x).endpoint ?: enforce_current_endpoint(x);
    for (struct field *f = t->fields; f < t->fields + t->count; f++)
        f->dropped = f->dropped || !e || (e->ruleset && authn_uses_header(e->ruleset, f->name));
}

static void decide_again(struct exchange *x, const struct endpoint *e);

static void
decide_in_turn(struct exchange *x)
{
    if (gs_list_linked(&x->attempt.admitted))
        decide_again(x, current_pod_target(x).endpoint ?: enforce_current_endpoint(x));
}

/* A new policy may need the bodies of very many open requests. Those that this turn cannot read are
 * judged by their heads for now, and again when their turn has come. */
static const struct mcp_call *
read_call_late(struct exchange *x, const struct authz_ruleset *g)
{
    if (!x->request_ended || pace_take(x, x->body.kept.len))
        return mcp_hold_read_late(x, g->reads_body);
    pace_later(x, x->body.kept.len, decide_in_turn);
    return &ignored_call;
}

bool
enforce_before_send(struct exchange *x)
{
    return !pace_run_now(x, decide_in_turn) || gs_list_linked(&x->attempt.admitted);
}

static void
decide_again(struct exchange *x, const struct endpoint *e)
{
    struct authz_source from = source_of(x);
    struct authz_decision d = { .enforced = { AUTHZ_ALLOWED } };
    const struct authz_ruleset *g;
    struct authz_ruleset copy;
    struct authn_result tokens;
    struct head h = x->head;
    GS_ARENA_LOCAL(arena, 2048);

    if (e && e->excluded == EXCLUDE_ALL) {
        exchange_cut(x, REASON_EXCLUDED,
                     "closed by when_unhealthy: close, or by deregister --close");
        return;
    }
    if (e && e->local && e->tier == TIER_LOST && call_only_listens(x)) {
        /* A stream that only listens never ends by itself, so `deregister` would wait for it in
         * vain. We end it, and its client reconnects. */
        exchange_end_stream(x);
        return;
    }
    /* A request that still waits in STEP_AUTHORIZE needs no decision here, because that step runs
     * again. */
    if (!e || !e->ruleset || x->step <= STEP_AUTHORIZE)
        return;
    g = ruleset_of(x, e, &copy);
    if (!reads_tokens(g, &from) || review_tokens(x, e, &from, &tokens, &h, &arena)) {
        if (g->reads_body && !is_read(x, g)) {
            h.mcp = depends_on_body(x, g, &from, h) ? read_call_late(x, g) : &ignored_call;
            request_set_call(x, h.mcp);
        }
        d = authz_decide(g, &from, secure_trust_domain(x->worker), &h);
        if (x->route.client_host.len > 0)
            review_client_host(x, g, &from, h);
    }
    /* A pool of connections to a database may never open a new one, so a dry run must count those
     * that are open. This runs after each change of the service, but counts an attempt only
     * once. */
    if (d.enforced.result != AUTHZ_ALLOWED) {
        apply_verdict(x, e, &from, d.enforced);
    } else if (would_deny(&d) && !x->attempt.would_be_denied) {
        x->attempt.would_be_denied = true;
        apply_verdict(x, e, &from, d.dry_run);
    }
}

/* Returns true if the service has changed since the snapshot `previous`, and has a policy or an
 * excluded endpoint that could end requests in flight. s may be NULL. */
static bool
needs_review(const struct service *s, const struct snapshot *previous, uint32_t id)
{
    return s && (s->has_rulesets || s->closes) && s != snapshot_service(previous, id);
}

static bool
has_changed_rulesets(const struct snapshot *root, const struct snapshot *previous)
{
    return GS_ANY(i, root->service_count, needs_review(root->services[i], previous, i)) ||
           root->unlisted != previous->unlisted;
}

void
enforce_on_snapshot(struct worker *w, const struct snapshot *previous)
{
    /* Ending one exchange may also end its mirrors, which removes them from the list. So instead of
     * iterating over the list, we move the exchanges to `open`, and take them from there one by
     * one. */
    struct gs_list open;
    struct gs_list *n;
    bool new_rulesets =
        !gs_list_empty(&w->exchanges.admitted) && has_changed_rulesets(w->root, previous);
    bool new_egress = w->root->names != previous->names ||
                      w->root->settings.egress_denied != previous->settings.egress_denied;
    bool new_keys = w->root->keys != previous->keys;
    /* A tunnel may have been opened to the port of a command just before that was registered. */
    bool new_leases =
        w->root->workloads != previous->workloads && w->root->workloads->leases.count > 0;

    if (new_rulesets || new_keys)
        release_keyless(w);
    if (!new_rulesets && !new_egress && !new_keys && !new_leases)
        return;
    gs_list_init(&open);
    gs_list_splice(&open, &w->exchanges.admitted);
    while ((n = gs_list_pop_front(&open))) {
        struct exchange *x = GS_LIST_ENTRY(n, struct exchange, attempt.admitted);
        const struct service *s = snapshot_service(w->root, x->service_id);
        bool has_keys_now = new_keys && x->user && x->user->is_undecided;
        struct pod_target of_pod =
            new_rulesets || has_keys_now ? current_pod_target(x) : (struct pod_target){ NULL };
        const char *details = NULL;
        enum reason r = new_rulesets || new_leases ? egress_check(x, &details) : REASON_NONE;

        gs_list_push_back(&w->exchanges.admitted, n);
        if (r != REASON_NONE)
            exchange_cut(x, r, details);
        else if (new_egress && egress_is_revoked(x))
            exchange_cut(x, REASON_EGRESS, "no ServiceEntry allows this open call");
        else if (of_pod.is_closed)
            exchange_cut(x, REASON_DENIED, HIDDEN_WHY);
        else if (of_pod.endpoint)
            decide_again(x, of_pod.endpoint);
        else if (has_keys_now || w->root->unlisted != previous->unlisted ||
                 needs_review(s, previous, x->service_id))
            decide_again(x, enforce_current_endpoint(x));
    }
}
