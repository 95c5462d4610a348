/* route.c - finds the rule for a request, and picks one of its backends. Matching depends only on
 * the service and the request's head. */
#include <gossamer/route.h>

#include <gossamer/base/path.h>
#include <gossamer/mcp_call.h>
#include <gossamer/limits/requests.h>

#include "proxy/route/match.h"
#include "proxy/state/local.h"

bool
route_text_matches(const struct text_match *m, struct gs_slice value)
{
    switch (m->kind) {
    case MATCH_ANY:
    case MATCH_PRESENT:
        return true;
    case MATCH_EXACT:
        return m->ignore_case ? gs_slice_eq_nocase(m->text, value) : gs_slice_eq(m->text, value);
    case MATCH_PREFIX:
        if (value.len < m->text.len)
            return false;
        value = gs_slice_head(value, m->text.len);
        return m->ignore_case ? gs_slice_eq_nocase(m->text, value) : gs_slice_eq(m->text, value);
    case MATCH_SEGMENTS:
        return gs_slice_starts(value, m->text) &&
               (value.len == m->text.len || value.ptr[m->text.len] == '/');
    case MATCH_REGEX:
        return gs_regex_match(m->regex, value, NULL);
    }
    GS_UNREACHABLE("match kind");
}

/* Compares a name or a value of the query as it was sent, and as a server decodes it. */
__attribute__((noinline)) static bool
query_text_matches(const struct text_match *m, struct gs_slice sent)
{
    char plain[HEAD_LINE_MAX] GS_UNINITIALIZED;
    size_t len = 0, i = 0;

    if (route_text_matches(m, sent))
        return true;
    if (gs_slice_find(sent, '%') < 0 && gs_slice_find(sent, '+') < 0)
        return false;
    for (; i < sent.len && len < sizeof(plain); i++) {
        int high = sent.ptr[i] == '%' && i + 2 < sent.len ? gs_hex_value(sent.ptr[i + 1]) : -1;
        int low = high >= 0 ? gs_hex_value(sent.ptr[i + 2]) : -1;

        if (low >= 0) {
            plain[len++] = (char)(high << 4 | low);
            i += 2;
        } else {
            plain[len++] = sent.ptr[i] == '+' ? ' ' : sent.ptr[i];
        }
    }
    return route_text_matches(m, gs_slice(plain, len));
}

/* Finds the next query parameter with this name. *at is where the search goes on; initially 0. */
static bool
query_value(struct gs_slice path, struct gs_slice name, size_t *at, struct gs_slice *value)
{
    if (*at == 0)
        *at = (size_t)(gs_slice_find(path, '?') + 1);
    while (*at > 0 && *at < path.len) {
        struct gs_slice rest = gs_slice_from(path, *at), key;

        (void)gs_slice_cut(&rest, '&', value);
        *at += value->len + 1;
        (void)gs_slice_cut(value, '=', &key); /* without "=", the value is empty */
        if (query_text_matches(&(struct text_match){ MATCH_EXACT, .text = name }, key))
            return true;
    }
    return false;
}

/* The path of a gRPC call is "/SERVICE/METHOD". */
static bool
grpc_value(struct gs_slice path, struct gs_slice name, struct gs_slice *value)
{
    struct gs_slice method = gs_slice_from(path, path.len > 0), service;

    if (!gs_slice_cut(&method, '/', &service) || !method.ptr || gs_slice_find(method, '/') >= 0)
        return false;
    *value = gs_slice_eq(name, GS_SLICE(":grpc-service")) ? service : method;
    return true;
}

bool
route_value(const struct head *h, struct gs_slice name, size_t *at, struct gs_slice *value)
{
    if (gs_slice_starts(name, GS_SLICE("?")))
        return query_value(h->path, gs_slice_from(name, 1), at, value);
    if (gs_slice_starts(name, GS_SLICE(":"))) {
        if (gs_slice_starts(name, GS_SLICE(":grpc-")))
            return (*at)++ == 0 && grpc_value(h->path, name, value);
        if (gs_slice_eq(name, GS_SLICE(":method")))
            *value = h->method;
        else if (gs_slice_eq(name, GS_SLICE(":path")))
            *value = h->path;
        else if (gs_slice_eq(name, GS_SLICE(":scheme")))
            *value = GS_SLICE("http"); /* always, because clients never use TLS here */
        else
            *value = h->authority;
        return (*at)++ == 0;
    }
    while (*at < h->count) {
        const struct field *f = &h->fields[(*at)++];

        if (gs_slice_eq_nocase(f->name, name) && !field_is_void(f)) {
            *value = f->value;
            return true;
        }
    }
    return false;
}

