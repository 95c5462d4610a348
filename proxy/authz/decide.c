/* decide.c - decides whether a ruleset's policies allow one request. A DENY rule that matches
 * refuses the request. Otherwise, if there are ALLOW policies, one of their rules must match. Start
 * reading at authz_decide().
 *
 * The request is forwarded unchanged, so the instance may read it differently than the node does.
 * For example, some servers take "/a/../admin" for "/admin". Each way to read a path or a repeated
 * header is a *reading*, and the request must be allowed in all of them.
 *
 * The functions lists_...() return whether a condition lists the request's value. Their argument
 * `blocks` is true if a match counts against the request (see is_blocklist()). In doubt, a value
 * matches a list that blocks, and does not match one that allows. */
#include <gossamer/authz.h>

#include <stdio.h>

#include <gossamer/authn.h>
#include <gossamer/head.h>
#include <gossamer/limits/shared.h>
#include <gossamer/mcp_call.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/path.h>
#include <gossamer/serving.h>

#include "proxy/agents/read/api_paths.h"

struct request {
    const struct authz_ruleset *ruleset;
    const struct authz_source *from;
    const struct head *head;
    struct gs_slice principal, domain, ns, account; /* empty: the caller has none */
    bool in_own_domain;
    /* The path as one kind of server would read it (the current `reading`). Empty if it cannot be
     * read safely. */
    struct gs_slice path;
    unsigned reading;
    const struct authn_token *token; /* the current one; NULL: the request has none */
};

/* ---- values ---- */

static bool
template_matches(struct gs_slice pattern, struct gs_slice path)
{
    while (pattern.len > 0) {
        size_t used = 0, skipped = 1;

        if (pattern.ptr[0] == '{' && gs_slice_starts(pattern, GS_SLICE("{**}")))
            return gs_slice_ends(path, gs_slice_from(pattern, 4));
        if (pattern.ptr[0] == '{' && gs_slice_starts(pattern, GS_SLICE("{*}"))) {
            ptrdiff_t slash = gs_slice_find(path, '/');

            used = slash < 0 ? path.len : (size_t)slash;
            skipped = 3;
        } else if (path.len > 0 && path.ptr[0] == pattern.ptr[0]) {
            used = 1;
        }
        if (used == 0)
            return false;
        path = gs_slice_from(path, used);
        pattern = gs_slice_from(pattern, skipped);
    }
    return path.len == 0;
}

typedef bool (*equal_fn)(struct gs_slice a, struct gs_slice b);

static bool
text_matches(const struct authz_value *v, struct gs_slice text, equal_fn equal)
{
    if (v->form == AUTHZ_TEMPLATE)
        return template_matches(v->text, text);
    if (v->form == AUTHZ_GLOB)
        return gs_slice_matches(text, v->text);
    if (text.len > v->text.len && v->form == AUTHZ_PREFIX)
        text.len = v->text.len;
    else if (text.len > v->text.len && v->form == AUTHZ_SUFFIX)
        text = gs_slice_from(text, text.len - v->text.len);
    return equal(v->text, text);
}

static bool
lists_text(const struct authz_condition *c, struct gs_slice text, equal_fn equal)
{
    return GS_ANY(i, c->count, text_matches(&c->values[i], text, equal));
}

/* Some servers remove the parameters of the last segment only, and read "/a;b/c;d" as "/a;b/c". So
 * if a match counts against the request (`blocks`), the list is also compared with that form of the
 * path. */
static bool
lists_path(const struct authz_condition *c, bool blocks, const struct request *r)
{
    size_t last = (size_t)(gs_slice_rfind(r->path, '/') + 1);
    ptrdiff_t name_len = blocks ? gs_slice_find(gs_slice_from(r->path, last), ';') : -1;
    char decoded[PATH_READ_MAX] GS_UNINITIALIZED;

    for (uint32_t i = 0; i < c->count; i++) {
        struct authz_value v = c->values[i];

        if ((v.escaped || r->reading != 0) && v.text.len <= sizeof(decoded))
            v.text = path_decode(v.text, r->reading, decoded);
        if (text_matches(&v, r->path, gs_slice_eq) ||
            (name_len >= 0 &&
             text_matches(&v, gs_slice_head(r->path, last + (size_t)name_len), gs_slice_eq)))
            return true;
    }
    return false;
}

