/* objects.c - keeps the policy objects by key. Each has a newest version and an active version, and
 * a reason if the two differ. Start reading at objects_activate().
 *
 *     record ──▶ latest ──┬─ other objects that were written with it have not arrived ──▶ pending
 *                         ├─ this version of gossamer cannot use it ────────────────────▶ rejected
 *                         ├─ it is quarantined, because it has crashed the node ────────▶ rejected
 *                         ├─ it exceeds a limit together with older objects ────────────▶ rejected
 *                         ├─ it names a subset that no DestinationRule defines ─────────▶ pending
 *                         └─ otherwise ─────────────────────────────────────────────────▶ active
 *
 * While an object is pending or rejected, its former version stays active. An active object stays
 * active even if a subset that it names is removed, by a forced or a concurrent write. That subset
 * then has no endpoints. DestinationRules are activated before the objects that use their subsets,
 * so objects that arrived together become active together, in whatever order they arrived.
 *
 * Some transactions can never be complete, for example because one of their objects was deleted,
 * and its tombstone has expired before this node joined. So the wait for one is short: see
 * update_holds(). */
#include "mesh/model/catalog/catalog.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/records/codec.h"
#include "mesh/model/records/override_name.h"
#include "mesh/model/records/kinds.h"

/* The most deleted objects that are remembered. A transaction is a list of objects that were
 * written together. It may arrive after one of them has been deleted, and must still find that
 * object. */
#define DELETED_KEPT_MAX 1024

/* ---- objects ---- */

static struct object_version *
version_ref(struct object_version *v)
{
    GS_ASSERT(v->refs > 0);
    v->refs++;
    GS_ASSERT(v->refs <= 2); /* latest and active */
    return v;
}

/* Marks what the next flush must recompute for the active version of o. Call it both before and
 * after that version is replaced. */
static void
touch(struct objects *s, const struct object *o)
{
    for (size_t i = 0; o->active && i < o->active->host_count; i++) {
        if (o->active->hosts[i].ptr[0] == '*')
            memset(&s->touched, true, sizeof(s->touched));
        s->touched.has[names_shard(o->active->hosts[i])] = true;
    }
    if (o->kind == POLICY_SERVICE_ENTRY)
        s->touched_entries = true;
    if (o->kind == POLICY_MAINTENANCE || policy_kind_guards(o->kind))
        s->touched_instances = true;
}

static void
object_free(struct object *o)
{
    object_version_unref(o->latest);
    object_version_unref(o->active);
    gs_free(o->overridden);
    gs_free(o);
}

size_t
objects_lower_bound(const struct objects *s, struct gs_slice key)
{
    return GS_VEC_LOWER_BOUND(s, o, gs_slice_cmp((*o)->key, key) < 0);
}

struct object *
objects_find(const struct objects *s, struct gs_slice key)
{
    size_t at = objects_lower_bound(s, key);

    return at < s->count && gs_slice_eq(s->items[at]->key, key) ? s->items[at] : NULL;
}

struct object *
objects_named(const struct objects *s, enum policy_kind kind, struct gs_slice ns,
              struct gs_slice name)
{
    char key[POLICY_KEY_TEXT];

    return objects_find(s, gs_slice_str(policy_key(kind, ns, name, key)));
}

/* Finds or adds an object. */
static gs_err
object_get(struct model *m, struct gs_slice key, struct object **out, struct gs_why *why)
{
    struct objects *s = &m->objects;
    struct object *o = objects_find(s, key);
    size_t at = objects_lower_bound(s, key);
    gs_err e;

    if (o) {
        *out = o;
        return GS_E_OK;
    }
    o = gs_zalloc(sizeof(*o) + key.len + 1);
    memcpy(o->key_bytes, key.ptr, key.len);
    o->key = gs_slice(o->key_bytes, key.len);
    o->root_ns = m->o.root_ns;
    e = policy_key_parse(o->key, &o->kind, &o->ns, &o->name);
    if (e != GS_E_OK) {
        gs_free(o);
        (void)gs_refuse(why, e, "\"%.*s\" is not the key of a policy object", GS_SLICE_FMT(key));
        return e;
    }
    *GS_VEC_INSERT(s, at) = *out = o;
    return GS_E_OK;
}

bool
object_exists(const struct object *o)
{
    return (o->latest && !o->latest->deleted) || o->active;
}

