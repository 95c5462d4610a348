/* manifest.c - decides which documents of a file are policy objects, and reads them. Start reading
 * at manifest_read().
 *
 *     document ──kind──▶ supported: fields and types (parse.c) ▶ other checks (check_*.c) ▶ object
 *                  ├──▶ List: each item
 *                  ├──▶ not about a service mesh, such as Deployment: skipped and listed
 *                  └──▶ about a mesh, but unsupported or misspelt: an error
 *
 * So nothing that would change traffic is ignored silently. */
#include <gossamer/policy.h>

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"
#include "mesh/model/records/parse.h"

#define TEXT_BYTES_PER_VALUE 128 /* a long text counts as several values, as in the YAML parser */
#define MANIFEST_LISTS_MAX 4     /* how deeply Lists may be nested */
#define LAST_APPLIED "kubectl.kubernetes.io/last-applied-configuration"
#define ISTIO_GROUP "networking.istio.io"
#define OWN_GROUP "gossamer.dev"

/* API groups, by the end of their names, whose kinds route traffic or control access. */
static const char *const mesh_groups[] = {
    "istio.io",
    "gateway.networking.k8s.io",
    "gateway.networking.x-k8s.io",
    "gossamer.dev",
    "linkerd.io",
    "smi-spec.io",
    "consul.hashicorp.com",
    "envoyproxy.io",
    "kuma.io",
    "traefik.io",
    "traefik.containo.us",
    "projectcontour.io",
    "getambassador.io",
    "kgateway.dev",
    "solo.io",
    "appmesh.k8s.aws",
};

static const char *const mesh_kinds[] = {
    "VirtualService", /* This kind and the next seven are supported. */
    "DestinationRule",
    "ServiceEntry",
    "HTTPRoute",
    "AuthorizationPolicy",
    "PeerAuthentication",
    "GRPCRoute",
    "RequestAuthentication",
    /* Istio's other kinds. Other projects use some of these names, too. */
    "Gateway",
    "Sidecar",
    "EnvoyFilter",
    "WorkloadEntry",
    "WorkloadGroup",
    "ProxyConfig",
    "WasmPlugin",
    "Telemetry",
};
/* The first entries of mesh_kinds[] have names that only service meshes use. So a document with
 * such a kind is about a mesh, whatever its API group. */
#define DISTINCT_KINDS 8

/* The unsupported kinds that --allow-unsupported may skip, because they are known not to be about
 * security. */
#define SKIPPABLE_KINDS                                                                            \
    "Sidecar EnvoyFilter WasmPlugin WorkloadEntry WorkloadGroup ProxyConfig Telemetry "            \
    "TCPRoute TLSRoute UDPRoute TrafficSplit ServiceProfile IstioOperator HTTPRouteGroup "         \
    "BackendLBPolicy XBackendTrafficPolicy BackendTrafficPolicy EnvoyProxy GatewayParameters "     \
    "IngressRoute IngressRouteTCP IngressRouteUDP TraefikService HTTPProxy Mapping "               \
    "ServiceRouter ServiceSplitter ServiceResolver"

struct loading {
    struct manifest *m;
    const struct manifest_options *o;
    struct reader r;
    unsigned lists; /* depth of nested Lists */
};

struct head { /* apiVersion and kind of a document */
    struct gs_slice api_version, kind;
    struct gs_slice group, version;
    struct policy_place place; /* of apiVersion */
    struct policy_place kind_place;
};

static void read_document(struct loading *l, const struct tree *doc, const struct head *implied);
static void skip(struct loading *l, const struct tree *doc, const struct head *h);

void
manifest_init(struct manifest *m)
{
    *m = (struct manifest){ .objects_max = APPLY_OBJECTS_MAX, .factor = 1 };
    gs_arena_init(&m->arena, NULL, 0, 4096);
}

void
manifest_fini(struct manifest *m)
{
    if (!m)
        return;
    gs_arena_fini(&m->arena);
    gs_free(m->skipped);
    gs_map_fini(&m->by_key);
    *m = (struct manifest){ 0 };
}

/* ---- metadata ---- */

