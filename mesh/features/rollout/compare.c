/* compare.c - adds up the rows of the history for each version. It derives each metric from those
 * sums, gets the interval of a difference from interval.c, and turns that into a verdict. */
#include "mesh/features/rollout/compare.h"

#include <math.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/map.h>

#include "mesh/model/catalog/catalog.h"

#define HOP_MS 1 /* an instance on another node may be this much slower, whatever its version */
#define CLUSTERED_CALLS 20
/* Some requests are in flight at the start and the end of the compared period. So even if each
 * request makes equally many calls to models, the counts may not match exactly. We tolerate a
 * difference of this many requests, but of no more than 1 %. */
#define IN_FLIGHT 3
/* After an even split, chance decides which version has had more requests. So that the baseline
 * does not change from one call to the next, a version with this share of the highest count is
 * tied. */
#define TIED_SHARE 0.9

void
compare_fini(struct comparison *c)
{
    gs_free(c->versions.items);
}

/* ---- reading ---- */

static double
number_of(const struct tree *row, const char *key)
{
    uint64_t n;

    return gs_slice_to_u64(gs_slice_str(tree_text_or(row, key, "")), &n) ? (double)n : 0;
}

static void
add_histogram(struct gs_hist_sum *h, struct gs_slice rest)
{
    struct gs_slice index, count;
    uint64_t i, n;

    while (gs_slice_cut(&rest, ':', &index) && gs_slice_cut(&rest, ',', &count) &&
           gs_slice_to_u64(index, &i) && gs_slice_to_u64(count, &n) && i < HIST_BUCKETS) {
        h->bucket[i] += n;
        h->count += n;
    }
}

static void
add_usage(struct usage *u, const struct tree *row)
{
    u->responses += number_of(row, "model_responses");
    u->amounts[SQUARE_INPUT] += number_of(row, "input_tokens");
    u->amounts[SQUARE_OUTPUT] += number_of(row, "output_tokens");
    u->squares[SQUARE_INPUT] += number_of(row, "input_squares");
    u->squares[SQUARE_OUTPUT] += number_of(row, "output_squares");
    u->estimated[SQUARE_INPUT] += number_of(row, "estimated_input_tokens");
    u->estimated[SQUARE_OUTPUT] += number_of(row, "estimated_output_tokens");
    u->amounts[SQUARE_COST] += tree_number(row, "cost");
    u->squares[SQUARE_COST] += number_of(row, "cost_squares") / 1e12;
    u->estimated[SQUARE_COST] += tree_number(row, "estimated_cost");
    u->unpriced += number_of(row, "unpriced_tokens");
    u->uncounted += number_of(row, "usage_unknown") + number_of(row, "usage_partial");
    u->relayed += number_of(row, "relayed_tokens");
    add_histogram(&u->first_token, gs_slice_str(tree_text_or(row, "first_token", "")));
}

static bool
is_subset_of(struct comparison *c, const char *subset, const char *label)
{
    return gs_slice_eq(subsets_name_of(gs_slice_str(label), c->arena), gs_slice_str(subset));
}

/* Finds or adds the version with this name. The subset "1-2-0" and the label "1.2.0" are the same
 * version, but requests that found no instance have only the subset's name. With is_service, the
 * name is that of a service, which has only one spelling. */
static struct version_figures *
version_named(struct comparison *c, struct gs_slice name, struct gs_slice label, bool is_service)
{
    bool is_label = !is_service && gs_slice_eq(subsets_name_of(label, c->arena), name);
    const char *text = gs_arena_strdup(c->arena, is_label ? label : name);
    struct version_figures new = { text, gs_arena_strdup(c->arena, label) };
    size_t at;

    GS_VEC_EACH(struct version_figures, v, &c->versions) {
        if (strcmp(v->name, text) == 0 ||
            (!is_service && label.len == 0 && is_subset_of(c, text, v->name)))
            return v;
    }
    for (size_t i = 0; !is_service && i < c->versions.count; i++) {
        const struct version_figures *v = &c->versions.items[i];

        if (!v->label[0] && is_subset_of(c, v->name, text)) {
            new = *v;
            new.name = text;
            GS_VEC_REMOVE(&c->versions, i);
            break;
        }
    }
    at = GS_VEC_LOWER_BOUND(&c->versions, v, strverscmp(v->name, text) < 0);
    *GS_VEC_INSERT(&c->versions, at) = new;
    return &c->versions.items[at];
}