static bool
lists_identity(const struct authz_condition *c, bool blocks, const struct request *r,
               struct gs_slice text)
{
    if (r->from->unidentified)
        return blocks;
    for (uint32_t i = 0; text.len > 0 && i < c->count; i++) {
        const struct authz_value *v = &c->values[i];

        if ((!v->own_domain || r->in_own_domain) &&
            text_matches(v, gs_slice_from(text, v->own_domain ? r->domain.len : 0), gs_slice_eq))
            return true;
    }
    return false;
}

static bool
lists_address(const struct authz_condition *c, const struct gs_addr *a)
{
    return GS_ANY(i, c->count, gs_addr_in_range(a, &c->values[i].addr, c->values[i].bits));
}

static bool
lists_port(const struct authz_condition *c, uint16_t port)
{
    return GS_ANY(i, c->count, c->values[i].addr.port == port);
}

/* The authority is compared as it was sent, and in its normal forms. For example, "Web.:080" also
 * matches "web" and "web:80". */
static bool
lists_host(const struct authz_condition *c, struct gs_slice authority)
{
    char host[HOST_BYTES_MAX + 8];
    uint16_t port;
    size_t len;

    if (lists_text(c, authority, gs_slice_eq_nocase))
        return true;
    if (!head_split_authority(authority, host, &len, &port))
        return false;
    (void)snprintf(host + len, sizeof(host) - len, ":%u", port);
    return lists_text(c, gs_slice(host, len), gs_slice_eq_nocase) ||
           lists_text(c, gs_slice_str(host), gs_slice_eq_nocase);
}

/* ---- tokens ---- */

/* A wildcard never matches an empty claim. */
static bool
claim_matches(struct authz_value v, struct gs_slice pattern, struct gs_slice text)
{
    v.text = pattern;
    return text.len > 0 && text_matches(&v, text, gs_slice_eq);
}

/* Does the value "ISSUER/SUBJECT" match the token? An issuer may have slashes, so the value is
 * split at its last one. A '*' at the start applies only to the issuer, and one at the end only to
 * the subject. */
static bool
user_matches(const struct authz_value *v, const struct jwt *t)
{
    ptrdiff_t slash = gs_slice_rfind(v->text, '/');
    struct gs_slice issuer, subject;

    if (slash < 0)
        return v->form != AUTHZ_EXACT && t->issuer.len > 0 && t->subject.len > 0 &&
               claim_matches(*v, v->text, v->form == AUTHZ_PREFIX ? t->issuer : t->subject);
    issuer = gs_slice_head(v->text, (size_t)slash);
    subject = gs_slice_from(v->text, (size_t)slash + 1);
    if (v->form == AUTHZ_SUFFIX)
        return claim_matches(*v, issuer, t->issuer) && gs_slice_eq(subject, t->subject);
    return gs_slice_eq(issuer, t->issuer) && claim_matches(*v, subject, t->subject);
}

static bool
lists_user(const struct authz_condition *c, const struct jwt *t)
{
    return GS_ANY(i, c->count, user_matches(&c->values[i], t));
}

static bool
is_spaced(const struct authn_rule *rule, struct gs_slice claim)
{
    return GS_ANY(i, rule->spaced_count, gs_slice_eq(rule->spaced[i], claim)) ||
           gs_slice_eq(claim, GS_SLICE("scope")) || gs_slice_eq(claim, GS_SLICE("permission"));
}

/* Does the condition list a value of the token's claim? As in Istio, a claim can match only if it
 * is a string or a list of strings. */
static bool
lists_claim(const struct authz_condition *c, const struct authn_token *t)
{
    const struct jwt_value *v = jwt_claim(t->jwt, c->claim);
    bool splits = is_spaced(t->rule, c->header) && !jwt_is_list(v);
    struct gs_slice rest, word;

    for (size_t at = 0; jwt_next_string(v, &at, &rest);) {
        /* Split the claim at spaces only if `splits` is set. Otherwise cut at a NUL, which leaves
         * the claim whole, because a claim contains none. */
        while (gs_slice_cut(&rest, splits ? ' ' : '\0', &word)) {
            if (word.len > 0 && lists_text(c, word, gs_slice_eq))
                return true;
        }
    }
    return false;
}

/* ---- conditions ---- */

/* Does a match with this condition's list count against a request? That is so for `paths` in a DENY
 * policy, for example, and for `notPaths` in an ALLOW policy. */
