/* metrics.c - GET /metrics, from the counters of stat. Labels come from the configuration,
 * except callers and models, whose numbers are capped. */
#include "mesh/api/metrics.h"

#include <inttypes.h>
#include <sys/resource.h>
#include <unistd.h>

#include <gossamer/base/log_queue.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/proxy.h>

#include "mesh/api/server.h"
#include "mesh/host/build_text.h"
#include "mesh/api/decisions.h"
#include "mesh/config/config.h"
#include "mesh/model/operator/effect.h"
#include "mesh/node/node.h"
#include "mesh/node/reload.h"
#include "mesh/telemetry/evidence.h"
#include "mesh/telemetry/traces.h"

/* in seconds: those that OpenTelemetry recommends, and some smaller and larger ones */
static const double bounds[] = { 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05,
                                 0.075,  0.1,   0.25,   0.5,   0.75, 1,     2.5,
                                 5,      7.5,   10,     30,    60,   120,   240 };

/* Configured names need no escapes, but be safe. */
static void
put_label(struct gs_buf *o, const char *name, struct gs_slice value)
{
    gs_buf_printf(o, "%s=\"", name);
    for (size_t i = 0; i < value.len; i++) {
        char c = value.ptr[i];

        if (c == '"' || c == '\\')
            gs_buf_put(o, "\\", 1);
        gs_buf_put(o, &c, 1);
    }
    gs_buf_put_str(o, "\"");
}

struct series;
typedef void (*cell_writer)(struct gs_buf *o, const struct series *l, const struct stat_sum *s);

struct family { /* with series for each subset and caller */
    const char *name, *type, *help;
    cell_writer write;
};

struct series {
    const char *name;
    const struct stat_label *label;
    const struct stat_caller *caller;
    const char *model; /* NULL: no such label */
    struct gs_buf *out;
    cell_writer write;
};

static void
put_labels(struct gs_buf *o, const char *name, const struct series *s)
{
    const struct stat_label *l = s->label;

    gs_buf_printf(o, "%s{direction=\"%s\",", name, stat_direction_text(l->direction));
    put_label(o, "service", l->service);
    put_label(o, ",namespace", l->ns);
    gs_buf_printf(o, ",port=\"%u\",", l->port);
    put_label(o, "subset", l->subset);
    if (s->caller)
        put_label(o, ",caller", gs_slice_str(s->caller->name));
    if (s->model)
        put_label(o, ",model", gs_slice_str(s->model));
}

static void
write_caller(void *arg, const struct stat_caller *c)
{
    struct series *s = arg;

    s->caller = c;
    s->write(s->out, s, &c->sum);
}

static void
put_family(struct node *n, struct gs_buf *o, const struct family *f)
{
    metrics_family(o, f->name, f->type, f->help);
    for (uint32_t id = 0; id < stat_names_end(n->stat_names); id++) {
        struct series s = {
            .label = stat_names_at(n->stat_names, id), .out = o, .name = f->name, .write = f->write
        };

        if (s.label)
            proxy_stat_callers(n->proxy, id, write_caller, &s);
    }
}

/* One series for all callers; scripts read it without adding. */
static void
put_requests(struct node *n, struct gs_buf *o)
{
    for (uint32_t id = 0; id < stat_names_end(n->stat_names); id++) {
        struct series l = { .label = stat_names_at(n->stat_names, id) };
        struct stat_sum s = { 0 };

        proxy_stat(n->proxy, id, &s);
        if (!l.label || s.requests == 0)
            continue;
        put_labels(o, "gossamer_requests_total", &l);
        gs_buf_printf(o, "} %" PRIu64 "\n", s.requests);
    }
}

static void
write_responses(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    for (unsigned i = 0; i < STAT_CODES; i++) {
        bool seen = false;

        for (unsigned k = 0; k < i; k++) /* several rows may have the same status */
            seen = seen || s->codes[k].status == s->codes[i].status;
        if (s->codes[i].status == 0 || seen)
            continue;
        put_labels(o, l->name, l);
        gs_buf_printf(o, ",status_code=\"%u\"} %" PRIu64 "\n", s->codes[i].status,
                      s->codes[i].count);
    }
}

