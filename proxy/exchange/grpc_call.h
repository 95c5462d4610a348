/* grpc_call.h - what is special about an exchange that is a gRPC call: its deadline, and its
 * status, which comes last. All functions are only for requests with head.is_grpc. */
#pragma once

#include <gossamer/http.h>

struct exchange;

void grpc_call_begin(struct exchange *x); /* reads grpc-timeout */
/* Returns the time that is left, as the value of grpc-timeout for an attempt. It is empty if the
 * caller's own value is still right, or if the request has no deadline or is no gRPC call. */
struct gs_slice grpc_call_timeout_left(const struct exchange *x, struct gs_arena *arena);
/* Has the caller's deadline passed, or nearly? The caller, this node and the service each have a
 * timer for it, and any of them may fire first. */
bool grpc_call_is_overdue(const struct exchange *x);

/* Returns the failure that grpc-status in these headers or trailers reports, and sets
 * x->result.details. Returns REASON_NONE if the status is OK or missing. */
enum reason grpc_call_read_status(struct exchange *x, const struct head *h);
/* Adapts the response headers for the client. */
void grpc_call_on_head(struct exchange *x, struct head *h);
/* Returns false if another node has cut the response. The client must then get a reset instead of
 * the trailers. */
bool grpc_call_on_trailers(struct exchange *x, const struct head *t);
void grpc_call_on_end(struct exchange *x);   /* of the response */
void grpc_call_on_reset(struct exchange *x); /* the attempt's stream or connection is lost */
/* Returns the grpc-status for an error response of the proxy. If the server has reset the stream,
 * that is the status which a client would derive from the reset's code. */
struct gs_slice grpc_call_status_for(const struct exchange *x, enum reason r, unsigned http_status);
/* Ends a response that has already begun, by sending trailers with the status for `r`. Returns
 * false if that is not possible. */
bool grpc_call_end_with(struct exchange *x, enum reason r);
