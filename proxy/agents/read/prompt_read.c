/* prompt_read.c - reads the few fields of a prompt that the node needs, such as "model" and
 * "stream", and finds the place at which include_usage can be added. It is as strict as
 * mcp_read.c. Start reading at prompt_read(). */
#include "proxy/agents/read/prompt_read.h"

#include <gossamer/limits/spending.h>

#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/mcp_read.h"

/* Might a server take this key for `name`? Go's servers ignore the case of a key, and Google's also
 * accept "streamOptions" for "stream_options". */
static bool
is_alike(struct gs_slice key, const char *name)
{
    for (size_t i = 0; i < key.len; i++) {
        name += *name == '_';
        if (key.ptr[i] != '_' && (key.ptr[i] | 0x20) != *name++)
            return false;
    }
    return *name == '\0';
}

struct user { /* the best key for the end user so far */
    struct gs_slice json;
    size_t rank;      /* the index of that key among those of API_USER_KEY */
    uint32_t members; /* how many inner members were searched, for all keys together */
};

static bool
has_key(const struct json_part *p, struct gs_slice name)
{
    return p->key.len == name.len + 2 && memcmp(p->key.ptr + 1, name.ptr, name.len) == 0;
}

/* The node trusts the caller about its user, so it does not matter here how a server reads it. */
static void
find_user(const struct json_part *member, struct user *u)
{
    for (size_t i = 0; i < u->rank; i++) {
        struct gs_slice inner = api_words(API_USER_KEY)->items[i], outer, json;
        struct json_part p = { member->value, .count = u->members, .count_max = PROMPT_MEMBERS_MAX,
                               .outline = member->outline };

        if (!gs_slice_cut(&inner, '.', &outer) || !has_key(member, outer))
            continue;
        json = inner.len > 0 ? GS_SLICE_NONE : member->value;
        while (json.len == 0 && json_part_next(&p))
            json = has_key(&p, inner) ? p.value : json;
        u->members = p.count;
        if (json.len > 2 && json.ptr[0] == '"')
            *u = (struct user){ json, i, u->members };
    }
}

struct output { /* the highest values so far */
    uint64_t tokens, answers;
    uint32_t members; /* how many inner members were searched */
};

/* Servers disagree about which of two limits wins, so the higher one counts. A value that is no
 * plain number, such as Ollama's -1, may mean that there is no limit. */
static void
read_output(const struct json_part *p, struct output *o)
{
    struct gs_slice key = gs_slice(p->key.ptr + 1, p->key.len - 2);
    uint64_t n;

    if (gs_slice_eq(p->value, GS_SLICE("null")))
        return;
    if (api_has_word(API_OUTPUT_KEY, key))
        o->tokens = GS_MAX(o->tokens, gs_slice_to_u64(p->value, &n) ? n : SPENDING_OUTPUT_TOKENS);
    else if (api_has_word(API_ANSWERS_KEY, key) && gs_slice_to_u64(p->value, &n))
        o->answers = GS_MAX(o->answers, n);
}

static void
find_output(const struct json_part *member, struct output *o)
{
    struct json_part p = { member->value, .count = o->members, .count_max = PROMPT_MEMBERS_MAX,
                           .outline = member->outline };

    read_output(member, o);
    if (!api_has_word(API_SETTINGS_KEY, gs_slice(member->key.ptr + 1, member->key.len - 2)))
        return;
    while (json_part_next(&p) && p.closer == '}' && !p.is_broken)
        read_output(&p, o);
    o->members = p.count;
}

static uint32_t
limit_of(struct output o)
{
    const uint64_t most = SPENDING_OUTPUT_TOKENS_MAX;

    if (o.answers > 1)
        o.tokens = GS_MIN(o.tokens ?: SPENDING_OUTPUT_TOKENS, most) * GS_MIN(o.answers, most);
    return (uint32_t)GS_MIN(o.tokens, most);
}

