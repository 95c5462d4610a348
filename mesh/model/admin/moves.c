/* moves.c - finds the requests that a change of a route moves to another rule. A request moves from
 * one match to another if it meets both, and meets no earlier match in either version of the route.
 * Each match is a list of conditions on named values, such as the path or a header. So the question
 * becomes whether, for each name, some value meets a set of conditions. gs_regex_overlap() decides
 * that. Each name is assumed to have at most one value. */
#include "mesh/model/admin/moves.h"

#include <gossamer/base/buf.h>
#include <gossamer/base/pulse.h>
#include <gossamer/base/regex_sets.h>

#include "mesh/model/compile/build.h"

#define STEPS_MAX 50000000 /* the work allowed for one route: a few tenths of a second */
/* The most conditions on one value that are checked together. Further ones are ignored. At worst,
 * the analysis then reports that requests move to another rule although they do not. */
#define TERMS_MAX 64
#define PATH GS_SLICE("") /* In a list of conditions on named values, the path has this name. */

struct match {
    size_t rule;
    struct field_match *conditions; /* the first one is for the path */
    size_t count;
    size_t twin; /* the first equal match of the other version; SIZE_MAX: none */
};

struct version {
    struct match *matches; /* in the order in which they are tried */
    size_t count;
};

struct moves {
    struct version before, after;
    struct gs_arena *arena;
    uint64_t steps; /* what is left of STEPS_MAX */
    /* For moves_take_steps(): the value of `steps` at its last call, and the work since then that
     * STEPS_MAX does not cover. */
    uint64_t steps_before, other_steps;
    /* In the latest call of may_move(), a search has reached a limit, so the result may be a false
     * positive. */
    bool is_unsure;
};

/* ---- matches as lists of conditions ---- */

static bool
is_special(char c)
{
    return gs_slice_find(GS_SLICE("\\.+*?()[]{}|^$"), c) >= 0;
}

static void
put_quoted(struct gs_buf *out, struct gs_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (is_special(text.ptr[i]))
            (void)gs_buf_put_str(out, "\\");
        (void)gs_buf_put(out, &text.ptr[i], 1);
    }
}

static void
add_condition(struct match *to, const char *name, enum match_kind kind, struct gs_slice text)
{
    if (text.len > 0)
        to->conditions[to->count++] =
            (struct field_match){ gs_slice_str(name), { .kind = kind, .text = text } };
}

/* Adds the SNI hosts and subnets of a match as regular expressions. For that, an address is written
 * as its family followed by its bits, so that a subnet is a prefix. */
static void
add_connection(struct match *to, const struct route_match *from, struct gs_arena *a)
{
    GS_BUF_LOCAL(text, SIZE_MAX / 2);

    for (uint32_t i = 0; i < from->sni_host_count; i++) {
        bool is_wildcard = gs_slice_starts(from->sni_hosts[i], GS_SLICE("*"));

        (void)gs_buf_printf(&text, "%s%s", i > 0 ? "|" : "", is_wildcard ? ".+" : "");
        put_quoted(&text, gs_slice_from(from->sni_hosts[i], is_wildcard));
    }
    add_condition(to, ":sni", MATCH_REGEX, build_lower(a, gs_buf_slice(&text)));
    gs_buf_clear(&text);
    for (uint32_t i = 0; i < from->subnet_count; i++) {
        const struct route_subnet *s = &from->subnets[i];

        (void)gs_buf_printf(&text, "%s%u", i > 0 ? "|" : "", s->addr.family);
        for (unsigned bit = 0; bit < s->bits; bit++)
            (void)gs_buf_put_str(&text, s->addr.ip[bit / 8] & 0x80 >> bit % 8 ? "1" : "0");
        (void)gs_buf_put_str(&text, ".*");
    }
    add_condition(to, ":address", MATCH_REGEX, gs_arena_copy(a, gs_buf_slice(&text)));
}

