/* predict.c - predicts what a policy does with calls that were seen. Start reading at
 * predict_change().
 *
 * Suppose that a service has a rule about paths, and an operator turns on STRICT. No call is then
 * certainly allowed, because the history has no paths. But a warning about each of them would be of
 * no use, since the change cannot affect them. So an uncertain call is reported only if a rule that
 * the change adds or removes may match it. */
#include "mesh/node/api/preview/predict.h"

#include <stdio.h>

#include <gossamer/authn.h>
#include <gossamer/base/pulse.h>
#include <gossamer/cluster.h>
#include <gossamer/head.h>
#include <gossamer/mcp_call.h>
#include <gossamer/stats.h>

#include "mesh/model/compile/compare.h"
#include "mesh/model/records/endpoints.h"

/* A server may have several agents, each with a card under its own path. */
const char *const predict_start_paths[] = { "*/.well-known/agent-card.json",
                                            "*/.well-known/agent.json", /* A2A before 0.3 */
                                            "/.well-known/oauth-*", NULL };

/* The rulesets of one endpoint. The last three are made from the rules of the first two. */
struct place {
    bool is_known; /* its labels are, so its rulesets could be built */
    bool is_pod;   /* it stands for the ports of a pod that no Service has */
    bool is_affected, has_other_tokens;
    uint64_t admission_id; /* see predict_admission_id() */
    uint64_t id;           /* see predict_place_id() */
    struct authz_ruleset before, after;
    struct authz_ruleset admitting; /* the ALLOW rules of `before` */
    struct authz_ruleset admitting_after;
    struct authz_ruleset new_denials, lost_permissions;
};

void
predict_init(struct predictor *p, const struct model *m, const struct model_trial *t,
             struct gs_slice domain)
{
    *p = (struct predictor){ .model = m, .trial = t, .domain = domain };
    gs_arena_init(&p->arena, NULL, 0, 16384);
}

void
predict_fini(struct predictor *p)
{
    gs_map_fini(&p->places);
    gs_arena_fini(&p->arena);
}

/* ---- how two rulesets differ ---- */

static bool
has_other_tokens(const struct predictor *p, const struct place *at)
{
    if (at->before.jwt_rule_count != at->after.jwt_rule_count)
        return true;
    for (uint32_t i = 0; i < at->after.jwt_rule_count; i++) {
        struct gs_slice name = gs_slice_str(at->after.jwt_rules[i]->name.policy), ns;

        (void)gs_slice_cut(&name, '/', &ns);
        if (at->before.jwt_rules[i]->name.id != at->after.jwt_rules[i]->name.id ||
            model_trial_writes(p->trial, POLICY_REQUEST_AUTHENTICATION, ns, name))
            return true;
    }
    return false;
}

static bool
has_other_rules(struct predictor *p, const struct place *at)
{
    bool opens_or_closes = !at->admitting.policy_count != !at->admitting_after.policy_count;
    bool denies_more = at->new_denials.policy_count + at->lost_permissions.policy_count > 0;

    return opens_or_closes || denies_more ||
           compare_select(&at->before, AUTHZ_DENY, &at->after, &p->arena).policy_count > 0 ||
           compare_select(&at->after, AUTHZ_ALLOW, &at->before, &p->arena).policy_count > 0;
}

static void
compare_rulesets(struct predictor *p, struct place *at)
{
    at->admitting_after = compare_select(&at->after, AUTHZ_ALLOW, NULL, &p->arena);
    at->new_denials = compare_select(&at->after, AUTHZ_DENY, &at->before, &p->arena);
    at->lost_permissions = compare_select(&at->before, AUTHZ_ALLOW, &at->after, &p->arena);
    at->has_other_tokens = has_other_tokens(p, at);
    at->is_affected =
        at->has_other_tokens || !at->before.strict != !at->after.strict || has_other_rules(p, at);
}

/* ---- endpoints ---- */

static void
read_labels(struct gs_slice rest, struct endpoint *e, struct gs_arena *a)
{
    struct label *labels = gs_arena_alloc(a, (rest.len / 2 + 1) * sizeof(*labels));
    struct label l;

    e->labels = labels;
    while (gs_slice_cut(&rest, ',', &l.value)) {
        if (gs_slice_cut(&l.value, '=', &l.name) && l.value.ptr)
            labels[e->label_count++] = l;
    }
}

