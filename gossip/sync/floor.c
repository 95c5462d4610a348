/* floor.c - decides whose floor counts. sync.c passes floors on, digest.c finds the doubtful
 * objects, and ../records/records.c refuses what is below the floor. */
#include "gossip/sync/floor.h"

#include "gossip/core.h"

uint64_t
floor_to_send(const struct gossip *g)
{
    return g->readiness.ready ? g->records.store.floor_hlc : 0;
}

/* A floor in the future comes from a wrong clock, and would make this node refuse new objects. */
uint64_t
floor_of_peer(const struct source *from, const struct wire_packet *p, uint64_t wall_ms)
{
    bool is_trusted = from->role == ROLE_FULL || from->is_donor;

    return is_trusted && p->floor_hlc >> 16 <= wall_ms ? p->floor_hlc : 0;
}

/* A node that fetches its first policy accepts objects of any age. So it takes none from the store
 * of a peer that is not ready, which may have just returned, and has not found its doubtful objects
 * yet. Datagrams are harmless, because they carry only news. */
bool
floor_is_missing_for(const struct gossip *g, const struct source *from, const struct wire_packet *p,
                     struct gs_slice record)
{
    struct wire_record w;

    if (!g->records.filling || from->kind == SOURCE_DATAGRAM || (p->flags & WIRE_READY))
        return false;
    return wire_read_record(record, &w) == GS_E_OK && w.r.class == GOSSIP_OPERATOR;
}
