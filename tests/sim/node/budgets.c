/* budgets.c - agents call a model through many nodes, against one budget. The provider counts what
 * they really use. Prompts and outputs are log-normal, and a stream has 30 tokens a second. */
#include <math.h>
#include <stdlib.h>

#include <gossamer/spending.h>
#include <gossamer/limits/spending.h>

#include "tests/sim/node/limited.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/spenders.h"
#include "tests/sim/node/whole.h"

#define ALLOWANCE 2000000
/* The last call overshoots by up to its own size, so no bound holds for prompts without a limit. */
#define CONTEXT_TOKENS 200000
#define DEMAND_PER_S (3.0 * ALLOWANCE / 240)

enum spread { ON_THREE, ON_ALL, MOVING, SKEWED };

static const struct workload_row {
    const char *name;
    enum spread spread;
    double prompt; /* the mean, in tokens */
    bool hangs_up;
    double bound; /* of the overshoot, as a share of the allowance */
} rows[] = {
    { "on three nodes", ON_THREE, 1500, false, 0.10 },
    { "on all nodes", ON_ALL, 1500, false, 0.10 },
    { "moving", MOVING, 1500, false, 0.10 },
    { "mostly on one node", SKEWED, 1500, false, 0.10 },
    { "long prompts on three nodes", ON_THREE, 50000, false, 0.15 },
    { "long prompts on all nodes", ON_ALL, 50000, false, 0.15 },
    { "every caller hangs up", ON_THREE, 1500, true, 0.25 },
};

/* As `gossamer budgets` shows it; UINT64_MAX: no response. */
static uint64_t
number_on(struct mesh *m, uint32_t node, const char *key)
{
    const char *at = strstr(operator_get(&m->nodes[node], "/api/v1/limits"), key);

    return at ? strtoull(at + strlen(key), NULL, 10) : UINT64_MAX;
}

static bool
all_show(struct mesh *m, uint64_t used)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (m->nodes[i].process && number_on(m, i, "\"used\":") != used)
            return false;
    }
    return true;
}

/* ---- the bounds ---- */

static double
uniform(struct mesh *m)
{
    return ((double)(gs_rng_next(&m->rng) >> 11) + 1) / 0x1p53;
}

static double
around(struct mesh *m, double mean, double sigma)
{
    double radius = sqrt(-2 * log(uniform(m))), normal = radius * cos(2 * M_PI * uniform(m));

    return mean * exp(sigma * normal - sigma * sigma / 2);
}

/* The last node is the busiest one, and the first one is never disturbed. */
static struct node *
choose_node(struct mesh *m, enum spread spread, double seconds)
{
    uint32_t last = m->node_count - 1, i = gs_rng_below(&m->rng, m->node_count);

    if (spread == ON_THREE)
        i = last - gs_rng_below(&m->rng, 3);
    else if (spread == MOVING)
        i = last - (uint32_t)(seconds / 20) % m->node_count;
    else if (spread == SKEWED && uniform(m) < 0.9)
        i = last;
    return m->nodes[i].process && process_is_ready(m->nodes[i].process) ? &m->nodes[i]
                                                                        : &m->nodes[0];
}

static void
restart_killed(void *node, uint64_t loses_disk)
{
    struct node *n = node;

    if (loses_disk)
        disk_lose(n->machine);
    node_start(n);
}

static void
disturb(struct mesh *m, unsigned fault)
{
    struct node *n =
        &m->nodes[m->node_count - 1 - gs_rng_below(&m->rng, 2) * gs_rng_below(&m->rng, 2)];

    if (!n->process || !process_is_ready(n->process) || process_count(n->machine) > 1)
        return;
    if (fault <= 1) {
        node_kill(n);
        machines_at(machines.now_ns + (1 + gs_rng_below(&m->rng, 10)) * SECOND, restart_killed, n,
                    fault);
    } else if (fault == 2) {
        whole_restart(n);
    } else if (fault == 3) {
        whole_leave(n);
    } else {
        (void)whole_take_over(n);
    }
}

