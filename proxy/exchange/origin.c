/* origin.c - adapts the address, path and credentials of a request to an external endpoint. */
#include "proxy/exchange/origin.h"

#include <gossamer/corporate.h>
#include <gossamer/limits/http.h>

#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/exchange/key_mask.h"
#include "proxy/pods/pod_path.h"
#include "proxy/route/rule.h"
#include "proxy/route/secrets.h"
#include "proxy/upstream/dial.h"

#define LONG_KEY_BYTES 16 /* no ordinary word is this long */

/* Returns the request's host without port and brackets, or "" if a rule has made it invalid. */
static const char *
host_of_request(struct exchange *x, uint16_t *port)
{
    char host[HOST_BYTES_MAX + 1];
    size_t len;

    if (!head_split_authority(x->head.authority, host, &len, port))
        return "";
    return gs_arena_strdup(&x->arena,
                           host[0] == '[' ? gs_slice(host + 1, len - 2) : gs_slice(host, len));
}

static uint64_t
hash_text(uint64_t hash, struct gs_slice text)
{
    return gs_hash(text.len > 0 ? text.ptr : "", text.len, hash);
}

/* Returns the key under which the pool shares connections to this target. The seed is secret, so
 * that no client can find two hosts with the same key. */
static uint64_t
key_of(const struct dial_target *t, uint64_t seed)
{
    uint64_t key = gs_hash(t->addr.ip, sizeof(t->addr.ip), seed + t->addr.port);

    if (t->path.netns != 0) {
        key = gs_hash(&t->path.netns, sizeof(t->path.netns), key + t->path.use);
        key = gs_hash(t->path.source.ip, sizeof(t->path.source.ip), key + t->path.device);
    }
    key = hash_text(hash_text(key + t->choice, gs_slice_str(t->host)), gs_slice_str(t->sni));
    if (t->connect)
        key = hash_text(key, gs_slice_str(t->connect));
    if (t->proxied_name)
        key = hash_text(key + 1, gs_slice_str(t->proxied_name));
    for (enum tls_file i = 0; t->tls && i < TLS_FILES; i++)
        key = hash_text(key, t->tls->files[i]);
    return (t->tls ? hash_text(key + t->tls->insecure, t->tls->names) : key) | 1;
}

/* Combines the TLS settings of a DestinationRule with those of a target. The target, from the
 * node's own file, decides how the server is verified, because that protects the target's key. Any
 * node can write a DestinationRule, so the rule only adds a client certificate and revocations. */
static const struct tls_policy *
merge_tls(const struct tls_policy *rule, const struct tls_policy *target, struct gs_arena *a)
{
    struct tls_policy *both;

    if (!rule || !target)
        return rule ? rule : target;
    both = gs_arena_alloc(a, sizeof(*both));
    *both = *target;
    both->files[TLS_CERTIFICATE] = rule->files[TLS_CERTIFICATE];
    both->files[TLS_KEY] = rule->files[TLS_KEY];
    both->files[TLS_REVOKED] = rule->files[TLS_REVOKED];
    return both;
}

/* Sets the host or the address to connect to, and records who has chosen that destination. */
static void
choose_destination(const struct exchange *x, const char *requested, struct dial_target *t)
{
    const struct origin *o = x->attempt.endpoint->origin;
    struct gs_addr literal;
    bool is_literal = gs_addr_parse_ip(&literal, gs_slice_str(requested));

    t->choice = o->is_target ? DIAL_CONFIGURED : DIAL_BY_POLICY;
    if (x->route.original.family != 0 &&
        (x->route.egress || (t->addr.family == 0 && o->host.len == 0))) {
        t->addr = x->route.original; /* the pod has resolved the name itself */
        t->addr.port = x->route.egress ? t->addr.port : x->attempt.endpoint->addr.port;
        return;
    }
    if (is_literal && (x->route.egress || o->follows_address)) {
        literal.port = t->addr.port;
        t->addr = literal;
    } else if (t->addr.family == 0 && o->host.len > 0) {
        t->host = o->host.ptr;
    } else if (t->addr.family == 0) {
        t->host = requested;
        t->choice = DIAL_BY_WILDCARD;
    }
    if (x->route.egress)
        t->choice = DIAL_BY_CLIENT;
}

