/* authn.c - finds the end user's tokens (JWTs) in a request, and verifies them by the rules of a
 * RequestAuthentication. Start reading at authn_verify().
 *
 *     each header, parameter and cookie ─▶ the rules that look there ─▶ one must accept the token
 *     token ─▶ cache, or parse ─▶ issuer ─▶ times ─▶ signature, unless cached ─▶ audience
 *
 * If a request has several tokens, all must be valid, because the instance may use any of them. */
#include <gossamer/authn.h>

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/list.h>
#include <gossamer/base/map.h>
#include <gossamer/base/path.h>
#include <gossamer/base/pulse.h>
#include <gossamer/head.h>

#define CLAIMS_BYTES_MIN 10 /* the shortest claims of a token: {"a":1} in Base64 */
/* Some servers split a query or a cookie at further characters, so examine_pairs() also looks for a
 * name in the middle of a "name=value" pair. This is the longest such name. The limit keeps that
 * search linear. */
#define INNER_NAME_BYTES 256
/* The cache finds a token by its last bytes. Those are a part of its signature, and so nearly
 * unique. */
#define KEY_BYTES 24

/* ---- the cache: only tokens with a valid signature get in, so strangers cannot empty it ---- */

struct cached {
    struct gs_list link;
    struct jwt *jwt;
};

struct authn_cache {
    struct gs_map by_end;
    struct gs_list all; /* the least recently used first */
    size_t count, bytes;
};

static struct gs_slice
key_of(struct gs_slice token)
{
    return gs_slice_from(token, token.len > KEY_BYTES ? token.len - KEY_BYTES : 0);
}

static struct jwt *
cache_find(struct authn_cache *c, struct gs_slice token)
{
    struct cached *e = gs_map_find(&c->by_end, key_of(token));

    if (!e || !gs_slice_eq(e->jwt->text, token))
        return NULL;
    gs_list_remove(&e->link);
    gs_list_push_back(&c->all, &e->link);
    return e->jwt;
}

/* Takes ownership of the token. It evicts no entry, because the current request may still use any
 * of them; the next request trims the cache. */
static void
cache_add(struct authn_cache *c, struct jwt *t)
{
    struct cached *e = gs_alloc(sizeof(*e));

    e->jwt = t;
    gs_list_push_back(&c->all, &e->link);
    (void)gs_map_remove(&c->by_end, key_of(t->text)); /* the map borrows its keys */
    (void)gs_map_put(&c->by_end, key_of(t->text), e);
    c->count++;
    c->bytes += t->bytes;
}

static void
cache_trim(struct authn_cache *c, size_t count)
{
    while (c->count > count || c->bytes > JWT_CACHE_BYTES) {
        struct cached *e = GS_LIST_ENTRY(gs_list_pop_front(&c->all), struct cached, link);

        if (gs_map_find(&c->by_end, key_of(e->jwt->text)) == e)
            (void)gs_map_remove(&c->by_end, key_of(e->jwt->text));
        GS_ASSERT(c->count > 0 && c->bytes >= e->jwt->bytes);
        c->count--;
        c->bytes -= e->jwt->bytes;
        jwt_free(e->jwt);
        gs_free(e);
    }
}

struct authn_cache *
authn_cache_new(uint64_t seed)
{
    struct authn_cache *c = gs_zalloc(sizeof(*c));

    gs_map_init(&c->by_end, seed);
    gs_list_init(&c->all);
    return c;
}

void
authn_cache_free(struct authn_cache *c)
{
    if (!c)
        return;
    cache_trim(c, 0);
    GS_ASSERT(c->bytes == 0 && c->by_end.count == 0 && gs_list_empty(&c->all));
    gs_map_fini(&c->by_end);
    gs_free(c);
}

/* ---- one token and one rule ---- */