static bool
is_blocklist(const struct authz_policy *p, const struct authz_condition *c)
{
    return (p->action == AUTHZ_ALLOW) == c->negated;
}

/* Can a token meet this condition by having a certain OAuth scope? That scope is then the
 * condition's first value. */
static bool
asks_for_scope(const struct authz_policy *p, const struct authz_condition *c)
{
    if (c->key != AUTHZ_CLAIM || p->action == AUTHZ_AUDIT || is_blocklist(p, c))
        return false;
    return c->values[0].form == AUTHZ_EXACT && gs_slice_among(c->header, "scope scp");
}

/* Compares one line of a header with the condition's list. If a match counts against the request
 * (`blocks`), each item of a line such as "a, b" is compared too, because a server may split the
 * line. */
static bool
lists_line(const struct authz_condition *c, bool blocks, struct gs_slice line, equal_fn equal)
{
    struct gs_slice rest = line, item;

    while (blocks && gs_slice_cut(&rest, ',', &item) && item.len < line.len) {
        if (lists_text(c, gs_slice_trim(item), equal))
            return true;
    }
    return lists_text(c, line, equal);
}

/* Compares a header that may be repeated with the condition's list. A server may use the first
 * line, the last one, or all lines joined by commas. So if a match counts against the request
 * (`blocks`), it is enough that one of these forms matches. Otherwise all of them must match. */
static bool
lists_lines(const struct authz_condition *c, bool blocks, const struct head *h, equal_fn same_name)
{
    char joined[AUTHZ_JOINED_MAX] GS_UNINITIALIZED;
    size_t lines = 0, len = 0;

    GS_EACH(const struct field, f, h->fields, h->count) {
        if (f->dropped || !same_name(f->name, c->header))
            continue;
        if (lists_line(c, blocks, f->value, gs_slice_eq) == blocks)
            return blocks;
        if (lines++ > 0 && len < sizeof(joined))
            joined[len++] = ',';
        if (f->value.len > 0 && len + f->value.len < sizeof(joined))
            memcpy(joined + len, f->value.ptr, f->value.len);
        len += f->value.len;
    }
    if (lines < 2)
        return lines == 1 && !blocks;
    return len < sizeof(joined) ? lists_text(c, gs_slice(joined, len), gs_slice_eq) : blocks;
}

static bool
lists_call(const struct authz_condition *c, bool blocks, const struct mcp_call *call,
           enum mcp_key key)
{
    if (mcp_is_unreadable(call, key))
        return blocks;
    if (call->is_ignored || (call->ignored & mcp_reading_of(key)))
        return !blocks;
    if (!call->values[key].ptr)
        return false;
    for (const struct authz_value *v = c->values; key == MCP_MODEL && v < c->values + c->count;
         v++) {
        if (serving_matches_part(call->values[key], v->form == AUTHZ_SUFFIX ? "*" : "", v->text,
                                 v->form == AUTHZ_PREFIX ? "*" : ""))
            return true;
    }
    /* A part of a name that the server ignores must not allow it, as "library/big" for "lib*". */
    if (key == MCP_MODEL && !blocks && call->model_id.ptr)
        return lists_text(c, call->model_id, gs_slice_eq);
    return lists_text(c, call->values[key], gs_slice_eq);
}

static bool
lists_header(const struct authz_condition *c, bool blocks, const struct head *h)
{
    enum mcp_key key = mcp_key_of(c->header);

    if (key != MCP_KEYS)
        return lists_call(c, blocks, h->mcp, key);
    if (gs_slice_eq(c->header, GS_SLICE("upgrade")))
        return h->upgrade.len > 0 && lists_line(c, blocks, h->upgrade, gs_slice_eq_nocase);
    if (lists_lines(c, blocks, h, gs_slice_eq_nocase) == blocks)
        return blocks;
    return lists_lines(c, blocks, h, field_names_alike);
}

