/* objects.c - serves the policy objects of the model, as summaries or as manifests.
 *
 *     GET /api/v1/objects?kind=&namespace=             {"objects": [summaries]}
 *     GET /api/v1/objects?manifests=true&...           a List that apply accepts
 *     GET /api/v1/objects/KIND/NAMESPACE/NAME          one manifest; its state is in `status`
 *
 * Previous versions are in versions.c. */
#include "mesh/node/api/versions.h"
#include "mesh/node/api/object_key.h"

#include "mesh/model/admin/effect.h"

#define ANSWER_BYTES_MAX (64u << 20)

static void
status_json(struct json_out *j, const struct model *m, const struct model_object *o)
{
    struct effect e = effect_of(m, o);

    json_obj(j);
    json_kstr(j, "state", e.state);
    if (o->state != MODEL_ACTIVE && o->active_version.generation > 0)
        json_kstr(j, "activeVersion", GS_VERSION_TEXT_OF(&o->active_version));
    if (e.why[0])
        json_kstr(j, "why", e.why);
    json_obj_end(j);
}

/* Writes the kind and metadata of an object that only a newer version of gossamer can read. This
 * node cannot show its spec. */
static void
unreadable_json(struct json_out *j, const struct model_object *o)
{
    json_obj(j);
    json_kstr(j, "kind", policy_kind_name(o->kind));
    json_kobj(j, "metadata");
    json_kslice(j, "name", o->name);
    json_kslice(j, "namespace", o->ns);
    json_kstr(j, "resourceVersion", GS_VERSION_TEXT_OF(&o->version));
    json_obj_end(j);
    json_obj_end(j);
}

/* The manifest, with `status` as its last field. */
static void
manifest_json(struct gs_buf *out, const struct model *m, const struct model_object *o)
{
    struct json_out j;

    json_init(&j, out);
    if (o->object)
        policy_export(o->object, &o->version, o->born_hlc, &j);
    else
        unreadable_json(&j, o);
    if (out->failed)
        return;
    GS_ASSERT(out->len > 0 && out->ptr[out->len - 1] == '}');
    out->len--;
    (void)gs_buf_put_str(out, ",\"status\":");
    json_init(&j, out);
    status_json(&j, m, o);
    (void)gs_buf_put_str(out, "}");
}

void
api_object(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct model_object o;
    struct model_key key;
    struct gs_buf out = { .max = ANSWER_BYTES_MAX };

    node_records_flush_pending(n->records);
    if (history_asked(n, c, r) || !object_find_or_refuse(n, c, r, &key, &o))
        return;
    manifest_json(&out, n->model, &o);
    admin_reply_json(c, 200, &out);
}

/* ---- lists ---- */

static void
list_manifests(const struct node *n, enum policy_kind kind, struct gs_slice ns, struct gs_buf *out)
{
    struct model_object o;
    const char *comma = "";

    (void)gs_buf_put_str(out, "{\"apiVersion\":\"v1\",\"kind\":\"List\",\"items\":[");
    for (size_t at = 0; model_next_object(n->model, &at, &o);) {
        bool kind_fits = kind == POLICY_NONE || o.kind == kind;
        bool ns_fits = ns.len == 0 || gs_slice_eq(o.ns, ns);

        if (!o.object || !kind_fits || !ns_fits)
            continue;
        (void)gs_buf_put_str(out, comma);
        manifest_json(out, n->model, &o);
        comma = ",";
    }
    (void)gs_buf_put_str(out, "]}");
}

void
api_objects(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice kind_text, manifests, ns = GS_SLICE("");
    enum policy_kind kind = POLICY_NONE;
    struct gs_buf out = { .max = ANSWER_BYTES_MAX };

    if (admin_query(r, "kind", &kind_text) && kind_text.len > 0 &&
        !object_kind(c, kind_text, &kind))
        return;
    (void)admin_query(r, "namespace", &ns);
    ns = object_in_namespace(n, ns);
    node_records_flush_pending(n->records);
    struct json_out j = { &out };
    if (admin_query(r, "manifests", &manifests) && !gs_slice_eq(manifests, GS_SLICE("false")))
        list_manifests(n, kind, ns, &out);
    else
        model_objects_json(n->model, kind, ns, &j);
    if (out.failed) {
        gs_buf_fini(&out);
        admin_error(c, 500, "GS0500", "list a single kind or namespace",
                    "the response would be larger than %u bytes", ANSWER_BYTES_MAX);
        return;
    }
    admin_reply_json(c, 200, &out);
}
