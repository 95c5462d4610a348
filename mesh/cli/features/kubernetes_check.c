/* kubernetes_check.c - `gossamer pods check` tests a Node before gossamer is installed: its kernel,
 * its CNI folders, and the ports between it and other Nodes. It changes nothing on the Node.
 *
 * The chart's script `preflight` uses the command twice. First it starts a pod on each Node with
 * --respond, which listens on gossamer's ports in place of a node. Then it runs the command in each
 * of those pods, with the addresses of the other Nodes. */
#include "mesh/cli/features/kubernetes_check.h"

#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/parent/entry.h"
#include "mesh/features/kubernetes/parent/sandbox.h"
#include "mesh/features/kubernetes/pods.h"

#define GROUP "pods"
#define PEERS_MAX 64
#define OUTPUT_BYTES_MAX (1u << 20)
#define GREETING "gossamer pods check"
#define ROUNDS 3 /* a datagram may get lost, so it is sent once in each round */
#define ROUND_NS UINT64_C(1000000000)

static struct {
    const char *conf_dir, *bin_dir;
    bool trusts_bin_dir, responds;
} given = { CNI_CONF_DIR, CNI_BIN_DIR };

/* ---- folders ---- */

/* Where common platforms have their CNI folders. */
static const struct layout {
    const char *conf_dir, *bin_dir;
    bool trusts_bin_dir;
} layouts[] = {
    { "/var/lib/rancher/k3s/agent/etc/cni/net.d", "/var/lib/rancher/k3s/data/cni" },
    { "/var/lib/rancher/k3s/agent/etc/cni/net.d", "/bin" }, /* k3d */
    { "/var/snap/microk8s/current/args/cni-network", "/var/snap/microk8s/current/opt/cni/bin" },
    { CNI_CONF_DIR, "/home/kubernetes/bin" }, /* GKE */
    { CNI_CONF_DIR, CNI_BIN_DIR },
};

static gs_err
need_writable(const char *dir, struct gs_why *why)
{
    struct statvfs fs;

    if (statvfs(dir, &fs) != 0)
        return gs_refuse(why, GS_E_IO, "cannot use %s: %s", dir, strerror(errno));
    return fs.f_flag & ST_RDONLY ? gs_refuse(why, GS_E_DENIED, "%s is read-only", dir) : GS_E_OK;
}

static bool
works(const struct layout *y, char plugin[ENTRY_PLUGIN_TEXT], struct gs_why *why)
{
    const struct entry_options o = { y->conf_dir, y->bin_dir, .trusts_bin_dir = y->trusts_bin_dir };

    return entry_try(&o, plugin, why) == GS_E_OK && need_writable(y->conf_dir, why) == GS_E_OK &&
           need_writable(y->bin_dir, why) == GS_E_OK;
}

static void
put_cni(struct check_lines *l, struct gs_arena *arena)
{
    const struct layout chosen = { given.conf_dir, given.bin_dir, given.trusts_bin_dir };
    const struct layout *known = NULL;
    char plugin[ENTRY_PLUGIN_TEXT] = "";
    const char *hint = "set cni.confDir and cni.binDir to the folders in the configuration of the "
                       "container runtime";
    struct gs_why why;

    for (size_t i = 0; i < GS_COUNT(layouts) && !known; i++)
        known = works(&layouts[i], plugin, NULL) ? &layouts[i] : NULL;
    if (known)
        hint = gs_arena_printf(arena, "--set cni.confDir=%s,cni.binDir=%s", known->conf_dir,
                               known->bin_dir);
    if (!works(&chosen, plugin, &why))
        check_put(l, GROUP, "cni", CHECK_ERROR, hint, "the CNI plugin cannot be installed: %s",
                  why.text);
    else if (known && strcmp(known->conf_dir, chosen.conf_dir) != 0)
        check_put(l, GROUP, "cni", CHECK_WARNING, hint,
                  "%s has a network configuration too. If the container runtime uses that one, "
                  "pods start before they are captured",
                  known->conf_dir);
    else if (gs_slice_starts(gs_slice_str(plugin), GS_SLICE("multus")))
        check_put(l, GROUP, "cni", CHECK_WARNING,
                  "make sure that multusMasterCNI or --multus-master-cni-file-name names your "
                  "network's file",
                  "when Multus restarts, it may take gossamer's CNI list for that of the network");
    else
        check_put(l, GROUP, "cni", CHECK_OK, NULL, "%s has the network plugin %s", chosen.conf_dir,
                  plugin);
}

/* Looks at the Node's own files, by changing the root of this process to that of the Node. The
 * pod cannot mount the CNI folders instead, because it would not start if they are missing. */
