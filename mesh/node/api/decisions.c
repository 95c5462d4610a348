/* decisions.c - reports how many requests each authorization rule has allowed or denied. The proxy
 * counts them. This file collects the counts in a sorted table, and can add those of the other
 * nodes. It also writes the metrics, findings and warnings that decisions.h declares.
 *
 *     GET /api/v1/authz[?service=&namespace=]   {"authz": [...], "missing"}: sums over all nodes
 *     GET /api/v1/decisions?...                 {"authz": [...]}: of this node */
#include "mesh/node/api/decisions.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/authz.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/stats.h>
#include <gossamer/base/vec.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/edit.h"
#include "mesh/node/api/gather.h"
#include "mesh/node/api/metrics.h"
#include "mesh/model/config/config.h"
#include "mesh/model/admin/effect.h"
#include "mesh/model/records/codes.h"
#include "mesh/node/feature.h"
#include "mesh/node/peers/roster.h"

/* The most rows in a response, because the command-line client parses at most 1 MiB. */
#define ROWS_MAX 4096
/* `gossamer check` reports a client that calls without TLS for this long after that client's last
 * request. */
#define RECENT_MS 600000
#define DAY_MS UINT64_C(86400000)

enum { NAMESPACE, SERVICE, PORT, POLICY, RULE, RESULT, CLIENT, LABELS };
static const char *const label_names[LABELS] = { "namespace", "service", "port",  "policy",
                                                 "rule",      "result",  "client" };

struct row {
    struct gs_slice labels[LABELS];
    uint64_t requests;
};

struct table {
    struct gs_arena arena;
    struct gs_slice ns, service; /* the filter of the request; an empty one matches all rows */
    GS_VEC(struct row) rows;     /* sorted */
    uint64_t left_out;
    uint64_t complete_since_ms; /* see find_complete_since(); since 1970 */
};

/* Spreads "NS/NAME:PORT" from the label of the port over the three labels. */
static struct row
split_service(struct row r)
{
    (void)gs_slice_cut(&r.labels[PORT], '/', &r.labels[NAMESPACE]);
    (void)gs_slice_cut(&r.labels[PORT], ':', &r.labels[SERVICE]);
    return r;
}

static struct row
row_of(const struct authz_count *c)
{
    struct row r = { { [PORT] = gs_slice_str(c->service),
                       gs_slice_str(c->policy),
                       gs_slice_str(c->rule),
                       gs_slice_str(authz_result_text(c->result)),
                       gs_slice_str(c->client) },
                     c->requests };

    return split_service(r);
}

static int
compare_rows(const struct row *a, const struct row *b)
{
    int order = 0;

    for (size_t i = 0; i < LABELS && order == 0; i++)
        order = gs_slice_cmp(a->labels[i], b->labels[i]);
    return order;
}

static void
add_row(struct table *t, struct row r)
{
    size_t at = GS_VEC_LOWER_BOUND(&t->rows, other, compare_rows(other, &r) < 0);

    if ((t->ns.len > 0 && !gs_slice_eq(t->ns, r.labels[NAMESPACE])) ||
        (t->service.len > 0 && !gs_slice_eq(t->service, r.labels[SERVICE])))
        return;
    if (at < t->rows.count && compare_rows(&t->rows.items[at], &r) == 0) {
        t->rows.items[at].requests += r.requests;
    } else if (t->rows.count == ROWS_MAX) {
        t->left_out++;
    } else {
        for (size_t i = 0; i < LABELS; i++)
            r.labels[i] = gs_arena_copy(&t->arena, r.labels[i]);
        *GS_VEC_INSERT(&t->rows, at) = r;
    }
}

static void
add_count(void *table, const struct authz_count *c)
{
    add_row(table, row_of(c));
}

/* For such a host, `requests` is the number of connections that it has now. */
static void
add_direct(void *table, const struct seen_call *c)
{
    struct row r = { { [PORT] = c->texts[SEEN_SERVICE],
                       [RESULT] = GS_SLICE("direct"),
                       [CLIENT] = c->texts[SEEN_CALLER] },
                     c->open };

    if (!seen_is_unguarded(c))
        add_row(table, split_service(r));
}

static void
merge_item(void *table, const struct tree *item)
{
    const struct tree *requests = tree_find(item, "requests");
    struct row r;

    for (size_t i = 0; i < LABELS; i++) {
        r.labels[i] = gs_slice_str(tree_text_or(item, label_names[i], ""));
        if (r.labels[i].len > CALLER_NAME_MAX ||
            (r.labels[i].len > 0 && !stat_is_label(r.labels[i])))
            return;
    }
    if (requests && gs_slice_to_u64(requests->text, &r.requests))
        add_row(table, r);
}

static struct table *
table_new(const struct node *n, const struct admin_request *r)
{
    struct table *t = gs_zalloc(sizeof(*t));

    gs_arena_init(&t->arena, NULL, 0, 4096);
    (void)admin_query(r, "namespace", &t->ns);
    (void)admin_query(r, "service", &t->service);
    authz_each_count(n->proxy, add_count, t);
    t->left_out += !features_each_direct(n, add_direct, t);
    return t;
}

