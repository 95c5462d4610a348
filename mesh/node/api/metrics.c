/* metrics.c - serves GET /metrics. It first writes the metrics of the whole node into a buffer. The
 * families with series for each service follow, streamed by metrics_text.c from the workers'
 * counters. The number of series is bounded: labels come from the configuration, except for callers
 * and models, whose numbers are capped. */
#include "mesh/node/api/metrics.h"

#include <inttypes.h>
#include <sys/resource.h>
#include <unistd.h>

#include <gossamer/base/log_queue.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/dropped.h>
#include <gossamer/prices.h>
#include <gossamer/proxy.h>

#include "mesh/node/api/server.h"
#include "mesh/node/host/build_text.h"
#include "mesh/node/api/decisions.h"
#include "mesh/model/config/config.h"
#include "mesh/model/admin/effect.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/node/node.h"
#include "mesh/node/reload.h"
#include "mesh/node/evidence.h"
#include "mesh/node/history/tally.h"
#include "mesh/node/history/traces.h"

/* The bounds of histogram buckets, in seconds. Each bound adds a line of output for each service,
 * so the histogram of requests uses the shorter list, `few`. The histograms of language models use
 * `many`: the bounds that OpenTelemetry recommends, and some smaller and larger ones. From a few
 * seconds up to an hour, where the calls of agents are, a bound is at most twice the previous one.
 * So Prometheus estimates a quantile within a factor of two. */
static const double few[] = { 0.001, 0.005, 0.025, 0.1, 0.25, 0.5, 1,   2.5,  5,   10,
                              20,    40,    60,    120, 240,  480, 900, 1800, 3600 };
static const double many[] = { 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.075, 0.1,
                               0.25,   0.5,   0.75,   1,     2.5,  5,     7.5,  10,    20,
                               30,     60,    120,    240,   480,  900,   1800, 3600 };

/* Writes a label unless its value is empty, because for Prometheus an empty label is the same as
 * none. */
static void
put_optional(struct gs_buf *o, const char *before, struct gs_slice value)
{
    if (value.len > 0)
        metrics_label(o, before, value);
}

/* Writes the labels of a row. Each caller, version and provider gets series of its own. A single
 * sum over all of them would decrease when the counters of an old version expire, and a Prometheus
 * counter must not decrease. */
static bool
put_labels(struct metrics_row *r)
{
    const struct stat_label *l = r->label;
    struct gs_buf *o = &r->labels;

    metrics_label(o, "direction", gs_slice_str(stat_direction_text(l->direction)));
    metrics_label(o, ",service", l->service);
    metrics_label(o, ",namespace", l->ns);
    gs_buf_printf(o, ",port=\"%u\"", l->port);
    put_optional(o, ",subset", l->subset);
    if (r->key->name)
        metrics_label(o, ",caller", gs_slice_str(r->key->name));
    put_optional(o, ",caller_version", gs_slice_str(r->key->caller_version));
    put_optional(o, ",version", gs_slice_str(r->key->version));
    put_optional(o, ",workload", gs_slice_str(r->key->workload));
    put_optional(o, ",provider", gs_slice_str(r->key->provider));
    put_optional(o, ",remote_site", gs_slice_str(r->key->site));
    return true;
}

/* Writes the count that `which`, an enum tally_id, selects. Requests and failures always have a
 * series. The other counts are rare, so they get one only when they are above 0. */
static void
write_count(struct metrics_row *r, unsigned which)
{
    const uint64_t counts[] = {
#define COUNT(member, id, number, shown, metric, help) [number] = r->key->sum.member,
#include <gossamer/counts.def>
#undef COUNT
    };

    if (which == TALLY_REQUESTS || which == TALLY_FAILED || counts[which] > 0)
        metrics_count(r, "", counts[which]);
}

