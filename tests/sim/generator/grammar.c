/* grammar.c - reads the files in grammar/, and expands their rules. Start reading at expand().
 *
 * A choice does not take the next number of a random sequence. It hashes the key of the draw with
 * its own place in its rule. So if a feature is left out, or a rule is edited, all other choices
 * stay as they were, and a failing seed can be reduced. */
#include "tests/sim/generator/grammar.h"

#include <stdio.h>
#include <stdlib.h>

#define ALTERNATIVES_MAX 32

struct grammar grammar;

struct alternative {
    struct gs_slice text;
    uint64_t weight;
    bool is_possible;
    bool is_conditional; /* it has a `?` */
};

static GS_NORETURN void
mistake(const char *what, struct gs_slice where)
{
    (void)fprintf(stderr, "grammar: %s: %.*s\n", what, GS_SLICE_FMT(where));
    exit(2);
}

uint64_t
key_of(uint64_t key, uint64_t part)
{
    return gs_hash(&part, sizeof(part), key);
}

const char *
text_find(struct gs_slice text, struct gs_slice part)
{
    return text.len > 0 ? memmem(text.ptr, text.len, part.ptr, part.len) : NULL;
}

uint64_t
number_after(const char *text, const char *name)
{
    const char *at = text ? strstr(text, name) : NULL;

    return at ? strtoull(at + strlen(name), NULL, 10) : 0;
}

/* ---- reading ---- */

/* Adds a line to the latest rule, or begins a new rule if the line is not indented. */
static void
add_line(struct gs_slice line)
{
    static char texts[1 << 17], *end = texts;
    static struct rule *r;
    struct gs_slice name;

    if (gs_slice_trim(line).len == 0 || gs_slice_trim(line).ptr[0] == '#')
        return;
    GS_ASSERT(end + line.len + 3 < texts + sizeof(texts));
    if (line.ptr[0] != ' ' && gs_slice_cut(&line, ':', &name)) {
        bool is_feature = name.ptr[0] == '@';

        r = is_feature ? &grammar.features[grammar.feature_count++]
                       : &grammar.rules[grammar.rule_count++];
        GS_ASSERT(grammar.feature_count <= FEATURES_MAX);
        GS_ASSERT(grammar.rule_count <= GS_COUNT(grammar.rules));
        name = gs_slice_from(name, is_feature);
        r->name = gs_slice(memcpy(end + 1, name.ptr, name.len), name.len);
        end += name.len + 2; /* so a NUL follows each name and each text */
        r->text = gs_slice(end, 0);
    }
    line = gs_slice_trim(line);
    *end++ = ' ';
    end = line.len > 0 ? mempcpy(end, line.ptr, line.len) : end;
    r->text.len = (size_t)(end - r->text.ptr);
}

void
grammar_load(void)
{
    static const char *const files[] = { "features", "config", "policy", "requests", "responses" };
    char line[4096];

    if (grammar.rule_count > 0)
        return;
    for (size_t i = 0; i < GS_COUNT(files); i++) {
        FILE *f;

        (void)snprintf(line, sizeof(line), GENERATOR_DIR "/grammar/%s.txt", files[i]);
        if (!(f = fopen(line, "r")))
            mistake("cannot read", gs_slice_str(line));
        while (fgets(line, sizeof(line), f))
            add_line(gs_slice_before(gs_slice_str(line), '\n'));
        (void)fclose(f);
    }
}

/* ---- features ---- */

uint64_t
grammar_feature(struct gs_slice name)
{
    for (unsigned f = 0; f < grammar.feature_count; f++) {
        if (gs_slice_eq(grammar.features[f].name, name))
            return UINT64_C(1) << f;
    }
    return 0;
}

uint64_t
grammar_evidence(struct gs_slice text, uint64_t wanted)
{
    uint64_t found = 0;

    for (unsigned f = 0; f < grammar.feature_count; f++) {
        struct gs_slice rest = grammar.features[f].text, evidence;

        while ((wanted >> f & 1) && gs_slice_cut(&rest, '|', &evidence))
            found |= (uint64_t)(text_find(text, gs_slice_trim(evidence)) != NULL) << f;
    }
    return found;
}

/* ---- choices ---- */

/* Reads the words `@feature`, `?text` and `N*` with which an alternative may begin. */
static struct alternative
read_alternative(struct gs_slice text, const struct draw *d)
{
    struct alternative a = { .weight = 1, .is_possible = true };

    for (;;) {
        struct gs_slice word = gs_slice_before(a.text = gs_slice_trim(text), ' ');

        if (gs_slice_starts(word, GS_SLICE("@"))) {
            uint64_t feature = grammar_feature(gs_slice_from(word, 1));

            if (!feature)
                mistake("no such feature", word);
            a.is_possible &= (d->features & feature) != 0;
        } else if (gs_slice_starts(word, GS_SLICE("?"))) {
            a.is_possible &= text_find(d->subject, gs_slice_from(word, 1)) != NULL;
            a.is_conditional = true;
        } else if (!gs_slice_ends(word, GS_SLICE("*")) ||
                   !gs_slice_to_u64(gs_slice_head(word, word.len - 1), &a.weight)) {
            return a;
        }
        text = gs_slice_from(a.text, word.len);
    }
}

