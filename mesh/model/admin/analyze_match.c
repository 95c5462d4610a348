/* analyze_match.c - finds the rules of a VirtualService that no request reaches. The first match
 * wins, so a rule has no effect if earlier rules match all of its requests. A match may also ask
 * for something that no request has. Only cases that are beyond doubt are reported: a regex is
 * tested against exact values, and otherwise compared by its literal beginning. */
#include "mesh/model/admin/analyze.h"

#include <gossamer/base/pulse.h>
#include <gossamer/base/regex.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

/* The cost of other work, in steps of a regex. */
#define COMPARE_STEPS 40
#define COMPILE_STEPS 1000
#define STATE_STEPS 100 /* for compiling one state */
#define SUBNET_STEPS 20 /* for comparing two subnets, which are parsed each time */

struct literal {
    struct gs_slice text; /* every matching value begins with it; may be empty */
    /* MATCH_REGEX is used only for a regex that is not equivalent to a simpler kind of match. */
    enum match_kind kind;
};

static struct literal
literal_of(const struct vs_text_match *m)
{
    struct gs_slice text, rest;
    enum match_kind kind = resolve_text(m, &text);
    size_t len = 0;

    if (kind != MATCH_REGEX)
        return (struct literal){ kind == MATCH_PRESENT ? GS_SLICE("") : text, kind };
    if (text.len == 0 || gs_slice_find(text, '|') >= 0)
        return (struct literal){ GS_SLICE(""), kind };
    text = gs_slice_from(text, text.ptr[0] == '^');
    while (len < text.len && (unsigned char)text.ptr[len] < 0x80 &&
           !strchr("\\.+*?()[]{}^$", text.ptr[len]))
        len++;
    rest = gs_slice_from(text, len);
    rest.len -= gs_slice_ends(rest, GS_SLICE("$"));
    if (rest.len == 0)
        kind = MATCH_EXACT;
    else if (gs_slice_eq(rest, GS_SLICE(".*")) || gs_slice_eq(rest, GS_SLICE("(.*)")))
        kind = MATCH_PREFIX;
    else if (len > 0 && strchr("*?{", rest.ptr[0])) /* the last character is optional */
        len--;
    return (struct literal){ gs_slice_head(text, len), kind };
}

/* Takes `cost` from the budget. If too little is left, it takes that and returns false. */
static bool
spend(uint64_t *budget, uint64_t cost)
{
    *budget -= GS_MIN(*budget, cost);
    return *budget > 0;
}

static bool
regex_matches(uint64_t *budget, struct gs_slice pattern, struct gs_slice value)
{
    const struct gs_regex *re;
    GS_ARENA_LOCAL(a, 1024);

    gs_pulse_beat();
    return spend(budget, COMPILE_STEPS) && gs_regex_compile(pattern, &a, &re, NULL) == GS_E_OK &&
           spend(budget, gs_regex_states(re) * (STATE_STEPS + value.len)) &&
           gs_regex_match(re, value, NULL);
}

static bool
text_covers_by(uint64_t *budget, const struct vs_text_match *a, const struct vs_text_match *b,
               bool (*is_same)(struct gs_slice, struct gs_slice))
{
    struct literal wide = literal_of(a), narrow = literal_of(b);

    if (wide.kind == MATCH_PREFIX)
        return narrow.text.len >= wide.text.len &&
               is_same(gs_slice_head(narrow.text, wide.text.len), wide.text);
    if (wide.kind == MATCH_REGEX && narrow.kind == MATCH_EXACT)
        return gs_slice_starts(narrow.text, wide.text) &&
               regex_matches(budget, a->regex.text, narrow.text);
    if (wide.kind == MATCH_REGEX)
        return gs_slice_eq(a->regex.text, b->regex.text);
    return wide.kind == MATCH_PRESENT ||
           (wide.kind == narrow.kind && is_same(wide.text, narrow.text));
}

static bool
text_covers(uint64_t *budget, const struct vs_text_match *a, const struct vs_text_match *b)
{
    return text_covers_by(budget, a, b, gs_slice_eq);
}

static bool
ignores_case(const struct vs_match *m)
{
    return m->ignore_uri_case.yes && !m->uri.regex.place.given;
}

/* Is every path that `b` accepts also accepted by `a`? The prefix "/" accepts all paths. */
static bool
path_covers(uint64_t *budget, const struct vs_match *a, const struct vs_match *b)
{
    struct literal wide = literal_of(&a->uri);

    if (wide.kind == MATCH_PRESENT ||
        (wide.kind == MATCH_PREFIX && gs_slice_starts(GS_SLICE("/"), wide.text)))
        return true;
    return ignores_case(a) ? text_covers_by(budget, &a->uri, &b->uri, gs_slice_eq_nocase)
                           : !ignores_case(b) && text_covers(budget, &a->uri, &b->uri);
}

