/* config.c - loads the configuration: defaults, then the file, the environment and flags; then
 * checks all values together. All errors are reported at once. */
#include "mesh/model/config/config.h"

#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config_apply.h"

#define CONFIG_ARENA_BYTES 16384
#define HOSTNAME_BYTES 256

static const char env_prefix[] = "GOSSAMER_";

/* Parses the text of the configuration file, and stores its values in c. An empty file is valid. */
static void
apply_file(const struct config_apply *a, struct config *c, struct gs_slice text)
{
    struct gs_arena arena;
    struct tree_docs docs;

    gs_arena_init(&arena, NULL, 0, CONFIG_ARENA_BYTES);
    if (tree_parse_yaml(text, a->file, &arena, &docs, a->problems) != GS_E_OK)
        goto out;
    if (docs.count > 0 && docs.docs[0]->kind == TREE_MAP && tree_find(docs.docs[0], "apiVersion")) {
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, a->file, docs.docs[0]->line,
                        docs.docs[0]->column, NULL, "these are manifests, not a configuration");
        gs_problem_hint(a->problems, "gossamer apply -f %s", a->file);
        goto out;
    }
    if (docs.count > 1)
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, a->file, docs.docs[1]->line,
                        docs.docs[1]->column, NULL, "the file must have a single document");
    if (docs.count > 0)
        config_apply_tree(a, c, docs.docs[0]);
out:
    gs_arena_fini(&arena);
}

static uint64_t
hash_of(const struct gs_buf *text)
{
    return text->len > 0 ? gs_hash(gs_buf_slice(text).ptr, text->len, 0) : 0;
}

bool
config_file_changed(const struct config *c)
{
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);
    struct gs_why why;

    return c->file && gs_file_read(c->file, GS_FILE_REGULAR, &text, &why) == GS_E_OK &&
           hash_of(&text) != c->file_hash;
}

/* Reads the configuration file. `named` is not NULL if the operator has named the file, and only
 * then is a missing file an error. */
static void
read_file(struct config_apply *a, struct config *c, const char *path, const char *named)
{
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);
    struct gs_why why;
    gs_err e;

    if (!path)
        return;
    a->file = gs_arena_strdup(a->arena, gs_slice_str(path));
    e = gs_file_read(path, a->reload ? GS_FILE_REGULAR : GS_FILE_ANY, &text, &why);
    if (e == GS_E_OK) {
        c->file = a->file;
        c->file_hash = hash_of(&text);
        apply_file(a, c, gs_buf_slice(&text));
    } else if (e != GS_E_NOT_FOUND || named) {
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, a->file, 0, 0, NULL, "%s",
                        why.text);
        if (e == GS_E_NOT_FOUND)
            gs_problem_hint(a->problems, "without -c the node starts with defaults");
    }
}

/* Warns if an environment variable looks like a misspelling of one of ours. Other unknown variables
 * with our prefix cause no warning, because Kubernetes sets such variables for a service named
 * gossamer. */
static void
warn_variable(const struct config_apply *a, const char *variable, const char *const *known,
              size_t count)
{
    size_t len = strcspn(variable, "=");
    const char *near = gs_did_you_mean(variable, len, known, count);

    if (!near || (strlen(near) == len && strncmp(near, variable, len) == 0))
        return;
    GS_PROBLEM(a->problems, GS_SEV_WARNING, CODE_CONFIG_UNKNOWN,
               "environment variable %.*s is not used", (int)len, variable);
    gs_problem_hint(a->problems, "did you mean %s?", near);
}

static void
apply_env(const struct config_apply *a, struct config *c, char *const *env)
{
    const char **known = gs_arena_alloc(a->arena, schema_count * sizeof(*known));
    size_t count = 0;

    GS_EACH(const struct schema_row, row, schema_rows, schema_count) {
        struct config_origin origin = { .source = CONFIG_ENV };
        char name[SCHEMA_PATH_MAX + 16];
        const char *value;

        if (schema_in_list(row))
            continue;
        origin.name = gs_arena_strdup(a->arena, gs_slice_str(schema_env_name(row, name)));
        known[count++] = origin.name;
        value = config_env(env, name);
        if (value)
            config_apply_text(a, c, row, &origin, gs_slice_str(value));
    }
    for (; env && *env; env++) {
        if (strncmp(*env, env_prefix, sizeof(env_prefix) - 1) == 0)
            warn_variable(a, *env, known, count);
    }
}

static void
unknown_flag(const struct config_apply *a, const struct config_flag *flag)
{
    const char **known = gs_arena_alloc(a->arena, schema_count * sizeof(*known));
    const char *near;
    size_t count = 0;

    gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_UNKNOWN, flag->name, 0, 0, NULL,
                    "unknown key \"%s\"", flag->path);
    for (size_t i = 0; i < schema_count; i++) {
        if (!schema_in_list(&schema_rows[i]))
            known[count++] = schema_rows[i].path;
    }
    near = gs_did_you_mean(flag->path, strlen(flag->path), known, count);
    if (near)
        gs_problem_hint(a->problems, "did you mean \"%s\"?", near);
    else
        gs_problem_hint(a->problems, "gossamer config --help lists the keys");
}

