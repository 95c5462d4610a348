/* tokens.c - finds the model, token usage and errors in a response. It tracks the nesting of the
 * JSON, so that the word "usage" in generated text or in the arguments of a tool is not taken for
 * the usage. It does not validate. */
#include "proxy/agents/read/tokens.h"

#include <gossamer/base/check.h>

#include "proxy/agents/read/api_paths.h"

#define LINE_DATA 5
#define LINE_OTHER 6
/* While a line is compared with EVENT_ERROR, tokens.column is this value plus the number of bytes
 * that have matched so far. */
#define LINE_EVENT 7
#define EVENT_ERROR "event:error"

#define MODALITY_OTHER UINT8_MAX /* in tokens_document.modality: text, or not known yet */

enum scope {
    SCOPE_OTHER,
    SCOPE_ROOT,
    SCOPE_MESSAGE,
    SCOPE_USAGE,
    SCOPE_DETAILS,
    SCOPE_CHOICES,
    SCOPE_CHOICE,
    SCOPE_ITERATIONS,
    SCOPE_ITERATION,
    SCOPE_INPUTS, /* these three split a count by modality, in the order of enum price_extra */
    SCOPE_CACHED,
    SCOPE_OUTPUTS,
    SCOPE_TIER,
    SCOPE_ERROR, /* from here on, a string matters even without a known key */
    SCOPE_SEARCHES,
};
enum key {
    KEY_NONE,
    KEY_MODEL,
    KEY_ID,
    KEY_MESSAGE,
    KEY_RESPONSE,
    KEY_USAGE,
    KEY_DETAILS,
    KEY_TEXT,
    KEY_ERROR,
    KEY_TYPE,
    KEY_FINISH,
    KEY_TIER,
    KEY_RPC,
    KEY_CHOICES,
    KEY_ITERATIONS,
    KEY_SPEED,
    KEY_REGION,
    KEY_INPUTS,
    KEY_CACHED,
    KEY_OUTPUTS,
    KEY_MODALITY,
    KEY_SEARCHES,
    KEY_RETRIEVALS,
    KEY_STATUS,
    KEY_HOUR_WRITE, /* this key and the following ones have a number or a boolean as their value */
    KEY_BACKGROUND,
    KEY_WEB_SEARCHES,
    KEY_AUDIO,
    KEY_IMAGE,
    KEY_AMOUNT,
    KEY_COUNT,
    KEY_ROOT_COUNT = KEY_COUNT + USAGE_FIELDS,
};

#define COUNT(what) (KEY_COUNT + USAGE_##what)
#define ROOT_COUNT(what) (KEY_ROOT_COUNT + USAGE_##what)

static const struct {
    struct gs_slice name;
    uint8_t key;
} keys[] = {
#define FIELD(name, key) { { name, sizeof(name) - 1 }, key },
    FIELD("jsonrpc", KEY_RPC)
#include "proxy/agents/read/apis.def"
};

/* ---- JSON ---- */

static uint8_t
key_of(struct gs_slice name)
{
#pragma GCC unroll 256 /* so each row becomes a comparison with a constant */
    for (size_t i = 0; i < GS_COUNT(keys); i++) {
        if (name.len == keys[i].name.len &&
            memcmp(name.ptr, keys[i].name.ptr, keys[i].name.len) == 0)
            return keys[i].key;
    }
    return KEY_NONE;
}

static enum scope
scope_of(const struct tokens_document *d)
{
    return d->depth < GS_COUNT(d->scopes) ? d->scopes[d->depth] : SCOPE_OTHER;
}

static enum scope
outer_scope_of(const struct tokens_document *d)
{
    return d->depth - 1 < GS_COUNT(d->scopes) ? d->scopes[d->depth - 1] : SCOPE_OTHER;
}

static bool
is_at_top(const struct tokens_document *d)
{
    return scope_of(d) == SCOPE_ROOT || scope_of(d) == SCOPE_MESSAGE;
}

/* Is the lexer in the usage, at any depth? The usage is in the root, or in a wrapper. */
static bool
is_in_usage(const struct tokens_document *d)
{
    return (d->depth >= 2 && d->scopes[2] == SCOPE_USAGE) ||
           (d->depth >= 3 && d->scopes[3] == SCOPE_USAGE);
}

/* The bytes that are being read would not have the same effect if they were skipped next time. */
static void
note_effect(struct tokens *t)
{
    if (t->cache)
        t->cache->has_effect = true;
}

static void
note_surcharge(struct tokens *t, enum surcharge which, bool applies)
{
    t->surcharges |= (uint8_t)(applies << which);
}

static void
raise_rated(struct tokens *t, enum price_extra which, uint32_t count)
{
    t->rated[which] = GS_MAX(t->rated[which], count);
}

/* Records the tokens of audio or pictures. `input` is their kind as input, and the object `in`
 * shows of which count they are a part. */