struct judging {
    const struct authn_query *q;
    struct authn_result *out;
    /* Limits the work that one request can cause. It is decremented for each token that is parsed,
     * and for each key that is tried. */
    uint32_t checks_left;
    /* A rule whose header seems to contain a token, although the header lacks the prefix that the
     * rule expects, such as "Bearer ". NULL if there is none. */
    const struct authn_rule *overlooks;
    struct gs_slice text; /* the token that was read last, in the head */
    struct jwt *jwt;      /* NULL: it could not be parsed */
    enum jwt_fault fault; /* why it could not be parsed */
    bool is_cached;       /* the cache owns `jwt`; otherwise forget_token() frees it */
};

static void
forget_token(struct judging *j)
{
    if (!j->is_cached)
        jwt_free(j->jwt);
    *j = (struct judging){ j->q, j->out, j->checks_left, j->overlooks };
}

/* Most rules look at the same token, so it is read only once. */
static void
read_token(struct judging *j, struct gs_slice text)
{
    if (j->text.ptr == text.ptr && j->text.len == text.len)
        return;
    forget_token(j);
    j->text = text;
    j->jwt = cache_find(j->q->cache, text);
    j->is_cached = j->jwt != NULL;
    if (j->jwt)
        return;
    j->fault = j->checks_left > 0 ? jwt_parse(text, &j->jwt) : JWT_TOO_COSTLY;
    j->checks_left -= j->checks_left > 0;
}

static bool
has_proof(const struct authn_proof *all, uint32_t count, struct authn_proof wanted)
{
    return GS_ANY(i, count, all[i].at == wanted.at && all[i].source_id == wanted.source_id);
}

static enum jwt_fault
try_keys(struct judging *j, const struct jwt_keys *keys)
{
    struct authn_result *r = j->out;
    struct authn_miss miss = { j->text.ptr, jwt_keys_serial(keys) };

    GS_ASSERT(j->checks_left <= JWT_CHECKS_MAX);
    if (r->miss.at == miss.at && r->miss.keys_serial == miss.keys_serial)
        return r->miss.fault;
    gs_pulse_beat();
    r->verifications += j->checks_left;
    miss.fault = jwt_verify(j->jwt, keys, &j->checks_left);
    r->verifications -= j->checks_left;
    if (miss.fault != JWT_VALID)
        r->miss = miss;
    return miss.fault;
}

static enum jwt_fault
check_signature(struct judging *j, const struct authn_rule *rule, struct jwt_source *s)
{
    struct authn_result *r = j->out;
    /* A new policy reaches the workers one snapshot before the source of its keys does. So if the
     * source `s` is missing, we expect it in the next snapshot, unless the table of sources has no
     * room for it. */
    bool follows = !s && jwt_sources_have_room(j->q->sources, rule->source);
    uint64_t fetch_ms = UINT64_MAX;
    enum jwt_fault fault = JWT_NO_KEYS;

    if (s)
        fetch_ms = s->next_fetch_ms;
    else if (follows)
        fetch_ms = 0;
    if (s && s->keys) {
        if (jwt_was_verified(j->jwt, s->keys))
            return JWT_VALID;
        fault = try_keys(j, s->keys);
    }
    if ((fault == JWT_NO_KEYS || fault == JWT_UNKNOWN_KEY) && fetch_ms < r->fetch_ms) {
        r->fetch_ms = fetch_ms;
        r->source = s;
    }
    r->lacks_first_keys |= follows || (s && s->is_new);
    if (fault == JWT_NO_KEYS)
        r->lacking = (struct authn_proof){ j->text.ptr, s ? s->id : 0 };
    return fault;
}

static enum jwt_fault
check_times(const struct jwt *t, uint64_t wall_ms)
{
    double now_s = (double)wall_ms / 1000;

    if (now_s - JWT_LEEWAY_S > t->expires_s)
        return JWT_EXPIRED;
    return now_s + JWT_LEEWAY_S < t->not_before_s ? JWT_EARLY : JWT_VALID;
}

/* Envoy compares audiences without a scheme and a final slash. */
static struct gs_slice
bare_audience(struct gs_slice a)
{
    if (gs_slice_starts(a, GS_SLICE("http://")))
        a = gs_slice_from(a, strlen("http://"));
    else if (gs_slice_starts(a, GS_SLICE("https://")))
        a = gs_slice_from(a, strlen("https://"));
    a.len -= gs_slice_ends(a, GS_SLICE("/"));
    return a;
}

