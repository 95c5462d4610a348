/* model_read.c - finds the name of the model in a request. It looks in the body, the path, the
 * query and a header, and all names that it finds must agree. Start reading at model_read(). */
#include "proxy/agents/read/model_read.h"

#include <limits.h>

#include <gossamer/base/path.h>
#include <gossamer/limits/requests.h>

#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/mcp_read.h"
#include "proxy/agents/read/prompt_read.h"

#define ENCODED_MAX (3 * MODEL_NAME_MAX)

static struct gs_slice
decode(struct gs_slice text, struct gs_arena *arena)
{
    char plain[ENCODED_MAX];

    /* Cut an overlong name, but leave it so long that add_name() still rejects it. */
    if (text.len > ENCODED_MAX)
        return gs_arena_copy(arena, gs_slice_head(text, ENCODED_MAX));
    return gs_arena_copy(arena, path_decode(text, PATH_DECODE_SEPARATORS, plain));
}

/* What follows the first occurrence of the word. A NULL ptr: the path does not have it. */
static struct gs_slice
after(struct gs_slice path, struct gs_slice word)
{
    const char *at = path.len > 0 ? memmem(path.ptr, path.len, word.ptr, word.len) : NULL;

    return at ? gs_slice_from(path, (size_t)(at - path.ptr) + word.len) : GS_SLICE_NONE;
}

struct gs_slice
model_read_path(struct gs_slice path, struct gs_arena *arena)
{
    struct gs_slice rest;

    path = gs_slice_before(path, '?');
    if ((rest = after(path, GS_SLICE("/models/"))).len > 0 && gs_slice_rfind(rest, ':') > 0)
        return decode(gs_slice_head(rest, (size_t)gs_slice_rfind(rest, ':')), arena);
    if ((rest = after(path, GS_SLICE("/model/"))).len > 0 && gs_slice_rfind(rest, '/') > 0)
        return decode(gs_slice_head(rest, (size_t)gs_slice_rfind(rest, '/')), arena);
    GS_VEC_EACH(const struct gs_slice, word, api_words(API_MODEL_PATH)) {
        if ((rest = after(path, *word)).len > 0)
            return decode(gs_slice_before(rest, '/'), arena);
    }
    return GS_SLICE_NONE;
}

/* How many models a server might find in the path, if it decodes it and ignores its case. */
static unsigned
names_in_path(struct gs_slice path)
{
    char plain[PATH_READ_MAX] GS_UNINITIALIZED;
    struct gs_slice segment;
    unsigned count = 0;

    if (path.len > sizeof(plain))
        return UINT_MAX;
    path = path_decode(path, PATH_DECODE_SEPARATORS, plain);
    while (gs_slice_cut(&path, '/', &segment) && path.len > 0) {
        count += gs_slice_among_nocase(segment, "models model tunedModels");
        GS_VEC_EACH(const struct gs_slice, word, api_words(API_MODEL_PATH))
            count += gs_slice_eq_nocase(segment, gs_slice(word->ptr + 1, word->len - 2));
    }
    return count;
}

/* The line of apis.def that a lenient server would take the path for, as with "/API%2F/copy/". */
static const struct api_path *
lenient_row(struct gs_slice path)
{
    char plain[PATH_READ_MAX + 1] GS_UNINITIALIZED;
    unsigned matters = 0;

    GS_ASSERT(path.len <= PATH_READ_MAX);
    if (api_path_of(path)->billing == UNCOUNTED_BATCHES) /* some of their paths have capitals */
        return api_path_of(path);
    path = path_read(path, PATH_DECODE_SEPARATORS, plain, &matters);
    path.len -= gs_slice_ends(path, GS_SLICE("/"));
    return api_path_of(gs_slice_lower(path, plain));
}

bool
model_read_is_list(const struct head *h)
{
    struct gs_slice path = gs_slice_before(h->path, '?');

    if (!gs_slice_eq(h->method, GS_SLICE("GET")) || billing_of(h) != BILLING_FREE ||
        !billing_path_is_plain(path))
        return false;
    return api_has_path(API_LIST_PATH, path);
}

bool
model_read_is_hidden(const struct head *h)
{
    return billing_of(h) == BILLING_SOCKET && api_has_path(API_SOCKET_PATH, h->path);
}

size_t
model_read_bytes(const struct head *h)
{
    if (!head_has_body(h) || mcp_read_flaw(h) ||
        (h->has_length && h->length > REPLAY_LARGE_BYTES_MAX))
        return 0;
    return REPLAY_LARGE_BYTES_MAX;
}

/* Adds the name from one place of the request. If another place has another name, the model is
 * unreadable. Gemini accepts a name with or without "models/", so that prefix is removed. A comma
 * is refused, because LiteLLM takes "a,b" as a call to both models. */
