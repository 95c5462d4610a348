/* json.c - parses JSON with jansson, and converts the result to the struct tree that YAML is parsed
 * to. The conversion enforces the limits on depth and on the number of values. */
#include "mesh/model/config/json.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/codes.h"

#define REAL_TEXT 32
/* The deepest nesting of an item that tree_next_item() reads. It is well below TREE_DEPTH_MAX,
 * because the item later goes into another list, which adds levels. */
#define ITEM_DEPTH_MAX 8
/* The most members of an item that tree_next_item() reads. This limit is for speed, because each
 * lookup of a member searches all members of the item. */
#define ITEM_MEMBERS_MAX 128
#define ITEM_COST_MIN 256
#define VALUE_COST 8

/* This runs before main(), so that no other thread can be using jansson yet. */
__attribute__((constructor)) static void
set_allocator(void)
{
    json_set_alloc_funcs(gs_alloc, gs_free);
}

struct reader {
    struct gs_arena *arena;
    size_t nodes;
    size_t nodes_max;
    unsigned depth_max;
    const char *over; /* the limit that was exceeded; NULL: none */
};

static struct tree *convert(struct reader *r, const json_t *v, unsigned depth);

static void
convert_object(struct reader *r, const json_t *v, unsigned depth, struct tree *t)
{
    json_t *object = json_incref((json_t *)(uintptr_t)v); /* iterators take no const */
    size_t count = json_object_size(v);
    const char *key;
    json_t *value;

    t->pairs = gs_arena_alloc(r->arena, count * sizeof(*t->pairs));
    json_object_foreach(object, key, value)
    {
        struct tree *child = convert(r, value, depth + 1);

        if (!child)
            break;
        GS_ASSERT(t->count < count);
        t->pairs[t->count++] = (struct tree_pair){
            .key = gs_arena_copy(r->arena, gs_slice_str(key)),
            .value = child,
        };
    }
    json_decref(object);
}

static void
convert_array(struct reader *r, const json_t *v, unsigned depth, struct tree *t)
{
    size_t count = json_array_size(v);

    t->items = gs_arena_alloc(r->arena, count * sizeof(struct tree *));
    for (; t->count < count; t->count++) {
        t->items[t->count] = convert(r, json_array_get(v, t->count), depth + 1);
        if (!t->items[t->count])
            return;
    }
}

/* Writes the shortest text that is read as the same number. Tables show this text, so a small
 * amount of money is written as 0.000003, not as 3e-06. */
static void
real_text(double v, char out[REAL_TEXT])
{
    for (int decimals = 5; v > 0 && v < 1e-4 && decimals <= 9; decimals++) {
        (void)snprintf(out, REAL_TEXT, "%.*f", decimals, v);
        if (strtod(out, NULL) == v)
            return;
    }
    for (int digits = 15; digits <= 17; digits++) {
        (void)snprintf(out, REAL_TEXT, "%.*g", digits, v);
        if (strtod(out, NULL) == v)
            return;
    }
}

static struct gs_slice
scalar_text(struct reader *r, const json_t *v)
{
    char text[REAL_TEXT];

    switch (json_typeof(v)) {
    case JSON_STRING:
        return gs_arena_copy(r->arena, gs_slice(json_string_value(v), json_string_length(v)));
    case JSON_INTEGER:
        return GS_ARENA_SLICE(r->arena, "%" PRId64, (int64_t)json_integer_value(v));
    case JSON_REAL:
        real_text(json_real_value(v), text);
        return gs_arena_copy(r->arena, gs_slice_str(text));
    case JSON_TRUE:
        return GS_SLICE("true");
    case JSON_FALSE:
        return GS_SLICE("false");
    case JSON_NULL:
        return GS_SLICE("null");
    case JSON_OBJECT:
    case JSON_ARRAY:
        break;
    }
    GS_UNREACHABLE("not a scalar");
}

static struct tree *
convert(struct reader *r, const json_t *v, unsigned depth)
{
    struct tree *t;

    if (depth > r->depth_max)
        r->over = "nested deeper than allowed";
    else if (++r->nodes > r->nodes_max)
        r->over = "more values than allowed";
    if (r->over)
        return NULL;
    t = gs_arena_zalloc(r->arena, sizeof(*t));
    if (json_is_object(v)) {
        t->kind = TREE_MAP;
        convert_object(r, v, depth, t);
    } else if (json_is_array(v)) {
        t->kind = TREE_SEQ;
        convert_array(r, v, depth, t);
    } else {
        t->kind = TREE_SCALAR;
        t->plain = !json_is_string(v);
        t->text = scalar_text(r, v);
    }
    return r->over ? NULL : t;
}