static bool
has_condition_like(uint64_t *budget, const struct condition *list, size_t count,
                   const struct condition *wanted)
{
    for (size_t i = 0; i < count; i++) {
        bool same = list[i].query == wanted->query && list[i].without == wanted->without;

        if (!same || !gs_slice_eq_nocase(list[i].name, wanted->name))
            continue;
        if (wanted->query && !gs_slice_eq(list[i].name, wanted->name))
            continue;
        if (text_covers(budget, wanted->value, list[i].value) &&
            (!wanted->without || text_covers(budget, list[i].value, wanted->value)))
            return true;
    }
    return false;
}

/* Does the match b have every condition on the caller's namespace and labels that the match a
 * has? */
static bool
source_covers(const struct vs_match *a, const struct vs_match *b)
{
    return (a->source_ns.text.len == 0 || gs_slice_eq(a->source_ns.text, b->source_ns.text)) &&
           policy_labels_within(a->source_labels.items, a->source_labels.count,
                                b->source_labels.items, b->source_labels.count);
}

static bool
subnets_cover(const struct vs_match *a, const struct vs_match *b)
{
    bool found = b->subnets.count > 0;

    for (size_t i = 0; found && i < b->subnets.count; i++) {
        struct route_subnet wide, narrow;

        found = false;
        if (!gs_addr_parse_range(&narrow.addr, &narrow.bits, b->subnets.items[i].text))
            break;
        for (size_t k = 0; !found && k < a->subnets.count; k++)
            found = gs_addr_parse_range(&wide.addr, &wide.bits, a->subnets.items[k].text) &&
                    wide.bits <= narrow.bits &&
                    gs_addr_in_range(&narrow.addr, &wide.addr, wide.bits);
    }
    return found || a->subnets.count == 0;
}

static bool
connection_covers(const struct vs_match *a, const struct vs_match *b)
{
    size_t covered = 0;

    for (size_t i = 0; i < b->sni_hosts.count; i++) {
        bool found = GS_ANY(k, a->sni_hosts.count,
                            host_includes(a->sni_hosts.items[k].text, b->sni_hosts.items[i].text));

        covered += found;
    }
    return subnets_cover(a, b) &&
           (a->sni_hosts.count == 0 || (covered > 0 && covered == b->sni_hosts.count));
}

/* Is every request that `b` accepts also accepted by `a`? */
static bool
covers(uint64_t *budget, const struct vs_match *a, const struct vs_match *b)
{
    struct condition of_a[CONDITIONS_MAX], of_b[CONDITIONS_MAX];
    size_t a_count = resolve_conditions(a, of_a), b_count = resolve_conditions(b, of_b);
    bool port_covers = !a->port.place.given || a->port.n == b->port.n;

    if (!path_covers(budget, a, b) || !port_covers || !resolve_is_for_mesh(a) ||
        !source_covers(a, b) || !connection_covers(a, b))
        return false;
    return GS_ALL(i, a_count, has_condition_like(budget, of_b, b_count, &of_a[i]));
}

/* Returns the cost of covers(), which compares each item in a list of a with each one of b. */
static uint64_t
cost_of(const struct vs_match *a, const struct vs_match *b)
{
    size_t of_a = a->headers.count + a->without.count + a->query.count;
    size_t of_b = b->headers.count + b->without.count + b->query.count;

    return COMPARE_STEPS + 4 * (of_a + of_b) + of_a * of_b +
           a->source_labels.count * b->source_labels.count +
           a->sni_hosts.count * b->sni_hosts.count +
           SUBNET_STEPS * (a->subnets.count + 1) * b->subnets.count;
}

static const struct vs_match everything;

/* Returns the first rule before `end` that matches everything that m matches, or SIZE_MAX. Rules
 * for requests and rules for connections are not compared with each other. */
static size_t
covered_by(uint64_t *budget, const struct virtual_service *vs, size_t end, const struct vs_match *m)
{
    for (size_t i = end < vs->rules.count ? 0 : vs->rules.count; i < end; i++) {
        const struct vs_rule *r = vs_rule_at(vs, i);

        if (r->matches.count == 0 && covers(budget, &everything, m))
            return i;
        for (size_t k = 0; k < r->matches.count; k++) {
            if (!spend(budget, cost_of(&r->matches.items[k], m)))
                return SIZE_MAX;
            if (covers(budget, &r->matches.items[k], m))
                return i;
        }
    }
    return SIZE_MAX;
}

