/* explain_rule.c - describes in sentences what a rule does to a request, and the traffic policy of
 * a subset. `gossamer explain` shows these sentences. */
#include "mesh/model/admin/explain_rule.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/scalar.h>

#define CHANGE_BYTES_MAX 256 /* longer texts are cut off */

struct changes {
    struct json_out *j;
    const char *key;
    bool any;
};

static void add(struct changes *c, const char *fmt, ...) GS_PRINTF(2, 3);

static void
add(struct changes *c, const char *fmt, ...)
{
    char text[CHANGE_BYTES_MAX];

    GS_FORMAT_ARGS(text, sizeof(text), fmt);
    if (!c->any)
        json_karr(c->j, c->key);
    c->any = true;
    json_str(c->j, text);
}

static void
end(struct changes *c)
{
    if (c->any)
        json_arr_end(c->j);
}

static void
add_edits(struct changes *c, const struct header_edits *const edits[EDITS])
{
    static const char *const names[] = { "request", "response" };

    for (size_t i = 0; i < EDITS; i++) {
        const struct header_edits *e = edits[i];

        for (uint32_t k = 0; e && k < e->removed_count; k++)
            add(c, "removes the %s header %.*s", names[i], GS_SLICE_FMT(e->removed[k]));
        for (uint32_t k = 0; e && k < e->set_count; k++)
            add(c, "sets the %s header %.*s: %.*s", names[i], GS_SLICE_FMT(e->set[k].name),
                GS_SLICE_FMT(e->set[k].value));
        for (uint32_t k = 0; e && k < e->added_count; k++)
            add(c, "adds the %s header %.*s: %.*s", names[i], GS_SLICE_FMT(e->added[k].name),
                GS_SLICE_FMT(e->added[k].value));
    }
}

void
explain_edits(const struct header_edits *const edits[EDITS], struct json_out *j)
{
    struct changes c = { .j = j, .key = "changes" };

    add_edits(&c, edits);
    end(&c);
}

static void
add_redirect(struct changes *c, const struct route_actions *a)
{
    const char *scheme = a->to_scheme.len > 0 ? a->to_scheme.ptr : "http";
    const char *host = a->to_authority.len > 0 ? a->to_authority.ptr : "HOST";
    const char *before_port = "";

    if (a->to_service_port)
        before_port = ":PORT";
    else if (a->to_port > 0)
        before_port = ":";
    add(c, "redirects with status %u to %s://%s%s%.0u", a->status, scheme, host, before_port,
        a->to_port);
}

void
explain_actions(const struct route_actions *a, struct json_out *j)
{
    static const char *const parts[] = { [PATH_MATCHED] = "the matched path",
                                         [PATH_WHOLE] = "the path",
                                         [PATH_REGEX] = "matches of a regex in the path" };
    struct changes c = { .j = j, .key = "changes" };

    if (a->redirects)
        add_redirect(&c, a);
    else if (a->status > 0)
        add(&c, "responds with status %u and %zu bytes", a->status, a->body.len);
    if (a->path_change != PATH_KEPT)
        add(&c, "replaces %s by %s", parts[a->path_change], a->path.len > 0 ? a->path.ptr : "/");
    if (a->authority.len > 0)
        add(&c, "replaces the host by %.*s", GS_SLICE_FMT(a->authority));
    add_edits(&c, a->edits);
    if (a->cors)
        add(&c, "allows requests of browsers from %" PRIu32 " origins (CORS)",
            a->cors->origin_count);
    if (a->delay_share > 0)
        add(&c, "delays %g %% of the requests by %" PRIu64 " ms",
            100.0 * a->delay_share / SHARE_ALL, a->delay_ms);
    GS_EACH(const struct route_mirror, m, a->mirrors, a->mirror_count) {
        add(&c, "mirrors %g %% of the requests to %.*s%s%.*s%s", 100.0 * m->share / SHARE_ALL,
            GS_SLICE_FMT(m->host), m->subset_name.len > 0 ? " subset " : "",
            GS_SLICE_FMT(m->subset_name), m->subset == NO_ID ? ", which does not exist" : "");
    }
    if (a->abort_share > 0 && a->abort_grpc.len > 0)
        add(&c, "responds to %g %% of the requests with gRPC status %.*s",
            100.0 * a->abort_share / SHARE_ALL, GS_SLICE_FMT(a->abort_grpc));
    else if (a->abort_share > 0)
        add(&c, "responds to %g %% of the requests with status %u",
            100.0 * a->abort_share / SHARE_ALL, a->abort_status);
    end(&c);
}

/* ---- traffic policy ---- */

static void
add_time(struct changes *c, const char *text, uint64_t ms)
{
    char time[32];

    if (ms > 0)
        add(c, "%s %s", text, scalar_duration_text(ms, time));
}

