/* model_names.c - replaces the model names in a request with those that the target uses, as the
 * target's `models` setting maps them. The lexer finds each "model" of the outer object, and
 * each name in OpenRouter's list "models". It reads keys and names as leniently as any server does,
 * so that a caller cannot avoid the replacement by an unusual spelling.
 *
 *     SEARCHING ──"model":──▶ BEFORE_NAME ──a quote──▶ IN_NAME ──its end──▶ SEARCHING
 *
 * All bytes are forwarded at once, except in IN_NAME. There, the name is held back until it can be
 * looked up. */
#include "proxy/agents/providers/model_names.h"

#include <stdlib.h>

#include <gossamer/base/json_lexer.h>
#include <gossamer/snapshot.h>

#include "proxy/agents/models/llm.h"
#include "proxy/http/side_filter.h"

/* The length of a name if each character is written as \uXXXX. */
#define ESCAPED_MAX (6 * MODEL_NAME_MAX)
#define NAMES_MAX 4 /* enough for `model` and OpenRouter's longest list of models */

struct model_names {
    struct side_filter filter;
    struct gs_slice models;
    size_t padding; /* by how many bytes the body may still grow */
    /* The initial `padding`, which is room for NAMES_MAX names. If `padding` grows beyond this, the
     * excess is sent at once. */
    size_t longest;
    /* The request has a Content-Length, so spaces must fill the room that longer names have not
     * used. */
    bool is_padded;
    enum { SEARCHING, BEFORE_NAME, IN_NAME } state;
    /* Whether the first bytes of the body show that it is JSON; see sniff(). */
    enum { BODY_NEW, BODY_BRACE, BODY_JSON, BODY_OTHER } body;
    struct json_lexer lexer;
    bool in_list; /* inside an array of model names */
    uint64_t depth;
    size_t len;
    /* The beginning of the last string. In the state IN_NAME, these bytes are not forwarded yet. */
    char text[ESCAPED_MAX + 1];
};

static struct model_names *
of_side(struct side *s)
{
    return GS_CONTAINER(s, struct model_names, filter.side);
}

/* Go's servers ignore the case of a key. */
static bool
is_model_key(const struct model_names *r)
{
    char plain[ESCAPED_MAX + 1];
    struct gs_slice key = json_lexer_unescape(gs_slice(r->text, r->len), plain);

    return gs_slice_eq_nocase(key, GS_SLICE("model")) ||
           gs_slice_eq_nocase(key, GS_SLICE("models"));
}

struct gs_slice
model_names_map(struct gs_slice models, struct gs_slice name)
{
    struct gs_slice from, to, otherwise = GS_SLICE_NONE;

    while (gs_slice_cut(&models, '\0', &from) && gs_slice_cut(&models, '\0', &to)) {
        if (serving_is_same(from, name))
            return to;
        if (gs_slice_eq(from, GS_SLICE("*")))
            otherwise = to;
    }
    return otherwise;
}

static struct gs_slice
name_for(const struct model_names *r)
{
    char plain[ESCAPED_MAX + 1];
    struct gs_slice written = gs_slice(r->text, r->len);
    struct gs_slice to = model_names_map(r->models, json_lexer_unescape(written, plain));

    return to.ptr ? to : written;
}

/* Reduces r->padding, the number of bytes by which the body may still grow, to at most `left`. If
 * the request has a Content-Length, the difference is sent as spaces. */
static void
pad(struct model_names *r, size_t left)
{
    char spaces[ESCAPED_MAX + 1];

    if (r->padding <= left)
        return;
    GS_ASSERT(r->padding - left <= sizeof(spaces));
    if (r->is_padded)
        side_filter_pass(&r->filter,
                         gs_slice(memset(spaces, ' ', r->padding - left), r->padding - left));
    r->padding = left;
}

/* Sends the target's name for the model in place of the name that we have held back. The body is
 * allowed to grow by at most NAMES_MAX names. This limit also applies to a body without a declared
 * length, because backpressure limits only what is read from the caller, and not what the names
 * add. If a name no longer fits, an empty name is sent, so the provider refuses the request. */
