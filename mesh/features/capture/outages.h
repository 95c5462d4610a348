/* outages.h - remembers when the kernel has refused the connections to a service (refusals.h).
 *
 * Suppose that the only pod of a Service was down for ten minutes last night. No proxy has seen the
 * calls of that time, so `stat` shows the Service as healthy. Each node therefore writes such an
 * outage to its journal when it ends, and the commands that show requests name it. */
#pragma once

#include "mesh/node/api/server.h"

/* Records an outage that has lasted for_ms, and ends now. */
void outages_record(struct node *n, struct gs_slice ns, struct gs_slice service, uint64_t for_ms);
/* Responds with {"outages": [{"service", "namespace", "from", "to", "count"}]} for the request's
 * period, with one item for each service. `from` is the start of its first outage, and `to` the end
 * of its last one. With `asks_mesh`, the other nodes are asked too, because this one may have
 * started later. Unless it is NULL, put_more() adds further members to the response. */
void outages_reply(struct node *n, struct admin_call *c, const struct admin_request *r,
                   bool asks_mesh, void (*put_more)(const struct node *n, struct json_out *j));