/* Adds a match to the version. `sort` is "http" or "tcp", and port 0 stands for any port. */
static void
add_match(struct version *v, size_t rule, const struct route_match *from, const char *sort,
          uint16_t port, struct gs_arena *a)
{
    struct match *to = &v->matches[v->count++];
    size_t most = from->field_count + from->source_label_count + 6;

    *to = (struct match){ rule, gs_arena_zalloc(a, most * sizeof(*to->conditions)), 1, SIZE_MAX };
    to->conditions[0] = (struct field_match){ PATH, from->uri };
    if (from->uri.kind == MATCH_ANY || from->uri.kind == MATCH_PRESENT)
        to->conditions[0].value = (struct text_match){ MATCH_PREFIX, .text = GS_SLICE("/") };
    for (uint32_t i = 0; i < from->field_count; i++)
        to->conditions[to->count++] = from->fields[i];
    GS_EACH(const struct label, l, from->source_labels, from->source_label_count) {
        add_condition(to, gs_arena_printf(a, ":label %.*s", GS_SLICE_FMT(l->name)), MATCH_EXACT,
                      GS_ARENA_SLICE(a, "=%.*s", GS_SLICE_FMT(l->value)));
    }
    add_condition(to, ":sort", MATCH_EXACT, gs_slice_str(sort));
    add_condition(to, ":namespace", MATCH_EXACT, from->source_ns);
    add_condition(to, ":port", MATCH_EXACT, GS_ARENA_SLICE(a, "%.0u", port));
    add_connection(to, from, a);
}

static void
read_virtual_service(struct version *v, const struct virtual_service *vs, struct gs_arena *a)
{
    static const struct vs_match everything;
    const struct vs_rule *r;
    size_t most = 2;

    for (size_t i = 0; (r = vs_rule_at(vs, i)); i++)
        most += r->matches.count + 1;
    v->matches = gs_arena_alloc(a, most * sizeof(*v->matches));
    for (size_t i = 0; (r = vs_rule_at(vs, i)); i++) {
        for (size_t k = 0; k == 0 || k < r->matches.count; k++) {
            const struct vs_match *m = r->matches.count > 0 ? &r->matches.items[k] : &everything;
            struct route_match built = build_match(a, m->port.n, m);

            if (built.other.len == 0)
                add_match(v, i, &built, i < vs->rules.count ? "http" : "tcp", m->port.n, a);
        }
    }
}

static void
read_version(struct version *v, const struct policy_object *o, struct gs_arena *a)
{
    struct ordered_match *all;
    size_t count;

    if (o->kind == POLICY_VIRTUAL_SERVICE) {
        read_virtual_service(v, &o->vs, a);
    } else {
        all = http_routes_order(&o->route, a, &count);
        v->matches = gs_arena_alloc(a, (count + 2) * sizeof(*v->matches));
        for (size_t i = 0; i < count; i++)
            add_match(v, all[i].rule, all[i].match, "http", 0, a);
    }
    add_match(v, MOVES_NO_RULE, &(struct route_match){ 0 }, "http", 0, a);
    add_match(v, MOVES_NO_RULE, &(struct route_match){ 0 }, "tcp", 0, a);
}

/* ---- questions about one value ---- */

struct question { /* is there a value that meets all terms? */
    struct text_match *texts[TERMS_MAX];
    bool is_negated[TERMS_MAX];
    size_t count;
    bool is_present; /* a term is not negated, so the value must exist */
    bool is_refuted; /* two terms contradict each other */
};

static bool
is_same_text(const struct text_match *a, const struct text_match *b)
{
    return a->kind == b->kind && a->ignore_case == b->ignore_case && gs_slice_eq(a->text, b->text);
}

/* Returns a text with which every value that matches t begins, if case is ignored. */
static struct gs_slice
beginning_of(const struct text_match *t)
{
    struct gs_slice text = gs_slice_from(t->text, gs_slice_starts(t->text, GS_SLICE("^")));
    size_t len = 0;

    if (t->kind != MATCH_REGEX)
        return t->text;
    if (gs_slice_find(text, '|') >= 0)
        return GS_SLICE("");
    while (len < text.len && (unsigned char)text.ptr[len] < 0x80 && !is_special(text.ptr[len]))
        len++;
    /* In a regex, the character before a special one may be optional, as in "ab?", so drop it. */
    return gs_slice_head(text, len - (len > 0 && len < text.len));
}

