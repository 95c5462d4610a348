/* check_quarantine.c - names the records that the node does not use because they have crashed it,
 * and the commands that replace them. */
#include "mesh/node/api/check/check_parts.h"

#include "mesh/model/config/config.h"
#include "mesh/node/host/crashed_records.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"

static const char *
how_to_retry(const struct node *n, uint64_t id, struct gs_arena *a)
{
    return gs_arena_printf(a,
                           "please report the crash; to try this version again, "
                           "delete " CRASHED_RECORD_FILE " and restart the node",
                           n->config->state_dir, id);
}

static const char *
effect_of(const struct model_object *o)
{
    if (o->kind == POLICY_PEER_AUTHENTICATION)
        return "the node enforces STRICT in its namespace";
    if (policy_kind_is_security(o->kind))
        return "the node denies all requests to its namespace";
    if (o->kind == POLICY_RATE_LIMIT)
        return "the node denies all requests to its namespace, and to services outside the mesh";
    if (o->kind == POLICY_DESTINATION_RULE)
        return "the node denies the requests to services outside the mesh";
    if (o->kind == POLICY_SERVICE_ENTRY && !o->active)
        return "the node denies the requests to unknown hosts, and to those of ServiceEntries";
    return o->active ? "the previous version applies" : "the object has no effect";
}

static void
put_object(struct check_lines *l, const struct node *n, const struct model_object *o,
           struct gs_arena *a)
{
    const char *kind = policy_kind_name(o->kind);
    const char *name =
        gs_arena_printf(a, "%s %.*s -n %.*s", kind, GS_SLICE_FMT(o->name), GS_SLICE_FMT(o->ns));
    /* Choose the command that replaces the object: kubectl for an object of Kubernetes, and
     * gossamer for any other. `from_cluster` is not set if the object was never decoded. So we also
     * recognize an object of Kubernetes by its version, which names no node as its writer. */
    const char *replace =
        o->from_cluster || gs_id_eq(&o->version.writer, &(struct gs_id){ { 0 } })
            ? gs_arena_printf(a, "kubectl edit %s", name)
            : gs_arena_printf(a, "gossamer rollback %s, or gossamer delete %s", name, name);

    check_put(l, "policy", "quarantine", CHECK_ERROR,
              gs_arena_printf(a, "%s; %s", replace, how_to_retry(n, o->quarantined, a)),
              "%s %.*s/%.*s is quarantined, because this version has crashed or hung the node "
              "twice; %s",
              kind, GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name), effect_of(o));
}

static void
put_record(struct check_lines *l, const struct node *n, const struct quarantined_record *r,
           struct gs_arena *a)
{
    char id[GS_ID_TEXT];
    struct gs_slice owner = roster_label(n->peers.members, &r->owner, id);

    check_put(l, "policy", "quarantine", CHECK_ERROR,
              gs_arena_printf(a,
                              "undo the last change on that node; if you do not trust it, gossamer "
                              "keys ban %.*s; %s",
                              GS_SLICE_FMT(owner), how_to_retry(n, r->id, a)),
              "the record %s of node %.*s is quarantined, because this version has crashed or "
              "hung the node twice",
              r->key, GS_SLICE_FMT(owner));
}

void
check_quarantine_put(struct check_lines *l, const struct node *n)
{
    const struct quarantined_record *r;
    struct model_object o;
    GS_ARENA_LOCAL(arena, 1024);

    for (size_t at = 0; model_next_object(n->model, &at, &o);) {
        if (o.quarantined)
            put_object(l, n, &o, &arena);
    }
    for (size_t i = 0; (r = node_records_quarantined(n->records, i)); i++)
        put_record(l, n, r, &arena);
}
