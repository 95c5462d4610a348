/* regex.c - matches a regular expression with a Glushkov automaton, in time linear in the value.
 * Each place in the expression that matches one byte is a "position". The matcher keeps the set of
 * active positions as bits (Glushkov 1961; Navarro and Raffinot 2001).
 *
 *     "a(b|c)*"   first {a}   last {a, b, c}   follow(a) = follow(b) = follow(c) = {b, c}
 *
 * parse.c compiles the expression to a program. Its OP_SET instructions are the positions. */
#include <gossamer/base/regex.h>

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/base/regex_sets.h>

#include "mesh/base/regex/parse.h"

/* A position is a place in the expression that matches one byte. Each set of positions below is a
 * bit set of `words` words. */
struct gs_regex {
    size_t positions, words;
    size_t states;              /* see link_program() */
    bool empty;                 /* whether an empty value matches */
    const uint64_t *first;      /* the positions that can match the first byte of a value */
    const uint64_t *last;       /* the positions that can match the last byte of a value */
    const uint64_t *accept;     /* for each byte value, the positions that match it */
    const uint64_t *sequential; /* positions p that can only be followed by p + 1 */
    const uint64_t *follow;     /* for each position, the positions that can follow it */
};

/* ---- building the automaton ---- */

struct linker {
    const struct regex_program *p;
    struct gs_regex *re;
    /* For each OP_SET instruction, the number of its bit in a set of positions. */
    uint16_t position_of[REGEX_STATES_MAX];
    /* For each instruction, the walk_number of the last call of walk() that visited it. */
    uint16_t seen[REGEX_STATES_MAX];
    uint16_t walk_number;
    uint16_t pending[REGEX_STATES_MAX];
    size_t pending_count;
    /* For each instruction, the set of positions that it leads to without matching a byte, in the
     * middle of a value. */
    uint64_t *reach;
    /* For each instruction, whether it leads to the end of the program at the end of a value. */
    bool can_end[REGEX_STATES_MAX];
};

static void
visit(struct linker *l, size_t inst)
{
    GS_ASSERT(inst < l->p->count);
    if (l->seen[inst] == l->walk_number)
        return;
    l->seen[inst] = l->walk_number;
    l->pending[l->pending_count++] = (uint16_t)inst;
}

/* Adds to `out`, which may be NULL, the positions that the instruction `from` leads to without
 * matching a byte. `begin` and `end` state whether ^ and $ match here. Returns whether the end of
 * the program can be reached, too. */
static bool
walk(struct linker *l, size_t from, bool begin, bool end, uint64_t *out)
{
    bool done = false;

    l->walk_number++;
    visit(l, from);
    while (l->pending_count > 0) {
        size_t at = l->pending[--l->pending_count];
        const struct regex_inst *s = &l->p->insts[at];
        size_t next = at + (size_t)(ptrdiff_t)s->next;
        bool anchor_holds = (s->op == OP_BEGIN && begin) || (s->op == OP_END && end);

        if (s->op == OP_SET && out)
            out[l->position_of[at] / 64] |= UINT64_C(1) << (l->position_of[at] % 64);
        if (s->op == OP_SPLIT)
            visit(l, at + (size_t)(ptrdiff_t)s->other);
        if (s->op == OP_SPLIT || s->op == OP_JUMP || anchor_holds)
            visit(l, next);
        done = done || s->op == OP_MATCH;
    }
    return done;
}

/* Lets the instruction `at` lead to all that its successor at this distance leads to. Returns
 * whether that has added anything. */
static bool
inherit(struct linker *l, size_t at, int16_t distance)
{
    size_t from = at + (size_t)(ptrdiff_t)distance, words = l->re->words;
    uint64_t added = l->can_end[from] && !l->can_end[at];

    l->can_end[at] |= l->can_end[from];
    for (size_t w = 0; l->p->insts[at].op != OP_END && w < words; w++) {
        added |= l->reach[from * words + w] & ~l->reach[at * words + w];
        l->reach[at * words + w] |= l->reach[from * words + w];
    }
    return added != 0;
}

/* Fills `reach` and `can_end`. A walk() from each position would take quadratic time, which is
 * milliseconds for (a?){500}. So this goes backwards through the program instead, until nothing
 * changes. That takes at most three passes, because only loops jump backwards, and no path needs
 * more than one such jump. */
static void
find_reach(struct linker *l)
{
    l->can_end[l->p->count - 1] = true;
    for (size_t at = 0; at < l->p->count; at++) {
        size_t position = l->position_of[at];

        if (l->p->insts[at].op == OP_SET)
            l->reach[at * l->re->words + position / 64] = UINT64_C(1) << (position % 64);
    }
    for (bool has_changed = true; has_changed;) {
        has_changed = false;
        for (size_t at = l->p->count; at-- > 0;) {
            const struct regex_inst *s = &l->p->insts[at];

            if (s->op == OP_SPLIT || s->op == OP_JUMP || s->op == OP_END)
                has_changed |= inherit(l, at, s->next);
            if (s->op == OP_SPLIT)
                has_changed |= inherit(l, at, s->other);
        }
    }
}