/* Returns the version for which the row counts, or NULL if it names none. */
static struct version_figures *
add_row(struct comparison *c, const struct tree *row, const char *as)
{
    struct gs_slice name = as ? gs_slice_str(as) : gs_slice_str(tree_text_or(row, "version", ""));
    struct gs_slice label = gs_slice_str(tree_text_or(row, "label", ""));
    struct version_figures *v;

    if (name.len == 0) {
        c->unversioned += number_of(row, "requests");
        return NULL;
    }
    v = version_named(c, name, label, as != NULL);
    /* The version has no label so far. Its earlier rows may have been requests that found no
     * instance, and these have no label. */
    if (!v->label[0])
        v->label = gs_arena_strdup(c->arena, label);
    /* A call that the mesh has refused never reached the version, so it says nothing about that. */
    v->requests += fmax(
        number_of(row, "requests") - number_of(row, "refused") - number_of(row, "challenged"), 0);
    v->unsuccessful += number_of(row, "failed") + number_of(row, "cancelled");
    v->random += number_of(row, "random");
    v->scores += number_of(row, "scores");
    v->score_sum += number_of(row, "score_sum") / STAT_SCORE_ONE;
    v->score_squares += number_of(row, "score_squares") / STAT_SCORE_ONE / STAT_SCORE_ONE;
    v->scores_invalid += number_of(row, "scores_invalid");
    add_histogram(&v->latency, gs_slice_str(tree_text_or(row, "latency", "")));
    add_usage(&v->own, row);
    return v;
}

void
compare_add_requests(struct comparison *c, const struct tree *row, const char *as)
{
    (void)add_row(c, row, as);
}

/* The subset `canary` stands for another version in each release, and so does the Service behind an
 * HTTPRoute's backend. Their sum would blame one release for the failures of the one before. */
void
compare_add_service(struct comparison *c, const struct tree *rows, const char *as)
{
    static const char several[] = "";
    GS_MAP_LOCAL(labels, gs_clock_ns()); /* for each name, its only label, or `several` */

    GS_VEC_EACH_POINTER(const struct tree, row, rows) {
        struct gs_slice name = gs_slice_str(as ?: tree_text_or(row, "version", ""));
        const char *label = tree_text_or(row, "label", ""), *known = gs_map_find(&labels, name);

        if (name.len > 0 && label[0] && (!known || strcmp(known, label) != 0))
            (void)gs_map_put(&labels, name, (void *)(uintptr_t)(known ? several : label));
    }
    GS_VEC_EACH_POINTER(const struct tree, row, rows) {
        const char *name = as ?: tree_text_or(row, "version", "");
        const char *label = tree_text_or(row, "label", "");

        if (label[0] && gs_map_find(&labels, gs_slice_str(name)) == several)
            add_row(c, row, gs_arena_printf(c->arena, "%s (%s)", name, label))->part_of = name;
        else
            compare_add_requests(c, row, as);
    }
}

/* If a service has a column for each label, the column with its plain name has only the requests
 * that found no instance. */
static bool
has_made_calls(const struct comparison *c, const struct version_figures *v, const char *label,
               const char *as)
{
    if (as && !v->part_of)
        return strcmp(v->name, as) == 0 &&
               !GS_ANY(i, c->versions.count, strcmp(c->versions.items[i].part_of ?: "", as) == 0);
    return label[0] && strcmp(v->label, label) == 0 && (!as || strcmp(v->part_of, as) == 0);
}

void
compare_add_calls(struct comparison *c, const struct tree *row, const char *as)
{
    const char *label = tree_text_or(row, "caller_version", "");
    size_t count = 0;

    GS_VEC_EACH(const struct version_figures, v, &c->versions)
        count += has_made_calls(c, v, label, as);
    GS_VEC_EACH(struct version_figures, v, &c->versions) {
        if (count == 1 && has_made_calls(c, v, label, as))
            add_usage(&v->calls, row);
        else if (has_made_calls(c, v, label, as))
            v->shares_calls |= number_of(row, "model_responses") > 0;
    }
    if (count != 1)
        c->unattributed += number_of(row, "model_responses");
}

void
compare_choose_baseline(struct comparison *c)
{
    struct version_figures baseline;
    double most = 0;
    size_t at = 0;

    if (c->versions.count == 0)
        return;
    GS_VEC_EACH(const struct version_figures, v, &c->versions)
        most = fmax(most, v->requests);
    while (c->versions.items[at].requests < TIED_SHARE * most)
        at++;
    baseline = c->versions.items[at];
    memmove(c->versions.items + 1, c->versions.items, at * sizeof(baseline));
    c->versions.items[0] = baseline;
}

/* ---- changes of the shares ---- */

struct step_count {
    double time_s, all, of_version;
};

static struct step_count
next_step(const struct tree *rows, size_t *at, struct gs_slice version)
{
    struct step_count s = { number_of(rows->items[*at], "time") };

    for (; *at < rows->count && number_of(rows->items[*at], "time") == s.time_s; ++*at) {
        double requests = number_of(rows->items[*at], "requests");

        s.all += requests;
        s.of_version +=
            gs_slice_eq(gs_slice_str(tree_text_or(rows->items[*at], "version", "")), version)
                ? requests
                : 0;
    }
    return s;
}