static void
count_media(struct tokens *t, enum price_extra input, enum scope in, uint32_t count)
{
    if (in == SCOPE_DETAILS)
        raise_rated(t, input, count);
    else if (in >= SCOPE_INPUTS && in <= SCOPE_OUTPUTS)
        raise_rated(t, input + (in - SCOPE_INPUTS), count);
}

static uint16_t *
uses_of(struct tokens_document *d, enum price_extra tool)
{
    d->has_tools = true;
    return &d->uses[tool - EXTRA_FIRST_TOOL];
}

/* Records the error and the tools of the document that has ended. An error of JSON-RPC does not
 * count, because it is no error of a model. The last event of a stream lists all tools again. */
static void
end_document(struct tokens *t)
{
    t->has_error = t->has_error || (t->doc.has_error && !t->doc.is_rpc);
    for (enum price_extra tool = EXTRA_FIRST_TOOL; t->doc.has_tools && tool < PRICE_EXTRAS; tool++)
        raise_rated(t, tool, *uses_of(&t->doc, tool));
}

static void
enter(struct tokens *t)
{
    struct tokens_document *d = &t->doc;
    enum scope inner = SCOPE_OTHER;

    if (d->depth == 0)
        inner = SCOPE_ROOT;
    else if (d->key == KEY_ERROR && is_at_top(d))
        inner = SCOPE_ERROR;
    else if ((d->key == KEY_MESSAGE || d->key == KEY_RESPONSE) && scope_of(d) == SCOPE_ROOT)
        inner = SCOPE_MESSAGE;
    /* Moonshot has the usage inside a choice. */
    else if (d->key == KEY_USAGE && (is_at_top(d) || scope_of(d) == SCOPE_CHOICE))
        inner = SCOPE_USAGE;
    else if (d->key == KEY_DETAILS && scope_of(d) == SCOPE_USAGE)
        inner = SCOPE_DETAILS;
    else if (d->key == KEY_CHOICES && scope_of(d) == SCOPE_ROOT)
        inner = SCOPE_CHOICES;
    else if (scope_of(d) == SCOPE_CHOICES)
        inner = SCOPE_CHOICE;
    else if (d->key == KEY_ITERATIONS && scope_of(d) == SCOPE_USAGE)
        inner = SCOPE_ITERATIONS;
    else if (scope_of(d) == SCOPE_ITERATIONS)
        inner = SCOPE_ITERATION;
    else if (d->key >= KEY_INPUTS && d->key <= KEY_OUTPUTS && is_in_usage(d))
        inner = SCOPE_INPUTS + (d->key - KEY_INPUTS);
    else if (d->key == KEY_TIER && is_at_top(d)) /* Bedrock writes {"type": "priority"} */
        inner = SCOPE_TIER;
    else if (d->key == KEY_SEARCHES)
        inner = SCOPE_SEARCHES;
    note_surcharge(t, SURCHARGE_TOOLS, d->key == KEY_RETRIEVALS);
    d->has_choice = d->has_choice || inner == SCOPE_CHOICE;
    if (d->depth == 1)
        d->is_start = d->key == KEY_MESSAGE;
    d->has_details = d->has_details || inner == SCOPE_DETAILS;
    if (++d->depth < GS_COUNT(d->scopes))
        d->scopes[d->depth] = (uint8_t)inner;
}

/* Returns true if the document reports this count, in which case the count replaces the earlier
 * value. A 0 is usually ignored, because some gateways send 0 for a count that they do not repeat.
 * The exception is a usage with cached tokens. It splits the whole input into tokens read from the
 * cache, tokens written to it and other tokens, so a 0 for one of these three is real. */
static bool
is_reported(const struct tokens_document *d, size_t field)
{
    bool is_share = field == USAGE_INPUT || field == USAGE_CACHE_READ || field == USAGE_CACHE_WRITE;

    if (d->usage[field] > 0)
        return true;
    return is_share && (d->numbers >> field & 1) &&
           (d->usage[USAGE_CACHE_READ] > 0 || d->usage[USAGE_CACHE_WRITE] > 0);
}

/* Adds up the tokens that Anthropic bills beyond its totals. It lists each step of a call in
 * "iterations". The totals include only the ordinary steps, but a compaction of the context and the
 * work of an advisor are billed too. */
static void
leave_iteration(struct tokens *t)
{
    struct tokens_document *d = &t->doc;

    note_effect(t);
    if (d->is_for_hour)
        t->hour_written = GS_MAX(t->hour_written, d->step[PRICE_INPUT]);
    /* The count of all tokens written to the cache includes those for an hour. */
    d->step[PRICE_HOUR_WRITE] = GS_MIN(d->step[PRICE_HOUR_WRITE], d->step[PRICE_CACHE_WRITE]);
    d->step[PRICE_CACHE_WRITE] -= d->step[PRICE_HOUR_WRITE];
    for (size_t i = 0; i < GS_COUNT(d->step); i++) {
        d->extra[i] += d->is_extra ? d->step[i] : 0;
        t->extra[i] = d->extra[i];
        d->step[i] = 0;
    }
    d->is_extra = d->is_for_hour = false;
}

