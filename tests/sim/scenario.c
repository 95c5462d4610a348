/* scenario.c - the scenarios. Each is a function that starts faults and writes and runs the world.
 * scenario_run() creates the world and checks the result. */
#include "tests/sim/scenario.h"

#include <inttypes.h>
#include <string.h>

#include <gossamer/base/alloc.h>

#include "tests/sim/limited.h"
#include "tests/sim/rest.h"
#include "tests/sim/start.h"
#include "tests/sim/world.h"

#define POLL_NS (2 * SIM_MS)

/* ---- helpers ---- */

static void
on_views(struct world *w, uint64_t since_ns, uint64_t until_ns)
{
    if (start_is_complete(w))
        sample_add(&w->views, w->now_ns - since_ns);
    else if (w->now_ns < until_ns)
        world_at(w, w->now_ns + POLL_NS, on_views, since_ns, until_ns);
}

/* Measure how long it takes from now until all hosts know all others. */
static void
watch_views(struct world *w, uint64_t at_most_ns)
{
    on_views(w, w->now_ns, w->now_ns + at_most_ns);
}

static uint64_t
end_ns(const struct world *w)
{
    return w->begun_ns + w->options.seconds * SIM_S;
}

/* A random host that is up, from the fault's random numbers; NULL if the drawn host is down. */
static struct host *
draw_up(struct world *w, enum fault f)
{
    struct host *h = &w->hosts[gs_rng_below(&w->faults[f], w->count)];

    return h->state == HOST_RUNNING && !h->leaving && !h->restarting ? h : NULL;
}

static void
figure(FILE *out, const char *what, struct samples *s)
{
    char text[96];

    if (s->count > 0)
        (void)fprintf(out, "  %-28s %s\n", what, samples_text(s, text));
}

/* ---- calm ---- */

static void
calm_run(struct world *w)
{
    memset(&w->net.counters, 0, sizeof(w->net.counters));
    w->tcp.frame_bytes = 0;
    w->oracle.quiet = true;
    world_run(w, end_ns(w));
    w->oracle.quiet = false;
}

static void
calm_figures(struct world *w, FILE *out)
{
    double node_seconds = (double)w->count * w->options.seconds;

    (void)fprintf(out, "  per node and second          %.1f B UDP in %.2f packets, %.1f B TCP\n",
                  (double)w->net.counters.datagram_bytes / node_seconds,
                  (double)w->net.counters.datagrams / node_seconds,
                  (double)w->tcp.frame_bytes / node_seconds);
}

/* ---- join ---- */

static void
join_run(struct world *w)
{
    start_joining(w);
    watch_views(w, end_ns(w) - w->now_ns);
    world_run(w, end_ns(w));
    if (w->views.count == 0)
        oracle_fail(w, ORACLE_VIEWS, "not all nodes know each other after %" PRIu32 " s",
                    w->options.seconds);
}

static void
views_figures(struct world *w, FILE *out)
{
    figure(out, "until all know each other", &w->views);
}

/* ---- kill ---- */

static void
on_restart(struct world *w, uint64_t index, uint64_t kind)
{
    fault_restart(w, &w->hosts[index], (enum fault)kind);
}

static bool
is_watched(const struct world *w)
{
    for (size_t i = 0; i < WATCHES_MAX; i++) {
        if (w->watches.items[i].active)
            return true;
    }
    return false;
}

/* Kill one host and measure until all know it; then restart it. */
static void
kill_one(struct world *w, uint32_t how)
{
    enum fault f = how == 2 ? FAULT_POWER : FAULT_CRASH;
    uint64_t until_ns = w->now_ns + 40 * SIM_S;
    struct host *h = draw_up(w, f);

    if (!h)
        return;
    w->watches.tag = how;
    w->net.quality.silent = how != 0;
    if (f == FAULT_POWER)
        fault_power(w, h);
    else
        fault_crash(w, h);
    if (host_is_up(h))
        return; /* the fault is masked */
    watch_state(w, h->index, GOSSIP_DEAD, 0);
    while (!w->over && is_watched(w) && w->now_ns < until_ns)
        world_run(w, w->now_ns + 10 * SIM_MS);
    fault_restart(w, h, FAULT_RESTART_KEPT);
    world_run(w, w->now_ns + between(&w->faults[f], 3 * SIM_S, 5 * SIM_S));
}

