/* sim_generator_fields.c - keeps unset.txt complete. It draws many configurations and policies with
 * all features, and compares the fields that they set with those of fields.def and schema.def. So
 * whoever adds a field must teach it to the grammar, or write down why not. */
#include <stdio.h>

#include <gossamer/base/tree.h>

#include "mesh/model/config/schema.h"
#include "mesh/model/records/kinds.h"
#include "tests/sim/generator/generator.h"

#define SEEDS 1000

/* A field of a manifest is named by its message, as in "vs_rule.timeout". */
static const char *const message_names[TYPE_COUNT] = {
#define MESSAGE(message) [TYPE_##message] = #message,
#include "mesh/model/records/fields.def"
};

static struct name {
    const char *text;
    bool is_set, is_listed;
} names[] = {
#define FIELD(message, number, name, ...) { #message "." #name },
#include "mesh/model/records/fields.def"
#define KEY(path, ...) { path },
#include "mesh/model/config/schema.def"
#undef KEY
};

static void
mark(const char *text)
{
    for (struct name *n = names; n < names + GS_COUNT(names); n++)
        n->is_set = n->is_set || strcmp(n->text, text) == 0;
}

static void
walk_message(enum field_type type, const struct tree *t)
{
    for (size_t i = 0; field_is_message(type) && i < t->count; i++) {
        const struct field *f = field_find(type, t->pairs[i].key);
        const struct tree *value = t->pairs[i].value;
        char name[128];

        GS_ASSERT(f);
        (void)snprintf(name, sizeof(name), "%s.%s", message_names[type], f->name);
        mark(name);
        if (f->shape == SHAPE_ONE)
            walk_message(f->type, value);
        for (size_t k = 0; f->shape != SHAPE_ONE && k < value->count; k++)
            walk_message(f->type, f->shape == SHAPE_LIST ? value->items[k] : value->pairs[k].value);
    }
}

static void
walk_object(const struct tree *t)
{
    walk_message(TYPE_policy_metadata, tree_find(t, "metadata"));
    for (size_t k = 0; k < KINDS; k++) {
        if (tree_is(t, "kind", kind_at(k)->name))
            walk_message(kind_at(k)->spec, tree_find(t, "spec"));
    }
}

static void
walk_config(const char *path, const struct tree *t)
{
    mark(path);
    for (size_t i = 0; t->kind != TREE_SCALAR && i < t->count; i++) {
        char below[128];

        if (t->kind == TREE_SEQ)
            (void)snprintf(below, sizeof(below), "%s[]", path);
        else
            (void)snprintf(below, sizeof(below), "%s%s%.*s", path, path[0] ? "." : "",
                           GS_SLICE_FMT(t->pairs[i].key));
        walk_config(below, t->kind == TREE_SEQ ? t->items[i] : t->pairs[i].value);
    }
}

/* Marks the fields of the configuration or object in the buffer, and empties it. */
static void
walk(struct gs_buf *text)
{
    struct gs_problems problems;
    struct tree_docs docs;
    struct gs_arena arena;

    gs_arena_init(&arena, NULL, 0, 65536);
    gs_problems_init(&problems);
    GS_ASSERT(tree_parse_yaml(gs_slice_str(gs_buf_cstr(text)), "drawn", &arena, &docs, &problems) ==
              GS_E_OK);
    for (size_t i = 0; i < docs.count; i++) {
        if (tree_find(docs.docs[i], "kind"))
            walk_object(docs.docs[i]);
        else
            walk_config("", docs.docs[i]);
    }
    gs_problems_fini(&problems);
    gs_arena_fini(&arena);
    gs_buf_fini(text);
}

static void
draw_all(void)
{
    static struct outcome outcome = { .features = UINT64_MAX };
    struct gs_buf text = BUFFER;

    run.outcome = &outcome;
    for (run.options.seed = 1; run.options.seed <= SEEDS; run.options.seed++) {
        changes_draw_config(run.options.seed % NODES, &text);
        walk(&text);
        for (const struct rule *r = grammar.rules; r < grammar.rules + grammar.rule_count; r++) {
            if (gs_slice_starts(r->name, GS_SLICE("object_")))
                changes_draw_object(r, 1 + run.options.seed % (SERVICES - 1), 0, &text);
            walk(&text);
        }
    }
}

/* Returns false unless the pattern stands for some fields, of which the generator sets none. */
static bool
list(struct gs_slice pattern)
{
    bool has_match = false, is_set = false;

    for (struct name *n = names; n < names + GS_COUNT(names); n++) {
        if (gs_slice_matches(gs_slice_str(n->text), pattern)) {
            n->is_listed = has_match = true;
            is_set |= n->is_set;
        }
    }
    if (!has_match || is_set)
        (void)printf("unset.txt: remove %.*s: %s\n", GS_SLICE_FMT(pattern),
                     is_set ? "the generator sets it" : "there is no such field");
    return has_match && !is_set;
}

int
main(void)
{
    FILE *f = fopen(GENERATOR_DIR "/unset.txt", "r");
    bool is_good = true, has_reason = false;
    char line[512];

    GS_ASSERT(f);
    grammar_load();
    draw_all();
    while (fgets(line, sizeof(line), f)) {
        struct gs_slice rest = gs_slice_before(gs_slice_str(line), '\n'), pattern;

        has_reason = line[0] == '#' || (has_reason && rest.len > 0);
        if (!has_reason && rest.len > 0)
            is_good = printf("unset.txt: write a reason above %s", line) < 0;
        while (line[0] != '#' && gs_slice_cut(&rest, ' ', &pattern))
            is_good &= pattern.len == 0 || list(pattern);
    }
    (void)fclose(f);
    for (const struct name *n = names; n < names + GS_COUNT(names); n++) {
        if (!n->is_set && !n->is_listed)
            (void)printf("set %s in grammar/, or add it to unset.txt with a reason\n", n->text);
        is_good &= n->is_set || n->is_listed;
    }
    return !is_good;
}
