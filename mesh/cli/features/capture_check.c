/* capture_check.c - tests capture as an application uses it, with a real connection and a real
 * look-up. It also turns the problems that the capture process reports into findings, and finds
 * instances that other hosts can reach past the mesh. */
#include "mesh/cli/features/capture_check.h"

#include <errno.h>
#include <glob.h>
#include <netdb.h>
#include <pwd.h>
#include <unistd.h>

#include <gossamer/addresses.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/access.h>

#include "mesh/features/capture/process/guard.h"
#include "mesh/features/capture/process/hosts_file.h"
#include "mesh/features/capture/process/setup.h"
#include "mesh/cli/ask.h"

/* The timeout for connecting to the node. It can be short, because the kernel accepts a connection
 * even while the node is busy. */
#define CONNECT_S 2
#define CLOSE_S 20
#define PROBE_PORT 80
#define FILE_BYTES_MAX (128u << 20)
#define TURN_ON "sudo systemctl enable --now gossamer-capture"

/* Does any of the files contain the text? Lines that start with # are ignored. */
static bool
files_contain(const char *pattern, const char *text)
{
    glob_t files = { 0 };
    GS_BUF_LOCAL(bytes, FILE_BYTES_MAX);
    bool found = false;

    (void)glob(pattern, GLOB_BRACE, NULL, &files);
    for (size_t i = 0; i < files.gl_pathc && !found; i++) {
        struct gs_slice rest = GS_SLICE_NONE, line;

        gs_buf_clear(&bytes);
        if (gs_file_read(files.gl_pathv[i], GS_FILE_REGULAR, &bytes, NULL) == GS_E_OK)
            rest = gs_buf_slice(&bytes);
        while (!found && gs_slice_cut(&rest, '\n', &line))
            found = !gs_slice_starts(gs_slice_trim(line), GS_SLICE("#")) &&
                    memmem(line.ptr, line.len, text, strlen(text));
    }
    globfree(&files);
    return found;
}

static bool
has_our_names(void)
{
    struct gs_slice rest = GS_SLICE_NONE, line, names;
    GS_BUF_LOCAL(bytes, HOSTS_FILE_BYTES_MAX);
    bool found = false;

    if (gs_file_read(HOSTS_FILE, GS_FILE_REGULAR, &bytes, NULL) == GS_E_OK)
        rest = gs_buf_slice(&bytes);
    while (!found && gs_slice_cut(&rest, '\n', &line))
        found = hosts_file_read_line(line, &(struct gs_addr){ 0 }, &names);
    return found;
}

/* ---- what the capture process reports ---- */

static bool
put_problems(struct check_lines *l, const struct tree *process)
{
    static const struct {
        const char *part, *hint;
    } parts[] = {
        { "plan", "sudo systemctl restart gossamer-capture, so that both run the same version" },
        { "listener", "journalctl -u gossamer-capture" },
        { "range", "set capture.range to a part of the other block, and reload the node: "
                   "198.18.0.0/16 if the route is in 240.0.0.0/4, or else 240.66.0.0/16" },
        { "guard", "sudo modprobe tcp_diag" },
        { "users", "create the user, or correct the setting and reload the node" },
        { "rules", "load the module with modprobe, or install a kernel that has it; then run: sudo "
                   "systemctl restart gossamer-capture" },
        { "route", "ip address show dev lo; it must be up, with 127.0.0.1" },
        { "hosts",
          "make " HOSTS_FILE " and its directory writable (see lsattr and findmnt); after a change "
          "of mounts, run: sudo systemctl restart gossamer-capture" },
    };
    size_t errors = l->errors;

    for (size_t i = 0; i < GS_COUNT(parts); i++) {
        const char *why = tree_text(tree_find(process, "problems"), parts[i].part);

        if (why)
            check_put(l, "capture", parts[i].part, CHECK_ERROR, parts[i].hint, "capture: %s", why);
    }
    return l->errors > errors;
}