static void
write_reasons(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    for (unsigned i = 1; i < REASON_COUNT; i++) {
        const struct reason_info *info = reason_info((enum reason)i);

        if (s->reasons[i] == 0)
            continue;
        put_labels(o, l->name, l);
        gs_buf_printf(o, ",reason=\"%s\",flag=\"%s\"} %" PRIu64 "\n", info->name, info->flag,
                      s->reasons[i]);
    }
}

static void
write_retries(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    for (unsigned i = 0; i < RETRY_CAUSES; i++) {
        if (s->retries[i] == 0)
            continue;
        put_labels(o, l->name, l);
        gs_buf_printf(o, ",cause=\"%s\"} %" PRIu64 "\n", retry_cause_text((enum retry_cause)i),
                      s->retries[i]);
    }
}

static void
write_cancelled(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_labels(o, l->name, l);
    gs_buf_printf(o, "} %" PRIu64 "\n", s->cancelled);
}

static void
write_failed(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_labels(o, l->name, l);
    gs_buf_printf(o, "} %" PRIu64 "\n", s->failed);
}

static void
write_denied(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_labels(o, l->name, l);
    gs_buf_printf(o, "} %" PRIu64 "\n", s->retries_denied);
}

static void
put_histogram(struct gs_buf *o, const char *name, const struct series *l,
              const struct gs_hist_sum *h)
{
    uint64_t below = 0;
    unsigned at = 0;

    for (size_t b = 0; b < GS_COUNT(bounds); b++) {
        uint64_t us = (uint64_t)(bounds[b] * 1e6 + 0.5);

        /* A bucket that contains the bound counts above it. */
        while (at < HIST_BUCKETS && gs_hist_upper_us(at) <= us)
            below += h->bucket[at++];
        gs_buf_put_str(o, name);
        put_labels(o, "_bucket", l);
        gs_buf_printf(o, ",le=\"%g\"} %" PRIu64 "\n", bounds[b], below);
    }
    gs_buf_put_str(o, name);
    put_labels(o, "_bucket", l);
    gs_buf_printf(o, ",le=\"+Inf\"} %" PRIu64 "\n%s", h->count, name);
    put_labels(o, "_sum", l);
    gs_buf_printf(o, "} %.6f\n%s", (double)h->sum_us / 1e6, name);
    put_labels(o, "_count", l);
    gs_buf_printf(o, "} %" PRIu64 "\n", h->count);
}

static void
write_durations(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_histogram(o, l->name, l, &s->latency);
}

static void
write_totals(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_histogram(o, l->name, l, &s->total);
}

static void
write_tokens(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    static const char *const types[TOKENS] = { "input", "output", "cached" };
    struct series of = *l;

    (void)s;
    for (size_t i = 0; i < l->caller->models.count; i++) {
        const struct stat_model_sum *m = &l->caller->models.items[i];

        of.model = m->name;
        for (unsigned k = 0; k < TOKENS; k++) {
            put_labels(o, l->name, &of);
            gs_buf_printf(o, ",type=\"%s\"} %" PRIu64 "\n", types[k], m->tokens[k]);
        }
    }
}

static void
put_timings(struct gs_buf *o, const char *name, struct series l, enum stat_timing which)
{
    for (size_t i = 0; i < l.caller->models.count; i++) {
        const struct stat_model_sum *m = &l.caller->models.items[i];

        l.model = m->name;
        if (m->times[which].count > 0)
            put_histogram(o, name, &l, &m->times[which]);
    }
}

static void
write_first_token(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    (void)s;
    put_timings(o, l->name, *l, TIME_FIRST_TOKEN);
}

static void
write_gaps(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    (void)s;
    put_timings(o, l->name, *l, TIME_GAP);
}

static void
write_generation(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    (void)s;
    put_timings(o, l->name, *l, TIME_TOTAL);
}

/* Services that never had a TCP connection get no series. */
static void
put_tcp(struct gs_buf *o, const struct series *l, const struct stat_sum *s, double value)
{
    if (s->tcp[STAT_TCP_OPENED] == 0)
        return;
    put_labels(o, l->name, l);
    gs_buf_printf(o, "} %.15g\n", value);
}

static void
write_opened(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_tcp(o, l, s, (double)s->tcp[STAT_TCP_OPENED]);
}

