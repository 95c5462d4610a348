/* maintain_target.c - finds the node or the instances that a typed target means. Start reading at
 * maintain_find().
 *
 *     n3                         a node; its id works wherever its name does
 *     web/n3                     all instances of the service on that node
 *     web/10.0.0.3:9001          the instance with that address
 *     web/127.0.0.1:9001@n3      the same, if several nodes have an instance with that address
 *     llm/api.example.com:443    a target outside the mesh, on all nodes
 *     llm/openai                 the same, by the target's name
 *
 * The target of an instance includes its node, because 127.0.0.1:9001 exists on every node. An
 * unknown target is an error without --force. But a stored Maintenance can always be undone with
 * the same target text, even if the target no longer exists. */
#include "mesh/model/admin/maintain.h"

#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

#define SHOWN_MAX 3
#define REPORT(t, ...) GS_PROBLEM((t)->problems, GS_SEV_ERROR, CODE_POLICY_TARGET, __VA_ARGS__)

struct typed {
    struct gs_slice service, node, instance; /* empty: not given */
    struct gs_addr addr;                     /* family 0: not given */
};

/* ---- parsing ---- */

static bool
read_instance(struct maintaining *t, struct gs_slice text, struct typed *out)
{
    ptrdiff_t at = gs_slice_rfind(text, '@');
    struct gs_slice addr = at < 0 ? text : gs_slice_head(text, (size_t)at);

    if (at >= 0)
        out->node = gs_slice_from(text, (size_t)at + 1);
    if (at < 0 && gs_slice_find(text, ':') < 0) {
        out->node = text;
        return text.len > 0 || !REPORT(t, "an instance or a node is missing after the slash");
    }
    out->instance = addr;
    if (host_instance(addr, &out->addr) && (at < 0 || out->node.len > 0))
        return true;
    REPORT(t, "\"%.*s\" is not an instance", GS_SLICE_FMT(text));
    gs_problem_hint(t->problems,
                    "write ADDRESS:PORT, ADDRESS:PORT@NODE, or a node for all its instances: "
                    "gossamer endpoints lists them");
    return false;
}

/* ---- known services and nodes ---- */

static struct service_range
services_of(const struct maintaining *t, struct gs_slice service)
{
    char text[HOST_TEXT];

    return catalog_host(&t->m->catalog, host_canonical(service, t->w->ns, text), t->w->ns);
}

/* ---- the target as an object ---- */

static void
set_node(struct maintaining *t, struct gs_slice name)
{
    t->wanted->maint.node = policy_text(gs_arena_copy(t->arena, name));
}

/* Sets the service in the Maintenance t->wanted. If the service is known, its name and namespace
 * are taken from `range`, and otherwise from the text that the operator typed. Returns false, after
 * reporting an error, if that text is not a valid name. */
static bool
set_service(struct maintaining *t, const struct typed *typed, struct service_range range)
{
    char text[HOST_TEXT];
    struct gs_slice canonical = host_canonical(typed->service, t->w->ns, text);
    ptrdiff_t dot = gs_slice_rfind(canonical, '.');
    struct gs_slice name = gs_slice_head(canonical, (size_t)dot);
    struct gs_slice ns = gs_slice_from(canonical, (size_t)dot + 1);

    GS_ASSERT(dot >= 0);
    if (range.count > 0) {
        name = range.items[0]->name;
        ns = range.items[0]->ns;
    } else if (!name_is_subdomain(name) || !name_is_label(ns)) {
        REPORT(t, "\"%.*s\" is not a valid service name", GS_SLICE_FMT(typed->service));
        return false;
    }
    t->wanted->ns = gs_arena_copy(t->arena, ns);
    t->wanted->maint.service.place.given = true;
    t->wanted->maint.service.name = policy_text(gs_arena_copy(t->arena, name));
    return true;
}

