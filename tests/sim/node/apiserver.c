/* apiserver.c - lists, watches and their faults. Start reading at on_request(). */
#include "tests/sim/node/apiserver.h"

#include <inttypes.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/client.h"

#define TEXT_MAX (8u << 20)
/* The oracle for busy loops. A missing CRD needs up to 3 requests for each of about 8 attempts. */
#define WINDOW_NS (10 * SECOND)
#define WINDOW_REQUESTS 40

struct api api;

static bool
happens(uint32_t percent)
{
    return gs_rng_below(&api.mesh->rng, 100) < percent;
}

static const char *
plural_of(unsigned kind)
{
    return kind < KUBE_KINDS ? kube_plural(kind) : kind == API_SECRETS ? "secrets" : "other paths";
}

/* ---- responses ---- */

/* The chunks end at random places. */
static void
send_text(struct server_conn *c, struct gs_slice text)
{
    while (text.len > 0) {
        size_t len = 1 + gs_rng_below(&api.mesh->rng, 2 * (uint32_t)text.len);

        len = len < text.len ? len : text.len;
        server_chunk(c, gs_slice_head(text, len));
        text = gs_slice_from(text, len);
    }
}

static void
send_event(struct server_conn *c, const char *type, const char *object)
{
    struct gs_buf line;

    gs_buf_init(&line, TEXT_MAX);
    gs_buf_printf(&line, "{\"type\":\"%s\",\"object\":%s}\n", type, object);
    send_text(c, gs_buf_slice(&line));
    gs_buf_fini(&line);
}

/* In an open watch, the status is an event. */
static void
send_status(struct server_conn *c, unsigned status)
{
    char text[128];

    (void)snprintf(text, sizeof(text),
                   "{\"kind\":\"Status\",\"message\":\"no\",\"details\":{\"kind\":\"x\"},"
                   "\"code\":%u}",
                   status);
    if (c->is_watch) {
        send_event(c, "ERROR", text);
    } else {
        server_head(c, status, status == 429 ? "retry-after: 2\r\n" : "");
        send_text(c, gs_slice_str(text));
    }
    server_end(c);
}

static void
strike(struct server_conn *c, enum api_fault fault)
{
    static const unsigned statuses[API_FAULTS] = {
        [API_FORBIDDEN] = 403, [API_TOO_MANY] = 429, [API_BROKEN] = 500
    };
    struct gs_slice start = GS_SLICE("{\"type\":\"ADDED\",\"object\":{\"metadata\":{\"na");
    bool was_watch = c->is_watch;

    api.struck[fault]++;
    machine_trace(&machines.at[0], NULL, "api fault", c->kind, fault);
    if (statuses[fault] != 0) {
        send_status(c, statuses[fault]);
        return;
    }
    c->is_watch = false; /* so it gets no more events */
    if (fault == API_HANGS)
        return;
    if (!was_watch)
        server_head(c, 200, "");
    if (fault != API_ENDS || c->ends_ns == 0)
        send_text(c, gs_slice_head(start, 1 + gs_rng_below(&api.mesh->rng, (uint32_t)start.len)));
    if (fault == API_ENDS)
        server_end(c);
    if (fault == API_CUTS) {
        stream_flush(c->stream);
        server_reset(c);
    }
}

/* ---- lists and watches ---- */

bool
apiserver_exists(const struct api_version *v, uint64_t at)
{
    return (uint64_t)(v - api.versions.items) < at && (v->replaced == 0 || v->replaced > at) &&
           strcmp(v->type, "DELETED") != 0;
}

/* The number that follows this text in the URL; 0: there is none. */
static uint64_t
parameter(const char *url, const char *name)
{
    const char *at = strstr(url, name);

    return at ? strtoull(at + strlen(name), NULL, 10) : 0;
}

/* The only labelSelector that this server reads is one for the label `app`, which may also leave
 * out the pods that have opted out of the mesh. */
static bool
is_selected(const struct api_version *v, const char *url)
{
    const char *prefix = "&labelSelector=app%3D", *at = strstr(url, prefix);
    char label[600];

    if (strstr(url, "%2Cgossamer%2Edev%2Fmesh%21%3Ddisabled") &&
        strstr(v->labels, "\"" KUBE_MESH_LABEL "\":\"disabled\""))
        return false;
    at = at ? at + strlen(prefix) : NULL;
    (void)snprintf(label, sizeof(label), "\"app\":\"%.*s\"", at ? (int)strcspn(at, "%") : 0,
                   at ?: "");
    return !at || strstr(v->labels, label);
}