/* Sends three times the allowance in 240 s, and stops 15 s after the first refusal. */
static void
offer_load(struct mesh *m, const struct workload_row *row)
{
    double seconds = 0, next_fault = 5 + 15 * uniform(m), until = 240;

    while (seconds < until) {
        double pause = -log(uniform(m)) * (row->prompt + 500) / DEMAND_PER_S;
        double prompt = fmin(around(m, row->prompt, 0.8), CONTEXT_TOKENS),
               output = around(m, 500, 1.0);

        run_for(m, (uint64_t)(pause * (double)SECOND));
        seconds += pause;
        start_call(choose_node(m, row->spread, seconds), (uint64_t)prompt,
                   (uint64_t)(4 * prompt * around(m, 0.9, 0.2)) + 2, (uint64_t)output,
                   row->hangs_up);
        if (seconds > next_fault) {
            disturb(m, gs_rng_below(&m->rng, 5));
            next_fault += 15 + 15 * uniform(m);
        }
        if (world.refused > 0 && until == 240)
            until = seconds + 15;
        if (world.refused > 0 && world.open == 0)
            break;
    }
}

static void
the_overshoot_is_bounded(struct mesh *m)
{
    const struct workload_row *row = &rows[m->setup.seed % GS_COUNT(rows)];
    double over;

    begin(m, PROVIDER, BUDGET("tokens: 2000000, reset: daily"));
    m->nodes[m->node_count - 1].machine->clock_ns = (gs_rng_below(&m->rng, 3) - INT64_C(1)) * DAY;
    offer_load(m, row);
    run_for(m, 11 * SECOND); /* a killed node returns */
    over = (double)(world.used - world.cut) / ALLOWANCE - 1;
    if (m->setup.trace)
        (void)fprintf(m->setup.trace, "%s: overshoot %.1f %%, first refusal at %.1f %%\n",
                      row->name, 100 * over, 100.0 * (double)world.least_refused / ALLOWANCE);
    if (world.refused == 0 || over > row->bound || world.least_refused < ALLOWANCE / 5 * 4)
        mesh_fail(m, PATH_EXPECTED, "%s: overshoot %.1f %%, %u refused, the first at %llu tokens",
                  row->name, 100 * over, world.refused, (unsigned long long)world.least_refused);
    end(m);
    mesh_until(m, m->dying == 0);
    converge_within(m, 60 * SECOND);
}

/* ---- exact counts ---- */

static void
restart_all(struct mesh *m, bool kills)
{
    for (uint32_t i = 0; i < m->node_count; i++)
        (kills ? node_kill : whole_restart)(&m->nodes[i]);
    for (uint32_t i = 0; kills && i < m->node_count; i++)
        node_start(&m->nodes[i]);
    mesh_run(m, 10 * SECOND);
    converge_within(m, 20 * SECOND);
}

static void
usage_outlives_processes(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("tokens: 4000, reset: daily"));
    expect(m, is_admitted(m, 0) && is_admitted(m, 1) && all_show(m, 2000));
    start_call(&m->nodes[2], 400, 4000, 600, false); /* it ends in the old process */
    run_for(m, SECOND);
    (void)whole_take_over(&m->nodes[2]);
    run_for(m, 5 * SECOND);
    expect(m, all_show(m, 2000 + 1000 + 600));
    run_for(m, 25 * SECOND);
    expect(m, all_show(m, 3000));
    expect(m, apply(&m->nodes[0], BUDGET("tokens: 3500, reset: daily")) == 200);
    expect(m, is_admitted(m, 2) && !is_admitted(m, 0));
    expect(m, strstr(world.refusal, "RateLimit default/llm all: 3500 tokens a day; it is reset at "
                                    "2024-11-20T00:00:00Z"));
    restart_all(m, false);
    expect(m, all_show(m, 4000) && !is_admitted(m, 1));
    mesh_run(m, 25 * SECOND);
    restart_all(m, true);
    expect(m, all_show(m, 4000) && number_on(m, 0, "\"refused\":") == 2);
    end(m);
}

static void
a_single_node_keeps_its_usage(struct mesh *m)
{
    begin(m, PROVIDER "metrics: { llm: false }\n", BUDGET("tokens: 2000, reset: monthly"));
    for (uint64_t used = 1000; used <= 2000; used += 1000) {
        expect(m, is_admitted(m, 0));
        whole_restart(&m->nodes[0]);
        mesh_run(m, 5 * SECOND);
        expect(m, all_show(m, used));
    }
    restart_all(m, true);
    expect(m, !is_admitted(m, 0));
    end(m);
}