void
object_view(const struct object *o, struct model_object *out)
{
    const struct object_version *shown = o->latest && !o->latest->deleted ? o->latest : o->active;

    GS_ASSERT(shown);
    GS_ASSERT(!shown->deleted);
    *out = (struct model_object){
        .kind = o->kind,
        .ns = o->ns,
        .name = o->name,
        .state = o->state,
        .version = o->latest ? o->latest->version : shown->version,
        .born_hlc = shown->born_hlc,
        .object = shown->object,
        .why = o->state == MODEL_ACTIVE ? NULL : o->why,
        .from_cluster = shown->refusal || (shown->object && policy_source(shown->object).len > 0),
    };
    out->has_ended = o->has_ended;
    out->quarantined = shown->quarantined;
    if (o->overridden) {
        out->overridden = o->overridden->rules;
        out->overridden_count = o->overridden->count;
    }
    if (shown->refusal) {
        out->state = MODEL_REJECTED;
        out->why = shown->refusal;
    }
    if (o->active) {
        out->active_version = o->active->version;
        out->active = o->active->object;
    }
}

static gs_err
put_version(struct objects *s, struct object *o, const struct model_record *r, struct gs_why *why)
{
    if (o->latest && gs_version_cmp(&o->latest->version, &r->version) == 0 &&
        gs_digest_eq(&o->latest->hash, &r->hash))
        return GS_E_OK;
    /* Even a rejected version has an effect if the object is security policy, or if an earlier
     * version of it is quarantined, because requests are then denied: see ../compile/guards.c. */
    if (policy_kind_guards(o->kind) || o->lacks_former || (o->latest && o->latest->quarantined))
        s->activity = s->touched_instances = true;
    o->lacks_former = o->lacks_former && !r->deleted;
    object_version_unref(o->latest);
    if (o->active && gs_digest_eq(&o->active->hash, &r->hash)) {
        /* This version was restored from mesh.state before its record arrived. */
        o->latest = version_ref(o->active);
        o->latest->transaction = r->transaction;
        o->latest->transaction_count = r->transaction_count;
    } else {
        o->latest = object_version_new(r);
    }
    s->changed = true;
    if (o->latest->quarantined)
        s->activity = s->touched_instances = true;
    if (o->latest->rejected)
        return gs_refuse(why, GS_E_MALFORMED, "%.*s: %.180s", GS_SLICE_FMT(r->key),
                         o->latest->rejected);
    s->decoded_bytes += o->latest->cost.bytes;
    /* All objects together may exceed the memory limit. So free the decoded form of this version
     * until admit_latest() has decided whether it fits. */
    if (s->decoded_bytes > (size_t)POLICY_RULES_MB << 20 && o->latest->cost.bytes > 0 &&
        o->latest != o->active)
        object_version_exclude(o->latest, o->key, "not checked yet");
    return GS_E_OK;
}

static struct object *
find_override(const struct objects *s, const struct object *route)
{
    char text[POLICY_KEY_TEXT];
    struct gs_slice name = http_route_override_name(route->kind, route->name, text);

    return name.len <= OVERRIDE_NAME_MAX ? objects_named(s, POLICY_WEIGHT_OVERRIDE, route->ns, name)
                                         : NULL;
}

struct object *
objects_override_target(const struct objects *s, struct gs_slice ns, struct gs_slice name)
{
    struct gs_slice route = name;
    enum policy_kind kind = http_route_override_target(&route);
    struct object *o = objects_named(s, kind, ns, route);

    return o ? o : objects_named(s, POLICY_VIRTUAL_SERVICE, ns, name);
}

gs_err
model_on_record(struct model *m, const struct model_record *from, struct gs_why *why)
{
    struct objects *s = &m->objects;
    struct model_record r = *from;
    struct gs_arena arena;
    struct object *o, *route = NULL;
    gs_err e = object_get(m, r.key, &o, why);

    if (e != GS_E_OK)
        return e;
    if ((uint16_t)o->kind != r.kind)
        return gs_refuse(why, GS_E_MALFORMED, "%.*s has another kind than its key",
                         GS_SLICE_FMT(r.key));
    gs_arena_init(&arena, NULL, 0, 4096);
    if (o->kind == POLICY_VIRTUAL_SERVICE || policy_kind_has_parents(o->kind))
        overrides_apply(m, find_override(s, o), o, &r, &arena);
    e = put_version(s, o, &r, why);
    o->has_ended = false;
    if (o->kind == POLICY_WEIGHT_OVERRIDE)
        route = objects_override_target(s, o->ns, o->name);
    if (route && overrides_original(route, &r, &arena)) {
        overrides_apply(m, o, route, &r, &arena);
        (void)put_version(s, route, &r, NULL);
    }
    gs_arena_fini(&arena);
    return e;
}

