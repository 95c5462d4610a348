/* refused.h - the addresses and ports at which the kernel refuses connect(). The node chooses them
 * (capture/unserved.h), and a privileged process keeps them in two sets of nftables. */
#pragma once

#include "mesh/features/capture/process/nft.h"

#define REFUSED_MAX 4096 /* kept low, because the kernel has a copy of the list for each pod */

/* The node sends the refused addresses to the capture process as an array of these keys, sorted by
 * memcmp(). Never change the format, because the capture process may have another version than the
 * node. */
struct refused_key {
    uint8_t family, ip[16], port[2]; /* network order; unused bytes are 0 */
};

/* A list of keys that is sorted and has no duplicates. A zeroed struct is an empty list. */
struct refused {
    struct refused_key *items;
    size_t count, cap;
};

struct refused_key refused_key_of(const struct gs_addr *a);
/* Validates a message, and copies its keys to *out. Returns false if it is malformed. Pure. */
bool refused_read(struct gs_slice bytes, struct refused *out) GS_MUST_CHECK;
struct refused refused_without(const struct refused *all, const struct refused *except);
void refused_fini(struct refused *r); /* leaves it empty */

/* ---- parts of a transaction ---- */

void refused_put_sets(struct nft *t); /* creates the sets, unless the table has them already */
void refused_put_keys(struct nft *t, const struct refused *r);
/* Ends the current rule, which must already match TCP packets of this family. The rule then resets
 * those whose destination is in the set. */
void refused_put_reset(struct nft *t, uint8_t family);

/* ---- whole transactions ---- */

gs_err refused_change(int fd, const char *table, const struct refused *removed,
                      const struct refused *added) GS_MUST_CHECK;
/* Replaces the content of the sets with r. If that fails, it tries to empty the sets, so that no
 * outdated refusal stays. */
gs_err refused_replace(int fd, const char *table, const struct refused *r, struct gs_why *why)
    GS_MUST_CHECK;
