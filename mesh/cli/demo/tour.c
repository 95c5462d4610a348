/* tour.c - runs the demo from start to end. It starts the cluster, runs the steps, and prints what
 * happened as text or JSON. If asked, it keeps the mesh running until Ctrl-C. Finally it stops all
 * processes and removes their files. */
#include "mesh/cli/demo/tour.h"

#include <limits.h>
#include <stdarg.h>
#include <time.h>
#include <unistd.h>

#include <gossamer/base/json_out.h>

#include "mesh/cli/cli.h"
#include "mesh/cli/demo/query.h"
#include "mesh/cli/demo/steps.h"

#define STEP_MS 5     /* between two checks of a condition */
#define CALM_MS 30000 /* how long the nodes get to become ready again after the last step */
#define RATE 30

/* ---- output ---- */

void
tour_print(const struct tour *t, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    if (!t->o->json && t->error == GS_E_OK)
        (void)vprintf(fmt, ap);
    va_end(ap);
    (void)fflush(stdout);
}

void
tour_command(const struct tour *t, unsigned node, const char *fmt, ...)
{
    va_list ap;

    if (t->o->json || t->error != GS_E_OK)
        return;
    (void)printf("  $ gossamer ");
    va_start(ap, fmt);
    (void)vprintf(fmt, ap);
    va_end(ap);
    if (node > 1)
        (void)printf(" --socket n%u.sock", node);
    tour_print(t, "\n");
}