static bool
has_only(const uint64_t *set, size_t words, size_t position)
{
    return GS_ALL(w, words, set[w] == (w == position / 64 ? UINT64_C(1) << (position % 64) : 0));
}

static void
link_position(struct linker *l, size_t inst, uint64_t *last, uint64_t *sequential, uint64_t *accept,
              uint64_t *follow)
{
    size_t position = l->position_of[inst], word = position / 64, words = l->re->words;
    uint64_t bit = UINT64_C(1) << (position % 64);
    const uint64_t *next = &l->reach[(inst + 1) * words];

    memcpy(&follow[position * words], next, words * sizeof(*next));
    if (has_only(next, words, position + 1))
        sequential[word] |= bit;
    if (l->can_end[inst + 1])
        last[word] |= bit;
    for (unsigned c = 0; c < 256; c++) {
        if (regex_set_has(&l->p->sets[l->p->insts[inst].set], (unsigned char)c))
            accept[c * words + word] |= bit;
    }
}

static struct gs_regex *
link_program(const struct regex_program *p, struct gs_arena *arena)
{
    struct gs_regex *re = gs_arena_zalloc(arena, sizeof(*re));
    struct linker *l = gs_zalloc(sizeof(*l));
    uint64_t *first, *last, *sequential, *accept, *follow;

    l->p = p;
    l->re = re;
    for (size_t i = 0; i < p->count; i++) {
        if (p->insts[i].op == OP_SET)
            l->position_of[i] = (uint16_t)re->positions++;
    }
    re->words = re->positions / 64 + 1;
    /* The limits on states also bound the time for compiling. So an expression such as ^{1000},
     * which has many instructions and few positions, counts by its instructions. */
    re->states = GS_MAX(re->positions + 1, p->written / 4);
    re->first = first =
        gs_arena_zalloc(arena, (3 + 256 + re->positions) * re->words * sizeof(*first));
    re->last = last = first + re->words;
    re->sequential = sequential = last + re->words;
    re->accept = accept = sequential + re->words;
    re->follow = follow = accept + 256 * re->words;
    (void)walk(l, 0, true, false, first);
    re->empty = walk(l, 0, true, true, NULL);
    l->reach = gs_calloc(p->count * re->words, sizeof(*l->reach));
    find_reach(l);
    for (size_t i = 0; i < p->count; i++) {
        if (p->insts[i].op == OP_SET)
            link_position(l, i, last, sequential, accept, follow);
    }
    gs_free(l->reach);
    gs_free(l);
    return re;
}

gs_err
gs_regex_compile(struct gs_slice pattern, struct gs_arena *arena, const struct gs_regex **out,
                 struct gs_why *why)
{
    struct regex_program *p = gs_zalloc(sizeof(*p));
    gs_err e = regex_parse(pattern, p, why);

    if (e == GS_E_OK)
        *out = link_program(p, arena);
    gs_free(p);
    gs_pulse_beat();
    return e;
}

size_t
gs_regex_states(const struct gs_regex *re)
{
    return re->states;
}

/* ---- matching ---- */

/* Matches the value against an expression with at most 64 positions, which covers most expressions.
 * Each set of positions then fits into one register. */
static bool
run_small(const struct gs_regex *re, struct gs_slice value, uint64_t *steps)
{
    uint64_t active = 0, next = *re->first;

    for (size_t i = 0; i < value.len; i++) {
        active = next & re->accept[(unsigned char)value.ptr[i]];
        if (active == 0)
            return false;
        next = (active & *re->sequential) << 1;
        for (uint64_t rest = active & ~*re->sequential; rest != 0; rest &= rest - 1) {
            next |= re->follow[__builtin_ctzll(rest)];
            ++*steps;
        }
    }
    return value.len > 0 ? (active & *re->last) != 0 : re->empty;
}

/* Computes the positions that follow the active ones. Returns how many `follow` sets it read. */
static uint64_t
advance(const struct gs_regex *re, const uint64_t *active, uint64_t *next)
{
    uint64_t steps = 0, carry = 0;

    for (size_t w = 0; w < re->words; w++) {
        uint64_t sequential = active[w] & re->sequential[w];

        next[w] = sequential << 1 | carry;
        carry = sequential >> 63;
    }
    for (size_t w = 0; w < re->words; w++) {
        for (uint64_t rest = active[w] & ~re->sequential[w]; rest != 0; rest &= rest - 1) {
            const uint64_t *follow =
                &re->follow[(w * 64 + (size_t)__builtin_ctzll(rest)) * re->words];

            for (size_t k = 0; k < re->words; k++)
                next[k] |= follow[k];
            steps++;
        }
    }
    return steps;
}

