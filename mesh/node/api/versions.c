/* versions.c - serves the previous versions of an object, and reports the versions that lost
 * against a concurrent edit. Both are kept in the gossip store, so they are read on the gossip
 * thread.
 *
 *     GET /api/v1/objects/K/NS/N?history=1     {"history": [the current version first, ...]}
 *     GET /api/v1/objects/K/NS/N?version=V     that version as a manifest
 *     GET /api/v1/analyze                      problems; GS0210 for each version that lost */
#include "mesh/node/api/versions.h"

#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/limits/gossip.h>

#include "mesh/node/api/object_key.h"
#include "mesh/model/config/config.h"
#include "mesh/model/records/codes.h"
#include "mesh/node/peers/core_view.h"
#include "mesh/node/peers/roster.h"

#define VERSIONS_MAX (RECORD_HISTORY_MAX + 1)
#define ANSWER_BYTES_MAX (4u << 20)

struct history {
    struct gossip_call call;
    struct node *node;
    struct admin_call *admin;
    struct gs_arena *arena;
    struct model_key object;
    char key[POLICY_KEY_TEXT];
    struct site_place own; /* where this node is */
    /* The version to send, in its full or short form; empty: the list of all versions. */
    struct gs_slice wanted;
    struct gossip_former versions[VERSIONS_MAX]; /* holds references */
    size_t count;
};

/* Collects the object's versions, the current one first. Runs on the gossip thread. */
static void
run(struct gossip_call *c, struct gossip *g, uint64_t now_ms GS_UNUSED, uint64_t wall_ms GS_UNUSED)
{
    struct history *h = GS_CONTAINER(c, struct history, call);
    char text[SITE_KEY_TEXT];
    struct gs_slice key = site_key(h->own.site, gs_slice_str(h->key), text);

    if (!gossip_find(g, GOSSIP_OPERATOR, NULL, key, &h->versions[0].record))
        return;
    h->count = 1 + gossip_history(g, key, h->versions + 1, RECORD_HISTORY_MAX);
    for (size_t i = 0; i < h->count; i++) {
        gossip_record_keep(&h->versions[i].record);
        (void)site_strip(h->own.site, &h->versions[i].record.key);
    }
}

static void
put_weight(struct gs_buf *out, size_t index, struct gs_slice name, unsigned weight)
{
    const char *separator = "";

    if (index > 0)
        separator = " ";
    else if (out->len > 0)
        separator = "; ";
    gs_buf_printf(out, "%s%.*s=%u", separator, GS_SLICE_FMT(name), weight);
}

/* Writes "weights", such as "v1=90 v2=10", for the rules of a route that have several
 * destinations. */
static void
weights_json(const struct history *h, const struct gossip_record *r, struct json_out *j)
{
    struct policy_object *o;
    GS_BUF_LOCAL(text, 1024);
    struct gs_why why;

    if (r->tombstone || policy_decode(r->key, r->value, h->arena, &o, &why) != GS_E_OK)
        return;
    for (size_t i = 0; o->kind == POLICY_VIRTUAL_SERVICE && vs_rule_at(&o->vs, i); i++) {
        const struct vs_rule *rule = vs_rule_at(&o->vs, i);

        for (size_t k = 0; rule->destinations.count > 1 && k < rule->destinations.count; k++) {
            const struct vs_destination *d = &rule->destinations.items[k];

            put_weight(&text, k, d->to.subset.text.len > 0 ? d->to.subset.text : d->to.host.text,
                       d->weight.n);
        }
    }
    for (size_t i = 0; policy_kind_has_parents(o->kind) && i < o->route.rules.count; i++) {
        const struct hr_rule *rule = &o->route.rules.items[i];

        for (size_t k = 0; rule->backends.count > 1 && k < rule->backends.count; k++) {
            const struct hr_backend *b = &rule->backends.items[k];

            put_weight(&text, k, b->to.name.text, b->weight.place.given ? b->weight.n : 1);
        }
    }
    if (text.len > 0)
        json_kslice(j, "weights", gs_buf_slice(&text));
}

static void
version_json(const struct history *h, size_t i, struct json_out *j)
{
    const struct gossip_record *r = &h->versions[i].record;
    char version[GS_VERSION_TEXT], id[GS_ID_TEXT];

    json_obj(j);
    json_kstr(j, "version", gs_version_text(&r->version, version));
    json_ku64(j, "written_ms", gs_hlc_ms(r->version.hlc));
    json_kslice(j, "writer", roster_label(h->node->peers.members, &r->version.writer, id));
    if (r->tombstone)
        json_kstr(j, "state", "deleted");
    else
        json_kstr(j, "state", i == 0 ? "current" : "former");
    json_kbool(j, "conflict", h->versions[i].conflict);
    weights_json(h, r, j);
    json_obj_end(j);
}

static void
reply_list(struct history *h)
{
    struct json_out *j = admin_json(h->admin);

    json_karr(j, "history");
    for (size_t i = 0; i < h->count; i++)
        version_json(h, i, j);
    json_arr_end(j);
    admin_json_send(h->admin);
}

static void
reply_manifest(struct history *h, const struct gossip_record *r)
{
    struct gs_why why = { "" };
    struct policy_object *o;
    struct gs_buf out = { .max = ANSWER_BYTES_MAX };

    if (r->tombstone) {
        admin_error(h->admin, 404, CODE_POLICY_NOT_FOUND, NULL, "this version deleted %s", h->key);
    } else if (policy_decode(r->key, r->value, h->arena, &o, &why) != GS_E_OK) {
        admin_error(h->admin, 422, CODE_POLICY_VALUE, NULL, "%s: %s", h->key, why.text);
    } else {
        struct json_out j = { &out };
        policy_export(o, &r->version, r->born_hlc, &j);
        admin_reply_json(h->admin, 200, &out);
    }
}