struct gs_slice
prompt_read_user(const struct prompt_facts *f, struct gs_arena *arena)
{
    char plain[MCP_NAME_BYTES_MAX] GS_UNINITIALIZED;
    struct gs_slice name;

    if (mcp_read_name(f->user_json, plain, &name) || api_has_path(API_NO_USER, name))
        return GS_SLICE_NONE;
    return gs_arena_copy(arena, name);
}

/* Finds the members with these names in a JSON object, and stores their values as JSON text. The
 * value of a missing member stays empty. Returns false if a server might read other values, for
 * example because a key occurs twice. The top of mcp_read.c explains how servers differ. */
static bool
find_members(struct gs_slice object, const struct json_outline *outline, const char *const *names,
             struct gs_slice *values, size_t count, struct user *user, struct output *output)
{
    struct json_part p = { .rest = object, .count_max = PROMPT_MEMBERS_MAX, .outline = outline };

    while (json_part_next(&p) && p.closer == '}') {
        struct gs_slice key = gs_slice(p.key.ptr + 1, p.key.len - 2);

        for (size_t i = 0; i < key.len; i++) {
            if (key.ptr[i] == '\\' || key.ptr[i] == ' ' || (unsigned char)key.ptr[i] >= 0x7f)
                return false;
        }
        if (user && !p.is_broken)
            find_user(&p, user);
        if (output && !p.is_broken)
            find_output(&p, output);
        for (size_t i = 0; i < count; i++) {
            if (!is_alike(key, names[i]))
                continue;
            if (values[i].len > 0 || !gs_slice_eq(key, gs_slice_str(names[i])))
                return false;
            values[i] = p.value;
        }
    }
    return p.closer == '}' && !p.is_broken;
}

/* Is the value a JSON boolean, null, or missing? Python's servers also take the string "true" or
 * the number 1 for true, so a request with any other value counts as unreadable. */
static bool
is_boolean(struct gs_slice value)
{
    return value.len == 0 || gs_slice_among(value, "true false null");
}

static bool
is_true(struct gs_slice value)
{
    return gs_slice_eq(value, GS_SLICE("true"));
}

/* Might the JSON contain the word? An escaped letter could hide it, and no SDK writes one, so any
 * such escape counts as a match. */
static bool
may_have(struct gs_slice json, const char *word)
{
    bool has_escape =
        json.len > 0 && memchr(json.ptr, '\\', json.len) && gs_slice_contains(json, "\\u00");

    return gs_slice_contains(json, word) ||
           (has_escape && (gs_slice_contains(json, "\\u005") || gs_slice_contains(json, "\\u006") ||
                           gs_slice_contains(json, "\\u007")));
}

/* The members that prompt_read() looks for. The six from FALLBACKS on belong to OpenRouter,
 * LiteLLM and SGLang, and let those choose another model. */
enum member {
    MODEL,
    NAME,
    STREAM,
    OPTIONS,
    BACKGROUND,
    TOOLS,
    EXTRA_BODY,
    FALLBACKS,
    MEMBERS = FALLBACKS + 6
};

/* Might the request use other models than that in "model"? Besides fallbacks, that includes
 * Anthropic's advisor, a tool that calls a second model. */
static bool
names_other_models(const struct gs_slice values[static MEMBERS])
{
    for (enum member m = FALLBACKS; m < MEMBERS; m++) {
        if (values[m].len > 0 && !gs_slice_among(values[m], "null [] {}"))
            return true;
    }
    return may_have(values[TOOLS], "\"advisor_2") || may_have(values[EXTRA_BODY], "\"model");
}