static void
write_responses(struct metrics_row *r, unsigned arg GS_UNUSED)
{
    const struct stat_sum *s = &r->key->sum;

    for (unsigned i = 0; i < STAT_CODES && s->codes[i].status != 0; i++) {
        metrics_begin(r, "");
        gs_buf_printf(r->out, ",status_code=\"%u\"} %" PRIu64 "\n", s->codes[i].status,
                      s->codes[i].count);
    }
}

static void
write_reasons(struct metrics_row *r, unsigned arg GS_UNUSED)
{
    for (unsigned i = 1; i < REASON_COUNT; i++) {
        const struct reason_info *info = reason_info((enum reason)i);

        if (r->key->sum.reasons[i] == 0)
            continue;
        metrics_begin(r, "");
        gs_buf_printf(r->out, ",reason=\"%s\",flag=\"%s\"} %" PRIu64 "\n", info->name, info->flag,
                      r->key->sum.reasons[i]);
    }
}

static void
write_retries(struct metrics_row *r, unsigned arg GS_UNUSED)
{
    for (unsigned i = 0; i < RETRY_CAUSES; i++) {
        if (r->key->sum.retries[i] == 0)
            continue;
        metrics_begin(r, "");
        gs_buf_printf(r->out, ",cause=\"%s\"} %" PRIu64 "\n", retry_cause_text((enum retry_cause)i),
                      r->key->sum.retries[i]);
    }
}

static void
write_durations(struct metrics_row *r, unsigned to_the_end)
{
    static const struct metrics_buckets buckets = { few, GS_COUNT(few), 1e6 };

    metrics_histogram(r, to_the_end ? NULL : &buckets,
                      to_the_end ? &r->key->sum.total : &r->key->sum.latency);
}

/* Writes a metric family about language models, with series for each model. `which` selects the
 * family. A value below TIMINGS is an enum stat_timing, and selects that histogram. A higher value
 * selects counters of tokens or cost: `which` - TIMINGS is the first enum stat_tokens in the
 * family. */
static void
write_models(struct metrics_row *r, unsigned which)
{
    static const struct metrics_buckets buckets = { many, GS_COUNT(many), 1e6 };
    static const char *const types[TOKENS] = { "input",    "output",  "cached",   "relayed",
                                               "unknown",  "partial", "input",    "output",
                                               "unpriced", "counted", "estimated" };
    static const unsigned families[TOKENS] = { [TOKENS_RELAYED] = TOKENS_RELAYED,
                                               [TOKENS_UNKNOWN] = TOKENS_UNKNOWN,
                                               [TOKENS_PARTIAL] = TOKENS_UNKNOWN,
                                               [TOKENS_ESTIMATED_INPUT] = TOKENS_ESTIMATED_INPUT,
                                               [TOKENS_ESTIMATED_OUTPUT] = TOKENS_ESTIMATED_INPUT,
                                               [TOKENS_UNPRICED] = TOKENS_UNPRICED,
                                               [TOKENS_COST] = TOKENS_COST,
                                               [TOKENS_ESTIMATED_COST] = TOKENS_COST };
    char money[MONEY_TEXT];
    size_t common = r->labels.len;

    GS_VEC_EACH(const struct stat_model_sum, m, &r->key->models) {
        r->labels.len = common;
        metrics_label(&r->labels, ",model", gs_slice_str(m->name));
        if (which < TIMINGS && m->times[which].count > 0)
            metrics_histogram(r, &buckets, &m->times[which]);
        for (unsigned k = 0; k < TOKENS; k++) {
            if (which != TIMINGS + families[k] || (k > TOKENS_CACHED && m->tokens[k] == 0))
                continue;
            metrics_begin(r, "");
            if (families[k] == TOKENS_COST)
                gs_buf_printf(r->out, ",type=\"%s\"} %s\n", types[k],
                              prices_text(m->tokens[k], money));
            else
                gs_buf_printf(r->out, ",type=\"%s\"} %" PRIu64 "\n", types[k], m->tokens[k]);
        }
    }
}