/* Returns true if the version's shares of the requests in two time steps differ by more than 2
 * percentage points plus 4 standard deviations. */
static bool
shares_differ(struct step_count a, struct step_count b)
{
    double share = (a.of_version + b.of_version) / (a.all + b.all);

    return a.all > 0 && b.all > 0 &&
           fabs(a.of_version / a.all - b.of_version / b.all) >
               0.02 + 4 * sqrt(share * (1 - share) * (1 / a.all + 1 / b.all));
}

static double
last_change_of(const struct tree *rows, struct gs_slice version)
{
    struct step_count stretch = { 0 };
    double changed_s = 0;

    for (size_t at = 0; at < rows->count;) {
        struct step_count s = next_step(rows, &at, version);

        if (shares_differ(stretch, s)) {
            changed_s = s.time_s;
            stretch = (struct step_count){ 0 };
        }
        stretch.all += s.all;
        stretch.of_version += s.of_version;
    }
    return changed_s;
}

double
compare_last_change(const struct tree *rows)
{
    GS_VEC(struct gs_slice) seen = { NULL };
    double changed_s = 0;

    for (size_t i = 0; i < rows->count; i++) {
        struct gs_slice version = gs_slice_str(tree_text_or(rows->items[i], "version", ""));
        size_t at = GS_VEC_LOWER_BOUND(&seen, v, gs_slice_cmp(*v, version) < 0);

        if (version.len == 0 || (at < seen.count && gs_slice_eq(seen.items[at], version)))
            continue;
        *GS_VEC_INSERT(&seen, at) = version;
        changed_s = fmax(changed_s, last_change_of(rows, version));
    }
    gs_free(seen.items);
    return changed_s;
}

/* ---- figures ---- */

static bool
has_usage(const struct usage *u)
{
    return u->amounts[SQUARE_INPUT] + u->amounts[SQUARE_OUTPUT] + u->uncounted + u->relayed > 0;
}

const struct usage *
compare_usage(const struct comparison *c, size_t version)
{
    GS_ASSERT(version < c->versions.count);
    for (size_t i = 0; i < c->versions.count; i++) {
        if (has_usage(&c->versions.items[i].calls))
            return &c->versions.items[version].calls;
    }
    return &c->versions.items[version].own;
}

/* Returns the mean and the variance of the tokens or the cost per request. The history does not
 * show which calls to models belong to the same request, so the variance rests on an assumption. If
 * the number of calls is a multiple of the number of requests, we assume that each request makes
 * equally many calls. Otherwise we allow for an uneven spread, in which some requests make
 * CLUSTERED_CALLS calls and the rest make none. */
static struct mean
amount_per_request(const struct comparison *c, size_t version, enum stat_square kind)
{
    const struct usage *u = compare_usage(c, version);
    double requests = c->versions.items[version].requests;
    double calls = u->responses / requests, mean = u->amounts[kind] / requests;
    double square = u->squares[kind] / requests, each = fmax(round(calls), 1);
    bool is_regular = fabs(u->responses / each - requests) <=
                      c->versions.items[version].unsuccessful + fmin(IN_FLIGHT, requests / 100);

    /* This usage comes from the version's own responses, so each request has at most one, and the
     * variance needs no assumption. */
    if (u == &c->versions.items[version].own)
        return (struct mean){ mean, square - mean * mean, requests };
    return (struct mean){ mean,
                          is_regular ? square * fmax(each, calls) - mean * mean
                                     : square * fmax(CLUSTERED_CALLS, 2 * calls),
                          requests };
}

static struct mean
score_of(const struct version_figures *v)
{
    double mean = v->score_sum / v->scores;

    return (struct mean){ mean, (v->score_squares - mean * v->score_sum) / fmax(v->scores - 1, 1),
                          v->scores };
}

/* Returns the histogram that a metric is read from, or NULL if the metric is not a quantile. */
static const struct gs_hist_sum *
histogram_of(const struct comparison *c, size_t version, enum metric m)
{
    const struct version_figures *v = &c->versions.items[version];

    if (m == METRIC_FIRST_TOKEN)
        return v->own.first_token.count > 0 ? &v->own.first_token : &v->calls.first_token;
    return m == METRIC_P50 || m == METRIC_P95 ? &v->latency : NULL;
}

static bool
is_of_usage(enum metric m)
{
    return m >= METRIC_INPUT && m <= METRIC_COST;
}

static bool
has_amounts(const struct comparison *c, enum metric m)
{
    double sum = 0;

    for (size_t i = 0; i < c->versions.count; i++) {
        const struct usage *u = compare_usage(c, i);

        for (enum stat_square k = m == METRIC_COST ? SQUARE_COST : 0; k < SQUARES; k++)
            sum += u->amounts[k] + u->estimated[k];
    }
    return sum > 0;
}