struct prompt_facts
prompt_read(struct gs_slice body, const struct json_outline *outline)
{
    static const char *const names[MEMBERS] = { "model",
                                                "name",
                                                "stream",
                                                "stream_options",
                                                "background",
                                                "tools",
                                                "extra_body",
                                                "fallbacks",
                                                "models",
                                                "context_window_fallbacks",
                                                "content_policy_fallbacks",
                                                "router_settings_override",
                                                "lora_path" };
    struct gs_slice v[MEMBERS] = { 0 }, usage = GS_SLICE_NONE;
    struct prompt_facts f = { .is_readable = false, .unasked = GS_SLICE("") };
    struct user user = { .rank = api_words(API_USER_KEY)->count };
    struct output output = { 0 };
    const char *at;
    bool has_options;

    if (body.len == 0 || !find_members(body, outline, names, v, MEMBERS, &user, &output))
        return f;
    has_options = v[OPTIONS].len > 0 && !gs_slice_eq(v[OPTIONS], GS_SLICE("null"));
    if (has_options && !find_members(v[OPTIONS], outline, &(const char *){ "include_usage" },
                                     &usage, 1, NULL, NULL))
        return f;
    f.is_readable = is_boolean(v[STREAM]) && is_boolean(v[BACKGROUND]) && is_boolean(usage);
    f.is_background = is_true(v[BACKGROUND]);
    f.is_streamed = is_true(v[STREAM]);
    f.output_limit = limit_of(output);
    f.has_fallbacks = names_other_models(v);
    f.user_json = v[MODEL].len > 0 ? user.json : GS_SLICE_NONE;
    f.model_json = v[MODEL];
    f.model_or_name_json = v[MODEL].len > strlen("\"\"") ? v[MODEL] : v[NAME];
    f.model = v[MODEL].len > 0 ? gs_hash(v[MODEL].ptr, v[MODEL].len, 0) : 0;
    if (!f.is_readable || !is_true(v[STREAM]) || is_true(usage))
        return f;
    if (usage.len > 0) {
        at = usage.ptr;
        f.unasked = usage.ptr[0] == 'f' ? GS_SLICE("false") : GS_SLICE("null");
        f.asked = GS_SLICE("true");
    } else if (has_options) {
        at = v[OPTIONS].ptr + 1;
        f.asked = gs_slice_contains(v[OPTIONS], "\"") ? GS_SLICE(PROMPT_ASKED ",")
                                                      : GS_SLICE(PROMPT_ASKED);
    } else if (v[OPTIONS].len > 0) {
        at = v[OPTIONS].ptr;
        f.unasked = GS_SLICE("null");
        f.asked = GS_SLICE("{" PROMPT_ASKED "}");
    } else {
        at = v[STREAM].ptr + v[STREAM].len;
        f.asked = GS_SLICE(PROMPT_OPTIONS_ASKED);
    }
    f.at = (size_t)(at - body.ptr);
    GS_ASSERT(f.at + f.unasked.len <= body.len);
    return f;
}

/* ---- what has a rate of its own ---- */

/* `key` has its quotes. */
static bool
is_key(struct gs_slice key, struct gs_slice name)
{
    char text[PROMPT_KEY_BYTES_MAX + 1] = "";

    GS_ASSERT(name.len < sizeof(text));
    memcpy(text, name.ptr, name.len);
    return key.len >= 2 && is_alike(gs_slice(key.ptr + 1, key.len - 2), text);
}

/* If a request names several tiers, any of them may apply, so a dear one wins. */
static void
read_tier(const struct json_part *member, struct prompt_rates *r)
{
    struct json_part inner = { member->value, .count_max = PROMPT_MEMBERS_MAX,
                               .outline = member->outline };
    struct gs_slice json = member->value;

    /* Bedrock writes {"type": "priority"}. */
    if (gs_slice_starts(json, GS_SLICE("{")) && json_part_next(&inner))
        json = inner.value;
    if (json.len >= 2 && json.ptr[0] == '"' && prices_tier_is_cheap(&r->tier)) {
        struct tier_name tier = prices_tier_named(gs_slice(json.ptr + 1, json.len - 2));

        r->tier = tier.text[0] ? tier : r->tier;
    }
}

