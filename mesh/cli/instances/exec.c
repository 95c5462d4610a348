/* exec.c - `gossamer exec` runs a command as a service. Start reading at run().
 *
 *     register the caller, and the instance ─▶ run the command ─▶ deregister both
 *                                               └─ SIGTERM: deregister the instance, wait for its
 *                                                  requests, then pass the signal on
 *
 * There are two registrations. The *caller* gives the command's own calls their identity, and the
 * *instance* receives requests. They are separate because an instance that is leaving still calls
 * other services. Both have a lease (lease.h), so the node removes them if this process cannot. */
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/base64.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/listener.h>
#include <gossamer/limits/api.h>

#include "mesh/cli/command.h"
#include "mesh/node/instances/lease.h"

#define WAIT_MS 60000 /* the longest wait for a node that reloads, or for the instance to drain */
#define TURN_MS 100 /* how often signals are handled while this process waits for something else */
#define PAUSE_MAX_MS 2000 /* between two looks at a command that listens, but is not healthy */
#define SECRET_BYTES 18

/* The exit codes of env(1), which few commands use themselves. */
enum { EXIT_NOT_STARTED = 125, EXIT_CANNOT_RUN = 126, EXIT_NOT_FOUND = 127 };

static struct {
    const char *service, *ns, *protocol, *health;
    uint32_t port;
    struct cli_texts labels, health_statuses;
} given;

struct wrapper {
    struct ask *ask;
    /* The bodies of the two registrations. Without --port, only `caller` is registered. */
    struct gs_slice caller, instance;
    struct gs_addr address; /* of the instance */
    enum { INSTANCE_NONE, INSTANCE_STARTING, INSTANCE_READY, INSTANCE_LEAVING } state;
    uint64_t look_ms, pause_ms; /* when to ask next whether it is healthy, and the pause before */
    uint64_t leave_by_ms;
    int held_signal; /* the signal to pass to the command once the instance has left; 0: none */
    pid_t child;
    struct lease_port port;
};

static uint64_t
now_ms(void)
{
    return gs_clock_ns() / 1000000;
}

/* ---- the registrations ---- */

static void
put_labels(struct json_out *j, struct gs_arena *a)
{
    json_kobj(j, "labels");
    for (size_t i = 0; i < given.labels.count; i++) {
        struct gs_slice value = gs_slice_str(given.labels.items[i]), name;

        (void)gs_slice_cut(&value, '=', &name);
        json_kslice(j, gs_arena_strdup(a, name), value);
    }
    json_obj_end(j);
}

/* Builds the JSON of one of the command's two registrations. With an `address`, it registers the
 * instance that receives requests there. If `address` is NULL, it registers the command as a caller
 * of other services. */
static struct gs_slice
registration_of(struct gs_arena *a, const struct lease *l, const char *address)
{
    GS_BUF_LOCAL(out, ADMIN_BODY_MAX);

    struct json_out j = { &out };
    json_obj(&j);
    json_kstr(&j, "name", given.service);
    json_kstr_optional(&j, "namespace", given.ns);
    json_kobj(&j, "identity");
    json_ku64(&j, "uid", l->uid);
    json_obj_end(&j);
    json_kobj(&j, "exec");
    json_kstr(&j, "lease", gs_arena_printf(a, "%llu", (unsigned long long)l->id));
    json_ku64(&j, "port", l->port);
    json_kstr(&j, "cgroup", gs_arena_printf(a, "%llu", (unsigned long long)l->cgroup));
    json_ku64(&j, "started", l->started_ms);
    json_kbool(&j, "run", given.port == 0);
    put_labels(&j, a);
    json_obj_end(&j);
    if (address) {
        json_ku64(&j, "port", 80);
        json_kstr(&j, "protocol", given.protocol ? given.protocol : "http");
        json_karr(&j, "instances");
        json_obj(&j);
        json_kstr(&j, "address", address);
        put_labels(&j, a);
        json_kobj(&j, "health");
        json_kstr_optional(&j, "http", given.health);
        if (given.health_statuses.count > 0) {
            json_karr(&j, "status");
            for (size_t i = 0; i < given.health_statuses.count; i++)
                json_str(&j, given.health_statuses.items[i]);
            json_arr_end(&j);
        }
        json_obj_end(&j);
        json_obj_end(&j);
        json_arr_end(&j);
    }
    json_obj_end(&j);
    return gs_arena_copy(a, gs_buf_slice(&out));
}