/* Writes the rows as JSON objects, and then frees the table. */
static void
write_rows(struct node *n GS_UNUSED, void *table, struct json_out *j)
{
    struct table *t = table;

    GS_VEC_EACH(const struct row, r, &t->rows) {
        uint64_t port;

        json_obj(j);
        for (size_t k = 0; k < LABELS; k++) {
            if (k == PORT && gs_slice_to_u64(r->labels[k], &port))
                json_ku64(j, label_names[k], port);
            else
                json_kstr(j, label_names[k], r->labels[k].len > 0 ? r->labels[k].ptr : NULL);
        }
        json_ku64(j, "requests", r->requests);
        json_obj_end(j);
    }
    gs_arena_fini(&t->arena);
    gs_free(t->rows.items);
    gs_free(t);
}

static void
finish(void *table, struct json_out *j)
{
    const struct table *t = table;

    if (t->left_out > 0)
        json_ku64(j, "left_out", t->left_out);
    if (t->complete_since_ms > 0)
        json_kstr(j, "complete_since",
                  gs_time_text(t->complete_since_ms, (char[GS_TIME_TEXT]){ 0 }));
    json_karr(j, "authz");
    write_rows(NULL, table, j);
    json_arr_end(j);
}

void
api_decisions(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    gather_reply(n, c,
                 &(struct gather){ .list = "authz", .local = write_rows, .arg = table_new(n, r) });
}

/* A node's counts begin with its process. An operator who watches a dry run would take their lack
 * for a proof that nobody would be denied. So if there is a dry run, and a node has started within
 * the last day, this returns when the last one has. Otherwise it returns 0. */
static uint64_t
find_complete_since(const struct node *n)
{
    uint64_t now_ms = gs_clock_wall_ms(), since_ms = now_ms - (n->loop->now_ms - n->started_ms);
    const struct roster_node *member;
    bool has_dry_run = false;
    struct model_object o;

    for (size_t at = 0; !has_dry_run && model_next_object(n->model, &at, &o);)
        has_dry_run = effect_is_dry_run(&o);
    for (size_t at = 0; roster_next(n->peers.members, &at, &member);)
        since_ms = gossip_is_live(member->state) ? GS_MAX(since_ms, member->since_ms) : since_ms;
    return has_dry_run && since_ms + DAY_MS > now_ms ? since_ms : 0;
}

void
api_authz(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct table *t = table_new(n, r);

    t->complete_since_ms = find_complete_since(n);
    gather_start(n, c,
                 &(struct gather){ .list = "authz",
                                   .path = gather_path(r, "decisions?"),
                                   .only_own_site = true,
                                   .merge = merge_item,
                                   .finish = finish,
                                   .since_ms = gs_clock_wall_ms() - DAY_MS,
                                   .arg = t });
}

/* ---- metrics ---- */

/* Writes one series. The labels are names of objects and addresses, so they need no escapes. */
static void
put_series(void *out, const struct authz_count *c)
{
    struct row r = row_of(c);

    (void)gs_buf_put_str(out, "gossamer_authz_total");
    for (size_t i = 0; i < LABELS; i++)
        (void)gs_buf_printf(out, "%c%s=\"%.*s\"", i == 0 ? '{' : ',', label_names[i],
                            GS_SLICE_FMT(r.labels[i]));
    (void)gs_buf_printf(out, "} %" PRIu64 "\n", r.requests);
}

void
decisions_put_metrics(const struct node *n, struct gs_buf *out)
{
    metrics_family(out, "gossamer_authz_total", "counter",
                   "Decisions about requests to local instances, by rule and result.");
    authz_each_count(n->proxy, put_series, out);
}

/* ---- warnings ---- */

static bool
restricts_callers(const struct edit *e)
{
    for (size_t i = 0; i < e->object_count; i++) {
        enum policy_kind kind = e->objects[i]->kind;

        if (policy_kind_is_security(kind) && kind != POLICY_REQUEST_AUTHENTICATION)
            return true;
    }
    return false;
}

void
decisions_warn(struct edit *e)
{
    struct gs_problems *p = &e->problems;

    if (!restricts_callers(e))
        return;
    if (e->node->config->identity.mode == CONFIG_IDENTITY_OFF) {
        gs_problems_add(p, GS_SEV_WARNING, CODE_POLICY_PARTLY, NULL, 0, 0, NULL,
                        "identity.mode is off: no caller has a principal or a "
                        "namespace, and STRICT refuses all requests");
        gs_problem_hint(p, "set identity.mode: mesh on all nodes");
    }
    if (e->node->config->identity.mode == CONFIG_IDENTITY_FILES) {
        gs_problems_add(p, GS_SEV_WARNING, CODE_POLICY_PARTLY, NULL, 0, 0, NULL,
                        "identity.mode is files: all callers on a node have the "
                        "principal of its one certificate");
        gs_problem_hint(p, "compare the principals of the policy with gossamer node identity");
    }
}

struct recent {
    const struct node *node;
    uint64_t now_ms;
    struct check_names clients;
};

static void
add_plaintext(void *arg, const struct authz_count *c)
{
    struct recent *r = arg;

    if (c->result == AUTHZ_PLAINTEXT && c->last_ms + RECENT_MS > r->now_ms &&
        !features_lack_namespace(r->node, row_of(c).labels[NAMESPACE]))
        check_names_add(&r->clients, "%s to %s", c->client, c->service);
}

void
decisions_put_checks(struct check_lines *l, const struct node *n)
{
    struct recent r = { n, .now_ms = n->loop->now_ms };

    authz_each_count(n->proxy, add_plaintext, &r);
    if (r.clients.count > 0)
        check_put(l, "security", "plaintext_clients", CHECK_WARNING,
                  "gossamer authz lists them; a PeerAuthentication with mode STRICT refuses them",
                  "requests without mutual TLS in the last 10 minutes: %s",
                  check_names_text(&r.clients));
}