static void
read_modalities(struct gs_slice json, struct prompt_rates *r)
{
    char lower[PROMPT_KEY_BYTES_MAX];
    bool is_hidden = json.len > sizeof(lower) || gs_slice_find(json, '\\') >= 0;

    json = is_hidden ? GS_SLICE("audio image") : gs_slice_lower(json, lower);
    r->extras |= (unsigned)gs_slice_contains(json, "audio") << EXTRA_AUDIO_OUTPUT |
                 (unsigned)gs_slice_contains(json, "image") << EXTRA_IMAGE_OUTPUT;
}

static void
read_rates_of(const struct json_part *member, struct prompt_rates *r)
{
    GS_VEC_EACH(const struct gs_slice, name, api_words(API_TIER_KEY)) {
        if (is_key(member->key, *name))
            read_tier(member, r);
    }
    GS_VEC_EACH(const struct gs_slice, name, api_words(API_MODALITIES_KEY)) {
        struct gs_slice inner = *name, outer;
        struct json_part p = { member->value, .count_max = PROMPT_MEMBERS_MAX,
                               .outline = member->outline };

        if (!gs_slice_cut(&inner, '.', &outer) || !is_key(member->key, outer))
            continue;
        if (inner.len == 0)
            read_modalities(member->value, r);
        while (inner.len > 0 && json_part_next(&p)) {
            if (is_key(p.key, inner))
                read_modalities(p.value, r);
        }
    }
}

/* May a part of a prompt be inside this member? Others, such as the arguments and results of tools,
 * hold the application's own JSON. Deeper in a body, "input" and "response" are such members. */
static bool
leads_to_parts(struct gs_slice key, size_t depth)
{
    static const char *const names[] = {
        "messages",       "content",      "item",    "contents",           "parts",
        "inline_data",    "file_data",    "request", "system_instruction", "function_response",
        "realtime_input", "media_chunks", "audio",   "client_content",     "turns"
    };

    return GS_ANY(i, GS_COUNT(names), is_alike(key, names[i])) ||
           (depth <= 2 && (is_alike(key, "input") || is_alike(key, "response")));
}

const struct gs_slice prompt_read_sought[] = { { "audio/", 6 }, { "input_audio", 11 }, { "", 0 } };

/* OpenAI marks a part by its "type", and Google by its "mimeType". */
static bool
marks_audio(struct gs_slice key, struct gs_slice value)
{
    return gs_slice_starts(value, GS_SLICE("audio/"))
               ? is_alike(key, "mime_type")
               : gs_slice_eq(value, GS_SLICE("input_audio")) && is_alike(key, "type");
}

/* One pass, because json_part_next() would read megabytes of audio again at each level. */
static bool
has_audio_part(struct gs_slice json)
{
    struct gs_slice text = GS_SLICE_NONE, key = GS_SLICE_NONE;
    struct json_lexer l = { .is_strict = false };
    struct json_token t;
    size_t depth = 0;

    while (json_lexer_next(&l, &json, &t)) {
        if (t.kind == LEX_STRING && key.ptr && marks_audio(key, t.text))
            return true;
        if (t.kind == LEX_OPEN && key.ptr && !leads_to_parts(key, depth))
            json_lexer_skip(&l);
        depth += (size_t)((t.kind == LEX_OPEN) - (t.kind == LEX_CLOSE));
        key = t.kind == LEX_COLON ? text : GS_SLICE_NONE;
        text = t.text;
    }
    return false;
}

struct prompt_rates
prompt_read_rates(struct gs_slice body, const struct json_outline *outline)
{
    struct json_part p = { .rest = body, .count_max = PROMPT_MEMBERS_MAX, .outline = outline };
    struct prompt_rates r = { .extras = 0 };

    while (json_part_next(&p) && !p.is_broken)
        read_rates_of(&p, &r);
    if ((!outline || outline->has_sought) && has_audio_part(body))
        r.extras |= 1U << EXTRA_AUDIO_INPUT;
    return r;
}
