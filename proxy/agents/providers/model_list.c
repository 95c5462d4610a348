/* model_list.c - joins the lists of models of several targets into one document. Items are copied
 * unchanged, and of several with the same name only the first is kept. Start reading at
 * model_list_merge(). */
#include "proxy/agents/providers/model_list.h"

#include <ctype.h>

#include <gossamer/base/map.h>
#include <gossamer/limits/inference.h>

#include "proxy/agents/read/mcp_read.h"
#include "proxy/state/local.h"

#define START_BYTES 16384 /* model_list_content() looks for the first item within these */

/* The state while the targets' lists under one JSON key, "data" or "models", are merged. */
struct merging {
    struct gs_buf *out;
    struct gs_map seen; /* names, which are in the arena */
    struct gs_arena arena;
};

static struct gs_slice
unquoted(struct gs_slice key)
{
    return key.len >= 2 ? gs_slice(key.ptr + 1, key.len - 2) : GS_SLICE("");
}

const char *
model_list_name_keys(struct gs_slice key)
{
    if (gs_slice_eq_nocase(unquoted(key), GS_SLICE("data")))
        return "id";
    return gs_slice_eq_nocase(unquoted(key), GS_SLICE("models")) ? "name slug" : NULL;
}

struct named_model
model_list_name(struct gs_slice item, const char *keys, char text[static MCP_NAME_BYTES_MAX])
{
    struct named_model m = { .unreadable = NULL };
    unsigned names = 0;

    for (struct json_part p = { item };
         gs_slice_starts(item, GS_SLICE("{")) && json_part_next(&p);) {
        if (gs_slice_among_nocase(unquoted(p.key), keys) && !p.is_broken && names++ == 0)
            m.unreadable = mcp_read_name(p.value, text, &m.name);
    }
    if (names != 1 || m.unreadable || m.name.len == 0)
        return (struct named_model){ .unreadable = "it has no name, or several" };
    if (gs_slice_starts(m.name, GS_SLICE("models/")))
        m.name = gs_slice_from(m.name, strlen("models/"));
    return m;
}

/* ---- one list ---- */

/* The array under that key; empty: there is none, or the document is invalid. */
static struct gs_slice
items_of(struct gs_slice json, const char *key)
{
    struct gs_slice found = GS_SLICE_NONE;
    struct json_part p = { json };

    while (json_part_next(&p)) {
        if (gs_slice_eq(unquoted(p.key), gs_slice_str(key)) &&
            gs_slice_starts(p.value, GS_SLICE("[")))
            found = p.value;
    }
    return p.is_broken ? GS_SLICE_NONE : found;
}

static bool
has_more_pages(struct gs_slice json)
{
    for (struct json_part p = { json }; json_part_next(&p);) {
        if (gs_slice_among(unquoted(p.key), "has_more nextPageToken") &&
            !gs_slice_among(p.value, "false null \"\""))
            return true;
    }
    return false;
}

/* Gemini names the next page by a token. Anthropic's begins after the last id of this one. */
struct next_page
model_list_next_page(struct gs_slice json)
{
    struct next_page next = { NULL };

    if (!has_more_pages(json))
        return next;
    for (struct json_part p = { json }; json_part_next(&p);) {
        if (!gs_slice_starts(p.value, GS_SLICE("\"")) || gs_slice_find(p.value, '\\') >= 0)
            continue;
        if (gs_slice_eq(unquoted(p.key), GS_SLICE("nextPageToken")))
            next = (struct next_page){ "pageToken", unquoted(p.value) };
        else if (gs_slice_eq(unquoted(p.key), GS_SLICE("last_id")))
            next = (struct next_page){ "after_id", unquoted(p.value) };
    }
    return next;
}

void
model_list_page_path(struct gs_slice path, struct next_page next, struct gs_buf *out)
{
    struct gs_slice query = path, pair;

    (void)gs_slice_cut(&query, '?', &path);
    (void)gs_buf_printf(out, "%.*s?", GS_SLICE_FMT(path));
    while (gs_slice_cut(&query, '&', &pair)) {
        if (pair.len > 0 && !gs_slice_eq(gs_slice_before(pair, '='), gs_slice_str(next.parameter)))
            (void)gs_buf_printf(out, "%.*s&", GS_SLICE_FMT(pair));
    }
    (void)gs_buf_printf(out, "%s=", next.parameter);
    GS_EACH(const char, c, next.value.ptr, next.value.len) {
        bool is_plain = isalnum((unsigned char)*c) || *c == '-' || *c == '_' || *c == '.';

        (void)gs_buf_printf(out, is_plain ? "%c" : "%%%02X", (unsigned char)*c);
    }
}

/* These members are from OpenAI, Anthropic, OpenRouter, Gemini, Ollama and Codex. */
static bool
describes_model(struct gs_slice item)
{
    for (struct json_part p = { item }; json_part_next(&p);) {
        if (gs_slice_among(unquoted(p.key), "object type")
                ? gs_slice_eq(p.value, GS_SLICE("\"model\""))
                : gs_slice_among(unquoted(p.key), "context_length supportedGenerationMethods "
                                                  "digest supported_reasoning_levels"))
            return true;
    }
    return false;
}