/* Reads the choice that begins at text->ptr[*at], and leaves *at at its `>`. */
static size_t
read_choice(struct gs_slice text, size_t *at, const struct draw *d, struct alternative *out)
{
    size_t count = 0, start = *at + 1;

    for (unsigned depth = 0; *at < text.len && count < ALTERNATIVES_MAX; ++*at) {
        char c = text.ptr[*at];

        if (depth == 1 && (c == '|' || c == '>')) {
            out[count++] = read_alternative(gs_slice(text.ptr + start, *at - start), d);
            start = *at + 1;
        }
        depth += (c == '<') - (c == '>');
        if (depth == 0)
            return count;
    }
    mistake("a choice has no end, or is too long", text);
}

/* Draws among all alternatives, and again if the result is not possible. So the result changes only
 * if it has needed a feature that is left out. */
static struct gs_slice
choose(struct alternative *all, size_t count, uint64_t key, uint64_t taste)
{
    static const uint64_t likings[] = { 1, 1, 2, 8 };
    uint64_t total = 0, possible = 0;

    for (size_t i = 0; i < count; i++) {
        if (all[i].is_conditional && all[i].is_possible)
            return all[i].text;
        total += all[i].weight *= likings[key_of(taste, i) % GS_COUNT(likings)];
        possible += all[i].is_possible;
    }
    for (; possible > 0; key = key_of(key, 0)) {
        const struct alternative *a = all;

        for (uint64_t n = key % total; n >= a->weight; a++)
            n -= a->weight;
        if (a->is_possible)
            return a->text;
    }
    return GS_SLICE_NONE;
}

/* ---- expanding ---- */

static void expand_name(struct gs_slice name, const struct draw *d, uint64_t key,
                        struct gs_buf *out);

/* Blanks only serve the layout of a rule, so several count as one, and a line has none at its
 * ends. */
static void
put_char(struct gs_buf *out, char c)
{
    char last = out->len > 0 ? out->ptr[out->len - 1] : '\n';

    out->len -= c == '\n' && last == ' ';
    if (c != ' ' || (last != ' ' && last != '\n'))
        (void)gs_buf_put(out, &c, 1);
}

/* Expands `text`, which is the text of the rule r or an alternative in it. */
static void
expand(const struct rule *r, struct gs_slice text, const struct draw *d, uint64_t key,
       struct gs_buf *out)
{
    for (size_t at = 0; at < text.len; at++) {
        const char *c = text.ptr + at;
        uint64_t place =
            *c == '<' || *c == '$' ? gs_hash(r->name.ptr, r->name.len, c - r->text.ptr) : 0;

        if (*c == '<') {
            struct alternative all[ALTERNATIVES_MAX];
            size_t count = read_choice(text, &at, d, all);

            expand(r, choose(all, count, key_of(key, place), key_of(d->taste, place)), d, key, out);
        } else if (*c == '$') {
            size_t len = strspn(c + 1, "abcdefghijklmnopqrstuvwxyz_");

            expand_name(gs_slice(c + 1, len), d, key_of(key, place), out);
            at += len;
        } else if (c[0] == '\\' && c[1] == 'n') {
            put_char(out, '\n');
            at++;
        } else {
            put_char(out, *c);
        }
    }
}

static void
expand_name(struct gs_slice name, const struct draw *d, uint64_t key, struct gs_buf *out)
{
    for (size_t i = 0; i < GS_COUNT(d->variables) && d->variables[i].name; i++) {
        if (gs_slice_eq(name, gs_slice_str(d->variables[i].name))) {
            (void)gs_buf_put_str(out, d->variables[i].value);
            return;
        }
    }
    for (const struct rule *r = grammar.rules; r < grammar.rules + grammar.rule_count; r++) {
        if (gs_slice_eq(name, r->name)) {
            expand(r, gs_slice_trim(r->text), d, key, out);
            return;
        }
    }
    mistake("no such rule or variable", name);
}

void
draw_set(struct draw *d, const char *name, const char *fmt, ...)
{
    struct variable *v = d->variables;
    va_list ap;

    while (v->name && strcmp(v->name, name) != 0)
        GS_ASSERT(++v < d->variables + GS_COUNT(d->variables));
    v->name = name;
    va_start(ap, fmt);
    (void)vsnprintf(v->value, sizeof(v->value), fmt, ap);
    va_end(ap);
}

void
grammar_draw(const char *rule, const struct draw *d, struct gs_buf *out)
{
    expand_name(gs_slice_str(rule), d, d->key, out);
}