static void
add_name(struct named_model *m, struct gs_slice name)
{
    if (gs_slice_starts(name, GS_SLICE("models/")))
        name = gs_slice_from(name, strlen("models/"));
    if (name.len == 0 || name.len > MODEL_NAME_MAX || !stat_is_label(name) ||
        gs_slice_trim(name).len < name.len)
        m->unreadable = "the name of its model is empty, too long, or not plain ASCII";
    else if ((m->name.ptr && !gs_slice_eq(m->name, name)) || gs_slice_find(name, ',') >= 0)
        m->unreadable = "it names several models";
    m->name = name;
}

static void
read_query(struct named_model *m, struct gs_slice path, struct gs_arena *arena)
{
    struct gs_slice rest = after(path, GS_SLICE("?")), value, key;
    /* Nine bytes for each character, because a server may decode percent escapes twice. */
    char plain[sizeof("deployment") * 9];

    while (!m->unreadable && gs_slice_cut(&rest, '&', &value)) {
        if (gs_slice_cut(&value, '=', &key) && key.len <= sizeof(plain) &&
            gs_slice_among_nocase(path_decode(key, PATH_OF_NAME, plain), "model deployment"))
            add_name(m, value.len > 0 ? decode(value, arena) : GS_SLICE(""));
    }
}

static void
read_body(struct named_model *m, unsigned traits, const struct prompt_facts *body,
          struct gs_arena *arena)
{
    char plain[MCP_NAME_BYTES_MAX] GS_UNINITIALIZED;
    struct gs_slice name, json;

    if (!body) {
        m->unreadable = "its body is too large, or has not arrived in time";
        return;
    }
    json = traits & API_NAME ? body->model_or_name_json : body->model_json;
    if (!body->is_readable)
        m->unreadable = "its body is not plain JSON";
    else if (body->has_fallbacks)
        m->unreadable = "it names several models";
    else if (json.len > 0 && mcp_read_name(json, plain, &name))
        m->unreadable = "its model is no plain string";
    else if (json.len > 0)
        add_name(m, gs_arena_copy(arena, name));
}

/* Returns the model that GET /v1/models/NAME asks about. This is called for requests that cost
 * nothing, and all others of those name no model. */
static struct named_model
described_model(const struct head *h, struct gs_arena *arena)
{
    struct gs_slice path = gs_slice_before(h->path, '?'),
                    name = after(path, GS_SLICE("/v1/models/"));
    struct named_model m = { .unreadable = NULL };

    if (name.len > 0 && gs_slice_eq(h->method, GS_SLICE("GET")) && billing_path_is_plain(path))
        add_name(&m, decode(name, arena));
    return m.unreadable ? (struct named_model){ .unreadable = m.unreadable } : m;
}

/* Most servers ignore a model name in the query. So a name there only has to agree with the name in
 * the body or the path. The exception is the Realtime API, which names its model in the query. The
 * model is unreadable for a WebSocket of the Responses API and for a batch, because each of their
 * messages or lines names its own model. */
struct named_model
model_read(const struct head *h, const struct prompt_facts *body, struct gs_arena *arena)
{
    struct gs_slice path = gs_slice_before(h->path, '?'), in_path = model_read_path(path, arena);
    unsigned billing = billing_of(h);
    bool is_realtime = billing == BILLING_SOCKET && api_has_path(API_REALTIME_PATH, path);
    struct named_model m = { .unreadable = is_realtime ? NULL : mcp_read_flaw(h) };

    if (billing == BILLING_FREE && (!head_has_body(h) || (api_path_of(path)->traits & API_UPLOAD)))
        return described_model(h, arena);
    if (!m.unreadable && (!billing_path_is_plain(path) || names_in_path(path) != (in_path.len > 0)))
        m.unreadable = "its path is ambiguous";
    if (!m.unreadable && lenient_row(path)->billing == UNCOUNTED_BATCHES && in_path.len == 0)
        m.unreadable = "it is a batch";
    if (!m.unreadable && (lenient_row(path)->traits & API_RENAMES))
        m.unreadable = "it could give any model another name";
    if (!m.unreadable && head_has_body(h))
        read_body(&m, api_path_of(path)->traits, body, arena);
    if (!m.unreadable && in_path.len > 0)
        add_name(&m, in_path);
    if (m.name.ptr || is_realtime)
        read_query(&m, h->path, arena);
    for (size_t i = 0; m.name.ptr && i < h->count; i++) {
        const struct field *f = &h->fields[i];

        if (field_names_alike(f->name, GS_SLICE(MODEL_HEADER)) && !field_is_void(f))
            /* A gateway behind this node may route by this header. */
            add_name(&m, gs_arena_copy(arena, f->value));
    }
    if (!m.unreadable && !m.name.ptr && billing != BILLING_FREE)
        m.unreadable = "it names no model";
    return m.unreadable ? (struct named_model){ .unreadable = m.unreadable } : m;
}
