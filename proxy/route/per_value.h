/* per_value.h - the value by which a limit with `per.header` or `per.baggage` groups requests,
 * such as the id of a user. Pure functions. Source: W3C Baggage, section 3.2. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/limits.h>

/* The value of the header. If `member` is not empty, the header is a list like "user.id=7,a=b;c",
 * and the result is that member's value. A NULL ptr: the value is missing, or it appears twice and
 * differs, so that a server might use either. */
struct gs_slice per_value_find(const struct head *h, struct gs_slice header,
                               struct gs_slice member);
/* The same as the name of an account, which is shown to operators and sent to other nodes. So a
 * credential becomes a hash, and a long or unprintable value ends with one. Returns out, or NULL if
 * the value is missing or empty. */
const char *per_value_name(const struct head *h, struct gs_slice header, struct gs_slice member,
                           char out[static SPENDING_VALUE_MAX + 1]);
