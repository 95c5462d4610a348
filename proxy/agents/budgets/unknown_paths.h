/* unknown_paths.h - lets a budget admit a POST on a path that apis.def lacks.
 *
 * Such a path may be a new API with an ordinary usage, or one that costs much and reports nothing.
 * So each caller has only one such call at a time, which is its *turn*. After a success without a
 * usage, the caller gets no further turns. The node's workers share this state. */
#pragma once

#include <stdbool.h>

struct exchange;

struct unknown_callers;
struct unknown_callers *unknown_paths_new(void);
void unknown_paths_free(struct unknown_callers *all); /* accepts NULL */

enum unknown_turn {
    UNKNOWN_ADMITTED, /* x->route.has_turn is set */
    UNKNOWN_BUSY,     /* all workers are woken when the other call ends */
    UNKNOWN_REFUSED,
};
enum unknown_turn unknown_paths_take_turn(struct exchange *x);

enum unknown_result { UNKNOWN_GO_ON, UNKNOWN_LACKED_USAGE };
void unknown_paths_end_turn(struct exchange *x, enum unknown_result result); /* needs has_turn */