static void
leave_modality(struct tokens *t)
{
    struct tokens_document *d = &t->doc;

    if (d->modality != MODALITY_OTHER)
        count_media(t, d->modality - 1U, outer_scope_of(d), d->amount);
    d->modality = 0;
    d->amount = 0;
}

/* An object or an array ends. If it is a usage, its counts replace the earlier ones, because each
 * event reports the totals so far. Counts that it leaves out keep their value. */
static void
leave(struct tokens *t)
{
    struct tokens_document *d = &t->doc;
    bool ends_usage = d->numbers && scope_of(d) == (d->has_root_count ? SCOPE_ROOT : SCOPE_USAGE);

    for (size_t i = 0; ends_usage && i < USAGE_FIELDS; i++) {
        if (!is_reported(d, i))
            continue;
        t->usage[i] = d->usage[i];
        t->has_usage = true;
        t->has_details = t->has_details || d->has_details;
        t->is_first_count = (t->events || t->is_list) && d->is_start && !d->has_root_count;
        t->is_running_count = (t->events || t->is_list) && d->has_text;
    }
    if (scope_of(d) == SCOPE_ITERATION)
        leave_iteration(t);
    if (d->modality > 0)
        leave_modality(t);
    d->depth -= d->depth > 0;
    if (d->depth > 0)
        return;
    end_document(t);
    t->is_bare = false;
    if (t->is_list) {
        t->texts += d->has_text;
        t->messages += !d->is_ping;
        memset(d, 0, sizeof(*d));
    }
}

/* Returns true if the current string is text that the model has generated. In server-sent events,
 * text inside a "message" or a "response" does not count, because it only repeats the text of other
 * events. In a list of documents it does count, because Ollama puts its text into those fields. */
static bool
is_generated(const struct tokens *t)
{
    const struct tokens_document *d = &t->doc;

    if (t->is_list)
        return d->key == KEY_TEXT || (d->key == KEY_RESPONSE && d->depth == 1);
    return d->key == KEY_TEXT && (d->depth < 2 || d->scopes[2] != SCOPE_MESSAGE);
}

static enum tokens_stage
stage_of(struct gs_slice type)
{
    if (api_has_word(API_END_TYPE, type))
        return STAGE_ENDED;
    if (gs_slice_eq(type, GS_SLICE("input_audio_buffer.append")))
        return STAGE_AUDIO;
    if (gs_slice_starts(type, GS_SLICE("content_part_buffer.")))
        return STAGE_UPLOAD;
    if (gs_slice_among(gs_slice_before(type, '.'),
                       "session conversation input_audio_buffer output_audio_buffer") ||
        gs_slice_eq(type, GS_SLICE("response.cancel")))
        return STAGE_OTHER_INPUT;
    if (gs_slice_eq(type, GS_SLICE("response.created")))
        return STAGE_CREATED;
    return gs_slice_eq(type, GS_SLICE("error")) ? STAGE_ERROR : STAGE_NONE;
}

/* Given a string value in the root object, returns true if the document is {"error": "TEXT"} or
 * {"type": "error"}. */
static bool
reports_error(const struct tokens_document *d, struct gs_slice text)
{
    return (d->key == KEY_ERROR && text.len > 0) ||
           (d->key == KEY_TYPE && gs_slice_eq(text, GS_SLICE("error")));
}

/* OpenAI shows a paid tool only as the type of an item of the output, or of a citation. It bills a
 * search, but not the pages that the same tool then opens, and a container only once. */
static void
count_tool(struct tokens *t, struct gs_slice type)
{
    struct tokens_document *d = &t->doc;
    uint16_t *searches = uses_of(d, EXTRA_WEB_SEARCH);

    if (gs_slice_eq(type, GS_SLICE("web_search_call")))
        ++*searches;
    else if (gs_slice_eq(type, GS_SLICE("file_search_call")))
        ++*uses_of(d, EXTRA_FILE_SEARCH);
    else if (gs_slice_eq(type, GS_SLICE("image_generation_call")))
        ++*uses_of(d, EXTRA_IMAGE_GENERATION);
    else if (gs_slice_ends(type, GS_SLICE("_call")))
        raise_rated(t, EXTRA_CODE_EXECUTION,
                    gs_slice_among(type, "code_interpreter_call shell_call"));
    else if (gs_slice_eq(type, GS_SLICE("url_citation")))
        raise_rated(t, EXTRA_WEB_SEARCH, 1);
    else if (*searches > 0 && gs_slice_among(type, "open_page find find_in_page"))
        --*searches;
}

