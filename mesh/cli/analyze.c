/* analyze.c - `gossamer analyze`: problems of manifests in files, without a node; or of the policy
 * that a node has. The findings are the data, so they go to standard output. */
#include <ctype.h>

#include <gossamer/base/json_out.h>
#include <gossamer/model.h>
#include <gossamer/policy.h>

#include "mesh/api/server.h"
#include "mesh/cli/files.h"
#include "mesh/host/build_text.h"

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

/* ---- SARIF 2.1.0, which code review tools show beside the lines ---- */

static void
open_object(struct json_out *j, const char *key)
{
    json_key(j, key);
    json_obj(j);
}

static void
write_location(struct json_out *j, const struct gs_problem *p)
{
    struct gs_buf uri;

    gs_buf_init(&uri, OUTPUT_BYTES_MAX);
    (void)gs_buf_put_str(&uri, p->file[0] == '/' ? "file://" : "");
    for (const char *c = p->file; *c; c++)
        (void)gs_buf_printf(&uri,
                            isalnum((unsigned char)*c) || strchr("/._-", *c) ? "%c" : "%%%02X",
                            (unsigned char)*c);
    json_obj(j);
    open_object(j, "physicalLocation");
    open_object(j, "artifactLocation");
    json_kslice(j, "uri", gs_buf_slice(&uri));
    json_obj_end(j);
    open_object(j, "region");
    json_ku64(j, "startLine", p->line > 0 ? p->line : 1);
    json_ku64(j, "startColumn", p->column > 0 ? p->column : 1);
    json_obj_end(j);
    json_obj_end(j);
    json_obj_end(j);
    gs_buf_fini(&uri);
}

static void
write_result(struct json_out *j, const struct gs_problem *p)
{
    static const char *const levels[] = {
        [GS_SEV_ERROR] = "error", [GS_SEV_WARNING] = "warning", [GS_SEV_NOTE] = "note"
    };
    struct gs_buf text;

    gs_buf_init(&text, OUTPUT_BYTES_MAX);
    (void)gs_buf_printf(&text, "%s%s%s%s%s", p->field ? p->field : "", p->field ? ": " : "",
                        p->message, p->hint ? "\nhint: " : "", p->hint ? p->hint : "");
    json_obj(j);
    json_kstr(j, "ruleId", p->code);
    json_kstr(j, "level", levels[p->severity]);
    open_object(j, "message");
    json_kslice(j, "text", gs_buf_slice(&text));
    json_obj_end(j);
    json_key(j, "locations");
    json_arr(j);
    if (p->file)
        write_location(j, p);
    json_arr_end(j);
    json_obj_end(j);
    gs_buf_fini(&text);
}

static void
write_sarif(struct json_out *j, const struct gs_problems *problems)
{
    json_obj(j);
    json_kstr(j, "$schema", "https://json.schemastore.org/sarif-2.1.0.json");
    json_kstr(j, "version", "2.1.0");
    json_key(j, "runs");
    json_arr(j);
    json_obj(j);
    open_object(j, "tool");
    open_object(j, "driver");
    json_kstr(j, "name", "gossamer");
    json_kstr(j, "version", build_version());
    json_obj_end(j);
    json_obj_end(j);
    json_key(j, "results");
    json_arr(j);
    for (size_t i = 0; i < problems->count; i++)
        write_result(j, &problems->items[i]);
    json_arr_end(j);
    json_obj_end(j);
    json_arr_end(j);
    json_obj_end(j);
}

/* ---- the command ---- */

static void
print_findings(const struct manifest *m, const struct gs_problems *problems, enum cli_format format)
{
    struct json_out j;
    struct gs_buf out;

    gs_buf_init(&out, OUTPUT_BYTES_MAX);
    if (format == CLI_SARIF) {
        json_init(&j, &out);
        write_sarif(&j, problems);
        cli_print_json(CLI_JSON, gs_buf_slice(&out));
    } else if (format == CLI_JSON || format == CLI_YAML) {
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
        CLI_SOCKET_OPTION(a.socket),
        { 'o',
          "output",
          CLI_VALUE,
          &a.format,
          "FORMAT",
          "table, wide, json, yaml or sarif",
          { .kind = VALUE_WORD, .words = "table|wide|json|yaml|sarif" } },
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
    if (operands == 0 && names.count == 0 && a.format == CLI_SARIF)
        return cli_fail(CLI_USAGE, "gossamer analyze -o sarif FILE...",
                        "analyze: SARIF needs files");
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
