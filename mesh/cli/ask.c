/* ask.c - sends a command's request to the node with cli_http(), parses the JSON response, and
 * prints its errors. It also builds the paths of requests. */
#include "mesh/cli/ask.h"

#include <gossamer/limits/http.h>

#include "mesh/model/config/json.h"

#define TEXT_BYTES_MAX (4u << 20)
#define PATH_BYTES_MAX (HEAD_LINE_MAX - 64) /* leaves room for the method and the HTTP version */

void
ask_open(struct ask *a)
{
    const char *usual;

    gs_arena_init(&a->arena, NULL, 0, 16384);
    usual = cli_socket(&a->arena);
    a->socket = a->socket ? a->socket : usual;
    cli_hint_socket(a->socket && usual && strcmp(a->socket, usual) == 0 ? NULL : a->socket);
}

int
ask_close(struct ask *a, int code)
{
    gs_arena_fini(&a->arena);
    return code == CLI_GO_ON ? CLI_GOOD : code;
}

/* Overwrites control characters in place. Casting away const is safe, because a text that contains
 * a control character always lies in the tree's own memory, and is never a string constant. A C1
 * control character takes two bytes in UTF-8, so it becomes "??". */
static void
clean_text(struct gs_slice s)
{
    char *text = (char *)(uintptr_t)s.ptr;

    for (size_t i = 0; i < s.len; i++) {
        size_t n = gs_slice_control(gs_slice_from(s, i));

        if (n > 0 && text[i] != '\n' && text[i] != '\t')
            memset(text + i, '?', n);
    }
}

void
ask_clean(struct tree *t)
{
    if (t->kind == TREE_SCALAR)
        clean_text(t->text);
    for (size_t i = 0; t->kind == TREE_SEQ && i < t->count; i++)
        ask_clean(t->items[i]);
    for (size_t i = 0; t->kind == TREE_MAP && i < t->count; i++) {
        clean_text(t->pairs[i].key);
        ask_clean(t->pairs[i].value);
    }
}

gs_err
ask_try(struct ask *a, const char *method, const char *path, struct gs_slice body,
        uint64_t timeout_ms, struct gs_why *why)
{
    struct cli_answer answer;
    gs_err e = cli_http(a->socket, method, path, body, timeout_ms, &answer, why);

    if (e != GS_E_OK)
        return e;
    a->status = answer.status;
    a->body = gs_arena_copy(&a->arena, gs_buf_slice(&answer.body));
    gs_buf_fini(&answer.body);
    a->root = tree_parse_response(a->body, &a->arena);
    if (a->root && !a->verbatim)
        ask_clean(a->root);
    return GS_E_OK;
}

static int
refused(const struct ask *a)
{
    enum cli_exit code = CLI_REFUSED;

    if (a->status == 409)
        code = CLI_CONFLICT;
    else if (a->status == 504)
        code = CLI_TIMEOUT;
    if (ask_print_json(a))
        return code;
    (void)fflush(stdout);
    (void)ask_print_findings(a->root, "warnings", stderr);
    if (ask_print_findings(a->root, "errors", stderr) > 0)
        return code;
    return cli_fail(code, "gossamer version: the node may run another one than this command",
                    "the node at %s responded %u: %.*s", a->socket, a->status,
                    (int)(a->body.len < 200 ? a->body.len : 200), a->body.ptr);
}

/* Returns CLI_GO_ON for a response with any status. */
static int
send_request(struct ask *a, const char *method, const char *path, struct gs_slice body,
             uint64_t timeout_ms)
{
    struct gs_why why = { "" };
    gs_err e;

    if (!a->socket)
        return cli_fail(CLI_UNREACHABLE, "add --socket PATH",
                        "there is no default socket, because no home directory is known");
    if (strlen(path) > PATH_BYTES_MAX)
        return cli_fail(CLI_USAGE, NULL, "the names are too long: %u bytes at most",
                        PATH_BYTES_MAX);
    e = ask_try(a, method, path, body, timeout_ms, &why);
    return e == GS_E_OK ? CLI_GO_ON : cli_unreachable(e, a->socket, &why);
}

int
ask_node(struct ask *a, const char *method, const char *path, struct gs_slice body,
         uint64_t timeout_ms)
{
    int code = send_request(a, method, path, body, timeout_ms);

    return code == CLI_GO_ON ? ask_result(a) : code;
}

int
ask_bytes(struct ask *a, const char *path, uint64_t timeout_ms)
{
    int code = send_request(a, "GET", path, GS_SLICE_NONE, timeout_ms);

    return code == CLI_GO_ON && a->status != 200 ? refused(a) : code;
}

int
ask_get(struct ask *a, const char *path)
{
    return ask_node(a, "GET", path, GS_SLICE_NONE, SURVEY_MS + ASK_MS);
}

int
ask_result(const struct ask *a)
{
    if (a->status != 200)
        return refused(a);
    if (a->root || a->format == CLI_JSON || a->format == CLI_YAML)
        return CLI_GO_ON;
    return cli_fail(CLI_REFUSED, "add -o json", "the response of %zu bytes is too large for text",
                    a->body.len);
}

