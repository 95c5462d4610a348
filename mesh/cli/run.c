/* run.c - `gossamer run` starts a node in this process. It loads the configuration, chooses the
 * number of workers and the size of the buffers from the machine's limits, and detaches if needed.
 * It then enters the sandbox, starts the log and the watchdog, and calls node_run(), which returns
 * when the node has stopped. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/contain.h>
#include <gossamer/base/log.h>
#include <gossamer/base/log_queue.h>
#include <gossamer/base/netns.h>
#include <gossamer/base/pulse.h>
#include <gossamer/base/trim.h>

#include "mesh/cli/command.h"
#include "mesh/model/config/config.h"
#include "mesh/features/features.h"
#include "mesh/node/host/build_text.h"
#include "mesh/node/host/confine.h"
#include "mesh/node/host/container.h"
#include "mesh/node/host/crashed_records.h"
#include "mesh/node/host/crashes.h"
#include "mesh/node/host/dir.h"
#include "mesh/node/host/listeners.h"
#include "mesh/node/host/notify.h"
#include "mesh/node/host/watchdog.h"
#include "mesh/node/node_run.h"
#include "mesh/features/kubernetes/parent/wire.h"

/* The most workers that are chosen automatically. A busy node can set proxy.workers higher. */
#define WORKERS_AUTO_MAX 4
#define BUFFER_MIN_MB 8
#define BUFFER_AUTO_MAX_MB 1024

