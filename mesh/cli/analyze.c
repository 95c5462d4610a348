/* analyze.c - `gossamer analyze`: problems of manifests in files, without a node; or of the policy
 * that a node has. The findings are the data, so they go to standard output. */
#include <gossamer/base/json_out.h>
#include <gossamer/model.h>
#include <gossamer/policy.h>

#include "mesh/api/server.h"
#include "mesh/cli/files.h"

#define OUTPUT_BYTES_MAX (8u << 20)

static void
read_file(struct manifest *m, struct gs_problems *problems, const struct files_item *f,
          struct manifest_options o)
{
    struct tree_docs docs;
    struct gs_arena arena;

    o.file = f->name;
    if (manifest_skip_file(m, f->bytes, &o, problems))
        return;
    gs_arena_init(&arena, NULL, 0, 65536);
    if (tree_parse_yaml(f->bytes, f->name, &arena, &docs, problems) == GS_E_OK &&
        manifest_read(m, &docs, &o, problems) != GS_E_OK)
        GS_ASSERT(problems->errors > 0);
    gs_arena_fini(&arena);
}

static void
print_findings(const struct manifest *m, const struct gs_problems *problems, enum cli_format format)
{
    struct json_out j;
    struct gs_buf out;

    gs_buf_init(&out, OUTPUT_BYTES_MAX);
    if (format == CLI_JSON || format == CLI_YAML) {
        json_init(&j, &out);
        json_obj(&j);
        admin_problems_json(&j, problems);
        json_ku64(&j, "objects", m->count);
        json_ku64(&j, "skipped", m->skipped_count);
        json_obj_end(&j);
        cli_print_json(format, gs_buf_slice(&out));
    } else {
        cli_problems_print(problems, &out);
        (void)gs_buf_printf(&out, "%zu object%s, %zu error%s, %zu warning%s", m->count,
                            m->count == 1 ? "" : "s", problems->errors,
                            problems->errors == 1 ? "" : "s", problems->warnings,
                            problems->warnings == 1 ? "" : "s");
        if (m->skipped_count > 0)
            (void)gs_buf_printf(&out, ", %zu skipped", m->skipped_count);
        (void)gs_buf_put_str(&out, "\n");
        cli_print(gs_buf_slice(&out));
    }
    gs_buf_fini(&out);
}

static int
analyze_files(const struct files *f, struct manifest_options o, enum cli_format format)
{
    struct gs_problems problems;
    struct manifest m;
    int code;

    manifest_init(&m);
    gs_problems_init(&problems);
    for (size_t i = 0; i < f->count; i++)
        read_file(&m, &problems, &f->items[i], o);
    /* Also when some documents have errors: the others may have problems with each other. */
    model_analyze_files((const struct policy_object *const *)m.objects, m.count, &problems);
    print_findings(&m, &problems, format);
    code = problems.errors > 0 ? CLI_REFUSED : CLI_GOOD;
    gs_problems_fini(&problems);
    manifest_fini(&m);
    return code;
}

static int
analyze_node(struct ask *a)
{
    int code;

    ask_open(a);
    code = ask_node(a, "GET", "/api/v1/analyze", GS_SLICE_NONE, ASK_MS);
    if (code == CLI_GO_ON) {
        if (!ask_print_json(a) && ask_print_findings(a->root, "errors", stdout) +
                                          ask_print_findings(a->root, "warnings", stdout) ==
                                      0)
            (void)printf("the routing policy has no problems\n");
        if (a->format != CLI_JSON && a->format != CLI_YAML)
            (void)ask_print_findings(a->root, "notes", stdout);
        code = ask_list(a->root, "errors")->count > 0 ? CLI_REFUSED : CLI_GOOD;
    }
    return ask_close(a, code);
}

int
cmd_analyze(int argc, char **argv)
{
    struct ask a = { .format = CLI_TABLE };
    struct cli_texts names = { .count = 0 };
    const char *ns = NULL;
    struct manifest_options o = { NULL };
    const struct cli_option table[] = {
        { 'f', "file", CLI_TEXTS, &names, "FILE", "file, folder, or - for standard input", { 0 } },
        { 'n', "namespace", CLI_TEXT, &ns, "NS", "namespace for the files (default)", { 0 } },
        FILES_UNSUPPORTED_OPTION(o.allow_unsupported),
        ASK_OPTIONS(a),
    };
    const struct cli_command cmd = {
        .name = "analyze",
        .operands = "[FILE...]",
        .help = "Report problems of the manifests in these files; this needs no node. Without\n"
                "files, report problems of the routing policy that the node uses. Exits with 1 if\n"
                "there are errors.",
        .options = table,
        .option_count = GS_COUNT(table),
        .operands_max = CLI_TEXTS_MAX,
    };
    struct files files;
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    if (operands == 0 && names.count == 0 && (ns || o.allow_unsupported))
        return cli_fail(CLI_USAGE, "gossamer analyze, for all namespaces of the node",
                        "analyze: %s needs files", ns ? "-n" : "--allow-unsupported");
    if (operands == 0 && names.count == 0)
        return analyze_node(&a);
    o.ns = gs_slice_str(ns ? ns : "default");
    o.only_ns = ns != NULL;
    files_init(&files);
    files.allow_unsupported = o.allow_unsupported;
    code = files_add_all(&files, "analyze", &names, argv + 1, operands);
    if (code == CLI_GO_ON)
        code = analyze_files(&files, o, a.format);
    files_fini(&files);
    return code;
}