static bool
has_audience(const struct authn_rule *rule, const struct jwt *t)
{
    struct gs_slice a;

    for (size_t at = 0; rule->audience_count > 0 && jwt_next_string(t->audiences, &at, &a);) {
        for (uint32_t i = 0; i < rule->audience_count; i++) {
            if (gs_slice_eq(a, rule->audiences[i]) ||
                gs_slice_eq(bare_audience(a), bare_audience(rule->audiences[i])))
                return true;
        }
    }
    return rule->audience_count == 0;
}

static enum jwt_fault
judge_token(struct judging *j, const struct authn_rule *rule, struct gs_slice text)
{
    struct authn_result *r = j->out;
    struct jwt_source *source;
    struct authn_proof proof;
    enum jwt_fault fault;

    read_token(j, text);
    if (!j->jwt)
        return j->fault;
    if (rule->issuer.len > 0 && !gs_slice_eq(rule->issuer, j->jwt->issuer))
        return JWT_ISSUER;
    source = jwt_sources_find(j->q->sources, rule->source);
    proof = (struct authn_proof){ text.ptr, source ? source->id : 0 };
    if (!has_proof(j->q->proofs, j->q->proof_count, proof) &&
        ((fault = check_times(j->jwt, j->q->wall_ms)) != JWT_VALID ||
         (fault = check_signature(j, rule, source)) != JWT_VALID))
        return fault;
    if ((fault = jwt_complete(j->jwt)) != JWT_VALID)
        return fault;
    if (!j->is_cached)
        cache_add(j->q->cache, j->jwt);
    j->is_cached = true;
    if (r->proof_count < JWT_TOKENS_MAX && !has_proof(r->proofs, r->proof_count, proof))
        r->proofs[r->proof_count++] = proof;
    return has_audience(rule, j->jwt) ? JWT_VALID : JWT_AUDIENCE;
}

/* ---- where tokens are ---- */

static bool
is_like_underscore(int c)
{
    return c == '_' || c == '.' || c == ' ' || c == '+' || c == '[';
}

/* Might a server take the parameter or cookie `sent` for `name`? Servers decode escapes, ASP.NET
 * ignores the case, and PHP reads "a.b" as "a_b". */
static bool
has_name(struct gs_slice sent, struct gs_slice name)
{
    size_t at = 0, len = 0;

    for (; at < sent.len && len < name.len; len++) {
        int c = (unsigned char)sent.ptr[at++];

        if (c == '%' && at + 1 < sent.len && gs_hex_value(sent.ptr[at]) >= 0) {
            c = gs_hex_value(sent.ptr[at]) * 16 + gs_hex_value(sent.ptr[at + 1]);
            at += 2;
        }
        if (!gs_slice_eq_nocase(gs_slice(&(char){ (char)c }, 1), gs_slice(name.ptr + len, 1)) &&
            !(is_like_underscore(c) && is_like_underscore(name.ptr[len])))
            return false;
    }
    return at == sent.len && len == name.len;
}

/* Does the text begin with the prefix, in any case? A space in the prefix matches any blank,
 * control character or byte beyond ASCII, because applications split a header at any white space.
 * The text must be at least as long as the prefix. */
static bool
has_prefix(struct gs_slice text, struct gs_slice prefix)
{
    for (size_t i = 0; i < prefix.len; i++) {
        bool is_blank = (unsigned char)text.ptr[i] <= ' ' || (unsigned char)text.ptr[i] > '~';

        if (prefix.ptr[i] == ' '
                ? !is_blank
                : !gs_slice_eq_nocase(gs_slice(text.ptr + i, 1), gs_slice(prefix.ptr + i, 1)))
            return false;
    }
    return true;
}

