/* config_apply.c - stores a document in the structs of config.h, by the schema. Start reading at
 * config_apply_tree(). A "row" is the entry of one key in schema.def.
 *
 *     document                schema                        effect
 *     gossip:            ──▶  "gossip" is a section         its keys go into struct config too
 *       bind: ADDRESS    ──▶  "gossip.bind" is a row        sets a member of struct config
 *     services:          ──▶  "services" is a LIST row      each item gets a struct config_service
 *     - name: a          ──▶  "services[].name" is a row    sets a member of that config_service
 *
 * struct place has the current position: the path in the schema ("services[].port"), the field for
 * messages ("services[3].port"), and the struct that the values belong to. */
#include "mesh/model/config/config_apply.h"

#include <stdio.h>
#include <stdlib.h>

#include <gossamer/limits/requests.h>
#include <gossamer/serving.h>

#include "mesh/model/config/codes.h"

struct place {
    void *object;
    enum schema_object kind;
    char path[SCHEMA_PATH_MAX];
    char field[CONFIG_FIELD_MAX];
};

struct items { /* the layout of all lists in config.h */
    void *items;
    size_t count;
};

_Static_assert(sizeof(struct items) == sizeof(struct config_services), "all lists have one layout");

static void apply_map(const struct config_apply *a, const struct place *at, const struct tree *map);

void *
config_member(void *object, const struct schema_row *row)
{
    return (char *)object + row->offset;
}

const void *
config_member_const(const void *object, const struct schema_row *row)
{
    return (const char *)object + row->offset;
}

struct config_origin *
config_origin_of(const void *object, const struct schema_row *row)
{
    struct config_origin *all;

    memcpy(&all, object, sizeof(all)); /* the first member of every object */
    GS_ASSERT(all);
    return &all[schema_index(row)];
}

bool
config_is_given(const void *object, const struct schema_row *row)
{
    return config_origin_of(object, row)->source != CONFIG_DEFAULT;
}

/* ---- defaults ---- */

static const char *
fallback_text(const struct config_apply *a, const char *fallback)
{
    if (!fallback || fallback[0] != '@')
        return fallback;
    if (strcmp(fallback, "@hostname") == 0)
        return a->hostname;
    if (strcmp(fallback, "@state") == 0)
        return a->state;
    if (strcmp(fallback, "@socket") == 0)
        return a->socket;
    GS_ASSERT(strcmp(fallback, "@namespace") == 0); /* config_derive_defaults() sets it */
    return NULL;
}

void
config_apply_defaults(const struct config_apply *a, enum schema_object kind, void *object)
{
    struct config_origin *origins = gs_arena_zalloc(a->arena, schema_count * sizeof(*origins));
    uint32_t none = CONFIG_UINT_NONE;
    struct value_error error;

    memcpy(object, &origins, sizeof(origins));
    GS_EACH(const struct schema_row, row, schema_rows, schema_count) {
        const char *text = fallback_text(a, row->fallback);

        if (row->object != kind || schema_is_required(row))
            continue;
        if (text && value_parse(&row->value, gs_slice_str(text), a->arena,
                                config_member(object, row), &error) != GS_E_OK)
            gs_panic(__FILE__, __LINE__, row->path); /* the schema's default is invalid */
        if (!text && row->value.kind == VALUE_UINT)
            memcpy(config_member(object, row), &none, sizeof(none));
    }
}

/* ---- reporting ---- */

static const char *
kind_text(const struct tree *t)
{
    switch (t->kind) {
    case TREE_MAP:
        return "a map";
    case TREE_SEQ:
        return "a list";
    case TREE_SCALAR:
        return tree_is_null(t) ? "nothing" : "a single value";
    }
    GS_UNREACHABLE("kind of a node");
}

static void
wrong_kind(const struct config_apply *a, const char *field, const struct tree *t,
           const char *expected)
{
    gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_TYPE, a->file, t->line, t->column, field,
                    "must be %s, is %s", expected, kind_text(t));
}

static void
report(const struct config_apply *a, const char *field, const struct tree *t,
       const struct value_error *error)
{
    gs_problems_add(a->problems, GS_SEV_ERROR, error->code, a->file, t->line, t->column, field,
                    "%s", error->why.text);
    if (error->hint.text[0])
        gs_problem_hint(a->problems, "%s", error->hint.text);
}

