/* cluster.c - runs nodes against the simulated API server, and compares their views with it. */
#include "tests/sim/node/cluster.h"

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/view.h"
#include "mesh/features/kubernetes/watch/watch.h"
#include "tests/sim/node/process.h"

#define ACCOUNT "/account"
#define LOOK_NS (100 * MS)
#define BOOKMARK_NS (60 * SECOND)

static uint64_t bookmark_ns; /* of the next ones */

void
cluster_configure(struct mesh *m, const char *config)
{
    static char text[256];

    (void)snprintf(text, sizeof(text),
                   "kubernetes: { enabled: true, api: 'http://0.test:%d', account_dir: " ACCOUNT
                   "%s }\n",
                   API_PORT, config);
    m->more_config = text;
}

void
cluster_mount_account(struct node *n)
{
    char name[16];

    (void)snprintf(name, sizeof(name), "n%u", n->machine->index);
    disk_put(n->machine, ACCOUNT "/token", gs_slice_str(name));
    disk_put(n->machine, ACCOUNT "/namespace", GS_SLICE("shop"));
}

void
cluster_start(struct mesh *m, const char *config)
{
    char name[16];

    converge_within(m, 10 * SECOND);
    cluster_configure(m, config);
    bookmark_ns = machines.now_ns + BOOKMARK_NS;
    apiserver_put(KUBE_NAMESPACE, "shop", "", "\"spec\":{}");
    apiserver_start();
    for (uint32_t i = 0; i < m->node_count; i++) {
        struct node *n = &m->nodes[i];

        (void)snprintf(name, sizeof(name), "n%u", i);
        apiserver_put(KUBE_NODE, name, "", "\"spec\":{}");
        cluster_mount_account(n);
        whole_restart(n);
        mesh_until(m, n->process && process_view(n->process));
    }
}

static void
finish_step(struct mesh *m)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (m->nodes[i].process)
            process_check(m->nodes[i].process);
    }
    if (machines.now_ns >= bookmark_ns) {
        bookmark_ns = machines.now_ns + BOOKMARK_NS;
        apiserver_tick();
    }
}

void
cluster_step(struct mesh *m)
{
    bool has_stepped = machines_step();

    GS_ASSERT(has_stepped);
    finish_step(m);
}

void
cluster_run(struct mesh *m, uint64_t ns)
{
    uint64_t until_ns = machines.now_ns + ns;

    while (queue_next_ns(&machines.queue) <= until_ns)
        cluster_step(m);
    machines.now_ns = until_ns;
}

/* ---- the oracle ---- */

static bool
is_in_view(const struct process *p, const struct api_version *v)
{
    const struct view_range *all = &process_view(p)->kinds[v->kind];
    struct kube_object *o;
    struct gs_arena arena;
    bool found = false;

    gs_arena_init(&arena, NULL, 0, 4096);
    o = kube_object_new(v->kind, tree_from_json(gs_slice_str(v->text), &arena));
    for (size_t i = 0; i < all->count; i++)
        found = found || gs_slice_eq(all->items[i]->text, o->text);
    kube_object_free(o);
    gs_arena_fini(&arena);
    return found;
}

/* The model has this generation of a policy, or does not have a deleted one. */
static bool
is_in_model(const struct process *p, const struct api_version *v, bool exists)
{
    struct model_object o;

    if (!model_find_object(process_model(p), kube_resources[v->kind].policy, gs_slice_str(api.ns),
                           gs_slice_str(v->name), &o))
        return !exists;
    return exists && o.version.generation == v->generation;
}

static gs_err
compare_kind(const struct process *p, enum kube_kind kind, struct gs_why *why)
{
    const struct kube_watch *w = process_watch(p, kind);
    size_t count = 0;

    if (w->failing_ms != 0 || w->error.text[0] ||
        w->is_missing != (kind >= KUBE_POLICY && !api.served[kind]))
        return gs_refuse(why, GS_E_STALE, "its watch of %s is not current", w->plural);
    for (size_t i = 0; i < api.versions.count; i++) {
        const struct api_version *v = &api.versions.items[i];
        bool exists = apiserver_exists(v, api.versions.count);

        if (v->kind != kind || (!exists && apiserver_find(kind, v->name)))
            continue;
        count += exists;
        if (exists && !is_in_view(p, v))
            return gs_refuse(why, GS_E_STALE, "its view lacks %s %s", w->plural, v->name);
        if (kind >= KUBE_POLICY && !is_in_model(p, v, exists))
            return gs_refuse(why, GS_E_STALE, "its model differs in %s %s", w->plural, v->name);
    }
    if (count != process_view(p)->kinds[kind].count)
        return gs_refuse(why, GS_E_STALE, "its view has %zu %s, not %zu",
                         process_view(p)->kinds[kind].count, w->plural, count);
    return GS_E_OK;
}

static gs_err
compare_node(const struct node *n, struct gs_why *why)
{
    gs_err e = GS_E_OK;

    if (!n->process || !process_is_ready(n->process))
        return gs_refuse(why, GS_E_STALE, "it is not ready");
    for (enum kube_kind kind = 0; kind < KUBE_KINDS && e == GS_E_OK; kind++)
        e = compare_kind(n->process, kind, why);
    return e;
}

void
cluster_converge_within(struct mesh *m, uint64_t ns)
{
    uint64_t until_ns = machines.now_ns + ns;
    struct gs_why why;

    for (uint32_t i = 0; i < m->node_count && !m->failed;) {
        if (compare_node(&m->nodes[i], &why) == GS_E_OK) {
            i++;
            continue;
        }
        if (machines.now_ns >= until_ns)
            mesh_fail(m, PATH_DIVERGED, "n%u: %s", i, why.text);
        cluster_run(m, LOOK_NS);
        i = 0;
    }
}
