/* tree.h - a parsed YAML or JSON document: maps, lists and untyped scalars, with their locations in
 * the file. The code that reads a tree decides the type of each scalar, by its schema.
 * tree_parse_yaml() (mesh/model/config/yaml.c) creates a tree, which lives in the arena that it was
 * parsed into. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/problem.h>
#include <gossamer/base/slice.h>

enum tree_kind { TREE_SCALAR, TREE_MAP, TREE_SEQ };

struct tree {
    enum tree_kind kind;
    bool plain;              /* written without quotes or block style: `1.0`, `no`, `~` */
    unsigned line, column;   /* 1-based; in a map, the position of the value and not of its key */
    struct gs_slice text;    /* scalars only; followed by a NUL */
    struct tree_pair *pairs; /* map, in file order */
    struct tree **items;     /* list */
    size_t count;
};

struct tree_pair {
    struct gs_slice key;
    unsigned line, column; /* of the key */
    struct tree *value;    /* never NULL; an empty value is an empty plain scalar */
};

struct tree *tree_find(const struct tree *map, const char *key); /* NULL: absent or not a map */
struct tree *tree_at(const struct tree *root, const char *dotted_path); /* "a.b.c", maps only */
/* Is t null by the rules of YAML 1.1, as Istio reads it? That is an unquoted "", "~", "null",
 * "Null" or "NULL". */
bool tree_is_null(const struct tree *t);

/* Values of a JSON object. The object may be NULL. A null counts as absent, and so does a list
 * or object in place of a scalar. tree_text() also returns the text of a number or boolean. */
const char *tree_text(const struct tree *object, const char *key); /* NULL: absent */
const char *tree_text_or(const struct tree *object, const char *key, const char *otherwise);
double tree_number(const struct tree *object, const char *key); /* 0: absent */
bool tree_is(const struct tree *object, const char *key, const char *value);
const struct tree *tree_list(const struct tree *object, const char *key); /* absent: empty list */

struct tree_docs {
    struct tree **docs;
    size_t count; /* without empty documents */
};

/* Parse a file. Supports several documents, anchors, aliases, merge keys `<<`, flow style, JSON, a
 * byte order mark and CRLF. Limits: TREE_* in limits/policy.h. Syntax errors, duplicate keys and
 * exceeded limits are added to `problems` with line and column, and GS_E_MALFORMED is returned.
 * Copies the text. */
gs_err tree_parse_yaml(struct gs_slice text, const char *file, struct gs_arena *arena,
                       struct tree_docs *out, struct gs_problems *problems) GS_MUST_CHECK;
/* Like tree_parse_yaml(), for manifests, which may be those of a whole mesh. The caller limits the
 * size of the text, and the limits of values and aliases grow with it. */
gs_err tree_parse_manifests(struct gs_slice text, const char *file, struct gs_arena *arena,
                            struct tree_docs *out, struct gs_problems *problems) GS_MUST_CHECK;