double
compare_value(const struct comparison *c, size_t version, enum metric m)
{
    const struct version_figures *v = &c->versions.items[version];
    const struct gs_hist_sum *h = histogram_of(c, version, m);

    GS_ASSERT(version < c->versions.count && v && m < METRICS);
    if (h && h->count == 0)
        return NAN;
    if (h)
        return (double)gs_hist_quantile_us(h, m == METRIC_P95 ? 0.95 : 0.5) / 1000;
    if (m == METRIC_SCORE)
        return v->scores > 0 ? score_of(v).value : NAN;
    if (m != METRIC_SUCCESS && (v->has_lost_calls || v->shares_calls) &&
        compare_usage(c, version) == &v->calls)
        return NAN;
    if (v->requests == 0 || (m != METRIC_SUCCESS && !has_amounts(c, m)))
        return NAN;
    /* Tokens without a price would make the version look cheaper. */
    if (m == METRIC_COST && compare_usage(c, version)->unpriced > 0)
        return NAN;
    if (m == METRIC_SUCCESS)
        return 1 - v->unsuccessful / v->requests;
    return amount_per_request(c, version, m - METRIC_INPUT).value +
           compare_usage(c, version)->estimated[m - METRIC_INPUT] / v->requests;
}

bool
compare_is_estimate(const struct comparison *c, size_t version, enum metric m)
{
    return is_of_usage(m) && compare_usage(c, version)->estimated[m - METRIC_INPUT] > 0;
}

/* Returns true if nearly all tokens of this version were counted. If not, the version gets no
 * verdict on its tokens, because the missing calls would make it look cheaper. */
static bool
has_complete_tokens(const struct comparison *c, size_t version)
{
    const struct usage *u = compare_usage(c, version);

    return c->unattributed + u->uncounted <= u->responses / 100 && u->relayed == 0;
}

/* The mean score, with a variance as if there were one more 0 and one more 1. Scores are often 0 or
 * 1, and a small sample may have only one of the two, which would make the interval too narrow.
 * Source: Agresti and Caffo (2000). */
static struct mean
padded_score(const struct version_figures *v)
{
    struct mean mean = score_of(v);

    mean.variance = score_of(&(struct version_figures){ .scores = v->scores + 2,
                                                        .score_sum = v->score_sum + 1,
                                                        .score_squares = v->score_squares + 1 })
                        .variance;
    return mean;
}

struct interval
compare_interval(const struct comparison *c, size_t version, enum metric m)
{
    const struct version_figures *a = &c->versions.items[0], *b = &c->versions.items[version];
    struct interval us;

    if (isnan(compare_value(c, 0, m)) || isnan(compare_value(c, version, m)))
        return (struct interval){ false };
    if (m == METRIC_SUCCESS)
        return interval_of_shares((struct share){ a->requests - a->unsuccessful, a->requests },
                                  (struct share){ b->requests - b->unsuccessful, b->requests });
    if (m == METRIC_SCORE)
        return interval_of_means(padded_score(a), padded_score(b));
    if (is_of_usage(m))
        return has_complete_tokens(c, 0) && has_complete_tokens(c, version)
                   ? interval_of_means(amount_per_request(c, 0, m - METRIC_INPUT),
                                       amount_per_request(c, version, m - METRIC_INPUT))
                   : (struct interval){ false };
    us = interval_of_quantiles(histogram_of(c, 0, m), histogram_of(c, version, m),
                               m == METRIC_P95 ? 0.95 : 0.5);
    return (struct interval){ us.is_known, us.low / 1000 - HOP_MS, us.high / 1000 + HOP_MS };
}

/* `i` is the confidence interval of the difference between two versions. The verdict is "better" or
 * "worse" if the whole interval is further from 0 than `matters`, and "about the same" if it lies
 * within `same` of 0. `matters` is smaller than `same`, so the two ranges overlap, and enough
 * requests always lead to a verdict. */
const char *
compare_verdict(struct interval i, double base, enum metric m)
{
    double matters = 0.01 * base, same = 0.05 * base; /* tokens and cost */

    if (m == METRIC_SUCCESS || m == METRIC_SCORE) {
        matters = m == METRIC_SUCCESS ? 0.001 : 0.01;
        same = 5 * matters;
    } else if (!is_of_usage(m)) {
        /* These are times. They are read from the buckets of a histogram, so they are less
         * exact, and need wider margins. */
        matters = 0.05 * base;
        same = 0.25 * base + 2 * HOP_MS;
    }
    if (i.is_known && (i.low > matters || i.high < -matters))
        return (i.low > 0) == (m == METRIC_SUCCESS || m == METRIC_SCORE) ? "better" : "worse";
    return i.is_known && i.low >= -same && i.high <= same ? "about the same" : "not enough data";
}
