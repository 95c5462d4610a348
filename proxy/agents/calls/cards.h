/* cards.h - notices an agent card that leads its callers past the mesh.
 *
 * A client of A2A reads the card from http://billing/, and then sends all its calls to the URL in
 * that card. The samples of the SDKs put http://localhost:9999/ there. Such calls get no balancing,
 * no policy and no statistics, so the caller's node reads each card that passes, for `gossamer
 * check`.
 *
 * Google's ADK fetches the card from http://billing.localhost/, and demands that its URLs have
 * the same origin. So for that caller, the node also changes the URLs that name the service. */
#pragma once

#include "proxy/exchange/exchange.h"

void cards_on_request(struct exchange *x); /* the request fetches an agent card */
/* Call these two only if the request fetches an agent card, and the response is a readable 200. */
void cards_on_response(struct exchange *x);
bool cards_on_data(struct exchange *x, struct gs_slice bytes); /* true: the card has ended */