static void
send_name(struct model_names *r)
{
    struct gs_slice name = name_for(r);

    if (name.len > r->padding + r->len)
        name.len = 0;
    r->padding += r->len - name.len;
    side_filter_pass(&r->filter, name);
    side_filter_pass(&r->filter, GS_SLICE("\""));
    pad(r, r->longest);
    r->state = SEARCHING;
}

/* Sends a name that we have held back but cannot replace, because it is too long for any model or
 * is cut off. A server might trim it to a valid name, and the caller would then have bypassed the
 * map. So if the map has a replacement for the name, as with the entry "*", we overwrite the name's
 * bytes to make it invalid. */
static void
send_unmapped(struct model_names *r)
{
    if (name_for(r).ptr != r->text)
        memset(r->text, '\1', r->len);
    side_filter_pass(&r->filter, gs_slice(r->text, r->len));
    r->state = SEARCHING;
}

static void
read_mark(struct model_names *r, const struct json_token *t)
{
    bool begins_list = t->kind == LEX_OPEN && t->text.ptr[0] == '[' && r->state == BEFORE_NAME;

    r->state = t->kind == LEX_COLON && r->depth == 1 && is_model_key(r) ? BEFORE_NAME : SEARCHING;
    if (t->kind == LEX_OPEN && r->depth++ > 0 && !begins_list)
        json_lexer_skip(&r->lexer);
    r->depth -= t->kind == LEX_CLOSE && r->depth > 0;
    r->in_list = begins_list || (r->in_list && r->depth > 1);
}

/* Decides whether a body that is not declared as JSON is JSON after all: it is if it begins like an
 * object with a key. That includes UTF-16 and UTF-32, which Python detects. Forwards the bytes
 * before that key, and returns the rest. */
static struct gs_slice
sniff(struct model_names *r, struct gs_slice bytes)
{
    size_t at = 0;

    for (; at < bytes.len && r->body < BODY_JSON; at++) {
        char c = bytes.ptr[at];

        if (r->body == BODY_BRACE && c == '"') {
            r->body = BODY_JSON;
            r->depth = 1;
            break;
        }
        if (r->body == BODY_NEW && c == '{')
            r->body = BODY_BRACE;
        /* Blanks and the bytes of a byte order mark are skipped. */
        else if ((signed char)c > ' ')
            r->body = BODY_OTHER;
    }
    at = r->body == BODY_OTHER ? bytes.len : at;
    side_filter_pass(&r->filter, gs_slice_head(bytes, at));
    return gs_slice_from(bytes, at);
}

static void
read_json(struct model_names *r, struct gs_slice bytes)
{
    const char *unsent = bytes.ptr;
    struct json_token t;

    while (json_lexer_next(&r->lexer, &bytes, &t)) {
        size_t len_before = t.is_first ? 0 : r->len;

        if (t.kind != LEX_STRING) {
            read_mark(r, &t);
            continue;
        }
        if (t.is_first)
            r->state = r->state == BEFORE_NAME || r->in_list ? IN_NAME : SEARCHING;
        (void)json_lexer_collect(&t, r->text, sizeof(r->text), &r->len);
        if (r->state != IN_NAME)
            continue;
        side_filter_pass(&r->filter, gs_slice(unsent, (size_t)(t.text.ptr - unsent)));
        unsent = bytes.ptr;
        if (r->len == sizeof(r->text)) {
            unsent = t.text.ptr + (r->len - len_before);
            send_unmapped(r);
        } else if (t.is_last) {
            send_name(r);
        }
    }
    side_filter_pass(&r->filter, gs_slice(unsent, (size_t)(bytes.ptr - unsent)));
}

/* JSON has NUL bytes only in UTF-16 and UTF-32, in which the lexer would miss the name. So each NUL
 * is replaced with the byte 1, which makes the body invalid for the server too. */
