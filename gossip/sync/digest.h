/* digest.h - finds the differences between two nodes for sync.c. Records and members are divided
 * into buckets, and each bucket has a sum of hashes. For the buckets whose sums differ, the nodes
 * compare entries: the hashes of each record's key and version. */
#pragma once

#include <gossamer/limits/gossip.h>

#include "gossip/wire/wire.h"

struct sync;

/* Digest sums by class and bucket. */
void digest_sums(const struct gossip *g, uint64_t sums[WIRE_CLASSES][DIGEST_BUCKETS]);
/* Chooses the buckets for the next frame: moves bits from the masks `from` to the masks `to`, as
 * long as the entries of those buckets fit into one frame. */
void digest_take_buckets(const struct gossip *g, uint64_t from[WIRE_CLASSES],
                         uint64_t to[WIRE_CLASSES]);
/* Appends to `out` an entry (the hashes of the key and of the version) for each record of this
 * class whose bucket has its bit set in `mask`. Returns the number of bytes in `out`. */
size_t digest_entries(const struct gossip *g, enum gossip_class class, uint64_t mask,
                      struct gs_buf *out);
/* For each entry (the hashes of a record's key and version) in p whose record is missing here or
 * differs, this appends a request for that record to `pull`. */
void digest_request_records(const struct gossip *g, const struct wire_packet *p,
                            enum gossip_class class, struct gs_buf *pull);
/* Queues on s the records that the peer needs. p lists the peer's records for the buckets in
 * p->masks. A record in one of those buckets is queued if p does not list it, or lists another
 * version. But an object that the peer lacks becomes doubtful instead, if it is below the peer's
 * floor (floor.h). */
void digest_queue_records(struct gossip *g, const struct wire_packet *p, enum gossip_class class,
                          struct sync *s);
