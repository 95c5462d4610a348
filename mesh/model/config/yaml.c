/* yaml.c - converts the events of libyaml to a tree; the only user of libyaml. Start reading at
 * tree_parse_yaml().
 *
 *     text ──yaml_text──▶ libyaml ──events──▶ build() ──▶ struct tree in the caller's arena
 *                                                │ one stack for children of unfinished nodes
 *                                                └ anchors by name
 *
 * An alias shares the node of its anchor, so it costs no memory. But code that walks the tree
 * visits that node again for each alias. So each alias counts towards the limits on size and depth
 * as if it were a copy of its node, and a document with deeply nested aliases ("billion laughs") is
 * refused.
 *
 * A syntax error or an exceeded limit ends the parse. After a duplicate key, a key that is not
 * text, or an invalid merge (`<<`), the parse continues, so that all such errors are reported. */
#include <gossamer/base/tree.h>

#include <stdarg.h>
#include <yaml.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/policy.h>
#include <gossamer/base/map.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/vec.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/api.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/yaml_text.h"
#include "mesh/model/config/text.h"

#define TEXT_BYTES_PER_NODE 128

struct extent { /* the size of a node with all aliases expanded */
    size_t nodes;
    unsigned height; /* 1 for a scalar */
};

struct anchor {
    struct tree *tree; /* NULL until the node is complete */
    struct extent extent;
};

struct entry { /* key is NULL for a list item */
    struct tree *key, *value;
};

struct loader {
    yaml_parser_t parser;
    struct gs_slice text;
    const char *file;
    struct gs_arena *arena;
    struct gs_problems *problems;
    size_t errors;
    GS_VEC(struct entry) stack; /* children of all unfinished maps and lists */
    struct gs_map anchors;      /* name -> struct anchor, of the current document */
    size_t nodes;               /* of the whole file, with aliases expanded */
    size_t aliases;
    size_t nodes_max, aliases_max;
    GS_VEC(struct tree *) docs;
    uint64_t seed; /* the hash seed for all hash maps */
};

static struct tree *build(struct loader *l, const yaml_event_t *ev, unsigned depth,
                          struct extent *extent);

/* ---- errors ---- */

GS_PRINTF(5, 6)
static void
refuse(struct loader *l, const char *code, unsigned line, unsigned column, const char *fmt, ...)
{
    char text[512];

    GS_FORMAT_ARGS(text, sizeof(text), fmt);
    l->errors++;
    gs_problems_add(l->problems, GS_SEV_ERROR, code, l->file, line, column, NULL, "%s", text);
}

static unsigned
column_of(const yaml_mark_t *mark)
{
    return (unsigned)mark->column + 1;
}

static void
refuse_limit(struct loader *l, const yaml_mark_t *mark, const char *what, size_t max)
{
    refuse(l, CODE_YAML_LIMIT, (unsigned)mark->line + 1, column_of(mark),
           "%s; at most %zu are allowed", what, max);
}

/* Reports a character that YAML forbids. libyaml gives only its offset. */
static void
refuse_bytes(struct loader *l)
{
    struct text_place at = text_place_of(l->text, l->parser.problem_offset);

    refuse(l, CODE_YAML_SYNTAX, at.line, at.column, "%s (the file must be UTF-8 text)",
           l->parser.problem);
}

/* Is the character at the position a tab? libyaml counts characters, not bytes. */
static bool
at_tab(struct gs_slice text, size_t index)
{
    size_t at = 0;

    for (; at < text.len; at++) {
        if (((unsigned char)text.ptr[at] & 0xc0) != 0x80 && index-- == 0)
            break;
    }
    return at < text.len && text.ptr[at] == '\t';
}

/* Is this one line valid YAML? A line with an alias is not, because on its own it has no anchor. */
static bool
is_valid_line(struct gs_slice line)
{
    yaml_event_type_t type = YAML_NO_EVENT;
    yaml_parser_t parser;
    yaml_event_t ev;

    if (!yaml_parser_initialize(&parser))
        gs_panic(__FILE__, __LINE__, "out of memory");
    yaml_parser_set_input_string(&parser, (const unsigned char *)line.ptr, line.len);
    while (type != YAML_STREAM_END_EVENT && type != YAML_ALIAS_EVENT &&
           yaml_parser_parse(&parser, &ev)) {
        type = ev.type;
        yaml_event_delete(&ev);
    }
    yaml_parser_delete(&parser);
    return type == YAML_STREAM_END_EVENT;
}

