/* upgrade.h - reads the values of Upgrade headers. */
#pragma once

#include <gossamer/base/slice.h>

bool upgrade_is_optional(struct gs_slice upgrade); /* the request also works without it */
bool upgrade_was_offered(struct gs_slice offers, struct gs_slice chosen);