/* Sets the lease's port to that of `fd`, and the user and the cgroup of this process as the node
 * will find them for the command's sockets. Returns false if they are not known. */
static bool
find_self(int fd, struct lease *l)
{
    struct gs_owner self = GS_OWNER_NONE;
    struct gs_addr loopback = { 0 };

    if (fd >= 0 && gs_listen_addr(fd, &loopback) == GS_E_OK)
        self = gs_listen_owner(&loopback, gs_listen_device(&loopback));
    l->uid = self.uid;
    l->cgroup = self.cgroup;
    l->port = loopback.port;
    return self.uid != GS_UID_NONE;
}

static gs_err
post(struct wrapper *w, const char *what, struct gs_slice body, unsigned wait_ms,
     struct gs_why *why)
{
    char path[64];

    (void)snprintf(path, sizeof(path), "/api/v1/%s?wait=%ums", what, wait_ms);
    return ask_try(w->ask, "POST", path, body, ASK_MS, why);
}

/* Does the result of a request suggest that the node is reloading? A node that is being replaced
 * refuses the request, or closes the connection. */
static bool
is_reloading(const struct wrapper *w, gs_err e)
{
    return e == GS_E_OK ? w->ask->status == 503 : e == GS_E_IO || e == GS_E_MALFORMED;
}

/* Sends a registration, and repeats it while the node reloads. Returns false after printing an
 * error. */
static bool
add(struct wrapper *w, struct gs_slice body)
{
    uint64_t end_ms = now_ms() + WAIT_MS;
    struct gs_why why = { "" };
    gs_err e = post(w, "register", body, 0, &why);

    while (is_reloading(w, e) && now_ms() < end_ms) {
        (void)usleep(TURN_MS * 1000);
        e = post(w, "register", body, 0, &why);
    }
    if (e != GS_E_OK)
        (void)cli_unreachable(e, w->ask->socket, &why);
    return e == GS_E_OK && ask_result(w->ask) == CLI_GO_ON;
}

/* Deregisters without waiting. A failure is harmless, because the node also removes the
 * registration when it finds that the lease has ended. */
static void
remove_at_once(struct wrapper *w, struct gs_slice body)
{
    (void)post(w, "deregister", body, 0, &(struct gs_why){ "" });
}

/* ---- the command's environment ---- */

static const char *
variable(const char *name)
{
    const char *value = getenv(name);

    return value && value[0] ? value : NULL;
}

/* Sets both no_proxy and NO_PROXY to the same list, because clients differ in which spelling they
 * prefer. The list has the hosts that were in either variable, and localhost. "*" is dropped,
 * because it would make the command bypass the proxy, and so the mesh. */
static void
set_no_proxy(struct gs_arena *a)
{
    const char *lower = variable("no_proxy"), *upper = variable("NO_PROXY"), *list = ",";
    struct gs_slice host, rest = GS_ARENA_SLICE(a, "%s,%s,localhost,127.0.0.1", lower ? lower : "",
                                                upper ? upper : "");

    while (gs_slice_cut(&rest, ',', &host)) {
        const char *item = gs_arena_printf(a, ",%.*s,", GS_SLICE_FMT(gs_slice_trim(host)));

        if (strcmp(item, ",,") != 0 && strcmp(item, ",*,") != 0 && !strstr(list, item))
            list = gs_arena_printf(a, "%s%s", list, item + 1);
    }
    list = gs_arena_strdup(a, gs_slice(list + 1, strlen(list) - 2));
    (void)setenv("no_proxy", list, 1);
    (void)setenv("NO_PROXY", list, 1);
}

/* Does the user reach https:// URLs through a proxy other than the node? */
static bool
has_other_proxy(const char *node_port)
{
    static const char *const names[] = { "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY" };

    for (size_t i = 0; i < GS_COUNT(names); i++) {
        const char *url = variable(names[i]);

        if (url && strstr(url, "//" WORKLOAD_LEASE_USER ":")) /* one exec runs inside another */
            return false;
        if (url)
            return !strstr(url, node_port) ||
                   !(strstr(url, "127.") || strstr(url, "localhost") || strstr(url, "[::1]"));
    }
    return false;
}

/* The same for Java's properties. A local proxy of the company differs from the node by its
 * port. */
