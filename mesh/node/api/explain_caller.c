/* explain_caller.c - finds the caller of `gossamer explain`, on this node or on another one. Start
 * reading at explain_caller_find(). */
#include "mesh/node/api/explain_caller.h"

#include <gossamer/base/json_out.h>
#include <gossamer/base/label.h>
#include <gossamer/base/tree.h>

#include "mesh/node/api/gather.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"

/* Reads ?from=[NS/]NAME. Returns false if the caller is this node, which is the default. */
static bool
read_from(const struct node *n, const struct admin_request *r, struct gs_slice *ns,
          struct gs_slice *name)
{
    const struct caller *own = &snapshot_current(n->hub)->workloads->listeners[0].caller;

    if (!admin_query(r, "from", name) || gs_slice_eq(*name, gs_slice_str(own->name)))
        return false;
    *ns = gs_arena_copy(r->arena, own->ns);
    if (gs_slice_find(*name, '/') >= 0)
        (void)gs_slice_cut(name, '/', ns);
    return true;
}

static bool
has_workload(const struct workload_table *t, struct gs_slice ns, struct gs_slice name)
{
    return GS_ANY(i, t->count,
                  gs_slice_eq(gs_slice_str(t->items[i].ns), ns) &&
                      gs_slice_eq(gs_slice_str(t->items[i].name), name));
}

/* Only a workload's own node has its service account and its labels, so other nodes ask for them
 * here. The response is {"caller": [{"account": "NS/ACCOUNT", "labels": {...}}]}, and the list is
 * empty if this node does not have the workload. */
void
api_caller(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    const struct workload_table *t = snapshot_current(n->hub)->workloads;
    struct json_out *j = admin_json(c);
    struct gs_slice ns, name;

    json_karr(j, "caller");
    if (read_from(n, r, &ns, &name) && has_workload(t, ns, name)) {
        struct caller found = workload_table_named(t, ns, name, r->arena);

        json_obj(j);
        json_kstr(j, "account", found.account);
        json_kobj(j, "labels");
        GS_EACH(const struct label, l, found.labels, found.label_count)
            json_kslice(j, gs_arena_strdup(r->arena, l->name), l->value);
        json_obj_end(j);
        json_obj_end(j);
    }
    json_arr_end(j);
    admin_json_send(c);
}

/* Adds another node's response to the caller, which keeps the labels that all nodes report. */
static void
merge_caller(void *arg, const struct tree *item)
{
    struct explain_caller *q = arg;
    const struct tree *labels = tree_find(item, "labels");
    const char *account = tree_text(item, "account");
    struct gs_arena *a = q->arena;
    uint32_t kept = 0;

    if (!account || !labels || labels->kind != TREE_MAP)
        return;
    if (q->found++ == 0) {
        q->caller.account = gs_arena_strdup(a, gs_slice_str(account));
        q->caller.labels = q->labels = gs_arena_alloc(a, (labels->count + 1) * sizeof(*q->labels));
        for (size_t i = 0; i < labels->count; i++) {
            if (labels->pairs[i].value->kind == TREE_SCALAR)
                q->labels[q->caller.label_count++] =
                    (struct label){ gs_arena_copy(a, labels->pairs[i].key),
                                    gs_arena_copy(a, labels->pairs[i].value->text) };
        }
        return;
    }
    q->has_other_account |= strcmp(account, q->caller.account) != 0;
    GS_EACH(const struct label, l, q->labels, q->caller.label_count) {
        if (GS_ANY(i, labels->count,
                   gs_slice_eq(labels->pairs[i].key, l->name) &&
                       labels->pairs[i].value->kind == TREE_SCALAR &&
                       gs_slice_eq(labels->pairs[i].value->text, l->value)))
            q->labels[kept++] = *l;
    }
    q->caller.label_count = kept;
}

/* A limited node could claim any account for a name, so it is not asked. */
static bool
is_full_node(const struct node *n GS_UNUSED, const struct roster_node *r)
{
    return !terms_are_limited(&r->terms);
}

void
explain_caller_find(struct explain_caller *q, struct node *n, struct admin_call *c,
                    const struct admin_request *r, void (*finish)(void *q, struct json_out *j))
{
    const struct workload_table *workloads = snapshot_current(n->hub)->workloads;
    struct gs_slice ns = GS_SLICE_NONE, name = GS_SLICE_NONE;

    q->arena = r->arena;
    if (read_from(n, r, &ns, &name)) {
        q->caller = workload_table_named(workloads, ns, name, r->arena);
        q->is_elsewhere = !has_workload(workloads, ns, name);
    }
    /* Only a valid name may get into the path, and no workload has another. */
    if (!q->is_elsewhere || !name_is_subdomain(ns) || !name_is_subdomain(name)) {
        finish(q, admin_json(c));
        admin_json_send(c);
        return;
    }
    gather_start(n, c,
                 &(struct gather){
                     .list = "caller",
                     .path = gs_arena_printf(r->arena, "/api/v1/caller?from=%s", q->caller.name),
                     .merge = merge_caller,
                     .finish = finish,
                     .arg = q,
                     .only_own_site = true,
                     .is_asked = is_full_node });
}

const char *
explain_caller_text(const struct explain_caller *q)
{
    const char *name = q->caller.name, *account = q->caller.account;

    if (q->found == 0)
        return gs_arena_printf(q->arena,
                               "no workload %s was found, so this assumes the service account %s, "
                               "and no labels",
                               name, account);
    return gs_arena_printf(q->arena, "%s runs on other nodes, with the service account %s%s", name,
                           account,
                           q->has_other_account ? "; some of its instances have another" : "");
}