static void
report_unknown(const struct config_apply *a, const struct place *section,
               const struct tree_pair *pair)
{
    char texts[SCHEMA_KEYS_MAX][SCHEMA_PATH_MAX];
    const char *keys[SCHEMA_KEYS_MAX];
    size_t count = schema_keys(section->path, texts, keys);

    gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_UNKNOWN, a->file, pair->line,
                    pair->column, section->field[0] ? section->field : NULL, "unknown key \"%s\"",
                    pair->key.ptr);
    if (schema_find(pair->key.ptr))
        gs_problem_hint(a->problems, "keys are nested: write %.*s: and the rest below it",
                        (int)strcspn(pair->key.ptr, "."), pair->key.ptr);
    else
        (void)gs_problem_suggest(a->problems, pair->key, keys, count, "keys");
}

static void
set_origin(const struct place *at, const struct schema_row *row, const struct tree *t)
{
    *config_origin_of(at->object, row) = (struct config_origin){
        .source = CONFIG_FILE,
        .line = t->line,
        .column = t->column,
    };
}

/* ---- single values, lists of texts, labels ---- */

static void
apply_scalar(const struct config_apply *a, const struct place *at, const struct schema_row *row,
             const struct tree *t)
{
    struct value_error error;

    if (t->kind != TREE_SCALAR) {
        wrong_kind(a, at->field, t, "a single value");
        return;
    }
    if (tree_is_null(t)) {
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_TYPE, a->file, t->line, t->column,
                        at->field, "the value is missing");
        gs_problem_hint(a->problems, "write a value, or remove the key");
        return;
    }
    if (value_parse(&row->value, t->text, a->arena, config_member(at->object, row), &error) ==
        GS_E_OK)
        set_origin(at, row, t);
    else
        report(a, at->field, t, &error);
}

static void
apply_texts(const struct config_apply *a, const struct place *at, const struct schema_row *row,
            const struct tree *t)
{
    struct gs_slice *texts;
    struct value_error error;

    if (t->kind != TREE_SEQ) {
        wrong_kind(a, at->field, t, "a list");
        if (t->kind == TREE_SCALAR)
            gs_problem_hint(a->problems, "write [\"%s\"]", t->text.ptr);
        return;
    }
    texts = gs_arena_alloc(a->arena, t->count * sizeof(*texts));
    for (size_t i = 0; i < t->count; i++) {
        if (t->items[i]->kind != TREE_SCALAR) {
            wrong_kind(a, at->field, t->items[i], "a single value");
            return;
        }
        texts[i] = t->items[i]->text;
    }
    if (value_parse_list(&row->value, texts, t->count, a->arena, config_member(at->object, row),
                         &error) == GS_E_OK)
        set_origin(at, row, t);
    else if (strcmp(error.code, CODE_CONFIG_RANGE) == 0 && error.item == 0)
        report(a, at->field, t, &error); /* the number of items is wrong */
    else
        report(a, at->field, t->items[error.item], &error);
}

/* `models: auto` is stored like the list [auto]. */
static void
apply_models(const struct config_apply *a, const struct place *at, const struct schema_row *row,
             const struct tree *t)
{
    struct tree list = *t, *word = (struct tree *)(uintptr_t)t;

    if (t->kind == TREE_SCALAR && gs_slice_eq(t->text, GS_SLICE(MODELS_UNREAD))) {
        list.kind = TREE_SEQ;
        list.items = &word;
        list.count = 1;
    }
    apply_texts(a, at, row, &list);
}

/* Returns the URL of a target, which is written either as a URL or as a map with `url`. Returns
 * NULL after reporting an error. */
static struct tree *
url_of(const struct config_apply *a, const struct place *at, struct tree *target)
{
    struct tree *url = tree_find(target, "url");

    if (target->kind != TREE_MAP)
        return target;
    if (url && target->count == 1u + (tree_find(target, "name") != NULL) +
                                    (tree_find(target, "headers_file") != NULL) +
                                    (tree_find(target, "models") != NULL) +
                                    (tree_find(target, "serves") != NULL))
        return url;
    gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_UNKNOWN, a->file, target->line,
                    target->column, at->field,
                    "a target must have url, and may have name, headers_file, serves and models");
    return NULL;
}

