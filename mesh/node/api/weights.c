/* weights.c - serves the weights of a service's route, and those that it had before their last
 * change. `gossamer split SERVICE` shows them, and `gossamer rollback SERVICE` goes back to them.
 *
 *     GET /api/v1/split?service=&namespace=
 *
 * The weights follow from two objects, the route and its WeightOverride. So find_previous() goes
 * back through the versions of both, in the order in which they were written. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/label.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/services.h>

#include "mesh/node/api/object_key.h"
#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/model/admin/sets.h"
#include "mesh/model/admin/split.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/override_name.h"

#define SAME_CHANGE_MS 2 /* the records of one change are written within this time */

enum { ROUTE, OVERRIDE, OBJECTS };

struct versions {
    char key[POLICY_KEY_TEXT];
    struct gossip_former items[RECORD_HISTORY_MAX + 1]; /* newest first; holds references */
    size_t count;
    size_t at; /* the one that find_previous() looks at; `count` is the time before the first */
};

struct asking {
    struct gossip_call call;
    struct node *node;
    struct admin_call *admin;
    struct gs_arena *arena;
    struct gs_slice service, ns;
    struct site_place own;
    struct versions of[OBJECTS];
};

/* Runs on the gossip thread. Versions that have lost a conflict are left out. */
static void
collect(struct gossip_call *c, struct gossip *g, uint64_t now_ms GS_UNUSED,
        uint64_t wall_ms GS_UNUSED)
{
    struct asking *a = GS_CONTAINER(c, struct asking, call);

    GS_ASSERT(a);
    GS_EACH(struct versions, v, a->of, OBJECTS) {
        char text[SITE_KEY_TEXT];
        struct gs_slice key = site_key(a->own.site, gs_slice_str(v->key), text);
        size_t count;

        if (!gossip_find(g, GOSSIP_OPERATOR, NULL, key, &v->items[0].record))
            continue;
        count = 1 + gossip_history(g, key, v->items + 1, RECORD_HISTORY_MAX);
        for (size_t i = 0; i < count; i++) {
            if (v->items[i].conflict)
                continue;
            v->items[v->count] = v->items[i];
            gossip_record_keep(&v->items[v->count].record);
            (void)site_strip(a->own.site, &v->items[v->count++].record.key);
        }
    }
}

static uint64_t
written_ms(const struct versions *v)
{
    return v->at < v->count ? gs_hlc_ms(v->items[v->at].record.version.hlc) : 0;
}

/* Sets *out to the version v->at, or to NULL if the object did not exist then. Returns false if
 * that version is no longer kept, or cannot be read. */
static bool
decode(const struct versions *v, struct gs_arena *arena, struct policy_object **out)
{
    const struct gossip_record *r = &v->items[v->at - (v->at > 0 && v->at == v->count)].record;
    struct gs_why why;

    *out = NULL;
    if (v->at == v->count)
        return v->count == 0 || r->born_hlc == r->version.hlc;
    return r->tombstone || policy_decode(r->key, r->value, arena, out, &why) == GS_E_OK;
}

static void
put_weights(struct json_out *j, const char *key, struct split_weights all)
{
    json_karr(j, key);
    for (size_t i = 0; i < all.count; i++) {
        json_obj(j);
        json_kslice(j, all.items[i].is_host ? "host" : "subset", all.items[i].name);
        json_ku64(j, "weight", all.items[i].weight);
        json_obj_end(j);
    }
    json_arr_end(j);
}

/* Writes when the weights have last changed, and "previous" if they are known. That list is empty
 * if there was no route before. */
static void
find_previous(struct asking *a, const struct split_route *r, struct json_out *j)
{
    struct versions *routes = &a->of[ROUTE], *overrides = &a->of[OVERRIDE];
    uint64_t changed_ms = 0;

    for (uint64_t ms; (ms = GS_MAX(written_ms(routes), written_ms(overrides))) > 0;) {
        struct policy_object *route = NULL, *override;
        struct split_weights then;

        changed_ms = ms;
        GS_EACH(struct versions, v, a->of, OBJECTS)
            v->at += written_ms(v) + SAME_CHANGE_MS >= ms;
        if ((routes->at > 0 && !decode(routes, a->arena, &route)) ||
            !decode(overrides, a->arena, &override))
            break;
        then = split_weights_of(a->node->model, r, routes->at > 0 ? route : r->own, override,
                                a->arena);
        if (split_weights_are_alike(then, r->weights))
            continue;
        put_weights(j, "previous", then);
        if (route)
            json_kstr(j, "previous_version",
                      GS_VERSION_TEXT_OF(&routes->items[routes->at].record.version));
        break;
    }
    if (changed_ms > 0)
        json_ku64(j, "changed_ms", changed_ms);
}