static void
write_closed(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_tcp(o, l, s, (double)s->tcp[STAT_TCP_CLOSED]);
}

static void
write_closed_seconds(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_tcp(o, l, s, (double)s->tcp[STAT_TCP_CLOSED_MS] / 1000);
}

static void
write_received(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_tcp(o, l, s, (double)s->tcp[STAT_TCP_RECEIVED]);
}

static void
write_sent(struct gs_buf *o, const struct series *l, const struct stat_sum *s)
{
    put_tcp(o, l, s, (double)s->tcp[STAT_TCP_SENT]);
}

static const struct family families[] = {
    { "gossamer_responses_total", "counter", "Responses, by status code.", write_responses },
    { "gossamer_requests_failed_total", "counter",
      "Requests with a 5xx status, no complete response, or an error that the status hides.",
      write_failed },
    { "gossamer_requests_cancelled_total", "counter",
      "Requests that the caller gave up before any response.", write_cancelled },
    { "gossamer_ended_total", "counter", "Failed requests, by reason.", write_reasons },
    { "gossamer_service_retries_total", "counter", "Retries, by service and cause.",
      write_retries },
    { "gossamer_service_retries_denied_total", "counter",
      "Retries that the retry budget prevented, by service.", write_denied },
    { "gossamer_response_duration_seconds", "histogram", "Time to the response headers.",
      write_durations },
    { "gossamer_request_duration_seconds", "histogram", "Time to the end of the response.",
      write_totals },
    { "gossamer_tcp_connections_opened_total", "counter", "TCP connections that were established.",
      write_opened },
    { "gossamer_tcp_connections_closed_total", "counter",
      "Established TCP connections that have ended.", write_closed },
    { "gossamer_tcp_connection_seconds_total", "counter",
      "Time for which the closed TCP connections were open.", write_closed_seconds },
    { "gossamer_tcp_received_bytes_total", "counter",
      "Bytes from TCP clients, counted as they pass.", write_received },
    { "gossamer_tcp_sent_bytes_total", "counter", "Bytes to TCP clients, counted as they pass.",
      write_sent },
    { "gossamer_llm_tokens_total", "counter",
      "Tokens that language models reported. Cached ones are a part of the input.", write_tokens },
    { "gossamer_llm_time_to_first_token_seconds", "histogram",
      "Time from the request to the first event with generated text.", write_first_token },
    { "gossamer_llm_token_gap_seconds", "histogram", "Time between two events with generated text.",
      write_gaps },
    { "gossamer_llm_duration_seconds", "histogram",
      "Time to the end of a response of a language model, or of an event stream.",
      write_generation },
};

static void
put_services(struct node *n, struct gs_buf *o)
{
    metrics_family(o, "gossamer_requests_total", "counter",
                   "Completed requests, by service and subset.");
    put_requests(n, o);
    for (size_t i = 0; i < GS_COUNT(families); i++)
        put_family(n, o, &families[i]);
}

static void
put_causes(struct gs_buf *o, const struct proxy_counters *c)
{
    metrics_family(o, "gossamer_retries_total", "counter", "Retries, by cause.");
    for (unsigned i = 0; i < RETRY_CAUSES; i++)
        metrics_series(o, "gossamer_retries_total", "cause", retry_cause_text((enum retry_cause)i),
                       c->retries[i]);
    metrics_family(o, "gossamer_endpoint_ejections_total", "counter",
                   "Ejections of endpoints, by the last fault.");
    for (unsigned i = 0; i < PROXY_EJECTION_CAUSES; i++)
        metrics_series(o, "gossamer_endpoint_ejections_total", "cause",
                       proxy_ejection_cause_text(i), c->ejections[i]);
    metrics_family(o, "gossamer_refused_total", "counter",
                   "Requests refused before they reached a service, by reason.");
    for (unsigned i = 1; i < REASON_COUNT; i++)
        metrics_series(o, "gossamer_refused_total", "reason", reason_info((enum reason)i)->name,
                       c->refused[i]);
}

static uint64_t
count_ejected(const struct node *n)
{
    const struct snapshot *root = snapshot_current(n->hub);
    uint64_t count = 0;

    for (uint32_t i = 0; i < root->service_count; i++) {
        const struct service *s = root->services[i];

        for (uint32_t k = 0; s && k < s->endpoint_count; k++)
            count += atomic_load_explicit(&slots_at(root->slots, s->endpoints[k].slot)->ejection,
                                          memory_order_relaxed) != 0;
    }
    return count;
}