/* If a header occurs several times, one matching line is enough. For `without`, a missing header
 * has an empty value, as in Istio. */
static bool
field_matches(const struct field_match *m, const struct head *h)
{
    struct gs_slice value;
    bool missing = true;

    for (size_t at = 0; route_value(h, m->name, &at, &value); missing = false) {
        if (m->name.ptr[0] == '?' ? query_text_matches(&m->value, value)
                                  : route_text_matches(&m->value, value))
            return !m->without;
    }
    if (!m->without)
        return false;
    return !missing || m->value.kind == MATCH_PRESENT ||
           !route_text_matches(&m->value, GS_SLICE(""));
}

static bool
upper_case_matches(const struct text_match *m, struct gs_slice method)
{
    char upper[32];

    if (method.len > sizeof(upper))
        return route_text_matches(m, method);
    for (size_t i = 0; i < method.len; i++)
        upper[i] = (char)(method.ptr[i] - (method.ptr[i] >= 'a' && method.ptr[i] <= 'z' ? 32 : 0));
    return route_text_matches(m, gs_slice(upper, method.len));
}

/* Matches one header line, or any of its items if it is a list like "a, b". A negated condition
 * sees only the whole line, because values such as dates contain commas too. */
static bool
line_matches(const struct field_match *m, struct gs_slice line)
{
    struct gs_slice rest = line, item;

    while (!m->without && gs_slice_cut(&rest, ',', &item) && item.len < line.len) {
        if (route_text_matches(&m->value, gs_slice_trim(item)))
            return true;
    }
    return route_text_matches(&m->value, line) != m->without;
}

/* Does the request meet the condition as a lenient server might read it? Servers may read "post" as
 * POST, X_Plan as X-Plan, and only one of several lines or items. */
static bool
other_spelling_matches(const struct field_match *m, const struct head *h)
{
    if (gs_slice_eq(m->name, GS_SLICE(":method")))
        return upper_case_matches(&m->value, h->method) != m->without;
    for (size_t i = 0; m->name.ptr[0] != ':' && m->name.ptr[0] != '?' && i < h->count; i++) {
        const struct field *f = &h->fields[i];

        if (field_names_alike(f->name, m->name) && !field_is_void(f) && line_matches(m, f->value))
            return true;
    }
    return false;
}

/* Does the request meet the condition `m`? This is like field_matches(), but tests the value `key`
 * from the request's JSON body, such as the model, instead of a header. A value that cannot be read
 * meets every condition. */
static bool
call_matches(const struct field_match *m, const struct mcp_call *call, enum mcp_key key)
{
    struct gs_slice value = call ? call->values[key] : GS_SLICE_NONE;
    bool is_model = key == MCP_MODEL && value.ptr && value.len <= MODEL_NAME_MAX;
    char id[MODEL_NAME_MAX];

    if (mcp_is_unreadable(call, key))
        return true;
    if (is_model && (m->value.kind == MATCH_EXACT || m->value.kind == MATCH_PREFIX))
        return serving_matches_part(value, "", m->value.text,
                                    m->value.kind == MATCH_PREFIX ? "*" : "") != m->without;
    /* A regular expression may be written for any spelling. */
    if (is_model && (route_text_matches(&m->value, gs_slice_lower(value, id)) != m->without ||
                     route_text_matches(&m->value, serving_model_id(value, id)) != m->without))
        return true;
    if (value.ptr)
        return route_text_matches(&m->value, value) != m->without;
    return m->without &&
           (m->value.kind == MATCH_PRESENT || !route_text_matches(&m->value, GS_SLICE("")));
}

/* Returns true if a server might read the request in any way that meets the condition. Rate limits
 * match like this, so that a client cannot avoid them by another spelling. */
static bool
may_match(const struct field_match *m, const struct head *h)
{
    enum mcp_key key = mcp_key_of(m->name);

    if (key != MCP_KEYS)
        return call_matches(m, h->mcp, key);
    return field_matches(m, h) || other_spelling_matches(m, h);
}

static bool
source_matches(const struct route_match *m, const struct caller *from)
{
    /* An unidentified caller may be anyone, so it meets every condition. The exception is a
     * source_ns of "~". That is not a real namespace, but a marker for a match that no caller can
     * meet (see confine() in mesh/model/compile/rates.c). */
    if (from->may_be_any)
        return !gs_slice_eq(m->source_ns, GS_SLICE("~"));
    if (m->source_ns.len > 0 && !gs_slice_eq(m->source_ns, from->ns))
        return false;
    return from->has_unknown_labels ||
           GS_ALL(i, m->source_label_count,
                  label_is_among(from->labels, from->label_count, m->source_labels[i]));
}