/* In turns: the machine sends ICMP errors, sends none, or has no power. */
static void
kill_run(struct world *w)
{
    for (uint32_t turn = 0; !w->over && w->now_ns < end_ns(w); turn++)
        kill_one(w, turn % 3);
    w->net.quality.silent = false;
}

static void
kill_figures(struct world *w, FILE *out)
{
    figure(out, "killed, ICMP: all know", &w->watches.all[0]);
    figure(out, "killed, no ICMP: all know", &w->watches.all[1]);
    figure(out, "power off: all know", &w->watches.all[2]);
}

/* ---- partition ---- */

/* No writes after the partition, so missing records must be exchanged without further news. */
static void
partition_run(struct world *w)
{
    struct gs_rng *r = &w->faults[FAULT_PARTITION];
    uint8_t *sides = gs_alloc(w->count);

    while (!w->over && w->now_ns + 40 * SIM_S <= end_ns(w)) {
        uint64_t for_ns = between(r, SIM_S, 20 * SIM_S);

        for (uint32_t i = 0; i < w->count; i++)
            sides[i] = (uint8_t)gs_rng_below(r, 2);
        fault_partition(w, sides, for_ns);
        operator_start(w, &(struct operator_pace){
                              .keys = 8, .every_ns = 300 * SIM_MS, .own_every_ns = SIM_S });
        world_run(w, w->now_ns + for_ns);
        w->restless = false;
        watch_views(w, 15 * SIM_S);
        world_run(w, w->now_ns + 20 * SIM_S);
    }
    gs_free(sides);
}

/* ---- tcp ---- */

/* The time until two halves that can only communicate by TCP have the same records: a probe of a
 * member in the other half, its UDP timeout, and all of that again if something was still in
 * transit. */
#define TCP_ALONE_NS ((2 * (PROBE_MS + PROBE_TIMEOUT_MS) + 2000) * SIM_MS)
#define TCP_WRITES_NS (15 * SIM_S)

/* Block all datagrams between the halves, in both directions. */
static void
cut_datagrams(struct world *w, const uint8_t *sides, uint64_t for_ns)
{
    for (uint32_t a = 0; a < w->count; a++) {
        for (uint32_t b = 0; b < w->count; b++) {
            if (sides[a] != sides[b])
                fault_cut(w, &w->hosts[a], &w->hosts[b], FAULT_CUT_UDP, for_ns);
        }
    }
}

static void
expect_agreement(struct world *w, uint64_t until_ns)
{
    uint64_t since_ns = w->now_ns;
    char why[256] = "";

    while (!w->over && w->now_ns < until_ns) {
        if (rest_views_agree(w, why) && rest_stores_agree(w, why)) {
            sample_add(&w->views, w->now_ns - since_ns);
            return;
        }
        world_run(w, w->now_ns + POLL_NS);
    }
    if (!w->over)
        oracle_fail(w, ORACLE_STORES, "only TCP, %.1f s after the last write: %s",
                    (double)(until_ns - since_ns) / 1e9, why);
}

/* Probes between the halves succeed by TCP, so both consider each other alive. Records must be
 * exchanged while UDP is blocked. */
static void
tcp_run(struct world *w)
{
    struct gs_rng *r = &w->faults[FAULT_CUT_UDP];
    uint64_t for_ns = TCP_WRITES_NS + TCP_ALONE_NS + SIM_S;
    uint8_t *sides = gs_alloc(w->count);

    while (!w->over && w->now_ns + for_ns + SIM_S <= end_ns(w)) {
        for (uint32_t i = 0; i < w->count; i++)
            sides[i] = (uint8_t)(i < 2 ? i : gs_rng_below(r, 2));
        cut_datagrams(w, sides, for_ns);
        operator_start(
            w, &(struct operator_pace){
                   .keys = 8, .every_ns = SIM_S, .own_every_ns = 2 * SIM_S, .large_ppm = 100000 });
        world_run(w, w->now_ns + TCP_WRITES_NS);
        w->restless = false;
        expect_agreement(w, w->now_ns + TCP_ALONE_NS);
        world_run(w, w->now_ns + TCP_ALONE_NS + 2 * SIM_S);
    }
    gs_free(sides);
    if (!w->over && w->oracle.excused_deaths > 0)
        oracle_fail(w, ORACLE_DEATH, "a node that responds by TCP was declared dead");
}