const char *
ask_caller(struct ask *a, const char *name)
{
    const char *dot = name ? strchr(name, '.') : NULL;

    if (!dot || strchr(name, '/') || strchr(dot + 1, '.'))
        return name;
    return gs_arena_printf(&a->arena, "%s/%.*s", dot + 1, (int)(dot - name), name);
}

void
ask_split_service(struct ask *a, const char **name, const char **ns)
{
    const char *slash = *name ? strchr(*name, '/') : NULL;

    if (!slash || slash == *name || !slash[1])
        return;
    *ns = gs_arena_strdup(&a->arena, gs_slice(*name, (size_t)(slash - *name)));
    *name = slash + 1;
}

int
ask_service_name(struct ask *a, const char **name, const char **ns)
{
    const char *dot = strchr(*name, '.'), *typed = *name;
    const struct tree *found;
    int code;

    ask_split_service(a, name, ns);
    if (!dot || *name != typed)
        return CLI_GO_ON;
    code = ask_get(a, ask_param(a, ask_param(a, "/api/v1/services?mesh=false", "service", typed),
                                "namespace", *ns));
    if (code != CLI_GO_ON)
        return code;
    found = tree_list(a->root, "services");
    if (found->count > 0) {
        *ns = tree_text(found->items[0], "namespace");
        return CLI_GO_ON;
    }
    dot = strstr(dot + 1, ".svc");
    if (dot && (dot[4] == '.' || dot[4] == '\0'))
        typed = gs_arena_printf(&a->arena, "%.*s", (int)(dot - typed), typed);
    dot = strrchr(typed, '.');
    *name = gs_arena_printf(&a->arena, "%.*s", (int)(dot - typed), typed);
    if (strcmp(dot, ".mesh") != 0)
        *ns = dot + 1;
    return CLI_GO_ON;
}

bool
ask_print_json(const struct ask *a)
{
    if (a->format != CLI_JSON && a->format != CLI_YAML)
        return false;
    cli_print_json(a->format, a->body);
    return true;
}

/* ---- paths ---- */

static const char *
encode(struct ask *a, const char *text)
{
    char *out = gs_arena_bytes(&a->arena, 3 * strlen(text) + 1);
    size_t n = 0;

    for (; *text; text++) {
        unsigned char c = (unsigned char)*text;

        if (gs_is_alnum(*text) || strchr("-._~", c))
            out[n++] = (char)c;
        else
            n += (size_t)snprintf(out + n, 4, "%%%02X", c);
    }
    out[n] = '\0';
    return out;
}

const char *
ask_param(struct ask *a, const char *path, const char *name, const char *value)
{
    if (!value)
        return path;
    return gs_arena_printf(&a->arena, "%s%c%s=%s", path, strchr(path, '?') ? '&' : '?', name,
                           encode(a, value));
}

const char *
ask_object(struct ask *a, const char *kind, const char *ns, const char *name)
{
    return gs_arena_printf(&a->arena, "/api/v1/objects/%s/%s/%s", encode(a, kind),
                           ns ? encode(a, ns) : "-", encode(a, name));
}

/* ---- parts of a response ---- */

const char *
ask_short_version(struct gs_arena *arena, const char *version)
{
    struct gs_version v;

    if (!version || gs_version_parse(&v, gs_slice_str(version)) != GS_E_OK)
        return version;
    return gs_version_short(&v, gs_arena_bytes(arena, GS_VERSION_TEXT));
}

/* Returns the severity of the findings that a response lists under `key`. */
static enum gs_severity
severity_of(const char *key)
{
    if (strcmp(key, "errors") == 0)
        return GS_SEV_ERROR;
    return strcmp(key, "notes") == 0 ? GS_SEV_NOTE : GS_SEV_WARNING;
}

size_t
ask_print_findings(const struct tree *object, const char *key, FILE *to)
{
    const struct tree *list = tree_list(object, key);
    GS_ARENA_LOCAL(arena, 1024);
    GS_BUF_LOCAL(out, TEXT_BYTES_MAX);

    GS_VEC_EACH_POINTER(const struct tree, f, list) {
        struct gs_problem p = {
            .severity = severity_of(key),
            .code = tree_text_or(f, "code", "?"),
            .message = tree_text_or(f, "message", "?"),
            .file = tree_text(f, "file"),
            .line = (unsigned)tree_number(f, "line"),
            .column = (unsigned)tree_number(f, "column"),
            .field = tree_text(f, "field"),
            .hint = cli_hint(&arena, tree_text(f, "hint")),
        };

        gs_problem_print(&p, &out);
    }
    cli_print_lines(to, gs_buf_cstr(&out));
    return list->count;
}

int
ask_and_print(struct ask *a, const char *method, const char *path, uint64_t timeout_ms,
              const char *field, const char *suffix)
{
    int code = ask_node(a, method, path, GS_SLICE_NONE, timeout_ms);

    if (code == CLI_GO_ON && !ask_print_json(a))
        (void)printf("%s%s\n", tree_text_or(a->root, field, "?"), suffix);
    return code;
}
