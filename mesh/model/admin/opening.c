/* opening.c - finds the deletions that open a service. With --prune, a file that was moved or
 * forgotten deletes its policy, although nobody has named that policy. A missing route is soon
 * noticed, but a missing DENY makes no request fail. Start reading at opening_check(). */
#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/api.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/admin/sets.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/security.h"

enum protection { PROTECTS_NOTHING, BY_ALLOW, BY_DENY, BY_STRICT, BY_TOKENS };

struct pruning {
    const struct model *m;
    const struct policy_object *deleted;
    enum protection protection;
    /* The objects that remain after the change, and that might take the place of `deleted`. */
    GS_VEC(const struct policy_object *) heirs;
};

static bool
is_mode(const struct pa_mtls *m, const char *mode)
{
    return gs_slice_eq(m->mode.text, gs_slice_str(mode));
}

static bool
is_lax(const struct pa_mtls *m)
{
    return is_mode(m, "PERMISSIVE") || is_mode(m, "DISABLE");
}

static enum protection
protection_of(const struct policy_object *o)
{
    if (o->kind == POLICY_PEER_AUTHENTICATION)
        return is_mode(&o->peer.mtls, "STRICT") ||
                       GS_ANY(i, o->peer.ports.count,
                              is_mode(&o->peer.ports.items[i].value, "STRICT"))
                   ? BY_STRICT
                   : PROTECTS_NOTHING;
    if (o->kind == POLICY_REQUEST_AUTHENTICATION)
        return o->authn.rules.count > 0 ? BY_TOKENS : PROTECTS_NOTHING;
    if (o->kind != POLICY_AUTHORIZATION || security_is_dry_run(o) ||
        gs_slice_eq(o->authz.action.text, GS_SLICE("AUDIT")))
        return PROTECTS_NOTHING;
    if (gs_slice_eq(o->authz.action.text, GS_SLICE("DENY")))
        return o->authz.rules.count > 0 ? BY_DENY : PROTECTS_NOTHING;
    return BY_ALLOW;
}

static bool
encode_spec(const struct policy_object *o, struct gs_buf *out)
{
    struct policy_object bare = *o;

    bare.metadata = (struct policy_metadata){ 0 };
    return policy_encode(&bare, out) == GS_E_OK;
}

/* Is `other` the deleted object under a new name? */
static bool
is_renamed(const struct policy_object *deleted, const struct policy_object *other)
{
    GS_BUF_LOCAL(one, OBJECT_BYTES_MAX);
    GS_BUF_LOCAL(two, OBJECT_BYTES_MAX);

    return gs_slice_eq(deleted->ns, other->ns) && protection_of(deleted) == protection_of(other) &&
           encode_spec(deleted, &one) && encode_spec(other, &two) &&
           gs_slice_eq(gs_buf_slice(&one), gs_buf_slice(&two));
}

static void
add_heir(struct pruning *p, const struct policy_object *o)
{
    if (o && o->kind == p->deleted->kind &&
        (p->protection == BY_STRICT || protection_of(o) == p->protection))
        *GS_VEC_PUSH(&p->heirs) = o;
}

static bool
is_changed(const struct model_change *c, const struct object *o)
{
    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *p = c->objects[i];

        if (p->kind == o->kind && gs_slice_eq(p->name, o->name) && gs_slice_eq(p->ns, o->ns))
            return true;
    }
    GS_EACH(const struct model_key, d, c->deletes, c->delete_count) {
        if (d->kind == o->kind && gs_slice_eq(d->name, o->name) && gs_slice_eq(d->ns, o->ns))
            return true;
    }
    return false;
}

static void
find_heirs(struct pruning *p, const struct model_change *c)
{
    for (size_t i = 0; i < c->object_count; i++)
        add_heir(p, c->objects[i]);
    GS_VEC_EACH_POINTER(const struct object, o, &p->m->objects.security) {
        if (o->kind == p->deleted->kind && o->active && !is_changed(c, o))
            add_heir(p, o->active->object);
    }
}

enum scope { WORKLOAD, NAMESPACE, MESH, SCOPES };

static enum scope
scope_of(const struct policy_object *o, const struct service *s)
{
    return o->peer.selector.labels.count > 0 ? WORKLOAD
           : gs_slice_eq(o->ns, s->ns)       ? NAMESPACE
                                             : MESH;
}

