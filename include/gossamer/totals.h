/* totals.h - sums of tokens and money, by caller, service, model, user and provider. Workers add
 * each call to a model to such a table, and mesh/features/cost/ keeps one for each day. A table has
 * no lock. */
#pragma once

#include <gossamer/base/map.h>
#include <gossamer/base/vec.h>

#define TOTALS_OTHERS "(others)" /* the name of the row into which small rows are merged */

/* Calls on a path that the node does not know have a row without tokens, whose model is this text
 * and the path. So files and messages carry them like any row. */
#define TOTALS_UNKNOWN "POST "
/* Likewise, a call has a further row for another tier and for each surcharge, with a model such as
 * "TIER priority gpt-5". Both kinds of rows are *remarks*, and are no part of any total. */
#define TOTALS_TIER "TIER "

enum totals_name { BY_CALLER, BY_SERVICE, BY_MODEL, BY_USER, BY_PROVIDER, BY_DATE, TOTALS_NAMES };

/* Files and messages depend on this order. Money is in nanos, which are billionths of the currency
 * (prices.h). */
enum total {
    TOTAL_CALLS,
    TOTAL_INPUT, /* includes the cached tokens */
    TOTAL_CACHED,
    TOTAL_OUTPUT,
    TOTAL_COST,
    TOTAL_ESTIMATED_INPUT, /* the three estimates are in addition to the exact numbers */
    TOTAL_ESTIMATED_OUTPUT,
    TOTAL_ESTIMATED_COST,
    TOTAL_UNPRICED, /* tokens without a price, which the cost does not include */
    /* Stored numbers only grow. So when the usage of a call arrives after its estimate, these count
     * the correction, and the four numbers above that it replaces. See totals_net(). */
    TOTAL_CORRECTIONS,
    TOTAL_REPLACED_INPUT,
    TOTAL_REPLACED_OUTPUT,
    TOTAL_REPLACED_COST,
    TOTAL_REPLACED_UNPRICED,
    TOTALS,
};
#define TOTALS_SHOWN TOTAL_CORRECTIONS /* users see only the numbers before this one */

struct totals_row {
    struct gs_slice names[TOTALS_NAMES]; /* may be empty. In a table, they are printable */
    uint64_t n[TOTALS];
};

/* One of the TOTALS_SHOWN numbers, without what corrections have replaced. */
static inline uint64_t
totals_net(const uint64_t n[static TOTALS], enum total which)
{
    uint64_t replaced = which >= TOTAL_ESTIMATED_INPUT && which < TOTALS_SHOWN
                            ? n[TOTAL_REPLACED_INPUT + (which - TOTAL_ESTIMATED_INPUT)]
                            : 0;

    return n[which] > replaced ? n[which] - replaced : 0;
}

/* The money of these numbers, with the estimates. */
static inline uint64_t
totals_cost(const uint64_t n[static TOTALS])
{
    return GS_MIN(n[TOTAL_COST] + totals_net(n, TOTAL_ESTIMATED_COST), (uint64_t)INT64_MAX);
}

/* How many changes these numbers stand for. Of two copies of a sum, the newer one has more. */
static inline uint64_t
totals_changes(const uint64_t n[static TOTALS])
{
    return GS_MIN(n[TOTAL_CALLS] + n[TOTAL_CORRECTIONS], (uint64_t)INT64_MAX);
}

static inline bool
totals_is_unknown(const struct totals_row *row)
{
    return gs_slice_starts(row->names[BY_MODEL], GS_SLICE(TOTALS_UNKNOWN)) &&
           row->n[TOTAL_INPUT] + row->n[TOTAL_ESTIMATED_INPUT] == 0;
}

static inline bool
totals_is_tier(const struct totals_row *row)
{
    return gs_slice_starts(row->names[BY_MODEL], GS_SLICE(TOTALS_TIER)) &&
           row->n[TOTAL_INPUT] + row->n[TOTAL_ESTIMATED_INPUT] == 0;
}

struct totals {
    GS_VEC(struct totals_row *) rows;
    struct gs_map index;
    size_t rows_max;
};

/* Copies at most CALLER_NAME_MAX bytes of a name to `out`. Invalid UTF-8, and each character that
 * could control a terminal, become question marks. */
struct gs_slice totals_printable(struct gs_slice name, char *out);

/* rows_max must be at least 64. The seed of the hash must be secret, because callers choose some of
 * the names. */
void totals_init(struct totals *t, size_t rows_max, uint64_t seed);
void totals_clear(struct totals *t); /* frees all memory; the table stays usable */
/* Adds the numbers of `row` to the table's row with the same names. Sums stop at INT64_MAX. A full
 * table makes room by merging its smallest users into TOTALS_OTHERS, then its smallest models,
 * providers, services and callers. So no amount is lost. */
void totals_add(struct totals *t, const struct totals_row *row);
void totals_add_numbers(uint64_t to[static TOTALS], const uint64_t n[static TOTALS]);
uint64_t totals_tokens(const uint64_t n[static TOTALS]); /* with the estimates */
/* Orders the larger first: by money, then by tokens. */
int totals_compare(const uint64_t a[static TOTALS], const uint64_t b[static TOTALS]);
/* Keeps the `kept` largest values in one column, for example the 10 largest users, and merges the
 * rest into TOTALS_OTHERS. */
void totals_fold(struct totals *t, enum totals_name name, size_t kept);
void totals_sort(struct totals *t); /* by date, then the largest first: by money, then by tokens */