static void
hint_quotes(struct loader *l, const yaml_mark_t *at)
{
    struct gs_slice value = yaml_text_find_unquoted(l->text, at->line, is_valid_line);

    if (value.len > 0 && gs_slice_find(value, '\'') >= 0)
        gs_problem_hint(l->problems, "if this is text, put it in double quotes");
    else if (value.len > 0)
        gs_problem_hint(l->problems, "if this is text, put it in single quotes: '%.*s'",
                        GS_SLICE_FMT(value));
}

static void
refuse_syntax(struct loader *l)
{
    const yaml_parser_t *p = &l->parser;
    const yaml_mark_t *at = &p->problem_mark;
    unsigned line = (unsigned)at->line + 1;

    if (p->error == YAML_MEMORY_ERROR)
        gs_panic(__FILE__, __LINE__, "out of memory");
    if (p->error == YAML_READER_ERROR) {
        refuse_bytes(l);
        return;
    }
    if (!p->context)
        refuse(l, CODE_YAML_SYNTAX, line, column_of(at), "%s", p->problem);
    else if (p->context_mark.line == at->line)
        refuse(l, CODE_YAML_SYNTAX, line, column_of(at), "%s (%s)", p->problem, p->context);
    else
        refuse(l, CODE_YAML_SYNTAX, line, column_of(at), "%s (%s that starts in line %zu)",
               p->problem, p->context, p->context_mark.line + 1);
    if (at_tab(l->text, at->index))
        gs_problem_hint(l->problems, "YAML does not allow tabs for indentation: use spaces");
    else
        hint_quotes(l, at);
}

/* ---- events, nodes, anchors ---- */

static bool
next_event(struct loader *l, yaml_event_t *ev)
{
    gs_pulse_beat();
    if (yaml_parser_parse(&l->parser, ev))
        return true;
    refuse_syntax(l);
    return false;
}

static bool
count_nodes(struct loader *l, const yaml_mark_t *mark, size_t nodes)
{
    l->nodes += nodes; /* cannot overflow: both numbers are within the limit */
    if (l->nodes <= l->nodes_max)
        return true;
    refuse_limit(l, mark, "too many nodes, with aliases expanded", l->nodes_max);
    return false;
}

static struct tree *
tree_new(struct loader *l, const yaml_event_t *ev, enum tree_kind kind)
{
    struct tree *t = gs_arena_zalloc(l->arena, sizeof(*t));

    t->kind = kind;
    t->line = (unsigned)ev->start_mark.line + 1;
    t->column = column_of(&ev->start_mark);
    return t;
}

/* Registers an anchor, whose node is set later. Returns NULL if name is NULL. */
static struct anchor *
anchor_put(struct loader *l, const yaml_char_t *name)
{
    struct gs_slice key;
    struct anchor *a;

    if (!name)
        return NULL;
    key = gs_arena_copy(l->arena, gs_slice_str((const char *)name));
    a = gs_arena_zalloc(l->arena, sizeof(*a));
    (void)gs_map_put(&l->anchors, key, a); /* replaces an earlier anchor of the same name */
    return a;
}

static void
anchor_set(struct anchor *a, struct tree *t, const struct extent *extent)
{
    if (a)
        *a = (struct anchor){ t, *extent };
}

static struct tree *
build_alias(struct loader *l, const yaml_event_t *ev, unsigned depth, struct extent *extent)
{
    const yaml_mark_t *mark = &ev->start_mark;
    const char *name = (const char *)ev->data.alias.anchor;
    const struct anchor *a = gs_map_find(&l->anchors, gs_slice_str(name));

    if (++l->aliases > l->aliases_max) {
        refuse_limit(l, mark, "too many aliases", l->aliases_max);
        return NULL;
    }
    if (!a || !a->tree) {
        refuse(l, CODE_YAML_ALIAS, (unsigned)mark->line + 1, column_of(mark),
               a ? "alias \"*%s\" is part of the node that it refers to"
                 : "alias \"*%s\" has no anchor before it",
               name);
        if (!a)
            hint_quotes(l, mark);
        return NULL;
    }
    GS_ASSERT(a->extent.nodes > 0);
    if (depth + a->extent.height - 1 > TREE_DEPTH_MAX) {
        refuse_limit(l, mark, "nested too deeply, with aliases expanded", TREE_DEPTH_MAX);
        return NULL;
    }
    if (!count_nodes(l, mark, a->extent.nodes))
        return NULL;
    *extent = a->extent;
    return a->tree;
}