static void
put_usable(const struct node *n, struct gs_buf *o)
{
    const struct snapshot *root = snapshot_current(n->hub);
    uint64_t unreachable = 0;

    metrics_family(
        o, "gossamer_service_endpoints_usable", "gauge",
        "Endpoints that are healthy, and neither ejected nor unreachable from this node.");
    for (uint32_t i = 0; i < root->service_count; i++) {
        const struct service *s = root->services[i];
        uint32_t usable = 0;

        if (!s || effect_only_calls(n->model, i))
            continue;
        for (uint32_t k = 0; k < s->endpoint_count; k++) {
            const struct endpoint *e = &s->endpoints[k];
            const struct slot *slot = slots_at(root->slots, e->slot);

            if (e->tier == TIER_HEALTHY && slot_is_unreachable(slot))
                unreachable++;
            else if (e->tier == TIER_HEALTHY && e->weight > 0)
                usable += ejection_until_ms(atomic_load(&slot->ejection)) <= n->loop->now_ms;
        }
        put_label(o, "gossamer_service_endpoints_usable{service", s->name);
        put_label(o, ",namespace", s->ns);
        gs_buf_printf(o, ",port=\"%u\"} %u\n", s->port, usable);
    }
    metrics_value(o, "gossamer_endpoints_unreachable", "gauge",
                  "Healthy endpoints on nodes that this node cannot connect to.",
                  (double)unreachable);
}

static void
put_proxy(struct node *n, struct gs_buf *o)
{
    struct proxy_counters c;

    proxy_counters(n->proxy, &c);
#define X(type, field, name, help) metrics_value(o, name, #type, help, (double)c.field);
#include <gossamer/metrics.def>
#undef X
    put_causes(o, &c);
    put_usable(n, o);
    metrics_value(o, "gossamer_endpoint_ejections_shared_total", "counter",
                  "Ejections of endpoints because of failures that other nodes reported.",
                  (double)evidence_counters(n->evidence).ejections);
    metrics_value(o, "gossamer_evidence_refused_total", "counter",
                  "Reports of other nodes that were malformed or beyond a limit.",
                  (double)evidence_counters(n->evidence).refused);
    metrics_value(o, "gossamer_spans_exported_total", "counter",
                  "Spans that the collector has accepted.",
                  (double)traces_status(n->traces).exported);
    metrics_value(o, "gossamer_spans_rejected_total", "counter",
                  "Spans that were dropped because the collector refused their batch.",
                  (double)traces_status(n->traces).rejected);
    metrics_value(o, "gossamer_endpoints_ejected", "gauge", "Endpoints that are ejected now.",
                  (double)count_ejected(n));
}

static void
put_lag(struct node *n, struct gs_buf *o)
{
    static const char *const threads[] = { "worker", "control", "gossip" };
    uint64_t us[] = { 0, n->loop->lag_max_us, metrics_gossip_lag_us(n) };
    struct proxy_counters c;

    if (n->proxy) {
        proxy_counters(n->proxy, &c);
        us[0] = c.loop_lag_us;
    }
    n->loop->lag_max_us = 0;
    metrics_family(o, "gossamer_loop_lag_seconds", "gauge",
                   "Longest delay of an event loop since the last scrape.");
    for (size_t i = n->proxy ? 0 : 1; i < GS_COUNT(us); i++)
        gs_buf_printf(o, "gossamer_loop_lag_seconds{thread=\"%s\"} %.6f\n", threads[i],
                      (double)us[i] / 1e6);
}

