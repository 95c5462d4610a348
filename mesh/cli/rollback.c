/* rollback.c - `gossamer rollback` restores a previous version of an object. It fetches that
 * version's manifest from the node, and applies it as a new version. The apply is conditional on
 * the current version, so it is refused if someone else changes the object meanwhile.
 * For a service, start reading at roll_back_service(). */
#include <gossamer/base/json_out.h>
#include <gossamer/limits/api.h>

#include "mesh/cli/change.h"
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/model/records/codes.h"

#define DECISION_S 5 /* a rollout writes its weights within this time of its decision */

struct rollback {
    struct change change;
    const char *kind, *name, *to;
};

static const char *
history_hint(const struct rollback *r, const char *more)
{
    return gs_arena_printf(
        &r->change.ask->arena, "gossamer get %s %s%s%s --history lists the versions%s", r->kind,
        r->name, r->change.ns ? " -n " : "", r->change.ns ? r->change.ns : "", more);
}

/* Does this version name a subset that nothing defines? */
static bool
lacks_subset(const struct rollback *r, const char *path, const char *version)
{
    struct ask *a = r->change.ask;
    const char *trial =
        ask_param(a, "/api/v1/apply?dry_run=true&force=true", "namespace", r->change.ns);
    const struct tree *list;
    struct gs_why why;

    if (ask_try(a, "GET", ask_param(a, path, "version", version), GS_SLICE_NONE, ASK_MS, &why) !=
            GS_E_OK ||
        ask_try(a, "POST", trial, a->body, ASK_MS, &why) != GS_E_OK)
        return false; /* the real request reports the error */
    list = tree_list(a->root, "applied");
    list = tree_list(list->count > 0 ? list->items[0] : NULL, "warnings");
    for (size_t i = 0; i < list->count; i++) {
        if (tree_is(list->items[i], "code", CODE_POLICY_SUBSET)) {
            (void)fprintf(stderr, "skipping version %s: %s\n",
                          ask_short_version(&a->arena, version),
                          tree_text_or(list->items[i], "message", "?"));
            return true;
        }
    }
    return false;
}

static bool
is_wanted(const struct rollback *r, const char *version)
{
    return strcmp(version, r->to) == 0 ||
           strncmp(ask_short_version(&r->change.ask->arena, version), r->to, strlen(r->to)) == 0;
}

/* Chooses the version to restore. With --to, that is the given one, in full or as the beginning of
 * its short form. Otherwise it is the latest earlier version that has not lost a conflict and can
 * take effect. Returns NULL after it has printed an error. */
static const char *
choose(struct rollback *r, const char *path, const struct tree *list)
{
    const char *found = NULL, *hint;

    for (size_t i = r->to ? 0 : 1; i < list->count && (r->to || !found); i++) {
        const struct tree *at = list->items[i];
        const char *version = tree_text(at, "version");

        if (!version || tree_is(at, "state", "deleted") ||
            (r->to ? !is_wanted(r, version)
                   : tree_is(at, "conflict", "true") || lacks_subset(r, path, version)))
            continue;
        if (found) {
            (void)cli_fail(CLI_USAGE, "type more of the version",
                           "rollback: several versions begin with %s", r->to);
            return NULL;
        }
        found = version;
    }
    if (found)
        return found;
    hint = history_hint(r, "");
    if (!r->to && list->count == 1 && tree_text(list->items[0], "weights"))
        hint = gs_arena_printf(&r->change.ask->arena,
                               "to move all requests: gossamer split SERVICE VERSION=100%s%s",
                               r->change.ns ? " -n " : "", r->change.ns ? r->change.ns : "");
    if (r->to)
        (void)cli_fail(CLI_USAGE, hint, "rollback: %s %s has no version %s", r->kind, r->name,
                       r->to);
    else
        (void)cli_fail(CLI_REFUSED, hint, "rollback: %s %s has no previous version%s", r->kind,
                       r->name, list->count > 1 ? " that can take effect" : "");
    return NULL;
}