/* Removes the annotation in which kubectl stores a copy of the whole object. */
static void
drop_last_applied(struct policy_metadata *m)
{
    size_t kept = 0;

    for (size_t i = 0; i < m->annotations.count; i++) {
        if (!gs_slice_eq(m->annotations.items[i].name, GS_SLICE(LAST_APPLIED)))
            m->annotations.items[kept++] = m->annotations.items[i];
    }
    m->annotations.count = kept;
    m->annotations.place.given = kept > 0;
}

/* Linkerd takes a route's retries and timeouts from annotations. Gossamer does not, so without a
 * warning, a route that is taken over from Linkerd would silently lose them. */
static void
warn_of_linkerd(struct reader *r, const struct policy_metadata *m)
{
    READER_IN(r, GS_SLICE("annotations"));

    GS_VEC_EACH(const struct policy_pair, p, &m->annotations) {
        bool is_retry = gs_slice_starts(p->name, GS_SLICE("retry.linkerd.io/"));

        if (is_retry || gs_slice_starts(p->name, GS_SLICE("timeout.linkerd.io/"))) {
            reader_warning(r, p->name.ptr, CODE_POLICY_NO_EFFECT, p->name_place,
                           "this annotation of Linkerd has no effect");
            gs_problem_hint(r->problems, "set %s in the route's rules instead",
                            is_retry ? "retry" : "timeouts");
        }
    }
}

static void
check_name(struct reader *r, const struct policy_text *name)
{
    if (name->place.given && !name_is_subdomain(name->text)) {
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_NAME, name->place,
                       "\"%.*s\" is not a valid object name", GS_SLICE_FMT(name->text));
        gs_problem_hint(r->problems,
                        "a name has at most 253 lower-case letters, digits, '-' and '.'");
    } else if (!name->place.given) {
        (void)reader_missing(r, NULL, name->place, "a name is required");
    }
}

static void
check_namespace(struct reader *r, const struct policy_text *ns)
{
    if (ns->place.reported || name_is_label(ns->text))
        return;
    reader_problem(r, GS_SEV_ERROR, CODE_POLICY_NAME, ns->place,
                   "\"%.*s\" is not a valid namespace", GS_SLICE_FMT(ns->text));
    gs_problem_hint(r->problems, "a namespace has at most 63 lower-case letters, digits and '-'");
}

static void
read_metadata(struct loading *l, const struct tree *doc, struct policy_object *o)
{
    const struct tree *t = tree_find(doc, "metadata");
    const struct tree *version = tree_at(doc, "metadata.resourceVersion");
    const struct tree *created = tree_at(doc, "metadata.creationTimestamp");
    struct policy_metadata *m = &o->metadata;
    struct reader *r = &l->r;
    size_t mark = reader_enter(r, GS_SLICE("metadata")), inner;

    o->exported_version = gs_arena_copy(
        r->arena, version && version->kind == TREE_SCALAR ? version->text : GS_SLICE(""));
    o->exported_ms = l->lists > 0 && created && created->kind == TREE_SCALAR
                         ? gs_time_parse_ms(created->text.ptr)
                         : 0;
    field_clear(TYPE_policy_metadata, m, reader_place(t ? t : doc));
    if (t && t->kind == TREE_MAP)
        parse_message(r, t, TYPE_policy_metadata, m);
    else if (t)
        m->name.place.reported = true; /* parse_message() of the document reported it */
    if (!m->ns.place.given)
        m->ns.text = gs_arena_copy(r->arena, l->o->ns);
    inner = reader_enter(r, GS_SLICE("name"));
    check_name(r, &m->name);
    reader_leave(r, inner);
    inner = reader_enter(r, GS_SLICE("namespace"));
    check_namespace(r, &m->ns);
    if (l->o->only_ns && !m->ns.place.reported && !gs_slice_eq(m->ns.text, l->o->ns)) {
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_NAME, m->ns.place,
                       "the object is in namespace %.*s, but the command names %.*s",
                       GS_SLICE_FMT(m->ns.text), GS_SLICE_FMT(l->o->ns));
        gs_problem_hint(r->problems, "leave out -n, or remove metadata.namespace from the file");
    }
    reader_leave(r, inner);
    check_pairs(r, "labels", m->labels.items, m->labels.count, label_check_value);
    check_pairs(r, "annotations", m->annotations.items, m->annotations.count, NULL);
    warn_of_linkerd(r, m);
    reader_leave(r, mark);
    drop_last_applied(m);
    o->name = m->name.text;
    o->ns = m->ns.text;
}