/* Is it a valid name of a model? Such a name needs no escapes in JSON. */
static bool
is_model_name(struct gs_slice name)
{
    return name.len > 0 && name.len <= MODEL_NAME_MAX && stat_is_label(name);
}

static struct gs_slice
read_models(const struct config_apply *a, const char *field, const struct tree *t)
{
    bool valid = t->kind == TREE_MAP && t->count <= MODEL_NAMES_MAX;
    char *all = gs_arena_bytes(a->arena, valid ? t->count * 2 * (MODEL_NAME_MAX + 1) + 1 : 1);
    char *at = all;

    for (size_t i = 0; valid && i < t->count; i++) {
        const struct tree_pair *p = &t->pairs[i];

        valid =
            is_model_name(p->key) && p->value->kind == TREE_SCALAR && is_model_name(p->value->text);
        if (valid)
            at += snprintf(at, 2 * (MODEL_NAME_MAX + 1), "%.*s%c%.*s", GS_SLICE_FMT(p->key), '\0',
                           GS_SLICE_FMT(p->value->text)) +
                  1;
    }
    if (!valid)
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_VALUE, a->file, t->line, t->column,
                        field,
                        "models must map at most %d names to names, such as { gpt-4o: llama-3 }",
                        MODEL_NAMES_MAX);
    return gs_slice(all, (size_t)(at - all));
}

static struct gs_slice
read_served(const struct config_apply *a, const char *field, const struct tree *t)
{
    bool valid = t->kind == TREE_SEQ && t->count > 0 && t->count <= MODEL_NAMES_MAX;
    char *all = gs_arena_bytes(a->arena, valid ? t->count * (MODEL_NAME_MAX + 1) : 1), *at = all;

    for (size_t i = 0; valid && i < t->count; i++) {
        valid = t->items[i]->kind == TREE_SCALAR && is_model_name(t->items[i]->text);
        if (valid)
            at += snprintf(at, MODEL_NAME_MAX + 1, "%.*s", GS_SLICE_FMT(t->items[i]->text)) + 1;
    }
    if (!valid)
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_VALUE, a->file, t->line, t->column,
                        field,
                        "serves must list 1 to %d names of models, such as [llama-3, \"gpt-*\"]",
                        MODEL_NAMES_MAX);
    return gs_slice(all, (size_t)(at - all));
}

static void
apply_targets(const struct config_apply *a, const struct place *at, const struct schema_row *row,
              const struct tree *t)
{
    static const struct value_type path_type = { VALUE_PATH, NULL, 1, 4095 };
    static const struct value_type name_type = { VALUE_HOST, NULL, 1, 63 };
    const struct config_targets *out = config_member(at->object, row);
    struct tree urls = *t;
    struct value_error error;

    urls.items = gs_arena_alloc(a->arena, (t->count + 1) * sizeof(struct tree *));
    for (size_t i = 0; t->kind == TREE_SEQ && i < t->count; i++) {
        if (!(urls.items[i] = url_of(a, at, t->items[i])))
            return;
    }
    apply_texts(a, at, row, &urls);
    for (size_t i = 0; i < out->count; i++) {
        const struct tree *path = tree_find(t->items[i], "headers_file");
        const struct tree *models = tree_find(t->items[i], "models");
        const struct tree *serves = tree_find(t->items[i], "serves");
        const struct tree *name = tree_find(t->items[i], "name");

        if (name && name->kind != TREE_SCALAR)
            wrong_kind(a, at->field, name, "a single value");
        else if (name && value_parse(&name_type, name->text, a->arena, &out->items[i].name,
                                     &error) != GS_E_OK)
            report(a, at->field, name, &error);
        if (models)
            out->items[i].models = read_models(a, at->field, models);
        if (serves)
            out->items[i].serves = read_served(a, at->field, serves);
        if (path && value_parse(&path_type, path->text, a->arena, &out->items[i].headers_file,
                                &error) == GS_E_OK)
            config_read_headers(a, at->field, path, &out->items[i]);
        else if (path)
            report(a, at->field, path, &error);
    }
}

static int
compare_labels(const void *left, const void *right)
{
    const struct config_label *a = left;
    const struct config_label *b = right;

    return strcmp(a->name, b->name);
}