static bool
lists_request(const struct authz_policy *p, const struct authz_condition *c,
              const struct request *r)
{
    bool blocks = is_blocklist(p, c);

    switch (c->key) {
    case AUTHZ_PRINCIPAL:
        return lists_identity(c, blocks, r, r->principal);
    case AUTHZ_NAMESPACE:
        return lists_identity(c, blocks, r, r->ns);
    case AUTHZ_ACCOUNT:
        return lists_identity(c, blocks, r, r->account);
    case AUTHZ_DOMAIN:
        return lists_identity(c, blocks, r, r->domain);
    case AUTHZ_SOURCE_IP:
        return r->from->addr.family == 0 ? blocks : lists_address(c, &r->from->addr);
    case AUTHZ_INSTANCE_IP:
        return lists_address(c, &r->ruleset->instance);
    case AUTHZ_PORT:
        return lists_port(c, p->port > 0 ? p->port : r->ruleset->instance.port);
    case AUTHZ_HOST:
        return lists_host(c, r->head->authority);
    case AUTHZ_METHOD:
        return lists_text(c, r->head->method, blocks ? gs_slice_eq_nocase : gs_slice_eq);
    case AUTHZ_PATH:
        return r->path.len == 0 ? blocks : lists_path(c, blocks, r);
    case AUTHZ_HEADER:
        return lists_header(c, blocks, r->head);
    case AUTHZ_USER:
    case AUTHZ_CLAIM:
        if (r->from->waiver == AUTHZ_WAIVE_TOKEN ||
            (r->from->waiver == AUTHZ_WAIVE_SCOPES && asks_for_scope(p, c)))
            return !blocks;
        return r->token &&
               (c->key == AUTHZ_USER ? lists_user(c, r->token->jwt) : lists_claim(c, r->token));
    }
    GS_UNREACHABLE("authz key");
}

/* ---- rules ---- */

static bool
names_paths(const struct authz_rule *u)
{
    GS_EACH(const struct authz_clause, to, u->to, u->to_count) {
        if (!GS_ANY(i, to->count,
                    to->conditions[i].key == AUTHZ_PATH && !to->conditions[i].negated))
            return false;
    }
    return u->to_count > 0;
}

/* A caller can add an allowed `model` to any request, such as one that manages the server. So a
 * model speaks for a request only on a path that apis.def or the rule itself names. */
static bool
is_model_beside_the_point(const struct authz_rule *u, const struct authz_condition *c,
                          const struct head *h)
{
    const struct api_path *row;
    bool is_known;

    if (!h->mcp || !h->mcp->values[MCP_MODEL].ptr || mcp_key_of(c->header) != MCP_MODEL ||
        billing_of(h) != UNCOUNTED_OTHER)
        return false;
    row = api_path_of(h->path);
    is_known = row->end.len > 0 &&
               (gs_slice_eq(h->method, GS_SLICE("POST")) || (row->traits & API_MANAGES));
    return !is_known && !names_paths(u);
}

static bool
holds(const struct authz_policy *p, const struct authz_rule *u, const struct authz_condition *c,
      const struct request *r)
{
    bool is_on_token = c->key == AUTHZ_USER || c->key == AUTHZ_CLAIM;
    bool is_waived = r->from->waiver == AUTHZ_WAIVE_REQUEST ||
                     (r->from->waiver == AUTHZ_WAIVE_HEAD && !is_on_token);

    if (is_waived && authz_key_needs_http(c->key))
        return p->action == AUTHZ_ALLOW;
    if (r->head->is_connect && authz_key_needs_http(c->key))
        return true;
    if (r->from->doubt && r->from->doubt->lacks(r->from->doubt, c))
        return (p->action == AUTHZ_ALLOW) != r->from->doubt->is_against;
    if (c->key == AUTHZ_HEADER && !is_blocklist(p, c) && is_model_beside_the_point(u, c, r->head))
        return c->negated;
    return lists_request(p, c, r) != c->negated;
}

static bool
one_needs_http(const struct authz_clause *clauses, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (GS_ANY(k, clauses[i].count, authz_key_needs_http(clauses[i].conditions[k].key)))
            return true;
    }
    return false;
}

static bool
rule_needs_http(const struct authz_rule *u)
{
    return one_needs_http(u->from, u->from_count) || one_needs_http(u->to, u->to_count) ||
           one_needs_http(&u->when, 1);
}

static bool
one_holds(const struct authz_policy *p, const struct authz_rule *u,
          const struct authz_clause *clauses, uint32_t count, const struct request *r)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct authz_condition *c = clauses[i].conditions;
        uint32_t held = 0;

        while (held < clauses[i].count && holds(p, u, &c[held], r))
            held++;
        if (held == clauses[i].count)
            return true;
    }
    return count == 0;
}