static void
a_call_waits_for_reservations(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("tokens: 10000, reset: daily"));
    world.states_limit = false;
    for (unsigned i = 0; i < 5; i++)
        start_call(&m->nodes[0], 10, 40, 90, false); /* each takes 4 s */
    run_for(m, 10 * SECOND);
    expect(m, world.admitted == 2 && world.used == 300);
    run_for(m, 11 * SECOND);
    expect(m, world.admitted == 5 && world.refused == 0);
    start_call(&m->nodes[0], 10, 40, 3000, false);
    run_for(m, SECOND);
    start_call(&m->nodes[0], 10, 40, 90, false);
    run_for(m, 59 * SECOND);
    expect(m, world.refused == 0);
    run_for(m, 2 * SECOND);
    expect(m, world.refused == 1 && strstr(world.refusal, "requests in flight have reserved"));
    end(m);
}

static void
reservations_end_with_their_process(struct mesh *m)
{
    struct node *last = &m->nodes[m->node_count - 1];

    begin(m, PROVIDER, BUDGET("tokens: 10000, reset: daily"));
    start_call(last, 10, 40, 30000, false);
    run_for(m, 100 * SECOND);
    expect(m, all_show(m, 10000));
    node_kill(last);
    node_start(last);
    run_for(m, 2 * SECOND);
    expect(m, number_on(m, m->node_count - 1, "\"used\":") == 0);
    start_call(&m->nodes[0], 10, 40, 90, false);
    run_for(m, 50 * SECOND);
    expect(m, world.admitted == 2 && world.refused == 0 && all_show(m, 100));
    end(m);
}

static void
reservations_end_with_a_draining_process(struct mesh *m)
{
    struct node *n = &m->nodes[0];
    struct process *old = n->process;

    begin(m, PROVIDER, BUDGET("tokens: 10000, reset: daily"));
    start_call(n, 10, 40, 30000, false);
    run_for(m, SECOND);
    (void)whole_take_over(n);
    run_for(m, 5 * SECOND);
    expect(m, all_show(m, 10000));
    process_kill_alone(old);
    run_for(m, 3 * SECOND);
    expect(m, all_show(m, 0));
    end(m);
}

/* Calls that stay within their reservations come in bursts, until they are refused. A process that
 * is killed has no calls, because nobody learns what those have cost. */
static void
bursts_stay_within_the_bound(struct mesh *m)
{
    const uint64_t allowance = 50000, largest = (uint64_t)300 << gs_rng_below(&m->rng, 5);
    uint64_t bound = allowance + m->node_count * largest + (m->node_count > 1) * allowance / 2;
    bool per_user = m->setup.seed % 2;

    begin(m, PROVIDER,
          per_user ? BUDGET("tokens: 50000, reset: daily, per: { header: x-user }")
                   : BUDGET("tokens: 50000, reset: daily"));
    world.user = per_user;
    run_for(m, SECOND);
    while (!strstr(world.refusal, "budget used up")) {
        struct node *n = &m->nodes[gs_rng_below(&m->rng, m->node_count)];
        uint32_t calls = 1 + gs_rng_below(&m->rng, (uint32_t)(2 * allowance / largest));
        uint32_t fault = gs_rng_below(&m->rng, 3);

        for (uint32_t i = 0; i < calls; i++) {
            uint64_t prompt = largest / 2 + gs_rng_below(&m->rng, (uint32_t)largest / 4);

            start_call(&m->nodes[i % m->node_count], prompt, 4 * prompt + 40,
                       1 + gs_rng_below(&m->rng, 60), false);
        }
        run_for(m, gs_rng_below(&m->rng, 2000) * MS);
        if (fault == 0 && process_count(n->machine) == 1)
            (void)whole_take_over(n);
        while (fault == 1 && world.open > 0)
            run_for(m, 10 * MS);
        if (fault == 1) {
            run_for(m, 200 * MS); /* what a kill may lose */
            node_kill(n);
            node_start(n);
            converge_within(m, 20 * SECOND);
        }
        run_for(m, gs_rng_below(&m->rng, 1000) * MS);
    }
    while (world.open > 0)
        run_for(m, SECOND);
    if (m->setup.trace)
        (void)fprintf(m->setup.trace, "used %llu, bound %llu\n", (unsigned long long)world.used,
                      (unsigned long long)bound);
    if (world.used > bound || world.least_refused < allowance)
        mesh_fail(m, PATH_EXPECTED, "%llu tokens instead of %llu; the first refusal at %llu",
                  (unsigned long long)world.used, (unsigned long long)bound,
                  (unsigned long long)world.least_refused);
    end(m);
    mesh_until(m, m->dying == 0);
    converge_within(m, 60 * SECOND);
}

