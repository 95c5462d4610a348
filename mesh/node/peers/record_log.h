/* record_log.h - writes gossip events about records to the journal. Control thread. */
#pragma once

#include <gossamer/gossip.h>

struct journal;
struct roster;

/* Logs the event if it concerns records, or this node's readiness, and ignores any other.
 * roster_on_event() logs the events about members. Do not call this for events restored from
 * disk. */
void record_log_event(struct journal *j, const struct gossip_event *e, const struct roster *roster,
                      uint64_t wall_ms);