/* ---- objects ---- */

/* A copy of the document, in which an absent or null spec is {}. */
static const struct tree *
with_default_spec(struct gs_arena *arena, const struct tree *doc)
{
    const struct tree *spec = tree_find(doc, "spec");
    struct tree *copy, *empty;

    if (spec && !tree_is_null(spec))
        return doc;
    copy = gs_arena_alloc(arena, sizeof(*copy));
    empty = gs_arena_alloc(arena, sizeof(*empty));
    *copy = *empty = (struct tree){ .kind = TREE_MAP, .line = doc->line, .column = doc->column };
    copy->pairs = gs_arena_alloc(arena, (doc->count + 1) * sizeof(*copy->pairs));
    for (size_t i = 0; i < doc->count; i++) {
        if (!gs_slice_eq(doc->pairs[i].key, GS_SLICE("spec")))
            copy->pairs[copy->count++] = doc->pairs[i];
    }
    copy->pairs[copy->count++] =
        (struct tree_pair){ GS_SLICE("spec"), doc->line, doc->column, empty };
    return copy;
}

static void
read_spec(struct loading *l, const struct tree *doc, struct policy_object *o)
{
    const struct tree *spec = tree_find(doc, "spec");
    size_t mark, states = l->m->regex_states;

    o->place = reader_place(spec ? spec : doc);
    if (!spec)
        reader_error(&l->r, "spec", CODE_POLICY_MISSING, o->place, "a spec is required");
    if (!spec || spec->kind != TREE_MAP)
        return;
    mark = reader_enter(&l->r, GS_SLICE("spec"));
    parse_message(&l->r, spec, kind_get(o->kind)->spec, &o->place);
    reader_leave(&l->r, mark);
    if (kind_validate(o, &l->m->regex_states, l->r.problems) != GS_E_OK)
        GS_ASSERT(l->r.problems->errors > 0);
    l->m->is_too_large |= l->m->regex_states > APPLY_REGEX_STATES_MAX;
    l->m->regex_states = states + (l->m->regex_states - states) / l->m->factor;
}

/* Unlike policy_key(), this also takes names that are not valid. */
static struct gs_slice
key_of(struct gs_arena *a, enum policy_kind kind, struct gs_slice ns, struct gs_slice name)
{
    return GS_ARENA_SLICE(a, "%d/%.*s/%.*s", (int)kind, GS_SLICE_FMT(ns), GS_SLICE_FMT(name));
}

const struct policy_object *
manifest_find(const struct manifest *m, enum policy_kind kind, struct gs_slice ns,
              struct gs_slice name)
{
    GS_ARENA_LOCAL(a, 512);

    return gs_map_find(&m->by_key, key_of(&a, kind, ns, name));
}

static void
add_object(struct loading *l, struct policy_object *o, const struct tree *doc)
{
    struct manifest *m = l->m;
    const struct policy_object *other = manifest_find(m, o->kind, o->ns, o->name);

    if (other) {
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_DUPLICATE, reader_place(doc),
                       "%s %.*s/%.*s is already defined (%s:%u)", policy_kind_name(o->kind),
                       GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name),
                       other->file ? other->file : "line", other->place.line);
        return;
    }
    if (!m->objects)
        m->objects = gs_arena_alloc(&m->arena, m->objects_max * sizeof(o));
    m->objects[m->count++] = o;
    (void)gs_map_put(&m->by_key, key_of(&m->arena, o->kind, o->ns, o->name), o);
}

static void
check_size(struct loading *l, const struct policy_object *o, const struct tree *doc)
{
    GS_BUF_LOCAL(bytes, OBJECT_BYTES_MAX);

    if (policy_encode(o, &bytes) != GS_E_OK)
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_LIMIT, reader_place(doc),
                       "the object is larger than %d bytes", OBJECT_BYTES_MAX);
}