void
objects_fini(struct objects *s)
{
    for (size_t i = 0; i < s->count; i++)
        object_free(s->items[i]);
    for (size_t i = 0; i < s->transactions.count; i++)
        gs_arena_fini(&s->transactions.items[i].arena);
    gs_free(s->items);
    gs_free(s->transactions.items);
    gs_free(s->virtual_services.items);
    gs_free(s->connection_routes.items);
    gs_free(s->http_routes.items);
    gs_free(s->grpc_routes.items);
    gs_free(s->rate_limits.items);
    gs_free(s->rollouts.items);
    gs_free(s->destination_rules.items);
    maint_fini(&s->maintenances);
    *s = (struct objects){ 0 };
}

/* ---- transactions ---- */

static struct transaction *
find_transaction(const struct objects *s, uint64_t id)
{
    for (size_t i = 0; i < s->transactions.count; i++) {
        if (s->transactions.items[i].id == id)
            return &s->transactions.items[i];
    }
    return NULL;
}

static void
forget_transaction(struct objects *s, size_t at)
{
    gs_arena_fini(&s->transactions.items[at].arena);
    GS_VEC_REMOVE(&s->transactions, at);
}

void
model_on_transaction(struct model *m, uint64_t id, const struct model_member *members, size_t count)
{
    struct objects *s = &m->objects;
    struct transaction *t;

    GS_ASSERT(members || count == 0);
    if (id == 0 || find_transaction(s, id))
        return;
    /* If the table is full, forget which objects belong to the oldest transaction. is_complete()
     * then falls back to counting the objects that carry the id of that transaction. */
    if (s->transactions.count >= TRANSACTIONS_MAX)
        forget_transaction(s, 0);
    t = GS_VEC_PUSH(&s->transactions);
    *t = (struct transaction){ .id = id, .count = count };
    gs_arena_init(&t->arena, NULL, 0, 512);
    t->members = gs_arena_alloc(&t->arena, (count + 1) * sizeof(*t->members));
    for (size_t i = 0; i < count; i++) {
        t->members[i].key = gs_arena_copy(&t->arena, members[i].key);
        t->members[i].version = members[i].version;
    }
    s->changed = true;
}

/* Counts the objects of the transaction that have arrived, either in the version that the
 * transaction wrote or in a later one. */
static size_t
count_arrived(const struct objects *s, const struct transaction *t)
{
    size_t n = 0;

    for (size_t i = 0; i < t->count; i++) {
        const struct object *o = objects_find(s, t->members[i].key);

        n += o && o->latest && gs_version_cmp(&o->latest->version, &t->members[i].version) >= 0;
    }
    return n;
}

static size_t
count_latest(const struct objects *s, uint64_t id)
{
    size_t n = 0;

    for (size_t i = 0; i < s->count; i++)
        n += s->items[i]->latest && s->items[i]->latest->transaction == id;
    return n;
}

/* Have all objects of v's transaction arrived? If not, *arrived is set to the number that have. */
static bool
is_complete(const struct objects *s, const struct object_version *v, size_t *arrived)
{
    const struct transaction *t;

    gs_pulse_beat();
    if (v->transaction == 0)
        return true;
    t = find_transaction(s, v->transaction);
    *arrived = t ? count_arrived(s, t) : count_latest(s, v->transaction);
    return *arrived >= (t ? t->count : v->transaction_count);
}

static bool
is_current(const struct object *o)
{
    if (!o->latest)
        /* The object was restored from mesh.state, and its gossip record has not arrived yet. */
        return true;
    return o->latest->deleted ? !o->active : o->active == o->latest;
}

/* A DENY without a former version can only close something, so it is safe without the rest of its
 * transaction. A changed one may also open something. */
static bool
is_new_deny(const struct object *o)
{
    return o->kind == POLICY_AUTHORIZATION && !o->active && o->latest->object &&
           gs_slice_eq(o->latest->object->authz.action.text, GS_SLICE("DENY"));
}

