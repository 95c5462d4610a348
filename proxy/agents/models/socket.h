/* socket.h - counts the responses of a model on a WebSocket, and ends that socket when a budget is
 * used up. OpenAI's Responses and Realtime APIs have such sockets, and Codex uses the Responses
 * API's by default.
 *
 * A socket may stay open for an hour, so each response is charged like a request of its own, to the
 * budgets that exist at that time. The frames pass unchanged and are never held. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Call it for a request with an upgrade. Sets x->socket if the request opens a WebSocket to a
 * model. */
void socket_on_request(struct exchange *x);

/* The functions below require x->socket. */
void socket_on_response(struct exchange *x,
                        const struct head *h); /* clears x->socket unless the status is 101 */
/* These two read the bytes and forward them. They return false if a budget has refused the socket.
 * The caller has then got an error and a Close frame, x->result has the reason, and the exchange
 * must end. */
bool socket_from_caller(struct exchange *x, struct gs_slice bytes);
bool socket_from_model(struct exchange *x, struct gs_slice bytes);
void socket_end(struct exchange *x); /* the exchange has ended; settles x->route.charge */
