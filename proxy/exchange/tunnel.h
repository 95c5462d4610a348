/* tunnel.h - what an exchange needs in addition if it is a TCP connection: its head is a CONNECT,
 * and its bodies are the bytes. Routing, balancing, retries and authorization are those of any
 * request. Only connecting can be retried. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Is this a TCP connection to a port whose name suggests HTTP? Such a connection is passed on only
 * if it carries TLS. */
static inline bool
tunnel_is_unexpected(const struct exchange *x)
{
    return x->head.is_connect && side_conn(x->downstream) && side_conn(x->downstream)->only_tls;
}

/* Returns true if a TLS connection may pass to the attempt's endpoint, although the name of its
 * port suggests HTTP. Only tunnel_suits_endpoint() should call this. */
bool tunnel_may_be_tls(const struct exchange *x);

/* Returns true if the exchange's protocol, HTTP or TCP, is one that the endpoint's node has
 * declared for the endpoint. Otherwise it sets worker.upstream.failure. This check applies to every
 * exchange, not only to tunnels. */
static inline bool
tunnel_suits_endpoint(const struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;

    if (tunnel_is_unexpected(x) && e->may_be_tls)
        return tunnel_may_be_tls(x);
    if (x->head.is_connect == (e->protocol == WORKLOAD_TCP) || e->protocol == WORKLOAD_AUTO ||
        (e->origin && !e->origin->is_target))
        return true;
    x->worker->upstream.failure = x->head.is_connect
                                      ? "it is declared as HTTP, and takes no TCP connections"
                                      : "it is declared as TCP, and takes no HTTP requests";
    return false;
}

void tunnel_prepare(struct exchange *x); /* adapts the attempt's upstream_options */
/* The endpoint has accepted the connection. It gets no request, and the client gets a 200. */
void tunnel_open(struct exchange *x, struct upstream *conn);
/* Call the functions below only after tunnel_open(). */
/* Call it with the bytes from the client. Returns false if it has reset the connection. */
bool tunnel_received(struct tunnel_state *t, struct gs_slice bytes);
/* Call it with the bytes that go to the client. */
void tunnel_sent(struct tunnel_state *t, struct gs_slice bytes);
void tunnel_hung_up(struct tunnel_state *t); /* the endpoint has closed before its client */
void tunnel_close(struct exchange *x, enum reason r);