static bool
java_has_other_proxy(struct gs_arena *a, const char *node_port)
{
    const char *own = variable("JAVA_TOOL_OPTIONS") ?: "", *outer = variable("http_proxy") ?: "";

    if (strstr(outer, "//" WORKLOAD_LEASE_USER ":"))
        node_port = strrchr(outer, ':') + 1;
    return strstr(own, "https.proxyHost=") &&
           !strstr(gs_arena_printf(a, "%s ", own),
                   gs_arena_printf(a, "https.proxyPort=%s ", node_port));
}

/* Java ignores the proxy variables, but every JVM reads properties from JAVA_TOOL_OPTIONS. The last
 * value of a property counts. So the user's own list of exceptions wins over the one from no_proxy,
 * whereas our port wins over the node's main port, which the user may have named there. */
static void
set_java_options(struct gs_arena *a, const char *proxy, bool takes_https)
{
    const char *own = variable("JAVA_TOOL_OPTIONS") ?: "", *port = strrchr(proxy, ':');
    const char *text = "-Dhttp.nonProxyHosts=127.*|[::1]";
    struct gs_slice host, rest = gs_slice_str(variable("no_proxy"));

    while (gs_slice_cut(&rest, ',', &host)) {
        /* A blank or a quote would keep the JVM from starting. */
        if (strcspn(host.ptr, " \t\n\"'") < host.len)
            continue;
        text = gs_arena_printf(a, "%s|%s%.*s", text, host.ptr[0] == '.' ? "*" : "",
                               GS_SLICE_FMT(host));
        /* A domain includes its subdomains. */
        if (gs_slice_find(host, '.') > 0 && host.ptr[0] != '*' && host.ptr[host.len - 1] >= 'A')
            text = gs_arena_printf(a, "%s|*.%.*s", text, GS_SLICE_FMT(host));
    }
    text = gs_arena_printf(a, "%s %s -Dhttp.proxyHost=%.*s -Dhttp.proxyPort=%s", text, own,
                           (int)(port - proxy), proxy, port + 1);
    if (takes_https)
        text = gs_arena_printf(a, "%s -Dhttps.proxyHost=%.*s -Dhttps.proxyPort=%s", text,
                               (int)(port - proxy), proxy, port + 1);
    (void)setenv("JAVA_TOOL_OPTIONS", text, 1);
}

/* Warns of two cases that no variable can mend. A property on Java's command line overrides ours.
 * And Node.js has NODE_USE_ENV_PROXY only since 22.21 and 24. A program such as npx is a script, so
 * its first line shows that it runs on Node.js. */
static void
warn_of_bypass(char **argv)
{
    static char sh[] = "/bin/sh", option[] = "-c";
    static char script[] =
        "exec 3>&2 2>/dev/null </dev/null; n=$0; case ${0##*/} in node|nodejs) ;; *) n=node\n"
        "  head -c 80 \"$(command -v \"$0\")\" | grep -q '^#!.*[ /]node' || exit;; esac\n"
        "v=$(\"$n\" -v); case $v in v1?.*|v2[013].*|v22.?.*|v22.1?.*|v22.20.*)\n"
        "  echo \"gossamer: warning: fetch() of Node.js $v ignores the proxy; use Node.js 24,\" "
        "'or call setGlobalDispatcher(new EnvHttpProxyAgent()) of undici' >&3;; esac";
    pid_t pid;

    if (posix_spawn(&pid, sh, NULL, NULL, (char *[]){ sh, option, script, argv[0], NULL },
                    environ) == 0)
        (void)waitpid(pid, NULL, 0);
    for (; *argv; argv++) {
        if (strstr(*argv, "-Dhttp.proxyPort="))
            (void)fprintf(stderr,
                          "gossamer: warning: remove -Dhttp.proxyPort, or Java's calls will not "
                          "count as %s\n",
                          given.service);
    }
}

/* Points the proxy variables at the node. That includes HTTPS_PROXY, because Go's gRPC reads only
 * that one, even without TLS. But if HTTPS_PROXY names a company's proxy, it stays, because the
 * node may have no other way to the internet. */
