/* backup.c - `gossamer backup` and `gossamer restore`. Both decode the file themselves, so that a
 * backup is known to be readable before it replaces the last one. */
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/api.h>

#include "mesh/cli/change.h"
#include "mesh/cli/command.h"
#include "mesh/features/backup/file.h"

#define WAIT_MS 120000

static const char *
counted(struct gs_arena *a, size_t count, const char *noun)
{
    return gs_arena_printf(a, "%zu %s%s", count, noun, count == 1 ? "" : "s");
}

static const char *
contents(struct gs_arena *a, const struct backup *b)
{
    return gs_arena_printf(a, "%s, %s of cost, the usage of budgets, and %s",
                           counted(a, b->object_count, "object"), counted(a, b->day_count, "day"),
                           counted(a, b->invite_count, "invite"));
}

/* ---- backup ---- */

/* A slip such as `gossamer backup gossamer.yaml` must not destroy that file. */
static bool
may_replace(const char *path)
{
    char first[32];
    size_t len;
    FILE *f;

    if (!gs_file_exists(path))
        return true;
    if (gs_file_mode(path) == 0 || !(f = fopen(path, "re")))
        return false;
    len = fread(first, 1, sizeof(first), f);
    (void)fclose(f);
    return len == 0 || backup_has_heading(gs_slice(first, len));
}

static void
print_saved(struct ask *a, const char *path, const struct backup *b)
{
    GS_BUF_LOCAL(text, 2 * PATH_MAX + 1024);
    struct json_out j = { &text };

    if (a->format != CLI_JSON && a->format != CLI_YAML) {
        cli_printf("%s has %s\n", path, contents(&a->arena, b));
        cli_printf("it has no key; keep that apart: gossamer keys export\n");
        return;
    }
    json_obj(&j);
    json_kstr(&j, "file", path);
    backup_put_summary(b, &j);
    json_obj_end(&j);
    cli_print_json(a->format, gs_buf_slice(&text));
}

static int
save(struct invocation *in)
{
    struct ask *a = &in->ask;
    const char *path = in->operands[0];
    bool is_stdout = strcmp(path, "-") == 0 || gs_file_standard_fd(path) == STDOUT_FILENO;
    struct gs_why why;
    struct backup b;
    int code;

    if (is_stdout && isatty(STDOUT_FILENO))
        return cli_fail(CLI_USAGE, "name a file, or redirect the output",
                        "backup: the file is binary, and standard output is a terminal");
    if (!is_stdout && !may_replace(path))
        return cli_fail(CLI_REFUSED, "name a new file", "backup: %s exists, and is no backup",
                        path);
    if ((code = ask_bytes(a, "/api/v1/backup", WAIT_MS)) != CLI_GO_ON)
        return code;
    if (backup_read(a->body, &a->arena, &b, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, "gossamer version", "backup: the node's file %s", why.text);
    if (is_stdout)
        cli_print(a->body);
    else if (gs_file_write(path, a->body, &why) == GS_E_OK)
        print_saved(a, path, &b);
    else
        return cli_fail(CLI_REFUSED, NULL, "backup: %s", why.text);
    return CLI_GOOD;
}

const struct command cmd_backup = {
    .name = "backup",
    .summary = "save policy, cost and the usage of budgets in a file",
    .help = "Save the policy of the mesh, the results of rollouts, the cost of each day, the\n"
            "usage of budgets, and the list of invites. The file has no key, but it names\n"
            "users, so only its owner may read it. - is standard output.",
    .example = "gossamer backup mesh.backup",
    .operands = { "FILE", 1, 1 },
    .run = save,
};

/* ---- restore ---- */

static struct change change;

static const struct cli_option options[] = { CHANGE_HOW_OPTIONS(change) };

static int
restore(struct invocation *in)
{
    struct ask *a = change.ask = &in->ask;
    bool is_stdin = strcmp(in->operands[0], "-") == 0;
    const char *name = is_stdin ? "standard input" : in->operands[0];
    GS_BUF_LOCAL(file, BACKUP_BYTES_MAX);
    char time[GS_TIME_TEXT];
    struct gs_why why;
    struct backup b;

    if (gs_file_read(is_stdin ? "/dev/stdin" : name, GS_FILE_ANY, &file, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "restore: %s: %s", name, why.text);
    if (backup_read(gs_buf_slice(&file), &a->arena, &b, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED,
                        backup_has_heading(gs_buf_slice(&file)) || file.len == 0
                            ? "use another copy; nothing was changed"
                            : "for manifests, use gossamer apply -f FILE",
                        "restore: %s %s", name, why.text);
    change.heading = gs_arena_printf(&a->arena, "%s the backup of %s: %s",
                                     change.dry_run ? "would restore" : "restored",
                                     gs_time_text(b.made_ms, time), contents(&a->arena, &b));
    return change_request(&change, "POST", "/api/v1/restore", gs_buf_slice(&file));
}

const struct command cmd_restore = {
    .name = "restore",
    .summary = "put a backup back",
    .help = "Restore a file of gossamer backup, on any full node. If the file is damaged or the\n"
            "change is refused, nothing changes. - is standard input.\n\n"
            "The objects of the backup replace those with their names, and others stay. A\n"
            "rollout that had ended stays ended. Cost and the usage of budgets are merged, so\n"
            "nothing counts twice, and the command can be repeated.",
    .example = "gossamer restore mesh.backup",
    .operands = { "FILE", 1, 1 },
    CLI_OPTIONS(options),
    .run = restore,
};
