/* apply.c - handles the requests that change policy: apply, delete and split. Each handler reads
 * its parameters and objects into a struct edit, which edit.c then validates, writes and confirms.
 *
 *     POST   /api/v1/apply           the body is a file, or with ?files=N several (parts.h)
 *     POST   /api/v1/preview         the same, but always as a dry run
 *     POST   /api/v1/delete          the same, for objects to delete
 *     DELETE /api/v1/objects/K/NS/N  one object; with ?only_generated=, only the DestinationRule
 *                                    that a split has made from the label "version"
 *     POST   /api/v1/split           {"service", "namespace", "weights": [{"subset", "weight"}]}
 *
 * All take ?wait= &if_version= &force= &dry_run= &settle=, and apply also ?applyset= &prune=.
 * Unknown parameters are refused: a misspelt one (?dryrun) would change something by mistake. */
#include <gossamer/limits/api.h>
#include <gossamer/limits/services.h>

#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/model/config/value.h"
#include "mesh/node/api/edit.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/model/admin/versions.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"
#include "mesh/node/api/object_key.h"
#include "mesh/node/api/params.h"
#include "mesh/node/api/parts.h"

#define WAIT_MS 10000
#define WAIT_MS_MAX 600000

/* ---- parameters ---- */

static bool
read_if_version(struct edit *e, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice text;

    if (!admin_query(r, "if_version", &text))
        return true;
    e->conditional = true;
    if (gs_slice_eq(text, GS_SLICE("0")) || gs_version_parse(&e->if_version, text) == GS_E_OK)
        return true;
    admin_error(c, 400, "GS0400",
                "use a version from gossamer get -o wide, or 0 if the object must not exist",
                "if_version is not a version");
    return false;
}

struct edit *
edit_begin(struct node *n, struct admin_call *c, const struct admin_request *r, bool files)
{
    static const char *const names[] = { "wait",   "if_version",        "force",     "dry_run",
                                         "settle", "only_generated",    "namespace", "name",
                                         "files",  "allow_unsupported", "applyset",  "prune" };
    static const struct value_type time = { .kind = VALUE_DURATION, .max = WAIT_MS_MAX };
    const char *hint;
    const char *why = node_refuses(n, &hint);
    struct edit *e;

    if (why) {
        admin_error(c, 503, "GS0503", hint, "node %s %s", n->config->node, why);
        return NULL;
    }
    e = edit_new(n, c);
    e->wait_ms = WAIT_MS;
    if (params_known(c, r, names, files ? GS_COUNT(names) : 6) &&
        params_switch(c, r, "force", &e->force) && params_switch(c, r, "dry_run", &e->dry_run) &&
        params_switch(c, r, "allow_unsupported", &e->allow_unsupported) &&
        params_switch(c, r, "settle", &e->settle) &&
        params_value(c, r, "wait", &time, &e->wait_ms) && read_if_version(e, c, r) &&
        edit_read_set(e, r))
        return e;
    edit_free(e);
    return NULL;
}

/* ---- files ---- */

static void
read_file(struct edit *e, struct gs_slice name, struct gs_slice bytes, struct gs_slice ns)
{
    struct manifest_options o = { .ns = ns,
                                  .only_ns = e->ns.len > 0,
                                  .allow_unsupported = e->allow_unsupported };
    struct tree_docs docs;
    GS_ARENA_LOCAL(arena, 65536);

    if (e->manifest.is_too_large)
        return;
    if (name.len > 0)
        o.file = gs_arena_strdup(&e->arena, name);
    if (manifest_skip_file(&e->manifest, bytes, &o, &e->problems))
        return;
    if (tree_parse_manifests(bytes, o.file, &arena, &docs, &e->problems) == GS_E_OK &&
        manifest_read(&e->manifest, &docs, &o, &e->problems) != GS_E_OK)
        GS_ASSERT(e->problems.errors > 0);
}