/* Looks in a string value for what makes the call dearer. */
static void
read_surcharge(struct tokens *t, struct gs_slice text)
{
    struct tokens_document *d = &t->doc;

    if (d->key == KEY_TYPE)
        count_tool(t, text);
    if (scope_of(d) == SCOPE_SEARCHES && text.len > 0)
        ++*uses_of(d, EXTRA_WEB_SEARCH);
    if (!is_in_usage(d))
        return;
    if (d->key == KEY_TYPE) {
        note_surcharge(t, SURCHARGE_ADVISOR, gs_slice_eq(text, GS_SLICE("advisor_message")));
        note_surcharge(t, SURCHARGE_FALLBACK, gs_slice_eq(text, GS_SLICE("fallback_message")));
    } else if (d->key == KEY_SPEED) {
        t->is_fast |= gs_slice_eq(text, GS_SLICE("fast"));
    } else if (d->key == KEY_REGION) {
        note_surcharge(t, SURCHARGE_REGION,
                       text.len > 0 && !gs_slice_among(text, "global not_available"));
    } else if (d->key == KEY_MODALITY && gs_slice_among_nocase(text, "audio image")) {
        d->modality = 1 + ((text.ptr[0] | 0x20) == 'a' ? EXTRA_AUDIO_INPUT : EXTRA_IMAGE_INPUT);
    }
}

/* The last value of these counts. The cached parts of an event may have an earlier one, which would
 * be skipped if it came again. */
static void
set_state(struct tokens *t, bool is_running, struct tier_name tier)
{
    if (t->cache && (is_running != t->is_running || strcmp(tier.text, t->tier.text) != 0)) {
        t->cache->before.len = t->cache->after.len = 0;
        note_effect(t);
    }
    t->is_running = is_running;
    t->tier = tier;
}

static uint64_t
hash_id(struct gs_slice text)
{
    char plain[STAT_MODEL_BYTES] GS_UNINITIALIZED;

    text = json_lexer_unescape(text, plain);
    return gs_hash(text.ptr, text.len, 0) | 1;
}

static void
set_model(struct tokens *t, struct gs_slice text)
{
    char plain[STAT_MODEL_BYTES] GS_UNINITIALIZED;
    struct gs_slice name = json_lexer_unescape(text, plain);

    if (text.len == sizeof(plain) || !stat_is_label(name))
        name = GS_SLICE(STAT_OTHER);
    t->has_model = true;
    memcpy(t->model, name.ptr, name.len);
}

/* `text` has at most STAT_MODEL_BYTES of the string. */
static void
end_string(struct tokens *t, struct gs_slice text)
{
    struct tokens_document *d = &t->doc;

    if (text.len > 0 && is_generated(t))
        d->has_text = true;
    /* Only a string inside "error" makes it an error, so "error": null, {} or [] is none. */
    if (scope_of(d) == SCOPE_ERROR)
        d->has_error = true;
    /* Nearly every event has such a string, and nothing below applies to it. */
    if (d->key == KEY_TEXT || (d->key == KEY_MODEL && t->model[0]))
        return;
    t->has_end |= d->key == KEY_FINISH && text.len > 0;
    if (d->key == KEY_TYPE && gs_slice_ends(text, GS_SLICE("delta")) && !t->is_list)
        return;
    read_surcharge(t, text);
    if (d->key == KEY_TYPE && scope_of(d) == SCOPE_ITERATION) {
        d->is_extra = gs_slice_among(text, "compaction advisor_message");
        d->is_for_hour = gs_slice_eq(text, GS_SLICE("1h"));
    }
    if (scope_of(d) == SCOPE_ROOT) {
        if (t->is_list && d->key == KEY_TYPE)
            t->stage = (uint8_t)stage_of(text);
        t->has_end |= d->key == KEY_TYPE && api_has_word(API_END_TYPE, text);
        d->is_ping |= d->key == KEY_TYPE && gs_slice_among(text, "ping keepalive heartbeat");
        d->is_rpc = d->is_rpc || d->key == KEY_RPC;
        d->has_error = d->has_error || reports_error(d, text);
    }
    if (d->key == KEY_ID && is_at_top(d) && t->id == 0 && text.len > 0)
        t->id = hash_id(text);
    if (d->key == KEY_STATUS && is_at_top(d))
        set_state(t, gs_slice_among(text, "queued in_progress"), t->tier);
    /* A response may begin with the tier that was requested, so the last one counts. */
    if ((d->key == KEY_TIER && (is_at_top(d) || scope_of(d) == SCOPE_USAGE)) ||
        (d->key == KEY_TYPE && scope_of(d) == SCOPE_TIER))
        set_state(t, t->is_running, prices_tier_named(text));
    if (d->key == KEY_MODEL && is_at_top(d))
        set_model(t, text);
}

/* Returns true if a count of this kind is expected in the JSON object `s`. The count of tokens
 * written to the cache may be in two objects: Anthropic puts it in the usage itself, and OpenAI in
 * the usage's details. */
