/* silence.h - detects a TCP peer that no longer acknowledges output. Keep-alive does not run while
 * output waits, and the kernel would send it again for 15 minutes. TCP_USER_TIMEOUT is not
 * suitable: it also ends the connection of a live peer that does not read. */
#pragma once

#include <stdbool.h>

struct silence;
struct stream;
struct tcp_info;

/* Watches the socket of a stream until its output is acknowledged, and then sets *slot to NULL. If
 * the peer is silent for 30 s, the socket reports a reset. */
void silence_watch(struct silence **slot, const struct stream *s, int fd);
/* Stops watching. Call it before the socket is closed. *slot may be NULL. */
void silence_stop(struct silence **slot);
/* Is output unacknowledged, and has no acknowledgement arrived since the last of it was sent? */
bool silence_owes_ack(const struct tcp_info *i);
/* Has the peer acknowledged nothing since the last check, although it owes an acknowledgement? */
bool silence_is_suspect(const struct tcp_info *i);