static bool
is_skippable(const struct gs_problem *p)
{
    static const char *const security[] = { "trafficPolicy.tls", "].tls", "subjectAltNames",
                                            "externalAuth" };

    return strcmp(p->code, CODE_POLICY_UNSUPPORTED) == 0 &&
           !(p->field && GS_ANY(i, GS_COUNT(security), strstr(p->field, security[i])));
}

/* Turns the errors at index `first` and later into warnings, if all of them can be skipped. */
static bool
skip_errors(struct gs_problems *all, size_t first, size_t error_count)
{
    size_t skippable = 0;

    for (size_t i = first; i < all->count; i++)
        skippable += all->items[i].severity == GS_SEV_ERROR && is_skippable(&all->items[i]);
    if (error_count == 0 || skippable < error_count)
        return false;
    for (size_t i = first; i < all->count; i++) {
        if (all->items[i].severity == GS_SEV_ERROR)
            all->items[i].hint = "it is skipped";
        all->items[i].severity = GS_SEV_WARNING;
    }
    all->errors -= error_count;
    all->warnings += error_count;
    return true;
}

/* Would other nodes accept the object? They get it as a gossip record, which lacks the fields that
 * are not supported yet (LATER in fields.def). */
static bool
is_valid_as_record(struct loading *l, const struct policy_object *o)
{
    GS_PROBLEMS_LOCAL(problems);

    return policy_validate(policy_copy(o, &l->m->arena), &problems) == GS_E_OK;
}

static void
read_object(struct loading *l, const struct tree *doc, const struct head *h, enum policy_kind kind)
{
    struct policy_object *o = gs_arena_zalloc(&l->m->arena, sizeof(*o));
    size_t errors = l->r.problems->errors, first = l->r.problems->count;
    bool partial, only_for_gateways;

    if (policy_kind_is_security(kind))
        doc = with_default_spec(&l->m->arena, doc);
    o->kind = kind;
    o->file = l->o->file ? gs_arena_strdup(&l->m->arena, gs_slice_str(l->o->file)) : NULL;
    parse_message(&l->r, doc, TYPE_policy_object, NULL);
    read_metadata(l, doc, o);
    read_spec(l, doc, o);
    only_for_gateways =
        kind == POLICY_VIRTUAL_SERVICE && o->vs.gateways.count > 0 && !vs_is_for_mesh(&o->vs);
    partial = !policy_kind_is_security(kind) && (l->o->allow_unsupported || only_for_gateways) &&
              skip_errors(l->r.problems, first, l->r.problems->errors - errors);
    if (l->m->count >= l->m->objects_max) {
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_LIMIT, reader_place(doc),
                       "one apply takes at most %zu objects", l->m->objects_max);
        l->m->is_too_large = true;
        return;
    }
    if (l->r.problems->errors == errors)
        check_size(l, o, doc);
    if (partial && l->r.problems->errors == errors && !is_valid_as_record(l, o)) {
        reader_warning(&l->r, NULL, CODE_POLICY_SKIPPED, reader_place(doc),
                       "the whole object is skipped, because it needs what is not supported; "
                       "an earlier version stays in effect");
        skip(l, doc, h);
    } else {
        add_object(l, o, doc);
    }
}

/* ---- kinds ---- */

static bool
in_group(struct gs_slice group, const char *end)
{
    struct gs_slice e = gs_slice_str(end);

    return gs_slice_ends(group, e) &&
           (group.len == e.len || group.ptr[group.len - e.len - 1] == '.');
}

static bool
is_mesh_group(struct gs_slice group)
{
    return GS_ANY(i, GS_COUNT(mesh_groups), in_group(group, mesh_groups[i]));
}

static bool
is_one_of(struct gs_slice s, const char *const *words, size_t count)
{
    return GS_ANY(i, count, gs_slice_eq(s, gs_slice_str(words[i])));
}

