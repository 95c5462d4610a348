/* split.c - `gossamer split` sets the shares of the subsets of a service. It sends the operands,
 * such as v1=90 v2=10, as JSON, and the node finds or creates the route. */
#include <gossamer/base/json_out.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/services.h>
#include <gossamer/model.h>

#include "mesh/cli/change.h"
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

static int
write_request(const struct change *c, const char *service, char **operands, struct gs_buf *out)
{
    struct split_weight w;
    struct gs_why why;

    struct json_out j = { out };
    json_obj(&j);
    json_kstr(&j, "service", service);
    json_kstr_optional(&j, "namespace", c->ns);
    json_karr(&j, "weights");
    for (int i = 1; operands[i]; i++) {
        if (split_weight_parse(gs_slice_str(operands[i]), &w, &why) != GS_E_OK)
            return cli_fail(CLI_USAGE, "gossamer split SERVICE v1=90 v2=10", "split: %s", why.text);
        json_obj(&j);
        json_kslice(&j, "subset", w.subset);
        json_ku64(&j, "weight", w.weight);
        json_obj_end(&j);
    }
    json_arr_end(&j);
    json_obj_end(&j);
    return CLI_GO_ON;
}

static int
show(struct ask *a, const char *service, const char *ns)
{
    static const char *const headers[] = { "VERSION", "WEIGHT", "SHARE" };
    int code = list_get(a, "/api/v1/split", service, ns);
    const struct tree *all = tree_list(a->root, "weights"), *route = tree_find(a->root, "route");
    GS_BUF_LOCAL(out, ADMIN_BODY_MAX);
    struct cli_table t;
    double total = 0;

    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    if (all->count == 0) {
        (void)printf("%s has no weights, so all its versions get requests\n", service);
        return code;
    }
    GS_VEC_EACH_POINTER(const struct tree, w, all)
        total += tree_number(w, "weight");
    cli_table_init(&t, headers, GS_COUNT(headers));
    GS_VEC_EACH_POINTER(const struct tree, w, all) {
        double share = total > 0 ? tree_number(w, "weight") / total : 0;

        cli_table_row(&t, (const char *[]){ tree_text(w, "subset") ?: tree_text(w, "host"),
                                            tree_text(w, "weight"),
                                            list_share_text(&a->arena, share) });
    }
    cli_table_render(&t, cli_colour(stdout), &out);
    cli_table_fini(&t);
    cli_print(gs_buf_slice(&out));
    (void)fflush(stdout);
    if (tree_is(a->root, "rollout", "true"))
        (void)fputs("A rollout sets these weights; gossamer rollout status shows it.\n", stderr);
    else
        (void)fprintf(stderr, "These are the weights of %s %s/%s%s.\n",
                      tree_text_or(route, "kind", "?"), tree_text_or(route, "namespace", "?"),
                      tree_text_or(route, "name", "?"),
                      tree_text(a->root, "override") ? ", as a WeightOverride sets them" : "");
    return code;
}

static struct change change;

static const struct cli_option options[] = { CHANGE_OPTIONS(change) };

static int
split(struct invocation *in)
{
    const char *service = in->operands[0];
    GS_BUF_LOCAL(body, ADMIN_BODY_MAX);
    int code;

    change.ask = &in->ask;
    ask_split_service(&in->ask, &service, &change.ns);
    if (in->count == 1)
        return show(&in->ask, service, change.ns);
    code = write_request(&change, service, in->operands, &body);
    if (code == CLI_GO_ON)
        code = change_request(&change, "POST", "/api/v1/split", gs_buf_slice(&body));
    return code;
}

const struct command cmd_split = {
    .name = "split",
    .summary = "split requests between the versions of a service",
    .help = "Split the requests for a service between its versions. These are the subsets of\n"
            "its DestinationRule, or else the values of the label `version`.\n"
            "A version that is not named gets none. This changes the weighted route\n"
            "of the service's VirtualService, or creates one. If an HTTPRoute or GRPCRoute\n"
            "routes the service, name its backends instead; v2 is short for SERVICE-v2.\n"
            "If the route comes from Kubernetes or from apply --applyset, or if it has a\n"
            "WeightOverride already, a WeightOverride applies until the route's own\n"
            "weights, its destinations or the labels of its subsets change. Applying an\n"
            "unchanged file undoes no split. A split ends a running rollout.\n\n"
            "Other rules that lead to the same versions change too. A rule that pins certain\n"
            "callers to one version stays, and a warning names it.\n\n"
            "Without weights, show the present ones.",
    .example = "gossamer split web v1=90 v2=10\n"
               "gossamer split web",
    .operands = { "SERVICE[.NS] [SUBSET=WEIGHT...]", 1, 1 + ROUTE_BACKENDS_MAX },
    CLI_OPTIONS(options),
    .run = split,
};
