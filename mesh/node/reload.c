/* reload.c - reads the configuration again after SIGHUP. The thread pool reads and validates the
 * file. The control thread then applies all of it, or rejects all of it if it is invalid or would
 * need a restart.
 *
 *   IDLE ──SIGHUP──▶ READING (thread pool) ──applied, invalid, or needs a restart──▶ IDLE */
#include "mesh/node/reload.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/log.h>
#include <gossamer/base/work.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/schema.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/instances/instances.h"
#include "mesh/node/instances/registry.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/host/keys.h"
#include "mesh/node/host/log_level.h"
#include "mesh/node/dataplane.h"
#include "mesh/node/external.h"
#include "mesh/node/header_files.h"
#include "mesh/node/key_hosts.h"
#include "mesh/node/running.h"
#include "mesh/node/instances/services.h"
#include "mesh/node/instances/workloads.h"

#define PROBLEMS_LOGGED_MAX 20 /* limits only the log; the API returns all problems */

enum reload_state { RELOAD_IDLE, RELOAD_READING };

static const char *const reload_names[] = { "IDLE", "READING" };
static const uint32_t reload_moves[] = {
    [RELOAD_IDLE] = GS_FSM_BIT(RELOAD_READING),
    [RELOAD_READING] = GS_FSM_BIT(RELOAD_IDLE),
};
static const struct gs_fsm_def reload_def = { "reload", reload_names, reload_moves,
                                              GS_COUNT(reload_names) };

struct waiter {
    void (*done)(void *arg, bool has_run);
    void *arg;
    struct waiter *next;
};

struct node_reload {
    struct running *running;
    struct config_opts opts;
    struct gs_fsm fsm;
    bool again;   /* another signal has arrived */
    bool stopped; /* the node is stopping */
    /* Those who wait for the end of the reload that is READING, and of the one after it. */
    struct waiter *waiters, *next_waiters;

    /* While the state is READING, the thread pool uses the next four members. */
    struct gs_work work;
    struct config *fresh;
    struct gs_problems problems;
    gs_err read;

    /* The members below describe the last reload. `any` is false if there has been none. */
    bool any;
    enum reload_result result;
    uint64_t wall_ms;
    struct gs_problems findings;
    uint64_t counts[RELOAD_RESULTS];
};

const char *
node_reload_result_name(enum reload_result r)
{
    switch (r) {
    case RELOAD_APPLIED:
        return "applied";
    case RELOAD_UNCHANGED:
        return "unchanged";
    case RELOAD_REJECTED:
        return "rejected";
    }
    GS_UNREACHABLE("result of a reload");
}

/* ---- log ---- */

/* Formats the place of a problem as "FILE:LINE:COLUMN", without the parts that are unknown. */
static const char *
place_text(const struct gs_problem *p, char *out, size_t size)
{
    const char *file = p->file ? p->file : "-";

    if (p->line > 0)
        (void)snprintf(out, size, "%s:%u:%u", file, p->line, p->column);
    else
        (void)snprintf(out, size, "%s", file);
    return out;
}

static void
log_problem(const struct gs_problem *p, struct journal *j, uint64_t wall_ms, size_t errors)
{
    enum gs_log_level level = p->severity == GS_SEV_ERROR ? GS_LOG_ERROR : GS_LOG_WARN;
    char place[4200];
    struct journal_field fields[] = {
        journal_text("place", gs_slice_str(place_text(p, place, sizeof(place)))),
        journal_text("code", gs_slice_str(p->code)),
        journal_text("field", gs_slice_str(p->field ? p->field : "-")),
        journal_text("why", gs_slice_str(p->message)),
        journal_text("hint", gs_slice_str(p->hint ? p->hint : "-")),
        journal_number("errors", errors),
    };

    if (j)
        journal_add(j, wall_ms, level, "config.rejected", fields, GS_COUNT(fields));
    else
        journal_add(NULL, wall_ms, level, "config.problem", fields, GS_COUNT(fields) - 1);
}

/* Logs the errors of a rejected configuration. The first one also goes into the journal, as the
 * event config.rejected. */
static void
log_rejected(const struct node_reload *l)
{
    size_t logged = 0;

    for (size_t i = 0; i < l->findings.count && logged < PROBLEMS_LOGGED_MAX; i++) {
        const struct gs_problem *p = &l->findings.items[i];

        if (p->severity != GS_SEV_ERROR)
            continue;
        log_problem(p, logged == 0 ? l->running->node.journal : NULL, l->wall_ms,
                    l->findings.errors);
        logged++;
    }
    GS_ASSERT(logged > 0);
}

