/* check_chain.h - finds the service at the end of a chain that is in trouble, for `check` and
 * `why`. `reports` is a list with the items of overload_write() from all nodes. */
#pragma once

#include <gossamer/base/tree.h>

#define CHECK_CHAIN_MAX 8 /* a longer chain is followed only this far */

struct check_chain {
    unsigned length; /* the services behind this one that are in trouble or slow; 0: none */
    char cause[512]; /* a space and a sentence that names the last of them, or "" */
};

struct check_chain check_chain_behind(const struct tree *reports, const char *name);
