/* rename.c - see rename.h. A JSON lexer that finds the first "model" of the outer object. */
#include "proxy/exchange/rename.h"

#include "proxy/telemetry/llm.h"

struct rename {
    struct side side;
    struct side *upstream;
    struct gs_slice models;
    size_t padding; /* bytes that the announced length has beyond what is sent so far */
    bool is_padded; /* the request has a length */
    enum { SEARCHING, BEFORE_NAME, IN_NAME, PASSING } state;
    bool in_string, is_escaped;
    uint64_t depth;
    size_t len;
    char text[MODEL_NAME_MAX + 1]; /* the beginning of the last string; IN_NAME: it is held back */
};

static struct rename *
of_side(struct side *s)
{
    return GS_CONTAINER(s, struct rename, side);
}

static struct gs_slice
name_for(struct gs_slice rest, struct gs_slice name)
{
    struct gs_slice from, to, otherwise = name;

    while (gs_slice_cut(&rest, '\0', &from) && gs_slice_cut(&rest, '\0', &to)) {
        if (gs_slice_eq(from, name))
            return to;
        if (gs_slice_eq(from, GS_SLICE("*")))
            otherwise = to;
    }
    return otherwise;
}

static void
pass(struct rename *r, struct gs_slice bytes)
{
    if (bytes.len > 0)
        side_data(r->upstream, bytes);
}

static void
send_name(struct rename *r, bool is_complete)
{
    struct gs_slice name = gs_slice(r->text, r->len);

    if (is_complete)
        name = name_for(r->models, name);
    r->padding = r->padding + r->len - name.len;
    r->state = PASSING;
    pass(r, name);
}

/* True: c is the quote that ends the string. */
static bool
read_string(struct rename *r, char c)
{
    bool ends = c == '"' && !r->is_escaped;

    r->is_escaped = c == '\\' && !r->is_escaped;
    if (!ends && r->len < sizeof(r->text))
        r->text[r->len++] = c;
    return ends;
}

static void
search(struct rename *r, char c)
{
    if (r->in_string) {
        r->in_string = !read_string(r, c);
    } else if (c == '"') {
        r->in_string = true;
        r->len = 0;
        r->state = r->state == BEFORE_NAME ? IN_NAME : SEARCHING;
    } else if (c == ':' && r->depth == 1 &&
               gs_slice_eq(gs_slice(r->text, r->len), GS_SLICE("model"))) {
        r->state = BEFORE_NAME;
    } else if ((unsigned char)c > ' ') {
        r->depth += c == '{' || c == '[';
        r->depth -= c == '}' || c == ']';
        r->state = SEARCHING;
    }
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct rename *r = of_side(to);
    size_t at = 0;

    while (at < bytes.len && r->state < IN_NAME)
        search(r, bytes.ptr[at++]);
    pass(r, gs_slice_head(bytes, at));
    while (at < bytes.len && r->state == IN_NAME) {
        if (r->len == sizeof(r->text))
            send_name(r, false);
        else if (read_string(r, bytes.ptr[at]))
            send_name(r, true);
        else
            at++;
    }
    pass(r, gs_slice_from(bytes, at));
}

static void
finish(struct rename *r)
{
    char spaces[2 * sizeof(r->text)];

    if (r->state == IN_NAME)
        send_name(r, false);
    GS_ASSERT(r->padding <= sizeof(spaces));
    if (r->is_padded)
        pass(r, gs_slice(memset(spaces, ' ', r->padding), r->padding));
    r->is_padded = false;
}

static void
on_trailers(struct side *to, struct head *t)
{
    finish(of_side(to));
    side_trailers(of_side(to)->upstream, t);
}

static void
on_end(struct side *to)
{
    finish(of_side(to));
    side_end(of_side(to)->upstream);
}

static void
on_reset(struct side *to, enum reason why)
{
    side_reset(of_side(to)->upstream, why);
}

static size_t
room(struct side *to)
{
    return side_room(of_side(to)->upstream);
}

static void
resume(struct side *to)
{
    side_resume(of_side(to)->upstream);
}

static size_t
held(struct side *to)
{
    return side_held(of_side(to)->upstream);
}

static const struct side_ops ops = { .data = on_data,
                                     .trailers = on_trailers,
                                     .end = on_end,
                                     .reset = on_reset,
                                     .room = room,
                                     .resume = resume,
                                     .held = held };

/* `curl -d` declares a form, so on a model's path any type but an upload counts as JSON. */
static bool
may_change(const struct head *h)
{
    const struct field *f = head_find(h, GS_SLICE("content-type"));
    struct gs_slice type = f && f->value.len > 0 ? f->value : GS_SLICE("");

    return (h->framing == FRAMING_CHUNKED || h->length > 0) && !llm_is_signed(h) &&
           !head_find(h, GS_SLICE("content-encoding")) &&
           !head_find(h, GS_SLICE("content-digest")) &&
           (memmem(type.ptr, type.len, "json", 4) ||
            (llm_is_model_path(h->path) && !gs_slice_starts(type, GS_SLICE("multipart/"))));
}

struct rename *
rename_new(struct gs_slice models, const struct head **h, struct gs_arena *arena)
{
    struct gs_slice from, to;
    struct head *longer;
    struct rename *r;

    if (!may_change(*h))
        return NULL;
    r = gs_arena_alloc(arena, sizeof(*r));
    *r = (struct rename){ .side.ops = &ops,
                          .models = gs_arena_copy(arena, models),
                          .is_padded = (*h)->framing == FRAMING_LENGTH };
    while (gs_slice_cut(&models, '\0', &from) && gs_slice_cut(&models, '\0', &to))
        r->padding = to.len > r->padding ? to.len : r->padding;
    *h = longer = memcpy(gs_arena_alloc(arena, sizeof(*longer)), *h, sizeof(*longer));
    longer->length += r->is_padded ? r->padding : 0;
    return r;
}

struct side *
rename_wrap(struct rename *r, struct side *upstream)
{
    r->upstream = upstream;
    return &r->side;
}

struct side *
rename_unwrap(struct side *s)
{
    return s->ops == &ops ? of_side(s)->upstream : s;
}