/* A continue token is "VERSION/INDEX". All pages show the objects at that version. */
static void
list(struct server_conn *c, const char *url)
{
    uint64_t at = parameter(url, "&continue="), next = parameter(url, "%2F");
    uint32_t count = 0;
    struct gs_buf items, page;

    if (at != 0 && at < api.compacted) {
        api.gone_pages++;
        send_status(c, 410);
        return;
    }
    api.lists[c->kind] += at == 0;
    at = at != 0 ? at : api.versions.count;
    gs_buf_init(&items, TEXT_MAX);
    gs_buf_init(&page, TEXT_MAX);
    for (; next < at && count < api.page_objects; next++) {
        const struct api_version *v = &api.versions.items[next];

        if (v->kind == c->kind && apiserver_exists(v, at) && is_selected(v, url))
            gs_buf_printf(&items, "%s%s", count++ > 0 ? "," : "", v->text);
    }
    gs_buf_printf(&page, "{\"metadata\":{\"resourceVersion\":\"%" PRIu64 "\"", at);
    if (next < at)
        gs_buf_printf(&page, ",\"continue\":\"%" PRIu64 "/%" PRIu64 "\"", at, next);
    gs_buf_printf(&page, "},\"items\":[%s]}", gs_buf_cstr(&items));
    server_head(c, 200, "");
    send_text(c, gs_buf_slice(&page));
    server_end(c);
    gs_buf_fini(&items);
    gs_buf_fini(&page);
    if (next < at && happens(api.expiry_percent)) {
        apiserver_put(API_OTHER, "lease", "", "\"spec\":{}");
        api.compacted = api.versions.count;
    }
}

static void
catch_up(struct server_conn *c)
{
    for (; c->is_watch && c->sent < api.versions.count; c->sent++) {
        const struct api_version *v = &api.versions.items[c->sent];

        if (v->kind == c->kind)
            send_event(c, v->type, v->text);
    }
}

/* Real servers report 410 in both ways: as the status, and as an event. */
static void
watch(struct server_conn *c, const char *url)
{
    c->sent = parameter(url, "&resourceVersion=");
    expect(api.mesh, c->sent > 0 && c->sent <= api.versions.count);
    if (c->sent >= api.compacted || happens(50)) {
        server_head(c, 200, "");
        c->is_watch = true;
    }
    if (c->sent >= api.compacted) {
        catch_up(c);
        return;
    }
    api.gone_watches++;
    send_status(c, 410);
}

/* ---- requests ---- */

static unsigned
kind_of(struct gs_slice path)
{
    char end[64];

    for (unsigned kind = 0; kind < API_OTHER; kind++) {
        (void)snprintf(end, sizeof(end), "/%s", plural_of(kind));
        if (gs_slice_ends(path, gs_slice_str(end)))
            return kind;
    }
    return API_OTHER;
}

static bool
is_served(unsigned kind, const char *url)
{
    char version[32];

    if (kind < KUBE_POLICY || kind >= KUBE_KINDS)
        return true;
    (void)snprintf(version, sizeof(version), "/%s/", api.served[kind] ? api.served[kind] : "");
    return strstr(url, version);
}

/* The token of each node is its index. */
static unsigned
node_of(const struct server_conn *c)
{
    struct gs_slice token = message_field(&c->request, "authorization");

    return (unsigned)(token.ptr[token.len - 1] - '0');
}

static void
count_request(struct server_conn *c)
{
    unsigned node = node_of(c);
    struct api_window *w = &api.windows[node][c->kind];

    api.requests[c->kind]++;
    if (machines.now_ns >= w->since_ns + WINDOW_NS || w->starts != api.mesh->nodes[node].starts)
        *w = (struct api_window){ machines.now_ns, api.mesh->nodes[node].starts };
    if (++w->requests > WINDOW_REQUESTS)
        mesh_fail(api.mesh, PATH_BUSY, "n%u sent %u requests for %s within 10 s", node, w->requests,
                  plural_of(c->kind));
}

