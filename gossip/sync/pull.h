/* pull.h - fetches records that were announced but not sent. */
#pragma once

#include <gossamer/gossip.h>

/* A peer announces records: request those that are missing here. */
void pull_announced(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *from,
                    struct gs_slice notes, bool large);
/* A peer requests records: send those that are here and fit. */
void pull_requested(struct gossip *g, uint64_t now_ms, uint64_t peer, const struct gs_addr *from,
                    struct gs_slice notes);