static void
log_warnings(const struct gs_problems *all)
{
    for (size_t i = 0, logged = 0; i < all->count && logged < PROBLEMS_LOGGED_MAX; i++) {
        if (all->items[i].severity != GS_SEV_WARNING)
            continue;
        log_problem(&all->items[i], NULL, gs_clock_wall_ms(), 0);
        logged++;
    }
}

static void
log_applied(const struct node_reload *l, const struct services_change *change, struct gs_slice keys)
{
    const struct config *c = l->running->config;
    struct journal_field fields[] = {
        journal_text("file", gs_slice_str(c->file ? c->file : "-")),
        journal_number("services", c->services.count),
        journal_number("added", change->added),
        journal_number("removed", change->removed),
        journal_number("changed", change->changed),
        journal_text("keys", keys.len > 0 ? keys : GS_SLICE("-")),
    };

    journal_add(l->running->node.journal, l->wall_ms, GS_LOG_INFO, "config.reloaded", fields,
                GS_COUNT(fields));
}

/* ---- the end of a reload ---- */

static void begin(struct node_reload *l);

static void
tell(struct waiter **list, bool has_run)
{
    for (struct waiter *w; (w = *list); gs_free(w)) {
        *list = w->next;
        w->done(w->arg, has_run);
    }
}

static void
finish(struct node_reload *l)
{
    tell(&l->waiters, true);
    gs_fsm_move(&l->fsm, RELOAD_IDLE);
    supervisor_reloaded(&l->running->supervisor);
    if (l->again)
        begin(l);
}

static void
record_result(struct node_reload *l, enum reload_result result, struct gs_problems *findings)
{
    l->any = true;
    l->result = result;
    l->wall_ms = gs_clock_wall_ms();
    l->counts[result]++;
    gs_problems_fini(&l->findings);
    l->findings = *findings;
    gs_problems_init(findings);
}

static void
reject(struct node_reload *l)
{
    record_result(l, RELOAD_REJECTED, &l->problems);
    log_rejected(l);
    config_free(l->fresh);
    l->fresh = NULL;
    finish(l);
}

/* ---- applying ---- */

/* A level set by `gossamer debug log` stays, unless the configured level has changed. */
static void
apply_log(struct node *n)
{
    struct log_level_now now = log_level_now(n->log);

    gs_log_setup(now.level, n->config->log.format);
    if (now.configured != n->config->log.level)
        log_level_configure(n->log, n->config->log.level);
}

static void
apply(struct node_reload *l)
{
    struct running *r = l->running;
    struct config *c = r->config;
    struct services_change change;
    struct config *former;

    GS_BUF_LOCAL(keys, schema_count * SCHEMA_PATH_MAX);
    config_changed_keys(c, l->fresh, &keys);
    log_warnings(&l->problems);
    former = config_adopt(c, l->fresh);
    l->fresh = NULL;
    if (keys.len > 0) {
        apply_log(&r->node);
        node_proxy_configure(&r->node);
    }
    if (header_files_forget(&r->node) || keys.len > 0)
        external_configure(&r->node);
    key_files_reload(r->node.identity);
    node_workloads_put(r->node.workloads, SOURCE_CONFIG, "",
                       node_workloads_of(r->node.workloads, c));
    change = node_instances_update(&r->node);
    if (keys.len == 0 && change.added + change.removed + change.changed == 0) {
        record_result(l, RELOAD_UNCHANGED, &l->problems);
        LOG_INFO("config.unchanged", "file=%s", c->file ? c->file : "-");
    } else {
        record_result(l, RELOAD_APPLIED, &l->problems);
        log_applied(l, &change, gs_buf_slice(&keys));
    }
    config_free(former);
    finish(l);
}

/* ---- reading ---- */

static void
run(struct gs_work *w)
{
    struct node_reload *l = GS_CONTAINER(w, struct node_reload, work);
    const struct node *n = &l->running->node;
    struct gs_why why;

    l->read = config_load(&l->opts, &l->fresh, &l->problems);
    if (l->read == GS_E_OK)
        l->read = keys_apply_invite(l->fresh, &n->id, &l->problems);
    if (l->read == GS_E_OK && (l->read = key_hosts_check(l->fresh, &why)) != GS_E_OK)
        GS_PROBLEM(&l->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, "%s", why.text);
    if (l->read == GS_E_OK && !gs_slice_eq(l->fresh->invite.text, n->config->invite.text)) {
        GS_PROBLEM(&l->problems, GS_SEV_ERROR, CODE_CONFIG_RESTART,
                   "SIGHUP cannot change the invite of a node");
        gs_problem_hint(&l->problems, "use systemctl reload or run --take-over");
        l->read = GS_E_INVALID;
    }
}