static void
tcp_figures(struct world *w, FILE *out)
{
    double node_seconds = (double)w->count * w->options.seconds;

    figure(out, "a write: all know", &w->watches.all[0]);
    figure(out, "last write until all are equal", &w->views);
    (void)fprintf(out, "  per node and second          %.1f B UDP in %.2f packets, %.1f B TCP\n",
                  (double)w->net.counters.datagram_bytes / node_seconds,
                  (double)w->net.counters.datagrams / node_seconds,
                  (double)w->tcp.frame_bytes / node_seconds);
}

/* ---- loss ---- */

static void
loss_run(struct world *w)
{
    w->net.quality.loss_ppm = 200000;
    operator_start(
        w, &(struct operator_pace){ .keys = 16, .every_ns = 200 * SIM_MS, .own_every_ns = SIM_S });
    world_run(w, end_ns(w));
}

static void
policy_figures(struct world *w, FILE *out)
{
    figure(out, "a write: half know", &w->watches.half[0]);
    figure(out, "a write: all know", &w->watches.all[0]);
}

/* ---- policy ---- */

static void
policy_run(struct world *w)
{
    operator_start(w, &(struct operator_pace){ .keys = 48, .every_ns = 100 * SIM_MS });
    world_run(w, end_ns(w));
}

/* ---- restart ---- */

static const enum fault restarts[3] = { FAULT_RESTART_KEPT, FAULT_RESTART_LOST, FAULT_RESTART_OLD };

/* Announce the restart first, so that no node declares the host dead; or kill it. */
static void
stop_one(struct world *w, struct host *h, bool graceful)
{
    if (graceful)
        fault_graceful(w, h);
    else
        fault_crash(w, h);
    while (!w->over && h->restarting)
        world_run(w, w->now_ns + SIM_MS);
}

static void
restart_run(struct world *w)
{
    struct gs_rng *r = &w->faults[FAULT_CRASH];

    operator_start(
        w, &(struct operator_pace){ .keys = 12, .every_ns = 200 * SIM_MS, .own_every_ns = SIM_S });
    for (uint32_t i = 0; !w->over && w->now_ns + 15 * SIM_S <= end_ns(w); i++) {
        struct host *h = draw_up(w, FAULT_CRASH);

        if (!h)
            continue;
        disk_copy(&h->backup, &h->disk);
        world_run(w, w->now_ns + between(r, SIM_S, 4 * SIM_S));
        stop_one(w, h, i % 2 == 0);
        world_run(w, w->now_ns + between(r, 50 * SIM_MS, RESTART_GRACE_MS * SIM_MS - 1));
        w->watches.tag = i % 3;
        fault_restart(w, h, restarts[i % 3]);
        if (host_is_up(h))
            watch_state(w, h->index, GOSSIP_ALIVE, h->boot);
        world_run(w, w->now_ns + 2 * SIM_S);
    }
    world_run(w, end_ns(w));
}

static void
restart_figures(struct world *w, FILE *out)
{
    for (size_t i = 0; i < GS_COUNT(restarts); i++)
        figure(out, fault_name(restarts[i]), &w->watches.all[i]);
    (void)fprintf(out, "  reports of restarts          %" PRIu64 " times\n", w->oracle.restarts);
}

/* ---- churn ---- */

static void
churn_run(struct world *w)
{
    struct gs_rng *r = &w->faults[FAULT_CRASH];

    operator_start(w, &(struct operator_pace){
                          .keys = 12, .every_ns = 500 * SIM_MS, .own_every_ns = 300 * SIM_MS });
    while (!w->over && w->now_ns < end_ns(w)) {
        struct host *h = draw_up(w, FAULT_CRASH);

        if (h) {
            if (chance(r, SIM_PPM / 3))
                fault_leave(w, h);
            else
                fault_crash(w, h);
            world_at(w, w->now_ns + between(r, 2 * SIM_S, 10 * SIM_S), on_restart, h->index,
                     FAULT_RESTART_KEPT);
        }
        world_run(w, w->now_ns + between(r, 100 * SIM_MS, 2 * SIM_S));
    }
    world_run(w, w->now_ns + 11 * SIM_S);
}

