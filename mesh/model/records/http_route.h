/* http_route.h - what the references and durations of an HTTPRoute mean in the mesh (GEP-1294). */
#pragma once

#include "mesh/model/records/fields.h"
#include "mesh/model/records/host.h"

bool http_route_is_service(const struct hr_parent *p);
bool http_route_is_for_mesh(const struct http_route *route); /* a parent is a Service */
/* The canonical host of a Service, or of Istio's kind Hostname. ns: that of the route. Empty: the
 * reference is to another kind. */
struct gs_slice http_route_host(const struct hr_ref *to, struct gs_slice ns, char out[HOST_TEXT]);
/* For field_visit(): the reference of a backend or a mirror; NULL for other messages. */
const struct hr_ref *http_route_backend(enum field_type type, const void *message);
uint32_t http_route_weight(const struct hr_backend *b);
#define HTTP_ROUTE_WEIGHT_MAX 1000000
uint64_t http_route_ms(const struct policy_text *duration); /* 0: none */