/* Refuses a document whose kind is not supported, or does not exist in its API group. */
static void
refuse_kind(struct loading *l, const struct head *h)
{
    bool own = in_group(h->group, OWN_GROUP);
    const char *names[KINDS];
    size_t count = 0;

    if (!own && (is_one_of(h->kind, mesh_kinds, GS_COUNT(mesh_kinds)) ||
                 gs_slice_among(h->kind, "IstioOperator") || !in_group(h->group, "istio.io"))) {
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_KIND, h->kind_place,
                       "kind %.*s (%.*s) is not supported in this version", GS_SLICE_FMT(h->kind),
                       GS_SLICE_FMT(h->api_version));
        gs_problem_hint(l->r.problems, "remove it from the file%s",
                        gs_slice_among(h->kind, SKIPPABLE_KINDS)
                            ? ", or skip it with --allow-unsupported"
                            : "");
        return;
    }
    reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_KIND, h->kind_place,
                   "there is no kind %.*s in %.*s", GS_SLICE_FMT(h->kind),
                   GS_SLICE_FMT(h->api_version));
    for (size_t i = 0; i < KINDS; i++) {
        bool is_own = gs_slice_starts(gs_slice_str(kind_at(i)->api), GS_SLICE(OWN_GROUP));

        if (is_own == own && kind_at(i)->kind != POLICY_ROLLOUT_DECISION)
            names[count++] = kind_at(i)->name;
    }
    (void)gs_problem_suggest(l->r.problems, h->kind, names, count, "kinds");
}

static void
refuse_version(struct loading *l, const struct head *h, const struct kind *k)
{
    reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_API, h->place, "%.*s has no version \"%.*s\"",
                   GS_SLICE_FMT(h->group), GS_SLICE_FMT(h->version));
    gs_problem_hint(l->r.problems, "write %s", k->api);
}

static void
skip(struct loading *l, const struct tree *doc, const struct head *h)
{
    struct manifest *m = l->m;
    const struct tree *name = tree_at(doc, "metadata.name");
    struct manifest_skipped *s;

    if ((m->skipped_count & (m->skipped_count - 1)) == 0)
        m->skipped = gs_realloc(m->skipped, (m->skipped_count ? m->skipped_count * 2 : 1) *
                                                sizeof(*m->skipped));
    s = &m->skipped[m->skipped_count++];
    *s = (struct manifest_skipped){
        .api_version = gs_arena_strdup(&m->arena, h->api_version),
        .kind = gs_arena_strdup(&m->arena, h->kind),
        .name = name && name->kind == TREE_SCALAR ? gs_arena_strdup(&m->arena, name->text) : "",
        .file = l->o->file ? gs_arena_strdup(&m->arena, gs_slice_str(l->o->file)) : NULL,
        .line = doc->line,
    };
}

/* Is the document a gateway, or an object that only gateways need? */
static bool
is_for_gateways(const struct tree *doc, const struct head *h)
{
    const struct tree *parents = tree_at(doc, "spec.parentRefs");

    if (gs_slice_eq(h->group, GS_SLICE(ISTIO_GROUP)))
        return gs_slice_among(h->kind, "Gateway");
    if (!gs_slice_among(h->group, "gateway.networking.k8s.io"))
        return false;
    for (size_t i = 0; parents && parents->kind == TREE_SEQ && i < parents->count; i++) {
        const struct tree *kind = tree_find(parents->items[i], "kind");

        if (kind && gs_slice_among(kind->text, "Service ServiceEntry"))
            return false;
    }
    return gs_slice_among(
        h->kind, "Gateway GatewayClass ListenerSet ReferenceGrant TCPRoute TLSRoute UDPRoute");
}

static void
skip_kind(struct loading *l, const struct tree *doc, const struct head *h, const char *code,
          const char *why)
{
    reader_problem(&l->r, GS_SEV_WARNING, code, h->kind_place, "%s: this %.*s is skipped", why,
                   GS_SLICE_FMT(h->kind));
    skip(l, doc, h);
}