/* A source that only excludes some callers names none. */
static bool
names_caller(const struct authz_policy *p, const struct authz_rule *u, const struct request *r)
{
    GS_EACH(const struct authz_clause, c, u->from, u->from_count) {
        if (GS_ANY(i, c->count, !c->conditions[i].negated) && one_holds(p, u, c, 1, r))
            return true;
    }
    return false;
}

enum scope { ENFORCED, WITH_DRY_RUN };

/* Returns the name of the first matching rule among the policies with this action. If there are
 * such policies but none of their rules matches, it returns ruleset->fallback, the name for that
 * case. If no policy has this action, it returns NULL. */
static const struct authz_name *
find_rule(const struct request *r, enum authz_action action, enum scope scope)
{
    const struct authz_name *none = NULL;

    for (uint32_t i = 0; i < r->ruleset->policy_count; i++) {
        const struct authz_policy *p = r->ruleset->policies[i];

        if (p->action != action || (p->dry_run && scope == ENFORCED))
            continue;
        none = &r->ruleset->fallback;
        for (const struct authz_rule *u = p->rules; u < p->rules + p->rule_count; u++) {
            if (r->head->is_connect && action == AUTHZ_ALLOW && rule_needs_http(u))
                continue;
            if (r->from->needs_name && action == AUTHZ_ALLOW && !names_caller(p, u, r))
                continue;
            if (one_holds(p, u, u->from, u->from_count, r) &&
                one_holds(p, u, u->to, u->to_count, r) && one_holds(p, u, &u->when, 1, r))
                return &u->name;
        }
    }
    return none;
}

/* The request is judged once for each way in which a server might read it (a *reading*). This adds
 * the result of one reading to *v. Once a reading is denied, that verdict stays. If all are
 * allowed, the verdict names the rule that allowed the first one. */
static void
update_verdict(struct authz_verdict *v, const struct request *r, enum scope scope)
{
    const struct authz_name *fallback = &r->ruleset->fallback, *by;

    if (v->result == AUTHZ_DENIED)
        return;
    by = find_rule(r, AUTHZ_DENY, scope);
    if (by && by != fallback) {
        *v = (struct authz_verdict){ AUTHZ_DENIED, by };
        return;
    }
    by = find_rule(r, AUTHZ_ALLOW, scope);
    if (by == fallback || (!by && r->from->needs_name))
        *v = (struct authz_verdict){ AUTHZ_DENIED, fallback };
    else if (!v->by)
        v->by = by ? by : fallback;
}

static void
decide_reading(const struct request *r, struct authz_decision *d)
{
    const struct authz_name *audit = find_rule(r, AUTHZ_AUDIT, ENFORCED);

    update_verdict(&d->enforced, r, ENFORCED);
    if (r->ruleset->has_dry_run)
        update_verdict(&d->dry_run, r, WITH_DRY_RUN);
    if (!d->audit && audit != &r->ruleset->fallback)
        d->audit = audit;
}

static void
decide_all_readings(struct request r, struct authz_decision *d)
{
    struct path_readings all GS_UNINITIALIZED;

    path_readings_init(&all, r.head->path);
    while (path_next_reading(&all, &r.path)) {
        r.reading = all.reading;
        decide_reading(&r, d);
    }
}

static struct gs_slice
without_scheme(struct gs_slice id)
{
    const struct gs_slice scheme = GS_SLICE("spiffe://");

    return gs_slice_starts(id, scheme) ? gs_slice_from(id, scheme.len) : GS_SLICE("");
}

/* Splits the caller's SPIFFE ID into its parts. Only an ID of the form DOMAIN/ns/NS/sa/NAME has a
 * namespace and an account. */
static void
read_principal(struct request *r, struct gs_slice own_domain)
{
    struct gs_slice rest = without_scheme(r->from->principal), account, ns;

    r->principal = rest;
    (void)gs_slice_cut(&rest, '/', &r->domain);
    r->in_own_domain = gs_slice_eq(r->domain, own_domain);
    if (!gs_slice_starts(rest, GS_SLICE("ns/")))
        return;
    account = rest = gs_slice_from(rest, 3);
    if (gs_slice_cut(&rest, '/', &ns) && gs_slice_starts(rest, GS_SLICE("sa/"))) {
        r->ns = ns;
        r->account = account;
    }
}