/* Decides which objects wait for the rest of their transactions, and until when. */
static void
update_holds(struct objects *s, uint64_t now_ms)
{
    size_t arrived;

    s->release_ms = UINT64_MAX;
    for (size_t i = 0; i < s->count; i++) {
        struct object *o = s->items[i];

        if (o->release_ms != 0 && now_ms >= o->release_ms)
            o->latest->is_released = true;
        if (is_current(o) || o->latest->is_released || is_complete(s, o->latest, &arrived)) {
            o->release_ms = 0;
            continue;
        }
        if (o->release_ms == 0)
            o->release_ms = now_ms + TRANSACTION_HOLD_MS;
        if (o->release_ms < s->release_ms)
            s->release_ms = o->release_ms;
    }
}

static bool
is_held(const struct object *o)
{
    return o->release_ms != 0 && !is_new_deny(o);
}

void
model_on_ready(struct model *m)
{
    for (size_t i = 0; i < m->objects.count; i++) {
        struct object *o = m->objects.items[i];

        if (!o->active)
            o->latest->is_released = true;
    }
    m->objects.changed = true;
}

/* Forgets transactions whose objects have all arrived and were all replaced since. */
static void
forget_transactions(struct objects *s)
{
    for (size_t i = s->transactions.count; i-- > 0;) {
        const struct transaction *t = &s->transactions.items[i];

        gs_pulse_beat();
        if (count_latest(s, t->id) == 0 && count_arrived(s, t) == t->count)
            forget_transaction(s, i);
    }
}

/* ---- deciding which version is active ---- */

static void
set_pending(struct object *o, const char *why)
{
    if (o->state != MODEL_PENDING || strcmp(o->why, why) != 0)
        LOG_INFO("policy.pending", "object=%.*s why=\"%s\"", GS_SLICE_FMT(o->key), why);
    o->state = MODEL_PENDING;
    (void)snprintf(o->why, sizeof(o->why), "%s", why);
}

static void
reject(struct object *o)
{
    char version[GS_VERSION_TEXT];

    GS_ASSERT(o->latest->rejected);
    if (o->state != MODEL_REJECTED)
        LOG_WARN("policy.rejected", "object=%.*s version=%s why=\"%s\"", GS_SLICE_FMT(o->key),
                 gs_version_text(&o->latest->version, version), o->latest->rejected);
    o->state = MODEL_REJECTED;
    (void)snprintf(o->why, sizeof(o->why), "%s", o->latest->rejected);
}

/* The newest version becomes active. If it is a deletion, nothing is active afterwards. */
static void
activate(struct objects *s, struct object *o)
{
    char version[GS_VERSION_TEXT];

    GS_ASSERT(o->latest && !o->latest->rejected);
    GS_ASSERT(o->active != o->latest);
    touch(s, o);
    object_version_unref(o->active);
    o->active = o->latest->deleted ? NULL : version_ref(o->latest);
    touch(s, o);
    s->touched_instances |= o->lacks_former;
    o->lacks_former = false;
    o->state = MODEL_ACTIVE;
    o->why[0] = '\0';
    if (policy_kind_routes(o->kind)) /* other kinds have no effect on requests */
        LOG_INFO("policy.active", "object=%.*s version=%s%s", GS_SLICE_FMT(o->key),
                 gs_version_text(&o->latest->version, version), o->active ? "" : " deleted=1");
}

/* The first destination whose subset no DestinationRule defines. NULL: none. */
static const struct vs_destination *
undefined_subset(const struct objects *s, const struct object_version *v)
{
    const struct virtual_service *vs = &v->object->vs;
    size_t at = vs->hosts.count;

    GS_ASSERT(v->object->kind == POLICY_VIRTUAL_SERVICE);
    if (!vs_is_for_mesh(vs))
        return NULL;
    for (size_t i = 0; vs_rule_at(vs, i); i++) {
        for (size_t k = 0; k < vs_rule_at(vs, i)->destinations.count; k++, at++) {
            const struct vs_destination *d = &vs_rule_at(vs, i)->destinations.items[k];

            if (d->to.subset.text.len > 0 &&
                !objects_define(s, v->object->ns, v->hosts[at], d->to.subset.text))
                return d;
        }
    }
    GS_ASSERT(at == v->host_count);
    return NULL;
}

/* Can the newest version of o become active? It can if it does not wait for the rest of its
 * transaction, and is not rejected. If not, this sets the object's state and the reason. */