static int
roll_back(struct rollback *r)
{
    struct ask *a = r->change.ask;
    const char *path = ask_object(a, r->kind, r->change.ns, r->name);
    enum cli_format format = a->format;
    const struct tree *list;
    const char *version;
    int code;

    a->format = CLI_TABLE; /* -o applies only to the final result, not to these lookups */
    code = ask_get(a, ask_param(a, path, "history", "true"));
    if (code != CLI_GO_ON)
        return code;
    list = tree_list(a->root, "history");
    version = choose(r, path, list);
    if (!version)
        return r->to ? CLI_USAGE : CLI_REFUSED;
    if (!r->change.if_version)
        r->change.if_version = tree_is(list->items[0], "state", "deleted")
                                   ? "0"
                                   : tree_text(list->items[0], "version");
    code = ask_get(a, ask_param(a, path, "version", version));
    if (code != CLI_GO_ON)
        return code;
    for (size_t i = 0; format == CLI_TABLE && i < list->count; i++) {
        if (tree_is(list->items[i], "version", version) && tree_text(list->items[i], "weights"))
            (void)printf("weights of that version: %s\n", tree_text(list->items[i], "weights"));
    }
    a->format = format;
    path = ask_param(a, "/api/v1/apply?settle=true", "namespace", r->change.ns);
    return change_request(&r->change, "POST", path, a->body);
}

/* ---- a service ---- */

static double
weight_of(const struct tree *weights, const char *subset)
{
    double sum = 0;

    GS_VEC_EACH_POINTER(const struct tree, w, weights)
        sum += !subset || tree_is(w, "subset", subset) ? tree_number(w, "weight") : 0;
    return sum;
}

static void
put_weight(struct json_out *j, const char *subset, double weight)
{
    json_obj(j);
    json_kstr(j, "subset", subset);
    json_ku64(j, "weight", (uint64_t)weight);
    json_obj_end(j);
}

static void
open_request(const struct rollback *r, struct json_out *j)
{
    json_obj(j);
    json_kstr(j, "service", r->name);
    json_kstr_optional(j, "namespace", r->change.ns);
}

static int
abort_rollout(struct rollback *r)
{
    GS_BUF_LOCAL(body, ADMIN_BODY_MAX);
    struct json_out j = { &body };

    open_request(r, &j);
    json_obj_end(&j);
    r->change.decision = "aborted";
    return change_request(&r->change, "POST", "/api/v1/rollouts/abort", gs_buf_slice(&body));
}

/* Splits as in `wanted`, or gives all requests to `only`. A split leaves the rest of 100 to the
 * versions that it does not name, so those that have requests now are named with 0. */
static int
split_again(struct rollback *r, const struct tree *now, const struct tree *wanted, const char *only)
{
    struct gs_arena *a = &r->change.ask->arena;
    const char *text = only ? gs_arena_printf(a, " %s=100", only) : "";
    GS_BUF_LOCAL(body, ADMIN_BODY_MAX);
    struct json_out j = { &body };

    open_request(r, &j);
    json_karr(&j, "weights");
    if (only)
        put_weight(&j, only, 100);
    for (size_t i = 0; !only && i < wanted->count; i++) {
        const char *subset = tree_text(wanted->items[i], "subset");

        if (weight_of(wanted, subset) == 0)
            continue;
        put_weight(&j, subset, weight_of(wanted, subset));
        text = gs_arena_printf(a, "%s %s=%.0f", text, subset, weight_of(wanted, subset));
    }
    for (size_t i = 0; !only && i < now->count; i++) {
        const char *subset = tree_text(now->items[i], "subset");

        if (subset && weight_of(now, subset) > 0 && weight_of(wanted, subset) == 0)
            put_weight(&j, subset, 0);
    }
    json_arr_end(&j);
    json_obj_end(&j);
    r->change.heading = gs_arena_printf(a, "%s goes back to%s", r->name, text);
    return change_request(&r->change, "POST", "/api/v1/split", gs_buf_slice(&body));
}

/* Is the end of this rollout the last change of the weights, and has `version` all requests? After
 * a restore, no other change is known. */
static bool
has_decided(const struct tree *rollout, const struct tree *split, const char *version)
{
    const struct tree *all = tree_list(rollout, "decisions"), *now = tree_list(split, "weights");

    return version && all->count > 0 && weight_of(now, version) == weight_of(now, NULL) &&
           (!tree_find(split, "previous") ||
            tree_number(split, "changed_ms") / 1000 <=
                tree_number(all->items[all->count - 1], "time") + DECISION_S);
}

/* Deletes the route that `split` has made up, and the DestinationRule if it has made that up
 * too. */
static int
undo_first_split(struct rollback *r, const char *service)
{
    struct ask *a = r->change.ask;
    const char *rule = ask_object(a, "DestinationRule", r->change.ns,
                                  gs_arena_printf(&a->arena, "%s-versions", r->name));
    struct gs_why why;
    int code;

    r->change.heading = gs_arena_printf(&a->arena, "%s goes back to no weights", service);
    code = change_request(&r->change, "DELETE", ask_object(a, r->kind, r->change.ns, r->name),
                          GS_SLICE_NONE);
    if (code == CLI_GOOD && !r->change.dry_run &&
        ask_try(a, "DELETE", ask_param(a, rule, "only_generated", "true"), GS_SLICE_NONE,
                2 * ASK_MS, &why) != GS_E_OK)
        (void)fprintf(stderr, "warning: its DestinationRule may be left: %s\n", why.text);
    return code;
}