static void
set_instance(struct maintaining *t, struct gs_slice typed)
{
    char text[GS_ADDR_TEXT];
    struct gs_addr addr;

    if (gs_addr_parse(&addr, typed, NULL) == GS_E_OK)
        typed = gs_slice_str(gs_addr_text(&addr, text));
    t->wanted->maint.instance = policy_text(gs_arena_copy(t->arena, typed));
}

/* Does a stored Maintenance have this target? If so, the operator can undo that Maintenance. */
static bool
is_stored(const struct maintaining *t)
{
    struct maint_entry e = maint_entry(t->wanted, NULL);

    return GS_ANY(i, t->stored.count, maint_same_target(&t->stored.items[i], &e));
}

static bool
may_be_unknown(const struct maintaining *t)
{
    return t->w->command == MODEL_UNDRAIN ? is_stored(t) : t->w->force;
}

/* Returns the text by which the target should refer to the node o. That is usually the node's name,
 * because the name stays the same if the node loses its disk and with it its id. It is the node's
 * id if the name would also mean another node. */
static struct gs_slice
label_of(const struct maintaining *t, const struct catalog_owner *o)
{
    if (owners_is_called(&t->m->catalog, o, o->name) &&
        owners_count_up(&t->m->catalog, o->name) <= (size_t)(o->self || o->state == MODEL_NODE_UP))
        return o->name;
    return gs_arena_copy(t->arena, gs_slice_str(GS_ID_TEXT_OF(&o->id)));
}

/* Decides whether the target names its node by name or by id. Returns false, after reporting an
 * error, if several nodes have the name that the operator typed. */
static bool
pin_node(struct maintaining *t)
{
    struct gs_slice typed = t->wanted->maint.node.text;
    const struct catalog_owner *o = typed.len > 0 ? owners_find_name(&t->m->catalog, typed) : NULL;
    size_t count = owners_count_up(&t->m->catalog, typed);

    if (!o || (is_stored(t) && (count <= 1 || t->w->command == MODEL_UNDRAIN)))
        return true;
    if (count > 1) {
        REPORT(t, "%zu nodes have the name %.*s", count, GS_SLICE_FMT(typed));
        gs_problem_hint(t->problems, "use its id from gossamer members -o wide");
        return false;
    }
    set_node(t, gs_slice_str(GS_ID_TEXT_OF(&o->id)));
    if (is_stored(t))
        return true;
    GS_VEC_EACH(const struct maint_entry, e, &t->stored) {
        if (e->node_id.len == 0 || !owners_is_called(&t->m->catalog, o, e->node_id))
            continue;
        /* The node may have been renamed, so try the name that it had when this Maintenance was
         * written. */
        set_node(t, e->node);
        if (is_stored(t))
            return true;
    }
    set_node(t, label_of(t, o));
    return true;
}

/* ---- instances ---- */

struct owners { /* nodes with a matching instance */
    const struct catalog_owner *found[SHOWN_MAX];
    size_t count;
};

static struct owners
owners_of(const struct maintaining *t, struct service_range range)
{
    struct maint_entry e = maint_entry(t->wanted, NULL);
    struct owners o = { .count = 0 };

    for (size_t k = 0; k < range.count; k++) {
        const struct catalog_offer *offer = NULL;
        const struct catalog_instance *i;
        struct catalog_cursor at = { 0 };

        while ((i = catalog_next(range.items[k], &at, &offer))) {
            bool there = false;

            if (!maint_matches(&e, offer, i))
                continue;
            for (size_t n = 0; n < o.count && n < SHOWN_MAX; n++)
                there = there || o.found[n] == offer->owner;
            if (there)
                continue;
            if (o.count < SHOWN_MAX)
                o.found[o.count] = offer->owner;
            o.count++;
        }
    }
    return o;
}