static bool
is_place_of(enum scope s, int field, bool is_at_root)
{
    if (is_at_root)
        return s == SCOPE_ROOT;
    if (s == SCOPE_DETAILS)
        return field == USAGE_CACHED || field == USAGE_CACHE_WRITE;
    return s == SCOPE_USAGE && field != USAGE_CACHED;
}

static enum price_kind
price_kind_of(int field)
{
    switch (field) {
    case USAGE_OUTPUT:
        return PRICE_OUTPUT;
    case USAGE_CACHE_READ:
        return PRICE_CACHED_INPUT;
    case USAGE_CACHE_WRITE:
        return PRICE_CACHE_WRITE;
    default:
        return PRICE_INPUT;
    }
}

/* This count is in an object inside the usage or inside one of its iterations. With LiteLLM, that
 * object is inside the details. */
static void
count_hour_write(struct tokens *t, uint32_t count)
{
    enum scope outer = outer_scope_of(&t->doc);

    if (outer == SCOPE_ITERATION)
        t->doc.step[PRICE_HOUR_WRITE] = count;
    else if (outer == SCOPE_USAGE || outer == SCOPE_DETAILS)
        t->hour_written = GS_MAX(t->hour_written, count);
}

static void
count_rated(struct tokens *t, uint32_t count)
{
    struct tokens_document *d = &t->doc;

    if (d->key == KEY_WEB_SEARCHES) {
        raise_rated(t, EXTRA_WEB_SEARCH, count);
    } else if (d->key == KEY_AMOUNT) {
        d->amount = count;
        d->modality = d->modality ?: MODALITY_OTHER;
    } else {
        count_media(t, d->key == KEY_AUDIO ? EXTRA_AUDIO_INPUT : EXTRA_IMAGE_INPUT, scope_of(d),
                    count);
    }
}

static void
end_number(struct tokens *t)
{
    struct tokens_document *d = &t->doc;
    bool is_at_root = d->key >= KEY_ROOT_COUNT;
    int field = d->key - (is_at_root ? KEY_ROOT_COUNT : KEY_COUNT);

    if (d->key >= KEY_WEB_SEARCHES && d->key <= KEY_AMOUNT && d->number <= UINT32_MAX &&
        is_in_usage(d))
        count_rated(t, (uint32_t)d->number);
    if (d->key == KEY_HOUR_WRITE && d->number <= UINT32_MAX)
        count_hour_write(t, (uint32_t)d->number);
    if (field >= 0 && !is_at_root && d->number <= UINT32_MAX && scope_of(d) == SCOPE_ITERATION)
        d->step[price_kind_of(field)] += (uint32_t)d->number;
    if (field < 0 || d->number > UINT32_MAX || !is_place_of(scope_of(d), field, is_at_root))
        return;
    d->has_root_count = d->has_root_count || is_at_root;
    d->usage[field] = (uint32_t)d->number;
    d->numbers |= (uint8_t)(1U << field);
}

static void
use_name(struct tokens_document *d)
{
    d->key = d->name;
    d->name = KEY_NONE;
}

/* A number counts up to its first byte that is no digit. */
static void
read_word(struct tokens *t, const struct json_token *word)
{
    struct tokens_document *d = &t->doc;
    size_t at = 0;

    /* JSON has no such word, so this is [DONE]. */
    if (word->is_first && word->text.ptr[0] == 'D' && d->depth == 1)
        t->has_end = true;
    if (d->key < KEY_HOUR_WRITE) {
        d->key = KEY_NONE;
        return;
    }
    note_effect(t);
    if (word->is_first && word->text.ptr[0] == 'f' && d->key == KEY_BACKGROUND && is_at_top(d))
        t->is_foreground = true;
    for (; at < word->text.len && word->text.ptr[at] >= '0' && word->text.ptr[at] <= '9'; at++) {
        if (d->number <= UINT32_MAX)
            d->number = d->number * 10 + (uint64_t)(word->text.ptr[at] - '0');
    }
    if (at == word->text.len && !word->is_last)
        return;
    if (at > 0 || !word->is_first)
        end_number(t);
    d->number = 0;
    d->key = KEY_NONE;
}

/* Most strings are whole, and are compared in place. A colon that follows is consumed from *rest,
 * which saves a token. */
static inline void
read_string(struct tokens *t, const struct json_token *piece, struct gs_slice *rest)
{
    struct tokens_document *d = &t->doc;
    struct gs_slice text = gs_slice(piece->text.ptr, GS_MIN(piece->text.len, sizeof(t->text)));
    char next = rest->len > 0 ? rest->ptr[0] : ' ';
    size_t len = d->len;

    if (!piece->is_first || !piece->is_last)
        text = json_lexer_collect(piece, t->text, sizeof(t->text), &len);
    d->len = piece->is_last ? text.len > 0 : (uint8_t)text.len;
    if (!piece->is_last)
        return;
    if (d->key != KEY_NONE || scope_of(d) >= SCOPE_ERROR)
        end_string(t, text);
    d->name = next == ',' || next == '}' ? KEY_NONE : key_of(text);
    if (next == ':') {
        *rest = gs_slice(rest->ptr + 1, rest->len - 1);
        use_name(d);
    }
}