static gs_err
parse(struct gs_slice text, size_t text_max, size_t nodes_max, const char *file,
      struct gs_arena *arena, struct tree **out, struct gs_problems *problems)
{
    struct reader r = { .arena = arena, .depth_max = TREE_DEPTH_MAX };
    json_error_t error;
    struct tree *root;
    json_t *v;

    if (text.len > text_max) {
        gs_problems_add(problems, GS_SEV_ERROR, CODE_YAML_LIMIT, file, 0, 0, NULL,
                        "too large: %zu bytes; at most %zu are allowed", text.len, text_max);
        return GS_E_MALFORMED;
    }
    r.nodes_max = nodes_max;
    v = json_loadb(text.len > 0 ? text.ptr : "", text.len, JSON_REJECT_DUPLICATES | JSON_DECODE_ANY,
                   &error);
    if (!v) {
        gs_problems_add(problems, GS_SEV_ERROR, CODE_YAML_SYNTAX, file,
                        error.line > 0 ? (unsigned)error.line : 0,
                        error.column > 0 ? (unsigned)error.column : 0, NULL, "%s", error.text);
        return GS_E_MALFORMED;
    }
    root = convert(&r, v, 1);
    json_decref(v);
    if (!root) {
        gs_problems_add(problems, GS_SEV_ERROR, CODE_YAML_LIMIT, file, 0, 0, NULL, "%s", r.over);
        return GS_E_MALFORMED;
    }
    *out = root;
    return GS_E_OK;
}

gs_err
tree_parse_json(struct gs_slice text, const char *file, struct gs_arena *arena, struct tree **out,
                struct gs_problems *problems)
{
    return parse(text, TREE_TEXT_MAX, TREE_NODES_MAX, file, arena, out, problems);
}

static struct tree *
parse_quietly(struct gs_slice text, size_t text_max, size_t nodes_max, struct gs_arena *arena)
{
    GS_PROBLEMS_LOCAL(problems);
    struct tree *root = NULL;

    (void)parse(text, text_max, nodes_max, NULL, arena, &root, &problems);
    return root;
}

struct tree *
tree_from_json(struct gs_slice text, struct gs_arena *arena)
{
    return parse_quietly(text, TREE_TEXT_MAX, TREE_NODES_MAX, arena);
}

struct tree *
tree_parse_response(struct gs_slice text, struct gs_arena *arena)
{
    return parse_quietly(text, TREE_RESPONSE_MAX, TREE_RESPONSE_MAX / 8, arena);
}

/* ---- the list of another node ---- */

static bool
skip(struct gs_slice *rest, const char *expected)
{
    bool is_there = gs_slice_starts(*rest, gs_slice_str(expected));

    if (is_there)
        *rest = gs_slice_from(*rest, strlen(expected));
    return is_there;
}

gs_err
tree_next_item(struct gs_slice text, const char *list, size_t *at, struct gs_arena *arena,
               struct tree **item, size_t *cost)
{
    struct reader r = { arena, .nodes_max = SURVEY_ITEM_VALUES, .depth_max = ITEM_DEPTH_MAX };
    struct gs_slice rest = gs_slice_from(text, *at);
    struct tree *found = NULL;
    json_error_t error;
    size_t len;
    json_t *v;

    *cost = 0;
    if (*at == 0 && !(skip(&rest, "{\"") && skip(&rest, list) && skip(&rest, "\":[")))
        return GS_E_MALFORMED;
    if (skip(&rest, "]"))
        return GS_E_NOT_FOUND;
    if ((*at > 0 && !skip(&rest, ",")) || !gs_slice_starts(rest, GS_SLICE("{")))
        return GS_E_MALFORMED;
    v = json_loadb(rest.ptr, rest.len < SURVEY_ITEM_BYTES ? rest.len : SURVEY_ITEM_BYTES,
                   JSON_REJECT_DUPLICATES | JSON_DISABLE_EOF_CHECK, &error);
    len = (size_t)error.position; /* jansson also sets it after a success */
    if (v && json_object_size(v) <= ITEM_MEMBERS_MAX)
        found = convert(&r, v, 1);
    json_decref(v);
    /* We write a control character as an escape of 6 bytes, even if it has arrived as one byte. */
    for (size_t i = 0; i < len && i < rest.len; i++)
        *cost += gs_slice_control(gs_slice_from(rest, i)) ? 6 : 1;
    *cost = *cost > VALUE_COST * r.nodes ? *cost : VALUE_COST * r.nodes;
    *cost = *cost > ITEM_COST_MIN ? *cost : ITEM_COST_MIN;
    if (!found)
        return GS_E_MALFORMED;
    *at = text.len - rest.len + len;
    *item = found;
    return GS_E_OK;
}