const struct subset *
route_subset_for(const struct subset *s, const struct caller *from)
{
    for (const struct subset *v = s->variant; v; v = v->variant) {
        if (source_matches(v->callers, from))
            return v;
    }
    return s;
}

/* The path of a request, as conditions see it. */
struct subject {
    struct gs_slice sent; /* without the query */
    /* The path as a server would interpret it; `reading` selects the interpretation. It is empty if
     * the path cannot be interpreted that way, and then it meets every condition. */
    struct gs_slice read;
    unsigned reading;
    bool any_spelling; /* also match other spellings of the method and the headers */
};

/* Must this condition be compared with the path as the client has sent it, instead of the
 * normalized path? That is so if the condition contains a percent escape, a ";" parameter or "//",
 * because it would never match a normalized path. */
static bool
is_literal(const struct text_match *m)
{
    return gs_slice_find(m->text, '%') >= 0 || gs_slice_find(m->text, ';') >= 0 ||
           gs_slice_contains(m->text, "//");
}

static bool
decoded_uri_matches(struct text_match m, const struct subject *path)
{
    char decoded[POLICY_URL_MAX] GS_UNINITIALIZED;

    if (m.kind != MATCH_REGEX && m.text.len <= sizeof(decoded))
        m.text = path_decode(m.text, path->reading, decoded);
    return route_text_matches(&m, path->read);
}

static bool
uri_matches(const struct text_match *m, const struct subject *path)
{
    if (path->read.ptr == path->sent.ptr)
        return route_text_matches(m, path->sent);
    if (path->reading == PATH_NORMAL)
        return route_text_matches(m, is_literal(m) ? path->sent : path->read);
    return path->read.len == 0 || decoded_uri_matches(*m, path);
}

static bool
match_holds(const struct route_match *m, const struct caller *from, const struct head *h,
            const struct subject *path)
{
    if (m->other.len > 0 || !uri_matches(&m->uri, path) || !source_matches(m, from))
        return false;
    for (uint32_t i = 0; i < m->field_count; i++) {
        if (path->any_spelling ? !may_match(&m->fields[i], h) : !field_matches(&m->fields[i], h))
            return false;
    }
    return true;
}

static int
find_rule(const struct route_table *t, const struct caller *from, const struct head *h,
          const struct subject *path, int *match)
{
    *match = -1;
    for (uint32_t r = 0; r < t->rule_count; r++) {
        const struct route_rule *rule = &t->rules[r];

        if (rule->match_count == 0)
            return (int)r;
        for (uint32_t m = 0; m < rule->match_count; m++) {
            if (match_holds(&rule->matches[m], from, h, path)) {
                *match = (int)m;
                return (int)r;
            }
        }
    }
    return -1;
}

int
route_match(const struct route_table *t, const struct caller *from, const struct head *h,
            int *match)
{
    struct gs_slice sent = path_without_query(h->path);
    struct subject path = { sent, sent, PATH_NORMAL };
    char normal[PATH_READ_MAX + 1] GS_UNINITIALIZED;
    unsigned matters = 0;
    bool has_conditions = t->rule_count > 0 && t->rules[0].match_count > 0;

    if (has_conditions && sent.ptr[0] == '/' && !path_is_plain(sent) && sent.len <= PATH_READ_MAX)
        path.read = path_read(sent, PATH_NORMAL, normal, &matters);
    return find_rule(t, from, h, &path, match);
}

static bool
sni_matches(const struct route_match *m, struct gs_slice sni)
{
    for (uint32_t i = 0; i < m->sni_host_count; i++) {
        struct gs_slice host = m->sni_hosts[i], end = sni;

        if (gs_slice_starts(host, GS_SLICE("*")) && sni.len >= host.len) {
            host = gs_slice_from(host, 1);
            end = gs_slice_from(sni, sni.len - host.len);
        }
        if (sni.len > 0 && gs_slice_eq_nocase(host, end))
            return true;
    }
    return m->sni_host_count == 0;
}

static bool
subnet_matches(const struct route_match *m, struct gs_slice authority)
{
    struct gs_addr to;

    if (m->subnet_count > 0 && gs_addr_parse(&to, authority, NULL) != GS_E_OK)
        return false;
    return m->subnet_count == 0 ||
           GS_ANY(i, m->subnet_count,
                  gs_addr_in_range(&to, &m->subnets[i].addr, m->subnets[i].bits));
}

int
route_match_connection(const struct route_table *t, const struct route_query *q, int *match)
{
    *match = -1;
    for (uint32_t r = 0; r < t->rule_count; r++) {
        if (t->rules[r].match_count == 0)
            return (int)r;
        for (uint32_t i = 0; i < t->rules[r].match_count; i++) {
            const struct route_match *m = &t->rules[r].matches[i];

            if (m->other.len == 0 && source_matches(m, q->from) && sni_matches(m, q->sni) &&
                subnet_matches(m, q->head->authority)) {
                *match = (int)i;
                return (int)r;
            }
        }
    }
    return -1;
}

