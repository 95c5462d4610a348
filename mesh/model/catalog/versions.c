/* versions.c - makes one version of a policy object from its record. It decodes and validates the
 * value, lists the object's hosts, and measures its cost. A version that cannot be used is kept
 * too, with the reason why it is rejected. */
#include "mesh/model/catalog/catalog.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/records/http_route.h"
#include "mesh/model/records/kinds.h"

void
object_version_unref(struct object_version *v)
{
    if (!v)
        return;
    GS_ASSERT(v->refs > 0);
    if (--v->refs > 0)
        return;
    gs_arena_fini(&v->arena);
    gs_arena_fini(&v->decoded);
    gs_free(v);
}

static struct gs_slice *
parent_hosts(const struct policy_object *o, struct gs_arena *arena, size_t *count)
{
    struct gs_slice *out = gs_arena_alloc(arena, (o->route.parents.count + 1) * sizeof(*out));
    char text[HOST_TEXT];

    for (size_t i = 0; i < o->route.parents.count; i++) {
        size_t first = 0;

        if (!http_route_is_service(&o->route.parents.items[i]))
            continue;
        out[*count] =
            gs_arena_copy(arena, http_route_host(&o->route.parents.items[i].to, o->ns, text));
        while (!gs_slice_eq(out[first], out[*count]))
            first++;
        *count += first == *count;
    }
    return out;
}

struct gs_slice *
object_hosts(const struct policy_object *o, struct gs_arena *arena, size_t *count)
{
    char text[HOST_TEXT];
    struct gs_slice *out;
    size_t n = 0, room = 1;

    *count = 0;
    if (policy_kind_has_parents(o->kind))
        return parent_hosts(o, arena, count);
    if (kind_only_host(o)) {
        out = gs_arena_alloc(arena, sizeof(*out));
        *out = gs_arena_copy(arena, host_canonical(kind_only_host(o)->text, o->ns, text));
        *count = 1;
        return out;
    }
    if (o->kind != POLICY_VIRTUAL_SERVICE)
        return NULL;
    room += o->vs.hosts.count;
    for (size_t i = 0; vs_rule_at(&o->vs, i); i++)
        room += vs_rule_at(&o->vs, i)->destinations.count;
    out = gs_arena_alloc(arena, room * sizeof(*out));
    for (size_t i = 0; i < o->vs.hosts.count; i++)
        out[n++] = gs_arena_copy(arena, host_canonical(o->vs.hosts.items[i].text, o->ns, text));
    for (size_t i = 0; vs_rule_at(&o->vs, i); i++) {
        const struct vs_rule *r = vs_rule_at(&o->vs, i);

        for (size_t k = 0; k < r->destinations.count; k++)
            out[n++] = gs_arena_copy(
                arena, host_canonical(r->destinations.items[k].to.host.text, o->ns, text));
    }
    GS_ASSERT(n < room);
    *count = n;
    return out;
}

/* Decodes and validates the value. */
static void
version_decode(struct object_version *v, struct gs_slice key)
{
    GS_PROBLEMS_LOCAL(problems);
    struct gs_why why;
    gs_err e;

    GS_WORK_ON({ key, NULL, v->content });
    gs_pulse_beat();
    GS_ASSERT(!v->object);
    if (v->deleted)
        return;
    if (v->quarantined) {
        v->rejected = QUARANTINE_WHY;
        return;
    }
    if (v->refusal && v->value.len == 0) {
        v->rejected = v->refusal;
        return;
    }
    e = policy_decode(key, v->value, &v->decoded, &v->object, &why);
    if (e != GS_E_OK) {
        v->rejected = gs_arena_strdup(&v->arena, gs_slice_str(why.text));
        return;
    }
    if (policy_validate(v->object, &problems) != GS_E_OK) {
        GS_ASSERT(problems.count > 0);
        v->rejected = gs_arena_printf(&v->arena, "%s: %s",
                                      problems.items[0].field ? problems.items[0].field : "spec",
                                      problems.items[0].message);
        v->object = NULL;
    } else {
        v->hosts = object_hosts(v->object, &v->decoded, &v->host_count);
    }
}

struct object_version *
object_version_new(const struct model_record *r)
{
    struct object_version *v = gs_zalloc(sizeof(*v));
    const struct gs_subject subject = { r->key, NULL, gs_subject_content(r->value) };

    GS_WORK_ON(subject);
    gs_arena_init(&v->arena, NULL, 0, 256);
    gs_arena_init(&v->decoded, NULL, 0, r->value.len > 4096 ? 16384 : 1024);
    v->refs = 1;
    v->value = gs_arena_copy(&v->arena, r->value);
    v->version = r->version;
    v->born_hlc = r->born_hlc;
    v->transaction = r->transaction;
    v->transaction_count = r->transaction_count;
    v->hash = r->hash;
    v->content = subject.content;
    if (!r->deleted)
        v->quarantined = r->quarantined ? r->quarantined : gs_quarantined(subject);
    v->deleted = r->deleted;
    v->refusal = r->refusal ? gs_arena_strdup(&v->arena, gs_slice_str(r->refusal)) : NULL;
    version_decode(v, r->key);
    if (v->object)
        v->cost = capacity_measure(v);
    else
        gs_arena_reset(&v->decoded);
    GS_ASSERT((v->object != NULL) == (!v->deleted && !v->rejected));
    return v;
}

struct model_record
object_version_record(const struct object *o, const struct object_version *v)
{
    return (struct model_record){ .kind = o->kind,
                                  .key = o->key,
                                  .value = v->overridden ? v->overridden->value : v->value,
                                  .deleted = v->deleted,
                                  .version = v->version,
                                  .born_hlc = v->born_hlc,
                                  .transaction = v->transaction,
                                  .transaction_count = v->transaction_count,
                                  .hash = v->overridden ? v->overridden->hash : v->hash,
                                  .refusal = v->refusal };
}

void
object_version_exclude(struct object_version *v, struct gs_slice key, const char *reason)
{
    GS_ASSERT(v->cost.bytes > 0);
    v->rejected = reason;
    if (reason) {
        v->object = NULL;
        v->hosts = NULL;
        v->host_count = 0;
        gs_arena_reset(&v->decoded);
    } else if (!v->object) {
        version_decode(v, key);
    }
}