/* Sets *plain to whether the scalar counts as unquoted, so that its text decides its type. `!!str
 * 1.0` is text, like "1.0". With a tag such as `!!int`, the scalar counts as unquoted. Returns
 * false after reporting an unsupported tag. */
static bool
tag_plain(struct loader *l, const yaml_event_t *ev, bool *plain)
{
    static const char *const plain_tags[] = { YAML_NULL_TAG, YAML_BOOL_TAG, YAML_INT_TAG,
                                              YAML_FLOAT_TAG };
    const char *tag = (const char *)ev->data.scalar.tag;

    *plain = ev->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
    if (!tag)
        return true;
    *plain = false;
    if (strcmp(tag, YAML_STR_TAG) == 0 || strcmp(tag, "!") == 0)
        return true;
    for (size_t i = 0; i < GS_COUNT(plain_tags); i++) {
        if (strcmp(tag, plain_tags[i]) == 0) {
            *plain = true;
            return true;
        }
    }
    refuse(l, CODE_YAML_TAG, (unsigned)ev->start_mark.line + 1, column_of(&ev->start_mark),
           "tag \"%s\" is not supported", tag);
    gs_problem_hint(l->problems, "if this is text, put it in single quotes");
    return false;
}

static struct tree *
build_scalar(struct loader *l, const yaml_event_t *ev, struct extent *extent)
{
    struct anchor *a = anchor_put(l, ev->data.scalar.anchor);
    /* A long text counts as several values, because each alias of it may be copied. */
    size_t nodes = 1 + ev->data.scalar.length / TEXT_BYTES_PER_NODE;
    struct tree *t;
    bool plain;

    if (!count_nodes(l, &ev->start_mark, nodes))
        return NULL;
    (void)tag_plain(l, ev, &plain); /* reports unsupported tags */
    t = tree_new(l, ev, TREE_SCALAR);
    t->plain = plain;
    t->text = gs_arena_copy(l->arena, gs_slice(ev->data.scalar.value, ev->data.scalar.length));
    *extent = (struct extent){ nodes, 1 };
    anchor_set(a, t, extent);
    return t;
}

/* ---- maps and lists ---- */

static void
finish_list(struct loader *l, struct tree *t, size_t base)
{
    t->count = l->stack.count - base;
    t->items = gs_arena_alloc(l->arena, t->count * sizeof(struct tree *));
    for (size_t i = 0; i < t->count; i++)
        t->items[i] = l->stack.items[base + i].value;
}

static bool
is_merge(const struct tree *key)
{
    return key->plain && gs_slice_eq(key->text, GS_SLICE("<<"));
}

static void
add_pair(struct tree *t, struct gs_map *seen, const struct tree_pair *pair)
{
    t->pairs[t->count] = *pair;
    (void)gs_map_put(seen, pair->key, &t->pairs[t->count]);
    t->count++;
}

/* Returns map number i of those that the YAML merge key `<<` has as its value, or NULL after the
 * last one. */
static const struct tree *
merge_source(const struct tree *value, size_t i)
{
    if (value->kind == TREE_SEQ)
        return i < value->count ? value->items[i] : NULL;
    return i == 0 ? value : NULL;
}

/* e is a YAML merge key, `<<`. Returns how many pairs it can add to its map at most. If its value
 * is neither a map nor a list of maps, this reports an error and returns SIZE_MAX. */
static size_t
merge_pairs(struct loader *l, const struct entry *e)
{
    const struct tree *source;
    size_t pairs = 0;

    for (size_t i = 0; (source = merge_source(e->value, i)); i++) {
        if (source->kind != TREE_MAP) {
            refuse(l, CODE_YAML_MERGE, e->value->line, e->value->column,
                   "\"<<\" needs a map or a list of maps");
            return SIZE_MAX;
        }
        pairs += source->count;
    }
    return pairs;
}

static void
merge(struct tree *t, struct gs_map *seen, const struct tree *value)
{
    const struct tree *source;

    for (size_t i = 0; (source = merge_source(value, i)); i++) {
        for (size_t k = 0; k < source->count; k++) {
            if (!gs_map_find(seen, source->pairs[k].key)) /* explicit and earlier keys win */
                add_pair(t, seen, &source->pairs[k]);
        }
    }
}