/* Returns the corporate proxy for this connection, or NULL. Such a proxy carries only web traffic,
 * so a TCP connection to a database does not use it. */
static const struct corporate_proxy *
corporate_proxy_for(const struct exchange *x, const struct dial_target *t)
{
    const struct corporate_proxies *all = x->worker->opts->corporate;
    const struct corporate_proxy *p = t->tls || x->head.is_connect ? &all->https : &all->http;

    if (!p->host || t->path.netns != 0 || x->route.original.family != 0 ||
        x->route.service->kind == SERVICE_MESH)
        return NULL;
    if (x->head.is_connect && !x->route.egress && t->addr.port != 443)
        return NULL;
    return p;
}

/* Redirects the connection to the corporate proxy, unless the host bypasses it. Proxies often allow
 * CONNECT only for port 443, so a plain HTTP/1 request is sent with an absolute URL instead. */
static void
use_corporate_proxy(struct exchange *x, struct dial_target *t)
{
    const struct corporate_proxy *p = corporate_proxy_for(x, t);
    const struct origin *o = x->attempt.endpoint->origin;
    const char *exceptions = x->worker->opts->corporate->exceptions, *host = t->host, *to;
    char ip[GS_ADDR_TEXT];

    if (!p)
        return;
    if (!host) {
        host = gs_addr_ip_text(&t->addr, ip);
        if (corporate_is_bypassed(exceptions, gs_slice_str(host), t->addr.port))
            return;
    }
    /* Prefer the name to the address, because the allow lists of proxies have names. */
    if (o->host.len > 0 && !o->follows_address)
        host = o->host.ptr;
    if (corporate_is_bypassed(exceptions, gs_slice_str(host), t->addr.port))
        return;
    to = corporate_authority(host, t->addr.port, &x->arena);
    if (t->tls || x->head.is_connect || x->head.upgrade.len > 0 ||
        x->attempt.waiter.options.protocol == &upstream_http2)
        t->connect = corporate_connect(p, to, &x->arena);
    else
        x->attempt.proxied_to = to;
    x->attempt.is_corporate = true;
    t->proxied_name = t->choice >= DIAL_BY_WILDCARD ||
                              (t->choice == DIAL_BY_POLICY && x->route.source.is_for_tenant)
                          ? t->host
                          : NULL;
    t->addr = (struct gs_addr){ 0 };
    t->host = gs_addr_parse_ip(&t->addr, gs_slice_str(p->host)) ? NULL : p->host;
    t->addr.port = p->port;
    /* Do not use DIAL_CONFIGURED, because the peer's address is not recorded with it.
     * egress_check() needs that address to detect that the corporate proxy is this node itself. */
    t->choice = DIAL_BY_POLICY;
}

const struct dial_target *
origin_target(struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    const struct origin *o = e->origin;
    const char *requested;
    struct dial_target *t;
    uint16_t port = 0;

    if (!o && !e->local) /* for an instance of another node, that node starts TLS */
        return NULL;
    requested = host_of_request(x, &port);
    t = gs_arena_zalloc(&x->arena, sizeof(*t));
    t->addr = e->addr;
    if (x->route.egress)
        t->addr.port = port;
    if (o)
        choose_destination(x, requested, t);
    if (x->route.source.netns != 0 || x->root->cluster)
        t->path = pod_path_of(x);
    t->tls = merge_tls(x->route.subset->tls, o ? o->tls : NULL, &x->arena);
    if (t->tls && t->tls->sni.len > 0)
        t->sni = t->tls->sni.ptr;
    else if (t->tls)
        t->sni = o && o->is_target ? o->host.ptr : requested;
    x->attempt.proxied_to = NULL;
    if (o && x->worker->opts->corporate)
        use_corporate_proxy(x, t);
    t->key = key_of(t, x->worker->opts->seed);
    return t;
}

