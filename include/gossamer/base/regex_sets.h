/* regex_sets.h - compares regular expressions by the values that they match. */
#pragma once

#include <gossamer/base/regex.h>

struct gs_regex_term {
    const struct gs_regex *re;
    bool is_negated;
};

/* True: it is certain that no value meets all terms. Values with control characters are ignored.
 * steps     the work that is allowed; it is reduced. At 0, the result is false. */
bool gs_regex_excludes_all(const struct gs_regex_term *terms, size_t count, uint64_t *steps);