/* Is the target one of a shared service that only other nodes have as an endpoint? */
static bool
is_known_to_holders(const struct maintaining *t, struct service_range range)
{
    struct maint_entry e = maint_entry(t->wanted, NULL);

    return GS_ANY(k, range.count, maint_matches_unseen(range.items[k], &e));
}

static void
refuse_several(struct maintaining *t, const struct owners *o)
{
    struct gs_slice address = t->wanted->maint.instance.text;
    const char *all = "";

    GS_ASSERT(o->count > 1);
    for (size_t i = 0; i < o->count && i < SHOWN_MAX; i++)
        all = gs_arena_printf(t->arena, "%s%s%.*s@%.*s", all, i > 0 ? ", " : "",
                              GS_SLICE_FMT(address), GS_SLICE_FMT(label_of(t, o->found[i])));
    REPORT(t, "several nodes have an instance %.*s of %.*s", GS_SLICE_FMT(address),
           GS_SLICE_FMT(t->wanted->maint.service.name.text));
    gs_problem_hint(t->problems, "specify which one: %s%s", all,
                    o->count > SHOWN_MAX ? ", ..." : "");
}

static const char *
text_of(struct maintaining *t, const struct catalog_offer *offer, const struct catalog_instance *i)
{
    if (i->external)
        return (i->external->origin.is_target ? i->external->origin.name : i->external->origin.text)
            .ptr;
    if (serving_is_holder(&i->serving))
        return gs_arena_printf(t->arena, "the holder %.*s (with the targets %.200s)",
                               GS_SLICE_FMT(offer->owner->name), i->serving.target_names ?: "");
    return gs_arena_printf(t->arena, "%s@%.*s", GS_ADDR_TEXT_OF(&i->addr),
                           GS_SLICE_FMT(offer->owner->name));
}

static void
refuse_instance(struct maintaining *t, struct service_range range)
{
    const struct maintenance *m = &t->wanted->maint;
    const struct catalog_offer *offer = NULL;
    const struct catalog_instance *i;
    struct catalog_cursor at = { 0 };
    const char *all = "";
    size_t shown = 0;

    GS_ASSERT(range.count > 0);
    REPORT(t, "%.*s.%.*s has no instance%s%.*s%s%.*s", GS_SLICE_FMT(m->service.name.text),
           GS_SLICE_FMT(t->wanted->ns), m->instance.text.len > 0 ? " " : "",
           GS_SLICE_FMT(m->instance.text), m->node.text.len > 0 ? " on node " : "",
           GS_SLICE_FMT(m->node.text));
    while ((i = catalog_next(range.items[0], &at, &offer)) && shown++ < SHOWN_MAX)
        all = gs_arena_printf(t->arena, "%s%s%s", all, shown > 1 ? ", " : "", text_of(t, offer, i));
    gs_problem_hint(t->problems, "it has %s%s; --force keeps it for when it appears",
                    shown > 0 ? all : "none now", shown > SHOWN_MAX ? ", ..." : "");
}

/* Looks for stored targets that equal the wanted target apart from the node. If they all name the
 * same node, this sets that node in the wanted target and returns true. */
static bool
find_stored(struct maintaining *t)
{
    struct maint_entry e = maint_entry(t->wanted, NULL);
    const struct maint_entry *found = NULL;

    for (size_t i = 0; i < t->stored.count; i++) {
        struct maint_entry other = t->stored.items[i];

        other.node = e.node;
        if (!maint_same_target(&other, &e))
            continue;
        if (found && !gs_slice_eq(found->node, t->stored.items[i].node))
            return false;
        found = &t->stored.items[i];
    }
    if (found)
        set_node(t, found->node);
    return found != NULL;
}

/* Adds the node to the target, if only one node has the instance. Returns false, after reporting an
 * error, if the instance is unknown or ambiguous. */