bool
origin_logs_in(const struct head *h)
{
    for (size_t i = 0; i < h->count; i++) {
        if (gs_slice_eq_nocase(h->fields[i].name, GS_SLICE("authorization")) &&
            gs_slice_among_nocase(gs_slice_before(gs_slice_before(h->fields[i].value, ' '), '\t'),
                                  "ntlm negotiate nego2 kerberos"))
            return true;
    }
    return false;
}

/* Returns true if the target is configured with its own API key for the provider. The caller's key
 * is then removed. It is usually a placeholder, because SDKs do not start without a key, and a
 * provider that got both keys might use the placeholder. */
static bool
replaces_key(const struct origin *o)
{
    return GS_ANY(i, o->header_count, secrets_is_provider_key(o->headers[i].name));
}

/* Returns true if a parameter of the query might select an API key or a project at the provider. A
 * query with any percent escape counts too, because a server may decode the names of parameters. */
static bool
query_chooses_account(struct gs_slice path, bool has_lost_key)
{
    struct gs_slice query = gs_slice_from(path, gs_slice_before(path, '?').len);

    if (!has_lost_key && gs_slice_contains(query, "key="))
        return true;
    return gs_slice_contains(query, "token=") || gs_slice_contains(query, "roject=") ||
           gs_slice_contains(query, "%");
}

/* Does the target's host or name show that it is this API's vendor? The models that it serves are
 * only a hint, because others serve them too. */
static bool
is_vendor(const struct origin *o, const struct api *api)
{
    uint32_t apis = api_find_signs(o->host, API_SIGN_TARGET);

    if (apis == 0 && o->name.len > 0)
        apis = api_find_signs(o->name, API_SIGN_TARGET);
    return apis & 1U << api->id;
}

static bool
may_speak(const struct origin *o, const struct api *api)
{
    return o->apis == 0 || (o->apis & 1U << api->id);
}

/* Returns the first target that passes the test, or NULL. */
static const struct endpoint *
find_first(const struct service *s, const struct api *api,
           bool (*test)(const struct origin *o, const struct api *api))
{
    const struct endpoint *first = NULL;

    GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count) {
        if ((!first || e->priority < first->priority) && test(e->origin, api))
            first = e;
    }
    return first;
}

static bool
is_same_server(const struct endpoint *a, const struct endpoint *b)
{
    return gs_slice_eq(a->origin->host, b->origin->host) && a->addr.port == b->addr.port &&
           !a->origin->tls == !b->origin->tls &&
           gs_slice_eq(a->origin->base_path, b->origin->base_path);
}

/* With several vendors, a caller writes its credentials for the vendor of the API that it speaks,
 * which need not be the first target of the list. Only the request's head decides that. The model
 * does not show whose key it is, because a mistyped name reaches another target. */
bool
origin_is_foreign(const struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint, *first, *vendor;
    const struct api *api;

    /* If the caller has called another host, its credentials are for that host. They have got this
     * far because the first target of the list stands for it (secrets_may_move()). */
    if (x->route.service->kind != SERVICE_TARGETS || x->route.service->endpoint_count == 1 ||
        route_is_rerouted(&x->route) || (api_path_of(x->head.path)->traits & API_COMMON))
        return e->origin->is_foreign;
    api = api_of(&x->head);
    first = find_first(x->route.service, api, may_speak);
    if (!first)
        return e->origin->is_foreign;
    /* The request shows no vendor. If it asks for the list, it goes to all targets, and its key may
     * be for the first one or for OpenAI. So neither gets it, unless OpenAI needs none. */
    if (!api_find(&x->head))
        return e->origin->is_foreign ||
               (first->origin->is_foreign && model_read_is_list(&x->head) &&
                !replaces_key(first->origin));
    /* A target for all models may be a gateway, and the key may be for that. */
    if (first->origin->apis == 0 || first->origin->apis == UINT32_MAX)
        return first->origin->is_foreign || e->origin->is_foreign;
    vendor = find_first(x->route.service, api, is_vendor);
    if (!first->origin->is_foreign && (!vendor || replaces_key(vendor->origin)))
        return e->origin->is_foreign;
    return !vendor || !is_same_server(e, vendor);
}