static void
report(struct reader *r, const struct virtual_service *vs, struct policy_place at, const char *what,
       size_t by)
{
    const char *sort = by < vs->rules.count ? "requests" : "connections";
    const char *section = vs_rule_section(vs, &by);

    reader_problem(r, GS_SEV_WARNING, CODE_POLICY_UNREACHED, at,
                   "%s is never used: %s[%zu] matches the same %s first", what, section, by, sort);
    gs_problem_hint(r->problems, "the first match wins: move the more specific one up");
}

static void
check_rule(uint64_t *budget, struct reader *r, const struct virtual_service *vs, size_t at)
{
    const struct vs_rule *rule = vs_rule_at(vs, at);
    size_t covered = 0, by = SIZE_MAX;

    gs_pulse_beat();
    if (rule->matches.count == 0) {
        by = covered_by(budget, vs, at, &everything);
        if (by != SIZE_MAX)
            report(r, vs, rule->place, "this rule", by);
        return;
    }
    for (size_t k = 0; k < rule->matches.count; k++) {
        by = covered_by(budget, vs, at, &rule->matches.items[k]);
        covered += by != SIZE_MAX;
    }
    GS_ASSERT(covered <= rule->matches.count);
    if (covered == rule->matches.count) {
        report(r, vs, rule->place, "this rule",
               covered_by(budget, vs, at, &rule->matches.items[0]));
        return;
    }
    for (size_t k = 0; k < rule->matches.count; k++) {
        READER_IN(r, GS_SLICE("match"));

        (void)reader_enter_index(r, k);
        by = covered_by(budget, vs, at, &rule->matches.items[k]);
        if (by != SIZE_MAX)
            report(r, vs, rule->matches.items[k].place, "this match", by);
    }
}

/* ---- matches that no request meets ---- */

static bool
has_lower_case(struct gs_slice s)
{
    return GS_ANY(i, s.len, s.ptr[i] >= 'a' && s.ptr[i] <= 'z');
}

/* Returns why no request can meet the match, or NULL if one may. */
static const char *
why_impossible(uint64_t *budget, const struct vs_match *m)
{
    struct gs_slice path = literal_of(&m->uri).text, scheme = literal_of(&m->scheme).text;

    if (path.len > 0 && path.ptr[0] != '/' && path.ptr[0] != '*')
        return "every path begins with '/'";
    if (gs_slice_find(path, '?') >= 0 || gs_slice_find(path, '#') >= 0)
        return "the uri is compared without its query; use queryParams";
    if (!gs_slice_starts(GS_SLICE("http"), scheme))
        return "requests reach the node with the scheme http";
    if (has_lower_case(literal_of(&m->method).text))
        return "methods are written in capitals";
    if (gs_slice_find(literal_of(&m->authority).text, '/') >= 0)
        return "the authority is only a host and a port";
    GS_VEC_EACH(const struct vs_named_match, has, &m->headers) {
        for (size_t k = 0; k < m->without.count; k++) {
            if (gs_slice_eq_nocase(has->name, m->without.items[k].name) &&
                text_covers(budget, &m->without.items[k].value, &has->value))
                return "withoutHeaders excludes what headers asks for";
        }
    }
    return NULL;
}

static void
check_possible(uint64_t *budget, struct reader *r, const struct vs_rule *rule)
{
    for (size_t i = 0; i < rule->matches.count; i++) {
        const struct vs_match *m = &rule->matches.items[i];
        const char *why = resolve_is_for_mesh(m) ? why_impossible(budget, m) : NULL;
        READER_IN(r, GS_SLICE("match"));

        (void)reader_enter_index(r, i);
        if (why)
            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_UNREACHED, m->place,
                           "no request matches: %s", why);
    }
}

void
analyze_matches(struct reader *r, const struct virtual_service *vs, uint64_t *budget)
{
    for (size_t i = 0; vs_rule_at(vs, i) && *budget > 0; i++) {
        size_t mark = enter_vs_rule(r, vs, i);

        check_possible(budget, r, vs_rule_at(vs, i));
        if (i > 0)
            check_rule(budget, r, vs, i);
        if (*budget == 0)
            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_UNREACHED, vs_rule_at(vs, i)->place,
                           "the search for rules that are never used ends here, because there are "
                           "too many matches to compare");
        reader_leave(r, mark);
    }
}