static void
apply_labels(const struct config_apply *a, const struct place *at, const struct schema_row *row,
             const struct tree *t)
{
    struct config_labels *out = config_member(at->object, row);
    struct config_label *items;
    struct value_error error;

    if (t->kind != TREE_MAP) {
        wrong_kind(a, at->field, t, "a map");
        return;
    }
    if (t->count > row->value.max) {
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_RANGE, a->file, t->line, t->column,
                        at->field, "has %zu labels; at most %d are allowed", t->count,
                        (int)row->value.max);
        return;
    }
    items = gs_arena_alloc(a->arena, t->count * sizeof(*items));
    for (size_t i = 0; i < t->count; i++) {
        const struct tree_pair *pair = &t->pairs[i];
        char field[CONFIG_FIELD_MAX + 64];

        (void)snprintf(field, sizeof(field), "%s.%.60s", at->field, pair->key.ptr);
        if (value_check_label(pair->key, pair->value, &error) != GS_E_OK)
            report(a, field, pair->value, &error);
        items[i].name = gs_arena_strdup(a->arena, pair->key);
        items[i].value = gs_arena_strdup(a->arena, pair->value->text);
    }
    qsort(items, t->count, sizeof(*items), compare_labels);
    *out = (struct config_labels){ items, t->count };
    set_origin(at, row, t);
}

/* ---- lists of objects ---- */

static void
check_missing(const struct config_apply *a, const struct place *at, const struct tree *t)
{
    GS_EACH(const struct schema_row, row, schema_rows, schema_count) {
        const char *key = strrchr(row->path, '.');

        if (row->object != at->kind || !schema_is_required(row) || !key)
            continue;
        if (tree_find(t, key + 1)) /* the key is there; a wrong value has its own error */
            continue;
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_MISSING, a->file, t->line, t->column,
                        at->field, "\"%s\" is missing", key + 1);
    }
}

static void
apply_list(const struct config_apply *a, const struct place *at, const struct schema_row *row,
           const struct tree *t)
{
    enum schema_object kind = schema_items(row);
    size_t bytes = schema_object_bytes(kind);
    struct items list;

    if (t->kind != TREE_SEQ) {
        wrong_kind(a, at->field, t, "a list");
        return;
    }
    if (t->count > row->value.max) {
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_RANGE, a->file, t->line, t->column,
                        at->field, "has %zu items; at most %d are allowed", t->count,
                        (int)row->value.max);
        return;
    }
    list = (struct items){ gs_arena_zalloc(a->arena, t->count * bytes), t->count };
    for (size_t i = 0; i < t->count; i++) {
        struct place item = { .object = (char *)list.items + i * bytes, .kind = kind };

        (void)snprintf(item.path, sizeof(item.path), "%s[]", row->path);
        GS_ASSERT((size_t)snprintf(item.field, sizeof(item.field), "%s[%zu]", at->field, i) <
                  sizeof(item.field));
        config_apply_defaults(a, kind, item.object);
        if (t->items[i]->kind != TREE_MAP) {
            wrong_kind(a, item.field, t->items[i], "a map");
            continue;
        }
        apply_map(a, &item, t->items[i]);
        check_missing(a, &item, t->items[i]);
    }
    memcpy(config_member(at->object, row), &list, sizeof(list));
    set_origin(at, row, t);
}

/* ---- maps ---- */

static void
apply_row(const struct config_apply *a, const struct place *at, const struct schema_row *row,
          const struct tree *t)
{
    GS_ASSERT(row->object == at->kind);
    switch ((int)row->value.kind) {
    case VALUE_LIST:
        if (!tree_is_null(t)) /* null means `services:` without any item */
            apply_list(a, at, row, t);
        return;
    case VALUE_LABELS:
        if (!tree_is_null(t))
            apply_labels(a, at, row, t);
        return;
    case VALUE_TARGETS:
        apply_targets(a, at, row, t);
        return;
    case VALUE_MODELS:
        apply_models(a, at, row, t);
        return;
    case VALUE_ADDRESSES:
    case VALUE_NAMES:
    case VALUE_USERS:
    case VALUE_STATUSES:
        if (!tree_is_null(t))
            apply_texts(a, at, row, t);
        return;
    default:
        apply_scalar(a, at, row, t);
    }
}