bool
origin_has_callers_key(const struct exchange *x)
{
    const struct origin *o = x->attempt.endpoint->origin;

    if (!o || (o->header_count > 0 && !x->attempt.has_key) ||
        query_chooses_account(x->head.path, replaces_key(o)))
        return true;
    for (size_t i = 0; i < x->head.count; i++) {
        struct gs_slice name = x->head.fields[i].name;
        bool kept = secrets_is_credential(name) && !origin_is_foreign(x);

        kept = kept && !(secrets_is_provider_key(name) && replaces_key(o));
        kept = kept && !(o->is_other_account && api_has_word(API_ACCOUNT_HEADER, name));
        for (uint32_t k = 0; kept && k < o->header_count; k++)
            kept = !gs_slice_eq_nocase(o->headers[k].name, x->head.fields[i].name);
        if (kept)
            return true;
    }
    return false;
}

/* Returns true if the path might lead out of the target's base path, as "/../x" does. Servers read
 * dot segments in different ways, so any two dots in a row count. */
static bool
may_leave_base_path(struct gs_slice path)
{
    unsigned dots = 0;

    for (size_t i = 0; i < path.len && path.ptr[i] != '?' && dots < 2; i++) {
        bool is_escaped =
            i + 2 < path.len && gs_slice_eq_nocase(gs_slice(path.ptr + i, 3), GS_SLICE("%2e"));

        dots = is_escaped || path.ptr[i] == '.' ? dots + 1 : 0;
        i += is_escaped ? 2 : 0;
    }
    return dots == 2;
}

static void
prefix_path(struct head *h, struct gs_slice prefix, struct gs_arena *arena)
{
    if (h->path.ptr[0] != '*')
        h->path = GS_ARENA_SLICE(arena, "%.*s%s%.*s", GS_SLICE_FMT(prefix),
                                 h->path.ptr[0] == '/' ? "" : "/", GS_SLICE_FMT(h->path));
}

static bool
has_parameter(struct gs_slice query, struct gs_slice parameter)
{
    struct gs_slice wanted = parameter, pair, name;

    (void)gs_slice_cut(&parameter, '=', &wanted);
    while (gs_slice_cut(&query, '&', &pair)) {
        if (gs_slice_cut(&pair, '=', &name) && gs_slice_eq_nocase(name, wanted))
            return true;
    }
    return false;
}

/* The target's parameters replace the caller's that have the same name. */
static void
add_query(struct head *h, struct gs_slice query, struct gs_arena *arena)
{
    char *start = gs_arena_bytes(arena, h->path.len + query.len + 2), *at;
    struct gs_slice rest = h->path, part = rest;

    (void)gs_slice_cut(&rest, '?', &part);
    at = mempcpy(start, part.ptr, part.len);
    *at++ = '?';
    at = mempcpy(at, query.ptr, query.len);
    while (gs_slice_cut(&rest, '&', &part)) {
        if (part.len == 0 || has_parameter(query, part))
            continue;
        *at++ = '&';
        at = mempcpy(at, part.ptr, part.len);
    }
    h->path = gs_slice(start, (size_t)(at - start));
}

static void
address_corporate_proxy(const struct exchange *x, struct head *h, struct gs_arena *arena)
{
    const char *authorization = x->worker->opts->corporate->http.authorization;
    struct gs_slice to = gs_slice_str(x->attempt.proxied_to);
    const struct header_value login = { GS_SLICE("proxy-authorization"),
                                        gs_slice_str(authorization) };

    to.len -= gs_slice_ends(to, GS_SLICE(":80")) ? 3 : 0;
    prefix_path(h, GS_ARENA_SLICE(arena, "http://%.*s", GS_SLICE_FMT(to)), arena);
    if (authorization && !secrets_are_echoed(h))
        rule_edit_headers(h, h, &(struct header_edits){ .set = &login, .set_count = 1 }, arena);
}

/* OpenTelemetry adds `baggage` to every request, and it names the application's users. A provider
 * of models does not need those names. But the header stays in a signed request, because the
 * signature may cover it. */