static inline void
read_mark(struct tokens *t, const struct json_token *mark)
{
    if (mark->kind == LEX_COLON) {
        use_name(&t->doc);
        return;
    }
    if (mark->kind == LEX_OPEN && (mark->text.ptr[0] == '{' || !t->is_list || t->doc.depth > 0))
        enter(t);
    else if (mark->kind == LEX_CLOSE)
        leave(t);
    t->doc.key = t->doc.name = KEY_NONE;
}

enum until { UNTIL_END, UNTIL_TEXT, UNTIL_STRING_ENDS };

static bool
is_before_text(const struct tokens_document *d, struct gs_slice rest)
{
    return d->key == KEY_TEXT && rest.len > 1 && rest.ptr[rest.ptr[0] == ' '] == '"';
}

/* Returns what it has left of the bytes. */
static struct gs_slice
feed_json(struct tokens *t, struct gs_slice bytes, enum until until)
{
    struct tokens_document *d = &t->doc;
    struct json_token token GS_UNINITIALIZED;

    while (!(until == UNTIL_TEXT && is_before_text(d, bytes)) &&
           json_lexer_next(&d->lexer, &bytes, &token)) {
        if (token.kind == LEX_STRING) {
            read_string(t, &token, &bytes);
            if (until == UNTIL_STRING_ENDS)
                break;
        } else if (token.kind == LEX_WORD) {
            d->name = KEY_NONE;
            read_word(t, &token);
            if (!t->events && token.is_last && d->depth > 1)
                json_lexer_skip_words(&bytes);
        } else {
            read_mark(t, &token);
        }
    }
    return bytes;
}

/* ---- the cache; see struct tokens_cache ---- */

/* If *bytes begins with the part, consumes that, and takes the state after it. */
static bool
recall(struct tokens *t, const struct tokens_part *part, struct gs_slice *bytes)
{
    if (part->len == 0 || part->len > bytes->len || memcmp(bytes->ptr, part->bytes, part->len) != 0)
        return false;
    memcpy(&t->doc, &part->doc, sizeof(t->doc));
    *bytes = gs_slice(bytes->ptr + part->len, bytes->len - part->len);
    return true;
}

/* Like feed_json(), but it also stores what it has read as the part, if that can be skipped. */
static struct gs_slice
learn(struct tokens *t, struct tokens_part *part, struct gs_slice bytes, enum until until)
{
    struct gs_slice rest;

    t->cache->has_effect = false;
    rest = feed_json(t, bytes, until);
    part->len = bytes.len - rest.len;
    if (t->cache->has_effect || t->doc.lexer.in_string || part->len > sizeof(part->bytes))
        part->len = 0;
    memcpy(part->bytes, bytes.ptr, part->len);
    memcpy(&part->doc, &t->doc, sizeof(t->doc));
    return rest;
}

/* Reads the first line of an event, which has no line end. */
static void
feed_with_cache(struct tokens *t, struct gs_slice line)
{
    const struct tokens_document *d = &t->doc;
    struct tokens_cache *c = t->cache;

    if (!recall(t, &c->before, &line)) {
        line = learn(t, &c->before, line, UNTIL_TEXT);
        c->after.len = 0;
    }
    if (c->before.len > 0 && !d->lexer.in_word && is_before_text(d, line)) {
        line = feed_json(t, line, UNTIL_STRING_ENDS);
        /* The state is then the same, whatever the text was. */
        if (line.len > 0 && d->len > 0 && d->key == KEY_TEXT && d->name == KEY_NONE &&
            line.ptr[-1] == '"' && !recall(t, &c->after, &line))
            line = learn(t, &c->after, line, UNTIL_END);
    }
    if (line.len > 0)
        (void)feed_json(t, line, UNTIL_END);
}

/* Reads on in a "data:" line, and returns how many bytes it has read. */
static size_t
feed_data(struct tokens *t, struct gs_slice bytes, bool begins_line)
{
    static const struct tokens_document empty;
    bool uses_cache = begins_line && t->cache && memcmp(&t->doc, &empty, sizeof(empty)) == 0;

    bytes.len = json_lexer_line_bytes(bytes);
    t->doc.has_data = true;
    if (uses_cache)
        feed_with_cache(t, bytes);
    else
        (void)feed_json(t, bytes, UNTIL_END);
    return bytes.len;
}

/* ---- events ---- */

static void
feed_event_name(struct tokens *t, char c)
{
    size_t at = t->column >= LINE_EVENT ? (size_t)t->column - LINE_EVENT : 0;

    if (c == ' ' && at == strlen("event:"))
        return;
    t->column = at < strlen(EVENT_ERROR) && c == EVENT_ERROR[at] ? (uint8_t)(LINE_EVENT + at + 1)
                                                                 : LINE_OTHER;
}