static uint64_t
admission_id_of(const struct authz_ruleset *admitting, const struct seen_call *c)
{
    const struct gs_slice service = c->texts[SEEN_SERVICE], port = c->texts[SEEN_PORT];
    uint64_t id = gs_hash(port.ptr, port.len, gs_hash(service.ptr, service.len, 0));

    for (uint32_t i = 0; i < admitting->policy_count; i++) {
        const struct authz_policy *policy = admitting->policies[i];

        GS_EACH(const struct authz_rule, u, policy->rules, policy->rule_count)
            id = gs_hash(&id, sizeof(id), compare_rule_id(policy, u));
    }
    return admitting->policy_count > 0 ? id | 1 : 0;
}

static bool
has_port_condition(const struct authz_clause *clauses, uint32_t count)
{
    GS_EACH(const struct authz_clause, clause, clauses, count) {
        if (GS_ANY(i, clause->count, clause->conditions[i].key == AUTHZ_PORT))
            return true;
    }
    return false;
}

/* Adds all to the hash that decides about a call. The instances on one machine differ in their
 * ports, so the port counts only if a rule asks for it. */
static uint64_t
hash_ruleset(const struct authz_ruleset *g, uint64_t hash)
{
    for (uint32_t i = 0; i < g->policy_count; i++) {
        const struct authz_policy *policy = g->policies[i];

        hash = gs_hash(&hash, sizeof(hash), 2 * policy->action + policy->dry_run);
        GS_EACH(const struct authz_rule, u, policy->rules, policy->rule_count) {
            if (has_port_condition(u->to, u->to_count) || has_port_condition(&u->when, 1))
                hash += policy->port == 0 ? g->instance.port : 0;
            hash = gs_hash(&hash, sizeof(hash), compare_rule_id(policy, u));
        }
    }
    for (uint32_t i = 0; i < g->jwt_rule_count; i++)
        hash = gs_hash(&hash, sizeof(hash), g->jwt_rules[i]->name.id);
    return gs_hash(&hash, sizeof(hash), g->strict != NULL);
}

/* The instance may be gone by now, so this builds its rulesets from what the record has. */
static void
build_place(struct predictor *p, const struct seen_call *c, struct place *at)
{
    static const struct origin origins[] = { { .is_target = false }, { .is_target = true } };
    struct endpoint e = { .service = c->texts[SEEN_SERVICE], .site = model_own_site(p->model) };
    struct service s = { .id = NO_ID };
    const struct authz_ruleset *before, *after;
    struct endpoints_key key;
    uint64_t port;
    GS_ARENA_LOCAL(arena, 4096);

    gs_pulse_beat();
    if (endpoints_key_parse(e.service, &key, NULL) != GS_E_OK ||
        !gs_slice_to_u64(c->texts[SEEN_PORT], &port) || seen_is(c, SEEN_LABELS, STAT_OTHER))
        return;
    s.ns = key.ns;
    s.name = key.name;
    s.port = key.port;
    e.addr.port = (uint16_t)port;
    e.local = seen_is(c, SEEN_PLACE, SEEN_AT_INSTANCE);
    e.origin = e.local ? NULL : &origins[seen_is(c, SEEN_PLACE, SEEN_AT_TARGET)];
    read_labels(c->texts[SEEN_LABELS], &e, &arena);
    at->is_known = true;
    at->is_pod = cluster_is_pod_service(s.name, s.port);
    if ((before = model_ruleset(p->model, &s, &e, &p->arena)))
        at->before = *before;
    at->admitting = compare_select(&at->before, AUTHZ_ALLOW, NULL, &p->arena);
    if (!p->trial) {
        at->admission_id = admission_id_of(&at->admitting, c);
        return;
    }
    if ((after = model_trial_ruleset(p->trial, &s, &e, &p->arena)))
        at->after = *after;
    compare_rulesets(p, at);
    at->id = at->is_affected ? hash_ruleset(&at->after, hash_ruleset(&at->before, 0)) | 2 : 1;
}

