/* recording.h - records calls to models, tools and agents, for the daily totals and the journal.
 * Workers only fill a queue, which the control thread takes with proxy_take_spent() and
 * proxy_take_calls(). */
#pragma once

#include <gossamer/call_row.h>

#include "proxy/exchange/exchange.h"

struct call_record { /* `row` refers to the other members and to the exchange, so do not copy it */
    struct call_row row;
    char run[RUN_TEXT], span[17], parent[17];
    char user[SPENDING_VALUE_MAX + 1];
};

/* The end user to whom a call is attributed, or NULL. The result may be `out`. */
const char *recording_user_of(const struct exchange *x, char out[static SPENDING_VALUE_MAX + 1]);
/* The run of a call, or NULL. The result may be `out`. */
const char *recording_run_of(const struct exchange *x, char out[static RUN_TEXT]);
/* The called service as "NAMESPACE/NAME", or the host if it is outside the mesh. */
struct gs_slice recording_service_of(const struct exchange *x);
/* The name of the target, by which prices are looked up. For a service without targets, that is the
 * name of the service. */
struct gs_slice recording_provider_of(const struct exchange *x);

/* Describes a call that began at started_ns, as far as it has come. Its totals are 0. It allocates
 * nothing. */
void recording_describe(struct exchange *x, enum call_kind kind, struct gs_slice name,
                        uint64_t started_ns, struct call_record *out);
/* Adds the row to the journal, and row->n to the totals. `date` is their day as "2026-01-31", or
 * empty for today. Any thread. */
void recording_add(struct proxy *p, const struct call_row *row, struct gs_slice date);
/* The same, but it adds only to the totals, as for a remark (totals.h). */
void recording_add_to_totals(struct proxy *p, const struct call_row *row, struct gs_slice date);
/* Records a call that has ended and has cost nothing, if it was for a model, a tool or an agent. */
void recording_end(struct exchange *x);