/* No other node has a copy of what an old process reports last. */
static void
old_processes_are_counted(struct mesh *m)
{
    struct node *n = &m->nodes[0];

    begin(m, PROVIDER, BUDGET("tokens: 1000000, reset: daily"));
    start_call(n, 50000, 40, 90, false);
    run_for(m, SECOND);
    (void)whole_take_over(n);
    while (world.open > 0)
        run_for(m, 100 * MS);
    run_for(m, 600 * MS);
    (void)whole_take_over(n);
    run_for(m, 15 * SECOND);
    expect(m, all_show(m, 50090));
    start_call(n, 50000, 40, 90, false);
    run_for(m, SECOND);
    (void)whole_take_over(n);
    run_for(m, SECOND);
    whole_restart(n);
    run_for(m, 15 * SECOND);
    expect(m, all_show(m, 2 * 50090));
    end(m);
}

static size_t
kept_bytes(struct node *n)
{
    struct gs_buf kept[SPENDING_KEPT_RECORDS] = { { .max = 4096 } }, users = kept[0];
    size_t len;

    spending_uncover(process_spending(n->process));
    spending_write_kept(process_spending(n->process), n->loop->now_ms, kept);
    (void)spending_write_report(process_spending(n->process), &(uint64_t){ 0 }, &users);
    len = kept[0].len + users.len;
    gs_buf_fini(&kept[0]);
    gs_buf_fini(&users);
    return len;
}

static void
reloads_take_no_room(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("tokens: 1000000, reset: daily, per: { header: x-user }"));
    for (unsigned i = 0; i < 12; i++) {
        for (world.user = 0; world.user < 2; world.user++)
            expect(m, is_admitted(m, 0));
        (void)whole_take_over(&m->nodes[0]);
        run_for(m, (1 + gs_rng_below(&m->rng, 5)) * SECOND);
    }
    run_for(m, 200 * SECOND);
    expect(m, kept_bytes(&m->nodes[0]) < 150 && kept_bytes(&m->nodes[1]) < 150); /* two shares */
    restart_all(m, false);
    expect(m, all_show(m, 12000));
    expect(m, strstr(operator_response(), "\"value\":\"1\",\"unit\":\"tokens\",\"used\":12000,"));
    end(m);
}

/* No process that has seen the calls remains. */
static void
usage_outlives_nodes(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("requests: 3, reset: daily"));
    expect(m, is_admitted(m, 0) && is_admitted(m, 1));
    start_call(&m->nodes[2], 1, 2, 1, false);
    start_call(&m->nodes[2], 1, 2, 1, false);
    run_for(m, 100 * MS);
    whole_leave(&m->nodes[2]);
    run_for(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++) {
        node_kill(&m->nodes[i]);
        mesh_run(m, 20 * SECOND);
        restart_killed(&m->nodes[i], true);
        mesh_run(m, 5 * SECOND);
    }
    expect(m, all_show(m, 3) && number_on(m, 0, "\"refused\":") == 1 && !is_admitted(m, 2));
    end(m);
}

static uint64_t
records_received(struct mesh *m)
{
    struct gossip_counters c;

    gossip_counters(gossip_sim_core(process_gossip(m->nodes[0].process)), &c);
    return c.news;
}