static void
put_limits(struct check_lines *l, const struct tree *status)
{
    if (!tree_text(status, "listener"))
        check_put(l, "capture", "listener", CHECK_ERROR,
                  "set proxy.outbound to 127.0.0.1:4140, and reload the node",
                  "capture needs a proxy whose proxy.outbound accepts IPv4");
    if (tree_text(status, "not_saved"))
        check_put(l, "capture", "addresses", CHECK_ERROR, "df -h",
                  "%s; until it works, new services get no names", tree_text(status, "not_saved"));
    if (tree_number(status, "without_address") > 0)
        check_put(l, "capture", "addresses", CHECK_ERROR,
                  "set a larger capture.range, or call them through the proxy port",
                  "%s services have no name, because all addresses are in use",
                  tree_text(status, "without_address"));
    if (tree_number(status, "without_guard") > 0)
        check_put(l, "capture", "guard", CHECK_ERROR, "let them listen on 127.0.0.1 only",
                  "%s instances are beyond the limit of the guard, %d",
                  tree_text(status, "without_guard"), PLAN_GUARDS_MAX);
}

/* ---- a real connection, and a real look-up ---- */

/* Tests capture by connecting to the virtual address that is reserved for this test
 * (ADDRESS_PROBE), and waits for the other side to close. Only the node closes such a connection
 * cleanly, without data or a reset. Returns 0 in that case, and otherwise a value of errno. */
static int
probe(const struct gs_addr *to, bool *connected)
{
    const struct timeval to_connect = { .tv_sec = CONNECT_S }, to_close = { .tv_sec = CLOSE_S };
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(to, &sa);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), error;
    ssize_t n = -1;
    char byte;

    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &to_connect, sizeof(to_connect));
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &to_close, sizeof(to_close));
    *connected = connect(fd, (struct sockaddr *)&sa, len) == 0;
    if (*connected)
        n = read(fd, &byte, 1);
    if (n == 0)
        error = 0;
    else if (n > 0)
        error = EPROTO;
    else if (errno == EINPROGRESS || errno == EAGAIN)
        error = ETIMEDOUT;
    else
        error = errno;
    (void)close(fd);
    return error;
}

static void
put_probe(struct check_lines *l, const char *range)
{
    char address[GS_ADDR_TEXT], hint[256];
    struct gs_addr to;
    bool connected;
    uint8_t bits;
    int error;

    if (!gs_addr_parse_range(&to, &bits, gs_slice_str(range)))
        return;
    to.ip[3] |= ADDRESS_PROBE;
    to.port = PROBE_PORT;
    error = probe(&to, &connected);
    (void)gs_addr_text(&to, address);
    (void)snprintf(hint, sizeof(hint),
                   "allow TCP between 127.0.0.1 and %s on the interface lo; see sudo nft list "
                   "ruleset, and sudo iptables-save",
                   range);
    if (!error)
        check_put(l, "capture", "connection", CHECK_OK, NULL,
                  "capture works: a connection to %s has reached the node", address);
    else if (connected)
        check_put(l, "capture", "connection", CHECK_ERROR, "gossamer capture show",
                  "a connection to %s was accepted, but not by the node: %s", address,
                  strerror(error));
    else
        check_put(l, "capture", "firewall", CHECK_ERROR, hint,
                  "capture is set up, but a firewall blocks a connection to %s: %s", address,
                  strerror(error));
}

static void
put_lookup(struct check_lines *l, const char *name, const char *address)
{
    struct addrinfo *found = NULL;
    char text[GS_ADDR_TEXT] = "";
    struct gs_addr a;

    if (getaddrinfo(name, NULL, &(struct addrinfo){ .ai_family = AF_INET }, &found) == 0) {
        if (gs_addr_from_sockaddr(&a, found->ai_addr) == GS_E_OK)
            (void)gs_addr_ip_text(&a, text);
        freeaddrinfo(found);
    }
    if (strcmp(text, address) != 0)
        check_put(l, "capture", "lookup", CHECK_ERROR,
                  "in /etc/nsswitch.conf, put files first in the line for hosts; restart nscd",
                  "programs do not find %s at %s, although " HOSTS_FILE " should have it", name,
                  address);
}

