/* objects.c - keeps the policy objects by key. Each has a newest version and an active version, and
 * a reason if the two differ. Start reading at objects_activate().
 *
 *     record ──▶ latest ──┬─ other objects that were written with it have not arrived ──▶ pending
 *                         ├─ this version of gossamer cannot use it ────────────────────▶ rejected
 *                         ├─ it is quarantined, because it has crashed the node ────────▶ rejected
 *                         ├─ it exceeds a limit together with older objects ────────────▶ rejected
 *                         ├─ it is from Kubernetes, and a route would lack a subset ────▶ pending
 *                         ├─ it is from Kubernetes, and may end a WeightOverride ───────▶ pending
 *                         └─ otherwise ─────────────────────────────────────────────────▶ active
 *
 * While an object is pending, its former version stays active. But a new node has no former
 * version, and must route like all others. So an object is pending for at most POLICY_HOLD_MS, and
 * then becomes active as it is. A subset that nothing defines has no endpoints.
 *
 * `gossamer apply` writes a route and its subsets in one transaction. Kubernetes has no
 * transactions, so there each of the two waits for the other. DestinationRules are activated before
 * the objects that use their subsets, so both become active together, in either order of arrival.
 *
 * Some transactions can never be complete, for example because one of their objects was deleted,
 * and its tombstone was dropped before this node joined. */
#include "mesh/model/catalog/catalog.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/records/codec.h"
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
    s->unindexed |= UINT64_C(1) << o->kind;
    if (o->kind == POLICY_SERVICE_ENTRY)
        s->touched_entries = true;
    if (o->kind == POLICY_MAINTENANCE || policy_kind_is_security(o->kind))
        s->touched_instances = true;
}

