/* rollback.c - `gossamer rollback` restores a previous version of an object. It fetches that
 * version's manifest from the node, and applies it as a new version. The apply is conditional on
 * the current version, so it is refused if someone else changes the object meanwhile. */
#include "mesh/cli/change.h"
#include "mesh/cli/command.h"
#include "mesh/model/records/codes.h"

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

static struct rollback given;

static const struct cli_option options[] = {
    { 0, "to", CLI_TEXT, &given.to, "VERSION", "version, as get shows it (the previous)" },
    CHANGE_OPTIONS(given.change),
};

static int
run(struct invocation *in)
{
    given.change.ask = &in->ask;
    given.kind = in->operands[0];
    given.name = in->operands[1];
    return roll_back(&given);
}

const struct command cmd_rollback = {
    .name = "rollback",
    .summary = "restore the previous version of an object",
    .help = "Restore the previous version of an object, as a new version. A second rollback\n"
            "undoes the first. This also restores a deleted object. A version that names an\n"
            "undefined subset is skipped. KIND is as for gossamer get.\n"
            "gossamer get KIND NAME --history lists the versions.",
    .operands = { "KIND NAME", 2, 2 },
    CLI_OPTIONS(options),
    .run = run,
};
