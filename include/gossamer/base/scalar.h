/* scalar.h - the type of a YAML scalar and the value of a duration, as kubectl and Istio read
 * them. */
#pragma once

#include <gossamer/base/tree.h>

enum scalar_type { SCALAR_NULL, SCALAR_BOOL, SCALAR_INT, SCALAR_FLOAT, SCALAR_TEXT };

struct scalar {
    enum scalar_type type;
    bool yes;       /* SCALAR_BOOL */
    int64_t number; /* SCALAR_INT; SCALAR_FLOAT if it is integral: 90.0, 9e1 */
    bool integral;
    double value; /* SCALAR_INT, SCALAR_FLOAT; NAN: infinite or not a number */
};

/* By the rules of YAML 1.1. Quoted scalars are always text. t->kind is TREE_SCALAR. */
struct scalar scalar_read(const struct tree *t);
const char *scalar_type_text(enum scalar_type t); /* "text", "a number", "a boolean", "null" */

/* Go's time.ParseDuration, without a sign: "1.5s", "1h30m", "500ms", "0". False: it is not one, or
 * longer than 292 years. */
bool scalar_duration_ns(struct gs_slice text, uint64_t *ns);
/* The reverse: "1.5s", "2m30s", "500ms", "0". Returns out. */
const char *scalar_duration_text(uint64_t ms, char out[32]);