/* The previous route has named no versions, so a split cannot bring it back. */
static int
restore_route(struct rollback *r, const struct tree *split)
{
    const struct tree *route = tree_find(split, "route");
    const char *override = tree_text(split, "override"), *service = r->name;
    struct ask *a = r->change.ask;

    r->kind = tree_text_or(route, "kind", "?");
    r->name = tree_text_or(route, "name", "?");
    r->change.ns = tree_text(route, "namespace");
    r->to = tree_text(split, "previous_version");
    if (r->to)
        return roll_back(r);
    if (override && tree_list(split, "previous")->count > 0)
        return change_request(&r->change, "DELETE",
                              ask_object(a, "WeightOverride", r->change.ns, override),
                              GS_SLICE_NONE);
    if (tree_is(route, "generated", "true") && tree_find(split, "previous"))
        return undo_first_split(r, service);
    return cli_fail(CLI_REFUSED,
                    gs_arena_printf(&a->arena, "gossamer split %s VERSION=100", service),
                    "rollback: no earlier weights of %s are known", service);
}

/* The steps of a rollout count as one change. So after a promotion, the stable version gets all
 * requests, and after a rollback, nothing goes back to the canary. */
static int
roll_back_service(struct rollback *r)
{
    struct ask *a = r->change.ask;
    enum cli_format format = a->format;
    const struct tree *split, *rollout, *previous;
    int code;

    a->format = CLI_TABLE;
    ask_split_service(a, &r->name, &r->change.ns);
    if ((code = list_get(a, "/api/v1/split", r->name, r->change.ns)) != CLI_GO_ON)
        return code;
    split = a->root;
    if ((code = list_get(a, "/api/v1/rollouts", r->name, r->change.ns)) != CLI_GO_ON)
        return code;
    a->format = format;
    rollout = tree_list(a->root, "rollouts");
    rollout = rollout->count > 0 ? rollout->items[0] : NULL;
    previous = tree_list(split, "previous");
    if (gs_slice_among(gs_slice_str(tree_text_or(rollout, "state", "-")), "pending running paused"))
        return abort_rollout(r);
    if (tree_is(rollout, "state", "promoted") && tree_text(rollout, "stable") &&
        has_decided(rollout, split, tree_text(rollout, "canary")))
        return split_again(r, NULL, NULL, tree_text(rollout, "stable"));
    if (!tree_is(rollout, "state", "promoted") &&
        has_decided(rollout, split, tree_text(rollout, "stable"))) {
        if (!ask_print_json(a))
            (void)printf("nothing changed: the rollout has ended, and %s has all requests again\n",
                         tree_text(rollout, "stable"));
        return CLI_GOOD;
    }
    if (previous->count > 0 && GS_ALL(i, previous->count, tree_text(previous->items[i], "subset")))
        return split_again(r, tree_list(split, "weights"), previous, NULL);
    return restore_route(r, split);
}

/* ---- the command ---- */

static struct rollback given;

static const struct cli_option options[] = {
    { 0, "to", CLI_TEXT, &given.to, "VERSION", "version, as get shows it (the previous)" },
    CHANGE_OPTIONS(given.change),
};

static int
run(struct invocation *in)
{
    given.change.ask = &in->ask;
    given.name = in->operands[in->count - 1];
    if (in->count == 1 && given.to)
        return cli_fail(CLI_USAGE, "gossamer split SERVICE VERSION=100",
                        "rollback: --to is for the version of an object, not of a service");
    if (in->count == 1)
        return roll_back_service(&given);
    given.kind = in->operands[0];
    return roll_back(&given);
}

const struct command cmd_rollback = {
    .name = "rollback",
    .summary = "abort a rollout, undo a split, or restore an object's previous version",
    .help = "For a service, abort its rollout if one runs. Otherwise undo the last change of its\n"
            "weights; a whole rollout counts as one. A second rollback undoes the first, but\n"
            "never returns to a version whose rollout was aborted or rolled back.\n\n"
            "For an object, restore its previous version, as a new version. This also restores a\n"
            "deleted object. A version that names an undefined subset is skipped.\n"
            "gossamer get KIND NAME --history lists the versions.",
    .example = "gossamer rollback web\n"
               "gossamer rollback virtualservice web --to 3",
    .operands = { "SERVICE[.NS] | KIND NAME", 1, 2 },
    CLI_OPTIONS(options),
    .run = run,
};