static void
put_names(struct check_lines *l, const struct tree *hosts)
{
    struct check_names omitted = { .count = 0 };
    const char *instead = NULL;
    char hint[400];
    bool tried = false;

    for (size_t i = 0; i < hosts->count; i++) {
        const struct tree *h = hosts->items[i], *names = tree_list(h, "names");
        const struct tree *out = tree_find(h, "omitted");

        if (!tried && names->count > 0)
            put_lookup(l, names->items[0]->text.ptr, tree_text_or(h, "address", "?"));
        tried = tried || names->count > 0;
        for (size_t k = 0; out && out->kind == TREE_MAP && k < out->count; k++) {
            check_names_add(&omitted, "%.*s (%.*s)", GS_SLICE_FMT(out->pairs[k].key),
                            GS_SLICE_FMT(out->pairs[k].value->text));
            if (!instead && names->count > 0)
                instead = names
                              ->items[names->count > 1 &&
                                      gs_slice_ends(names->items[1]->text, GS_SLICE(".mesh"))]
                              ->text.ptr;
        }
    }
    (void)snprintf(
        hint, sizeof(hint),
        "call %s instead; if " HOSTS_FILE
        " has the name with a virtual address but without the comment `gossamer`, delete that line",
        instead ? instead : "the proxy port");
    if (omitted.count > 0)
        check_put(l, "capture", "names", CHECK_WARNING, hint,
                  "names are left out so that they hide no real host: %s",
                  check_names_text(&omitted));
}

/* ---- other software ---- */

static void
put_neighbours(struct check_lines *l)
{
    if (files_contain("/etc/{nftables.conf,sysconfig/nftables.conf,nftables{,.d}/*}",
                      "table inet " SETUP_TABLE " "))
        check_put(l, "capture", "saved-ruleset", CHECK_WARNING,
                  "remove the table inet " SETUP_TABLE " from /etc/nftables.conf and its includes",
                  "the saved nftables ruleset has a copy of gossamer's table, so the whole file "
                  "fails to load while capture runs");
    if (gs_file_exists("/usr/bin/podman") &&
        !files_contain("/{etc,usr/share}/containers/containers.conf{,.d/*}", "base_hosts_file"))
        check_put(l, "capture", "podman", CHECK_WARNING,
                  "in /etc/containers/containers.conf, set base_hosts_file=\"none\" under "
                  "[containers]",
                  "Podman copies " HOSTS_FILE " into containers, where the name of a service hides "
                  "a container of the same name");
}

/* ---- the guard ---- */

static bool
is_guarded(const struct tree *guarded, const struct gs_addr *a)
{
    GS_VEC_EACH_POINTER(const struct tree, item, guarded) {
        struct gs_addr g;

        if (gs_addr_parse(&g, item->text, NULL) == GS_E_OK && g.family == a->family &&
            gs_addr_covers(&g, a))
            return true;
    }
    return false;
}

/* Returns true if other hosts can reach the instance at an address that is not guarded, and sets
 * *instance to the first such address. An instance whose address is not on this machine also counts
 * as reachable. */
static bool
find_open(const struct guard_host *host, const struct tree *guarded, struct gs_addr *instance)
{
    struct guard_addresses exposed = { NULL };
    bool found = !guard_is_here(host, instance);

    guard_find_exposed(host, instance, &exposed);
    for (size_t i = 0; i < exposed.count && !found; i++) {
        found = !is_guarded(guarded, &exposed.items[i]);
        *instance = exposed.items[i];
    }
    gs_free(exposed.items);
    return found;
}

static void
put_exposed(struct check_lines *l, const struct tree *instances, const struct tree *process)
{
    struct check_names open = { .count = 0 };
    struct guard_host host = { 0 };
    const char *hint =
        "let them listen on 127.0.0.1 only, or give each container a network that it shares only "
        "with the node; the guard does not cover other hosts, containers with "
        "their own address, further sockets of root, or the ports of sshd and the node";
    bool is_known = instances->count > 0 && guard_host_read(&host, NULL) == GS_E_OK;

    for (size_t i = 0; is_known && i < instances->count; i++) {
        const struct tree *in = instances->items[i];
        struct gs_addr a;

        if (gs_addr_parse(&a, gs_slice_str(tree_text_or(in, "address", "")), NULL) != GS_E_OK ||
            !find_open(&host, tree_list(process, "guarded"), &a))
            continue;
        check_names_add(&open, "%s at %s", tree_text_or(in, "service", "?"), GS_ADDR_TEXT_OF(&a));
        if (guard_is_here(&host, &a) && !tree_is(in, "guard", "true"))
            hint = "let them listen on 127.0.0.1 only, or set capture: { guard: true } and run "
                   "gossamer-capture";
        else if (guard_is_here(&host, &a) && !tree_text(process, "pid"))
            hint = TURN_ON;
    }
    guard_host_fini(&host);
    if (open.count > 0)
        check_put(l, "security", "guard", CHECK_WARNING, hint,
                  "other hosts can reach these instances past the mesh and its policy: %s",
                  check_names_text(&open));
}

