/* counts.h - a worker's counters of authorization decisions, by service, rule and result. Counters
 * are added but never removed, so the control thread can read them without a lock. */
#pragma once

#include <stdatomic.h>

#include <gossamer/authz.h>

struct worker;

struct counts { /* zeroed to start */
    struct count *_Atomic buckets[256];
    uint32_t used, clients, callers;
};

/* Counts one verdict. `service` is "NS/NAME:PORT". `from` becomes a label only if the result is
 * about plaintext or is AUTHZ_WOULD_DENY, and may be NULL otherwise. All arguments are copied. */
void counts_add(struct worker *w, struct gs_slice service, struct authz_verdict v,
                const struct authz_source *from);
void counts_fini(struct counts *all);
