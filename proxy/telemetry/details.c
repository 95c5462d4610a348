/* details.c - writes the texts that explain why a request failed. */
#include "proxy/telemetry/details.h"

#include <stdio.h>

#include <gossamer/limits/requests.h>

/* If a service closes connections and has never responded, an error's details get a hint that its
 * protocol may be wrong. That needs this many earlier failures, so that a single crash does not
 * cause the hint. */
#define NEVER_RESPONDED_MIN 2

bool
details_has_spoken_http(const struct stat_cell *c)
{
    for (size_t i = 0; i < STAT_OUTCOMES; i++) {
        union stat_outcome o = { .bits =
                                     atomic_load_explicit(&c->outcomes[i], memory_order_relaxed) };

        if (o.is_set && o.reason == REASON_NONE)
            return true;
    }
    return false;
}

/* Has the service closed every connection without a response? Many servers that expect TLS or
 * another protocol do that. */
static bool
has_always_closed(const struct exchange *x, enum reason r)
{
    if ((r != REASON_UPSTREAM_CLOSED && r != REASON_UPSTREAM_UNREAD) || !x->cell)
        return false;
    if (x->route.egress || x->head.is_connect || x->attempt.mesh || x->attempt.reused)
        return false;
    return x->cell->reasons[r] >= NEVER_RESPONDED_MIN && !details_has_spoken_http(x->cell);
}

const char *
details_of_reason(struct exchange *x, enum reason r)
{
    const char *more = x->worker->upstream.failure;

    if ((!more || !more[0]) && has_always_closed(x, r))
        more = "it has never responded, so it may expect TLS or another protocol";
    if (!more || !more[0])
        return reason_info(r)->text;
    if (gs_slice_starts(gs_slice_str(more), gs_slice_str(reason_info(r)->text)))
        return gs_arena_printf(&x->arena, "%.280s", more);
    return gs_arena_printf(&x->arena, "%s: %.240s", reason_info(r)->text, more);
}

const char *
details_of_egress(struct exchange *x, enum reason r)
{
    char host[HOST_BYTES_MAX + 1];
    uint16_t port;
    size_t len;

    if (!head_split_authority(x->head.authority, host, &len, &port))
        /* A request from a pod is routed by its destination address, so it may have no valid
         * host. */
        return details_of_reason(x, r);
    return gs_arena_printf(&x->arena,
                           r == REASON_NO_ROUTE || r == REASON_DNS
                               ? "%s: no service or host %.*s on port %u"
                               : "%s, host %.*s port %u, outside the mesh",
                           details_of_reason(x, r), (int)len, host, port);
}

const char *
details_of_last_attempt(struct exchange *x, enum reason r, const char *withheld)
{
    const struct endpoint *e = x->attempt.endpoint;
    const char *before_node;
    struct gs_slice node;
    unsigned attempts_max;
    char addr[GS_ADDR_TEXT], attempt[40] = "", text[400];

    if (x->route.egress)
        return details_of_egress(x, r);
    node = e->origin ? GS_SLICE("") : e->node;
    attempts_max = exchange_retries(x) ? exchange_retries(x)->count + 1 : ATTEMPTS_MAX;
    before_node = e->origin ? "" : " node ";
    /* An instance's node sees only one attempt. The caller's node may have made others before. */
    if (!exchange_is_for_node(x) || exchange_is_at_holder(x))
        (void)snprintf(attempt, sizeof(attempt), ", attempt %u/%u", x->retries.attempts,
                       attempts_max);
    (void)snprintf(text, sizeof(text), "%s, endpoint %s%s%.*s%s%s%s", details_of_reason(x, r),
                   endpoint_address(e, addr), before_node, GS_SLICE_FMT(node), attempt,
                   withheld ? "; not retried: " : "", withheld ?: "");
    return gs_arena_strdup(&x->arena, gs_slice_str(text));
}

const char *
details_of_lost_holders(struct exchange *x, enum reason r)
{
    return gs_arena_printf(&x->arena, "no holder of %.*s is alive and reachable: %s, node %s",
                           GS_SLICE_FMT(x->route.service->name), details_of_reason(x, r),
                           x->to.node);
}

const char *
details_of_subset(struct exchange *x)
{
    static const char *const states[] = { [TIER_HEALTHY] = "with weight 0",
                                          [TIER_UNHEALTHY] = "unhealthy",
                                          [TIER_DRAINING] = "drained",
                                          [TIER_LOST] = "on a lost node",
                                          [TIER_PENDING] =
                                              "waiting for a successful health check" };
    const struct subset *s = x->route.subset;
    struct gs_slice subset = s->name.len > 0 ? s->name : GS_SLICE("");
    const char *noun = exchange_is_to_holder(x) ? "holder" : "instance";
    const char *text = gs_arena_printf(
        &x->arena, "%s: %.*s%s%.*s has %u %s%s", reason_info(REASON_NO_ENDPOINT)->text,
        GS_SLICE_FMT(x->route.service->name), subset.len > 0 ? " subset " : "",
        GS_SLICE_FMT(subset), s->other_count, noun, s->other_count == 1 ? "" : "s");
    uint32_t counts[GS_COUNT(states)] = { 0 };

    if (x->route.service->is_over_quota)
        return gs_arena_printf(&x->arena, "%s: %.*s has too many ports for the size of its policy",
                               reason_info(REASON_NO_ENDPOINT)->text,
                               GS_SLICE_FMT(x->route.service->name));
    if (exchange_is_to_holder(x) && x->route.service->endpoint_count == 0)
        return gs_arena_printf(&x->arena, "%s: no holder of %.*s is alive",
                               reason_info(REASON_NO_ENDPOINT)->text,
                               GS_SLICE_FMT(x->route.service->name));
    for (uint32_t i = 0; i < s->other_count; i++)
        counts[s->others[i]->tier]++;
    for (size_t i = 0; i < GS_COUNT(states); i++) {
        if (counts[i] > 0)
            text = gs_arena_printf(&x->arena, "%s, %u %s", text, counts[i], states[i]);
    }
    return text;
}