static void
remove_baggage(const struct exchange *x, struct head *h, struct gs_arena *arena)
{
    const struct gs_slice name = GS_SLICE("baggage");
    bool is_for_model;

    if (x->route.egress || x->attempt.is_inner)
        return;
    is_for_model = x->route.account || x->route.counts_tokens || x->llm || x->failover;
    if (is_for_model && head_find(h, name) && !llm_is_signed(h))
        rule_edit_headers(h, &x->head, &(struct header_edits){ &name, .removed_count = 1 }, arena);
}

/* Returns the Host that the origin gets instead of `asked`. With preserve_host, a caller or a route
 * chooses it. But several customers of a CDN share one address, so a Host that does not name the
 * service could deliver the target's key to another server. */
static struct gs_slice
host_for(const struct exchange *x, const struct origin *o, struct gs_slice asked)
{
    const struct service *s = x->route.service;
    char host[HOST_BYTES_MAX + 1];
    uint16_t port;
    size_t len;

    if (o->preserves_host &&
        (o->header_count == 0 ||
         (head_split_authority(asked, host, &len, &port) &&
          snapshot_find(x->root, gs_slice(host, len), s->port, s->ns).service == s)))
        return asked;
    return o->authority.len > 0 ? o->authority : asked;
}

/* Does the header list the features that a request turns on, as anthropic-beta does? */
static bool
is_list(struct gs_slice name)
{
    return gs_slice_ends_among_nocase(name, "-beta -betas");
}

static bool
has_item(struct gs_slice list, struct gs_slice wanted)
{
    for (struct gs_slice item; gs_slice_cut(&list, ',', &item);) {
        if (gs_slice_eq(gs_slice_trim(item), wanted))
            return true;
    }
    return false;
}

/* Returns the target's list, followed by the further items that the caller has listed. */
static struct gs_slice
join_lists(const struct field *set, const struct head *asked, struct gs_arena *arena)
{
    GS_BUF_LOCAL(list, 2 * HEAD_BYTES_MAX);

    (void)gs_buf_put_slice(&list, set->value);
    GS_EACH(const struct field, f, asked->fields, asked->count) {
        struct gs_slice rest = f->value, item;

        while (gs_slice_eq_nocase(f->name, set->name) && gs_slice_cut(&rest, ',', &item)) {
            if ((item = gs_slice_trim(item)).len > 0 && !has_item(set->value, item))
                (void)gs_buf_printf(&list, ",%.*s", GS_SLICE_FMT(item));
        }
    }
    return gs_arena_copy(arena, gs_buf_slice(&list));
}

/* The target's headers replace the caller's. But a request may need the features that its caller
 * has listed, so those stay. */
static void
set_headers(const struct exchange *x, const struct origin *o, struct head *h,
            struct gs_arena *arena)
{
    const struct head asked = *h;

    rule_edit_headers(h, &x->head,
                      &(struct header_edits){ .set = o->headers, .set_count = o->header_count },
                      arena);
    GS_EACH(const struct header_value, v, o->headers, o->header_count) {
        const struct field *f = is_list(v->name) ? head_find(h, v->name) : NULL;

        if (f)
            h->fields[f - h->fields].value = join_lists(f, &asked, arena);
    }
}

static void
remove_account(struct head *h, struct gs_arena *arena)
{
    struct field *kept = gs_arena_alloc(arena, (h->count + 1) * sizeof(*kept));
    size_t count = 0;

    GS_EACH(const struct field, f, h->fields, h->count) {
        if (!api_has_word(API_ACCOUNT_HEADER, f->name))
            kept[count++] = *f;
    }
    h->fields = kept;
    h->count = count;
}

void
origin_edit(struct exchange *x, struct head *h, struct gs_arena *arena)
{
    const struct origin *o = x->attempt.endpoint->origin;

    h->authority = host_for(x, o, h->authority);
    remove_baggage(x, h, arena);
    x->attempt.has_key = o->header_count > 0 && !secrets_are_echoed(h) &&
                         (o->base_path.len == 0 || !may_leave_base_path(h->path));
    if (x->attempt.has_key && replaces_key(o))
        secrets_remove_provider_key(h, arena);
    if (o->is_other_account)
        remove_account(h, arena);
    if (x->attempt.has_key)
        set_headers(x, o, h, arena);
    if (o->base_path.len > 0)
        prefix_path(h, o->base_path, arena);
    if (o->query.len > 0 && h->path.ptr[0] != '*')
        add_query(h, o->query, arena);
    if (x->attempt.proxied_to)
        address_corporate_proxy(x, h, arena);
}