/* ---- freeze ---- */

static void
freeze_run(struct world *w)
{
    struct gs_rng *r = &w->faults[FAULT_FREEZE];

    operator_start(
        w, &(struct operator_pace){ .keys = 12, .every_ns = 500 * SIM_MS, .own_every_ns = SIM_S });
    while (!w->over && w->now_ns < end_ns(w)) {
        struct host *h = draw_up(w, FAULT_FREEZE);
        uint64_t longest_ns = (128 * SIM_MS) << gs_rng_below(r, 8); /* up to 16.4 s */

        if (h)
            fault_freeze(w, h, between(r, longest_ns / 4, longest_ns));
        world_run(w, w->now_ns + between(r, 100 * SIM_MS, 2 * SIM_S));
    }
}

/* ---- slow ---- */

#define SLOW_STANDS_NS (16400 * SIM_MS) /* as in the last column of the Lifeguard paper */
#define SLOW_RUNS_NS SIM_S

static void
on_slow(struct world *w, uint64_t index, uint64_t unused)
{
    (void)unused;
    if (w->now_ns + SLOW_STANDS_NS > end_ns(w))
        return;
    fault_freeze(w, &w->hosts[index], SLOW_STANDS_NS);
    world_at(w, w->now_ns + SLOW_STANDS_NS + SLOW_RUNS_NS, on_slow, index, 0);
}

/* A quarter of all nodes is paused almost all the time. In between, their claims about other nodes
 * must not be believed. */
static void
slow_run(struct world *w)
{
    struct gs_rng *r = &w->faults[FAULT_FREEZE];

    for (uint32_t i = w->count - w->count / 4; i < w->count; i++)
        world_at(w, w->now_ns + between(r, 0, SIM_S), on_slow, i, 0);
    world_run(w, end_ns(w));
}

static void
slow_figures(struct world *w, FILE *out)
{
    (void)fprintf(out,
                  "  declared dead: %" PRIu64 " paused nodes, %" PRIu64 " healthy ones; %" PRIu64
                  " healthy ones suspected\n",
                  w->oracle.excused_deaths, w->oracle.false_deaths, w->oracle.suspicions);
}

/* ---- starved ---- */

#define STARVED_RISES_NS (60 * SIM_S) /* the pauses grow to their full length in this time */
#define STARVED_RECOVERS_NS (90 * SIM_S)

/* Lets a host run for a moment, and then pauses it again. Every fourth host waits up to 12 s for
 * the CPU, and the others up to 0.2 s. */
static void
on_starved(struct world *w, uint64_t index, uint64_t unused)
{
    uint64_t age_ns = w->now_ns - w->begun_ns;
    uint64_t percent = age_ns < STARVED_RISES_NS ? 1 + age_ns * 100 / STARVED_RISES_NS : 100;
    uint64_t longest_ns = (index % 4 == 0 ? 120 : 2) * percent * SIM_MS;
    uint64_t pause_ns = between(&w->faults[FAULT_FREEZE], longest_ns / 4, longest_ns);

    (void)unused;
    if (w->now_ns + pause_ns > end_ns(w))
        return;
    fault_freeze(w, &w->hosts[index], pause_ns);
    world_at(w, w->now_ns + pause_ns + 2 * SIM_MS, on_starved, index, 0);
}

/* All nodes are short of CPU, while some records change. None may be declared dead. Afterwards the
 * lag must end, so that a dead node would be detected as fast as before. */
