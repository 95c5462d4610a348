/* body.h - the request's body, while it cannot be sent yet or may have to be sent again. */
#pragma once

#include <gossamer/base/buf.h>

#include "proxy/balance/retry.h"

struct exchange;
struct replay;

/* A change in the middle of a body that is complete. body_send() makes it while it sends the bytes,
 * so the caller's own bytes stay as they are, and a large body is not moved. */
struct body_edit {
    size_t at; /* above 0 */
    size_t removed_bytes;
    struct gs_slice text; /* what is sent in their place */
};

/* Buffers bytes that cannot be sent yet. Returns false if they were lost because of a bug; the
 * exchange must then fail. */
bool body_hold(struct exchange *x, struct gs_slice bytes);
/* Keeps a copy of bytes that are being sent, if the request may have to be sent again. */
void body_keep(struct exchange *x, struct gs_slice bytes);
/* Sends the last x->body.unsent bytes of the kept body, as far as the connection has room. With
 * `all`, it ignores the room. The trailers and the end of the request follow, if they have
 * arrived. */
void body_send(struct exchange *x, bool all);
/* Call it when all of the kept body has been sent. Drops it, unless it may be needed again. */
void body_review(struct exchange *x);
/* Is the endpoint waiting for the caller to send the rest of the request? If so, a delay is not the
 * endpoint's fault. */
bool body_waits_for_caller(const struct exchange *x);
/* Returns what prompt_read() finds in the kept body, which must be complete. Up to three steps need
 * that, so it is read only once. The result is valid as long as the body is kept. */
const struct prompt_facts *body_facts(struct exchange *x);
/* If the kept body is complete, and too large to be read in one turn, this makes a further part of
 * x->body.outline (json_check.h). Returns false while more such steps are needed. */
bool body_outline(struct exchange *x);
/* Call it when a part of a body has arrived that will be read whole, or its end. It outlines those
 * bytes while they are still in the processor's cache. */
void body_read_ahead(struct exchange *x);
/* Keeps the body whatever other traffic needs, until body.is_pinned is cleared. Returns false if
 * the body is gone, or if memory is tight and none was set aside for it. */
bool body_pin(struct exchange *x);
/* Frees the kept body, so the request cannot be sent again. */
void body_drop(struct exchange *x, enum request_body why);
/* Gives up keeping a body for a retry, because other traffic needs its memory. */
void body_evict(struct replay *r);

/* Returns an empty buffer for a feature that collects a response, such as a list of tools. The
 * buffer belongs to the exchange, which frees it in the end. Call exchange_charge() whenever its
 * size has changed: its memory then counts as the caller's, so that the node can find and close
 * that caller's connection when the memory limit is exceeded. */
struct gs_buf *body_new_buffer(struct exchange *x, size_t max_bytes);
void body_free(struct exchange *x); /* frees the kept body, and all those buffers */
/* Call it when the attempt's connection gets the last of the bytes that have arrived. */
void body_note_sent(struct exchange *x);