static bool
pin_instance(struct maintaining *t, struct service_range range)
{
    struct owners o = owners_of(t, range);

    if (o.count == 0 && !may_be_unknown(t) && !is_known_to_holders(t, range)) {
        refuse_instance(t, range);
        return false;
    }
    if (o.count > 1 && t->wanted->maint.node.text.len == 0) {
        refuse_several(t, &o);
        return false;
    }
    if (o.count == 1 && t->wanted->maint.node.text.len == 0 && !o.found[0]->outside)
        set_node(t, label_of(t, o.found[0]));
    return true;
}

/* ---- services and nodes ---- */

static void
refuse_service(struct maintaining *t, struct gs_slice name)
{
    REPORT(t, "there is no service \"%.*s\"", GS_SLICE_FMT(name));
    catalog_suggest(&t->m->catalog, name, MODEL_TARGET_SERVICE,
                    "gossamer services lists them; --force keeps it for when it appears",
                    t->problems);
}

static bool
find_instances(struct maintaining *t, const struct typed *typed)
{
    struct service_range range = services_of(t, typed->service);

    if (!set_service(t, typed, range))
        return false;
    /* A word after the slash means a node, unless the service has a target of that name. */
    if (typed->addr.family == 0 && host_instance(typed->node, &(struct gs_addr){ 0 })) {
        set_instance(t, typed->node);
        if (owners_of(t, range).count > 0 || is_stored(t) || is_known_to_holders(t, range))
            return true;
        t->wanted->maint.instance = (struct policy_text){ 0 };
    }
    if (typed->node.len > 0)
        set_node(t, typed->node);
    if (typed->addr.family != 0)
        set_instance(t, typed->instance);
    if (typed->node.len == 0 && t->w->command == MODEL_UNDRAIN && find_stored(t))
        return true;
    if (range.count == 0 && !may_be_unknown(t)) {
        refuse_service(t, typed->service);
        return false;
    }
    return pin_instance(t, range);
}

static bool
find_node(struct maintaining *t, struct gs_slice name)
{
    bool service = services_of(t, name).count > 0;
    struct gs_addr addr;

    set_node(t, name);
    t->wanted->ns = GS_SLICE(MAINT_NODE_NS);
    if (owners_find_name(&t->m->catalog, name) ||
        (may_be_unknown(t) && (!service || t->w->command == MODEL_UNDRAIN)))
        return true;
    REPORT(t, "there is no node \"%.*s\"", GS_SLICE_FMT(name));
    if (owners_have_name(&t->m->catalog, name))
        gs_problem_hint(t->problems, "that node is in another site, so run the command there");
    else if (gs_addr_parse(&addr, name, NULL) == GS_E_OK)
        gs_problem_hint(t->problems, "for an instance, write SERVICE/%.*s", GS_SLICE_FMT(name));
    else if (service)
        gs_problem_hint(t->problems,
                        "for instances of this service, write %.*s/NODE or %.*s/ADDRESS:PORT",
                        GS_SLICE_FMT(name), GS_SLICE_FMT(name));
    else
        catalog_suggest(&t->m->catalog, name, MODEL_TARGET_NODE,
                        "gossamer members lists them; --force keeps it for when it appears",
                        t->problems);
    return false;
}

bool
maintain_find(struct maintaining *t)
{
    struct gs_slice rest = t->w->target;
    size_t errors = t->problems->errors;
    struct typed typed = { .service = GS_SLICE("") };
    bool found;

    t->wanted = gs_arena_zalloc(t->arena, sizeof(*t->wanted));
    t->wanted->kind = POLICY_MAINTENANCE;
    t->wanted->ns = t->w->ns;
    if (gs_slice_find(rest, '/') < 0)
        found = find_node(t, rest);
    else
        found = gs_slice_cut(&rest, '/', &typed.service) && read_instance(t, rest, &typed) &&
                find_instances(t, &typed);
    found = found && pin_node(t);
    GS_ASSERT(found == (t->problems->errors == errors));
    if (found)
        t->target = maint_entry(t->wanted, NULL);
    return found;
}