static void
starved_run(struct world *w)
{
    operator_start(
        w, &(struct operator_pace){ .keys = 12, .every_ns = SIM_S, .own_every_ns = 200 * SIM_MS });
    for (uint32_t i = 0; i < w->count; i++)
        world_at(w, w->now_ns, on_starved, i, 0);
    world_run(w, end_ns(w) + STARVED_RECOVERS_NS);
    if (w->oracle.excused_deaths > 0)
        oracle_fail(w, ORACLE_DEATH, "%" PRIu64 " reports of a death", w->oracle.excused_deaths);
    for (uint32_t i = 0; i < w->count; i++) {
        struct gossip_counters n;

        gossip_counters(w->hosts[i].core, &n);
        if (n.lag_ms > 100)
            oracle_fail(w, ORACLE_BOUNDS, "n%" PRIu32 " still has a lag of %" PRIu64 " ms", i,
                        n.lag_ms);
    }
}

/* ---- skew ---- */

static void
skew_run(struct world *w)
{
    struct gs_rng *r = &w->faults[FAULT_CLOCK];

    operator_start(
        w, &(struct operator_pace){ .keys = 12, .every_ns = 100 * SIM_MS, .own_every_ns = SIM_S });
    while (!w->over && w->now_ns < end_ns(w)) {
        struct host *h = draw_up(w, FAULT_CLOCK);
        int64_t by_ms = (int64_t)(UINT64_C(100) << gs_rng_below(r, 28)); /* up to 155 days */

        if (h)
            fault_clock(w, h, chance(r, SIM_PPM / 2) ? by_ms : -by_ms);
        world_run(w, w->now_ns + between(r, 100 * SIM_MS, 2 * SIM_S));
    }
}

/* ---- leave ---- */

static void
leave_run(struct world *w)
{
    struct gs_rng *r = &w->faults[FAULT_LEAVE];

    operator_start(w, &(struct operator_pace){ .keys = 12, .every_ns = SIM_S });
    while (!w->over && w->now_ns < end_ns(w)) {
        struct host *h = draw_up(w, FAULT_LEAVE);

        if (h) {
            fault_leave(w, h);
            watch_state(w, h->index, GOSSIP_LEFT, 0);
            if (chance(r, SIM_PPM / 2))
                world_at(w, w->now_ns + 12 * SIM_S, on_restart, h->index, FAULT_RESTART_KEPT);
        }
        world_run(w, w->now_ns + between(r, 2 * SIM_S, 6 * SIM_S));
    }
    world_run(w, w->now_ns + 13 * SIM_S);
}

static void
leave_figures(struct world *w, FILE *out)
{
    figure(out, "leaves: all know", &w->watches.all[0]);
}

/* ---- forget ---- */

enum forget_role { STAYS, DIES, DIES_AND_RETURNS, LEAVES, LEAVES_AND_RETURNS, FORGET_ROLES };

/* Power off all running machines at once, so that no node remembers who left. */
static void
power_cut(struct world *w, uint64_t unused, uint64_t unused_too)
{
    (void)unused;
    (void)unused_too;
    for (uint32_t i = 0; i < w->count; i++) {
        if (!host_is_up(&w->hosts[i]))
            continue;
        fault_power(w, &w->hosts[i]);
        world_at(w, w->now_ns + 2 * SIM_S, on_restart, i, FAULT_RESTART_KEPT);
    }
}

static void
check_forgotten(struct world *w)
{
    struct gossip_node n;

    for (uint32_t i = 0; i < w->count; i++) {
        if (!host_is_up(&w->hosts[i]))
            continue;
        for (size_t at = 0; gossip_next_node(w->hosts[i].core, &at, &n);) {
            const struct host *s = &w->hosts[world_host_of(w, &n.id)];

            if (!host_is_up(s))
                oracle_fail(w, ORACLE_VIEWS, "%s still lists %s, which left long ago",
                            w->hosts[i].name, s->name);
        }
    }
    if (w->oracle.forgotten == 0)
        oracle_fail(w, ORACLE_VACUOUS, "no member was removed");
}

/* A day in a small mesh. Nodes that were dead for a day or left an hour ago must be removed, and a
 * node that returns later counts as new. */
