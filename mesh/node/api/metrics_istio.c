/* metrics_istio.c - serves GET /metrics/istio, which has the traffic counters of /metrics under the
 * names of Istio's standard metrics. Kiali skips a series that lacks a label, so every label gets a
 * value, if only "unknown". */
#include "mesh/node/api/metrics.h"

#include <inttypes.h>

#include <gossamer/http.h>

#include "mesh/node/api/server.h"
#include "mesh/model/config/config.h"
#include "mesh/node/node.h"

#define UNKNOWN GS_SLICE("unknown")
#define CLUSTER "Kubernetes" /* Istio's default name */

static void
put_workload(struct gs_buf *o, const char *side, struct gs_slice ns, struct gs_slice name,
             const char *version)
{
    const struct label labels[] = {
        { GS_SLICE("workload_namespace"), ns },
        { GS_SLICE("workload"), name },
        { GS_SLICE("app"), name },
        { GS_SLICE("canonical_service"), name },
        { GS_SLICE("version"), version[0] ? gs_slice_str(version) : UNKNOWN },
        { GS_SLICE("canonical_revision"), gs_slice_str(version[0] ? version : "latest") },
        { GS_SLICE("cluster"), GS_SLICE(CLUSTER) },
        { GS_SLICE("principal"), UNKNOWN },
    };

    for (size_t i = 0; i < GS_COUNT(labels); i++) {
        (void)gs_buf_put_str(o, side);
        metrics_label(o, labels[i].name.ptr, labels[i].value);
    }
}

/* Writes Istio's labels for a row. It adds the port, the subset, the provider and the site, because
 * rows of one service would otherwise have the same labels. Returns false for the rows that count
 * attempts at a server of `external` (STAT_TARGET), which are left out. */
static bool
put_labels(struct metrics_row *r)
{
    const struct config *c = r->node->config;
    const struct stat_label *l = r->label;
    const struct stat_caller *k = r->key;
    struct gs_slice from = gs_slice_str(k->name), from_ns = UNKNOWN, workload = UNKNOWN;
    bool is_host = gs_slice_find(l->service, '.') >= 0, is_inbound = l->direction == STAT_INBOUND;
    bool is_outside = is_host || k->provider[0];
    bool has_workload = is_inbound || k->workload[0] || k->version[0] || !is_outside;
    bool is_plain = k->sum.plaintext > 0 || c->identity.mode == CONFIG_IDENTITY_OFF ||
                    strcmp(k->name, "unmeshed") == 0;
    const char *security = is_plain ? "none" : "mutual_tls";
    struct gs_buf *o = &r->labels;

    if (l->direction == STAT_TARGET)
        return false;
    if (gs_slice_find(from, '/') >= 0)
        (void)gs_slice_cut(&from, '/', &from_ns);
    else if (strcmp(k->name, STAT_OTHER) != 0)
        from = UNKNOWN; /* a client outside the mesh */
    metrics_label(o, "reporter", gs_slice_str(is_inbound ? "destination" : "source"));
    put_workload(o, ",source_", from_ns, from, k->caller_version);
    if (k->workload[0])
        workload = gs_slice_str(k->workload);
    else if (has_workload)
        workload = l->service;
    put_workload(o, ",destination_", has_workload ? l->ns : UNKNOWN, workload, k->version);
    metrics_label(o, ",destination_service", l->service);
    if (!is_host) {
        o->len--; /* removes the closing quote, to extend the name */
        (void)gs_buf_printf(o, ".%.*s.svc.%s\"", GS_SLICE_FMT(l->ns), c->kubernetes.domain);
    }
    metrics_label(o, ",destination_service_name", l->service);
    metrics_label(o, ",destination_service_namespace", l->ns);
    metrics_label(o, ",connection_security_policy",
                  gs_slice_str(is_inbound ? security : "unknown"));
    (void)gs_buf_printf(o, ",destination_port=\"%u\"", l->port);
    if (l->subset.len > 0)
        metrics_label(o, ",gossamer_subset", l->subset);
    if (k->provider[0])
        metrics_label(o, ",gossamer_provider", gs_slice_str(k->provider));
    if (k->site[0])
        metrics_label(o, ",gossamer_remote_site", gs_slice_str(k->site));
    return true;
}

/* ---- requests ---- */

/* A response as Istio labels it. Several of our outcomes may have the same labels. */
struct response {
    unsigned status;
    int grpc; /* the gRPC status, or -1 if the request is no gRPC call */
    const char *flag;
    bool retries_used;
};

static struct response
response_of(union stat_outcome o)
{
    return (struct response){ o.status, o.is_grpc ? (int)grpc_code_of(o.status, o.reason) : -1,
                              reason_info(o.reason)->flag, o.retries_used };
}