enum list_content
model_list_content(struct gs_slice json)
{
    bool is_empty = false, has_name = false, has_sign = false;
    char text[MCP_NAME_BYTES_MAX] GS_UNINITIALIZED;

    json.len = GS_MIN(json.len, (size_t)START_BYTES);
    for (struct json_part p = { json }; json_part_next(&p);) {
        const char *keys = model_list_name_keys(p.key);
        struct json_part first = { p.value };

        has_sign |= gs_slice_eq(p.key, GS_SLICE("\"object\"")) &&
                    gs_slice_eq(p.value, GS_SLICE("\"list\""));
        if (keys && !json_part_next(&first)) {
            is_empty = true;
        } else if (keys && !model_list_name(first.value, keys, text).unreadable) {
            has_name = true;
            has_sign |= describes_model(first.value);
        }
    }
    if (has_name && has_sign)
        return LIST_OF_MODELS;
    return is_empty ? LIST_EMPTY : LIST_OF_OTHERS;
}

static size_t
count_items(struct gs_slice json, const char *key)
{
    size_t count = 0;

    for (struct json_part p = { items_of(json, key) }; p.rest.len > 0 && json_part_next(&p);)
        count++;
    return count;
}

bool
model_list_is_too_long(struct gs_slice json, const struct endpoint *target)
{
    if (!target->serving.models || serving_may_have_more(&target->serving))
        return false;
    return count_items(json, "data") > SERVED_COMPARED_MAX ||
           count_items(json, "models") > SERVED_COMPARED_MAX;
}

/* ---- joining ---- */

/* Returns true if the model belongs in the result: the target serves it, and it is not there yet.
 * The caller must then write its item. */
static bool
begin_item(struct merging *m, const struct endpoint *target, struct named_model model)
{
    bool is_served = serving_may_have_more(&target->serving) || endpoint_serves(target, &model);

    model.name = serving_model_id(model.name, gs_arena_bytes(&m->arena, model.name.len + 1));
    if (model.unreadable || !is_served || gs_map_find(&m->seen, model.name))
        return false;
    (void)gs_buf_put_str(m->out, m->seen.count > 0 ? "," : "");
    (void)gs_map_put(&m->seen, model.name, m);
    return true;
}

/* Adds an item for a name from the configuration, unless it is a pattern. Such a name needs no
 * escapes in JSON. */
static void
put_name(struct merging *m, const struct endpoint *target, struct gs_slice name)
{
    if (gs_slice_find(name, '*') < 0 && begin_item(m, target, (struct named_model){ name }))
        (void)gs_buf_printf(
            m->out, "{\"id\":\"%.*s\",\"object\":\"model\",\"created\":0,\"owned_by\":\"\"}",
            GS_SLICE_FMT(name));
}

/* Adds the names that callers use, but that the server may not list: those that a target maps to
 * other ones, and those that are declared for an instance. */
static void
put_configured(struct merging *m, const struct model_list *l)
{
    struct gs_slice rest = l->target->origin ? l->target->origin->models : GS_SLICE_NONE, name, to;

    while (gs_slice_cut(&rest, '\0', &name) && gs_slice_cut(&rest, '\0', &to))
        put_name(m, l->target, name);
    rest = gs_slice_str(l->adds_declared ? l->target->serving.models : NULL);
    while (serving_next_model(&rest, &name))
        put_name(m, l->target, name);
}

static void
put_items(const struct model_list *lists, size_t count, const char *key, uint64_t seed,
          struct gs_buf *out)
{
    bool is_data = strcmp(key, "data") == 0, has_key = false;
    char text[MCP_NAME_BYTES_MAX] GS_UNINITIALIZED;
    struct merging m = { out };

    gs_map_init(&m.seen, seed);
    gs_arena_init(&m.arena, NULL, 0, 4096);
    for (const struct model_list *l = lists; l < lists + count; l++) {
        struct json_part p = { items_of(l->json, key) };

        if (p.rest.len > 0 && !has_key)
            (void)gs_buf_printf(out, "\"%s\":[", key);
        has_key |= p.rest.len > 0;
        while (p.rest.len > 0 && json_part_next(&p)) {
            if (begin_item(&m, l->target,
                           model_list_name(p.value, is_data ? "id" : "name slug", text)))
                (void)gs_buf_put_slice(out, p.value);
        }
    }
    for (size_t i = 0; is_data && has_key && i < count; i++)
        put_configured(&m, &lists[i]);
    (void)gs_buf_put_str(out, has_key ? "]," : "");
    gs_map_fini(&m.seen);
    gs_arena_fini(&m.arena);
}

size_t
model_list_merge(const struct model_list *lists, size_t count, uint64_t seed, struct gs_buf *out)
{
    struct gs_slice base = GS_SLICE_NONE;
    size_t readable = 0;

    for (const struct model_list *l = lists; l < lists + count; l++) {
        if (l->is_continued || items_of(l->json, "data").len + items_of(l->json, "models").len == 0)
            continue;
        if (readable++ == 0 || (has_more_pages(l->json) && !has_more_pages(base)))
            base = l->json;
    }
    if (readable == 0)
        return 0;
    (void)gs_buf_put_str(out, "{");
    put_items(lists, count, "data", seed, out);
    put_items(lists, count, "models", seed, out);
    for (struct json_part p = { base }; json_part_next(&p);) {
        if (!model_list_name_keys(p.key))
            (void)gs_buf_printf(out, "%.*s:%.*s,", GS_SLICE_FMT(p.key), GS_SLICE_FMT(p.value));
    }
    if (out->failed)
        return 0;
    GS_ASSERT(out->len > 0 && out->ptr[out->len - 1] == ',');
    out->ptr[out->len - 1] = '}';
    return readable;
}