static void
on_read(struct gs_work *w)
{
    struct node_reload *l = GS_CONTAINER(w, struct node_reload, work);
    struct running *r = l->running;

    if (l->stopped) {
        gs_fsm_move(&l->fsm, RELOAD_IDLE);
        return;
    }
    if (l->read != GS_E_OK || config_check_reload(r->config, l->fresh, &l->problems) != GS_E_OK ||
        node_services_check(&r->node, l->fresh, &l->problems) != GS_E_OK)
        reject(l);
    else
        apply(l);
}

static void
begin(struct node_reload *l)
{
    gs_fsm_move(&l->fsm, RELOAD_READING);
    l->again = false;
    l->waiters = l->next_waiters;
    l->next_waiters = NULL;
    l->fresh = NULL;
    registry_read(l->running->node.registry);
    supervisor_reloading(&l->running->supervisor);
    l->work.run = run;
    l->work.done = on_read;
    gs_work_start(l->running->node.loop, &l->work);
}

void
node_reload_ask(void *arg, int signum GS_UNUSED)
{
    struct running *r = arg;
    struct node_reload *l = r->node.reload;

    if (l->stopped)
        LOG_WARN("config.not_reloaded", "why=\"the node is stopping\"");
    else if (gs_fsm_is(&l->fsm, RELOAD_IDLE))
        begin(l);
    else
        l->again = true;
}

void
node_reload_then(struct node_reload *l, void (*done)(void *arg, bool has_run), void *arg)
{
    struct waiter *w = gs_alloc(sizeof(*w));

    *w = (struct waiter){ done, arg, l->next_waiters };
    l->next_waiters = w;
    if (l->stopped)
        tell(&l->next_waiters, false);
    else
        node_reload_ask(l->running, 0);
}

/* ---- take-overs ---- */

void
node_reload_taken_over(struct node_reload *l, const struct former_services *former)
{
    record_result(l, RELOAD_APPLIED, &l->problems);
    node_instances_taken_over(&l->running->node, former);
}

void
node_reload_not_taken_over(struct node_reload *l, struct gs_slice why)
{
    const struct journal_field field = journal_text("why", why);
    struct gs_problems findings;

    gs_problems_init(&findings);
    GS_PROBLEM(&findings, GS_SEV_ERROR, CODE_CONFIG_TAKEOVER, "%.*s", GS_SLICE_FMT(why));
    record_result(l, RELOAD_REJECTED, &findings);
    journal_add(l->running->node.journal, l->wall_ms, GS_LOG_ERROR, "takeover.failed", &field, 1);
    supervisor_update(&l->running->supervisor);
}

/* ---- start and end ---- */

struct node_reload *
node_reload_new(struct running *r, const struct config_opts *source)
{
    struct node_reload *l = gs_zalloc(sizeof(*l));

    l->running = r;
    l->opts = *source;
    l->opts.reload = true;
    r->node.config_source = &l->opts;
    gs_fsm_init(&l->fsm, &reload_def, RELOAD_IDLE);
    gs_problems_init(&l->problems);
    gs_problems_init(&l->findings);
    return l;
}

void
node_reload_stop(struct node_reload *l)
{
    l->stopped = true;
    tell(&l->waiters, false);
    tell(&l->next_waiters, false);
}

void
node_reload_free(struct node_reload *l)
{
    if (!l)
        return;
    GS_ASSERT(gs_fsm_is(&l->fsm, RELOAD_IDLE));
    config_free(l->fresh);
    gs_problems_fini(&l->problems);
    gs_problems_fini(&l->findings);
    gs_free(l);
}

/* ---- results ---- */

bool
node_reload_last(const struct node_reload *l, struct reload_last *out)
{
    if (!l->any)
        return false;
    *out = (struct reload_last){ .result = l->result };
    for (size_t i = 0; i < l->findings.count && !out->error; i++) {
        if (l->findings.items[i].severity == GS_SEV_ERROR)
            out->error = &l->findings.items[i];
    }
    GS_ASSERT((l->result == RELOAD_REJECTED) == (out->error != NULL));
    return true;
}

uint64_t
node_reload_count(const struct node_reload *l, enum reload_result r)
{
    GS_ASSERT(r < RELOAD_RESULTS);
    return l->counts[r];
}

void
node_reload_json(const struct node_reload *l, struct json_out *j)
{
    if (!l->any) {
        json_nil(j);
        return;
    }
    json_obj(j);
    json_kstr(j, "result", node_reload_result_name(l->result));
    json_kdouble(j, "time", (double)l->wall_ms / 1000);
    json_karr(j, "errors");
    for (size_t i = 0; i < l->findings.count; i++) {
        if (l->findings.items[i].severity == GS_SEV_ERROR)
            gs_problem_json(j, &l->findings.items[i]);
    }
    json_arr_end(j);
    json_obj_end(j);
}
