/* cluster.c - starts, watches and stops the processes of the demo, which all run this same binary.
 * It writes a configuration for each node into a temporary directory, where each process also has
 * its log. The services start first, then the nodes, and the dashboard last. */
#include "mesh/cli/demo/cluster.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/rng.h>

#include "mesh/cli/cli.h"
#include "mesh/model/config/config.h"

/* A process gets SIGKILL if it still runs this long after SIGTERM. Nodes drain for at most 1 s. */
#define STOP_US 30000000
#define LISTEN_MS 60000
#define LOG_SHOWN_BYTES 2000
#define WORDS_MAX 16
#define LINE_BYTES 512
#define MODEL "--role=model --context=2000"
#define TOOLS "--call=grpc:search --call=tcp:store:6379 --call=model:model"

/* The services of the demo, and the nodes that run them. They are placed so that any node may fail
 * except n1, which has the clients and the store. A node identifies a caller by the outbound port
 * that it uses. Both versions of the specialist use 9012, but no node runs both, so the port
 * identifies the version, too. */
static const struct cluster_app apps[CLUSTER_APPS] = {
    { "triage", "v1", "protocol: http", 9001, 9011, "23", "--latency=0 --call=a2a:specialist" },
    { "specialist", "v1", "protocol: http", 9002, 9012, "14", "--latency=6ms " TOOLS },
    { "specialist", "v2", "protocol: http", 9003, 9012, "2356789", "--latency=0 " TOOLS },
    { "search", "v1", "protocol: grpc", 9004, 0, "125", "--latency=2ms --role=tool" },
    { "store", "v1", "protocol: tcp\n  port: 6379", 9005, 0, "1", "--role=store" },
    { "model", "primary-llm", NULL, 9006, 0, "", "--latency=8ms " MODEL, "acme-ai" },
    { "model", "backup-llm", NULL, 9007, 0, "", "--latency=14ms " MODEL, "globex-ai" },
};

/* ---- files ---- */

struct cluster_path
cluster_path(const struct cluster *c, const char *fmt, ...)
{
    struct cluster_path path;
    char name[64];

    GS_FORMAT_ARGS(name, sizeof(name), fmt);
    GS_ASSERT(strlen(c->dir) + 1 + strlen(name) < sizeof(path.text));
    (void)snprintf(path.text, sizeof(path.text), "%.79s/%.27s", c->dir, name);
    return path;
}

struct cluster_path
cluster_socket(const struct cluster *c, unsigned node)
{
    return cluster_path(c, "n%u.sock", node);
}

static struct cluster_path
log_of(const struct cluster *c, const struct cluster_process *p)
{
    if (p->node == 0 || p->node == CLUSTER_OUTSIDE)
        return cluster_path(c, "%s.log", p->app ? p->app->version : "dashboard");
    return p->app ? cluster_path(c, "%s-%s-n%u.log", p->app->service, p->app->version, p->node)
                  : cluster_path(c, "n%u.log", p->node);
}

gs_err
cluster_write(const char *path, struct gs_slice text, struct gs_why *why)
{
    FILE *f = fopen(path, "we");
    bool written = f && fwrite(text.ptr, 1, text.len, f) == text.len;

    written = f && fclose(f) == 0 && written;
    return written ? GS_E_OK
                   : gs_refuse(why, GS_E_IO, "cannot write %s: %s", path, strerror(errno));
}

static gs_err
make_dir(struct cluster *c, struct gs_why *why)
{
    const char *parent = getenv("TMPDIR");
    char key[CONFIG_KEY_TEXT + 1];
    uint8_t bytes[CONFIG_KEY_BYTES];

    if (!parent || !parent[0] || strlen(parent) > 56) /* sockets need short paths */
        parent = "/tmp";
    (void)snprintf(c->dir, sizeof(c->dir), "%s/gossamer-demo-XXXXXX", parent);
    if (!mkdtemp(c->dir)) {
        c->dir[0] = '\0';
        return gs_refuse(why, GS_E_IO, "cannot create a directory in %s: %s", parent,
                         strerror(errno));
    }
    gs_random_bytes(bytes, sizeof(bytes));
    config_key_text(bytes, key);
    return cluster_write(cluster_path(c, "gossip.key").text, gs_slice_str(key), why);
}

static int
remove_one(const char *path, const struct stat *st GS_UNUSED, int kind, struct FTW *at GS_UNUSED)
{
    (void)(kind == FTW_DP ? rmdir(path) : unlink(path));
    return 0;
}