static void
add_balance(struct changes *c, const struct balance_policy *p)
{
    static const char *const kinds[] = {
        [BALANCE_LATENCY] = "latency and load", [BALANCE_LEAST_REQUEST] = "fewest requests",
        [BALANCE_ROUND_ROBIN] = "round robin",  [BALANCE_RANDOM] = "random choice",
        [BALANCE_RING_HASH] = "ring hash",      [BALANCE_MAGLEV] = "Maglev hash",
    };
    char text[GS_ADDR_TEXT];

    add(c, "balances by %s", kinds[p->kind]);
    if (p->hash.source != HASH_NONE) {
        const char *hashed =
            p->hash.source == HASH_SOURCE ? "the client's address" : p->hash.name.ptr;

        add(c, "hashes %s%s into %u entries", p->hash.source == HASH_COOKIE ? "the cookie " : "",
            hashed, p->group_count > 0 ? p->groups[0].table_size : 0);
    }
    if (p->hash.cookie_attributes)
        add(c, "sets a missing cookie%s", p->hash.cookie_attributes);
    if (p->warmup.duration_ms > 0)
        add(c, "warms up new endpoints for %s, from %g %%, aggression %g",
            scalar_duration_text(p->warmup.duration_ms, text), 100 * p->warmup.minimum,
            p->warmup.aggression);
    for (uint32_t i = 0; p->group_count > 1 && i < p->group_count; i++) {
        const struct endpoint_group *g = &p->groups[i];
        const char *first = g->count > 0 ? endpoint_address(g->endpoints[0], text) : "none";
        const char *others = g->count > 1 ? " and others" : "";

        add(c, "%s %u: %s%s (%u of %u usable)", p->distributes ? "weight" : "priority",
            p->distributes ? g->weight : i + 1, first, others, g->count, g->members);
    }
}

static void
add_outliers(struct changes *c, const struct outlier_policy *p)
{
    char base[32], interval[32];

    if (p->errors_5xx > 0)
        add(c, "ejects after %u errors in a row%s%s", p->errors_5xx,
            p->has_statuses ? ", by the listed statuses" : "",
            p->split ? ", counting only responses" : "");
    if (p->errors_gateway > 0)
        add(c, "ejects after %u gateway errors in a row", p->errors_gateway);
    if (p->errors_local > 0)
        add(c, "ejects after %u failed connections in a row", p->errors_local);
    if (p->errors_5xx > 0 || p->errors_gateway > 0 || p->errors_local > 0)
        add(c, "ejects up to %u %% of the endpoints, first for %s (interval %s)", p->max_percent,
            scalar_duration_text(p->base_ms, base), scalar_duration_text(p->interval_ms, interval));
    else
        add(c, "ejects no endpoint");
    if (p->min_health_percent > 0)
        add(c, "ignores ejections if less than %u %% are healthy", p->min_health_percent);
}

static void
add_connections(struct changes *c, const struct connection_policy *p)
{
    add_time(c, "waits for a new connection for", p->connect_ms);
    add_time(c, "closes idle connections after", p->idle_ms);
    if (p->tcp_idle_ms != p->idle_ms)
        add_time(c, "closes idle TCP connections after", p->tcp_idle_ms);
    add_time(c, "replaces connections after", p->lifetime_ms);
    if (p->requests_per_connection > 0)
        add(c, "replaces connections after %u requests", p->requests_per_connection);
    if (p->client_protocol)
        add(c, "sends requests in the HTTP version of the client");
    else if (p->upgrade_h2)
        add(c, "sends requests as HTTP/2");
    if (p->streams_max > 0)
        add(c, "sends at most %u requests at once on an HTTP/2 connection", p->streams_max);
    if (p->keeps_alive)
        add(c, "uses TCP keep-alive: after %u s, every %u s, %u probes (0: the system's default)",
            p->keep_alive.idle_s, p->keep_alive.interval_s, p->keep_alive.probes);
    if (p->has_budget)
        add(c, "allows more retries, up to %g %% of the requests",
            100.0 * p->budget_share / SHARE_ALL);
}

static void
add_tls(struct changes *c, const struct tls_policy *p)
{
    add(c, "connects with TLS%s%s", p->sni.len > 0 ? ", SNI " : "",
        p->sni.len > 0 ? p->sni.ptr : "");
    if (p->insecure)
        add(c, "accepts any certificate");
    else if (p->names.len > 0)
        add(c, "expects a certificate for %.*s", GS_SLICE_FMT(p->names));
    for (size_t i = 0; i < TLS_FILES; i++) {
        if (p->files[i].len > 0)
            add(c, "reads %.*s for TLS", GS_SLICE_FMT(p->files[i]));
    }
}

void
explain_traffic(const struct subset *s, struct json_out *j)
{
    struct changes c = { .j = j, .key = "traffic" };

    if (s->callers)
        add(&c, "uses DestinationRule %.*s, which selects this caller",
            GS_SLICE_FMT(s->callers->name));
    if (s->balance)
        add_balance(&c, s->balance);
    if (s->outliers)
        add_outliers(&c, s->outliers);
    if (s->connections)
        add_connections(&c, s->connections);
    if (s->tls)
        add_tls(&c, s->tls);
    end(&c);
}