static void
put_model(struct node *n, struct gs_buf *o)
{
    struct model_counters c;

    model_counters(n->model, &c);
    metrics_value(o, "gossamer_nodes", "gauge", "Known nodes, this one included.", (double)c.nodes);
    metrics_value(o, "gossamer_services", "gauge", "Services of all nodes, one per port.",
                  (double)c.services);
    metrics_value(o, "gossamer_endpoints", "gauge", "Endpoints of all nodes.", (double)c.endpoints);
    metrics_value(o, "gossamer_endpoints_lost", "gauge", "Endpoints of nodes that are not up.",
                  (double)c.lost);
    metrics_value(o, "gossamer_endpoints_drained", "gauge",
                  "Endpoints that are drained, or have weight 0.", (double)c.drained);
    metrics_value(o, "gossamer_endpoints_left_out", "gauge", "Endpoints beyond a limit.",
                  (double)c.left_out);
    metrics_value(o, "gossamer_endpoints_held_total", "counter",
                  "Times an endpoint was kept because its requests succeeded.",
                  (double)c.overridden);
    metrics_value(o, "gossamer_endpoint_records_unusable_total", "counter",
                  "Records of other nodes that were ignored.", (double)c.unusable);
}

static void
put_node(struct node *n, struct gs_buf *o)
{
    metrics_value(o, "gossamer_ready", "gauge", "1 if /ready returns 200.",
                  !status_why_not_ready(n));
    put_model(n, o);
    metrics_family(o, "gossamer_config_reloads_total", "counter", "Reloads of the configuration.");
    for (int i = 0; i < RELOAD_RESULTS; i++)
        metrics_series(o, "gossamer_config_reloads_total", "result",
                       node_reload_result_name((enum reload_result)i),
                       node_reload_count(n->reload, (enum reload_result)i));
    metrics_value(o, "gossamer_old_processes", "gauge",
                  "Processes that still finish their requests after a take-over.",
                  n->old_processes);
    metrics_family(o, "gossamer_build_info", "gauge", "The version of this node.");
    gs_buf_printf(o, "gossamer_build_info{version=\"%s\",commit=\"%s\"} 1\n", build_version(),
                  build_commit());
    metrics_value(o, "gossamer_config_version", "gauge", "Number of the current snapshot.",
                  (double)snapshot_current(n->hub)->seq);
    metrics_value(o, "gossamer_snapshots_live", "gauge", "Snapshots that are still in use.",
                  (double)snapshot_live_roots(n->hub));
    metrics_value(o, "gossamer_endpoint_slots", "gauge", "Endpoint slots in use.",
                  (double)slots_used(n->slots));
    metrics_value(o, "gossamer_state_save_failures_total", "counter",
                  "Times mesh.state could not be saved.", (double)persist_failures(n->persist));
    metrics_value(o, "gossamer_log_lost_total", "counter",
                  "Lines that could not be written to standard error.",
                  (double)gs_log_queue_lost());
}

static void
put_process(struct node *n, struct gs_buf *o)
{
    struct rusage u;
    unsigned long pages = 0;
    FILE *f = fopen("/proc/self/statm", "re");

    if (f && fscanf(f, "%*u %lu", &pages) != 1)
        pages = 0;
    if (f)
        (void)fclose(f);
    (void)getrusage(RUSAGE_SELF, &u);
    metrics_value(o, "process_cpu_seconds_total", "counter", "User and system time.",
                  (double)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) +
                      (double)(u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1e6);
    metrics_value(o, "process_resident_memory_bytes", "gauge", "Resident memory.",
                  (double)pages * (double)sysconf(_SC_PAGESIZE));
    metrics_value(o, "process_start_time_seconds", "gauge", "Start of this process, since 1970.",
                  (double)(gs_clock_wall_ms() - (n->loop->now_ms - n->started_ms)) / 1000);
}

struct scrape {
    struct admin_call *call;
    struct gs_buf out;
};

static void
on_gossip_put(void *arg)
{
    struct scrape *s = arg;

    admin_reply(s->call, s->out.failed ? 503 : 200, "text/plain; version=0.0.4; charset=utf-8",
                &s->out);
    gs_free(s);
}

void
api_metrics(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct scrape *s = gs_zalloc(sizeof(*s));

    (void)r;
    s->call = c;
    gs_buf_init(&s->out, 64u << 20);
    if (n->proxy) {
        put_services(n, &s->out);
        put_proxy(n, &s->out);
        decisions_put_metrics(n, &s->out);
    }
    put_lag(n, &s->out);
    put_node(n, &s->out);
    metrics_identity_put(n, &s->out);
    put_process(n, &s->out);
    metrics_gossip_put(n, &s->out, on_gossip_put, s);
}