static bool
is_ready(const struct objects *s, struct object *o)
{
    char why[128];
    size_t arrived = 0;

    if (is_held(o) && !is_complete(s, o->latest, &arrived)) {
        (void)snprintf(why, sizeof(why),
                       "waits for the rest of its transaction (%zu of %u objects arrived)", arrived,
                       o->latest->transaction_count);
        set_pending(o, why);
        return false;
    }
    if (o->latest->rejected) {
        reject(o);
        return false;
    }
    return true;
}

static uint32_t
activate_kind(struct objects *s, enum policy_kind kind)
{
    uint32_t changed = 0;

    for (size_t i = 0; i < s->count; i++) {
        struct object *o = s->items[i];
        const struct vs_destination *missing = NULL;
        char why[192];

        if (o->kind != kind || is_current(o)) {
            if (o->kind == kind && o->latest && o->active == o->latest)
                o->state = MODEL_ACTIVE;
            continue;
        }
        if (!is_ready(s, o))
            continue;
        GS_WORK_ON({ o->key, NULL, o->latest->content });
        if (kind == POLICY_VIRTUAL_SERVICE && !o->latest->deleted)
            missing = undefined_subset(s, o->latest);
        if (missing) {
            (void)snprintf(why, sizeof(why), "no DestinationRule defines subset \"%.*s\" of %.*s",
                           GS_SLICE_FMT(missing->to.subset.text),
                           GS_SLICE_FMT(missing->to.host.text));
            set_pending(o, why);
            continue;
        }
        activate(s, o);
        changed++;
    }
    return changed;
}

/* ---- limits for all objects together ---- */

static void
deactivate(struct objects *s, struct object *o, const char *why)
{
    LOG_WARN("policy.displaced", "object=%.*s why=\"%s\"", GS_SLICE_FMT(o->key), why);
    touch(s, o);
    object_version_unref(o->active);
    o->active = NULL;
}

/* Rejects the newest versions that exceed the limits of capacity.c, and re-admits those that fit
 * again. Returns how many active versions it has deactivated. */
static uint32_t
admit_latest(struct objects *s)
{
    struct capacity_claims claims = { .catalog = s->catalog };
    uint32_t changed = 0;

    for (size_t i = 0; i < s->count; i++) {
        struct object *o = s->items[i];

        if (o->latest && o->latest->cost.bytes > 0)
            capacity_add(&claims, o, o->latest, is_held(o));
    }
    s->decoded_bytes = capacity_decide(&claims);
    for (size_t i = 0; i < claims.count; i++) {
        struct object *o = claims.items[i].o;

        if (claims.items[i].refused && o->active == o->latest) {
            deactivate(s, o, claims.items[i].refused);
            changed++;
        }
        if (policy_kind_guards(o->kind) && !o->latest->rejected != !claims.items[i].refused)
            s->activity = s->touched_instances = true;
        object_version_exclude(o->latest, o->key, claims.items[i].refused);
    }
    gs_free(claims.items);
    return changed;
}

/* While the newest version of an object is pending or rejected, its former version stays active.
 * But former versions get only the capacity that the up-to-date objects leave over. This function
 * deactivates the versions that do not fit, and returns how many. */
static uint32_t
admit_former(struct objects *s)
{
    struct capacity_claims claims = { .catalog = s->catalog };
    uint32_t changed = 0;

    for (size_t i = 0; i < s->count; i++) {
        struct object *o = s->items[i];

        if (o->active && o->latest)
            capacity_add(&claims, o, o->active, !is_current(o));
    }
    (void)capacity_decide(&claims);
    for (size_t i = 0; i < claims.count; i++) {
        if (!claims.items[i].refused)
            continue;
        deactivate(s, claims.items[i].o, claims.items[i].refused);
        changed++;
    }
    gs_free(claims.items);
    return changed;
}

/* Forgets deleted objects if there are more than DELETED_KEPT_MAX. They are kept at all only
 * because a transaction that arrives late may list them. */
static void
prune_deleted(struct objects *s)
{
    size_t deleted = 0, kept = 0;

    for (size_t i = 0; i < s->count; i++)
        deleted += !object_exists(s->items[i]);
    if (deleted <= DELETED_KEPT_MAX)
        return;
    for (size_t i = 0; i < s->count; i++) {
        if (object_exists(s->items[i]) || !is_current(s->items[i]))
            s->items[kept++] = s->items[i];
        else
            object_free(s->items[i]);
    }
    GS_ASSERT(kept <= s->count);
    s->count = kept;
}