static void
a_reset_or_a_new_window_clears_it(struct mesh *m)
{
    struct apply reset = { NULL };
    uint64_t news;

    begin(m, PROVIDER, BUDGET("tokens: 1000, reset: hourly"));
    expect(m, is_admitted(m, 1) && !is_admitted(m, 2));
    operator_post(&reset, &m->nodes[0], "/api/v1/limits/reset?service=llm&limit=all", "");
    mesh_until(m, reset.over);
    expect(m, reset.status == 200 && reset.asked == 3 && all_show(m, 0));
    node_kill(&m->nodes[0]);
    mesh_run(m, 20 * SECOND);
    restart_killed(&m->nodes[0], true);
    mesh_run(m, 20 * SECOND);
    expect(m, is_admitted(m, 0) && !is_admitted(m, 1));
    mesh_run(m, 20 * SECOND);
    news = records_received(m);
    mesh_run(m, 130 * SECOND);
    expect(m, records_received(m) == news); /* an idle node publishes nothing */
    for (uint32_t i = 0; i < m->node_count; i++)
        machines.at[i].clock_ns = DAY / 24;
    mesh_run(m, 130 * SECOND);
    expect(m, is_admitted(m, 2) && all_show(m, 1000) && !is_admitted(m, 0));
    for (uint32_t i = 0; i < m->node_count; i++)
        machines.at[i].clock_ns = DAY;
    mesh_run(m, 200 * SECOND); /* the records are deleted, and later their tombstones */
    news = records_received(m);
    mesh_run(m, 130 * SECOND);
    expect(m, records_received(m) == news); /* no node passes on the shares of past windows */
    end(m);
}

static void
a_wrong_clock_gives_no_allowance(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("tokens: 2000, reset: daily"));
    expect(m, is_admitted(m, 0));
    m->nodes[2].machine->clock_ns = DAY;
    node_kill(&m->nodes[1]); /* so the two clocks that remain have no majority */
    whole_restart(&m->nodes[2]);
    mesh_run(m, 70 * SECOND);
    expect(m, all_show(m, 1000));
    node_start(&m->nodes[1]);
    mesh_run(m, 5 * SECOND);
    expect(m, is_admitted(m, 2) && all_show(m, 2000) && !is_admitted(m, 2) && !is_admitted(m, 1));
    expect(m, strstr(operator_get(&m->nodes[2], "/api/v1/check"), "clock is 86400 s ahead"));
    end(m);
}

/* ---- a budget for each user ---- */

/* Every other user stays on one node, so there it is as large as one who loops on all nodes. */
static void
only_those_who_loop_are_stopped(struct mesh *m)
{
    const uint32_t allowance = 100000;
    uint32_t least = UINT32_MAX, most = 0;

    begin(m, PROVIDER, BUDGET("tokens: 100000, reset: monthly, per: { baggage: user.id }"));
    for (uint32_t user = LOOPING + 1; user < USERS; user++) {
        world.user = user;
        for (uint32_t i = 0, calls = user % 2 + 1; i < calls; i++)
            start_call(&m->nodes[gs_rng_below(&m->rng, m->node_count)],
                       1 + gs_rng_below(&m->rng, allowance / 10 / calls - 10), 100, 10, false);
        world.user = 1 + user % LOOPING; /* 2 % of the allowance, every 0.4 s */
        if (user >= USERS - 100 * LOOPING)
            start_call(&m->nodes[gs_rng_below(&m->rng, m->node_count)], 1990, 8000, 10, false);
        run_for(m, 20 * MS);
    }
    run_for(m, 3 * SECOND);
    for (uint32_t user = 1; user <= LOOPING; user++) {
        least = world.used_by[user] < least ? world.used_by[user] : least;
        most = world.used_by[user] > most ? world.used_by[user] : most;
    }
    if (m->setup.trace)
        (void)fprintf(m->setup.trace, "looping users: %u to %u tokens\n", least, most);
    if (least < allowance / 10 * 9 || most > allowance / 10 * 13 || world.refused_users[1] > 0)
        mesh_fail(m, PATH_EXPECTED, "%u to %u tokens; %u calls of others were refused", least, most,
                  world.refused_users[1]);
    end(m);
}

