/* spiffe.c - is the source of certificates for identity.mode: spiffe. It keeps one gRPC call of
 * FetchX509SVID open, and each response replaces all certificates. Sources: the SPIFFE Workload API
 * and Workload Endpoint standards. */
#include <stdlib.h>

#include <gossamer/base/alloc.h>

#include "mesh/model/config/config.h"
#include "mesh/node/identity/delegated.h"
#include "mesh/node/identity/source.h"
#include "mesh/node/identity/subscription.h"
#include "mesh/workload.pb-c.h"

#define SVIDS_MAX 2048

struct spiffe {
    struct source source;
    struct subscription *call;
};

gs_err
spiffe_decode(struct gs_slice message, const char *domain, const char *node,
              struct credentials **out, struct gs_why *why)
{
    Workload__Response *r =
        workload__response__unpack(NULL, message.len, (const uint8_t *)message.ptr);
    struct credentials_svid *svids;
    gs_err e;

    if (!r || r->n_svids > SVIDS_MAX) {
        workload__response__free_unpacked(r, NULL);
        return gs_refuse(why, GS_E_INVALID, "the response is malformed, or has too many SVIDs");
    }
    svids = gs_calloc(r->n_svids + 1, sizeof(*svids));
    for (size_t i = 0; i < r->n_svids; i++) {
        const Workload__Svid *s = r->svids[i];

        svids[i] = (struct credentials_svid){ gs_slice(s->chain.data, s->chain.len),
                                              gs_slice(s->key.data, s->key.len),
                                              gs_slice(s->bundle.data, s->bundle.len) };
    }
    e = credentials_parse(svids, r->n_svids, domain, node, out, why);
    for (size_t i = 0; i < r->n_svids; i++) {
        if (r->svids[i]->key.len > 0)
            explicit_bzero(r->svids[i]->key.data, r->svids[i]->key.len);
    }
    gs_free(svids);
    workload__response__free_unpacked(r, NULL);
    return e;
}

static bool
on_received(void *arg, struct gs_slice message, struct gs_why *why)
{
    const struct source *s = arg;
    const struct config *config = s->o.config;
    struct credentials *c = NULL;
    bool is_used =
        spiffe_decode(message, config->identity.trust_domain, config->node, &c, why) == GS_E_OK &&
        (s->pods ? delegated_on_node(s->pods, c, why) : s->o.received(s->o.arg, c, why));

    credentials_unref(c);
    return is_used;
}

static void
on_failed(void *arg, const char *why)
{
    const struct source *s = arg;

    s->o.failed(s->o.arg, why);
}

static void
spiffe_close(struct source *source)
{
    struct spiffe *s = GS_CONTAINER(source, struct spiffe, source);

    subscription_close(s->call);
    delegated_free(source->pods);
    s->call = NULL;
    source->pods = NULL;
}

static bool
parse_address(struct subscription_options *o)
{
    static const char *const prefixes[] = { "unix://", "unix:", "" };
    struct gs_slice text = gs_slice_str(o->name);
    size_t i = 0;

    if (gs_slice_starts(text, GS_SLICE("tcp://")))
        return gs_addr_parse(&o->tcp, gs_slice_from(text, strlen("tcp://")), NULL) == GS_E_OK;
    while (i + 1 < GS_COUNT(prefixes) && !gs_slice_starts(text, gs_slice_str(prefixes[i])))
        i++;
    o->socket = o->name + strlen(prefixes[i]);
    return o->socket[0] == '/';
}

gs_err
spiffe_start(const struct source_options *o, struct source **out, struct gs_why *why)
{
    struct subscription_options call = {
        .loop = o->loop,
        .name = o->config->identity.socket ? o->config->identity.socket
                                           : getenv("SPIFFE_ENDPOINT_SOCKET"),
        .method = "/SpiffeWorkloadAPI/FetchX509SVID",
        .received = on_received,
        .failed = on_failed,
    };
    struct spiffe *s;

    if (!call.name || !parse_address(&call))
        return gs_refuse(
            why, GS_E_INVALID,
            "identity.mode: spiffe needs the address of the Workload API; set identity.socket or "
            "SPIFFE_ENDPOINT_SOCKET to unix:///PATH or tcp://IP:PORT");
    s = gs_zalloc(sizeof(*s));
    s->source = (struct source){ *o, spiffe_close };
    if (o->config->identity.admin_socket)
        s->source.pods = delegated_new(&s->source.o);
    call.arg = *out = &s->source;
    s->call = subscription_new(&call);
    return GS_E_OK;
}
