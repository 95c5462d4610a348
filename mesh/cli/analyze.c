/* analyze.c - `gossamer analyze` reports problems of the routing policy. With files, it analyzes
 * their manifests in this process, and needs no node. Without files, it asks the node about the
 * policy in use. The findings are the command's data, so they go to standard output. */
#include <gossamer/base/json_out.h>
#include <gossamer/model.h>
#include <gossamer/limits/api.h>
#include <gossamer/policy.h>

#include "mesh/node/api/edit.h"
#include "mesh/node/api/server.h"
#include "mesh/cli/command.h"
#include "mesh/cli/files.h"

#define OUTPUT_BYTES_MAX (8u << 20)

static void
read_file(struct manifest *m, struct gs_problems *problems, const struct files_item *f,
          struct manifest_options o)
{
    struct tree_docs docs;
    GS_ARENA_LOCAL(arena, 65536);

    o.file = f->name;
    if (manifest_skip_file(m, f->bytes, &o, problems))
        return;
    if (tree_parse_manifests(f->bytes, f->name, &arena, &docs, problems) == GS_E_OK &&
        manifest_read(m, &docs, &o, problems) != GS_E_OK)
        GS_ASSERT(problems->errors > 0);
}

static void
put_count(struct gs_buf *out, const char *separator, size_t count, const char *noun)
{
    (void)gs_buf_printf(out, "%s%zu %s%s", separator, count, noun, count == 1 ? "" : "s");
}

static void
print_findings(const struct manifest *m, const struct gs_problems *problems, enum cli_format format)
{
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);

    if (format == CLI_JSON || format == CLI_YAML) {
        struct json_out j = { &out };
        json_obj(&j);
        admin_problems_json(&j, problems);
        json_ku64(&j, "objects", m->count);
        json_ku64(&j, "skipped", m->skipped_count);
        json_obj_end(&j);
        cli_print_json(format, gs_buf_slice(&out));
    } else {
        cli_problems_print(problems, &out);
        put_count(&out, "", m->count, "object");
        put_count(&out, ", ", problems->errors, "error");
        put_count(&out, ", ", problems->warnings, "warning");
        if (m->skipped_count > 0)
            (void)gs_buf_printf(&out, ", %zu skipped", m->skipped_count);
        (void)gs_buf_put_str(&out, "\n");
        cli_print_lines(stdout, gs_buf_cstr(&out));
    }
}

static int
analyze_files(const struct files *f, struct manifest_options o, enum cli_format format)
{
    GS_PROBLEMS_LOCAL(problems);
    struct manifest m;
    int code;

    manifest_init(&m);
    m.factor = f->bytes > ADMIN_BODY_MAX ? APPLY_BULK_FACTOR : 1;
    for (size_t i = 0; i < f->count; i++)
        read_file(&m, &problems, &f->items[i], o);
    /* Do this even if some documents have errors, because the valid ones may conflict with each
     * other. */
    model_analyze_files((const struct policy_object *const *)m.objects, m.count, &problems);
    edit_refuse_mistakes(NULL,
                         &(struct model_change){ (const struct policy_object *const *)m.objects,
                                                 m.count, .force = true },
                         &problems);
    print_findings(&m, &problems, format);
    code = problems.errors > 0 ? CLI_REFUSED : CLI_GOOD;
    manifest_fini(&m);
    return code;
}

static int
analyze_node(struct ask *a)
{
    int code = ask_get(a, "/api/v1/analyze");

    if (code == CLI_GO_ON) {
        if (!ask_print_json(a) && ask_print_findings(a->root, "errors", stdout) +
                                          ask_print_findings(a->root, "warnings", stdout) ==
                                      0)
            (void)printf("the routing policy has no problems\n");
        if (a->format != CLI_JSON && a->format != CLI_YAML)
            (void)ask_print_findings(a->root, "notes", stdout);
        code = tree_list(a->root, "errors")->count > 0 ? CLI_REFUSED : CLI_GOOD;
    }
    return code;
}

static struct {
    struct cli_texts names;
    const char *ns;
    bool allow_unsupported, recursive;
} given;

static const struct cli_option options[] = {
    { 'f', "file", CLI_TEXTS, &given.names, "FILE", "file, folder, or - for standard input" },
    FILES_RECURSIVE_OPTION(given.recursive),
    { 'n', "namespace", CLI_TEXT, &given.ns, "NS", "namespace for the files (default)" },
    FILES_UNSUPPORTED_OPTION(given.allow_unsupported),
};

static int
analyze(struct invocation *in)
{
    const struct manifest_options o = { .ns = gs_slice_str(given.ns ? given.ns : "default"),
                                        .only_ns = given.ns != NULL,
                                        .allow_unsupported = given.allow_unsupported };
    bool has_files = in->count > 0 || given.names.count > 0;
    struct files files;
    int code;

    if (!has_files && (given.ns || given.allow_unsupported))
        return cli_fail(CLI_USAGE, "gossamer analyze, for all namespaces of the node",
                        "analyze: %s needs files", given.ns ? "-n" : "--allow-unsupported");
    if (!has_files)
        return analyze_node(&in->ask);
    files_init(&files);
    files.allow_unsupported = o.allow_unsupported;
    files.recursive = given.recursive;
    code = files_add_all(&files, "analyze", &given.names, in->operands, in->count);
    if (code == CLI_GO_ON)
        code = analyze_files(&files, o, in->ask.format);
    files_fini(&files);
    return code;
}

const struct command cmd_analyze = {
    .name = "analyze",
    .summary = "find problems of the routing policy, or of files",
    .help = "Report problems of the manifests in these files; this needs no node. Without\n"
            "files, report problems of the routing policy that the node uses. Exits with 1 if\n"
            "there are errors.",
    .example = "gossamer analyze -R -f policy/",
    .operands = { "[FILE...]", 0, CLI_TEXTS_MAX },
    CLI_OPTIONS(options),
    .run = analyze,
};
