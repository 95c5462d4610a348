/* api.c - has the API routes of capture, and its findings for `gossamer check` and `analyze`. It
 * also defines two tables of callbacks (struct feature) that the node calls: one for capture, and
 * one for refusals.h, which makes connect() fail for a service without endpoints.
 *
 *     POST /api/v1/capture   the capture process connects; then the messages of plan.h follow
 *     GET /api/v1/capture    {"capture": [hosts], "range", "process", "refused", ...}
 *     GET /api/v1/refused    {"refused": [{"service", "namespace", "address", "why"}], "outages"}
 *     GET /api/v1/own-outages    {"outages": [...]}; see outages.h */
#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/hidden.h>
#include <gossamer/proxy.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/node/api/params.h"
#include "mesh/node/api/server.h"
#include "mesh/model/config/config.h"
#include "mesh/model/records/codes.h"
#include "mesh/features/capture/capture.h"
#include "mesh/features/capture/direct.h"
#include "mesh/features/capture/outages.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/node/node.h"
#include "mesh/features/capture/refusals.h"

#define NAMES_SHOWN_MAX 5

void
api_capture_attach(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    int fd = admin_detach(c);

    admin_error(c, 400, "GS0400", NULL, "the capture process needs a connection of its own");
    if (fd >= 0)
        capture_attach(capture_of(n), fd);
}

/* ---- the status ---- */

/* Returns why one of a host's names is left out of the hosts file, or NULL if the name is not left
 * out. by_process holds the names that the capture process has left out. */
static const char *
why_omitted(const struct capture_host *h, size_t index, const struct gs_map *by_process)
{
    if (h->omitted[index])
        return h->omitted[index];
    return gs_map_find(by_process, h->named->names[index])
               ? "/etc/hosts or this machine already has this name"
               : NULL;
}

static void
put_host(struct json_out *j, const struct capture_host *h, const struct gs_map *by_process)
{
    json_obj(j);
    json_kslice(j, "service", h->named->name);
    json_kslice(j, "namespace", h->named->ns);
    json_kstr(j, "address", h->address.family ? GS_ADDR_IP_TEXT_OF(&h->address) : NULL);
    json_kstr(j, "ports", h->named->ports);
    json_karr(j, "names");
    for (size_t i = 0; i < h->named->name_count && h->address.family; i++) {
        if (!why_omitted(h, i, by_process))
            json_slice(j, h->named->names[i]);
    }
    json_arr_end(j);
    json_kobj(j, "omitted");
    for (size_t i = 0; i < h->named->name_count; i++) {
        if (why_omitted(h, i, by_process))
            json_kstr(j, h->named->names[i].ptr, why_omitted(h, i, by_process));
    }
    json_obj_end(j);
    json_obj_end(j);
}

static void
put_hosts(struct json_out *j, const struct capture *c)
{
    const struct tree *omitted = tree_list(c->status, "omitted");
    GS_MAP_LOCAL(by_process, 0);

    for (size_t i = 0; i < omitted->count; i++)
        (void)gs_map_put(&by_process, omitted->items[i]->text, omitted->items[i]);
    json_karr(j, "capture");
    for (size_t i = 0; i < c->hosts.count; i++)
        put_host(j, &c->hosts.items[i], &by_process);
    json_arr_end(j);
}

static void
put_instance(struct json_out *j, const struct node *n, struct gs_slice service,
             const struct endpoint *e)
{
    if (!e->local || e->origin || (!e->ruleset && !guarding_is_wanted(n, e)))
        return;
    json_obj(j);
    json_kslice(j, "service", service);
    json_kstr(j, "address", GS_ADDR_TEXT_OF(&e->addr));
    json_kbool(j, "guard", guarding_is_wanted(n, e));
    json_obj_end(j);
}

/* Lists the instances of this node that have an authorization policy, or whose port capture should
 * guard by refusing connections from other hosts. */
static void
put_instances(struct json_out *j, const struct node *n, const struct snapshot *root)
{
    const struct endpoint *hidden;
    struct endpoints_key key;

    json_karr(j, "instances");
    SNAPSHOT_EACH_ENDPOINT(s, e, root)
        put_instance(j, n, s->name, e);
    for (uint32_t at = 0; (hidden = hidden_next(root, &at));) {
        if (endpoints_key_parse(hidden->service, &key, NULL) == GS_E_OK)
            put_instance(j, n, key.name, hidden);
    }
    json_arr_end(j);
}