static void
a_user_outlives_processes(struct mesh *m)
{
    struct apply a = { NULL };

    begin(m, PROVIDER, BUDGET("tokens: 3000, reset: daily, per: { header: x-user }"));
    world.user = 1;
    expect(m, is_admitted(m, 0));
    start_call(&m->nodes[0], 400, 4000, 600, false); /* it ends in the old process */
    run_for(m, SECOND);
    (void)whole_take_over(&m->nodes[0]);
    run_for(m, 45 * SECOND);
    restart_all(m, true);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/limits?value=1"),
                     "\"value\":\"1\",\"unit\":\"tokens\",\"used\":2000,"));
    expect(m, is_admitted(m, 0) && !is_admitted(m, 1));
    expect(m, strstr(world.refusal, "3000 tokens a day, per x-user 1; it is reset"));
    restart_all(m, false);
    expect(m, !is_admitted(m, 0));
    world.user = 2;
    expect(m, is_admitted(m, 0));
    operator_post(&a, &m->nodes[1], "/api/v1/limits/reset?service=llm&limit=all&caller=1", "");
    mesh_until(m, a.over);
    world.user = 1;
    expect(m, a.status == 200 && is_admitted(m, 0) && is_admitted(m, 1));
    expect(m, !strstr(operator_get(&m->nodes[0], "/metrics"), "caller=\"=1"));
    end(m);
}

/* ---- what was spent ---- */

/* Each node then has a round, because its hour has changed. */
static void
skip_hours(struct mesh *m, int64_t hours)
{
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].machine->clock_ns += hours * 3600 * (int64_t)SECOND;
    run_for(m, 12 * SECOND);
}

static void
call_everywhere(struct mesh *m)
{
    for (uint32_t i = 0; i < m->node_count; i++)
        start_call(&m->nodes[i], 990, 100, 10, false);
    run_for(m, 12 * SECOND); /* until the node has added it to this day */
}

/* A node that is replaced loses its disk. Nobody asks in between, because a question would fetch
 * its calls. */
static void
totals_outlive_nodes(struct mesh *m)
{
    const uint32_t days = m->node_count > 3 ? 405 : 9, period = days / m->node_count;
    uint64_t kept = 0;

    begin(m, PROVIDER, BUDGET("tokens: 100000, reset: daily"));
    for (uint32_t day = 0; day < days; day++) {
        bool replaces = day % period == period - 1, is_kept = day + COST_DAYS_MAX >= days;

        skip_hours(m, replaces ? 23 : 24);
        call_everywhere(m);
        kept += is_kept * (replaces ? 2 * m->node_count : m->node_count);
        if (!replaces)
            continue;
        skip_hours(m, 1);
        call_everywhere(m);
        node_kill(&m->nodes[day / period]);
        restart_killed(&m->nodes[day / period], true);
        run_for(m, 90 * SECOND);
    }
    expect(m, world.refused == 0);
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (spent(m, i, "") != kept)
            mesh_fail(m, PATH_EXPECTED, "node %u has %llu calls instead of %llu", i,
                      (unsigned long long)spent(m, i, ""), (unsigned long long)kept);
    }
    end(m);
}

static void
totals_outlive_processes(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("tokens: 100000, reset: daily"));
    world.user = 7;
    expect(m, is_admitted(m, 0) && spent(m, 1, "user=u7") == 1);
    start_call(&m->nodes[0], 400, 4000, 600, false); /* it ends in the old process */
    run_for(m, SECOND);
    (void)whole_take_over(&m->nodes[0]);
    expect(m, is_admitted(m, 0));
    run_for(m, 45 * SECOND);
    restart_all(m, true);
    expect(m, is_admitted(m, 0));
    restart_all(m, false);
    expect(m, spent(m, 1, "user=u7&service=llm&model=m") == 4 && spent(m, 0, "") == 4);
    expect(m, spent(m, 1, "user=u8") == 0);
    end(m);
}

/* ---- limited nodes ---- */