struct authz_decision
authz_decide(const struct authz_ruleset *g, const struct authz_source *from, struct gs_slice domain,
             const struct head *h)
{
    struct request r = { .ruleset = g, .from = from, .head = h };
    struct authz_decision d = { .audit = NULL };

    if (g->strict && authz_is_plaintext(from))
        return (struct authz_decision){ .enforced = { AUTHZ_PLAINTEXT_REFUSED, g->strict } };
    read_principal(&r, domain);
    for (uint32_t i = 0; i == 0 || i < from->token_count; i++) {
        r.token = from->token_count > 0 ? &from->tokens[i] : NULL;
        if (g->reads_path)
            decide_all_readings(r, &d);
        else
            decide_reading(&r, &d);
    }
    GS_ASSERT(d.enforced.by);
    GS_ASSERT(d.enforced.result == AUTHZ_ALLOWED || d.enforced.result == AUTHZ_DENIED);
    if (d.dry_run.result == d.enforced.result && d.dry_run.by == d.enforced.by)
        d.dry_run.by = NULL;
    d.dry_run.result = d.dry_run.result == AUTHZ_DENIED ? AUTHZ_WOULD_DENY : AUTHZ_WOULD_ALLOW;
    return d;
}

static bool
clause_excludes_host(const struct authz_policy *p, const struct authz_clause *clause,
                     struct gs_slice authority)
{
    GS_EACH(const struct authz_condition, c, clause->conditions, clause->count) {
        if (c->key != AUTHZ_HOST)
            continue;
        if (lists_host(c, authority) ? is_blocklist(p, c) : p->action == AUTHZ_DENY && c->negated)
            return true;
    }
    return false;
}

bool
authz_excludes_host(const struct authz_ruleset *g, struct gs_slice authority)
{
    for (uint32_t i = 0; i < g->policy_count; i++) {
        const struct authz_policy *p = g->policies[i];

        if (p->dry_run || p->action == AUTHZ_AUDIT)
            continue;
        GS_EACH(const struct authz_rule, u, p->rules, p->rule_count) {
            if (clause_excludes_host(p, &u->when, authority) ||
                GS_ANY(k, u->to_count, clause_excludes_host(p, &u->to[k], authority)))
                return true;
        }
    }
    return false;
}

unsigned
authz_restricts_body(const struct authz_ruleset *g)
{
    unsigned reads = 0;

    for (uint32_t i = 0; i < g->policy_count; i++) {
        if (!g->policies[i]->dry_run && g->policies[i]->action != AUTHZ_AUDIT)
            reads |= g->policies[i]->reads_body;
    }
    return reads;
}

/* ---- scopes ---- */

/* Appends the scope, unless `out` has it already, or it has a character that RFC 6749 3.3
 * forbids. */
static void
put_scope(struct gs_buf *out, struct gs_slice scope)
{
    for (size_t i = 0; i < scope.len; i++) {
        if (scope.ptr[i] <= ' ' || scope.ptr[i] > '~' || strchr("\"\\", scope.ptr[i]))
            return;
    }
    if (scope.len < out->max - out->len &&
        (out->len == 0 || !gs_slice_among(scope, gs_buf_cstr(out))))
        (void)gs_buf_printf(out, "%s%.*s", out->len > 0 ? " " : "", GS_SLICE_FMT(scope));
}

/* Appends the OAuth scopes that the client should request for a new token. Those are the scopes
 * that the policies name and the token t already has, plus the scopes that t lacks for two rules:
 * `denies`, by which the request is refused now, and `allows`, which would allow it with more
 * scopes. If t is NULL, it appends all scopes that the policies name. */
static void
put_scopes(const struct authz_ruleset *g, const struct authn_token *t,
           const struct authz_name *denies, const struct authz_name *allows, struct gs_buf *out)
{
    for (uint32_t i = 0; i < g->policy_count; i++) {
        const struct authz_policy *p = g->policies[i];

        for (const struct authz_rule *u = p->rules; !p->dry_run && u < p->rules + p->rule_count;
             u++) {
            for (uint32_t k = 0; k < u->when.count; k++) {
                struct authz_condition c = u->when.conditions[k], first = c;
                bool decides = &u->name == denies || &u->name == allows;

                first.count = 1;
                if (!asks_for_scope(p, &c))
                    continue;
                if (!t || lists_claim(&first, t) || (decides && !lists_claim(&c, t)))
                    put_scope(out, c.values[0].text);
            }
        }
    }
}

/* The result includes the scopes that the token already has, because some clients replace their
 * scopes with those of the challenge. */
