/* record.h - counts the calls that pass the step AUTHORIZE or are refused there, by the facts of
 * gossamer/seen.h. */
#pragma once

#include <stdint.h>

struct authz_source;
struct endpoint;
struct exchange;

struct record_table *record_table_new(uint64_t seed); /* each worker has one */
void record_table_free(struct record_table *t);

/* Authorization has allowed the attempt at e. It counts as open until record_end(). */
void record_allowed(struct exchange *x, const struct endpoint *e, const struct authz_source *from);
void record_refused(struct exchange *x, const struct endpoint *e, const struct authz_source *from);
/* Both need x->attempt.record. Call the first when x->call has read the whole request, or has
 * found that its body is no JSON. */
void record_on_call(struct exchange *x);
void record_end(struct exchange *x);