/* A byte of UTF-8's byte order mark, with which a stream may begin. */
static bool
is_order_mark(char c)
{
    return (uint8_t)c == 0xef || (uint8_t)c == 0xbb || (uint8_t)c == 0xbf;
}

/* What the last byte has ended: nothing, an event of no interest, an event with generated text, or
 * an event with only a token usage. See struct tokens_step. */
enum ending { ENDS_NOTHING, ENDS_EVENT, ENDS_TEXT, ENDS_USAGE };

static enum ending
end_event(struct tokens *t)
{
    const struct tokens_document *d = &t->doc;
    enum ending e = ENDS_EVENT;

    end_document(t);
    t->is_bare = false;
    /* `len` is 0 for a comment, and for data without a string, such as {}. */
    t->messages += d->has_text || (d->len > 0 && !d->is_ping);
    if (t->has_usage && d->has_data) {
        /* Gemini's Interactions report a usage after each step. If text follows, it was not
         * final. */
        t->is_running_count |= d->has_text;
        t->is_answered = !t->is_first_count && !t->is_running_count;
    }
    if (d->numbers && !d->has_choice && !d->has_error && !d->has_text)
        e = ENDS_USAGE;
    else if (t->has_model ? d->has_text : d->has_data)
        e = ENDS_TEXT;
    memset(&t->doc, 0, sizeof(t->doc));
    return e;
}

/* Reads a byte that is not in the JSON of a "data:" line. */
static enum ending
feed_event(struct tokens *t, char c)
{
    bool crlf = t->after_cr && c == '\n';
    enum ending e = ENDS_NOTHING;

    t->after_cr = c == '\r';
    if (crlf)
        return e;
    if (c == '\r' || c == '\n') {
        if (t->column == LINE_EVENT + strlen(EVENT_ERROR))
            t->doc.has_error = true;
        if (t->column == 0)
            e = end_event(t);
        t->column = 0;
    } else if (t->is_bare || (t->column == 0 && c == '{' && !t->doc.has_data)) {
        t->is_bare = true;
        t->column = LINE_OTHER;
        (void)feed_json(t, gs_slice(&c, 1), UNTIL_END);
    } else if (t->column >= LINE_EVENT || (t->column == 0 && c == EVENT_ERROR[0])) {
        feed_event_name(t, c);
    } else if (t->column < LINE_DATA && (t->column > 0 || !is_order_mark(c))) {
        t->column = c == "data:"[t->column] ? (uint8_t)(t->column + 1) : LINE_OTHER;
    }
    return e;
}

struct tokens_step
tokens_feed_step(struct tokens *t, struct gs_slice bytes)
{
    struct tokens_step s = { .used = bytes.len };

    if (!t->events)
        (void)feed_json(t, bytes, UNTIL_END);
    for (size_t i = 0; t->events && i < bytes.len; i++) {
        bool begins_data = t->column == 0 && !t->is_bare && bytes.len - i > LINE_DATA &&
                           memcmp(bytes.ptr + i, "data:", LINE_DATA) == 0;
        enum ending e;

        if (begins_data) {
            t->column = LINE_DATA;
            t->after_cr = false;
            i += LINE_DATA;
        }
        for (; t->column == LINE_DATA && i < bytes.len && bytes.ptr[i] != '\n' &&
               bytes.ptr[i] != '\r';
             begins_data = false)
            i += feed_data(t, gs_slice_from(bytes, i), begins_data);
        if (i == bytes.len)
            break;
        e = feed_event(t, bytes.ptr[i]);
        if (e == ENDS_NOTHING)
            continue;
        /* The event has only a usage. If the stream names no model, every event with data is
         * counted, so this one is too. */
        if (e == ENDS_USAGE)
            return (struct tokens_step){ s.events + !t->has_model, i + 1, s.event_at, true };
        s.events += e == ENDS_TEXT;
        s.event_at = i + 1;
    }
    if (t->column == 0 && !t->doc.has_data) /* between events, for example after a comment */
        s.event_at = bytes.len;
    s.events += t->texts;
    t->texts = 0;
    return s;
}

size_t
tokens_feed(struct tokens *t, struct gs_slice bytes)
{
    size_t events = 0;

    while (bytes.len > 0) {
        struct tokens_step s = tokens_feed_step(t, bytes);

        events += s.events;
        bytes = gs_slice_from(bytes, s.used);
    }
    return events;
}

bool
tokens_has_ended(const struct tokens *t)
{
    return t->has_end || (t->has_usage && !t->is_first_count && !t->is_running_count);
}

