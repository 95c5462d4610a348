/* scenarios.c - the list of all scenarios, and the function that runs one. */
#include "tests/sim/path/scenarios.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

const struct scenario_of_path *const path_scenarios[] = {
    retry_scenarios,  refusal_scenarios, eject_scenarios,      limit_scenarios,   burst_scenarios,
    peer_scenarios,   http2_scenarios,   frame_scenarios,      rule_scenarios,    access_scenarios,
    tool_scenarios,   agent_scenarios,   connection_scenarios, upgrade_scenarios, egress_scenarios,
    tunnel_scenarios, pod_scenarios,     shared_scenarios,     chaos_scenarios,   NULL,
};

static bool
is_at(const struct scenario_of_path *s, enum place p)
{
    return s->where == ANYWHERE ? p != EVERYWHERE : s->where == (enum where)(ONLY_HERE + p);
}

static const struct scenario_of_path *
after(const struct path_run *r)
{
    const struct scenario_of_path *s = r->scenario;
    size_t list = 0;

    if (!s)
        return r->lists[0];
    if (s[1].name)
        return s + 1;
    for (; r->lists[list]; list++) {
        const struct scenario_of_path *last = r->lists[list];

        while (last[1].name)
            last++;
        if (last == s)
            return r->lists[list + 1];
    }
    return NULL;
}

bool
path_next(struct path_run *r)
{
    do {
        if (r->scenario && r->place + 1 < PLACES) {
            r->place++;
        } else {
            r->scenario = after(r);
            r->place = HERE;
        }
    } while (r->scenario && !is_at(r->scenario, r->place));
    return r->scenario;
}

const char *
path_name(const struct path_run *r, char out[PATH_NAME_MAX])
{
    static const char *const places[] = { "here", "there", "everywhere" };

    (void)snprintf(out, PATH_NAME_MAX, "%s@%s", r->scenario->name, places[r->place]);
    return out;
}

bool
path_find(const char *name, struct path_run *r)
{
    struct path_run found = { .lists = r->lists };
    char text[PATH_NAME_MAX];

    while (path_next(&found)) {
        if (strcmp(path_name(&found, text), name) != 0 && strcmp(found.scenario->name, name) != 0)
            continue;
        r->scenario = found.scenario;
        r->place = found.place;
        return true;
    }
    return false;
}

/* ---- helps ---- */

uint32_t
count_of(struct mesh *m, uint32_t requests, unsigned status)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < requests; i++)
        count += get(m)->status == status;
    return count;
}

uint32_t
ask_for(struct mesh *m, struct node *n, uint64_t ns)
{
    uint64_t until_ns = machines.now_ns + ns;
    struct gs_list *before = m->calls.prev;
    uint32_t bad = 0;

    while (machines.now_ns < until_ns) {
        (void)ask_start(m, &(struct ask){ .node = n });
        mesh_run(m, 10 * MS);
    }
    mesh_until(m, m->calls_open == 0);
    for (struct gs_list *l = before->next; l != &m->calls; l = l->next) {
        const struct call *c = GS_LIST_ENTRY(l, struct call, link);

        bad += c->status != 200 || c->over_ns - c->asked_ns > STALL_MAX_NS;
    }
    return bad;
}

/* ---- rows ---- */

static uint64_t
retries(const struct mesh *m)
{
    struct stat_sum sum = node_stat(&m->nodes[0]);

    return retries_in(&sum);
}

static void
run_request(struct mesh *m, const struct row *r, const char *method, const char *how)
{
    struct proxy_counters before = node_counters(&m->nodes[0]);
    uint64_t retried = retries(m);
    struct ask a = { .method = method, .how = how, .then = r->then, .body = r->body };
    unsigned status = r->status ? r->status : (unsigned)strtoul(how, NULL, 10);
    struct call *c = ask(m, &a);
    struct proxy_counters after_it = node_counters(&m->nodes[0]);
    bool as_said = r->says ? strstr(c->proxy_status, r->says) != NULL : !c->proxy_status[0];

    if (c->status != status || c->cut != r->cut || !as_said || c->arrived != r->arrivals)
        mesh_fail(m, PATH_EXPECTED, "%s %s: %u%s, %u arrivals, not %u%s %s, %u arrivals; %s",
                  method, how, c->status, c->cut ? " cut" : "", c->arrived, status,
                  r->cut ? " cut" : "", r->says ? r->says : "", r->arrivals, c->proxy_status);
    if (r->arrivals > 1 && after_it.retries[r->by] != before.retries[r->by] + r->arrivals - 1)
        mesh_fail(m, PATH_COUNTS, "%s %s: not counted as a retry by %s", method, how,
                  retry_cause_text(r->by));
    if (r->arrivals <= 1 && retries(m) != retried)
        mesh_fail(m, PATH_COUNTS, "%s %s: a retry is counted", method, how);
}

static void
run_row(struct mesh *m, const struct row *r)
{
    struct gs_slice methods = gs_slice_str(r->methods);
    struct gs_slice method, how;

    while (gs_slice_cut(&methods, ' ', &method)) {
        struct gs_slice hows = gs_slice_str(r->how);

        while (gs_slice_cut(&hows, ' ', &how)) {
            char text[2][32];

            (void)snprintf(text[0], sizeof(text[0]), "%.*s", GS_SLICE_FMT(method));
            (void)snprintf(text[1], sizeof(text[1]), "%.*s", GS_SLICE_FMT(how));
            run_request(m, r, text[0], text[1]);
            mesh_run(m, SECOND); /* so that the retry budget is never exhausted */
        }
    }
}

struct path_result
path_run(const struct path_run *r, FILE *trace)
{
    struct setup setup = r->scenario->setup;
    struct path_result result;
    struct mesh *m;

    setup.place = r->place;
    setup.seed = r->seed;
    setup.trace = trace;
    m = mesh_new(&setup);
    for (const struct row *row = r->scenario->rows; row && row->methods; row++)
        run_row(m, row);
    if (r->scenario->run)
        r->scenario->run(m);
    mesh_end(m);
    result = (struct path_result){ .failed = m->failed,
                                   .oracle = m->oracle,
                                   .hash = machines.trace.hash,
                                   .lines = machines.trace.lines,
                                   .calls = m->call_count,
                                   .events = machines.events };
    memcpy(result.why, m->why, sizeof(result.why));
    mesh_free(m);
    return result;
}