/* The details in Proxy-Status; empty: there are none. */
static struct gs_slice
read_details(const struct head *response, char text[static DETAILS_NODE_MAX])
{
    const struct field *f = head_find(response, GS_SLICE("proxy-status"));
    ptrdiff_t quote = f ? gs_slice_find(f->value, '"') : -1;
    size_t len = 0;

    for (size_t i = (size_t)quote + 1; quote >= 0 && i + 1 < f->value.len && len < DETAILS_NODE_MAX;
         i++) {
        i += f->value.ptr[i] == '\\';
        text[len++] = f->value.ptr[i];
    }
    return gs_slice(text, len);
}

enum reason
details_read_reason(const struct head *response)
{
    const struct field *name = head_find(response, GS_SLICE(LOCAL_REPLY_REASON));

    for (enum reason r = REASON_NONE + 1; name && r < REASON_COUNT; r++) {
        if (gs_slice_eq(name->value, gs_slice_str(reason_info(r)->name)))
            return r;
    }
    return REASON_NONE;
}

void
details_from_node(struct exchange *x, const struct head *response)
{
    char text[DETAILS_NODE_MAX];
    struct gs_slice details = read_details(response, text);

    x->result.details = details.len > 0 ? gs_arena_strdup(&x->arena, details) : NULL;
    x->attempt.node_reason = (uint8_t)details_read_reason(response);
}

enum reason
details_of_refusal(const struct head *response, char out[static DETAILS_NODE_MAX + 1])
{
    char text[DETAILS_NODE_MAX + 1];
    const char *blank;
    char *endpoint;
    enum reason r;

    text[read_details(response, text).len] = '\0';
    r = details_read_reason(response);
    blank = strchr(text, ' ');
    /* Cut off the endpoint, because this node adds it again. */
    if ((endpoint = strstr(text, ", endpoint ")))
        *endpoint = '\0';
    (void)snprintf(out, DETAILS_NODE_MAX + 1, "%s", blank ? blank + 1 : "");
    if (r == REASON_CONNECT_REFUSED || r == REASON_CONNECT_TIMEOUT || r == REASON_TLS)
        return r;
    if (response->status == 401 || response->status == 403)
        return REASON_DENIED;
    return response->status == 421 ? REASON_MISDIRECTED : REASON_PEER_REFUSED;
}

/* ---- attempts ---- */

/* Describes the current attempt. of_node is the text from details_from_node() if another node has
 * responded in place of the endpoint, and otherwise NULL. */
static struct access_try
current_try(const struct exchange *x, enum reason r, const char *of_node)
{
    struct access_try t = { .to = &x->to,
                            .number = x->retries.attempts,
                            .started_ns = x->attempt.started_ns,
                            .ended_ns = x->worker->loop->now_ns,
                            .status = x->result.is_own_response || of_node ? 0 : x->result.status,
                            .reason = r,
                            .code = x->attempt.error_code };
    const char *blank = of_node ? strchr(of_node, ' ') : NULL;

    if (blank) {
        t.reason = x->attempt.node_reason;
        t.flag = gs_slice(of_node, (size_t)(blank - of_node));
        t.text = blank + 1;
    } else if (r != REASON_NONE) {
        t.flag = gs_slice_str(reason_info(r)->flag);
        t.text = reason_info(r)->text;
    }
    return t;
}

bool
details_last_try(const struct exchange *x, struct access_try *out)
{
    if (x->retries.tries_ended >= x->retries.attempts)
        return false;
    *out = current_try(x, x->result.reason,
                       x->result.reason == REASON_NONE ? x->result.details : NULL);
    if (out->text && gs_slice_among(out->flag, "UPE UC") && x->result.details &&
        gs_slice_starts(gs_slice_str(x->result.details), gs_slice_str(out->text)))
        /* x->result.details begins with the same text, and may add a hint that the protocol is
         * wrong. */
        out->text = x->result.details;
    return true;
}

struct access_try
details_retried_try(struct exchange *x, enum reason r)
{
    /* With REASON_NONE, the response's status has caused the retry. Any details then describe a
     * gRPC status, and are not from another node. */
    bool is_status = r == REASON_NONE;
    struct access_try t =
        current_try(x, is_status ? x->attempt.grpc : r, is_status ? NULL : x->result.details);

    if (!is_status && !x->result.details)
        t.text = details_of_reason(x, r);
    return t;
}

const char *
details_of_failure(struct exchange *x, enum reason r)
{
    char addr[GS_ADDR_TEXT];

    if (x->result.details)
        return x->result.details;
    return gs_arena_printf(&x->arena, "%s, endpoint %s",
                           r == REASON_NONE
                               ? gs_arena_printf(&x->arena, "status %u", x->result.status)
                               : details_of_reason(x, r),
                           access_target_text(&x->to, addr));
}
