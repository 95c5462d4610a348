/* admit.h - limits and counts the connections of clients, on all ports. */
#pragma once

#include "proxy/state/local.h"

#define SAMPLE_MS 1000 /* of worker.sample_timer */

bool admit_has_room(struct worker *w, int fd); /* false: the connection was closed */
void admit_count(struct worker *w);            /* a connection is served now */
void admit_out_of_descriptors(void *port); /* gs_listener_events.shed of a struct outbound_port */