static void
forget_run(struct world *w)
{
    uint64_t kept_ns[FORGET_ROLES] = {
        [DIES_AND_RETURNS] = DEAD_KEPT_MS * SIM_MS, [LEAVES_AND_RETURNS] = LEFT_KEPT_MS * SIM_MS
    };

    for (uint32_t i = w->seed_hosts; i < w->count; i++) {
        enum forget_role role = (enum forget_role)(1 + (i - w->seed_hosts) % (FORGET_ROLES - 1));

        if (role == DIES || role == DIES_AND_RETURNS)
            fault_crash(w, &w->hosts[i]);
        else
            fault_leave(w, &w->hosts[i]);
        if (kept_ns[role] > 0)
            world_at(w, w->now_ns + kept_ns[role] + 300 * SIM_S, on_restart, i, FAULT_RESTART_LOST);
        world_run(w, w->now_ns + 60 * SIM_S);
    }
    world_at(w, w->now_ns + 20 * 3600 * SIM_S, power_cut, 0, 0);
    world_run(w, end_ns(w));
    if (!w->over)
        check_forgotten(w);
}

static void
forget_figures(struct world *w, FILE *out)
{
    (void)fprintf(out, "  forgotten                    %" PRIu64 " times\n", w->oracle.forgotten);
}

/* ---- the table ---- */

#define FAULT_BIT(name) (1u << FAULT_##name)

const struct scenario scenarios[] = {
    { "calm", "no faults; measures the idle traffic", 32, 60, START_CONVERGED, 1, .rests = true,
      .run = calm_run, .figures = calm_figures },
    { "join", "all nodes start at once with one seed address", 32, 10, START_JOINING, 1,
      .rests = true, .run = join_run, .figures = views_figures },
    { "kill", "processes are killed, with and without ICMP errors; machines lose power", 32, 240,
      START_CONVERGED, 3, .rests = true, .disks = true,
      .faults = FAULT_BIT(CRASH) | FAULT_BIT(POWER) | FAULT_BIT(RESTART_KEPT), .run = kill_run,
      .figures = kill_figures },
    { "partition", "the mesh is split into two halves; both get writes", 32, 90, START_CONVERGED, 3,
      .rests = true, .faults = FAULT_BIT(PARTITION), .run = partition_run,
      .figures = views_figures },
    { "tcp", "two halves can only communicate by TCP; both get writes", 16, 60, START_CONVERGED, 3,
      .rests = true, .faults = FAULT_BIT(CUT_UDP), .run = tcp_run, .figures = tcp_figures },
    { "loss", "20 % packet loss", 32, 60, START_CONVERGED, 3, .rests = true, .false_deaths = true,
      .faults = FAULT_BIT(LOSS), .run = loss_run, .figures = policy_figures },
    { "policy", "writes on different nodes", 32, 30, START_CONVERGED, 3, .rests = true,
      .run = policy_run, .figures = policy_figures },
    { "restart", "announced and other restarts, with the current, an empty or an old disk", 16, 90,
      START_CONVERGED, 3, .rests = true, .disks = true,
      .faults = FAULT_BIT(CRASH) | FAULT_BIT(GRACEFUL) | FAULT_BIT(RESTART_KEPT) |
                FAULT_BIT(RESTART_LOST) | FAULT_BIT(RESTART_OLD),
      .run = restart_run, .figures = restart_figures },
    { "churn", "nodes continuously join and leave", 24, 60, START_CONVERGED, 3, .rests = true,
      .disks = true, .faults = FAULT_BIT(CRASH) | FAULT_BIT(LEAVE) | FAULT_BIT(RESTART_KEPT),
      .run = churn_run },
    { "freeze", "processes are paused for up to 16 s", 32, 90, START_CONVERGED, 3, .rests = true,
      .faults = FAULT_BIT(FREEZE), .run = freeze_run },
    { "slow", "a quarter of the nodes is paused for 16.4 s of every 17.4 s", 32, 104,
      START_CONVERGED, 3, .rests = true, .faults = FAULT_BIT(FREEZE), .run = slow_run,
      .figures = slow_figures },
    { "starved", "all nodes wait for the CPU, a quarter of them for up to 12 s", 64, 120,
      START_CONVERGED, 3, .rests = true, .faults = FAULT_BIT(FREEZE), .run = starved_run },
    { "skew", "wall clocks jump forwards and backwards by up to months", 16, 60, START_CONVERGED, 3,
      .rests = true, .faults = FAULT_BIT(CLOCK), .run = skew_run },
    { "leave", "nodes leave, and some return", 24, 60, START_CONVERGED, 3, .rests = true,
      .disks = true, .faults = FAULT_BIT(LEAVE), .run = leave_run, .figures = leave_figures },
    { "forget", "a day in which nodes die or leave, and some return too late", 6, 93600,
      START_CONVERGED, 2, .rests = true, .disks = true,
      .faults = FAULT_BIT(CRASH) | FAULT_BIT(LEAVE) | FAULT_BIT(POWER) | FAULT_BIT(RESTART_KEPT) |
                FAULT_BIT(RESTART_LOST),
      .run = forget_run, .figures = forget_figures },
    { "limited", "all but three nodes are limited; 256 objects, and two kills", 32, 30,
      START_CONVERGED, 3, .full = 3, .disks = true, .run = limited_run,
      .figures = limited_figures },
    { "relays", "the same, and half of the nodes drop and delay what they relay", 100, 30,
      START_CONVERGED, 3, .full = 3, .disks = true, .run = relays_run, .figures = limited_figures },
    { "group", "like limited, with one invite; then all its nodes lose power at once", 32, 30,
      START_CONVERGED, 3, .full = 3, .group = true, .disks = true, .run = group_run,
      .figures = limited_figures },
    { "crowd", "the ids of one invite hide that a full node is frozen", 203, 30, START_CONVERGED, 3,
      .full = 3, .group = true, .run = crowd_run, .figures = crowd_figures },
    { "chaos", "all faults at once", 32, 30, START_CONVERGED, 3, .rests = true, .disks = true,
      .run = chaos_run },
};
const uint32_t scenario_count = GS_COUNT(scenarios);

