/* check_holders.c - examines the services that nodes share. The records show who their holders are.
 * But only a holder knows where its targets are, so each one reports that in its digest.
 * check_routes.c reports a service that has no live holder. */
#include "mesh/node/api/check/check_parts.h"

#include <gossamer/base/json_out.h>

#include "mesh/model/config/config.h"
#include "mesh/model/records/codec.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"

#define GROUP "data plane"

/* ---- the targets of each holder ---- */

static struct check_names
find_mesh_targets(const struct node *n)
{
    const struct snapshot *root = snapshot_current(n->hub);
    struct check_names names = { .count = 0 };

    SNAPSHOT_EACH_ENDPOINT(s, e, root) {
        if (s->is_shared && snapshot_find_target(root, e))
            check_names_add(&names, "%.*s/%s", GS_SLICE_FMT(s->name), e->origin->name.ptr);
    }
    return names;
}

void
check_holders_write(const struct node *n, struct json_out *j)
{
    struct check_names names = find_mesh_targets(n);

    json_kstr(j, "mesh_targets", check_names_text(&names));
}

/* Lists the targets in `own`, and those that other holders have reported under `key`. */
static struct check_names
gather(const struct node *n, struct check_names *own, const struct survey *digests, const char *key)
{
    struct check_names all = { .count = 0 };
    char text[CHECK_FIELD_TEXT];
    struct survey_answer a;

    if (own->count > 0)
        check_names_add(&all, "%s on %s", check_names_text(own), n->config->node);
    for (size_t at = 0; survey_next(digests, &at, &a);) {
        check_read_field(&a, key, text);
        if (text[0] && !a.is_limited)
            check_names_add(&all, "%s on %.*s", text, GS_SLICE_FMT(a.node));
    }
    return all;
}

static void
put_targets(struct check_lines *l, const struct node *n, const struct survey *digests)
{
    struct check_names own = find_mesh_targets(n);
    struct check_names in_mesh = gather(n, &own, digests, "mesh_targets");

    if (in_mesh.count > 0)
        check_put(l, GROUP, "holder-targets", CHECK_WARNING,
                  "give the callers' nodes an external service with the targets http://MODEL and "
                  "http://SHARED-SERVICE",
                  "these targets of shared services are in the mesh, so the calls of other nodes "
                  "skip them: %s",
                  check_names_text(&in_mesh));
}

/* ---- the holders of each service ---- */

struct service_problems {
    struct check_names differing, single, open, hiding;
};

static void
add_service(struct service_problems *p, const struct snapshot *root, const struct service *s,
            const struct model_holders *h)
{
    if (h->differing.len > 0)
        check_names_add(&p->differing, "%.*s (on %.*s and %.*s)", GS_SLICE_FMT(s->name),
                        GS_SLICE_FMT(h->first), GS_SLICE_FMT(h->differing));
    /* A holder that has just stopped is still a live member, but takes no calls. */
    if (h->live == 1 && (s->is_shared || check_routes_can_serve(root, s)))
        check_names_add(&p->single, "%.*s (on %.*s)", GS_SLICE_FMT(s->name),
                        GS_SLICE_FMT(h->first));
    if (h->is_open)
        check_names_add(&p->open, "%.*s", GS_SLICE_FMT(s->name));
    if (h->hidden.len > 0)
        check_names_add(&p->hiding, "%.*s (on %.*s)", GS_SLICE_FMT(s->name),
                        GS_SLICE_FMT(h->hidden));
}

static void
put_services(struct check_lines *l, struct service_problems *p)
{
    if (p->differing.count > 0)
        check_put(l, GROUP, "holders-differ", CHECK_WARNING,
                  "give all holders the same entry under external",
                  "the holders of these services have different targets: %s",
                  check_names_text(&p->differing));
    if (p->single.count > 0)
        check_put(l, GROUP, "one-holder", CHECK_WARNING, "share them from a second node too",
                  "these services have only one live holder, and fail with it: %s",
                  check_names_text(&p->single));
    if (p->hiding.count > 0)
        check_put(l, GROUP, "holders-hide", CHECK_WARNING,
                  "give the instances or the shared service another name",
                  "the instances of these services get no calls by name, because nodes share an "
                  "external service of the same name; if a policy protects them, their nodes also "
                  "refuse calls to their addresses: %s",
                  check_names_text(&p->hiding));
    if (p->open.count > 0)
        check_put(l, "security", "shared-open", CHECK_WARNING,
                  "apply an AuthorizationPolicy that allows only the intended callers",
                  "no ALLOW policy restricts these shared services, so the services of every node "
                  "can spend their "
                  "keys: %s",
                  check_names_text(&p->open));
}

void
check_holders_put(struct check_lines *l, const struct node *n, const struct survey *digests)
{
    struct service_problems p = { .single.count = 0 };
    struct model_holders h;

    SNAPSHOT_EACH_SERVICE(s, snapshot_current(n->hub)) {
        if (!model_holders(n->model, s, &h))
            continue;
        add_service(&p, snapshot_current(n->hub), s, &h);
    }
    put_services(l, &p);
    put_targets(l, n, digests);
}