static void
set_environment(struct gs_arena *a, const char *node, const char *proxy, const char *password)
{
    const char *url = gs_arena_printf(a, "http://" WORKLOAD_LEASE_USER ":%s@%s", password, proxy);
    bool takes_https = !has_other_proxy(strrchr(node, ':'));
    bool java_takes_https = takes_https && !java_has_other_proxy(a, strrchr(node, ':') + 1);

    if (takes_https) {
        (void)setenv("https_proxy", url, 1);
        (void)setenv("HTTPS_PROXY", url, 1);
    }
    (void)setenv("http_proxy", url, 1);
    (void)setenv("HTTP_PROXY", url, 1);
    (void)setenv("grpc_proxy", url, 1);
    (void)setenv("NODE_USE_ENV_PROXY", "1", 0);
    set_no_proxy(a);
    set_java_options(a, proxy, java_takes_https);
}

/* ---- the command ---- */

/* Returns the signals that this process handles. A signal that was ignored at the start, as SIGHUP
 * is under nohup, is left out and stays ignored. */
static sigset_t
watched_signals(void)
{
    static const int passed_on[] = { SIGHUP,  SIGINT,  SIGQUIT, SIGTERM,
                                     SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH };
    struct sigaction action;
    sigset_t set;

    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGCHLD);
    for (size_t i = 0; i < GS_COUNT(passed_on); i++) {
        if (sigaction(passed_on[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN)
            (void)sigaddset(&set, passed_on[i]);
    }
    return set;
}

/* Starts the command, and returns its pid or -1. The kernel kills the command if this process dies.
 * That is intended, because whoever sends this process a `kill -9` means the command. The command
 * would also lose its identity in the mesh without this process. */
static pid_t
start(char **argv, const sigset_t *watched)
{
    /* If this process was started with SIGCHLD ignored, the kernel would discard the command's exit
     * status. So restore the default action. */
    void (*on_child)(int) = signal(SIGCHLD, SIG_DFL);
    pid_t parent = getpid(), child;
    sigset_t former;
    int error;

    (void)sigprocmask(SIG_BLOCK, watched, &former);
    if ((child = fork()) != 0)
        return child;
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent)
        _exit(EXIT_NOT_STARTED);
    (void)signal(SIGCHLD, on_child);
    (void)sigprocmask(SIG_SETMASK, &former, NULL);
    (void)execvp(argv[0], argv);
    error = errno;
    (void)cli_fail(CLI_REFUSED, NULL, "cannot run %s: %s", argv[0], strerror(error));
    _exit(error == ENOENT ? EXIT_NOT_FOUND : EXIT_CANNOT_RUN);
}

static void
end_leaving(struct wrapper *w)
{
    if (w->held_signal != 0)
        (void)kill(w->child, w->held_signal);
    w->held_signal = 0;
    w->state = INSTANCE_NONE;
}

/* Passes a signal on to the command. The first SIGTERM or SIGINT is delayed until the instance has
 * been deregistered and its requests have ended. A signal from the terminal, such as Ctrl-C, has
 * reached the command already and is not sent again, because many servers exit at a second signal
 * without finishing their requests. */
static void
on_signal(struct wrapper *w, const siginfo_t *s)
{
    bool stops = s->si_signo == SIGTERM || s->si_signo == SIGINT;
    bool has_reached_command =
        s->si_code == SI_KERNEL && s->si_signo != SIGHUP && s->si_signo != SIGALRM;

    if (stops && (w->state == INSTANCE_STARTING || w->state == INSTANCE_READY)) {
        w->state = INSTANCE_LEAVING;
        w->leave_by_ms = now_ms() + WAIT_MS;
        w->held_signal = has_reached_command ? 0 : s->si_signo;
        return;
    }
    /* At a further SIGTERM or SIGINT, the user does not want to wait for the instance to drain any
     * longer. Drop the delayed signal, because this one reaches the command now. */
    if (stops)
        w->held_signal = 0;
    if (!has_reached_command)
        (void)kill(w->child, s->si_signo);
}

/* Deregisters the instance, and waits up to TURN_MS for its requests to end. The caller repeats
 * this short wait, so that further signals and the command's exit are noticed quickly. */
static void
leave_for_a_turn(struct wrapper *w)
{
    gs_err e = post(w, "deregister", w->instance, TURN_MS, &(struct gs_why){ "" });
    bool is_busy = is_reloading(w, e) || (e == GS_E_OK && w->ask->status == 504);

    if (is_busy && now_ms() < w->leave_by_ms)
        return;
    if (is_busy)
        (void)fprintf(stderr, "gossamer: warning: %s still has requests after %d s\n",
                      given.service, WAIT_MS / 1000);
    end_leaving(w);
}