static struct gs_slice
key_in(const struct header_value *header) /* what follows "Bearer" */
{
    return gs_slice_from(header->value, (size_t)(gs_slice_find(header->value, ' ') + 1));
}

/* A key can be in a header of any name, such as x-functions-key. So a long value counts as one. */
static bool
is_key(const struct header_value *header)
{
    return (key_in(header).len >= LONG_KEY_BYTES && !is_list(header->name) &&
            !gs_slice_among_nocase(header->name, "accept content-type http-referer user-agent")) ||
           secrets_is_credential(header->name) || secrets_has_secret_name(header->name);
}

bool
origin_has_key(const struct origin *o)
{
    return GS_ANY(i, o->header_count, is_key(&o->headers[i]));
}

/* Does it have 12 letters and digits in a row, with a digit among them, as a generated key has? */
static bool
looks_random(struct gs_slice value)
{
    size_t run = 0;
    bool has_digit = false;

    for (size_t i = 0; i < value.len && !(run >= 12 && has_digit); i++) {
        bool goes_on = gs_is_alnum(value.ptr[i]);

        run = goes_on ? run + 1 : 0;
        has_digit = goes_on && (has_digit || value.ptr[i] <= '9');
    }
    return run >= 12 && has_digit;
}

/* The id of an account, or the name of an application, also occurs in good responses, and a client
 * may need it there. */
static bool
is_only_key(const struct header_value *header)
{
    return key_in(header).len >= LONG_KEY_BYTES &&
           !api_has_word(API_ACCOUNT_HEADER, header->name) &&
           !gs_slice_ends_among_nocase(
               header->name, "-id _id clientid appid tenantid account tenant project workspace "
                             "organization -org user username email host region version") &&
           (secrets_is_in_header(header->name, header->value) ||
            secrets_has_secret_name(header->name) || looks_random(key_in(header)));
}

void
origin_mask_keys(const struct exchange *x, struct key_mask *m)
{
    const struct origin *o = x->attempt.has_key ? x->attempt.endpoint->origin : NULL;

    for (uint32_t i = 0; o && i < o->header_count; i++) {
        if (is_key(&o->headers[i]))
            key_mask_add(m, key_in(&o->headers[i]),
                         is_only_key(&o->headers[i]) ? KEY_EVERYWHERE : KEY_IN_ERRORS);
    }
}

/* Removes the prefix if it ends with a whole segment of the URL. */
static bool
take_prefix(struct gs_slice *url, struct gs_slice prefix)
{
    if (!gs_slice_starts_nocase(*url, prefix) ||
        (url->len > prefix.len && url->ptr[prefix.len] != '/' && url->ptr[prefix.len] != '?'))
        return false;
    *url = gs_slice_from(*url, prefix.len);
    return true;
}

bool
origin_host_is_address(struct gs_slice authority)
{
    char host[HOST_BYTES_MAX + 1];
    struct gs_addr ip;
    uint16_t port;
    size_t len;

    return head_split_authority(authority, host, &len, &port) &&
           (gs_slice_eq(gs_slice(host, len), GS_SLICE("localhost")) ||
            gs_addr_parse_ip(&ip,
                             host[0] == '[' ? gs_slice(host + 1, len - 2) : gs_slice(host, len)));
}

bool
origin_host_may_be_public(struct gs_slice authority)
{
    char text[HOST_BYTES_MAX + 1];
    struct gs_slice host = { text, 0 };
    uint16_t port;

    return authority.len > 0 && head_split_authority(authority, text, &host.len, &port) &&
           gs_slice_find(host, '.') >= 0 && !origin_host_is_address(authority) &&
           !gs_slice_ends_among_nocase(host, ".mesh .svc .local .localhost .internal");
}