static bool
same_response(struct response a, struct response b)
{
    return a.status == b.status && a.grpc == b.grpc && a.retries_used == b.retries_used &&
           strcmp(a.flag, b.flag) == 0;
}

static void
put_response(const struct metrics_row *r, struct response of, uint64_t count)
{
    const char *flag = of.retries_used && of.flag[0] == '-' ? "" : of.flag;
    const char *protocol = of.grpc >= 0 ? "grpc" : "http";

    metrics_begin(r, "");
    (void)gs_buf_printf(r->out,
                        ",request_protocol=\"%s\",response_code=\"%u\",response_flags=\"%s%s%s\""
                        ",grpc_response_status=\"",
                        protocol, of.status, flag, flag[0] && of.retries_used ? "," : "",
                        of.retries_used ? "URX" : "");
    if (of.grpc >= 0)
        (void)gs_buf_printf(r->out, "%d", of.grpc);
    (void)gs_buf_printf(r->out, "\"} %" PRIu64 "\n", count);
}

static void
write_requests(struct metrics_row *r, unsigned arg GS_UNUSED)
{
    const struct stat_outcome_sum *all = r->key->outcomes.items;

    for (size_t i = 0; i < r->key->outcomes.count; i++) {
        struct response of = response_of(all[i].outcome);
        uint64_t count = 0;
        bool is_first = true;

        for (size_t k = 0; is_first && k < r->key->outcomes.count; k++) {
            if (same_response(of, response_of(all[k].outcome))) {
                is_first = k >= i;
                count += all[k].count;
            }
        }
        if (is_first)
            put_response(r, of, count);
    }
}

/* Writes a histogram of body sizes if `which` is an enum stat_bytes, or of durations if it is
 * STAT_BYTES. A row has one histogram for all of its responses, so the series have no labels for
 * status or flags. For sizes, only the sum and the count are known, so the only bucket is +Inf. */
static void
write_histogram(struct metrics_row *r, unsigned which)
{
    static const double bounds[] = { 0.5,   1,      5,      10,      25,     50,    100,
                                     250,   500,    1000,   2500,    5000,   10000, 30000,
                                     60000, 300000, 600000, 1800000, 3600000 };
    const struct stat_sum *s = &r->key->sum;
    uint64_t count = 0;
    bool is_grpc = false;

    for (size_t i = 0; i < r->key->outcomes.count; i++) {
        is_grpc = is_grpc || r->key->outcomes.items[i].outcome.is_grpc;
        count += r->key->outcomes.items[i].count;
    }
    if (count == 0)
        return;
    metrics_label(&r->labels, ",request_protocol", gs_slice_str(is_grpc ? "grpc" : "http"));
    if (which == STAT_BYTES)
        metrics_histogram(r, &(struct metrics_buckets){ bounds, GS_COUNT(bounds), 1000 },
                          &s->total);
    else
        metrics_histogram(r, &(struct metrics_buckets){ .unit_us = 1 },
                          &(struct gs_hist_sum){ .count = count, .sum_us = s->bytes[which] });
}

static void
write_tcp(struct metrics_row *r, unsigned which)
{
    if (r->key->sum.tcp[STAT_TCP_OPENED] == 0)
        return;
    (void)gs_buf_put_str(&r->labels, ",request_protocol=\"tcp\",response_flags=\"-\"");
    metrics_count(r, "", r->key->sum.tcp[which]);
}

void
api_metrics_istio(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    static const struct metrics_streamed families[] = {
        { "istio_requests_total", "counter", "Completed requests.", write_requests, 0 },
        { "istio_request_duration_milliseconds", "histogram", "Time to the end of the response.",
          write_histogram, STAT_BYTES },
        { "istio_request_bytes", "histogram", "Sizes of request bodies.", write_histogram,
          STAT_RECEIVED },
        { "istio_response_bytes", "histogram", "Sizes of response bodies.", write_histogram,
          STAT_SENT },
        { "istio_tcp_connections_opened_total", "counter", "TCP connections that were established.",
          write_tcp, STAT_TCP_OPENED },
        { "istio_tcp_connections_closed_total", "counter", "TCP connections that have ended.",
          write_tcp, STAT_TCP_CLOSED },
        { "istio_tcp_received_bytes_total", "counter", "Bytes from TCP clients.", write_tcp,
          STAT_TCP_RECEIVED },
        { "istio_tcp_sent_bytes_total", "counter", "Bytes to TCP clients.", write_tcp,
          STAT_TCP_SENT },
    };
    static const struct metrics_view view = { families, GS_COUNT(families), put_labels };
    struct gs_buf nothing = { .max = METRICS_BYTES_ANY };

    metrics_stream(n, c, &nothing, &view);
}