void
cluster_remove_files(struct cluster *c)
{
    if (c->dir[0])
        (void)nftw(c->dir, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
    addresses_release(&c->addresses);
}

/* ---- a node's configuration ---- */

static void
put_address(const struct cluster *c, struct gs_buf *out, const char *key, unsigned node,
            uint16_t port)
{
    struct gs_addr a = addresses_get(&c->addresses, node, port);

    (void)gs_buf_printf(out, "%s%s", key, GS_ADDR_TEXT_OF(&a));
}

static void
put_services(const struct cluster *c, unsigned node, struct gs_buf *out)
{
    (void)gs_buf_put_str(out, "external:\n- name: model\n  targets:");
    for (unsigned i = 0; i < CLUSTER_APPS; i++) {
        if (!apps[i].provider)
            continue;
        (void)gs_buf_printf(out, "\n  - name: %s", apps[i].provider);
        put_address(c, out, "\n    url: http://", CLUSTER_OUTSIDE, apps[i].port);
    }
    (void)gs_buf_put_str(out, "\nservices:\n");
    for (unsigned i = c->nodes; i < c->count; i++) {
        const struct cluster_app *app = c->processes[i].app;

        if (c->processes[i].node != node)
            continue;
        (void)gs_buf_printf(out, "- name: %s\n  %s", app->service, app->declared);
        if (app->outbound)
            put_address(c, out, "\n  outbound: ", node, app->outbound);
        put_address(c, out, "\n  instances:\n  - address: ", node, app->port);
        (void)gs_buf_printf(out,
                            "\n    labels: { version: %s }\n"
                            "    health: { %sinterval: 1s, timeout: 30s }\n",
                            app->version, app->outbound ? "http: /healthz, " : "");
    }
}

static gs_err
write_config(const struct cluster *c, unsigned node, struct gs_why *why)
{
    GS_BUF_LOCAL(out, 65536);

    (void)gs_buf_printf(&out, "node: n%u\nstate_dir: \"%s/n%u\"\n", node, c->dir, node);
    put_address(c, &out, "proxy: { workers: 1, outbound: ", node, PORT_OUTBOUND);
    put_address(c, &out, ", inbound: ", node, PORT_INBOUND);
    put_address(c, &out, " }\ngossip:\n  bind: ", node, PORT_GOSSIP);
    (void)gs_buf_printf(&out, "\n  key_file: \"%s/gossip.key\"\n", c->dir);
    /* The first node creates the mesh, and the others join it. */
    if (node > 1) {
        put_address(c, &out, "  join: [", 1, PORT_GOSSIP);
        (void)gs_buf_put_str(&out, "]\n");
    }
    put_address(c, &out, "admin:\n  listen: ", node, PORT_ADMIN);
    (void)gs_buf_printf(&out, "\n  socket: \"%s\"\ntimeouts: { drain: 1s, connect: 10s }\n",
                        cluster_socket(c, node).text);
    put_services(c, node, &out);
    GS_ASSERT(!out.failed);
    return cluster_write(cluster_path(c, "n%u.yaml", node).text, gs_buf_slice(&out), why);
}

/* ---- processes ---- */

struct cluster_process *
cluster_node(struct cluster *c, unsigned node)
{
    GS_ASSERT(node >= 1);
    GS_ASSERT(node <= c->nodes);
    return &c->processes[node - 1];
}

struct cluster_process *
cluster_last(struct cluster *c, const char *version)
{
    for (unsigned i = c->count; i-- > c->nodes;) {
        if (strcmp(c->processes[i].app->version, version) == 0)
            return &c->processes[i];
    }
    GS_UNREACHABLE("every version runs on one of the first three nodes");
}

struct gs_addr
cluster_address(const struct cluster *c, const struct cluster_process *p)
{
    return addresses_get(&c->addresses, p->node, p->app ? p->app->port : PORT_OUTBOUND);
}

unsigned
cluster_running(const struct cluster *c)
{
    unsigned running = 0;

    for (unsigned i = 0; i < c->nodes; i++)
        running += c->processes[i].pid > 0;
    return running;
}

/* Runs in the child after fork(), and executes this binary with its output in the log. It may call
 * only what POSIX allows between fork and exec. */
GS_NORETURN static void
become(const char *log, char *const *argv, pid_t parent)
{
    int in = open("/dev/null", O_RDONLY | O_CLOEXEC);
    int out = open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    bool is_redirected;
    sigset_t none;

    (void)sigemptyset(&none);
    (void)signal(SIGPIPE, SIG_DFL);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    /* With a process group of its own, the child does not get Ctrl-C. Only the demo does, and it
     * then stops its processes in order. */
    (void)setpgid(0, 0);
    is_redirected = dup2(in, 0) == 0 && dup2(out, 1) == 1 && dup2(out, 2) == 2;
    if (is_redirected && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent)
        (void)execv("/proc/self/exe", argv);
    _exit(127);
}

/* Builds the command line of a service in `line`, and splits it at its blanks. argv points into
 * `line`. */
static void
service_words(const struct cluster *c, const struct cluster_process *p, char line[LINE_BYTES],
              const char *argv[WORDS_MAX])
{
    struct gs_addr at = cluster_address(c, p);
    struct gs_addr outbound = addresses_get(&c->addresses, p->node, p->app->outbound);
    size_t n = 0;
    int len =
        snprintf(line, LINE_BYTES, "gossamer demo serve --name=%s --version=%s --listen=%s %s",
                 p->app->service, p->app->version, GS_ADDR_TEXT_OF(&at), p->app->options);

    if (p->app->outbound)
        len += snprintf(line + len, LINE_BYTES - (size_t)len, " --node=n%u --via=%s", p->node,
                        GS_ADDR_TEXT_OF(&outbound));
    if (c->v2_fails && strcmp(p->app->version, "v2") == 0)
        len += snprintf(line + len, LINE_BYTES - (size_t)len, " --status=500");
    GS_ASSERT(len < LINE_BYTES);
    while (line && n < WORDS_MAX - 1)
        argv[n++] = strsep(&line, " ");
    argv[n] = NULL;
}

gs_err
cluster_start_process(struct cluster *c, struct cluster_process *p, struct gs_why *why)
{
    struct cluster_path config = cluster_path(c, "n%u.yaml", p->node), log = log_of(c, p);
    const char *argv[WORDS_MAX] = { "gossamer", "run", "--allow-faults", "-c", config.text };
    struct cluster_path socket = cluster_socket(c, 1);
    char line[LINE_BYTES], text[GS_ADDR_TEXT];
    const char *listen = gs_addr_text(&c->dashboard_listen, text);
    const char *dashboard[] = { "gossamer", "dashboard", "--socket", socket.text,
                                "--listen", listen,      NULL };
    pid_t parent = getpid();

    GS_ASSERT(p->pid == 0);
    if (p->app)
        service_words(c, p, line, argv);
    else if (p == &c->dashboard)
        memcpy(argv, dashboard, sizeof(dashboard));
    p->started_us = cluster_now_us();
    p->pid = fork();
    if (p->pid == 0)
        become(log.text, (char *const *)(uintptr_t)argv, parent);
    if (p->pid > 0)
        return GS_E_OK;
    p->pid = 0;
    return gs_refuse(why, GS_E_IO, "cannot start a process: %s", strerror(errno));
}

static void
print_log(const char *path)
{
    char text[LOG_SHOWN_BYTES];
    FILE *f = fopen(path, "re");
    size_t n;

    if (!f)
        return;
    if (fseek(f, -LOG_SHOWN_BYTES, SEEK_END) != 0)
        rewind(f); /* the log is shorter than that, so print all of it */
    n = fread(text, 1, sizeof(text), f);
    (void)fclose(f);
    (void)fprintf(stderr, "...\n%.*s", (int)n, text);
}

/* Marks the process as ended, and returns an error that describes how it ended. The error calls the
 * process by the name of its log, such as "n3" or "specialist-v2-n5". */
static gs_err
exited(struct cluster *c, struct cluster_process *p, int status, struct gs_why *why)
{
    struct cluster_path log = log_of(c, p);
    const char *name = log.text + strlen(c->dir) + 1;
    int len = (int)strcspn(name, ".");

    p->pid = 0;
    if (WIFSIGNALED(status))
        return gs_refuse(why, GS_E_IO, "%.*s was ended by signal %d", len, name, WTERMSIG(status));
    print_log(log.text);
    return gs_refuse(why, GS_E_IO, "%.*s exited with status %d", len, name, WEXITSTATUS(status));
}

gs_err
cluster_check(struct cluster *c, struct gs_why *why)
{
    int status;

    for (unsigned i = 0; i <= c->count; i++) {
        struct cluster_process *p = i < c->count ? &c->processes[i] : &c->dashboard;

        if (p->pid > 0 && waitpid(p->pid, &status, WNOHANG) == p->pid)
            return exited(c, p, status, why);
    }
    return GS_E_OK;
}

void
cluster_kill(struct cluster_process *p)
{
    if (p->pid > 0) {
        (void)kill(p->pid, SIGKILL);
        (void)waitpid(p->pid, NULL, 0);
    }
    p->pid = 0;
}

/* ---- start and stop ---- */

static void
list_processes(struct cluster *c)
{
    for (unsigned node = 1; node <= c->nodes; node++)
        c->processes[c->count++] = (struct cluster_process){ .node = node };
    for (unsigned i = 0; i < CLUSTER_APPS; i++) {
        if (!apps[i].declared)
            c->processes[c->count++] =
                (struct cluster_process){ .app = &apps[i], .node = CLUSTER_OUTSIDE };
        for (const char *n = apps[i].nodes; *n && (unsigned)(*n - '0') <= c->nodes; n++)
            c->processes[c->count++] =
                (struct cluster_process){ .app = &apps[i], .node = (unsigned)(*n - '0') };
    }
}

/* Waits until the log of the process has a line with this text, and copies that line. Such a line
 * shows that the process is ready. */
static gs_err
wait_for_line(struct cluster *c, struct cluster_process *p, const char *text, char *line, int size,
              struct gs_why *why)
{
    uint64_t until_us = cluster_now_us() + LISTEN_MS * 1000;
    gs_err e;

    while ((e = cluster_check(c, why)) == GS_E_OK) {
        FILE *f = fopen(log_of(c, p).text, "re");
        bool found = false;

        while (f && !found && fgets(line, size, f))
            found = strstr(line, text) && strchr(line, '\n');
        if (f)
            (void)fclose(f);
        if (found)
            break;
        if (cluster_now_us() > until_us)
            return gs_refuse(why, GS_E_TIMEOUT, "%s has no line with \"%s\"", log_of(c, p).text,
                             text);
        (void)usleep(2000);
    }
    line[e == GS_E_OK ? strcspn(line, "\n") : 0] = '\0';
    return e;
}

static gs_err
start_dashboard(struct cluster *c, struct gs_why *why)
{
    uint64_t until_us = cluster_now_us() + LISTEN_MS * 1000;
    struct cli_answer answer = { 0 };
    gs_err e;

    while ((e = cluster_check(c, why)) == GS_E_OK && cluster_now_us() < until_us &&
           cli_http(cluster_socket(c, 1).text, "GET", "/api/v1/version", GS_SLICE_NONE, LISTEN_MS,
                    &answer, why) != GS_E_OK)
        (void)usleep(2000);
    gs_buf_fini(&answer.body);
    if (e == GS_E_OK)
        e = cluster_start_process(c, &c->dashboard, why);
    return e == GS_E_OK ? wait_for_line(c, &c->dashboard, "#token=", c->url, sizeof(c->url), why)
                        : e;
}

gs_err
cluster_start(struct cluster *c, struct gs_why *why)
{
    uint16_t ports[4 + 2 * CLUSTER_APPS] = { PORT_OUTBOUND, PORT_INBOUND, PORT_GOSSIP, PORT_ADMIN };
    size_t count = 4;
    char line[LINE_BYTES];
    gs_err e;

    (void)umask(077); /* for the key and the sockets */
    for (unsigned i = 0; i < CLUSTER_APPS; i++) {
        ports[count++] = apps[i].port;
        if (apps[i].outbound)
            ports[count++] = apps[i].outbound;
    }
    list_processes(c);
    e = addresses_find(&c->addresses, ports, count, why);
    if (e == GS_E_OK)
        e = make_dir(c, why);
    for (unsigned node = 1; e == GS_E_OK && node <= c->nodes; node++)
        e = write_config(c, node, why);
    for (unsigned i = c->nodes; e == GS_E_OK && i < c->count; i++)
        e = cluster_start_process(c, &c->processes[i], why);
    /* Wait until the services listen before the nodes start. A node whose first health check fails
     * would check again only after a second. */
    for (unsigned i = c->nodes; e == GS_E_OK && i < c->count; i++)
        e = wait_for_line(c, &c->processes[i], " listens on ", line, sizeof(line), why);
    for (unsigned i = 0; e == GS_E_OK && i < c->nodes; i++)
        e = cluster_start_process(c, &c->processes[i], why);
    return e == GS_E_OK ? start_dashboard(c, why) : e;
}

/* Ends processes [from, to) and waits for them. */
static gs_err
stop(struct cluster *c, unsigned from, unsigned to, struct gs_why *why)
{
    uint64_t until_us = cluster_now_us() + STOP_US;
    gs_err e = GS_E_OK;

    for (unsigned i = from; i < to; i++) {
        if (c->processes[i].pid > 0)
            (void)kill(c->processes[i].pid, SIGTERM);
    }
    for (unsigned i = from; i < to; i++) {
        struct cluster_process *p = &c->processes[i];
        int status = 0;

        while (p->pid > 0 && waitpid(p->pid, &status, WNOHANG) == 0) {
            if (cluster_now_us() > until_us)
                (void)kill(p->pid, SIGKILL);
            (void)usleep(2000);
        }
        if (p->pid > 0 && status != 0 && !(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM))
            e = exited(c, p, status, why);
        p->pid = 0;
    }
    return e;
}

gs_err
cluster_stop(struct cluster *c, struct gs_why *why)
{
    /* Stop the nodes first, so that the services still respond while the nodes drain. */
    gs_err nodes = stop(c, 0, c->nodes, why);
    gs_err services = stop(c, c->nodes, c->count, why);

    cluster_kill(&c->dashboard); /* it has nothing to save */
    return nodes == GS_E_OK ? services : nodes;
}
