/* health_grpc.h - the request and the response of grpc.health.v1.Health/Check. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/head.h>

#define HEALTH_GRPC_PATH "/grpc.health.v1.Health/Check"
/* The limit for a response body. A normal response has only 7 bytes. */
#define HEALTH_GRPC_BYTES_MAX 1024

struct health_grpc_response { /* zeroed to start */
    char body[HEALTH_GRPC_BYTES_MAX];
    size_t len;
    bool has_status;
    struct gs_why error; /* the first one; empty: none so far */
};

/* Appends the body of the request. service: at most 255 bytes; "" is the whole server. */
void health_grpc_request(const char *service, struct gs_buf *out);
/* Feed the response to these two: h is its headers or its trailers, and bytes are a part of its
 * body. Both return false once the check has failed, whatever may follow. */
bool health_grpc_fields(struct health_grpc_response *r, const struct head *h);
bool health_grpc_data(struct health_grpc_response *r, struct gs_slice bytes);
/* Call this when the response has ended. Returns whether the service is SERVING. Sets `why` to the
 * name of the serving status, or to what went wrong. */
bool health_grpc_passed(const struct health_grpc_response *r, struct gs_why *why);