static const struct place *
place_of(struct predictor *p, const struct seen_call *c)
{
    const struct gs_slice *t = c->texts;
    struct place *at;
    GS_BUF_LOCAL(key, SEEN_KEY_BYTES_MAX);

    seen_put_key(
        &(struct seen_call){ { t[SEEN_SERVICE], t[SEEN_PLACE], t[SEEN_PORT], t[SEEN_LABELS] } },
        &key);
    if ((at = gs_map_find(&p->places, gs_buf_slice(&key))))
        return at;
    at = gs_arena_zalloc(&p->arena, sizeof(*at));
    (void)gs_map_put(&p->places, gs_arena_copy(&p->arena, gs_buf_slice(&key)), at);
    build_place(p, c, at);
    return at;
}

/* ---- one decision ---- */

struct doubt {
    struct authz_doubt base;
    const struct seen_call *call;
    bool has_tokens;      /* a RequestAuthentication applies; otherwise no call has a user */
    const char **lacking; /* gets the fact that a rule has asked for last */
    enum predict_path path;
};

static bool
lists_start_paths(const struct authz_condition *on)
{
    for (uint32_t i = 0; i < on->count; i++) {
        const struct authz_value *v = &on->values[i];
        char pattern[64];

        (void)snprintf(pattern, sizeof(pattern), "%s%.*s%s", v->form == AUTHZ_SUFFIX ? "*" : "",
                       GS_SLICE_FMT(v->text), v->form == AUTHZ_PREFIX ? "*" : "");
        if (!predict_start_paths[i] || strcmp(pattern, predict_start_paths[i]) != 0)
            return false;
    }
    return !predict_start_paths[on->count];
}

static bool
lists_only_named_methods(const struct authz_condition *on)
{
    GS_EACH(const struct authz_value, v, on->values, on->count) {
        if (v->form != AUTHZ_EXACT || !gs_slice_among(v->text, SEEN_MCP_NAMED))
            return false;
    }
    return true;
}

/* A nameless call has none of the three methods that have a name. That settles a condition that
 * lists only those. */
static bool
lacks_mcp(const struct seen_call *c, const struct authz_condition *on, enum mcp_key key)
{
    if (seen_is(c, SEEN_BODY, SEEN_MCP_EMPTY) || seen_is(c, SEEN_BODY, SEEN_MCP_UNREADABLE))
        return false;
    if (seen_is(c, SEEN_BODY, SEEN_MCP_NAMELESS))
        return key == MCP_METHOD && !lists_only_named_methods(on);
    return key == MCP_METHOD ? !gs_slice_among(c->texts[SEEN_BODY], SEEN_MCP_NAMED)
                             : c->texts[SEEN_TOOL].len == 0;
}

/* Returns what the record lacks to decide the condition, in words that follow "the history has no",
 * or NULL if it lacks nothing. */
static const char *
find_lacking(const struct doubt *d, const struct authz_condition *on)
{
    const struct seen_call *c = d->call;
    bool is_verified = seen_is(c, SEEN_SOURCE, SEEN_FROM_VERIFIED);
    bool is_merged = seen_is(c, SEEN_CALLER, STAT_OTHER);
    enum mcp_key key = on->key == AUTHZ_HEADER ? mcp_key_of(on->header) : MCP_KEYS;

    switch (on->key) {
    case AUTHZ_PRINCIPAL:
    case AUTHZ_NAMESPACE:
    case AUTHZ_ACCOUNT:
    case AUTHZ_DOMAIN:
        return is_verified && is_merged ? "principals for them" : NULL;
    case AUTHZ_SOURCE_IP:
        return is_verified || is_merged ? "addresses for such callers" : NULL;
    case AUTHZ_INSTANCE_IP:
        return "addresses of instances";
    case AUTHZ_PORT:
        return NULL;
    case AUTHZ_HOST:
        return "hosts";
    case AUTHZ_METHOD:
        return seen_is(c, SEEN_METHOD, STAT_OTHER) ? "unusual methods" : NULL;
    case AUTHZ_PATH:
        return d->path != PREDICT_ANY_PATH && lists_start_paths(on) ? NULL : "paths";
    case AUTHZ_HEADER:
        if (key == MCP_KEYS || key == MCP_MODEL)
            return key == MCP_MODEL ? "models" : "headers";
        return lacks_mcp(c, on, key) ? "MCP method or name for them" : NULL;
    case AUTHZ_USER:
    case AUTHZ_CLAIM:
        return d->has_tokens ? "tokens" : NULL;
    }
    GS_UNREACHABLE("authz key");
}