static void
read_list(struct loading *l, const struct tree *doc, const struct head *h)
{
    const struct tree *items = tree_find(doc, "items");
    struct head implied = { .api_version = h->api_version, .kind = h->kind };
    size_t mark;

    implied.kind.len -= 4; /* without "List"; items of a VirtualServiceList may omit their kind */
    if (!items || items->kind != TREE_SEQ || l->lists >= MANIFEST_LISTS_MAX) {
        mark = reader_enter(&l->r, GS_SLICE("items"));
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_TYPE, reader_place(items ? items : doc),
                       l->lists >= MANIFEST_LISTS_MAX ? "lists are nested too deeply"
                                                      : "items must be a list");
        reader_leave(&l->r, mark);
        return;
    }
    /* Each item is read as a document of its own, so the field path in a finding does not show
     * which item it is about. The line number of the finding does. */
    l->lists++;
    for (size_t i = 0; i < items->count; i++)
        read_document(l, items->items[i], implied.kind.len > 0 ? &implied : NULL);
    GS_ASSERT(l->lists > 0);
    l->lists--;
}

/* ---- documents ---- */

static gs_err
read_text(struct loading *l, const struct tree *doc, const char *key, struct gs_slice implied,
          struct gs_slice *out, struct policy_place *place)
{
    const struct tree *t = tree_find(doc, key);
    READER_IN(&l->r, gs_slice_str(key));
    gs_err e = GS_E_OK;

    *place = reader_place(t ? t : doc);
    *out = t ? t->text : implied;
    if (!t && implied.len == 0) {
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_DOCUMENT, *place,
                       "not a manifest: `%s` is missing", key);
        gs_problem_hint(l->r.problems,
                        "begin with apiVersion: " ISTIO_GROUP "/v1 and kind: VirtualService");
        e = GS_E_INVALID;
    } else if (t && !parse_is_text(t)) {
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_DOCUMENT, *place, "must be text");
        e = GS_E_INVALID;
    }
    return e;
}

/* Is the document the configuration of a node? It is easily passed to the wrong command. */
static bool
is_configuration(const struct tree *doc)
{
    static const char *const keys[] = { "gossip", "proxy", "admin", "state_dir" };
    const struct tree *services = tree_find(doc, "services");

    if (tree_find(doc, "apiVersion") || tree_find(doc, "kind"))
        return false;
    return GS_ANY(i, GS_COUNT(keys), tree_find(doc, keys[i])) ||
           (services && services->kind == TREE_SEQ); /* in a Compose file it is a map */
}

static gs_err
read_head(struct loading *l, const struct tree *doc, const struct head *implied, struct head *h)
{
    static const struct head none;
    ptrdiff_t slash;
    gs_err e;

    if (doc->kind != TREE_MAP) {
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_DOCUMENT, reader_place(doc),
                       "not a manifest: it must be a map");
        return GS_E_INVALID;
    }
    if (!implied && is_configuration(doc)) {
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_DOCUMENT, reader_place(doc),
                       "this is a configuration file, not a manifest");
        gs_problem_hint(l->r.problems, "gossamer run -c %s", l->o->file ? l->o->file : "FILE");
        return GS_E_INVALID;
    }
    implied = implied ? implied : &none;
    e = read_text(l, doc, "apiVersion", implied->api_version, &h->api_version, &h->place);
    if (read_text(l, doc, "kind", implied->kind, &h->kind, &h->kind_place) != GS_E_OK)
        e = GS_E_INVALID;
    if (e != GS_E_OK)
        return e;
    slash = gs_slice_find(h->api_version, '/');
    h->group = slash < 0 ? GS_SLICE("") : gs_slice_head(h->api_version, (size_t)slash);
    h->version = slash < 0 ? h->api_version : gs_slice_from(h->api_version, (size_t)slash + 1);
    return GS_E_OK;
}

/* Refuses a kind that its apiVersion does not have. Either the kind belongs to another API group,
 * or the kind or the apiVersion is misspelled. */
static void
refuse_group(struct loading *l, const struct head *h)
{
    reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_API, h->place, "\"%.*s\" has no kind %.*s",
                   GS_SLICE_FMT(h->api_version), GS_SLICE_FMT(h->kind));
    if (policy_kind_find(h->kind) != POLICY_NONE)
        gs_problem_hint(l->r.problems, "write apiVersion: %s",
                        policy_kind_api(policy_kind_find(h->kind)));
}

