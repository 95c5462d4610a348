/* save.c - collects a backup from this node and the others.
 *
 *     GET /api/v1/backup        the file; see file.h
 *     GET /api/v1/shares?at=    for peers: the number of the next page, and spending_export()
 *
 *     the keepers' shares, page by page ─▶ all nodes' cost ─▶ policy, budgets, invites ─▶ 200
 *
 * It is refused if a live node that it needs does not respond, because the gap would show only in
 * a restore. */
#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/limits/http.h>

#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/features/backup/bans.h"
#include "mesh/features/cost/ledger.h"
#include "mesh/model/catalog/catalog.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"

#define OCTETS "application/octet-stream"
#define PAGE_BYTES (PEER_QUERY_BYTES_MAX / 4)
#define PAGE_WAIT_MS 5000
/* Accounts that end meanwhile move the others, so pages overlap by this many. */
#define PAGE_OVERLAP 64

struct saving { /* in the arena of the request */
    struct node *node;
    struct admin_call *call;
    struct gs_buf budgets;
    struct survey *survey;
    uint64_t next; /* the lowest number of a next page among the responses; UINT64_MAX: none */
};

static struct budgets *
budgets_of(const struct node *n)
{
    return feature_state(n, budgets_feature.name);
}

/* Responds with 503 and returns true, if a node that was asked has not responded. */
static bool
refuse_if_missing(struct admin_call *c, const struct survey *s)
{
    struct survey_answer a;

    for (size_t at = 0; s && survey_next(s, &at, &a);) {
        if (a.status == 200 || a.is_limited) /* a limited node must not prevent backups */
            continue;
        admin_error(
            c, 503, "GS0503", a.status == 404 ? "upgrade that node" : "try again; gossamer members",
            "the backup would be incomplete, because node %.*s %s", GS_SLICE_FMT(a.node), a.why);
        return true;
    }
    return false;
}

/* ---- the file ---- */

/* Kubernetes has the objects that it owns, and would not accept them back. */
static void
save_policy(const struct model *m, struct gs_buf *out)
{
    GS_VEC_EACH_POINTER(const struct object, o, &m->objects) {
        const struct object_version *v = o->latest && o->latest->object ? o->latest : o->active;

        if (v && !(o->latest && o->latest->deleted) && !v->refusal &&
            policy_source(v->object).len == 0)
            backup_put_object(o->key, v->born_hlc, object_version_record(o, v).value, out);
    }
}

static void
send_file(struct saving *s, const struct gs_buf *cost)
{
    struct node *n = s->node;
    GS_BUF_LOCAL(policy, BACKUP_BYTES_MAX);
    GS_BUF_LOCAL(invites, BACKUP_BYTES_MAX);
    GS_BUF_LOCAL(fingerprints, BACKUP_BYTES_MAX);
    GS_BUF_LOCAL(file, BACKUP_BYTES_MAX);
    bool is_cut = spending_export(n->spending, &(size_t){ 0 }, &s->budgets);

    node_records_flush_pending(n->records);
    save_policy(n->model, &policy);
    bans_save(n->identity, &invites, &fingerprints);
    backup_write(
        &(struct backup){ gs_clock_wall_ms(),
                          gs_slice_str(n->config->node),
                          { gs_buf_slice(&policy), gs_buf_slice(cost), gs_buf_slice(&s->budgets),
                            gs_buf_slice(&invites), gs_buf_slice(&fingerprints) } },
        &file);
    is_cut |= file.failed || cost->failed || s->budgets.failed;
    gs_buf_fini(&s->budgets);
    if (is_cut)
        admin_error(s->call, 500, "GS0500", "gossamer get -A -o yaml saves the policy",
                    "the backup would be larger than %u MiB", BACKUP_BYTES_MAX >> 20);
    else
        admin_reply(s->call, 200, OCTETS, &file);
}

/* ---- cost ---- */

static void
read_days(struct ledger_job *j)
{
    ledger_job_update(j);
    days_put_all(j->ledger->days, &j->out, &j->update.error);
}