static void
object_free(struct object *o)
{
    object_version_unref(o->latest);
    object_version_unref(o->active);
    gs_free(o);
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
    size_t at = objects_lower_bound(s, key);
    struct object *o;
    gs_err e;

    if (at < s->count && gs_slice_eq(s->items[at]->key, key)) {
        *out = s->items[at];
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
    s->has_other_keys = true;
    return GS_E_OK;
}

bool
object_exists(const struct object *o)
{
    return (o->latest && !o->latest->deleted) || o->active;
}

bool
object_is_quarantined(const struct object *o)
{
    return o->lacks_former || (o->latest && o->latest->quarantined);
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
    out->awaits_commit = o->awaits_commit;
    out->is_doubtful = o->is_doubtful;
    out->quarantined = shown->quarantined;
    if (shown->overridden) {
        out->overridden = shown->overridden->rules;
        out->overridden_count = shown->overridden->count;
        out->overridden_by = shown->overridden->by;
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

void
objects_replace_version(struct objects *s, struct object *o, struct object_version *former,
                        struct object_version *next)
{
    bool is_latest = o->latest == former;

    if (next == former)
        return;
    if (o->active == former) {
        touch(s, o);
        o->active = is_latest ? version_ref(next) : next;
        touch(s, o);
        object_version_unref(former);
    }
    if (is_latest) {
        object_version_unref(o->latest);
        o->latest = next;
    }
}

static bool
is_made_from(const struct object_version *v, const struct model_record *r)
{
    return v && gs_digest_eq(v->overridden ? &v->overridden->hash : &v->hash, &r->hash);
}

/* Even a rejected version has an effect if the object is security policy, or if a version of it is
 * quarantined, because requests are then denied: see ../compile/rulesets.c. */
static bool
has_effect_unread(const struct object *o)
{
    return o->lacks_former || (o->latest && o->latest->quarantined) ||
           (policy_kind_is_security(o->kind) && object_is_unreadable(o));
}

static gs_err
put_version(struct objects *s, struct object *o, const struct model_record *r, struct gs_why *why)
{
    if (is_made_from(o->latest, r) && gs_version_cmp(&o->latest->version, &r->version) == 0)
        return GS_E_OK;
    if (has_effect_unread(o))
        s->activity = s->touched_instances = true;
    o->lacks_former = o->lacks_former && !r->deleted;
    object_version_unref(o->latest);
    if (is_made_from(o->active, r)) {
        /* This version was restored from mesh.state before its record arrived. */
        o->latest = version_ref(o->active);
        o->latest->transaction = r->transaction;
        o->latest->transaction_count = r->transaction_count;
    } else {
        o->latest = object_version_new(r);
        objects_replace_version(s, o, o->latest, overrides_version(&s->overrides, o, o->latest));
    }
    s->changed = true;
    if (has_effect_unread(o))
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
    if (has_effect_unread(o))
        s->activity = s->touched_instances = true;
    return GS_E_OK;
}

gs_err
model_on_record(struct model *m, const struct model_record *r, struct gs_why *why)
{
    struct object *o;
    enum policy_kind kind;
    struct gs_slice ns, name;
    gs_err e;

    /* This comes first, because object_get() would leave an object without a version. */
    if (policy_key_parse(r->key, &kind, &ns, &name) == GS_E_OK && (uint16_t)kind != r->kind)
        return gs_refuse(why, GS_E_MALFORMED, "%.*s has another kind than its key",
                         GS_SLICE_FMT(r->key));
    if ((e = object_get(m, r->key, &o, why)) != GS_E_OK)
        return e;
    o->is_doubtful = r->is_doubtful;
    return put_version(&m->objects, o, r, why);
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
    gs_free(s->security.items);
    gs_free(s->selecting.items);
    gs_free(s->virtual_services.items);
    gs_free(s->connection_routes.items);
    gs_free(s->http_routes.items);
    gs_free(s->grpc_routes.items);
    gs_free(s->rate_limits.items);
    gs_free(s->rollouts.items);
    gs_free(s->destination_rules.items);
    maint_fini(&s->maintenances);
    overrides_fini(&s->overrides);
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

static bool
is_from_api(const struct gs_version *v)
{
    return gs_id_eq(&v->writer, &(struct gs_id){ { 0 } });
}

/* Counts the objects of the transaction that have arrived, either in the version that the
 * transaction wrote or in a later one. An object of the Kubernetes API always counts: it hides the
 * record, and has a generation of its own. */
static size_t
count_arrived(const struct objects *s, const struct transaction *t)
{
    size_t n = 0;

    for (size_t i = 0; i < t->count; i++) {
        const struct object *o = objects_find(s, t->members[i].key);

        n += o && o->latest &&
             (is_from_api(&o->latest->version) ||
              gs_version_cmp(&o->latest->version, &t->members[i].version) >= 0);
    }
    return n;
}

struct link {     /* to a transaction */
    uint64_t id;  /* 0: none */
    size_t count; /* of its objects */
};

/* A large change is a ring of transactions, each of which also lists an object that the next one
 * has written (gossip_put()). Returns that next transaction, if t is in a ring. */
static struct link
find_link(const struct objects *s, const struct transaction *t)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct object *o = objects_find(s, t->members[i].key);

        if (o && o->latest && o->latest->transaction != 0 && o->latest->transaction != t->id &&
            gs_version_cmp(&o->latest->version, &t->members[i].version) == 0)
            return (struct link){ o->latest->transaction, o->latest->transaction_count };
    }
    return (struct link){ 0 };
}

/* What has arrived of one transaction. Each of its objects asks for that, and a node that joins
 * gets thousands of them, so it is counted once for all. */
struct tally {
    uint64_t id;
    const struct transaction *list; /* NULL if the list of its objects is not known */
    size_t carriers;                /* the objects whose newest version has this id */
    size_t arrived;                 /* count_arrived() of the list; SIZE_MAX until it is needed */
    struct link next;               /* find_link() of the list; set with `arrived` */
};

static struct tally *
find_tally(const struct objects *s, uint64_t id)
{
    return gs_map_find(&s->tallies.by_id, gs_slice(&id, sizeof(id)));
}

static struct tally *
get_tally(struct objects *s, uint64_t id)
{
    struct tally *t = find_tally(s, id);

    if (!t) {
        t = gs_arena_alloc(&s->tallies.arena, sizeof(*t));
        *t = (struct tally){ .id = id, .arrived = SIZE_MAX };
        (void)gs_map_put(&s->tallies.by_id, gs_slice(&t->id, sizeof(t->id)), t);
    }
    return t;
}

/* The tallies are valid until end_tallies(). No record may arrive in between. */
static void
begin_tallies(struct objects *s)
{
    struct tally *t = NULL;

    gs_arena_init(&s->tallies.arena, NULL, 0, 4096);
    gs_map_init(&s->tallies.by_id, 0);
    GS_VEC_EACH(const struct transaction, list, &s->transactions)
        get_tally(s, list->id)->list = list;
    GS_VEC_EACH_POINTER(const struct object, o, s) {
        if (!o->latest || o->latest->transaction == 0)
            continue;
        if (!t || t->id != o->latest->transaction)
            t = get_tally(s, o->latest->transaction);
        t->carriers++;
    }
}

static void
end_tallies(struct objects *s)
{
    gs_map_fini(&s->tallies.by_id);
    gs_arena_fini(&s->tallies.arena);
}

/* Have all objects of v's transaction arrived, and of the others in its ring? If not, *arrived is
 * set to the number of an incomplete one. */
static bool
is_complete(const struct objects *s, const struct object_version *v, size_t *arrived)
{
    struct link at = { v->transaction, v->transaction_count };

    gs_pulse_beat();
    for (size_t i = 0; at.id != 0 && i <= APPLY_OBJECTS_MAX / (TRANSACTION_OBJECTS_MAX - 1); i++) {
        struct tally *t = find_tally(s, at.id);

        if (t->list && t->arrived == SIZE_MAX) {
            t->arrived = count_arrived(s, t->list);
            t->next = find_link(s, t->list);
        }
        *arrived = t->list ? t->arrived : t->carriers;
        if (*arrived < (t->list ? t->list->count : at.count))
            return false;
        at = t->next.id != v->transaction ? t->next : (struct link){ 0 };
    }
    return true;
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

static bool
awaits_transaction(const struct objects *s, const struct object *o, size_t *arrived)
{
    return !is_current(o) && !o->latest->is_released && !is_new_deny(o) &&
           !is_complete(s, o->latest, arrived);
}

void
model_on_caught_up(struct model *m)
{
    size_t arrived;

    begin_tallies(&m->objects);
    GS_VEC_EACH_POINTER(struct object, o, &m->objects) {
        /* model_on_ready() releases the objects without an active version. */
        if (o->active && awaits_transaction(&m->objects, o, &arrived))
            o->latest->is_released = true;
    }
    end_tallies(&m->objects);
    m->objects.changed = true;
}

void
model_on_ready(struct model *m)
{
    GS_VEC_EACH_POINTER(struct object, o, &m->objects) {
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
        if (find_tally(s, t->id)->carriers == 0 && count_arrived(s, t) == t->count)
            forget_transaction(s, i);
    }
}

/* ---- deciding which version is active ---- */

static void
set_pending(struct object *o, const char *why)
{
    if (o->state == MODEL_PENDING && strcmp(o->why, why) == 0)
        return;
    LOG_INFO("policy.pending", "object=%.*s why=\"%s\"", GS_SLICE_FMT(o->key), why);
    o->state = MODEL_PENDING;
    (void)snprintf(o->why, sizeof(o->why), "%s", why);
}

static void
reject(struct object *o)
{
    GS_ASSERT(o->latest->rejected);
    if (o->state != MODEL_REJECTED)
        LOG_WARN("policy.rejected", "object=%.*s version=%s why=\"%s\"", GS_SLICE_FMT(o->key),
                 GS_VERSION_TEXT_OF(&o->latest->version), o->latest->rejected);
    o->state = MODEL_REJECTED;
    (void)snprintf(o->why, sizeof(o->why), "%s", o->latest->rejected);
}

/* The newest version becomes active. If it is a deletion, nothing is active afterwards. */
static void
activate(struct objects *s, struct object *o)
{
    GS_ASSERT(o->latest && !o->latest->rejected);
    GS_ASSERT(o->active != o->latest);
    touch(s, o);
    object_version_unref(o->active);
    o->active = o->latest->deleted ? NULL : version_ref(o->latest);
    touch(s, o);
    s->touched_instances |= o->lacks_former;
    o->lacks_former = false;
    o->commit_ms = 0;
    o->changed_ms = UINT64_MAX;
    o->state = MODEL_ACTIVE;
    o->why[0] = '\0';
    if (policy_kind_routes(o->kind)) /* other kinds have no effect on requests */
        LOG_INFO("policy.active", "object=%.*s version=%s%s", GS_SLICE_FMT(o->key),
                 GS_VERSION_TEXT_OF(&o->latest->version), o->active ? "" : " deleted=1");
}

/* Must the newest version of o wait for another object? If so, `why` is set. */
static bool
must_wait(const struct objects *s, const struct object *o, struct gs_why *why)
{
    size_t arrived = 0;

    if (awaits_transaction(s, o, &arrived)) {
        (void)snprintf(why->text, sizeof(why->text),
                       "waits for the rest of its transaction (%zu of %u objects arrived)", arrived,
                       o->latest->transaction_count);
        return true;
    }
    if (o->awaits_commit) {
        (void)snprintf(why->text, sizeof(why->text),
                       "it may end a WeightOverride, so it waits a moment for related changes");
        return true;
    }
    return !o->latest->is_released && !o->latest->rejected && subsets_hold_back(s, o, why);
}

static uint32_t
activate_kind(struct objects *s, enum policy_kind kind, uint64_t now_ms)
{
    const struct objects_of_kind all = objects_of_kind(s, kind);
    uint32_t changed = 0;

    GS_VEC_EACH_POINTER(struct object, o, &all) {
        struct gs_why why;

        if (!o->latest)
            continue;
        GS_WORK_ON({ o->key, NULL, o->latest->content });
        if (!is_current(o) && must_wait(s, o, &why)) {
            o->release_ms = o->release_ms ?: now_ms + POLICY_HOLD_MS;
            s->release_ms = o->release_ms < s->release_ms ? o->release_ms : s->release_ms;
            s->waiting += o->latest->transaction != 0;
            set_pending(o, why.text);
            continue;
        }
        o->release_ms = 0;
        if (o->latest->rejected) {
            reject(o);
        } else if (!is_current(o)) {
            activate(s, o);
            changed++;
        } else {
            o->state = MODEL_ACTIVE;
        }
    }
    return changed;
}

/* Releases the objects that have waited long enough. activate_kind() then finds those that go on
 * waiting, and sets s->release_ms again. */
static void
end_holds(struct objects *s, uint64_t now_ms)
{
    s->release_ms = UINT64_MAX;
    GS_VEC_EACH_POINTER(struct object, o, s) {
        if (o->release_ms != 0 && now_ms >= o->release_ms)
            o->latest->is_released = true;
    }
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
 * again. The former version of a rejected one does not stay active, because a new node would not
 * have it. Returns how many active versions it has deactivated. */
static uint32_t
admit_latest(struct objects *s)
{
    struct capacity_claims claims = { .catalog = s->catalog };
    uint32_t changed = 0;

    GS_VEC_EACH_POINTER(struct object, o, s) {
        size_t arrived;

        if (o->latest && o->latest->cost.bytes > 0)
            capacity_add(&claims, o, o->latest, awaits_transaction(s, o, &arrived));
    }
    s->decoded_bytes = capacity_decide(&claims);
    for (size_t i = 0; i < claims.count; i++) {
        struct object *o = claims.items[i].o;

        if (claims.items[i].refused && o->active && !claims.items[i].last) {
            deactivate(s, o, claims.items[i].refused);
            changed++;
        }
        if (policy_kind_is_security(o->kind) && !o->latest->rejected != !claims.items[i].refused)
            s->activity = s->touched_instances = true;
        object_version_exclude(o->latest, o->key, claims.items[i].refused);
    }
    gs_free(claims.items);
    return changed;
}

/* While the newest version of an object is pending or unreadable, its former version stays active.
 * But former versions get only the capacity that the up-to-date objects leave over. This function
 * deactivates the versions that do not fit, and returns how many. */
static uint32_t
admit_former(struct objects *s)
{
    struct capacity_claims claims = { .catalog = s->catalog };
    uint32_t changed = 0;

    GS_VEC_EACH_POINTER(struct object, o, s) {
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
    s->has_other_keys = true;
}

bool
object_is_unreadable(const struct object *o)
{
    return o->latest && (o->latest->rejected || o->lacks_former);
}

void
objects_index_security(struct objects *s)
{
    struct selection_keys keys = { 0 };

    s->selecting.count = 0;
    for (uint32_t i = 0; i < s->security.count; i++) {
        const struct object *o = s->security.items[i];
        bool is_unknown = object_is_unreadable(o) || !policy_kind_is_security(o->kind);

        if (is_unknown || o->active)
            selection_of_policy(is_unknown ? NULL : o->active->object, o->root_ns, &keys);
        selection_add(&s->selecting, &keys, i);
    }
    selection_sort(&s->selecting);
    gs_free(keys.items);
}

static void
collect_security(struct objects *s)
{
    if (!s->has_other_keys && !s->touched_instances)
        return;
    s->has_other_keys = false;
    s->security.count = 0;
    GS_VEC_EACH_POINTER(struct object, o, s) {
        if (policy_kind_is_security(o->kind) || object_is_quarantined(o))
            *GS_VEC_PUSH(&s->security) = o;
    }
    objects_index_security(s);
}

static uint32_t
activate_stage(struct objects *s, enum kind_stage stage, uint64_t now_ms)
{
    uint32_t changed = 0;

    for (size_t i = 0; i < KINDS; i++)
        changed += kind_at(i)->stage == stage ? activate_kind(s, kind_at(i)->kind, now_ms) : 0;
    return changed;
}

static uint32_t
activate_stages(struct objects *s, uint64_t now_ms)
{
    uint64_t commit_ms = overrides_mark_waiting(s, now_ms);
    uint32_t changed;

    s->release_ms = GS_MIN(s->release_ms, commit_ms);
    s->waiting = 0;
    subsets_mark_needed(s);
    changed = admit_latest(s);
    changed += activate_stage(s, STAGE_SUBSETS, now_ms);
    if (changed > 0)
        objects_index(s);
    changed += activate_stage(s, STAGE_MAIN, now_ms);
    changed += admit_former(s);
    if (changed > 0) {
        objects_index(s);
        s->activity = true;
    }
    changed += activate_stage(s, STAGE_OVERRIDES, now_ms);
    return changed + activate_stage(s, STAGE_STORED, now_ms);
}

/* An override can add destinations to routes, so their memory must then be admitted again. */
uint32_t
objects_activate(struct objects *s, uint64_t now_ms)
{
    uint32_t changed;

    if (!s->changed && now_ms < s->release_ms)
        return 0;
    s->changed = false;
    begin_tallies(s);
    end_holds(s, now_ms);
    changed = activate_stages(s, now_ms);
    if ((changed > 0 || s->must_match) && overrides_update(s, now_ms) > 0) {
        s->activity = true;
        changed = changed ?: 1; /* a route has other weights */
        if (activate_stages(s, now_ms) > 0)
            (void)overrides_update(s, now_ms);
    }
    if (s->must_match && s->rollouts.count > 0) {
        s->activity = true;
        changed = changed ?: 1; /* another selector may have ended a run, or begun the next one */
    }
    s->must_match = false;
    forget_transactions(s);
    end_tallies(s);
    prune_deleted(s);
    collect_security(s);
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
    if (m->o.api_policy_only && !is_from_api(&a.version))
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
    s->activity = s->changed = s->must_match = true;
    return GS_E_OK;
}

bool
model_next_frame(const struct model *m, size_t *at, struct gs_buf *out)
{
    const struct objects *s = &m->objects;

    while (*at < s->count) {
        const struct object *o = s->items[(*at)++];
        char key[SITE_KEY_TEXT];
        struct codec_active a;
        struct model_record r;

        if (!o->active || o->active == o->latest) /* its record alone will restore it */
            continue;
        r = object_version_record(o, o->active);
        a = (struct codec_active){ .key = site_key(m->catalog.self->place.site, o->key, key),
                                   .value = r.value,
                                   .version = r.version,
                                   .born_hlc = r.born_hlc,
                                   .hash = r.hash };
        gs_buf_clear(out);
        if (codec_put_active(&a, out) == GS_E_OK)
            return true;
    }
    return false;
}