/* Services that never reported a score get no series. */
static void
write_scores(struct metrics_row *r, unsigned which)
{
    const uint64_t *scores = r->key->sum.scores;

    if (scores[which] == 0)
        return;
    if (which == SCORE_COUNT) {
        metrics_begin(r, "_sum");
        gs_buf_printf(r->out, "} %.15g\n", (double)scores[SCORE_SUM] / STAT_SCORE_ONE);
    }
    metrics_count(r, which == SCORE_COUNT ? "_count" : "", scores[which]);
}

/* Services that never had a TCP connection get no series. */
static void
write_tcp(struct metrics_row *r, unsigned which)
{
    const uint64_t *tcp = r->key->sum.tcp;

    if (tcp[STAT_TCP_OPENED] == 0)
        return;
    metrics_begin(r, "");
    gs_buf_printf(r->out, "} %.15g\n",
                  (double)tcp[which] / (which == STAT_TCP_CLOSED_MS ? 1000 : 1));
}

static const struct metrics_streamed families[] = {
#define COUNT(member, id, number, shown, metric, help)                                             \
    { metric, "counter", help, write_count, number, number == TALLY_REQUESTS },
#include <gossamer/counts.def>
#undef COUNT
    { "gossamer_responses_total", "counter", "Responses, by status code.", write_responses },
    { "gossamer_request_errors_total", "counter",
      "Requests that failed, were denied or hit a limit, by reason.", write_reasons },
    { "gossamer_service_retries_total", "counter", "Retries, by service and cause.",
      write_retries },
    { "gossamer_response_duration_seconds", "histogram",
      "Time to the response headers, or to the answer of an agent, a tool or a model.",
      write_durations, false },
    { "gossamer_request_duration_seconds", "summary", "Time to the end of the response.",
      write_durations, true },
    { "gossamer_response_score", "summary",
      "Scores from 0 to 1 that responses have reported in x-gossamer-score.", write_scores,
      SCORE_COUNT },
    { "gossamer_response_scores_invalid_total", "counter",
      "Values of x-gossamer-score that were no number from 0 to 1.", write_scores, SCORE_INVALID },
    { "gossamer_tcp_connections_opened_total", "counter", "TCP connections that were established.",
      write_tcp, STAT_TCP_OPENED },
    { "gossamer_tcp_connections_closed_total", "counter",
      "Established TCP connections that have ended.", write_tcp, STAT_TCP_CLOSED },
    { "gossamer_tcp_connection_seconds_total", "counter",
      "Time for which the closed TCP connections were open.", write_tcp, STAT_TCP_CLOSED_MS },
    { "gossamer_tcp_received_bytes_total", "counter",
      "Bytes from TCP clients, counted as they pass.", write_tcp, STAT_TCP_RECEIVED },
    { "gossamer_tcp_sent_bytes_total", "counter", "Bytes to TCP clients, counted as they pass.",
      write_tcp, STAT_TCP_SENT },
    { "gossamer_llm_tokens_total", "counter",
      "Tokens that language models reported. Cached ones are a part of the input.", write_models,
      TIMINGS },
    { "gossamer_llm_relayed_tokens_total", "counter",
      "Tokens in responses that a service has passed on. They count at the hop to the model.",
      write_models, TIMINGS + TOKENS_RELAYED },
    { "gossamer_llm_uncounted_responses_total", "counter",
      "Responses of language models whose token count is unknown or partial.", write_models,
      TIMINGS + TOKENS_UNKNOWN },
    { "gossamer_llm_estimated_tokens_total", "counter",
      "An estimate of the tokens that language models have not reported.", write_models,
      TIMINGS + TOKENS_ESTIMATED_INPUT },
    { "gossamer_llm_cost_total", "counter",
      "What the counted and the estimated tokens have cost, in the currency of the prices.",
      write_models, TIMINGS + TOKENS_COST },
    { "gossamer_llm_unpriced_tokens_total", "counter",
      "Tokens of models without a price. The cost does not include them.", write_models,
      TIMINGS + TOKENS_UNPRICED },
    { "gossamer_llm_time_to_first_token_seconds", "histogram",
      "Time from the request to the first event with generated text.", write_models,
      TIME_FIRST_TOKEN },
    { "gossamer_llm_token_gap_seconds", "histogram", "Time between two events with generated text.",
      write_models, TIME_GAP },
    { "gossamer_llm_duration_seconds", "histogram",
      "Time to the end of a response of a language model.", write_models, TIME_TOTAL },
};