bool
route_table_reads_sni(const struct route_table *t, const struct caller *from)
{
    for (uint32_t r = 0; t && r < t->rule_count; r++) {
        GS_EACH(const struct route_match, m, t->rules[r].matches, t->rules[r].match_count) {
            if (m->sni_host_count > 0 && m->other.len == 0 && source_matches(m, from))
                return true;
        }
    }
    return false;
}

static bool
finds_named_rule(const struct route_table *t, struct gs_slice name, const struct caller *from,
                 const struct head *h, const struct subject *path)
{
    int match;
    int rule = find_rule(t, from, h, path, &match);

    return rule >= 0 && gs_slice_eq(t->rules[rule].name, name);
}

bool
route_may_match(const struct route_table *t, struct gs_slice name, const struct caller *from,
                const struct head *h)
{
    struct gs_slice sent = path_without_query(h->path);
    struct subject path = { sent, sent, PATH_NORMAL, .any_spelling = name.len == 0 };
    struct path_readings all GS_UNINITIALIZED;
    int rule, match;

    if (finds_named_rule(t, name, from, h, &path))
        return true;
    if (path_is_plain(sent))
        return false;
    rule = route_match(t, from, h, &match);
    if (rule >= 0 && gs_slice_eq(t->rules[rule].name, name))
        return true;
    path_readings_init(&all, sent);
    while (path_next_reading(&all, &path.read)) {
        path.reading = all.reading;
        if ((path.read.len == 0 && name.len > 0) || finds_named_rule(t, name, from, h, &path))
            return true;
    }
    return false;
}

struct gs_slice
route_matched_path(const struct route_match *m, struct gs_slice path, struct gs_arena *arena)
{
    struct gs_slice sent = path_without_query(path), normal;
    ptrdiff_t mark = gs_slice_find(path, '?');
    struct gs_slice query = gs_slice_from(path, mark < 0 ? path.len : (size_t)mark);
    unsigned matters = 0;
    char *out;

    if (sent.ptr[0] != '/' || path_is_plain(sent) || (m && is_literal(&m->uri)))
        return path;
    out = gs_arena_bytes(arena, path.len + 1);
    normal = path_read(sent, PATH_NORMAL, out, &matters);
    if (!(matters & PATH_KEEP_DOTS) && (!m || route_text_matches(&m->uri, sent)))
        return path;
    memcpy(out + normal.len, query.ptr, query.len);
    return gs_slice(out, normal.len + query.len);
}

/* Requests are split between backends by a Weyl sequence: the multiples of this number, which is
 * 2^64 divided by the golden ratio, modulo 2^64. Those are spread very evenly, even if one takes
 * only every n-th of them. Round robin lacks that property: if a client alternates between GET and
 * POST, all its GET requests could go to the same backend. Random numbers would miss the weights by
 * 0.3 % in 10,000 requests. */
#define WEYL_STEP UINT64_C(0x9e3779b97f4a7c15)

const struct route_backend *
route_pick_backend(struct worker *w, const struct virtual_host *vhost, const struct route_table *t,
                   uint32_t rule)
{
    const struct route_rule *r = &t->rules[rule];
    struct host_state *state;
    uint64_t at;

    GS_ASSERT(rule < t->rule_count);
    if (r->backend_count == 0)
        return NULL;
    if (r->backend_count == 1)
        return &r->backends[0];
    GS_ASSERT(r->weight_total > 0);
    state = worker_host(w, vhost->id);
    if (!state->seeded) {
        for (unsigned i = 0; i < GS_COUNT(state->weyl); i++)
            state->weyl[i] = gs_rng_next(&w->loop->rng);
        state->seeded = true;
    }
    /* The counter normally advances by the fixed WEYL_STEP. During a rollout it advances by a
     * random number instead, because a client could otherwise predict which request goes to the
     * canary, and send its bad requests only there. */
    state->weyl[rule % 4] += r->rollout ? gs_rng_next(&w->loop->rng) : WEYL_STEP;
    at = (uint64_t)(((unsigned __int128)state->weyl[rule % 4] * r->weight_total) >> 64);
    GS_ASSERT(at < r->weight_total);
    for (uint32_t i = 0; i < r->backend_count; i++) {
        if (at < r->backends[i].weight)
            return &r->backends[i];
        at -= r->backends[i].weight;
    }
    GS_UNREACHABLE("weights do not add up to weight_total");
}
