/* check_caps.c - compares the size of the mesh with the fixed limits of this version. It warns at
 * WARN_PERCENT of a limit, and reports an error once records or endpoints are left out. It also
 * reports if the history or the export of traces loses data. */
#include "mesh/node/api/check/check_parts.h"

#include <inttypes.h>

#include <gossamer/base/clock.h>
#include <gossamer/stats.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/services.h>

#include "mesh/model/config/config.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/feature.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/core_view.h"
#include "mesh/node/history/traces.h"

#define WARN_PERCENT 80
/* How long `gossamer check` keeps reporting that this node has refused a gossip record for lack of
 * room. While the lack of room lasts, the refusal repeats, because other nodes offer the record
 * again about once a minute. */
#define REFUSAL_NEWS_MS 180000
#define HINT "remove services or objects that are not needed, or split the mesh"

struct cap {
    const char *what;
    struct gossip_level level;
};

static void
put_nearly_full(struct check_lines *l, const struct node *n, const struct core_view *v,
                const struct model_counters *c)
{
    const struct cap caps[] = {
        { "policy objects", v->fill.records[GOSSIP_OPERATOR] },
        { "bytes of policy", v->fill.bytes[GOSSIP_OPERATOR] },
        { "records of nodes", v->fill.records[GOSSIP_OWNER] },
        { "bytes in records of nodes", v->fill.bytes[GOSSIP_OWNER] },
        { "records of this node", v->fill.own_records },
        { "bytes in records of this node", v->fill.own_bytes },
        { "members", { v->count, MEMBERS_MAX } },
        { "ports of services", { c->services, SERVICES_MAX } },
        { "instances", { c->instances, SHARED_INSTANCES } },
        { "endpoints of one service", { c->largest, SERVICE_ENDPOINTS_MAX } },
        { "hosts with rules", { c->hosts, VIRTUAL_HOSTS_MAX } },
        { "sets of counters", { stat_names_used(n->stat_names), STAT_CELLS_MAX } },
        { "outside hosts with their own counters",
          { stat_names_outside_used(n->stat_names), STAT_OUTSIDE_MAX } },
    };
    struct check_names names = { .count = 0 };

    for (const struct cap *at = caps; at < caps + GS_COUNT(caps); at++) {
        if (at->level.used * 100 >= at->level.max * WARN_PERCENT)
            check_names_add(&names, "%" PRIu64 " of %" PRIu64 " %s", at->level.used, at->level.max,
                            at->what);
    }
    if (names.count > 0)
        check_put(l, "mesh", "limits", CHECK_WARNING, HINT, "the mesh is near a limit: %s",
                  check_names_text(&names));
}

static void
put_history(struct check_lines *l, const struct node *n)
{
    struct history_usage u = history_usage(recorder_history(n->recorder));
    uint64_t now_s = gs_clock_wall_ms() / 1000;

    if (recorder_error(n->recorder))
        check_put(l, "node", "history", CHECK_WARNING, "df -h",
                  "the history is not being saved: %s", recorder_error(n->recorder));
    else if (u.dropped_s + HISTORY_KEPT_S > now_s)
        check_put(l, "node", "history", CHECK_WARNING, "gossamer config --help",
                  "the history is shorter than a day, because history.memory_mb is only %u",
                  n->config->history.memory_mb);
    else if (u.merged_s + HISTORY_KEPT_S > now_s)
        check_put(l, "node", "history", CHECK_OK, NULL,
                  "the history counts the quietest services as \"other\", because "
                  "history.memory_mb is %u",
                  n->config->history.memory_mb);
}

static void
put_outside_shares(struct check_lines *l, const struct node *n)
{
    struct check_names names = { .count = 0 };
    struct gs_slice ns;

    for (size_t i = 0; (ns = stat_names_outside_full(n->stat_names, i)).len > 0; i++) {
        if (!features_lack_namespace(n, ns))
            check_names_add(&names, "%.*s", GS_SLICE_FMT(ns));
    }
    if (names.count > 0)
        check_put(l, "data plane", "outside-hosts", CHECK_WARNING,
                  "declare the hosts that matter in a ServiceEntry; an update of the DaemonSet "
                  "resets the list",
                  "pods of these namespaces have called %d outside hosts, so further ones are "
                  "counted as \"" STAT_OTHER "\": %s",
                  STAT_OUTSIDE_MAX / 4, check_names_text(&names));
}

static void
put_traces(struct check_lines *l, const struct node *n)
{
    struct traces_status s = traces_status(n->traces);

    if (s.error)
        check_put(l, "node", "traces", CHECK_WARNING,
                  "tracing.endpoint must be a collector's port for OTLP over HTTP, usually 4318",
                  "spans do not reach the collector: %s", s.error);
    else if (s.is_dropping)
        check_put(l, "node", "traces", CHECK_WARNING, "lower tracing.sample",
                  "spans are dropped, because the collector does not accept them fast enough");
}

void
check_caps_put(struct check_lines *l, const struct node *n, const struct core_view *v)
{
    uint64_t refused_ms = v->counters.no_room_ms;
    struct model_counters c;

    model_counters(n->model, &c);
    put_nearly_full(l, n, v, &c);
    put_history(l, n);
    put_outside_shares(l, n);
    put_traces(l, n);
    if (refused_ms > 0 && n->loop->now_ms < refused_ms + REFUSAL_NEWS_MS)
        check_put(l, "mesh", "records", CHECK_ERROR, HINT,
                  "this node refuses records for lack of room, so it misses policy or endpoints");
    if (c.crowded_out > 0)
        check_put(l, "mesh", "offers", CHECK_ERROR, HINT,
                  "this node ignores %" PRIu64 " records of services for lack of room; the log "
                  "names them as endpoints.rejected",
                  c.crowded_out);
    if (c.ports_left_out > 0)
        check_put(l, "mesh", "ports-left-out", CHECK_ERROR,
                  "offer fewer ports, or give their services smaller routes",
                  "requests to %" PRIu64 " service ports fail, because their copies of policy need "
                  "too much memory; the log names them as port.left_out",
                  c.ports_left_out);
    if (c.left_out > 0)
        check_put(l, "mesh", "endpoints", CHECK_ERROR, HINT,
                  "%" PRIu64 " endpoints get no requests: a service may have %d, and a node %d",
                  c.left_out, SERVICE_ENDPOINTS_MAX, TRACKERS_MAX);
}
