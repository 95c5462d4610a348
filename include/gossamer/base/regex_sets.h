/* regex_sets.h - compares regular expressions by the values that they match. */
#pragma once

#include <gossamer/base/regex.h>

struct gs_regex_term {
    const struct gs_regex *re;
    bool is_negated;
};

enum gs_regex_overlap { GS_OVERLAP_NONE, GS_OVERLAP_FOUND, GS_OVERLAP_UNKNOWN };

/* Does any value meet all terms? Values with control characters are ignored.
 * steps     the work that is allowed; it is reduced. At 0, the result is GS_OVERLAP_UNKNOWN. */
enum gs_regex_overlap gs_regex_overlap(const struct gs_regex_term *terms, size_t count,
                                       uint64_t *steps);