static void
put_ports(struct json_out *j, const struct unserved *list)
{
    for (size_t i = 0; list && i < list->count; i++) {
        const struct unserved_port *p = &list->items[i];

        json_obj(j);
        json_kslice(j, "service", p->name);
        json_kslice(j, "namespace", p->ns);
        json_kstr(j, "address", GS_ADDR_TEXT_OF(&p->address));
        json_kstr(j, "why", p->why);
        json_obj_end(j);
    }
}

static void
put_refused(struct json_out *j, const struct node *n)
{
    json_karr(j, "refused");
    for (enum unserved_scope scope = 0; scope < UNSERVED_SCOPES; scope++)
        put_ports(j, refusals_of(n, scope)->list);
    json_arr_end(j);
}

/* Lists the Services of the cluster that refuse pods, also if this node captures no pod itself. The
 * caller frees the list. */
static struct unserved *
find_for_pods(const struct node *n)
{
    struct unserved *list = unserved_new();

    if (n->config->kubernetes.enabled)
        unserved_find(list, snapshot_current(n->hub), UNSERVED_PODS, gs_slice_str(n->config->ns));
    return list;
}

static void
put_present(const struct node *n, struct json_out *j)
{
    struct unserved *pods = find_for_pods(n);

    json_karr(j, "refused");
    put_ports(j, pods);
    put_ports(j, refusals_of(n, UNSERVED_CAPTURE)->list);
    json_arr_end(j);
    unserved_free(pods);
}

/* The kernel refuses these connections, so no node counts them. The commands that show requests
 * name these services, because they would otherwise look healthy. */
void
api_refused(struct node *n, struct admin_call *call, const struct admin_request *r)
{
    bool mesh = false;

    if (params_switch(call, r, "mesh", &mesh))
        outages_reply(n, call, r, mesh, put_present);
}

void
api_own_outages(struct node *n, struct admin_call *call, const struct admin_request *r)
{
    outages_reply(n, call, r, false, NULL);
}

void
api_capture(struct node *n, struct admin_call *call, const struct admin_request *r)
{
    const struct capture *c = capture_of(n);
    const struct gs_addr proxy_port = n->proxy && config_has_proxy_port(n->config)
                                          ? gs_addr_local(proxy_outbound_addr(n->proxy, 0))
                                          : (struct gs_addr){ 0 };
    struct json_out *j = admin_json(call);

    put_hosts(j, c);
    put_refused(j, n);
    put_instances(j, n, snapshot_current(n->hub));
    json_kstr(j, "range",
              gs_arena_printf(r->arena, "%s/%u", GS_ADDR_IP_TEXT_OF(&c->book.range), c->book.bits));
    json_kstr(j, "listener", c->listener.family ? GS_ADDR_TEXT_OF(&c->listener) : NULL);
    json_kstr(j, "proxy_port", proxy_port.family ? GS_ADDR_TEXT_OF(&proxy_port) : NULL);
    json_kbool(j, "used", snapshot_current(n->hub)->addresses != NULL);
    json_ku64(j, "without_address", c->without_address);
    json_ku64(j, "without_guard", c->without_guard);
    json_kstr(j, "not_saved", c->save_error.text[0] ? c->save_error.text : NULL);
    json_kbool(j, "kubernetes", n->config->kubernetes.enabled);
    json_key(j, "process");
    if (c->status)
        json_tree(j, c->status);
    else
        json_nil(j);
    admin_json_send(call);
}

/* ---- check ---- */

/* This is no warning, because a Service that nobody calls may be scaled to zero on purpose. */
static void
put_unserved(struct check_lines *l, const struct node *n)
{
    struct unserved *list = find_for_pods(n);
    const char *names = "";
    size_t count = 0;

    GS_MAP_LOCAL(named, 0);
    GS_VEC_EACH(const struct unserved_port, p, list) {
        struct gs_slice name =
            GS_ARENA_SLICE(&list->arena, "%.*s.%.*s", GS_SLICE_FMT(p->name), GS_SLICE_FMT(p->ns));

        if (!gs_map_put(&named, name, list) && count++ < NAMES_SHOWN_MAX)
            names = gs_arena_printf(&list->arena, "%s%s%s", names, count > 1 ? ", " : "", name.ptr);
    }
    if (count > NAMES_SHOWN_MAX)
        names = gs_arena_printf(&list->arena, "%s and %zu more", names, count - NAMES_SHOWN_MAX);
    if (count > 0)
        check_put(l, "pods", "unserved", CHECK_OK, NULL,
                  "without a ready endpoint, so calls are refused and not counted: %s", names);
    unserved_free(list);
}

