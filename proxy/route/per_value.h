/* per_value.h - the value by which a limit with `per.header` or `per.baggage` groups requests,
 * such as the id of a user. Pure functions. Source: W3C Baggage, section 3.2. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/limits/shared.h>

/* Returns the value of the header. If `member` is not empty, the header is a list like
 * "user.id=7,a=b;c", and the result is that member's value. The result has a NULL ptr if the value
 * is missing, or if it appears twice with different values, because a server might use either.
 * Without a USER_MEMBER, the user in h->mcp counts. */
struct gs_slice per_value_find(const struct head *h, struct gs_slice header,
                               struct gs_slice member);
/* Like per_value_find(), but returns the value as the name of a budget's account. Such names are
 * shown to operators and sent to other nodes. So a credential becomes a hash, and a long or
 * unprintable value ends with a hash. Returns `out`, or NULL if the value is missing or empty. */
const char *per_value_name(const struct head *h, struct gs_slice header, struct gs_slice member,
                           char out[static SPENDING_VALUE_MAX + 1]);