static void
apply_flags(const struct config_apply *a, struct config *c, const struct config_opts *opts)
{
    GS_EACH(const struct config_flag, flag, opts->flags, opts->flag_count) {
        const struct schema_row *row = schema_find(flag->path);
        struct config_origin origin = { .source = CONFIG_FLAG };

        if (!row) {
            unknown_flag(a, flag);
            continue;
        }
        if (schema_in_list(row)) {
            gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_UNKNOWN, flag->name, 0, 0,
                            row->path, "lists can be set in the file only");
            continue;
        }
        origin.name = gs_arena_strdup(a->arena, gs_slice_str(flag->name));
        config_apply_text(a, c, row, &origin, gs_slice_str(flag->value));
    }
}

gs_err
config_flag_parse(const char *text, struct gs_arena *arena, struct config_flag *out,
                  struct gs_why *why)
{
    struct gs_slice rest = gs_slice_str(text);
    struct gs_slice path = GS_SLICE("");

    if (!gs_slice_cut(&rest, '=', &path) || !rest.ptr || path.len == 0)
        return gs_refuse(why, GS_E_INVALID, "\"%s\" is not KEY=VALUE, such as log.level=debug",
                         text);
    *out = (struct config_flag){
        .name = "--set",
        .path = gs_arena_strdup(arena, path),
        .value = gs_arena_strdup(arena, rest),
    };
    return GS_E_OK;
}

/* The host name as a node name; NULL: it is not a valid one. */
static const char *
hostname(struct gs_arena *arena)
{
    struct value_type host = { .kind = VALUE_HOST, .min = 1, .max = 253 };
    struct value_error error;
    char name[HOSTNAME_BYTES];
    const char *valid;

    if (gethostname(name, sizeof(name)) != 0)
        return NULL;
    name[sizeof(name) - 1] = '\0';
    for (char *at = name; *at; at++) {
        if (*at >= 'A' && *at <= 'Z')
            *at = (char)(*at - 'A' + 'a');
    }
    if (value_parse(&host, gs_slice_str(name), arena, &valid, &error) != GS_E_OK)
        return NULL;
    return valid;
}

/* Returns `text`, a default path, or NULL if it is too long for the key at row_path. */
static const char *
usable(const char *row_path, const char *text)
{
    const struct schema_row *row = schema_find(row_path);

    GS_ASSERT(row);
    return text && strlen(text) <= row->value.max ? text : NULL;
}

void
config_derive_defaults(struct config *c)
{
    const struct schema_row *tcp = schema_find("services[].instances[].health.tcp");

    GS_ASSERT(tcp);
    if (!c->gossip.key_file && c->file && strcmp(c->file, CONFIG_SYSTEM_FILE) == 0 &&
        gs_file_exists(CONFIG_SYSTEM_KEY))
        c->gossip.key_file = CONFIG_SYSTEM_KEY;
    GS_VEC_EACH(struct config_service, s, &c->services) {
        if (!s->ns)
            s->ns = c->ns;
        GS_VEC_EACH(struct config_instance, in, &s->instances) {
            if (!config_is_given(in, tcp))
                in->health.tcp = in->health.enabled && !in->health.http && !in->health.grpc;
        }
    }
    for (size_t i = 0; i < c->external.count; i++) {
        if (!c->external.items[i].ns)
            c->external.items[i].ns = c->ns;
    }
}

/* Derives kubernetes.api from the variables that the kubelet sets in every container. */
static void
derive_api(struct config *c, char *const *env)
{
    const char *host = config_env(env, "KUBERNETES_SERVICE_HOST");
    const char *port = config_env(env, "KUBERNETES_SERVICE_PORT");

    if (c->kubernetes.enabled && !c->kubernetes.api && host)
        c->kubernetes.api =
            gs_arena_printf(&c->arena, strchr(host, ':') ? "https://[%s]:%s" : "https://%s:%s",
                            host, port ? port : "443");
}

gs_err
config_load(const struct config_opts *opts, struct config **out, struct gs_problems *problems)
{
    struct config *c = gs_zalloc(sizeof(*c));
    struct config_apply a = {
        .arena = &c->arena, .problems = problems, .reload = opts->reload, .starts = opts->starts
    };
    size_t errors_before = problems->errors;
    struct config_paths paths;

    gs_arena_init(&c->arena, NULL, 0, CONFIG_ARENA_BYTES);
    config_paths_get(opts->uid, opts->env, &c->arena, &paths);
    a.hostname = hostname(&c->arena);
    a.state = usable("state_dir", paths.state_dir);
    a.socket = usable("admin.socket", paths.socket);
    config_apply_defaults(&a, SCHEMA_CONFIG, c);
    read_file(&a, c, opts->file ? opts->file : paths.file, opts->file);
    apply_env(&a, c, opts->env);
    apply_flags(&a, c, opts);
    config_derive_defaults(c);
    derive_api(c, opts->env);
    config_tracing_derive(c, opts->env, problems);
    config_corporate_derive(c, opts->env, problems);
    config_rules_check(c, problems);
    if (problems->errors > errors_before) {
        config_free(c);
        return GS_E_INVALID;
    }
    *out = c;
    return GS_E_OK;
}

void
config_free(struct config *c)
{
    if (!c)
        return;
    config_free(c->adopted);
    gs_arena_fini(&c->arena);
    gs_free(c);
}
