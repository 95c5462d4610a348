/* moves.h - finds out whether a change of a route moves requests from one rule to another. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/policy.h>

#define MOVES_NO_RULE SIZE_MAX

struct moves;

/* Prepares to compare two versions of a VirtualService, HTTPRoute or GRPCRoute. The result is in
 * the arena. */
struct moves *moves_new(const struct policy_object *before, const struct policy_object *after,
                        struct gs_arena *a);
/* Returns true if rule `to` of the new version might get a request that rule `from` of the old
 * version got. If in doubt, the result is true. Rules of a VirtualService are numbered as for
 * vs_rule_at(). `from` may be MOVES_NO_RULE. */
bool moves_between(struct moves *m, size_t from, size_t to);
/* Call this after moves_between() has returned true. Returns whether that result may only be due to
 * a limit of the search. */
bool moves_is_unsure(const struct moves *m);
/* Returns the work that m has done since the last call, so that the caller can limit the sum for
 * all routes of a change. */
uint64_t moves_take_steps(struct moves *m);