static void
add_explicit(struct loader *l, struct tree *t, struct gs_map *seen, const struct entry *e)
{
    const struct tree_pair *first = gs_map_find(seen, e->key->text);

    if (first)
        refuse(l, CODE_YAML_DUPLICATE, e->key->line, e->key->column,
               "key \"%s\" is already in this map, in line %u", e->key->text.ptr, first->line);
    else
        add_pair(t, seen,
                 &(struct tree_pair){ e->key->text, e->key->line, e->key->column, e->value });
}

static void
finish_map(struct loader *l, struct tree *t, size_t base)
{
    size_t own = l->stack.count - base;
    const struct entry *merged = NULL;
    size_t more = 0;

    for (size_t i = 0; i < own; i++) {
        const struct entry *e = &l->stack.items[base + i];

        if (!is_merge(e->key))
            continue;
        if (merged) {
            refuse(l, CODE_YAML_DUPLICATE, e->key->line, e->key->column,
                   "key \"<<\" is already in this map, in line %u: use one with a list",
                   merged->key->line);
            continue;
        }
        more = merge_pairs(l, e);
        merged = e;
    }
    if (more == SIZE_MAX) {
        more = 0;
        merged = NULL;
    }
    t->pairs = gs_arena_alloc(l->arena, (own + more) * sizeof(*t->pairs));
    GS_MAP_LOCAL(seen, l->seed);
    for (size_t i = 0; i < own; i++) {
        if (!is_merge(l->stack.items[base + i].key))
            add_explicit(l, t, &seen, &l->stack.items[base + i]);
    }
    if (merged)
        merge(t, &seen, merged->value);
    GS_ASSERT(t->count <= own + more);
}

/* Parses one child of a list or a map, that is, an item or a key with its value, and pushes it onto
 * l->stack. Returns false if an error has ended the parse. */
static bool
build_child(struct loader *l, const yaml_event_t *ev, bool in_map, unsigned depth,
            struct extent *sum)
{
    struct extent extent = { 0, 0 };
    struct tree *key = NULL;
    struct tree *value = build(l, ev, depth, &extent);
    yaml_event_t value_ev;

    sum->nodes += extent.nodes;
    sum->height = extent.height > sum->height ? extent.height : sum->height;
    if (!value)
        return false;
    if (in_map) {
        key = value;
        if (!next_event(l, &value_ev))
            return false;
        value = build(l, &value_ev, depth, &extent);
        yaml_event_delete(&value_ev);
        if (!value)
            return false;
        sum->nodes += extent.nodes;
        sum->height = extent.height > sum->height ? extent.height : sum->height;
    }
    if (key && (key->kind != TREE_SCALAR || (key->plain && key->text.len == 0)))
        refuse(l, CODE_YAML_KEY, key->line, key->column, "a key must be text");
    else
        *GS_VEC_PUSH(&l->stack) = (struct entry){ key, value };
    return true;
}

static struct tree *
build_children(struct loader *l, const yaml_event_t *ev, unsigned depth, struct extent *extent)
{
    bool in_map = ev->type == YAML_MAPPING_START_EVENT;
    yaml_event_type_t end = in_map ? YAML_MAPPING_END_EVENT : YAML_SEQUENCE_END_EVENT;
    struct anchor *a =
        anchor_put(l, in_map ? ev->data.mapping_start.anchor : ev->data.sequence_start.anchor);
    struct tree *t = tree_new(l, ev, in_map ? TREE_MAP : TREE_SEQ);
    size_t base = l->stack.count;
    struct extent sum = { 1, 0 };
    yaml_event_t child;
    bool good;

    if (!count_nodes(l, &ev->start_mark, 1))
        return NULL;
    for (;;) {
        if (!next_event(l, &child))
            return NULL;
        if (child.type == end)
            break;
        good = build_child(l, &child, in_map, depth + 1, &sum);
        yaml_event_delete(&child);
        if (!good)
            return NULL;
    }
    yaml_event_delete(&child);
    if (in_map)
        finish_map(l, t, base);
    else
        finish_list(l, t, base);
    l->stack.count = base;
    sum.height++;
    *extent = sum;
    anchor_set(a, t, extent);
    return t;
}

/* Builds the tree of the YAML node that begins with the event `ev`. `depth` is 1 for the root of a
 * document. Returns NULL if an error has ended the parse. That error has then been reported. */