static uint32_t
activate_stage(struct objects *s, enum kind_stage stage)
{
    uint32_t changed = 0;

    for (size_t i = 0; i < KINDS; i++)
        changed += kind_at(i)->stage == stage ? activate_kind(s, kind_at(i)->kind) : 0;
    return changed;
}

uint32_t
objects_activate(struct objects *s, uint64_t now_ms)
{
    uint32_t changed;

    if (!s->changed && now_ms < s->release_ms)
        return 0;
    s->changed = false;
    update_holds(s, now_ms);
    changed = admit_latest(s);
    changed += activate_stage(s, STAGE_SUBSETS);
    if (changed > 0)
        objects_index(s);
    changed += activate_stage(s, STAGE_MAIN);
    changed += admit_former(s);
    if (changed > 0) {
        objects_index(s);
        s->activity = true;
    }
    changed += activate_stage(s, STAGE_OVERRIDES);
    changed += activate_stage(s, STAGE_STORED);
    forget_transactions(s);
    prune_deleted(s);
    return changed;
}

/* ---- persistence ---- */

gs_err
model_restore(struct model *m, struct gs_slice bytes, struct gs_why *why)
{
    struct objects *s = &m->objects;
    struct codec_active a;
    struct model_record r;
    struct object_version *v;
    struct object *o;
    gs_err e = codec_read_active(bytes, &a);

    if (e != GS_E_OK)
        return gs_refuse(why, e, "a stored active object (%zu bytes) cannot be read", bytes.len);
    /* With api_policy_only, policy comes only from Kubernetes. So ignore a version that came from
     * gossip and was saved before that option was set. */
    if (m->o.api_policy_only && !gs_id_eq(&a.version.writer, &(struct gs_id){ { 0 } }))
        return GS_E_OK;
    if (!site_strip(m->catalog.self->place.site, &a.key))
        return GS_E_OK; /* this node was in another site when it saved the version */
    r = (struct model_record){
        .key = a.key, .value = a.value, .version = a.version, .born_hlc = a.born_hlc, .hash = a.hash
    };
    v = object_version_new(&r);
    e = v->rejected && !v->quarantined ? GS_E_MALFORMED : GS_E_OK;
    if (e != GS_E_OK)
        (void)gs_refuse(why, e, "%.*s: %.180s", GS_SLICE_FMT(a.key), v->rejected);
    else
        e = object_get(m, a.key, &o, why);
    if (e != GS_E_OK) {
        object_version_unref(v);
        return e;
    }
    /* The saved version is quarantined, which means that it has crashed the node. Do not return an
     * error for it, because that would keep the whole node from becoming ready. */
    if (v->quarantined) {
        o->lacks_former = !o->active && !(o->latest && o->latest->deleted);
        s->activity = s->changed = s->touched_instances = true;
        if (o->latest)
            object_version_unref(v);
        else
            o->latest = v;
        return GS_E_OK;
    }
    GS_ASSERT(v->object);
    touch(s, o);
    object_version_unref(o->active);
    o->active = v;
    touch(s, o);
    set_pending(o, "its newest version has not arrived yet");
    objects_index(s);
    s->activity = s->changed = true;
    return GS_E_OK;
}

/* Must mesh.state keep the object's active version? It must if the object's record alone would not
 * make that version active again after a restart. */
static bool
needs_frame(const struct objects *s, const struct object *o)
{
    if (!o->active)
        return false;
    if (o->latest != o->active)
        return true;
    return o->kind == POLICY_VIRTUAL_SERVICE && undefined_subset(s, o->active) != NULL;
}

bool
model_next_frame(const struct model *m, size_t *at, struct gs_buf *out)
{
    const struct objects *s = &m->objects;

    while (*at < s->count) {
        const struct object *o = s->items[(*at)++];
        char key[SITE_KEY_TEXT];
        struct codec_active a;

        if (!needs_frame(s, o))
            continue;
        a = (struct codec_active){ .key = site_key(m->catalog.self->place.site, o->key, key),
                                   .value = o->active->value,
                                   .version = o->active->version,
                                   .born_hlc = o->active->born_hlc,
                                   .hash = o->active->hash };
        gs_buf_clear(out);
        if (codec_put_active(&a, out) == GS_E_OK)
            return true;
    }
    return false;
}