static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct model_names *r = of_side(to);
    ptrdiff_t nul;

    bytes = sniff(r, bytes);
    for (; (nul = gs_slice_find(bytes, '\0')) >= 0; bytes = gs_slice_from(bytes, (size_t)nul + 1)) {
        read_json(r, gs_slice_head(bytes, (size_t)nul));
        read_json(r, GS_SLICE("\1"));
    }
    read_json(r, bytes);
}

static void
finish(struct side *to)
{
    struct model_names *r = of_side(to);

    if (r->state == IN_NAME)
        send_unmapped(r);
    pad(r, 0);
}

static bool
is_utf8(struct gs_slice type)
{
    struct gs_slice value, name;

    while (gs_slice_cut(&type, ';', &value)) {
        if (!gs_slice_cut(&value, '=', &name) ||
            !gs_slice_eq_nocase(gs_slice_trim(name), GS_SLICE("charset")))
            continue;
        value = gs_slice_trim(value);
        if (value.len >= 2 && value.ptr[0] == '"')
            value = gs_slice(value.ptr + 1, value.len - 2);
        if (!gs_slice_eq_nocase(value, GS_SLICE("utf-8")) &&
            !gs_slice_eq_nocase(value, GS_SLICE("utf8")) &&
            !gs_slice_eq_nocase(value, GS_SLICE("us-ascii")) &&
            !gs_slice_eq_nocase(value, GS_SLICE("iso-8859-1")))
            return false;
    }
    return true;
}

struct gs_slice
model_names_at(const struct endpoint *e, struct gs_slice name)
{
    struct gs_slice mapped =
        e && e->origin && name.ptr ? model_names_map(e->origin->models, name) : GS_SLICE_NONE;

    return mapped.ptr ? mapped : name;
}

bool
model_names_can_read(const struct head *h)
{
    for (size_t i = 0; head_has_body(h) && i < h->count; i++) {
        const struct field *f = &h->fields[i];

        if (gs_slice_eq_nocase(f->name, GS_SLICE("content-encoding"))
                ? f->value.len > 0 && !gs_slice_eq_nocase(f->value, GS_SLICE("identity"))
                : gs_slice_eq_nocase(f->name, GS_SLICE("content-type")) && !is_utf8(f->value))
            return false;
    }
    return true;
}

/* Is the body declared as JSON? On a model's path, any type but an upload counts, because `curl -d`
 * declares a form. */
static bool
is_declared_json(const struct head *h)
{
    const struct field *f = head_find(h, GS_SLICE("content-type"));
    struct gs_slice type = f && f->value.len > 0 ? f->value : GS_SLICE("");

    return memmem(type.ptr, type.len, "json", 4) ||
           (api_path_of(h->path)->kind == LLM_PATH_MODEL &&
            !gs_slice_starts(type, GS_SLICE("multipart/")));
}

/* A body with a length gets room for longer names only if it is declared as JSON, because the
 * spaces that fill the room would damage any other body. */
struct model_names *
model_names_new(const struct origin *target, struct head *h, struct gs_arena *arena)
{
    bool is_json = is_declared_json(h);
    struct gs_slice models = target->models, from, to;
    struct model_names *r;

    if (!head_has_body(h) || !model_names_can_read(h))
        return NULL;
    r = gs_arena_alloc(arena, sizeof(*r));
    *r = (struct model_names){ .models = gs_arena_copy(arena, models),
                               .is_padded = h->framing == FRAMING_LENGTH,
                               .body = is_json ? BODY_JSON : BODY_NEW };
    while ((is_json || !r->is_padded) && gs_slice_cut(&models, '\0', &from) &&
           gs_slice_cut(&models, '\0', &to))
        r->padding = NAMES_MAX * to.len > r->padding ? NAMES_MAX * to.len : r->padding;
    r->longest = r->padding;
    h->length += r->is_padded ? r->padding : 0;
    return r;
}

struct side *
model_names_wrap(struct model_names *r, struct side *upstream)
{
    static const struct side_ops ops = { SIDE_FILTER_OPS, .data = on_data,
                                         .room = side_filter_room };

    r->filter = (struct side_filter){ { &ops }, upstream, finish };
    return &r->filter.side;
}