static void
reply_version(struct history *h)
{
    for (size_t i = 0; i < h->count; i++) {
        const struct gs_version *v = &h->versions[i].record.version;
        char text[GS_VERSION_TEXT];

        if (gs_slice_eq(h->wanted, gs_slice_str(gs_version_text(v, text))) ||
            gs_slice_eq(h->wanted, gs_slice_str(gs_version_short(v, text)))) {
            reply_manifest(h, &h->versions[i].record);
            return;
        }
    }
    admin_error(h->admin, 404, CODE_POLICY_NOT_FOUND,
                "gossamer get KIND NAME --history lists the versions", "%s has no such version",
                h->key);
}

static void
on_done(struct gossip_call *c)
{
    struct history *h = GS_CONTAINER(c, struct history, call);
    struct model_object o;

    /* An object of Kubernetes has no versions in the gossip store until it is copied there. So the
     * object is missing only if the model lacks it, too. */
    if (h->count == 0 &&
        !model_find_object(h->node->model, h->object.kind, h->object.ns, h->object.name, &o))
        object_missing(h->node, h->admin, &h->object, h->arena);
    else if (h->wanted.len > 0)
        reply_version(h);
    else
        reply_list(h);
    for (size_t i = 0; i < h->count; i++)
        gossip_record_drop(&h->versions[i].record);
    gs_free(h);
}

bool
history_asked(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice wanted = GS_SLICE_NONE, text;
    struct model_key k;
    struct history *h;

    if (!admin_query(r, "version", &wanted) &&
        (!admin_query(r, "history", &text) || gs_slice_eq(text, GS_SLICE("false"))))
        return false;
    if (!object_key(n, c, r, &k))
        return true;
    h = gs_zalloc(sizeof(*h));
    h->node = n;
    h->admin = c;
    h->wanted = gs_arena_copy(r->arena, wanted);
    h->arena = r->arena;
    h->object = k;
    (void)policy_key(k.kind, k.ns, k.name, h->key);
    h->own = site_place_of(gs_slice_str(n->config->site), 0);
    h->call = (struct gossip_call){ .run = run, .done = on_done };
    gs_list_init(&h->call.link);
    GS_ASSERT(h->node);
    if (n->peers.gossip)
        gossip_loop_call(n->peers.gossip, &h->call);
    else
        on_done(&h->call);
    return true;
}

/* ---- problems ---- */

struct analysis {
    struct gossip_call call;
    struct admin_call *admin;
    struct gs_problems problems;
    struct site_place own; /* where this node is */
};

static void
report_conflict(struct gs_problems *problems, const struct gossip_record *current,
                const struct gossip_record *lost)
{
    char version[GS_VERSION_TEXT];
    enum policy_kind kind;
    struct gs_slice ns, name;

    gs_problems_add(problems,
                    core_view_is_security_conflict(current, lost) ? GS_SEV_ERROR : GS_SEV_WARNING,
                    CODE_POLICY_CONFLICT, NULL, 0, 0, NULL,
                    "%.*s: version %s lost against another one written at the same time",
                    GS_SLICE_FMT(lost->key), gs_version_short(&lost->version, version));
    if (policy_key_parse(lost->key, &kind, &ns, &name) == GS_E_OK)
        gs_problem_hint(problems,
                        "gossamer get %s %.*s -n %.*s --history lists both; choose one with "
                        "gossamer rollback %s %.*s -n %.*s --to VERSION",
                        policy_kind_name(kind), GS_SLICE_FMT(name), GS_SLICE_FMT(ns),
                        policy_kind_name(kind), GS_SLICE_FMT(name), GS_SLICE_FMT(ns));
}

/* Adds a finding for each stored version that has lost a conflict. Runs on the gossip thread. */
static void
find_conflicts(struct gossip_call *c, struct gossip *g, uint64_t now_ms GS_UNUSED, uint64_t wall_ms)
{
    struct analysis *a = GS_CONTAINER(c, struct analysis, call);
    struct gossip_former former[RECORD_HISTORY_MAX];
    struct gossip_record r;

    for (size_t at = 0; gossip_next_record(g, &at, &r);) {
        size_t count = r.class == GOSSIP_OPERATOR && r.kind >= GOSSIP_KIND_USER
                           ? gossip_history(g, r.key, former, GS_COUNT(former))
                           : 0;

        for (size_t i = 0; i < count && !core_view_is_settled(&r, wall_ms); i++) {
            /* Two nodes may delete one record at once, and both then have what they wanted. */
            if (r.tombstone && former[i].record.tombstone)
                continue;
            if (former[i].conflict && site_strip(a->own.site, &former[i].record.key))
                report_conflict(&a->problems, &r, &former[i].record);
        }
    }
}

static void
on_analyzed(struct gossip_call *c)
{
    struct analysis *a = GS_CONTAINER(c, struct analysis, call);

    admin_error_problems(a->admin, 200, &a->problems);
    gs_problems_fini(&a->problems);
    gs_free(a);
}

void
api_analyze(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    struct analysis *a = gs_zalloc(sizeof(*a));

    a->admin = c;
    a->own = site_place_of(gs_slice_str(n->config->site), 0);
    gs_problems_init(&a->problems);
    model_analyze(n->model, &a->problems);
    features_analyze(n, &a->problems);
    a->call = (struct gossip_call){ .run = find_conflicts, .done = on_analyzed };
    gs_list_init(&a->call.link);
    if (n->peers.gossip)
        gossip_loop_call(n->peers.gossip, &a->call);
    else
        on_analyzed(&a->call);
}
