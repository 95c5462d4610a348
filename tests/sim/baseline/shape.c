/* shape.c - reads, prints, draws and mutates shapes, by the rows of shape.def. */
#include <math.h>
#include <stdlib.h>

#include "tests/sim/baseline/baseline.h"

#define MUTATIONS_MAX 3 /* parameters that one mutation changes */
#define STEP 0.25       /* a mutation moves a number by up to this share of its range */

static const struct parameter {
    const char *name, *words; /* words: NULL unless it is a choice */
    size_t offset;
    double usual, least, most;
    bool is_whole;
} parameters[] = {
#define ROW(name, words) #name, words, offsetof(struct shape, name)
#define CHOICE(name, usual, words) { ROW(name, words), usual, .is_whole = true },
#define COUNT(name, usual, least, most) { ROW(name, NULL), usual, least, most, true },
#define NUMBER(name, usual, least, most) { ROW(name, NULL), usual, least, most, false },
#include "tests/sim/baseline/shape.def"
};

static double
value_of(const struct shape *s, const struct parameter *p)
{
    const void *member = (const char *)s + p->offset;

    return p->is_whole ? *(const uint32_t *)member : *(const double *)member;
}

static void
set_value(struct shape *s, const struct parameter *p, double value)
{
    void *member = (char *)s + p->offset;

    if (p->is_whole)
        *(uint32_t *)member = (uint32_t)value;
    else
        *(double *)member = value;
}

static struct shape
usual_shape(void)
{
    struct shape s;

    GS_EACH(const struct parameter, p, parameters, GS_COUNT(parameters))
        set_value(&s, p, p->usual);
    return s;
}

/* Returns a word of a choice, or an empty slice if it has fewer. */
static struct gs_slice
word_at(const struct parameter *p, uint32_t index)
{
    struct gs_slice rest = gs_slice_str(p->words), word;

    while (gs_slice_cut(&rest, ' ', &word)) {
        if (index-- == 0)
            return word;
    }
    return GS_SLICE_NONE;
}

/* Returns the index of a word of a choice, or else the number of its words. */
static uint32_t
index_of(const struct parameter *p, struct gs_slice word)
{
    uint32_t i = 0;

    while (word_at(p, i).len > 0 && !gs_slice_eq(word_at(p, i), word))
        i++;
    return i;
}

/* ---- text ---- */

static bool
parse_value(struct shape *s, const struct parameter *p, struct gs_slice text)
{
    char *end;
    double value = strtod(text.ptr, &end);

    if (p->words) {
        set_value(s, p, index_of(p, text));
        return word_at(p, index_of(p, text)).len > 0;
    }
    if (end != text.ptr + text.len || !(value >= p->least && value <= p->most))
        return false;
    set_value(s, p, value);
    return true;
}

bool
shape_parse(const char *text, struct shape *out)
{
    struct gs_slice rest = gs_slice_str(text), word, name;
    struct shape s = usual_shape();

    while (rest.len > 0 && gs_slice_cut(&rest, ' ', &word)) {
        bool is_known = false;

        if (!gs_slice_cut(&word, '=', &name) || word.len == 0)
            return false;
        GS_EACH(const struct parameter, p, parameters, GS_COUNT(parameters))
            is_known |= gs_slice_eq(name, gs_slice_str(p->name)) && parse_value(&s, p, word);
        if (!is_known)
            return false;
    }
    *out = s;
    return true;
}

const char *
shape_text(const struct shape *s)
{
    static char text[1024];
    GS_BUF_LOCAL(words, sizeof(text));

    GS_EACH(const struct parameter, p, parameters, GS_COUNT(parameters)) {
        if (value_of(s, p) == p->usual)
            continue;
        gs_buf_printf(&words, "%s%s=", words.len > 0 ? " " : "", p->name);
        if (p->words)
            gs_buf_printf(&words, "%.*s", GS_SLICE_FMT(word_at(p, (uint32_t)value_of(s, p))));
        else
            gs_buf_printf(&words, "%g", value_of(s, p));
    }
    (void)snprintf(text, sizeof(text), "%s", gs_buf_cstr(&words));
    return text;
}

/* ---- the search ---- */

static double
fraction(struct gs_rng *rng)
{
    return gs_rng_below(rng, UINT32_MAX) / (double)UINT32_MAX;
}

/* A number gets two digits, so that the text of a shape repeats it exactly. */
static void
set_within(struct shape *s, const struct parameter *p, double value)
{
    char text[32];

    (void)snprintf(text, sizeof(text), p->is_whole ? "%.0f" : "%.2g", value);
    set_value(s, p, fmin(fmax(strtod(text, NULL), p->least), p->most));
}

static void
draw(struct shape *s, const struct parameter *p, struct gs_rng *rng)
{
    if (p->words)
        set_value(s, p, gs_rng_below(rng, index_of(p, GS_SLICE_NONE)));
    else if (p->is_whole)
        set_value(s, p, p->least + gs_rng_below(rng, (uint32_t)(p->most - p->least) + 1));
    else
        set_within(s, p, p->least * pow(p->most / p->least, fraction(rng)));
}

static void
nudge(struct shape *s, const struct parameter *p, struct gs_rng *rng)
{
    double step = STEP * (2 * fraction(rng) - 1);

    if (p->is_whole)
        set_within(s, p, value_of(s, p) + copysign(1, step) + step * (p->most - p->least));
    else
        set_within(s, p, value_of(s, p) * pow(p->most / p->least, step));
}

/* If all parameters were unusual at once, most calls would fail with and without the mesh. So half
 * of them keep their usual value. Even then, some parameter nearly always hides a fault that
 * ordinary workloads meet, so in every second shape, only one in eight is drawn. */
struct shape
shape_draw(struct gs_rng *rng)
{
    struct shape s = usual_shape();
    uint32_t one_in = gs_rng_below(rng, 2) == 0 ? 2 : 8;

    GS_EACH(const struct parameter, p, parameters, GS_COUNT(parameters)) {
        bool is_always_drawn = p->offset == offsetof(struct shape, trouble) ||
                               p->offset == offsetof(struct shape, load);

        if (is_always_drawn || gs_rng_below(rng, one_in) == 0)
            draw(&s, p, rng);
    }
    return s;
}

void
shape_mutate(struct shape *s, struct gs_rng *rng)
{
    for (uint32_t n = 1 + gs_rng_below(rng, MUTATIONS_MAX); n > 0; n--) {
        const struct parameter *p = &parameters[gs_rng_below(rng, GS_COUNT(parameters))];

        if (p->words || gs_rng_below(rng, 4) == 0)
            draw(s, p, rng);
        else
            nudge(s, p, rng);
    }
}

bool
shape_simplify(struct shape *s, size_t *at)
{
    while (*at < GS_COUNT(parameters)) {
        const struct parameter *p = &parameters[(*at)++];

        if (value_of(s, p) != p->usual) {
            set_value(s, p, p->usual);
            return true;
        }
    }
    return false;
}
