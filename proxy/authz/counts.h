/* counts.h - a worker's counters of decisions, by service, rule and result. They are only added,
 * never removed, so the control thread reads them without a lock. */
#pragma once

#include <stdatomic.h>

#include <gossamer/authz.h>

struct worker;

struct counts { /* zeroed to start */
    struct count *_Atomic buckets[256];
    uint32_t used, clients;
};

/* service: "NS/NAME:PORT". client: named if the result is about plaintext. All are copied. */
void counts_add(struct worker *w, struct gs_slice service, struct authz_verdict v,
                const struct gs_addr *client);
void counts_fini(struct counts *all);