static void
put_folders(struct check_lines *l, struct gs_arena *arena)
{
    struct gs_why why;

    if (chroot("/proc/1/root") != 0 || chdir("/") != 0) {
        check_put(l, GROUP, "files", CHECK_ERROR, "install the chart with --set privileged=true",
                  "cannot look into the Node's processes, as gossamer must to find pods: %s",
                  strerror(errno));
        return;
    }
    put_cni(l, arena);
    if (need_writable("/var/lib", &why) != GS_E_OK || need_writable("/run", &why) != GS_E_OK)
        check_put(l, GROUP, "state", CHECK_ERROR, "use a Node image on which it is writable",
                  "gossamer cannot keep its state on the Node: %s", why.text);
}

/* ---- ports ---- */

static const struct port {
    uint16_t number;
    int type;
    bool is_between_nodes; /* otherwise the port only has to be free */
} ports[] = {
    { 4190, SOCK_DGRAM, true },
    { 4190, SOCK_STREAM, true },
    { 4143, SOCK_STREAM, true },
    { 4191, SOCK_STREAM, false },
};
#define PORTS GS_COUNT(ports)

/* Returns a socket that listens on all addresses of both families, or -1. */
static int
open_port(const struct port *p)
{
    int fd = socket(AF_INET6, p->type | SOCK_NONBLOCK, 0);
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(&(struct gs_addr){ fd < 0 ? 4 : 6, p->number }, &sa);

    if (fd < 0 && (fd = socket(AF_INET, p->type | SOCK_NONBLOCK, 0)) < 0)
        return -1;
    (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &(int){ 0 }, sizeof(int));
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){ p->type == SOCK_STREAM }, sizeof(int));
    if (bind(fd, (struct sockaddr *)&sa, len) == 0 &&
        (p->type == SOCK_DGRAM || listen(fd, SOMAXCONN) == 0))
        return fd;
    close(fd);
    return -1;
}

static void
greet(int fd, const struct port *p)
{
    struct sockaddr_storage from;
    socklen_t len = sizeof(from);
    char text[sizeof(GREETING)];
    int client;

    if (p->type == SOCK_STREAM && (client = accept(fd, NULL, NULL)) >= 0) {
        (void)send(client, GREETING, sizeof(GREETING), MSG_DONTWAIT | MSG_NOSIGNAL);
        close(client);
    } else if (p->type == SOCK_DGRAM &&
               recvfrom(fd, text, sizeof(text), 0, (struct sockaddr *)&from, &len) ==
                   sizeof(text) &&
               text[0] == '\0') {
        /* A question is all zeros. So two responders never keep responding to each other. */
        (void)sendto(fd, GREETING, sizeof(GREETING), 0, (struct sockaddr *)&from, len);
    }
}

/* Responds on all ports that are free, until a signal ends the process. */
static int
respond(void)
{
    struct pollfd all[PORTS];

    for (size_t i = 0; i < PORTS; i++)
        all[i] = (struct pollfd){ open_port(&ports[i]), POLLIN };
    while (poll(all, PORTS, -1) >= 0 || errno == EINTR) {
        for (size_t i = 0; i < PORTS; i++) {
            if (all[i].revents)
                greet(all[i].fd, &ports[i]);
        }
    }
    return cli_fail(CLI_REFUSED, NULL, "cannot wait for connections: %s", strerror(errno));
}

/* The test of each port of each Node. Node 0 is this one. */
struct survey {
    struct gs_addr nodes[1 + PEERS_MAX];
    size_t count;                                 /* of the nodes */
    struct pollfd tests[(1 + PEERS_MAX) * PORTS]; /* fd -1: the test has ended */
    bool is_open[(1 + PEERS_MAX) * PORTS];
};

static void
ask_port(struct survey *s, size_t test, int round)
{
    static const char question[sizeof(GREETING)];
    const struct port *p = &ports[test % PORTS];
    struct gs_addr to = s->nodes[test / PORTS];
    struct pollfd *t = &s->tests[test];
    struct sockaddr_storage sa;
    socklen_t len;

    to.port = p->number;
    len = gs_addr_to_sockaddr(&to, &sa);
    if (round == 0) {
        bool is_wanted = test < PORTS || p->is_between_nodes;

        *t = (struct pollfd){ is_wanted ? socket(sa.ss_family, p->type | SOCK_NONBLOCK, 0) : -1,
                              POLLIN };
        s->is_open[test] = !is_wanted;
    }
    /* A UDP socket is not connected, because a Node may respond from another of its addresses. */
    if (t->fd >= 0 && p->type == SOCK_DGRAM)
        (void)sendto(t->fd, question, sizeof(question), 0, (struct sockaddr *)&sa, len);
    else if (t->fd >= 0 && round == 0)
        (void)connect(t->fd, (struct sockaddr *)&sa, len);
}

