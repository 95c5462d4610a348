/* metrics_gossip.c - writes the metrics of gossip: members, packets and records. The counters
 * belong to the gossip thread, so this file fetches a copy with core_view_get() and writes that. */
#include "mesh/node/api/metrics.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>

#include "mesh/node/peers/core_view.h"
#include "mesh/node/node.h"

struct asking {
    struct core_view view;
    struct node *node;
    struct gs_buf *out;
    void (*then)(void *arg);
    void *arg;
};

static const char *const via_names[GOSSIP_VIAS] = { "datagram", "stream" };

static void
by_direction(struct gs_buf *o, const char *name, const char *help, const uint64_t *sent,
             const uint64_t *received)
{
    metrics_family(o, name, "counter", help);
    for (unsigned i = 0; i < GOSSIP_VIAS; i++) {
        (void)gs_buf_printf(o, "%s{direction=\"sent\",via=\"%s\"} %" PRIu64 "\n", name,
                            via_names[i], sent[i]);
        (void)gs_buf_printf(o, "%s{direction=\"received\",via=\"%s\"} %" PRIu64 "\n", name,
                            via_names[i], received[i]);
    }
}

static void
put_members(struct gs_buf *o, const struct core_view *v)
{
    static const char name[] = "gossamer_gossip_members";

    metrics_family(o, name, "gauge", "Other nodes, by state.");
    for (unsigned i = 0; i < GS_COUNT(v->counters.nodes); i++)
        metrics_series(o, name, "state", gossip_state_name((enum gossip_state)i),
                       v->counters.nodes[i]);
    metrics_value(o, "gossamer_gossip_ready", "gauge",
                  "1 if this node knows the policy of the mesh.", v->ready);
}

static void
put_packets(struct gs_buf *o, const struct gossip_counters *c)
{
    static const char refused[] = "gossamer_gossip_refused_packets_total";
    static const char denied[] = "gossamer_gossip_denied_total";
    static const char hints[] = "gossamer_gossip_hints_total";

    by_direction(o, "gossamer_gossip_packets_total",
                 "Encrypted packets, by direction and transport.", c->sent, c->received);
    by_direction(o, "gossamer_gossip_bytes_total",
                 "Bytes of encrypted packets without IP headers, by direction and transport.",
                 c->sent_bytes, c->received_bytes);
    metrics_family(o, refused, "counter", "Received packets that were dropped, by reason.");
    for (unsigned i = 0; i < GOSSIP_REFUSALS; i++)
        metrics_series(o, refused, "reason", gossip_refusal_name((enum gossip_refusal)i),
                       c->refused_packets[i]);
    metrics_family(o, denied, "counter",
                   "Attempts of limited nodes to exceed their invites, by kind.");
    for (unsigned i = 0; i < GOSSIP_DENIALS; i++)
        metrics_series(o, denied, "kind", gossip_denial_name((enum gossip_denial)i), c->denied[i]);
    metrics_family(o, hints, "counter",
                   "Updates that limited nodes relayed: checked, or dropped in a flood.");
    metrics_series(o, hints, "result", "checked", c->hints);
    metrics_series(o, hints, "result", "dropped", c->hints_dropped);
}

static void
put_records(struct gs_buf *o, const struct gossip_counters *c)
{
    static const char records[] = "gossamer_gossip_records";
    static const char merges[] = "gossamer_gossip_merges_total";

    metrics_family(o, records, "gauge", "Stored records: present and deleted ones.");
    metrics_series(o, records, "kind", "present", c->records);
    metrics_series(o, records, "kind", "deleted", c->tombstones);
    metrics_family(o, merges, "counter", "Records received from other nodes, by outcome.");
    metrics_series(o, merges, "outcome", "news", c->news);
    metrics_series(o, merges, "outcome", "stale", c->stale);
    metrics_series(o, merges, "outcome", "conflict", c->conflicts);
    metrics_series(o, merges, "outcome", "refused", c->refused);
    metrics_series(o, merges, "outcome", "malformed", c->malformed);
    metrics_series(o, merges, "outcome", "too_old", c->below_floor);
}

static void
put_drops(struct gs_buf *o, struct node *n, const struct gossip_counters *c)
{
    static const char name[] = "gossamer_gossip_dropped_total";
    struct gossip_loop_counters l;

    gossip_loop_counters(n->peers.gossip, &l);
    metrics_family(o, name, "counter", "Dropped for lack of space, by type.");
    metrics_series(o, name, "what", "packet", c->actions_dropped);
    metrics_series(o, name, "what", "datagram", l.datagrams_dropped);
    metrics_series(o, name, "what", "stream", l.streams_refused);
    metrics_series(o, name, "what", "notice", c->notices_dropped);
}

static void
put_plain(struct gs_buf *o, const struct gossip_counters *c)
{
#define X(type, field, name, help) metrics_value(o, name, #type, help, (double)c->field);
#include "mesh/node/api/metrics_gossip.def"
#undef X
    metrics_value(
        o, "gossamer_gossip_lag_seconds", "gauge",
        "How long this node, or several of its peers, wait for the CPU. Gossip slows down "
        "by multiples of it; 0 is healthy.",
        (double)c->lag_ms / 1000);
}

static void
on_view(struct core_view *v)
{
    struct asking *a = GS_CONTAINER(v, struct asking, view);
    void (*then)(void *arg) = a->then;
    void *arg = a->arg;

    if (!v->stopped) {
        put_members(a->out, v);
        put_packets(a->out, &v->counters);
        put_records(a->out, &v->counters);
        metrics_value(a->out, "gossamer_policy_security_conflicts", "gauge",
                      "Edits of a security policy that have lost against a concurrent one, until "
                      "an operator chooses.",
                      (double)v->security_conflicts);
        put_plain(a->out, &v->counters);
        if (a->node->peers.gossip)
            put_drops(a->out, a->node, &v->counters);
    }
    core_view_fini(v);
    gs_free(a);
    then(arg);
}

void
metrics_gossip_put(struct node *n, struct gs_buf *out, void (*then)(void *arg), void *arg)
{
    struct asking *a = gs_zalloc(sizeof(*a));

    a->node = n;
    a->out = out;
    a->then = then;
    a->arg = arg;
    core_view_get(&n->peers, &a->view, on_view);
}

uint64_t
metrics_gossip_lag_us(struct node *n)
{
    return n->peers.gossip ? gossip_loop_lag_us(n->peers.gossip) : 0;
}
