/* command.c - `gossamer dashboard` listens on a port, makes a random token, and prints the URL with
 * that token. On a terminal, it also opens a browser. It then serves the page until a signal ends
 * it. */
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <gossamer/base/listener.h>
#include <gossamer/base/work.h>

#include "mesh/cli/command.h"
#include "mesh/cli/dashboard/browser.h"
#include "mesh/cli/dashboard/files.h"
#include "mesh/cli/dashboard/server.h"

#define NODE_WAIT_S 120
#define BROWSER_MS 60000 /* how long the browser has to read its file, which is then removed */

static void
make_token(struct access *a)
{
    unsigned char bytes[ACCESS_TOKEN_DIGITS / 2];

    gs_random_bytes(bytes, sizeof(bytes));
    for (size_t i = 0; i < sizeof(bytes); i++)
        (void)snprintf(&a->token[2 * i], 3, "%02x", bytes[i]);
}

/* Prints how to reach the dashboard from another machine, or a warning if it is exposed. That goes
 * to standard error, so that standard output has only the URL. */
static void
print_advice(const struct gs_addr *listen, const struct gs_addr *local)
{
    char host[HOST_NAME_MAX + 1] = "HOST", address[GS_ADDR_TEXT];

    (void)gethostname(host, sizeof(host) - 1);
    if (!gs_addr_is_loopback(listen))
        (void)fprintf(stderr,
                      "gossamer: warning: other machines can connect to %s, and the token and all "
                      "data are not encrypted\n",
                      gs_addr_text(listen, address));
    else if (getenv("KUBERNETES_SERVICE_HOST"))
        (void)fprintf(stderr, "On your own machine, first run: kubectl -n %s port-forward %s %u\n",
                      getenv("POD_NAMESPACE") ?: "NAMESPACE", getenv("POD_NAME") ?: "POD",
                      local->port);
    else
        (void)fprintf(stderr, "On another machine, first run: ssh -N -L %u:%s %s\n", local->port,
                      gs_addr_text(local, address), host);
    (void)fprintf(stderr, "Anyone with this URL can use the dashboard. Press Ctrl-C to stop it.\n");
}

/* The build leaves out a library that it does not find (meson.build). */
static void
warn_if_left_out(const char *path, const char *library, const char *part)
{
    for (const struct dashboard_file *f = dashboard_files; f->path; f++) {
        if (strcmp(f->path, path) == 0)
            return;
    }
    (void)fprintf(stderr,
                  "gossamer: warning: this program was built without %s, so the dashboard has no "
                  "%s\n",
                  library, part);
}

static void
on_browser_time(struct gs_timer *t GS_UNUSED)
{
    browser_remove_file();
}

static void
on_signal(void *arg GS_UNUSED, int signum GS_UNUSED)
{
    browser_remove_file();
    _exit(CLI_GOOD); /* there is nothing to save */
}

static int
run(struct gs_addr listen, const char *socket, struct access *access)
{
    static const int signals[] = { SIGTERM, SIGINT, SIGHUP };
    char url[GS_ADDR_TEXT + ACCESS_TOKEN_DIGITS + 32], address[GS_ADDR_TEXT];
    struct gs_why why = { "cannot read the address of the socket" };
    int fd = gs_listen_tcp(&listen, false, &why);
    struct gs_addr local;
    struct gs_timer timer;
    struct gs_loop *loop;

    if (fd < 0 || gs_listen_addr(fd, &listen) != GS_E_OK)
        return cli_fail(CLI_REFUSED, "gossamer dashboard --listen 127.0.0.1:0 takes a free port",
                        "dashboard: %s", why.text);
    local = gs_addr_local(listen);
    (void)signal(SIGPIPE, SIG_IGN);
    loop = gs_loop_new("dashboard", gs_rng_seed_from_system());
    for (size_t i = 0; i < GS_COUNT(signals); i++)
        (void)gs_signal_watch(loop, signals[i], on_signal, NULL);
    make_token(access);
    (void)snprintf(url, sizeof(url), "http://%s/#token=%s", gs_addr_text(&local, address),
                   access->token);
    (void)printf("%s\n", url);
    (void)fflush(stdout);
    warn_if_left_out("/lib/chart.js", "Chart.js", "charts");
    warn_if_left_out("/lib/dagre.js", "dagre", "graph");
    print_advice(&listen, &local);
    gs_timer_init(&timer, on_browser_time);
    if (isatty(STDOUT_FILENO) && browser_open(url))
        gs_loop_arm(loop, &timer, BROWSER_MS);
    dashboard_serve(loop, fd, socket, access);
    return CLI_GOOD;
}

static struct {
    struct gs_addr listen;
    struct access access;
} given = { .listen = { 4, 0, { 127, 0, 0, 1 } } };

static const struct cli_option options[] = {
    { 0, "listen", CLI_VALUE, &given.listen, "ADDRESS",
      "address to listen on (127.0.0.1, a free port)", CLI_ADDRESS(0) },
    { 0, "read-only", CLI_SWITCH, &given.access.read_only, NULL, "refuse all changes" },
};

/* The viewers' pod on Kubernetes runs this command, and often starts before the node. If it ended
 * then, kubelet would wait longer and longer to start it again. */
static void
wait_for_node(struct ask *a)
{
    struct gs_why why;

    for (int i = 0; i < NODE_WAIT_S; i++) {
        if (ask_try(a, "GET", "/api/v1/version", GS_SLICE_NONE, ASK_MS, &why) == GS_E_OK)
            return;
        (void)sleep(1);
    }
}

static int
dashboard(struct invocation *in)
{
    int code;

    if (getpid() == 1 && in->ask.socket)
        wait_for_node(&in->ask);
    code = ask_get(&in->ask, "/api/v1/version");
    if (code != CLI_GO_ON)
        return code;
    given.access.is_viewer = tree_is(in->ask.root, "viewer", "true");
    return run(given.listen, in->ask.socket, &given.access);
}

const struct command cmd_dashboard = {
    .name = "dashboard",
    .summary = "show the mesh in a browser",
    .help = "Show the whole mesh in a browser: who calls whom, history, failed requests and\n"
            "nodes. The command prints a URL with a secret token, and serves the page until\n"
            "you stop it. On a terminal, it also opens $BROWSER or the desktop's browser.\n"
            "From another machine, use ssh -L or kubectl port-forward, with any local port.",
    .example = "gossamer dashboard --read-only",
    CLI_OPTIONS(options),
    .shared = CLI_ONLY_SOCKET,
    .run = dashboard,
};