static void
on_days(struct ledger_job *j)
{
    struct saving *s = j->arg;
    struct gs_buf budgets = s->budgets; /* the response frees s */

    if (j->is_early) {
        admin_error(s->call, 503, "GS0503", "try again",
                    "this node is still copying the cost of other nodes");
    } else if (j->update.error.text[0]) {
        admin_error(s->call, 507, "GS0507", "run the command on another node",
                    "the backup would lack days of cost: %s", j->update.error.text);
    } else if (!refuse_if_missing(s->call, j->survey)) {
        send_file(s, &j->out);
        return;
    }
    gs_buf_fini(&budgets);
}

static void
collect_cost(struct saving *s)
{
    struct ledger_job *j =
        ledger_job_new(feature_state(s->node, cost_feature.name), read_days, on_days);

    j->arg = s;
    gs_buf_init(&j->out, BACKUP_BYTES_MAX);
    ledger_job_ask_all(j);
}

/* ---- the shares of users, which only the keepers have ---- */

void
api_shares(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_buf out = { .max = PAGE_BYTES };
    struct gs_slice text = GS_SLICE("0");
    uint64_t first = 0;
    bool has_more;
    size_t at;

    (void)admin_query(r, "at", &text);
    (void)gs_slice_to_u64(text, &first);
    at = (size_t)first;
    cursor_put_be(&out, 0, 8);
    has_more = spending_export(n->spending, &at, &out);
    gs_put_be(out.ptr, has_more ? GS_MAX(at, first + 1 + PAGE_OVERLAP) - PAGE_OVERLAP : UINT64_MAX,
              8);
    admin_reply(c, 200, OCTETS, &out);
}

static bool
is_keeper(void *saving, const struct roster_node *r)
{
    return keepers_find(&budgets_of(((struct saving *)saving)->node)->keepers, &r->id);
}

static enum survey_piece
read_page(void *saving, const struct survey_answer *a, size_t *at GS_UNUSED, size_t *cost)
{
    struct saving *s = saving;
    struct cursor c = { a->body };
    uint64_t next = cursor_be(&c, 8);

    *cost = a->body.len;
    if (c.failed || !spending_is_export(c.rest))
        return SURVEY_INVALID;
    (void)gs_buf_put_slice(&s->budgets, c.rest);
    s->next = GS_MIN(s->next, next);
    return SURVEY_END;
}

static void ask_for_page(struct saving *s);

static void
on_page(void *saving)
{
    struct saving *s = saving;
    struct survey *asked = s->survey;
    struct gs_buf budgets = s->budgets; /* the response frees s */

    if (refuse_if_missing(s->call, asked))
        gs_buf_fini(&budgets);
    else if (s->next != UINT64_MAX && !budgets.failed)
        ask_for_page(s);
    else
        collect_cost(s);
    survey_free(asked);
}

static void
ask_for_page(struct saving *s)
{
    char path[64];

    (void)snprintf(path, sizeof(path), "/api/v1/shares?at=%" PRIu64, s->next);
    s->next = UINT64_MAX;
    s->survey = survey_start(
        &s->node->peers, &(struct survey_options){ path, PAGE_WAIT_MS, .done = on_page, .arg = s,
                                                   .is_asked = is_keeper, .read = read_page });
}

void
api_backup(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    const char *hint, *refusal = node_refuses(n, &hint);
    struct saving *s = gs_arena_alloc(r->arena, sizeof(*s));

    if (!params_known(c, r, NULL, 0))
        return;
    if (refusal) {
        admin_error(c, 503, "GS0503", hint, "node %s %s", n->config->node, refusal);
        return;
    }
    *s = (struct saving){ n, c, { .max = BACKUP_BYTES_MAX } };
    keepers_choose(&budgets_of(n)->keepers);
    if (budgets_of(n)->in_effect.count > 0)
        ask_for_page(s);
    else
        collect_cost(s);
}