static void
reply(struct asking *a, const struct split_route *r)
{
    struct json_out *j = admin_json(a->admin);
    char key[POLICY_KEY_TEXT];
    struct rollout rollout;

    /* A rollout writes the route only when it has ended. */
    if (rollout_find(a->node->model, a->service, a->ns, &rollout) &&
        rollout.state == ROLLOUT_RUNNING) {
        uint32_t percent = progress_percent(&rollout);
        struct split_share both[] = { { rollout.last->stable.text, false, 100 - percent },
                                      { rollout.last->canary.text, false, percent } };

        put_weights(j, "weights", (struct split_weights){ both, GS_COUNT(both) });
        json_kbool(j, "rollout", true);
    } else {
        put_weights(j, "weights", r->weights);
    }
    if (r->own) {
        json_kobj(j, "route");
        json_kstr(j, "kind", policy_kind_name(r->own->kind));
        json_kslice(j, "namespace", r->own->ns);
        json_kslice(j, "name", r->own->name);
        json_kbool(j, "generated", policy_annotation(r->own, SET_GENERATED) != NULL);
        json_obj_end(j);
        if (r->override.len > 0)
            json_kslice(j, "override", r->override);
        (void)policy_key(r->own->kind, r->own->ns, r->own->name, key);
        if (strcmp(key, a->of[ROUTE].key) == 0) /* it may have changed meanwhile */
            find_previous(a, r, j);
    }
    admin_json_send(a->admin);
}

static void
on_collected(struct gossip_call *c)
{
    struct asking *a = GS_CONTAINER(c, struct asking, call);
    struct split_route r;

    if (split_find_route(a->node->model, a->service, a->ns, a->arena, &r))
        reply(a, &r);
    else
        admin_error(a->admin, 404, CODE_POLICY_NOT_FOUND, "gossamer services lists them",
                    "there is no service \"%.*s\"", GS_SLICE_FMT(a->service));
    GS_EACH(struct versions, v, a->of, OBJECTS) {
        for (size_t i = 0; i < v->count; i++)
            gossip_record_drop(&v->items[i].record);
    }
    gs_free(a);
}

void
api_weights(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const known[] = { "service", "namespace" };
    char name[POLICY_KEY_TEXT];
    struct gs_slice service, ns;
    struct split_route found;
    struct asking *a;

    if (!params_known(c, r, known, GS_COUNT(known)))
        return;
    if (!admin_query(r, "service", &service) || !name_is_subdomain(service) ||
        !object_namespace(n, r, &ns)) {
        admin_error(c, 400, "GS0400", "gossamer services lists them",
                    "that is not the name of a service or a namespace");
        return;
    }
    a = gs_zalloc(sizeof(*a));
    a->node = n;
    a->admin = c;
    a->arena = r->arena;
    a->service = gs_arena_copy(r->arena, service);
    a->ns = gs_arena_copy(r->arena, ns);
    a->own = site_place_of(gs_slice_str(n->config->site), 0);
    a->call = (struct gossip_call){ .run = collect, .done = on_collected };
    gs_list_init(&a->call.link);
    node_records_flush_pending(n->records);
    if (!n->peers.gossip || !split_find_route(n->model, service, ns, r->arena, &found) ||
        !found.own) {
        on_collected(&a->call);
        return;
    }
    (void)policy_key(found.own->kind, found.own->ns, found.own->name, a->of[ROUTE].key);
    (void)policy_key(POLICY_WEIGHT_OVERRIDE, found.own->ns,
                     found.override.len > 0
                         ? found.override
                         : http_route_override_name(found.own->kind, found.own->name, name),
                     a->of[OVERRIDE].key);
    gossip_loop_call(n->peers.gossip, &a->call);
}