static void
put_dropped(struct gs_buf *o)
{
    static const char *const causes[DROPPED_CAUSES] = { [DROPPED_MEMORY] = "memory",
                                                        [DROPPED_UNREAD] = "unread",
                                                        [DROPPED_DESCRIPTORS] = "descriptors" };

    metrics_family(o, "gossamer_connections_truncated_total", "counter",
                   "Connections that lost the bytes before their end to a limit of this node.");
    for (enum dropped_cause i = 0; i < DROPPED_CAUSES; i++)
        (void)gs_buf_printf(o, "gossamer_connections_truncated_total{cause=\"%s\"} %" PRIu64 "\n",
                            causes[i], dropped_total(i));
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
    metrics_family(o, "gossamer_requests_unrouted_total", "counter",
                   "Requests refused before they reached a service, by reason.");
    for (unsigned i = 1; i < REASON_COUNT; i++)
        metrics_series(o, "gossamer_requests_unrouted_total", "reason",
                       reason_info((enum reason)i)->name, c->refused[i]);
}

static uint64_t
count_ejected(const struct node *n)
{
    const struct snapshot *root = snapshot_current(n->hub);
    uint64_t count = 0;

    SNAPSHOT_EACH_ENDPOINT(s, e, root)
        count += atomic_load_explicit(&trackers_at(root->trackers, e->tracker)->ejection,
                                      memory_order_relaxed) != 0;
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
        GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count) {
            const struct tracker *tracker = trackers_at(root->trackers, e->tracker);

            if (e->tier == TIER_HEALTHY && tracker_is_unreachable(tracker))
                unreachable++;
            else if (e->tier == TIER_HEALTHY && e->weight > 0)
                usable += ejection_until_ms(atomic_load(&tracker->ejection)) <= n->loop->now_ms;
        }
        metrics_label(o, "gossamer_service_endpoints_usable{service", s->name);
        metrics_label(o, ",namespace", s->ns);
        gs_buf_printf(o, ",port=\"%u\"} %u\n", s->port, usable);
    }
    metrics_value(o, "gossamer_endpoints_unreachable", "gauge",
                  "Healthy endpoints on nodes that this node cannot connect to.",
                  (double)unreachable);
}

/* Does an earlier port of the same service have this instance too? The load belongs to the address,
 * so a sum over the service would count it twice. */
static bool
is_repeated(const struct local_services *all, const struct local_service *s,
            const struct gs_addr *address)
{
    for (const struct local_service *other = all->items; other < s; other++) {
        if (strcmp(other->name, s->name) != 0 || strcmp(other->ns, s->ns) != 0)
            continue;
        GS_EACH(const struct local_instance, in, other->instances, other->instance_count) {
            if (gs_addr_eq(&in->address, address) && serving_is_declared(&in->serving))
                return true;
        }
    }
    return false;
}

/* Writes one gauge for each of this node's instances that has models or slots. Only an instance's
 * own node reports it, so the sum over all nodes is right for an autoscaler. */