/* The limited node 2 claims to have used so many tokens of BUDGET() today. */
static void
claim_for(struct mesh *m, const char *caller, uint64_t tokens)
{
    const char *id = "default/llm all token 0";
    const struct rate_limit l = { .id = gs_hash(id, strlen(id), 0),
                                  .allowance = tokens,
                                  .reset = BUDGET_DAILY,
                                  .per_caller = true,
                                  .counts_tokens = true };
    const struct rate_limit *budgets[] = { &l };
    const struct terms *terms = &process_identity(m->nodes[2].process)->o.config->invite;
    struct spending *s = spending_new(spending_source(terms, tokens));
    struct spending_charge *c;
    struct gs_buf record;

    (void)spending_take(s,
                        &(struct spending_request){
                            budgets, 1, caller,
                            .now_ms = spending_wall_ms(process_spending(m->nodes[0].process),
                                                       m->nodes[0].loop->now_ms) },
                        &c);
    spending_settle(c, (struct spending_cost){ 1, { tokens } });
    gs_buf_init(&record, 4096);
    spending_write_own(s, terms, &record, 1);
    process_put_own(m->nodes[2].process, GOSSIP_KIND_SAVED, "usage", gs_buf_slice(&record));
    gs_buf_fini(&record);
    spending_free(s);
    mesh_run(m, 5 * SECOND);
}

static void
claim(struct mesh *m, uint64_t tokens)
{
    claim_for(m, "", tokens);
}

static bool
full_nodes_show(struct mesh *m, uint64_t used)
{
    return number_on(m, 0, "\"used\":") == used && number_on(m, 1, "\"used\":") == used;
}

/* The invite is for default/tools. The claim comes before the budget does. */
static void
a_limited_node_charges_only_budgets_of_its_callers(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("requests: 1, reset: daily"));
    claim(m, 5000);
    expect(m, apply(&m->nodes[0], BUDGET("tokens: 3000, reset: daily, caller: hr/counsel")) == 200);
    expect(m, full_nodes_show(m, 0));
    expect(m, apply(&m->nodes[0],
                    BUDGET("tokens: 3000, reset: daily, match: [{ sourceNamespace: hr }]")) == 200);
    claim(m, 6000);
    expect(m, full_nodes_show(m, 0));
    expect(m, apply(&m->nodes[0], BUDGET("tokens: 3000, reset: daily, caller: tools, match: [{ "
                                         "sourceNamespace: default }]")) == 200);
    claim_for(m, "default/tools", 7000); /* that would be a second row for the same caller */
    expect(m, full_nodes_show(m, 6000) && !strstr(operator_response(), "\"used\":7000"));
    end(m);
}

static void
a_ban_voids_the_shares_of_an_invite(struct mesh *m)
{
    static const char reset[] = "/api/v1/limits/reset?service=llm&limit=all";

    begin(m, PROVIDER, BUDGET("tokens: 3000, reset: daily"));
    expect(m, is_admitted(m, 0));
    claim(m, 50000);
    post(m, 0, ROTATE "?end_invites=true"); /* the node is still a member */
    mesh_run(m, 10 * SECOND);
    expect(m, full_nodes_show(m, 51000));
    post(m, 0, reset);
    claim(m, 60000);
    expect(m, !is_admitted(m, 1));

    node_kill(&m->nodes[1]); /* it has the valid shares on its disk */
    post(m, 0, BAN "n2");
    post(m, 0, "/api/v1/keys/invite?runs=default/tools&name=n2");
    node_kill(&m->nodes[2]);
    restart_killed(&m->nodes[1], false);
    mesh_run(m, 30 * SECOND);
    expect(m, is_admitted(m, 0) && full_nodes_show(m, 1000)); /* the reset still holds */
    restart(m, 0);
    restart(m, 1);
    mesh_run(m, 10 * SECOND);
    expect(m, full_nodes_show(m, 1000));

    /* The budget still has its limit, although the first reset included a false claim. */
    post(m, 0, reset);
    expect(m, is_admitted(m, 0) && is_admitted(m, 1) && is_admitted(m, 0) && !is_admitted(m, 1));
    end(m);
}

#define WITH_INVITE                                                                                \
    .where = ONLY_EVERYWHERE, .seeds = 1,                                                          \
    .setup = { WHOLE, .nodes = 3, .instances = 1, .identity = "mode: mesh",                        \
               .invites = (const char *const[]){ NULL, NULL, "n2 1 default/tools" } }
static unsigned
count_events(struct mesh *m, uint32_t node, const char *event)
{
    unsigned count = 0;

    for (const char *at = operator_get(&m->nodes[node], "/api/v1/events"); (at = strstr(at, event));
         at++)
        count++;
    return count;
}