/* Appends a key to the path and field of a section. False: the schema has no such key. */
static bool
enter(const struct place *section, struct gs_slice key, struct place *out)
{
    *out = *section;
    if (key.len == 0 || key.len > SCHEMA_PATH_MAX / 2)
        return false;
    for (size_t i = 0; i < key.len; i++) {
        if (key.ptr[i] != '_' && (key.ptr[i] < 'a' || key.ptr[i] > 'z'))
            return false;
    }
    if ((size_t)snprintf(out->path, sizeof(out->path), "%s%s%s", section->path,
                         section->path[0] ? "." : "", key.ptr) >= sizeof(out->path))
        return false;
    return (size_t)snprintf(out->field, sizeof(out->field), "%s%s%s", section->field,
                            section->field[0] ? "." : "", key.ptr) < sizeof(out->field);
}

static void
apply_map(const struct config_apply *a, const struct place *at, const struct tree *map)
{
    GS_EACH(const struct tree_pair, pair, map->pairs, map->count) {
        const struct schema_row *row = NULL;
        struct place below;
        bool known = enter(at, pair->key, &below);

        if (known)
            row = schema_find(below.path);
        if (row)
            apply_row(a, &below, row, pair->value);
        else if (!known || !schema_is_section(below.path))
            report_unknown(a, at, pair);
        else if (pair->value->kind == TREE_MAP)
            apply_map(a, &below, pair->value);
        else if (!tree_is_null(pair->value))
            wrong_kind(a, below.field, pair->value, "a map");
    }
}

void
config_apply_tree(const struct config_apply *a, struct config *c, const struct tree *root)
{
    struct place top = { .object = c, .kind = SCHEMA_CONFIG };

    if (root->kind != TREE_MAP)
        wrong_kind(a, NULL, root, "a map");
    else
        apply_map(a, &top, root);
}

/* Is this list written as in YAML, like "[a, b]"? In "[::1]" and "[::1], [::2]", the brackets
 * belong to IPv6 addresses instead. */
static bool
has_brackets(struct gs_slice text)
{
    struct gs_slice first = gs_slice_before(text, ']');

    if (!gs_slice_starts(text, GS_SLICE("[")) || !gs_slice_ends(text, GS_SLICE("]")))
        return false;
    return gs_slice_find(first, ':') < 0 ||
           !gs_addr_parse_ip(&(struct gs_addr){ 0 }, gs_slice_from(first, 1));
}

/* ---- environment and flags ---- */

/* Parses a list of addresses or names that are separated by commas. */
static gs_err
parse_list(const struct schema_row *row, struct gs_slice text, struct gs_arena *arena, void *out,
           struct value_error *error)
{
    struct gs_slice texts[64];
    struct gs_slice rest, part;
    size_t count = 0;

    GS_ASSERT(row->value.max <= GS_COUNT(texts));
    if (has_brackets(text))
        text = gs_slice_trim(gs_slice(text.ptr + 1, text.len - 2));
    rest = text.len > 0 ? text : GS_SLICE_NONE;
    while (gs_slice_cut(&rest, ',', &part)) {
        if (count < row->value.max)
            texts[count] = gs_slice_trim(part);
        count++;
    }
    return value_parse_list(&row->value, texts, count, arena, out, error);
}

void
config_apply_text(const struct config_apply *a, struct config *c, const struct schema_row *row,
                  const struct config_origin *origin, struct gs_slice text)
{
    struct value_error error;
    void *out = config_member(c, row);
    gs_err e;

    GS_ASSERT(!schema_in_list(row));
    GS_ASSERT(origin->source == CONFIG_ENV || origin->source == CONFIG_FLAG);
    if (row->value.kind == VALUE_ADDRESSES || row->value.kind == VALUE_NAMES ||
        row->value.kind == VALUE_USERS)
        e = parse_list(row, text, a->arena, out, &error);
    else
        e = value_parse(&row->value, text, a->arena, out, &error);
    if (e == GS_E_OK) {
        *config_origin_of(c, row) = *origin;
        return;
    }
    gs_problems_add(a->problems, GS_SEV_ERROR, error.code, origin->name, 0, 0, row->path, "%s",
                    error.why.text);
    if (error.hint.text[0])
        gs_problem_hint(a->problems, "%s", error.hint.text);
}