static struct tree *
build(struct loader *l, const yaml_event_t *ev, unsigned depth, struct extent *extent)
{
    if (depth > TREE_DEPTH_MAX) {
        refuse_limit(l, &ev->start_mark, "nested too deeply", TREE_DEPTH_MAX);
        return NULL;
    }
    switch ((int)ev->type) {
    case YAML_ALIAS_EVENT:
        return build_alias(l, ev, depth, extent);
    case YAML_SCALAR_EVENT:
        return build_scalar(l, ev, extent);
    case YAML_SEQUENCE_START_EVENT:
    case YAML_MAPPING_START_EVENT:
        return build_children(l, ev, depth, extent);
    default:
        GS_UNREACHABLE("an event that starts no node");
    }
}

/* ---- documents ---- */

static bool
add_document(struct loader *l, struct tree *root)
{
    if (tree_is_null(root))
        return true;
    if (l->docs.count == TREE_DOCS_MAX) {
        refuse(l, CODE_YAML_LIMIT, root->line, root->column,
               "too many documents; at most %d are allowed", TREE_DOCS_MAX);
        return false;
    }
    *GS_VEC_PUSH(&l->docs) = root;
    return true;
}

/* Reads documents until the end of the file or the first error that ends the parse. */
static void
read_documents(struct loader *l)
{
    yaml_event_t ev;
    struct extent extent;
    bool more = true;

    while (more) {
        if (!next_event(l, &ev))
            return;
        switch ((int)ev.type) {
        case YAML_STREAM_END_EVENT:
            more = false;
            break;
        case YAML_STREAM_START_EVENT:
        case YAML_DOCUMENT_END_EVENT:
            break;
        case YAML_DOCUMENT_START_EVENT:
            gs_map_fini(&l->anchors); /* anchors end with their document */
            break;
        default: {
            struct tree *root = build(l, &ev, 1, &extent);

            more = root && add_document(l, root);
        }
        }
        yaml_event_delete(&ev);
    }
}

static gs_err
parse(struct loader l, struct gs_slice text, struct tree_docs *out)
{
    struct text_place at;
    const char *wrong;
    char *copy;

    if (!text.ptr)
        text = GS_SLICE(""); /* libyaml asserts on a NULL input */
    if ((wrong = text_decode(&text, &at))) {
        refuse(&l, CODE_YAML_SYNTAX, at.line, at.column, "%s", wrong);
        return GS_E_MALFORMED;
    }
    if (!yaml_parser_initialize(&l.parser))
        gs_panic(__FILE__, __LINE__, "out of memory");
    copy = yaml_text_prepare(&text);
    l.text = text;
    l.seed = gs_rng_seed_from_system();
    gs_map_init(&l.anchors, l.seed);
    yaml_parser_set_encoding(&l.parser, YAML_UTF8_ENCODING);
    yaml_parser_set_input_string(&l.parser, (const unsigned char *)text.ptr, text.len);
    read_documents(&l);
    yaml_parser_delete(&l.parser);
    gs_map_fini(&l.anchors);
    gs_free(l.stack.items);
    gs_free(copy);
    if (l.errors == 0) {
        out->count = l.docs.count;
        out->docs = gs_arena_alloc(l.arena, l.docs.count * sizeof(*out->docs));
        for (size_t i = 0; i < l.docs.count; i++)
            out->docs[i] = l.docs.items[i];
    }
    gs_free(l.docs.items);
    return l.errors == 0 ? GS_E_OK : GS_E_MALFORMED;
}

gs_err
tree_parse_yaml(struct gs_slice text, const char *file, struct gs_arena *arena,
                struct tree_docs *out, struct gs_problems *problems)
{
    struct loader l = { .file = file,
                        .arena = arena,
                        .problems = problems,
                        .nodes_max = TREE_NODES_MAX,
                        .aliases_max = TREE_ALIASES_MAX };

    if (text.len <= TREE_TEXT_MAX)
        return parse(l, text, out);
    refuse(&l, CODE_YAML_LIMIT, 0, 0, "too large: %zu bytes; at most %u are allowed", text.len,
           TREE_TEXT_MAX);
    return GS_E_MALFORMED;
}

gs_err
tree_parse_manifests(struct gs_slice text, const char *file, struct gs_arena *arena,
                     struct tree_docs *out, struct gs_problems *problems)
{
    size_t nodes = GS_MIN(text.len / 3, (size_t)APPLY_VALUES_MAX * APPLY_BULK_FACTOR);

    return parse((struct loader){ .file = file,
                                  .arena = arena,
                                  .problems = problems,
                                  .nodes_max = GS_MAX(nodes, (size_t)TREE_NODES_MAX),
                                  .aliases_max = GS_MAX(nodes / 16, (size_t)TREE_ALIASES_MAX) },
                 text, out);
}