static void
each_event_comes_once_in_a_window(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("tokens: 5000, reset: daily"));
    for (unsigned day = 1; day <= 2; day++) {
        for (uint32_t i = 1; i <= 7; i++) {
            expect(m, is_admitted(m, i % 2) == (i <= 5));
            run_for(m, 2 * SECOND);
            expect(m, count_events(m, 2, "budget.nearly_used") == day - (i < 4));
            expect(m, count_events(m, 2, "budget.used_up") == day - (i < 5));
        }
        whole_restart(&m->nodes[2]);
        run_for(m, 20 * SECOND);
        expect(m, !is_admitted(m, 2) && count_events(m, 2, "budget.") == 2 * day);
        for (uint32_t i = 0; i < m->node_count; i++)
            m->nodes[i].machine->clock_ns += DAY;
        run_for(m, 70 * SECOND);
    }
    end(m);
}

static void
the_events_of_users_have_a_cap(struct mesh *m)
{
    begin(m, PROVIDER, BUDGET("tokens: 1000, reset: daily, per: { baggage: user.id }"));
    for (world.user = 1; world.user <= 2 * SPENDING_EVENTS_MAX; world.user++)
        expect(m, is_admitted(m, 0));
    run_for(m, 5 * SECOND);
    expect(m, count_events(m, 1, "budget.used_up") == SPENDING_EVENTS_MAX);
    expect(m, count_events(m, 1, "budget.many") == 1 && count_events(m, 1, "\"u1\"") == 1);
    end(m);
}

#define ON(count)                                                                                  \
    .where = ONLY_EVERYWHERE,                                                                      \
    .setup = { WHOLE, .nodes = count, .instances = 1, .identity = "mode: off" }

const struct scenario_of_path budget_scenarios[] = {
    { "spending.bounds_of_3", the_overshoot_is_bounded, ON(3) },
    { "spending.usage_outlives_processes", usage_outlives_processes, ON(3) },
    { "spending.a_single_node_keeps_its_usage", a_single_node_keeps_its_usage, ON(1) },
    { "spending.a_call_waits_for_reservations", a_call_waits_for_reservations, ON(1) },
    { "spending.reservations_end_with_their_process", reservations_end_with_their_process, ON(3) },
    { "spending.reservations_end_with_a_draining_process", reservations_end_with_a_draining_process,
      ON(1) },
    { "spending.reloads_take_no_room", reloads_take_no_room, ON(2) },
    { "spending.bursts_on_1", bursts_stay_within_the_bound, ON(1), .seeds = 40 },
    { "spending.bursts_on_3", bursts_stay_within_the_bound, ON(3), .seeds = 10 },
    { "spending.old_processes_are_counted", old_processes_are_counted, ON(1) },
    { "spending.each_event_comes_once_in_a_window", each_event_comes_once_in_a_window, ON(3) },
    { "spending.the_events_of_users_have_a_cap", the_events_of_users_have_a_cap, ON(2) },
    { "spending.usage_outlives_nodes", usage_outlives_nodes, ON(3) },
    { "spending.a_reset_or_a_new_window_clears_it", a_reset_or_a_new_window_clears_it, ON(3) },
    { "spending.a_wrong_clock_gives_no_allowance", a_wrong_clock_gives_no_allowance, ON(3) },
    { "spending.a_user_outlives_processes", a_user_outlives_processes, ON(2) },
    { "spending.totals_outlive_processes", totals_outlive_processes, ON(2) },
    { "spending.totals_outlive_nodes", totals_outlive_nodes, ON(3) },
    { "spending.a_limited_node_charges_only_budgets_of_its_callers",
      a_limited_node_charges_only_budgets_of_its_callers, WITH_INVITE },
    { "spending.a_ban_voids_the_shares_of_an_invite", a_ban_voids_the_shares_of_an_invite,
      WITH_INVITE },
    { NULL },
};

const struct scenario_of_path long_budget_scenarios[] = {
    { "spending.bursts_on_10", bursts_stay_within_the_bound, ON(10) },
    { "spending.bounds_of_10", the_overshoot_is_bounded, ON(10) },
    { "spending.bounds_of_100", the_overshoot_is_bounded, ON(100) },
    { "spending.only_those_who_loop_are_stopped", only_those_who_loop_are_stopped, ON(10) },
    { "spending.totals_of_400_days", totals_outlive_nodes, ON(10) },
    { NULL },
};