/* Do the two matches begin with different texts, so that no value meets both? This and
 * is_same_text() decide most questions without an automaton. */
static bool
begin_differently(const struct text_match *a, const struct text_match *b)
{
    struct gs_slice x = beginning_of(a), y = beginning_of(b);
    size_t len = x.len < y.len ? x.len : y.len;

    return len > 0 && !gs_slice_eq_nocase(gs_slice_head(x, len), gs_slice_head(y, len));
}

static void
add_term(struct question *q, struct text_match *text, bool is_negated)
{
    q->is_present = q->is_present || !is_negated;
    for (size_t i = 0; i < q->count; i++) {
        if (is_same_text(q->texts[i], text)) {
            q->is_refuted = q->is_refuted || q->is_negated[i] != is_negated;
            return;
        }
        if (!q->is_negated[i] && begin_differently(q->texts[i], text)) {
            q->is_refuted = q->is_refuted || !is_negated;
            return;
        }
    }
    if (q->count < TERMS_MAX) {
        q->texts[q->count] = text;
        q->is_negated[q->count++] = is_negated;
    }
}

/* Starts a question with the conditions that either of the two matches has for this name. */
static void
begin_question(struct question *q, const struct match *const both[2], struct gs_slice name)
{
    q->count = 0;
    q->is_present = q->is_refuted = false;
    for (size_t i = 0; i < 2; i++) {
        for (size_t k = 0; k < both[i]->count; k++) {
            if (gs_slice_eq(both[i]->conditions[k].name, name))
                add_term(q, &both[i]->conditions[k].value, both[i]->conditions[k].without);
        }
    }
}

/* Returns the text match t as a compiled regular expression, or NULL if its text is too long for
 * one. */
static const struct gs_regex *
regex_of(struct moves *m, struct text_match *t)
{
    GS_BUF_LOCAL(pattern, SIZE_MAX / 2);

    if (t->regex)
        return t->regex;
    (void)gs_buf_put_str(&pattern, t->ignore_case ? "(?i)" : "");
    if (t->kind == MATCH_REGEX)
        (void)gs_buf_put_slice(&pattern, t->text);
    else
        put_quoted(&pattern, t->text);
    if (t->kind != MATCH_REGEX && t->kind != MATCH_EXACT)
        (void)gs_buf_put_str(&pattern, t->kind == MATCH_SEGMENTS ? "(/.*)?" : ".*");
    /* If the pattern cannot be compiled, halve the remaining allowance of work, because the failed
     * attempt is repeated for each pair of matches. */
    if (gs_regex_compile(gs_buf_slice(&pattern), m->arena, &t->regex, NULL) != GS_E_OK)
        m->steps /= 2;
    m->other_steps += t->regex ? 100 * gs_regex_states(t->regex) : 0;
    return t->regex;
}

static bool
has_no_value(struct moves *m, const struct question *q)
{
    struct gs_regex_term terms[TERMS_MAX];
    enum gs_regex_overlap overlap;
    size_t count = 0;

    m->steps -= m->steps < 10 ? m->steps : 10;
    if (q->is_refuted || q->count < 2 || m->steps == 0)
        return q->is_refuted;
    for (size_t i = 0; i < q->count; i++) {
        terms[count] = (struct gs_regex_term){ regex_of(m, q->texts[i]), q->is_negated[i] };
        count += terms[count].re != NULL;
    }
    overlap = gs_regex_overlap(terms, count, &m->steps);
    m->is_unsure |=
        overlap == GS_OVERLAP_UNKNOWN || (overlap == GS_OVERLAP_FOUND && count < q->count);
    return overlap == GS_OVERLAP_NONE;
}

/* ---- requests that meet two matches ---- */

static bool
are_disjoint(struct moves *m, const struct match *const both[2])
{
    struct question q;

    for (size_t i = 0; i < 2; i++) {
        for (size_t k = i; k < both[i]->count; k++) {
            begin_question(&q, both, both[i]->conditions[k].name);
            if (q.is_present && has_no_value(m, &q))
                return true;
        }
    }
    return false;
}