/* Once the command listens, registers the instance again with a short wait. That makes the node run
 * a health check now, and not up to 2 s later. The status is 200 once the instance is healthy. */
static void
look_for_listener(struct wrapper *w)
{
    struct gs_addr at = gs_listen_localhost(w->address.port);
    struct ask a = { .socket = w->ask->socket }; /* its own, so that memory does not grow */

    if (now_ms() < w->look_ms || gs_listen_owner(&at, gs_listen_device(&at)).uid == GS_UID_NONE)
        return;
    ask_open(&a);
    if (post(&(struct wrapper){ &a }, "register", w->instance, TURN_MS, &(struct gs_why){ "" }) ==
            GS_E_OK &&
        a.status == 200) {
        w->state = INSTANCE_READY;
        (void)fprintf(stderr, "gossamer: %s is ready on port %u, and gets requests\n",
                      given.service, w->address.port);
    }
    (void)ask_close(&a, CLI_GOOD);
    w->pause_ms = GS_MIN(w->pause_ms + TURN_MS, (uint64_t)PAUSE_MAX_MS);
    w->look_ms = now_ms() + w->pause_ms;
}

/* Returns the status of the command. */
static int
supervise(struct wrapper *w, const sigset_t *watched)
{
    static const struct timespec turn = { 0, TURN_MS * 1000000L };
    int status = 0;

    while (waitpid(w->child, &status, WNOHANG) == 0) {
        bool polls = w->state == INSTANCE_STARTING || w->state == INSTANCE_LEAVING;
        siginfo_t s;

        if (sigtimedwait(watched, &s, polls ? &turn : NULL) > 0 && s.si_signo != SIGCHLD)
            on_signal(w, &s);
        if (w->state == INSTANCE_STARTING)
            look_for_listener(w);
        else if (w->state == INSTANCE_LEAVING)
            leave_for_a_turn(w);
    }
    return status;
}

/* Ends this process in the way that the command ended: returns its exit code, or raises the signal
 * that killed it. A shell ends a loop at Ctrl-C only if its child was killed by that signal. */
static int
end_like(int status)
{
    sigset_t set;

    if (!WIFSIGNALED(status))
        return WEXITSTATUS(status);
    (void)signal(WTERMSIG(status), SIG_DFL);
    (void)sigemptyset(&set);
    (void)sigaddset(&set, WTERMSIG(status));
    (void)sigprocmask(SIG_UNBLOCK, &set, NULL);
    (void)raise(WTERMSIG(status));
    /* Reached if this is process 1 of a container, because raise() does not kill that process. */
    return 128 + WTERMSIG(status);
}

/* Makes the password with which the command will use the proxy. Then it registers the command as a
 * caller and, with --port, as an instance, and sets the command's environment. Returns false after
 * printing an error. */
static bool
prepare(struct wrapper *w)
{
    char secret[SECRET_BYTES], password[BASE64_TEXT(SECRET_BYTES)];
    struct gs_arena *a = &w->ask->arena;
    struct lease lease = { .started_ms = gs_clock_wall_ms() };
    const char *node, *proxy;

    gs_random_bytes(secret, sizeof(secret));
    lease.id =
        workload_lease_of(base64_encode(gs_slice(secret, sizeof(secret)), BASE64_URL, password));
    (void)gs_addr_parse_ip(&w->address, GS_SLICE("127.0.0.1"));
    w->port.tcp_fd = gs_listen_tcp(&w->address, false, &(struct gs_why){ "" });
    if (!find_self(w->port.tcp_fd, &lease) || (w->port.unix_fd = lease_listen(lease.id)) < 0 ||
        !lease_hold(lease.id)) {
        (void)cli_fail(CLI_REFUSED, NULL, "exec: cannot open a socket, or find its owner: %s",
                       strerror(errno));
        return false;
    }
    w->caller = registration_of(a, &lease, NULL);
    if (!add(w, w->caller))
        return false;
    if (!gs_slice_to_u64(gs_slice_str(tree_text_or(w->ask->root, "uid", "")), &w->port.node_uid)) {
        (void)cli_fail(CLI_REFUSED, "gossamer version", "exec: the node has not reported its user");
        return false;
    }
    node = tree_text_or(w->ask->root, "proxy", ":");
    proxy = gs_arena_printf(a, "127.0.0.1:%u", (unsigned)lease.port);
    set_environment(a, node, proxy, password);
    if (given.port == 0)
        return true;
    w->address.port = (uint16_t)given.port;
    w->instance = registration_of(a, &lease, gs_arena_printf(a, "localhost:%u", w->address.port));
    w->state = INSTANCE_STARTING;
    return add(w, w->instance);
}