static bool
is_at(const struct authn_location *l, const struct authn_token *in)
{
    if (l->place != in->place)
        return false;
    if (in->place != AUTHN_HEADER)
        return has_name(in->name, l->name);
    return in->name.len == l->name.len &&
           (gs_slice_eq_nocase(in->name, l->name) || field_names_alike(in->name, l->name));
}

/* Finds the token after the location's prefix, such as "Bearer ". As in Envoy, the prefix may be
 * anywhere in a header. Its case is ignored, because an instance would also take "bearer X" for a
 * token. */
static bool
find_token(const struct authn_location *l, const struct authn_token *in, struct gs_slice *out)
{
    for (struct gs_slice rest = in->value; rest.len >= l->prefix.len;
         rest = gs_slice_from(rest, 1)) {
        /* The exact comparison comes first, because it is faster. */
        if (!gs_slice_starts(rest, l->prefix) && !has_prefix(rest, l->prefix))
            continue;
        /* Given "Authorization: X Bearer B", we would verify B, but an instance takes the header's
         * second word for the token. So in this header the prefix must be at the start. Otherwise
         * we use the whole value as the token, which then fails verification. */
        *out = rest.ptr != in->value.ptr && gs_slice_eq(l->name, GS_SLICE("authorization"))
                   ? in->value
                   : gs_slice_trim(gs_slice_from(rest, l->prefix.len));
        return true;
    }
    return false;
}

/* Judges one header, parameter or cookie by one rule. Returns JWT_MISSING if the rule finds no
 * token there. */
static enum jwt_fault
judge_rule(struct judging *j, const struct authn_rule *rule, const struct authn_token *in)
{
    enum jwt_fault worst = JWT_MISSING;
    struct gs_slice text;

    for (uint32_t i = 0; i < rule->location_count; i++) {
        enum jwt_fault fault = JWT_MISSING;

        if (!is_at(&rule->locations[i], in))
            continue;
        if (find_token(&rule->locations[i], in, &text))
            fault = judge_token(j, rule, text);
        if (fault == JWT_VALID)
            return fault;
        worst = fault > worst ? fault : worst;
    }
    return worst;
}

/* Does the request have this header more than once? A token's header must not be repeated, because
 * servers differ in which line they use. */
static bool
is_repeated(const struct head *h, struct gs_slice name)
{
    size_t count = 0;

    for (const struct field *f = h->fields; f < h->fields + h->count; f++)
        count += f->name.len == name.len && !f->dropped &&
                 (f->name.ptr == name.ptr || field_names_alike(f->name, name));
    return count > 1;
}

static bool
refuse(struct authn_result *r, enum jwt_fault fault, const struct authn_rule *rule)
{
    GS_ASSERT(fault != JWT_VALID && rule);
    r->fault = fault;
    r->rule = rule;
    return false;
}

/* Is there text between two dots that is long enough for the claims of a token? */
static bool
may_have_claims(struct gs_slice rest)
{
    struct gs_slice part;

    (void)gs_slice_cut(&rest, '.', &part);
    while (gs_slice_cut(&rest, '.', &part) && rest.ptr) {
        if (part.len >= CLAIMS_BYTES_MIN)
            return true;
    }
    return false;
}

/* The rule has found no token in this header. Returns true if the header is one of the rule's, and
 * still has something that looks like a token. */
static bool
is_overlooked(const struct authn_rule *rule, const struct authn_token *in)
{
    for (uint32_t i = 0; in->place == AUTHN_HEADER && i < rule->location_count; i++) {
        if (is_at(&rule->locations[i], in))
            return may_have_claims(in->value);
    }
    return false;
}