/* On loopback, Ollama responds with 403 to a Host that is not local. That protects it from a web
 * page that points its own DNS name at this machine. Such a page could also point its name at a
 * captured address, so we replace only a name of the mesh, or one that no public DNS can have. */
struct gs_slice
origin_instance_host(const struct exchange *x, struct gs_arena *arena)
{
    const struct endpoint *e = x->attempt.endpoint;
    char host[HOST_BYTES_MAX + 1];
    struct host_target to;
    uint16_t port;
    size_t len;

    /* At a forwarded port, the Host that the client has sent is in client_host. */
    if (!x->route.source.anonymous && origin_host_may_be_public(x->route.client_host))
        return x->head.authority;
    if (!e->serving.models || !e->local || !gs_addr_is_loopback(&e->addr) ||
        !head_split_authority(x->head.authority, host, &len, &port))
        return x->head.authority;
    to = snapshot_find(x->root, gs_slice(host, len), x->route.service->port, x->route.service->ns);
    if (memchr(host, '.', len) && !to.routes && to.service != x->route.service)
        return x->head.authority;
    return gs_slice_str(gs_addr_text(&e->addr, gs_arena_bytes(arena, GS_ADDR_TEXT)));
}

struct origin_url
origin_url(struct exchange *x)
{
    const struct origin *o = x->attempt.endpoint->origin;
    struct gs_slice sent =
        o ? host_for(x, o, x->head.authority) : origin_instance_host(x, &x->arena);
    struct origin_url u = { .is_https = o && o->tls };
    struct gs_slice port = u.is_https ? GS_SLICE(":443") : GS_SLICE(":80");

    if (x->route.called.len == 0 && (o ? !o->is_target : sent.ptr == x->head.authority.ptr))
        return u;
    sent.len -= gs_slice_ends(sent, port) ? port.len : 0;
    u.authority = GS_ARENA_SLICE(&x->arena, "//%.*s", GS_SLICE_FMT(sent));
    if (o && o->base_path.len > 0)
        u.base_path = gs_arena_copy(&x->arena, o->base_path);
    return u;
}

/* Removes the scheme and authority of `u` from the start of *url, and returns false if they are not
 * there. The URL may leave out the scheme and the default port. */
static bool
take_origin(struct gs_slice *url, const struct origin_url *u)
{
    struct gs_slice rest = *url;

    (void)take_prefix(&rest, u->is_https ? GS_SLICE("https:") : GS_SLICE("http:"));
    if (rest.len < u->authority.len ||
        !gs_slice_eq_nocase(gs_slice_head(rest, u->authority.len), u->authority))
        return false;
    rest = gs_slice_from(rest, u->authority.len);
    if (!take_prefix(&rest, u->is_https ? GS_SLICE(":443") : GS_SLICE(":80")) &&
        !take_prefix(&rest, GS_SLICE("")))
        return false;
    *url = rest;
    return true;
}

bool
origin_take_url(const struct origin_url *u, struct gs_slice *url)
{
    struct gs_slice rest = *url;
    bool is_absolute;

    if (u->authority.len == 0)
        return false;
    is_absolute = take_origin(&rest, u);
    if ((!is_absolute &&
         (!gs_slice_starts(rest, GS_SLICE("/")) || gs_slice_starts(rest, GS_SLICE("//")))) ||
        (u->base_path.len > 0 ? !take_prefix(&rest, u->base_path) : !is_absolute))
        return false;
    *url = rest;
    return true;
}

void
origin_fix_location(struct exchange *x, struct head *response)
{
    const struct field *f = head_find(response, GS_SLICE("location"));
    struct origin_url u = origin_url(x);
    struct gs_slice called = x->route.called.len > 0 ? x->route.called : x->asked->authority;
    struct gs_slice rest = f ? f->value : GS_SLICE_NONE;

    if (rest.len > 0 && origin_take_url(&u, &rest))
        response->fields[f - response->fields].value =
            GS_ARENA_SLICE(&x->arena, "http://%.*s%.*s", GS_SLICE_FMT(called), GS_SLICE_FMT(rest));
}