/* Returns true if the endpoint does not need the deleted PeerAuthentication: another one requires
 * mutual TLS, or a narrower one has decided anyway. Of several objects in one scope, all must be
 * strict, because new ones have no age yet that would give them an order. */
static bool
stays_strict(const struct pruning *p, const struct service *s, const struct endpoint *e)
{
    bool has_strict[SCOPES] = { false }, has_lax[SCOPES] = { false };

    GS_VEC_EACH_POINTER(const struct policy_object, o, &p->heirs) {
        if (!rulesets_select(p->m, o, s, e))
            continue;
        has_strict[scope_of(o, s)] |= is_mode(&o->peer.mtls, "STRICT");
        has_lax[scope_of(o, s)] |= is_lax(&o->peer.mtls);
    }
    for (enum scope i = 0; i < SCOPES; i++) {
        if (has_strict[i] || has_lax[i])
            return !has_lax[i] || i < scope_of(p->deleted, s);
    }
    return false;
}

static bool
stays_protected(struct pruning *p, const struct service *s, const struct endpoint *e)
{
    if (p->protection == BY_STRICT)
        return stays_strict(p, s, e);
    /* We cannot tell whether other rules deny all that a DENY has denied. */
    for (size_t i = 0; i < p->heirs.count && p->protection != BY_DENY; i++) {
        const struct policy_object *o = p->heirs.items[i];

        if (!rulesets_select(p->m, o, s, e))
            continue;
        /* The next endpoint probably has the same heir, so try that one first. */
        p->heirs.items[i] = p->heirs.items[0];
        p->heirs.items[0] = o;
        return true;
    }
    return false;
}

/* Returns a service that the deletion opens, or NULL. *selects is set if the deleted object applies
 * to any endpoint. */
static const struct service *
find_opened(struct pruning *p, bool *selects)
{
    const struct snapshot *root = snapshot_current(p->m->o.hub);

    SNAPSHOT_EACH_ENDPOINT(s, e, root) {
        gs_pulse_beat();
        if (!rulesets_select(p->m, p->deleted, s, e))
            continue;
        *selects = true;
        if (!stays_protected(p, s, e))
            return s;
    }
    return NULL;
}

static void
check_deleted(struct pruning *p, bool force, struct gs_problems *problems)
{
    static const char *const effects[] = {
        [BY_ALLOW] = "it is the last ALLOW, and without one all callers are allowed",
        [BY_DENY] = "the requests that it denies may then be allowed",
        [BY_STRICT] = "mutual TLS is then no longer required",
        [BY_TOKENS] = "tokens are then no longer verified",
    };
    const struct policy_object *o = p->deleted;
    const struct service *opened;
    bool selects = false;

    if (GS_ANY(i, p->heirs.count, is_renamed(o, p->heirs.items[i])))
        return;
    if ((opened = find_opened(p, &selects))) {
        GS_PROBLEM(problems, force ? GS_SEV_WARNING : GS_SEV_ERROR, CODE_POLICY_OPENS,
                   "pruning %s %.*s/%.*s opens the service %.*s.%.*s: %s",
                   policy_kind_name(o->kind), GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name),
                   GS_SLICE_FMT(opened->name), GS_SLICE_FMT(opened->ns), effects[p->protection]);
        if (!force)
            gs_problem_hint(problems, "put it back into the files, or use --force");
    } else if (!selects) {
        /* This is how a retired service loses its policy, so it needs no --force. But the service
         * may only be scaled to zero. */
        GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_OPENS,
                   "%s %.*s/%.*s selects no instance now; once it is pruned, it will not protect "
                   "one that starts later",
                   policy_kind_name(o->kind), GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name));
    }
}

void
opening_check(const struct model *m, const struct model_change *c, struct gs_problems *problems)
{
    for (size_t i = 0; i < c->delete_count; i++) {
        const struct model_key *k = &c->deletes[i];
        struct pruning p = { .m = m };
        struct model_object stored;

        if (!model_find_object(m, k->kind, k->ns, k->name, &stored))
            continue;
        p.deleted = stored.active ?: stored.object;
        p.protection = p.deleted ? protection_of(p.deleted) : PROTECTS_NOTHING;
        if (p.protection == PROTECTS_NOTHING)
            continue;
        gs_pulse_beat();
        find_heirs(&p, c);
        check_deleted(&p, c->force, problems);
        gs_free(p.heirs.items);
    }
}