static void
put_instance_gauge(struct node *n, struct gs_buf *o, const char *name, const char *help,
                   uint32_t (*value)(const struct node *n, const struct local_instance *in))
{
    const struct local_services *all = &n->workloads->table->services;

    metrics_family(o, name, "gauge", help);
    for (const struct local_service *s = all->items; s < all->items + all->count; s++) {
        for (const struct local_instance *in = s->instances; in < s->instances + s->instance_count;
             in++) {
            if (serving_is_declared(&in->serving) && !is_repeated(all, s, &in->address))
                gs_buf_printf(
                    o, "%s{service=\"%s\",namespace=\"%s\",port=\"%u\",endpoint=\"%s\"} %u\n", name,
                    s->name, s->ns, s->port, GS_ADDR_TEXT_OF(&in->address), value(n, in));
        }
    }
}

static uint32_t
waiting_at(const struct node *n, const struct local_instance *in)
{
    return proxy_instance_load(n->proxy, &in->address).waiting;
}

static uint32_t
in_flight_at(const struct node *n, const struct local_instance *in)
{
    return proxy_instance_load(n->proxy, &in->address).in_flight;
}

static uint32_t
slots_of(const struct node *n GS_UNUSED, const struct local_instance *in)
{
    return in->serving.slots;
}

static void
put_instances(struct node *n, struct gs_buf *o)
{
    put_instance_gauge(n, o, "gossamer_instance_waiting_requests",
                       "Requests that wait for a slot of an instance on this node.", waiting_at);
    put_instance_gauge(n, o, "gossamer_instance_active_requests",
                       "Requests of all callers in flight at an instance with models or slots.",
                       in_flight_at);
    put_instance_gauge(n, o, "gossamer_instance_slots",
                       "The setting slots of an instance on this node; 0: no limit.", slots_of);
}

static double
in_base_unit(const char *field, uint64_t value)
{
    return (double)value / (gs_slice_ends(gs_slice_str(field), GS_SLICE("_ms")) ? 1000 : 1);
}

static void
put_proxy(struct node *n, struct gs_buf *o)
{
    struct proxy_counters c;

    proxy_counters(n->proxy, &c);
#define X(type, field, name, help)                                                                 \
    metrics_value(o, name, #type, help, in_base_unit(#field, c.field));
#include <gossamer/metrics.def>
#undef X
    metrics_value(o, "gossamer_contained_assertions_total", "counter",
                  "Failed assertions that ended one connection instead of the process.",
                  (double)gs_contained().count);
    put_causes(o, &c);
    put_dropped(o);
    put_usable(n, o);
    put_instances(n, o);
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
    metrics_value(o, "gossamer_control_turn_max_seconds", "gauge",
                  "Processor time of the longest turn of the control thread in this process.",
                  (double)n->loop->turn_max_us / 1e6);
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
    metrics_value(o, "gossamer_endpoint_health_overrides_total", "counter",
                  "Times that an endpoint was kept although its node counted as dead, because its "
                  "requests succeeded.",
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
    metrics_value(o, "gossamer_snapshots_in_use", "gauge", "Snapshots that are still in use.",
                  (double)snapshot_live_roots(n->hub));
    metrics_value(o, "gossamer_endpoint_trackers", "gauge",
                  "Endpoints whose load, latency and ejection this node tracks.",
                  (double)trackers_used(n->trackers));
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

struct asking {
    struct node *node;
    struct admin_call *call;
    struct gs_buf out;
};

static void
on_gossip_put(void *arg)
{
    static const struct metrics_view view = { families, GS_COUNT(families), put_labels };
    struct asking *a = arg;
    struct node *n = a->node;

    if (n->proxy) {
        put_proxy(n, &a->out);
        decisions_put_metrics(n, &a->out);
    }
    put_lag(n, &a->out);
    put_node(n, &a->out);
    features_put_metrics(n, &a->out);
    metrics_identity_put(n, &a->out);
    put_process(n, &a->out);
    metrics_stream(n, a->call, &a->out, &view);
    gs_free(a);
}

void
api_metrics(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    struct asking *a = gs_alloc(sizeof(*a));

    *a = (struct asking){ n, c };
    gs_buf_init(&a->out, METRICS_BYTES_ANY);
    metrics_gossip_put(n, &a->out, on_gossip_put, a);
}