/* The patch must test the resourceVersion, and then add the status. path: that of the object. */
static void
patch_status(struct server_conn *c, struct gs_slice path)
{
    GS_ARENA_LOCAL(arena, 8192);
    GS_BUF_LOCAL(status, 8192);
    const struct tree *ops = tree_from_json(gs_slice_str(c->body), &arena);
    const char *name = strrchr(gs_arena_strdup(&arena, path), '/') + 1;
    const struct api_version *v =
        apiserver_find(kind_of(gs_slice_head(path, path.len - strlen(name) - 1)), name);
    struct json_out j = { &status };

    api.patches++;
    api.last_patcher = node_of(c);
    GS_ASSERT(ops && ops->count == 2 && kube_is(ops->items[0], "op", "test"));
    if (!v || strtoull(kube_text(ops->items[0], "value"), NULL, 10) !=
                  (uint64_t)(v - api.versions.items) + 1) {
        send_status(c, v ? 422 : 404);
        return;
    }
    json_tree(&j, tree_find(ops->items[1], "value"));
    apiserver_set_status(v->kind, name, gs_buf_cstr(&status));
    send_status(c, 200);
}

/* The body starts with the Event's name, which is followed by the first brace. */
static void
create_event(struct server_conn *c)
{
    size_t name_end = strcspn(c->body, "}");
    bool exists = GS_ANY(i, api.events.count, strncmp(api.events.items[i], c->body, name_end) == 0);

    if (!exists)
        *GS_VEC_PUSH(&api.events) = gs_arena_strdup(&api.arena, gs_slice_str(c->body));
    send_status(c, exists ? 409 : 201);
}

static void
on_request(struct server_conn *c)
{
    bool is_write = !gs_slice_eq(message_word(&c->request, 0), GS_SLICE("GET"));
    char url[512];

    (void)snprintf(url, sizeof(url), "%.*s", GS_SLICE_FMT(message_word(&c->request, 1)));
    c->kind = kind_of(gs_slice(url, strcspn(url, "?")));
    api.writes += is_write;
    if (strstr(url, "watch=1"))
        c->ends_ns = machines.now_ns + parameter(url, "timeoutSeconds=") * SECOND;
    if (!strstr(url, "&continue="))
        count_request(c);
    if (api.faults[c->kind] != API_NO_FAULT && happens(api.fault_percent)) {
        strike(c, api.faults[c->kind]);
    } else if (!is_served(c->kind, url)) {
        send_status(c, 404);
    } else if (gs_slice_ends(gs_slice_str(url), GS_SLICE("/status"))) {
        patch_status(c, gs_slice(url, strlen(url) - strlen("/status")));
    } else if (gs_slice_ends(gs_slice_str(url), GS_SLICE("/events"))) {
        create_event(c);
    } else if (c->kind == API_OTHER) {
        server_head(c, is_write ? 201 : 200, "");
        send_text(c, GS_SLICE("{}"));
        server_end(c);
    } else if (c->ends_ns > 0) {
        watch(c, url);
    } else {
        list(c, url);
    }
}

/* ---- for scenarios ---- */

#define EACH_WATCH(c)                                                                              \
    GS_LIST_EACH_SAFE(at_, &api.server.conns)                                                      \
        for (struct server_conn *c = GS_LIST_ENTRY(at_, struct server_conn, link);                 \
             c && c->is_watch; c = NULL)

static struct api_version *
find(unsigned kind, const char *name)
{
    for (size_t i = api.versions.count; i-- > 0;) {
        struct api_version *v = &api.versions.items[i];

        if (v->kind == kind && strcmp(v->name, name) == 0)
            return apiserver_exists(v, api.versions.count) ? v : NULL;
    }
    return NULL;
}

const struct api_version *
apiserver_find(unsigned kind, const char *name)
{
    return find(kind, name);
}