/* Examines one header, parameter or cookie. False: the request is refused. */
static bool
examine(struct judging *j, struct authn_token in)
{
    const struct authz_ruleset *g = j->q->ruleset;
    struct authn_result *r = j->out;
    enum jwt_fault worst = JWT_MISSING;

    for (uint32_t i = 0; i < g->jwt_rule_count && worst != JWT_VALID; i++) {
        enum jwt_fault fault = judge_rule(j, g->jwt_rules[i], &in);

        if (fault == JWT_VALID || fault > worst) {
            worst = fault;
            in.rule = g->jwt_rules[i];
        }
    }
    for (uint32_t i = 0; worst == JWT_MISSING && i < g->jwt_rule_count; i++)
        j->overlooks = is_overlooked(g->jwt_rules[i], &in) ? g->jwt_rules[i] : j->overlooks;
    if (worst != JWT_VALID)
        return worst == JWT_MISSING || refuse(r, worst, in.rule);
    /* One rule has accepted the token, so there is no need to fetch the keys that an earlier rule
     * lacked. */
    r->fetch_ms = UINT64_MAX;
    r->lacks_first_keys = false;
    if (r->count == JWT_TOKENS_MAX ||
        (in.place == AUTHN_HEADER && is_repeated(j->q->head, in.name)))
        return refuse(r, JWT_AMBIGUOUS, in.rule);
    GS_ASSERT(j->jwt && j->is_cached); /* the token must outlive forget_token() */
    in.jwt = j->jwt;
    r->tokens[r->count++] = in;
    return true;
}

static bool
is_looked_at(const struct authz_ruleset *g, const struct authn_token *in)
{
    for (uint32_t i = 0; i < g->jwt_rule_count; i++) {
        if (GS_ANY(k, g->jwt_rules[i]->location_count, is_at(&g->jwt_rules[i]->locations[k], in)))
            return true;
    }
    return false;
}

/* Examines one "name=value". Only its first `most` bytes are searched for the '='. Returns false if
 * the request is refused. */
static bool
examine_pair(struct judging *j, enum authn_place place, struct gs_slice pair, size_t most)
{
    const char *mark = memchr(pair.ptr, '=', pair.len < most ? pair.len : most);
    struct authn_token in = { .place = place };

    if (!mark)
        return true;
    in.name = gs_slice_trim(gs_slice_head(pair, (size_t)(mark - pair.ptr)));
    /* Check the name before reading the value, because many names that are found inside one pair
     * may share one long value. */
    if (!is_looked_at(j->q->ruleset, &in))
        return true;
    in.value = gs_slice_trim(gs_slice_from(pair, (size_t)(mark + 1 - pair.ptr)));
    if (place == AUTHN_COOKIE && in.value.len > 1 && in.value.ptr[0] == '"' &&
        in.value.ptr[in.value.len - 1] == '"')
        in.value = gs_slice(in.value.ptr + 1, in.value.len - 2);
    return examine(j, in);
}

/* Examines each pair of a query or a Cookie header. Some servers also split a query at ';', and
 * cookies at ',' or a blank. So a name is also looked for after each of those. */
static bool
examine_pairs(struct judging *j, enum authn_place place, struct gs_slice rest)
{
    struct gs_slice pair;

    while (gs_slice_cut(&rest, place == AUTHN_COOKIE ? ';' : '&', &pair)) {
        pair = gs_slice_trim(pair);
        for (size_t i = 0; i < pair.len; i++) {
            bool may_begin =
                i == 0 || (place == AUTHN_COOKIE ? pair.ptr[i - 1] == ',' || pair.ptr[i - 1] <= ' '
                                                 : pair.ptr[i - 1] == ';');

            if (may_begin && pair.ptr[i] > ' ' &&
                !examine_pair(j, place, gs_slice_from(pair, i),
                              i == 0 ? pair.len : INNER_NAME_BYTES))
                return false;
        }
    }
    return true;
}