static void
read_parts(struct edit *e, const struct admin_request *r, struct gs_slice files, struct gs_slice ns)
{
    struct gs_slice rest = r->body;
    struct gs_why why = { "" };
    uint64_t wanted, count = 0;
    struct part p;
    gs_err error;

    if (!gs_slice_to_u64(files, &wanted)) {
        edit_bad_field(e, "files", "must be the number of files in the body");
        return;
    }
    while ((error = parts_next(&rest, &p, &why)) == GS_E_OK) {
        read_file(e, p.name, p.bytes, ns);
        count++;
    }
    if (error == GS_E_NOT_FOUND && count != wanted)
        (void)gs_refuse(&why, GS_E_MALFORMED, "the body has %llu files, not %llu",
                        (unsigned long long)count, (unsigned long long)wanted);
    if (why.text[0])
        edit_bad_field(e, "files", why.text);
}

static void
read_files(struct edit *e, const struct admin_request *r)
{
    struct gs_slice files, name = GS_SLICE_NONE, ns, given;

    if (!object_namespace(e->node, r, &ns)) {
        edit_bad_field(e, "namespace", "is not a valid namespace");
        return;
    }
    if (admin_query(r, "namespace", &given) && !gs_slice_eq(given, GS_SLICE("-")))
        e->ns = gs_arena_copy(&e->arena, given);
    e->manifest.objects_max = r->is_viewer ? VIEWER_OBJECTS_MAX : APPLY_OBJECTS_MAX;
    e->manifest.factor = r->body.len > ADMIN_BODY_MAX ? APPLY_BULK_FACTOR : 1;
    (void)admin_query(r, "name", &name);
    if (admin_query(r, "files", &files))
        read_parts(e, r, files, ns);
    else
        read_file(e, name, r->body.len > 0 ? r->body : GS_SLICE(""), ns);
    if (e->problems.errors == 0 && e->manifest.count == 0 && e->manifest.skipped_count == 0)
        gs_problems_add(&e->problems, GS_SEV_ERROR, CODE_POLICY_DOCUMENT,
                        name.len > 0 ? gs_arena_strdup(&e->arena, name) : NULL, 0, 0, NULL,
                        "there is no object in the file");
}

static void
apply_files(struct edit *e, const struct admin_request *r)
{
    read_files(e, r);
    e->objects = (const struct policy_object *const *)e->manifest.objects;
    e->object_count = e->manifest.count;
    edit_run(e);
}

void
api_apply(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct edit *e = edit_begin(n, c, r, true);

    if (e)
        apply_files(e, r);
}

/* A limited node lacks the other nodes' calls, so its preview would mislead. */
void
api_preview(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct edit *e = admin_refuse_if_limited(n, c) ? NULL : edit_begin(n, c, r, true);

    if (!e)
        return;
    e->dry_run = true;
    apply_files(e, r);
}

void
api_delete(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct edit *e = edit_begin(n, c, r, true);
    struct model_key *keys;

    if (!e)
        return;
    if (e->set.len > 0)
        edit_bad_field(e, "applyset", "is only for apply");
    read_files(e, r);
    keys = gs_arena_zalloc(&e->arena, (e->manifest.count + 1) * sizeof(*keys));
    for (size_t i = 0; i < e->manifest.count; i++) {
        const struct policy_object *o = e->manifest.objects[i];

        keys[i] = (struct model_key){ o->kind, o->ns, o->name };
    }
    e->deletes = keys;
    e->delete_count = e->manifest.count;
    edit_run(e);
}

/* ---- one object ---- */

void
api_delete_object(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct model_object present;
    struct model_key *key = gs_arena_zalloc(r->arena, sizeof(*key));
    bool only_generated = false;
    struct edit *e;

    if (!params_switch(c, r, "only_generated", &only_generated) ||
        !object_find_or_refuse(n, c, r, key, &present))
        return;
    if (only_generated && !(present.object && versions_is_generated(present.object))) {
        admin_error(c, 409, "GS0409", NULL, "%s %.*s/%.*s was not generated by a split",
                    policy_kind_name(present.kind), GS_SLICE_FMT(present.ns),
                    GS_SLICE_FMT(present.name));
        return;
    }
    e = edit_begin(n, c, r, false);
    if (!e)
        return;
    key = gs_arena_zalloc(&e->arena, sizeof(*key));
    *key = (struct model_key){ present.kind, gs_arena_copy(&e->arena, present.ns),
                               gs_arena_copy(&e->arena, present.name) };
    e->deletes = key;
    e->delete_count = 1;
    edit_run(e);
}

