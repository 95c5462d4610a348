/* totals.h - sums of tokens and money, by caller, service, model and user. Workers add each call to
 * a model to such a table, and mesh/cost/ keeps one for each day. A table has no lock. */
#pragma once

#include <gossamer/base/map.h>
#include <gossamer/base/vec.h>

#define TOTALS_OTHERS "(others)" /* the name of rows that were joined */

enum totals_name { BY_CALLER, BY_SERVICE, BY_MODEL, BY_USER, BY_DATE, TOTALS_NAMES };

enum total { /* Files and other nodes have them in this order. Money is in nanos (prices.h). */
             TOTAL_CALLS,
             TOTAL_INPUT, /* includes the cached tokens */
             TOTAL_CACHED,
             TOTAL_OUTPUT,
             TOTAL_COST,
             TOTAL_ESTIMATED_INPUT, /* these three are in addition */
             TOTAL_ESTIMATED_OUTPUT,
             TOTAL_ESTIMATED_COST,
             TOTAL_UNPRICED, /* the tokens that have no part in the cost */
             TOTALS,
};

struct totals_row {
    struct gs_slice names[TOTALS_NAMES]; /* may be empty. In a table, they are printable ASCII */
    uint64_t n[TOTALS];
};

struct totals {
    GS_VEC(struct totals_row *) rows;
    struct gs_map index;
    size_t rows_max;
};

/* rows_max: at least 64. seed: secret, because callers choose some names. */
void totals_init(struct totals *t, size_t rows_max, uint64_t seed);
void totals_clear(struct totals *t); /* frees all memory; the table stays usable */
/* Adds the numbers to the row of those names. Sums stop at UINT64_MAX. A full table joins its
 * smallest users first, then its smallest models, services and callers. No number is lost. */
void totals_add(struct totals *t, const struct totals_row *row);
void totals_add_numbers(uint64_t to[static TOTALS], const uint64_t n[static TOTALS]);
/* Keeps so many of the largest values of that name. The others become TOTALS_OTHERS. */
void totals_fold(struct totals *t, enum totals_name name, size_t kept);
void totals_sort(struct totals *t); /* by date, then the largest first: by money, then by tokens */
