/* config_services.c - loads the documents that only declare services: files in services.d, and
 * registrations. They have the same keys and checks as `services` in the configuration file. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config_apply.h"

#define ONE_SERVICE "services[0]"

const char *
config_services_dir(const struct config *c, struct gs_arena *arena)
{
    const char *slash = c->file ? strrchr(c->file, '/') : NULL;

    if (!c->file)
        return NULL;
    return gs_arena_printf(arena, "%.*sservices.d", slash ? (int)(slash + 1 - c->file) : 0,
                           c->file);
}

bool
config_is_services_file(const char *name)
{
    const char *dot = strrchr(name, '.');

    return name[0] != '.' && dot && gs_slice_among(gs_slice_str(dot + 1), "yaml yml json");
}

/* Stores the services of a document. Returns true if the document is a single service, and not a
 * list under `services`. */
static bool
apply_document(const struct config_apply *a, struct config *c, struct tree *root)
{
    struct tree list = { TREE_SEQ, .line = root->line, .items = &root, .count = 1 };
    struct tree_pair pair = { GS_SLICE("services"), .value = &list };

    if (root->kind == TREE_MAP && !tree_find(root, "services")) {
        config_apply_tree(a, c, &(struct tree){ TREE_MAP, .pairs = &pair, .count = 1 });
        return true;
    }
    for (size_t i = 0; root->kind == TREE_MAP && i < root->count; i++) {
        if (!gs_slice_eq(root->pairs[i].key, pair.key)) {
            gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_UNKNOWN, a->file,
                            root->pairs[i].line, root->pairs[i].column, NULL,
                            "\"%s\" is not allowed here, only \"services\"",
                            root->pairs[i].key.ptr);
            return false;
        }
    }
    config_apply_tree(a, c, root);
    return false;
}

/* Parses the text, and returns the result of apply_document(). An empty file is an error, because
 * it is probably still being written. */
static bool
apply_text(const struct config_apply *a, struct config *c, struct gs_slice text)
{
    struct tree_docs docs;

    if (tree_parse_yaml(text, a->file, a->arena, &docs, a->problems) != GS_E_OK)
        return false;
    if (docs.count == 1)
        return apply_document(a, c, docs.docs[0]);
    if (docs.count == 0) {
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, a->file, 1, 1, NULL,
                        "the document is empty");
        gs_problem_hint(a->problems,
                        "to remove its services, delete the file or write services: []");
    } else {
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, a->file, docs.docs[1]->line,
                        docs.docs[1]->column, NULL, "the file must have a single document");
    }
    return false;
}

/* A document with a single service has no `services` list. So this renames the fields of the
 * problems from index `first` on to match what the user wrote: "services[0].port" becomes
 * "port". */
static void
shorten_fields(struct gs_problems *problems, size_t first)
{
    for (struct gs_problem *p = problems->items + first; p < problems->items + problems->count;
         p++) {
        if (p->field && strncmp(p->field, ONE_SERVICE, strlen(ONE_SERVICE)) == 0)
            p->field = p->field[strlen(ONE_SERVICE)] ? p->field + strlen(ONE_SERVICE ".") : NULL;
    }
}

/* A registration is one instance, which `register` waits for and `deregister` finds by its address.
 * A host name can stand for any number of instances, so it belongs in a file. */
static void
refuse_host_names(const struct config *c, struct gs_problems *problems)
{
    const struct config_service *s = c->services.items;

    if (c->services.count == 0 || s->instances.count == 0 || !s->instances.items->at.name)
        return;
    gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_VALUE, NULL, 0, 0,
                    "services[0].instances[0].address",
                    "\"%s\" is a host name, expected an IP address", s->instances.items->at.name);
    gs_problem_hint(problems,
                    "declare an instance with a host name in the configuration, or in services.d");
}

gs_err
config_load_services(const struct config *node, const char *file, struct gs_slice text,
                     struct config **out, struct gs_problems *problems)
{
    struct config *c = gs_zalloc(sizeof(*c));
    struct config_apply a = { .arena = &c->arena, .problems = problems, .file = file };
    size_t errors_before = problems->errors, first = problems->count;
    bool is_one;

    gs_arena_init(&c->arena, NULL, 0, 16384);
    config_apply_defaults(&a, SCHEMA_CONFIG, c);
    is_one = apply_text(&a, c, text);
    c->node = node->node;
    c->ns = node->ns;
    c->proxy = node->proxy;
    c->admin = node->admin;
    c->gossip = node->gossip;
    c->external = node->external;
    c->file = file;
    config_derive_defaults(c);
    config_rules_check_services(c, problems);
    if (!file)
        refuse_host_names(c, problems);
    if (is_one && problems->count > first)
        shorten_fields(problems, first);
    if (problems->errors > errors_before) {
        config_free(c);
        return GS_E_INVALID;
    }
    *out = c;
    return GS_E_OK;
}

struct dir_check {
    const struct config *node;
    const char *dir;
    struct gs_problems *problems;
};

static void
check_file(void *arg, const char *name)
{
    const struct dir_check *d = arg;
    struct config *c = NULL;
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);
    struct gs_why why;
    const char *path;

    if (!config_is_services_file(name))
        return;
    path = gs_arena_printf(&d->problems->arena, "%s/%s", d->dir, name);
    if (gs_file_read(path, GS_FILE_REGULAR, &text, &why) != GS_E_OK)
        gs_problems_add(d->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, path, 1, 1, NULL, "%s",
                        why.text);
    else if (config_load_services(d->node, path, gs_buf_slice(&text), &c, d->problems) == GS_E_OK)
        config_free(c);
}

void
config_check_services_dir(const struct config *c, struct gs_problems *problems)
{
    struct dir_check d = { c, config_services_dir(c, &problems->arena), problems };

    if (d.dir)
        gs_dir_list(d.dir, check_file, &d);
}

static void
check_name(void *arg, const char *name)
{
    const struct dir_check *d = arg;

    if (name[0] == '.' || strstr(name, ".yaml") || strstr(name, ".yml") || strstr(name, ".json"))
        /* The file is read, or it is hidden or a backup such as web.yaml.bak. Neither needs a
         * warning. */
        return;
    GS_PROBLEM(d->problems, GS_SEV_WARNING, CODE_CONFIG_FILE, "%s/%s is ignored", d->dir, name);
    gs_problem_hint(d->problems, "let its name end in .yaml, .yml or .json");
}

void
config_check_services_names(const struct config *c, struct gs_problems *problems)
{
    struct dir_check d = { c, config_services_dir(c, &problems->arena), problems };

    if (d.dir)
        gs_dir_list(d.dir, check_name, &d);
}