static void
put_findings(struct check_lines *l, const struct node *n)
{
    put_unserved(l, n);
    for (enum unserved_scope scope = 0; scope < UNSERVED_SCOPES; scope++) {
        const struct refusals *r = refusals_of(n, scope);
        bool in_pods = r->scope == UNSERVED_PODS;
        const char *group = in_pods ? "pods" : "capture";

        if (r->state == REFUSALS_OVERDUE)
            check_put(l, group, "refusals", CHECK_WARNING,
                      in_pods ? "if this lasts, delete the gossamer pod of this node"
                              : "sudo systemctl restart gossamer-capture",
                      "the list of refused services may be outdated: the privileged process "
                      "hangs");
        else if (r->list && r->list->omitted > 0)
            check_put(l, group, "refusals", CHECK_WARNING,
                      "delete unused services; see gossamer capture show",
                      "too many addresses have no endpoint, so connect() succeeds at %zu of them",
                      r->list->omitted);
        else if (r->list && r->list->count > 0 && !in_pods)
            check_put(l, group, "refusals", CHECK_OK, NULL,
                      "addresses that refuse connect() for lack of an endpoint: %zu; see gossamer "
                      "capture show",
                      r->list->count);
    }
}

/* ---- analyze ---- */

static void
note_host(struct gs_problems *problems, struct gs_map *noted, struct gs_slice host)
{
    if (plan_allows_name(host) || gs_map_put(noted, host, noted))
        return;
    GS_PROBLEM(problems, GS_SEV_NOTE, CODE_POLICY_NOT_CAPTURED,
               "calls to %.*s need the proxy port: capture covers only single "
               "labels, and names that end in .mesh or .svc.cluster.local",
               GS_SLICE_FMT(host));
    gs_problem_hint(problems,
                    "set http_proxy for its callers, or use a name of `gossamer capture show`");
}

/* Adds a note to `problems` for each name of a service, and each host of a VirtualService, that
 * applications cannot reach through capture. A host such as web.shop gets no note if it stands for
 * a service, because that service has other names that work. */
static void
analyze(const struct node *n, struct gs_problems *problems)
{
    const struct snapshot *root = snapshot_current(n->hub);
    struct model_object o;
    GS_MAP_LOCAL(noted, 0);

    SNAPSHOT_EACH_SERVICE(s, root)
        note_host(problems, &noted, s->name);
    for (size_t at = 0; model_next_object(n->model, &at, &o);) {
        for (size_t i = 0;
             o.kind == POLICY_VIRTUAL_SERVICE && o.active && i < o.active->vs.hosts.count; i++) {
            struct gs_slice host = o.active->vs.hosts.items[i].text;

            if (!snapshot_has_served(root, host, o.ns) && !gs_slice_ends(host, GS_SLICE(".svc")))
                note_host(problems, &noted, host);
        }
    }
}

static void
check_name(const void *self, const char *name, struct gs_problems *problems)
{
    const struct capture *c = self;

    if (!c->process || plan_allows_name(gs_slice_str(name)))
        return;
    GS_PROBLEM(problems, GS_SEV_WARNING, CODE_POLICY_NOT_CAPTURED,
               "calls to %s need the proxy port: capture leaves names with dots to the DNS", name);
    gs_problem_hint(problems, "gossamer capture show lists the names that work");
}

/* ---- the features ---- */

static void
on_flush(void *self, const struct model_flush_result *f GS_UNUSED)
{
    capture_on_change(self);
}

const struct feature capture_feature = {
    .name = "capture",
    .stage = FEATURE_HAS_MODEL,
    .create = capture_new,
    .on_flush = on_flush,
    .stop = capture_stop,
    .free = capture_free,
    .applied_seq = guarding_applied_seq,
    .when_named = capture_when_named,
    .check_name = check_name,
    .each_direct = direct_each,
    .analyze = analyze,
};

static void *
new_refusals(struct node *n GS_UNUSED)
{
    return gs_calloc(UNSERVED_SCOPES, sizeof(struct refusals));
}

const struct feature refusals_feature = {
    .name = "refusals",
    .stage = FEATURE_HAS_LOOP,
    .create = new_refusals,
    .free = gs_free,
    .applied_seq = refusals_advance,
    .put_findings = put_findings,
};