static bool
examine_head(struct judging *j, const struct head *h)
{
    ptrdiff_t mark = gs_slice_find(h->path, '?');
    /* A bit for the length of each header name that may have a token. Most headers are skipped by
     * their length alone. */
    uint64_t lengths = 0;
    bool reads_cookies = false;

    for (uint32_t i = 0; i < j->q->ruleset->jwt_rule_count; i++) {
        const struct authn_rule *rule = j->q->ruleset->jwt_rules[i];

        for (uint32_t k = 0; k < rule->location_count; k++) {
            lengths |= (uint64_t)(rule->locations[k].place == AUTHN_HEADER)
                       << rule->locations[k].name.len % 64;
            reads_cookies |= rule->locations[k].place == AUTHN_COOKIE;
        }
    }
    for (const struct field *f = h->fields; f < h->fields + h->count; f++) {
        if (!f->dropped && (lengths >> f->name.len % 64 & 1) &&
            !examine(j, (struct authn_token){
                            .place = AUTHN_HEADER, .name = f->name, .value = f->value }))
            return false;
        if (reads_cookies && !f->dropped && gs_slice_eq_nocase(f->name, GS_SLICE("cookie")) &&
            !examine_pairs(j, AUTHN_COOKIE, f->value))
            return false;
    }
    return mark < 0 || examine_pairs(j, AUTHN_PARAMETER, gs_slice_from(h->path, (size_t)mark + 1));
}

/* ---- the request ---- */

/* Returns true if the request has no body, asks for no upgrade, and names no MCP session. A CORS
 * preflight or a request for a login document needs no token only if this is true. The reason is
 * that some MCP servers ignore the path, so a request with any of the three could call a tool or
 * listen to a session. */
static bool
is_bare(const struct head *h)
{
    for (const struct field *f = h->fields; f < h->fields + h->count; f++) {
        if (field_names_alike(f->name, GS_SLICE("mcp-session-id")) ||
            field_names_alike(f->name, GS_SLICE("last-event-id")))
            return false;
    }
    return !head_has_body(h) && h->upgrade.len == 0;
}

static bool
is_preflight(const struct head *h)
{
    return gs_slice_eq(h->method, GS_SLICE("OPTIONS")) &&
           head_value(h, GS_SLICE("origin")).len > 0 &&
           head_value(h, GS_SLICE("access-control-request-method")).len > 0 && is_bare(h);
}

/* Is this the path of a document that a client reads before it logs in? OAuth appends the path of a
 * resource or an issuer to the name of its document, so a suffix is allowed. A prefix before
 * /.well-known is not, because many servers read /admin.php/anything as /admin.php. */
static bool
is_login_path(struct gs_slice path)
{
    static const char *const documents[] = {
        AUTHN_METADATA_PATH "/",
        "/.well-known/oauth-authorization-server/", /* RFC 8414, for older MCP clients */
        "/.well-known/openid-configuration/",
        "/.well-known/agent-card.json", /* A2A */
        "/.well-known/agent.json",      /* A2A before 0.3 */
    };

    for (size_t i = 0; i < GS_COUNT(documents); i++) {
        struct gs_slice name = gs_slice_str(documents[i]);
        bool has_suffix = gs_slice_ends(name, GS_SLICE("/"));

        if (gs_slice_eq(path, gs_slice_head(name, name.len - has_suffix)) ||
            (has_suffix && gs_slice_starts(path, name)))
            return true;
    }
    return false;
}

/* Returns true if the request only fetches a document from which a client learns how to log in. The
 * request must not have a query, because some servers route by the query, or read a session id from
 * it. */
static bool
is_for_login(const struct head *h)
{
    struct path_readings all GS_UNINITIALIZED;
    struct gs_slice path;

    if (!gs_slice_starts(h->path, GS_SLICE("/.well-known/")) || !is_login_path(h->path))
        return false;
    if (gs_slice_find(h->path, '?') >= 0 || !gs_slice_among(h->method, "GET HEAD") || !is_bare(h))
        return false;
    path_readings_init(&all, h->path);
    while (path_next_reading(&all, &path)) {
        if (!is_login_path(path))
            return false;
    }
    return true;
}

bool
authn_requires_token(const struct authz_ruleset *g)
{
    return GS_ANY(i, g->jwt_rule_count, g->jwt_rules[i]->is_required);
}

/* Returns true if the rule requires no token, or accepts one of the request's tokens. Otherwise it
 * refuses the request. Each token is recorded only with the first rule that has accepted it, so a
 * token that is recorded with another rule is verified again by this one. */