static bool
lacks(const struct authz_doubt *base, const struct authz_condition *on)
{
    const struct doubt *d = (const struct doubt *)base;
    const char *fact = find_lacking(d, on);

    *d->lacking = fact ?: *d->lacking;
    return fact != NULL;
}

static struct authz_source
source_of(const struct seen_call *c)
{
    struct authz_source from = { .is_on_node = seen_is(c, SEEN_SOURCE, SEEN_FROM_LOCAL) };

    from.unidentified = from.is_on_node || seen_is(c, SEEN_SOURCE, SEEN_FROM_UNIDENTIFIED);
    if (seen_is(c, SEEN_SOURCE, SEEN_FROM_VERIFIED))
        from.principal = c->texts[SEEN_CALLER];
    else if (!gs_addr_parse_ip(&from.addr, c->texts[SEEN_CALLER]))
        from.addr = (struct gs_addr){ 0 };
    return from;
}

static struct mcp_call
mcp_of(const struct seen_call *c)
{
    struct mcp_call call = { .unreadable = seen_is(c, SEEN_BODY, SEEN_MCP_UNREADABLE) ? "" : NULL };

    if (gs_slice_among(c->texts[SEEN_BODY], SEEN_MCP_NAMED))
        call.values[MCP_METHOD] = c->texts[SEEN_BODY];
    if (c->texts[SEEN_TOOL].len > 0)
        call.values[MCP_NAME] = c->texts[SEEN_TOOL];
    return call;
}

struct outcome {
    enum { NEVER, MAYBE, ALWAYS } allowed;
    struct authz_verdict verdict; /* at best */
    const char *lacking;
};

static struct outcome
decide_at(const struct predictor *p, const struct authz_ruleset *g, const struct seen_call *c,
          enum predict_path path)
{
    const char *example = path == PREDICT_START_PATH ? "/.well-known/agent-card.json" : "/";
    const struct mcp_call call = mcp_of(c);
    const struct head h = { .method = c->texts[SEEN_METHOD],
                            .path = gs_slice_str(example),
                            .is_connect = seen_is(c, SEEN_METHOD, SEEN_TCP),
                            .mcp = &call };
    struct outcome out = { NEVER };
    struct doubt d = {
        { lacks, .is_against = false }, c, g->jwt_rule_count > 0, &out.lacking, path
    };
    struct authz_source from = source_of(c);

    from.doubt = &d.base;
    out.verdict = authz_decide(g, &from, p->domain, &h).enforced;
    if (out.verdict.result != AUTHZ_ALLOWED)
        return out;
    d.base.is_against = true;
    out.allowed =
        authz_decide(g, &from, p->domain, &h).enforced.result == AUTHZ_ALLOWED ? ALWAYS : MAYBE;
    return out;
}

static struct outcome
decide(const struct predictor *p, const struct authz_ruleset *g, const struct seen_call *c)
{
    return decide_at(p, g, c, PREDICT_ANY_PATH);
}

/* ---- predictions ---- */

/* Returns what the history lacks to rule out that the change denies a call that is allowed now, or
 * NULL if that is ruled out. The call must not be certainly denied after the change. */
static const char *
find_risk(const struct predictor *p, const struct place *at, const struct seen_call *c,
          const struct outcome *after)
{
    struct outcome o = decide(p, &at->new_denials, c);

    if (at->has_other_tokens && (at->after.jwt_rule_count > 0 || after->allowed == MAYBE))
        return at->after.jwt_rule_count > 0 ? "tokens" : after->lacking;
    if (o.allowed != ALWAYS)
        return o.lacking;
    o = decide(p, &at->admitting_after, c);
    if (o.allowed == ALWAYS)
        return NULL;
    if (at->admitting.policy_count == 0)
        return o.lacking;
    return at->lost_permissions.policy_count > 0 &&
                   decide(p, &at->lost_permissions, c).allowed != NEVER
               ? o.lacking
               : NULL;
}