bool
authz_needed_scopes(const struct authz_ruleset *g, const struct authz_source *from,
                    struct gs_slice domain, const struct head *h, struct gs_buf *out)
{
    struct authz_source richer = *from;
    struct authz_verdict then;

    richer.waiver = AUTHZ_WAIVE_SCOPES;
    if (from->token_count == 0 || from->waiver != AUTHZ_WAIVE_NOTHING)
        return false;
    then = authz_decide(g, &richer, domain, h).enforced;
    if (then.result == AUTHZ_ALLOWED)
        put_scopes(g, from->tokens, authz_decide(g, from, domain, h).enforced.by, then.by, out);
    return out->len > 0;
}

void
authz_known_scopes(const struct authz_ruleset *g, struct gs_buf *out)
{
    put_scopes(g, NULL, NULL, NULL, out);
}

/* ---- texts ---- */

static const struct {
    const char *label, *words;
} results[] = {
    [AUTHZ_ALLOWED] = { "allowed", "allowed" },
    [AUTHZ_DENIED] = { "denied", "denied" },
    [AUTHZ_AUDITED] = { "audited", "audited" },
    [AUTHZ_WOULD_ALLOW] = { "would_allow", "dry run: would be allowed" },
    [AUTHZ_WOULD_DENY] = { "would_deny", "dry run: would be denied" },
    [AUTHZ_PLAINTEXT] = { "plaintext", "plaintext is accepted" },
    [AUTHZ_PLAINTEXT_REFUSED] = { "plaintext_refused", "mutual TLS is required" },
    [AUTHZ_TOKEN_ACCEPTED] = { "token_accepted", "the token is valid" },
    [AUTHZ_TOKEN_REFUSED] = { "token_refused", "no valid token" },
};

const char *
authz_result_text(enum authz_result r)
{
    return results[r].label;
}

const char *
authz_caller_name(struct gs_slice principal, struct gs_slice domain,
                  char out[static CALLER_NAME_MAX + 1])
{
    struct request r = { .from = &(struct authz_source){ principal } };
    struct gs_slice path, name;

    read_principal(&r, domain);
    path = gs_slice_from(r.principal, r.domain.len);
    name = r.in_own_domain && gs_slice_starts(path, GS_SLICE("/node/")) ? gs_slice_from(path, 1)
                                                                        : r.principal;
    if (r.in_own_domain && r.account.len > r.ns.len + strlen("/sa/"))
        (void)snprintf(out, CALLER_NAME_MAX + 1, "%.*s%.*s", GS_SLICE_FMT(r.ns),
                       GS_SLICE_FMT(gs_slice_from(r.account, r.ns.len + strlen("/sa"))));
    else
        (void)snprintf(out, CALLER_NAME_MAX + 1, "%.*s", GS_SLICE_FMT(name));
    return out;
}

static struct gs_slice
caller_text(const struct authz_source *from)
{
    if (from->principal.len > 0)
        return without_scheme(from->principal);
    if (from->unidentified)
        return GS_SLICE("that could not be identified");
    return GS_SLICE("without a certificate");
}

const char *
authz_describe(const struct authz_ruleset *g, struct authz_verdict v,
               const struct authz_source *from, char out[AUTHZ_TEXT])
{
    struct gs_slice who = caller_text(from);
    const char *token = "";
    char why[AUTHZ_TEXT / 2], ip[GS_ADDR_TEXT];

    /* Only the fallback has no kind. Its address is no help, because a call to the address of a pod
     * is decided with a copy of the ruleset. */
    if (v.by->kind)
        (void)snprintf(why, sizeof(why), " by %s %.140s %s", v.by->kind, v.by->policy, v.by->rule);
    else if (v.result == AUTHZ_DENIED || v.result == AUTHZ_WOULD_DENY)
        (void)snprintf(why, sizeof(why), ": no rule of AuthorizationPolicy %.140s allows it",
                       g->allowing);
    else
        (void)snprintf(why, sizeof(why), ": no rule denies it");
    if (g->jwt_rule_count != 0)
        token = from->token_count == 0 ? "; no token" : "; valid token";
    (void)snprintf(out, AUTHZ_TEXT, "%s%s%s; caller %.*s at %s", results[v.result].words, why,
                   token, (int)(who.len < 110 ? who.len : 110), who.ptr,
                   gs_addr_ip_text(&from->addr, ip));
    return out;
}
