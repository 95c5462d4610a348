/* check_chain.h - finds the service at the end of a chain that is in trouble, for `check` and
 * `why`. `reports` is a list with the items of overload_write() from all nodes. */
#pragma once

#include <gossamer/base/tree.h>

#define CHECK_CHAIN_MAX 8 /* a longer chain is followed only this far */

struct check_chain {
    unsigned length; /* the services behind this one that are in trouble or slow; 0: none */
    bool only_fails; /* those of this one chain all fail, and none is overloaded or slow */
    char cause[512]; /* a space and a sentence that names the last of them, or "" */
};

/* Returns a text of the report as far as it is printable, or "" if the report lacks it. */
struct gs_slice check_chain_text(const struct tree *report, const char *key);
struct check_chain check_chain_behind(const struct tree *reports, const char *name);