static bool
is_our_list(const struct head *h)
{
    struct gs_slice item = h->kind;

    if (!gs_slice_ends(h->kind, GS_SLICE("List")))
        return false;
    item.len -= 4;
    if (item.len == 0)
        return h->group.len == 0;
    return kind_find(h->group, item) || (gs_slice_eq(h->group, GS_SLICE(ISTIO_GROUP)) &&
                                         is_one_of(item, mesh_kinds, GS_COUNT(mesh_kinds)));
}

/* ---- other files of a folder, such as Helm's values ---- */

static bool
resembles_mesh_kind(struct gs_slice word)
{
    for (size_t i = 0; i < DISTINCT_KINDS; i++) {
        struct gs_slice kind = gs_slice_str(mesh_kinds[i]);

        if (gs_slice_eq_nocase(word, kind) || gs_slice_distance(word, kind, 1) <= 1)
            return true;
    }
    return false;
}

/* Does the word look like the apiVersion of a mesh, even with a typo? "security.isto.io/v1" does,
 * but the label "sidecar.istio.io/inject" does not. */
static bool
resembles_mesh_api(struct gs_slice word)
{
    static const char *const groups[] = { ISTIO_GROUP, "security.istio.io", OWN_GROUP,
                                          "gateway.networking.k8s.io" };
    struct gs_slice group;

    if (!gs_slice_cut(&word, '/', &group) || word.len < 2)
        return false;
    if (word.ptr[0] != 'v' || word.ptr[1] < '0' || word.ptr[1] > '9')
        return false;
    return GS_ANY(i, GS_COUNT(groups), gs_slice_distance(group, gs_slice_str(groups[i]), 2) <= 2) ||
           is_mesh_group(group);
}

/* Does the document look like an object at all? Other documents may be skipped, but an object with
 * a missing or misspelt apiVersion or kind must remain an error. */
static bool
resembles_object(const struct tree *doc)
{
    const struct tree *api = tree_find(doc, "apiVersion"), *kind = tree_find(doc, "kind");
    const struct tree *items = tree_find(doc, "items");

    for (size_t i = 0; doc->kind == TREE_SEQ && i < doc->count; i++) {
        if (resembles_object(doc->items[i]))
            return true;
    }
    for (size_t i = 0; doc->kind == TREE_MAP && i < doc->count; i++) {
        const struct tree_pair *p = &doc->pairs[i];

        if (resembles_mesh_api(p->value->text) ||
            (gs_slice_eq_nocase(p->key, GS_SLICE("kind")) && resembles_mesh_kind(p->value->text)))
            return true;
    }
    if ((api && kind) || tree_find(doc, "spec") || tree_at(doc, "metadata.name"))
        return true;
    return items && resembles_object(items);
}

static void
skip_other(struct loading *l, const struct tree *doc)
{
    reader_warning(&l->r, NULL, CODE_POLICY_DOCUMENT, reader_place(doc),
                   "not a manifest: it is skipped");
    skip(l, doc, &(struct head){ GS_SLICE(""), GS_SLICE("") });
}

/* Could the file contain a policy object? It may be a template that is not valid YAML, so this
 * looks for typical words instead of parsing it. */
static bool
may_have_policy(struct gs_slice text)
{
    bool has_kind = false, has_other_key = false, names_kind = false;

    for (size_t at = 0, end = 0; at < text.len; at = ++end) {
        struct gs_slice word;

        while (end < text.len && (unsigned char)text.ptr[end] < 0x80 &&
               !strchr(" \t\r\n\"':,[]{}", text.ptr[end]))
            end++;
        word = gs_slice(text.ptr + at, end - at);
        if (word.len == 0)
            continue;
        if (resembles_mesh_api(word))
            return true;
        has_kind = has_kind || gs_slice_eq_nocase(word, GS_SLICE("kind"));
        has_other_key = has_other_key || gs_slice_among(word, "apiVersion metadata spec");
        names_kind = names_kind || resembles_mesh_kind(word);
    }
    return has_kind && (names_kind || (has_other_key && !gs_slice_contains(text, "{{")));
}