/* Copies the texts of v, and makes it the latest version of its object. */
static void
store(struct api_version v)
{
    struct api_version *former = find(v.kind, v.name);
    uint64_t version = api.versions.count + 1;
    GS_BUF_LOCAL(text, TEXT_MAX);

    if (former)
        former->replaced = version;
    gs_buf_printf(&text, "{\"metadata\":{\"name\":\"%s\",", v.name);
    if (v.kind > KUBE_NODE)
        gs_buf_printf(&text, "\"namespace\":\"%s\",", api.ns);
    if (v.annotations[0])
        gs_buf_printf(&text, "\"annotations\":{%s},", v.annotations);
    gs_buf_printf(&text,
                  "\"uid\":\"0-%" PRIu64 "\",\"generation\":%" PRIu64 ","
                  "\"resourceVersion\":\"%" PRIu64 "\","
                  "\"creationTimestamp\":\"%s\",\"labels\":{%s}},%s%s%s}",
                  v.uid, v.generation, version, v.created ?: "2020-01-01T00:00:00Z", v.labels,
                  v.body, v.status ? ",\"status\":" : "", v.status ?: "");
    v.text = gs_slice_dup(gs_buf_slice(&text));
    v.body = gs_arena_strdup(&api.arena, gs_slice_str(v.body));
    v.status = v.status ? gs_arena_strdup(&api.arena, gs_slice_str(v.status)) : NULL;
    *GS_VEC_PUSH(&api.versions) = v;
    machine_trace(&machines.at[0], NULL, v.type, v.kind, version);
    EACH_WATCH(c)
    catch_up(c);
}

static void
add_version(unsigned kind, const char *name, const char *type, const char *labels, const char *body)
{
    const struct api_version *former = find(kind, name);
    struct api_version v =
        former ? *former
               : (struct api_version){ kind, .uid = api.versions.count + 1, .created = api.now };

    (void)snprintf(v.name, sizeof(v.name), "%s", name);
    (void)snprintf(v.labels, sizeof(v.labels), "%s", labels);
    v.type = former ? type : "ADDED";
    v.body = body;
    v.generation++;
    store(v);
}

void
apiserver_annotate(unsigned kind, const char *name, const char *annotations)
{
    struct api_version v = *find(kind, name);

    (void)snprintf(v.annotations, sizeof(v.annotations), "%s", annotations);
    v.type = "MODIFIED";
    store(v);
}

void
apiserver_set_status(unsigned kind, const char *name, const char *status)
{
    struct api_version v = *find(kind, name);

    v.status = status;
    v.type = "MODIFIED";
    store(v);
}

void
apiserver_put(unsigned kind, const char *name, const char *labels, const char *body)
{
    add_version(kind, name, "MODIFIED", labels, body);
}

/* The event has the last labels, because they are part of the key of a slice. */
void
apiserver_delete(unsigned kind, const char *name)
{
    const struct api_version *v = find(kind, name);

    if (v)
        add_version(kind, name, "DELETED", v->labels, "\"spec\":{}");
}

void
apiserver_serve(enum kube_kind kind, const char *version)
{
    for (size_t i = 0; !version && i < api.versions.count; i++) {
        struct api_version v = api.versions.items[i];

        if (v.kind == kind)
            apiserver_delete(kind, v.name);
    }
    api.served[kind] = version;
    EACH_WATCH(c)
    {
        if (c->kind == kind)
            server_end(c);
    }
}

void
apiserver_tick(void)
{
    char text[96];

    (void)snprintf(text, sizeof(text), "{\"metadata\":{\"resourceVersion\":\"%zu\"}}",
                   api.versions.count);
    EACH_WATCH(c)
    {
        api.bookmarks++;
        send_event(c, "BOOKMARK", text);
        if (machines.now_ns >= c->ends_ns)
            server_end(c);
    }
}

void
apiserver_strike(unsigned kind, enum api_fault fault)
{
    EACH_WATCH(c)
    {
        if (c->kind == kind)
            strike(c, fault);
    }
}

void
apiserver_start(void)
{
    server_start(&api.server, api.mesh, 0, API_PORT, on_request);
}

void
apiserver_init(struct mesh *m)
{
    GS_ASSERT(m->node_count <= API_NODES_MAX);
    api = (struct api){ .mesh = m, .ns = "shop", .fault_percent = 100, .page_objects = 500 };
    gs_arena_init(&api.arena, NULL, 0, 4096);
    gs_list_init(&api.server.conns);
    for (enum kube_kind kind = KUBE_POLICY; kind < KUBE_KINDS; kind++)
        api.served[kind] = strchr(policy_kind_api(kube_resources[kind].policy), '/') + 1;
}

void
apiserver_fini(void)
{
    server_stop(&api.server);
    for (size_t i = 0; i < api.versions.count; i++)
        gs_free(api.versions.items[i].text);
    gs_free(api.events.items);
    gs_arena_fini(&api.arena);
    gs_free(api.versions.items);
}