static int
check_options(void)
{
    if (!given.service)
        return cli_fail(CLI_USAGE, "gossamer exec --as triage -- python triage.py",
                        "exec: --as is missing");
    if (given.health_statuses.count > 0 && !given.health)
        return cli_fail(CLI_USAGE, "add --health /healthz",
                        "exec: --health-status needs a path to check");
    if (given.port == 0 && (given.protocol || given.health))
        return cli_fail(CLI_USAGE, "add --port", "exec: --%s is for an instance",
                        given.health ? "health" : "protocol");
    for (size_t i = 0; i < given.labels.count; i++) {
        if (!strchr(given.labels.items[i], '='))
            return cli_fail(CLI_USAGE, "--label version=v2", "--label: \"%s\" is not NAME=VALUE",
                            given.labels.items[i]);
    }
    return CLI_GO_ON;
}

static int
run(struct invocation *in)
{
    struct wrapper w = { &in->ask };
    sigset_t watched = watched_signals();
    int code = check_options();

    if (code != CLI_GO_ON)
        return code;
    if (!in->ask.socket) { /* without a socket, ask_get() prints the usual error */
        (void)ask_get(&in->ask, "/live");
        return EXIT_NOT_STARTED;
    }
    if (!prepare(&w))
        return EXIT_NOT_STARTED;
    (void)ask_print_findings(in->ask.root, "warnings", stderr);
    warn_of_bypass(in->operands);
    /* A connection that waits already is not the command's. It may be a tunnel that the node has
     * opened for another user, before the port was registered. */
    for (int fd; (fd = accept(w.port.tcp_fd, NULL, NULL)) >= 0;)
        (void)close(fd);
    if ((w.child = start(in->operands, &watched)) < 0) {
        (void)cli_fail(CLI_REFUSED, NULL, "cannot start a process: %s", strerror(errno));
        return EXIT_NOT_STARTED;
    }
    lease_port_lend(w.port);
    code = supervise(&w, &watched);
    if (w.state != INSTANCE_NONE)
        remove_at_once(&w, w.instance);
    remove_at_once(&w, w.caller);
    return end_like(code);
}

static const struct cli_option options[] = {
    { 0, "as", CLI_TEXT, &given.service, "SERVICE", "the service that the command is" },
    { 0, "port", CLI_VALUE, &given.port, "PORT", "make localhost:PORT an instance of the service",
      CLI_NUMBER(1, 65535) },
    { 0, "label", CLI_TEXTS, &given.labels, "NAME=VALUE", "a label, such as version=v2" },
    { 0, "protocol", CLI_TEXT, &given.protocol, "P", "http (default), http2, grpc, tcp or auto" },
    { 0, "health", CLI_TEXT, &given.health, "PATH", "check this HTTP path, not only the port" },
    { 0, "health-status", CLI_TEXTS, &given.health_statuses, "N",
      "a status that passes; repeatable (200 to 399)" },
    { 'n', "namespace", CLI_TEXT, &given.ns, "NS", "namespace (default: that of the node)" },
};

const struct command cmd_exec = {
    .name = "exec",
    .summary = "run a command as a service, without root",
    .help = "Run a command whose calls count as those of a service.\n\n"
            "The command gets a proxy port of its own, in HTTP_PROXY, the related variables and\n"
            "JAVA_TOOL_OPTIONS. The port admits only this user, and closes with the command. It\n"
            "separates the processes of one trusted user, and is no security boundary.\n\n"
            "With --port, the command is also an instance of the service, at the service's port\n"
            "80. A line on standard error says when it is ready. On SIGTERM, it first gets no new\n"
            "requests, and gets the signal when the others have ended, or after 60 s. A second\n"
            "SIGTERM is passed on at once.\n\n"
            "The exit status is that of the command. It is 125 if the node refuses or does not\n"
            "run, 126 if the command cannot be run, and 127 if it is not found.",
    .example = "gossamer exec --as triage --port 9001 -- python triage.py",
    .operands = { "PROGRAM [ARG...]", 1, INT_MAX, .are_command = true },
    CLI_OPTIONS(options),
    .shared = CLI_ONLY_SOCKET,
    .run = run,
};