bool
manifest_skip_file(struct manifest *m, struct gs_slice text, const struct manifest_options *o,
                   struct gs_problems *problems)
{
    struct loading l = { m, o, { .file = o->file, .problems = problems } };

    /* A file with a NUL byte is not skipped, because it may be a manifest in UTF-16. */
    if (!o->allow_unsupported || text.len == 0 || memchr(text.ptr, '\0', text.len) ||
        may_have_policy(text))
        return false;
    skip_other(&l, &(struct tree){ .kind = TREE_MAP, .line = 1, .column = 1 });
    return true;
}

/* ---- reading ---- */

static void
read_document(struct loading *l, const struct tree *doc, const struct head *implied)
{
    const struct kind *k;
    struct head h;

    gs_pulse_beat();
    if (l->m->is_too_large)
        return;
    if (l->m->arena.total > APPLY_MEMORY_MAX * l->m->factor) {
        reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_LIMIT, reader_place(doc),
                       "the objects up to here need more than %zu MiB, so apply fewer at once",
                       APPLY_MEMORY_MAX * l->m->factor >> 20);
        l->m->is_too_large = true;
        return;
    }
    if (l->o->allow_unsupported && l->lists == 0 && !resembles_object(doc)) {
        skip_other(l, doc);
        return;
    }
    if (read_head(l, doc, implied, &h) != GS_E_OK)
        return;
    k = kind_find(h.group, h.kind);
    if (is_our_list(&h))
        read_list(l, doc, &h);
    else if (k && !kind_has_version(k, h.version))
        refuse_version(l, &h, k);
    else if (k)
        read_object(l, doc, &h, k->kind);
    else if (is_for_gateways(doc, &h))
        skip_kind(l, doc, &h, CODE_POLICY_GATEWAY, "no effect in the mesh");
    else if (l->o->allow_unsupported && is_mesh_group(h.group) &&
             gs_slice_among(h.kind, SKIPPABLE_KINDS))
        skip_kind(l, doc, &h, CODE_POLICY_KIND, "not supported in this version");
    else if (is_mesh_group(h.group))
        refuse_kind(l, &h);
    else if (resembles_mesh_kind(h.kind) || resembles_mesh_api(h.api_version))
        refuse_group(l, &h);
    else
        skip(l, doc, &h);
}

static size_t
count_values(const struct tree *t)
{
    size_t count = 1 + t->text.len / TEXT_BYTES_PER_VALUE;

    for (size_t i = 0; t->kind == TREE_SEQ && i < t->count; i++)
        count += count_values(t->items[i]);
    for (size_t i = 0; t->kind == TREE_MAP && i < t->count; i++)
        count += 1 + t->pairs[i].key.len / TEXT_BYTES_PER_VALUE + count_values(t->pairs[i].value);
    return count;
}

/* The parser limits what the aliases of one file expand to. But one request can have thousands of
 * tiny files, so their sum needs a limit too. */
static void
add_values(struct loading *l, const struct tree *doc)
{
    l->m->values += count_values(doc);
    if (l->m->values <= APPLY_VALUES_MAX * l->m->factor)
        return;
    reader_problem(&l->r, GS_SEV_ERROR, CODE_POLICY_LIMIT, reader_place(doc),
                   "the files up to here have more than %zu values with aliases expanded, so apply "
                   "fewer at once",
                   APPLY_VALUES_MAX * l->m->factor);
    l->m->is_too_large = true;
}

gs_err
manifest_read(struct manifest *m, const struct tree_docs *docs, const struct manifest_options *o,
              struct gs_problems *problems)
{
    size_t before = problems->errors;
    struct loading l = {
        .m = m,
        .o = o,
        .r = { .file = o->file, .problems = problems, .arena = &m->arena },
    };

    for (size_t i = 0; i < docs->count && !m->is_too_large; i++) {
        add_values(&l, docs->docs[i]);
        read_document(&l, docs->docs[i], NULL);
    }
    GS_ASSERT(l.r.path_len == 0);
    GS_ASSERT(l.lists == 0);
    return problems->errors == before ? GS_E_OK : GS_E_INVALID;
}
