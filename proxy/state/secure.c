/* secure.c - keeps a worker's copy of the node's credentials, and logs refused TLS peers. */
#include "proxy/state/secure.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>

#include "proxy/state/local.h"

#define REFUSAL_LOG_MS 60000 /* the least time between two log lines for the same reason */

static const struct credentials *
credentials_of(const struct worker *w)
{
    return w->secure.trust->credentials[w->secure.trust->level];
}

void
secure_fini(struct worker *w)
{
    for (size_t i = 0; i < w->secure.principals.count; i++)
        gs_free(w->secure.principals.items[i]);
    gs_free(w->secure.principals.items);
    memset(&w->secure.principals, 0, sizeof(w->secure.principals));
    trust_unref(w->secure.trust);
}

bool
secure_adopt(struct worker *w)
{
    struct trust *newest = proxy_trust(w->proxy);

    if (newest == w->secure.trust) {
        trust_unref(newest);
        return false;
    }
    secure_fini(w);
    w->secure.trust = newest;
    return true;
}

struct gs_slice
secure_principal(struct worker *w, uint32_t caller)
{
    char id[SPIFFE_ID_MAX + 1] GS_UNINITIALIZED;

    if (!credentials_of(w))
        return GS_SLICE("");
    while (w->secure.principals.count <= caller)
        *GS_VEC_PUSH(&w->secure.principals) = NULL;
    /* The result can be cached, because a caller id never changes its service account. */
    if (!w->secure.principals.items[caller])
        w->secure.principals.items[caller] = gs_strdup(
            credentials_principal(credentials_of(w), worker_caller(w, caller)->account, id));
    return gs_slice_str(w->secure.principals.items[caller]);
}

struct gs_slice
secure_trust_domain(struct worker *w)
{
    return gs_slice_str(credentials_of(w) ? credentials_domain(credentials_of(w)) : "");
}

void
secure_refused(struct worker *w, const struct gs_addr *peer, enum reason why, const char *details)
{
    counter_add(&w->counters.refused[why], 1);
    if (w->loop->now_ms < w->secure.refusal_log_ms[why])
        return;
    w->secure.refusal_log_ms[why] = w->loop->now_ms + REFUSAL_LOG_MS;
    GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_WARN, "tls.refused",
                   "peer=%s reason=%s count=%" PRIu64 " why=\"%s\"", GS_ADDR_TEXT_OF(peer),
                   reason_info(why)->name, atomic_load(&w->counters.refused[why]),
                   details ? details : reason_info(why)->text);
}

bool
secure_is_live(const struct worker *w, const struct gs_id *node, const struct gs_addr *a)
{
    const struct trust_member *m = trust_find(w->secure.trust, node);

    return w->end == PROXY_RUN &&
           (m ? m->live : trust_has_address(w->secure.trust, a, TRUST_ISSUED));
}