static bool
meets_rule(struct judging *j, const struct authn_rule *rule)
{
    for (uint32_t i = 0; rule->is_required && i < j->out->count; i++) {
        if (j->out->tokens[i].rule == rule || judge_rule(j, rule, &j->out->tokens[i]) == JWT_VALID)
            return true;
    }
    return !rule->is_required || refuse(j->out, JWT_MISSING, rule);
}

void
authn_verify(const struct authn_query *q, struct authn_result *out)
{
    struct judging j = { q, out, JWT_CHECKS_MAX };
    bool passes;

    memset(out, 0, offsetof(struct authn_result, tokens));
    out->fetch_ms = UINT64_MAX;
    out->miss = q->miss;
    cache_trim(q->cache, JWT_CACHE_MAX);
    if (is_preflight(q->head))
        return;
    /* A CONNECT stands for a TCP connection, which has no tokens to examine. */
    passes = q->head->is_connect || examine_head(&j, q->head);
    /* One token is valid, but a header seems to have another one, which lacks the rule's prefix and
     * was not verified. Refuse the request, because the instance might use that token. */
    if (passes && out->count > 0 && j.overlooks)
        passes = refuse(out, JWT_AMBIGUOUS, j.overlooks);
    out->is_for_login = authn_requires_token(q->ruleset) && is_for_login(q->head);
    for (uint32_t i = 0; passes && !out->is_for_login && i < q->ruleset->jwt_rule_count; i++)
        passes = meets_rule(&j, q->ruleset->jwt_rules[i]);
    /* Our callers look only at out->fault, so it must agree with `passes`. */
    GS_ASSERT(passes == (out->fault == JWT_VALID));
    forget_token(&j);
}

/* ---- texts ---- */

static const struct {
    const char *label, *words;
} faults[] = {
    [JWT_VALID] = { "valid", "the token is valid" },
    [JWT_MISSING] = { "missing", "the rule requires a token" },
    [JWT_AMBIGUOUS] = { "ambiguous", "there are too many tokens, or a token's header is repeated "
                                     "or lacks its prefix" },
    [JWT_MALFORMED] = { "malformed", "the token is not a signed JWT" },
    [JWT_TOO_LARGE] = { "too_large", "the token's header is too large, or it has too many claims" },
    [JWT_ALGORITHM] = { "algorithm", "the token's algorithm is not RS, PS or ES" },
    [JWT_CRITICAL] = { "critical", "the token needs an extension (crit)" },
    [JWT_ISSUER] = { "issuer", "no rule has the token's issuer" },
    [JWT_EXPIRED] = { "expired", "the token has expired" },
    [JWT_EARLY] = { "not_yet_valid", "the token is not valid yet" },
    [JWT_NO_KEYS] = { "no_keys", "the node has no keys of the issuer (see gossamer check)" },
    [JWT_UNKNOWN_KEY] = { "unknown_key", "no key of the issuer has signed the token" },
    [JWT_SIGNATURE] = { "signature", "the token's signature is wrong" },
    [JWT_TOO_COSTLY] = { "too_costly", "too many keys or rules fit the token; give it a kid" },
    [JWT_AUDIENCE] = { "audience", "the token is for another audience" },
};

const char *
authn_fault_label(enum jwt_fault f)
{
    GS_ASSERT(f < GS_COUNT(faults));
    return faults[f].label;
}

enum reason
authn_reason(const struct authn_result *r)
{
    if (r->fault == JWT_AUDIENCE)
        return REASON_DENIED;
    return r->fault == JWT_MISSING ? REASON_NO_TOKEN : REASON_BAD_TOKEN;
}

const char *
authn_describe(const struct authn_result *r, char out[AUTHZ_TEXT])
{
    const struct authn_rule *rule = r->fault == JWT_VALID ? r->tokens[0].rule : r->rule;

    GS_ASSERT(r->fault != JWT_VALID || r->count > 0);
    (void)snprintf(out, AUTHZ_TEXT, "%s; RequestAuthentication %.140s %s", faults[r->fault].words,
                   rule->name.policy, rule->name.rule);
    return out;
}
