/* host.h - validates and compares the host names in policy objects and requests. A service has
 * several names, so hosts are compared in one canonical form. */
#pragma once

#include <gossamer/base/label.h>

#define HOST_TEXT 336 /* a host of 255, a namespace of 63, dots, NUL */

/* Accepts what VirtualServices and DestinationRules may name: DNS labels, 255 bytes in total, the
 * last label not a number; a dot at the end is allowed.
 * returns  GS_E_OK; GS_E_UNSUPPORTED for IP addresses; else GS_E_INVALID */
gs_err host_check(struct gs_slice host, struct gs_why *why) GS_MUST_CHECK;

/* The canonical form, in lower case. ns is the namespace of the object that names the host.
 *     web, web.mesh                                         -> web.NS
 *     web.ai, web.ai.svc, web.ai.svc.cluster.local, web.ai. -> web.ai
 *     api.example.com                                       -> api.example.com
 *     *.example.com                                         -> *.example.com
 * "a.b" can be service a in namespace b, or a service whose name is "a.b". catalog_host() prefers
 * the latter. */
struct gs_slice host_canonical(struct gs_slice host, struct gs_slice ns, char out[HOST_TEXT]);
/* Makes NAME.NS.svc.DOMAIN a name of each service, besides NAME.NS.svc.cluster.local. The setting
 * applies to the whole process, so call this before other threads start. */
void host_set_domain(const char *domain);
const char *host_domain_suffix(void); /* ".svc.DOMAIN" */
/* Is `pattern` this host, or a wildcard that includes it? Both are canonical. */
bool host_includes(struct gs_slice pattern, struct gs_slice host);
/* Parses the ADDRESS:PORT of an instance, the HOST:PORT of a server outside the mesh, or the name
 * of a target. HOST must contain a dot. For the last two, *out is a made-up address that is derived
 * from the text, so that all forms can be compared as addresses. Never connect to that address. */
struct gs_addr;
bool host_instance(struct gs_slice text, struct gs_addr *out);
