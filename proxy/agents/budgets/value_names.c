/* value_names.c - the two forms of a header's value, such as a user: the name that people see, and
 * the id in the key of its account. Stored accounts and other nodes depend on that id. */
#include <inttypes.h>
#include <stdio.h>

#include <gossamer/spending.h>
#include <gossamer/stats.h>
#include <gossamer/totals.h>

#define ID_BYTES 64
#define HASH_BYTES 17 /* "~" and 16 digits */

bool
spending_is_name(struct gs_slice value)
{
    char printable[CALLER_NAME_MAX];

    return value.len > 0 && value.len <= SPENDING_VALUE_MAX &&
           gs_slice_eq(totals_printable(value, printable), value);
}

const char *
spending_value_id(struct gs_slice value, bool is_secret, char out[static SPENDING_VALUE_MAX + 1])
{
    size_t shown = 0;

    while (!is_secret && shown < value.len && shown < ID_BYTES &&
           stat_is_label(gs_slice(value.ptr + shown, 1)))
        shown++;
    if (shown < value.len && shown > ID_BYTES - HASH_BYTES)
        shown = ID_BYTES - HASH_BYTES;
    *gs_slice_copy(out, gs_slice_head(value, shown)) = '\0';
    if (shown < value.len)
        (void)snprintf(out + shown, HASH_BYTES + 1, "~%016" PRIx64,
                       gs_hash(value.ptr, value.len, 0));
    return out;
}