/* Returns the CPU quota of the cgroup in processors, rounded up, or 0 if there is no quota. */
static unsigned
cgroup_processors(void)
{
    FILE *f = fopen("/sys/fs/cgroup/cpu.max", "re");
    uint64_t quota = 0, period = 0;
    unsigned n = 0;

    if (f) {
        if (fscanf(f, "%" SCNu64 " %" SCNu64, &quota, &period) == 2 && period > 0)
            n = (unsigned)((quota + period - 1) / period);
        fclose(f);
        return n;
    }
    f = fopen("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "re"); /* cgroup version 1 */
    if (!f)
        return 0;
    if (fscanf(f, "%" SCNu64, &quota) == 1 && quota > 0 && quota < INT64_MAX) {
        FILE *g = fopen("/sys/fs/cgroup/cpu/cpu.cfs_period_us", "re");

        if (g && fscanf(g, "%" SCNu64, &period) == 1 && period > 0)
            n = (unsigned)((quota + period - 1) / period);
        if (g)
            fclose(g);
    }
    fclose(f);
    return n;
}

static uint32_t
workers_auto(void)
{
    cpu_set_t set;
    unsigned n = sched_getaffinity(0, sizeof(set), &set) == 0 ? (unsigned)CPU_COUNT(&set) : 1;
    unsigned quota = cgroup_processors();

    if (quota > 0 && quota < n)
        n = quota;
    n = GS_MIN(n, WORKERS_AUTO_MAX);
    return n > 0 ? n : 1;
}

/* Returns the default size of the proxy's buffers: half of the container's memory limit, or else an
 * eighth of the machine's memory. A limit above the machine's memory counts as none. Returns 0 if
 * both are unknown. */
static uint32_t
buffer_auto_mb(void)
{
    long pages = sysconf(_SC_PHYS_PAGES);
    uint64_t machine = pages > 0 ? (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
    uint64_t limit = container_memory_bytes("");
    uint64_t bytes = limit > 0 && (machine == 0 || limit < machine) ? limit / 2 : machine / 8;
    uint64_t mb = bytes >> 20 < BUFFER_AUTO_MAX_MB ? bytes >> 20 : BUFFER_AUTO_MAX_MB;

    return bytes == 0 ? 0 : (uint32_t)GS_MAX(mb, BUFFER_MIN_MB);
}

/* Moves the node to the background. It forks twice, so that the node becomes a child of the service
 * manager. In the node's process, it returns CLI_GO_ON, and *report is a pipe for report_code().
 * The original process waits for that code, and returns it. */
static int
detach(int *report)
{
    char code;
    int ends[2];
    pid_t child = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;

    if (child < 0)
        return cli_fail(CLI_REFUSED, NULL, "cannot start a process: %s", strerror(errno));
    if (child == 0 && (setsid() < 0 || fork() != 0))
        _exit(0);
    close(ends[child == 0 ? 0 : 1]);
    if (child == 0) {
        *report = ends[1];
        return CLI_GO_ON;
    }
    (void)waitpid(child, NULL, 0);
    if (read(ends[0], &code, 1) == 1)
        return code;
    return cli_fail(CLI_REFUSED, "gossamer check", "the new process ended before it was ready");
}

static void
report_code(int *report, char code)
{
    if (*report < 0)
        return;
    (void)!write(*report, &code, 1);
    close(*report);
    *report = -1;
}

struct start {
    const struct config *config;
    int report; /* the pipe from detach(), or -1 */
};

/* Called once the state directory is locked. It starts recording crashes, and has the watchdog
 * watch this thread. Both must begin this early, because a record in mesh.state can crash or hang
 * the node before its event loop runs. */
static void
on_locked(void *arg)
{
    const struct start *s = arg;

    crashes_open(s->config->state_dir);
    gs_pulse_set("control", GS_PULSE_WORK);
}

static void
on_started(void *arg)
{
    struct start *s = arg;

    crashes_open(s->config->state_dir);
    report_code(&s->report, CLI_GOOD);
    gs_trim();
}

/* Sends the first error of the configuration to the running node, so that `systemctl status` and
 * `gossamer check` can show why the reload failed. Without a valid configuration, that node can be
 * found only through the unit's state directory. */
static void
report_bad_config(const struct cli_config *options)
{
    const char *dir = getenv("STATE_DIRECTORY");
    GS_PROBLEMS_LOCAL(problems);
    struct cli_answer answer;
    struct gs_slice rest, line;
    GS_BUF_LOCAL(text, 8192);
    struct gs_why why;
    char path[128];

    if (!dir || !node_dir_socket(dir, path, sizeof(path)))
        return;
    config_free(cli_config_load(options, &problems));
    for (size_t i = 0; i < problems.count && text.len == 0; i++) {
        if (problems.items[i].severity == GS_SEV_ERROR)
            gs_problem_print(&problems.items[i], &text);
    }
    rest = gs_buf_slice(&text);
    if (gs_slice_cut(&rest, '\n', &line) &&
        cli_http(path, "POST", "/api/v1/takeover/failed", line, 2000, &answer, &why) == GS_E_OK)
        gs_buf_fini(&answer.body);
}

/* For tests, GOSSAMER_ABORT turns what a node would survive into a crash: every failed assertion,
 * and every system call that the sandbox refuses. With the value `assertions`, it does only the
 * former, because the libraries of an untested distribution may try calls that they do not need. */
static bool
aborts_on(const char *what)
{
    const char *value = getenv("GOSSAMER_ABORT");

    return value && value[0] && (strcmp(value, "assertions") != 0 || strcmp(value, what) == 0);
}

/* Runs the node with the threads of the log and the watchdog around it. */
static gs_err
run_watched(struct config *c, const struct node_run_options *o, struct gs_why *why)
{
    gs_err e;

    gs_log_queue_start();
    crashed_records_load(c->state_dir, build_identity());
    watchdog_start(o->has_parent ? WATCHDOG_LIMIT_MS : 0);
    e = node_run(c, o, why);
    /* Closing the node's loop has restored the default action of SIGHUP, so ignore it again. */
    signal(SIGHUP, SIG_IGN);
    crashes_close();
    gs_log_queue_flush();
    watchdog_stop();
    return e;
}

static int
run_node(struct config *c, const struct cli_config *options, struct node_run_options o)
{
    struct listeners sockets = { NULL };
    GS_PROBLEMS_LOCAL(ignored);
    struct config_opts source;
    struct gs_why why = { "" };
    GS_ARENA_LOCAL(arena, 1024);
    struct notify notify;
    int code = CLI_GOOD;
    gs_err e;

    /* cli_config_need() has already printed any problems with the options. */
    (void)cli_config_opts(options, &arena, &source, &ignored);
    gs_log_setup(c->log.level, c->log.format);
    listeners_add_activated(&sockets, notify_init(&notify));
    source.starts = false; /* it is for reloads */
    o.features = all_features;
    o.source = &source;
    o.notify = &notify;
    o.sockets = &sockets;
    if (o.one_thread)
        o.workers = 1;
    else
        o.workers = c->proxy.workers > 0 ? c->proxy.workers : workers_auto();
    o.buffer_mb = buffer_auto_mb();
    o.ends_container = container_ends_with("", getpid());
    if (!aborts_on("assertions"))
        gs_contain_start();
    gs_trim_large_buffers();
    e = confine_start(c, aborts_on("system calls") ? CONFINE_CRASH : CONFINE_FAIL, &why);
    if (e == GS_E_OK)
        e = run_watched(c, &o, &why);
    if (e != GS_E_OK)
        code = cli_fail(CLI_REFUSED, NULL, "cannot %s node %s: %s",
                        o.take_over ? "take over" : "start", c->node, why.text);
    listeners_fini(&sockets);
    return code;
}

/* Connects to the parent process of `gossamer pods run`. This process also renames itself, because
 * the parent has executed /proc/self/exe, and `top` would show "exe". */
static int
attach_to_parent(void)
{
    if (fcntl(PARENT_CHANNEL_FD, F_GETFD) < 0 || fcntl(PARENT_SOCKETS_FD, F_GETFD) < 0)
        return cli_fail(CLI_USAGE, "gossamer pods run", "--pods needs a parent process");
    (void)prctl(PR_SET_NAME, "gossamer");
    gs_netns_attach(PARENT_SOCKETS_FD);
    return CLI_GO_ON;
}

static struct {
    struct cli_config config;
    struct node_run_options run;
    uint32_t threads;
    bool detaches;
} given;

static const struct cli_option run_options[] = {
    CLI_CONFIG_OPTIONS(given.config),
    { 0, "take-over", CLI_SWITCH, &given.run.take_over, NULL, "replace the running process" },
    { 0, "detach", CLI_SWITCH, &given.detaches, NULL, "go to the background once started" },
    { 0, "threads", CLI_VALUE, &given.threads, "N", "1: run everything on one thread",
      CLI_NUMBER(1, 1) },
    { 0, "pods", CLI_SWITCH, &given.run.has_parent, NULL, "only for gossamer pods run" },
    { 0, "allow-faults", CLI_SWITCH, &given.run.faults, NULL, "allow gossamer debug block" },
};

static int
run(struct invocation *in GS_UNUSED)
{
    struct start start = { .report = -1 };
    struct node_run_options o = given.run;
    struct config *c;
    int code = CLI_GO_ON;

    cli_ignore_signals();
    if (o.has_parent)
        code = attach_to_parent();
    given.config.starts = !o.take_over;
    if (code == CLI_GO_ON)
        code = cli_config_need(&given.config, &c);
    if (code == CLI_REFUSED && o.take_over)
        report_bad_config(&given.config);
    if (code != CLI_GO_ON)
        return code;
    start.config = c;
    o.locked = on_locked;
    o.started = on_started;
    o.arg = &start;
    o.one_thread = given.threads == 1;
    /* systemd sets MAINPID for ExecReload. That command must exit, so the new node detaches. */
    if (given.detaches || (o.take_over && getenv("MAINPID")))
        code = detach(&start.report);
    if (code == CLI_GO_ON)
        code = run_node(c, &given.config, o);
    report_code(&start.report, CLI_REFUSED);
    config_free(c);
    return code;
}

const struct command cmd_run = {
    .name = "run",
    .summary = "run a node",
    .help = "Run a node in the foreground. SIGTERM or Ctrl-C stops it after the requests in\n"
            "flight, which have timeouts.drain to end; a second one stops it at once. SIGHUP\n"
            "reloads the configuration file. Without -c, that is /etc/gossamer/gossamer.yaml\n"
            "for root, and ~/.config/gossamer/gossamer.yaml for other users, if it exists.\n\n"
            "--take-over changes the version or the settings of a running node. No request\n"
            "fails: the old process finishes those in flight, and then exits. If the new one\n"
            "cannot start, the old one goes on. With systemd, use systemctl reload gossamer.\n"
            "The main process of a container refuses a take-over from inside the container.",
    .example = "gossamer run -c gossamer.yaml",
    CLI_OPTIONS(run_options),
    .shared = CLI_NEITHER,
    .run = run,
};