static bool
run(const struct gs_regex *re, struct gs_slice value, uint64_t *steps)
{
    uint64_t active[REGEX_STATES_MAX / 64], next[REGEX_STATES_MAX / 64];
    uint64_t last = re->empty;

    GS_ASSERT(re->words <= GS_COUNT(active));
    memcpy(next, re->first, re->words * sizeof(*next));
    for (size_t i = 0; i < value.len; i++) {
        const uint64_t *accept = &re->accept[(unsigned char)value.ptr[i] * re->words];
        uint64_t any = 0;

        last = 0;
        for (size_t w = 0; w < re->words; w++) {
            active[w] = next[w] & accept[w];
            any |= active[w];
            last |= active[w] & re->last[w];
        }
        if (any == 0)
            return false;
        *steps += advance(re, active, next);
    }
    return last != 0;
}

bool
gs_regex_match(const struct gs_regex *re, struct gs_slice value, uint64_t *steps)
{
    uint64_t own = 0;
    bool matches = re->words == 1 ? run_small(re, value, &own) : run(re, value, &own);

    if (steps)
        *steps += own;
    /* Show progress to the watchdog. One read can bring many requests, and each may be matched
     * against many expressions. */
    gs_pulse_beat();
    return matches;
}

/* ---- comparing ----
 *
 * To find out whether one value can match several expressions (and fail the negated ones), we run
 * all their automata side by side on every possible input. A state of this search has one set for
 * each automaton: the positions that can match the next byte. Each state is visited once. */

#define SEARCH_STATES_MAX 2048

struct search {
    const struct gs_regex_term *terms;
    size_t count, words; /* the number of terms; the size of one state in words */
    uint64_t *states;
    size_t state_count;
};

enum search_result { SEARCH_DEAD_END, SEARCH_GOES_ON, SEARCH_FOUND };

static enum search_result
read_byte(const struct search *s, const uint64_t *from, size_t byte, uint64_t *to)
{
    bool meets_all = true;

    for (const struct gs_regex_term *t = s->terms; t < s->terms + s->count; t++) {
        uint64_t active[REGEX_STATES_MAX / 64], any = 0, last = 0;

        for (size_t w = 0; w < t->re->words; w++) {
            active[w] = from[w] & t->re->accept[byte * t->re->words + w];
            any |= active[w];
            last |= active[w] & t->re->last[w];
        }
        if (any == 0 && !t->is_negated)
            return SEARCH_DEAD_END;
        meets_all = meets_all && (last != 0) != t->is_negated;
        (void)advance(t->re, active, to);
        from += t->re->words;
        to += t->re->words;
    }
    return meets_all ? SEARCH_FOUND : SEARCH_GOES_ON;
}

static enum gs_regex_overlap
search_all(struct search *s, uint64_t *steps)
{
    for (size_t at = 0; at < s->state_count; at++) {
        gs_pulse_beat();
        for (size_t byte = ' '; byte < 256; byte++) {
            uint64_t *next = &s->states[s->state_count * s->words];
            enum search_result r = read_byte(s, &s->states[at * s->words], byte, next);
            size_t unseen = r == SEARCH_GOES_ON ? s->state_count : 0;
            uint64_t cost = s->words + unseen / 4;

            *steps -= cost < *steps ? cost : *steps;
            while (unseen > 0 &&
                   memcmp(&s->states[(unseen - 1) * s->words], next, s->words * sizeof(*next)) != 0)
                unseen--;
            s->state_count += r == SEARCH_GOES_ON && unseen == 0;
            if (r == SEARCH_FOUND)
                return GS_OVERLAP_FOUND;
            if (*steps == 0 || s->state_count == SEARCH_STATES_MAX)
                return GS_OVERLAP_UNKNOWN;
        }
    }
    return GS_OVERLAP_NONE;
}

enum gs_regex_overlap
gs_regex_overlap(const struct gs_regex_term *terms, size_t count, uint64_t *steps)
{
    struct search s = { terms, count, .state_count = 1 };
    bool is_empty_met = true;
    enum gs_regex_overlap overlap;

    for (size_t i = 0; i < count; i++) {
        s.words += terms[i].re->words;
        is_empty_met = is_empty_met && terms[i].re->empty != terms[i].is_negated;
    }
    if (is_empty_met)
        return GS_OVERLAP_FOUND;
    s.states = gs_alloc(SEARCH_STATES_MAX * s.words * sizeof(*s.states));
    for (size_t i = 0, at = 0; i < count; at += terms[i++].re->words)
        memcpy(&s.states[at], terms[i].re->first, terms[i].re->words * sizeof(*s.states));
    overlap = search_all(&s, steps);
    gs_free(s.states);
    return overlap;
}