static const char *
service_at_port(const struct tree *instances, uint16_t port)
{
    struct gs_addr a;

    GS_VEC_EACH_POINTER(const struct tree, in, instances) {
        if (gs_addr_parse(&a, gs_slice_str(tree_text_or(in, "address", "")), NULL) == GS_E_OK &&
            a.port == port)
            return tree_text_or(in, "service", "?");
    }
    return "an instance";
}

static void
put_rejected(struct check_lines *l, const struct tree *instances, const struct tree *rejected)
{
    struct check_names hosts = { .count = 0 };
    struct gs_addr a;

    GS_VEC_EACH_POINTER(const struct tree, host, rejected) {
        if (gs_addr_parse(&a, host->text, NULL) == GS_E_OK)
            check_names_add(&hosts, "%s to %s at port %u", GS_ADDR_IP_TEXT_OF(&a),
                            service_at_port(instances, a.port), a.port);
    }
    if (hosts.count > 0)
        check_put(
            l, "security", "guard_refused", CHECK_WARNING,
            "if they need the service, let them call it through a node; gossamer capture show "
            "-o json lists them",
            "the guard has refused direct connections in the last %d minutes: %s%s",
            REJECTED_KEPT_MS / 60000, check_names_text(&hosts),
            rejected->count >= DIRECT_CLIENTS_MAX ? "; the list is full" : "");
}

static void
put_rejected_users(struct check_lines *l, const struct tree *instances, const struct tree *rejected)
{
    struct check_names users = { .count = 0 };

    GS_VEC_EACH_POINTER(const struct tree, user, rejected) {
        const struct passwd *entry = getpwuid((uid_t)tree_number(user, "uid"));
        uint16_t port = (uint16_t)tree_number(user, "port");

        check_names_add(&users, "%s to %s at port %u",
                        entry ? entry->pw_name : tree_text_or(user, "uid", "?"),
                        service_at_port(instances, port), port);
    }
    if (users.count > 0)
        check_put(
            l, "security", "guard_refused_users", CHECK_WARNING,
            "if they need the service, let them call it by name, or list them in "
            "capture.guard_users",
            "the guard has refused direct connections of local users in the last %d minutes: %s",
            REJECTED_KEPT_MS / 60000, check_names_text(&users));
}

void
check_capture(struct check_lines *l, const struct tree *status)
{
    const struct tree *process = tree_find(status, "process");

    put_exposed(l, tree_list(status, "instances"), process);
    put_rejected(l, tree_list(status, "instances"), tree_list(process, "rejected"));
    put_rejected_users(l, tree_list(status, "instances"), tree_list(process, "rejected_users"));
    if (tree_text(process, "pid")) {
        put_limits(l, status);
        put_neighbours(l);
        if (put_problems(l, process) || !tree_text(status, "listener"))
            return;
        if (!tree_is(process, "capturing", "true")) {
            check_put(l, "capture", "process", CHECK_ERROR, "gossamer check --wait 30s",
                      "capture waits for the node to become ready");
            return;
        }
        put_probe(l, tree_text_or(status, "range", ""));
        put_names(l, tree_list(status, "capture"));
    } else if (tree_is(status, "used", "true") && has_our_names()) {
        check_put(l, "capture", "process", CHECK_ERROR,
                  "sudo systemctl restart gossamer-capture, or sudo gossamer capture clean",
                  HOSTS_FILE " has names of services, but no capture process keeps them working");
    } else if (tree_text(status, "proxy_port")) {
        check_put(l, "capture", CHECK_CAPTURE_OFF, CHECK_OK, NULL,
                  "capture is off, so names of services work only through the proxy port: "
                  "start programs with gossamer exec, or set http_proxy=http://%s%s",
                  tree_text(status, "proxy_port"),
                  gs_file_exists("/run/systemd/system") ? ", or run " TURN_ON : "");
    } else {
        check_put(l, "capture", CHECK_CAPTURE_OFF, CHECK_OK, NULL,
                  "capture is off, so names of services do not resolve: " TURN_ON);
    }
}