static struct prediction
denial(struct predictor *p, const struct place *at, struct authz_verdict v)
{
    return (struct prediction){ PREDICT_DENIED, .has_rule = v.by != &at->after.fallback,
                                .why = v.by == &at->after.fallback
                                           ? "no ALLOW rule matches"
                                           : gs_arena_printf(&p->arena, "%s %s %s", v.by->kind,
                                                             v.by->policy, v.by->rule) };
}

/* No proxy sees a direct client, so policy affects it only by turning the guard of capture on. */
static struct prediction
predict_direct(struct predictor *p, const struct place *at, const struct seen_call *c)
{
    bool has_capture = !seen_is(c, SEEN_SOURCE, SEEN_FROM_DIRECT);
    bool follows_policies = !seen_is(c, SEEN_SOURCE, SEEN_FROM_DIRECT_ONLY_STRICT);
    bool adds_strict = !at->before.strict && at->after.strict;
    bool adds_policy = follows_policies && !at->before.strict && !authz_enforces(&at->before) &&
                       authz_enforces(&at->after);

    if (!adds_strict && !adds_policy)
        return (struct prediction){ PREDICT_UNAFFECTED };
    if (!has_capture)
        return (struct prediction){ PREDICT_BYPASSES, .why = adds_strict ? NULL : PREDICT_GUARD };
    if (!adds_strict)
        return (struct prediction){ PREDICT_DENIED, .why = PREDICT_GUARD };
    return denial(p, at, (struct authz_verdict){ AUTHZ_PLAINTEXT_REFUSED, at->after.strict });
}

/* At a pod's port without a Service, the node looks for HTTP only once a policy applies. So what it
 * has recorded as a connection may then turn out to be requests. */
static bool
may_turn_into_http(const struct predictor *p, const struct place *at, const struct seen_call *c,
                   const struct outcome *after)
{
    struct seen_call request = *c;

    request.texts[SEEN_METHOD] = GS_SLICE(STAT_OTHER);
    request.texts[SEEN_BODY] = GS_SLICE(SEEN_MCP_UNREAD);
    return at->is_pod && at->before.policy_count == 0 && seen_is(c, SEEN_METHOD, SEEN_TCP) &&
           decide(p, &at->after, &request).allowed != after->allowed;
}

struct prediction
predict_change(struct predictor *p, const struct seen_call *c)
{
    const struct place *at = place_of(p, c);
    struct outcome before, after;
    const char *lacking;

    if (!at->is_known)
        return (struct prediction){ PREDICT_UNKNOWN, .why = "labels or port for them" };
    if (!at->is_affected)
        return (struct prediction){ PREDICT_UNAFFECTED };
    if (seen_is_direct(c))
        return predict_direct(p, at, c);
    before = decide(p, &at->before, c);
    after = decide(p, &at->after, c);
    if (may_turn_into_http(p, at, c, &after))
        return (struct prediction){ PREDICT_UNKNOWN, .why = "requests of such connections" };
    if (after.allowed == NEVER)
        return before.allowed == NEVER ? (struct prediction){ PREDICT_STILL_DENIED }
                                       : denial(p, at, after.verdict);
    if (after.allowed == ALWAYS && at->after.jwt_rule_count == 0)
        return (struct prediction){ PREDICT_ALLOWED,
                                    before.allowed != ALWAYS || at->before.jwt_rule_count > 0 };
    lacking = before.allowed == NEVER ? NULL : find_risk(p, at, c, &after);
    return (struct prediction){ lacking ? PREDICT_UNKNOWN : PREDICT_UNCHANGED, .why = lacking };
}

bool
predict_is_denied(struct predictor *p, const struct seen_call *c, enum predict_path path)
{
    return decide_at(p, &place_of(p, c)->before, c, path).allowed == NEVER;
}

bool
predict_is_admitted(struct predictor *p, const struct seen_call *c, enum predict_path path)
{
    const struct place *at = place_of(p, c);

    return at->is_known && decide_at(p, &at->admitting, c, path).allowed == ALWAYS;
}

uint64_t
predict_admission_id(struct predictor *p, const struct seen_call *c)
{
    return place_of(p, c)->admission_id;
}

uint64_t
predict_place_id(struct predictor *p, const struct seen_call *c)
{
    return place_of(p, c)->id;
}

const struct authz_ruleset *
predict_policies(struct predictor *p, const struct seen_call *c)
{
    return &place_of(p, c)->before;
}
