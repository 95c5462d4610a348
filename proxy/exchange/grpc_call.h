/* grpc_call.h - what is special about an exchange that is a gRPC call: its deadline, and its
 * status, which comes last. All functions are only for requests with head.is_grpc. */
#pragma once

#include <gossamer/http.h>

struct exchange;

void grpc_call_begin(struct exchange *x);          /* reads grpc-timeout */
void grpc_call_update_timeout(struct exchange *x); /* before each attempt: what is left of it */
/* Has the caller's deadline passed, or nearly? The caller, this node and the service each have a
 * timer for it, and any of them may fire first. */
bool grpc_call_is_overdue(const struct exchange *x);

/* The status in a response's head or trailers. REASON_NONE: OK, or there is none. Otherwise it sets
 * x->result.details. */
enum reason grpc_call_read_status(struct exchange *x, const struct head *h);
void grpc_call_on_head(struct exchange *x, struct head *h); /* before it goes to the client */
/* False: another node has cut the response, and the client must get a reset instead. */
bool grpc_call_on_trailers(struct exchange *x, const struct head *t);
void grpc_call_on_end(struct exchange *x);   /* of the response */
void grpc_call_on_reset(struct exchange *x); /* the attempt's stream or connection is lost */
/* The grpc-status for an error of the proxy. A server's reset gives what the client makes of it. */
struct gs_slice grpc_call_status_for(const struct exchange *x, enum reason r, unsigned http_status);
/* End a response that has begun with trailers that give the reason. False: that is not possible. */
bool grpc_call_end_with(struct exchange *x, enum reason r);
