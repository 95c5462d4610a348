/* own.h - the functions of own.c that only ledger.c calls. ledger.h has the others. */
#pragma once

#include "mesh/features/cost/ledger.h"

#define TICK_MS 10000 /* of the ledger's timer */

void own_drop_oldest(struct ledger *l);
void own_close_current(struct ledger *l);
bool own_awaits_clock(const struct ledger *l);
bool own_put_totals(struct ledger *l, struct block_id id, struct gs_slice name,
                    const struct totals *t, struct gs_buf *out);
void own_report(struct ledger *l);
bool own_collect_for_journal(void *ledger);
void own_recover(struct ledger *l, void (*read)(struct call_journal *j, struct journal_read *r));
