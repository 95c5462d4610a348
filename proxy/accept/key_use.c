/* key_use.c - finds out whether a web page has made a request, and whether its caller is one for
 * which the node adds keys. */
#include "proxy/accept/key_use.h"

#include <gossamer/conn.h>
#include <gossamer/workload.h>

#include "proxy/accept/outbound.h"
#include "proxy/exchange/origin.h"
#include "proxy/route/rule.h"

/* ---- web pages ---- */

/* Does the client find all hosts through the mesh? A page whose origin has a name of a service has
 * then come from that service, even if the name is also a public domain, as llm.ai is. */
static bool
resolves_in_mesh(const struct outbound_port *port, const struct conn *client, const struct head *h)
{
    if (port->pod)
        return true;
    return !port->forward && !port->captures &&
           (client->destination || gs_slice_starts_nocase(h->target, GS_SLICE("http")));
}

/* Is the origin's host a name of the called service? Some WebSocket clients send such an origin.
 * The request's Host proves nothing, because DNS rebinding lets a page choose it. */
static bool
is_own_origin(const struct route_query *q, const struct route_decision *d, struct gs_slice origin,
              bool trusts_all_names)
{
    const struct gs_slice localhost = GS_SLICE(".localhost");
    const char *slashes = memmem(origin.ptr, origin.len, "://", 3);
    char text[HOST_BYTES_MAX + 1];
    struct gs_slice host = { text, 0 };
    struct host_target named;
    uint16_t port;

    if (!slashes || !head_split_authority(gs_slice_from(origin, (size_t)(slashes - origin.ptr) + 3),
                                          text, &host.len, &port))
        return false;
    if (!trusts_all_names && origin_host_may_be_public(host))
        return false;
    host.len -= gs_slice_ends(host, localhost) ? localhost.len : 0;
    port = d->to.vhost ? d->to.vhost->port : d->to.service->port;
    named = snapshot_find(q->root, host, port, q->from->ns);
    return named.service == d->to.service && named.vhost == d->to.vhost;
}

/* A browser sends no Origin with the GET of an image or a link. It says where that comes from only
 * to a host that it trusts, and a page can turn its Referer off. So every GET of a browser counts
 * as a page's, unless the user has typed it. PowerShell also calls itself Mozilla, but names no
 * language. */
static struct gs_slice
origin_of_browser(const struct head *h)
{
    struct gs_slice referer = head_value(h, GS_SLICE("referer"));
    const char *slashes = referer.len > 0 ? memmem(referer.ptr, referer.len, "://", 3) : NULL;
    size_t start = slashes ? (size_t)(slashes - referer.ptr) + 3 : 0;

    if (!gs_slice_starts(head_value(h, GS_SLICE("user-agent")), GS_SLICE("Mozilla/")) ||
        !head_find(h, GS_SLICE("accept-language")))
        return GS_SLICE_NONE;
    if (gs_slice_among(head_value(h, GS_SLICE("sec-fetch-site")), "none same-origin"))
        return GS_SLICE_NONE;
    if (!slashes)
        return GS_SLICE("null");
    return gs_slice_head(referer, start + gs_slice_before(gs_slice_from(referer, start), '/').len);
}

/* A page that has pointed its own name at a forwarded port sends no Origin with a GET. That name is
 * in the Host, so it stands for the origin. `text` is the room for that. */
static struct gs_slice
origin_of(const struct head *h, const struct exchange_route *route, struct gs_buf *text)
{
    const struct field *f = head_find(h, GS_SLICE("origin"));

    if (f)
        return f->value.len > 0 ? f->value : GS_SLICE("null");
    if (!h->idempotent)
        return GS_SLICE_NONE;
    if (route->source.remote || !origin_host_may_be_public(route->client_host))
        return origin_of_browser(h);
    (void)gs_buf_printf(text, "http://%.*s", GS_SLICE_FMT(route->client_host));
    return gs_buf_slice(text);
}

/* ---- callers ---- */

static bool
is_entitled(const struct outbound_port *port, struct conn *client,
            const struct exchange_route *route)
{
    /* A guest is anonymous, but counts as the service that owns its port. */
    if (route->source.remote)
        return route->caller != 0;
    if (route->source.unidentified)
        return false;
    return route->caller != 0 || port->is_own ||
           workload_table_has_operator(port->worker->root->workloads, conn_owner(client).uid);
}

enum key_use
key_use_decide(const struct outbound_port *port, struct conn *client, const struct route_query *q,
               const struct route_decision *d, const struct exchange_route *route)
{
    GS_BUF_LOCAL(text, 2 * HOST_BYTES_MAX);
    struct gs_slice origin = origin_of(q->head, route, &text);

    if (origin.len > 0 && !rule_allows_origin(d->rule, origin) &&
        !is_own_origin(q, d, origin, resolves_in_mesh(port, client, q->head)))
        return KEY_NEVER;
    return is_entitled(port, client, route) ? KEY_ALLOWED : KEY_IF_NAMED;
}