/* ---- split ---- */

struct split {
    struct gs_slice service, ns;
    struct split_weight weights[ROUTE_BACKENDS_MAX];
    size_t count;
};

bool
edit_read_text(struct edit *e, const struct tree *doc, const char *key, struct gs_slice *out)
{
    const struct tree *t = tree_find(doc, key);

    if (!t)
        return false;
    if (t->kind != TREE_SCALAR || t->plain || t->text.len == 0) {
        edit_bad_field(e, key, "must be text");
        return false;
    }
    *out = gs_arena_copy(&e->arena, t->text);
    return true;
}

struct gs_slice
edit_read_namespace(struct edit *e, const struct tree *doc)
{
    if (!edit_read_text(e, doc, "namespace", &e->ns))
        return gs_slice_str(e->node->config->ns);
    if (!name_is_label(e->ns))
        edit_bad_field(e, "namespace", "is not a valid namespace");
    return e->ns;
}

static void
read_weight(struct edit *e, const struct tree *t, struct split_weight *out)
{
    const struct tree *weight = tree_find(t, "weight");
    uint64_t v = 0;
    bool has_subset = edit_read_text(e, t, "subset", &out->subset);
    bool is_plain = weight && weight->kind == TREE_SCALAR && weight->plain;
    bool is_valid = has_subset && is_plain && gs_slice_to_u64(weight->text, &v) && v <= INT32_MAX;

    if (!is_valid || t->count != 2)
        edit_bad_field(e, "weights", "must be a list of {\"subset\": TEXT, \"weight\": NUMBER}");
    out->weight = (uint32_t)v;
}

static void
read_split(struct edit *e, const struct tree *doc, struct split *s)
{
    const struct tree *weights = tree_find(doc, "weights");

    for (size_t i = 0; doc->kind == TREE_MAP && i < doc->count; i++) {
        if (!gs_slice_among(doc->pairs[i].key, "service namespace weights"))
            edit_bad_field(e, gs_arena_strdup(&e->arena, doc->pairs[i].key),
                           "is unknown: the fields are service, namespace and weights");
    }
    if (!edit_read_text(e, doc, "service", &s->service))
        edit_bad_field(e, "service", "is missing");
    s->ns = edit_read_namespace(e, doc);
    if (!weights || weights->kind != TREE_SEQ || weights->count == 0 ||
        weights->count > GS_COUNT(s->weights)) {
        edit_bad_field(e, "weights", "must be a list of 1 to 64 items");
        return;
    }
    for (size_t i = 0; i < weights->count; i++)
        read_weight(e, weights->items[i], &s->weights[s->count++]);
}

static void
plan_split(struct edit *e)
{
    const struct split *s = e->plan_arg;
    struct model_change change = { .force = e->force };

    if (model_split_change(e->node->model, s->service, s->ns, s->weights, s->count, &e->arena,
                           &change, &e->problems) != GS_E_OK)
        return;
    if (!e->force &&
        !rollout_check_split(e->node->model, s->service, s->ns, s->weights, s->count, &e->problems))
        return;
    rollout_end_by_split(e->node->model, s->service, s->ns, e->node->config->node, &e->arena,
                         &change, &e->problems);
    edit_set_change(e, &change);
}

void
api_split(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct edit *e = edit_begin(n, c, r, false);
    struct split *s;
    struct tree *doc;

    if (!e)
        return;
    s = gs_arena_zalloc(&e->arena, sizeof(*s));
    if (tree_parse_json(r->body, NULL, &e->arena, &doc, &e->problems) == GS_E_OK)
        read_split(e, doc, s);
    e->plan = plan_split;
    e->plan_arg = s;
    edit_run(e);
}