static void
put_services(const struct cluster *c, struct json_out *j)
{
    char text[GS_ADDR_TEXT];

    json_karr(j, "services");
    for (const struct cluster_process *p = c->processes + c->nodes; p < c->processes + c->count;
         p++) {
        struct gs_addr at = cluster_address(c, p);

        json_obj(j);
        json_kstr(j, "service", p->app->service);
        json_kstr(j, "version", p->app->version);
        (void)snprintf(text, sizeof(text), "n%u", p->node);
        json_kstr(j, "node", p->node == CLUSTER_OUTSIDE ? NULL : text);
        json_kstr(j, "address", gs_addr_text(&at, text));
        json_ku64(j, "pid", (uint64_t)p->pid);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
print_json(struct tour *t, const char *error)
{
    const struct load_count *total = &t->load.total;
    struct gs_hist_sum latency = { 0 };
    GS_BUF_LOCAL(out, 1u << 20);

    gs_hist_sum_add(&latency, &t->load.latency);
    struct json_out j = { &out };
    json_obj(&j);
    json_karr(&j, "demo");
    for (size_t i = 0; i < t->count; i++)
        report_json(&t->results[i], &j);
    json_arr_end(&j);
    json_karr(&j, "nodes");
    for (unsigned i = 1; t->ready_ms > 0 && i <= t->cluster.nodes; i++)
        query_node_json(&t->cluster, i, &j);
    json_arr_end(&j);
    if (t->ready_ms > 0)
        put_services(&t->cluster, &j);
    json_kstr(&j, "dashboard", t->cluster.url);
    json_kobj(&j, "clients");
    json_ku64(&j, "requests", total->offered);
    json_ku64(&j, "failed", total->failed);
    json_kdouble(&j, "p99_ms", (double)gs_hist_quantile_us(&latency, 0.99) / 1000);
    json_obj_end(&j);
    json_kdouble(&j, "ready_ms", t->ready_ms);
    json_ku64(&j, "seed", t->o->seed);
    json_kstr_optional(&j, "error", error);
    json_obj_end(&j);
    GS_ASSERT(!out.failed);
    cli_print_json(t->o->yaml ? CLI_YAML : CLI_JSON, gs_buf_slice(&out));
    (void)fflush(stdout);
}

/* ---- waiting ---- */

void
tour_fail(struct tour *t, gs_err e)
{
    if (t->error == GS_E_OK)
        t->error = e;
}

/* Sleeps, and meanwhile watches for a process that has exited, and for a signal. Signals are
 * blocked and taken only here, so that none arrives between starting a process and recording it. */
void
tour_sleep(struct tour *t, unsigned ms)
{
    uint64_t until_us = cluster_now_us() + ms * 1000u;
    struct timespec step = { .tv_nsec = STEP_MS * 1000000 };

    while (t->error == GS_E_OK) {
        gs_err e = cluster_check(&t->cluster, &t->why);

        if (e != GS_E_OK)
            tour_fail(t, e);
        else if (sigtimedwait(&t->signals, NULL, &step) > 0 || ferror(stdout))
            tour_fail(t, gs_refuse(&t->why, GS_E_CLOSED, "stopped"));
        if (cluster_now_us() >= until_us)
            return;
    }
}

double
tour_wait(struct tour *t, tour_condition condition, unsigned arg, unsigned limit_ms)
{
    uint64_t began = cluster_now_us();

    while (t->error == GS_E_OK && cluster_now_us() - began < limit_ms * 1000u && !condition(t, arg))
        tour_sleep(t, 0);
    return (double)(cluster_now_us() - began) / 1000;
}

/* ---- the tour ---- */

static void
run_step(struct tour *t, const struct step *s)
{
    struct result *r = &t->results[t->count];

    tour_print(t, "\n[%zu/%d] %s\n", t->count + 1, TOUR_STEPS, s->title);
    *r = (struct result){ .step = s->name };
    s->run(t, r, s->v2_percent);
    if (t->error != GS_E_OK)
        return;
    t->count++;
    if (!t->o->json)
        report_print(r);
}

/* Prints how to set up a second terminal for the commands of the tour. Our container image has no
 * shell, so there the commands must come from outside, by `docker exec` or `podman exec`. Both set
 * the host name to the container's ID. */
static void
print_second_terminal(const struct tour *t)
{
    char program[4096] = "", host[HOST_NAME_MAX + 1] = "";
    const char *dir = t->cluster.dir;

    if (access("/bin/sh", F_OK) != 0 && gethostname(host, sizeof(host) - 1) == 0) {
        tour_print(t, "  $ alias gossamer='%s exec -w %s -e GOSSAMER_SOCKET=n1.sock %s gossamer'\n",
                   access("/run/.containerenv", F_OK) == 0 ? "podman" : "docker", dir, host);
        return;
    }
    if (readlink("/proc/self/exe", program, sizeof(program) - 1) > 0 && strrchr(program, '/'))
        *strrchr(program, '/') = '\0';
    tour_print(t, "  $ cd %s\n  $ export GOSSAMER_SOCKET=$PWD/n1.sock PATH=%s:$PATH\n", dir,
               program);
}

static void
start(struct tour *t)
{
    const struct cluster *c = &t->cluster;
    gs_err e = cluster_start(&t->cluster, &t->why);
    struct gs_addr outbound = addresses_get(&c->addresses, 1, PORT_OUTBOUND);

    if (e != GS_E_OK) {
        tour_fail(t, e);
        return;
    }
    load_init(&t->load, &outbound);
    if (!gs_addr_is_loopback(&c->dashboard_listen))
        (void)fprintf(stderr, "gossamer: warning: the dashboard listens on %s without encryption\n",
                      GS_ADDR_TEXT_OF(&c->dashboard_listen));
    tour_print(
        t,
        "%s\n\n"
        "Open that address to watch the demo in the dashboard.\n\n"
        "%u nodes run on this machine, n1 to n%u. Clients ask a triage agent, which asks a\n"
        "specialist, both by A2A. The specialist uses a gRPC search tool, a TCP store and a model\n"
        "with two providers. To try the commands below, begin in a second terminal with:\n",
        c->url, c->nodes, c->nodes);
    print_second_terminal(t);
}

/* Keeps the mesh and its clients running until Ctrl-C. If a process exits during this time, that is
 * reported but does not end the demo, because the user is free to kill any of them. */
static void
stay(struct tour *t)
{
    struct gs_addr outbound = addresses_get(&t->cluster.addresses, 1, PORT_OUTBOUND);
    struct load_count c;

    tour_print(t, "\nThe mesh and its clients keep running until you press Ctrl-C. Try:\n");
    tour_command(t, 1, "edges");
    tour_command(t, 1, "stat model");
    tour_command(t, 1, "cost --by user");
    tour_command(t, 1, "why");
    tour_command(t, 1, "rollout status specialist");
    tour_command(t, 1, "split specialist v1=50 v2=50");
    tour_print(t, "  $ curl -x http://%s http://triage/\n\nThe dashboard is at %s\n",
               GS_ADDR_TEXT_OF(&outbound), t->cluster.url);
    load_start(&t->load, RATE);
    for (; t->error != GS_E_CLOSED; tour_sleep(t, 1000)) {
        if (t->error != GS_E_OK)
            (void)fprintf(stderr, "%s\n", t->why.text);
        t->error = GS_E_OK;
    }
    t->error = GS_E_OK;
    load_stop(&t->load, &c);
}

static int
finish(struct tour *t)
{
    bool kept = GS_ALL(i, t->count, report_kept(&t->results[i]));

    if (t->error != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "demo: %s after %zu of %d steps", t->why.text, t->count,
                        TOUR_STEPS);
    if (t->count > 0)
        tour_print(t, "\n%s\n", kept ? "Every step succeeded." : "A step has failed.");
    return kept ? CLI_GOOD : CLI_REFUSED;
}

/* Removes the GOSSAMER_* variables, which would override the configuration of the nodes. */
static void
clear_environment(void)
{
    char **to = environ;

    for (char **from = environ; *from; from++) {
        if (strncmp(*from, "GOSSAMER_", 9) != 0)
            *to++ = *from;
    }
    *to = NULL;
}

/* Blocks the signals that end the demo, so that tour_sleep() can take them. SIGHUP is left alone if
 * it is ignored, as under nohup. */
static void
block_signals(sigset_t *set)
{
    struct sigaction hup;

    (void)sigemptyset(set);
    (void)sigaddset(set, SIGINT);
    (void)sigaddset(set, SIGTERM);
    (void)sigaddset(set, SIGQUIT);
    if (sigaction(SIGHUP, NULL, &hup) == 0 && hup.sa_handler != SIG_IGN)
        (void)sigaddset(set, SIGHUP);
    (void)sigprocmask(SIG_BLOCK, set, NULL);
    /* If nobody reads the output, tour_sleep() detects the failed write and ends the demo. */
    (void)signal(SIGPIPE, SIG_IGN);
}

int
tour_run(const struct tour_options *o)
{
    struct tour t = {
        .o = o,
        .cluster = { .nodes = o->nodes, .addresses = { .claim = -1 }, .v2_fails = o->v2_fails }
    };
    struct gs_why why = { "" };
    gs_err e;

    t.cluster.dashboard_listen = o->dashboard;
    clear_environment();
    block_signals(&t.signals);
    start(&t);
    if (o->skip && t.error == GS_E_OK)
        steps_skip(&t);
    while (!o->skip && t.error == GS_E_OK && t.count < TOUR_STEPS)
        run_step(&t, &steps[t.count]);
    (void)tour_wait(&t, steps_ready, 0, CALM_MS);
    if (o->json)
        print_json(&t, t.error == GS_E_OK ? NULL : t.why.text);
    if (o->stay && t.error == GS_E_OK)
        stay(&t);
    e = cluster_stop(&t.cluster, &why);
    if (e != GS_E_OK && t.error == GS_E_OK) {
        t.why = why;
        t.error = e;
    }
    cluster_remove_files(&t.cluster);
    load_fini(&t.load);
    return finish(&t);
}