/* Does every request that meets both matches also meet the conditions of `earlier`, apart from its
 * path? */
static bool
meet_conditions(struct moves *m, const struct match *const both[2], const struct match *earlier)
{
    struct question q;

    for (struct field_match *c = earlier->conditions + 1; c < earlier->conditions + earlier->count;
         c++) {
        begin_question(&q, both, c->name);
        if (!q.is_present && !c->without)
            return false;
        add_term(&q, &c->value, !c->without);
        if (!has_no_value(m, &q))
            return false;
    }
    return true;
}

/* Returns true if a request that the old match `from` took might now be taken by the new match
 * `to`. That is impossible if earlier matches take all requests that meet both `from` and `to`.
 * Several earlier matches can cover these requests together, if they differ only in their paths. */
static bool
may_move(struct moves *m, size_t from, size_t to)
{
    const struct match *both[] = { &m->before.matches[from], &m->after.matches[to] };
    struct question paths;

    m->is_unsure = false;
    m->other_steps += (both[0]->count + both[1]->count) * (both[0]->count + both[1]->count);
    if (both[0]->twin < to || both[1]->twin < from || are_disjoint(m, both))
        return false;
    /* The allowed work is used up, so assume a move. Without this limit, the search below would
     * take cubic time. */
    if (m->steps == 0)
        return true;
    m->steps -= m->steps < from + to ? m->steps : from + to;
    begin_question(&paths, both, PATH);
    for (size_t i = 0; i < from + to && !paths.is_refuted; i++) {
        const struct match *earlier =
            i < from ? &m->before.matches[i] : &m->after.matches[i - from];

        if (meet_conditions(m, both, earlier))
            add_term(&paths, &earlier->conditions[0].value, true);
    }
    gs_pulse_beat();
    return !has_no_value(m, &paths);
}

/* ---- public ---- */

static bool
is_same_match(const struct match *a, const struct match *b)
{
    for (size_t i = 0; a->count == b->count && i < a->count; i++) {
        const struct field_match *x = &a->conditions[i], *y = &b->conditions[i];

        if (!is_same_text(&x->value, &y->value) || x->without != y->without ||
            !gs_slice_eq(x->name, y->name))
            return false;
    }
    return a->count == b->count;
}

/* Links each match of v to an equal match in the other version of the route, if there is one.
 * Unchanged matches then use none of the limited work (STEPS_MAX) for comparing the two
 * versions. */
static void
find_twins(struct version *v, const struct version *other)
{
    for (struct match *a = v->matches; a < v->matches + v->count; a++) {
        gs_pulse_beat();
        for (size_t k = 0; a->twin == SIZE_MAX && k < other->count; k++)
            a->twin = is_same_match(a, &other->matches[k]) ? k : SIZE_MAX;
    }
}

struct moves *
moves_new(const struct policy_object *before, const struct policy_object *after, struct gs_arena *a)
{
    struct moves *m = gs_arena_alloc(a, sizeof(*m));

    *m = (struct moves){ .arena = a, .steps = STEPS_MAX, .steps_before = STEPS_MAX };
    read_version(&m->before, before, a);
    read_version(&m->after, after, a);
    find_twins(&m->before, &m->after);
    find_twins(&m->after, &m->before);
    m->other_steps = 2 * m->before.count * m->after.count;
    return m;
}

bool
moves_between(struct moves *m, size_t from, size_t to)
{
    gs_pulse_beat();
    for (size_t k = 0; k < m->after.count; k++) {
        m->other_steps += m->after.matches[k].rule == to ? m->before.count : 1;
        for (size_t i = 0; m->after.matches[k].rule == to && i < m->before.count; i++) {
            if (m->before.matches[i].rule == from && may_move(m, i, k))
                return true;
        }
    }
    return false;
}

bool
moves_is_unsure(const struct moves *m)
{
    return m->is_unsure || m->steps == 0;
}

uint64_t
moves_take_steps(struct moves *m)
{
    uint64_t steps = m->steps_before - m->steps + m->other_steps;

    m->steps_before = m->steps;
    m->other_steps = 0;
    return steps;
}