const struct scenario *
scenario_find(const char *name)
{
    for (uint32_t i = 0; i < scenario_count; i++) {
        if (strcmp(scenarios[i].name, name) == 0)
            return &scenarios[i];
    }
    return NULL;
}

/* ---- a run ---- */

static void
check_fired(struct world *w)
{
    for (unsigned f = 0; f < FAULTS; f++) {
        if ((w->options.scenario->faults & ~w->options.masked & (1u << f)) &&
            w->tally[f].fired == 0)
            oracle_fail(w, ORACLE_VACUOUS, "no %s happened", fault_name((enum fault)f));
    }
}

struct world *
scenario_run(const struct world_options *o)
{
    const struct scenario *s = o->scenario;
    struct world *w = world_new(o);

    if (s->start == START_CONVERGED)
        start_converged(w);
    w->begun_ns = w->now_ns;
    if (!w->over)
        s->run(w);
    if (!w->over && s->rests)
        rest_run(w);
    if (!w->over)
        ledger_check(w);
    if (!w->over)
        check_fired(w);
    return w;
}

void
scenario_summary(const struct world *w, double wall_s, FILE *out)
{
    (void)fprintf(out,
                  "%s seed %" PRIu64 " nodes %" PRIu32 ": %.1f s virtual in %.2f s, %" PRIu64
                  " events, hash %016" PRIx64,
                  w->options.scenario->name, w->options.seed, w->count, (double)w->now_ns / 1e9,
                  wall_s, w->events, w->trace.hash);
    for (unsigned f = 0; f < FAULTS; f++) {
        if (w->tally[f].fired > 0)
            (void)fprintf(out, ", %s %" PRIu32, fault_name((enum fault)f), w->tally[f].fired);
    }
    if (w->ledger.count > 0)
        (void)fprintf(out, ", writes %zu (%zu acknowledged, %zu listed as conflicts)",
                      w->ledger.count, w->ledger.acknowledged, w->ledger.conflicts);
    if (w->ledger.overflowed > 0)
        (void)fprintf(out, ", %zu too many to list", w->ledger.overflowed);
    if (w->oracle.false_deaths > 0)
        (void)fprintf(out, ", false deaths %" PRIu64, w->oracle.false_deaths);
    if (w->rested_ns != UINT64_MAX)
        (void)fprintf(out, ", at rest after %.2f s", (double)w->rested_ns / 1e9);
    (void)fprintf(out, ": %s\n", w->oracle.failed ? w->oracle.first : "ok");
}