/* Reads responses until the round is over, and returns false as soon as no test is left. */
static bool
await_round(struct survey *s)
{
    uint64_t end_ns = gs_clock_ns() + ROUND_NS, now_ns;
    size_t count = s->count * PORTS, left = count;

    while (left > 0 && (now_ns = gs_clock_ns()) < end_ns) {
        (void)poll(s->tests, count, (int)((end_ns - now_ns) / 1000000) + 1);
        left = 0;
        for (size_t i = 0; i < count; i++) {
            char text[sizeof(GREETING)];

            if (s->tests[i].fd >= 0 && s->tests[i].revents) {
                s->is_open[i] = recv(s->tests[i].fd, text, sizeof(text), 0) == sizeof(text) &&
                                memcmp(text, GREETING, sizeof(text)) == 0;
                close(s->tests[i].fd);
                s->tests[i].fd = -1;
            }
            left += s->tests[i].fd >= 0;
        }
    }
    return left > 0;
}

static void
put_ports(struct check_lines *l, struct survey *s)
{
    size_t errors = l->errors;
    bool is_waiting = true;

    for (int round = 0; round < ROUNDS && is_waiting; round++) {
        for (size_t i = 0; i < s->count * PORTS; i++)
            ask_port(s, i, round);
        is_waiting = await_round(s);
    }
    for (size_t i = 0; i < PORTS; i++) {
        const char *protocol = ports[i].type == SOCK_DGRAM ? "udp" : "tcp";
        struct check_names closed = { .count = 0 };

        if (!s->is_open[i])
            check_put(l, GROUP, "port-in-use", CHECK_ERROR,
                      "stop that program. If it is gossamer, run gossamer check instead",
                      "another program uses port %u/%s on this Node", ports[i].number, protocol);
        for (size_t node = 1; node < s->count; node++) {
            if (!s->is_open[node * PORTS + i])
                check_names_add(&closed, "%s", GS_ADDR_IP_TEXT_OF(&s->nodes[node]));
        }
        if (closed.count > 0)
            check_put(l, GROUP, "port-closed", CHECK_ERROR,
                      "open this port between all Nodes, in their firewall or security group",
                      "this Node cannot reach port %u/%s of %s", ports[i].number, protocol,
                      check_names_text(&closed));
    }
    if (l->errors == errors)
        check_put(l, GROUP, "ports", CHECK_OK, NULL,
                  "gossamer's ports are free, and this Node reaches those of %zu other Node%s",
                  s->count - 1, s->count == 2 ? "" : "s");
}

/* ---- the command ---- */

static void
print(struct gs_slice json, struct gs_arena *arena)
{
    const struct tree *findings = tree_from_json(json, arena);
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);

    for (size_t i = 0; findings && i < findings->count; i++)
        cli_put_finding(&out, findings->items[i], arena);
    cli_print(gs_buf_slice(&out));
}

static int
run(struct invocation *in)
{
    struct survey s = { .nodes = { { 4, 0, { 127, 0, 0, 1 } } }, .count = 1 };
    struct parent_status status = { .lacks = 0 };
    struct json_out j;
    struct check_lines l = { .j = &j };
    GS_BUF_LOCAL(json, OUTPUT_BYTES_MAX);

    if (given.responds)
        return respond();
    for (int i = 0; i < in->count; i++) {
        if (!gs_addr_parse_ip(&s.nodes[s.count++], gs_slice_str(in->operands[i])))
            return cli_fail(CLI_USAGE, "kubectl get nodes -o wide", "%s is not an IP address",
                            in->operands[i]);
    }
    if (sandbox_setup(&status.proof) == GS_E_OK) {
        sandbox_prove(&status);
        status.is_balanced_at_connect = sandbox_is_balanced_at_connect();
    }
    json_init(&j, &json);
    json_arr(&j);
    node_pods_put_kernel(&l, &status);
    put_ports(&l, &s);
    put_folders(&l, &in->ask.arena);
    json_arr_end(&j);
    print(gs_buf_slice(&json), &in->ask.arena);
    return l.errors > 0 ? CLI_REFUSED : CLI_GOOD;
}

static const struct cli_option options[] = {
    { 0, "cni-conf-dir", CLI_TEXT, &given.conf_dir, "DIR", "the Node's CNI configuration" },
    { 0, "cni-bin-dir", CLI_TEXT, &given.bin_dir, "DIR", "the Node's CNI plugins" },
    { 0, "trust-cni-bin-dir", CLI_SWITCH, &given.trusts_bin_dir, NULL,
      "use it even without the network's plugins" },
    { 0, "respond", CLI_SWITCH, &given.responds, NULL, "only respond to tests of the ports" },
};

const struct command pods_check_command = {
    .name = "pods check",
    .summary = "test a Node before gossamer is installed",
    .help = "Test whether gossamer will work on this Node: its kernel, its CNI folders, and\n"
            "the ports to the Nodes at these addresses. It changes nothing. Each Node, also\n"
            "this one, must run the command with --respond meanwhile. The chart's script\n"
            "`preflight` does all that for a whole cluster.",
    .example = "gossamer pods check 10.0.0.2",
    .operands = { "[ADDRESS...]", 0, PEERS_MAX },
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = run,
};