bool
tokens_is_whole(const struct tokens *t)
{
    uint64_t input = (uint64_t)t->usage[USAGE_PROMPT] + t->usage[USAGE_INPUT];

    if (input == 0)
        input = (uint64_t)t->usage[USAGE_CACHE_READ] + t->usage[USAGE_CACHE_WRITE];
    return input > 0 && (tokens_count(t, TOKENS_OUTPUT) > 0 || input == t->usage[USAGE_TOTAL]);
}

bool
tokens_is_in_error(const struct tokens *t)
{
    const struct tokens_document *d = &t->doc;

    if (d->depth == 0 || d->is_rpc)
        return false;
    if (d->has_error || scope_of(d) == SCOPE_ERROR)
        return true;
    return d->depth == 1 && d->key == KEY_ERROR && d->lexer.in_string;
}

bool
tokens_has_text(const struct tokens *t)
{
    const struct tokens_document *d = &t->doc;

    return d->has_text || (d->lexer.in_string && d->len > 0 && is_generated(t));
}

void
tokens_assume(struct tokens *t, uint32_t input, uint32_t output)
{
    t->usage[USAGE_INPUT] = input;
    t->usage[USAGE_OUTPUT] = output;
    t->has_usage = true;
}

static uint64_t
count_of_usage(const struct tokens *t, enum stat_tokens kind)
{
    const uint32_t *u = t->usage;
    uint64_t input =
        u[USAGE_PROMPT] > 0 ? (uint64_t)u[USAGE_PROMPT] + u[USAGE_TOOL_PROMPT] : u[USAGE_INPUT];

    if (kind == TOKENS_CACHED)
        return u[USAGE_CACHED] > 0 ? u[USAGE_CACHED] : u[USAGE_CACHE_READ];
    if (kind == TOKENS_OUTPUT)
        return u[USAGE_PROMPT] > 0 && u[USAGE_TOTAL] > input + u[USAGE_OUTPUT]
                   ? u[USAGE_TOTAL] - input
                   : u[USAGE_OUTPUT];
    /* Anthropic's input excludes cached tokens, and OpenAI's includes them. Gateways may mix the
     * fields of both, so the cached tokens are added only if nothing shows that they are
     * included. */
    if (u[USAGE_PROMPT] > 0 || (t->has_details && input >= u[USAGE_CACHE_READ]))
        return input;
    /* Some embeddings report only a total. */
    if (input + u[USAGE_OUTPUT] == 0 && u[USAGE_TOTAL] > 0)
        return u[USAGE_TOTAL];
    return input + u[USAGE_CACHE_READ] + u[USAGE_CACHE_WRITE];
}

uint64_t
tokens_count(const struct tokens *t, enum stat_tokens kind)
{
    const uint32_t *extra = t->extra;

    GS_ASSERT(kind <= TOKENS_CACHED);
    if (kind != TOKENS_INPUT)
        return count_of_usage(t, kind) +
               extra[kind == TOKENS_OUTPUT ? PRICE_OUTPUT : PRICE_CACHED_INPUT];
    return count_of_usage(t, kind) + extra[PRICE_INPUT] + extra[PRICE_CACHED_INPUT] +
           extra[PRICE_CACHE_WRITE] + extra[PRICE_HOUR_WRITE];
}

struct billed_tokens
tokens_billed(const struct tokens *t)
{
    uint64_t input = count_of_usage(t, TOKENS_INPUT), cached = count_of_usage(t, TOKENS_CACHED);
    uint64_t written = t->usage[USAGE_CACHE_WRITE], for_hour;
    struct billed_tokens all;

    cached = cached < input ? cached : input;
    written = written < input - cached ? written : input - cached;
    for_hour = GS_MIN(written, (uint64_t)t->hour_written);
    all = (struct billed_tokens){ .n = { input - cached - written, cached, written - for_hour,
                                         count_of_usage(t, TOKENS_OUTPUT), for_hour } };
    for (size_t i = 0; i < PRICE_KINDS; i++)
        all.n[i] += t->extra[i];
    memcpy(all.extras, t->rated, sizeof(all.extras));
    all.extras[EXTRA_AUDIO_INPUT] -=
        GS_MIN(t->rated[EXTRA_AUDIO_INPUT], t->rated[EXTRA_AUDIO_CACHED]);
    all.extras[EXTRA_IMAGE_INPUT] -=
        GS_MIN(t->rated[EXTRA_IMAGE_INPUT], t->rated[EXTRA_IMAGE_CACHED]);
    /* Before Gemini 3, Google bills a prompt with searches once, and not each of its queries. */
    if (all.extras[EXTRA_WEB_SEARCH] > 1 && strstr(t->model, "gemini-2"))
        all.extras[EXTRA_WEB_SEARCH] = 1;
    return all;
}

struct tier_name
tokens_tier(const struct tokens *t)
{
    return t->is_fast ? (struct tier_name){ "fast" } : t->tier;
}

void
tokens_assume_tier(struct tokens *t, struct gs_slice word)
{
    t->tier = prices_tier_named(word);
}
